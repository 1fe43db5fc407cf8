//! The metrics of an app and of its processes. Each is counted once per batch, or less often.

mod held;
mod latency;
pub mod own;
mod stopwatch;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::AddAssign;

use serde::{Deserialize, Serialize};

pub use held::{HeldBy, HeldWindow, held_windows};
pub use latency::{LATENCY_BOUNDS, Latency};
use own::OwnReport;
pub(crate) use stopwatch::Stopwatch;

use crate::api::ConnectorFigure;
use crate::api::source::IDLE;
use crate::id::{AppId, AppTerm, Attempt, Epoch, ExecutorId, ProcessorId, TaskId};
use crate::protocol::control::{AppOutcome, Peer};
use crate::time::{Duration, EventTime};

// The manual documents these names as values of the label `figure` of `gear_connector`.

/// The time for which an operator has used all requests that it may send to its service at once.
pub(crate) const REQUESTS_BUSY: &str = "requests_busy_microseconds";
/// The mean time that its last records have waited for their responses.
pub(crate) const RESPONSE_TIME: &str = "response_time_microseconds";
/// For how long its service has given no response, if it seems to be down.
pub const SERVICE_SILENCE: &str = "service_silence_microseconds";
/// The records that such an operator holds.
pub const WAITING_RECORDS: &str = "waiting_records";
/// Its requests that are under way.
pub(crate) const OPEN_REQUESTS: &str = "open_questions";
/// Its requests that the service has answered.
pub(crate) const ANSWERED_REQUESTS: &str = "answered_requests";
/// The metric of a task whose state is in an LSM tree that says how many bytes that has.
pub(crate) const STATE_STORED_BYTES: &str = "state_stored_bytes";
/// The metric that says how many sorted runs there are.
pub(crate) const STATE_LAYERS: &str = "state_layers";
/// The metric that counts the keys that a task has looked up in its LSM tree.
pub(crate) const STATE_LOADS: &str = "state_loads";
/// The metric that says for how many microseconds the records of a task have waited for state.
pub const STATE_WAITED: &str = "state_waited_microseconds";

/// The metrics of an executor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessFigures {
    /// Its tasks.
    pub tasks: BTreeMap<TaskId, TaskFigures>,
    /// Its links with executors and with the app master.
    pub links: BTreeMap<Peer, LinkFigures>,
}

/// The metrics of a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Records that it took from its inputs, or read from outside.
    pub records_in: u64,
    /// Records that a source has read since this task started.
    pub records_this_run: u64,
    /// Bytes that it took from its inputs, or read from outside, since it started.
    pub bytes_in: u64,
    /// Records that it sent.
    pub records_out: u64,
    /// Bytes that it sent.
    pub bytes_out: u64,
    /// Bytes that are waiting at its inputs.
    pub queue_bytes: u64,
    /// Bytes that it can send at once on the channel with the least credit; none if it has no
    /// channel to send on.
    pub credit_bytes: Option<u64>,
    /// Time in which it could do nothing, because the tasks or the sink after it accepted nothing.
    pub blocked: Duration,
    /// The last epoch for which everything was stored; 0 if none.
    pub epoch: Epoch,
    /// Time from the barrier until everything was stored.
    pub snapshot: Duration,
    /// Bytes that were stored for this epoch.
    pub snapshot_bytes: u64,
    /// Records that it quarantined.
    pub quarantined: u64,
    /// Records that came too late for their window.
    pub late: u64,
    /// How long records took from their source to its inputs.
    pub latency: Latency,
    /// Bytes of its state.
    pub state_bytes: u64,
    /// Bytes of a sink's output in epochs that are not completely visible yet.
    pub output_bytes: u64,
    /// How long ago the oldest epoch committed whose output is not visible yet.
    pub output_age: Duration,
    /// Its event time.
    pub clock: EventTime,
    /// It has ended.
    pub ended: bool,
    /// It reads from outside.
    pub is_source: bool,
}

/// The metrics of a task. All counts begin when the attempt of the task starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskFigures {
    /// The name of its processor.
    pub uid: String,
    /// The attempt in which it runs.
    pub attempt: Attempt,
    /// Records that it took from its inputs, or read from outside.
    pub records_in: u64,
    /// Records that it sent.
    pub records_out: u64,
    /// Bytes that it took from its inputs, or read from outside.
    pub bytes_in: u64,
    /// Bytes that it sent.
    pub bytes_out: u64,
    /// Records that it quarantined.
    pub quarantined: u64,
    /// Records that came too late for their window.
    pub late: u64,
    /// How long records took from their source to its inputs.
    pub latency: Latency,
    /// Bytes that are waiting at its inputs.
    pub queue_bytes: u64,
    /// Bytes that it can send at once on the channel with the least credit; none if it has no
    /// channel to send on.
    pub credit_bytes: Option<u64>,
    /// Time in which it could do nothing, because the tasks or the sink after it accepted nothing.
    pub blocked: Duration,
    /// Bytes of a sink's output that is not visible yet.
    pub output_bytes: u64,
    /// How long ago the oldest epoch committed whose output is not visible yet.
    pub output_age: Duration,
    /// Its event time.
    pub watermark: EventTime,
    /// Bytes of its state.
    pub state_bytes: u64,
    /// The last epoch for which it has stored a snapshot; 0 if none.
    pub epoch: Epoch,
    /// Time from the barrier of that epoch until everything was stored.
    pub snapshot: Duration,
    /// Bytes that were stored for that epoch.
    pub snapshot_bytes: u64,
    /// It has ended.
    pub ended: bool,
    /// It reads from outside.
    pub is_source: bool,
    /// The time that it has spent in its time slices: in its operators, its connector and its
    /// snapshots, also while one of their calls waits. None if its driver has no clock.
    pub busy: Option<Duration>,
    /// What only the executors of a cluster measure.
    pub sample: Option<ExecutorSample>,
    /// The metrics that the functions of the job have recorded.
    pub own: OwnReport,
    /// The metrics of its connector.
    pub connector: Vec<ConnectorFigure>,
}

/// The times that an executor adds to the metrics of a task when it reports them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutorSample {
    /// When the metrics were read, on the monotonic clock of the executor.
    pub at: Duration,
    /// The time for which the executor has not been idle, with the work for its links.
    pub executor_busy: Duration,
    /// The time for which the task has waited for input, if it is a source.
    pub starved: Duration,
}

impl TaskFigures {
    /// The metrics of a task with this name, in this attempt.
    pub(crate) fn new(
        uid: String,
        attempt: Attempt,
        figures: Figures,
        connector: Vec<ConnectorFigure>,
    ) -> Self {
        Self {
            uid,
            attempt,
            records_in: figures.records_in,
            records_out: figures.records_out,
            bytes_in: figures.bytes_in,
            bytes_out: figures.bytes_out,
            quarantined: figures.quarantined,
            late: figures.late,
            latency: figures.latency,
            queue_bytes: figures.queue_bytes,
            credit_bytes: figures.credit_bytes,
            blocked: figures.blocked,
            output_bytes: figures.output_bytes,
            output_age: figures.output_age,
            watermark: figures.clock,
            state_bytes: figures.state_bytes,
            epoch: figures.epoch,
            snapshot: figures.snapshot,
            snapshot_bytes: figures.snapshot_bytes,
            ended: figures.ended,
            is_source: figures.is_source,
            connector,
            ..Self::default()
        }
    }

    /// The sum of the metrics with this name in [`Self::connector`]; none without any.
    #[must_use]
    pub fn sum_of(&self, name: &str) -> Option<u64> {
        let named = self.connector.iter().filter(|figure| figure.name == name);
        named.map(|figure| figure.value).reduce(u64::saturating_add)
    }

    /// True if the task holds back no event time, because all of its partitions or inputs are idle.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.connector.iter().any(|figure| figure.name == IDLE)
    }
}

/// The metrics of a link since it began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkFigures {
    /// Connections after the first one.
    pub reconnects: u64,
    /// Bytes that were written.
    pub bytes_out: u64,
    /// Bytes that arrived.
    pub bytes_in: u64,
    /// The results of comparing what was sent with what arrived.
    pub audit: AuditFigures,
}

/// The results of comparing what was sent with what arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditFigures {
    /// Comparisons of a channel in an epoch.
    pub checked: u64,
    /// Frames and messages that arrived although earlier ones were missing, and comparisons that
    /// found a difference.
    pub gaps: u64,
    /// Frames and messages that arrived twice and were dropped.
    pub duplicates: u64,
}

impl AddAssign for AuditFigures {
    fn add_assign(&mut self, other: Self) {
        self.checked += other.checked;
        self.gaps += other.gaps;
        self.duplicates += other.duplicates;
    }
}

/// The metrics of an app, as its app master sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppFigures {
    /// The app.
    pub app: AppId,
    /// The term of its app master.
    pub term: AppTerm,
    /// What the app master is doing.
    pub stage: Stage,
    /// The epoch from which it continued; 0 after a start without state.
    pub recovered: Epoch,
    /// The last committed epoch; 0 if none.
    pub committed: Epoch,
    /// Epochs that have been started and are not committed.
    pub in_flight: u64,
    /// The oldest of them.
    pub open: Option<OpenFigures>,
    /// The last epochs that were committed in this term, the oldest first.
    pub epochs: Vec<EpochFigures>,
    /// Records that all sources have read, as of their last snapshots.
    pub records: u64,
    /// Quarantined records, as of the tasks' last snapshots.
    pub quarantined: u64,
    /// How often a region of tasks was rolled back to the last committed epoch.
    pub recoveries: u64,
    /// Executors that were lost in this term.
    pub restarts: u64,
    /// The regions: tasks that roll back together.
    pub regions: Vec<RegionFigures>,
    /// The lowest event time of a task that has not ended and is not idle, and this task. If all
    /// are idle, the latest one. None until one is known.
    pub min_clock: Option<(EventTime, TaskId)>,
    /// Where each task runs, or where it ran last.
    pub placement: BTreeMap<TaskId, ExecutorId>,
    /// The processors, in the order of the graph.
    pub processors: Vec<ProcessorFigures>,
    /// The last metrics of each executor.
    pub executors: BTreeMap<ExecutorId, ProcessFigures>,
    /// The links of the app master with its executors.
    pub links: BTreeMap<Peer, LinkFigures>,
    /// The sums over all running executors.
    pub audit: AuditFigures,
    /// Why the app has fewer executors than it wants, in words; empty if it has all.
    pub waiting: String,
    /// How the app has ended; none while it runs.
    pub outcome: Option<AppOutcome>,
}

/// What an app master is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Stage {
    /// It has not started.
    New,
    /// It fences and reads the commit log.
    Opening,
    /// It waits until every task is restored.
    Deploying,
    /// The tasks run.
    Running,
    /// The app has its outcome.
    Ended,
}

/// An epoch that is not committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenFigures {
    /// The epoch.
    pub epoch: Epoch,
    /// Time since it was started.
    pub age: Duration,
    /// The tasks that have not reported; empty if the epoch is being written.
    pub waiting: Vec<TaskId>,
}

/// An epoch that was committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochFigures {
    /// The epoch.
    pub epoch: Epoch,
    /// Time from its start to its commit.
    pub duration: Duration,
    /// Bytes of the objects that were stored for it.
    pub bytes: u64,
}

/// A region: tasks that roll back together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionFigures {
    /// The tasks.
    pub tasks: BTreeSet<TaskId>,
    /// Its state.
    pub state: RegionState,
    /// How often in a row one of its tasks has failed.
    pub failures: u32,
}

/// The state of a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RegionState {
    /// Its tasks do not run.
    Down,
    /// Its tasks are being restored.
    Deploying,
    /// Its tasks run.
    Running,
}

/// A processor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessorFigures {
    /// Its place in the graph.
    pub id: ProcessorId,
    /// Its name.
    pub uid: String,
    /// How many tasks it has.
    pub parallelism: u32,
    /// What it does in the graph.
    pub kind: ProcessorKind,
}

/// What a processor does in the graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessorKind {
    /// It reads from outside.
    Source,
    /// It processes records.
    Operator,
    /// It writes to the outside, and commits.
    Sink,
}
