//! Why a change is not possible.

use alloc::string::String;

use crate::common::dag::{PartError, ScaleError};
use crate::id::AppId;
use crate::protocol::control::ExecutorRange;

/// Why a change is not possible. A text names no command and no option: the caller adds them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeRefusal {
    /// There is not exactly one operator with a name.
    #[error(transparent)]
    Operator(ScaleError),
    /// An operator, the number of tasks that was asked for, and the number that it would get.
    #[error(
        "`{0}` cannot have {1} tasks, because it needs as many as another operator that gets {2}: \
         ask for the same number"
    )]
    SharedTasks(String, u32, u32),
    /// Numbers of tasks were asked for, and the app has this range.
    #[error("{0} scales itself within {1} executors")]
    ScalesItself(AppId, ExecutorRange),
    /// The scale changes nothing.
    #[error("{0} has this parallelism already")]
    SameParallelism(AppId),
    /// The name of the new job, the app, and the name of its job.
    #[error(
        "the binary contains the job `{0}`, and the state of {1} belongs to the job `{2}`: give \
         the job its old name, or submit it as another app"
    )]
    OtherJob(String, AppId, String),
    /// One of the binaries has not answered what its streams carry.
    #[error("the program of one of the two versions has not said what its streams carry")]
    PartUnsupported,
    /// The graphs do not allow this part.
    #[error(transparent)]
    Part(PartError),
    /// The guarantee does not allow a part.
    #[error("an app that runs at most once can only be replaced as a whole")]
    PartAtMostOnce,
    /// An option for all tasks would change, and its present value.
    #[error("{0} applies to all tasks, and those that keep running have `{1}`")]
    OtherOption(String, String),
    /// A type of records would change, and its writer and reader, of which one runs on.
    #[error("the fields of `{0}` have changed, and `{1}` sends such records to `{2}`")]
    OtherFields(String, String, String),
    /// The state of a processor outside the part would change.
    #[error("`{0}` keeps state of another type in the new version")]
    OtherState(String),
    /// The output of a sink outside the part would move.
    #[error("`{0}` writes to another place in the new version")]
    OtherPlace(String),
    /// The app has processed all of its input.
    #[error("{0} has finished, so another version would have nothing to do")]
    Finished(AppId),
    /// A processor is gone, and what it holds.
    #[error("the new version has no `{0}`, which holds {1}")]
    WouldLose(String, &'static str),
    /// A processor, and why it cannot read its state.
    #[error("`{0}` cannot go on with its state: {1}")]
    Misfit(String, String),
    /// A processor, and the new and the old kind of its connector.
    #[error(
        "`{0}` has a connector of the kind `{1}`, which cannot go on with what the one of the kind \
         `{2}` has saved: give it another name"
    )]
    OtherConnector(String, String, String),
    /// The version that was named, and the app.
    #[error("{0} is not an earlier version of {1}, or does not differ from it")]
    NotEarlier(AppId, AppId),
    /// The app has no version to return to.
    #[error("no earlier version of {0} that differs from it has committed an epoch")]
    NoEarlier(AppId),
    /// The version that has ended, the app, and an even earlier version.
    #[error(
        "nothing has to be taken back: {0} has ended before its first epoch, and {1} runs the \
         version before it"
    )]
    TakenBack(AppId, AppId, Option<AppId>),
    /// The version that prepares, and the one that still runs.
    #[error("{0} prepares to return to an earlier version already")]
    ReturnsAlready(AppId, AppId),
}
