//! A sink that is made of a [`Writer`].

pub(crate) mod batch;
pub(crate) mod batches;
pub(crate) mod key_collisions;
pub(crate) mod lineage;
mod migrate;
mod staged;
pub(crate) mod state;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use gear_core::api::driver::{Connection, Driver};
use gear_core::api::record::Meta;
use gear_core::api::sink::{
    Answered, ObjectRef, Pending, Sink, SinkConnector, SinkContext, SinkTarget, SinkTask, Waiting,
};
use gear_core::api::{Files, Record};
use gear_core::effect::IoError;
use gear_core::id::{Epoch, Token};

use super::{Failure, Refused};
use crate::common::faults::{Faults, NoFaults};
use batch::{Batch, DeliveryCommand, DeliveryReply, Known};
use batches::{BatchSettings, LineageOptions, OpenBatches};
use lineage::{LineagePoint, TableCheck, earlier_rows, missed_changes};
use state::SinkState;

/// Default size of a batch, in bytes: less than most servers accept in one request.
const BATCH_BYTES_DEFAULT: u64 = 1_000_000;
/// Default limit for the time of one call of a writer.
pub(super) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

/// Writes records to a server. [`sink`] makes a sink of it.
///
/// It has one duty: **to deliver a batch twice, even from two processes at once, must have the same
/// effect as to deliver it once.** [`Batch::id`] is there for that, and
/// [`check_sink`](super::check_sink) tests it.
///
/// All tasks of a process share the writer. Creating it should do no I/O.
pub trait Writer: Send + Sync + 'static {
    /// The records that it writes.
    type In: Record;

    /// True if its output keeps the stamp of each batch's link, and it follows `--replace-rows`.
    #[doc(hidden)]
    const HAS_LINEAGE: bool = false;

    /// True if it answers [`Self::has_earlier_rows`], and its place names one table.
    #[doc(hidden)]
    const KNOWS_JOBS: bool = false;

    /// Stops if the output lacks a batch of a lineage up to this one. Returns its last stamp.
    #[doc(hidden)]
    fn verify(&self, delivered: LineagePoint) -> impl Future<Output = Result<u64, Failure>> {
        async move { Ok(delivered.stamp) }
    }

    /// True if the output has rows that a job of this name must not meet when it starts without
    /// state: those of an earlier run, or any in a copy that has to be exact.
    #[doc(hidden)]
    fn has_earlier_rows(&self, job: &str) -> impl Future<Output = Result<bool, Failure>> {
        let _ = job;
        async { Ok(false) }
    }

    /// Called now and then while a writer with a lineage has nothing to deliver.
    #[doc(hidden)]
    fn maintain(&self) -> impl Future<Output = ()> {
        async {}
    }

    /// The address of the output, such as a URL and a table. Messages show it, so leave secrets
    /// out. A process keeps one writer for each place, and gives it the batches of all sinks with
    /// it.
    fn place(&self) -> String;

    /// Appends a record in the form in which the server gets it.
    ///
    /// # Errors
    /// Why the record can never be written. It is quarantined.
    fn encode(
        &self,
        record: &<Self::In as Record>::View<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Refused>;

    /// Gives a batch to the server, and returns when the batch is durable there. Each task has a
    /// thread for this, so it may also block or compute. Epochs do not wait for it.
    fn deliver(&self, batch: &Batch<'_>) -> impl Future<Output = Result<(), Failure>>;

    /// Takes the place of [`Self::deliver`] if the batch changes what [`Self::identify`] returns.
    #[doc(hidden)]
    fn deliver_and_identify(
        &self,
        batch: &Batch<'_>,
    ) -> impl Future<Output = Result<Option<String>, Failure>> {
        async { self.deliver(batch).await.map(|()| None) }
    }

    /// Makes sure that deliveries can succeed: the password is right, and the table exists. Each
    /// task calls it when it starts.
    fn check(&self) -> impl Future<Output = Result<(), Failure>> {
        async { Ok(()) }
    }

    /// Takes the place of [`Self::check`] for an output that is right only with all earlier
    /// records, such as a copy of a table. It returns an id that a new output at the same place
    /// would not have. Checkpoints keep that, and later starts get it in `known`, also if
    /// [`Self::place`] has changed.
    fn identify(&self, known: Known<'_>) -> impl Future<Output = Result<Option<String>, Failure>> {
        let _ = known;
        async { self.check().await.map(|()| None) }
    }

    /// Describes what [`Self::encode`] appends, for example by the names of columns. It is saved
    /// with each batch, which a later version of the job may have to deliver.
    fn layout(&self) -> Vec<u8> {
        Vec::new()
    }

    /// Takes what users should know, such as rows that the server has not accepted. It is called
    /// after each check or delivery that has succeeded. The job shows each text as a warning.
    fn take_warnings(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A sink whose records reach the writer's server exactly once, after their epoch has committed.
pub fn sink<W: Writer>(writer: W) -> KitSink<W> {
    let driver = Deliverer::new(writer);
    let (service, place) = (driver.name.clone(), driver.writer.place());
    let batching =
        BatchSettings { service, place, bytes: BATCH_BYTES_DEFAULT, age: Duration::ZERO };
    KitSink {
        driver,
        batching,
        is_transactional: true,
        needs_order: false,
        needs_one_task: false,
        replaces_rows: false,
        faults: PhantomData,
    }
}

/// A sink with a [`Writer`]; made by [`sink`].
pub struct KitSink<W, F = NoFaults> {
    driver: Deliverer<W>,
    batching: BatchSettings,
    is_transactional: bool,
    needs_order: bool,
    needs_one_task: bool,
    replaces_rows: bool,
    faults: PhantomData<fn() -> F>,
}

impl<W: Writer, F: Faults> KitSink<W, F> {
    /// Ends a batch with the record that brings it to this many bytes, by default 1 MB.
    #[must_use]
    pub const fn batch_bytes(mut self, bytes: u64) -> Self {
        self.batching.bytes = bytes;
        self
    }

    /// Ends a batch at the first epoch at which it is this old. By default each epoch ends one.
    #[must_use]
    pub const fn batch_after(mut self, age: Duration) -> Self {
        self.batching.age = age;
        self
    }

    /// After this time a call of the writer is given up and repeated, by default 60 s.
    #[must_use]
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.driver.timeout = timeout;
        self
    }

    /// Declares that the server does not recognize a batch that comes again. The job then tells its
    /// users that this output is at least once.
    #[must_use]
    pub const fn at_least_once(mut self) -> Self {
        self.is_transactional = false;
        self
    }

    /// Declares that a record replaces the earlier ones of its key, as in an upsert. The job then
    /// keeps the order of files before the sink, or warns: see [`SinkConnector::needs_order`].
    #[must_use]
    pub const fn in_order(mut self) -> Self {
        self.needs_order = true;
        self
    }

    /// Gives the sink one task, whatever the parallelism of the job. Its batches then arrive in
    /// the order of their records, also after the job was scaled.
    #[must_use]
    pub const fn in_one_task(mut self) -> Self {
        self.needs_one_task = true;
        self
    }

    /// Its writer, for [`check_sink`](super::check_sink); `None` while a job uses it.
    #[must_use]
    pub fn into_writer(self) -> Option<W> {
        Arc::into_inner(self.driver.writer)
    }

    /// The same sink with other seeded bugs, for a simulator.
    #[must_use]
    pub fn with_faults<G: Faults>(self) -> KitSink<W, G> {
        let Self { driver, batching, is_transactional, needs_order, needs_one_task, .. } = self;
        KitSink {
            driver,
            batching,
            is_transactional,
            needs_order,
            needs_one_task,
            replaces_rows: self.replaces_rows,
            faults: PhantomData,
        }
    }
}

impl<W, F> fmt::Debug for KitSink<W, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KitSink").field("batching", &self.batching).finish_non_exhaustive()
    }
}

impl<W: Writer, F: Faults> SinkConnector for KitSink<W, F> {
    type Sink = KitWriter<W, F>;

    fn sink(&self, task: &SinkTask) -> KitWriter<W, F> {
        let writer = Arc::clone(&self.driver.writer);
        let mut batches = OpenBatches::new(self.batching.clone(), writer.layout(), task);
        batches.lineage_options = W::HAS_LINEAGE.then_some(LineageOptions {
            is_copy: self.needs_order,
            replaces_rows: self.replaces_rows,
            is_new_job: true,
        });
        KitWriter { writer, batches }
    }

    fn transactional(&self) -> bool {
        self.is_transactional
    }

    fn writes_before_commit(&self) -> bool {
        false
    }

    fn needs_order(&self) -> bool {
        self.needs_order
    }

    fn needs_one_task(&self) -> bool {
        // Otherwise one task could delete old rows that another one has just written.
        self.needs_one_task || self.replaces_rows
    }

    fn replace_rows(&mut self) -> bool {
        self.replaces_rows = W::HAS_LINEAGE && self.needs_order;
        self.replaces_rows
    }

    fn check_start_over(&self, task: &SinkTask) -> Result<(), String> {
        let Deliverer { name, writer, timeout } = &self.driver;
        let has_rows = || crate::kit::call(*timeout, writer.has_earlier_rows(&task.app));
        let failed = |failure: Failure| failure.of(name).to_string();
        match W::KNOWS_JOBS && !self.replaces_rows && has_rows().map_err(failed)? {
            true => Err(format!("{name}: {}", earlier_rows(&task.app, self.needs_order))),
            false => Ok(()),
        }
    }

    fn target(&self) -> Option<SinkTarget> {
        W::KNOWS_JOBS.then(|| SinkTarget::Server(self.batching.place.clone()))
    }

    fn driver(&self) -> Option<Arc<dyn Driver>> {
        Some(Arc::new(self.driver.clone()))
    }

    fn kind(&self) -> Option<&'static str> {
        Some("kit")
    }

    fn place(&self) -> Option<String> {
        Some(self.batching.place.clone())
    }

    fn inherit(&self, state: &[u8], visible: bool) -> Result<Option<Vec<u8>>, String> {
        match SinkState::inherit(state, &self.batching.place, visible)? {
            None if W::HAS_LINEAGE && self.needs_order => {
                SinkState::without_output(state).map(Some)
            }
            inherited => Ok(inherited),
        }
    }

    fn forget_visible(&self, state: &[u8]) -> Result<Vec<u8>, String> {
        SinkState::without_sealed(state)
    }
}

/// Writes the records of one task of a [`KitSink`].
pub struct KitWriter<W, F = NoFaults> {
    writer: Arc<W>,
    batches: OpenBatches<F>,
}

impl<W, F> fmt::Debug for KitWriter<W, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KitWriter").finish_non_exhaustive()
    }
}

impl<W: Writer, F: Faults> Sink for KitWriter<W, F> {
    type In = W::In;

    fn check(&mut self, _: &[Pending], restored: Epoch, _: &mut dyn Files) -> Result<bool, String> {
        if let Some(options) = &mut self.batches.lineage_options {
            options.is_new_job = restored == Epoch(0);
        }
        Ok(true)
    }

    fn open(&mut self, pending: &[Pending], cx: &mut SinkContext<'_>) -> Result<(), String> {
        self.batches.open(pending, cx)
    }

    fn is_open(&self) -> bool {
        self.batches.is_open()
    }

    fn has_room(&self) -> bool {
        self.batches.has_room()
    }

    #[inline]
    fn write(
        &mut self,
        _: Meta,
        view: <W::In as Record>::View<'_>,
        cx: &mut SinkContext<'_>,
    ) -> Result<(), String> {
        self.write_ref(&view, cx);
        Ok(())
    }

    #[inline]
    fn write_ref(&mut self, view: &<W::In as Record>::View<'_>, cx: &mut SinkContext<'_>) -> bool {
        match self.writer.encode(view, self.batches.buffer()) {
            Ok(()) => self.batches.note_record(cx),
            Err(Refused { reason, keeps_output }) => {
                if keeps_output && !cx.io.is_replaying() {
                    self.batches.note_record(cx);
                }
                cx.io.refuse(reason);
            }
        }
        true
    }

    fn prepare(
        &mut self,
        epoch: Epoch,
        last: bool,
        cx: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String> {
        self.batches.prepare(epoch, last, cx)
    }

    fn objects(&self) -> Vec<ObjectRef> {
        self.batches.objects()
    }

    fn answered(
        &mut self,
        token: Token,
        result: Result<Vec<u8>, IoError>,
        cx: &mut SinkContext<'_>,
    ) -> Result<Answered, String> {
        self.batches.on_answer(token, result, cx)
    }

    fn waiting(&self) -> Waiting {
        self.batches.waiting()
    }

    fn commit(&mut self, epoch: Epoch, cx: &mut SinkContext<'_>) -> Result<(), String> {
        self.batches.commit(epoch, cx);
        Ok(())
    }
}

/// The driver that calls a [`Writer`].
///
/// A test needs it to give a simulated cluster or a harness a model of the server: a writer with
/// the same [`place`](Writer::place) that keeps what it gets in memory.
pub struct Deliverer<W> {
    name: String,
    writer: Arc<W>,
    timeout: Duration,
}

impl<W: Writer> Deliverer<W> {
    /// The driver of this writer.
    pub fn new(writer: W) -> Self {
        Self { name: writer.place(), writer: Arc::new(writer), timeout: TIMEOUT_DEFAULT }
    }

    /// Its writer.
    #[must_use]
    pub fn writer(&self) -> &W {
        &self.writer
    }
}

impl<W> Clone for Deliverer<W> {
    fn clone(&self) -> Self {
        Self { name: self.name.clone(), writer: Arc::clone(&self.writer), timeout: self.timeout }
    }
}

impl<W> fmt::Debug for Deliverer<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Deliverer").field("name", &self.name).finish_non_exhaustive()
    }
}

impl<W: Writer> Driver for Deliverer<W> {
    fn name(&self) -> &str {
        &self.name
    }

    fn connect(&self) -> Option<Box<dyn Connection>> {
        Some(Box::new(self.clone()))
    }
}

impl<W: Writer> Connection for Deliverer<W> {
    fn call(&mut self, command: &[u8], body: &[u8]) -> Result<Vec<u8>, IoError> {
        let command = DeliveryCommand::decode(&self.name, command)?;
        let called = crate::kit::call(self.timeout, async {
            if let Some(batch) = &command.batch(body) {
                return self.writer.deliver_and_identify(batch).await;
            }
            // The check of a sink without a lineage has no body.
            let check = postcard::from_bytes(body).ok();
            if let Some(TableCheck::Idle(delivered)) = check {
                if let Some(delivered) = delivered {
                    self.writer.verify(delivered).await?;
                }
                self.writer.maintain().await;
                return Ok(None);
            }
            let output_id = self.writer.identify(command.known).await?;
            match check {
                Some(TableCheck::New { is_copy }) => {
                    if self.writer.has_earlier_rows(command.known.job).await? {
                        return Err(Failure::stop(earlier_rows(command.known.job, is_copy)));
                    }
                }
                Some(TableCheck::Joins) => {
                    if self.writer.has_earlier_rows(command.known.job).await? {
                        return Err(Failure::stop(missed_changes()));
                    }
                }
                Some(TableCheck::Start(expected)) => expected.compare(&*self.writer).await?,
                Some(TableCheck::Idle(_)) | None => {}
            }
            Ok(output_id)
        });
        let output_id = called.map_err(|failure| failure.into_io_error(&self.name))?;
        let warnings = self.writer.take_warnings();
        Ok(DeliveryReply { warnings, output_id }.encode())
    }
}
