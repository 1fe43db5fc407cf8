//! Sources in which a record has a wrong time, far ahead of the others.

use gear_core::api::DeadLetter;
use gear_core::api::files::Files;
use gear_core::api::source::{
    Advance, IDLE_PARTITIONS, Probed, SILENT_SINCE, Samples, Source, SourceConnector,
    SourceContext, TimeOrder,
};
use gear_core::clock::Watermarks;
use gear_core::common::limits::{JUMP_RECORDS, JUMP_SILENCE};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::dsl::{App, Settings};
use gear_core::effect::IoError;
use gear_core::id::Epoch;
use gear_core::protocol::message::{EpochStart, Item, Partition, TaskSnapshot};
use gear_core::time::{Duration, EventTime, Time, WallTime, hours, seconds};

use crate::rig::{Plane, Restore, Rig, drain};

/// The time of the first record, in seconds.
pub(crate) const BEGIN: i64 = 1_700_000_000;

/// Stands for a time slice in which the source is busy and finds no record.
const BUSY: i64 = 0;
/// Stands for a time slice in which the source has read everything that there is.
const PAUSE: i64 = 1;

/// A source whose records are their own event times, in seconds. It waits at their end.
#[derive(Clone)]
struct Times(Vec<i64>);

struct Reader {
    times: Vec<i64>,
    next: usize,
}

impl SourceConnector for Times {
    type Source = Reader;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(vec!["events".to_owned()])
    }

    fn source(&self) -> Reader {
        Reader { times: self.0.clone(), next: 0 }
    }
}

impl Source for Reader {
    type Out = i64;

    fn open(&mut self, partitions: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        if let Some(position) = &partitions[0].position {
            self.next = usize::from(position[0]) * 256 + usize::from(position[1]);
        }
        Ok(())
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        if self.next == self.times.len() {
            return Ok(Advance::Wait(cx.now + hours(1)));
        }
        self.next += 1;
        Ok(match self.times[self.next - 1] {
            BUSY => Advance::Wait(cx.now),
            PAUSE => Advance::Wait(cx.now + hours(1)),
            _ => Advance::Record,
        })
    }

    fn current(&self) -> (Meta, i64) {
        let second = self.times[self.next - 1];
        (Meta { at: EventTime::from_seconds(second), partition: 0 }, second)
    }

    fn positions(&self) -> Vec<Partition> {
        let position = Some(vec![(self.next / 256) as u8, (self.next % 256) as u8]);
        vec![Partition { name: "events".to_owned(), position, done: false }]
    }
}

/// The task of a source that has read these records, from the position in a snapshot.
pub(crate) fn read(times: &[i64], watermarks: Watermarks, from: Option<&TaskSnapshot>) -> Rig {
    let mut app = App::new("plane", (), Settings::default());
    app.source("source", Times(times.to_vec())).watermarks(watermarks).sink("out", drain());
    start(app, from)
}

/// The task of the source of a job.
fn start(app: App, from: Option<&TaskSnapshot>) -> Rig {
    let plane = Plane { job: app.finish().unwrap_or_else(|errors| panic!("{errors:?}")) };
    let new = Partition { name: "events".to_owned(), position: None, done: false };
    let partitions = from.map_or_else(|| vec![new], |snapshot| snapshot.partitions.clone());
    let wall = WallTime((BEGIN + 3_600) * 1_000_000);
    plane.start("source", 0, Restore { partitions, wall, ..Restore::default() })
}

pub(crate) fn epoch(rig: &mut Rig, epoch: u64) -> TaskSnapshot {
    rig.task.start_epoch(EpochStart { epoch: Epoch(epoch), base: None, stop: false });
    rig.settle();
    rig.snapshots[&epoch].clone()
}

/// What the barrier of a first epoch says.
fn is_backlog(rig: &mut Rig) -> bool {
    epoch(rig, 1);
    rig.out.iter().any(|(_, item)| matches!(item, Item::Barrier(it) if it.is_backlog))
}

/// The last watermark that was sent, in seconds after the first record.
pub(crate) fn watermark(rig: &Rig) -> Option<i64> {
    rig.out.iter().rev().find_map(|(_, item)| match item {
        Item::Watermark(at) => Some(at.0 / 1_000_000 - BEGIN),
        _ => None,
    })
}

/// 500 records, ten a second, of which one has milliseconds.
fn with_milliseconds(wrong: usize) -> Vec<i64> {
    let mut times: Vec<i64> = (0..500).map(|number| BEGIN + number / 10).collect();
    times[wrong] *= 1_000;
    times
}

#[test]
fn the_backlog_of_a_source_ends_when_it_has_caught_up() {
    let mut rig = read(&[BEGIN], Watermarks::monotonic(), None);
    assert!(!is_backlog(&mut rig));
}

#[test]
fn a_first_copy_does_not_end_if_most_of_its_records_are_quarantined() {
    let failure = |bad: i64, replaces_rows: bool| {
        let describe = |app: &mut App| {
            let source = app.source("source", Times((BEGIN..BEGIN + 4).collect()));
            source.inspect("check", move |it| assert!(*it >= BEGIN + bad)).sink("out", drain());
            Ok::<_, ()>(())
        };
        let mut app = App::new("plane", (), Settings::default());
        if replaces_rows { app.replacing_rows(describe).map(drop) } else { describe(&mut app) }
            .unwrap();
        let mut rig = start(app, None);
        rig.task.start_epoch(EpochStart { epoch: Epoch(1), base: None, stop: false });
        rig.settle();
        assert_ne!(rig.snapshots.contains_key(&1), rig.failed_for_good.is_some());
        rig.failed_for_good
    };
    assert!(failure(3, true).unwrap().contains("quarantined 3 of its 4 records"));
    assert_eq!((failure(2, true), failure(4, false)), (None, None));
}

#[test]
fn a_wrong_record_is_named_and_moves_nothing() {
    for wrong in [0, 1, 250, 499] {
        let rig = read(&with_milliseconds(wrong), Watermarks::monotonic(), None);
        assert_eq!(watermark(&rig), Some(49), "record {wrong}");
        let [notice] = rig.notices.as_slice() else { panic!("{:?}", rig.notices) };
        let begin = format!("source: record {} of events has the time 55840-11-", wrong + 1);
        assert!(notice.starts_with(&begin) && notice.contains("milliseconds?"), "{notice}");
    }
    let rig = read(&with_milliseconds(250), Watermarks::monotonic().any_jump(), None);
    assert_eq!(watermark(&rig), Some((BEGIN + 25) * 1_000 - BEGIN));
    assert_eq!(rig.notices, [] as [String; 0]);
}

#[test]
fn milliseconds_that_are_taken_for_microseconds_fail_the_task() {
    let mut app = App::new("plane", (), Settings::default());
    app.source("source", Times(vec![BEGIN + 7]))
        .timed("time", Watermarks::monotonic(), |_| EventTime((BEGIN + 7) * 1_000))
        .sink("out", drain());
    let error = start(app, None).failed.expect("it has failed");
    assert!(error.contains("probably 2023-11-14T22:13:27Z in another unit"), "{error}");
}

#[test]
fn times_of_another_unit_are_told_once() {
    // These are the times of seconds that were taken for milliseconds.
    let times: Vec<i64> = (0..500).map(|number| (BEGIN + number) / 1_000).collect();
    for watermarks in [Watermarks::monotonic(), Watermarks::monotonic().any_jump()] {
        let rig = read(&times, watermarks, None);
        let [notice] = rig.notices.as_slice() else { panic!("{:?}", rig.notices) };
        let begin = "source: a record of events has the time 1970-01-20T16:13:20Z, which is \
                     probably 2023-11-14T22:13:20Z in another unit";
        assert!(notice.starts_with(begin) && notice.contains("from_millis"), "{notice}");
    }
}

#[test]
fn a_device_that_was_silent_moves_event_time_when_nothing_else_comes() {
    let times = (0..200).chain([3_000]).map(|second| BEGIN + second).collect::<Vec<_>>();
    let mut rig = read(&times, Watermarks::monotonic().idle_after(seconds(1)), None);
    assert_eq!(watermark(&rig), Some(199));
    rig.now = Time::ZERO + (JUMP_SILENCE - Duration::from_millis(1));
    rig.settle();
    assert_eq!(watermark(&rig), Some(199));
    rig.now = Time::ZERO + JUMP_SILENCE;
    rig.settle();
    assert_eq!(watermark(&rig), Some(3_000));
}

#[test]
fn a_busy_source_has_not_read_everything() {
    // It is not later than the machine's clock, so event time would follow it if there was nothing
    // else to read.
    let others = (0..200).map(|second| BEGIN + second);
    let times: Vec<i64> = [BEGIN + 3_000, BUSY].into_iter().chain(others).collect();
    let mut rig = read(&times, Watermarks::monotonic(), None);
    rig.settle();
    assert_eq!(watermark(&rig), Some(199));
}

#[test]
fn the_pauses_of_a_busy_source_do_not_add_up_to_silence() {
    let records = (0..200).chain([3_000]).map(|second| BEGIN + second);
    let times: Vec<i64> = records.chain([BUSY; 2_000]).collect();
    let mut rig = read(&times, Watermarks::monotonic(), None);
    let pause = Duration::from_millis(5);
    for _ in 0..2 * JUMP_SILENCE.as_millis() / pause.as_millis() {
        rig.now = rig.now + pause;
        rig.settle();
    }
    assert_eq!(watermark(&rig), Some(199));
}

#[test]
fn the_partition_that_holds_event_time_back_is_named_with_its_last_record() {
    let mut rig = read(&[BEGIN, BEGIN + 1], Watermarks::monotonic(), None);
    rig.now = Time::ZERO + seconds(40);
    rig.wall = rig.wall + seconds(40);
    rig.settle();
    let figures = rig.task.connector_figures();
    let [silent, idle] = figures.as_slice() else { panic!("{figures:?}") };
    assert_eq!((&*silent.name, &*silent.of), (SILENT_SINCE, "events"));
    // It was read an hour after the time of its first record.
    assert_eq!(silent.value, (BEGIN + 3_600) as u64);
    assert_eq!((&*idle.name, idle.value), (IDLE_PARTITIONS, 0));
}

#[test]
fn a_partition_that_is_still_being_probed_is_not_silent() {
    struct Slow;
    impl SourceConnector for Slow {
        type Source = Self;

        fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
            Ok(vec!["events".to_owned()])
        }

        fn source(&self) -> Self {
            Self
        }

        fn time_order(&self) -> TimeOrder {
            TimeOrder::Sorted
        }
    }
    impl Source for Slow {
        type Out = i64;

        fn open(&mut self, _: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
            Ok(())
        }

        fn probe(
            &mut self,
            _: u32,
            _: &mut dyn Samples<i64>,
            cx: &mut SourceContext<'_>,
        ) -> Probed {
            Probed::Later(cx.now + seconds(1))
        }

        fn is_unread(&self, _: u32) -> bool {
            true
        }

        fn advance(&mut self, _: &mut SourceContext<'_>) -> Result<Advance, String> {
            unreachable!("the probe never ends")
        }

        fn current(&self) -> (Meta, i64) {
            unreachable!("the probe never ends")
        }

        fn positions(&self) -> Vec<Partition> {
            vec![Partition::new("events")]
        }
    }
    let mut app = App::new("plane", (), Settings::default());
    app.source("source", Slow).watermarks(Watermarks::monotonic()).sink("out", drain());
    let mut rig = start(app, None);
    (rig.now, rig.wall) = (Time::ZERO + seconds(40), rig.wall + seconds(40));
    rig.settle();
    let silent = &rig.task.connector_figures()[0];
    assert_eq!((&*silent.name, silent.value), (SILENT_SINCE, (BEGIN + 3_640) as u64));
    assert!(is_backlog(&mut rig));
}

#[test]
fn a_task_whose_partitions_are_all_idle_says_so() {
    let watermarks = Watermarks::monotonic().idle_after(seconds(1));
    let mut rig = read(&[BEGIN, BEGIN + 1], watermarks, None);
    for (second, expected) in [(0, false), (40, true)] {
        rig.now = Time::ZERO + seconds(second);
        rig.settle();
        assert_eq!(rig.is_idle(), expected);
    }
}

#[test]
fn nothing_waits_for_a_source_that_only_gets_records_far_ahead() {
    // It is idle before the first of them, and again before the second.
    let pauses_and_far = [PAUSE, PAUSE, BEGIN * 1_000, PAUSE, PAUSE, BEGIN * 1_000, PAUSE];
    let times: Vec<i64> = (0..200).map(|at| BEGIN + at).chain(pauses_and_far).collect();
    let watermarks = Watermarks::monotonic().idle_after(seconds(1));
    for (watermarks, passed) in [(watermarks.clone(), 202), (watermarks.quarantine_future(), 200)] {
        let mut rig = read(&times, watermarks, None);
        for _ in 0..4 {
            rig.now = rig.now + hours(1);
            rig.settle();
        }
        assert!(rig.is_idle());
        assert_eq!(rig.records::<i64>(0).len(), passed);
    }
}

#[test]
fn a_partition_is_idle_if_a_filter_drops_all_its_records_before_the_watermarks() {
    let dropped = [PAUSE, 7, PAUSE, 7, PAUSE, 7, PAUSE];
    let times: Vec<i64> = (0..200).map(|at| BEGIN + at).chain(dropped).collect();
    let mut app = App::new("plane", (), Settings::default());
    app.source("source", Times(times))
        .filter("new", |second| *second >= BEGIN)
        .watermarks(Watermarks::monotonic().idle_after(seconds(1)))
        .sink("out", drain());
    let mut rig = start(app, None);
    for is_idle in [false, true] {
        rig.now = rig.now + Duration::from_millis(1_200);
        rig.settle();
        assert_eq!(rig.is_idle(), is_idle);
    }
}

#[test]
fn an_epoch_makes_no_partition_idle_that_has_more_to_read() {
    let more = (1..20_000).map(|at| BEGIN + at);
    let times: Vec<i64> = [BEGIN, PAUSE].into_iter().chain(more).collect();
    let mut rig = read(&times, Watermarks::monotonic().idle_after(seconds(1)), None);
    rig.now = rig.now + hours(1);
    assert!(rig.step(), "it has not read everything");
    // Its readers were slow, or others had their turns.
    rig.now = rig.now + hours(1);
    rig.task.start_epoch(EpochStart { epoch: Epoch(1), base: None, stop: false });
    while rig.step() {
        assert!(!rig.is_idle());
    }
    assert_eq!(watermark(&rig), Some(19_999));
}

#[test]
fn a_restart_forgets_no_record_that_is_far_ahead() {
    let later = JUMP_RECORDS as i64;
    let times: Vec<i64> = (0..200).chain(10_000..10_000 + later).map(|at| BEGIN + at).collect();
    for cut in [200, 201, 250, times.len() - 1] {
        let mut first = read(&times[..cut], Watermarks::monotonic(), None);
        assert_eq!(watermark(&first), Some(199));
        let snapshot = epoch(&mut first, 1);
        let second = read(&times, Watermarks::monotonic(), Some(&snapshot));
        assert_eq!(watermark(&second), Some(9_999 + later), "restarted after {cut} records");
    }
}

#[test]
fn records_from_the_future_are_quarantined_if_the_author_says_so() {
    let watermarks = Watermarks::monotonic().quarantine_future();
    let mut rig = read(&with_milliseconds(250), watermarks, None);
    let snapshot = epoch(&mut rig, 1);
    assert_eq!(watermark(&rig), Some(49));
    assert_eq!(rig.records::<i64>(0).len(), 499);
    let [entry]: [_; 1] = rig.quarantined(&snapshot).try_into().expect("one record");
    assert!(entry.error.contains("are these milliseconds?"), "{}", entry.error);
    assert_eq!((&*entry.operator, &*entry.partition), ("watermarks of source", "events"));
    // The author may find that the record is right.
    rig.replay(&[snapshot.quarantine[0].name.as_str()]);
    rig.settle();
    epoch(&mut rig, 2);
    let second = (BEGIN + 25) * 1_000;
    assert_eq!(rig.records::<i64>(0), [(second * 1_000_000, second)]);
    assert_eq!(watermark(&rig), Some(49));
}

#[test]
fn records_from_the_future_are_dead_letters_of_the_operator_that_has_the_watermarks() {
    let mut app = App::new("plane", (), Settings::default());
    let watermarks = Watermarks::monotonic().quarantine_future();
    let (right, wrong) = app
        .source("source", Times(with_milliseconds(250)))
        .timed("time", watermarks, |second| EventTime::from_seconds(*second))
        .dead_letters();
    right.sink("out", drain());
    wrong.sink("wrong", drain::<DeadLetter<'static>>());
    let mut rig = start(app, None);
    epoch(&mut rig, 1);
    assert_eq!(rig.records::<i64>(0).len(), 499);
    let mut letters = Vec::new();
    rig.each::<DeadLetter<'static>>(1, |_, letter| {
        assert!(letter.reason.contains("are these milliseconds?"), "{}", letter.reason);
        letters.push((letter.operator.to_owned(), letter.record::<i64>()));
    });
    let record = (BEGIN + 25) * 1_000;
    assert_eq!(letters, [("watermarks of time".to_owned(), Some(record))]);
    assert!(rig.all_quarantined().is_empty());
}
