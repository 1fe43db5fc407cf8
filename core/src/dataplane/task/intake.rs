//! Which input a task takes next, and when it takes none because it waits for a service.
//!
//! That is so if its own operator asks the service, or the next one. Both give way to a barrier
//! that has waited too long: the operator holds more records, and its sender overdraws its windows.

use super::Task;
use super::input::InputQueue;
use crate::common::fault::{Fault, Faults, Rare};
use crate::common::limits::{ASKED_BYTES_BEFORE_BARRIER_MAX, ASKED_BYTES_MAX, BARRIER_WAIT_MAX};
use crate::protocol::message::Item;
use crate::time::Time;

impl<F: Faults> Task<F> {
    /// The next input that has an item and is not blocked.
    pub(super) fn next_input(&mut self, now: Time) -> Option<usize> {
        let (is_saturated, is_overdue) = self.judge_intake(now);
        let is_flooded = self.is_flooded();
        let takes_input = self.has_memory_for_input();
        let skipped = F::choose(Rare::NextInput, 1, &[0; 7]);
        let may_pass = |input, channel: &InputQueue| {
            let is_due = match channel.queue.front() {
                // The barrier would have to complete the flush of the last one at once, and the
                // thread would wait.
                Some(Item::Barrier(_)) => !self.large.holds_barriers(),
                Some(Item::Batch(_)) => {
                    !is_saturated || is_overdue && (is_flooded || channel.has_barrier())
                }
                _ => true,
            };
            is_due && !self.alignment.is_blocked(input)
        };
        takes_input.then(|| self.gate.next_channel(skipped, may_pass))?
    }

    /// True if the rest of the present batch has to wait for the service.
    pub(super) fn batch_waits(&mut self, now: Time) -> bool {
        self.judge_intake(now) == (true, false)
    }

    /// Whether the service has enough records, and whether a barrier has waited too long for that.
    pub(super) fn judge_intake(&mut self, now: Time) -> (bool, bool) {
        let is_saturated =
            self.saturated_until(now).is_some() || self.logic.outputs().waits_for_service();
        let barrier_waits = self.gate.has_barrier() || self.is_flooded();
        // An answer ends the saturation for a moment, and the barrier has waited all the same.
        self.barrier_since.take_if(|_| !barrier_waits);
        if is_saturated && barrier_waits {
            self.barrier_since.get_or_insert(now);
        }
        let is_overdue = self.barrier_since.is_some_and(|since| now >= since + BARRIER_WAIT_MAX);
        self.logic.outputs().overdraw(is_overdue);
        (is_saturated, is_overdue)
    }

    /// True if so much waits for its operator's service that a barrier may be stuck at a sender
    /// without credit, for example behind the results of a window.
    fn is_flooded(&self) -> bool {
        self.gate.is_flooded() && self.logic.held_bytes() > 0
    }

    fn saturated_until(&self, now: Time) -> Option<Time> {
        self.logic.saturated_until().filter(|at| *at > now && !F::has(Fault::AskWithoutFlowControl))
    }

    /// When a saturated task takes records although its service has not answered.
    pub(super) fn intake_deadline(&self, now: Time) -> Option<Time> {
        let overdue = self.barrier_since.map(|since| since + BARRIER_WAIT_MAX);
        overdue.filter(|at| *at > now).into_iter().chain(self.saturated_until(now)).min()
    }

    /// False if its operator holds too much for a service that does not answer. Records in front of
    /// a barrier have more room, so that the epoch does not wait.
    fn has_memory_for_input(&self) -> bool {
        let held = self.logic.held_bytes();
        held == 0
            || held < F::choose(Rare::AskedBytes, ASKED_BYTES_MAX, &[1])
            || held < ASKED_BYTES_BEFORE_BARRIER_MAX && self.has_barrier()
    }

    /// True if an input has the barrier of an epoch that the task has not begun.
    pub(super) fn has_barrier(&self) -> bool {
        self.alignment.last_open().is_some() || self.gate.has_barrier()
    }
}
