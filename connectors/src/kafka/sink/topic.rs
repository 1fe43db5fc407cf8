//! Which records a topic accepts. A topic refuses others only when they are sent, which is after
//! their epoch has committed. So the sink compares each record with the topic's settings when it is
//! written, while it can still be quarantined.

use gear_core::time::{EventTime, WallTime};
use serde::{Deserialize, Serialize};

use super::segment::{Outgoing, Records, Stored, append_stored};

/// The clocks of the brokers may differ from the clock of the job by this many milliseconds.
const CLOCKS_DIFFER_MS: i64 = 10_000;
/// The same for a record that may get another time, at most half of what the topic allows. Without
/// a time server, clocks are soon minutes apart, and a topic that refuses committed output stops
/// the job.
const CLOCKS_DIFFER_MAX_MS: i64 = 300_000;

/// The settings of a topic that decide which records it accepts. The default accepts all of them.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicSettings {
    /// `max.message.bytes`: the largest batch.
    pub batch_bytes_max: Option<u32>,
    /// `cleanup.policy` contains `compact`, so each record needs a key.
    pub is_compacted: bool,
    /// `message.timestamp.after.max.ms`: how far a record's time may be ahead of the broker's
    /// clock. `None` if it does not matter.
    pub ahead_ms_max: Option<i64>,
    /// `message.timestamp.before.max.ms`: how far it may be behind.
    pub behind_ms_max: Option<i64>,
    /// `retention.ms`: at which age of its time a record is deleted. `None` if it never is.
    pub retention_ms: Option<i64>,
}

/// The description of a topic.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Described {
    /// How many partitions it has.
    pub partitions: u32,
    /// Its settings; `None` if the cluster does not tell this user.
    pub settings: Option<TopicSettings>,
    /// The id of the cluster, if it has one.
    pub cluster: Option<String>,
}

/// What the sink compares records with.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Topic {
    /// How many partitions the topic has; 0 if this is not known.
    pub(super) partitions: u32,
    /// The largest batch in bytes: the smaller one of the limits of the topic and of the client.
    pub(super) limit: u32,
    pub(super) settings: TopicSettings,
}

/// The parts of a record that matter to a topic.
#[derive(Clone, Copy, Debug)]
pub(super) struct Traits {
    /// The size of a batch with this record alone.
    pub(super) bytes: usize,
    pub(super) has_key: bool,
    /// Milliseconds since 1970.
    pub(super) timestamp: Option<i64>,
    pub(super) partition: Option<u32>,
}

impl Topic {
    /// Why the topic refuses a record; `None` if it accepts it.
    pub(super) fn refusal(&self, record: Traits, now: WallTime) -> Option<String> {
        let Self { partitions, limit, settings } = self;
        let Traits { bytes, has_key, timestamp, partition } = record;
        if bytes > *limit as usize {
            return Some(format!(
                "the record has {bytes} bytes, but the topic accepts at most {limit}; raise the \
                 topic's max.message.bytes, or make the record smaller"
            ));
        }
        if let Some(partition) = partition.filter(|it| it >= partitions && *partitions > 0) {
            return Some(format!(
                "the record is for partition {partition}, but the topic has only {partitions} \
                 partitions, numbered from 0"
            ));
        }
        if settings.is_compacted && !has_key {
            return Some(
                "the record has no key, but the topic is compacted (its cleanup.policy contains \
                 `compact`) and accepts only records with a key; give the record a key, or write \
                 to another topic"
                    .to_owned(),
            );
        }
        let (first, last) = self.times(now, CLOCKS_DIFFER_MS);
        let (ahead, setting, most) = match timestamp? {
            at if at > last => ("ahead of", "after", settings.ahead_ms_max),
            at if at < first => ("behind", "before", settings.behind_ms_max),
            _ => return None,
        };
        let minutes = (timestamp? - millis(now)).unsigned_abs() / 60_000;
        Some(format!(
            "the record's time is {minutes} minutes {ahead} the clock, but the topic accepts at \
             most {} ms (its message.timestamp.{setting}.max.ms); raise that, set another time \
             with `Outgoing::timestamp`, or use `.clamp_timestamps()` on the sink",
            most.unwrap_or_default()
        ))
    }

    /// The first and the last time that the topic certainly accepts, in milliseconds since 1970, if
    /// the clocks differ by `differ_ms`.
    fn times(&self, now: WallTime, differ_ms: i64) -> (i64, i64) {
        let differ = |most: i64| differ_ms.min(most / 2).max(CLOCKS_DIFFER_MS);
        let within = |most: i64| most.saturating_sub(differ(most)).max(0);
        let TopicSettings { ahead_ms_max, behind_ms_max, .. } = self.settings;
        let first = behind_ms_max.map_or(i64::MIN, |it| millis(now).saturating_sub(within(it)));
        let last = ahead_ms_max.map_or(i64::MAX, |it| millis(now).saturating_add(within(it)));
        (first, last)
    }

    /// True if a record with this time would have less than a tenth of its retention left.
    #[inline]
    pub(super) fn deletes_soon(&self, at: EventTime, now: WallTime) -> bool {
        let age = millis(now).saturating_sub(at.0.div_euclid(1_000));
        at.0 >= 0 && self.settings.retention_ms.is_some_and(|kept| age > kept - kept / 10)
    }

    /// The closest time that the topic certainly accepts.
    pub(super) fn clamp(&self, at: EventTime, now: WallTime) -> EventTime {
        let (first, last) = self.times(now, CLOCKS_DIFFER_MAX_MS);
        let millis = at.0.div_euclid(1_000);
        if (first..=last).contains(&millis) {
            return at;
        }
        EventTime(millis.clamp(first, last).saturating_mul(1_000))
    }

    /// The segment with the closest times that the topic accepts at the moment `until`, if it has
    /// records that are too old by then. It has the same length.
    pub(super) fn renew(&self, segment: &[u8], now: WallTime, until: WallTime) -> Option<Vec<u8>> {
        self.settings.behind_ms_max?;
        let first = self.times(until, CLOCKS_DIFFER_MAX_MS).0.min(millis(now));
        let mut records = Records::new(segment, 0).ok()?;
        let mut bytes = Vec::new();
        loop {
            let at = records.position();
            // A damaged segment is reported by the producer.
            let Some(mut record) = records.take_next().ok()? else { break };
            if record.timestamp.is_some_and(|time| time < first) {
                record.timestamp = Some(first);
                if bytes.is_empty() {
                    bytes.extend_from_slice(&segment[..at]);
                }
            }
            if !bytes.is_empty() {
                append_stored(&mut bytes, &record);
            }
        }
        (!bytes.is_empty()).then_some(bytes)
    }

    /// The segment without the records that the topic refuses, and the reason for the first of
    /// them. `None` if it accepts all of them.
    pub(super) fn sift(&self, segment: &[u8], now: WallTime) -> Option<Sifted> {
        let mut records = Records::new(segment, 0).ok()?;
        let mut sifted =
            Sifted { bytes: segment[..1].to_vec(), left_out: 0, reason: String::new() };
        // A damaged segment is reported by the producer.
        while let Some(record) = records.take_next().ok()? {
            match self.refusal(Traits::from(&record), now) {
                None => append_stored(&mut sifted.bytes, &record),
                Some(reason) => {
                    if sifted.left_out == 0 {
                        sifted.reason = reason;
                    }
                    sifted.left_out += 1;
                }
            }
        }
        (sifted.left_out > 0).then_some(sifted)
    }
}

/// A segment without some of its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sifted {
    pub(super) bytes: Vec<u8>,
    pub(super) left_out: u64,
    pub(super) reason: String,
}

impl From<&Outgoing> for Traits {
    #[inline]
    fn from(record: &Outgoing) -> Self {
        record.traits()
    }
}

impl From<&Stored<'_>> for Traits {
    fn from(record: &Stored<'_>) -> Self {
        record.traits()
    }
}

/// Milliseconds since 1970.
const fn millis(now: WallTime) -> i64 {
    now.0.div_euclid(1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A moment on the clock of the job: ten hours after the beginning of 1970.
    const NOW: WallTime = WallTime(36_000_000_000);
    const HOUR_MS: i64 = 3_600_000;

    fn topic(settings: TopicSettings) -> Topic {
        Topic { partitions: 4, limit: 1_000, settings }
    }

    fn record(key: Option<&str>, millis: i64) -> Outgoing {
        let mut record = Outgoing::default();
        record.clear(EventTime::from_millis(millis), 4);
        if let Some(key) = key {
            record.key(key);
        }
        record.value("value");
        record
    }

    #[test]
    fn a_record_that_the_topic_never_takes_is_told_before() {
        let refusal =
            |record: &Outgoing| topic(TopicSettings::default()).refusal(record.into(), NOW);
        let mut large = record(Some("key"), 0);
        large.value("x".repeat(900));
        assert_eq!(refusal(&large), None);
        large.header("name", Some(b"value"));
        assert!(refusal(&large).unwrap().contains("max.message.bytes"));
        let mut astray = record(None, 0);
        astray.partition(4);
        assert!(refusal(&astray).unwrap().contains("partition 4, but the topic has only 4"));
        astray.partition(3);
        assert_eq!(refusal(&astray), None);
    }

    #[test]
    fn a_time_is_too_old_when_little_of_its_retention_is_left() {
        let kept = |retention_ms| topic(TopicSettings { retention_ms, ..TopicSettings::default() });
        let ago = |minutes: i64| EventTime(NOW.0 - minutes * 60_000_000);
        let found = [0, 53, 55, 500].map(|it| kept(Some(HOUR_MS)).deletes_soon(ago(it), NOW));
        assert_eq!(found, [false, false, true, true]);
        assert!(!kept(None).deletes_soon(ago(500), NOW));
    }

    #[test]
    fn a_compacted_topic_takes_no_record_without_a_key() {
        let topic = topic(TopicSettings { is_compacted: true, ..TopicSettings::default() });
        assert_eq!(topic.refusal((&record(Some(""), 0)).into(), NOW), None);
        let reason = topic.refusal((&record(None, 0)).into(), NOW).unwrap();
        assert!(reason.contains("cleanup.policy"), "{reason}");
    }

    #[test]
    fn a_time_that_the_topic_refuses_is_told_or_clamped() {
        let settings = TopicSettings {
            ahead_ms_max: Some(HOUR_MS),
            behind_ms_max: Some(2 * HOUR_MS),
            ..TopicSettings::default()
        };
        let topic = topic(settings);
        let refusal = |hour: i64| topic.refusal((&record(None, hour * HOUR_MS)).into(), NOW);
        assert_eq!((refusal(9), refusal(10)), (None, None));
        let (late, early) = (refusal(22).unwrap(), refusal(7).unwrap());
        assert!(late.contains("720 minutes ahead of"), "{late}");
        assert!(late.contains("message.timestamp.after.max.ms"), "{late}");
        assert!(early.contains("message.timestamp.before.max.ms"), "{early}");
        for hour in [0, 7, 9, 10, 11, 22] {
            let at = EventTime::from_millis(hour * HOUR_MS);
            let clamped = topic.clamp(at, NOW);
            let is_accepted = refusal(hour).is_none();
            assert_eq!(clamped == at, is_accepted, "{hour}");
            let record = record(None, clamped.0 / 1_000);
            assert_eq!(topic.refusal((&record).into(), NOW), None, "{hour}");
        }
        let any = Topic { settings: TopicSettings::default(), ..topic };
        assert_eq!(any.clamp(EventTime(i64::MAX), NOW), EventTime(i64::MAX));
    }

    #[test]
    fn a_clamped_time_fits_brokers_whose_clock_is_some_minutes_off() {
        const MINUTE_MS: i64 = 60_000;
        let (ahead_ms_max, behind_ms_max) = (Some(HOUR_MS), Some(HOUR_MS));
        let settings = TopicSettings { ahead_ms_max, behind_ms_max, ..TopicSettings::default() };
        for minute in [-1_000, -58, 0, 58, 1_000] {
            let at = EventTime::from_millis(millis(NOW) + minute * MINUTE_MS);
            let clamped = topic(settings).clamp(at, NOW).0 / 1_000;
            for off in [-4, 4] {
                let ahead = clamped - (millis(NOW) + off * MINUTE_MS);
                assert!(ahead.abs() <= HOUR_MS, "{minute} minutes ahead, clock off by {off}");
            }
        }
    }

    #[test]
    fn records_that_become_too_old_on_their_way_get_a_later_time() {
        let minute = |minute: i64| WallTime(NOW.0 + minute * 60_000_000);
        let segment = |hours: &[i64]| {
            let mut segment = Vec::new();
            for hour in hours {
                super::super::segment::append(&mut segment, &record(Some("k"), hour * HOUR_MS));
            }
            segment
        };
        let behind =
            |ms| topic(TopicSettings { behind_ms_max: Some(ms), ..TopicSettings::default() });
        let topic = behind(HOUR_MS);
        assert_eq!(topic.renew(&segment(&[10, 11]), NOW, minute(1)), None);
        let old = segment(&[10, 2, 11]);
        let new = topic.renew(&old, NOW, minute(1)).unwrap();
        assert_eq!(new.len(), old.len(), "a part of it may have been sent");
        assert_eq!(topic.sift(&old, NOW).unwrap().left_out, 1);
        assert_eq!(topic.sift(&new, minute(1)), None);
        // No record gets a time that is still to come.
        let new = behind(30_000).renew(&old, NOW, minute(1)).unwrap();
        assert_eq!(new, segment(&[10, 10, 11]));
    }

    #[test]
    fn only_the_refused_records_of_a_segment_are_left_out() {
        let mut segment = Vec::new();
        let keys = [Some("a"), None, Some("b"), None];
        for key in keys {
            let mut record = record(key, 7);
            record.header("name", Some(b"x")).partition(2);
            super::super::segment::append(&mut segment, &record);
        }
        let plain = topic(TopicSettings::default());
        assert_eq!(plain.sift(&segment, NOW), None);
        let compacted = topic(TopicSettings { is_compacted: true, ..TopicSettings::default() });
        let sifted = compacted.sift(&segment, NOW).unwrap();
        assert_eq!(sifted.left_out, 2);
        let mut expected = Vec::new();
        for key in keys.into_iter().flatten() {
            let mut record = record(Some(key), 7);
            record.header("name", Some(b"x")).partition(2);
            super::super::segment::append(&mut expected, &record);
        }
        assert_eq!(sifted.bytes, expected);
    }
}
