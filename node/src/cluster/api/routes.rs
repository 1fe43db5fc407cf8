//! The routes of the REST API, and the role that each of them requires.

use axum::extract::{DefaultBodyLimit, MatchedPath, Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::{Json, Router};
use tower_http::catch_panic::CatchPanicLayer;
use utoipa::OpenApi as _;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{OpenApi, RefOr};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::apps::{activity, dates, jobs};
use super::apps::{binaries, forgotten, logs, output, quarantine, savepoints, state, submit};
use super::changes::{apply, autoscaling, part, preview, rollback, versions};
use super::http::{auth, serve, staleness, ui};
use super::nodes::{checkpoints, checkup, cluster, events, health, metrics, voters};
use super::nodes::{folders, incidents, processes};
use super::{Api, BODY_BYTES_MAX, REQUEST_TIME_MAX, apps};
use crate::cluster::security::Role;
use crate::cluster::types::errors::{Code, Problem};

/// The prefix of all endpoints, except those that monitoring tools expect at the root.
const PREFIX: &str = "/api/v1";

#[derive(utoipa::OpenApi)]
#[openapi(
    info(
        title = "Gear",
        description = "A Gear cluster: its nodes and the apps that run on it. All endpoints except \
                       health, readiness, version and this document can require a token, as \
                       `Authorization: Bearer TOKEN`. An error is returned as \
                       `application/problem+json` with a code that programs can rely on."
    ),
    components(schemas(Problem))
)]
struct Document;

type Endpoints = OpenApiRouter<Api>;

/// Endpoints for the role viewer.
fn viewer() -> Endpoints {
    OpenApiRouter::new()
        .routes(routes!(cluster::get))
        .routes(routes!(cluster::nodes))
        .routes(routes!(cluster::node))
        .routes(routes!(processes::list))
        .routes(routes!(cluster::workers))
        .routes(routes!(cluster::worker))
        .routes(routes!(voters::get))
        .routes(routes!(cluster::shunned))
        .routes(routes!(checkup::cluster))
        .routes(routes!(checkup::node))
        .routes(routes!(checkup::echo))
        .routes(routes!(autoscaling::get))
        .routes(routes!(apps::list))
        .routes(routes!(apps::detail))
        .routes(routes!(apps::live))
        .routes(routes!(activity::list))
        .routes(routes!(dates::list))
        .routes(routes!(activity::view))
        .routes(routes!(activity::history))
        .routes(routes!(activity::why))
        .routes(routes!(activity::metrics))
        .routes(routes!(apps::executors))
        .routes(routes!(apps::executor))
        .routes(routes!(apps::dag))
        .routes(routes!(apps::stalling))
        .routes(routes!(apps::errors))
        .routes(routes!(versions::versions))
        .routes(routes!(savepoints::list))
        .routes(routes!(quarantine::list))
        .routes(routes!(incidents::list))
        .routes(routes!(metrics::query))
        .routes(routes!(events::events))
        .routes(routes!(health::whoami))
}

/// Endpoints for the role operator. Records, state and logs are here because they are the users'
/// data.
fn operator() -> Endpoints {
    OpenApiRouter::new()
        .routes(routes!(apps::stop))
        .routes(routes!(apps::kill))
        .routes(routes!(apps::restart))
        .routes(routes!(rollback::rollback))
        .routes(routes!(preview::rollback))
        .routes(routes!(preview::scale))
        .routes(routes!(autoscaling::autoscale))
        .routes(routes!(autoscaling::preview))
        .routes(routes!(autoscaling::hold))
        .routes(routes!(autoscaling::release))
        .routes(routes!(quarantine::records))
        .routes(routes!(output::latest))
        .routes(routes!(state::key))
        .routes(routes!(state::all))
        .routes(routes!(cluster::drain))
        .routes(routes!(cluster::undrain))
        .routes(routes!(logs::tail))
}

/// Endpoints for the role admin. A job is code, so who submits one decides what runs on the nodes.
fn admin() -> Endpoints {
    OpenApiRouter::new()
        .routes(routes!(submit::submit))
        .routes(routes!(submit::resume))
        .routes(routes!(apply::apply))
        .routes(routes!(versions::update))
        .routes(routes!(part::leave))
        .routes(routes!(preview::update))
        .routes(routes!(voters::put))
        .routes(routes!(voters::readmit))
        .routes(routes!(cluster::forget))
        .routes(routes!(checkpoints::probe))
        .routes(routes!(folders::step))
        .routes(routes!(jobs::describe))
}

/// Transfers, which have no time limit.
fn transfers() -> Endpoints {
    OpenApiRouter::new()
        .routes(routes!(binaries::get, binaries::put))
        .routes(routes!(binaries::post))
        .route_layer(from_fn_with_state(Role::Admin, auth::require))
}

fn all() -> Endpoints {
    let needs = |role| from_fn_with_state(role, auth::require);
    let quick = Endpoints::new()
        .merge(viewer().route_layer(needs(Role::Viewer)))
        .merge(operator().route_layer(needs(Role::Operator)))
        .merge(admin().route_layer(needs(Role::Admin)))
        .merge(OpenApiRouter::new().routes(routes!(health::version)).routes(routes!(document)))
        .route_layer(from_fn(in_time));
    let slow = OpenApiRouter::new()
        .routes(routes!(savepoints::take))
        .routes(routes!(savepoints::delete))
        .routes(routes!(forgotten::delete))
        .routes(routes!(quarantine::replay))
        .routes(routes!(quarantine::forget))
        .routes(routes!(quarantine::replay_group))
        .routes(routes!(quarantine::forget_group))
        .routes(routes!(versions::scale))
        .route_layer(needs(Role::Operator));
    let measured =
        OpenApiRouter::new().routes(routes!(metrics::text)).route_layer(needs(Role::Viewer));
    let watched = OpenApiRouter::new()
        .routes(routes!(health::health))
        .routes(routes!(health::ready))
        .merge(measured)
        .route_layer(from_fn(in_time));
    let bounded = Endpoints::new()
        .nest(PREFIX, quick.merge(slow))
        .merge(watched)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX));
    // Binaries have a limit of their own, which is checked while they arrive.
    let unbounded = Endpoints::new().nest(PREFIX, transfers()).layer(DefaultBodyLimit::disable());
    OpenApiRouter::with_openapi(Document::openapi()).merge(bounded).merge(unbounded)
}

/// The router of a node's REST API.
pub(super) fn router(api: Api) -> Router {
    let (router, _) = all().split_for_parts();
    router
        .merge(ui::routes())
        .fallback(nothing_here)
        .method_not_allowed_fallback(no_such_method)
        .layer(from_fn(staleness::tell))
        .layer(from_fn_with_state(api.clone(), incidents::note))
        .layer(from_fn(serve::keep_open))
        .layer(from_fn_with_state(api.clone(), auth::authenticate))
        .layer(from_fn_with_state(api.clone(), super::http::origins::share))
        .layer(from_fn_with_state(api.clone(), count))
        .layer(CatchPanicLayer::custom(|_: Box<dyn std::any::Any + Send>| {
            let what = "the node panicked while it handled this request; this is a defect of Gear: \
                        please report it, with the node's log";
            Problem::new(Code::Internal, what).into_response()
        }))
        .with_state(api)
}

/// The OpenAPI document of the REST API.
#[must_use]
pub(crate) fn openapi() -> OpenApi {
    let (_, mut document) = all().split_for_parts();
    let scheme = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
    let components = document.components.get_or_insert_default();
    components.add_security_scheme("token", scheme);
    document.security = Some(vec![SecurityRequirement::new("token", Vec::<String>::new())]);
    // OpenAPI wants a description of each response, and most of ours are told by their type.
    for path in document.paths.paths.values_mut() {
        let operations = [&mut path.get, &mut path.put, &mut path.post, &mut path.delete];
        for operation in operations.into_iter().flatten() {
            for (status, response) in &mut operation.responses.responses {
                if let RefOr::T(response) = response
                    && response.description.is_empty()
                {
                    let refused = status == "default";
                    response.description =
                        if refused { "Why it was refused or has failed" } else { "The answer" }
                            .into();
                }
            }
        }
    }
    document
}

/// Returns this document.
#[utoipa::path(get, path = "/openapi.json", tag = health::TAG,
    responses((status = 200, body = Object)))]
async fn document() -> Json<OpenApi> {
    Json(openapi())
}

async fn nothing_here(request: Request) -> Problem {
    let path = request.uri().path();
    Problem::not_found(format!("there is no endpoint {path}: see {PREFIX}/openapi.json"))
}

async fn no_such_method(request: Request) -> Problem {
    let (method, path) = (request.method(), request.uri().path());
    let what = format!("{path} does not support the method {method}: see {PREFIX}/openapi.json");
    Problem::new(Code::NoSuchMethod, what)
}

async fn in_time(request: Request, next: Next) -> Response {
    match tokio::time::timeout(REQUEST_TIME_MAX, next.run(request)).await {
        Ok(response) => response,
        Err(_) => {
            let seconds = REQUEST_TIME_MAX.as_secs();
            let what = format!(
                "the request took more than {seconds} s and may still succeed: check its effect \
                 before you repeat it"
            );
            Problem::new(Code::Timeout, what).into_response()
        }
    }
}

async fn count(State(api): State<Api>, request: Request, next: Next) -> Response {
    let endpoint = request.extensions().get::<MatchedPath>().map(|it| it.as_str().to_owned());
    let response = next.run(request).await;
    let status: StatusCode = response.status();
    // Requests without a matching route share one label, so that arbitrary paths create no new
    // series.
    api.0.metrics.answered(endpoint.as_deref().unwrap_or("none"), status.as_u16());
    response
}
