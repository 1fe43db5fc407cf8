//! Jobs that read history with little memory. A line of their input is a time in seconds, a key and
//! a text, with tabs between them.

use std::process::ExitCode;

use gear_node::prelude::*;

#[derive(clap::Args, Clone, Debug)]
struct Options {
    /// The files of the sessions, or of the left side of the join
    left: String,

    /// The files of the right side. Without them, the job computes sessions
    right: Option<String>,

    /// The files are read in the order of their time
    #[arg(long)]
    sorted: bool,

    /// The records of a file are in any order
    #[arg(long)]
    any_order: bool,

    /// Seconds by which the records may be out of order
    #[arg(long, default_value_t = 0)]
    bound: u64,

    /// Follows the files. They are idle after an hour
    #[arg(long)]
    follow: bool,

    /// Do not end after the last record
    #[arg(long)]
    hold: bool,

    /// Most bytes of a part of a file
    #[arg(long, default_value_t = 32 << 20)]
    split: u64,

    /// Folder for the results
    #[arg(long, default_value = "out")]
    out: String,
}

/// A time in seconds, a key and a text.
type Row = (i64, String, String);

fn row(line: &str) -> Result<Row, String> {
    let mut fields = line.split('\t');
    let at = fields.next().and_then(|at| at.parse().ok()).ok_or("the time is not a number")?;
    let key = fields.next().expect("a line has a key");
    Ok((at, key.into(), fields.next().unwrap_or_default().into()))
}

fn main() -> ExitCode {
    gear_node::main("backfill", job)
}

fn job(app: &mut App<Options>) -> Result<()> {
    let Options { left, right, sorted, any_order, bound, follow, hold, split, out } =
        app.options().clone();
    if hold {
        let ticks = generate::from_fn(u64::MAX, 1, |number| number).rate(1);
        app.source("ticks", ticks).sink("nowhere", blackhole::sink::<u64>());
    }
    let mut read = |name: &str, pattern: String| {
        let files = files::source([pattern]).split_bytes(split);
        let files = if any_order { files.in_any_order() } else { files };
        let watermarks = Watermarks::bounded(seconds(bound));
        let (files, watermarks) = if follow {
            (files.follow(), watermarks.idle_after(minutes(60)))
        } else {
            (files, watermarks)
        };
        app.source(name, if sorted { files.in_time_order() } else { files })
            .parse(&format!("parse-{name}"), |line| row(line))
            .timed(&format!("{name}-time"), watermarks, |row| EventTime::from_seconds(row.0))
            .key_by(|row| row.1.clone())
    };
    let (left, sink) =
        (read("left", left), files::lines_sink::<String>(out).roll_after(seconds(1)));
    match right {
        Some(right) => left
            .join(read("right", right), Within::of(seconds(1)))
            .inner("pairs")
            .map("line", |(left, right)| format!("{} {} {}", left.1, left.0, right.0))
            .sink("out", sink),
        None => left
            .window(Session::gap(minutes(30)))
            .count("sessions")
            .map("line", |(key, _, count)| format!("{key} {count}"))
            .sink("out", sink),
    }
    Ok(())
}
