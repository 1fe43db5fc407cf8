//! Windows against a model that keeps every pane in a map.

use std::collections::BTreeMap;

use gear_core::api::Calendar;
use gear_core::dataplane::flow::chain::push::QuarantineCause;
use gear_core::dataplane::flow::operators::window::{Window, Windows};
use gear_core::dsl::{Session, Sliding, Stream, TimeWindows, Tumbling};
use gear_core::time::{Duration, EventTime};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::rig::{Plane, Rig, drain, encoded, restore};

/// A record: its key, and a number that no other record has.
type Event = (u8, u32);
/// A result: key, window, and the numbers in it.
type Result = (u8, Window, Vec<u32>);
/// A result that only says how many numbers there are.
type Counted = (u8, Window, u64);

fn plane(windows: impl Into<TimeWindows>) -> Plane {
    Plane::of(true, |events: Stream<Event>| {
        let keyed = events.key_by(|event| event.0);
        let folded = keyed.window(windows.into().with_gaps()).fold(
            "w",
            Vec::new(),
            |all: &mut Vec<u32>, event| {
                assert!(event.1 != u32::MAX, "a record that is refused");
                all.push(event.1);
            },
        );
        folded.late().sink("late", drain());
        folded.sink("out", drain());
    })
}

/// The same windows, of which only the numbers of records come out.
fn counting(windows: impl Into<TimeWindows>) -> Plane {
    Plane::of(true, |events: Stream<Event>| {
        let counts = events.key_by(|event| event.0).window(windows.into().with_gaps()).count("w");
        counts.late().sink("late", drain());
        counts.sink("out", drain());
    })
}

fn windows(size: u64, slide: u64, lateness: u64) -> Windows {
    let of = Duration::from_micros;
    Sliding::of(of(size), of(slide)).allowed_lateness(of(lateness)).into()
}

/// The same in a straightforward way, in numbers that do not overflow.
#[derive(Default)]
struct Model {
    size: i128,
    slide: i128,
    offset: i128,
    lateness: i128,
    clock: i128,
    panes: BTreeMap<(i128, u8), (Vec<u32>, bool)>,
    out: Vec<(i128, u8, Vec<u32>)>,
    late: Vec<u32>,
}

impl Model {
    fn new(size: u64, slide: u64, offset: u64, lateness: u64) -> Self {
        let (size, slide, lateness) = (size.into(), slide.into(), lateness.into());
        let offset = i128::from(offset) % slide;
        Self { size, slide, offset, lateness, clock: i128::MIN / 2, ..Self::default() }
    }

    fn record(&mut self, at: i64, (key, number): Event) {
        let at = i128::from(at);
        let mut taken = false;
        // The offset is shorter than the slide.
        let mut start = (at - self.offset).div_euclid(self.slide) * self.slide + self.offset;
        let is_in_one = start + self.size > at;
        while start + self.size > at {
            let end = start + self.size;
            if end + self.lateness > self.clock {
                taken = true;
                let pane = self.panes.entry((start, key)).or_default();
                pane.0.push(number);
                if end <= self.clock {
                    pane.1 = true;
                    self.out.push((start, key, pane.0.clone()));
                }
            }
            start -= self.slide;
        }
        if !taken && is_in_one {
            self.late.push(number);
        }
    }

    fn watermark(&mut self, at: i64) {
        self.clock = self.clock.max(at.into());
        for ((start, key), (numbers, fired)) in &mut self.panes {
            if !*fired && start + self.size <= self.clock {
                *fired = true;
                self.out.push((*start, *key, numbers.clone()));
            }
        }
        let (size, lateness, clock) = (self.size, self.lateness, self.clock);
        self.panes.retain(|(start, _), _| start + size + lateness > clock);
    }

    /// Takes the results, and the late records. With `counts`, a result is not a list of numbers,
    /// but only says how many there are.
    fn take(&mut self, counts: bool) -> (Vec<(i128, u8, Vec<u32>)>, Vec<u32>) {
        let (mut out, late) = (std::mem::take(&mut self.out), std::mem::take(&mut self.late));
        if counts {
            out.iter_mut().for_each(|(.., numbers)| *numbers = vec![numbers.len() as u32]);
        }
        out.sort();
        (out, late)
    }
}

#[derive(Clone, Debug)]
enum Step {
    Records(Vec<(i64, u8)>),
    Watermark(u8),
    Snapshot { crash: bool, tasks: u32 },
}

fn steps(times: std::ops::Range<i64>) -> impl Strategy<Value = Vec<Step>> {
    let records = vec((times, 0..4_u8), 1..8).prop_map(Step::Records);
    let snapshot = (any::<bool>(), 1..4_u32);
    vec(
        prop_oneof![
            4 => records,
            3 => (0..30_u8).prop_map(Step::Watermark),
            1 => snapshot.prop_map(|(crash, tasks)| Step::Snapshot { crash, tasks }),
        ],
        1..40,
    )
}

/// Tasks that share the key groups, fed like by a hash partitioner that knows nothing of keys:
/// every task gets every record, and those of other tasks' groups are not sent.
pub(crate) struct Tasks {
    pub(crate) plane: Plane,
    pub(crate) rigs: Vec<Rig>,
}

impl Tasks {
    /// The task of a key.
    pub(crate) fn of(&self, key: u8) -> usize {
        use gear_core::api::key::{Key, key_group, task_of_group};
        let groups = self.plane.job.graph.key_groups;
        let group = key_group(u8::hash(&key, 0), groups);
        task_of_group(group, self.rigs.len() as u32, groups) as usize
    }

    pub(crate) fn settle(&mut self) {
        self.rigs.iter_mut().for_each(Rig::settle);
        for rig in &self.rigs {
            assert_eq!(rig.failed, None);
        }
    }

    /// Ends an epoch.
    pub(crate) fn snapshot(&mut self, epoch: u64) {
        self.rigs.iter_mut().for_each(|rig| {
            let base = rig.snapshots.keys().next_back().copied();
            rig.barrier(0, epoch, base);
        });
        self.settle();
        self.rigs.iter_mut().for_each(|rig| rig.committed(epoch));
    }

    /// Starts again from an epoch, with another number of tasks.
    pub(crate) fn restart(&mut self, epoch: u64, count: u32) {
        let rigs: Vec<_> = self.rigs.iter().collect();
        let start = |index| self.plane.start_one_of("w", index, count, 1, restore(epoch, &rigs));
        self.rigs = (0..count).map(start).collect();
    }

    fn take(&mut self, counts: bool) -> (Vec<(i128, u8, Vec<u32>)>, Vec<u32>) {
        let (mut out, mut late) = (Vec::new(), Vec::new());
        for rig in &mut self.rigs {
            let results = if counts {
                let results = rig.records::<Counted>(0).into_iter();
                results.map(|(at, (key, window, n))| (at, (key, window, vec![n as u32]))).collect()
            } else {
                rig.records::<Result>(0)
            };
            for (at, (key, window, numbers)) in results {
                assert_eq!(at, window.end.0 - 1, "a result is the last event of its window");
                out.push((window.start.0.into(), key, numbers));
            }
            late.extend(rig.records::<Event>(1).into_iter().map(|(_, event)| event.1));
        }
        out.sort();
        late.sort_unstable();
        (out, late)
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn windows_are_those_of_the_model(
        counts in any::<bool>(),
        size in 1..40_u64,
        slide in 1..40_u64,
        offset in prop_oneof![Just(0), 0..60_u64],
        lateness in prop_oneof![Just(0), 0..60_u64],
        steps in steps(-100..200),
    ) {
        let of = Duration::from_micros;
        // Counts are put together if the length is a multiple of the distance.
        let size = if counts { slide * (1 + size % 6) } else { size };
        let moved = Sliding::of(of(size), of(slide)).offset(of(offset));
        let moved = moved.allowed_lateness(of(lateness));
        let plane = if counts { counting(moved) } else { plane(moved) };
        let rigs = vec![plane.task("w", 1)];
        let mut tasks = Tasks { plane, rigs };
        let mut model = Model::new(size, slide, offset, lateness);
        let (mut number, mut clock, mut epoch) = (0, -100, 0);
        for step in steps {
            match step {
                Step::Records(records) => {
                    for (at, key) in records {
                        number += 1;
                        model.record(at, (key, number));
                        let task = tasks.of(key);
                        tasks.rigs[task].batch(0, &[(at, (key, number))]);
                    }
                }
                Step::Watermark(ahead) => {
                    clock += i64::from(ahead);
                    model.watermark(clock);
                    tasks.rigs.iter_mut().for_each(|rig| rig.watermark(0, clock));
                }
                Step::Snapshot { crash, tasks: count } => {
                    epoch += 1;
                    tasks.snapshot(epoch);
                    prop_assert_eq!(tasks.take(counts), model.take(counts));
                    if crash {
                        tasks.restart(epoch, count);
                    }
                }
            }
            tasks.settle();
            prop_assert_eq!(tasks.take(counts), model.take(counts));
        }
        tasks.rigs.iter_mut().for_each(Rig::end);
        model.watermark(i64::MAX);
        prop_assert_eq!(tasks.take(counts), model.take(counts));
    }

    /// Near the ends of time results may be cut, but nothing overflows and no record is lost.
    #[test]
    fn no_record_is_lost_at_the_ends_of_time(
        size in prop_oneof![1..1_000_u64, Just(i64::MAX as u64), Just(u64::MAX), 1..u64::MAX],
        slide in prop_oneof![1..1_000_u64, Just(i64::MAX as u64), any::<u64>()],
        lateness in prop_oneof![Just(0), any::<u64>()],
        records in vec((
            prop_oneof![
                Just(i64::MIN), Just(i64::MAX), Just(0), any::<i64>(),
                (0..2_000_i64).prop_map(|by| i64::MIN + by),
                (0..2_000_i64).prop_map(|by| i64::MAX - by),
            ],
            any::<bool>(),
        ), 1..20),
    ) {
        // A window that slides by less than a thousandth of its size is a job's mistake, not ours.
        let slide = slide.max(size / 1_000).max(1);
        let run = |plane: Plane| {
            let mut rig = plane.task("w", 1);
            let mut clock = i64::MIN;
            for (number, (at, watermark)) in records.iter().enumerate() {
                rig.batch::<Event>(0, &[(*at, (0, number as u32))]);
                if *watermark {
                    clock = clock.max(*at);
                    rig.watermark(0, clock);
                }
            }
            rig.end();
            rig
        };
        let mut rig = run(plane(windows(size, slide, lateness)));
        prop_assert_eq!(&rig.failed, &None);
        let kept = rig.all_quarantined();
        prop_assert!(kept.iter().all(|it| it.cause == QuarantineCause::PartlyLate));
        let mut seen = vec![slide > size; records.len()];
        let results = rig.records::<Result>(0);
        let counts = run(counting(windows(size, slide, lateness))).records::<Counted>(0);
        let lengths = results.iter().map(|(at, it)| (*at, (it.0, it.1, it.2.len() as u64)));
        prop_assert_eq!(counts, lengths.collect::<Vec<_>>());
        for (_, (_, window, numbers)) in results {
            prop_assert!(window.start < window.end || window.end == EventTime::MAX);
            numbers.iter().for_each(|number| seen[*number as usize] = true);
        }
        let late = rig.records::<Event>(1);
        late.iter().for_each(|(_, event)| seen[event.1 as usize] = true);
        prop_assert!(seen.iter().all(|seen| *seen), "{:?}", seen);
    }
}

#[test]
fn a_panic_quarantines_the_record_and_leaves_all_of_its_windows_as_they_were() {
    let plane = plane(windows(10, 5, 0));
    let mut rig = plane.task("w", 1);
    rig.batch::<Event>(0, &[(7, (1, 1)), (7, (1, u32::MAX)), (8, (1, 2)), (8, (2, u32::MAX))]);
    rig.end();
    let results = rig.records::<Result>(0);
    let numbers: Vec<_> = results.iter().map(|(_, it)| (it.0, it.1.start.0, &it.2)).collect();
    assert_eq!(numbers, [(1, 0, &vec![1, 2]), (1, 5, &vec![1, 2])]);
    let quarantined = rig.all_quarantined();
    let bytes: Vec<_> = quarantined.iter().map(|entry| entry.bytes.clone()).collect();
    assert_eq!(bytes, [encoded(&(1_u8, u32::MAX)), encoded(&(2_u8, u32::MAX))]);
    assert_eq!(quarantined[0].operator, "w");
    assert!(quarantined[0].error.contains("that is refused"), "{}", quarantined[0].error);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]

    /// The function panics half-way, with a value that depends on the window: some of the record's
    /// windows have taken it by then.
    #[test]
    fn a_panic_in_one_window_undoes_the_record_in_all_of_them(
        batches in vec(vec((0..40_i64, 0..3_u8, 0..9_u32), 1..80), 1..4),
        late in any::<bool>(),
    ) {
        let take = |all: &mut Vec<u32>, number: u32| {
            all.push(number);
            assert!(!all.iter().sum::<u32>().is_multiple_of(7), "a multiple of seven");
        };
        let plane = Plane::of(true, |events: Stream<Event>| {
            let keyed = events.key_by(|event| event.0);
            let folded = keyed
                .window(windows(20, 5, 1_000))
                .fold("w", Vec::new(), move |all: &mut Vec<u32>, event| take(all, event.1));
            folded.sink("out", drain());
        });
        let mut rig = plane.task("w", 1);
        if late {
            // Each record then emits the windows that it changes.
            rig.watermark(0, 500);
        }
        let mut panes: BTreeMap<(u8, i64), Vec<u32>> = BTreeMap::new();
        let (mut out, mut quarantined) = (Vec::new(), 0);
        for batch in batches {
            let records: Vec<(i64, Event)> =
                batch.iter().map(|(at, key, number)| (*at, (*key, *number))).collect();
            rig.batch(0, &records);
            for (at, key, number) in batch {
                let starts = (0..4).map(|back| (at.div_euclid(5) - back) * 5);
                let mut changed = Vec::new();
                for start in starts {
                    let mut all = panes.get(&(key, start)).cloned().unwrap_or_default();
                    all.push(number);
                    if all.iter().sum::<u32>().is_multiple_of(7) {
                        changed.clear();
                        break;
                    }
                    changed.push(((key, start), all));
                }
                quarantined += usize::from(changed.is_empty());
                if late {
                    out.extend(changed.iter().cloned());
                }
                panes.extend(changed);
            }
        }
        rig.end();
        prop_assert_eq!(&rig.failed, &None);
        if !late {
            out = panes.into_iter().collect();
        }
        let results = rig.records::<Result>(0).into_iter();
        let mut got: Vec<_> = results.map(|(_, it)| ((it.0, it.1.start.0), it.2)).collect();
        if !late {
            got.sort();
        }
        prop_assert_eq!(got, out);
        prop_assert_eq!(rig.all_quarantined().len(), quarantined);
    }
}

#[test]
fn a_key_that_panics_undoes_nothing_of_the_record_before() {
    for (slide, count) in [(10, 1), (5, 2)] {
        let plane = Plane::of(true, |events: Stream<Event>| {
            let keyed = events.key_by(|event| {
                assert!(event.0 != 99, "no key");
                event.0
            });
            keyed.window(windows(10, slide, 0)).count("w").sink("out", drain());
        });
        let mut rig = plane.task("w", 1);
        rig.batch::<Event>(0, &[(1, (1, 1)), (2, (99, 2)), (3, (1, 3)), (4, (99, 4))]);
        rig.end();
        assert_eq!(rig.failed, None);
        let results = rig.records::<Counted>(0);
        let counts: Vec<_> = results.iter().map(|(_, it)| (it.0, it.2)).collect();
        assert_eq!(counts, vec![(1, 2); count]);
        assert_eq!(rig.all_quarantined().len(), 2);
    }
}

#[test]
fn the_quarantine_keeps_the_late_records_that_nothing_reads() {
    let unread = Plane::of(true, |events: Stream<Event>| {
        events.key_by(|event| event.0).window(windows(10, 10, 0)).count("w").sink("out", drain());
    });
    assert_eq!(unread.job.warnings, []);
    for (plane, kept) in [(unread, vec![(1, 2), (1, 3)]), (counting(windows(10, 10, 0)), vec![])] {
        let mut rig = plane.task("w", 1);
        rig.watermark(0, 10);
        rig.batch::<Event>(0, &[(10, (1, 1)), (9, (1, 2)), (9, (1, 3))]);
        rig.barrier(0, 1, None);
        rig.settle();
        let found = rig.all_quarantined().into_iter().map(|it| (it.cause, it.at.0, it.bytes));
        let expected = kept.iter().map(|it| (QuarantineCause::Late, 9, encoded::<Event>(it)));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
        let recent = &rig.snapshots[&1].recent;
        let late = &recent.late;
        assert_eq!((recent.input, late.count), (3, kept.len() as u64));
        assert_eq!(rig.task.figures().late, 2);
    }
}

#[test]
fn the_quarantine_keeps_a_record_that_misses_one_of_its_sliding_windows() {
    let plane = counting(windows(20, 10, 0));
    let mut rig = plane.task("w", 1);
    rig.watermark(0, 25);
    rig.batch::<Event>(0, &[(25, (1, 1)), (12, (1, 2))]);
    rig.watermark(0, 30);
    rig.barrier(0, 1, None);
    rig.settle();
    let counts = rig.records::<Counted>(0).into_iter().map(|(_, it)| (it.1.start.0, it.2));
    assert_eq!(Vec::from_iter(counts), [(10, 2)]);
    let [kept] = &rig.all_quarantined()[..] else { panic!("{:?}", rig.all_quarantined()) };
    assert_eq!((kept.cause, kept.at.0), (QuarantineCause::PartlyLate, 12));
    assert!(kept.error.contains("to 1970-01-01T00:00:00.000020Z"), "{}", kept.error);
}

#[test]
fn more_late_records_than_a_task_may_refuse_are_written_before_their_barrier() {
    const RECORDS: usize = 101_000;
    let plane = Plane::of(true, |events: Stream<Event>| {
        events.key_by(|event| event.0).window(windows(10, 10, 0)).count("w").sink("out", drain());
    });
    let mut rig = plane.task("w", 1);
    rig.watermark(0, 10);
    for _ in 0..RECORDS / 1_000 {
        rig.batch::<Event>(0, &[(9, (1, 2)); 1_000]);
        rig.settle();
        assert!(rig.task.allocated() < 6 << 20, "{}", rig.task.allocated());
    }
    rig.barrier(0, 1, None);
    rig.settle();
    assert_eq!(rig.quarantined(&rig.snapshots[&1]).len(), RECORDS);
}

#[test]
fn state_is_dropped_when_its_lateness_is_over() {
    let plane = plane(windows(10, 10, 5));
    let mut rig = plane.task("w", 1);
    let records = (0..2_000).map(|number| (3, ((number % 251) as u8, number)));
    let records: Vec<(i64, Event)> = records.collect();
    rig.batch(0, &records);
    rig.settle();
    let entries = |rig: &mut Rig, epoch| {
        rig.barrier(0, epoch, None);
        rig.settle();
        rig.snapshots[&epoch].chain.iter().map(|object| object.len).sum::<u64>()
    };
    let full = entries(&mut rig, 1);
    rig.watermark(0, 14);
    let fired = entries(&mut rig, 2);
    assert!(fired >= full, "late records may still come: {fired} < {full}");
    rig.watermark(0, 15);
    let empty = entries(&mut rig, 3);
    assert!(empty < 200, "{empty} bytes of nothing");
}

#[test]
fn the_starts_of_a_time_are_its_windows() {
    let windows = windows(10, 4, 0);
    let starts = |at| windows.starts(EventTime(at)).map(|start| start.0).collect::<Vec<_>>();
    assert_eq!(starts(0), [0, -4, -8]);
    assert_eq!(starts(-1), [-4, -8]);
    assert_eq!(starts(9), [8, 4, 0]);
}

#[test]
fn the_state_of_windows_with_another_length_is_refused_by_name() {
    let before = plane(windows(10, 10, 0));
    let mut rig = before.task("w", 1);
    rig.batch::<Event>(0, &[(7, (1, 1))]);
    rig.barrier(0, 1, None);
    rig.settle();
    let later = |windows| plane(windows).start("w", 1, restore(1, &[&rig])).failed;
    assert_eq!(later(windows(10, 10, 5)), None, "the lateness may change");
    let refused = later(windows(20, 20, 0)).expect("the length may not");
    assert!(refused.starts_with("w: the saved state has windows of 10µs, "), "{refused}");
    let refused = later(windows(10, 5, 0)).expect("the distance may not");
    assert!(refused.contains("windows of 10µs every 5µs"), "{refused}");
}

#[test]
fn windows_begin_where_the_author_says() {
    const HOUR: i64 = 3_600_000_000;
    let begins = |windows: TimeWindows, at: i64| {
        let mut rig = plane(windows).task("w", 1);
        rig.batch::<Event>(0, &[(at * HOUR, (1, 1))]);
        rig.end();
        assert_eq!(rig.failed, None);
        let windows = rig.records::<Result>(0).into_iter().map(|(_, (_, window, _))| window);
        windows.map(|it| (it.start.0 / HOUR, it.end.0 / HOUR)).collect::<Vec<_>>()
    };
    let hours = gear_core::time::hours;
    let days = || Tumbling::of(hours(24)).offset(hours(6));
    assert_eq!(begins(days(), 30), [(30, 54)]);
    assert_eq!(begins(days(), 29), [(6, 30)]);
    assert_eq!(begins(Tumbling::of(hours(24)).offset(hours(54)), 29), [(6, 30)]);
    // 1970-01-05 was a Monday.
    assert_eq!(begins(Tumbling::weeks(), 4 * 24), [(96, 264)]);
    assert_eq!(begins(Tumbling::weeks(), 4 * 24 - 1), [(-72, 96)]);
    let moved = Tumbling::of(hours(24)).offset(hours(1));
    let mut rig = plane(days()).task("w", 1);
    rig.barrier(0, 1, None);
    rig.settle();
    let refused = plane(moved).start("w", 1, restore(1, &[&rig])).failed;
    let refused = refused.expect("days that begin at another hour");
    assert!(refused.contains("begin 21600s after a multiple"), "{refused}");
}

#[test]
fn a_task_reports_the_window_that_ends_next() {
    const SECOND: i64 = 1_000_000;
    let seconds = Duration::from_secs;
    let plane = Plane::of(true, |events: Stream<Event>| {
        let events = events.fork();
        let keyed = || events.clone().key_by(|event| event.0);
        keyed().window(Tumbling::of(seconds(60))).count("minutes").sink("m", drain());
        keyed().window(Session::gap(seconds(30))).count("sessions").sink("s", drain());
    });
    let reported = |rig: &mut Rig| {
        rig.settle();
        let figures = rig.task.connector_figures().into_iter();
        figures.map(|figure| (figure.name, figure.value)).collect::<Vec<_>>()
    };
    let end = |second: u64| ("window_end_timestamp_seconds".to_owned(), second);
    let events = [(61, (1, 1)), (62, (2, 2)), (63, (2, 3)), (130, (1, 4))];
    let events = events.map(|(at, event)| (at * SECOND, event));

    let mut rig = plane.task("minutes", 1);
    assert_eq!(reported(&mut rig), []);
    rig.batch::<Event>(0, &events);
    assert_eq!(reported(&mut rig), [end(120), ("window_keys".to_owned(), 2)]);
    rig.watermark(0, 120 * SECOND);
    assert_eq!(reported(&mut rig), [end(180), ("window_keys".to_owned(), 1)]);

    let mut rig = plane.task("sessions", 1);
    rig.batch::<Event>(0, &events);
    assert_eq!(reported(&mut rig), [end(91)]);
    rig.watermark(0, 91 * SECOND);
    assert_eq!(reported(&mut rig), [end(93)]);
    rig.watermark(0, 93 * SECOND);
    assert_eq!(reported(&mut rig), [end(160)]);
}

/// From 9 to 17 o'clock.
struct Open;

impl Calendar for Open {
    fn name(&self) -> String {
        "opening hours".to_owned()
    }

    fn window(&self, at: EventTime) -> Option<Window> {
        let day = EventTime(at.0.div_euclid(24) * 24);
        let [start, end] = [9, 17].map(|hour| day + Duration::from_micros(hour));
        let window = Window { start, end };
        window.contains(at).then_some(window)
    }
}

#[test]
fn a_calendar_has_gaps_whose_records_are_not_late() {
    let windows = TimeWindows::of(Open).allowed_lateness(Duration::from_micros(2));
    let mut rig = plane(windows).task("w", 1);
    let records = [(8, 1), (9, 2), (16, 3), (17, 4), (33, 5)];
    rig.batch::<Event>(0, &records.map(|(at, number)| (at, (1, number))));
    rig.watermark(0, 18);
    rig.settle();
    let window = |start, end| Window { start: EventTime(start), end: EventTime(end) };
    assert_eq!(rig.records::<Result>(0), [(16, (1, window(9, 17), vec![2, 3]))]);
    rig.batch::<Event>(0, &[(8, (1, 6)), (10, (1, 7))]);
    rig.watermark(0, 19);
    rig.batch::<Event>(0, &[(8, (1, 8)), (11, (1, 9))]);
    rig.settle();
    assert_eq!(rig.records::<Result>(0), [(16, (1, window(9, 17), vec![2, 3, 7]))]);
    assert_eq!(rig.records::<Event>(1), [(11, (1, 9))], "what is in no window is not late");
    rig.end();
    assert_eq!(rig.records::<Result>(0), [(40, (1, window(33, 41), vec![5]))]);
}

/// One window of this length in a hundred microseconds.
struct Shift(u64);

impl Calendar for Shift {
    fn name(&self) -> String {
        "shifts".to_owned()
    }

    fn window(&self, at: EventTime) -> Option<Window> {
        let start = EventTime(at.0.div_euclid(100) * 100);
        let window = Window { start, end: start + Duration::from_micros(self.0) };
        window.contains(at).then_some(window)
    }
}

#[test]
fn an_open_window_follows_the_new_rules_of_its_calendar() {
    let of =
        |length| plane(TimeWindows::of(Shift(length)).allowed_lateness(Duration::from_micros(100)));
    let saved = |length| {
        let mut rig = of(length).task("w", 1);
        rig.batch::<Event>(0, &[(10, (1, 1))]);
        rig.watermark(0, 40);
        rig.settle();
        rig.barrier(0, 1, None);
        rig.settle();
        rig
    };
    let window = |end| Window { start: EventTime(0), end: EventTime(end) };
    // By the new rules, it is over.
    let mut rig = of(30).start("w", 1, restore(1, &[&saved(50)]));
    assert_eq!(rig.records::<Result>(0), [(29, (1, window(30), vec![1]))]);
    rig.end();
    assert_eq!(rig.records::<Result>(0), []);
    // By the new rules, it continues, although it was emitted.
    let mut before = saved(30);
    assert_eq!(before.records::<Result>(0), [(29, (1, window(30), vec![1]))]);
    let mut rig = of(50).start("w", 1, restore(1, &[&before]));
    rig.batch::<Event>(0, &[(20, (1, 2))]);
    rig.watermark(0, 49);
    rig.settle();
    assert_eq!(rig.records::<Result>(0), []);
    rig.watermark(0, 50);
    rig.settle();
    assert_eq!(rig.records::<Result>(0), [(49, (1, window(50), vec![1, 2]))]);
}

#[test]
fn a_window_keeps_records_the_highest_and_counts_different_ones() {
    let window = || Tumbling::of(Duration::from_micros(10));
    let plane = Plane::of(true, |events: Stream<Event>| {
        let events = events.fork();
        let keyed = || events.clone().key_by(|event| event.0);
        keyed().window(window()).gather("all").sink("a", drain());
        keyed().window(window()).top("top", 3, |event| event.1 % 10).sink("t", drain());
        keyed()
            .window(window())
            .distinct_count("different", |event| event.1 % 10)
            .sink("d", drain());
        keyed()
            .window(window())
            .count("n")
            .key_by(|(_, window, _)| *window)
            .count("windows")
            .sink("w", drain());
    });
    let events = [(1, (1, 13)), (2, (1, 7)), (3, (1, 3)), (4, (1, 1)), (5, (1, 17)), (6, (1, 7))];
    let run = |uid: &str| {
        let mut rig = plane.task(uid, 1);
        rig.batch::<Event>(0, &events);
        rig.end();
        assert_eq!(rig.failed, None);
        rig
    };
    let bounds = Window { start: EventTime(0), end: EventTime(10) };
    let all = events.map(|(_, event)| event).to_vec();
    assert_eq!(run("all").records::<(u8, Window, Vec<Event>)>(0), [(9, (1, bounds, all))]);
    let top = vec![(1, 7), (1, 7), (1, 17)];
    assert_eq!(run("top").records::<(u8, Window, Vec<Event>)>(0), [(9, (1, bounds, top))]);
    assert_eq!(run("different").records::<(u8, Window, u64)>(0), [(9, (1, bounds, 3))]);
    let mut rig = plane.task("windows", 1);
    let window = |start| Window { start: EventTime(start), end: EventTime(start + 10) };
    rig.batch(
        0,
        &[(9, (1_u8, window(0), 2_u64)), (9, (2, window(0), 1)), (19, (1, window(10), 1))],
    );
    rig.end();
    let mut counts = rig.records::<(Window, u64)>(0);
    counts.sort_unstable();
    let counts: Vec<_> = counts.into_iter().map(|(_, count)| count).collect();
    assert_eq!(counts, [(window(0), 2), (window(10), 1)]);
}
