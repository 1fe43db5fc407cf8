//! How a source derives event time: the state of each partition.

mod arrivals;
mod history;
mod silent;
mod statistics;
mod stragglers;

use alloc::string::String;
use alloc::vec::Vec;

use super::far::{FarRecord, far_off};
use super::jumps::TimeJumps;
use super::machine::{ArrivalClock, SilentAdvance};
pub use super::strategy::{Custom, Strategy, WatermarkGenerator, Watermarks};
use super::unit::{TimeUnitCheck, WrongUnit};
use crate::common::limits::IDLE_AGAIN_AFTER;
use crate::time::{Duration, EventTime, Time, WallTime};

use history::PartitionOutlook;
pub(crate) use history::PartitionProbe;
use silent::PendingWatermark;
use statistics::StatisticsUse;
use stragglers::StragglerWatch;

/// The last time that a clock can pass: only the end of the stream is later. An operator that waits
/// until its clock has passed a record takes later records for records of this time.
pub(crate) const LAST: EventTime = EventTime(i64::MAX - 1);

/// The event times of the partitions that the task of a source reads, numbered from 0.
///
/// The task's watermark is the lowest of the partitions that take part, and it never goes back. A
/// partition without records takes part, and so stops the watermark, until it is idle. Partitions
/// that are idle or done do not take part, but the watermark passes an idle one only after the
/// source has been asked for its records. If no partition takes part, the task follows other tasks.
/// The watermark only becomes the end of time when the stream ends.
///
/// When an idle partition wakes, it returns with the event time that it had. Its records that are
/// earlier than the watermark are late.
///
/// Methods that take a partition panic if there is no partition with this number.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct PartitionClocks {
    watermarks: Watermarks,
    /// The latest event time of each partition.
    maxima: Vec<EventTime>,
    /// One for each partition if the strategy is custom; otherwise empty.
    generators: Vec<Custom>,
    /// There are generators or statistics, which need each record.
    watches_records: bool,
    statistics: StatisticsUse,
    activity: Vec<PartitionActivity>,
    /// What the probes of each partition have shown.
    outlooks: Vec<PartitionOutlook>,
    /// False if no partition was ever unsorted, so that none has to be looked for.
    had_unsorted: bool,
    /// What is known about a partition before its probes.
    assumed: PartitionOutlook,
    /// Seeded bugs.
    ignores_unread: bool,
    ignores_answers: bool,
    /// True for those that were idle before a restart, until they have a record.
    were_idle: Vec<bool>,
    /// The source has read everything that came before it was opened.
    is_caught_up: bool,
    current: EventTime,
    stragglers: StragglerWatch,
    /// The lowest watermark of the partitions that took part at the last look; none if none did.
    candidate: Option<EventTime>,
    /// How far the watermark may go without a candidate.
    target: EventTime,
    /// How far the machine's clock has moved the watermark in a silence.
    advanced: EventTime,
    pending: Option<PendingWatermark>,
    /// The partitions that stand for those which the source finds later.
    later: Vec<u32>,
    /// The records that are too far ahead to move the event time of their partition.
    jumps: TimeJumps,
    units: TimeUnitCheck,
    /// With `any_jump`, a time that seems to have the wrong unit does not stop the job.
    trusts_times: bool,
    /// What the records get that have the time of their arrival.
    arrival: Option<ArrivalClock>,
    /// The present record gets the earliest time if it has this one.
    backdated: EventTime,
    silence: SilentAdvance,
    /// The partition that stands for the next files, if the task has it.
    next_files: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PartitionActivity {
    /// The time of its last record, or the time at which the task started to read it.
    Since(Time),
    Idle,
    Done,
}

impl PartitionClocks {
    /// The clocks of this number of partitions, of which nothing has been read yet.
    #[must_use]
    pub fn new(watermarks: Watermarks, partitions: u32, now: Time) -> Self {
        // Other generators decide by themselves how far a record moves them, and no time of arrival
        // is wrong.
        let is_ours = matches!(watermarks.strategy, Strategy::Monotonic | Strategy::Bounded(_));
        let is_ours = is_ours && !watermarks.is_arrival;
        let mut clocks = Self {
            jumps: TimeJumps::new(watermarks.jump_max.filter(|_| is_ours)),
            units: TimeUnitCheck::Unsuspected,
            trusts_times: watermarks.jump_max.is_none(),
            arrival: watermarks.is_arrival.then(ArrivalClock::new),
            silence: SilentAdvance::new(watermarks.advance_after),
            watches_records: matches!(watermarks.strategy, Strategy::Custom(_)),
            statistics: StatisticsUse::Unused,
            watermarks,
            maxima: Vec::new(),
            generators: Vec::new(),
            activity: Vec::new(),
            outlooks: Vec::new(),
            had_unsorted: false,
            assumed: PartitionOutlook::UNKNOWN,
            next_files: None,
            ignores_unread: false,
            ignores_answers: false,
            were_idle: Vec::new(),
            is_caught_up: false,
            backdated: EventTime::MIN,
            current: EventTime::MIN,
            stragglers: StragglerWatch::Looking,
            candidate: Some(EventTime::MIN),
            target: EventTime::MIN,
            advanced: EventTime::MIN,
            pending: None,
            later: Vec::new(),
        };
        for _ in 0..partitions {
            clocks.add(now);
        }
        clocks
    }

    /// Adds a partition and returns its number.
    pub fn add(&mut self, now: Time) -> u32 {
        let partition = self.maxima.len() as u32;
        self.maxima.push(EventTime::MIN);
        self.jumps.add(now);
        self.activity.push(PartitionActivity::Since(now));
        self.outlooks.push(self.assumed);
        self.were_idle.push(false);
        if let Strategy::Custom(generator) = &self.watermarks.strategy {
            self.generators.push(generator.clone());
        }
        partition
    }

    /// Gives the number of a partition that is done to another one, of which nothing has been read.
    pub fn restart(&mut self, partition: u32, now: Time) {
        let index = partition as usize;
        self.silence.forgotten = self.silence.forgotten.max(self.watermark_of(partition));
        self.maxima[index] = EventTime::MIN;
        self.outlooks[index] = self.assumed;
        self.jumps.restart(index, now);
        self.activity[index] = PartitionActivity::Since(now);
        self.were_idle[index] = false;
        if let Strategy::Custom(generator) = &self.watermarks.strategy {
            self.generators[index] = generator.clone();
        }
    }

    /// A record was read. Call [`Self::on_batch`] for its batch, too.
    #[inline(always)]
    pub fn on_record(&mut self, partition: u32, at: EventTime) {
        let maximum = &mut self.maxima[partition as usize];
        if self.jumps.is_step(partition as usize, *maximum, at) {
            *maximum = at.max(*maximum);
        } else {
            self.check_jump(partition, at);
        }
        if at < self.current {
            self.on_straggler(partition, at);
        }
        if self.watches_records {
            self.watch(partition, at);
        }
    }

    // Not inlined, so that the loop over records stays small.
    #[inline(never)]
    fn check_jump(&mut self, partition: u32, at: EventTime) {
        // The first records of a partition show the unit. A record from the future has a warning of
        // its own, and a time of arrival has no unit that a job could get wrong.
        if self.maxima[partition as usize] == EventTime::MIN
            && self.arrival.is_none()
            && !self.jumps.is_future(EventTime::MIN, at)
        {
            let earliest = self.jumps.waiting(partition as usize).next();
            self.units.on_early_record(partition, at, earliest);
        }
        let maximum = &mut self.maxima[partition as usize];
        let now = match self.activity[partition as usize] {
            PartitionActivity::Since(now) => now,
            PartitionActivity::Idle | PartitionActivity::Done => Time::ZERO,
        };
        self.jumps.on_record(partition, at, maximum, now);
    }

    // Not inlined, so that the loop over records stays small for the other strategies.
    #[inline(never)]
    fn watch(&mut self, partition: u32, at: EventTime) {
        if let Some(generator) = self.generators.get_mut(partition as usize) {
            generator.0.on_record(at);
        }
        self.check_statistics(partition, at);
    }

    /// Records were read. So the partition is not idle, unless it has only had records for a while
    /// of which none was given to [`Self::on_record`]. A partition that was done is read again.
    pub(crate) fn on_batch(&mut self, partition: u32, now: Time) {
        let index = partition as usize;
        let last =
            match core::mem::replace(&mut self.activity[index], PartitionActivity::Since(now)) {
                PartitionActivity::Since(last) => last,
                PartitionActivity::Idle | PartitionActivity::Done => now,
            };
        self.were_idle[index] = false;
        self.jumps.on_batch(index, self.maxima[index], last, now);
    }

    /// Time passes: call it before records are read. `wall` is what the machine's clock shows.
    pub fn tick(&mut self, now: Time, wall: WallTime) {
        self.set_clock(wall);
        if let Some(arrival) = &mut self.arrival {
            arrival.advance(now, wall);
        }
    }

    /// The event time that a record gets, if the one that it has is `at`.
    #[inline(always)]
    #[must_use]
    pub const fn time_of(&self, at: EventTime) -> EventTime {
        match self.arrival {
            None => at,
            Some(arrival) => arrival.now(),
        }
    }

    /// The present record is a row of a first snapshot, to which its source has given this time.
    pub(crate) fn backdate(&mut self, snapshot_time: Option<EventTime>) {
        self.backdated = snapshot_time.unwrap_or(EventTime::MIN);
    }

    /// The time with which a record goes on. Its partition's clock gets the one that it had.
    #[inline(always)]
    pub(crate) fn time_passed_on(&self, at: EventTime) -> EventTime {
        if at == self.backdated { EventTime::MIN } else { at }
    }

    /// What the machine's clock shows. Event time does not follow a single record beyond it. A
    /// clock that was never called, or that shows a time before 2020, is not set, and limits
    /// nothing.
    pub fn set_clock(&mut self, wall: WallTime) {
        self.jumps.set_clock(wall);
    }

    /// Lets the event time of partitions that have nothing else to say follow a record that is far
    /// ahead, if the machine's clock agrees. Call it before [`Self::watermark`]. `waits` says that
    /// the source has read everything that there is.
    pub fn settle(&mut self, now: Time, waits: bool) {
        for (index, activity) in self.activity.iter_mut().enumerate() {
            let last = match *activity {
                PartitionActivity::Since(last) => last,
                PartitionActivity::Idle => Time::ZERO,
                PartitionActivity::Done => continue,
            };
            if self.jumps.settle(index, &mut self.maxima[index], last, now, waits) {
                // It has news, so it is not idle.
                *activity = PartitionActivity::Since(now);
            }
        }
    }

    /// When [`Self::settle`] has something to do if no record comes until then.
    #[must_use]
    pub(crate) fn next_settle(&self, now: Time) -> Option<Time> {
        let due = self.activity.iter().enumerate().filter_map(|(index, activity)| match activity {
            PartitionActivity::Since(last) => self.jumps.due(index, self.maxima[index], *last, now),
            PartitionActivity::Idle => self.jumps.due(index, self.maxima[index], Time::ZERO, now),
            PartitionActivity::Done => None,
        });
        due.min()
    }

    /// The task could not read for this time, because its readers were slow. Time blocked by slow
    /// consumers does not count towards a partition's idle timeout.
    pub(crate) fn on_back_pressure(&mut self, span: Duration) {
        for activity in &mut self.activity {
            if let PartitionActivity::Since(time) = activity {
                *time = *time + span;
            }
        }
        self.jumps.on_back_pressure(span);
        self.silence.on_back_pressure(span);
    }

    /// The source has more to read.
    pub(crate) fn on_busy(&mut self) {
        self.jumps.on_busy();
    }

    /// The source has read everything that came before it was opened. So a partition that was idle
    /// then, and has had no record since, is idle again soon.
    pub(crate) const fn on_caught_up(&mut self) {
        self.is_caught_up = true;
    }

    /// The partition was read to its end.
    pub fn done(&mut self, partition: u32) {
        self.leave(partition, PartitionActivity::Done);
        self.jumps.end(partition as usize);
    }

    /// Call it before [`Self::watermark`]. A partition that the source has not reached yet is not
    /// silent, so it does not become idle.
    pub(crate) fn keep_unread(&mut self, now: Time, is_unread: impl Fn(u32) -> bool) {
        for partition in self.overdue(now) {
            if is_unread(partition) {
                self.activity[partition as usize] = PartitionActivity::Since(now);
                self.jumps.on_unread(partition as usize);
            }
        }
    }

    /// When event time continues next if no record comes until then; none if it stands still.
    #[must_use]
    pub fn next_step(&self, now: Time) -> Option<Time> {
        match self.arrival {
            Some(arrival) => Some(now + arrival.next_step()),
            None if self.follows() => self.silence.next_step(now),
            None => None,
        }
    }

    /// When the next partition becomes idle if it has no record until then; none if no partition
    /// can.
    #[must_use]
    pub(crate) fn next_idle(&self) -> Option<Time> {
        let silence = self.watermarks.idleness()?;
        let activity = self.activity.iter().enumerate();
        let idle = activity.filter_map(|(index, activity)| match activity {
            PartitionActivity::Since(time) => Some(self.idle_at(index, *time, silence)),
            PartitionActivity::Idle | PartitionActivity::Done => None,
        });
        idle.min()
    }

    /// When a partition becomes idle whose last batch came at `last`.
    fn idle_at(&self, index: usize, last: Time, silence: Duration) -> Time {
        let is_again = self.were_idle[index] && self.is_caught_up;
        let silence = if is_again { silence.min(IDLE_AGAIN_AFTER) } else { silence };
        self.jumps.heard(index, last) + silence
    }

    /// The watermark that was emitted last.
    #[must_use]
    pub const fn current(&self) -> EventTime {
        self.current
    }

    /// The partition that holds the watermark back: the lowest of those that take part. None if no
    /// partition takes part, or if event time is that of the machine's clock.
    #[must_use]
    pub fn holder(&self) -> Option<u32> {
        let lowest = self.participants().min_by_key(|(_, watermark)| *watermark);
        lowest.filter(|_| self.arrival.is_none()).map(|(partition, _)| partition)
    }

    /// The partition that holds the watermark back, and when it last had a record that could move
    /// it. None if the source has no watermarks, or if no partition takes part.
    #[must_use]
    pub(crate) fn holder_since(&self) -> Option<(u32, Time)> {
        let partition = self.holder().filter(|_| self.has_watermarks())?;
        match self.activity[partition as usize] {
            PartitionActivity::Since(last) => {
                Some((partition, self.jumps.heard(partition as usize, last)))
            }
            PartitionActivity::Idle | PartitionActivity::Done => None,
        }
    }

    /// True if event time can advance before the stream ends.
    #[must_use]
    pub const fn has_watermarks(&self) -> bool {
        !matches!(self.watermarks.strategy, Strategy::None)
    }

    /// True if event time is that of the machine's clock.
    pub(crate) const fn follows_clock(&self) -> bool {
        self.arrival.is_some()
    }

    /// How many partitions are idle.
    #[must_use]
    pub fn idle(&self) -> usize {
        self.activity.iter().filter(|activity| **activity == PartitionActivity::Idle).count()
    }

    /// True if every partition was read to its end.
    #[must_use]
    pub fn all_done(&self) -> bool {
        self.activity.iter().all(|activity| *activity == PartitionActivity::Done)
    }

    /// True if the partition is idle.
    #[must_use]
    pub fn is_idle(&self, partition: u32) -> bool {
        self.activity[partition as usize] == PartitionActivity::Idle
    }

    /// True if the position of the partition has to say that it is idle. It also does so if that
    /// was the case before a restart, and the partition has had no record since.
    #[must_use]
    pub(crate) fn was_idle(&self, partition: u32) -> bool {
        self.is_idle(partition) || self.were_idle[partition as usize]
    }

    /// The latest event time of each partition, for the snapshot; [`EventTime::MIN`] if it has had
    /// no record.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn maxima(&self) -> &[EventTime] {
        &self.maxima
    }

    /// The event time of a partition, for the snapshot: that of its latest record, or that of the
    /// machine's clock if records have the time of their arrival. None if there is no such
    /// partition.
    ///
    /// If event time has continued in a silence, it is the one that leads to the present watermark.
    /// So after a restart event time resumes from there.
    #[must_use]
    pub fn latest(&self, partition: u32) -> Option<EventTime> {
        let maximum = self.time_of(*self.maxima.get(partition as usize)?);
        let goes_on = self.follows() && self.advanced > EventTime::MIN;
        let reached = match self.watermarks.strategy {
            Strategy::Monotonic => self.advanced,
            Strategy::Bounded(lateness) => self.advanced + lateness,
            Strategy::None | Strategy::Custom(_) => return Some(maximum),
        };
        // A partition without records has nothing to resume from.
        Some(if goes_on && maximum > EventTime::MIN { maximum.max(reached) } else { maximum })
    }

    /// Restores the latest event time of a partition.
    pub(crate) fn set_maximum(&mut self, partition: u32, maximum: EventTime) {
        self.maxima[partition as usize] = maximum;
        if let Some(arrival) = &mut self.arrival {
            arrival.restore(maximum);
        }
        if let Some(generator) = self.generators.get_mut(partition as usize)
            && maximum > EventTime::MIN
        {
            generator.0.on_record(maximum);
        }
    }

    /// The partition was idle when its position was saved. The source may find records that have
    /// come meanwhile. So it is idle again after [`Self::on_caught_up`], and after a short time.
    pub(crate) fn set_idle(&mut self, partition: u32) {
        self.were_idle[partition as usize] = true;
    }

    /// The event times of the records that are too far ahead to move that of their partition, for
    /// the snapshot.
    pub fn waiting(&self, partition: u32) -> impl ExactSizeIterator<Item = EventTime> {
        self.jumps.waiting(partition as usize)
    }

    /// Restores what [`Self::waiting`] has given.
    pub(crate) fn set_waiting(&mut self, partition: u32, waiting: &[EventTime]) {
        self.jumps.restore(partition as usize, waiting);
    }

    /// True if the last record is far ahead, and [`Self::number`] should say which one it was.
    #[inline(always)]
    #[must_use]
    pub(crate) const fn wants_number(&self) -> bool {
        self.jumps.wants_number()
    }

    /// Says which record of its partition the last one was, if that is known.
    pub fn number(&mut self, number: Option<u64>) {
        self.jumps.number(number);
    }

    /// A record that is far ahead and of which the user should know. Each is given once.
    pub(crate) fn take_far(&mut self) -> Option<FarRecord> {
        self.jumps.take_far().filter(|_| !self.assumes_unsorted())
    }

    /// A record whose time has the wrong unit, as good as certainly.
    pub(crate) fn certain_wrong_unit(&self) -> Option<WrongUnit> {
        self.units.certain().filter(|_| !self.trusts_times)
    }

    /// A record whose time was probably read with the wrong unit. Only one is given, once.
    pub(crate) fn take_wrong_unit(&mut self) -> Option<WrongUnit> {
        self.units.take()
    }

    /// Why the author wants this record in the quarantine; none if it is not from the future.
    #[inline(always)]
    #[must_use]
    pub fn refusal(&self, partition: u32, at: EventTime) -> Option<String> {
        if self.watermarks.quarantines_future { self.future(partition, at) } else { None }
    }

    #[inline(never)]
    fn future(&self, partition: u32, at: EventTime) -> Option<String> {
        let others = self.maxima[partition as usize];
        let is_future = self.jumps.is_future(others, at);
        is_future.then(|| ["it has the time ", &far_off(at, others, self.jumps.clock())].concat())
    }

    /// Follows each record, however far it is ahead: a seeded bug.
    pub(crate) fn follow_any_jump(&mut self) {
        self.jumps.follow_any();
    }

    /// The machine's clock, as event time.
    #[must_use]
    pub const fn clock(&self) -> EventTime {
        self.jumps.clock()
    }

    fn fall_idle(&mut self, now: Time) {
        for partition in self.overdue(now) {
            self.leave(partition, PartitionActivity::Idle);
        }
    }

    /// A partition does not take part any more.
    fn leave(&mut self, partition: u32, activity: PartitionActivity) {
        let index = partition as usize;
        if let PartitionActivity::Since(last) =
            core::mem::replace(&mut self.activity[index], activity)
        {
            self.silence.begin(self.jumps.heard(index, last));
        }
    }

    /// The partitions that take part although they have been silent for too long.
    fn overdue(&self, now: Time) -> Vec<u32> {
        let Some(silence) = self.watermarks.idleness() else { return Vec::new() };
        let is_silent = |(partition, activity): &(u32, &PartitionActivity)| match **activity {
            PartitionActivity::Since(time) => {
                now >= self.idle_at(*partition as usize, time, silence)
            }
            PartitionActivity::Idle | PartitionActivity::Done => false,
        };
        let silent = (0..).zip(&self.activity).filter(is_silent);
        silent.map(|(partition, _)| partition).collect()
    }

    /// The partitions that take part, each with its own watermark.
    fn participants(&self) -> impl Iterator<Item = (u32, EventTime)> {
        (0..)
            .zip(&self.activity)
            .filter(|(_, activity)| matches!(activity, PartitionActivity::Since(_)))
            .filter(|(it, _)| !self.ignores_unread || self.maxima[*it as usize] > EventTime::MIN)
            .map(|(partition, _)| (partition, self.watermark_of(partition)))
    }

    fn watermark_of(&self, partition: u32) -> EventTime {
        let maximum = self.maxima[partition as usize];
        let least = match self.outlooks[partition as usize] {
            PartitionOutlook::From(least) => least,
            PartitionOutlook::Unsorted(held) => return held,
        };
        let read = match &self.watermarks.strategy {
            Strategy::None => EventTime::MIN,
            Strategy::Monotonic => maximum,
            Strategy::Bounded(lateness) => maximum - *lateness,
            Strategy::Custom(_) => self.generators[partition as usize].0.watermark(),
        };
        read.max(least)
    }
}

#[cfg(test)]
mod tests;
