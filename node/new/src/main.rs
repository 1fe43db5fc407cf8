//! `cargo run -p gear-new -- NAME` in a clone does what `gear-node new NAME` does.

use std::io::{self, Write as _};
use std::process::ExitCode;

use clap::Parser;
use gear_new::{New, NewError};

/// Creates the package of a Gear job, with sample data and tests.
#[derive(Parser)]
#[command(name = "gear-new", version)]
struct Cli {
    #[command(flatten)]
    new: New,
}

fn main() -> ExitCode {
    // A closed pipe does not change the result.
    match Cli::parse().new.create() {
        Ok(next_steps) => {
            let _ = write!(io::stdout(), "{next_steps}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            let _ = writeln!(io::stderr(), "gear-new: {error}");
            ExitCode::from(if matches!(error, NewError::Usage(_)) { 2 } else { 1 })
        }
    }
}
