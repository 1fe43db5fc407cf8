//! The messages that the two sides of a link exchange about the link itself, apart from frames.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::id::{Attempt, ChannelId};
use crate::protocol::message::Message;

/// The first message on a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResumeMessage {
    /// The life of the sender.
    pub(crate) session: u64,
    /// The life of the receiver, if the sender has met it before.
    pub(crate) met: Option<u64>,
    /// What the sender has received, on every channel.
    pub(crate) arrived: ArrivedUpTo,
}

/// Everything up to these numbers has arrived.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ArrivedUpTo {
    /// The last message.
    pub(crate) messages: u64,
    /// The last frame of each channel. An acknowledgement contains only channels on which something
    /// has arrived.
    pub(crate) channels: Vec<ChannelAck>,
}

/// Everything on a channel up to this number has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChannelAck {
    pub(crate) channel: ChannelId,
    pub(crate) attempt: Attempt,
    pub(crate) number: u64,
}

/// A message with its number.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub(crate) struct NumberedMessage {
    pub(crate) number: u64,
    pub(crate) message: Message,
}

/// The same for writing, with a borrowed message.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct NumberedRef<'a> {
    pub(crate) number: u64,
    pub(crate) message: &'a Message,
}
