//! Endpoints for the versions of an app: another binary, other arguments or another parallelism
//! continue from its state.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use gear_core::control::{AppSpec, AppStatus, Reply, Request};
use gear_core::dag::Graph;
use gear_core::dag::scale::find;
use gear_core::id::RequestId;

use super::part::NewPart;
use super::rollback::{earlier, of_app};
use crate::cluster::api::apps::TAG;
use crate::cluster::api::http::errors::{Code, Problem};
use crate::cluster::api::http::extract::{Forwarded, Idempotency, Json as Body};
use crate::cluster::api::types::{
    RollbackRequest, ScaleRequest, Submitted, UpdateRequest, VersionInfo,
};
use crate::cluster::api::{Api, Digest};
use crate::job::process::Description;

/// The options of a job that set its parallelism: of all processors, and of single ones.
const PARALLELISM: [&str; 2] = ["--parallelism", "--parallelism-of"];

/// The option with which a job continues without the state of operators that it no longer has.
pub(crate) const DROP_STATE: &str = "--drop-state";
/// Options with which a job may lose something. They count for one change only.
const CONSENTS: [&str; 2] = [DROP_STATE, "--fall-back"];

/// A version of an app that is to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) digest: Digest,
    pub(crate) arguments: Vec<String>,
    pub(crate) executors: u32,
    /// None if it replaces the whole app.
    pub(crate) part: Option<NewPart>,
}

impl Version {
    /// The present version of an app.
    fn of(app: &AppStatus) -> Result<Self, Problem> {
        let AppSpec { binary, arguments, executors, .. } = app.spec.whole();
        let digest = Digest::from_bytes(&binary).ok_or_else(|| {
            Problem::not_found(format!("the masters do not know the binary of {}", app.app))
        })?;
        Ok(Self { digest, arguments: without_consents(&arguments), executors, part: None })
    }

    /// The version with another binary or other arguments.
    pub(super) fn updated(app: &AppStatus, request: UpdateRequest) -> Result<Self, Problem> {
        if request.binary.is_none() && request.arguments.is_none() {
            let what = "an update needs another binary or other arguments; `gear-node restart` \
                        runs the same version again";
            return Err(Problem::new(Code::BadRequest, what));
        }
        let mut version = Self::of(app)?;
        if let Some(binary) = request.binary {
            version.digest = binary.parse()?;
        }
        if let Some(new) = request.arguments {
            // By default a job has as many tasks as the machine has cores that describes it. This
            // may be another machine now.
            let (mut options, _) = split(&version.arguments);
            let (given, _) = split(&new);
            let is_for_all = |option: &String| option.starts_with("--parallelism=");
            if !given.is_empty() {
                let keeps = !given.iter().any(is_for_all);
                options.retain(|option| keeps && is_for_all(option));
            }
            version.arguments = [options, new].concat();
        }
        Ok(version)
    }

    /// An earlier version.
    pub(crate) fn earlier(
        app: &AppStatus,
        all: &[AppStatus],
        request: RollbackRequest,
    ) -> Result<Self, Problem> {
        let VersionInfo { binary, arguments, executors, .. } = earlier(app, all, request.to)?;
        Ok(Self { digest: binary.parse()?, arguments, executors, part: None })
    }

    /// What the user should know if nothing differs from the present version of an app; empty if
    /// something does.
    pub(crate) fn note(&self, app: &AppStatus) -> String {
        if !Self::of(app).is_ok_and(|before| before == *self) {
            return String::new();
        }
        format!(
            "the program and its arguments are the same as in {}: if you have changed the program, \
             build it first",
            app.app
        )
    }
}

/// The arguments that the next version of a job takes over.
pub(super) fn without_consents(arguments: &[String]) -> Vec<String> {
    let end = arguments.iter().position(|it| it == "--").unwrap_or(arguments.len());
    let (options, others) = arguments.split_at(end);
    let options = options.iter().filter(|it| !CONSENTS.contains(&it.as_str()));
    options.chain(others).cloned().collect()
}

/// The options that set a job's parallelism, each as one argument, and its other arguments.
fn split(arguments: &[String]) -> (Vec<String>, Vec<String>) {
    let (mut options, mut others) = (Vec::new(), Vec::new());
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        let (name, value) = match argument.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (argument.as_str(), None),
        };
        if PARALLELISM.contains(&name) {
            let value = value.or_else(|| rest.next().map(String::as_str));
            options.extend(value.map(|value| format!("{name}={value}")));
            continue;
        }
        others.push(argument.clone());
        if argument == "--" {
            others.extend(rest.by_ref().cloned());
        }
    }
    (options, others)
}

/// The arguments with another parallelism of these processors.
pub(super) fn with_parallelism(arguments: &[String], of: &BTreeMap<String, u32>) -> Vec<String> {
    let [_, single] = PARALLELISM;
    let (mut options, others) = split(arguments);
    options.retain(|option| {
        let value = option.strip_prefix(single).and_then(|it| it.strip_prefix('='));
        let name = value.filter(|it| !it.contains(',')).and_then(|it| it.split_once('='));
        name.is_none_or(|(name, _)| !of.contains_key(name))
    });
    // If several options name the same processor, the last one counts.
    options.extend(of.iter().map(|(name, tasks)| format!("{single}={name}={tasks}")));
    [options, others].concat()
}

/// Checks that each processor has the number of tasks that was asked for. Some share tasks, so they
/// cannot have different ones.
fn check_tasks(graph: &Graph, asked: &BTreeMap<String, u32>) -> Result<(), Problem> {
    for (name, tasks) in asked {
        let id =
            find(graph, name).map_err(|error| Problem::new(Code::BadJob, error.to_string()))?;
        let has = graph.processor(id).map_or(0, |processor| processor.parallelism);
        if has != *tasks {
            let what = format!(
                "`{name}` cannot have {tasks} tasks, because it needs as many as another operator \
                 that gets {has}: ask for the same number"
            );
            return Err(Problem::new(Code::Refused, what));
        }
    }
    Ok(())
}

/// The answer about an app that runs this job from now on.
pub(crate) fn submitted(app: u64, name: &str, job: &Description) -> Submitted {
    Submitted {
        app,
        name: name.into(),
        arguments: job.arguments.clone(),
        graph: job.text.clone(),
        output: job.output.clone(),
        note: String::new(),
    }
}

impl Api {
    /// The version with another binary or other arguments. It replaces only a part of the app if
    /// the request names one. If the app has ended, all of it has to start in any case.
    pub(super) async fn updated(
        &self,
        app: &AppStatus,
        request: UpdateRequest,
    ) -> Result<Version, Problem> {
        let only = request.only.clone();
        let given = request.arguments.as_ref().map_or(0, Vec::len);
        let version = self.without_gone(Version::updated(app, request)?, given).await?;
        if only.is_empty() || app.outcome.is_some() {
            return Ok(version);
        }
        self.in_part(app, version, &only).await
    }

    /// The version without the numbers of tasks of operators that it no longer has. They are among
    /// the arguments of the version before it, where `scale` has put them, and the job would refuse
    /// them. The last arguments, as many as `given`, are those of the user.
    async fn without_gone(&self, version: Version, given: usize) -> Result<Version, Problem> {
        let [_, single] = PARALLELISM;
        let (before, new) = version.arguments.split_at(version.arguments.len() - given);
        let (options, others) = split(before);
        let is_single = |option: &String| option.starts_with(single);
        let (singles, all): (Vec<String>, Vec<String>) = options.into_iter().partition(is_single);
        if singles.is_empty() {
            return Ok(version);
        }
        let bare = [&all[..], &others[..], new].concat();
        let job = self.describe(version.digest, &bare).await?;
        let Some(graph) = &job.graph else { return Ok(version) };
        let is_there = |wish: &str| {
            let name = wish.split_once('=').map(|(name, _)| name);
            name.is_some_and(|name| find(graph, name).is_ok())
        };
        let fits = |option: &String| {
            let wishes = option.split_once('=').map(|(_, wishes)| wishes);
            wishes.is_some_and(|wishes| wishes.split(',').all(is_there))
        };
        let (kept, gone): (Vec<String>, Vec<String>) = singles.into_iter().partition(fits);
        if gone.is_empty() {
            return Ok(version);
        }
        let arguments = [&all[..], &kept[..], &others[..], new].concat();
        Ok(Version { arguments, ..version })
    }

    /// The present version of an app with another parallelism.
    pub(super) async fn scaled(
        &self,
        app: &AppStatus,
        request: &ScaleRequest,
    ) -> Result<Version, Problem> {
        let ScaleRequest { parallelism, executors } = request;
        if parallelism.is_empty() && executors.is_none() {
            let what = "give an operator and its number of tasks, such as count=8, or a number of \
                        executors";
            return Err(Problem::new(Code::BadRequest, what));
        }
        let before = Version::of(app)?;
        let version = Version {
            digest: before.digest,
            arguments: with_parallelism(&before.arguments, parallelism),
            executors: executors.unwrap_or(before.executors),
            part: None,
        };
        let old = self.describe(before.digest, &before.arguments).await?;
        let new = self.describe(version.digest, &version.arguments).await;
        let new = new.map_err(|mut problem| {
            let [_, single] = PARALLELISM;
            if problem.detail.contains(&format!("unexpected argument '{single}'")) {
                problem.detail = "the job was built with a version of Gear that cannot set the \
                                  parallelism of an operator: build it again, and update the app"
                    .into();
            }
            problem
        })?;
        if let Some(graph) = &new.graph {
            check_tasks(graph, parallelism)?;
        }
        if old.graph == new.graph && version.executors == before.executors {
            let what = format!("{} has this parallelism already", app.app);
            return Err(Problem::new(Code::Refused, what));
        }
        Ok(version)
    }

    /// The job of a version, and what the masters need to run it.
    pub(crate) async fn prepare(
        &self,
        app: &AppStatus,
        version: &Version,
    ) -> Result<(Arc<Description>, AppSpec), Problem> {
        let description = self.describe(version.digest, &version.arguments).await?;
        if !description.problems.is_empty() {
            return Err(Problem::new(Code::BadJob, description.problems.join("\n")));
        }
        // The state belongs to the name of the job. If the old binary is gone, the new version
        // finds this out.
        if let Ok(before) = self.describe_app(app).await
            && before.name != description.name
        {
            let what = format!(
                "the binary contains the job `{}`, and the state of {} belongs to the job `{}`: \
                 give the job its old name, or submit it as another app",
                description.name, app.app, before.name
            );
            return Err(Problem::new(Code::Refused, what));
        }
        let mut spec = AppSpec {
            binary: version.digest.to_bytes(),
            arguments: description.arguments.clone(),
            executors: version.executors,
            ..app.spec.clone()
        };
        if let Some(NewPart { processors, more }) = &version.part {
            spec = spec.in_part(processors.clone(), *more);
        }
        Ok((description, spec))
    }

    /// Replaces an app by another version.
    pub(crate) async fn replace(
        &self,
        id: Option<RequestId>,
        app: &AppStatus,
        version: &Version,
        forwarded: Forwarded,
    ) -> Result<Json<Submitted>, Problem> {
        let (description, spec) = self.prepare(app, version).await?;
        if let Err(problem) = self.check_saved(app, version, &description).await {
            return self.repeated(id, app, problem).await;
        }
        self.make_ready(version.digest, &spec).await?;
        // A repeated request may mean the version that it has started, which need not run yet. The
        // masters are asked only then: a late answer would count as that to the update.
        if version.part.is_some()
            && let Err(problem) = self.leave_executors(app, forwarded).await
            && self.find_submitted(id).await.is_none()
        {
            return Err(problem);
        }
        let request = Request::Update { app: app.app, spec: Box::new(spec), only_check: false };
        let reply = self.ask_once(id, request).await?;
        let Reply::Submitted { app: new } = reply else { return Err(Problem::of_reply(&reply)) };
        // If the request is repeated, the name can mean the version that it has started.
        let note = if new == app.app { String::new() } else { version.note(app) };
        Ok(Json(Submitted { note, ..submitted(new.0, &app.name, &description) }))
    }

    /// The answer to a request that seems to be wrong. If it is repeated, the version that it has
    /// started may have the name by now.
    pub(crate) async fn repeated(
        &self,
        id: Option<RequestId>,
        app: &AppStatus,
        problem: Problem,
    ) -> Result<Json<Submitted>, Problem> {
        match self.find_submitted(id).await {
            Some(Reply::Submitted { app: new }) => {
                let (app, name) = (new.0, app.name.clone());
                Ok(Json(Submitted { app, name, ..Submitted::default() }))
            }
            _ => Err(problem),
        }
    }
}

/// Lists the versions of an app, the oldest first.
#[utoipa::path(get, path = "/apps/{app}/versions", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = Vec<VersionInfo>), (status = "default", body = Problem)))]
pub(crate) async fn versions(
    State(api): State<Api>,
    Path(app): Path<String>,
) -> Result<Json<Vec<VersionInfo>>, Problem> {
    let app = api.shown_as_scaled(api.app(&app).await?).await;
    let (all, _) = api.apps().await?;
    Ok(Json(of_app(&app, &all)))
}

/// Replaces an app by another version, which continues from its last epoch under a new number. If
/// the new version fails before it has committed an epoch, the last one that worked runs again.
/// With `only`, the executors of a running app and some of their tasks run on.
#[utoipa::path(post, path = "/apps/{app}/update", tag = TAG, request_body = UpdateRequest,
    params(("app" = String, Path), ("idempotency-key" = Option<String>, Header)),
    responses((status = 200, body = Submitted), (status = "default", body = Problem)))]
pub(crate) async fn update(
    State(api): State<Api>,
    Path(app): Path<String>,
    forwarded: Forwarded,
    Idempotency(id): Idempotency,
    Body(request): Body<UpdateRequest>,
) -> Result<Json<Submitted>, Problem> {
    let app = api.as_scaled(api.app(&app).await?).await?;
    match api.updated(&app, request).await {
        Ok(version) => api.replace(id, &app, &version, forwarded).await,
        Err(problem) => api.repeated(id, &app, problem).await,
    }
}

/// Gives an app another parallelism. A running app keeps its number and its processes, and only
/// some of its tasks are replaced, if nothing but numbers of tasks changes. Otherwise another
/// version replaces it.
#[utoipa::path(post, path = "/apps/{app}/scale", tag = TAG, request_body = ScaleRequest,
    params(("app" = String, Path), ("idempotency-key" = Option<String>, Header)),
    responses((status = 200, body = Submitted), (status = "default", body = Problem)))]
pub(crate) async fn scale(
    State(api): State<Api>,
    Path(app): Path<String>,
    forwarded: Forwarded,
    Idempotency(id): Idempotency,
    Body(request): Body<ScaleRequest>,
) -> Result<Json<Submitted>, Problem> {
    let app = api.as_scaled(api.app(&app).await?).await?;
    let version = match api.scaled(&app, &request).await {
        Ok(version) => version,
        Err(problem) => return api.repeated(id, &app, problem).await,
    };
    match api.scale_running(&app, &request, &version, forwarded).await? {
        Some(scaled) => Ok(Json(scaled)),
        None => api.replace(id, &app, &version, forwarded).await,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::control::AppOutcome;
    use gear_core::id::{AppId, Epoch, NodeId};

    use super::*;
    use crate::cluster::api::changes::rollback::rollback;
    use crate::cluster::api::tests::double::{self, Double, api, keep_job, known_job, running};
    use crate::cluster::security::Access;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn the_parallelism_is_found_among_the_arguments() {
        let all = words("--out x --parallelism 4 --parallelism-of=a=2 -- --parallelism=9");
        let (options, others) = split(&all);
        assert_eq!(options, ["--parallelism=4", "--parallelism-of=a=2"]);
        assert_eq!(others, words("--out x -- --parallelism=9"));
        let before = words("in --parallelism-of count=4 --parallelism-of=parse=2");
        let after = with_parallelism(&before, &[("count".to_owned(), 8)].into());
        assert_eq!(after, words("--parallelism-of=parse=2 --parallelism-of=count=8 in"));
    }

    #[test]
    fn new_arguments_keep_the_parallelism_unless_they_set_it() {
        let mut app = running(NodeId(1));
        app.spec.arguments = words("--parallelism=4 --parallelism-of=b=3 --fast");
        let update = |arguments| {
            let request =
                UpdateRequest { arguments: Some(words(arguments)), ..UpdateRequest::default() };
            Version::updated(&app, request).expect("the app has a binary").arguments
        };
        assert_eq!(update("--slow"), words("--parallelism=4 --parallelism-of=b=3 --slow"));
        let single = "--parallelism-of a=2";
        assert_eq!(update(single), words("--parallelism=4 --parallelism-of a=2"));
        assert_eq!(update("--parallelism 2"), words("--parallelism 2"));
    }

    #[tokio::test]
    async fn the_number_of_tasks_of_an_operator_goes_with_the_operator() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let mut app = running(NodeId(1));
        app.spec.arguments = words("--parallelism-of=rank=3 --parallelism-of=count=4 --fast");
        let binary = known_job(&api, &[]);
        let update = async |arguments: Option<&str>| {
            let (binary, arguments) = (Some(binary.to_string()), arguments.map(words));
            let request = UpdateRequest { binary, arguments, ..UpdateRequest::default() };
            api.updated(&app, request).await.map(|it| it.arguments)
        };
        for (given, all) in [(None, "--fast"), (Some("--new"), "--new")] {
            keep_job(&api, binary, &[all], &[("count", 2)]);
            let kept = words(&format!("--parallelism-of=count=4 {all}"));
            assert_eq!(update(given).await, Ok(kept), "the job has no `rank` any more");
        }
    }

    #[tokio::test]
    async fn a_program_that_was_not_built_again_is_told() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let binary = known_job(&api, &["--fast"]);
        let ask = async || {
            let app = Path("words".to_owned());
            let (state, no, key) = (State(api.clone()), Forwarded(false), Idempotency(None));
            let new = Some(binary.to_string());
            let request = Body(UpdateRequest { binary: new, ..UpdateRequest::default() });
            update(state, app, no, key, request).await.expect("it is accepted").0.note
        };
        assert_eq!(ask().await, "");
        double.apps.lock().expect("not poisoned")[0].spec.binary = binary.to_bytes();
        let note = ask().await;
        assert!(note.contains("the same as in app 1: if you"), "{note}");
        // If its answer was lost, the client repeats the request when the new version has the name.
        double.apps.lock().expect("not poisoned")[0].app = AppId(3);
        assert_eq!(ask().await, "");
    }

    #[test]
    fn the_next_version_needs_a_consent_of_its_own_to_lose_state() {
        let mut apps = double::versions(&[(1, 5), (2, 7)]);
        apps[0].spec.arguments = words("--fast --drop-state --fall-back -- --drop-state");
        let kept = words("--fast -- --drop-state");
        let request = UpdateRequest { binary: Some("03".repeat(32)), ..UpdateRequest::default() };
        let next = Version::updated(&apps[0], request).map(|it| it.arguments);
        assert_eq!(next, Ok(kept.clone()));
        let back = Version::earlier(&apps[1], &apps, RollbackRequest::default());
        assert_eq!(back.map(|it| it.arguments), Ok(kept.clone()));
        // The form of the dashboard begins with the arguments in this list.
        assert_eq!(of_app(&apps[0], &apps)[0].arguments, kept);
    }

    #[tokio::test]
    async fn an_app_is_scaled_with_the_same_binary() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let binary = known_job(&api, &[]);
        double.apps.lock().expect("not poisoned")[0].spec.binary = binary.to_bytes();
        keep_job(&api, binary, &["--fast"], &[("count", 2), ("rank", 2)]);
        let both = ["--parallelism-of=count=8", "--parallelism-of=rank=4", "--fast"];
        keep_job(&api, binary, &both, &[("count", 4), ("rank", 4)]);
        let scaled = ["--parallelism-of=count=8", "--fast"];
        keep_job(&api, binary, &scaled, &[("count", 8), ("rank", 8)]);
        let ask = async |parallelism: &[(&str, u32)], executors| {
            let of = parallelism.iter().map(|(name, tasks)| ((*name).to_owned(), *tasks));
            let request = Body(ScaleRequest { parallelism: of.collect(), executors });
            let app = Path("words".to_owned());
            let (state, key) = (State(api.clone()), Idempotency(None));
            let done = scale(state, app, Forwarded(false), key, request).await;
            done.map(|it| it.0.app).map_err(|it| it.code)
        };
        assert_eq!(ask(&[], None).await, Err(Code::BadRequest));
        assert_eq!(ask(&[], Some(1)).await, Err(Code::Refused), "it has one executor");
        let shared = ask(&[("count", 8), ("rank", 4)], None).await;
        assert_eq!(shared, Err(Code::Refused), "they share their tasks");
        assert_eq!(ask(&[("count", 8)], None).await, Ok(1), "it keeps its number");
        assert_eq!(ask(&[("count", 8)], Some(3)).await, Ok(3));
        let asked = double.asked.lock().expect("not poisoned");
        let Some((_, Request::Update { spec, .. })) = asked.last() else { panic!("{asked:?}") };
        assert_eq!((&spec.arguments, spec.executors), (&scaled.map(str::to_owned).to_vec(), 3));
    }

    #[tokio::test]
    async fn an_ended_app_whose_state_is_gone_gets_no_other_version() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let binary = known_job(&api, &["--fast"]);
        {
            let mut apps = double.apps.lock().expect("not poisoned");
            apps[0].spec.binary = binary.to_bytes();
            apps[0].outcome = Some(AppOutcome::Stopped);
            let mut last = apps[0].clone();
            (last.app, last.committed, last.spec.binary) = (AppId(3), Epoch(12), vec![1; 32]);
            apps.push(last);
        }
        let (no, key) = (Forwarded(false), Idempotency(None));
        let of = |app: &str| (State(api.clone()), Path(app.to_owned()));
        let (state, app) = of("1");
        let new = UpdateRequest { binary: Some(binary.to_string()), ..UpdateRequest::default() };
        let updated = update(state, app, no, key, Body(new)).await;
        let (state, app) = of("1");
        let more = ScaleRequest { executors: Some(3), ..ScaleRequest::default() };
        let scaled = scale(state, app, no, key, Body(more)).await;
        let (state, app) = of("3");
        let returned = rollback(state, app, no, key, Body(RollbackRequest::default())).await;
        for answer in [updated, scaled, returned] {
            let problem = answer.map(|it| it.0.app).expect_err("it would start over");
            assert!(problem.detail.contains("is gone: the folder `apps/app-1`"), "{problem:?}");
        }
        let asked = double.asked.lock().expect("not poisoned");
        assert!(!asked.iter().any(|(_, it)| matches!(it, Request::Update { .. })), "{asked:?}");
    }

    #[tokio::test]
    async fn an_update_keeps_what_is_not_given() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let binary = known_job(&api, &["--fast"]);
        let ask = async |request| {
            let app = Path("words".to_owned());
            update(State(api.clone()), app, Forwarded(false), Idempotency(None), Body(request))
                .await
        };
        let nothing = ask(UpdateRequest::default()).await.map_err(|problem| problem.code);
        assert_eq!(nothing.map(|_| ()), Err(Code::BadRequest));
        let request =
            UpdateRequest { binary: Some(binary.to_string()), ..UpdateRequest::default() };
        assert_eq!(ask(request).await.map(|done| done.0.app), Ok(3));
        let asked = double.asked.lock().expect("not poisoned");
        let Some((_, Request::Update { app: AppId(1), spec, .. })) = asked.last() else {
            panic!("{asked:?}")
        };
        assert_eq!(spec.binary, binary.to_bytes());
        assert_eq!(spec.arguments, ["--resolved"]);
        assert_eq!((spec.name.as_str(), spec.state.as_str()), ("words", "app-1"));
    }
}
