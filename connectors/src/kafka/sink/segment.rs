//! Records on their way to a topic: how a job fills a record, and how records are stored in a
//! segment.
//!
//! A segment is the unit that a sink stores, sends and fetches. It begins with the version of its
//! format. Each record in it is a byte of flags, followed by the parts that the flags announce,
//! each after its length.

use std::fmt::{self, Display, Write as _};

use gear_core::api::Malformed;
use gear_core::api::record::{put_len, take, take_len};
use gear_core::time::EventTime;

use super::topic::Traits;
use crate::kafka::record::{Header, Headers};

/// The version of the format.
const VERSION: u8 = 1;
const KEY: u8 = 1;
const VALUE: u8 = 2;
const TIMESTAMP: u8 = 4;
const PARTITION: u8 = 8;
const NAME: &str = "record of a segment";

/// Bytes that a batch with a single record needs in addition to the parts of the record: 61 for the
/// batch, and up to 36 for lengths and numbers.
const OVERHEAD: usize = 61 + 36;
/// The same for each header, which has two lengths.
const HEADER_OVERHEAD: usize = 10;

/// A record to be written; the job fills it.
///
/// Without a partition the record goes where Kafka's own clients would send it: the hash of the key
/// (murmur2) decides, or any partition if there is no key. By default its timestamp is the event
/// time of the stream.
#[derive(Clone, Debug, Default)]
pub struct Outgoing {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<u8>,
    header_count: usize,
    timestamp: Option<EventTime>,
    partition: Option<u32>,
    partitions: u32,
    /// Buffers for reuse.
    spare: [Vec<u8>; 2],
}

impl Outgoing {
    /// Sets the key.
    pub fn key(&mut self, key: impl AsRef<[u8]>) -> &mut Self {
        put(&mut self.key, &mut self.spare[0]).extend_from_slice(key.as_ref());
        self
    }

    /// Sets the key to what `Display` shows.
    pub fn key_text(&mut self, key: impl Display) -> &mut Self {
        text(put(&mut self.key, &mut self.spare[0]), &key);
        self
    }

    /// Sets the value. In a compacted topic, a record without a value deletes its key.
    pub fn value(&mut self, value: impl AsRef<[u8]>) -> &mut Self {
        put(&mut self.value, &mut self.spare[1]).extend_from_slice(value.as_ref());
        self
    }

    /// Sets the value to what `Display` shows.
    pub fn value_text(&mut self, value: impl Display) -> &mut Self {
        text(put(&mut self.value, &mut self.spare[1]), &value);
        self
    }

    /// Adds a header.
    pub fn header(&mut self, name: &str, value: Option<&[u8]>) -> &mut Self {
        Headers::put(Header { name, value }, &mut self.headers);
        self.header_count += 1;
        self
    }

    /// Sets the timestamp.
    pub const fn timestamp(&mut self, at: EventTime) -> &mut Self {
        self.timestamp = Some(at);
        self
    }

    /// Sets the partition.
    pub const fn partition(&mut self, partition: u32) -> &mut Self {
        self.partition = Some(partition);
        self
    }

    /// How many partitions the topic had when the task started.
    #[must_use]
    pub const fn partitions(&self) -> u32 {
        self.partitions
    }

    #[doc(hidden)]
    pub fn key_buffer(&mut self) -> &mut Vec<u8> {
        put(&mut self.key, &mut self.spare[0])
    }

    #[doc(hidden)]
    pub fn value_buffer(&mut self) -> &mut Vec<u8> {
        put(&mut self.value, &mut self.spare[1])
    }

    /// Starts a new record with this event time.
    pub(crate) fn clear(&mut self, at: EventTime, partitions: u32) {
        for (part, spare) in [&mut self.key, &mut self.value].into_iter().zip(&mut self.spare) {
            if let Some(mut buffer) = part.take() {
                buffer.clear();
                *spare = buffer;
            }
        }
        self.headers.clear();
        self.header_count = 0;
        // Kafka has no timestamps before 1970, and `EventTime::MAX` means that no time is set.
        self.timestamp = (at != EventTime::MAX && at.0 >= 0).then_some(at);
        self.partition = None;
        self.partitions = partitions;
    }

    /// What matters to the topic.
    #[inline]
    pub(super) fn traits(&self) -> Traits {
        let parts = [&self.key, &self.value].into_iter().flatten().map(Vec::len).sum::<usize>();
        let headers = self.headers.len() + self.header_count * HEADER_OVERHEAD;
        Traits {
            bytes: parts + headers + OVERHEAD,
            has_key: self.key.is_some(),
            timestamp: self.timestamp.map(millis),
            partition: self.partition,
        }
    }

    /// Changes the timestamp, if there is one.
    pub(super) fn map_timestamp(&mut self, change: impl FnOnce(EventTime) -> EventTime) {
        self.timestamp = self.timestamp.map(change);
    }
}

/// Kafka's times are in milliseconds.
const fn millis(at: EventTime) -> i64 {
    at.0.div_euclid(1_000)
}

fn put<'a>(part: &'a mut Option<Vec<u8>>, spare: &mut Vec<u8>) -> &'a mut Vec<u8> {
    let buffer = part.get_or_insert_with(|| std::mem::take(spare));
    buffer.clear();
    buffer
}

fn text(buffer: &mut Vec<u8>, shown: &dyn Display) {
    struct Bytes<'a>(&'a mut Vec<u8>);
    impl fmt::Write for Bytes<'_> {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.0.extend_from_slice(text.as_bytes());
            Ok(())
        }
    }
    // Writing to a `Vec` cannot fail; only the record's own `Display` could return an error.
    let _ = write!(Bytes(buffer), "{shown}");
}

/// A record in a segment.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored<'a> {
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value.
    pub value: Option<&'a [u8]>,
    /// Milliseconds since 1970; `None` to use the clock of the producer.
    pub timestamp: Option<i64>,
    /// Its partition; `None` to let the key decide.
    pub partition: Option<u32>,
    /// Its headers.
    pub headers: Headers<'a>,
}

impl Stored<'_> {
    /// What matters to the topic.
    pub(super) fn traits(&self) -> Traits {
        let parts = [self.key, self.value].into_iter().flatten().map(<[u8]>::len).sum::<usize>();
        let headers = self.headers.bytes().len() + self.headers.iter().count() * HEADER_OVERHEAD;
        Traits {
            bytes: parts + headers + OVERHEAD,
            has_key: self.key.is_some(),
            timestamp: self.timestamp,
            partition: self.partition,
        }
    }
}

/// Appends a record to a segment.
#[inline]
pub(crate) fn append(segment: &mut Vec<u8>, record: &Outgoing) {
    let stored = Stored {
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        timestamp: record.timestamp.map(millis),
        partition: record.partition,
        headers: Headers::trusted(&record.headers),
    };
    append_stored(segment, &stored);
}

/// Appends a record that may come from another segment.
#[inline]
pub(super) fn append_stored(segment: &mut Vec<u8>, record: &Stored<'_>) {
    if segment.is_empty() {
        segment.push(VERSION);
    }
    let flag = |there: bool, flag: u8| if there { flag } else { 0 };
    let parts = flag(record.key.is_some(), KEY) | flag(record.value.is_some(), VALUE);
    let times = flag(record.timestamp.is_some(), TIMESTAMP);
    segment.push(parts | times | flag(record.partition.is_some(), PARTITION));
    if let Some(millis) = record.timestamp {
        segment.extend_from_slice(&millis.to_le_bytes());
    }
    if let Some(partition) = record.partition {
        segment.extend_from_slice(&partition.to_le_bytes());
    }
    for part in [record.key, record.value].into_iter().flatten() {
        put_len(part.len(), segment);
        segment.extend_from_slice(part);
    }
    put_len(record.headers.bytes().len(), segment);
    segment.extend_from_slice(record.headers.bytes());
}

/// Iterates over the records of a segment.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Records<'a> {
    rest: &'a [u8],
    len: usize,
}

impl<'a> Records<'a> {
    /// Starts at `at`, which is 0 or a value that [`Self::position`] has returned.
    ///
    /// # Errors
    /// [`Malformed`] if the bytes are not a segment of this version.
    pub fn new(segment: &'a [u8], at: usize) -> Result<Self, Malformed> {
        if segment.first() != Some(&VERSION) {
            return Err(Malformed::new(NAME));
        }
        let rest = segment.get(at.max(1)..).ok_or_else(|| Malformed::new(NAME))?;
        Ok(Self { rest, len: segment.len() })
    }

    /// Offset in the segment after the last record that was taken.
    #[must_use]
    pub const fn position(&self) -> usize {
        self.len - self.rest.len()
    }

    /// The next record.
    ///
    /// # Errors
    /// [`Malformed`] if the next bytes are not a record.
    pub(crate) fn take_next(&mut self) -> Result<Option<Stored<'a>>, Malformed> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let input = &mut self.rest;
        let flags = take(input, 1, NAME)?[0];
        if flags >= PARTITION << 1 {
            return Err(Malformed::new(NAME));
        }
        let mut timestamp = None;
        if flags & TIMESTAMP != 0 {
            let bytes = take(input, 8, NAME)?.first_chunk().copied();
            timestamp = bytes.map(i64::from_le_bytes);
        }
        let mut partition = None;
        if flags & PARTITION != 0 {
            let bytes = take(input, 4, NAME)?.first_chunk().copied();
            partition = bytes.map(u32::from_le_bytes);
        }
        let mut part = |flag: u8| {
            (flags & flag != 0)
                .then(|| {
                    let len = take_len(input, NAME)?;
                    take(input, len, NAME)
                })
                .transpose()
        };
        let (key, value) = (part(KEY)?, part(VALUE)?);
        let len = take_len(input, NAME)?;
        let headers = Headers::decode(take(input, len, NAME)?)?;
        Ok(Some(Stored { key, value, timestamp, partition, headers }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn record(key: Option<&str>, value: Option<&str>) -> Outgoing {
        let mut record = Outgoing::default();
        record.clear(EventTime(-1), 4);
        if let Some(key) = key {
            record.key(key);
        }
        if let Some(value) = value {
            record.value(value);
        }
        record
    }

    proptest! {
        #[test]
        fn what_is_appended_is_read_back_and_no_cut_of_it_panics(
            records in proptest::collection::vec(
                (".{0,9}", proptest::option::of(".{0,40}"), any::<Option<u32>>(), any::<bool>()),
                1..20,
            ),
        ) {
            let mut segment = Vec::new();
            let mut record = Outgoing::default();
            for (key, value, partition, header) in &records {
                record.clear(EventTime(7_999), 4);
                record.key(key);
                if let Some(value) = value {
                    record.value_text(value);
                }
                if let Some(partition) = partition {
                    record.partition(*partition);
                }
                if *header {
                    record.header(key, None).header("x", Some(b"y"));
                }
                append(&mut segment, &record);
            }
            let mut read = Records::new(&segment, 0).unwrap();
            let mut positions = vec![0];
            for (key, value, partition, header) in &records {
                let found = read.take_next().unwrap().unwrap();
                prop_assert_eq!(found.key, Some(key.as_bytes()));
                prop_assert_eq!(found.value, value.as_ref().map(String::as_bytes));
                prop_assert_eq!((found.timestamp, found.partition), (Some(7), *partition));
                prop_assert_eq!(found.headers.iter().count(), usize::from(*header) * 2);
                positions.push(read.position());
            }
            prop_assert_eq!(read.take_next().unwrap(), None);
            let again = Records::new(&segment, positions[1]).unwrap().take_next().unwrap();
            prop_assert_eq!(again.is_some(), records.len() > 1);
            for cut in 0..segment.len() {
                let Ok(mut read) = Records::new(&segment[..cut], 0) else { continue };
                while let Ok(Some(_)) = read.take_next() {}
            }
        }
    }

    #[test]
    fn a_key_that_is_given_twice_is_the_last_one() {
        let mut segment = Vec::new();
        append(&mut segment, record(Some("a"), None).key("b").key_text(7));
        let read = Records::new(&segment, 0).unwrap().take_next().unwrap().unwrap();
        assert_eq!((read.key, read.value, read.timestamp), (Some(&b"7"[..]), None, None));
    }
}
