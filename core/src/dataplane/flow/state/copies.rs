//! Copies of values that own memory, so that a panic can be undone without a copy for each record.

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;

use crate::api::record::Record;
use crate::api::state::State;
use crate::dataplane::flow::logic::Work;
use crate::dataplane::flow::state::EntryId;
use crate::time::EventTime;

/// Records whose copies are kept at a time. With more keys than that in one batch, some values are
/// copied more than once.
const RECORDS_MAX: usize = 64;
/// Copies that are kept however large they are. A record of sliding windows can change hundreds of
/// values.
const VALUES_MIN: usize = 64;
/// With more copies than that, the bytes of all of them.
const BYTES_MAX: usize = 4 << 20;

/// What some values were when the batch at hand first changed them.
///
/// A value that a panic has damaged is restored from its copy, by adding again the records that the
/// batch has added to it since. So a value costs one copy a batch, not one a record.
pub(super) struct UndoCopies<V> {
    /// By entry: where in the batch the record begins that changed the value first, and the value
    /// before that.
    values: BTreeMap<EntryId, (usize, V)>,
    /// The memory of these values.
    bytes: usize,
    /// The records that have copied some, and how many values there were after the last of them.
    records: (usize, usize),
    /// One of the values: often, record after record changes the same one.
    last: Option<EntryId>,
}

impl<V: State> UndoCopies<V> {
    /// True if a copy of a value may cost more than a few moves. All others are copied for each
    /// record, which is faster than to look up whether they have been.
    pub(super) const NEEDED: bool = core::mem::needs_drop::<V>();

    pub(super) const fn new() -> Self {
        Self { values: BTreeMap::new(), bytes: 0, records: (0, 0), last: None }
    }

    /// Another part of a batch begins, or another batch.
    #[inline(always)]
    pub(super) fn clear(&mut self) {
        if Self::NEEDED {
            self.values.clear();
            (self.bytes, self.records, self.last) = (0, (0, 0), None);
        }
    }

    /// Another record begins. The copies of values that one record changes are all kept.
    #[inline(always)]
    pub(super) fn begin_record(&mut self) {
        if Self::NEEDED && self.values.len() > self.records.1 {
            self.records = (self.records.0 + 1, self.values.len());
            let is_large = self.values.len() >= VALUES_MIN && self.bytes >= BYTES_MAX;
            if self.records.0 >= RECORDS_MAX || is_large {
                self.clear();
            }
        }
    }

    /// The record at `offset` is about to change a value.
    #[inline]
    pub(super) fn copy_before_change(&mut self, id: EntryId, offset: usize, value: &V) {
        if self.last.replace(id) != Some(id)
            && let Entry::Vacant(slot) = self.values.entry(id)
        {
            self.bytes += size_of::<V>() + value.heap_bytes();
            slot.insert((offset, value.clone()));
        }
    }

    /// The value as it was before the record at the cursor. `add` adds a record to the value if it
    /// belongs to it.
    ///
    /// # Panics
    /// If the value was not kept, or if `add` panics.
    pub(super) fn restore<T: Record>(
        &mut self,
        id: EntryId,
        work: &Work,
        mut add: impl FnMut(&mut V, EventTime, &T::View<'_>),
    ) -> V {
        self.last = None;
        let (offset, mut value) = self.values.remove(&id).expect("it was kept before its change");
        let mut reader = work.batch.reader(offset);
        while work.batch.len() - reader.remaining() < work.cursor {
            let record = reader.next::<T>().expect("the batch has been read up to the cursor");
            let (at, view) = record.expect("the cursor is in the batch");
            add(&mut value, at, &view);
        }
        // The record may run again, and panic again.
        self.values.insert(id, (work.cursor, value.clone()));
        value
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;

    use super::*;

    /// Copies values of this length for 200 records. They belong to this number of keys in turns,
    /// and each changes a number of values. Gives the most copies at a time, and the earliest
    /// record of those at the end.
    fn copied(len: usize, keys: usize, values: usize) -> (usize, usize) {
        let (mut copies, mut most) = (UndoCopies::<String>::new(), 0);
        let text = "x".repeat(len);
        for record in 0..200 {
            copies.begin_record();
            for value in 0..values {
                let index = (record % keys * values + value) as u32;
                copies.copy_before_change(EntryId { group: 0, index }, record, &text);
            }
            most = most.max(copies.values.len());
        }
        let first = copies.values.values().map(|(record, _)| *record).min();
        (most, first.expect("there are some"))
    }

    #[test]
    fn the_values_of_a_few_keys_are_copied_once_in_a_batch() {
        assert_eq!(copied(10, 63, 1), (63, 0));
        assert_eq!(copied(10, 63, 60), (63 * 60, 0), "each record is in 60 windows");
    }

    #[test]
    fn the_memory_of_copies_is_bounded() {
        assert_eq!(copied(10, 200, 1).0, 64);
        assert_eq!(copied(100_000, 63, 60).0, 120, "those of two records are enough");
    }
}
