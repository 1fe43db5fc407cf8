//! Whole clusters: many seeds, equal traces for equal seeds, the named scenarios, and seeds that
//! have failed before.

use std::process::Command;

use crate::seeds::{all_seeds, checked, run_seeds, share};
use gear_core::cluster::host::Rare;
use gear_sim::cluster::{FaultKind, Wanted};
use gear_sim::report::{Ensemble, Options, Report, spread};
use gear_sim::scenario::{self, Scenario};
use gear_sim::seeded::PLACES;
use gear_sim::sweep::{Limits, sweep};

/// How many seeds are checked.
const SEEDS: u64 = 750;
/// How many seeds of each named scenario are checked.
const SCENARIO_SEEDS: u64 = 25;
/// The same for `retry-budget`. A run takes 20 times as long as one of the others, and loses about
/// as many executors as 20 of them.
const LONG_SEEDS: u64 = 5;
/// The steps of a commit after which an app lost two processes in a row make 36 pairs. This many
/// have to be reached.
const PAIRS_MIN: usize = 20;

#[test]
fn seeds_are_right() {
    let all = run_seeds(SEEDS, |seed| scenario::run("cluster", seed, &Options::default()));
    if !all_seeds() {
        return;
    }
    let all_kinds = gear_sim::Faults::all().without_all(FaultKind::BROKERS);
    let all_kinds = all_kinds.without_all(FaultKind::HDFS).without_all(FaultKind::VERSIONS);
    let all_kinds = all_kinds.without(FaultKind::ScaleTasks);
    for kind in all_kinds.kinds() {
        assert!(
            all.fired.contains_key(kind.name()),
            "{} never fired: {:?}",
            kind.name(),
            all.fired
        );
    }
    let choices = PLACES.iter().filter(|(place, _)| !SCALING.contains(place));
    for state in RARE.iter().chain(choices.map(|(_, choice)| choice)) {
        assert!(all.rare.contains_key(state), "`{state}` was never reached: {:?}", all.rare);
    }
    println!("{:?}\n{:?}\n{:?}", all.fired, all.rare, all.crashes);
    assert!(all.crashes.len() >= PAIRS_MIN, "{:?}", all.crashes);
    for (name, times) in
        [("executor", &all.outages), ("machine", &all.blackouts), ("leader", &all.elections)]
    {
        let (clean, disturbed) = (spread(&times.clean), spread(&times.disturbed));
        println!("{name}: {clean:?} of {}, disturbed {disturbed:?}", times.clean.len());
    }
}

#[test]
fn jobs_are_updated_and_scaled_with_memory_for_a_few_keys() {
    let run = |seed| scenario::run("large-cluster", seed, &Options::default());
    let all = run_seeds(200, run);
    // The few seeds of the gate may all have too little state.
    let has_lsm = all.rare.contains_key("a task kept its state in an LSM tree");
    assert!(has_lsm || !all_seeds(), "{:?}", all.rare);
}

#[test]
fn apps_follow_their_load() {
    let all = run_seeds(60, |seed| scenario::run("autoscaling", seed, &Options::default()));
    assert!(all.epochs > 0);
}

#[test]
fn epochs_stay_fresh_under_overload() {
    let all = run_seeds(120, |seed| scenario::run("overload", seed, &Options::default()));
    let states = [
        "an epoch was late after a job had turned slow at top speed",
        "calls held executors up for longer than the grace time",
    ];
    for state in states.iter().filter(|_| all_seeds()) {
        assert!(all.rare.contains_key(state), "`{state}` was never reached: {:?}", all.rare);
    }
}

fn run_named(name: &str, seed: u64) -> Report {
    scenario::run(name, seed, &Options::default())
}

#[test]
fn a_job_stays_within_its_memory_and_keeps_moving() {
    // Records waited for hundreds of loads when large keys expired. A sink gets a burst. A source
    // sent 256 large records without credit.
    for seed in [26, 1_000_022, 20_270_102_024] {
        assert_eq!(run_named("memory", seed).violations, [""; 0], "seed {seed}");
    }
    // A seed takes about as long as a hundred others.
    if all_seeds() {
        run_seeds(20, |seed| run_named("memory", seed));
    }
}

#[test]
fn nodes_found_one_cluster() {
    run_seeds(4_000, |seed| run_named("founding", seed));
}

#[test]
fn seeds_of_overload_that_failed_stay_right() {
    // An executor gave up its app master after a call of 4 s (two seeds). Two executors worked only
    // in turn, because each had the other's sink. Windows opened wide in front of a task that
    // waited for a slow sink.
    for seed in [1_000_028, 1_000_080, 53_000_106, 53_000_318] {
        let report = scenario::run("overload", seed, &Options::default());
        assert_eq!(report.violations, [""; 0], "seed {seed}");
    }
}

/// Only a change of the parallelism while an app runs gives the engine these choices.
const SCALING: [Rare; 2] = [Rare::PauseDeadline, Rare::ScaleDeadline];

/// The rare states that this many seeds must reach.
const RARE: &[&str] = &[
    "a dial was refused",
    "a group of quarantined records was deleted",
    "a group of quarantined records was refused again",
    "a leader stepped down",
    "a node voted that had not founded the cluster",
    "a voter left whose disk was lost",
    "a leader was lost while it wrote back",
    "a link was resumed with what it had kept",
    "a master came back after its disk was full",
    "a process died between two effects of one step",
    "a process was lost right after its output was published",
    "a process was lost right after its state was written",
    "a region went on while another one went back",
    "a stale answer was marked",
    "a state was built on an epoch that was given up",
    "a task merged the last changes of its state",
    "an app had ended before the user could end it",
    "an app master was lost",
    "an app master was lost before it heard of its record",
    "an app master was lost right after a task had reported its part",
    "an app master was lost right after an epoch had committed",
    "an app master was lost right after it had cleaned up",
    "an app master was lost right after it had started an epoch",
    "an app master was lost with a record on its way to the log",
    "an app was to be killed",
    "an app was to stop",
    "an app went back to its last epoch and runs again",
    "an epoch committed while all masters were down",
    "an epoch committed while two app masters were alive",
    "an epoch committed without a leader",
    "an epoch was given up, and a later one committed",
    "an executor was lost",
    "an executor was lost while tasks were rolled back",
    "the leader was lost",
    "the leader was lost while voters changed",
    "the store did what a dead process had asked for",
    "unanswered writes were lost with the power",
    "what ran on a drained worker has moved",
];

#[test]
fn all_tasks_see_the_same_table() {
    let all = run_seeds(200, |seed| scenario::run("tables", seed, &Options::default()));
    for state in [
        "two copies of a table were compared",
        "state was read from outside",
        "sorted runs were read from outside",
    ] {
        assert!(all.rare.contains_key(state), "`{state}` was never reached: {:?}", all.rare);
    }
}

#[test]
fn connectors_of_the_kit_count_each_record_once() {
    let all = run_seeds(200, |seed| scenario::run("kit", seed, &Options::default()));
    assert!(all.rare.contains_key("a server forgot records that were released"), "{:?}", all.rare);
}

/// The scenarios that draw everything from the seed. They have tests of their own.
const RANDOM: [&str; 19] = [
    "large-state",
    "large-cluster",
    "embedded",
    "disorder",
    "kafka-embedded",
    "logs",
    "cluster",
    "kafka",
    "hdfs",
    "updates",
    "parts",
    "changes",
    "overload",
    "autoscaling",
    "memory",
    "founding",
    "tables",
    "kit",
    "turmoil",
];

#[test]
fn scenarios_are_right() {
    let named = |scenario: &&Scenario| !RANDOM.contains(&scenario.name);
    for scenario in scenario::SCENARIOS.iter().filter(named) {
        let run = |seed| (scenario.run)(seed, &Wanted::default(), &Options::default());
        // One of its seeds has as many events as all others here.
        let is_long = scenario.name == "retry-budget";
        if is_long && !all_seeds() {
            continue;
        }
        let seeds = if is_long { LONG_SEEDS } else { SCENARIO_SEEDS };
        let all = sweep(0..share(seeds), &Limits::default(), run, |_| {});
        checked(&all);
    }
}

#[test]
fn seeds_that_failed_stay_right() {
    let seeds = include_str!("../../regressions-cluster.txt");
    for line in seeds.lines().filter(|line| !line.starts_with('#')) {
        let mut words = line.split_whitespace();
        let name = words.next().expect("a line begins with its scenario");
        let seed = words.next().and_then(|seed| seed.parse().ok()).expect("then comes its seed");
        let report: Report = scenario::run(name, seed, &Options::default());
        let mut all = Ensemble::default();
        all.add(report);
        checked(&all);
    }
}

#[test]
fn a_seed_means_one_trace() {
    for seed in 0..share(20) {
        let options = Options { keep: true, print: false };
        let once = || scenario::run("cluster", seed, &options);
        let (one, two) = (once(), once());
        for (number, (left, right)) in one.trace.iter().zip(&two.trace).enumerate() {
            assert_eq!(left, right, "seed {seed}, line {number}");
        }
        assert_eq!((one.hash, one.trace.len()), (two.hash, two.trace.len()), "seed {seed}");
    }
}

#[test]
fn a_seed_means_one_trace_in_another_process() {
    let folder = tempfile::tempdir().expect("there is room for a trace");
    for seed in [1, 2, 3] {
        let traced = |name: &str| {
            let file = folder.path().join(name);
            let mut command = Command::new(env!("CARGO_BIN_EXE_sim"));
            let output = command.args(["--seed", &seed.to_string(), "--trace"]).arg(&file).output();
            let output = output.expect("the simulator starts");
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
            (std::fs::read(&file).expect("the trace is there"), output.stdout)
        };
        let (one, two) = (traced("one"), traced("two"));
        assert!(!one.0.is_empty());
        assert!(one == two, "seed {seed} means two traces");
    }
}
