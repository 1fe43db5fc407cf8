//! Links: the conversation of two processes of an app, over connections that can break.
//!
//! A [`Link`] is one side of it. Its driver owns the connections, and calls the link in this order:
//! 1. If [`wants_close`](Link::wants_close) is true, close the connection and call
//!    [`disconnected`](Link::disconnected).
//! 2. If [`wants_dial`](Link::wants_dial) is true, dial and do the [`handshake`]. Then call
//!    [`connected`](Link::connected) or [`disconnected`](Link::disconnected).
//! 3. Take all events from [`poll_event`](Link::poll_event).
//! 4. While there is a connection, write what [`poll_transmit`](Link::poll_transmit) or
//!    [`poll_write`](Link::poll_write) returns, until it returns nothing.
//! 5. Pass bytes that arrive to [`received`](Link::received), and call
//!    [`handle_timeout`](Link::handle_timeout) at [`next_timeout`](Link::next_timeout). After each
//!    of these calls, begin again at 1.
//!
//! The link makes sure that every message arrives once and in order, or that the peer is lost.
//!
//! * **Numbers.** Frames are numbered for each channel and attempt, and all other messages
//!   together, from 1. The link keeps everything that is not acknowledged, and each batch stays in
//!   the buffer that the task has filled. On a new connection, each side first says what it has
//!   received (`kind::LINK_RESUME`), and the other side continues from there. A
//!   number that has already arrived is dropped and counted. If a number is missing, the link ends
//!   with an error.
//! * **Lives.** Each side draws a session when it starts. If a side meets another session than
//!   before, it has lost the peer, because the restarted process does not know what it was told
//!   before.
//! * **Time.** A side that has nothing to send sends a sign of life every `HEARTBEAT_INTERVAL`. A
//!   connection that is silent for a few of these is dialled again. A peer that is silent for
//!   [`GRACE`] is lost for good, unless a call of the job holds it up. After a refusal or a
//!   goodbye, the peer is lost at once.
//! * **Credit** is described in [`credit`], and the comparison at each barrier in [`audit`].
//! * **Attempts.** The first frame of a later attempt on a channel cancels everything of earlier
//!   ones: the sender stops writing it, and the receiver drops what still arrives. Frame numbers
//!   begin at 1 again, and credit begins again, too.
//!
//! # Replaying only the tasks that were lost
//!
//! A region rolls back as a whole. A single task could roll back alone if its neighbours sent again
//! what they had sent since its last committed epoch, and dropped what the task sends again. The
//! queue of a link is prepared for that: each batch is stored with its channel, its number and its
//! epoch, all in the header of its frame, and with nothing about the connection. To keep a batch
//! until its epoch commits, and not only until it is acknowledged, is one more condition where the
//! front of the queue is removed. The memory budget or the disk would then limit how much is kept,
//! and beyond this limit the whole region would roll back.
//!
//! The restored task would say from which epoch it was restored, and the sender would start after
//! the barrier of this epoch. The numbers of the channel would continue, so that the receivers
//! could drop by number what they already have, if the task computes the same again. If it does
//! not, the receivers would need the order in which it had read its inputs. No link knows this
//! order, so such a task would still take its region with it.

pub mod audit;
pub mod credit;
mod entry;
pub mod error;
pub mod handshake;
mod incoming;
mod outgoing;
mod receipts;
mod silence;
#[cfg(test)]
mod tests;

use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::marker::PhantomData;

#[cfg(test)]
pub(crate) use credit::check_credit;
pub use credit::{ReceiverFigures, SenderFigures};
pub(crate) use error::{LinkError, LostReason};

use crate::common::fault::{Fault, Faults, NoFaults, Rare};
use crate::common::limits::{
    ACKNOWLEDGE_BYTES, CHANNEL_CREDIT_PARTS, CHANNEL_WINDOW_BYTES_MAX, CHANNEL_WINDOW_BYTES_MIN,
    DIAL_BACKOFF, DIAL_TIMEOUT, GRACE, HEARTBEAT_INTERVAL, LINK_BROKEN_MAX, TRANSMIT_BYTES,
};
use crate::id::{ChannelId, Epoch};
use crate::protocol::control::Peer;
use crate::protocol::link::audit::Audit;
use crate::protocol::link::credit::CreditWindow;
use crate::protocol::link::entry::{ArrivedUpTo, NumberedMessage, ResumeMessage};
use crate::protocol::link::handshake::{ConnectionPurpose, Hello, Refusal, VERSIONS};
use crate::protocol::link::incoming::{ArrivalVerdict, LinkReceiver};
use crate::protocol::link::outgoing::LinkSender;
use crate::protocol::message::Message;
use crate::protocol::wire::frame::{FrameHeader, FrameKind, OutgoingFrame};
use crate::protocol::wire::item::{ItemError, item_from};
use crate::protocol::wire::message::{decode_message, message_kind};
use crate::protocol::wire::stream::{Decoder, WireEntry, encode_entry as say, kind};
use crate::time::{Duration, Time};

/// The two sides of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkConfig {
    /// The cluster of both.
    pub cluster: u64,
    /// This side.
    pub local: Peer,
    /// The other side.
    pub remote: Peer,
    /// The secret that both got when they were launched.
    pub token: u64,
    /// True if this side dials: exactly one of the two does.
    pub dials: bool,
    /// The life of this side. It differs between any two starts.
    pub session: u64,
}

/// An event of a link.
#[derive(Clone, Debug, PartialEq)]
pub enum LinkEvent {
    /// The peer is connected, for the first time or again.
    Up,
    /// The peer has sent this message.
    Message(Message),
    /// A channel has delivered something other than what was sent in an epoch, so the epoch must
    /// not commit. The barrier follows.
    AuditFailed {
        /// The channel.
        channel: ChannelId,
        /// The epoch.
        epoch: Epoch,
        /// What was sent.
        sent: Audit,
        /// What arrived.
        came: Audit,
    },
    /// A message was too large to be sent. The link continues.
    TooLarge {
        /// For the user.
        reason: String,
    },
    /// The peer is lost for good. No event follows.
    Lost {
        /// The reason.
        reason: LostReason,
    },
}

/// Counters of a link since it began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkFigures {
    /// Connections on which both sides have sent something.
    pub connections: u64,
    /// Frames and messages that were written again on a later connection.
    pub repeated: u64,
    /// Frames and messages that arrived twice.
    pub duplicates: u64,
    /// Frames and messages that arrived although earlier ones were missing.
    pub gaps: u64,
    /// Items of earlier attempts that were dropped, on either side.
    pub fenced: u64,
    /// Epochs of channels that were compared.
    pub checked: u64,
    /// Epochs of channels in which something other than what was sent had arrived.
    pub failed: u64,
}

/// The state of the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkState {
    /// There is no connection. The side that dials does so at this time.
    Down { dial_at: Time },
    /// The driver was asked to dial.
    Dialing { until: Time },
    /// The connection is open, but the peer has not said yet what it has received.
    Opening,
    /// Both sides have sent their first message.
    Open,
    /// The driver has to close it.
    Closing,
}

/// One side of a link.
pub struct Link<F: Faults = NoFaults> {
    config: LinkConfig,
    /// The life of the peer; none before the first contact.
    met: Option<u64>,
    connection: LinkState,
    decoder: Decoder,
    outgoing: LinkSender,
    incoming: LinkReceiver,
    events: VecDeque<LinkEvent>,
    /// When the last data arrived from the peer.
    heard: Time,
    /// When the present connection was opened.
    connected: Time,
    /// When the peer's watchdog last said that a call of the job holds the peer up.
    busy: Time,
    /// When this process last continued after it had been held up.
    woke: Option<Time>,
    /// When the peer's watchdog was last asked; none if it has none.
    asked: Option<Time>,
    /// When something was last written to the peer.
    spoken: Time,
    failed_dials: u32,
    /// Connections in a row that broke because of invalid data.
    broken: u32,
    /// True if the first message on this connection has not been written yet.
    opens: bool,
    /// True if an acknowledgement is due, which is also the sign of life.
    speaks: bool,
    /// True if a goodbye has to be written after everything else.
    leaves: bool,
    /// True if the goodbye has to be written now.
    farewell: bool,
    lost: bool,
    /// After this silence, the peer is lost.
    grace: Duration,
    /// True if the peer expects receipts, and not only credit.
    pub(crate) gives_receipts: bool,
    /// How many bytes are written at once.
    write_bytes: usize,
    figures: LinkFigures,
    faults: PhantomData<F>,
}

impl<F: Faults> Link<F> {
    /// A link without a connection.
    #[must_use]
    pub fn new(config: LinkConfig, now: Time) -> Self {
        let mut decoder = Decoder::new();
        decoder.admit();
        let most = CHANNEL_WINDOW_BYTES_MAX as u64;
        Self {
            config,
            met: None,
            connection: LinkState::Down { dial_at: now },
            decoder,
            outgoing: LinkSender::default(),
            incoming: LinkReceiver::new(
                CreditWindow::new().limited(
                    F::choose(Rare::CreditParts, CHANNEL_CREDIT_PARTS, &[1, 64]),
                    F::choose(Rare::CreditWindow, most, &[CHANNEL_WINDOW_BYTES_MIN as u64]),
                ),
                F::choose(Rare::LinkAcknowledge, ACKNOWLEDGE_BYTES, &[1, 4_000]),
            ),
            events: VecDeque::new(),
            heard: now,
            connected: now,
            busy: Time::ZERO,
            woke: None,
            asked: None,
            spoken: now,
            failed_dials: 0,
            broken: 0,
            opens: false,
            speaks: false,
            leaves: false,
            farewell: false,
            lost: false,
            grace: F::choose(Rare::LinkGrace, GRACE, &[GRACE / 2]),
            gives_receipts: false,
            write_bytes: F::choose(Rare::LinkWrite, TRANSMIT_BYTES, &[1, 1_000]),
            figures: LinkFigures::default(),
            faults: PhantomData,
        }
    }

    /// The two sides of the link.
    #[must_use]
    pub const fn config(&self) -> &LinkConfig {
        &self.config
    }

    /// The hello that this side sends when it dials.
    #[must_use]
    pub const fn hello(&self) -> Hello {
        let LinkConfig { cluster, local: from, remote: to, token, session, .. } = self.config;
        let purpose = ConnectionPurpose::Link { session };
        Hello { versions: VERSIONS, cluster, from, to, token, purpose }
    }

    /// Checks the session in a hello of the peer.
    ///
    /// # Errors
    /// [`Refusal`] if the peer was restarted, or is lost.
    pub fn judge(&self, session: u64) -> Result<(), Refusal> {
        if self.lost {
            return Err(Refusal::GivenUp);
        }
        match self.met {
            Some(met) if met != session && !F::has(Fault::AcceptAnySession) => {
                Err(Refusal::AnotherLife)
            }
            _ => Ok(()),
        }
    }

    /// Sends a message. On a lost link, the message is dropped.
    pub fn send(&mut self, now: Time, message: Message) {
        if self.lost || self.leaves {
            return;
        }
        let result = match message {
            Message::Item { channel, attempt, item } => self.outgoing.item(channel, attempt, item),
            message => self.send_message(now, message),
        };
        match result {
            Ok(()) => {}
            Err(LostReason::Unsendable(error)) => {
                self.events.push_back(LinkEvent::TooLarge { reason: error.to_string() });
            }
            Err(reason) => self.lose(reason),
        }
    }

    /// Sets how large the windows of the channels on which this side receives can get, in bytes.
    /// The limit is at least [`CHANNEL_WINDOW_BYTES_MIN`], and at most
    /// [`CHANNEL_WINDOW_BYTES_MAX`].
    pub(crate) fn limit_windows(&mut self, most: usize) {
        let most = most.clamp(CHANNEL_WINDOW_BYTES_MIN, CHANNEL_WINDOW_BYTES_MAX);
        self.incoming.limit_windows(most as u64);
    }

    /// True if so much waits for the peer's acknowledgement that tasks should send no more for now.
    #[must_use]
    pub(crate) fn is_crowded(&self) -> bool {
        self.outgoing.is_crowded()
    }

    /// Ends the link from this side, after everything that was sent. The driver closes the
    /// connection when [`wants_close`](Self::wants_close) says so.
    pub const fn leave(&mut self) {
        self.leaves = true;
    }

    /// A connection is open, and the handshake was successful.
    pub fn connected(&mut self, now: Time) {
        // A peer that has dialled while this process was held up could not say more.
        if self.woke.is_some_and(|woke| now.since(woke) < HEARTBEAT_INTERVAL) {
            self.heard = now;
        }
        self.connection = LinkState::Opening;
        self.connected = now;
        self.spoken = now;
        self.opens = true;
        self.speaks = false;
        self.farewell = self.lost;
        self.decoder.restart();
    }

    /// The connection has ended, or could not be opened. `refused` means that another try is
    /// useless: no process listens there, or the peer's refusal [is final](Refusal::is_final).
    pub fn disconnected(&mut self, now: Time, refused: bool) {
        if F::has(Fault::LinkForgetsUnacknowledged) {
            self.outgoing.forget_written();
        }
        self.connection = LinkState::Down { dial_at: now + DIAL_BACKOFF.pause(self.failed_dials) };
        self.failed_dials = self.failed_dials.saturating_add(1);
        if refused {
            self.lose(LostReason::Refused);
        }
    }

    /// Keeps a buffer that begins with a payload. Call `received` with what is left in `bytes`.
    pub fn adopt(&mut self, bytes: &mut Vec<u8>) {
        self.decoder.adopt(bytes);
    }

    /// Handles bytes that have arrived, cut anywhere. The results are events.
    ///
    /// # Errors
    /// [`LinkError`] if the bytes are invalid. The driver has to close the connection, and
    /// [`wants_close`](Self::wants_close) says so, too. An event says whether the peer is lost.
    pub fn received(&mut self, now: Time, mut bytes: &[u8]) -> Result<(), LinkError> {
        if !self.is_connected() || (bytes.is_empty() && !self.decoder.has_frame()) {
            return Ok(());
        }
        self.heard = now;
        let mut decoder = core::mem::take(&mut self.decoder);
        let result = self.read(now, &mut decoder, &mut bytes);
        self.decoder = decoder;
        if let Err(error) = &result {
            self.connection = LinkState::Closing;
            self.broken += 1;
            if error.is_final() || self.broken >= LINK_BROKEN_MAX {
                self.lose(LostReason::Broken(error.clone().into()));
            }
        }
        result
    }

    fn read(
        &mut self,
        now: Time,
        decoder: &mut Decoder,
        input: &mut &[u8],
    ) -> Result<(), LinkError> {
        while self.is_connected() {
            match decoder.next(input)? {
                None => break,
                Some(WireEntry::Message(bytes)) => self.message(now, bytes)?,
                Some(WireEntry::Frame { header, crc, payload }) => {
                    if self.connection != LinkState::Open {
                        return Err(LinkError::Unexpected { kind: 0 });
                    }
                    match self
                        .incoming
                        .judge(&header, !F::has(Fault::ResumeWithoutDeduplication))?
                    {
                        ArrivalVerdict::Take => self.frame(now, &header, crc, payload)?,
                        ArrivalVerdict::Drop => decoder.give(payload),
                    }
                }
            }
        }
        Ok(())
    }

    fn frame(
        &mut self,
        now: Time,
        header: &FrameHeader,
        crc: u32,
        mut payload: Vec<u8>,
    ) -> Result<(), LinkError> {
        let FrameHeader { channel, attempt, kind, epoch, .. } = *header;
        let sent = match kind {
            FrameKind::Barrier => {
                Some(Audit::split_from(&mut payload).ok_or(ItemError::Payload { kind })?)
            }
            _ => None,
        };
        let bytes = payload.len();
        let item = item_from(header, payload)?;
        let came = self.incoming.take(now, header, crc, bytes);
        if let (Some(sent), Some(came)) = (sent, came)
            && sent != came
        {
            self.figures.failed += 1;
            self.events.push_back(LinkEvent::AuditFailed { channel, epoch, sent, came });
        }
        self.broken = 0;
        self.events.push_back(LinkEvent::Message(Message::Item { channel, attempt, item }));
        Ok(())
    }

    fn message(&mut self, now: Time, bytes: &[u8]) -> Result<(), LinkError> {
        let found = message_kind(bytes)?;
        match (found, self.connection) {
            (kind::LINK_RESUME, LinkState::Opening) => {
                let resume: ResumeMessage = decode_message(found, bytes)?;
                self.resume(&resume)
            }
            (kind::LINK_GOODBYE, _) => {
                self.lose(LostReason::Goodbye);
                Ok(())
            }
            (kind::LINK_ACKNOWLEDGE, LinkState::Open) => {
                let arrived: ArrivedUpTo = decode_message(found, bytes)?;
                self.outgoing.acknowledge(&arrived)
            }
            (kind::LINK_MESSAGE, LinkState::Open) => {
                let numbered: NumberedMessage = decode_message(found, bytes)?;
                self.numbered(now, numbered, bytes.len())
            }
            (kind, _) => Err(LinkError::Unexpected { kind }),
        }
    }

    fn numbered(
        &mut self,
        now: Time,
        said: NumberedMessage,
        bytes: usize,
    ) -> Result<(), LinkError> {
        let NumberedMessage { number, message } = said;
        match self.incoming.judge_message(number, !F::has(Fault::ResumeWithoutDeduplication))? {
            ArrivalVerdict::Drop => return Ok(()),
            ArrivalVerdict::Take => {}
        }
        self.deliver(message)?;
        self.incoming.take_message(now, number, bytes);
        self.broken = 0;
        Ok(())
    }

    /// Handles the peer's first message.
    fn resume(&mut self, resume: &ResumeMessage) -> Result<(), LinkError> {
        let (here, there) = (self.config.session, resume.session);
        let other_here = resume.met.filter(|met| *met != here).map(|known| (known, here));
        let other_there = self.met.filter(|met| *met != there).map(|known| (known, there));
        let other = other_here.or(other_there);
        if let Some((known, found)) = other
            && !F::has(Fault::AcceptAnySession)
        {
            self.lose(LostReason::AnotherLife { known, found });
            return Ok(());
        }
        self.met = Some(there);
        self.outgoing.resume(&resume.arrived, !F::has(Fault::ResumeWithoutDeduplication))?;
        self.connection = LinkState::Open;
        self.failed_dials = 0;
        self.figures.connections += 1;
        self.events.push_back(LinkEvent::Up);
        Ok(())
    }

    /// Appends the bytes to write to the connection now: about [`TRANSMIT_BYTES`], and never a part
    /// of a frame. Returns false if there is nothing to write.
    ///
    /// # Panics
    /// Never: the messages about the link itself are short, and can always be encoded.
    pub fn poll_transmit(&mut self, now: Time, out: &mut Vec<u8>) -> bool {
        let before = out.len();
        if let Some(frame) = self.poll_write(now, out) {
            frame.append_to(out);
        }
        out.len() > before
    }

    /// Like [`poll_transmit`](Self::poll_transmit), but returns a long frame separately. Write this
    /// frame after the bytes in `out`.
    ///
    /// # Panics
    /// Never, for the same reason.
    pub fn poll_write(&mut self, now: Time, out: &mut Vec<u8>) -> Option<OutgoingFrame> {
        let before = out.len();
        if matches!(self.connection, LinkState::Down { .. } | LinkState::Dialing { .. }) {
            return None;
        }
        if self.lost {
            if core::mem::take(&mut self.farewell) {
                say(kind::LINK_GOODBYE, &(), out).expect("a goodbye has no content");
                self.connection = LinkState::Closing;
            }
            return None;
        }
        if self.connection == LinkState::Closing {
            return None;
        }
        if core::mem::take(&mut self.opens) {
            let LinkConfig { session, .. } = self.config;
            let resume = ResumeMessage { session, met: self.met, arrived: self.incoming.arrived() };
            if say(kind::LINK_RESUME, &resume, out).is_err() {
                self.lose(LostReason::Overflow);
            }
        }
        let mut frame = None;
        if self.connection == LinkState::Open {
            frame = self.transmit(now, out, before + self.write_bytes);
        }
        if out.len() > before || frame.is_some() {
            self.spoken = now;
        }
        frame
    }

    /// Writes an acknowledgement if one is due, and then the waiting entries, until `out` has `len`
    /// bytes or the next entry is a long frame.
    fn transmit(&mut self, now: Time, out: &mut Vec<u8>, len: usize) -> Option<OutgoingFrame> {
        let is_due = self.speaks || self.incoming.due().is_some_and(|due| due <= now);
        self.send_receipts(now);
        if is_due || (self.outgoing.has_more() && self.incoming.owes()) {
            self.speaks = false;
            let arrived = self.incoming.acknowledge();
            if say(kind::LINK_ACKNOWLEDGE, &arrived, out).is_err() {
                self.lose(LostReason::Overflow);
            }
        }
        let mut frame = None;
        while frame.is_none() && out.len() < len && self.outgoing.has_more() {
            frame = self.outgoing.write(out);
        }
        if self.leaves && frame.is_none() && !self.outgoing.has_more() {
            self.lost = true;
            say(kind::LINK_GOODBYE, &(), out).expect("a goodbye has no content");
            self.connection = LinkState::Closing;
        }
        frame
    }

    /// The next event.
    pub fn poll_event(&mut self) -> Option<LinkEvent> {
        self.events.pop_front()
    }

    /// True if the driver should dial now. It then calls [`connected`](Self::connected) or
    /// [`disconnected`](Self::disconnected).
    pub fn wants_dial(&mut self, now: Time) -> bool {
        let wanted = self.config.dials && !self.lost;
        match self.connection {
            LinkState::Down { dial_at } if wanted && dial_at <= now => {
                self.connection = LinkState::Dialing { until: now + DIAL_TIMEOUT };
                true
            }
            _ => false,
        }
    }

    /// True if the driver should close the connection, or stop dialling, and then call
    /// [`disconnected`](Self::disconnected).
    #[must_use]
    pub fn wants_close(&self) -> bool {
        self.connection == LinkState::Closing
    }

    /// When [`handle_timeout`](Self::handle_timeout) is due, or [`wants_dial`](Self::wants_dial).
    #[must_use]
    pub fn next_timeout(&self) -> Option<Time> {
        if self.lost {
            return None;
        }
        let end = self.lost_at().min(self.asks_at().unwrap_or(Time::MAX));
        let next = match self.connection {
            LinkState::Down { dial_at } if self.config.dials => dial_at,
            LinkState::Dialing { until } => until,
            LinkState::Opening => self.silence(),
            LinkState::Open => {
                let due = self.incoming.due().unwrap_or(Time::MAX);
                let due = due.min(self.spoken + HEARTBEAT_INTERVAL);
                // A due acknowledgement waits for the driver, which may not be able to write.
                self.silence().min(if self.speaks { Time::MAX } else { due })
            }
            LinkState::Down { .. } | LinkState::Closing => Time::MAX,
        };
        Some(end.min(next))
    }

    /// True after the peer was lost, or after this side has ended the link.
    #[must_use]
    pub const fn is_lost(&self) -> bool {
        self.lost
    }

    /// True while there is a connection on which something can arrive.
    #[must_use]
    pub const fn is_connected(&self) -> bool {
        matches!(self.connection, LinkState::Opening | LinkState::Open) && !self.lost
    }

    fn lose(&mut self, reason: LostReason) {
        if self.lost {
            return;
        }
        self.lost = true;
        self.farewell = true;
        self.outgoing.clear();
        self.events.push_back(LinkEvent::Lost { reason });
        if matches!(self.connection, LinkState::Dialing { .. }) {
            self.connection = LinkState::Closing;
        }
    }

    /// The counters of the link.
    #[must_use]
    pub const fn figures(&self) -> LinkFigures {
        LinkFigures {
            repeated: self.outgoing.repeated,
            duplicates: self.incoming.duplicates,
            gaps: self.incoming.gaps,
            fenced: self.outgoing.fenced + self.incoming.fenced,
            checked: self.incoming.checked,
            ..self.figures
        }
    }

    /// The credit of the channels on which this side sends.
    pub fn senders(&self) -> impl Iterator<Item = SenderFigures> + '_ {
        self.outgoing.figures()
    }

    /// The credit of the channels on which this side receives.
    pub fn receivers(&self) -> impl Iterator<Item = ReceiverFigures> + '_ {
        self.incoming.figures()
    }

    /// Bytes of memory that the link holds, except for the waiting events.
    #[must_use]
    pub fn allocated(&self) -> usize {
        self.outgoing.allocated() + self.decoder.allocated()
    }
}
