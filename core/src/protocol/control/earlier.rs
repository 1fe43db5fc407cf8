//! Which versions of an app have worked.

use serde::{Deserialize, Serialize};

use crate::id::{AppId, AppTerm, Epoch};

/// The last epoch in the commit log at the time when an app master has read it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundEpoch {
    /// The epoch; 0 if the log had none, or if the app master has not read it yet.
    pub epoch: Epoch,
    /// The term of the app master that has committed it.
    pub term: AppTerm,
}

/// What the versions of an app before it have left. All versions use the same commit log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EarlierVersions {
    /// The last one that has committed an epoch of its own.
    pub worked: Option<AppId>,
    /// Their last epoch, with which the app begins.
    pub epoch: Epoch,
}

impl EarlierVersions {
    /// Adds the next version, and returns whether it has worked. An app that continues reports the
    /// epoch that it has found, so it has worked only if it reports a later one.
    pub(crate) fn add(&mut self, app: AppId, committed: Epoch) -> bool {
        let has_worked = committed > self.epoch;
        if has_worked {
            *self = Self { worked: Some(app), epoch: committed };
        }
        has_worked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_has_worked_if_it_has_committed_a_later_epoch_than_those_before() {
        let mut earlier = EarlierVersions::default();
        let reported = [(1, 0), (2, 5), (3, 5), (4, 9), (5, 0)];
        let worked = reported.map(|(app, epoch)| earlier.add(AppId(app), Epoch(epoch)));
        assert_eq!(worked, [false, true, false, true, false]);
        assert_eq!(earlier, EarlierVersions { worked: Some(AppId(4)), epoch: Epoch(9) });
    }
}
