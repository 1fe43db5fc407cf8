//! Event time that continues with the machine's clock.

use gear_core::clock::Watermarks;
use gear_core::dsl::{Stream, Tumbling};
use gear_core::flow::operators::window::Window;
use gear_core::limits::IDLE_AGAIN_AFTER;
use gear_core::message::Item;
use gear_core::time::{Duration, minutes, seconds};

use crate::far_records::{BEGIN, epoch, read, watermark};
use crate::rig::{Plane, Rig, drain};

/// Lets time pass for a task and its machine.
fn pass(rig: &mut Rig, span: Duration) {
    (rig.now, rig.wall) = (rig.now + span, rig.wall + span);
    rig.settle();
}

/// Records of the first seconds, which are read an hour later.
fn times(count: i64) -> Vec<i64> {
    (0..count).map(|second| BEGIN + second).collect()
}

#[test]
fn a_restart_on_a_machine_whose_clock_is_behind_makes_no_record_late() {
    let arrived = |rig: &mut Rig| {
        let mut times: Vec<_> = rig.records::<i64>(0).into_iter().map(|(at, _)| at).collect();
        let count = times.len();
        times.dedup();
        (count, times)
    };
    let at = |second: i64| vec![(BEGIN + second) * 1_000_000];
    let mut first = read(&times(200), Watermarks::wall_clock(), None);
    assert_eq!(arrived(&mut first), (200, at(3_600)), "their own times do not count");
    assert_eq!(watermark(&first), Some(3_600));
    pass(&mut first, seconds(70));
    assert_eq!(watermark(&first), Some(3_670), "nothing has come");
    let snapshot = epoch(&mut first, 1);
    let mut second = read(&times(300), Watermarks::wall_clock(), Some(&snapshot));
    assert_eq!(arrived(&mut second), (100, at(3_670)));
}

#[test]
fn event_time_goes_on_after_the_silence_that_the_author_names() {
    let watermarks = Watermarks::bounded(seconds(2)).advance_after(seconds(5));
    let mut rig = read(&times(200), watermarks, None);
    assert_eq!(watermark(&rig), Some(197));
    rig.out.clear();
    pass(&mut rig, seconds(5));
    assert!(matches!(rig.out.as_slice(), [(_, Item::Idle)]), "{:?}", rig.out);
    pass(&mut rig, seconds(10));
    assert_eq!(watermark(&rig), Some(207));
    let (_, last) = rig.out.last().expect("it was sent just now");
    assert_eq!(*last, Item::Idle, "other inputs do not wait for this one");
}

#[test]
fn event_time_that_has_gone_on_does_not_go_back_with_a_restart() {
    let watermarks = || Watermarks::bounded(seconds(2)).advance_after(seconds(5));
    let mut first = read(&times(200), watermarks(), None);
    pass(&mut first, seconds(5));
    pass(&mut first, seconds(100));
    assert_eq!(watermark(&first), Some(297));
    let snapshot = epoch(&mut first, 1);
    let mut second = read(&times(200), watermarks(), Some(&snapshot));
    assert_eq!(watermark(&second), Some(297));
    pass(&mut second, seconds(5));
    pass(&mut second, seconds(10));
    assert_eq!(watermark(&second), Some(307));
}

#[test]
fn a_partition_that_was_idle_before_a_restart_is_idle_again_soon() {
    let watermarks = || Watermarks::monotonic().idle_after(minutes(10));
    let mut first = read(&times(200), watermarks(), None);
    let snapshots = [1, 2].map(|number| {
        let snapshot = epoch(&mut first, number);
        pass(&mut first, minutes(10));
        snapshot
    });
    for (snapshot, is_idle) in snapshots.iter().zip([false, true]) {
        // It restarts once more before the partition is idle again.
        let again = epoch(&mut read(&times(200), watermarks(), Some(snapshot)), 3);
        let mut rig = read(&times(200), watermarks(), Some(&again));
        pass(&mut rig, IDLE_AGAIN_AFTER);
        assert_eq!(rig.out.iter().any(|(_, item)| *item == Item::Idle), is_idle);
    }
}

#[test]
fn an_input_that_is_silent_does_not_pass_one_that_is_behind() {
    let plane = Plane::of(true, |events: Stream<u64>| {
        let windows = Tumbling::of(Duration::from_micros(10));
        events.key_by(|event| *event).window(windows).count("w").sink("out", drain());
    });
    let mut rig = plane.task("w", 2);
    let goes_on = |rig: &mut Rig, at| {
        rig.watermark(0, at);
        rig.item(0, Item::Idle);
        rig.settle();
        rig.records::<(u64, Window, u64)>(0).len()
    };
    rig.batch::<u64>(1, &[(5, 7)]);
    rig.watermark(1, 6);
    assert_eq!(goes_on(&mut rig, 50), 0, "another record of the window may come");
    rig.item(1, Item::Idle);
    rig.settle();
    assert_eq!(goes_on(&mut rig, 60), 1);
}
