//! Apps whose parallelism changes while they run.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::world::plan;
use crate::app::savepoints::MAKING;
use crate::app::{
    AppMaster, AppTimer, QuarantineReply, QuarantineRequest, RescaleResult, changed_parallelism,
};
use crate::common::dag::{Edge, Graph, Kind, Partitioner, Processor};
use crate::dataplane::checkpoint::LANES;
use crate::dataplane::checkpoint::history::{Records, settle};
use crate::dataplane::checkpoint::plan::{AppPlan, Placement, ProcessorPlan};
use crate::dataplane::checkpoint::record::{
    AttemptRecord, EpochRecord, Record, TaskKey, number_of, object_name,
};
use crate::dataplane::task::QuarantineGroup;
use crate::effect::Effect;
use crate::id::{AppTerm, Attempt, Epoch, ExecutorId, LogNumber, ProcessorId, TaskId};
use crate::protocol::control::{Address, AppSpec, Reason};
use crate::protocol::message::{
    Deployment, ErrorKind, Input, Message, Partition, PausedTask, TaskPhase, TaskReport,
    TaskSnapshot,
};
use crate::request::{Level, Notice, Place, StoreRequest};
use crate::time::Time;

pub(super) const READ: ProcessorId = ProcessorId(0);
pub(super) const COUNT: ProcessorId = ProcessorId(1);
pub(super) const OUT: ProcessorId = ProcessorId(2);
/// A source that no stream joins to the others.
pub(super) const ALONE: ProcessorId = ProcessorId(3);

/// An app master whose store answers at once, and executors that do what they are told.
pub(super) struct Led {
    pub(super) master: AppMaster,
    pub(super) now: Time,
    pub(super) store: BTreeMap<String, Vec<u8>>,
    pub(super) tasks: BTreeMap<TaskId, Running>,
    /// What has paused in the executors of the version before.
    paused: BTreeMap<TaskId, Running>,
    started: BTreeSet<Epoch>,
    pub(super) said: Vec<Message>,
    pub(super) warnings: Vec<String>,
    /// The executors take no part in this epoch and later ones.
    pub(super) mute_from: Epoch,
    /// What these tasks say in their snapshots, beside their partitions.
    pub(super) parts: BTreeMap<TaskId, TaskSnapshot>,
    /// The third task of `count` cannot start.
    broken: bool,
    /// Lists for savepoints, which the store answers late; none if it answers them at once.
    pub(super) late: Option<Vec<Effect>>,
}

#[derive(Clone)]
pub(super) struct Running {
    pub(super) executor: ExecutorId,
    pub(super) attempt: Attempt,
    restored: Epoch,
    stopped: bool,
    partitions: Vec<Partition>,
}

pub(super) fn joined(term: AppTerm, executors: u32) -> AppPlan {
    let mut plan = plan(term.0, 2);
    let edge =
        |from, to, partitioner| Edge { from, output: 0, to, input: 0, partitioner, timed: true };
    plan.edges =
        [edge(READ, COUNT, Partitioner::Hash), edge(COUNT, OUT, Partitioner::Rebalance)].into();
    plan.processors.push(ProcessorPlan {
        id: ALONE,
        uid: "alone".into(),
        parallelism: 1,
        source: true,
        partitions: ["d".to_string()].into(),
        ..ProcessorPlan::default()
    });
    plan.placement = Placement::Executors { wanted: executors, channels: Vec::new() };
    plan.program = AppSpec::default().job();
    // This finds the channels.
    plan.set_parallelism(&plan.parallelism());
    plan.term = Some(term);
    plan
}

impl Led {
    /// An app master of this term. Executors run these tasks already.
    fn new(
        term: AppTerm,
        executors: u32,
        store: BTreeMap<String, Vec<u8>>,
        tasks: BTreeMap<TaskId, Running>,
    ) -> Self {
        Self::begin(joined(term, executors), executors, store, tasks, BTreeMap::new())
    }

    /// An app master with this plan. Executors run the first of these tasks already, and have the
    /// others from the version before.
    pub(super) fn begin(
        plan: AppPlan,
        executors: u32,
        store: BTreeMap<String, Vec<u8>>,
        tasks: BTreeMap<TaskId, Running>,
        paused: BTreeMap<TaskId, Running>,
    ) -> Self {
        let mut led = Self {
            master: AppMaster::new(plan),
            now: Time::ZERO,
            store,
            tasks,
            paused,
            started: BTreeSet::new(),
            said: Vec::new(),
            warnings: Vec::new(),
            mute_from: Epoch(u64::MAX),
            parts: BTreeMap::new(),
            broken: false,
            late: None,
        };
        let executors = (0..executors).map(ExecutorId);
        led.hear(Input::Start);
        led.hear(Input::Executors { granted: executors.clone().collect() });
        for executor in executors {
            led.hear(Input::ExecutorUp { executor, address: Address::default() });
        }
        led
    }

    /// The first app master, after two epochs.
    pub(super) fn running() -> Self {
        Self::running_on(2)
    }

    /// The same, on this number of executors.
    fn running_on(executors: u32) -> Self {
        let mut led = Self::new(AppTerm(1), executors, BTreeMap::new(), BTreeMap::new());
        led.commit(Epoch(2));
        led
    }

    /// The next app master, which takes over what runs.
    pub(super) fn successor(&self) -> Self {
        Self::new(AppTerm(2), 2, self.store.clone(), self.tasks.clone())
    }

    /// Lets time pass until this epoch has committed.
    pub(super) fn commit(&mut self, epoch: Epoch) {
        for _ in 0..20 {
            if self.master.status(self.now).committed >= Some(epoch) {
                return;
            }
            self.wait();
        }
        panic!("{epoch} does not commit");
    }

    /// Lets time pass until the next deadline.
    pub(super) fn wait(&mut self) {
        let (at, _) = self.master.next_timeout().expect("an epoch is due");
        self.now = self.now.max(at);
        self.hear(Input::Timeout);
    }

    /// Lets all tasks store their parts of an epoch.
    pub(super) fn take_part(&mut self, epoch: Epoch) {
        for (from, message) in self.parts_of(epoch) {
            self.hear(Input::Message { from: Place::Executor(from), message });
        }
    }

    /// Replays or drops the quarantined records, or only a group.
    pub(super) fn leave(
        &mut self,
        leave: QuarantineRequest,
        group: Option<QuarantineGroup>,
    ) -> Vec<QuarantineReply> {
        let (now, mut effects) = (self.now, Vec::new());
        match group {
            None => self.master.leave_quarantine(now, 7, leave, &mut effects),
            Some(it) => self.master.leave_quarantine_group(now, 7, leave, it, &mut effects),
        }
        self.carry_out(effects);
        self.master.quarantine_replies()
    }

    pub(super) fn make_savepoint(&mut self, name: &str) {
        let mut effects = Vec::new();
        self.master.make_savepoint(self.now, 7, name.into(), &mut effects);
        self.carry_out(effects);
    }

    /// The store answers the lists that were late.
    pub(super) fn list_late(&mut self) {
        let late = self.late.take().expect("they are late");
        self.carry_out(late);
    }

    fn scale(&mut self, uid: &str, tasks: u32) -> Vec<RescaleResult> {
        let mut effects = Vec::new();
        let wanted = [(uid.to_string(), tasks)].into();
        self.master.scale(self.now, 7, &wanted, &mut effects);
        self.carry_out(effects);
        self.master.scaled()
    }

    pub(super) fn hear(&mut self, input: Input) {
        let mut effects = Vec::new();
        self.master.handle(self.now, input, &mut effects);
        self.carry_out(effects);
    }

    fn carry_out(&mut self, effects: Vec<Effect>) {
        let mut ahead = VecDeque::new();
        self.answer(effects, &mut ahead);
        while let Some(input) = ahead.pop_front() {
            let mut effects = Vec::new();
            self.master.handle(self.now, input, &mut effects);
            self.answer(effects, &mut ahead);
        }
    }

    fn answer(&mut self, effects: Vec<Effect>, ahead: &mut VecDeque<Input>) {
        for effect in effects {
            if let Some(late) = self.late.as_mut().filter(|_| lists_for_savepoint(&effect)) {
                late.push(effect);
                continue;
            }
            match effect {
                Effect::Store { token, request } => {
                    let reply = request.perform(&mut self.store);
                    ahead.push_back(Input::Stored { token, reply });
                }
                Effect::Send { to: Place::Executor(executor), message } => {
                    let said = self.obey(executor, &message);
                    let input =
                        |(from, message)| Input::Message { from: Place::Executor(from), message };
                    ahead.extend(said.into_iter().map(input));
                    self.said.push(message);
                }
                Effect::Notice(Notice { level: Level::Warning, text }) => self.warnings.push(text),
                _ => {}
            }
        }
    }

    fn obey(&mut self, executor: ExecutorId, message: &Message) -> Vec<(ExecutorId, Message)> {
        if let Message::PauseEpoch { .. } = message {
            let pauses = self.tasks.iter_mut().filter(|(task, _)| task.processor != ALONE);
            pauses.for_each(|(_, it)| it.stopped = true);
        }
        let here = self.tasks.iter().filter(|(_, it)| it.executor == executor);
        match message {
            Message::TakeOver { term } => {
                let tasks = here.map(|(task, it)| report(*task, it)).collect();
                let inherited = self.inherited(executor, *term).into_iter();
                let said = inherited.chain([Message::Report { term: *term, tasks }]);
                said.map(|message| (executor, message)).collect()
            }
            Message::Deploy(deployment) => self.deploy(executor, deployment),
            Message::StartEpoch { start, .. } | Message::PauseEpoch { start, .. }
                if start.epoch < self.mute_from && self.started.insert(start.epoch) =>
            {
                self.parts_of(start.epoch)
            }
            Message::Committed { epoch, .. } => {
                let sinks = here.filter(|(task, _)| task.processor == OUT);
                let commit = |(task, it): (&TaskId, &Running)| {
                    let (task, attempt, epoch) = (*task, it.attempt, *epoch);
                    (executor, Message::SinkCommitted { task, attempt, epoch })
                };
                sinks.map(commit).collect()
            }
            _ => Vec::new(),
        }
    }

    /// What the executors say when all tasks have stored their parts of an epoch.
    fn parts_of(&self, epoch: Epoch) -> Vec<(ExecutorId, Message)> {
        let part = |(task, it): (&TaskId, &Running)| {
            let (attempt, partitions) = (it.attempt, it.partitions.clone());
            let more = self.parts.get(task).cloned().unwrap_or_default();
            let snapshot = TaskSnapshot { attempt, partitions, ..more };
            (it.executor, Message::Snapshot { task: *task, attempt, epoch, snapshot })
        };
        self.tasks.iter().map(part).collect()
    }

    fn inherited(&self, executor: ExecutorId, term: AppTerm) -> Option<Message> {
        let uids = ["read", "count", "out", "alone"];
        let paused = |(task, it): (&TaskId, &Running)| PausedTask {
            uid: uids[task.processor.0 as usize].into(),
            index: task.index,
            parallelism: if task.processor == ALONE { 1 } else { 2 },
            attempt: it.attempt,
        };
        let here = self.paused.iter().filter(|(_, it)| it.executor == executor);
        let tasks: Vec<PausedTask> = here.map(paused).collect();
        let knows = uids.map(ToString::to_string).into();
        (!tasks.is_empty()).then_some(Message::Inherited { term, knows, tasks })
    }

    fn deploy(&mut self, executor: ExecutorId, new: &Deployment) -> Vec<(ExecutorId, Message)> {
        let is_old = |task: &TaskId| new.placement.iter().any(|(placed, _)| placed == task);
        self.tasks.retain(|task, it| it.executor != executor || !is_old(task));
        let mut said = Vec::new();
        for given in &new.tasks {
            let (task, attempt, restored) = (given.task, new.attempt, new.epoch);
            let partitions = given.partitions.clone();
            let running = Running { executor, attempt, restored, stopped: false, partitions };
            self.tasks.insert(task, running);
            let message = if self.broken && task == (TaskId { processor: COUNT, index: 2 }) {
                let (kind, reason) = (ErrorKind::Final, "no memory".into());
                Message::FailedForGood { task, attempt, kind, reason }
            } else {
                Message::Ready { task, attempt }
            };
            said.push((executor, message));
        }
        said
    }

    /// The numbers of tasks that these messages announce first, and the tasks that continue then.
    pub(super) fn kept(said: &[Message]) -> Option<(Vec<u32>, BTreeMap<TaskId, Attempt>)> {
        said.iter().find_map(|message| match message {
            Message::Parallelism { tasks, kept, .. } => Some((tasks.clone(), kept.clone())),
            _ => None,
        })
    }

    /// The tasks of the deployments in these messages.
    pub(super) fn given(said: &[Message]) -> BTreeSet<(ProcessorId, u32)> {
        let deployments = said.iter().filter_map(|message| match message {
            Message::Deploy(deployment) => Some(deployment),
            _ => None,
        });
        let tasks = deployments.flat_map(|deployment| &deployment.tasks);
        tasks.map(|it| (it.task.processor, it.task.index)).collect()
    }

    /// The number of tasks of `count` in the last epoch.
    fn counted(&self) -> usize {
        self.last().tasks.keys().filter(|key| key.uid == "count").count()
    }

    /// Writes to the log that this task is about to be deployed.
    fn log_attempt(&mut self, attempt: Attempt, task: TaskKey) {
        let last = self.store.keys().filter_map(|name| number_of(name)).max();
        let number = LogNumber(last.expect("there is a log").0 + 1);
        let (term, identity) = (AppTerm(1), self.last().identity);
        let record = AttemptRecord { term, attempt, identity, tasks: [task].into() };
        self.store.insert(object_name(number), Record::Attempt(record).encode());
    }

    /// The last epoch in the log.
    pub(super) fn last(&self) -> EpochRecord {
        let logged = self.store.iter().filter_map(|(name, bytes)| {
            number_of(name).map(|number| (number, Record::decode(bytes)))
        });
        let mut history = settle(&logged.collect::<Records>());
        let (_, last) = history.epochs.pop().expect("an epoch has committed");
        last
    }
}

fn lists_for_savepoint(effect: &Effect) -> bool {
    let Effect::Store { token, request: StoreRequest::List { .. } } = effect else { return false };
    token.0 % LANES == MAKING
}

fn report(task: TaskId, running: &Running) -> TaskReport {
    let Running { attempt, restored, stopped, .. } = *running;
    TaskReport {
        task,
        attempt,
        term: AppTerm(1),
        phase: TaskPhase::Running,
        restored,
        passed: restored,
        heard: restored,
        stopped,
        finished: None,
    }
}

/// The tasks of these processors, each with its number of tasks.
pub(super) fn tasks(of: &[(ProcessorId, u32)]) -> BTreeSet<(ProcessorId, u32)> {
    of.iter().flat_map(|(id, tasks)| (0..*tasks).map(|index| (*id, index))).collect()
}

#[test]
fn only_tasks_that_streams_join_to_the_changed_ones_are_replaced() {
    let mut led = Led::running();
    let before = led.tasks.clone();
    let said = led.said.len();
    assert_eq!(led.scale("count", 3), [(7, Ok(Epoch(4)))]);
    let said = &led.said[said..];
    assert_eq!(Led::given(said), tasks(&[(READ, 2), (COUNT, 3), (OUT, 2)]));
    let kept = Led::kept(said);
    let read = (0..2).map(|index| TaskId { processor: READ, index });
    let read = read.map(|task| (task, before[&task].attempt)).collect();
    assert_eq!(kept, Some(([2, 3, 2, 1].into(), read)), "sources hold what they held");
    let paused = said.iter().find_map(|message| match message {
        Message::PauseEpoch { start, sources, .. } => Some((start.epoch, sources.len())),
        _ => None,
    });
    assert_eq!(paused, Some((Epoch(3), 2)), "the other source reads on");
    assert_eq!(led.counted(), 3);
    led.commit(Epoch(6));
}

#[test]
fn tasks_behind_the_changed_ones_hold_what_they_held() {
    let mut led = Led::running();
    let (before, said) = (led.tasks.clone(), led.said.len());
    assert_eq!(led.scale("read", 1), [(7, Ok(Epoch(4)))]);
    let count = (0..2).map(|index| TaskId { processor: COUNT, index });
    let count = count.map(|task| (task, before[&task].attempt)).collect();
    assert_eq!(Led::kept(&led.said[said..]), Some(([1, 2, 2, 1].into(), count)));
    led.commit(Epoch(6));
}

#[test]
fn a_partition_that_its_source_has_forgotten_does_not_come_back() {
    let mut plan = joined(AppTerm(1), 2);
    plan.processors[ALONE.0 as usize].discovers = true;
    let mut led = Led::begin(plan, 2, BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    led.commit(Epoch(2));
    let alone = TaskId { processor: ALONE, index: 0 };
    let read = led.tasks.get_mut(&alone).expect("it runs");
    assert_eq!(core::mem::take(&mut read.partitions).len(), 1);
    assert_eq!(led.scale("alone", 2), [(7, Ok(Epoch(4)))]);
    let alone = led.tasks.iter().filter(|(task, _)| task.processor == ALONE);
    let read: Vec<_> = alone.map(|(_, it)| it.partitions.len()).collect();
    assert_eq!(read, [0, 0]);
}

#[test]
fn a_later_app_master_leads_the_parallelism_of_the_last_epoch() {
    let mut led = Led::running();
    led.scale("count", 3);
    let mut next = led.successor();
    assert_eq!(Led::given(&next.said), BTreeSet::new(), "all of it runs and is taken over");
    assert_eq!(next.counted(), 3);
    // Back to what the job asks for.
    let [(7, Ok(epoch))] = next.scale("count", 2)[..] else { panic!("it runs") };
    assert_eq!(next.counted(), 2);
    assert!(epoch > Epoch(4));
}

#[test]
fn the_last_epoch_tells_which_numbers_were_changed() {
    let mut led = Led::running();
    let processor = |(uid, parallelism): (&str, u32)| Processor {
        uid: uid.into(),
        kind: Kind::Operator,
        operators: Vec::new(),
        parallelism,
        inputs: Vec::new(),
        outputs: Vec::new(),
    };
    let processors = [("read", 2), ("count", 2), ("out", 2), ("alone", 1)].map(processor);
    let job = Graph { processors: processors.into(), ..Graph::default() };
    let mut spec = AppSpec::default();
    assert_eq!(changed_parallelism(&led.last(), &spec, &job), BTreeMap::new());
    led.scale("count", 3);
    let changed = [("count".to_string(), 3)].into();
    assert_eq!(changed_parallelism(&led.last(), &spec, &job), changed);
    spec.arguments.push("--fast".into());
    let changed = changed_parallelism(&led.last(), &spec, &job);
    assert_eq!(changed, BTreeMap::new(), "a job with other arguments gets what it asks for");
}

#[test]
fn tasks_that_pause_are_not_taken_over() {
    let mut led = Led::running();
    led.mute_from = Epoch(3);
    assert_eq!(led.scale("count", 3), []);
    assert!(led.said.iter().any(|message| matches!(message, Message::PauseEpoch { .. })));
    let mut next = led.successor();
    assert_eq!(Led::given(&next.said), tasks(&[(READ, 2), (COUNT, 2), (OUT, 2)]));
    assert_eq!(next.master.outcome(), None, "no user has asked for a stop");
    next.commit(Epoch(4));
    assert_eq!(next.counted(), 2);
}

#[test]
fn a_task_from_before_a_change_that_was_given_up_is_not_taken_over() {
    let mut led = Led::running();
    let ran = led.tasks[&TaskId { processor: ALONE, index: 0 }].attempt;
    // Its processor was about to get two tasks. Then another task of it was deployed again.
    for (attempt, index, parallelism) in [(ran.next(), 0, 2), (ran.next().next(), 1, 1)] {
        led.log_attempt(attempt, TaskKey { uid: "alone".into(), index, parallelism });
    }
    assert_eq!(Led::given(&led.successor().said), tasks(&[(ALONE, 1)]));
}

#[test]
fn new_tasks_are_not_taken_for_those_before_them() {
    let mut led = Led::running();
    led.mute_from = Epoch(4);
    assert_eq!(led.scale("count", 3), []);
    assert_eq!(led.tasks.keys().filter(|task| task.processor == COUNT).count(), 3);
    let next = led.successor();
    assert_eq!(Led::given(&next.said), tasks(&[(READ, 2), (COUNT, 2), (OUT, 2)]));
}

#[test]
fn the_tasks_before_come_back_if_a_new_one_fails() {
    let mut led = Led::running();
    led.broken = true;
    let scaled = led.scale("count", 3);
    let [(7, Err(why))] = &scaled[..] else { panic!("{scaled:?}") };
    assert!(why.text.contains("`count` (task 2) has failed: no memory"), "{why}");
    assert!(why.text.ends_with("try again"), "{why}");
    assert_eq!(led.master.outcome(), None);
    led.commit(Epoch(5));
    assert_eq!(led.counted(), 2);
}

#[test]
fn a_change_waits_a_moment_for_the_place_of_an_executor_without_tasks() {
    let mut led = Led::running_on(9);
    let lost = ExecutorId(8);
    assert!(led.tasks.values().all(|it| it.executor != lost));
    led.hear(Input::ExecutorLost { executor: lost, reason: "it was killed".into() });
    assert_eq!(led.scale("count", 3), []);
    let (at, timer) = led.master.next_timeout().expect("it waits");
    assert_eq!(timer, AppTimer::Executors);
    assert!(led.tasks.values().all(|it| !it.stopped), "no task pauses before it is replaced");
    led.now = at;
    led.hear(Input::Timeout);
    assert_eq!(led.master.scaled(), [(7, Ok(Epoch(4)))]);
}

#[test]
fn an_app_whose_tasks_do_not_run_is_restarted_for_a_change() {
    let mut led = Led::running();
    led.hear(Input::ExecutorLost { executor: ExecutorId(0), reason: "it was killed".into() });
    assert_eq!(led.scale("count", 3), [(7, Err(Reason::needs_restart()))]);
}

#[test]
fn a_change_that_is_not_possible_is_refused() {
    let mut led = Led::running();
    let said = led.said.len();
    for (uid, tasks, reason) in
        [("count", 2, "already"), ("count", 0, "at least one"), ("words", 2, "no processor")]
    {
        let scaled = led.scale(uid, tasks);
        let [(7, Err(why))] = &scaled[..] else { panic!("{scaled:?}") };
        assert!(why.text.contains(reason), "{why}");
    }
    assert_eq!(led.said.len(), said);
}
