//! Reads what the earlier runs of a job have left, and asks the core what it means for this run.

use gear_connectors::files;
use gear_core::api::Files;
use gear_core::app::{AppPlan, EarlierRuns, NextRun, RerunRefusal, SourceError};
use gear_core::dsl::Job;
use gear_core::effect::Level;
use gear_core::time::WallTime;
use object_store::ObjectStore;

use super::{RunError, fresh};
use crate::runtime::commit_log;
use crate::runtime::drivers::erased;
use crate::runtime::drivers::store::{local_runtime, perform};
use crate::runtime::print::notice;

/// The earlier runs, and when the last one has finished.
#[derive(Debug)]
pub(super) struct Earlier {
    pub(super) runs: EarlierRuns,
    finished: WallTime,
}

impl Earlier {
    /// Reads the commit log.
    ///
    /// # Errors
    /// [`RunError::HalfRemoved`] if the job cannot continue from it, or that of the store.
    pub(super) fn read(store: &dyn ObjectStore) -> Result<Self, RunError> {
        erased::block_on(&local_runtime().map_err(RunError::Thread)?, async {
            let records = commit_log::records(store).await.map_err(RunError::Log)?;
            if fresh::is_half_done(&records) {
                return Err(RunError::HalfRemoved);
            }
            let runs = EarlierRuns::of(&records);
            Ok(Self { finished: commit_log::finished_at(store, &runs).await, runs })
        })
    }

    /// Carries out [`EarlierRuns::delete_idle_fences`]. A failure only costs room.
    pub(super) fn delete_idle_fences(&self, store: &dyn ObjectStore) {
        let Ok(runtime) = local_runtime() else { return };
        erased::block_on(&runtime, async {
            for request in self.runs.delete_idle_fences() {
                perform(store, request).await;
            }
        });
    }

    /// What the job has to do before its app master starts.
    ///
    /// # Errors
    /// [`RunError::InputChanged`] or [`RunError::OutputExists`]: only the user can decide what
    /// happens to the earlier output.
    pub(super) fn next(&self, job: &Job, files: &mut dyn Files) -> Result<NextRun, RunError> {
        let next = self.runs.next(job, self.finished, files, &mut |sink_states, files| {
            let written = files::written(sink_states.iter().copied(), files)?;
            Ok(written.visible.into_iter().next())
        });
        next.map_err(|refused| match refused {
            RerunRefusal::InputChanged(changes) => RunError::InputChanged(changes),
            RerunRefusal::OutputExists(path) => RunError::OutputExists(path),
            RerunRefusal::Source(SourceError { name, error }) => RunError::Source { name, error },
            RerunRefusal::Output(error) => RunError::Log(error.to_string()),
        })
    }

    /// As [`Self::next`], but a job that can do so reads only its new files.
    pub(super) fn next_or_added(
        &self,
        job: &Job,
        files: &mut dyn Files,
        plan: &mut AppPlan,
    ) -> Result<NextRun, RunError> {
        let next = self.next(job, files);
        let failed = |SourceError { name, error }| RunError::Source { name, error };
        if let Err(RunError::InputChanged(changes)) = &next
            && self.runs.plan_added(job, self.finished, files, plan).map_err(failed)?
        {
            let text = format!(
                "the job had finished, and {changes}: this run reads only what is new, and adds to \
                 the output. `--fresh` reads all input again"
            );
            notice(Level::Warning, &text);
            return Ok(NextRun::Continue);
        }
        next
    }
}
