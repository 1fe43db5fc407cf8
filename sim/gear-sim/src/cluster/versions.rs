//! The versions of a simulated app: other code, another parallelism, and code that cannot start.

use gear_core::protocol::control::{AppSpec, Role};

use crate::random::mix;

/// One of this many new versions cannot start.
const BROKEN_OF: u64 = 4;

/// The arguments that name a version.
const CODE: &str = "--code=";
const SHAPE: &str = "--shape=";

/// What a version with new code replaces. The rest of the app runs on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replaces {
    /// The whole app.
    All,
    /// The processors that mark rows.
    Marks,
    /// These and any others, such as sources and operators with state; or the whole app.
    Any,
}

/// A version of an app. The first one has the code 0 and the shape 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Version {
    /// Its code. Each row is marked with it.
    pub(crate) code: u64,
    /// Decides its parallelism.
    pub(crate) shape: u64,
}

impl Version {
    /// The version with this number, which has other code, or another parallelism if it `scales`.
    pub(super) const fn next(self, number: u64, scales: bool) -> Self {
        if scales { Self { shape: number, ..self } } else { Self { code: number, ..self } }
    }

    /// The version that a spec names.
    pub(crate) fn of(spec: &AppSpec) -> Self {
        let number = |name| {
            let mut found = spec.arguments.iter().filter_map(|it| it.strip_prefix(name));
            found.next().and_then(|number| number.parse().ok()).unwrap_or(0)
        };
        Self { code: number(CODE), shape: number(SHAPE) }
    }

    /// The spec of this version of an app, with at most this many executors.
    pub(crate) fn spec(self, of: &AppSpec, executors: u32) -> AppSpec {
        let (before, of) = (Self::of(of), of.whole());
        let is_other = |it: &String| !it.starts_with(CODE) && !it.starts_with(SHAPE);
        let mut arguments = of.arguments.clone();
        arguments.retain(is_other);
        arguments.extend([format!("{CODE}{}", self.code), format!("{SHAPE}{}", self.shape)]);
        let mut spec = AppSpec { arguments, ..of };
        if self.code != before.code {
            let digests = spec.binary.len() / size_of::<u64>();
            spec.binary = mix(mix(self.code)).to_le_bytes().repeat(digests);
        }
        if self.shape != before.shape {
            spec.executors = 1 + mix(self.shape) as u32 % executors;
        }
        spec
    }

    /// True if its code can start at all.
    pub(crate) const fn starts(self) -> bool {
        self.code == 0 || !mix(self.code).is_multiple_of(BROKEN_OF)
    }

    /// True if a process with this role can start. Some broken versions lose only their executors,
    /// and others only their app masters, which start when the version before has ended.
    pub(crate) const fn starts_as(self, role: Role) -> bool {
        let is_master = matches!(role, Role::AppMaster(_));
        let loses = mix(self.code) / BROKEN_OF % 3;
        self.starts() || loses == 1 && is_master || loses == 2 && !is_master
    }

    /// The number of tasks of a processor that does not set its own, and what changes that of the
    /// others. `first` is the number of the first version.
    pub(crate) fn parallelism(self, first: u32, key_groups: u32) -> (u32, u32) {
        match self.shape {
            0 => (first, 0),
            shape => ((1 + mix(!shape) as u32 % 3).min(key_groups), shape as u32 % 3),
        }
    }
}

#[cfg(test)]
mod tests {
    use gear_core::id::{AppTerm, ExecutorId};

    use super::*;

    #[test]
    fn a_spec_names_its_version_and_keeps_the_rest() {
        let arguments = vec!["--app=0".to_owned()];
        let first = AppSpec { binary: vec![7; 32], arguments, executors: 2, ..AppSpec::default() };
        assert_eq!(Version::of(&first), Version::default());
        let second = Version { code: 5, shape: 0 };
        let spec = second.spec(&first, 2);
        assert_eq!(Version::of(&spec), second);
        assert_eq!((spec.binary.len(), spec.executors), (32, 2));
        assert_ne!(spec.binary, first.binary);
        let third = Version { code: 5, shape: 9 };
        let scaled = third.spec(&spec, 2);
        assert_eq!(Version::of(&scaled), third);
        assert_eq!((&scaled.binary, &scaled.arguments[0]), (&spec.binary, &first.arguments[0]));
    }

    #[test]
    fn some_versions_cannot_start_and_some_lose_only_processes_of_one_kind() {
        let all = || (1..200).map(|code| Version { code, shape: 0 });
        let broken = all().filter(|version| !version.starts()).count();
        assert!((20..90).contains(&broken), "{broken} of 199");
        let lose_one = [Role::AppMaster(AppTerm(1)), Role::Executor(ExecutorId(1))].map(|role| {
            all().filter(|version| !version.starts() && version.starts_as(role)).count()
        });
        let [executors, masters] = lose_one;
        assert!(executors > 0 && masters > 0, "{lose_one:?} of {broken}");
        assert!(executors + masters < broken, "{lose_one:?} of {broken}");
        assert!(Version::default().starts());
    }
}
