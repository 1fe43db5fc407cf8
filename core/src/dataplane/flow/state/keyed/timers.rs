//! Timers: any number for each key, of event time or of the wall clock. Their times do not follow
//! from the values, so snapshots have them in a section of their own.

use alloc::vec::Vec;

use super::KeyedStore;
use super::undo::UndoEntry;
use crate::api::key::{Key, Scoped};
use crate::api::process::{OverdueTimer, Timer};
use crate::api::record::{Record, encoded};
use crate::common::fault::Fault;
use crate::dataplane::flow::state::TimePeriods;
use crate::dataplane::flow::state::clocks::LAST;
use crate::dataplane::flow::state::lsm::TableKind;
use crate::dataplane::flow::state::pages::{Page, PageId, PageKind, Pager, TAIL};
use crate::dataplane::flow::state::storage::EntryStorage;
use crate::dataplane::flow::state::table::{EntryId, Table};
use crate::time::{EventTime, WallTime};

pub(super) const TIMERS: &str = "timers";

/// The time of a timer, whether it is one of the wall clock, and its key.
pub(super) type TimerKey<T> = Scoped<(i64, bool), T>;

const fn scope(timer: Timer) -> (i64, bool) {
    match timer {
        Timer::Event(at) => (at.0, false),
        Timer::Wall(at) => (at.0, true),
    }
}

pub(super) const fn timer_of((at, is_wall): (i64, bool)) -> Timer {
    if is_wall { Timer::Wall(WallTime(at)) } else { Timer::Event(EventTime(at)) }
}

impl<S: EntryStorage, M, T: Key> KeyedStore<S, M, T> {
    /// The store has timers.
    pub(crate) fn with_timers(self) -> Self {
        let (groups, total) = self.clocks.groups();
        Self { timers: Some(Table::new(groups, total)), ..self }
    }

    pub(super) fn timers(&mut self) -> &mut Table<TimerKey<T>, bool> {
        self.timers.as_mut().expect("invariant: the store was made with timers")
    }

    /// The hashes of the keys that have a timer, in ascending order.
    pub(crate) fn hashes_with_timers(&mut self) -> Vec<u64> {
        let mut hashes = Vec::new();
        self.timers().for_each(|_, (_, key), _| hashes.push(T::hash(&key, 0)));
        hashes.sort_unstable();
        hashes
    }

    pub(crate) fn timer_count(&self) -> usize {
        self.timers.as_ref().map_or(0, Table::len)
    }

    /// Sets a timer, unless the key has it. A panic undoes that. It is quiet until it is set once
    /// without `is_quiet`.
    pub(crate) fn set_timer(&mut self, hash: u64, key: T::View<'_>, timer: Timer, is_quiet: bool) {
        if let Some(at) = self.paged_time(hash, timer) {
            return self.set_timer_page(hash, at, &encoded::<T>(&key), true);
        }
        let (id, wakes, inserted) =
            self.timers().get_or_insert_with(hash, &(scope(timer), key), || false);
        *wakes |= !is_quiet;
        if inserted {
            if self.is_lsm {
                // It must not fall behind the overdue timers of its key.
                self.time_index.load(timer, id, hash, &self.clocks);
            } else {
                self.time_index.insert(timer, id);
            }
            self.undo.push(id, UndoEntry::TimerSet(timer));
        }
    }

    /// Clears a timer, if the key has it. A panic undoes that.
    pub(crate) fn clear_timer(&mut self, hash: u64, key: T::View<'_>, timer: Timer) {
        if let Some(at) = self.paged_time(hash, timer) {
            return self.set_timer_page(hash, at, &encoded::<T>(&key), false);
        }
        let Some((id, _)) = self.timers().get(hash, &(scope(timer), key)) else { return };
        if self.is_lsm && self.timers().is_new(id) {
            self.never_stored.push((TableKind::Timers, id));
        }
        self.remove_timer(timer, id);
        self.undo.push(id, UndoEntry::TimerCleared(timer));
    }

    /// The time of a timer that is a page. The last pass finds those of the end in their root.
    #[inline(always)]
    fn paged_time(&self, hash: u64, timer: Timer) -> Option<EventTime> {
        let Timer::Event(at) = timer else { return None };
        (at < EventTime::MAX && self.has_waking_pages(hash)).then_some(at)
    }

    fn set_timer_page(&mut self, root: u64, at: EventTime, key: &[u8], is_set: bool) {
        let (mut pager, key) = (self.pager(), [&at.0.to_le_bytes()[..], &[0], key].concat());
        let id =
            PageId::new(pager.hash_at(root, TimePeriods::SHORT, at), PageKind::Timer, TAIL, &key);
        pager.set_counted(Pager::waking(root), id, is_set.then(|| Page::of(&true, Some(at))));
    }

    /// Moves a timer of event time from its root to a page.
    #[cold]
    pub(super) fn split_timer(&mut self, id: EntryId) {
        let (root, at, key) = {
            let ((at, _), key) = self.timers().key(id);
            (T::hash(&key, 0), EventTime(at), encoded::<T>(&key))
        };
        if self.bug != Some(Fault::SplitKeepsBoth) || self.has_waking_pages(root) {
            self.timers().discard(id);
            self.time_index.remove(Timer::Event(at), id);
        }
        self.set_timer_page(root, at, &key, true);
        self.pages_or_new().begin_call();
    }

    #[cold]
    fn take_paged_timer(&mut self, key: &mut Vec<u8>) -> Option<Timer> {
        self.take_due_page::<TimerKey<T>, bool>(key)?;
        // A panic of its call does not bring it back.
        self.pages_or_new().begin_call();
        let mut rest = key.as_slice();
        let scope = <(i64, bool)>::decode(&mut rest).expect("invariant: it was decoded just now");
        key.drain(..key.len() - rest.len());
        Some(timer_of(scope))
    }

    pub(super) fn remove_timer(&mut self, timer: Timer, id: EntryId) {
        self.timers().remove_id(id);
        self.time_index.remove(timer, id);
    }

    /// Removes the next timer that is due for good, and puts its encoded key into `key`. Timers of
    /// event time come first.
    pub(crate) fn take_timer(&mut self, wall: WallTime, key: &mut Vec<u8>) -> Option<Timer> {
        let (now, mut limit) = (self.clocks.now(), EventTime::MAX);
        if self.has_pages() {
            if let Some(timer) = self.take_paged_timer(key) {
                return Some(timer);
            }
            // Of the timers in roots, only those of the end can have pages before them.
            limit = self.horizon().max(LAST);
        }
        let event = self.time_index.pop_event(now, limit).map(|(at, id)| (Timer::Event(at), id));
        let due =
            event.or_else(|| self.time_index.pop_wall(wall).map(|(at, id)| (Timer::Wall(at), id)));
        self.lazy_expiry
            .iter_mut()
            .for_each(|it| it.note_timer(due.map(|(timer, _)| scope(timer).0)));
        let (timer, id) = due?;
        let (is_lsm, timers) = (self.is_lsm, self.timers());
        key.clear();
        T::encode(&timers.key(id).1, key);
        _ = if is_lsm { timers.discard(id) } else { timers.remove_id(id) };
        Some(timer)
    }

    /// The last call cannot be undone any more. Drops the tombstones that hide nothing: each load
    /// of their key would read them.
    #[inline]
    pub(crate) fn drop_needless_tombstones(&mut self) {
        while let Some((table, id)) = self.never_stored.pop() {
            match table {
                TableKind::Timers => self.timers().free_if_removed(id),
                _ => self.storage.table().free_if_removed(id),
            }
        }
    }

    /// None unless that timer runs late, because its key has just been loaded.
    pub(crate) fn overdue(&self) -> Option<OverdueTimer> {
        self.lazy_expiry.as_ref()?.overdue()
    }

    pub(super) fn wake_restored_timers(&mut self) {
        let Some(timers) = &self.timers else { return };
        timers.for_each(|id, (scope, _), _| {
            self.time_index.restore(timer_of(scope), id, self.clocks.of_group(id.group));
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dataplane::flow::state::PerKey;
    use crate::dataplane::flow::state::keyed::TimeIndex;
    use crate::dataplane::flow::state::saved::{NoMeta, OperatorState};

    #[test]
    fn the_memory_of_timers_includes_their_order() {
        const TIMERS: i64 = 10_000;
        let mut store = PerKey::<u64, u64, (), u64>::new((0..16, 16), NoMeta).with_timers();
        (0..TIMERS).for_each(|at| {
            store.set_timer(u64::hash(&7, 0), 7, Timer::Event(EventTime(at)), false)
        });
        let with_all = store.allocated();
        store.time_index = TimeIndex::default();
        // The nodes of its tree are half full.
        let order = 2 * TIMERS as usize * size_of::<(EventTime, EntryId)>();
        assert_eq!(with_all - store.allocated(), order);
    }
}
