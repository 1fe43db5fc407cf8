//! The sizes by which a task with a large state decides. They follow from its share of the memory.

use crate::common::fault::{Faults, Rare};
use crate::common::limits::{
    KEYS_PER_LOAD, LSM_FROM_BYTES, SORTED_RUNS_MAX, SST_BLOCK_BYTES, SST_BYTES_MAX, SST_BYTES_MIN,
};
use crate::dataplane::flow::state::lsm::{CompactionPolicy, IndexBudget, RunSize, SstLengths};
use crate::dataplane::flow::state::pages::Paging;

/// An SST file has this fraction of the task's memory. Up to seven are in memory: those that a
/// flush and three compactions build, and those that the store has not confirmed.
const SSTS_IN_SHARE: usize = 32;
/// A compaction makes its SST files longer rather than write more than this many. Each SST file
/// costs memory, and time whenever the sorted runs change.
const SSTS_PER_COMPACTION: u64 = 512;
/// They are at most this many times as long as usual.
const SST_TIMES_MAX: usize = 4;
/// The filters and the indexes of the SST files take at most these fractions of the task's memory.
const FILTERS_IN_SHARE: usize = 3;
const INDEXES_IN_SHARE: usize = 8;
/// The most timer entries of a backlog that records wait for.
const TIMERS_PER_TURN: usize = 512;
/// This many timer entries of event time run before the input gets a turn. That takes a few
/// milliseconds, and their watermark is not delayed.
const UNINTERRUPTED_TIMERS: usize = 2_048;
/// SST files that the store has not confirmed, before flushes and compactions wait.
const UNSTORED_SSTS: usize = 3;
/// The most bytes that a compaction or a pass takes in one step.
const RANGE_BYTES_MAX: usize = 1 << 20;
/// The most bytes of one load, unless a single key needs more.
const LOAD_BYTES_MAX: usize = 16 << 20;
/// Entries that a flush writes or a sweep moves in one step, which then takes a few milliseconds.
const ENTRIES_PER_SLICE: usize = 4_096;
/// To load a larger collection takes longer than to read a page of it while the thread waits.
const KEY_BYTES_MAX: usize = 3 << 10;
const KEY_ENTRIES_MAX: usize = 32;
/// The end of a list is written with each flush until it has this length, and then once more.
const PAGE_BYTES: usize = 2 << 10;
/// A shorter key is repeated: that costs little.
const SHARED_KEY_BYTES_MIN: usize = 24;

#[derive(Clone, Copy, Debug)]
pub(super) struct LsmLimits {
    /// `share` and `lsm_from` count entries instead of bytes. The states of a simulator are
    /// smaller than its empty tables.
    pub(super) counts_entries: bool,
    /// The memory of the task's state. Buffers for reads and writes take up to a quarter more.
    pub(super) share: usize,
    /// A state of this size changes to an LSM tree although it fits, so that it starts at once.
    pub(super) lsm_from: usize,
    /// With everything in memory, compaction only shortens the next start. It begins at this number
    /// of sorted runs.
    pub(super) compacts_whole_from: usize,
    pub(super) compaction: CompactionPolicy,
    pub(super) lengths: SstLengths,
    pub(super) budget: IndexBudget,
    pub(super) paging: Paging,
    pub(super) unstored_bytes: usize,
    pub(super) range_bytes: u64,
    pub(super) load_bytes: u64,
    pub(super) load_keys: usize,
    pub(super) timers_per_turn: usize,
    pub(super) uninterrupted_timers: usize,
    /// Entries that a flush or a sweep looks at in one step.
    pub(super) slice: usize,
}

impl LsmLimits {
    pub(super) fn new<F: Faults>() -> Self {
        let tiny = |share: usize, lsm_from, block| Self {
            counts_entries: true,
            share,
            lsm_from,
            compacts_whole_from: 4,
            compaction: CompactionPolicy { fewest: 2, most: 8 },
            lengths: SstLengths { file: 300 * block, block, shared_key: SHARED_KEY_BYTES_MIN },
            budget: IndexBudget::default(),
            paging: Paging {
                key_bytes: 24,
                key_entries: 1,
                page_bytes: 16,
                step_bytes: 100 * block,
            },
            unstored_bytes: 2_000 * block,
            range_bytes: 300 * block as u64,
            load_bytes: 1_000 * block as u64,
            load_keys: (share / 2).min(KEYS_PER_LOAD),
            timers_per_turn: (share / 5).clamp(3, TIMERS_PER_TURN),
            uninterrupted_timers: 1,
            slice: 3 + block / 10,
        };
        let mut sparse =
            Self { budget: IndexBudget { filters: 256, indexes: 256 }, ..tiny(24, 8, 1) };
        sparse.lengths.shared_key = 2;
        // The first has memory for three keys: each counts as present, and with its entry.
        let rare = [tiny(6, 6, 1), sparse, tiny(100, 20, 100), tiny(usize::MAX, 1, 20)];
        F::choose(Rare::Layers, Self::of_share(usize::MAX), &rare)
    }

    /// Those of a task whose state may take this many bytes.
    pub(super) fn of_share(share: usize) -> Self {
        let file = (share / SSTS_IN_SHARE).clamp(SST_BYTES_MIN, SST_BYTES_MAX);
        Self {
            counts_entries: false,
            share,
            lsm_from: LSM_FROM_BYTES,
            compacts_whole_from: 12,
            compaction: CompactionPolicy { fewest: 4, most: SORTED_RUNS_MAX },
            lengths: SstLengths { file, block: SST_BLOCK_BYTES, shared_key: SHARED_KEY_BYTES_MIN },
            budget: IndexBudget {
                filters: share / FILTERS_IN_SHARE,
                indexes: share / INDEXES_IN_SHARE,
            },
            paging: Paging {
                key_bytes: KEY_BYTES_MAX,
                key_entries: KEY_ENTRIES_MAX,
                page_bytes: PAGE_BYTES,
                step_bytes: file,
            },
            unstored_bytes: UNSTORED_SSTS * file,
            range_bytes: (file / 2).min(RANGE_BYTES_MAX) as u64,
            load_bytes: file.min(LOAD_BYTES_MAX) as u64,
            load_keys: KEYS_PER_LOAD,
            timers_per_turn: TIMERS_PER_TURN,
            uninterrupted_timers: UNINTERRUPTED_TIMERS,
            slice: ENTRIES_PER_SLICE,
        }
    }

    /// Each page costs a read of its own, mostly from the page cache, and short blocks make that
    /// cheaper. They need larger indexes, so they end when the SST files take much memory.
    pub(super) const fn shorten_blocks(&mut self, bytes_of_ssts: usize) {
        if bytes_of_ssts < self.budget.indexes {
            self.lengths.block = SST_BLOCK_BYTES / 4;
        }
    }

    /// Those of the SST files that a compaction of this many bytes writes.
    pub(super) fn lengths_of_compaction(&self, bytes: u64) -> SstLengths {
        let longest = (SST_TIMES_MAX * self.lengths.file).min(SST_BYTES_MAX) as u64;
        let file = (bytes / SSTS_PER_COMPACTION).min(longest) as usize;
        SstLengths { file: file.max(self.lengths.file), ..self.lengths }
    }

    /// With more than this in memory, the task takes no records until it has evicted some keys.
    pub(super) const fn hard_limit(&self) -> usize {
        self.share.saturating_add(self.share / 8)
    }

    /// The memory for copy-on-write during a flush: what is free, and an eighth of the share.
    pub(super) fn copied_bytes(&self, used: usize) -> usize {
        (self.hard_limit() - used.min(self.share)).max(self.paging.step_bytes)
    }

    /// A stored size in the unit of `share`.
    pub(super) fn in_share_units(&self, size: RunSize) -> usize {
        usize::try_from(if self.counts_entries { size.entries } else { size.bytes })
            .unwrap_or(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_short_only_while_their_indexes_fit() {
        let block_with = |bytes_of_ssts| {
            let mut limits = LsmLimits::of_share(32 << 20);
            limits.shorten_blocks(bytes_of_ssts);
            limits.lengths_of_compaction(1 << 30).block
        };
        assert_eq!([0, 3 << 20, 4 << 20].map(block_with), [1_000, 1_000, 4_000]);
    }
}
