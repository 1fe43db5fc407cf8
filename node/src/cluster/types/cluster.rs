//! The cluster, its nodes and their workers.

use std::collections::BTreeMap;

use gear_core::id::NodeId;
use gear_core::protocol::control::{ClusterStatus, Resources, WorkerStatus};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{PlacedProcess, node_text};
use crate::cluster::security::Role;
use crate::cluster::types::node::KnownNode;

/// The request has succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Done {
    /// What was done, as text.
    pub done: String,
}

/// The version of the node that answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Version {
    /// The version of the node.
    pub version: String,
}

/// The identity with which the request was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Whoami {
    /// The name of the token.
    pub name: String,
    /// Its role.
    pub role: Role,
}

/// Whether the node is ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Ready {
    /// True if it is.
    pub ready: bool,
    /// Why not.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// The masters, and a summary of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ClusterInfo {
    /// The cluster's number.
    pub cluster: String,
    /// The version of the node that answers.
    pub version: String,
    /// The node that answers.
    pub node: String,
    /// The node whose master is the leader; null if no leader is known.
    pub leader: Option<String>,
    /// The term of the masters.
    pub term: u64,
    /// True if the answer does not come from the leader and may be out of date.
    pub stale: bool,
    /// The masters that vote.
    pub voters: Vec<Voter>,
    /// Updates that a majority of the masters has on disk, in this term.
    pub updates: u64,
    /// Nodes of the cluster, including those that may be down.
    pub nodes: usize,
    /// Workers that the leader considers alive.
    pub workers: usize,
    /// Slots and memory of all workers.
    pub capacity: ResourcesInfo,
    /// Slots and memory that are in use.
    pub used: ResourcesInfo,
    /// Seconds since the answering node started.
    pub uptime_seconds: f64,
    /// A warning about the cluster that every user should see; null if there is none.
    pub warning: Option<String>,
}

/// A master that votes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Voter {
    /// Its node.
    pub node: String,
    /// The address on which its node listens.
    #[serde(default)]
    pub address: String,
    /// True if it is the leader.
    #[serde(default)]
    pub leads: bool,
}

/// The masters that vote.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Voters {
    /// The masters.
    pub voters: Vec<Voter>,
    /// True if the answer does not come from the leader and may be out of date.
    pub stale: bool,
}

/// The voters as the REST API lists them.
pub(crate) fn voters(status: &ClusterStatus) -> Vec<Voter> {
    let voter = |(&node, address): (&NodeId, &gear_core::protocol::control::Address)| Voter {
        node: node_text(node),
        address: address.0.clone(),
        leads: status.leader == Some(node),
    };
    status.voters.iter().map(voter).collect()
}

/// Slots and memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ResourcesInfo {
    /// Slots; an executor takes at least one, and a slot stands for one thread.
    pub slots: u32,
    /// Bytes of memory.
    pub memory_bytes: u64,
}

impl From<Resources> for ResourcesInfo {
    fn from(of: Resources) -> Self {
        Self { slots: of.slots, memory_bytes: of.memory }
    }
}

/// A node as gossip knows it, with its worker as the masters know it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct NodeEntry {
    /// The node.
    pub node: String,
    /// The address on which it listens for other nodes and the processes of jobs.
    pub listen: String,
    /// The address of its REST API.
    pub http: String,
    /// The version of Gear that it runs; empty if gossip does not know the node.
    pub version: String,
    /// Load of its processors, from 0 to 1.
    pub load: Option<f64>,
    /// True if gossip has not heard from it for a while: it may be down.
    pub suspected: bool,
    /// True if its master votes.
    pub votes: bool,
    /// True if its master is the leader.
    pub leads: bool,
    /// When its certificate expires, in seconds since 1970; null if it has none.
    pub certificate_expires_at: Option<u64>,
    /// Its worker; null if the masters do not know it.
    pub worker: Option<WorkerInfo>,
}

/// A worker as the masters know it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct WorkerInfo {
    /// Its node.
    pub node: String,
    /// The address on which its node listens.
    pub address: String,
    /// True if the leader considers it alive.
    pub alive: bool,
    /// True if it is being drained: it gets no new work, and its work moves away.
    pub drains: bool,
    /// Its slots and memory.
    pub capacity: ResourcesInfo,
    /// Slots and memory that are in use.
    pub used: ResourcesInfo,
    /// The labels that were given to its node.
    pub labels: BTreeMap<String, String>,
    /// Its processes.
    pub processes: Vec<PlacedProcess>,
}

/// A node that gets no work, because it has failed checks that other nodes have passed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ShunnedNode {
    /// The node.
    pub node: String,
    /// The check that it has failed.
    pub reason: String,
}

impl WorkerInfo {
    pub(crate) fn new(node: NodeId, of: &WorkerStatus) -> Self {
        let process = |(process, state)| PlacedProcess::new(process, node, state);
        Self {
            node: node_text(node),
            address: of.address.0.clone(),
            alive: of.alive,
            drains: of.drains,
            capacity: of.capacity.into(),
            used: of.used.into(),
            labels: of.labels.clone(),
            processes: of.processes.iter().map(process).collect(),
        }
    }
}

/// True if the masters have forgotten a node. Gossip still names it for up to an hour after its
/// last message.
pub(crate) fn is_forgotten(node: &KnownNode, status: &ClusterStatus) -> bool {
    let is_known =
        status.voters.contains_key(&node.node) || status.workers.contains_key(&node.node);
    node.suspected && !is_known && !status.stale
}

/// True if the cluster does not miss a silent node: it does not vote, and was drained before it
/// stopped, or the masters have forgotten it.
pub(crate) fn has_left(node: NodeId, status: &ClusterStatus) -> bool {
    let is_missed = status.workers.get(&node).map_or(status.stale, |worker| !worker.drains);
    !status.voters.contains_key(&node) && !is_missed
}

impl NodeEntry {
    /// True if it has stopped as planned: it does not vote, and was drained.
    pub(crate) fn has_left(&self) -> bool {
        self.suspected && !self.votes && self.worker.as_ref().is_some_and(|it| it.drains)
    }

    /// The node for people.
    pub(crate) fn name(&self) -> String {
        format!("node {}", if self.listen.is_empty() { &self.node } else { &self.listen })
    }

    /// The nodes that people mean by a number, an address, or a host that has one address only.
    pub(crate) fn named<'a>(all: &'a [Self], name: &str) -> Vec<&'a Self> {
        let is_it = |it: &&Self| it.node == name || it.listen == name || it.http == name;
        let is_there = |it: &&Self| it.listen.rsplit_once(':').is_some_and(|(it, _)| it == name);
        let there: Vec<&Self> = all.iter().filter(is_there).collect();
        if there.windows(2).all(|pair| pair[0].listen == pair[1].listen) && !there.is_empty() {
            return there;
        }
        all.iter().filter(is_it).collect()
    }

    /// A node without what the masters know of it.
    pub(crate) fn of_gossip(node: &KnownNode) -> Self {
        Self {
            node: node_text(node.node),
            listen: node.listen.clone(),
            http: node.http.clone(),
            version: node.version.clone(),
            load: node.load,
            certificate_expires_at: node.certificate,
            suspected: node.suspected,
            ..Self::default()
        }
    }

    /// All nodes of the cluster that gossip or the masters know, ordered by number.
    pub(crate) fn all(known: &[KnownNode], status: &ClusterStatus) -> Vec<Self> {
        let mut all: BTreeMap<NodeId, Self> = BTreeMap::new();
        for node in known.iter().filter(|node| !is_forgotten(node, status)) {
            all.insert(node.node, Self::of_gossip(node));
        }
        // A node that only the masters know is listed too, as suspected.
        let unknown = |address: &gear_core::protocol::control::Address| Self {
            listen: address.0.clone(),
            suspected: true,
            ..Self::default()
        };
        for (&node, address) in &status.voters {
            all.entry(node).or_insert_with(|| unknown(address)).votes = true;
        }
        for (&node, worker) in &status.workers {
            let entry = all.entry(node).or_insert_with(|| unknown(&worker.address));
            entry.worker = Some(WorkerInfo::new(node, worker));
        }
        for (&node, entry) in &mut all {
            entry.node = node_text(node);
            entry.leads = status.leader == Some(node);
        }
        all.into_values().collect()
    }
}
