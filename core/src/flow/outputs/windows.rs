//! The two windows of each channel, and the batches that fit into them. One limits bytes, because
//! channels share the memory. The other limits records, by their [delay](super::delay).

use super::{DelayBounds, DelayWindow, Outputs, room_after};
use crate::id::ChannelId;
use crate::limits::BATCH_BYTES_MIN;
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
            channel.window = bounds(slot, channel.id).map(DelayWindow::new);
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
        // The open batch must not fill up to a window that is gone.
        let lane = &mut self.ports[channel.lane.0].lanes[channel.lane.1];
        lane.open_records = lane.open_records.min(window.batch_records() - 1);
        self.judge_delay(slot, now);
    }

    /// Notes whether the window of a channel is full. If so, the present record ends its slice.
    pub(super) fn judge_delay(&mut self, slot: usize, now: Time) {
        let channel = &mut self.channels[slot];
        let is_full = channel.window.as_ref().is_some_and(|window| window.is_full(now));
        self.delayed = self.delayed + usize::from(is_full) - usize::from(channel.is_delayed);
        channel.is_delayed = is_full;
        if is_full {
            self.slice_end = 0;
        }
    }

    /// True if the window by delay of any channel is full.
    pub(crate) const fn is_delayed(&self) -> bool {
        self.delayed > 0
    }

    /// The most records of a lane's next batch, which has to suit all channels that get it.
    pub(super) fn batch_records(&mut self, port: usize, lane: usize) -> u32 {
        let slots = self.ports[port].edges.iter().flat_map(|edge| {
            let next = if edge.by_lane { lane } else { edge.next };
            if edge.broadcast { &edge.channels[..] } else { &edge.channels[next..=next] }
        });
        let records = slots.filter_map(|slot| {
            let window = self.channels[*slot].window.as_mut()?;
            window.expire(self.now);
            Some(window.batch_records())
        });
        records.min().unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;
    use crate::api::record::{Meta, Ref};
    use crate::dag::Partitioner;
    use crate::flow::outputs::OutputEdge;
    use crate::limits::{BATCH_BYTES, CHANNEL_IN_FLIGHT_TARGET};
    use crate::message::Item;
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
        let bounds =
            DelayBounds { floor: 2, target: CHANNEL_IN_FLIGHT_TARGET, readers: 1, is_remote: true };
        outputs.bound_delays(|_, _| Some(bounds));
        assert_eq!(sent_at_once(&mut outputs).len(), 2, "a record in each");
        assert_eq!(outputs.least_credit(), Some(0));
        outputs.forget_delays(|_| true);
        let sent = sent_at_once(&mut outputs);
        assert!(sent.len() > 10 && sent[1..].iter().all(|len| *len >= BATCH_BYTES), "{sent:?}");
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
