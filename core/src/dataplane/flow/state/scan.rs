//! Epochs of a table: the scan of a snapshot between writes, and when tombstones are freed.

use alloc::vec::Vec;
use core::{fmt, mem};

use super::epochs::ScanNeeds;
use super::group::{CHUNK, OldValue, WriteStamp};
use super::snapshot::SnapshotWriter;
use super::table::Table;
use crate::api::key::Key;
use crate::api::state::State;
use crate::id::Epoch;

/// Tombstones that one commit frees at most; later writes and snapshots free the rest.
const SWEPT_BY_COMMIT: usize = 1_024;
/// An entry that writes more than this to a snapshot counts as several, since it takes longer.
pub(super) const ENTRY_BYTES: usize = 128;

/// A snapshot that is being written: everything before `group` and `chunk` is done.
pub(super) struct SnapshotScan<V> {
    pub(super) wanted: ScanNeeds,
    /// An interrupted flush has not reached the groups from this one on, so they have its base.
    pub(super) unreached: Option<(usize, Option<WriteStamp>)>,
    pub(super) group: usize,
    chunk: usize,
    begun: bool,
    /// What entries held that were written since the barrier, by group, in the order of the writes.
    /// Each value names the next one of its chunk: a list for each chunk would cost an allocation
    /// for every few values, and a large group takes too long to sort. It ends at the last group
    /// that has any.
    kept: Vec<OldValues<V>>,
    /// Bytes of memory of the values in `kept`.
    bytes: usize,
    /// The bytes that these values may hold on the heap. Without a limit, they are not counted.
    copied_max: Option<usize>,
    copied: usize,
}

/// The old values of a group.
struct OldValues<V> {
    values: Vec<OldValue<V>>,
    /// Their part of [`SnapshotScan::copied`].
    copied: usize,
}

impl<V> fmt::Debug for SnapshotScan<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan")
            .field("wanted", &self.wanted)
            .field("group", &self.group)
            .field("chunk", &self.chunk)
            .finish_non_exhaustive()
    }
}

impl<V: State> SnapshotScan<V> {
    pub(super) const fn new(wanted: ScanNeeds) -> Self {
        Self {
            wanted,
            unreached: None,
            group: 0,
            chunk: 0,
            begun: false,
            kept: Vec::new(),
            bytes: 0,
            copied_max: None,
            copied: 0,
        }
    }

    /// What the scan still needs of an entry, unless it has passed it.
    pub(super) fn still_wanted(&self, at: usize, index: u32) -> Option<ScanNeeds> {
        let ahead = (at, index as usize / CHUNK) >= (self.group, self.chunk);
        ahead.then(|| self.wanted_of(at))
    }

    /// What the scan has to write of a group.
    pub(super) fn wanted_of(&self, at: usize) -> ScanNeeds {
        match self.unreached {
            Some((first, base)) if at >= first => ScanNeeds { base, ..self.wanted },
            _ => self.wanted,
        }
    }

    /// Keeps what an entry of a group held until the scan has written it. `first` says where the
    /// first old value of the same chunk is.
    pub(super) fn keep_old_value(&mut self, at: usize, mut kept: OldValue<V>, first: &mut u32) {
        if at >= self.kept.len() {
            self.kept.resize_with(at + 1, || OldValues { values: Vec::new(), copied: 0 });
        }
        let OldValues { values: group, copied } = &mut self.kept[at];
        let before = group.capacity();
        kept.next = mem::replace(first, group.len() as u32);
        if self.copied_max.is_some() {
            let bytes = kept.heap_bytes();
            *copied += bytes;
            self.copied += bytes;
        }
        group.push(kept);
        self.bytes += (group.capacity() - before) * size_of::<OldValue<V>>();
    }

    /// Bytes of memory in use.
    pub(super) const fn allocated(&self) -> usize {
        self.bytes + self.kept.capacity() * size_of::<OldValues<V>>()
    }

    /// The old values of the group that is being written.
    pub(super) fn old_values(&self) -> &[OldValue<V>] {
        self.kept.get(self.group).map_or(&[], |it| &it.values)
    }

    #[inline]
    pub(super) fn next_group(&mut self) {
        if let Some(written) = self.kept.get_mut(self.group).filter(|it| !it.values.is_empty()) {
            self.copied -= mem::take(&mut written.copied);
            self.bytes -= mem::take(&mut written.values).capacity() * size_of::<OldValue<V>>();
        }
        self.group += 1;
        self.chunk = 0;
    }

    /// Counts again what [`Self::allocated`] says.
    #[cfg(test)]
    pub(super) fn recount_bytes(&self) -> usize {
        let kept: usize = self.kept.iter().map(|it| it.values.capacity()).sum();
        kept * size_of::<OldValue<V>>() + self.kept.capacity() * size_of::<OldValues<V>>()
    }
}

impl<K: Key, V: State> Table<K, V> {
    /// The barrier of `epoch`: later writes belong to a later epoch. A scan begins for everything
    /// that has changed since `base`, or for all entries if there is no base.
    ///
    /// Gives the base that is in effect. That is `base`, unless tombstones since then have been
    /// freed, which happens when [`Self::committed`] has named a later epoch and a snapshot
    /// relative to that one was begun. Then there is no base and the snapshot is a full one, which
    /// can follow any chain, since it replaces all that was before it.
    ///
    /// # Panics
    /// If a scan is active, or `epoch` has ended before.
    pub fn begin_snapshot(&mut self, epoch: Epoch, base: Option<Epoch>) -> Option<Epoch> {
        assert!(self.scan.is_none(), "one snapshot at a time");
        let wanted = self.epochs.end_epoch(epoch, base);
        self.scan = Some(SnapshotScan::new(wanted));
        self.sweep.1 = self.groups.len();
        wanted.base.map(|base| self.epochs.epoch(base))
    }

    /// Limits the heap memory of the values that are copied on write during the active scan.
    pub(super) fn limit_copies(&mut self, bytes: usize) {
        self.scan.iter_mut().for_each(|scan| scan.copied_max = Some(bytes));
    }

    /// True while they take more.
    #[inline(always)]
    pub(super) fn exceeds_copy_limit(&self) -> bool {
        mem::needs_drop::<V>()
            && self
                .scan
                .as_ref()
                .is_some_and(|it| it.copied_max.is_some_and(|most| it.copied > most))
    }

    /// Writes the next part of the snapshot to the section `section`. It looks at about
    /// `budget_entries` entries, or at fewer if they are long. True if the snapshot is complete;
    /// then the scan has ended.
    ///
    /// The sections of one object are written one after the other, each in as many parts as it
    /// needs.
    ///
    /// # Panics
    /// If no snapshot was begun, or the object has another section of this name.
    pub fn write_snapshot(
        &mut self,
        section: &str,
        budget_entries: usize,
        out: &mut SnapshotWriter,
    ) -> bool {
        let mut scan = self.scan.take().expect("invariant: a snapshot was begun");
        if !scan.begun {
            scan.begun = true;
            let head = self.epochs.section_head(section, scan.wanted, self.groups(), self.total);
            out.begin_section::<K, V>(head);
        }
        let mut left = budget_entries;
        while left > 0 && scan.group < self.groups.len() {
            let group = &self.groups[scan.group];
            if !scan.wanted.may_have_change(group.stamp) || scan.chunk == group.chunk_count() {
                scan.next_group();
                left -= 1;
                continue;
            }
            if group.chunk_touched(scan.chunk, scan.wanted) {
                let number = self.first + scan.group as u32;
                let kept = scan.old_values();
                let before = out.len();
                self.change_group(scan.group, |group| {
                    group.scan_chunk(scan.chunk, scan.wanted, kept, |key, arena, change| {
                        out.append_entry::<K, V>(number, key, arena, change);
                    });
                });
                left = left.saturating_sub(CHUNK.max((out.len() - before) / ENTRY_BYTES));
            } else {
                left -= 1;
            }
            scan.chunk += 1;
        }
        out.update_checksum();
        self.sweep_groups(budget_entries / 4);
        if scan.group < self.groups.len() {
            self.scan = Some(scan);
            return false;
        }
        out.end_section();
        true
    }

    /// Ends the active snapshot without completing it, if there is one. The next snapshot has its
    /// changes too, since its base is an earlier epoch.
    pub(crate) fn abort_snapshot(&mut self) {
        self.scan = None;
    }

    /// The record of `epoch` is in the commit log. Later snapshots do not need the tombstones up to
    /// there, so they are freed, a few at a time.
    pub fn committed(&mut self, epoch: Epoch) {
        self.epochs.commit(epoch);
        self.sweep.1 = self.groups.len();
        self.sweep_groups(SWEPT_BY_COMMIT);
    }

    /// Frees some of the tombstones of a group that are not needed any more.
    pub(super) fn reclaim_tombstones(&mut self, at: usize, budget: usize) -> usize {
        let limit = self.epochs.tombstone_limit();
        let (done, newest) = self.change_group(at, |group| group.reclaim_tombstones(limit, budget));
        self.epochs.forgotten = self.epochs.forgotten.max(newest);
        done
    }

    fn sweep_groups(&mut self, budget: usize) {
        let mut left = budget;
        let (mut at, mut groups) = self.sweep;
        while self.has_removed && left > 0 && groups > 0 {
            // Each epoch sweeps all groups twice, and in a short one few have anything to free.
            if self.groups[at].has_tombstones() {
                left -= self.reclaim_tombstones(at, left);
            }
            if left > 0 {
                at = if at + 1 == self.groups.len() { 0 } else { at + 1 };
                groups -= 1;
            }
        }
        self.sweep = (at, groups);
    }
}
