//! What the REST API needs from the node that serves it.

use std::io;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use gear_core::cluster::host::process::{Answer, Command};
use gear_core::id::{AppId, NodeId, RequestId};
use gear_core::protocol::control::{Address, ClientRequest, ProcessId};

use super::{DateNotes, LedTerms};
use crate::cluster::binaries::Binaries;
use crate::cluster::gossip::NodeInfo;
use crate::cluster::metrics::Recorder;
use crate::cluster::security::CertificateExpiry;
pub(crate) use crate::cluster::types::node::{
    KnownNode, LocalProcess, LogTail, ProcessExit, TurnedAway,
};
use crate::job::process::ports::PortRange;
use crate::runtime::drivers::store::CheckpointStore;

/// The properties of a node that do not change while it runs.
#[derive(Clone, Debug)]
pub(crate) struct NodeProperties {
    /// The node.
    pub node: NodeId,
    /// The cluster; none until it is formed.
    pub cluster: Option<u64>,
    /// The warning that every user should see; none if there is none.
    pub warning: Option<&'static str>,
    /// When it started.
    pub started: SystemTime,
}

/// The node that serves REST.
#[async_trait]
pub(crate) trait Backend: Send + Sync + 'static {
    /// The properties of the node.
    fn here(&self) -> NodeProperties;

    /// What the node has rejected since its start.
    fn turned_away(&self) -> TurnedAway;

    /// When its certificates expire; none if it has none.
    fn certificates(&self) -> Option<CertificateExpiry>;

    /// Sends a request to the leader of the masters. A request that is repeated with the same id
    /// takes effect once.
    async fn request(&self, id: RequestId, request: ClientRequest) -> Answer;

    /// Lets this node's master begin a new data folder after the old one was lost.
    async fn readmit(&self) -> Answer;

    /// All nodes that gossip knows, including this one.
    fn nodes(&self) -> Vec<KnownNode>;

    /// The processes that run here.
    fn processes(&self) -> Vec<LocalProcess>;

    /// The processes that have ended here recently.
    fn exits(&self) -> Vec<ProcessExit> {
        Vec::new()
    }

    /// Remembers what the apps did whose app masters run here; none if the node does not do so.
    fn recorder(&self) -> Option<&Recorder> {
        None
    }

    /// What this node has noted about the dates of apps; none if the node does not do so.
    fn dates(&self) -> Option<&DateNotes> {
        None
    }

    /// When this node's master has led the others; none if the node does not note this.
    fn led_terms(&self) -> Option<&LedTerms> {
        None
    }

    /// The node with its own sockets, for tests of the network; none if it is simulated.
    fn running_node(&self) -> Option<&dyn RunningNode> {
        None
    }

    /// Sends a command to a process that runs on this node.
    async fn command(&self, process: ProcessId, command: Command) -> Answer;

    /// The last lines of the logs that this node has of an app, at most `bytes` of each; or only
    /// of this process.
    ///
    /// # Errors
    /// What the operating system says.
    async fn logs(&self, app: AppId, of: Option<&str>, bytes: u64) -> io::Result<Vec<LogTail>>;

    /// The jobs' binaries on this node.
    fn binaries(&self) -> &Binaries;

    /// The checkpoint store of the cluster.
    fn checkpoints(&self) -> &CheckpointStore;
}

impl From<NodeInfo> for KnownNode {
    fn from(of: NodeInfo) -> Self {
        Self {
            node: of.node,
            listen: of.listen.0,
            http: of.http,
            version: of.version,
            load: of.load,
            certificate: of.certificate,
            suspected: of.suspected,
        }
    }
}

/// What the checkup asks of a node that has sockets of its own.
#[async_trait]
pub(crate) trait RunningNode: Send + Sync {
    /// Why this node does not vote although `--voters` names it; none if it does, or need not.
    fn missing_vote(&self) -> Option<String>;

    /// The ports of its jobs, if they are limited.
    fn job_ports(&self) -> Option<PortRange>;

    /// Where another node lets others test whether they reach its jobs; none if it runs an earlier
    /// version of Gear.
    fn probe_port_of(&self, node: NodeId) -> Option<Address>;

    /// Tests whether these nodes accept a connection of this one, each for at most `limit`. None
    /// until the cluster is formed, because a hello names it.
    async fn greet(&self, nodes: Vec<(NodeId, Address)>, limit: Duration) -> Option<Vec<Greeted>>;
}

/// How long an attempt took, and why it has failed.
pub(crate) type Greeted = (Duration, Result<(), String>);
