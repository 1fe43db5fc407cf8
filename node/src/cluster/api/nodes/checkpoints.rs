//! Checks that all nodes reach the same checkpoint store.

use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use futures_util::StreamExt as _;

use crate::cluster::api::http::errors::{Code, Problem};
use crate::cluster::api::types::ProbeSeen;
use crate::cluster::api::{Api, KnownNode, Peers, apps};
use crate::cluster::client::ClientError;
use crate::cluster::security::{hex, random};

/// How many nodes are asked at once.
const NODES_AT_ONCE: usize = 8;
/// Time limit for each of them: it reads one object.
const NODE_TIME_MAX: Duration = Duration::from_secs(10);
/// Number of hexadecimal digits in the name of a probe.
const NAME_DIGITS: usize = 32;

/// Checks that the store does what a commit log needs, and that every node that answers and
/// takes work finds an object that this node has written.
pub(crate) async fn probe_store(api: &Api) -> Result<(), Problem> {
    let store = api.backend().checkpoints();
    let refused = |reason: String| Problem::new(Code::Refused, reason);
    // A node whose disk has failed can be drained, and must not keep others from their work.
    let workers = api.cluster().await?.workers;
    let drained = |it: &KnownNode| workers.get(&it.node).is_some_and(|worker| worker.drains);
    let mut others = api.others().reachable();
    others.retain(|it| !drained(it));
    let name = hex(&random::<{ NAME_DIGITS / 2 }>());
    store.probe(&name).await.map_err(|error| refused(error.to_string()))?;
    store.leave(&name).await.map_err(|error| refused(error.to_string()))?;
    let strangers = who_does_not_find(api.others().peers(), &name, others).await;
    store.clear(&name).await;
    if strangers.is_empty() {
        return Ok(());
    }
    Err(refused(format!(
        "{} cannot find the test object that this node has written to the checkpoint store {}: \
         start every node with a --checkpoints URL of one store that all of them can reach, or \
         keep work from a node with `gear-node drain` until its access is repaired",
        strangers.join(", "),
        store.url()
    )))
}

async fn who_does_not_find(peers: &Peers, name: &str, others: Vec<KnownNode>) -> Vec<String> {
    let path = &format!("/api/v1/checkpoints/probes/{name}");
    let ask = |node: KnownNode| {
        let client = peers.client(&node.http).within(NODE_TIME_MAX);
        async move { (node.node, client.get::<ProbeSeen>(path).await) }
    };
    let asked = futures_util::stream::iter(others.into_iter().map(ask));
    let answers = asked.buffered(NODES_AT_ONCE);
    let strangers = answers.filter_map(|(node, answer)| async move {
        match answer {
            Ok(ProbeSeen { found }) => (!found).then(|| node.to_string()),
            // A node that is down will not run the app; one that rejects the request might.
            Err(ClientError::Unreachable { .. }) => None,
            Err(error) => Some(format!("{node} ({error})")),
        }
    });
    strangers.collect().await
}

/// Tells whether this node finds the object that another node has written to the checkpoint store.
#[utoipa::path(get, path = "/checkpoints/probes/{probe}", tag = apps::TAG,
    params(("probe" = String, Path)),
    responses((status = 200, body = ProbeSeen), (status = "default", body = Problem)))]
pub(crate) async fn probe(
    State(api): State<Api>,
    Path(probe): Path<String>,
) -> Result<Json<ProbeSeen>, Problem> {
    if probe.len() != NAME_DIGITS || crate::cluster::security::unhex(&probe).is_none() {
        let what = format!("the name of a probe has {NAME_DIGITS} hexadecimal digits");
        return Err(Problem::new(Code::BadRequest, what));
    }
    Ok(Json(ProbeSeen { found: api.backend().checkpoints().finds(&probe).await }))
}
