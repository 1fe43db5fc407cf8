//! When a source task sends its watermark, and asks its source about silent partitions.

use alloc::string::String;

use super::{SourceLogic, standing};
use crate::api::source::{Source, is_real_partition};
use crate::common::limits::{
    RECORDS_PER_READER, WATERMARK_INTERVAL, WATERMARK_INTERVAL_MAX, WATERMARK_READERS_MAX,
};
use crate::dataplane::flow::chain::push::Push;
use crate::dataplane::stand_in::SourceOrStandIn;
use crate::time::{Duration, Time};

/// What a source says after [`Source::ask_for_ends`].
pub(super) struct SourceAnswers<'a, S> {
    source: &'a S,
    partitions: &'a [String],
    has_rested: bool,
}

impl<'a, S: Source> SourceAnswers<'a, S> {
    pub(super) const fn new(source: &'a S, partitions: &'a [String], has_rested: bool) -> Self {
        Self { source, partitions, has_rested }
    }

    /// [`Source::is_read_through`], or what the engine assumes if the source does not know.
    pub(super) fn is_read_through(&self, partition: u32) -> bool {
        self.source.is_read_through(partition).unwrap_or_else(|| {
            let is_read = self.has_rested && self.source.is_caught_up();
            !is_real_partition(&self.partitions[partition as usize])
                || (is_read && !self.source.is_unread(partition))
        })
    }
}

impl<S: Source, P: Push<S::Out>> SourceLogic<S, P> {
    /// Sends the stream's watermark if it has advanced and the last one is old enough.
    pub(super) fn watermark(&mut self, now: Time, force: bool) {
        let records = self.records.saturating_sub(self.watermark_records);
        let readers = self.next.outputs().most_lanes();
        if !force && !is_watermark_due(now.since(self.watermark_at), records, readers) {
            return;
        }
        self.watermark_at = now;
        self.watermark_records = self.records;
        // The source has one request at a time.
        let may_ask = self.load_table();
        self.check_first_snapshot();
        let Some(clocks) = self.next.clocks() else { return };
        if !force {
            clocks.on_busy();
        }
        self.pacer.pass_over(now, clocks, |partition| self.source.is_unread(partition));
        if clocks.trusts_statistics() {
            (0..clocks.count()).for_each(|it| clocks.set_earliest(it, self.source.earliest(it)));
        }
        clocks.settle(now, false);
        clocks.keep_unread(now, |partition| self.source.is_unread(partition));
        if let SourceOrStandIn::StandIn(source) = &self.source {
            for partition in (0..clocks.count()).filter(|it| source.is_cut_off(*it)) {
                clocks.on_silence(partition, Duration::MAX);
            }
        }
        let answers = SourceAnswers::new(&self.source, &self.partitions, self.has_rested);
        let was_asking = clocks.is_asking() || clocks.follows();
        let mut advanced = clocks.watermark(now, &|it| answers.is_read_through(it));
        // The end of the stream follows, so such a task follows no other one.
        let is_over = clocks.all_done() && !self.discovers;
        if may_ask
            && !is_over
            && let Some(partitions) = clocks.ask(now)
        {
            self.source.ask_for_ends(partitions);
            self.has_rested = false;
            let answers = SourceAnswers::new(&self.source, &self.partitions, false);
            advanced = clocks.watermark(now, &|it| answers.is_read_through(it)).or(advanced);
            self.has_asked = clocks.is_asking();
        }
        self.pacer.refresh(clocks);
        if !is_over {
            self.clock = standing::clock_of(clocks);
        }
        if let Some(at) = advanced {
            // Other tasks may be paused until they hear of a watermark that had to wait.
            self.pacer.has_news |= was_asking && self.pacer.is_limited();
            self.next.outputs().watermark(at);
        }
    }
}

/// True if a busy source sends its next watermark, after this time and this number of records.
/// Batches that would be nearly empty take longer than their records, so they wait.
fn is_watermark_due(passed: Duration, records: u64, readers: usize) -> bool {
    let is_worth = readers <= WATERMARK_READERS_MAX
        || records >= (readers * RECORDS_PER_READER) as u64
        || passed >= WATERMARK_INTERVAL_MAX;
    passed >= WATERMARK_INTERVAL && is_worth
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watermark_for_many_readers_waits_until_their_batches_have_something() {
        let due = |millis, records, readers| {
            is_watermark_due(Duration::from_millis(millis), records, readers)
        };
        assert!(!due(19, 1_000_000, 1) && due(20, 1, 1) && due(20, 1, 64));
        assert!(!due(19, 1_000_000, 100) && !due(20, 6_399, 100) && due(20, 6_400, 100));
        assert!(!due(999, 1, 100) && due(1_000, 1, 100));
    }
}
