//! The two windows of each channel, and the batches that fit into them. One limits bytes, because
//! channels share the memory. The other limits records, by their [delay](super::delay).

use super::{DelayBounds, DelayWindow, OutputChannel, Outputs, ReaderKind, room_after};
use crate::common::limits::BATCH_BYTES_MIN;
use crate::id::ChannelId;
use crate::time::Time;

impl Outputs {
    /// Gives each channel the window that `window` returns for its slot, in bytes. The readers must
    /// have processed everything that was sent.
    ///
    /// A task can send while it has any credit, so the last batch goes beyond the window. Batches
    /// are therefore no larger than the smallest window of their port, down to
    /// [`BATCH_BYTES_MIN`].
    pub(crate) fn set_windows(&mut self, window: impl Fn(usize) -> usize) {
        for (slot, channel) in self.channels.iter_mut().enumerate() {
            channel.credit = window(slot) as i64;
        }
        for port in &mut self.ports {
            let slots = port.edges.iter().flat_map(|edge| &edge.channels);
            let Some(least) = slots.map(|slot| window(*slot)).min() else { continue };
            let most = least.max(BATCH_BYTES_MIN);
            for lane in port.lanes.iter_mut().filter(|lane| lane.full_bytes > most) {
                lane.full_bytes = most;
                lane.room = room_after(most / 4, most);
            }
        }
    }

    /// Gives each channel the window by delay that `bounds` returns for its slot, if any. The
    /// readers must have processed everything that was sent.
    pub(crate) fn bound_delays(
        &mut self,
        bounds: impl Fn(usize, ChannelId) -> Option<DelayBounds>,
    ) {
        for (slot, channel) in self.channels.iter_mut().enumerate() {
            let bounds = bounds(slot, channel.id);
            let edge = &mut self.ports[channel.lane.0].edges[channel.edge];
            edge.allows_overdraft |= bounds.is_some_and(|it| it.reader == ReaderKind::Asking);
            channel.window = bounds.map(DelayWindow::new);
        }
    }

    /// From now on, only credit limits the channels whose slots are `such`.
    pub(crate) fn forget_delays(&mut self, such: impl Fn(usize) -> bool) {
        for slot in (0..self.channels.len()).filter(|slot| such(*slot)) {
            self.channels[slot].window = None;
            self.judge_delay(slot, self.now);
        }
    }

    /// The reader of a channel has processed this many further bytes.
    pub(crate) fn processed(&mut self, slot: usize, bytes: u64, now: Time) {
        let channel = &mut self.channels[slot];
        let Some(window) = &mut channel.window else { return };
        window.processed(now, bytes);
        self.was_congested |= window.was_congested();
        // The open batch must not fill up to a window that is gone.
        let lane = &mut self.ports[channel.lane.0].lanes[channel.lane.1];
        lane.open_records = lane.open_records.min(window.batch_records() - 1);
        self.judge_delay(slot, now);
    }

    /// Notes whether the window of a channel is full. If so, the present record ends its slice.
    pub(super) fn judge_delay(&mut self, slot: usize, now: Time) {
        let channel = &mut self.channels[slot];
        let is_full = channel.window.as_ref().is_some_and(|window| window.is_full(now));
        let edge = &mut self.ports[channel.lane.0].edges[channel.edge];
        let was = usize::from(edge.is_delayed());
        edge.delayed = edge.delayed + usize::from(is_full) - usize::from(channel.is_delayed);
        let is_in_use = channel.window.as_ref().is_some_and(|window| !window.is_empty());
        edge.in_use = edge.in_use + usize::from(is_in_use) - usize::from(channel.is_in_use);
        (channel.is_delayed, channel.is_in_use) = (is_full, is_in_use);
        let is = usize::from(edge.is_delayed());
        if edge.allows_overdraft {
            self.delayed_by_services = self.delayed_by_services + is - was;
        }
        if !(edge.allows_overdraft && self.is_overdrawing) {
            self.delayed = self.delayed + is - was;
            if is > 0 {
                self.slice_end = 0;
            }
        }
    }

    /// True if the task has to wait for a window by delay.
    pub(crate) const fn is_delayed(&self) -> bool {
        self.delayed > 0
    }

    /// True if the windows to an operator that asks a service are full, even if they are overdrawn.
    pub(crate) const fn waits_for_service(&self) -> bool {
        self.delayed_by_services > 0
    }

    /// Says whether only credit limits what is sent to operators that ask a service.
    pub(crate) const fn overdraw(&mut self, overdraws: bool) {
        match (core::mem::replace(&mut self.is_overdrawing, overdraws), overdraws) {
            (false, true) => self.delayed -= self.delayed_by_services,
            (true, false) => self.delayed += self.delayed_by_services,
            _ => {}
        }
    }

    /// While the task waits for one slow reader, sends their open batches to the readers that have
    /// nothing to do, as in Nagle's algorithm. True if it has sent any.
    pub(crate) fn feed_idle_readers(&mut self) -> bool {
        if !self.was_congested || !self.is_delayed() {
            return false;
        }
        let before = self.sent;
        for slot in 0..self.channels.len() {
            let OutputChannel { lane: (port, lane), edge, window, .. } = &self.channels[slot];
            let is_own = self.ports[*port].edges[*edge].by_lane;
            if is_own && window.as_ref().is_some_and(DelayWindow::is_empty) {
                self.seal(*port, *lane);
            }
        }
        self.sent > before
    }

    /// The most records of a lane's next batch, which has to suit all channels that get it.
    pub(super) fn batch_records(&mut self, port: usize, lane: usize) -> u32 {
        let mut least = u32::MAX;
        for edge in &self.ports[port].edges {
            let next = edge.turn(lane, &self.channels);
            for slot in if edge.broadcast { &edge.channels } else { &edge.channels[next..=next] } {
                let Some(window) = &mut self.channels[*slot].window else { continue };
                window.expire(self.now);
                least = least.min(window.batch_records());
            }
        }
        least
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;
    use crate::api::record::{Meta, Ref};
    use crate::common::dag::Partitioner;
    use crate::common::limits::{BATCH_BYTES, CHANNEL_IN_FLIGHT_TARGET};
    use crate::dataplane::flow::outputs::OutputEdge;
    use crate::protocol::message::Item;
    use crate::time::EventTime;

    /// What a task sends to its only reader before it has to wait, by batch.
    fn sent_at_once(outputs: &mut Outputs) -> Vec<usize> {
        let record = "x".repeat(1_000);
        while outputs.has_room() {
            outputs.begin_record();
            let meta = Meta { at: EventTime(1), partition: 0 };
            outputs.push::<Ref<str>>(0, 0, meta, &record.as_str());
        }
        let items = core::iter::from_fn(|| outputs.take_ready());
        let batches = items.map(|(_, item)| match item {
            Item::Batch(batch) => batch.len(),
            other => panic!("{other:?}"),
        });
        batches.collect()
    }

    #[test]
    fn only_credit_limits_a_channel_whose_reader_sends_no_receipts() {
        let channels = vec![ChannelId { edge: 0, from: 0, to: 0 }];
        let edge = OutputEdge { partitioner: Partitioner::Forward, channels };
        let mut outputs = Outputs::new(vec![(false, vec![edge])]);
        let bounds = DelayBounds {
            floor: 2,
            target: CHANNEL_IN_FLIGHT_TARGET,
            readers: 1,
            is_remote: true,
            reader: ReaderKind::Plain,
        };
        outputs.bound_delays(|_, _| Some(bounds));
        assert_eq!(sent_at_once(&mut outputs).len(), 2, "a record in each");
        assert_eq!(outputs.least_credit(), Some(0));
        outputs.forget_delays(|_| true);
        let sent = sent_at_once(&mut outputs);
        assert!(sent.len() > 10 && sent[1..].iter().all(|len| *len >= BATCH_BYTES), "{sent:?}");
    }

    /// Outputs to two readers, with windows of 8 records.
    fn to_two_readers(partitioner: Partitioner, reader: ReaderKind) -> Outputs {
        let channels = (0..2).map(|to| ChannelId { edge: 0, from: 0, to }).collect();
        let mut outputs = Outputs::new(vec![(false, vec![OutputEdge { partitioner, channels }])]);
        let (target, is_remote) = (CHANNEL_IN_FLIGHT_TARGET, false);
        let bounds = DelayBounds { floor: 8, target, readers: 2, is_remote, reader };
        outputs.bound_delays(|_, _| Some(bounds));
        outputs
    }

    /// Emits records into a lane while there is room, and returns the slot of each batch.
    fn fill(outputs: &mut Outputs, lane: usize, most: usize) -> Vec<usize> {
        for _ in 0..most {
            if outputs.has_room() {
                outputs.begin_record();
                outputs.push::<u64>(0, lane, Meta { at: EventTime(1), partition: 0 }, &u64::MAX);
            }
        }
        core::iter::from_fn(|| outputs.take_ready()).map(|(slot, _)| slot).collect()
    }

    /// The reader of a slot processes all that is in flight, and is late with it.
    fn process_late(outputs: &mut Outputs, slot: usize) {
        outputs.processed(slot, u64::MAX, Time::ZERO + 10 * CHANNEL_IN_FLIGHT_TARGET);
    }

    #[test]
    fn in_round_robin_an_idle_reader_gets_a_batch_although_another_one_is_behind() {
        let mut outputs = to_two_readers(Partitioner::Rebalance, ReaderKind::Plain);
        assert_eq!(fill(&mut outputs, 0, 100), [0, 1, 0, 1, 1, 0, 1], "the second one is full");
        process_late(&mut outputs, 0);
        assert_eq!(fill(&mut outputs, 0, 100), [0]);
    }

    #[test]
    fn an_idle_reader_gets_its_open_batch_while_the_sender_waits_for_a_slow_one() {
        let mut outputs = to_two_readers(Partitioner::Hash, ReaderKind::Plain);
        assert_eq!(fill(&mut outputs, 1, 1), []);
        assert_eq!(fill(&mut outputs, 0, 100), [0; 4]);
        assert!(!outputs.feed_idle_readers(), "windows that are opening cause no small batches");
        process_late(&mut outputs, 0);
        assert!(!fill(&mut outputs, 0, 100).contains(&1));
        assert!(outputs.feed_idle_readers());
        assert_eq!(fill(&mut outputs, 0, 0), [1]);
    }

    #[test]
    fn only_windows_in_front_of_a_service_can_be_overdrawn() {
        for (reader, asks) in [(ReaderKind::BeforeAsking, false), (ReaderKind::Asking, true)] {
            let mut outputs = to_two_readers(Partitioner::Hash, reader);
            fill(&mut outputs, 0, 100);
            outputs.overdraw(true);
            assert_eq!(fill(&mut outputs, 0, 100).len(), if asks { 50 } else { 0 });
            assert_eq!(outputs.waits_for_service(), asks);
            outputs.overdraw(false);
            assert!(!outputs.has_room());
            process_late(&mut outputs, 0);
            assert!(outputs.has_room() && !outputs.waits_for_service());
        }
    }

    #[test]
    fn a_task_with_a_small_window_sends_small_batches_and_then_waits_for_credit() {
        let channels = vec![ChannelId { edge: 0, from: 0, to: 0 }];
        let edge = OutputEdge { partitioner: Partitioner::Forward, channels };
        let mut outputs = Outputs::new(vec![(false, vec![edge])]);
        for (window, batches, largest) in [
            (4 * BATCH_BYTES, 4, BATCH_BYTES),
            (2 * BATCH_BYTES_MIN, 1, 2 * BATCH_BYTES_MIN),
            (1, 1, BATCH_BYTES_MIN),
        ] {
            outputs.set_windows(|_| window);
            assert_eq!(outputs.least_credit(), Some(window as u64));
            let sent = sent_at_once(&mut outputs);
            assert_eq!(sent.len(), batches);
            assert!(sent.iter().all(|len| (largest..largest + 2_000).contains(len)), "{sent:?}");
            assert_eq!(outputs.least_credit(), Some(0));
            outputs.credit(0, sent.iter().sum::<usize>() as u64, Vec::new());
            assert!(outputs.has_room());
        }
    }
}
