//! The JSON types of the REST API.
//!
//! The numbers of nodes have 64 bits, which not every JSON parser can represent, so they are text.
//! Durations are in seconds, sizes in bytes, and event times in microseconds since 1970. All other
//! times are in seconds since 1970.

mod apps;
mod autoscaling;
mod checkup;
mod cluster;
mod declared;
pub(crate) mod errors;
mod incidents;
mod input;
mod jobs;
pub(crate) mod node;
mod processes;

pub(crate) use apps::{
    AppDates, AppDetail, AppErrors, AppFailure, ExecutorInfo, LogEnd, Logs, PlacedProcess,
    SavepointInfo, Spec, VersionInfo,
};
pub(crate) use autoscaling::{AutoscaleRequest, AutoscaledApp, Autoscaling, ScalingDecision};
pub(crate) use checkup::{
    CheckedNode, ClusterCheckup, Echo, EchoQuery, Finding, NodeCheckup, PeerCheckup, Reach,
    Severity,
};
pub(crate) use cluster::{
    ClusterInfo, Done, NodeEntry, Ready, ResourcesInfo, ShunnedNode, Version, Voter, Voters,
    Whoami, WorkerInfo, has_left, is_forgotten, voters as cluster_voters,
};
pub(crate) use declared::{Applied, ApplyAction, ApplyRequest};
pub(crate) use incidents::{Incident, IncidentKind, Incidents, IncidentsQuery};
pub(crate) use input::{
    ChangePreview, DeleteQuery, Event, HistoryQuery, LogsQuery, MetricFamily, MetricSample,
    MetricsQuery, ProbeSeen, RecordsQuery, RollbackRequest, SavedState, SavepointRequest,
    SavepointTaken, ScaleRequest, SubmitRequest, Submitted, UpdateRequest, ViewQuery,
    VotersRequest,
};

pub(crate) use jobs::{DescribeRequest, JobDescription, Uploaded, dag_of};
pub(crate) use processes::{NodeProcesses, ProcessUsage};

use gear_core::id::NodeId;

#[cfg(test)]
pub(crate) use crate::dashboard::activity::ConnectorInfo;
pub(crate) use crate::dashboard::activity::{
    AppActivity, AppHistory, AppLive, AppMetrics, AppState, AppSummary, AppView, AppWhy,
    ClockHolder, Dag, Halt, HaltCause, QuarantineDropped, QuarantineGroup, QuarantineReplayed,
    QuarantineSummary, QuarantinedObject, TaskInfo,
};

/// The number of a node as text, as the REST API writes it.
#[must_use]
pub(crate) fn node_text(node: NodeId) -> String {
    node.0.to_string()
}

/// The number of a node from text, as the REST API reads it.
#[must_use]
pub(crate) fn node_number(text: &str) -> Option<NodeId> {
    text.parse().ok().map(NodeId)
}

/// Marks a request that another node has forwarded: it is not forwarded again.
pub(crate) const HOP_HEADER: &str = "x-gear-hop";

/// A node sets this header if its answer may be out of date.
pub(crate) const STALE_HEADER: &str = "x-gear-stale";

/// Time limit of all requests except transfers, events and those that wait for an epoch. The leader
/// answers within a second or two, even if it must be elected first.
pub(crate) const REQUEST_TIME_MAX: std::time::Duration = std::time::Duration::from_secs(30);

/// Memory of an app master, unless the nodes have less: it holds metrics and the records of epochs.
/// If it had more, other apps would find free slots, but no memory for their executors.
pub(crate) const APP_MASTER_MEMORY: u64 = 256 * 1024 * 1024;
