//! Reads and changes pages within a call of the operator, as a look-up in RocksDB does.
//!
//! A call cannot be repeated after a load, because code of the job may have had effects. So the
//! thread waits for the read. If that fails, the call unwinds, and its task fails.

use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use xxhash_rust::xxh3::xxh3_64;

use super::{Page, PageId, PageKind, Pages, Paging, PriorPage, WAKING, fold_page};
use crate::api::record::{Malformed, Record};
use crate::api::state::State;
use crate::common::fault::Fault;
use crate::dataplane::flow::state::lsm::periods::nth_hash;
use crate::dataplane::flow::state::lsm::{
    FAILURES_MAX, FetchedBlocks, LsmTree, RawEntry, ReadCoverage, TableKind, for_each_key,
};
use crate::dataplane::flow::state::{Cache, TimePeriods};
use crate::request::{BlockingRanges, StoreReply};
use crate::time::EventTime;

/// Why a call has ended early.
pub(crate) enum PageError {
    /// The store does not answer.
    Unavailable(String),
    Damaged(String),
    Undecodable(Malformed),
}

/// What a task lends to its operator.
pub(crate) struct PageReader {
    pub(crate) tree: LsmTree,
    pub(crate) store: Arc<dyn BlockingRanges>,
    pub(crate) limits: Paging,
    /// The last pass gives each root to the operator once, so no read may bring one.
    pub(crate) is_last_pass: bool,
    pub(crate) bug: Option<Fault>,
    /// The hashes that it has made present, and the bytes that these had.
    pub(crate) loads: usize,
    pub(crate) bytes: usize,
    /// The last hash that was read without being kept, and its pages by their names.
    pub(crate) aside: Option<(u64, Vec<(Vec<u8>, Page)>)>,
    /// It outlasts the unwinding, which code of the job may catch.
    pub(crate) failure: Option<PageError>,
}

impl PageReader {
    /// True if the task should get a chance to evict.
    pub(crate) const fn has_read_enough(&self) -> bool {
        self.bytes > self.limits.step_bytes
    }

    fn fail(&mut self, error: PageError) -> ! {
        self.failure.get_or_insert(error);
        self.store.unwind()
    }

    /// None if the Bloom filters know that the hash has no entry.
    fn read(&mut self, hash: u64) -> Option<FetchedBlocks> {
        let mut failures = 0;
        while self.tree.may_have(hash) {
            let read = self.tree.read_keys(&[hash], u64::MAX);
            let reply = match read.ranges(failures > 0).map(|it| self.store.read(it)) {
                None => Ok(Vec::new()),
                Some(StoreReply::Bytes(bytes)) => Ok(bytes),
                Some(_) if self.bug == Some(Fault::FailedPageIsAbsent) => break,
                Some(StoreReply::Failed { reason, retriable: true }) => {
                    self.fail(PageError::Unavailable(reason))
                }
                Some(other) => Err(other.to_string()),
            };
            match reply.and_then(|bytes| self.tree.take_answer(read, bytes)) {
                Ok(answer) if *answer.covers() == ReadCoverage::Nothing => {}
                Ok(answer) => return Some(answer),
                Err(_) if failures + 1 < FAILURES_MAX => failures += 1,
                Err(reason) => self.fail(PageError::Damaged(reason)),
            }
        }
        None
    }

    fn entries<'a>(&mut self, answer: Option<&'a FetchedBlocks>) -> Vec<RawEntry<'a>> {
        let entries = answer.map_or(Ok(Vec::new()), FetchedBlocks::entries);
        entries.unwrap_or_else(|reason| self.fail(PageError::Damaged(reason)))
    }
}

/// The pages of a store that has some.
pub(crate) struct Pager<'a>(pub(crate) &'a mut dyn Cache);

fn pages_of(cache: &mut dyn Cache) -> &mut Pages {
    cache.pages().expect("invariant: only a store with pages has a pager")
}

fn reader_of(cache: &mut dyn Cache) -> &mut PageReader {
    pages_of(cache).reader.as_mut().expect("invariant: the task lends it for each call")
}

impl<'a> Pager<'a> {
    pub(crate) fn limits(&mut self) -> Paging {
        reader_of(self.0).limits
    }

    pub(crate) fn has_bug(&mut self, bug: Fault) -> bool {
        reader_of(self.0).bug == Some(bug)
    }

    /// The part with this number of an entry. The parts of one entry are neighbours.
    pub(crate) fn part(&mut self, root: u64, key: &[u8], number: u64) -> PageId {
        let groups = self.0.residents().all_groups();
        let hash = nth_hash(root, xxh3_64(key).wrapping_add(number), groups);
        PageId::new(hash, PageKind::Part, number, key)
    }

    /// The hash of a page for this time. Such pages of a key lie in the order of time.
    pub(crate) fn hash_at(&mut self, root: u64, periods: TimePeriods, at: EventTime) -> u64 {
        periods.hash(root, at, self.0.residents().all_groups())
    }

    /// Ends the call if stored bytes cannot be decoded. No record is to blame for that.
    pub(crate) fn or_fail<T>(&mut self, decoded: Result<T, Malformed>) -> T {
        decoded.unwrap_or_else(|it| reader_of(self.0).fail(PageError::Undecodable(it)))
    }

    /// Makes a hash present. False if it was.
    pub(crate) fn fetch(&mut self, hash: u64) -> bool {
        // One call uses a page several times, and it should still go before its root.
        if self.0.residents().use_hash(hash, 1) {
            return false;
        }
        let reader = reader_of(self.0);
        let answer = reader.read(hash);
        let mut entries = reader.entries(answer.as_ref());
        if reader.is_last_pass {
            entries.retain(|it| !it.decode().is_ok_and(|it| it.table != TableKind::Pages));
        }
        reader.loads += 1;
        reader.bytes += entries.iter().map(|entry| entry.bytes.len()).sum::<usize>();
        let loaded = self.0.load(&entries, None);
        self.or_fail(loaded);
        self.0.residents().add(hash, false);
        true
    }

    /// A page as the LSM tree has it.
    fn stored(mut self, id: &PageId) -> Option<&'a Page> {
        let reader = reader_of(self.0);
        if reader.aside.as_ref().is_none_or(|(hash, _)| *hash != id.hash) {
            let (answer, mut found) = (reader.read(id.hash), Vec::new());
            let decoded = for_each_key(&reader.entries(answer.as_ref()), &mut |of_key| {
                if let [.., last] = of_key
                    && last.table == TableKind::Pages
                    && !last.is_tombstone()
                {
                    self.0.check_page(last.key, last.value)?;
                    found.push((last.key.to_vec(), Page::stored(last)));
                }
                Ok(())
            });
            self.or_fail(decoded);
            reader_of(self.0).aside = Some((id.hash, found));
        }
        let (_, found) = reader_of(self.0).aside.as_ref()?;
        found.iter().find(|(name, _)| **name == *id.name).map(|(_, page)| page)
    }

    /// The bytes of a page. A call that reads many keeps only the first ones in memory.
    pub(crate) fn into_bytes(mut self, id: &PageId) -> Option<&'a [u8]> {
        let reader = reader_of(self.0);
        let skips_present = reader.bug != Some(Fault::PageOverPresent);
        if reader.has_read_enough() && !(skips_present && self.0.residents().is_resident(id.hash)) {
            return Some(&self.stored(id)?.bytes);
        }
        self.fetch(id.hash);
        Some(&pages_of(self.0).get(id)?.bytes)
    }

    /// The value of a page.
    pub(crate) fn value<V: State>(&mut self, id: &PageId) -> Option<V> {
        let value = fold_page(Pager(self.0).into_bytes(id)?, V::load);
        Some(self.or_fail(value))
    }

    /// Sets or removes a page. True if there was one.
    pub(crate) fn set(&mut self, id: PageId, page: Option<Page>) -> bool {
        if self.has_bug(Fault::WritePageUnread) {
            self.0.residents().add(id.hash, false);
        }
        let was_stored = self.fetch(id.hash);
        let before = self.0.replace_page(&id, page);
        let existed = before.is_some();
        if let Some(undo) = &mut pages_of(self.0).undo {
            undo.push((id, if was_stored { PriorPage::Stored } else { PriorPage::Was(before) }));
        }
        existed
    }

    /// As [`Self::set`], for a page that `counts` counts.
    pub(crate) fn set_counted(&mut self, counts: PageId, id: PageId, page: Option<Page>) {
        let exists = page.is_some();
        if self.set(id, page) != exists {
            let (count, other) = self.counts(&counts);
            let count = if exists { count + 1 } else { count.saturating_sub(1) };
            self.set_counts(counts, count, other);
        }
    }

    /// Adds to the value of a page that wakes, or begins one. A panic does not undo that.
    pub(crate) fn append(&mut self, root: u64, id: PageId, value: &impl State, wake: EventTime) {
        self.fetch(id.hash);
        let table = &mut pages_of(self.0).table;
        let Some((slot, Page { bytes, .. })) = table.get_mut(id.hash, &id.view()) else {
            return self.set_counted(Self::waking(root), id, Some(Page::of(value, Some(wake))));
        };
        let before = bytes.capacity();
        value.save(bytes);
        let now = bytes.capacity();
        table.note_heap(slot, before, now);
    }

    /// The counts of the pages of a root that wake.
    pub(crate) fn waking(root: u64) -> PageId {
        PageId::named(root, &WAKING)
    }

    /// A number of pages, and what else the operator notes about them. Zeros without pages.
    pub(crate) fn counts(&mut self, id: &PageId) -> (u64, u64) {
        let Some(mut bytes) = Pager(self.0).into_bytes(id) else { return (0, 0) };
        let counts = <(u64, u64)>::decode(&mut bytes);
        self.or_fail(counts)
    }

    /// The counts go with the last page, so a key that is empty leaves nothing behind.
    pub(crate) fn set_counts(&mut self, id: PageId, count: u64, other: u64) {
        let bytes = [count, other].map(u64::to_le_bytes).concat();
        self.set(id, (count > 0).then_some(Page { bytes, wake: None }));
    }

    /// Undoes the changes since [`Pages::begin_call`]. What was read stays.
    pub(crate) fn undo_call(&mut self) {
        while let Some((id, before)) = pages_of(self.0).undo.as_mut().and_then(Vec::pop) {
            let page = match before {
                PriorPage::Was(page) => page,
                PriorPage::Stored if self.has_bug(Fault::UndoPageRead) => None,
                PriorPage::Stored => Pager(self.0).stored(&id).cloned(),
            };
            self.0.replace_page(&id, page);
        }
    }
}
