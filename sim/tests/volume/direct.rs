//! One process: many seeds, equal traces for equal seeds, and seeds that have failed before.

use std::process::Command;

use gear_core::cluster::host::Rare;
use gear_sim::direct::{Options, Report};
use gear_sim::scenario;
use gear_sim::seeded::PLACES;
use gear_sim::steps::CommitStep;

use crate::seeds::{all_seeds, run_seeds, share};

/// How many seeds are checked.
const SEEDS: u64 = 6_000;
/// How many seeds of jobs that follow logs are checked. Each takes many times as long.
const LOG_SEEDS: u64 = 100;
/// The same for jobs that read history.
const BACKFILL_SEEDS: u64 = 120;
/// The same for jobs whose operators get their input in any order.
const DISORDER_SEEDS: u64 = 4_000;
const LARGE_SEEDS: u64 = 2_000;

/// Where the engine has a choice in one process. The other places are only on clusters.
const CHOICES: [Rare; 10] = [
    Rare::OpenEpochs,
    Rare::EpochAfterCommit,
    Rare::SnapshotChain,
    Rare::SnapshotSlice,
    Rare::NextInput,
    Rare::AskedBytes,
    Rare::LastEpochWait,
    Rare::LargeState,
    Rare::ChannelMemory,
    Rare::Pressure,
];

fn check(report: &Report) {
    let violations = report.violations.join("\n  ");
    let (seed, command) = (report.seed, report.command());
    assert!(report.violations.is_empty(), "seed {seed}:\n  {violations}\nagain: {command}");
}

#[test]
fn seeds_are_right() {
    let all = run_seeds(SEEDS, |seed| scenario::run("embedded", seed, &Options::default()));
    if !all_seeds() {
        return;
    }
    // Each kind of fault must have happened, and each rare state must have been reached.
    for what in [
        "crash",
        "zombie",
        "stop",
        "straggler",
        "single turn",
        "store failure",
        "store reply lost",
        "store reply twice",
        "disk answer twice",
        "disk refuses",
        "unsynced bytes lost",
        "unsynced names lost",
        "unsettled renames lost",
    ] {
        assert!(all.fired.contains_key(what), "{what} never happened: {:?}", all.fired);
    }
    let choices = PLACES.iter().filter(|(place, _)| CHOICES.contains(place));
    let rare = [
        "superseded",
        "a zombie ended by itself",
        "a service was asked",
        "a task merged the last changes of its state",
    ];
    for what in rare.into_iter().chain(choices.map(|(_, what)| *what)) {
        assert!(all.rare.contains_key(what), "`{what}` was never reached: {:?}", all.rare);
    }
    // A process was lost after each step of a commit, and the next one after each step again.
    let missing = CommitStep::pairs().filter(|pair| !all.crashes.contains_key(pair));
    let missing: Vec<_> = missing.collect();
    assert!(missing.is_empty(), "never lost after {missing:?}: {:?}", all.crashes);
}

#[test]
fn jobs_that_follow_logs_are_right() {
    let all = run_seeds(LOG_SEEDS, |seed| scenario::run("logs", seed, &Options::default()));
    if !all_seeds() {
        return;
    }
    for what in [
        "a log appeared",
        "a log has grown",
        "a log has lost its end",
        "a log was rotated",
        "a log was begun again",
        "a log was truncated",
        "a rotated log was removed",
        "crash",
        "stop",
    ] {
        assert!(all.fired.contains_key(what), "{what} never happened: {:?}", all.fired);
    }
}

#[test]
fn jobs_that_read_history_are_right_and_keep_little_state() {
    let all =
        run_seeds(BACKFILL_SEEDS, |seed| scenario::run("backfill", seed, &Options::default()));
    if !all_seeds() {
        return;
    }
    for what in [
        "a source waited for another one",
        "epochs committed while a source waited",
        "a job has taken a second pass",
        "a job has failed at a straggler",
    ] {
        assert!(all.rare.contains_key(what), "`{what}` was never reached: {:?}", all.rare);
    }
}

#[test]
fn the_output_follows_from_the_records_that_were_not_late() {
    let all =
        run_seeds(DISORDER_SEEDS, |seed| scenario::run("disorder", seed, &Options::default()));
    for what in ["a record was reported as late", "a record was late for some of its results"] {
        assert!(all.rare.contains_key(what), "`{what}` was never reached: {:?}", all.rare);
    }
}

#[test]
fn the_output_is_the_same_with_memory_for_a_few_keys() {
    let all =
        run_seeds(LARGE_SEEDS, |seed| scenario::run("large-state", seed, &Options::default()));
    assert!(all.rare.contains_key("a task kept its state in an LSM tree"), "{:?}", all.rare);
}

#[test]
fn high_pressure_stops_sources_that_wait_for_a_partition_without_records() {
    // In the first seed, a late answer of the app master says that the pressure is low. In the
    // second, the source is on another executor, and has nothing new to report.
    for seed in [17_205_488_700_038, 9_100_000_123] {
        check(&scenario::run("backfill", seed, &Options::default()));
    }
}

#[test]
fn records_that_a_working_service_has_refused_are_no_outage_at_the_end_of_the_input() {
    // The input ends while 22 of about 300 records repeat requests that the service refuses.
    check(&scenario::run("large-state", 1_001_181, &Options::default()));
}

#[test]
fn seeds_that_failed_stay_right() {
    let seeds = include_str!("../../regressions.txt");
    for line in seeds.lines().filter(|line| !line.starts_with('#')) {
        let seed = line.split_whitespace().next().expect("a line begins with its seed");
        check(&scenario::run(
            "embedded",
            seed.parse().expect("a seed is a number"),
            &Options::default(),
        ));
    }
}

#[test]
fn a_seed_means_one_trace() {
    for seed in 0..share(150) {
        let options = Options { keep: true, print: false };
        let (one, two) =
            (scenario::run("embedded", seed, &options), scenario::run("embedded", seed, &options));
        for (number, (left, right)) in one.trace.iter().zip(&two.trace).enumerate() {
            assert_eq!(left, right, "seed {seed}, line {number}");
        }
        assert_eq!((one.hash, one.trace.len()), (two.hash, two.trace.len()), "seed {seed}");
    }
}

#[test]
fn a_seed_means_one_trace_in_another_process() {
    for seed in [3, 17, 577, 8_495] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_sim"));
        let output = command
            .args(["--seed", &seed.to_string(), "--trace-hash", "--scenario", "embedded"])
            .output();
        let output = output.expect("the simulator starts");
        let hash = format!("{:016x}\n", scenario::run("embedded", seed, &Options::default()).hash);
        assert_eq!(String::from_utf8_lossy(&output.stdout), hash, "seed {seed}");
    }
}
