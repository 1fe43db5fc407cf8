//! What a task can use during a step.

use crate::api::files::Files;
use crate::api::sink::IoQueue;
use crate::dataplane::flow::chain::push::Guard;
use crate::dataplane::flow::logic::Cx;
use crate::time::{Duration, Time, WallTime};

/// What a task can use during a step.
pub struct World<'a> {
    /// The monotonic time.
    pub now: Time,
    /// The wall-clock time. A driver reads it before `now`: tasks advance it by the time since
    /// `now`, so it would otherwise run ahead, and go back at the next reading.
    pub wall: WallTime,
    /// Files to read.
    pub files: &'a mut dyn Files,
    /// Catches panics of the user's code.
    pub guard: &'a mut dyn Guard,
}

impl World<'_> {
    /// Sets both clocks to the present. Returns the time that has passed; none if the guard has no
    /// clock.
    pub(super) fn catch_up(&mut self) -> Option<Duration> {
        let now = self.guard.now()?.max(self.now);
        // Whole microseconds of both, so that the remainders of many short steps are not lost.
        let micros = now.0 / 1_000 - self.now.0 / 1_000;
        let passed = now.since(self.now);
        (self.now, self.wall) = (now, WallTime(self.wall.0.saturating_add_unsigned(micros)));
        Some(passed)
    }

    /// What a call of the logic can use.
    pub(super) fn cx<'c>(&'c mut self, io: &'c mut IoQueue) -> Cx<'c> {
        self.cx_and_guard(io).0
    }

    /// What a call of the logic can use, and the guard for user code in it.
    pub(super) fn cx_and_guard<'c>(
        &'c mut self,
        io: &'c mut IoQueue,
    ) -> (Cx<'c>, &'c mut dyn Guard) {
        let cx = Cx { now: self.now, wall: self.wall, files: self.files, io };
        (cx, self.guard)
    }
}
