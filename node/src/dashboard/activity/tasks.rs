//! The metrics of a task, in one table for the REST API and Prometheus.

use std::collections::BTreeMap;
use std::time::Duration;

use gear_core::api::ConnectorFigure;
use gear_core::common::collect::CollectMap;
use gear_core::id::{ExecutorId, TaskId};
use gear_core::protocol::metrics::{AppFigures, RegionState, TaskFigures};
use serde::{Deserialize, Serialize};

use super::figures::{current_tasks, region_name};
use super::rates::{latency_within, longest_epoch};
use super::{moment, seconds};

/// Committed epochs that the report of an app master lists at most.
const EPOCHS_LISTED: usize = 120;

/// A metric of a connector.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct ConnectorInfo {
    /// What it measures, with its unit.
    pub name: String,
    /// What it belongs to, for example a partition.
    pub of: String,
    /// The value.
    pub value: u64,
}

impl From<&ConnectorFigure> for ConnectorInfo {
    fn from(of: &ConnectorFigure) -> Self {
        Self { name: of.name.clone(), of: of.of.clone(), value: of.value }
    }
}

/// A metric of a task, as Prometheus gets it.
pub(crate) struct TaskMetric {
    pub(crate) name: &'static str,
    pub(crate) help: &'static str,
    pub(crate) kind: MetricKind,
    /// The value; none if the task does not have this metric.
    pub(crate) value: fn(&TaskFigures) -> Option<f64>,
}

/// Whether a metric only rises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MetricKind {
    Counter,
    Gauge,
}

/// A value in JSON that is a number for Prometheus.
trait Number {
    fn number(self) -> Option<f64>;
}

impl Number for u64 {
    fn number(self) -> Option<f64> {
        Some(self as f64)
    }
}

impl Number for f64 {
    fn number(self) -> Option<f64> {
        Some(self)
    }
}

impl<T: Number> Number for Option<T> {
    fn number(self) -> Option<f64> {
        self.and_then(Number::number)
    }
}

/// Defines [`TaskInfo`] and [`TASK_METRICS`] from rows of the form
/// `field: type = value, description, kind name;`. Without a kind and a name, the field is only in
/// JSON.
macro_rules! task_metrics {
    ($($field:ident: $type:ty = $value:expr, $help:tt $(, $kind:ident $name:tt)?;)*) => {
        /// A task.
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
        #[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
        pub(crate) struct TaskInfo {
            /// The task.
            pub task: String,
            /// The name of its processor.
            pub processor: String,
            /// Its index among the tasks of the processor.
            pub index: u32,
            /// The executor that runs it.
            pub executor: u32,
            /// `running`, `deploying` while tasks load their state, or `down` after a failure.
            pub state: String,
            /// Its attempt: the term of an app master, and a number. Counters begin again with each
            /// attempt.
            pub attempt: String,
            /// The time within which 99 of 100 barriers of this attempt came from a source, rounded
            /// up; null for a source.
            pub latency_p99_seconds: Option<f64>,
            /// What its connector reports, and what a source says about its partitions.
            pub connector: Vec<ConnectorInfo>,
            $(#[doc = $help] pub $field: $type,)*
        }

        impl TaskInfo {
            fn new(
                task: TaskId,
                executor: ExecutorId,
                state: RegionState,
                of: &TaskFigures,
                longest_epoch: Option<Duration>,
            ) -> Self {
                $(let $field: fn(&TaskFigures) -> $type = $value;)*
                Self {
                    task: task.to_string(),
                    processor: of.uid.clone(),
                    index: task.index,
                    executor: executor.0,
                    state: region_name(state).into(),
                    attempt: format!("{}.{}", of.attempt.0 >> u32::BITS, of.attempt.count()),
                    latency_p99_seconds: latency_within(&of.latency, 0.99, longest_epoch),
                    connector: of.connector.iter().map(ConnectorInfo::from).collect(),
                    $($field: $field(of),)*
                }
            }
        }

        /// The metrics of a task for Prometheus.
        pub(crate) const TASK_METRICS: &[TaskMetric] = &[$($(TaskMetric {
            name: $name,
            help: $help,
            kind: MetricKind::$kind,
            value: |of| {
                let value: fn(&TaskFigures) -> $type = $value;
                value(of).number()
            },
        },)?)*];
    };
}

task_metrics! {
    records_in: u64 = |of| of.records_in,
        "Records that the task received in this attempt; for a source, records that it read",
        Counter "gear_task_records_in_total";
    records_out: u64 = |of| of.records_out,
        "Records that the task sent in this attempt",
        Counter "gear_task_records_out_total";
    bytes_in: u64 = |of| of.bytes_in,
        "Bytes that the task received in this attempt; for a source, bytes that it read",
        Counter "gear_task_bytes_in_total";
    bytes_out: u64 = |of| of.bytes_out,
        "Bytes that the task sent in this attempt",
        Counter "gear_task_bytes_out_total";
    quarantined: u64 = |of| of.quarantined,
        "Records that the task quarantined in this attempt",
        Counter "gear_task_quarantined_records_total";
    late: u64 = |of| of.late,
        "Records that came too late for a window, a join or `.in_order(..)` in this attempt",
        Counter "gear_task_late_records_total";
    queue_bytes: u64 = |of| of.queue_bytes,
        "Bytes that are waiting at the task's inputs",
        Gauge "gear_task_queue_bytes";
    credit_bytes: Option<u64> = |of| of.credit_bytes,
        "Bytes that the task may send before it has to wait, on its channel with the least credit",
        Gauge "gear_task_credit_bytes";
    blocked_seconds: f64 = |of| seconds(of.blocked),
        "Seconds during which the task was blocked because its receivers accepted no more data",
        Counter "gear_task_blocked_seconds_total";
    busy_seconds: Option<f64> = |of| of.busy.map(seconds),
        "Seconds during which the task worked",
        Counter "gear_task_busy_seconds_total";
    output_bytes: u64 = |of| of.output_bytes,
        "Bytes of a sink's output that are not visible yet",
        Gauge "gear_task_output_bytes";
    output_age_seconds: f64 = |of| seconds(of.output_age),
        "Seconds since the commit of the oldest epoch whose output is not visible yet",
        Gauge "gear_task_output_age_seconds";
    watermark_us: Option<i64> = |of| moment(of.watermark),
        "The watermark, in microseconds since 1970; null before the first event and after the last";
    state_bytes: u64 = |of| of.state_bytes,
        "Bytes of the task's state",
        Gauge "gear_task_state_bytes";
    epoch: u64 = |of| of.epoch.0,
        "The last epoch for which the task has stored a snapshot; 0 before its first one",
        Gauge "gear_task_snapshot_epoch";
    snapshot_seconds: f64 = |of| seconds(of.snapshot),
        "Seconds from the barrier of the last snapshot until all of it was stored",
        Gauge "gear_task_snapshot_duration_seconds";
    snapshot_bytes: u64 = |of| of.snapshot_bytes,
        "Bytes that the task stored for its last snapshot",
        Gauge "gear_task_snapshot_size_bytes";
    ended: bool = |of| of.ended,
        "True if the task has ended";
    is_source: bool = |of| of.is_source,
        "True if the task is one of a source";
}

impl TaskInfo {
    /// The tasks of a processor.
    pub(crate) fn of_processor(of: &AppFigures, name: &str) -> Vec<Self> {
        Self::chosen(of, |figures| figures.uid == name)
    }

    /// The tasks for which a condition is true.
    pub(super) fn chosen(of: &AppFigures, is_wanted: impl Fn(&TaskFigures) -> bool) -> Vec<Self> {
        let stopped = of.regions.iter().filter(|region| region.state != RegionState::Running);
        let states: BTreeMap<TaskId, RegionState> = stopped
            .flat_map(|region| region.tasks.iter().map(move |task| (*task, region.state)))
            .collect_map();
        // A task has counted the barriers of all epochs, and a report lists only the last ones.
        let longest = longest_epoch(of).filter(|_| of.epochs.len() < EPOCHS_LISTED);
        let wanted = current_tasks(of).filter(|(_, _, figures)| is_wanted(figures));
        wanted
            .map(|(executor, task, figures)| {
                let state = states.get(&task).copied().unwrap_or(RegionState::Running);
                Self::new(task, executor, state, figures, longest)
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use gear_core::id::ProcessorId;
    use gear_core::protocol::metrics::RegionFigures;

    use super::*;
    use crate::dashboard::activity::tests::figures;

    #[test]
    fn a_task_says_whether_it_runs() {
        let task = TaskId { processor: ProcessorId(0), index: 0 };
        let region = RegionFigures { tasks: [task].into(), state: RegionState::Down, failures: 1 };
        let is_down = AppFigures { regions: vec![region], ..figures() };
        let state = |of: &AppFigures| TaskInfo::of_processor(of, "lines").pop().map(|it| it.state);
        assert_eq!(state(&figures()).as_deref(), Some("running"));
        assert_eq!(state(&is_down).as_deref(), Some("down"));
    }
}
