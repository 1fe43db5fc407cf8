//! Another parallelism for an app that runs, without another version of it.

use std::collections::BTreeMap;
use std::time::Duration;

use gear_core::app::changed_parallelism;
use gear_core::cluster::host::process::{Answer, Command};
use gear_core::protocol::control::AppStatus;

use super::versions::submitted;
use crate::cluster::api::http::extract::Forwarded;
use crate::cluster::api::{Api, SAVEPOINT_TIME_MAX};
use crate::cluster::types::errors::Problem;
use crate::cluster::types::{ScaleRequest, Submitted};
use crate::job::process::Description;

/// How long an answer waits for the numbers of tasks that were changed while an app ran.
const NUMBERS_TIME_MAX: Duration = Duration::from_secs(2);

/// The app with arguments that ask for the numbers of tasks that it has, also for those that
/// were changed while it ran.
pub(super) async fn as_scaled(api: &Api, app: AppStatus) -> Result<AppStatus, Problem> {
    let log = api.commit_log(&app.spec.state).await?;
    let last = log.epochs.last().filter(|(_, record)| record.dag_version > 1);
    let Some((_, record)) = last else { return Ok(app) };
    // Without its binary, an app can still be replaced by another version.
    let Ok(job) = api.describer().describe_app(&app).await else { return Ok(app) };
    let changed = changed_parallelism(record, &app.spec, &job.graph);
    Ok(AppStatus { spec: app.spec.rescaled(&changed), ..app })
}

/// The same for an answer that only shows the app. If the checkpoint store does not answer, the
/// numbers are those with which the app was started.
pub(crate) async fn shown_as_scaled(api: &Api, app: AppStatus) -> AppStatus {
    let scaled = tokio::time::timeout(NUMBERS_TIME_MAX, as_scaled(api, app.clone())).await;
    scaled.ok().and_then(Result::ok).unwrap_or(app)
}

/// Sends the numbers of tasks to the app master, or forwards the request to its node.
pub(super) async fn ask_to_scale(
    api: &Api,
    app: &AppStatus,
    request: &ScaleRequest,
    tasks: BTreeMap<String, u32>,
    job: &Description,
    forwarded: Forwarded,
) -> Result<Submitted, Problem> {
    let (process, elsewhere) = api.app_master(app)?;
    if let Some(node) = elsewhere {
        let others = api.others();
        let sent = others.forward(node, app.app, forwarded, "scale", request, SAVEPOINT_TIME_MAX);
        return sent.await;
    }
    match api.backend().command(process, Command::Scale { tasks }).await {
        Answer::Scaled { .. } => {
            // Someone else may have updated the app before the new tasks had their first epoch.
            let next = api.next_version(app).await.ok().flatten();
            let note = next.map(|next| {
                format!(
                    "{next} takes over with the numbers of tasks from before: repeat the \
                     command when it runs"
                )
            });
            let note = note.unwrap_or_default();
            Ok(Submitted { note, ..submitted(app.app.0, &app.name, job) })
        }
        other => Err(Problem::of_answer(&other)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::extract::{Path, State};
    use gear_core::app::changed_version;
    use gear_core::dataplane::checkpoint::record::{EpochRecord, Record, TaskKey};
    use gear_core::id::{AppId, Epoch};
    use gear_core::protocol::control::{AppOutcome, ClientRequest};
    use gear_core::protocol::message::TaskSnapshot;

    use super::*;
    use crate::cluster::api::changes::{preview, rollback, versions};
    use crate::cluster::api::http::extract::{Idempotency, Json as Body};
    use crate::cluster::api::tests::double::{Double, api, keep_job, known_job};
    use crate::cluster::security::Access;
    use crate::cluster::types::RollbackRequest;

    #[tokio::test]
    async fn numbers_that_were_changed_while_an_app_ran_become_arguments() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let binary = known_job(&api, &[]);
        keep_job(&api, binary, &["--fast"], &[("count", 2), ("rank", 2)]);
        let mut app = double.apps.lock().expect("not poisoned")[0].clone();
        app.spec.binary = binary.to_bytes();
        let job = api.describer().describe_app(&app).await.expect("it is known");
        let graph = &job.graph;
        let key = |uid: &str, parallelism| {
            let key = TaskKey { uid: uid.into(), index: 0, parallelism };
            (key, TaskSnapshot::default())
        };
        let mut record = EpochRecord {
            epoch: Epoch(9),
            tasks: [key("count", 3), key("rank", 2)].into(),
            ..EpochRecord::default()
        };
        let arguments = async |record: &EpochRecord| {
            double.write_record(AppId(1), &Record::Epoch(record.clone()));
            as_scaled(&api, app.clone()).await.expect("the log can be read").spec.arguments
        };
        record.dag_version = 7;
        assert_eq!(arguments(&record).await, ["--fast"], "another program has changed them");
        let asked = graph.processors.iter().map(|it| (&*it.uid, it.parallelism));
        record.dag_version = changed_version(app.spec.job(), asked);
        assert_eq!(arguments(&record).await, ["--parallelism-of=count=3", "--fast"]);
    }

    #[tokio::test]
    async fn the_present_version_has_the_numbers_that_were_changed_while_it_ran() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let binary = known_job(&api, &[]);
        let scaled = ["--parallelism-of=count=3", "--fast"];
        keep_job(&api, binary, &["--fast"], &[("count", 2)]);
        keep_job(&api, binary, &scaled, &[("count", 3)]);
        // App 1 was restarted as app 3, which then got another number of tasks.
        let job = {
            let mut apps = double.apps.lock().expect("not poisoned");
            apps[0].spec.binary = binary.to_bytes();
            let next = AppStatus { app: AppId(3), committed: Epoch(12), ..apps[0].clone() };
            apps[0].outcome = Some(AppOutcome::Stopped);
            apps.push(next);
            apps[0].spec.job()
        };
        let key = TaskKey { uid: "count".into(), index: 0, parallelism: 3 };
        let record = EpochRecord {
            epoch: Epoch(12),
            dag_version: changed_version(job, [("lines", 1), ("count", 2)].into_iter()),
            tasks: [(key, TaskSnapshot::default())].into(),
            ..EpochRecord::default()
        };
        double.write_record(AppId(1), &Record::Epoch(record));
        let (state, app) = (|| State(api.clone()), || Path("words".to_owned()));
        let user = axum::Extension(api.access().principal(None).expect("it is open"));
        let listed = versions::versions(state(), app(), user).await.expect("the app is known").0;
        let listed: Vec<_> =
            listed.into_iter().map(|it| (it.app, it.arguments.join(" "))).collect();
        assert_eq!(listed, [(1, "--fast".to_owned()), (3, scaled.join(" "))]);
        let back = || Body(RollbackRequest::default());
        let preview = preview::rollback(state(), app(), back()).await.map(|it| it.0.graph);
        assert_eq!(preview, Ok(vec!["~ count: parallelism 3 -> 2".to_owned()]));
        let (no, key) = (Forwarded(false), Idempotency(None));
        let done = rollback::rollback(state(), app(), no, key, back()).await;
        assert_eq!(done.map(|it| it.0.app), Ok(3));
        let asked = double.asked.lock().expect("not poisoned");
        let Some((_, ClientRequest::Update { spec, .. })) = asked.last() else {
            panic!("{asked:?}")
        };
        assert_eq!(spec.arguments, ["--fast"]);
    }

    #[tokio::test]
    async fn an_app_is_not_scaled_while_its_next_version_prepares() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let digest = known_job(&api, &[]);
        keep_job(&api, digest, &["--fast"], &[("count", 2)]);
        keep_job(&api, digest, &["--parallelism-of=count=3", "--fast"], &[("count", 3)]);
        double.apps.lock().expect("not poisoned")[0].spec.binary = digest.to_bytes();
        let app = double.apps.lock().expect("not poisoned")[0].clone();
        let request = ScaleRequest { parallelism: [("count".into(), 3)].into(), executors: None };
        let stays = async || {
            let (state, app) = (State(api.clone()), Path("1".to_owned()));
            let preview = preview::scale(state, app, Body(request.clone())).await;
            preview.expect("the job is known").0.stays
        };
        assert!(stays().await);
        let job = api.describer().describe_app(&app).await.expect("it is known");
        let scale = async || {
            let done =
                ask_to_scale(&api, &app, &request, BTreeMap::new(), &job, Forwarded(false)).await;
            done.expect("the app master does it").note
        };
        assert_eq!(scale().await, "");
        let next = AppStatus { app: AppId(3), app_master: None, ..app.clone() };
        double.apps.lock().expect("not poisoned").push(next);
        assert!(!stays().await);
        // The update may come while the app master changes the numbers.
        let note = scale().await;
        assert!(note.starts_with("app 3 takes over with the numbers of tasks from"), "{note}");
    }
}
