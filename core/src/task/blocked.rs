//! How long a task could do nothing, because the tasks after it, or the target of its sink,
//! accepted nothing.

use crate::time::{Duration, Time};

#[derive(Debug, Default)]
pub(super) struct Blocked {
    /// The sum of the times that have ended.
    before: Duration,
    since: Option<Time>,
}

impl Blocked {
    /// Notes whether the task is blocked now.
    pub(super) fn set_blocked(&mut self, waits: bool, now: Time) {
        if waits {
            self.since.get_or_insert(now);
        } else if let Some(since) = self.since.take() {
            self.before += now.since(since);
        }
    }

    /// True if the task was blocked when this was noted last.
    pub(super) const fn is_blocked(&self) -> bool {
        self.since.is_some()
    }

    /// The sum of all times until `now`.
    pub(super) fn total_until(&self, now: Time) -> Duration {
        self.before + self.since.map_or(Duration::ZERO, |since| now.since(since))
    }
}
