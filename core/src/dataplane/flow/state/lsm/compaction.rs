//! Size-tiered compaction: makes one sorted run of several that are neighbours in age.
//!
//! A compaction goes up through the hashes. Each SST file that it completes replaces its hashes in
//! the sorted runs that it reads, so a crash loses little, and little more space is needed.

use alloc::string::String;
use alloc::vec::Vec;

use super::entry::{LsmEntry, RawEntry, for_each_key};
use super::read::SstRead;
use super::sst::{NewSst, SstHandle, SstLengths, SstWriter};
use super::{LsmTree, RunId, RunSize};
use crate::api::record::Malformed;
use crate::request::Blob;

/// With those that are being compacted, a task has at most this many times
/// [`CompactionPolicy::most`] sorted runs. Only one that is restarted again and again before its
/// compactions end comes near that.
const RUNS_TIMES_MAX: usize = 4;
/// In one epoch, large compactions replace about this fraction of the last manifest's bytes. The
/// store keeps these for two more epochs, so a fast disk would otherwise get the state three times.
const REPLACED_PER_EPOCH: u64 = 4;

/// When sorted runs are compacted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CompactionPolicy {
    /// The fewest sorted runs of a compaction that leaves out the oldest one.
    pub(crate) fewest: usize,
    /// If more sorted runs wait for a compaction, compaction comes before records.
    pub(crate) most: usize,
}

impl CompactionPolicy {
    /// With more sorted runs than this, compactions are falling behind.
    pub(crate) const fn slowdown_trigger(self) -> usize {
        3 * self.most / 4
    }
}

/// A compaction that is under way.
pub(crate) struct Compaction {
    inputs: Vec<RunId>,
    output: RunId,
    /// It reads the oldest sorted run, so nothing is left that a tombstone would have to hide.
    pub(crate) has_oldest: bool,
    /// What its inputs had when it began.
    pub(crate) bytes: u64,
    /// The next hash to read; none after the last one.
    next: Option<u64>,
    writer: SstWriter,
}

/// Makes one value of a value and of what was added to it.
pub(crate) type MergeFn<'a> = &'a dyn Fn(&[LsmEntry<'_>], &mut Vec<u8>) -> Result<(), Malformed>;

impl LsmTree {
    /// True if the newer sorted runs have this percentage of the bytes or entries of the oldest
    /// one.
    pub(crate) fn has_changed_by(&self, percent: u64) -> bool {
        let Some((oldest, newer)) = self.runs.split_first() else { return false };
        let (oldest, newer): (_, RunSize) = (oldest.size, newer.iter().map(|it| it.size).sum());
        let is_much = |newer: u64, oldest: u64| {
            u128::from(newer) * 100 >= u128::from(oldest) * u128::from(percent)
        };
        self.count() > 1
            && (is_much(newer.bytes, oldest.bytes) || is_much(newer.entries, oldest.entries))
    }

    /// The index of the oldest sorted run that is newer than all of these compactions.
    fn first_free<'a>(&self, running: impl Iterator<Item = &'a Compaction> + Clone) -> usize {
        let is_used = |id| running.clone().any(|it| it.output == id || it.inputs.contains(&id));
        self.runs.iter().rposition(|it| is_used(it.id)).map_or(0, |index| index + 1)
    }

    /// True if records have to wait for compactions: a write stall. The inputs of a compaction do
    /// not count, because they stay until it ends, which takes as long as the state is large.
    pub(crate) fn stalls_writes<'a>(
        &self,
        running: impl Iterator<Item = &'a Compaction> + Clone,
        CompactionPolicy { most, .. }: CompactionPolicy,
    ) -> bool {
        self.count() > RUNS_TIMES_MAX * most
            || self.count() > most && self.count() - self.first_free(running) > most
    }

    /// True if a compaction waits for the next manifest, to save space. Small ones continue, and so
    /// do all if there are many sorted runs.
    pub(crate) fn defers(&self, compaction: &Compaction, rules: CompactionPolicy) -> bool {
        let allowance = self.size().bytes / REPLACED_PER_EPOCH;
        self.replaced_bytes.min(compaction.bytes) > allowance
            && self.count() <= rules.slowdown_trigger()
    }

    /// The compaction that is due beside those that run. If `wants_all`, it reads all sorted runs,
    /// and the others have to end.
    pub(crate) fn next_compaction<'a>(
        &mut self,
        mut running: impl Iterator<Item = &'a Compaction> + Clone,
        rules: CompactionPolicy,
        wants_all: bool,
    ) -> Option<Compaction> {
        let free = self.first_free(running.clone());
        let takes_all = wants_all && self.count() > 0 && !running.any(|it| it.has_oldest);
        let first = if takes_all { 0 } else { self.first_of_compaction(free.max(1), rules)? };
        Some(Compaction {
            inputs: self.runs[first..].iter().map(|run| run.id).collect(),
            output: self.new_run(),
            has_oldest: first == 0,
            bytes: self.runs[first..].iter().map(|it| it.size).sum::<RunSize>().bytes,
            next: Some(0),
            writer: SstWriter::default(),
        })
    }

    /// The oldest sorted run from `free` on that is at most half as large as all newer ones. So an
    /// entry is written again only when the size of its sorted run triples.
    fn first_of_compaction(&self, free: usize, rules: CompactionPolicy) -> Option<usize> {
        let newer = |index: usize| self.runs[index + 1..].iter().map(|it| it.size).sum::<RunSize>();
        let mut indexes = free..(self.count() + 1).saturating_sub(rules.fewest);
        // The inputs of other compactions do not count: each flush would rewrite the last result.
        let is_crowded = self.count().saturating_sub(free) > rules.slowdown_trigger();
        let crowded = is_crowded.then(|| self.count().saturating_sub(rules.fewest).max(free));
        indexes.find(|index| self.runs[*index].size.bytes <= newer(*index).bytes / 2).or(crowded)
    }
}

impl Compaction {
    /// The next read; none if all entries have been read.
    pub(crate) fn read(&self, tree: &LsmTree, bytes: u64) -> Option<SstRead> {
        Some(tree.read_range(Some(&self.inputs), (self.next?, u64::MAX), bytes))
    }

    /// Takes all entries of the hashes up to `last`.
    pub(crate) fn add_entries(
        &mut self,
        entries: &[RawEntry<'_>],
        last: u64,
        drops_tombstones: bool,
        fold: MergeFn<'_>,
        lengths: SstLengths,
    ) -> Result<(), Malformed> {
        let writer = &mut self.writer;
        let mut value = Vec::new();
        for_each_key(entries, &mut |of_key| {
            match of_key {
                [only] if only.is_tombstone() && drops_tombstones => {}
                [first, .., newest] if !first.is_growth() => {
                    value.clear();
                    fold(of_key, &mut value)?;
                    writer.put(&LsmEntry { flag: first.flag, value: &value, ..*newest }, lengths);
                }
                _ => of_key.iter().for_each(|entry| writer.put(entry, lengths)),
            }
            Ok(())
        })?;
        self.next = last.checked_add(1);
        Ok(())
    }

    pub(crate) const fn has_ended(&self) -> bool {
        self.next.is_none()
    }

    pub(crate) fn allocated(&self) -> usize {
        self.writer.allocated()
    }

    /// Puts the next SST file in place of what it was made of, if it is complete. Gives what has to
    /// be stored.
    pub(crate) fn complete_sst(
        &mut self,
        tree: &mut LsmTree,
        lengths: SstLengths,
        name: impl FnOnce() -> String,
    ) -> Option<(SstHandle, Blob)> {
        if !self.has_ended() && !self.writer.is_full(lengths) {
            return None;
        }
        let index = tree.runs.iter().position(|run| self.inputs.contains(&run.id));
        let add = |file: NewSst| {
            let index = index.expect("invariant: its entries are still in the inputs");
            let taken = tree.taken_from(&self.inputs, file.info.hashes.1);
            tree.add_at(self.output, index, name(), file, taken)
        };
        let stored = self.writer.finish(self.has_oldest, lengths).map(add);
        for run in tree.runs.iter_mut().filter(|run| self.inputs.contains(&run.id)) {
            run.spans.retain_mut(|span| {
                span.first = span.first.max(self.next.unwrap_or_default());
                self.next.is_some() && span.first <= span.last
            });
        }
        tree.drop_unreferenced_files();
        stored
    }
}
