//! How sources wait for each other in event time, which Flink calls watermark alignment.
//!
//! A window or a join keeps each record until the watermark has passed it. So a source that is far
//! ahead of another one only fills the memory. Three parties prevent that:
//!
//! 1. An executor reports *pressure* when such state uses a part of its budget. Until then, no
//!    source waits and nothing is sent.
//! 2. The app master asks all source tasks upstream of that state for their watermarks, and tells
//!    each one the lowest of the others.
//! 3. A source task counts its *lead*: the bytes that it has sent from above the lowest watermark.
//!    When the lead exceeds its *allowance*, it pauses the partitions that are ahead.
//!
//! The lead is measured in bytes and not in time, so a gap of years in the input costs nothing.
//! Sources are compared with sources, so an operator that delays watermarks stops no source.
//!
//! Nothing deadlocks. A task sends its watermark and reports it before it waits, and the task with
//! the lowest watermark never waits. A task waits at its source and not for credit, so its barriers
//! pass and epochs commit.
//!
//! The same reports serve source tasks whose partitions are all idle, also without pressure. These
//! *follow* the others: see `app::followers`. A follower counts for alignment, but never waits, and
//! a task whose watermark waits for its source continues to read its lowest partition.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::id::{Attempt, TaskId};
use crate::time::{Duration, EventTime};

/// What an executor tells its app master. Each report replaces the one before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PaceReport {
    /// None if the executor has enough memory.
    pub(crate) pressure: Option<StatePressure>,
    /// Each of its source tasks.
    pub(crate) sources: Vec<(TaskId, Attempt, SourceStanding)>,
}

/// State that waits for event time takes much of an executor's memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StatePressure {
    /// The tasks that hold most of this state.
    pub(crate) tasks: Vec<(TaskId, Attempt)>,
    /// The executor's memory budget in bytes.
    pub(crate) budget: u64,
    /// So little is left that sources also wait for a partition that has nothing to read.
    pub(crate) is_high: bool,
}

/// How far a source task is in event time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceStanding {
    /// None if no other task has to wait for this one: it has ended, feeds a table that is loaded,
    /// or is endless and has no watermarks.
    pub(crate) watermark: Option<EventTime>,
    pub(crate) clock: SourceClock,
    /// The partition with the lowest watermark; empty if there are no watermarks.
    pub(crate) partition: String,
    /// This partition has nothing to read.
    pub(crate) is_starved: bool,
    /// Some or all of its partitions are paused.
    pub(crate) is_waiting: bool,
    /// It reads files in any order, although their records have event times.
    pub(crate) is_unordered: bool,
    /// The first partition that was assumed to be in time order, and whose probes are not.
    pub(crate) unsorted: Option<String>,
}

/// What followers need to know of a source task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SourceClock {
    /// It has none.
    #[default]
    NoWatermarks,
    /// The lowest watermark of its partitions that are not idle. It may not have sent this yet.
    Active(EventTime),
    /// All its partitions are idle. This is the highest watermark that they have given.
    Follows(EventTime),
    /// The same for a task that has ended.
    Ended(EventTime),
}

impl SourceClock {
    pub(crate) const fn follows(self) -> bool {
        matches!(self, Self::Follows(_))
    }
}

impl SourceStanding {
    /// That of a task of which nothing is known yet. It holds the watermark back downstream.
    pub(crate) const UNKNOWN: Self = Self {
        watermark: Some(EventTime::MIN),
        clock: SourceClock::Active(EventTime::MIN),
        partition: String::new(),
        is_starved: false,
        is_waiting: false,
        is_unordered: false,
        unsorted: None,
    };
}

/// What the app master tells an executor. Each order replaces the one before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PaceOrder {
    /// The executor's source tasks that are upstream of any pressure. All others read freely.
    pub(crate) limits: Vec<(TaskId, Attempt, LeadLimit)>,
    /// A source upstream of this executor's pressure that reads files in any order.
    pub(crate) unordered: Option<String>,
    /// None if no source task of the executor follows another one, or is followed.
    pub(crate) follow: Option<FollowOrder>,
}

/// What an executor does for source tasks whose partitions are all idle.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FollowOrder {
    /// Its own such tasks, each with the watermark that it may reach.
    pub(crate) targets: Vec<(TaskId, Attempt, EventTime)>,
    /// The shortest time between two reports that one of its source tasks causes.
    pub(crate) report_every: Duration,
}

/// How far a source task may be ahead of the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeadLimit {
    /// The lowest watermark of the other tasks; the end of time if none of them counts.
    pub(crate) others: EventTime,
    /// The partition with this watermark and its source, for people.
    pub(crate) holder: String,
    /// This partition has nothing to read.
    pub(crate) is_starved: bool,
    /// As in [`StatePressure`].
    pub(crate) is_high: bool,
    /// The lead in bytes from which the task pauses partitions.
    pub(crate) allowance: u64,
}
