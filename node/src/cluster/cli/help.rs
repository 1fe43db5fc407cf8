//! The text of `gear-node --help`. Clap can group options, but not commands.

use clap::Subcommand as _;

const EXAMPLES: &str = "\
Examples:
  gear-node new clicks                      Create a job
  gear-node start                           Start a cluster of one node
  gear-node submit target/release/clicks    Run the job on it
";

const GROUPS: [(&str, &str); 6] = [
    ("Get started", "new start submit"),
    ("See what apps do", "apps app top why logs incidents"),
    ("Change an app", "apply update scale rollback versions stop kill restart"),
    ("State and bad records", "state savepoint quarantine delete"),
    ("Look after a cluster", "nodes doctor voters drain undrain forget"),
    ("Install", "setup cert token completions"),
];

/// A template for clap, with the first line of each command's own help.
pub(super) fn template() -> String {
    let all = super::Command::augment_subcommands(clap::Command::new(""));
    let mut text = format!("{{about}}\n\n{EXAMPLES}\n{{usage-heading}} {{usage}}\n");
    for (title, names) in GROUPS {
        text += &format!("\n{title}:\n");
        for name in names.split(' ') {
            let about = all.find_subcommand(name).and_then(clap::Command::get_about);
            text.extend(about.map(|about| format!("  {name:<12} {about}\n")));
        }
    }
    text + "\n`gear-node help COMMAND` explains a command.\n\nOptions:\n{options}{after-help}"
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, Parser as _};

    use super::super::Cli;

    #[test]
    fn each_command_is_in_one_group_and_the_examples_are_valid() {
        let help = Cli::command().render_help().to_string();
        for command in Cli::command().get_subcommands() {
            let line = format!("\n  {} ", command.get_name());
            assert_eq!(help.matches(&line).count(), 1, "{line} in {help}");
        }
        for example in super::EXAMPLES.lines().skip(1) {
            let (line, _) = example.trim().split_once("  ").expect("it has a comment");
            assert!(Cli::try_parse_from(line.split(' ')).is_ok(), "{line}");
        }
    }
}
