//! Jobs that read a log of changes. Each writes a sum of the latest amounts.

use std::process::ExitCode;

use gear_node::prelude::*;

#[derive(clap::Args, Clone, Debug)]
struct Options {
    /// What keeps the table: `total`, `foreign` or `as-of`
    table: String,

    /// The files of the changes
    changes: String,

    /// How many tasks read them
    #[arg(long)]
    readers: Option<u32>,
}

#[derive(Clone, Debug, serde::Deserialize, Record)]
struct Change {
    at: i64,
    id: u64,
    amount: u64,
}

fn main() -> ExitCode {
    gear_node::main("changes", job)
}

fn job(app: &mut App<Options>) -> Result<()> {
    let Options { table, changes, readers } = app.options().clone();
    let mut read = |name: &str, pattern: &str| {
        let rows = app.source(name, json::source::<Change>([pattern]).split_bytes(20_000)).timed(
            &format!("{name}-time"),
            Watermarks::bounded(seconds(100)),
            |change| EventTime::from_seconds(change.at),
        );
        let rows = if let Some(tasks) = readers { rows.set_parallelism(tasks) } else { rows };
        rows.key_by(|change| change.id)
    };
    let changes = read("changes", &changes);
    let sums = match table.as_str() {
        "total" => changes.total("sum", |change| Some((0_u8, change.amount))).fork(),
        "foreign" => changes
            .join_foreign(read("ids", "ids.json"), |change| change.id)
            .inner("joined")
            .key_by(|(change, _)| change.id)
            .total("sum", |(change, _)| Some((0_u8, change.amount)))
            .fork(),
        _ => read("ids", "ids.json")
            .join(changes, AsOf::event_time())
            .inner("joined")
            .key_by(|_| 0_u8)
            .fold("sum", 0_u64, |sum, (_, change)| *sum += change.amount)
            .fork(),
    };
    sums.map("line", |(_, sum)| sum.to_string()).sink("out", files::lines_sink::<String>("out"));
    Ok(())
}
