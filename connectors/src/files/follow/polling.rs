//! When a followed file is looked at again.

use gear_core::time::{Duration, Time, WallTime};

use crate::files::FOLLOW_POLL;

/// A followed file is looked at again after this part of the time for which it has been quiet.
const QUIET_SHARE: u32 = 32;

/// For how long a followed file has been quiet, and when it is polled next.
#[derive(Debug, Default)]
pub(crate) struct Polling {
    /// When the file had its last text, or when the task began to follow it.
    last_data_at: Time,
    /// When the file was last written to, if all of its lines have been given.
    pub(crate) silent_since: Option<WallTime>,
    /// When to look for new lines.
    pub(crate) look_at: Time,
    /// The engine waits until a read meets the end of the log.
    pub(crate) is_asked: bool,
}

impl Polling {
    pub(crate) const fn note_data(&mut self, now: Time) {
        self.last_data_at = now;
    }

    pub(crate) fn quiet_for(&self, now: Time) -> Duration {
        now.since(self.last_data_at)
    }

    /// Leaves the file alone until this time, which it returns.
    pub(crate) const fn wait_until(&mut self, time: Time) -> Time {
        self.look_at = time;
        time
    }

    /// Decides when to look again at a file that has no new line. `slowest` is the longest time
    /// between two looks, unless the `pause` for a slow server is longer.
    pub(crate) fn rest(&mut self, now: Time, slowest: Duration, pause: Duration) -> Time {
        let quiet = self.quiet_for(now) / QUIET_SHARE;
        self.wait_until(now + quiet.clamp(FOLLOW_POLL, slowest.max(FOLLOW_POLL)).max(pause))
    }
}
