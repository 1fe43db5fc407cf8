//! Event time that continues with the machine's clock: that of records which have the time of their
//! arrival, and that of a source in which nothing comes any more.

use crate::common::limits::CLOCK_STEP;
use crate::time::{Duration, EventTime, Time, WallTime};

/// The time of records that arrive now.
///
/// It never goes back, also not after a restart on another machine: a record would be late. So if
/// the machine's clock is set back, this one continues at half its pace until the other has caught
/// up. If it stood still instead, windows would stay open for as long.
#[derive(Clone, Copy, Debug)]
pub(super) struct ArrivalClock {
    at: EventTime,
    /// When it reached that time.
    since: Time,
}

impl ArrivalClock {
    pub(super) const fn new() -> Self {
        Self { at: EventTime::MIN, since: Time::ZERO }
    }

    #[inline(always)]
    pub(super) const fn now(self) -> EventTime {
        self.at
    }

    pub(super) fn advance(&mut self, now: Time, wall: WallTime) {
        let at = EventTime(wall.0).max(self.at + now.since(self.since) / 2);
        if at > self.at {
            *self = Self { at, since: now };
        }
    }

    /// Continues from a time that an earlier task has given.
    pub(super) fn restore(&mut self, at: EventTime) {
        self.at = self.at.max(at);
    }

    /// Every record that follows has this time or a later one. It moves in steps, so that a source
    /// that has nothing to read has little to send.
    pub(super) const fn watermark(self) -> EventTime {
        EventTime(self.at.0.saturating_sub(self.at.0.rem_euclid(STEP)))
    }

    /// The time until the next step.
    pub(super) const fn next_step(self) -> Duration {
        Duration::from_micros((STEP - self.at.0.rem_euclid(STEP)) as u64)
    }
}

/// [`CLOCK_STEP`] in microseconds.
const STEP: i64 = CLOCK_STEP.as_micros() as i64;

/// How far event time has continued since all partitions of a source became silent.
#[derive(Clone, Copy, Debug)]
pub(super) struct SilentAdvance {
    /// After how long it continues; none if it stands still.
    after: Option<Duration>,
    /// When the last record came, as far as its partition is idle or has ended.
    since: Time,
    /// The latest watermark of partitions that are forgotten.
    pub(super) forgotten: EventTime,
    /// The last watermark to which other source tasks have led this one, and when.
    led: Option<(EventTime, Time)>,
}

impl SilentAdvance {
    pub(super) const fn new(after: Option<Duration>) -> Self {
        Self { after, since: Time::ZERO, forgotten: EventTime::MIN, led: None }
    }

    /// A partition is idle or has ended. Its last record came at this time.
    pub(super) fn begin(&mut self, last: Time) {
        self.since = self.since.max(last);
    }

    /// The task could not read for this time.
    pub(super) fn on_back_pressure(&mut self, span: Duration) {
        self.since = self.since + span;
        self.led = self.led.map(|(at, since)| (at, since + span));
    }

    /// The task follows other tasks to this watermark.
    pub(super) const fn on_led(&mut self, at: EventTime, now: Time) {
        self.led = Some((at, now));
    }

    /// Where event time has got to from the last watermark of other tasks, once these stand still.
    pub(super) fn beyond_others(&self, now: Time) -> Option<EventTime> {
        let (at, since) = self.led?;
        Some(at + Self { since: since.max(self.since), ..*self }.passed(now)?)
    }

    /// By how much event time has continued, in whole steps; none if it does not yet.
    pub(super) fn passed(&self, now: Time) -> Option<Duration> {
        let begin = self.since + self.after?;
        let micros = now.since(begin).as_micros() as u64;
        (now >= begin).then(|| Duration::from_micros(micros - micros % STEP as u64))
    }

    /// When it continues next.
    pub(super) fn next_step(&self, now: Time) -> Option<Time> {
        let begin = self.since + self.after?;
        Some(self.passed(now).map_or(begin, |passed| begin + passed + CLOCK_STEP))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{PartitionClocks, Watermarks};
    use super::*;
    use crate::time::{hours, millis, seconds};

    /// 2026-11-20 08:00:00 UTC.
    const START: i64 = 1_795_161_600_000_000;

    const fn at(millis: u64) -> Time {
        Time(millis * 1_000_000)
    }

    /// The clocks of a task that starts with one partition when the machine shows this time.
    fn arriving(wall: i64) -> PartitionClocks {
        let mut clocks = PartitionClocks::new(Watermarks::wall_clock(), 0, Time::ZERO);
        clocks.tick(at(0), WallTime(wall));
        clocks.add(at(0));
        clocks
    }

    #[test]
    fn a_record_has_the_time_of_its_arrival_and_time_goes_on_without_it() {
        let mut clocks = arriving(START + 250_000);
        assert_eq!(clocks.time_of(EventTime(7)), EventTime(START + 250_000));
        assert_eq!(clocks.advance(at(0)), Some(EventTime(START + 200_000)));
        assert_eq!(clocks.next_step(at(0)), Some(at(50)));
        clocks.tick(at(49), WallTime(START + 299_000));
        assert_eq!(clocks.advance(at(49)), None);
        clocks.tick(at(50), WallTime(START + 300_000));
        assert_eq!(clocks.advance(at(50)), Some(EventTime(START + 300_000)));
        assert_eq!(clocks.holder(), None, "it waits for no partition");
    }

    #[test]
    fn a_clock_that_is_set_back_makes_no_record_late_and_stops_no_window() {
        let mut clocks = arriving(START);
        let back = START - 3_600_000_000;
        clocks.tick(at(10_000), WallTime(back + 10_000_000));
        assert_eq!(clocks.time_of(EventTime::MIN), EventTime(START + 5_000_000));
        clocks.tick(Time::ZERO + hours(2), WallTime(back + 7_200_000_000));
        assert_eq!(clocks.time_of(EventTime::MIN), EventTime(START + 3_600_000_000));
        clocks.tick(Time::ZERO + hours(3), WallTime(back + 10_800_000_000));
        assert_eq!(clocks.time_of(EventTime::MIN), EventTime(START + 7_200_000_000));
    }

    #[test]
    fn after_a_restart_time_goes_on_from_where_it_was() {
        let before = arriving(START).latest(0).expect("there is a partition");
        let mut clocks = arriving(START - 60_000_000);
        clocks.set_maximum(0, before);
        assert_eq!(clocks.time_of(EventTime::MIN), EventTime(START));
        clocks.tick(at(1_000), WallTime(START + 1_000_000));
        assert_eq!(clocks.time_of(EventTime::MIN), EventTime(START + 1_000_000));
    }

    fn read(clocks: &mut PartitionClocks, partition: u32, now: Time, second: i64) {
        clocks.on_batch(partition, now);
        clocks.on_record(partition, EventTime::from_seconds(second));
        clocks.settle(now, true);
    }

    #[test]
    fn after_the_silence_that_the_author_names_event_time_goes_on() {
        let second = EventTime::from_seconds;
        let watermarks = Watermarks::bounded(seconds(2)).advance_after(seconds(5));
        let mut clocks = PartitionClocks::new(watermarks, 2, Time::ZERO);
        read(&mut clocks, 0, at(0), 100);
        read(&mut clocks, 1, at(1_000), 90);
        assert_eq!(clocks.advance(at(1_000)), Some(second(88)));
        assert_eq!(clocks.advance(at(5_000)), None, "partition 0 is idle");
        assert_eq!(clocks.advance(at(6_000)), Some(second(98)));
        assert_eq!(clocks.next_step(at(6_000)), Some(at(6_100)));
        assert_eq!(clocks.advance(at(6_099)), None);
        assert_eq!(clocks.advance(at(6_150)), Some(second(98) + millis(100)));
        assert_eq!(clocks.next_step(at(6_150)), Some(at(6_200)));
        assert_eq!(clocks.advance(at(66_000)), Some(second(158)));
        // It does not go back when a record comes that is earlier.
        read(&mut clocks, 0, at(70_000), 120);
        assert_eq!((clocks.advance(at(70_000)), clocks.current()), (None, second(158)));
    }

    #[test]
    fn a_source_without_records_has_no_event_time_that_could_go_on() {
        let watermarks = Watermarks::monotonic().advance_after(seconds(1));
        let mut clocks = PartitionClocks::new(watermarks, 1, Time::ZERO);
        assert_eq!((clocks.advance(at(9_000)), clocks.follows()), (None, true));
    }
}
