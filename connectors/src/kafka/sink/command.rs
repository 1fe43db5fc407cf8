//! The protocol between a sink and its producer: the commands and replies of
//! [`IoRequest::Call`](gear_core::effect::IoRequest::Call).
//!
//! After a timeout or a lost reply the sink sends the same command again. Commands have numbers, so
//! the producer does not carry them out twice.

use gear_core::effect::{IoError, IoErrorKind};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::mark::Mark;
use super::topic::{Described, TopicSettings};

/// The name of the service.
#[doc(hidden)]
pub const SERVICE: &str = "kafka";

/// The settings of a client, by name.
#[doc(hidden)]
pub type Values = Vec<(String, String)>;

/// Identifies a producer of a task, so that a new producer ignores commands for an old one.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Session {
    /// The attempt of the task.
    pub attempt: u64,
    /// The number of the producer within the attempt.
    pub number: u32,
}

/// A command to a producer.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Asks for the properties of a topic; the reply is [`Reply::Described`].
    Describe {
        /// The settings of the client.
        settings: Values,
        /// The topic.
        topic: String,
    },
    /// Creates a producer that replaces all earlier ones. With a transactional id it fences other
    /// producers with that id, in any process, and aborts their open transaction.
    Open {
        /// The new producer.
        session: Session,
        /// The settings of the client.
        settings: Values,
        /// Its transactional id; `None` for a producer without transactions.
        id: Option<String>,
    },
    /// Asks for the last committed mark of this id; the reply is [`Reply::Mark`].
    Look {
        /// The producer.
        session: Session,
        /// Its transactional id, which is also the name of the consumer group.
        id: String,
        /// The topic under which the mark is stored.
        topic: String,
    },
    /// Asks for the last committed mark of this id without fencing its producer; the reply is
    /// [`Reply::Mark`].
    Peek {
        /// The settings of the client.
        settings: Values,
        /// The transactional id, which is also the name of the consumer group.
        id: String,
        /// The topic under which the mark is stored.
        topic: String,
    },
    /// Commits an offset of a consumer group without a transaction. [`Self::Peek`] finds it.
    Note {
        /// The settings of the client.
        settings: Values,
        /// The consumer group.
        group: String,
        /// The topic under which the offset is stored.
        topic: String,
        /// The offset: an epoch whose output is in the topic.
        epoch: u64,
    },
    /// Sends the records of the body, in a transaction if there is an id. The reply comes when all
    /// records are in the producer's queue.
    Send {
        /// The producer.
        session: Session,
        /// Its transactional id.
        id: Option<String>,
        /// The topic.
        topic: String,
        /// The number of this command since the last commit or flush, from 0.
        number: u32,
    },
    /// Commits the records that were sent, together with a mark. The reply comes when the cluster
    /// has committed.
    Commit {
        /// The producer.
        session: Session,
        /// Its transactional id.
        id: String,
        /// The topic under which the mark is stored.
        topic: String,
        /// The mark.
        mark: Mark,
        /// The number of this commit of the producer, from 0.
        number: u32,
    },
    /// Waits until the cluster has all records that were sent.
    Flush {
        /// The producer.
        session: Session,
    },
}

/// A reply of a producer.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The command was carried out.
    Done,
    /// The properties of a topic.
    Described(Described),
    /// The same in an earlier form, without its other settings.
    Topic {
        /// How many partitions it has.
        partitions: u32,
        /// The largest batch that the topic accepts, in bytes; `None` if the cluster does not say.
        limit: Option<u32>,
    },
    /// The last committed mark; `None` if there is none.
    Mark(Option<Mark>),
    /// The producer cannot be used any more, and its transaction may or may not be committed.
    Lost(String),
    /// Another producer has the transactional id, or the transaction took too long.
    Fenced(String),
    /// The topic refuses a record. The producer and its transaction cannot be used any more.
    Refused(String),
}

impl Reply {
    /// The description of a topic, in whichever form it came.
    ///
    /// # Errors
    /// The reply, if it is something else.
    pub(super) fn described(self) -> Result<Described, Self> {
        match self {
            Self::Described(described) => Ok(described),
            Self::Topic { partitions, limit } => {
                let settings = TopicSettings { batch_bytes_max: limit, ..TopicSettings::default() };
                Ok(Described { partitions, settings: Some(settings), cluster: None })
            }
            other => Err(other),
        }
    }
}

/// Encodes a command or a reply.
///
/// # Panics
/// Never: the types contain only plain data.
#[doc(hidden)]
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(value).expect("plain data encodes")
}

/// Decodes a command or a reply.
///
/// # Errors
/// [`IoError`] if the bytes are invalid, which is a bug: the sink and the driver are parts of the
/// same program.
#[doc(hidden)]
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, IoError> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        _ => Err(IoError {
            path: SERVICE.to_owned(),
            reason: "a message between the sink and its producer is damaged; this is a defect of \
                     Gear: please report it"
                .to_owned(),
            kind: IoErrorKind::Other,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_comes_back() {
        let command = Command::Flush { session: Session { attempt: 3, number: 1 } };
        let bytes = encode(&command);
        assert_eq!(decode::<Command>(&bytes), Ok(command));
        assert!(decode::<Command>(&bytes[..1]).is_err());
    }
}
