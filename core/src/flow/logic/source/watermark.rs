//! When a source task sends its watermark, and says that it is idle.

use super::SourceLogic;
use crate::api::source::Source;
use crate::clock::Emit;
use crate::flow::chain::push::Push;
use crate::limits::{
    RECORDS_PER_READER, WATERMARK_INTERVAL, WATERMARK_INTERVAL_MAX, WATERMARK_READERS_MAX,
};
use crate::time::{Duration, Time};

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
        // The end of the stream follows. An idle source would let other inputs advance the clock
        // downstream, and the results of windows that are still open there would come late.
        let is_over = clocks.all_done() && !self.discovers;
        let emit = clocks.watermark(now);
        self.pacer.refresh(clocks);
        match emit {
            Emit::Advance(at) => {
                self.idle = false;
                self.next.outputs().watermark(at);
            }
            Emit::Idle => self.idle |= !is_over,
            Emit::Unchanged => {}
        }
        // A batch of records that do not move event time has woken the readers.
        if self.idle && !is_over && !self.next.outputs().is_idle() {
            self.next.outputs().idle();
        }
        if self.idle
            && let Some(clocks) = self.next.clocks()
            && let Some(at) = clocks.advance_in_silence(now)
        {
            let outputs = self.next.outputs();
            outputs.watermark(at);
            outputs.idle();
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
