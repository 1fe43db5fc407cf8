//! Jobs before they run: their options and graphs.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Dag;
use crate::job::process::{Description, JobOption};

/// A binary that was uploaded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Uploaded {
    /// The SHA-256 of the binary, in hexadecimal digits. Other requests name the binary by it.
    pub sha256: String,
}

/// With which arguments to describe a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DescribeRequest {
    /// The arguments of the job's command line.
    #[serde(default)]
    pub arguments: Vec<String>,
}

/// A job as its binary describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct JobDescription {
    /// Its name.
    pub name: String,
    /// The version of Gear that it was built with.
    pub engine: String,
    /// Its options, its own first; null if the binary has not listed them.
    pub options: Option<Vec<JobOption>>,
    /// The arguments, with the options that the node has added; empty if the job rejects them.
    pub arguments: Vec<String>,
    /// Number of tasks of each processor that does not set its own; null if the job rejects the
    /// arguments.
    pub parallelism: Option<u32>,
    /// The graph; null if the job rejects the arguments.
    pub graph: Option<Dag>,
    /// Why the job cannot run with these arguments; empty if it can.
    pub problems: Vec<String>,
}

/// The graph of the job that a binary has described.
pub(crate) fn dag_of(description: &Description) -> Dag {
    let Description { graph, text, dot, output, .. } = description;
    Dag::new(graph, text.clone(), dot.clone(), output.clone())
}
