//! What sources, windows and timers of a job that runs at most once do after a failure.

use gear_core::api::files::Files;
use gear_core::api::key::{Key, key_group, task_of_group};
use gear_core::api::source::{Advance, Source, SourceConnector, SourceContext};
use gear_core::api::{Either, Firing, Process, ProcessContext, States};
use gear_core::clock::Watermarks;
use gear_core::dataplane::executor::Program;
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::dataplane::flow::operators::window::Window;
use gear_core::dsl::{App, Records, Session, Settings, Stream, Tumbling, Within};
use gear_core::effect::IoError;
use gear_core::id::Epoch;
use gear_core::protocol::message::{EpochStart, Item, Partition};
use gear_core::time::{Duration, EventTime, WallTime, seconds};

use crate::early;
use crate::joins::{self, Both};
use crate::operators;
use crate::rig::{Plane, Restore, Rig, drain, options, restore};

pub(crate) fn at_most_once(mut plane: Plane) -> Plane {
    let graph = plane.job.graph.clone();
    let factories = std::mem::take(&mut plane.job.factories);
    let program = Program { graph, factories, options: options(false) };
    plane.job.factories = program.at_most_once().factories;
    plane
}

/// Counts by key in windows of ten microseconds.
fn windows() -> Plane {
    at_most_once(Plane::of(true, |records: Stream<u64>| {
        let windows = Tumbling::of(Duration::from_micros(10));
        records.key_by(|record: &u64| *record).window(windows).count("w").sink("out", drain());
    }))
}

/// Counts by key in sessions that end after ten microseconds.
fn sessions() -> Plane {
    at_most_once(Plane::of(true, |records: Stream<u64>| {
        let sessions = Session::gap(Duration::from_micros(10));
        records.key_by(|record: &u64| *record).window(sessions).count("w").sink("out", drain());
    }))
}

/// Gives a window of ten microseconds for each record, by a timer.
#[derive(Clone)]
struct Alarm;

impl Process for Alarm {
    type Key = u64;
    type In = u64;
    type Out = (u64, Window, u64);
    type Side = ();

    fn open(&mut self, _: &mut States) {}

    fn on_record(&mut self, _: u64, cx: &mut ProcessContext<'_, Self::Out, ()>) {
        cx.set_event_timer(cx.at + Duration::from_micros(10));
    }

    fn on_event_timer(
        &mut self,
        end: EventTime,
        key: u64,
        cx: &mut ProcessContext<'_, Self::Out, ()>,
    ) {
        cx.emit((key, Window { start: end - Duration::from_micros(10), end }, 1));
    }
}

fn timers() -> Plane {
    at_most_once(Plane::of(true, |records: Stream<u64>| {
        records.key_by(|record: &u64| *record).process("w", Alarm).sink("out", drain());
    }))
}

/// The starts of the windows that have given a result.
fn starts(rig: &mut Rig) -> Vec<i64> {
    rig.settle();
    assert_eq!(rig.failed, None);
    let results = rig.records::<(u64, Window, u64)>(0);
    results.into_iter().map(|(_, (_, window, _))| window.start.0).collect()
}

#[test]
fn a_window_gives_its_result_once_although_its_state_goes_back() {
    let plane = windows();
    let mut rig = plane.task("w", 1);
    rig.batch::<u64>(0, &[(7, 1), (25, 1)]);
    rig.watermark(0, 12);
    assert_eq!(starts(&mut rig), [], "no epoch has claimed this time");
    rig.barrier(0, 1, None);
    rig.settle();
    rig.committed(1);
    assert_eq!(starts(&mut rig), [0], "it has now, and the result does not wait any longer");

    let mut again = plane.start("w", 1, restore(1, &[&rig]));
    again.watermark(0, 13);
    again.end();
    assert_eq!(starts(&mut again), [20], "the first window may have been written before");
}

#[test]
fn a_session_gives_its_result_once_although_its_state_goes_back() {
    let plane = sessions();
    let mut rig = plane.task("w", 1);
    rig.batch::<u64>(0, &[(7, 1), (40, 1)]);
    rig.watermark(0, 20);
    assert_eq!(starts(&mut rig), [], "no epoch has claimed this time");
    rig.barrier(0, 1, None);
    rig.settle();
    rig.committed(1);
    assert_eq!(starts(&mut rig), [7]);

    let mut again = plane.start("w", 1, restore(1, &[&rig]));
    again.end();
    assert_eq!(starts(&mut again), [40], "the first session may have been written before");
}

#[test]
fn a_task_that_takes_over_another_one_repeats_no_window_of_it() {
    takes_over(&windows(), 12);
    takes_over(&sessions(), 20);
    takes_over(&timers(), 20);
}

#[test]
fn nothing_is_repeated_from_a_state_in_lsm_either() {
    crate::large::always_in_lsm();
    a_window_gives_its_result_once_although_its_state_goes_back();
    a_task_that_takes_over_another_one_repeats_no_window_of_it();
    a_window_of_records_repeats_none_of_them();
    a_record_that_has_waited_for_its_value_is_not_repeated();
    a_record_that_may_have_had_a_partner_is_not_given_without_one();
    an_early_result_is_not_repeated_although_its_state_goes_back();
    a_timer_that_came_due_before_the_restart_changes_state_and_writes_nothing();
}

/// The first window of the second task is over at this time.
fn takes_over(plane: &Plane, over: i64) {
    let groups = plane.job.graph.key_groups;
    let task_of = |key: u64| task_of_group(key_group(u64::hash(&key, 0), groups), 2, groups);
    let keys = [0, 1].map(|task| (0..).find(|key| task_of(*key) == task).expect("it has keys"));
    // The event time of the second task is ahead of that of the first one.
    let [first, second] = [0, 1].map(|index| {
        let mut rig = plane.start_one_of("w", index, 2, 1, Restore::default());
        rig.batch::<u64>(0, &[(7, keys[index as usize])]);
        rig.watermark(0, if index == 0 { 8 } else { over });
        rig.barrier(0, 1, None);
        rig.settle();
        rig.committed(1);
        assert_eq!(starts(&mut rig).len(), index as usize, "only the second window is over");
        rig
    });
    let mut both = plane.start("w", 1, restore(1, &[&first, &second]));
    both.end();
    assert_eq!(both.failed, None);
    let results = both.records::<(u64, Window, u64)>(0);
    let given: Vec<u64> = results.into_iter().map(|(_, (key, ..))| key).collect();
    assert_eq!(given, [keys[0]]);
}

#[test]
fn a_window_of_records_repeats_none_of_them() {
    let plane = at_most_once(Plane::of(false, |records: Stream<u64>| {
        let keyed = records.key_by(|number: &u64| *number / 100);
        keyed.window(Records::of(2)).gather("w").sink("out", drain());
    }));
    let given = |rig: &mut Rig| -> Vec<Vec<u64>> {
        rig.settle();
        assert_eq!(rig.failed, None);
        let results = rig.records::<(u64, Window, Vec<u64>)>(0);
        results.into_iter().map(|(_, (_, _, numbers))| numbers).collect()
    };
    let mut rig = plane.task("w", 1);
    rig.batch::<u64>(0, &[(0, 1)]);
    rig.barrier(0, 1, None);
    rig.settle();
    rig.committed(1);
    rig.batch::<u64>(0, &[(0, 2)]);
    assert_eq!(given(&mut rig), [vec![1, 2]]);
    let mut again = plane.start("w", 1, restore(1, &[&rig]));
    again.batch::<u64>(0, &[(0, 3), (0, 4)]);
    assert_eq!(given(&mut again), [vec![3, 4]], "the first record may have been written before");

    let mut rig = plane.task("w", 1);
    rig.batch::<u64>(0, &[(0, 1)]);
    rig.stop(0, 1);
    rig.settle();
    let mut again = plane.start("w", 1, restore(1, &[&rig]));
    again.batch::<u64>(0, &[(0, 2)]);
    assert_eq!(given(&mut again), [vec![1, 2]], "a stop loses nothing");
}

#[test]
fn a_record_that_has_waited_for_its_value_is_not_repeated() {
    let plane = at_most_once(Plane::of(true, |records: Stream<u64>| {
        let keyed = records.key_by(|_: &u64| 0_u8).time_to_live(Duration::from_micros(10));
        keyed.distinct("w").sink("out", drain());
    }));
    for (stops, passed) in [(false, vec![]), (true, vec![(100, 1)])] {
        let mut rig = plane.task("w", 1);
        rig.batch::<u64>(0, &[(0, 0), (100, 1)]);
        if stops {
            rig.stop(0, 1);
        } else {
            rig.barrier(0, 1, None);
        }
        rig.settle();
        let mut again = plane.start("w", 1, restore(1, &[&rig]));
        again.end();
        assert_eq!(again.failed, None);
        assert_eq!(again.records::<u64>(0), passed);
    }
}

#[test]
fn a_record_that_may_have_had_a_partner_is_not_given_without_one() {
    let plane = at_most_once(joins::plane(Within::after(Duration::from_micros(10)), 1));
    let given = |rig: &mut Rig| -> Vec<(Option<u32>, Option<u32>)> {
        rig.settle();
        assert_eq!(rig.failed, None);
        let results = rig.records::<(Option<(u8, u32)>, Option<(u8, u32)>)>(0);
        let number = |record: Option<(u8, u32)>| record.map(|(_, number)| number);
        results.into_iter().map(|(_, (left, right))| (number(left), number(right))).collect()
    };
    let mut rig = plane.task("w", 1);
    rig.batch::<Both>(0, &[(7, Either::Left((1, 1)))]);
    rig.barrier(0, 1, None);
    rig.settle();
    rig.committed(1);
    rig.batch::<Both>(0, &[(9, Either::Right((1, 2)))]);
    assert_eq!(given(&mut rig), [(Some(1), Some(2))]);
    let mut again = plane.start("w", 1, restore(1, &[&rig]));
    again.batch::<Both>(0, &[(30, Either::Left((1, 3)))]);
    again.end();
    assert_eq!(given(&mut again), [(Some(3), None)], "the first one had a partner");

    let mut rig = plane.task("w", 1);
    rig.batch::<Both>(0, &[(7, Either::Left((1, 1)))]);
    rig.stop(0, 1);
    rig.settle();
    let mut again = plane.start("w", 1, restore(1, &[&rig]));
    again.end();
    assert_eq!(given(&mut again), [(Some(1), None)], "a stop loses nothing");
}

#[test]
fn a_table_is_loaded_only_after_the_results_that_wait_for_an_epoch() {
    let mut rig = windows().task("w", 1);
    rig.batch::<u64>(0, &[(7, 1)]);
    rig.watermark(0, 12);
    rig.item(0, Item::Loaded);
    rig.settle();
    let of_clock = |rig: &Rig| -> Vec<Item> {
        let items = rig.out.iter().map(|(_, item)| item);
        items.filter(|item| matches!(item, Item::Watermark(_) | Item::Loaded)).cloned().collect()
    };
    assert_eq!(of_clock(&rig), [], "its readers wait for the window");
    rig.barrier(0, 1, None);
    rig.settle();
    rig.committed(1);
    assert_eq!(starts(&mut rig), [0]);
    assert_eq!(of_clock(&rig), [Item::Watermark(EventTime(12)), Item::Loaded]);
}

#[test]
fn a_stop_loses_no_window() {
    let plane = windows();
    let mut rig = plane.task("w", 1);
    rig.batch::<u64>(0, &[(7, 1)]);
    rig.watermark(0, 12);
    rig.stop(0, 1);
    rig.settle();
    rig.committed(1);
    assert_eq!(starts(&mut rig), []);
    let mut again = plane.start("w", 1, restore(1, &[&rig]));
    again.end();
    assert_eq!(starts(&mut again), [0]);
}

#[test]
fn an_epoch_that_commits_behind_a_stop_lets_no_window_give_its_result_twice() {
    let plane = windows();
    let mut rig = plane.task("w", 1);
    rig.batch::<u64>(0, &[(7, 1)]);
    rig.watermark(0, 12);
    rig.barrier(0, 1, None);
    rig.stop(0, 2);
    rig.settle();
    rig.committed(1);
    assert_eq!(starts(&mut rig), [], "the last snapshot says that it has given none");
    let mut again = plane.start("w", 1, restore(2, &[&rig]));
    again.end();
    assert_eq!(starts(&mut again), [0]);
}

#[test]
fn an_early_result_is_not_repeated_although_its_state_goes_back() {
    let plane = at_most_once(early::timed());
    let mut rig = plane.task("w", 1);
    rig.batch::<(u8, u32)>(0, &[(7, (1, 0))]);
    rig.barrier(0, 1, None);
    rig.settle();
    rig.committed(1);
    rig.wall = WallTime(10);
    rig.settle();
    assert_eq!(early::results(&mut rig), [(1, 1, Firing::Early)]);
    let from = Restore { wall: WallTime(100), ..restore(1, &[&rig]) };
    let mut again = plane.start("w", 1, from);
    again.wall = WallTime(110);
    again.settle();
    assert_eq!(early::results(&mut again), []);
}

#[test]
fn a_timer_that_came_due_before_the_restart_changes_state_and_writes_nothing() {
    let plane = at_most_once(operators::plane());
    let mut rig = plane.task("sums", 1);
    // Two timers of the wall clock: see `Sums`.
    rig.batch::<u64>(0, &[(0, 1_000), (0, 9_000)]);
    rig.barrier(0, 1, None);
    rig.settle();
    rig.committed(1);
    let restore = Restore { wall: WallTime(5_000), ..restore(1, &[&rig]) };
    let mut again = plane.start("sums", 1, restore);
    assert_eq!(operators::out(&mut again), []);
    again.wall = WallTime(9_000);
    assert_eq!(operators::out(&mut again), [(9_000, 10_000)]);
}

/// A pipe that gives 1 and 2 at each start, and then a file with the numbers from 11 to 20.
struct PipeAndFile;

#[derive(Default)]
struct PipeAndFileReader {
    read: [u8; 2],
    part: usize,
    ended: u32,
}

impl SourceConnector for PipeAndFile {
    type Source = PipeAndFileReader;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(vec!["pipe".to_owned(), "file".to_owned()])
    }

    fn source(&self) -> PipeAndFileReader {
        PipeAndFileReader::default()
    }

    fn rewinds(&self) -> bool {
        false
    }
}

impl Source for PipeAndFileReader {
    type Out = u64;

    fn open(&mut self, partitions: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        self.read[1] = partitions[1].position.as_ref().map_or(0, |position| position[0]);
        Ok(())
    }

    fn is_read_once(&self, partition: u32) -> bool {
        partition == 0
    }

    fn advance(&mut self, _: &mut SourceContext<'_>) -> Result<Advance, String> {
        self.part = usize::from(self.read[0] == 2);
        if self.read[self.part] < [2, 10][self.part] {
            self.read[self.part] += 1;
            return Ok(Advance::Record);
        }
        self.ended += 1;
        Ok(if self.ended > 2 { Advance::End } else { Advance::PartitionEnd(self.ended - 1) })
    }

    fn current(&self) -> (Meta, u64) {
        let number = self.read[self.part] + [0, 10][self.part];
        (Meta { at: EventTime::MIN, partition: self.part as u32 }, number.into())
    }

    fn positions(&self) -> Vec<Partition> {
        let partition = |(number, name): (u32, &str)| Partition {
            name: name.to_owned(),
            position: Some(vec![self.read[number as usize]]),
            done: self.ended > number,
        };
        [(0, "pipe"), (1, "file")].map(partition).into()
    }
}

fn commit(rig: &mut Rig, epoch: u64) {
    rig.task.start_epoch(EpochStart { epoch: Epoch(epoch), base: None, stop: false });
    rig.settle();
    rig.committed(epoch);
    rig.now = rig.now + Duration::from_millis(10);
    rig.settle();
}

#[test]
fn a_pipe_beside_a_file_loses_nothing_and_the_file_repeats_nothing() {
    let mut app = App::new("plane", (), Settings::default());
    app.source("source", PipeAndFile).sink("out", drain());
    let job = app.finish().unwrap_or_else(|errors| panic!("{errors:?}"));
    let plane = at_most_once(Plane { job });
    let start = |epoch: u64, partitions: Vec<Partition>| {
        let restore = Restore { epoch, partitions, ..Restore::default() };
        plane.start("source", 0, restore)
    };
    let numbers = |rig: &mut Rig| -> Vec<u64> {
        rig.records::<u64>(0).into_iter().map(|(_, number)| number).collect()
    };
    let new = |name: &str| Partition { name: name.to_owned(), position: None, done: false };
    let mut rig = start(0, vec![new("pipe"), new("file")]);
    assert_eq!(numbers(&mut rig), [1, 2], "no epoch has claimed the file");
    commit(&mut rig, 1);
    assert_eq!(numbers(&mut rig), (11..=20).collect::<Vec<_>>());
    assert!(rig.finished.is_none(), "no epoch says that all has been read");

    let mut again = start(1, rig.snapshots[&1].partitions.clone());
    assert_eq!(numbers(&mut again), [1, 2], "the file may have been read before");
    assert!(again.notices[0].contains("has skipped 10 records"), "{:?}", again.notices);
    commit(&mut again, 2);
    assert!(again.finished.is_some());
}

#[test]
fn a_source_that_waits_for_an_epoch_rests_and_goes_on_with_its_commit() {
    let mut app = App::new("plane", (), Settings::default());
    app.source("source", PipeAndFile).sink("out", drain());
    let job = app.finish().unwrap_or_else(|errors| panic!("{errors:?}"));
    let new = |name: &str| Partition { name: name.to_owned(), position: None, done: false };
    let restore = Restore { partitions: ["pipe", "file"].map(new).into(), ..Restore::default() };
    let mut rig = at_most_once(Plane { job }).start("source", 0, restore);
    assert_eq!(rig.records::<u64>(0).len(), 2, "no epoch has claimed the file");
    // The second epoch says that all has been read. No time passes before the source continues.
    for (epoch, records) in [(1, 10), (2, 0)] {
        let turns = rig.turns_in(seconds(10));
        assert!(turns < 30, "{turns} turns before epoch {epoch}");
        rig.task.start_epoch(EpochStart { epoch: Epoch(epoch), base: None, stop: false });
        rig.settle();
        assert_eq!(rig.records::<u64>(0), [], "epoch {epoch} has not committed");
        assert!(rig.finished.is_none());
        rig.committed(epoch);
        rig.settle();
        assert_eq!(rig.records::<u64>(0).len(), records);
    }
    assert!(rig.finished.is_some());
}

#[test]
fn a_source_that_waits_for_an_epoch_is_not_silent() {
    let mut app = App::new("plane", (), Settings::default());
    let watermarks = Watermarks::monotonic().idle_after(seconds(1));
    app.source("source", PipeAndFile).watermarks(watermarks).sink("out", drain());
    let job = app.finish().unwrap_or_else(|errors| panic!("{errors:?}"));
    let partitions = ["pipe", "file"].map(|name| Partition {
        name: name.to_owned(),
        position: None,
        done: false,
    });
    let restore = Restore { partitions: partitions.into(), ..Restore::default() };
    let mut rig = at_most_once(Plane { job }).start("source", 0, restore);
    for _ in 0..400 {
        rig.now = rig.now + Duration::from_millis(5);
        rig.settle();
        assert!(!rig.is_idle(), "the file has more");
    }
}
