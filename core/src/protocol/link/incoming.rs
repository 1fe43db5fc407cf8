//! The receiving half of a link: what has arrived, what is doubled or missing, and what has to be
//! acknowledged.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::common::limits::ACKNOWLEDGE_DELAY;
use crate::id::{Attempt, ChannelId};
use crate::protocol::link::audit::Audit;
use crate::protocol::link::credit::{CreditWindow, ReceiverFigures};
use crate::protocol::link::entry::{ArrivedUpTo, ChannelAck};
use crate::protocol::link::error::LinkError;
use crate::protocol::message::Receipt;
use crate::protocol::wire::frame::{FrameHeader, FrameKind};
use crate::time::Time;

#[derive(Debug)]
struct IncomingChannel {
    attempt: Attempt,
    /// The last frame that has arrived.
    number: u64,
    audit: Audit,
    window: CreditWindow,
}

impl IncomingChannel {
    fn new(attempt: Attempt, window: CreditWindow) -> Self {
        Self { attempt, number: 0, audit: Audit::default(), window }
    }
}

/// What to do with a frame or a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArrivalVerdict {
    Take,
    Drop,
}

#[derive(Debug)]
pub(crate) struct LinkReceiver {
    /// The window with which each channel begins.
    window: CreditWindow,
    /// Received data is acknowledged after this many bytes.
    acknowledge_bytes: usize,
    channels: BTreeMap<ChannelId, IncomingChannel>,
    /// The last message that has arrived.
    messages: u64,
    /// Channels with frames that are not acknowledged yet.
    owed: BTreeSet<ChannelId>,
    owed_bytes: usize,
    owed_messages: bool,
    /// When the next acknowledgement is due.
    due: Option<Time>,
    /// Channels on which something was processed since their last receipt.
    unreported: BTreeSet<ChannelId>,
    /// When their receipts are due.
    receipts_due: Option<Time>,
    /// Frames and messages that arrived twice.
    pub(crate) duplicates: u64,
    /// Frames and messages that arrived although earlier ones were missing.
    pub(crate) gaps: u64,
    /// Frames of attempts that are over.
    pub(crate) fenced: u64,
    /// Epochs of channels that were compared.
    pub(crate) checked: u64,
}

impl LinkReceiver {
    pub(crate) const fn new(window: CreditWindow, acknowledge_bytes: usize) -> Self {
        Self {
            window,
            acknowledge_bytes,
            channels: BTreeMap::new(),
            messages: 0,
            owed: BTreeSet::new(),
            owed_bytes: 0,
            owed_messages: false,
            due: None,
            unreported: BTreeSet::new(),
            receipts_due: None,
            duplicates: 0,
            gaps: 0,
            fenced: 0,
            checked: 0,
        }
    }

    /// Sets how large the window of each channel can get, also of later ones.
    pub(crate) fn limit_windows(&mut self, most: u64) {
        self.window.limit(most);
        self.channels.values_mut().for_each(|channel| channel.window.limit(most));
    }

    /// Decides what to do with a frame. The frame counts only after [`Self::take`].
    pub(crate) fn judge(
        &mut self,
        header: &FrameHeader,
        deduplicate: bool,
    ) -> Result<ArrivalVerdict, LinkError> {
        let FrameHeader { channel, attempt, number: found, .. } = *header;
        let known = self.channels.get(&channel).map(|known| (known.attempt, known.number));
        let last = match known {
            Some((known, _)) if attempt < known => {
                self.fenced += 1;
                return Ok(ArrivalVerdict::Drop);
            }
            Some((known, number)) if attempt == known => number,
            _ => 0,
        };
        if found <= last {
            self.duplicates += 1;
            let verdict = if deduplicate { ArrivalVerdict::Drop } else { ArrivalVerdict::Take };
            return Ok(verdict);
        }
        let expected = last + 1;
        if found != expected {
            self.gaps += 1;
            return Err(LinkError::Gap { channel, attempt, expected, found });
        }
        Ok(ArrivalVerdict::Take)
    }

    /// Decides what to do with a message in the same way.
    pub(crate) fn judge_message(
        &mut self,
        found: u64,
        deduplicate: bool,
    ) -> Result<ArrivalVerdict, LinkError> {
        if found <= self.messages {
            self.duplicates += 1;
            return Ok(if deduplicate { ArrivalVerdict::Drop } else { ArrivalVerdict::Take });
        }
        let expected = self.messages + 1;
        if found != expected {
            self.gaps += 1;
            return Err(LinkError::MessageGap { expected, found });
        }
        Ok(ArrivalVerdict::Take)
    }

    /// Counts a frame. For a barrier, returns the counts of its epoch.
    pub(crate) fn take(
        &mut self,
        now: Time,
        header: &FrameHeader,
        crc: u32,
        bytes: usize,
    ) -> Option<Audit> {
        let FrameHeader { channel: id, attempt, number, count, kind, .. } = *header;
        let channel =
            self.channels.entry(id).or_insert_with(|| IncomingChannel::new(attempt, self.window));
        if channel.attempt != attempt {
            *channel = IncomingChannel::new(attempt, self.window);
        }
        channel.number = channel.number.max(number);
        let audit = if kind == FrameKind::Barrier {
            self.checked += 1;
            Some(core::mem::take(&mut channel.audit))
        } else {
            channel.audit.add(number, crc, count);
            None
        };
        if kind == FrameKind::Batch {
            channel.window.received(now, bytes as u64);
        }
        self.owed.insert(id);
        self.owe(now, bytes);
        audit
    }

    /// Counts a message.
    pub(crate) fn take_message(&mut self, now: Time, number: u64, bytes: usize) {
        self.messages = self.messages.max(number);
        self.owed_messages = true;
        self.owe(now, bytes);
    }

    fn owe(&mut self, now: Time, bytes: usize) {
        self.owed_bytes += bytes;
        self.due = self.due.or(Some(now + ACKNOWLEDGE_DELAY));
        if self.owed_bytes >= self.acknowledge_bytes {
            self.due = Some(now);
        }
    }

    /// When an acknowledgement is due, or a receipt.
    pub(crate) fn due(&self) -> Option<Time> {
        self.due.into_iter().chain(self.receipts_due).min()
    }

    /// True if something has not been acknowledged.
    pub(crate) fn owes(&self) -> bool {
        self.owed_messages || !self.owed.is_empty()
    }

    /// Everything that has arrived since the last acknowledgement.
    pub(crate) fn acknowledge(&mut self) -> ArrivedUpTo {
        let owed = core::mem::take(&mut self.owed);
        let channels = owed.into_iter().filter_map(|id| {
            let IncomingChannel { attempt, number, .. } = *self.channels.get(&id)?;
            Some(ChannelAck { channel: id, attempt, number })
        });
        let arrived = ArrivedUpTo { messages: self.messages, channels: channels.collect() };
        self.settle();
        arrived
    }

    /// Everything that has arrived.
    pub(crate) fn arrived(&mut self) -> ArrivedUpTo {
        self.owed = self.channels.keys().copied().collect();
        self.acknowledge()
    }

    fn settle(&mut self) {
        self.owed_bytes = 0;
        self.owed_messages = false;
        self.due = None;
    }

    /// The receiving task has processed bytes. Returns the credit to send to the sender now; none
    /// if the sender runs in another attempt now.
    pub(crate) fn consumed(
        &mut self,
        now: Time,
        id: ChannelId,
        attempt: Attempt,
        bytes: u64,
    ) -> Option<u64> {
        let channel = self.channels.get_mut(&id)?;
        (channel.attempt == attempt).then(|| channel.window.consumed(now, bytes))
    }

    /// The same for a sender that expects receipts.
    pub(crate) fn processed(&mut self, now: Time, id: ChannelId, attempt: Attempt, bytes: u64) {
        let channel = self.channels.get_mut(&id).filter(|channel| channel.attempt == attempt);
        let Some(channel) = channel else { return };
        let due = if channel.window.processed(now, bytes) { now } else { now + ACKNOWLEDGE_DELAY };
        self.receipts_due = Some(self.receipts_due.map_or(due, |before| before.min(due)));
        self.unreported.insert(id);
    }

    /// The receipts of all channels if one is due; otherwise none.
    pub(crate) fn take_receipts(&mut self, now: Time) -> Vec<Receipt> {
        if self.receipts_due.take_if(|due| *due <= now).is_none() {
            return Vec::new();
        }
        let receipts = core::mem::take(&mut self.unreported).into_iter().filter_map(|channel| {
            let IncomingChannel { attempt, window, .. } = self.channels.get_mut(&channel)?;
            let (processed, credit) = window.take_receipt();
            (processed > 0).then_some(Receipt { channel, attempt: *attempt, processed, credit })
        });
        receipts.collect()
    }

    pub(crate) fn figures(&self) -> impl Iterator<Item = ReceiverFigures> + '_ {
        self.channels
            .iter()
            .map(|(id, channel)| channel.window.figures(*id, channel.attempt, channel.number))
    }
}
