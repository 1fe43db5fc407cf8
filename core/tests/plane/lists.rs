//! Operators that keep all records of a key: an epoch stores only the new ones.

use std::collections::BTreeMap;

use gear_core::api::{Either, Owned, Window};
use gear_core::clock::Watermarks;
use gear_core::dsl::{App, AsOf, Session, Settings, Stream, Tumbling, Within};
use gear_core::protocol::message::TaskSnapshot;
use gear_core::time::Duration;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::joins::{Both, Event, plane, take};
use crate::rig::{Plane, Restore, Rig, drain, nothing, restore};
use crate::windows::Tasks;

const RECORDS: u32 = 20_000;

/// Shows that the first object of an epoch's state is long, and that all others are shorter.
fn check_stored(rig: &Rig, epoch: u64, most: u64) {
    let stored = rig.snapshots[&epoch].chain.iter().map(|object| object.len);
    let stored: Vec<u64> = stored.collect();
    assert!(stored.len() > 2 && stored[0] > 5 * u64::from(RECORDS), "{stored:?} bytes");
    assert!(stored[1..].iter().all(|len| *len < most), "{stored:?} bytes");
}

#[test]
fn a_join_stores_only_the_new_records_of_a_key_and_which_others_have_met_one() {
    for (kind, alone) in [(0, 0), (1, 18_901), (2, 18_901)] {
        let plane = plane(Within::of(Duration::from_millis(1)), kind);
        let mut rig = plane.task("w", 1);
        let left = |at, number| (at, Either::Left((1, number)));
        let records = (0..RECORDS).map(|number| left(i64::from(number % 200), number));
        rig.batch::<Both>(0, &records.collect::<Vec<_>>());
        rig.barrier(0, 1, None);
        rig.batch::<Both>(0, &[left(100, RECORDS)]);
        rig.barrier(0, 2, Some(1));
        // It is near the 100 records of the time 199.
        rig.batch::<Both>(0, &[(1_199, Either::Right((1, RECORDS + 1)))]);
        rig.barrier(0, 3, Some(2));
        // The 1,000 records of the times up to 9 find no partner any more.
        rig.watermark(0, 1_010);
        rig.barrier(0, 4, Some(3));
        rig.settle();
        check_stored(&rig, 4, RECORDS.into());
        rig.out.clear();
        let next = plane.start("w", 1, restore(4, &[&rig]));
        let [expected, found] = [rig, next].map(|mut rig| {
            rig.end();
            take(&mut [rig]).0
        });
        assert_eq!(found.len(), alone);
        assert!(found == expected, "the results are others, or in another order");
    }
}

/// Shows that a task stores each of many records of a key once, and has all of them when it starts
/// again. All have one time.
fn check_waiting<T: Owned, O: Owned + PartialEq>(plane: &Plane, record: impl Fn(u32) -> T) {
    let mut rig = plane.task("w", 1);
    rig.batch::<T>(0, &(0..RECORDS).map(|number| (5, record(number))).collect::<Vec<_>>());
    rig.barrier(0, 1, None);
    for epoch in 2..5 {
        rig.batch::<T>(0, &[(5, record(RECORDS + epoch as u32))]);
        rig.barrier(0, epoch, Some(epoch - 1));
    }
    rig.settle();
    check_stored(&rig, 4, 1_500);
    let next = plane.start("w", 1, restore(4, &[&rig]));
    let [expected, found] = [rig, next].map(|mut rig| {
        rig.end();
        rig.records::<O>(0)
    });
    assert!(!found.is_empty() && found == expected, "the results are others, or in another order");
}

/// Gathers the events of each key in sessions.
fn sessions() -> Plane {
    Plane::of(true, |events: Stream<Event>| {
        let gap = Session::gap(Duration::from_micros(10));
        events.key_by(|event| event.0).window(gap).gather("w").sink("out", drain());
    })
}

#[test]
fn sessions_and_records_that_wait_for_the_clock_are_stored_once() {
    check_waiting::<Event, (u8, Window, Vec<Event>)>(&sessions(), |number| (1, number));
    let sorted = Plane::of(true, |events: Stream<Event>| {
        events.key_by(|event| event.0).in_order("w").sink("out", drain());
    });
    check_waiting::<Event, Event>(&sorted, |number| (1, number));
    let as_of = plane(AsOf::event_time(), 1);
    let left = |number| Either::Left((1, number));
    check_waiting::<Both, (Option<Event>, Option<Event>)>(&as_of, left);
}

#[test]
fn a_session_that_has_met_others_since_the_last_epoch_is_whole() {
    let plane = sessions();
    let mut rig = plane.task("w", 1);
    // Three sessions, of which the second one is short.
    let times = (0..RECORDS).map(|number| if number < 9 { 15 } else { i64::from(number % 2) * 30 });
    let events = times.zip(0..).map(|(at, number)| (at, (1, number)));
    rig.batch::<Event>(0, &events.collect::<Vec<_>>());
    rig.barrier(0, 1, None);
    rig.batch::<Event>(0, &[(-5, (1, RECORDS)), (30, (1, RECORDS + 1))]);
    rig.barrier(0, 2, Some(1));
    // The first two become one, and a new one begins.
    rig.batch::<Event>(0, &[(7, (1, RECORDS + 2)), (50, (1, RECORDS + 3))]);
    rig.barrier(0, 3, Some(2));
    rig.settle();
    check_stored(&rig, 3, 1_500);
    let next = plane.start("w", 1, restore(3, &[&rig]));
    let [expected, found] = [rig, next].map(|mut rig| {
        rig.end();
        rig.records::<(u8, Window, Vec<Event>)>(0)
    });
    let lengths: Vec<usize> = found.iter().map(|(_, (_, _, events))| events.len()).collect();
    assert_eq!(lengths, [10_006, 9_997, 1]);
    assert!(found == expected, "the results are others, or in another order");
}

/// A record: its key, a number that no other record has, and a text, so that a few of them are a
/// long list.
type Long = (u8, u32, String);
type Side = Either<Long, Long>;
/// The time of a result, its key, and the numbers of its records.
type Found = (i64, Vec<u32>);

fn record(side: &Side) -> &Long {
    let (Either::Left(record) | Either::Right(record)) = side;
    record
}

/// The result for two partners, of which one can be missing.
fn pair(left: Option<Long>, right: Option<Long>) -> Vec<u32> {
    let key = left.as_ref().or(right.as_ref()).map_or(0, |record| u32::from(record.0));
    let number = |record: Option<Long>| record.map_or(0, |record| record.1);
    vec![key, number(left), number(right)]
}

/// The last of the kinds of [`job`].
const IN_ORDER: usize = 4;

/// A job whose operator `w` keeps records.
fn job(kind: usize) -> Plane {
    let micros = Duration::from_micros;
    let mut app = App::new("lists", (), Settings { parallelism: 1, key_groups: 64 });
    if kind < 3 {
        let mut side = |name: &str| {
            let source = app.source(name, nothing::<Long>());
            source.watermarks(Watermarks::monotonic()).key_by(|record: &Long| record.0)
        };
        let (left, right) = (side("left"), side("right"));
        match kind {
            0 => {
                let pairs = left.join(right, Within::of(micros(100))).left("w");
                pairs.map("m", |(left, right)| pair(Some(left), right)).sink("out", drain());
            }
            1 => {
                let pairs = left.join(right, Tumbling::of(micros(60))).outer("w");
                pairs.map("m", |(left, right)| pair(left, right)).sink("out", drain());
            }
            _ => {
                let pairs = left.join(right, AsOf::event_time()).left("w");
                pairs.map("m", |(left, right)| pair(Some(left), right)).sink("out", drain());
            }
        }
    } else {
        let records = app.source("records", nothing::<Side>()).watermarks(Watermarks::monotonic());
        let records = records.key_by(|side: &Side| record(side).0);
        if kind == IN_ORDER {
            let sorted = records.in_order("w");
            let numbers = sorted.map("m", |side| vec![u32::from(record(&side).0), record(&side).1]);
            numbers.sink("out", drain());
        } else {
            let sessions = Session::gap(micros(20)).allowed_lateness(micros(30));
            let gathered = records.window(sessions).gather("w");
            let numbers = gathered.map("m", |(key, _, all)| {
                let numbers = all.iter().map(|side| record(side).1);
                std::iter::once(u32::from(key)).chain(numbers).collect::<Vec<_>>()
            });
            numbers.sink("out", drain());
        }
    }
    Plane { job: app.finish().unwrap_or_else(|errors| panic!("{errors:?}")) }
}

/// The snapshots of all tasks at the end of an epoch, and the objects that were there.
type Saved = (Vec<TaskSnapshot>, BTreeMap<String, Vec<u8>>);

/// Starts all tasks again from the end of an epoch, with another number of them.
fn start(tasks: &mut Tasks, epoch: u64, (snapshots, store): &Saved, count: u32) {
    let start = |index| {
        let (snapshots, store) = (snapshots.clone(), store.clone());
        let restore = Restore { epoch, snapshots, store, ..Restore::default() };
        tasks.plane.start_one_of("w", index, count, 1, restore)
    };
    tasks.rigs = (0..count).map(start).collect();
}

/// Ends an epoch.
fn save(tasks: &mut Tasks, epoch: u64) -> Saved {
    let base = epoch.checked_sub(1).filter(|base| *base > 0);
    tasks.rigs.iter_mut().for_each(|rig| rig.barrier(0, epoch, base));
    tasks.settle();
    let snapshots = tasks.rigs.iter().map(|rig| rig.snapshots[&epoch].clone()).collect();
    (snapshots, tasks.rigs.iter().flat_map(|rig| rig.store.clone()).collect())
}

fn results(tasks: &mut Tasks) -> Vec<Found> {
    tasks.settle();
    tasks.rigs.iter_mut().flat_map(|rig| rig.records(0)).collect()
}

/// Gives the tasks records and a watermark, and takes their results.
fn feed(tasks: &mut Tasks, records: &[(i64, Side)], clock: i64) -> Vec<Found> {
    for (at, side) in records {
        let task = tasks.of(record(side).0);
        tasks.rigs[task].batch::<Side>(0, &[(*at, side.clone())]);
    }
    tasks.rigs.iter_mut().for_each(|rig| rig.watermark(0, clock));
    results(tasks)
}

/// What happens after an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Then {
    GoOn,
    /// All tasks start again from its end.
    Restart,
    /// It does not commit, and all tasks start again from the one before.
    RollBack,
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]

    /// Each epoch has records, with their distance from the clock, their key and their side; and
    /// how far the clock advances. The last number is that of the tasks if they start again.
    #[test]
    fn tasks_that_start_again_have_the_same_records_in_the_same_order(
        kind in 0..=IN_ORDER,
        epochs in vec(
            (
                vec((0..30_i64, 0..2_u8, any::<bool>()), 0..8),
                0..50_i64,
                prop_oneof![Just(Then::GoOn), Just(Then::Restart), Just(Then::RollBack)],
                1..4_u32,
            ),
            1..8,
        ),
    ) {
        let [mut steady, mut tasks] = [job(kind), job(kind)]
            .map(|plane| Tasks { rigs: vec![plane.task("w", 1)], plane });
        let (mut number, mut clock) = (0, 0);
        let (mut expected, mut got) = (Vec::new(), Vec::new());
        let mut saved = save(&mut tasks, 1);
        for (epoch, (records, ahead, then, count)) in (2..).zip(epochs) {
            let records = records.into_iter().map(|(by, key, is_right)| {
                number += 1;
                let record = (key, number, "x".repeat(1_500));
                (clock + by, if is_right { Either::Right(record) } else { Either::Left(record) })
            });
            let records: Vec<(i64, Side)> = records.collect();
            clock += ahead;
            expected.extend(feed(&mut steady, &records, clock));
            let mut found = feed(&mut tasks, &records, clock);
            let mut next = save(&mut tasks, epoch);
            if then == Then::RollBack {
                start(&mut tasks, epoch - 1, &saved, count);
                found = feed(&mut tasks, &records, clock);
                next = save(&mut tasks, epoch);
            } else if then == Then::Restart {
                start(&mut tasks, epoch, &next, count);
            }
            got.extend(found);
            saved = next;
        }
        for (tasks, found) in [(&mut steady, &mut expected), (&mut tasks, &mut got)] {
            tasks.rigs.iter_mut().for_each(Rig::end);
            found.extend(results(tasks));
            if kind == IN_ORDER {
                found.sort_by_key(|(_, numbers)| numbers[0]);
            } else {
                found.sort();
            }
        }
        prop_assert_eq!(got, expected);
    }
}
