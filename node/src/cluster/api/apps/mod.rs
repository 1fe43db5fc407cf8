//! Endpoints of apps: reading their state, stopping, restarting and killing them.

pub(super) mod activity;
pub(super) mod binaries;
pub(super) mod dates;
pub(super) mod describe;
pub(super) mod forgotten;
pub(super) mod jobs;
mod locality;
pub(super) mod logs;
pub(super) mod output;
pub(super) mod quarantine;
pub(super) mod savepoints;
pub(super) mod state;
pub(super) mod submit;

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use axum::response::Response;
use gear_core::cluster::host::process::{Answer, Command};
use gear_core::protocol::control::{AppOutcome, AppStatus, ClientRequest, DesiredState};
use gear_core::protocol::metrics::AppFigures;
use tokio::time::timeout;

use super::Api;
use super::changes::scaling::shown_as_scaled;
use super::http::extract::Forwarded;
use super::nodes::incidents::advised;
use super::types::{
    AppDetail, AppErrors, AppFailure, AppLive, AppSummary, ClockHolder, Dag, Done, ExecutorInfo,
    PlacedProcess, Spec, Submitted,
};
use crate::cluster::api::http::auth::shown_arguments;
use crate::cluster::security::Principal;
use crate::cluster::types::dag_of;
use crate::cluster::types::errors::{Code, Problem};
use crate::dashboard::query::{self, AppQuery};
use activity::{answer, ask_node_of, not_reported, summaries};
use dates::{all_dates, dated};
use forgotten::check_state;

pub(super) const TAG: &str = "apps";

/// Time limit for an app master that has not reported yet. It answers nothing while it looks for
/// its input, and people want to see what else is known of the app.
const STATUS_TIME_MAX: Duration = Duration::from_secs(3);

impl Api {
    /// The metrics of an app from its app master, which runs on this node.
    pub(super) async fn metrics_here(&self, app: &AppStatus) -> Result<Arc<AppFigures>, Problem> {
        self.metrics_within(app, STATUS_TIME_MAX).await
    }

    /// The same, with this time limit for an app master that has not reported yet.
    async fn metrics_within(
        &self,
        app: &AppStatus,
        most: Duration,
    ) -> Result<Arc<AppFigures>, Problem> {
        let (process, elsewhere) = self.app_master(app)?;
        if let Some(node) = elsewhere {
            return Err(self.others().moved(&format!("the app master of {}", app.app), node));
        }
        let known = self.backend().processes().into_iter().find(|it| it.process == process);
        if let Some(figures) = known.and_then(|it| it.app) {
            return Ok(figures);
        }
        match timeout(most, self.backend().command(process, Command::Status)).await {
            Ok(Answer::Status(figures)) => Ok(Arc::from(figures)),
            Ok(other) => Err(Problem::of_answer(&other)),
            Err(_) => Err(not_reported(app)),
        }
    }

    /// The state of an app as its app master reports it, on whatever node that runs.
    pub(super) async fn live(&self, app: &AppStatus, forwarded: bool) -> Result<AppLive, Problem> {
        if let Some(live) = ask_node_of(self, app, Forwarded(forwarded), "live").await? {
            return Ok(live);
        }
        Ok(query::live(&*self.metrics_here(app).await?, self.backend().recorder()))
    }
}

/// Says which version takes the place of an app that ends: a user can name the app by its
/// number while the next version prepares. Empty without a next version.
async fn followed_by(api: &Api, app: &AppStatus) -> String {
    let next = api.next_version(app).await.ok().flatten();
    next.map(|next| format!(", and {next} takes its place")).unwrap_or_default()
}

/// Ends the app with this number, or all that have this name: one may run on while its next
/// version prepares. Returns the one that has run.
async fn end_app(api: &Api, name: &str, wish: DesiredState) -> Result<AppStatus, Problem> {
    let mut app = api.app(name).await?;
    if let Some(outcome) = &app.outcome {
        let how = match outcome {
            AppOutcome::Finished => "finished",
            AppOutcome::Stopped => "been stopped",
            AppOutcome::Killed => "been killed",
            AppOutcome::Failed { .. } => "failed",
        };
        let what = format!("{} has already {how}", app.app);
        return Err(Problem::new(Code::Refused, what));
    }
    // The next version would begin if only the one before it ended, so it ends first.
    api.execute(ClientRequest::Wish { app: app.app, wish }).await?;
    if name.parse::<u64>().is_ok() {
        return Ok(app);
    }
    let last = app.app;
    let is_before = |it: &AppStatus| it.name == name && it.outcome.is_none() && it.app < last;
    for before in api.apps().await?.0.into_iter().filter(is_before) {
        match api.execute(ClientRequest::Wish { app: before.app, wish }).await {
            // It has ended in the meantime.
            Err(problem) if problem.code == Code::Refused => {}
            done => done?,
        }
        app = before;
    }
    Ok(app)
}

/// Lists all apps.
#[utoipa::path(get, path = "/apps", operation_id = "list_apps", tag = TAG, responses(
    (status = 200, body = Vec<AppSummary>), (status = "default", body = Problem)))]
pub(super) async fn list(State(api): State<Api>) -> Result<Json<Vec<AppSummary>>, Problem> {
    let (apps, _) = api.apps().await?;
    Ok(Json(summaries(&api, &apps).await))
}

/// Shows everything about an app. `app` is its number or its name.
#[utoipa::path(get, path = "/apps/{app}", tag = TAG, params(("app" = String, Path)), responses(
    (status = 200, body = AppDetail), (status = "default", body = Problem)))]
pub(super) async fn detail(
    State(api): State<Api>,
    Path(app): Path<String>,
    Forwarded(forwarded): Forwarded,
    axum::Extension(user): axum::Extension<Principal>,
) -> Result<Json<AppDetail>, Problem> {
    let app = api.app(&app).await?;
    // The status of an app that has ended still names the nodes of its processes, which are gone.
    let (live, live_missing, processes) = if app.outcome.is_some() {
        (None, Some("the app has ended".into()), Vec::new())
    } else {
        let processes = PlacedProcess::of_app(&app);
        match api.live(&app, forwarded).await {
            Ok(live) => (Some(live), None, processes),
            Err(problem) => (None, Some(problem.detail), processes),
        }
    };
    let mut summary = dated(AppSummary::from(&app), &all_dates(&api).await);
    if let Some(live) = live.as_ref().filter(|it| it.halt.is_some() || it.stage == "running") {
        summary = summary.with_halt(live.halt);
    }
    let spec = Spec::from(&app.spec);
    Ok(Json(AppDetail {
        summary,
        term: app.term.0,
        spec: Spec { arguments: shown_arguments(spec.arguments, &user), ..spec },
        processes,
        live,
        live_missing,
    }))
}

/// Shows the state that an app's app master reports.
#[utoipa::path(get, path = "/apps/{app}/live", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = AppLive), (status = "default", body = Problem)))]
pub(super) async fn live(
    State(api): State<Api>,
    Path(app): Path<String>,
    forwarded: Forwarded,
) -> Result<Response, Problem> {
    answer::<AppLive>(&api, &api.app(&app).await?, AppQuery::Live, forwarded).await
}

/// Lists the executors of an app.
#[utoipa::path(get, path = "/apps/{app}/executors", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = Vec<ExecutorInfo>), (status = "default", body = Problem)))]
pub(super) async fn executors(
    State(api): State<Api>,
    Path(app): Path<String>,
    Forwarded(forwarded): Forwarded,
) -> Result<Json<Vec<ExecutorInfo>>, Problem> {
    executors_of(&api, &app, forwarded).await.map(Json)
}

async fn executors_of(api: &Api, app: &str, forwarded: bool) -> Result<Vec<ExecutorInfo>, Problem> {
    let app = api.app(app).await?;
    // Executors are listed even if the app master cannot be asked.
    let live = api.live(&app, forwarded).await.unwrap_or_default();
    let executors = PlacedProcess::of_app(&app).into_iter().filter(|it| it.executor.is_some());
    let executor = |process: PlacedProcess| {
        let is_its = |task: &&super::types::TaskInfo| Some(task.executor) == process.executor;
        let tasks = live.tasks.iter().filter(is_its).cloned().collect();
        ExecutorInfo { process, tasks }
    };
    Ok(executors.map(executor).collect())
}

/// Shows an executor of an app.
#[utoipa::path(get, path = "/apps/{app}/executors/{executor}", tag = TAG,
    params(("app" = String, Path), ("executor" = u32, Path)),
    responses((status = 200, body = ExecutorInfo), (status = "default", body = Problem)))]
pub(super) async fn executor(
    State(api): State<Api>,
    Path((app, executor)): Path<(String, u32)>,
    Forwarded(forwarded): Forwarded,
) -> Result<Json<ExecutorInfo>, Problem> {
    let executors = executors_of(&api, &app, forwarded).await?;
    let found = executors.into_iter().find(|it| it.process.executor == Some(executor));
    found
        .map(Json)
        .ok_or_else(|| Problem::not_found(format!("the app `{app}` has no executor {executor}")))
}

/// Shows the graph of an app.
#[utoipa::path(get, path = "/apps/{app}/dag", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = Dag), (status = "default", body = Problem)))]
pub(super) async fn dag(
    State(api): State<Api>,
    Path(app): Path<String>,
    Forwarded(forwarded): Forwarded,
) -> Result<Json<Dag>, Problem> {
    let app = shown_as_scaled(&api, api.app(&app).await?).await;
    // The app master's node always has the binary; other nodes may have it.
    let described = api.describer().describe_app(&app).await;
    let mut dag = match (&described, api.app_master(&app)) {
        (Ok(description), _) => dag_of(description),
        (Err(_), Ok((_, Some(node)))) if !forwarded => {
            let path = format!("/api/v1/apps/{}/dag", app.app.0);
            return api.others().get(node, &path).await.map(Json);
        }
        (Err(_), _) => Dag::default(),
    };
    if dag.processors.is_empty() {
        dag.processors = api.live(&app, forwarded).await.unwrap_or_default().processors;
    }
    match described {
        Err(problem) if dag.processors.is_empty() => Err(problem),
        _ => Ok(Json(dag)),
    }
}

/// Shows the task that holds back the watermark of the app; empty if no watermark is known.
#[utoipa::path(get, path = "/apps/{app}/stalling", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = Vec<ClockHolder>), (status = "default", body = Problem)))]
pub(super) async fn stalling(
    State(api): State<Api>,
    Path(app): Path<String>,
    forwarded: Forwarded,
) -> Result<Response, Problem> {
    answer::<Vec<ClockHolder>>(&api, &api.app(&app).await?, AppQuery::Stalling, forwarded).await
}

/// Shows the errors of an app.
#[utoipa::path(get, path = "/apps/{app}/errors", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = AppErrors), (status = "default", body = Problem)))]
pub(super) async fn errors(
    State(api): State<Api>,
    Path(app): Path<String>,
) -> Result<Json<AppErrors>, Problem> {
    let app = api.app(&app).await?;
    let processes = PlacedProcess::of_app(&app).into_iter();
    let failure = |process: PlacedProcess| {
        let reason = process.detail.clone().unwrap_or_default();
        AppFailure { process, reason }
    };
    Ok(Json(AppErrors {
        outcome: match &app.outcome {
            Some(AppOutcome::Failed { reason }) => Some(reason.clone()),
            _ => None,
        },
        waiting: (!app.waiting.is_empty()).then(|| app.waiting.clone()),
        failures: processes.filter(|it| it.state == "exited").map(failure).collect(),
    }))
}

/// Stops an app after one last epoch. The response does not wait for that: the state of the app
/// shows when it has stopped.
#[utoipa::path(post, path = "/apps/{app}/stop", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = Done), (status = "default", body = Problem)))]
pub(super) async fn stop(
    State(api): State<Api>,
    Path(app): Path<String>,
) -> Result<Json<Done>, Problem> {
    let app = end_app(&api, &app, DesiredState::Stop).await?;
    let next = followed_by(&api, &app).await;
    Ok(Json(Done { done: format!("{} is stopping after one last epoch{next}", app.app) }))
}

/// Kills an app at once; everything that is not committed is lost.
#[utoipa::path(delete, path = "/apps/{app}", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = Done), (status = "default", body = Problem)))]
pub(super) async fn kill(
    State(api): State<Api>,
    Path(app): Path<String>,
) -> Result<Response, Problem> {
    let app = end_app(&api, &app, DesiredState::Kill).await?;
    let next = followed_by(&api, &app).await;
    let deed = format!("{} is being killed{next}", app.app);
    let advice = format!(
        "; `gear-node restart {}` continues from its last epoch, and shows output that has \
         committed and is not visible yet",
        app.app.0
    );
    Ok(advised(deed, if next.is_empty() { &advice } else { "" }))
}

/// Restarts an app from its last epoch, under a new number.
#[utoipa::path(post, path = "/apps/{app}/restart", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = Submitted), (status = "default", body = Problem)))]
pub(super) async fn restart(
    State(api): State<Api>,
    Path(app): Path<String>,
    super::http::extract::Idempotency(id): super::http::extract::Idempotency,
) -> Result<Json<Submitted>, Problem> {
    let app = api.app(&app).await?;
    check_state(&api, &app).await?;
    let request = ClientRequest::Restart { app: app.app };
    match api.ask_once(id, request).await? {
        gear_core::protocol::control::Reply::Submitted { app: new } => {
            let arguments = app.spec.arguments.clone();
            let (app, name) = (new.0, app.name);
            Ok(Json(Submitted { app, name, arguments, ..Submitted::default() }))
        }
        other => Err(Problem::of_reply(&other)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use gear_core::id::NodeId;

    use super::*;
    use crate::cluster::api::tests::double::{Double, api, running};
    use crate::cluster::security::Access;

    #[tokio::test]
    async fn an_app_master_that_is_starting_does_not_hold_up_an_answer() {
        let double = Arc::new(Double::new(1));
        let (api, app) = (api(&double, Access::everybody(), None), running(NodeId(1)));
        assert!(api.metrics_here(&app).await.is_ok());
        double.master_starts.store(true, Ordering::Relaxed);
        let asked = api.metrics_within(&app, Duration::from_millis(1)).await;
        let problem = asked.expect_err("it answers nothing yet");
        assert_eq!(problem.code, Code::Refused);
        assert!(problem.detail.contains("`gear-node logs 1`"), "{problem}");
    }
}
