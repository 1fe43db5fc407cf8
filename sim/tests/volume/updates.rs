//! Many seeds of jobs that are updated, scaled and rolled back while they run.

use gear_sim::cluster::{FaultKind, Swarm, Work as _};
use gear_sim::report::{Ensemble, Options};
use gear_sim::scenario;
use gear_sim::steps::{Blow, OF_PARALLELISM, OF_VERSIONS};

use crate::seeds::{all_seeds, run_seeds};

/// How many seeds of each of the three scenarios with new versions are checked.
const SEEDS: u64 = 300;
/// How many seeds are checked in which only the parallelism changes. Each changes it several times.
const SCALED_SEEDS: u64 = 20;
/// How many seeds are checked in which an app is updated seven times.
const MANY_SEEDS: u64 = 5;

/// At least this many of the pairs in [`OF_VERSIONS`] have to be reached, of a step of a change and
/// the process that is hit then.
const BLOWS_MIN: usize = 12;
/// The same for [`OF_PARALLELISM`].
const SCALED_BLOWS_MIN: usize = 3;

/// Rare states that the seeds must reach.
const RARE: [&str; 4] = [
    "a new version of an app was given up",
    "a new version of an app read on",
    "a source was replaced while executors went on",
    "an executor went on in the next version of its app",
];

fn check(seeds: u64, name: &str) -> Ensemble {
    run_seeds(seeds, |seed| scenario::run(name, seed, &Options::default()))
}

/// Says which of these pairs were reached, and requires some of them.
fn check_blows(all: &Ensemble, pairs: &[Blow], least: usize) {
    let is_missing = |blow: &&Blow| !all.blows.contains_key(*blow);
    let missing: Vec<&Blow> = pairs.iter().filter(is_missing).collect();
    println!("hit at steps of changes: {:?}\nnever: {missing:?}", all.blows);
    assert!(pairs.len() - missing.len() >= least, "never hit: {missing:?}");
}

#[test]
fn new_versions_are_right() {
    let mut all = check(SEEDS, "updates");
    all.join(check(SEEDS, "parts"));
    all.join(check(SEEDS, "changes"));
    if !all_seeds() {
        return;
    }
    println!("{:?}\n{:?}", all.fired, all.rare);
    for kind in FaultKind::VERSIONS.iter().chain([&FaultKind::ScaleTasks]) {
        let name = kind.name();
        assert!(all.fired.contains_key(name), "{name} never fired: {:?}", all.fired);
    }
    for state in RARE {
        assert!(all.rare.contains_key(state), "`{state}` was never reached: {:?}", all.rare);
    }
    check_blows(&all, OF_VERSIONS, BLOWS_MIN);
}

#[test]
fn changes_of_the_parallelism_are_right() {
    let all = check(SCALED_SEEDS, "scaled");
    if all_seeds() {
        check_blows(&all, OF_PARALLELISM, SCALED_BLOWS_MIN);
    }
}

#[test]
fn an_app_survives_failures_after_its_fifth_change() {
    let all = check(MANY_SEEDS, "many-updates");
    let state = "an app master was lost after the fifth change of its app";
    assert!(!all_seeds() || all.rare.contains_key(state), "{:?}", all.rare);
}

#[test]
fn the_plan_accepts_parts_that_the_operator_draws() {
    let is_part = |seed: &u64| {
        let swarm = Swarm::draw_parts(*seed);
        swarm.version(&swarm.specs()[0], 1, false).is_some_and(|it| it.part.is_some())
    };
    let parts = (500_000..500_020).filter(is_part).count();
    assert!(parts >= 10, "{parts} of 20");
}
