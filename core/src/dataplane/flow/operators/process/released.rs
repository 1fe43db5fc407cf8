//! Records that a process had kept in its state, and now wants to get again.
//!
//! Each gets a call of its own, so that a panic costs only that record. Those of a key keep the
//! order in which they came at first. Apart from that they come by their times, in turn with the
//! timers that are due. All have come before the task takes its next batch or barrier, so no
//! snapshot needs them.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::time::EventTime;

/// The time at which it is a record's turn, its encoded key, and its number.
type ReleaseOrder = (EventTime, Vec<u8>, u64);

/// These records, encoded, and their times.
#[derive(Default)]
pub(super) struct ReleasedRecords {
    records: BTreeMap<ReleaseOrder, (EventTime, Vec<u8>)>,
    next_number: u64,
}

impl ReleasedRecords {
    /// Adds records of a key, each with the number of its arrival and its time.
    pub(super) fn add(&mut self, key: &[u8], mut records: Vec<(u64, EventTime, Vec<u8>)>) {
        records.sort_unstable();
        let mut turn = EventTime::MIN;
        for (_, at, record) in records {
            turn = turn.max(at);
            self.records.insert((turn, key.to_vec(), self.next_number), (at, record));
            self.next_number += 1;
        }
    }

    /// The time at which it is the next record's turn.
    #[inline]
    pub(super) fn next_turn(&self) -> Option<EventTime> {
        self.records.first_key_value().map(|((turn, ..), _)| *turn)
    }

    /// Removes the next record, and puts its key into `key`.
    pub(super) fn pop(&mut self, key: &mut Vec<u8>) -> Option<(EventTime, Vec<u8>)> {
        let ((_, of_record, _), record) = self.records.pop_first()?;
        *key = of_record;
        Some(record)
    }
}
