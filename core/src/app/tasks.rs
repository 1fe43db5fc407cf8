//! The tasks of an app: where each runs, in which attempt, and in which region.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::master::{AppRun, AssignedBy};
use super::regions::{Region, RegionPhase};
use crate::common::fault::{Fault, Faults, Rare};
use crate::dataplane::checkpoint::plan::AppPlan;
use crate::id::{Attempt, ExecutorId, TaskId};
use crate::time::Time;

/// The tasks of an app, as its app master has deployed them or taken them over.
#[derive(Clone, Debug, Default)]
pub(super) struct DeployedTasks {
    /// Where each task runs, or where it ran last.
    pub(super) placement: BTreeMap<TaskId, ExecutorId>,
    /// The attempt of each deployed task. Messages about any other attempt are ignored.
    pub(super) attempts: BTreeMap<TaskId, Attempt>,
    pub(super) regions: Vec<Region>,
    /// Tasks of the next deployment that continue with what they hold, with their attempts until
    /// now.
    pub(super) kept: BTreeMap<TaskId, Attempt>,
}

impl DeployedTasks {
    /// True if the task is deployed in this attempt.
    pub(super) fn is_current(&self, task: TaskId, attempt: Attempt) -> bool {
        self.attempts.get(&task) == Some(&attempt)
    }

    /// True if this app master has deployed tasks, or has taken some over.
    pub(super) fn has_deployed(&self, run: &AppRun) -> bool {
        !self.attempts.is_empty() || run.has_run
    }

    /// The index of a task's region.
    pub(super) fn region_of(&self, task: TaskId) -> Option<usize> {
        self.regions.iter().position(|region| region.tasks.contains(&task))
    }

    /// The highest attempt of a region's tasks.
    pub(super) fn attempt_of(&self, region: &Region) -> Option<Attempt> {
        region.tasks.iter().filter_map(|task| self.attempts.get(task)).max().copied()
    }

    pub(super) fn source_executors(&self, plan: &AppPlan) -> BTreeSet<ExecutorId> {
        let sources = plan.tasks().filter(|(_, processor)| processor.source);
        sources.map(|(task, _)| self.placement[&task]).collect()
    }

    /// Takes a region down. `lost` are the tasks that no longer exist.
    pub(super) fn take_down<F: Faults>(
        &mut self,
        run: &mut AppRun,
        index: usize,
        not_before: Option<Time>,
        lost: &BTreeSet<TaskId>,
    ) {
        run.coordinator.pause();
        let regions = match run.layout {
            // If another app master has dealt the partitions, they can only be dealt again as a
            // whole.
            AssignedBy::Foreign => 0..self.regions.len(),
            _ if F::choose(Rare::RollBackAll, false, &[true]) => 0..self.regions.len(),
            AssignedBy::Own | AssignedBy::Record => index..index + 1,
        };
        run.roll_backs += 1;
        for region in &mut self.regions[regions] {
            if region.is_down() {
                continue;
            }
            let mut tasks = region.tasks.clone();
            if F::has(Fault::RollBackOnlyLostTasks) {
                tasks.retain(|task| lost.contains(task));
            }
            for task in &tasks {
                self.attempts.remove(task);
            }
            run.lost.extend(&tasks);
            region.set_state(RegionPhase::Down { not_before, tasks });
        }
    }
}
