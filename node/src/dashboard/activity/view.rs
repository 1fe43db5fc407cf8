//! What an app does, in a size that does not depend on the number of its tasks, and what it did.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use gear_core::id::{AppId, ProcessorId};
use gear_core::protocol::metrics::{AppFigures, ProcessorFigures, ProcessorKind, RegionState};
use serde::{Deserialize, Serialize};

use super::figures::{clock_holder, epoch, kind_name, open_epoch, region_name, stage_name};
use super::rates::{ProcessorRates, longest_epoch};
use super::recorder::POINT_METRICS;
use super::{
    Audit, ClockHolder, EpochInfo, Halt, OpenEpoch, TaskInfo, moment, seconds, since_epoch,
};

/// Tasks that are named as the ones for which an epoch waits; the others are only counted.
const WAITING_MAX: usize = 100;
/// Regions that are listed because they do not run.
const REGIONS_MAX: usize = 100;

/// What an app does, as its app master reports it. The size does not depend on the number of tasks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct AppView {
    /// When the app master reported this, in seconds since 1970.
    pub at: f64,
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
    /// The oldest epoch that is not committed yet. At most 100 of its tasks are named.
    pub open: Option<OpenEpoch>,
    /// The last epochs that were committed, the oldest first.
    pub epochs: Vec<EpochInfo>,
    /// Records that all sources have read, as of their last snapshots.
    pub records: u64,
    /// Records that all sources read per second.
    pub records_per_second: Option<f64>,
    /// Quarantined records, as of the tasks' last snapshots.
    pub quarantined: u64,
    /// How often tasks were rolled back to the last committed epoch.
    pub recoveries: u64,
    /// The regions that do not run, at most 100.
    pub regions: Vec<RegionView>,
    /// The lowest watermark, and what holds it back.
    pub min_clock: Option<ClockHolder>,
    /// The processors, in the order of the graph.
    pub processors: Vec<ProcessorView>,
    /// The tasks of the processor that the request names; otherwise empty.
    pub tasks: Vec<TaskInfo>,
    /// Results of the checks that compare sent with received data.
    pub audit: Audit,
}

/// A group of tasks that are rolled back together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct RegionView {
    /// `down` or `deploying`.
    pub state: String,
    /// How many tasks it has.
    pub tasks: usize,
    /// How often its tasks have failed in a row.
    pub failures: u32,
}

/// What the tasks of a processor do together. Rates are means over the last 5 to 10 seconds, and
/// null as long as they are not known.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct ProcessorView {
    /// Its position in the graph.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Its number of tasks.
    pub parallelism: u32,
    /// `source`, `operator` or `sink`.
    pub kind: String,
    /// Tasks that have reported.
    pub tasks: u32,
    /// Tasks that have ended.
    pub ended: u32,
    /// Tasks that have failed, and wait to be started again.
    pub down: u32,
    /// Tasks that load their state.
    pub deploying: u32,
    /// Records that it receives per second; for a source, records that it reads.
    pub records_in_per_second: Option<f64>,
    /// Records that it sends per second.
    pub records_out_per_second: Option<f64>,
    /// Bytes that it receives per second; for a source, bytes that it reads.
    pub bytes_in_per_second: Option<f64>,
    /// Bytes that it sends per second.
    pub bytes_out_per_second: Option<f64>,
    /// The share of the time, from 0 to 1, in which its tasks are blocked because their receivers
    /// accept no more data; the mean of all tasks.
    pub blocked: Option<f64>,
    /// The same for the task that is blocked most.
    pub blocked_most: Option<f64>,
    /// The index of that task; null if no task is blocked.
    pub blocked_task: Option<u32>,
    /// The share of the time, from 0 to 1, in which its tasks work; the mean of all tasks.
    pub busy: Option<f64>,
    /// The share of an executor's time that its tasks there take together, on the executor where
    /// this is highest. Near 1, the processor cannot go faster.
    pub busy_most: Option<f64>,
    /// The position of another processor that takes more than half of the time of an executor on
    /// which this one has a task; null if none does.
    pub crowded_by: Option<u32>,
    /// What the busiest task receives, divided by the mean of all tasks; null if there is only one
    /// task, or too little to compare.
    pub skew: Option<f64>,
    /// The same over the last one to two minutes, with the records that wait at the inputs. Unlike
    /// `skew`, it does not rise because tasks take turns under back-pressure.
    pub lasting_skew: Option<f64>,
    /// Bytes that wait at its inputs.
    pub queue_bytes: u64,
    /// The same for the task with the longest queue.
    pub queue_most_bytes: u64,
    /// Bytes of its state.
    pub state_bytes: u64,
    /// Seconds since the commit of the oldest epoch whose output is not visible yet.
    pub output_age_seconds: f64,
    /// Records that its tasks quarantined in their present attempts.
    pub quarantined: u64,
    /// Records that came too late for their window in the present attempts.
    pub late: u64,
    /// The lowest watermark of its tasks, in microseconds since 1970; null before the first event
    /// and after the last.
    pub watermark_us: Option<i64>,
    /// The time within which half of the latest barriers came from a source, rounded up, but not
    /// above the longest of the last epochs; null for a source.
    pub latency_p50_seconds: Option<f64>,
    /// The same for 99 of 100 barriers.
    pub latency_p99_seconds: Option<f64>,
}

impl AppView {
    /// The report of an app master at this time, with the rates of the processors in their order.
    pub(crate) fn new(of: &AppFigures, rates: &[ProcessorRates], at: SystemTime) -> Self {
        let (stopped, longest) = (stopped(of), longest_epoch(of));
        let processor = |(figures, rates): (&ProcessorFigures, &ProcessorRates)| {
            let stopped = stopped.get(&figures.id).copied().unwrap_or_default();
            ProcessorView::new(figures, rates, stopped, longest)
        };
        let processors: Vec<_> = of.processors.iter().zip(rates).map(processor).collect();
        let sources = processors.iter().filter(|it| it.is(ProcessorKind::Source));
        let regions = of.regions.iter().filter(|it| it.state != RegionState::Running);
        let regions = regions.take(REGIONS_MAX).map(|region| RegionView {
            state: region_name(region.state).into(),
            tasks: region.tasks.len(),
            failures: region.failures,
        });
        Self {
            at: since_epoch(at),
            term: of.term.0,
            stage: stage_name(of.stage),
            halt: None,
            recovered: of.recovered.0,
            committed: of.committed.0,
            in_flight: of.in_flight,
            open: of.open.as_ref().map(|open| open_epoch(open, WAITING_MAX)),
            epochs: of.epochs.iter().map(epoch).collect(),
            records: of.records,
            records_per_second: sum(sources.map(|it| it.records_in_per_second)),
            quarantined: of.quarantined,
            recoveries: of.recoveries,
            regions: regions.collect(),
            min_clock: clock_holder(of, at),
            processors,
            tasks: Vec::new(),
            audit: of.audit.into(),
        }
    }
}

/// What a running app does, in a few whole numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct AppActivity {
    /// The app.
    pub app: u64,
    /// Records that all sources read per second; null if that is not known yet.
    pub records_per_second: Option<u64>,
    /// How many seconds its lowest watermark is behind the clock of its node; null if it has none.
    pub clock_lag_seconds: Option<u64>,
    /// The age in seconds of the oldest epoch that is not committed yet; null if there is none.
    pub epoch_age_seconds: Option<u64>,
    /// Quarantined records, as of the tasks' last snapshots.
    pub quarantined: u64,
    /// When the node of the app master last saw their number rise, in seconds since 1970; null if
    /// it has not risen there.
    pub quarantined_at: Option<u64>,
    /// Why it makes no progress, and for how long; null if it does.
    pub halt: Option<Halt>,
}

impl AppActivity {
    pub(crate) fn new(app: AppId, of: &AppView) -> Self {
        let clock = of.min_clock.as_ref().and_then(|it| it.event_time_us);
        Self {
            app: app.0,
            records_per_second: of.records_per_second.map(|rate| rate.round() as u64),
            clock_lag_seconds: clock.map(|micros| (of.at - micros as f64 / 1e6) as u64),
            epoch_age_seconds: of.open.as_ref().map(|open| open.age_seconds as u64),
            quarantined: of.quarantined,
            quarantined_at: None,
            halt: of.halt,
        }
    }
}

/// The sum of the values that are known; none if there are none.
pub(crate) fn sum(values: impl Iterator<Item = Option<f64>>) -> Option<f64> {
    values.flatten().reduce(|sum, value| sum + value)
}

/// The tasks of a processor that do not run.
#[derive(Clone, Copy, Debug, Default)]
struct Stopped {
    down: u32,
    deploying: u32,
}

fn stopped(of: &AppFigures) -> BTreeMap<ProcessorId, Stopped> {
    let mut all: BTreeMap<ProcessorId, Stopped> = BTreeMap::new();
    for region in of.regions.iter().filter(|it| it.state != RegionState::Running) {
        for task in &region.tasks {
            let stopped = all.entry(task.processor).or_default();
            if region.state == RegionState::Down {
                stopped.down += 1;
            } else {
                stopped.deploying += 1;
            }
        }
    }
    all
}

impl ProcessorView {
    pub(super) fn is(&self, kind: ProcessorKind) -> bool {
        self.kind == kind_name(kind)
    }

    fn new(
        of: &ProcessorFigures,
        rates: &ProcessorRates,
        stopped: Stopped,
        longest_epoch: Option<Duration>,
    ) -> Self {
        let known = |value: f64| (rates.rated > 0).then_some(value);
        let rated = f64::from(rates.rated.max(1));
        Self {
            id: of.id.0,
            name: of.uid.clone(),
            parallelism: of.parallelism,
            kind: kind_name(of.kind).into(),
            tasks: rates.tasks,
            ended: rates.ended,
            down: stopped.down,
            deploying: stopped.deploying,
            records_in_per_second: known(rates.records_in.sum),
            records_out_per_second: known(rates.records_out),
            bytes_in_per_second: known(rates.bytes_in),
            bytes_out_per_second: known(rates.bytes_out),
            blocked: known(rates.blocked / rated),
            blocked_most: known(rates.blocked_most),
            blocked_task: (rates.blocked_most > 0.0).then_some(rates.blocked_task),
            busy: rates.busy.map(|busy| busy / rated),
            busy_most: rates.busy.map(|_| rates.busy_most),
            crowded_by: rates.crowded_by.map(|(_, processor)| processor.0),
            skew: rates.records_in.skew(),
            lasting_skew: rates.arrivals.skew(),
            queue_bytes: rates.queue_bytes,
            queue_most_bytes: rates.queue_most_bytes,
            state_bytes: rates.state_bytes,
            output_age_seconds: seconds(rates.output_age),
            quarantined: rates.quarantined,
            late: rates.late,
            watermark_us: rates.watermark.and_then(moment),
            latency_p50_seconds: rates.latency_within(0.5, longest_epoch),
            latency_p99_seconds: rates.latency_within(0.99, longest_epoch),
        }
    }
}

/// What an app did during the last two hours: a point every 15 seconds, and one every second for
/// the last two minutes. All lists have the same length, and begin with the oldest point. A metric
/// is null if it is not known, and if the app master did not report then.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct AppHistory {
    /// The processor; null if these are the metrics of the whole app.
    pub processor: Option<String>,
    /// The times of the points, in seconds since 1970.
    pub at: Vec<f64>,
    /// Records that the processor receives or reads per second; for an app, records that all
    /// sources read.
    pub records_in_per_second: Vec<Option<f32>>,
    /// Records that the processor sends per second; for an app, records that all sinks receive.
    pub records_out_per_second: Vec<Option<f32>>,
    /// Bytes that the processor receives or reads per second; for an app, bytes that all sources
    /// read.
    pub bytes_in_per_second: Vec<Option<f32>>,
    /// The share of the time, from 0 to 1, in which the task is blocked that is blocked most.
    pub blocked_most: Vec<Option<f32>>,
    /// Bytes that wait at the inputs of all tasks.
    pub queue_bytes: Vec<Option<f32>>,
    /// Bytes of state.
    pub state_bytes: Vec<Option<f32>>,
    /// How far the lowest watermark is behind the clock of the node.
    pub clock_lag_seconds: Vec<Option<f32>>,
    /// The time within which 99 of 100 barriers came from a source; for an app, that of its slowest
    /// processor.
    pub latency_p99_seconds: Vec<Option<f32>>,
    /// The share of an executor's time, from 0 to 1, that the processor takes where this is
    /// highest; for an app, that of its busiest processor.
    pub busy_most: Vec<Option<f32>>,
    /// The executors that run tasks of the app; null for a processor.
    pub executors: Vec<Option<f32>>,
    /// When processors of the app got other numbers of tasks while it ran, the oldest change first.
    /// The length of this list is its own.
    pub rescaled: Vec<Rescaled>,
}

/// A processor got another number of tasks while its app ran.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct Rescaled {
    /// When, in seconds since 1970.
    pub at: f64,
    /// The name of the processor.
    pub processor: String,
    /// Its number of tasks before.
    pub from: u32,
    /// Its number of tasks since then.
    pub to: u32,
}

impl AppHistory {
    /// The lists of metrics, in the order of a point.
    const fn lists(&mut self) -> [&mut Vec<Option<f32>>; POINT_METRICS] {
        [
            &mut self.records_in_per_second,
            &mut self.records_out_per_second,
            &mut self.bytes_in_per_second,
            &mut self.blocked_most,
            &mut self.queue_bytes,
            &mut self.state_bytes,
            &mut self.clock_lag_seconds,
            &mut self.latency_p99_seconds,
            &mut self.busy_most,
            &mut self.executors,
        ]
    }

    /// Adds a point; `NAN` stands for an unknown metric.
    pub(crate) fn push(&mut self, at: f64, point: &[f32; POINT_METRICS]) {
        self.at.push(at);
        for (list, figure) in self.lists().into_iter().zip(point) {
            list.push((!figure.is_nan()).then_some(*figure));
        }
    }

    /// Joins the histories of the nodes on which the app master has run, with a gap at each move.
    #[cfg(feature = "server")]
    pub(crate) fn joined(parts: Vec<Self>) -> Self {
        let (mut joined, mut points) = (Self::default(), Vec::new());
        for (node, mut part) in parts.into_iter().enumerate() {
            for (index, at) in std::mem::take(&mut part.at).into_iter().enumerate() {
                let figure = |list: &mut Vec<Option<f32>>| *list.get(index)?;
                points.push((at, node, part.lists().map(|it| figure(it).unwrap_or(f32::NAN))));
            }
            joined.rescaled.append(&mut part.rescaled);
            joined.processor = part.processor;
        }
        joined.rescaled.sort_by(|one, other| one.at.total_cmp(&other.at));
        points.sort_by(|one, other| one.0.total_cmp(&other.0));
        let mut last = None;
        for (at, node, point) in points {
            if let Some((before, _)) = last.replace((at, node)).filter(|(_, it)| *it != node) {
                joined.push(at.midpoint(before), &[f32::NAN; POINT_METRICS]);
            }
            joined.push(at, &point);
        }
        joined
    }
}
