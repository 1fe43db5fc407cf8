//! The state of an app, as its app master reports it.

use std::collections::BTreeMap;
use std::time::SystemTime;

use gear_core::api::source::{IDLE_PARTITIONS, SILENT_SINCE};
use gear_core::id::{ExecutorId, TaskId};
use gear_core::protocol::control::Peer;
use gear_core::protocol::metrics::{
    AppFigures, AuditFigures, EpochFigures, LinkFigures, OpenFigures, ProcessorFigures,
    ProcessorKind, RegionState, Stage, TaskFigures,
};
use gear_core::time::EventTime;
use serde::{Deserialize, Serialize};

use super::{Halt, TaskInfo, moment, seconds, since_epoch};

/// The state of an app, as its app master reports it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct AppLive {
    /// The term of the app master.
    pub term: u64,
    /// What the app master is doing.
    pub stage: String,
    /// Why the app makes no progress, and for how long; null if it does.
    pub halt: Option<Halt>,
    /// The epoch from which it continued; 0 if it started fresh.
    pub recovered: u64,
    /// The last committed epoch; 0 if there is none.
    pub committed: u64,
    /// Epochs that have started and are not committed yet.
    pub in_flight: u64,
    /// The oldest epoch that is not committed yet.
    pub open: Option<OpenEpoch>,
    /// The last epochs that were committed, the oldest first.
    pub epochs: Vec<EpochInfo>,
    /// Records that all sources have read, as of their last snapshots.
    pub records: u64,
    /// Quarantined records, as of the tasks' last snapshots.
    pub quarantined: u64,
    /// How often tasks were rolled back to the last committed epoch.
    pub recoveries: u64,
    /// Regions: groups of tasks that are rolled back together.
    pub regions: Vec<RegionInfo>,
    /// The lowest watermark, and the task that holds it back.
    pub min_clock: Option<ClockHolder>,
    /// The processors, in the order of the graph.
    pub processors: Vec<ProcessorInfo>,
    /// The tasks.
    pub tasks: Vec<TaskInfo>,
    /// The links between its processes.
    pub links: Vec<LinkInfo>,
    /// Results of the checks that compare sent with received data.
    pub audit: Audit,
}

/// An epoch that is not committed yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct OpenEpoch {
    /// The epoch.
    pub epoch: u64,
    /// Seconds since it was started.
    pub age_seconds: f64,
    /// The tasks whose snapshots are missing; empty if all have reported and the commit is being
    /// written.
    pub waiting: Vec<String>,
    /// How many tasks these are, including those that are not named.
    pub waiting_tasks: usize,
}

/// An epoch that was committed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct EpochInfo {
    /// The epoch.
    pub epoch: u64,
    /// Seconds from its start to its commit.
    pub duration_seconds: f64,
    /// Bytes that were stored for it.
    pub bytes: u64,
    /// When it was committed, in seconds since 1970, as the node of the app master noticed within a
    /// second; null if that node was not running then.
    pub committed_at: Option<f64>,
}

/// A region: a group of tasks that are rolled back together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct RegionInfo {
    /// The tasks.
    pub tasks: Vec<String>,
    /// `down`, `deploying` or `running`.
    pub state: String,
    /// How often its tasks have failed in a row.
    pub failures: u32,
}

/// The task that holds back the watermark of the app.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct ClockHolder {
    /// The task.
    pub task: String,
    /// Its processor.
    pub processor: String,
    /// Its watermark, in microseconds since 1970; null before its first event.
    pub event_time_us: Option<i64>,
    /// The source that reads the partition with the lowest watermark. This and the next two are
    /// null if the job has no watermarks.
    pub source: Option<String>,
    /// This partition; null if the source follows the machine's clock.
    pub partition: Option<String>,
    /// How many seconds ago the last record of this partition came.
    pub since_seconds: Option<u64>,
    /// How many partitions of all sources are idle: they do not hold the watermark back.
    pub idle_partitions: u64,
}

/// A processor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct ProcessorInfo {
    /// Its position in the graph.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Its number of tasks.
    pub parallelism: u32,
    /// `source`, `operator` or `sink`.
    pub kind: String,
    /// The operators that it consists of, in the order in which records pass them. Only the graph
    /// of an app has them.
    pub operators: Vec<String>,
}

/// A link, as seen from one of its ends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct LinkInfo {
    /// The process at this end.
    pub process: String,
    /// The process at the other end.
    pub peer: String,
    /// How often the link was connected again.
    pub reconnects: u64,
    /// Bytes that were sent over the link.
    pub bytes_out: u64,
    /// Bytes that were received over the link.
    pub bytes_in: u64,
    /// Results of the checks that compare sent with received data.
    pub audit: Audit,
}

/// Results of the checks that compare sent with received data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct Audit {
    /// Checks that compared what was sent over a channel in an epoch with what arrived.
    pub checked: u64,
    /// Frames and messages that arrived after missing ones, and checks that failed.
    pub gaps: u64,
    /// Frames and messages that arrived twice; the second one was dropped.
    pub duplicates: u64,
}

impl From<AuditFigures> for Audit {
    fn from(of: AuditFigures) -> Self {
        Self { checked: of.checked, gaps: of.gaps, duplicates: of.duplicates }
    }
}

/// The name of the process at the other end of a link.
pub(crate) fn peer_name(peer: &Peer) -> String {
    match peer {
        Peer::Node(node) => node.to_string(),
        Peer::AppMaster(..) => "app master".into(),
        Peer::Executor(_, executor) => executor.to_string(),
        Peer::Client(_) => "client".into(),
    }
}

/// The kind of a processor as text.
pub(crate) const fn kind_name(kind: ProcessorKind) -> &'static str {
    match kind {
        ProcessorKind::Source => "source",
        ProcessorKind::Operator => "operator",
        ProcessorKind::Sink => "sink",
    }
}

fn links(process: &str, of: &BTreeMap<Peer, LinkFigures>) -> Vec<LinkInfo> {
    let link = |(peer, figures): (&Peer, &LinkFigures)| LinkInfo {
        process: process.into(),
        peer: peer_name(peer),
        reconnects: figures.reconnects,
        bytes_out: figures.bytes_out,
        bytes_in: figures.bytes_in,
        audit: figures.audit.into(),
    };
    of.iter().map(link).collect()
}

/// The tasks of an app with their executors. After a task has moved, both executors report it for a
/// while. Only the one that runs it counts.
pub(crate) fn current_tasks(
    of: &AppFigures,
) -> impl Iterator<Item = (ExecutorId, TaskId, &TaskFigures)> {
    of.executors.iter().flat_map(move |(executor, process)| {
        process.tasks.iter().filter_map(move |(task, figures)| {
            let runs_here = of.placement.get(task).is_none_or(|runs| runs == executor);
            runs_here.then_some((*executor, *task, figures))
        })
    })
}

/// Tasks report at different moments. One that is only this far behind the sources keeps up with
/// them, and holds nothing back.
const REPORTS_APART: std::time::Duration = std::time::Duration::from_secs(2);

/// The lowest watermark of an app, and what holds it back.
pub(super) fn clock_holder(of: &AppFigures, now: SystemTime) -> Option<ClockHolder> {
    let (time, lowest_task) = of.min_clock?;
    let sources = || current_tasks(of).filter(|(_, _, it)| it.is_source && !it.ended);
    let active = sources().filter(|(_, _, it)| !it.is_idle());
    let slowest = active.min_by_key(|(_, task, it)| (it.watermark, *task));
    let cause = slowest.filter(|(_, _, it)| it.watermark <= time + REPORTS_APART);
    let task = cause.map_or(lowest_task, |(_, task, _)| task);
    let by_clock = cause.filter(|(_, _, it)| it.follows_clock());
    let processor = of.processors.iter().find(|it| it.id == task.processor);
    let mut holder = ClockHolder {
        task: task.to_string(),
        processor: processor.map(|it| it.uid.clone()).unwrap_or_default(),
        event_time_us: moment(time),
        source: by_clock.map(|(_, _, it)| it.uid.clone()),
        ..ClockHolder::default()
    };
    let mut lowest = (EventTime::MAX, u64::MAX);
    for (_, _, source) in sources() {
        for figure in &source.connector {
            if figure.name == IDLE_PARTITIONS {
                holder.idle_partitions += figure.value;
            }
            // Of several partitions without a watermark, the one that has been silent longest.
            let rank = (source.watermark, figure.value);
            if figure.name == SILENT_SINCE && rank < lowest && by_clock.is_none() {
                lowest = rank;
                holder.source = Some(source.uid.clone());
                holder.partition = Some(figure.of.clone());
                holder.since_seconds = Some((since_epoch(now) as u64).saturating_sub(figure.value));
            }
        }
    }
    Some(holder)
}

/// An epoch that is not committed yet. At most `most` of its tasks are named.
pub(super) fn open_epoch(of: &OpenFigures, most: usize) -> OpenEpoch {
    OpenEpoch {
        epoch: of.epoch.0,
        age_seconds: seconds(of.age),
        waiting: of.waiting.iter().take(most).map(TaskId::to_string).collect(),
        waiting_tasks: of.waiting.len(),
    }
}

impl From<&AppFigures> for AppLive {
    fn from(of: &AppFigures) -> Self {
        let mut all_links = links("app master", &of.links);
        for (executor, figures) in &of.executors {
            all_links.extend(links(&executor.to_string(), &figures.links));
        }
        Self {
            term: of.term.0,
            stage: stage_name(of.stage),
            halt: None,
            recovered: of.recovered.0,
            committed: of.committed.0,
            in_flight: of.in_flight,
            open: of.open.as_ref().map(|open| open_epoch(open, usize::MAX)),
            epochs: of.epochs.iter().map(epoch).collect(),
            records: of.records,
            quarantined: of.quarantined,
            recoveries: of.recoveries,
            regions: of
                .regions
                .iter()
                .map(|region| RegionInfo {
                    tasks: region.tasks.iter().map(TaskId::to_string).collect(),
                    state: region_name(region.state).into(),
                    failures: region.failures,
                })
                .collect(),
            min_clock: clock_holder(of, SystemTime::now()),
            processors: of.processors.iter().map(ProcessorInfo::from).collect(),
            tasks: TaskInfo::chosen(of, |_| true),
            links: all_links,
            audit: of.audit.into(),
        }
    }
}

/// What an app master is doing, in one word.
pub(super) fn stage_name(stage: Stage) -> String {
    let name = match stage {
        Stage::New => "new",
        Stage::Opening => "opening",
        Stage::Deploying => "deploying",
        Stage::Running => "running",
        Stage::Ended => "ended",
    };
    name.to_owned()
}

pub(super) fn epoch(of: &EpochFigures) -> EpochInfo {
    EpochInfo {
        epoch: of.epoch.0,
        duration_seconds: seconds(of.duration),
        bytes: of.bytes,
        committed_at: None,
    }
}

pub(super) const fn region_name(state: RegionState) -> &'static str {
    match state {
        RegionState::Down => "down",
        RegionState::Deploying => "deploying",
        RegionState::Running => "running",
    }
}

impl From<&ProcessorFigures> for ProcessorInfo {
    fn from(of: &ProcessorFigures) -> Self {
        Self {
            id: of.id.0,
            name: of.uid.clone(),
            parallelism: of.parallelism,
            kind: kind_name(of.kind).into(),
            operators: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use gear_core::api::ConnectorFigure;
    use gear_core::id::ProcessorId;
    use gear_core::protocol::metrics::{ProcessFigures, RegionFigures};

    use super::*;
    use crate::dashboard::activity::tests::figures;

    /// A task of a source, whose watermark a partition holds back. `since` is the time of the last
    /// record of this partition, and `idle` the number of partitions that are idle.
    fn source(watermark: i64, partition: &str, since: u64, idle: u64) -> TaskFigures {
        let figure = |name: &str, of: &str, value| ConnectorFigure {
            name: name.into(),
            of: of.into(),
            value,
        };
        TaskFigures {
            uid: "clicks".into(),
            is_source: true,
            watermark: EventTime(watermark),
            connector: vec![
                figure(SILENT_SINCE, partition, since),
                figure(IDLE_PARTITIONS, "", idle),
            ],
            ..TaskFigures::default()
        }
    }

    #[test]
    fn the_partition_with_the_lowest_watermark_holds_back_that_of_the_app() {
        let task = |index| TaskId { processor: ProcessorId(0), index };
        let ended = TaskFigures { ended: true, ..source(1, "clicks#9", 1, 7) };
        let tasks = [
            (task(0), source(50, "clicks#0", 990, 1)),
            (task(1), source(20, "clicks#4", 960, 2)),
            (task(2), ended),
        ];
        // This executor has run the task before.
        let before = [(task(1), source(5, "clicks#5", 100, 4))];
        let executors = [
            (ExecutorId(1), ProcessFigures { tasks: tasks.into(), ..ProcessFigures::default() }),
            (ExecutorId(2), ProcessFigures { tasks: before.into(), ..ProcessFigures::default() }),
        ];
        let of = AppFigures {
            min_clock: Some((EventTime(20), task(1))),
            placement: [(task(1), ExecutorId(1))].into(),
            executors: executors.into(),
            ..figures()
        };
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000);
        let expected = ClockHolder {
            task: "p0[1]".into(),
            processor: String::new(),
            event_time_us: Some(20),
            source: Some("clicks".into()),
            partition: Some("clicks#4".into()),
            since_seconds: Some(40),
            idle_partitions: 3,
        };
        assert_eq!(clock_holder(&of, now), Some(expected));
        assert_eq!(current_tasks(&of).count(), 3);
        let sink = TaskId { processor: ProcessorId(1), index: 0 };
        for (behind, named) in [(1, "p0[1]"), (3, "p1[0]")] {
            let min_clock = Some((EventTime::from_seconds(-behind), sink));
            let holder = clock_holder(&AppFigures { min_clock, ..of.clone() }, now);
            assert_eq!(holder.expect("there is one").task, named);
        }
    }

    #[test]
    fn the_time_to_list_tasks_does_not_grow_with_their_square() {
        // A search through all tasks for each of them would take minutes.
        const TASKS: u32 = 100_000;
        let ids = || (0..TASKS).map(|index| TaskId { processor: ProcessorId(0), index });
        let tasks = ids().map(|task| (task, source(50, "clicks#0", 990, 0))).collect();
        let region =
            |task| RegionFigures { tasks: [task].into(), state: RegionState::Down, failures: 1 };
        let process = ProcessFigures { tasks, ..ProcessFigures::default() };
        let of = AppFigures {
            min_clock: ids().next().map(|task| (EventTime(50), task)),
            placement: ids().map(|task| (task, ExecutorId(1))).collect(),
            regions: ids().map(region).collect(),
            executors: [(ExecutorId(1), process)].into(),
            ..figures()
        };
        let began = Instant::now();
        assert_eq!(AppLive::from(&of).tasks.len(), TASKS as usize);
        assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());
    }
}
