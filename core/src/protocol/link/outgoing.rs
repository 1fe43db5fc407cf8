//! The sending half of a link. It numbers frames and messages, keeps them until they are
//! acknowledged, and writes them again if necessary.
//!
//! Everything is in one queue, in the order in which it was sent. Messages have their own numbers,
//! and so do the frames of each channel. A connection keeps the order. So what has arrived is
//! always the front of the queue, and what is written again after a break also has the old order.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::common::limits::{
    BATCH_BYTES, CHANNEL_WINDOW_BYTES_MAX, LINK_ENTRIES_MAX, LINK_ENTRIES_OF_CHANNEL_MAX,
    LINK_MESSAGE_BYTES_MAX, POOL_BUFFERS_MAX,
};
use crate::id::{Attempt, ChannelId, Epoch};
use crate::protocol::link::audit::Audit;
use crate::protocol::link::credit::SenderFigures;
use crate::protocol::link::entry::{ArrivedUpTo, ChannelAck, NumberedRef};
use crate::protocol::link::error::{LinkError, LostReason};
use crate::protocol::message::{Item, Message};
use crate::protocol::wire::frame::{FrameKind, OutgoingFrame, encode_header};
use crate::protocol::wire::item::{header_of, short_payload};
use crate::protocol::wire::stream::{StreamError, encode_entry, kind};

/// Frames of at least this many bytes are written directly from their buffer. Shorter ones are
/// copied together, because a separate write costs more than the copy.
const FRAME_APART_BYTES: usize = BATCH_BYTES / 2;

/// An entry that has to be written, or that was written and may have to be written again.
#[derive(Debug)]
enum OutgoingBody {
    /// A message, encoded.
    Message(Vec<u8>),
    /// A frame. Its records stay in the buffer that the task has filled.
    Frame { channel: ChannelId, frame: OutgoingFrame },
    /// A frame of an attempt that is over. The receiver does not need it.
    Void,
}

#[derive(Debug)]
struct UnackedEntry {
    number: u64,
    body: OutgoingBody,
}

/// The last numbers that were given out, written and acknowledged.
#[derive(Clone, Copy, Debug, Default)]
struct SequenceNumbers {
    last: u64,
    written: u64,
    acknowledged: u64,
}

impl SequenceNumbers {
    /// Handles an acknowledgement.
    const fn acknowledge(&mut self, found: u64) -> Result<(), LinkError> {
        let Self { written, acknowledged: known, .. } = *self;
        if found < known || found > written {
            return Err(LinkError::Acknowledged { known, found, written });
        }
        self.acknowledged = found;
        Ok(())
    }
}

#[derive(Debug)]
struct OutgoingChannel {
    attempt: Attempt,
    numbers: SequenceNumbers,
    /// The epoch of the frames that are sent now; 0 before the first barrier.
    epoch: Epoch,
    audit: Audit,
    sent: u64,
    granted: u64,
}

impl OutgoingChannel {
    fn new(attempt: Attempt) -> Self {
        let (epoch, audit) = (Epoch(0), Audit::default());
        Self { attempt, numbers: SequenceNumbers::default(), epoch, audit, sent: 0, granted: 0 }
    }
}

#[derive(Debug, Default)]
pub(crate) struct LinkSender {
    queue: VecDeque<UnackedEntry>,
    /// How many entries of the queue have been written to the present connection.
    written: usize,
    messages: SequenceNumbers,
    /// Bytes of messages in the queue.
    message_bytes: usize,
    channels: BTreeMap<ChannelId, OutgoingChannel>,
    /// Empty buffers of batches that have arrived, for tasks that fill them again.
    buffers: Vec<Vec<u8>>,
    /// Items that were dropped, because a later attempt had already sent on their channel.
    pub(crate) fenced: u64,
    /// Entries that were written again, after they had been written to an earlier connection.
    pub(crate) repeated: u64,
}

impl LinkSender {
    /// Sends an item of a channel.
    pub(crate) fn item(
        &mut self,
        id: ChannelId,
        attempt: Attempt,
        item: Item,
    ) -> Result<(), LostReason> {
        let known = self.channels.get(&id).map(|channel| channel.attempt);
        if known.is_some_and(|known| attempt < known) {
            self.fenced += 1;
            return Ok(());
        }
        if known != Some(attempt) {
            self.void(id);
            self.channels.insert(id, OutgoingChannel::new(attempt));
        }
        let channel = self.channels.get_mut(&id).expect("it was put there");
        channel.numbers.last += 1;
        let number = channel.numbers.last;
        let header = header_of(id, attempt, number, channel.epoch, &item);
        let mut payload = match item {
            Item::Batch(batch) => {
                channel.sent += batch.len() as u64;
                batch.into_buffer()
            }
            item => short_payload(&item).to_vec(),
        };
        if header.kind == FrameKind::Barrier {
            core::mem::take(&mut channel.audit).encode(&mut payload);
            channel.epoch = header.epoch.next();
        }
        let unsendable = |error| LostReason::Unsendable(Box::new(StreamError::Frame(error)));
        let (head, crc) = encode_header(&header, &payload).map_err(unsendable)?;
        if header.kind != FrameKind::Barrier {
            channel.audit.add(number, crc, header.count);
        }
        let frame = OutgoingFrame { head, payload: Arc::new(payload) };
        self.keep(UnackedEntry { number, body: OutgoingBody::Frame { channel: id, frame } })
    }

    /// Sends any other message.
    pub(crate) fn message(&mut self, message: &Message) -> Result<(), LostReason> {
        let number = self.messages.last + 1;
        let mut bytes = Vec::new();
        encode_entry(kind::LINK_MESSAGE, &NumberedRef { number, message }, &mut bytes)
            .map_err(|error| LostReason::Unsendable(Box::new(error)))?;
        self.messages.last = number;
        self.message_bytes += bytes.len();
        self.keep(UnackedEntry { number, body: OutgoingBody::Message(bytes) })
    }

    fn entries_max(&self) -> usize {
        LINK_ENTRIES_MAX.max(self.channels.len() * LINK_ENTRIES_OF_CHANNEL_MAX)
    }

    /// True if half of the entries wait that the link can keep.
    pub(crate) fn is_crowded(&self) -> bool {
        self.queue.len() >= self.entries_max() / 2
    }

    fn keep(&mut self, kept: UnackedEntry) -> Result<(), LostReason> {
        if self.queue.len() >= self.entries_max() || self.message_bytes > LINK_MESSAGE_BYTES_MAX {
            return Err(LostReason::Overflow);
        }
        self.queue.push_back(kept);
        Ok(())
    }

    /// Cancels what waits on a channel, because its attempt is over. The receiver drops the rest
    /// when it sees the next attempt.
    fn void(&mut self, id: ChannelId) {
        for kept in &mut self.queue {
            if matches!(&kept.body, OutgoingBody::Frame { channel, .. } if *channel == id) {
                let body = core::mem::replace(&mut kept.body, OutgoingBody::Void);
                recycle(&mut self.buffers, body);
            }
        }
    }

    /// An empty buffer for a task that sends.
    pub(crate) fn buffer(&mut self) -> Vec<u8> {
        self.buffers.pop().unwrap_or_default()
    }

    /// True if there is something to write.
    pub(crate) fn has_more(&self) -> bool {
        self.written < self.queue.len()
    }

    /// Writes the next entry. It appends the entry to `out`, or returns it if it is a long frame,
    /// which is written directly from its buffer.
    pub(crate) fn write(&mut self, out: &mut Vec<u8>) -> Option<OutgoingFrame> {
        let kept = self.queue.get(self.written)?;
        self.written += 1;
        let (numbers, apart) = match &kept.body {
            OutgoingBody::Void => return None,
            OutgoingBody::Message(bytes) => {
                out.extend_from_slice(bytes);
                (&mut self.messages, None)
            }
            OutgoingBody::Frame { channel, frame } => {
                let apart = (frame.len() >= FRAME_APART_BYTES).then(|| frame.clone());
                if apart.is_none() {
                    frame.append_to(out);
                }
                (&mut self.channels.get_mut(channel).expect("it has sent").numbers, apart)
            }
        };
        if kept.number <= numbers.written {
            self.repeated += 1;
        }
        numbers.written = numbers.written.max(kept.number);
        apart
    }

    /// Continues on a new connection, after what has arrived. If the link does not `trust` the
    /// peer's message, it writes everything again.
    pub(crate) fn resume(&mut self, arrived: &ArrivedUpTo, trust: bool) -> Result<(), LinkError> {
        self.written = 0;
        if trust {
            self.acknowledge(arrived)?;
        }
        Ok(())
    }

    /// Removes what has arrived from the queue.
    pub(crate) fn acknowledge(&mut self, arrived: &ArrivedUpTo) -> Result<(), LinkError> {
        self.messages.acknowledge(arrived.messages)?;
        for &ChannelAck { channel, attempt, number } in &arrived.channels {
            match self.channels.get_mut(&channel) {
                Some(known) if known.attempt == attempt => known.numbers.acknowledge(number)?,
                // The attempt is over, and nothing of it is kept.
                Some(known) if attempt < known.attempt => {}
                _ => {
                    let (known, written) = (0, 0);
                    return Err(LinkError::Acknowledged { known, found: number, written });
                }
            }
        }
        while let Some(kept) = self.queue.front() {
            let has_arrived = match &kept.body {
                OutgoingBody::Void => true,
                OutgoingBody::Message(_) => kept.number <= self.messages.acknowledged,
                OutgoingBody::Frame { channel, .. } => self
                    .channels
                    .get(channel)
                    .is_some_and(|channel| kept.number <= channel.numbers.acknowledged),
            };
            if !has_arrived {
                break;
            }
            self.let_go();
        }
        Ok(())
    }

    fn let_go(&mut self) {
        let Some(kept) = self.queue.pop_front() else { return };
        self.written = self.written.saturating_sub(1);
        if let OutgoingBody::Message(bytes) = &kept.body {
            self.message_bytes -= bytes.len();
        }
        recycle(&mut self.buffers, kept.body);
    }

    /// Forgets what was written.
    pub(crate) fn forget_written(&mut self) {
        while self.written > 0 {
            self.let_go();
        }
    }

    /// Forgets everything.
    pub(crate) fn clear(&mut self) {
        *self = Self {
            channels: core::mem::take(&mut self.channels),
            fenced: self.fenced,
            repeated: self.repeated,
            ..Self::default()
        };
    }

    /// Adds credit that has arrived.
    pub(crate) fn credit(
        &mut self,
        id: ChannelId,
        attempt: Attempt,
        bytes: u64,
    ) -> Result<(), LinkError> {
        let Some(channel) = self.channels.get_mut(&id) else { return Ok(()) };
        if channel.attempt != attempt {
            return Ok(());
        }
        let granted = channel.granted.checked_add(bytes);
        let granted = granted.filter(|granted| *granted <= i64::MAX as u64 / 2);
        let error = LinkError::Credit { channel: id, bytes };
        channel.granted = granted.ok_or_else(|| error.clone())?;
        if channel.figures(id).credit() > CHANNEL_WINDOW_BYTES_MAX as i64 {
            return Err(error);
        }
        Ok(())
    }

    pub(crate) fn figures(&self) -> impl Iterator<Item = SenderFigures> + '_ {
        self.channels.iter().map(|(id, channel)| channel.figures(*id))
    }

    /// Bytes of memory that it holds.
    pub(crate) fn allocated(&self) -> usize {
        let bytes = |kept: &UnackedEntry| match &kept.body {
            OutgoingBody::Message(bytes) => bytes.capacity(),
            OutgoingBody::Frame { frame, .. } => frame.payload.capacity(),
            OutgoingBody::Void => 0,
        };
        self.queue.capacity() * size_of::<UnackedEntry>()
            + self.queue.iter().map(bytes).sum::<usize>()
            + self.buffers.iter().map(Vec::capacity).sum::<usize>()
    }
}

impl OutgoingChannel {
    const fn figures(&self, channel: ChannelId) -> SenderFigures {
        SenderFigures {
            channel,
            attempt: self.attempt,
            frames: self.numbers.last,
            acknowledged: self.numbers.acknowledged,
            sent: self.sent,
            granted: self.granted,
        }
    }
}

/// Keeps the buffer of a batch for later. The buffer of a watermark is too small to be worth it.
fn recycle(buffers: &mut Vec<Vec<u8>>, body: OutgoingBody) {
    if let OutgoingBody::Frame { frame, .. } = body
        // If the driver still writes this payload, the driver frees it.
        && let Ok(mut payload) = Arc::try_unwrap(frame.payload)
        && (BATCH_BYTES / 8..=4 * BATCH_BYTES).contains(&payload.capacity())
        && buffers.len() < POOL_BUFFERS_MAX
    {
        payload.clear();
        buffers.push(payload);
    }
}
