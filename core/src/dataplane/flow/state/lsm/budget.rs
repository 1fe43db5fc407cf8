//! Keeps the filters and indexes of the SST files within their memory, however large the state is.

use alloc::collections::BinaryHeap;

use super::sst::BlockIndex;
use super::timer_entries::TimerCursor;
use super::{LsmTree, SstFile};

/// The most bytes in memory of all filters, and of all indexes of entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexBudget {
    pub(crate) filters: usize,
    pub(crate) indexes: usize,
}

impl Default for IndexBudget {
    fn default() -> Self {
        Self { filters: usize::MAX, indexes: usize::MAX }
    }
}

impl SstFile {
    pub(super) fn filter_bytes(&self) -> usize {
        self.filter.as_ref().map_or(0, |filter| filter.bytes().len())
    }

    pub(super) fn index_bytes(&self) -> usize {
        self.index.as_ref().map_or(0, |index| index.entries.allocated())
    }

    fn allocated(&self) -> usize {
        size_of::<Self>()
            + self.filter_bytes()
            + self.index.as_ref().map_or(0, BlockIndex::allocated)
            + self.cursors.iter().flatten().map(TimerCursor::allocated).sum::<usize>()
    }
}

impl LsmTree {
    /// Applies a smaller budget at once.
    pub(crate) fn shrink_to(&mut self, budget: IndexBudget) {
        self.budget = budget;
        self.enforce_budget();
    }

    /// Follows each change of what is in memory.
    pub(super) fn enforce_budget(&mut self) {
        self.drop_filters();
        self.thin_indexes();
        self.bytes = self.sum_over_files(SstFile::allocated);
        self.find_next_timers();
    }

    pub(super) fn sum_over_files(&self, bytes: impl Fn(&SstFile) -> usize) -> usize {
        self.files.iter().flatten().map(bytes).sum()
    }

    /// The filters of the oldest sorted runs go first: they are the largest, and save the fewest
    /// reads.
    fn drop_filters(&mut self) {
        let mut bytes = self.sum_over_files(SstFile::filter_bytes);
        for span in self.runs.iter().flat_map(|run| &run.spans) {
            if bytes <= self.budget.filters {
                break;
            }
            if let Some(file) = &mut self.files[span.file] {
                bytes -= file.filter_bytes();
                (file.filter, file.is_unfiltered) = (None, true);
            }
        }
    }

    /// The largest indexes become sparser. A key then costs a longer read, but still only one.
    fn thin_indexes(&mut self) {
        let mut bytes = self.sum_over_files(SstFile::index_bytes);
        if bytes <= self.budget.indexes {
            return;
        }
        let files = self.files.iter().enumerate();
        let mut largest: BinaryHeap<(usize, usize)> =
            files.filter_map(|(slot, it)| Some((it.as_ref()?.index_bytes(), slot))).collect();
        while bytes > self.budget.indexes
            && let Some((before, slot)) = largest.pop()
            && let Some(index) = self.files[slot].as_mut().and_then(|it| it.index.as_mut())
        {
            let saved = index.entries.halve();
            bytes -= saved;
            largest.extend((saved > 0).then_some((before - saved, slot)));
        }
    }
}
