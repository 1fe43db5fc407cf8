//! What can be wrong with the data of a link, and why a link ends.

use alloc::boxed::Box;

use crate::common::limits::{
    BUSY_MAX, CHANNEL_WINDOW_BYTES_MAX, LINK_ENTRIES_MAX, LINK_MESSAGE_BYTES_MAX,
};
use crate::id::{Attempt, ChannelId};
use crate::protocol::wire::item::ItemError;
use crate::protocol::wire::message::MessageError;
use crate::protocol::wire::stream::StreamError;

/// Why the data of a connection cannot be used. The connection has to be closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The bytes are neither a frame nor a message.
    #[error(transparent)]
    Stream(#[from] StreamError),
    /// A message cannot be decoded.
    #[error(transparent)]
    Message(#[from] MessageError),
    /// A frame does not contain a valid item.
    #[error(transparent)]
    Item(#[from] ItemError),
    /// A message at the wrong place. For example, a link has to begin with what has arrived before.
    #[error("the peer sent a message of kind {kind} out of place; closing the connection")]
    Unexpected {
        /// Its kind; 0 for a frame.
        kind: u16,
    },
    /// Frames are missing.
    #[error("frame {found} of {channel}, {attempt}, came instead of {expected}: some are lost")]
    Gap {
        /// The channel.
        channel: ChannelId,
        /// The attempt.
        attempt: Attempt,
        /// The number that was expected.
        expected: u64,
        /// The number that arrived.
        found: u64,
    },
    /// Messages are missing.
    #[error("message {found} came instead of {expected}: some are lost")]
    MessageGap {
        /// The number that was expected.
        expected: u64,
        /// The number that arrived.
        found: u64,
    },
    /// The peer acknowledges something that was never written, or less than before.
    #[error(
        "the peer acknowledged number {found}, expected {known} to {written}; closing the link"
    )]
    Acknowledged {
        /// The number that was acknowledged before.
        known: u64,
        /// The number that the peer acknowledges now.
        found: u64,
        /// The highest number that was written.
        written: u64,
    },
    /// More credit than the largest window.
    #[error(
        "the peer gave {bytes} bytes of credit for {channel}, but a window has at most \
         {CHANNEL_WINDOW_BYTES_MAX} bytes; closing the link"
    )]
    Credit {
        /// The channel.
        channel: ChannelId,
        /// The credit that arrived.
        bytes: u64,
    },
}

impl LinkError {
    /// True if another connection cannot solve it.
    #[must_use]
    pub const fn is_final(&self) -> bool {
        matches!(
            self,
            Self::Gap { .. }
                | Self::MessageGap { .. }
                | Self::Acknowledged { .. }
                | Self::Credit { .. }
        )
    }
}

/// Why a link has ended. The peer is lost for good.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LostReason {
    /// The peer was silent for the grace time.
    #[error("it was silent beyond the grace time: its process stands still, or cannot be reached")]
    Silent,
    /// A call of the job has held the peer up for too long.
    #[error(
        "a call of the job has held it up for more than {} s; its log names the operator",
        BUSY_MAX.as_secs()
    )]
    Busy,
    /// No process listens at its address, or it does not accept this process.
    #[error("it refused the connection: it is gone, or has given this process up")]
    Refused,
    /// The peer has ended the link.
    #[error("it has ended the link")]
    Goodbye,
    /// One of the two sides was restarted, and has lost everything that it knew.
    #[error("one end of the link was restarted: session {found:016x}, expected {known:016x}")]
    AnotherLife {
        /// The life with which the link began.
        known: u64,
        /// The life that was found.
        found: u64,
    },
    /// The peer does not acknowledge what it receives.
    #[error(
        "it does not acknowledge what it is sent: more than {LINK_ENTRIES_MAX} frames and messages \
         or {LINK_MESSAGE_BYTES_MAX} bytes of messages wait"
    )]
    Overflow,
    /// A message is too large, or cannot be encoded.
    #[error("a message to it cannot be sent: {0}")]
    Unsendable(Box<StreamError>),
    /// The peer sends invalid data, and another connection does not solve it.
    #[error("it sent invalid data: {0}")]
    Broken(Box<LinkError>),
}
