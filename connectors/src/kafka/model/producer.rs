//! Producers of the in-memory cluster, and the coordinator of their transactions.
//!
//! As in a real cluster, only the producer that was opened last can use a transactional id. An
//! answer may be lost whether the request was carried out or not. A transaction that takes too long
//! is aborted.

use std::collections::BTreeMap;

use gear_core::effect::{IoError, IoErrorKind};

use super::{ModelCluster, ModelRecord, State};
use crate::common::random::SplitMix;
use crate::kafka::error::KafkaError;
use crate::kafka::sink::{Command, Described, Mark, Records, Reply, Session, decode, encode};

/// The state of all transactions.
#[derive(Debug, Default)]
pub(super) struct Coordinator {
    ids: BTreeMap<String, Id>,
    /// By group and topic.
    marks: BTreeMap<(String, String), Mark>,
    /// Marks of committed transactions that clients cannot read yet, and how many requests for
    /// each have no answer until then.
    coming: BTreeMap<(String, String), (Mark, u32)>,
    /// How many requests for the mark of a new transaction have no answer.
    unanswered: u32,
    /// A seeded bug: clients do not wait for a mark that is coming, and read the one before it.
    reads_old_marks: bool,
    /// How many transactions have been started.
    begun: u64,
}

impl Coordinator {
    /// Stores the mark of a committed transaction.
    #[inline]
    fn set_mark(&mut self, group: String, topic: String, mark: Mark) {
        if self.unanswered > 0 {
            self.coming.insert((group, topic), (mark, self.unanswered));
        } else {
            self.marks.insert((group, topic), mark);
        }
    }

    /// Deletes the marks of a topic, as brokers do with those of a topic that is deleted.
    pub(super) fn forget_topic(&mut self, topic: &str) {
        self.marks.retain(|(_, of), _| of != topic);
        self.coming.retain(|(_, of), _| of != topic);
    }

    /// The mark that a client reads.
    #[inline]
    fn read_mark(&mut self, group: String, topic: String) -> Result<Option<Mark>, IoError> {
        let key = (group, topic);
        if let Some((mark, requests)) = self.coming.remove(&key) {
            if requests == 0 {
                self.marks.insert(key.clone(), mark);
            } else {
                self.coming.insert(key.clone(), (mark, requests - 1));
                if !self.reads_old_marks {
                    return Err(unavailable("a transaction with a new offset is being completed"));
                }
            }
        }
        Ok(self.marks.get(&key).copied())
    }
}

#[derive(Debug, Default)]
struct Id {
    /// Increases with each producer; producers with a lower epoch are fenced.
    epoch: u64,
    open: Option<u64>,
}

/// Probabilities of faults, in thousandths of the requests.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProducerFaults {
    /// The request is not carried out. It can be sent again.
    pub refused: u64,
    /// The request is carried out, but its answer is lost. It can be sent again.
    pub lost: u64,
    /// The producer fails, before or after the request is carried out.
    pub broken: u64,
    /// A seeded bug: each attempt has its own transactional id, so it does not fence other
    /// producers.
    pub unfenced: bool,
}

/// How often faults have happened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProducerFaultsMet {
    /// Requests that were not carried out.
    pub refused: u64,
    /// Answers that were lost.
    pub lost: u64,
    /// Producers that failed.
    pub broken: u64,
}

/// The producers of one process.
#[derive(Debug)]
pub struct ModelProducers {
    cluster: ModelCluster,
    random: SplitMix,
    /// The probabilities of faults.
    pub faults: ProducerFaults,
    /// How often faults have happened.
    pub met: ProducerFaultsMet,
    producers: BTreeMap<Option<String>, Producer>,
}

#[derive(Debug, Default)]
struct Producer {
    session: Session,
    /// Its transactional id; empty without transactions.
    name: String,
    epoch: u64,
    /// The number of the next send command.
    next: u32,
    /// How many transactions it has committed.
    commits: u32,
}

impl ModelCluster {
    /// The broker aborts the open transaction of an id because it has taken too long.
    pub fn expire(&self, id: &str) {
        let mut state = self.state();
        if state.coordinator.ids.get(id).is_some_and(|id| id.open.is_some()) {
            state.end(id, false);
            if let Some(id) = state.coordinator.ids.get_mut(id) {
                id.epoch += 1;
            }
        }
    }

    /// The broker deletes the offsets of a consumer group.
    #[inline]
    pub fn forget(&self, group: &str) {
        let mut state = self.state();
        state.coordinator.marks.retain(|(of, _), _| of != group);
        state.coordinator.coming.retain(|(of, _), _| of != group);
    }

    /// The mark that a group has committed for a topic.
    #[must_use]
    pub fn mark(&self, group: &str, topic: &str) -> Option<Mark> {
        let (key, state) = ((group.to_owned(), topic.to_owned()), self.state());
        let Coordinator { marks, coming, .. } = &state.coordinator;
        coming.get(&key).map(|(mark, _)| mark).or_else(|| marks.get(&key)).copied()
    }

    /// From now on, the mark of a transaction can be read a little after the transaction has
    /// committed, as with real brokers: this many requests for it have no answer.
    #[cfg(test)]
    pub(crate) fn show_marks_late(&self, requests: u32) {
        self.state().coordinator.unanswered = requests;
    }

    /// A seeded bug: clients read the mark before the last one instead of waiting for that, as if
    /// they also read offsets of transactions that are not complete.
    #[cfg(test)]
    pub(crate) fn read_old_marks(&self) {
        self.state().coordinator.reads_old_marks = true;
    }

    /// The transactional ids with an open transaction.
    #[must_use]
    pub fn open_transactions(&self) -> Vec<String> {
        let state = self.state();
        let open = state.coordinator.ids.iter().filter(|(_, id)| id.open.is_some());
        open.map(|(name, _)| name.clone()).collect()
    }

    /// The number of the open transaction of an id.
    #[must_use]
    pub fn transaction(&self, id: &str) -> Option<u64> {
        self.state().coordinator.ids.get(id)?.open
    }

    /// How many transactions have been started.
    #[must_use]
    pub fn begun(&self) -> u64 {
        self.state().coordinator.begun
    }
}

impl State {
    /// The open transaction of an id; starts one if necessary.
    fn begin(&mut self, id: &str) -> u64 {
        let Coordinator { ids, begun, .. } = &mut self.coordinator;
        let id = ids.entry(id.to_owned()).or_default();
        *id.open.get_or_insert_with(|| {
            *begun += 1;
            *begun
        })
    }

    /// Ends the open transaction of an id, if there is one.
    fn end(&mut self, id: &str, commit: bool) {
        let open = self.coordinator.ids.get_mut(id).and_then(|id| id.open.take());
        let Some(transaction) = open else { return };
        for topic in self.topics.values_mut() {
            for log in &mut topic.partitions {
                log.end_transaction(transaction, commit);
            }
        }
    }

    fn is_fenced(&self, id: &str, epoch: u64) -> bool {
        self.coordinator.ids.get(id).is_none_or(|id| id.epoch != epoch)
    }

    /// Why a topic refuses a segment.
    fn refuses(&self, topic: &str, segment: &[u8]) -> Option<&'static str> {
        let mut records = Records::new(segment, 0).ok()?;
        std::iter::from_fn(|| records.take_next().ok()?)
            .find_map(|record| self.refusal(topic, &record))
    }

    fn append(
        &mut self,
        topic: &str,
        segment: &[u8],
        transaction: Option<u64>,
    ) -> Result<(), KafkaError> {
        let partitions = self.count(topic)?;
        let wrong = |reason: String| KafkaError::Failed {
            brokers: "model".to_owned(),
            what: format!("a record for `{topic}`"),
            reason,
        };
        let mut records = Records::new(segment, 0).map_err(|error| wrong(error.to_string()))?;
        let mut sent = Vec::new();
        while let Some(record) = records.take_next().map_err(|error| wrong(error.to_string()))? {
            let hash = crc32c::crc32c(record.key.unwrap_or_default());
            let partition = record.partition.unwrap_or(hash % partitions);
            // Checks all partitions first: if one fails, the whole segment is sent again and must
            // not be there twice.
            self.visible(topic, partition)?;
            let stored = ModelRecord {
                key: record.key.map(<[u8]>::to_vec),
                value: record.value.map(<[u8]>::to_vec),
                timestamp: record.timestamp.unwrap_or_default(),
                headers: record.headers.bytes().to_vec(),
            };
            sent.push((partition, stored));
        }
        for (partition, stored) in sent {
            self.visible(topic, partition)?.append(stored, transaction);
        }
        Ok(())
    }
}

impl ModelProducers {
    /// The producers of a process. The seed determines the faults.
    #[must_use]
    pub const fn new(cluster: ModelCluster, seed: u64, faults: ProducerFaults) -> Self {
        let met = ProducerFaultsMet { refused: 0, lost: 0, broken: 0 };
        Self { cluster, random: SplitMix(seed), faults, met, producers: BTreeMap::new() }
    }

    /// Carries out a command, as a real driver would.
    ///
    /// # Errors
    /// The error of a real driver.
    #[inline]
    pub fn perform(&mut self, command: &[u8], body: &[u8]) -> Result<Vec<u8>, IoError> {
        let command: Command = decode(command)?;
        let mut hit = |permille: u64| self.random.below(1_000) < permille;
        let (refused, lost) = (hit(self.faults.refused), hit(self.faults.lost));
        let (broken, before) = (hit(self.faults.broken), hit(500));
        if refused {
            self.met.refused += 1;
            return Err(unavailable("the broker did not answer"));
        }
        let is_of_producer = !matches!(
            command,
            Command::Describe { .. } | Command::Peek { .. } | Command::Note { .. }
        );
        let breaks = broken && is_of_producer;
        self.met.broken += u64::from(breaks);
        if breaks && before {
            self.producers.clear();
            return Ok(encode(&Reply::Lost("the producer broke before the request".to_owned())));
        }
        let reply = self.carry_out(command, body)?;
        if breaks {
            self.producers.clear();
            return Ok(encode(&Reply::Lost("the producer broke after the request".to_owned())));
        }
        if lost {
            self.met.lost += 1;
            return Err(unavailable("the answer was lost"));
        }
        Ok(encode(&reply))
    }

    fn carry_out(&mut self, command: Command, body: &[u8]) -> Result<Reply, IoError> {
        let cluster = self.cluster.clone();
        let mut state = cluster.state();
        if state.down {
            return Err(unavailable("no broker answers"));
        }
        match command {
            Command::Describe { topic, .. } => {
                let partitions = state.count(&topic).map_err(|error| driver_error(&error))?;
                let settings = state.topics.get(&topic).map(|topic| topic.settings);
                let settings = settings.filter(|_| !state.settings_hidden);
                let cluster = Some(state.id.clone());
                Ok(Reply::Described(Described { partitions, settings, cluster }))
            }
            Command::Peek { id, topic, .. } => {
                state.coordinator.read_mark(id, topic).map(Reply::Mark)
            }
            Command::Note { group, topic, epoch, .. } => {
                state.coordinator.marks.insert((group, topic), Mark::of_note(epoch));
                Ok(Reply::Done)
            }
            Command::Open { session, id, .. } => {
                let (mut name, mut epoch) = (String::new(), 0);
                if let Some(id) = &id {
                    name.clone_from(id);
                    if self.faults.unfenced {
                        name.push_str(&format!(".{}", session.attempt));
                    }
                    state.end(&name, false);
                    let known = state.coordinator.ids.entry(name.clone()).or_default();
                    known.epoch += 1;
                    epoch = known.epoch;
                }
                let producer = Producer { session, name, epoch, ..Producer::default() };
                self.producers.insert(id, producer);
                Ok(Reply::Done)
            }
            Command::Look { session, id, topic } => {
                if !self.is_of(Some(&id), session) {
                    return Ok(unknown());
                }
                state.coordinator.read_mark(id, topic).map(Reply::Mark)
            }
            Command::Send { session, id, topic, number } => {
                if !self.is_of(id.as_deref(), session) {
                    return Ok(unknown());
                }
                let producer = self.producers.get_mut(&id).expect("it is of this session");
                if number < producer.next {
                    return Ok(Reply::Done);
                }
                assert_eq!(number, producer.next, "segments are sent in order");
                if id.is_some() && state.is_fenced(&producer.name, producer.epoch) {
                    return Ok(Reply::Fenced("there is a newer producer".to_owned()));
                }
                if let Some(reason) = state.refuses(&topic, body) {
                    if id.is_some() {
                        state.end(&producer.name, false);
                    }
                    self.producers.remove(&id);
                    return Ok(Reply::Refused(reason.to_owned()));
                }
                let transaction = id.map(|_| state.begin(&producer.name));
                state.append(&topic, body, transaction).map_err(|error| driver_error(&error))?;
                producer.next += 1;
                Ok(Reply::Done)
            }
            Command::Commit { session, id, topic, mark, number } => {
                if !self.is_of(Some(&id), session) {
                    return Ok(unknown());
                }
                let key = Some(id.clone());
                let producer = self.producers.get_mut(&key).expect("it is of this session");
                if number < producer.commits {
                    return Ok(Reply::Done);
                }
                if state.is_fenced(&producer.name, producer.epoch) {
                    return Ok(Reply::Fenced("there is a newer producer".to_owned()));
                }
                state.begin(&producer.name);
                state.end(&producer.name, true);
                state.coordinator.set_mark(id, topic, mark);
                (producer.commits, producer.next) = (producer.commits + 1, 0);
                Ok(Reply::Done)
            }
            Command::Flush { session } => {
                if !self.is_of(None, session) {
                    return Ok(unknown());
                }
                self.producers.entry(None).or_default().next = 0;
                Ok(Reply::Done)
            }
        }
    }

    fn is_of(&self, id: Option<&str>, session: Session) -> bool {
        let producer = self.producers.get(&id.map(str::to_owned));
        producer.is_some_and(|producer| producer.session == session)
    }
}

fn unknown() -> Reply {
    Reply::Lost("the producer no longer exists".to_owned())
}

fn unavailable(reason: &str) -> IoError {
    let (path, reason) = ("model".to_owned(), reason.to_owned());
    IoError { path, reason, kind: IoErrorKind::Unavailable }
}

/// Converts an error of the cluster as a real driver would.
fn driver_error(error: &KafkaError) -> IoError {
    let kind = match error {
        KafkaError::Unreachable { .. } => IoErrorKind::Unavailable,
        KafkaError::UnknownTopic { .. } => IoErrorKind::NotFound,
        KafkaError::Refused { .. } => IoErrorKind::Denied,
        _ => IoErrorKind::Other,
    };
    IoError { path: "model".to_owned(), reason: error.to_string(), kind }
}
