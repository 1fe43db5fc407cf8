//! The records that the operators of a job report as late, each operator to a sink of its own.

use std::collections::BTreeMap;

use gear_core::time::EventTime;

use super::decode;
use crate::random::mix;

/// How the names of operators begin. A number follows.
const OPERATOR: &str = "op-";
/// The same for the sinks of their late records.
const SINK: &str = "late-";

/// The sink for the late records of an operator. Each row has the [`digest`] of a record as its id,
/// and the event time of that record.
pub(crate) fn sink(operator: &str) -> String {
    operator.replacen(OPERATOR, SINK, 1)
}

/// Stands for an encoded record of any type.
pub(crate) fn digest(record: &[u8]) -> u64 {
    record.iter().fold(0, |digest, byte| mix(digest ^ u64::from(*byte)).wrapping_add(1))
}

/// For each operator: how often it has reported each time and digest.
#[derive(Debug, Default)]
pub(crate) struct Reported(BTreeMap<String, BTreeMap<(i64, u64), u64>>);

impl Reported {
    /// What the rows in the sinks of a job say.
    pub(crate) fn of(sinks: &BTreeMap<String, Vec<Vec<u8>>>) -> Self {
        let mut reported = Self::default();
        for (sink, rows) in sinks {
            let Some(number) = sink.strip_prefix(SINK) else { continue };
            let records = reported.0.entry(format!("{OPERATOR}{number}")).or_default();
            for row in rows {
                let (id, _, at, _) = decode(row);
                *records.entry((at, id)).or_default() += 1;
            }
        }
        reported
    }

    /// Removes one report of this record; false if it was not reported.
    pub(crate) fn take(&mut self, operator: &str, at: EventTime, record: &[u8]) -> bool {
        let times = self.0.get_mut(operator).and_then(|all| all.get_mut(&(at.0, digest(record))));
        let Some(times) = times.filter(|times| **times > 0) else { return false };
        *times -= 1;
        true
    }

    /// Describes a report, if one is left.
    pub(crate) fn first(&self) -> Option<String> {
        self.0.iter().find_map(|(operator, records)| {
            let ((at, _), _) = records.iter().find(|(_, times)| **times > 0)?;
            Some(format!("`{operator}` has reported a record of the time {at}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::encode;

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
