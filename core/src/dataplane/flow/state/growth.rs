//! How a long value knows what was added to it: an epoch then stores only that.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;

use arrayvec::ArrayVec;

use crate::api::record::{Malformed, put_len, take, take_len};
use crate::api::state::State;
use crate::common::limits::EPOCHS_UNCOMMITTED_MAX;

/// A value of fewer bytes is stored as a whole.
const LONG_BYTES: usize = 4 * 1_024;

/// The lengths that a value had at the ends of the last epochs that changed it. There is one for
/// each epoch that can be the base of the next snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct EpochLengths(Option<Box<ArrayVec<(u32, usize), EPOCHS_UNCOMMITTED_MAX>>>);

impl EpochLengths {
    /// Those of a new value.
    pub(crate) const NONE: Self = Self(None);

    /// The value has had this length, and its present content, since the end of `epoch`. Now it is
    /// about to change. `bytes` is its size.
    pub(crate) fn note_length(&mut self, epoch: u32, len: usize, bytes: usize) {
        if bytes < LONG_BYTES {
            self.0 = None;
            return;
        }
        let lengths = self.0.get_or_insert_default();
        if lengths.is_full() {
            lengths.remove(0);
        }
        lengths.push((epoch, len));
    }

    /// The value keeps its content up to this length. What was behind it is gone.
    pub(crate) fn truncate(&mut self, len: usize) {
        if self.has_stored(len) {
            self.0 = None;
        }
    }

    /// True if the next snapshot may leave out what stands at this index, because an earlier one
    /// has it.
    pub(crate) fn has_stored(&self, index: usize) -> bool {
        let last = self.0.as_ref().and_then(|lengths| lengths.last());
        last.is_some_and(|(_, last)| *last > index)
    }

    /// The length at the end of `epoch`, if the value has only grown since. None if that is not
    /// known.
    pub(crate) fn at_end_of(&self, epoch: u32) -> Option<usize> {
        let mut latest_first = self.0.as_ref()?.iter().rev();
        latest_first.find(|(noted, _)| *noted <= epoch).map(|(_, len)| *len)
    }
}

/// An encoded value. That of a list has its elements one behind the other.
#[derive(Clone, Debug, Default)]
pub(crate) struct EncodedValue {
    pub(crate) bytes: Vec<u8>,
    pub(crate) lengths: EpochLengths,
}

impl EncodedValue {
    pub(crate) const fn new(bytes: Vec<u8>) -> Self {
        Self { bytes, lengths: EpochLengths::NONE }
    }

    /// Replaces the value and gives the one before.
    pub(crate) fn replace(&mut self, bytes: Vec<u8>) -> Vec<u8> {
        self.lengths = EpochLengths::NONE;
        mem::replace(&mut self.bytes, bytes)
    }

    /// Replaces the value in its place.
    pub(crate) fn copy_from(&mut self, bytes: &[u8]) {
        self.lengths = EpochLengths::NONE;
        self.bytes.clear();
        self.bytes.extend_from_slice(bytes);
    }

    pub(crate) fn truncate(&mut self, len: usize) {
        self.bytes.truncate(len);
        self.lengths.truncate(len);
    }
}

impl State for EncodedValue {
    fn save(&self, out: &mut Vec<u8>) {
        put_len(self.bytes.len(), out);
        out.extend_from_slice(&self.bytes);
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        let len = take_len(input, "state")?;
        take(input, len, "state").map(|bytes| Self::new(bytes.to_vec()))
    }

    #[inline]
    fn prefetch_heap(&self) {
        for at in [0, self.bytes.len() / 2, self.bytes.len()] {
            crate::protocol::batch::prefetch::for_reading(self.bytes.as_ptr().wrapping_add(at));
        }
    }

    fn heap_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    fn state_name(out: &mut String) {
        out.push_str("encoded");
    }

    fn note_epoch(&mut self, epoch: u32) {
        self.lengths.note_length(epoch, self.bytes.len(), self.bytes.len());
    }

    fn growth_since(&self, epoch: u32) -> Option<Self> {
        let added = self.bytes.get(self.lengths.at_end_of(epoch)?..)?;
        Some(Self::new(added.to_vec()))
    }

    fn grow(&mut self, growth: Self) -> Result<(), Malformed> {
        self.bytes.extend_from_slice(&growth.bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_is_known_until_the_value_changes_in_front_of_it() {
        let mut lengths = EpochLengths::NONE;
        lengths.note_length(1, 3, LONG_BYTES - 1);
        assert_eq!(lengths.at_end_of(1), None, "the value is short");
        for (epoch, len) in [(2, 10), (5, 20)] {
            lengths.note_length(epoch, len, LONG_BYTES);
        }
        let known = |lengths: &EpochLengths| [1, 2, 4, 5, 6].map(|epoch| lengths.at_end_of(epoch));
        let all = [None, Some(10), Some(10), Some(20), Some(20)];
        assert_eq!(known(&lengths), all);
        lengths.truncate(20);
        assert_eq!(known(&lengths), all);
        lengths.truncate(19);
        assert_eq!(known(&lengths), [None; 5], "its content at the end of epoch 5 is gone");
    }

    #[test]
    fn the_lengths_of_the_last_epochs_are_kept() {
        let mut lengths = EpochLengths::NONE;
        (1..=6).for_each(|epoch| lengths.note_length(epoch, epoch as usize, LONG_BYTES));
        assert_eq!([2, 3, 9].map(|epoch| lengths.at_end_of(epoch)), [None, Some(3), Some(6)]);
    }
}
