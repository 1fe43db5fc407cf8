//! How an app ends, and its state until then.

use alloc::string::String;
use alloc::vec::Vec;

use crate::dataplane::checkpoint::log::LogError;
use crate::dataplane::checkpoint::recovery::RecoveryError;
use crate::dataplane::checkpoint::savepoint::SavepointError;
use crate::id::{AppTerm, Epoch, ExecutorId, TaskId};
pub use crate::protocol::metrics::Stage;
use crate::time::Duration;

/// How an app ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All tasks have finished, and all output is visible.
    Finished {
        /// The last epoch.
        epoch: Epoch,
    },
    /// The app had finished in an earlier run.
    AlreadyFinished {
        /// The last epoch.
        epoch: Epoch,
    },
    /// The user asked for a stop. The app continues from there when it is started again.
    Stopped {
        /// The last committed epoch; none if no epoch has committed.
        epoch: Option<Epoch>,
    },
    /// The app failed. It continues from the last committed epoch when it is started again.
    Failed(Failure),
}

/// Why an app failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// The commit log cannot be used.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The app cannot continue from its saved state.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// The app cannot start from the savepoint.
    #[error(transparent)]
    Savepoint(#[from] SavepointError),
    /// An executor is lost that had to run until the end.
    #[error("{executor} is lost: {reason}")]
    Executor {
        /// The executor.
        executor: ExecutorId,
        /// The reason, as far as it is known.
        reason: String,
    },
    /// The job cannot run: its arguments are wrong, or its input cannot be read.
    #[error("the job cannot run: {reason}")]
    Job {
        /// What happened and what to do.
        reason: String,
    },
    /// A task has failed.
    #[error("`{uid}` (task {index}) cannot go on: {reason}")]
    Task {
        /// The name of its processor.
        uid: String,
        /// Which of the processor's tasks.
        index: u32,
        /// What happened and what to do.
        reason: String,
    },
    /// A typed source has reached its end without a single record that decodes.
    #[error(
        "`{name}` has refused all of its {records} records, so the job's type or an option of the \
         source does not fit the input; correct that, and submit a new app. One reason: {reason}"
    )]
    AllRefused {
        /// The source.
        name: String,
        /// How many records it has read.
        records: u64,
        /// Why it has refused one of them.
        reason: String,
    },
    /// A record of input that ends is late, and the job cannot read that input again by itself.
    #[error(
        "the results of `{uid}` would be incomplete, because {first}.{origin} For complete \
         results, {restart}. To go on with these, add `--keep-late`"
    )]
    LateInBoundedInput {
        /// The operator.
        uid: String,
        /// What the record has missed.
        first: String,
        /// A sentence about the first record that was out of order; empty if that is not known.
        origin: String,
        /// How to read the input again.
        restart: &'static str,
    },
    /// Most records of an operator have been late for a minute.
    #[error(
        "most records of `{uid}` have been late for a minute, {late} of them, so its results are \
         far from complete. For example, {first}. Check the times of the input, and the bound of \
         the watermarks. To go on, read `.late()` or add `--keep-late`"
    )]
    MostlyLate {
        /// The operator.
        uid: String,
        /// How many of its last records were late.
        late: u64,
        /// What one of them has missed.
        first: String,
    },
    /// A processor has refused most of its records for a minute.
    #[error(
        "`{uid}` has refused most of its records for a minute, {refused} of them, so its results \
         are far from complete. For example, {first}. Correct the job or its input, and then \
         replay the quarantine. To go on with such records, read `.dead_letters()` or add \
         `--on-bad-record keep`"
    )]
    MostlyRefused {
        /// The processor.
        uid: String,
        /// How many of its last records it has refused.
        refused: u64,
        /// Why it has refused one of them.
        first: String,
    },
    /// A processor of a new version has refused most of its first records.
    #[error(
        "`{uid}` has refused most of the first records of this version, {refused} of them. For \
         example, {first}. Correct the job. If the records are to blame, read `.dead_letters()` or \
         add `--on-bad-record keep`"
    )]
    RefusedOnProbation {
        /// The processor.
        uid: String,
        /// How many records it has refused.
        refused: u64,
        /// Why it has refused one of them.
        first: String,
    },
    /// The service of a new version has answered none of its first requests.
    #[error(
        "the service of `{uid}` has answered none of the first requests of this version, the last \
         time with: {reason}. Correct the job, or repeat the update when the service works. If the \
         records are to blame, add `--on-bad-record keep`"
    )]
    UnansweredOnProbation {
        /// The processor.
        uid: String,
        /// Why a request has failed.
        reason: String,
    },
    /// A source of a new version has found files, and can read none of them.
    #[error(
        "`{uid}` can read none of the first files of this version: {reason}. Correct the job. If \
         the files are to blame, correct or remove them, and repeat the update. To let them wait, \
         add `--on-bad-record keep`"
    )]
    UnreadableOnProbation {
        /// The source.
        uid: String,
        /// Why it cannot read one of them.
        reason: String,
    },
    /// A call of a new version has not returned, and the version has not accepted any records.
    #[error(
        "this version hangs at its first records: a call of the job has held {executor} up for \
         more than {} s, and its log names the operator. Correct the job",
        crate::common::limits::HANGS_AFTER.as_secs()
    )]
    HangsOnProbation {
        /// The executor of the call.
        executor: ExecutorId,
    },
    /// The input has ended, and the quarantine has records that the job has refused.
    #[error(
        "the job has written all its output, but its results lack records that it has refused, \
         which are in the quarantine: {refused} in all. For example in `{operator}`: {first}. \
         Correct the job or its input, or read `.dead_letters()`. To accept such results, add \
         `--on-bad-record keep`"
    )]
    EndedWithRefused {
        /// One operator that has refused records.
        operator: String,
        /// The refused records of all operators.
        refused: u64,
        /// Why it has refused one of them.
        first: String,
    },
    /// The input has ended, and the quarantine has late records.
    #[error(
        "the job has written all its output, but the results of `{uid}` lack late records, which \
         are in the quarantine: {late} in all. For example, {first}. Raise the time in \
         `Watermarks::bounded(..)`. For a pipe that is not sorted by time, add \
         `--in-any-order`. To accept such results, add `--keep-late`"
    )]
    EndedWithLate {
        /// One operator with late records.
        uid: String,
        /// The late records of all operators.
        late: u64,
        /// What one of them has missed.
        first: String,
    },
    /// The input has ended, and the quarantine cannot be read.
    #[error(
        "the job has written all its output, but its results may be incomplete: it has \
         quarantined records, and the quarantine cannot be read ({reason}). Check the checkpoint \
         store, and look at these records before you use the results"
    )]
    UnreadQuarantine {
        /// What is wrong with the store or with an object.
        reason: String,
    },
}

/// The state of an app.
#[derive(Clone, Debug, PartialEq)]
pub struct AppProgress {
    /// What the app master is doing.
    pub stage: Stage,
    /// Its term; 0 until it is known.
    pub term: AppTerm,
    /// The epoch from which it continued; none after a start without state, or if it is not known
    /// yet.
    pub recovered: Option<Epoch>,
    /// The last committed epoch; none if no epoch has committed.
    pub committed: Option<Epoch>,
    /// Epochs that have been started and are not committed.
    pub in_flight: usize,
    /// The oldest of them.
    pub oldest: Option<OpenEpoch>,
    /// Records that all sources have read, as of their last snapshots.
    pub records: u64,
    /// Quarantined records, as of the tasks' last snapshots.
    pub quarantined: u64,
    /// How often a region of tasks was rolled back to the last committed epoch.
    pub roll_backs: u64,
}

/// An epoch that is not committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenEpoch {
    /// The epoch.
    pub epoch: Epoch,
    /// Time since it was started.
    pub age: Duration,
    /// The tasks that have not reported; empty if the epoch is being written.
    pub waiting: Vec<TaskId>,
}
