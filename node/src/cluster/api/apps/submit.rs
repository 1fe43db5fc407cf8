//! The endpoint that submits a job as an app.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use gear_core::cluster::master::duties::{EXECUTORS_PER_APP_MAX, lowest_inherited_term};
use gear_core::id::{AppTerm, NodeId, RequestId};
use gear_core::protocol::control::{
    AppSpec, ClientRequest, ClusterStatus, JobArguments, Reply, Resources, WorkerStatus,
};

use super::TAG;
use super::binaries::spread;
use super::forgotten::{UnknownApp, avoid_old_state, check_state, unknown_app};
use super::locality::tell_input;
use super::savepoints::{find_savepoint, note_on};
use crate::cluster::api::changes::versions::submitted;
use crate::cluster::api::http::extract::{Idempotency, Json as Body};
use crate::cluster::api::nodes::checkpoints::probe_store;
use crate::cluster::api::nodes::folders::{SinkFolder, new_folders, probe_folders};
use crate::cluster::api::{Api, Digest};
use crate::cluster::types::APP_MASTER_MEMORY;
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{SubmitRequest, Submitted};
use crate::job::process::Description;

/// The default placement of processes.
const STRATEGY_DEFAULT: &str = "spread";

/// Submits a job whose binary was uploaded before. Repeated with the same `Idempotency-Key`, it
/// returns the same app.
#[utoipa::path(post, path = "/apps", tag = TAG, request_body = SubmitRequest,
    params(("idempotency-key" = Option<String>, Header)),
    responses((status = 201, body = Submitted), (status = "default", body = Problem)))]
pub(crate) async fn submit(
    State(api): State<Api>,
    Idempotency(id): Idempotency,
    Body(request): Body<SubmitRequest>,
) -> Result<(StatusCode, Json<Submitted>), Problem> {
    start(&api, id, request, StateFolder::ByNumber).await.map(created)
}

fn created(app: Submitted) -> (StatusCode, Json<Submitted>) {
    (StatusCode::CREATED, Json(app))
}

/// Where an app that is submitted keeps its state.
pub(crate) enum StateFolder {
    /// In a new folder that has the app's number.
    ByNumber,
    /// In this new folder.
    Named(String),
    /// In that of an app that has ended, from which it continues.
    Of(Box<AppSpec>),
}

/// Submits a job that continues from the state of an app that has ended, with another binary or
/// other arguments. `app` is the number or name of that app.
#[utoipa::path(post, path = "/apps/{app}/continue", tag = TAG, request_body = SubmitRequest,
    operation_id = "continue_app",
    params(("app" = String, Path), ("idempotency-key" = Option<String>, Header)),
    responses((status = 201, body = Submitted), (status = "default", body = Problem)))]
pub(crate) async fn resume(
    State(api): State<Api>,
    Path(app): Path<String>,
    Idempotency(id): Idempotency,
    Body(request): Body<SubmitRequest>,
) -> Result<(StatusCode, Json<Submitted>), Problem> {
    if request.from.is_some() {
        let what = "an app starts from a savepoint or continues another app, but not both";
        return Err(Problem::new(Code::BadRequest, what));
    }
    let before = continued(&api, &app).await;
    if before.is_err() && api.find_submitted(id).await.is_some() {
        // This request is repeated, and the app that it has started may have the name by now. The
        // masters answer it as before.
        return start(&api, id, request, StateFolder::ByNumber).await.map(created);
    }
    start(&api, id, request, StateFolder::Of(Box::new(before?))).await.map(created)
}

/// As [`ended`], for a user who asks to continue the app. The commit log says whether the job has
/// finished also after the masters have forgotten the app.
pub(crate) async fn continued(api: &Api, name: &str) -> Result<AppSpec, Problem> {
    let spec = ended(api, name).await?;
    // If the store does not answer, the app waits for it.
    if !api.commit_log(&spec.state).await.is_ok_and(|log| log.is_finished()) {
        return Ok(spec);
    }
    let what = format!(
        "the job in `{}` has finished, so an app that continues it would read nothing, not even \
         new input: `gear-node submit` runs the job from the beginning",
        spec.state
    );
    Err(Problem::new(Code::Refused, what))
}

/// The spec of an app that has ended, as far as it is known: at least its state folder.
pub(crate) async fn ended(api: &Api, name: &str) -> Result<AppSpec, Problem> {
    let missing = match api.app(name).await {
        Ok(app) if app.outcome.is_some() => {
            check_state(api, &app).await?;
            return Ok(app.spec);
        }
        Ok(app) => {
            let (app, number) = (app.app, app.app.0);
            let what = format!("{app} has not ended: run `gear-node stop {number}` first");
            return Err(Problem::new(Code::Refused, what));
        }
        Err(problem) => problem,
    };
    // The masters forget apps that ended long ago, but the state stays.
    if missing.code != Code::NotFound {
        return Err(missing);
    }
    let Some(UnknownApp { state, log }) = unknown_app(api, name).await? else {
        return Err(missing);
    };
    let spec = AppSpec { state, ..AppSpec::default() };
    // The log takes only app masters with a higher term than it has seen. Masters that have lost
    // their data grant lower ones.
    let last = api.apps().await?.0.iter().map(|it| it.app).max().unwrap_or_default();
    if log.term >= lowest_inherited_term(last.next(), &spec).unwrap_or(AppTerm(1)) {
        let state = spec.state;
        let what = format!(
            "`{state}` belongs to an app of an earlier cluster: run `gear-node savepoint {state} \
             NAME`, and start the job with `gear-node submit --from NAME`, or with `apply`"
        );
        return Err(Problem::new(Code::Refused, what));
    }
    Ok(spec)
}

/// The app that a request asks for, and its job.
pub(crate) async fn describe(
    api: &Api,
    request: &SubmitRequest,
) -> Result<(AppSpec, Arc<Description>), Problem> {
    let digest: Digest = request.binary.parse()?;
    check(request)?;
    let description = api.describer().describe(digest, &request.arguments).await?;
    if !description.problems.is_empty() {
        return Err(Problem::new(Code::BadJob, description.problems.join("\n")));
    }
    Ok((spec(request, digest, &description, &api.cluster().await?)?, description))
}

/// An app that is about to be submitted.
struct Submission {
    digest: Digest,
    spec: AppSpec,
    description: Arc<Description>,
    /// What the user should know.
    note: String,
    /// Why the job cannot write its output.
    obstacle: Option<String>,
}

async fn prepare(
    api: &Api,
    mut request: SubmitRequest,
    state: StateFolder,
) -> Result<Submission, Problem> {
    let digest: Digest = request.binary.parse()?;
    check(&request)?;
    let mut note = String::new();
    if let Some(from) = &request.from {
        let from = find_savepoint(api.backend(), from).await?;
        note = note_on(api, &from).await?;
        request.from = Some(from);
    }
    let (mut spec, description) = describe(api, &request).await?;
    let is_new = !matches!(state, StateFolder::Of(_)) && spec.from.is_none();
    match state {
        StateFolder::ByNumber => {}
        StateFolder::Named(folder) => spec.state = folder,
        // The app that has ended may not have committed an epoch.
        StateFolder::Of(before) => (spec.state, spec.from) = (before.state, before.from),
    }
    let obstacle = if is_new && runs_here(&spec, &api.cluster().await?, api.backend().here().node) {
        api.describer().output_obstacle(digest, &request.arguments).await
    } else {
        None
    };
    Ok(Submission { digest, spec, description, note, obstacle })
}

/// Checks a submission as far as that changes nothing. The app of the answer has the number 0.
pub(crate) async fn preview(
    api: &Api,
    request: SubmitRequest,
    state: StateFolder,
) -> Result<Submitted, Problem> {
    let Submission { spec, description, note, obstacle, .. } = prepare(api, request, state).await?;
    let fits =
        |it: &WorkerStatus| may_run_on(&spec, it) && it.capacity.memory >= spec.executor.memory;
    let too_large = (!api.cluster().await?.workers.values().any(fits)).then(|| {
        let needs = "the labels, slots and memory of one executor";
        format!("`{}` would not run, because no node has {needs}: see `gear-node nodes`", spec.name)
    });
    let (apps, _) = api.apps().await?;
    let running = apps.iter().filter(|it| it.outcome.is_none()).map(|it| (it.app, &it.spec));
    match obstacle.or(spec.rivalry(&Vec::from_iter(running))).or(too_large) {
        Some(obstacle) => Err(Problem::new(Code::Refused, obstacle)),
        None => Ok(Submitted { note, ..submitted(0, &spec.name, &description) }),
    }
}

/// Submits a job.
pub(crate) async fn start(
    api: &Api,
    id: Option<RequestId>,
    request: SubmitRequest,
    state: StateFolder,
) -> Result<Submitted, Problem> {
    let Submission { digest, mut spec, description, mut note, obstacle } =
        prepare(api, request, state).await?;
    let name = spec.name.clone();
    let reply = if let Some(obstacle) = obstacle {
        api.find_submitted(id).await.ok_or_else(|| Problem::new(Code::Refused, obstacle))?
    } else {
        let about_store = make_ready(api, digest, &spec, new_folders(&description, None)).await?;
        note = [note, about_store].join("\n").trim().to_owned();
        if spec.state.is_empty() {
            let about_others = avoid_old_state(api, &mut spec).await?;
            note = [note, about_others].join("\n").trim().to_owned();
        }
        let request = ClientRequest::Submit(Box::new(spec));
        api.ask_once(id, request).await?
    };
    let Reply::Submitted { app } = reply else { return Err(Problem::of_reply(&reply)) };
    Ok(Submitted { note, ..submitted(app.0, &name, &description) })
}

/// Does what has to be done before the masters accept an app: checks the checkpoint store and
/// these folders, and gives them the binary. Meanwhile, this also looks for the app's input.
/// Returns a note for the user, or nothing.
pub(crate) async fn make_ready(
    api: &Api,
    digest: Digest,
    spec: &AppSpec,
    folders: Vec<SinkFolder>,
) -> Result<String, Problem> {
    let needed = async {
        let (note, shared) = tokio::join!(probe_store(api), probe_folders(api, spec, folders));
        let (note, ()) = (note?, shared?);
        spread(api, digest).await.map(|()| note)
    };
    let hint = async {
        tell_input(api, spec).await;
        Ok::<(), Problem>(())
    };
    tokio::try_join!(needed, hint).map(|(note, ())| note)
}

/// Whether executors of an app could run on this node, so that they would see the same files.
pub(crate) fn runs_here(spec: &AppSpec, cluster: &ClusterStatus, node: NodeId) -> bool {
    // Just after a cluster has started, the masters know no worker, and this node may become one.
    cluster.workers.is_empty()
        || cluster.workers.get(&node).is_some_and(|worker| may_run_on(spec, worker))
}

/// Whether executors of an app could run on this worker.
pub(crate) fn may_run_on(spec: &AppSpec, worker: &WorkerStatus) -> bool {
    let has = |(key, value): (&String, &String)| worker.labels.get(key) == Some(value);
    let has_room = !worker.drains && worker.capacity.slots >= spec.executor.slots;
    has_room && spec.labels.iter().all(has)
}

/// Checks a request before anything is done.
pub(crate) fn check(request: &SubmitRequest) -> Result<(), Problem> {
    let bad = |what: String| Err(Problem::new(Code::BadRequest, what));
    if request.executors == Some(0) || request.executors > Some(EXECUTORS_PER_APP_MAX) {
        return bad(format!("an app has 1 to {EXECUTORS_PER_APP_MAX} executors"));
    }
    if request.slots == Some(0) {
        return bad("an executor takes at least 1 slot".into());
    }
    if let Some(name) = &request.name {
        check_name(name)?;
    }
    if let Some(from) = &request.from {
        let is_folder = |part: &str| !part.is_empty() && part != "." && part != "..";
        if !from.split('/').all(is_folder) {
            let what = "is not a folder of the checkpoint store: take one from the list of an \
                        app's savepoints";
            return bad(format!("`{from}` {what}"));
        }
    }
    Ok(())
}

/// Checks the name of an app. It becomes part of URLs and folders, and must differ from a number.
fn check_name(name: &str) -> Result<(), Problem> {
    let fits = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let is_name = (1..=64).contains(&name.len()) && name.chars().all(fits);
    if is_name && !name.starts_with('.') && name.parse::<u64>().is_err() {
        return Ok(());
    }
    let what = "use 1 to 64 letters, digits and any of -_., not only digits, and no dot at the \
                start";
    Err(Problem::new(Code::BadRequest, format!("`{name}` cannot be the name of an app: {what}")))
}

/// The specification of the app, with defaults that fit the workers of the cluster.
fn spec(
    request: &SubmitRequest,
    digest: Digest,
    description: &Description,
    cluster: &ClusterStatus,
) -> Result<AppSpec, Problem> {
    let name = request.name.clone().unwrap_or_else(|| description.name.clone());
    check_name(&name)?;
    let workers = || cluster.workers.values().filter(|it| !it.drains && it.capacity.slots > 0);
    let slots: u64 = workers().map(|it| u64::from(it.capacity.slots)).sum();
    let each = request.slots.unwrap_or(1);
    let most = u32::try_from(slots / u64::from(each)).unwrap_or(u32::MAX).max(1);
    let has_range = JobArguments::parse(&description.arguments).range().is_some();
    if has_range && request.executors.is_some() {
        let what = "an app has a fixed number of executors or a range, but not both";
        return Err(Problem::new(Code::BadRequest, what));
    }
    let most = if has_range { u32::MAX } else { most };
    let executors = request.executors.unwrap_or_else(|| description.parallelism.clamp(1, most));
    // Each worker reserves the memory of one slot for app masters, which take no slot.
    let share = workers().map(|it| it.capacity.memory / (u64::from(it.capacity.slots) + 1));
    let share = share.min().unwrap_or(APP_MASTER_MEMORY);
    let memory = request.memory_bytes.unwrap_or_else(|| share.saturating_mul(u64::from(each)));
    Ok(AppSpec {
        name,
        binary: digest.to_bytes(),
        arguments: description.arguments.clone(),
        executors: executors.min(EXECUTORS_PER_APP_MAX),
        executor: Resources { slots: each, memory },
        app_master: Resources { slots: 0, memory: share.min(APP_MASTER_MEMORY) },
        labels: request.labels.clone(),
        strategy: request.strategy.clone().unwrap_or_else(|| STRATEGY_DEFAULT.into()),
        priority: request.priority,
        state: String::new(),
        from: request.from.clone(),
        part: None,
        targets: description.targets.clone(),
    })
}

#[cfg(test)]
mod tests {
    use gear_core::dataplane::checkpoint::{EpochRecord, Record};
    use gear_core::id::{AppId, Epoch, Incarnation, MasterTerm, NodeId};
    use gear_core::protocol::control::Address;

    use super::*;
    use crate::cluster::api::tests::double::{self, Double, api, description};
    use crate::cluster::security::Access;

    fn cluster(workers: &[(u32, u64)]) -> ClusterStatus {
        let worker = |(node, &(slots, memory)): (usize, &(u32, u64))| {
            let worker = WorkerStatus {
                incarnation: Incarnation(1),
                address: Address::default(),
                capacity: Resources { slots, memory },
                used: Resources::default(),
                labels: Default::default(),
                drains: false,
                alive: true,
                processes: Default::default(),
            };
            (NodeId(node as u64), worker)
        };
        ClusterStatus {
            stale: false,
            leader: None,
            term: MasterTerm(1),
            voters: Default::default(),
            updates: 0,
            workers: workers.iter().enumerate().map(worker).collect(),
        }
    }

    fn made(request: &SubmitRequest, workers: &[(u32, u64)]) -> AppSpec {
        let digest = Digest::from_bytes(&[7; 32]).expect("it has 32 bytes");
        spec(request, digest, &description(), &cluster(workers)).expect("it is a job")
    }

    /// The request for a job that this node knows.
    fn known_job(api: &Api) -> SubmitRequest {
        let binary = double::known_job(api, &[]).to_string();
        SubmitRequest { binary, ..SubmitRequest::default() }
    }

    #[test]
    fn an_app_fits_the_workers_unless_told_otherwise() {
        let spec = made(&SubmitRequest::default(), &[(1, 800), (2, 1_200)]);
        assert_eq!((spec.name.as_str(), spec.executors), ("job", 3));
        assert_eq!(spec.executor, Resources { slots: 1, memory: 400 });
        assert_eq!(spec.app_master, Resources { slots: 0, memory: 400 });
        assert_eq!(spec.arguments, ["--resolved"]);
        // All of it has room: the smaller worker an executor and an app master, the larger two.
        let told = SubmitRequest {
            executors: Some(9),
            slots: Some(2),
            memory_bytes: Some(5),
            name: Some("mine".into()),
            strategy: Some("pack".into()),
            ..SubmitRequest::default()
        };
        let spec = made(&told, &[(1, 800)]);
        assert_eq!(
            (spec.name.as_str(), spec.executors, spec.strategy.as_str()),
            ("mine", 9, "pack")
        );
        assert_eq!(spec.executor, Resources { slots: 2, memory: 5 });
        assert_eq!(made(&SubmitRequest::default(), &[]).executors, 1);
        assert_eq!(made(&SubmitRequest::default(), &[(64, 1 << 40)]).executors, 4);
    }

    #[tokio::test]
    async fn an_app_that_continues_another_begins_where_that_one_had_to_begin() {
        let double = Arc::new(Double::new(1));
        let savepoint = Some("app-1/savepoints/a".to_owned());
        double.apps.lock().expect("not poisoned")[1].spec.from.clone_from(&savepoint);
        double.write_log(AppId(2), Epoch(9));
        let api = api(&double, Access::everybody(), None);
        let request = known_job(&api);
        let done = resume(State(api), Path("old".into()), Idempotency(None), Body(request)).await;
        assert_eq!(done.map(|(_, submitted)| submitted.0.app), Ok(3));
        let asked = double.asked.lock().expect("not poisoned");
        let Some((_, ClientRequest::Submit(spec))) = asked.last() else { panic!("{asked:?}") };
        assert_eq!((spec.state.as_str(), &spec.from), ("app-2", &savepoint));
    }

    #[tokio::test]
    async fn masters_that_have_lost_their_data_continue_no_app_with_the_next_number() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let record = EpochRecord { term: AppTerm(1), epoch: Epoch(9), ..EpochRecord::default() };
        let log = Record::Epoch(record);
        [3, 7].into_iter().for_each(|app| double.write_record(AppId(app), &log));
        let known = async |app: &str| {
            let spec = ended(&api, app).await;
            spec.map(|it| it.state).map_err(|problem| problem.code)
        };
        // The folder would be the new app's own, so its first term would be 1 again.
        assert_eq!(known("3").await, Err(Code::Refused));
        assert_eq!(known("7").await, Ok("app-7".to_owned()), "the masters may have forgotten it");
    }

    #[tokio::test]
    async fn an_app_that_has_finished_is_not_continued_after_the_masters_have_forgotten_it() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        for (finished, expected) in [(false, Ok(())), (true, Err(Code::Refused))] {
            let record = EpochRecord { epoch: Epoch(9), finished, ..EpochRecord::default() };
            double.write_record(AppId(7), &Record::Epoch(record));
            assert_eq!(continued(&api, "7").await.map(drop).map_err(|it| it.code), expected);
        }
    }

    #[tokio::test]
    async fn a_repeated_request_finds_the_app_that_has_the_name_by_now() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let request = known_job(&api);
        let known = RequestId { client: 1, number: 1 };
        double
            .asked
            .lock()
            .expect("not poisoned")
            .push((known, ClientRequest::Submit(Box::default())));
        let ask = async |id| {
            let (api, request) = (State(api.clone()), Body(request.clone()));
            let done = resume(api, Path("words".into()), Idempotency(id), request).await;
            done.map(|(_, submitted)| submitted.0.app).map_err(|problem| problem.code)
        };
        assert_eq!(ask(None).await, Err(Code::Refused), "the app runs");
        let unknown = RequestId { client: 1, number: 2 };
        assert_eq!(ask(Some(unknown)).await, Err(Code::Refused), "it is not repeated");
        assert_eq!(ask(Some(known)).await, Ok(3));
    }

    #[tokio::test]
    async fn a_dry_run_tells_that_an_app_of_the_job_writes_to_the_table_already() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let request = known_job(&api);
        let digest: Digest = request.binary.parse().expect("it is one");
        let target = |job| gear_core::protocol::control::TargetId::of(job, "the table");
        let job = Description { targets: [target("job")].into(), ..description() };
        let job_of = |arguments: &[String]| {
            let job = Description { arguments: arguments.into(), ..job.clone() };
            api.describer().keep((digest, arguments.into()), Arc::new(job));
        };
        let ask = async |arguments: &[String]| {
            job_of(arguments);
            let request = SubmitRequest { arguments: arguments.into(), ..request.clone() };
            let Err(problem) = preview(&api, request, StateFolder::ByNumber).await else {
                return false;
            };
            assert!(problem.detail.contains("would get each record twice"), "{problem}");
            true
        };
        let run = |job| {
            double.apps.lock().expect("not poisoned")[0].spec.targets = [target(job)].into();
        };
        run("another job");
        assert!(!ask(&["--live".into()]).await);
        run("job");
        assert!(ask(&["--live".into()]).await);
        assert!(!ask(&["--write-again".into()]).await);
    }

    #[test]
    fn a_drained_node_does_not_judge_the_output() {
        let spec = made(&SubmitRequest::default(), &[(1, 800)]);
        let mut cluster = cluster(&[(1, 800)]);
        assert!(runs_here(&spec, &cluster, NodeId(0)));
        assert!(!runs_here(&spec, &cluster, NodeId(1)), "it is not a worker");
        cluster.workers.values_mut().for_each(|worker| worker.drains = true);
        assert!(!runs_here(&spec, &cluster, NodeId(0)));
        cluster.workers.clear();
        assert!(runs_here(&spec, &cluster, NodeId(0)), "no worker has registered yet");
    }

    #[test]
    fn nonsense_is_refused_before_anything_runs() {
        let is_bad = |change: fn(&mut SubmitRequest)| {
            let mut request = SubmitRequest::default();
            change(&mut request);
            check(&request).is_err()
        };
        assert!(!is_bad(|_| ()));
        assert!(is_bad(|it| it.executors = Some(0)));
        assert!(is_bad(|it| it.executors = Some(EXECUTORS_PER_APP_MAX + 1)));
        assert!(is_bad(|it| it.slots = Some(0)));
        assert!(is_bad(|it| it.name = Some("12".into())));
        assert!(is_bad(|it| it.name = Some("a/b".into())));
        assert!(is_bad(|it| it.name = Some(String::new())));
        assert!(is_bad(|it| it.from = Some("../../etc".into())));
        assert!(!is_bad(|it| it.from = Some("app-1/savepoints/a".into())));
    }
}
