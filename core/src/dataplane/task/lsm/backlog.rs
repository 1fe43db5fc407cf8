//! Interruptible timers: while a task loads the keys of many due timers, it takes records and
//! barriers. Its clock has advanced, but its readers get that watermark only after the timers.

use super::super::Task;
use crate::common::fault::{Fault, Faults};
use crate::dataplane::flow::state::TimerBacklog;
use crate::dataplane::flow::state::lsm::EVENT;
use crate::time::EventTime;

/// A watermark that waits for timers. Later ones do not replace it, so it also passes if the task
/// never catches up.
#[derive(Clone, Copy)]
pub(super) struct HeldWatermark {
    at: EventTime,
    /// The timer entries up to this time have to run first.
    after: EventTime,
}

impl<F: Faults> Task<F> {
    /// True if a stop, the end of an input or a replay may come next.
    pub(super) fn awaits_timers(&self) -> bool {
        self.gate.is_before_end() || self.alignment.is_ending() || self.replays.is_at_hand()
    }

    /// During a backlog, passes on only a watermark whose timers have run. False without a backlog.
    pub(in crate::dataplane::task) fn forward_behind_backlog(&mut self) -> bool {
        let held = self.large.held.take();
        let Some(backend) = &self.large.backend else { return false };
        let Some(cache) = self.logic.cache() else { return false };
        if cache.residents().backlog == TimerBacklog::None || F::has(Fault::WatermarkBeforeBacklog)
        {
            return false;
        }
        let (after, _) = cache.event_times();
        if let Some(at) = self.forward.map(|at| self.logic.reached(at)) {
            // A watermark hold ends with the clock, although its timer may not have run.
            let held = held.map_or(HeldWatermark { at, after }, |it| HeldWatermark {
                at: it.at.min(at),
                ..it
            });
            if backend.tree.timers_done()[EVENT] >= held.after.0 {
                self.logic.outputs().watermark(held.at);
            } else {
                self.large.held = Some(held);
            }
        }
        true
    }
}
