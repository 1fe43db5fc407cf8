//! A job that is written against the fifth release, commit 1bc25d99, whose sinks of Parquet stage
//! rows. Every later version must deliver these. Do not change it.

use std::process::ExitCode;

use gear_node::prelude::*;

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, Record)]
struct Row {
    number: u64,
    text: Option<String>,
    digits: Vec<u32>,
}

#[derive(Clone, Debug, clap::Args)]
struct Options {
    /// Reads slowly, so that it can be killed with staged rows
    #[arg(long)]
    slow: bool,
    /// Writes the numbers of the intact rows in the files to `numbers`
    #[arg(long)]
    check: Option<String>,
}

fn row(number: u64) -> Row {
    let text = (!number.is_multiple_of(3)).then(|| format!("text {}", number % 7));
    Row { number, text, digits: vec![7; number as usize % 3] }
}

fn main() -> ExitCode {
    gear_node::JobMain::new("staged", job).display_option("slow").run()
}

fn job(app: &mut App<Options>) -> Result<()> {
    let Options { slow, check } = app.options().clone();
    if let Some(folder) = check {
        app.source("rows", files::parquet_source::<Row>([folder]))
            .filter("intact", |it| format!("{it:?}") == format!("{:?}", row(it.number)))
            .map("number", |it| it.number)
            .sink("numbers", files::lines_sink::<u64>("numbers"));
        return Ok(());
    }
    let rows = generate::from_fn(20_000, 2, row).rate(if slow { 500 } else { 1_000_000 });
    let rows = app.source("rows", rows).fork();
    let folder = |it: &Row| files::Folder::new().column("half", it.number % 2);
    rows.clone().sink("plain", files::parquet::<Row>("out/plain"));
    rows.sink("divided", files::parquet::<Row>("out/divided").folder_by(folder));
    Ok(())
}
