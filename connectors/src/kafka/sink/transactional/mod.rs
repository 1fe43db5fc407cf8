//! The transactional writer. It sends output only after the epoch of that output has committed.
//!
//! When a producer dies, its open transaction is aborted. So an open transaction cannot be what the
//! sink prepares at a barrier. Instead the sink stores its output as segments in the checkpoint
//! store, and the epoch's record refers to them. Once the record exists, the sink sends the
//! segments in one short transaction, which also commits the number of the epoch as an offset (the
//! mark). A writer that restarts from a record first fences every producer of the ids in that
//! record. Then it reads the mark, which only this writer can change from then on. Then it sends
//! the missing output, in order, before it accepts new records.
//!
//! A task makes its transactional id when it starts without state: the names of the app and of the
//! sink, the number of the task, and the time. The saved state has the id, so it is the same after
//! a restart, and another app of the same program has another one. An app that starts from a
//! savepoint makes new ids, because the app that made the savepoint may still use its own.
//!
//! Brokers abort a transaction that takes too long. If a slow broker has not accepted the output
//! within half of that time, the sink splits it over several transactions, and the metadata of the
//! offset says how many segments of the epoch they have. The sink does not see what is still in the
//! producer's queue. So after a failed transaction it tries again with half as many segments, and
//! after a full one that was fast it allows more.
//!
//! All requests to the producer form one sequence: the next one replaces the one that was answered,
//! until nothing is left to do. So this request stays outstanding until the output of all committed
//! epochs is in Kafka, and the state of a later epoch is not saved before.

mod earlier;
mod marks;
mod refused;

use std::marker::PhantomData;
use std::time::Duration;

use gear_core::api::Record;
use gear_core::api::sink::{Answered, Request, SinkContext, SinkTask, Waiting};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::{Blob, IoError};
use gear_core::id::{Attempt, Epoch, Token};
use gear_core::protocol::message::{ObjectRef, Pending};
use gear_core::time::Time;

use super::Choices;
use super::client::{Client, call, unexpected_reply};
use super::command::{Command, Reply, Session, decode};
use super::output::{Id, Output, spill};
use super::state::{SinkState, StateWriter};
use crate::common::faults::{Fault, Faults};
use crate::common::segment::{Segment, sizes};
use crate::kit::sink::batches::segment_bytes;
pub(super) use earlier::OutputNote;

/// The mark is written again after this time even if there is no output, because brokers delete the
/// offsets of idle groups: by default after seven days, before Kafka 2.0 after one.
const MARK_AGAIN: Duration = Duration::from_secs(6 * 3_600);
/// How long an app that starts from a savepoint waits for another app to write the output that the
/// savepoint contains. That app usually does so within a second of the epoch's commit.
const SPARED: Duration = Duration::from_secs(10);
/// The default transaction timeout of the client library.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// A transaction is committed after this fraction (one half) of the timeout. The rest has to
/// suffice for the last segment, the queue and the commit.
const LONG_PART: u32 = 2;
/// If a full transaction took less than this fraction (one quarter) of the timeout, the next one
/// may be twice as large.
const SHORT_PART: u32 = 4;

/// Writes the records of one task in transactions.
pub(super) struct Transactional<T: Record, F: Faults> {
    client: Client<T>,
    choices: Choices,
    index: u32,
    attempt: Attempt,
    /// The id of the cluster to which earlier attempts have written.
    cluster: Option<String>,
    /// Records that the topic refuses are left out of committed output.
    sifts: bool,
    /// The id of this task, then those of tasks that no longer exist, until their output is
    /// written.
    ids: Vec<Id>,
    note: OutputNote,
    /// The user accepts a topic that has output which the restored state does not know.
    may_write_again: bool,
    /// The segments of the current epoch.
    segments: Vec<Segment>,
    /// The outstanding request, and its purpose.
    outstanding: Option<(Token, RequestKind)>,
    open: bool,
    /// True if output of committed epochs is waiting and the memory limit is exceeded.
    full: bool,
    faults: PhantomData<fn() -> F>,
}

/// The purpose of a request to the producer or to the checkpoint store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestKind {
    Describe,
    ReadNote,
    WriteNote,
    /// Looks at the mark of another app.
    Peek(usize),
    Fence(usize),
    ReadMark(usize),
    /// Fetches the content of the next segment.
    Fetch(usize),
    Send(usize),
    Commit(usize),
}

impl<T: Record, F: Faults> Transactional<T, F> {
    pub(super) fn new(client: Client<T>, choices: Choices, task: &SinkTask) -> Self {
        let SinkTask { app, name, index, attempt, .. } = task;
        let id = format!("gear.{app}.{name}.{index}");
        let own = Id::new(id, client.topic.clone(), 0, Time::ZERO);
        Self {
            client,
            choices,
            index: *index,
            attempt: *attempt,
            cluster: None,
            sifts: false,
            ids: vec![own],
            note: OutputNote::of(task),
            may_write_again: false,
            segments: Vec::new(),
            outstanding: None,
            open: false,
            full: false,
            faults: PhantomData,
        }
    }

    /// The transactional id of the task.
    #[cfg(test)]
    pub(super) fn id(&self) -> &str {
        &self.ids[0].name
    }

    pub(super) const fn is_open(&self) -> bool {
        self.open
    }

    pub(super) const fn has_room(&self) -> bool {
        !self.full
    }

    pub(super) fn open(
        &mut self,
        pending: &[Pending],
        cx: &mut SinkContext<'_>,
    ) -> Result<(), String> {
        self.may_write_again = cx.io.may_write_again();
        let is_new_job = pending.is_empty() && cx.io.passed() == Epoch(0);
        let mut started_from = is_new_job.then_some(Epoch(0));
        let mut others = Vec::new();
        let mut own = None;
        for state in pending {
            let (ids, writer) = Id::of_state(&state.bytes, &state.objects, cx.now)?;
            // Attempts of one app rise. An app that starts from a savepoint has its first one.
            let is_ours = |writer: &StateWriter| writer.attempt < self.attempt.0;
            let is_ours = writer.as_ref().map(is_ours);
            let is_own = state.index == self.index && is_ours == Some(true);
            let spared_until = (is_ours == Some(false)).then_some(cx.now + SPARED);
            for (index, mut id) in ids.into_iter().enumerate() {
                let may_be_ahead = spared_until.is_some() && self.minds_output_of(&id);
                if may_be_ahead {
                    started_from = Some(Epoch(id.known).max(cx.io.passed()));
                }
                if is_own && index == 0 {
                    own = Some(id);
                } else if !id.outputs.is_empty() || may_be_ahead {
                    (id.spared_until, id.is_foreign) = (spared_until, spared_until.is_some());
                    others.push(id);
                }
            }
            if is_ours == Some(true) {
                self.cluster = writer.and_then(|writer| writer.cluster).or(self.cluster.take());
            }
        }
        self.note.unchecked_after =
            started_from.filter(|_| self.index == 0 && !self.may_write_again);
        // A new lineage is larger than all earlier ones, because it is the current time.
        let lineage = u64::try_from(cx.wall.0).unwrap_or(0).max(1);
        let Id { name, topic, .. } = self.ids.remove(0);
        let new = || Id::new(format!("{name}.{lineage:x}"), topic, lineage, cx.now);
        self.ids.push(own.unwrap_or_else(new));
        if F::has(Fault::FenceOwnIdOnly) {
            let own = &mut self.ids[0].outputs;
            own.extend(others.drain(..).flat_map(|id| id.outputs));
            own.make_contiguous().sort_by_key(|output| output.epoch);
        }
        self.ids.append(&mut others);
        self.send_next_request(cx);
        Ok(())
    }

    #[inline]
    pub(super) fn write(&mut self, meta: Meta, view: T::View<'_>, cx: &mut SinkContext<'_>) {
        self.client.write(meta, view, cx);
        if self.client.buffer.len() >= segment_bytes(self.choices.segment, cx.io) {
            self.cut(cx);
        }
    }

    pub(super) fn prepare(
        &mut self,
        epoch: Epoch,
        cx: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String> {
        self.cut(cx);
        let segments = std::mem::take(&mut self.segments);
        if !segments.is_empty() {
            let output = Output { epoch: epoch.0, segments, since: None };
            self.ids[0].outputs.push_back(output);
        }
        if F::has(Fault::ProduceBeforeRecord) {
            self.commit(epoch, cx);
        }
        let named = |id: &Id| {
            let mut state = id.state();
            state.outputs.drain(..Self::unnamed(id));
            state
        };
        let cluster = self.client.cluster.as_ref().or(self.cluster.as_ref()).cloned();
        let writer = Some(StateWriter { attempt: self.attempt.0, cluster });
        SinkState { epoch: epoch.0, ids: self.ids.iter().map(named).collect(), writer }.encode()
    }

    pub(super) fn objects(&self) -> Vec<ObjectRef> {
        let outputs = self.ids.iter().flat_map(|id| id.outputs.iter().skip(Self::unnamed(id)));
        let segments = outputs.flat_map(|output| &output.segments);
        segments.map(|segment| segment.object.clone()).collect()
    }

    /// How many outputs the saved state leaves out: none, except for a seeded bug.
    fn unnamed(id: &Id) -> usize {
        if F::has(Fault::CollectBeforeProduced) { id.outputs.len().saturating_sub(1) } else { 0 }
    }

    pub(super) fn commit(&mut self, epoch: Epoch, cx: &mut SinkContext<'_>) {
        let own = &mut self.ids[0];
        for output in own.outputs.iter_mut().filter(|output| output.epoch <= epoch.0) {
            output.since.get_or_insert(cx.now);
        }
        own.unmarked |= cx.now.since(own.marked_at) >= MARK_AGAIN;
        self.client.plan_refresh(cx.now);
        self.send_next_request(cx);
        self.update_backpressure();
    }

    pub(super) fn answered(
        &mut self,
        token: Token,
        result: Result<Vec<u8>, IoError>,
        cx: &mut SinkContext<'_>,
    ) -> Result<Answered, String> {
        let Some((_, kind)) = self.outstanding.filter(|(sent, _)| *sent == token) else {
            let kept = result.map_err(|error| gear_core::api::sink::describe(&error));
            return kept.map(|_| self.on_stored(token, cx));
        };
        // Without an answer it is unknown whether the segment is part of the transaction.
        let is_known = result.is_ok() || matches!(kind, RequestKind::Fetch(_));
        let at = match result {
            Err(error) => Some(self.on_error(kind, &error, cx)?),
            Ok(bytes) => {
                // An answer of the checkpoint store says nothing about the brokers.
                if !matches!(kind, RequestKind::Fetch(_)) {
                    self.client.reset_backoff();
                }
                self.handle_reply(kind, bytes, cx)?
            }
        };
        if let RequestKind::Send(id) | RequestKind::Fetch(id) = kind
            && (is_known || F::has(Fault::EndUnheard))
        {
            let is_long = self.age(id, cx.now) >= self.timeout() / LONG_PART;
            let id = &mut self.ids[id];
            let sent = id.sent - id.done;
            id.ending = sent > 0 && (is_long || sent >= id.most);
        }
        self.update_backpressure();
        let Some(kind) = self.next_kind() else {
            self.outstanding = None;
            self.on_idle(cx);
            return Ok(Answered::Done);
        };
        self.outstanding = Some((token, kind));
        let request = self.start_request(kind, cx);
        self.spill(cx);
        Ok(Answered::Again { request, at: at.unwrap_or(cx.now) })
    }

    pub(super) fn waiting(&self) -> Waiting {
        let outputs = || self.ids.iter().flat_map(|id| &id.outputs);
        let segments = self.ids.iter().flat_map(Id::segments).chain(&self.segments);
        let (bytes, allocated) = sizes(segments);
        let buffered = self.client.buffer.len();
        Waiting {
            bytes: bytes + buffered as u64,
            allocated: allocated + buffered,
            since: outputs().filter_map(|output| output.since).min(),
        }
    }

    /// Makes a segment of the buffered records, and stores it.
    fn cut(&mut self, cx: &mut SinkContext<'_>) {
        if let Some(bytes) = self.client.cut() {
            self.segments.push(Segment::store(bytes, cx.io));
            self.update_backpressure();
        }
    }

    /// Decides whether the task may accept more records. Above the memory limit the sink accepts
    /// half of what it sends. So a large epoch slows the job instead of stopping it, and the next
    /// epoch is smaller.
    fn update_backpressure(&mut self) {
        let waits_for = |output: &Output| output.since.is_some();
        let all = || self.ids.iter().flat_map(|id| &id.outputs);
        if !F::has(Fault::WaitForUncommitted) && !all().any(waits_for) {
            self.full = false;
            return;
        }
        let bytes = |segments: &mut dyn Iterator<Item = &Segment>| sizes(segments).0;
        let sent = bytes(&mut self.ids.iter().flat_map(|id| id.segments().take(id.sent)));
        let newer = all().filter(|output| !waits_for(output)).flat_map(|output| &output.segments);
        let newer = bytes(&mut newer.chain(&self.segments));
        let waiting = bytes(&mut self.ids.iter().flat_map(Id::segments).chain(&self.segments));
        self.full = waiting - sent > self.choices.memory as u64 && newer >= sent / 2;
    }

    /// Notes that a segment is in the checkpoint store.
    fn on_stored(&mut self, token: Token, cx: &SinkContext<'_>) -> Answered {
        let segments = self.ids.iter_mut().flat_map(Id::segments_mut).chain(&mut self.segments);
        for segment in segments {
            segment.note_stored(token);
        }
        self.spill(cx);
        Answered::Done
    }

    fn spill(&mut self, cx: &SinkContext<'_>) {
        // The segment that is being sent may have to be sent again, so it stays in memory.
        let busy = match self.outstanding {
            Some((_, RequestKind::Send(id) | RequestKind::Fetch(id))) => Some(id),
            _ => None,
        };
        let held = busy.and_then(|id| self.ids[id].next_mut()?.bytes.take());
        let allocated = self.waiting().allocated;
        let segments = self.ids.iter_mut().flat_map(Id::segments_mut).chain(&mut self.segments);
        spill(segments, allocated, self.choices.memory.min(cx.io.memory().unwrap_or(usize::MAX)));
        if let Some(segment) = busy.and_then(|id| self.ids[id].next_mut()) {
            segment.bytes = held;
        }
    }

    /// Sends the next request, unless one is outstanding or there is nothing to do.
    fn send_next_request(&mut self, cx: &mut SinkContext<'_>) {
        if self.outstanding.is_some() {
            return;
        }
        let Some(kind) = self.next_kind() else { return };
        let token = match self.start_request(kind, cx) {
            Request::Io(request) => cx.io.submit(request),
            Request::Fetch(object) => cx.io.fetch(object),
        };
        self.outstanding = Some((token, kind));
    }

    /// The purpose of the next request. All producers are fenced before any mark is read, and all
    /// marks are read before any output is sent.
    fn next_kind(&self) -> Option<RequestKind> {
        if !self.client.is_described() {
            return Some(RequestKind::Describe);
        }
        let first = |has: fn(&Id) -> bool| self.ids.iter().position(|id| !has(id));
        if let Some(id) = first(|id| id.fenced) {
            let is_spared = self.ids[id].spared_until.is_some();
            return Some(if is_spared { RequestKind::Peek(id) } else { RequestKind::Fence(id) });
        }
        if let Some(id) = first(|id| id.mark_read) {
            return Some(RequestKind::ReadMark(id));
        }
        if self.note.unchecked_after.is_some() {
            return Some(RequestKind::ReadNote);
        }
        if self.note.due.is_some() && self.ids.iter().all(|id| id.done == 0) {
            return Some(RequestKind::WriteNote);
        }
        let next = |(number, id): (usize, &Id)| match id.due() {
            Some(output) => Some(match output.segments.get(id.sent).filter(|_| !id.ending) {
                Some(Segment { bytes: Some(_), .. }) => RequestKind::Send(number),
                Some(_) => RequestKind::Fetch(number),
                None => RequestKind::Commit(number),
            }),
            None => id.unmarked.then_some(RequestKind::Commit(number)),
        };
        let next = self.ids.iter().enumerate().find_map(next);
        next.or_else(|| self.client.is_refresh_due().then_some(RequestKind::Describe))
    }

    /// Called when there is nothing left to do.
    fn on_idle(&mut self, cx: &SinkContext<'_>) {
        self.open = true;
        self.client.rest();
        // The output of tasks that no longer exist has been written, so their ids are not needed
        // any more.
        self.ids.truncate(1);
        debug_assert!(self.ids[0].due().is_none() && cx.now >= self.ids[0].marked_at);
    }

    fn start_request(&mut self, kind: RequestKind, cx: &mut SinkContext<'_>) -> Request {
        if let RequestKind::Send(id) = kind {
            self.renew(id, cx.wall);
            if self.sifts {
                self.sift(id, cx);
            }
        }
        if let RequestKind::Send(id) | RequestKind::Commit(id) = kind {
            let id = &mut self.ids[id];
            id.began.get_or_insert(cx.now);
            // If the reply to a commit is missing, the next request has to repeat the commit, even
            // if more output is due by then.
            id.ending |= matches!(kind, RequestKind::Commit(_));
        }
        self.request(kind)
    }

    fn request(&self, kind: RequestKind) -> Request {
        let session = |id: &Id| Session { attempt: self.attempt.0, number: id.producer };
        let mut body = Blob::default();
        let command = match kind {
            RequestKind::Describe => self.client.describe(),
            RequestKind::ReadNote | RequestKind::WriteNote => {
                let (settings, group, topic) =
                    (self.client.values(), self.note.group.clone(), self.client.topic.clone());
                match kind {
                    RequestKind::ReadNote => Command::Peek { settings, id: group, topic },
                    _ => Command::Note {
                        settings,
                        group,
                        topic,
                        epoch: self.note.due.unwrap_or_default().0,
                    },
                }
            }
            RequestKind::Peek(id) => {
                let id = &self.ids[id];
                let (settings, name, topic) =
                    (self.client.values(), id.name.clone(), id.topic.clone());
                Command::Peek { settings, id: name, topic }
            }
            RequestKind::Fence(id) => {
                let (session, name) = (session(&self.ids[id]), self.ids[id].name.clone());
                Command::Open { session, settings: self.client.values(), id: Some(name) }
            }
            RequestKind::ReadMark(id) => {
                let id = &self.ids[id];
                let (name, topic) = (id.name.clone(), id.topic.clone());
                Command::Look { session: session(id), id: name, topic }
            }
            RequestKind::Fetch(id) => {
                let id = &self.ids[id];
                let output = id.due().expect("it was found due");
                return Request::Fetch(output.segments[id.sent].object.clone());
            }
            RequestKind::Send(id) => {
                let id = &self.ids[id];
                let segment = id.due().and_then(|output| output.segments.get(id.sent));
                body = segment.and_then(|it| it.bytes.clone()).unwrap_or_default();
                let (name, topic) = (Some(id.name.clone()), id.topic.clone());
                let session = session(id);
                let number = (id.sent - id.done) as u32;
                Command::Send { session, id: name, topic, number }
            }
            RequestKind::Commit(id) => {
                let id = &self.ids[id];
                let mut mark = id.mark(self.attempt.0);
                if F::has(Fault::LeaveOutEpochNumber) {
                    (mark.own.epoch, mark.own.segments) = (id.known, 0);
                }
                let (name, topic) = (id.name.clone(), id.topic.clone());
                let (session, number) = (session(id), id.commits);
                Command::Commit { session, id: name, topic, mark, number }
            }
        };
        Request::Io(call(&command, body))
    }

    /// Handles a reply; returns the earliest time for the next request if it has to wait.
    fn handle_reply(
        &mut self,
        kind: RequestKind,
        bytes: Vec<u8>,
        cx: &mut SinkContext<'_>,
    ) -> Result<Option<Time>, String> {
        if let RequestKind::Fetch(id) = kind {
            if let Some(segment) = self.ids[id].next_mut() {
                (segment.bytes, segment.is_sifted) = (Some(bytes.into()), false);
            }
            return Ok(None);
        }
        let reply: Reply = decode(&bytes).map_err(|error| error.to_string())?;
        match (kind, reply) {
            (RequestKind::Describe, reply) => {
                let described = reply.described().map_err(|reply| unexpected_reply(&reply))?;
                if self.client.set_topic(described, cx)? {
                    (0..self.ids.len()).for_each(|id| self.lose(id));
                }
                self.check_cluster()?;
            }
            (RequestKind::ReadNote, Reply::Mark(note)) => {
                self.note.check(note, &self.client.topic)?
            }
            (RequestKind::WriteNote, Reply::Done) => self.note.on_noted(cx.now),
            (RequestKind::Peek(id), Reply::Mark(mark)) => return self.on_peek(id, mark, cx.now),
            (RequestKind::Send(id) | RequestKind::Commit(id), Reply::Refused(reason)) => {
                return self.on_refused(id, &reason, cx).map(Some);
            }
            (RequestKind::Fence(id), Reply::Done) => {
                self.ids[id].fenced = true;
            }
            (RequestKind::ReadMark(id), Reply::Mark(mark)) => self.compare_mark(id, mark)?,
            (RequestKind::Send(id), Reply::Done) => self.ids[id].note_sent(),
            (RequestKind::Commit(id), Reply::Done) => self.produced(id, cx.now),
            (RequestKind::Commit(id), Reply::Lost(_)) if F::has(Fault::TakeUnknownForCommitted) => {
                self.produced(id, cx.now);
                self.lose(id);
            }
            (
                RequestKind::Fence(id)
                | RequestKind::ReadMark(id)
                | RequestKind::Send(id)
                | RequestKind::Commit(id),
                Reply::Lost(reason),
            ) => {
                self.lose(id);
                return Ok(Some(self.client.producer_lost(&reason, cx)));
            }
            (
                RequestKind::Fence(id)
                | RequestKind::ReadMark(id)
                | RequestKind::Send(id)
                | RequestKind::Commit(id),
                Reply::Fenced(reason),
            ) => {
                if !self.may_be_late(id, cx.now) {
                    return Err(self.fenced(id, &reason));
                }
                // Brokers abort a transaction that takes too long by fencing its producer.
                self.lose(id);
                return Ok(Some(self.client.producer_lost(&reason, cx)));
            }
            (_, reply) => return Err(unexpected_reply(&reply)),
        }
        Ok(None)
    }

    /// Handles a request that was not carried out; returns when to retry it.
    fn on_error(
        &mut self,
        kind: RequestKind,
        error: &IoError,
        cx: &mut SinkContext<'_>,
    ) -> Result<Time, String> {
        if kind == RequestKind::Describe && self.client.keeps_topic(cx.now) {
            return Ok(cx.now);
        }
        let producer = match kind {
            RequestKind::Fetch(_) => return self.client.retry_at(error, cx),
            RequestKind::Describe
            | RequestKind::ReadNote
            | RequestKind::WriteNote
            | RequestKind::Peek(_) => None,
            RequestKind::Fence(id)
            | RequestKind::ReadMark(id)
            | RequestKind::Send(id)
            | RequestKind::Commit(id) => Some(id),
        };
        let has_records = match kind {
            RequestKind::Send(_) => true,
            RequestKind::Commit(id) => self.ids[id].sent > self.ids[id].done,
            _ => false,
        };
        // Only records show whether the user may write them. The first one may come after days, and
        // a certificate may have expired by then. So a new client tries it once more.
        let may_pass =
            self.client.has_written || self.open && (!has_records || self.client.denials == 0);
        let Some(at) = self.client.renew_at(error, may_pass, cx) else {
            return self.client.retry_at(error, cx);
        };
        if let Some(id) = producer {
            self.lose(id);
        }
        Ok(at)
    }

    /// Gives up a producer, whatever it has sent. Its transaction may have committed, or may still
    /// do so. But the next producer fences this one, which ends the transaction, and reads the mark
    /// after that. So the mark says what is in the topic.
    ///
    /// If the producer failed with a transaction, the next transaction is half as large.
    fn lose(&mut self, id: usize) {
        let id = &mut self.ids[id];
        let sent = id.sent - id.done;
        if sent > 0 {
            id.most = (sent / 2).max(1);
        }
        let mark_read = id.mark_read;
        id.lose();
        id.mark_read = F::has(Fault::LookBeforeFence) && mark_read;
    }

    /// The time after which a broker aborts a transaction.
    fn timeout(&self) -> Duration {
        let set = self.client.settings.get("transaction.timeout.ms");
        let set = set.and_then(|set| set.parse().ok()).map(Duration::from_millis);
        set.unwrap_or(TRANSACTION_TIMEOUT)
    }

    /// How long the transaction has been open.
    fn age(&self, id: usize, now: Time) -> Duration {
        self.ids[id].began.map_or(Duration::ZERO, |began| now.since(began))
    }

    /// True if the transaction has been open for so long that the broker may have aborted it. The
    /// broker measures the time itself, with another start and another clock, so this leaves a
    /// margin.
    fn may_be_late(&self, id: usize, now: Time) -> bool {
        self.age(id, now) >= self.timeout() * 3 / 4
    }

    fn fenced(&self, id: usize, reason: &str) -> String {
        format!(
            "another producer has the transactional id `{}` ({reason}): either a later attempt of \
             this task, which goes on in its place, or another job on {} that runs with a copy of \
             this job's state; in that case, stop one of the two",
            self.ids[id].name,
            self.client.settings.brokers()
        )
    }

    /// Called when a transaction is committed: with waiting output, with a part of it, or only with
    /// a mark.
    fn produced(&mut self, id: usize, now: Time) {
        let has_records = self.ids[id].sent > self.ids[id].done;
        self.client.written(has_records);
        if has_records {
            self.note.on_output(Epoch(self.ids[id].due().map_or(0, |it| it.epoch)), now);
        }
        let own = self.client.topic.clone();
        let is_short = self.age(id, now) < self.timeout() / SHORT_PART;
        let id = &mut self.ids[id];
        if is_short && id.sent - id.done >= id.most {
            id.most = id.most.saturating_mul(2);
        }
        let mark = id.mark(self.attempt.0);
        let is_there = id.continue_after(mark.own);
        debug_assert!(is_there, "the mark is of this output");
        id.commits += 1;
        (id.known, id.fresh) = (id.known.max(mark.epoch), false);
        (id.unmarked, id.marked_at) = (false, now);
        self.follow(own);
    }

    /// If the job now writes to another topic, the mark moves there once all output for the old
    /// topic is written.
    fn follow(&mut self, topic: String) {
        let own = &mut self.ids[0];
        if own.mark_read && own.due().is_none() && own.topic != topic {
            (own.topic, own.unmarked) = (topic, true);
        }
    }
}
