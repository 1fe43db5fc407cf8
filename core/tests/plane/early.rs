//! Early results of windows, and which result is which.

use gear_core::api::Firing::{self, Early, Last, Late};
use gear_core::dataplane::flow::operators::window::Window;
use gear_core::dataplane::task::StepOutcome;
use gear_core::dsl::{Session, Stream, Tumbling};
use gear_core::time::{Duration, Time, WallTime};

use crate::rig::{Plane, Restore, Rig, drain, restore};

/// A record: its key, and a number that nothing depends on.
type Event = (u8, u32);

const fn micros(micros: u64) -> Duration {
    Duration::from_micros(micros)
}

fn windows() -> Tumbling {
    Tumbling::of(micros(100)).allowed_lateness(micros(50))
}

/// Counts of windows that are shown every ten microseconds of the machine's clock.
pub(crate) fn timed() -> Plane {
    Plane::of(true, |events: Stream<Event>| {
        let counts = events.key_by(|event| event.0).window(windows()).count("w");
        let counts = counts.early_every(micros(10));
        counts.late().sink("late", drain());
        counts.sink("out", drain());
    })
}

/// The results: key, count, and which one it is.
pub(crate) fn results(rig: &mut Rig) -> Vec<(u8, u64, Firing)> {
    assert_eq!(rig.failed, None);
    let mut results = Vec::new();
    for (at, (key, window, count, firing)) in rig.records::<(u8, Window, u64, Firing)>(0) {
        assert_eq!(at, window.end.0 - 1, "early results are in the window behind, too");
        results.push((key, count, firing));
    }
    results.sort_unstable();
    results
}

#[test]
fn what_has_changed_is_shown_at_each_multiple_of_the_span() {
    let mut rig = timed().task("w", 1);
    rig.batch::<Event>(0, &[(1, (1, 0)), (2, (1, 0)), (3, (2, 0))]);
    rig.settle();
    assert_eq!(results(&mut rig), []);
    assert_eq!(rig.turn(), StepOutcome::Waits(Some(Time(10_000))));
    rig.wall = WallTime(10);
    rig.settle();
    assert_eq!(results(&mut rig), [(1, 2, Early), (2, 1, Early)]);
    rig.wall = WallTime(20);
    rig.settle();
    assert_eq!(results(&mut rig), [], "nothing has changed");
    rig.batch::<Event>(0, &[(4, (1, 0))]);
    rig.watermark(0, 100);
    rig.settle();
    assert_eq!(results(&mut rig), [(1, 3, Last), (2, 1, Last)]);
    rig.wall = WallTime(30);
    rig.batch::<Event>(0, &[(5, (1, 0)), (6, (3, 0)), (7, (3, 0))]);
    rig.settle();
    assert_eq!(results(&mut rig), [(1, 4, Late), (3, 1, Last), (3, 2, Late)]);
    rig.watermark(0, 150);
    rig.batch::<Event>(0, &[(8, (1, 9))]);
    rig.end();
    assert_eq!(results(&mut rig), []);
    assert_eq!(rig.records::<Event>(1), [(8, (1, 9))]);
}

#[test]
fn after_a_restart_only_what_was_not_shown_is_shown_at_once() {
    let plane = timed();
    let mut rig = plane.task("w", 1);
    rig.batch::<Event>(0, &[(1, (1, 0)), (2, (2, 0))]);
    rig.settle();
    rig.wall = WallTime(10);
    rig.settle();
    assert_eq!(results(&mut rig), [(1, 1, Early), (2, 1, Early)]);
    rig.batch::<Event>(0, &[(3, (2, 0))]);
    rig.barrier(0, 1, None);
    rig.settle();
    let from = Restore { wall: WallTime(1_234), ..restore(1, &[&rig]) };
    let mut rig = plane.start("w", 1, from);
    assert_eq!(results(&mut rig), [(2, 2, Early)], "and not once for each multiple since");
    rig.batch::<Event>(0, &[(4, (1, 0))]);
    rig.wall = WallTime(1_239);
    rig.settle();
    assert_eq!(results(&mut rig), []);
    rig.wall = WallTime(1_240);
    rig.settle();
    assert_eq!(results(&mut rig), [(1, 2, Early)]);
    rig.end();
    assert_eq!(results(&mut rig), [(1, 2, Last), (2, 2, Last)]);
}

#[test]
fn a_number_of_records_or_a_condition_shows_a_value() {
    let plane = Plane::of(true, |events: Stream<Event>| {
        let events = events.fork();
        let keyed = || events.clone().key_by(|event| event.0).window(windows());
        keyed().count("three").early_records(3).sink("a", drain());
        keyed().count("half").early_when(|count| *count >= 4).sink("b", drain());
        let both = keyed().count("both").early_records(3).early_when(|count| *count == 4);
        both.sink("c", drain());
        let different = keyed().distinct_count("different", |event| event.1);
        different.early_when(|count| *count == 2).sink("d", drain());
    });
    let run = |uid: &str| {
        let mut rig = plane.task(uid, 1);
        rig.batch::<Event>(
            0,
            &[1, 1, 2, 2, 3, 3, 4].map(|number| (i64::from(number), (1, number))),
        );
        rig.end();
        results(&mut rig).into_iter().map(|(_, count, firing)| (count, firing)).collect::<Vec<_>>()
    };
    assert_eq!(run("three"), [(3, Early), (6, Early), (7, Last)]);
    assert_eq!(run("half"), [(4, Early), (7, Last)], "it holds from there on");
    assert_eq!(run("both"), [(3, Early), (4, Early), (7, Early), (7, Last)]);
    assert_eq!(run("different"), [(2, Early), (4, Last)]);
}

#[test]
fn a_condition_that_panics_undoes_its_record() {
    let plane = Plane::of(true, |events: Stream<Event>| {
        let counts = events.key_by(|event| event.0).window(windows()).count("w");
        let counts = counts.early_when(|count| {
            assert!(*count != 2, "two");
            false
        });
        counts.sink("out", drain());
    });
    let mut rig = plane.task("w", 1);
    rig.batch::<Event>(0, &[(1, (1, 0)), (2, (1, 0)), (3, (2, 0))]);
    rig.end();
    assert_eq!(rig.all_quarantined().len(), 1);
    assert_eq!(results(&mut rig), [(1, 1, Last), (2, 1, Last)]);
}

#[test]
fn a_condition_that_panics_begins_no_session() {
    let plane = Plane::of(true, |events: Stream<Event>| {
        let sessions = events.key_by(|event| event.0).window(Session::gap(micros(10)));
        let numbers = sessions.fold(
            "w",
            0_u64,
            |sum, event| *sum += u64::from(event.1),
            |sum, later| *sum += later,
        );
        let numbers = numbers.early_when(|sum| {
            assert!(*sum != 7, "seven");
            false
        });
        numbers.sink("out", drain());
    });
    let mut rig = plane.task("w", 1);
    // The key has a session already, so its row stays when the second record is refused.
    rig.batch::<Event>(0, &[(0, (1, 1)), (30, (1, 7)), (60, (1, 2))]);
    rig.end();
    assert_eq!(rig.all_quarantined().len(), 1);
    assert_eq!(results(&mut rig), [(1, 1, Last), (1, 2, Last)]);
}

#[test]
fn a_session_that_goes_on_after_its_result_corrects_it() {
    let plane = Plane::of(true, |events: Stream<Event>| {
        let sessions = Session::gap(micros(10)).allowed_lateness(micros(100));
        let counts = events.key_by(|event| event.0).window(sessions).count("w");
        counts.early_records(2).early_every(micros(10)).sink("out", drain());
    });
    let mut rig = plane.task("w", 1);
    rig.batch::<Event>(0, &[(0, (1, 0)), (5, (1, 0)), (30, (1, 0))]);
    rig.settle();
    assert_eq!(results(&mut rig), [(1, 2, Early)]);
    rig.wall = WallTime(10);
    rig.settle();
    assert_eq!(results(&mut rig), [(1, 1, Early)], "the other session");
    rig.watermark(0, 15);
    rig.settle();
    assert_eq!(results(&mut rig), [(1, 2, Last)]);
    // It comes between the sessions, and makes them one.
    rig.batch::<Event>(0, &[(12, (1, 0)), (21, (1, 0))]);
    rig.settle();
    assert_eq!(results(&mut rig), [(1, 5, Early)]);
    rig.watermark(0, 40);
    rig.settle();
    assert_eq!(results(&mut rig), [(1, 5, Late)]);
}
