//! Many seeds of jobs from Kafka to Kafka, on whole clusters and in one process.

use crate::seeds::{all_seeds, run_seeds, share};
use gear_sim::cluster::FaultKind;
use gear_sim::report::Options;
use gear_sim::scenario;

/// How many seeds on clusters are checked.
const SEEDS: u64 = 400;
/// How many seeds in one process are checked.
const EMBEDDED_SEEDS: u64 = 1_000;
/// How many seeds are checked in which apps are killed and others resume in the same topics.
const HEIR_SEEDS: u64 = 30;
/// The state that these must reach.
const GOES_ON: &str = "an app started from a savepoint and went on in the same place";

/// Retention must remove records that were read, and records that were not.
const RETENTION: [&str; 2] =
    ["retention removed only what an epoch had read", "retention removed what no epoch had read"];
/// What a job does if its position is gone, by its author's choice. Each case is too rare for this
/// number of seeds, so one of them is enough.
const GONE: [&str; 3] = [
    "a job failed whose position is gone",
    "a source whose position is gone went on with the first record",
    "a source whose position is gone went on at the end",
];

#[test]
fn seeds_are_right() {
    let all = run_seeds(SEEDS, |seed| scenario::run("kafka", seed, &Options::default()));
    if !all_seeds() {
        return;
    }
    for kind in FaultKind::BROKERS {
        let name = kind.name();
        assert!(all.fired.contains_key(name), "{name} never fired: {:?}", all.fired);
    }
    let gone = GONE.iter().any(|what| all.rare.contains_key(what));
    assert!(gone, "no position was gone: {:?}", all.rare);
    for what in RETENTION.into_iter().chain(["a partition turned up"]) {
        assert!(all.rare.contains_key(what), "{what} never happened: {:?}", all.rare);
    }
    println!("{:?}\n{:?}", all.fired, all.rare);
}

#[test]
fn seeds_in_one_process_are_right() {
    let run = |seed| scenario::run("kafka-embedded", seed, &Options::default());
    let all = run_seeds(EMBEDDED_SEEDS, run);
    if !all_seeds() {
        return;
    }
    let turned_up = all.fired.get("a partition turned up");
    assert!(turned_up.is_some(), "no partition turned up: {:?}", all.fired);
    let gone = GONE.iter().any(|what| all.rare.contains_key(what));
    assert!(gone, "no position was gone: {:?}", all.rare);
    for what in RETENTION {
        assert!(all.rare.contains_key(what), "{what} never happened: {:?}", all.rare);
    }
    println!("{:?}\n{:?}", all.fired, all.rare);
}

#[test]
fn apps_that_go_on_for_killed_ones_are_right() {
    let run = |seed| scenario::run("topics-inherited", seed, &Options::default());
    let all = run_seeds(HEIR_SEEDS, run);
    if all_seeds() {
        assert!(all.rare.contains_key(GOES_ON), "no app went on: {:?}", all.rare);
    }
}

/// Seeds in one process that failed once. In the first one, the simulator took records for unread
/// whose output was still to come when the job ended. In the second one, the records behind a fence
/// were deleted before they were read, so the job began again from nothing beside the other one.
const FAILED_ONCE: [u64; 2] = [25_711_811_650_122, 1_798_045_255_004_553];

#[test]
fn seeds_that_failed_stay_right() {
    for seed in FAILED_ONCE {
        let report = scenario::run("kafka-embedded", seed, &Options::default());
        assert_eq!(report.violations, [] as [String; 0], "seed {seed}");
    }
}

#[test]
fn a_seed_means_one_trace() {
    for seed in 0..share(10) {
        let options = Options { keep: true, print: false };
        let once = || scenario::run("kafka", seed, &options);
        let (one, two) = (once(), once());
        for (number, (left, right)) in one.trace.iter().zip(&two.trace).enumerate() {
            assert_eq!(left, right, "seed {seed}, line {number}");
        }
        assert_eq!((one.hash, one.trace.len()), (two.hash, two.trace.len()), "seed {seed}");
    }
}
