//! Another parallelism while the app runs. Only the tasks that streams join to a changed processor
//! are replaced, in the processes that there are. All other tasks run on.
//!
//! 1. *Drain:* no epoch starts by itself, until none is open.
//! 2. *Record:* the log gets an *Attempt* with the new tasks. From then on, no later app master
//!    takes over one of the old tasks, which are about to pause.
//! 3. *Pause:* after the barrier of the next epoch, the old tasks do nothing more.
//! 4. *Try:* this epoch has committed, and its output is visible. The new tasks continue from it.
//!
//! The first epoch of the new tasks completes the change, because an app always has the parallelism
//! of its last epoch. If a new task fails before, or the app master does, the old ones come back.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use xxhash_rust::xxh3::xxh3_64;

use super::fleet::Fleet;
use super::master::{AppMaster, notice, send};
use super::regions::{Region, regions};
use crate::checkpoint::coordinator::Config;
use crate::checkpoint::history::History;
use crate::checkpoint::plan::{AppPlan, Guarantee, Placement, ProcessorPlan};
use crate::checkpoint::record::{EpochRecord, TaskKey};
use crate::control::AppSpec;
use crate::dag::graph::add_connected;
use crate::dag::{Edge, Graph, Partitioner};
use crate::effect::Effect;
use crate::fault::{Fault, Faults, Rare};
use crate::id::{Attempt, Epoch, ExecutorId, ProcessorId, TaskId};
use crate::limits::{PAUSE_DEADLINE, SCALE_DEADLINE};
use crate::message::{Deployment, Message};
use crate::request::Level;
use crate::time::{Time, millis, seconds};

/// The result of the change that was requested under this number: the first epoch with the new
/// parallelism.
pub type Scaled = (u64, Result<Epoch, String>);

/// Why an app master refuses a change that only another version of the app can bring.
pub const ONLY_BY_RESTART: &str = "this app gets another parallelism only by a restart";

/// Why an app that ends does not get another parallelism.
pub(super) const ENDS: &str = "the app has ended, or is being stopped: when it has ended, the same \
    command starts it again with the new parallelism";

/// Set in the versions that records have while the parallelism is not what the job asks for.
const CHANGED: u64 = 1 << 63;

/// The parallelism of an app, as far as it is not what its job asks for.
#[derive(Clone, Debug)]
pub(super) struct Scaling {
    /// The number of tasks of each processor that the job asks for.
    asked: Vec<u32>,
    /// The version that records have with these numbers.
    usual: u64,
    /// The version that records have with other numbers.
    changed: u64,
    /// The number of tasks of each processor that the log had at the start, as in
    /// [`History::numbers`].
    logged: BTreeMap<String, (u32, Attempt)>,
    change: Option<Change>,
    /// Tasks of the next deployment that go on with what they hold, with their attempts until now.
    pub(super) kept: BTreeMap<TaskId, Attempt>,
    scaled: Vec<Scaled>,
}

/// A change that is not complete.
#[derive(Clone, Debug)]
struct Change {
    id: u64,
    step: Step,
    /// The numbers of tasks that the processors do not have now: up to the exchange those that they
    /// will get, and after it those that they had.
    other: Vec<u32>,
    /// The processors whose tasks are replaced.
    replaced: BTreeSet<ProcessorId>,
    /// None when it has passed.
    deadline: Option<Time>,
    /// Why a task was lost last.
    trouble: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Drain,
    Record,
    /// The tasks pause after this epoch.
    Pause(Epoch),
    /// The new tasks continue from this epoch.
    Try(Epoch),
}

impl Change {
    fn replaces(&self, region: &Region) -> bool {
        region.tasks.iter().any(|task| self.replaced.contains(&task.processor))
    }
}

impl Scaling {
    pub(super) fn new(plan: &AppPlan) -> Self {
        let asked = plan.processors.iter().map(|it| (&*it.uid, it.parallelism));
        Self {
            asked: plan.parallelism(),
            usual: plan.dag_version,
            changed: changed_version(plan.program, asked),
            logged: BTreeMap::new(),
            change: None,
            kept: BTreeMap::new(),
            scaled: Vec::new(),
        }
    }

    /// When the present step has taken too long.
    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.change.as_ref().and_then(|change| change.deadline)
    }

    /// True while a change is not complete.
    pub(super) const fn is_under_way(&self) -> bool {
        self.change.is_some()
    }

    /// True while the log writes which tasks will be replaced.
    pub(super) fn is_recording(&self) -> bool {
        self.change.as_ref().is_some_and(|change| change.step == Step::Record)
    }

    /// True while the new tasks have not committed an epoch.
    pub(super) fn is_on_trial(&self) -> bool {
        self.change.as_ref().is_some_and(|change| matches!(change.step, Step::Try(_)))
    }

    /// True if this processor has new tasks that have not committed an epoch.
    pub(super) fn tries(&self, processor: ProcessorId) -> bool {
        self.is_on_trial() && self.change.iter().any(|change| change.replaced.contains(&processor))
    }

    /// True if the log allows that this task runs in this attempt. Otherwise its processor was
    /// about to get another number of tasks: the task may be one of these, or pause for them.
    pub(super) fn counts(&self, task: &TaskKey, attempt: Attempt) -> bool {
        let logged = self.logged.get(&task.uid);
        logged.is_none_or(|(tasks, since)| *tasks == task.parallelism && attempt >= *since)
    }

    /// A task is lost, for this reason.
    pub(super) fn note_trouble(&mut self, reason: &str) {
        if let Some(change) = &mut self.change {
            change.trouble = reason.to_string();
        }
    }

    /// Ends the present change with an error.
    pub(super) fn over(&mut self, why: &str) {
        self.finish(Err(why.to_string()));
    }

    fn finish(&mut self, result: Result<Epoch, String>) {
        if let Some(change) = self.change.take() {
            self.scaled.push((change.id, result));
        }
    }
}

impl<F: Faults> AppMaster<F> {
    /// Gives processors, by their names, other numbers of tasks. [`Self::scaled`] returns the
    /// result under `id`. The caller has checked that the job can run with these numbers.
    pub fn scale(
        &mut self,
        now: Time,
        id: u64,
        tasks: &BTreeMap<String, u32>,
        out: &mut Vec<Effect>,
    ) {
        let other = match self.check_scale(tasks) {
            Ok(other) => other,
            Err(why) => return self.scaling.scaled.push((id, Err(why))),
        };
        let changes = self.plan.processors.iter().zip(&other);
        let changes = changes.filter(|(processor, tasks)| processor.parallelism != **tasks);
        let mut replaced = changes.map(|(processor, _)| processor.id).collect();
        add_connected(&self.plan.edges, &mut replaced);
        let most = F::choose(Rare::PauseDeadline, PAUSE_DEADLINE, &[millis(50), seconds(1)]);
        let (step, deadline) = (Step::Drain, Some(now + most));
        let trouble = String::new();
        self.scaling.change = Some(Change { id, step, other, replaced, deadline, trouble });
        if let Some(run) = &mut self.run {
            run.coordinator.hold();
        }
        self.go_on_scaling(now, out);
    }

    /// The changes of the parallelism that are complete or were given up since the last call.
    pub fn scaled(&mut self) -> Vec<Scaled> {
        core::mem::take(&mut self.scaling.scaled)
    }

    /// The numbers of tasks with this change, or why it is not possible now.
    fn check_scale(&self, wanted: &BTreeMap<String, u32>) -> Result<Vec<u32>, String> {
        let runs = self.run.as_ref().is_some_and(|run| run.coordinator.is_running());
        let is_elsewhere = self.fleet.is_none() || self.plan.guarantee == Guarantee::AtMostOnce;
        let hindrances = [
            (self.outcome().is_some() || self.stop_asked, ENDS),
            (self.scaling.is_under_way(), "its parallelism is being changed: try again later"),
            (self.replays.is_busy(), "quarantined records are replayed: try again later"),
            // Other numbers of tasks may be what lets its tasks run.
            (is_elsewhere || !runs, ONLY_BY_RESTART),
        ];
        if let Some((_, why)) = hindrances.into_iter().find(|(hinders, _)| *hinders) {
            return Err(why.to_string());
        }
        let mut next = self.plan.parallelism();
        for (uid, tasks) in wanted {
            let place = self.plan.processors.iter().position(|processor| processor.uid == *uid);
            match place.and_then(|place| next.get_mut(place)) {
                Some(number) if *tasks > 0 => *number = *tasks,
                Some(_) => return Err(format!("`{uid}` needs at least one task")),
                None => return Err(format!("there is no processor `{uid}`")),
            }
        }
        if next == self.plan.parallelism() {
            return Err("it has this parallelism already".to_string());
        }
        match self.plan.edges.iter().find(|edge| !fits(&self.plan, &next, edge)) {
            Some(edge) => {
                let uid = self.plan.processor(edge.to).map_or("", |processor| &processor.uid);
                Err(format!("`{uid}` needs as many tasks as another processor of its stream"))
            }
            None => Ok(next),
        }
    }

    /// Does the next step of a change, if it can be done now.
    pub(super) fn go_on_scaling(&mut self, now: Time, out: &mut Vec<Effect>) {
        let (Some(change), Some(run)) = (&mut self.scaling.change, &self.run) else { return };
        change.deadline = change.deadline.filter(|at| *at > now);
        let (step, is_late) = (change.step, change.deadline.is_none());
        let committed = run.coordinator.committed();
        if let Step::Try(from) = step {
            let fails = |region: &Region| region.is_down() && change.replaces(region);
            if committed > from {
                self.scaling.finish(Ok(committed));
                let text = format!("{committed} is the first one with the new parallelism");
                notice(Level::Info, text, out);
            } else if (is_late || self.regions.iter().any(fails)) && !run.coordinator.is_appending()
            {
                self.take_change_back(is_late, out);
            }
            return;
        }
        if step == Step::Record && run.writing.is_some() {
            return;
        }
        if let Some(why) = self.disturbance(is_late) {
            return self.abandon_change(now, why, out);
        }
        match step {
            Step::Drain => self.record_change(now, out),
            Step::Record => self.pause_tasks(now, out),
            Step::Pause(epoch) => self.exchange_tasks(now, epoch),
            Step::Try(_) => {}
        }
    }

    /// Why the old tasks stay; none if the change can go on.
    fn disturbance(&self, is_late: bool) -> Option<&'static str> {
        let ends = self.run.as_ref().is_some_and(|run| run.coordinator.ending().is_some());
        if ends || self.stop_asked {
            return Some(ENDS);
        }
        if !self.regions.iter().all(Region::is_running) {
            return Some("a task was lost, so the app keeps its parallelism: try again");
        }
        is_late.then_some(
            "an epoch took too long, so the app keeps its parallelism: `gear-node app` shows which \
             task is slow; with --executors, all tasks restart instead",
        )
    }

    /// Writes to the log which tasks there will be, as soon as no epoch is open and all executors
    /// are there. So the tasks do not pause for longer than they have to.
    fn record_change(&mut self, now: Time, out: &mut Vec<Effect>) {
        let can_place = self.can_place();
        let (Some(change), Some(run)) = (&mut self.scaling.change, &mut self.run) else { return };
        if run.coordinator.in_flight() > 0 || run.writing.is_some() || !can_place {
            return;
        }
        change.step = Step::Record;
        // The log takes one record at a time.
        run.coordinator.pause();
        let processors = self.plan.processors.iter().zip(&change.other);
        let replaced = processors.filter(|(it, _)| change.replaced.contains(&it.id));
        let tasks = replaced.flat_map(|(processor, tasks)| {
            let (uid, parallelism) = (&processor.uid, *tasks);
            (0..parallelism).map(move |index| TaskKey { uid: uid.clone(), index, parallelism })
        });
        let tasks = tasks.collect();
        if F::has(Fault::ScaleUnrecorded) {
            run.recorded = tasks;
            return self.pause_tasks(now, out);
        }
        self.write_attempt(tasks, out);
    }

    /// Starts the epoch after which the old tasks do nothing more.
    fn pause_tasks(&mut self, now: Time, out: &mut Vec<Effect>) {
        let (Some(change), Some(run)) = (&mut self.scaling.change, &mut self.run) else { return };
        let mut steps = Vec::new();
        if !run.coordinator.is_running() {
            run.coordinator.run(now, &mut steps);
        }
        if let Some(start) = run.coordinator.start_held(now) {
            change.step = Step::Pause(start.epoch);
            let sources = self.plan.tasks().filter(|(_, processor)| processor.source);
            let sources = sources.filter(|(_, processor)| change.replaced.contains(&processor.id));
            let sources: Vec<TaskId> = sources.map(|(task, _)| task).collect();
            let term = self.log.term();
            for executor in self.source_executors() {
                let sources = sources.clone();
                out.push(send(executor, Message::PauseEpoch { term, start, sources }));
            }
        }
        self.perform(steps, out);
    }

    /// Replaces the tasks, as soon as the epoch after which they pause is committed and visible.
    /// The caller brings the new ones up.
    fn exchange_tasks(&mut self, now: Time, epoch: Epoch) {
        let (Some(change), Some(run)) = (&self.scaling.change, &self.run) else { return };
        let waits = run.coordinator.committed() < epoch
            || run.coordinator.in_flight() > 0
            || run.coordinator.silent_sinks().any(|it| change.replaced.contains(&it.processor))
            || !self.can_place();
        if waits {
            return;
        }
        let Some(mut change) = self.scaling.change.take() else { return };
        // The record names all that are left. Sources may have forgotten others since the start.
        self.plan.processors.iter_mut().for_each(|it| it.partitions.clear());
        self.scaling.kept = self.tasks_that_go_on(&change);
        change.other = self.replace_tasks(&change.other, &change.replaced);
        change.step = Step::Try(epoch);
        let most = F::choose(Rare::ScaleDeadline, SCALE_DEADLINE, &[millis(100), seconds(2)]);
        change.deadline = Some(now + most);
        self.scaling.change = Some(change);
    }

    /// True if tasks can be deployed now.
    fn can_place(&self) -> bool {
        let fits = |fleet: &Fleet| self.inheritance.can_place(fleet, &self.plan);
        self.fleet.as_ref().is_some_and(|fleet| fleet.is_ready() && fits(fleet))
    }

    /// The paused tasks that go on with what they hold, each with its attempt: those of the
    /// processors that keep their number of tasks. Sinks are not among them, because what they
    /// write belongs to an attempt.
    fn tasks_that_go_on(&self, change: &Change) -> BTreeMap<TaskId, Attempt> {
        let Some(run) = &self.run else { return BTreeMap::new() };
        let has_ended = |processor: &ProcessorPlan| {
            let task = |index| TaskId { processor: processor.id, index };
            (0..processor.parallelism).any(|index| run.coordinator.has_ended(task(index)))
        };
        let mut fresh = BTreeSet::new();
        for (processor, tasks) in self.plan.processors.iter().zip(&change.other) {
            if processor.parallelism != *tasks || processor.sink || has_ended(processor) {
                fresh.insert(processor.id);
            }
        }
        let goes_on = |task: &TaskId| {
            change.replaced.contains(&task.processor) && !fresh.contains(&task.processor)
        };
        let kept = self.attempts.iter().filter(|(task, _)| goes_on(task));
        kept.map(|(task, attempt)| (*task, *attempt)).collect()
    }

    /// Gives the processors these numbers of tasks. The tasks of `replaced` are down from now on.
    /// Returns the numbers before.
    fn replace_tasks(&mut self, next: &[u32], replaced: &BTreeSet<ProcessorId>) -> Vec<u32> {
        let before = self.plan.parallelism();
        self.set_parallelism(next, replaced);
        self.attempts.retain(|task, _| !replaced.contains(&task.processor));
        let plan = &self.plan;
        self.placement.retain(|task, _| plan.key(*task).is_some());
        let Config { tasks, sinks, .. } = self.coordinator_config(None);
        let run = self.run.as_mut().expect("only a running app is scaled");
        run.coordinator.pause();
        run.coordinator.replace(tasks, sinks, replaced);
        run.counts.retain(|task, _| !replaced.contains(&task.processor));
        before
    }

    /// Gives the processors these numbers of tasks, and finds the regions again. Those without
    /// tasks of `replaced` stay as they are.
    fn set_parallelism(&mut self, tasks: &[u32], replaced: &BTreeSet<ProcessorId>) {
        self.plan.set_parallelism(tasks);
        let is_asked = self.scaling.asked == *tasks;
        self.plan.dag_version = if is_asked { self.scaling.usual } else { self.scaling.changed };
        let Placement::Executors { channels, .. } = &self.plan.placement else { return };
        let mut next = regions(self.plan.tasks().map(|(task, _)| task), channels);
        for region in &mut next {
            let stays = region.tasks.iter().all(|task| !replaced.contains(&task.processor));
            let before = self.regions.iter().find(|before| before.tasks == region.tasks);
            if let Some(before) = before.filter(|_| stays) {
                region.clone_from(before);
            }
        }
        self.regions = next;
    }

    /// Leads as many tasks as the last epoch had, if they were changed while this job ran.
    pub(super) fn follow_parallelism(&mut self, history: &History, record: Option<&EpochRecord>) {
        self.scaling.logged.clone_from(&history.numbers);
        let is_changed = |record: &&EpochRecord| record.dag_version == self.scaling.changed;
        let Some(record) = record.filter(is_changed).filter(|_| self.fleet.is_some()) else {
            return;
        };
        let number = |processor: &ProcessorPlan| {
            let mut keys = record.tasks.keys();
            let key = keys.find(|key| key.uid == processor.uid);
            key.map_or(processor.parallelism, |key| key.parallelism)
        };
        let tasks: Vec<u32> = self.plan.processors.iter().map(number).collect();
        self.set_parallelism(&tasks, &BTreeSet::new());
    }

    /// The old tasks stay, and go on if they pause.
    fn abandon_change(&mut self, now: Time, why: &str, out: &mut Vec<Effect>) {
        let Some(change) = self.scaling.change.take() else { return };
        let ends = self.run.as_ref().is_some_and(|run| run.coordinator.ending().is_some());
        if matches!(change.step, Step::Pause(_)) && !ends {
            self.take_down_replaced(&change);
        }
        self.scaling.scaled.push((change.id, Err(why.to_string())));
        if let Some(run) = &mut self.run {
            // These tasks will not be deployed.
            run.recorded.clear();
            let mut steps = Vec::new();
            run.coordinator.release(now, &mut steps);
            self.perform(steps, out);
        }
    }

    /// The new tasks are given up before their first epoch, and the old ones come back.
    fn take_change_back(&mut self, is_late: bool, out: &mut Vec<Effect>) {
        let Some(change) = self.scaling.change.take() else { return };
        self.take_down_replaced(&change);
        self.scaling.kept.clear();
        self.replace_tasks(&change.other, &change.replaced);
        let seconds = SCALE_DEADLINE.as_secs();
        let why = match is_late {
            true => format!("the new tasks have not committed an epoch within {seconds} s"),
            false => change.trouble,
        };
        let why = format!(
            "the app has its earlier parallelism again: {why}; when the cause is gone, try again"
        );
        notice(Level::Warning, why.clone(), out);
        self.scaling.scaled.push((change.id, Err(why)));
    }

    fn take_down_replaced(&mut self, change: &Change) {
        for place in 0..self.regions.len() {
            if change.replaces(&self.regions[place]) && !self.regions[place].is_down() {
                self.take_down(place, None, &BTreeSet::new());
            }
        }
        self.give_up_epochs();
    }

    /// What the coordinator has to know about the tasks, and about the epoch from which they start.
    pub(super) fn coordinator_config(&self, record: Option<&EpochRecord>) -> Config {
        let sinks = self.plan.tasks().filter(|(_, processor)| processor.sink);
        Config {
            tasks: self.plan.tasks().map(|(task, processor)| (task, processor.source)).collect(),
            sinks: sinks.map(|(task, _)| task).collect(),
            interval: self.plan.epoch_interval,
            recovered: record.map_or(Epoch(0), |record| record.epoch),
            sinks_committed: record.map_or(Epoch(0), |record| record.sinks_committed),
        }
    }

    /// Sends a deployment to an executor, and before it the numbers of tasks, unless the executor
    /// knows them from the job. The tasks in `kept` go on with what they hold.
    pub(super) fn send_deployment(
        &self,
        to: ExecutorId,
        deployment: Deployment,
        kept: &BTreeMap<TaskId, Attempt>,
        out: &mut Vec<Effect>,
    ) {
        let Deployment { term, attempt, .. } = deployment;
        if self.inheritance.has(to) {
            out.push(send(to, self.shape(attempt)));
        }
        if self.plan.dag_version == self.scaling.changed || !kept.is_empty() {
            let (tasks, kept) = (self.plan.parallelism(), kept.clone());
            out.push(send(to, Message::Parallelism { term, attempt, tasks, kept }));
        }
        out.push(send(to, Message::Deploy(deployment)));
    }
}

/// The processors that an app leads with other numbers of tasks than its job asks for, because they
/// were changed while it ran. `record` is the last epoch of its log.
#[must_use]
pub fn changed_parallelism(
    record: &EpochRecord,
    spec: &AppSpec,
    job: &Graph,
) -> BTreeMap<String, u32> {
    let asked: Vec<(&str, u32)> =
        job.processors.iter().map(|it| (&*it.uid, it.parallelism)).collect();
    if record.dag_version != changed_version(spec.job(), asked.iter().copied()) {
        return BTreeMap::new();
    }
    let is_changed = |key: &&TaskKey| {
        asked.iter().any(|(uid, tasks)| *uid == key.uid && *tasks != key.parallelism)
    };
    let keys = record.tasks.keys().filter(|key| key.index == 0).filter(is_changed);
    keys.map(|key| (key.uid.clone(), key.parallelism)).collect()
}

/// The version of records with other numbers of tasks than this program asks for: those in `asked`,
/// by processor.
pub fn changed_version<'a>(program: u64, asked: impl Iterator<Item = (&'a str, u32)>) -> u64 {
    let mut bytes = program.to_le_bytes().to_vec();
    for (uid, tasks) in asked {
        bytes.extend_from_slice(uid.as_bytes());
        bytes.push(0);
        bytes.extend_from_slice(&tasks.to_le_bytes());
    }
    xxh3_64(&bytes) | CHANGED
}

/// True if the readers of an edge can have these numbers of tasks.
fn fits(plan: &AppPlan, next: &[u32], edge: &Edge) -> bool {
    let tasks = |id: ProcessorId| {
        let mut processors = plan.processors.iter().zip(next);
        processors.find(|(processor, _)| processor.id == id).map(|(_, tasks)| *tasks)
    };
    match edge.partitioner {
        Partitioner::Forward => tasks(edge.from) == tasks(edge.to),
        // They choose a task for each record, and all readers of the stream get the same choice.
        Partitioner::Hash | Partitioner::Custom(_) => {
            let same = |it: &&Edge| (it.from, it.output) == (edge.from, edge.output);
            plan.edges.iter().filter(same).all(|it| tasks(it.to) == tasks(edge.to))
        }
        Partitioner::Rebalance | Partitioner::Broadcast | Partitioner::Global => true,
    }
}
