//! How long records take from their source to a task. Barriers measure this. They travel after the
//! records of their epoch through the same queues, so no record needs a time stamp.

use serde::{Deserialize, Serialize};

use crate::time::{Duration, WallTime};

/// Buckets with an upper bound.
const BOUNDED: usize = 16;

/// The upper bounds of the buckets, in microseconds: from the time of an exchange between two
/// threads to that of a blocked stream.
pub const LATENCY_BOUNDS: [u64; BOUNDED] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 10_000_000, 60_000_000,
];

/// A histogram of the times from a source's barrier to a task's input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latency {
    /// How many times were up to each of [`LATENCY_BOUNDS`], and above the one before it.
    pub counts: [u64; BOUNDED],
    /// How many times were longer than the last bound.
    pub longer: u64,
    /// The sum of all times.
    pub sum: Duration,
}

impl Latency {
    /// A barrier has arrived. `born` is from the clock of the source's machine, `now` from the
    /// clock of this one. If the clocks differ, the time is wrong by the difference, but never
    /// negative.
    pub(crate) fn observe(&mut self, born: WallTime, now: WallTime) {
        let micros = u64::try_from(now.0.saturating_sub(born.0)).unwrap_or(0);
        match LATENCY_BOUNDS.iter().position(|bound| micros <= *bound) {
            Some(bucket) => self.counts[bucket] += 1,
            None => self.longer += 1,
        }
        self.sum = self.sum.saturating_add(Duration::from_micros(micros));
    }

    /// How many times were measured.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts.iter().sum::<u64>() + self.longer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_time_is_in_one_bucket() {
        let mut latency = Latency::default();
        for micros in [0, 100, 101, 60_000_000, 60_000_001] {
            latency.observe(WallTime(1_000), WallTime(1_000 + micros));
        }
        // The clock of the source is ahead.
        latency.observe(WallTime(i64::MAX), WallTime(i64::MIN));
        assert_eq!((latency.counts[0], latency.counts[1], latency.counts[15]), (3, 1, 1));
        assert_eq!((latency.longer, latency.count()), (1, 6));
        assert_eq!(latency.sum, Duration::from_micros(120_000_202));
    }
}
