//! Operators whose output depends on event times: the rows of each key one after the other, by
//! their times.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::api::Record as _;
use gear_core::time::Duration;

use super::{LAST, Record};
use crate::random::mix;
use crate::workload::order::{ByTime, Forgetting, RANKS, numbered, stepped};
use crate::workload::{Row, decode, encode};

/// What the operator emits.
pub(super) fn emitted(kind: ByTime, input: Vec<Record>) -> Vec<Record> {
    if let ByTime::TwoInputs { after } = kind {
        return of_two_inputs(after, input);
    }
    let mut keys: BTreeMap<u64, Vec<Record>> = BTreeMap::new();
    for (at, bytes) in input {
        keys.entry(decode(&bytes).1).or_default().push((at.min(LAST), bytes));
    }
    let mut emitted = Vec::new();
    for (key, mut records) in keys {
        records.sort();
        match kind {
            ByTime::Steps => {
                let mut before = None;
                for (at, _) in records {
                    emitted.push((at, encode(&stepped(key, before, at.0))));
                    before = Some(at.0);
                }
            }
            ByTime::Top(most) => emitted.extend(highest(&records, most)),
            ByTime::Expiring { after, updates } => {
                for value in values(&records, after) {
                    let results = sums(key, value, updates);
                    emitted.extend(if updates { results } else { expired(results, value, after) });
                }
            }
            ByTime::Forgetting { after, what } => {
                for value in values(&records, after) {
                    let (results, waits) = (forgotten(key, value, what), what.emits_at_expiry());
                    emitted.extend(if waits { expired(results, value, after) } else { results });
                }
            }
            ByTime::TwoInputs { .. } => unreachable!("its records are of another type"),
        }
    }
    emitted
}

/// The records of a key, cut where no other one comes for this time.
fn values(records: &[Record], after: Duration) -> impl Iterator<Item = &[Record]> {
    let after = after.as_micros() as u64;
    records.chunk_by(move |one, next| next.0.0.abs_diff(one.0.0) < after)
}

/// Gives results the time at which the value with these records expires.
fn expired(results: Vec<Record>, records: &[Record], after: Duration) -> Vec<Record> {
    let (last, _) = records.last().expect("a value has a record");
    results.into_iter().map(|(_, bytes)| (*last + after, bytes)).collect()
}

/// The records that are among this many highest when they come.
fn highest(records: &[Record], most: usize) -> Vec<Record> {
    let rank = |record: &Record| decode(&record.1).0 % RANKS;
    let is_high = |(index, record): &(usize, &Record)| {
        let as_high = |other: &&Record| rank(other) >= rank(record);
        records[..*index].iter().filter(as_high).count() < most
    };
    records.iter().enumerate().filter(is_high).map(|(_, record)| record.clone()).collect()
}

/// What an operator with a time to live emits for records of a key that it does not forget in
/// between.
fn forgotten(key: u64, records: &[Record], what: Forgetting) -> Vec<Record> {
    let updates = match what {
        Forgetting::Count { updates } | Forgetting::Reduce { updates } => updates,
        Forgetting::Scan => true,
        Forgetting::Top(most) => return highest(records, most),
        Forgetting::Distinct => return vec![records[0].clone()],
        Forgetting::DistinctCount { updates } => return different(key, records, updates),
    };
    let first = if updates { 0 } else { records.len() - 1 };
    let result = |index: usize| {
        let (count, mut bytes) = (index as u64 + 1, Vec::new());
        match what {
            Forgetting::Count { .. } => <(u64, u64)>::encode(&(key, count), &mut bytes),
            Forgetting::Reduce { .. } => {
                let rows = records[..=index].iter().map(|(_, bytes)| decode(bytes));
                let highest = rows.max().expect("there is a record");
                <(u64, Row)>::encode(&(key, highest), &mut bytes);
            }
            _ => {
                let (_, _, at, _) = decode(&records[index].1);
                Row::encode(&(count, key, at, String::new()), &mut bytes);
            }
        }
        (records[index].0, bytes)
    };
    (first..records.len()).map(result).collect()
}

/// How many different ranks a key has, after each new one or after the last one.
fn different(key: u64, records: &[Record], updates: bool) -> Vec<Record> {
    let (mut seen, mut counts) = (BTreeSet::new(), Vec::new());
    for (at, bytes) in records {
        if seen.insert(decode(bytes).0 % RANKS) {
            let mut count = Vec::new();
            <(u64, u64)>::encode(&(key, seen.len() as u64), &mut count);
            counts.push((*at, count));
        }
    }
    if updates { counts } else { counts.split_off(seen.len() - 1) }
}

/// What an operator emits for the rows of two inputs. The first byte of a record says from which
/// one it comes.
fn of_two_inputs(after: Duration, input: Vec<Record>) -> Vec<Record> {
    let mut keys: BTreeMap<u64, Vec<Record>> = BTreeMap::new();
    for (at, bytes) in input {
        keys.entry(decode(&bytes[1..]).1).or_default().push((at, bytes));
    }
    let mut emitted = Vec::new();
    for mut records in keys.into_values() {
        records.sort();
        for value in values(&records, after) {
            let mut counts = [0; 2];
            for (at, bytes) in value {
                let input = usize::from(bytes[0]);
                counts[input] += 1;
                let rows = numbered(&decode(&bytes[1..]), input as u64, counts[input]);
                emitted.extend(rows.map(|row| (*at, encode(&row))));
            }
        }
    }
    emitted
}

/// The number of these records of a key and the sum of their hashes, after each of them or only
/// after the last one.
fn sums(key: u64, records: &[Record], updates: bool) -> Vec<Record> {
    let mut sum = (0, 0_u64);
    let results = records.iter().map(|(at, bytes)| {
        sum = (sum.0 + 1, sum.1.wrapping_add(mix(decode(bytes).0)));
        let mut bytes = Vec::new();
        <(u64, (u64, u64))>::encode(&(key, sum), &mut bytes);
        (*at, bytes)
    });
    let mut results: Vec<Record> = results.collect();
    if updates { results } else { results.split_off(records.len() - 1) }
}

#[cfg(test)]
mod tests {
    use gear_core::time::EventTime;

    use super::*;

    /// Rows of key 7, by id and time.
    fn rows(rows: &[(u64, i64)]) -> Vec<Record> {
        let row = |(id, at): &(u64, i64)| (EventTime(*at), encode(&(*id, 7, 0, String::new())));
        rows.iter().map(row).collect()
    }

    #[test]
    fn steps_are_those_between_times_in_order() {
        let steps = emitted(ByTime::Steps, rows(&[(1, 30), (2, 10), (3, 30), (4, 15)]));
        let steps: Vec<_> =
            steps.iter().map(|(_, row)| decode(row)).map(|it| (it.0, it.2)).collect();
        assert_eq!(steps, [(0, 10), (5, 15), (15, 30), (0, 30)]);
    }

    #[test]
    fn a_row_passes_if_few_before_it_rank_as_high() {
        // The ranks are 3, 5, 3, 4, 5 and 6.
        let input = rows(&[(3, 1), (5, 2), (10, 3), (4, 4), (12, 5), (6, 6)]);
        let passed = emitted(ByTime::Top(2), input);
        let ids: Vec<u64> = passed.iter().map(|(_, row)| decode(row).0).collect();
        assert_eq!(ids, [3, 5, 4, 12, 6]);
    }

    #[test]
    fn operators_with_a_time_to_live_begin_again_after_it() {
        let emitted = |what| {
            let kind = ByTime::Forgetting { after: Duration::from_micros(10), what };
            emitted(kind, rows(&[(3, 0), (5, 9), (4, 19), (2, 20), (1, 40)]))
        };
        let ids = |what| emitted(what).iter().map(|(_, row)| decode(row).0).collect::<Vec<_>>();
        assert_eq!(ids(Forgetting::Scan), [1, 2, 1, 2, 1]);
        assert_eq!(ids(Forgetting::Distinct), [3, 4, 1]);
        assert_eq!(ids(Forgetting::Top(1)), [3, 5, 4, 1]);
        let pairs = |what| {
            let second = |(at, bytes): &Record| (at.0, decode(&bytes[8..]).0);
            emitted(what).iter().map(second).collect::<Vec<_>>()
        };
        let highest = [(0, 3), (9, 5), (19, 4), (20, 4), (40, 1)];
        assert_eq!(pairs(Forgetting::Reduce { updates: true }), highest);
        assert_eq!(pairs(Forgetting::Reduce { updates: false }), [(19, 5), (30, 4), (50, 1)]);
        let counts = |updates| {
            let count = |(_, bytes): &Record| <(u64, u64)>::decode(&mut &bytes[..]).unwrap().1;
            emitted(Forgetting::Count { updates }).iter().map(count).collect::<Vec<_>>()
        };
        assert_eq!(counts(true), [1, 2, 1, 2, 1]);
        assert_eq!(counts(false), [2, 2, 1]);
    }

    #[test]
    fn a_rank_counts_once_until_its_key_is_forgotten() {
        let counts = |updates| {
            let what = Forgetting::DistinctCount { updates };
            let kind = ByTime::Forgetting { after: Duration::from_micros(10), what };
            let count =
                |(at, bytes): &Record| (at.0, <(u64, u64)>::decode(&mut &bytes[..]).unwrap().1);
            let emitted = emitted(kind, rows(&[(3, 0), (3 + RANKS, 5), (4, 9), (3, 30)]));
            emitted.iter().map(count).collect::<Vec<_>>()
        };
        assert_eq!(counts(true), [(0, 1), (9, 2), (30, 1)]);
        assert_eq!(counts(false), [(19, 2), (40, 1)]);
    }

    #[test]
    fn the_rows_of_two_inputs_are_counted_apart_and_forgotten_together() {
        let row = |input: u8, at| {
            let row: Row = (7, 3, 0, String::new());
            (EventTime(at), [&[input][..], &encode(&row)].concat())
        };
        let input = vec![row(1, 12), row(0, 0), row(1, 5), row(0, 30)];
        let kind = ByTime::TwoInputs { after: Duration::from_micros(10) };
        let counts = emitted(kind, input).into_iter().skip(1).step_by(2);
        let counts: Vec<_> =
            counts.map(|(at, row)| (at.0, decode(&row).2, decode(&row).0)).collect();
        assert_eq!(counts, [(0, 0, 1), (5, 1, 1), (12, 1, 2), (30, 0, 1)]);
    }

    #[test]
    fn a_value_ends_when_no_row_comes_for_its_time() {
        let counts = |updates| {
            let kind = ByTime::Expiring { after: Duration::from_micros(10), updates };
            let results = emitted(kind, rows(&[(1, 0), (2, 9), (3, 19), (4, 20)]));
            let count = |(at, bytes): &Record| {
                let (key, (count, _)) = <(u64, (u64, u64))>::decode(&mut &bytes[..]).unwrap();
                assert_eq!(key, 7);
                (at.0, count)
            };
            results.iter().map(count).collect::<Vec<_>>()
        };
        assert_eq!(counts(false), [(19, 2), (30, 2)]);
        assert_eq!(counts(true), [(0, 1), (9, 2), (19, 1), (20, 2)]);
    }
}
