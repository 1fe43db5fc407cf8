//! A task's part of each epoch: it is captured at the barrier, written, stored and reported.

mod chain;

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::error::TaskError;
use super::quarantine::UncommittedQuarantine;
use super::store::{ObjectCall, ObjectCalls, misdirected};
use crate::api::sink::{IoQueue, ObjectRef};
use crate::common::fault::{Fault, Faults, Rare};
use crate::common::limits::{QUARANTINED_RECORDS_MAX, SNAPSHOT_ENTRIES_PER_SLICE};
use crate::dataplane::flow::chain::push::Quarantined;
use crate::dataplane::flow::logic::{Cx, Logic, SnapshotOrder, TaskInfo};
use crate::dataplane::flow::outputs::layouts::Layouts;
use crate::dataplane::flow::state::{LastObjects, SnapshotWriter};
use crate::effect::Effect;
use crate::id::{Attempt, Epoch, TaskId, Token};
use crate::protocol::message::{EpochStart, Message, RecentQuarantine, Replayed, TaskSnapshot};
use crate::request::{Blob, Place, StoreReply};
use crate::time::{Duration, Time};

use chain::{BaseChain, SnapshotChain, SnapshotChains};

/// A task takes no records while the store has not confirmed this many parts of its quarantine.
const QUARANTINE_PARTS_MAX: usize = 2;

/// The snapshots of a task, from the barrier to the report.
pub(crate) struct TaskSnapshots {
    task: TaskId,
    attempt: Attempt,
    /// The folder of the task's objects. The name contains the attempt.
    prefix: String,
    next_token: u64,
    writing: Option<OpenSnapshot>,
    /// Snapshots that wait for objects or I/O, oldest first.
    pending: VecDeque<PendingSnapshot>,
    /// The objects that are not stored yet, each with its epoch. A part of the quarantine has none:
    /// each snapshot that names it waits for it.
    requests: ObjectCalls<Option<Epoch>>,
    /// The objects to which later snapshots can add.
    chains: SnapshotChains,
    last_epoch: Epoch,
    /// The epoch from which the task continued.
    began_at: Epoch,
    /// Until then, full snapshots are put off.
    no_full_until: Time,
    /// Seeded bugs.
    reports_early: bool,
    reports_unwritten: bool,
    forgets_slices: bool,
    hides_files: bool,
    /// How many entries are written between two batches.
    slice: usize,
    /// Bytes of the last object that was written.
    last_len: usize,
    spare: SpareBuffer,
    /// The last reported epoch, the time from its barrier to the report, and the bytes that were
    /// stored for it.
    reported: (Epoch, Duration, u64),
    quarantine: UncommittedQuarantine,
    /// Records that were quarantined, also before the task was started. After a restart of the app,
    /// one task continues the count of all.
    quarantined: u64,
    /// Those since the task was started that were not late.
    refused: u64,
    /// Since the last barrier.
    pub(super) recent: RecentQuarantine,
    /// Commits that wait for I/O: the epoch, and the last request of its commit.
    committing: VecDeque<(Epoch, Token)>,
    /// The last report, for an app master that did not get it.
    finished: Option<(Epoch, TaskSnapshot)>,
}

/// The buffer of a stored object, for the next one. The kernel has to clear each page of a new
/// buffer, and takes all of them back when it is freed. The task would wait for both.
#[derive(Default)]
struct SpareBuffer(Vec<u8>);

impl SpareBuffer {
    /// A buffer with about this much room.
    fn take(&mut self, room: usize) -> Vec<u8> {
        let spare = core::mem::take(&mut self.0);
        // Most objects are a bit longer or shorter than the one before.
        if spare.capacity() >= room - room / 16 { spare } else { Vec::with_capacity(room) }
    }

    /// Takes the buffer of a write that the store has confirmed.
    fn put(&mut self, bytes: Option<Blob>) {
        if let Some(buffer) = bytes.and_then(Blob::into_buffer)
            && buffer.capacity() > self.0.capacity()
        {
            self.0 = buffer;
        }
    }
}

struct OpenSnapshot {
    writer: SnapshotWriter,
    epoch: Epoch,
    growing: BaseChain,
    whole: bool,
}

struct PendingSnapshot {
    epoch: Epoch,
    /// When the barrier arrived.
    at: Time,
    /// The bytes of its objects.
    bytes: u64,
    last: bool,
    snapshot: TaskSnapshot,
    /// Objects that are not stored yet.
    objects: usize,
    /// True while it is being written.
    writing: bool,
    /// The last I/O request of the sink that has to be done before the report.
    io: Token,
}

impl TaskSnapshots {
    /// Tokens begin above `tokens`, so that an executor knows to which task they belong. `restored`
    /// is the last epoch about which the task does not need to know anything.
    pub(crate) fn new<F: Faults>(
        prefix: String,
        info: &TaskInfo,
        tokens: u64,
        quarantined: u64,
        restored: Epoch,
    ) -> Self {
        Self {
            task: info.task,
            attempt: info.attempt,
            prefix,
            next_token: tokens,
            writing: None,
            pending: VecDeque::new(),
            requests: ObjectCalls::new("the epoch"),
            chains: SnapshotChains::new::<F>(),
            last_epoch: restored,
            began_at: restored,
            no_full_until: Time::ZERO,
            reports_early: F::has(Fault::ReportBeforeStored),
            reports_unwritten: F::has(Fault::ReportBeforeWritten),
            forgets_slices: F::has(Fault::ForgetEarlierSlices),
            hides_files: F::has(Fault::HideOpenFiles),
            slice: F::choose(Rare::SnapshotSlice, SNAPSHOT_ENTRIES_PER_SLICE, &[3, 50]),
            last_len: 0,
            spare: SpareBuffer::default(),
            reported: (Epoch(0), Duration::ZERO, 0),
            quarantine: UncommittedQuarantine::new::<F>(),
            quarantined,
            refused: 0,
            recent: RecentQuarantine::default(),
            committing: VecDeque::new(),
            finished: None,
        }
    }

    pub(crate) fn new_token(&mut self) -> Token {
        next_token(&mut self.next_token)
    }

    pub(crate) const fn last_epoch(&self) -> Epoch {
        self.last_epoch
    }

    /// The last epoch whose barrier it forwarded, and its part of every later one; none before the
    /// task has reported its end.
    pub(crate) const fn final_snapshot(&self) -> Option<&(Epoch, TaskSnapshot)> {
        self.finished.as_ref()
    }

    /// True if this is the last epoch of the task, and its part of it is stored and reported.
    pub(crate) fn is_settled_at(&self, epoch: Epoch) -> bool {
        let is_idle = self.pending.is_empty() && self.requests.is_empty();
        self.last_epoch == epoch && is_idle && self.quarantine.is_unchanged() && !self.is_writing()
    }

    /// The task has this id from now on.
    pub(crate) fn renumber(&mut self, task: TaskId) {
        self.task = task;
    }

    /// The task resumes in a later attempt. What it stores from now on is in this folder.
    pub(crate) fn resume(&mut self, attempt: Attempt, prefix: String) {
        (self.attempt, self.prefix) = (attempt, prefix);
        self.began_at = self.last_epoch;
    }

    /// The task continues with operators that have read these objects. `meta` is the digest of
    /// everything in the last one except its tables, and `last` has the contents of the last ones.
    pub(crate) fn read_ahead(&mut self, objects: Vec<ObjectRef>, meta: u64, last: LastObjects) {
        self.chains.read_ahead(self.last_epoch, SnapshotChain { objects, meta }, last);
    }

    /// The task has read this object of the epoch from which it continues. `meta` is the digest of
    /// everything in it except its tables.
    pub(crate) fn on_restored(
        &mut self,
        object: ObjectRef,
        meta: u64,
        content: impl FnOnce() -> Blob,
    ) {
        self.chains.on_restored(self.last_epoch, object, meta, content);
    }

    /// The next snapshot has to be a full one.
    pub(crate) fn forget_chains(&mut self) {
        self.chains.clear();
    }

    /// The state is in an LSM tree from now on, so its snapshots are tiny and need no buffer.
    pub(crate) fn begin_lsm(&mut self) {
        self.chains.clear();
        (self.spare, self.last_len) = (SpareBuffer::default(), 1);
    }

    /// Puts off full snapshots until this time, if the chain does not get too long.
    pub(crate) fn put_off_full(&mut self, until: Time) {
        self.no_full_until = until;
    }

    pub(crate) const fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    pub(crate) fn allocated(&self) -> usize {
        self.writing.as_ref().map_or(0, |writing| writing.writer.len())
            + self.spare.0.len()
            + self.chains.allocated()
            + self.requests.allocated()
            + self.quarantine.allocated()
    }

    /// The last reported epoch, the time from its barrier to the report, and the bytes that were
    /// stored for it.
    pub(crate) const fn last_report(&self) -> (Epoch, Duration, u64) {
        self.reported
    }

    pub(crate) const fn quarantined(&self) -> u64 {
        self.quarantined
    }

    pub(crate) fn add_quarantined(&mut self, entries: Vec<Quarantined>) -> Result<(), String> {
        self.quarantined += entries.len() as u64;
        for entry in &entries {
            let RecentQuarantine { late, refused, .. } = &mut self.recent;
            let recent = if entry.is_late() { late } else { refused };
            recent.count += 1;
            recent.first.get_or_insert_with(|| entry.error.clone());
            if entry.is_late() {
                continue;
            }
            if self.refused == QUARANTINED_RECORDS_MAX {
                return Err(format!(
                    "more than {QUARANTINED_RECORDS_MAX} records were quarantined, the last one by \
                     `{}`: {}. Correct the job or its input, then start again",
                    entry.operator, entry.error
                ));
            }
            self.refused += 1;
        }
        self.quarantine.add(entries);
        Ok(())
    }

    /// Returns records to the quarantine. They have been counted before, and are not counted again.
    pub(crate) fn put_back(&mut self, entries: Vec<Quarantined>) {
        self.quarantine.add(entries);
    }

    /// Writes the quarantined records before the barrier, if they take much memory.
    pub(crate) fn write_quarantine_part(&mut self, layouts: &Layouts) {
        let part = self.quarantine.take_part(&self.prefix, self.last_epoch.next(), layouts);
        if let Some((name, content)) = part {
            let token = self.new_token();
            self.requests.add(token, None, name, Some(content.into()));
        }
    }

    /// True while the task quarantines records faster than the store takes them.
    pub(crate) fn waits_for_quarantine(&self) -> bool {
        self.requests.iter().filter(|it| it.purpose.is_none()).count() >= QUARANTINE_PARTS_MAX
    }

    /// Captures the task at the barrier of an epoch. `replayed` are the results of quarantine
    /// objects.
    pub(crate) fn begin_snapshot(
        &mut self,
        start: EpochStart,
        last: bool,
        replayed: Vec<Replayed>,
        logic: &mut dyn Logic,
        cx: &mut Cx<'_>,
    ) -> Result<(), String> {
        assert!(self.writing.is_none(), "one snapshot is written at a time");
        assert!(start.epoch > self.last_epoch, "epochs come in order");
        let is_first = self.last_epoch == self.began_at;
        let puts_off = start.stop || is_first || cx.now < self.no_full_until;
        let growing = if last {
            BaseChain::default()
        } else {
            self.chains.next(self.last_epoch, start.base, puts_off, logic.state_bytes())
        };
        let base = growing.base;
        let stop = start.stop && !self.hides_files;
        let order = SnapshotOrder { epoch: start.epoch, base, last, stop };
        let captured = logic.begin_snapshot(order, cx)?;
        let epoch = start.epoch;
        self.last_epoch = self.last_epoch.max(epoch);
        cx.io.pass(epoch);
        let (records, _) = logic.read();
        self.recent.service.clone_from(&cx.io.first_answer);
        self.recent.unreadable = logic.unreadable_input();
        let mut snapshot = TaskSnapshot {
            attempt: self.attempt,
            finished: last,
            partitions: captured.partitions,
            pending: captured.pending,
            objects: captured.objects,
            watermark: logic.outputs().clock(),
            quarantined: self.quarantined,
            records,
            replayed,
            recent: core::mem::take(&mut self.recent).into(),
            ..TaskSnapshot::default()
        };
        let (mut objects, mut bytes) = (0, 0);
        let rest = self.quarantine.take_rest(&self.prefix, epoch, &logic.outputs().layouts);
        if let Some((name, content)) = rest {
            bytes += content.len() as u64;
            let token = self.new_token();
            self.requests.add(token, Some(epoch), name, Some(content.into()));
            objects += 1;
        }
        snapshot.quarantine = self.quarantine.objects();
        if captured.state {
            let whole = captured.whole;
            // Room for the whole snapshot, because growing the buffer would copy everything that is
            // written so far.
            let room = match self.last_len {
                // It has only what has changed since the restored epoch.
                0 if base.is_some() => 0,
                0 => logic.state_bytes(),
                last => logic.state_bytes().min(last + last / 8),
            };
            let writer = SnapshotWriter::new(self.spare.take(room));
            self.writing = Some(OpenSnapshot { writer, epoch, growing, whole });
        }
        self.pending.push_back(PendingSnapshot {
            epoch,
            at: cx.now,
            bytes,
            last,
            snapshot,
            objects,
            writing: captured.state,
            io: cx.io.mark(),
        });
        Ok(())
    }

    /// Captures the task after its last record. This snapshot belongs to the epoch after the last
    /// one whose barrier the task forwarded. So a sink does not make this output visible with the
    /// earlier epoch.
    pub(crate) fn begin_last(
        &mut self,
        replayed: Vec<Replayed>,
        logic: &mut dyn Logic,
        cx: &mut Cx<'_>,
    ) -> Result<(), String> {
        let start = EpochStart { epoch: self.last_epoch.next(), base: None, stop: false };
        self.begin_snapshot(start, true, replayed, logic, cx)
    }

    /// Writes a slice of the current snapshot; true if there was one.
    pub(crate) fn write_slice(&mut self, logic: &mut dyn Logic) -> bool {
        let Some(mut writing) = self.writing.take() else { return false };
        if !logic.write_snapshot(self.slice, &mut writing.writer) {
            if self.forgets_slices {
                writing.writer = SnapshotWriter::new(Vec::new());
            }
            self.writing = Some(writing);
            return true;
        }
        let OpenSnapshot { writer, epoch, mut growing, whole } = writing;
        let chain = &mut growing.chain;
        let meta = writer.meta_digest();
        let unchanged = writer.is_empty() && !chain.objects.is_empty() && chain.meta == meta;
        let name = self.name(epoch);
        let mut stored = None;
        if !unchanged {
            let object = writer.finish();
            if whole {
                chain.objects.clear();
            }
            chain.meta = meta;
            self.last_len = object.bytes.len();
            stored = Some(self.chains.add(&name, object, &mut growing));
        }
        let chain = growing.chain;
        self.chains.insert(epoch, chain.clone());
        let pending =
            self.pending.iter_mut().find(|pending| pending.epoch == epoch && pending.writing);
        let pending = pending.expect("what is written is pending");
        pending.snapshot.chain = chain.objects;
        pending.writing = false;
        if let Some(bytes) = stored {
            pending.objects += 1;
            pending.bytes += bytes.len() as u64;
            let token = self.new_token();
            self.requests.add(token, Some(epoch), name, Some(bytes));
        }
        true
    }

    /// The name of the object with the state of an epoch.
    pub(crate) fn name(&self, epoch: Epoch) -> String {
        format!("state/{}-e{:010}", self.prefix, epoch.0)
    }

    /// The snapshot that has just begun, of an operator whose entries are in the LSM tree. It
    /// counts as being written until [`Self::stored_in_lsm`].
    pub(crate) fn take_without_entries(&mut self, logic: &mut dyn Logic) -> Vec<u8> {
        self.writing = None;
        let mut writer = SnapshotWriter::default();
        while !logic.write_snapshot(usize::MAX, &mut writer) {}
        writer.finish().bytes
    }

    /// The store has all objects of a snapshot in an LSM tree, of which `bytes` are new.
    pub(crate) fn stored_in_lsm(&mut self, epoch: Epoch, chain: Vec<ObjectRef>, bytes: u64) {
        let pending = self.pending.iter_mut().find(|it| it.epoch == epoch && it.writing);
        let pending = pending.expect("what is written is pending");
        (pending.snapshot.chain, pending.writing) = (chain, false);
        pending.bytes += bytes;
    }

    /// Handles an answer of the store. A failed write is repeated with a new token, after a wait
    /// that doubles, unless the store would never accept it.
    pub(crate) fn on_reply(
        &mut self,
        token: Token,
        reply: StoreReply,
        now: Time,
        fx: &mut Vec<Effect>,
    ) -> Result<(), TaskError> {
        let next = || next_token(&mut self.next_token);
        let ended = self.requests.on_reply(now, token, &reply, next, fx);
        let Some(ObjectCall { purpose: epoch, name, bytes }) = ended else { return Ok(()) };
        match (reply, epoch) {
            (StoreReply::Done, None) => Ok(()),
            (StoreReply::Done, Some(epoch)) => {
                let pending =
                    self.pending.iter_mut().find(|it| it.epoch == epoch && it.objects > 0);
                if self.reports_early && pending.is_none() {
                    return Ok(());
                }
                pending.expect("a snapshot waits for its objects").objects -= 1;
                // It counts towards the memory budget, so it must not add to other snapshots.
                if self.writing.is_none() && self.requests.is_empty() {
                    self.spare.put(bytes);
                }
                Ok(())
            }
            (other, _) => Err(refusal_error(&name, &other)),
        }
    }

    /// When the next write has to be repeated.
    pub(crate) fn next_retry(&self) -> Option<Time> {
        self.requests.next_retry()
    }

    /// Sends waiting requests, and reports complete snapshots in order.
    pub(crate) fn send_and_report(&mut self, now: Time, io: &IoQueue, fx: &mut Vec<Effect>) {
        self.requests.send(now, fx);
        while let Some(pending) = self.pending.front() {
            let is_named = |name| pending.snapshot.quarantine.iter().any(|it| it.name == name);
            let has_parts = !self.requests.iter().any(|it| is_named(it.name.as_str()));
            let stored = pending.objects == 0 && has_parts || self.reports_early;
            let written = io.is_done(pending.io) || self.reports_unwritten;
            if pending.writing || !stored || !written {
                break;
            }
            let Some(pending) = self.pending.pop_front() else { break };
            let PendingSnapshot { epoch, snapshot, last, at, bytes, .. } = pending;
            self.reported = (epoch, now.since(at), bytes);
            let Self { task, attempt, .. } = *self;
            let message = if last {
                let after = Epoch(epoch.0 - 1);
                self.finished = Some((after, snapshot.clone()));
                Message::Finished { task, attempt, after, snapshot }
            } else {
                Message::Snapshot { task, attempt, epoch, snapshot }
            };
            fx.push(Effect::Send { to: Place::AppMaster, message });
        }
        while let Some(&(epoch, mark)) = self.committing.front() {
            if !io.is_delivered(mark) {
                break;
            }
            self.committing.pop_front();
            let Self { task, attempt, .. } = *self;
            let message = Message::SinkCommitted { task, attempt, epoch };
            fx.push(Effect::Send { to: Place::AppMaster, message });
        }
    }

    /// This epoch has committed. Earlier ones cannot become a base any more.
    pub(crate) fn on_committed(&mut self, epoch: Epoch, io: Option<Token>) {
        self.chains.on_committed(epoch);
        self.quarantine.on_committed(epoch);
        if let Some(mark) = io {
            self.committing.push_back((epoch, mark));
        }
    }
}

/// The error for a write that the store will never accept.
pub(super) fn refusal_error(name: &str, reply: &StoreReply) -> TaskError {
    let StoreReply::Failed { reason, .. } = reply else { return misdirected(reply).into() };
    TaskError::lasting(format!(
        "the checkpoint store refused {name}: {reason}; what has committed is safe, start again \
         when the store works"
    ))
}

const fn next_token(last: &mut u64) -> Token {
    *last += 1;
    Token(*last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::fault::NoFaults;
    use crate::dataplane::flow::chain::push::QuarantineCause;

    #[test]
    fn an_object_gets_the_buffer_of_one_that_is_stored() {
        let mut spare = SpareBuffer::default();
        let buffer = spare.take(1_000);
        let place = buffer.as_ptr();
        let request = Some(Blob::from(buffer));
        let sent = request.clone();
        spare.put(request);
        assert_eq!(spare.0.capacity(), 0, "the store still reads it");
        spare.put(sent);
        let same = spare.take(1_050);
        assert_eq!(same.as_ptr(), place);
        assert!(spare.take(1_000).capacity() >= 1_000);
    }

    fn snapshots() -> TaskSnapshots {
        let info = TaskInfo {
            app: String::new(),
            task: TaskId::default(),
            uid: String::new(),
            parallelism: 1,
            key_groups: 1,
            attempt: Attempt::default(),
        };
        TaskSnapshots::new::<NoFaults>(String::new(), &info, 0, 0, Epoch(0))
    }

    #[test]
    fn too_many_quarantined_records_end_the_task_with_a_reason() {
        let record = Quarantined {
            operator: "lines".into(),
            error: "line 7 of menu.txt is not UTF-8".into(),
            ..Quarantined::default()
        };
        let late = Quarantined { cause: QuarantineCause::Late, ..record.clone() };
        let mut snapshots = snapshots();
        snapshots.refused = QUARANTINED_RECORDS_MAX - 1;
        assert_eq!(snapshots.add_quarantined([record.clone(), late].into()), Ok(()));
        let error = snapshots.add_quarantined([record].into()).expect_err("that is one more");
        assert!(error.contains("by `lines`: line 7 of menu.txt is not UTF-8. Correct"), "{error}");
    }

    #[test]
    fn a_buffer_is_kept_only_if_there_is_no_other_snapshot() {
        let mut snapshots = snapshots();
        for number in 1..3 {
            let bytes = alloc::vec![0_u8; 1_000].into();
            snapshots.requests.add(Token(number), Some(Epoch(number)), String::new(), Some(bytes));
            snapshots.pending.push_back(PendingSnapshot {
                epoch: Epoch(number),
                at: Time::ZERO,
                bytes: 1_000,
                last: false,
                snapshot: TaskSnapshot::default(),
                objects: 1,
                writing: false,
                io: Token(0),
            });
        }
        assert_eq!(snapshots.allocated(), 2_000);
        for number in 1..3 {
            let stored =
                snapshots.on_reply(Token(number), StoreReply::Done, Time::ZERO, &mut Vec::new());
            assert_eq!(stored, Ok(()));
            assert_eq!(snapshots.allocated(), 1_000);
        }
    }
}
