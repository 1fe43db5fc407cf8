//! How an app master continues with executors of the version of its app before it. Their tasks have
//! paused with the last epoch of that version. They continue with what they hold, unless this
//! version replaces them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::fleet::ExecutorFleet;
use super::master::AppRun;
use super::outcome::Outcome;
use super::tasks::DeployedTasks;
use crate::dataplane::checkpoint::plan::{AppPlan, Guarantee, ProcessorPlan};
use crate::dataplane::checkpoint::record::TaskKey;
use crate::id::{ExecutorId, ProcessorId, TaskId};
use crate::protocol::message::PausedTask;
use crate::time::Time;

/// What an app has from the version before it, and leaves to the next one.
#[derive(Clone, Debug, Default)]
pub(super) struct VersionHandover {
    /// True if the next version takes over the executors.
    is_left: bool,
    /// The executors that run the program of the version before.
    executors: BTreeMap<ExecutorId, InheritedTasks>,
    /// The processors whose tasks have continued with what they held. If one of these tasks has to
    /// be restored before the next epoch, it gets its own part of the last one, and not a new
    /// share.
    went_on: BTreeSet<ProcessorId>,
    /// True after a wait for an executor that can run what this version has replaced.
    has_waited: bool,
}

#[derive(Clone, Debug)]
struct InheritedTasks {
    /// The processors of its program.
    knows: BTreeSet<String>,
    /// The tasks that pause, until the first deployment.
    tasks: Vec<PausedTask>,
}

/// Whether there is an executor for each task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TaskRoom {
    Enough,
    Lacking,
    /// This executor has to end first. The masters start one of this version in its place.
    After(ExecutorId),
}

impl VersionHandover {
    /// True if the executors resume after this end.
    pub(super) const fn keeps_executors(&self, outcome: &Outcome) -> bool {
        self.is_left && matches!(outcome, Outcome::Stopped { .. })
    }

    pub(super) fn remove_executor(&mut self, executor: ExecutorId) {
        self.executors.remove(&executor);
    }

    /// True if this executor runs the program of the version before.
    pub(super) fn is_inherited(&self, executor: ExecutorId) -> bool {
        self.executors.contains_key(&executor)
    }

    /// True if tasks of this processor have continued with what they held.
    pub(super) fn went_on(&self, processor: &ProcessorPlan) -> bool {
        self.went_on.contains(&processor.id)
    }

    /// True if there is an executor for each processor.
    pub(super) fn can_place(&self, fleet: &ExecutorFleet, plan: &AppPlan) -> bool {
        let has_one =
            |it: &ProcessorPlan| fleet.usable_executors().any(|one| self.may_run(one, it, plan));
        self.executors.is_empty() || plan.processors.iter().all(has_one)
    }

    /// The executor that runs a task. There has to be one.
    pub(super) fn executor_of(
        &self,
        fleet: &ExecutorFleet,
        plan: &AppPlan,
        task: TaskId,
    ) -> ExecutorId {
        let processor = plan.processor(task.processor);
        fleet.place_among(task, processor.map_or(1, |it| it.parallelism), |executor| {
            processor.is_none_or(|processor| self.may_run(executor, processor, plan))
        })
    }

    /// Executors of the version before run only what they know and this version has not replaced.
    fn may_run(&self, executor: ExecutorId, processor: &ProcessorPlan, plan: &AppPlan) -> bool {
        let uid = &processor.uid;
        let is_replaced = plan.replaced.contains(uid);
        let knows = |it: &InheritedTasks| it.knows.contains(uid) && !is_replaced;
        self.executors.get(&executor).is_none_or(knows)
    }

    /// Says whether the executors stay when the app stops next.
    pub(super) const fn keep_executors(&mut self, stay: bool) {
        self.is_left = stay;
    }

    /// An executor says what it has from the version before.
    pub(super) fn add(&mut self, id: ExecutorId, knows: BTreeSet<String>, tasks: Vec<PausedTask>) {
        self.executors.insert(id, InheritedTasks { knows, tasks });
    }

    /// Whether there is an executor for each task. If the executors of the version before are the
    /// only ones, there may be no room for others. So one of them ends after a while.
    pub(super) fn check_capacity(
        &mut self,
        now: Time,
        fleet: &mut ExecutorFleet,
        plan: &AppPlan,
    ) -> TaskRoom {
        if !fleet.is_ready() {
            return TaskRoom::Lacking;
        }
        if self.can_place(fleet, plan) {
            self.has_waited = false;
            return TaskRoom::Enough;
        }
        if fleet.wait_deadline().is_none() {
            if !core::mem::replace(&mut self.has_waited, true) {
                fleet.begin_wait(now);
            } else if let Some(last) = fleet.usable_executors().last() {
                self.has_waited = false;
                return TaskRoom::After(last);
            }
        }
        TaskRoom::Lacking
    }

    /// Lets paused tasks continue with the next deployment if it is the first one.
    pub(super) fn keep_paused(
        &mut self,
        plan: &AppPlan,
        run: &AppRun,
        fleet: &ExecutorFleet,
        tasks: &mut DeployedTasks,
    ) {
        if self.executors.is_empty() || tasks.has_deployed(run) {
            return;
        }
        let mut paused = BTreeMap::new();
        for executor in fleet.usable_executors() {
            for task in self.take_paused(executor) {
                if let Some(id) = matching_task(plan, run, &task) {
                    paused.insert(id, (executor, task.attempt));
                }
            }
        }
        let mut fresh: BTreeSet<ProcessorId> = BTreeSet::new();
        for it in &plan.processors {
            let task = |index| TaskId { processor: it.id, index };
            let all_pause = (0..it.parallelism).all(|index| paused.contains_key(&task(index)));
            // What a sink writes belongs to an attempt.
            if it.sink || !all_pause || plan.replaced.contains(&it.uid) {
                fresh.insert(it.id);
            }
        }
        paused.retain(|task, _| !fresh.contains(&task.processor));
        for (task, (executor, attempt)) in paused {
            tasks.kept.insert(task, attempt);
            tasks.placement.insert(task, executor);
            self.went_on.insert(task.processor);
        }
    }

    /// Forgets the tasks that have paused on an executor, and returns them.
    pub(super) fn take_paused(&mut self, executor: ExecutorId) -> Vec<PausedTask> {
        let inherited = self.executors.get_mut(&executor);
        inherited.map(|it| core::mem::take(&mut it.tasks)).unwrap_or_default()
    }
}

/// The task of this version that can continue with what a paused task holds: its part of the last
/// committed epoch.
fn matching_task(plan: &AppPlan, run: &AppRun, paused: &PausedTask) -> Option<TaskId> {
    let PausedTask { uid, index, parallelism, attempt } = paused;
    let key = TaskKey { uid: uid.clone(), index: *index, parallelism: *parallelism };
    let part = run.last.as_ref()?.tasks.get(&key)?;
    let mut processors = plan.processors.iter();
    let processor = processors.find(|it| it.uid == *uid && it.parallelism == *parallelism)?;
    let fits =
        part.attempt == *attempt && !part.finished && plan.guarantee != Guarantee::AtMostOnce;
    fits.then_some(TaskId { processor: processor.id, index: *index })
}
