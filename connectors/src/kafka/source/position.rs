//! The partitions of a Kafka source by name, and their saved positions.

use gear_core::api::source::{growing, grows};
use gear_core::protocol::message::Partition;
use serde::{Deserialize, Serialize};

use super::migrate;
use crate::common::versioned;
use crate::kafka::port::TopicPartition;

/// The first byte of a saved position.
pub(super) const TAG: u8 = b'K';
const VERSION: u8 = 3;

/// The parsed name of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PartitionName {
    /// A partition of a topic: `events#3`.
    One(TopicPartition),
    /// All partitions of a topic that are added later, starting with this number: `events#4+`.
    Later { topic: String, from: u32 },
}

/// The name of a partition.
pub(super) fn name(topic: &str, partition: u32) -> String {
    format!("{topic}#{partition}")
}

/// The names of all partitions of a topic, and the name that stands for partitions that are added
/// later.
pub(super) fn names(topic: &str, count: u32, more: bool, out: &mut Vec<String>) {
    out.extend((0..count).map(|partition| name(topic, partition)));
    if more {
        out.push(growing(topic, count));
    }
}

/// The position of a record as shown to people: `events#3:17`.
pub(super) fn printed(partition: &str, offset: u64) -> String {
    format!("{partition}:{offset}")
}

/// Parses what [`printed`] returns; `None` for positions of other sources.
pub(crate) fn parse_printed(partition: &str, position: &str) -> Option<(TopicPartition, u64)> {
    let offset = position.strip_prefix(partition)?.strip_prefix(':')?.parse().ok()?;
    match PartitionName::parse(partition) {
        Ok(PartitionName::One(of)) => Some((of, offset)),
        _ => None,
    }
}

impl PartitionName {
    /// Parses a name.
    ///
    /// # Errors
    /// The text for the user, if it is not a partition of a Kafka source.
    pub(super) fn parse(name: &str) -> Result<Self, String> {
        if let Some((topic, from)) = grows(name) {
            return Ok(Self::Later { topic: topic.to_owned(), from });
        }
        let parts = name.rsplit_once('#');
        let found = parts.and_then(|(topic, partition)| {
            Some(TopicPartition { topic: topic.to_owned(), partition: partition.parse().ok()? })
        });
        found.map(Self::One).ok_or_else(|| {
            format!(
                "`{name}` is not a partition of a Kafka source; if you have changed the source, \
                 give it a new name, or start over with --fresh"
            )
        })
    }
}

/// How far a partition has been read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Position {
    /// Nothing has been read; start with the first record.
    Earliest,
    /// The position after the last record that was read.
    At(Progress),
    /// The number of the next partition that the topic may get.
    Later(u32),
}

/// A position, and the cluster and the topic to which it belongs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Saved {
    pub(super) position: Position,
    /// The id of the cluster, if it has one. The addresses of its brokers may change.
    pub(super) cluster: Option<String>,
    /// The id of the topic, if the cluster tells it. A topic that is deleted and made again has
    /// another one.
    pub(super) topic_id: Option<String>,
}

/// The offset up to which a partition has been read, according to an epoch of the job. `None` if
/// nothing was read, or if it is not a partition of a Kafka source.
#[doc(hidden)]
#[must_use]
pub fn read_up_to(partition: &Partition) -> Option<(TopicPartition, u64)> {
    let saved = Saved::decode(&partition.name, partition.position.as_deref()?).ok()?;
    match (PartitionName::parse(&partition.name).ok()?, saved.position) {
        (PartitionName::One(of), Position::At(progress)) => Some((of, progress.next)),
        _ => None,
    }
}

/// How far a partition of a topic has been read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    /// The offset of the next record.
    pub(super) next: u64,
    /// The offset at which to stop, if the source reads to the end.
    pub(super) end: Option<u64>,
    /// Skip records until the first one at or after this time, in milliseconds.
    pub(super) not_before: Option<i64>,
    /// The last record that was read.
    pub(super) last: Option<Fingerprint>,
}

/// Identifies a record at an offset. If a topic is deleted and created again, its new records have
/// the same offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fingerprint {
    /// Its offset.
    pub(super) offset: u64,
    /// Its timestamp.
    pub(super) timestamp: i64,
    /// CRC32C of its key and its value.
    pub(super) crc: u32,
}

impl Saved {
    /// Encodes the position for an epoch's record.
    pub(super) fn encode(&self) -> Vec<u8> {
        versioned::encode(TAG, VERSION, self).expect("numbers are encoded into memory")
    }

    /// Reads what [`Self::encode`] wrote.
    ///
    /// # Errors
    /// The text for the user, if the bytes are not valid.
    pub(super) fn decode(name: &str, bytes: &[u8]) -> Result<Self, String> {
        let what = format!("the saved position in `{name}`");
        let saved = match bytes {
            [TAG, 1, ..] => migrate::from_v1(&what, bytes)?,
            [TAG, 2, ..] => migrate::from_v2(&what, bytes)?,
            _ => versioned::decode(TAG, VERSION, &what, bytes)?,
        };
        let sound = match &saved.position {
            Position::Earliest | Position::Later(_) => true,
            // Kafka's offsets have 63 bits.
            Position::At(at) => {
                let largest = i64::MAX as u64;
                at.next <= largest && at.last.is_none_or(|last| last.offset < at.next)
            }
        };
        if sound { Ok(saved) } else { Err(versioned::damaged(&what)) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn positions() -> impl Strategy<Value = Saved> {
        let mark = (0_u64..1 << 60, any::<i64>(), any::<u32>());
        let mark = mark.prop_map(|(offset, timestamp, crc)| Fingerprint { offset, timestamp, crc });
        let at = (0_u64..1 << 40, any::<Option<u64>>(), any::<Option<i64>>());
        let at = (at, proptest::option::of(mark)).prop_map(|((more, end, not_before), last)| {
            let next = more + last.map_or(0, |last| last.offset + 1);
            Position::At(Progress { next, end, not_before, last })
        });
        let position =
            prop_oneof![Just(Position::Earliest), any::<u32>().prop_map(Position::Later), at];
        let id = || proptest::option::of("[a-z]{0,9}");
        (position, id(), id()).prop_map(|(position, cluster, topic_id)| Saved {
            position,
            cluster,
            topic_id,
        })
    }

    proptest! {
        #[test]
        fn what_is_encoded_is_decoded(position in positions(), flipped: (usize, u8)) {
            let bytes = position.encode();
            prop_assert_eq!(&Saved::decode("t#0", &bytes), &Ok(position));
            for cut in 0..bytes.len() {
                Saved::decode("t#0", &bytes[..cut]).unwrap_err();
            }
            let mut damaged = bytes;
            let at = flipped.0 % damaged.len();
            damaged[at] ^= flipped.1;
            // The result does not matter; decoding must not panic.
            let _ = Saved::decode("t#0", &damaged);
        }
    }

    #[test]
    fn positions_of_earlier_versions_are_read() {
        // Written by the version that had no cluster in it: offset 300, and the last record.
        let bytes = [TAG, 1, 1, 172, 2, 0, 0, 1, 171, 2, 10, 7];
        let last = Some(Fingerprint { offset: 299, timestamp: 5, crc: 7 });
        let position = Position::At(Progress { next: 300, last, ..Progress::default() });
        let saved = Saved { position, cluster: None, topic_id: None };
        assert_eq!(Saved::decode("t#0", &bytes), Ok(saved));
        // The next version had the cluster, here `c`.
        let bytes = [TAG, 2, 0, 1, 1, b'c'];
        let (position, cluster) = (Position::Earliest, Some("c".to_owned()));
        let saved = Saved { position, cluster, topic_id: None };
        assert_eq!(saved.encode(), [TAG, VERSION, 0, 1, 1, b'c', 0]);
        assert_eq!(Saved::decode("t#0", &bytes), Ok(saved));
    }

    #[test]
    fn an_epoch_says_how_far_a_partition_was_read() {
        let of = |name: &str, position: Option<Position>| {
            let saved = |position| Saved { position, cluster: None, topic_id: None };
            let position = position.map(|position| saved(position).encode());
            read_up_to(&Partition { name: name.to_owned(), position, done: false })
        };
        let at = || Position::At(Progress { next: 7, ..Progress::default() });
        let partition = TopicPartition { topic: "t".to_owned(), partition: 2 };
        assert_eq!(of("t#2", Some(at())), Some((partition, 7)));
        assert_eq!(of("t#2", None), None);
        assert_eq!(of("t#2", Some(Position::Earliest)), None);
        assert_eq!(of("t#2+", Some(Position::Later(3))), None);
        assert_eq!(of("/a/file", Some(at())), None);
    }

    #[test]
    fn names_are_read_back_and_others_refused() {
        let mut all = Vec::new();
        names("a.b", 2, true, &mut all);
        assert_eq!(all, ["a.b#0", "a.b#1", "a.b#2+"]);
        let one =
            |partition| PartitionName::One(TopicPartition { topic: "a.b".to_owned(), partition });
        let later = PartitionName::Later { topic: "a.b".to_owned(), from: 2 };
        let read: Vec<_> = all.iter().map(|name| PartitionName::parse(name).unwrap()).collect();
        assert_eq!(read, [one(0), one(1), later]);
        for wrong in ["a", "a#", "a#x", "a#-1", "/f#0-12", "a#4294967296"] {
            let error = PartitionName::parse(wrong).unwrap_err();
            assert!(error.contains("is not a partition of a Kafka source"), "{error}");
        }
    }
}
