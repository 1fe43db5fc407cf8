//! What a user asks for, and which version follows from it.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::{ChangeRefusal, Versions};
use crate::id::AppId;
use crate::protocol::control::{AppSpec, AppStatus, ExecutorRange, JobArguments};

/// A change that a user asks for. What is not given stays as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeRequest {
    /// Another program.
    Update {
        /// The digest of its binary.
        binary: Option<Vec<u8>>,
        /// Its arguments.
        arguments: Option<Vec<String>>,
        /// The operators to replace; empty to replace the whole app.
        only: Vec<String>,
    },
    /// Another parallelism.
    Scale {
        /// Numbers of tasks, by the name of an operator.
        tasks: BTreeMap<String, u32>,
        /// The number of executors.
        executors: Option<u32>,
    },
    /// A range of executors, in which the app scales itself.
    Autoscale(ExecutorRange),
    /// This earlier version, or else the last other one that has worked.
    Rollback(Option<AppId>),
    /// This version, which follows from a [`Declaration`](super::Declaration).
    Declared(Box<AppSpec>),
}

impl ChangeRequest {
    /// The version that is to run in place of `app`. `all` are all apps.
    ///
    /// # Errors
    /// If there is no such version.
    pub fn next_version(
        &self,
        app: &AppStatus,
        all: &[AppStatus],
    ) -> Result<AppSpec, ChangeRefusal> {
        let mut next = inherited(&app.spec);
        let before = JobArguments::parse(&next.arguments);
        match self {
            Self::Update { binary, arguments, .. } => {
                next.binary = binary.clone().unwrap_or(next.binary);
                if let Some(new) = arguments {
                    let after = before.replaced_by(JobArguments::parse(new));
                    let range = after.range();
                    next.arguments = after.into_words();
                    if range.is_some() {
                        next = next.resized(next.executors, range);
                    }
                }
            }
            Self::Autoscale(range) if before.range() == Some(*range) => {
                return Err(ChangeRefusal::SameParallelism(app.app));
            }
            Self::Autoscale(range) => next = next.resized(next.executors, Some(*range)),
            Self::Scale { tasks, executors } if let Some(range) = before.range() => {
                next.arguments = before.with_tasks(tasks).into_words();
                next = next
                    .resized(executors.ok_or(ChangeRefusal::ScalesItself(app.app, range))?, None);
            }
            Self::Scale { tasks, executors } => {
                next.arguments = before.with_tasks(tasks).into_words();
                next.executors = executors.unwrap_or(next.executors);
            }
            Self::Declared(spec) => next.clone_from(spec),
            Self::Rollback(to) => {
                let executors = next.executors;
                next = Versions::of(app, all).earlier(*to)?.spec.clone();
                // The load is still that of today.
                if let Some(range) = next.range() {
                    next = next.resized(executors, Some(range));
                }
            }
        }
        Ok(next)
    }

    /// True if the next version may have inherited numbers of tasks of operators that it lacks.
    #[must_use]
    pub fn inherits_tasks(&self) -> bool {
        let sets = |new: &[String]| JobArguments::parse(new).sets_parallelism();
        matches!(self, Self::Update { arguments, .. } if !arguments.as_deref().is_some_and(sets))
    }

    /// The operators to replace while the rest runs on. If the app has ended, all have to start.
    #[must_use]
    pub fn part(&self, has_ended: bool) -> Option<&[String]> {
        match self {
            Self::Update { only, .. } if !has_ended && !only.is_empty() => Some(only.as_slice()),
            _ => None,
        }
    }
}

/// What the next version takes over: it replaces the whole app, and needs consents of its own.
pub(super) fn inherited(spec: &AppSpec) -> AppSpec {
    let arguments = JobArguments::parse(&spec.arguments).without_consents().into_words();
    AppSpec { arguments, ..spec.whole() }
}
