//! Many seeds of jobs that read and write an HDFS, on whole clusters, and of apps that start from
//! savepoints of others.

use gear_sim::cluster::FaultKind;
use gear_sim::report::Options;
use gear_sim::scenario;

use crate::seeds::{all_seeds, run_seeds};

/// How many seeds are checked.
const SEEDS: u64 = 300;
/// The same for apps that start from savepoints. Each runs several of them.
const HEIR_SEEDS: u64 = 30;

/// How apps start from savepoints. The seeds must reach both.
const HEIRS: [&str; 2] = [
    "an app started from a savepoint and wrote to another place",
    "an app started from a savepoint and went on in the same place",
];

/// How a file's writer fails. Each case is too rare for this number of seeds, so one of them is
/// enough.
const WRITERS: [FaultKind; 2] = [FaultKind::WriterHangs, FaultKind::WriterLost];

#[test]
fn seeds_are_right() {
    let all = run_seeds(SEEDS, |seed| scenario::run("hdfs", seed, &Options::default()));
    if !all_seeds() {
        return;
    }
    let fired = |kind: &FaultKind| all.fired.contains_key(kind.name());
    for kind in FaultKind::HDFS.iter().filter(|kind| !WRITERS.contains(kind)) {
        assert!(fired(kind), "{} never fired: {:?}", kind.name(), all.fired);
    }
    assert!(WRITERS.iter().any(fired), "no writer failed: {:?}", all.fired);
    assert!(
        all.rare.contains_key("a damaged staged file was named and put back"),
        "{:?}",
        all.rare
    );
    println!("{:?}\n{:?}", all.fired, all.rare);
}

#[test]
fn apps_from_savepoints_are_right() {
    let run = |seed| scenario::run("savepoints", seed, &Options::default());
    let all = run_seeds(HEIR_SEEDS, run);
    if !all_seeds() {
        return;
    }
    for state in HEIRS {
        assert!(all.rare.contains_key(state), "`{state}` was never reached: {:?}", all.rare);
    }
}
