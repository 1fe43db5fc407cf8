//! Decides which partitions a source task reads next, and which ones wait: see
//! [`crate::protocol::pace`].

#[cfg(test)]
mod tests;

use alloc::vec::Vec;

use super::lead::BytesAhead;
use super::ranking::{PartitionRank, PartitionRanking};
use crate::api::source::{ReadOrder, TimeOrder};
use crate::clock::PartitionClocks;
use crate::common::limits::{LEAD_REPORTS, READ_FIRST_MAX, READ_ONLY_MAX};
use crate::protocol::pace::LeadLimit;
use crate::time::{EventTime, Time};

/// In which ways a source task can wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum PauseMode {
    /// It reads in any order, or its records have no event times of their own.
    #[default]
    Never,
    /// It reads a pipe. One program may write this pipe and the lowest partition, and it writes
    /// neither while one is full. So the task waits only for a partition that has records.
    Pipe,
    /// It does not pause single partitions.
    AsWhole,
    /// It pauses the partitions that are ahead.
    ByPartition,
}

/// The partitions that the source reads, as it was told last.
#[derive(Debug, Default, PartialEq, Eq)]
struct ReadAssignment {
    partitions: Vec<u32>,
    pauses_others: bool,
}

/// The order of reading of one source task.
#[derive(Debug, Default)]
pub(super) struct ReadPacer {
    /// The source reads its lowest partition first, even without pressure.
    is_sorted: bool,
    pub(super) patience: PauseMode,
    limit: Option<LeadLimit>,
    ranking: PartitionRanking,
    /// Never paused, because only reading shows that they have records again.
    idle: Vec<u32>,
    /// The partitions that have had a record, have begun or have ended since the last slice.
    touched: Vec<u32>,
    /// The partition of the last record.
    reading: u32,
    lead: BytesAhead,
    /// The bytes that the task had sent at the last slice, and at its last report.
    sent: u64,
    reported: u64,
    told: ReadAssignment,
    next: ReadAssignment,
    /// The list behind the idle partitions, and whether these have changed since. They come first:
    /// a record that waited behind the backlog of another partition would be late.
    with_idle: (Vec<u32>, bool),
    /// Since when partitions are paused.
    waits_since: Option<Time>,
    /// All of them are.
    pauses_all: bool,
    /// The source had no record ready at the end of its last time slice.
    is_dry: bool,
    /// The lowest partition, if it has had no record since the source was dry.
    starved: Option<u32>,
    /// The task's watermark, if the next one waits for an answer of the source.
    pub(super) asks_at: Option<EventTime>,
    /// The app master should hear at once how far the task is.
    pub(super) has_news: bool,
    /// Up to when the clocks know which partitions were passed over.
    passed_until: Time,
}

impl ReadPacer {
    pub(super) fn new(order: TimeOrder, follows_records: bool) -> Self {
        let waits = follows_records && order != TimeOrder::Any;
        Self {
            is_sorted: waits && order != TimeOrder::Stream,
            patience: if waits { PauseMode::ByPartition } else { PauseMode::Never },
            ..Self::default()
        }
    }

    pub(super) const fn is_sorted(&self) -> bool {
        self.is_sorted
    }

    /// False if there is nothing to decide. Such a pacer costs nothing.
    #[inline(always)]
    pub(super) const fn is_active(&self) -> bool {
        self.is_sorted || self.limit.is_some() || self.told.pauses_others
    }

    pub(super) const fn is_limited(&self) -> bool {
        self.limit.is_some()
    }

    /// Takes the answer of the app master. `sent` are the bytes that the task has sent so far.
    pub(super) fn set_limit(
        &mut self,
        limit: Option<LeadLimit>,
        sent: u64,
        clocks: &PartitionClocks,
    ) {
        let begins = self.limit.is_none() && limit.is_some();
        if limit.is_none() {
            (self.lead, self.waits_since) = (BytesAhead::default(), None);
        }
        self.limit = limit;
        if begins {
            (self.sent, self.reported) = (sent, sent);
            self.refresh(clocks);
        }
    }

    /// The next records are of this partition, or it has begun or ended.
    #[inline(always)]
    pub(super) fn touch(&mut self, partition: u32) {
        if self.is_active() {
            self.touched.push(partition);
        }
    }

    /// Looks at all partitions, because time has passed.
    pub(super) fn refresh(&mut self, clocks: &PartitionClocks) {
        if !self.is_active() {
            return;
        }
        (0..clocks.count()).for_each(|partition| self.ranking.update(partition, clocks));
        let idle = (0..clocks.count()).filter(|partition| clocks.is_idle(*partition));
        if !idle.clone().eq(self.idle.iter().copied()) {
            (self.idle, self.with_idle.1) = (idle.collect(), true);
        }
    }

    /// Takes note of the last slice. `sent` are the bytes that the task has sent so far, if it has
    /// a limit. True if it has read so much that the others should get its watermark now.
    pub(super) fn note(&mut self, clocks: &PartitionClocks, sent: u64) -> bool {
        let mut latest = EventTime::MIN;
        for partition in self.touched.drain(..).filter(|it| *it < clocks.count()) {
            self.ranking.update(partition, clocks);
            latest = latest.max(clocks.reached(partition));
            self.reading = partition;
            self.starved.take_if(|starved| *starved == partition);
        }
        let Some(limit) = &self.limit else { return false };
        if sent > self.sent {
            self.lead.add(latest, sent - self.sent);
        }
        self.sent = sent;
        let is_due = sent.saturating_sub(self.reported) > limit.allowance / LEAD_REPORTS;
        if is_due {
            (self.reported, self.has_news) = (sent, true);
        }
        is_due
    }

    /// The time slice has ended; with `is_dry`, because the source had no record ready. True if
    /// this lets it read partitions that were paused.
    pub(super) fn end_turn(&mut self, is_dry: bool) -> bool {
        self.is_dry = is_dry;
        if !is_dry || !self.is_active() {
            return false;
        }
        let lowest = self.lowest();
        core::mem::replace(&mut self.starved, lowest) != lowest && self.told.pauses_others
    }

    /// The partition with the lowest watermark, if the pacer is active.
    pub(super) fn lowest(&self) -> Option<u32> {
        self.ranking.first().map(|(_, partition)| partition)
    }

    /// True if the partition with the lowest watermark has nothing to read.
    pub(super) fn is_starved(&self) -> bool {
        if self.is_active() {
            self.starved.is_some() && self.starved == self.lowest()
        } else {
            self.is_dry
        }
    }

    /// The highest watermark that a partition can have and still be read.
    fn horizon(&mut self) -> EventTime {
        let is_starved = self.is_starved();
        let (Some(limit), Some((own, _))) = (&self.limit, self.ranking.first()) else {
            return EventTime::MAX;
        };
        let horizon = self.lead.horizon(own.min(limit.others), limit.allowance);
        let is_starved = if own <= limit.others { is_starved } else { limit.is_starved };
        // A sparse live stream must not delay a job that fits into its memory.
        let waits = match self.patience {
            PauseMode::Never => false,
            PauseMode::Pipe => !is_starved,
            PauseMode::AsWhole | PauseMode::ByPartition => !is_starved || limit.is_high,
        };
        // Other tasks may wait for this watermark, and a source answers only while it reads.
        let holds_others = self.asks_at.is_some_and(|sent| sent <= limit.others);
        match (waits, holds_others) {
            (false, _) => EventTime::MAX,
            (true, true) => horizon.max(own),
            (true, false) => horizon,
        }
    }

    /// Decides what the source reads next, and gives it the order if that has changed. `tell`
    /// returns whether the source follows it. False if the task has to wait as a whole.
    pub(super) fn decide(&mut self, now: Time, tell: impl FnOnce(ReadOrder<'_>) -> bool) -> bool {
        let horizon = self.horizon();
        let is_ahead = |rank: Option<PartitionRank>| rank.is_some_and(|(at, _)| at > horizon);
        if is_ahead(self.ranking.first()) {
            self.wait(now, true);
            return false;
        }
        let pauses = self.patience == PauseMode::ByPartition && is_ahead(self.ranking.last());
        let most = match (pauses, self.is_sorted) {
            (true, _) => READ_ONLY_MAX,
            (false, true) => READ_FIRST_MAX,
            (false, false) => 0,
        };
        let read = self.ranking.iter().take_while(|(at, _)| *at <= horizon).take(most);
        self.next.partitions.clear();
        self.next.partitions.extend(read.map(|(_, partition)| partition));
        self.next.pauses_others = pauses;
        if pauses {
            self.wait(now, false);
        } else {
            self.waits_since = None;
        }
        if !self.is_sorted {
            // A stream reads them side by side, so their order does not matter.
            self.next.partitions.sort_unstable();
        }
        if self.next != self.told || ((pauses || self.is_sorted) && self.with_idle.1) {
            core::mem::swap(&mut self.next, &mut self.told);
            if !tell(self.order()) && self.patience == PauseMode::ByPartition {
                (self.patience, self.waits_since) = (PauseMode::AsWhole, None);
                self.told.pauses_others = false;
            }
        }
        true
    }

    fn order(&mut self) -> ReadOrder<'_> {
        let ReadAssignment { partitions, pauses_others } = &self.told;
        let (list, is_stale) = &mut self.with_idle;
        list.clear();
        if *pauses_others || self.is_sorted {
            *is_stale = false;
            list.extend(self.idle.iter().filter(|idle| !partitions.contains(idle)));
        }
        list.extend(partitions);
        if *pauses_others { ReadOrder::only(list) } else { ReadOrder::first(list) }
    }

    fn wait(&mut self, now: Time, pauses_all: bool) {
        self.has_news |= self.waits_since.is_none() || (pauses_all && !self.pauses_all);
        self.waits_since.get_or_insert(now);
        self.pauses_all = pauses_all;
    }

    /// Since when partitions are paused; none if none is.
    pub(super) const fn waits_since(&self) -> Option<Time> {
        self.waits_since
    }

    /// The partitions that are paused, lowest first.
    pub(super) fn paused(&self) -> impl Iterator<Item = u32> {
        self.ranking.iter().map(|(_, partition)| partition).filter(|it| self.is_paused(*it))
    }

    pub(super) fn is_paused(&self, partition: u32) -> bool {
        self.waits_since.is_some()
            && (self.pauses_all || !self.told.partitions.contains(&partition))
    }

    /// The partition of another task for which the paused ones wait, with its source; none if they
    /// wait for the lowest of this task.
    pub(super) fn holder(&self) -> Option<&str> {
        let (limit, (own, _)) = (self.limit.as_ref()?, self.ranking.first()?);
        (limit.others < own).then_some(&limit.holder)
    }

    /// Tells the clocks which partitions the source has not looked at since the last call, so that
    /// these do not count as silent.
    pub(super) fn pass_over(
        &mut self,
        now: Time,
        clocks: &mut PartitionClocks,
        is_unread: impl Fn(u32) -> bool,
    ) {
        let span = now.since(self.passed_until);
        self.passed_until = self.passed_until.max(now);
        if !self.is_active() || self.patience == PauseMode::Never || span.is_zero() {
            return;
        }
        // A source that has records of one partition does not get to those that rank behind it.
        let reading = self.ranking.of(self.reading).filter(|_| self.is_sorted && !self.is_dry);
        clocks.pass_over(now, span, |partition| {
            let Some(rank) = self.ranking.of(partition) else { return false };
            reading.is_some_and(|reading| rank > reading)
                || self.is_paused(partition)
                || (self.is_sorted && is_unread(partition))
        });
    }
}
