//! One task of a job with everything around it: its channels, the store, and its app master.

use std::any::Any;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;

use gear_core::api::files::{FileInfo, Files, NoFiles};
use gear_core::api::sink::{Sink, SinkConnector, SinkContext, SinkTask};
use gear_core::api::source::{Advance, Source, SourceConnector, SourceContext};
use gear_core::api::{Owned, Record};
use gear_core::clock::Watermarks;
use gear_core::common::dag::Kind;
use gear_core::common::limits::KEY_GROUPS_DEFAULT;
use gear_core::dataplane::flow::batch::Batch;
use gear_core::dataplane::flow::chain::push::{Guard, Meta, Quarantined};
use gear_core::dataplane::flow::logic::TaskInfo;
use gear_core::dataplane::flow::outputs::{OutputEdge, Outputs};
use gear_core::dataplane::task::{
    QuarantineGroup, QuarantinePolicy, StepOutcome, Task, TaskOptions, TaskParts, World,
    decode_quarantine,
};
use gear_core::dsl::{App, Job, Settings, Stream};
use gear_core::effect::StoreRequest::{self, Get, ReadRanges};
use gear_core::effect::{Effect, IoError, IoRequest, StoreReply};
use gear_core::id::{Attempt, ChannelId, Epoch, TaskId, Token};
use gear_core::protocol::message::{
    Barrier, EpochStart, ErrorKind, Item, Message, Partition, Pending, TaskDeployment, TaskSnapshot,
};
use gear_core::time::{Duration, EventTime, Time, WallTime};

use crate::large::store::Lent;

/// More time slices than any task should need in the time of a test.
const TURNS_MAX: u32 = 10_000;

thread_local! {
    static GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Catches panics without printing them.
pub(crate) struct Catch;

impl Guard for Catch {
    fn blocking_ranges(&self) -> Option<std::sync::Arc<dyn gear_core::request::BlockingRanges>> {
        Some(std::sync::Arc::new(Lent))
    }

    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            let loud = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |info| {
                if !GUARDED.get() {
                    loud(info);
                }
            }));
        });
        let outer = GUARDED.replace(true);
        let result = catch_unwind(AssertUnwindSafe(call));
        GUARDED.set(outer);
        result.map_err(|panic| text(panic.as_ref()))
    }
}

fn text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default()
}

/// No files, and until when a source has to pause.
struct Pausing(Option<Time>);

impl Files for Pausing {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        NoFiles.list(pattern)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        NoFiles.stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        NoFiles.read_at(path, offset, buffer)
    }

    fn pauses_until(&self) -> Option<Time> {
        self.0
    }
}

/// A source that is never read, for its type.
pub(crate) struct Nothing<T> {
    is_endless: bool,
    has_event_time: bool,
    types: PhantomData<fn() -> T>,
}

/// Its source.
pub(crate) struct NothingSource<T>(PhantomData<fn() -> T>);

pub(crate) fn nothing<T>() -> Nothing<T> {
    Nothing { is_endless: false, has_event_time: true, types: PhantomData }
}

/// A source that is never read, and says that its input grows without end.
pub(crate) fn endless<T>() -> Nothing<T> {
    Nothing { is_endless: true, ..nothing() }
}

/// A source that is never read, and says that its records have no event time.
pub(crate) fn timeless<T>() -> Nothing<T> {
    Nothing { has_event_time: false, ..nothing() }
}

impl<T: Record> SourceConnector for Nothing<T> {
    type Source = NothingSource<T>;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(vec!["nothing".to_owned()])
    }

    fn source(&self) -> NothingSource<T> {
        NothingSource(PhantomData)
    }

    fn discovers(&self) -> bool {
        self.is_endless
    }

    fn has_event_time(&self) -> bool {
        self.has_event_time
    }
}

impl<T: Record> Source for NothingSource<T> {
    type Out = T;

    fn open(&mut self, _: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        Ok(())
    }

    fn advance(&mut self, _: &mut SourceContext<'_>) -> Result<Advance, String> {
        Ok(Advance::End)
    }

    fn current(&self) -> (Meta, T::View<'_>) {
        unreachable!("it has no record")
    }

    fn positions(&self) -> Vec<Partition> {
        Vec::new()
    }
}

/// A sink that drops everything.
pub(crate) struct Drain<T>(PhantomData<fn() -> T>, bool);

/// Its writer.
pub(crate) struct DrainSink<T>(PhantomData<fn() -> T>);

pub(crate) fn drain<T>() -> Drain<T> {
    Drain(PhantomData, false)
}

/// The same as a sink that keeps the last record of each key.
pub(crate) fn upsert<T>() -> Drain<T> {
    Drain(PhantomData, true)
}

impl<T: Record> SinkConnector for Drain<T> {
    type Sink = DrainSink<T>;

    fn sink(&self, _: &SinkTask) -> DrainSink<T> {
        DrainSink(PhantomData)
    }

    fn needs_order(&self) -> bool {
        self.1
    }

    fn transactional(&self) -> bool {
        false
    }
}

impl<T: Record> Sink for DrainSink<T> {
    type In = T;

    fn open(&mut self, _: &[Pending], _: &mut SinkContext<'_>) -> Result<(), String> {
        Ok(())
    }

    fn write(&mut self, _: Meta, _: T::View<'_>, _: &mut SinkContext<'_>) -> Result<(), String> {
        Ok(())
    }

    fn prepare(&mut self, _: Epoch, _: bool, _: &mut SinkContext<'_>) -> Result<Vec<u8>, String> {
        Ok(Vec::new())
    }

    fn commit(&mut self, _: Epoch, _: &mut SinkContext<'_>) -> Result<(), String> {
        Ok(())
    }
}

/// A job of which single tasks are run.
pub(crate) struct Plane {
    pub(crate) job: Job,
}

impl Plane {
    /// The job that `build` makes of a stream; with event times if `timed`.
    pub(crate) fn of<T: Record>(timed: bool, build: impl FnOnce(Stream<T>)) -> Self {
        Self::with(1, timed, build)
    }

    /// The same, with `parallelism` tasks of each processor.
    pub(crate) fn with<T: Record>(
        parallelism: u32,
        timed: bool,
        build: impl FnOnce(Stream<T>),
    ) -> Self {
        let settings = Settings { parallelism, key_groups: KEY_GROUPS_DEFAULT };
        let mut app = App::new("plane", (), settings);
        let source = app.source("source", nothing::<T>());
        if timed {
            build(source.watermarks(Watermarks::monotonic()).rebalance());
        } else {
            build(source.rebalance());
        }
        match app.finish() {
            Ok(job) => Self { job },
            Err(errors) => panic!("{errors:?}"),
        }
    }

    /// The only task of a processor, with `channels` input channels.
    pub(crate) fn task(&self, uid: &str, channels: u32) -> Rig {
        self.start(uid, channels, Restore::default())
    }

    /// The only task of a processor, restored from a snapshot.
    pub(crate) fn start(&self, uid: &str, channels: u32, restore: Restore) -> Rig {
        self.start_one_of(uid, 0, 1, channels, restore)
    }

    /// The task `index` of `parallelism` tasks of a processor, restored from a snapshot.
    pub(crate) fn start_one_of(
        &self,
        uid: &str,
        index: u32,
        parallelism: u32,
        channels: u32,
        restore: Restore,
    ) -> Rig {
        let graph = &self.job.graph;
        let processor = graph.find(uid).unwrap_or_else(|| panic!("no {uid} in {graph:?}"));
        let ports = graph.processors[processor.0 as usize].outputs.len();
        let mut outputs = vec![(false, Vec::new()); ports];
        let mut ports_of_edges = BTreeMap::new();
        for (number, edge) in graph.outputs_of(processor) {
            let channels = (0..graph.processors[edge.to.0 as usize].parallelism)
                .map(|to| ChannelId { edge: number, from: index, to })
                .collect();
            ports_of_edges.insert(number, edge.output as usize);
            let (timed, edges) = &mut outputs[edge.output as usize];
            *timed |= edge.timed;
            edges.push(OutputEdge { partitioner: edge.partitioner.clone(), channels });
        }
        let info = TaskInfo {
            app: "rig".to_owned(),
            task: TaskId { processor, index },
            uid: uid.to_owned(),
            parallelism,
            key_groups: graph.key_groups,
            attempt: Attempt(1),
        };
        let parts = TaskParts {
            logic: (self.job.factories[processor.0 as usize])(&info, Outputs::new(outputs)),
            options: restore.options,
            inputs: (0..channels)
                .map(|from| (ChannelId { edge: u32::MAX, from, to: index }, 0))
                .collect(),
            is_sink: graph.processors[processor.0 as usize].kind == Kind::Sink,
            store_prefix: format!("{uid}-{index}/{}", restore.epoch),
            tokens: 0,
            info,
        };
        let deployment = TaskDeployment {
            task: TaskId { processor, index },
            in_any_order: false,
            may_write_again: false,
            is_on_probation: false,
            finished: false,
            partitions: restore.partitions,
            restore: restore.snapshots.into_iter().map(|snapshot| snapshot.chain).collect(),
            pending: restore.pending,
            records: 0,
            quarantined: 0,
        };
        let mut rig = Rig {
            task: Task::new(parts, deployment, Epoch(restore.epoch)),
            ports_of_edges,
            sent: vec![0; channels as usize],
            now: Time::ZERO,
            wall: restore.wall,
            out: Vec::new(),
            store: restore.store,
            deleted: BTreeMap::new(),
            snapshots: BTreeMap::new(),
            finished: None,
            failed: None,
            failed_for_good: None,
            refused: Vec::new(),
            hold_credit: false,
            held: Vec::new(),
            asked: Vec::new(),
            visible: Vec::new(),
            refuses: 0,
            unread: 0,
            delayed: None,
            pauses_until: None,
            notices: Vec::new(),
        };
        rig.settle();
        rig
    }
}

/// What a task is restored from.
pub(crate) struct Restore {
    pub(crate) epoch: u64,
    pub(crate) snapshots: Vec<TaskSnapshot>,
    pub(crate) store: BTreeMap<String, Vec<u8>>,
    pub(crate) options: TaskOptions,
    pub(crate) pending: Vec<Pending>,
    /// What a source reads.
    pub(crate) partitions: Vec<Partition>,
    /// The wall-clock time at the start.
    pub(crate) wall: WallTime,
}

impl Default for Restore {
    fn default() -> Self {
        let (snapshots, store) = (Vec::new(), BTreeMap::new());
        let (pending, partitions) = (Vec::new(), Vec::new());
        let (options, wall) = (options(true), WallTime(0));
        Self { epoch: 0, snapshots, store, options, pending, partitions, wall }
    }
}

/// A task and its surroundings.
pub(crate) struct Rig {
    pub(crate) task: Task<crate::large::Rigged>,
    ports_of_edges: BTreeMap<u32, usize>,
    sent: Vec<u64>,
    pub(crate) now: Time,
    pub(crate) wall: WallTime,
    /// What the task has sent, by channel.
    pub(crate) out: Vec<(ChannelId, Item)>,
    pub(crate) store: BTreeMap<String, Vec<u8>>,
    /// What the task has deleted from the store.
    pub(crate) deleted: BTreeMap<String, Vec<u8>>,
    pub(crate) snapshots: BTreeMap<u64, TaskSnapshot>,
    pub(crate) finished: Option<TaskSnapshot>,
    pub(crate) failed: Option<String>,
    /// Why it has failed, if no later try can succeed.
    pub(crate) failed_for_good: Option<String>,
    /// Objects of the quarantine that came too late.
    pub(crate) refused: Vec<String>,
    /// Nothing downstream reads what was sent.
    pub(crate) hold_credit: bool,
    held: Vec<(usize, u64)>,
    /// Requests of the sink without an answer.
    pub(crate) asked: Vec<(Token, IoRequest)>,
    /// Epochs that the sink has made visible.
    pub(crate) visible: Vec<u64>,
    /// How many writes the store will refuse.
    pub(crate) refuses: u32,
    /// How many reads the store will refuse.
    pub(crate) unread: u32,
    /// If set, requests to the store wait here for [`Self::round_trip`].
    delayed: Option<Vec<(Token, StoreRequest)>>,
    /// Until when the driver lets the source read nothing.
    pub(crate) pauses_until: Option<Time>,
    /// What the task has told its user.
    pub(crate) notices: Vec<String>,
}

impl Rig {
    /// Puts records into a channel.
    pub(crate) fn batch<T: Owned>(&mut self, channel: u32, records: &[(i64, T)]) {
        let mut batch = Batch::new(Vec::new(), true);
        for (at, record) in records {
            batch.push::<T>(EventTime(*at), record);
        }
        self.sent[channel as usize] += records.len() as u64;
        self.item(channel, Item::Batch(batch));
    }

    /// True for a source whose partitions are all idle.
    pub(crate) fn is_idle(&mut self) -> bool {
        self.task.connector_figures().iter().any(|it| it.name == gear_core::api::source::IDLE)
    }

    pub(crate) fn watermark(&mut self, channel: u32, at: i64) {
        self.item(channel, Item::Watermark(EventTime(at)));
    }

    /// Without a base, the snapshot is a full one if those before it have been written.
    pub(crate) fn barrier(&mut self, channel: u32, epoch: u64, base: Option<u64>) {
        if base.is_none() {
            self.task.forget_snapshots();
        }
        self.mark(channel, EpochStart { epoch: Epoch(epoch), base: base.map(Epoch), stop: false });
        self.sent[channel as usize] = 0;
    }

    pub(crate) fn stop(&mut self, channel: u32, epoch: u64) {
        self.mark(channel, EpochStart { epoch: Epoch(epoch), base: None, stop: true });
    }

    fn mark(&mut self, channel: u32, start: EpochStart) {
        let (records, born) = (self.sent[channel as usize], WallTime(0));
        self.item(channel, Item::Barrier(Barrier { start, records, born, is_backlog: false }));
    }

    pub(crate) fn item(&mut self, channel: u32, item: Item) {
        self.task.receive(channel as usize, item);
    }

    /// Ends every channel and runs until nothing is left to do.
    pub(crate) fn end(&mut self) {
        for channel in 0..self.sent.len() as u32 {
            self.item(channel, Item::End);
        }
        self.settle();
    }

    /// One step; true if the task may have more to do.
    pub(crate) fn step(&mut self) -> bool {
        let (turn, has_acted) = self.act();
        turn == StepOutcome::Busy || has_acted
    }

    /// One step, and everything that follows from it; true if there was something.
    fn act(&mut self) -> (StepOutcome, bool) {
        let mut effects = Vec::new();
        let mut files = Pausing(self.pauses_until.filter(|until| *until > self.now));
        let mut world =
            World { now: self.now, wall: self.wall, files: &mut files, guard: &mut Catch };
        let turn = Lent::during(&mut self.store, || self.task.step(&mut world, &mut effects));
        let mut has_acted = !effects.is_empty();
        self.perform(effects);
        while let Some((slot, item)) = self.task.take_ready() {
            has_acted = true;
            if let Item::Batch(batch) = &item {
                let bytes = batch.len() as u64;
                if self.hold_credit {
                    self.held.push((slot, bytes));
                } else {
                    self.task.credit(slot, bytes, Vec::new());
                }
            }
            self.out.push((self.task.channel(slot), item));
        }
        while self.task.take_credit().is_some() {}
        (turn, has_acted)
    }

    /// How many time slices the task takes in this time if nothing comes to it. Like an executor,
    /// this gives it the next time slice at once if it may have more to do, and otherwise at its
    /// deadline.
    pub(crate) fn turns_in(&mut self, span: Duration) -> u32 {
        let end = self.now + span;
        for turns in 1..=TURNS_MAX {
            let next = match self.act() {
                (StepOutcome::Waits(until), false) => until,
                _ => Some(self.now),
            };
            let Some(at) = next.filter(|at| *at <= end) else {
                self.now = end;
                return turns;
            };
            self.now = self.now.max(at);
        }
        panic!("the task took {TURNS_MAX} turns until {}", self.now);
    }

    /// A step of a task that waits: until when.
    pub(crate) fn turn(&mut self) -> StepOutcome {
        let mut effects = Vec::new();
        let mut files = NoFiles;
        let mut world =
            World { now: self.now, wall: self.wall, files: &mut files, guard: &mut Catch };
        let turn = Lent::during(&mut self.store, || self.task.step(&mut world, &mut effects));
        self.perform(effects);
        turn
    }

    /// Gives back the credit that was held.
    pub(crate) fn release(&mut self) {
        for (slot, bytes) in self.held.drain(..) {
            self.task.credit(slot, bytes, Vec::new());
        }
    }

    /// Runs until nothing is left to do.
    pub(crate) fn settle(&mut self) {
        for _ in 0..1_000_000 {
            if !self.step() {
                return;
            }
        }
        panic!("the task is still busy after a million steps");
    }

    /// Asks the task to replay these objects of the quarantine.
    pub(crate) fn replay(&mut self, objects: &[&str]) {
        let mut effects = Vec::new();
        let objects = objects.iter().map(|object| (*object).to_owned()).collect();
        self.task.replay(objects, &mut effects);
        self.perform(effects);
    }

    /// Asks the task to replay or drop a group of the records in this object.
    pub(crate) fn replay_group(&mut self, object: &str, group: QuarantineGroup, drops: bool) {
        let mut effects = Vec::new();
        self.task.replay_group(vec![object.to_owned()], group, drops, &mut effects);
        self.perform(effects);
    }

    /// An epoch's record exists.
    pub(crate) fn committed(&mut self, epoch: u64) {
        let mut effects = Vec::new();
        let mut files = NoFiles;
        let mut world =
            World { now: self.now, wall: self.wall, files: &mut files, guard: &mut Catch };
        self.task.committed(Epoch(epoch), &mut world, &mut effects);
        self.perform(effects);
    }

    fn perform(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Store { token, request } => match &mut self.delayed {
                    Some(delayed) => delayed.push((token, request)),
                    None => self.serve(token, request),
                },
                Effect::Send { message, .. } => match message {
                    Message::Ready { .. } => self.task.run(),
                    Message::Snapshot { epoch, snapshot, .. } => {
                        self.snapshots.insert(epoch.0, snapshot);
                    }
                    Message::Finished { snapshot, .. } => self.finished = Some(snapshot),
                    Message::Failed { reason, .. }
                    | Message::FailedForGood {
                        kind: ErrorKind::Unavailable | ErrorKind::Defect,
                        reason,
                        ..
                    } => {
                        self.failed = Some(reason);
                    }
                    Message::FailedForGood { kind: ErrorKind::Final, reason, .. } => {
                        self.failed_for_good = Some(reason);
                    }
                    Message::Replayed { object, ended, .. } => {
                        self.refused.extend(ended.then_some(object));
                    }
                    Message::Straggler { .. } => {}
                    Message::SinkCommitted { epoch, .. } => self.visible.push(epoch.0),
                    other => panic!("{other:?}"),
                },
                Effect::Io { token, request, .. } => self.asked.push((token, request)),
                Effect::Notice(notice) => self.notices.push(notice.text),
            }
        }
    }

    /// A slow store answers, and the task runs until it waits again. False if it has asked nothing.
    pub(crate) fn round_trip(&mut self) -> bool {
        let delayed = self.delayed.replace(Vec::new()).unwrap_or_default();
        delayed.into_iter().for_each(|(token, request)| self.serve(token, request));
        self.settle();
        self.delayed.as_ref().is_some_and(|it| !it.is_empty())
    }

    fn serve(&mut self, token: Token, request: StoreRequest) {
        let reply = match request {
            StoreRequest::Put { .. } if self.refuses > 0 => {
                self.refuses -= 1;
                StoreReply::Failed { reason: "it is full".to_owned(), retriable: true }
            }
            StoreRequest::Put { name, bytes } => {
                let before = self.store.insert(name.clone(), bytes.to_vec());
                assert_eq!(before, None, "{name} is written once");
                StoreReply::Done
            }
            Get { .. } | ReadRanges(_) if self.unread > 0 => {
                self.unread -= 1;
                StoreReply::Failed { reason: "it is busy".to_owned(), retriable: true }
            }
            StoreRequest::Delete { name } => {
                let mut named = self.snapshots.values().flat_map(|snapshot| &snapshot.chain);
                assert!(named.all(|it| it.name != name), "a snapshot needs {name}");
                self.deleted.extend([self.store.remove_entry(&name).expect("it is stored")]);
                StoreReply::Done
            }
            Get { .. } | ReadRanges(_) => request.perform(&mut self.store),
            other => panic!("{other:?}"),
        };
        let (mut effects, files) = (Vec::new(), &mut NoFiles);
        let mut world = World { now: self.now, wall: self.wall, files, guard: &mut Catch };
        self.task.stored(token, reply, &mut world, &mut effects);
        self.perform(effects);
    }

    /// Answers the oldest request of the sink.
    pub(crate) fn answer(&mut self, result: Result<Vec<u8>, IoError>) {
        let (token, _) = self.asked.remove(0);
        let mut effects = Vec::new();
        let mut files = NoFiles;
        let mut world =
            World { now: self.now, wall: self.wall, files: &mut files, guard: &mut Catch };
        self.task.io_done(token, result, &mut world, &mut effects);
        self.perform(effects);
    }

    /// The edge at a port.
    pub(crate) fn edge_of(&self, port: usize) -> u32 {
        *self.ports_of_edges.iter().find(|(_, it)| **it == port).expect("it has readers").0
    }

    /// Takes the records that left by a port, in order.
    pub(crate) fn records<T: Owned>(&mut self, port: usize) -> Vec<(i64, T)> {
        let mut records = Vec::new();
        self.each::<T>(port, |at, record| records.push((at.0, record)));
        records
    }

    /// The same, for records that borrow.
    pub(crate) fn each<T: Record>(
        &mut self,
        port: usize,
        mut each: impl FnMut(EventTime, T::View<'_>),
    ) {
        let ports = &self.ports_of_edges;
        self.out.retain(|(channel, item)| {
            let Item::Batch(batch) = item else { return true };
            if ports[&channel.edge] != port {
                return true;
            }
            let mut reader = batch.reader(0);
            while let Some((at, record)) = reader.next::<T>().expect("a record was encoded") {
                each(at, record);
            }
            false
        });
    }

    /// The records that a snapshot says were quarantined.
    pub(crate) fn quarantined(&self, snapshot: &TaskSnapshot) -> Vec<Quarantined> {
        snapshot.quarantine.iter().flat_map(|object| self.entries(&object.name)).collect()
    }

    /// All records that were quarantined until now.
    pub(crate) fn all_quarantined(&self) -> Vec<Quarantined> {
        let names = self.store.keys().filter(|name| name.starts_with("quarantine/"));
        names.flat_map(|name| self.entries(name)).collect()
    }

    fn entries(&self, name: &str) -> Vec<Quarantined> {
        decode_quarantine(&self.store[name]).expect("was written by the task")
    }
}

/// The encoding of a record.
pub(crate) fn encoded<T: Owned>(record: &T) -> Vec<u8> {
    let mut bytes = Vec::new();
    T::encode(record, &mut bytes);
    bytes
}

/// Options of a task that aligns or not.
pub(crate) const fn options(align: bool) -> TaskOptions {
    TaskOptions { align, quarantine: QuarantinePolicy::Keep }
}

/// What a task is restored from: the snapshots of all tasks of an epoch, and the store.
pub(crate) fn restore(epoch: u64, rigs: &[&Rig]) -> Restore {
    Restore {
        epoch,
        snapshots: rigs.iter().map(|rig| rig.snapshots[&epoch].clone()).collect(),
        store: rigs.iter().flat_map(|rig| rig.store.clone()).collect(),
        ..Restore::default()
    }
}
