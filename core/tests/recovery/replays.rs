//! Records are quarantined and replayed while executors and app masters are lost. In the end, each
//! record is in the output or in the quarantine, exactly once.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::panic::catch_unwind;

use gear_core::api::Record;
use gear_core::app::{Outcome, QuarantineRequest, QuarantineResult, Stage};
use gear_core::cluster::host::{Faults, NoFaults};
use gear_core::dataplane::checkpoint::QuarantineIndex;
use gear_core::dataplane::checkpoint::history::{Records, settle};
use gear_core::dataplane::checkpoint::record::{self, Record as LogRecord, number_of};
use gear_core::dataplane::flow::chain::push::Quarantined;
use gear_core::dataplane::task::{QuarantineGroup, decode_quarantine};
use gear_core::dsl::{App, Job, Settings};

use crate::cluster::{Cluster, Who};
use crate::job::{KEYS, Numbers, epochs, visible};
use crate::random::{Reached, fault};

const SEEDS: u64 = 200;

thread_local! {
    /// True as soon as the outside world works, so that no record is refused.
    static HEALED: Cell<bool> = const { Cell::new(false) };
}

const REASON: &str = "the world is not as it should be";

/// The records that this operator refuses.
fn group(operator: &str) -> QuarantineGroup {
    QuarantineGroup::of(&Quarantined {
        operator: operator.to_owned(),
        error: REASON.to_owned(),
        ..Quarantined::default()
    })
}

/// Numbers that are refused until then.
const fn is_poison(number: u64) -> bool {
    number % 7 == 3
}

fn check(number: u64) -> Result<u64, &'static str> {
    if is_poison(number) && !HEALED.get() { Err(REASON) } else { Ok(number) }
}

/// The simple job, with an operator in each part that refuses some numbers for a while.
fn job(numbers: Numbers) -> Job {
    let parallelism = numbers.partitions;
    let mut app = App::new("replays", (), Settings { parallelism, key_groups: 16 });
    let plain = app.source("plain", numbers).try_map::<u64, _, _>("check", |it: &u64| check(*it));
    plain.sink("copy", epochs::<u64>());
    let keyed = app.source("keyed", numbers).map("same", |number: u64| number);
    let keyed = keyed.try_map::<u64, _, _>("test", |it: &u64| check(*it));
    let keyed = keyed.key_by(|number: &u64| *number % KEYS);
    keyed.count("count").updates().sink("counts", epochs::<(u64, u64)>());
    app.finish().unwrap_or_else(|errors| panic!("{errors:?}"))
}

/// What all runs together have reached.
#[derive(Debug, Default)]
struct Sum {
    replayed: u64,
    refused: u64,
    dropped: u64,
    ended: u64,
    failed: u64,
    roll_backs: u64,
    left: u64,
}

/// The quarantined numbers, by operator.
fn quarantined(store: &BTreeMap<String, Vec<u8>>) -> BTreeMap<(String, u64), u64> {
    let records: Records = store
        .range(record::FOLDER.to_owned()..)
        .filter_map(|(name, bytes)| Some((number_of(name)?, LogRecord::decode(bytes))))
        .collect();
    let history = settle(&records);
    let aside =
        history.epochs.last().map_or_else(QuarantineIndex::default, |(_, last)| last.aside.clone());
    let mut found = BTreeMap::new();
    for (name, bytes) in store.iter().filter(|(name, _)| aside.holds(name)) {
        for entry in decode_quarantine(bytes).unwrap_or_else(|error| panic!("{name} {error}")) {
            let number = u64::decode(&mut entry.bytes.as_slice()).expect("it is a number");
            *found.entry((entry.operator, number)).or_default() += 1;
        }
    }
    found
}

/// The rows that have to be visible without these numbers.
fn expected(
    numbers: Numbers,
    aside: &BTreeMap<(String, u64), u64>,
) -> BTreeMap<(String, Vec<u8>), u64> {
    let mut rows = BTreeMap::new();
    let mut counts = BTreeMap::<u64, u64>::new();
    for number in 0..numbers.len {
        let shown = |operator: &str| {
            let aside = aside.get(&(operator.to_owned(), number)).copied().unwrap_or_default();
            u64::from(numbers.partitions).checked_sub(aside).expect("it is quarantined once")
        };
        let mut row = Vec::new();
        u64::encode(&number, &mut row);
        if shown("check") > 0 {
            rows.insert(("copy".to_owned(), row), shown("check"));
        }
        *counts.entry(number % KEYS).or_default() += shown("test");
    }
    for (key, count) in counts {
        for count in 1..=count {
            let mut row = Vec::new();
            <(u64, u64)>::encode(&(key, count), &mut row);
            rows.insert(("counts".to_owned(), row), 1);
        }
    }
    rows
}

/// How many records all sources have.
fn read(numbers: Numbers) -> u64 {
    2 * u64::from(numbers.partitions) * numbers.len
}

/// How many of them are in the output or in the quarantine. Each one causes one row.
fn found<F: Faults>(cluster: &Cluster<F>) -> u64 {
    visible(&cluster.files).values().sum::<u64>()
        + quarantined(&cluster.store).values().sum::<u64>()
}

/// One run, first with faults and then without.
pub(crate) fn run<F: Faults>(seed: u64) -> u64 {
    let mut sum = Sum::default();
    one::<F>(seed, &mut sum);
    sum.replayed
}

fn one<F: Faults>(seed: u64, sum: &mut Sum) {
    HEALED.set(false);
    let mut faults = [0, 4, 8, 16][(seed % 4) as usize];
    let drops = seed.is_multiple_of(5);
    let numbers = Numbers { partitions: 1 + (seed % 4) as u32, len: 60 };
    let mut cluster: Cluster<F> = Cluster::of(job, seed, 1 + (seed / 3 % 3) as u32, numbers);
    let (mut zombies, mut reached): (Vec<Who>, _) = (Vec::new(), Reached::default());
    let mut asked = 0;
    let mut dropped = false;
    while cluster.master().outcome().is_none() {
        cluster.replaces |= !cluster.step() || faults == 0;
        for (_, leave, result) in cluster.gone() {
            match result {
                Ok(left) => {
                    sum.replayed += left.counts.replayed;
                    sum.refused += left.counts.refused;
                    sum.ended += left.counts.ended;
                    sum.dropped += left.dropped;
                    sum.left += left.objects;
                    dropped |= leave == QuarantineRequest::Drop;
                    let kept = left.counts.kept() - left.counts.ended;
                    assert_eq!(
                        kept, 0,
                        "they are whole, and of operators that there are: {left:?}"
                    );
                }
                Err(_) => sum.failed += 1,
            }
        }
        if cluster.random.below(150) == 0 {
            HEALED.set(HEALED.get() || cluster.random.below(4) == 0);
            asked += 1;
            let drop = drops && cluster.random.below(4) == 0;
            dropped |= drop;
            let leave = if drop { QuarantineRequest::Drop } else { QuarantineRequest::Replay };
            let group = match cluster.random.below(6) {
                0 => Some(group("check")),
                1 => Some(group("test")),
                _ => None,
            };
            cluster.leave_quarantine(asked, leave, group);
        }
        if faults > 0 && cluster.random.below(400) == 0 {
            faults -= 1;
            fault(&mut cluster, &mut zombies, &mut reached);
        }
        if matches!(cluster.master().outcome(), Some(Outcome::Stopped { .. })) {
            cluster.stop_wished = false;
            let there = cluster.executors().into_iter().map(Who::Executor);
            there.chain(zombies.drain(..)).for_each(|who| cluster.kill(who));
            cluster.start_master();
        }
    }
    let outcome = cluster.master().outcome().cloned().expect("it was just seen");
    let is_over = matches!(outcome, Outcome::Finished { .. } | Outcome::AlreadyFinished { .. });
    assert!(is_over, "{outcome:?}");
    for _ in 0..2_000 {
        cluster.step();
    }
    let aside = quarantined(&cluster.store);
    let is_poisoned = aside.keys().all(|(_, number)| is_poison(*number));
    assert!(is_poisoned, "only poison is quarantined: {aside:?}");
    if dropped {
        // Dropped records are nowhere.
        let all = expected(numbers, &aside);
        for (row, count) in visible(&cluster.files) {
            assert!(all.get(&row).is_some_and(|most| count <= *most), "seed {seed}: {row:?}");
        }
        // An answer can be lost with its app master, so more may be gone than was reported.
        let found = found(&cluster) + sum.dropped;
        assert!(found <= read(numbers), "seed {seed}: {found} with those that were dropped");
    } else {
        assert_eq!(visible(&cluster.files), expected(numbers, &aside), "seed {seed}");
    }
    let is_roll_back = |notice: &&String| notice.contains("is lost (");
    sum.roll_backs += cluster.notices.iter().filter(is_roll_back).count() as u64;
}

#[test]
fn each_record_is_in_the_output_or_in_the_quarantine_whoever_is_lost() {
    let mut sum = Sum::default();
    let mut failed = Vec::new();
    for seed in 0..SEEDS {
        let mut it = Sum::default();
        if catch_unwind(std::panic::AssertUnwindSafe(|| one::<NoFaults>(seed, &mut it))).is_err() {
            failed.push(seed);
        }
        sum.replayed += it.replayed;
        sum.refused += it.refused;
        sum.dropped += it.dropped;
        sum.ended += it.ended;
        sum.failed += it.failed;
        sum.roll_backs += it.roll_backs;
        sum.left += it.left;
    }
    assert!(failed.is_empty(), "these seeds fail: {failed:?}, {sum:?}");
    let Sum { replayed, refused, dropped, ended, failed, roll_backs, left } = sum;
    let all = [replayed, refused, dropped, ended, failed, roll_backs, left];
    assert!(all.iter().all(|count| *count > SEEDS / 20), "the runs reach too little: {sum:?}");
}

/// The answer to the only open request about the quarantine.
fn answer(cluster: &mut Cluster<NoFaults>) -> Result<QuarantineResult, String> {
    for _ in 0..400_000 {
        assert!(cluster.step(), "nothing can happen, and the request has no answer");
        if let Some((_, _, result)) = cluster.gone().pop() {
            return result;
        }
    }
    panic!("the request has no answer");
}

#[test]
fn records_that_the_next_app_master_drops_are_not_replayed_for_the_one_before() {
    let numbers = Numbers { partitions: 1, len: 400 };
    let (mut dropped, mut replayed) = (0, 0);
    for seed in 0..40 {
        HEALED.set(false);
        let mut cluster: Cluster<NoFaults> = Cluster::of(job, seed, 2, numbers);
        cluster.until_committed(2);
        let before: u64 = quarantined(&cluster.store).values().sum();
        assert!(before > 0, "seed {seed}: some numbers are refused");
        HEALED.set(true);
        cluster.leave_quarantine(1, QuarantineRequest::Replay, None);
        // The orders are on their way, or their tasks carry them out.
        for _ in 0..8 * seed {
            cluster.step();
        }
        let leader = cluster.leader();
        cluster.kill(leader);
        cluster.start_master();
        cluster.until("a log that was read", |it| {
            matches!(it.master().status(it.now).stage, Stage::Deploying | Stage::Running)
        });
        cluster.leave_quarantine(2, QuarantineRequest::Drop, None);
        let left = answer(&mut cluster).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
        let outcome = cluster.finish();
        assert!(matches!(outcome, Outcome::Finished { .. }), "seed {seed}: {outcome:?}");
        for _ in 0..2_000 {
            cluster.step();
        }
        assert_eq!(found(&cluster) + left.dropped, read(numbers), "seed {seed}: {left:?}");
        dropped += left.dropped;
        replayed += before.saturating_sub(left.dropped);
    }
    assert!(dropped > 0 && replayed > 0, "{dropped} were dropped, {replayed} replayed");
}
