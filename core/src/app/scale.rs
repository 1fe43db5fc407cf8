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

use super::epochs;
use super::master::{AppRun, notice, send};
use super::regions::{Region, regions};
use super::requests::MasterAction;
use super::tasks::DeployedTasks;
use crate::common::collect::CollectMap;
use crate::common::dag::graph::add_connected;
use crate::common::dag::{Edge, Graph, Partitioner};
use crate::common::fault::{Fault, Faults, Rare};
use crate::common::limits::{PAUSE_DEADLINE, SCALE_DEADLINE};
use crate::dataplane::checkpoint::coordinator::CoordinatorConfig;
use crate::dataplane::checkpoint::history::History;
use crate::dataplane::checkpoint::plan::{AppPlan, Placement, ProcessorPlan};
use crate::dataplane::checkpoint::record::{EpochRecord, TaskKey};
use crate::effect::Effect;
use crate::id::{AppTerm, Attempt, Epoch, ProcessorId, TaskId};
use crate::protocol::control::{AppSpec, Reason};
use crate::protocol::message::Message;
use crate::request::Level;
use crate::time::{Time, millis, seconds};

/// The result of the change that was requested under this number: the first epoch with the new
/// parallelism.
pub(crate) type RescaleResult = (u64, Result<Epoch, Reason>);

/// Why an app that ends does not get another parallelism.
pub(super) const ENDS: &str = "the app has ended, or is being stopped: when it has ended, the same \
    command starts it again with the new parallelism";

/// Set in the versions that records have while the parallelism is not what the job asks for.
const CHANGED: u64 = 1 << 63;

/// The parallelism of an app, as far as it is not what its job asks for.
#[derive(Clone, Debug)]
pub(super) struct AppParallelism {
    /// The number of tasks of each processor that the job asks for.
    asked: Vec<u32>,
    /// The version that records have with these numbers.
    usual: u64,
    /// The version that records have with other numbers.
    changed: u64,
    /// The number of tasks of each processor that the log had at the start, as in
    /// [`History::numbers`].
    logged: BTreeMap<String, (u32, Attempt)>,
    change: Option<PendingRescale>,
    scaled: Vec<RescaleResult>,
    /// Why the last change without a request was given up.
    failure: Option<String>,
}

/// A change that is not complete.
#[derive(Clone, Debug)]
struct PendingRescale {
    /// The request; none if tasks move to other executors, or the autoscaler takes a step.
    id: Option<u64>,
    phase: RescalePhase,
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
enum RescalePhase {
    Drain,
    Record,
    /// The tasks pause after this epoch.
    Pause(Epoch),
    /// The new tasks continue from this epoch.
    Try(Epoch),
}

/// What a change of the parallelism borrows from the app master.
pub(super) struct ScaledApp<'a> {
    pub(super) plan: &'a mut AppPlan,
    pub(super) run: &'a mut AppRun,
    pub(super) tasks: &'a mut DeployedTasks,
    pub(super) term: AppTerm,
    /// True if there is an executor for each task.
    pub(super) can_place: bool,
    pub(super) stop_asked: bool,
}

impl AppParallelism {
    pub(super) fn new(plan: &AppPlan) -> Self {
        let asked = plan.processors.iter().map(|it| (&*it.uid, it.parallelism));
        Self {
            asked: plan.parallelism(),
            usual: plan.dag_version,
            changed: changed_version(plan.program, asked),
            logged: BTreeMap::new(),
            change: None,
            scaled: Vec::new(),
            failure: None,
        }
    }

    /// When the present phase has taken too long.
    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.change.as_ref().and_then(|change| change.deadline)
    }

    /// True while a change is not complete.
    pub(super) const fn is_under_way(&self) -> bool {
        self.change.is_some()
    }

    /// True while the log writes which tasks will be replaced.
    pub(super) fn is_recording(&self) -> bool {
        self.change.as_ref().is_some_and(|change| change.phase == RescalePhase::Record)
    }

    /// True while the new tasks have not committed an epoch.
    pub(super) fn is_on_trial(&self) -> bool {
        self.change.as_ref().is_some_and(|change| matches!(change.phase, RescalePhase::Try(_)))
    }

    /// True if this processor has new tasks that have not committed an epoch.
    pub(super) fn has_uncommitted_tasks(&self, processor: ProcessorId) -> bool {
        self.is_on_trial() && self.change.iter().any(|change| change.replaced.contains(&processor))
    }

    /// True if the log allows that this task runs in this attempt. Otherwise its processor was
    /// about to get another number of tasks: the task may be one of these, or pause for them.
    pub(super) fn allows_attempt(&self, task: &TaskKey, attempt: Attempt) -> bool {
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
    pub(super) fn fail_change(&mut self, why: &str) {
        self.finish(Err(why.to_string()));
    }

    fn finish(&mut self, result: Result<Epoch, String>) {
        match self.change.take().and_then(|change| change.id) {
            Some(id) => self.scaled.push((id, result.map_err(Reason::from))),
            None => self.failure = result.err(),
        }
    }

    pub(super) const fn take_failure(&mut self) -> Option<String> {
        self.failure.take()
    }

    /// Answers a request with an error.
    pub(super) fn refuse_request(&mut self, id: u64, why: Reason) {
        self.scaled.push((id, Err(why)));
    }

    pub(super) fn take_scaled(&mut self) -> Vec<RescaleResult> {
        core::mem::take(&mut self.scaled)
    }

    /// True if the plan has other numbers of tasks than the job asks for.
    pub(super) const fn has_changed(&self, plan: &AppPlan) -> bool {
        plan.dag_version == self.changed
    }

    /// Leads as many tasks as the last epoch had, if they were changed while this job ran.
    pub(super) fn restore_parallelism(
        &mut self,
        history: &History,
        last: Option<&EpochRecord>,
        plan: &mut AppPlan,
        tasks: &mut DeployedTasks,
    ) {
        self.logged.clone_from(&history.numbers);
        let Some(record) = last.filter(|record| record.dag_version == self.changed) else { return };
        let number = |processor: &ProcessorPlan| {
            let key = record.tasks.keys().find(|key| key.uid == processor.uid);
            key.map_or(processor.parallelism, |key| key.parallelism)
        };
        let next: Vec<u32> = plan.processors.iter().map(number).collect();
        self.set_parallelism(plan, tasks, &next, &BTreeSet::new());
    }

    /// Begins to give processors, by their names, other numbers of tasks. The caller then holds the
    /// coordinator. An error says why these numbers are not possible.
    pub(super) fn begin_change<F: Faults>(
        &mut self,
        now: Time,
        id: u64,
        wanted: &BTreeMap<String, u32>,
        plan: &AppPlan,
    ) -> Result<(), String> {
        let mut other = plan.parallelism();
        for (uid, tasks) in wanted {
            match plan.processors.iter().position(|processor| processor.uid == *uid) {
                Some(index) if *tasks > 0 => other[index] = *tasks,
                Some(_) => return Err(format!("`{uid}` needs at least one task")),
                None => return Err(format!("there is no processor `{uid}`")),
            }
        }
        if other == plan.parallelism() {
            return Err("it has this parallelism already".to_string());
        }
        if let Some(edge) = plan.edges.iter().find(|edge| !allows_parallelism(plan, &other, edge)) {
            let uid = plan.processor(edge.to).map_or("", |processor| &processor.uid);
            return Err(format!("`{uid}` needs as many tasks as another processor of its stream"));
        }
        let changes = plan.processors.iter().zip(&other);
        let changes = changes.filter(|(processor, tasks)| processor.parallelism != **tasks);
        let replaced = changes.map(|(processor, _)| processor.id).collect();
        self.change = Some(PendingRescale {
            id: Some(id),
            other,
            ..PendingRescale::new::<F>(now, replaced, plan)
        });
        Ok(())
    }

    /// Begins to deploy the tasks of these processors again, each on the executor of its seat. The
    /// caller then holds the coordinator.
    pub(super) fn begin_move<F: Faults>(
        &mut self,
        now: Time,
        moving: BTreeSet<ProcessorId>,
        plan: &AppPlan,
    ) {
        self.change = Some(PendingRescale::new::<F>(now, moving, plan));
    }

    /// Begins to give these processors this many tasks each. All tasks of the app move, so that
    /// none stays on an executor that leaves. The caller then holds the coordinator.
    pub(super) fn begin_resize<F: Faults>(
        &mut self,
        now: Time,
        followers: &BTreeSet<ProcessorId>,
        tasks: u32,
        plan: &AppPlan,
    ) {
        let all = plan.processors.iter();
        let next =
            |it: &ProcessorPlan| if followers.contains(&it.id) { tasks } else { it.parallelism };
        let (other, all) = (all.clone().map(next).collect(), all.map(|it| it.id).collect());
        self.change = Some(PendingRescale { other, ..PendingRescale::new::<F>(now, all, plan) });
    }

    /// Moves a change to its next phase, if that is possible now.
    pub(super) fn advance_change<F: Faults>(
        &mut self,
        now: Time,
        app: &mut ScaledApp<'_>,
        out: &mut Vec<Effect>,
    ) -> Option<MasterAction> {
        let change = self.change.as_mut()?;
        change.deadline = change.deadline.filter(|at| *at > now);
        let committed = app.run.coordinator.committed();
        match (change.phase, change.reason_to_abandon(app)) {
            (RescalePhase::Try(from), _) if committed > from => {
                let has_moved = change.other == app.plan.parallelism();
                let new = if has_moved { "places of the tasks" } else { "parallelism" };
                self.finish(Ok(committed));
                let text = format!("{committed} is the first one with the new {new}");
                notice(Level::Info, text, out);
            }
            (RescalePhase::Try(_), _) => {
                let fails = |region: &Region| region.is_down() && change.replaces_region(region);
                let has_failed = change.deadline.is_none() || app.tasks.regions.iter().any(fails);
                if has_failed && !app.run.coordinator.is_appending() {
                    self.roll_back_change::<F>(app, out);
                }
            }
            (RescalePhase::Record, _) if app.run.writing.is_some() => {}
            (_, Some(why)) => {
                let step = change.abandon_change::<F>(now, app);
                self.fail_change(why);
                return Some(step);
            }
            (RescalePhase::Drain, None) => return change.log_parallelism::<F>(now, app, out),
            (RescalePhase::Record, None) => return Some(change.pause_tasks(now, app, out)),
            (RescalePhase::Pause(epoch), None) => self.exchange_tasks::<F>(now, epoch, app),
        }
        None
    }

    /// Replaces the tasks, as soon as the epoch after which they pause is committed and visible.
    /// The caller brings the new ones up.
    fn exchange_tasks<F: Faults>(&mut self, now: Time, epoch: Epoch, app: &mut ScaledApp<'_>) {
        let coordinator = &app.run.coordinator;
        let is_ready = |change: &mut PendingRescale| {
            let is_hidden = |sink: TaskId| change.replaced.contains(&sink.processor);
            let is_settled = coordinator.committed() >= epoch && coordinator.in_flight() == 0;
            is_settled && app.can_place && !coordinator.silent_sinks().any(is_hidden)
        };
        let Some(mut change) = self.change.take_if(is_ready) else { return };
        // The record names all that are left. Sources may have forgotten others since the start.
        app.plan.processors.iter_mut().for_each(|it| it.partitions.clear());
        if change.id.is_some() {
            app.tasks.kept = change.tasks_that_resume(app);
        }
        self.replace_tasks(&mut change, app);
        change.phase = RescalePhase::Try(epoch);
        let most = F::choose(Rare::ScaleDeadline, SCALE_DEADLINE, &[millis(100), seconds(2)]);
        change.deadline = Some(now + most);
        self.change = Some(change);
    }

    /// The new tasks are given up before their first epoch, and the old ones come back.
    fn roll_back_change<F: Faults>(&mut self, app: &mut ScaledApp<'_>, out: &mut Vec<Effect>) {
        let Some(mut change) = self.change.take() else { return };
        change.take_down::<F>(app);
        app.tasks.kept.clear();
        self.replace_tasks(&mut change, app);
        let seconds = SCALE_DEADLINE.as_secs();
        let why = match change.deadline {
            None => format!("the new tasks have not committed an epoch within {seconds} s"),
            Some(_) => change.trouble,
        };
        let Some(id) = change.id else { return self.failure = Some(why) };
        let why = format!(
            "the app has its earlier parallelism again: {why}; when the cause is gone, try again"
        );
        notice(Level::Warning, why.clone(), out);
        self.refuse_request(id, why.into());
    }

    /// Swaps the present numbers of tasks with the other ones of the change. The replaced tasks are
    /// down from now on.
    fn replace_tasks(&self, change: &mut PendingRescale, app: &mut ScaledApp<'_>) {
        let (ScaledApp { plan, run, tasks, .. }, replaced) = (app, &change.replaced);
        let next = core::mem::replace(&mut change.other, plan.parallelism());
        self.set_parallelism(plan, tasks, &next, replaced);
        tasks.attempts.retain(|task, _| !replaced.contains(&task.processor));
        tasks.placement.retain(|task, _| plan.key(*task).is_some());
        let CoordinatorConfig { tasks, sinks, .. } = epochs::coordinator_config(plan, None);
        run.coordinator.pause();
        run.coordinator.replace(tasks, sinks, replaced);
        run.counts.retain(|task, _| !replaced.contains(&task.processor));
    }

    /// Gives the processors these numbers of tasks, and finds the regions again. Those without
    /// tasks of `replaced` stay as they are.
    fn set_parallelism(
        &self,
        plan: &mut AppPlan,
        tasks: &mut DeployedTasks,
        numbers: &[u32],
        replaced: &BTreeSet<ProcessorId>,
    ) {
        plan.set_parallelism(numbers);
        plan.dag_version = if self.asked == *numbers { self.usual } else { self.changed };
        let Placement::Executors { channels, .. } = &plan.placement else { return };
        let mut next = regions(plan.tasks().map(|(task, _)| task), channels);
        for region in &mut next {
            let stays = region.tasks.iter().all(|task| !replaced.contains(&task.processor));
            let before = tasks.regions.iter().find(|before| before.tasks == region.tasks);
            if let Some(before) = before.filter(|_| stays) {
                region.clone_from(before);
            }
        }
        tasks.regions = next;
    }
}

impl PendingRescale {
    /// A change that replaces the tasks of these processors, and those that streams join to them,
    /// by as many others.
    fn new<F: Faults>(now: Time, mut replaced: BTreeSet<ProcessorId>, plan: &AppPlan) -> Self {
        add_connected(&plan.edges, &mut replaced);
        let most = F::choose(Rare::PauseDeadline, PAUSE_DEADLINE, &[millis(50), seconds(1)]);
        let (phase, deadline, trouble) = (RescalePhase::Drain, Some(now + most), String::new());
        Self { id: None, phase, other: plan.parallelism(), replaced, deadline, trouble }
    }

    fn replaces_region(&self, region: &Region) -> bool {
        region.tasks.iter().any(|task| self.replaced.contains(&task.processor))
    }

    /// Why the old tasks have to stay, if they have not been replaced yet.
    fn reason_to_abandon(&self, app: &ScaledApp<'_>) -> Option<&'static str> {
        if app.run.coordinator.ending().is_some() || app.stop_asked {
            return Some(ENDS);
        }
        let is_running = app.tasks.regions.iter().all(Region::is_running);
        if self.id.is_none() {
            let late = self.deadline.is_none().then_some("an epoch took too long");
            return if is_running { late } else { Some("a task was lost") };
        }
        if !is_running {
            return Some("a task was lost, so the app keeps its parallelism: try again");
        }
        self.deadline.is_none().then_some(
            "an epoch took too long, so the app keeps its parallelism: `gear-node app` shows which \
             task is slow; with --executors, all tasks restart instead",
        )
    }

    /// Has the log record which tasks there will be, as soon as no epoch is open and all executors
    /// are there. So the tasks do not pause for longer than they have to.
    fn log_parallelism<F: Faults>(
        &mut self,
        now: Time,
        app: &mut ScaledApp<'_>,
        out: &mut Vec<Effect>,
    ) -> Option<MasterAction> {
        if app.run.coordinator.in_flight() > 0 || app.run.writing.is_some() || !app.can_place {
            return None;
        }
        self.phase = RescalePhase::Record;
        // The log takes one record at a time.
        app.run.coordinator.pause();
        let processors = app.plan.processors.iter().zip(&self.other);
        let replaced = processors.filter(|(it, _)| self.replaced.contains(&it.id));
        let tasks = replaced.flat_map(|(processor, tasks)| {
            let (uid, parallelism) = (&processor.uid, *tasks);
            (0..parallelism).map(move |index| TaskKey { uid: uid.clone(), index, parallelism })
        });
        let tasks = tasks.collect();
        if F::has(Fault::ScaleUnrecorded) {
            app.run.recorded = tasks;
            return Some(self.pause_tasks(now, app, out));
        }
        Some(MasterAction::RecordAttempt(tasks))
    }

    /// Starts the epoch after which the old tasks do nothing more.
    fn pause_tasks(
        &mut self,
        now: Time,
        app: &mut ScaledApp<'_>,
        out: &mut Vec<Effect>,
    ) -> MasterAction {
        let (coordinator, mut steps) = (&mut app.run.coordinator, Vec::new());
        if !coordinator.is_running() {
            coordinator.run(now, &mut steps);
        }
        if let Some(start) = coordinator.start_held(now) {
            self.phase = RescalePhase::Pause(start.epoch);
            let tasks = app.plan.tasks();
            let sources = tasks.filter(|(_, it)| it.source && self.replaced.contains(&it.id));
            let sources: Vec<TaskId> = sources.map(|(task, _)| task).collect();
            for executor in app.tasks.source_executors(app.plan) {
                let (term, sources) = (app.term, sources.clone());
                out.push(send(executor, Message::PauseEpoch { term, start, sources }));
            }
        }
        MasterAction::Coordinate(steps)
    }

    /// The paused tasks that continue with what they hold, each with its attempt: those of the
    /// processors that keep their number of tasks. Sinks are not among them, because what they
    /// write belongs to an attempt.
    fn tasks_that_resume(&self, app: &ScaledApp<'_>) -> BTreeMap<TaskId, Attempt> {
        let mut going_on = self.replaced.clone();
        for (it, tasks) in app.plan.processors.iter().zip(&self.other) {
            let has_ended =
                |index| app.run.coordinator.has_ended(TaskId { processor: it.id, index });
            if it.parallelism != *tasks || it.sink || (0..it.parallelism).any(has_ended) {
                going_on.remove(&it.id);
            }
        }
        let kept = app.tasks.attempts.iter().filter(|(task, _)| going_on.contains(&task.processor));
        kept.map(|(task, attempt)| (*task, *attempt)).collect_map()
    }

    /// The old tasks stay, and continue if they pause.
    fn abandon_change<F: Faults>(&self, now: Time, app: &mut ScaledApp<'_>) -> MasterAction {
        if matches!(self.phase, RescalePhase::Pause(_)) && app.run.coordinator.ending().is_none() {
            self.take_down::<F>(app);
        }
        // These tasks will not be deployed.
        app.run.recorded.clear();
        let mut steps = Vec::new();
        app.run.coordinator.release(now, &mut steps);
        MasterAction::Coordinate(steps)
    }

    /// Takes down the regions whose tasks are replaced.
    fn take_down<F: Faults>(&self, app: &mut ScaledApp<'_>) {
        for index in 0..app.tasks.regions.len() {
            if self.replaces_region(&app.tasks.regions[index])
                && !app.tasks.regions[index].is_down()
            {
                app.tasks.take_down::<F>(app.run, index, None, &BTreeSet::new());
            }
        }
        app.run.give_up_epochs();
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
    keys.map(|key| (key.uid.clone(), key.parallelism)).collect_map()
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
fn allows_parallelism(plan: &AppPlan, next: &[u32], edge: &Edge) -> bool {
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
