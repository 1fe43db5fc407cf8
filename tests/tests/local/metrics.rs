//! Counters, gauges and histograms that the functions of a job record.

use gear_node::prelude::*;
use gear_node::testing::{self, Harness, Input, Output};
use gear_tests::process::Room;

const HOSTILE: &str = env!("CARGO_BIN_EXE_job_hostile");

#[derive(Clone)]
struct Alarm;

impl Process for Alarm {
    type Key = u64;
    type In = u64;
    type Out = u64;
    type Side = ();

    fn open(&mut self, _: &mut States) {
        counter("opened").inc();
    }

    fn on_record(&mut self, number: u64, cx: &mut ProcessContext<'_, u64, ()>) {
        cx.set_wall_timer(cx.wall + seconds(1));
        cx.emit(number);
    }

    fn on_wall_timer(&mut self, _: WallTime, key: u64, _: &mut ProcessContext<'_, u64, ()>) {
        counter("alarms").label("key", key).inc();
    }
}

fn everywhere(input: &Input<u64>) -> Harness {
    let input = input.clone();
    let job = move |app: &mut App| {
        counter("described").inc();
        app.source("in", testing::input(&input))
            .inspect("read", |number| gauge("last").set(number))
            .set_parallelism(1)
            .key_by(|number| number % 4)
            .process("alarm", Alarm)
            .ask("waits", async |number: u64| {
                tokio::task::yield_now().await;
                histogram("asked").buckets(&[3.0]).observe(number);
                Ok::<_, String>(number)
            })
            .ask_blocking("blocks", |number: u64| {
                counter("blocked").add(number);
                Ok::<_, String>(number)
            })
            .sink("out", blackhole::sink::<u64>());
        Ok(())
    };
    Harness::setup(job).parallelism(2).start().expect("the job is valid")
}

#[test]
fn every_function_of_a_job_records_to_its_own_job() {
    let (input, others) = (Input::new(), Input::new());
    let (mut job, mut other) = (everywhere(&input), everywhere(&others));
    (0..10).for_each(|number| input.push(number, EventTime::MIN));
    others.push(100, EventTime::MIN);
    job.run();
    other.run();
    job.advance(seconds(2));
    let metrics = job.metrics();
    let counts = ["opened", "alarms", "blocked"].map(|name| metrics.counter(name));
    assert_eq!(counts, [2, 4, 45]);
    assert!(metrics.all().iter().all(|series| series.name != "described"));
    assert_eq!(metrics.label("key", 3).counter("alarms"), 1);
    assert_eq!(metrics.gauge("last"), Some(9.0));
    assert_eq!(metrics.histogram("asked").counts, [(3.0, 4), (f64::INFINITY, 6)]);
    assert_eq!(other.metrics().counter("blocked"), 100);

    job.epoch();
    job.crash_and_restore();
    assert_eq!(job.metrics().counter("blocked"), 0, "a metric is not state");
}

#[test]
fn too_many_series_give_one_warning_and_lose_no_record() {
    let (input, output) = (Input::new(), Output::new());
    let mut job = Harness::new({
        let (input, output) = (input.clone(), output.clone());
        move |app| {
            app.source("in", testing::input::<u64>(&input))
                .inspect("count", |user| counter("clicks").label("user", user).inc())
                .sink("out", testing::output(&output));
            Ok(())
        }
    })
    .unwrap();
    (0..3_000).for_each(|user| input.push(user, EventTime::MIN));
    job.run();
    assert_eq!((output.take().len(), job.metrics().all().len()), (3_000, 2_000));
    let texts = job.notices().iter().map(|notice| notice.text.as_str());
    let warnings: Vec<&str> = texts.filter(|text| text.contains("metric")).collect();
    let expected = "in: a value of the metric `clicks` is left out: the task has reached its limit \
                    of 2000 series";
    assert!(matches!(warnings[..], [only] if only.starts_with(expected)), "{warnings:?}");
}

#[test]
fn the_samples_with_which_a_source_begins_are_not_counted() {
    let job = |app: &mut App| {
        app.source("times", files::source(["in.txt"]))
            .parse("parse", |line| {
                counter("lines").inc();
                line.parse::<i64>()
            })
            .timed("time", Watermarks::monotonic(), |second| EventTime::from_seconds(*second))
            .sink("out", blackhole::sink::<i64>());
        Ok(())
    };
    let lines: String = (1_700_000_000..1_700_000_100).map(|it| format!("{it}\n")).collect();
    let mut job = Harness::setup(job).file("in.txt", lines).start().unwrap();
    job.run();
    assert!(job.is_finished());
    assert_eq!(job.metrics().counter("lines"), 100);
}

#[test]
fn a_job_that_ends_prints_its_metrics() {
    let ended =
        Room::new(HOSTILE).run(&["--case", "metrics", "--count", "30", "--parallelism", "2"]);
    ended.ok().says(&["metric numbers rest=2: 10", "metric number-size: count 30, mean 14.500"]);
}
