//! A task's copy of a table, and the input over which the changes of that table come.
//!
//! The copy is not saved. The task of the table sends all rows again when it starts, and until they
//! are there, this task reads no other input and fires no timer.

use alloc::string::ToString;
use alloc::vec::Vec;

use super::error::TaskError;
use super::{StepOutcome, Task, World};
use crate::common::dag::TABLE_INPUT;
use crate::common::fault::{Fault, Faults};
use crate::id::{Attempt, Epoch};
use crate::protocol::batch::Batch;
use crate::protocol::message::Item;
use crate::time::EventTime;

impl<F: Faults> Task<F> {
    /// A step of a task whose copy is not complete yet; none for any other task.
    pub(super) fn read_table(
        &mut self,
        world: &mut World<'_>,
    ) -> Result<Option<StepOutcome>, TaskError> {
        if self.logic.table().is_none_or(|table| table.status().is_complete) {
            return Ok(None);
        }
        let input = self.gate.channels.iter().position(|input| input.port == TABLE_INPUT);
        let input = input.expect("invariant: an operator with a table has an input for it");
        let is_row = |item: &Item| matches!(item, Item::Batch(_) | Item::Watermark(_));
        if self.gate.channels[input].queue.front().is_some_and(is_row)
            && let Some(item) = self.gate.pop(input)
        {
            self.take_item(input, item, world)?;
        } else if self.gate.channels[input].queue.is_empty() {
            return Ok(Some(StepOutcome::Waits(None)));
        } else if let Some(table) = self.logic.table() {
            table.status().is_complete = true;
            // No other input has been read, so this cannot move the clock.
            self.clock.observe(input, EventTime::MAX);
        }
        Ok(Some(StepOutcome::Busy))
    }

    /// Says that a table is loaded when all inputs have said so, and their results are sent.
    pub(super) fn forward_loaded(&mut self) {
        if self.feeds_table
            && !self.logic.outputs().is_loaded()
            && !self.logic.is_held_back()
            && self.gate.channels.iter().all(|input| input.is_loaded)
        {
            self.logic.outputs().loaded();
        }
    }

    /// True if no record can come any more, but the changes of a table can, here or in a task
    /// before this one. Event time then ends, or it would stand still for as long as the table
    /// changes. Only timers that read a table which may end wait for that.
    pub(super) fn ends_time_before_input(&mut self) -> bool {
        let has_timers = self.logic.waits_for_clock() || self.logic.next_timer().is_some();
        !self.alignment.all_ended()
            && !(has_timers && self.logic.table().is_some_and(|it| !it.status().is_endless))
    }

    /// Takes an item if it changes the table, and returns any other one. The table's input never
    /// holds event time back.
    pub(super) fn take_change(
        &mut self,
        input: usize,
        item: Item,
        world: &mut World<'_>,
    ) -> Result<Option<Item>, TaskError> {
        if self.gate.channels[input].port != TABLE_INPUT || self.logic.table().is_none() {
            return Ok(Some(item));
        }
        let mut batch = match item {
            Item::Batch(batch) => batch,
            Item::Watermark(_) => return Ok(None),
            Item::Loaded => {
                self.gate.channels[input].is_loaded = true;
                return Ok(Some(Item::Watermark(EventTime::MAX)));
            }
            other => return Ok(Some(other)),
        };
        if F::has(Fault::BroadcastUnordered) {
            batch = self.overtake(input, batch);
        }
        self.call_logic(world, |logic, _, _| {
            let applied = logic.table().map_or(Ok(()), |table| table.apply(batch.bytes()));
            applied.map_err(|malformed| malformed.to_string())
        })?;
        self.gate.count_batch(input, &batch);
        self.gate.return_credit(input, batch.len() as u64, batch);
        Ok(None)
    }

    /// The seeded bug: a later batch of the epoch comes first, as it could from another sender.
    fn overtake(&mut self, input: usize, batch: Batch) -> Batch {
        let waiting = self.gate.channels[input].queue.iter_mut();
        let mut of_epoch = waiting.take_while(|item| !matches!(item, Item::Barrier(_)));
        let Some(slot) = of_epoch.find(|item| matches!(item, Item::Batch(_))) else {
            return batch;
        };
        self.gate.queued.remove(slot);
        let Item::Batch(later) = core::mem::replace(slot, Item::Batch(batch)) else {
            unreachable!("a batch was found")
        };
        self.gate.queued.add(slot);
        later
    }

    /// Notes for a simulator what the copy holds at an aligned barrier.
    pub(super) fn note_table(&mut self, epoch: Epoch) {
        if F::COMPARES_TABLES
            && self.options.align
            && let Some(table) = self.logic.table()
        {
            let digest = table.digest();
            table.status().digests.push((self.info.attempt, epoch, digest));
        }
    }

    /// Takes what was noted since the last call: the attempt, the epoch and a hash of the rows.
    pub(crate) fn take_table_digests(&mut self) -> Vec<(Attempt, Epoch, u64)> {
        self.logic.table().map_or_else(Vec::new, |it| core::mem::take(&mut it.status().digests))
    }

    /// Bytes of memory of its copy of a table.
    pub(super) fn table_bytes(&mut self) -> usize {
        self.logic.table().map_or(0, |table| table.status().bytes)
    }
}
