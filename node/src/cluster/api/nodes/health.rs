//! Endpoints that tell a supervisor whether the node is alive and ready.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use gear_core::protocol::control::ClusterStatus;

use crate::cluster::api::Api;
use crate::cluster::security::{Principal, Role};
use crate::cluster::types::{Ready, Version, Whoami};
use crate::cluster::version::VERSION;

pub(crate) const TAG: &str = "node";

/// Answers as soon as the process is alive.
#[utoipa::path(get, path = "/health", tag = TAG, responses((status = 200, body = Version)))]
pub(crate) async fn health() -> Json<Version> {
    version().await
}

/// Tells whether the node is ready: its cluster is formed, and the leader of the masters can give
/// work to the node. A node that `--voters` names also has to vote.
#[utoipa::path(get, path = "/ready", tag = TAG, responses(
    (status = 200, body = Ready), (status = 503, body = Ready)))]
pub(crate) async fn ready(State(api): State<Api>) -> (StatusCode, Json<Ready>) {
    let not = |reason: &str| {
        let reason = reason.to_owned();
        (StatusCode::SERVICE_UNAVAILABLE, Json(Ready { ready: false, reason }))
    };
    let here = api.backend().here().node;
    // A status that may be old does not say which workers are alive.
    let waits = |status: &ClusterStatus| {
        !status.stale && status.workers.get(&here).is_none_or(|worker| !worker.alive)
    };
    match api.cluster().await {
        Ok(status) if waits(&status) => {
            not("the leader of the masters has not heard from the worker of this node yet")
        }
        Ok(status) if status.leader.is_some() => {
            match api.backend().running_node().and_then(|it| it.missing_vote()) {
                Some(why) => not(&why),
                None => (StatusCode::OK, Json(Ready { ready: true, reason: String::new() })),
            }
        }
        Ok(_) => not("the masters have no leader: a majority of them cannot be reached"),
        // A node that does not take part in its cluster yet says what it waits for.
        Err(problem) => not(&problem.detail),
    }
}

/// Shows the version of the node.
#[utoipa::path(get, path = "/version", tag = TAG, responses((status = 200, body = Version)))]
pub(crate) async fn version() -> Json<Version> {
    Json(Version { version: VERSION.clone() })
}

/// Shows the identity and the role of the token.
#[utoipa::path(get, path = "/whoami", tag = TAG, responses((status = 200, body = Whoami)))]
pub(crate) async fn whoami(principal: Option<axum::Extension<Principal>>) -> Json<Whoami> {
    let (name, role) = match principal {
        Some(axum::Extension(it)) => (it.name, it.role),
        None => (String::new(), Role::Viewer),
    };
    Json(Whoami { name, role })
}
