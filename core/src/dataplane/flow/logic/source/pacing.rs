//! Keeps the pacer of a source task, its clocks and its source in step.

use super::{SourceLogic, micros};
use crate::api::source::Source;
use crate::dataplane::flow::chain::push::Push;
use crate::time::{EventTime, Time};

impl<S: Source, P: Push<S::Out>> SourceLogic<S, P> {
    /// Tells the source which partitions to read in the next slice. False if it has to wait.
    #[inline(never)]
    pub(super) fn keep_pace(&mut self, now: Time) -> bool {
        let is_due = self.note_slice() | self.leave_finished(now);
        let reads = self.decide_order(now);
        // The others must know how far a task is that waits for them.
        if is_due || !reads {
            if let Some(clocks) = self.next.clocks() {
                clocks.on_busy();
            }
            let before = self.next.outputs().clock();
            self.watermark(now, true);
            self.pacer.has_news |= self.next.outputs().clock() != before;
        }
        reads || (self.has_asked && self.decide_order(now))
    }

    fn decide_order(&mut self, now: Time) -> bool {
        let asking = self.next.clocks().filter(|clocks| clocks.is_asking());
        self.pacer.asks_at = asking.map(|clocks| clocks.current());
        self.pacer.decide(now, |order| self.sequence.is_none() && self.source.set_order(order))
    }

    /// Makes the lowest partition idle if nothing has been written to it for that long. True if it
    /// has done so.
    pub(super) fn leave_finished(&mut self, now: Time) -> bool {
        let lowest = self.pacer.lowest().filter(|_| self.pacer.is_limited());
        let found = lowest.and_then(|lowest| Some((lowest, self.source.silent_since(lowest)?)));
        let (Some((lowest, since)), Some(clocks)) = (found, self.next.clocks()) else {
            return false;
        };
        let wall = self.wall_at_zero.0.saturating_add(micros(now));
        let is_idle = clocks.on_silence(lowest, EventTime(wall).since(EventTime(since.0)));
        if is_idle {
            self.pacer.refresh(clocks);
        }
        is_idle
    }

    /// Tells the pacer what the last slice has read. True if a watermark is due because of that.
    pub(super) fn note_slice(&mut self) -> bool {
        let sent = if self.pacer.is_limited() { self.next.outputs().emitted() } else { 0 };
        self.next.clocks().is_some_and(|clocks| self.pacer.note(clocks, sent))
    }
}
