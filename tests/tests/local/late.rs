//! Input that ends gives the results of a batch run or fails, and late records are kept.

use gear_core::api::record::Meta;
use gear_core::api::source::{Advance, Partition, Source, SourceConnector, SourceContext};
use gear_core::api::{Files, IoError};
use gear_core::time::Time;
use gear_node::BadRecord;
use gear_node::prelude::*;
use gear_node::testing::{self, Harness, Input, QuarantineCause};

fn at(second: i64) -> EventTime {
    EventTime::from_seconds(1_500_000_000 + second)
}

fn count_minutes(seconds: Stream<i64, impl Flow<Out = i64>>) {
    seconds
        .key_by(|_| ())
        .window(Tumbling::of(minutes(1)))
        .count("per-minute")
        .map("count", |((), _, count)| count)
        .sink("out", files::lines_sink::<u64>("out"));
}

/// A bounded source of the seconds of four minutes. Second 0 comes after two of them, and not
/// before the test's clock has moved by a second.
#[derive(Clone, Copy, Default)]
struct Straggling {
    read: u8,
}

const BEFORE_STRAGGLER: u8 = 119;

impl SourceConnector for Straggling {
    type Source = Self;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(vec!["export".into()])
    }

    fn source(&self) -> Self {
        *self
    }

    fn is_bounded(&self) -> bool {
        true
    }
}

impl Source for Straggling {
    type Out = i64;

    fn open(&mut self, partitions: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        self.read = partitions[0].position.as_ref().map_or(0, |position| position[0]);
        Ok(())
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        let later = Time::ZERO + seconds(1);
        Ok(match self.read {
            BEFORE_STRAGGLER if cx.now < later => Advance::Wait(later),
            240 => Advance::End,
            _ => {
                self.read += 1;
                Advance::Record
            }
        })
    }

    fn current(&self) -> (Meta, i64) {
        let second = match self.read {
            ..=BEFORE_STRAGGLER => self.read,
            120 => 0,
            _ => self.read - 1,
        };
        (Meta::at(at(second.into())), second.into())
    }

    fn positions(&self) -> Vec<Partition> {
        vec![Partition { position: Some(vec![self.read]), ..Partition::new("export") }]
    }
}

fn backfill() -> Harness {
    let setup = Harness::setup(|app| {
        let seconds = app.source("seconds", Straggling::default());
        count_minutes(seconds.watermarks(Watermarks::monotonic()));
        Ok(())
    });
    let mut job = setup.output("out").start().expect("it starts");
    job.run();
    assert_eq!(job.clock("per-minute"), at(119), "the first minute is over");
    job
}

#[test]
fn a_straggler_before_the_first_commit_starts_a_second_pass() {
    let mut job = backfill();
    job.advance(seconds(1));
    assert!(job.is_finished() && job.quarantined().is_empty());
    assert_eq!(job.output::<u64>("out"), [60; 4]);
    assert_eq!(job.notices().iter().filter(|it| it.text.contains("input again")).count(), 1);
}

#[test]
fn a_straggler_after_a_commit_fails_the_job_before_the_next_one() {
    let mut job = backfill();
    job.epoch();
    let advance = std::panic::AssertUnwindSafe(|| job.advance(seconds(1)));
    assert!(std::panic::catch_unwind(advance).is_err());
    let error = job.try_run().expect_err("it has failed").to_string();
    let window = "from 2017-07-14T02:40:00Z to 2017-07-14T02:41:00Z";
    for part in ["`per-minute`", window, "from `export`", "--fresh --in-any-order", "--keep-late"] {
        assert!(error.contains(part), "{part}: {error}");
    }
    assert_eq!(job.output::<u64>("out"), [59]);
}

/// Counts the records of each minute with a timer.
#[derive(Clone, Default)]
struct Minutes {
    count: ValueState<u64>,
}

impl Process for Minutes {
    type Key = i64;
    type In = i64;
    type Out = u64;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.count = states.value("count");
    }

    fn on_record(&mut self, second: i64, cx: &mut ProcessContext<'_, u64, ()>) {
        cx.set(self.count, &(cx.get(self.count).unwrap_or(0) + 1));
        cx.set_event_timer(at(second / 60 * 60 + 60));
    }

    fn on_event_timer(&mut self, _: EventTime, _: i64, cx: &mut ProcessContext<'_, u64, ()>) {
        cx.emit(cx.get(self.count).unwrap_or(0));
        cx.set(self.count, &0);
    }
}

#[test]
#[should_panic(expected = "the results of `minutes` would be incomplete, because a record of")]
fn a_straggler_behind_the_timers_of_a_process_fails_a_job_that_has_committed() {
    let setup = Harness::setup(|app| {
        app.source("seconds", Straggling::default())
            .watermarks(Watermarks::monotonic())
            .key_by(|second| second / 60)
            .process("minutes", Minutes::default())
            .sink("out", blackhole::sink());
        Ok(())
    });
    let mut job = setup.start().expect("it starts");
    job.epoch();
    job.advance(seconds(1));
}

#[test]
fn a_live_job_stops_when_it_has_refused_most_records_for_a_minute() {
    let seconds_until_failure = |policy: Option<BadRecord>, bad_of_ten: i64| {
        let input = Input::<i64>::new();
        let setup = Harness::setup(|app| {
            app.source("in", generate::from_fn(0, 1, |_| 0_i64))
                .parse("parse", |number| u8::try_from(*number))
                .sink("out", blackhole::sink());
            Ok(())
        });
        let setup = policy.into_iter().fold(setup, |setup, it| setup.on_bad_record(it));
        let mut job = setup.pushed_input("in", &input).start().expect("it starts");
        let failed = (0..100).find(|_| {
            (0..10_i64).for_each(|number| input.push(number - bad_of_ten, at(0)));
            let epoch = std::panic::AssertUnwindSafe(|| job.epoch());
            std::panic::catch_unwind(epoch).is_err()
        });
        assert_ne!(job.quarantined(), []);
        failed.map(|second| (second, job.try_run().expect_err("it has failed").to_string()))
    };
    let (second, error) = seconds_until_failure(None, 6).expect("it fails");
    assert!((60..70).contains(&second), "{second}");
    assert!(error.contains("has refused most of its records for a minute"), "{error}");
    assert_eq!(seconds_until_failure(None, 5), None);
    assert_eq!(seconds_until_failure(Some(BadRecord::Keep), 10), None);
}

#[test]
fn a_late_record_of_a_live_source_is_in_the_quarantine_once() {
    let input = Input::new();
    let setup = Harness::setup({
        let input = input.clone();
        move |app| {
            let seconds = app.source("seconds", testing::input::<i64>(&input));
            count_minutes(seconds.watermarks(input.watermarks()));
            Ok(())
        }
    });
    let mut job = setup.output("out").start().expect("it starts");
    input.push(1, at(1));
    input.watermark(at(60));
    job.epoch();
    input.push(2, at(2));
    job.run();
    job.crash_and_restore();
    job.epoch();
    let kept = job.quarantined().into_iter().map(|it| (it.operator, it.at, it.cause));
    assert_eq!(Vec::from_iter(kept), [("per-minute".into(), at(2), QuarantineCause::Late)]);
    assert_eq!(job.output::<u64>("out"), [1]);
    let warning = &job.notices().last().expect("it warns").text;
    assert!(warning.contains("late records of this operator, 1 so far"), "{warning}");
}

#[test]
fn a_live_job_is_refused_whose_corrections_would_be_late_for_the_next_window() {
    let start = |lateness: u64, keeps_last: bool| {
        Harness::new(move |app| {
            let input = Input::new();
            let source = app.source("in", testing::input::<i64>(&input));
            let windows = Tumbling::of(seconds(10)).allowed_lateness(seconds(30));
            let counts = source.watermarks(input.watermarks()).key_by(|_| ()).window(windows);
            let counts = match keeps_last {
                true => counts
                    .count("counts")
                    .firings()
                    .filter_map("last", |(.., count, firing)| {
                        (firing == Firing::Last).then_some(count)
                    })
                    .fork(),
                false => counts.count("counts").map("count", |(.., count)| count).fork(),
            };
            let windows = Tumbling::of(minutes(1)).allowed_lateness(seconds(lateness));
            let results = counts.key_by(|_| ()).append_only();
            results.window(windows).count("next").sink("out", blackhole::sink());
            Ok(())
        })
    };
    let error = start(29, false).err().expect("it is refused").to_string();
    assert!(error.contains("the corrections of `counts` would be late for `next`"), "{error}");
    assert!(start(30, false).is_ok() && start(0, true).is_ok());
}

#[test]
fn corrections_are_also_late_behind_keyed_state_and_for_records_in_order() {
    let start = |reads_late: bool| {
        Harness::new(move |app| {
            let input = Input::new();
            let sorted = app
                .source("in", testing::input::<i64>(&input))
                .watermarks(input.watermarks())
                .key_by(|_| ())
                .window(Tumbling::of(seconds(10)).allowed_lateness(seconds(30)))
                .count("counts")
                .key_by(|(.., count)| *count)
                .distinct("new")
                .key_by(|_| ())
                .in_order("sorted");
            if reads_late {
                sorted.late().sink("late", blackhole::sink());
            }
            sorted.sink("out", blackhole::sink());
            Ok(())
        })
    };
    let error = start(false).err().expect("it is refused").to_string();
    assert!(error.contains("the corrections of `counts` would be late for `sorted`"), "{error}");
    assert!(start(true).is_ok());
}

#[test]
#[should_panic(expected = "the results of `first` would be incomplete")]
fn a_straggler_whose_key_may_have_been_forgotten_fails_a_job_that_has_committed() {
    let setup = Harness::setup(|app| {
        app.source("seconds", Straggling::default())
            .watermarks(Watermarks::monotonic())
            .key_by(|second| *second)
            .time_to_live(seconds(10))
            .distinct("first")
            .sink("out", blackhole::sink());
        Ok(())
    });
    let mut job = setup.start().expect("it starts");
    job.epoch();
    job.advance(seconds(1));
}

#[test]
fn a_table_that_ends_is_read_in_any_order_for_a_stream_that_goes_on() {
    let input = Input::new();
    let setup = Harness::setup({
        let input = input.clone();
        move |app| {
            let rows = app.source("rows", Straggling::default());
            app.source("in", testing::input::<i64>(&input))
                .watermarks(input.watermarks())
                .key_by(|_| ())
                .join(rows.watermarks(Watermarks::monotonic()).key_by(|_| ()), AsOf::event_time())
                .inner("pairs")
                .sink("out", blackhole::sink());
            Ok(())
        }
    });
    let mut job = setup.output("out").start().expect("it starts");
    input.push(7, at(5));
    input.watermark(at(60));
    job.epoch();
    assert_eq!(job.output::<(i64, i64)>("out"), [], "an earlier row may still come");
    job.advance(seconds(1));
    job.epoch();
    assert_eq!((job.output::<(i64, i64)>("out"), job.quarantined()), (vec![(7, 5)], vec![]));
}
