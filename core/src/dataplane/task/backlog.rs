//! The barriers of a source say whether it still reads a backlog. With `--replace-rows`, the first
//! one that does not makes sinks delete all rows that the job has not written.

use alloc::format;

use super::alignment::BarrierOrigin;
use super::error::TaskError;
use super::{Task, World};
use crate::common::fault::Faults;
use crate::protocol::message::EpochStart;

impl<F: Faults> Task<F> {
    /// Lets a source send a barrier.
    pub(super) fn begin_epoch(
        &mut self,
        start: EpochStart,
        world: &mut World<'_>,
    ) -> Result<(), TaskError> {
        let origin = BarrierOrigin { at: world.wall, is_backlog: self.logic.is_in_backlog() };
        if !origin.is_backlog {
            self.end_backlog()?;
        }
        self.pass_barrier(start, origin, world)
    }

    /// Stops a repair that would delete most rows because their records are quarantined. Both
    /// counts include earlier runs, so a restart does not get past this.
    pub(super) fn end_backlog(&mut self) -> Result<(), TaskError> {
        self.store_quarantined()?;
        let ((records, _), quarantined) = (self.logic.read(), self.snapshots.quarantined());
        if self.logic.end_first_copy() && quarantined > records / 2 {
            return Err(TaskError::lasting(format!(
                "this task has quarantined {quarantined} of its {records} records, so \
                 --replace-rows would delete their rows. Correct the job or its input, and start \
                 with `--fresh --replace-rows` again. Each task counts for itself, so a few bad \
                 records weigh less with --parallelism 1. If the repair has ended, leave the \
                 option out"
            )));
        }
        Ok(())
    }
}
