//! What has happened in a run, for the person who reads its failure.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::common::escape::one_line;
use gear_core::dataplane::checkpoint::record::{AttemptRecord, EpochRecord, Record};
use gear_core::id::{AppId, Epoch};
use gear_core::time::Time;

/// A longer timeline leaves out events, and a longer line its end.
const LINES_MAX: usize = 40;
const LINE_CHARS_MAX: usize = 240;

/// How much an event says about a wrong result. A short timeline leaves out the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Relevance {
    /// Warnings, and the machines that stay away at the end.
    Low,
    /// Faults and commits.
    Medium,
    /// What the job's functions can notice.
    High,
}

#[derive(Clone, Debug)]
struct Event {
    at: Time,
    what: String,
    relevance: Relevance,
}

/// Faults, losses, commits and roll-backs, in their order.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    events: Vec<Event>,
    /// True if the last event is a commit, which the next commit replaces.
    ends_with_commit: bool,
    /// The last committed epoch, and how many records each source had read by then.
    committed: Option<(Epoch, BTreeMap<String, u64>)>,
    /// The version of the app whose tasks were deployed last.
    pub(super) deployed: Option<AppId>,
    /// Why the job has failed last, by its own words or by those of the masters.
    pub(crate) failure: Option<String>,
    /// True if the masters have given up a version of the app.
    pub(crate) is_given_up: bool,
}

impl Timeline {
    pub(super) const fn len(&self) -> usize {
        self.events.len()
    }

    pub(crate) fn push(&mut self, now: Time, relevance: Relevance, what: &str) {
        self.insert(self.len(), now, relevance, what);
    }

    /// Puts a cause in front of the events that it has led to.
    pub(super) fn insert(&mut self, index: usize, at: Time, relevance: Relevance, what: &str) {
        self.events.insert(index, Event { at, what: one_line(what), relevance });
        self.ends_with_commit = false;
    }

    /// Adds an event of a past time, behind the others of that time.
    pub(crate) fn merge(&mut self, at: Time, what: &str) {
        let index = self.events.partition_point(|it| it.at <= at);
        self.insert(index, at, Relevance::High, what);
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
        self.events.pop_if(|_| self.ends_with_commit);
        let what = format!("{} committed; records read: {sources}", record.epoch);
        self.push(now, Relevance::Medium, &what);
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
        let is_first = self.deployed.replace(app).is_none();
        let relevance = if is_first { Relevance::Low } else { Relevance::High };
        self.push(now, relevance, &format!("tasks of {} {what}", names(uids)));
    }

    /// One event a line.
    pub(super) fn text(&self) -> String {
        self.lines(LINES_MAX + 1).join("\n")
    }

    /// At most this many lines. If the most relevant events are too many, their middle is left out.
    pub(crate) fn lines(&self, most: usize) -> Vec<String> {
        let mut events: Vec<&Event> = self.events.iter().collect();
        let highest = events.iter().map(|it| it.relevance).max();
        for relevance in [Relevance::Low, Relevance::Medium] {
            let mut surplus = events.len().saturating_sub(most);
            // From the end: what happens after the last call of the job says least.
            for index in (0..events.len()).rev().filter(|_| Some(relevance) < highest) {
                if surplus > 0 && events[index].relevance == relevance {
                    events.remove(index);
                    surplus -= 1;
                }
            }
        }
        let line = |Event { at, what, .. }: &Event| {
            format!("at {:.3} s: {what:.LINE_CHARS_MAX$}", at.since(Time::ZERO).as_secs_f64())
        };
        let mut lines: Vec<String> = events.into_iter().map(line).collect();
        if lines.len() > most {
            let (first, left_out) = (most.saturating_sub(1) / 2, lines.len() + 1 - most.max(1));
            lines.splice(first..first + left_out, [format!("and {left_out} more events")]);
        }
        lines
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
        (0..100).for_each(|number| {
            timeline.push(Time::ZERO, Relevance::Medium, &format!("event\n{number}"));
        });
        let text = timeline.text();
        let lines: Vec<_> = text.lines().collect();
        assert_eq!((lines.len(), lines[20]), (41, "and 60 more events"));
        assert!(lines[19].ends_with("19") && lines[21].ends_with("80"), "{text}");
    }

    #[test]
    fn a_short_timeline_keeps_what_the_job_can_notice() {
        let (mut timeline, at) =
            (Timeline::default(), |seconds: u64| Time(seconds * 1_000_000_000));
        timeline.push(at(1), Relevance::Low, "warning");
        timeline.push(at(2), Relevance::Medium, "kill");
        timeline.push(at(4), Relevance::Medium, "commit");
        timeline.merge(at(3), "record");
        assert_eq!(timeline.lines(2), ["at 2.000 s: kill", "at 3.000 s: record"]);
    }
}
