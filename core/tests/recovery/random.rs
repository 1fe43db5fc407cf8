//! Executors and app masters are lost at random, and the output is exact in the end.

use std::panic::catch_unwind;

use gear_core::app::Outcome;
use gear_core::cluster::host::{Faults, NoFaults};

use crate::cluster::{Cluster, Who};
use crate::job::{Numbers, expected, visible};

const SEEDS: u64 = 300;
/// Additional seeds, which have found a defect before.
const REGRESSIONS: [u64; 14] =
    [6090, 6783, 7000, 11001, 13080, 13263, 14074, 15603, 18962, 19743, 21579, 21850, 25044, 28470];

/// What all runs together have reached.
#[derive(Debug, Default)]
pub(crate) struct Reached {
    roll_backs: u64,
    taken_over: u64,
    zombie_masters: u64,
    zombie_executors: u64,
    stops: u64,
}

/// One run, first with faults and then without.
pub(crate) fn run<F: Faults>(seed: u64) -> Reached {
    let mut reached = Reached::default();
    let mut faults = [4, 8, 16][(seed % 3) as usize];
    let wanted = 1 + (seed / 3 % 3) as u32;
    let numbers = Numbers { partitions: 1 + (seed % 4) as u32, len: 60 };
    let mut cluster: Cluster<F> = Cluster::new(seed, wanted, numbers);
    cluster.io_failures = if seed.is_multiple_of(5) { 5 } else { 0 };
    let mut zombies: Vec<Who> = Vec::new();
    let mut between = 400;
    while faults > 0 && cluster.master().outcome().is_none() {
        // If nothing can happen, the masters have to find another executor.
        cluster.replaces |= !cluster.step();
        if cluster.random.below(between) > 0 {
            continue;
        }
        // Some failures follow each other quickly.
        between = if cluster.random.below(3) == 0 { 20 } else { 600 };
        faults -= 1;
        fault(&mut cluster, &mut zombies, &mut reached);
    }
    cluster.io_failures = 0;
    cluster.replaces = true;
    let outcome = cluster.finish();
    let outcome = if let Outcome::Stopped { .. } = outcome {
        reached.stops += 1;
        cluster.stop_wished = false;
        let there = cluster.executors().into_iter().map(Who::Executor);
        there.chain(zombies).for_each(|who| cluster.kill(who));
        cluster.start_master();
        cluster.finish()
    } else {
        outcome
    };
    let is_over = matches!(outcome, Outcome::Finished { .. } | Outcome::AlreadyFinished { .. });
    assert!(is_over, "{outcome:?}");
    for _ in 0..2_000 {
        cluster.step();
    }
    assert_eq!(visible(&cluster.files), expected(numbers), "seed {seed}");
    let notices =
        |text: &str| cluster.notices.iter().filter(|notice| notice.contains(text)).count() as u64;
    reached.taken_over = notices("are taken over");
    reached.roll_backs = notices("is lost (") + notices("has failed");
    reached
}

pub(crate) fn fault<F: Faults>(
    cluster: &mut Cluster<F>,
    zombies: &mut Vec<Who>,
    reached: &mut Reached,
) {
    let executors = cluster.executors();
    cluster.replaces = cluster.random.below(3) > 0 || executors.len() < 2;
    match cluster.random.below(12) {
        0..=3 if !executors.is_empty() => {
            let executor = executors[cluster.random.below(executors.len())];
            cluster.kill(Who::Executor(executor));
        }
        4 | 5 if !executors.is_empty() => {
            let executor = executors[cluster.random.below(executors.len())];
            cluster.lose(executor);
            zombies.push(Who::Executor(executor));
            reached.zombie_executors += 1;
        }
        6 => {
            let all = executors.into_iter().map(Who::Executor);
            all.for_each(|executor| cluster.kill(executor));
        }
        7 | 8 => {
            let leader = cluster.leader();
            cluster.kill(leader);
            cluster.start_master();
        }
        9 => {
            zombies.push(cluster.leader());
            cluster.start_master();
            reached.zombie_masters += 1;
        }
        10 if !zombies.is_empty() => {
            let zombie = zombies.swap_remove(cluster.random.below(zombies.len()));
            cluster.kill(zombie);
        }
        11 if cluster.random.below(3) == 0 => {
            cluster.stop_wished = true;
            let leader = cluster.leader();
            cluster.hear(leader, gear_core::protocol::message::Input::Stop);
        }
        _ => {}
    }
}

#[test]
fn output_is_exact_whoever_is_lost() {
    let mut sum = Reached::default();
    let mut failed = Vec::new();
    for seed in 0..SEEDS {
        let Ok(reached) = catch_unwind(|| run::<NoFaults>(seed)) else {
            failed.push(seed);
            continue;
        };
        sum.roll_backs += reached.roll_backs;
        sum.taken_over += reached.taken_over;
        sum.zombie_masters += reached.zombie_masters;
        sum.zombie_executors += reached.zombie_executors;
        sum.stops += reached.stops;
    }
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
    let Reached { roll_backs, taken_over, zombie_masters, zombie_executors, stops, .. } = sum;
    let all = [roll_backs, taken_over, zombie_masters, zombie_executors, stops];
    assert!(all.iter().all(|count| *count > SEEDS / 20), "the runs reach too little: {sum:?}");
}

#[test]
fn seeds_that_failed_once_pass() {
    let fails = |seed: &u64| catch_unwind(|| run::<NoFaults>(*seed)).is_err();
    let failed: Vec<u64> = REGRESSIONS.into_iter().filter(fails).collect();
    assert!(failed.is_empty(), "these seeds fail again: {failed:?}");
}
