//! The keyed store's part in splitting keys: it finds the large ones, and wakes their pages. The
//! operator says what becomes a page.

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::vec::Vec;

use super::timers::timer_of;
use super::{EntryHandle, KeyView, KeyedStore, handle};
use crate::api::key::Key;
use crate::api::process::Timer;
use crate::api::record::{Malformed, Record};
use crate::api::state::State;
use crate::common::fault::Fault;
use crate::dataplane::flow::state::lsm::TableKind;
use crate::dataplane::flow::state::lsm::residents::USES_MAX;
use crate::dataplane::flow::state::pages::{PageId, PageName, Pager, Pages, Paging};
use crate::dataplane::flow::state::storage::EntryStorage;
use crate::dataplane::flow::state::table::EntryId;
use crate::time::EventTime;

/// What an entry adds to a collection of its key, such as a map. A collection is split as a whole.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EntryWeight {
    pub(crate) collection: i64,
    pub(crate) entries: usize,
    pub(crate) bytes: usize,
}

/// The entries of the collections that are too large. Each comes with the hash of its key.
fn of_large(mut all: Vec<(u64, EntryWeight, EntryId)>, limits: Paging) -> Vec<EntryId> {
    let collection = |(hash, weight, _): &(u64, EntryWeight, EntryId)| (*hash, weight.collection);
    all.sort_unstable_by_key(collection);
    let large = all.chunk_by(|one, next| collection(one) == collection(next)).filter(|entries| {
        let sum = |of: fn(&EntryWeight) -> usize| entries.iter().map(|it| of(&it.1)).sum::<usize>();
        sum(|it| it.entries) > limits.key_entries || sum(|it| it.bytes) > limits.key_bytes
    });
    large.flatten().map(|(.., id)| *id).collect()
}

impl<S: EntryStorage, M, T: Key> KeyedStore<S, M, T> {
    /// True if any key may be split.
    #[inline(always)]
    pub(crate) const fn has_pages(&self) -> bool {
        self.pages.is_some()
    }

    pub(crate) fn pager(&mut self) -> Pager<'_> {
        Pager(self)
    }

    pub(super) fn pages_or_new(&mut self) -> &mut Pages {
        self.residents.has_pages = true;
        self.pages.get_or_insert_with(|| Box::new(Pages::new(self.clocks.groups())))
    }

    /// True if the key with this hash has pages that wake.
    #[inline(always)]
    pub(crate) fn has_waking_pages(&self, hash: u64) -> bool {
        self.pages.as_ref().is_some_and(|pages| pages.has_waking(hash))
    }

    /// The hash of an entry in the LSM tree. A page with this hash is loaded with it.
    pub(crate) fn stored_hash(&self, entry: EntryHandle) -> u64 {
        let key = self.key(entry);
        self.residents.hash(S::Key::hash(&key, 0), || self.format.time(&key))
    }

    fn split_later(&mut self, table: TableKind, entries: &[EntryId]) -> bool {
        entries.iter().for_each(|id| self.pages_or_new().to_split.push((table, *id)));
        !entries.is_empty()
    }

    /// Looks for large collections in a key group. True if [`Self::next_to_split`] will give their
    /// entries. `weigh` gives none for an entry that stays in its root.
    pub(crate) fn find_large(
        &mut self,
        group: usize,
        limits: Paging,
        weigh: impl Fn(KeyView<'_, S>, &S::Value) -> Option<EntryWeight>,
    ) -> bool {
        let weighed = self.storage.table().entries_of(group).filter_map(|(id, key, value)| {
            weigh(key.clone(), value).map(|weight| (S::Key::hash(&key, 0), weight, id))
        });
        let large = of_large(weighed.collect(), limits);
        self.split_later(TableKind::Values, &large)
    }

    /// The same for timers of event time, which the store splits by itself.
    pub(crate) fn find_many_timers(&mut self, group: usize, limits: Paging) -> bool {
        let weighed = self.timers().entries_of(group).filter_map(|(id, (scope, key), _)| {
            let weight = EntryWeight { collection: 0, entries: 1, bytes: 0 };
            let is_paged = matches!(timer_of(scope), Timer::Event(at) if at < EventTime::MAX);
            is_paged.then(|| (T::hash(&key, 0), weight, id))
        });
        let large = of_large(weighed.collect(), limits);
        self.split_later(TableKind::Timers, &large)
    }

    /// The next entry that the operator has to turn into pages, before it does anything else.
    #[inline]
    pub(crate) fn next_to_split(&mut self) -> Option<EntryHandle> {
        loop {
            let to_split = &mut self.pages.as_mut()?.to_split;
            match to_split.pop() {
                Some((TableKind::Timers, id)) => self.split_timer(id),
                Some((_, id)) => return Some(handle(id)),
                None => {
                    to_split.shrink_to_fit();
                    return None;
                }
            }
        }
    }

    /// No entry that is not in memory wakes before this time, if its key may be there in part.
    #[inline]
    pub(crate) fn horizon(&self) -> EventTime {
        let counts = self.residents.divides_keys() && self.bug != Some(Fault::WakeBeyondHorizon);
        if counts { self.residents.horizon } else { EventTime::MAX }
    }

    /// The event time up to which an entry may do its work without overtaking a page of its key.
    pub(crate) fn clock_before_pages(&mut self, entry: EntryHandle) -> EventTime {
        let (clock, now) = (self.clock_of(entry), self.clocks.now());
        if !self.has_pages() || !self.has_waking_pages(S::Key::hash(&self.key(entry), 0)) {
            return clock;
        }
        self.pages_or_new().next_due(now).unwrap_or(clock).min(self.horizon()).min(clock)
    }

    /// Says whether entries are on their way between a root and its pages.
    pub(crate) fn set_moving(&mut self, is_moving: bool) {
        self.pages_or_new().is_moving = is_moving;
    }

    /// Removes the next page that is due before any other entry, and loads its root. Returns its
    /// value, and puts its encoded key, which has the type `K`, into `key`.
    pub(super) fn take_due_page<K: Key, V: State>(&mut self, key: &mut Vec<u8>) -> Option<V> {
        let now = self.clocks.now();
        let mut limit = self.time_index.next_due(now).map_or(EventTime::MAX, |(at, _)| at);
        if self.bug != Some(Fault::TimerBeyondHorizon) {
            limit = limit.min(self.horizon());
        }
        let id = self.pages.as_mut()?.pop_due(now, limit)?;
        let mut pager = self.pager();
        pager.or_fail(PageName::decode(&id.name)).key.clone_into(key);
        let root = K::hash(&pager.or_fail(K::decode(&mut key.as_slice())), 0);
        let value = pager.value(&id);
        pager.fetch(root);
        pager.set_counted(Pager::waking(root), id, None);
        self.residents.use_hash(root, USES_MAX);
        value
    }

    /// Shows `keeps` the key and the bytes of each page that an import has just read.
    pub(crate) fn retain_imported(&mut self, mut keeps: impl FnMut(KeyView<'_, S>, &[u8]) -> bool) {
        let Some(pages) = &mut self.pages else { return };
        let mut imported = core::mem::take(&mut pages.imported);
        imported.retain(|id| {
            let found = Self::entry_of(id).ok().zip(pages.get(id));
            let stays = found.is_none_or(|(key, page)| keeps(key, &page.bytes));
            if !stays {
                pages.replace(id, None, &self.clocks);
            }
            stays
        });
        pages.imported = imported;
    }

    fn entry_of(id: &PageId) -> Result<KeyView<'_, S>, Malformed> {
        S::Key::decode(&mut PageName::decode(&id.name)?.key)
    }
}
