//! A log-structured merge tree (LSM tree) in the checkpoint store, for state beyond the memory.
//!
//! The tables of the keyed store are its *memtable* and its cache at once. A *flush* writes their
//! changes as a new *sorted run*: immutable *SST files*, each for a range of key hashes, with an
//! index and a Bloom filter. The newest entry of a key counts. Size-tiered *compaction* merges
//! adjacent runs. The *manifest* of an epoch lists the files, so checkpoints are incremental. It
//! needs no write-ahead log, because the sources repeat what came after the last epoch.
//!
//! Nothing here does I/O: `LsmTree` plans reads and takes their answers, and `task::lsm` decides
//! when to load, evict, flush and compact. `core/docs/large-state.md` has the rules.

mod budget;
pub(super) mod cache;
mod compaction;
mod entry;
mod filter;
pub(crate) mod lazy_expiry;
mod manifest;
mod outside;
pub(super) mod periods;
mod pins;
mod read;
pub(super) mod residents;
mod sst;
#[cfg(test)]
mod tests;
mod timer_entries;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

pub(crate) use self::budget::IndexBudget;
pub(crate) use self::compaction::{Compaction, CompactionPolicy};
pub(crate) use self::entry::{ByClock, EVENT, LsmEntry, RawEntry, TableKind, WALL, for_each_key};
use self::filter::SstFilter;
pub(crate) use self::filter::spread_hash;
pub(crate) use self::manifest::Manifest;
pub use self::manifest::{LSM_FORMATS, LSM_VERSION, PAGES_VERSION, is_lsm, is_sst_file};
pub(crate) use self::outside::ExternalEntry;
pub use self::outside::ExternalReader;
pub(crate) use self::read::{FAILURES_MAX, FetchedBlocks, ReadCoverage, SstRead};
use self::sst::{BlockIndex, SstInfo};
pub(crate) use self::sst::{NewSst, SstHandle, SstLengths, SstWriter, UnsortedEntries};
pub(crate) use self::timer_entries::TimerWork;
use self::timer_entries::{TimerCursor, TimerPosition};
use crate::api::sink::ObjectRef;
use crate::request::Blob;

/// The hashes from `first` to `last`, for which an SST file counts in a sorted run. It may have
/// more: compactions and scaling take hashes away from an SST file without writing it again.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct HashRange {
    file: usize,
    first: u64,
    last: u64,
}

/// Names a sorted run while others come and go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunId(u64);

/// How much a sorted run holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RunSize {
    pub(crate) bytes: u64,
    pub(crate) entries: u64,
}

impl core::iter::Sum for RunSize {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::default(), |sum, it| Self {
            bytes: sum.bytes.saturating_add(it.bytes),
            entries: sum.entries.saturating_add(it.entries),
        })
    }
}

struct SortedRun {
    id: RunId,
    /// Sorted, and without overlaps.
    spans: Vec<HashRange>,
    size: RunSize,
}

impl SortedRun {
    fn new(id: RunId) -> Self {
        Self { id, spans: Vec::new(), size: RunSize::default() }
    }

    /// The first span that has this hash or a higher one.
    #[inline]
    fn span_from(&self, hash: u64) -> Option<&HashRange> {
        self.spans.get(self.spans.partition_point(|span| span.last < hash))
    }
}

/// An SST file, and what of it is in memory.
struct SstFile {
    info: Arc<SstInfo>,
    /// The lowest and the highest hash of its spans.
    hull: (u64, u64),
    index: Option<BlockIndex>,
    filter: Option<SstFilter>,
    /// Its filter does not fit into memory, so the SST file is read for each hash of its spans.
    is_unfiltered: bool,
    /// The whole object, until the store has confirmed it.
    content: Option<Blob>,
    cursors: ByClock<Option<TimerCursor>>,
    /// Taken from this SST file, or from those that it was compacted from.
    taken: TimerPosition,
    /// A manifest names it, so the store keeps it for two more epochs when it is replaced.
    is_listed: bool,
}

impl SstFile {
    /// Its share that lies in a span, if its hashes are spread evenly.
    fn size(&self, span: &HashRange) -> RunSize {
        let SstInfo { object, entries, hashes: (first, last), .. } = &*self.info;
        if (span.first, span.last) == (*first, *last) {
            return RunSize { bytes: object.len, entries: *entries };
        }
        let (own, all) = (u128::from(span.last - span.first) + 1, u128::from(last - first) + 1);
        let share = |whole: u64| (u128::from(whole) * own).div_ceil(all) as u64;
        RunSize { bytes: share(object.len), entries: share(*entries) }
    }
}

/// The sorted runs of a task.
#[derive(Default)]
pub(crate) struct LsmTree {
    /// A free slot is used again.
    files: Vec<Option<SstFile>>,
    /// The oldest first.
    runs: Vec<SortedRun>,
    last_id: u64,
    /// Counts the changes of the spans.
    revision: u64,
    pub(crate) budget: IndexBudget,
    /// Its SST files may have pages, so earlier releases must refuse its manifest.
    pub(crate) has_pages: bool,
    /// The same for entries that share their keys.
    shares_keys: bool,
    /// The bytes of the SST files of the last manifest that have been replaced since.
    replaced_bytes: u64,
    /// Bytes of memory, without the contents of SST files.
    bytes: usize,
    /// The timer entries up to these times have run.
    done: ByClock<i64>,
    /// No listed timer entry that is left is earlier.
    next_timers: ByClock<i64>,
}

impl LsmTree {
    /// No sorted runs. The timer entries up to these times have run.
    pub(crate) fn new(done: ByClock<i64>) -> Self {
        Self { done, next_timers: [i64::MAX; 2], ..Self::default() }
    }

    pub(crate) const fn count(&self) -> usize {
        self.runs.len()
    }

    pub(crate) const fn revision(&self) -> u64 {
        self.revision
    }

    pub(crate) fn size(&self) -> RunSize {
        self.runs.iter().map(|run| run.size).sum()
    }

    pub(crate) const fn allocated(&self) -> usize {
        self.bytes
    }

    /// The objects of all SST files.
    pub(crate) fn objects(&self) -> impl Iterator<Item = &ObjectRef> {
        self.files.iter().flatten().map(|file| &file.info.object)
    }

    fn file(&self, slot: usize) -> &SstFile {
        self.files[slot].as_ref().expect("invariant: an SST file stays while a span names it")
    }

    /// A name for a sorted run that has no SST file yet.
    pub(crate) const fn new_run(&mut self) -> RunId {
        self.last_id += 1;
        RunId(self.last_id)
    }

    fn index_of(&self, id: RunId) -> Option<usize> {
        self.runs.iter().position(|run| run.id == id)
    }

    fn insert(&mut self, info: SstInfo) -> usize {
        let slot = self.files.iter().position(Option::is_none).unwrap_or(self.files.len());
        self.files.resize_with(self.files.len().max(slot + 1), || None);
        self.files[slot] = Some(SstFile {
            hull: info.hashes,
            info: Arc::new(info),
            index: None,
            filter: None,
            is_unfiltered: false,
            content: None,
            cursors: [None, None],
            taken: [None; 2],
            is_listed: true,
        });
        slot
    }

    /// Adds an SST file of a flush to the newest sorted run. Gives what has to be stored.
    pub(crate) fn add(&mut self, id: RunId, name: String, file: NewSst) -> (SstHandle, Blob) {
        // Its timer entries are new, also those that sort before the ones that were taken.
        let added = self.add_at(id, self.runs.len(), name, file, [None; 2]);
        self.drop_unreferenced_files();
        added
    }

    /// Adds an SST file behind the others of its sorted run, which gets the index `at` if it is
    /// new. Until [`Self::on_stored`], the SST file is read from memory.
    /// [`Self::drop_unreferenced_files`] has to follow.
    fn add_at(
        &mut self,
        id: RunId,
        at: usize,
        name: String,
        written: NewSst,
        taken: TimerPosition,
    ) -> (SstHandle, Blob) {
        let NewSst { bytes, mut info, index, filter, shares_keys } = written;
        info.object.name = name;
        self.shares_keys |= shares_keys;
        let (first, last) = info.hashes;
        let (slot, content) = (self.insert(info), Blob::from(bytes));
        if let Some(file) = &mut self.files[slot] {
            (file.taken, file.is_listed) = (taken, false);
            (file.index, file.filter) = (Some(index), Some(filter));
            file.content = Some(content.clone());
        }
        let number = self.index_of(id).unwrap_or_else(|| {
            self.runs.insert(at, SortedRun::new(id));
            at
        });
        self.runs[number].spans.push(HashRange { file: slot, first, last });
        (SstHandle(Arc::clone(&self.file(slot).info)), content)
    }

    /// The store has confirmed an object.
    pub(crate) fn on_stored(&mut self, name: &str) {
        let files = self.files.iter_mut().flatten().filter(|file| file.content.is_some());
        files.filter(|file| file.info.object.name == name).for_each(|file| file.content = None);
    }

    /// A manifest names the present SST files.
    pub(crate) fn on_listed(&mut self) {
        self.files.iter_mut().flatten().for_each(|file| file.is_listed = true);
        self.replaced_bytes = 0;
    }

    /// Forgets all sorted runs, because the next one has every entry.
    pub(crate) fn clear(&mut self) {
        self.runs.clear();
        self.drop_unreferenced_files();
    }

    /// Follows each change of the spans: drops what no span names, and counts the rest.
    pub(crate) fn drop_unreferenced_files(&mut self) {
        self.revision += 1;
        self.runs.retain(|run| !run.spans.is_empty());
        let mut hulls: Vec<Option<(u64, u64)>> = alloc::vec![None; self.files.len()];
        for index in 0..self.runs.len() {
            let spans = &self.runs[index].spans;
            for span in spans {
                let (first, last) = hulls[span.file].unwrap_or((span.first, span.last));
                hulls[span.file] = Some((first.min(span.first), last.max(span.last)));
            }
            self.runs[index].size = spans.iter().map(|it| self.file(it.file).size(it)).sum();
        }
        for (slot, hull) in self.files.iter_mut().zip(hulls) {
            match (&mut *slot, hull) {
                (Some(file), Some(hull)) => file.hull = hull,
                _ => {
                    let listed = slot.take().filter(|file| file.is_listed);
                    let bytes = listed.map_or(0, |file| file.info.object.len);
                    self.replaced_bytes = self.replaced_bytes.saturating_add(bytes);
                }
            }
        }
        self.enforce_budget();
    }
}
