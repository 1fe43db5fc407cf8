use proptest::prelude::*;
// The prelude also exports a `Strategy`.
use super::{LAST, PartitionClocks, WatermarkGenerator, Watermarks};
use crate::common::limits::IDLE_AGAIN_AFTER;
use crate::time::{Duration, EventTime, Time, hours};

const fn at(micros: i64) -> EventTime {
    EventTime(micros)
}

const fn micros(micros: u64) -> Duration {
    Duration::from_micros(micros)
}

const fn now(micros: u64) -> Time {
    Time(micros * 1_000)
}

fn read(clocks: &mut PartitionClocks, partition: u32, time: Time, records: &[i64]) {
    clocks.on_batch(partition, time);
    records.iter().for_each(|micros| clocks.on_record(partition, at(*micros)));
    // There is nothing more to read.
    clocks.settle(time, true);
}

#[test]
fn a_partition_that_is_read_later_is_not_idle_meanwhile() {
    let mut clocks = PartitionClocks::new(Watermarks::monotonic().idle_after(micros(5)), 2, now(0));
    for time in 1..20 {
        read(&mut clocks, 0, now(time), &[time as i64]);
        clocks.keep_unread(now(time), |partition| partition == 1);
        assert_eq!(clocks.advance(now(time)), None, "at {time}");
    }
    assert_eq!(clocks.advance(now(21)), Some(at(19)), "it is silent now");
}

#[test]
fn the_latest_record_is_the_watermark_or_the_bound_before_it() {
    let mut monotonic = PartitionClocks::new(Watermarks::monotonic(), 1, now(0));
    read(&mut monotonic, 0, now(0), &[5, 9, 7]);
    assert_eq!(monotonic.advance(now(0)), Some(at(9)));
    assert_eq!(monotonic.advance(now(0)), None);
    let mut bounded = PartitionClocks::new(Watermarks::bounded(micros(4)), 1, now(0));
    assert_eq!(bounded.advance(now(0)), None);
    read(&mut bounded, 0, now(0), &[5, 9, 7]);
    assert_eq!(bounded.advance(now(0)), Some(at(5)));
    let mut none = PartitionClocks::new(Watermarks::none(), 1, now(0));
    read(&mut none, 0, now(0), &[5]);
    assert_eq!(none.advance(now(0)), None);
}

#[test]
fn a_partition_that_has_seen_nothing_holds_until_it_is_idle() {
    let watermarks = Watermarks::monotonic().idle_after(micros(10));
    let mut clocks = PartitionClocks::new(watermarks, 2, now(0));
    read(&mut clocks, 0, now(3), &[50]);
    assert_eq!(clocks.advance(now(3)), None);
    assert_eq!(clocks.holder(), Some(1));
    assert_eq!(clocks.next_idle(), Some(now(10)));
    assert_eq!(clocks.advance(now(9)), None);
    assert_eq!(clocks.advance(now(10)), Some(at(50)));
    assert!(clocks.is_idle(1));
    assert_eq!(clocks.next_idle(), Some(now(13)));
}

#[test]
fn the_partition_that_holds_is_named_with_its_last_record() {
    let mut clocks =
        PartitionClocks::new(Watermarks::monotonic().idle_after(micros(30)), 3, now(0));
    read(&mut clocks, 0, now(5), &[50]);
    read(&mut clocks, 1, now(7), &[40]);
    assert_eq!(clocks.holder_since(), Some((2, now(0))), "it has had no record");
    read(&mut clocks, 2, now(9), &[60]);
    assert_eq!(clocks.holder_since(), Some((1, now(7))));
    clocks.advance(now(37));
    assert_eq!((clocks.holder_since(), clocks.idle()), (Some((2, now(9))), 2));
    clocks.done(2);
    assert_eq!((clocks.holder_since(), clocks.idle()), (None, 2));
    let none = PartitionClocks::new(Watermarks::none(), 1, now(0));
    assert_eq!(none.holder_since(), None, "it waits for the end of the stream");
}

#[test]
fn a_partition_that_wakes_holds_again_and_pulls_nothing_back() {
    let watermarks = Watermarks::monotonic().idle_after(micros(10));
    let mut clocks = PartitionClocks::new(watermarks, 2, now(0));
    read(&mut clocks, 0, now(0), &[10]);
    read(&mut clocks, 1, now(9), &[50]);
    assert_eq!(clocks.advance(now(10)), Some(at(50)), "partition 0 is idle");
    read(&mut clocks, 0, now(11), &[20]);
    read(&mut clocks, 1, now(11), &[90]);
    assert_eq!(clocks.advance(now(11)), None, "20 is late, and nothing moves");
    assert_eq!(clocks.maxima(), [at(20), at(90)]);
    read(&mut clocks, 0, now(12), &[60]);
    assert_eq!(clocks.advance(now(12)), Some(at(60)));
}

#[test]
fn when_all_are_idle_the_task_follows_others() {
    let watermarks = Watermarks::monotonic().idle_after(micros(10));
    let mut clocks = PartitionClocks::new(watermarks, 2, now(0));
    read(&mut clocks, 0, now(0), &[10]);
    read(&mut clocks, 1, now(0), &[50]);
    assert_eq!(clocks.advance(now(0)), Some(at(10)));
    assert_eq!((clocks.advance(now(10)), clocks.follows()), (None, true), "and no jump to 50");
    assert_eq!((clocks.next_idle(), clocks.holder(), clocks.highest()), (None, None, at(50)));
    clocks.follow(at(30));
    assert_eq!(clocks.advance(now(11)), Some(at(30)));
    clocks.follow(at(40));
    read(&mut clocks, 0, now(12), &[3]);
    assert_eq!((clocks.advance(now(12)), clocks.follows()), (None, false));
}

#[test]
fn partitions_that_are_done_or_were_never_there_hold_nothing() {
    let mut clocks = PartitionClocks::new(Watermarks::monotonic(), 2, now(0));
    read(&mut clocks, 0, now(0), &[10]);
    clocks.done(1);
    assert_eq!(clocks.advance(now(0)), Some(at(10)));
    clocks.done(0);
    assert_eq!(clocks.advance(now(0)), None, "the end of the stream is not its own");
    let mut empty = PartitionClocks::new(Watermarks::monotonic(), 0, now(0));
    assert_eq!((empty.advance(now(0)), empty.follows()), (None, true));
    assert_eq!(empty.add(now(5)), 0);
    assert_eq!((empty.advance(now(5)), empty.follows()), (None, false), "it holds again");
}

#[test]
fn waiting_for_slow_readers_is_no_silence() {
    let watermarks = Watermarks::monotonic().idle_after(micros(10));
    let mut clocks = PartitionClocks::new(watermarks, 1, now(0));
    read(&mut clocks, 0, now(0), &[10]);
    clocks.advance(now(0));
    clocks.on_back_pressure(micros(50));
    for (time, is_idle) in [(59, false), (60, true)] {
        clocks.advance(now(time));
        assert_eq!(clocks.is_idle(0), is_idle);
    }
}

#[test]
fn a_partition_whose_records_are_dropped_is_silent_unless_more_of_them_wait() {
    for is_busy in [false, true] {
        let watermarks = Watermarks::monotonic().idle_after(micros(10));
        let mut clocks = PartitionClocks::new(watermarks, 1, now(0));
        read(&mut clocks, 0, now(0), &[5]);
        assert_eq!(clocks.advance(now(0)), Some(at(5)));
        read(&mut clocks, 0, now(8), &[]);
        if is_busy {
            clocks.on_busy();
        }
        read(&mut clocks, 0, now(18), &[]);
        clocks.advance(now(18));
        assert_eq!(clocks.is_idle(0), !is_busy);
    }
}

#[test]
fn a_partition_that_was_idle_before_a_restart_is_idle_again_soon() {
    let mut clocks = PartitionClocks::new(Watermarks::monotonic().idle_after(hours(1)), 2, now(0));
    (0..2).for_each(|partition| clocks.set_maximum(partition, at(5)));
    clocks.set_idle(0);
    let idle_at = now(0) + IDLE_AGAIN_AFTER;
    assert_eq!(clocks.next_idle(), Some(now(0) + hours(1)), "it may have records");
    clocks.on_caught_up();
    assert_eq!(clocks.next_idle(), Some(idle_at));
    let mut woken = clocks.clone();
    clocks.advance(idle_at);
    assert_eq!([0, 1].map(|partition| clocks.is_idle(partition)), [true, false]);
    read(&mut woken, 0, now(1), &[6]);
    woken.advance(idle_at);
    assert!(!woken.is_idle(0), "it has had a record since");
}

#[test]
fn no_record_and_no_generator_ends_the_stream() {
    for watermarks in [Watermarks::monotonic(), Watermarks::custom(Tens(EventTime::MAX))] {
        let mut clocks = PartitionClocks::new(watermarks, 1, now(0));
        read(&mut clocks, 0, now(0), &[i64::MAX]);
        assert_eq!(clocks.advance(now(0)), Some(LAST));
        assert_eq!(clocks.advance(now(0)), None);
    }
}

/// Punctuated: every multiple of ten microseconds is a promise.
#[derive(Clone)]
struct Tens(EventTime);

impl WatermarkGenerator for Tens {
    fn on_record(&mut self, at: EventTime) {
        if at.0 % 10 == 0 {
            self.0 = at;
        }
    }

    fn watermark(&self) -> EventTime {
        self.0
    }
}

#[test]
fn an_authors_generator_follows_each_partition() {
    let watermarks = Watermarks::custom(Tens(EventTime::MIN));
    let mut clocks = PartitionClocks::new(watermarks, 2, now(0));
    read(&mut clocks, 0, now(0), &[20, 27]);
    read(&mut clocks, 1, now(0), &[30, 31]);
    let mut copy = clocks.clone();
    assert_eq!(clocks.advance(now(0)), Some(at(20)));
    read(&mut clocks, 0, now(0), &[10]);
    assert_eq!(clocks.advance(now(0)), None, "a promise is not taken back");
    read(&mut copy, 0, now(0), &[40]);
    assert_eq!(copy.advance(now(0)), Some(at(30)));
    clocks.set_maximum(0, at(50));
    assert_eq!(clocks.advance(now(0)), Some(at(30)));
}

proptest! {
    #[test]
    fn they_agree_with_naive_clocks(
        bound in 0..20_u64,
        silence in prop::option::of(1..30_u64),
        partitions in 0..5_u32,
        events in prop::collection::vec((0..5_u32, 0..12_u64, 0..4_u8, 0..100_i64), 0..80),
    ) {
        let mut watermarks = Watermarks::bounded(micros(bound));
        watermarks.idle_after = silence.map(micros);
        let mut clocks = PartitionClocks::new(watermarks, partitions, now(0));
        // For each partition: maximum, last activity, done. Idleness follows from these, but
        // only a batch ends it.
        let mut model = alloc::vec![(None, 0, false); partitions as usize];
        let (mut time, mut clock) = (0, i64::MIN);
        for (partition, passed, kind, micros) in events {
            time += passed;
            if partition < partitions {
                let (maximum, last, done) = &mut model[partition as usize];
                if kind == 0 {
                    clocks.done(partition);
                    *done = true;
                } else if kind < 3 {
                    read(&mut clocks, partition, now(time), &[micros]);
                    *maximum = Some(maximum.map_or(micros, |old: i64| old.max(micros)));
                    (*last, *done) = (time, false);
                }
            }
            let lowest = |silence: Option<u64>| {
                let open = model.iter().filter(|(_, last, done)| {
                    !done && silence.is_none_or(|silence| time - last < silence)
                });
                open.map(|(max, ..)| max.map_or(i64::MIN, |max| max - bound as i64)).min()
            };
            // Without a target, a follower stays behind its idle partitions.
            let lowest = lowest(silence).or_else(|| lowest(None));
            let expected = lowest.filter(|lowest| *lowest > clock).map(at);
            clock = clock.max(lowest.unwrap_or(i64::MIN));
            prop_assert_eq!(clocks.advance(now(time)), expected);
            prop_assert_eq!(clocks.current(), at(clock));
        }
    }
}
