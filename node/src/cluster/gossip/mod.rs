//! Gossip between nodes: they tell each other their addresses and their state.
//!
//! It finds addresses and suspects nodes that are silent. It never decides who belongs to a quorum.

mod envelope;
mod parts;
mod reach;
mod socket;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use chitchat::{
    ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, NodeState, spawn_chitchat,
};
use gear_core::id::NodeId;
use gear_core::protocol::control::Address;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use envelope::Sealer;
use socket::Sealed;

use crate::cluster::security::draw;
use crate::cluster::version::VERSION;

/// Time between two rounds of gossip: all nodes know a new one after a few rounds.
const ROUND: Duration = Duration::from_millis(200);
/// A node is suspected to be down when it has been silent for this many times the expected interval
/// between its heartbeats. That takes 3 to 5 seconds.
const PHI: f64 = 8.0;
/// The expected interval is the mean of this one and of the last [`INTERVALS_MEASURED`].
const INTERVAL_ASSUMED: Duration = Duration::from_millis(700);
/// Heartbeats also arrive by way of other nodes, so with many nodes the measured intervals are a
/// few milliseconds. If more of them counted, a node would be suspected whenever it stands still
/// for a moment, as each process does on a busy machine.
const INTERVALS_MEASURED: usize = 5;
/// A node that has been suspected for this long is forgotten.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60 * 60);
/// A deleted value is remembered for this long.
const DELETED_AFTER: Duration = Duration::from_secs(60 * 60);
/// The same for all Gear clusters. The cluster of a node is one of its values instead, because a
/// node that joins does not know it yet.
const CLUSTER: &str = "gear";
/// Time between two checks for suspected nodes, which no message announces, and between two calls
/// of missing nodes.
pub(crate) const LOOK: Duration = Duration::from_millis(500);
/// On average, at most this many nodes of a cluster call a missing one at each look. So a large
/// cluster does not flood a node that comes back.
const CALLERS_MAX: u64 = 8;

/// The keys of the values that nodes publish about themselves.
mod key {
    pub(super) const LISTEN: &str = "listen";
    pub(super) const HTTP: &str = "http";
    pub(super) const VERSION: &str = "version";
    pub(super) const ROLES: &str = "roles";
    pub(super) const CLUSTER: &str = "cluster";
    pub(super) const VOTERS: &str = "voters";
    pub(super) const LOAD: &str = "load";
    pub(super) const CERTIFICATE: &str = "certificate";
    pub(super) const STORE: &str = "store";
    pub(super) const PROBE_PORT: &str = "witness";
}

/// A node as gossip knows it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct NodeInfo {
    /// The node.
    pub node: NodeId,
    /// The address on which it listens for other nodes and the processes of jobs.
    pub listen: Address,
    /// The address of its REST API.
    pub http: String,
    /// The version of Gear that it runs, with its build.
    pub version: String,
    /// Its roles: `worker`, or `master,worker`.
    pub roles: String,
    /// Its cluster; none until the node knows it.
    pub cluster: Option<u64>,
    /// The voters, as the node last heard of them.
    pub voters: BTreeMap<NodeId, Address>,
    /// Load of its processors, from 0 to 1; none if it has not published any.
    pub load: Option<f64>,
    /// When its certificate expires, in seconds since 1970; none if it has not published this.
    pub certificate: Option<u64>,
    /// The id of its checkpoint store; empty if it has not published one.
    pub store: String,
    /// Its probe port, which is chosen like those of its jobs; none if it has not published this.
    pub witness: Option<Address>,
    /// True if it has been silent for a while and may be down.
    pub suspected: bool,
}

/// What a node publishes about itself from the start.
#[derive(Clone, Debug)]
pub(crate) struct LocalNode {
    /// The node.
    pub(crate) node: NodeId,
    /// Counts the starts of the node: higher than at any earlier start.
    pub(crate) life: u64,
    /// The address at which others can reach it.
    pub(crate) listen: Address,
    /// The address at which others can reach its REST API.
    pub(crate) http: String,
    /// Its cluster, if its data folder names one. A node that has lost its own folder then hears in
    /// time that there is a cluster, however long this one takes to start.
    pub(crate) cluster: Option<u64>,
}

/// Why gossip cannot start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum GossipError {
    /// The address is in use, or does not belong to this machine.
    #[error(
        "--listen {at} cannot be used for gossip over UDP: {reason}; give an address of this \
         machine whose UDP port is free"
    )]
    Listen {
        /// The address.
        at: SocketAddr,
        /// What the operating system said.
        reason: String,
    },
    /// The address at which others are to reach the node cannot be resolved.
    #[error(
        "the address {address}, at which others are to reach this node, cannot be resolved: \
         correct --advertise"
    )]
    Advertise {
        /// The address.
        address: String,
    },
}

/// The gossip of a node.
#[derive(Clone)]
pub(crate) struct Gossip {
    handle: Arc<ChitchatHandle>,
    nodes: Arc<Mutex<Vec<NodeInfo>>>,
    changed: watch::Receiver<u64>,
    dropped: Arc<AtomicU64>,
}

impl Gossip {
    /// Starts to gossip with nodes that have the same key.
    pub(crate) async fn start(
        at: SocketAddr,
        me: LocalNode,
        join: &[String],
        key: [u8; 32],
    ) -> Result<Self, GossipError> {
        let reach = reach::own_address(at, &me.listen.0, join).await;
        let reach = reach.ok_or_else(|| GossipError::Advertise { address: me.listen.0.clone() })?;
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new(me.node.0.to_string(), me.life, reach),
            cluster_id: CLUSTER.into(),
            gossip_interval: ROUND,
            listen_addr: at,
            seed_nodes: join.to_vec(),
            failure_detector_config: FailureDetectorConfig {
                phi_threshold: PHI,
                sampling_window_size: INTERVALS_MEASURED,
                initial_interval: INTERVAL_ASSUMED,
                dead_node_grace_period: FORGOTTEN_AFTER,
                ..FailureDetectorConfig::default()
            },
            marked_for_deletion_grace_period: DELETED_AFTER,
            catchup_callback: None,
            extra_liveness_predicate: None,
        };
        let values = [
            (key::LISTEN, me.listen.0.clone()),
            (key::HTTP, me.http),
            (key::VERSION, VERSION.clone()),
            (key::ROLES, "worker".to_owned()),
        ];
        let values =
            values.into_iter().chain(me.cluster.map(|id| (key::CLUSTER, write_cluster(id))));
        let values = values.map(|(key, value)| (key.to_owned(), value)).collect();
        let dropped = Arc::new(AtomicU64::new(0));
        let transport = Sealed::new(Sealer::new(key, me.node.0, me.life), Arc::clone(&dropped));
        let handle = spawn_chitchat(config, values, &transport).await;
        let handle =
            handle.map_err(|error| GossipError::Listen { at, reason: format!("{error:#}") })?;
        let (change, changed) = watch::channel(0);
        let this = Self { handle: Arc::new(handle), nodes: Arc::default(), changed, dropped };
        this.look().await;
        tokio::spawn(this.clone().watch(change));
        tokio::spawn(this.clone().call_missing(me.node, join.to_vec()));
        Ok(this)
    }

    /// All nodes that have been heard, including this one, ordered by id.
    #[must_use]
    pub(crate) fn nodes(&self) -> Vec<NodeInfo> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Datagrams that were dropped since the start: from outside the cluster, damaged, or
    /// duplicates.
    #[must_use]
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// Waits until the published values of the nodes have changed.
    pub(crate) async fn changed(&mut self) {
        // The sender lives as long as the runtime.
        if self.changed.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Publishes the cluster of this node and its voters.
    pub(crate) async fn publish_cluster(
        &self,
        cluster: u64,
        voters: &BTreeMap<NodeId, Address>,
        is_master: bool,
    ) {
        let roles = if is_master { "master,worker" } else { "worker" };
        let told = [
            (key::CLUSTER, write_cluster(cluster)),
            (key::VOTERS, write_voters(voters)),
            (key::ROLES, roles.to_owned()),
        ];
        self.publish(&told).await;
    }

    /// Publishes the id of this node's checkpoint store.
    pub(crate) async fn publish_store(&self, id: &str) {
        self.publish(&[(key::STORE, id.to_owned())]).await;
    }

    /// Publishes where this node listens at a port like those of its jobs.
    pub(crate) async fn publish_probe_port(&self, address: &Address) {
        self.publish(&[(key::PROBE_PORT, address.0.clone())]).await;
    }

    /// Publishes the load of this node.
    pub(crate) async fn publish_load(&self, load: f64) {
        self.publish(&[(key::LOAD, format!("{load:.2}"))]).await;
    }

    /// Publishes when the certificate of this node expires.
    pub(crate) async fn publish_certificate(&self, expiry: SystemTime) {
        let seconds = expiry.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        self.publish(&[(key::CERTIFICATE, seconds.to_string())]).await;
    }

    async fn publish(&self, values: &[(&str, String)]) {
        let set = |chitchat: &mut chitchat::Chitchat| {
            for (key, value) in values {
                if chitchat.self_node_state().get(key) != Some(value.as_str()) {
                    chitchat.self_node_state().set(key, value);
                }
            }
        };
        self.handle.with_chitchat(set).await;
    }

    async fn watch(self, change: watch::Sender<u64>) {
        let mut looks = interval(LOOK);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let live = self.handle.with_chitchat(|chitchat| chitchat.live_nodes_watcher()).await;
        let mut live = live;
        loop {
            tokio::select! {
                _ = looks.tick() => {}
                changed = live.changed() => if changed.is_err() { return },
            }
            if self.look().await {
                change.send_modify(|count| *count += 1);
            }
        }
    }

    /// Calls the addresses at which a node is missing. A node that has lost its data folder may
    /// know no address, so it hears of its cluster only if others call it. chitchat does not always
    /// do that: it forgets nodes that are down, and calls seeds only if few nodes are alive.
    async fn call_missing(self, me: NodeId, seeds: Vec<String>) {
        let mut looks = interval(LOOK);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            looks.tick().await;
            let nodes = self.nodes();
            let live = nodes.iter().filter(|it| !it.suspected).count() as u64;
            if draw() % live.max(1) >= CALLERS_MAX {
                continue;
            }
            for address in missing(me, &seeds, &nodes) {
                // The name of a machine that is down may resolve again at a later look.
                let Ok(found) = tokio::net::lookup_host(&address).await else { continue };
                for at in found {
                    // This fails once gossip has ended.
                    if self.handle.gossip(at).is_err() {
                        return;
                    }
                }
            }
        }
    }

    /// Updates the list of nodes from their published values; true if it has changed.
    pub(crate) async fn look(&self) -> bool {
        let seen = self
            .handle
            .with_chitchat(|chitchat| {
                let me = chitchat.self_chitchat_id().clone();
                let live: Vec<_> = chitchat.live_nodes().cloned().collect();
                let states = chitchat.node_states().iter();
                let told = states.map(|(id, state)| {
                    let suspected = *id != me && !live.contains(id);
                    (id.generation_id, read_state(id, state, suspected))
                });
                told.filter_map(|(life, info)| Some((life, info?))).collect::<Vec<_>>()
            })
            .await;
        // A node that was restarted appears several times: only its last start counts.
        let mut last: BTreeMap<NodeId, (u64, NodeInfo)> = BTreeMap::new();
        for (life, info) in seen {
            match last.get(&info.node) {
                Some((known, _)) if *known > life => {}
                _ => {
                    last.insert(info.node, (life, info));
                }
            }
        }
        let nodes: Vec<NodeInfo> = last.into_values().map(|(_, info)| info).collect();
        let mut known = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let changed = *known != nodes;
        *known = nodes;
        changed
    }
}

/// The addresses of this node's seeds and voters at which no live node listens.
fn missing(me: NodeId, seeds: &[String], nodes: &[NodeInfo]) -> BTreeSet<String> {
    let live: BTreeSet<&String> =
        nodes.iter().filter(|it| !it.suspected).map(|it| &it.listen.0).collect();
    let own = nodes.iter().find(|it| it.node == me);
    let voters = own.into_iter().flat_map(|it| it.voters.values()).map(|at| &at.0);
    seeds.iter().chain(voters).filter(|at| !live.contains(at)).cloned().collect()
}

fn read_state(id: &ChitchatId, state: &NodeState, suspected: bool) -> Option<NodeInfo> {
    let text = |key: &str| state.get(key).unwrap_or_default().to_owned();
    let listen = text(key::LISTEN);
    // So far, only the heartbeat of this node has arrived.
    if listen.is_empty() {
        return None;
    }
    Some(NodeInfo {
        node: NodeId(id.node_id.parse().ok()?),
        listen: Address(listen),
        http: text(key::HTTP),
        version: text(key::VERSION),
        roles: text(key::ROLES),
        cluster: u64::from_str_radix(&text(key::CLUSTER), 16).ok(),
        voters: read_voters(&text(key::VOTERS)),
        load: text(key::LOAD).parse().ok(),
        certificate: text(key::CERTIFICATE).parse().ok(),
        store: text(key::STORE),
        witness: state.get(key::PROBE_PORT).map(|it| Address(it.into())),
        suspected,
    })
}

fn write_cluster(cluster: u64) -> String {
    format!("{cluster:016x}")
}

/// Voters as one value: `ID=HOST:PORT`, separated by commas.
fn write_voters(voters: &BTreeMap<NodeId, Address>) -> String {
    let written: Vec<_> = voters.iter().map(|(node, at)| format!("{}={at}", node.0)).collect();
    written.join(",")
}

/// Empty if one of them cannot be parsed.
fn read_voters(text: &str) -> BTreeMap<NodeId, Address> {
    let read = |part: &str| {
        let (node, address) = part.split_once('=')?;
        Some((NodeId(node.parse().ok()?), Address(address.to_owned())))
    };
    let parts = text.split(',').filter(|part| !part.is_empty());
    parts.map(read).collect::<Option<_>>().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    fn free_address() -> SocketAddr {
        let free = std::net::UdpSocket::bind("127.0.0.1:0").expect("there is a port");
        free.local_addr().expect("it has an address")
    }

    async fn start(node: u64, join: &[String], key: u8) -> Gossip {
        start_at(free_address(), node, join, key).await
    }

    async fn start_at(at: SocketAddr, node: u64, join: &[String], key: u8) -> Gossip {
        let me = LocalNode {
            node: NodeId(node),
            life: 1,
            listen: Address(at.to_string()),
            http: format!("http-{node}"),
            cluster: None,
        };
        Gossip::start(at, me, join, [key; 32]).await.expect("it can begin")
    }

    async fn until(mut is_so: impl FnMut() -> bool) -> bool {
        let began = Instant::now();
        while !is_so() {
            if began.elapsed() > Duration::from_secs(20) {
                return false;
            }
            sleep(Duration::from_millis(20)).await;
        }
        true
    }

    #[tokio::test]
    async fn nodes_find_each_other_and_outsiders_are_dropped_and_counted() {
        let seed = start(1, &[], 7).await;
        let at = seed.nodes()[0].listen.0.clone();
        let one = start(2, std::slice::from_ref(&at), 7).await;
        let other = start(3, std::slice::from_ref(&at), 7).await;
        let outsider = start(4, std::slice::from_ref(&at), 8).await;
        let voters = [(NodeId(1), Address(at))].into();
        seed.publish_certificate(SystemTime::UNIX_EPOCH + Duration::from_secs(7)).await;
        seed.publish_cluster(5, &voters, true).await;
        let knows = |gossip: &Gossip| {
            let nodes = gossip.nodes();
            let told = nodes.iter().any(|it| it.cluster == Some(5) && it.voters == voters);
            told && nodes.len() == 3 && nodes.iter().all(|it| !it.suspected)
        };
        assert!(until(|| knows(&one) && knows(&other) && knows(&seed)).await, "{:?}", one.nodes());
        assert_eq!(one.nodes()[0].certificate, Some(7));
        assert!(until(|| seed.dropped() > 0).await);
        assert!(until(|| outsider.dropped() > 0).await, "it hears that its key is another one");
        assert_eq!(outsider.nodes().len(), 1);
        one.handle.abort();
        let silent_since = Instant::now();
        let suspects = || seed.nodes().iter().any(|it| it.node == NodeId(2) && it.suspected);
        assert!(until(suspects).await, "{:?}", seed.nodes());
        let took = silent_since.elapsed();
        assert!(
            took > Duration::from_secs(2),
            "a node that stands still is suspected after {took:?}"
        );
    }

    #[tokio::test]
    async fn a_voter_that_has_lost_its_data_folder_hears_of_its_cluster() {
        let stays = start(1, &[], 7).await;
        let at = free_address();
        let voters = [(NodeId(2), Address(at.to_string()))].into();
        stays.publish_cluster(5, &voters, true).await;
        // It comes back with another number, and without a seed.
        let back = start_at(at, 3, &[], 7).await;
        let hears = || back.nodes().iter().any(|it| it.cluster == Some(5) && it.voters == voters);
        assert!(until(hears).await, "{:?}", back.nodes());
    }

    #[tokio::test]
    async fn a_node_names_the_cluster_of_its_data_folder_from_the_start() {
        let (at, node) = (free_address(), NodeId(1));
        let (listen, http) = (Address(at.to_string()), String::new());
        let me = LocalNode { node, life: 2, listen, http, cluster: Some(5) };
        let gossip = Gossip::start(at, me, &[], [7; 32]).await.expect("it can begin");
        let nodes = gossip.nodes();
        assert_eq!((nodes[0].cluster, nodes[0].voters.len()), (Some(5), 0), "{nodes:?}");
    }

    #[test]
    fn only_addresses_without_a_live_node_are_called() {
        let at = |node: u64| Address(format!("host-{node}:7400"));
        let node = |node: u64, suspected: bool| NodeInfo {
            node: NodeId(node),
            listen: at(node),
            voters: [1, 2, 3].map(|voter| (NodeId(voter), at(voter))).into(),
            suspected,
            ..NodeInfo::default()
        };
        let nodes = [node(1, false), node(2, true), node(4, false), node(5, true)];
        let seeds = [at(4).0, at(6).0];
        assert_eq!(missing(NodeId(1), &seeds, &nodes), [2, 3, 6].map(|node| at(node).0).into());
    }

    #[test]
    fn voters_are_written_so_that_they_can_be_read() {
        let voters: BTreeMap<_, _> = [(NodeId(1), "[::1]:7"), (NodeId(u64::MAX), "host:8")]
            .map(|(node, at)| (node, Address(at.into())))
            .into();
        assert_eq!(read_voters(&write_voters(&voters)), voters);
        for wrong in ["", "1", "x=a:1", "1=a:1,2"] {
            assert_eq!(read_voters(wrong), BTreeMap::new());
        }
    }
}
