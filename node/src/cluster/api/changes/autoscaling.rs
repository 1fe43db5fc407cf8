//! Endpoints for apps that scale themselves within a range of executors.

use std::time::SystemTime;

use axum::Json;
use axum::extract::{Path, State};
use axum::response::Response;
use gear_core::cluster::change::ChangeRequest;
use gear_core::protocol::control::{ClientRequest, Decision, ExecutorRange, Reply};

use super::preview::preview_of;
use super::versions::change;
use crate::cluster::api::Api;
use crate::cluster::api::apps::TAG;
use crate::cluster::api::http::extract::{Forwarded, Idempotency, Json as Body};
use crate::cluster::api::nodes::incidents::advised;
use crate::cluster::metrics::since_epoch;
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{
    AutoscaleRequest, AutoscaledApp, Autoscaling, ChangePreview, Done, ScalingDecision, Submitted,
};

impl AutoscaleRequest {
    fn to_change(&self) -> Result<ChangeRequest, Problem> {
        let range = ExecutorRange::new(self.min, self.max);
        range.map(ChangeRequest::Autoscale).map_err(|why| Problem::new(Code::BadRequest, why))
    }
}

/// Shows how many nodes the cluster wants, and the decisions of the apps that scale themselves.
#[utoipa::path(get, path = "/autoscaling", operation_id = "get_autoscaling", tag = TAG,
    responses((status = 200, body = Autoscaling), (status = "default", body = Problem)))]
pub(crate) async fn get(State(api): State<Api>) -> Result<Json<Autoscaling>, Problem> {
    let (status, now) = (api.autoscaling().await?, since_epoch(SystemTime::now()));
    let held = match api.ask(ClientRequest::Held).await? {
        Reply::Held(apps) => apps,
        other => return Err(Problem::of_reply(&other)),
    };
    let dated = |it: Decision| ScalingDecision { at: now - it.age.as_secs_f64(), text: it.text };
    let apps = status.apps.into_iter().map(|(app, it)| AutoscaledApp {
        app: app.0,
        min: it.range.min,
        max: it.range.max,
        wanted: it.wanted,
        held: held.contains(&app),
        decisions: it.decisions.into_iter().map(dated).collect(),
    });
    Ok(Json(Autoscaling { nodes_wanted: status.nodes_wanted, apps: apps.collect() }))
}

/// Lets an app scale itself within a range of executors. Another version replaces it.
#[utoipa::path(post, path = "/apps/{app}/autoscale", tag = TAG, request_body = AutoscaleRequest,
    params(("app" = String, Path), ("idempotency-key" = Option<String>, Header)),
    responses((status = 200, body = Submitted), (status = "default", body = Problem)))]
pub(crate) async fn autoscale(
    State(api): State<Api>,
    Path(app): Path<String>,
    forwarded: Forwarded,
    Idempotency(id): Idempotency,
    Body(request): Body<AutoscaleRequest>,
) -> Result<Json<Submitted>, Problem> {
    change(&api, id, api.app(&app).await?, &request.to_change()?, forwarded).await
}

/// What an app would do with a range of executors.
#[utoipa::path(post, path = "/apps/{app}/autoscale/preview", tag = TAG,
    request_body = AutoscaleRequest, params(("app" = String, Path)),
    operation_id = "preview_autoscale",
    responses((status = 200, body = ChangePreview), (status = "default", body = Problem)))]
pub(crate) async fn preview(
    State(api): State<Api>,
    Path(app): Path<String>,
    Body(request): Body<AutoscaleRequest>,
) -> Result<Json<ChangePreview>, Problem> {
    preview_of(&api, api.app(&app).await?, &request.to_change()?).await
}

/// Holds an app with a range at its present size, also in later versions. No task restarts.
#[utoipa::path(post, path = "/apps/{app}/hold", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = Done), (status = "default", body = Problem)))]
pub(crate) async fn hold(
    State(api): State<Api>,
    Path(app): Path<String>,
) -> Result<Response, Problem> {
    let app = api.app(&app).await?;
    api.ask(ClientRequest::Hold { app: app.app, holds: true }).await?;
    let advice = format!("; `gear-node scale {} --release` ends that", app.name);
    Ok(advised(format!("`{}` is held at its size", app.name), &advice))
}

/// Lets an app that is held follow its load again.
#[utoipa::path(post, path = "/apps/{app}/release", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = Done), (status = "default", body = Problem)))]
pub(crate) async fn release(
    State(api): State<Api>,
    Path(app): Path<String>,
) -> Result<Json<Done>, Problem> {
    let app = api.app(&app).await?;
    api.ask(ClientRequest::Hold { app: app.app, holds: false }).await?;
    Ok(Json(Done { done: format!("`{}` follows its load, and is not held", app.name) }))
}
