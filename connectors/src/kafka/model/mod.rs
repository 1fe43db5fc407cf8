//! An in-memory Kafka cluster. Its clients meet the same situations as those of a real one: brokers
//! that are down, leaders that change, retention that overtakes a reader, and topics that are
//! deleted and created again.

mod log;
mod producer;
mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use log::{Log, ModelRecord, Read};
pub use producer::{ModelProducers, ProducerFaults};
pub use reader::ModelConsumers;

use super::error::KafkaError;
use super::sink::{Stored, TopicSettings};

/// An in-memory cluster. Clones refer to the same cluster.
#[derive(Clone, Debug, Default)]
pub struct ModelCluster(Arc<Mutex<State>>);

/// The state of a cluster.
#[derive(Debug, Default)]
pub struct State {
    /// The id of the cluster.
    id: String,
    topics: BTreeMap<String, Topic>,
    /// No broker answers.
    down: bool,
    /// Partitions that have no leader at the moment.
    leaderless: BTreeSet<(String, u32)>,
    /// Topics to which access is denied.
    refused: BTreeSet<String>,
    /// Topics that the brokers do not know at the moment.
    unknown: BTreeSet<String>,
    /// The part of each log that consumers cannot see yet, in thousandths.
    hidden: u64,
    /// True if the hidden part counts as not written yet.
    unwritten: bool,
    /// Clients cannot see the settings of topics.
    settings_hidden: bool,
    /// Clients are told the ids of topics.
    tells_topic_ids: bool,
    /// How many topics have been created.
    created: u64,
    /// How often all clients have lost the addresses of the brokers.
    lost: u64,
    /// Milliseconds since 1970.
    clock: i64,
    coordinator: producer::Coordinator,
}

#[derive(Debug)]
struct Topic {
    id: u64,
    partitions: Vec<Log>,
    settings: TopicSettings,
}

impl ModelCluster {
    /// A cluster without topics.
    #[must_use]
    pub fn new() -> Self {
        let cluster = Self::default();
        cluster.set_id(NAME);
        cluster
    }

    /// Changes the id of the cluster, as if its addresses now led to another one.
    pub(crate) fn set_id(&self, id: &str) {
        id.clone_into(&mut self.state().id);
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        // After a panic in a test the logs are still consistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates a topic. An existing one is deleted first.
    #[inline]
    pub fn create(&self, topic: &str, partitions: u32) {
        let partitions = (0..partitions).map(|_| Log::default()).collect();
        let settings =
            TopicSettings { batch_bytes_max: Some(BATCH_BYTES_MAX), ..TopicSettings::default() };
        self.delete(topic);
        let mut state = self.state();
        state.created += 1;
        let id = state.created;
        state.topics.insert(topic.to_owned(), Topic { id, partitions, settings });
    }

    /// From now on clients are told the ids of topics, as by Kafka 2.8 and later versions.
    #[cfg(test)]
    pub(crate) fn tell_topic_ids(&self) {
        self.state().tells_topic_ids = true;
    }

    /// Changes the settings of a topic. From now on it refuses records that do not fit them.
    pub fn change(&self, topic: &str, change: impl FnOnce(&mut TopicSettings)) {
        if let Some(topic) = self.state().topics.get_mut(topic) {
            change(&mut topic.settings);
        }
    }

    /// Sets whether clients can see the settings of topics.
    #[cfg(test)]
    pub(crate) fn hide_settings(&self, hidden: bool) {
        self.state().settings_hidden = hidden;
    }

    /// Sets the clock of the brokers, in milliseconds since 1970.
    #[cfg(test)]
    pub(crate) fn set_clock(&self, millis: i64) {
        self.state().clock = millis;
    }

    /// Removes a topic, and the marks of sinks that have written to it.
    #[inline]
    pub fn delete(&self, topic: &str) {
        let mut state = self.state();
        state.topics.remove(topic);
        state.coordinator.forget_topic(topic);
    }

    /// Increases the number of partitions of a topic; it never decreases.
    pub fn grow(&self, topic: &str, partitions: u32) {
        if let Some(topic) = self.state().topics.get_mut(topic) {
            let least = topic.partitions.len();
            topic.partitions.resize_with(least.max(partitions as usize), Log::default);
        }
    }

    /// All topics with their numbers of partitions.
    #[must_use]
    pub fn topics(&self) -> Vec<(String, u32)> {
        let state = self.state();
        let topics = state.topics.iter();
        topics.map(|(name, topic)| (name.clone(), topic.partitions.len() as u32)).collect()
    }

    /// Appends a record without a transaction, and returns its offset.
    ///
    /// # Panics
    /// If the partition does not exist.
    pub fn append(&self, topic: &str, partition: u32, record: ModelRecord) -> u64 {
        self.with(topic, partition, |log| log.append(record, None))
    }

    /// Calls a function with the log of a partition.
    ///
    /// # Panics
    /// If the partition does not exist.
    pub fn with<R>(&self, topic: &str, partition: u32, f: impl FnOnce(&mut Log) -> R) -> R {
        let mut state = self.state();
        f(state.log_mut(topic, partition).expect("the partition was made"))
    }

    /// Lets all consumers that exist now lose the addresses of the brokers. They do not recover.
    #[cfg(test)]
    pub(crate) fn lose_consumers(&self) {
        self.state().lost += 1;
    }

    /// Sets whether brokers are down.
    pub fn set_down(&self, down: bool) {
        self.state().down = down;
    }

    /// Sets whether a partition has no leader. The next leader starts a new leader epoch.
    #[inline]
    pub fn set_leaderless(&self, topic: &str, partition: u32, leaderless: bool) {
        let mut state = self.state();
        let key = (topic.to_owned(), partition);
        if leaderless {
            state.leaderless.insert(key);
        } else if state.leaderless.remove(&key)
            && let Some(log) = state.log_mut(topic, partition)
        {
            log.move_leader();
        }
    }

    /// Shows consumers only this many thousandths of each log; the rest has not reached them yet.
    pub fn show(&self, permille: u64) {
        self.state().hidden = 1_000 - permille.min(1_000);
    }

    /// Sets whether the hidden part counts as not written yet, so that the logs end before it.
    pub fn set_unwritten(&self, unwritten: bool) {
        self.state().unwritten = unwritten;
    }

    /// Where a partition begins and ends for consumers of committed records.
    ///
    /// # Panics
    /// If the partition does not exist.
    #[must_use]
    pub fn bounds(&self, topic: &str, partition: u32) -> (u64, u64) {
        let mut state = self.state();
        let shown = state.shown();
        let log = state.log_mut(topic, partition).expect("the partition was made");
        (log.start(), log.stable().min(shown.written(log)))
    }

    /// Sets whether the brokers do not know a topic, like one that has just started.
    #[cfg(test)]
    pub(crate) fn set_unknown(&self, topic: &str, unknown: bool) {
        let mut state = self.state();
        if unknown {
            state.unknown.insert(topic.to_owned());
        } else {
            state.unknown.remove(topic);
        }
    }

    /// Sets whether access to a topic is denied.
    #[cfg(test)]
    pub(crate) fn set_refused(&self, topic: &str, refused: bool) {
        let mut state = self.state();
        if refused {
            state.refused.insert(topic.to_owned());
        } else {
            state.refused.remove(topic);
        }
    }
}

/// How much of each log consumers can see.
#[derive(Clone, Copy)]
struct Shown {
    hidden: u64,
    unwritten: bool,
}

impl Shown {
    /// The offset after the visible part of a log.
    fn end(self, log: &Log) -> u64 {
        log.end() * (1_000 - self.hidden) / 1_000
    }

    /// The offset at which the log ends for consumers.
    fn written(self, log: &Log) -> u64 {
        if self.unwritten { self.end(log) } else { log.end() }
    }
}

impl State {
    fn shown(&self) -> Shown {
        Shown { hidden: self.hidden, unwritten: self.unwritten }
    }

    /// The log of a partition.
    pub(crate) fn log_mut(&mut self, topic: &str, partition: u32) -> Option<&mut Log> {
        self.topics.get_mut(topic)?.partitions.get_mut(partition as usize)
    }

    /// How many partitions a topic has, as a client would hear it.
    pub(crate) fn count(&self, topic: &str) -> Result<u32, KafkaError> {
        if self.down {
            return Err(unreachable());
        }
        self.known(topic)
    }

    /// The same, but also while brokers are down.
    fn known(&self, topic: &str) -> Result<u32, KafkaError> {
        if self.refused.contains(topic) {
            return Err(refused(topic));
        }
        let found = self.topics.get(topic).filter(|_| !self.unknown.contains(topic));
        let found = found.ok_or_else(|| KafkaError::UnknownTopic {
            topic: topic.to_owned(),
            brokers: NAME.to_owned(),
        })?;
        Ok(found.partitions.len() as u32)
    }

    /// Why a topic refuses a record: the code of a broker, and the settings that the driver names.
    fn refusal(&self, topic: &str, record: &Stored<'_>) -> Option<&'static str> {
        let settings = &self.topics.get(topic)?.settings;
        let ahead = record.timestamp.unwrap_or(self.clock).saturating_sub(self.clock);
        if settings.is_compacted && record.key.is_none() {
            return Some(
                "InvalidRecord (see the topic's setting cleanup.policy, \
                 message.timestamp.after.max.ms or message.timestamp.before.max.ms)",
            );
        }
        let is_early = settings.behind_ms_max.is_some_and(|most| -ahead > most);
        let is_late = settings.ahead_ms_max.is_some_and(|most| ahead > most);
        (is_early || is_late).then_some(
            "InvalidTimestamp (see the topic's setting message.timestamp.after.max.ms or \
             message.timestamp.before.max.ms)",
        )
    }

    /// The log of a partition, if a client can reach it.
    pub(crate) fn visible(&mut self, topic: &str, partition: u32) -> Result<&mut Log, KafkaError> {
        let count = self.count(topic)?;
        if self.leaderless.contains(&(topic.to_owned(), partition)) {
            return Err(unreachable());
        }
        self.log_mut(topic, partition).ok_or_else(|| KafkaError::UnknownPartition {
            topic: topic.to_owned(),
            partition,
            count,
        })
    }
}

/// Largest batch that topics accept, in bytes. It is small, so that tests do not need large
/// records.
const BATCH_BYTES_MAX: u32 = 10_000;

/// The name of the cluster in messages.
const NAME: &str = "model";

fn unreachable() -> KafkaError {
    KafkaError::Unreachable {
        brokers: NAME.to_owned(),
        seconds: 0,
        reason: "the partition has no leader".to_owned(),
    }
}

fn refused(topic: &str) -> KafkaError {
    KafkaError::Refused {
        brokers: NAME.to_owned(),
        what: format!("the topic `{topic}`"),
        reason: "this user may not read it".to_owned(),
    }
}
