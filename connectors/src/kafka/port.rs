//! The port through which the source uses a Kafka client. All decisions stay in the source.

use std::collections::BTreeMap;

use super::error::KafkaError;
use super::settings::ClientSettings;

/// The name under which a driver offers a `Box<dyn Consumers>` as
/// [`service`](gear_core::api::Files::service).
#[doc(hidden)]
pub const CONSUMERS: &str = "kafka consumers";

/// Creates consumers.
#[doc(hidden)]
pub trait Consumers: Send + Sync {
    /// How many partitions each of these topics has. It waits for the cluster, up to a limit of its
    /// own.
    ///
    /// # Errors
    /// [`KafkaError`], with the text for the user.
    fn partitions(
        &mut self,
        settings: &ClientSettings,
        topics: &[String],
    ) -> Result<Vec<u32>, KafkaError>;

    /// Creates a consumer, which connects to its cluster in the background.
    ///
    /// # Errors
    /// [`KafkaError`] if the settings are wrong.
    fn consumer(&mut self, settings: &ClientSettings) -> Result<Box<dyn Consumer>, KafkaError>;
}

/// A client that reads. No call blocks. After it is dropped, it shuts down in the background.
#[doc(hidden)]
pub trait Consumer: Send {
    /// Sends a request. Requests are carried out in order.
    fn ask(&mut self, request: Request);

    /// The next event, if there is one.
    fn poll(&mut self) -> Option<Event>;

    /// Returns a batch that has been read, so that its memory can be reused.
    fn give_back(&mut self, batch: Batch);

    /// Fetches nothing more of these partitions of the [`Request::Fetch`] with this `round`, and
    /// continues with all others where they were. Records that are on their way still come, and
    /// none is left out. It takes effect after the requests before it.
    ///
    /// A consumer that cannot pause does nothing. The source then reads records ahead of their
    /// event time, and the job keeps more state.
    fn pause(&mut self, round: u64, numbers: &[u32]) {
        let _ = (round, numbers);
    }

    /// The id of the cluster. It is known at the latest when offsets are answered. `None` for a
    /// cluster without an id.
    fn cluster_id(&mut self) -> Option<String> {
        None
    }

    /// Where partitions end at least, by their numbers in the last [`Request::Fetch`]. A task that
    /// is behind hears of [`Event::Ends`] only after the records before it.
    fn later_ends(&self) -> Vec<(u32, u64)> {
        Vec::new()
    }
}

/// A partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartition {
    /// The topic.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
}

/// A request to a consumer.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Asks how many partitions these topics have; the answer is [`Event::Topics`].
    Topics(Vec<String>),
    /// Asks for offsets, which are looked up in this order; the answer is [`Event::Offsets`].
    Offsets(Vec<(OffsetSpec, Vec<TopicPartition>)>),
    /// Reads these partitions, and no others, from now on; the answers are batches.
    Fetch {
        /// Events repeat this number, so that those of an earlier request can be recognised.
        round: u64,
        /// The partitions to read.
        from: Vec<Fetch>,
        /// Whether to send [`Event::Reached`].
        ends: bool,
    },
    /// Stops reading this partition.
    Stop {
        /// The number of the [`Self::Fetch`] request to which the partition belongs.
        round: u64,
        /// The partition's number.
        number: u32,
    },
}

/// A position in a log, which the cluster translates into an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The first record that is left.
    Earliest,
    /// The end of the records that consumers may read.
    Latest,
    /// The first record with this timestamp or a later one, in milliseconds since 1970.
    At(i64),
}

/// A partition to read.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The number that events use for this partition.
    pub number: u32,
    /// The partition.
    pub partition: TopicPartition,
    /// The first offset to read.
    pub offset: u64,
}

/// The offset of a position; `None` if there is no such record.
#[doc(hidden)]
pub type FoundOffset = Result<Option<u64>, KafkaError>;

/// An event of a consumer.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// How many partitions each of the topics has.
    Topics(Vec<Result<u32, KafkaError>>),
    /// The offsets, in the order of the request.
    Offsets(Vec<Vec<FoundOffset>>),
    /// Records.
    Batch(Batch),
    /// All records before this offset have been given. Offsets before it that had no record belong
    /// to markers at the ends of transactions, or to records that were compacted away or aborted.
    Reached {
        /// The number of the request.
        round: u64,
        /// The number of the partition.
        number: u32,
        /// The next offset that can have a record.
        offset: u64,
    },
    /// Where partitions end at the moment.
    Ends {
        /// The number of the request.
        round: u64,
        /// The number of each partition, and the offset after its last record. Records count that
        /// an open transaction still hides from readers of committed ones.
        ends: Vec<(u32, u64)>,
    },
    /// A partition cannot be read, because the offset or the partition does not exist.
    OutOfRange {
        /// The number of the request.
        round: u64,
    },
    /// An error after which the client keeps trying.
    Trouble(KafkaError),
    /// An error after which the client gives up; no more events follow.
    Failed(KafkaError),
}

/// Records of several partitions. Those of one partition are in log order.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// The number of the request.
    pub round: u64,
    bytes: Vec<u8>,
    entries: Vec<Entry>,
    topic_ids: BTreeMap<String, String>,
}

/// A record of a batch. The bytes of its key, value and headers follow each other in the batch.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The partition's number in the request.
    pub number: u32,
    /// Its offset in the partition.
    pub offset: u64,
    /// Milliseconds since 1970; [`NO_TIMESTAMP`] if it has none.
    pub timestamp: i64,
    begin: u32,
    key: u32,
    value: u32,
    headers: u32,
}

/// The timestamp of a record without one.
pub const NO_TIMESTAMP: i64 = -1;
/// The length of a missing part.
const NONE: u32 = u32::MAX;
/// The length of headers that could not be read.
const BROKEN: u32 = u32::MAX - 1;

/// The parts of a record.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parts<'a> {
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value.
    pub value: Option<&'a [u8]>,
    /// Its encoded headers; `None` if a header's name is not UTF-8.
    pub headers: Option<&'a [u8]>,
}

impl Batch {
    /// Empties the batch for the request with this number.
    pub fn clear(&mut self, round: u64) {
        self.round = round;
        self.bytes.clear();
        self.entries.clear();
        self.topic_ids.clear();
    }

    /// Sets the ids of topics, by their names. Such a batch may have no records.
    ///
    /// A topic that is deleted and made again has another id. A consumer gives the id before the
    /// first record of the topic, or together with it. Clusters before Kafka 2.8 have no ids.
    pub(crate) fn set_topic_ids(&mut self, ids: BTreeMap<String, String>) {
        self.topic_ids = ids;
    }

    /// The ids of topics that are new or were not given for this request yet.
    #[must_use]
    pub(crate) const fn topic_ids(&self) -> &BTreeMap<String, String> {
        &self.topic_ids
    }

    /// Appends a record. `headers` appends the encoded headers, and returns false if a header's
    /// name is not UTF-8.
    ///
    /// # Panics
    /// If the record is larger than [`Self::RECORD_BYTES_MAX`]. No broker and no client accepts
    /// such a record.
    #[inline]
    pub fn append(
        &mut self,
        number: u32,
        offset: u64,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl FnOnce(&mut Vec<u8>) -> bool,
    ) {
        let begin = self.bytes.len();
        let len = |part: Option<&[u8]>| part.map_or(NONE, |part| part.len() as u32);
        let (key_len, value_len) = (len(key), len(value));
        self.bytes.extend_from_slice(key.unwrap_or_default());
        self.bytes.extend_from_slice(value.unwrap_or_default());
        let from = self.bytes.len();
        let headers = if headers(&mut self.bytes) {
            (self.bytes.len() - from) as u32
        } else {
            self.bytes.truncate(from);
            BROKEN
        };
        assert!(
            self.bytes.len() - begin <= Self::RECORD_BYTES_MAX && begin < BROKEN as usize,
            "a batch is handed over before it is so large"
        );
        let begin = begin as u32;
        let (key, value) = (key_len, value_len);
        self.entries.push(Entry { number, offset, timestamp, begin, key, value, headers });
    }

    /// Largest record in bytes: Kafka's lengths are signed 32-bit numbers.
    pub(crate) const RECORD_BYTES_MAX: usize = i32::MAX as usize;

    /// The total size of its records in bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The capacity of its buffer in bytes.
    #[must_use]
    pub const fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    /// Its records.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The parts of a record of this batch.
    #[inline]
    #[must_use]
    pub fn parts(&self, entry: &Entry) -> Parts<'_> {
        let mut at = entry.begin as usize;
        let mut take = |len: u32| {
            let from = at;
            at += if len >= BROKEN { 0 } else { len as usize };
            (len < BROKEN).then(|| &self.bytes[from..at])
        };
        Parts { key: take(entry.key), value: take(entry.value), headers: take(entry.headers) }
    }
}
