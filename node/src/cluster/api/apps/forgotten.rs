//! The folders of apps in the checkpoint store that the masters do not know. They have forgotten
//! these apps, or have lost their data: then they number apps from 1 again, and the store still has
//! the folders of the apps before.

use std::time::{Duration, SystemTime};

use axum::Json;
use axum::extract::{Path, State};
use futures_util::TryStreamExt as _;
use gear_core::dataplane::checkpoint::history::History;
use gear_core::dataplane::checkpoint::record::FOLDER as LOG;
use gear_core::id::Epoch;
use gear_core::protocol::control::{AppSpec, AppStatus};
use object_store::{ObjectMeta, ObjectStore as _};

use super::TAG;
use super::savepoints;
use super::submit::{StateFolder, ended};
use crate::cluster::api::Api;
use crate::cluster::api::http::extract::Params;
use crate::cluster::metrics::since_epoch;
use crate::cluster::security::{hex, random};
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{DeleteQuery, Done};

/// How the folder of an app begins whose number follows.
const NUMBERED: &str = "app-";
/// How the folder of a declared app begins. Its name, a dot and a number follow.
const NAMED: &str = "job-";
/// If an app that the masters do not know has written within this time, another cluster may run it:
/// apps write more often, unless their epochs are very long.
const SILENCE_MIN: Duration = Duration::from_secs(600);

/// An app that the masters do not know.
pub(crate) struct UnknownApp {
    /// Its folder in the checkpoint store.
    pub(crate) state: String,
    /// Its commit log.
    pub(crate) log: History,
}

/// Deletes the state of an app that has ended: its epochs and its quarantined records. The app
/// cannot be restarted after that. Refused while another app uses the state, while there are
/// savepoints or quarantined records, and while committed output may not be visible yet.
#[utoipa::path(delete, path = "/apps/{app}/state",
    operation_id = "delete_state", tag = TAG, params(("app" = String, Path), DeleteQuery),
    responses((status = 200, body = Done), (status = "default", body = Problem)))]
pub(crate) async fn delete(
    State(api): State<Api>,
    Path(app): Path<String>,
    Params(query): Params<DeleteQuery>,
) -> Result<Json<Done>, Problem> {
    let refused = |what: String| Problem::new(Code::Refused, what);
    // An app that the masters do not know need not have an epoch: a deletion that was interrupted
    // has begun with the commit log, and many an app fails before its first epoch.
    let (state, unknown) = match api.app(&app).await {
        Ok(known) => (known.spec.state, None),
        Err(problem) if problem.code == Code::NotFound => match folder_of(&app) {
            Some(state) => (state, Some(problem)),
            None => return Err(problem),
        },
        Err(problem) => return Err(problem),
    };
    savepoints::check_name(&state)?;
    let (apps, is_stale) = api.apps().await?;
    if is_stale {
        let what = "the masters have no leader, so a new app that uses the state may not be known: \
                    try again later";
        return Err(Problem::new(Code::NoLeader, what));
    }
    if let Some(user) = apps.iter().find(|it| it.outcome.is_none() && it.spec.state == state) {
        let (user, number) = (user.app, user.app.0);
        return Err(refused(format!(
            "{user} uses the state in `{state}`: run `gear-node stop {number}` first"
        )));
    }
    let failed = |error: object_store::Error| {
        let what = format!("the state in `{state}` cannot be deleted from the store: {error}");
        Problem::new(Code::Internal, what)
    };
    let store = api.backend().checkpoints().app(&state);
    let mut objects: Vec<_> = store.list(None).try_collect().await.map_err(failed)?;
    let is_in = |object: &ObjectMeta, folder: &str| object.location.as_ref().starts_with(folder);
    if objects.iter().any(|it| is_in(it, savepoints::FOLDER)) {
        return Err(refused(format!(
            "`{state}` has savepoints: `gear-node savepoint {app}` lists them; delete them first"
        )));
    }
    if objects.is_empty() {
        let empty = format!("the checkpoint store has no state in `{state}`");
        return Err(unknown.unwrap_or_else(|| Problem::not_found(empty)));
    }
    if !apps.iter().any(|it| it.spec.state == state) && !are_old(&objects) {
        return Err(refused(format!(
            "an app that these masters do not know has written to `{state}` in the last {} \
             minutes: if another cluster uses the same checkpoint store, the app runs there. If \
             it has ended, repeat the command later",
            SILENCE_MIN.as_secs() / 60
        )));
    }
    let log =
        if query.discard_output { History::default() } else { api.commit_log(&state).await? };
    if log.has_waiting_output() {
        return Err(refused(format!(
            "`{state}` may have committed output that is not visible yet, because the app was \
             killed or has failed. To deliver it, run `gear-node restart \
             {app}`, and then stop the app. To lose it, add `--discard-output`"
        )));
    }
    if objects.iter().any(|it| log.is_quarantined(it.location.as_ref())) {
        return Err(refused(format!(
            "`{state}` has quarantined records, which are in no output: `gear-node quarantine \
             {app}` shows them. To lose them, add `--discard-output`"
        )));
    }
    // Without its commit log, the state cannot be used any more, even if the rest has to stay.
    objects.sort_by_key(|object| !is_in(object, LOG));
    savepoints::remove(&*store, objects).await.map_err(failed)?;
    api.backend().checkpoints().remove_empty_folders(&format!("apps/{state}")).await;
    Ok(Json(Done { done: format!("the state in `{state}` was deleted") }))
}

/// The folder of an app that the masters do not know, by its number or the name of the folder. None
/// if a folder cannot have this name.
fn folder_of(name: &str) -> Option<String> {
    let number = name.parse::<u64>();
    let state = number.map_or_else(|_| name.to_owned(), |it| format!("{NUMBERED}{it}"));
    savepoints::check_name(&state).is_ok().then_some(state)
}

/// Whether nothing has been written to these objects for [`SILENCE_MIN`].
fn are_old(objects: &[ObjectMeta]) -> bool {
    let last = objects.iter().map(|it| it.last_modified.timestamp()).max().unwrap_or_default();
    since_epoch(SystemTime::now()) - last as f64 >= SILENCE_MIN.as_secs_f64()
}

/// An app that the masters do not know, by its number or the name of its folder. None if the
/// checkpoint store has no epoch of such an app.
pub(super) async fn unknown_app(api: &Api, name: &str) -> Result<Option<UnknownApp>, Problem> {
    let Some(state) = folder_of(name) else { return Ok(None) };
    let log = api.commit_log(&state).await?;
    // Without an epoch, the savepoint from which the app had started is not known any more.
    let has_epochs = !log.epochs.is_empty() || !log.damaged.is_empty();
    Ok(has_epochs.then_some(UnknownApp { state, log }))
}

/// Refuses to continue an app whose state was deleted: it would begin from nothing, and write
/// its output again.
pub(crate) async fn check_state(api: &Api, app: &AppStatus) -> Result<(), Problem> {
    if app.outcome.is_none() {
        return Ok(());
    }
    let state = &app.spec.state;
    // If the store does not answer, the app waits for it.
    let log = api.commit_log(state).await.ok();
    if log.is_none_or(|log| !log.epochs.is_empty() || !log.damaged.is_empty()) {
        return Ok(());
    }
    // A version that was killed early has not reported the epoch with which it began.
    let has_committed = |it: &AppStatus| it.spec.state == *state && it.committed > Epoch(0);
    if !api.apps().await?.0.iter().any(has_committed) {
        return Ok(());
    }
    let what = format!(
        "the state of {} is gone: the folder `apps/{state}` of the checkpoint store has no \
         epoch. Restore this folder, or submit the job again, which starts it over",
        app.app
    );
    Err(Problem::new(Code::Refused, what))
}

/// The numbers that follow this text in the names of the apps' folders.
async fn numbers_after(api: &Api, begin: &str) -> Result<Vec<u64>, Problem> {
    let listed = api.backend().checkpoints().apps().list_with_delimiter(None).await;
    let listed = listed.map_err(|error| {
        let what = format!("the apps in the checkpoint store cannot be listed: {error}");
        Problem::new(Code::Internal, what)
    })?;
    let folders = listed.common_prefixes.iter().map(ToString::to_string);
    Ok(folders.filter_map(|it| it.strip_prefix(begin)?.parse().ok()).collect())
}

/// The state of a declared app that the masters do not know. Its folder has its name, so it does
/// not start over in silence when they have forgotten it, or have lost their data. Only a savepoint
/// of its last folder replaces that state: an older `from` may still be in the declaration.
pub(crate) async fn declared_state(
    api: &Api,
    name: &str,
    from: Option<&str>,
) -> Result<StateFolder, Problem> {
    let begin = format!("{NAMED}{name}.");
    let last = numbers_after(api, &begin).await?.into_iter().max().unwrap_or_default();
    let next = StateFolder::Named(format!("{begin}{}", last.saturating_add(1)));
    let folder = format!("{begin}{last}");
    match (ended(api, &folder).await, from) {
        (Ok(before), _) => Ok(StateFolder::Of(Box::new(before))),
        (Err(problem), _) if problem.code == Code::NotFound => Ok(next),
        (Err(problem), Some(from)) if problem.code == Code::Refused => {
            let from = savepoints::find_savepoint(api.backend(), from).await.unwrap_or_default();
            if from.starts_with(&format!("{folder}/")) { Ok(next) } else { Err(problem) }
        }
        (Err(problem), _) => Err(problem),
    }
}

/// Gives a new app a folder that no other app has used, if the one with its number may have
/// been. The app would continue from the state in it. Returns what the user should know then.
pub(super) async fn avoid_old_state(api: &Api, spec: &mut AppSpec) -> Result<String, Problem> {
    let numbers = numbers_after(api, NUMBERED).await?.into_iter();
    let Some(last) = numbers.max() else { return Ok(String::new()) };
    // The masters are asked after the store, so they know each of their apps that has a folder.
    let (apps, _) = api.apps().await?;
    if apps.iter().any(|app| app.app.0 >= last) {
        return Ok(String::new());
    }
    spec.state = format!("{}-{}", spec.name, hex(&random::<8>()));
    Ok(format!(
        "the checkpoint store also has apps that the masters do not know, such as \
         `{NUMBERED}{last}`. To continue one of them, take a savepoint with `gear-node \
         savepoint {NUMBERED}{last} NAME`, and start its job from there"
    ))
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::sync::Arc;

    use gear_core::id::{AppId, Epoch};

    use super::*;
    use crate::cluster::api::tests::double::{Double, api};
    use crate::cluster::security::Access;

    #[tokio::test]
    async fn a_new_app_gets_no_folder_of_an_app_that_the_masters_have_lost() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let ask = async || {
            let mut spec = AppSpec { name: "words".into(), ..AppSpec::default() };
            let note = avoid_old_state(&api, &mut spec).await.expect("the store answers");
            (spec.state, note)
        };
        assert_eq!(ask().await, (String::new(), String::new()), "the store is empty");
        double.write_log(AppId(2), Epoch(7));
        assert_eq!(ask().await, (String::new(), String::new()), "the masters know app 2");
        double.write_log(AppId(9), Epoch(7));
        let (state, note) = ask().await;
        assert!(state.starts_with("words-") && state.len() == "words-".len() + 16, "{state}");
        assert!(note.contains("gear-node savepoint app-9 NAME"), "{note}");
        assert_ne!(ask().await.0, state);
    }

    #[tokio::test]
    async fn the_state_of_an_app_that_another_cluster_may_run_is_not_deleted() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        double.write_log(AppId(9), Epoch(7));
        let ask = async || {
            delete(State(api.clone()), Path("app-9".into()), Params(DeleteQuery::default()))
                .await
                .map(drop)
        };
        let problem = ask().await.expect_err("it has just written").to_string();
        assert!(problem.contains("another cluster"), "{problem}");
        let record = double.folder.path().join("checkpoints/apps/app-9/log/0000000001");
        let record = File::options().write(true).open(record).expect("it is still there");
        record.set_modified(SystemTime::now() - 2 * SILENCE_MIN).expect("it is ours");
        assert_eq!(ask().await, Ok(()));
    }

    #[tokio::test]
    async fn quarantined_records_are_deleted_only_if_the_user_says_so() {
        use gear_core::dataplane::checkpoint::{EpochRecord, Record};
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let object = "quarantine/in/t1-a1-e0000000007";
        let mut record = EpochRecord { epoch: Epoch(9), ..EpochRecord::default() };
        record.aside.put(object);
        double.write_record(AppId(2), &Record::Epoch(record));
        let path = double.folder.path().join("checkpoints/apps/app-2").join(object);
        fs::create_dir_all(path.parent().expect("it has one")).expect("it is ours");
        File::create(path).expect("it is ours");
        let ask = async |discard_output| {
            let query = Params(DeleteQuery { discard_output });
            delete(State(api.clone()), Path("2".into()), query).await.map(drop)
        };
        let problem = ask(false).await.expect_err("it has a record");
        assert!(problem.detail.contains("has quarantined records"), "{problem}");
        assert_eq!(ask(true).await, Ok(()));
    }

    #[test]
    fn output_waits_until_the_app_has_stopped_with_its_epoch() {
        use gear_core::dataplane::checkpoint::record::{EpochRecord, TaskKey};
        let task = TaskKey { uid: "out".into(), index: 0, parallelism: 1 };
        let sink =
            gear_core::protocol::message::TaskSnapshot { pending: vec![1], ..Default::default() };
        let waits = |tasks, closed| {
            let record = EpochRecord { epoch: Epoch(7), tasks, ..EpochRecord::default() };
            let epochs = vec![(gear_core::id::LogNumber(1), record)];
            History { epochs, closed, ..History::default() }.has_waiting_output()
        };
        let output = || [(task.clone(), sink.clone())].into();
        assert!(waits(output(), None) && waits(output(), Some(Epoch(6))));
        assert!(!waits(output(), Some(Epoch(7))) && !waits([].into(), None));
    }

    #[tokio::test]
    async fn what_an_interrupted_deletion_has_left_can_be_deleted() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let ask = async || {
            delete(State(api.clone()), Path("9".into()), Params(DeleteQuery::default()))
                .await
                .map(drop)
        };
        let folder = double.folder.path().join("checkpoints/apps/app-9/state");
        fs::create_dir_all(&folder).expect("it is ours");
        let left = File::create(folder.join("words")).expect("it is ours");
        left.set_modified(SystemTime::now() - 2 * SILENCE_MIN).expect("it is ours");
        assert_eq!(ask().await, Ok(()));
        assert!(!double.folder.path().join("checkpoints/apps/app-9").exists());
        let problem = ask().await.expect_err("nothing is left");
        assert!(problem.detail.contains("there is no app `9`"), "{problem}");
    }

    #[tokio::test]
    async fn a_version_that_was_killed_early_does_not_start_over_if_the_state_is_gone() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let mut next = double.apps.lock().expect("not poisoned")[1].clone();
        (next.app, next.committed) = (AppId(3), Epoch(0));
        double.apps.lock().expect("not poisoned").push(next.clone());
        let refused = check_state(&api, &next).await.map_err(|problem| problem.code);
        assert_eq!(refused, Err(Code::Refused), "app 2 has committed epoch 9");
        next.spec.state = "app-3".into();
        assert_eq!(check_state(&api, &next).await, Ok(()), "no app has had an epoch there");
    }
}
