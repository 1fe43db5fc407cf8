//! The sessions of a key that has many, in pages by the time at which they begin.
//!
//! A record moves the sessions that it touches into the key's row, and its own one back afterwards.
//! A page that is due moves there as a whole. So the operator works only with rows.
//!
//! Pages have levels, as in a hierarchical timing wheel. A session is on the lowest level whose
//! pages are four times as long, so a record can touch only two pages of each.

use alloc::vec::Vec;

use super::gaps::{Bounds, WindowUndo};
use super::opens::{KeyWindow, KeyWindows};
use crate::api::key::Key;
use crate::api::record::encoded;
use crate::api::state::State;
use crate::dataplane::flow::operators::process::keyed_states::view;
use crate::dataplane::flow::state::pages::{Page, PageId, PageKind, Pager};
use crate::dataplane::flow::state::{EntryHandle, EntryWeight, RowStore, TimePeriods, TimedRow};
use crate::time::{Duration, EventTime, micros};

/// The length of a page on the lowest level, in gaps. Stored pages depend on these two numbers.
const GAPS_PER_PAGE: i64 = 64;
/// Pages are 16 times as long on each further level.
const LEVELS: u32 = 8;
/// A larger session stays in its row, because each record near a page decodes all of it.
const SESSION_BYTES_MAX: usize = 4 << 10;

fn page_length(bounds: Bounds, level: u32) -> i64 {
    micros(bounds.spans().0).max(1).saturating_mul(GAPS_PER_PAGE << (4 * level))
}

/// None for a session that stays in its row: it is large, or has work before or after its end.
fn level_of<V: State>(bounds: Bounds, open: &KeyWindow<V>) -> Option<u32> {
    let fits = |it: &u32| open.last.0.saturating_sub(open.first.0) <= page_length(bounds, *it) / 4;
    let waits =
        !open.emission.fired && open.emission.unseen == 0 && open.heap_bytes() <= SESSION_BYTES_MAX;
    (0..LEVELS).find(fits).filter(|_| waits && bounds.next_due(open) < EventTime::MAX)
}

/// What a row has that can become pages. A single session gains nothing from that.
pub(super) fn weigh<V: State>(bounds: Bounds, opens: &KeyWindows<V>) -> Option<EntryWeight> {
    opens.iter().nth(1)?;
    let movable = opens.iter().filter(|open| level_of(bounds, open).is_some());
    let (entries, bytes) = movable.fold((0, 0), |sum, it| (sum.0 + 1, sum.1 + it.heap_bytes()));
    Some(EntryWeight { collection: 0, entries, bytes })
}

/// The row and the pages of one key.
pub(super) struct PagedSessions<'a, K: Key, V: State> {
    rows: &'a mut RowStore<K, KeyWindows<V>, WindowUndo>,
    bounds: Bounds,
    key: Vec<u8>,
    hash: u64,
}

impl<'a, K: Key, V: State> PagedSessions<'a, K, V> {
    pub(super) fn new(
        rows: &'a mut RowStore<K, KeyWindows<V>, WindowUndo>,
        bounds: Bounds,
        key: Vec<u8>,
    ) -> Self {
        let hash = K::hash(&view::<K>(&key), 0);
        Self { rows, bounds, key, hash }
    }

    /// Splits a key, or moves a page that is due into its row. False if there is neither.
    pub(super) fn step(
        rows: &'a mut RowStore<K, KeyWindows<V>, WindowUndo>,
        bounds: Bounds,
    ) -> bool {
        if let Some(entry) = rows.next_to_split() {
            let key = encoded::<K>(&rows.key(entry));
            let all: Vec<_> = rows.value(entry).value.iter().map(|open| open.first).collect();
            Self::new(rows, bounds, key).page_out(entry, &all);
            return true;
        }
        let mut key = Vec::new();
        let Some(page) = rows.next_due_page(&mut key) else { return false };
        Self::new(rows, bounds, key).add_to_row(page.into_sessions());
        true
    }

    /// The page with this number on a level.
    fn page(&mut self, level: u32, number: i64) -> PageId {
        let length = page_length(self.bounds, level);
        let periods = TimePeriods::of(Duration::from_micros(length.cast_unsigned()));
        let start = EventTime(number.saturating_mul(length));
        let hash = self.rows.pager().hash_at(self.hash, periods, start);
        PageId::new(
            hash,
            PageKind::Sibling,
            (number << 4).cast_unsigned() + u64::from(level),
            &self.key,
        )
    }

    fn store(&mut self, id: PageId, opens: &KeyWindows<V>) {
        let page = opens.iter().next().map(|first| Page::of(opens, Some(self.bounds.end(first))));
        self.rows.pager().set_counted(Pager::waking(self.hash), id, page);
    }

    fn add_to_row(&mut self, sessions: impl Iterator<Item = KeyWindow<V>>) {
        let (key, mut due) = (view::<K>(&self.key), EventTime::MAX);
        let (entry, row, _) =
            self.rows.get_or_insert_with(self.hash, &key, || TimedRow::new(KeyWindows::new()));
        let before = row.value.own_bytes();
        for open in sessions {
            (due, row.value.done) =
                (due.min(self.bounds.end(&open)), row.value.done.min(open.first));
            row.value.insert(open);
        }
        let now = row.value.own_bytes();
        self.rows.note_heap(entry, before, now);
        self.rows.wake_among_pages(entry, due);
    }

    /// Moves the sessions that a record of this time touches into the row.
    pub(super) fn page_in(&mut self, at: EventTime) {
        let (bounds, (gap, _)) = (self.bounds, self.bounds.spans());
        let (_, levels) = self.rows.pager().counts(&Pager::waking(self.hash));
        self.rows.set_moving(true);
        for level in (0..LEVELS).filter(|level| levels & (1 << level) != 0) {
            let length = page_length(bounds, level);
            let earliest = (at - gap).0.saturating_sub(length / 4);
            for number in earliest.div_euclid(length)..=(at + gap).0.div_euclid(length) {
                let id = self.page(level, number);
                let Some(mut page) = self.rows.pager().value::<KeyWindows<V>>(&id) else {
                    continue;
                };
                let touched = bounds.touched_firsts(&page, at);
                if !touched.is_empty() {
                    self.add_to_row(touched.into_iter().filter_map(|first| page.remove(first)));
                    self.store(id, &page);
                }
            }
        }
        self.rows.set_moving(false);
    }

    /// Moves the session of a record back.
    pub(super) fn page_back(&mut self, entry: EntryHandle, at: EventTime) {
        let own = self.rows.value(entry).value.since(at).next();
        // To measure a value can take as long as it has records.
        let own = own.filter(|it| it.records <= SESSION_BYTES_MAX as u64);
        if let Some(first) = own.map(|open| open.first) {
            self.rows.set_moving(true);
            self.page_out(entry, &[first]);
            self.rows.set_moving(false);
        }
    }

    /// Moves the sessions that begin at these times into pages, as far as they can be there.
    fn page_out(&mut self, entry: EntryHandle, firsts: &[EventTime]) {
        let (bounds, opens) = (self.bounds, &mut self.rows.value_mut(entry).value);
        let before = opens.own_bytes();
        let moved = firsts.iter().filter_map(|first| {
            let level = level_of(bounds, opens.get_mut(*first))?;
            Some(((level, first.0.div_euclid(page_length(bounds, level))), opens.remove(*first)?))
        });
        let mut moved = moved.collect::<Vec<_>>().into_iter().peekable();
        let (now, is_empty) = (opens.own_bytes(), opens.is_empty());
        self.rows.note_heap(entry, before, now);
        if is_empty {
            self.rows.take(entry);
        }
        while let Some(&((level, number), _)) = moved.peek() {
            let id = self.page(level, number);
            let mut page = self.rows.pager().value(&id).unwrap_or(KeyWindows::new());
            while let Some((_, open)) = moved.next_if(|(place, _)| *place == (level, number)) {
                page.insert(open);
            }
            self.store(id, &page);
            let (mut pager, counts) = (self.rows.pager(), Pager::waking(self.hash));
            let (count, levels) = pager.counts(&counts);
            if levels & (1 << level) == 0 {
                pager.set_counts(counts, count, levels | 1 << level);
            }
        }
    }
}
