//! What has happened in a run, for the person who reads its failure.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::checkpoint::record::{AttemptRecord, EpochRecord, Record};
use gear_core::escape::one_line;
use gear_core::id::{AppId, Epoch};
use gear_core::time::Time;

/// A longer timeline leaves out its middle, and a longer line its end.
const LINES_MAX: usize = 40;
const LINE_CHARS_MAX: usize = 240;

/// Faults, losses, commits and roll-backs, in their order.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    lines: Vec<String>,
    /// True if the last line is a commit, which the next commit replaces.
    ends_with_commit: bool,
    /// The last committed epoch, and how many records each source had read by then.
    committed: Option<(Epoch, BTreeMap<String, u64>)>,
    /// The version of the app whose tasks were deployed last.
    pub(super) deployed: Option<AppId>,
}

impl Timeline {
    pub(super) const fn len(&self) -> usize {
        self.lines.len()
    }

    pub(crate) fn push(&mut self, now: Time, what: &str) {
        self.insert(self.len(), now, what);
    }

    /// Puts a cause in front of the lines that it has led to.
    pub(super) fn insert(&mut self, index: usize, now: Time, what: &str) {
        let (seconds, what) = (now.since(Time::ZERO).as_secs_f64(), one_line(what));
        self.lines.insert(index, format!("at {seconds:.3} s: {what:.LINE_CHARS_MAX$}"));
        self.ends_with_commit = false;
    }

    /// The commit log has got this record from a version of the app.
    pub(super) fn on_record(&mut self, now: Time, app: AppId, record: &Record) {
        match record {
            Record::Epoch(epoch) if epoch.is_from_savepoint() => {
                self.committed = Some((epoch.epoch, BTreeMap::new()))
            }
            Record::Epoch(epoch) => self.on_commit(now, epoch),
            Record::Attempt(attempt) => self.on_deployment(now, app, attempt),
            Record::Fence(_) | Record::Closed(_) => {}
        }
    }

    fn on_commit(&mut self, now: Time, record: &EpochRecord) {
        let mut read = BTreeMap::new();
        for (task, snapshot) in record.tasks.iter().filter(|(_, it)| !it.partitions.is_empty()) {
            *read.entry(task.uid.clone()).or_default() += snapshot.records;
        }
        let sources = read.iter().map(|(uid, records)| format!("{records} of `{uid}`"));
        let sources = sources.collect::<Vec<_>>().join(", ");
        self.lines.pop_if(|_| self.ends_with_commit);
        self.push(now, &format!("{} committed; records read: {sources}", record.epoch));
        (self.ends_with_commit, self.committed) = (true, Some((record.epoch, read)));
    }

    fn on_deployment(&mut self, now: Time, app: AppId, record: &AttemptRecord) {
        let uids: BTreeSet<&str> = record.tasks.iter().map(|task| task.uid.as_str()).collect();
        let what = match &self.committed {
            _ if self.deployed.is_none() => "start".to_owned(),
            Some((epoch, _)) if self.deployed != Some(app) => {
                format!("start in a new version from {epoch}")
            }
            None => "roll back to the beginning".to_owned(),
            Some((epoch, read)) => {
                let sources = read.iter().filter(|(uid, _)| uids.contains(uid.as_str()));
                let again =
                    sources.map(|(uid, read)| format!("; `{uid}` resumes after record {read}"));
                format!("roll back to {epoch}{}", again.collect::<String>())
            }
        };
        self.deployed = Some(app);
        self.push(now, &format!("tasks of {} {what}", names(uids)));
    }

    /// One event a line.
    pub(super) fn text(&self) -> String {
        let mut lines = self.lines.clone();
        if lines.len() > LINES_MAX + 1 {
            let gap = format!("and {} more events", lines.len() - LINES_MAX);
            lines.splice(LINES_MAX / 2..lines.len() - LINES_MAX / 2, [gap]);
        }
        lines.join("\n")
    }
}

/// The names of processors, each in backquotes.
pub(super) fn names(uids: BTreeSet<&str>) -> String {
    uids.into_iter().map(|uid| format!("`{uid}`")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_timeline_keeps_its_ends_and_each_event_is_one_line() {
        let mut timeline = Timeline::default();
        (0..100).for_each(|number| timeline.push(Time::ZERO, &format!("event\n{number}")));
        let text = timeline.text();
        let lines: Vec<_> = text.lines().collect();
        assert_eq!((lines.len(), lines[20]), (41, "and 60 more events"));
        assert!(lines[19].ends_with("19") && lines[21].ends_with("80"), "{text}");
    }
}
