//! The state of one operator in one task.

use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

use super::epochs::EpochStamps;
use super::epochs::ScanNeeds;
use super::group::{EntrySlot, GroupTable};
use super::scan::SnapshotScan;
use crate::api::key::{Key, key_group};
use crate::api::state::State;
use crate::id::Epoch;

/// Entries that are looked up together: slightly more than the cache misses that one core can have
/// in flight.
pub(crate) const AHEAD: usize = 32;

/// The slot of an entry. It does not change until the entry is removed, so that windows and timers
/// can keep it. It is used for another entry only after the removal has been committed, or at once
/// if the operator discards the entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntryId {
    /// The key group. For the pane of a window, it is the number of that window instead.
    pub group: u32,
    /// The slot within the group.
    pub index: u32,
}

/// The position of an iteration; the default is the beginning.
///
/// The iteration gives every entry once. Those that are inserted or removed meanwhile may be
/// missing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    // Counted from the table's first group.
    group: u32,
    index: u32,
}

/// Values by key, for the key groups that a task owns.
///
/// What is written belongs to the open epoch until [`Self::begin_snapshot`] ends it.
pub struct Table<K: Key, V: State> {
    pub(super) groups: Vec<GroupTable<K, V>>,
    pub(super) first: u32,
    pub(super) total: u32,
    pub(super) epochs: EpochStamps,
    pub(super) scan: Option<SnapshotScan<V>>,
    /// The next group to search for tombstones to free, and how many groups are still to be
    /// searched.
    pub(super) sweep: (usize, usize),
    /// False until the first tombstone. Most tables never get one, and need no search.
    pub(super) has_removed: bool,
    pub(super) len: usize,
    pub(super) bytes: usize,
    /// True if an object was restored that belongs to other key groups, holds other types, or does
    /// not say enough about its types.
    pub(super) is_foreign: bool,
}

impl<K: Key, V: State> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table")
            .field("groups", &self.groups())
            .field("len", &self.len)
            .field("open", &self.open_epoch())
            .field("scan", &self.scan)
            .finish_non_exhaustive()
    }
}

impl<K: Key, V: State> Table<K, V> {
    /// True if a key of this hash belongs to this table's task.
    #[must_use]
    pub fn owns(&self, hash: u64) -> bool {
        let group = key_group(hash, self.total);
        (self.first..self.first + self.groups.len() as u32).contains(&group)
    }

    /// An empty table of a task that owns `groups` of an app's `total_groups`. Its open epoch is
    /// the first.
    #[must_use]
    pub fn new(groups: Range<u32>, total_groups: u32) -> Self {
        assert!(groups.start <= groups.end && groups.end <= total_groups, "the app's key groups");
        Self {
            first: groups.start,
            total: total_groups,
            groups: groups.clone().map(|_| GroupTable::new()).collect(),
            epochs: EpochStamps::new(),
            scan: None,
            sweep: (0, 0),
            has_removed: false,
            len: 0,
            bytes: groups.len() * size_of::<GroupTable<K, V>>(),
            is_foreign: false,
        }
    }

    /// True if the next snapshot can have the restored epoch as its base. Otherwise a later task
    /// would read key groups that belong to others, or types that the job may not know then.
    #[must_use]
    pub(crate) const fn continues_chain(&self) -> bool {
        !self.is_foreign
    }

    /// The next snapshot has to be a full one, because a restored object does not say what fields
    /// its types have. If they change, a later version of the job could not notice it.
    pub(crate) const fn end_chain(&mut self) {
        self.is_foreign = true;
    }

    /// The key groups that the task owns.
    #[must_use]
    pub fn groups(&self) -> Range<u32> {
        self.first..self.first + self.groups.len() as u32
    }

    /// The epoch to which writes belong.
    #[must_use]
    pub const fn open_epoch(&self) -> Epoch {
        self.epochs.epoch(self.epochs.open)
    }

    /// Keys that have a value.
    #[inline(always)]
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// True if no key has a value.
    #[inline(always)]
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Bytes of memory in use: entries (with room for growth, tombstones and what is kept for a
    /// snapshot), indices, keys, and the heap memory of values. That last part is measured when a
    /// value is inserted or removed, at the next insertion, and when a snapshot writes it; growth
    /// in between is not counted.
    #[must_use]
    pub const fn allocated(&self) -> usize {
        match &self.scan {
            Some(scan) => self.bytes + scan.allocated(),
            None => self.bytes,
        }
    }

    #[inline(always)]
    pub(super) fn group_of_hash(&self, hash: u64) -> usize {
        // The group of another task gives an index that is out of bounds.
        key_group(hash, self.total).wrapping_sub(self.first) as usize
    }

    #[inline(always)]
    fn id(&self, at: usize, index: u32) -> EntryId {
        EntryId { group: self.first + at as u32, index }
    }

    #[inline(always)]
    fn group_of_entry(&self, id: EntryId) -> usize {
        id.group.wrapping_sub(self.first) as usize
    }

    /// The value of a key, for reading.
    ///
    /// # Panics
    /// If the key's group belongs to another task. That holds for every method that takes a hash.
    #[inline(always)]
    #[must_use]
    pub fn get(&self, hash: u64, key: &K::View<'_>) -> Option<(EntryId, &V)> {
        let at = self.group_of_hash(hash);
        let group = &self.groups[at];
        let index = group.find(hash, key)?;
        match group.slot(index) {
            EntrySlot::Live { value, .. } => Some((self.id(at, index), value)),
            _ => None,
        }
    }

    /// Requests from memory what [`Self::guess`] reads for this key.
    ///
    /// To look up many keys, call this for all of them, then [`Self::guess`] for all of them, and
    /// then [`Self::confirms`]. Each step requests what the next one reads, so the cache misses of
    /// all keys are served at the same time.
    #[inline(always)]
    pub fn request(&self, hash: u64, key: &K::View<'_>) {
        self.groups[self.group_of_hash(hash)].prefetch(hash, key);
    }

    /// An entry that is probably the key's, if the key has one. Only the index is read for it;
    /// [`Self::confirms`] reads the entry.
    #[inline(always)]
    #[must_use]
    pub fn guess(&self, hash: u64, key: &K::View<'_>) -> Option<EntryId> {
        let at = self.group_of_hash(hash);
        self.groups[at].guess_entry(hash, key).map(|index| self.id(at, index))
    }

    /// True if an entry that was guessed is the key's, and has a value. Requests what its first
    /// write in the open epoch reads besides.
    #[inline(always)]
    #[must_use]
    pub(crate) fn confirms(&self, id: EntryId, key: &K::View<'_>) -> bool {
        self.groups[self.group_of_entry(id)].confirms_guess(id.index, key, self.epochs.open)
    }

    /// The value of a key, for writing.
    #[inline(always)]
    pub fn get_mut(&mut self, hash: u64, key: &K::View<'_>) -> Option<(EntryId, &mut V)> {
        let at = self.group_of_hash(hash);
        let index = self.groups[at].find(hash, key)?;
        let id = self.id(at, index);
        self.value_for_write(at, index).map(|value| (id, value))
    }

    /// The value of a key, for writing, and whether this call has inserted it.
    #[inline(always)]
    pub fn get_or_insert_with(
        &mut self,
        hash: u64,
        key: &K::View<'_>,
        init: impl FnOnce() -> V,
    ) -> (EntryId, &mut V, bool) {
        let at = self.group_of_hash(hash);
        if let Some(index) = self.groups[at].find_dirty(hash, key, self.epochs.open) {
            let id = self.id(at, index);
            return (id, self.groups[at].hit_mut(index), false);
        }
        let (index, inserted) = self.update_slow_path(at, hash, key, init);
        let id = self.id(at, index);
        match self.groups[at].slot_mut(index) {
            EntrySlot::Live { value, .. } => (id, value, inserted),
            _ => unreachable!("the entry was made live"),
        }
    }

    /// Everything except the hit path: mostly the first write to a key in the open epoch.
    #[cold]
    #[inline(never)]
    fn update_slow_path(
        &mut self,
        at: usize,
        hash: u64,
        key: &K::View<'_>,
        init: impl FnOnce() -> V,
    ) -> (u32, bool) {
        let found = self.groups[at].find(hash, key);
        let Some(index) = found else {
            // Two for each new key, so that tombstones are freed faster than keys are added.
            self.reclaim_tombstones(at, 2);
            let value = init();
            let open = self.epochs.open;
            self.len += 1;
            return (self.change_group(at, |group| group.insert(hash, key, value, open)), true);
        };
        if self.value_for_write(at, index).is_some() {
            return (index, false);
        }
        self.before_first_write(at, index);
        let value = init();
        let open = self.epochs.open;
        self.len += 1;
        self.change_group(at, |group| group.revive_entry(index, value, open));
        (index, true)
    }

    /// Removes a key and gives its value.
    pub fn remove(&mut self, hash: u64, key: &K::View<'_>) -> Option<V> {
        let at = self.group_of_hash(hash);
        let index = self.groups[at].find(hash, key)?;
        self.remove_at(at, index)
    }

    fn remove_at(&mut self, at: usize, index: u32) -> Option<V> {
        // Only an entry with a value gets a tombstone, and only one.
        self.value_for_write(at, index)?;
        let open = self.epochs.open;
        let value = self.change_group(at, |group| group.put_tombstone(index, open));
        self.has_removed = true;
        self.len -= 1;
        self.reclaim_tombstones(at, 1);
        value
    }

    /// The key of an entry.
    ///
    /// # Panics
    /// If the entry is free. One that was removed still has its key until the removal is committed.
    #[must_use]
    pub fn key(&self, id: EntryId) -> K::View<'_> {
        self.groups[self.group_of_entry(id)].key(id.index)
    }

    /// The value of an entry, for reading; none if it was removed.
    #[inline(always)]
    #[must_use]
    pub fn value(&self, id: EntryId) -> Option<&V> {
        match self.groups[self.group_of_entry(id)].slot(id.index) {
            EntrySlot::Live { value, .. } => Some(value),
            _ => None,
        }
    }

    /// The value of an entry, for writing; none if it was removed.
    #[inline(always)]
    pub(crate) fn value_mut(&mut self, id: EntryId) -> Option<&mut V> {
        self.value_for_write(self.group_of_entry(id), id.index)
    }

    /// Removes an entry and gives its value; none if it was removed before.
    pub(crate) fn remove_id(&mut self, id: EntryId) -> Option<V> {
        self.remove_at(self.group_of_entry(id), id.index)
    }

    /// Removes an entry for good. One that no snapshot has needs no tombstone, so its slot is free
    /// at once.
    pub(crate) fn discard(&mut self, id: EntryId) -> Option<V> {
        let (at, open) = (self.group_of_entry(id), self.epochs.open);
        let freed = self.change_group(at, |group| group.free_if_new(id.index, open));
        self.len -= usize::from(freed.is_some());
        freed.or_else(|| self.remove_at(at, id.index))
    }

    /// True if an entry was added in the open epoch, so that no snapshot has its key.
    pub(super) fn is_new(&self, id: EntryId) -> bool {
        self.groups[self.group_of_entry(id)].is_new(id.index, self.epochs.open)
    }

    /// Frees such an entry if it was removed in the open epoch.
    pub(super) fn free_if_removed(&mut self, id: EntryId) {
        let open = self.epochs.open;
        self.change_group(self.group_of_entry(id), |group| group.free_if_removed(id.index, open));
    }

    /// Sets or discards a value. Returns its slot and the value before; none if nothing changes.
    pub(super) fn replace(
        &mut self,
        hash: u64,
        key: &K::View<'_>,
        mut value: Option<V>,
    ) -> Option<(EntryId, Option<V>)> {
        let Some(heap) = value.as_ref().map(V::heap_bytes) else {
            let (id, _) = self.get(hash, key)?;
            return Some((id, self.discard(id)));
        };
        let (id, there, _) =
            self.get_or_insert_with(hash, key, || value.take().expect("it is set"));
        let before = value.map(|value| core::mem::replace(there, value));
        before.iter().for_each(|it| self.note_heap(id, it.heap_bytes(), heap));
        Some((id, before))
    }

    /// The heap memory of a value has changed. Otherwise only the next snapshot would notice.
    pub(crate) fn note_heap(&mut self, id: EntryId, before: usize, now: usize) {
        self.change_group(self.group_of_entry(id), |group| group.note_heap(id.index, before, now));
    }

    /// The entries of a group, which is counted from the table's first one.
    pub(super) fn entries_of(&self, at: usize) -> impl Iterator<Item = (EntryId, K::View<'_>, &V)> {
        let group = &self.groups[at];
        (0..group.used_entries()).filter_map(move |index| match group.slot(index) {
            EntrySlot::Live { value, .. } => Some((self.id(at, index), group.key(index), value)),
            _ => None,
        })
    }

    /// Undoes a removal of the open epoch: the entry has this value again, in its place.
    ///
    /// # Panics
    /// If the entry was removed in an earlier epoch.
    pub fn put_back(&mut self, id: EntryId, value: V) {
        let at = self.group_of_entry(id);
        let open = self.epochs.open;
        let slot = self.groups[at].slot(id.index);
        assert!(
            matches!(slot, EntrySlot::Dead { stamp } if *stamp == open),
            "it was removed just now"
        );
        self.change_group(at, |group| group.revive_entry(id.index, value, open));
        self.len += 1;
    }

    /// A value that is about to be written.
    #[inline(always)]
    fn value_for_write(&mut self, at: usize, index: u32) -> Option<&mut V> {
        match self.groups[at].slot(index) {
            EntrySlot::Live { stamp, .. } if *stamp == self.epochs.open => {}
            EntrySlot::Live { .. } => self.before_first_write(at, index),
            _ => return None,
        }
        match self.groups[at].slot_mut(index) {
            EntrySlot::Live { value, .. } => Some(value),
            _ => None,
        }
    }

    #[cold]
    #[inline(never)]
    fn before_first_write(&mut self, at: usize, index: u32) {
        let wanted: Option<ScanNeeds> =
            self.scan.as_ref().and_then(|scan| scan.still_wanted(at, index));
        let kept = self.groups[at].before_first_write(index, self.epochs.open, wanted);
        if let (Some(kept), Some(scan)) = (kept, &mut self.scan) {
            scan.keep_old_value(at, kept, self.groups[at].kept_mut(index));
        }
    }

    /// Changes a group and counts its memory.
    #[inline(always)]
    pub(super) fn change_group<R>(
        &mut self,
        at: usize,
        act: impl FnOnce(&mut GroupTable<K, V>) -> R,
    ) -> R {
        let group = &mut self.groups[at];
        let before = group.bytes;
        let result = act(group);
        self.bytes = self.bytes + group.bytes - before;
        result
    }

    /// The next entry in the order of groups and places.
    pub fn next_entry(&self, cursor: &mut Cursor) -> Option<(EntryId, K::View<'_>, &V)> {
        loop {
            let group = self.groups.get(cursor.group as usize)?;
            let index = cursor.index;
            let Some(entry) = group.get(index) else {
                *cursor = Cursor { group: cursor.group + 1, index: 0 };
                continue;
            };
            cursor.index += 1;
            if let EntrySlot::Live { value, .. } = &entry.slot {
                let id = self.id(cursor.group as usize, index);
                return Some((id, group.key(index), value));
            }
        }
    }

    /// Gives every entry to `each`, in the order of groups and places.
    pub fn for_each(&self, mut each: impl FnMut(EntryId, K::View<'_>, &V)) {
        let mut cursor = Cursor::default();
        while let Some((id, key, value)) = self.next_entry(&mut cursor) {
            each(id, key, value);
        }
    }
}

#[cfg(test)]
impl<K: Key, V: State> Table<K, V> {
    /// Counts again what [`Self::allocated`] says.
    pub(super) fn recount_bytes(&self) -> usize {
        let groups: usize = self.groups.iter().map(GroupTable::recount_bytes).sum();
        let kept = self.scan.as_ref().map_or(0, SnapshotScan::recount_bytes);
        groups + self.groups.len() * size_of::<GroupTable<K, V>>() + kept
    }
}
