//! Copies of the sessions that a batch changes, so that a panic can be undone.
//!
//! A *journal* begins with a record that changes a window of its key in a way that cannot be cut
//! back. From then on it has a copy of each window of the key as it was before its first change.
//! After a panic, these replace the changed windows, and get the records since then again. So a
//! window costs one copy a batch, and the other windows of its key cost nothing.

use alloc::vec::Vec;

use super::opens::{KeyWindow, KeyWindows};
use crate::api::state::State;
use crate::time::EventTime;

/// Copies that are kept however large they are.
const COPIES_MIN: usize = 64;
/// With more copies than that, the bytes of all of them.
const BYTES_MAX: usize = 4 << 20;

/// The journals of the batch at hand. They have numbers that are never used again, so keys and
/// windows need not be told when a journal ends.
pub(super) struct UndoJournals<V> {
    /// The number of the first one.
    first: u64,
    /// Where in the batch each of them begins.
    offsets: Vec<usize>,
    /// The copies, each with the number of its journal.
    copies: Vec<KeyWindow<V>>,
    bytes: usize,
}

impl<V: State> UndoJournals<V> {
    pub(super) const fn new() -> Self {
        Self { first: 1, offsets: Vec::new(), copies: Vec::new(), bytes: 0 }
    }

    /// Ends all journals: another batch begins, or windows change without a record.
    pub(super) fn clear(&mut self) {
        self.first += self.offsets.len() as u64;
        self.offsets.clear();
        self.copies.clear();
        self.bytes = 0;
    }

    /// Another record begins.
    pub(super) fn begin(&mut self) {
        if self.copies.len() >= COPIES_MIN && self.bytes >= BYTES_MAX {
            self.clear();
        }
    }

    /// True if a key has a journal, which then has to know of each change.
    pub(super) const fn has(&self, opens: &KeyWindows<V>) -> bool {
        opens.journal >= self.first
    }

    /// The record at `offset` is about to change the windows that begin at these times.
    pub(super) fn keep(&mut self, opens: &mut KeyWindows<V>, firsts: &[EventTime], offset: usize) {
        if !self.has(opens) {
            opens.journal = self.first + self.offsets.len() as u64;
            self.offsets.push(offset);
        }
        let journal = opens.journal;
        for first in firsts {
            let open = opens.get_mut(*first);
            if core::mem::replace(&mut open.journal, journal) != journal {
                self.bytes += size_of::<KeyWindow<V>>() + open.heap_bytes();
                self.copies.push(open.clone());
            }
        }
    }

    /// Takes the windows of a key back to the beginning of its journal, and returns where in the
    /// batch that is. Ends all journals.
    pub(super) fn restore(&mut self, opens: &mut KeyWindows<V>) -> usize {
        let journal = opens.journal;
        opens.retain(|open| open.journal != journal);
        let copies = self.copies.drain(..).filter(|copy| copy.journal == journal);
        copies.for_each(|copy| opens.insert(copy));
        let offset = self.offsets[(journal - self.first) as usize];
        self.clear();
        offset
    }
}
