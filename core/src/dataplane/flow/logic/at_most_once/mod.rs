//! What keeps a job that runs at most once from doing anything twice.
//!
//! Such a job makes its output visible at once. After a failure it neither reads nor writes again
//! what it may have read or written before. So before a task does something that it could repeat,
//! an epoch has to say that it may have done it. The epoch *claims* more than the task has done by
//! then: as much as the task probably does until the next epoch commits. After a failure, a task
//! treats everything that the last epoch claims as done. That is the gap.
//!
//! - Sources claim records: [`ReadClaims`]. Where an input grows without end, a source continues
//!   with what is new instead.
//! - Windows and timers claim event time: [`ClockClaims`].
//! - Count windows and joins give results when a record comes, so event time says nothing about
//!   them. After a failure they leave out each result that could repeat a record: see
//!   `Logic::has_gap_to_repair`.
//!
//! When a user stops a job, its last epoch claims nothing, and so nothing is lost.

mod clock;
mod reading;

pub(crate) use clock::ClockClaims;
pub(crate) use reading::{ReadClaims, put_claim, take_claim};

/// An epoch claims this many times what was done since the epoch before. The claim has to last
/// until the next epoch commits, which takes longer than the time between two epochs.
const CLAIMED_TIMES: u32 = 3;
