//! Other channels for a task that continues while its readers are replaced.

use super::{OutputLane, Outputs};
use crate::protocol::message::Item;

impl Outputs {
    /// True if nothing was sent since the last barrier, and nothing waits to be sent.
    pub(crate) fn is_quiet(&self) -> bool {
        let mut lanes = self.ports.iter().flat_map(|port| &port.lanes);
        let is_empty = |lane: &OutputLane| lane.batch.is_empty() && lane.full.is_empty();
        self.ready.is_empty()
            && self.quarantined.is_empty()
            && self.channels.iter().all(|channel| channel.records == 0)
            && lanes.all(is_empty)
    }

    /// From now on, sends on the channels of `fresh`, which has the same ports.
    pub(crate) fn rewire(&mut self, fresh: Self) {
        let Self { ports, channels, .. } = fresh;
        (self.ports, self.channels, self.exhausted, self.delayed) = (ports, channels, 0, 0);
        self.delayed_by_services = 0;
        self.repeats = true;
    }

    /// The readers have to wait for this task, until it sends a watermark.
    pub(crate) const fn forget_clock(&mut self) {
        self.watermark = None;
    }

    /// Tells new readers how far event time is, and whether a table is loaded.
    pub(crate) fn repeat_clock(&mut self) {
        if !core::mem::take(&mut self.repeats) {
            return;
        }
        if let Some(at) = self.watermark {
            self.everywhere(&Item::Watermark(at));
        }
        if self.is_loaded {
            self.everywhere(&Item::Loaded);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;
    use crate::api::record::{Meta, Ref};
    use crate::common::dag::Partitioner;
    use crate::dataplane::flow::outputs::OutputEdge;
    use crate::id::ChannelId;
    use crate::time::EventTime;

    fn outputs(readers: u32) -> Outputs {
        let channel = |to| ChannelId { edge: 0, from: 0, to };
        let channels = (0..readers).map(channel).collect();
        let edge = OutputEdge { partitioner: Partitioner::Hash, channels };
        Outputs::new(vec![(true, vec![edge])])
    }

    fn sent(outputs: &mut Outputs) -> Vec<(u32, Item)> {
        let items = core::iter::from_fn(|| outputs.take_ready());
        let items: Vec<_> = items.collect();
        let channels: Vec<ChannelId> = outputs.channels().collect();
        items.into_iter().map(|(slot, item)| (channels[slot].to, item)).collect()
    }

    #[test]
    fn new_readers_learn_the_clock_once() {
        let mut two = outputs(2);
        two.watermark(EventTime(5));
        two.loaded();
        sent(&mut two);
        two.repeat_clock();
        assert_eq!(sent(&mut two), [], "its readers know it");
        two.rewire(outputs(3));
        assert_eq!(two.lanes(0), 3);
        two.repeat_clock();
        two.repeat_clock();
        let clock = (0..3).map(|to| (to, Item::Watermark(EventTime(5))));
        let clock: Vec<_> = clock.chain((0..3).map(|to| (to, Item::Loaded))).collect();
        assert_eq!(sent(&mut two), clock);
    }

    #[test]
    fn what_was_sent_or_waits_breaks_the_quiet() {
        let mut outputs = outputs(1);
        assert!(outputs.is_quiet());
        outputs.begin_record();
        outputs.push::<Ref<str>>(0, 0, Meta { at: EventTime(1), partition: 0 }, &"a");
        assert!(!outputs.is_quiet(), "it waits in its batch");
        outputs.flush();
        sent(&mut outputs);
        assert!(!outputs.is_quiet(), "no barrier has followed");
    }
}
