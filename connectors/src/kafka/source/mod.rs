//! The Kafka source: its settings, the list of partitions, and the reader of a task.

mod decide;
mod grown;
mod held;
#[cfg(feature = "json")]
mod json;
mod migrate;
mod part;
mod position;
mod reader;
#[cfg(test)]
mod reader_tests;
mod shape;

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use gear_core::api::driver::Driver;
use gear_core::api::{Files, SourceConnector};
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::protocol::message::Partition;
use gear_core::time::{Duration, EventTime, WallTime};

#[cfg(feature = "json")]
pub use json::{JsonReader, JsonSource};
pub(crate) use position::parse_printed;
pub use position::read_up_to;
pub use reader::KafkaReader;
pub use shape::{Bytes, Shape, Text, Whole};

use super::error::KafkaError;
use super::port::{CONSUMERS, Consumers};
use super::settings::{ClientSettings, SettingError};
use crate::common::faults::{Faults, NoFaults};

/// Default interval at which the source looks for new partitions. People add partitions by hand, a
/// few times a year.
pub const DISCOVER_EVERY_DEFAULT: Duration = Duration::from_secs(30);
/// How many KiB of records a consumer fetches ahead: a tenth of a second at 320 MB/s. Each task
/// that reads has its own consumer, so a process needs this much memory per reading task.
pub const FETCHED_AHEAD_KIB: u32 = 32 * 1_024;
/// How many bytes a broker sends at a time, unless a single batch has more. The client decompresses
/// all of them at once, and does so for each broker. So they can need several times the memory for
/// what is fetched ahead.
const FETCHED_AT_ONCE: u64 = 8 * 1_024 * 1_024;
/// The client library's default for the largest record, in bytes. It refuses to fetch less at once.
const RECORD_BYTES_DEFAULT: u64 = 1_000_000;
/// Interval, in milliseconds, at which a source without an end reports where its partitions end.
/// People look at the lag every few seconds. Event time needs it too: a partition can only become
/// idle when it has been read to the end that was reported last.
const REPORT_EVERY_MS: u32 = 2_000;
/// The same for a source that reads to the end, which has to wait for a report before it can stop.
const REPORT_AT_END_MS: u32 = 100;
/// How many partitions a report may have for each millisecond until the next one. Each partition is
/// about a kilobyte of JSON, and a client that gets reports faster than it reads them never gets to
/// its records.
const REPORTED_PER_MS: u64 = 2;

/// Settings that the source controls.
const OWN: [(&str, &str); 8] = [
    ("auto.offset.reset", "use `when_gone` to choose what happens when records are gone"),
    ("enable.auto.commit", "the job keeps the positions in its epochs"),
    ("enable.auto.offset.store", "the job keeps the positions in its epochs"),
    ("enable.partition.eof", "use `until_end` to read to the end"),
    ("group.instance.id", "the job assigns the partitions itself and does not join a group"),
    ("group.protocol", "the job assigns the partitions itself and does not join a group"),
    ("isolation.level", "use `read_uncommitted` to change it"),
    ("statistics.interval.ms", "the source sets it for its own metrics"),
];

/// Where a source begins to read a partition for which no epoch has a position.
///
/// With a time, all later records of a partition are read, whatever their timestamps are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Start {
    /// At the first record.
    #[default]
    Earliest,
    /// At the first record that is written after the job has started.
    Latest,
    /// At the first record of the partition whose timestamp is at or after this time. All records
    /// after it are read, whatever their timestamps. If there is no such record yet, at the first
    /// one that arrives.
    At(EventTime),
    /// At these offsets, by topic and partition; at the first record of partitions that are not
    /// listed.
    Offsets(BTreeMap<(String, u32), u64>),
}

impl Start {
    /// [`Self::At`] for a wall-clock time.
    #[must_use]
    pub const fn at(time: WallTime) -> Self {
        Self::At(EventTime(time.0))
    }
}

impl From<SystemTime> for Start {
    /// [`Self::At`] for a wall-clock time, in microseconds.
    fn from(time: SystemTime) -> Self {
        let micros = |span: Duration| i64::try_from(span.as_micros()).unwrap_or(i64::MAX);
        Self::At(EventTime(match time.duration_since(UNIX_EPOCH) {
            Ok(since) => micros(since),
            Err(before) => -micros(before.duration()),
        }))
    }
}

/// What the source does if the record at its position no longer exists, because retention has
/// removed it or the topic was deleted and created again.
///
/// This happens in four cases:
///
/// - retention removed records that the job had not read;
/// - the topic was deleted and created again;
/// - a broker lost records that it had acknowledged;
/// - the brokers belong to another cluster.
///
/// The source notices each of them, also if the new topic has more records than the old one. It
/// compares the last record that it had read, and the ids of the cluster and of the topic. Topics
/// have ids since Kafka 2.8. `--fresh` starts the job over, without its state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WhenGone {
    /// The job fails with an error that lists the choices.
    #[default]
    Fail,
    /// Continues with the first record that is left, and reports how many offsets it skipped.
    Earliest,
    /// Continues after the last record, and reports how many offsets it skipped.
    Latest,
}

/// Reads the records of these topics as [`Message`](super::Message)s. `brokers` has the form
/// `host:port,host:port`.
///
/// The job keeps the positions in its epochs and does not use a consumer group. The timestamps of
/// the records are their event times, so `watermarks` needs no `event_time` before it.
pub fn source<T: Into<String>>(
    brokers: impl Into<String>,
    topics: impl IntoIterator<Item = T>,
) -> KafkaSource<Whole> {
    let mut topics: Vec<String> = topics.into_iter().map(Into::into).collect();
    topics.sort();
    topics.dedup();
    let plan = Plan {
        topics,
        settings: ClientSettings::new(brokers),
        start: Start::default(),
        when_gone: WhenGone::default(),
        until_end: false,
        committed: true,
        discover_every: DISCOVER_EVERY_DEFAULT,
    };
    KafkaSource { plan, kind: PhantomData }
}

/// What a source reads, and how.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) topics: Vec<String>,
    settings: ClientSettings,
    pub(super) start: Start,
    pub(super) when_gone: WhenGone,
    pub(super) until_end: bool,
    pub(super) committed: bool,
    pub(super) discover_every: Duration,
}

/// A source of Kafka records; made by [`source`].
///
/// Batches may be compressed with gzip, snappy, lz4 or zstd. The source checks the checksum of each
/// batch. At a damaged batch the job stops and names the partition and the offset; it never skips
/// one. If another broker has an undamaged copy, make that broker the partition's leader and start
/// the job again.
///
/// If the job runs short of memory, it pauses the partitions that are far ahead in event time. A
/// task holds up to 32 MiB of their records, in addition to its memory budget, and stops fetching a
/// partition that has its share of that. While it does not fetch a partition, the lag of this
/// partition does not grow in the metrics.
///
/// # Waiting
/// If a topic is unknown, the job fails after 5 s at its start, and later after 10 s. It also fails
/// after 10 s if a topic has fewer partitions or records than the job has read. If only some of the
/// brokers are down, a source reads the partitions that the others lead. If a permission is
/// revoked, it pauses all of its topics.
///
/// A source that reads only committed records also waits at a transaction that another producer has
/// not ended, and reads the other partitions meanwhile. The records after it are still to come, so
/// the watermark waits for them. Brokers abort a transaction after its timeout. If one hangs for 15
/// minutes, or results wait for the first one for 10 s, the job warns and names the partition:
/// `kafka-transactions.sh` of Kafka finds and aborts such a transaction. An open transaction can
/// also hide records that the job has read before, when it read uncommitted ones. After 10 s the
/// source says so, and waits for the end of the transaction.
///
/// The metric of the lag counts the records after an open transaction, too. A task that reads more
/// than 900 partitions shows the sum for each topic instead.
pub struct KafkaSource<S: Shape = Whole, F: Faults = NoFaults> {
    plan: Plan,
    kind: PhantomData<fn() -> (S, F)>,
}

impl<S: Shape, F: Faults> KafkaSource<S, F> {
    #[doc(hidden)]
    #[must_use]
    pub fn topics(&self) -> &[String] {
        &self.plan.topics
    }

    /// Where to begin; by default at the first record. If an epoch has a position, the source
    /// continues from there instead.
    #[must_use]
    pub fn from(mut self, start: Start) -> Self {
        self.plan.start = start;
        self
    }

    /// What to do if the record at a position no longer exists; by default the job fails.
    #[must_use]
    pub const fn when_gone(mut self, choice: WhenGone) -> Self {
        self.plan.when_gone = choice;
        self
    }

    /// Reads up to where the partitions end when the job starts, and then stops. It waits for the
    /// transactions that are open then, because committed records can follow their first ones.
    ///
    /// A job in one process that has finished fails at its next start if the topics have grown.
    #[must_use]
    pub const fn until_end(mut self) -> Self {
        self.plan.until_end = true;
        self
    }

    /// Also reads records of transactions that are open or were aborted.
    #[must_use]
    pub const fn read_uncommitted(mut self) -> Self {
        self.plan.committed = false;
        self
    }

    /// Interval at which the source looks for new partitions. It reads them from their first record
    /// on. The task that finds a new partition reads it; the next start distributes all partitions
    /// again. A source with watermarks also looks before each new watermark.
    #[must_use]
    pub const fn discover_every(mut self, interval: Duration) -> Self {
        self.plan.discover_every = interval;
        self
    }

    /// Sets any setting of librdkafka, such as `security.protocol`. Its value is never shown.
    #[must_use]
    pub fn set(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.plan.settings.set(name, value);
        self
    }

    /// All librdkafka settings that a consumer of this source uses.
    ///
    /// # Errors
    /// If the job sets a setting that the source controls.
    pub fn settings(&self) -> Result<ClientSettings, SettingError> {
        self.plan.settings()
    }

    /// Gives only the values, as `Ref<[u8]>`. A record without a value is quarantined.
    #[must_use]
    pub fn bytes(self) -> KafkaSource<Bytes, F> {
        KafkaSource { plan: self.plan, kind: PhantomData }
    }

    /// Gives only the values, as `Ref<str>`. A record without a value, or with one that is not
    /// UTF-8, is quarantined.
    #[must_use]
    pub fn text(self) -> KafkaSource<Text, F> {
        KafkaSource { plan: self.plan, kind: PhantomData }
    }

    /// The same source with other seeded bugs, for a simulator.
    #[must_use]
    pub fn with_faults<G: Faults>(self) -> KafkaSource<S, G> {
        KafkaSource { plan: self.plan, kind: PhantomData }
    }
}

impl<S: Shape, F: Faults> fmt::Debug for KafkaSource<S, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KafkaSource").field("plan", &self.plan).finish_non_exhaustive()
    }
}

impl Plan {
    /// All settings of the client.
    ///
    /// # Errors
    /// If the job sets a setting that the source controls.
    pub(super) fn settings(&self) -> Result<ClientSettings, SettingError> {
        self.settings.refuse(&OWN)?;
        let mut all = self.settings.clone();
        all.set("enable.auto.commit", "false");
        all.set("enable.auto.offset.store", "false");
        all.set("auto.offset.reset", "error");
        all.set(
            "isolation.level",
            if self.committed { "read_committed" } else { "read_uncommitted" },
        );
        all.set("statistics.interval.ms", self.report_ms(0).to_string());
        // A consumer without a group id rejects every assignment.
        all.set_default("group.id", "gear");
        all.set_default("client.id", "gear");
        // With librdkafka's defaults a consumer fetches nothing for a second after its queue was
        // full, and notices only after up to ten seconds that a broker is back.
        all.set_default("fetch.queue.backoff.ms", "10");
        // Like Kafka's own consumer, and unlike librdkafka, it notices damaged batches.
        all.set_default("check.crcs", "true");
        all.set_default("reconnect.backoff.ms", "50");
        all.set_default("reconnect.backoff.max.ms", "500");
        all.set_default("queued.max.messages.kbytes", FETCHED_AHEAD_KIB.to_string());
        let number = |name| all.get(name).and_then(|set| set.parse::<u64>().ok());
        let ahead = number("queued.max.messages.kbytes").unwrap_or(u64::MAX).saturating_mul(1_024);
        let largest = number("message.max.bytes").unwrap_or(RECORD_BYTES_DEFAULT);
        let at_once = FETCHED_AT_ONCE.min(ahead).max(largest);
        all.set_default("fetch.max.bytes", at_once.to_string());
        Ok(all)
    }

    /// Interval, in milliseconds, at which a client reports on this many partitions.
    pub(super) fn report_ms(&self, partitions: u64) -> u64 {
        let shortest = if self.until_end { REPORT_AT_END_MS } else { REPORT_EVERY_MS };
        u64::from(shortest).max(partitions / REPORTED_PER_MS)
    }

    /// Turns an error of Kafka into an [`IoError`] whose path names the topics of this source.
    fn io_error(&self, error: &KafkaError) -> IoError {
        let kind = match error {
            KafkaError::UnknownTopic { .. } => IoErrorKind::NotFound,
            KafkaError::Refused { .. } => IoErrorKind::Denied,
            _ => IoErrorKind::Other,
        };
        IoError { path: self.path(), reason: error.to_string(), kind }
    }

    /// What an [`IoError`] calls the topics.
    fn path(&self) -> String {
        format!("kafka:{}", self.topics.join(","))
    }

    fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, KafkaError> {
        if self.topics.is_empty() {
            return Err(KafkaError::NoTopic);
        }
        let settings = self.settings()?;
        let counts = consumers(files)?.partitions(&settings, &self.topics)?;
        let mut names = Vec::new();
        for (topic, count) in self.topics.iter().zip(counts) {
            position::names(topic, count, !self.until_end, &mut names);
        }
        Ok(names)
    }
}

/// The factory for consumers of this process.
pub(super) fn consumers(files: &mut dyn Files) -> Result<&mut Box<dyn Consumers>, KafkaError> {
    files.client(CONSUMERS).map_err(|_| KafkaError::NotBuiltIn)
}

impl<S: Shape, F: Faults> SourceConnector for KafkaSource<S, F> {
    type Source = KafkaReader<S, F>;

    fn kind(&self) -> Option<&'static str> {
        Some("kafka")
    }

    fn driver(&self) -> Option<Arc<dyn Driver>> {
        let [consumers, _] = super::drivers();
        consumers
    }

    fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError> {
        self.plan.partitions(files).map_err(|error| self.plan.io_error(&error))
    }

    fn changed(
        &self,
        read: &[Partition],
        _: WallTime,
        files: &mut dyn Files,
    ) -> Result<Option<String>, IoError> {
        if !self.plan.until_end {
            return Ok(None);
        }
        let grown = grown::grown_partition(&self.plan, read, files)?;
        Ok(grown.map(|it| format!("partition {} of `{}` has grown", it.partition, it.topic)))
    }

    fn ends_at_start(&self) -> bool {
        self.plan.until_end
    }

    fn source(&self) -> KafkaReader<S, F> {
        KafkaReader::new(Arc::new(self.plan.clone()))
    }

    fn discovers(&self) -> bool {
        !self.plan.until_end
    }

    fn is_bounded(&self) -> bool {
        self.plan.until_end
    }
}
