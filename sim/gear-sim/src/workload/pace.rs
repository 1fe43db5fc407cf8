//! How fast production's sources read. If a source gives less than it has fetched, barriers stand
//! between the two.

use gear_core::time::Duration;

use crate::random::Random;

/// How sources read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// The most records in one time slice.
    records: usize,
    /// The source reads only in one of this many time slices. In the others, it behaves as if there
    /// were no room for its records.
    every: u64,
}

/// Sources pause only if turns take this many nanoseconds or more. With faster turns, the pauses
/// would be too short to matter.
const SLOW_SLICE: u64 = 1_000_000;

impl Pace {
    /// In each time slice, everything that was fetched.
    pub const ALL: Self = Self { records: usize::MAX, every: 1 };

    /// In one of this many time slices, everything that was fetched.
    pub(crate) const fn once_in(every: u64) -> Self {
        Self { every, ..Self::ALL }
    }

    /// Draws a pace. The numbers of time slices are prime, so that pauses hit every process sooner
    /// or later.
    pub fn draw(random: &mut Random) -> Self {
        let slow = |records, every| Self { records, every };
        random.pick(&[slow(1, 1), slow(3, 19), slow(1, 97), Self::ALL, Self::ALL, Self::ALL])
    }

    /// The most records that a source may read in this step of the run. `turn` is the longest time
    /// of a time slice, in nanoseconds.
    #[must_use]
    pub const fn records(self, step: u64, turn: u64) -> usize {
        let pauses = turn >= SLOW_SLICE && !step.is_multiple_of(self.every);
        if pauses { 0 } else { self.records }
    }

    /// How long a source pauses after a time slice in which it could read: about as long as the
    /// time slices take in which it does not. `turn` is the longest time of a time slice, in
    /// nanoseconds.
    #[must_use]
    pub const fn pause(self, turn: u64) -> Duration {
        let turns = if turn >= SLOW_SLICE { self.every - 1 } else { 0 };
        Duration::from_nanos(turns * turn / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_source_reads_little_and_pauses() {
        let slow = Pace { records: 3, every: 19 };
        assert_eq!([18, 19, 20].map(|step| slow.records(step, SLOW_SLICE)), [0, 3, 0]);
        assert_eq!(slow.records(18, SLOW_SLICE - 1), 3);
        assert_eq!(Pace::ALL.records(18, SLOW_SLICE), usize::MAX);
        assert_eq!(slow.pause(SLOW_SLICE), Duration::from_millis(9));
        assert_eq!(slow.pause(SLOW_SLICE - 1), Duration::ZERO);
        assert_eq!(Pace::ALL.pause(SLOW_SLICE), Duration::ZERO);
    }
}
