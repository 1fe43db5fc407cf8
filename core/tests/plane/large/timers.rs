//! Timers in pages fire once and in order.

use gear_core::api::{Process, ProcessContext, States};
use gear_core::time::EventTime;

use super::*;

/// A key, and the time of its timer.
type Alarm = (u64, i64);

#[derive(Clone)]
struct Alarms;

impl Process for Alarms {
    type Key = u64;
    type In = Alarm;
    type Out = Alarm;
    type Side = ();

    fn open(&mut self, _: &mut States) {}

    fn on_record(&mut self, (_, due): Alarm, cx: &mut ProcessContext<'_, Alarm, ()>) {
        cx.set_event_timer(EventTime(due));
    }

    fn on_event_timer(&mut self, at: EventTime, key: u64, cx: &mut ProcessContext<'_, Alarm, ()>) {
        cx.emit((key, at.0));
    }
}

fn plane() -> Plane {
    Plane::of(true, |alarms: Stream<Alarm>| {
        alarms.key_by(|it| it.0).process("s", Alarms).sink("out", drain());
    })
}

fn set(rig: &mut Rig, alarms: impl IntoIterator<Item = Alarm>) {
    for alarm in alarms {
        rig.batch::<Alarm>(0, &[(1 << 50, alarm)]);
        rig.settle();
    }
}

fn restarted(mut rig: Rig, epoch: u64) -> Rig {
    commit(&mut rig, epoch);
    assert_eq!(format(&rig, epoch), PAGES_VERSION);
    plane().start("s", 1, restore(epoch, &[&rig]))
}

/// A task that has these timers only in its files.
fn restored(alarms: impl IntoIterator<Item = Alarm>) -> Rig {
    LIMITS.set(Some(2));
    let mut rig = plane().task("s", 1);
    set(&mut rig, alarms);
    restarted(rig, 1)
}

fn fired(rig: &mut Rig, watermark: i64) -> Vec<Alarm> {
    rig.watermark(0, watermark);
    rig.settle();
    rig.records::<Alarm>(0).into_iter().map(|(_, alarm)| alarm).collect()
}

fn each_second(key: u64, seconds: std::ops::Range<i64>) -> Vec<Alarm> {
    seconds.map(|it| (key, it * 1_000)).collect()
}

#[test]
fn timers_fire_in_order_across_decades_and_before_1970() {
    let mut alarms: Vec<_> = (0..300_i64).map(|it| (7, (it * 77 % 300 - 150).pow(5) * 9)).collect();
    let mut rig = restored(alarms.clone());
    alarms.sort_unstable();
    assert_eq!(fired(&mut rig, 1 << 45), alarms);
}

#[test]
fn a_timer_that_is_set_again_fires_once_for_each_key() {
    let alarms = [each_second(7, 0..200), each_second(8, 0..200)].concat();
    let mut rig = restored(alarms.clone());
    set(&mut rig, alarms.clone());
    let mut fired = fired(&mut rig, 200_000);
    fired.sort_by_key(|(key, _)| *key);
    assert_eq!(fired, alarms);
}

#[test]
fn a_timer_behind_the_watermark_fires_and_brings_no_earlier_one_back() {
    for restarts in [false, true] {
        let mut rig = restored(each_second(7, 0..400));
        assert_eq!(fired(&mut rig, 99_500), each_second(7, 0..100));
        if restarts {
            rig = restarted(rig, 2);
        }
        let past = [(7, 5_000), (7, 50_500)];
        set(&mut rig, past);
        assert_eq!(fired(&mut rig, 99_600), past);
        assert_eq!(fired(&mut restarted(rig, 3), 400_000), each_second(7, 100..400));
    }
}
