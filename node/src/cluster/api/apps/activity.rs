//! Endpoints that show what apps do, whatever their size, what they did, and what they wait for.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use gear_core::common::dag::Edge;
use gear_core::id::NodeId;
use gear_core::protocol::control::AppStatus;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;

use super::TAG;
use super::dates::{all_dates, dated};
use crate::cluster::api::http::extract::{Forwarded, Params};
use crate::cluster::api::{Api, Backend, Describer};
use crate::cluster::client::with_parameter;
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{
    AppActivity, AppHistory, AppMetrics, AppState, AppSummary, AppView, AppWhy, HistoryQuery,
    ViewQuery,
};
use crate::dashboard::query::{AppQuery, Unanswered};

/// Time limit for a node that is asked what its apps do. People wait for the list.
const NODE_TIME_MAX: Duration = Duration::from_secs(1);

/// When the nodes were asked last, and what all running apps did then.
#[derive(Debug, Default)]
pub(crate) struct KnownActivity(Mutex<(Option<Instant>, BTreeMap<u64, AppActivity>)>);

impl KnownActivity {
    /// What these apps do, which are all apps. Nodes that do not answer are left out.
    async fn of(&self, api: &Api, apps: &[AppStatus]) -> BTreeMap<u64, AppActivity> {
        // Requests that wait together share one round of requests (request coalescing). A result
        // from before a request could contradict what its sender has just read about one app.
        let came = Instant::now();
        let mut last = self.0.lock().await;
        let (asked, known) = &mut *last;
        if asked.is_none_or(|at| at <= came) {
            let began = Instant::now();
            let running = apps.iter().filter(|app| app.outcome.is_none());
            let workers = running.filter_map(|app| Some(app.app_master.as_ref()?.worker));
            let workers: BTreeSet<NodeId> = workers.collect();
            let mut nodes = api.others().reachable();
            nodes.retain(|it| workers.contains(&it.node));
            let path = "/api/v1/activity";
            let answers = api.others().ask::<Vec<AppActivity>>(nodes, path, NODE_TIME_MAX).await;
            let theirs = answers.into_iter().filter_map(|(_, answer)| answer.ok()).flatten();
            *known = theirs.chain(activity_here(api.backend())).map(|it| (it.app, it)).collect();
            *asked = Some(began);
        }
        known.clone()
    }
}

/// What the apps do whose app masters run on this node.
fn activity_here(backend: &dyn Backend) -> Vec<AppActivity> {
    backend.recorder().map(|it| it.activity()).unwrap_or_default()
}

/// The summaries of these apps, which are all apps, with their dates and what they do.
pub(crate) async fn summaries(api: &Api, apps: &[AppStatus]) -> Vec<AppSummary> {
    let (summaries, dates) = tokio::join!(undated_summaries(api, apps), all_dates(api));
    summaries.into_iter().map(|summary| dated(summary, &dates)).collect()
}

/// The same without their dates.
pub(crate) async fn undated_summaries(api: &Api, apps: &[AppStatus]) -> Vec<AppSummary> {
    let activity = api.0.activity.of(api, apps).await;
    let summary = |app: &AppStatus| {
        let summary = AppSummary::from(app);
        match activity.get(&app.app.0).filter(|_| app.outcome.is_none()) {
            Some(known) => summary.with_activity(known),
            None => summary,
        }
    };
    apps.iter().map(summary).collect()
}

/// What the node of the app master answers to a GET request below the path of the app. None if
/// this is that node, or if another node has forwarded the request.
pub(super) async fn ask_node_of<T: DeserializeOwned>(
    api: &Api,
    app: &AppStatus,
    Forwarded(forwarded): Forwarded,
    path: &str,
) -> Result<Option<T>, Problem> {
    let (_, elsewhere) = api.app_master(app)?;
    let Some(node) = elsewhere.filter(|_| !forwarded) else { return Ok(None) };
    let path = format!("/api/v1/apps/{}/{path}", app.app.0);
    api.others().get(node, &path).await.map(Some)
}

/// Answers a query, or lets the node of the app master answer it. `T` is the type of the
/// answer.
pub(super) async fn answer<T: DeserializeOwned + Serialize>(
    api: &Api,
    app: &AppStatus,
    query: AppQuery,
    forwarded: Forwarded,
) -> Result<Response, Problem> {
    let (path, parameter, processor) = match &query {
        AppQuery::View(processor) => ("view", "tasks", processor.as_deref()),
        AppQuery::History(processor) => ("history", "processor", processor.as_deref()),
        AppQuery::Live => ("live", "", None),
        AppQuery::Stalling => ("stalling", "", None),
        AppQuery::Why => ("why", "", None),
        AppQuery::Metrics => ("metrics", "", None),
    };
    let path = with_parameter(path, parameter, processor);
    if let Some(answer) = ask_node_of::<T>(api, app, forwarded, &path).await? {
        return Ok(Json(answer).into_response());
    }
    let word = |why: Unanswered| match (why, processor) {
        (Unanswered::NoProcessor, Some(name)) => {
            Problem::not_found(format!("{} has no processor `{name}`", app.app))
        }
        _ => not_reported(app),
    };
    let (recorder, figures) = (api.backend().recorder(), api.metrics_here(app));
    let answer = query.answer(app.app, recorder, figures, edges(api.describer(), app), word);
    Ok(([(CONTENT_TYPE, "application/json")], answer.await?).into_response())
}

/// The edges of an app's graph.
async fn edges(describer: &Describer, app: &AppStatus) -> Result<Vec<Edge>, Problem> {
    let description = describer.describe_app(app).await.map_err(|problem| {
        let what = format!(
            "the program of {} does not show its graph: {}; `gear-node app {}` names the partition \
             that holds event time back",
            app.app, problem.detail, app.app.0
        );
        Problem::new(Code::Refused, what)
    })?;
    Ok(description.graph.edges.clone())
}

/// The problem of a request that needs the report of an app master which is still starting.
pub(super) fn not_reported(app: &AppStatus) -> Problem {
    let what = format!(
        "the app master of {} is still starting: try again in a second. If it takes long, \
         `gear-node logs {}` may say why",
        app.app, app.app.0
    );
    Problem::new(Code::Refused, what)
}

/// Lists what the running apps do. Between nodes, only what those do whose app masters run on the
/// node that answers.
#[utoipa::path(get, path = "/activity", operation_id = "list_activity", tag = TAG, responses(
    (status = 200, body = Vec<AppActivity>), (status = "default", body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    Forwarded(forwarded): Forwarded,
) -> Result<Json<Vec<AppActivity>>, Problem> {
    if forwarded {
        return Ok(Json(activity_here(api.backend())));
    }
    let (apps, _) = api.apps().await?;
    Ok(Json(api.0.activity.of(&api, &apps).await.into_values().collect()))
}

/// Shows what an app does: its epochs, and the rates of its processors. The answer has the tasks of
/// one processor if the request names it.
#[utoipa::path(get, path = "/apps/{app}/view", operation_id = "view_app", tag = TAG,
    params(("app" = String, Path), ViewQuery),
    responses((status = 200, body = AppView), (status = "default", body = Problem)))]
pub(crate) async fn view(
    State(api): State<Api>,
    Path(app): Path<String>,
    Params(query): Params<ViewQuery>,
    forwarded: Forwarded,
) -> Result<Response, Problem> {
    answer::<AppView>(&api, &api.app(&app).await?, AppQuery::View(query.tasks), forwarded).await
}

/// Shows what an app or one of its processors did during the last two hours. Each node remembers
/// the time in which the app master ran there, for two hours or until the node restarts.
#[utoipa::path(get, path = "/apps/{app}/history", operation_id = "app_history", tag = TAG,
    params(("app" = String, Path), HistoryQuery),
    responses((status = 200, body = AppHistory), (status = "default", body = Problem)))]
pub(crate) async fn history(
    State(api): State<Api>,
    Path(app): Path<String>,
    Params(query): Params<HistoryQuery>,
    forwarded: Forwarded,
) -> Result<Response, Problem> {
    let (app, processor) = (api.app(&app).await?, query.processor.as_deref());
    if app.restarts > 0 {
        let here = api.backend().recorder().and_then(|it| it.history(app.app, processor));
        let mut parts = Vec::from_iter(here);
        if !forwarded.0 {
            let path = format!("/api/v1/apps/{}/history", app.app.0);
            let path = with_parameter(&path, "processor", processor);
            // The past can have gaps. But without the present, a chart would seem to stand still.
            let present = api.app_master(&app).ok().and_then(|(_, elsewhere)| elsewhere);
            let present = present.filter(|_| app.outcome.is_none());
            let mut nodes = api.others().reachable();
            nodes.retain(|it| Some(it.node) != present);
            let (past, present) =
                tokio::join!(api.others().ask::<AppHistory>(nodes, &path, NODE_TIME_MAX), async {
                    Some(api.others().get::<AppHistory>(present?, &path).await)
                });
            parts.extend(past.into_iter().filter_map(|(_, answer)| answer.ok()));
            match present {
                // The new app master is still starting.
                Some(Err(problem)) if problem.code == Code::Refused => {}
                present => parts.extend(present.transpose()?),
            }
        }
        if !parts.is_empty() {
            return Ok(Json(AppHistory::joined(parts)).into_response());
        }
    }
    answer::<AppHistory>(&api, &app, AppQuery::History(query.processor), forwarded).await
}

/// Says which window of an app gives no result yet, and which partition it waits for.
#[utoipa::path(get, path = "/apps/{app}/why", operation_id = "explain_app", tag = TAG,
    params(("app" = String, Path)),
    responses((status = 200, body = AppWhy), (status = "default", body = Problem)))]
pub(crate) async fn why(
    State(api): State<Api>,
    Path(app): Path<String>,
    forwarded: Forwarded,
) -> Result<Response, Problem> {
    let app = api.app(&app).await?;
    let text = match (AppState::of(&app), app.waiting.as_str()) {
        (state, _) if state.has_ended() => format!("nothing waits: {} is {state}", app.app),
        (AppState::Waiting, "") => {
            format!("{} waits for its processes: they are starting", app.app)
        }
        (AppState::Waiting, reason) => format!("{} waits for its processes: {reason}", app.app),
        _ => return answer::<AppWhy>(&api, &app, AppQuery::Why, forwarded).await,
    };
    Ok(Json(AppWhy::text(text)).into_response())
}

/// Lists the counters, gauges and histograms that the functions of a running app record, added up
/// over the tasks of each processor.
#[utoipa::path(get, path = "/apps/{app}/metrics", operation_id = "app_metrics", tag = TAG,
    params(("app" = String, Path)),
    responses((status = 200, body = AppMetrics), (status = "default", body = Problem)))]
pub(crate) async fn metrics(
    State(api): State<Api>,
    Path(app): Path<String>,
    forwarded: Forwarded,
) -> Result<Response, Problem> {
    answer::<AppMetrics>(&api, &api.app(&app).await?, AppQuery::Metrics, forwarded).await
}
