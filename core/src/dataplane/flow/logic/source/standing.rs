//! What a source task says about its event time: to the other tasks, and in its metrics.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::pacer::PauseMode;
use super::watermark::SourceAnswers;
use super::{SourceLogic, micros};
use crate::api::source::{
    ConnectorFigure, FOLLOWS_CLOCK, IDLE_PARTITIONS, PAUSED_PARTITIONS, SILENT_SINCE, Source,
    UNANSWERED_SINCE, UNSORTED_PARTITIONS, WAITS_FOR_END, WAITS_SINCE, is_real_partition,
};
use crate::clock::PartitionClocks;
use crate::common::limits::UNANSWERED_AFTER;
use crate::dataplane::flow::chain::push::Push;
use crate::protocol::pace::{SourceClock, SourceStanding};
use crate::time::{EventTime, Time};

/// What followers need to know of these clocks.
pub(super) fn clock_of(clocks: &PartitionClocks) -> SourceClock {
    match clocks.candidate() {
        None => SourceClock::Follows(clocks.highest()),
        Some(candidate) if clocks.has_watermarks() => SourceClock::Active(candidate),
        Some(_) => SourceClock::NoWatermarks,
    }
}

impl<S: Source, P: Push<S::Out>> SourceLogic<S, P> {
    pub(super) fn partition_name(&self, partition: u32) -> String {
        self.partitions.get(partition as usize).cloned().unwrap_or_default()
    }

    pub(super) fn own_standing(&mut self) -> SourceStanding {
        let (is_loaded, sent) = (self.next.outputs().is_loaded(), self.next.outputs().clock());
        let (clock, follows) = (self.clock, self.clock.follows());
        let is_starved = self.pacer.is_starved() && !follows;
        let Some(clocks) = self.next.clocks().filter(|clocks| clocks.has_watermarks()) else {
            // Event time waits for the end of a table. An endless source never gets there.
            let is_table = self.is_bounded && self.rewinds && !is_loaded && !follows;
            return SourceStanding {
                watermark: is_table.then_some(EventTime::MIN),
                clock,
                is_starved,
                ..SourceStanding::UNKNOWN
            };
        };
        let never_waits = clocks.follows_records() && self.pacer.patience == PauseMode::Never;
        let lowest = if self.pacer.is_active() { self.pacer.lowest() } else { clocks.holder() };
        // Without a partition that takes part, other tasks or the machine's clock move the
        // watermark, or the task is about to end.
        let counts = !is_loaded && (lowest.is_some() || follows || !clocks.follows_records());
        SourceStanding {
            watermark: counts.then_some(sent),
            clock,
            partition: lowest.map(|lowest| self.partition_name(lowest)).unwrap_or_default(),
            is_starved,
            is_waiting: self.pacer.waits_since().is_some(),
            is_unordered: never_waits && self.rewinds,
            unsorted: self.unsorted.first().map(|first| self.partition_name(*first)),
        }
    }

    /// A monotonic time in seconds since 1970.
    fn second(&self, time: Time) -> u64 {
        u64::try_from(self.wall_at_zero.0.saturating_add(micros(time)) / 1_000_000).unwrap_or(0)
    }

    pub(super) fn partition_metrics(&mut self) -> Vec<ConnectorFigure> {
        let Some(clocks) = self.next.clocks().filter(|clocks| clocks.has_watermarks()) else {
            return Vec::new();
        };
        let figure = |name: &str, of, value| ConnectorFigure { name: name.into(), of, value };
        let (idle, holder) = (clocks.idle() as u64, clocks.holder_since());
        let answers = SourceAnswers::new(&self.source, &self.partitions, self.has_rested);
        let unanswered = clocks.unanswered(&|partition| answers.is_read_through(partition));
        let should_be_sorted = self.pacer.is_sorted() && !clocks.assumes_unsorted();
        let waits_for_end = holder.is_some_and(|(partition, _)| {
            clocks.is_unsorted(partition) && !self.rewinds && self.source.is_read_once(partition)
        });
        let mut figures = Vec::new();
        if clocks.follows_clock() {
            figures.push(figure(FOLLOWS_CLOCK, String::new(), 1));
        }
        if let Some((partition, since)) = holder {
            if waits_for_end {
                figures.push(figure(WAITS_FOR_END, self.partition_name(partition), 1));
            }
            // A partition that the source has not reached yet is not silent.
            let since = if self.source.is_unread(partition) { self.ran_at } else { since };
            figures.push(figure(SILENT_SINCE, self.partition_name(partition), self.second(since)));
        }
        if let Some((partition, since)) = unanswered
            && self.ran_at.since(since) >= UNANSWERED_AFTER
        {
            let name = self.partition_name(partition);
            // The name of the partition that stands for later files means nothing to people.
            let name = if is_real_partition(&name) { name } else { String::new() };
            figures.push(figure(UNANSWERED_SINCE, name, self.second(since)));
        }
        figures.push(figure(IDLE_PARTITIONS, String::new(), idle));
        if should_be_sorted {
            figures.push(figure(UNSORTED_PARTITIONS, String::new(), self.unsorted.len() as u64));
        }
        let (since, first) = (self.pacer.waits_since(), self.pacer.paused().next());
        if let (Some(since), Some(first), Some(lowest)) = (since, first, self.pacer.lowest()) {
            let own = || format!("the partition {} of {}", self.partition_name(lowest), self.name);
            let holder = self.pacer.holder().map_or_else(own, String::from);
            let count = self.pacer.paused().count() as u64;
            figures.push(figure(PAUSED_PARTITIONS, self.partition_name(first), count));
            figures.push(figure(WAITS_SINCE, holder, self.second(since)));
        }
        figures
    }
}
