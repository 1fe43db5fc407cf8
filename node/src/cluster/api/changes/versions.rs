//! Endpoints for the versions of an app: another binary, other arguments or another parallelism
//! continue from its state.

use axum::extract::{Path, State};
use axum::{Extension, Json};
use gear_core::cluster::change::{ChangeRequest, UpdateScope, Version, Versions};
use gear_core::id::RequestId;
use gear_core::protocol::control::{AppSpec, AppStatus, ClientRequest, Reason, Reply};

use super::part::leave_executors;
use super::planning::{Planned, plan};
use super::scaling::{as_scaled, ask_to_scale, shown_as_scaled};
use crate::cluster::api::apps::TAG;
use crate::cluster::api::apps::submit::make_ready;
use crate::cluster::api::http::auth::shown_arguments;
use crate::cluster::api::http::extract::{Forwarded, Idempotency, Json as Body};
use crate::cluster::api::nodes::folders::new_folders;
use crate::cluster::api::{Api, Digest};
use crate::cluster::security::{Principal, hex};
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{AppSummary, ScaleRequest, Submitted, UpdateRequest, VersionInfo};
use crate::job::process::Description;

impl UpdateRequest {
    pub(super) fn into_change(self) -> Result<ChangeRequest, Problem> {
        let Self { binary, arguments, only } = self;
        if binary.is_none() && arguments.is_none() {
            let what = "an update needs another binary or other arguments; `gear-node restart` \
                        runs the same version again";
            return Err(Problem::new(Code::BadRequest, what));
        }
        let binary = binary.map(|it| it.parse::<Digest>()).transpose()?;
        Ok(ChangeRequest::Update { binary: binary.map(Digest::to_bytes), arguments, only })
    }
}

impl ScaleRequest {
    pub(super) fn to_change(&self) -> Result<ChangeRequest, Problem> {
        if self.parallelism.is_empty() && self.executors.is_none() {
            let what = "give an operator and its number of tasks, such as count=8, or a number of \
                        executors";
            return Err(Problem::new(Code::BadRequest, what));
        }
        Ok(ChangeRequest::Scale { tasks: self.parallelism.clone(), executors: self.executors })
    }
}

/// What the user should know if the next version of an app does not differ from the present one.
pub(super) fn sameness(app: &AppStatus) -> String {
    format!(
        "the program and its arguments are the same as in {}: if you have changed the program, \
         build it first",
        app.app
    )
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

/// Plans a change of an app, and carries it out.
pub(super) async fn change(
    api: &Api,
    id: Option<RequestId>,
    app: AppStatus,
    request: &ChangeRequest,
    forwarded: Forwarded,
) -> Result<Json<Submitted>, Problem> {
    let app = &as_scaled(api, app).await?;
    let (problems, Planned { plan, digest, old, new: description, .. }) =
        match plan(api, app, request).await {
            Ok(planned) => (planned.problems(app), planned),
            Err(problem) => return repeated(api, id, app, problem).await,
        };
    if let ChangeRequest::Scale { tasks, executors } = request {
        if let UpdateScope::Tasks(all) = &plan.replaces {
            let asked = ScaleRequest { parallelism: tasks.clone(), executors: *executors };
            match ask_to_scale(api, app, &asked, all.clone(), &description, forwarded).await {
                Err(it) if it.code == Code::NeedsRestart => {}
                scaled => return scaled.map(Json),
            }
        }
        // The node that got the request from the user restarts the app.
        if forwarded.0 {
            return Err(Problem::of_reason(&Reason::needs_restart()));
        }
    }
    // A scale in place has returned by now: it starts no version that reads saved state.
    if !problems.is_empty() {
        return repeated(api, id, app, Problem::new(Code::Refused, problems.join("\n"))).await;
    }
    let folders = match request {
        ChangeRequest::Update { .. } | ChangeRequest::Declared(_) => {
            new_folders(&description, old.as_deref())
        }
        // These write where a version of the app has written before.
        _ => Vec::new(),
    };
    let about_store = make_ready(api, digest, &plan.spec, folders).await?;
    // A repeated request may mean the version that it has started, which need not run yet. The
    // masters are asked only then: a late answer would count as that to the update.
    if matches!(plan.replaces, UpdateScope::Part(..))
        && let Err(problem) = leave_executors(api, app, forwarded).await
        && api.find_submitted(id).await.is_none()
    {
        return Err(problem);
    }
    let request =
        ClientRequest::Update { app: app.app, spec: Box::new(plan.spec), only_check: false };
    let reply = api.ask_once(id, request).await?;
    let Reply::Submitted { app: new } = reply else { return Err(Problem::of_reply(&reply)) };
    // If the request is repeated, the name can mean the version that it has started.
    let note = if plan.is_same && new != app.app { sameness(app) } else { String::new() };
    let note = [note, about_store].join("\n").trim().to_owned();
    Ok(Json(Submitted { note, ..submitted(new.0, &app.name, &description) }))
}

/// The answer to a request that seems to be wrong. If it is repeated, the version that it has
/// started may have the name by now.
pub(super) async fn repeated(
    api: &Api,
    id: Option<RequestId>,
    app: &AppStatus,
    problem: Problem,
) -> Result<Json<Submitted>, Problem> {
    match api.find_submitted(id).await {
        Some(Reply::Submitted { app: new }) => {
            let (app, name) = (new.0, app.name.clone());
            Ok(Json(Submitted { app, name, ..Submitted::default() }))
        }
        _ => Err(problem),
    }
}

/// Lists the versions of an app, the oldest first.
#[utoipa::path(get, path = "/apps/{app}/versions", tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = Vec<VersionInfo>), (status = "default", body = Problem)))]
pub(crate) async fn versions(
    State(api): State<Api>,
    Path(app): Path<String>,
    Extension(user): Extension<Principal>,
) -> Result<Json<Vec<VersionInfo>>, Problem> {
    let app = shown_as_scaled(&api, api.app(&app).await?).await;
    let (all, _) = api.apps().await?;
    let info = |Version { status, spec, worked, .. }: Version<'_>| {
        let (on_probation, in_trouble) = (status.is_on_probation, status.is_in_trouble);
        let AppSummary { app, state, reason, committed, .. } = AppSummary::from(status);
        let AppSpec { binary, arguments, executors, .. } = spec;
        let (binary, arguments) = (hex(&binary), shown_arguments(arguments, &user));
        VersionInfo {
            app,
            binary,
            arguments,
            executors,
            state,
            reason,
            committed,
            worked,
            on_probation,
            in_trouble,
        }
    };
    Ok(Json(Versions::of(&app, &all).all.into_iter().map(info).collect()))
}

/// Replaces an app by another version, which continues from its last epoch under a new number. If
/// the new version fails before it has committed records, the last one that worked runs again.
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
    change(&api, id, api.app(&app).await?, &request.into_change()?, forwarded).await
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
    change(&api, id, api.app(&app).await?, &request.to_change()?, forwarded).await
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::id::{AppId, Epoch, NodeId};
    use gear_core::protocol::control::AppOutcome;

    use super::*;
    use crate::cluster::api::changes::rollback::rollback;
    use crate::cluster::api::tests::double::{self, Double, api, keep_job, known_job, running};
    use crate::cluster::security::Access;
    use crate::cluster::types::RollbackRequest;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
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
            plan(&api, &app, &request.into_change()?).await.map(|it| it.plan.spec.arguments)
        };
        for (given, all) in [(None, "--fast"), (Some("--new"), "--new")] {
            keep_job(&api, binary, &[all], &[("count", 2)]);
            keep_job(&api, binary, &["--parallelism-of=count=4", all], &[("count", 4)]);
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
        apps[0].spec.arguments =
            words("--fast --drop-state --fall-back --write-again -- --drop-state");
        let kept = words("--fast -- --drop-state");
        let request = UpdateRequest { binary: Some("03".repeat(32)), ..UpdateRequest::default() };
        let next = request
            .into_change()
            .expect("it is valid")
            .next_version(&apps[0], &apps)
            .map(|it| it.arguments);
        assert_eq!(next, Ok(kept.clone()));
        let back = ChangeRequest::Rollback(None).next_version(&apps[1], &apps);
        assert_eq!(back.map(|it| it.arguments), Ok(kept.clone()));
        // The form of the dashboard begins with the arguments in this list.
        assert_eq!(Versions::of(&apps[0], &apps).all[0].spec.arguments, kept);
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
        let Some((_, ClientRequest::Update { spec, .. })) = asked.last() else {
            panic!("{asked:?}")
        };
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
        assert!(
            !asked.iter().any(|(_, it)| matches!(it, ClientRequest::Update { .. })),
            "{asked:?}"
        );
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
        let Some((_, ClientRequest::Update { app: AppId(1), spec, .. })) = asked.last() else {
            panic!("{asked:?}")
        };
        assert_eq!(spec.binary, binary.to_bytes());
        assert_eq!(spec.arguments, ["--resolved"]);
        assert_eq!((spec.name.as_str(), spec.state.as_str()), ("words", "app-1"));
    }
}
