//! The records that the operators of a job report as late, each operator to a sink of its own or to
//! the quarantine.
//!
//! Some operators take a record that is behind their clock, but too late for some of its results: a
//! join as of a time, and sliding windows. The schedule decides for which ones. So the job also
//! reports which records may be behind the clock, and which records are in each result. A
//! result may lack such a record only if the quarantine has it.

use std::collections::BTreeMap;

use gear_core::api::{Process, ProcessContext, States};
use gear_core::dataplane::flow::chain::push::{QuarantineCause, Quarantined};
use gear_core::time::EventTime;

use super::stamps::stamped;
use super::{Row, decode, encode};
use crate::random::mix;

/// How the names of operators begin. A number follows.
const OPERATOR: &str = "op-";
/// The same for the sinks of their late records.
const SINK: &str = "late-";

/// For those of the records that may be behind the clock.
const BEHIND: &str = "behind-";
/// For those that say what the results consist of.
const SEEN: &str = "seen-";

/// The sink for the late records of an operator. Each row has the [`digest`] of a record as its id,
/// and the event time of that record.
pub(crate) fn sink(operator: &str) -> String {
    operator.replacen(OPERATOR, SINK, 1)
}

/// The same for the records that may have been behind the clock of an operator.
pub(crate) fn behind_sink(operator: &str) -> String {
    operator.replacen(OPERATOR, BEHIND, 1)
}

/// The sink for what the results of an operator consist of. Each row has the [`digest`] of a
/// record, and the time of its partner or the beginning of its window.
pub(crate) fn seen_sink(operator: &str) -> String {
    operator.replacen(OPERATOR, SEEN, 1)
}

/// True for a row of a table that deletes its key.
pub(crate) const fn deletes(row: &Row) -> bool {
    row.0.is_multiple_of(4)
}

/// Passes rows on as [`Stamps`](super::stamps::Stamps) does, and reports on its side output those
/// that may be behind the clock of the next operator.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Behind;

impl Process for Behind {
    type Key = u64;
    type In = Row;
    type Out = Row;
    type Side = Row;

    fn open(&mut self, _: &mut States) {}

    fn on_record(&mut self, row: Row, cx: &mut ProcessContext<'_, Row, Row>) {
        let row = stamped(&row, cx.at);
        if cx.at < cx.watermark {
            cx.side((digest(&encode(&row)), 0, row.2, String::new()));
        }
        cx.emit(row);
    }
}

/// Stands for an encoded record of any type.
pub(crate) fn digest(record: &[u8]) -> u64 {
    record.iter().fold(0, |digest, byte| mix(digest ^ u64::from(*byte)).wrapping_add(1))
}

/// For each operator: how often it has reported each time and digest.
#[derive(Debug, Default)]
pub(crate) struct Reports(BTreeMap<String, BTreeMap<(i64, u64), u64>>);

impl Reports {
    /// What the rows say in the sinks whose names begin with `kind`.
    fn of(sinks: &BTreeMap<String, Vec<Vec<u8>>>, kind: &str) -> Self {
        let mut reports = Self::default();
        for (sink, rows) in sinks {
            let Some(number) = sink.strip_prefix(kind) else { continue };
            let records = reports.0.entry(format!("{OPERATOR}{number}")).or_default();
            for row in rows {
                let (id, _, at, _) = decode(row);
                *records.entry((at, id)).or_default() += 1;
            }
        }
        reports
    }

    /// True if this record was reported.
    pub(crate) fn has(&self, operator: &str, at: EventTime, record: &[u8]) -> bool {
        self.0.get(operator).is_some_and(|all| all.contains_key(&(at.0, digest(record))))
    }

    /// Removes one report of this record; false if none is left.
    pub(crate) fn take(&mut self, operator: &str, at: EventTime, record: &[u8]) -> bool {
        let times = self.0.get_mut(operator).and_then(|all| all.get_mut(&(at.0, digest(record))));
        let Some(times) = times.filter(|times| **times > 0) else { return false };
        *times -= 1;
        true
    }
}

/// All that the operators of a job have reported.
#[derive(Debug, Default)]
pub(crate) struct Reported {
    late: Reports,
    partly_late: Reports,
    pub(crate) behind: Reports,
    pub(crate) seen: Reports,
}

impl Reported {
    /// What the rows in the sinks of a job say.
    pub(crate) fn of(sinks: &BTreeMap<String, Vec<Vec<u8>>>) -> Self {
        let [late, behind, seen] = [SINK, BEHIND, SEEN].map(|kind| Reports::of(sinks, kind));
        Self { late, partly_late: Reports::default(), behind, seen }
    }

    /// Adds the late records that the quarantine has.
    pub(crate) fn with_quarantine(mut self, entries: &[Quarantined]) -> Self {
        for Quarantined { operator, at, bytes, cause, .. } in entries {
            let reports = match cause {
                QuarantineCause::Refused => continue,
                QuarantineCause::Late => &mut self.late,
                QuarantineCause::PartlyLate => &mut self.partly_late,
            };
            let records = reports.0.entry(operator.clone()).or_default();
            *records.entry((at.0, digest(bytes))).or_default() += 1;
        }
        self
    }

    /// True if the job has kept a record as one that results may lack.
    pub(crate) fn is_kept(&self, operator: &str, at: EventTime, record: &[u8]) -> bool {
        self.late.has(operator, at, record) || self.partly_late.has(operator, at, record)
    }

    /// True if the quarantine has a record that only some results lack.
    pub(crate) fn has_partly_late(&self) -> bool {
        !self.partly_late.0.is_empty()
    }

    /// Removes one report of this record as late; false if it was not reported.
    pub(crate) fn take(&mut self, operator: &str, at: EventTime, record: &[u8]) -> bool {
        self.late.take(operator, at, record)
    }

    /// Describes a report of a late record, if one is left.
    pub(crate) fn first(&self) -> Option<String> {
        self.late.0.iter().find_map(|(operator, records)| {
            let ((at, _), _) = records.iter().find(|(_, times)| **times > 0)?;
            Some(format!("`{operator}` has reported a record of the time {at}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_stands_for_one_record_of_one_operator() {
        let row = encode(&(digest(b"x"), 0, 5, String::new()));
        let sinks = [(sink("op-2"), vec![row.clone()]), ("sink-2".to_owned(), vec![row])];
        let mut late = Reported::of(&sinks.into());
        assert!(!late.take("op-1", EventTime(5), b"x"));
        assert!(!late.take("op-2", EventTime(6), b"x"));
        assert!(!late.take("op-2", EventTime(5), b"y"));
        assert!(late.first().is_some());
        assert!(late.take("op-2", EventTime(5), b"x"));
        assert!(!late.take("op-2", EventTime(5), b"x"));
        assert_eq!(late.first(), None);
    }
}
