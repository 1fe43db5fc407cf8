//! A new version of a job has worked only when it has committed records, most of them accepted.
//!
//! Until then it is on *probation*: if it fails, the masters return to the version before. And it
//! fails in place of the commit of an epoch in which it has refused most records, so the version
//! before gets these records. It also fails if it hangs, if its service answers none of its first
//! requests, or if a source can read none of its new files.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::master::AppMaster;
use super::outcome::Failure;
use crate::common::fault::Faults;
use crate::dataplane::checkpoint::coordinator::CollectedEpoch;
use crate::effect::Effect;
use crate::id::{ExecutorId, ProcessorId, TaskId};
use crate::protocol::message::RecentQuarantine;
use crate::request::FirstAnswer;

/// Fewer refused records than this say nothing about a version: any version meets bad ones.
const REFUSED_MIN: u64 = 5;

#[derive(Clone, Debug, Default)]
pub(super) struct Probation {
    /// The masters say that the app has another program or other arguments than the one before.
    is_new_version: bool,
    /// The records of each processor in this version; none unless the probation is under way.
    counts: Option<BTreeMap<ProcessorId, VersionCounts>>,
    has_passed: bool,
}

#[derive(Clone, Debug, Default)]
struct VersionCounts {
    input: u64,
    refused: u64,
    /// Why the processor has refused one of them.
    first: Option<String>,
    /// What each task has last said about the service that it asks.
    services: BTreeMap<u32, FirstAnswer>,
    /// Why a source cannot read a file.
    unreadable: Option<String>,
}

impl VersionCounts {
    /// True if a task holds records that say nothing about the version yet.
    fn awaits_service(&self) -> bool {
        self.services.values().any(|it| *it != FirstAnswer::NotAwaited)
    }

    /// Why the service seems to be down for a task.
    fn missing_service(&self) -> Option<&String> {
        self.services.values().find_map(|it| match it {
            FirstAnswer::Missing(reason) => Some(reason),
            FirstAnswer::Awaited | FirstAnswer::NotAwaited => None,
        })
    }

    const fn is_mostly_refused(&self) -> bool {
        2 * self.refused > self.input
    }
}

impl<F: Faults> AppMaster<F> {
    /// Takes what the masters' orders say about the app.
    pub(crate) const fn set_new_version(&mut self, is_new_version: bool) {
        self.probation.is_new_version = is_new_version;
    }

    /// True if the app has committed epochs, but has not shown that it works.
    pub(crate) fn is_on_probation(&self) -> bool {
        self.probation.counts.is_some()
    }

    /// True if the app is a new version, and has not committed an epoch.
    pub(super) fn is_untried_version(&self) -> bool {
        let Probation { is_new_version, has_passed, .. } = self.probation;
        is_new_version && !has_passed && self.has_inherited_last_epoch()
    }

    /// A call of the job has held an executor up for minutes. An app that has worked tries again
    /// with another executor, but a new version fails, so that the version before returns.
    pub(crate) fn judge_hanging(&mut self, executor: ExecutorId, out: &mut Vec<Effect>) {
        if self.outcome().is_none() && (self.is_untried_version() || self.is_on_probation()) {
            self.fail(Failure::HangsOnProbation { executor }, out);
        }
    }

    /// Takes the counts of a task's snapshot.
    pub(super) fn count_for_probation(&mut self, task: TaskId, new: &RecentQuarantine) {
        if self.is_untried_version() {
            self.probation.counts.get_or_insert_default();
        }
        let Some(counts) = &mut self.probation.counts else { return };
        let counts = counts.entry(task.processor).or_default();
        counts.input += new.input;
        if !self.plan.keep_refused {
            counts.refused += new.refused.count;
            counts.first = counts.first.take().or_else(|| new.refused.first.clone());
            counts.services.insert(task.index, new.service.clone());
            counts.unreadable = counts.unreadable.take().or_else(|| new.unreadable.clone());
        }
    }

    /// Ends the probation if this epoch shows that the version works.
    ///
    /// # Errors
    /// If it shows that the version does not work. The epoch must not commit then.
    pub(super) fn judge_version(&mut self, epoch: &CollectedEpoch) -> Result<(), Failure> {
        let last = self.run.as_ref().and_then(|run| run.last.as_deref());
        let Some((counts, last)) = self.probation.counts.as_mut().zip(last) else { return Ok(()) };
        for source in self.plan.processors.iter().filter(|it| it.source) {
            let now = epoch.tasks.iter().filter(|(task, _)| task.processor == source.id);
            let before = last.tasks.iter().filter(|(key, _)| key.uid == source.uid);
            let now: u64 = now.map(|(_, it)| it.records).sum();
            let read = now.saturating_sub(before.map(|(_, it)| it.records).sum());
            counts.entry(source.id).or_default().input += read;
        }
        let uid = |id| self.plan.processor(id).map(|it| it.uid.clone()).unwrap_or_default();
        let mut asking = counts.iter();
        if let Some((id, reason)) = asking.find_map(|(id, it)| Some((*id, it.missing_service()?))) {
            return Err(Failure::UnansweredOnProbation { uid: uid(id), reason: reason.clone() });
        }
        let mut idle = counts.iter().filter(|(_, it)| it.input == 0);
        if let Some((id, reason)) = idle.find_map(|(id, it)| Some((*id, it.unreadable.clone()?))) {
            return Err(Failure::UnreadableOnProbation { uid: uid(id), reason });
        }
        let is_open = counts.values().any(VersionCounts::awaits_service);
        let doubted = counts.iter().filter(|(_, it)| it.is_mostly_refused());
        match doubted.max_by_key(|(_, it)| it.refused) {
            Some((id, it)) if it.refused >= REFUSED_MIN => Err(Failure::RefusedOnProbation {
                uid: uid(*id),
                refused: it.refused,
                first: it.first.clone().unwrap_or_default(),
            }),
            None if !is_open && counts.values().any(|it| it.input > 0) => {
                (self.probation.counts, self.probation.has_passed) = (None, true);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
