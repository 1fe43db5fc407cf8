//! Joins against two nested loops.

use std::collections::BTreeMap;
use std::ops::Range;

use gear_core::api::{Either, Process, ProcessContext, States, ValueState};
use gear_core::clock::Watermarks;
use gear_core::dataplane::flow::operators::join::interval::Partners;
use gear_core::dsl::{App, AsOf, Settings, Sliding, Stream, TimeWindows, Tumbling, Within};
use gear_core::time::Duration;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::rig::{Plane, Rig, drain, nothing, restore};
use crate::windows::Tasks;

/// A record: its key, and a number that no other record has.
pub(crate) type Event = (u8, u32);
pub(crate) type Both = Either<Event, Event>;
/// A result: its time, and the numbers of its records.
pub(crate) type Found = (i64, Option<u32>, Option<u32>);

/// A job whose join `w` reads records of both sides, which tests put into its input.
pub(crate) fn plane(partners: impl Into<Partners>, kind: usize) -> Plane {
    deleting(partners, kind, None)
}

/// The same, in which right records delete their key if their numbers are multiples of `every`.
pub(crate) fn deleting(partners: impl Into<Partners>, kind: usize, every: Option<u32>) -> Plane {
    let settings = Settings { parallelism: 1, key_groups: 64 };
    let mut app = App::new("plane", (), settings);
    let mut side = |name: &str| {
        let source = app.source(name, nothing::<Event>());
        source.watermarks(Watermarks::monotonic()).key_by(|event: &Event| event.0)
    };
    let (left, right) = (side("left"), side("right"));
    let mut joined = left.join(right, partners);
    if let Some(every) = every {
        joined = joined.with_deletions(move |event: &Event| event.1.is_multiple_of(every));
    }
    type Pair = (Option<Event>, Option<Event>);
    // All results get the same type in the operator's own task.
    let end = |pairs: Stream<Pair>| pairs.sink("out", drain());
    match kind {
        0 => {
            let pairs = joined.inner("w");
            pairs.late().sink("late", drain());
            end(pairs.map("m", |(a, b)| (Some(a), Some(b))).fork());
        }
        1 => {
            let pairs = joined.left("w");
            pairs.late().sink("late", drain());
            end(pairs.map("m", |(a, b)| (Some(a), b)).fork());
        }
        _ => {
            let pairs = joined.outer("w");
            pairs.late().sink("late", drain());
            end(pairs.map("m", |pair| pair).fork());
        }
    }
    match app.finish() {
        Ok(job) => Plane { job },
        Err(errors) => panic!("{errors:?}"),
    }
}

#[derive(Clone, Copy, Debug)]
enum Near {
    Within(i64, i64),
    Tumbling(i64, i64),
}

impl Near {
    fn partners(self) -> Partners {
        let micros = |span: i64| Duration::from_micros(span as u64);
        match self {
            Self::Within(before, after) => Within::between(micros(before), micros(after)).into(),
            Self::Tumbling(size, by) => Tumbling::of(micros(size)).offset(micros(by)).into(),
        }
    }

    /// The first and the last time of the partners of a record.
    fn span(self, is_right: bool, at: i64) -> (i64, i64) {
        match self {
            Self::Within(before, after) if is_right => (at - after, at + before),
            Self::Within(before, after) => (at - before, at + after),
            Self::Tumbling(size, by) => {
                let start = (at - by).div_euclid(size) * size + by;
                (start, start + size - 1)
            }
        }
    }

    /// The time of a pair whose records have these times.
    fn pair(self, one: i64, other: i64) -> i64 {
        match self {
            Self::Within(..) => one.max(other),
            Self::Tumbling(..) => self.span(false, one).1,
        }
    }

    /// The last time of the clock at which a record of this time is not late.
    fn until(self, at: i64) -> i64 {
        match self {
            Self::Within(..) => at,
            Self::Tumbling(..) => self.span(false, at).1,
        }
    }
}

/// A record on time: its time, its side and its number, by its key.
type Times = BTreeMap<u8, Vec<(i64, bool, u32)>>;

/// All results of these records.
fn results(near: Near, kind: usize, records: &Times) -> Vec<Found> {
    let mut found = Vec::new();
    for records in records.values() {
        for (at, is_right, number) in records {
            let (first, last) = near.span(*is_right, *at);
            let others = records
                .iter()
                .filter(|(other, side, _)| side != is_right && (first..=last).contains(other));
            let others: Vec<_> = others.collect();
            if !is_right {
                let pairs = others
                    .iter()
                    .map(|(other, _, it)| (near.pair(*at, *other), Some(*number), Some(*it)));
                found.extend(pairs);
            }
            if others.is_empty() && (kind == 2 || kind == 1 && !is_right) {
                let alone = if *is_right { (None, Some(*number)) } else { (Some(*number), None) };
                found.push((last, alone.0, alone.1));
            }
        }
    }
    found.sort_unstable();
    found
}

/// The results of the tasks, and the numbers of their late records.
pub(crate) fn take(rigs: &mut [Rig]) -> (Vec<Found>, Vec<u32>) {
    let (mut out, mut late) = (Vec::new(), Vec::new());
    for rig in rigs {
        rig.each::<(Option<Event>, Option<Event>)>(0, |at, (left, right)| {
            out.push((at.0, left.map(|it| it.1), right.map(|it| it.1)));
        });
        rig.each::<Both>(1, |_, event| {
            let (Either::Left(event) | Either::Right(event)) = event;
            late.push(event.1);
        });
    }
    (out, late)
}

/// What happens to a join: records with their distance from the clock, their key and their side;
/// and how far the clock advances.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Records(Vec<(i64, u8, bool)>),
    Watermark(u8),
    Snapshot { crash: bool, tasks: u32 },
}

pub(crate) fn steps(times: Range<i64>) -> impl Strategy<Value = Vec<Step>> {
    let snapshot = (any::<bool>(), 1..4_u32);
    vec(
        prop_oneof![
            5 => vec((times, 0..3_u8, any::<bool>()), 1..12).prop_map(Step::Records),
            3 => (0..40_u8).prop_map(Step::Watermark),
            1 => snapshot.prop_map(|(crash, tasks)| Step::Snapshot { crash, tasks }),
        ],
        1..40,
    )
}

/// The tasks of a join while steps are taken, and what they have emitted.
pub(crate) struct Run {
    tasks: Tasks,
    number: u32,
    epoch: u64,
    pub(crate) clock: i64,
    pub(crate) got: Vec<Found>,
    late: Vec<u32>,
    expected_late: Vec<u32>,
}

impl Run {
    pub(crate) fn new(plane: Plane) -> Self {
        let tasks = Tasks { rigs: vec![plane.task("w", 1)], plane };
        let (got, late, expected_late) = (Vec::new(), Vec::new(), Vec::new());
        let mut run = Self { tasks, number: 0, epoch: 0, clock: 0, got, late, expected_late };
        run.tasks.rigs[0].watermark(0, run.clock);
        run
    }

    /// Takes a step. `takes` gets each record: its time, whether it is a right one, and itself. It
    /// returns false if the record is late.
    pub(crate) fn step(&mut self, step: Step, mut takes: impl FnMut(i64, bool, Event) -> bool) {
        match step {
            Step::Records(batch) => {
                for (by, key, is_right) in batch {
                    self.number += 1;
                    let (at, event) = (self.clock + by, (key, self.number));
                    if !takes(at, is_right, event) {
                        self.expected_late.push(self.number);
                    }
                    let side = if is_right { Either::Right } else { Either::Left };
                    let task = self.tasks.of(key);
                    self.tasks.rigs[task].batch::<Both>(0, &[(at, side(event))]);
                }
            }
            Step::Watermark(ahead) => {
                self.clock += i64::from(ahead);
                let clock = self.clock;
                self.tasks.rigs.iter_mut().for_each(|rig| rig.watermark(0, clock));
            }
            Step::Snapshot { crash, tasks: count } => {
                self.epoch += 1;
                self.tasks.snapshot(self.epoch);
                self.take();
                if crash {
                    self.tasks.restart(self.epoch, count);
                }
            }
        }
        self.tasks.settle();
        self.take();
    }

    fn take(&mut self) {
        let (got, late) = take(&mut self.tasks.rigs);
        self.got.extend(got);
        self.late.extend(late);
    }

    /// Ends the input. Gives all results, the late records, and those that had to be late.
    pub(crate) fn end(mut self) -> (Vec<Found>, Vec<u32>, Vec<u32>) {
        self.tasks.rigs.iter_mut().for_each(Rig::end);
        self.got.extend(take(&mut self.tasks.rigs).0);
        self.got.sort_unstable();
        self.late.sort_unstable();
        (self.got, self.late, self.expected_late)
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn joins_are_those_of_two_loops(
        near in prop_oneof![
            (0..50_i64, 0..50_i64).prop_map(|(before, after)| Near::Within(before, after)),
            (1..50_i64, 0..50_i64).prop_map(|(size, by)| Near::Tumbling(size, by)),
        ],
        kind in 0..3_usize,
        steps in steps(-10..80),
    ) {
        let mut run = Run::new(plane(near.partners(), kind));
        let mut records = Times::new();
        for step in steps {
            let (before, known) = (run.clock, run.got.len());
            run.step(step, |at, is_right, (key, number)| {
                let is_on_time = near.until(at) >= before;
                if is_on_time {
                    records.entry(key).or_default().push((at, is_right, number));
                }
                is_on_time
            });
            for (at, ..) in &run.got[known..] {
                prop_assert!(*at >= before, "a result of {} after the clock was at {}", at, before);
            }
            // What has no partner is there as soon as none can follow.
            let due = results(near, kind, &records);
            let is_alone = |it: &Found| it.1.is_none() || it.2.is_none();
            for alone in due.into_iter().filter(|it| it.0 < run.clock && is_alone(it)) {
                prop_assert!(run.got.contains(&alone), "{:?} is due at {}", alone, run.clock);
            }
        }
        let (got, late, expected_late) = run.end();
        prop_assert_eq!(got, results(near, kind, &records));
        prop_assert_eq!(late, expected_late);
    }
}

#[test]
fn a_window_takes_records_behind_the_clock_until_it_is_over() {
    let joined = |clock| {
        let mut rig = plane(Tumbling::of(Duration::from_micros(60)), 1).task("w", 1);
        rig.batch::<Both>(0, &[(30, Either::Left((1, 1)))]);
        rig.watermark(0, clock);
        rig.settle();
        rig.batch::<Both>(0, &[(20, Either::Right((1, 2)))]);
        rig.end();
        take(&mut [rig])
    };
    for clock in [0, 21, 59] {
        assert_eq!(joined(clock), (vec![(59, Some(1), Some(2))], vec![]), "at {clock}");
    }
    assert_eq!(joined(60), (vec![(59, Some(1), None)], vec![2]));
}

#[test]
fn a_task_reports_the_result_that_waits_first() {
    const SECOND: i64 = 1_000_000;
    let after = Within::after(Duration::from_secs(60));
    let sorted = Plane::of(true, |events: Stream<Both>| {
        events.key_by(|_| 0_u8).in_order("w").sink("out", drain());
    });
    let events =
        [(5, Either::Left((1, 1))), (6, Either::Right((1, 2))), (10, Either::Left((1, 3)))];
    // After each of these records, and when the clock is at 8 seconds.
    for (plane, expected) in [
        (plane(AsOf::event_time(), 0), [Some(5), Some(5), Some(5), Some(10)]),
        (plane(after, 0), [None; 4]),
        (plane(after, 1), [Some(65), None, Some(70), Some(70)]),
        (sorted, [Some(5), Some(5), Some(5), Some(10)]),
    ] {
        let (mut rig, mut found) = (plane.task("w", 1), Vec::new());
        let mut look = |rig: &mut Rig| {
            rig.settle();
            let figures = rig.task.connector_figures();
            assert!(figures.iter().all(|it| it.name == "next_result_timestamp_seconds"));
            found.push(figures.first().map(|figure| figure.value));
        };
        for (second, event) in events {
            rig.batch::<Both>(0, &[(second * SECOND, event)]);
            look(&mut rig);
        }
        rig.watermark(0, 8 * SECOND);
        look(&mut rig);
        assert_eq!(found, expected);
    }
}

#[test]
fn records_at_the_end_of_time_are_partners() {
    const END: i64 = i64::MAX;
    let size = Duration::from_micros(10);
    // The last window begins at `END - 7`.
    let both: [Partners; 2] = [Tumbling::of(size).into(), Within::of(size).into()];
    for partners in both {
        let mut rig = plane(partners, 2).task("w", 1);
        let records = [
            (END, Either::Left((1, 1))),
            (END, Either::Right((1, 2))),
            (END - 1, Either::Right((1, 3))),
            (END - 1, Either::Left((2, 4))),
        ];
        rig.batch::<Both>(0, &records);
        rig.end();
        let mut found = take(&mut [rig]).0;
        found.sort_unstable();
        let pairs = [(END, Some(1), Some(2)), (END, Some(1), Some(3)), (END, Some(4), None)];
        assert_eq!(found, pairs);
    }
}

#[test]
fn the_state_of_a_join_is_gone_when_no_partner_can_follow() {
    let mut rig = plane(Within::after(Duration::from_micros(80)), 1).task("w", 1);
    let left = (0..2_000).map(|number| (i64::from(number % 80), Either::Left((1, number))));
    rig.batch::<Both>(0, &left.collect::<Vec<_>>());
    let mut entries = |at, epoch| {
        rig.watermark(0, at);
        rig.barrier(0, epoch, None);
        rig.settle();
        rig.snapshots[&epoch].chain.iter().map(|object| object.len).sum::<u64>()
    };
    let (full, half, empty) = (entries(0, 1), entries(121, 2), entries(161, 3));
    assert!(half < full * 2 / 3, "whole rows are removed: {half} of {full} are left");
    assert!(empty < 200, "{empty} bytes of nothing");
}

#[test]
fn the_state_of_a_join_with_other_records_is_refused_by_name() {
    let plane = |is_wide: bool| {
        let mut app = App::new("plane", (), Settings::default());
        let left = app.source("left", nothing::<Event>()).watermarks(Watermarks::monotonic());
        let left = left.key_by(|event| event.0);
        let within = Within::of(Duration::from_micros(10));
        if is_wide {
            let right = app.source("right", nothing::<(u8, u64)>());
            let right = right.watermarks(Watermarks::monotonic()).key_by(|event| event.0);
            left.join(right, within).inner("w").sink("out", drain());
        } else {
            let right = app.source("right", nothing::<Event>());
            let right = right.watermarks(Watermarks::monotonic()).key_by(|event| event.0);
            left.join(right, within).inner("w").sink("out", drain());
        }
        Plane { job: app.finish().unwrap_or_else(|errors| panic!("{errors:?}")) }
    };
    let mut rig = plane(false).task("w", 1);
    rig.batch::<Both>(0, &[(7, Either::Right((1, 1)))]);
    rig.barrier(0, 1, None);
    rig.settle();
    let later = |is_wide| plane(is_wide).start("w", 1, restore(1, &[&rig])).failed;
    assert_eq!(later(false), None);
    let refused = later(true).expect("the bytes mean something else");
    let types = "state type (u8,u32)|(u8,u32), but the program has (u8,u32)|(u8,u64):";
    assert!(refused.contains(types), "{refused}");
}

#[test]
fn a_join_needs_event_time_on_both_sides_and_windows_without_overlap() {
    let mistakes = |timed: [bool; 2], partners: Partners| {
        let mut app = App::new("joins", (), Settings::default());
        let mut side = |name: &str, timed: bool| {
            let source = app.source(name, nothing::<Event>());
            if timed { source.watermarks(Watermarks::monotonic()).fork() } else { source.fork() }
        };
        let [left, right] = [side("orders", timed[0]), side("payments", timed[1])];
        let right = right.key_by(|event| event.0);
        left.key_by(|event| event.0).join(right, partners).inner("pairs").sink("out", drain());
        let errors = app.finish().err().unwrap_or_default();
        errors.into_iter().map(|error| error.to_string()).collect::<Vec<_>>().join("; ")
    };
    let within = || Partners::from(Within::of(Duration::from_secs(1)));
    assert_eq!(mistakes([true, true], within()), "");
    let half = mistakes([true, false], within());
    assert!(half.contains("`pairs` needs event time") && half.contains("payments"), "{half}");
    assert!(mistakes([false, false], within()).contains(".watermarks(...)"));
    let size = Duration::from_secs(2);
    let sliding = TimeWindows::from(Sliding::of(size, size / 2)).into();
    assert!(mistakes([true, true], sliding).contains("windows that overlap"));
    let late = Tumbling::of(size).allowed_lateness(size).into();
    assert!(mistakes([true, true], late).contains("accept late records"));
}

/// Adds the newest number of the right side to each number of the left one.
#[derive(Clone, Default)]
struct AddNewest {
    newest: ValueState<u32>,
}

impl Process for AddNewest {
    type Key = u8;
    type In = Both;
    type Out = u32;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.newest = states.value("newest");
    }

    fn on_record(&mut self, record: Both, cx: &mut ProcessContext<'_, u32, ()>) {
        match record {
            Either::Left((_, number)) => cx.emit(number + cx.get(self.newest).unwrap_or(0)),
            Either::Right((_, number)) => cx.set(self.newest, &number),
        }
    }
}

#[test]
fn an_operator_of_two_inputs_reads_both_over_one_edge_each() {
    let mut app = App::new("both", (), Settings::default());
    let mut side = |name: &str| app.source(name, nothing::<Event>()).key_by(|event| event.0);
    let (left, right) = (side("left"), side("right"));
    left.either(right).process("w", AddNewest::default()).sink("out", drain());
    let plane = Plane { job: app.finish().expect("a job") };
    let graph = &plane.job.graph;
    let to = graph.find("w").expect("the operator");
    let mut from: Vec<_> = graph.inputs_of(to).map(|(_, edge)| graph.name_of(edge.from)).collect();
    from.sort();
    assert_eq!(from, ["left", "right"]);
    let mut rig = plane.task("w", 2);
    rig.batch::<Both>(1, &[(0, Either::Right((1, 10))), (0, Either::Right((2, 20)))]);
    rig.settle();
    rig.batch::<Both>(0, &[(0, Either::Left((1, 1))), (0, Either::Left((3, 3)))]);
    rig.end();
    let numbers: Vec<_> = rig.records::<u32>(0).into_iter().map(|(_, number)| number).collect();
    assert_eq!(numbers, [11, 3]);
}

#[test]
fn a_window_of_two_inputs_has_the_records_of_both() {
    let mut app = App::new("both", (), Settings::default());
    let mut side = |name: &str| {
        let source = app.source(name, nothing::<Event>()).watermarks(Watermarks::monotonic());
        source.key_by(|event: &Event| event.0)
    };
    let (left, right) = (side("left"), side("right"));
    let windows = left.either(right).window(Tumbling::of(Duration::from_micros(10)));
    let sums = windows.fold("w", (0_u32, 0_u32), |(left, right), record| match record {
        Either::Left((_, number)) => *left += number,
        Either::Right((_, number)) => *right += number,
    });
    sums.map("m", |(key, _, (left, right))| (key, left, right)).sink("out", drain());
    let mut rig = Plane { job: app.finish().expect("a job") }.task("w", 2);
    rig.batch::<Both>(0, &[(1, Either::Left((1, 10))), (12, Either::Left((1, 30)))]);
    rig.batch::<Both>(1, &[(2, Either::Right((1, 5))), (3, Either::Right((2, 7)))]);
    rig.end();
    let sums = rig.records::<(u8, u32, u32)>(0).into_iter();
    let mut sums: Vec<_> = sums.map(|(_, sum)| sum).collect();
    sums.sort_unstable();
    assert_eq!(sums, [(1, 10, 5), (1, 30, 0), (2, 0, 7)]);
}
