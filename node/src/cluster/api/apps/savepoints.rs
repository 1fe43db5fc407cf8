//! Endpoints of savepoints: named copies of an epoch, from which an app can start.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use axum::Json;
use axum::extract::{Path, State};
use futures_util::stream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use gear_core::cluster::host::process::{Answer, Command};
use gear_core::common::limits::SAVEPOINT_DEADLINE;
use gear_core::id::Epoch;
use gear_core::protocol::control::ReasonKind;
use gear_core::protocol::control::{AppOutcome, AppStatus};
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _};

use super::TAG;
use super::forgotten::{UnknownApp, unknown_app};
use crate::cluster::api::http::extract::{Forwarded, Json as Body};
use crate::cluster::api::{Api, Backend, SAVEPOINT_TIME_MAX, precedence};
use crate::cluster::metrics::since_epoch;
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{Done, SavepointInfo, SavepointRequest, SavepointTaken};

/// Maximum number of objects that are counted for the list.
const OBJECTS_MAX: usize = 100_000;

/// The folder of savepoints within the folder of their app.
pub(super) const FOLDER: &str = "savepoints/";

/// The object that a savepoint has as soon as it is complete.
const RECORD: &str = "record";

/// How long the masters may take to learn that an app has ended, and the time between two looks.
const OUTCOME_TIME_MAX: Duration = Duration::from_secs(5);
const OUTCOME_PAUSE: Duration = Duration::from_millis(100);

/// How many requests a search for savepoints has open at the checkpoint store. There is one for
/// each app that ever ran, and one for each savepoint.
const LOOKS_AT_ONCE: usize = 16;

/// How many savepoints a message lists.
const SHOWN_MAX: usize = 20;

/// The folder of an app's savepoint in the checkpoint store.
pub(crate) fn folder(state: &str, name: &str) -> String {
    format!("{state}/{FOLDER}{name}")
}

/// Checks the name of a savepoint.
pub(crate) fn check_name(name: &str) -> Result<(), Problem> {
    let checked = gear_core::dataplane::checkpoint::savepoint::check_name(name);
    checked.map_err(|error| Problem::new(Code::BadRequest, error.to_string()))
}

fn unlisted(error: &object_store::Error) -> Problem {
    let what = format!("the savepoints in the checkpoint store cannot be listed: {error}");
    Problem::new(Code::Internal, what)
}

/// Lists the savepoints of an app.
#[utoipa::path(get, path = "/apps/{app}/savepoints",
    operation_id = "list_savepoints", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = Vec<SavepointInfo>), (status = "default", body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    Path(app): Path<String>,
) -> Result<Json<Vec<SavepointInfo>>, Problem> {
    let state = state_of(&api, &app).await?;
    let store = api.backend().checkpoints().app(&state);
    let folder = object_store::path::Path::from(FOLDER);
    let mut objects = store.list(Some(&folder)).take(OBJECTS_MAX);
    let mut found: BTreeMap<String, SavepointInfo> = BTreeMap::new();
    while let Some(object) = objects.next().await {
        let object = object.map_err(|error| unlisted(&error))?;
        let location = object.location.to_string();
        let name = location.strip_prefix(FOLDER).and_then(|it| it.split('/').next());
        let Some(name) = name else { continue };
        let entry = found.entry(name.to_owned()).or_insert_with(|| SavepointInfo {
            name: name.to_owned(),
            from: self::folder(&state, name),
            ..SavepointInfo::default()
        });
        entry.complete |= location == format!("{FOLDER}{name}/{RECORD}");
        entry.objects += 1;
        entry.bytes += object.size;
    }
    Ok(Json(found.into_values().collect()))
}

/// Takes a savepoint: commits an epoch, and stores a copy of it under this name. If the app has
/// ended, the copy is of its last epoch.
#[utoipa::path(post, path = "/apps/{app}/savepoints", tag = TAG, params(("app" = String, Path)),
    request_body = SavepointRequest,
    responses((status = 200, body = SavepointTaken), (status = "default", body = Problem)))]
pub(crate) async fn take(
    State(api): State<Api>,
    Path(app): Path<String>,
    forwarded: Forwarded,
    Body(request): Body<SavepointRequest>,
) -> Result<Json<SavepointTaken>, Problem> {
    check_name(&request.name)?;
    let app = match api.working_app(&app).await {
        Err(problem) if problem.code == Code::NotFound => {
            return take_of_unknown(&api, &app, request.name, problem).await.map(Json);
        }
        app => app?,
    };
    if app.outcome.is_some() {
        return take_of_ended(&api, &app, request.name).await.map(Json);
    }
    let (process, elsewhere) = api.app_master(&app)?;
    if let Some(node) = elsewhere {
        let (others, path) = (api.others(), "savepoints");
        let taken = others.forward(node, app.app, forwarded, path, &request, SAVEPOINT_TIME_MAX);
        return taken.await.map(Json);
    }
    let name = request.name;
    let command = Command::Savepoint { name: name.clone() };
    match api.backend().command(process, command).await {
        Answer::Savepoint { epoch } => {
            let from = folder(&app.spec.state, &name);
            Ok(Json(SavepointTaken { name, epoch: epoch.0, from, note: String::new() }))
        }
        other => match ended_meanwhile(&api, &app, &other).await? {
            Some(app) => take_of_ended(&api, &app, name).await.map(Json),
            None => Err(Problem::of_answer(&other)),
        },
    }
}

/// Deletes a savepoint. Refused while an app starts from it, and while it may still be taken.
#[utoipa::path(delete, path = "/apps/{app}/savepoints/{name}",
    operation_id = "delete_savepoint", tag = TAG,
    params(("app" = String, Path), ("name" = String, Path)),
    responses((status = 200, body = Done), (status = "default", body = Problem)))]
pub(crate) async fn delete(
    State(api): State<Api>,
    Path((app, name)): Path<(String, String)>,
) -> Result<Json<Done>, Problem> {
    check_name(&name)?;
    let state = state_of(&api, &app).await?;
    let from = folder(&state, &name);
    let (apps, _) = api.apps().await?;
    // An app that has an epoch has copied everything that it needs.
    let needs = |it: &&AppStatus| it.outcome.is_none() && it.committed == Epoch(0);
    let starts = |it: &&AppStatus| it.spec.from.as_ref() == Some(&from);
    if let Some(other) = apps.iter().filter(needs).find(starts) {
        let what = format!(
            "{} starts from the savepoint `{name}`: delete it when that app has committed an epoch",
            other.app
        );
        return Err(Problem::new(Code::Refused, what));
    }
    let failed = |error: object_store::Error| {
        let what = format!("the savepoint `{name}` cannot be deleted from the store: {error}");
        Problem::new(Code::Internal, what)
    };
    let store = api.backend().checkpoints().app(&state);
    let place = object_store::path::Path::from(format!("{FOLDER}{name}"));
    let record = place.clone().join(RECORD);
    let mut objects: Vec<_> = store.list(Some(&place)).try_collect().await.map_err(failed)?;
    if objects.is_empty() {
        let what = format!("`{state}` has no savepoint `{name}`: list its savepoints");
        return Err(Problem::not_found(what));
    }
    let is_complete = objects.iter().any(|object| object.location == record);
    let youngest = objects.iter().map(|object| object.last_modified.timestamp()).max();
    let age = since_epoch(SystemTime::now()) - youngest.unwrap_or_default() as f64;
    if !is_complete && age < SAVEPOINT_DEADLINE.as_secs_f64() {
        let what = format!(
            "the savepoint `{name}` is not complete, and may still be taken: try again in {} \
             minutes",
            SAVEPOINT_DEADLINE.as_secs() / 60
        );
        return Err(Problem::new(Code::Refused, what));
    }
    // Without its record, it is not a savepoint any more, even if the rest cannot be deleted.
    objects.sort_by_key(|object| object.location != record);
    remove(&*store, objects).await.map_err(failed)?;
    api.backend().checkpoints().remove_empty_folders(&format!("apps/{state}/{place}")).await;
    Ok(Json(Done { done: format!("the savepoint `{name}` of `{state}` was deleted") }))
}

/// Deletes objects, in their order.
pub(crate) async fn remove(
    store: &dyn ObjectStore,
    objects: Vec<ObjectMeta>,
) -> Result<(), object_store::Error> {
    for object in objects {
        match store.delete(&object.location).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// The app, if it has ended while its app master was asked. The masters may learn this later than
/// the app master, but they know it before the app master's process ends.
async fn ended_meanwhile(
    api: &Api,
    app: &AppStatus,
    answer: &Answer,
) -> Result<Option<AppStatus>, Problem> {
    let has_ended =
        matches!(answer, Answer::Refused { reason } if reason.kind == ReasonKind::AppEnded);
    let began = Instant::now();
    loop {
        let app = api.app(&app.app.0.to_string()).await?;
        if app.outcome.is_some() {
            return Ok(Some(app));
        }
        if !has_ended || began.elapsed() >= OUTCOME_TIME_MAX {
            return Ok(None);
        }
        tokio::time::sleep(OUTCOME_PAUSE).await;
    }
}

/// The folder of an app in the checkpoint store, also if the masters do not know the app.
pub(super) async fn state_of(api: &Api, app: &str) -> Result<String, Problem> {
    let unknown = match api.app(app).await {
        Ok(app) => return Ok(app.spec.state),
        Err(problem) if problem.code == Code::NotFound => problem,
        Err(problem) => return Err(problem),
    };
    unknown_app(api, app).await?.map(|it| it.state).ok_or(unknown)
}

/// Takes a savepoint of an app that the masters do not know. `problem` is the answer if there is
/// nothing to keep either.
async fn take_of_unknown(
    api: &Api,
    app: &str,
    name: String,
    problem: Problem,
) -> Result<SavepointTaken, Problem> {
    let Some(UnknownApp { state, log }) = unknown_app(api, app).await? else {
        return Err(problem);
    };
    let (apps, _) = api.apps().await?;
    if let Some(user) = apps.iter().rfind(|it| it.spec.state == state) {
        let what = format!("{} uses the state in `{state}`: take a savepoint of it", user.app);
        return Err(Problem::new(Code::Refused, what));
    }
    let last = log.epochs.last().map(|(_, last)| &last.identity);
    let note = last.map_or_else(String::new, |identity| {
        format!(
            "it has the state of {identity}. The last output of this app may not be visible yet: \
             an app that starts from the savepoint and writes to the same place shows it"
        )
    });
    take_last(api, &state, name, note).await
}

/// Takes a savepoint of an app that has ended.
async fn take_of_ended(
    api: &Api,
    app: &AppStatus,
    name: String,
) -> Result<SavepointTaken, Problem> {
    take_last(api, &app.spec.state, name, hidden_output(app)).await
}

/// Keeps the last epoch in a folder. No process of its app runs, so this node copies it.
async fn take_last(
    api: &Api,
    state: &str,
    name: String,
    note: String,
) -> Result<SavepointTaken, Problem> {
    let store = api.backend().checkpoints().app(state);
    let kept = tokio::time::timeout(SAVEPOINT_TIME_MAX, keep_last(&*store, name.clone())).await;
    let late = || Problem::new(Code::Timeout, "the copy takes too long: try again".to_owned());
    let epoch = kept.map_err(|_| late())??;
    let from = folder(state, &name);
    Ok(SavepointTaken { name, epoch: epoch.0, from, note })
}

/// What a user should know who starts an app from a savepoint of this one; empty if there is
/// nothing to say. Sinks show output some seconds after its epoch has committed, and those of an
/// app that was killed or has failed never got to it.
fn hidden_output(app: &AppStatus) -> String {
    let how = match app.outcome {
        Some(AppOutcome::Killed) => "was killed",
        Some(AppOutcome::Failed { .. }) => "has failed",
        _ => return String::new(),
    };
    let (id, number) = (app.app, app.app.0);
    format!(
        "{id} {how}, so the last output that it has committed may not be visible yet. An app that \
         starts from its savepoint and writes to the same place shows it. Before you start one \
         that writes elsewhere, run `gear-node restart {number}`, and then `gear-node stop` with \
         the new number"
    )
}

/// Keeps the last epoch of an app that has ended, under this name.
async fn keep_last(store: &dyn ObjectStore, name: String) -> Result<Epoch, Problem> {
    let kept = crate::job::savepoint::keep_last(store, name).await;
    kept.map_err(|error| Problem::new(Code::Refused, error.to_string()))
}

/// What a user should know about the output of the app to which this savepoint belongs.
pub(super) async fn note_on(api: &Api, savepoint: &str) -> Result<String, Problem> {
    let state = savepoint.split_once(&format!("/{FOLDER}")).map_or("", |(state, _)| state);
    let (apps, _) = api.apps().await?;
    // An app that was restarted resumes in the same folder, and shows what was hidden.
    let apps = apps.iter().filter(|app| app.spec.state == state);
    let last = apps.max_by_key(|app| precedence(app));
    Ok(last.map(hidden_output).unwrap_or_default())
}

/// The folder of the savepoint that a submission names: by its folder, or by the name that it
/// was given if only one app has a savepoint of this name.
pub(super) async fn find_savepoint(backend: &dyn Backend, from: &str) -> Result<String, Problem> {
    let store = backend.checkpoints().apps();
    if from.contains('/') {
        let record = object_store::path::Path::from(format!("{from}/{RECORD}"));
        match store.head(&record).await {
            Ok(_) => return Ok(from.to_owned()),
            Err(object_store::Error::NotFound { .. }) => {}
            Err(error) => return Err(unlisted(&error)),
        }
    }
    let all = complete_savepoints(&*store).await.map_err(|error| unlisted(&error))?;
    let end = format!("/{from}");
    let named: Vec<&String> = all.iter().filter(|folder| folder.ends_with(&end)).collect();
    match &named[..] {
        [only] => Ok((*only).clone()),
        [] => Err(Problem::new(Code::BadRequest, missing(from, &all))),
        several => {
            let several = several.iter().map(|it| format!("`{it}`")).collect::<Vec<_>>();
            let several = several.join(" or ");
            let what = format!("several apps have a savepoint `{from}`: write {several}");
            Err(Problem::new(Code::BadRequest, what))
        }
    }
}

/// The folders of the complete savepoints of all apps, in the order in which the store lists them.
async fn complete_savepoints(store: &dyn ObjectStore) -> Result<Vec<String>, object_store::Error> {
    let apps = store.list_with_delimiter(None).await?.common_prefixes;
    let lists: Vec<_> = apps.into_iter().map(|app| savepoints_of(store, app)).collect();
    let lists: Vec<_> = stream::iter(lists).buffered(LOOKS_AT_ONCE).try_collect().await?;
    let looks = lists.into_iter().flatten().map(|savepoint| if_complete(store, savepoint));
    let looks: Vec<_> = looks.collect();
    let found: Vec<_> = stream::iter(looks).buffered(LOOKS_AT_ONCE).collect().await;
    Ok(found.into_iter().flatten().collect())
}

async fn savepoints_of(
    store: &dyn ObjectStore,
    app: object_store::path::Path,
) -> Result<Vec<object_store::path::Path>, object_store::Error> {
    let folder = app.join("savepoints");
    Ok(store.list_with_delimiter(Some(&folder)).await?.common_prefixes)
}

/// The folder of a savepoint, if it has its record.
async fn if_complete(
    store: &dyn ObjectStore,
    savepoint: object_store::path::Path,
) -> Option<String> {
    let record = savepoint.clone().join(RECORD);
    store.head(&record).await.is_ok().then(|| savepoint.to_string())
}

/// Says that there is no such savepoint, and which there are.
fn missing(from: &str, all: &[String]) -> String {
    if all.is_empty() {
        return format!(
            "there is no savepoint `{from}`, and no other: take one with `gear-node savepoint ID \
             NAME`"
        );
    }
    let shown = all.iter().rev().take(SHOWN_MAX).cloned().collect::<Vec<_>>().join(", ");
    let more = all.len().saturating_sub(SHOWN_MAX);
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    format!("there is no savepoint `{from}`; there are {shown}{more}")
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;
    use object_store::throttle::{ThrottleConfig, ThrottledStore};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn savepoints_are_found_soon_also_after_many_apps() {
        const APPS: usize = 100;
        let (objects, wait) = (InMemory::new(), Duration::from_millis(20));
        for app in 0..APPS {
            for object in ["savepoints/a/record", "savepoints/cut/state", "log/1"] {
                let name = object_store::path::Path::from(format!("app-{app:03}/{object}"));
                objects.put(&name, "x".into()).await.expect("it takes everything");
            }
        }
        let config = ThrottleConfig {
            wait_list_with_delimiter_per_call: wait,
            wait_get_per_call: wait,
            ..ThrottleConfig::default()
        };
        let began = tokio::time::Instant::now();
        let found = complete_savepoints(&ThrottledStore::new(objects, config)).await;
        let all: Vec<String> = (0..APPS).map(|app| format!("app-{app:03}/savepoints/a")).collect();
        assert_eq!(found.expect("it lists everything"), all);
        // One after another, the requests would take three times 100 waits.
        assert!(began.elapsed() < wait * 100, "{:?}", began.elapsed());
    }

    #[test]
    fn a_wrong_name_lists_the_savepoints_that_exist() {
        assert!(missing("x", &[]).contains("gear-node savepoint ID NAME"));
        let all: Vec<String> = (0..25).map(|it| format!("app-{it}/savepoints/a")).collect();
        let text = missing("x", &all);
        assert!(text.contains("app-24/savepoints/a, ") && text.ends_with("and 5 more"), "{text}");
    }

    #[test]
    fn a_name_is_one_part_of_a_path() {
        for name in ["a", "before-upgrade_2.1"] {
            assert!(check_name(name).is_ok(), "{name}");
        }
        for name in ["", "a/b", "..", ".hidden", "ü", &"n".repeat(1_000)] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}
