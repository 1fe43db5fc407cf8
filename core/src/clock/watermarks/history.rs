//! What the clocks of partitions know when a source reads history in the order of its time: where a
//! partition begins, and that it is not silent while others are read.

use super::{Custom, LAST, PartitionActivity, PartitionClocks, Strategy};
use crate::common::limits::JUMP_RECORDS_FIRST;
use crate::time::{Duration, EventTime, Time};

/// What is known about a partition besides the records that were read from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PartitionOutlook {
    /// Its watermark is at least this one.
    From(EventTime),
    /// Its records do not keep the declared bound, so its watermark stays at this one until it has
    /// been read.
    Unsorted(EventTime),
}

impl PartitionOutlook {
    pub(super) const UNKNOWN: Self = Self::From(EventTime::MIN);
}

/// The event times of the sample records of one partition.
#[derive(Clone, Debug)]
pub(crate) struct PartitionProbe {
    /// The strategy, with the state that the samples have given a custom generator.
    strategy: Strategy,
    /// The earliest time among the records at the partition's position.
    first: Option<EventTime>,
    latest: EventTime,
    samples: usize,
    is_unsorted: bool,
}

impl PartitionProbe {
    /// Takes the time of the next sample. `is_first` says that no record was left out before it.
    pub(crate) fn take(&mut self, at: EventTime, is_first: bool) {
        self.is_unsorted |= at < watermark(&self.strategy, self.latest);
        (self.latest, self.samples) = (self.latest.max(at), self.samples + 1);
        if let Strategy::Custom(Custom(generator)) = &mut self.strategy {
            generator.on_record(at);
        }
        if is_first {
            self.first = Some(self.first.map_or(at, |first| first.min(at)));
        }
    }
}

fn watermark(strategy: &Strategy, latest: EventTime) -> EventTime {
    match strategy {
        Strategy::None => EventTime::MIN,
        Strategy::Monotonic => latest,
        Strategy::Bounded(lateness) => latest - *lateness,
        Strategy::Custom(Custom(generator)) => generator.watermark(),
    }
}

impl PartitionClocks {
    /// True if watermarks follow from the event times of the records.
    pub(crate) const fn follows_records(&self) -> bool {
        self.watermarks.follows_records()
    }

    /// The number of partitions.
    pub(crate) const fn count(&self) -> u32 {
        self.maxima.len() as u32
    }

    /// True if nothing is known about the event time of a partition that has not ended.
    pub(crate) fn needs_probe(&self, partition: u32) -> bool {
        let index = partition as usize;
        self.activity[index] != PartitionActivity::Done
            && self.maxima[index] == EventTime::MIN
            && self.outlooks[index] == PartitionOutlook::UNKNOWN
    }

    /// A probe without samples.
    pub(crate) fn probe(&self) -> PartitionProbe {
        let strategy = self.watermarks.strategy.clone();
        PartitionProbe {
            strategy,
            first: None,
            latest: EventTime::MIN,
            samples: 0,
            is_unsorted: false,
        }
    }

    /// Takes what the samples of a partition have shown. A record that keeps the declared bound is
    /// not earlier than the watermark behind the first record, so the partition begins with that.
    /// Of a partition that is known to be unsorted, the samples are all of its records.
    pub(crate) fn learn(&mut self, partition: u32, probe: &PartitionProbe) {
        let is_scan = self.is_unsorted(partition);
        if probe.is_unsorted && !is_scan {
            return self.set_unsorted(partition);
        }
        // As in reading, one or two records from the future may have a wrong time.
        let is_sure =
            |first: &EventTime| probe.samples >= JUMP_RECORDS_FIRST || *first <= self.clock();
        let Some(first) = probe.first.filter(is_sure) else { return };
        let outlook = if is_scan { PartitionOutlook::Unsorted } else { PartitionOutlook::From };
        self.outlooks[partition as usize] = outlook(self.watermark_behind(first));
    }

    /// The watermark of a partition whose only record has this time.
    pub(super) fn watermark_behind(&self, at: EventTime) -> EventTime {
        let mut alone = self.probe();
        alone.take(at, true);
        watermark(&alone.strategy, at)
    }

    /// The source says that the partitions that are added from now on are in any order.
    pub(crate) const fn assume_unsorted(&mut self) {
        self.assumed = PartitionOutlook::Unsorted(EventTime::MIN);
        self.had_unsorted = true;
    }

    pub(crate) fn assumes_unsorted(&self) -> bool {
        self.assumed != PartitionOutlook::UNKNOWN
    }

    /// The open partitions that should be sorted, but whose probes were not.
    pub(crate) fn found_unsorted(&self) -> impl Iterator<Item = u32> {
        let count = if self.assumes_unsorted() { 0 } else { self.count() };
        (0..count).filter(|it| self.is_unsorted(*it) && self.rank(*it).is_some())
    }

    /// The partition holds the watermark back until it has been read.
    pub(crate) fn set_unsorted(&mut self, partition: u32) {
        self.outlooks[partition as usize] = PartitionOutlook::Unsorted(EventTime::MIN);
        self.had_unsorted = true;
    }

    pub(crate) fn is_unsorted(&self, partition: u32) -> bool {
        matches!(self.outlooks[partition as usize], PartitionOutlook::Unsorted(_))
    }

    /// True if an unsorted partition holds the watermark at the beginning of time.
    pub(crate) fn needs_scan(&self, partition: u32) -> bool {
        self.is_unsorted(partition) && self.rank(partition) == Some(EventTime::MIN)
    }

    /// A partition that never ends has been read as far as it goes. From here on, its watermark
    /// follows its records as in any stream.
    pub(crate) fn release_unsorted(&mut self, is_read: impl Fn(u32) -> bool) {
        if !self.had_unsorted {
            return;
        }
        for (partition, outlook) in (0..).zip(&mut self.outlooks) {
            if matches!(outlook, PartitionOutlook::Unsorted(_)) && is_read(partition) {
                *outlook = PartitionOutlook::UNKNOWN;
            }
        }
    }

    /// A partition holds nothing back before its first record: a seeded bug.
    pub(crate) const fn ignore_unread(&mut self) {
        self.ignores_unread = true;
    }

    /// The watermark of a partition; none if it is idle or done.
    pub(crate) fn rank(&self, partition: u32) -> Option<EventTime> {
        let takes_part =
            matches!(self.activity.get(partition as usize)?, PartitionActivity::Since(_));
        takes_part.then(|| self.reached(partition))
    }

    /// The watermark of a partition, even if it does not take part.
    pub(crate) fn reached(&self, partition: u32) -> EventTime {
        self.watermark_of(partition).min(LAST)
    }

    /// A partition has had no record for this time, which began before it was read. True if that
    /// makes it idle.
    pub(crate) fn on_silence(&mut self, partition: u32, silence: Duration) -> bool {
        let is_idle = self.watermarks.idleness().is_some_and(|idleness| silence >= idleness);
        let falls_idle = is_idle && self.rank(partition).is_some();
        if falls_idle {
            self.leave(partition, PartitionActivity::Idle);
        }
        falls_idle
    }

    /// The source has not looked at these partitions for this time, because it had to read others.
    /// So they were not silent, and their event time has not stood still for lack of records.
    pub(crate) fn pass_over(&mut self, now: Time, span: Duration, is_passed: impl Fn(u32) -> bool) {
        for (partition, activity) in (0..).zip(&mut self.activity) {
            if let PartitionActivity::Since(time) = activity
                && is_passed(partition)
            {
                *time = (*time + span).min(now);
                self.jumps.pass_over(partition as usize, now, span);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Watermarks;
    use crate::time::{WallTime, seconds};

    fn clocks(watermarks: Watermarks, samples: &[&[i64]]) -> PartitionClocks {
        let mut clocks = PartitionClocks::new(watermarks, samples.len() as u32, Time::ZERO);
        for (partition, times) in (0..).zip(samples) {
            let mut probe = clocks.probe();
            for (index, at) in times.iter().enumerate() {
                probe.take(EventTime::from_seconds(*at), index < 2);
            }
            clocks.learn(partition, &probe);
        }
        clocks
    }

    fn advance(second: i64) -> Option<EventTime> {
        Some(EventTime::from_seconds(second))
    }

    #[test]
    fn an_unread_partition_begins_at_its_first_time_less_the_bound() {
        let mut clocks = clocks(Watermarks::bounded(seconds(5)), &[&[103, 100, 150], &[200, 201]]);
        assert_eq!(clocks.advance(Time::ZERO), advance(95));
        clocks.done(0);
        assert_eq!(clocks.advance(Time::ZERO), advance(195));
    }

    #[test]
    fn a_partition_whose_probes_break_the_bound_holds_the_watermark_until_it_is_read() {
        let watermarks = Watermarks::bounded(seconds(5)).any_jump();
        let mut clocks = clocks(watermarks, &[&[100, 101, 150, 144], &[200, 201]]);
        clocks.on_batch(0, Time::ZERO);
        clocks.on_record(0, EventTime::from_seconds(150));
        assert_eq!(clocks.advance(Time::ZERO), None);
        clocks.release_unsorted(|_| true);
        assert_eq!(clocks.advance(Time::ZERO), advance(145));
    }

    #[test]
    fn a_scan_lets_an_unsorted_partition_hold_the_watermark_at_its_earliest_time() {
        let watermarks = Watermarks::bounded(seconds(5)).any_jump();
        let mut clocks = clocks(watermarks, &[&[150, 140], &[200, 201]]);
        assert!(clocks.needs_scan(0) && !clocks.needs_scan(1));
        let mut scan = clocks.probe();
        [150, 140, 100, 130]
            .into_iter()
            .for_each(|at| scan.take(EventTime::from_seconds(at), true));
        clocks.learn(0, &scan);
        clocks.on_batch(0, Time::ZERO);
        clocks.on_record(0, EventTime::from_seconds(150));
        assert_eq!(clocks.advance(Time::ZERO), advance(95));
        clocks.done(0);
        assert_eq!(clocks.advance(Time::ZERO), advance(195));
    }

    #[test]
    fn a_single_sample_from_the_future_does_not_move_the_watermark() {
        const NOW: i64 = 1_795_161_600;
        for (samples, expected) in [(1, None), (3, advance(2 * NOW))] {
            let mut clocks = PartitionClocks::new(Watermarks::monotonic(), 1, Time::ZERO);
            clocks.set_clock(WallTime(NOW * 1_000_000));
            let mut probe = clocks.probe();
            (0..samples).for_each(|_| probe.take(EventTime::from_seconds(2 * NOW), true));
            clocks.learn(0, &probe);
            assert_eq!(clocks.advance(Time::ZERO), expected);
        }
    }

    #[test]
    fn a_partition_that_is_passed_over_does_not_become_idle() {
        let mut clocks = clocks(Watermarks::monotonic().idle_after(seconds(3)), &[&[1], &[2]]);
        let now = Time::ZERO + seconds(4);
        clocks.pass_over(now, seconds(4), |partition| partition == 1);
        assert_eq!(clocks.advance(now), advance(2));
        assert!(clocks.is_idle(0) && !clocks.is_idle(1));
    }
}
