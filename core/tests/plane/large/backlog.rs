//! Records and barriers pass while many timers of event time fire, and watermarks do not.

use gear_core::protocol::message::Item;

use super::*;

const MANY: u64 = 5 * KEYS;

/// All windows of a task end with one watermark. A record and a barrier follow at once.
fn interrupted(record_at: i64) -> Rig {
    LIMITS.set(Some(1));
    let mut rig = windows().task("s", 1);
    rig.batch::<u64>(0, &(0..MANY).map(|key| (1, key)).collect::<Vec<_>>());
    commit(&mut rig, 1);
    rig.out.clear();
    rig.watermark(0, 10);
    rig.batch::<u64>(0, &[(record_at, 7)]);
    commit(&mut rig, 2);
    rig
}

fn results_before(rig: &Rig, is_it: fn(&Item) -> bool) -> u64 {
    let place = rig.out.iter().position(|(_, item)| is_it(item)).expect("it was sent");
    let count = |item: &Item| if let Item::Batch(it) = item { it.count().into() } else { 0 };
    rig.out[..place].iter().map(|(_, item)| -> u64 { count(item) }).sum()
}

/// The results before the barrier, and those of a task that starts from it.
fn around_a_crash(record_at: i64) -> (u64, u64) {
    let first = interrupted(record_at);
    let mut second = windows().start("s", 1, restore(2, &[&first]));
    second.settle();
    let rest = second.records::<(u64, Window, u64)>(0).len() as u64;
    (results_before(&first, |it| matches!(it, Item::Barrier(_))), rest)
}

#[test]
fn an_epoch_interrupts_the_timers_and_a_restart_fires_the_rest() {
    let (before, rest) = around_a_crash(11);
    assert!(before < MANY / 2 && before + rest == MANY, "{before}, {rest}");
    BUG.set(Some(Fault::BacklogCountsAsDone));
    assert_eq!(around_a_crash(11), (before, 0));
}

#[test]
fn a_record_of_a_window_that_is_due_waits_for_the_timers() {
    assert_eq!(around_a_crash(9), (MANY, 0));
}

#[test]
fn the_watermark_follows_the_last_timer() {
    let before = || results_before(&interrupted(11), |it| matches!(it, Item::Watermark(_)));
    assert_eq!(before(), MANY);
    BUG.set(Some(Fault::WatermarkBeforeBacklog));
    assert!(before() < MANY);
}
