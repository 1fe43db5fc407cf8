//! The panes of one window, in the order in which their keys came.

use alloc::vec::Vec;
use core::mem;

use crate::api::key::{Key, KeyArena};
use crate::dataplane::flow::state::group::{CHUNK, WriteStamp};
use crate::protocol::batch::prefetch;
use crate::time::EventTime;

/// Slots of the smallest index. A job can have very many windows with one key each.
const INDEX_MIN: usize = 4;
/// A list with fewer entries doubles when it is full. A longer one grows by a quarter.
const DOUBLES_BELOW: usize = 256;
/// A slot of the index that is not used.
const FREE: u64 = 0;

pub(super) struct PaneEntry<K: Key, V> {
    pub(super) key: K::Stored,
    /// The last write.
    pub(super) stamp: WriteStamp,
    /// The key group, counted from the task's first one.
    pub(super) group: u16,
    /// None if the pane was removed. Its key keeps its entry.
    pub(super) value: Option<V>,
}

/// What a snapshot has to know of some entries that follow each other.
pub(super) struct PaneChunk {
    /// The last write to any of them.
    pub(super) stamp: WriteStamp,
    /// Bytes that their values held on the heap when they were last measured.
    pub(super) heap: usize,
}

/// What a window table is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TableUse {
    Open,
    /// The window was removed in this epoch. The entries are its tombstones.
    Removed(WriteStamp),
    Free,
}

pub(super) struct WindowTable<K: Key, V> {
    pub(super) start: EventTime,
    pub(super) usage: TableUse,
    /// Open addressing with linear probing. A slot has the lower half of a key's hash, and below
    /// that the number of its entry, from 1. So the index grows without reading an entry.
    index: Vec<u64>,
    pub(super) entries: Vec<PaneEntry<K, V>>,
    pub(super) arena: KeyArena,
    pub(super) chunks: Vec<PaneChunk>,
    /// The last write to any entry.
    pub(super) stamp: WriteStamp,
    /// How many entries there were at the last barrier. No snapshot has the others.
    pub(super) saved: usize,
    /// Entries that have a value.
    pub(super) live: usize,
}

/// The part of a hash that the index has. The other half chooses the task, so its keys share bits.
#[inline(always)]
const fn tag(hash: u64) -> u32 {
    hash as u32
}

/// Where the search for a tag begins in an index of this length.
#[inline(always)]
const fn home_slot(tag: u32, len: usize) -> usize {
    ((tag as u128 * len as u128) >> u32::BITS) as usize
}

/// Puts a slot into an index that has room.
#[inline(always)]
fn insert_slot(index: &mut [u64], slot: u64) {
    let mut at = home_slot((slot >> u32::BITS) as u32, index.len());
    while index[at] != FREE {
        at = (at + 1) & (index.len() - 1);
    }
    index[at] = slot;
}

impl<K: Key, V> WindowTable<K, V> {
    pub(super) fn new(start: EventTime, usage: TableUse) -> Self {
        let (index, entries, chunks) = (Vec::new(), Vec::new(), Vec::new());
        let arena = KeyArena::default();
        Self { start, usage, index, entries, arena, chunks, stamp: 0, saved: 0, live: 0 }
    }

    /// Bytes of memory, without those that the values hold on the heap.
    #[inline(always)]
    pub(super) fn allocated(&self) -> usize {
        self.index.capacity() * size_of::<u64>()
            + self.entries.capacity() * size_of::<PaneEntry<K, V>>()
            + self.chunks.capacity() * size_of::<PaneChunk>()
            + self.arena.allocated()
    }

    /// The first entry with this hash for which `matches` holds.
    #[inline(always)]
    fn search(&self, hash: u64, mut matches: impl FnMut(u32) -> bool) -> Option<u32> {
        let mut at = home_slot(tag(hash), self.index.len());
        loop {
            let slot = *self.index.get(at).filter(|slot| **slot != FREE)?;
            let number = slot as u32 - 1;
            if (slot >> u32::BITS) as u32 == tag(hash) && matches(number) {
                return Some(number);
            }
            at = (at + 1) & (self.index.len() - 1);
        }
    }

    /// The entry of a key.
    #[inline(always)]
    pub(super) fn find(&self, hash: u64, key: &K::View<'_>) -> Option<u32> {
        self.search(hash, |number| K::matches(&self.entries[number as usize].key, key, &self.arena))
    }

    /// Requests from memory what [`Self::prefetch_entry`] reads.
    #[inline(always)]
    pub(super) fn prefetch(&self, hash: u64) {
        prefetch::for_reading(
            self.index.as_ptr().wrapping_add(home_slot(tag(hash), self.index.len())),
        );
    }

    /// Requests from memory the entry that probably has this hash.
    #[inline(always)]
    pub(super) fn prefetch_entry(&self, hash: u64) {
        if let Some(number) = self.search(hash, |_| true) {
            prefetch::for_reading(self.entries.as_ptr().wrapping_add(number as usize));
        }
    }

    /// Adds a key that the window table does not have, still without a value.
    #[inline(always)]
    pub(super) fn push(&mut self, hash: u64, key: &K::View<'_>, group: u16) -> u32 {
        let len = self.entries.len();
        if len == self.entries.capacity() || 3 * len >= 2 * self.index.len().saturating_sub(1) {
            self.grow();
        }
        if len.is_multiple_of(CHUNK) {
            self.chunks.push(PaneChunk { stamp: 0, heap: 0 });
        }
        let key = K::store(key, &mut self.arena);
        self.entries.push(PaneEntry { key, stamp: 0, group, value: None });
        insert_slot(&mut self.index, (u64::from(tag(hash)) << u32::BITS) | (len as u64 + 1));
        len as u32
    }

    /// Makes room for another entry. At least a third of the index stays free.
    #[cold]
    fn grow(&mut self) {
        let len = self.entries.len();
        assert!(len < u32::MAX as usize / 2, "a task has room for 2 billion keys in a window");
        if len == self.entries.capacity() {
            self.entries.reserve_exact(if len < DOUBLES_BELOW { len.max(1) } else { len / 4 });
        }
        if len == 0 {
            self.chunks.reserve_exact(1);
        }
        if 3 * len >= 2 * self.index.len().saturating_sub(1) {
            let larger = alloc::vec![FREE; INDEX_MIN.max(2 * self.index.len())];
            let slots = mem::replace(&mut self.index, larger).into_iter();
            slots.filter(|slot| *slot != FREE).for_each(|slot| insert_slot(&mut self.index, slot));
        }
    }

    /// Keeps only what the tombstones need. All values have been taken.
    pub(super) fn keep_only_tombstones(&mut self, stamp: WriteStamp) {
        (self.usage, self.stamp) = (TableUse::Removed(stamp), stamp);
        (self.index, self.chunks) = (Vec::new(), Vec::new());
        self.entries.truncate(self.saved);
        self.entries.shrink_to_fit();
    }
}
