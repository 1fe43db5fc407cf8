//! An executor: the tasks of one thread or process, and the channels between them.
//!
//! It hands items over directly between two of its own tasks. Everything else is a message.

mod calls;
#[cfg(test)]
mod endless;
mod ends;
mod inherited;
mod memory;
mod prepared;
mod pressure;
mod scaled;
mod states;
mod time_slices;
mod watch;
mod windows;
mod wiring;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use self::time_slices::{ParkedTask, SlowStep};
use crate::common::collect::CollectMap;
use crate::common::dag::Graph;
use crate::common::fault::{Fault, Faults, NoFaults};
use crate::dataplane::flow::logic::{Factory, TaskInfo};
use crate::dataplane::flow::outputs::Outputs;
use crate::dataplane::flow::outputs::dead_letters::DeadLetters;
use crate::dataplane::task::error::TaskError;
use crate::dataplane::task::{Task, TaskOptions, World};
use crate::effect::Effect;
use crate::id::{AppTerm, Attempt, ChannelId, ExecutorId, TaskId};
use crate::protocol::message::{Deployment, EpochStart, Input, Item, Message, Receipt};
use crate::protocol::metrics::own::OwnMetrics;
use crate::protocol::metrics::{Figures, TaskFigures};
use crate::protocol::tail::{self, TailRecord};
use crate::request::{Level, Notice, Place};
use crate::time::Time;
pub use prepared::PreparedState;
pub use watch::TurnWatch;

use ends::ChannelEnds;
use inherited::{DeploymentShape, InheritedLayout};
use prepared::PreparedTask;
use pressure::PressureWatch;
use scaled::NextParallelism;
use wiring::{input_channels, task_parts};

/// What every executor of a job has: the graph, and the functions that create its tasks.
#[derive(Clone)]
pub struct Program {
    /// The graph.
    pub graph: Graph,
    /// Creates the tasks of each processor, in the order of the processors.
    pub factories: Vec<Factory>,
    /// How tasks treat barriers and bad records.
    pub options: TaskOptions,
}

impl Program {
    /// The same program for a job that runs at most once.
    #[must_use]
    pub fn at_most_once(mut self) -> Self {
        self.options.align = false;
        for factory in &mut self.factories {
            let inner = Arc::clone(factory);
            *factory = Arc::new(move |task: &TaskInfo, outputs: Outputs| {
                let mut logic = inner(task, outputs);
                logic.run_at_most_once();
                logic
            });
        }
        self
    }
}

/// A task counts its own requests in these bits of a token. The bits above them are the task's
/// serial number in the executor.
const TASK_TOKEN_BITS: u32 = 40;

/// Why an executor refuses to work for an app master with another graph: the same channel would
/// lead to another task.
const OTHER_GRAPH: &str = "the job described another graph in this process than in that of its app \
    master; its function must describe the same streams whenever it is called with the same \
    arguments: do not let it depend on the machine, the time, the environment, chance, or the \
    order of a HashMap";

/// Where a channel leads.
#[derive(Clone, Copy, Debug)]
enum ChannelRoute {
    Local { task: usize, input: usize },
    Remote(ExecutorId),
}

/// A task, and what the executor knows about it.
struct HostedTask<F: Faults> {
    task: Task<F>,
    attempt: Attempt,
    /// The term of the app master that deployed it.
    term: AppTerm,
    /// Its number among all tasks that this executor has ever had. It is the upper part of the
    /// task's tokens.
    serial: u64,
    /// The route of each output slot.
    routes: Vec<ChannelRoute>,
    /// What the functions of the job have recorded. The driver has it while they run.
    metrics: Option<Box<OwnMetrics>>,
    /// Set while it has nothing to do.
    parked: Option<ParkedTask>,
}

/// The tasks of one thread or process.
pub struct Executor<F: Faults = NoFaults> {
    id: ExecutorId,
    program: Arc<Program>,
    /// The program with the numbers of tasks that the job asks for, if the present one has others.
    asked: Option<Arc<Program>>,
    /// The numbers of tasks for the next deployment.
    parallelism: Option<NextParallelism>,
    /// Set if it works for a later version of the app that launched it.
    heritage: Option<InheritedLayout>,
    /// What the app consists of from the next deployment on.
    shape: Option<DeploymentShape>,
    /// What it has read before its first deployment.
    prepared: Option<PreparedState>,
    /// The highest term of an app master that has sent a message. Lower terms are fenced.
    term: AppTerm,
    /// Ordered downstream first, so that the executor finishes old work before it starts new work.
    tasks: Vec<HostedTask<F>>,
    /// How many tasks there have ever been.
    serials: u64,
    /// The index of each task, by its serial number.
    task_indexes: BTreeMap<u64, usize>,
    /// The task and the slot that send on a channel.
    senders: ChannelEnds,
    /// The task and input that receive on a channel.
    receivers: ChannelEnds,
    /// Where each task of the app runs, and since which attempt.
    placement: BTreeMap<TaskId, (ExecutorId, Attempt)>,
    /// Executors that do not acknowledge what they are sent. Tasks that send to them get no time
    /// slice.
    crowded: BTreeSet<ExecutorId>,
    /// Executors without receipts, which do not say promptly what they have processed.
    without_receipts: BTreeSet<ExecutorId>,
    /// Items for a deployment that this executor has not received yet.
    early: Vec<(Attempt, ChannelId, Item)>,
    stopped: bool,
    /// The bytes that all tasks together can hold; 0 for no limit.
    memory: usize,
    /// It stops if they hold more.
    enforces_memory: bool,
    rounds: u32,
    pacing: PressureWatch,
    slow: SlowStep,
}

/// The result of a round over the tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// There may be more to do at once.
    Busy,
    /// There is nothing to do until a message comes, or until this time.
    Idle(Option<Time>),
}

/// The most early items that are kept for a later deployment. A task sends nothing before `Run`,
/// and `Run` comes only when every task of the region is ready. So there are none, unless an app
/// master has a defect.
const EARLY_MAX: usize = 1_024;
/// Rounds between two checks of the memory in use.
const MEMORY_ROUNDS: u32 = 64;

impl<F: Faults> Executor<F> {
    /// An executor without tasks. `memory` limits the bytes that its tasks hold together.
    #[must_use]
    pub const fn new(id: ExecutorId, program: Arc<Program>, memory: usize) -> Self {
        Self {
            id,
            program,
            asked: None,
            parallelism: None,
            heritage: None,
            shape: None,
            prepared: None,
            term: AppTerm(0),
            tasks: Vec::new(),
            serials: 0,
            task_indexes: BTreeMap::new(),
            senders: ChannelEnds::senders(),
            receivers: ChannelEnds::receivers(),
            placement: BTreeMap::new(),
            crowded: BTreeSet::new(),
            without_receipts: BTreeSet::new(),
            early: Vec::new(),
            stopped: false,
            memory,
            enforces_memory: true,
            rounds: 0,
            pacing: PressureWatch::new(memory),
            slow: SlowStep::NONE,
        }
    }

    /// The budget sizes the channels and makes sources wait, but to exceed it stops nothing. For a
    /// simulator, whose budgets are smaller than the buffers of the tasks.
    #[must_use]
    pub const fn with_soft_budget(mut self) -> Self {
        self.enforces_memory = false;
        self
    }

    /// Gives it state that was read before its first deployment.
    pub fn prepare(&mut self, state: Option<PreparedState>) {
        self.prepared = state;
    }

    /// Its id.
    #[must_use]
    pub const fn id(&self) -> ExecutorId {
        self.id
    }

    /// True after [`Message::Shutdown`].
    #[must_use]
    pub const fn is_stopped(&self) -> bool {
        self.stopped
    }

    /// The metrics of each task, with the name of its processor.
    pub fn figures(&mut self) -> Vec<(TaskId, Figures)> {
        self.tasks.iter_mut().map(|there| (there.task.id(), there.task.figures())).collect()
    }

    /// The dead letters of all tasks since they started.
    pub fn dead_letters(&mut self) -> Vec<DeadLetters> {
        self.tasks.iter_mut().flat_map(|there| there.task.dead_letters().to_vec()).collect()
    }

    /// All metrics of the tasks.
    pub fn task_figures(&mut self) -> BTreeMap<TaskId, TaskFigures> {
        // Paused tasks have the numbers of the version before.
        let pauses = self.is_paused();
        let figures = self.tasks.iter_mut().filter(|_| !pauses).map(|there| {
            let figures = there.task.figures();
            let connector = there.task.connector_figures();
            let own = there.metrics.as_ref().map(|it| it.report()).unwrap_or_default();
            let info = there.task.info();
            let figures = TaskFigures::new(info.uid.clone(), there.attempt, figures, connector);
            (info.task, TaskFigures { busy: there.task.busy_time(), own, ..figures })
        });
        figures.collect_map()
    }

    /// Its tasks, in the order of [`Self::figures`].
    pub fn tasks(&self) -> impl Iterator<Item = &Task<F>> {
        self.tasks.iter().map(|there| &there.task)
    }

    /// Handles an input.
    pub fn handle(&mut self, input: Input, world: &mut World<'_>, fx: &mut Vec<Effect>) {
        if self.stopped {
            return;
        }
        // What comes over a channel wakes only its task.
        use Message::{Credit, Item, Receipts};
        if !matches!(
            input,
            Input::Message { message: Item { .. } | Credit { .. } | Receipts(_), .. }
        ) {
            self.wake_all();
        }
        match input {
            Input::Message { message, .. } => self.on_message(message, world, fx),
            Input::Stored { token, reply } => {
                if let Some(&index) = self.task_indexes.get(&(token.0 >> TASK_TOKEN_BITS)) {
                    self.tasks[index].begin_call(world);
                    self.tasks[index].task.stored(token, reply, world, fx);
                    world.guard.turn_of(None);
                }
            }
            Input::IoDone { token, result, .. } => {
                if let Some(&index) = self.task_indexes.get(&(token.0 >> TASK_TOKEN_BITS)) {
                    self.tasks[index].begin_call(world);
                    self.tasks[index].collect_metrics(world);
                    self.tasks[index].call_task(world, fx, |task, world, fx| {
                        task.io_done(token, result, world, fx);
                    });
                    world.guard.turn_of(None);
                }
            }
            Input::Start
            | Input::Executors { .. }
            | Input::ExecutorUp { .. }
            | Input::ExecutorLost { .. }
            | Input::Stop
            | Input::Timeout => {}
        }
    }

    /// A channel has delivered something other than what was sent, so the task that reads it fails.
    pub(crate) fn fail_channel(&mut self, channel: ChannelId, reason: &str, fx: &mut Vec<Effect>) {
        if let Some((task, _)) = self.receivers.get(channel) {
            self.tasks[task].task.fail(String::from(reason), fx);
        }
    }

    /// The app has to end, because another try would end in the same way.
    pub(crate) fn give_up(&mut self, reason: String, fx: &mut Vec<Effect>) {
        if let Some(there) = self.tasks.first_mut() {
            there.task.fail(TaskError::lasting(reason), fx);
        }
    }

    fn on_message(&mut self, message: Message, world: &mut World<'_>, fx: &mut Vec<Effect>) {
        if let Some(term) = term_of(&message) {
            if term < self.term && !F::has(Fault::AcceptOldAppTerm) {
                return;
            }
            self.term = self.term.max(term);
        }
        match message {
            Message::Deploy(deployment) => self.deploy(deployment, world, fx),
            Message::Run { attempt, .. } => {
                let started = self.tasks.iter_mut().filter(|there| there.attempt == attempt);
                started.for_each(|there| there.task.run());
            }
            Message::StartEpoch { start, .. } => {
                self.tasks.iter_mut().for_each(|there| there.task.start_epoch(start));
            }
            Message::PauseEpoch { start, sources, .. } => {
                for there in &mut self.tasks {
                    let stop = start.stop || sources.contains(&there.task.id());
                    there.task.start_epoch(EpochStart { stop, ..start });
                }
            }
            Message::Parallelism { attempt, tasks, kept, .. } => {
                self.parallelism = Some(NextParallelism { attempt, tasks, kept });
            }
            Message::Committed { epoch, .. } => {
                for there in &mut self.tasks {
                    there.begin_call(world);
                    there.call_task(world, fx, |task, world, fx| task.committed(epoch, world, fx));
                }
                world.guard.turn_of(None);
            }
            Message::Replay { task, attempt, objects, .. } => {
                if let Some(there) = self.deployed_task(task, attempt) {
                    there.task.replay(objects, fx);
                }
            }
            Message::ReplayGroup { task, attempt, objects, group, drops, .. } => {
                if let Some(there) = self.deployed_task(task, attempt) {
                    there.task.replay_group(objects, group, drops, fx);
                }
            }
            Message::Shape { attempt, processors, edges, .. } => {
                self.shape = Some(DeploymentShape { attempt, processors, edges });
            }
            Message::TakeOver { term } => {
                self.tasks.iter_mut().for_each(|there| there.task.forget_replays());
                self.pacing.report_again();
                self.tell_heritage(term, fx);
                let tasks = self.tasks.iter().filter(|_| !self.is_paused());
                let tasks = tasks.map(|there| there.task.report(there.term)).collect();
                let message = Message::Report { term, tasks };
                fx.push(Effect::Send { to: Place::AppMaster, message });
            }
            Message::Successor { .. } => {
                self.tasks.iter_mut().for_each(|there| there.task.expect_successor(world.now));
            }
            Message::AskTail { term, id, sink } => {
                let message = Message::Tail { term, id, records: self.tail(&sink, world) };
                fx.push(Effect::Send { to: Place::AppMaster, message });
            }
            Message::Pace { order, .. } => self.follow_pace(order),
            Message::Shutdown { .. } => self.stopped = true,
            Message::Item { channel, attempt, item } => {
                self.deliver_item(channel, attempt, item, fx)
            }
            Message::Credit { channel, attempt, bytes, buffer } => {
                if let Some((task, slot)) = self.sender(channel, attempt) {
                    task.credit(slot, bytes, buffer);
                    task.on_processed(slot, bytes, world.now);
                }
            }
            Message::Receipts(receipts) => {
                for Receipt { channel, attempt, processed, credit } in receipts {
                    if let Some((task, slot)) = self.sender(channel, attempt) {
                        task.credit(slot, credit, Vec::new());
                        task.on_processed(slot, processed, world.now);
                    }
                }
            }
            _ => {}
        }
    }

    /// The last records of a sink's tasks.
    fn tail(&self, sink: &str, world: &mut World<'_>) -> Vec<TailRecord> {
        let mut records = Vec::new();
        for there in self.tasks.iter().filter(|it| it.task.info().uid == sink) {
            there.begin_call(world);
            tail::merge(&mut records, there.task.tail(world.guard));
        }
        world.guard.turn_of(None);
        records
    }

    /// This attempt of a task, if it runs here.
    fn deployed_task(&mut self, task: TaskId, attempt: Attempt) -> Option<&mut HostedTask<F>> {
        let mut tasks = self.tasks.iter_mut();
        tasks.find(|there| there.task.id() == task && there.attempt == attempt)
    }

    /// The task that sends on a channel in this attempt, and its slot, if it runs here.
    fn sender(&mut self, channel: ChannelId, attempt: Attempt) -> Option<(&mut Task<F>, usize)> {
        let (index, slot) = self.senders.get(channel)?;
        let there = &mut self.tasks[index];
        there.parked = None;
        (there.attempt == attempt).then_some((&mut there.task, slot))
    }

    fn deliver_item(
        &mut self,
        channel: ChannelId,
        attempt: Attempt,
        item: Item,
        fx: &mut Vec<Effect>,
    ) {
        if let Some((task, input)) = self.receivers.get(channel)
            && self.tasks[task].attempt == attempt
        {
            self.tasks[task].receive(input, item);
            return;
        }
        let receiver = self.receiver(channel);
        let known = self.placement.get(&receiver).map(|(_, attempt)| *attempt);
        if known.is_some_and(|known| attempt <= known) {
            return;
        }
        if self.early.len() < EARLY_MAX {
            self.early.push((attempt, channel, item));
            return;
        }
        let reason = format!(
            "more than {EARLY_MAX} items came for {receiver} before it was deployed; this is a \
             defect of Gear: please report it"
        );
        self.stop(receiver, attempt, reason, fx);
    }

    /// Creates the tasks of a deployment. They replace those of an earlier attempt.
    fn deploy(&mut self, deployment: Deployment, world: &mut World<'_>, fx: &mut Vec<Effect>) {
        let attempt = deployment.attempt;
        let is_over = |(task, _): &(TaskId, ExecutorId)| match self.placement.get(task) {
            Some((_, known)) if F::has(Fault::ReuseAttemptOnRollBack) => *known > attempt,
            Some((_, known)) => *known >= attempt,
            None => false,
        };
        if deployment.placement.iter().any(is_over) {
            return;
        }
        let asked = self.asked.as_ref().unwrap_or(&self.program);
        // Its own program describes another graph than the present version.
        let is_shaped = self.shape.as_ref().is_some_and(|shape| shape.attempt == attempt);
        let graph = deployment.graph.filter(|_| !is_shaped);
        if graph.is_some_and(|graph| graph != asked.graph.digest())
            && let Some((task, _)) = deployment.placement.first()
        {
            return self.stop(*task, attempt, OTHER_GRAPH.into(), fx);
        }
        let placed = deployment.placement.iter();
        let placed = placed.map(|(task, at)| (*task, (*at, attempt))).collect_map();
        // The old tasks may hold much state, which takes long to drop.
        world.guard.turn_of(deployment.placement.first().map(|(task, _)| *task));
        let is_first = self.take_shape(attempt);
        if is_first {
            let names = self.program.graph.processors.iter().map(|it| it.uid.clone());
            world.guard.name_processors(names.collect());
        }
        let mut kept = self.take_kept(&deployment, is_first, world, fx);
        self.tasks.retain(|there| !is_first && !placed.contains_key(&there.task.id()));
        self.apply_parallelism(attempt);
        // What no task uses now will never be used.
        let mut prepared = self.prepared.take();
        self.placement.extend(placed);
        for task in deployment.tasks {
            if let Some(there) = kept.remove(&task.task) {
                self.resume_task(there, deployment.term, attempt, fx);
                continue;
            }
            self.serials += 1;
            // This creates its connector.
            world.guard.turn_of(Some(task.task));
            let mut metrics = self.new_metrics();
            world.guard.swap_metrics(&mut metrics);
            let mut parts = task_parts(
                &self.program,
                task.task,
                deployment.term,
                attempt,
                deployment.key_groups,
                self.serials << TASK_TOKEN_BITS,
            );
            world.guard.swap_metrics(&mut metrics);
            parts.logic.outputs().pause = world.guard.pause().cloned();
            let state = prepared.as_mut();
            let state =
                state.and_then(|it| it.take_operators(&self.program, &task, deployment.key_groups));
            let mut task: Task<F> = Task::new(parts, task, deployment.epoch);
            if world.guard.spills_state() {
                task.allow_lsm();
            }
            if let Some(PreparedTask { logic, objects, meta, last }) = state {
                task.has_read(logic, objects.len(), meta, last);
            }
            self.tasks.push(HostedTask {
                task,
                attempt,
                term: deployment.term,
                serial: self.serials,
                routes: Vec::new(),
                metrics,
                parked: None,
            });
        }
        // To drop this can take long as well.
        drop(prepared);
        world.guard.turn_of(None);
        let order = self.program.graph.topological_order().expect("the graph was validated");
        let rank =
            order.into_iter().enumerate().map(|(rank, processor)| (processor, rank)).collect_map();
        self.tasks.sort_by_key(|there| {
            let task = there.task.id();
            (core::cmp::Reverse(rank.get(&task.processor).copied()), task)
        });
        self.connect_channels();
        self.set_windows(deployment.addresses.is_empty());
        if world.guard.now().is_some() && !F::has(Fault::IgnoreDelay) {
            self.bound_delays(deployment.addresses.is_empty());
        }
        self.restart_pace();
        if self.memory > 0 && self.enforces_memory {
            self.share_memory();
        }
        for (attempt, channel, item) in core::mem::take(&mut self.early) {
            self.deliver_item(channel, attempt, item, fx);
        }
    }

    /// Records which task sends and which receives on each channel.
    fn connect_channels(&mut self) {
        self.task_indexes.clear();
        self.senders.clear();
        self.receivers.clear();
        for (index, there) in self.tasks.iter().enumerate() {
            self.task_indexes.insert(there.serial, index);
            let inputs = input_channels(&self.program.graph, there.task.id());
            self.receivers.add(index, inputs.into_iter().map(|(channel, _)| channel));
            self.senders.add(index, there.task.output_channels().iter().copied());
        }
        for index in 0..self.tasks.len() {
            let attempt = self.tasks[index].attempt;
            let routes = self.tasks[index].task.output_channels().iter().map(|&channel| match self
                .receivers
                .get(channel)
            {
                Some((task, input)) if self.tasks[task].attempt == attempt => {
                    ChannelRoute::Local { task, input }
                }
                _ => ChannelRoute::Remote(self.executor_of(self.receiver(channel))),
            });
            self.tasks[index].routes = routes.collect();
        }
    }

    /// The task that receives on a channel.
    fn receiver(&self, channel: ChannelId) -> TaskId {
        let processor = self.program.graph.edges[channel.edge as usize].to;
        TaskId { processor, index: channel.to }
    }

    fn executor_of(&self, task: TaskId) -> ExecutorId {
        self.placement.get(&task).expect("every task of a region is placed").0
    }

    /// Checks the memory in use from time to time, and reports if it is short. For a driver that
    /// gives the time slices itself.
    pub fn end_round(&mut self, fx: &mut Vec<Effect>) {
        self.rounds = self.rounds.wrapping_add(1);
        let checks = self.rounds.is_multiple_of(MEMORY_ROUNDS);
        self.keep_pace(checks, fx);
        if checks {
            self.check_memory(fx);
            self.wake_all();
        }
    }

    /// The name of the task at this index. A driver uses it to name a task whose time slice takes
    /// too long.
    #[must_use]
    pub fn task_name(&self, index: usize) -> Option<String> {
        self.tasks.get(index).map(|there| {
            let info = there.task.info();
            format!("`{}` (task {})", info.uid, info.task.index)
        })
    }

    /// How many tasks there are.
    #[must_use]
    pub fn task_count(&self) -> usize {
        self.tasks.len()
    }

    /// The executor has to stop.
    fn stop(&mut self, task: TaskId, attempt: Attempt, reason: String, fx: &mut Vec<Effect>) {
        if core::mem::replace(&mut self.stopped, true) {
            return;
        }
        fx.push(Effect::Notice(Notice { level: Level::Error, text: reason.clone() }));
        let message = Message::Failed { task, attempt, reason };
        fx.push(Effect::Send { to: Place::AppMaster, message });
    }
}

/// The term of the app master that sent this message; none if an executor sent it.
fn term_of(message: &Message) -> Option<AppTerm> {
    match message {
        Message::Deploy(deployment) => Some(deployment.term),
        Message::Parallelism { term, .. }
        | Message::Shape { term, .. }
        | Message::PauseEpoch { term, .. }
        | Message::Run { term, .. }
        | Message::StartEpoch { term, .. }
        | Message::Committed { term, .. }
        | Message::Replay { term, .. }
        | Message::ReplayGroup { term, .. }
        | Message::Successor { term }
        | Message::AskTail { term, .. }
        | Message::Pace { term, .. }
        | Message::TakeOver { term }
        | Message::Shutdown { term } => Some(*term),
        Message::Ready { .. }
        | Message::Inherited { .. }
        | Message::Report { .. }
        | Message::Snapshot { .. }
        | Message::Finished { .. }
        | Message::SinkCommitted { .. }
        | Message::Failed { .. }
        | Message::FailedForGood { .. }
        | Message::Replayed { .. }
        | Message::Straggler { .. }
        | Message::LoadsTable { .. }
        | Message::PeerLost { .. }
        | Message::Pulses { .. }
        | Message::Figures(_)
        | Message::Tail { .. }
        | Message::Progress(_)
        | Message::Complaints(_)
        | Message::Credit { .. }
        | Message::Receipts(_)
        | Message::Item { .. } => None,
    }
}
