//! The records that have arrived for paused partitions.
//!
//! The engine pauses and resumes partitions every few hundred records. A client drops what it has
//! fetched ahead when it pauses a partition, and takes long to begin again. So the reader first
//! holds the records, and pauses a partition in the client only when it holds much of it.
//! Invariant: the records and the ends of a partition are released in the order of their arrival.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use gear_core::api::source::ReadOrder;

use crate::kafka::port::{Batch, Entry, Parts};

/// Beyond this many bytes, records are released although their partition is paused. Half of it is
/// shared by the partitions, and half is for what arrives before the client has paused them. The
/// unit tests have fewer records.
pub(super) const HELD_BYTES_MAX: usize = if cfg!(test) { 2_000 } else { 32 * 1_024 * 1_024 };
/// Held records are released in pieces of this size, so the next pause takes effect soon.
const PIECE_BYTES: usize = HELD_BYTES_MAX / 512;

/// Which partitions are paused, and what has arrived for them.
#[derive(Debug, Default)]
pub(super) struct Held {
    /// True if all partitions but the `readable` ones are paused.
    pauses: bool,
    /// Numbers of partitions, sorted.
    readable: Vec<u32>,
    queues: BTreeMap<u32, Queue>,
    /// The bytes of all queues.
    bytes: usize,
    /// The partition of which something was released last.
    last: u32,
    /// The partitions that the client has been told to pause.
    unfetched: BTreeSet<u32>,
    /// True if the order or a queue has changed since these were chosen.
    is_changed: bool,
}

/// What has arrived for one partition.
#[derive(Debug, Default)]
struct Queue {
    pieces: VecDeque<Batch>,
    bytes: usize,
    /// The partition has no other records before this offset.
    reached: Option<u64>,
}

/// What the reader may now take.
pub(super) enum Released {
    Records(Batch),
    /// All records of the partition before this offset have been released.
    Reached {
        number: u32,
        offset: u64,
    },
}

/// The memory of the records of a batch.
fn size(batch: &Batch) -> usize {
    batch.bytes() + size_of_val(batch.entries())
}

impl Held {
    pub(super) fn set_order(&mut self, order: ReadOrder<'_>) {
        order.partitions.clone_into(&mut self.readable);
        self.readable.sort_unstable();
        (self.pauses, self.is_changed) = (order.pauses_others, true);
    }

    pub(super) fn is_paused(&self, number: u32) -> bool {
        self.pauses && self.readable.binary_search(&number).is_err()
    }

    /// True if something of this partition is held.
    pub(super) fn has(&self, number: u32) -> bool {
        self.queues.contains_key(&number)
    }

    /// Drops everything, because a new request fetches it again and pauses nothing.
    pub(super) fn clear(&mut self) {
        self.queues.clear();
        self.unfetched.clear();
        self.bytes = 0;
    }

    /// Copies all records of a batch if one of them has to wait. False if it may be read at once.
    pub(super) fn hold(&mut self, batch: &Batch) -> bool {
        if !self.pauses && self.queues.is_empty() {
            return false;
        }
        let runs = || batch.entries().chunk_by(|one, other| one.number == other.number);
        if !runs().any(|run| self.is_paused(run[0].number) || self.has(run[0].number)) {
            return false;
        }
        for run in runs() {
            let queue = self.queues.entry(run[0].number).or_default();
            self.bytes += run.iter().map(|entry| queue.push(batch, entry)).sum::<usize>();
        }
        self.is_changed = true;
        true
    }

    /// Keeps the report that a partition was given up to an offset, if records of it are held.
    pub(super) fn hold_reached(&mut self, number: u32, offset: u64) -> bool {
        let Some(queue) = self.queues.get_mut(&number) else { return false };
        queue.reached = queue.reached.max(Some(offset));
        true
    }

    /// The next piece of a partition that is not paused; they take turns. If too much is held, it
    /// is a piece of the longest queue.
    pub(super) fn release(&mut self) -> Option<Released> {
        let in_turn = self.queues.range(self.last + 1..).chain(self.queues.range(..=self.last));
        let readable = in_turn.map(|(number, _)| *number).find(|it| !self.is_paused(*it));
        let longest = || self.queues.iter().max_by_key(|(_, queue)| queue.bytes).map(|it| *it.0);
        let number = readable.or_else(|| (self.bytes > HELD_BYTES_MAX).then(longest)?)?;
        (self.last, self.is_changed) = (number, true);
        let queue = self.queues.get_mut(&number)?;
        let Some(piece) = queue.pieces.pop_front() else {
            let offset = self.queues.remove(&number)?.reached?;
            return Some(Released::Reached { number, offset });
        };
        queue.bytes -= size(&piece);
        self.bytes -= size(&piece);
        if queue.pieces.is_empty() && queue.reached.is_none() {
            self.queues.remove(&number);
        }
        Some(Released::Records(piece))
    }

    /// The partitions that the client should pause, if they are others than before. The task has
    /// this many `partitions`.
    pub(super) fn changed_pauses(&mut self, partitions: usize) -> Option<Vec<u32>> {
        if !std::mem::take(&mut self.is_changed) {
            return None;
        }
        let share = HELD_BYTES_MAX / 2 / partitions.max(1);
        let bytes = |number: &u32| self.queues.get(number).map_or(0, |queue| queue.bytes);
        // The client begins again while half of the share is still to be read.
        let stay = self.unfetched.iter().filter(|it| self.is_paused(**it) || bytes(it) > share / 2);
        let full = self.queues.keys().filter(|it| self.is_paused(**it) && bytes(it) > share);
        let unfetched: BTreeSet<u32> = stay.chain(full).copied().collect();
        if unfetched == self.unfetched {
            return None;
        }
        self.unfetched = unfetched;
        Some(self.unfetched.iter().copied().collect())
    }
}

impl Queue {
    /// Copies a record of a batch, and returns how many bytes it takes.
    fn push(&mut self, batch: &Batch, entry: &Entry) -> usize {
        let last = self.pieces.pop_back_if(|piece| size(piece) < PIECE_BYTES);
        let mut piece = last.unwrap_or_default();
        let before = size(&piece);
        let Parts { key, value, headers } = batch.parts(entry);
        piece.append(entry.number, entry.offset, entry.timestamp, key, value, |out| {
            out.extend_from_slice(headers.unwrap_or_default());
            headers.is_some()
        });
        let bytes = size(&piece) - before;
        self.pieces.push_back(piece);
        self.bytes += bytes;
        bytes
    }
}
