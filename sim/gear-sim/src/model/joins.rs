//! Joins: loops over all records of a key.

use std::collections::BTreeMap;

use gear_core::dataplane::flow::operators::join::interval::{JoinKind, Partners};
use gear_core::time::{Duration, EventTime};

use super::{Key, LAST, Record, starts};
use crate::workload::decode;
use crate::workload::late::{Reported, deletes};

/// The times from the first to the last at which a record of a side can have a partner.
fn span(partners: &Partners, is_right: bool, at: i64) -> (i64, i64) {
    match partners {
        Partners::Within { before, after } => {
            let (before, after) = (before.as_micros() as i64, after.as_micros() as i64);
            let (before, after) = if is_right { (after, before) } else { (before, after) };
            (at.saturating_sub(before), at.saturating_add(after))
        }
        Partners::Window(spans) => {
            // The end of time is in the last window.
            let last = |end: i64| if end == i64::MAX { end } else { end - 1 };
            starts(spans, at).first().map_or((at, at), |(start, end)| (*start, last(*end)))
        }
        Partners::AsOf { .. } => unreachable!("its partners depend on the other records"),
    }
}

/// The table of one key in a join as of a time, for left records in the order of their times.
struct Table<'a> {
    /// In the order of time. Of several at one time, the one that came last counts.
    rows: &'a [Record],
    within: Option<Duration>,
    /// The index of the newest row that a left record is known to have got.
    reached: usize,
    /// True if one has got a row.
    has_row: bool,
    operator: &'a str,
    reported: &'a Reported,
}

impl<'a> Table<'a> {
    /// The newest row that is not later than a left record. Rows that were behind the clock may
    /// have come after its result: it can have an older one instead, or none, if the job has
    /// reported that. But it never has an older one than an earlier left record, and at the end of
    /// the input all rows are there.
    fn partner(&mut self, (at, left): &Record) -> Option<&'a [u8]> {
        let Self { rows, within, reached, operator, reported, .. } = *self;
        let end = rows.partition_point(|(since, _)| since <= at);
        let is_sure = |(since, row): &Record| {
            let is_kept = || reported.is_kept(operator, *since, &[&[1], &row[..]].concat());
            *at == LAST || !(reported.behind.has(operator, *since, row) && is_kept())
        };
        let oldest = (reached..end).rev().find(|index| is_sure(&rows[*index]));
        let is_near = |index: &usize| within.is_none_or(|span| rows[*index].0 + span >= *at);
        let newest = end.checked_sub(1)?;
        if oldest == Some(newest) {
            return is_near(&newest).then(|| rows[newest].1.as_slice());
        }
        let mut possible = oldest.unwrap_or(reached)..end;
        let is_seen = |index: &usize| reported.seen.has(operator, rows[*index].0, left);
        if let Some(index) = possible.clone().rev().filter(is_near).find(is_seen) {
            (self.reached, self.has_row) = (index, true);
            return Some(&rows[index].1);
        }
        let is_none = |index| !is_near(&index) || deletes(&decode(&rows[index].1));
        let may_lack = oldest.is_none() && !self.has_row || possible.any(is_none);
        (!may_lack).then(|| rows[newest].1.as_slice())
    }
}

/// All pairs, and the records without a partner, as far as the join has them.
pub(super) fn join(
    key: &Key,
    partners: &Partners,
    kind: JoinKind,
    input: Vec<Record>,
    operator: &str,
    reported: &Reported,
) -> Vec<Record> {
    let latest = if matches!(partners, Partners::AsOf { .. }) { LAST } else { EventTime::MAX };
    let mut keys: BTreeMap<Vec<u8>, [Vec<Record>; 2]> = BTreeMap::new();
    for (at, bytes) in input {
        // The first byte says from which side a record comes.
        let side = usize::from(bytes[0]);
        keys.entry(key(&bytes)).or_default()[side].push((at.min(latest), bytes[1..].to_vec()));
    }
    // A side that can be missing is an `Option`.
    let row = |left: Option<&[u8]>, right: Option<&[u8]>| {
        let mut bytes = Vec::new();
        for (side, is_option) in [(left, kind == JoinKind::Outer), (right, kind != JoinKind::Inner)]
        {
            if is_option {
                bytes.push(u8::from(side.is_some()));
            }
            bytes.extend_from_slice(side.unwrap_or_default());
        }
        bytes
    };
    let mut results = Vec::new();
    for [mut left, mut right] in keys.into_values() {
        if let Partners::AsOf { within } = partners {
            left.sort_by_key(|(at, _)| *at);
            right.sort_by_key(|(at, _)| *at);
            let (rows, within) = (right.as_slice(), *within);
            let mut table = Table { rows, within, reached: 0, has_row: false, operator, reported };
            for one in &left {
                let other = table.partner(one);
                if other.is_some() || kind != JoinKind::Inner {
                    results.push((one.0, row(Some(&one.1), other)));
                }
            }
            continue;
        }
        let mut met = vec![false; right.len()];
        for (at, one) in &left {
            let (first, last) = span(partners, false, at.0);
            let mut is_alone = true;
            for ((other_at, other), met) in right.iter().zip(&mut met) {
                if (first..=last).contains(&other_at.0) {
                    (is_alone, *met) = (false, true);
                    // All results of a window have its last time.
                    let is_window = matches!(partners, Partners::Window(_));
                    let at = if is_window { EventTime(last) } else { *at.max(other_at) };
                    results.push((at, row(Some(one), Some(other))));
                }
            }
            if is_alone && kind != JoinKind::Inner {
                results.push((EventTime(last), row(Some(one), None)));
            }
        }
        let lone = right.iter().zip(met).filter(|(_, met)| !met && kind == JoinKind::Outer);
        for ((at, other), _) in lone {
            results.push((EventTime(span(partners, true, at.0).1), row(None, Some(other))));
        }
    }
    results
}

#[cfg(test)]
mod tests {
    use gear_core::dataplane::flow::chain::push::{QuarantineCause, Quarantined};
    use gear_core::dataplane::flow::operators::window::Windows;

    use super::*;
    use crate::workload::{encode, late};

    #[test]
    fn a_left_record_can_miss_only_rows_that_were_behind_the_clock() {
        let record = |id: u64, at: i64| (EventTime(at), encode(&(id, 7, at, String::new())));
        let report = |of: &Record, at: i64| encode(&(late::digest(&of.1), 0, at, String::new()));
        let rows = [record(1, 10), record(1, 20), record(1, 30)];
        let lefts = [record(2, 40), record(2, 50), record(2, LAST.0)];
        // The times of the partners that the model expects, if the job has reported these.
        let expected = |seen: [i64; 3]| {
            let seen = lefts.iter().zip(seen).map(|(left, at)| report(left, at)).collect();
            let behind = vec![report(&rows[2], 30)];
            let sinks = [(late::behind_sink("op-1"), behind), (late::seen_sink("op-1"), seen)];
            let operator = "op-1";
            let kept = Quarantined {
                operator: operator.into(),
                at: rows[2].0,
                bytes: [&[1], &rows[2].1[..]].concat(),
                cause: QuarantineCause::PartlyLate,
                ..Quarantined::default()
            };
            let reported = &Reported::of(&sinks.into()).with_quarantine(&[kept]);
            let rows = rows.as_slice();
            let mut table =
                Table { rows, within: None, reached: 0, has_row: false, operator, reported };
            lefts.each_ref().map(|left| table.partner(left).map_or(0, |row| decode(row).2))
        };
        assert_eq!(expected([20, 20, 30]), [20, 20, 30]);
        assert_eq!(expected([20, 30, 30]), [20, 30, 30]);
        assert_eq!(expected([10, 0, 30]), [30, 30, 30], "the row of 20 was on time");
        assert_eq!(expected([30, 20, 30]), [30, 30, 30], "the table does not go back");
        assert_eq!(expected([20, 20, 20]), [20, 20, 30], "it loses no row");
    }

    #[test]
    fn no_partner_is_beyond_the_ends_of_time() {
        let micros = Duration::from_micros;
        let within = Partners::Within { before: micros(5), after: micros(9) };
        assert_eq!(span(&within, false, i64::MAX - 1), (i64::MAX - 6, i64::MAX));
        assert_eq!(span(&within, true, i64::MIN + 2), (i64::MIN, i64::MIN + 7));
        let windows = Windows { size: micros(10), slide: micros(10), lateness: Duration::ZERO };
        let window = Partners::Window(windows.into());
        assert_eq!(span(&window, false, 25), (20, 29));
        assert_eq!(span(&window, false, i64::MAX), (i64::MAX - 7, i64::MAX));
    }
}
