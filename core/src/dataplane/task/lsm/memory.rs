//! How a task keeps its state within its share of the memory, and when it loads all of it.

use super::super::error::TaskError;
use super::large_values::pinned_beyond;
use super::{LoadDecision, LsmBackend, LsmContext};
use crate::common::fault::Fault;

/// A flush begins when groups with this fraction of the keys in memory need one. If a single group
/// could start it, most flushes would be tiny, and each adds a sorted run that loads have to read.
const FLUSH_FRACTION: usize = 4;

/// What a sweep has achieved.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SweepResult {
    /// Keys have gone, or can go later.
    Evicts,
    /// The operator has to split keys first.
    Splits,
}

/// How far the sweeps are that evict keys, and what they have shown.
pub(super) struct Eviction {
    /// The key group that was swept last.
    swept: usize,
    /// The keys of the groups whose sweeps have asked for a flush since the last one. A group
    /// counts at each sweep, so that a few get their flush when nothing else can be evicted.
    pub(super) awaiting_flush: usize,
    /// Sorted runs of this size or more have proved too large for the memory.
    fits_below: usize,
    pub(super) has_evicted: bool,
    /// The memory is short, and nothing more can be evicted.
    pub(super) is_exhausted: bool,
}

impl Eviction {
    pub(super) const NEW: Self = Self {
        swept: 0,
        awaiting_flush: 0,
        fits_below: usize::MAX,
        has_evicted: false,
        is_exhausted: false,
    };

    const fn note_eviction(&mut self, stored: usize) {
        self.has_evicted = true;
        if stored < self.fits_below {
            self.fits_below = stored / 2;
        }
    }
}

impl LsmBackend {
    /// The memory in use, in the unit of the task's share. Buffers have limits of their own: if
    /// they counted, each flush would fill the memory, and stop the records. The SST files count
    /// only up to two thirds: with less room for keys, tiny flushes would make ever more SST files.
    pub(super) fn memory_used(&self, cx: &mut LsmContext<'_>) -> usize {
        let others = if cx.limits.counts_entries { 0 } else { self.bytes_of_ssts() };
        let beyond = pinned_beyond(cx.limits.share, cx.cache());
        cx.size_in_memory().saturating_sub(beyond) + others.min(cx.limits.share / 3 * 2)
    }

    /// Evicts some keys if the memory is short. None if records need not wait for that.
    ///
    /// It never waits for a barrier: keys whose changes no sorted run has get a flush of their own.
    pub(super) fn evict_if_short(
        &mut self,
        cx: &mut LsmContext<'_>,
    ) -> Result<Option<LoadDecision>, TaskError> {
        let (used, limits) = (self.memory_used(cx), cx.limits);
        self.eviction.is_exhausted = false;
        if used <= limits.share {
            return Ok(None);
        }
        if let Some(flush) = &self.flush {
            return Ok((used > flush.allowed_memory(cx)).then_some(LoadDecision::Waits));
        }
        let is_urgent = used > limits.hard_limit();
        if self.load.is_open() {
            return Ok(is_urgent.then_some(self.after_load()));
        }
        if self.weigh_largest_key(cx)? {
            return Ok(Some(LoadDecision::Again));
        }
        if let Some(splits) = self.sweep_groups(is_urgent, cx).map(|it| it == SweepResult::Splits) {
            self.has_worked = true;
            return Ok((is_urgent || splits).then_some(LoadDecision::Again));
        }
        // Only what the store has not confirmed can still go.
        self.eviction.is_exhausted = cx.uploads.is_idle();
        Ok((is_urgent && !self.eviction.is_exhausted).then_some(LoadDecision::Waits))
    }

    /// Sweeps the next key groups. None if they have nothing that can go.
    fn sweep_groups(&mut self, is_urgent: bool, cx: &mut LsmContext<'_>) -> Option<SweepResult> {
        let groups = cx.cache().residents().own_groups().len();
        if self.needs_full {
            if Self::find_large_keys(0..groups, cx) {
                return Some(SweepResult::Splits);
            }
            self.begin_flush(None, cx);
            return Some(SweepResult::Evicts);
        }
        let (mut left, mut has_found) = (cx.limits.slice, false);
        for _ in 0..groups {
            if Self::splits_before_sweep((self.eviction.swept + 1) % groups, is_urgent, cx) {
                return Some(SweepResult::Splits);
            }
            self.eviction.swept = (self.eviction.swept + 1) % groups;
            let swept = cx.cache().sweep(self.eviction.swept, is_urgent);
            has_found |= swept.evicts || swept.has_aged;
            left = left.saturating_sub(swept.seen);
            if swept.evicts {
                self.pass.next_hash = Some(0);
                self.eviction.note_eviction(cx.limits.in_share_units(self.tree.size()));
            }
            if swept.needs_flush {
                has_found = true;
                self.eviction.awaiting_flush += swept.seen.max(1);
                let is_due =
                    self.eviction.awaiting_flush >= cx.cache().residents().len() / FLUSH_FRACTION;
                if is_due && !cx.has_bug(Fault::CutOnlyAtBarrier) {
                    self.begin_flush(None, cx);
                    return Some(SweepResult::Evicts);
                }
            }
            if has_found && (left == 0 || swept.evicts && self.memory_used(cx) <= cx.limits.share) {
                break;
            }
        }
        has_found.then_some(SweepResult::Evicts)
    }

    /// True if the task loads the keys that no record has asked for. With all of them in memory, it
    /// is as fast as without an LSM tree.
    pub(super) fn may_fit(&self, cx: &mut LsmContext<'_>) -> bool {
        let (stored, share) = (cx.limits.in_share_units(self.tree.size()), cx.limits.share);
        // A group that becomes whole forgets its hashes, so a tiny state even gains memory.
        let room = if stored < share / 16 { share } else { share - share / 8 };
        !cx.cache().residents().is_whole()
            && stored < self.eviction.fits_below.min(share.saturating_mul(2))
            && self.memory_used(cx) < room
    }
}
