//! Each record is processed by the version of the job that had to: the one whose epoch contains it.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::common::limits::TERMS_PER_APP;
use gear_core::id::{AppId, AppTerm};
use gear_core::protocol::control::AppSpec;
use gear_core::protocol::message::Partition;

use super::output::{Rows as Found, exact};
use crate::workload::encode;
use crate::workload::marks::{MARK, marked, sink};
use crate::workload::source::{Entry, Rows};

/// How far the apps that have used a commit log have read a partition, in their order.
type Reads = Vec<(AppId, Vec<u8>)>;

/// Which app has read which part of the input, according to the commit log.
#[derive(Clone, Debug, Default)]
pub struct Readers(BTreeMap<(String, String), Reads>);

impl Readers {
    /// An app master with this term has committed an epoch, in which a source is at this position.
    pub fn commits(&mut self, term: AppTerm, source: &str, partition: &Partition) {
        let Some(position) = &partition.position else { return };
        // The first app of a log has low terms.
        let app = AppId(term.0 / TERMS_PER_APP);
        let reads = self.0.entry((source.to_owned(), partition.name.clone())).or_default();
        match reads.last_mut().filter(|(last, _)| *last == app) {
            Some((_, end)) => end.clone_from(position),
            None => reads.push((app, position.clone())),
        }
    }

    /// How far a source has read a partition. `None` if it has not begun.
    #[must_use]
    pub fn position(&self, source: &str, partition: &str) -> Option<&[u8]> {
        let reads = self.0.get(&(source.to_owned(), partition.to_owned()))?;
        reads.last().map(|(_, end)| end.as_slice())
    }

    /// The apps that have read on where another one had ended.
    pub(crate) fn successors(&self) -> impl Iterator<Item = AppId> {
        let pairs = self.0.values().flat_map(|reads| reads.windows(2));
        pairs.filter_map(|pair| match pair {
            [(_, before), (app, end)] if before != end => Some(*app),
            _ => None,
        })
    }

    /// The app whose epochs contain an entry of a partition; 0 for the first app of the log. `None`
    /// if no epoch contains it.
    fn of(&self, source: &str, partition: &str, place: u64) -> Option<AppId> {
        let reads = self.0.get(&(source.to_owned(), partition.to_owned()))?;
        let end = |bytes: &[u8]| bytes.try_into().map_or(0, u64::from_le_bytes);
        reads.iter().find(|(_, position)| end(position) > place).map(|(app, _)| *app)
    }
}

/// Takes the marks out of the rows that were found, and compares them with those that the versions
/// had to write. `code` returns the version of a spec. With `part`, marks may be missing.
#[must_use]
pub fn judge(
    sources: &[Rows],
    readers: &Readers,
    specs: &BTreeMap<AppId, AppSpec>,
    code: fn(&AppSpec) -> u64,
    found: &mut Found,
    part: bool,
) -> Vec<String> {
    let mut expected = Found::new();
    for (number, rows) in sources.iter().enumerate() {
        let name = format!("source-{number}");
        for partition in rows.partitions.iter() {
            for (place, entry) in (0..).zip(&partition.entries) {
                let Entry::Row(row) = entry else { continue };
                let Some(app) = readers.of(&name, &partition.name, place) else { continue };
                let first = specs.values().next();
                let Some(spec) = specs.get(&app).or(first.filter(|_| app == AppId(0))) else {
                    return vec![format!("marks: no leader knew {app}, which has read {name}")];
                };
                let code = code(spec);
                let mark = encode(&marked(row, code));
                expected.entry(sink(code, number)).or_default().push(mark);
            }
        }
    }
    let sinks = found.keys().filter(|name| name.starts_with(MARK)).chain(expected.keys());
    let sinks: BTreeSet<String> = sinks.cloned().collect();
    let judged = sinks.iter().flat_map(|sink| {
        let (expected, found) = (expected.remove(sink), found.remove(sink));
        exact(sink, expected.unwrap_or_default(), found.unwrap_or_default(), part)
    });
    judged.map(|violation| format!("marks: {violation}")).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::time::Duration;

    use super::*;
    use crate::workload::source::{Gate, Pace, PartitionData};

    fn at(place: u64) -> Partition {
        let position = Some(place.to_le_bytes().to_vec());
        Partition { name: "part-0".into(), position, done: false }
    }

    /// Three rows, of which the first app has read one, and app 5 the others.
    fn judged(marks: &[(u64, u64)], part: bool) -> Vec<String> {
        let rows = (1..4).map(|id| Entry::Row((id, 7, 0, String::new())));
        let partition = PartitionData { name: "part-0".into(), entries: rows.collect() };
        let pace = Pace { burst: 1, gap: Duration::ZERO };
        let partitions = Arc::new(vec![partition]);
        let sources = [Rows { partitions, pace, gate: Gate::default(), pauses: None }];
        let mut readers = Readers::default();
        readers.commits(AppTerm(2), "source-0", &at(1));
        readers.commits(AppTerm(5 * TERMS_PER_APP), "source-0", &at(1));
        readers.commits(AppTerm(5 * TERMS_PER_APP + 1), "source-0", &at(3));
        let spec = |executors| AppSpec { executors, ..AppSpec::default() };
        // The number of executors stands for the version here.
        let specs = [(AppId(3), spec(4)), (AppId(5), spec(7))].into();
        let mut found = Found::new();
        for (row, code) in marks {
            let mark = encode(&marked(&(*row, 7, 0, String::new()), *code));
            found.entry(sink(*code, 0)).or_default().push(mark);
        }
        let code = |spec: &AppSpec| u64::from(spec.executors);
        judge(&sources, &readers, &specs, code, &mut found, part)
    }

    #[test]
    fn an_app_reads_on_if_it_commits_another_position() {
        let mut readers = Readers::default();
        readers.commits(AppTerm(2), "source-0", &at(1));
        readers.commits(AppTerm(5 * TERMS_PER_APP), "source-0", &at(1));
        assert_eq!(readers.successors().count(), 0);
        readers.commits(AppTerm(5 * TERMS_PER_APP), "source-0", &at(2));
        assert!(readers.successors().eq([AppId(5)]));
    }

    #[test]
    fn each_row_is_marked_by_the_version_whose_epoch_contains_it() {
        assert_eq!(judged(&[(1, 4), (2, 7), (3, 7)], false), [] as [String; 0]);
        assert!(!judged(&[(1, 4), (2, 7)], false).is_empty(), "a row is lost");
        assert_eq!(judged(&[(1, 4), (2, 7)], true), [] as [String; 0]);
        assert!(!judged(&[(1, 4), (2, 4), (3, 7)], true).is_empty(), "the old version read it");
        assert!(!judged(&[(1, 4), (2, 4), (2, 7), (3, 7)], true).is_empty(), "both read it");
    }
}
