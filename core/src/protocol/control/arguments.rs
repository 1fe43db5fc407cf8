//! The arguments of a job, and what those mean that matter for its next version.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};

use super::{AppSpec, ExecutorRange};

/// The option with which a job continues without the state of operators that it no longer has.
pub const DROP_STATE: &str = "--drop-state";
/// The option of a job that has its range of executors.
pub const AUTOSCALE: &str = "--autoscale-executors";
const PARALLELISM_OF: &str = "--parallelism-of";

#[derive(Clone, Debug, PartialEq, Eq)]
enum ArgumentKind {
    /// The number of tasks of all processors that do not set their own.
    Parallelism,
    /// The numbers of tasks of the operators with these names.
    TasksOf(Vec<String>),
    Range(ExecutorRange),
    AtMostOnce,
    DropState,
    FallBack,
    WriteAgain,
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct JobArgument {
    meaning: ArgumentKind,
    /// The argument as it was written: one word, or an option and its value.
    words: Vec<String>,
}

impl JobArgument {
    const fn is_parallelism(&self) -> bool {
        matches!(self.meaning, ArgumentKind::Parallelism | ArgumentKind::TasksOf(_))
    }

    fn value(&self) -> String {
        self.words.join("=").split_once('=').map_or("", |(_, value)| value).into()
    }

    fn in_one_word(self) -> Self {
        Self { words: vec![self.words.join("=")], ..self }
    }
}

/// The arguments of a job. They keep their order and spelling, because these identify the job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobArguments(Vec<JobArgument>);

impl JobArguments {
    /// Reads the words of a command line. Those after `--` are never options.
    #[must_use]
    pub fn parse(words: &[String]) -> Self {
        let (mut arguments, mut rest) = (Vec::new(), words.iter());
        while let Some(word) = rest.next() {
            let mut words = vec![word.clone()];
            let (name, value) = word.split_once('=').unwrap_or((word.as_str(), ""));
            match word.as_str() {
                "--parallelism" | PARALLELISM_OF | AUTOSCALE | "--guarantee" => {
                    words.extend(rest.next().cloned());
                }
                "--" => words.extend(rest.by_ref().cloned()),
                _ => {}
            }
            let meaning = match (name, words.get(1).map_or(value, String::as_str)) {
                ("--parallelism", _) => ArgumentKind::Parallelism,
                (PARALLELISM_OF, value) => {
                    let name = |it: &str| it.split_once('=').map_or(it, |(name, _)| name).into();
                    ArgumentKind::TasksOf(value.split(',').map(name).collect())
                }
                ("--guarantee", "at-most-once") => ArgumentKind::AtMostOnce,
                (AUTOSCALE, value) => {
                    value.parse().map_or(ArgumentKind::Other, ArgumentKind::Range)
                }
                (DROP_STATE, "") => ArgumentKind::DropState,
                ("--fall-back", "") => ArgumentKind::FallBack,
                ("--write-again", "") => ArgumentKind::WriteAgain,
                _ => ArgumentKind::Other,
            };
            arguments.push(JobArgument { meaning, words });
        }
        Self(arguments)
    }

    /// The words of the command line.
    #[must_use]
    pub fn into_words(self) -> Vec<String> {
        self.0.into_iter().flat_map(|it| it.words).collect()
    }

    /// The words without the values of the job's own options, of which any may be a password.
    #[must_use]
    pub fn without_values(self) -> Vec<String> {
        let mut all = Vec::new();
        for JobArgument { meaning, mut words } in self.0 {
            if meaning == ArgumentKind::Other {
                let name = words[0].split('=').next().filter(|it| it.starts_with("--"));
                let name =
                    name.map(|it| if it == words[0] { it.into() } else { [it, "=***"].concat() });
                words.fill("***".into());
                words[0] = name.unwrap_or_else(|| "***".into());
            }
            all.append(&mut words);
        }
        all
    }

    /// The range of executors, if they have one.
    #[must_use]
    pub fn range(&self) -> Option<ExecutorRange> {
        self.0.iter().find_map(|it| match it.meaning {
            ArgumentKind::Range(range) => Some(range),
            _ => None,
        })
    }

    /// Sets the parallelism, and sets or removes the range of executors.
    #[must_use]
    pub(crate) fn with_size(mut self, parallelism: u32, range: Option<ExecutorRange>) -> Self {
        self.0
            .retain(|it| !matches!(it.meaning, ArgumentKind::Parallelism | ArgumentKind::Range(_)));
        let mut words = vec![format!("--parallelism={parallelism}")];
        words.extend(range.map(|range| format!("{AUTOSCALE}={range}")));
        self.0.splice(..0, Self::parse(&words).0);
        self
    }

    pub(crate) fn is_at_most_once(&self) -> bool {
        self.0.iter().any(|it| it.meaning == ArgumentKind::AtMostOnce)
    }

    pub(crate) fn drops_state(&self) -> bool {
        self.0.iter().any(|it| it.meaning == ArgumentKind::DropState)
    }

    pub(crate) fn sets_parallelism(&self) -> bool {
        self.0.iter().any(JobArgument::is_parallelism)
    }

    /// True if the user accepts that sinks meet output which the job's state does not know.
    #[must_use]
    pub fn writes_again(&self) -> bool {
        let consents = [ArgumentKind::WriteAgain, ArgumentKind::FallBack];
        self.0.iter().any(|it| consents.contains(&it.meaning))
    }

    /// Removes the options with which a job may lose or repeat something: they count for one change
    /// only.
    pub(crate) fn without_consents(mut self) -> Self {
        let consents = [ArgumentKind::DropState, ArgumentKind::FallBack, ArgumentKind::WriteAgain];
        self.0.retain(|it| !consents.contains(&it.meaning));
        self
    }

    /// The new arguments, with the parallelism of these unless they set it. By default a job has
    /// as many tasks as the machine that describes it has cores, and that may be another one now.
    pub(crate) fn replaced_by(self, new: Self) -> Self {
        let keeps_range = new.range().is_none();
        let keeps_single = !new.sets_parallelism();
        let keeps_all = !new.0.iter().any(|it| it.meaning == ArgumentKind::Parallelism);
        let kept = self.0.into_iter().filter(|it| match it.meaning {
            ArgumentKind::Parallelism => keeps_all,
            ArgumentKind::TasksOf(_) => keeps_single,
            ArgumentKind::Range(_) => keeps_range,
            _ => false,
        });
        Self(kept.map(JobArgument::in_one_word).chain(new.0).collect())
    }

    /// These arguments, with the `--parallelism` of others unless they have their own.
    pub(crate) fn or_parallelism_of(self, others: Self) -> Self {
        let is_missing = self.parallelism().is_none();
        let kept =
            others.0.into_iter().filter(|it| is_missing && it.meaning == ArgumentKind::Parallelism);
        Self(kept.map(JobArgument::in_one_word).chain(self.0).collect())
    }

    /// The value of `--parallelism`, as it was written.
    pub(crate) fn parallelism(&self) -> Option<String> {
        self.0.iter().find(|it| it.meaning == ArgumentKind::Parallelism).map(JobArgument::value)
    }

    /// The parallelism, unless a range decides it, and then `NAME=N` for single operators.
    pub(crate) fn numbers_of_tasks(&self) -> Vec<String> {
        let single = self.0.iter().filter(|it| matches!(it.meaning, ArgumentKind::TasksOf(_)));
        let all = self.parallelism().filter(|_| self.range().is_none());
        all.into_iter().chain(single.map(JobArgument::value)).collect()
    }

    /// The words that say nothing about the numbers of tasks and executors.
    pub(crate) fn without_size(mut self) -> Vec<String> {
        self.0.retain(|it| !it.is_parallelism() && !matches!(it.meaning, ArgumentKind::Range(_)));
        self.into_words()
    }

    /// Gives these operators other numbers of tasks.
    #[must_use]
    pub(crate) fn with_tasks(self, tasks: &BTreeMap<String, u32>) -> Self {
        let is_replaced = |it: &JobArgument| match &it.meaning {
            ArgumentKind::TasksOf(names) => {
                matches!(&names[..], [name] if tasks.contains_key(name))
            }
            _ => false,
        };
        let kept = self.0.into_iter().filter(|it| !is_replaced(it));
        let (options, others): (Vec<_>, Vec<_>) = kept.partition(JobArgument::is_parallelism);
        // If several options name the same operator, the last one counts.
        let new = tasks.iter().map(|(name, tasks)| JobArgument {
            meaning: ArgumentKind::TasksOf(vec![name.clone()]),
            words: vec![format!("{PARALLELISM_OF}={name}={tasks}")],
        });
        Self(options.into_iter().map(JobArgument::in_one_word).chain(new).chain(others).collect())
    }

    /// Keeps only the numbers of tasks of operators that `exists` accepts.
    #[must_use]
    pub fn with_tasks_only_of(mut self, exists: impl Fn(&str) -> bool) -> Self {
        self.0.retain(|it| match &it.meaning {
            ArgumentKind::TasksOf(names) => names.iter().all(|name| exists(name)),
            _ => true,
        });
        self
    }
}

impl AppSpec {
    /// The whole app with this range, or without any. It begins with as many executors, and tasks
    /// of each processor, as the range allows of `executors`.
    #[must_use]
    pub fn resized(&self, executors: u32, range: Option<ExecutorRange>) -> Self {
        let executors = range.map_or(executors, |range| range.clamp(executors));
        let arguments = JobArguments::parse(&self.arguments).with_size(executors, range);
        Self { executors, arguments: arguments.into_words(), ..self.clone() }
    }

    /// The app with the numbers of tasks that these processors have got while it ran.
    #[must_use]
    pub fn rescaled(&self, tasks: &BTreeMap<String, u32>) -> Self {
        match (tasks.values().next(), self.range()) {
            (None, _) => self.clone(),
            (Some(executors), Some(range)) => self.resized(*executors, Some(range)),
            (Some(_), None) => {
                let arguments = JobArguments::parse(&self.arguments).with_tasks(tasks);
                Self { arguments: arguments.into_words(), ..self.clone() }
            }
        }
    }

    /// The range in which the app scales itself. A version that replaces a part does not, because
    /// its executors run different programs.
    #[must_use]
    pub fn range(&self) -> Option<ExecutorRange> {
        self.arguments.iter().find(|word| word.starts_with(AUTOSCALE))?;
        JobArguments::parse(&self.arguments).range().filter(|_| self.part.is_none())
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(String::from).collect()
    }

    fn parse(text: &str) -> JobArguments {
        JobArguments::parse(&words(text))
    }

    #[test]
    fn only_the_option_sets_the_guarantee() {
        for (arguments, is_at_most_once) in [
            ("--guarantee at-most-once", true),
            ("in --guarantee=at-most-once", true),
            ("--guarantee exactly-once", false),
            ("--out /data/at-most-once", false),
            ("--out=at-most-once at-most-once", false),
            ("-- --guarantee=at-most-once", false),
        ] {
            assert_eq!(parse(arguments).is_at_most_once(), is_at_most_once, "{arguments}");
            assert_eq!(parse(arguments).into_words(), words(arguments));
        }
    }

    #[test]
    fn the_parallelism_is_found_among_the_arguments() {
        let all = parse("--out x --parallelism 4 --parallelism-of=a=2 -- --parallelism=9");
        let sorted = words("--parallelism=4 --parallelism-of=a=2 --out x -- --parallelism=9");
        assert_eq!(all.with_tasks(&[].into()).into_words(), sorted);
        let before = parse("in --parallelism-of count=4 --parallelism-of=parse=2");
        let after = before.with_tasks(&[("count".to_string(), 8)].into());
        assert_eq!(
            after.into_words(),
            words("--parallelism-of=parse=2 --parallelism-of=count=8 in")
        );
    }

    #[test]
    fn new_arguments_keep_the_parallelism_unless_they_set_it() {
        let before = parse("--parallelism=4 --parallelism-of=b=3 --fast");
        for (given, all) in [
            ("--slow", "--parallelism=4 --parallelism-of=b=3 --slow"),
            ("--parallelism-of a=2", "--parallelism=4 --parallelism-of a=2"),
            ("--parallelism 2", "--parallelism 2"),
        ] {
            assert_eq!(before.clone().replaced_by(parse(given)).into_words(), words(all));
        }
    }
}
