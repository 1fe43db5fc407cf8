//! Sessions and count windows, against a model that forgets nothing.

use std::cell::Cell;
use std::collections::BTreeMap;

use gear_core::api::{Malformed, Record};
use gear_core::dataplane::flow::operators::window::Window;
use gear_core::dsl::{Records, Session, Stream, Tumbling};
use gear_core::time::Duration;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::rig::{Plane, Rig, drain, restore};
use crate::windows::Tasks;

/// A record: its key, and a number that no other record has.
type Event = (u8, u32);
/// A session: its key, its first and its last time, and its numbers.
type Shown = (u8, i64, i64, Vec<u32>);

const REFUSED: u32 = u32::MAX;

fn plane(gap: u64, lateness: u64, gathers: bool) -> Plane {
    let micros = Duration::from_micros;
    let sessions = Session::gap(micros(gap)).allowed_lateness(micros(lateness));
    Plane::of(true, |events: Stream<Event>| {
        let keyed = events.key_by(|event| event.0).window(sessions);
        if gathers {
            let gathered = keyed.gather("w");
            gathered.late().sink("late", drain());
            let numbers =
                |all: Vec<Event>| all.into_iter().map(|event| event.1).collect::<Vec<_>>();
            gathered
                .map("m", move |(key, window, all)| (key, window, numbers(all)))
                .sink("out", drain());
            return;
        }
        let folded = keyed.fold(
            "w",
            Vec::new(),
            |all: &mut Vec<u32>, event| {
                all.push(event.1);
                assert!(event.1 != REFUSED, "a record that is refused");
            },
            |all, later| all.extend(later),
        );
        folded.late().sink("late", drain());
        folded.sink("out", drain());
    })
}

#[derive(Default)]
struct Model {
    gap: i64,
    lateness: i64,
    clock: i64,
    /// Key, first and last time, numbers, and whether it was shown.
    sessions: Vec<(Shown, bool)>,
    out: Vec<Shown>,
    late: Vec<u32>,
}

impl Model {
    fn record(&mut self, at: i64, (key, number): Event) {
        let Self { gap, lateness, clock, .. } = *self;
        let touches = |it: &Shown| it.0 == key && it.1 - gap < at && at < it.2 + gap;
        let (touched, rest): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.sessions).into_iter().partition(|(it, _)| touches(it));
        self.sessions = rest;
        let is_over = |last: i64| last + gap + lateness <= clock;
        if is_over(at) || touched.iter().any(|(it, _)| is_over(it.2)) {
            self.late.push(number);
            self.sessions.extend(touched);
            return;
        }
        let mut session = (key, at, at, vec![number]);
        for (other, _) in touched {
            session.1 = session.1.min(other.1);
            session.2 = session.2.max(other.2);
            session.3.extend(other.3);
        }
        session.3.sort_unstable();
        let is_shown = session.2 + gap <= clock;
        if is_shown {
            self.out.push(session.clone());
        }
        self.sessions.push((session, is_shown));
    }

    fn watermark(&mut self, at: i64) {
        self.clock = self.clock.max(at);
        for (session, is_shown) in &mut self.sessions {
            if !*is_shown && (session.2 + self.gap <= self.clock) {
                *is_shown = true;
                self.out.push(session.clone());
            }
        }
    }

    fn take(&mut self) -> (Vec<Shown>, Vec<u32>) {
        let (mut out, mut late) = (std::mem::take(&mut self.out), std::mem::take(&mut self.late));
        out.sort();
        late.sort_unstable();
        (out, late)
    }
}

fn take(rigs: &mut [Rig], gap: i64) -> (Vec<Shown>, Vec<u32>) {
    let (mut out, mut late) = (Vec::new(), Vec::new());
    for rig in rigs {
        rig.each::<(u8, Window, Vec<u32>)>(0, |at, (key, window, mut numbers)| {
            assert_eq!(at.0, window.end.0 - 1, "a result is the last event of its window");
            numbers.sort_unstable();
            out.push((key, window.start.0, window.end.0 - gap, numbers));
        });
        late.extend(rig.records::<Event>(1).into_iter().map(|(_, event)| event.1));
    }
    out.sort();
    late.sort_unstable();
    (out, late)
}

#[derive(Clone, Debug)]
enum Step {
    Records(Vec<(i64, u8, bool)>),
    Watermark(u8),
    Snapshot { crash: bool, tasks: u32 },
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn sessions_are_those_of_the_model(
        gap in 1..30_i64,
        lateness in prop_oneof![Just(0), 0..60_i64],
        gathers in any::<bool>(),
        // With records far ahead, a key has more sessions than fit into a list.
        spread in prop_oneof![3 => Just(1_i64), 1 => Just(8)],
        steps in vec(
            prop_oneof![
                5 => vec((-60..60_i64, 0..3_u8, prop::bool::weighted(0.1)), 1..12)
                    .prop_map(Step::Records),
                3 => (0..40_u8).prop_map(Step::Watermark),
                1 => (any::<bool>(), 1..4_u32)
                    .prop_map(|(crash, tasks)| Step::Snapshot { crash, tasks }),
            ],
            1..40,
        ),
    ) {
        let plane = plane(gap as u64, lateness as u64, gathers);
        let mut tasks = Tasks { rigs: vec![plane.task("w", 1)], plane };
        let mut model = Model { gap, lateness, clock: -1_000, ..Model::default() };
        let (mut number, mut epoch, mut clock) = (0, 0, 0);
        for step in steps {
            match step {
                Step::Records(records) => {
                    let mut batches: BTreeMap<usize, Vec<(i64, Event)>> = BTreeMap::new();
                    for (by, key, is_refused) in records {
                        let by = if by > 0 { by * spread } else { by };
                        let is_refused = is_refused && !gathers;
                        number += 1;
                        let event = (key, if is_refused { REFUSED } else { number });
                        batches.entry(tasks.of(key)).or_default().push((clock + by, event));
                        if !is_refused {
                            model.record(clock + by, event);
                        }
                    }
                    batches.iter().for_each(|(task, batch)| tasks.rigs[*task].batch(0, batch));
                }
                Step::Watermark(ahead) => {
                    clock += i64::from(ahead);
                    model.watermark(clock);
                    tasks.rigs.iter_mut().for_each(|rig| rig.watermark(0, clock));
                }
                Step::Snapshot { crash, tasks: count } => {
                    epoch += 1;
                    tasks.snapshot(epoch);
                    prop_assert_eq!(take(&mut tasks.rigs, gap), model.take());
                    if crash {
                        tasks.restart(epoch, count);
                    }
                }
            }
            tasks.settle();
            let (got, mut late) = take(&mut tasks.rigs, gap);
            // A late record that would be refused was never looked at.
            late.retain(|number| *number != REFUSED);
            prop_assert_eq!((got, late), model.take());
        }
        tasks.rigs.iter_mut().for_each(Rig::end);
        model.watermark(i64::MAX / 2);
        prop_assert_eq!(take(&mut tasks.rigs, gap), model.take());
    }

    #[test]
    fn windows_of_so_many_records_end_with_the_last_one(
        most in 1..6_u64,
        batches in vec(vec((0..50_i64, 0..3_u8, prop::bool::weighted(0.2)), 1..20), 1..5),
        timed in any::<bool>(),
    ) {
        let plane = Plane::of(timed, |events: Stream<Event>| {
            let keyed = events.key_by(|event| event.0).window(Records::of(most));
            let folded = keyed.fold("w", Vec::new(), |all: &mut Vec<u32>, event| {
                all.push(event.1);
                assert!(event.1 != REFUSED, "a record that is refused");
            });
            folded.sink("out", drain());
        });
        let mut rig = plane.task("w", 1);
        let mut expected: BTreeMap<u8, Vec<u32>> = BTreeMap::new();
        let (mut number, mut got) = (0, Vec::new());
        for (epoch, batch) in (1..).zip(batches) {
            let batch: Vec<(i64, Event)> = batch
                .into_iter()
                .map(|(at, key, is_refused)| {
                    number += 1;
                    if !is_refused {
                        expected.entry(key).or_default().push(number);
                    }
                    (at, (key, if is_refused { REFUSED } else { number }))
                })
                .collect();
            rig.batch(0, &batch);
            rig.barrier(0, epoch, None);
            rig.settle();
            got.extend(rig.records::<(u8, Window, Vec<u32>)>(0));
            rig = plane.start("w", 1, restore(epoch, &[&rig]));
        }
        rig.end();
        prop_assert_eq!(&rig.failed, &None);
        got.extend(rig.records::<(u8, Window, Vec<u32>)>(0));
        let mut parts: BTreeMap<u8, Vec<Vec<u32>>> = BTreeMap::new();
        for (_, (key, _, numbers)) in got {
            parts.entry(key).or_default().push(numbers);
        }
        let chunks = |all: &Vec<u32>| all.chunks(most as usize).map(<[u32]>::to_vec).collect();
        let expected: BTreeMap<u8, Vec<Vec<u32>>> =
            expected.iter().map(|(key, all)| (*key, chunks(all))).collect();
        prop_assert_eq!(parts, expected);
    }
}

#[test]
fn no_result_of_a_count_window_is_behind_the_watermark() {
    let plane = Plane::of(true, |events: Stream<Event>| {
        let counts = events.key_by(|event| event.0).window(Records::of(2)).count("w");
        let counts = counts.early_every(Duration::from_micros(10));
        counts.map("m", |(key, window, ..)| (key, window.end.0)).sink("out", drain());
    });
    let mut rig = plane.task("w", 1);
    rig.watermark(0, 0);
    rig.settle();
    rig.batch::<Event>(0, &[(1, (1, 0))]);
    rig.watermark(0, 50);
    rig.settle();
    rig.wall = gear_core::time::WallTime(rig.wall.0 + 10);
    rig.settle();
    assert_eq!(rig.records::<(u8, i64)>(0), [(50, (1, 2))], "an early result");
    rig.batch::<Event>(0, &[(60, (2, 0)), (61, (2, 0))]);
    rig.watermark(0, 70);
    rig.settle();
    rig.end();
    assert_eq!(rig.records::<(u8, i64)>(0), [(61, (2, 62)), (70, (1, 2))]);
}

#[test]
fn records_exactly_the_gap_apart_are_two_sessions() {
    let mut rig = plane(10, 0, true).task("w", 1);
    rig.batch::<Event>(0, &[(0, (1, 1)), (9, (1, 2)), (19, (1, 3))]);
    rig.end();
    let expected = [(1, 0, 9, vec![1, 2]), (1, 19, 19, vec![3])];
    assert_eq!(take(&mut [rig], 10).0, expected);
}

#[test]
fn the_records_of_a_session_do_not_copy_it_each_time() {
    let mut rig = plane(10, 0, true).task("w", 1);
    for number in 0..200_000 {
        // One record a batch: a copy of the session for each batch would take minutes.
        rig.batch::<Event>(0, &[(i64::from(number), (1, number))]);
        if number % 1_000 == 0 {
            rig.settle();
        }
    }
    rig.end();
    let (sessions, _) = take(&mut [rig], 10);
    assert_eq!(sessions.iter().map(|session| session.3.len()).collect::<Vec<_>>(), [200_000]);
}

#[test]
fn a_record_does_not_look_at_all_sessions_of_its_key() {
    const SESSIONS: i64 = 100_000;
    let mut rig = plane(10, 0, true).task("w", 1);
    let records: Vec<(i64, Event)> = (0..SESSIONS).map(|at| (at * 20, (1, at as u32))).collect();
    for records in records.chunks(1_000) {
        // To look at each session for each record would take minutes.
        rig.batch(0, records);
        rig.settle();
    }
    rig.end();
    assert_eq!(take(&mut [rig], 10).0.len(), SESSIONS as usize);
}

#[test]
fn the_state_of_sessions_with_another_gap_is_refused_by_name() {
    let mut rig = plane(10, 0, false).task("w", 1);
    rig.batch::<Event>(0, &[(7, (1, 1))]);
    rig.barrier(0, 1, None);
    rig.settle();
    let later = |gap, late| plane(gap, late, false).start("w", 1, restore(1, &[&rig]));
    assert_eq!(later(10, 5).failed, None, "the lateness may change");
    let refused = later(20, 0).failed.expect("the gap may not");
    assert!(refused.contains("w: the saved state has sessions with a gap of 10"), "{refused}");
}

thread_local! {
    static COPIED: Cell<usize> = const { Cell::new(0) };
}

/// Numbers that are counted when they are copied, and that cannot be written if their sum is 13.
#[derive(Debug, Default)]
struct Numbers(Vec<u32>);

impl Clone for Numbers {
    fn clone(&self) -> Self {
        COPIED.set(COPIED.get() + self.0.len());
        Self(self.0.clone())
    }
}

impl Record for Numbers {
    type View<'a> = Self;

    fn encode(view: &Self, out: &mut Vec<u8>) {
        assert!(view.0.iter().sum::<u32>() != 13, "a sum that cannot be written");
        Vec::<u32>::encode(&view.0, out);
    }

    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        Vec::<u32>::decode(input).map(Self)
    }

    fn type_name(out: &mut String) {
        out.push_str("numbers");
    }
}

/// Sessions that end after ten microseconds, and accept late records for a thousand.
fn sessions_of_numbers() -> Plane {
    let micros = Duration::from_micros;
    Plane::of(true, |events: Stream<Event>| {
        let sessions = Session::gap(micros(10)).allowed_lateness(micros(1_000));
        events
            .key_by(|event| event.0)
            .window(sessions)
            .fold(
                "w",
                Numbers::default(),
                |all: &mut Numbers, event| all.0.push(event.1),
                |all, later| all.0.extend(later.0),
            )
            .sink("out", drain());
    })
}

/// The numbers of each result, in the order in which they came.
fn numbers(rig: &mut Rig) -> Vec<Vec<u32>> {
    assert_eq!(rig.failed, None);
    let results = rig.records::<(u8, Window, Numbers)>(0).into_iter();
    results.map(|(_, (_, _, numbers))| numbers.0).collect()
}

#[test]
fn neither_a_record_of_a_session_nor_another_session_copies_its_value() {
    COPIED.set(0);
    let mut rig = sessions_of_numbers().task("w", 1);
    let records: Vec<(i64, Event)> = (0..1_000).map(|_| (0, (1, 1))).collect();
    rig.batch(0, &records);
    for number in 1..=100 {
        rig.batch::<Event>(0, &[(number * 10, (1, 1))]);
    }
    rig.end();
    assert_eq!(numbers(&mut rig).len(), 101);
    assert!(COPIED.get() < 100, "{} numbers were copied", COPIED.get());
}

/// The place in time of each record, by its place in the input and their number.
type Order = fn(i64, i64) -> i64;

const ORDERS: [(&str, Order); 5] = [
    ("in order", |place, _| place),
    ("backwards", |place, all| all - 1 - place),
    ("every second one first", |place, all| place * 2 % all + place * 2 / all),
    ("the same backwards", |place, all| all - 1 - (place * 2 % all + place * 2 / all)),
    ("scattered", |place, all| place * 37 % all),
];

/// Gives a task two records at each of `all` times that are so far `apart`, in batches of 16. Then
/// the watermark passes these times in small steps.
fn arrive(rig: &mut Rig, order: Order, all: i64, apart: i64) {
    let record = |place| (order(place, all) * apart, (1, 2));
    let records: Vec<(i64, Event)> = (0..all).flat_map(|place| [record(place); 2]).collect();
    for batch in records.chunks(16) {
        rig.batch(0, batch);
        rig.settle();
    }
    for place in (0..all).step_by(8) {
        rig.watermark(0, place * apart);
        rig.settle();
    }
    rig.end();
}

#[test]
fn four_times_the_sessions_cost_four_times_the_copies_in_any_order() {
    for (name, order) in ORDERS {
        let copied = |all: i64| {
            let mut rig = sessions_of_numbers().task("w", 1);
            COPIED.set(0);
            arrive(&mut rig, order, all, 20);
            assert_eq!(numbers(&mut rig), vec![[2, 2]; all as usize], "{name}");
            COPIED.get()
        };
        let (few, many) = (copied(128), copied(512));
        assert!(few >= 128 && many <= 5 * few, "{name}: {few} and {many}");
    }
}

/// For how long this thread has run. Unlike the clock, that does not count other programs.
fn processor_time() -> Duration {
    // Linux brings the number up to date when it schedules.
    std::thread::yield_now();
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux has it");
    let nanos = text.split(' ').next().and_then(|it| it.parse().ok());
    Duration::from_nanos(nanos.expect("it begins with a number"))
}

#[test]
fn the_time_of_a_record_does_not_grow_with_the_records_of_its_key_in_any_order() {
    // Each time is a session, or all are one as soon as no record is missing.
    for ((name, order), apart) in ORDERS.into_iter().flat_map(|it| [(it, 20), (it, 9)]) {
        let seconds = |all: i64| {
            let (mut rig, start) = (plane(10, 20_000, true).task("w", 1), processor_time());
            arrive(&mut rig, order, all, apart);
            let seconds = (processor_time() - start).as_secs_f64();
            let sizes: Vec<_> = take(&mut [rig], 10).0.iter().map(|it| it.3.len()).collect();
            let all = all as usize;
            assert_eq!(sizes, if apart > 10 { vec![2; all] } else { vec![2 * all] }, "{name}");
            seconds
        };
        // Work that grows with the square takes 256 times as long. Cold caches can slow a run.
        let mut ratios = (0..5).map(|_| seconds(16_384) / seconds(1_024));
        assert!(ratios.any(|ratio| ratio < 40.0), "{name}, {apart} apart");
    }
}

#[test]
fn merged_sessions_keep_the_order_of_their_records_also_in_a_snapshot() {
    let plane = plane(10, 0, true);
    let mut rig = plane.task("w", 1);
    let event = |at: i64| (at, (1, at as u32));
    // Two short sessions come before a long one.
    let long = (100..1_100).chain([85, 86, 93, 70, 78]);
    rig.batch::<Event>(0, &long.map(event).collect::<Vec<_>>());
    rig.barrier(0, 1, None);
    rig.batch::<Event>(0, &[event(1_100), event(55), event(62), event(1_101)]);
    rig.barrier(0, 2, Some(1));
    rig.settle();
    let restored = plane.start("w", 1, restore(2, &[&rig]));
    let right = [55, 62, 70, 78, 85, 86, 93].into_iter().chain(100..1_102).collect::<Vec<u32>>();
    for mut rig in [rig, restored] {
        rig.end();
        let results = rig.records::<(u8, Window, Vec<u32>)>(0).into_iter();
        assert_eq!(results.map(|(_, it)| it.2).collect::<Vec<_>>(), std::slice::from_ref(&right));
    }
}

#[test]
fn a_session_whose_result_cannot_be_written_never_began() {
    let mut rig = sessions_of_numbers().task("w", 1);
    rig.batch::<Event>(0, &[(0, (1, 1))]);
    rig.watermark(0, 100);
    rig.settle();
    rig.batch::<Event>(0, &[(50, (1, 13)), (55, (1, 2))]);
    rig.end();
    assert_eq!(numbers(&mut rig), [[1], [2]]);
    assert_eq!(rig.all_quarantined().len(), 1);
}

#[test]
fn a_count_window_whose_result_cannot_be_written_waits_for_another_record() {
    let plane = Plane::of(true, |events: Stream<Event>| {
        let keyed = events.key_by(|event| event.0).window(Records::of(2));
        let add = |all: &mut Numbers, event: Event| all.0.push(event.1);
        keyed.fold("w", Numbers::default(), add).sink("out", drain());
    });
    let mut rig = plane.task("w", 1);
    rig.batch::<Event>(0, &[(1, (1, 6)), (2, (1, 7)), (3, (1, 8))]);
    rig.end();
    assert_eq!(numbers(&mut rig), [[6, 8]]);
    assert_eq!(rig.all_quarantined().len(), 1);
}

#[test]
fn the_state_of_another_kind_of_windows_is_refused_by_name() {
    let sessions = sessions_of_numbers();
    let windows = Plane::of(true, |events: Stream<Event>| {
        let minutes = Tumbling::of(Duration::from_secs(60));
        events.key_by(|event| event.0).window(minutes).count("w").sink("out", drain());
    });
    let cases = [(&windows, &sessions, "sessions with a gap of 10"), (&sessions, &windows, "60s;")];
    for (before, now, expected) in cases {
        let mut rig = before.task("w", 1);
        rig.batch::<Event>(0, &[(7, (1, 1))]);
        rig.barrier(0, 1, None);
        rig.settle();
        let refused = now.start("w", 1, restore(1, &[&rig])).failed;
        let refused = refused.expect("the values are others");
        let words = "w: the saved state has an operator of another kind, and the job now has";
        assert!(refused.contains(words) && refused.contains(expected), "{refused}");
    }
}
