//! Collects what [`change::plan`] has to know, and words its refusals with the commands that help.

use std::sync::Arc;

use gear_core::cluster::change::{
    self, ChangePlan, ChangeRefusal, ChangeRequest, DescribedJob, UpdateFacts, Versions,
};
use gear_core::common::dag::PartError;
use gear_core::common::dag::scale::find;
use gear_core::protocol::control::{AppSpec, AppStatus, DROP_STATE, JobArguments};

use crate::cluster::api::apps::forgotten::check_state;
use crate::cluster::api::{Api, Describer, Digest};
use crate::cluster::types::errors::{Code, Problem};
use crate::job::process::Description;

/// A plan, and the jobs of both versions.
pub(super) struct Planned {
    pub(super) plan: ChangePlan,
    /// The binary of the next version.
    pub(super) digest: Digest,
    pub(super) old: Option<Arc<Description>>,
    pub(super) new: Arc<Description>,
    pub(super) is_rollback: bool,
}

impl Planned {
    /// Why the next version cannot continue from the saved state, with what the user can do.
    pub(super) fn problems(&self, app: &AppStatus) -> Vec<String> {
        let advised = |refusal| match refusal {
            &ChangeRefusal::WouldLose(..) if self.is_rollback => format!(
                "{refusal}. A rollback takes no arguments, so run `gear-node update {} BINARY -- \
                 ARGS {DROP_STATE}` with the binary and the arguments of the earlier version",
                app.app.0
            ),
            ChangeRefusal::Misfit(..) if self.is_rollback => format!(
                "{refusal}. A rollback cannot change the program, so correct the earlier version \
                 in this way, and run `gear-node update {} BINARY`",
                app.app.0
            ),
            _ => refused(refusal).detail,
        };
        self.plan.refusals.iter().map(advised).collect()
    }
}

/// The refusal with what the user can do about it.
pub(super) fn refused(refusal: &ChangeRefusal) -> Problem {
    let whole = "leave out --only";
    let advice = match refusal {
        ChangeRefusal::Operator(_) => {
            return Problem::new(Code::BadJob, refusal.to_string());
        }
        ChangeRefusal::PartAtMostOnce => {
            let what = "an app with --guarantee at-most-once can only be replaced as a whole";
            return Problem::new(Code::Refused, format!("{what}: {whole}"));
        }
        ChangeRefusal::ScalesItself(..) => {
            ": --executors gives it another range, or a fixed number. To fix the tasks of one \
             operator, update the app with the job's --parallelism-of"
                .into()
        }
        ChangeRefusal::PartUnsupported => format!(": {whole}"),
        ChangeRefusal::Part(PartError::Others { .. }) => {
            format!(": add this to --only, or {whole} to replace the whole app")
        }
        ChangeRefusal::Part(PartError::Everything { .. }) => {
            format!(": {whole} to replace the whole app")
        }
        ChangeRefusal::OtherOption(..) => format!(": keep this value, or {whole}"),
        ChangeRefusal::OtherFields(..) => format!(": add both to --only, or {whole}"),
        ChangeRefusal::OtherState(_) | ChangeRefusal::OtherPlace(_) => {
            format!(": add it to --only, or {whole}")
        }
        ChangeRefusal::Finished(_) => ": `gear-node submit` runs the job from the beginning".into(),
        ChangeRefusal::WouldLose(..) => {
            format!(": keep its name, or add the argument {DROP_STATE} to discard what it holds")
        }
        ChangeRefusal::NotEarlier(_, app) => {
            format!(": `gear-node versions {}` lists the versions", app.0)
        }
        ChangeRefusal::NoEarlier(app) => {
            format!(": `gear-node versions {}` lists the versions, and --to chooses one", app.0)
        }
        ChangeRefusal::TakenBack(_, app, Some(to)) => {
            format!("; `gear-node rollback {} --to {}` returns to an even earlier one", app.0, to.0)
        }
        ChangeRefusal::ReturnsAlready(app, old) => {
            format!(": wait until it runs, or let {old} run on with `gear-node rollback {}`", app.0)
        }
        _ => String::new(),
    };
    Problem::new(Code::Refused, format!("{refusal}{advice}"))
}

fn job(of: &Description) -> DescribedJob {
    let Description { name, arguments, graph, states, output, connectors, targets, .. } =
        of.clone();
    DescribedJob { name, arguments, graph, states, output, connectors, targets, streams: None }
}

/// What a request does with an app.
pub(super) async fn plan(
    api: &Api,
    app: &AppStatus,
    request: &ChangeRequest,
) -> Result<Planned, Problem> {
    let describer = api.describer();
    let is_part = request.part(app.outcome.is_some()).is_some();
    // Without its binary, an app can still be replaced as a whole.
    let old = describer.describe_app(app).await;
    let old = if is_part { Some(old?) } else { old.ok() };
    let (all, _) = api.apps().await?;
    let mut facts = UpdateFacts {
        app: app.app,
        spec: app.spec.clone(),
        outcome: app.outcome.clone(),
        is_steady: app.app_master.is_some() && Versions::of(app, &all).successor().is_none(),
        old: old.as_deref().map(job),
        ..UpdateFacts::default()
    };
    let next = request.next_version(app, &all);
    let mut next = next.map_err(|it| refused(&it))?;
    let digest = Digest::from_bytes(&next.binary).ok_or_else(|| {
        Problem::not_found(format!("the masters do not know the binary of {}", app.app))
    })?;
    if request.inherits_tasks() {
        forget_gone(describer, digest, &mut next).await?;
    }
    let new = describer.describe(digest, &next.arguments).await?;
    if !new.problems.is_empty() {
        return Err(Problem::new(Code::BadJob, new.problems.join("\n")));
    }
    facts.new = job(&new);
    if let (true, Some(old), Some(binary)) =
        (is_part, &mut facts.old, Digest::from_bytes(&app.spec.binary))
    {
        old.streams = describer.streams(binary, &app.spec.arguments).await.as_deref().cloned();
        facts.new.streams = describer.streams(digest, &next.arguments).await.as_deref().cloned();
    }
    facts.log = api.commit_log(&app.spec.state).await?;
    if let Some(old) = &old {
        for (uid, why) in describer.misfits(digest, &new, old).await {
            // The refusal names the operator itself.
            let why = why.strip_prefix(&format!("{uid}: ")).unwrap_or(&why).to_owned();
            facts.misfits.insert(uid, why);
        }
    }
    let plan = change::plan(request, &next, &facts).map_err(|it| refused(&it))?;
    if plan.lacks_epoch {
        check_state(api, app).await?;
    }
    let is_rollback = matches!(request, ChangeRequest::Rollback(_));
    Ok(Planned { plan, digest, old, new, is_rollback })
}

/// Removes the numbers of tasks of operators that a version no longer has. `scale` has put them
/// among the arguments of the version before it, and the job would refuse them.
async fn forget_gone(
    describer: &Describer,
    binary: Digest,
    next: &mut AppSpec,
) -> Result<(), Problem> {
    let arguments = JobArguments::parse(&next.arguments);
    let bare = arguments.clone().with_tasks_only_of(|_| false).into_words();
    let graph = &describer.describe(binary, &bare).await?.graph;
    next.arguments = arguments.with_tasks_only_of(|it| find(graph, it).is_ok()).into_words();
    Ok(())
}
