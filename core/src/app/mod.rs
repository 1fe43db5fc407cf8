//! The master of one app. It leads the app's commit log, its epochs, and the life of its tasks.
//!
//! [`AppMaster`] takes the inputs ([`master`]) and the requests of users (`requests`). It runs the
//! epochs (`epochs`), rolls regions of tasks back and brings them up again (`deploy`), finds out
//! which tasks of an earlier app master still run (`takeover`), gives tasks to executors that have
//! none (`spread`), judges records that are out of order (`late`), and tells how far the app is
//! (`status`).
//!
//! Its parts own their state, and borrow what they need: `AppSavepoints`, `ReplayRequests` of the
//! quarantine, `AppParallelism` while the app runs, the `VersionHandover` of executors from the
//! version before, and the `SourcePacing` of sources that wait for each other. `DeployedTasks` and
//! `ExecutorFleet` know where the tasks run, and the `Autoscaler` follows the load. `previous_runs`
//! decides what a run has to do before its app master starts.

mod autoscale;
pub mod capture;
mod deploy;
mod epochs;
mod fleet;
mod followers;
mod handover;
mod job;
mod last_check;
mod late;
pub mod master;
mod merge;
mod notices;
pub mod outcome;
mod pace;
mod previous_runs;
mod probation;
mod regions;
mod replays;
pub mod reports;
mod requests;
mod savepoints;
mod scale;
mod shares;
mod spread;
mod status;
mod tails;
mod takeover;
mod tasks;
#[cfg(test)]
mod tests;
mod timers;

pub(crate) use fleet::{EXECUTORS_WAIT, seat_among};
pub use job::{SourceError, plan_job};
pub use last_check::MissingRecords;
pub use master::AppMaster;
pub use outcome::{AppProgress, Failure, OpenEpoch, Outcome};
pub use previous_runs::{EarlierRuns, NextRun, RerunRefusal};
#[cfg(test)]
pub(crate) use regions::{
    FIRST_OUTAGE_MAX, OUTAGE_BACKOFF_MAX, RETRY_BACKOFF_MAX, TASK_RETRIES_MAX,
};
pub use replays::{QuarantineReply, QuarantineRequest, QuarantineResult};
pub(crate) use savepoints::SavepointResult;
pub(crate) use scale::RescaleResult;
pub use scale::{changed_parallelism, changed_version};
#[cfg(test)]
pub(crate) use timers::AppTimer;

pub use crate::dataplane::checkpoint::plan::{self, AppPlan, Guarantee, Placement, ProcessorPlan};
pub use crate::protocol::metrics::Stage;
