//! Endpoints that say what a change of an app would do, without doing it.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::{Path, State};
use futures_util::StreamExt as _;
use gear_core::checkpoint::history::History;
use gear_core::checkpoint::recovery::{LeftBehind, left_behind};
use gear_core::control::{AppOutcome, AppStatus, Request};
use gear_core::dag::{Graph, Kind, diff};
use gear_core::flow::state::{SNAPSHOT_HEADER, SNAPSHOT_VERSION_SINCE, has_newest_format};
use object_store::{GetOptions, ObjectStore};

use super::pause::Replaced;
use super::rollback::kept;
use super::versions::{DROP_STATE, Version};
use crate::cluster::api::apps::TAG;
use crate::cluster::api::http::errors::{Code, Problem};
use crate::cluster::api::http::extract::Json as Body;
use crate::cluster::api::types::{
    ChangePreview, Dag, RollbackRequest, SavedState, ScaleRequest, UpdateRequest,
};
use crate::cluster::api::{Api, Digest};
use crate::job::process::Description;

/// How many objects of the state are looked at together: a cloud's store takes a while for each.
const OBJECTS_AT_ONCE: usize = 8;
/// A version with the same graph may still have other code or arguments.
const SAME_GRAPH: &str = "the graph stays the same; Gear cannot compare what operators do";
/// Why a binary cannot go on with a state, and what to do.
const LONG_LISTS: &str = "this binary was built with an earlier version of Gear, and cannot read \
    long lists to which the present version has added. Build the program with the present version, \
    or start this binary from a savepoint that it has made itself";

/// What an app would do with another version.
#[utoipa::path(post, path = "/apps/{app}/update/preview", tag = TAG, request_body = UpdateRequest,
    params(("app" = String, Path)), operation_id = "preview_update",
    responses((status = 200, body = ChangePreview), (status = "default", body = Problem)))]
pub(crate) async fn update(
    State(api): State<Api>,
    Path(app): Path<String>,
    Body(request): Body<UpdateRequest>,
) -> Result<Json<ChangePreview>, Problem> {
    let app = api.as_scaled(api.app(&app).await?).await?;
    let version = api.updated(&app, request).await;
    api.preview(&app, version, false).await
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
    let app = api.as_scaled(api.app(&app).await?).await?;
    let version = api.scaled(&app, &request).await;
    let stays = match &version {
        Ok(version) => api.can_stay(&app, &request, version).await?.is_some(),
        Err(_) => false,
    };
    api.preview(&app, version, stays).await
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
    let kept = match kept(&name, &app, &all, request.to) {
        Ok(kept) => kept,
        Err(problem) => return api.preview(&app, Err(problem), false).await,
    };
    if let Some(old) = kept {
        let notes = vec![format!(
            "{} has not started yet: it is called off, and {} keeps running",
            app.app, old.app
        )];
        let (app, name) = (app.app.0, app.name);
        return Ok(Json(ChangePreview { app, name, notes, ..ChangePreview::default() }));
    }
    let app = api.as_scaled(app).await?;
    api.preview(&app, Version::earlier(&app, &all, request), false).await
}

impl ChangePreview {
    /// Adds the reason for which the change would be refused.
    ///
    /// # Errors
    /// If the problem does not belong to the change.
    fn refuse(&mut self, problem: Problem) -> Result<(), Problem> {
        if !matches!(problem.code, Code::Refused | Code::BadJob | Code::BadBinary) {
            return Err(problem);
        }
        self.problems.push(problem.detail);
        Ok(())
    }

    /// Compares the jobs of both versions.
    fn compare(&mut self, old: Option<&Graph>, new: Option<&Graph>) {
        let Some((old, new)) = old.zip(new) else {
            let what = "the differences between the jobs are not known: one of the binaries is \
                        missing, or was built with an earlier version of Gear";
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

    /// Compares what the last epoch holds with the new job. `drops` is true if that may go.
    fn inherit(&mut self, uid: &str, left: LeftBehind, new: Option<&Graph>, drops: bool) {
        let LeftBehind { state, partitions, output } = left;
        let kept = new.is_none_or(|graph| graph.find(uid).is_some());
        let (processor, partitions) = (uid.to_owned(), partitions as u64);
        self.state.push(SavedState { processor, bytes: state, partitions, kept });
        if kept {
            return;
        }
        let what = match (partitions, output) {
            (0, false) => "state",
            (0, true) => "output that is not visible yet",
            _ => "the positions of a source",
        };
        if drops {
            self.notes.push(format!("the new version discards {what} of `{uid}`"));
        } else {
            self.problems.push(format!(
                "the new version has no `{uid}`, which holds {what}: keep its name, or add the \
                 argument {DROP_STATE} to discard what it holds"
            ));
        }
    }
}

/// Says why an operator cannot read its state. The job gives the reason as it would in one process,
/// where the user can start over. On a cluster, the user can drop the state of this operator alone.
fn misfit(uid: &str, reason: &str) -> String {
    let reason = reason.strip_prefix(&format!("{uid}: ")).unwrap_or(reason);
    let drops = format!("give the operator another name, and add the argument {DROP_STATE}");
    format!("`{uid}` cannot go on with its state: {}", reason.replace("start with --fresh", &drops))
}

/// True if the store has this object of a state, and only recent builds can read it.
async fn is_recent(store: &dyn ObjectStore, name: String) -> bool {
    let options = GetOptions::new().with_range(Some(0..SNAPSHOT_HEADER as u64));
    let Ok(object) = store.get_opts(&name.into(), options).await else { return false };
    object.bytes().await.is_ok_and(|header| has_newest_format(&header))
}

impl Api {
    async fn preview(
        &self,
        app: &AppStatus,
        version: Result<Version, Problem>,
        stays: bool,
    ) -> Result<Json<ChangePreview>, Problem> {
        let (id, name) = (app.app, app.name.clone());
        let mut preview = ChangePreview { app: id.0, name, stays, ..ChangePreview::default() };
        if let Err(problem) = self.foresee(app, version, &mut preview).await {
            preview.refuse(problem)?;
        }
        Ok(Json(preview))
    }

    /// Adds everything that is known before the change.
    ///
    /// # Errors
    /// Why it is not possible.
    async fn foresee(
        &self,
        app: &AppStatus,
        version: Result<Version, Problem>,
        preview: &mut ChangePreview,
    ) -> Result<(), Problem> {
        let version = version?;
        let (description, spec) = self.prepare(app, &version).await?;
        let before = self.describe_app(app).await.ok();
        let old = before.as_ref().and_then(|it| it.graph.as_ref());
        preview.compare(old, description.graph.as_ref());
        preview.dag = Some(Dag::new(&description));
        preview.notes.extend(Some(version.note(app)).filter(|note| !note.is_empty()));
        self.find_saved(app, &version, &description, preview).await?;
        if let Some(before) = before.as_deref().filter(|_| preview.problems.is_empty()) {
            preview.notes.extend(self.find_no_return(app, before, &description).await);
        }
        if preview.stays {
            let what = "only the changed operators and those that streams connect to them pause; \
                        no process restarts";
            preview.notes.push(what.into());
            let bytes = Replaced::Scaled.bytes(&preview.state, before.as_deref(), &description);
            preview.notes.push(self.expect_pause(app, bytes).await);
            return Ok(());
        }
        let restarts = |source: &&String| {
            let part = version.part.as_ref();
            app.outcome.is_none() && part.is_none_or(|part| part.processors.contains(*source))
        };
        let lost = before.iter().flat_map(|it| &it.fleeting).filter(restarts);
        preview.notes.extend(lost.map(|source| {
            format!(
                "the connection of `{source}` ends, and what has come through it and was not \
                 processed by then is lost, because it cannot be read again"
            )
        }));
        let replaced = match version.part.as_ref().zip(description.graph.as_ref()) {
            Some((part, new)) => {
                preview.notes.extend(part.notes(new));
                Some(Replaced::Part(part))
            }
            None if app.outcome.is_none() => {
                Some(self.expect_restart(&spec, &mut preview.notes).await)
            }
            None => None,
        };
        if let Some(replaced) = replaced {
            let bytes = replaced.bytes(&preview.state, before.as_deref(), &description);
            preview.notes.push(self.expect_pause(app, bytes).await);
        }
        let request = Request::Update { app: app.app, spec: Box::new(spec), only_check: true };
        self.execute(request).await
    }

    /// Says which state the present version cannot read any more when the new one has saved it.
    async fn find_no_return(
        &self,
        app: &AppStatus,
        before: &Description,
        new: &Description,
    ) -> Option<String> {
        let binary = Digest::from_bytes(&app.spec.binary)?;
        let changed = self.misfits(binary, before, new).await;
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

    /// Refuses a version that could not go on with what the last committed epoch of the app holds.
    pub(super) async fn check_saved(
        &self,
        app: &AppStatus,
        version: &Version,
        new: &Description,
    ) -> Result<(), Problem> {
        let mut preview = ChangePreview::default();
        self.find_saved(app, version, new, &mut preview).await?;
        let problems = preview.problems.join("\n");
        if problems.is_empty() { Ok(()) } else { Err(Problem::new(Code::Refused, problems)) }
    }

    /// Adds what the last committed epoch of an app holds, and what the new version does with it.
    async fn find_saved(
        &self,
        app: &AppStatus,
        version: &Version,
        new: &Description,
        preview: &mut ChangePreview,
    ) -> Result<(), Problem> {
        if app.outcome == Some(AppOutcome::Finished) {
            preview.problems.push(format!(
                "{} has finished, so another version would have nothing to do: `gear-node submit` \
                 runs the job from the beginning",
                app.app
            ));
            return Ok(());
        }
        let log = self.commit_log(&app.spec.state).await?;
        let Some((_, record)) = log.epochs.last() else {
            self.check_state(app).await?;
            let what = "the app has not committed an epoch, so the new version begins where this \
                        one began";
            preview.notes.push(what.into());
            return Ok(());
        };
        // An app that runs is stopped first, and all output is visible after a stop.
        let ended_early =
            matches!(app.outcome, Some(AppOutcome::Killed | AppOutcome::Failed { .. }));
        let visible = record.sinks_committed.max(log.closed.unwrap_or_default());
        let is_visible = !ended_early || visible >= record.epoch;
        let mut own = new.arguments.iter().take_while(|it| *it != "--");
        let drops = own.any(|it| it == DROP_STATE);
        for (uid, left) in left_behind(record, is_visible) {
            preview.inherit(uid, left, new.graph.as_ref(), drops);
        }
        for uid in self.unreadable(&app.spec.state, &log, new).await {
            if preview.state.iter().any(|saved| saved.processor == uid && saved.kept) {
                preview.problems.push(format!("`{uid}` cannot go on with its state: {LONG_LISTS}"));
            }
        }
        let Ok(before) = self.describe_app(app).await else { return Ok(()) };
        for (uid, reason) in self.misfits(version.digest, new, &before).await {
            if preview.state.iter().any(|saved| saved.processor == uid && saved.bytes > 0) {
                preview.problems.push(misfit(&uid, &reason));
            }
        }
        for (uid, was) in &before.connectors {
            let has_saved = record.tasks.iter().any(|(key, task)| {
                key.uid == *uid && !(task.partitions.is_empty() && task.pending.is_empty())
            });
            if let Some(is) = new.connectors.get(uid).filter(|is| has_saved && *is != was) {
                preview.problems.push(format!(
                    "`{uid}` has a connector of the kind `{is}`, which cannot go on with what the \
                     one of the kind `{was}` has saved: give it another name"
                ));
            }
        }
        Ok(())
    }

    /// The processors whose state is in a format that a job's binary does not read.
    async fn unreadable(&self, state: &str, log: &History, job: &Description) -> BTreeSet<String> {
        if job.wire.highest >= SNAPSHOT_VERSION_SINCE {
            return BTreeSet::new();
        }
        // The first object of a chain has the earlier format. The last epoch may have just begun a
        // chain, and the next one goes on as the epochs before it.
        let tasks = log.epochs.iter().flat_map(|(_, record)| &record.tasks);
        let later = tasks.flat_map(|(key, task)| {
            let objects = task.chain.iter().skip(1);
            objects.map(move |object| (key.uid.clone(), object.name.clone()))
        });
        let later: BTreeSet<(String, String)> = later.collect();
        let store = self.backend().checkpoints().app(state);
        let store = &*store;
        let look = |(uid, name): (String, String)| async move {
            is_recent(store, name).await.then_some(uid)
        };
        let looked = futures_util::stream::iter(later.into_iter().map(look));
        let found = looked.buffer_unordered(OBJECTS_AT_ONCE);
        found.filter_map(|uid| async move { uid }).collect().await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::api::sink::ObjectRef;
    use gear_core::checkpoint::record::TaskKey;
    use gear_core::checkpoint::{EpochRecord, Record};
    use gear_core::control::Reply;
    use gear_core::effect::{StoreReply, StoreRequest};
    use gear_core::host::process::Answer;
    use gear_core::id::{AppId, Epoch};
    use gear_core::link::handshake::Versions;
    use gear_core::message::{Partition, TaskSnapshot};

    use super::*;
    use crate::cluster::api::changes::versions;
    use crate::cluster::api::http::extract::{Forwarded, Idempotency};
    use crate::cluster::api::tests::double::{Double, api, description, keep_job, known_job};
    use crate::cluster::security::Access;
    use crate::job::drivers::store::perform;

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
        let is_check =
            |request: &Request| matches!(request, Request::Update { only_check: true, .. });
        assert!(asked.iter().all(|(_, request)| is_check(request)), "{asked:?}");
        let app = double.apps.lock().expect("not poisoned")[0].clone();
        let arguments = Some(vec!["--new".to_owned()]);
        let version =
            Version::updated(&app, UpdateRequest { arguments, ..UpdateRequest::default() });
        let version = version.expect("the app has a binary");
        let (new, _) = api.prepare(&app, &version).await.expect("the job is known");
        let refused = api.check_saved(&app, &version, &new).await;
        assert_eq!(refused.map_err(|problem| problem.code), Err(Code::Refused));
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
        // This is what the present version answers to the question which state it cannot read.
        let present = ["-c", r#"echo 'gear-misfits: {"count": "it has another type"}'"#];
        let arguments = present.map(str::to_owned).to_vec();
        keep_job(&api, binary, &present, &[("count", 2), ("seen", 2)]);
        let before = api.describe(binary, &arguments).await.expect("it is known");
        {
            let mut apps = double.apps.lock().expect("not poisoned");
            (apps[0].spec.binary, apps[0].spec.arguments) = (binary.to_bytes(), arguments);
        }
        for (new, state, has_note) in [("--same", None, false), ("--wide", Some(1), true)] {
            let arguments = vec![new.to_owned()];
            let states = state.map(|it| ("count".to_owned(), vec![it])).into_iter().collect();
            let job = Description { arguments: arguments.clone(), states, ..(*before).clone() };
            api.0.describer.keep((binary, arguments.clone()), Arc::new(job));
            let request = UpdateRequest { arguments: Some(arguments), ..UpdateRequest::default() };
            let preview = update(State(api.clone()), Path("words".into()), Body(request)).await;
            let preview = preview.expect("it is possible to say").0;
            assert_eq!(preview.problems, [] as [&str; 0]);
            let is_it = |note: &String| note.contains("state of `count` in a way");
            assert_eq!(preview.notes.iter().any(is_it), has_note, "{new}: {preview:?}");
        }
    }

    #[tokio::test]
    async fn a_binary_that_cannot_read_the_state_is_refused_while_the_app_runs() {
        let double = Arc::new(Double::new(1));
        let object = |name: &str| ObjectRef { name: name.into(), len: 6, crc: 1 };
        let chain = [object("state/whole"), object("state/added")].into();
        let key = TaskKey { uid: "count".into(), index: 0, parallelism: 1 };
        let tasks = [(key, TaskSnapshot { chain, ..TaskSnapshot::default() })].into();
        let record = EpochRecord { epoch: Epoch(9), tasks, ..EpochRecord::default() };
        double.write_record(AppId(1), &Record::Epoch(record));
        let api = api(&double, Access::everybody(), None);
        let digest = known_job(&api, &["--fast"]);
        double.apps.lock().expect("not poisoned")[0].spec.binary = digest.to_bytes();
        let app = double.apps.lock().expect("not poisoned")[0].clone();
        let store = api.backend().checkpoints().app(&app.spec.state);
        let version = Version { digest, arguments: Vec::new(), executors: 1, part: None };
        for (format, highest, is_refused) in
            [(1, 2, false), (2, 2, true), (2, SNAPSHOT_VERSION_SINCE, false)]
        {
            let bytes = [&b"GSNP"[..], &[format, 0]].concat().into();
            let put = StoreRequest::Put { name: "state/added".into(), bytes };
            assert_eq!(perform(&*store, put).await, StoreReply::Done);
            let new = Description { wire: Versions { lowest: 2, highest }, ..description() };
            let refused = api.check_saved(&app, &version, &new).await.map_err(|it| it.detail);
            let says = |text: String| text.contains("`count`") && text.contains("earlier version");
            assert_eq!(refused.is_err_and(says), is_refused, "format {format}, {highest}");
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
        api.0.describer.keep((digest, vec!["--fast".to_owned()]), present);
        double.apps.lock().expect("not poisoned")[0].spec.binary = digest.to_bytes();
        let app = double.apps.lock().expect("not poisoned")[0].clone();
        let version = Version { digest, arguments: Vec::new(), executors: 1, part: None };
        for (uid, kind, is_refused) in
            [("lines", "files", false), ("lines", "kafka", true), ("others", "kafka", false)]
        {
            let refused = api.check_saved(&app, &version, &reads(uid, kind)).await;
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
        api.0.describer.keep((binary, present), Arc::new(job));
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
