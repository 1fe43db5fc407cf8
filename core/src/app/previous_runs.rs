//! What the earlier runs of a job mean for the run that starts now.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::job::SourceError;
use crate::api::files::Files;
use crate::api::source::Partition;
use crate::dataplane::checkpoint::history::{Records, settle};
use crate::dataplane::checkpoint::plan::AppPlan;
use crate::dataplane::checkpoint::record::{EpochRecord, Identity, Record, object_name};
use crate::dataplane::flow::logic::source::as_given;
use crate::dsl::{Job, ModelOp, SourceInfo};
use crate::id::LogNumber;
use crate::request::{IoError, StoreRequest};
use crate::time::WallTime;

/// What the commit log says about the earlier runs of a job.
#[derive(Clone, Debug, Default)]
pub struct EarlierRuns {
    /// The job to which the log belongs.
    pub identity: Option<Identity>,
    /// True if an epoch may have committed.
    pub has_state: bool,
    finished: Option<FinishedRun>,
    /// The sources that had read records when a run ended without having finished.
    interrupted: BTreeSet<String>,
    /// The fences that another fence follows.
    idle_fences: Vec<LogNumber>,
}

/// The last epoch of a job that has finished.
#[derive(Clone, Debug)]
struct FinishedRun {
    number: LogNumber,
    record: EpochRecord,
    /// True if all output is visible.
    is_closed: bool,
}

/// What a run has to do before its app master starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextRun {
    /// Nothing: the job had not finished, or its input is the same.
    Continue,
    /// Its input is new at each start, so it starts without state.
    StartOver,
    /// As [`Self::StartOver`], but the output of the earlier run has to become visible first.
    CloseThenStartOver,
}

/// Why a job that had finished cannot run again: only the user can decide what happens to the
/// earlier output.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RerunRefusal {
    /// The input has changed since then: the end of a sentence.
    #[error("the input has changed since the job finished: {0}")]
    InputChanged(String),
    /// This run would read new input, and this file of the earlier output is still there.
    #[error("the output of the earlier run is still there, for example {0}")]
    OutputExists(String),
    /// The files of a source cannot be compared.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// The earlier output cannot be listed.
    #[error("the output of earlier runs cannot be listed: {0}")]
    Output(IoError),
}

/// Returns a visible output file of the sinks with these sink states, if there is one.
pub(crate) type FindOutput<'a> =
    &'a mut dyn FnMut(&[&[u8]], &mut dyn Files) -> Result<Option<String>, IoError>;

impl EarlierRuns {
    /// Draws the conclusions from all records of the log.
    #[must_use]
    pub fn of(records: &Records) -> Self {
        let last = records.values().rev().find_map(|record| record.as_ref().ok());
        let identity = last.map(Record::identity).cloned();
        let mut history = settle(records);
        let last = history.epochs.pop();
        let has_state = last.is_some() || !history.damaged.is_empty();
        let tasks = last.iter().filter(|(_, it)| !it.finished).flat_map(|(_, it)| &it.tasks);
        let has_read = tasks.filter(|(_, task)| task.records > 0 && !task.finished);
        let interrupted = has_read.map(|(key, _)| key.uid.clone()).collect();
        let last = last.filter(|(_, record)| record.finished);
        let finished = last.map(|(number, record)| {
            let visible = record.sinks_committed.max(history.closed.unwrap_or_default());
            FinishedRun { number, is_closed: visible >= record.epoch, record }
        });
        let is_fence = |number| matches!(records.get(&number), Some(Ok(Record::Fence(_))));
        let idle = records.keys().copied().filter(|it| is_fence(*it) && is_fence(it.next()));
        Self { identity, has_state, finished, interrupted, idle_fences: idle.collect() }
    }

    /// Deletes the fences of runs that have written nothing else, except the last one. Such a run
    /// does not raise the floor, so a finished job that cron starts would collect them for ever.
    /// The caller must know that all earlier processes have ended, and their requests too.
    pub fn delete_idle_fences(&self) -> impl Iterator<Item = StoreRequest> {
        self.idle_fences.iter().map(|number| StoreRequest::Delete { name: object_name(*number) })
    }

    /// The record with which the job has finished. The time at which it was written is the one that
    /// [`Self::next`] needs.
    #[must_use]
    pub fn finished(&self) -> Option<LogNumber> {
        self.finished.as_ref().map(|finished| finished.number)
    }

    /// A source whose pipe an earlier run has read in part, if that run has left something that the
    /// same input would double. Only the user knows whether the pipe begins again or goes on.
    #[must_use]
    pub fn interrupted_pipe<'a>(&self, job: &'a Job) -> Option<&'a str> {
        let only_prints = job.sinks.iter().all(|sink| sink.connector.writes_stdout());
        let is_pipe = |it: &&SourceInfo| {
            !it.connector.rewinds() && (it.is_bounded || it.connector.reads_stdin())
        };
        let was_read = |it: &&SourceInfo| {
            job.graph.processor(it.processor).is_some_and(|it| self.interrupted.contains(&it.uid))
        };
        let found = job.sources.iter().filter(is_pipe).find(was_read)?;
        (!only_prints || !is_stateless(job)).then_some(&found.name)
    }

    /// After [`RerunRefusal::InputChanged`]: lets the plan read only the new input. False if other
    /// input has changed, or if the job has state, whose results have become final at its end.
    ///
    /// # Errors
    /// The files of a source cannot be compared.
    pub fn plan_added(
        &self,
        job: &Job,
        at: WallTime,
        files: &mut dyn Files,
        plan: &mut AppPlan,
    ) -> Result<bool, SourceError> {
        let Some(finished) = self.finished.as_ref().filter(|_| is_stateless(job)) else {
            return Ok(false);
        };
        // A new sink would lack the earlier input, and a source that follows now would repeat it.
        if plan.processors.iter().any(|it| it.discovers || finished.partitions(&it.uid).is_none()) {
            return Ok(false);
        }
        let mut all = BTreeMap::new();
        for SourceInfo { processor, name, connector, .. } in &job.sources {
            let Some(processor) = job.graph.processor(*processor) else { continue };
            let read = finished.partitions(&processor.uid).unwrap_or_default();
            let failed = |error| SourceError { name: name.clone(), error };
            let added = connector.added(&read, at, files).map_err(failed)?;
            if added.is_empty() && connector.changed(&read, at, files).map_err(failed)?.is_some() {
                return Ok(false);
            }
            all.insert(processor.uid.clone(), added);
        }
        plan.heirs.added = all;
        Ok(true)
    }

    /// How the input has changed while the job ran that has just finished: the end of a sentence.
    /// Nothing in the result shows that a file has come too late, or was not complete.
    pub fn changes_meanwhile(&self, job: &Job, files: &mut dyn Files) -> Option<String> {
        // What can be read only once cannot be compared.
        let rewinds = job.sources.iter().all(|source| source.connector.rewinds());
        let finished = self.finished.as_ref().filter(|_| rewinds)?;
        // The store can have another clock than the files, and a short job may end right after they
        // were written. No file is younger than the highest time, so only their lengths count.
        finished.describe_changes(job, WallTime(i64::MAX), false, files).ok()?
    }

    /// What the job has to do now. `at` is when it had finished.
    ///
    /// # Errors
    /// [`RerunRefusal`], for the user.
    pub fn next(
        &self,
        job: &Job,
        at: WallTime,
        files: &mut dyn Files,
        find_output: FindOutput<'_>,
    ) -> Result<NextRun, RerunRefusal> {
        let Some(finished) = &self.finished else { return Ok(NextRun::Continue) };
        if job.sources.iter().all(|source| source.connector.rewinds()) {
            // A run whose output is not all visible is still at its end.
            return match finished.describe_changes(job, at, finished.is_closed, files)? {
                Some(changes) => Err(RerunRefusal::InputChanged(changes)),
                None => Ok(NextRun::Continue),
            };
        }
        let sink_states = finished.record.tasks.values().map(|task| task.pending.as_slice());
        let sink_states: Vec<&[u8]> =
            sink_states.filter(|sink_state| !sink_state.is_empty()).collect();
        match find_output(&sink_states, files).map_err(RerunRefusal::Output)? {
            Some(path) => Err(RerunRefusal::OutputExists(path)),
            None if finished.is_closed => Ok(NextRun::StartOver),
            None => Ok(NextRun::CloseThenStartOver),
        }
    }
}

fn is_stateless(job: &Job) -> bool {
    use ModelOp::{Arrival, Sink, Source, Step, Union};
    job.model.nodes.iter().all(|it| matches!(it.op, Source | Arrival | Step(_) | Union | Sink))
}

impl FinishedRun {
    /// What a processor has read; `None` if the job did not have it.
    fn partitions(&self, uid: &str) -> Option<Vec<Partition>> {
        let mut tasks = self.record.tasks.iter().filter(|(key, _)| key.uid == uid).peekable();
        tasks.peek()?;
        Some(tasks.flat_map(|(_, task)| task.partitions.iter().cloned()).map(as_given).collect())
    }

    /// How the input has changed since then: the end of a sentence. `has_ended` is false for a run
    /// that is still at its end.
    fn describe_changes(
        &self,
        job: &Job,
        at: WallTime,
        has_ended: bool,
        files: &mut dyn Files,
    ) -> Result<Option<String>, SourceError> {
        for source in &job.sources {
            let Some(processor) = job.graph.processor(source.processor) else { continue };
            let Some(read) = self.partitions(&processor.uid) else {
                return Ok(Some(alloc::format!("the source `{}` is new", source.name)));
            };
            if source.connector.ends_at_start() && !has_ended {
                continue;
            }
            let changes = source.connector.changed(&read, at, files);
            let changes =
                changes.map_err(|error| SourceError { name: source.name.clone(), error })?;
            if changes.is_some() {
                return Ok(changes);
            }
        }
        Ok(None)
    }
}
