//! The cluster as seen from one of its nodes, for the REST API.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use gear_core::cluster::host::process::{Answer, Command};
use gear_core::id::{NodeId, RequestId};
use gear_core::protocol::control::{Address, ClientRequest, Reply};
use gear_net::Handle;
use tokio::time::timeout;

use super::PortRange;
use super::config::Config;
use super::folder::DataFolder;
use super::greeting::greet_all;
use crate::cluster::api::backend::{Greeted, RunningNode};
use crate::cluster::api::{DateNotes, LedTerms};
use crate::cluster::binaries::Binaries;
use crate::cluster::gossip::{Gossip, NodeInfo};
use crate::cluster::security::own::KnownExpiry;
use crate::cluster::supervisor::ChildTable;
use crate::runtime::drivers::store::CheckpointStore;
use crate::runtime::drivers::transport::TransportConfig;

/// Time limit for a request. The node's own deadline is shorter, so this is a safeguard.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The answer of a node that knows its cluster, or soon will, and does not take part in it yet.
const STARTING: &str = "this node is still starting: try again in a few seconds";

pub(super) struct Parts {
    pub(super) config: Config,
    pub(super) folder: Arc<DataFolder>,
    pub(super) node: NodeId,
    pub(super) probe_port: Address,
    pub(super) transport: TransportConfig,
    pub(super) gossip: Gossip,
    pub(super) table: ChildTable,
    pub(super) binaries: Binaries,
    pub(super) checkpoints: CheckpointStore,
    pub(super) dates: DateNotes,
}

struct ClusterState {
    parts: Parts,
    started: SystemTime,
    /// Set once the cluster is formed.
    formed: OnceLock<(u64, Handle)>,
    /// Identifies the requests of this node.
    client: u64,
    requests: AtomicU64,
    /// Why this node cannot process requests yet, for the user.
    waits: Mutex<String>,
    /// Why this node does not vote although it is to; none if it does, or need not.
    missing_vote: Mutex<Option<String>>,
    led: LedTerms,
    expiry: KnownExpiry,
}

/// The cluster as seen from one of its nodes.
#[derive(Clone)]
pub(crate) struct Cluster(Arc<ClusterState>);

impl Cluster {
    pub(super) fn new(parts: Parts) -> Self {
        Self(Arc::new(ClusterState {
            parts,
            started: SystemTime::now(),
            formed: OnceLock::new(),
            client: crate::cluster::security::draw(),
            requests: AtomicU64::new(0),
            waits: Mutex::new(STARTING.into()),
            missing_vote: Mutex::default(),
            led: LedTerms::default(),
            expiry: KnownExpiry::default(),
        }))
    }

    /// Records that the cluster is formed.
    pub(super) fn formed(&self, cluster: u64, handle: Handle) {
        // This cannot fail, because a process forms its cluster only once.
        let _ = self.0.formed.set((cluster, handle));
    }

    /// Records why the cluster is not formed yet.
    pub(super) fn waits(&self, reason: &str) {
        self.refuse_with(format!("the cluster is not formed yet: {reason}"));
    }

    /// Records that this node knows its cluster, and is about to take part in it.
    pub(super) fn joins(&self) {
        self.refuse_with(STARTING.into());
    }

    fn refuse_with(&self, answer: String) {
        *self.0.waits.lock().unwrap_or_else(PoisonError::into_inner) = answer;
    }

    pub(super) fn set_missing_vote(&self, why: Option<String>) {
        *self.0.missing_vote.lock().unwrap_or_else(PoisonError::into_inner) = why;
    }

    /// Asks the leader to let this node's master vote, as `--voters` says.
    pub(super) async fn claim_vote(&self) -> Answer {
        let voters = self.config().voters.iter().cloned().map(Address).collect();
        let claim = Command::ClaimVote { id: self.next_request(), voters };
        self.command(claim, "no master has answered").await
    }

    fn next_request(&self) -> RequestId {
        RequestId { client: self.0.client, number: self.0.requests.fetch_add(1, Ordering::Relaxed) }
    }

    /// Sends a request to the leader of the masters, and waits for the reply.
    pub(crate) async fn request(&self, request: ClientRequest) -> Reply {
        self.request_as(self.next_request(), request).await
    }

    /// Like [`Self::request`], with an id from the caller: repeated with the same id, the request
    /// takes effect once.
    pub(crate) async fn request_as(&self, id: RequestId, request: ClientRequest) -> Reply {
        let refused = |reason: String| Reply::Refused { reason };
        match self.ask(id, request).await {
            Answer::Reply(reply) => reply,
            Answer::Refused { reason } => refused(reason.text),
            other => {
                tracing::error!(target: "gear", ?other, "unexpected answer to a request");
                refused(
                    "the node received an unexpected answer; this is a defect of Gear: please \
                     report it, with the node's log"
                        .into(),
                )
            }
        }
    }

    /// Like [`Self::request_as`], but also returns the answer of the node itself if no master has
    /// replied.
    pub(crate) async fn ask(&self, id: RequestId, request: ClientRequest) -> Answer {
        self.command(Command::Request { id, request }, "no master has answered").await
    }

    /// Lets this node's master begin a new data folder after the old one was lost.
    pub(crate) async fn readmit(&self) -> Answer {
        self.command(Command::Readmit, "the node has not answered").await
    }

    /// Lets this node also report to these masters, until it has found the leader.
    pub(super) async fn try_voters(&self, voters: BTreeMap<NodeId, Address>) {
        self.command(Command::Voters { voters }, "the node has not answered").await;
    }

    /// Sends a command to this node. `silence` is the error message if it does not answer.
    async fn command(&self, command: Command, silence: &str) -> Answer {
        let refused = |reason: String| Answer::Refused { reason: reason.into() };
        let Some((_, handle)) = self.0.formed.get() else {
            return refused(self.0.waits.lock().unwrap_or_else(PoisonError::into_inner).clone());
        };
        match timeout(REQUEST_TIMEOUT, handle.command(command)).await {
            Ok(answer) => answer,
            Err(_) => refused(format!("{silence} within {} s", REQUEST_TIMEOUT.as_secs())),
        }
    }

    /// Incoming connections that were closed because the peer was not accepted.
    #[must_use]
    pub(crate) fn turned_away(&self) -> u64 {
        self.0.formed.get().map_or(0, |(_, handle)| handle.turned_away())
    }

    /// The id of the cluster; none until it is formed.
    #[must_use]
    pub(crate) fn id(&self) -> Option<u64> {
        self.0.formed.get().map(|(cluster, _)| *cluster)
    }

    /// This node.
    #[must_use]
    pub(crate) fn node(&self) -> NodeId {
        self.0.parts.node
    }

    /// When this process started.
    #[must_use]
    pub(crate) fn started(&self) -> SystemTime {
        self.0.started
    }

    /// All nodes that gossip knows, including this one.
    #[must_use]
    pub(crate) fn nodes(&self) -> Vec<NodeInfo> {
        self.0.parts.gossip.nodes()
    }

    /// The address at which other nodes can test whether they reach the jobs of this one.
    pub(crate) fn probe_port(&self) -> &Address {
        &self.0.parts.probe_port
    }

    /// Gossip datagrams that were dropped since the start.
    #[must_use]
    pub(crate) fn gossip_dropped(&self) -> u64 {
        self.0.parts.gossip.dropped()
    }

    /// The jobs' processes on this node.
    #[must_use]
    pub(crate) fn children(&self) -> &ChildTable {
        &self.0.parts.table
    }

    /// The jobs' binaries on this node.
    #[must_use]
    pub(crate) fn binaries(&self) -> &Binaries {
        &self.0.parts.binaries
    }

    /// What this node has noted about the dates of apps.
    pub(crate) fn dates(&self) -> &DateNotes {
        &self.0.parts.dates
    }

    /// When this node's master has led the others.
    pub(crate) fn led_terms(&self) -> &LedTerms {
        &self.0.led
    }

    /// When the certificates of this node expire.
    pub(crate) fn expiry(&self) -> &KnownExpiry {
        &self.0.expiry
    }

    /// The checkpoint store.
    #[must_use]
    pub(crate) fn checkpoints(&self) -> &CheckpointStore {
        &self.0.parts.checkpoints
    }

    /// The configuration of this node.
    #[must_use]
    pub(crate) fn config(&self) -> &Config {
        &self.0.parts.config
    }

    /// The folder with the logs of processes.
    #[must_use]
    pub(crate) fn logs(&self) -> PathBuf {
        self.0.parts.folder.logs()
    }
}

#[async_trait]
impl RunningNode for Cluster {
    fn missing_vote(&self) -> Option<String> {
        self.0.missing_vote.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn job_ports(&self) -> Option<PortRange> {
        self.config().job_ports
    }

    fn probe_port_of(&self, node: NodeId) -> Option<Address> {
        self.nodes().into_iter().find(|it| it.node == node)?.witness
    }

    async fn greet(&self, nodes: Vec<(NodeId, Address)>, limit: Duration) -> Option<Vec<Greeted>> {
        let (count, transport) = (nodes.len(), self.0.parts.transport.clone());
        let greeted = greet_all(transport, self.id()?, nodes, limit).await;
        Some(greeted.unwrap_or_else(|reason| vec![(Duration::ZERO, Err(reason)); count]))
    }
}

#[cfg(test)]
mod tests {
    use gear_core::protocol::control::Address;
    use tempfile::TempDir;

    use super::*;
    use crate::cluster::gossip::LocalNode;
    use crate::cluster::server::StartOptions;

    /// A node that has just begun to start, with its data in this folder.
    async fn starting(folder: &TempDir) -> Cluster {
        let (node, listen) = (NodeId(1), Address("127.0.0.1:0".into()));
        let at = listen.0.parse().expect("it is an address");
        let me = LocalNode { node, life: 1, listen, http: String::new(), cluster: None };
        let gossip = Gossip::start(at, me, &[], [7; 32]).await.expect("it can begin");
        let folder = Arc::new(DataFolder::open(folder.path()).expect("it is ours"));
        let checkpoints = CheckpointStore::url_of(&folder.checkpoints());
        Cluster::new(Parts {
            config: Config::resolve(StartOptions::default()).expect("the defaults are valid"),
            node,
            probe_port: Address::default(),
            transport: TransportConfig::default(),
            gossip,
            table: ChildTable::default(),
            binaries: Binaries::open(folder.binaries()).expect("it is there"),
            checkpoints: CheckpointStore::open(&checkpoints).expect("it is ours"),
            dates: DateNotes::default(),
            folder,
        })
    }

    #[tokio::test]
    async fn a_node_says_why_it_cannot_process_requests_yet() {
        let folder = TempDir::new().expect("there is a folder");
        let cluster = starting(&folder).await;
        let refused = |reason: &str| Reply::Refused { reason: reason.into() };
        assert_eq!(cluster.request(ClientRequest::Apps).await, refused(STARTING));
        cluster.waits("1 of 3 masters are running");
        let waits = refused("the cluster is not formed yet: 1 of 3 masters are running");
        assert_eq!(cluster.request(ClientRequest::Apps).await, waits);
        cluster.joins();
        assert_eq!(cluster.request(ClientRequest::Apps).await, refused(STARTING));
    }
}
