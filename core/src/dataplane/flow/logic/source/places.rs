//! Which record of its partition a source is reading.

use alloc::vec::Vec;

/// Knows which record of its partition the source is reading, for messages.
#[derive(Debug, Default)]
pub(super) struct RecordLocator {
    /// How many records of each partition were read; none if it was not read from its beginning.
    read: Vec<Option<u64>>,
    /// The partition that is being read, and the number of records of all partitions before.
    current: Option<(u32, u64)>,
}

impl RecordLocator {
    pub(super) fn add(&mut self, from_beginning: bool) {
        self.read.push(from_beginning.then_some(0));
    }

    /// Another partition has this number now, and its reader may not begin at its first record.
    pub(super) fn restart(&mut self, partition: usize) {
        if self.current.is_some_and(|(current, _)| current as usize == partition) {
            self.current = None;
        }
        if let Some(read) = self.read.get_mut(partition) {
            *read = None;
        }
    }

    /// The next records are of this partition. `records` were read before, of all partitions.
    pub(super) fn enter(&mut self, partition: u32, records: u64) {
        let read = self.number(records);
        // A source can name a partition that it does not have: that costs only the number.
        if let Some((before, _)) = self.current.replace((partition, records))
            && let Some(place) = self.read.get_mut(before as usize)
        {
            *place = read;
        }
    }

    /// The number of the last record in its partition, from 1, after `records` of all partitions.
    pub(super) fn number(&self, records: u64) -> Option<u64> {
        let (partition, before) = self.current?;
        self.read.get(partition as usize).copied()?.map(|read| read + records - before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_numbered_in_its_partition() {
        let mut places = RecordLocator::default();
        [true, true, false].into_iter().for_each(|fresh| places.add(fresh));
        places.enter(0, 0);
        assert_eq!(places.number(3), Some(3));
        places.enter(1, 3);
        assert_eq!(places.number(4), Some(1));
        places.enter(2, 4);
        assert_eq!(places.number(5), None, "the number of earlier records is unknown");
        places.enter(0, 6);
        assert_eq!(places.number(7), Some(4));
        places.enter(9, 7);
        assert_eq!(places.number(8), None, "there is no such partition");
        places.enter(1, 8);
        assert_eq!(places.number(9), Some(2));
    }
}
