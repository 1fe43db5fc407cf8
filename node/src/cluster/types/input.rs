//! The bodies and parameters of requests, and their results.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{AppSummary, ClusterInfo, Dag, NodeEntry, Voter};

/// A job to run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SubmitRequest {
    /// SHA-256 of the binary, in hexadecimal digits; the binary must have been uploaded.
    pub binary: String,
    /// The arguments of the job's command line.
    #[serde(default)]
    pub arguments: Vec<String>,
    /// The name of the app; by default that of the job.
    #[serde(default)]
    pub name: Option<String>,
    /// Number of executors; by default the job's parallelism, limited by the slots of the cluster.
    #[serde(default)]
    pub executors: Option<u32>,
    /// Slots that each executor takes; 1 by default.
    #[serde(default)]
    pub slots: Option<u32>,
    /// Bytes of memory that each executor takes; by default the share of its slots in a node's
    /// memory.
    #[serde(default)]
    pub memory_bytes: Option<u64>,
    /// Labels that a node must have to run the app.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// How the processes are placed: `spread`, `pack` or `locality`; `spread` by default.
    #[serde(default)]
    pub strategy: Option<String>,
    /// When slots or memory are short, apps with a higher priority get them first.
    #[serde(default)]
    pub priority: i32,
    /// The savepoint from which the app starts: the field `from` in the list of an app's
    /// savepoints.
    #[serde(default)]
    pub from: Option<String>,
}

/// Another version of an app. What is not given stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct UpdateRequest {
    /// SHA-256 of the new binary, in hexadecimal digits; the binary must have been uploaded.
    #[serde(default)]
    pub binary: Option<String>,
    /// The new arguments of the job's command line.
    #[serde(default)]
    pub arguments: Option<Vec<String>>,
    /// The operators to replace: all that differ, also new ones and those that are gone. The rest
    /// of a running app runs on. Empty to replace the whole app.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub only: Vec<String>,
}

/// The version to which an app returns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RollbackRequest {
    /// The number under which it ran; by default the last other version that worked.
    #[serde(default)]
    pub to: Option<u64>,
}

/// Another parallelism of an app. What is not given stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ScaleRequest {
    /// Tasks of each processor, by its name or that of one of its operators.
    #[serde(default)]
    pub parallelism: BTreeMap<String, u32>,
    /// Number of executors.
    #[serde(default)]
    pub executors: Option<u32>,
}

/// What a change of an app would do, and whether it is possible.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ChangePreview {
    /// The app that would be replaced.
    pub app: u64,
    /// Its name.
    pub name: String,
    /// The differences between the graphs: `+` is new, `-` is gone, `~` has changed.
    pub graph: Vec<String>,
    /// What the last committed epoch holds.
    pub state: Vec<SavedState>,
    /// Why the change is not possible; empty if it is.
    pub problems: Vec<String>,
    /// What else to know before the change.
    pub notes: Vec<String>,
    /// True if the app keeps its number and its processes, and only some of its tasks are replaced.
    #[serde(default)]
    pub stays: bool,
    /// The graph of the new version; missing if the version cannot be described.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dag: Option<Dag>,
}

/// What a processor has saved with the last committed epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct SavedState {
    /// The processor.
    pub processor: String,
    /// Bytes of state.
    pub bytes: u64,
    /// Partitions of a source, with the positions that it has reached.
    pub partitions: u64,
    /// True if the new version has the processor, and continues from there.
    pub kept: bool,
}

/// An app that was submitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Submitted {
    /// Its number.
    pub app: u64,
    /// Its name.
    pub name: String,
    /// The job's arguments, with the options that were taken from the environment.
    pub arguments: Vec<String>,
    /// The graph as text.
    pub graph: String,
    /// Where the output is, by sink, as the job names it.
    #[serde(default)]
    pub output: BTreeMap<String, String>,
    /// What else to know, for example about the savepoint from which the app starts; empty if there
    /// is nothing to say.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub note: String,
}

/// Whether a node finds the test object that another one has written to the checkpoint store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ProbeSeen {
    /// True if it does.
    pub found: bool,
    /// Why it cannot read its store; missing if it can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A savepoint to take.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavepointRequest {
    /// Its name: letters, digits and any of -_.
    pub name: String,
}

/// A savepoint was taken.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct SavepointTaken {
    /// Its name.
    pub name: String,
    /// The epoch of which it is a copy.
    pub epoch: u64,
    /// Its folder in the checkpoint store, as `submit --from` takes it.
    pub from: String,
    /// What to know before an app starts from it; empty if there is nothing to say.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub note: String,
}

/// Which masters are to vote.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct VotersRequest {
    /// The new list of all voters; it may add or remove at most one.
    pub voters: Vec<Voter>,
}

/// How much of each log to return.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct LogsQuery {
    /// Bytes to return from the end of each log; 16 KiB by default. A node keeps the last 12 MiB of
    /// a log, and an answer has at most 16 MiB of all logs.
    #[serde(default)]
    pub bytes: Option<u64>,
    /// Only the log of this process, such as `executor-2`.
    #[serde(default)]
    pub process: Option<String>,
}

/// Which tasks an answer has beside the processors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ViewQuery {
    /// The name of the processor whose tasks to return.
    #[serde(default)]
    pub tasks: Option<String>,
}

/// Whose history to return.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct HistoryQuery {
    /// The name of a processor; by default the history of the whole app.
    #[serde(default)]
    pub processor: Option<String>,
}

/// Which quarantined records to return.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct RecordsQuery {
    /// Only the records of this object.
    #[serde(default)]
    pub object: Option<String>,
    /// Only the records that this operator rejected.
    #[serde(default)]
    pub operator: Option<String>,
    /// At most this number of records; all by default.
    #[serde(default)]
    pub limit: Option<u64>,
}

/// What may be lost with the state of an app.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct DeleteQuery {
    /// Also delete quarantined records, and committed output that may not have been delivered.
    #[serde(default)]
    pub discard_output: bool,
}

/// Which metrics to return.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct MetricsQuery {
    /// A pattern for their names, in which `*` stands for any characters and `?` for one; all by
    /// default.
    #[serde(default)]
    pub name: Option<String>,
    /// Only metrics of this app.
    #[serde(default)]
    pub app: Option<u64>,
    /// Only metrics of this processor.
    #[serde(default)]
    pub processor: Option<String>,
    /// Adds up all samples that agree in these labels, which are separated by commas.
    #[serde(default)]
    pub by: Option<String>,
}

/// The samples of a metric.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct MetricFamily {
    /// Its name.
    pub name: String,
    /// What it measures.
    pub help: String,
    /// `counter`, `gauge` or `histogram`.
    pub kind: String,
    /// The samples.
    pub samples: Vec<MetricSample>,
}

/// A sample of a metric.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct MetricSample {
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Its value; for a histogram, the sum of all observations.
    pub value: f64,
    /// For a histogram, the number of observations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
}

/// An event of `/api/v1/events`, which is sent each time its content has changed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Event {
    /// The masters.
    Cluster(ClusterInfo),
    /// The nodes.
    Nodes(Vec<NodeEntry>),
    /// The apps.
    Apps(Vec<AppSummary>),
}
