//! Errors of tasks.

use alloc::string::String;
use alloc::vec::Vec;

use super::{RunState, Task};
use crate::common::fault::Faults;
use crate::dataplane::flow::logic::{Logic, TaskInfo};
use crate::effect::Effect;
use crate::protocol::message::{ErrorKind, Message};
use crate::request::{IoError, IoErrorKind, Place};

/// Why a task has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TaskError {
    /// Whether another try can succeed.
    pub(crate) kind: ErrorKind,
    /// What happened and what to do, for the user.
    pub(crate) reason: String,
}

impl TaskError {
    /// An error that a call of the logic has returned.
    pub(super) fn of(logic: &dyn Logic, reason: String) -> Self {
        if logic.has_failed_for_good() { Self::lasting(reason) } else { reason.into() }
    }

    pub(crate) const fn lasting(reason: String) -> Self {
        Self { kind: ErrorKind::Final, reason }
    }

    pub(crate) const fn defect(reason: String) -> Self {
        Self { kind: ErrorKind::Defect, reason }
    }
}

/// An error of which only the text is known may pass.
impl From<String> for TaskError {
    fn from(reason: String) -> Self {
        Self { kind: ErrorKind::Retry, reason }
    }
}

/// Whether a request that has failed like this can succeed in another try. Also a missing right may
/// appear by itself: servers refuse requests while they start or while a login is being renewed.
pub(super) const fn kind_of(error: &IoError) -> ErrorKind {
    match error.kind {
        IoErrorKind::Unavailable => ErrorKind::Unavailable,
        IoErrorKind::NotFound
        | IoErrorKind::Denied
        | IoErrorKind::Full
        | IoErrorKind::Damaged
        | IoErrorKind::Other => ErrorKind::Retry,
    }
}

impl<F: Faults> Task<F> {
    /// The task fails with this reason.
    pub(crate) fn fail(&mut self, error: impl Into<TaskError>, fx: &mut Vec<Effect>) {
        let TaskError { kind, reason } = error.into();
        self.phase = RunState::Failed;
        self.failure.clone_from(&reason);
        let TaskInfo { task, attempt, .. } = self.info;
        let message = match kind {
            ErrorKind::Retry => Message::Failed { task, attempt, reason },
            ErrorKind::Final | ErrorKind::Defect | ErrorKind::Unavailable => {
                Message::FailedForGood { task, attempt, kind, reason }
            }
        };
        fx.push(Effect::Send { to: Place::AppMaster, message });
    }
}
