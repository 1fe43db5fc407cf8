//! Windows over readings that arrive out of order. Late readings correct their windows, and
//! readings that come too late go to files of their own.
//!
//! `cargo run --release -p gear-node --example late_events -- --readings 200000 --keep-late`
//!
//! Most readings of the sensors arrive within five seconds, some within twenty, and a few after
//! minutes. The result of a window is written when the watermark passes the end of the window. A
//! reading that arrives up to fifteen seconds later corrects the result. Even later readings go to
//! a folder of their own. So each reading is either in a window or in that folder, never in both.
//! A reading that misses only some sliding windows is quarantined, which `--keep-late` accepts.
//! `--epoch-interval` determines how soon results become visible.

use std::io::Write as _;
use std::process::ExitCode;

use gear_node::prelude::*;

/// The options of the job.
#[derive(clap::Args, Clone, Debug)]
pub struct Options {
    /// Total number of readings
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    pub readings: u64,

    /// Readings per second; the event time of the sensors runs faster accordingly
    #[arg(long, value_name = "N", default_value_t = 50_000)]
    pub rate: u64,

    /// Folder for the results
    #[arg(long, value_name = "DIR", default_value = "out/late_events")]
    pub out: String,

    /// Also write each reading above this temperature to a folder of its own
    #[arg(long, value_name = "DEGREES")]
    pub alarm: Option<i64>,
}

/// A measurement of a sensor.
#[derive(Clone, Debug, PartialEq, Eq, Record)]
pub struct Reading {
    /// The number of the sensor.
    pub sensor: u64,
    /// The time of the measurement, which is earlier than the arrival of the reading.
    pub at: EventTime,
    /// The measured temperature.
    pub degrees: i64,
}

fn main() -> ExitCode {
    gear_node::main_with("late-events", job, |_, report| {
        let mut out = std::io::stdout().lock();
        for (windows, task, figures) in report.tasks.iter().filter(|(.., it)| it.late > 0) {
            let (task, late) = (task.index, figures.late);
            writeln!(out, "{windows}, task {task}: {late} readings came too late")?;
        }
        Ok(())
    })
}

/// Computes two kinds of windows over the readings of some sensors.
pub fn job(app: &mut App<Options>) -> Result<()> {
    let Options { readings, rate, out, alarm } = app.options().clone();
    let sensors = generate::source().count(readings).rate(rate).partitions(4).map(reading);
    let readings = app
        .source("sensors", sensors)
        .event_time("measured", |reading| reading.at)
        // There are four partitions: one that is silent for two seconds does not hold back the
        // windows of the others.
        .watermarks(Watermarks::bounded(seconds(5)).idle_after(seconds(2)))
        .fork();

    let hottest = readings
        .clone()
        .key_by(|reading| reading.sensor)
        .window(Tumbling::of(seconds(10)).allowed_lateness(seconds(15)))
        .fold("hottest", (0, i64::MIN), |(count, hottest): &mut (u64, i64), reading| {
            *count += 1;
            *hottest = reading.degrees.max(*hottest);
        });
    hottest.late().sink("late", files::sink(format!("{out}/late"), write_reading).suffix(".tsv"));
    hottest.sink("per-10s", files::sink(format!("{out}/per_10s"), write_hottest).suffix(".tsv"));

    if let Some(limit) = alarm {
        let alarms = readings.clone().filter("alarm", move |reading| reading.degrees > limit);
        alarms.sink("alarms", files::sink(format!("{out}/alarms"), write_reading).suffix(".tsv"));
    }

    let counts = readings
        .key_by(|reading| reading.sensor)
        .window(Sliding::of(minutes(1), seconds(10)))
        .count("last-minute");
    let late = files::sink(format!("{out}/late_for_minute"), write_reading).suffix(".tsv");
    counts.late().sink("late-for-minute", late);
    counts.sink("per-minute", files::sink(format!("{out}/per_minute"), write_count).suffix(".tsv"));
    Ok(())
}

/// The reading that arrives as number `sequence`, derived from a random number.
fn reading(sequence: u64, random: u64) -> Reading {
    // The sensors together send a hundred readings a second.
    let came = EventTime::from_millis(sequence as i64 * 10);
    let delay = match random % 100 {
        0 => minutes(2),
        1..5 => millis(5_000 + random / 100 % 15_000),
        _ => millis(random / 100 % 5_000),
    };
    let degrees = (random >> 40) as i64 % 40 - 10;
    Reading { sensor: random >> 32 & 7, at: came - delay, degrees }
}

fn write_reading(reading: Reading, out: &mut Vec<u8>) {
    let Reading { sensor, at, degrees } = reading;
    line(out, &[&sensor, &at.0, &degrees]);
}

fn write_hottest((sensor, window, (count, degrees)): (u64, Window, (u64, i64)), out: &mut Vec<u8>) {
    line(out, &[&sensor, &window.start.0, &count, &degrees]);
}

fn write_count((sensor, window, count): (u64, Window, u64), out: &mut Vec<u8>) {
    line(out, &[&sensor, &window.start.0, &count]);
}

fn line(out: &mut Vec<u8>, fields: &[&dyn std::fmt::Display]) {
    let fields: Vec<String> = fields.iter().map(ToString::to_string).collect();
    out.extend_from_slice(fields.join("\t").as_bytes());
    out.push(b'\n');
}
