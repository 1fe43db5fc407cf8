//! A job whose stored data is new in commit 200734c2: a large state whose long keys have several
//! states, with and without pages, and the position in a followed log. The state of the fixture
//! depends on its names and types, so do not change these.
//!
//! Each line of the log is a number. With `--bucket`, it copies files of Parquet instead.

use std::process::ExitCode;

use gear_node::prelude::*;

const RECORDS: u64 = 4_000;
/// The text that a record adds to its key. It compresses well, so the fixture is small.
const TEXT_BYTES: usize = 8_192;

#[derive(Clone, Debug, serde::Deserialize, Record)]
struct Row {
    number: u64,
}

#[derive(Clone, Debug, clap::Args)]
struct Options {
    /// Follows this folder of Parquet
    #[arg(long)]
    bucket: Option<String>,
}

/// Collects the records of a key, and emits the sum of its intact ones when all are there.
#[derive(Clone, Copy, Default)]
struct Collect {
    keys: u64,
    count: ValueState<u64>,
    /// The first record of the key, and then the later ones.
    first: ValueState<(u64, String)>,
    texts: MapState<u64, String>,
}

fn text(number: u64) -> String {
    format!("{number:08}").repeat(TEXT_BYTES / 8)
}

impl Process for Collect {
    type Key = String;
    type In = u64;
    type Out = u64;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        (self.count, self.first) = (states.value("count"), states.value("first"));
        self.texts = states.map("texts");
    }

    fn on_record(&mut self, number: u64, cx: &mut ProcessContext<'_, u64, ()>) {
        let count = cx.get(self.count).unwrap_or(0) + 1;
        cx.set(self.count, &count);
        if count == 1 {
            cx.set(self.first, &(number, text(number)));
        } else {
            cx.map_set(self.texts, &number, &text(number));
        }
        if count == RECORDS / self.keys {
            let first = cx.get(self.first).filter(|(it, saved)| *saved == text(*it));
            let later = cx.map_keys(self.texts).into_iter();
            let later: u64 = later.filter(|it| cx.map_get(self.texts, it) == Some(text(*it))).sum();
            cx.emit(first.map_or(0, |(it, _)| it) + later);
        }
    }
}

fn main() -> ExitCode {
    gear_node::main("long-keys", job)
}

fn job(app: &mut App<Options>) -> Result<()> {
    if let Some(bucket) = app.options().bucket.clone() {
        app.source("rows", files::parquet_source::<Row>([bucket]).follow())
            .map("number", |row| row.number)
            .sink("numbers", files::lines_sink::<u64>("out/numbers"));
        return Ok(());
    }
    let numbers = app
        .source("lines", files::source(["numbers.log"]).follow())
        .try_map::<u64, _, _>("parse", |line| line.parse::<u64>())
        .fork();
    numbers.clone().sink("numbers", files::lines_sink::<u64>("out/numbers"));
    for (name, keys) in [("small", RECORDS / 2), ("paged", 4)] {
        numbers
            .clone()
            .key_by(move |number| format!("{:032}", number % keys))
            .process(name, Collect { keys, ..Collect::default() })
            .sink(&format!("{name}-sums"), files::lines_sink::<u64>(format!("out/{name}")));
    }
    Ok(())
}
