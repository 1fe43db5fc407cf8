//! What each guarantee costs: throughput, the time until output can be seen, and recovery.
//!
//! `cargo bench -p gear-benches --bench figures -- guarantee --rounds 1` takes less than two
//! minutes.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::sleep;
use std::time::Duration;

use gear_connectors::{blackhole, collect, files, generate};
use gear_node::GuaranteeOption;
use hdrhistogram::Histogram;

use crate::jobs::{self, How};
use crate::keyed;
use crate::latency::nanos;
use crate::row::{Row, Target};

/// The argument that makes this program the job whose recovery is measured. The guarantee, the
/// state folder, the input and the output follow.
pub(crate) const CHILD: &str = "--guarantee-job";

const EPOCHS: Duration = Duration::from_secs(1);
/// Records of the rows about throughput: enough for several epochs.
const RECORDS: u64 = 60_000_000;
/// The number of the first one that is measured: a job takes a moment to reach its speed.
const FIRST: u64 = RECORDS / 2;
/// Records a second of the rows about latency.
const RATE: u64 = 10_000;
/// The first records are not measured.
const WARM: u64 = RATE;
const TIMED: u64 = 5 * RATE;
/// How often the output is looked at.
const LOOK: Duration = Duration::from_millis(1);
/// How long a job runs before it is killed.
const RUNS: Duration = Duration::from_secs(2);
/// No recovery takes longer.
const PATIENCE: Duration = Duration::from_secs(60);

/// A guarantee, and the names of its rows.
struct Level {
    guarantee: GuaranteeOption,
    count: &'static str,
    half: &'static str,
    slowest: &'static str,
    recovery: &'static str,
}

const LEVELS: [Level; 3] = [
    Level {
        guarantee: GuaranteeOption::ExactlyOnce,
        count: "guarantee exactly-once, keyed count",
        half: "guarantee exactly-once, until output is seen, p50",
        slowest: "guarantee exactly-once, until output is seen, p99",
        recovery: "guarantee exactly-once, kill -9 to new output",
    },
    Level {
        guarantee: GuaranteeOption::AtLeastOnce,
        count: "guarantee at-least-once, keyed count",
        half: "guarantee at-least-once, until output is seen, p50",
        slowest: "guarantee at-least-once, until output is seen, p99",
        recovery: "guarantee at-least-once, kill -9 to new output",
    },
    Level {
        guarantee: GuaranteeOption::AtMostOnce,
        count: "guarantee at-most-once, keyed count",
        half: "guarantee at-most-once, until output is seen, p50",
        slowest: "guarantee at-most-once, until output is seen, p99",
        recovery: "guarantee at-most-once, kill -9 to new output",
    },
];

pub(crate) fn rows() -> Vec<Row> {
    let intervals = [
        ("guarantee exactly-once, until output is seen, p50, epochs of 10 ms", 10),
        ("guarantee exactly-once, until output is seen, p50, epochs of 2 ms", 2),
    ];
    LEVELS.into_iter().flat_map(of_level).chain(intervals.map(of_interval)).collect()
}

fn of_interval((name, interval): (&'static str, u64)) -> Row {
    let interval = Duration::from_millis(interval);
    let half = move || millis(&seen(GuaranteeOption::ExactlyOnce, interval), 0.5);
    Row::beside(name, "ms", Target::AtMost(50.0), "write and fsync of a small file", move || {
        (Box::new(half), Box::new(synced))
    })
}

/// The median of the milliseconds in which a small file is written and synced.
fn synced() -> f64 {
    let folder = jobs::temporary();
    let mut found = Histogram::<u64>::new(3).unwrap();
    for number in 0..200 {
        let began = nanos();
        let mut file = File::create(folder.path().join(number.to_string())).unwrap();
        file.write_all(&[0; 200]).and_then(|()| file.sync_all()).unwrap();
        found.record(nanos() - began).unwrap();
    }
    millis(&found, 0.5)
}

fn of_level(level: Level) -> [Row; 4] {
    let Level { guarantee, count, half, slowest, recovery } = level;
    // Output that waits for its epoch takes up to the interval, and the time of the commit.
    let (seen_in, back_in) = match guarantee {
        GuaranteeOption::ExactlyOnce | GuaranteeOption::AtLeastOnce => ((750.0, 1_500.0), 2_000.0),
        GuaranteeOption::AtMostOnce => ((5.0, 50.0), 1_000.0),
    };
    // Both rows about latency show the same runs.
    let shared = Rc::new(RefCell::new(VecDeque::new()));
    let own = Rc::clone(&shared);
    let [at_most, at_least] = [Target::AtMost, Target::AtLeast];
    [
        Row::alone(count, "M records/s", at_least(0.0), move || {
            Box::new(move || throughput(guarantee))
        }),
        Row::alone(half, "ms", at_most(seen_in.0), move || {
            Box::new(move || {
                let found = seen(guarantee, EPOCHS);
                let value = millis(&found, 0.5);
                own.borrow_mut().push_back(found);
                value
            })
        }),
        Row::alone(slowest, "ms", at_most(seen_in.1), move || {
            Box::new(move || {
                let found = shared.borrow_mut().pop_front();
                millis(&found.unwrap_or_else(|| seen(guarantee, EPOCHS)), 0.99)
            })
        }),
        Row::alone(recovery, "ms", at_most(back_in), move || {
            Box::new(move || recovered(guarantee))
        }),
    ]
}

fn millis(found: &Histogram<u64>, quantile: f64) -> f64 {
    found.value_at_quantile(quantile) as f64 / 1e6
}

fn throughput(guarantee: GuaranteeOption) -> f64 {
    let stamps = Arc::new([AtomicU64::new(0), AtomicU64::new(0)]);
    let how = How::on_threads(1).epochs(EPOCHS).guarantee(guarantee);
    jobs::run(how, |app| {
        let stamps = Arc::clone(&stamps);
        let key = move |number, random| {
            if number == FIRST {
                stamps[0].store(nanos(), Ordering::Relaxed);
            } else if number + 1 == RECORDS {
                stamps[1].store(nanos(), Ordering::Relaxed);
            }
            keyed::key(random)
        };
        app.source("keys", generate::source().count(RECORDS).map(key))
            .key_by(|key: &u64| *key)
            .count("count")
            .sink("drop", blackhole::sink());
    });
    let [first, last] = [0, 1].map(|at: usize| stamps[at].load(Ordering::Relaxed));
    (RECORDS - FIRST) as f64 / (last - first) as f64 * 1e3
}

/// How long it takes from when a record is made until its output can be seen. The job has state, so
/// an epoch stores a snapshot before its record.
fn seen(guarantee: GuaranteeOption, interval: Duration) -> Histogram<u64> {
    let (collected, sink) = collect::sink::<(u64, u64)>();
    let sink = Cell::new(Some(sink));
    let has_ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            let mut found = Histogram::<u64>::new(3).unwrap();
            loop {
                let is_last = has_ended.load(Ordering::Acquire);
                let records = collected.take();
                let now = nanos();
                for (_, made) in records.into_iter().filter(|(number, _)| *number > WARM) {
                    found.record(now.saturating_sub(made).max(1)).unwrap();
                }
                if is_last {
                    return found;
                }
                sleep(LOOK);
            }
        });
        jobs::run(How::on_threads(2).epochs(interval).guarantee(guarantee), |app| {
            let timed = generate::source().count(TIMED).rate(RATE);
            app.source("timed", timed.map(|number, _| (number, nanos())))
                .key_by(|(number, _): &(u64, u64)| number % 1_000)
                .scan("count", 0_u64, |count: &mut u64, timed: (u64, u64)| {
                    *count += 1;
                    Some(timed)
                })
                .sink("seen", sink.take().unwrap());
        });
        has_ended.store(true, Ordering::Release);
        reader.join().unwrap()
    })
}

/// The milliseconds from the end of a job by `kill -9`, after which it is started again at once,
/// until there is output for a line that was written after that.
fn recovered(guarantee: GuaranteeOption) -> f64 {
    let folder = jobs::temporary();
    let path = |name: &str| folder.path().join(name);
    let name = match guarantee {
        GuaranteeOption::ExactlyOnce => "exactly-once",
        GuaranteeOption::AtLeastOnce => "at-least-once",
        GuaranteeOption::AtMostOnce => "at-most-once",
    };
    let start = || -> Child {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([CHILD, name]).args(["state", "in.txt", "out"].map(path));
        command.stdin(Stdio::null()).spawn().unwrap()
    };
    let mut input = File::create(path("in.txt")).unwrap();
    // Writes lines until the output has one that is not older than `since`.
    let mut until_seen = |since: u64| {
        while newest(&path("out")) < since {
            assert!(
                nanos().saturating_sub(since) < PATIENCE.as_nanos() as u64,
                "the job does not recover"
            );
            writeln!(input, "{}", nanos()).unwrap();
            sleep(LOOK);
        }
    };
    let mut job = start();
    until_seen(nanos());
    until_seen(nanos() + RUNS.as_nanos() as u64);
    job.kill().unwrap();
    job.wait().unwrap();
    let killed = nanos();
    let mut job = start();
    until_seen(killed);
    let took = nanos() - killed;
    job.kill().unwrap();
    job.wait().unwrap();
    took as f64 / 1e6
}

/// The last number in the visible files of a folder; 0 if there is none.
fn newest(folder: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(folder) else { return 0 };
    let files = entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
    let last = |path| {
        let text = std::fs::read_to_string(path).ok()?;
        text.rsplit_terminator('\n').next()?.parse::<u64>().ok()
    };
    files.filter_map(last).max().unwrap_or(0)
}

/// Copies the lines of a followed file.
pub(crate) fn child(arguments: &[String]) -> ExitCode {
    let [guarantee, state, input, output] = arguments else { return ExitCode::FAILURE };
    let guarantee = match guarantee.as_str() {
        "exactly-once" => GuaranteeOption::ExactlyOnce,
        "at-least-once" => GuaranteeOption::AtLeastOnce,
        _ => GuaranteeOption::AtMostOnce,
    };
    let how = How::on_threads(2).epochs(EPOCHS).guarantee(guarantee);
    let job = jobs::job(how, |app| {
        app.source("lines", files::source([input]).follow())
            .map("copy", |line: &str| line.to_owned())
            .sink("copies", files::lines_sink::<String>(output).roll_after(Duration::ZERO));
    });
    gear_node::run(&job, "", &how.options(state.into())).unwrap();
    ExitCode::SUCCESS
}
