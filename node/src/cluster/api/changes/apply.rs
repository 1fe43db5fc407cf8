//! The endpoint that makes an app what its user declares: it submits the app, replaces it by
//! another version, or does nothing.
//!
//! The masters accept one app of a name, and one successor of an app. So of two requests at once,
//! one is refused. It then finds what the other one has done, and decides again.

use axum::extract::State;
use axum::{Extension, Json};
use gear_core::cluster::change::{Declaration, DeclaredChange, Reconciliation, Versions};
use gear_core::protocol::control::{AppSpec, AppStatus};

use super::preview::preview_of;
use super::scaling::as_scaled;
use super::versions::{change, submitted};
use crate::cluster::api::apps::TAG;
use crate::cluster::api::apps::forgotten::declared_state;
use crate::cluster::api::apps::submit::{self, StateFolder};
use crate::cluster::api::http::extract::{Forwarded, Json as Body};
use crate::cluster::api::nodes::incidents::Replaced;
use crate::cluster::api::{Api, precedence};
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{Applied, ApplyAction, ApplyRequest, SubmitRequest};
use crate::job::process::InputCheck;

/// Makes an app what the request declares, by its name. It is harmless to repeat the request. What
/// is left out gets its default, but the parallelism, the executors and their memory stay.
#[utoipa::path(post, path = "/apply", tag = TAG, request_body = ApplyRequest,
    responses((status = 200, body = Applied), (status = "default", body = Problem)))]
pub(crate) async fn apply(
    State(api): State<Api>,
    Body(request): Body<ApplyRequest>,
) -> Result<(Option<Extension<Replaced>>, Json<Applied>), Problem> {
    let (spec, job) = submit::describe(&api, &request.app).await?;
    let (present, all) = find(&api, &spec.name).await?;
    let number = present.as_ref().map(|it| it.app);
    let unchanged = |action| {
        let app = submitted(number.unwrap_or_default().0, &spec.name, &job);
        Applied { action, differences: Vec::new(), app, input: None, preview: None }
    };
    let applied = match present.clone() {
        Some(app) => replace(&api, &request, app, &all, unchanged(ApplyAction::Nothing)).await,
        None => start(&api, &request, &spec, unchanged(ApplyAction::Submit)).await,
    };
    let applied = match applied {
        Err(problem) if problem.code == Code::ScalingUnderWay => unchanged(ApplyAction::Wait),
        Err(problem) if problem.code == Code::Refused => {
            let (now, all) = find(&api, &spec.name).await?;
            let version = |app: Option<AppStatus>| app.map(|it| (it.app, it.spec));
            let was_overtaken =
                now.as_ref().is_some_and(|app| Versions::of(app, &all).is_changing())
                    || version(now) != version(present);
            if was_overtaken { unchanged(ApplyAction::Wait) } else { return Err(problem) }
        }
        applied => applied?,
    };
    let is_idle = matches!(applied.action, ApplyAction::Nothing | ApplyAction::Wait);
    let replaced = Replaced { before: number.map(|it| it.0), now: applied.app.clone() };
    Ok(((!is_idle && !request.dry_run).then_some(Extension(replaced)), Json(applied)))
}

/// The app of this name with its present numbers of tasks, and all apps.
async fn find(api: &Api, name: &str) -> Result<(Option<AppStatus>, Vec<AppStatus>), Problem> {
    let (all, is_stale) = api.apps().await?;
    if is_stale {
        let what = "the masters have no leader, so the present version of the app is not known";
        return Err(Problem::new(Code::NoLeader, what));
    }
    let app = match all.iter().filter(|it| it.name == name).max_by_key(|it| precedence(it)) {
        Some(app) => Some(as_scaled(api, app.clone()).await?),
        None => None,
    };
    Ok((app, all))
}

/// Submits an app that the masters do not know.
async fn start(
    api: &Api,
    request: &ApplyRequest,
    spec: &AppSpec,
    applied: Applied,
) -> Result<Applied, Problem> {
    let ApplyRequest { app, continues, dry_run } = request;
    let state = match continues {
        Some(before) => StateFolder::Of(Box::new(submit::continued(api, before).await?)),
        None => declared_state(api, &applied.app.name, app.from.as_deref()).await?,
    };
    let (action, from, input) = match &state {
        StateFolder::Of(before) => {
            let spec = AppSpec { state: before.state.clone(), ..spec.clone() };
            (ApplyAction::Resume, None, check_input(api, &spec).await?)
        }
        _ => (ApplyAction::Submit, app.from.clone(), None),
    };
    let request = SubmitRequest { from, ..app.clone() };
    let app = match dry_run {
        true => submit::preview(api, request, state).await?,
        false => submit::start(api, None, request, state).await?,
    };
    Ok(Applied { action, app, input, ..applied })
}

/// Whether the input of an app has changed since it has finished. None if it has not finished.
async fn check_input(api: &Api, spec: &AppSpec) -> Result<Option<InputCheck>, Problem> {
    let runs_here = submit::runs_here(spec, &api.cluster().await?, api.backend().here().node);
    Ok(api.describer().check_input(spec, runs_here).await)
}

/// Replaces an app by the declared version, unless it runs that already.
async fn replace(
    api: &Api,
    request: &ApplyRequest,
    app: AppStatus,
    all: &[AppStatus],
    applied: Applied,
) -> Result<Applied, Problem> {
    let arguments = Declaration::arguments(&request.app.arguments, &app.spec);
    let (spec, new) =
        submit::describe(api, &SubmitRequest { arguments, ..request.app.clone() }).await?;
    let declared = Declaration {
        spec,
        sets_executors: request.app.executors.is_some(),
        sets_memory: request.app.memory_bytes.is_some(),
    };
    // Without its binary, an app can still be replaced by another version.
    let old = api.describer().describe_app(&app).await.ok();
    let graphs = old.as_ref().map(|it| (&it.graph, &new.graph));
    let (kind, asked, differences) =
        match Reconciliation::of(&app, all, declared.version(&app.spec), graphs) {
            Reconciliation::Change(kind, asked, differences) => (kind, asked, differences),
            Reconciliation::Nothing if app.outcome.is_none() => return Ok(applied),
            Reconciliation::Nothing => {
                let lost = || InputCheck::unknown("the checkpoint store has lost its last epoch");
                let input = Some(check_input(api, &app.spec).await?.unwrap_or_else(lost));
                return Ok(Applied { input, ..applied });
            }
            _ => return Ok(Applied { action: ApplyAction::Wait, ..applied }),
        };
    let action = match kind {
        DeclaredChange::Resume => ApplyAction::Resume,
        DeclaredChange::Scale => ApplyAction::Scale,
        _ => ApplyAction::Update,
    };
    if request.dry_run {
        let preview = Some(preview_of(api, app, &asked).await?.0);
        return Ok(Applied { action, differences, preview, ..applied });
    }
    let app = change(api, None, app, &asked, Forwarded(false)).await?.0;
    Ok(Applied { action, differences, app, ..applied })
}
