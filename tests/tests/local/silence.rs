//! Pauses of the input, and files that appear, delay results and change none.

use gear_node::prelude::*;
use gear_node::testing::{self, Harness, Input};

/// A second and a key.
type Event = (i64, u64);

fn at(second: i64) -> EventTime {
    EventTime::from_seconds(1_500_000_000 + second)
}

/// Counts the events of each key in ten seconds, and then adds these counts up.
fn totals(events: Stream<Event, impl Flow<Out = Event>>, sink: &str) {
    events
        .key_by(|(_, key)| *key)
        .window(Tumbling::of(seconds(10)))
        .count(&format!("{sink}-keys"))
        .key_by(|_| ())
        .window(Tumbling::of(seconds(10)))
        .fold(&format!("{sink}-all"), 0, |sum: &mut u64, (_, _, count)| *sum += count)
        .map(&format!("{sink}-total"), |((), _, sum)| sum)
        .sink(sink, files::lines_sink::<u64>(sink));
}

/// A job that follows the folder `in`, which has these empty files.
fn following(watermarks: Watermarks, files: &[&str], parallelism: u32) -> Harness {
    let setup = Harness::setup(move |app| {
        let events = app.source("events", json::source::<Event>(["in"]).follow());
        totals(events.timed("time", watermarks.clone(), |event| at(event.0)), "out");
        Ok(())
    });
    let setup = setup.parallelism(parallelism).output("out");
    files.iter().fold(setup, |setup, path| setup.file(path, "")).start().expect("it starts")
}

fn append(job: &mut Harness, path: &str, second: i64, keys: std::ops::Range<u64>) {
    keys.for_each(|key| job.disk().append(path, format!("[{second},{key}]\n").as_bytes()));
}

fn committed(job: &mut Harness) -> Vec<u64> {
    job.epoch();
    job.output("out")
}

fn idle() -> Watermarks {
    Watermarks::monotonic().idle_after(seconds(1))
}

#[test]
fn the_results_of_a_window_are_not_late_for_the_next_one_after_a_pause() {
    for parallelism in [1, 4] {
        let mut job = following(idle(), &["in/a"], parallelism);
        for second in (5..100).step_by(10) {
            append(&mut job, "in/a", second, 0..4);
            (0..3).for_each(|_| job.advance(seconds(1)));
        }
        assert_eq!(committed(&mut job), [4; 9]);
    }
}

#[test]
fn an_idle_file_is_read_before_the_watermark_passes_it() {
    for parallelism in [1, 3] {
        let mut job = following(idle(), &["in/a", "in/b"], parallelism);
        for round in 0..8 {
            let [first, second] = if round % 2 == 0 { ["in/a", "in/b"] } else { ["in/b", "in/a"] };
            // The two files are looked at in turn, at times that move against the writer's.
            (0..20 + round).for_each(|_| job.advance(millis(170)));
            append(&mut job, first, 20 * round + 5, 0..1);
            append(&mut job, second, 20 * round + 15, 0..1);
        }
        (0..3).for_each(|_| job.advance(seconds(1)));
        assert_eq!(committed(&mut job), [1; 15]);
    }
}

#[test]
fn a_new_file_is_found_before_the_watermark_passes_its_records() {
    for parallelism in [1, 3] {
        let mut job = following(Watermarks::monotonic(), &["in/old"], parallelism);
        append(&mut job, "in/old", 5, 0..1);
        // The folder has just been listed, and the old file is read much sooner than the next list.
        job.advance(seconds(1));
        append(&mut job, "in/new", 30, 0..2);
        append(&mut job, "in/old", 70, 0..3);
        (0..8).for_each(|_| job.advance(millis(250)));
        append(&mut job, "in/new", 70, 0..1);
        job.advance(seconds(1));
        assert_eq!(committed(&mut job), [1, 2]);
    }
}

#[test]
fn a_silent_source_does_not_go_with_one_that_only_shares_its_sink() {
    let (old, live) = (Input::<Event>::new(), Input::<Event>::new());
    let inputs = [("old", old.clone()), ("live", live.clone())];
    let setup = Harness::setup(move |app| {
        let [old, live] = inputs.clone().map(|(name, input)| {
            let events = app.source(name, testing::input(&input)).watermarks(idle());
            let windows = events.key_by(|_| ()).window(Tumbling::of(seconds(10)));
            windows.count(&format!("{name}-count")).fork()
        });
        let counts = old.union("both", live).map("count", |((), _, count)| count);
        counts.sink("out", files::lines_sink::<u64>("out"));
        Ok(())
    });
    let mut job = setup.output("out").start().expect("it starts");
    for second in [1, 2, 3, 15] {
        old.push((second, 0), at(second));
        for _ in 0..4 {
            live.push((0, 0), at(1_000));
            job.advance(millis(600));
        }
    }
    assert_eq!(committed(&mut job), [3]);
}

#[test]
fn the_last_windows_close_behind_a_table_that_never_ends() {
    let (events, rules) = (Input::<Event>::new(), Input::<(u64, Option<u64>)>::new());
    rules.push((1, Some(1)), at(0));
    (0..3).for_each(|key| events.push((5, key), at(5)));
    events.end();
    let setup = Harness::setup(move |app| {
        let rules = app.source("rules", testing::input(&rules));
        let events = app.source("events", testing::input(&events)).watermarks(idle());
        totals(events.with_table(rules).filter("known", |it, all| !all.contains_key(&it.1)), "out");
        Ok(())
    });
    let mut job = setup.parallelism(2).output("out").start().expect("it starts");
    assert_eq!(committed(&mut job), [2]);
}
