//! What an app does, what it did, and what it waits for, in the JSON types of REST.
//!
//! Nodes answer with these types, and so does the dashboard of a job in one process. Everything is
//! computed from the reports of the app master. What only a cluster has is in `cluster::types`.
#![cfg_attr(
    not(feature = "server"),
    allow(
        dead_code,
        unused_imports,
        reason = "the dashboard of a job needs only a part of what REST needs"
    )
)]

mod figures;
mod graph;
mod halt;
mod own;
pub(crate) mod quarantine;
mod rates;
mod recorder;
mod summary;
mod tasks;
#[cfg(test)]
pub(crate) mod tests;
mod view;
mod why;

use std::time::SystemTime;

use gear_core::time::{Duration, EventTime};

pub(crate) use figures::{AppLive, Audit, ClockHolder, EpochInfo, OpenEpoch, ProcessorInfo};
pub(crate) use graph::Dag;
pub(crate) use halt::{Halt, HaltCause};
pub(crate) use own::AppMetrics;
pub(crate) use quarantine::{
    QuarantineDropped, QuarantineGroup, QuarantineReplayed, QuarantineSummary, QuarantinedObject,
};
pub(crate) use recorder::{Recorder, RollBack};
pub(crate) use summary::{AppState, AppSummary};
#[cfg(test)]
pub(crate) use tasks::ConnectorInfo;
pub(crate) use tasks::{MetricKind, TASK_METRICS, TaskInfo};
pub(crate) use view::{AppActivity, AppHistory, AppView, ProcessorView, Rescaled};
pub(crate) use why::{AppWhy, SILENCE};

fn seconds(time: Duration) -> f64 {
    time.as_secs_f64()
}

/// An event time in microseconds since 1970; none before the first event and after the last.
pub(super) fn moment(time: EventTime) -> Option<i64> {
    (time != EventTime::MIN && time != EventTime::MAX).then_some(time.0)
}

/// Seconds since 1970.
pub(crate) fn since_epoch(time: SystemTime) -> f64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}
