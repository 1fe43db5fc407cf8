//! How a task begins in a test: with the quarantined records of a capture, if there are any.

use alloc::string::String;

use super::{Task, World};
use crate::common::fault::Faults;
use crate::dataplane::flow::chain::push::ReplayOutcome;
use crate::dataplane::flow::outputs::observer::Observation;

impl<F: Faults> Task<F> {
    pub(super) fn begin_in_test(&mut self) {
        let is_keyed = self.logic.cache().is_some();
        let outputs = self.logic.outputs();
        outputs.observe(Observation::Restored(self.restored));
        let (epoch, records) = &mut outputs.hooks.captured;
        // Each task of a keyed operator leaves out the keys of the others.
        records.retain(|it| self.info.task.index == 0 || is_keyed && it.operator == self.info.uid);
        self.has_captured_records =
            !records.is_empty() && self.restored <= *epoch && !self.finished_before;
    }

    /// Gives the next of these records to its operator, unless its key has to be loaded first.
    pub(super) fn give_captured_record(&mut self, world: &mut World<'_>) -> Result<(), String> {
        let Some(entry) = self.logic.outputs().hooks.captured.1.pop_front() else {
            self.has_captured_records = false;
            return Ok(());
        };
        if !self.logic.can_replay(&entry, world.guard) {
            self.logic.outputs().hooks.captured.1.push_front(entry);
            return Ok(());
        }
        let (pause, late) = (self.logic.outputs().pause.take(), self.logic.late());
        let (mut cx, guard) = world.cx_and_guard(&mut self.io);
        let given = self.logic.replay(&entry, guard, &mut cx);
        self.logic.outputs().pause = pause;
        self.logic.cache().into_iter().for_each(|cache| cache.residents().ahead.clear());
        let is_late = self.logic.late() > late;
        if given? == ReplayOutcome::Changed || is_late {
            self.logic.outputs().observe(Observation::NotRepeated { entry: &entry, is_late });
        }
        Ok(())
    }
}
