//! What both kinds of writer share: the topic, the buffer of records, and the back-off after
//! failures.

use std::sync::Arc;
use std::time::Duration;

use gear_core::api::Record;
use gear_core::api::sink::SinkContext;
use gear_core::common::backoff::Backoff;
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::{Blob, IoError, IoErrorKind, IoRequest};
use gear_core::time::{EventTime, Time};

use super::command::{Command, Reply, SERVICE, Values, encode};
use super::segment::{Outgoing, append};
use super::topic::{Described, Topic};
use crate::kafka::pause::DENIED;
use crate::kafka::settings::ClientSettings;

/// Pauses before a request is retried.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), BACKOFF_MAX);
/// Longest pause before a retry. A broker that is back is noticed at once, and one that is not gets
/// two requests per second.
pub const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// The user is warned after this many failures in a row, which take about ten seconds.
const WARN_TRIES: u32 = 25;
/// How long a task that quarantines records uses what it knows of the topic. People raise limits
/// and add partitions while the job runs.
const DESCRIBE_AGAIN: Duration = Duration::from_secs(60);
/// How long a starting task waits for a topic that the cluster does not know. All brokers know a
/// new topic within this time.
const UNKNOWN_AT_START_MAX: Duration = Duration::from_secs(5);
/// The same for a task to which the cluster has described the topic. A broker that has just started
/// may know no topic until the controller has found it.
const UNKNOWN_MAX: Duration = Duration::from_secs(30);
/// Largest batch in bytes if the topic does not say; this is the default of the client library.
const LIMIT_DEFAULT: u32 = 1_000_000;
/// The values that the client library accepts for the largest batch, in bytes.
const LIMITS: std::ops::RangeInclusive<u32> = 1_000..=1_000_000_000;
/// The setting for the largest batch.
const MESSAGE_MAX: &str = "message.max.bytes";
/// The setting for the size of a batch, in bytes.
const BATCH: &str = "batch.size";
/// The setting for the size of the producer's queue, in KiB. It includes records that are being
/// sent.
const QUEUE: &str = "queue.buffering.max.kbytes";
/// Size of the queue for each partition, in half batches. A broker accepts five requests of a
/// producer for a partition at a time. If more requests are ready, the library's thread polls for a
/// free place: on two cores this took a third of the processor time from the broker.
const HALF_BATCHES: u64 = 7;
/// Largest queue for all partitions together, in bytes, unless a single record needs more.
const QUEUE_BYTES_MAX: u64 = 128 * 1_024 * 1_024;

pub(super) type Fill<T> = dyn for<'a> Fn(<T as Record>::View<'a>, &mut Outgoing) + Send + Sync;

/// The topic to which a task writes, with the settings of its client.
pub(super) struct Client<T: Record> {
    pub(super) settings: ClientSettings,
    pub(super) topic: String,
    fill: Arc<Fill<T>>,
    /// Records whose time the topic refuses get the closest time that it accepts.
    pub(super) clamps: bool,
    described: Option<Topic>,
    /// How many partitions the topic had when the task started. Closures that choose a partition by
    /// this number keep each key in its partition.
    partitions: u32,
    /// The topic has refused a record, so its properties may have changed.
    is_outdated: bool,
    /// When the cluster was last asked for the properties.
    described_at: Time,
    /// The task has quarantined a record because of them.
    has_quarantined: bool,
    /// They are asked for again when there is nothing else to do.
    is_refresh_due: bool,
    /// The id of the cluster, if it has one.
    pub(super) cluster: Option<String>,
    record: Outgoing,
    /// Records that are not in a segment yet.
    pub(super) buffer: Vec<u8>,
    /// Requests in a row that failed.
    tries: u32,
    /// Producers in a row that failed.
    losses: u32,
    /// The cluster has accepted records of this task.
    pub(super) has_written: bool,
    /// How often it has denied access since it last accepted something.
    pub(super) denials: u32,
    /// Since when it does not know the topic. Forgotten when nothing is left to do.
    unknown_since: Option<Time>,
}

impl<T: Record> Client<T> {
    pub(super) fn new(settings: ClientSettings, topic: String, fill: Arc<Fill<T>>) -> Self {
        Self {
            settings,
            topic,
            fill,
            clamps: false,
            described: None,
            partitions: 0,
            is_outdated: false,
            described_at: Time::ZERO,
            has_quarantined: false,
            is_refresh_due: false,
            cluster: None,
            record: Outgoing::default(),
            buffer: Vec::new(),
            tries: 0,
            losses: 0,
            has_written: false,
            denials: 0,
            unknown_since: None,
        }
    }

    pub(super) const fn is_described(&self) -> bool {
        self.described.is_some() && !self.is_outdated
    }

    pub(super) fn describe(&self) -> Command {
        Command::Describe { settings: self.values(), topic: self.topic.clone() }
    }

    /// The settings of a producer. The size of its batches and of its queue depend on the topic.
    pub(super) fn values(&self) -> Values {
        let mut settings = self.settings.clone();
        if let Some(topic) = self.described {
            settings.set_default(MESSAGE_MAX, topic.limit.to_string());
            let number = |name| settings.get(name).and_then(|set: &str| set.parse::<u64>().ok());
            let (batch, most) = (number(BATCH), number(MESSAGE_MAX));
            settings.set_default(QUEUE, queue_kib(topic, batch, most).to_string());
            if batch.is_some_and(|batch| batch > topic.limit.into()) {
                // Otherwise the library would wait for batches that it can never fill.
                settings.set(BATCH, topic.limit.to_string());
            }
        }
        settings.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// Asks for the properties of the topic again, because it has refused a record. Until the
    /// answer comes, new records are compared with the earlier ones.
    pub(super) const fn forget_topic(&mut self) {
        self.is_outdated = true;
    }

    /// The properties of the topic.
    pub(super) fn topic(&self) -> Topic {
        self.described.unwrap_or(Topic { limit: LIMIT_DEFAULT, ..Topic::default() })
    }

    /// Asks for the properties of the topic again, if it may accept by now what the task
    /// quarantines.
    pub(super) fn plan_refresh(&mut self, now: Time) {
        self.is_refresh_due |=
            self.has_quarantined && now.since(self.described_at) >= DESCRIBE_AGAIN;
    }

    pub(super) const fn is_refresh_due(&self) -> bool {
        self.is_refresh_due
    }

    /// The cluster has not described the topic. True if the task can continue with what it knows.
    pub(super) fn keeps_topic(&mut self, now: Time) -> bool {
        let is_kept = self.is_described();
        if is_kept {
            (self.is_refresh_due, self.described_at) = (false, now);
        }
        is_kept
    }

    /// Stores the properties of the topic. True if the producers have to be replaced, because they
    /// refuse records that the topic accepts now. The largest record is one of their settings, and
    /// they look for new partitions only every five minutes.
    pub(super) fn set_topic(
        &mut self,
        described: Described,
        cx: &mut SinkContext<'_>,
    ) -> Result<bool, String> {
        let Described { partitions, settings, cluster } = described;
        if partitions == 0 {
            return Err(format!(
                "the topic `{}` on {} has no partitions",
                self.topic,
                self.settings.brokers()
            ));
        }
        let own = self.settings.get(MESSAGE_MAX).and_then(|own| own.parse().ok());
        let (before, is_shown) = (self.described, settings.is_some());
        let settings = settings.or(before.map(|topic| topic.settings)).unwrap_or_default();
        // An author who sets the largest record knows the topic, also if the cluster hides it.
        let limit = settings.batch_bytes_max.or(own).unwrap_or(LIMIT_DEFAULT);
        let limit = limit.min(own.unwrap_or(u32::MAX)).clamp(*LIMITS.start(), *LIMITS.end());
        if before.is_none() {
            self.partitions = partitions;
        }
        if !is_shown && before.is_none() {
            let topic = &self.topic;
            cx.io.warn(format!(
                "the cluster does not show the settings of the topic `{topic}`, so the sink cannot \
                 quarantine every record that the topic refuses, and takes {limit} bytes for the \
                 largest record; give this user the right DescribeConfigs for the topic, or set \
                 `{MESSAGE_MAX}` of the sink"
            ));
        }
        self.described = Some(Topic { partitions, limit, settings });
        (self.is_outdated, self.is_refresh_due, self.described_at) = (false, false, cx.now);
        self.cluster = cluster;
        Ok(before.is_some_and(|topic| topic.limit < limit || topic.partitions < partitions))
    }

    /// Appends a record to the buffer, or quarantines it if the topic cannot accept it.
    #[inline]
    pub(super) fn write(&mut self, meta: Meta, view: T::View<'_>, cx: &mut SinkContext<'_>) {
        let topic = self.topic();
        // Without a time, the record gets that at which it is sent, and so its whole retention.
        let at = if topic.deletes_soon(meta.at, cx.wall) { EventTime::MAX } else { meta.at };
        self.record.clear(at, self.partitions);
        (self.fill)(view, &mut self.record);
        if self.clamps {
            self.record.map_timestamp(|at| topic.clamp(at, cx.wall));
        }
        match topic.refusal(self.record.traits(), cx.wall) {
            None => append(&mut self.buffer, &self.record),
            Some(reason) => {
                self.has_quarantined = true;
                cx.io.refuse(reason);
            }
        }
    }

    /// Takes the buffered records as the content of a segment.
    pub(super) fn cut(&mut self) -> Option<Blob> {
        if self.buffer.is_empty() {
            return None;
        }
        if self.buffer.len() < self.buffer.capacity() / 2 {
            // A small segment must not keep a large buffer allocated.
            let bytes = self.buffer.as_slice().to_vec();
            self.buffer.clear();
            return Some(bytes.into());
        }
        let empty = Vec::with_capacity(self.buffer.capacity());
        Some(std::mem::replace(&mut self.buffer, empty).into())
    }

    /// Resets the back-off, because a request has succeeded.
    pub(super) const fn reset_backoff(&mut self) {
        self.tries = 0;
    }

    /// Notes that the cluster has accepted what was sent, with records or without.
    pub(super) const fn written(&mut self, has_records: bool) {
        (self.losses, self.denials) = (0, 0);
        self.unknown_since = None;
        self.has_written |= has_records;
    }

    /// Notes that nothing is left to do.
    pub(super) const fn rest(&mut self) {
        self.unknown_since = None;
    }

    /// If the cluster refuses a request that it may accept later, this returns when to try again,
    /// with a new producer. `may_pass` says whether a denial can be temporary.
    pub(super) fn renew_at(
        &mut self,
        error: &IoError,
        may_pass: bool,
        cx: &mut SinkContext<'_>,
    ) -> Option<Time> {
        match error.kind {
            IoErrorKind::NotFound => self.unknown(cx.now),
            IoErrorKind::Denied if may_pass => Some(self.denied(error, cx)),
            _ => None,
        }
    }

    /// The cluster does not know the topic, or one of its partitions. Asks for the topic again.
    fn unknown(&mut self, now: Time) -> Option<Time> {
        let since = *self.unknown_since.get_or_insert(now);
        let most = if self.described.is_some() { UNKNOWN_MAX } else { UNKNOWN_AT_START_MAX };
        self.is_outdated = true;
        (now.since(since) < most).then_some(now + BACKOFF_MAX)
    }

    /// The cluster denies what it has allowed before: rights come back, and certificates are
    /// renewed. A client reads the files with its certificates only once.
    fn denied(&mut self, error: &IoError, cx: &mut SinkContext<'_>) -> Time {
        if self.denials == 0 {
            let topic = &self.topic;
            cx.io.warn(format!("{error}; output for the topic `{topic}` is waiting; retrying"));
        }
        let at = cx.now + DENIED.pause(self.denials);
        self.denials += 1;
        at
    }

    /// Handles a request that was not carried out; returns when to retry it.
    ///
    /// # Errors
    /// The text for the user, if a retry cannot help.
    pub(super) fn retry_at(
        &mut self,
        error: &IoError,
        cx: &mut SinkContext<'_>,
    ) -> Result<Time, String> {
        if error.kind != IoErrorKind::Unavailable {
            return Err(gear_core::api::sink::describe(error));
        }
        self.tries = self.tries.saturating_add(1);
        if self.tries == WARN_TRIES {
            let topic = &self.topic;
            cx.io.warn(format!("{error}; output for the topic `{topic}` is waiting; retrying"));
        }
        Ok(cx.now + BACKOFF.pause(self.tries))
    }

    /// Handles the failure of a producer; returns when to open the next one.
    pub(super) fn producer_lost(&mut self, reason: &str, cx: &mut SinkContext<'_>) -> Time {
        self.losses = self.losses.saturating_add(1);
        if self.losses == WARN_TRIES {
            let topic = &self.topic;
            cx.io.warn(format!("cannot write to the topic `{topic}`: {reason}; retrying"));
        }
        cx.now + BACKOFF.pause(self.losses)
    }
}

/// The size of the producer's queue in KiB. `batch` and `most` are the job's settings for the size
/// of a batch and for the largest one.
fn queue_kib(topic: Topic, batch: Option<u64>, most: Option<u64>) -> u64 {
    let limit = u64::from(topic.limit);
    let batch = batch.unwrap_or(limit).min(limit);
    let all = (batch * HALF_BATCHES / 2).saturating_mul(topic.partitions.into());
    // The largest record has to fit into the queue.
    let largest = most.unwrap_or(limit).clamp(limit, u64::from(*LIMITS.end()));
    all.min(QUEUE_BYTES_MAX).max(2 * largest).div_ceil(1_024)
}

/// The I/O request for a command.
pub(super) fn call(command: &Command, body: Blob) -> IoRequest {
    IoRequest::Call { service: SERVICE.to_owned(), command: encode(command), body }
}

/// The text for a reply that does not fit the command.
pub(super) fn unexpected_reply(reply: &Reply) -> String {
    let answer = match reply {
        Reply::Done => "done",
        Reply::Topic { .. } | Reply::Described(_) => "the description of a topic",
        Reply::Mark(_) => "a committed offset",
        Reply::Lost(reason) | Reply::Fenced(reason) | Reply::Refused(reason) => reason.as_str(),
    };
    format!(
        "the producer gave an answer that does not fit the request ({answer}); this is a defect of \
         Gear: please report it"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_producer_holds_what_its_partitions_take_and_one_record_in_any_case() {
        let topic = |partitions, limit| Topic { partitions, limit, ..Topic::default() };
        let kib = |partitions, limit, batch| queue_kib(topic(partitions, limit), batch, None);
        assert_eq!(kib(1, 1_048_588, Some(1_000_000)), 3_418);
        assert_eq!(kib(4, 1_048_588, Some(1_000_000)), 13_672);
        assert_eq!(kib(1, 1_000_000, None), 3_418);
        assert_eq!(kib(1, 1_000_000, Some(u64::MAX)), 3_418);
        assert_eq!(kib(u32::MAX, 1_000_000, Some(1_000_000)), 131_072);
        assert_eq!(kib(1, 1_000_000_000, Some(1_000_000)), 1_953_125);
        assert_eq!(kib(1, 1_048_576, Some(1)), 2_048);
        assert_eq!(queue_kib(topic(1, 1_000_000), None, Some(100_000_000)), 195_313);
    }
}
