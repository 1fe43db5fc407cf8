//! Joins by a foreign key: what both tables hold at each time at which one of them changes.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::dataplane::flow::operators::join::interval::JoinKind;
use gear_core::time::{Duration, EventTime};

use super::{Key, LAST, Record};

/// The rows that a key has had, by their times.
type Versions = BTreeMap<EventTime, Vec<u8>>;

/// All that two tables have ever held.
pub(super) struct Tables {
    /// By key: the left table, and the right one.
    rows: [BTreeMap<Vec<u8>, Versions>; 2],
    time_to_live: Option<Duration>,
}

impl Tables {
    /// The tables of these records. The first byte of a record says to which of them it belongs.
    pub(super) fn new(keys: [&Key; 2], time_to_live: Option<Duration>, input: Vec<Record>) -> Self {
        let mut rows: [BTreeMap<Vec<u8>, Versions>; 2] = Default::default();
        for (at, bytes) in input {
            let (side, row) = (usize::from(bytes[0]), &bytes[1..]);
            // Of several rows at one time, the one that came last counts.
            let versions = rows[side].entry(keys[side](row)).or_default();
            versions.insert(at.min(LAST), row.to_vec());
        }
        Self { rows, time_to_live }
    }

    /// The row that counts at a time.
    fn newest<'v>(&self, versions: &'v Versions, at: EventTime) -> Option<&'v [u8]> {
        let (since, row) = versions.range(..=at).next_back()?;
        let lives = self.time_to_live.is_none_or(|span| *since + span > at);
        lives.then_some(row.as_slice())
    }

    /// The results. `foreign` gives the key of the right row that a left one names.
    pub(super) fn join(&self, foreign: &Key, kind: JoinKind) -> Vec<Record> {
        let [lefts, rights] = &self.rows;
        let changes: BTreeSet<EventTime> =
            rights.values().flat_map(BTreeMap::keys).copied().collect();
        let mut results = Vec::new();
        for versions in lefts.values() {
            let times: BTreeSet<_> = versions.keys().chain(&changes).copied().collect();
            for at in times {
                let Some(left) = self.newest(versions, at) else { continue };
                let rights = rights.get(&foreign(left));
                let is_new = rights.is_some_and(|rights| rights.contains_key(&at));
                if !is_new && !versions.contains_key(&at) {
                    continue;
                }
                let right = rights.and_then(|rights| self.newest(rights, at));
                match (kind, right) {
                    (JoinKind::Inner, None) => {}
                    (JoinKind::Inner, Some(right)) => results.push((at, [left, right].concat())),
                    // A side that can be missing is an `Option`.
                    (_, None) => results.push((at, [left, &[0]].concat())),
                    (_, Some(right)) => results.push((at, [left, &[1], right].concat())),
                }
            }
        }
        results
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rows of two bytes: the key, and the key of the other table or a value.
    fn joined(time_to_live: Option<u64>, kind: JoinKind) -> Vec<(i64, Vec<u8>)> {
        let left = |at, key, other| (EventTime(at), vec![0, key, other]);
        let right = |at, key, value| (EventTime(at), vec![1, key, value]);
        let input = vec![
            left(1, 1, 7),
            right(2, 7, 20),
            left(5, 1, 8),
            right(6, 7, 21),
            right(6, 8, 30),
            right(6, 8, 31),
            right(9, 8, 32),
        ];
        let first = |row: &[u8]| vec![row[0]];
        let second = |row: &[u8]| vec![row[1]];
        let time_to_live = time_to_live.map(Duration::from_micros);
        let tables = Tables::new([&first, &first], time_to_live, input);
        tables.join(&second, kind).into_iter().map(|(at, row)| (at.0, row)).collect()
    }

    #[test]
    fn a_row_follows_the_one_that_it_names() {
        let inner = [(2, vec![1, 7, 7, 20]), (6, vec![1, 8, 8, 31]), (9, vec![1, 8, 8, 32])];
        assert_eq!(joined(None, JoinKind::Inner), inner);
        let left = joined(None, JoinKind::Left);
        assert_eq!(left[0], (1, vec![1, 7, 0]), "customer 7 comes later");
        assert_eq!(left[2], (5, vec![1, 8, 0]));
        assert_eq!(left.len(), 5);
        // Row 1 is forgotten at 9, before that of its customer changes.
        assert_eq!(joined(Some(4), JoinKind::Inner), inner[..2]);
    }
}
