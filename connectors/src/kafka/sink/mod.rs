//! The Kafka sink: writes records to a topic, exactly once or, if the job asks for it, at least
//! once.

mod client;
mod command;
pub mod dead_letter;
mod mark;
mod output;
mod payload;
mod plain;
pub(crate) mod prerequisite;
mod segment;
mod state;
#[cfg(test)]
mod tests;
mod topic;
mod transactional;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use gear_core::api::Record;
use gear_core::api::driver::Driver;
use gear_core::api::sink::{
    Answered, Sink, SinkConnector, SinkContext, SinkTarget, SinkTask, Waiting,
};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::IoError;
use gear_core::id::{Epoch, Token};
use gear_core::protocol::message::{ObjectRef, Pending};
use gear_core::request::Service;

use client::{Client, Fill};
use plain::Plain;
use prerequisite::Prerequisite;
use state::SinkState;
use transactional::Transactional;

pub use client::BACKOFF_MAX;
pub use command::{Command, Reply, SERVICE, Session, Values, decode, encode};
pub use mark::{Mark, SinkProgress};
pub use payload::{Field, Payload};
pub use segment::{Outgoing, Records, Stored};
pub use topic::{Described, TopicSettings};

use super::settings::{ClientSettings, SettingError};
use crate::common::faults::{Faults, NoFaults};

/// Default size, in bytes, of a segment: the records that are stored, sent and fetched together.
pub const SEGMENT_BYTES: usize = crate::kit::sink::batches::SEGMENT_BYTES;
/// How many bytes of output a task keeps in memory by default, in addition to the copy in the
/// checkpoint store. This is about what a fast task writes in an epoch of one second, and a small
/// part of the memory of a process.
pub const MEMORY_BYTES_DEFAULT: usize = 64 * 1_024 * 1_024;
/// How long a batch in a transaction waits for more records; the commit sends it in any case.
/// Without the second setting, records without a key would go to the same partition for twice that
/// time.
const IN_TRANSACTIONS: [(&str, &str); 2] =
    [("linger.ms", "50"), ("sticky.partitioning.linger.ms", "10")];
/// librdkafka has two names for `linger.ms`.
const LINGER_ALIAS: &str = "queue.buffering.max.ms";
/// Defaults for the settings of a producer.
const DEFAULTS: [(&str, &str); 8] = [
    // Otherwise the check whether a topic exists creates it.
    ("allow.auto.create.topics", "false"),
    // By default librdkafka may notice only after 10 s that a broker is back.
    ("reconnect.backoff.ms", "50"),
    ("reconnect.backoff.max.ms", "500"),
    // The partitioner of Kafka's own clients.
    ("partitioner", "murmur2_random"),
    ("linger.ms", "5"),
    ("batch.num.messages", "10000"),
    ("batch.size", "1000000"),
    ("queue.buffering.max.messages", "1000000"),
];
/// Settings that the sink controls.
const OWN: [(&str, &str); 4] = [
    ("transactional.id", "the sink makes an id for each task and keeps it in the job's state"),
    ("enable.idempotence", "without it records could be duplicated or reordered"),
    ("acks", "a record that fewer brokers have could be lost"),
    ("enable.gapless.guarantee", "the sink itself sends again what was not delivered"),
];

/// Writes records to `topic`. `brokers` has the form `host:port,host:port`.
///
/// A pair becomes a key and a value, anything else a value. Text and bytes are written as they are,
/// numbers in decimal. A [`DeadLetter`](gear_core::api::DeadLetter) becomes its payload, with the
/// headers of [`dead_letter`]. Use [`sink_with`] to fill records in any other way.
pub fn sink<T: Payload>(brokers: impl Into<String>, topic: impl Into<String>) -> KafkaSink<T> {
    sink_with(brokers, topic, |view, record: &mut Outgoing| T::fill(view, record))
}

/// Writes each record to `topic` as JSON, without a key. [`KafkaSink::key`] sets one.
///
/// A record that cannot be written as JSON is quarantined.
///
/// ```
/// use gear_connectors::kafka;
/// use gear_core::api::Record;
///
/// #[derive(Clone, Debug, serde::Serialize, Record)]
/// struct Order {
///     id: u64,
///     customer: String,
/// }
///
/// let sink = kafka::json::<Order>("broker:9092", "orders").key(|order| order.customer.clone());
/// # let _ = sink;
/// ```
#[cfg(feature = "json")]
pub fn json<T: Record>(brokers: impl Into<String>, topic: impl Into<String>) -> KafkaSink<T>
where
    for<'a> T::View<'a>: serde::Serialize,
{
    sink_with(brokers, topic, |view, record: &mut Outgoing| {
        crate::formats::json::encode(view, record.value_buffer());
    })
}

/// Writes records to `topic`; a closure fills each of them.
pub fn sink_with<T: Record>(
    brokers: impl Into<String>,
    topic: impl Into<String>,
    fill: impl for<'a> Fn(T::View<'a>, &mut Outgoing) + Send + Sync + 'static,
) -> KafkaSink<T> {
    KafkaSink {
        settings: ClientSettings::new(brokers),
        topic: topic.into(),
        transactional: true,
        choices: Choices {
            unsure: Unsure::Stop,
            refused: WhenRefused::Stop,
            clamps: false,
            memory: MEMORY_BYTES_DEFAULT,
            segment: SEGMENT_BYTES,
        },
        fill: Arc::new(fill),
        prerequisite: None,
        faults: PhantomData,
    }
}

/// What to do if the job cannot know whether some output is already in the topic.
///
/// The brokers delete the offset of a group that has been idle for 7 days
/// (`offsets.retention.minutes`). A running sink writes its offset at least every six hours. If a
/// job was stopped for longer than 7 days while output was waiting, the sink cannot know whether
/// this output is in the topic. The same is true if another job has written the offset in the
/// meantime, or if the topic was deleted: the brokers then delete its offsets, too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Unsure {
    /// The job stops with an error.
    #[default]
    Stop,
    /// Writes the output; it may then be in the topic twice.
    Produce,
    /// Skips the output; it may then be missing.
    Skip,
}

/// What to do if the topic refuses a record of an epoch that has committed.
///
/// The sink quarantines a record that the topic's settings exclude when it is written. So this
/// happens only if the settings have changed since then, if the cluster does not show them, or if
/// the output has waited until it was older than the topic allows.
///
/// It also happens if the clocks of the job and of the brokers differ by more than 10 seconds. With
/// `.clamp_timestamps()` they may differ by 5 minutes, but at most by half of what the topic's
/// setting allows.
///
/// The sink reads these settings when it starts, and then every minute. They refuse:
///
/// - `max.message.bytes`: larger records.
/// - Its number of partitions: records for a partition that does not exist.
/// - `cleanup.policy` with `compact`: records without a key.
/// - `message.timestamp.after.max.ms`: records whose timestamp is further in the future. That is
///   since Kafka 4.0 by default more than an hour. The result of a window has the time at which the
///   window ends, so the first results of a daily window can be refused.
/// - `message.timestamp.before.max.ms`: records whose timestamp is further in the past.
///
/// To read them, the sink needs the operation `DescribeConfigs`. Without it, the sink says so in a
/// warning, quarantines only records above 1,000,000 bytes, and the job stops at a record that the
/// topic refuses. If the topic accepts larger records, set `message.max.bytes` of the sink.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WhenRefused {
    /// The job stops with an error that names the settings that can be the reason. Nothing is lost:
    /// the job writes the record after the setting is changed.
    #[default]
    Stop,
    /// Leaves out the records that the topic refuses, with a warning, and writes all others.
    LeaveOut,
}

/// Options of the sink.
#[derive(Clone, Copy, Debug)]
struct Choices {
    unsure: Unsure,
    refused: WhenRefused,
    clamps: bool,
    memory: usize,
    segment: usize,
}

/// A sink that writes records to a topic; made by [`sink`] and [`sink_with`].
///
/// By default the output of an epoch is written in a transaction after the epoch has committed, so
/// consumers that read only committed records see it once. If brokers are slow, or if a transaction
/// with much output fails, the output of an epoch may be spread over several transactions. Each
/// task has the transactional id `gear.<app>.<sink>.<task>.<start>`, where `start` says when the
/// job first started; the job's state has the id. With each transaction the task commits an offset
/// of the consumer group with the same name.
///
/// A restarted job continues under its id, and two jobs of one program do not disturb each other.
///
/// - **A start without state.** A sink with output also keeps an offset in the group
///   `gear.<app>.<sink>.written`. A job without state that finds it stops, unless it has
///   `--write-again`. Brokers delete it with the topic, and by default after 7 idle days.
/// - **Savepoints.** An app that starts from a savepoint gets ids of its own. If the app that made
///   the savepoint has not written the savepoint's last output yet, the new app waits for it for 10
///   s and then writes that output itself. If the topic has later output of the job, the app stops,
///   unless it has `--write-again`.
/// - **Switching to at-least-once.** A sink that gets `.at_least_once()` in a new version of the
///   job first writes, in transactions, the output that the previous version left pending. For that
///   it still needs the permissions for transactions.
/// - **Another cluster.** A job that has written to one cluster refuses to start with brokers of
///   another one. The addresses may change, with `JobMain::connection_option`.
/// - **Slow brokers.** Brokers abort a transaction after `transaction.timeout.ms` (60 s). If they
///   have not accepted an epoch's output after half of that time, the sink commits what they have
///   and continues in another transaction. The same happens after a transaction was lost. Each
///   record still appears once and in order.
/// - **Unresponsive brokers.** Output waits. The job continues to read until the output of a task
///   no longer fits into `memory_bytes`. A job that produces more than the brokers accept is
///   back-pressured to their rate.
///
/// If its topic is unknown, the job fails after 5 s at its start, and later after 30 s.
///
/// # Permissions
/// Brokers grant ids and groups by a prefix. The prefix can be as long as `gear.APP.SINK.`, with
/// the names of the job and of its sink. A rule for one whole id, such as `gear.app.sink.0`, does
/// not match: the ids end with the time of the first start. Only state that an earlier version of
/// Gear has written keeps such a short id. Brokers older than Kafka 2.8 also require
/// `IdempotentWrite` for the cluster from `.at_least_once()`.
pub struct KafkaSink<T: Record, F: Faults = NoFaults> {
    settings: ClientSettings,
    topic: String,
    transactional: bool,
    choices: Choices,
    fill: Arc<Fill<T>>,
    prerequisite: Option<Arc<dyn Service>>,
    faults: PhantomData<fn() -> F>,
}

impl<T: Record, F: Faults> KafkaSink<T, F> {
    /// Writes records as they arrive, without transactions. After a failure some records are in the
    /// topic twice, and consumers see records before their epoch has committed.
    #[must_use]
    pub const fn at_least_once(mut self) -> Self {
        self.transactional = false;
        self
    }

    /// Sets the key of each record to what `Display` shows of the value that `key` returns.
    #[must_use]
    pub fn key<K: fmt::Display>(
        mut self,
        key: impl for<'a> Fn(&T::View<'a>) -> K + Send + Sync + 'static,
    ) -> Self {
        /// Gives the closure its type.
        fn shared<T: Record>(
            fill: impl for<'a> Fn(T::View<'a>, &mut Outgoing) + Send + Sync + 'static,
        ) -> Arc<Fill<T>> {
            Arc::new(fill)
        }
        let fill = self.fill;
        self.fill = shared::<T>(move |view, record: &mut Outgoing| {
            let key = key(&view);
            fill(view, record);
            record.key_text(key);
        });
        self
    }

    /// Sets a setting of librdkafka, for example for TLS, SASL or compression.
    #[must_use]
    pub fn set(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.settings.set(name, value);
        self
    }

    /// What to do if the brokers have deleted the offset that says which epochs were written. By
    /// default they delete it when the job has been stopped for seven days.
    #[must_use]
    pub const fn when_unsure(mut self, unsure: Unsure) -> Self {
        self.choices.unsure = unsure;
        self
    }

    /// What to do if the topic refuses a record of an epoch that has committed.
    #[must_use]
    pub const fn when_refused(mut self, refused: WhenRefused) -> Self {
        self.choices.refused = refused;
        self
    }

    /// Gives a record whose time the topic refuses the closest time that it accepts. Without this,
    /// such a record is quarantined. Since Kafka 4.0, topics refuse times that are more than an
    /// hour ahead, and the result of a window has the time at which the window ends. The clock of
    /// this machine may differ from those of the brokers by five minutes.
    ///
    /// A record can also become too old while it waits for the brokers. With this, it gets a later
    /// time then, too. Without this, [`Self::when_refused`] decides.
    #[must_use]
    pub const fn clamp_timestamps(mut self) -> Self {
        self.choices.clamps = true;
        self
    }

    /// How many bytes of output a task keeps in memory. Up to three more segments may be on their
    /// way to the checkpoint store. Output that does not fit is kept only in the checkpoint store.
    /// The task keeps less if its share of `--memory` is smaller.
    ///
    /// While the output of a committed epoch is being sent, a task accepts records as long as all
    /// waiting output fits into this limit. Above the limit it accepts half as much as it has sent,
    /// so the job slows down to the speed of the brokers.
    ///
    /// The default is 64 MiB.
    #[must_use]
    pub const fn memory_bytes(mut self, bytes: usize) -> Self {
        self.choices.memory = bytes;
        self
    }

    /// Size of a segment in bytes: the output that is one object in the checkpoint store, and that
    /// is sent as a unit. With little `--memory` it is smaller.
    ///
    /// The default is 4 MiB less 64 KiB.
    #[must_use]
    pub const fn segment_bytes(mut self, bytes: usize) -> Self {
        self.choices.segment = bytes;
        self
    }

    /// All librdkafka settings that a producer of this sink uses, except for the transactional id
    /// and the settings that depend on the topic: the largest batch, and the size of the queue.
    ///
    /// # Errors
    /// If the job sets a setting that the sink controls.
    pub fn settings(&self) -> Result<ClientSettings, SettingError> {
        self.check()?;
        Ok(self.with_defaults(self.transactional))
    }

    /// Takes records only after this service has answered: see [`Prerequisite`].
    #[must_use]
    #[doc(hidden)]
    pub fn after(self, service: Arc<dyn Service>) -> Self {
        Self { prerequisite: Some(service), ..self }
    }

    /// A writer with transactions, which `next` replaces as soon as none is needed any more.
    fn writer(&self, task: &SinkTask, next: Option<Plain<T>>) -> KafkaWriter<T, F> {
        let writer = Transactional::new(self.client(true), self.choices, task);
        let (refused, prerequisite) =
            (self.check().err(), self.prerequisite.clone().map(Prerequisite::new));
        KafkaWriter { writer: Writer::Transactional(writer), next, refused, prerequisite }
    }

    /// The writer without transactions.
    fn plain(&self, task: &SinkTask, at_most_once: bool) -> KafkaWriter<T, F> {
        let plain = Plain::new(self.client(false), task.attempt, at_most_once);
        self.writer(task, Some(plain))
    }

    fn client(&self, transactional: bool) -> Client<T> {
        let (settings, fill) = (self.with_defaults(transactional), Arc::clone(&self.fill));
        let mut client = Client::new(settings, self.topic.clone(), fill);
        client.clamps = self.choices.clamps;
        client
    }

    fn with_defaults(&self, transactional: bool) -> ClientSettings {
        let mut all = self.settings.clone();
        let is_set = all.get(LINGER_ALIAS).is_some();
        let transactional = transactional.then_some(IN_TRANSACTIONS).into_iter().flatten();
        for (name, value) in transactional.chain(DEFAULTS) {
            if name != "linger.ms" || !is_set {
                all.set_default(name, value);
            }
        }
        all
    }

    /// The same sink with other seeded bugs, for a simulator.
    #[must_use]
    pub fn with_faults<G: Faults>(self) -> KafkaSink<T, G> {
        KafkaSink {
            settings: self.settings,
            topic: self.topic,
            transactional: self.transactional,
            choices: self.choices,
            fill: self.fill,
            prerequisite: self.prerequisite,
            faults: PhantomData,
        }
    }

    fn check(&self) -> Result<(), SettingError> {
        self.settings.refuse(&OWN)
    }
}

impl<T: Record, F: Faults> fmt::Debug for KafkaSink<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KafkaSink")
            .field("settings", &self.settings)
            .field("topic", &self.topic)
            .field("transactional", &self.transactional)
            .finish_non_exhaustive()
    }
}

impl<T: Record, F: Faults> SinkConnector for KafkaSink<T, F> {
    type Sink = KafkaWriter<T, F>;

    fn kind(&self) -> Option<&'static str> {
        Some("kafka")
    }

    fn driver(&self) -> Option<Arc<dyn Driver>> {
        let [_, producers] = super::drivers();
        producers
    }

    fn sink(&self, task: &SinkTask) -> KafkaWriter<T, F> {
        if self.transactional { self.writer(task, None) } else { self.plain(task, false) }
    }

    fn sink_at_most_once(&self, task: &SinkTask) -> KafkaWriter<T, F> {
        self.plain(task, true)
    }

    fn transactional(&self) -> bool {
        self.transactional
    }

    #[cfg(feature = "kafka")]
    fn check_start_over(&self, task: &SinkTask) -> Result<(), String> {
        let (note, settings) = (transactional::OutputNote::of(task), self.client(true).values());
        let has_note = || super::driver::has_offset(&settings, &note.group, &self.topic);
        match self.transactional && has_note().map_err(|error| error.to_string())? {
            true => Err(note.refusal(&self.topic)),
            false => Ok(()),
        }
    }

    fn target(&self) -> Option<SinkTarget> {
        let address = || format!("the topic `{}` on {}", self.topic, self.settings.brokers());
        self.transactional.then(|| SinkTarget::Server(address()))
    }

    /// The new app writes output that the other one has left, but never takes over its ids. Their
    /// marks tell it whether the topic has later output.
    fn inherit(&self, state: &[u8], visible: bool) -> Result<Option<Vec<u8>>, String> {
        let state = SinkState::for_another_app(state)?;
        if visible { SinkState::without_output(&state).map(Some) } else { Ok(Some(state)) }
    }

    /// Brokers forget the marks of idle groups. So the sink must not need the mark to know that the
    /// output is there.
    fn forget_visible(&self, state: &[u8]) -> Result<Vec<u8>, String> {
        SinkState::without_output(state)
    }
}

/// Writes the records of one task.
pub struct KafkaWriter<T: Record, F: Faults = NoFaults> {
    writer: Writer<T, F>,
    /// The writer without transactions, until it takes over. Before that, the other one writes what
    /// an earlier version of the job has left, which wrote in transactions.
    next: Option<Plain<T>>,
    /// The job sets a setting that the sink controls; opening the sink reports it.
    refused: Option<SettingError>,
    /// Until it has its answer.
    prerequisite: Option<Prerequisite>,
}

enum Writer<T: Record, F: Faults> {
    Transactional(Transactional<T, F>),
    Plain(Plain<T>),
}

impl<T: Record, F: Faults> KafkaWriter<T, F> {
    /// Nothing is left that has to be written in transactions.
    fn take_over(&mut self, cx: &mut SinkContext<'_>) {
        if let Some(mut next) = self.next.take() {
            next.open(cx);
            self.writer = Writer::Plain(next);
        }
    }
}

impl<T: Record, F: Faults> fmt::Debug for KafkaWriter<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KafkaWriter").field("waiting", &self.waiting()).finish_non_exhaustive()
    }
}

impl<T: Record, F: Faults> Sink for KafkaWriter<T, F> {
    type In = T;

    fn open(&mut self, pending: &[Pending], cx: &mut SinkContext<'_>) -> Result<(), String> {
        if let Some(error) = &self.refused {
            return Err(error.to_string());
        }
        self.prerequisite.iter_mut().for_each(|it| it.ask(cx));
        if self.next.is_some() && !SinkState::have_output(pending)? {
            self.take_over(cx);
        }
        match &mut self.writer {
            Writer::Transactional(writer) => writer.open(pending, cx),
            Writer::Plain(_) => Ok(()),
        }
    }

    fn is_open(&self) -> bool {
        match &self.writer {
            _ if self.prerequisite.is_some() => false,
            Writer::Transactional(writer) => writer.is_open() && self.next.is_none(),
            Writer::Plain(writer) => writer.is_open(),
        }
    }

    fn has_room(&self) -> bool {
        match &self.writer {
            Writer::Transactional(writer) => writer.has_room(),
            Writer::Plain(writer) => writer.has_room(),
        }
    }

    #[inline]
    fn write(
        &mut self,
        meta: Meta,
        view: T::View<'_>,
        cx: &mut SinkContext<'_>,
    ) -> Result<(), String> {
        match &mut self.writer {
            Writer::Transactional(writer) => writer.write(meta, view, cx),
            Writer::Plain(writer) => writer.write(meta, view, cx),
        }
        Ok(())
    }

    fn idle(&mut self, cx: &mut SinkContext<'_>) {
        if let Writer::Plain(writer) = &mut self.writer {
            writer.idle(cx);
        }
    }

    fn prepare(
        &mut self,
        epoch: Epoch,
        _: bool,
        cx: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String> {
        match &mut self.writer {
            Writer::Transactional(writer) => writer.prepare(epoch, cx),
            Writer::Plain(writer) => {
                writer.prepare(cx);
                Ok(Vec::new())
            }
        }
    }

    fn objects(&self) -> Vec<ObjectRef> {
        match &self.writer {
            Writer::Transactional(writer) => writer.objects(),
            Writer::Plain(_) => Vec::new(),
        }
    }

    fn answered(
        &mut self,
        token: Token,
        result: Result<Vec<u8>, IoError>,
        cx: &mut SinkContext<'_>,
    ) -> Result<Answered, String> {
        if let Some(prerequisite) = self.prerequisite.as_mut().filter(|it| it.has_asked(token)) {
            let answered = prerequisite.answered(result, cx)?;
            self.prerequisite.take_if(|_| answered == Answered::Done);
            return Ok(answered);
        }
        match &mut self.writer {
            Writer::Transactional(writer) => {
                let answered = writer.answered(token, result, cx)?;
                if writer.is_open() {
                    self.take_over(cx);
                }
                Ok(answered)
            }
            Writer::Plain(writer) => writer.answered(token, result, cx),
        }
    }

    fn waiting(&self) -> Waiting {
        match &self.writer {
            Writer::Transactional(writer) => writer.waiting(),
            Writer::Plain(writer) => writer.waiting(),
        }
    }

    fn commit(&mut self, epoch: Epoch, cx: &mut SinkContext<'_>) -> Result<(), String> {
        if let Writer::Transactional(writer) = &mut self.writer {
            writer.commit(epoch, cx);
        }
        Ok(())
    }
}
