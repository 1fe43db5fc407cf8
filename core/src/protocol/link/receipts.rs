//! Credit and receipts on a link.
//!
//! A sender keeps its [window by delay](crate::dataplane::flow::outputs), so it has to hear soon
//! what its reader has processed. A *receipt* says so, and brings the credit with it. One message
//! has the receipts of all channels.
//!
//! Drivers without a clock for steps have only credit, which comes in quarters of a large
//! window. Then the receiver narrows this window by itself if its task is slow.

use alloc::vec::Vec;

use super::{Link, LinkError, LinkEvent, LostReason};
use crate::common::fault::{Fault, Faults};
use crate::common::limits::BATCH_BYTES;
use crate::id::{Attempt, ChannelId};
use crate::protocol::message::Message;
use crate::time::Time;

impl<F: Faults> Link<F> {
    /// The peer expects receipts. This has to be known before its first batch is processed.
    pub(crate) const fn give_receipts(&mut self) {
        self.gives_receipts = true;
    }

    /// Sends a message that is not an item. Credit of a task is gathered first.
    pub(super) fn send_message(
        &mut self,
        now: Time,
        mut message: Message,
    ) -> Result<(), LostReason> {
        let Message::Credit { channel, attempt, bytes, buffer } = &mut message else {
            return self.outgoing.message(&message);
        };
        self.decoder.give(core::mem::take(buffer));
        if self.gives_receipts && !F::has(Fault::HoldCreditBack) {
            self.incoming.processed(now, *channel, *attempt, *bytes);
            return Ok(());
        }
        match self.incoming.consumed(now, *channel, *attempt, *bytes) {
            // The credit is not due yet, or the sender runs in another attempt now.
            Some(0) | None => return Ok(()),
            Some(granted) => *bytes = granted,
        }
        self.grant(&message)
    }

    /// Sends the receipts of all channels, if one of them is due.
    pub(super) fn send_receipts(&mut self, now: Time) {
        let receipts = self.incoming.take_receipts(now);
        if !receipts.is_empty()
            && let Err(reason) = self.grant(&Message::Receipts(receipts))
        {
            self.lose(reason);
        }
    }

    fn grant(&mut self, message: &Message) -> Result<(), LostReason> {
        if F::has(Fault::GrantCreditTwice) {
            self.outgoing.message(message)?;
        }
        self.outgoing.message(message)
    }

    /// Counts the credit in a message of the peer, and hands the message on. Empty buffers follow
    /// it, which the sending tasks fill again.
    pub(super) fn deliver(&mut self, mut message: Message) -> Result<(), LinkError> {
        let mut freed = Vec::new();
        match &mut message {
            Message::Credit { channel, attempt, bytes, buffer } => {
                self.outgoing.credit(*channel, *attempt, *bytes)?;
                *buffer = self.outgoing.buffer();
                freed.push((*channel, *attempt, bytes.saturating_sub(BATCH_BYTES as u64)));
            }
            Message::Receipts(receipts) => {
                for receipt in receipts {
                    self.outgoing.credit(receipt.channel, receipt.attempt, receipt.credit)?;
                    freed.push((receipt.channel, receipt.attempt, receipt.processed));
                }
            }
            _ => {}
        }
        self.events.push_back(LinkEvent::Message(message));
        for (channel, attempt, bytes) in freed {
            self.return_buffers(channel, attempt, bytes);
        }
        Ok(())
    }

    /// Gives the sender of a channel empty buffers for this many bytes, as far as there are any.
    fn return_buffers(&mut self, channel: ChannelId, attempt: Attempt, bytes: u64) {
        for _ in 0..bytes.div_ceil(BATCH_BYTES as u64) {
            let buffer = self.outgoing.buffer();
            if buffer.capacity() == 0 {
                break;
            }
            let message = Message::Credit { channel, attempt, bytes: 0, buffer };
            self.events.push_back(LinkEvent::Message(message));
        }
    }
}
