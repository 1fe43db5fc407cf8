//! Consumers based on librdkafka. Each has its own thread, which makes all blocking calls.

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::ops::ControlFlow;
use std::sync::mpsc::{
    Receiver, RecvTimeoutError, Sender, SyncSender, TryRecvError, TrySendError, channel,
    sync_channel,
};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer as _;
use rdkafka::error::{KafkaError as Client, RDKafkaErrorCode as Code};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use super::connection::{
    ALONE_MAX, ConsumerEvents, POLL, RdConsumer, addresses, client, count, count_in_time, end,
    knows_a_broker, refuses, with_brokers,
};
use super::ends::{Ends, EndsWatch};
use super::errors::{Errors, is_unknown};
use super::fetched::{Fetched, Fetcher};
use super::numbers::PartitionNumbers;
use super::offsets::{explain, look_up};
use super::pauses::Pauses;
use crate::kafka::error::KafkaError;
use crate::kafka::port::{
    Batch, Consumer, Consumers, Event, Fetch, NO_TIMESTAMP, Request, TopicPartition,
};
use crate::kafka::record::{Header, Headers};
use crate::kafka::settings::ClientSettings;

/// A batch is handed over at this size: large enough to amortise the hand-over, and small enough
/// for the second-level cache.
const BATCH_BYTES: usize = 256 * 1_024;
/// A batch is handed over when it has this many records.
const BATCH_RECORDS: usize = 4_096;
/// A returned batch is reused only up to this size, so that a very large record does not keep its
/// memory.
const SPENT_BYTES_MAX: usize = 4 * BATCH_BYTES;
/// How many batches may wait for the task: 2 MiB, or 8 of the largest records. After that the
/// thread waits, and librdkafka stops fetching when its own queue is full.
const QUEUE_BATCHES: usize = 8;
/// How often the thread reports how far it has read while there are no more records. Markers at
/// the ends of transactions count too, so this is later than the last record.
const REPORT_EVERY: Duration = Duration::from_millis(50);
/// How long a thread without partitions waits for a request before it takes the library's reports.
const REQUEST_WAIT: Duration = Duration::from_millis(100);
/// Pause before the thread looks again whether the task has room for an event: the first and the
/// longest.
const FULL: (Duration, Duration) = (Duration::from_micros(100), Duration::from_millis(100));
/// How long an error of a connection counts. The library repeats it every 30 s as long as it lasts.
const BROKEN_MAX: Duration = Duration::from_secs(60);

/// Creates consumers based on librdkafka.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RdConsumers;

impl Consumers for RdConsumers {
    fn partitions(
        &mut self,
        settings: &ClientSettings,
        topics: &[String],
    ) -> Result<Vec<u32>, KafkaError> {
        let client = client(settings)?;
        let began = Instant::now();
        let mut counts = Vec::new();
        for topic in topics {
            counts.push(count_in_time(&client, settings, topic, began)?);
        }
        end(Fetcher::new(client));
        Ok(counts)
    }

    fn consumer(&mut self, settings: &ClientSettings) -> Result<Box<dyn Consumer>, KafkaError> {
        let client = client(settings)?;
        let (requests, asked) = channel();
        let (sender, events) = sync_channel(QUEUE_BATCHES);
        let (give, spent) = channel();
        let cluster = Arc::new(OnceLock::new());
        let later_ends = Ends::default();
        let reader = Reader {
            fetcher: Fetcher::new(client),
            settings: settings.clone(),
            round: 0,
            ends: false,
            numbers: PartitionNumbers::default(),
            batch: Batch::default(),
            reached: BTreeMap::new(),
            reported: BTreeMap::new(),
            report_at: Instant::now(),
            failed_at: BTreeMap::new(),
            pauses: Pauses::default(),
            errors: Vec::new(),
            broken: None,
            alone_since: None,
            addresses: Vec::new(),
            cluster: Arc::clone(&cluster),
            watch: EndsWatch::new(later_ends.clone()),
            spent,
        };
        let thread = thread::Builder::new().name("gear-kafka-read".to_owned());
        let spawned = thread.spawn(move || {
            let mut reader = reader;
            reader.run(&asked, &sender);
        });
        let failed = |error: std::io::Error| {
            Errors { settings }.failed("cannot start a thread", error.to_string())
        };
        spawned.map_err(failed)?;
        let settings = settings.clone();
        Ok(Box::new(Handle { requests, events, give, settings, cluster, later_ends }))
    }
}

/// What the task tells the thread.
enum Command {
    Ask(Request),
    Pause { round: u64, numbers: Vec<u32> },
}

/// The side of a consumer that the task uses.
struct Handle {
    requests: Sender<Command>,
    events: Receiver<Event>,
    give: Sender<Batch>,
    settings: ClientSettings,
    cluster: Arc<OnceLock<String>>,
    later_ends: Ends,
}

// Sending fails only if the thread has ended, and the next poll reports that.
impl Consumer for Handle {
    fn ask(&mut self, request: Request) {
        let _ = self.requests.send(Command::Ask(request));
    }

    fn pause(&mut self, round: u64, numbers: &[u32]) {
        let _ = self.requests.send(Command::Pause { round, numbers: numbers.to_vec() });
    }

    fn poll(&mut self) -> Option<Event> {
        match self.events.try_recv() {
            Ok(event) => Some(event),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => {
                let errors = Errors { settings: &self.settings };
                let reason = "its thread has ended; this is a defect of Gear: please report it";
                Some(Event::Failed(errors.failed("the consumer failed", reason.to_owned())))
            }
        }
    }

    fn give_back(&mut self, batch: Batch) {
        let _ = self.give.send(batch);
    }

    fn cluster_id(&mut self) -> Option<String> {
        self.cluster.get().cloned()
    }

    fn later_ends(&self) -> Vec<(u32, u64)> {
        self.later_ends.lock().iter().map(|(number, end)| (*number, *end)).collect()
    }
}

/// The state of the thread.
struct Reader {
    fetcher: Fetcher<ConsumerEvents>,
    settings: ClientSettings,
    round: u64,
    ends: bool,
    numbers: PartitionNumbers,
    batch: Batch,
    /// Ends of partitions, by their numbers. They are reported after the records before them.
    reached: BTreeMap<u32, u64>,
    /// How far the task knows each partition to be read, and when that is reported next.
    reported: BTreeMap<u32, u64>,
    report_at: Instant,
    /// The offset at which the library last gave an error instead of a record, by the partition's
    /// number. It then counts the record at this offset as given, although that comes later.
    failed_at: BTreeMap<u32, u64>,
    pauses: Pauses,
    /// Errors that the task does not know yet: the code, whether it is fatal, and the text.
    errors: Vec<(Code, bool, String)>,
    /// When a connection to a broker has last failed, and what the library said.
    broken: Option<(Instant, String)>,
    /// Since when the client has known no broker.
    alone_since: Option<Instant>,
    /// Where it has last found brokers.
    addresses: Vec<String>,
    /// The id of the cluster, once it is known.
    cluster: Arc<OnceLock<String>>,
    watch: EndsWatch,
    spent: Receiver<Batch>,
}

/// The task does not use the consumer any more.
struct TaskGone;

/// Sends an event. While there is no room for it, this calls `listen` after longer and longer
/// pauses. They are never longer than the wait before them, so a busy task has events left.
fn give(
    mut event: Event,
    events: &SyncSender<Event>,
    mut listen: impl FnMut(),
) -> Result<(), TaskGone> {
    let mut pause = FULL.0;
    loop {
        event = match events.try_send(event) {
            Ok(()) => return Ok(()),
            Err(TrySendError::Disconnected(_)) => return Err(TaskGone),
            Err(TrySendError::Full(event)) => event,
        };
        thread::sleep(pause);
        pause = (2 * pause).min(FULL.1);
        listen();
    }
}

impl Reader {
    /// Reads until the task drops the consumer.
    fn run(&mut self, requests: &Receiver<Command>, events: &SyncSender<Event>) {
        loop {
            // A client that has fetched nothing yet has only requests to wait for.
            let patience = if self.round == 0 { REQUEST_WAIT } else { Duration::ZERO };
            let going_on = match requests.recv_timeout(patience) {
                Ok(Command::Ask(request)) => self.answer(request, events),
                Ok(Command::Pause { round, numbers }) => {
                    if round == self.round {
                        self.pauses.want(numbers);
                    }
                    Ok(())
                }
                Err(RecvTimeoutError::Timeout) => self.read(events),
                Err(RecvTimeoutError::Disconnected) => Err(TaskGone),
            };
            if going_on.is_err() {
                return;
            }
        }
    }

    fn client(&self) -> &RdConsumer {
        self.fetcher.client()
    }

    fn answer(&mut self, request: Request, events: &SyncSender<Event>) -> Result<(), TaskGone> {
        let event = match request {
            Request::Topics(topics) => {
                let began = Instant::now();
                let count = |it: &String| count(self.client(), &self.settings, it, began);
                Event::Topics(topics.iter().map(count).collect())
            }
            Request::Offsets(requests) => {
                let mut found = look_up(self.client(), &self.settings, &requests);
                self.learn_cluster();
                self.listen();
                if let Some((at, said)) = &self.broken
                    && at.elapsed() < BROKEN_MAX
                {
                    explain(&self.settings, &mut found, said);
                }
                Event::Offsets(found)
            }
            Request::Fetch { round, from, ends } => match self.fetch(round, &from, ends) {
                Ok(()) => return Ok(()),
                Err(error) => Event::Failed(error),
            },
            Request::Stop { round, number } => {
                self.stop(round, number);
                return Ok(());
            }
        };
        self.give(event, events)
    }

    /// Learns the id of the cluster. A client that has got any answer knows it already.
    fn learn_cluster(&self) {
        if self.cluster.get().is_none()
            && let Some(id) = self.client().client().fetch_cluster_id(Duration::ZERO)
        {
            // Only this thread sets it.
            let _ = self.cluster.set(id);
        }
    }

    /// Starts to read partitions. Each request after the first gets a new client, so that no record
    /// fetched for an earlier request can appear.
    fn fetch(&mut self, round: u64, from: &[Fetch], ends: bool) -> Result<(), KafkaError> {
        if self.round > 0 {
            let settings = with_brokers(&self.settings, &self.addresses);
            let fetcher = Fetcher::new(client(&settings)?);
            end(std::mem::replace(&mut self.fetcher, fetcher));
        }
        (self.round, self.ends) = (round, ends);
        self.numbers = PartitionNumbers::new(from);
        self.reached.clear();
        self.reported.clear();
        self.failed_at.clear();
        self.pauses = Pauses::default();
        self.errors.clear();
        self.watch.ends.lock().clear();
        self.batch.clear(round);
        let named = from.iter().map(|Fetch { partition: it, .. }| it);
        let named = named.map(|it| (it.topic.as_str(), it.partition as i32));
        let forwarded = self.fetcher.forward(named);
        forwarded.map_err(|topic| Errors { settings: &self.settings }.unknown_topic(topic))?;
        let assign = || -> Result<(), Client> {
            let mut list = TopicPartitionList::with_capacity(from.len());
            for Fetch { partition: TopicPartition { topic, partition }, offset, .. } in from {
                let offset = Offset::Offset(i64::try_from(*offset).unwrap_or(i64::MAX));
                list.add_partition(topic, *partition as i32).set_offset(offset)?;
            }
            self.client().assign(&list)
        };
        let failed = |error: Client| {
            let errors = Errors { settings: &self.settings };
            errors.failed("cannot assign the partitions", error.to_string())
        };
        assign().map_err(failed)
    }

    fn stop(&mut self, round: u64, number: u32) {
        if round != self.round {
            return;
        }
        let Some(TopicPartition { topic, partition }) = self.numbers.remove(number) else { return };
        let mut list = TopicPartitionList::new();
        list.add_partition(&topic, partition as i32);
        // If this fails, the records still arrive but have no number, so they are skipped.
        let _ = self.client().pause(&list);
    }

    /// Reads one batch, or less if there are not enough records.
    fn read(&mut self, events: &SyncSender<Event>) -> Result<(), TaskGone> {
        let Self { fetcher, numbers, batch, failed_at, pauses, .. } = self;
        if pauses.is_due()
            && !fetcher.has_error_ahead()
            && pauses.apply(fetcher.client(), numbers, failed_at).is_err()
        {
            // It is not known which partitions are paused, so the task fetches all of them again.
            return self.give(Event::OutOfRange { round: self.round }, events);
        }
        let mut failure = None;
        let all = fetcher.take(POLL, |fetched| {
            if let Some((code, said)) = fetched.error() {
                let number = numbers.get(fetched);
                failed_at.extend(number.zip(u64::try_from(fetched.offset()).ok()));
                failure = Some((code, said, place(fetched)));
                return ControlFlow::Break(());
            }
            if let Some(number) = numbers.get(fetched) {
                push(batch, number, fetched);
            }
            let full = batch.bytes() >= BATCH_BYTES || batch.entries().len() >= BATCH_RECORDS;
            if full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        // The library logs the id of a topic before it gives the first record.
        self.listen();
        if self.round > 0 {
            self.batch.set_topic_ids(self.client().context().topic_ids());
        }
        self.watch.refresh(&self.fetcher, &self.numbers, false);
        self.hand_over(events)?;
        self.report_errors(events)?;
        if let Some((code, said, place)) = failure {
            if is_unreadable(code) {
                return self.unreadable(&place, &said, events);
            }
            return self.failed(code, false, &said, events);
        }
        if all {
            self.look_how_far();
            self.report_reached(events)?;
        }
        self.report_ends(events)
    }

    /// Takes everything that the library reports apart from records; it comes from another queue.
    fn listen(&mut self) {
        let Self { fetcher, errors, broken, .. } = self;
        let (client, context) = (fetcher.client(), fetcher.client().context());
        loop {
            let calls = context.calls();
            match client.poll(Duration::ZERO) {
                Some(Err(error)) => {
                    let fatal = matches!(error, Client::MessageConsumptionFatal(_));
                    let (code, said) = (context.code(&error), context.said());
                    if matches!(code, Code::BrokerTransportFailure | Code::Resolve) {
                        *broken = Some((Instant::now(), said.clone()));
                    }
                    // One of each kind is enough, however long the task takes no events.
                    if errors.iter().all(|(known, ..)| *known != code) {
                        errors.push((code, fatal, said));
                    }
                }
                Some(Ok(_)) => unreachable!("a partition was assigned that is not forwarded"),
                None if calls == context.calls() => return,
                None => {}
            }
        }
    }

    fn report_errors(&mut self, events: &SyncSender<Event>) -> Result<(), TaskGone> {
        for (code, fatal, said) in std::mem::take(&mut self.errors) {
            self.failed(code, fatal, &said, events)?;
        }
        Ok(())
    }

    /// Gives the task an event. While it takes none, the library goes on to write reports, which
    /// would fill the memory of a job whose output is blocked for hours.
    fn give(&mut self, event: Event, events: &SyncSender<Event>) -> Result<(), TaskGone> {
        give(event, events, || {
            self.listen();
            self.watch.refresh(&self.fetcher, &self.numbers, true);
        })
    }

    fn hand_over(&mut self, events: &SyncSender<Event>) -> Result<(), TaskGone> {
        if self.batch.entries().is_empty() && self.batch.topic_ids().is_empty() {
            return Ok(());
        }
        let spent = self.spent.try_recv().ok().filter(|it| it.capacity() <= SPENT_BYTES_MAX);
        let mut next = spent.unwrap_or_default();
        next.clear(self.round);
        let batch = std::mem::replace(&mut self.batch, next);
        self.give(Event::Batch(batch), events)
    }

    /// Notes how far the library has passed on each partition. Call it when there are no more
    /// records.
    fn look_how_far(&mut self) {
        let now = Instant::now();
        if now < self.report_at {
            return;
        }
        self.report_at = now + REPORT_EVERY;
        // Without an answer now, there is one next time.
        let Ok(passed) = self.client().position() else { return };
        for element in passed.elements() {
            let Offset::Offset(offset) = element.offset() else { continue };
            let numbers = self.numbers.all.get(element.topic());
            let number = numbers.and_then(|numbers| numbers.get(&element.partition()));
            let (Some(number), Ok(offset)) = (number, u64::try_from(offset)) else { continue };
            if self.failed_at.get(number).is_some_and(|failed| failed + 1 == offset) {
                continue;
            }
            if self.reported.insert(*number, offset) != Some(offset) {
                let reached = self.reached.entry(*number).or_default();
                *reached = offset.max(*reached);
            }
        }
        // With thousands of partitions, this takes milliseconds.
        self.report_at = self.report_at.max(Instant::now() + 10 * now.elapsed());
    }

    fn report_reached(&mut self, events: &SyncSender<Event>) -> Result<(), TaskGone> {
        for (number, offset) in std::mem::take(&mut self.reached) {
            let given = self.reported.get(&number).copied();
            let Some(offset) = self.pauses.reached(number, offset, given) else { continue };
            self.give(Event::Reached { round: self.round, number, offset }, events)?;
        }
        if self.pauses.take_stuck() {
            self.give(Event::OutOfRange { round: self.round }, events)?;
        }
        Ok(())
    }

    /// Reports where partitions end, if librdkafka has just sent statistics.
    fn report_ends(&mut self, events: &SyncSender<Event>) -> Result<(), TaskGone> {
        let Some(statistics) = self.client().context().statistics() else { return Ok(()) };
        if knows_a_broker(&statistics) {
            (self.alone_since, self.addresses) = (None, addresses(&statistics));
        } else {
            let alone = self.alone_since.get_or_insert_with(Instant::now).elapsed();
            if alone >= ALONE_MAX {
                let reason = "the client has lost their addresses".to_owned();
                let errors = Errors { settings: &self.settings };
                let error = errors.unreachable(alone.as_secs(), reason);
                return self.give(Event::Failed(error), events);
            }
        }
        let mut ends = Vec::new();
        for (topic, of) in &statistics.topics {
            let Some(numbers) = self.numbers.all.get(topic) else { continue };
            for (partition, of) in &of.partitions {
                let Some(number) = numbers.get(partition) else { continue };
                if let Ok(end) = u64::try_from(of.hi_offset) {
                    ends.push((*number, end));
                }
                if self.ends
                    && let Ok(offset) = u64::try_from(of.eof_offset)
                {
                    let reached = self.reached.entry(*number).or_default();
                    *reached = offset.max(*reached);
                }
            }
        }
        let event = Event::Ends { round: self.round, ends };
        self.give(event, events)
    }

    /// Ends the task at a batch that cannot be read: to pass it would lose its records.
    fn unreadable(
        &mut self,
        place: &str,
        said: &str,
        events: &SyncSender<Event>,
    ) -> Result<(), TaskGone> {
        let reason = format!(
            "{said}. Nothing after it has been read. If another broker has an undamaged copy, make \
             it the partition's leader and start the job again"
        );
        let error = Errors { settings: &self.settings }.failed(place, reason);
        self.give(Event::Failed(error), events)
    }

    fn failed(
        &mut self,
        code: Code,
        fatal: bool,
        said: &str,
        events: &SyncSender<Event>,
    ) -> Result<(), TaskGone> {
        let round = self.round;
        let errors = Errors { settings: &self.settings };
        let event = match code {
            // A truncated log is also examined again.
            Code::AutoOffsetReset
            | Code::OffsetOutOfRange
            | Code::NoOffset
            | Code::LogTruncation => Event::OutOfRange { round },
            code if is_unknown(code) => Event::OutOfRange { round },
            code if refuses(code) || fatal => {
                Event::Failed(errors.of(code, "the topics of this source", 0, said))
            }
            // This is one of several brokers. For the last one, librdkafka sends another error as
            // well.
            Code::BrokerTransportFailure | Code::Resolve => return Ok(()),
            Code::GroupAuthorizationFailed => return Ok(()),
            code => Event::Trouble(errors.of(code, "reading failed", 0, said)),
        };
        self.give(event, events)
    }
}

/// True if a batch of records is damaged, or compressed in a way that the library does not know.
const fn is_unreadable(code: Code) -> bool {
    matches!(code, Code::BadMessage | Code::BadCompression | Code::NotImplemented)
}

/// The place of a batch, for the user.
fn place(fetched: Fetched<'_>) -> String {
    let (topic, partition) = (fetched.topic().to_string_lossy(), fetched.partition());
    format!("partition {partition} of `{topic}` cannot be read at offset {}", fetched.offset())
}

#[inline]
fn push(batch: &mut Batch, number: u32, fetched: Fetched<'_>) {
    let timestamp = fetched.timestamp().unwrap_or(NO_TIMESTAMP);
    let (offset, key, value) = (fetched.offset() as u64, fetched.key(), fetched.value());
    batch.append(number, offset, timestamp, key, value, |out| {
        let mut is_text = true;
        fetched.headers(|name: &CStr, value| match name.to_str() {
            Ok(name) => Headers::put(Header { name, value }, out),
            // A producer can send any bytes as a name.
            Err(_) => is_text = false,
        });
        is_text
    });
}

#[cfg(test)]
pub(super) mod tests {
    use rdkafka::config::ClientConfig;
    use rdkafka::mocking::MockCluster;
    use rdkafka::producer::{BaseProducer, BaseRecord, DefaultProducerContext, Producer as _};
    use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};

    use super::*;

    /// The timeout of all waits, on the slowest machine.
    pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

    /// A cluster with a topic that has this many records with this value.
    pub(crate) fn cluster(
        records: u64,
        value: &str,
    ) -> MockCluster<'static, DefaultProducerContext> {
        let cluster = MockCluster::new(1).unwrap();
        cluster.create_topic("t", 1, 1).unwrap();
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", cluster.bootstrap_servers());
        let producer: BaseProducer = config.create().unwrap();
        for _ in 0..records {
            let sent = producer.send(BaseRecord::<(), str>::to("t").payload(value));
            sent.map_err(|(error, _)| error).unwrap();
        }
        producer.flush(PATIENCE).unwrap();
        cluster
    }

    /// A consumer that reads the topic of this cluster.
    pub(crate) fn consumer(cluster: &MockCluster<'_, DefaultProducerContext>) -> Box<dyn Consumer> {
        let source = crate::kafka::source(cluster.bootstrap_servers(), ["t"]);
        let mut consumer = RdConsumers.consumer(&source.settings().unwrap()).unwrap();
        let partition = TopicPartition { topic: "t".to_owned(), partition: 0 };
        let from = vec![Fetch { number: 0, partition, offset: 0 }];
        consumer.ask(Request::Fetch { round: 1, from, ends: true });
        consumer
    }

    #[test]
    fn a_record_in_whose_place_an_error_came_does_not_count_as_read() {
        let cluster = cluster(1, "a");
        cluster.request_errors(RDKafkaApiKey::Fetch, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_UNKNOWN]);
        let mut consumer = consumer(&cluster);
        let (began, mut is_told) = (Instant::now(), false);
        loop {
            match consumer.poll() {
                Some(Event::Batch(batch)) if !batch.entries().is_empty() => break,
                Some(Event::Reached { offset, .. }) => panic!("nothing before {offset} was given"),
                Some(Event::Trouble(_)) => is_told = true,
                _ => thread::sleep(POLL),
            }
            assert!(began.elapsed() < PATIENCE, "timed out waiting for the record");
        }
        assert!(is_told, "the error came first");
    }

    /// Otherwise the lag of a job that is stuck would not grow.
    #[test]
    fn the_end_of_a_partition_is_known_while_the_task_takes_no_events() {
        // Each is a batch of its own, and together they are more than the queue of events holds.
        const RECORDS: u64 = 12;
        let cluster = cluster(RECORDS, &"x".repeat(BATCH_BYTES));
        let (consumer, began) = (consumer(&cluster), Instant::now());
        while consumer.later_ends() != [(0, RECORDS)] {
            assert!(began.elapsed() < PATIENCE, "{:?}", consumer.later_ends());
            thread::sleep(POLL);
        }
    }

    #[test]
    fn reports_are_taken_while_the_task_takes_no_events() {
        let (sender, events) = sync_channel(1);
        let event = || Event::Topics(Vec::new());
        assert!(give(event(), &sender, || unreachable!("there is room")).is_ok());
        let mut reports = 0;
        let given = give(event(), &sender, || {
            reports += 1;
            if reports == 3 {
                events.recv().unwrap();
            }
        });
        assert!(given.is_ok() && reports == 3, "{reports}");
        assert_eq!(events.try_iter().count(), 1);
        drop(events);
        assert!(give(event(), &sender, || {}).is_err());
    }
}
