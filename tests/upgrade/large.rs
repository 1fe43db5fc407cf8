//! A job that is written against the fourth release, commit 137cd92b. It has state that is larger
//! than its memory, a source and a sink of the kit, and a sink of whole files. It must compile with
//! every later version, and continue from what the release has stored. Do not change it.
//!
//! With `--pause`, the input stops in the middle, and the kit's sink delivers nothing. So the
//! fixture has layers of state, a position, and output that is committed but only staged.

use std::path::Path;
use std::process::ExitCode;

use gear_node::prelude::*;

const RECORDS: u64 = 6_000;
const KEYS: u64 = 2_000;
/// The text in the state of each key. It compresses well, so the fixture is small.
const TEXT_BYTES: usize = 8_192;

#[derive(clap::Args, Clone, Debug)]
struct Options {
    /// Stop the input in the middle, and deliver no batch
    #[arg(long)]
    pause: bool,
}

struct Numbers {
    pauses: bool,
}

impl kit::Reader for Numbers {
    type Out = u64;
    type Position = u64;

    async fn read(
        &self,
        _: &str,
        after: Option<u64>,
        out: &mut kit::Output<Self>,
    ) -> Result<(), kit::Failure> {
        for number in after.map_or(0, |it| it + 1)..RECORDS {
            if self.pauses && number == RECORDS / 2 {
                std::future::pending::<()>().await;
            }
            out.push(number, number).await;
        }
        Ok(())
    }
}

/// Writes each batch to a file that has its id as its name.
struct Batches {
    pauses: bool,
}

impl kit::Writer for Batches {
    type In = u64;

    fn place(&self) -> String {
        "out/batches".into()
    }

    fn encode(&self, number: &u64, out: &mut Vec<u8>) -> Result<(), kit::Refused> {
        out.extend(format!("{number}\n").bytes());
        Ok(())
    }

    async fn deliver(&self, batch: &kit::Batch<'_>) -> Result<(), kit::Failure> {
        if self.pauses {
            return Err(kit::Failure::again("it pauses"));
        }
        std::fs::create_dir_all(self.place())?;
        Ok(std::fs::write(Path::new(&self.place()).join(batch.id()), batch.bytes())?)
    }
}

fn main() -> ExitCode {
    gear_node::JobMain::new("large", job).connection_option("pause").run()
}

fn job(app: &mut App<Options>) -> Result<()> {
    let pauses = app.options().pause;
    let lines = |name: &str| files::lines_sink::<String>(format!("out/{name}"));
    let at = |number: &u64| EventTime::from_seconds(number.cast_signed());
    let numbers = app.source("numbers", kit::source(Numbers { pauses }));
    let numbers = numbers.timed("time", Watermarks::monotonic(), at).fork();
    numbers.clone().sink("batches", kit::sink(Batches { pauses }));
    numbers
        .clone()
        .map("text", |number| number.to_string())
        .sink("whole", lines("whole").gzip().roll_after(hours(1)));

    let add = |(sum, text): &mut (u64, String), number: u64| {
        *sum += number;
        if text.is_empty() {
            *text = format!("{:08}", number % KEYS).repeat(TEXT_BYTES / 8);
        }
    };
    let line = |(key, (sum, text)): (u64, (u64, String))| {
        format!("{key} {sum} {}", text.matches(&format!("{key:08}")).count())
    };
    let by_key = || numbers.clone().key_by(|number| number % KEYS);
    by_key().fold("sums", (0, String::new()), add).map("sum", line).sink("sums-out", lines("sums"));
    // No value lives to see the next record of its key, so each needs its stored time of expiry.
    by_key()
        .time_to_live(seconds(KEYS - 1))
        .fold("expiring", (0, String::new()), add)
        .map("expired", line)
        .sink("expiring-out", lines("expiring"));
    Ok(())
}
