//! Keeps two apps of one job from writing to the same table or topic.

use gear_core::control::{AppSpec, AppStatus, JobArguments};

use crate::cluster::api::Api;
use crate::cluster::types::errors::Problem;
use crate::job::process::Description;

/// Why this app must not start beside one that runs, if it must not.
pub(crate) async fn rival(
    api: &Api,
    spec: &AppSpec,
    job: &Description,
) -> Result<Option<String>, Problem> {
    if job.targets.is_empty() || JobArguments::parse(&spec.arguments).writes_again() {
        return Ok(None);
    }
    for other in api.apps().await?.0.iter().filter(|it| may_be_rival(spec, it)) {
        // An app whose program cannot be run writes nothing.
        let Ok(its) = api.describer().describe_app(other).await else { continue };
        if let Some(target) = job.targets.intersection(&its.targets).find(|_| its.name == job.name)
        {
            return Ok(Some(format!(
                "{} runs the job `{}`, and writes to {target} too, which would get each record \
                 twice: run `gear-node stop {}` first. If the apps read different input, add \
                 `--write-again` to the job's arguments",
                other.app, job.name, other.app.0
            )));
        }
    }
    Ok(None)
}

/// True if an app runs, and shares its program or its origin with a new one. To describe all apps
/// would take the binary of each.
fn may_be_rival(new: &AppSpec, other: &AppStatus) -> bool {
    let AppSpec { binary, from, state, .. } = &other.spec;
    let is_from = |savepoint: &Option<String>, state: &str| {
        savepoint.as_ref().is_some_and(|it| it.split('/').next() == Some(state))
    };
    let has_same_origin = is_from(&new.from, state)
        || is_from(from, &new.state)
        || from.is_some() && *from == new.from;
    other.outcome.is_none()
        && *state != new.state
        && (*binary == new.binary || has_same_origin)
        && !JobArguments::parse(&other.spec.arguments).writes_again()
}
