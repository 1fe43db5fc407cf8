//! Keeps a node informed about its cluster, for as long as it runs.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use gear_core::id::NodeId;
use gear_core::protocol::control::{Address, ClientRequest, Reply};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::folder::FolderError;
use super::foreign::{ForeignNodes, has_majority, newly_joined};
use super::load::LoadMeter;
use super::stored::StoredIdentity;
use super::{Cluster, StartError, leaving};
use crate::cluster::gossip::Gossip;
use crate::dashboard::activity::since_epoch;

/// Time between two measurements of the machine's load.
const LOAD_INTERVAL: Duration = Duration::from_secs(5);
/// Time limit for asking the masters for the voters or the apps. If it is exceeded, the next round
/// asks again.
const VOTERS_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps the node informed about the other nodes and the voters.
pub(super) struct ClusterWatcher {
    pub(super) cluster: Cluster,
    pub(super) id: u64,
    pub(super) stored: Arc<StoredIdentity>,
    pub(super) gossip: Gossip,
    pub(super) handle: gear_net::Handle,
    pub(super) masters: Arc<Mutex<BTreeMap<NodeId, Address>>>,
    pub(super) foreign: ForeignNodes,
    /// True once the masters know that the node accepts work again after its last drain.
    pub(super) accepts: bool,
}

impl ClusterWatcher {
    /// Runs as long as the node does. Returns only with an error for which the node must stop.
    pub(super) async fn watch(&mut self) -> StartError {
        let (mut looks, mut load) = (interval(LOAD_INTERVAL), LoadMeter::default());
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            if let Some(error) = self.share_addresses() {
                return error;
            }
            tokio::select! {
                () = self.gossip.changed() => {}
                _ = looks.tick() => {
                    self.gossip.publish_load(load.measure()).await;
                    let (cluster, stored) = (&self.cluster, &self.stored);
                    leaving::accept_work_again(cluster, stored, &mut self.accepts).await;
                    self.update_voters().await;
                }
            }
        }
    }

    /// Passes the addresses of other nodes to this node's process. Returns an error if this node
    /// was started with the data folder of another cluster.
    fn share_addresses(&mut self) -> Option<StartError> {
        let me = self.cluster.node();
        let nodes = self.gossip.nodes();
        for node in nodes.iter().filter(|it| it.node != me && !it.suspected) {
            if node.cluster == Some(self.id) {
                self.handle.known(node.node, node.listen.clone());
            }
        }
        let join = &self.cluster.config().join;
        let joined = newly_joined(&self.stored.identity(), join, &nodes);
        if !joined.is_empty() {
            self.stored.try_change(|identity| identity.joined.extend(joined));
        }
        let identity = self.stored.identity();
        match self.foreign.judge(&identity, join, &nodes) {
            Ok(foreign) => {
                // This node may itself be the one in the wrong cluster.
                let advice = if has_majority(&identity, &nodes) {
                    "If it has lost its data folder, start it with an empty one, and with --join \
                     and the address of another node"
                } else {
                    "The cluster of this node has lost the majority of its masters: to join the \
                     other cluster, start this node with another folder (--data)"
                };
                for (node, other) in foreign {
                    tracing::warn!(
                        target: "gear",
                        "node {} belongs to cluster {other:016x}, and this node to {:016x}: this \
                         node ignores it. {advice}",
                        node.listen, self.id
                    );
                }
                None
            }
            Err(wanted) => {
                let folder = self.stored.folder.root().into();
                Some(FolderError::Foreign { folder, found: self.id, wanted }.into())
            }
        }
    }

    /// Notes which apps have appeared or ended. Only the node of the leader does so, because the
    /// list is there already.
    async fn look_at_apps(&self) {
        let asking = self.cluster.request(ClientRequest::Apps);
        if let Ok(Reply::Apps { stale: false, apps }) = timeout(VOTERS_TIMEOUT, asking).await {
            self.cluster.dates().look(&apps, since_epoch(SystemTime::now()) as u64);
        }
    }

    /// Stores the voters, so that this node finds them after a restart, and publishes them for
    /// other nodes.
    async fn update_voters(&self) {
        let asking = self.cluster.request(ClientRequest::Cluster);
        let status = match timeout(VOTERS_TIMEOUT, asking).await {
            Ok(Reply::Cluster(status)) if !status.stale && !status.voters.is_empty() => status,
            _ => return self.try_other_voters().await,
        };
        if status.leader == Some(self.cluster.node()) {
            self.cluster.led_terms().note(status.term, SystemTime::now());
            self.look_at_apps().await;
        }
        let is_master = status.voters.contains_key(&self.cluster.node());
        self.masters.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&status.voters);
        self.gossip.publish_cluster(self.id, &status.voters, is_master).await;
        self.stored.try_change(|identity| identity.voters = status.voters);
    }

    /// No leader answers, perhaps because other masters have taken the place of those that this
    /// node knows. The leader cannot dial this node if it does not have its address.
    async fn try_other_voters(&self) {
        let known = self.stored.identity().voters;
        let nodes = self.gossip.nodes().into_iter();
        let own = nodes.filter(|it| it.cluster == Some(self.id) && !it.suspected);
        let new =
            own.filter(|it| it.voters.contains_key(&it.node) && !known.contains_key(&it.node));
        let voters: BTreeMap<_, _> = new.map(|it| (it.node, it.listen)).collect();
        if !voters.is_empty() {
            self.cluster.try_voters(voters).await;
        }
    }
}
