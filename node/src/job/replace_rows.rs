//! The option `--replace-rows`. It is apart from
//! [`RuntimeOptions`](super::options::RuntimeOptions), because a job may have an option of this
//! name, which then stays.

use clap::{ArgMatches, Args};

const LONG: &str = "replace-rows";
/// No field of a job's options can have this name.
pub(crate) const ID: &str = "gear replace-rows";

#[derive(Args, Debug)]
pub(crate) struct ReplaceRows {
    /// In a start without state, let the first copy replace all rows of the tables that the job
    /// upserts in PostgreSQL and Iceberg
    #[arg(id = ID, long = LONG)]
    _is_given: bool,
}

pub(crate) fn is_given(matches: &ArgMatches) -> bool {
    matches!(matches.try_get_one(ID), Ok(Some(true)))
}

/// Refuses a job for which the option would do nothing, or would lose rows.
pub(crate) fn check(mut tables: Vec<String>) -> Result<(), String> {
    tables.sort();
    match tables.windows(2).find(|pair| pair[0] == pair[1]) {
        _ if tables.is_empty() => Err(format!(
            "--{LONG} needs a sink with `.upsert` or `.apply` of PostgreSQL or Iceberg, and the \
             job has none; leave the option out"
        )),
        Some(pair) => Err(format!(
            "with --{LONG}, the two sinks of {} would delete each other's rows; join their streams \
             with `.union(..)` for one sink",
            pair[0]
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use clap::{Arg, ArgAction, Command};

    use super::*;
    use crate::job::options::with_room;

    #[test]
    fn an_option_of_the_job_with_this_name_replaces_nothing() {
        let given = |it| {
            is_given(&with_room::<ReplaceRows>(it).get_matches_from(["job", "--replace-rows"]))
        };
        let own = Arg::new("replace_rows").long(LONG).action(ArgAction::SetTrue);
        assert!(given(Command::new("job")) && !given(Command::new("job").arg(own)));
    }

    #[test]
    fn each_table_needs_exactly_one_sink() {
        let check = |tables: &str| check(tables.chars().map(String::from).collect());
        assert_eq!(check("ab"), Ok(()));
        assert!(check("").unwrap_err().contains("has none"));
        assert!(check("aba").unwrap_err().contains("two sinks of a "));
    }
}
