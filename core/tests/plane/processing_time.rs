//! Event time that continues with the machine's clock.

use gear_core::clock::Watermarks;
use gear_core::common::limits::IDLE_AGAIN_AFTER;
use gear_core::time::{Duration, minutes, seconds};

use crate::far_records::{BEGIN, epoch, read, watermark};
use crate::rig::Rig;

/// Lets time pass for a task and its machine.
fn pass(rig: &mut Rig, span: Duration) {
    (rig.now, rig.wall) = (rig.now + span, rig.wall + span);
    rig.settle();
    // The source answers in its next turn whether it has found records.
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
    assert!(rig.is_idle() && rig.out.is_empty(), "{:?}", rig.out);
    pass(&mut rig, seconds(10));
    assert_eq!(watermark(&rig), Some(207));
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
        assert_eq!(rig.is_idle(), is_idle);
    }
}
