//! The jobs of `against`: `job JOB INPUT OUTPUT`. They compile with each commit since a7c9c448, and
//! need no connector for a server, which would take most of the time of both builds.

#[allow(dead_code, reason = "the everyday job has more kinds of input")]
#[path = "job/src/records.rs"]
mod records;

use gear_node::prelude::*;

use records::{Flat, View};

const KEYS: u64 = 1_000_000;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Job {
    Keyed,
    Json,
    Csv,
    Filter,
}

#[derive(Clone, Debug, clap::Args)]
struct Options {
    job: Job,
    /// The folder to read, or the number of records of `keyed`
    input: String,
    /// The folder to write
    output: String,
}

macro_rules! per_minute {
    ($views:expr, $output:expr) => {{
        $views
            .timed("time", Watermarks::bounded(seconds(5)), |view| view.at)
            .key_by_str(|view| &view.page)
            .window(Tumbling::of(minutes(1)))
            .fold("sums", (0, 0), |sums: &mut (u64, u64), view| {
                *sums = (sums.0 + 1, sums.1 + view.bytes);
            })
            .map("line", |(page, window, (views, bytes))| {
                format!("{},{page},{views},{bytes}", window.start.as_seconds())
            })
            .sink("out", files::lines_sink::<String>($output));
    }};
}

fn job(app: &mut App<Options>) -> Result<()> {
    let Options { job, input, output } = app.options().clone();
    match job {
        Job::Keyed => {
            let key = |number: u64| (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % KEYS;
            app.source("keys", generate::from_fn(input.parse().expect("it is a number"), 2, key))
                .key_by(|key| *key)
                .count("counts")
                .map("line", |(_, count)| count.to_string())
                .sink("out", files::lines_sink::<String>(output));
        }
        Job::Json => per_minute!(app.source("views", json::source::<View>([input])), output),
        Job::Csv => per_minute!(app.source("views", csv::source::<View>([input])), output),
        Job::Filter => {
            let views = app.source("views", json::source::<Flat>([input]));
            views.filter("succeeded", |view| view.status < 400).sink("out", files::json(output));
        }
    }
    Ok(())
}

fn main() -> std::process::ExitCode {
    gear_node::main("against", job)
}
