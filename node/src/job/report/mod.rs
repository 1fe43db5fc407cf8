//! How a run ended, for people and for programs.

pub(super) mod metrics;
pub(super) mod progress;

use std::path::PathBuf;
use std::time::Duration;

use gear_core::app::{AppProgress, Failure, MissingRecords, Outcome};
use gear_core::dataplane::task::Figures;
use gear_core::id::{Epoch, TaskId};

use crate::job::options::{BadRecord, RuntimeOptions};
use crate::runtime::quarantine::refused::RefusedRecords;

/// The most kinds of refused records that are described.
pub(crate) const SHOWN_KINDS_MAX: usize = 10;

/// How a run ended.
#[derive(Clone, Debug)]
pub struct Report {
    /// How the app ended; never a failure.
    pub outcome: Outcome,
    /// Records that its sources have read since it first started.
    pub records: u64,
    /// Records that its sources have read in this run.
    pub records_this_run: u64,
    /// Bytes that its sources have read in this run.
    pub bytes_this_run: u64,
    /// How long this run took.
    pub took: Duration,
    /// The epoch from which this run continued.
    pub recovered: Option<Epoch>,
    /// The last epoch that has committed.
    pub committed: Option<Epoch>,
    /// Records that were quarantined since the app first started.
    pub quarantined: u64,
    /// The quarantined records since the app first started, and the dead letters of this run, by
    /// operator and reason.
    pub refused: Vec<RefusedRecords>,
    /// Records that came too late for their windows, in this run.
    pub late: u64,
    /// Calls of the user's code that took too long.
    pub slow_calls: u64,
    /// The metrics of each task at the end, with the name of its processor.
    pub tasks: Vec<(String, TaskId, Figures)>,
    /// The job's state folder.
    pub state: PathBuf,
    /// The file with the quarantined records, if `--quarantine` was given.
    pub quarantine_file: Option<PathBuf>,
}

impl Report {
    pub(crate) fn new(
        outcome: Outcome,
        status: &AppProgress,
        took: Duration,
        tasks: Vec<(String, TaskId, Figures)>,
        slow_calls: u64,
    ) -> Self {
        let sources = || tasks.iter().map(|(_, _, figures)| figures).filter(|f| f.is_source);
        let records = sources().map(|figures| figures.records_in).sum();
        Self {
            records,
            records_this_run: sources().map(|figures| figures.records_this_run).sum(),
            bytes_this_run: sources().map(|figures| figures.bytes_in).sum(),
            took,
            recovered: status.recovered,
            committed: status.committed.or(match outcome {
                Outcome::AlreadyFinished { epoch } => Some(epoch),
                _ => None,
            }),
            quarantined: status.quarantined,
            refused: Vec::new(),
            late: tasks.iter().map(|(_, _, figures)| figures.late).sum(),
            slow_calls,
            outcome,
            tasks,
            state: PathBuf::new(),
            quarantine_file: None,
        }
    }

    /// True if the job has read all of its input, in this run or in an earlier one.
    pub(crate) const fn has_finished(&self) -> bool {
        matches!(self.outcome, Outcome::Finished { .. } | Outcome::AlreadyFinished { .. })
    }

    /// What the results of a job that has finished lack, unless the user has accepted that.
    pub(crate) fn incomplete(&self, options: &RuntimeOptions) -> Option<Failure> {
        let mut missing = MissingRecords::default();
        for kind in self.refused.iter().filter(|it| !it.are_dead_letters && self.has_finished()) {
            missing.add(kind.are_late(), kind.count, &kind.operator, &kind.reason);
        }
        missing.failure(options.keep_late, options.on_bad_record == BadRecord::Keep)
    }

    /// The run in one line.
    #[must_use]
    pub fn summary(&self) -> String {
        match self.outcome {
            Outcome::AlreadyFinished { .. } => self.details(),
            Outcome::Stopped { .. } => format!("stopped: {}", self.details()),
            _ => format!("finished: {}", self.details()),
        }
    }

    /// The summary without the word that says how the run has ended.
    pub(crate) fn details(&self) -> String {
        if let Outcome::AlreadyFinished { epoch } = self.outcome {
            return format!(
                "finished before, at {epoch}, so this run has read and written nothing; to run the \
                 job again, for example with changed code, add `--fresh`"
            );
        }
        let seconds = self.took.as_secs_f64();
        let rate = self.records_this_run as f64 / seconds.max(1e-9);
        let committed = self.committed.map_or(0, |epoch| epoch.0);
        let more = match self.recovered {
            Some(epoch) => format!(" ({} in this run, from {epoch})", self.records_this_run),
            None => String::new(),
        };
        let mut line = format!(
            "{} records{more}, {seconds:.2} s, {rate:.0} records/s, {committed} epochs \
             committed, {} quarantined",
            self.records, self.quarantined
        );
        let letters = self.refused.iter().filter(|refused| refused.are_dead_letters);
        let letters = letters.map(|refused| refused.count).sum();
        for (count, what) in
            [(letters, "dead letters"), (self.late, "late"), (self.slow_calls, "slow calls")]
        {
            if count > 0 {
                line.push_str(&format!(", {count} {what}"));
            }
        }
        line
    }

    /// What was refused, one kind a line: the first record of each kind with its place and the
    /// reason.
    #[must_use]
    pub fn refused_lines(&self) -> Vec<String> {
        let (shown, rest) = self.refused.split_at(self.refused.len().min(SHOWN_KINDS_MAX));
        let mut lines: Vec<String> = shown.iter().map(ToString::to_string).collect();
        if !rest.is_empty() {
            let count: u64 = rest.iter().map(|refused| refused.count).sum();
            lines.push(format!("{count} more records for {} other reasons", rest.len()));
        }
        lines
    }
}
