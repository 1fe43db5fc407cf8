//! The input gate of a task: its channels with their queues, and the credit for their senders.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

use crate::common::limits::{CHANNEL_WINDOW_BYTES, WAITING_ROOM_BYTES};
use crate::id::ChannelId;
use crate::protocol::batch::Batch;
use crate::protocol::message::{Barrier, Item};

/// All input channels of a task. It serves them round-robin.
#[derive(Debug, Default)]
pub(super) struct InputGate {
    pub(super) channels: Vec<InputQueue>,
    pub(super) queued: QueuedTotals,
    /// The credit of each sender in bytes, if a memory budget makes it smaller than usual.
    window: Option<usize>,
    /// The channel from which the last item was taken.
    served: usize,
    /// Credit for the senders, each with the buffer of its batch.
    pub(super) credits: Vec<(ChannelId, u64, Vec<u8>)>,
    /// What the task has taken since it started.
    pub(super) records_in: u64,
    pub(super) bytes_in: u64,
}

impl InputGate {
    /// Replaces the channels by these, each with its port.
    pub(super) fn connect(&mut self, channels: Vec<(ChannelId, u32)>) {
        let input = |(id, port)| InputQueue {
            id,
            port,
            queue: VecDeque::new(),
            records: 0,
            is_loaded: false,
        };
        self.channels = channels.into_iter().map(input).collect();
        (self.queued, self.served) = (QueuedTotals::default(), 0);
    }

    pub(super) fn push(&mut self, channel: usize, mut item: Item) {
        self.queued.add(&mut item);
        self.channels[channel].queue.push_back(item);
    }

    pub(super) fn pop(&mut self, channel: usize) -> Option<Item> {
        self.channels[channel].queue.pop_front().inspect(|item| self.queued.remove(item))
    }

    /// Chooses a channel with an item that `may_pass`. The search begins `skipped` channels behind
    /// the one that was chosen last.
    pub(super) fn next_channel(
        &mut self,
        skipped: usize,
        may_pass: impl Fn(usize, &InputQueue) -> bool,
    ) -> Option<usize> {
        let count = if self.queued.items > 0 { self.channels.len() } else { 0 };
        let mut order = (skipped..skipped + count).map(|step| (self.served + step) % count);
        self.served = order.find(|it| {
            let channel = &self.channels[*it];
            !channel.queue.is_empty() && may_pass(*it, channel)
        })?;
        Some(self.served)
    }

    /// True if a barrier waits in a queue.
    pub(super) const fn has_barrier(&self) -> bool {
        self.queued.barriers > 0
    }

    pub(super) const fn set_window(&mut self, bytes: usize) {
        self.window = Some(bytes);
    }

    /// True if so much waits that a sender may have used up its credit.
    pub(super) fn is_flooded(&self) -> bool {
        self.queued.record_bytes >= self.window.unwrap_or(CHANNEL_WINDOW_BYTES).div_ceil(2)
    }

    /// True if the next item of a channel is its end, or the barrier of a stop.
    pub(super) fn is_before_end(&self) -> bool {
        let mut next = self.channels.iter().filter_map(|it| it.queue.front());
        next.any(|it| matches!(it, Item::End) || matches!(it, Item::Barrier(it) if it.start.stop))
    }

    pub(super) fn count_batch(&mut self, channel: usize, batch: &Batch) {
        self.channels[channel].records += u64::from(batch.count());
        self.records_in += u64::from(batch.count());
        self.bytes_in += batch.len() as u64;
    }

    /// Gives credit for a batch that has been processed, and had this many bytes.
    pub(super) fn return_credit(&mut self, channel: usize, bytes: u64, batch: Batch) {
        let mut buffer = batch.into_buffer();
        buffer.clear();
        self.credits.push((self.channels[channel].id, bytes, buffer));
    }
}

/// The items that wait on a channel.
#[derive(Debug)]
pub(crate) struct InputQueue {
    id: ChannelId,
    pub(crate) port: u32,
    pub(crate) queue: VecDeque<Item>,
    /// Records since the last barrier.
    records: u64,
    /// True after [`Item::Loaded`] or the end.
    pub(super) is_loaded: bool,
}

impl InputQueue {
    pub(super) fn has_barrier(&self) -> bool {
        self.queue.iter().any(|item| matches!(item, Item::Barrier(_)))
    }

    /// Compares the number of records that came over the channel in the epoch with the number that
    /// was sent.
    pub(crate) fn check_record_count(&mut self, uid: &str, barrier: Barrier) -> Result<(), String> {
        let got = core::mem::take(&mut self.records);
        if got == barrier.records {
            return Ok(());
        }
        Err(alloc::format!(
            "{uid} got {got} records over channel {} in {}, but {} were sent; this is a defect of \
             Gear: the epoch is not taken, please report it",
            self.id,
            barrier.start.epoch,
            barrier.records
        ))
    }
}

/// What waits at all inputs of a task together. A task can have hundreds of inputs, and it would
/// take long to look at each of them whenever this is asked.
#[derive(Debug, Default)]
pub(crate) struct QueuedTotals {
    pub(crate) items: usize,
    /// Bytes of memory that the batches hold.
    pub(crate) bytes: usize,
    pub(crate) records: usize,
    /// Bytes of these records, which is what they take of the credit.
    record_bytes: usize,
    barriers: usize,
}

impl QueuedTotals {
    /// Counts an item that has to wait. If much waits already, a batch keeps only the memory that
    /// its records need: credit counts the records, and not the room for further ones.
    pub(crate) fn add(&mut self, item: &mut Item) {
        if self.bytes >= WAITING_ROOM_BYTES
            && let Item::Batch(batch) = item
        {
            batch.give_back_room();
        }
        self.count(item, |sum, more| *sum += more);
    }

    pub(crate) fn remove(&mut self, item: &Item) {
        self.count(item, |sum, less| *sum -= less);
    }

    fn count(&mut self, item: &Item, change: impl Fn(&mut usize, usize)) {
        change(&mut self.items, 1);
        match item {
            Item::Batch(batch) => {
                change(&mut self.bytes, batch.allocated());
                change(&mut self.records, batch.count() as usize);
                change(&mut self.record_bytes, batch.len());
            }
            Item::Barrier(_) => change(&mut self.barriers, 1),
            _ => {}
        }
    }
}
