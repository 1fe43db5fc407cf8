//! A job with as much keyed state as a test asks for. At its end, it writes a digest of all keys,
//! which `gear_tests::chaos::large` computes without Gear.

use std::fs::File;
use std::io::Write as _;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

use gear_core::api::key::{Key, key_group, task_of_group};
use gear_core::common::limits::KEY_GROUPS_DEFAULT;
use gear_node::prelude::*;

/// The number of lines of the digest.
const BUCKETS: u64 = 64;
/// Ranges of key groups with their own signs of life. With up to three tasks, each task has some.
const RANGES: u32 = 6;
/// Milliseconds between two signs of life.
const BEAT: u64 = 10;

#[derive(clap::Args, Clone, Debug)]
struct Options {
    /// Keys; the first records have one each, and the others have random ones
    #[arg(long)]
    keys: u64,

    /// Records
    #[arg(long)]
    records: u64,

    /// Records a second, at most
    #[arg(long)]
    rate: u64,

    /// Bytes of the text in the state of each key
    #[arg(long)]
    text_bytes: usize,

    /// The job writes its position to `progress` after each such number of records
    #[arg(long)]
    step: u64,

    /// Do not end after the last record
    #[arg(long)]
    hold: bool,

    /// File for the times at which records have reached their state, in milliseconds since 1970
    #[arg(long)]
    beats: String,

    /// Folder for the output
    #[arg(long)]
    out: String,
}

/// The number of a key's records, the sum of their numbers, and a text that follows from the key.
type Value = (u64, u64, String);

const fn mix(number: u64) -> u64 {
    let spread = (number ^ (number >> 29)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    spread ^ (spread >> 32)
}

/// Output appears only with an epoch, which would hide how long a task has stood still.
fn beat(path: &str, key: u64) {
    static LAST: [AtomicU64; RANGES as usize] = [const { AtomicU64::new(0) }; _];
    let group = key_group(<u64 as Key>::hash(&key, 0), KEY_GROUPS_DEFAULT);
    let range = task_of_group(group, RANGES, KEY_GROUPS_DEFAULT);
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    if LAST[range as usize].swap(now / BEAT, Ordering::Relaxed) != now / BEAT {
        let file = File::options().create(true).append(true).open(path);
        file.and_then(|mut it| it.write_all(format!("{range} {now}\n").as_bytes()))
            .expect("it is writable");
    }
}

fn job(app: &mut App<Options>) -> Result<()> {
    let Options { keys, records, rate, text_bytes, step, hold, beats, out } = app.options().clone();
    let text = move |key: u64| format!("{:08x}", key as u32).repeat(text_bytes / 8);
    let ticks = generate::from_fn(if hold { u64::MAX } else { 0 }, 1, |_| u64::MAX).rate(1);
    let ticks = app.source("ticks", ticks);
    let numbers = app
        .source("numbers", generate::from_fn(records, 1, |number| number).rate(rate))
        .union("all", ticks)
        .filter("real", |number| *number != u64::MAX)
        .map("keyed", move |number| {
            (if number < keys { number } else { mix(number) % keys }, number)
        })
        .fork();
    numbers
        .clone()
        .filter_map("steps", move |(_, number)| (number % step == 0).then(|| number.to_string()))
        .sink("progress", files::lines_sink::<String>(format!("{out}/progress")).roll_bytes(1));
    let counts = numbers.clone().key_by(|(key, _)| *key).count("counts");
    let counts = counts.map("count-digest", |(key, count)| (key, mix(mix(key) ^ count)));
    digest(counts, "counts", &out);
    let values = numbers.key_by(|(key, _)| *key).fold(
        "values",
        Value::default(),
        move |(count, sum, kept): &mut Value, (key, number)| {
            beat(&beats, key);
            if *count == 0 {
                *kept = text(key);
            }
            (*count, *sum) = (*count + 1, *sum + number);
        },
    );
    let values = values.map("value-digest", move |(key, (count, sum, kept))| {
        (key, mix(mix(mix(key) ^ count) ^ sum) ^ u64::from(kept != text(key)))
    });
    digest(values, "values", &out);
    Ok(())
}

/// Writes the number of keys in each bucket, and the sum of their hashes.
fn digest(hashes: Stream<(u64, u64), impl Flow<Out = (u64, u64)>>, name: &str, out: &str) {
    hashes
        .key_by(|(key, _)| key % BUCKETS)
        .fold(&format!("{name}-sums"), (0, 0), |(keys, sum): &mut (u64, u64), (_, hash)| {
            (*keys, *sum) = (*keys + 1, sum.wrapping_add(hash));
        })
        .map(&format!("{name}-lines"), |(bucket, (keys, sum))| format!("{bucket} {keys} {sum}"))
        .sink(&format!("{name}-out"), files::lines_sink::<String>(format!("{out}/{name}")));
}

fn main() -> ExitCode {
    gear_node::main("large", job)
}
