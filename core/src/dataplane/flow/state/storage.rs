//! Where the entries of a keyed store lie: in a [`Table`], or by window in
//! [`PaneTables`](super::panes::PaneTables).

use alloc::vec::Vec;
use core::ops::Range;

use super::snapshot::SnapshotWriter;
use super::table::{EntryId, Table};
use crate::api::key::Key;
use crate::api::record::Record;
use crate::api::state::State;
use crate::id::Epoch;

/// What the keyed store needs of its entries to save them, wake them and undo changes.
/// Methods without a comment are described at [`Table`].
pub(crate) trait EntryStorage: Send {
    type Key: Key;
    type Value: State;

    /// True if its entries are not in its table, unless the state is in an LSM tree.
    const HAS_WINDOW_TABLES: bool = false;

    fn new(groups: Range<u32>, total_groups: u32) -> Self;
    fn len(&self) -> usize;
    /// True if a slot has a value. It may be one from before an eviction.
    fn has(&self, id: EntryId) -> bool;
    /// All slots, also those without a value.
    fn ids(&self) -> impl Iterator<Item = EntryId>;
    fn key(&self, id: EntryId) -> <Self::Key as Record>::View<'_>;
    fn key_group(&self, id: EntryId) -> u32;
    fn value(&self, id: EntryId) -> Option<&Self::Value>;
    fn value_mut(&mut self, id: EntryId) -> Option<&mut Self::Value>;
    /// Removes an entry and gives its value. Its key can still be read.
    fn take(&mut self, id: EntryId) -> Option<Self::Value>;
    fn put_back(&mut self, id: EntryId, value: Self::Value);
    fn note_heap(&mut self, id: EntryId, before: usize, now: usize);

    /// The table into which the objects of the restored epoch are read. It has all entries while
    /// the state is in an LSM tree.
    fn table(&mut self) -> &mut Table<Self::Key, Self::Value>;
    /// Its table has the entries from now on, after [`Self::take_from_window_tables`] has given
    /// them all.
    fn begin_lsm(&mut self) {}
    /// Removes an entry that is not in the table, and puts its encoded key into `key`.
    fn take_from_window_tables(&mut self, _key: &mut Vec<u8>) -> Option<Self::Value> {
        None
    }
    /// Snapshots have the entries again, from this epoch on.
    fn end_lsm(&mut self, epoch: Epoch);
    /// Takes over what was restored, if it has not done so before.
    fn start(&mut self) {}
    fn continues_chain(&self) -> bool;
    fn begin_snapshot(&mut self, epoch: Epoch, base: Option<Epoch>);
    fn write_snapshot(&mut self, section: &str, entries: usize, out: &mut SnapshotWriter) -> bool;
    fn committed(&mut self, epoch: Epoch);
    fn allocated(&self) -> usize;
}

impl<K: Key, V: State> EntryStorage for Table<K, V> {
    type Key = K;
    type Value = V;

    fn new(groups: Range<u32>, total_groups: u32) -> Self {
        Self::new(groups, total_groups)
    }

    fn len(&self) -> usize {
        Self::len(self)
    }

    #[inline(always)]
    fn has(&self, id: EntryId) -> bool {
        let group = self.groups.get(id.group.wrapping_sub(self.first) as usize);
        group.is_some_and(|group| id.index < group.used_entries())
            && Self::value(self, id).is_some()
    }

    fn ids(&self) -> impl Iterator<Item = EntryId> {
        let groups = self.groups().zip(&self.groups);
        groups.flat_map(|(group, it)| {
            (0..it.used_entries()).map(move |index| EntryId { group, index })
        })
    }

    fn key(&self, id: EntryId) -> K::View<'_> {
        Self::key(self, id)
    }

    fn key_group(&self, id: EntryId) -> u32 {
        id.group
    }

    #[inline(always)]
    fn value(&self, id: EntryId) -> Option<&V> {
        Self::value(self, id)
    }

    #[inline(always)]
    fn value_mut(&mut self, id: EntryId) -> Option<&mut V> {
        Self::value_mut(self, id)
    }

    fn take(&mut self, id: EntryId) -> Option<V> {
        self.remove_id(id)
    }

    fn put_back(&mut self, id: EntryId, value: V) {
        Self::put_back(self, id, value);
    }

    fn note_heap(&mut self, id: EntryId, before: usize, now: usize) {
        Self::note_heap(self, id, before, now);
    }

    fn table(&mut self) -> &mut Self {
        self
    }

    fn end_lsm(&mut self, epoch: Epoch) {
        self.epochs.set_open(epoch);
    }

    fn continues_chain(&self) -> bool {
        Self::continues_chain(self)
    }

    fn begin_snapshot(&mut self, epoch: Epoch, base: Option<Epoch>) {
        Self::begin_snapshot(self, epoch, base);
    }

    fn write_snapshot(&mut self, section: &str, entries: usize, out: &mut SnapshotWriter) -> bool {
        Self::write_snapshot(self, section, entries, out)
    }

    fn committed(&mut self, epoch: Epoch) {
        Self::committed(self, epoch);
    }

    fn allocated(&self) -> usize {
        Self::allocated(self)
    }
}
