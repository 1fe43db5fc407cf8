//! The records of a join that wait for partners.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use crate::api::record::{Malformed, Record, put_len, take, take_len};
use crate::api::state::State;
use crate::dataplane::flow::state::growth::EncodedValue;
use crate::time::EventTime;

/// The flag of a record that has met a partner. That of all others is 0.
const MET: u8 = 1;
/// Stands in the place of a flag if a mark follows instead of a record.
const MARK: u8 = 2;
/// Where the flag of a record is: behind its time.
const FLAG: usize = size_of::<EventTime>();

/// The records of one side, slice and key, encoded one behind the other. An append costs nothing
/// but its own bytes.
///
/// An epoch stores only what was added to a long list. So when the flag of a record changes that an
/// earlier epoch has stored, a mark with the number of this record is added to the list.
#[derive(Clone, Debug, Default)]
pub(crate) struct JoinBuffer(EncodedValue);

/// Where a record begins.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BufferOffset {
    /// How many records stand before it.
    number: usize,
    byte: usize,
}

/// A record that waits for partners.
pub(crate) struct BufferedRecord<'a> {
    pub(crate) at: EventTime,
    /// It needs no result of its own any more: it had a partner, or was emitted without one.
    pub(crate) met: bool,
    pub(crate) bytes: &'a [u8],
    pub(crate) position: BufferOffset,
    /// Where the next one begins.
    pub(crate) behind: BufferOffset,
}

/// What stands in the list.
enum BufferEntry<'a> {
    Record {
        at: EventTime,
        met: bool,
        bytes: &'a [u8],
    },
    /// The record with this number has been met.
    Mark(usize),
}

impl<'a> BufferEntry<'a> {
    fn decode(input: &mut &'a [u8]) -> Result<Self, Malformed> {
        let at = EventTime::decode(input)?;
        match u8::decode(input)? {
            MARK => Ok(Self::Mark(at.0 as usize)),
            flag @ 0..=MET => {
                let len = take_len(input, "join")?;
                Ok(Self::Record { at, met: flag == MET, bytes: take(input, len, "join")? })
            }
            _ => Err(Malformed::new("join")),
        }
    }
}

impl JoinBuffer {
    pub(crate) fn push(&mut self, at: EventTime, met: bool, record: &[u8]) {
        let bytes = &mut self.0.bytes;
        EventTime::encode(&at, bytes);
        bytes.push(u8::from(met));
        put_len(record.len(), bytes);
        bytes.extend_from_slice(record);
    }

    fn mark(&mut self, number: usize) {
        usize::encode(&number, &mut self.0.bytes);
        self.0.bytes.push(MARK);
    }

    /// The first record from this position on.
    pub(crate) fn read(&self, mut from: BufferOffset) -> Option<BufferedRecord<'_>> {
        loop {
            let mut input = self.0.bytes.get(from.byte..).filter(|rest| !rest.is_empty())?;
            let entry = BufferEntry::decode(&mut input).expect("the join encoded it");
            let byte = self.0.bytes.len() - input.len();
            match entry {
                BufferEntry::Record { at, met, bytes } => {
                    let behind = BufferOffset { number: from.number + 1, byte };
                    return Some(BufferedRecord { at, met, bytes, position: from, behind });
                }
                BufferEntry::Mark(_) => from.byte = byte,
            }
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = BufferedRecord<'_>> {
        let mut from = BufferOffset::default();
        core::iter::from_fn(move || {
            let waiter = self.read(from)?;
            from = waiter.behind;
            Some(waiter)
        })
    }

    /// From now on, this record needs no result of its own.
    pub(crate) fn meet(&mut self, position: BufferOffset) {
        let flag = position.byte + FLAG;
        self.0.bytes[flag] = MET;
        if self.0.lengths.has_stored(flag) {
            self.mark(position.number);
        }
    }

    /// From now on, no record in it needs a result of its own.
    pub(crate) fn meet_all(&mut self) {
        let mut from = BufferOffset::default();
        while let Some(BufferedRecord { met, position, behind, .. }) = self.read(from) {
            if !met {
                self.meet(position);
            }
            from = behind;
        }
    }

    /// A seeded bug: the records that need a result of their own are the others.
    pub(crate) fn confuse(&mut self) {
        let mut from = BufferOffset::default();
        while let Some(BufferedRecord { position, behind, .. }) = self.read(from) {
            self.0.bytes[position.byte + FLAG] ^= MET;
            from = behind;
        }
    }

    /// The list with other records in place of these.
    pub(crate) fn converted(
        &self,
        convert: impl Fn(&[u8]) -> Result<Vec<u8>, Malformed>,
    ) -> Result<Self, Malformed> {
        let (mut converted, mut rest) = (Self::default(), self.0.bytes.as_slice());
        while !rest.is_empty() {
            match BufferEntry::decode(&mut rest)? {
                BufferEntry::Record { at, met, bytes } => converted.push(at, met, &convert(bytes)?),
                BufferEntry::Mark(number) => converted.mark(number),
            }
        }
        Ok(converted)
    }
}

impl State for JoinBuffer {
    fn save(&self, out: &mut Vec<u8>) {
        self.0.save(out);
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        let waiting = Self(EncodedValue::load(input)?);
        // A damaged list must not be found when it is too late to refuse it.
        let mut rest = waiting.0.bytes.as_slice();
        while !rest.is_empty() {
            BufferEntry::decode(&mut rest)?;
        }
        Ok(waiting)
    }

    fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }

    fn state_name(out: &mut String) {
        out.push_str("waiting");
    }

    fn note_epoch(&mut self, epoch: u32) {
        self.0.note_epoch(epoch);
    }

    fn growth_since(&self, epoch: u32) -> Option<Self> {
        self.0.growth_since(epoch).map(Self)
    }

    fn grow(&mut self, growth: Self) -> Result<(), Malformed> {
        let (mut met, mut added) = (BTreeSet::new(), growth.0.bytes.as_slice());
        while !added.is_empty() {
            if let BufferEntry::Mark(number) = BufferEntry::decode(&mut added)? {
                met.insert(number);
            }
        }
        if !met.is_empty() {
            let mut from = BufferOffset::default();
            while let Some(BufferedRecord { position, behind, .. }) = self.read(from) {
                if met.contains(&position.number) {
                    self.0.bytes[position.byte + FLAG] = MET;
                }
                from = behind;
            }
        }
        self.0.grow(growth.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn saved(waiting: &JoinBuffer) -> Vec<u8> {
        let mut bytes = Vec::new();
        waiting.save(&mut bytes);
        bytes
    }

    fn read(mut saved: &[u8]) -> JoinBuffer {
        JoinBuffer::load(&mut saved).expect("it was saved")
    }

    /// The time, the flag and the length of each record.
    fn records(waiting: &JoinBuffer) -> Vec<(i64, bool, usize)> {
        waiting.iter().map(|it| (it.at.0, it.met, it.bytes.len())).collect()
    }

    fn meet(waiting: &mut JoinBuffer, number: usize) {
        let unmet = waiting.iter().nth(number).filter(|it| !it.met).map(|it| it.position);
        if let Some(position) = unmet {
            waiting.meet(position);
        }
    }

    #[test]
    fn a_list_is_saved_as_earlier_builds_have_saved_it() {
        let bytes = [25, 5, 0, 0, 0, 0, 0, 0, 0, 1, 2, 7, 8, 6, 0, 0, 0, 0, 0, 0, 0, 0, 3, 1, 2, 3];
        let waiting = read(&bytes);
        assert_eq!(records(&waiting), [(5, true, 2), (6, false, 3)]);
        assert_eq!(saved(&waiting), bytes);
        for (place, byte) in [(9, 3), (10, 200), (22, 4)] {
            let mut damaged = bytes;
            damaged[place] = byte;
            assert!(JoinBuffer::load(&mut &damaged[..]).is_err(), "byte {place}");
        }
    }

    #[test]
    fn an_epoch_stores_which_earlier_records_were_met_and_not_these_records() {
        let mut waiting = JoinBuffer::default();
        (0..100).for_each(|at| waiting.push(EventTime(at), false, &[7; 100]));
        let mut restored = read(&saved(&waiting));
        waiting.note_epoch(1);
        waiting.push(EventTime(100), false, &[7; 100]);
        [0, 99, 100].into_iter().for_each(|number| meet(&mut waiting, number));
        let growth = saved(&waiting.growth_since(1).expect("it is long"));
        // The length, a record, and two marks.
        assert_eq!(growth.len(), 2 + (8 + 1 + 1 + 100) + 2 * (8 + 1));
        restored.grow(read(&growth)).expect("it follows");
        let met = restored.iter().filter(|it| it.met).map(|it| it.at.0);
        assert_eq!(met.collect::<Vec<_>>(), [0, 99, 100]);
    }

    proptest! {
        /// Each epoch adds records of these lengths, and then meets those with these numbers.
        #[test]
        fn what_was_added_since_an_epoch_leads_from_its_list_to_the_present_one(
            epochs in vec((vec(0..2_000_usize, 1..5), vec(0..40_usize, 0..5)), 1..12),
        ) {
            let mut waiting = JoinBuffer::default();
            let mut ends = Vec::from([saved(&waiting)]);
            for (lengths, met) in epochs {
                waiting.note_epoch(ends.len() as u32 - 1);
                for length in lengths {
                    waiting.push(EventTime(length as i64), false, &alloc::vec![7; length]);
                }
                met.into_iter().for_each(|number| meet(&mut waiting, number));
                for (epoch, end) in ends.iter().enumerate() {
                    let Some(growth) = waiting.growth_since(epoch as u32) else { continue };
                    let mut restored = read(end);
                    prop_assert_eq!(restored.grow(read(&saved(&growth))), Ok(()));
                    prop_assert_eq!(records(&restored), records(&waiting), "since {}", epoch);
                }
                ends.push(saved(&waiting));
            }
        }
    }
}
