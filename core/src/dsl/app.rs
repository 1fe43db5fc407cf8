//! An app: where streams begin, and the job that is made of them.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::RefCell;
use core::marker::PhantomData;

use crate::api::driver::Driver;
use crate::api::files::{FileInfo, Files};
use crate::api::operator::StateScope;
use crate::api::record::{Meta, Record};
use crate::api::sink::{IoQueue, Sink, SinkConnector, SinkContext, SinkTarget, SinkTask};
use crate::api::source::{
    Advance, EarlierPlace, Partition, Source, SourceConnector, SourceContext,
};
use crate::common::dag::{self, Graph, GraphError, GraphWarning, Kind};
use crate::common::limits::KEY_GROUPS_DEFAULT;
use crate::dataplane::flow::logic::Factory;
use crate::dataplane::stand_in::{AnyReader, EncodedRecord, EncodingReader, ErasedType};
use crate::dsl::builder::{DraftProcessor, JobBuilder, JobError, SharedBuilder};
use crate::dsl::chain::FromSource;
use crate::dsl::checks::{left_out, unread_outputs};
use crate::dsl::model::{Model, ModelOp};
use crate::dsl::sequential::OrderedSource;
use crate::dsl::stand_ins::Replacer;
use crate::dsl::stream::Stream;
use crate::id::{Attempt, Epoch, ProcessorId};
use crate::request::{IoError, IoRequest};
use crate::time::{EventTime, Time, WallTime};

/// The settings of a job that come from outside. They must not depend on where the job runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// How many tasks a processor has if its parallelism is not set.
    pub parallelism: u32,
    /// The app's key groups. They are fixed with its first epoch.
    pub key_groups: u32,
}

impl Default for Settings {
    fn default() -> Self {
        Self { parallelism: 1, key_groups: KEY_GROUPS_DEFAULT }
    }
}

/// The description of a job. Streams begin at [`Self::source`]; `O` are the job's own options.
pub struct App<O = ()> {
    name: String,
    options: O,
    settings: Settings,
    builder: SharedBuilder,
}

impl<O> App<O> {
    /// An app without streams. `gear_node::main` creates it, and passes it to the job's function.
    pub fn new(name: &str, options: O, settings: Settings) -> Self {
        let builder = Rc::new(RefCell::new(JobBuilder::new(settings.parallelism)));
        Self { name: name.to_string(), options, settings, builder }
    }

    /// Lets a test replace sources and sinks.
    #[doc(hidden)]
    pub fn set_replacer(&mut self, replacer: Rc<dyn Replacer>) {
        self.builder.borrow_mut().replacer = Some(replacer);
    }

    /// Describes a job with the option `--replace-rows`. Returns the places of the sinks that
    /// follow it.
    #[doc(hidden)]
    pub fn replacing_rows<E>(
        &mut self,
        describe: impl FnOnce(&mut Self) -> Result<(), E>,
    ) -> Result<Vec<String>, E> {
        self.builder.borrow_mut().replaced_places = Some(Vec::new());
        describe(self).map(|()| self.builder.borrow_mut().prepare_first_copy())
    }

    /// The job's own options, with the values of this run.
    pub const fn options(&self) -> &O {
        &self.options
    }

    /// How many tasks a processor has if its parallelism is not set.
    #[must_use]
    pub const fn parallelism(&self) -> u32 {
        self.settings.parallelism
    }

    /// Begins a stream with the records that a source reads. The positions of the source are stored
    /// under `name`, so do not rename it.
    pub fn source<S: SourceConnector>(
        &mut self,
        name: &str,
        connector: S,
    ) -> Stream<<S::Source as Source>::Out, FromSource<S>> {
        let has_times = connector.has_event_time();
        let connector = Arc::new(connector);
        let mut builder = self.builder.borrow_mut();
        builder.claim(name, None);
        let id = builder.reserve();
        let node = builder.node(name, Vec::new(), String::new(), ModelOp::Source);
        if builder.replaced_places.is_some() {
            connector.expect_replacement();
        }
        if connector.can_read_in_order() {
            let breaks_ties = connector.is_sequential();
            builder
                .sequential
                .insert(id, OrderedSource { node: node.0, breaks_ties, is_kept: false });
        }
        let records = ErasedType::of::<<S::Source as Source>::Out>();
        let (admin, stand_in) =
            match builder.replacer.as_ref().and_then(|it| it.source(name, records)) {
                Some(stand_in) => (stand_in.admin, Some(stand_in.reader)),
                None => (Arc::clone(&connector) as _, None),
            };
        builder.sources.push(SourceInfo {
            processor: id,
            // A test must not make a live source look like a batch, nor the other way round.
            is_bounded: SourceConnector::is_bounded(&*connector) && admin.is_bounded(),
            is_endless: connector.is_endless(),
            has_timed_snapshot: connector.has_timed_snapshot(),
            has_watermarks: false,
            is_join_table: false,
            name: name.to_string(),
            connector: admin,
        });
        let draft = DraftProcessor {
            id,
            uid: name.to_string(),
            kind: Kind::Source,
            operators: Vec::from([name.to_string()]),
            input: None,
            extra: Vec::new(),
            dead_letters: Vec::new(),
            upstream: Vec::new(),
            parallelism: None,
            timed: false,
            has_times,
            is_append_only: false,
            node,
        };
        drop(builder);
        let flow = FromSource { name: Arc::from(name), connector, stand_in, types: PhantomData };
        Stream { builder: Rc::clone(&self.builder), flow, draft }
    }

    pub(crate) fn shared(&self) -> SharedBuilder {
        Rc::clone(&self.builder)
    }

    /// Checks the description and returns the job.
    ///
    /// # Errors
    /// Every mistake that was found.
    pub fn finish(self) -> Result<Job, Vec<JobError>> {
        self.finish_despite(|_| false)
    }

    /// As [`Self::finish`], for a simulator whose model knows what a job with some mistakes gives.
    #[doc(hidden)]
    pub fn finish_despite(self, is_meant: fn(&JobError) -> bool) -> Result<Job, Vec<JobError>> {
        let mut builder = self.builder.take();
        builder.prepare_tables();
        builder.prepare_sequential();
        builder.prepare_upserts();
        builder.prepare_first_snapshots();
        builder.check_corrections();
        builder.check_standing();
        builder.check_ends();
        builder.check_timeless();
        let mut errors = core::mem::take(&mut builder.errors);
        let mut own_warnings = core::mem::take(&mut builder.warnings);
        let mut sources = core::mem::take(&mut builder.sources);
        for source in &mut sources {
            source.processor = builder.final_number(source.processor);
        }
        let model = core::mem::take(&mut builder.model);
        let given = core::mem::take(&mut builder.given);
        let sinks = core::mem::take(&mut builder.sinks);
        let records = core::mem::take(&mut builder.records);
        let states = builder.final_states();
        let (graph, factories) = builder.graph(&self.name, self.settings.key_groups);
        let left_out = left_out(&model, &given, &graph);
        let mut found = dag::validate(&graph).err().unwrap_or_default();
        if left_out.is_empty() && found.is_empty() {
            errors.extend(unread_outputs(&model, &graph));
        } else if !left_out.is_empty() {
            // What is missing are these operators, and not others that the author has to add.
            found.retain(|error| !is_missing(error));
        }
        errors.extend(left_out.into_iter().map(JobError::LeftOut));
        errors.extend(found.into_iter().map(JobError::from));
        errors.retain(|error| !is_meant(error));
        if !errors.is_empty() {
            return Err(errors);
        }
        let mut warnings = dag::warnings(&graph);
        warnings.append(&mut own_warnings);
        Ok(Job { graph, factories, sources, sinks, states, model, warnings, records })
    }
}

/// True if the graph lacks a processor.
const fn is_missing(error: &GraphError) -> bool {
    matches!(
        error,
        GraphError::NoSource
            | GraphError::NoSink
            | GraphError::NoInput { .. }
            | GraphError::Unreachable { .. }
    )
}

/// A job: its graph, how its tasks are created, and what the driver has to know about its sources.
#[derive(Clone)]
pub struct Job {
    /// The graph.
    pub graph: Graph,
    /// Creates the tasks of each processor.
    pub factories: Vec<Factory>,
    /// Its sources.
    pub sources: Vec<SourceInfo>,
    /// A description of the job for the reference model of the simulator.
    pub model: Model,
    /// Its sinks.
    pub sinks: Vec<SinkInfo>,
    /// The operators whose state has no keys, and which of their tasks get it if the parallelism
    /// has changed.
    pub states: BTreeMap<ProcessorId, StateScope>,
    /// Things that the author probably did not intend.
    pub warnings: Vec<GraphWarning>,
    /// The types of the records that its operators read, some of them more than once.
    pub records: Vec<RecordType>,
}

/// A type of records.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct RecordType {
    /// Its name, as the graph has it.
    pub name: String,
    /// Appends what its values consist of: see [`Record::type_fields`].
    pub fields: fn(&mut String),
}

/// A source of a job.
#[doc(hidden)]
#[derive(Clone)]
pub struct SourceInfo {
    /// Its processor. The graph does not have it if nothing reads the source.
    pub processor: ProcessorId,
    /// Its name.
    pub name: String,
    /// True if it is known to end.
    pub is_bounded: bool,
    /// True if it never ends, whatever a test reads in its place.
    pub is_endless: bool,
    /// See [`SourceConnector::has_timed_snapshot`].
    pub has_timed_snapshot: bool,
    /// True if the job gives it watermarks.
    pub has_watermarks: bool,
    /// True if its event time matters only to joins as of a time, of which it is the table.
    pub is_join_table: bool,
    /// Knows its partitions.
    pub connector: Arc<dyn SourceAdmin>,
}

/// A sink of a job.
#[doc(hidden)]
#[derive(Clone)]
pub struct SinkInfo {
    /// Its name.
    pub name: String,
    /// Knows its output.
    pub connector: Arc<dyn SinkAdmin>,
}

/// What a driver asks of a sink, whatever it writes.
#[doc(hidden)]
pub trait SinkAdmin: Send + Sync {
    /// The Rust type of the connector.
    fn type_name(&self) -> &'static str;

    /// See [`SinkConnector::driver`].
    fn driver(&self) -> Option<Arc<dyn Driver>> {
        None
    }

    /// See [`SinkConnector::kind`].
    fn kind(&self) -> Option<&'static str> {
        None
    }

    /// See [`SinkConnector::transactional`].
    fn transactional(&self) -> bool;

    /// See [`SinkConnector::writes_before_commit`].
    fn writes_before_commit(&self) -> bool;

    #[doc(hidden)]
    fn header_lines(&self) -> usize {
        0
    }

    #[doc(hidden)]
    fn target(&self) -> Option<SinkTarget> {
        None
    }

    /// See [`SinkConnector::writes_stdout`].
    fn writes_stdout(&self) -> bool;

    /// See [`SinkConnector::place`].
    fn place(&self) -> Option<String>;

    /// See [`SinkConnector::inherit`].
    ///
    /// # Errors
    /// As there.
    fn inherit(&self, sink_state: &[u8], visible: bool) -> Result<Option<Vec<u8>>, String>;

    /// See [`SinkConnector::forget_visible`].
    ///
    /// # Errors
    /// As there.
    fn forget_visible(&self, sink_state: &[u8]) -> Result<Vec<u8>, String>;

    /// Makes sure that a job without state can write to the place of this sink: see
    /// [`Sink::check`].
    ///
    /// # Errors
    /// As there.
    fn check(&self, name: &str, files: &mut dyn Files) -> Result<bool, String>;

    /// Makes sure that a job could write to the sink's server after it has removed its state.
    ///
    /// # Errors
    /// The message for the user.
    fn check_start_over(&self, _job: &str, _name: &str) -> Result<(), String> {
        Ok(())
    }

    /// See [`SinkConnector::clean_up`].
    fn clean_up(&self) {}

    /// The I/O with which one task would write these encoded records and make them visible. A
    /// simulator compares it with the job's output.
    ///
    /// # Errors
    /// The error of the sink.
    fn write_all(&self, name: &str, records: &[Vec<u8>]) -> Result<Vec<IoRequest>, String>;
}

/// The task of a sink that has only one.
fn only_task(name: &str) -> SinkTask {
    let (app, name) = (String::new(), name.to_string());
    SinkTask { app, name, index: 0, parallelism: 1, attempt: Attempt(1) }
}

impl<S: SinkConnector> SinkAdmin for S {
    fn type_name(&self) -> &'static str {
        core::any::type_name::<S>()
    }

    fn kind(&self) -> Option<&'static str> {
        SinkConnector::kind(self)
    }

    fn driver(&self) -> Option<Arc<dyn Driver>> {
        SinkConnector::driver(self)
    }

    fn transactional(&self) -> bool {
        SinkConnector::transactional(self)
    }

    fn writes_before_commit(&self) -> bool {
        SinkConnector::writes_before_commit(self)
    }

    fn header_lines(&self) -> usize {
        SinkConnector::header_lines(self)
    }

    fn target(&self) -> Option<SinkTarget> {
        SinkConnector::target(self)
    }

    fn writes_stdout(&self) -> bool {
        SinkConnector::writes_stdout(self)
    }

    fn place(&self) -> Option<String> {
        SinkConnector::place(self)
    }

    fn inherit(&self, sink_state: &[u8], visible: bool) -> Result<Option<Vec<u8>>, String> {
        SinkConnector::inherit(self, sink_state, visible)
    }

    fn forget_visible(&self, sink_state: &[u8]) -> Result<Vec<u8>, String> {
        SinkConnector::forget_visible(self, sink_state)
    }

    fn clean_up(&self) {
        SinkConnector::clean_up(self);
    }

    fn check_start_over(&self, job: &str, name: &str) -> Result<(), String> {
        SinkConnector::check_start_over(self, &SinkTask { app: job.into(), ..only_task(name) })
    }

    fn check(&self, name: &str, files: &mut dyn Files) -> Result<bool, String> {
        self.sink(&only_task(name)).check(&[], Epoch(0), files)
    }

    fn write_all(&self, name: &str, records: &[Vec<u8>]) -> Result<Vec<IoRequest>, String> {
        let mut sink = self.sink(&only_task(name));
        let mut io = IoQueue::default();
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
        sink.open(&[], &mut cx)?;
        for record in records {
            let view = <<S::Sink as Sink>::In as Record>::decode(&mut record.as_slice());
            let view = view.map_err(|malformed| malformed.to_string())?;
            sink.write(Meta::at(EventTime::MIN), view, &mut cx)?;
        }
        sink.prepare(Epoch(1), true, &mut cx)?;
        sink.commit(Epoch(1), &mut cx)?;
        let mut requests = Vec::new();
        loop {
            cx.io.resume(cx.now);
            let taken = cx.io.take();
            if taken.is_empty() {
                return Ok(requests);
            }
            for (token, request) in taken {
                requests.push(request);
                // The next delivery begins only when this one has succeeded.
                if cx.io.is_delivery(token) {
                    sink.answered(token, Ok(Vec::new()), &mut cx)?;
                }
            }
        }
    }
}

/// An entry in a partition of a source.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A record: its event time, and its encoding.
    Record(EventTime, Vec<u8>),
    /// Bytes that are not a record.
    Malformed {
        /// The partition that contains them.
        partition: String,
        /// Their position there, as the source prints it.
        position: String,
        /// The bytes.
        bytes: Vec<u8>,
        /// Why they are not a record.
        reason: String,
    },
}

/// If a source waits this many times in a row without a record, it counts as endless.
const WAITS_MAX: u32 = 1_000;
/// The most records that a simulator reads at once.
const CONTENT_MAX: usize = 10_000_000;

/// What a driver asks of a source, whatever it reads.
#[doc(hidden)]
pub trait SourceAdmin: Send + Sync {
    /// The Rust type of the connector.
    fn type_name(&self) -> &'static str;

    /// See [`SourceConnector::driver`].
    fn driver(&self) -> Option<Arc<dyn Driver>> {
        None
    }

    /// See [`SourceConnector::kind`].
    fn kind(&self) -> Option<&'static str> {
        None
    }

    /// See [`SourceConnector::partitions`].
    ///
    /// # Errors
    /// See there.
    fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError>;
    /// See [`SourceConnector::is_typed`].
    fn is_typed(&self) -> bool {
        false
    }

    /// See [`SourceConnector::needs_server`].
    fn needs_server(&self) -> bool {
        false
    }

    /// See [`SourceConnector::expect_as_of_join`].
    #[doc(hidden)]
    fn expect_as_of_join(&self) {}

    /// The type of its records, and a reader that encodes them.
    #[doc(hidden)]
    fn reader(&self) -> Option<(ErasedType, AnyReader)> {
        None
    }

    /// See [`SourceConnector::discovers`].
    fn discovers(&self) -> bool;
    /// See [`SourceConnector::is_bounded`].
    fn is_bounded(&self) -> bool;
    /// See [`SourceConnector::rewinds`].
    fn rewinds(&self) -> bool;
    /// See [`SourceConnector::reads_stdin`].
    fn reads_stdin(&self) -> bool;
    /// See [`SourceConnector::changed`].
    ///
    /// # Errors
    /// See there.
    fn changed(
        &self,
        read: &[Partition],
        finished: WallTime,
        files: &mut dyn Files,
    ) -> Result<Option<String>, IoError>;
    #[doc(hidden)]
    fn added(
        &self,
        _read: &[Partition],
        _finished: WallTime,
        _: &mut dyn Files,
    ) -> Result<Vec<String>, IoError> {
        Ok(Vec::new())
    }
    #[doc(hidden)]
    fn ends_at_start(&self) -> bool {
        false
    }
    /// See [`SourceConnector::reconcile`].
    fn reconcile(&self, partitions: &mut [Partition]);
    #[doc(hidden)]
    fn earlier_place(&self, _saved: &[Partition]) -> Option<EarlierPlace> {
        None
    }
    /// See [`SourceConnector::distributed_files`].
    fn distributed_files(&self, files: &mut dyn Files) -> Vec<FileInfo>;
    /// See [`SourceConnector::total_bytes`].
    fn total_bytes(&self, files: &mut dyn Files) -> Option<u64>;

    /// Everything that the source will ever read. A simulator uses it as the input.
    ///
    /// # Errors
    /// The error of the source, or that it has no end.
    fn read_all(&self, files: &mut dyn Files) -> Result<Vec<Content>, String>;
}

impl<S: SourceConnector> SourceAdmin for S {
    fn type_name(&self) -> &'static str {
        core::any::type_name::<S>()
    }

    fn kind(&self) -> Option<&'static str> {
        SourceConnector::kind(self)
    }

    fn driver(&self) -> Option<Arc<dyn Driver>> {
        SourceConnector::driver(self)
    }

    fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError> {
        SourceConnector::partitions(self, files)
    }

    fn is_typed(&self) -> bool {
        SourceConnector::is_typed(self)
    }

    fn needs_server(&self) -> bool {
        SourceConnector::needs_server(self)
    }

    fn expect_as_of_join(&self) {
        SourceConnector::expect_as_of_join(self);
    }

    fn reader(&self) -> Option<(ErasedType, AnyReader)> {
        let records = ErasedType::of::<<S::Source as Source>::Out>();
        Some((records, Box::new(EncodingReader::new(self.source()))))
    }

    fn discovers(&self) -> bool {
        SourceConnector::discovers(self)
    }

    fn is_bounded(&self) -> bool {
        SourceConnector::is_bounded(self)
    }

    fn rewinds(&self) -> bool {
        SourceConnector::rewinds(self)
    }

    fn reads_stdin(&self) -> bool {
        SourceConnector::reads_stdin(self)
    }

    fn changed(
        &self,
        read: &[Partition],
        finished: WallTime,
        files: &mut dyn Files,
    ) -> Result<Option<String>, IoError> {
        SourceConnector::changed(self, read, finished, files)
    }

    fn added(
        &self,
        read: &[Partition],
        finished: WallTime,
        files: &mut dyn Files,
    ) -> Result<Vec<String>, IoError> {
        SourceConnector::added(self, read, finished, files)
    }

    fn ends_at_start(&self) -> bool {
        SourceConnector::ends_at_start(self)
    }

    fn reconcile(&self, partitions: &mut [Partition]) {
        SourceConnector::reconcile(self, partitions);
    }

    fn earlier_place(&self, saved: &[Partition]) -> Option<EarlierPlace> {
        SourceConnector::earlier_place(self, saved)
    }

    fn distributed_files(&self, files: &mut dyn Files) -> Vec<FileInfo> {
        SourceConnector::distributed_files(self, files)
    }

    fn total_bytes(&self, files: &mut dyn Files) -> Option<u64> {
        SourceConnector::total_bytes(self, files)
    }

    fn read_all(&self, files: &mut dyn Files) -> Result<Vec<Content>, String> {
        let names = SourceConnector::partitions(self, files).map_err(|error| error.to_string())?;
        read_to_end(&mut EncodingReader::new(self.source()), &names, files)
    }
}

fn read_to_end(
    source: &mut dyn Source<Out = EncodedRecord>,
    names: &[String],
    files: &mut dyn Files,
) -> Result<Vec<Content>, String> {
    let partitions: Vec<Partition> = names.iter().map(|name| Partition::new(name)).collect();
    let mut cx = SourceContext { now: Time::ZERO, wall: WallTime(0), files };
    source.open(&partitions, &mut cx)?;
    let (mut all, mut waits) = (Vec::new(), 0);
    while waits < WAITS_MAX && all.len() < CONTENT_MAX {
        waits += 1;
        match source.advance(&mut cx)? {
            Advance::Record => {
                let (meta, bytes) = source.current();
                all.push(Content::Record(meta.at, bytes.into()));
                waits = 0;
            }
            Advance::Malformed { partition, position, bytes, reason } => {
                let partition = partitions.get(partition as usize);
                let partition = partition.map(|it| it.name.clone()).unwrap_or_default();
                all.push(Content::Malformed { partition, position, bytes, reason });
                waits = 0;
            }
            Advance::Wait(until) => cx.now = cx.now.max(until),
            Advance::NewPartition(_) | Advance::PartitionEnd(_) => {}
            Advance::End => return Ok(all),
        }
    }
    Err("it has no end".to_string())
}
