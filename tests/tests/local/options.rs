//! The documents have every option of the programs, with its variable and its default.

use std::collections::BTreeMap;

use clap::{Arg, Args as _, Command, CommandFactory as _};
use gear_node::RuntimeOptions;
use gear_node::cli::Cli;
use gear_tidy::assert_none;
use gear_tidy::documents::{Page, Row, codes, rows};

/// What the options of a job belong to, beside the commands of `gear-node`.
const JOB: &str = "a job";
/// Commands that ask no cluster.
const ALONE: [&str; 6] = ["new", "start", "setup", "cert", "token", "completions"];
/// Whose options a table lists that has no column for it, by the begin of the title above it; the
/// titles of other tables name the command.
const TABLES: [(&str, &[&str]); 2] =
    [("Runtime options of a job", &[JOB]), ("Options of a node", &["start"])];
/// The title above the options that all commands share that ask a cluster.
const SHARED: &str = "Options of every command that asks a cluster";

/// An option as the program has it.
#[derive(Debug)]
struct Known {
    variable: String,
    default: Preset,
}

/// What an option is if it is not given.
#[derive(Debug)]
enum Preset {
    /// This.
    Value(String),
    /// What its help says in words.
    Words,
    /// Nothing.
    None,
}

fn known(argument: &Arg) -> Known {
    let variable = argument.get_env().unwrap_or_default().to_string_lossy().into_owned();
    let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
    let told = help.split_once("[default: ").and_then(|(_, rest)| rest.split(']').next());
    let values = argument.get_default_values();
    let default = if let [value] = values {
        let takes_value = argument.get_action().takes_values();
        let value = value.to_string_lossy().into_owned();
        if takes_value { Preset::Value(value) } else { Preset::None }
    } else if let Some(told) = told.filter(|it| !it.contains(' ')) {
        Preset::Value(told.to_owned())
    } else if told.is_some() || help.contains(" unless given") || help.contains("[default]") {
        Preset::Words
    } else {
        Preset::None
    };
    Known { variable, default }
}

/// Every option of a job and of the commands of `gear-node`, by the command and its name.
fn options() -> BTreeMap<(String, String), Known> {
    let mut all = BTreeMap::new();
    let job = RuntimeOptions::augment_args(Command::new(JOB));
    let mut commands = vec![(JOB.to_owned(), job)];
    commands.extend(Cli::command().get_subcommands().map(|it| (it.get_name().into(), it.clone())));
    while let Some((name, command)) = commands.pop() {
        for argument in command.get_arguments().filter(|it| !it.is_hide_set()) {
            if let Some(long) = argument.get_long().filter(|it| !["help", "version"].contains(it)) {
                all.insert((name.clone(), format!("--{long}")), known(argument));
            }
        }
        let more = command.get_subcommands().filter(|it| it.get_name() != "help");
        commands.extend(more.map(|it| (format!("{name} {}", it.get_name()), it.clone())));
    }
    all
}

/// The commands whose options a row lists.
fn commands_of(row: &Row) -> Vec<String> {
    let owned = |names: &[&str]| names.iter().map(|it| (*it).to_owned()).collect();
    if let Some(cell) = row.cells.get("Command") {
        return codes(cell).map(str::to_owned).collect();
    }
    if row.title.starts_with(SHARED) {
        let all = Cli::command();
        let asking = all.get_subcommands().map(Command::get_name);
        return owned(&asking.filter(|it| !ALONE.contains(it)).collect::<Vec<_>>());
    }
    if let Some((_, commands)) = TABLES.iter().find(|(title, _)| row.title.starts_with(title)) {
        return owned(commands);
    }
    let named = codes(&row.title).next().and_then(|it| it.split(' ').next());
    owned(&named.into_iter().collect::<Vec<_>>())
}

#[test]
fn every_option_stands_in_the_configuration_with_its_default() {
    const PAGES: [&str; 2] = ["docs/reference/configuration.md", "docs/reference/commands.md"];
    let rows = PAGES
        .into_iter()
        .map(|path| Page::read(path).unwrap_or_else(|error| panic!("{error}")))
        .flat_map(|page| rows(&page).into_iter().map(move |row| (page.path.clone(), row)));
    let mut options = options();
    let mut breaches = Vec::new();
    for (path, row) in rows {
        let Some(option) = row.cells.get("Option").and_then(|it| codes(it).next()) else {
            continue;
        };
        let cell = |name: &str| row.cells.get(name).map(String::as_str).unwrap_or_default();
        for command in commands_of(&row) {
            let place = format!("{path}:{}: `{option}` of `{command}`", row.line);
            let Some(known) = options.remove(&(command, option.to_owned())) else {
                breaches.push(format!("{place} does not exist, or stands there twice"));
                continue;
            };
            let variable = codes(cell("Variable")).next().unwrap_or_default();
            if row.cells.contains_key("Variable") && variable != known.variable {
                breaches.push(format!("{place}: its variable is `{}`", known.variable));
            }
            let default = cell("Default");
            let is_right = match &known.default {
                Preset::Value(value) => codes(default).next() == Some(value),
                Preset::Words => !default.is_empty(),
                // Words may say what happens then, but there is no value.
                Preset::None => !(default.starts_with('`') && default.ends_with('`')),
            };
            if !is_right {
                breaches.push(format!("{place}: its default is {:?}", known.default));
            }
        }
    }
    let pages = PAGES.join(" or ");
    let missing = options
        .keys()
        .map(|(command, option)| format!("`{option}` of `{command}` is missing in {pages}"));
    breaches.extend(missing);
    assert_none(&breaches);
}
