//! The outline of a job, for people who look at it before it runs: its options, whatever its
//! arguments will be.

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::{Arg, ArgAction, Args as _, Command};
use serde::{Deserialize, Serialize};

use super::question::print_answer;
use crate::job::options::RuntimeOptions;
use crate::job::replace_rows;

/// The runtime's options that have an effect on a cluster. For the others, nodes or
/// `gear-node submit` have options of their own.
const ON_CLUSTER: [&str; 12] = [
    "parallelism",
    "parallelism_of",
    "key_groups",
    "epoch_interval",
    "guarantee",
    "on_bad_record",
    "keep_late",
    "in_any_order",
    "drop_state",
    "fall_back",
    "write_again",
    replace_rows::ID,
];

/// The outline of a job, from its binary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outline {
    /// The job's name.
    pub name: String,
    /// The version of Gear that it was built with.
    pub engine: String,
    /// Its options.
    pub options: Vec<JobOption>,
}

/// An option or argument of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct JobOption {
    /// How it is written on the command line, such as `--out`; null for an argument without a name.
    pub option: Option<String>,
    /// What its value is, in one word.
    pub name: String,
    /// What it does.
    pub help: String,
    /// Its default values; empty if it has none.
    pub default: Vec<String>,
    /// The values that it accepts; empty if there is no list of them.
    pub choices: Vec<String>,
    /// True if it must be given.
    pub required: bool,
    /// True if it can have several values.
    pub repeats: bool,
    /// True if it has a value, as in `--out=DIR`.
    pub takes_value: bool,
    /// True if every job has it.
    pub runtime: bool,
}

impl JobOption {
    fn new(of: &Arg, runtime: bool) -> Self {
        let long = of.get_long().map(|long| format!("--{long}"));
        let name = of.get_value_names().and_then(|names| names.first());
        let choices = of.get_possible_values();
        let choices = choices.iter().filter(|choice| !choice.is_hide_set());
        Self {
            option: long.or_else(|| of.get_short().map(|short| format!("-{short}"))),
            name: name.map_or_else(|| of.get_id().to_string(), ToString::to_string),
            help: of.get_help().map(ToString::to_string).unwrap_or_default(),
            default: of
                .get_default_values()
                .iter()
                .map(|value| value.to_string_lossy().into_owned())
                .collect(),
            choices: choices.map(|choice| choice.get_name().to_owned()).collect(),
            required: of.is_required_set(),
            repeats: matches!(of.get_action(), ArgAction::Append | ArgAction::Count),
            takes_value: of.get_action().takes_values(),
            runtime,
        }
    }

    /// The options of a job that matter on a cluster, its own first.
    fn all(of: &Command) -> Vec<Self> {
        let runtime = RuntimeOptions::augment_args(Command::new(""));
        let runtime: BTreeSet<&str> =
            runtime.get_arguments().map(|argument| argument.get_id().as_str()).collect();
        let shown = of.get_arguments().filter(|argument| !argument.is_hide_set());
        let options = shown.filter_map(|argument| {
            let id = argument.get_id().as_str();
            let is_runtime = runtime.contains(id) || id == replace_rows::ID;
            let matters = !is_runtime || ON_CLUSTER.contains(&id);
            matters.then(|| Self::new(argument, is_runtime))
        });
        let mut options: Vec<Self> = options.collect();
        options.sort_by_key(|option| option.runtime);
        options
    }
}

/// Prints the outline of a job with this command line.
pub(crate) fn print_outline(name: &str, command: &Command) -> ExitCode {
    let engine = env!("CARGO_PKG_VERSION").into();
    print_answer(&Outline { name: name.into(), engine, options: JobOption::all(command) })
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, Parser, ValueEnum};

    use super::*;

    #[derive(Clone, Debug, ValueEnum)]
    enum Colour {
        Red,
        Green,
    }

    #[derive(Parser)]
    struct Job {
        /// Files to read
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<String>,
        /// Folder of the output
        #[arg(long, value_name = "DIR", default_value = "out")]
        out: String,
        #[arg(short)]
        colour: Option<Colour>,
        #[arg(long)]
        exact: bool,
        #[arg(long, hide = true)]
        secret: bool,
        #[command(flatten)]
        runtime: RuntimeOptions,
    }

    #[test]
    fn a_form_can_be_made_of_the_options() {
        let options = JobOption::all(&crate::job::options::with_room::<replace_rows::ReplaceRows>(
            Job::command(),
        ));
        let own: Vec<_> = options.iter().filter(|it| !it.runtime).collect();
        let names: Vec<_> = own.iter().map(|it| it.option.as_deref()).collect();
        assert_eq!(names, [None, Some("--out"), Some("-c"), Some("--exact")]);
        let paths = JobOption {
            name: "PATH".into(),
            help: "Files to read".into(),
            required: true,
            repeats: true,
            takes_value: true,
            ..JobOption::default()
        };
        assert_eq!(*own[0], paths);
        assert_eq!((own[1].default.as_slice(), own[1].required), (&["out".to_owned()][..], false));
        assert_eq!(own[2].choices, ["red", "green"]);
        assert_eq!((own[3].takes_value, own[3].repeats), (false, false));
        let runtime: Vec<_> = options.iter().filter(|it| it.runtime).collect();
        assert_eq!(runtime.len(), ON_CLUSTER.len(), "an option has another name: {runtime:?}");
    }
}
