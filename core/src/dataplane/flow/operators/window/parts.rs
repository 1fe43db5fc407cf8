//! Panes with a large set or list, while the memory is short.
//!
//! The pane gives its elements to pages, and begins again with none. So a record reads nothing. The
//! parts are joined when the window has a result.

use alloc::vec::Vec;

use super::PaneStore;
use super::pane::Pane;
use crate::api::key::{Key, Scoped};
use crate::api::record::{Malformed, Record, encoded};
use crate::api::state::State;
use crate::dataplane::flow::operators::aggregate::mergeable::WindowAggregator;
use crate::dataplane::flow::state::EntryHandle;
use crate::dataplane::flow::state::pages::{Page, PageId, PageKind};
use crate::time::EventTime;

/// Parts that overlap are joined when they are this many times as many as the last time.
const GROWTH_TIMES: u64 = 4;
/// Only if they have at most this many times the bytes that a step keeps: a quarter of the memory.
const JOINED_STEPS_MAX: usize = 8;
/// A part has this many times the length of a list's page, because it is read with all others.
const PAGES_PER_PART: usize = 4;

/// A pane and its parts.
pub(super) struct PaneParts<'a, K: Key, V: State> {
    store: &'a mut PaneStore<K, V>,
    pane: EntryHandle,
    key: Vec<u8>,
    hash: u64,
    counts: PageId,
    /// How many parts it has, and how many it had when they did not overlap.
    count: u64,
    disjoint: u64,
}

impl<'a, K: Key, V: State> PaneParts<'a, K, V> {
    pub(super) fn of(store: &'a mut PaneStore<K, V>, pane: EntryHandle) -> Self {
        let key = encoded::<Scoped<EventTime, K>>(&store.key(pane));
        let hash = K::hash(&store.key(pane).1, 0);
        let counts = PageId::new(store.stored_hash(pane), PageKind::Counts, 0, &key);
        let (count, disjoint) = store.pager().counts(&counts);
        Self { store, pane, key, hash, counts, count, disjoint }
    }

    fn part_bytes(&mut self) -> usize {
        PAGES_PER_PART * self.store.pager().limits().page_bytes
    }

    fn fits(&mut self) -> bool {
        let most = JOINED_STEPS_MAX * self.store.pager().limits().step_bytes;
        self.count <= (most / self.part_bytes()) as u64
    }

    fn read(&mut self, number: u64) -> V {
        let mut pager = self.store.pager();
        let id = pager.part(self.hash, &self.key, number);
        let part = pager.value::<Pane<V>>(&id).ok_or(Malformed::new("part of a window"));
        pager.or_fail(part).value
    }

    fn remove(&mut self) {
        let mut pager = self.store.pager();
        for number in 0..core::mem::take(&mut self.count) {
            let id = pager.part(self.hash, &self.key, number);
            pager.set(id, None);
        }
        pager.set_counts(self.counts.clone(), 0, 0);
    }

    /// Gives the pane all of its elements back.
    pub(super) fn join(&mut self) {
        let Some(mut all) = (self.count > 0).then(|| self.read(0)) else { return };
        let grown = (1..self.count).try_for_each(|number| all.grow(self.read(number)));
        let value = &mut self.store.value_mut(self.pane).value;
        let (before, last) = (value.heap_bytes(), core::mem::replace(value, all));
        let (grown, now) = (grown.and(value.grow(last)), value.heap_bytes());
        self.store.pager().or_fail(grown);
        self.store.note_heap(self.pane, before, now);
        self.remove();
    }

    /// Moves the elements of the pane into further parts.
    pub(super) fn split<T: Record, A: WindowAggregator<T, Value = V>>(&mut self) {
        if A::PARTS_OVERLAP && self.count >= GROWTH_TIMES * self.disjoint && self.fits() {
            self.join();
        }
        let (part_bytes, mut pages) = (self.part_bytes(), Vec::new());
        let value = &mut self.store.value_mut(self.pane).value;
        let before = value.heap_bytes();
        A::drain_parts(value, before.div_ceil(part_bytes), &mut |part| {
            pages.push(Page::of(&Pane::new(part), None));
        });
        self.store.note_heap(self.pane, before, 0);
        let disjoint = if self.count == 0 { pages.len() as u64 } else { self.disjoint };
        let mut pager = self.store.pager();
        for page in pages {
            let id = pager.part(self.hash, &self.key, self.count);
            pager.set(id, Some(page));
            self.count += 1;
        }
        pager.set_counts(self.counts.clone(), self.count, disjoint);
    }

    /// The last result of a pane that is too large to be joined. It has no elements afterwards.
    pub(super) fn take_result<T: Record, A: WindowAggregator<T, Value = V>>(
        &mut self,
    ) -> Option<A::Out> {
        if self.fits() || !A::PARTS_OVERLAP {
            return None;
        }
        self.split::<T, A>();
        A::show_parts(self.count, &mut |number| self.read(number)).inspect(|_| self.remove())
    }
}
