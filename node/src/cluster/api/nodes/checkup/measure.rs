//! The measurements of one node's check-up.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use futures_util::future::join_all;
use gear_core::id::NodeId;
use gear_core::protocol::control::Address;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::cluster::api::{Api, KnownNode};
use crate::cluster::client::{Client, ClientError};
use crate::cluster::security::{hex, random};
use crate::cluster::types::{Echo, NodeCheckup, PeerCheckup, Reach, node_text};
use crate::cluster::version::VERSION;
use crate::dashboard::activity::since_epoch;
use crate::runtime::drivers::store::CheckpointStore;

/// Time limit for one attempt to reach a peer. It allows for one lost packet.
const PEER_TIME_MAX: Duration = Duration::from_secs(2);
/// Time limit for all measurements: a small and then a large answer of each peer. The store has all
/// of it.
pub(super) const TIME_MAX: Duration = PEER_TIME_MAX.saturating_mul(2);
/// Maximum number of peers that a node tests. In a larger cluster, each node is still tested by as
/// many others.
const PEERS_MAX: usize = 32;
const SECONDS_PER_DAY: f64 = 86_400.0;

pub(super) async fn all(api: &Api, store_tests: &Arc<Semaphore>) -> NodeCheckup {
    let backend = api.backend();
    let (here, known) = (backend.here().node, backend.nodes());
    let address = known.iter().find(|it| it.node == here).map(|it| it.listen.clone());
    let peers = peers_to_test(here, known);
    let (mut peers, node_ports, (store, store_id)) = tokio::join!(
        join_all(peers.iter().map(|peer| test_peer(api, peer))),
        test_node_ports(api, &peers),
        test_store(backend.checkpoints(), store_tests),
    );
    peers.iter_mut().zip(node_ports).for_each(|(peer, reach)| peer.node_port = reach);
    peers.sort_by(|one, other| one.address.cmp(&other.address));
    let now = since_epoch(SystemTime::now());
    let days_left = |end: SystemTime| (since_epoch(end) - now) / SECONDS_PER_DAY;
    let ends = backend.certificates();
    let job_ports = backend.running_node().and_then(|it| it.job_ports());
    NodeCheckup {
        node: node_text(here),
        address: address.unwrap_or_default(),
        version: VERSION.clone(),
        job_ports: job_ports.map(|it| it.to_string()),
        clock_offset_seconds: own_offset(peers.iter().filter_map(|it| it.clock_offset_seconds)),
        certificate_days_left: ends.map(|it| days_left(it.node)),
        authority_days_left: ends.map(|it| days_left(it.authority)),
        store,
        store_id,
        peers,
    }
}

/// The nodes whose numbers follow that of this one, in a circle.
fn peers_to_test(here: NodeId, mut nodes: Vec<KnownNode>) -> Vec<KnownNode> {
    nodes.retain(|it| it.node != here);
    nodes.sort_by_key(|it| it.node.0.wrapping_sub(here.0));
    nodes.truncate(PEERS_MAX);
    nodes
}

/// How far the own clock is ahead of the median of all, given how far the others are ahead of it.
fn own_offset(others: impl Iterator<Item = f64>) -> Option<f64> {
    let mut all: Vec<f64> = others.chain([0.0]).collect();
    all.sort_by(f64::total_cmp);
    let median = f64::midpoint(all[(all.len() - 1) / 2], all[all.len() / 2]);
    (all.len() > 1).then_some(0.0 - median)
}

/// Makes one attempt, with a time limit.
async fn attempt<T>(
    address: &str,
    limit: Duration,
    what: impl Future<Output = Result<T, String>>,
) -> (Reach, Option<T>) {
    let began = Instant::now();
    let silent = |_| Err(format!("no answer within {} s", limit.as_secs()));
    let result = timeout(limit, what).await.unwrap_or_else(silent);
    let (seconds, error) = (began.elapsed().as_secs_f64(), result.as_ref().err().cloned());
    (Reach { address: address.into(), seconds, error }, result.ok())
}

async fn connect(address: &str) -> Reach {
    let connected = async { TcpStream::connect(address).await.map_err(|it| it.to_string()) };
    attempt(address, PEER_TIME_MAX, connected).await.0
}

async fn test_node_ports(api: &Api, peers: &[KnownNode]) -> Vec<Reach> {
    let nodes = peers.iter().map(|it| (it.node, Address(it.listen.clone()))).collect();
    let greeted = match api.backend().running_node() {
        Some(node) => node.greet(nodes, PEER_TIME_MAX).await,
        None => None,
    };
    let Some(greeted) = greeted else {
        return join_all(peers.iter().map(|it| connect(&it.listen))).await;
    };
    let reaches = peers.iter().zip(greeted).map(|(peer, (took, result))| Reach {
        address: peer.listen.clone(),
        seconds: took.as_secs_f64(),
        error: result.err(),
    });
    reaches.collect()
}

/// Tests all ways to a peer, except that to its port for nodes.
async fn test_peer(api: &Api, peer: &KnownNode) -> PeerCheckup {
    let client = api.others().peers().client(&peer.http);
    let over_rest = async {
        let (rest, offset) = attempt(&peer.http, PEER_TIME_MAX, clock_offset(&client)).await;
        let Some(offset) = offset else { return (rest, None, None) };
        let large = async { client.get::<Echo>("/api/v1/checkup/echo?large=true").await };
        let large = async { large.await.map_err(reason) };
        (rest, Some(offset), Some(attempt(&peer.http, PEER_TIME_MAX, large).await.0))
    };
    let probe_port = api.backend().running_node().and_then(|it| it.probe_port_of(peer.node));
    let job_port = async { Some(connect(&probe_port?.0).await) };
    let ((rest, clock_offset_seconds, large_packets), job_port) = tokio::join!(over_rest, job_port);
    PeerCheckup {
        node: node_text(peer.node),
        address: peer.listen.clone(),
        suspected: peer.suspected,
        node_port: Reach::default(),
        rest,
        job_port,
        large_packets,
        clock_offset_seconds,
    }
}

/// How far the clock of a peer is ahead. The error is at most half the round trip, so the faster
/// of two counts: the first may have to connect.
async fn clock_offset(client: &Client) -> Result<f64, String> {
    let measure = async || {
        let (sent, began) = (since_epoch(SystemTime::now()), Instant::now());
        let echo = client.get::<Echo>("/api/v1/checkup/echo").await.map_err(reason)?;
        let took = began.elapsed();
        Ok::<_, String>((took, echo.time - sent - took.as_secs_f64() / 2.0))
    };
    let (first, second) = (measure().await?, measure().await?);
    Ok(if second.0 < first.0 { second.1 } else { first.1 })
}

/// Why a request to another node has failed, without its address.
pub(super) fn reason(error: ClientError) -> String {
    match error {
        ClientError::Unreachable { reason, .. } => reason,
        other => crate::cluster::api::http::peers::problem(&other).detail,
    }
}

/// Reads the id of the store, and writes and deletes an object.
async fn test_store(store: &CheckpointStore, tests: &Arc<Semaphore>) -> (Reach, Option<String>) {
    let tested = async {
        let turn = Arc::clone(tests).acquire_owned().await.expect("it is never closed");
        let store = store.clone();
        // The task outlasts the time limit, so that a slow store is not left with the object.
        let task = tokio::spawn(async move {
            let (_turn, name) = (turn, hex(&random::<16>()));
            let id = store.id(None).await?;
            store.leave(&name).await.map_err(|error| error.to_string())?;
            store.clear(&name).await;
            Ok(id)
        });
        task.await.unwrap_or_else(|error| Err(error.to_string()))
    };
    let (reach, id) = attempt(store.url(), TIME_MAX, tested).await;
    (reach, id.flatten())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_that_differs_from_most_has_the_offset() {
        assert_eq!(own_offset([-60.0, -60.0].into_iter()), Some(60.0));
        assert_eq!(own_offset([0.0, 60.0].into_iter()), Some(0.0));
        assert_eq!(own_offset([4.0].into_iter()), Some(-2.0));
        assert_eq!(own_offset([].into_iter()), None);
    }

    #[test]
    fn in_a_large_cluster_every_node_is_tested_by_as_many_as_it_tests() {
        let node = |number| KnownNode { node: NodeId(number), ..KnownNode::default() };
        let nodes: Vec<_> = (0..100).map(node).collect();
        let mut tested = [0; 100];
        for here in &nodes {
            for peer in peers_to_test(here.node, nodes.clone()) {
                assert_ne!(peer.node, here.node);
                tested[peer.node.0 as usize] += 1;
            }
        }
        assert_eq!(tested, [PEERS_MAX; 100]);
    }
}
