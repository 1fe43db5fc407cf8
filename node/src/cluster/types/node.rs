//! What a node knows of itself, of its processes and of other nodes.

use std::sync::Arc;
use std::time::SystemTime;

use gear_core::id::NodeId;
use gear_core::protocol::control::{ProcessId, Reason};
use gear_core::protocol::metrics::{AppFigures, ProcessFigures};

/// A node as gossip knows it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct KnownNode {
    /// The node.
    pub node: NodeId,
    /// The address on which it listens for other nodes and the processes of jobs.
    pub listen: String,
    /// The address of its REST API.
    pub http: String,
    /// The version of Gear that it runs.
    pub version: String,
    /// Load of its processors, from 0 to 1; none if it is not known yet.
    pub load: Option<f64>,
    /// When its certificate expires, in seconds since 1970; none if it has not published this.
    pub certificate: Option<u64>,
    /// True if gossip has not heard from it for a while: it may be down.
    pub suspected: bool,
}

/// A process that runs on this node.
#[derive(Clone, Debug)]
pub(crate) struct LocalProcess {
    /// The process.
    pub process: ProcessId,
    /// Its process id in the operating system; none if it has none.
    pub pid: Option<u32>,
    /// The last metrics of its tasks, if it is an executor.
    pub figures: Option<Arc<ProcessFigures>>,
    /// The last metrics of its app, if it is an app master.
    pub app: Option<Arc<AppFigures>>,
}

/// A process that has ended on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProcessExit {
    /// The process.
    pub process: ProcessId,
    /// When it has ended.
    pub at: SystemTime,
    /// Why, for the user.
    pub reason: Reason,
}

/// Connections and datagrams that a node has rejected because they were not from its cluster, or
/// did not follow the protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TurnedAway {
    /// Incoming connections that were closed before the peer was accepted.
    pub connections: u64,
    /// Gossip datagrams that were dropped: from outside the cluster, damaged, or duplicates.
    pub datagrams: u64,
}

/// The last lines of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogTail {
    /// The process, named like the file of its log.
    pub process: String,
    /// The last bytes.
    pub text: Vec<u8>,
    /// True if the log has more lines before these.
    pub cut: bool,
}

/// The resource usage of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Usage {
    pub(crate) resident_bytes: f64,
    pub(crate) cpu_seconds: f64,
    /// Seconds from the machine's start to the process's.
    pub(crate) started: f64,
    pub(crate) threads: f64,
}
