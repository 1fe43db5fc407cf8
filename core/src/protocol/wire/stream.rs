//! The bytes of a connection: frames and messages, one after the other, cut anywhere.
//!
//! | bytes | what |
//! |---|---|
//! | 0 | [`frame::MAGIC`](MAGIC): a frame, which says itself how long it is |
//! | 0 | `MESSAGE_MAGIC`: a message |
//! | 1..5 | its length |
//! | 5.. | the message, as [`encode_message`] writes it |
//!
//! The first entry in each direction belongs to the handshake. Until the handshake is done, the
//! peer is a stranger, and can only send one short message.

use alloc::vec::Vec;

use arrayvec::ArrayVec;
use serde::Serialize;

use crate::common::limits::{
    BATCH_BYTES, HANDSHAKE_BYTES_MAX, MESSAGE_BYTES_MAX, POOL_BUFFERS_MAX,
};
use crate::protocol::wire::frame::{
    FrameError, FrameHeader, HEADER_BYTES, IncomingFrame, MAGIC, check_start,
};
use crate::protocol::wire::message::{MessageError, encode_message};

/// The first byte of a message.
pub(crate) const MESSAGE_MAGIC: u8 = b'M';
/// Bytes in front of a message.
pub(crate) const MESSAGE_HEAD_BYTES: usize = 5;

/// The kinds of messages on connections, as their headers contain them.
pub mod kind {
    /// The first message of the side that dials: a
    /// [`Hello`](crate::protocol::link::handshake::Hello).
    pub const HELLO: u16 = 1;
    /// The answer that accepts the peer: a [`Welcome`](crate::protocol::link::handshake::Welcome).
    pub const WELCOME: u16 = 2;
    /// The answer that refuses the peer: a [`Refusal`](crate::protocol::link::handshake::Refusal).
    pub const REFUSAL: u16 = 3;
    /// A [`ControlMessage`](crate::protocol::control::ControlMessage).
    pub const CONTROL: u16 = 4;
    /// The first message on a new connection of a link: what has arrived before.
    pub(crate) const LINK_RESUME: u16 = 5;
    /// What has arrived on a link. It is also the sign of life.
    pub(crate) const LINK_ACKNOWLEDGE: u16 = 6;
    /// A numbered [`Message`](crate::protocol::message::Message) on a link.
    pub const LINK_MESSAGE: u16 = 7;
    /// The end of a link. Nothing follows, and no further connection is accepted.
    pub(crate) const LINK_GOODBYE: u16 = 8;
    /// Asks whether the peer of a control connection is alive.
    pub const PING: u16 = 9;
    /// The answer to a ping.
    pub const PONG: u16 = 10;
}

/// When a frame announces its length, the reader reserves at most this many bytes at once. It
/// reserves more when they arrive.
const ROOM_AT_ONCE: usize = 4 * BATCH_BYTES;
/// Memory is reserved in steps of this size, so that the buffer also fits the next batch, which has
/// about the same length.
const ROOM_STEP: usize = BATCH_BYTES / 8;

/// A complete frame or message from a connection.
#[derive(Debug, PartialEq, Eq)]
pub enum WireEntry<'a> {
    /// A frame with a correct checksum.
    Frame {
        /// The channel of the frame, and its content.
        header: FrameHeader,
        /// Its checksum.
        crc: u32,
        /// Its payload, in its own buffer.
        payload: Vec<u8>,
    },
    /// The bytes of a message, which have not been checked yet.
    Message(&'a [u8]),
}

/// Why nothing more can be read from a connection, or why an entry cannot be written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    /// The next bytes are neither a frame nor a message.
    #[error("the peer is not a Gear process: unexpected first byte {found:#04x}")]
    NoEntry {
        /// The first byte.
        found: u8,
    },
    /// A message is longer than allowed.
    #[error("the message has {len} bytes, at most {max} are allowed here")]
    TooLong {
        /// Its length.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// A frame from a peer that has not said yet who it is.
    #[error("the peer sent a frame before the handshake; closing the connection")]
    FrameOfStranger,
    /// The frame cannot be decoded.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The value cannot be encoded, or the message cannot be decoded.
    #[error(transparent)]
    Message(#[from] MessageError),
}

/// Appends a value as a message. Nothing is appended if it fails.
///
/// # Errors
/// [`StreamError::TooLong`] if it has more than [`MESSAGE_BYTES_MAX`] bytes;
/// [`StreamError::Message`] if its type cannot be encoded.
pub fn encode_entry<T: Serialize + ?Sized>(
    kind: u16,
    value: &T,
    out: &mut Vec<u8>,
) -> Result<(), StreamError> {
    let message = encode_message(kind, value)?;
    let (len, max) = (message.len(), MESSAGE_BYTES_MAX);
    if len > max {
        return Err(StreamError::TooLong { len, max });
    }
    out.reserve(MESSAGE_HEAD_BYTES + len);
    out.push(MESSAGE_MAGIC);
    out.extend_from_slice(&(len as u32).to_le_bytes());
    out.extend_from_slice(&message);
    Ok(())
}

/// Finds the frames and messages in the bytes of a connection.
///
/// The payload of a frame is copied once, into the buffer in which it is returned. It is not copied
/// if [`adopt`](Self::adopt) keeps the buffer in which it came. A message that arrives in one piece
/// is not copied either.
#[derive(Debug)]
pub struct Decoder {
    stage: DecoderStage,
    head: ArrayVec<u8, HEADER_BYTES>,
    /// A message whose end has not arrived yet.
    message: Vec<u8>,
    /// True as soon as the peer is not a stranger any more.
    admitted: bool,
    /// Empty buffers for payloads.
    buffers: Vec<Vec<u8>>,
}

#[derive(Debug)]
enum DecoderStage {
    Head,
    Frame { announced: IncomingFrame, payload: Vec<u8> },
    Message { len: usize },
}

impl Default for Decoder {
    fn default() -> Self {
        Self::new()
    }
}

impl Decoder {
    /// A decoder for a new connection, whose peer is a stranger.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            stage: DecoderStage::Head,
            head: ArrayVec::new_const(),
            message: Vec::new(),
            admitted: false,
            buffers: Vec::new(),
        }
    }

    /// Accepts all entries from now on, because the handshake was successful.
    pub const fn admit(&mut self) {
        self.admitted = true;
    }

    /// Starts again for another connection with the same peer, and keeps the buffers.
    pub fn restart(&mut self) {
        if let DecoderStage::Frame { payload, .. } =
            core::mem::replace(&mut self.stage, DecoderStage::Head)
        {
            self.give(payload);
        }
        self.head.clear();
        self.message = Vec::new();
    }

    /// Takes back the buffer of a payload, and uses it for a later one.
    pub fn give(&mut self, buffer: Vec<u8>) {
        let is_common = buffer.capacity() > 0 && buffer.capacity() <= ROOM_AT_ONCE;
        if is_common && self.buffers.len() < POOL_BUFFERS_MAX {
            self.buffers.push(buffer);
        }
    }

    /// Keeps a buffer that begins with the payload of the next frame, so that the payload is not
    /// copied. Another buffer replaces it, with what follows the payload. Then call
    /// [`next`](Self::next) with that, even if it is empty: it returns the frame, if the checksum
    /// is correct.
    ///
    /// A buffer stays as it is if the payload fills less than half of it.
    pub fn adopt(&mut self, input: &mut Vec<u8>) {
        let DecoderStage::Frame { announced, payload } = &mut self.stage else { return };
        let len = announced.len();
        if payload.is_empty() && input.len() >= len && stays(len, input.capacity()) {
            payload.extend_from_slice(&input[len..]);
            input.truncate(len);
            announced.append(input);
            core::mem::swap(payload, input);
        }
    }

    /// True if [`next`](Self::next) returns a frame without more input.
    #[must_use]
    pub(crate) fn has_frame(&self) -> bool {
        let DecoderStage::Frame { announced, payload } = &self.stage else { return false };
        payload.len() == announced.len()
    }

    /// Bytes of memory that it holds.
    #[must_use]
    pub fn allocated(&self) -> usize {
        let payload = match &self.stage {
            DecoderStage::Frame { payload, .. } => payload.capacity(),
            DecoderStage::Head | DecoderStage::Message { .. } => 0,
        };
        payload + self.message.capacity() + self.buffers.iter().map(Vec::capacity).sum::<usize>()
    }

    /// Takes the next entry from the front of `input`, or all of `input` if the end of the entry is
    /// missing. Everything after the entry stays in `input`.
    ///
    /// # Errors
    /// [`StreamError`]: nothing more can be read, and the connection is useless.
    pub fn next<'a, 'b: 'a>(
        &'a mut self,
        input: &mut &'b [u8],
    ) -> Result<Option<WireEntry<'a>>, StreamError> {
        if matches!(self.stage, DecoderStage::Head) {
            match self.begin(input)? {
                Some(stage) => self.stage = stage,
                None => return Ok(None),
            }
        }
        match &mut self.stage {
            DecoderStage::Head => Ok(None),
            DecoderStage::Frame { announced, payload } => {
                let part = take(input, announced.len() - payload.len());
                announced.append(part);
                payload.extend_from_slice(part);
                if payload.len() < announced.len() {
                    return Ok(None);
                }
                let finished = announced.finish();
                let payload = core::mem::take(payload);
                self.stage = DecoderStage::Head;
                let (header, crc) = finished?;
                Ok(Some(WireEntry::Frame { header, crc, payload }))
            }
            DecoderStage::Message { len } => {
                let len = *len;
                if self.message.is_empty() && input.len() >= len {
                    self.stage = DecoderStage::Head;
                    return Ok(Some(WireEntry::Message(take(input, len))));
                }
                let part = take(input, len - self.message.len());
                self.message.extend_from_slice(part);
                if self.message.len() < len {
                    return Ok(None);
                }
                self.stage = DecoderStage::Head;
                Ok(Some(WireEntry::Message(&self.message)))
            }
        }
    }

    /// Reads the beginning of an entry, as far as it has arrived.
    fn begin(&mut self, input: &mut &[u8]) -> Result<Option<DecoderStage>, StreamError> {
        if self.head.is_empty() {
            let Some(&first) = input.first() else { return Ok(None) };
            // The caller has read the last message. A deployment can have many megabytes, and most
            // messages after it are short.
            self.message.clear();
            self.message.shrink_to(ROOM_AT_ONCE);
            match first {
                MAGIC if self.admitted => {}
                MAGIC => return Err(StreamError::FrameOfStranger),
                MESSAGE_MAGIC => {}
                found => return Err(StreamError::NoEntry { found }),
            }
            self.head.push(first);
            *input = &input[1..];
        }
        let is_frame = self.head[0] == MAGIC;
        let need = if is_frame { HEADER_BYTES } else { MESSAGE_HEAD_BYTES };
        self.head.extend(take(input, need - self.head.len()).iter().copied());
        if self.head.len() < need {
            if is_frame {
                // Refuses bytes that cannot become a frame before the rest of them arrives.
                match check_start(&self.head) {
                    Ok(_) | Err(FrameError::Incomplete { .. }) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            return Ok(None);
        }
        let stage = if is_frame {
            let announced = IncomingFrame::decode(&self.head)?;
            let mut payload = self.buffers.pop().unwrap_or_default();
            payload.clear();
            let room = announced.len().next_multiple_of(ROOM_STEP);
            payload.reserve_exact(room.min(ROOM_AT_ONCE));
            DecoderStage::Frame { announced, payload }
        } else {
            DecoderStage::Message { len: self.message_len()? }
        };
        self.head.clear();
        Ok(Some(stage))
    }

    fn message_len(&self) -> Result<usize, StreamError> {
        let len = message_len(&self.head);
        let max = if self.admitted { MESSAGE_BYTES_MAX } else { HANDSHAKE_BYTES_MAX };
        if len > max { Err(StreamError::TooLong { len, max }) } else { Ok(len) }
    }
}

/// True if a payload of this length can stay in a buffer of this size. In a larger one, more than
/// half of the memory would be unused.
pub(super) const fn stays(len: usize, size: usize) -> bool {
    len <= size && size <= 2 * len && size <= ROOM_AT_ONCE
}

/// The length of a message, from its complete head.
pub(super) fn message_len(head: &[u8]) -> usize {
    let mut bytes = [0; 4];
    bytes.copy_from_slice(&head[1..MESSAGE_HEAD_BYTES]);
    u32::from_le_bytes(bytes) as usize
}

/// Takes up to `most` bytes from the front of `input`.
pub(super) fn take<'a>(input: &mut &'a [u8], most: usize) -> &'a [u8] {
    let (part, rest) = input.split_at(most.min(input.len()));
    *input = rest;
    part
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;
    use crate::id::{Attempt, ChannelId, Epoch};
    use crate::protocol::wire::frame::{FrameKind, encode};
    use crate::protocol::wire::message::decode_message;

    #[derive(Clone, Debug, PartialEq)]
    enum Sent {
        Frame(u64, Vec<u8>),
        Message(Vec<u8>),
    }

    fn header(number: u64, kind: FrameKind) -> FrameHeader {
        let channel = ChannelId { edge: 1, from: 2, to: 3 };
        let (attempt, epoch) = (Attempt(1), Epoch(2));
        FrameHeader { kind, timed: false, channel, attempt, number, epoch, count: 1 }
    }

    fn written(sent: &[Sent]) -> Vec<u8> {
        let mut out = Vec::new();
        for entry in sent {
            match entry {
                Sent::Frame(number, payload) => {
                    encode(&header(*number, FrameKind::Batch), payload, &mut out).expect("short");
                }
                Sent::Message(value) => encode_entry(9, value, &mut out).expect("short"),
            }
        }
        out
    }

    fn any_sent() -> impl Strategy<Value = Sent> {
        let bytes = || prop::collection::vec(any::<u8>(), 0..300);
        prop_oneof![
            (any::<u64>(), bytes()).prop_map(|(number, payload)| Sent::Frame(number, payload)),
            bytes().prop_map(Sent::Message),
        ]
    }

    fn admitted() -> Decoder {
        let mut decoder = Decoder::new();
        decoder.admit();
        decoder
    }

    /// Reads everything that is there, until an error.
    fn read(decoder: &mut Decoder, mut input: &[u8]) -> Result<Vec<Sent>, StreamError> {
        let mut read = Vec::new();
        while let Some(entry) = decoder.next(&mut input)? {
            read.push(match entry {
                WireEntry::Frame { header, payload, .. } => Sent::Frame(header.number, payload),
                WireEntry::Message(bytes) => {
                    Sent::Message(decode_message(9, bytes).expect("was encoded"))
                }
            });
        }
        assert!(input.is_empty(), "a part of an entry was taken");
        Ok(read)
    }

    #[test]
    fn what_is_no_entry_is_refused_by_name() {
        let refused = |bytes: &[u8]| read(&mut admitted(), bytes).expect_err("refused");
        assert_eq!(refused(b"X"), StreamError::NoEntry { found: b'X' });
        assert_eq!(refused(b"G\x02"), FrameError::Version { found: 2 }.into());
        let long = (MESSAGE_BYTES_MAX as u32 + 1).to_le_bytes();
        let (len, max) = (MESSAGE_BYTES_MAX + 1, MESSAGE_BYTES_MAX);
        assert_eq!(refused(&[b"M", long.as_slice()].concat()), StreamError::TooLong { len, max });
        let mut damaged = written(&[Sent::Frame(1, vec![1; 9])]);
        damaged[50] ^= 1;
        assert!(matches!(refused(&damaged), StreamError::Frame(FrameError::Checksum { .. })));
    }

    #[test]
    fn a_stranger_may_send_one_short_message() {
        let refused = |bytes: &[u8]| read(&mut Decoder::new(), bytes).expect_err("refused");
        assert_eq!(refused(b"G"), StreamError::FrameOfStranger);
        let (len, max) = (HANDSHAKE_BYTES_MAX + 1, HANDSHAKE_BYTES_MAX);
        let long = (len as u32).to_le_bytes();
        assert_eq!(refused(&[b"M", long.as_slice()].concat()), StreamError::TooLong { len, max });
        let sent = [Sent::Message(vec![7; 100])];
        assert_eq!(read(&mut Decoder::new(), &written(&sent)), Ok(sent.to_vec()));
    }

    #[test]
    fn a_length_makes_no_room() {
        let mut decoder = admitted();
        let mut frame = written(&[Sent::Frame(1, Vec::new())]);
        let len = crate::protocol::wire::frame::PAYLOAD_BYTES_MAX as u32;
        frame[44..48].copy_from_slice(&len.to_le_bytes());
        assert_eq!(read(&mut decoder, &frame), Ok(vec![]));
        assert!(decoder.allocated() <= ROOM_AT_ONCE);
        let mut decoder = admitted();
        let message = [b"M", (MESSAGE_BYTES_MAX as u32).to_le_bytes().as_slice(), b"abc"].concat();
        assert_eq!(read(&mut decoder, &message), Ok(vec![]));
        assert!(decoder.allocated() < 64);
    }

    #[test]
    fn the_memory_of_a_large_message_is_freed_with_the_next_entry() {
        let mut decoder = admitted();
        let sent = [Sent::Message(vec![1; 3 * ROOM_AT_ONCE])];
        let bytes = written(&sent);
        let (most, end) = bytes.split_at(2 * ROOM_AT_ONCE);
        assert_eq!(read(&mut decoder, most), Ok(vec![]));
        assert_eq!(read(&mut decoder, end), Ok(sent.to_vec()));
        assert!(decoder.allocated() > 2 * ROOM_AT_ONCE);
        assert_eq!(read(&mut decoder, &[MESSAGE_MAGIC]), Ok(vec![]));
        assert!(decoder.allocated() <= ROOM_AT_ONCE);
    }

    #[test]
    fn buffers_come_back_in_use() {
        let mut decoder = admitted();
        let buffer = Vec::with_capacity(ROOM_STEP);
        let at = buffer.as_ptr();
        decoder.give(buffer);
        let bytes = written(&[Sent::Frame(1, vec![1; 900])]);
        let mut input = bytes.as_slice();
        let entry = decoder.next(&mut input);
        let Ok(Some(WireEntry::Frame { payload, .. })) = entry else { panic!("{entry:?}") };
        assert_eq!(payload.as_ptr(), at);
        decoder.give(Vec::with_capacity(ROOM_AT_ONCE + 1));
        assert_eq!(decoder.allocated(), 0, "a rare large one is let go");
    }

    #[test]
    fn a_buffer_that_begins_with_a_payload_is_kept_and_checked() {
        let sent = [Sent::Frame(1, vec![1; 900]), Sent::Message(vec![2; 9])];
        let bytes = written(&sent);
        let (head, rest) = bytes.split_at(HEADER_BYTES);
        for damaged in [false, true] {
            let mut decoder = admitted();
            let mut buffer = rest.to_vec();
            buffer[7] ^= u8::from(damaged);
            let at = buffer.as_ptr();
            decoder.adopt(&mut buffer);
            assert_eq!(buffer.as_ptr(), at, "the header has not come yet");
            assert_eq!(read(&mut decoder, head), Ok(vec![]));
            decoder.adopt(&mut buffer);
            assert!(decoder.has_frame() && buffer == rest[900..]);
            let mut input = buffer.as_slice();
            match decoder.next(&mut input) {
                Ok(Some(WireEntry::Frame { payload, .. })) if !damaged => {
                    assert_eq!((payload.as_ptr(), payload.len()), (at, 900));
                }
                Err(StreamError::Frame(FrameError::Checksum { .. })) if damaged => continue,
                other => panic!("{other:?}"),
            }
            assert_eq!(read(&mut decoder, input), Ok(sent[1..].to_vec()));
        }
    }

    #[test]
    fn a_buffer_that_is_almost_empty_is_not_kept() {
        let bytes = written(&[Sent::Frame(1, vec![1; 900])]);
        let mut decoder = admitted();
        assert_eq!(read(&mut decoder, &bytes[..HEADER_BYTES]), Ok(vec![]));
        let mut buffer = Vec::with_capacity(2_000);
        buffer.extend_from_slice(&bytes[HEADER_BYTES..]);
        decoder.adopt(&mut buffer);
        assert_eq!((buffer.len(), decoder.has_frame()), (900, false));
    }

    #[test]
    fn a_message_that_is_too_long_is_not_written() {
        let mut out = vec![1];
        let value = "0".repeat(MESSAGE_BYTES_MAX);
        let refused = encode_entry(9, &value, &mut out).expect_err("refused");
        assert!(matches!(refused, StreamError::TooLong { .. }));
        assert_eq!(out, [1]);
    }

    proptest! {
        #[test]
        fn entries_come_back_however_they_are_cut(
            sent in prop::collection::vec(any_sent(), 0..8),
            cuts in prop::collection::vec(1..200_usize, 1..20),
        ) {
            let bytes = written(&sent);
            let mut decoder = admitted();
            let mut rest = bytes.as_slice();
            let mut cuts = cuts.iter().cycle();
            let mut came = Vec::new();
            while !rest.is_empty() {
                let piece = take(&mut rest, *cuts.next().expect("it cycles"));
                came.extend(read(&mut decoder, piece).expect("sound"));
            }
            prop_assert_eq!(came, sent);
        }

        #[test]
        fn a_restart_forgets_the_half(sent in any_sent(), at: prop::sample::Index) {
            let bytes = written(core::slice::from_ref(&sent));
            let mut decoder = admitted();
            prop_assert_eq!(read(&mut decoder, &bytes[..at.index(bytes.len())]), Ok(vec![]));
            decoder.restart();
            prop_assert_eq!(read(&mut decoder, &bytes), Ok(vec![sent]));
        }

        #[test]
        fn no_bytes_make_it_panic_or_take_memory(
            bytes in prop::collection::vec(any::<u8>(), 0..200),
            magic in prop::sample::select(vec![MAGIC, MESSAGE_MAGIC]),
            admit: bool,
        ) {
            let mut decoder = Decoder::new();
            if admit {
                decoder.admit();
            }
            let bytes = [&[magic], bytes.as_slice()].concat();
            let mut input = bytes.as_slice();
            while let Ok(Some(_)) = decoder.next(&mut input) {}
            prop_assert!(decoder.allocated() <= ROOM_AT_ONCE + 1_024);
        }
    }
}
