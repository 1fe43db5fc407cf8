//! What nodes find when they test their ways to each other and to the checkpoint store.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// The check-ups of all nodes, and what is wrong.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ClusterCheckup {
    /// The nodes, ordered by address.
    pub nodes: Vec<CheckedNode>,
    /// What is wrong, errors first; empty if all is well.
    pub findings: Vec<Finding>,
}

/// A node that was asked for its check-up.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct CheckedNode {
    /// The node.
    pub node: String,
    /// The address on which it listens for other nodes.
    pub address: String,
    /// The version of Gear that it runs; empty if gossip does not know the node.
    pub version: String,
    /// What it has found; null if it has not said it.
    pub checkup: Option<NodeCheckup>,
    /// Why it has not said it.
    pub error: Option<String>,
}

/// What one node has found.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct NodeCheckup {
    /// The node.
    pub node: String,
    /// The address on which it listens for other nodes.
    pub address: String,
    /// The version of Gear that it runs.
    pub version: String,
    /// The ports of its jobs, such as `7500-7599`; null if they take any free port.
    pub job_ports: Option<String>,
    /// Its clock minus the median of its own and its peers' clocks; null if no peer told its time.
    pub clock_offset_seconds: Option<f64>,
    /// Days until its certificate expires; null if it has none.
    pub certificate_days_left: Option<f64>,
    /// Days until the certificate of its authority expires; null if it has none.
    pub authority_days_left: Option<f64>,
    /// Whether it can read, write and delete in the checkpoint store. The address is the URL.
    pub store: Reach,
    /// The id that it has read there; null if the store has none.
    pub store_id: Option<String>,
    /// Its ways to other nodes: to all of them, or to 32 in a larger cluster.
    pub peers: Vec<PeerCheckup>,
}

/// The ways from one node to another.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct PeerCheckup {
    /// The other node.
    pub node: String,
    /// The address on which it listens for other nodes.
    pub address: String,
    /// True if its gossip, which uses UDP, has not arrived for a while.
    pub suspected: bool,
    /// The way to its port for nodes.
    pub node_port: Reach,
    /// The way to its REST API.
    pub rest: Reach,
    /// The way to a port like those of its jobs; null if it names no such port.
    pub job_port: Option<Reach>,
    /// Whether an answer that fills whole packets arrives from it; null if that was not tried.
    pub large_packets: Option<Reach>,
    /// Its clock minus that of the node that has asked; null if it did not tell its time.
    pub clock_offset_seconds: Option<f64>,
}

/// One attempt to reach something.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Reach {
    /// What was tried.
    pub address: String,
    /// How long the attempt took.
    pub seconds: f64,
    /// Why it has failed; null if it has succeeded.
    pub error: Option<String>,
}

/// Something that is wrong in a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Finding {
    /// How bad it is.
    pub severity: Severity,
    /// The nodes to look at.
    pub nodes: Vec<String>,
    /// What was found, for people.
    pub what: String,
    /// What to do.
    pub advice: String,
}

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Severity {
    /// Apps cannot run as they should.
    Error,
    /// Apps run, but somebody should look at it.
    Warning,
}

/// The answer with which a node lets another one measure the way between them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Echo {
    /// The time of its clock.
    pub(crate) time: f64,
    /// Characters without a meaning, if a large answer was requested.
    pub(crate) padding: String,
}

/// Which echo is requested.
#[derive(Clone, Copy, Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct EchoQuery {
    /// True for an answer that fills several packets.
    #[serde(default)]
    pub(crate) large: bool,
}
