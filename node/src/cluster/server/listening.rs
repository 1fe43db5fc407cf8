//! How long a node has listened to gossip, before it concludes that others are not there.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::cluster::gossip::{Gossip, LOOK};

/// For how long a node has listened. While the node itself stands still, it hears no other node. So
/// one look counts as [`LOOK`] at most, however long it took.
#[derive(Debug, Default)]
pub(super) struct Listening {
    time: Duration,
}

impl Listening {
    /// For how long it has listened.
    pub(super) const fn time(&self) -> Duration {
        self.time
    }

    /// Listens until something has changed, or for [`LOOK`]. It listens for `most` in all.
    pub(super) async fn go_on(&mut self, gossip: &mut Gossip, most: Duration) {
        let began = Instant::now();
        let left = most.saturating_sub(self.time);
        // Without a change, the caller decides with what the node knows by then.
        let _ = timeout(left.min(LOOK), gossip.changed()).await;
        gossip.look().await;
        self.count(began.elapsed());
    }

    fn count(&mut self, took: Duration) {
        self.time += took.min(LOOK);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_stood_still_has_not_listened_meanwhile() {
        let mut listening = Listening::default();
        listening.count(LOOK / 2);
        listening.count(Duration::from_secs(10));
        assert_eq!(listening.time(), LOOK / 2 + LOOK);
    }
}
