//! When an app has made progress after a failure. The retries of its tasks, the moves of its
//! executors and the restarts of its processes all follow this rule, and until then users see why a
//! task has failed.

use crate::common::limits::{FORGOTTEN_AFTER, PROGRESS_EPOCHS};
use crate::id::Epoch;
use crate::time::Time;

/// What an app, or a part of it, has reached at some time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProgressMark {
    pub(crate) at: Time,
    /// The last committed epoch.
    pub(crate) committed: Epoch,
    /// The last epoch whose output is visible.
    pub(crate) visible: Epoch,
    /// Records that were read up to the last committed epoch; none if this is not known.
    pub(crate) records: Option<u64>,
}

impl ProgressMark {
    /// True if there was progress since an earlier failure. Epochs alone do not show this: they
    /// also commit while a task waits for the record at which it fails, or while a sink cannot make
    /// its output visible.
    pub(crate) fn is_progress_since(self, before: Self) -> bool {
        // A leader that has had no report does not know how many records were read.
        let has_read =
            before.records.is_none_or(|before| self.records.is_some_and(|now| now != before));
        let has_results = has_read && self.visible > before.committed;
        self.committed.0 >= before.committed.0 + PROGRESS_EPOCHS
            && (has_results || self.at.since(before.at) >= FORGOTTEN_AFTER)
    }
}
