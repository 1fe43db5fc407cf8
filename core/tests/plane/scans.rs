//! States of a key that an author writes as a function.

use gear_core::api::Either;
use gear_core::clock::Watermarks;
use gear_core::dsl::{App, Settings, Stream};
use gear_core::time::Duration;

use crate::rig::{Plane, drain, nothing, restore};

type Event = (u8, u32);

#[test]
fn a_scan_remembers_what_it_was_given_and_a_panic_changes_nothing() {
    let plane = Plane::of(true, |events: Stream<Event>| {
        let sums = events.key_by(|event| event.0).scan("s", 0_u32, |sum, event| {
            *sum += event.1;
            assert!(event.1 != 13, "a record that is refused");
            (*sum % 2 == 0).then_some((event.0, *sum))
        });
        sums.sink("out", drain());
    });
    let mut rig = plane.task("s", 1);
    rig.batch::<Event>(0, &[(1, (1, 2)), (2, (1, 13)), (3, (2, 5)), (4, (1, 4))]);
    rig.barrier(0, 1, None);
    rig.settle();
    assert_eq!(rig.records::<Event>(0), [(1, (1, 2)), (4, (1, 6))]);
    assert_eq!(rig.all_quarantined().len(), 1);
    let mut rig = plane.start("s", 1, restore(1, &[&rig]));
    rig.batch::<Event>(0, &[(5, (2, 1)), (6, (1, 1))]);
    rig.settle();
    assert_eq!(rig.records::<Event>(0), [(5, (2, 6))]);
}

#[test]
fn a_scan_with_a_time_to_live_begins_again_after_it() {
    let plane = Plane::of(true, |events: Stream<Event>| {
        let keyed = events.key_by(|event| event.0).time_to_live(Duration::from_micros(10));
        keyed
            .scan("s", 0_u32, |sum, event| {
                *sum += event.1;
                vec![(event.0, *sum)]
            })
            .sink("out", drain());
    });
    let mut rig = plane.task("s", 1);
    rig.batch::<Event>(0, &[(0, (1, 1)), (9, (1, 1)), (19, (1, 1)), (20, (1, 1))]);
    rig.end();
    let sums: Vec<_> = rig.records::<Event>(0).into_iter().map(|(_, event)| event.1).collect();
    assert_eq!(sums, [1, 2, 1, 2]);
}

#[test]
fn a_scan_of_two_streams_forgets_a_key_if_neither_has_a_record_of_it() {
    let mut app = App::new("plane", (), Settings::default());
    let mut keyed = |name: &str| {
        let source = app.source(name, nothing::<Event>()).watermarks(Watermarks::monotonic());
        source.key_by(|event: &Event| event.0)
    };
    let (left, right) = (keyed("left"), keyed("right"));
    let both = left.either(right).time_to_live(Duration::from_micros(10));
    let pairs = both.scan("s", 0_u32, |newest, event| match event {
        Either::Left((_, number)) => Some((number, *newest)),
        Either::Right((_, number)) => {
            *newest = number;
            None
        }
    });
    pairs.sink("out", drain());
    let mut rig = Plane { job: app.finish().expect("a job") }.task("s", 1);
    let left = |at: i64, number: u32| (at, Either::Left((1, number)));
    let events = [(0, Either::Right((1, 7))), left(9, 1), left(18, 2), left(28, 3)];
    rig.batch::<Either<Event, Event>>(0, &events);
    rig.end();
    assert_eq!(rig.records::<(u32, u32)>(0), [(9, (1, 7)), (18, (2, 7)), (28, (3, 0))]);
}

#[test]
fn the_highest_of_a_key_are_forgotten_after_its_time_to_live() {
    let plane = Plane::of(true, |events: Stream<Event>| {
        let keyed = events.key_by(|event| event.0).time_to_live(Duration::from_micros(10));
        keyed.top("t", 2, |event| event.1).sink("out", drain());
    });
    let mut rig = plane.task("t", 1);
    rig.batch::<Event>(0, &[(0, (1, 5)), (1, (1, 3)), (2, (1, 1)), (12, (1, 1))]);
    rig.end();
    assert_eq!(rig.records::<Event>(0), [(0, (1, 5)), (1, (1, 3)), (12, (1, 1))]);
}

#[test]
fn a_record_passes_if_it_is_one_of_the_highest_so_far() {
    let plane = Plane::of(false, |events: Stream<Event>| {
        events.key_by(|event| event.0).top("t", 2, |event| event.1).sink("out", drain());
    });
    let mut rig = plane.task("t", 1);
    let numbers = [5, 3, 4, 4, 1, 6, 5, 9];
    rig.batch::<Event>(0, &numbers.map(|number| (0, (1, number))));
    rig.end();
    let passed: Vec<_> = rig.records::<Event>(0).into_iter().map(|(_, event)| event.1).collect();
    assert_eq!(passed, [5, 3, 4, 6, 9]);
}

#[test]
fn different_values_are_counted_by_the_operators_that_there_are() {
    let plane = Plane::of(false, |events: Stream<Event>| {
        let counts = events.key_by(|event| event.0).distinct_count("c", |event| event.1 % 3);
        counts.updates().sink("out", drain());
    });
    let mut values = plane.task("c.values", 1);
    values.batch::<(u8, u32)>(0, &[(0, (1, 0)), (0, (1, 2)), (0, (1, 0)), (0, (2, 0))]);
    values.end();
    let pairs = values.records::<(u8, u32)>(0);
    assert_eq!(pairs.len(), 3);
    let mut counts = plane.task("c", 1);
    counts.batch(0, &pairs);
    counts.end();
    let counts: Vec<_> = counts.records::<(u8, u64)>(0).into_iter().map(|(_, it)| it).collect();
    assert_eq!(counts, [(1, 1), (1, 2), (2, 1)]);
}

#[test]
fn the_side_output_has_the_type_of_the_releases_and_no_late_record() {
    let plane = Plane::of(true, |events: Stream<Event>| {
        let keyed = || events.clone().key_by(|event| event.0);
        let expiring = || keyed().time_to_live(Duration::from_micros(10));
        macro_rules! check {
            ($name:literal: $stream:expr) => {
                let results = $stream;
                let side: Stream<()> = results.side();
                side.sink(concat!($name, "-side"), drain::<()>());
                let late: Stream<Event> = results.late();
                late.sink(concat!($name, "-late"), drain::<Event>());
                results.sink(concat!($name, "-out"), drain());
            };
        }
        check!("a": keyed().scan("a", 0_u8, |_, event| Some(event)));
        check!("b": keyed().top("b", 1, |event| event.1));
        check!("d": expiring().count("d"));
        check!("e": expiring().count("e").updates());
        check!("f": expiring().fold("f", 0_u32, |sum, event| *sum += event.1));
        check!("g": expiring().reduce("g", |first, _| first));
        check!("h": expiring().scan("h", 0_u8, |_, event| Some(event)));
        check!("i": expiring().top("i", 1, |event| event.1));
        check!("j": expiring().distinct("j"));
        check!("k": expiring().distinct_count("k", |event| event.1).updates());
        let both = keyed().either(keyed()).scan("l", 0_u8, |_, _| Some(1_u8));
        let side: Stream<()> = both.side();
        side.sink("l-side", drain::<()>());
        both.sink("l-out", drain());
    });
    let mut rig = plane.task("d", 1);
    rig.batch::<Event>(0, &[(100, (1, 1))]);
    rig.watermark(0, 100);
    rig.settle();
    rig.batch::<Event>(0, &[(5, (1, 2))]);
    rig.end();
    assert_eq!(rig.records::<Event>(1), [(5, (1, 2))]);
    assert_eq!(rig.records::<()>(2), []);
}
