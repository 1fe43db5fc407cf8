//! What a task writes to its LSM tree, in slices between its batches: flushes and compactions.

use alloc::string::ToString;
use alloc::vec::Vec;

use xxhash_rust::xxh3::xxh3_64;

use super::super::error::TaskError;
use super::reading::{SstFetch, unreadable};
use super::throttle::WriteThrottle;
use super::{LsmBackend, LsmContext};
use crate::api::sink::ObjectRef;
use crate::common::fault::Fault;
use crate::dataplane::flow::state::lsm::lazy_expiry::ExpiryHistory;
use crate::dataplane::flow::state::lsm::{
    ByClock, LsmEntry, LsmTree, ReadCoverage, RunId, SstWriter, UnsortedEntries, WALL,
};
use crate::dataplane::flow::state::undecodable;
use crate::id::Epoch;

/// Each compaction takes the sorted runs that have come since the one before began. The second can
/// last for many epochs, too.
const COMPACTIONS_MAX: usize = 3;
/// A flush passes this many unchanged entries in the time in which it writes one.
const SEEN_PER_ENTRY: usize = 4;
/// A full flush may take this many times as long as the flush before it.
const FULL_FLUSH_TIMES: usize = 4;

/// A flush that is under way. Compactions rest meanwhile, so that the manifest of a barrier has the
/// sorted runs of that moment and the flush, although it is written later.
pub(super) struct ActiveFlush {
    barrier: Option<BarrierMeta>,
    run: RunId,
    is_oldest: bool,
    writer: SstWriter,
    group: UnsortedEntries,
    /// The key groups and the entries that it has written.
    groups: usize,
    entries: usize,
    /// The memory that was in use when it began.
    used_before: usize,
}

/// What a manifest has from its barrier.
pub(super) struct BarrierMeta {
    pub(super) epoch: Epoch,
    pub(super) snapshot: Vec<u8>,
    pub(super) done: ByClock<i64>,
    pub(super) history: Option<ExpiryHistory>,
}

/// The last manifest, which also serves later epochs if nothing changes.
pub(super) struct LastManifest {
    object: ObjectRef,
    /// The digest of its snapshot, the revision of the sorted runs, and the history of expiry.
    content: (u64, u64, Option<ExpiryHistory>),
    done: ByClock<i64>,
}

impl ActiveFlush {
    pub(super) fn allocated(&self) -> usize {
        self.writer.allocated() + self.group.allocated()
    }

    pub(super) const fn has_barrier(&self) -> bool {
        self.barrier.is_some()
    }

    /// The memory that the task may use by now. No key is evicted during a flush, so records get
    /// the room that is left bit by bit. A slow store then slows them down instead of stopping
    /// them.
    pub(super) fn allowed_memory(&self, cx: &mut LsmContext<'_>) -> usize {
        let (all, most) = (cx.cache().residents().own_groups().len(), cx.limits.hard_limit());
        let room = most - self.used_before.clamp(cx.limits.share, most);
        most - room * (all - self.groups) / (all + all / 8 + 1)
    }

    fn complete_sst(&mut self, tree: &mut LsmTree, cx: &mut LsmContext<'_>) {
        if let Some(file) = self.writer.finish(self.is_oldest, cx.limits.lengths) {
            let epoch = self.barrier.as_ref().map_or_else(|| cx.next_epoch(), |it| it.epoch);
            let added = tree.add(self.run, cx.uploads.name(epoch, cx.snapshots), file);
            cx.uploads.put_sst(added, cx.snapshots.new_token());
        }
    }
}

impl LsmBackend {
    /// True if to write the memory is better than to compact all sorted runs. It is less work, but
    /// its epoch waits for it, and so do the records behind the next barrier.
    pub(super) fn prefers_full_flush(&self, cx: &mut LsmContext<'_>) -> bool {
        cx.cache().residents().is_whole()
            && (cx.cache().entries() <= FULL_FLUSH_TIMES * self.last_flush
                || cx.size_in_memory() <= cx.limits.lsm_from)
    }

    /// The next flush has every entry, and replaces all sorted runs. All keys have to be in memory.
    pub(super) fn replace_runs(&mut self) {
        self.compactions.clear();
        self.tree.clear();
        self.needs_full = true;
    }

    pub(super) fn begin_flush(
        &mut self,
        mut barrier: Option<BarrierMeta>,
        cx: &mut LsmContext<'_>,
    ) {
        self.eviction.awaiting_flush = 0;
        cx.cache().begin_flush(core::mem::take(&mut self.needs_full));
        let clocks = [cx.cache().event_times().0.0, self.tree.timers_done()[WALL]];
        if let Some(expiry) = cx.cache().lazy_expiry().filter(|_| self.import.is_none()) {
            expiry.begin_flush(clocks);
            barrier.iter_mut().for_each(|it| it.history = Some(expiry.history.clone()));
        }
        let (is_oldest, run) = (self.tree.count() == 0, self.tree.new_run());
        let (writer, group) = (SstWriter::default(), UnsortedEntries::default());
        let (groups, entries, used_before) = (0, 0, self.memory_used(cx));
        let for_copies = cx.limits.copied_bytes(used_before);
        cx.cache().limit_copies(for_copies);
        self.flush = Some(ActiveFlush {
            barrier,
            run,
            is_oldest,
            writer,
            group,
            groups,
            entries,
            used_before,
        });
    }

    /// Makes way for the flush of a barrier. That takes over what a flush for lack of memory has
    /// left.
    pub(super) fn end_flush(&mut self, cx: &mut LsmContext<'_>) {
        if let Some(mut flush) = self.flush.take_if(|flush| !flush.has_barrier()) {
            // Nothing frees its copies before the next flush.
            cx.cache().limit_copies(usize::MAX);
            flush.complete_sst(&mut self.tree, cx);
        }
        while self.flush.is_some() {
            self.flush_slice(cx);
        }
    }

    /// Writes a slice of the flush or of the compactions. False if both are idle or wait.
    pub(super) fn write(
        &mut self,
        may_compact: bool,
        cx: &mut LsmContext<'_>,
    ) -> Result<bool, TaskError> {
        if cx.uploads.allocated() >= cx.limits.unstored_bytes {
            return Ok(false);
        }
        if self.flush.is_some() {
            self.flush_slice(cx);
            return Ok(true);
        }
        if !may_compact {
            self.throttle = WriteThrottle::default();
            return Ok(false);
        }
        let is_whole = cx.cache().residents().is_whole();
        match self.compact_slice(is_whole, cx) {
            // The memory has what the damaged SST file had.
            Err(_) if is_whole && self.import.is_none() => self.replace_runs(),
            result => return result,
        }
        Ok(true)
    }

    fn flush_slice(&mut self, cx: &mut LsmContext<'_>) {
        let Some(mut flush) = self.flush.take() else { return };
        let (mut group, lengths) = (core::mem::take(&mut flush.group), cx.limits.lengths);
        let mut left = cx.limits.slice;
        while let Some(seen) = cx.cache().flush_group(&mut group) {
            left = left.saturating_sub(seen.div_ceil(SEEN_PER_ENTRY).max(group.bytes() / 128));
            // The hash of the last entry, and the bytes of all that have it.
            let mut key = (0, 0);
            for (entry, encoded) in group.sorted() {
                if entry.hash != key.0 {
                    key = (entry.hash, 0);
                    if flush.writer.is_full(lengths) {
                        flush.complete_sst(&mut self.tree, cx);
                    }
                }
                key.1 += if entry.is_tombstone() { 0 } else { encoded.bytes.len() };
                self.large_keys.note_key(key.1, key.0);
                flush.writer.put_encoded(&entry, encoded, lengths);
                flush.entries += 1;
            }
            group.clear();
            flush.groups += 1;
            if left == 0 {
                self.flush = Some(ActiveFlush { group, ..flush });
                return;
            }
        }
        flush.complete_sst(&mut self.tree, cx);
        (self.last_flush, self.large_keys.has_flushed) = (flush.entries, true);
        if let Some(barrier) = flush.barrier {
            self.write_manifest(barrier, cx);
        }
    }

    fn write_manifest(&mut self, barrier: BarrierMeta, cx: &mut LsmContext<'_>) {
        let BarrierMeta { epoch, snapshot, mut done, history } = barrier;
        if cx.has_bug(Fault::HeadAfterBarrier) {
            done = self.tree.timers_done();
        }
        if cx.has_bug(Fault::WakesDoneAhead) {
            done = done.map(|at| at.saturating_add(1_000_000));
        }
        if cx.has_bug(Fault::BacklogCountsAsDone) {
            done = self.timers.asked;
        }
        let content = (xxh3_64(&snapshot), self.tree.revision(), history.clone());
        // With earlier times, some timer entries only run again.
        let serves = |last: &LastManifest| {
            last.content == content && last.done.iter().zip(done).all(|(last, done)| *last <= done)
        };
        let last = self.last_manifest.take().filter(serves).unwrap_or_else(|| {
            self.tree.has_pages = cx.cache().pages().is_some();
            let bytes = self.tree.encode_manifest(
                cx.cache().residents().own_groups(),
                snapshot,
                done,
                history,
            );
            let (name, crc) = (cx.snapshots.name(epoch), crc32c::crc32c(&bytes));
            let object = ObjectRef { name: name.clone(), len: bytes.len() as u64, crc };
            cx.uploads.put(name, bytes.into(), cx.snapshots.new_token());
            LastManifest { object, content, done }
        });
        let is_listed =
            |it: &&ObjectRef| cx.bug != Some(Fault::ListPartLater) || it.crc.is_multiple_of(2);
        cx.uploads.list_in_snapshot(
            epoch,
            self.tree.objects().filter(is_listed),
            last.object.clone(),
        );
        self.last_manifest = Some(last);
        self.tree.on_listed();
    }

    pub(super) fn is_behind_with_compactions(&self, cx: &LsmContext<'_>) -> bool {
        self.tree.stalls_writes(
            self.compactions.iter().map(|(compaction, _)| compaction),
            cx.limits.compaction,
        )
    }

    fn begin_compaction_if_due(&mut self, is_whole: bool, cx: &mut LsmContext<'_>) {
        let (limits, may_all) = (cx.limits, !self.prefers_full_flush(cx));
        let is_due = !is_whole
            || self.tree.count() >= limits.compacts_whole_from
            || may_all && self.tree.has_changed_by(100);
        if !is_due || self.compactions.len() >= COMPACTIONS_MAX {
            return;
        }
        let has_expired =
            !is_whole && cx.cache().lazy_expiry().is_some_and(|it| it.wants_compaction());
        let wants_all = has_expired || may_all && self.tree.has_changed_by(50);
        let running = self.compactions.iter().map(|(compaction, _)| compaction);
        let Some(compaction) = self.tree.next_compaction(running, limits.compaction, wants_all)
        else {
            return;
        };
        if compaction.has_oldest {
            // A compaction of all sorted runs takes over from the others.
            self.compactions.clear();
            cx.cache().lazy_expiry().into_iter().for_each(|expiry| expiry.begin_compaction());
        }
        self.compactions.push((compaction, SstFetch::new()));
    }

    fn compact_slice(
        &mut self,
        is_whole: bool,
        cx: &mut LsmContext<'_>,
    ) -> Result<bool, TaskError> {
        self.begin_compaction_if_due(is_whole, cx);
        let (limits, mut has_worked) = (cx.limits, false);
        // One works in each step. The newest comes first, because it ends soonest.
        for (compaction, reading) in self.compactions.iter_mut().rev() {
            if !has_worked
                && let Some(answer) = reading.take_answer(&mut self.tree)?
                && let ReadCoverage::Range(_, last) = *answer.covers()
            {
                has_worked = true;
                let mut entries = answer.entries().map_err(|reason| unreadable(&reason))?;
                self.throttle
                    .note_compacted(entries.chunk_by(|one, next| one.hash == next.hash).count());
                if compaction.has_oldest {
                    cx.cache()
                        .drop_expired(&mut entries)
                        .map_err(|it| unreadable(&it.to_string()))?;
                }
                let drops_tombstones =
                    compaction.has_oldest || cx.has_bug(Fault::DropTombstonesEarly);
                let cache = &*cx.cache();
                let fold = |entries: &[LsmEntry<'_>], out: &mut _| cache.fold(entries, out);
                let lengths = limits.lengths_of_compaction(compaction.bytes);
                let taken =
                    compaction.add_entries(&entries, last, drops_tombstones, &fold, lengths);
                taken.map_err(undecodable)?;
                let name = || cx.uploads.name(cx.next_epoch(), cx.snapshots);
                if let Some(file) = compaction.complete_sst(&mut self.tree, lengths, name) {
                    cx.uploads.put_sst(file, cx.snapshots.new_token());
                }
            }
            // Loads wait for a debt, and the next barrier may be behind them.
            if !reading.is_open()
                && (self.throttle.has_debt() || !self.tree.defers(compaction, limits.compaction))
                && let Some(read) = compaction.read(&self.tree, limits.range_bytes)
            {
                reading.start(read, || cx.snapshots.new_token());
                has_worked = true;
            }
        }
        if self
            .compactions
            .iter()
            .any(|(compaction, _)| compaction.has_oldest && compaction.has_ended())
        {
            cx.cache().lazy_expiry().into_iter().for_each(|expiry| expiry.end_compaction());
        }
        self.compactions.retain(|(compaction, _)| !compaction.has_ended());
        Ok(has_worked)
    }
}
