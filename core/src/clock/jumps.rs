//! How far one record can move the event time of a partition.
//!
//! A watermark follows the latest record, so one record with a wrong time would make all others
//! late. Therefore a record that is far ahead of the others of its partition does not move event
//! time by itself. It waits beside it, until one of these is true:
//! * Enough records are as late: [`JUMP_RECORDS`], not counting one for each record that came
//!   meanwhile and is not.
//! * It is not later than the machine's clock, and the partition's event time has stood still: the
//!   partition was silent, or has nothing else to say. So a live stream resumes after a pause.
//! * The partition ends.
//!
//! A partition begins without event time, so its first records wait, too, until there are enough or
//! the source has nothing more to read.
//!
//! This depends on the records and their order only, except for the second rule, which needs a real
//! pause. What waits is part of the partition's position, so that a restart changes nothing.

use alloc::vec::Vec;

use super::far::{FarRecord, ahead};
use crate::common::limits::{
    CLOCK_ERROR_MAX, JUMP_RECORDS, JUMP_RECORDS_FIRST, JUMP_SILENCE, JUMP_STANDSTILL,
};
use crate::time::{Duration, EventTime, Time, WallTime};

/// A machine whose clock shows an earlier time than 2020 has not set it, since Gear is younger.
const CLOCK_SET_SINCE: WallTime = WallTime(1_577_836_800_000_000);

/// The records that are far ahead, for each partition of a task.
#[derive(Clone, Debug)]
pub(super) struct TimeJumps {
    /// A record that is further ahead than this, in microseconds, does not move event time by
    /// itself.
    most: u64,
    /// A record that is at most this far ahead is not looked at more closely.
    free: u64,
    /// The latest event time that can be true; [`EventTime::MAX`] if the machine's clock is not
    /// set.
    present: EventTime,
    partitions: Vec<PartitionJump>,
    /// A far record has just come, and the source has not said its number.
    unnumbered: Option<(u32, EventTime)>,
    /// The first far record that is later than the machine's clock, and the first other one that
    /// event time did not follow: the user is told of these two.
    told: [JumpWarning; 2],
}

/// What is known of a partition besides its event time.
#[derive(Clone, Debug)]
struct PartitionJump {
    /// A record that is less far ahead than this moves event time without a closer look. It is 0
    /// for the first record of a batch, and while others wait: then each record gets that look.
    free: u64,
    /// The records that are far ahead, from the earliest to the latest.
    records: Vec<FutureRecord>,
    /// The event time that it had at its last batch, and since when.
    stands: (EventTime, Time),
    /// Since when it only had records that say nothing about its event time, if so: they are far
    /// ahead, or something drops them before the watermarks.
    alone: Option<Time>,
}

impl PartitionJump {
    const fn new(now: Time) -> Self {
        Self { free: 0, records: Vec::new(), stands: (EventTime::MIN, now), alone: None }
    }
}

/// Whether the user knows of a far record.
#[derive(Clone, Copy, Debug)]
enum JumpWarning {
    /// There was none.
    Nothing,
    /// Not yet.
    Next(FarRecord),
    Known,
}

/// A record that is far ahead.
#[derive(Clone, Copy, Debug)]
struct FutureRecord {
    at: EventTime,
    /// Its number in the partition, if it is known.
    number: Option<u64>,
}

fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

impl TimeJumps {
    /// Without a bound, each record moves event time to itself.
    pub(super) fn new(bound: Option<Duration>) -> Self {
        let most = bound.map_or(u64::MAX, micros);
        let free = if bound.is_some() { most.min(micros(CLOCK_ERROR_MAX)) } else { u64::MAX };
        Self {
            most,
            free,
            present: EventTime::MAX,
            partitions: Vec::new(),
            unnumbered: None,
            told: [JumpWarning::Nothing; 2],
        }
    }

    pub(super) fn add(&mut self, now: Time) {
        self.partitions.push(PartitionJump::new(now));
    }

    pub(super) fn restart(&mut self, partition: usize, now: Time) {
        self.partitions[partition] = PartitionJump::new(now);
    }

    /// True if a record moves the event time of its partition without a closer look.
    #[inline(always)]
    pub(super) fn is_step(&self, partition: usize, maximum: EventTime, at: EventTime) -> bool {
        ahead(maximum, at) < self.partitions[partition].free
    }

    pub(super) fn set_clock(&mut self, wall: WallTime) {
        self.present = if wall < CLOCK_SET_SINCE {
            EventTime::MAX
        } else {
            EventTime(wall.0) + CLOCK_ERROR_MAX
        };
    }

    /// There may be records of the partition that the source has not reached. So it does not matter
    /// yet that those before them said nothing.
    pub(super) fn on_unread(&mut self, partition: usize) {
        self.partitions[partition].alone = None;
    }

    /// The source has more to read, and does not say of which partition. So it does not matter yet
    /// that records were dropped. A partition that only gets records far ahead does not wait for
    /// that: the source can be busy with others for ever.
    pub(super) fn on_busy(&mut self) {
        let dropped = self.partitions.iter_mut().filter(|partition| partition.records.is_empty());
        dropped.for_each(|partition| partition.alone = None);
    }

    /// A batch of the partition begins now; the one before came at `last`.
    pub(super) fn on_batch(&mut self, index: usize, maximum: EventTime, last: Time, now: Time) {
        let PartitionJump { free, records, stands, alone } = &mut self.partitions[index];
        // Until one of its records says more. The closer look at the first one finds that out, so
        // that nothing has to be noted for each record.
        alone.get_or_insert(now);
        *free = 0;
        if maximum == EventTime::MIN && records.is_empty() {
            // These are its first records, so there was no event time that could stand still. The
            // source may have read other partitions before.
            *stands = (maximum, now);
        } else if stands.0 != maximum {
            *stands = (maximum, last);
        }
    }

    pub(super) fn on_back_pressure(&mut self, span: Duration) {
        for partition in &mut self.partitions {
            partition.stands.1 = partition.stands.1 + span;
            partition.alone = partition.alone.map(|since| since + span);
        }
    }

    /// As [`Self::on_back_pressure`] for one partition. No time moves beyond `now`.
    pub(super) fn pass_over(&mut self, partition: usize, now: Time, span: Duration) {
        let PartitionJump { stands, alone, .. } = &mut self.partitions[partition];
        stands.1 = (stands.1 + span).min(now);
        *alone = alone.map(|since| (since + span).min(now));
    }

    /// The time of the machine, with what its clock may differ; [`EventTime::MAX`] if it is not
    /// set.
    pub(super) const fn clock(&self) -> EventTime {
        self.present
    }

    /// Lets each record move event time to itself.
    pub(super) const fn follow_any(&mut self) {
        (self.most, self.free) = (u64::MAX, u64::MAX);
    }

    fn is_jump(&self, maximum: EventTime, at: EventTime) -> bool {
        let ahead = ahead(maximum, at);
        let leaves_present = maximum <= self.present && at > self.present;
        ahead > self.most || (ahead > self.free && leaves_present)
    }

    /// True if the record is later than both the others of its partition and the machine's clock.
    pub(super) fn is_future(&self, maximum: EventTime, at: EventTime) -> bool {
        at > self.present && self.is_jump(maximum, at)
    }

    /// A record of a partition whose event time is `maximum`.
    pub(super) fn on_record(
        &mut self,
        partition: u32,
        at: EventTime,
        maximum: &mut EventTime,
        now: Time,
    ) {
        let (index, others) = (partition as usize, *maximum);
        // A record without an event time says nothing about those that wait.
        if at == EventTime::MIN && !self.partitions[index].records.is_empty() {
            return;
        }
        let alone = &mut self.partitions[index].alone;
        let since = alone.take();
        let is_jump = self.is_jump(others, at);
        let records = &mut self.partitions[index].records;
        let latest = records.last().map_or(at, |latest| latest.at);
        if is_jump && ahead(at, latest) > ahead(others, at) {
            // Where records are far apart, each of them is a jump. This one is still closer to the
            // others than to the latest that waits, so it speaks against that one.
            records.pop();
        }
        if !is_jump {
            // It speaks against those that are far ahead, and most against the latest.
            let records = &mut self.partitions[index].records;
            if let Some(FutureRecord { at, number }) = records.pop()
                && records.is_empty()
            {
                self.tell(FarRecord { partition, number, at, others });
            }
            *maximum = at.max(others);
        } else if at <= self.present && self.stood(index, others, now) >= JUMP_STANDSTILL {
            *maximum = at;
        } else {
            self.partitions[index].alone = since.or(Some(now));
            let records = &mut self.partitions[index].records;
            let before = records.partition_point(|other| other.at <= at);
            records.insert(before, FutureRecord { at, number: None });
            self.unnumbered = Some((partition, at));
            if records.len() >= JUMP_RECORDS {
                *maximum = records.remove(0).at;
            }
            if at > self.present {
                self.tell(FarRecord { partition, number: None, at, others });
            }
        }
        self.follow(index, maximum);
        if *maximum != others {
            // More records have agreed, so the partition is not alone with them any more.
            self.partitions[index].alone = None;
        }
        let PartitionJump { free, records, .. } = &mut self.partitions[index];
        *free = if records.is_empty() { self.free } else { 0 };
    }

    /// Moves event time to the records that are not far ahead of it any more.
    fn follow(&mut self, partition: usize, maximum: &mut EventTime) {
        while let Some(first) = self.partitions[partition].records.first()
            && !self.is_jump(*maximum, first.at)
        {
            *maximum = first.at.max(*maximum);
            self.partitions[partition].records.remove(0);
        }
    }

    /// When a partition last had a record that moves event time or could have moved it. `last` is
    /// when its last batch came: a device with a wrong clock does not keep its partition from
    /// becoming idle.
    pub(super) fn heard(&self, partition: usize, last: Time) -> Time {
        self.partitions[partition].alone.map_or(last, |since| since.min(last))
    }

    /// How long the event time of the partition has stood still.
    fn stood(&self, partition: usize, maximum: EventTime, now: Time) -> Duration {
        let (at, since) = self.partitions[partition].stands;
        if at == maximum { now.since(since) } else { Duration::ZERO }
    }

    /// Moves event time to the latest waiting record that is not later than the machine's clock, if
    /// the partition has nothing else to say. `last` is when its last batch came, and `waits` says
    /// that the source has read everything that there is. True if event time has moved.
    pub(super) fn settle(
        &mut self,
        partition: usize,
        maximum: &mut EventTime,
        last: Time,
        now: Time,
        waits: bool,
    ) -> bool {
        if self.partitions[partition].records.is_empty() {
            return false;
        }
        // In the beginning there is nothing to compare with, and without a clock no pause means
        // anything.
        let at_once = *maximum == EventTime::MIN || self.present == EventTime::MAX;
        let is_silent = now.since(last) >= JUMP_SILENCE;
        let stands = is_silent || self.stood(partition, *maximum, now) >= JUMP_STANDSTILL;
        let moved = (stands || waits && at_once) && self.follow_clock(partition, maximum)
            || is_silent && self.begin(partition, maximum);
        if moved {
            self.partitions[partition].alone = None;
        }
        moved
    }

    /// The first records of a partition are all later than the machine's clock. If there are some,
    /// they are right about the time of the partition, for example in test data.
    fn begin(&mut self, partition: usize, maximum: &mut EventTime) -> bool {
        if !self.can_begin(partition, *maximum) {
            return false;
        }
        *maximum = self.partitions[partition].records.remove(0).at;
        self.follow(partition, maximum);
        true
    }

    fn can_begin(&self, partition: usize, maximum: EventTime) -> bool {
        let records = self.partitions[partition].records.len();
        maximum == EventTime::MIN && records >= JUMP_RECORDS_FIRST
    }

    fn follow_clock(&mut self, partition: usize, maximum: &mut EventTime) -> bool {
        let records = &mut self.partitions[partition].records;
        let true_ones = records.partition_point(|record| record.at <= self.present);
        let Some(latest) = records.drain(..true_ones).next_back() else { return false };
        *maximum = latest.at.max(*maximum);
        self.follow(partition, maximum);
        true
    }

    /// When [`Self::settle`] can move the event time of a silent partition.
    pub(super) fn due(
        &self,
        partition: usize,
        maximum: EventTime,
        last: Time,
        now: Time,
    ) -> Option<Time> {
        let first = self.partitions[partition].records.first()?;
        let silent = last + JUMP_SILENCE;
        match ahead(self.present, first.at) {
            0 => Some(silent),
            _ if self.can_begin(partition, maximum) => Some(silent),
            future => Some(silent.max(now + Duration::from_micros(future))),
        }
    }

    /// The partition has ended, so its event time does not matter any more.
    pub(super) fn end(&mut self, partition: usize) {
        self.partitions[partition].records.clear();
    }

    /// The event times that wait, for the snapshot.
    pub(super) fn waiting(&self, partition: usize) -> impl ExactSizeIterator<Item = EventTime> {
        self.partitions[partition].records.iter().map(|record| record.at)
    }

    pub(super) fn restore(&mut self, partition: usize, waiting: &[EventTime]) {
        let records = waiting.iter().map(|at| FutureRecord { at: *at, number: None });
        self.partitions[partition].records = records.collect();
    }

    #[inline(always)]
    pub(super) const fn wants_number(&self) -> bool {
        self.unnumbered.is_some()
    }

    /// Says which record of its partition the last one was.
    pub(super) fn number(&mut self, number: Option<u64>) {
        let Some((partition, at)) = self.unnumbered.take() else { return };
        let records = &mut self.partitions[partition as usize].records;
        if let Some(record) = records.iter_mut().rev().find(|record| record.at == at) {
            record.number = number;
        }
        for told in &mut self.told {
            if let JumpWarning::Next(far) = told
                && (far.partition, far.at) == (partition, at)
            {
                far.number = number;
            }
        }
    }

    fn tell(&mut self, far: FarRecord) {
        let told = &mut self.told[usize::from(far.at <= self.present)];
        if matches!(told, JumpWarning::Nothing) {
            *told = JumpWarning::Next(far);
        }
    }

    /// A far record of which the user should know; each is given once.
    pub(super) fn take_far(&mut self) -> Option<FarRecord> {
        let told = self.told.iter_mut().find(|told| matches!(told, JumpWarning::Next(_)))?;
        match core::mem::replace(told, JumpWarning::Known) {
            JumpWarning::Next(far) => Some(far),
            JumpWarning::Nothing | JumpWarning::Known => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use proptest::prelude::*;

    use super::super::{PartitionClocks, Watermarks};
    use super::*;
    use crate::common::limits::JUMP_MAX_DEFAULT;
    use crate::time::{hours, seconds};

    /// The time of the machine, in seconds.
    const PRESENT: i64 = 1_800_000_000;
    /// The time of the records, in seconds.
    const BEGIN: i64 = 1_700_000_000;

    fn clocks(watermarks: Watermarks) -> PartitionClocks {
        let mut clocks = PartitionClocks::new(watermarks, 1, Time::ZERO);
        clocks.set_clock(WallTime(PRESENT * 1_000_000));
        clocks
    }

    /// Reads records in one batch, and gives the event time after them, in seconds.
    fn read(
        clocks: &mut PartitionClocks,
        now: Time,
        records: impl IntoIterator<Item = i64>,
    ) -> i64 {
        clocks.on_batch(0, now);
        records.into_iter().for_each(|at| clocks.on_record(0, EventTime::from_seconds(at)));
        clocks.maxima()[0].0 / 1_000_000
    }

    #[test]
    fn event_time_follows_when_more_records_agree() {
        let few = JUMP_RECORDS as i64 - 1;
        for to in [BEGIN + 604_800, PRESENT + 604_800, 1_900_000_000_000] {
            let mut clocks = clocks(Watermarks::monotonic());
            read(&mut clocks, Time::ZERO, BEGIN..BEGIN + 200);
            assert_eq!(read(&mut clocks, Time::ZERO, to..to + few), BEGIN + 199);
            assert_eq!(read(&mut clocks, Time::ZERO, [BEGIN + 150]), BEGIN + 199);
            assert_eq!(read(&mut clocks, Time::ZERO, [to + few]), BEGIN + 199, "one disagreed");
            assert_eq!(read(&mut clocks, Time::ZERO, [to + few + 1]), to + few + 1);
        }
    }

    #[test]
    fn records_far_apart_move_event_time_one_after_the_other() {
        let mut clocks = clocks(Watermarks::monotonic());
        let daily = (0..1_000).map(|day| BEGIN + day * 86_400);
        let behind = (JUMP_RECORDS as i64 - 1) * 86_400;
        assert_eq!(read(&mut clocks, Time::ZERO, daily), BEGIN + 999 * 86_400 - behind);
        clocks.settle(Time::ZERO + JUMP_SILENCE, true);
        assert_eq!(read(&mut clocks, Time::ZERO, []), BEGIN + 999 * 86_400);
    }

    #[test]
    fn wrong_records_among_others_that_are_far_apart_do_not_add_up() {
        let count = 200 * JUMP_RECORDS as i64;
        for wrong in [PRESENT, BEGIN * 1_000] {
            let mut clocks = clocks(Watermarks::monotonic());
            for hour in 0..count {
                let at = BEGIN + hour * 3_600;
                let wrong = (hour % 50 == 0).then_some(wrong);
                let got = read(&mut clocks, Time::ZERO, wrong.into_iter().chain([at]));
                assert!(got <= at, "after {hour} hours");
            }
            let behind = EventTime::from_seconds(BEGIN + (count - 200) * 3_600);
            assert!(clocks.maxima()[0] >= behind, "it follows the others");
        }
    }

    #[test]
    fn a_live_stream_goes_on_after_a_pause_and_never_beyond_the_clock() {
        let mut clocks = clocks(Watermarks::monotonic());
        read(&mut clocks, Time::ZERO, PRESENT - 50_000..PRESENT - 40_000);
        let later = Time::ZERO + hours(11);
        // A device whose clock shows another time zone, an hour ahead.
        assert_eq!(read(&mut clocks, later, [PRESENT + 3_600]), PRESENT - 40_001);
        assert_eq!(read(&mut clocks, later, [PRESENT]), PRESENT, "it had stood still for long");
        assert_eq!(read(&mut clocks, later, [PRESENT + 3_600]), PRESENT, "half an hour is less");
        clocks.settle(later + JUMP_SILENCE, true);
        assert_eq!(clocks.maxima()[0], EventTime::from_seconds(PRESENT));
        // Its time is not later than the clock any more.
        let due = clocks.next_settle(later).expect("a record waits");
        assert_eq!(due, later + (hours(1) - CLOCK_ERROR_MAX));
        clocks.set_clock(WallTime((PRESENT + 3_600) * 1_000_000));
        clocks.settle(due, true);
        assert_eq!(clocks.maxima()[0], EventTime::from_seconds(PRESENT + 3_600));
        assert_eq!(clocks.next_settle(due), None);
    }

    #[test]
    fn the_present_is_no_limit_for_records_that_are_beyond_it() {
        let mut clocks = clocks(Watermarks::monotonic());
        let step = JUMP_MAX_DEFAULT.as_secs() as i64;
        let future = (0..200).map(|number| PRESENT + 604_800 + number * step);
        let last = PRESENT + 604_800 + 199 * step;
        assert_eq!(read(&mut clocks, Time::ZERO, future), last);
    }

    #[test]
    fn records_that_may_come_hours_late_may_be_hours_ahead() {
        let shuffled = [0, 7_200, 3_600, 10_000, 9_000].map(|later| BEGIN + later);
        for (lateness, expected) in [(hours(3), 10_000), (seconds(5), 0)] {
            let mut clocks = clocks(Watermarks::bounded(lateness));
            read(&mut clocks, Time::ZERO, [BEGIN; JUMP_RECORDS]);
            assert_eq!(read(&mut clocks, Time::ZERO, shuffled), BEGIN + expected);
        }
    }

    #[test]
    fn without_a_clock_the_records_decide_until_the_source_waits() {
        let mut clocks = PartitionClocks::new(Watermarks::bounded(seconds(5)), 1, Time::ZERO);
        clocks.set_clock(WallTime(5));
        read(&mut clocks, Time::ZERO, BEGIN..BEGIN + 200);
        assert_eq!(read(&mut clocks, Time::ZERO, [BEGIN * 1_000]), BEGIN + 199);
        clocks.settle(Time::ZERO, false);
        assert_eq!(clocks.maxima()[0], EventTime::from_seconds(BEGIN + 199));
        clocks.settle(Time::ZERO, true);
        assert_eq!(clocks.maxima()[0], EventTime::from_seconds(BEGIN * 1_000));
    }

    #[test]
    fn a_few_first_records_from_the_future_are_enough() {
        let mut clocks = clocks(Watermarks::monotonic());
        let silent = Time::ZERO + JUMP_SILENCE;
        read(&mut clocks, Time::ZERO, [PRESENT * 1_000, PRESENT * 2]);
        clocks.settle(silent, true);
        assert_eq!(clocks.maxima()[0], EventTime::MIN, "one of two may be wrong");
        read(&mut clocks, Time::ZERO, [PRESENT * 2 + 1]);
        assert_eq!(clocks.next_settle(Time::ZERO), Some(silent));
        clocks.settle(silent, true);
        assert_eq!(clocks.maxima()[0], EventTime::from_seconds(PRESENT * 2 + 1));
    }

    #[test]
    fn a_partition_that_is_read_late_does_not_begin_with_a_wrong_record() {
        let mut clocks = clocks(Watermarks::monotonic());
        let records = [PRESENT].into_iter().chain(BEGIN..BEGIN + 200);
        assert_eq!(read(&mut clocks, Time::ZERO + hours(1), records), BEGIN + 199);
    }

    #[test]
    fn a_partition_is_idle_if_all_its_records_are_far_ahead() {
        let mut clocks = clocks(Watermarks::monotonic().idle_after(seconds(5)));
        read(&mut clocks, Time::ZERO, PRESENT - 200..PRESENT);
        for second in 1..5 {
            let now = Time::ZERO + seconds(second);
            read(&mut clocks, now, [PRESENT * 1_000]);
            clocks.settle(now, true);
            clocks.advance(now);
            assert!(!clocks.is_idle(0), "since {second} s");
        }
        let now = Time::ZERO + seconds(6);
        read(&mut clocks, now, [PRESENT * 1_000]);
        clocks.advance(now);
        assert!(clocks.is_idle(0));
        read(&mut clocks, now, [PRESENT]);
        clocks.advance(now);
        assert!(!clocks.is_idle(0));
    }

    #[test]
    fn a_partition_with_more_to_read_is_not_idle_whatever_it_has_had() {
        for (is_unread, far) in [(true, PRESENT * 1_000), (false, PRESENT * 1_000), (true, PRESENT)]
        {
            let mut clocks = clocks(Watermarks::monotonic().idle_after(seconds(5)));
            read(&mut clocks, Time::ZERO, (PRESENT - 200..PRESENT).chain([far]));
            let now = Time::ZERO + seconds(6);
            clocks.keep_unread(now, |_| is_unread);
            clocks.advance(now);
            assert_eq!(clocks.is_idle(0), !is_unread, "after a record of {far}");
        }
    }

    #[test]
    fn a_partition_that_moves_event_time_does_not_become_idle() {
        for step in [1, 3_600] {
            let mut clocks = clocks(Watermarks::monotonic().idle_after(seconds(5)));
            let mut next = BEGIN;
            for second in 0..10 {
                let now = Time::ZERO + seconds(second);
                read(&mut clocks, now, (0..200).map(|number| next + number * step));
                next += 200 * step;
                clocks.advance(now);
                assert!(!clocks.is_idle(0), "after {second} s, with a record every {step} s");
            }
        }
    }

    /// The last time, in seconds, that such a test may draw.
    const FAR: i64 = i64::MAX / 2_000_000;

    /// Ordinary records, a second apart, among them some that are far ahead.
    fn records() -> impl Strategy<Value = Vec<i64>> {
        let far =
            prop_oneof![Just(86_400_i64), Just(40_000_000), Just(200_000_000), 0..1_000_000_i64];
        let jump = prop::option::weighted(0.4, far);
        prop::collection::vec((-5..10_i64, jump), 0..600).prop_map(|records| {
            let at = |(number, (late, far)): (i64, (i64, Option<i64>))| {
                // From the middle on, most of them may be far ahead.
                let base = if number > 300 { 10_000_000 } else { 0 };
                BEGIN + number - late + far.unwrap_or(base)
            };
            (0..).zip(records).map(at).collect()
        })
    }

    proptest! {
        #[test]
        fn batches_and_restarts_change_nothing(
            records in records(),
            cuts in prop::collection::vec((0..600_usize, any::<bool>()), 0..8),
        ) {
            let mut whole = clocks(Watermarks::monotonic());
            let expected = read(&mut whole, Time::ZERO, records.iter().copied());
            let mut parts = clocks(Watermarks::monotonic());
            let mut got = read(&mut parts, Time::ZERO, []);
            for (number, at) in records.iter().enumerate() {
                for (_, restarts) in cuts.iter().filter(|(cut, _)| *cut == number) {
                    let maximum = parts.maxima()[0];
                    let waiting: Vec<_> = parts.waiting(0).collect();
                    if *restarts {
                        parts = clocks(Watermarks::monotonic());
                        parts.set_maximum(0, maximum);
                        parts.set_waiting(0, &waiting);
                    }
                    parts.settle(Time::ZERO, false);
                }
                got = read(&mut parts, Time::ZERO, [*at]);
            }
            prop_assert_eq!(got, expected);
        }

        #[test]
        fn wrong_records_between_others_move_nothing(
            wrong in prop::collection::vec(prop::option::weighted(0.3, 2_000..FAR), 0..400),
        ) {
            let mut clocks = clocks(Watermarks::monotonic());
            let mut last = EventTime::MIN.0 / 1_000_000;
            for (number, wrong) in (0..).zip(wrong) {
                let far = wrong.map(|wrong| BEGIN + number + wrong);
                let got = read(&mut clocks, Time::ZERO, far.into_iter().chain([BEGIN + number]));
                prop_assert!(got == BEGIN + number || got == last && number < JUMP_RECORDS as i64);
                last = got;
            }
        }

        #[test]
        fn no_input_holds_event_time_for_ever(
            records in records(), to in BEGIN + 300_000_000..FAR
        ) {
            let mut clocks = clocks(Watermarks::monotonic());
            read(&mut clocks, Time::ZERO, records);
            let got = read(&mut clocks, Time::ZERO, vec![to; JUMP_RECORDS]);
            prop_assert_eq!(got, to);
        }
    }
}
