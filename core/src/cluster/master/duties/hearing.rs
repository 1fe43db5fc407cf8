//! When a master that does not lead last heard each worker. If it becomes the leader, the grace
//! time of a silent worker counts from the worker's last report, and not from the change of the
//! leader.

use alloc::collections::BTreeMap;

use super::workers::WORKERS_MAX;
use crate::common::limits::{DIAL_BACKOFF_MAX, DIAL_TIMEOUT, GRACE, LEADER_LEASE};
use crate::id::NodeId;
use crate::time::{Duration, Time};

/// A new leader takes no silent process for lost before this time is over. What kept it from
/// hearing a leader may also have kept it from hearing workers, and they dial again within this
/// time.
const OFFICE_PATIENCE: Duration =
    Duration::from_nanos((DIAL_TIMEOUT.as_nanos() + DIAL_BACKOFF_MAX.as_nanos()) as u64);

/// What a master remembers of the workers that it hears.
#[derive(Clone, Debug, Default)]
pub(in crate::cluster::master) struct HeardWorkers {
    /// Since when it could receive reports without a pause.
    since: Time,
    /// When it last ran.
    ran: Time,
    /// When it last knew of a leader.
    in_touch: Time,
    /// When it last heard each worker.
    pub(super) workers: BTreeMap<NodeId, Time>,
}

impl HeardWorkers {
    /// Time has passed. If this master was held up, or cut off from every leader, it does not count
    /// that time as silence of others.
    pub(in crate::cluster::master) fn wake(&mut self, now: Time, in_touch: bool) {
        if in_touch {
            self.in_touch = now;
        }
        if now.since(self.ran) > LEADER_LEASE || now.since(self.in_touch) > GRACE {
            self.since = now;
        }
        self.ran = now;
    }

    /// A worker has reported.
    pub(in crate::cluster::master) fn heard(&mut self, now: Time, worker: NodeId) {
        if self.workers.len() >= WORKERS_MAX && !self.workers.contains_key(&worker) {
            self.workers.retain(|_, at| now.since(*at) < GRACE);
        }
        if self.workers.len() < WORKERS_MAX || self.workers.contains_key(&worker) {
            self.workers.insert(worker, now);
        }
    }

    /// The time from which silence counts, if this master becomes the leader now.
    pub(super) fn counts_since(&self, now: Time) -> Time {
        let patience = GRACE.saturating_sub(OFFICE_PATIENCE);
        let least = Duration::from_nanos(now.0).saturating_sub(patience);
        self.since.max(Time::ZERO + least)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::seconds;

    fn at(millis: u64) -> Time {
        Time::ZERO + Duration::from_millis(millis)
    }

    /// A master that runs every 100 ms until `until`, and knows a leader until `leader_until`.
    fn hearing(until: u64, leader_until: u64) -> HeardWorkers {
        let mut hearing = HeardWorkers::default();
        for now in (10_000..=until).step_by(100) {
            hearing.wake(at(now), now <= leader_until);
        }
        hearing
    }

    #[test]
    fn silence_before_the_office_counts_and_leaves_time_to_dial() {
        let now = at(21_200);
        let since = hearing(21_200, 20_000).counts_since(now);
        assert_eq!(since + GRACE, now + OFFICE_PATIENCE);
    }

    #[test]
    fn who_was_cut_off_or_held_up_gives_the_whole_grace_time() {
        let now = at(30_000);
        assert_eq!(hearing(30_000, 20_000).counts_since(now), now);
        let mut paused = hearing(20_000, 20_000);
        paused.wake(now, true);
        assert_eq!(paused.counts_since(now), now);
        assert_eq!(hearing(10_000, 10_000).counts_since(at(10_000) + seconds(1)), at(10_000));
    }
}
