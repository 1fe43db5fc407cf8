//! Endpoints with which nodes test their ways to each other and to the checkpoint store. They work
//! without a leader, because they are needed most when something is broken.

mod findings;
mod measure;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use axum::Json;
use axum::extract::State;
use futures_util::StreamExt as _;
use gear_core::protocol::control::ClusterStatus;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::timeout;

use super::cluster::TAG;
use crate::cluster::api::Api;
use crate::cluster::api::http::extract::Params;
use crate::cluster::types::errors::Problem;
use crate::cluster::types::{
    CheckedNode, ClusterCheckup, Echo, EchoQuery, NodeCheckup, NodeEntry, has_left, node_number,
    node_text,
};
use crate::dashboard::activity::since_epoch;
pub(super) use findings::listed;

/// A check-up is repeated only if it is older than this, however many clients ask.
const FRESH_FOR: Duration = Duration::from_secs(2);
/// Time limit for the check-up of another node: that of its measurements, and some to spare.
const NODE_TIME_MAX: Duration = measure::TIME_MAX.saturating_add(Duration::from_secs(2));
/// Time limit for the masters, who say which nodes belong to the cluster.
const MASTERS_TIME_MAX: Duration = Duration::from_secs(3);
/// How many nodes are asked at once.
const NODES_AT_ONCE: usize = 256;
/// Maximum number of tests of the store that wait for it. One that hangs in a mount keeps a thread.
const STORE_TESTS_MAX: usize = 8;
/// Size of a large echo in bytes: more than a jumbo frame holds.
const PADDING_BYTES: usize = 16 * 1_024;

/// The check-ups of this node.
pub(crate) struct Checkups {
    last: Mutex<Option<(Instant, NodeCheckup)>>,
    store_tests: Arc<Semaphore>,
}

impl Default for Checkups {
    fn default() -> Self {
        Self { last: Mutex::default(), store_tests: Arc::new(Semaphore::new(STORE_TESTS_MAX)) }
    }
}

async fn own(api: &Api) -> NodeCheckup {
    let checkups = &api.0.checkups;
    let mut last = checkups.last.lock().await;
    if let Some((_, checkup)) = last.as_ref().filter(|(at, _)| at.elapsed() < FRESH_FOR) {
        return checkup.clone();
    }
    let checkup = measure::all(api, &checkups.store_tests).await;
    *last = Some((Instant::now(), checkup.clone()));
    checkup
}

/// Lets every node test its ways to the others and to the checkpoint store, and says what is wrong.
#[utoipa::path(get, path = "/checkup", operation_id = "check_cluster", tag = TAG, responses(
    (status = 200, body = ClusterCheckup), (status = "default", body = Problem)))]
pub(crate) async fn cluster(State(api): State<Api>) -> Json<ClusterCheckup> {
    let known = api.backend().nodes();
    let ask = |(node, http): (String, String)| async {
        let answer = ask(&api, &node, http).await;
        (node, answer)
    };
    let asked: Vec<_> = known.iter().map(|it| (node_text(it.node), it.http.clone())).collect();
    let asked = futures_util::stream::iter(asked).map(ask).buffer_unordered(NODES_AT_ONCE);
    let (mut answers, status) =
        tokio::join!(asked.collect::<std::collections::BTreeMap<_, _>>(), masters(&api));
    let entries = match &status {
        Ok(status) => NodeEntry::all(&known, status),
        Err(_) => known.iter().map(NodeEntry::of_gossip).collect(),
    };
    let mut nodes = Vec::new();
    for NodeEntry { node, listen: address, version, .. } in
        entries.into_iter().filter(|it| !it.has_left())
    {
        let unknown = || Err("its gossip has not arrived".into());
        let answer = answers.remove(&node).unwrap_or_else(unknown);
        let error = answer.as_ref().err().cloned();
        let mut checkup = answer.ok();
        if let Some(checkup) = &mut checkup {
            // Gossip still names a node for an hour after the masters have forgotten it.
            checkup.peers.retain(|peer| !is_gone(&peer.node, peer.suspected, &status));
        }
        nodes.push(CheckedNode { node, address, version, checkup, error });
    }
    nodes.sort_by(|one, other| one.address.cmp(&other.address));
    let findings = findings::all(&nodes, status.err());
    Json(ClusterCheckup { nodes, findings })
}

fn is_gone(node: &str, suspected: bool, status: &Result<ClusterStatus, String>) -> bool {
    suspected
        && status.as_ref().is_ok_and(|it| node_number(node).is_some_and(|node| has_left(node, it)))
}

/// What the leader of the masters knows, or why it does not answer.
async fn masters(api: &Api) -> Result<ClusterStatus, String> {
    match timeout(MASTERS_TIME_MAX, api.cluster()).await {
        Ok(Ok(status)) if !status.stale => Ok(status),
        Ok(Err(problem)) => Err(problem.detail),
        Ok(Ok(_)) | Err(_) => Err("no leader of the masters answers".into()),
    }
}

async fn ask(api: &Api, node: &str, http: String) -> Result<NodeCheckup, String> {
    if node == node_text(api.backend().here().node) {
        return Ok(own(api).await);
    }
    let client = api.others().peers().client(&http).within(NODE_TIME_MAX);
    match client.get::<NodeCheckup>("/api/v1/checkup/node").await {
        Ok(checkup) if checkup.node == node => Ok(checkup),
        Ok(_) => Err("another node has its address now".into()),
        Err(error) => Err(measure::reason(error)),
    }
}

/// Tests the ways from this node to the others and to the checkpoint store.
#[utoipa::path(get, path = "/checkup/node", operation_id = "check_node", tag = TAG, responses(
    (status = 200, body = NodeCheckup), (status = "default", body = Problem)))]
pub(crate) async fn node(State(api): State<Api>) -> Json<NodeCheckup> {
    Json(own(&api).await)
}

/// Tells the time of this node's clock, for the check-up of another node.
#[utoipa::path(get, path = "/checkup/echo", tag = TAG, params(EchoQuery), responses(
    (status = 200, body = Echo), (status = "default", body = Problem)))]
pub(crate) async fn echo(Params(query): Params<EchoQuery>) -> Json<Echo> {
    let padding = "0".repeat(if query.large { PADDING_BYTES } else { 0 });
    Json(Echo { time: since_epoch(SystemTime::now()), padding })
}
