//! A task with memory for three keys, at moments that simulations seldom reach.

mod backlog;
mod copies;
mod operators;
mod pages;
mod pauses;
mod script;
mod space;
pub(crate) mod store;
mod timers;

use std::cell::Cell;

use gear_core::api::key::{Key, key_group, task_of_group};
use gear_core::api::window::WINDOW_END;
use gear_core::api::{Either, Owned, Record, Window};
use gear_core::clock::Watermarks;
use gear_core::cluster::host::{Fault, Faults, Rare};
use gear_core::common::limits::KEY_GROUPS_DEFAULT;
use gear_core::dataplane::flow::state::lsm::{
    LSM_FORMATS, LSM_VERSION, PAGES_VERSION, is_lsm, is_sst_file,
};
use gear_core::dsl::{App, Settings, Stream, Tumbling, Within};
use gear_core::time::{Duration, WallTime};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::joins;
use crate::rig::{Plane, Restore, Rig, drain, endless, restore};

const KEYS: u64 = 40;
const HISTORY: i64 = 2_000;
/// A time to live, in microseconds.
const SPAN: i64 = 20;

thread_local! {
    /// Which of the rare limits a new task has; none for the usual ones.
    static LIMITS: Cell<Option<usize>> = const { Cell::new(None) };
    static BUG: Cell<Option<Fault>> = const { Cell::new(None) };
    static REFUSES: Cell<bool> = const { Cell::new(false) };
}

/// The tasks of all tests behave as usual, unless their thread says otherwise.
pub(crate) struct Rigged;

impl Faults for Rigged {
    fn has(fault: Fault) -> bool {
        BUG.get() == Some(fault)
    }

    fn choose<T: Copy>(place: Rare, usual: T, others: &[T]) -> T {
        LIMITS.get().filter(|_| place == Rare::Layers).map_or(usual, |limits| others[limits])
    }
}

/// Each new task keeps even one entry in the LSM tree, and begins with none of them in memory.
pub(crate) fn always_in_lsm() {
    LIMITS.set(Some(3));
}

fn three_keys() {
    LIMITS.set(Some(0));
}

/// A record of each key, at the time that `at` gives for it.
fn give_all(rig: &mut Rig, at: fn(u64) -> i64) {
    rig.batch::<u64>(0, &(0..KEYS).map(|key| (at(key), key)).collect::<Vec<_>>());
    rig.settle();
}

fn commit(rig: &mut Rig, epoch: u64) {
    rig.barrier(0, epoch, None);
    rig.settle();
    rig.committed(epoch);
}

fn has_lsm(rig: &Rig, epoch: u64) -> bool {
    rig.snapshots[&epoch].chain.iter().all(|object| is_lsm(&rig.store[&object.name]))
}

fn format(rig: &Rig, epoch: u64) -> u16 {
    rig.store[&rig.snapshots[&epoch].chain.last().expect("it has state").name][4].into()
}

fn counts() -> Plane {
    Plane::of(true, |numbers: Stream<u64>| {
        let count = |count: &mut u64, _| {
            assert!(!REFUSES.get(), "it is refused");
            *count += 1;
        };
        numbers.key_by(|key| *key).fold("s", 0, count).updates().sink("out", drain());
    })
}

fn windows() -> Plane {
    Plane::of(true, |numbers: Stream<u64>| {
        let windows = numbers.key_by(|key| *key).window(Tumbling::of(Duration::from_micros(10)));
        windows.count("s").sink("out", drain());
    })
}

fn sorted() -> Plane {
    Plane::of(true, |numbers: Stream<u64>| {
        numbers.key_by(|key| *key).in_order("s").sink("out", drain());
    })
}

/// The count of a key that has a record, is evicted, and then gets one from the quarantine.
fn replayed(bug: Option<Fault>) -> Vec<(i64, (u64, u64))> {
    BUG.set(bug);
    let mut rig = counts().task("s", 1);
    give_all(&mut rig, |_| 0);
    REFUSES.set(true);
    rig.batch::<u64>(0, &[(5, 0)]);
    commit(&mut rig, 1);
    REFUSES.set(false);
    let mut rig = counts().start("s", 1, restore(1, &[&rig]));
    let object = rig.store.keys().find(|name| name.starts_with("quarantine/")).cloned();
    rig.replay(&[&object.expect("one record was refused")]);
    rig.settle();
    rig.records(0)
}

#[test]
fn a_record_from_the_quarantine_waits_for_its_key() {
    three_keys();
    assert_eq!(replayed(None), [(5, (0, 2))]);
    assert_eq!(replayed(Some(Fault::ReplayWithoutLoad)), [(5, (0, 1))]);
}

/// How many windows a restored task emits, if the task before had passed their end during the flush
/// of its barrier.
fn windows_after_a_slow_flush(bug: Option<Fault>) -> usize {
    BUG.set(bug);
    let mut rig = windows().task("s", 1);
    give_all(&mut rig, |_| 1);
    commit(&mut rig, 1);
    always_in_lsm();
    let mut rig = windows().start("s", 1, restore(1, &[&rig]));
    rig.watermark(0, 5);
    give_all(&mut rig, |_| 11);
    rig.barrier(0, 2, None);
    rig.watermark(0, 20);
    rig.settle();
    assert_eq!(rig.records::<(u64, Window, u64)>(0).len() as u64, 2 * KEYS);
    three_keys();
    let mut rig = windows().start("s", 1, restore(2, &[&rig]));
    rig.watermark(0, 20);
    rig.settle();
    rig.records::<(u64, Window, u64)>(0).len()
}

#[test]
fn windows_that_end_during_a_flush_end_again_after_its_restore() {
    three_keys();
    assert_eq!(windows_after_a_slow_flush(None) as u64, 2 * KEYS);
    for bug in [Fault::HeadAfterBarrier, Fault::WakesDoneAhead] {
        assert_eq!(windows_after_a_slow_flush(Some(bug)), 0, "{bug:?}");
    }
}

#[test]
fn a_damaged_sst_is_named_and_no_key_begins_again() {
    three_keys();
    let mut rig = counts().task("s", 1);
    give_all(&mut rig, |_| 0);
    commit(&mut rig, 1);
    let mut stored = restore(1, &[&rig]);
    let files = stored.store.iter_mut().filter(|(name, _)| is_sst_file(name));
    files.for_each(|(_, bytes)| bytes[20] ^= 1);
    let mut rig = counts().start("s", 1, stored);
    give_all(&mut rig, |_| 0);
    let error = rig.failed.clone().expect("the first block of each SST file is damaged");
    assert!(error.contains("state/s-0/0-e0000000001-") && error.contains("is damaged"), "{error}");
    assert!(rig.records::<(u64, u64)>(0).iter().all(|(_, (_, count))| *count == 2));
}

#[test]
fn a_state_that_is_small_again_has_ordinary_snapshots() {
    LIMITS.set(Some(1));
    let mut rig = windows().task("s", 1);
    give_all(&mut rig, |_| 1);
    commit(&mut rig, 1);
    rig.watermark(0, 10);
    rig.batch::<u64>(0, &[(12, 7)]);
    (2..6).for_each(|epoch| commit(&mut rig, epoch));
    assert!(has_lsm(&rig, 1) && !has_lsm(&rig, 5));
    assert_eq!(rig.records::<(u64, Window, u64)>(0).len() as u64, KEYS);
    let mut rig = windows().start("s", 1, restore(5, &[&rig]));
    rig.end();
    let results = rig.records::<(u64, Window, u64)>(0);
    assert!(matches!(results[..], [(19, (7, _, 1))]), "{results:?}");
}

/// One key gets many records in no order. Half of them are due at a watermark, and the others at
/// the end. Returns the times of the results.
fn history_of_one_key<T: Owned>(plane: &Plane) -> Vec<i64> {
    LIMITS.set(Some(2));
    let mut rig = plane.task("s", 1);
    let times: Vec<_> = (0..HISTORY).map(|it| (it * 7_919 % HISTORY * 1_000, 7)).collect();
    let mut held = Vec::new();
    for some in times.chunks(10) {
        rig.batch::<u64>(0, some);
        rig.settle();
        held.push(rig.task.figures().state_bytes);
    }
    let (early, late) = held.split_at(held.len() / 5);
    assert!(late.iter().max().copied() < early.iter().max().map(|it| it + 20_000), "{held:?}");
    rig.watermark(0, HISTORY / 2 * 1_000);
    rig.settle();
    let mut results = rig.records::<T>(0);
    assert_eq!(results.len() as i64, HISTORY / 2);
    rig.end();
    results.extend(rig.records(0));
    results.into_iter().map(|(at, _)| at / 1_000).collect()
}

#[test]
fn the_history_of_one_key_leaves_the_memory_and_comes_back_in_order() {
    let all: Vec<i64> = (0..HISTORY).collect();
    assert_eq!(history_of_one_key::<u64>(&sorted()), all);
    assert_eq!(history_of_one_key::<(u64, Window, u64)>(&windows()), all);
}

mod first {
    #[derive(Clone, Debug, gear_core::api::Record)]
    pub(super) struct Sum(pub(super) u64);
}

#[derive(Clone, Debug, PartialEq, Record)]
#[record(version = 2, was = first::Sum)]
struct Sum(u64, bool);

impl From<first::Sum> for Sum {
    fn from(before: first::Sum) -> Self {
        Self(before.0, true)
    }
}

#[test]
fn values_of_an_earlier_type_are_converted_although_they_do_not_fit() {
    three_keys();
    let before = Plane::of(true, |numbers: Stream<u64>| {
        let sums = numbers.key_by(|key| *key).fold("s", first::Sum(0), |sum, key| sum.0 += key);
        sums.sink("out", drain());
    });
    let now = Plane::of(true, |numbers: Stream<u64>| {
        let sums = numbers.key_by(|key| *key).fold("s", Sum(0, false), |sum, key| sum.0 += key);
        sums.sink("out", drain());
    });
    let mut first = before.task("s", 1);
    give_all(&mut first, |_| 0);
    commit(&mut first, 1);
    let mut second = now.start("s", 1, restore(1, &[&first]));
    commit(&mut second, 2);
    let chain = &second.snapshots[&2].chain;
    assert!(first.snapshots[&1].chain.iter().all(|object| !chain.contains(object)));
    let mut third = now.start("s", 1, restore(2, &[&second]));
    give_all(&mut third, |_| 0);
    third.end();
    let mut sums: Vec<(u64, Sum)> = third.records(0).into_iter().map(|(_, sum)| sum).collect();
    sums.sort_by_key(|(key, _)| *key);
    assert_eq!(sums, (0..KEYS).map(|key| (key, Sum(2 * key, true))).collect::<Vec<_>>());
}

fn figure(rig: &mut Rig, name: &str) -> Option<u64> {
    rig.task.connector_figures().iter().find(|it| it.name == name).map(|it| it.value)
}

#[test]
fn a_task_says_for_which_window_it_waits_although_that_is_not_in_memory() {
    three_keys();
    let mut rig = windows().task("s", 1);
    give_all(&mut rig, |_| 5_000_000);
    give_all(&mut rig, |_| 9_000_000);
    assert_eq!(figure(&mut rig, WINDOW_END), Some(5));
    rig.watermark(0, 6_000_000);
    rig.settle();
    assert_eq!(figure(&mut rig, WINDOW_END), Some(9));
}

fn distinct(timed: bool, span: i64) -> Plane {
    Plane::of(timed, |numbers: Stream<u64>| {
        let keyed = numbers.key_by(|key| *key).time_to_live(Duration::from_micros(span as u64));
        keyed.distinct("s").sink("out", drain());
    })
}

fn advance(rig: &mut Rig, timed: bool, to: i64) {
    if timed {
        rig.watermark(0, to);
    } else {
        rig.wall = WallTime(to);
    }
    rig.settle();
}

#[test]
fn keys_of_distinct_expire_without_a_load_also_if_no_others_come() {
    three_keys();
    for timed in [true, false] {
        let mut rig = distinct(timed, SPAN).task("s", 1);
        give_all(&mut rig, |_| 0);
        commit(&mut rig, 1);
        let (loads, stored) = (figure(&mut rig, "state_loads"), rig.snapshots[&1].chain.len());
        for epoch in 2..10 {
            advance(&mut rig, timed, epoch as i64 * SPAN);
            commit(&mut rig, epoch);
            assert_eq!(figure(&mut rig, "state_loads"), loads);
        }
        assert!(stored > 2 && rig.snapshots[&9].chain.len() == 1, "{:?}", rig.snapshots[&9]);
    }
}

#[test]
fn keys_of_distinct_leave_the_store_although_no_task_runs_for_a_time_to_live() {
    three_keys();
    for timed in [true, false] {
        let plane = distinct(timed, SPAN);
        let mut rig = plane.task("s", 1);
        give_all(&mut rig, |_| 0);
        commit(&mut rig, 1);
        for epoch in (2..20).step_by(2) {
            rig = plane.start("s", 1, Restore { wall: rig.wall, ..restore(epoch - 1, &[&rig]) });
            advance(&mut rig, timed, epoch as i64 * SPAN / 4);
            (epoch..epoch + 2).for_each(|epoch| commit(&mut rig, epoch));
        }
        assert_eq!(rig.snapshots[&19].chain.len(), 1, "{:?}", rig.snapshots[&19]);
    }
}

#[test]
fn a_longer_time_to_live_brings_no_key_back() {
    three_keys();
    for timed in [true, false] {
        let mut rig = distinct(timed, SPAN).task("s", 1);
        give_all(&mut rig, |_| 0);
        advance(&mut rig, timed, SPAN);
        commit(&mut rig, 1);
        let stored = Restore { wall: rig.wall, ..restore(1, &[&rig]) };
        let mut rig = distinct(timed, 10 * SPAN).start("s", 1, stored);
        give_all(&mut rig, |_| SPAN);
        assert_eq!(rig.records::<u64>(0).len() as u64, KEYS);
    }
}

/// What the tasks do after the records of a round.
#[derive(Clone, Debug)]
enum Then {
    GoOn,
    Commit,
    Restart { span: i64, tasks: u32 },
}

/// How far the clock advances, and records with their distance from it.
type Round = (i64, Vec<(i64, u64)>, Then);

/// What `distinct` passes in each round.
fn passed(limits: Option<usize>, timed: bool, span: i64, rounds: &[Round]) -> Vec<Vec<(i64, u64)>> {
    LIMITS.set(limits);
    let (mut now, mut epoch, mut all) = (0, 0, Vec::<Vec<_>>::new());
    let mut rigs = vec![distinct(timed, span).task("s", 1)];
    for (step, records, then) in rounds {
        now += step;
        rigs.iter_mut().for_each(|rig| advance(rig, timed, now));
        for (distance, key) in records {
            let group = key_group(u64::hash(key, 0), KEY_GROUPS_DEFAULT);
            let owner = task_of_group(group, rigs.len() as u32, KEY_GROUPS_DEFAULT) as usize;
            rigs[owner].batch::<u64>(0, &[(now + distance, *key)]);
            rigs[owner].settle();
        }
        all.push(rigs.iter_mut().flat_map(|rig| rig.records::<u64>(0)).collect());
        if !matches!(then, Then::GoOn) {
            epoch += 1;
            rigs.iter_mut().for_each(|rig| commit(rig, epoch));
        }
        if let Then::Restart { span, tasks } = *then {
            let (plane, before) = (distinct(timed, span), rigs.iter().collect::<Vec<_>>());
            let stored = || Restore { wall: before[0].wall, ..restore(epoch, &before) };
            rigs = (0..tasks).map(|it| plane.start_one_of("s", it, tasks, 1, stored())).collect();
        }
    }
    for rig in &mut rigs {
        rig.end();
        assert_eq!(rig.failed, None);
        all.push(rig.records(0));
    }
    all.iter_mut().for_each(|records| records.sort_unstable());
    all
}

#[test]
fn a_shorter_time_to_live_does_not_prolong_the_memory_of_keys_that_had_expired() {
    let rounds = [
        (0, vec![(0, 10)], Then::GoOn),
        (6, vec![(0, 0), (0, 1)], Then::GoOn),
        (9, vec![(0, 6), (0, 0), (0, 1)], Then::GoOn),
        (6, vec![(0, 2)], Then::Restart { span: 20, tasks: 1 }),
        (1, vec![], Then::GoOn),
        (1, vec![], Then::GoOn),
        (20, vec![(-23, 10)], Then::GoOn),
    ];
    let [little, ample] = [Some(0), None].map(|it| passed(it, true, 21, &rounds).concat());
    assert!(ample.contains(&(20, 10)) && little == ample, "{little:?}");
}

/// A time to live, and rounds for it. With the longer one, not every watermark is remembered.
fn rounds(changes_span: bool) -> impl Strategy<Value = (i64, Vec<Round>)> {
    prop_oneof![Just(SPAN), Just(50 * SPAN)].prop_flat_map(move |span| {
        let step = prop_oneof![
            3 => 0..=span / 64,
            4 => 0..span / 2,
            1 => span - span / 32..=span,
            1 => 1..5 * span,
        ];
        let distance = prop_oneof![2 => 0..span / 4, 1 => -5 * span..3 * span];
        let spans = if changes_span { span / 4..=4 * span } else { span..=span };
        let restart = (prop_oneof![Just(span), spans], 1..3_u32);
        let restart = restart.prop_map(|(span, tasks)| Then::Restart { span, tasks });
        let then = prop_oneof![1 => Just(Then::GoOn), 2 => Just(Then::Commit), 1 => restart];
        (Just(span), vec((step, vec((distance, 0..12_u64), 0..6), then), 30))
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(50))]
    #[test]
    fn distinct_passes_the_same_at_the_same_time_whatever_its_memory(
        timed in prop::bool::weighted(0.8),
        limits in 0..2_usize,
        (span, rounds) in rounds(false),
    ) {
        let [backend, whole] = [Some(limits), None].map(|it| passed(it, timed, span, &rounds));
        prop_assert_eq!(backend, whole);
    }

    /// After such a change, the next timer of a key releases its waiting records. A quiet timer
    /// does so only in memory, so they can pass in different rounds.
    #[test]
    fn distinct_passes_the_same_whatever_its_memory_although_its_time_to_live_changes(
        timed in prop::bool::weighted(0.8),
        limits in 0..2_usize,
        (span, rounds) in rounds(true),
    ) {
        let [backend, whole] = [Some(limits), None].map(|it| {
            let mut all = passed(it, timed, span, &rounds).concat();
            all.sort_unstable();
            all
        });
        prop_assert_eq!(backend, whole);
    }
}

/// A snapshot in an LSM tree, with keys of different times.
fn stored(plane: &Plane) -> Restore {
    always_in_lsm();
    let mut rig = plane.task("s", 1);
    give_all(&mut rig, |key| 1_000 * key as i64);
    commit(&mut rig, 1);
    assert!(has_lsm(&rig, 1));
    restore(1, &[&rig])
}

/// Other hashes, periods or filters would find no key in the SST files that users have.
#[test]
fn the_bytes_of_lsm_change_only_with_their_version() {
    let [counts, sorted, distinct] =
        [counts(), sorted(), distinct(true, SPAN)].map(|it| stored(&it));
    let mut join = joins::plane(Within::of(Duration::from_micros(10)), 0).task("w", 1);
    let left = |it: u32| (1_000 * i64::from(it), Either::Left((7, it)));
    join.batch::<joins::Both>(0, &(0..10).map(left).collect::<Vec<_>>());
    commit(&mut join, 1);
    // Windows change to an LSM tree only when they do not fit.
    three_keys();
    let mut windows = windows().task("s", 1);
    give_all(&mut windows, |key| 1_000 * key as i64);
    commit(&mut windows, 1);
    assert!(has_lsm(&join, 1) && has_lsm(&windows, 1));
    windows.store.append(&mut windows.deleted);
    let digests = [counts.store, sorted.store, distinct.store, join.store, windows.store]
        .map(|store| store.values().fold(0, |crc, bytes| crc32c::crc32c_append(crc, bytes)));
    assert_eq!(
        (LSM_VERSION, digests),
        (5, [2_813_109_012, 1_377_950_791, 2_770_048_586, 2_420_036_497, 3_447_742_622]),
        "see core/docs/formats.md"
    );
}

#[test]
fn lsm_of_another_version_are_refused() {
    for version in [LSM_VERSION as u8 - 1, LSM_FORMATS[3] as u8 + 1] {
        let mut stored = stored(&counts());
        for object in &mut stored.snapshots[0].chain {
            let bytes = stored.store.get_mut(&object.name).expect("it is stored");
            bytes[4] = version;
            object.crc = crc32c::crc32c(bytes);
        }
        let error = counts().start("s", 1, stored).failed.expect("it is refused");
        assert!(error.contains(&format!("has format version {version}, ")), "{error}");
        assert!(error.ends_with("use the program that wrote it"), "{error}");
    }
}
