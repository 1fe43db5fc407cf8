//! The jobs of `against`: `job JOB INPUT OUTPUT`. They compile with each commit since a7c9c448, and
//! need no connector for a server, which would take most of the time of both builds.

#[allow(dead_code, reason = "the everyday job has more kinds of input")]
#[path = "job/src/records.rs"]
mod records;
#[macro_use]
#[path = "job/src/steps.rs"]
mod steps;

use gear_node::prelude::*;

use records::{Flat, Nested, View};

const KEYS: u64 = 1_000_000;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Job {
    Keyed,
    Json,
    Csv,
    #[cfg(feature = "parquet")]
    Parquet,
    Filter,
    Stdin,
}

#[derive(Clone, Debug, clap::Args)]
struct Options {
    job: Job,
    /// The folder to read, or the number of records of `keyed`
    input: String,
    /// The folder to write
    output: String,
    /// `flat` or `nested`
    shape: Option<String>,
}

/// Writes how often each number occurs.
macro_rules! count {
    ($numbers:expr, $output:expr) => {
        $numbers
            .key_by(|number| *number)
            .count("counts")
            .map("line", |(_, count)| count.to_string())
            .sink("out", files::lines_sink::<String>($output))
    };
}

fn job(app: &mut App<Options>) -> Result<()> {
    let Options { job, input, output, shape } = app.options().clone();
    match job {
        Job::Keyed => {
            let key = |number: u64| (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % KEYS;
            let records = input.parse().expect("it is a number");
            count!(app.source("keys", generate::from_fn(records, 2, key)), output);
        }
        Job::Stdin => {
            let lines = app.source("lines", stdin::lines());
            count!(lines.map("length", |line| line.len() as u64), output);
        }
        Job::Json => {
            let views = app.source("views", json::source::<View>([input]));
            write_lines!(per_minute!(views, key_by_str(|view| &view.page)), output);
        }
        Job::Csv => {
            let views = app.source("views", csv::source::<View>([input]));
            write_lines!(per_minute!(views, key_by_str(|view| &view.page)), output);
        }
        #[cfg(feature = "parquet")]
        Job::Parquet => {
            let views = app.source("views", files::parquet_source::<View>([input]).assume_utc());
            write_lines!(per_minute!(views, key_by_str(|view| &view.page)), output);
        }
        Job::Filter if shape.as_deref() == Some("nested") => {
            filter!(app.source("views", json::source::<Nested>([input])), output);
        }
        Job::Filter => filter!(app.source("views", json::source::<Flat>([input])), output),
    }
    Ok(())
}

fn main() -> std::process::ExitCode {
    gear_node::main("against", job)
}
