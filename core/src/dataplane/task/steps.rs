//! How long the steps of a task take, and how many records fit into one.
//!
//! During a step, the thread does nothing else: it starts no epoch, returns no credit and answers
//! no peer. So a step gets as many records as the steps before it have processed in
//! [`STEP_TARGET`]. It begins with one, because nothing is known about the functions of the job.

use alloc::vec::Vec;

use super::{StepOutcome, Task, World};
use crate::common::fault::{Fault, Faults};
use crate::common::limits::STEP_TARGET;
use crate::effect::Effect;
use crate::time::Duration;

/// The steps of a task, if the driver has a clock for them.
#[derive(Clone, Copy, Debug)]
pub(super) struct StepTimes {
    /// How long all of them have taken.
    pub(super) busy: Duration,
    /// The most records of the next one.
    records: u64,
}

impl StepTimes {
    const FIRST: Self = Self { busy: Duration::ZERO, records: 1 };

    /// A step has taken this time for this many records. The limit grows only if it was reached, so
    /// it stays near what the task has needed.
    fn adapt_limit(&mut self, records: u64, took: Duration) {
        if took > STEP_TARGET && records > 0 {
            let fit = u128::from(records) * STEP_TARGET.as_nanos() / took.as_nanos();
            self.records = self.records.min(fit as u64).max(1);
        } else if records >= self.records && 2 * took <= STEP_TARGET {
            self.records *= 2;
        }
    }
}

impl<F: Faults> Task<F> {
    /// True if its driver has a clock for steps.
    pub(crate) const fn is_timed(&self) -> bool {
        self.steps.is_some()
    }

    /// One step: takes at most one batch, or polls a source once. If the guard has a clock, `world`
    /// shows the time after the step.
    pub fn step(&mut self, world: &mut World<'_>, fx: &mut Vec<Effect>) -> StepOutcome {
        let limit = self.steps.filter(|_| !F::has(Fault::StepsWithoutLimit));
        self.logic.outputs().begin_step(world.now, limit.map(|steps| steps.records));
        let (wrote, waited) = (self.snapshots.is_writing(), world.files.waited());
        let turn = self.untimed_step(world, fx);
        let records = self.logic.outputs().end_step();
        let wrote = wrote || self.has_worked_on_lsm();
        if let Some(took) = world.catch_up() {
            let steps = self.steps.get_or_insert(StepTimes::FIRST);
            steps.busy += took;
            // A slice of a snapshot, or a wait for a server, takes as long with fewer records.
            if !wrote || took <= STEP_TARGET {
                let waited = world.files.waited().saturating_sub(waited);
                steps.adapt_limit(records, took.saturating_sub(waited));
            }
        }
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The records of each step of a task that always has more, at these costs in microseconds.
    fn steps(costs: &[u64]) -> Vec<u64> {
        let mut steps = StepTimes::FIRST;
        let step = |cost: &u64| {
            let records = steps.records;
            steps.adapt_limit(records, Duration::from_micros(cost * records));
            records
        };
        costs.iter().map(step).collect()
    }

    #[test]
    fn a_step_gets_the_records_that_fit_into_its_time() {
        assert_eq!(steps(&[20_000; 4]), [1; 4]);
        assert_eq!(steps(&[1_000; 6]), [1, 2, 4, 8, 8, 8]);
        assert_eq!(steps(&[0, 0, 0, 0, 5_000, 5_000, 0, 0]), [1, 2, 4, 8, 16, 2, 2, 4]);
    }

    #[test]
    fn a_limit_that_is_not_reached_does_not_grow() {
        let mut steps = StepTimes::FIRST;
        (0..100).for_each(|_| steps.adapt_limit(steps.records.min(5), Duration::ZERO));
        assert_eq!(steps.records, 8);
    }
}
