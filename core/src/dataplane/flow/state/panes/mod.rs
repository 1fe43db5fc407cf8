//! The state of windows: a value for each window and key.
//!
//! The panes of one window lie together, in a *window table*. Records come roughly in the order of
//! time, so they need only a few window tables, and these stay in the processor's caches however
//! many windows are open. A window that is over is read from front to back, and freed as a whole.
//!
//! A snapshot has the same bytes as that of a [`Table`] whose keys are `(start, key)`. Such a table
//! reads it, too.

mod lsm;
mod scan;
#[cfg(test)]
mod tests;
mod window_table;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::ops::Range;

use self::scan::PaneScan;
use self::window_table::{TableUse, WindowTable};
use super::epochs::EpochStamps;
use super::group::{CHUNK, WriteStamp};
use super::newest::LastInserted;
use super::snapshot::SnapshotWriter;
use super::storage::EntryStorage;
use super::table::{EntryId, Table};
use crate::api::key::{Key, Scoped, key_group};
use crate::api::state::State;
use crate::common::limits::KEY_GROUPS_MAX;
use crate::id::Epoch;
use crate::time::EventTime;

/// This many windows are found without a search, if they were used last: a power of two.
const RECENT: usize = 64;

const _: () = assert!(KEY_GROUPS_MAX <= 1 << u16::BITS, "an entry has 16 bits for its group");

/// A window that is open. The number is used again after the window has been removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WindowId(u32);

impl WindowId {
    /// The window of a pane.
    #[inline(always)]
    pub(crate) const fn of(pane: EntryId) -> Self {
        Self(pane.group)
    }

    /// Its pane with this number. The panes are numbered in the order in which their keys came.
    #[inline(always)]
    pub(crate) const fn pane(self, number: usize) -> EntryId {
        EntryId { group: self.0, index: number as u32 }
    }
}

/// Values by window and key, for the key groups that a task owns.
pub(crate) struct PaneTables<K: Key, V: State> {
    groups: Range<u32>,
    total_groups: u32,
    window_tables: Vec<WindowTable<K, V>>,
    /// The open windows by their start.
    open: BTreeMap<EventTime, WindowId>,
    /// For each hash of a start, the window table that was last found with it.
    recent: [u32; RECENT],
    /// The window tables that hold tombstones, the oldest first.
    removed: VecDeque<(WriteStamp, u32)>,
    /// The lowest is used first, so that the list of window tables can shrink.
    free: BTreeSet<u32>,
    epochs: EpochStamps,
    scan: Option<PaneScan>,
    /// Bytes of memory of the window tables and their values.
    bytes: usize,
    /// What has been restored, until [`Self::start`] takes it. While the state is in an LSM tree,
    /// it has the panes in place of the window tables.
    table: Option<Table<Scoped<EventTime, K>, V>>,
    is_lsm: bool,
    newest: LastInserted<EntryId>,
    /// A seeded bug.
    forgets_tombstones: bool,
}

#[inline(always)]
const fn recent_place(start: EventTime) -> usize {
    /// An odd number whose bits are evenly distributed.
    const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
    ((start.0 as u64).wrapping_mul(FACTOR) >> (u64::BITS - RECENT.ilog2())) as usize
}

impl<K: Key, V: State> PaneTables<K, V> {
    /// From now on, a window that is removed leaves no tombstones. This is a seeded bug.
    pub(crate) const fn forget_tombstones(&mut self) {
        self.forgets_tombstones = true;
    }

    /// The open windows with their starts, the earliest first.
    pub(crate) fn windows(&self) -> impl Iterator<Item = (EventTime, WindowId)> {
        self.open.iter().map(|(start, window)| (*start, *window))
    }

    /// The window that begins at a time, if it is open.
    #[inline(always)]
    pub(crate) fn window(&mut self, start: EventTime) -> Option<WindowId> {
        let recent = &mut self.recent[recent_place(start)];
        let window_table = self.window_tables.get(*recent as usize);
        if !window_table.is_some_and(|window_table| {
            window_table.start == start && window_table.usage == TableUse::Open
        }) {
            *recent = self.open.get(&start)?.0;
        }
        Some(WindowId(*recent))
    }

    /// The window that begins at a time. It is opened if it is not open yet.
    #[inline(always)]
    pub(crate) fn open_window(&mut self, start: EventTime) -> WindowId {
        self.window(start).unwrap_or_else(|| self.add_window(start))
    }

    #[cold]
    fn add_window(&mut self, start: EventTime) -> WindowId {
        let window_table = WindowTable::new(start, TableUse::Open);
        let number = self.free.pop_first().unwrap_or(self.window_tables.len() as u32);
        match self.window_tables.get_mut(number as usize) {
            Some(free) => *free = window_table,
            None => self.window_tables.push(window_table),
        }
        self.open.insert(start, WindowId(number));
        WindowId(number)
    }

    #[inline(always)]
    fn window_table(&self, window: WindowId) -> &WindowTable<K, V> {
        &self.window_tables[window.0 as usize]
    }

    /// The numbers of a window's panes are below this one. Some of them may have been removed.
    pub(crate) fn end_of_panes(&self, window: WindowId) -> usize {
        self.window_table(window).entries.len()
    }

    /// How many keys have a value in a window.
    pub(crate) fn key_count(&self, window: WindowId) -> usize {
        self.window_table(window).live
    }

    /// Requests from memory what [`Self::prefetch_pane`] reads.
    ///
    /// To look up many keys, call this for all of them, then [`Self::prefetch_pane`] for all of
    /// them. So the cache misses of all keys are served at the same time.
    #[inline(always)]
    pub(crate) fn prefetch(&self, window: WindowId, hash: u64) {
        self.window_table(window).prefetch(hash);
    }

    /// Requests from memory the pane of a key with this hash.
    #[inline(always)]
    pub(crate) fn prefetch_pane(&self, window: WindowId, hash: u64) {
        self.window_table(window).prefetch_entry(hash);
    }

    /// The pane of a key, if it has one.
    #[inline(always)]
    pub(crate) fn find(&self, window: WindowId, hash: u64, key: &K::View<'_>) -> Option<EntryId> {
        let window_table = self.window_table(window);
        let number = window_table.find(hash, key)? as usize;
        window_table.entries[number].value.is_some().then_some(window.pane(number))
    }

    /// The pane of a key, and whether this call has made it. If `init` panics, nothing has changed.
    ///
    /// # Panics
    /// If the key belongs to another task.
    #[inline(always)]
    pub(crate) fn find_or_insert_with(
        &mut self,
        window: WindowId,
        hash: u64,
        key: &K::View<'_>,
        init: impl FnOnce() -> V,
    ) -> (EntryId, bool) {
        let window_table = self.window_table(window);
        match window_table.find(hash, key) {
            Some(number) if window_table.entries[number as usize].value.is_some() => {
                (window.pane(number as usize), false)
            }
            found => (self.insert(window, hash, key, found, init(), self.epochs.open), true),
        }
    }

    /// Gives a value to a key that has none. `found` is its entry, if it has had a value before.
    #[inline]
    fn insert(
        &mut self,
        window: WindowId,
        hash: u64,
        key: &K::View<'_>,
        found: Option<u32>,
        value: V,
        stamp: WriteStamp,
    ) -> EntryId {
        let group = key_group(hash, self.total_groups);
        assert!(self.groups.contains(&group), "the key of a record differs from call to call");
        let group = (group - self.groups.start) as u16;
        let window_table = &mut self.window_tables[window.0 as usize];
        let before = window_table.allocated();
        let id = window.pane(found.unwrap_or_else(|| window_table.push(hash, key, group)) as usize);
        self.bytes += window_table.allocated() - before;
        self.fill_entry(id, value, stamp);
        id
    }

    /// Gives a value to an entry that has none.
    #[inline(always)]
    fn fill_entry(&mut self, id: EntryId, value: V, stamp: WriteStamp) {
        let (window_table, number) =
            (&mut self.window_tables[id.group as usize], id.index as usize);
        let heap = value.heap_bytes();
        let (entry, chunk) =
            (&mut window_table.entries[number], &mut window_table.chunks[number / CHUNK]);
        entry.value = Some(value);
        (entry.stamp, chunk.stamp, window_table.stamp) = (stamp, stamp, stamp);
        chunk.heap += heap;
        window_table.live += 1;
        self.bytes += heap;
        // Its window table may be gone since.
        if let Some((before, counted)) = self.newest.replace::<V>(id, heap)
            && let Some(window_table) = self.window_tables.get_mut(before.group as usize)
            && let Some(value) =
                window_table.entries.get(before.index as usize).and_then(|it| it.value.as_ref())
        {
            let more = counted.growth(value);
            window_table.chunks[before.index as usize / CHUNK].heap += more;
            self.bytes += more;
        }
    }

    /// The hash of a pane's key.
    #[inline(always)]
    pub(crate) fn hash(&self, id: EntryId) -> u64 {
        let window_table = self.window_table(WindowId::of(id));
        K::hash_stored(&window_table.entries[id.index as usize].key, &window_table.arena, 0)
    }

    #[inline(always)]
    fn value_for_write(&mut self, id: EntryId) -> Option<&mut Option<V>> {
        if self.window_table(WindowId::of(id)).entries.get(id.index as usize)?.stamp
            != self.epochs.open
        {
            self.before_first_write(id);
        }
        Some(&mut self.window_tables[id.group as usize].entries[id.index as usize].value)
    }

    /// Removes a window whose values have all been taken.
    pub(crate) fn remove_window(&mut self, window: WindowId) {
        let window_table = &mut self.window_tables[window.0 as usize];
        assert!(
            window_table.live == 0,
            "invariant: the active snapshot has got the values as they went"
        );
        self.open.remove(&window_table.start);
        self.bytes -= window_table.chunks.iter().map(|chunk| chunk.heap).sum::<usize>();
        if window_table.saved == 0 || self.forgets_tombstones {
            return self.free_window_table(window.0);
        }
        let before = window_table.allocated();
        window_table.keep_only_tombstones(self.epochs.open);
        self.bytes -= before - window_table.allocated();
        self.removed.push_back((self.epochs.open, window.0));
    }

    fn free_window_table(&mut self, number: u32) {
        let window_table = &mut self.window_tables[number as usize];
        self.bytes -= window_table.allocated();
        *window_table = WindowTable::new(window_table.start, TableUse::Free);
        self.free.insert(number);
    }

    /// Returns the memory of a time in which many windows were open, such as a backfill. No
    /// snapshot may be active.
    fn shrink(&mut self) {
        while self.free.last().is_some_and(|last| *last as usize + 1 == self.window_tables.len()) {
            self.free.pop_last();
            self.window_tables.pop();
        }
        if self.window_tables.len() < self.window_tables.capacity() / 4 {
            self.window_tables.shrink_to(2 * self.window_tables.len());
            self.removed.shrink_to(2 * self.removed.len());
        }
    }
}

impl<K: Key, V: State> EntryStorage for PaneTables<K, V> {
    type Key = Scoped<EventTime, K>;
    type Value = V;

    const HAS_WINDOW_TABLES: bool = true;

    fn new(groups: Range<u32>, total_groups: u32) -> Self {
        Self {
            groups,
            total_groups,
            window_tables: Vec::new(),
            open: BTreeMap::new(),
            recent: [0; RECENT],
            removed: VecDeque::new(),
            free: BTreeSet::new(),
            epochs: EpochStamps::new(),
            scan: None,
            bytes: 0,
            table: None,
            is_lsm: false,
            newest: LastInserted::NONE,
            forgets_tombstones: false,
        }
    }

    fn len(&self) -> usize {
        let in_window_tables = self.windows().map(|(_, window)| self.key_count(window));
        in_window_tables.sum::<usize>() + self.table.as_ref().map_or(0, Table::len)
    }

    fn has(&self, id: EntryId) -> bool {
        self.memtable().map_or_else(|| self.value(id).is_some(), |table| table.has(id))
    }

    /// The start of a pane's window, and its key.
    #[inline(always)]
    fn key(&self, id: EntryId) -> (EventTime, K::View<'_>) {
        let Some(window_table) = self.window_tables.get(id.group as usize) else {
            return self
                .memtable()
                .expect("invariant: the pane is in a window table or the table")
                .key(id);
        };
        (
            window_table.start,
            K::load(&window_table.entries[id.index as usize].key, &window_table.arena),
        )
    }

    fn key_group(&self, id: EntryId) -> u32 {
        if self.is_lsm {
            return id.group;
        }
        let entry = &self.window_table(WindowId::of(id)).entries[id.index as usize];
        self.groups.start + u32::from(entry.group)
    }

    /// The value of a pane, for reading; none if it was removed, even long ago with its window.
    #[inline(always)]
    fn value(&self, id: EntryId) -> Option<&V> {
        let Some(window_table) = self.window_tables.get(id.group as usize) else {
            return self.memtable()?.value(id);
        };
        window_table.entries.get(id.index as usize)?.value.as_ref()
    }

    #[inline(always)]
    fn value_mut(&mut self, id: EntryId) -> Option<&mut V> {
        if id.group as usize >= self.window_tables.len() {
            return self.memtable_mut()?.value_mut(id);
        }
        self.value_for_write(id)?.as_mut()
    }

    /// Takes the value out of a pane. Either it was made in the open epoch, or
    /// [`Self::remove_window`] follows before the next barrier: only that leaves tombstones.
    #[inline(always)]
    fn take(&mut self, id: EntryId) -> Option<V> {
        if id.group as usize >= self.window_tables.len() {
            return self.memtable_mut()?.remove_id(id);
        }
        let value = self.value_for_write(id)?.take()?;
        let window_table = &mut self.window_tables[id.group as usize];
        window_table.live -= 1;
        // The value may have grown since it was last measured.
        let chunk = &mut window_table.chunks[id.index as usize / CHUNK];
        let heap = value.heap_bytes().min(chunk.heap);
        chunk.heap -= heap;
        self.bytes -= heap;
        Some(value)
    }

    fn table(&mut self) -> &mut Table<Scoped<EventTime, K>, V> {
        self.table.get_or_insert_with(|| Table::new(self.groups.clone(), self.total_groups))
    }

    fn begin_lsm(&mut self) {
        self.table();
        self.close_window_tables();
    }

    fn take_from_window_tables(&mut self, key: &mut Vec<u8>) -> Option<V> {
        self.pop_pane(key)
    }

    fn end_lsm(&mut self, epoch: Epoch) {
        (self.is_lsm, self.epochs) = (false, EpochStamps::new());
        self.table().epochs.origin = Epoch(epoch.0 - 1);
        self.start();
    }

    fn start(&mut self) {
        let Some(table) = self.table.take_if(|_| !self.is_lsm) else { return };
        self.epochs.origin = table.epochs.origin;
        // Each group is freed before the next one is copied.
        for mut group in table.groups {
            for index in 0..group.used_entries() {
                let Some(value) = group.take_restored(index) else { continue };
                let (start, key) = group.key(index);
                let window = self.open_window(start);
                self.insert(window, K::hash(&key, 0), &key, None, value, 0);
            }
        }
        self.window_tables
            .iter_mut()
            .for_each(|window_table| window_table.saved = window_table.entries.len());
    }

    fn continues_chain(&self) -> bool {
        self.table.as_ref().is_none_or(Table::continues_chain)
    }

    /// Bytes of memory in use. What values hold on the heap is measured as in a [`Table`].
    fn allocated(&self) -> usize {
        self.bytes
            + self.window_tables.capacity() * size_of::<WindowTable<K, V>>()
            + self.open.len() * size_of::<(EventTime, WindowId)>()
            + self.removed.capacity() * size_of::<(WriteStamp, u32)>()
            + self.free.len() * size_of::<u32>()
            + self.scan.as_ref().map_or(0, PaneScan::allocated)
            + self.table.as_ref().map_or(0, Table::allocated)
    }

    fn ids(&self) -> impl Iterator<Item = EntryId> {
        let panes =
            |(_, it): (_, WindowId)| (0..self.end_of_panes(it)).map(move |number| it.pane(number));
        self.windows().flat_map(panes).chain(self.memtable().into_iter().flat_map(Table::ids))
    }

    #[inline]
    fn note_heap(&mut self, id: EntryId, before: usize, now: usize) {
        if self.is_lsm {
            return self.table().note_heap(id, before, now);
        }
        let heap =
            &mut self.window_tables[id.group as usize].chunks[id.index as usize / CHUNK].heap;
        let before = before.min(*heap);
        (*heap, self.bytes) = (*heap + now - before, self.bytes + now - before);
        self.newest = LastInserted::NONE;
    }

    fn put_back(&mut self, id: EntryId, value: V) {
        match self.memtable_mut() {
            Some(table) => table.put_back(id, value),
            None => self.fill_entry(id, value, self.epochs.open),
        }
    }

    fn begin_snapshot(&mut self, epoch: Epoch, base: Option<Epoch>) {
        self.begin_scan(epoch, base);
    }

    fn write_snapshot(&mut self, section: &str, entries: usize, out: &mut SnapshotWriter) -> bool {
        self.scan_some(section, entries, out)
    }

    fn committed(&mut self, epoch: Epoch) {
        self.epochs.commit(epoch);
        self.free_tombstones();
    }
}
