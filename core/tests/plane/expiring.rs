//! State with a time to live, against the records of each key in the order of their times.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use gear_core::api::key::KeyArena;
use gear_core::api::{Key, Malformed, Record};
use gear_core::dsl::Stream;
use gear_core::protocol::message::Item;
use gear_core::time::{Duration, WallTime};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::rig::{Plane, Rig, drain, restore};

const AFTER: i64 = 20;
/// The number of a record on which `fold` panics.
const REFUSED: u16 = u16::MAX;

type Event = (u8, u16);

thread_local! {
    static STEPS: Cell<u64> = const { Cell::new(0) };
}

/// A key that counts how often it is decoded. Each access to its state or its timers does that.
#[derive(Clone, Copy, Debug)]
struct Counted(u8);

impl Record for Counted {
    type View<'a> = Self;

    fn encode(view: &Self, out: &mut Vec<u8>) {
        u8::encode(&view.0, out);
    }

    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        STEPS.set(STEPS.get() + 1);
        u8::decode(input).map(Self)
    }

    fn type_name(out: &mut String) {
        out.push_str("counted");
    }
}

impl Key for Counted {
    type Stored = Self;

    fn hash(view: &Self, seed: u64) -> u64 {
        <u8 as Key>::hash(&view.0, seed)
    }

    fn store(view: &Self, _: &mut KeyArena) -> Self {
        *view
    }

    fn load<'a>(stored: &'a Self, _: &'a KeyArena) -> Self {
        *stored
    }

    fn matches(stored: &Self, view: &Self, _: &KeyArena) -> bool {
        stored.0 == view.0
    }
}

/// What is done with the records of a key.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Op {
    Count,
    Sum,
    DistinctCount,
    Updates,
    Scan,
    Top,
    Distinct,
}

const OPS: [Op; 7] =
    [Op::Count, Op::Sum, Op::DistinctCount, Op::Updates, Op::Scan, Op::Top, Op::Distinct];

impl Op {
    /// True if it emits a value when that expires, and nothing for a single record.
    const fn emits_at_expiry(self) -> bool {
        matches!(self, Self::Count | Self::Sum | Self::DistinctCount)
    }

    /// What it emits for the numbers of one value.
    fn results(self, numbers: &[u16]) -> Vec<u64> {
        let count = numbers.len() as u64;
        match self {
            Self::Count => vec![count],
            Self::Sum => vec![numbers.iter().map(|number| u64::from(*number)).sum()],
            Self::DistinctCount => {
                let different: BTreeSet<u16> = numbers.iter().map(|number| number % 3).collect();
                vec![different.len() as u64]
            }
            Self::Updates | Self::Scan => (1..=count).collect(),
            Self::Top => vec![0; numbers.len().min(2)],
            Self::Distinct => vec![0],
        }
    }
}

fn plane(timed: bool, op: Op, after: i64) -> Plane {
    plane_that_is(false, timed, op, after)
}

fn plane_that_is(strict: bool, timed: bool, op: Op, after: i64) -> Plane {
    macro_rules! ends {
        ($results:expr, $shown:expr) => {{
            let results = $results;
            results.late().sink("late", drain());
            results.map("m", $shown).sink("out", drain());
        }};
    }
    Plane::of(timed, move |events: Stream<Event>| {
        let keyed = events.key_by(|event| Counted(event.0));
        let expiring = keyed.time_to_live(Duration::from_micros(after as u64));
        let expiring = if strict { expiring.strict() } else { expiring };
        let value = |(key, value): (Counted, u64)| (key.0, value);
        let passed = |event: Event| (event.0, 0_u64);
        let add = |sum: &mut u64, event: Event| {
            assert!(event.1 != REFUSED, "a record that is refused");
            *sum += u64::from(event.1);
        };
        let number = |count: &mut u64, event: Event| {
            *count += 1;
            Some((Counted(event.0), *count))
        };
        match op {
            Op::Count => ends!(expiring.count("e"), value),
            Op::Sum => ends!(expiring.fold("e", 0_u64, add), value),
            Op::DistinctCount => ends!(expiring.distinct_count("e", |event| event.1 % 3), value),
            Op::Updates => ends!(expiring.count("e").updates(), value),
            Op::Scan => ends!(expiring.scan("e", 0_u64, number), value),
            Op::Top => ends!(expiring.top("e", 2, |_| 0_u8), passed),
            Op::Distinct => ends!(expiring.distinct("e"), passed),
        }
    })
}

#[derive(Clone, Debug)]
enum Step {
    Records(Vec<(u8, i8)>),
    Clock(u8),
    Restart,
}

/// The results since the last call, with their times.
fn got(rig: &mut Rig) -> Vec<(i64, (u8, u64))> {
    rig.settle();
    assert_eq!(rig.failed, None);
    rig.records::<(u8, u64)>(0)
}

/// Fails if a result is behind a watermark that was sent before it. `sent` is the last of those.
fn check_punctual(rig: &mut Rig, sent: &mut i64) {
    rig.settle();
    let edge = rig.edge_of(0);
    for (_, item) in rig.out.iter().filter(|(channel, _)| channel.edge == edge) {
        match item {
            Item::Watermark(at) => *sent = at.0.max(*sent),
            Item::Batch(batch) => {
                let mut reader = batch.reader(0);
                while let Some((at, _)) = reader.next::<(u8, u64)>().expect("it is a result") {
                    assert!(at.0 >= *sent, "{} is behind {sent}", at.0);
                }
            }
            _ => {}
        }
    }
    rig.out.retain(|(_, item)| !matches!(item, Item::Watermark(_)));
}

/// Records of the key 1 with these times.
fn of_one_key(times: impl IntoIterator<Item = i64>) -> Vec<(i64, Event)> {
    times.into_iter().map(|at| (at, (1, 1))).collect()
}

/// The results for these records, of the values that have expired at `clock`.
fn expected(op: Op, records: &[(i64, Event)], clock: i64) -> Vec<(u8, u64)> {
    let mut keys: BTreeMap<u8, Vec<(i64, u16)>> = BTreeMap::new();
    for (at, (key, number)) in records {
        keys.entry(*key).or_default().push((*at, *number));
    }
    let mut results = Vec::new();
    for (key, mut records) in keys {
        records.sort_unstable();
        let values = records.chunk_by(|one, next| next.0 - one.0 < AFTER);
        for value in values.filter(|value| value[value.len() - 1].0 + AFTER <= clock) {
            let numbers: Vec<u16> = value.iter().map(|(_, number)| *number).collect();
            results.extend(op.results(&numbers).into_iter().map(|result| (key, result)));
        }
    }
    results.sort_unstable();
    results
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, ..ProptestConfig::default() })]

    #[test]
    fn the_values_are_those_of_the_records_in_order_without_the_late_ones(
        timed in proptest::bool::weighted(0.8),
        is_punctual in any::<bool>(),
        strict in any::<bool>(),
        op in proptest::sample::select(OPS.to_vec()),
        steps in vec(prop_oneof![
            5 => vec((0..4_u8, -50..90_i8), 1..8).prop_map(Step::Records),
            4 => (0..40_u8).prop_map(Step::Clock),
            1 => Just(Step::Restart),
        ], 1..60),
    ) {
        let plane = plane_that_is(strict, timed, op, AFTER);
        let mut rig = plane.task("e", 1);
        let (mut taken, mut results, mut sent) = (Vec::new(), Vec::new(), i64::MIN);
        let (mut clock, mut epoch, mut number) = (0, 0, 0_u16);
        rig.watermark(0, clock);
        for step in steps {
            match step {
                Step::Records(records) => {
                    let mut batch = Vec::new();
                    for (key, by) in records {
                        number += 1;
                        let by = if is_punctual { by.abs() } else { by };
                        // Only a strict operator knows that an older record is late.
                        let by = if strict { by } else { by.max(1 - AFTER as i8) };
                        batch.push((clock + i64::from(by), (key, number)));
                    }
                    rig.batch::<Event>(0, &batch);
                    rig.settle();
                    let late = rig.records::<Event>(1);
                    prop_assert!(late.iter().all(|(at, _)| timed && *at < clock), "{:?}", late);
                    batch.retain(|record| !late.contains(record));
                    let time = |at| if timed { at } else { clock };
                    taken.extend(batch.into_iter().map(|(at, event)| (time(at), event)));
                }
                Step::Clock(ahead) => {
                    clock += i64::from(ahead);
                    rig.watermark(0, clock);
                    rig.wall = WallTime(clock);
                }
                Step::Restart => {
                    epoch += 1;
                    rig.barrier(0, epoch, rig.snapshots.keys().next_back().copied());
                    rig.settle();
                    rig = plane.start("e", 1, restore(epoch, &[&rig]));
                    rig.wall = WallTime(clock);
                }
            }
            if timed && is_punctual {
                check_punctual(&mut rig, &mut sent);
            }
            results.extend(got(&mut rig).into_iter().map(|(_, result)| result));
            results.sort_unstable();
            if op.emits_at_expiry() {
                prop_assert_eq!(&results, &expected(op, &taken, clock));
            }
        }
        rig.end();
        if timed && is_punctual {
            check_punctual(&mut rig, &mut sent);
        }
        results.extend(got(&mut rig).into_iter().map(|(_, result)| result));
        results.sort_unstable();
        prop_assert_eq!(results, expected(op, &taken, i64::MAX));
    }
}

#[test]
fn a_record_between_two_others_makes_them_one_value_in_any_order() {
    let orders = [[0, 8, 16], [0, 16, 8], [8, 0, 16], [8, 16, 0], [16, 0, 8], [16, 8, 0]];
    for (op, times) in OPS.into_iter().flat_map(|op| orders.map(|times| (op, times))) {
        for watermark in [-60, -5, 0] {
            let mut rig = plane(true, op, 10).task("e", 1);
            rig.watermark(0, watermark);
            rig.batch(0, &of_one_key(times));
            rig.end();
            let results: Vec<u64> = got(&mut rig).into_iter().map(|(_, (_, it))| it).collect();
            assert_eq!(results, op.results(&[1; 3]), "{op:?} of {times:?} at {watermark}");
        }
    }
}

#[test]
fn a_record_does_not_wait_if_its_value_is_known() {
    let mut rig = plane(true, Op::Updates, 10).task("e", 1);
    rig.watermark(0, 0);
    rig.batch(0, &of_one_key([9, 18, 40]));
    assert_eq!(got(&mut rig), [(9, (1, 1)), (18, (1, 2))]);
    rig.watermark(0, 30);
    assert_eq!(got(&mut rig), [], "records at 30 would belong to no value that begins at 40");
    rig.watermark(0, 31);
    assert_eq!(got(&mut rig), [(40, (1, 1))]);
}

#[test]
fn records_that_have_waited_keep_their_order() {
    for (op, right) in [(Op::Scan, vec![16, 0, 8]), (Op::Distinct, vec![16])] {
        for other in [-100, 100] {
            let mut rig = plane(true, op, 10).task("e", 1);
            rig.batch(0, &of_one_key([other, 16, 0, 8]));
            rig.end();
            let times: Vec<i64> = got(&mut rig).into_iter().map(|(at, _)| at).collect();
            assert_eq!(times, [&[other][..], &right].concat());
        }
    }
}

#[test]
fn a_new_key_has_its_results_at_once_and_keeps_no_record_without_a_watermark() {
    for op in OPS {
        let mut rig = plane(true, op, 10).task("e", 1);
        let mut bytes = Vec::new();
        for times in [0..1_000, 1_000..10_000] {
            for at in times {
                rig.batch(0, &of_one_key([at]));
                rig.settle();
                let is_due =
                    !op.emits_at_expiry() && op.results(&[1; 3]).len() > at.min(2) as usize;
                assert_eq!(got(&mut rig).len(), usize::from(is_due), "{op:?} at {at}");
            }
            bytes.push(rig.task.figures().state_bytes);
        }
        assert_eq!(bytes[0], bytes[1], "{op:?}");
    }
}

#[test]
fn an_earlier_value_holds_the_watermark_only_until_it_expires_also_after_a_restart() {
    for op in OPS {
        let plane = plane(true, op, 10);
        let (mut rig, mut sent) = (plane.task("e", 1), i64::MIN);
        rig.batch(0, &of_one_key([100, 5, 14]));
        let held = |at| if op.emits_at_expiry() { at } else { 5 };
        for (epoch, (at, passed_on)) in
            (1..).zip([(4, 4), (20, held(20)), (23, held(23)), (24, 24)])
        {
            rig.watermark(0, at);
            check_punctual(&mut rig, &mut sent);
            assert_eq!(sent, passed_on, "{op:?} at {at}");
            rig.barrier(0, epoch, None);
            rig.settle();
            rig = plane.start("e", 1, restore(epoch, &[&rig]));
        }
    }
}

#[test]
fn a_record_from_the_future_does_not_make_its_key_wait() {
    const YEAR: i64 = 365 * 24 * HOUR;
    for (watermark, wrong) in [(i64::MIN, 100 * YEAR), (0, HOUR)] {
        let mut rig = plane(true, Op::Updates, 10).task("e", 1);
        rig.watermark(0, watermark);
        rig.batch(0, &of_one_key([wrong, 1, 2]));
        if watermark == i64::MIN {
            rig.watermark(0, 0);
        }
        assert_eq!(got(&mut rig), [(1, (1, 1)), (2, (1, 2))]);
    }
}

#[test]
fn a_key_that_was_never_seen_is_not_late_but_its_duplicate_is() {
    let mut rig = plane(true, Op::Distinct, 10).task("e", 1);
    rig.watermark(0, 1_000);
    for passed in [vec![(5, (1, 0))], vec![]] {
        rig.batch(0, &of_one_key([5]));
        assert_eq!(got(&mut rig), passed);
    }
    assert_eq!(rig.records::<Event>(1), of_one_key([5]));
    assert!(matches!(&rig.notices[..], [one] if one.contains("`.strict()`")), "{:?}", rig.notices);
}

#[test]
fn no_later_record_overtakes_one_whose_wait_has_ended() {
    let mut rig = plane(true, Op::Scan, 10).task("e", 1);
    rig.watermark(0, 0);
    rig.batch(0, &of_one_key([0, 16, 8, 17]));
    assert_eq!(got(&mut rig), [(0, (1, 1)), (8, (1, 2)), (16, (1, 3)), (17, (1, 4))]);
}

#[test]
fn a_job_can_choose_a_time_to_live_when_it_runs() {
    for (after, counts) in [(None, [1, 2]), (Some(Duration::from_micros(10)), [1, 1])] {
        let plane = Plane::of(true, |events: Stream<Event>| {
            let keyed = events.key_by(|event| event.0);
            let number = |count: &mut u64, event: Event| {
                *count += 1;
                Some((event.0, *count))
            };
            let numbers = match after {
                Some(after) => keyed.time_to_live(after).scan("e", 0_u64, number),
                None => keyed.scan("e", 0_u64, number),
            };
            numbers.sink("out", drain());
        });
        let mut rig = plane.task("e", 1);
        rig.batch(0, &of_one_key([0, 50]));
        rig.end();
        assert_eq!(got(&mut rig), [(0, (1, counts[0])), (50, (1, counts[1]))]);
    }
}

#[test]
fn a_record_for_a_value_that_has_expired_is_late() {
    let mut rig = plane_that_is(true, true, Op::Count, 10).task("e", 1);
    rig.batch(0, &of_one_key([0]));
    rig.watermark(0, 12);
    // The other keys have had no value: one would have expired, and one would still live.
    rig.batch::<Event>(0, &[(9, (1, 0)), (2, (2, 0)), (3, (3, 0)), (10, (1, 0))]);
    rig.settle();
    assert_eq!(rig.task.figures().late, 2);
    rig.end();
    assert_eq!(got(&mut rig), [(10, (1, 1)), (13, (3, 1)), (20, (1, 1))]);
    assert_eq!(rig.records::<Event>(1), [(9, (1, 0)), (2, (2, 0))]);
}

#[test]
fn a_panic_costs_only_its_record_also_if_that_has_waited() {
    let mut rig = plane(true, Op::Sum, 10).task("e", 1);
    rig.batch::<Event>(
        0,
        &[(50, (1, 1)), (3, (1, 4)), (2, (1, REFUSED)), (1, (1, 5)), (30, (1, REFUSED))],
    );
    rig.end();
    assert_eq!(got(&mut rig), [(13, (1, 9)), (60, (1, 1))]);
    let times: Vec<i64> = rig.all_quarantined().iter().map(|it| it.at.0).collect();
    assert_eq!(times, [2, 30]);
}

#[test]
fn records_that_wait_are_kept_if_the_time_to_live_changes() {
    for op in OPS {
        for (after, values) in [(5, vec![1, 1, 1, 1]), (100, vec![3, 1])] {
            let mut rig = plane(true, op, 10).task("e", 1);
            rig.batch(0, &of_one_key([125, 100, 150, 400]));
            rig.barrier(0, 1, None);
            let before = got(&mut rig);
            let mut rig = plane(true, op, after).start("e", 1, restore(1, &[&rig]));
            rig.end();
            let results = before.into_iter().chain(got(&mut rig));
            let results: Vec<u64> = results.map(|(_, (_, it))| it).collect();
            let right = values.into_iter().flat_map(|count| op.results(&vec![1; count]));
            assert_eq!(results, right.collect::<Vec<_>>(), "{op:?} with {after}");
        }
    }
}

#[test]
fn no_value_is_lost_if_the_time_to_live_changes_again() {
    for after in [3, 20] {
        let mut rig = plane(true, Op::Count, 10).task("e", 1);
        rig.batch(0, &of_one_key([100, 400, 500]));
        rig.barrier(0, 1, None);
        rig.settle();
        let mut rig = plane(true, Op::Count, 5).start("e", 1, restore(1, &[&rig]));
        rig.watermark(0, 200);
        rig.barrier(0, 2, None);
        assert_eq!(got(&mut rig).len(), 1);
        let mut rig = plane(true, Op::Count, after).start("e", 1, restore(2, &[&rig]));
        rig.watermark(0, 1_000);
        assert_eq!(got(&mut rig), [(400 + after, (1, 1)), (500 + after, (1, 1))]);
    }
}

#[test]
fn the_input_can_get_another_type_unless_records_wait() {
    let texts = Plane::of(true, |events: Stream<(u8, String)>| {
        let keyed = events.key_by(|event| Counted(event.0));
        let expiring = keyed.time_to_live(Duration::from_micros(10));
        let sums = expiring.fold("e", 0, |sum: &mut u64, _| *sum += 1);
        sums.map("m", |(key, sum)| (key.0, sum)).sink("out", drain());
    });
    for waits in [false, true] {
        let mut rig = plane(true, Op::Sum, 10).task("e", 1);
        rig.watermark(0, 0);
        rig.batch(0, &of_one_key([5, 50].into_iter().take(1 + usize::from(waits))));
        rig.barrier(0, 1, None);
        rig.settle();
        let mut rig = texts.start("e", 1, restore(1, &[&rig]));
        rig.settle();
        if waits {
            let failed = rig.failed.expect("the record cannot be read");
            assert!(failed.contains("still wait for the watermark"), "{failed}");
        } else {
            rig.end();
            assert_eq!(got(&mut rig), [(15, (1, 1))]);
        }
    }
}

#[test]
fn four_times_the_records_cost_four_times_the_work_in_any_order() {
    // The place in time of each record, by its place in the input and their number.
    type Order = fn(i64, i64) -> i64;
    let orders: [(&str, Order); 5] = [
        ("in order", |place, _| place),
        ("backwards", |place, all| all - 1 - place),
        ("the newer half first", |place, all| (place + all / 2) % all),
        ("every second one first", |place, all| place * 2 % all + place * 2 / all),
        ("scattered", |place, all| place * 37 % all),
    ];
    for (op, (name, order)) in OPS.into_iter().flat_map(|op| orders.map(|order| (op, order))) {
        // Each record is a value, or all are one as soon as no record is missing.
        for apart in [2 * AFTER, AFTER - 1] {
            let steps = |all: i64| {
                let mut rig = plane(true, op, AFTER).task("e", 1);
                let records = of_one_key((0..all).map(|place| order(place, all) * apart));
                STEPS.set(0);
                rig.watermark(0, 0);
                rig.batch(0, &records);
                rig.end();
                let mut results: Vec<_> = got(&mut rig).into_iter().map(|(_, it)| it).collect();
                results.sort_unstable();
                assert_eq!(results, expected(op, &records, i64::MAX), "{op:?}, {name}");
                STEPS.get()
            };
            let (few, many) = (steps(32), steps(128));
            assert!(few >= 32 && many <= 5 * few, "{op:?}, {name}, {apart}: {few} and {many}");
        }
    }
}

#[test]
fn a_value_comes_after_each_record_if_the_job_asks_for_that() {
    let plane = Plane::of(true, |events: Stream<Event>| {
        let keyed = events.key_by(|event| event.0).time_to_live(Duration::from_micros(10));
        let sums = keyed.fold("e", 0, |sum: &mut u64, event| *sum += u64::from(event.1));
        sums.updates().sink("out", drain());
    });
    let mut rig = plane.task("e", 1);
    rig.batch::<Event>(0, &[(0, (1, 2)), (9, (1, 3)), (19, (1, 4)), (19, (2, 5))]);
    rig.end();
    let sums = rig.records::<(u8, u64)>(0);
    assert_eq!(sums, [(0, (1, 2)), (9, (1, 5)), (19, (2, 5)), (19, (1, 4))]);
}

#[test]
fn a_new_value_changes_the_count_at_once_if_the_job_asks_for_that() {
    let plane = Plane::of(true, |events: Stream<Event>| {
        let keyed = events.key_by(|event| event.0).time_to_live(Duration::from_micros(10));
        keyed.distinct_count("e", |event| event.1).updates().sink("out", drain());
    });
    let mut rig = plane.task("e", 1);
    rig.batch::<Event>(0, &[(0, (1, 7)), (5, (1, 8)), (9, (1, 7)), (30, (1, 7)), (31, (2, 7))]);
    rig.end();
    let counts = rig.records::<(u8, u64)>(0);
    assert_eq!(counts, [(0, (1, 1)), (5, (1, 2)), (31, (2, 1)), (30, (1, 1))]);
}

const HOUR: i64 = 3_600_000_000;
const EVENTS: i64 = 8_000;
const IDS: i64 = 32;

/// Events of which each id has one every 25 hours, and what comes out with a time to live of 24.
fn backlog(operator: &str, feed: impl FnOnce(&mut Rig, Vec<(i64, Event)>)) -> usize {
    let events = (0..EVENTS).map(|number| {
        let at = number / IDS * 25 * HOUR + number % IDS;
        (at, ((number % IDS) as u8, 1))
    });
    let plane = Plane::of(true, |events: Stream<Event>| {
        let expiring = events.key_by(|event| event.0).time_to_live(Duration::from_secs(24 * 3_600));
        match operator {
            "distinct" => expiring.distinct("e").sink("out", drain()),
            "count" => expiring.count("e").map("m", |it| (it.0, it.1 as u16)).sink("out", drain()),
            "reduce" => {
                let sums = expiring.reduce("e", |one, other| (one.0, one.1 + other.1));
                sums.map("m", |(_, event)| event).sink("out", drain());
            }
            _ => {
                let sums = expiring.fold("e", 0_u16, |sum: &mut u16, event| *sum += event.1);
                sums.sink("out", drain());
            }
        }
    });
    let mut rig = plane.task("e", 2);
    feed(&mut rig, events.collect());
    rig.end();
    assert_eq!(rig.failed, None);
    let out = rig.records::<Event>(0);
    assert!(out.iter().all(|(_, event)| event.1 == 1), "{operator}: values were merged");
    out.len()
}

#[test]
fn values_expire_by_the_time_of_the_records_and_not_by_batches() {
    for operator in ["distinct", "count", "reduce", "fold"] {
        let one_batch = backlog(operator, |rig, events| rig.batch(0, &events));
        let many_batches = backlog(operator, |rig, events| {
            for batch in events.chunks(100) {
                rig.batch(0, batch);
                rig.watermark(0, batch[99].0);
                rig.watermark(1, batch[99].0);
                rig.settle();
            }
        });
        // One input has the earlier half, the other one the later half.
        let two_inputs = backlog(operator, |rig, events| {
            let (early, late) = events.split_at(events.len() / 2);
            for (early, late) in early.chunks(100).zip(late.chunks(100)) {
                for (channel, batch) in [(1, late), (0, early)] {
                    rig.batch(channel, batch);
                    rig.watermark(channel, batch[99].0);
                    rig.settle();
                }
            }
        });
        let passed = [one_batch, many_batches, two_inputs];
        assert_eq!(passed, [EVENTS as usize; 3], "{operator}");
    }
}
