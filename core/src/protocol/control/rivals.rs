//! Keeps two apps of one job from writing to the same table, topic or bucket.

use alloc::format;
use alloc::string::String;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::{AppSpec, JobArguments};
use crate::id::AppId;

/// The hash of a job's name, and of a table, topic or remote folder to which the job writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TargetId(pub u64);

impl TargetId {
    /// The id of this target of this job.
    #[must_use]
    pub fn of(job: &str, target: &str) -> Self {
        Self(xxh3_64_with_seed(target.as_bytes(), xxh3_64(job.as_bytes())))
    }
}

impl AppSpec {
    /// Why this app must not start beside the `running` ones, if it must not. A target that a
    /// running version of the app has already does not count, because the user has accepted it.
    pub fn rivalry(&self, running: &[(AppId, &Self)]) -> Option<String> {
        let writes_again = |spec: &Self| JobArguments::parse(&spec.arguments).writes_again();
        let is_own = |spec: &Self| !self.state.is_empty() && spec.state == self.state;
        let is_new = |target: &TargetId| {
            !running.iter().any(|(_, spec)| is_own(spec) && spec.targets.contains(target))
        };
        let is_rival = |spec: &Self| {
            spec.targets.intersection(&self.targets).any(is_new) && !writes_again(spec)
        };
        let (app, _) = running.iter().find(|(_, spec)| is_rival(spec))?;
        (!writes_again(self)).then(|| {
            format!(
                "{app} runs the same job with the same table, topic or bucket, which would get \
                 each record twice: run `gear-node stop {}` first. If the apps read different \
                 input, add `--write-again` to the job's arguments",
                app.0
            )
        })
    }
}
