//! An executor whose regions are deployed again, some of them or all.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use gear_core::api::files::NoFiles;
use gear_core::api::source::IDLE_PARTITIONS;
use gear_core::api::{Operator, OperatorContext};
use gear_core::clock::Watermarks;
use gear_core::cluster::host::NoFaults;
use gear_core::common::dag::Partitioner;
use gear_core::dataplane::executor::{Activity, Executor};
use gear_core::dataplane::flow::batch::Batch;
use gear_core::dataplane::flow::chain::push::{Guard, Pause};
use gear_core::dataplane::task::World;
use gear_core::dsl::{App, GraphBuilder, Job, Settings};
use gear_core::effect::{Effect, Place, StoreReply, StoreRequest};
use gear_core::id::{AppTerm, Attempt, ChannelId, Epoch, ExecutorId, ProcessorId, TaskId, Token};
use gear_core::protocol::message::{
    Barrier, Deployment, EpochStart, Input, Item, Message, Partition, TaskDeployment, TaskPhase,
    TaskReport,
};
use gear_core::time::{Duration, EventTime, Time, WallTime, seconds};

use crate::job::{Numbers, epochs, job, program};

const HERE: ExecutorId = ExecutorId(0);
const ELSEWHERE: ExecutorId = ExecutorId(1);

/// Lets the job ask for a pause, as the thread of a driver would.
struct Pausing<'a>(&'a Pause);

impl Guard for Pausing<'_> {
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        call();
        Ok(())
    }

    fn turn_of(&mut self, _: Option<TaskId>) {
        self.0.end();
    }

    fn pause(&self) -> Option<&Pause> {
        Some(self.0)
    }
}

struct Rig {
    executor: Executor<NoFaults>,
    fx: Vec<Effect>,
    pause: Pause,
    now: Time,
    /// The digest of the app master's graph.
    graph: Option<u64>,
}

fn task(processor: u32, index: u32) -> TaskId {
    TaskId { processor: ProcessorId(processor), index }
}

fn attempt(number: u64) -> Attempt {
    Attempt(Attempt::before(AppTerm(1)).0 + number)
}

impl Rig {
    fn new() -> Self {
        Self::of(job(Numbers { partitions: 2, len: 1_000 }), Pause::default())
    }

    fn of(job: Job, pause: Pause) -> Self {
        Self::within(0, job, pause)
    }

    /// An executor whose tasks can hold this many bytes together.
    fn within(memory: usize, job: Job, pause: Pause) -> Self {
        let program = program(job);
        let graph = Some(program.graph.digest());
        let (executor, now) = (Executor::new(HERE, program, memory), Time::ZERO);
        Self { executor, fx: Vec::new(), pause, now, graph }
    }

    fn with<R>(
        &mut self,
        act: impl FnOnce(&mut Executor<NoFaults>, &mut World<'_>, &mut Vec<Effect>) -> R,
    ) -> R {
        let (mut files, mut guard) = (NoFiles, Pausing(&self.pause));
        let (now, wall) = (self.now, WallTime(0));
        let mut world = World { now, wall, files: &mut files, guard: &mut guard };
        act(&mut self.executor, &mut world, &mut self.fx)
    }

    fn say(&mut self, message: Message) {
        let input = Input::Message { from: Place::AppMaster, message };
        self.with(|executor, world, fx| executor.handle(input, world, fx));
    }

    /// Deploys the simple source with this index and its sink, each on one of the executors.
    fn deploy(&mut self, term: u64, number: u64, index: u32, source: ExecutorId, sink: ExecutorId) {
        let placement = vec![(task(0, index), source), (task(1, index), sink)];
        self.place(term, number, placement);
    }

    /// Deploys these tasks.
    fn place(&mut self, term: u64, number: u64, placement: Vec<(TaskId, ExecutorId)>) {
        self.say(self.order(term, number, placement));
    }

    /// The order to deploy these tasks.
    fn order(&self, term: u64, number: u64, placement: Vec<(TaskId, ExecutorId)>) -> Message {
        let partition = |task: TaskId| Partition {
            name: format!("numbers-{}", task.index),
            position: None,
            done: false,
        };
        let new = |task: TaskId| TaskDeployment {
            task,
            in_any_order: false,
            may_write_again: false,
            is_on_probation: false,
            finished: false,
            partitions: Vec::from_iter((task.processor.0 == 0).then(|| partition(task))),
            restore: Vec::new(),
            pending: Vec::new(),
            records: 0,
            quarantined: 0,
        };
        let here = placement.iter().filter(|(_, place)| *place == HERE);
        Message::Deploy(Deployment {
            term: AppTerm(term),
            attempt: attempt(number),
            epoch: Epoch(0),
            key_groups: 16,
            graph: self.graph,
            tasks: here.map(|(task, _)| new(*task)).collect(),
            placement,
            addresses: BTreeMap::new(),
        })
    }

    fn turns(&mut self) -> Vec<Effect> {
        for _ in 0..20 {
            self.with(|executor, world, fx| executor.run(world, fx));
        }
        std::mem::take(&mut self.fx)
    }

    /// Gives the first operator an item of one of its senders, and returns what it sends itself.
    fn receive(&mut self, from: u32, number: u64, item: Item) -> Vec<Item> {
        let channel = ChannelId { edge: 0, from, to: 0 };
        self.say(Message::Item { channel, attempt: attempt(number), item });
        let sent = self.turns().into_iter().filter_map(|effect| match effect {
            Effect::Send { message: Message::Item { item, .. }, .. } => Some(item),
            _ => None,
        });
        sent.collect()
    }

    fn report(&mut self, term: u64) -> Option<Vec<TaskReport>> {
        self.fx.clear();
        self.say(Message::TakeOver { term: AppTerm(term) });
        match self.fx.pop() {
            Some(Effect::Send { message: Message::Report { tasks, .. }, .. }) => Some(tasks),
            _ => None,
        }
    }

    fn run(&mut self, number: u64) {
        self.turns();
        self.say(Message::Run { term: AppTerm(1), attempt: attempt(number) });
    }
}

fn attempts(reports: &[TaskReport]) -> Vec<(TaskId, Attempt)> {
    let mut attempts: Vec<_> = reports.iter().map(|it| (it.task, it.attempt)).collect();
    attempts.sort_unstable();
    attempts
}

#[test]
fn a_region_is_replaced_and_the_others_go_on() {
    let mut rig = Rig::new();
    rig.deploy(1, 1, 0, HERE, HERE);
    rig.deploy(1, 1, 1, HERE, HERE);
    rig.run(1);
    rig.deploy(1, 2, 0, ELSEWHERE, HERE);
    let reports = rig.report(1).expect("it was asked");
    let expected = [(task(0, 1), attempt(1)), (task(1, 0), attempt(2)), (task(1, 1), attempt(1))];
    assert_eq!(attempts(&reports), expected);
    let runs = |report: &&TaskReport| report.phase == TaskPhase::Running;
    assert_eq!(reports.iter().filter(runs).count(), 2);
    // An order that arrives after a later one changes nothing.
    rig.deploy(1, 1, 0, HERE, HERE);
    assert_eq!(attempts(&rig.report(1).expect("it was asked")), expected);
    rig.deploy(1, 3, 0, ELSEWHERE, ELSEWHERE);
    assert_eq!(attempts(&rig.report(1).expect("it was asked")).len(), 2);
}

/// Notes whose turn it is.
#[derive(Default)]
struct Noting(Vec<Option<TaskId>>);

impl Guard for Noting {
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        call();
        Ok(())
    }

    fn turn_of(&mut self, task: Option<TaskId>) {
        self.0.push(task);
    }
}

#[test]
fn the_guard_learns_whose_turn_it_is() {
    let mut rig = Rig::new();
    rig.deploy(1, 1, 0, HERE, HERE);
    rig.run(1);
    let (mut files, mut guard) = (NoFiles, Noting::default());
    let (now, wall) = (Time::ZERO, WallTime(0));
    let mut world = World { now, wall, files: &mut files, guard: &mut guard };
    rig.executor.run(&mut world, &mut rig.fx);
    // A sink makes its output visible outside of its time slice, which may take long, too.
    let message = Message::Committed { term: AppTerm(1), epoch: Epoch(1) };
    let input = Input::Message { from: Place::AppMaster, message };
    rig.executor.handle(input, &mut world, &mut rig.fx);
    // These tasks end here, and drop what they hold.
    let elsewhere = [task(0, 0), task(1, 0)].map(|task| (task, ELSEWHERE));
    let input =
        Input::Message { from: Place::AppMaster, message: rig.order(1, 2, elsewhere.into()) };
    rig.executor.handle(input, &mut world, &mut rig.fx);
    let each = [Some(task(1, 0)), Some(task(0, 0)), None];
    assert_eq!(guard.0, [&each[..], &each, &each[1..]].concat());
}

/// Shows the time that the functions of a job have taken, in microseconds.
struct Timing(Arc<AtomicU64>);

impl Guard for Timing {
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        call();
        Ok(())
    }

    fn now(&self) -> Option<Time> {
        Some(Time(1_000 * self.0.load(Ordering::Relaxed)))
    }
}

#[test]
fn the_time_of_a_turn_counts_for_the_task_that_took_it() {
    let micros = Arc::new(AtomicU64::new(0));
    let mut guard = Timing(Arc::clone(&micros));
    let mut app = App::new("slow", (), Settings { parallelism: 1, key_groups: 16 });
    let numbers = app.source("numbers", Numbers { partitions: 1, len: 10 }).rebalance();
    let slow = numbers.inspect("slow", move |_| {
        micros.fetch_add(700, Ordering::Relaxed);
    });
    slow.sink("copy", epochs());
    let mut rig = Rig::of(app.finish().expect("a job"), Pause::default());
    rig.place(1, 1, [0, 1, 2].map(|processor| (task(processor, 0), HERE)).into());
    rig.run(1);
    assert!(rig.executor.task_figures().values().all(|it| it.busy.is_none()), "no clock");
    let mut files = NoFiles;
    let mut world = World { now: rig.now, wall: WallTime(0), files: &mut files, guard: &mut guard };
    for _ in 0..200 {
        rig.executor.run(&mut world, &mut rig.fx);
    }
    let figures = rig.executor.task_figures();
    let records = figures[&task(1, 0)].records_in;
    let busy = figures.values().map(|it| it.busy.map(|busy| busy.as_micros() as u64));
    assert!(records > 0);
    assert_eq!(busy.collect::<Vec<_>>(), [Some(0), Some(700 * records), Some(0)]);
    assert_eq!(world.wall, WallTime(700 * records as i64));
}

#[test]
fn a_task_waits_while_its_reader_acknowledges_nothing() {
    let mut rig = Rig::new();
    rig.deploy(1, 1, 0, HERE, ELSEWHERE);
    rig.run(1);
    let sends = |fx: Vec<Effect>| {
        let is_item =
            |effect: &Effect| matches!(effect, Effect::Send { message: Message::Item { .. }, .. });
        fx.iter().any(is_item)
    };
    rig.executor.hold_senders_to([ELSEWHERE].into());
    assert!(!sends(rig.turns()));
    rig.executor.hold_senders_to([].into());
    assert!(sends(rig.turns()));
}

#[test]
fn a_slow_task_pauses_within_a_batch_and_goes_on_in_its_next_turn() {
    let (pause, seen) = (Pause::default(), Arc::new(AtomicU64::new(0)));
    let (asked, counted) = (pause.clone(), Arc::clone(&seen));
    let mut app = App::new("slow", (), Settings { parallelism: 1, key_groups: 16 });
    let numbers = app.source("numbers", Numbers { partitions: 1, len: 1 }).rebalance();
    let slow = numbers.inspect("slow", move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
        asked.ask();
    });
    slow.sink("copy", epochs());
    let mut rig = Rig::of(app.finish().expect("a job"), pause);
    let elsewhere = [0, 2].map(|processor| (task(processor, 0), ELSEWHERE));
    rig.place(1, 1, [elsewhere.as_slice(), &[(task(1, 0), HERE)]].concat());
    rig.run(1);
    let mut batch = Batch::default();
    (0..600).for_each(|number| batch.push::<u64>(EventTime::MIN, &number));
    let channel = ChannelId { edge: 0, from: 0, to: 0 };
    rig.say(Message::Item { channel, attempt: attempt(1), item: Item::Batch(batch) });
    // It looks for a pause after each slice of records.
    for expected in [256, 512, 600] {
        let activity = rig.with(|executor, world, fx| executor.run(world, fx));
        assert_eq!((activity, seen.load(Ordering::Relaxed)), (Activity::Busy, expected));
    }
}

/// The only task of a source here, and this number of tasks of each processor behind it elsewhere.
fn with_readers(tasks: u32) -> Vec<(TaskId, ExecutorId)> {
    let readers = (0..tasks).flat_map(|index| [task(1, index), task(2, index)]);
    readers.map(|task| (task, ELSEWHERE)).chain([(task(0, 0), HERE)]).collect()
}

/// Lets a source pause with an epoch, and resume after this time with two readers instead of one.
fn resume_after(rig: &mut Rig, pause: Duration) {
    let source = task(0, 0);
    let start = EpochStart { epoch: Epoch(1), base: None, stop: false };
    rig.say(Message::PauseEpoch { term: AppTerm(1), start, sources: vec![source] });
    rig.turns();
    rig.now = rig.now + pause;
    let (kept, tasks) = ([(source, attempt(1))].into(), vec![1, 2, 2]);
    rig.say(Message::Parallelism { term: AppTerm(1), attempt: attempt(2), tasks, kept });
    let Message::Deploy(mut next) = rig.order(1, 2, with_readers(2)) else { panic!("it is one") };
    next.epoch = Epoch(1);
    rig.say(Message::Deploy(next));
    let message = Message::Ready { task: source, attempt: attempt(2) };
    let ready = Effect::Send { to: Place::AppMaster, message };
    assert_eq!(rig.fx, [ready], "it has nothing to restore");
    rig.run(2);
}

#[test]
fn a_source_that_pauses_goes_on_with_more_readers() {
    let mut app = App::new("more", (), Settings { parallelism: 1, key_groups: 16 });
    let numbers = app.source("numbers", Numbers { partitions: 1, len: 9 }).rebalance();
    numbers.inspect("look", |_| {}).sink("copy", epochs());
    let mut rig = Rig::of(app.finish().expect("a job"), Pause::default());
    rig.place(1, 1, with_readers(1));
    rig.run(1);
    resume_after(&mut rig, seconds(1));
    let mut sent = rig.turns();
    // The source sends a batch, waits, and sends the next one to the other reader.
    rig.now = rig.now + seconds(1);
    sent.append(&mut rig.turns());
    let readers = sent.into_iter().filter_map(|effect| match effect {
        Effect::Send { message: Message::Item { channel, .. }, .. } => Some(channel.to),
        _ => None,
    });
    assert_eq!(readers.collect::<BTreeSet<u32>>(), [0, 1].into());
}

/// Emits a record for each watermark that it gets.
#[derive(Clone)]
struct Times;

impl Operator for Times {
    type In = u64;
    type Out = u64;

    fn on_record(&mut self, _: u64, _: &mut OperatorContext<'_, u64>) {}

    fn on_watermark(&mut self, at: EventTime, cx: &mut OperatorContext<'_, u64>) {
        cx.emit(at.0 as u64);
    }
}

/// Lets an operator pause with an epoch, perhaps get another item, and continue with two senders
/// instead of one. Returns it when it runs again, and whether it had anything to restore.
fn with_more_senders(after_barrier: Option<Item>) -> (Rig, bool) {
    let mut app = App::new("behind", (), Settings { parallelism: 1, key_groups: 16 });
    let numbers = app.source("numbers", Numbers { partitions: 2, len: 9 });
    let times = GraphBuilder::of(&app).processor("times", Times, numbers, Partitioner::Rebalance);
    times.sink("copy", epochs());
    let mut rig = Rig::of(app.finish().expect("a job"), Pause::default());
    let operator = task(1, 0);
    let placement = |senders: u32| {
        let others = (0..senders).map(|index| task(0, index)).chain([task(2, 0)]);
        others.map(|task| (task, ELSEWHERE)).chain([(operator, HERE)]).collect()
    };
    rig.place(1, 1, placement(1));
    rig.run(1);
    let start = EpochStart { epoch: Epoch(1), base: None, stop: true };
    let barrier =
        Item::Barrier(Barrier { start, records: 0, born: WallTime(0), is_backlog: false });
    rig.receive(0, 1, Item::Watermark(EventTime(5)));
    let channel = ChannelId { edge: 0, from: 0, to: 0 };
    rig.say(Message::Item { channel, attempt: attempt(1), item: barrier });
    for effect in rig.turns() {
        if let Effect::Store { token, .. } = effect {
            let stored = Input::Stored { token, reply: StoreReply::Done };
            rig.with(|executor, world, fx| executor.handle(stored, world, fx));
        }
    }
    rig.say(Message::Committed { term: AppTerm(1), epoch: Epoch(1) });
    rig.turns();
    if let Some(item) = after_barrier {
        rig.receive(0, 1, item);
    }
    let (kept, tasks) = ([(operator, attempt(1))].into(), vec![2, 1, 1]);
    rig.say(Message::Parallelism { term: AppTerm(1), attempt: attempt(2), tasks, kept });
    let Message::Deploy(mut next) = rig.order(1, 2, placement(2)) else { panic!("it is one") };
    next.epoch = Epoch(1);
    rig.say(Message::Deploy(next));
    // Only a task that continues is ready before its first time slice.
    let is_restored = rig.fx.is_empty();
    rig.run(2);
    (rig, is_restored)
}

#[test]
fn an_operator_that_goes_on_follows_its_slowest_sender_even_behind_its_earlier_time() {
    let (mut rig, is_restored) = with_more_senders(None);
    assert!(!is_restored);
    let watermark = |at| Item::Watermark(EventTime(at));
    assert_eq!(rig.receive(0, 2, watermark(9)), [], "the other one may be behind");
    // It was at 5. It may hold records until their time has come, so it hears each watermark first.
    for at in [3, 7] {
        let sent = rig.receive(1, 2, watermark(at));
        assert!(matches!(&sent[..], [Item::Batch(_), last] if *last == watermark(at)), "{sent:?}");
    }
}

#[test]
fn an_operator_that_has_read_behind_the_last_barrier_is_restored() {
    for item in [Item::Watermark(EventTime(6)), Item::End] {
        assert!(with_more_senders(Some(item.clone())).1, "{item:?}");
    }
}

#[test]
fn a_pause_of_a_source_is_not_the_silence_of_its_partitions() {
    let mut app = App::new("silent", (), Settings { parallelism: 1, key_groups: 16 });
    let numbers = app.source("numbers", Numbers { partitions: 5, len: 9 });
    let numbers = numbers.watermarks(Watermarks::monotonic().idle_after(seconds(1))).rebalance();
    numbers.inspect("look", |_| {}).sink("copy", epochs());
    let mut rig = Rig::of(app.finish().expect("a job"), Pause::default());
    let Message::Deploy(mut first) = rig.order(1, 1, with_readers(1)) else { panic!("it is one") };
    let partition =
        |number| Partition { name: format!("numbers-{number}"), position: None, done: false };
    first.tasks[0].partitions = (0..5).map(partition).collect();
    rig.say(Message::Deploy(first));
    rig.run(1);
    rig.turns();
    resume_after(&mut rig, seconds(10));
    // It reads four records, each from another partition, and then waits.
    rig.turns();
    let figures = rig.executor.task_figures().remove(&task(0, 0)).expect("it runs here");
    let idle = figures.connector.into_iter().find(|it| it.name == IDLE_PARTITIONS);
    assert_eq!(idle.map(|it| it.value), Some(0));
}

#[test]
fn only_the_tasks_of_an_attempt_are_let_run() {
    let mut rig = Rig::new();
    rig.deploy(1, 1, 0, HERE, HERE);
    rig.deploy(1, 2, 1, HERE, HERE);
    rig.run(2);
    let reports = rig.report(1).expect("it was asked");
    for report in reports {
        let runs = report.phase == TaskPhase::Running;
        assert_eq!(runs, report.attempt == attempt(2), "{report:?}");
    }
}

#[test]
fn an_app_master_of_a_lower_term_is_refused() {
    let mut rig = Rig::new();
    rig.deploy(1, 1, 0, HERE, HERE);
    assert!(rig.report(3).is_some());
    assert!(rig.report(2).is_none());
    rig.deploy(2, 9, 0, ELSEWHERE, ELSEWHERE);
    rig.say(Message::Shutdown { term: AppTerm(2) });
    assert!(!rig.executor.is_stopped());
    assert_eq!(rig.report(3).expect("it was asked").len(), 2);
    rig.say(Message::Shutdown { term: AppTerm(3) });
    assert!(rig.executor.is_stopped());
}

#[test]
fn an_app_master_with_another_graph_is_told_so_and_nothing_runs() {
    let mut rig = Rig::new();
    rig.graph = Some(7);
    rig.deploy(1, 1, 0, HERE, HERE);
    let told = rig.fx.iter().find_map(|effect| match effect {
        Effect::Send { to: Place::AppMaster, message: Message::Failed { attempt, reason, .. } } => {
            Some((*attempt, reason.clone()))
        }
        _ => None,
    });
    let (of, reason) = told.expect("the app master hears of it");
    assert_eq!(of, attempt(1));
    assert!(reason.contains("another graph") && reason.contains("HashMap"), "{reason}");
    assert!(rig.executor.is_stopped() && rig.executor.task_count() == 0);
}

#[test]
fn an_executor_whose_memory_is_used_up_says_how_a_job_with_state_goes_on() {
    let mut rig = Rig::within(1, job(Numbers { partitions: 1, len: 9 }), Pause::default());
    rig.deploy(1, 1, 0, ELSEWHERE, HERE);
    let mut batch = Batch::default();
    batch.push::<u64>(EventTime::MIN, &7);
    let channel = ChannelId { edge: 0, from: 0, to: 0 };
    rig.say(Message::Item { channel, attempt: attempt(1), item: Item::Batch(batch) });
    // It looks at its memory only in some of the rounds.
    rig.with(|executor, _, fx| (0..1_000).for_each(|_| executor.end_round(fx)));
    assert!(rig.executor.is_stopped());
    let reason = rig.fx.iter().find_map(|effect| match effect {
        Effect::Send { message: Message::Failed { reason, .. }, .. } => Some(reason.as_str()),
        _ => None,
    });
    let reason = reason.expect("the app master hears of it");
    for advice in ["--memory", "`gear-node submit --continue`", "`gear-node scale`"] {
        assert!(reason.contains(advice), "{reason}");
    }
}

#[test]
fn items_and_credits_of_another_attempt_are_nobodys() {
    let mut rig = Rig::new();
    rig.deploy(1, 1, 0, HERE, ELSEWHERE);
    rig.run(1);
    let channel = ChannelId { edge: 0, from: 0, to: 0 };
    let sent = |fx: Vec<Effect>| {
        let is_item =
            |effect: &&Effect| matches!(effect, Effect::Send { message: Message::Item { .. }, .. });
        fx.iter().filter(is_item).count()
    };
    assert!(sent(rig.turns()) > 0);
    rig.deploy(1, 2, 0, HERE, ELSEWHERE);
    rig.run(2);
    // This would be more credit than the window.
    let buffer = Vec::new();
    rig.say(Message::Credit { channel, attempt: attempt(1), bytes: 1 << 30, buffer });
    assert!(sent(rig.turns()) > 0);
    // The end of its stream would end the sink.
    rig.deploy(1, 3, 0, ELSEWHERE, HERE);
    rig.run(3);
    let item = |number| Message::Item { channel, attempt: attempt(number), item: Item::End };
    rig.say(item(2));
    rig.turns();
    let phase = |rig: &mut Rig| rig.report(1).expect("it was asked")[0].phase.clone();
    assert_eq!(phase(&mut rig), TaskPhase::Running);
    rig.say(item(3));
    rig.turns();
    assert_eq!(phase(&mut rig), TaskPhase::Ended);
}

#[test]
fn answers_to_an_earlier_attempt_are_nobodys() {
    let mut rig = Rig::new();
    rig.deploy(1, 1, 0, ELSEWHERE, HERE);
    let before = store_tokens(&mut rig, 1);
    rig.deploy(1, 2, 0, ELSEWHERE, HERE);
    let after = store_tokens(&mut rig, 2);
    assert!(before.iter().all(|token| !after.contains(token)), "{before:?} {after:?}");
    for token in before {
        let reply = StoreReply::Failed { reason: "late".into(), retriable: false };
        rig.with(|executor, world, fx| {
            executor.handle(Input::Stored { token, reply }, world, fx);
        });
    }
    let reports = rig.report(1).expect("it was asked");
    assert!(!matches!(reports[0].phase, TaskPhase::Failed { .. }), "{reports:?}");
}

/// The tokens of the last requests that a sink's task has sent to the disk or the store.
fn store_tokens(rig: &mut Rig, number: u64) -> Vec<Token> {
    rig.run(number);
    let channel = ChannelId { edge: 0, from: 0, to: 0 };
    let mut batch = Batch::default();
    batch.push::<u64>(EventTime::MIN, &7);
    for item in [Item::Batch(batch), Item::End] {
        rig.say(Message::Item { channel, attempt: attempt(number), item });
    }
    let tokens = rig.turns().into_iter().filter_map(|effect| match effect {
        Effect::Store { token, request: StoreRequest::Put { .. } } => Some(token),
        Effect::Io { token, .. } => Some(token),
        _ => None,
    });
    let tokens: Vec<_> = tokens.collect();
    assert!(!tokens.is_empty());
    tokens
}
