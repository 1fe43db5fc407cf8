//! How closely an epoch may follow one that is still open.
//!
//! The log and each sink take one epoch at a time. Epochs that start faster only queue in front of
//! them. So starts are paced by the time of a commit, as in delay-based congestion control. The
//! wait in a queue is a part of that time, so a queue drains.

use crate::id::Epoch;
use crate::time::{Duration, Time};

/// The distance is at most this many times the last commit, so one outage is soon forgotten.
const COMMITS_MAX: u32 = 3;
/// The distance is capped here, because a longer commit is an outage.
const DISTANCE_MAX: Duration = Duration::from_secs(10);
/// With each commit, the distance shrinks by at most this part of itself.
const DECAY_PARTS: u32 = 32;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct EpochSpacing {
    distance: Duration,
    /// How long an epoch took from its last report until all sinks had made it visible.
    commit: Duration,
    /// The epoch that will give the next such time, and when its last report arrived.
    timed: Option<(Epoch, Time)>,
}

impl EpochSpacing {
    /// The least time from the start of an open epoch to that of the next.
    pub(super) const fn min_distance(&self) -> Duration {
        self.distance
    }

    /// Epochs need no distance until the next one is visible.
    pub(super) const fn waive_distance(&mut self) {
        self.distance = Duration::ZERO;
    }

    /// This epoch is in the log.
    pub(super) fn on_committed(&mut self, epoch: Epoch, reported_at: Time) {
        self.timed.get_or_insert((epoch, reported_at));
    }

    /// All sinks have made this epoch visible.
    pub(super) fn on_visible(&mut self, epoch: Epoch, now: Time) {
        let Some((_, since)) = self.timed.take_if(|(timed, _)| *timed <= epoch) else { return };
        let commit = now.since(since);
        // On a disk with one journal, the syncs of two epochs wait for each other, and both take
        // twice as long. So the distance backs off at once if a commit is slower than the last.
        let backed_off = commit + commit.saturating_sub(self.commit) * 2;
        let decayed = self.distance - self.distance / DECAY_PARTS;
        self.distance = backed_off.max(decayed).min(commit * COMMITS_MAX).min(DISTANCE_MAX);
        self.commit = commit;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_distance_backs_off_at_once_and_returns_slowly() {
        let mut spacing = EpochSpacing::default();
        let mut after = |commits: usize, millis: u64| {
            for _ in 0..commits {
                spacing.on_committed(Epoch(1), Time::ZERO);
                spacing.on_visible(Epoch(1), Time::ZERO + Duration::from_millis(millis));
            }
            spacing.min_distance().as_millis()
        };
        assert_eq!(after(40, 10), 10);
        assert_eq!(after(1, 20), 40, "two epochs have shared the disk");
        assert_eq!(after(1, 10), 30);
        assert_eq!(after(10, 10), 21);
        assert_eq!(after(30, 10), 10);
        assert_eq!(after(1, 60_000), 10_000);
        assert_eq!(after(1, 10), 30, "the store is back");
    }
}
