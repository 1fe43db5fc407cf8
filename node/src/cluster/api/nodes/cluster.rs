//! Endpoints of the cluster, its nodes and its workers, and for draining a node.

use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use axum::response::Response;
use gear_core::id::NodeId;
use gear_core::protocol::control::ClientRequest;
use serde::de::DeserializeOwned;

use super::incidents::advised;
use crate::cluster::api::Api;
use crate::cluster::client::ClientError;
use crate::cluster::types;
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{
    ClusterInfo, Done, NodeEntry, ResourcesInfo, ShunnedNode, WorkerInfo, node_number, node_text,
};

pub(crate) const TAG: &str = "cluster";

impl Api {
    /// A summary of the cluster.
    pub(super) async fn cluster_info(&self) -> Result<ClusterInfo, Problem> {
        let status = self.cluster().await?;
        let here = self.backend().here();
        let alive = || status.workers.values().filter(|it| it.alive || status.stale);
        let sum = |of: fn(
            &gear_core::protocol::control::WorkerStatus,
        ) -> gear_core::protocol::control::Resources| {
            alive().map(of).fold(ResourcesInfo::default(), |sum, it| ResourcesInfo {
                slots: sum.slots.saturating_add(it.slots),
                memory_bytes: sum.memory_bytes.saturating_add(it.memory),
            })
        };
        Ok(ClusterInfo {
            cluster: here.cluster.map(|it| format!("{it:016x}")).unwrap_or_default(),
            version: crate::cluster::version::VERSION.clone(),
            node: node_text(here.node),
            leader: status.leader.map(node_text),
            term: status.term.0,
            stale: status.stale,
            voters: types::cluster_voters(&status),
            updates: status.updates,
            nodes: NodeEntry::all(&self.backend().nodes(), &status).len(),
            workers: alive().count(),
            capacity: sum(|it| it.capacity),
            used: sum(|it| it.used),
            uptime_seconds: here.started.elapsed().unwrap_or_default().as_secs_f64(),
            warning: here.warning.map(Into::into),
        })
    }

    pub(super) async fn node_entries(&self) -> Result<Vec<NodeEntry>, Problem> {
        let status = self.cluster().await?;
        Ok(NodeEntry::all(&self.backend().nodes(), &status))
    }

    /// Sends a GET request to every other node, with a time limit for each of them. Nodes that the
    /// masters have forgotten are left out, if the masters answer.
    pub(crate) async fn ask_others<T: DeserializeOwned>(
        &self,
        path: &str,
        within: Duration,
    ) -> Vec<(NodeId, Result<T, ClientError>)> {
        let (here, mut nodes) = (self.backend().here().node, self.backend().nodes());
        nodes.retain(|it| it.node != here);
        if let Ok(status) = self.cluster().await {
            nodes.retain(|node| !types::is_forgotten(node, &status));
        }
        self.others().ask(nodes, path, within).await
    }

    /// A node by its number, its host or an address. If several nodes have had the address, as
    /// after the loss of a data folder, `suspected` says which one is meant.
    pub(super) async fn node(&self, name: &str, suspected: bool) -> Result<NodeEntry, Problem> {
        let entries = self.node_entries().await?;
        let named = NodeEntry::named(&entries, name).into_iter();
        named.min_by_key(|it| it.suspected != suspected).cloned().ok_or_else(|| {
            Problem::not_found(format!(
                "there is no node `{name}`: `gear-node nodes` lists all nodes"
            ))
        })
    }
}

/// Shows the masters, and a summary of the cluster.
#[utoipa::path(get, path = "/cluster", operation_id = "get_cluster", tag = TAG, responses(
    (status = 200, body = ClusterInfo), (status = "default", body = Problem)))]
pub(crate) async fn get(State(api): State<Api>) -> Result<Json<ClusterInfo>, Problem> {
    api.cluster_info().await.map(Json)
}

/// Lists all nodes that gossip or the masters know.
#[utoipa::path(get, path = "/nodes", tag = TAG, responses(
    (status = 200, body = Vec<NodeEntry>), (status = "default", body = Problem)))]
pub(crate) async fn nodes(State(api): State<Api>) -> Result<Json<Vec<NodeEntry>>, Problem> {
    api.node_entries().await.map(Json)
}

/// Shows a node. `node` is its number or one of its addresses.
#[utoipa::path(get, path = "/nodes/{node}", tag = TAG, params(("node" = String, Path)), responses(
    (status = 200, body = NodeEntry), (status = "default", body = Problem)))]
pub(crate) async fn node(
    State(api): State<Api>,
    Path(node): Path<String>,
) -> Result<Json<NodeEntry>, Problem> {
    api.node(&node, false).await.map(Json)
}

/// Lists the workers that the masters know.
#[utoipa::path(get, path = "/workers", tag = TAG, responses(
    (status = 200, body = Vec<WorkerInfo>), (status = "default", body = Problem)))]
pub(crate) async fn workers(State(api): State<Api>) -> Result<Json<Vec<WorkerInfo>>, Problem> {
    let status = api.cluster().await?;
    let worker = |(&node, worker)| WorkerInfo::new(node, worker);
    Ok(Json(status.workers.iter().map(worker).collect()))
}

/// Shows the worker of a node.
#[utoipa::path(get, path = "/workers/{node}", tag = TAG, params(("node" = String, Path)),
    responses((status = 200, body = WorkerInfo), (status = "default", body = Problem)))]
pub(crate) async fn worker(
    State(api): State<Api>,
    Path(node): Path<String>,
) -> Result<Json<WorkerInfo>, Problem> {
    let found = api.node(&node, false).await?.worker;
    found
        .map(Json)
        .ok_or_else(|| Problem::not_found(format!("the masters know of no worker on node {node}")))
}

/// Lists the blocklisted nodes, which are half broken and get no work. Only the leader knows them.
#[utoipa::path(get, path = "/shunned", operation_id = "list_shunned", tag = TAG, responses(
    (status = 200, body = Vec<ShunnedNode>), (status = "default", body = Problem)))]
pub(crate) async fn shunned(State(api): State<Api>) -> Result<Json<Vec<ShunnedNode>>, Problem> {
    let shunned = api.health().await?.shunned.into_iter();
    Ok(Json(shunned.map(|(node, reason)| ShunnedNode { node: node_text(node), reason }).collect()))
}

async fn drains(api: &Api, node: &str, drains: bool) -> Result<String, Problem> {
    let entry = api.node(node, false).await?;
    let node = node_number(&entry.node).expect("an entry has a node's number");
    api.execute(ClientRequest::Drain { node, drains }).await?;
    Ok(entry.name())
}

/// Moves all work away from a node, and gives it no new work.
#[utoipa::path(post, path = "/nodes/{node}/drain", tag = TAG, params(("node" = String, Path)),
    responses((status = 200, body = Done), (status = "default", body = Problem)))]
pub(crate) async fn drain(
    State(api): State<Api>,
    Path(node): Path<String>,
) -> Result<Response, Problem> {
    let node = drains(&api, &node, true).await?;
    let advice = ": its work moves to other nodes, and it gets no new work";
    Ok(advised(format!("{node} is draining"), advice))
}

/// Lets a node accept work again.
#[utoipa::path(post, path = "/nodes/{node}/undrain", tag = TAG, params(("node" = String, Path)),
    responses((status = 200, body = Done), (status = "default", body = Problem)))]
pub(crate) async fn undrain(
    State(api): State<Api>,
    Path(node): Path<String>,
) -> Result<Json<Done>, Problem> {
    let node = drains(&api, &node, false).await?;
    Ok(Json(Done { done: format!("{node} accepts work again") }))
}

/// Forgets a node that will not return. The masters refuse while the node answers, and while it
/// votes.
#[utoipa::path(post, path = "/nodes/{node}/forget", operation_id = "forget_node", tag = TAG,
    params(("node" = String, Path)),
    responses((status = 200, body = Done), (status = "default", body = Problem)))]
pub(crate) async fn forget(
    State(api): State<Api>,
    Path(node): Path<String>,
) -> Result<Response, Problem> {
    let entry = api.node(&node, true).await?;
    let node = node_number(&entry.node).expect("an entry has a node's number");
    let name = entry.name();
    if !entry.suspected {
        let what = format!(
            "{name} still answers: stop it first; only a node that will not return can be forgotten"
        );
        return Err(Problem::new(Code::Refused, what));
    }
    api.execute(ClientRequest::Forget { node }).await?;
    Ok(advised(format!("{name} is forgotten"), "; if it returns, it counts as a new node"))
}
