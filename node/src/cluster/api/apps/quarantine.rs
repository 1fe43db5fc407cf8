//! Endpoints of quarantined records: listing, reading, replaying and deleting them.

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use gear_core::app::QuarantineResult;
use gear_core::cluster::host::process::{Answer, Command};
use gear_core::dataplane::task::{QuarantineGroup, decode_quarantine};
use gear_core::protocol::control::{AppOutcome, AppStatus};
use object_store::{ObjectStore, ObjectStoreExt as _};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::TAG;
use crate::cluster::api::http::extract::{Forwarded, Params};
use crate::cluster::api::{Api, SAVEPOINT_TIME_MAX};
use crate::cluster::security::{Principal, Role};
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{
    QuarantineDropped, QuarantineReplayed, QuarantineSummary, RecordsQuery,
};
use crate::dashboard::activity::quarantine::{
    OBJECTS_MAX, all_lines, group_of, objects, unreadable,
};

/// The problem with a sentence for the user.
fn internal(what: String) -> Problem {
    Problem::new(Code::Internal, what)
}

/// The problem for an error of the checkpoint store.
fn failed(error: object_store::Error) -> Problem {
    internal(unreadable(error))
}

/// Lists the quarantined records, by task and epoch.
#[utoipa::path(get, path = "/apps/{app}/quarantine",
    operation_id = "list_quarantine", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = QuarantineSummary), (status = "default", body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    Path(app): Path<String>,
    principal: Option<Extension<Principal>>,
) -> Result<Json<QuarantineSummary>, Problem> {
    let app = api.app(&app).await?;
    let store = api.backend().checkpoints().app(&app.spec.state);
    let sees_errors = principal.is_some_and(|Extension(it)| it.role >= Role::Operator);
    QuarantineSummary::read(&*store, sees_errors).await.map(Json).map_err(internal)
}

/// Returns the quarantined records, one line of JSON each.
#[utoipa::path(get, path = "/apps/{app}/quarantine/records", tag = TAG,
    params(("app" = String, Path), RecordsQuery),
    responses((status = 200, body = String, content_type = "application/jsonl"),
        (status = "default", body = Problem)))]
pub(crate) async fn records(
    State(api): State<Api>,
    Path(app): Path<String>,
    Params(query): Params<RecordsQuery>,
) -> Result<Response, Problem> {
    let app = api.app(&app).await?;
    let store = api.backend().checkpoints().app(&app.spec.state);
    let (mut found, _) = objects(&*store, usize::MAX).await.map_err(internal)?;
    if let Some(object) = query.object {
        found.retain(|(location, _)| *location == object);
        if found.is_empty() {
            let what = format!("the quarantine has no object `{object}`: list its objects first");
            return Err(Problem::not_found(what));
        }
    }
    let lines = all_lines(store, found, query.operator, query.limit);
    let kind = [(header::CONTENT_TYPE, "application/jsonl")];
    Ok((kind, Body::from_stream(lines)).into_response())
}

/// Refuses a request about an app that has ended if another one continues with its state, and so
/// with its quarantine.
async fn check_not_continued(api: &Api, app: &AppStatus) -> Result<(), Problem> {
    let (apps, _) = api.apps().await?;
    let heir = apps.iter().find(|it| it.spec.state == app.spec.state && it.outcome.is_none());
    let Some(heir) = heir else { return Ok(()) };
    let what = format!(
        "{} has ended, and {1} continues with its state: send the request to {1}",
        app.app, heir.app
    );
    Err(Problem::new(Code::Refused, what))
}

/// Refuses a request that only the tasks of a running app can carry out.
async fn check_runs(api: &Api, app: &AppStatus) -> Result<(), Problem> {
    let number = app.app.0;
    let (how, instead) = match app.outcome {
        None => return Ok(()),
        // It would finish again at once.
        Some(AppOutcome::Finished) => (
            "finished",
            format!("write them to a file with `gear-node quarantine {number} --download FILE`"),
        ),
        Some(_) => ("ended", format!("run `gear-node restart {number}` first")),
    };
    check_not_continued(api, app).await?;
    let what = format!(
        "{} has {how}, and only the tasks of a running app can process quarantined records again, \
         or delete some of them: {instead}, or delete all records with `gear-node quarantine \
         {number} --drop`",
        app.app
    );
    Err(Problem::new(Code::Refused, what))
}

/// Sends a command about the quarantine to the app master, or forwards the request to its node.
async fn command<T: DeserializeOwned + From<QuarantineResult>>(
    api: &Api,
    app: &AppStatus,
    forwarded: Forwarded,
    what: &str,
    command: Command,
) -> Result<T, Problem> {
    let (process, elsewhere) = api.app_master(app)?;
    if let Some(node) = elsewhere {
        let (path, body) = (format!("quarantine/{what}"), json!({}));
        let left = api.others().forward(node, app.app, forwarded, &path, &body, SAVEPOINT_TIME_MAX);
        return left.await;
    }
    match api.backend().command(process, command).await {
        Answer::Left(left) => Ok(left.into()),
        other => Err(Problem::of_answer(&other)),
    }
}

/// Sends a command about one group of records to the app master, as [`command`] does.
async fn group_command<T: DeserializeOwned + From<QuarantineResult>>(
    api: &Api,
    app: &AppStatus,
    forwarded: Forwarded,
    group: &str,
    what: &str,
    of: impl Fn(QuarantineGroup) -> Command,
) -> Result<T, Problem> {
    let Some(known) = group_of(group) else {
        let what = format!("`{group}` is not the id of a group: list the quarantine first");
        return Err(Problem::not_found(what));
    };
    check_runs(api, app).await?;
    let path = format!("groups/{group}/{what}");
    command(api, app, forwarded, &path, of(known)).await
}

fn log(principal: Option<Extension<Principal>>, done: &str, app: &AppStatus) {
    let who = principal.map_or_else(|| "an unknown user".to_owned(), |Extension(it)| it.name);
    tracing::info!(target: "gear", "{who} has {done} the quarantined records of {}", app.app);
}

/// Replays the quarantined records: the operators that rejected them process them again. Each
/// record leaves the quarantine with the epoch that contains its effects, so it counts exactly
/// once, even if processes fail meanwhile or the request is repeated.
#[utoipa::path(post, path = "/apps/{app}/quarantine/replay", tag = TAG,
    params(("app" = String, Path)),
    responses((status = 200, body = QuarantineReplayed), (status = "default", body = Problem)))]
pub(crate) async fn replay(
    State(api): State<Api>,
    Path(app): Path<String>,
    forwarded: Forwarded,
    principal: Option<Extension<Principal>>,
) -> Result<Json<QuarantineReplayed>, Problem> {
    let app = api.working_app(&app).await?;
    check_runs(&api, &app).await?;
    let replayed = command(&api, &app, forwarded, "replay", Command::Replay).await?;
    log(principal, "replayed", &app);
    Ok(Json(replayed))
}

/// Deletes the quarantined records. While the app runs, they are deleted with an epoch, so that a
/// roll-back cannot restore them.
#[utoipa::path(post, path = "/apps/{app}/quarantine/drop", tag = TAG,
    params(("app" = String, Path)),
    responses((status = 200, body = QuarantineDropped), (status = "default", body = Problem)))]
pub(crate) async fn forget(
    State(api): State<Api>,
    Path(app): Path<String>,
    forwarded: Forwarded,
    principal: Option<Extension<Principal>>,
) -> Result<Json<QuarantineDropped>, Problem> {
    let app = api.working_app(&app).await?;
    let dropped = if app.outcome.is_none() {
        command(&api, &app, forwarded, "drop", Command::Drop).await?
    } else {
        check_not_continued(&api, &app).await?;
        let store = api.backend().checkpoints().app(&app.spec.state);
        delete(&*store).await?
    };
    log(principal, "dropped", &app);
    Ok(Json(dropped))
}

/// Replays the quarantined records of one group, as for all records. The others stay.
#[utoipa::path(post, path = "/apps/{app}/quarantine/groups/{group}/replay",
    operation_id = "replay_group", tag = TAG,
    params(("app" = String, Path), ("group" = String, Path)),
    responses((status = 200, body = QuarantineReplayed), (status = "default", body = Problem)))]
pub(crate) async fn replay_group(
    State(api): State<Api>,
    Path((app, group)): Path<(String, String)>,
    forwarded: Forwarded,
    principal: Option<Extension<Principal>>,
) -> Result<Json<QuarantineReplayed>, Problem> {
    let app = api.working_app(&app).await?;
    let of = |group| Command::ReplayGroup { group };
    let replayed = group_command(&api, &app, forwarded, &group, "replay", of).await?;
    log(principal, "replayed a group of", &app);
    Ok(Json(replayed))
}

/// Deletes the quarantined records of one group of a running app. The others stay.
#[utoipa::path(post, path = "/apps/{app}/quarantine/groups/{group}/drop",
    operation_id = "drop_group", tag = TAG,
    params(("app" = String, Path), ("group" = String, Path)),
    responses((status = 200, body = QuarantineDropped), (status = "default", body = Problem)))]
pub(crate) async fn forget_group(
    State(api): State<Api>,
    Path((app, group)): Path<(String, String)>,
    forwarded: Forwarded,
    principal: Option<Extension<Principal>>,
) -> Result<Json<QuarantineDropped>, Problem> {
    let app = api.working_app(&app).await?;
    let of = |group| Command::DropGroup { group };
    let dropped = group_command(&api, &app, forwarded, &group, "drop", of).await?;
    log(principal, "dropped a group of", &app);
    Ok(Json(dropped))
}

/// Deletes the quarantined records of an app that has ended.
async fn delete(store: &dyn ObjectStore) -> Result<QuarantineDropped, Problem> {
    let (found, cut) = objects(store, OBJECTS_MAX).await.map_err(internal)?;
    let mut dropped = QuarantineDropped { cut, ..QuarantineDropped::default() };
    for (object, _) in found {
        let path = object_store::path::Path::from(object.as_str());
        let bytes = match store.get(&path).await {
            Ok(result) => result.bytes().await.map_err(failed)?,
            // Another request has deleted it.
            Err(object_store::Error::NotFound { .. }) => continue,
            Err(error) => return Err(failed(error)),
        };
        // A damaged object is deleted too, although its number of records is unknown.
        let records = decode_quarantine(&bytes).map_or(0, |records| records.len() as u64);
        store.delete(&path).await.map_err(failed)?;
        dropped.objects += 1;
        dropped.records += records;
    }
    Ok(dropped)
}
