//! The tables of an operator as a cache of its LSM tree: what a task needs of them, without their
//! types.

use alloc::string::String;
use alloc::vec::Vec;

use super::lazy_expiry::LazyExpiry;
use super::residents::{ResidentKeys, SweptGroup};
use super::{LsmEntry, RawEntry, UnsortedEntries};
use crate::api::key::{Key, KeyArena};
use crate::api::record::Malformed;
use crate::api::state::State;
use crate::common::fault::Fault;
use crate::dataplane::flow::state::SnapshotReader;
use crate::dataplane::flow::state::group::{EntryChange, EntrySlot, GroupTable};
use crate::dataplane::flow::state::pages::{Page, PageId, Pages};
use crate::dataplane::flow::state::scan::SnapshotScan;
use crate::dataplane::flow::state::table::{EntryId, Table};
use crate::id::Epoch;
use crate::time::EventTime;

/// The keyed store of an operator, as the task drives it while the state is in an LSM tree.
///
/// A *flush* writes what has changed since the flush before. Whatever moves or removes entries is
/// only called while the operator has nothing due up to the horizon, and no flush is under way.
#[allow(clippy::missing_errors_doc, reason = "an error is always a malformed entry")]
pub trait Cache {
    /// Which keys are in memory.
    fn residents(&mut self) -> &mut ResidentKeys;

    /// None unless a key was split.
    fn pages(&mut self) -> Option<&mut Pages>;

    /// The restored sorted runs may have pages.
    fn expect_pages(&mut self);

    /// Decodes a page, if the type of its records can have changed unnoticed.
    fn check_page(&self, name: &[u8], bytes: &[u8]) -> Result<(), Malformed>;

    /// How many of the next records may run during a backlog of timers, up to `most`.
    fn pass_backlog(&mut self, most: usize) -> usize;

    /// Some if keys expire without being loaded.
    fn lazy_expiry(&mut self) -> Option<&mut LazyExpiry>;

    /// Removes the keys that have expired lazily from what a compaction of all sorted runs has
    /// read.
    fn drop_expired(&self, entries: &mut Vec<RawEntry<'_>>) -> Result<(), Malformed>;

    /// Sets or removes a page whose hash is present, and returns what it was.
    fn replace_page(&mut self, id: &PageId, page: Option<Page>) -> Option<Page>;

    /// The event time of the task, and the latest one that was reached for any of its keys.
    fn event_times(&self) -> (EventTime, EventTime);

    /// Entries in memory.
    fn entries(&self) -> usize;

    /// The bytes that the values and pages with this hash take in memory, and their key as text.
    fn weigh(&mut self, hash: u64) -> (usize, String);

    /// True if the operator is much slower with an LSM tree, so that it takes one only if it must.
    fn is_slow_in_lsm(&self) -> bool;

    /// True if a restored object has other types than the operator.
    fn converts(&self) -> bool;

    /// True if keys may have something to emit at the end of the input.
    fn needs_last_pass(&self) -> bool;

    /// From now on, a snapshot has no entries, and flushes write them.
    fn begin_lsm(&mut self, bug: Option<Fault>);

    /// Moves up to this many entries to where flushes find them. Gives how many it has moved.
    fn move_entries(&mut self, most: usize) -> usize;

    /// All keys are in memory, and snapshots have their entries again from this epoch on.
    fn end_lsm(&mut self, epoch: Epoch);

    /// Begins a flush of all entries, or of the changed ones. What changes from here on belongs to
    /// the next one. It takes over the groups that the flush before has not reached, and then has
    /// to run to its end.
    fn begin_flush(&mut self, is_full: bool);

    /// A value that changes before this flush has written it is copied. While such copies hold more
    /// than this many bytes, the flush [stalls writes](Self::stalls_writes).
    fn limit_copies(&mut self, bytes: usize);

    /// True if records and timers have to wait until the flush has freed some copies.
    fn stalls_writes(&mut self) -> bool;

    /// Gives the next key group of the flush to `out`. Returns how many entries it has looked at;
    /// none after the last group.
    fn flush_group(&mut self, out: &mut UnsortedEntries) -> Option<usize>;

    /// Inserts all entries of hashes that have none in memory. If they were not written by this
    /// operator, `types` says what they are.
    fn load(
        &mut self,
        entries: &[RawEntry<'_>],
        types: Option<&SnapshotReader<'_>>,
    ) -> Result<(), Malformed>;

    /// Appends the value that the first entry has with what the others add to it.
    fn fold(&self, entries: &[LsmEntry<'_>], out: &mut Vec<u8>) -> Result<(), Malformed>;

    /// Evicts the unused keys of a group, as [`ResidentKeys::sweep`] decides.
    fn sweep(&mut self, group: usize, is_urgent: bool) -> SweptGroup;

    /// Drops all entries. Which keys count as present does not change.
    fn clear(&mut self);
}

impl<K: Key, V: State> Table<K, V> {
    pub(in crate::dataplane::flow::state) fn begin_flush(&mut self, is_full: bool) {
        let mut scan = SnapshotScan::new(self.epochs.flush(is_full));
        scan.unreached = self.scan.take().filter(|_| !is_full).map(|it| (it.group, it.wanted.base));
        self.scan = Some(scan);
    }

    /// Gives `each` what the flush needs of its next group. Returns how many entries that group
    /// has; none after the last one.
    pub(in crate::dataplane::flow::state) fn flush_group(
        &mut self,
        each: &mut dyn FnMut(&K::Stored, &KeyArena, EntryChange<&V>),
    ) -> Option<usize> {
        let mut scan = self.scan.take().filter(|scan| scan.group < self.groups.len())?;
        let (wanted, kept) = (scan.wanted_of(scan.group), scan.old_values());
        let seen = self.change_group(scan.group, |group| {
            if !wanted.may_have_change(group.stamp) {
                return 0;
            }
            for chunk in 0..group.chunk_count() {
                if group.chunk_touched(chunk, wanted) {
                    group.scan_chunk(chunk, wanted, kept, &mut *each);
                }
            }
            // The key stays present until the sorted run has its tombstone.
            group.reclaim_tombstones(wanted.epoch, usize::MAX);
            group.used_entries() as usize
        });
        scan.next_group();
        self.scan = Some(scan);
        Some(seen)
    }

    /// Inserts an entry that a sorted run has: it is neither changed nor new.
    pub(in crate::dataplane::flow::state) fn insert_stored(
        &mut self,
        hash: u64,
        key: &K::View<'_>,
        value: V,
    ) -> EntryId {
        let at = self.group_of_hash(hash);
        self.len += 1;
        let index = self.change_group(at, |group| group.insert(hash, key, value, 0));
        EntryId { group: self.first + at as u32, index }
    }

    /// Gives `each` the hash and the key of every entry of a group that has changed since the last
    /// flush. Returns how many entries the group has room for.
    pub(in crate::dataplane::flow::state) fn for_each_changed(
        &self,
        at: usize,
        each: &mut dyn FnMut(u64, &K::View<'_>),
    ) -> usize {
        let (group, open) = (&self.groups[at], self.epochs.open);
        for index in (0..group.used_entries()).filter(|_| group.stamp == open) {
            if let EntrySlot::Live { stamp, .. } | EntrySlot::Dead { stamp } = group.slot(index)
                && *stamp == open
            {
                each(group.stable_hash(index), &group.key(index));
            }
        }
        group.used_entries() as usize
    }

    /// Builds a group again with the entries that stay. This returns the memory of the
    /// others, but changes slots. `moved` gets each value with its slot before and afterwards; no
    /// place gets higher.
    pub(in crate::dataplane::flow::state) fn retain(
        &mut self,
        at: usize,
        stays: &dyn Fn(u64, &K::View<'_>) -> bool,
        moved: &mut dyn FnMut(&K::View<'_>, &V, EntryId, Option<EntryId>),
    ) {
        let (number, open, mut gone) = (self.first + at as u32, self.epochs.open, 0);
        let id = |index| EntryId { group: number, index };
        self.change_group(at, |group| {
            let mut old = core::mem::replace(group, GroupTable::new());
            let hash = |index| match old.slot(index) {
                EntrySlot::Free { .. } => None,
                EntrySlot::Dead { stamp } if *stamp != open => None,
                _ => Some(old.stable_hash(index)).filter(|hash| stays(*hash, &old.key(index))),
            };
            let hashes: Vec<Option<u64>> = (0..old.used_entries()).map(hash).collect();
            group.reserve_all(hashes.iter().flatten().count());
            for (index, hash) in (0..).zip(hashes) {
                let slot = core::mem::replace(old.slot_mut(index), EntrySlot::Dead { stamp: 0 });
                if let EntrySlot::Live { value, .. } = &slot {
                    moved(
                        &old.key(index),
                        value,
                        id(index),
                        hash.map(|_| id(group.used_entries())),
                    );
                    gone += usize::from(hash.is_none());
                }
                if let Some(hash) = hash {
                    group.adopt_entry(hash, &old.key(index), slot);
                }
            }
        });
        self.len -= gone;
    }

    /// Drops all entries, without tombstones.
    pub(in crate::dataplane::flow::state) fn drop_entries(&mut self) {
        for at in 0..self.groups.len() {
            if self.groups[at].used_entries() > 0 {
                self.change_group(at, |group| *group = GroupTable::new());
            }
        }
        self.len = 0;
    }
}
