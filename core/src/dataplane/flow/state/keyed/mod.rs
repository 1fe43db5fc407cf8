//! The keyed store: everything that a keyed operator remembers.
//!
//! [`KeyedStore`] has the entries in an [`EntryStorage`], the watermarks of their key groups, a
//! [`TimeIndex`] that wakes them, and an [`UndoLog`] for panics. It saves and restores all of that;
//! the operator only describes its snapshots with a [`SnapshotMeta`].
//!
//! Invariant: between two calls of an operator, only the store knows where an entry is.

mod cache;
mod paging;
mod rows;
mod slides;
mod time_index;
mod timers;
mod undo;
mod windows;

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Range;

use arrayvec::ArrayVec;

pub(crate) use self::paging::EntryWeight;
pub(crate) use self::rows::{RowFormat, RowStore, RowValue, TimedRow};
pub(crate) use self::slides::PendingSlides;
use self::time_index::PeriodicUpdates;
pub(super) use self::time_index::TimeIndex;
use self::timers::{TIMERS, TimerKey};
pub(crate) use self::undo::UndoMode;
use self::undo::{UndoEntry, UndoLog};
pub(crate) use self::windows::PerWindow;
use super::clocks::GroupClocks;
use super::lsm::TableKind;
use super::lsm::cache::Cache;
use super::lsm::lazy_expiry::LazyExpiry;
use super::lsm::residents::ResidentKeys;
use super::pages::Pages;
use super::saved::{LoadedMeta, OperatorState, SnapshotMeta, restore};
use super::snapshot::{SnapshotReader, SnapshotWriter};
use super::storage::EntryStorage;
use super::table::{AHEAD, Cursor, EntryId, Table};
use crate::api::conversion::Conversion;
use crate::api::key::Key;
use crate::api::process::Timer;
use crate::api::record::Record;
use crate::api::state::State;
use crate::common::fault::Fault;
use crate::dataplane::flow::logic::{SnapshotOrder, SnapshotOutline};
use crate::id::Epoch;
use crate::protocol::batch::inlined;
use crate::time::{Duration, EventTime, WallTime};

const IS_LIVE: &str = "invariant: a handle is not used after its entry was removed";

type KeyView<'a, S> = <<S as EntryStorage>::Key as Record>::View<'a>;

/// An entry that has a value, for one call of an operator. A handle is not `Send` and an operator
/// is, so the compiler refuses an operator that keeps one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntryHandle(EntryId, PhantomData<*const ()>);

#[inline(always)]
const fn handle(id: EntryId) -> EntryHandle {
    EntryHandle(id, PhantomData)
}

/// A key with its hash, and its entry if that was found ahead of the record.
pub(crate) struct HashedKey<V> {
    pub(crate) key: V,
    pub(crate) hash: u64,
    pub(crate) found: Option<EntryHandle>,
}

/// The state of a keyed operator in one task. `M` is the operator's mark for [`UndoMode`], and `T`
/// the key of its timers, if it has any.
pub(crate) struct KeyedStore<S: EntryStorage, M = (), T: Key = u8> {
    storage: S,
    /// Timers that are saved as entries of their own. The value of a quiet one is false.
    timers: Option<Table<TimerKey<T>, bool>>,
    /// None until a key is split.
    pages: Option<Box<Pages>>,
    clocks: GroupClocks,
    time_index: TimeIndex,
    pace: PeriodicUpdates,
    undo: UndoLog<S::Value, M>,
    /// What the present call of a process has removed before any sorted run had it.
    never_stored: Vec<(TableKind, EntryId)>,
    /// The entry with which the next call continues, because one call was not enough.
    half_done: Option<EntryId>,
    /// How far a pass over all entries has come.
    pass: Option<Cursor>,
    has_passed: bool,
    late: u64,
    format: Box<dyn SnapshotMeta<S::Key, S::Value>>,
    /// The meta data of the snapshot that is being written.
    meta: Vec<u8>,
    /// True until that snapshot has all entries. The timers follow.
    is_writing_entries: bool,
    at_most_once: bool,
    has_gap: bool,
    /// A restored object has other types than the operator.
    converts: bool,
    /// Flushes write the entries, and the storage is a cache of their LSM tree.
    is_lsm: bool,
    residents: ResidentKeys,
    lazy_expiry: Option<LazyExpiry>,
    /// When the entries of the present flush that have something to show will show it.
    unseen_at: Option<WallTime>,
    /// The entries that the operator has to repair, if not all restored ones.
    loaded: Option<Vec<EntryId>>,
    /// The key of an entry that is being moved.
    encoded: Vec<u8>,
    /// A seeded bug of the cache.
    bug: Option<Fault>,
}

/// A value for each key.
pub(crate) type PerKey<K, V, M = (), T = u8> = KeyedStore<Table<K, V>, M, T>;

impl<S: EntryStorage, M, T: Key> KeyedStore<S, M, T> {
    /// An empty store of a task with these key groups, and the number of groups that the app has.
    pub(crate) fn new(
        groups: (Range<u32>, u32),
        format: impl SnapshotMeta<S::Key, S::Value> + 'static,
    ) -> Self {
        Self {
            storage: S::new(groups.0.clone(), groups.1),
            timers: None,
            pages: None,
            clocks: GroupClocks::new(groups.clone()),
            time_index: TimeIndex::default(),
            pace: PeriodicUpdates::new(None),
            undo: UndoLog::new(),
            never_stored: Vec::new(),
            half_done: None,
            pass: None,
            has_passed: false,
            late: 0,
            residents: ResidentKeys::new(groups, format.periods()),
            lazy_expiry: format.lifetime().map(LazyExpiry::new),
            format: Box::new(format),
            meta: Vec::new(),
            is_writing_entries: false,
            at_most_once: false,
            has_gap: false,
            converts: false,
            is_lsm: false,
            unseen_at: None,
            loaded: None,
            encoded: Vec::new(),
            bug: None,
        }
    }

    /// With a span, [`Self::next_changed`] gives the changed entries at each multiple of it.
    pub(crate) fn with_pace(self, span: Option<Duration>) -> Self {
        Self { pace: PeriodicUpdates::new(span), ..self }
    }

    /// The watermarks of the task and of its keys.
    #[inline(always)]
    pub(crate) const fn clocks(&self) -> &GroupClocks {
        &self.clocks
    }

    /// Holds the watermark that the task passes on at the start of this range, until its clock
    /// reaches the end.
    pub(crate) fn hold_watermark(&mut self, times: Range<EventTime>) {
        self.clocks.add_hold(times);
    }

    /// The event time that was reached for the key of an entry.
    pub(crate) fn clock_of(&self, entry: EntryHandle) -> EventTime {
        self.clocks.of_group(self.storage.key_group(entry.0))
    }

    /// Counts records that came too late.
    #[inline(always)]
    pub(crate) const fn count_late(&mut self, records: u64) {
        self.late += records;
    }

    #[inline(always)]
    pub(crate) fn key(&self, entry: EntryHandle) -> KeyView<'_, S> {
        self.storage.key(entry.0)
    }

    #[inline(always)]
    pub(crate) fn value(&self, entry: EntryHandle) -> &S::Value {
        self.storage.value(entry.0).expect(IS_LIVE)
    }

    /// A value, for a change that a panic does not undo.
    #[inline(always)]
    pub(crate) fn value_mut(&mut self, entry: EntryHandle) -> &mut S::Value {
        self.storage.value_mut(entry.0).expect(IS_LIVE)
    }

    /// Counts a change of the heap memory of a value, before a snapshot measures it.
    pub(crate) fn note_heap(&mut self, entry: EntryHandle, before: usize, now: usize) {
        self.storage.note_heap(entry.0, before, now);
    }

    /// A value, for a change that a panic undoes. `keep` says how.
    #[inline(always)]
    pub(crate) fn change_value(
        &mut self,
        entry: EntryHandle,
        keep: impl FnOnce(&S::Value) -> UndoMode<M>,
    ) -> &mut S::Value {
        let value = self.storage.value_mut(entry.0).expect(IS_LIVE);
        self.undo.keep_for_undo(entry.0, value, keep(value));
        value
    }

    #[inline(always)]
    fn live_handle(&self, id: EntryId) -> Option<EntryHandle> {
        self.storage.value(id).map(|_| handle(id))
    }

    /// As [`Self::live_handle`], for a slot from a list that may be out of date.
    #[inline(always)]
    fn still_live(&self, id: EntryId) -> Option<EntryHandle> {
        self.storage.has(id).then(|| handle(id))
    }

    /// True if the entries are in the LSM tree, and only some of them may be in memory.
    #[inline(always)]
    pub(crate) const fn is_lsm(&self) -> bool {
        self.is_lsm
    }

    /// The entries for what an operator does once after a restore: all, or those that were loaded
    /// last if the state is read from an LSM tree.
    pub(crate) fn restored_entries(&mut self) -> Vec<EntryHandle> {
        self.storage.start();
        match &self.loaded {
            Some(loaded) => loaded.iter().filter_map(|id| self.live_handle(*id)).collect(),
            None => self.storage.ids().filter_map(|id| self.live_handle(id)).collect(),
        }
    }

    /// Changes every restored value.
    pub(crate) fn change_all(&mut self, mut change: impl FnMut(&mut S::Value)) {
        self.restored_entries().into_iter().for_each(|entry| change(self.value_mut(entry)));
    }

    /// True if the restored entries may have had more records after their snapshot. The job runs at
    /// most once, so these do not come again, but their results may have been written.
    pub(crate) const fn has_gap(&self) -> bool {
        self.has_gap
    }

    /// The next entry whose event time has come, and that time.
    #[inline]
    pub(crate) fn next_woken(&mut self) -> Option<(EventTime, EntryHandle)> {
        let (now, horizon) = (self.clocks.now(), self.horizon());
        loop {
            let (at, id) = self.time_index.pop_event(now, horizon)?;
            if let Some(entry) = self.still_live(id) {
                self.undo.forget_copies();
                return Some((at, entry));
            }
        }
    }

    /// The earliest event time for which an entry or a timer waits.
    pub(crate) fn next_wake(&self) -> Option<EventTime> {
        let of_pages = self.pages.as_ref().and_then(|pages| pages.next_wake());
        self.time_index.event_timers().next().map(|(at, _)| at).into_iter().chain(of_pages).min()
    }

    /// An entry has something to show at the next multiple of the span of [`Self::with_pace`].
    #[inline]
    pub(crate) fn note_changed(&mut self, entry: EntryHandle) {
        self.pace.note_change(entry.0);
    }

    /// As [`Self::note_changed`], for all entries that have something to show.
    pub(crate) fn note_restored(&mut self) {
        let is_unseen = |value| self.format.is_unseen(value);
        let ids = self.storage.ids().filter(|id| self.storage.value(*id).is_some_and(is_unseen));
        ids.for_each(|id| self.pace.note_change(id));
    }

    /// The next changed entry whose wall-clock time has come. It may have been shown meanwhile.
    pub(crate) fn next_changed(&mut self, wall: WallTime) -> Option<EntryHandle> {
        loop {
            let id = self.pace.next_due(wall)?;
            if let Some(entry) = self.still_live(id) {
                self.undo.forget_copies();
                return Some(entry);
            }
        }
    }
}

impl<K: Key, V: State, M, T: Key> PerKey<K, V, M, T> {
    /// Makes the state of the next records ready, and adds a look-up for each key to `lookups`.
    ///
    /// Each loop requests from memory what the next one reads, so the cache misses of all keys are
    /// served at the same time. One loop in which the steps of 256 records overlap was no faster.
    #[inline(always)]
    pub(crate) fn prepare<'k>(
        &self,
        keys: impl Iterator<Item = K::View<'k>>,
        lookups: &mut ArrayVec<HashedKey<K::View<'k>>, AHEAD>,
    ) {
        for key in keys {
            let hash = K::hash(&key, 0);
            self.storage.request(hash, &key);
            inlined::push(lookups, HashedKey { key, hash, found: None });
        }
        for HashedKey { key, hash, found } in lookups.iter_mut() {
            *found = self.storage.guess(*hash, key).map(handle);
        }
        for HashedKey { key, found, .. } in lookups {
            *found = found.filter(|entry| self.storage.confirms(entry.0, key));
        }
    }

    #[inline(always)]
    pub(crate) fn get(&self, hash: u64, key: &K::View<'_>) -> Option<(EntryHandle, &V)> {
        self.storage.get(hash, key).map(|(id, value)| (handle(id), value))
    }

    /// The entry of a key, and whether this call has inserted it. A panic undoes nothing of that.
    #[inline(always)]
    pub(crate) fn get_or_insert_with(
        &mut self,
        hash: u64,
        key: &K::View<'_>,
        init: impl FnOnce() -> V,
    ) -> (EntryHandle, &mut V, bool) {
        let (id, value, inserted) = self.storage.get_or_insert_with(hash, key, init);
        (handle(id), value, inserted)
    }

    /// As [`Self::get_or_insert_with`], but a panic removes a new entry, and undoes the change of
    /// an older one as `keep` says.
    #[inline(always)]
    pub(crate) fn update(
        &mut self,
        hash: u64,
        key: &K::View<'_>,
        init: impl FnOnce() -> V,
        keep: impl FnOnce(&mut V) -> UndoMode<M>,
    ) -> (EntryHandle, &mut V, bool) {
        let (id, value, inserted) = self.storage.get_or_insert_with(hash, key, init);
        if inserted {
            self.undo.push(id, UndoEntry::Inserted);
        } else {
            let keep = keep(value);
            self.undo.keep_for_undo(id, value, keep);
        }
        (handle(id), value, inserted)
    }

    /// Removes an entry. A panic brings it back.
    pub(crate) fn remove(&mut self, entry: EntryHandle) {
        if self.is_lsm && self.timers.is_some() && self.storage.is_new(entry.0) {
            self.never_stored.push((TableKind::Values, entry.0));
        }
        let value = self.storage.remove_id(entry.0).expect(IS_LIVE);
        self.undo.push(entry.0, UndoEntry::Removed(value));
    }

    /// Removes an entry for good. If no snapshot has it, its memory is free at once: a backfill
    /// goes through millions of entries in one epoch.
    pub(crate) fn discard(&mut self, entry: EntryHandle) {
        self.storage.discard(entry.0);
    }

    /// As [`Self::discard`], for a value that moves to a page.
    pub(crate) fn take(&mut self, entry: EntryHandle) -> V {
        let wake = self.format.wake(&self.key(entry), self.value(entry));
        wake.inspect(|at| self.time_index.remove(Timer::Event(*at), entry.0));
        self.storage.discard(entry.0).expect(IS_LIVE)
    }

    /// Discards the restored entries of the keys for which `is_gone` is true.
    pub(crate) fn discard_where(&mut self, is_gone: impl Fn(K::View<'_>) -> bool) {
        let mut gone = self.restored_entries();
        gone.retain(|entry| is_gone(self.key(*entry)));
        gone.into_iter().for_each(|entry| self.discard(entry));
        self.retain_imported(|key, _| !is_gone(key));
    }

    /// Requests from memory what a write of this key reads, and where a new entry would go.
    #[inline]
    pub(crate) fn prepare_write(&self, hash: u64, key: &K::View<'_>) {
        let group = &self.storage.groups[self.storage.group_of_hash(hash)];
        group.prefetch(hash, key);
        (0..2).for_each(|next| group.prefetch_entry(group.used_entries() + next));
    }

    /// The entries in memory of the key group that has this hash.
    pub(crate) fn entries_near(&self, hash: u64) -> impl Iterator<Item = (K::View<'_>, &V)> {
        let entries = self.storage.entries_of(self.storage.group_of_hash(hash));
        entries.map(|(_, key, value)| (key, value))
    }

    /// From now on, [`Self::next_of_pass`] gives each entry once.
    pub(crate) fn begin_pass(&mut self) {
        (self.pass, self.has_passed) = (Some(Cursor::default()), true);
    }

    #[inline(always)]
    pub(crate) fn next_of_pass(&mut self) -> Option<(K::View<'_>, &V)> {
        let next = self.storage.next_entry(self.pass.as_mut()?);
        if next.is_none() {
            self.pass = None;
        }
        next.map(|(_, key, value)| (key, value))
    }
}

impl<S: EntryStorage, M, T: Key> OperatorState for KeyedStore<S, M, T> {
    fn restore(
        &mut self,
        name: &str,
        object: &SnapshotReader<'_>,
        epoch: Epoch,
    ) -> Result<(), String> {
        let section = self.format.section();
        let Some(described) = object.section(section) else {
            return Err(self.format.other_kind(name));
        };
        let LoadedMeta { conversions, lacks_fields, has_gap } =
            self.format.load(name, object, &mut self.clocks)?;
        // The last object of a task counts. The tasks of an epoch agree.
        self.has_gap = has_gap;
        let converts = !conversions.iter().all(Conversion::is_same);
        let table = self.storage.table();
        self.converts |=
            converts || table.check_types(object, described).is_ok_and(|it| !it.is_same());
        if converts || lacks_fields {
            table.end_chain();
        }
        let restored = table.restore_with(object, section, |key, value| {
            let value =
                if converts { self.format.convert(key, value, &conversions)? } else { value };
            self.format.check(key, &value).map(|()| value)
        });
        restored.map_err(|error| error.to_string())?;
        table.restored(epoch);
        self.timers.as_mut().map_or(Ok(()), |timers| restore(timers, object, TIMERS, epoch))
    }

    fn continues_chain(&self) -> bool {
        self.storage.continues_chain() && self.timers.as_ref().is_none_or(Table::continues_chain)
    }

    fn restored(&mut self, epoch: Epoch) {
        self.storage.table().restored(epoch);
        if let Some(timers) = &mut self.timers {
            timers.restored(epoch);
        }
    }

    fn start(&mut self) {
        self.clocks.start();
        self.storage.start();
        self.wake_restored_timers();
    }

    fn begin_work(&mut self) {
        self.undo.begin_work();
    }

    #[inline(always)]
    fn begin_call(&mut self) {
        self.undo.begin_call();
    }

    fn advance(&mut self, at: EventTime) {
        self.clocks.advance(at);
    }

    fn next_timer(&self) -> Option<WallTime> {
        self.time_index.next_wall().into_iter().chain(self.pace.next_timer()).min()
    }

    fn claim(&mut self, at: EventTime) {
        self.at_most_once = true;
        self.clocks.claim_time(at);
    }

    fn begin_snapshot(&mut self, snapshot: SnapshotOrder) -> SnapshotOutline {
        // At the end of the stream there is nothing to keep.
        if snapshot.last {
            return SnapshotOutline::default();
        }
        self.meta.clear();
        // After a stop, no record follows before the job continues.
        self.format.save(&self.clocks, self.at_most_once && !snapshot.stop, &mut self.meta);
        if self.is_lsm {
            return SnapshotOutline { state: true, ..SnapshotOutline::default() };
        }
        self.is_writing_entries = true;
        self.storage.begin_snapshot(snapshot.epoch, snapshot.base);
        if let Some(timers) = &mut self.timers {
            timers.begin_snapshot(snapshot.epoch, snapshot.base);
        }
        SnapshotOutline { state: true, ..SnapshotOutline::default() }
    }

    fn write_snapshot(&mut self, entries: usize, out: &mut SnapshotWriter) -> bool {
        out.set_meta(&self.meta);
        if self.is_lsm {
            out.empty_section::<S::Key, S::Value>(self.format.section(), self.clocks.groups());
            if self.timers.is_some() {
                out.empty_section::<TimerKey<T>, bool>(TIMERS, self.clocks.groups());
            }
            return true;
        }
        if self.is_writing_entries {
            let is_done = self.storage.write_snapshot(self.format.section(), entries, out);
            self.is_writing_entries = !is_done;
            return is_done && self.timers.is_none();
        }
        self.timers.as_mut().is_none_or(|timers| timers.write_snapshot(TIMERS, entries, out))
    }

    #[inline(always)]
    fn cache(&mut self) -> Option<&mut dyn Cache> {
        Some(self)
    }

    fn is_in_memory(&self) -> bool {
        !self.is_lsm
    }

    #[inline(always)]
    fn absent(&mut self) -> Option<&mut ResidentKeys> {
        let residents = &mut self.residents;
        (!residents.is_whole() || residents.is_starting).then_some(residents)
    }

    fn committed(&mut self, epoch: Epoch) {
        if self.is_lsm {
            return;
        }
        self.storage.committed(epoch);
        if let Some(timers) = &mut self.timers {
            timers.committed(epoch);
        }
    }

    fn allocated(&self) -> usize {
        let timers = self.timers.as_ref().map_or(0, Table::allocated);
        let lists =
            self.time_index.allocated() + self.pace.allocated() + self.residents.allocated();
        self.storage.allocated()
            + timers
            + lists
            + self.pages.as_ref().map_or(0, |it| it.allocated())
    }

    fn late(&self) -> u64 {
        self.late
    }
}
