//! In processing time, the event time of a row is the time at which its source has read it.

use std::collections::BTreeMap;

use gear_core::time::EventTime;

use crate::workload::source::{Entry, Rows};

/// The most violations that are reported.
const TOLD_MAX: usize = 5;

/// Judges when the rows were read, by their ids. The times lie between those that the machines'
/// clocks have shown first and last. Within a partition they never fall, also if the clock of the
/// next process is behind.
#[must_use]
pub fn judge(
    sources: &[Rows],
    read_at: &BTreeMap<u64, EventTime>,
    first: EventTime,
    last: EventTime,
) -> Vec<String> {
    let mut violations = Vec::new();
    for partition in sources.iter().flat_map(|rows| rows.partitions.iter()) {
        let rows = partition.entries.iter().filter_map(|entry| match entry {
            Entry::Row(row) => Some((row.0, read_at.get(&row.0).copied()?)),
            Entry::Malformed(_) => None,
        });
        let mut before = first;
        for (id, at) in rows {
            if at < before || at > last {
                let name = &partition.name;
                violations.push(format!(
                    "arrivals: row {id} of {name} was read at {at}, not from {before} to {last}"
                ));
            }
            before = before.max(at);
        }
    }
    violations.truncate(TOLD_MAX);
    violations
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::time::Duration;

    use super::*;
    use crate::workload::source::{Gate, Pace, PartitionData};

    #[test]
    fn times_rise_within_each_partition() {
        let partition = |ids: [u64; 2]| PartitionData {
            name: format!("part-{}", ids[0]),
            entries: ids.map(|id| Entry::Row((id, 7, 0, String::new()))).into(),
        };
        let partitions = Arc::new(vec![partition([1, 2]), partition([3, 4])]);
        let pace = Pace { burst: 1, gap: Duration::ZERO };
        let sources = [Rows { partitions, pace, gate: Gate::default(), pauses: None }];
        let judged = |times: [i64; 4]| {
            let read_at: BTreeMap<_, _> = (1..).zip(times.map(EventTime)).collect();
            judge(&sources, &read_at, EventTime(10), EventTime(20)).len()
        };
        assert_eq!(judged([15, 15, 10, 20]), 0);
        assert_eq!(judged([15, 14, 10, 20]), 1, "the second row is earlier");
        assert_eq!(judged([15, 15, 9, 21]), 2, "no clock showed these times");
    }
}
