//! The keyed store as a [`Cache`] of its sorted runs. It owns every list of slots, so it is the one
//! that corrects them when entries come, move and go.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use super::time_index::TimeIndex;
use super::timers::{TimerKey, timer_of};
use super::{KeyView, KeyedStore};
use crate::api::conversion::Conversion;
use crate::api::key::Key;
use crate::api::process::Timer;
use crate::api::record::{Malformed, Record};
use crate::api::state::State;
use crate::common::fault::Fault;
use crate::dataplane::flow::state::clocks::GroupClocks;
use crate::dataplane::flow::state::group::EntryChange;
use crate::dataplane::flow::state::lsm::cache::Cache;
use crate::dataplane::flow::state::lsm::lazy_expiry::LazyExpiry;
use crate::dataplane::flow::state::lsm::residents::{ResidentKeys, SweptGroup};
use crate::dataplane::flow::state::lsm::{
    ByClock, EVENT, LsmEntry, RawEntry, TableKind, UnsortedEntries, WALL, for_each_key,
};
use crate::dataplane::flow::state::pages::{Page, PageId, PageKind, PageName, Pages, fold_page};
use crate::dataplane::flow::state::snapshot::{GROWTH, LIVE, SnapshotReader, TOMBSTONE};
use crate::dataplane::flow::state::storage::EntryStorage;
use crate::dataplane::flow::state::table::{Cursor, EntryId};
use crate::id::Epoch;
use crate::time::{EventTime, WallTime};

const OF_RUN: Malformed = Malformed::new("entry");

/// How stored values are converted: as a whole, and the records in them.
type ValueConversions = (Conversion, Vec<Conversion>);

/// Adds an entry to a flush. `wakes` is asked if it has a value.
#[inline]
fn add_to_flush<K: Key, V: State>(
    key: &K::View<'_>,
    hash: u64,
    change: EntryChange<&V>,
    table: TableKind,
    wakes: impl FnOnce(&V) -> ByClock<Option<i64>>,
    out: &mut UnsortedEntries,
) {
    let (flag, value) = match change {
        EntryChange::Removed => (TOMBSTONE, None),
        EntryChange::Whole(value) => (LIVE, Some(value)),
        EntryChange::Growth(growth) => (GROWTH, Some(growth)),
    };
    K::encode(key, &mut out.scratch);
    let key_len = out.scratch.len();
    value.inspect(|value| value.save(&mut out.scratch));
    let timers = value.map(wakes).unwrap_or_default();
    out.add(LsmEntry { hash, table, flag, timers, key: &[], value: &[] }, key_len);
}

/// The value of the first entry with what the others add to it. `load` reads each of them.
fn fold_entries<V: State>(
    entries: &[LsmEntry<'_>],
    load: impl Fn(&mut &[u8]) -> Result<V, Malformed>,
) -> Result<V, Malformed> {
    let (first, growths) = entries.split_first().filter(|it| it.0.flag == LIVE).ok_or(OF_RUN)?;
    let mut value = load(&mut { first.value })?;
    growths.iter().try_for_each(|growth| value.grow(load(&mut { growth.value })?))?;
    Ok(value)
}

impl<S: EntryStorage, M, T: Key> KeyedStore<S, M, T> {
    /// Inserts an entry that a sorted run or a window table has had. `unseen` is the time at which
    /// it has something to show.
    fn insert_stored(
        &mut self,
        hash: u64,
        key: &<S::Key as Record>::View<'_>,
        value: S::Value,
        (wake, unseen): (Option<EventTime>, Option<WallTime>),
    ) -> EntryId {
        let id = self.storage.table().insert_stored(hash, key, value);
        if let Some(at) = wake {
            self.time_index.load(Timer::Event(at), id, hash, &self.clocks);
        }
        unseen.inspect(|at| self.pace.note_for(id, *at));
        id
    }

    #[inline]
    fn load_value(
        &self,
        key: &KeyView<'_, S>,
        input: &mut &[u8],
        conversions: Option<&ValueConversions>,
    ) -> Result<S::Value, Malformed> {
        match conversions {
            None => S::Value::load(input),
            Some((whole, records)) if records.is_empty() => whole.load(input),
            Some((whole, records)) => self.format.convert(key, whole.load(input)?, records),
        }
    }

    /// Inserts a page. An import has `conversions`.
    fn load_page(
        &mut self,
        entry: &LsmEntry<'_>,
        conversions: Option<&ValueConversions>,
    ) -> Result<(), Malformed> {
        let (name, mut page) = (PageName::decode(entry.key)?, Page::stored(entry));
        if conversions.is_some() && name.has_values() {
            let key = S::Key::decode(&mut { name.key })?;
            let value = fold_page(entry.value, |it| self.load_value(&key, it, conversions))?;
            page = Page::of(&value, page.wake);
        }
        self.check_page(entry.key, &page.bytes)?;
        let pages = self.pages.as_mut().ok_or(OF_RUN)?;
        pages.insert_stored(entry, page, &self.clocks);
        if conversions.is_some() && name.kind != PageKind::Timer && !name.key.is_empty() {
            pages.imported.push(PageId::named(entry.hash, entry.key));
        }
        Ok(())
    }

    /// Those of the values that an object describes.
    fn conversions(&mut self, types: &SnapshotReader<'_>) -> Option<ValueConversions> {
        let mut clocks = GroupClocks::new(self.clocks.groups());
        let mut records = self.format.load("", types, &mut clocks).ok()?.conversions;
        if records.iter().all(Conversion::is_same) {
            records.clear();
        }
        let section = types.section(self.format.section())?;
        Some((self.storage.table().check_types(types, section).ok()?, records))
    }
}

impl<S: EntryStorage, M, T: Key> Cache for KeyedStore<S, M, T> {
    fn residents(&mut self) -> &mut ResidentKeys {
        &mut self.residents
    }

    fn pages(&mut self) -> Option<&mut Pages> {
        self.pages.as_deref_mut()
    }

    fn replace_page(&mut self, id: &PageId, page: Option<Page>) -> Option<Page> {
        self.pages.as_mut()?.replace(id, page, &self.clocks)
    }

    fn expect_pages(&mut self) {
        self.pages_or_new();
    }

    fn check_page(&self, name: &[u8], bytes: &[u8]) -> Result<(), Malformed> {
        let mut name = PageName::decode(name)?;
        if !name.has_values() || !self.format.has_checks() {
            return Ok(());
        }
        self.format.check(&S::Key::decode(&mut name.key)?, &fold_page(bytes, S::Value::load)?)
    }

    fn pass_backlog(&mut self, most: usize) -> usize {
        // Unlike other entries, the timers in a root do not wait for the horizon.
        let pages = self.pages.as_ref().filter(|_| self.timers.is_some());
        self.residents.pass_backlog(most, &|hash| pages.is_none_or(|it| it.has_waking(hash)))
    }

    fn lazy_expiry(&mut self) -> Option<&mut LazyExpiry> {
        self.lazy_expiry.as_mut()
    }

    fn drop_expired(&self, entries: &mut Vec<RawEntry<'_>>) -> Result<(), Malformed> {
        let Some(expiry) = &self.lazy_expiry else { return Ok(()) };
        expiry.drop_expired(entries, &|entry| self.format.last_record(entry.key, entry.value))
    }

    fn event_times(&self) -> (EventTime, EventTime) {
        (self.clocks.now(), self.clocks.furthest_time())
    }

    fn entries(&self) -> usize {
        self.storage.len() + self.timer_count() + self.pages.as_ref().map_or(0, |it| it.len())
    }

    fn weigh(&mut self, hash: u64) -> (usize, String) {
        let (mut bytes, mut found) = (0, None);
        for (_, key, value) in self.storage.table().entries_of(self.residents.group_index(hash)) {
            if self.residents.hash(S::Key::hash(&key, 0), || self.format.time(&key)) == hash {
                (bytes, found) = (bytes + size_of_val(value) + value.heap_bytes(), Some(key));
            }
        }
        for (name, len) in self.pages.iter().flat_map(|pages| pages.with_hash(hash)) {
            let name = PageName::decode(name).ok().filter(PageName::has_values);
            (bytes, found) = (bytes + len, found.or_else(|| S::Key::decode(&mut name?.key).ok()));
        }
        let text = found.map(|key| fmt::from_fn(|out| S::Key::show_key(&key, out)).to_string());
        (bytes, text.unwrap_or_default())
    }

    fn is_slow_in_lsm(&self) -> bool {
        S::HAS_WINDOW_TABLES
    }

    fn converts(&self) -> bool {
        self.converts
    }

    fn needs_last_pass(&self) -> bool {
        self.has_passed || self.format.has_wakes()
    }

    fn begin_lsm(&mut self, bug: Option<Fault>) {
        (self.is_lsm, self.bug) = (true, bug);
        self.storage.begin_lsm();
        if S::HAS_WINDOW_TABLES {
            self.pace.clear();
        }
    }

    fn move_entries(&mut self, most: usize) -> usize {
        let (mut count, unseen) = (0, self.pace.next_deadline());
        while count < most
            && let Some(value) = self.storage.take_from_window_tables(&mut self.encoded)
        {
            let encoded = core::mem::take(&mut self.encoded);
            let key = S::Key::decode(&mut encoded.as_slice()).expect("it was encoded just now");
            let wakes =
                (self.format.wake(&key, &value), unseen.filter(|_| self.format.is_unseen(&value)));
            self.insert_stored(S::Key::hash(&key, 0), &key, value, wakes);
            drop(key);
            (self.encoded, count) = (encoded, count + 1);
        }
        count
    }

    fn end_lsm(&mut self, epoch: Epoch) {
        (self.is_lsm, self.pages, self.residents.has_pages) = (false, None, false);
        self.storage.table().abort_snapshot();
        self.storage.end_lsm(epoch);
        if let Some(timers) = &mut self.timers {
            timers.abort_snapshot();
            timers.epochs.set_open(epoch);
        }
        if S::HAS_WINDOW_TABLES {
            self.time_index = TimeIndex::default();
            self.pace.clear();
            self.note_restored();
        }
    }

    fn begin_flush(&mut self, is_full: bool) {
        self.unseen_at = self.pace.next_deadline();
        if self.bug == Some(Fault::ForgetInterruptedCut) {
            self.storage.table().abort_snapshot();
        }
        self.storage.table().begin_flush(is_full);
        if let Some(timers) = &mut self.timers {
            timers.begin_flush(is_full);
        }
        self.pages.iter_mut().for_each(|pages| pages.begin_flush(is_full));
    }

    fn limit_copies(&mut self, bytes: usize) {
        self.storage.table().limit_copies(bytes);
    }

    #[inline(always)]
    fn stalls_writes(&mut self) -> bool {
        self.is_lsm && self.storage.table().exceeds_copy_limit()
    }

    fn flush_group(&mut self, out: &mut UnsortedEntries) -> Option<usize> {
        let Self { format, unseen_at, residents, .. } = self;
        let entries = self.storage.table().flush_group(&mut |key, arena, change| {
            let key = S::Key::load(key, arena);
            let wakes = |value: &S::Value| {
                let unseen = unseen_at.filter(|_| format.is_unseen(value));
                [format.wake(&key, value).map(|at| at.0), unseen.map(|at| at.0)]
            };
            let hash = residents.hash(S::Key::hash(&key, 0), || format.time(&key));
            add_to_flush::<S::Key, _>(&key, hash, change, TableKind::Values, wakes, out);
        });
        let timers = self.timers.as_mut().and_then(|timers| {
            timers.flush_group(&mut |key, arena, change| {
                let key = TimerKey::<T>::load(key, arena);
                let (at, is_wall) = key.0;
                let wakes =
                    |wakes: &bool| [!is_wall, is_wall].map(|is| (is && *wakes).then_some(at));
                let hash = TimerKey::<T>::hash(&key, 0);
                add_to_flush::<TimerKey<T>, _>(&key, hash, change, TableKind::Timers, wakes, out);
            })
        });
        let pages = self.pages.as_mut().and_then(|pages| pages.flush_group(out));
        Some(entries? + timers.unwrap_or(0) + pages.unwrap_or(0))
    }

    fn load(
        &mut self,
        entries: &[RawEntry<'_>],
        types: Option<&SnapshotReader<'_>>,
    ) -> Result<(), Malformed> {
        let conversions = types.map(|types| self.conversions(types).ok_or(OF_RUN)).transpose()?;
        self.lazy_expiry.iter_mut().for_each(LazyExpiry::note_load);
        self.loaded = types.map(|_| Vec::new());
        self.pages.iter_mut().for_each(|pages| pages.imported.clear());
        // The pass of the end has given all entries that were in memory before, and these are gone.
        self.pass = self.has_passed.then(Cursor::default);
        for_each_key(entries, &mut |of_key| {
            let Some(last) = of_key.last().filter(|last| !last.is_tombstone()) else {
                return Ok(());
            };
            if last.table == TableKind::Pages {
                return self.load_page(last, conversions.as_ref());
            }
            if last.table == TableKind::Timers {
                let key = TimerKey::<T>::decode(&mut { last.key })?;
                let (timers, wakes) = (self.timers.as_mut().ok_or(OF_RUN)?, last.timers);
                let id = timers.insert_stored(last.hash, &key, wakes != [None; 2]);
                self.time_index.load(timer_of(key.0), id, last.hash, &self.clocks);
                return Ok(());
            }
            let key = S::Key::decode(&mut { last.key })?;
            let mut value =
                fold_entries(of_key, |it| self.load_value(&key, it, conversions.as_ref()))?;
            self.format.check(&key, &value)?;
            let wakes = (last.timers[EVENT].map(EventTime), last.timers[WALL].map(WallTime));
            wakes.0.inspect(|at| self.format.set_wake(&mut value, *at));
            let hash = if self.residents.has_periods() { S::Key::hash(&key, 0) } else { last.hash };
            let id = self.insert_stored(hash, &key, value, wakes);
            if self.bug == Some(Fault::LoadLowersStamp) {
                let table = self.storage.table();
                let at = table.group_of_hash(last.hash);
                table.groups[at].stamp = 0;
            }
            self.loaded.iter_mut().for_each(|loaded| loaded.push(id));
            Ok(())
        })
    }

    fn fold(&self, entries: &[LsmEntry<'_>], out: &mut Vec<u8>) -> Result<(), Malformed> {
        fold_entries(entries, S::Value::load).map(|value| value.save(out))
    }

    fn sweep(&mut self, group: usize, is_urgent: bool) -> SweptGroup {
        let Self { residents, format, time_index, pace, bug, .. } = self;
        if let Some(swept) = residents.age_group(group, is_urgent) {
            return swept;
        }
        let (table, mut changed) = (self.storage.table(), Vec::new());
        let mut entries = table.for_each_changed(group, &mut |hash, key| {
            changed.push(residents.hash(hash, || format.time(key)));
        });
        if let Some(timers) = &self.timers {
            entries += timers.for_each_changed(group, &mut |hash, _| changed.push(hash));
        }
        entries += self.pages.as_ref().map_or(0, |pages| pages.list_changed(group, &mut changed));
        changed.retain(|_| *bug != Some(Fault::EvictBeforeStored));
        let swept = residents.sweep(group, entries, &changed, is_urgent);
        if !swept.evicts {
            return swept;
        }
        let stays = |hash, key: &KeyView<'_, S>| {
            residents.is_resident(residents.hash(hash, || format.time(key)))
        };
        table.retain(group, &stays, &mut |key, value, from, to| {
            if *bug != Some(Fault::KeepStalePlace) {
                format
                    .wake(key, value)
                    .inspect(|at| time_index.on_moved(Timer::Event(*at), from, to));
                pace.on_moved(from, to);
            }
        });
        if let Some(timers) = &mut self.timers {
            let stays = |hash| residents.is_resident(hash) && *bug != Some(Fault::EvictTimersAlone);
            timers.retain(group, &|hash, _| stays(hash), &mut |key, _, from, to| {
                time_index.on_moved(timer_of(key.0), from, to)
            });
        }
        self.pages.iter_mut().for_each(|it| it.retain(group, &|hash| residents.is_resident(hash)));
        swept
    }

    fn clear(&mut self) {
        self.storage.table().drop_entries();
        if let Some(timers) = &mut self.timers {
            timers.drop_entries();
        }
        self.pages.iter_mut().for_each(|pages| pages.clear());
        (self.time_index, self.loaded) = (TimeIndex::default(), None);
        self.pace.clear();
    }
}
