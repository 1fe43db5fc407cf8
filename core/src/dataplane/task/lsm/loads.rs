//! What a task loads from its LSM tree: the keys of timer entries and records, and ranges of
//! hashes.
//!
//! One load is under way at a time, and no key is evicted meanwhile. So what it brings for a key
//! that is not present is still that key's state.

use alloc::vec::Vec;

use super::super::error::TaskError;
use super::reading::unreadable;
use super::{LoadDecision, LsmBackend, LsmContext, StepPosition};
use crate::common::fault::Fault;
use crate::dataplane::flow::state::lsm::{FetchedBlocks, ReadCoverage, SstRead};
use crate::dataplane::flow::state::undecodable;
use crate::time::EventTime;

/// To ask the filters for this many keys takes less time than a request to the store.
pub(super) const FEW_KEYS: usize = 64;

/// Loads all keys, range by range.
pub(super) struct RangePass {
    /// The hash from which the pass continues; none if it has ended.
    pub(super) next_hash: Option<u64>,
    /// The last range was read for a scan of the operator, and not for the pass.
    is_scan: bool,
    stage: PassStage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PassStage {
    /// The pass fills the memory while the state may fit. Each eviction restarts it.
    WarmUp,
    /// The input has ended. The final pass needs an empty memory, which a flush writes first.
    AwaitingFlush,
    /// The operator emits the results of each range, which then replaces the one before.
    Final,
}

impl RangePass {
    pub(super) const NEW: Self =
        Self { next_hash: Some(0), is_scan: false, stage: PassStage::WarmUp };

    pub(super) fn is_at_end(&self) -> bool {
        self.stage != PassStage::WarmUp
    }
}

impl LsmBackend {
    /// The operator has nothing due. Decides what has to happen before its next record, watermark
    /// or barrier.
    pub(super) fn prepare_next_record(
        &mut self,
        at: StepPosition,
        cx: &mut LsmContext<'_>,
    ) -> Result<LoadDecision, TaskError> {
        // A page that wakes changes its root, so it cannot wait for the last pass.
        let residents = cx.cache().residents();
        let wakes_pages = residents.has_pages
            && !residents.has_periods()
            && !cx.has_bug(Fault::LastPassForgetsPage);
        if at.is_end && (self.pass.is_at_end() || !wakes_pages) {
            return self.last_pass(cx);
        }
        self.pass_timers(at, cx);
        let next = self.load_or_evict(at, cx)?;
        let next = if self.move_horizon(cx) { LoadDecision::Again } else { next };
        if at.is_end && next == LoadDecision::Record {
            return self.last_pass(cx);
        }
        self.last_next = Some(next);
        Ok(next)
    }

    /// True if this step can bring the next record nearer. A batch takes several such steps, so
    /// flushes and compactions keep to the others, and to the time in which the store reads.
    pub(super) fn take_precedence(&mut self, cx: &mut LsmContext<'_>) -> bool {
        self.last_next.take().is_some_and(|next| match next {
            LoadDecision::Again => true,
            LoadDecision::Waits => self.load.is_open() && !self.load.waits_for_store(),
            LoadDecision::Record => cx.cache().residents().lacks_next(),
        })
    }

    fn load_or_evict(
        &mut self,
        at: StepPosition,
        cx: &mut LsmContext<'_>,
    ) -> Result<LoadDecision, TaskError> {
        if let Some(answer) = self.load.take_answer(&mut self.tree)? {
            self.insert(&answer, cx)?;
            // What is due for the keys comes before their records.
            let runs_record = cx.has_bug(Fault::RecordBeforeExpiry)
                && self
                    .timers
                    .entries
                    .iter()
                    .all(|(_, hash)| cx.cache().residents().is_resident(*hash));
            return Ok(if runs_record { LoadDecision::Record } else { LoadDecision::Again });
        }
        if !at.rests
            && let Some(next) = self.evict_if_short(cx)?
        {
            return Ok(next);
        }
        if let Some(next) = self.load_due_keys(at, cx) {
            return Ok(next);
        }
        let residents = cx.cache().residents();
        if core::mem::take(&mut residents.is_starting) {
            return Ok(LoadDecision::Again);
        }
        if residents.lacks_next() {
            let most = self.turns.allowed_keys(self.keys_at_once);
            let wanted: Vec<u64> = residents.wanted_hashes().take(most).collect();
            return Ok(self.load_keys(&wanted, cx));
        }
        if let Some(hashes) = residents.wanted_range {
            if self.load.is_open() {
                return Ok(self.after_load());
            }
            self.pass.is_scan = true;
            return Ok(self.start(self.tree.read_range(None, hashes, cx.limits.range_bytes), cx));
        }
        if !at.rests && self.is_behind_with_compactions(cx) {
            return Ok(LoadDecision::Waits);
        }
        if !at.rests && !self.load.is_open() && self.may_fit(cx) {
            // Records do not wait for it, unless they need a load themselves.
            self.has_worked |= self.load_range(cx) == Some(LoadDecision::Again);
        }
        self.has_worked |= self.turns.is_for_records;
        self.turns.note_step(cx.limits.timers_per_turn);
        Ok(LoadDecision::Record)
    }

    pub(super) fn start(&mut self, read: SstRead, cx: &mut LsmContext<'_>) -> LoadDecision {
        self.load.start(read, || cx.snapshots.new_token());
        self.after_load()
    }

    pub(super) const fn after_load(&self) -> LoadDecision {
        if self.load.waits_for_store() { LoadDecision::Waits } else { LoadDecision::Again }
    }

    pub(super) fn load_keys(&mut self, hashes: &[u64], cx: &mut LsmContext<'_>) -> LoadDecision {
        if self.load.is_open() {
            return self.after_load();
        }
        // Compactions rest during a flush.
        if self.throttle.has_debt() && self.flush.is_none() && !self.compactions.is_empty() {
            return LoadDecision::Waits;
        }
        let read = self.tree.read_keys(hashes, cx.limits.load_bytes);
        if let ReadCoverage::Keys(keys) = &read.covers {
            let taken = hashes.iter().take_while(|it| keys.binary_search(it).is_ok()).count();
            if self.timers.entries.is_empty() {
                self.turns.note_load(taken);
            }
            self.throttle.note_load(taken, self.tree.count(), cx.limits.compaction);
            // Keys that do not fit into a load have asked all filters in vain.
            let most = if taken < hashes.len() { (2 * taken).max(FEW_KEYS) } else { usize::MAX };
            // The first records after a start need only the filters of their own SST files.
            self.keys_at_once = (2 * self.keys_at_once).min(most).min(cx.limits.load_keys);
        }
        self.start(read, cx)
    }

    /// Loads the next range of the pass. None if it has reached its end.
    fn load_range(&mut self, cx: &mut LsmContext<'_>) -> Option<LoadDecision> {
        let residents = cx.cache().residents();
        let hashes = (residents.next_partial(self.pass.next_hash?)?, residents.all_hashes().1);
        self.pass.is_scan = false;
        Some(self.start(self.tree.read_range(None, hashes, cx.limits.range_bytes), cx))
    }

    /// Gives the operator what a load has brought for keys that are not present.
    fn insert(&mut self, answer: &FetchedBlocks, cx: &mut LsmContext<'_>) -> Result<(), TaskError> {
        let mut entries = answer.entries().map_err(|reason| unreadable(&reason))?;
        let skips_present = !cx.has_bug(Fault::LoadOverPresent);
        let reads_pages = self.pass.is_at_end() && cx.cache().residents().has_pages;
        if reads_pages {
            cx.evict_all();
            cx.cache().residents().horizon = EventTime::MAX;
        }
        let before = cx.logic.state_bytes();
        let cache = cx.cache();
        let residents = cache.residents();
        entries.retain(|entry| !(skips_present && residents.is_resident(entry.hash)));
        match answer.covers() {
            ReadCoverage::Nothing => return Ok(()),
            ReadCoverage::Keys(keys) => {
                let is_wanted = self.timers.entries.is_empty();
                keys.iter().for_each(|hash| residents.add(*hash, is_wanted));
                self.loads += keys.len() as u64;
            }
            ReadCoverage::Range(_, last) if self.pass.is_at_end() => {
                self.pass.next_hash = last.checked_add(1);
                if reads_pages {
                    entries.iter().for_each(|entry| residents.add(entry.hash, false));
                }
                cache.clear();
            }
            ReadCoverage::Range(first, last) => {
                if self.pass.is_scan {
                    (residents.wanted_range, residents.loaded_range) =
                        (None, Some((*first, *last)));
                } else {
                    self.pass.next_hash = last.checked_add(1);
                    residents.set_loaded(*first, *last);
                }
                entries.iter().for_each(|entry| residents.add(entry.hash, false));
            }
        }
        cache.load(&entries, None).map_err(undecodable)?;
        // The sorted runs may have a value several times, so their bytes alone would say too much.
        let keys = entries.chunk_by(|one, next| one.hash == next.hash);
        let sizes =
            keys.map(|of_key| (of_key.iter().map(|it| it.bytes.len()).sum(), of_key[0].hash));
        let (stored, hash) = sizes.max().unwrap_or_default();
        let grown = cx.logic.state_bytes().saturating_sub(before);
        let key = grown.min(stored);
        self.large_keys.note_key(key, hash);
        if self.eviction.has_evicted && matches!(answer.covers(), ReadCoverage::Keys(_)) {
            self.large_keys.note_load(key);
        }
        Ok(())
    }

    /// The input has ended, and the operator has emitted what it had in memory. It gets the other
    /// keys range by range. No snapshot needs them any more, so each range replaces the one before.
    fn last_pass(&mut self, cx: &mut LsmContext<'_>) -> Result<LoadDecision, TaskError> {
        if self.flush.is_some() {
            return Ok(LoadDecision::Waits);
        }
        if self.pass.stage == PassStage::WarmUp {
            self.load = super::SstFetch::new();
            self.compactions.clear();
            self.pass.next_hash = cx.cache().needs_last_pass().then_some(0);
            self.pass.stage = PassStage::Final;
            // What is in memory of a divided key has to take its turn among the rest.
            if cx.cache().residents().divides_keys() {
                self.pass.stage = PassStage::AwaitingFlush;
                self.begin_flush(None, cx);
                return Ok(LoadDecision::Again);
            }
        }
        if !cx.uploads.is_idle() {
            return Ok(LoadDecision::Waits);
        }
        if core::mem::replace(&mut self.pass.stage, PassStage::Final) == PassStage::AwaitingFlush {
            cx.evict_all();
            cx.cache().residents().horizon = EventTime::MAX;
        }
        if let Some(answer) = self.load.take_answer(&mut self.tree)? {
            return self.insert(&answer, cx).map(|()| LoadDecision::Again);
        }
        if self.load.is_open() {
            return Ok(LoadDecision::Waits);
        }
        Ok(self.load_range(cx).unwrap_or(LoadDecision::Record))
    }
}
