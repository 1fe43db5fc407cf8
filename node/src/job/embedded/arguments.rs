//! The options that identify a job: a state folder belongs to one job with one set of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use clap::ArgMatches;
use clap::parser::ValueSource;
use gear_core::common::collect::CollectMap;
use gear_core::dataplane::checkpoint::record::Identity;

use super::RunError;
use super::debug_text::Value;

/// The options with which a job was started.
#[derive(Clone, Debug, Default)]
pub(crate) struct Arguments {
    /// All of them as one text. The digest of this text is in every record of the commit log.
    text: String,
    /// What the command line knows about each option, by the name of its field; `None` if the job
    /// has no command line.
    known: Option<BTreeMap<String, KnownOption>>,
    unknown: Option<VaryingOption>,
}

/// An option that may have another value at each start of a job, because the job's state does not
/// depend on it. The author names it with a method of [`JobMain`](crate::JobMain).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VaryingOption {
    /// It changes what the program prints after the job.
    Display(&'static str),
    /// It says how to reach a server.
    Connection(&'static str),
}

impl VaryingOption {
    const fn field(self) -> &'static str {
        let (Self::Display(field) | Self::Connection(field)) = self;
        field
    }
}

impl fmt::Display for VaryingOption {
    /// Writes the call that names the option.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Display(field) => write!(f, ".display_option(\"{field}\")"),
            Self::Connection(field) => write!(f, ".connection_option(\"{field}\")"),
        }
    }
}

#[derive(Clone, Debug)]
struct KnownOption {
    /// What the user writes, such as `--out`.
    shown: String,
    /// True if the user has not given it another value than its default.
    is_default: bool,
    /// True if the state of the job does not depend on it.
    may_vary: bool,
}

impl Arguments {
    /// Arguments that are compared as a whole.
    pub(crate) fn whole(text: &str) -> Self {
        Self { text: text.into(), known: None, unknown: None }
    }

    /// The options of a command line, as `Debug` prints them. Those of `varying` may change between
    /// two runs of the job.
    pub(crate) fn new(
        text: String,
        command: &clap::Command,
        matches: &ArgMatches,
        varying: &[VaryingOption],
    ) -> Self {
        let known = command.get_arguments().map(|argument| {
            let id = argument.get_id().as_str();
            let shown = match argument.get_long() {
                Some(long) => format!("--{long}"),
                None => {
                    let names = argument.get_value_names().and_then(|names| names.first());
                    names.map_or_else(|| id.to_owned(), ToString::to_string)
                }
            };
            let is_given =
                !matches!(matches.value_source(id), None | Some(ValueSource::DefaultValue));
            let given = || matches.get_raw(id).into_iter().flatten();
            let is_default = !is_given
                || given().eq(argument.get_default_values().iter().map(|value| value.as_os_str()));
            let may_vary = varying.iter().any(|option| option.field() == id);
            (id.to_owned(), KnownOption { shown, is_default, may_vary })
        });
        let known: BTreeMap<String, KnownOption> = known.collect_map();
        let unknown = varying.iter().find(|option| !known.contains_key(option.field())).copied();
        Self { text, unknown, known: Some(known) }
    }

    /// The identity of the job with these options.
    pub(crate) fn identity(&self, app: &str) -> Identity {
        Identity {
            app: app.into(),
            digest: xxhash_rust::xxh3::xxh3_64(self.text.as_bytes()),
            arguments: if self.known.is_some() { masked(&self.text) } else { self.text.clone() },
        }
    }

    /// True if this job has been started with other options.
    pub(super) fn differ(&self, found: &Identity, app: &str) -> bool {
        found.app == app && !found.same_job(&self.identity(app))
    }

    /// What the job's program names as an option that may vary, although there is no such option.
    pub(crate) const fn unknown_option(&self) -> Option<VaryingOption> {
        self.unknown
    }

    /// Checks that a state folder belongs to this job, and returns the identity under which the job
    /// continues there. This is the one of the folder, which can differ in options that do not
    /// matter.
    ///
    /// # Errors
    /// [`RunError::OtherJob`] and [`RunError::OtherOptions`].
    pub(super) fn adopt(
        &self,
        found: Identity,
        app: &str,
        folder: &Path,
    ) -> Result<Identity, RunError> {
        let ours = self.identity(app);
        if found.same_job(&ours) {
            return Ok(found);
        }
        if found.app != app {
            return Err(RunError::OtherJob {
                folder: folder.into(),
                found: found.app,
                ours: app.into(),
            });
        }
        // Without a command line, the arguments mean something only to their author.
        let Some(known) = &self.known else { return Ok(ours) };
        match differences(&found.arguments, &self.text, known) {
            Some(differences) if differences.is_empty() => Ok(found),
            differences => Err(RunError::OtherOptions {
                folder: folder.into(),
                differences: differences.map_or_else(String::new, |differences| {
                    format!(": {}", differences.join(", and "))
                }),
            }),
        }
    }
}

/// How two sets of options differ, in words. `None` if one of them cannot be read.
fn differences(
    before: &str,
    now: &str,
    known: &BTreeMap<String, KnownOption>,
) -> Option<Vec<String>> {
    // What a version before 0.2.0 has stored is not masked.
    let plain = fields(Value::parse(now)?, known);
    let now = fields(Value::parse(&masked(now))?, known);
    let before = fields(Value::parse(before)?, known);
    let names: BTreeSet<&String> = before.keys().chain(now.keys()).collect();
    let mut found = Vec::new();
    for name in names {
        let option = known.get(name);
        if option.is_some_and(|option| option.may_vary) {
            continue;
        }
        let shown = option.map_or(name.as_str(), |option| &option.shown);
        match (before.get(name), now.get(name)) {
            (Some(before), Some(now)) if before != now && Some(before) != plain.get(name) => {
                let change = match (is_given(before), is_given(now)) {
                    (true, true) => "had another value",
                    (true, false) => "was given, and is not now",
                    (false, _) => "was not given",
                };
                found.push(format!("{shown} {change}{}", remedy(name)));
            }
            // The option is new in this version of the job.
            (None, Some(_)) if option.is_some_and(|option| !option.is_default) => {
                found.push(format!("{shown} did not exist"));
            }
            // It is the same, or this version of the job no longer has it.
            _ => {}
        }
    }
    Some(found)
}

/// What the author can do about a changed option that seems to list brokers. Otherwise the user
/// would have to keep old addresses, or discard the state.
fn remedy(field: &str) -> String {
    if !["broker", "bootstrap"].iter().any(|word| field.contains(word)) {
        return String::new();
    }
    format!(
        " (if it only says how to reach Kafka, add `.connection_option(\"{field}\")` to the job's \
         `JobMain`)"
    )
}

fn is_given(value: &str) -> bool {
    value != ABSENT && !value.is_empty()
}

/// The text of `Debug` with a digest in place of each string and character, because any option may
/// be a password. A digest hides it from a reader, and not from one who tries guesses.
fn masked(text: &str) -> String {
    let (mut all, mut chars) = (String::new(), text.chars());
    while let Some(next) = chars.next() {
        if !matches!(next, '"' | '\'') {
            all.push(next);
            continue;
        }
        let mut is_escaped = false;
        let is_inside = |it: &char| {
            let is_inside = is_escaped || *it != next;
            is_escaped = !is_escaped && *it == '\\';
            is_inside
        };
        let inside: String = chars.by_ref().take_while(is_inside).collect();
        let digest = xxhash_rust::xxh3::xxh3_64(inside.as_bytes()) >> 32;
        all.push_str(&format!("\"#{digest:08x}\""));
    }
    all
}

/// How `Debug` prints an option that was not given.
const ABSENT: &str = "None";

/// The values of all options by the names of their fields. A struct that is not an option itself
/// holds options that several jobs share.
fn fields(value: Value, known: &BTreeMap<String, KnownOption>) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let Value::Struct(_, mut rest) = value else { return found };
    while let Some((name, value)) = rest.pop() {
        let name = name.trim_start_matches("r#").to_owned();
        match value {
            Value::Struct(_, inner) if !known.contains_key(&name) => rest.extend(inner),
            value => {
                found.insert(name, value.to_string());
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command};

    use super::*;

    #[derive(Args, Clone, Debug)]
    struct Options {
        #[arg(value_name = "PATH")]
        paths: Vec<String>,
        #[command(flatten)]
        more: More,
        #[arg(long, default_value_t = 10)]
        top: usize,
        #[arg(long)]
        limit: Option<u32>,
        #[arg(long)]
        exact: bool,
    }

    #[derive(Args, Clone, Debug)]
    struct More {
        #[arg(long, default_value = "out")]
        out: String,
        #[arg(long, default_value = "one:9092")]
        brokers: String,
        #[arg(long)]
        ca: Option<String>,
    }

    /// The text that an earlier version has left in the commit log. For that version, the brokers
    /// were an option like any other.
    const BEFORE: &str =
        r#"Options { paths: ["a b"], out: "out", brokers: "one:9092", top: 10, gone: 7 }"#;
    const VARYING: [VaryingOption; 3] = [
        VaryingOption::Display("top"),
        VaryingOption::Connection("brokers"),
        VaryingOption::Connection("ca"),
    ];

    fn arguments(words: &[&str]) -> Arguments {
        let command = Options::augment_args(Command::new("job").no_binary_name(true));
        let matches = command.clone().get_matches_from(words);
        let options = <Options as clap::FromArgMatches>::from_arg_matches(&matches).unwrap();
        Arguments::new(format!("{options:?}"), &command, &matches, &VARYING)
    }

    fn adopt(words: &[&str]) -> Result<Identity, String> {
        let found = Arguments::whole(BEFORE).identity("job");
        let adopted = arguments(words).adopt(found.clone(), "job", Path::new("state"));
        adopted.inspect(|adopted| assert_eq!(*adopted, found)).map_err(|error| error.to_string())
    }

    #[test]
    fn new_options_and_those_that_may_vary_make_no_other_job() {
        for words in [
            &["a b"][..],
            &["a b", "--top", "20"],
            &["a b", "--out", "out"],
            &["--top=10", "a b"],
            &["a b", "--brokers", "two:9092,three:9092"],
            &["a b", "--brokers", "two:9093", "--ca", "/etc/ca.pem"],
        ] {
            assert!(adopt(words).is_ok(), "{words:?}: {:?}", adopt(words));
        }
    }

    #[test]
    fn other_options_are_named_as_the_user_writes_them() {
        for (words, differences) in [
            (&["c"][..], "PATH had another value"),
            (&["a b", "--out", "x"], "--out had another value"),
            (&["a b", "--limit", "5"], "--limit did not exist"),
            (&["a b", "--exact"], "--exact did not exist"),
            (&["--top", "1"], "PATH was given, and is not now"),
        ] {
            let error = adopt(words).unwrap_err();
            assert!(error.contains(differences) && error.contains("--fresh"), "{error}");
            assert!(!error.contains(['{', '"']), "{error}");
        }
    }

    #[test]
    fn neither_the_state_nor_an_error_has_the_value_of_an_option() {
        let found = arguments(&["--out", r#"s3cr3t"\"#, "--top", "1"]).identity("job");
        assert!(!found.arguments.contains("s3cr3t"), "{}", found.arguments);
        let adopt = |words: &[&str]| arguments(words).adopt(found.clone(), "job", Path::new("a"));
        assert_eq!(adopt(&["--out", r#"s3cr3t"\"#, "--top", "2"]).ok().as_ref(), Some(&found));
        let error = adopt(&["--out", "s3cr3t-2"]).unwrap_err().to_string();
        assert!(error.contains("--out had another value") && !error.contains("s3cr3t"), "{error}");
    }

    #[test]
    fn other_brokers_are_refused_with_the_call_that_permits_them() {
        let now = BEFORE.replace("one:9092", "two:9092");
        let found = differences(BEFORE, &now, &BTreeMap::new()).unwrap();
        assert!(found[0].contains(r#"add `.connection_option("brokers")`"#), "{found:?}");
    }

    #[test]
    fn another_job_is_refused_by_its_name() {
        let found = Arguments::whole(BEFORE).identity("other");
        let error = arguments(&["a b"]).adopt(found, "job", Path::new("state")).unwrap_err();
        assert!(error.to_string().contains("the job `other`, and this is `job`"), "{error}");
    }

    #[test]
    fn an_option_that_may_vary_has_to_exist() {
        assert_eq!(arguments(&[]).unknown_option(), None);
        let command = Command::new("job");
        let matches = command.clone().get_matches_from(["job"]);
        for (option, call) in [
            (VaryingOption::Display("top"), r#".display_option("top")"#),
            (VaryingOption::Connection("brokers"), r#".connection_option("brokers")"#),
        ] {
            let wrong = Arguments::new(String::new(), &command, &matches, &[option]);
            assert_eq!(wrong.unknown_option().map(|it| it.to_string()).as_deref(), Some(call));
        }
    }
}
