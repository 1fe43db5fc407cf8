//! Divides the entries of a key by event time, so that they are loaded and evicted apart.
//!
//! A key can have years of windows or waiting records, of which a record needs only those near its
//! own time. So in an LSM tree, the hash of such an entry is that of its key plus the number of its
//! period. A key's entries stay in its key group, and lie there in the order of time.

use crate::api::key::key_group;
use crate::common::limits::KEY_GROUPS_MAX;
use crate::time::{Duration, EventTime, micros};

/// A key has this many periods, half of them before 1970. The first and the last one also have all
/// times beyond them.
const COUNT: u64 = 1 << 46;
const _: () = assert!(2 * COUNT < u64::MAX / KEY_GROUPS_MAX as u64, "they fit beside any hash");

/// The lowest and the highest hash that sorted runs can have for a key, with or without periods.
#[inline]
pub(crate) fn hashes_of_key(hash: u64, groups: u32) -> (u64, u64) {
    let is_in_group = |last: &u64| key_group(*last, groups) == key_group(hash, groups);
    let last = hash.checked_add(COUNT - 1).filter(is_in_group).unwrap_or(hash);
    (last - (COUNT - 1), last)
}

/// One of those hashes, by its number. The numbers wrap around.
#[inline]
pub(crate) fn nth_hash(of_key: u64, number: u64, groups: u32) -> u64 {
    hashes_of_key(of_key, groups).0 + number % COUNT
}

/// Periods of one length, in microseconds. Stored hashes depend on it, so it has to follow from
/// what an operator cannot change without losing its state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimePeriods(i64);

impl TimePeriods {
    /// For records that need the entries of a single time. They reach from 1828 to 2112.
    pub(crate) const SHORT: Self = Self(128);

    /// Shorter ones than [`Self::SHORT`] would not reach the present.
    pub(crate) fn of(length: Duration) -> Self {
        Self(micros(length).max(Self::SHORT.0))
    }

    /// The hash in the LSM tree of the entries that a key has for this time.
    #[inline]
    pub(crate) fn hash(self, of_key: u64, at: EventTime, groups: u32) -> u64 {
        let number = at.0.div_euclid(self.0).saturating_add_unsigned(COUNT / 2);
        nth_hash(of_key, number.max(0).cast_unsigned().min(COUNT - 1), groups)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_periods_of_a_key_are_in_order_and_in_its_group_also_at_the_edges() {
        let shortest = TimePeriods::of(Duration::from_micros(1));
        let times = [i64::MIN, -1, 0, 128, 1_800_000_000_000_000, i64::MAX];
        for groups in [1, 3, 1_000, KEY_GROUPS_MAX] {
            let edge = u64::MAX / u64::from(groups);
            for key in [0, edge - COUNT, edge - 1, edge, edge.wrapping_add(1), u64::MAX] {
                let hashes = times.map(|at| shortest.hash(key, EventTime(at), groups));
                assert!(hashes.is_sorted_by(|one, next| one < next), "{hashes:?}");
                assert!(hashes.iter().all(|it| key_group(*it, groups) == key_group(key, groups)));
                assert_eq!(hashes_of_key(key, groups), (hashes[0], hashes[5]));
                assert!((hashes[0]..=hashes[5]).contains(&key));
            }
        }
    }
}
