//! How an app master goes on with executors of the version of its app before it. Their tasks have
//! paused with the last epoch of that version. They go on with what they hold, unless this version
//! replaces them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::fleet::Fleet;
use super::master::{AppMaster, Run};
use super::outcome::Outcome;
use crate::checkpoint::plan::{AppPlan, Guarantee, ProcessorPlan};
use crate::checkpoint::record::TaskKey;
use crate::effect::Effect;
use crate::fault::Faults;
use crate::id::{AppTerm, Attempt, ExecutorId, ProcessorId, TaskId};
use crate::message::{Message, PausedTask};
use crate::request::Place;
use crate::time::Time;

/// What an app has from the version before it, and leaves to the next one.
#[derive(Clone, Debug, Default)]
pub(super) struct Inheritance {
    /// True if the next version takes over the executors.
    is_left: bool,
    /// The executors that run the program of the version before.
    executors: BTreeMap<ExecutorId, Inherited>,
    /// The processors whose tasks have gone on with what they held. If one of these tasks has to be
    /// restored before the next epoch, it gets its own part of the last one, and not a new share.
    went_on: BTreeSet<ProcessorId>,
    /// True after a wait for an executor that can run what this version has replaced.
    has_waited: bool,
}

#[derive(Clone, Debug)]
struct Inherited {
    /// The processors of its program.
    knows: BTreeSet<String>,
    /// The tasks that pause, until the first deployment.
    tasks: Vec<PausedTask>,
}

impl Inheritance {
    /// True if the executors go on after this end.
    pub(super) const fn leaves(&self, outcome: &Outcome) -> bool {
        self.is_left && matches!(outcome, Outcome::Stopped { .. })
    }

    pub(super) fn lose(&mut self, executor: ExecutorId) {
        self.executors.remove(&executor);
    }

    /// True if this executor runs the program of the version before.
    pub(super) fn has(&self, executor: ExecutorId) -> bool {
        self.executors.contains_key(&executor)
    }

    /// True if tasks of this processor have gone on with what they held.
    pub(super) fn went_on(&self, processor: &ProcessorPlan) -> bool {
        self.went_on.contains(&processor.id)
    }

    /// True if there is an executor for each processor.
    pub(super) fn can_place(&self, fleet: &Fleet, plan: &AppPlan) -> bool {
        let has_one = |it: &ProcessorPlan| fleet.usable().any(|one| self.may_run(one, it, plan));
        self.executors.is_empty() || plan.processors.iter().all(has_one)
    }

    /// The executor that runs a task. There has to be one.
    pub(super) fn place(&self, fleet: &Fleet, plan: &AppPlan, task: TaskId) -> ExecutorId {
        let processor = plan.processor(task.processor);
        fleet.place_among(task, |executor| {
            processor.is_none_or(|processor| self.may_run(executor, processor, plan))
        })
    }

    /// Executors of the version before run only what they know and this version has not replaced.
    fn may_run(&self, executor: ExecutorId, processor: &ProcessorPlan, plan: &AppPlan) -> bool {
        let uid = &processor.uid;
        let is_replaced = plan.replaced.contains(uid);
        let knows = |it: &Inherited| it.knows.contains(uid) && !is_replaced;
        self.executors.get(&executor).is_none_or(knows)
    }
}

impl<F: Faults> AppMaster<F> {
    /// When the app stops next, its executors stay, and the next version of the app takes them
    /// over.
    pub(crate) fn leave_executors(&mut self) {
        self.inheritance.is_left = true;
    }

    /// The next version of the app prepares to take over, and reads the state of the tasks.
    pub(crate) fn expect_successor(&self, out: &mut Vec<Effect>) {
        self.broadcast(&Message::Successor { term: self.log.term() }, out);
    }

    /// An executor says what it has from the version before.
    pub(super) fn on_inherited(
        &mut self,
        from: Place,
        term: AppTerm,
        knows: BTreeSet<String>,
        tasks: Vec<PausedTask>,
    ) {
        if let Place::Executor(executor) = from
            && term == self.log.term()
        {
            self.inheritance.executors.insert(executor, Inherited { knows, tasks });
        }
    }

    /// True if there is an executor for each task. If the executors of the version before are the
    /// only ones, there may be no room for others. So one of them ends after a while, and the
    /// masters start one of this version in its place.
    pub(super) fn has_executors(&mut self, now: Time, out: &mut Vec<Effect>) -> bool {
        let Some(fleet) = &mut self.fleet else { return true };
        if !fleet.is_ready() {
            return false;
        }
        if self.inheritance.can_place(fleet, &self.plan) {
            self.inheritance.has_waited = false;
            return true;
        }
        if fleet.until().is_none() {
            if !core::mem::replace(&mut self.inheritance.has_waited, true) {
                fleet.wait(now);
            } else if let Some(last) = fleet.usable().last() {
                self.inheritance.has_waited = false;
                self.replace(now, last, out);
            }
        }
        false
    }

    /// Lets paused tasks go on with the next deployment if it is the first one.
    pub(super) fn keep_paused(&mut self) {
        if self.inheritance.executors.is_empty() || self.has_deployed() {
            return;
        }
        let (Some(run), Some(fleet)) = (&self.run, &self.fleet) else { return };
        let mut paused = BTreeMap::new();
        for executor in fleet.usable() {
            let inherited = self.inheritance.executors.get_mut(&executor);
            let tasks = inherited.map(|it| core::mem::take(&mut it.tasks)).unwrap_or_default();
            for task in tasks {
                if let Some(id) = fitting(&self.plan, run, &task) {
                    paused.insert(id, (executor, task.attempt));
                }
            }
        }
        let mut fresh: BTreeSet<ProcessorId> = BTreeSet::new();
        for it in &self.plan.processors {
            let task = |index| TaskId { processor: it.id, index };
            let all_pause = (0..it.parallelism).all(|index| paused.contains_key(&task(index)));
            // What a sink writes belongs to an attempt.
            if it.sink || !all_pause || self.plan.replaced.contains(&it.uid) {
                fresh.insert(it.id);
            }
        }
        paused.retain(|task, _| !fresh.contains(&task.processor));
        for (task, (executor, attempt)) in paused {
            self.scaling.kept.insert(task, attempt);
            self.placement.insert(task, executor);
            self.inheritance.went_on.insert(task.processor);
        }
    }

    /// True if this app master has deployed tasks, or has taken some over.
    fn has_deployed(&self) -> bool {
        !self.attempts.is_empty() || self.run.as_ref().is_some_and(|run| run.has_run)
    }

    /// Lets an executor drop what has paused there, if it comes too late to go on.
    pub(super) fn drop_paused(&mut self, executor: ExecutorId, out: &mut Vec<Effect>) {
        let is_late = self.has_deployed();
        let inherited = self.inheritance.executors.get_mut(&executor).filter(|_| is_late);
        let paused = inherited.map(|it| core::mem::take(&mut it.tasks)).unwrap_or_default();
        if paused.is_empty() {
            return;
        }
        let run = self.run.as_mut().expect("the log has been read");
        run.attempt = run.attempt.next();
        let attempt = run.attempt;
        let deployment = self.deployment(attempt, core::iter::empty(), Vec::new());
        self.send_deployment(executor, deployment, &BTreeMap::new(), out);
    }

    /// What an executor of the version before has to know about this version.
    pub(super) fn shape(&self, attempt: Attempt) -> Message {
        let processors = self.plan.processors.iter().map(|it| (it.uid.clone(), it.parallelism));
        Message::Shape {
            term: self.log.term(),
            attempt,
            processors: processors.collect(),
            edges: self.plan.edges.clone(),
        }
    }
}

/// The task of this version that can go on with what a paused task holds: its part of the last
/// committed epoch.
fn fitting(plan: &AppPlan, run: &Run, paused: &PausedTask) -> Option<TaskId> {
    let PausedTask { uid, index, parallelism, attempt } = paused;
    let key = TaskKey { uid: uid.clone(), index: *index, parallelism: *parallelism };
    let part = run.last.as_ref()?.tasks.get(&key)?;
    let mut processors = plan.processors.iter();
    let processor = processors.find(|it| it.uid == *uid && it.parallelism == *parallelism)?;
    let fits =
        part.attempt == *attempt && !part.finished && plan.guarantee != Guarantee::AtMostOnce;
    fits.then_some(TaskId { processor: processor.id, index: *index })
}
