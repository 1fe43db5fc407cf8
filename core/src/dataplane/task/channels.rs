//! What the executor takes from a task and gives to it: items to send, and credit.

use alloc::string::String;
use alloc::vec::Vec;

use super::{RunState, Task};
use crate::common::fault::{Fault, Faults};
use crate::common::limits::{BATCH_BYTES, BATCH_BYTES_MIN};
use crate::dataplane::flow::outputs::DelayBounds;
use crate::id::ChannelId;
use crate::protocol::message::Item;
use crate::time::Time;

/// Each item counts as this many bytes besides its records, so that watermarks also end a time
/// slice.
const ITEM_COST: usize = 128;

/// What a task has taken from its inputs so far.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConsumedInput {
    bytes: u64,
    /// The items that still wait.
    waiting: usize,
}

impl<F: Faults> Task<F> {
    /// The number of its inputs, or of its output channels if these are more.
    pub(crate) fn most_channels(&self) -> usize {
        self.gate.channels.len().max(self.outgoing.len())
    }

    pub(crate) const fn taken(&self) -> ConsumedInput {
        ConsumedInput { bytes: self.gate.bytes_in, waiting: self.gate.queued.items }
    }

    /// The work of the step that followed `before`, in bytes of records. A step counts as a full
    /// batch if it has taken no item, or while a snapshot is written.
    pub(crate) fn cost_of_step(&self, before: ConsumedInput) -> usize {
        if self.gate.queued.items == before.waiting || self.snapshots.is_writing() {
            return BATCH_BYTES;
        }
        ITEM_COST + (self.gate.bytes_in - before.bytes) as usize
    }

    /// The next item to send, with the slot of its channel.
    pub fn take_ready(&mut self) -> Option<(usize, Item)> {
        self.logic.outputs().take_ready()
    }

    /// The output channels, by slot.
    #[must_use]
    pub(crate) fn output_channels(&self) -> &[ChannelId] {
        &self.outgoing
    }

    /// The output channel of a slot.
    pub fn channel(&self, slot: usize) -> ChannelId {
        self.outgoing[slot]
    }

    /// Gives each output channel the window that `window` returns for its slot, in bytes. Changes
    /// nothing once the task runs.
    pub(crate) fn set_windows(&mut self, window: impl Fn(usize) -> usize) {
        if matches!(self.phase, RunState::Restoring(_) | RunState::Ready) {
            self.logic.outputs().set_windows(window);
        }
    }

    /// Says how many bytes of credit the senders of this task have.
    #[doc(hidden)]
    pub const fn set_input_window(&mut self, bytes: usize) {
        self.gate.set_window(bytes);
    }

    /// Gives each output channel the window by delay that `bounds` returns for its slot, if any.
    /// Changes nothing once the task runs.
    pub(crate) fn bound_delays(
        &mut self,
        bounds: impl Fn(usize, ChannelId) -> Option<DelayBounds>,
    ) {
        if matches!(self.phase, RunState::Restoring(_) | RunState::Ready) {
            self.logic.outputs().bound_delays(bounds);
        }
    }

    /// The uids of the job's processors that ask a service.
    pub(crate) fn asking_processors(&mut self) -> Vec<String> {
        self.logic.outputs().asking.clone()
    }

    /// From now on, only credit limits the output channels whose slots are `such`.
    pub(crate) fn forget_delays(&mut self, such: impl Fn(usize) -> bool) {
        self.logic.outputs().forget_delays(such);
    }

    /// The reader of an output channel has processed this many further bytes.
    pub(crate) fn on_processed(&mut self, slot: usize, bytes: u64, now: Time) {
        self.logic.outputs().processed(slot, bytes, now);
    }

    /// Takes credit that came back on an output channel.
    pub fn credit(&mut self, slot: usize, bytes: u64, buffer: Vec<u8>) {
        let is_lost = F::has(Fault::LoseSmallCredits) && bytes < BATCH_BYTES_MIN as u64;
        self.logic.outputs().credit(slot, if is_lost { 0 } else { bytes }, buffer);
    }

    /// Credit to return to the senders of this task's inputs.
    pub fn take_credit(&mut self) -> Option<(ChannelId, u64, Vec<u8>)> {
        self.gate.credits.pop()
    }
}
