//! Spreads the tasks again when an executor has come too late to get any.
//!
//! Tasks do not wait long for an executor that is lost or cannot be reached: the others take them.
//! Without this module they would stay there for good. They move like the tasks of a processor that
//! gets another parallelism: after a pause at an epoch, so no record is processed twice.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::master::{AppMaster, notice};
use super::plan::Guarantee;
use super::regions::Region;
use crate::common::backoff::Backoff;
use crate::common::fault::Faults;
use crate::effect::Effect;
use crate::id::{Epoch, ProcessorId};
use crate::request::Level;
use crate::time::{Time, seconds};

/// The time between two looks at the places of the tasks. It grows while moves do not help, because
/// each one costs a restore.
const PAUSES: Backoff = Backoff::new(seconds(4), seconds(30 * 60));

/// When the app master looks next whether executors lack tasks.
#[derive(Clone, Debug, Default)]
pub(super) struct SpreadTimer {
    /// It looks only after a later epoch has committed, so that it adds to no other trouble.
    committed: Epoch,
    not_before: Time,
    /// Looks in a row that have found an executor without tasks.
    found: u32,
}

impl<F: Faults> AppMaster<F> {
    /// True if all tasks run, and nothing else is under way that moving them would disturb.
    pub(super) fn is_calm(&self) -> bool {
        let coordinator = self.run.as_ref().map(|run| &run.coordinator);
        coordinator.is_some_and(|it| it.is_running() && it.ending().is_none())
            && self.outcome().is_none()
            && !(self.stop_asked || self.scaling.is_under_way() || self.replays.is_busy())
            && self.plan.guarantee != Guarantee::AtMostOnce
            && self.tasks.regions.iter().all(Region::is_running)
    }

    /// Begins to move tasks, if two looks in a row find that more executors could have some.
    pub(super) fn rebalance_tasks(&mut self, now: Time, out: &mut Vec<Effect>) {
        let Some(run) = &self.run else { return };
        let committed = run.coordinator.committed();
        let is_new = core::mem::replace(&mut self.spreading.committed, committed) < committed;
        if !is_new || now < self.spreading.not_before || !self.is_calm() {
            return;
        }
        let moving = self.misplaced_processors();
        let found = if moving.is_empty() { 0 } else { self.spreading.found.saturating_add(1) };
        let not_before = now + PAUSES.pause(found.saturating_sub(1));
        self.spreading = SpreadTimer { committed, not_before, found };
        if found > 1 {
            notice(Level::Info, "tasks move to executors that have none".into(), out);
            self.scaling.begin_move::<F>(now, moving, &self.plan);
            self.call_coordinator(out, |coordinator, _| coordinator.hold());
        }
    }

    /// The processors whose tasks would get other places now, if these are on more executors.
    fn misplaced_processors(&self) -> BTreeSet<ProcessorId> {
        let fleet = self.fleet.as_ref();
        let fleet = fleet.filter(|it| it.is_ready() && self.inheritance.can_place(it, &self.plan));
        let Some(fleet) = fleet else { return BTreeSet::new() };
        let (mut used, mut possible, mut moving) =
            (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for (task, executor) in &self.tasks.placement {
            let seat = self.inheritance.executor_of(fleet, &self.plan, *task);
            used.insert(*executor);
            possible.insert(seat);
            moving.extend((seat != *executor).then_some(task.processor));
        }
        if possible.len() > used.len() { moving } else { BTreeSet::new() }
    }
}
