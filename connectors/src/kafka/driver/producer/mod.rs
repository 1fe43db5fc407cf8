//! Producers based on librdkafka, with one thread for each task that writes. They decide nothing:
//! if the cluster does not carry out a command in time, the sink gets an error and sends the
//! command again.

mod requests;

use std::collections::BTreeMap;
use std::fmt;
use std::thread;
use std::time::{Duration, Instant};

use gear_core::api::{Connection, Driver};
use gear_core::effect::{IoError, IoErrorKind};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::{KafkaError as Client, RDKafkaErrorCode as Code};
use rdkafka::producer::{BaseProducer, NoCustomPartitioner, Producer as _};

use self::requests::{MarkClient, TopicClient};
use super::client_events::ClientEvents;
use super::errors::{
    build_advice, is_refusal, is_unknown, refused_for_id, refused_setting, refused_value,
    with_advice,
};
use super::marks::{add_mark, group, offset_of, read_mark};
use super::outlet::Outlet;
use crate::kafka::sink::{
    Command, Mark, Records, Reply, SERVICE, Session, Stored, Values, decode, encode,
};

/// Timeout of a command. The sink then hears that it was not carried out.
pub(super) const COMMAND_TIME: Duration = Duration::from_secs(1);
/// The default transaction timeout of the library.
const TRANSACTION_TIME: Duration = Duration::from_secs(60);
/// A client that has not heard how its transaction ended after this many times the timeout is given
/// up. By then, brokers that work have ended the transaction.
const TRANSACTION_TIMES_MAX: u32 = 2;
/// Why records stay in the producer's queue. The library tries again without a word.
const UNACKNOWLEDGED: &str = "the brokers have not acknowledged the output; if they run, a \
                              partition may have no leader, or fewer in-sync replicas than \
                              `min.insync.replicas` asks for";
/// A client that has got no answer for this time is replaced.
///
/// The library forgets all brokers if an answer names none, as those of brokers that have just
/// started may do. Then the client may never ask again.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// How long the thread waits in a poll, and between two attempts to add a record to a full queue. A
/// loop over polls without a wait used up processor time that the broker needs.
pub(super) const LOOK: Duration = Duration::from_micros(500);
/// After this many records, the thread releases those that were delivered.
const SENDS_PER_POLL: u32 = 1_024;

/// The driver of the Kafka sink.
pub(crate) struct Producers;

impl Driver for Producers {
    fn name(&self) -> &str {
        SERVICE
    }

    fn connect(&self) -> Option<Box<dyn Connection>> {
        Some(Box::new(Worker::default()))
    }
}

impl Connection for Worker {
    fn call(&mut self, command: &[u8], body: &[u8]) -> Result<Vec<u8>, IoError> {
        Ok(encode(&self.perform(decode(command)?, body)?))
    }

    /// Runs the callbacks of the library.
    fn idle(&mut self) {
        for handle in self.producers.values() {
            handle.outlet.poll_deliveries();
        }
    }
}

/// The producers of one task.
#[derive(Default)]
struct Worker {
    /// The client that reads the properties of the topic; it is dropped after that.
    asker: Option<TopicClient>,
    /// How often in a row the cluster has not answered the request for the topic's settings.
    unanswered: u32,
    /// The client that looks at the mark of another app.
    peeks: Option<MarkClient>,
    /// By transactional id.
    producers: BTreeMap<Option<String>, ProducerHandle>,
}

/// A producer of librdkafka with the state of its transaction.
struct ProducerHandle {
    session: Session,
    /// Since when the brokers have not answered what it asks before its first transaction.
    silent_since: Instant,
    /// Its transactional id, which is also the name of the consumer group with its mark; empty
    /// without transactions.
    id: String,
    settings: Values,
    outlet: Outlet<ClientEvents>,
    /// A consumer that reads the mark and identifies the group; created when it is first needed.
    group: Option<BaseConsumer<ClientEvents>>,
    /// When the open transaction was begun; `None` if there is none.
    began: Option<Instant>,
    /// The mark has been added to the transaction.
    marked: bool,
    /// How many send commands are done since the last commit or flush, and the position in the
    /// current one.
    sends: u32,
    position: usize,
    /// How many transactions have been committed.
    commits: u32,
}

impl Drop for Worker {
    fn drop(&mut self) {
        std::mem::take(&mut self.producers).into_values().for_each(end);
    }
}

/// Shuts down a client on another thread, because librdkafka may take long.
fn end<T: Send + 'static>(client: T) {
    // If no thread can be started, it is shut down here.
    let _ = thread::Builder::new().name("gear-kafka-end".to_owned()).spawn(move || drop(client));
}

impl Worker {
    fn perform(&mut self, command: Command, body: &[u8]) -> Result<Reply, IoError> {
        let deadline = Instant::now() + COMMAND_TIME;
        match command {
            Command::Describe { settings, topic } => {
                let described = self.describe(settings, &topic);
                // The next client reads the files with certificates again.
                let asker = self.asker.take_if(|_| is_denied(&described));
                asker.into_iter().for_each(end);
                described
            }
            Command::Open { session, settings, id } => self.open(session, settings, id),
            Command::Look { session, id, topic } => {
                let Some(handle) = self.of(Some(id), session) else { return Ok(unknown()) };
                handle.read_mark(&topic)
            }
            Command::Peek { settings, id, topic } => self.peek(&settings, &id, &topic),
            Command::Note { settings, group, topic, epoch } => {
                self.note(&settings, &group, &topic, epoch)
            }
            Command::Send { session, id, topic, number } => {
                let transactional = id.is_some();
                let Some(handle) = self.of(id, session) else { return Ok(unknown()) };
                handle.send(&topic, number, transactional, body, deadline)
            }
            Command::Commit { session, id, topic, mark, number } => {
                let Some(handle) = self.of(Some(id), session) else { return Ok(unknown()) };
                handle.commit(&topic, mark, number, deadline)
            }
            Command::Flush { session } => {
                let Some(handle) = self.of(None, session) else { return Ok(unknown()) };
                handle.flush(deadline)
            }
        }
    }

    fn of(&mut self, id: Option<String>, session: Session) -> Option<&mut ProducerHandle> {
        self.producers.get_mut(&id).filter(|handle| handle.session == session)
    }

    fn open(
        &mut self,
        session: Session,
        settings: Values,
        id: Option<String>,
    ) -> Result<Reply, IoError> {
        self.peeks.take().into_iter().for_each(end);
        // If it exists, this command was sent again after a timeout or a lost reply, so it
        // continues.
        let is_lost = |handle: &mut ProducerHandle| {
            !handle.id.is_empty() && handle.silent_since.elapsed() >= SILENCE_MAX
        };
        if self.of(id.clone(), session).is_none_or(is_lost) {
            // Nothing uses the producers of earlier attempts any more, and a writer without
            // transactions uses only its own.
            let over = self.producers.extract_if(.., |_, handle| {
                id.is_none() || handle.session.attempt < session.attempt
            });
            over.for_each(|(_, handle)| end(handle));
            self.producers.remove(&id).into_iter().for_each(end);
            let mut config = config(&settings);
            match &id {
                Some(id) => config.set("transactional.id", id),
                None => config.set("enable.idempotence", "true"),
            };
            let producer = config.create_with_context(ClientEvents::default());
            let handle = ProducerHandle {
                session,
                silent_since: Instant::now(),
                id: id.clone().unwrap_or_default(),
                outlet: Outlet::new(producer.map_err(|error| creation(&settings, &error))?),
                settings,
                group: None,
                began: None,
                marked: false,
                sends: 0,
                position: 0,
                commits: 0,
            };
            self.producers.insert(id.clone(), handle);
        }
        let handle = self.producers.get_mut(&id).expect("it was put there");
        if id.is_none() {
            return Ok(Reply::Done);
        }
        handle.producer().poll(LOOK);
        match handle.producer().init_transactions(COMMAND_TIME) {
            Ok(()) => {
                handle.silent_since = Instant::now();
                handle.producer().client().context().clear_cluster_error();
                Ok(Reply::Done)
            }
            Err(error) => handle.reply_for(&error),
        }
    }
}

impl ProducerHandle {
    fn producer(&self) -> &BaseProducer<ClientEvents, NoCustomPartitioner> {
        self.outlet.producer()
    }

    fn address(&self) -> &str {
        address(&self.settings)
    }

    /// Converts the error of a transaction to a reply.
    fn reply_for(&self, error: &Client) -> Result<Reply, IoError> {
        if let Some((code, reason)) = self.producer().client().fatal_error() {
            return self.fatal(code, reason);
        }
        let Client::Transaction(wrong) = error else {
            // A timeout inside the library.
            return Err(self.timed_out(&error.to_string()));
        };
        let (code, reason) = (wrong.code(), wrong.string());
        if is_refusal(code) {
            return Err(error_for(self.address(), code, &refused_for_id(code, &self.id, &reason)));
        }
        if wrong.is_fatal() {
            return self.fatal(code, reason);
        }
        if wrong.is_retriable() {
            return Err(self.timed_out(&reason));
        }
        if is_permanent(code) {
            return Err(error_for(self.address(), code, &reason));
        }
        Ok(Reply::Lost(format!("{reason} ({code:?})")))
    }

    fn fatal(&self, code: Code, reason: String) -> Result<Reply, IoError> {
        match code {
            Code::Fenced | Code::ProducerFenced | Code::InvalidProducerEpoch => {
                Ok(Reply::Fenced(reason))
            }
            // Another producer would get the same error.
            code if is_refusal(code) => {
                Err(error_for(self.address(), code, &refused_for_id(code, &self.id, &reason)))
            }
            Code::InvalidTransactionTimeout => {
                let reason = format!(
                    "{reason}; set a lower `transaction.timeout.ms` for the sink, or raise \
                     `transaction.max.timeout.ms` of the brokers"
                );
                Err(error_for(self.address(), code, &reason))
            }
            code => Ok(Reply::Lost(format!("{reason} ({code:?})"))),
        }
    }

    /// The error for a command that was not done in time. If the cluster denies access, a retry
    /// cannot help.
    fn timed_out(&self, reason: &str) -> IoError {
        let reason = match self.producer().client().context().cluster_error() {
            Some((code, said)) if is_refusal(code) => {
                return error_for(self.address(), code, &said);
            }
            Some((_, said)) => format!("{reason}; {}", with_advice(self.address(), &said)),
            None => reason.to_owned(),
        };
        IoError { path: self.address().to_owned(), reason, kind: IoErrorKind::Unavailable }
    }

    fn group(&mut self) -> Result<&BaseConsumer<ClientEvents>, IoError> {
        if self.group.is_none() {
            self.group = Some(group(&self.settings, &self.id)?);
        }
        Ok(self.group.as_ref().expect("it was made above"))
    }

    fn read_mark(&mut self, topic: &str) -> Result<Reply, IoError> {
        if self.silent_since.elapsed() >= SILENCE_MAX {
            self.silent_since = Instant::now();
            self.group.take().into_iter().for_each(end);
        }
        self.group()?;
        let group = self.group.as_ref().expect("it was made above");
        read_mark(group, &self.settings, &self.id, topic)
    }

    fn begin(&mut self) -> Result<Option<Reply>, IoError> {
        if self.began.is_some() {
            return Ok(None);
        }
        // After a fatal error the next call might block for ever.
        if let Some((code, reason)) = self.producer().client().fatal_error() {
            return self.fatal(code, reason).map(Some);
        }
        if let Err(error) = self.producer().begin_transaction() {
            return self.reply_for(&error).map(Some);
        }
        self.began = Some(Instant::now());
        Ok(None)
    }

    fn send(
        &mut self,
        topic: &str,
        number: u32,
        transactional: bool,
        body: &[u8],
        deadline: Instant,
    ) -> Result<Reply, IoError> {
        if number < self.sends {
            return Ok(Reply::Done);
        }
        if number > self.sends {
            return Ok(Reply::Lost("output that belongs before it was not sent".to_owned()));
        }
        if transactional && let Some(reply) = self.begin()? {
            return Ok(reply);
        }
        let at = self.position;
        let damaged = |error: &dyn fmt::Display| {
            failed(format!("the output to send is damaged: {error}"), IoErrorKind::Damaged)
        };
        let mut records = Records::new(body, at).map_err(|error| damaged(&error))?;
        let mut count = 0_u32;
        loop {
            self.position = records.position();
            let record = records.take_next().map_err(|error| damaged(&error))?;
            let Some(record) = record else { break };
            count = count.wrapping_add(1);
            if count.is_multiple_of(SENDS_PER_POLL) {
                self.outlet.poll_deliveries();
            }
            if let Some(reply) = self.put(topic, &record, deadline)? {
                return Ok(reply);
            }
        }
        self.sends += 1;
        self.position = 0;
        self.outlet.poll_deliveries();
        Ok(Reply::Done)
    }

    /// Adds a record to the queue, and waits if the queue is full.
    fn put(
        &mut self,
        topic: &str,
        record: &Stored<'_>,
        deadline: Instant,
    ) -> Result<Option<Reply>, IoError> {
        loop {
            let Err(code) = self.outlet.put(topic, record) else { return Ok(None) };
            if code != Code::QueueFull {
                if let Some((code, reason)) = self.producer().client().fatal_error() {
                    return self.fatal(code, reason).map(Some);
                }
                // If the topic has refused an earlier record, the transaction takes no more.
                let earlier = self.take_cause().and_then(|(code, _)| refused(code));
                if let Some(reply) = earlier.or_else(|| refused(code)) {
                    return Ok(Some(reply));
                }
                if is_permanent(code) || is_refusal(code) {
                    let reason = format!("the topic `{topic}`: {code}");
                    return Err(error_for(self.address(), code, &reason));
                }
                return Ok(Some(Reply::Lost(code.to_string())));
            }
            if Instant::now() >= deadline {
                return Err(self.timed_out("the producer's queue is full"));
            }
            // The library's own wait is not used, because it polls continuously if the timeout is
            // below a millisecond.
            if !self.outlet.poll_deliveries() {
                thread::sleep(LOOK);
            }
        }
    }

    /// The error that has ended the open transaction, if there is one. The library reports it when
    /// it rejects a call, and it always rejects a second `begin`.
    fn ended_by(&self) -> Option<(Code, String)> {
        self.began?;
        match self.producer().begin_transaction() {
            Err(Client::Transaction(wrong)) if wrong.txn_requires_abort() => {
                Some((wrong.code(), wrong.string()))
            }
            _ => None,
        }
    }

    /// Why records were not delivered since the last call; `None` if there are no such records.
    ///
    /// Whatever has ended a transaction, all its records are then reported as undelivered. So the
    /// error of the transaction is the cause. Only this error has the broker's code if the topic
    /// refuses several records of a batch.
    fn take_cause(&self) -> Option<(Code, String)> {
        let undelivered = self.producer().client().context().take_undelivered()?;
        Some(self.ended_by().unwrap_or(undelivered))
    }

    /// Waits until the cluster has acknowledged all records.
    fn drain(&self, deadline: Instant) -> Result<Option<Reply>, IoError> {
        while self.producer().in_flight_count() > 0 {
            if Instant::now() >= deadline {
                if let Some((code, reason)) = self.ended_by() {
                    return self.undelivered(code, reason).map(Some);
                }
                return Err(self.timed_out(UNACKNOWLEDGED));
            }
            if !self.outlet.poll_deliveries() {
                self.outlet.flush_briefly();
            }
        }
        let Some((code, reason)) = self.take_cause() else { return Ok(None) };
        self.undelivered(code, reason).map(Some)
    }

    /// Converts a failed delivery to a reply.
    fn undelivered(&self, code: Code, reason: String) -> Result<Reply, IoError> {
        if let Some((code, reason)) = self.producer().client().fatal_error() {
            return self.fatal(code, reason);
        }
        if let Some(reply) = refused(code) {
            return Ok(reply);
        }
        if is_permanent(code) || is_refusal(code) {
            return Err(error_for(self.address(), code, &reason));
        }
        Ok(Reply::Lost(reason))
    }

    /// What is left of the open transaction's time. The library's calls at its end must not time
    /// out before that: their outcome would be unknown, or the whole transaction would be aborted.
    fn time_left(&self) -> Duration {
        self.transaction_time().saturating_sub(self.age()).max(COMMAND_TIME)
    }

    /// The time after which the brokers abort a transaction.
    fn transaction_time(&self) -> Duration {
        let set = self.settings.iter().find(|(name, _)| name == "transaction.timeout.ms");
        let set = set.and_then(|(_, value)| value.parse().ok()).map(Duration::from_millis);
        set.unwrap_or(TRANSACTION_TIME)
    }

    /// How long the transaction has been open.
    fn age(&self) -> Duration {
        self.began.map_or(Duration::ZERO, |began| began.elapsed())
    }

    /// Converts an error at the end of a transaction to a reply. If the client does not hear for
    /// long how the transaction has ended, the sink gives it up, and reads that from the mark.
    fn reply_at_end(&self, error: &Client) -> Result<Reply, IoError> {
        let is_over = self.age() >= self.transaction_time() * TRANSACTION_TIMES_MAX;
        match self.reply_for(error) {
            Err(error) if is_over && error.kind == IoErrorKind::Unavailable => {
                Ok(Reply::Lost(error.reason))
            }
            reply => reply,
        }
    }

    fn commit(
        &mut self,
        topic: &str,
        mark: Mark,
        number: u32,
        deadline: Instant,
    ) -> Result<Reply, IoError> {
        if number < self.commits {
            return Ok(Reply::Done);
        }
        if let Some(reply) = self.begin()? {
            return Ok(reply);
        }
        if let Some(reply) = self.drain(deadline)? {
            return Ok(reply);
        }
        if !self.marked {
            let mark = offset_of(mark, topic);
            let mark = mark.map_err(|error| client_error(self.address(), &error))?;
            let Some(group) = self.group()?.group_metadata() else {
                return Err(self.timed_out("the sink's consumer group is not ready"));
            };
            let (left, is_first) = (self.time_left(), self.commits == 0);
            match add_mark(self.outlet.shared(), mark, group, left, is_first) {
                Some(Ok(())) => self.marked = true,
                Some(Err(error)) => return self.reply_at_end(&error),
                None => {
                    let reason = "the brokers have not stored the number of the epoch in time";
                    return Ok(Reply::Lost(reason.to_owned()));
                }
            }
        }
        if let Err(error) = self.producer().commit_transaction(self.time_left()) {
            return self.reply_at_end(&error);
        }
        self.producer().client().context().clear_cluster_error();
        (self.began, self.marked, self.sends, self.position) = (None, false, 0, 0);
        self.commits += 1;
        Ok(Reply::Done)
    }

    fn flush(&mut self, deadline: Instant) -> Result<Reply, IoError> {
        if let Some(reply) = self.drain(deadline)? {
            return Ok(reply);
        }
        (self.sends, self.position) = (0, 0);
        Ok(Reply::Done)
    }
}

/// The reply if this error means that a topic refuses a record. It names the settings that can be
/// the reason.
fn refused(code: Code) -> Option<Reply> {
    let setting = refused_setting(code)?;
    Some(Reply::Refused(format!("{code} (see the topic's setting {setting})")))
}

fn is_denied(reply: &Result<Reply, IoError>) -> bool {
    reply.as_ref().is_err_and(|error| error.kind == IoErrorKind::Denied)
}

fn unknown() -> Reply {
    Reply::Lost("the producer no longer exists".to_owned())
}

pub(super) fn address(settings: &Values) -> &str {
    let brokers = settings.iter().find(|(name, _)| name == "bootstrap.servers");
    brokers.map_or(SERVICE, |(_, brokers)| brokers)
}

pub(super) fn config(settings: &Values) -> ClientConfig {
    let mut config = super::connection::client_config();
    for (name, value) in settings {
        config.set(name, value);
    }
    config
}

fn failed(reason: String, kind: IoErrorKind) -> IoError {
    IoError { path: SERVICE.to_owned(), reason, kind }
}

/// The error for a client that could not be created. It never contains the value of a secret
/// setting.
pub(super) fn creation(settings: &Values, error: &Client) -> IoError {
    let reason = match error {
        Client::ClientConfig(_, reason, name, _) => {
            format!("librdkafka refuses the setting `{name}`: {}", refused_value(name, reason))
        }
        other => {
            let reason = other.to_string();
            format!("{reason}{}", build_advice(&reason))
        }
    };
    IoError { path: address(settings).to_owned(), reason, kind: IoErrorKind::Other }
}

fn client_error(at: &str, error: &Client) -> IoError {
    let code = error.rdkafka_error_code().unwrap_or(Code::Unknown);
    error_for(at, code, &error.to_string())
}

pub(super) fn error_for(at: &str, code: Code, reason: &str) -> IoError {
    let kind = match code {
        code if is_refusal(code) => IoErrorKind::Denied,
        code if is_unknown(code) => IoErrorKind::NotFound,
        code if is_permanent(code) => IoErrorKind::Other,
        _ => IoErrorKind::Unavailable,
    };
    IoError { path: at.to_owned(), reason: reason.to_owned(), kind }
}

/// True if a retry would fail in the same way.
const fn is_permanent(code: Code) -> bool {
    is_unknown(code)
        || matches!(
            code,
            Code::MessageSizeTooLarge
                | Code::MessageBatchTooLarge
                | Code::InvalidRecord
                | Code::InvalidTopic
                | Code::InvalidTimestamp
                | Code::InvalidTransactionTimeout
                | Code::UnsupportedForMessageFormat
                | Code::UnsupportedVersion
                | Code::UnsupportedFeature
                | Code::PolicyViolation
                | Code::InvalidArgument
        )
}

#[cfg(test)]
mod tests;
