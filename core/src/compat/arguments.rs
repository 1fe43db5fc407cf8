//! The arguments of a job, and what those mean that matter for its next version.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};

/// The option with which a job continues without the state of operators that it no longer has.
pub const DROP_STATE: &str = "--drop-state";
const PARALLELISM_OF: &str = "--parallelism-of";

#[derive(Clone, Debug, PartialEq, Eq)]
enum Meaning {
    /// The number of tasks of all processors that do not set their own.
    Parallelism,
    /// The numbers of tasks of the operators with these names.
    TasksOf(Vec<String>),
    AtMostOnce,
    DropState,
    FallBack,
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Argument {
    meaning: Meaning,
    /// The argument as it was written: one word, or an option and its value.
    words: Vec<String>,
}

impl Argument {
    const fn is_parallelism(&self) -> bool {
        matches!(self.meaning, Meaning::Parallelism | Meaning::TasksOf(_))
    }

    fn in_one_word(self) -> Self {
        Self { words: vec![self.words.join("=")], ..self }
    }
}

/// The arguments of a job. They keep their order and spelling, because these identify the job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobArguments(Vec<Argument>);

impl JobArguments {
    /// Reads the words of a command line. Those after `--` are never options.
    #[must_use]
    pub fn parse(words: &[String]) -> Self {
        let (mut arguments, mut rest) = (Vec::new(), words.iter());
        while let Some(word) = rest.next() {
            let mut words = vec![word.clone()];
            let (name, value) = word.split_once('=').unwrap_or((word.as_str(), ""));
            match word.as_str() {
                "--parallelism" | PARALLELISM_OF | "--guarantee" => {
                    words.extend(rest.next().cloned());
                }
                "--" => words.extend(rest.by_ref().cloned()),
                _ => {}
            }
            let meaning = match (name, words.get(1).map_or(value, String::as_str)) {
                ("--parallelism", _) => Meaning::Parallelism,
                (PARALLELISM_OF, value) => {
                    let name = |it: &str| it.split_once('=').map_or(it, |(name, _)| name).into();
                    Meaning::TasksOf(value.split(',').map(name).collect())
                }
                ("--guarantee", "at-most-once") => Meaning::AtMostOnce,
                (DROP_STATE, "") => Meaning::DropState,
                ("--fall-back", "") => Meaning::FallBack,
                _ => Meaning::Other,
            };
            arguments.push(Argument { meaning, words });
        }
        Self(arguments)
    }

    /// The words of the command line.
    #[must_use]
    pub fn into_words(self) -> Vec<String> {
        self.0.into_iter().flat_map(|it| it.words).collect()
    }

    pub(crate) fn is_at_most_once(&self) -> bool {
        self.0.iter().any(|it| it.meaning == Meaning::AtMostOnce)
    }

    pub(crate) fn drops_state(&self) -> bool {
        self.0.iter().any(|it| it.meaning == Meaning::DropState)
    }

    pub(crate) fn sets_parallelism(&self) -> bool {
        self.0.iter().any(Argument::is_parallelism)
    }

    /// Removes the options with which a job may lose something: they count for one change only.
    pub(crate) fn without_consents(mut self) -> Self {
        self.0.retain(|it| !matches!(it.meaning, Meaning::DropState | Meaning::FallBack));
        self
    }

    /// The new arguments, with the parallelism of these unless they set it. By default a job has
    /// as many tasks as the machine that describes it has cores, and that may be another one now.
    pub(crate) fn replaced_by(self, new: Self) -> Self {
        let keeps_single = !new.sets_parallelism();
        let keeps_all = !new.0.iter().any(|it| it.meaning == Meaning::Parallelism);
        let kept = self.0.into_iter().filter(|it| match it.meaning {
            Meaning::Parallelism => keeps_all,
            Meaning::TasksOf(_) => keeps_single,
            _ => false,
        });
        Self(kept.map(Argument::in_one_word).chain(new.0).collect())
    }

    /// Gives these operators other numbers of tasks.
    #[must_use]
    pub fn with_tasks(self, tasks: &BTreeMap<String, u32>) -> Self {
        let is_replaced = |it: &Argument| match &it.meaning {
            Meaning::TasksOf(names) => matches!(&names[..], [name] if tasks.contains_key(name)),
            _ => false,
        };
        let kept = self.0.into_iter().filter(|it| !is_replaced(it));
        let (options, others): (Vec<_>, Vec<_>) = kept.partition(Argument::is_parallelism);
        // If several options name the same operator, the last one counts.
        let new = tasks.iter().map(|(name, tasks)| Argument {
            meaning: Meaning::TasksOf(vec![name.clone()]),
            words: vec![format!("{PARALLELISM_OF}={name}={tasks}")],
        });
        Self(options.into_iter().map(Argument::in_one_word).chain(new).chain(others).collect())
    }

    /// Keeps only the numbers of tasks of operators that `exists` accepts.
    #[must_use]
    pub fn with_tasks_only_of(mut self, exists: impl Fn(&str) -> bool) -> Self {
        self.0.retain(|it| match &it.meaning {
            Meaning::TasksOf(names) => names.iter().all(|name| exists(name)),
            _ => true,
        });
        self
    }
}
