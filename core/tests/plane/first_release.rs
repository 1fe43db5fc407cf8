//! A job as authors wrote it for the first release. It has to compile, also where it names types.

use gear_core::api::Ref;
use gear_core::clock::Watermarks;
use gear_core::dsl::{App, Flow, Settings, Sliding, Stream, Tumbling};
use gear_core::flow::operators::window::{Window, Windows};
use gear_core::time::{Duration, EventTime};

use crate::rig::{drain, nothing};

const SECOND: Duration = Duration::from_secs(1);

fn counts(
    name: &str,
    numbers: Stream<u64>,
    windows: impl Into<Windows>,
) -> Stream<u64, impl Flow<Out = u64>> {
    let counts = numbers.key_by(|number| *number).window(windows).count(name);
    counts.map(&format!("{name}-only"), |(_, _, count): (u64, Window, u64)| count)
}

#[test]
fn the_types_of_a_call_can_be_named() {
    let mut app = App::new("named", (), Settings::default());
    let pairs = app
        .source("words", nothing::<Ref<str>>())
        .try_map::<(Ref<str>, u64), String, _>("parse", |word| Ok((*word, 7)))
        .filter::<_>("long", |(word, _)| word.len() > 3)
        .event_time::<_>("time", |(_, number)| EventTime(*number as i64))
        .watermarks(Watermarks::monotonic())
        .fork();
    pairs
        .clone()
        .key_by_ref::<str, _>(|pair| pair.0)
        .fold::<u64, _>("sums", 0, |sum, (_, number)| *sum += number)
        .updates()
        .map::<u64, _>("sum", |(_, sum)| sum)
        .sink::<_>("sums-out", drain());
    let numbers = pairs.flat_map::<u64, _>("numbers", |(_, number), out| out.push(number)).fork();
    let (low, high) = numbers.clone().branch::<_>("low", |number| *number < 5);
    low.union::<_>("all", high.filter_map::<u64, _>("next", |number| number.checked_add(1)))
        .partition_by::<_>("own", |number, tasks| *number as usize % tasks)
        .sink::<_>("all-out", drain());
    numbers
        .clone()
        .key_by::<u64, _>(|number| number % 3)
        .window(Tumbling::of(SECOND).allowed_lateness(SECOND))
        .reduce::<_>("highest", |one, other| one.max(other))
        .sink::<_>("highest-out", drain::<(u64, Window, u64)>());
    numbers
        .clone()
        .key_by::<u64, _>(|number| number % 5)
        .time_to_live(SECOND)
        .fold::<u64, _>("last", 0, |last, number| *last = number)
        .sink::<_>("last-out", drain());
    counts("few", numbers.clone(), Tumbling::of(SECOND)).sink("few-out", drain());
    counts("many", numbers, Sliding::of(SECOND * 2, SECOND)).sink("many-out", drain());
    assert_eq!(app.finish().err(), None);
}
