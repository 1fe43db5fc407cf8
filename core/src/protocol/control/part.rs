//! Versions of an app that replace only a part of it, while executors of the version before
//! continue with the rest.

use alloc::collections::BTreeSet;
use alloc::string::String;

use serde::{Deserialize, Serialize};

use super::AppSpec;

/// What a version of an app replaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReplacedPart {
    /// The names of the processors that are replaced, new or gone.
    pub processors: BTreeSet<String>,
    /// How many executors the version wants if it replaces the whole app.
    pub executors: u32,
}

impl AppSpec {
    /// The same version if it replaces only these processors. It wants `more` executors for them
    /// than for the whole app.
    #[must_use]
    pub fn in_part(&self, processors: BTreeSet<String>, more: u32) -> Self {
        let whole = self.whole();
        let part = Some(ReplacedPart { processors, executors: whole.executors });
        Self { part, executors: whole.executors.saturating_add(more), ..whole }
    }

    /// The same version if it replaces the whole app.
    #[must_use]
    pub fn whole(&self) -> Self {
        let executors = self.part.as_ref().map_or(self.executors, |part| part.executors);
        Self { part: None, executors, ..self.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_the_same_job_and_counts_its_executors_from_the_whole_app() {
        let spec = AppSpec { arguments: ["in".into()].into(), executors: 4, ..AppSpec::default() };
        let part = spec.in_part(["count".into()].into(), 2);
        assert_eq!((part.whole(), part.job(), part.executors), (spec.clone(), spec.job(), 6));
        assert_eq!(part.in_part(BTreeSet::new(), 1).executors, 5);
    }
}
