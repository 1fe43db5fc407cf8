//! Endpoints that say what a change of an app would do, without doing it.

use axum::Json;
use axum::extract::{Path, State};
use gear_core::cluster::change::{ChangeRequest, UpdateScope, Versions};
use gear_core::common::dag::{Graph, Kind, diff};
use gear_core::id::AppId;
use gear_core::protocol::control::{AppStatus, ClientRequest, DROP_STATE};

use super::pause::describe_pause;
use super::planning::{Planned, plan};
use super::rollback::kept;
use super::scaling::as_scaled;
use super::versions::sameness;
use crate::cluster::api::apps::TAG;
use crate::cluster::api::http::extract::Json as Body;
use crate::cluster::api::{Api, Describer, Digest};
use crate::cluster::types::dag_of;
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{
    ChangePreview, RollbackRequest, SavedState, ScaleRequest, UpdateRequest,
};
use crate::job::process::Description;

/// A version with the same graph may still have other code or arguments.
const SAME_GRAPH: &str = "the graph stays the same; Gear cannot compare what operators do";

/// What an app would do with another version.
#[utoipa::path(post, path = "/apps/{app}/update/preview", tag = TAG, request_body = UpdateRequest,
    params(("app" = String, Path)), operation_id = "preview_update",
    responses((status = 200, body = ChangePreview), (status = "default", body = Problem)))]
pub(crate) async fn update(
    State(api): State<Api>,
    Path(app): Path<String>,
    Body(request): Body<UpdateRequest>,
) -> Result<Json<ChangePreview>, Problem> {
    preview_of(&api, api.app(&app).await?, &request.into_change()?).await
}

/// What an app would do with another parallelism.
#[utoipa::path(post, path = "/apps/{app}/scale/preview", tag = TAG, request_body = ScaleRequest,
    params(("app" = String, Path)), operation_id = "preview_scale",
    responses((status = 200, body = ChangePreview), (status = "default", body = Problem)))]
pub(crate) async fn scale(
    State(api): State<Api>,
    Path(app): Path<String>,
    Body(request): Body<ScaleRequest>,
) -> Result<Json<ChangePreview>, Problem> {
    preview_of(&api, api.app(&app).await?, &request.to_change()?).await
}

/// What an app would do as an earlier version.
#[utoipa::path(post, path = "/apps/{app}/rollback/preview", tag = TAG,
    request_body = RollbackRequest, params(("app" = String, Path)),
    operation_id = "preview_rollback",
    responses((status = 200, body = ChangePreview), (status = "default", body = Problem)))]
pub(crate) async fn rollback(
    State(api): State<Api>,
    Path(app): Path<String>,
    Body(request): Body<RollbackRequest>,
) -> Result<Json<ChangePreview>, Problem> {
    let name = app;
    let app = api.app(&name).await?;
    let (all, _) = api.apps().await?;
    let (to, mut preview) = (request.to.map(AppId), ChangePreview::of(&app));
    match kept(&name, &Versions::of(&app, &all), to) {
        Ok(None) => return preview_of(&api, app, &ChangeRequest::Rollback(to)).await,
        Ok(Some(old)) => preview.notes.push(format!(
            "{} has not started yet: it is called off, and {old} keeps running",
            app.app
        )),
        Err(problem) => preview.problems.push(problem.detail),
    }
    Ok(Json(preview))
}

impl ChangePreview {
    fn of(app: &AppStatus) -> Self {
        Self { app: app.app.0, name: app.name.clone(), ..Self::default() }
    }

    /// Compares the jobs of both versions.
    fn compare(&mut self, old: Option<&Graph>, new: &Graph) {
        let Some(old) = old else {
            let what = "the differences between the jobs are not known: the present program is \
                        missing, or does not describe its job";
            self.notes.push(what.into());
            return;
        };
        let differences = diff(old, new);
        self.graph = match differences.is_empty() {
            true => vec![SAME_GRAPH.into()],
            false => differences.to_string().lines().map(str::to_owned).collect(),
        };
        let may_keep = |uid: &&String| {
            let processor = new.find(uid).and_then(|id| new.processor(id));
            processor.is_some_and(|processor| processor.kind != Kind::Sink)
        };
        let added = differences.added.iter().filter(may_keep);
        let added: Vec<String> = added.map(|uid| format!("`{uid}`")).collect();
        if !added.is_empty() {
            self.notes.push(format!(
                "once {} has saved state, `gear-node rollback` cannot return to the present \
                 version: to return, run `gear-node update` with the present binary and the \
                 argument {DROP_STATE}",
                added.join(" or ")
            ));
        }
    }

    /// Adds the graphs, the saved state, and why the next version cannot continue from it.
    fn show(&mut self, app: &AppStatus, planned: &Planned) {
        let Planned { plan, old, new, .. } = planned;
        self.compare(old.as_ref().map(|it| &it.graph), &new.graph);
        self.dag = Some(dag_of(new));
        self.stays = matches!(plan.replaces, UpdateScope::Tasks(_));
        self.problems = planned.problems(app);
        self.notes.extend(plan.is_same.then(|| sameness(app)));
        if plan.lacks_epoch {
            let what = "the app has not committed an epoch, so the new version begins where this \
                        one began";
            self.notes.push(what.into());
        }
        for it in &plan.saved {
            let (processor, partitions) = (it.uid.clone(), it.left.partitions as u64);
            if !it.kept && plan.drops_state {
                self.notes.push(format!("the new version discards {} of `{processor}`", it.what()));
            }
            self.state.push(SavedState {
                processor,
                bytes: it.left.state,
                partitions,
                kept: it.kept,
            });
        }
    }
}

pub(super) async fn preview_of(
    api: &Api,
    app: AppStatus,
    request: &ChangeRequest,
) -> Result<Json<ChangePreview>, Problem> {
    let app = as_scaled(api, app).await?;
    let mut preview = ChangePreview::of(&app);
    match foresee(api, &app, request, &mut preview).await {
        Err(it) if matches!(it.code, Code::Refused | Code::BadJob | Code::BadBinary) => {
            preview.problems.push(it.detail);
        }
        // Other problems do not belong to the change.
        other => other?,
    }
    Ok(Json(preview))
}

/// Adds everything that is known before the change, or returns why it is not possible.
async fn foresee(
    api: &Api,
    app: &AppStatus,
    request: &ChangeRequest,
    preview: &mut ChangePreview,
) -> Result<(), Problem> {
    let planned = plan(api, app, request).await?;
    preview.show(app, &planned);
    if let Some(old) = planned.old.as_deref().filter(|_| preview.problems.is_empty()) {
        preview.notes.extend(find_no_return(api.describer(), app, old, &planned.new).await);
    }
    if app.outcome.is_none() {
        preview.notes.extend(describe_pause(api, app, &planned).await);
    }
    if preview.stays {
        return Ok(());
    }
    let spec = Box::new(planned.plan.spec);
    api.execute(ClientRequest::Update { app: app.app, spec, only_check: true }).await
}

/// Says which state the present version cannot read any more when the new one has saved it.
async fn find_no_return(
    describer: &Describer,
    app: &AppStatus,
    before: &Description,
    new: &Description,
) -> Option<String> {
    let binary = Digest::from_bytes(&app.spec.binary)?;
    let changed = describer.misfits(binary, before, new).await;
    let changed: Vec<String> = changed.keys().map(|uid| format!("`{uid}`")).collect();
    (!changed.is_empty()).then(|| {
        format!(
            "the new version saves the state of {} in a way that the present one cannot read, \
             so `gear-node rollback` cannot return to it: to keep a way back, take a savepoint \
             first, as `gear-node update --savepoint NAME` does",
            changed.join(" and ")
        )
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::api::sink::ObjectRef;
    use gear_core::dataplane::checkpoint::record::TaskKey;
    use gear_core::dataplane::checkpoint::{EpochRecord, Record};
    use gear_core::protocol::control::Reply;

    use gear_core::cluster::host::process::Answer;
    use gear_core::id::Epoch;

    use gear_core::protocol::message::{Partition, TaskSnapshot};

    use super::*;
    use crate::cluster::api::changes::versions;
    use crate::cluster::api::http::extract::{Forwarded, Idempotency};
    use crate::cluster::api::tests::double::{Double, api, description, keep_job, known_job};
    use crate::cluster::security::Access;

    /// An app whose processors `count` and `seen` have saved 7 bytes each.
    fn with_state(double: &Double) {
        let task = |uid: &str| {
            let chain = [ObjectRef { name: "state/x".into(), len: 7, crc: 1 }].into();
            let key = TaskKey { uid: uid.into(), index: 0, parallelism: 1 };
            (key, TaskSnapshot { chain, ..TaskSnapshot::default() })
        };
        let tasks = [task("count"), task("seen")].into();
        let record = EpochRecord { epoch: Epoch(9), tasks, ..EpochRecord::default() };
        double.write_record(AppId(1), &Record::Epoch(record));
    }

    #[tokio::test]
    async fn a_preview_says_what_changes_and_what_would_be_lost() {
        let double = Arc::new(Double::new(1));
        with_state(&double);
        let api = api(&double, Access::everybody(), None);
        let binary = known_job(&api, &[]);
        double.apps.lock().expect("not poisoned")[0].spec.binary = binary.to_bytes();
        keep_job(&api, binary, &["--fast"], &[("count", 2), ("seen", 2)]);
        keep_job(&api, binary, &["--new"], &[("count", 4), ("rank", 1)]);
        keep_job(&api, binary, &["--new", DROP_STATE], &[("count", 4)]);
        let ask = async |arguments: &[&str]| {
            let arguments = Some(arguments.iter().map(|it| (*it).to_owned()).collect());
            let request = Body(UpdateRequest { arguments, ..UpdateRequest::default() });
            let preview = update(State(api.clone()), Path("words".to_owned()), request).await;
            preview.expect("it is possible to say").0
        };
        let preview = ask(&["--new"]).await;
        assert_eq!(preview.graph, ["+ rank", "- seen", "~ count: parallelism 2 -> 4"]);
        let new: Vec<_> = preview.dag.iter().flat_map(|dag| &dag.processors).collect();
        assert_eq!(new.iter().map(|it| it.parallelism).collect::<Vec<_>>(), [1, 4, 1]);
        let saved = |processor: &str, kept| {
            let processor = processor.to_owned();
            SavedState { processor, bytes: 7, partitions: 0, kept }
        };
        assert_eq!(preview.state, [saved("count", true), saved("seen", false)]);
        assert_eq!(preview.problems.len(), 1, "{preview:?}");
        assert!(preview.problems[0].contains("no `seen`, which holds state"), "{preview:?}");
        assert!(preview.notes[0].contains("once `rank` has saved state"), "{preview:?}");
        let room = preview.notes.iter().find(|note| note.contains("free slots for 1 of 1 new"));
        assert!(room.is_some(), "{preview:?}");
        let preview = ask(&["--new", DROP_STATE]).await;
        assert_eq!(preview.problems, [] as [&str; 0]);
        assert!(preview.notes[0].contains("discards state of `seen`"), "{preview:?}");
        keep_job(&api, binary, &["--slow"], &[("count", 2), ("seen", 2)]);
        let preview = ask(&["--slow"]).await;
        assert_eq!(preview.graph, [SAME_GRAPH]);
        assert!(preview.notes.iter().any(|note| note.starts_with("expect a pause")), "{preview:?}");
        let asked = double.asked.lock().expect("not poisoned").clone();
        let is_check = |request: &ClientRequest| {
            matches!(request, ClientRequest::Update { only_check: true, .. })
        };
        assert!(asked.iter().all(|(_, request)| is_check(request)), "{asked:?}");
        let refused = try_update(&api, "--new").await;
        assert_eq!(refused.map_err(|problem| problem.code), Err(Code::Refused));
    }

    async fn try_update(api: &Api, argument: &str) -> Result<u64, Problem> {
        let arguments = Some(vec![argument.to_owned()]);
        let request = Body(UpdateRequest { arguments, ..UpdateRequest::default() });
        let (state, app, key) = (State(api.clone()), Path("words".to_owned()), Idempotency(None));
        versions::update(state, app, Forwarded(false), key, request).await.map(|it| it.0.app)
    }

    /// A binary that runs its arguments as a shell does.
    fn shell(double: &Double) -> Digest {
        let digest = Digest::of_file("/bin/sh".as_ref()).expect("it is there");
        let path = double.folder.path().join("binaries").join(digest.to_string());
        // A file that this process writes may still be open in a child of another test, and cannot
        // be run then.
        let copied = std::process::Command::new("cp").arg("/bin/sh").arg(path).status();
        assert!(copied.expect("it can be run").success());
        digest
    }

    #[tokio::test]
    async fn a_preview_names_the_state_that_leaves_no_way_back() {
        let double = Arc::new(Double::new(1));
        with_state(&double);
        let api = api(&double, Access::everybody(), None);
        let binary = shell(&double);
        // This is what the present version answers when it is asked which state it cannot read.
        let present = ["-c", r#"echo 'gear-description: {"count": "it has another type"}'"#];
        let arguments = present.map(str::to_owned).to_vec();
        keep_job(&api, binary, &present, &[("count", 2), ("seen", 2)]);
        let before = api.describer().describe(binary, &arguments).await.expect("it is known");
        {
            let mut apps = double.apps.lock().expect("not poisoned");
            (apps[0].spec.binary, apps[0].spec.arguments) = (binary.to_bytes(), arguments);
        }
        for (new, state, has_note) in [("--same", None, false), ("--wide", Some(1), true)] {
            let arguments = vec![new.to_owned()];
            let states = state.map(|it| ("count".to_owned(), vec![it])).into_iter().collect();
            let job = Description { arguments: arguments.clone(), states, ..(*before).clone() };
            api.describer().keep((binary, arguments.clone()), Arc::new(job));
            let request = UpdateRequest { arguments: Some(arguments), ..UpdateRequest::default() };
            let preview = update(State(api.clone()), Path("words".into()), Body(request)).await;
            let preview = preview.expect("it is possible to say").0;
            assert_eq!(preview.problems, [] as [&str; 0]);
            let is_it = |note: &String| note.contains("state of `count` in a way");
            assert_eq!(preview.notes.iter().any(is_it), has_note, "{new}: {preview:?}");
        }
    }

    #[tokio::test]
    async fn a_connector_of_another_kind_is_refused_while_the_app_runs() {
        let double = Arc::new(Double::new(1));
        let task =
            TaskSnapshot { partitions: vec![Partition::new("a")], ..TaskSnapshot::default() };
        let key = TaskKey { uid: "lines".into(), index: 0, parallelism: 1 };
        let tasks = [(key, task)].into();
        let record = EpochRecord { epoch: Epoch(9), tasks, ..EpochRecord::default() };
        double.write_record(AppId(1), &Record::Epoch(record));
        let api = api(&double, Access::everybody(), None);
        let digest = known_job(&api, &["--new"]);
        let reads = |uid: &str, kind: &str| {
            let connectors = [(uid.to_owned(), kind.to_owned())].into();
            Description { connectors, ..description() }
        };
        let present = Arc::new(reads("lines", "files"));
        api.describer().keep((digest, vec!["--fast".to_owned()]), present);
        double.apps.lock().expect("not poisoned")[0].spec.binary = digest.to_bytes();
        for (uid, kind, is_refused) in
            [("lines", "files", false), ("lines", "kafka", true), ("others", "kafka", false)]
        {
            let argument = format!("--{uid}-{kind}");
            api.describer().keep((digest, vec![argument.clone()]), Arc::new(reads(uid, kind)));
            let refused = try_update(&api, &argument).await;
            let says = |it: Problem| it.detail.contains("`lines` has a connector of the kind");
            assert_eq!(refused.is_err_and(says), is_refused, "{uid}, {kind}");
        }
    }

    #[tokio::test]
    async fn a_preview_names_input_that_cannot_be_read_again() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let binary = known_job(&api, &["--new"]);
        double.apps.lock().expect("not poisoned")[0].spec.binary = binary.to_bytes();
        let present = vec!["--fast".to_owned()];
        let job = Description { fleeting: vec!["lines".into()], ..description() };
        api.describer().keep((binary, present), Arc::new(job));
        let arguments = Some(vec!["--new".to_owned()]);
        let request = UpdateRequest { arguments, ..UpdateRequest::default() };
        let preview = update(State(api), Path("words".to_owned()), Body(request)).await;
        let notes = preview.expect("it is possible to say").0.notes;
        let is_it = |note: &String| note.starts_with("the connection of `lines` ends");
        assert!(notes.iter().any(is_it), "{notes:?}");
    }

    #[tokio::test]
    async fn an_app_that_has_finished_gets_no_other_version() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let binary = known_job(&api, &["--fast"]).to_string();
        let request =
            || Body(UpdateRequest { binary: Some(binary.clone()), ..UpdateRequest::default() });
        let preview = update(State(api.clone()), Path("old".to_owned()), request()).await;
        let problems = preview.expect("it is possible to say").0.problems;
        assert!(
            matches!(&problems[..], [why] if why.contains("app 2 has finished")),
            "{problems:?}"
        );
        let (state, app, key) = (State(api), Path("old".to_owned()), Idempotency(None));
        let refused = versions::update(state, app, Forwarded(false), key, request()).await;
        assert_eq!(refused.map(|it| it.0.app).map_err(|it| it.code), Err(Code::Refused));
    }

    #[tokio::test]
    async fn what_the_masters_would_refuse_is_a_problem() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let binary = known_job(&api, &["--fast"]).to_string();
        let reason = "there is no room".to_owned();
        let refused = Answer::Reply(Reply::Refused { reason: reason.clone() });
        *double.refuses.lock().expect("not poisoned") = Some(refused);
        let request = Body(UpdateRequest { binary: Some(binary), ..UpdateRequest::default() });
        let preview = update(State(api), Path("words".to_owned()), request).await;
        assert_eq!(preview.map(|it| it.0.problems), Ok(vec![reason]));
    }
}
