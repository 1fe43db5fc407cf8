//! Generates the tables of `docs/reference`, and keeps the pages equal to them.

use std::fs;
use std::path::Path;
use std::sync::Mutex;

use clap::{Arg, Args as _, Command, CommandFactory as _};

use super::cli::{Cli, Connection};
use crate::RuntimeOptions;
use crate::job::capture::CaptureOptions;
use crate::job::replace_rows::ReplaceRows;
use crate::job::savepoint::SavepointOption;

/// Asserts that a page has this text between `<!-- generated: NAME -->` and `<!-- end -->`.
pub(super) fn assert_generated(page: &str, name: &str, text: &str) {
    static PAGES: Mutex<()> = Mutex::new(());
    let _alone = PAGES.lock();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(page);
    let (found, mark) = (fs::read_to_string(&path).unwrap(), format!("<!-- generated: {name} -->"));
    let (before, rest) = found.split_once(&mark).unwrap_or_else(|| panic!("{page} lacks {mark}"));
    let behind = &rest[rest.find("<!-- end -->").expect("each part has an end")..];
    let expected = format!("{before}{mark}\n\n{}\n\n{behind}", text.trim());
    if std::env::var_os("GEAR_TEST_REWRITE").is_some() {
        return fs::write(&path, expected).unwrap();
    }
    assert!(
        found == expected,
        "`{name}` in {page} differs from the program: change the text in the source, and run \
         `GEAR_TEST_REWRITE=1 cargo t --lib reference_`"
    );
}

/// A table of Markdown, without the columns that are empty.
pub(super) fn table<const N: usize>(
    titles: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let rows: Vec<_> = rows.collect();
    let used: Vec<_> = (0..N).filter(|at| rows.iter().any(|row| !row[*at].is_empty())).collect();
    let line = |row: &[String; N]| {
        let cells = used.iter().map(|at| row[*at].replace('\n', " ").replace('|', "\\|"));
        format!("| {} |\n", cells.collect::<Vec<_>>().join(" | "))
    };
    let head = [titles, ["---"; N]].map(|row| row.map(String::from));
    head.iter().chain(&rows).filter(|_| !rows.is_empty()).map(line).collect()
}

/// Names in backquotes, separated by commas.
pub(super) fn codes(names: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    names.into_iter().map(|it| format!("`{it}`")).collect::<Vec<_>>().join(", ")
}

fn option(argument: &Arg) -> [String; 4] {
    let help = argument.get_long_help().or(argument.get_help()).expect("it has help").to_string();
    let (help, in_words) = help.split_once(" [default: ").unwrap_or((&help, ""));
    let (mut meaning, mut default) = (help.to_owned(), in_words.trim_end_matches(']').to_owned());
    if argument.get_action().takes_values() {
        default += &codes(argument.get_default_values().iter().map(|it| it.display()));
        for value in argument.get_possible_values().iter().filter(|it| !it.is_hide_set()) {
            meaning += &format!("<br>`{}`", value.get_name());
            meaning.extend(value.get_help().map(|help| format!(": {help}")));
        }
    }
    let short = argument.get_short().map(|it| format!("-{it}"));
    let names = codes(short.into_iter().chain([argument.to_string()]));
    [names, codes(argument.get_env().map(|it| it.display())), default, meaning]
}

fn options(mut command: Command, is_listed: impl Fn(&Arg) -> bool) -> String {
    command.build();
    let shown = command.get_arguments().filter(|it| !it.is_hide_set() && it.get_id() != "help");
    table(
        ["Option", "Variable", "Default", "Meaning"],
        shown.filter(|it| is_listed(it)).map(option),
    )
}

/// A section for each command below this one, without the options that they share.
fn sections(parent: &Command, before: &str, shared: &Command) -> String {
    let is_own = |it: &Arg| shared.get_arguments().all(|other| other.get_id() != it.get_id());
    let section = |command: &Command| {
        let name = format!("{before}{}", command.get_name());
        if command.has_subcommands() {
            return sections(command, &format!("{name} "), shared);
        }
        let about = command.get_long_about().or(command.get_about()).expect("it has help");
        let usage = command.clone().render_usage().to_string().replace("Usage: ", "");
        let options = options(command.clone(), |it| is_own(it) && it.get_id() != "json");
        format!("### `{name}`\n\n`{usage}`\n\n{about}\n\n{options}").trim().to_owned() + "\n\n"
    };
    let commands = parent.get_subcommands();
    commands.filter(|it| !["help", "start"].contains(&it.get_name())).map(section).collect()
}

#[test]
fn the_commands_and_options_are_those_of_the_programs() {
    let (mut cli, shared) = (Cli::command(), Connection::augment_args(Command::new("")));
    cli.build();
    assert_generated("commands.md", "commands", &sections(&cli, "", &shared));
    for (page, name, command) in [
        ("commands.md", "connection", shared),
        (
            "configuration.md",
            "job",
            SavepointOption::augment_args(CaptureOptions::augment_args(ReplaceRows::augment_args(
                RuntimeOptions::augment_args(Command::new("")),
            ))),
        ),
        ("configuration.md", "node", cli.find_subcommand("start").unwrap().clone()),
    ] {
        assert_generated(page, name, &options(command, |_| true));
    }
}
