//! A job that is written against the fifth release, commit 1bc25d99. It follows more files of
//! Parquet than a position holds, and has keys that are split into pages. It must compile with
//! every later version, and continue from what the release has stored. Do not change it.
//!
//! Each file has one number. The fixture has read all below 1,100, and the last is 1,199.

use std::process::ExitCode;

use gear_node::prelude::*;

const KEYS: u64 = 4;
const RECORDS_OF_KEY: u64 = 300;
/// The text that each record adds to its key. It compresses well, so the fixture is small.
const TEXT_BYTES: usize = 16_384;

#[derive(Clone, Debug, serde::Deserialize, Record)]
struct Row {
    number: u64,
}

/// Collects the records of a key, and emits the sum of its intact ones when all are there.
#[derive(Clone, Copy, Default)]
struct Collect {
    count: ValueState<u64>,
    texts: MapState<u64, String>,
}

fn text(number: u64) -> String {
    format!("{number:08}").repeat(TEXT_BYTES / 8)
}

impl Process for Collect {
    type Key = u64;
    type In = u64;
    type Out = u64;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        (self.count, self.texts) = (states.value("count"), states.map("texts"));
    }

    fn on_record(&mut self, number: u64, cx: &mut ProcessContext<'_, u64, ()>) {
        let count = cx.get(self.count).unwrap_or(0) + 1;
        cx.set(self.count, &count);
        cx.map_set(self.texts, &number, &text(number));
        if count == RECORDS_OF_KEY {
            let numbers = cx.map_keys(self.texts).into_iter();
            let sum = numbers.filter(|it| cx.map_get(self.texts, it) == Some(text(*it))).sum();
            cx.emit(sum);
        }
    }
}

fn main() -> ExitCode {
    gear_node::main("pages", job)
}

pub(crate) fn job(app: &mut App) -> Result<()> {
    let rows = app.source("rows", files::parquet_source::<Row>(["in"]).follow());
    let numbers = rows.map("number", |row| row.number).fork();
    numbers
        .clone()
        .try_map::<u64, _, _>("check", |it| if *it == 7 { Err("seven") } else { Ok(*it) })
        .sink("numbers", files::lines_sink::<u64>("out/numbers"));
    numbers
        .key_by(|number| number % KEYS)
        .process("collect", Collect::default())
        .sink("sums", files::lines_sink::<u64>("out/sums"));
    Ok(())
}
