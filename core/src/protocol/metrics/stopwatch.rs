//! Adds up the times in which something holds, such as that a task is blocked.

use crate::time::{Duration, Time};

#[derive(Debug, Default)]
pub(crate) struct Stopwatch {
    /// The sum of the times that have ended.
    before: Duration,
    since: Option<Time>,
}

impl Stopwatch {
    /// Starts or stops it.
    pub(crate) fn set_running(&mut self, runs: bool, now: Time) {
        if runs {
            self.since.get_or_insert(now);
        } else if let Some(since) = self.since.take() {
            self.before += now.since(since);
        }
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.since.is_some()
    }

    /// The sum of all times until `now`.
    pub(crate) fn total_until(&self, now: Time) -> Duration {
        self.before + self.since.map_or(Duration::ZERO, |since| now.since(since))
    }
}
