//! What a task does about a key that takes much of its memory: it splits it, pins it, or stops.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;

use super::super::error::TaskError;
use super::{LsmBackend, LsmContext};
use crate::dataplane::flow::state::Cache;

/// A key is pinned from this fraction of the task's memory on.
const PINNED_FROM: usize = 16;
/// It is weighed from this fraction on. A value can take many times its stored bytes in memory.
const WEIGHED_FROM: usize = 256;
/// The characters of a key that a message shows.
const SHOWN_MAX: usize = 100;

/// A key of this many bytes takes as long to load as hundreds of usual ones.
const LARGE_KEY_BYTES: usize = 128 << 10;
/// With this many more loads of large keys than others, the job names them as why it is slow.
const LARGE_LOADS_MAX: usize = 100;

/// What flushes and loads have shown of large keys.
#[derive(Default)]
pub(super) struct LargeKeyWatch {
    /// The bytes and the hash of the largest key since the last sweep.
    largest: (usize, u64),
    /// A flush has ended since the pinned keys were weighed.
    pub(super) has_flushed: bool,
    /// How many more of the recent loads had a large key than had none, and the bytes of such keys.
    loads: (usize, usize),
}

impl LargeKeyWatch {
    pub(super) fn note_key(&mut self, bytes: usize, hash: u64) {
        self.largest = self.largest.max((bytes, hash));
    }

    /// A load has brought keys of up to this size.
    pub(super) fn note_load(&mut self, largest: usize) {
        let (count, bytes) = self.loads;
        self.loads = if largest >= LARGE_KEY_BYTES {
            (count + 1, bytes.saturating_add(largest))
        } else {
            (count.saturating_sub(1), bytes - bytes / count.max(1))
        };
    }

    /// The mean size of large keys, if the task has had to load many of them.
    pub(super) fn thrashing_bytes(&self) -> Option<usize> {
        let (count, bytes) = self.loads;
        (count >= LARGE_LOADS_MAX).then(|| bytes / count)
    }
}

/// Why a job stops that has a key of this size, and is short of memory; none if it can continue.
pub(super) fn too_large(bytes: usize, key: &str, budget: usize) -> Option<String> {
    (budget > 0 && bytes > budget / 2).then(|| {
        let key: String = key.chars().take(SHOWN_MAX).collect();
        let key = if key.is_empty() { key } else { format!(". That key is `{key}`") };
        format!(
            "the state of one of its keys has {} MiB, which is more than half of the memory budget \
             of its executor, {} MiB{key}. One value has to be in memory as a whole: give the job \
             more with --memory and start it again, or keep it in a `MapState` or a `ListState`",
            bytes >> 20,
            budget >> 20
        )
    })
}

/// The bytes of pinned keys that do not count for a task's share. Other keys always have half of
/// that, because each flush for them may write the pinned ones.
pub(super) fn pinned_beyond(share: usize, cache: &mut dyn Cache) -> usize {
    cache.residents().pins.bytes().saturating_sub(share / 2)
}

impl LsmBackend {
    /// The memory is short. Looks at the largest key of the last flushes and loads, and at those
    /// that are pinned. True if the operator or the task has to look again before the next sweep.
    pub(super) fn weigh_largest_key(&mut self, cx: &mut LsmContext<'_>) -> Result<bool, TaskError> {
        let ((stored, hash), share) =
            (core::mem::take(&mut self.large_keys.largest), cx.limits.share);
        let is_large = stored > share / WEIGHED_FROM && !cx.limits.counts_entries;
        let residents = cx.cache().residents();
        let is_stale =
            residents.pins.bytes() > 0 && core::mem::take(&mut self.large_keys.has_flushed);
        if !is_large && !is_stale {
            return Ok(false);
        }
        let group = residents.group_index(hash);
        if is_large && Self::find_large_keys(group..group + 1, cx) {
            return Ok(true);
        }
        let (most, budget, cache) = (cx.budget / 8 * 5, cx.budget, cx.cache());
        let pinned = cache.residents().pins.all().map(|pin| pin.hash).filter(|_| is_stale);
        for other in pinned.chain(is_large.then_some(hash)).collect::<BTreeSet<_>>() {
            let (bytes, key) = cache.weigh(other);
            let stored = if other == hash { stored.min(bytes) } else { 0 };
            too_large(stored, &key, budget).map_or(Ok(()), |it| Err(TaskError::lasting(it)))?;
            cache.residents().pins.set(other, (bytes > share / PINNED_FROM).then_some(bytes), most);
        }
        Ok(true)
    }
}
