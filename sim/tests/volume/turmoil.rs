//! Whole processes in the event loop of production, over simulated sockets: many seeds, and equal
//! traces for equal seeds.

use std::process::Command;

use crate::seeds::{all_seeds, run_seeds, share};
use gear_sim::report::Options;
use gear_sim::scenario;

/// How many seeds are checked. Each takes about a second, so there are fewer than for the
/// direct simulator.
const SEEDS: u64 = 60;

#[test]
fn seeds_are_right() {
    let all = run_seeds(SEEDS, |seed| scenario::run("turmoil", seed, &Options::default()));
    if !all_seeds() {
        return;
    }
    for fault in FIRED {
        assert!(all.fired.contains_key(fault), "{fault} never fired: {:?}", all.fired);
    }
    for state in RARE {
        assert!(all.rare.contains_key(state), "`{state}` was never reached: {:?}", all.rare);
    }
    assert!(all.epochs > 0 && all.records > 0, "epochs commit, and there is output");
    println!("{:?}\n{:?}", all.fired, all.rare);
}

/// The faults that must happen in this many seeds.
const FIRED: &[&str] = &[
    "chop",
    "clog",
    "disconnect",
    "drift",
    "isolate",
    "kill-app-master",
    "kill-executor",
    "kill-node",
    "latency",
    "one-way",
    "pause-machine",
    "power-loss",
    "store-errors",
    "swizzle",
];

/// The rare states that this many seeds must reach.
const RARE: &[&str] = &[
    "a link was resumed with what it had kept",
    "a process died between two effects of one step",
    "an app master was lost",
    "an app went back to its last epoch and runs again",
    "an epoch committed without a leader",
    "an executor was lost",
    "the leader was lost",
];

#[test]
fn a_seed_means_one_trace_in_another_process() {
    for seed in [1, 2, 3, 5] {
        let hash = || {
            let mut command = Command::new(env!("CARGO_BIN_EXE_sim"));
            command.args(["--scenario", "turmoil", "--seed", &seed.to_string(), "--trace-hash"]);
            let output = command.output().expect("the simulator starts");
            String::from_utf8(output.stdout).expect("a hash is text")
        };
        let here = scenario::run("turmoil", seed, &Options::default()).hash;
        assert_eq!(hash(), format!("{here:016x}\n"), "seed {seed}");
        assert_eq!(hash(), hash(), "seed {seed}");
    }
}

#[test]
fn a_seed_means_one_trace() {
    for seed in 10..10 + share(6) {
        let options = Options { keep: true, print: false };
        let once = || scenario::run("turmoil", seed, &options);
        let (one, two) = (once(), once());
        for (number, (left, right)) in one.trace.iter().zip(&two.trace).enumerate() {
            assert_eq!(left, right, "seed {seed}, line {number}");
        }
        assert_eq!((one.hash, one.trace.len()), (two.hash, two.trace.len()), "seed {seed}");
    }
}
