//! The exactly-once protocol of the kit's sinks.
//!
//! Records wait in the checkpoint store. An epoch *seals* a batch: it gives it an id, and names its
//! records in the sink state. Only when that epoch has committed does the batch go to the driver,
//! and it goes again after each failure and each restart until one delivery has succeeded. So a
//! batch may be delivered several times, but never with other records.

use std::collections::VecDeque;
use std::marker::PhantomData;

use gear_core::api::sink::{
    Answered, IoQueue, ObjectRef, Pending, Request, SinkContext, SinkTask, Waiting, describe,
};
use gear_core::effect::{Blob, IoError, IoErrorKind};
use gear_core::id::{Epoch, Token};
use gear_core::time::{Duration, Time, WallTime};

use super::batch::{BatchId, DeliveryCommand, DeliveryReply, Known};
use super::lineage::{ExpectedTable, Lineage, REPAIR, TableCheck};
use super::staged::{DeliveryState, StagedBatch};
use super::state::{SavedBatch, SinkState, WHAT};
use crate::common::faults::{BatchFault, Faults};
use crate::common::random::mix;
use crate::common::segment::Segment;
use crate::common::versioned;
use crate::kit::Outage;

/// The size, in bytes, of a segment: the records that are stored, sent and fetched together.
/// Each segment is a synced file in the checkpoint store, so it should be large, but only a small
/// part of the memory of a task. It is slightly less than a power of two, because buffers grow to
/// powers of two.
///
/// Measured with 5 million records: with segments of 1 MiB Kafka's sink wrote 72 % of what a
/// bare producer wrote in the same time, and with 4 MiB 86 %.
pub(crate) const SEGMENT_BYTES: usize = 4 * 1_024 * 1_024 - 64 * 1_024;
/// A segment may take this fraction of the sink's memory, and at least this many bytes.
const SEGMENT_PARTS: usize = 8;
const SEGMENT_BYTES_MIN: usize = 128 * 1_024;
/// Bytes of segments that a task keeps in memory. It fetches the others when it delivers them.
const MEMORY_BYTES: usize = if cfg!(test) { 100 } else { 32 * 1_024 * 1_024 };
/// A batch has at most this fraction of the sink's memory, and so have the segments. A delivery
/// holds the batch, and about as much again for what the driver makes of it.
const MEMORY_PARTS: usize = 3;
/// A batch with this many segments is full. Each epoch with records adds one, and each epoch's
/// record names all of them.
const SEGMENTS_MAX: usize = 1_000;
/// A task takes no more records while committed output of more than this many full batches waits.
const DUE_BATCHES_MAX: u64 = 4;
/// Small batches may wait until they have this many bytes, or [`SEGMENTS_MAX`] segments.
const DUE_BYTES_MIN: u64 = 64 * 1_024 * 1_024;
/// A table that gets no batches is checked this often.
const IDLE_CHECK: Duration = Duration::from_secs(60);

/// Where batches go, and when they are complete.
#[derive(Clone, Debug)]
pub(crate) struct BatchSettings {
    /// The name of the driver.
    pub(crate) service: String,
    pub(crate) place: String,
    pub(crate) bytes: u64,
    pub(crate) age: Duration,
}

/// What a sink with a [lineage](super::lineage) does about it.
#[derive(Clone, Copy, Debug)]
pub(super) struct LineageOptions {
    /// It keeps a row for each key, so its table is right only with all batches.
    pub(super) is_copy: bool,
    /// The job has the option `--replace-rows`.
    pub(super) replaces_rows: bool,
    /// A sink that joins a running job gets no first copy.
    pub(super) is_new_job: bool,
}

/// The size of a segment: the one that is wanted, unless the sink has too little memory for it.
#[inline]
pub(crate) fn segment_bytes(wanted: usize, io: &IoQueue) -> usize {
    let part = io.memory().map_or(usize::MAX, |bytes| bytes / SEGMENT_PARTS);
    let buffer = 1 << part.max(SEGMENT_BYTES_MIN).ilog2();
    wanted.min(buffer - buffer / 64)
}

fn part_of_memory(io: &IoQueue) -> usize {
    io.memory().map_or(usize::MAX, |bytes| bytes / MEMORY_PARTS)
}

/// The output of one task.
#[derive(Debug)]
pub(crate) struct OpenBatches<F> {
    batching: BatchSettings,
    job: String,
    /// Describes the encoding of new records. It is saved with them.
    pub(crate) layout: Vec<u8>,
    /// See [`Writer::identify`](super::Writer::identify).
    output_id: Option<String>,
    has_id_of_delivery: bool,
    is_restored: bool,
    pub(super) lineage_options: Option<LineageOptions>,
    lineage: Option<Lineage>,
    expected: ExpectedTable,
    /// The id of the last batch that this start has sealed.
    last: BatchId,
    /// Records that are not in a segment yet. Bytes after `buffered` are of a record that failed.
    buffer: Vec<u8>,
    buffered: usize,
    open: StagedBatch,
    open_bytes: u64,
    /// No record of the open batch is older than this.
    since: WallTime,
    /// Complete batches in the order of their delivery: due ones, sealed ones, and then the others.
    queue: VecDeque<StagedBatch>,
    /// The delivery of the first of them.
    delivery: Option<DeliveryState>,
    /// The request that checks the server at the start.
    checking: Option<Token>,
    /// The request that checks a table without batches, which a delivery waits for.
    idle_check: Option<Token>,
    /// When the driver has last answered; `None` during a check, and at the last barrier.
    answered: Option<Time>,
    /// How many batches of earlier starts are still to be delivered before any of this one.
    inherited: usize,
    has_room: bool,
    /// The user knows that batches are smaller than the sink's settings say.
    has_told_of_memory: bool,
    outage: Outage,
    faults: PhantomData<fn() -> F>,
}

impl<F: Faults> OpenBatches<F> {
    pub(crate) fn new(batching: BatchSettings, layout: Vec<u8>, task: &SinkTask) -> Self {
        let name = crc32c::crc32c(format!("{}/{}", task.app, task.name).as_bytes());
        let start = mix(mix(task.attempt.0) ^ u64::from(name));
        Self {
            batching,
            job: task.app.clone(),
            layout,
            output_id: None,
            has_id_of_delivery: false,
            is_restored: false,
            lineage_options: None,
            lineage: None,
            expected: ExpectedTable::default(),
            last: BatchId { index: task.index, start, number: 0, epoch: Epoch(0) },
            buffer: Vec::new(),
            buffered: 0,
            open: StagedBatch::default(),
            open_bytes: 0,
            since: WallTime(0),
            queue: VecDeque::new(),
            delivery: None,
            checking: None,
            idle_check: None,
            answered: None,
            inherited: 0,
            has_room: true,
            has_told_of_memory: false,
            outage: Outage::default(),
            faults: PhantomData,
        }
    }

    /// See [`gear_core::api::Sink::open`].
    pub(crate) fn open(
        &mut self,
        pending: &[Pending],
        cx: &mut SinkContext<'_>,
    ) -> Result<(), String> {
        // Attempts begin again in each app, so the clock tells the starts of two apps apart.
        self.last.start = mix(self.last.start ^ cx.wall.0 as u64);
        if F::has_batch_fault(BatchFault::KeepWriterId) {
            self.last.start = 0;
        }
        self.since = cx.wall;
        for pending in pending {
            self.restore(pending)?;
        }
        self.open_lineage(cx.io)?;
        self.queue.make_contiguous().sort_by_key(|batch| batch.id.is_none());
        self.checking = Some(cx.io.submit(self.check_request()));
        self.inherited = self.queue.iter().filter(|batch| batch.id.is_some()).count();
        self.commit(Epoch(u64::MAX), cx);
        Ok(())
    }

    /// Continues the lineage of the checkpoint, or begins one.
    fn open_lineage(&mut self, io: &mut IoQueue) -> Result<(), String> {
        let Some(options) = self.lineage_options else { return Ok(()) };
        let (id, place) = (mix(self.last.start ^ u64::from(self.last.index)), &self.batching.place);
        let gets_first_copy = options.is_new_job && !self.is_restored;
        let lineage = match self.lineage {
            None => Lineage::new(id, options.replaces_rows && gets_first_copy),
            Some(saved) if self.expected.moved_from.is_some() => saved.renamed(id),
            Some(saved) => saved,
        };
        // The option gives the sink one task, and lets the sources check their first copy.
        if lineage.is_replacing() && !options.replaces_rows {
            return Err(format!(
                "the first copy has not replaced the rows of {place} yet; to go on with that, give \
                 the job --replace-rows again, and keep its state"
            ));
        }
        if options.replaces_rows && !lineage.began_with_replacement() {
            io.warn(format!(
                "--replace-rows does not replace the rows of {place}, because the job has state; \
                 to repair the table, {REPAIR}"
            ));
        }
        self.lineage = Some(lineage);
        (self.expected.is_copy, self.expected.may_differ) = (options.is_copy, io.may_write_again());
        Ok(())
    }

    fn is_copy(&self) -> bool {
        self.lineage_options.is_some_and(|options| options.is_copy)
    }

    fn restore(&mut self, pending: &Pending) -> Result<(), String> {
        let state = SinkState::decode(&pending.bytes)?;
        if let Some(saved) = state.lineage.filter(|_| self.lineage_options.is_some()) {
            self.expected.add(saved, &state.links());
            self.lineage = Some(self.lineage.map_or(saved, |own| own.adopt(saved)));
        }
        let SinkState { place, output_id, layout, forgotten, batches, .. } = state;
        self.expected.moved_from = (place != self.batching.place).then(|| place.clone());
        // Another place may be the same output under a new name. The writer finds that out.
        (self.output_id, self.is_restored) = (output_id, true);
        if place != self.batching.place && !batches.is_empty() {
            return Err(format!(
                "the sink now writes to `{}`, but committed output for `{place}` may not be there \
                 yet; start the job once more with that place and stop it, which delivers all",
                self.batching.place
            ));
        }
        let mut objects = pending.objects.iter().skip(forgotten as usize).cloned();
        for SavedBatch { id, link, layout: own, segments: count } in batches {
            let segments =
                Segment::restore(&mut objects, count).ok_or_else(|| versioned::damaged(WHAT))?;
            // A batch that was open stays apart: this start may encode records in another way.
            let layout = Some(own.unwrap_or_else(|| layout.clone()));
            if id.is_some() || !F::has_batch_fault(BatchFault::DropOpenBatch) {
                self.queue.push_back(StagedBatch { id, link, layout, segments, due: None });
            }
        }
        Ok(())
    }

    /// The texts are parameters, so that the result does not borrow all of `self`.
    fn known<'a>(&self, job: &'a str, output_id: Option<&'a str>) -> Known<'a> {
        Known {
            is_restored: self.is_restored,
            replaces_rows: self.lineage.is_some_and(Lineage::is_replacing),
            job,
            output_id,
        }
    }

    fn check_request(&self) -> gear_core::effect::IoRequest {
        self.request_of(self.lineage_options.map(|options| {
            let is_first = !self.is_restored && self.last.index == 0;
            let is_checked = is_first && !options.replaces_rows && !self.expected.may_differ;
            match (is_checked, options.is_new_job, options.is_copy) {
                (true, true, is_copy) => TableCheck::New { is_copy },
                (true, false, true) => TableCheck::Joins,
                _ => TableCheck::Start(self.expected.clone()),
            }
        }))
    }

    fn request_of(&self, check: Option<TableCheck>) -> gear_core::effect::IoRequest {
        let known = self.known(&self.job, self.output_id.as_deref());
        let command =
            DeliveryCommand { batch: None, layout: &self.layout, known, memory: None, link: None };
        let body = check.map(|it| postcard::to_vec(&it).expect("it has numbers and texts"));
        command.request(&self.batching.service, body.map(Blob::from).unwrap_or_default())
    }

    /// Otherwise the loss of a quiet table would only show at its next change.
    fn check_if_idle(&mut self, cx: &mut SinkContext<'_>) {
        if let Some(lineage) = self.lineage.filter(|it| !it.is_replacing())
            && self.queue.is_empty()
            && self.answered.take_if(|at| *at + IDLE_CHECK <= cx.now).is_some()
        {
            let check = TableCheck::Idle(self.is_copy().then_some(lineage.sealed));
            let token = *self.idle_check.insert(cx.io.reserve_delivery());
            cx.io.again(token, self.request_of(Some(check)).into(), cx.now);
        }
    }

    /// After scaling, another task may get the newer records of a key. It cannot deliver them
    /// first, because no epoch commits before all tasks are open.
    pub(crate) const fn is_open(&self) -> bool {
        self.checking.is_none() && self.inherited == 0
    }

    pub(crate) const fn has_room(&self) -> bool {
        self.has_room
    }

    pub(crate) const fn has_open_batch(&self) -> bool {
        self.open_bytes > 0 || self.buffered > 0
    }

    /// Where to append a record. It counts only after [`Self::note_record`].
    #[inline]
    pub(crate) fn buffer(&mut self) -> &mut Vec<u8> {
        self.buffer.truncate(self.buffered);
        &mut self.buffer
    }

    #[inline]
    pub(crate) fn note_record(&mut self, cx: &mut SinkContext<'_>) {
        self.buffered = self.buffer.len();
        if self.open_bytes + self.buffered as u64 >= self.batching.bytes {
            self.close(cx);
        } else if self.buffered >= segment_bytes(SEGMENT_BYTES, cx.io) {
            self.flush(cx.io);
            self.keep_within_memory(cx);
        }
    }

    /// Ends the open batch if it could not be delivered with another segment.
    fn keep_within_memory(&mut self, cx: &mut SinkContext<'_>) {
        let bytes = self.open_bytes;
        if bytes + segment_bytes(SEGMENT_BYTES, cx.io) as u64 <= part_of_memory(cx.io) as u64 {
            return;
        }
        self.close(cx);
        if !std::mem::replace(&mut self.has_told_of_memory, true) {
            cx.io.warn(format!(
                "files or batches end at about {} MiB, so that they fit into the memory; for \
                 larger ones, give the job more with --memory",
                bytes.div_ceil(1 << 20)
            ));
        }
    }

    fn flush(&mut self, io: &mut IoQueue) {
        let len = std::mem::take(&mut self.buffered);
        if len > 0 {
            self.open_bytes += len as u64;
            self.buffer.truncate(len);
            // A short segment must not hold the memory of the whole buffer.
            let segment = match self.buffer.capacity() {
                room if room - len < len / 8 => {
                    std::mem::replace(&mut self.buffer, Vec::with_capacity(room))
                }
                _ => self.buffer.clone(),
            };
            self.open.segments.push(Segment::store(segment.into(), io));
        }
    }

    /// Ends the open batch. The next barrier seals it.
    pub(crate) fn close(&mut self, cx: &mut SinkContext<'_>) {
        self.flush(cx.io);
        if std::mem::take(&mut self.open_bytes) > 0 {
            self.queue.push_back(std::mem::take(&mut self.open));
        }
        self.since = cx.wall;
    }

    /// See [`gear_core::api::Sink::prepare`].
    pub(crate) fn prepare(
        &mut self,
        epoch: Epoch,
        last: bool,
        cx: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String> {
        self.flush(cx.io);
        if self.open_bytes >= segment_bytes(SEGMENT_BYTES, cx.io) as u64 {
            self.keep_within_memory(cx);
        }
        // A clock that was set back must not keep the batch open.
        let age = Duration::from_micros(cx.wall.0.abs_diff(self.since.0));
        let is_due = age >= self.batching.age || self.open.segments.len() >= SEGMENTS_MAX;
        if last || is_due || self.open_bytes == 0 {
            self.close(cx);
        }
        self.seal(epoch, cx);
        self.answered.take_if(|_| last);
        let saved = |batch: &StagedBatch| SavedBatch {
            id: batch.id,
            link: batch.link,
            layout: batch.layout.clone(),
            segments: batch.segments.len() as u32,
        };
        let batches = self.saved_batches().map(saved).collect();
        if F::has_batch_fault(BatchFault::DeliverBeforeCommit) {
            self.commit(epoch, cx);
        }
        let (place, layout) = (self.batching.place.clone(), self.layout.clone());
        let (output_id, lineage) = (self.output_id.clone(), self.lineage);
        SinkState { epoch, place, output_id, lineage, layout, forgotten: 0, batches }.encode()
    }

    /// Gives the complete batches their ids.
    fn seal(&mut self, epoch: Epoch, cx: &mut SinkContext<'_>) {
        // Only a sink that delivers at each epoch, or replaces rows, acts on the end of a backlog.
        let is_replacing = self.lineage.is_some_and(Lineage::is_replacing);
        let minds_backlog = is_replacing || self.is_copy() && self.batching.age.is_zero();
        if minds_backlog
            && !cx.io.is_backlog()
            && self.lineage.is_some_and(Lineage::awaits_end_of_backlog)
        {
            self.close(cx);
            if self.queue.back().is_none_or(|batch| batch.id.is_some()) {
                self.queue.push_back(StagedBatch::default());
            }
        }
        let mut complete = self.queue.iter_mut().filter(|batch| batch.id.is_none()).peekable();
        while let Some(batch) = complete.next() {
            self.last = BatchId { number: self.last.number + 1, epoch, ..self.last };
            // A batch that has ended by its size may end in the middle of anything.
            let is_backlog = minds_backlog && (cx.io.is_backlog() || complete.peek().is_some());
            batch.id = Some(self.last);
            batch.link = self.lineage.as_mut().map(|lineage| lineage.seal(cx.wall, is_backlog));
        }
    }

    /// The batches that a sink state names.
    fn saved_batches(&self) -> impl Iterator<Item = &StagedBatch> {
        let forgets = F::has_batch_fault(BatchFault::ForgetUndelivered);
        let all = self.queue.iter().filter(move |batch| !forgets || batch.due.is_none());
        all.chain([&self.open]).filter(|batch| !batch.segments.is_empty() || batch.id.is_some())
    }

    /// See [`gear_core::api::Sink::objects`].
    pub(crate) fn objects(&self) -> Vec<ObjectRef> {
        let segments = self.saved_batches().flat_map(|batch| &batch.segments);
        segments.map(|segment| segment.object.clone()).collect()
    }

    /// See [`gear_core::api::Sink::commit`].
    pub(crate) fn commit(&mut self, epoch: Epoch, cx: &mut SinkContext<'_>) {
        for batch in &mut self.queue {
            if batch.due.is_none() && batch.id.is_some_and(|id| id.epoch <= epoch) {
                batch.due = Some((cx.io.reserve_delivery(), cx.now));
            }
        }
        self.check_if_idle(cx);
        self.deliver_next(cx);
    }

    /// Begins the next delivery, unless one is under way.
    fn deliver_next(&mut self, cx: &mut SinkContext<'_>) {
        let due = || self.queue.iter().take_while(|batch| batch.due.is_some());
        let bytes_max = self.batching.bytes.saturating_mul(DUE_BATCHES_MAX).max(DUE_BYTES_MIN);
        self.has_room = due().map(StagedBatch::bytes).sum::<u64>() <= bytes_max
            && due().map(|batch| batch.segments.len()).sum::<usize>() <= 2 * SEGMENTS_MAX;
        if self.delivery.is_none()
            && self.idle_check.is_none()
            && let Some(first) = self.queue.front()
            && let Some((token, _)) = first.due
        {
            self.delivery = Some(DeliveryState::of(first));
            let request = self.next_request(cx.io);
            cx.io.again(token, request, cx.now);
        }
    }

    /// The next request of the delivery.
    fn next_request(&mut self, io: &IoQueue) -> Request {
        let known = self.known(&self.job, self.output_id.as_deref());
        let under_way = self.delivery.as_mut().zip(self.queue.front_mut());
        let (delivery, batch) = under_way.expect("the first batch is being delivered");
        let memory = io.memory().map(|it| it / MEMORY_PARTS);
        let command =
            DeliveryCommand { batch: None, layout: &self.layout, known, memory, link: None };
        delivery.next_request(batch, &self.batching.service, command)
    }

    /// See [`gear_core::api::Sink::answered`].
    pub(crate) fn on_answer(
        &mut self,
        token: Token,
        result: Result<Vec<u8>, IoError>,
        cx: &mut SinkContext<'_>,
    ) -> Result<Answered, String> {
        if self.idle_check.take_if(|it| *it == token).is_some() {
            return self.on_idle_check(result, cx);
        }
        let is_check = self.checking == Some(token);
        let is_delivery = self.queue.front().and_then(|it| it.due).is_some_and(|it| it.0 == token);
        let is_call =
            is_check || is_delivery && matches!(self.delivery, Some(DeliveryState::Sent(_)));
        let answer = match result {
            Ok(answer) => answer,
            Err(error) if is_call && error.kind == IoErrorKind::Unavailable => {
                let request =
                    if is_check { self.check_request().into() } else { self.next_request(cx.io) };
                return Ok(Answered::Again { request, at: self.on_failure(&error, cx) });
            }
            Err(error) if is_call => return Err(error.to_string()),
            Err(error) => return Err(describe(&error)),
        };
        if is_call {
            self.on_reply(DeliveryReply::decode(&answer), is_check, cx);
        }
        match &mut self.delivery {
            _ if is_check => self.checking = None,
            Some(DeliveryState::Loading { body, segments }) if is_delivery => {
                body.extend_from_slice(&answer);
                *segments += 1;
                return Ok(Answered::Again { request: self.next_request(cx.io), at: cx.now });
            }
            _ if is_delivery => {
                let link = self.queue.pop_front().and_then(|batch| batch.link);
                if link.is_some_and(|it| it.replacement.is_some() && !it.is_backlog) {
                    let place = &self.batching.place;
                    cx.io.warn(format!("the first copy has replaced the rows of {place}"));
                }
                (self.delivery, self.inherited) = (None, self.inherited.saturating_sub(1));
                self.deliver_next(cx);
            }
            _ => self.on_segment_stored(token, part_of_memory(cx.io)),
        }
        Ok(Answered::Done)
    }

    /// The next delivery needs the id that this one has returned. A check can be answered later,
    /// and must not put an older one back.
    fn on_reply(&mut self, reply: DeliveryReply, is_check: bool, cx: &mut SinkContext<'_>) {
        self.outage.end();
        self.answered = Some(cx.now);
        reply.warnings.into_iter().for_each(|line| cx.io.warn(line));
        if is_check && !self.has_id_of_delivery || !is_check && reply.output_id.is_some() {
            (self.output_id, self.has_id_of_delivery) = (reply.output_id, !is_check);
        }
    }

    fn on_idle_check(
        &mut self,
        result: Result<Vec<u8>, IoError>,
        cx: &mut SinkContext<'_>,
    ) -> Result<Answered, String> {
        match result {
            Ok(answer) => {
                DeliveryReply::decode(&answer).warnings.into_iter().for_each(|it| cx.io.warn(it))
            }
            // No output waits for the server.
            Err(error) if error.kind == IoErrorKind::Unavailable => {}
            Err(error) => return Err(error.to_string()),
        }
        self.answered = Some(cx.now);
        self.deliver_next(cx);
        Ok(Answered::Done)
    }

    /// Returns when to try again.
    fn on_failure(&mut self, error: &IoError, cx: &mut SinkContext<'_>) -> Time {
        let (at, warns) = self.outage.fail(cx.now);
        if warns {
            cx.io.warn(format!("{error}; the sink keeps trying, and its output waits"));
        }
        at
    }

    /// The checkpoint store has a segment, so it can leave the memory.
    fn on_segment_stored(&mut self, token: Token, memory: usize) {
        let is_short = self.segments_allocated() > MEMORY_BYTES.min(memory);
        let batches = self.queue.iter_mut().chain([&mut self.open]);
        let mut segments = batches.flat_map(|batch| &mut batch.segments).rev();
        let stored = segments.find_map(|segment| segment.note_stored(token).then_some(segment));
        if let Some(segment) = stored.filter(|_| is_short) {
            segment.spill();
        }
    }

    fn segments_allocated(&self) -> usize {
        self.queue.iter().chain([&self.open]).map(StagedBatch::allocated).sum()
    }

    /// See [`gear_core::api::Sink::waiting`].
    pub(crate) fn waiting(&self) -> Waiting {
        let queued: u64 = self.queue.iter().map(StagedBatch::bytes).sum();
        let delivery = self.delivery.as_ref().map_or(0, DeliveryState::allocated);
        Waiting {
            bytes: queued + self.open_bytes + self.buffered as u64,
            allocated: self.segments_allocated() + delivery + self.buffer.capacity(),
            since: self.queue.front().and_then(|batch| batch.due).map(|(_, since)| since),
        }
    }
}
