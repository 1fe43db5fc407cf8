//! What waits between tasks takes a bounded part of the memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use gear_core::api::files::{Files, NoFiles};
use gear_core::api::sink::{Sink, SinkConnector, SinkContext, SinkTask};
use gear_core::api::source::{Advance, Source, SourceConnector, SourceContext};
use gear_core::api::{Record, Ref};
use gear_core::common::limits::{
    BATCH_BYTES, CHANNEL_WINDOW_BYTES, KEY_GROUPS_DEFAULT, WAITING_ROOM_BYTES,
};
use gear_core::dataplane::executor::{Activity, Executor, Program};
use gear_core::dataplane::flow::batch::Batch;
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::dataplane::task::World;
use gear_core::dsl::{App, Job, Settings, Stream};
use gear_core::effect::{Effect, IoError, Place};
use gear_core::id::{AppTerm, Attempt, Epoch, ExecutorId, TaskId};
use gear_core::protocol::control::Address;
use gear_core::protocol::message::{
    Deployment, EpochStart, Input, Item, Message, Partition, Pending, TaskDeployment,
};
use gear_core::time::{EventTime, Time, WallTime};

use crate::rig::{Catch, Plane, drain, options};

const HERE: ExecutorId = ExecutorId(0);
const ELSEWHERE: ExecutorId = ExecutorId(1);
const TERM: AppTerm = AppTerm(1);
const ATTEMPT: Attempt = Attempt(1);
const SOURCES: u32 = 4;
/// Records of each source, 24 MB from all of them.
const RECORDS: u64 = 30_000;
const RECORD_BYTES: usize = 200;
/// Less than all records need.
const MEMORY: usize = 16 << 20;

/// Records for each reader in turn.
struct Numbers {
    readers: u32,
}

struct Reader {
    readers: u32,
    left: u64,
    record: Vec<u8>,
}

impl SourceConnector for Numbers {
    type Source = Reader;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(vec!["numbers".to_owned()])
    }

    fn source(&self) -> Reader {
        Reader { readers: self.readers, left: RECORDS, record: vec![0; RECORD_BYTES] }
    }
}

impl Source for Reader {
    type Out = Ref<[u8]>;

    fn open(&mut self, _: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        Ok(())
    }

    fn advance(&mut self, _: &mut SourceContext<'_>) -> Result<Advance, String> {
        if self.left == 0 {
            return Ok(Advance::End);
        }
        self.left -= 1;
        self.record[0] = (self.left % u64::from(self.readers)) as u8;
        Ok(Advance::Record)
    }

    fn current(&self) -> (Meta, <Ref<[u8]> as Record>::View<'_>) {
        (Meta { at: EventTime::MIN, partition: 0 }, self.record.as_slice())
    }

    fn positions(&self) -> Vec<Partition> {
        Vec::new()
    }
}

/// A sink that takes nothing before it is opened, and then counts.
#[derive(Clone, Default)]
struct Gate {
    is_open: Arc<AtomicBool>,
    taken: Arc<AtomicU64>,
}

impl SinkConnector for Gate {
    type Sink = Self;

    fn sink(&self, _: &SinkTask) -> Self {
        self.clone()
    }

    fn transactional(&self) -> bool {
        false
    }
}

impl Sink for Gate {
    type In = Ref<[u8]>;

    fn open(&mut self, _: &[Pending], _: &mut SinkContext<'_>) -> Result<(), String> {
        Ok(())
    }

    fn has_room(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }

    fn write(
        &mut self,
        _: Meta,
        _: <Ref<[u8]> as Record>::View<'_>,
        _: &mut SinkContext<'_>,
    ) -> Result<(), String> {
        self.taken.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn prepare(&mut self, _: Epoch, _: bool, _: &mut SinkContext<'_>) -> Result<Vec<u8>, String> {
        Ok(Vec::new())
    }

    fn commit(&mut self, _: Epoch, _: &mut SinkContext<'_>) -> Result<(), String> {
        Ok(())
    }
}

/// The sources deal their records to slow tasks. With `detour`, each record also reaches one of
/// them through another task.
fn job(gate: &Gate, readers: u32, detour: bool) -> Job {
    let settings = Settings { parallelism: readers, key_groups: KEY_GROUPS_DEFAULT };
    let mut app = App::new("memory", (), settings);
    let numbers = app.source("numbers", Numbers { readers }).set_parallelism(SOURCES);
    let dealt = numbers.partition_by("deal", |record, _| usize::from(record[0]));
    if detour {
        let passed = dealt.clone().filter("pass", |_| true);
        let again = passed.partition_by("again", |record, _| usize::from(record[0]));
        dealt.union("both", again).sink("slow", gate.clone());
    } else {
        dealt.sink("slow", gate.clone());
    }
    app.finish().expect("a job")
}

/// An executor with a store.
struct Process {
    executor: Executor,
    tasks: Vec<TaskId>,
    store: BTreeMap<String, Vec<u8>>,
    /// The parts of epochs that are stored.
    stored: BTreeSet<(TaskId, Epoch)>,
    /// Bytes of records that were sent to other executors.
    sent: usize,
    /// Watermarks that were sent to other executors.
    watermarks: usize,
}

impl Process {
    /// Runs the sources of a job here, and all other tasks at `place`. The tasks of an executor can
    /// hold `memory` bytes.
    fn new(memory: usize, job: Job, place: ExecutorId, is_cluster: bool) -> Self {
        Self::with(0, memory, job, place, is_cluster)
    }

    /// The same with another processor than the sources.
    fn with(processor: u32, memory: usize, job: Job, place: ExecutorId, is_cluster: bool) -> Self {
        let tasks: Vec<TaskId> = job.graph.tasks().collect();
        let program =
            Program { graph: job.graph, factories: job.factories, options: options(true) };
        let mut process = Self {
            executor: Executor::new(HERE, Arc::new(program), memory),
            tasks,
            store: BTreeMap::new(),
            stored: BTreeSet::new(),
            sent: 0,
            watermarks: 0,
        };
        let placed =
            |task: &TaskId| (*task, if task.processor.0 == processor { HERE } else { place });
        let placement: Vec<_> = process.tasks.iter().map(placed).collect();
        let here = placement.iter().filter(|(_, place)| *place == HERE);
        let deployment = Deployment {
            term: TERM,
            attempt: ATTEMPT,
            epoch: Epoch(0),
            key_groups: KEY_GROUPS_DEFAULT,
            graph: None,
            tasks: here.map(|(task, _)| new(*task)).collect(),
            placement,
            addresses: is_cluster.then(|| (place, Address::default())).into_iter().collect(),
        };
        process.say(Message::Deploy(deployment));
        process.settle();
        process.say(Message::Run { term: TERM, attempt: ATTEMPT });
        process
    }

    fn say(&mut self, message: Message) {
        self.hear(Input::Message { from: Place::AppMaster, message });
    }

    fn hear(&mut self, input: Input) {
        let (mut files, mut fx) = (NoFiles, Vec::new());
        let (now, wall) = (Time::ZERO, WallTime(0));
        let mut world = World { now, wall, files: &mut files, guard: &mut Catch };
        self.executor.handle(input, &mut world, &mut fx);
        self.perform(fx);
    }

    /// Gives each task a time slice; false if all of them wait.
    fn turn(&mut self) -> bool {
        let (mut files, mut fx) = (NoFiles, Vec::new());
        let (now, wall) = (Time::ZERO, WallTime(0));
        let mut world = World { now, wall, files: &mut files, guard: &mut Catch };
        let activity = self.executor.run(&mut world, &mut fx);
        let is_busy = activity == Activity::Busy || !fx.is_empty();
        self.perform(fx);
        is_busy
    }

    fn settle(&mut self) {
        while self.turn() {}
    }

    fn start_epoch(&mut self, epoch: u64) {
        let start = EpochStart { epoch: Epoch(epoch), base: None, stop: false };
        self.say(Message::StartEpoch { term: TERM, start });
    }

    fn perform(&mut self, fx: Vec<Effect>) {
        for effect in fx {
            match effect {
                Effect::Store { token, request } => {
                    let reply = request.perform(&mut self.store);
                    self.hear(Input::Stored { token, reply });
                }
                Effect::Send { message, .. } => match message {
                    Message::Item { item: Item::Batch(batch), .. } => self.sent += batch.len(),
                    Message::Item { item: Item::Watermark(_), .. } => self.watermarks += 1,
                    Message::Snapshot { task, epoch, .. } => {
                        self.stored.insert((task, epoch));
                    }
                    Message::Failed { reason, .. } | Message::FailedForGood { reason, .. } => {
                        panic!("{reason}")
                    }
                    _ => {}
                },
                Effect::Io { .. } | Effect::Notice(_) => {}
            }
        }
    }

    /// Lets the executor look at its memory, which it does only in some of its rounds.
    fn check_memory(&mut self) {
        let mut fx = Vec::new();
        (0..100).for_each(|_| self.executor.end_round(&mut fx));
        self.perform(fx);
    }
}

fn new(task: TaskId) -> TaskDeployment {
    TaskDeployment {
        task,
        in_any_order: false,
        may_write_again: false,
        is_on_probation: false,
        finished: false,
        partitions: Vec::new(),
        restore: Vec::new(),
        pending: Vec::new(),
        records: 0,
        quarantined: 0,
    }
}

#[test]
fn two_hundred_slow_tasks_make_their_sources_wait_and_do_not_use_up_the_memory() {
    let gate = Gate::default();
    let mut process = Process::new(MEMORY, job(&gate, 200, false), HERE, false);
    process.settle();
    process.check_memory();
    // The sources begin the epoch when they have room again.
    process.start_epoch(1);
    process.settle();
    assert_eq!((gate.taken.load(Ordering::Relaxed), process.stored.len()), (0, 0));
    gate.is_open.store(true, Ordering::Relaxed);
    process.settle();
    process.check_memory();
    assert_eq!(gate.taken.load(Ordering::Relaxed), u64::from(SOURCES) * RECORDS);
    assert_eq!(process.stored.len(), process.tasks.len(), "the epoch has passed all tasks");
}

#[test]
fn epochs_pass_small_windows_also_if_barriers_take_ways_of_different_length() {
    let gate = Gate::default();
    let mut process = Process::new(MEMORY, job(&gate, 20, true), HERE, false);
    process.settle();
    gate.is_open.store(true, Ordering::Relaxed);
    for epoch in 1..=3 {
        process.start_epoch(epoch);
        for _ in 0..5 {
            process.turn();
        }
    }
    process.settle();
    assert_eq!(gate.taken.load(Ordering::Relaxed), 2 * u64::from(SOURCES) * RECORDS);
    assert_eq!(process.stored.len(), 3 * process.tasks.len());
}

#[test]
fn a_source_sends_less_to_many_readers_on_other_threads() {
    let sent = |is_cluster| {
        let job = job(&Gate::default(), 200, false);
        let mut process = Process::new(MEMORY, job, ELSEWHERE, is_cluster);
        process.settle();
        process.sent
    };
    let all = SOURCES as usize * RECORDS as usize * RECORD_BYTES;
    let on_threads = sent(false);
    assert!((1..MEMORY / 2).contains(&on_threads), "{on_threads} bytes wait");
    // Between processes, the link gives credit.
    assert!(sent(true) >= all);
}

#[test]
fn a_few_readers_have_the_usual_window() {
    for place in [HERE, ELSEWHERE] {
        let job = job(&Gate::default(), 1, false);
        let mut process = Process::new(1 << 30, job, place, false);
        let credits = process.executor.figures().into_iter();
        let credits: Vec<_> = credits.filter_map(|(_, figures)| figures.credit_bytes).collect();
        assert_eq!(credits, [CHANNEL_WINDOW_BYTES as u64; SOURCES as usize]);
    }
}

#[test]
fn batches_with_few_records_give_back_their_room_while_they_wait() {
    let plane = Plane::of(false, |numbers: Stream<u64>| {
        numbers.map("m", |number| number).sink("out", drain());
    });
    let mut rig = plane.task("m", 1);
    for number in 0..1_000 {
        let mut batch = Batch::new(Vec::with_capacity(BATCH_BYTES), false);
        batch.push::<u64>(EventTime::MIN, &number);
        rig.item(0, Item::Batch(batch));
    }
    let waiting = rig.task.figures().queue_bytes;
    assert!(waiting < 2 * WAITING_ROOM_BYTES as u64, "{waiting} bytes for 1,000 numbers");
    rig.settle();
    let numbers = rig.records::<u64>(0).into_iter().map(|(_, number)| number);
    assert!(numbers.eq(0..1_000));
}

#[test]
fn a_task_with_many_inputs_takes_their_small_items_in_few_turns() {
    const READERS: u32 = 200;
    let gate = Gate::default();
    gate.is_open.store(true, Ordering::Relaxed);
    let mut process = Process::new(0, job(&gate, READERS, true), HERE, false);
    process.start_epoch(1);
    let rounds = (0..).take_while(|_| process.turn()).count();
    assert_eq!(gate.taken.load(Ordering::Relaxed), 2 * u64::from(SOURCES) * RECORDS);
    assert_eq!(process.stored.len(), process.tasks.len(), "the epoch has passed all tasks");
    // Each sink gets a barrier and the end of the stream over each of its inputs.
    assert!(rounds < READERS as usize / 2, "{rounds} rounds");
}

#[test]
fn a_task_sends_one_watermark_in_a_turn_to_each_of_many_readers() {
    const READERS: u32 = 200;
    let settings = Settings { parallelism: READERS, key_groups: KEY_GROUPS_DEFAULT };
    let mut app = App::new("memory", (), settings);
    let numbers = app.source("numbers", Numbers { readers: READERS }).set_parallelism(1);
    let passed = numbers.rebalance().filter("pass", |_| true).set_parallelism(1);
    passed.partition_by("deal", |record, _| usize::from(record[0])).sink("out", Gate::default());
    let job = app.finish().expect("a job");
    let channel = job.graph.channels().next().expect("the source has one");
    let middle = job.graph.edges[channel.edge as usize].to;
    let mut process = Process::with(middle.0, 0, job, ELSEWHERE, true);
    for at in 1..=500 {
        let item = Item::Watermark(EventTime(at));
        process.say(Message::Item { channel, attempt: ATTEMPT, item });
    }
    process.turn();
    // They need no credit, and the driver sees only between two time slices that a link is crowded.
    assert_eq!(process.watermarks, READERS as usize);
    process.settle();
    assert_eq!(process.watermarks, 500 * READERS as usize);
}
