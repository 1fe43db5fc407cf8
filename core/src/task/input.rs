//! An input channel of a task.

use alloc::collections::VecDeque;
use alloc::string::String;

use crate::id::ChannelId;
use crate::limits::WAITING_ROOM_BYTES;
use crate::message::{Barrier, Item};

/// The items that wait on a channel.
#[derive(Debug)]
pub(crate) struct Input {
    pub(crate) id: ChannelId,
    pub(crate) port: u32,
    pub(crate) queue: VecDeque<Item>,
    /// Records since the last barrier.
    pub(crate) records: u64,
}

impl Input {
    pub(crate) const fn new(id: ChannelId, port: u32) -> Self {
        Self { id, port, queue: VecDeque::new(), records: 0 }
    }

    /// True if a barrier waits in its queue.
    pub(crate) fn has_barrier(&self) -> bool {
        self.queue.iter().any(|item| matches!(item, Item::Barrier(_)))
    }

    /// Compares the number of records that came over the channel in the epoch with the number that
    /// was sent.
    pub(crate) fn audit(&mut self, uid: &str, barrier: Barrier) -> Result<(), String> {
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
pub(crate) struct Queued {
    pub(crate) items: usize,
    /// Bytes of memory that the batches hold.
    pub(crate) bytes: usize,
    pub(crate) records: usize,
}

impl Queued {
    /// Counts an item that has to wait. If much waits already, a batch keeps only the memory that
    /// its records need: credit counts the records, and not the room for further ones.
    pub(crate) fn add(&mut self, item: &mut Item) {
        if self.bytes >= WAITING_ROOM_BYTES
            && let Item::Batch(batch) = item
        {
            batch.give_back_room();
        }
        self.items += 1;
        self.bytes += allocated(item);
        self.records += records(item);
    }

    pub(crate) fn remove(&mut self, item: &Item) {
        self.items -= 1;
        self.bytes -= allocated(item);
        self.records -= records(item);
    }
}

const fn records(item: &Item) -> usize {
    match item {
        Item::Batch(batch) => batch.count() as usize,
        _ => 0,
    }
}

fn allocated(item: &Item) -> usize {
    match item {
        Item::Batch(batch) => batch.allocated(),
        _ => 0,
    }
}
