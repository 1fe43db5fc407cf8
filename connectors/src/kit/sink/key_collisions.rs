//! Notices changes that lose a row of a copy whose key is not the key of the source.
//!
//! If one row moves to a key before another one has left it, the second move deletes the first
//! row. A source that knows of this sends that row again at once. A sink can only warn: an old row
//! may have nothing but its key, so a difference proves nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use super::lineage::REPAIR;

/// The most moved rows and lost keys that are remembered. One loss is enough for the warning.
const ROWS_MAX: usize = 10_000;

/// An encoded row, and its key in the copy.
#[derive(Clone, Copy, Debug)]
pub struct KeyedRow<'a> {
    /// Equal keys have equal bytes.
    pub key: &'a [u8],
    /// It counts only in a change that moves the row.
    pub row: &'a [u8],
}

/// Follows the changes of one copy.
#[derive(Debug, Default)]
pub struct KeyCollisions {
    /// The hashes of the rows that have moved, by the hashes of their new keys.
    arrived: BTreeMap<u64, u64>,
    lost: BTreeSet<Vec<u8>>,
    /// Lost by the last change, so the next one may be the repeat.
    just_lost: Option<Vec<u8>>,
}

fn hash(bytes: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(bytes)
}

impl KeyCollisions {
    /// True if only a change that moves a row has to be noted.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.arrived.is_empty() && self.lost.is_empty() && self.just_lost.is_none()
    }

    /// Notes a change. An insert or a delete has its row as both.
    pub fn note(&mut self, old: KeyedRow<'_>, new: KeyedRow<'_>) {
        self.lost.extend(self.just_lost.take().filter(|_| self.lost.len() < ROWS_MAX));
        self.lost.remove(new.key);
        let arrived = self.arrived.remove(&hash(old.key));
        if old.key != new.key {
            self.just_lost = arrived.filter(|row| *row != hash(old.row)).map(|_| old.key.to_vec());
            if self.arrived.len() == ROWS_MAX {
                self.arrived.pop_first();
            }
            self.arrived.insert(hash(new.key), hash(new.row));
        }
    }

    /// One of the keys that have lost their rows.
    #[must_use]
    pub fn lost_key(&self) -> Option<&[u8]> {
        self.lost.first().map(Vec::as_slice)
    }

    /// Tells of a loss. `key` names the key and its table.
    pub fn warning(key: impl Display) -> String {
        format!(
            "two different rows have had {key} at once, so one of them may be lost. Give the \
             source's table a `UNIQUE (..) DEFERRABLE` constraint on that key; then {REPAIR}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each change has an old and a new row. A row is a letter, which is its key, and a number.
    fn lost(changes: &str) -> Option<char> {
        let mut collisions = KeyCollisions::default();
        for change in changes.split(' ').map(str::as_bytes) {
            let row = |at: usize| KeyedRow { key: &change[at..=at], row: &change[at..at + 2] };
            collisions.note(row(0), row(2));
        }
        collisions.lost_key().map(|key| key[0].into())
    }

    #[test]
    fn an_exchange_of_keys_loses_a_row_unless_that_comes_again() {
        assert_eq!(lost("a1b1 b2a2 c3c3"), Some('b'));
        assert_eq!(lost("a1b1 b2a2 b1b1 c3c3"), None);
        assert_eq!(lost("a1b1 b2a2"), None, "the repeat may be in the next batch");
        assert_eq!(lost("a1b1 b1a1 c3c3"), None, "one row has moved twice");
        assert_eq!(lost("a1b1 b1b4 b4a4 c3c3"), None, "it has changed in between");
    }
}
