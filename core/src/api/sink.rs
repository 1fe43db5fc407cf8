//! Sinks: they write records, and stage them until their epoch has committed.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::api::driver::Driver;
use crate::api::files::Files;
use crate::api::record::{Meta, Record};
use crate::id::{Attempt, Epoch, Token};
use crate::request::{Blob, FirstAnswer, IoError, IoRequest, Question};
use crate::time::{Time, WallTime};

/// A sink as a job names it. It creates the writers.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a sink",
    label = "not a sink",
    note = "for files, write `files::lines_sink(\"out\")` or `files::json(\"out\")`"
)]
pub trait SinkConnector: Send + Sync + 'static {
    /// Writes the records of one task.
    type Sink: Sink;

    /// Creates the writer of one task.
    fn sink(&self, task: &SinkTask) -> Self::Sink;

    /// Creates the writer of one task for a job that runs at most once. Such a job does not wait
    /// for its epochs: the writer should make its output visible at once, and must not write
    /// anything again after a failure. By default this is the same writer as for any other job,
    /// whose output becomes visible with its epoch.
    fn sink_at_most_once(&self, task: &SinkTask) -> Self::Sink {
        self.sink(task)
    }

    /// True if output becomes visible only when its epoch commits. Other sinks are at least once.
    fn transactional(&self) -> bool;

    /// True if output can become visible before its epoch has committed. A job with such a sink
    /// cannot read unsorted input a second time by itself.
    fn writes_before_commit(&self) -> bool {
        !self.transactional()
    }

    /// The driver that carries out the calls of its writers. Each process that runs the job
    /// registers it. A connector that wraps another one returns the driver of that one.
    fn driver(&self) -> Option<Arc<dyn Driver>> {
        None
    }

    /// The kind of connector, such as `kafka`. An update is refused if a sink of another kind would
    /// get what this one has saved, so keep the word from one version to the next. `None` if the
    /// connector ignores what others have saved, or checks that itself.
    fn kind(&self) -> Option<&'static str> {
        None
    }

    /// True if a record replaces the earlier ones of its key, as in an upsert. One task then reads
    /// files that stand directly before the sink, in their order. If the records can overtake each
    /// other all the same, the job warns.
    fn needs_order(&self) -> bool {
        false
    }

    /// True if all records have to go to one task, whatever the parallelism of the job.
    fn needs_one_task(&self) -> bool {
        false
    }

    /// Called first if the job has the option `--replace-rows`. True if the sink follows it.
    #[doc(hidden)]
    fn replace_rows(&mut self) -> bool {
        false
    }

    /// Called before `--fresh` removes anything. It may block. The error says why this task would
    /// refuse its server's place without state.
    #[doc(hidden)]
    fn check_start_over(&self, task: &SinkTask) -> Result<(), String> {
        let _ = task;
        Ok(())
    }

    /// What it writes to, if others must not write there too.
    #[doc(hidden)]
    fn target(&self) -> Option<SinkTarget> {
        None
    }

    /// With how many lines each of its files begins that are not records.
    #[doc(hidden)]
    fn header_lines(&self) -> usize {
        0
    }

    /// True if it writes to standard output, which may be a terminal.
    fn writes_stdout(&self) -> bool {
        false
    }

    /// The address of the output for people, such as a folder. `None` if there is nothing to find.
    fn place(&self) -> Option<String> {
        None
    }

    /// Called when an app starts from a savepoint of another app. Returns the sink state with which
    /// the sink opens, or `None` if it has nothing to continue. `sink_state` is the one in the
    /// savepoint. `visible` is true if the other app has made all its output up to the savepoint
    /// visible.
    ///
    /// The other app may still run, and several apps can start from one savepoint. So the returned
    /// sink state must not refer to anything that another app still uses.
    ///
    /// # Errors
    /// The message for the user, for example that the sink state cannot be read.
    fn inherit(&self, sink_state: &[u8], visible: bool) -> Result<Option<Vec<u8>>, String> {
        Ok((!visible).then(|| sink_state.to_vec()))
    }

    /// Called when the app itself resumes from an epoch whose whole output is visible. Returns the
    /// sink state with which the sink opens. It should not name this output any more: by now,
    /// others may have removed it, or what shows that it is there.
    ///
    /// By default, this is what [`Self::inherit`] returns, or the same sink state if that is
    /// nothing.
    ///
    /// # Errors
    /// Why the sink state cannot be read. The sink then opens with the sink state as it is.
    fn forget_visible(&self, sink_state: &[u8]) -> Result<Vec<u8>, String> {
        Ok(self.inherit(sink_state, true)?.unwrap_or_else(|| sink_state.to_vec()))
    }

    /// Called when a job in one process has finished or stopped, and its commit log says that all
    /// output is visible. No start repeats this output, so marks of its delivery can go. The call
    /// may block, and a crash can come in its place.
    fn clean_up(&self) {}
}

/// What a sink writes to.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SinkTarget {
    /// The files with this prefix in this folder. Two sinks would choose the same names.
    Files { folder: String, prefix: String },
    /// The table or topic at this address. Two runs of a job would both write their output there.
    Server(String),
}

/// An object of the checkpoint store, with the length and checksum that show whether it is intact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectRef {
    /// Its name in the store.
    pub name: String,
    /// Its length in bytes.
    pub len: u64,
    /// The CRC32C of its content.
    pub crc: u32,
}

impl ObjectRef {
    /// True if this is the content that was written.
    #[must_use]
    pub fn is_intact(&self, content: &[u8]) -> bool {
        content.len() as u64 == self.len && crc32c::crc32c(content) == self.crc
    }
}

/// What a sink task reports about its output, as its connector encoded it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    /// The index of the sink's task when the epoch was taken.
    pub index: u32,
    /// The output that is staged, and the output that has to be made visible.
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
    /// The objects that this output needs.
    pub objects: Vec<ObjectRef>,
}

/// The task for which a sink writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SinkTask {
    /// The app's name.
    pub app: String,
    /// The sink's name in the job.
    pub name: String,
    /// The task's index.
    pub index: u32,
    /// How many tasks the sink has.
    pub parallelism: u32,
    /// Differs between any two attempts of the task. Names of staged output contain it, because an
    /// earlier attempt that was given up may still be writing.
    pub attempt: Attempt,
}

/// Writes the records of one task. It does no I/O itself, but requests it through the context. The
/// driver performs these requests in their order.
///
/// Output is committed in two phases. At the barrier, [`Self::prepare`] asks for all I/O that makes
/// the epoch's output durable, and returns a description of this output, its *sink state*. The sink
/// state becomes part of the epoch's record. When this record exists, [`Self::commit`] makes the
/// output visible. After a crash, [`Self::open`] gets the sink states of the last committed epoch,
/// and has to make visible again what may still be invisible.
///
/// A request is outstanding until [`Self::answered`] returns that it is done. The sink state of an
/// epoch is recorded when all earlier requests are done. So a sink whose server does not answer
/// repeats its requests, and meanwhile the epoch gets older.
pub trait Sink: Send + 'static {
    /// The records that it writes.
    type In: Record;

    /// Called before [`Self::open`], and before any task of the app reads a record: makes sure that
    /// no other job writes to the same place, and that it holds no output of another run. `pending`
    /// is the same as for [`Self::open`], and `restored` the epoch from which the task continues; 0
    /// if it starts without state. False if a slow file system has not answered yet: the engine
    /// asks again.
    ///
    /// # Errors
    /// The message for the user: which place is in use, and what to do.
    fn check(
        &mut self,
        pending: &[Pending],
        restored: Epoch,
        files: &mut dyn Files,
    ) -> Result<bool, String> {
        let _ = (pending, restored, files);
        Ok(true)
    }

    /// Continues from the last committed epoch: makes its output visible, and removes later output.
    ///
    /// # Errors
    /// The message for the user, for example that output is missing.
    fn open(&mut self, pending: &[Pending], cx: &mut SinkContext<'_>) -> Result<(), String>;

    /// True as soon as it accepts records; before that, no barrier passes either. The engine asks a
    /// sink that first needs an answer from a server again after each answer.
    fn is_open(&self) -> bool {
        true
    }

    /// Return false while too much output waits. The sink then gets no records and no barrier, and
    /// its task and those before it wait. The engine asks again in each time slice, and every
    /// answer causes a time slice. Return false only while output drains that needs no further
    /// barrier; otherwise the job deadlocks.
    fn has_room(&self) -> bool {
        true
    }

    /// Writes a record. If the record can never be written, quarantine it with [`IoQueue::refuse`].
    ///
    /// # Errors
    /// The message for the user: what happened and what to do. The task fails.
    fn write(
        &mut self,
        meta: Meta,
        view: <Self::In as Record>::View<'_>,
        cx: &mut SinkContext<'_>,
    ) -> Result<(), String>;

    /// As [`Self::write`], for a sink that looks at files before it accepts a record. The engine
    /// calls this method, so a sink that wraps another one should pass it on.
    ///
    /// # Errors
    /// As [`Self::write`].
    #[inline]
    fn write_with_files(
        &mut self,
        meta: Meta,
        view: <Self::In as Record>::View<'_>,
        cx: &mut SinkContext<'_>,
        files: &mut dyn Files,
    ) -> Result<(), String> {
        let _ = files;
        self.write(meta, view, cx)
    }

    /// Writes a record without taking it, so that the next one can reuse its allocations. False if
    /// the sink needs the record itself, which [`Self::write_with_files`] then gets.
    #[doc(hidden)]
    #[inline(always)]
    fn write_ref(&mut self, _: &<Self::In as Record>::View<'_>, _: &mut SinkContext<'_>) -> bool {
        false
    }

    /// Called when the task has nothing else to do: send the output that you have collected.
    fn idle(&mut self, cx: &mut SinkContext<'_>) {
        let _ = cx;
    }

    /// Called at the barrier of an epoch. The returned sink state is recorded when all I/O that was
    /// requested so far is done. `last` is true if no record follows in this run: the stream has
    /// ended, or the user stops the job. All output then has to become visible with this epoch,
    /// because the job may never run again. If the stream has ended, `epoch` is the first epoch
    /// that can hold this output: the one after the last barrier.
    ///
    /// # Errors
    /// The message for the user: what happened and what to do. The task fails.
    fn prepare(
        &mut self,
        epoch: Epoch,
        last: bool,
        cx: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String>;

    /// The objects to which the sink state refers that [`Self::prepare`] has just returned. The
    /// store keeps them as long as an epoch contains this sink state, and [`Self::open`] gets them
    /// with it.
    fn objects(&self) -> Vec<ObjectRef> {
        Vec::new()
    }

    /// A request has succeeded or failed.
    ///
    /// # Errors
    /// The message for the user: what happened and what to do. The task fails.
    fn answered(
        &mut self,
        token: Token,
        result: Result<Vec<u8>, IoError>,
        cx: &mut SinkContext<'_>,
    ) -> Result<Answered, String> {
        let _ = (token, cx);
        result.map(|_| Answered::Done).map_err(|error| describe(&error))
    }

    /// How much output is not visible yet.
    fn waiting(&self) -> Waiting {
        Waiting::default()
    }

    /// Called when the epoch has committed: make all output visible that was prepared up to this
    /// epoch.
    ///
    /// # Errors
    /// The message for the user: what happened and what to do. The task fails.
    fn commit(&mut self, epoch: Epoch, cx: &mut SinkContext<'_>) -> Result<(), String>;
}

/// How a sink reacts to an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answered {
    /// The request is done.
    Done,
    /// Repeat the request, or replace it by this one. It stays outstanding.
    Again {
        /// The new request.
        request: Request,
        /// Send it not before this time.
        at: Time,
    },
}

/// A request that takes the place of another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// I/O.
    Io(IoRequest),
    /// Read an object that the sink has stored with [`IoQueue::keep`].
    Fetch(ObjectRef),
}

impl From<IoRequest> for Request {
    fn from(request: IoRequest) -> Self {
        Self::Io(request)
    }
}

/// The output of a sink that is not visible yet, for metrics and for the memory budget.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waiting {
    /// Its bytes, wherever they are.
    pub bytes: u64,
    /// The part of them that is in memory.
    pub allocated: usize,
    /// When the oldest epoch committed whose output is not visible yet; none if all committed
    /// output is visible.
    pub since: Option<Time>,
}

/// What a sink can use.
pub struct SinkContext<'a> {
    /// The monotonic time.
    pub now: Time,
    /// The wall-clock time.
    pub wall: WallTime,
    /// Takes its requests for I/O.
    pub io: &'a mut IoQueue,
}

/// The I/O that a task has asked for, and which of it is outstanding.
#[derive(Clone, Debug, Default)]
pub struct IoQueue {
    last: u64,
    bytes: usize,
    requests: Vec<(Token, IoRequest)>,
    objects: Vec<(Token, ObjectRequest)>,
    /// Requests that replace others, until their time comes.
    later: BTreeMap<Token, (Time, Request)>,
    outstanding: BTreeSet<Token>,
    /// Requests without an answer. No epoch waits for them.
    service_requests: BTreeSet<Token>,
    /// Deliveries of committed output. No epoch waits for them either.
    deliveries: BTreeSet<Token>,
    sizes: BTreeMap<Token, usize>,
    /// The folder of the task's objects. Its name contains the attempt.
    folder: String,
    /// The last epoch whose barrier the task has passed.
    passed: Epoch,
    /// How many objects have got a name.
    named: u64,
    refused: Option<String>,
    warnings: Vec<String>,
    /// The user stops the job with the epoch of the present barrier.
    stops: bool,
    is_backlog: bool,
    pub(crate) is_replaying: bool,
    may_write_again: bool,
    pub(crate) first_answer: FirstAnswer,
    memory: Option<usize>,
}

/// A request to the checkpoint store for a sink.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectRequest {
    /// Write this object.
    Keep(ObjectRef, Blob),
    /// Read this object.
    Fetch(ObjectRef),
}

impl IoQueue {
    /// A queue whose tokens begin above `token`, and whose objects are in `folder`.
    #[must_use]
    pub fn new(token: Token, folder: String, passed: Epoch) -> Self {
        Self { last: token.0, folder, passed, ..Self::default() }
    }

    fn token(&mut self, bytes: usize) -> Token {
        self.last += 1;
        let token = Token(self.last);
        if bytes > 0 {
            self.bytes += bytes;
            self.sizes.insert(token, bytes);
        }
        self.outstanding.insert(token);
        token
    }

    /// Asks for I/O.
    pub fn submit(&mut self, request: IoRequest) -> Token {
        let bytes = match &request {
            IoRequest::Write { bytes, .. } | IoRequest::Print { bytes } => bytes.len(),
            _ => 0,
        };
        let token = self.token(bytes);
        self.requests.push((token, request));
        token
    }

    /// Asks a service. Other than for I/O, no epoch waits for the answer.
    pub(crate) fn ask(&mut self, question: Question) -> Token {
        self.last += 1;
        let token = Token(self.last);
        self.service_requests.insert(token);
        self.requests.push((token, IoRequest::Ask(question)));
        token
    }

    /// Reserves a request that delivers committed output, and may take long. [`Self::again`] sends
    /// it. Epochs do not wait for it, so sink states have to name this output until it is done.
    /// Until then, the output of the epoch that has just committed does not count as visible.
    pub fn reserve_delivery(&mut self) -> Token {
        self.last += 1;
        self.deliveries.insert(Token(self.last));
        Token(self.last)
    }

    /// Stores these bytes in the checkpoint store. They stay there as long as [`Sink::objects`]
    /// names the object.
    pub fn keep(&mut self, bytes: Blob) -> (ObjectRef, Token) {
        self.named += 1;
        // The first epoch whose record may name it.
        let epoch = self.passed.next().0;
        let name = alloc::format!("{}-e{epoch:010}-{}", self.folder, self.named);
        let object = ObjectRef { name, len: bytes.len() as u64, crc: crc32c::crc32c(&bytes) };
        let token = self.token(bytes.len());
        self.objects.push((token, ObjectRequest::Keep(object.clone(), bytes)));
        (object, token)
    }

    /// Reads an object. Its content is checked before the sink gets it.
    pub fn fetch(&mut self, object: ObjectRef) -> Token {
        let token = self.token(0);
        self.objects.push((token, ObjectRequest::Fetch(object)));
        token
    }

    /// Quarantines the current record with this reason, because it can never be written.
    pub fn refuse(&mut self, reason: String) {
        self.refused = Some(reason);
    }

    /// Shows a warning to the user; the task continues.
    pub fn warn(&mut self, text: String) {
        self.warnings.push(text);
    }

    /// The warnings for the user since the last call.
    pub fn take_warnings(&mut self) -> Vec<String> {
        core::mem::take(&mut self.warnings)
    }

    pub(crate) const fn take_refused(&mut self) -> Option<String> {
        self.refused.take()
    }

    /// The I/O that was requested since the last call.
    pub fn take(&mut self) -> Vec<(Token, IoRequest)> {
        core::mem::take(&mut self.requests)
    }

    /// The requests to the checkpoint store since the last call.
    pub fn take_objects(&mut self) -> Vec<(Token, ObjectRequest)> {
        core::mem::take(&mut self.objects)
    }

    /// A request was performed; false if this was reported before.
    pub fn done(&mut self, token: Token) -> bool {
        self.bytes -= self.sizes.remove(&token).unwrap_or(0);
        self.outstanding.remove(&token)
            || self.service_requests.remove(&token)
            || self.deliveries.remove(&token)
    }

    /// Replaces a request that was performed by this one. It stays outstanding.
    pub fn again(&mut self, token: Token, request: Request, at: Time) {
        assert!(self.is_outstanding(token), "only an outstanding request is repeated");
        self.later.insert(token, (at, request));
    }

    /// Sends the requests whose time has come.
    pub fn resume(&mut self, now: Time) {
        for (token, (_, request)) in self.later.extract_if(.., |_, (at, _)| *at <= now) {
            match request {
                Request::Io(request) => self.requests.push((token, request)),
                Request::Fetch(object) => {
                    self.objects.push((token, ObjectRequest::Fetch(object)));
                }
            }
        }
    }

    /// When [`Self::resume`] is due.
    #[must_use]
    pub fn next_due(&self) -> Option<Time> {
        self.later.values().map(|(at, _)| *at).min()
    }

    /// True in [`Sink::prepare`] if the user stops the job with this epoch. No later epoch can
    /// record then what the sink does when the epoch has committed.
    #[must_use]
    pub const fn is_stopping(&self) -> bool {
        self.stops
    }

    /// True if a source before the sink was [in its snapshot](super::Source::is_in_snapshot) at the
    /// present barrier. Flink calls that processing a backlog.
    #[must_use]
    pub const fn is_backlog(&self) -> bool {
        self.is_backlog
    }

    #[doc(hidden)]
    pub const fn set_backlog(&mut self, is_backlog: bool) {
        self.is_backlog = is_backlog;
    }

    /// True if the job has `--write-again` or `--fall-back`. Otherwise a sink should fail if its
    /// place has output of the job that the restored state does not know.
    #[must_use]
    pub const fn may_write_again(&self) -> bool {
        self.may_write_again
    }

    /// Sets what [`Self::may_write_again`] returns.
    #[must_use]
    pub const fn writing_again(mut self, is_allowed: bool) -> Self {
        self.may_write_again = is_allowed;
        self
    }

    /// True if the current record comes from the quarantine, so that later ones have passed it.
    #[must_use]
    pub const fn is_replaying(&self) -> bool {
        self.is_replaying
    }

    /// The bytes that the sink should hold at most, as its share of the executor's memory budget;
    /// `None` without a budget. It changes when the executor gets other tasks.
    #[must_use]
    pub const fn memory(&self) -> Option<usize> {
        self.memory
    }

    /// Sets what [`Self::memory`] returns.
    pub const fn set_memory(&mut self, bytes: usize) {
        self.memory = Some(bytes);
    }

    /// Sets what [`Self::is_stopping`] returns.
    pub const fn set_stopping(&mut self, stops: bool) {
        self.stops = stops;
    }

    /// The last epoch whose barrier the task has passed, or from which it was restored.
    #[must_use]
    pub const fn passed(&self) -> Epoch {
        self.passed
    }

    /// The task has passed the barrier of this epoch.
    pub(crate) const fn pass(&mut self, epoch: Epoch) {
        self.passed = epoch;
    }

    /// True if this request is not done yet.
    #[must_use]
    pub fn is_outstanding(&self, token: Token) -> bool {
        self.outstanding.contains(&token)
            || self.service_requests.contains(&token)
            || self.is_delivery(token)
    }

    pub(crate) fn is_delivery(&self, token: Token) -> bool {
        self.deliveries.contains(&token)
    }

    /// As [`Self::is_done`], but deliveries count too.
    pub(crate) fn is_delivered(&self, mark: Token) -> bool {
        self.is_done(mark) && self.deliveries.first().is_none_or(|first| *first > mark)
    }

    /// The last request so far. It is done when all requests up to it are done.
    #[must_use]
    pub const fn mark(&self) -> Token {
        Token(self.last)
    }

    /// True if all requests up to this one are done.
    #[must_use]
    pub fn is_done(&self, mark: Token) -> bool {
        self.outstanding.first().is_none_or(|first| *first > mark)
    }

    /// Bytes of the writes that are outstanding.
    #[must_use]
    pub const fn bytes_outstanding(&self) -> usize {
        self.bytes
    }
}

/// Why a sink's I/O failed and what to do, for the user.
#[must_use]
pub fn describe(error: &IoError) -> String {
    use alloc::format;

    use crate::request::IoErrorKind;
    let advice = match error.kind {
        IoErrorKind::Full => "; make room and start again, nothing that has committed is lost",
        IoErrorKind::Denied => "; give this user the right to write there and start again",
        IoErrorKind::Damaged => "; another program changed it: restore it, or use --fresh",
        IoErrorKind::Unavailable => {
            "; start again when it works, nothing that has committed is lost"
        }
        IoErrorKind::NotFound | IoErrorKind::Other => "",
    };
    format!("{error}{advice}")
}
