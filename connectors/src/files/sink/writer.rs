//! Writes the files of one task, by one of three [protocols](Protocol).
//!
//! A file spans many epochs. The sink closes it at the first barrier at which it is large or old
//! enough, and gives it its visible name when that epoch has committed. The saved state of each
//! epoch has the length and the CRC32C of the open file at the barrier. Recovery copies that prefix
//! to a new file, because a process that does not know that it was replaced may still write to the
//! old one.

use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use gear_core::api::files::NoFiles;
use gear_core::api::sink::{Answered, IoQueue, ObjectRef, Sink, SinkContext, Waiting, describe};
use gear_core::api::{Files, Record};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::{IoError, IoRequest};
use gear_core::id::{Attempt, Epoch, Token};
use gear_core::protocol::message::Pending;
use gear_core::time::WallTime;

use super::at_most_once::Direct;
use super::batched::Batched;
use super::owner;
use super::start_check::{self, StartCheck};
use super::state::{Closed, Names, Open, SinkState};
use super::superseded::Superseded;
use crate::codecs::format::Format;
use crate::common::faults::{Fault, Faults, NoFaults};
use crate::files::{ROLL_AFTER_DEFAULT, ROLL_BYTES_DEFAULT, WRITE_BYTES};
use crate::fs::local::{Claim, Claims, mounts};
use crate::fs::not_local::not_local;
use crate::fs::{capabilities, leftovers, receipts};

/// How the output of a task becomes visible.
pub(super) enum Protocol<T: Record, F> {
    /// Two-phase commit: a staged file is synced at each barrier, and renamed after a commit.
    Rename,
    /// A write-ahead log in the checkpoint store, of which whole files are made after a commit.
    WriteAhead(Box<Batched<T, F>>),
    /// At most once: files are visible while they grow. What an earlier run has staged is still
    /// renamed.
    Direct(Direct),
}

impl<T: Record, F> Protocol<T, F> {
    #[inline]
    pub(super) fn write_ahead_log(&self) -> Option<&Batched<T, F>> {
        match self {
            Self::WriteAhead(batched) => Some(batched),
            Self::Rename | Self::Direct(_) => None,
        }
    }
}

/// Writes the files of one task.
pub struct FilesWriter<T: Record, F: Faults = NoFaults> {
    pub(super) names: Names,
    /// Those of the sink's own folder, if its records have chosen this one below it. All files are
    /// staged there, so that no empty folders stay behind.
    pub(super) root: Option<Names>,
    pub(super) roll_bytes: u64,
    pub(super) roll_after: Duration,
    pub(super) format: Format<T>,
    pub(super) index: u32,
    /// Part of the names of staged files. Two processes that start at the same time may have the
    /// same generation, but not the same attempt.
    pub(super) attempt: Attempt,
    pub(super) generation: u64,
    /// How many staged files this task has named since its start.
    pub(super) staged: u64,
    /// When the last barrier passed, or when the task started: what is written now is not older.
    pub(super) barrier: Option<WallTime>,
    /// The file that is being written. Its length and checksum include requested writes.
    pub(super) open: Option<Open>,
    /// Complete files that belong to the next barrier: those of tasks that no longer exist after a
    /// rescale, and those that were closed early.
    pub(super) adopted: Vec<Closed>,
    /// Closed files whose epoch has not committed yet.
    pub(super) closed: Vec<Closed>,
    pub(super) superseded: Superseded,
    /// How many tasks the sink has.
    pub(super) parallelism: u32,
    pub(super) start_check: StartCheck,
    /// Where the disk of the folder is mounted, unless it is the root disk or a model.
    pub(super) mount: Option<String>,
    pub(super) unsynced: bool,
    /// Keeps other jobs from writing to the folder.
    pub(super) claim: Option<Arc<Claim>>,
    pub(super) protocol: Protocol<T, F>,
    /// Formatted records that are not written yet. Bytes after `buffered` belong to a record whose
    /// format panicked.
    pub(super) buffer: Vec<u8>,
    pub(super) buffered: usize,
    pub(super) faults: PhantomData<fn() -> F>,
}

impl<T: Record, F: Faults> fmt::Debug for FilesWriter<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FilesWriter")
            .field("index", &self.index)
            .field("open", &self.open)
            .field("closed", &self.closed)
            .finish_non_exhaustive()
    }
}

impl<T: Record, F: Faults> Sink for FilesWriter<T, F> {
    type In = T;

    fn check(
        &mut self,
        pending: &[Pending],
        restored: Epoch,
        files: &mut dyn Files,
    ) -> Result<bool, String> {
        match &mut self.protocol {
            Protocol::Rename => {}
            Protocol::WriteAhead(_) => return self.check_batched(pending, restored, files),
            Protocol::Direct(direct) => direct.committed = restored,
        }
        let states = pending.iter().map(|pending| SinkState::decode(&pending.bytes));
        let states: Vec<SinkState> = states.collect::<Result<_, _>>()?;
        Ok(self.check_folder(&states, restored, false, files)?
            && self.check_staged(&Vec::from_iter(&states), restored, files)?)
    }

    fn open(&mut self, pending: &[Pending], cx: &mut SinkContext<'_>) -> Result<(), String> {
        if let Protocol::WriteAhead(batched) = &mut self.protocol {
            return batched.batches.open(pending, cx);
        }
        let mut states = pending
            .iter()
            .map(|pending| Ok((pending.index, SinkState::decode(&pending.bytes)?)))
            .collect::<Result<Vec<_>, String>>()?;
        states.iter_mut().for_each(|(_, state)| self.start_check.forget_published(state));
        self.clear_after(states.iter().map(|(_, state)| state), cx);
        self.resume(states, cx);
        Ok(())
    }

    fn is_open(&self) -> bool {
        self.protocol.write_ahead_log().is_none_or(|it| it.batches.is_open())
    }

    fn has_room(&self) -> bool {
        self.protocol.write_ahead_log().is_none_or(|it| it.batches.has_room())
    }

    #[inline]
    fn write(
        &mut self,
        _: Meta,
        view: T::View<'_>,
        cx: &mut SinkContext<'_>,
    ) -> Result<(), String> {
        if let Protocol::WriteAhead(batched) = &mut self.protocol {
            batched.write(view, cx, &mut NoFiles);
            return Ok(());
        }
        self.append(cx, |format, out, io| format.write(view, out, io));
        Ok(())
    }

    #[inline]
    fn write_ref(&mut self, view: &T::View<'_>, cx: &mut SinkContext<'_>) -> bool {
        match &mut self.protocol {
            Protocol::WriteAhead(batched) => batched.write_ref(view, cx),
            _ => self.append(cx, |format, out, io| format.write_ref(view, out, io)),
        }
    }

    fn idle(&mut self, cx: &mut SinkContext<'_>) {
        // The names of the files need an epoch: see `Direct::committed`. The first one comes soon.
        if matches!(&self.protocol, Protocol::Direct(direct) if direct.committed > Epoch(0)) {
            self.flush(cx);
        }
    }

    fn prepare(
        &mut self,
        epoch: Epoch,
        last: bool,
        cx: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String> {
        self.keep_folder(last);
        match &mut self.protocol {
            Protocol::WriteAhead(batched) => batched.prepare(epoch, last, cx),
            _ => self.settle(epoch, last, cx)?.encode(),
        }
    }

    fn objects(&self) -> Vec<ObjectRef> {
        self.protocol.write_ahead_log().map(|it| it.batches.objects()).unwrap_or_default()
    }

    fn answered(
        &mut self,
        token: Token,
        result: Result<Vec<u8>, IoError>,
        cx: &mut SinkContext<'_>,
    ) -> Result<Answered, String> {
        match &mut self.protocol {
            Protocol::WriteAhead(batched) => batched.batches.on_answer(token, result, cx),
            _ => result.map(|_| Answered::Done).map_err(|error| describe(&error)),
        }
    }

    fn waiting(&self) -> Waiting {
        self.protocol.write_ahead_log().map(Batched::waiting).unwrap_or_default()
    }

    fn commit(&mut self, epoch: Epoch, cx: &mut SinkContext<'_>) -> Result<(), String> {
        match &mut self.protocol {
            Protocol::Rename => {}
            Protocol::WriteAhead(batched) => batched.batches.commit(epoch, cx),
            Protocol::Direct(direct) => {
                direct.committed = epoch;
                self.idle(cx);
            }
        }
        self.publish_until(epoch, cx);
        self.superseded.on_commit(epoch, cx.io);
        Ok(())
    }
}

impl<T: Record, F: Faults> FilesWriter<T, F> {
    /// A writer that has no files yet.
    pub(super) fn new(names: Names, format: Format<T>, index: u32, attempt: Attempt) -> Self {
        Self {
            names,
            root: None,
            roll_bytes: ROLL_BYTES_DEFAULT,
            roll_after: ROLL_AFTER_DEFAULT,
            format,
            index,
            attempt,
            generation: 0,
            staged: 0,
            barrier: None,
            open: None,
            adopted: Vec::new(),
            closed: Vec::new(),
            superseded: Superseded::default(),
            parallelism: 1,
            start_check: StartCheck::default(),
            mount: None,
            unsynced: false,
            claim: None,
            protocol: Protocol::Rename,
            buffer: Vec::new(),
            buffered: 0,
            faults: PhantomData,
        }
    }

    /// Makes sure that the folder is the job's own. `is_divided` says that the files are in folders
    /// below it, too.
    pub(super) fn check_folder(
        &mut self,
        states: &[SinkState],
        restored: Epoch,
        is_divided: bool,
        files: &mut dyn Files,
    ) -> Result<bool, String> {
        let Names { folder, prefix, .. } = &self.names;
        let is_local = !capabilities(folder).is_remote;
        // The job would make a folder of this name. If there is one, people know it by now.
        if restored == Epoch(0)
            && is_local
            && let Some(reason) = not_local(folder)
            && files.list(folder).is_err()
        {
            return Err(format!("the sink cannot write to `{folder}`: {reason}"));
        }
        // The job has no staged files that matter, and would take all others for its leftovers.
        let is_foreign = |claims: &mut Claims| claims.were_of_another(folder, prefix);
        if restored == Epoch(0) && is_local && Claims::of(files).is_some_and(is_foreign) {
            owner::check_unstaged(folder, prefix, files)?;
        }
        let mut only_looks = false;
        if let Some(claims) = Claims::of(files) {
            only_looks = claims.only_looks();
            if self.claim.is_none() && is_local {
                let own = states.iter().filter(|state| state.names.folder == *folder);
                for mount in own.filter_map(|state| state.mount.as_ref()) {
                    mounts::check_mounted(folder, mount)?;
                }
                self.mount = mounts::mount_point(folder);
                self.claim = claims.take(folder, prefix)?;
            }
            if claims.is_clean(folder, prefix) {
                return Ok(true);
            }
        }
        let until = owner::own_until(&self.names, self.index, states, restored);
        let Some(until) = until.filter(|_| !F::has(Fault::ShareFolder)) else { return Ok(true) };
        let is_clean = owner::check(&self.names, is_divided, until, only_looks, files)?;
        if let Some(claims) = Claims::of(files).filter(|_| is_clean) {
            claims.note_clean(folder, prefix);
        }
        Ok(is_clean)
    }

    /// Makes sure that the staged files are as these sink states say, and notes all others as
    /// leftovers. False if that needs another time slice.
    pub(super) fn check_staged(
        &mut self,
        states: &[&SinkState],
        restored: Epoch,
        files: &mut dyn Files,
    ) -> Result<bool, String> {
        let is_done = self.start_check.run(states, restored, files)?;
        if is_done {
            let Self { names, index, parallelism, .. } = self;
            self.superseded.extend(start_check::leftovers(names, *index, *parallelism, files));
        }
        Ok(is_done)
    }

    /// Makes the files visible that were closed up to this epoch, which has committed.
    pub(super) fn publish_until(&mut self, epoch: Epoch, cx: &mut SinkContext<'_>) {
        for file in self.closed.extract_if(.., |file| file.epoch <= epoch) {
            self.superseded.extend(receipts::receipt_of(&file.staged));
            cx.io.submit(IoRequest::Publish { from: file.staged, to: file.visible });
        }
    }

    /// Says that the open files of these sink states are complete, and notes that the starts which
    /// have saved the sink states may have left other files behind.
    pub(super) fn clear_after<'a>(
        &mut self,
        states: impl Iterator<Item = &'a SinkState>,
        cx: &mut SinkContext<'_>,
    ) {
        let mut left = BTreeSet::new();
        for SinkState { closed, open, .. } in states {
            if let Some(open) = open {
                complete(&open.staged, open.len, cx.io);
            }
            let staged = closed.iter().map(|file| &file.staged);
            let staged = staged.chain(open.iter().map(|file| &file.staged));
            left.extend(staged.filter_map(|staged| leftovers::all_like(staged)));
        }
        self.superseded.extend(left);
    }

    /// Continues from what the tasks with these numbers have saved.
    pub(super) fn resume(&mut self, states: Vec<(u32, SinkState)>, cx: &mut SinkContext<'_>) {
        let before = states.iter().map(|(_, state)| state.generation.saturating_add(1));
        let wall = u64::try_from(cx.wall.0).unwrap_or(0);
        self.generation = before.max().unwrap_or(0).max(wall).max(self.generation);
        self.barrier = Some(cx.wall);
        for (index, state) in states {
            if self.root.is_none() {
                let first = state.names.staged(index, state.generation, Attempt(0), 0);
                self.superseded.extend(leftovers::all_before(&first));
            }
            for Closed { staged, visible, .. } in state.closed {
                self.superseded.extend(receipts::receipt_of(&staged));
                cx.io.submit(IoRequest::Publish { from: staged, to: visible });
            }
            if let Some(open) = state.open {
                // The copy is on the disk of this sink's folder, which can be another one. There,
                // another sink may use the prefix that this one had before.
                let is_here = state.names.folder == self.names.folder;
                let names = if is_here { &state.names } else { &self.names };
                let visible = names.visible(index, state.epoch);
                self.take_over(index, visible, open, cx);
            }
        }
    }

    /// Makes the output of an epoch durable, and says where it is.
    pub(super) fn settle(
        &mut self,
        epoch: Epoch,
        last: bool,
        cx: &mut SinkContext<'_>,
    ) -> Result<SinkState, String> {
        self.flush(cx);
        let Self { roll_bytes, roll_after, .. } = *self;
        let wall = cx.wall;
        let is_complete =
            |len: u64, since: WallTime| last || len >= roll_bytes || age(since, wall) >= roll_after;
        if let Protocol::Direct(direct) = &mut self.protocol {
            direct.barrier(is_complete, cx);
        }
        self.barrier = Some(cx.wall);
        if let Some(open) = &self.open
            && std::mem::take(&mut self.unsynced)
            && !F::has(Fault::LeaveOutSync)
        {
            cx.io.submit(IoRequest::Sync { path: open.staged.clone() });
        }
        let adopted = self.adopted.drain(..).map(|file| Closed { epoch, ..file });
        self.closed.extend(adopted);
        if let Some(open) = self.open.take_if(|open| is_complete(open.len, open.since)) {
            let visible = self.names.visible(self.index, epoch);
            let Open { staged, len, crc, .. } = open;
            self.closed.push(Closed { epoch, staged, visible, len, crc });
        }
        self.superseded.on_barrier(epoch, last);
        let state = SinkState {
            epoch,
            names: self.names.clone(),
            generation: self.generation,
            closed: self.closed.clone(),
            open: self.open.clone(),
            mount: self.mount.clone(),
        };
        if F::has(Fault::PublishBeforeRecord) {
            self.commit(epoch, cx)?;
        }
        Ok(state)
    }

    /// From the `last` epoch on, the folder stays even if it is empty.
    pub(super) fn keep_folder(&self, last: bool) {
        if let Some(claim) = &self.claim {
            claim.is_complete.fetch_or(last, std::sync::atomic::Ordering::Relaxed);
        }
    }

    fn name_staged(&mut self) -> String {
        self.staged += 1;
        let names = self.root.as_ref().unwrap_or(&self.names);
        receipts::pending(names.staged(self.index, self.generation, self.attempt, self.staged))
    }

    /// Continues with the file that was open in a saved state. If it belongs to another task, it is
    /// closed as it is, under a name that the other task did not use. So is any file if the format
    /// has a header: an update may have added it, or changed the columns.
    fn take_over(&mut self, index: u32, visible: String, open: Open, cx: &mut SinkContext<'_>) {
        let Open { staged: from, len, crc, since } = open;
        let staged = self.name_staged();
        cx.io.submit(IoRequest::CopyPrefix { from: from.clone(), to: staged.clone(), len, crc });
        if F::has(Fault::RemoveBeforeRecord) {
            cx.io.submit(IoRequest::Remove { path: from });
        } else {
            self.superseded.extend([from]);
        }
        if index == self.index && self.open.is_none() && !self.format.has_header() {
            self.open = Some(Open { staged, len, crc, since });
        } else {
            complete(&staged, len, cx.io);
            // The next barrier sets the epoch.
            self.adopted.push(Closed { epoch: Epoch(0), staged, visible, len, crc });
        }
    }

    /// Lets `write` append a record to the buffer.
    #[inline(always)]
    fn append<R>(
        &mut self,
        cx: &mut SinkContext<'_>,
        write: impl FnOnce(&Format<T>, &mut Vec<u8>, &mut IoQueue) -> R,
    ) -> R {
        self.buffer.truncate(self.buffered);
        let result = write(&self.format, &mut self.buffer, cx.io);
        self.buffered = self.buffer.len();
        if self.buffered >= WRITE_BYTES {
            self.flush(cx);
        }
        result
    }

    /// Requests a write of the buffered bytes.
    pub(super) fn flush(&mut self, cx: &mut SinkContext<'_>) {
        self.buffer.truncate(self.buffered);
        if self.buffer.is_empty() {
            return;
        }
        self.buffered = 0;
        // The last record may exceed the limit slightly; the spare capacity avoids a reallocation.
        let empty = Vec::with_capacity(self.buffer.capacity().min(2 * WRITE_BYTES));
        let mut bytes = std::mem::replace(&mut self.buffer, empty);
        let has_file = match &self.protocol {
            Protocol::Direct(direct) => direct.has_file(),
            _ => self.open.is_some(),
        };
        if !has_file {
            bytes.splice(..0, self.format.header().iter().copied());
        }
        if let Protocol::Direct(direct) = &mut self.protocol {
            return direct.write(&self.names, self.index, self.generation, self.attempt, bytes, cx);
        }
        if self.open.is_none() {
            let staged = self.name_staged();
            let since = self.barrier.unwrap_or(cx.wall);
            self.open = Some(Open { staged, len: 0, crc: 0, since });
        }
        let open = self.open.as_mut().expect("it was opened above");
        let (path, offset) = (open.staged.clone(), open.len);
        open.crc = crc32c::crc32c_append(open.crc, &bytes);
        open.len += bytes.len() as u64;
        self.unsynced = true;
        cx.io.submit(IoRequest::Write { path, offset, bytes });
    }
}

/// Says that a file of `len` bytes is complete, so that a file system with leases can close it. It
/// is closed soon, or when it gets its visible name.
pub(super) fn complete(path: &str, len: u64, io: &mut IoQueue) {
    if capabilities(path).has_leases {
        io.submit(IoRequest::Write { path: path.to_owned(), offset: len, bytes: Vec::new() });
    }
}

/// The age of a file. If the clock was set back, the age is unknown: the file is closed, because it
/// could otherwise stay open for as long as the clock was set back.
fn age(since: WallTime, now: WallTime) -> Duration {
    u64::try_from(now.0.saturating_sub(since.0)).map_or(Duration::MAX, Duration::from_micros)
}
