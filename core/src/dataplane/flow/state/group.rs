//! One key group: its entries, where they are, and the bytes of their keys.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem;

use super::epochs::ScanNeeds;
use super::index::HashIndex;
use super::newest::LastInserted;
use crate::api::key::{Key, KeyArena};
use crate::api::record::Malformed;
use crate::api::state::State;
use crate::protocol::batch::prefetch;

/// Entries in a chunk, the unit of a snapshot's scan.
pub(super) const CHUNK: usize = 64;
/// Entries in a segment, the unit of storage. When a group grows, it copies at most one segment,
/// which takes much less than 1 ms. The groups of most tasks have a single segment, which is found
/// without a directory.
const SEGMENT: usize = 16_384;
const NONE: u32 = u32::MAX;

/// The epoch of a write, counted from the epoch that the table was restored from.
pub(super) type WriteStamp = u32;

pub(super) struct GroupEntry<K: Key, V> {
    pub(super) key: K::Stored,
    pub(super) slot: EntrySlot<V>,
}

/// What an entry holds. The stamp and the flag share a word with the tag.
#[derive(Debug)]
pub(super) enum EntrySlot<V> {
    Live {
        /// No snapshot has the key: the entry was added in the epoch of the stamp.
        is_new: bool,
        stamp: WriteStamp,
        value: V,
    },
    /// Removed, but no snapshot has recorded that yet.
    Dead { stamp: WriteStamp },
    /// Can be used again; its key has no meaning.
    Free { next: u32 },
}

/// What a snapshot has of an entry that has changed.
pub(super) enum EntryChange<V> {
    Removed,
    /// Its value.
    Whole(V),
    /// What was added to its value since the base.
    Growth(V),
}

impl<V> EntryChange<V> {
    const fn as_ref(&self) -> EntryChange<&V> {
        match self {
            Self::Removed => EntryChange::Removed,
            Self::Whole(value) => EntryChange::Whole(value),
            Self::Growth(growth) => EntryChange::Growth(growth),
        }
    }
}

/// What an entry held at the barrier, until the scan has written it.
pub(super) struct OldValue<V> {
    index: u32,
    /// Where the scan keeps the next one of the same chunk, or `NONE`.
    pub(super) next: u32,
    change: EntryChange<V>,
}

impl<V: State> OldValue<V> {
    pub(super) fn heap_bytes(&self) -> usize {
        match &self.change {
            EntryChange::Removed => 0,
            EntryChange::Whole(value) | EntryChange::Growth(value) => value.heap_bytes(),
        }
    }
}

/// The data of a chunk that the hit path does not need.
struct ChunkMeta {
    /// The last write to any of its entries.
    stamp: WriteStamp,
    /// Where the scan keeps the first of its old values, or `NONE`. It has a meaning only if the
    /// chunk was written after the barrier of the scan.
    kept: u32,
    /// Bytes that its values held on the heap when they were last measured.
    heap: usize,
}

// The fields of the hit path come first and share a cache line. The next line has what the first
// write to an entry in an epoch needs besides.
#[repr(C, align(64))]
pub(super) struct GroupTable<K: Key, V> {
    index: HashIndex,
    /// The first segment; most groups have no other.
    head: Vec<GroupEntry<K, V>>,
    /// The last write to any of its entries.
    pub(super) stamp: WriteStamp,
    /// The first of the free entries, or `NONE`.
    free: u32,
    free_count: u32,
    /// Entries freed since the arena was last packed.
    freed: u32,
    metas: Vec<ChunkMeta>,
    arena: KeyArena,
    /// All bytes of memory in use.
    pub(super) bytes: usize,
    /// The other segments.
    tail: Vec<Vec<GroupEntry<K, V>>>,
    /// Removed entries, oldest first. One that has a value again is skipped when its turn comes.
    graves: VecDeque<(WriteStamp, u32)>,
    newest: LastInserted<u32>,
}

impl<K: Key, V: State> GroupTable<K, V> {
    pub(super) fn new() -> Self {
        Self {
            index: HashIndex::default(),
            head: Vec::new(),
            stamp: 0,
            free: NONE,
            free_count: 0,
            freed: 0,
            metas: Vec::new(),
            arena: KeyArena::default(),
            bytes: 0,
            tail: Vec::new(),
            graves: VecDeque::new(),
            newest: LastInserted::NONE,
        }
    }

    /// Entries that exist, including the free ones.
    pub(super) fn used_entries(&self) -> u32 {
        match self.tail.split_last() {
            Some((last, full)) => ((full.len() + 1) * SEGMENT + last.len()) as u32,
            None => self.head.len() as u32,
        }
    }

    /// Entries that are not free: all of them live, if there are no tombstones.
    pub(super) fn live_entries(&self) -> usize {
        (self.used_entries() - self.free_count) as usize
    }

    pub(super) const fn chunk_count(&self) -> usize {
        self.metas.len()
    }

    #[inline(always)]
    pub(super) fn find(&self, hash: u64, key: &K::View<'_>) -> Option<u32> {
        self.index
            .find(K::probe(key, hash), |index| K::matches(&self.entry(index).key, key, &self.arena))
    }

    /// The index of a key's entry, if it was written in the open epoch before and is in the first
    /// segment. All of it is inlined, so that it stays in registers.
    #[inline(always)]
    pub(super) fn find_dirty(&self, hash: u64, key: &K::View<'_>, open: WriteStamp) -> Option<u32> {
        let index = self.index.find_near(K::probe(key, hash), |index| {
            let entry = self.head.get(index as usize);
            entry.is_some_and(|entry| K::matches(&entry.key, key, &self.arena))
        })?;
        let slot = &self.head[index as usize].slot;
        matches!(slot, EntrySlot::Live { stamp, .. } if *stamp == open).then_some(index)
    }

    /// Requests from memory what [`Self::guess_entry`] reads.
    #[inline(always)]
    pub(super) fn prefetch(&self, hash: u64, key: &K::View<'_>) {
        self.index.prefetch(K::probe(key, hash));
    }

    /// An entry that may be the key's. Only the index is read. The entry is requested from memory.
    #[inline(always)]
    pub(super) fn guess_entry(&self, hash: u64, key: &K::View<'_>) -> Option<u32> {
        let index = self.index.guess_slot(K::probe(key, hash))?;
        self.prefetch_entry(index);
        Some(index)
    }

    /// True if an entry that was guessed is the key's, and has a value. If it was not written in
    /// the open epoch, what [`Self::mark_chunk`] changes is requested from memory.
    #[inline(always)]
    pub(super) fn confirms_guess(&self, index: u32, key: &K::View<'_>, open: WriteStamp) -> bool {
        let entry = self.entry(index);
        if !K::matches(&entry.key, key, &self.arena) {
            return false;
        }
        let EntrySlot::Live { stamp, .. } = &entry.slot else { return false };
        if *stamp != open {
            prefetch::for_reading(self.metas.as_ptr().wrapping_add(index as usize / CHUNK));
        }
        true
    }

    /// Requests an entry from memory. It need not exist.
    #[inline(always)]
    pub(super) fn prefetch_entry(&self, index: u32) {
        let index = index as usize;
        if index < SEGMENT {
            prefetch::for_reading(self.head.as_ptr().wrapping_add(index));
        } else if let Some(segment) = self.tail.get(index / SEGMENT - 1) {
            prefetch::for_reading(segment.as_ptr().wrapping_add(index % SEGMENT));
        }
    }

    /// The value that [`Self::find_dirty`] has found.
    #[inline(always)]
    pub(super) fn hit_mut(&mut self, index: u32) -> &mut V {
        match &mut self.head[index as usize].slot {
            EntrySlot::Live { value, .. } => value,
            _ => unreachable!("it was live"),
        }
    }

    /// # Panics
    /// If the entry does not exist.
    #[inline(always)]
    pub(super) fn entry(&self, index: u32) -> &GroupEntry<K, V> {
        match self.head.get(index as usize) {
            Some(entry) => entry,
            None => self.tail_entry(index),
        }
    }

    #[cold]
    #[inline(never)]
    fn tail_entry(&self, index: u32) -> &GroupEntry<K, V> {
        &self.tail[index as usize / SEGMENT - 1][index as usize % SEGMENT]
    }

    #[inline(always)]
    fn entry_mut(&mut self, index: u32) -> &mut GroupEntry<K, V> {
        if (index as usize) < self.head.len() {
            &mut self.head[index as usize]
        } else {
            self.tail_entry_mut(index)
        }
    }

    #[cold]
    #[inline(never)]
    fn tail_entry_mut(&mut self, index: u32) -> &mut GroupEntry<K, V> {
        &mut self.tail[index as usize / SEGMENT - 1][index as usize % SEGMENT]
    }

    fn segment(&self, number: usize) -> &Vec<GroupEntry<K, V>> {
        if number == 0 { &self.head } else { &self.tail[number - 1] }
    }

    #[inline(always)]
    pub(super) fn slot(&self, index: u32) -> &EntrySlot<V> {
        &self.entry(index).slot
    }

    #[inline(always)]
    pub(super) fn slot_mut(&mut self, index: u32) -> &mut EntrySlot<V> {
        &mut self.entry_mut(index).slot
    }

    pub(super) fn get(&self, index: u32) -> Option<&GroupEntry<K, V>> {
        (index < self.used_entries()).then(|| self.entry(index))
    }

    /// The key of an entry that is not free.
    pub(super) fn key(&self, index: u32) -> K::View<'_> {
        let entry = self.entry(index);
        assert!(!matches!(entry.slot, EntrySlot::Free { .. }), "the entry of an id lives");
        K::load(&entry.key, &self.arena)
    }

    fn hash_of(&self, index: u32) -> u64 {
        K::probe_stored(&self.entry(index).key, &self.arena)
    }

    /// The hash that decides the key group of an entry.
    pub(super) fn stable_hash(&self, index: u32) -> u64 {
        K::hash_stored(&self.entry(index).key, &self.arena, 0)
    }

    /// Changes the index and counts its memory. The index may ask for the hashes of entries.
    fn with_index(&mut self, act: impl FnOnce(&mut HashIndex, &Self)) {
        let mut index = mem::take(&mut self.index);
        let before = index.allocated();
        act(&mut index, self);
        self.bytes = self.bytes + index.allocated() - before;
        self.index = index;
    }

    /// Makes room in the index for this many entries, the present ones included.
    pub(super) fn reserve(&mut self, entries: usize) {
        self.with_index(|index, this| index.reserve(entries, |other| this.hash_of(other)));
    }

    /// Makes room for this many entries in an empty group.
    pub(super) fn reserve_all(&mut self, entries: usize) {
        if entries > 0 {
            self.reserve(entries);
            self.head.reserve_exact(entries.min(SEGMENT));
            self.bytes += self.head.capacity() * size_of::<GroupEntry<K, V>>();
        }
    }

    /// Adds a key that the group does not have.
    pub(super) fn insert(
        &mut self,
        hash: u64,
        key: &K::View<'_>,
        value: V,
        stamp: WriteStamp,
    ) -> u32 {
        let heap = value.heap_bytes();
        let index =
            self.add(hash, key, EntrySlot::Live { is_new: true, stamp, value }, stamp, heap);
        if let Some((before, counted)) = self.newest.replace::<V>(index, heap)
            && let EntrySlot::Live { value, .. } = self.slot(before)
        {
            let more = counted.growth(value);
            self.metas[before as usize / CHUNK].heap += more;
            self.bytes += more;
        }
        index
    }

    /// Adds an entry as another group has had it.
    pub(super) fn adopt_entry(&mut self, hash: u64, key: &K::View<'_>, slot: EntrySlot<V>) {
        match slot {
            EntrySlot::Live { stamp, ref value, .. } => {
                let heap = value.heap_bytes();
                self.add(hash, key, slot, stamp, heap);
            }
            EntrySlot::Dead { stamp } => {
                let index = self.add(hash, key, slot, stamp, 0);
                self.add_grave(index, stamp);
            }
            EntrySlot::Free { .. } => {}
        }
    }

    #[inline]
    fn add(
        &mut self,
        hash: u64,
        key: &K::View<'_>,
        slot: EntrySlot<V>,
        stamp: WriteStamp,
        heap: usize,
    ) -> u32 {
        let hash = K::probe(key, hash);
        let arena_before = self.arena.allocated();
        let key = K::store(key, &mut self.arena);
        self.bytes += self.arena.allocated() - arena_before;
        let entry = GroupEntry { key, slot };
        let index = if self.free == NONE {
            self.push(entry)
        } else {
            let index = self.free;
            let old = mem::replace(self.entry_mut(index), entry);
            let EntrySlot::Free { next } = old.slot else {
                unreachable!("the list holds free entries")
            };
            self.free = next;
            self.free_count -= 1;
            // The next new key of the group takes that one.
            self.prefetch_entry(next);
            index
        };
        self.with_index(|places, this| places.insert(hash, index, |other| this.hash_of(other)));
        self.mark_chunk(index, stamp);
        self.metas[index as usize / CHUNK].heap += heap;
        self.bytes += heap;
        index
    }

    fn push(&mut self, entry: GroupEntry<K, V>) -> u32 {
        let index = self.used_entries();
        let before = self.directory_bytes();
        if index as usize / CHUNK == self.metas.len() {
            self.metas.push(ChunkMeta { stamp: 0, kept: NONE, heap: 0 });
        }
        if index as usize / SEGMENT > self.tail.len() {
            self.tail.push(Vec::new());
        }
        self.bytes += self.directory_bytes() - before;
        let segment = self.tail.last_mut().unwrap_or(&mut self.head);
        if segment.len() == segment.capacity() {
            // By an eighth only, since there are thousands of groups.
            let more = (index as usize / 8).max(4).min(SEGMENT - segment.len());
            let before = segment.capacity();
            segment.reserve_exact(more);
            self.bytes += (segment.capacity() - before) * size_of::<GroupEntry<K, V>>();
        }
        segment.push(entry);
        index
    }

    fn directory_bytes(&self) -> usize {
        self.tail.capacity() * size_of::<Vec<GroupEntry<K, V>>>()
            + self.metas.capacity() * size_of::<ChunkMeta>()
    }

    /// An entry that is loaded has an old stamp, which must not hide the changes of others.
    fn mark_chunk(&mut self, index: u32, stamp: WriteStamp) {
        self.stamp = self.stamp.max(stamp);
        let meta = &mut self.metas[index as usize / CHUNK];
        if meta.stamp < stamp {
            meta.stamp = stamp;
            // What was kept of the chunk belongs to an earlier scan.
            meta.kept = NONE;
        }
    }

    /// Where the scan keeps the first old value of the entry's chunk.
    pub(super) fn kept_mut(&mut self, index: u32) -> &mut u32 {
        &mut self.metas[index as usize / CHUNK].kept
    }

    /// Comes before the first write to an entry in the open epoch. Gives what the active scan needs
    /// of it.
    pub(super) fn before_first_write(
        &mut self,
        index: u32,
        open: WriteStamp,
        wanted: Option<ScanNeeds>,
    ) -> Option<OldValue<V>> {
        self.mark_chunk(index, open);
        let slot = self.slot_mut(index);
        let change = match (wanted, &*slot) {
            (Some(wanted), EntrySlot::Live { stamp, value, .. }) if wanted.wants_value(*stamp) => {
                let growth = wanted.growth(value).map(EntryChange::Growth);
                Some(growth.unwrap_or_else(|| EntryChange::Whole(value.clone())))
            }
            (Some(wanted), EntrySlot::Dead { stamp }) if wanted.wants_tombstone(*stamp) => {
                Some(EntryChange::Removed)
            }
            _ => None,
        };
        match slot {
            EntrySlot::Live { is_new, stamp, value } => {
                *is_new = false;
                value.note_epoch(mem::replace(stamp, open));
            }
            EntrySlot::Dead { stamp } => *stamp = open,
            EntrySlot::Free { .. } => unreachable!("a free entry is not written"),
        }
        change.map(|change| OldValue { index, next: NONE, change })
    }

    /// Puts a value into a removed entry, which has been touched.
    pub(super) fn revive_entry(&mut self, index: u32, value: V, stamp: WriteStamp) {
        let heap = value.heap_bytes();
        *self.slot_mut(index) = EntrySlot::Live { is_new: false, stamp, value };
        self.metas[index as usize / CHUNK].heap += heap;
        self.bytes += heap;
    }

    /// Replaces a value by a tombstone; the entry has been touched.
    pub(super) fn put_tombstone(&mut self, index: u32, stamp: WriteStamp) -> Option<V> {
        let value = self.take_value(index, EntrySlot::Dead { stamp })?;
        self.add_grave(index, stamp);
        Some(value)
    }

    fn add_grave(&mut self, index: u32, stamp: WriteStamp) {
        let before = self.graves.capacity();
        self.graves.push_back((stamp, index));
        self.bytes += (self.graves.capacity() - before) * size_of::<(WriteStamp, u32)>();
    }

    /// Replaces a value. Only a restore does so: no snapshot is active then.
    pub(super) fn replace(&mut self, index: u32, value: V) {
        self.take_value(index, EntrySlot::Dead { stamp: 0 });
        self.revive_entry(index, value, 0);
    }

    /// Adds to a value what a later snapshot has of it. Only a restore does so.
    pub(super) fn apply_growth(&mut self, index: u32, growth: V) -> Result<(), Malformed> {
        let Some(mut value) = self.take_value(index, EntrySlot::Dead { stamp: 0 }) else {
            return Ok(());
        };
        let grown = value.grow(growth);
        self.revive_entry(index, value, 0);
        grown
    }

    /// Counts a change of a value's heap memory at once.
    pub(super) fn note_heap(&mut self, index: u32, before: usize, now: usize) {
        let heap = &mut self.metas[index as usize / CHUNK].heap;
        let before = before.min(*heap);
        (*heap, self.bytes) = (*heap + now - before, self.bytes + now - before);
        self.newest = LastInserted::NONE;
    }

    /// Takes a value out of its entry.
    pub(super) fn take_value(&mut self, index: u32, instead: EntrySlot<V>) -> Option<V> {
        let EntrySlot::Live { value, .. } = mem::replace(self.slot_mut(index), instead) else {
            return None;
        };
        let meta = &mut self.metas[index as usize / CHUNK];
        // The value may have grown since it was last measured.
        let heap = value.heap_bytes().min(meta.heap);
        meta.heap -= heap;
        self.bytes -= heap;
        Some(value)
    }

    /// Takes the value out of an entry of a group that is dropped afterwards.
    pub(super) fn take_restored(&mut self, index: u32) -> Option<V> {
        self.take_value(index, EntrySlot::Dead { stamp: 0 })
    }

    /// Removes a key at once, without a tombstone. Only a restore does so: its changes are not part
    /// of the next snapshot.
    pub(super) fn erase_key(&mut self, hash: u64, key: &K::View<'_>) -> Option<V> {
        let index = self.find(hash, key)?;
        let value = self.take_value(index, EntrySlot::Dead { stamp: 0 });
        self.free_slot(index, K::probe(key, hash));
        self.compact_arena();
        value
    }

    /// Frees an entry that was added in the epoch `open`, so that no snapshot has its key. None if
    /// it is an older one, which stays.
    pub(super) fn free_if_new(&mut self, index: u32, open: WriteStamp) -> Option<V> {
        if !self.is_new(index, open) {
            return None;
        }
        let value = self.take_value(index, EntrySlot::Dead { stamp: open });
        self.free_if_removed(index, open);
        value
    }

    pub(super) fn is_new(&self, index: u32, open: WriteStamp) -> bool {
        matches!(self.slot(index), EntrySlot::Live { is_new: true, stamp, .. } if *stamp == open)
    }

    pub(super) fn free_if_removed(&mut self, index: u32, open: WriteStamp) {
        if matches!(self.slot(index), EntrySlot::Dead { stamp } if *stamp == open) {
            self.free_slot(index, self.hash_of(index));
            self.compact_arena();
        }
    }

    pub(super) fn has_tombstones(&self) -> bool {
        !self.graves.is_empty()
    }

    /// Frees removed entries up to the stamp `limit`, which no later snapshot needs as tombstones.
    /// It looks at up to `budget` entries. Gives how many it looked at, and the newest stamp it
    /// freed.
    pub(super) fn reclaim_tombstones(
        &mut self,
        limit: WriteStamp,
        budget: usize,
    ) -> (usize, WriteStamp) {
        let mut done = 0;
        let mut newest = 0;
        while done < budget {
            let Some(&(stamp, index)) = self.graves.front().filter(|grave| grave.0 <= limit) else {
                break;
            };
            self.graves.pop_front();
            done += 1;
            if matches!(self.slot(index), EntrySlot::Dead { stamp: last } if *last == stamp) {
                self.free_slot(index, self.hash_of(index));
                newest = stamp;
            }
        }
        if done > 0 {
            self.compact_arena();
        }
        (done, newest)
    }

    fn free_slot(&mut self, index: u32, hash: u64) {
        self.index.remove(hash, index);
        *self.slot_mut(index) = EntrySlot::Free { next: self.free };
        self.free = index;
        self.free_count += 1;
        self.freed += 1;
    }

    /// Copies the keys into a new arena when more of them were removed than are left.
    fn compact_arena(&mut self) {
        let left = self.used_entries() - self.free_count;
        if self.freed <= left.max(CHUNK as u32) {
            return;
        }
        self.freed = 0;
        if self.arena.allocated() == 0 {
            return;
        }
        let mut arena = KeyArena::default();
        for entry in self.head.iter_mut().chain(self.tail.iter_mut().flatten()) {
            if !matches!(entry.slot, EntrySlot::Free { .. }) {
                entry.key = K::copy_stored(&entry.key, &self.arena, &mut arena);
            }
        }
        self.bytes = self.bytes + arena.allocated() - self.arena.allocated();
        self.arena = arena;
    }

    /// True if the chunk may hold something that the scan has to write.
    pub(super) fn chunk_touched(&self, chunk: usize, wanted: ScanNeeds) -> bool {
        wanted.may_have_change(self.metas[chunk].stamp)
    }

    /// Gives what the entries of a chunk were at the barrier, as far as the snapshot needs them.
    /// `kept` is what the scan has kept of the group.
    pub(super) fn scan_chunk(
        &mut self,
        chunk: usize,
        wanted: ScanNeeds,
        kept: &[OldValue<V>],
        mut each: impl FnMut(&K::Stored, &KeyArena, EntryChange<&V>),
    ) {
        let meta = &self.metas[chunk];
        // Where the old value of each entry is.
        let mut places = [NONE; CHUNK];
        let mut next = if meta.stamp > wanted.epoch { meta.kept } else { NONE };
        while let Some(old) = kept.get(next as usize) {
            places[old.index as usize % CHUNK] = next;
            next = old.next;
        }
        let first = chunk * CHUNK;
        let entries = &self.segment(first / SEGMENT)[first % SEGMENT..];
        for entry in entries.iter().take(CHUNK) {
            if let EntrySlot::Live { stamp, value, .. } = &entry.slot
                && wanted.wants_value(*stamp)
            {
                value.prefetch_heap();
            }
        }
        let mut heap = 0;
        for (place, entry) in places.into_iter().zip(entries) {
            if let EntrySlot::Live { value, .. } = &entry.slot {
                heap += value.heap_bytes();
            }
            let growth;
            let change = match (kept.get(place as usize), &entry.slot) {
                (Some(old), _) => old.change.as_ref(),
                (None, EntrySlot::Live { stamp, value, .. }) if wanted.wants_value(*stamp) => {
                    growth = wanted.growth(value);
                    growth.as_ref().map_or(EntryChange::Whole(value), EntryChange::Growth)
                }
                (None, EntrySlot::Dead { stamp }) if wanted.wants_tombstone(*stamp) => {
                    EntryChange::Removed
                }
                _ => continue,
            };
            each(&entry.key, &self.arena, change);
        }
        self.bytes = self.bytes + heap - mem::replace(&mut self.metas[chunk].heap, heap);
    }
}

#[cfg(test)]
impl<K: Key, V: State> GroupTable<K, V> {
    /// Counts again what `bytes` says.
    pub(super) fn recount_bytes(&self) -> usize {
        let entries: usize = self.tail.iter().map(Vec::capacity).sum();
        let heap: usize = self.metas.iter().map(|meta| meta.heap).sum();
        (entries + self.head.capacity()) * size_of::<GroupEntry<K, V>>()
            + heap
            + self.index.allocated()
            + self.arena.allocated()
            + self.directory_bytes()
            + self.graves.capacity() * size_of::<(WriteStamp, u32)>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stamp_costs_one_word() {
        assert_eq!(size_of::<GroupEntry<u64, u64>>(), 24);
        assert_eq!(size_of::<GroupEntry<u64, (u64, u64)>>(), 32);
    }

    #[test]
    fn what_the_hit_path_reads_of_a_group_is_in_one_cache_line() {
        assert!(core::mem::offset_of!(GroupTable<u64, u64>, head) + 24 <= 64);
    }

    #[test]
    fn what_the_first_write_in_an_epoch_reads_of_a_group_is_in_the_next_one() {
        assert_eq!(core::mem::offset_of!(GroupTable<u64, u64>, metas), 64);
    }
}
