//! What a step does first: it finishes what earlier steps have left, and fires the timers of the
//! wall clock.

use super::error::TaskError;
use super::{RunState, Task, World};
use crate::common::fault::Faults;
use crate::time::WallTime;

/// The result of finishing what an earlier step has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DrainResult {
    /// Nothing is left. Timers of the wall clock have run up to this time.
    All(WallTime),
    /// A record was quarantined, and there may be more records after it.
    Interrupted,
    /// The step has taken long enough.
    Paused,
    /// A flush has to free some memory first.
    Stalled,
    /// The outputs are full.
    Waits,
}

impl<F: Faults> Task<F> {
    /// Finishes what an earlier step left.
    pub(super) fn drain_output(&mut self, world: &mut World<'_>) -> Result<DrainResult, TaskError> {
        self.judge_intake(world.now);
        if !self.logic.outputs().has_room() {
            return Ok(DrainResult::Waits);
        }
        // If slow timers were due again after each pause, the task would never take its input.
        let wall = self.fires_until.take().unwrap_or(world.wall);
        if self.next_timer().is_some_and(|at| at <= wall) {
            self.call_logic(world, |logic, _, cx| {
                cx.wall = wall;
                logic.on_timer(cx)
            })?;
        }
        // Stays like this if the call panics: one record is quarantined, and others wait.
        let (mut drained, rests) = (DrainResult::Interrupted, self.is_past_stop());
        self.call_logic(world, |logic, _, cx| {
            // Timers of the wall clock wait for the next start, which has them in its state.
            cx.wall = if rests { WallTime(i64::MIN) } else { wall };
            drained = if logic.drain(cx)? { DrainResult::All(wall) } else { DrainResult::Waits };
            Ok(())
        })?;
        if self.logic.cache().is_some_and(|cache| cache.stalls_writes()) {
            self.fires_until = Some(wall);
            return Ok(DrainResult::Stalled);
        }
        let outputs = self.logic.outputs();
        if drained != DrainResult::Interrupted && outputs.has_to_pause() {
            self.fires_until = Some(wall);
            return Ok(DrainResult::Paused);
        }
        Ok(if drained == DrainResult::All(wall) && !outputs.has_room() {
            DrainResult::Waits
        } else {
            drained
        })
    }

    /// The wall-clock time of the next timer that may fire.
    pub(super) fn next_timer(&self) -> Option<WallTime> {
        self.logic
            .next_timer()
            .into_iter()
            .chain(self.large.next_timer())
            .min()
            .filter(|_| !self.is_past_stop())
    }

    /// Lets a source begin an epoch while its windows by delay are full; true if it has. Such a
    /// window may stay full until all of its records are processed, and some readers take them at
    /// once if a barrier follows. The source reads nothing meanwhile, so no window grows by this.
    pub(super) fn begin_epoch_without_room(
        &mut self,
        world: &mut World<'_>,
    ) -> Result<bool, TaskError> {
        let may_begin = !self.asked.is_empty()
            && self.phase == RunState::Running
            && !self.replays.is_at_hand()
            && self.can_begin_epoch()
            && self.logic.outputs().is_delayed();
        let Some(start) = self.asked.pop_front_if(|_| may_begin) else { return Ok(false) };
        self.begin_epoch(start, world)?;
        Ok(true)
    }
}
