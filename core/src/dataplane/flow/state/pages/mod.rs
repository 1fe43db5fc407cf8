//! Pages: the parts of a large key, which are loaded and evicted apart from it.
//!
//! Each page is a key of the LSM tree with a hash near that of its own key. What stays under that
//! hash is the *root*. The look-ahead loads only roots, and a [`Pager`] reads a page within the
//! call that needs it. Pages are bytes, so this code is compiled once for all operators.

mod id;
mod pager;

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use self::id::PageKey;
pub(crate) use self::id::{PageId, PageKind, PageName, TAIL};
pub(crate) use self::pager::{PageError, PageReader, Pager};
use super::clocks::GroupClocks;
use super::group::EntryChange;
use super::keyed::TimeIndex;
use super::lsm::{EVENT, LsmEntry, TableKind, UnsortedEntries};
use super::snapshot::{LIVE, TOMBSTONE};
use super::table::{EntryId, Table};
use crate::api::key::Key;
use crate::api::process::Timer;
use crate::api::record::Malformed;
use crate::api::state::State;
use crate::time::EventTime;

/// The name of the counts of a root's pages that wake.
const WAKING: [u8; 9] = [PageKind::Counts as u8, 0, 0, 0, 0, 0, 0, 0, 0];

/// When a key is split, and into what.
#[derive(Clone, Copy, Debug)]
pub struct Paging {
    /// A map, a list, or the like is split if it has more bytes or entries than these.
    pub(crate) key_bytes: usize,
    pub(crate) key_entries: usize,
    /// About the length of a page that has many elements.
    pub(crate) page_bytes: usize,
    /// The most bytes of pages that a step of the task keeps only because it has read them.
    pub(crate) step_bytes: usize,
}

/// The content of a page.
#[derive(Clone, Debug)]
pub struct Page {
    pub(crate) bytes: Vec<u8>,
    /// When it has something to do; before the end of time.
    pub(crate) wake: Option<EventTime>,
}

impl Page {
    pub(crate) fn of(value: &impl State, wake: Option<EventTime>) -> Self {
        let mut bytes = Vec::new();
        value.save(&mut bytes);
        bytes.shrink_to_fit();
        Self { bytes, wake }
    }

    pub(super) fn stored(entry: &LsmEntry<'_>) -> Self {
        Self { bytes: entry.value.to_vec(), wake: entry.timers[EVENT].map(EventTime) }
    }
}

impl State for Page {
    fn save(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.bytes);
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(Self { bytes: core::mem::take(input).to_vec(), wake: None })
    }

    fn heap_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    fn state_name(out: &mut String) {
        out.push_str("page");
    }
}

/// The value of a page with all that was appended to it. `load` reads each piece.
pub(super) fn fold_page<V: State>(
    mut bytes: &[u8],
    load: impl Fn(&mut &[u8]) -> Result<V, Malformed>,
) -> Result<V, Malformed> {
    let mut value = load(&mut bytes)?;
    while !bytes.is_empty() {
        value.grow(load(&mut bytes)?)?;
    }
    Ok(value)
}

/// What a page was before a change.
enum PriorPage {
    Was(Option<Page>),
    /// As the LSM tree has it. So a call can remove more than fits into memory.
    Stored,
}

/// The pages of an operator that are in memory.
pub struct Pages {
    table: Table<PageKey, Page>,
    time_index: TimeIndex,
    /// The changes of the present call; none for an operator that undoes none.
    undo: Option<Vec<(PageId, PriorPage)>>,
    /// The task lends it for each call of its operator.
    pub(crate) reader: Option<PageReader>,
    /// The entries and timers of roots that become pages before anything else runs.
    pub(super) to_split: Vec<(TableKind, EntryId)>,
    /// The pages of the last range of an import.
    pub(super) imported: Vec<PageId>,
    /// Entries move between a root and its pages. A panic would lose them, so it fails the task.
    pub(crate) is_moving: bool,
}

impl Pages {
    pub(super) fn new((groups, total): (Range<u32>, u32)) -> Self {
        Self {
            table: Table::new(groups, total),
            time_index: TimeIndex::default(),
            undo: None,
            reader: None,
            to_split: Vec::new(),
            imported: Vec::new(),
            is_moving: false,
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.table.len()
    }

    /// The most pages that there can be, with those that are only in the LSM tree.
    pub(crate) fn most(&self) -> u64 {
        self.len() as u64 + self.reader.as_ref().map_or(0, |reader| reader.tree.size().entries)
    }

    pub(super) fn allocated(&self) -> usize {
        self.table.allocated() + self.time_index.allocated()
    }

    /// From now on, [`Pager::undo_call`] takes changes back.
    pub(crate) fn begin_call(&mut self) {
        self.undo.get_or_insert_default().clear();
    }

    /// True if a root in memory has pages that wake.
    pub(crate) fn has_waking(&self, root: u64) -> bool {
        self.table.get(root, &(&WAKING, root)).is_some()
    }

    pub(super) fn next_wake(&self) -> Option<EventTime> {
        self.time_index.event_timers().next().map(|(at, _)| at)
    }

    /// The time of the next page that is due at this watermark.
    pub(super) fn next_due(&mut self, now: EventTime) -> Option<EventTime> {
        self.time_index.next_due(now).map(|(at, _)| at)
    }

    /// That page, unless it is later than `limit`. The caller has to remove it.
    pub(super) fn pop_due(&mut self, now: EventTime, limit: EventTime) -> Option<PageId> {
        let (name, hash) = self.table.key(self.time_index.pop_event(now, limit)?.1);
        Some(PageId::named(hash, name))
    }

    /// The names and the lengths of the pages in memory that have this hash.
    pub(super) fn with_hash(&self, hash: u64) -> impl Iterator<Item = (&[u8], usize)> {
        let near = self.table.entries_of(self.table.group_of_hash(hash));
        near.filter(move |(_, key, _)| key.1 == hash).map(|(_, key, it)| (key.0, it.heap_bytes()))
    }

    /// A page whose hash is present.
    pub(super) fn get(&self, id: &PageId) -> Option<&Page> {
        self.table.get(id.hash, &id.view()).map(|(_, page)| page)
    }

    /// Sets or removes a page whose hash is present, and returns what it was.
    pub(super) fn replace(
        &mut self,
        id: &PageId,
        page: Option<Page>,
        clocks: &GroupClocks,
    ) -> Option<Page> {
        let wake = page.as_ref().and_then(|page| page.wake);
        let (slot, before) = self.table.replace(id.hash, &id.view(), page)?;
        let woke = before.as_ref().and_then(|page| page.wake);
        if woke != wake {
            woke.inspect(|at| self.time_index.remove(Timer::Event(*at), slot));
            wake.inspect(|at| self.time_index.load(Timer::Event(*at), slot, id.hash, clocks));
        }
        before
    }

    pub(super) fn insert_stored(&mut self, entry: &LsmEntry<'_>, page: Page, clocks: &GroupClocks) {
        let (hash, wake) = (entry.hash, page.wake);
        let slot = self.table.insert_stored(hash, &(entry.key, hash), page);
        if let Some(at) = wake {
            self.time_index.load(Timer::Event(at), slot, hash, clocks);
        }
    }

    pub(super) fn begin_flush(&mut self, is_full: bool) {
        self.table.begin_flush(is_full);
    }

    pub(super) fn flush_group(&mut self, out: &mut UnsortedEntries) -> Option<usize> {
        self.table.flush_group(&mut |key, arena, change| {
            let (key, hash) = PageKey::load(key, arena);
            let (flag, value, wake) = match change {
                EntryChange::Whole(page) | EntryChange::Growth(page) => {
                    (LIVE, &page.bytes[..], page.wake)
                }
                EntryChange::Removed => (TOMBSTONE, &[][..], None),
            };
            let timers = [wake.map(|at| at.0), None];
            out.push(&LsmEntry { hash, table: TableKind::Pages, flag, timers, key, value });
        })
    }

    /// As [`Table::for_each_changed`].
    pub(super) fn list_changed(&self, group: usize, hashes: &mut Vec<u64>) -> usize {
        self.table.for_each_changed(group, &mut |hash, _| hashes.push(hash))
    }

    pub(super) fn retain(&mut self, group: usize, stays: &dyn Fn(u64) -> bool) {
        self.table.retain(group, &|hash, _| stays(hash), &mut |_, page, from, to| {
            page.wake.inspect(|at| self.time_index.on_moved(Timer::Event(*at), from, to));
        });
    }

    pub(super) fn clear(&mut self) {
        self.table.drop_entries();
        self.time_index = TimeIndex::default();
        self.imported.clear();
    }
}
