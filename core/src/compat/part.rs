//! Versions of an app that replace only a part of it, while executors of the version before
//! continue with the rest.
//!
//! The masters store what a user has submitted, and earlier builds read it. So its fields stay as
//! they are, and the part stands in front of the job's own arguments.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::control::{AppSpec, ReplacedPart};

/// How the first argument begins if it announces a part. A command line cannot contain this byte,
/// so a job never has such an argument itself.
const MARK: char = '\0';

/// The part that arguments announce, and the arguments behind it.
fn split(arguments: &[String]) -> Option<(ReplacedPart, &[String])> {
    let (first, rest) = arguments.split_first()?;
    let (names, executors) = first.strip_prefix(MARK)?.split_once(' ')?;
    let (names, own) = rest.split_at_checked(names.parse().ok()?)?;
    let processors = names.iter().cloned().collect();
    Some((ReplacedPart { processors, executors: executors.parse().ok()? }, own))
}

impl AppSpec {
    /// The part that this version replaces; none if it replaces the whole app.
    #[must_use]
    pub fn part(&self) -> Option<ReplacedPart> {
        split(&self.arguments).map(|(part, _)| part)
    }

    /// The arguments of the job itself.
    #[must_use]
    pub fn job_arguments(&self) -> &[String] {
        split(&self.arguments).map_or(&self.arguments, |(_, own)| own)
    }

    /// The same version with other arguments of the job.
    #[must_use]
    pub(crate) fn with_arguments(&self, arguments: Vec<String>) -> Self {
        let (before, _) =
            self.arguments.split_at(self.arguments.len() - self.job_arguments().len());
        let arguments = before.iter().cloned().chain(arguments).collect();
        Self { arguments, ..self.clone() }
    }

    /// The same version if it replaces only these processors. It wants `more` executors for them
    /// than for the whole app.
    #[must_use]
    pub fn in_part(&self, processors: BTreeSet<String>, more: u32) -> Self {
        let Self { arguments, executors, .. } = self.whole();
        let mark = format!("{MARK}{} {executors}", processors.len());
        let arguments = [mark].into_iter().chain(processors).chain(arguments).collect();
        Self { arguments, executors: executors.saturating_add(more), ..self.clone() }
    }

    /// The same version if it replaces the whole app.
    #[must_use]
    pub fn whole(&self) -> Self {
        let Some((ReplacedPart { executors, .. }, own)) = split(&self.arguments) else {
            return self.clone();
        };
        Self { arguments: own.to_vec(), executors, ..self.clone() }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn a_part_stands_in_front_of_the_arguments_of_the_job() {
        let arguments: Vec<String> = ["--fast", "in"].map(ToString::to_string).into();
        let spec = AppSpec { arguments: arguments.clone(), executors: 4, ..AppSpec::default() };
        assert_eq!((spec.part(), spec.job_arguments()), (None, &arguments[..]));
        assert_eq!(spec.whole(), spec);
        let names: BTreeSet<String> = ["a, b", "count"].map(ToString::to_string).into();
        let part = spec.in_part(names.clone(), 2);
        assert_eq!(part.part(), Some(ReplacedPart { processors: names, executors: 4 }));
        assert_eq!((part.job_arguments(), part.executors), (&arguments[..], 6));
        assert_eq!((part.whole(), part.job()), (spec.clone(), spec.job()));
        let other = part.with_arguments(["--slow".to_string()].into());
        assert_eq!(
            (other.part(), other.job_arguments()),
            (part.part(), &["--slow".to_string()][..])
        );
        // The next part counts from the whole app again.
        assert_eq!(part.in_part(BTreeSet::new(), 1).executors, 5);
    }
}
