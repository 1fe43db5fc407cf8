//! How cost grows: records a second and memory, by the number of keys, of executors and of tasks.
//!
//! Each run has processes of its own, so that the kernel knows the most memory that it has taken.
//! With `--rounds 1`, most rows take less than a minute. Those of 100 million keys take two, and
//! need 6 GiB of memory and as much disk.

use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};
use std::hash::BuildHasherDefault;
use std::hint::black_box;
use std::process::{Command, ExitCode, Stdio};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use gear_connectors::{blackhole, generate};
use gear_core::clock::Watermarks;
use gear_core::dsl::App;
use gear_core::time::EventTime;

use crate::jobs::{self, BY_CPU, How};
use crate::keyed::{self, Xxh3};
use crate::row::{Measure, Row, Target};
use crate::wire;

/// The argument that makes this program one of the runs. The kind of the run, its size and its
/// state folder follow.
pub(crate) const CHILD: &str = "--growth-run";

/// Records that are measured, after each key has had one.
const MEASURED: u64 = 40_000_000;
/// Records of a run with more and more tasks.
const RECORDS: u64 = 40_000_000;
/// Threads of the runs with more and more tasks.
const THREADS: u32 = 2;
/// More keys than this are measured once.
const MANY_KEYS: u64 = 10_000_000;

/// The sizes, each with the names of its rows.
const BY_KEYS: [(u64, [&str; 2]); 3] = [
    (1_000_000, ["growth, 1 M keys", "growth, 1 M keys, memory"]),
    (10_000_000, ["growth, 10 M keys", "growth, 10 M keys, memory"]),
    (100_000_000, ["growth, 100 M keys", "growth, 100 M keys, memory"]),
];
const BY_EXECUTORS: [(u32, [&str; 2]); 3] = [
    (1, ["growth, 1 executor", "growth, 1 executor, memory"]),
    (4, ["growth, 4 executors", "growth, 4 executors, memory"]),
    (16, ["growth, 16 executors", "growth, 16 executors, memory"]),
];
const BY_TASKS: [(u32, [&str; 2]); 3] = [
    (10, ["growth, 10 tasks", "growth, 10 tasks, memory"]),
    (100, ["growth, 100 tasks", "growth, 100 tasks, memory"]),
    (1_000, ["growth, 1,000 tasks", "growth, 1,000 tasks, memory"]),
];
/// The same job with event time: each watermark of a source also sends all of its batches.
const TIMED: (u32, [&str; 2]) =
    (1_000, ["growth, event time, 1,000 tasks", "growth, event time, 1,000 tasks, memory"]);
/// The fewest tasks: two of each processor, so that both threads have work.
const FEWEST_TASKS: u32 = 6;

/// Mebibytes that a process may take besides what grows.
const PROCESS_MIB: f64 = 64.0;
/// Bytes that each key may take, also during a snapshot.
const KEY_BYTES: f64 = 100.0;
/// Mebibytes that each task may take for its queues and buffers.
const TASK_MIB: f64 = 4.0;

/// What a run has cost.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    /// Millions of records a second.
    pub(crate) rate: f64,
    /// The most memory of all its processes together, in mebibytes.
    pub(crate) memory: f64,
}

pub(crate) fn rows() -> Vec<Row> {
    let by_keys = BY_KEYS.into_iter().flat_map(|(keys, names)| {
        let most = PROCESS_MIB + keys as f64 * KEY_BYTES / f64::from(1 << 20);
        let gear = move || run("keys", keys);
        let rows =
            beside(names, 0.6, most, "plain loop, same hash", gear, move || run("plain", keys));
        if keys > MANY_KEYS { rows.map(Row::long) } else { rows }
    });
    let by_executors = BY_EXECUTORS.into_iter().flat_map(|(executors, names)| {
        let most = f64::from(executors + 1) * PROCESS_MIB;
        let spread = move || wire::spread(executors);
        beside(names, 0.8, most, "with 1 executor", spread, || wire::spread(1))
    });
    let by_tasks = BY_TASKS.map(|of| ("tasks", of)).into_iter().chain([("timed", TIMED)]);
    let by_tasks = by_tasks.flat_map(|(kind, (tasks, names))| {
        let most = PROCESS_MIB + f64::from(tasks) * TASK_MIB;
        let gear = move || run(kind, tasks.into());
        beside(names, 0.8, most, "with 6 tasks", gear, move || run(kind, FEWEST_TASKS.into()))
    });
    by_keys.chain(by_executors).chain(by_tasks).collect()
}

/// A row about the records and one about the memory of the same runs.
fn beside(
    names: [&'static str; 2],
    ratio: f64,
    most: f64,
    reference: &'static str,
    subject: impl Fn() -> Cost + Clone + 'static,
    other: impl Fn() -> Cost + Clone + 'static,
) -> [Row; 2] {
    let [rate, memory] = measures(subject);
    let [other_rate, other_memory] = measures(other);
    let most = Target::AtMost(most);
    [
        Row::against(names[0], "M records/s", ratio, reference, || (rate, other_rate)),
        Row::beside(names[1], "MiB", most, reference, || (memory, other_memory)),
    ]
}

/// Measures the records and the memory of the same runs, unless only the memory is wanted.
fn measures(run: impl Fn() -> Cost + Clone + 'static) -> [Measure; 2] {
    let runs = Rc::new(RefCell::new(VecDeque::new()));
    let (own, again) = (Rc::clone(&runs), run.clone());
    let rate = move || {
        let cost = run();
        own.borrow_mut().push_back(cost);
        cost.rate
    };
    let memory = move || {
        let found = runs.borrow_mut().pop_front();
        found.unwrap_or_else(&again).memory
    };
    [Box::new(rate), Box::new(memory)]
}

/// Runs this program again.
fn run(kind: &str, size: u64) -> Cost {
    let folder = jobs::temporary();
    let mut command = Command::new(std::env::current_exe().unwrap());
    if BY_CPU.load(Ordering::Relaxed) {
        command.arg("--cpu");
    }
    command.args([CHILD, kind, &size.to_string()]).arg(folder.path().join("state"));
    let output = command.stdin(Stdio::null()).stderr(Stdio::inherit()).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let numbers: Vec<f64> = text.split_whitespace().map(|it| it.parse().unwrap()).collect();
    let [rate, memory] = numbers[..] else { panic!("the run with {size} {kind} has failed") };
    Cost { rate, memory }
}

pub(crate) fn child(arguments: &[String]) -> ExitCode {
    let [kind, size, state] = arguments else { return ExitCode::FAILURE };
    let size: u64 = size.parse().unwrap();
    match kind.as_str() {
        "keys" => count(size, state),
        "plain" => count_plainly(size),
        "timed" => count_with_tasks(size as u32, describe_timed),
        _ => count_with_tasks(size as u32, describe),
    }
    ExitCode::SUCCESS
}

/// Prints the cost of this process, whose records have taken this many seconds.
fn report(records: u64, seconds: f64) {
    println!("{} {}", records as f64 / seconds / 1e6, jobs::peak_memory());
}

/// Seconds of a clock; those of the processor that this process has used, if only they count.
fn seconds() -> f64 {
    let by_cpu = BY_CPU.load(Ordering::Relaxed);
    let clock = if by_cpu { libc::CLOCK_PROCESS_CPUTIME_ID } else { libc::CLOCK_MONOTONIC };
    jobs::cpu(clock).as_secs_f64()
}

/// Counts a record of each key, and then those that are measured, whose keys are random.
fn count(keys: u64, state: &str) {
    // A snapshot of more keys takes some seconds.
    let epochs = Duration::from_secs(if keys > MANY_KEYS { 10 } else { 1 });
    let how = How::on_threads(1).epochs(epochs).any_memory();
    let began = Arc::new(AtomicU64::new(0));
    let job = jobs::job(how, |app| {
        let began = Arc::clone(&began);
        let key = move |number: u64, random: u64| {
            if number == keys {
                began.store(seconds().to_bits(), Ordering::Relaxed);
            } else if number == keys + MEASURED {
                report(MEASURED, seconds() - f64::from_bits(began.load(Ordering::Relaxed)));
                // Otherwise the job would write its whole state once more.
                std::process::exit(0);
            }
            if number < keys { number } else { keyed::key_among(keys, random) }
        };
        app.source("keys", generate::source().count(keys + MEASURED + 1).map(key))
            .key_by(|key: &u64| *key)
            .count("count")
            .sink("drop", blackhole::sink());
    });
    gear_node::run(&job, "", &how.options(state.into())).unwrap();
}

/// Counts the same records in a loop.
fn count_plainly(keys: u64) {
    let mut counts: HashMap<u64, u64, BuildHasherDefault<Xxh3>> = HashMap::default();
    for key in 0..keys {
        *counts.entry(key).or_insert(0) += 1;
    }
    let began = seconds();
    for number in keys..keys + MEASURED {
        *counts.entry(keyed::key_among(keys, keyed::random(number))).or_insert(0) += 1;
    }
    report(MEASURED, seconds() - began);
    assert_eq!(black_box(&counts).values().sum::<u64>(), keys + MEASURED);
}

/// Counts records in one process with this number of tasks. `describe` gets the numbers of records,
/// of sources, and of tasks that count.
fn count_with_tasks(tasks: u32, describe: fn(&mut App, u64, u32, u32)) {
    let counts = tasks / 3;
    let how = How { threads: THREADS, ..How::parallel(counts, Duration::from_secs(1)) };
    let (took, _) = jobs::run(how.any_memory(), |app| {
        describe(app, RECORDS, tasks - 2 * counts, counts);
    });
    report(RECORDS, took);
}

/// A job that counts records by key. Each of the tasks that count has a sink.
pub(crate) fn describe(app: &mut App, records: u64, sources: u32, counts: u32) {
    let keys = generate::source().count(records).partitions(sources);
    app.source("keys", keys.map(|_, random| keyed::key(random)))
        .set_parallelism(sources)
        .key_by(|key: &u64| *key)
        .count("count")
        .set_parallelism(counts)
        .sink("drop", blackhole::sink());
}

/// The same job, whose records have their number as event time.
fn describe_timed(app: &mut App, records: u64, sources: u32, counts: u32) {
    let keys = generate::source().count(records).partitions(sources);
    app.source("keys", keys.map(|number, random| (number, keyed::key(random))))
        .set_parallelism(sources)
        .timed("time", Watermarks::monotonic(), |(number, _)| EventTime(*number as i64))
        .key_by(|(_, key): &(u64, u64)| *key)
        .count("count")
        .set_parallelism(counts)
        .sink("drop", blackhole::sink());
}
