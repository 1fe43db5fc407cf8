//! The store of windows whose bounds do not depend on the records. The value of a key in a window
//! is a *pane*. All panes of a window end together, so they are visited by window, and not woken
//! one by one, unless the state is in an LSM tree.

use super::undo::UndoEntry;
use super::{EntryHandle, IS_LIVE, KeyedStore, handle};
use crate::api::key::Key;
use crate::api::process::Timer;
use crate::api::state::State;
use crate::api::window::Window;
use crate::common::fault::Fault;
use crate::common::limits::RECORDS_PER_SLICE;
use crate::dataplane::flow::state::panes::{PaneTables, WindowId};
use crate::dataplane::flow::state::storage::EntryStorage;
use crate::dataplane::flow::state::table::AHEAD;
use crate::protocol::batch::PeekedRecord;
use crate::time::EventTime;

/// A value for each window and key. A window is named by its start.
pub(crate) type PerWindow<K, V, M> = KeyedStore<PaneTables<K, V>, M>;

/// The look-up of a record's pane.
struct PaneLookup<V> {
    window: WindowId,
    hash: u64,
    key: V,
}

impl<K: Key, V: State, M> PerWindow<K, V, M> {
    /// Makes the state of the next records ready, and gives the pane of each. `key_of` gives the
    /// window and the key of a record.
    ///
    /// A missing pane is inserted with the value of `empty`, and a panic before the end of its
    /// record removes it. A record gets no pane without such a value, or if its window is over.
    #[inline(always)]
    pub(crate) fn prepare<'k, R>(
        &mut self,
        records: &'k [PeekedRecord<R>],
        mut key_of: impl FnMut(&'k PeekedRecord<R>) -> Option<(Window, K::View<'k>)>,
        empty: impl Fn() -> Option<V>,
    ) -> [Option<EntryHandle>; AHEAD] {
        self.undo.begin_ahead();
        let mut probes = [const { None }; AHEAD];
        for (record, probe) in records.iter().zip(&mut probes) {
            let Some((bounds, key)) = key_of(record) else { continue };
            let hash = K::hash(&key, 0);
            if bounds.end > self.clocks.time_of_key(hash) {
                let window = self.storage.open_window(bounds.start);
                self.storage.prefetch(window, hash);
                *probe = Some(PaneLookup { window, hash, key });
            }
        }
        let probes = &probes[..records.len()];
        for probe in probes.iter().filter_map(Option::as_ref) {
            self.storage.prefetch_pane(probe.window, probe.hash);
        }
        let mut panes = [None; AHEAD];
        for (number, probe) in probes.iter().enumerate() {
            let Some(PaneLookup { window, hash, key }) = probe else { continue };
            let Some(value) = empty() else {
                panes[number] = self.storage.find(*window, *hash, key).map(handle);
                continue;
            };
            let (id, is_new) = self.storage.find_or_insert_with(*window, *hash, key, || value);
            if is_new {
                self.undo.inserted_ahead(id, records[number].end);
            }
            panes[number] = Some(handle(id));
        }
        panes
    }

    /// Requests from memory what the look-up of a key in a window reads first.
    #[inline(always)]
    pub(crate) fn prefetch(&mut self, start: EventTime, hash: u64) {
        if let Some(window) = self.storage.window(start) {
            self.storage.prefetch(window, hash);
        }
    }

    /// The pane of a key, and whether this call has inserted it. A panic removes a new one.
    #[inline(always)]
    pub(crate) fn find_or_insert_with(
        &mut self,
        start: EventTime,
        hash: u64,
        key: &K::View<'_>,
        init: impl FnOnce() -> V,
    ) -> (EntryHandle, bool) {
        if self.is_lsm {
            return self.find_or_insert_in_table(start, hash, key, init);
        }
        let window = self.storage.open_window(start);
        let (id, is_new) = self.storage.find_or_insert_with(window, hash, key, init);
        if is_new {
            self.undo.push(id, UndoEntry::Inserted);
        }
        (handle(id), is_new)
    }

    #[cold]
    fn find_or_insert_in_table(
        &mut self,
        start: EventTime,
        hash: u64,
        key: &K::View<'_>,
        init: impl FnOnce() -> V,
    ) -> (EntryHandle, bool) {
        let (id, _, is_new) =
            self.storage.table().get_or_insert_with(hash, &(start, key.clone()), init);
        if is_new {
            self.undo.push(id, UndoEntry::Inserted);
            self.schedule_pane(handle(id));
        }
        (handle(id), is_new)
    }

    /// Lets a pane of a state in an LSM tree wait for what it has to do next. It counts as changed:
    /// the timer entry that a sorted run has of it may be done.
    pub(crate) fn schedule_pane(&mut self, pane: EntryHandle) {
        self.value_mut(pane);
        let at = self.format.wake(&self.key(pane), self.value(pane));
        at.inspect(|at| self.time_index.insert(Timer::Event(*at), pane.0));
    }

    /// Removes a pane of a state in an LSM tree.
    pub(crate) fn discard_pane(&mut self, pane: EntryHandle) {
        self.storage.table().discard(pane.0);
    }

    /// Wakes the restored panes. In window tables, only those for which `overdue` gives a time. It
    /// also gets the event time that was reached for the key.
    pub(crate) fn wake_restored(
        &mut self,
        mut overdue: impl FnMut(EventTime, &V, EventTime) -> Option<EventTime>,
    ) {
        for id in self.storage.ids() {
            let Some(value) = self.storage.value(id) else { continue };
            let (key, clock) = (self.storage.key(id), self.clock_of(handle(id)));
            let at = if self.is_lsm {
                self.format.wake(&key, value)
            } else {
                overdue(key.0, value, clock)
            };
            at.inspect(|at| self.time_index.restore(Timer::Event(*at), id, clock));
        }
    }

    /// True if a pane belongs to this key.
    pub(crate) fn has_key(&self, pane: EntryHandle, key: &K::View<'_>) -> bool {
        let encoded = |key: &K::View<'_>| {
            let mut bytes = alloc::vec::Vec::new();
            K::encode(key, &mut bytes);
            bytes
        };
        encoded(&self.key(pane).1) == encoded(key)
    }

    /// The start of each window, the earliest first, and how many keys have a value in it.
    pub(crate) fn windows(&self) -> impl Iterator<Item = (EventTime, usize)> {
        self.storage.windows().map(|(start, window)| (start, self.storage.key_count(window)))
    }

    /// The earliest timer entry of a pane in the LSM tree that is known without a read.
    pub(crate) fn next_wake_in_lsm(&self) -> Option<EventTime> {
        // The horizon is just after the clock while an SST file's timer entries are unread.
        let known = self.clocks.now().0.saturating_add(2)..i64::MAX;
        let absent = self.residents.divides_keys().then_some(self.residents.horizon);
        self.next_wake().into_iter().chain(absent).filter(|at| known.contains(&at.0)).min()
    }

    /// Gives the next panes of a window to `each`. Returns true after the last ones; until then the
    /// operator has to continue with this window.
    #[inline]
    pub(crate) fn visit_panes(
        &mut self,
        start: EventTime,
        mut each: impl FnMut(&mut Self, EntryHandle),
    ) -> bool {
        let from = self.half_done.take().map_or(0, |id| id.index as usize);
        let Some(window) = self.storage.window(start) else { return true };
        let end = self.storage.end_of_panes(window).min(from + RECORDS_PER_SLICE);
        for number in from..end {
            if let Some(pane) = self.live_handle(window.pane(number)) {
                each(self, pane);
            }
        }
        self.half_done = (end < self.storage.end_of_panes(window)).then_some(window.pane(end));
        self.half_done.is_none()
    }

    /// As [`Self::visit_panes`], but removes the window. `each` gets the value of each pane, and
    /// can still read its key.
    #[inline]
    pub(crate) fn drain_panes(
        &mut self,
        start: EventTime,
        mut each: impl FnMut(&Self, EntryHandle, V),
    ) -> bool {
        let is_done = self.visit_panes(start, |store, pane| {
            let value = store.storage.take(pane.0).expect(IS_LIVE);
            each(store, pane, value);
        });
        if is_done && let Some(window) = self.storage.window(start) {
            self.storage.remove_window(window);
        }
        is_done
    }

    /// Puts in a seeded bug, if it is one of the store.
    pub(crate) fn inject_bug(&mut self, fault: Fault) {
        match fault {
            Fault::ForgetClock => self.clocks.forget_restored(),
            Fault::ForgetTombstones => self.storage.forget_tombstones(),
            _ => {}
        }
    }
}
