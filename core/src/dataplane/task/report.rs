//! What a task reports to its app master, besides snapshots and failures.

use alloc::vec::Vec;

use super::{RunState, Task};
use crate::common::fault::Faults;
use crate::effect::Effect;
use crate::id::{AppTerm, Epoch};
use crate::protocol::message::{Message, TaskPhase, TaskReport};
use crate::request::Place;
use crate::time::{Duration, Time, seconds};

/// A stop waits up to this long for a table.
const LOAD_REPORT_EVERY: Duration = seconds(3);

impl<F: Faults> Task<F> {
    /// Tells the app master of the first record that was out of order.
    pub(super) fn report_straggler(&mut self, fx: &mut Vec<Effect>) {
        if let Some(record) = self.logic.take_straggler() {
            let (task, attempt) = (self.info.task, self.info.attempt);
            let message = Message::Straggler { task, attempt, record };
            fx.push(Effect::Send { to: Place::AppMaster, message });
        }
    }

    /// Tells the app master from time to time that a barrier waits until a table is loaded.
    pub(super) fn report_table_load(&mut self, now: Time, fx: &mut Vec<Effect>) {
        if !self.asked.is_empty()
            && self.logic.holds_epochs()
            && *self.reports_load_at.get_or_insert(now + LOAD_REPORT_EVERY) <= now
        {
            self.reports_load_at = None;
            let message = Message::LoadsTable { task: self.info.task, attempt: self.info.attempt };
            fx.push(Effect::Send { to: Place::AppMaster, message });
        }
    }

    /// The epoch from which it continued.
    #[must_use]
    pub const fn restored(&self) -> Epoch {
        self.restored
    }

    /// The state of the task, for an app master that did not deploy it. `term` is the term of the
    /// app master that deployed it.
    #[must_use]
    pub fn report(&self, term: AppTerm) -> TaskReport {
        let passed = self.snapshots.last_epoch();
        let asked = self.asked.back().map(|start| start.epoch);
        let aligned = self.alignment.last_open();
        TaskReport {
            task: self.info.task,
            attempt: self.info.attempt,
            term,
            phase: match &self.phase {
                RunState::Restoring { .. } => TaskPhase::Restoring,
                RunState::Ready => TaskPhase::Ready,
                RunState::Running | RunState::Ending => TaskPhase::Running,
                RunState::Ended => TaskPhase::Ended,
                RunState::Failed => TaskPhase::Failed { reason: self.failure.clone() },
            },
            restored: self.restored,
            passed,
            heard: passed.max(asked.unwrap_or_default()).max(aligned.unwrap_or_default()),
            stopped: self.stopped || self.asked.iter().any(|start| start.stop),
            finished: self.snapshots.final_snapshot().cloned(),
        }
    }
}
