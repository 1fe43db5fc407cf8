//! The clients of consumers: how they are created and shut down, and what they find at first.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rdkafka::client::ClientContext;
use rdkafka::config::{ClientConfig, RDKafkaLogLevel};
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext};
use rdkafka::error::{KafkaError as Client, RDKafkaErrorCode as Code};
use rdkafka::statistics::Statistics;

use super::errors::{Errors, code_for, is_refusal, is_unknown};
use super::fetched::Fetcher;
use crate::kafka::error::KafkaError;
use crate::kafka::settings::ClientSettings;

/// How long a starting job waits for a cluster that does not answer.
pub const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a starting job waits for a topic that does not exist. A new topic is known to all
/// brokers within this time.
pub(crate) const TOPIC_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of a request to the cluster; it is then sent again.
pub(super) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// A client that has known no broker for this long is replaced.
///
/// The library forgets all brokers if an answer names none. A broker with ZooKeeper gives such
/// answers in the moment after its start. The library should then begin again with the addresses
/// that it was given, but it may fail to do so, and the client would never read again.
pub(super) const ALONE_MAX: Duration = Duration::from_secs(10);
/// Pause after a request that failed at once.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a thread waits for a record before it checks for requests.
pub(super) const POLL: Duration = Duration::from_millis(5);
/// The longest interval that librdkafka allows between two polls. A job whose output is blocked
/// does not read.
const POLL_INTERVAL_MAX_MS: &str = "86400000";

/// What librdkafka reports through callbacks.
#[derive(Default)]
pub(super) struct ConsumerEvents {
    /// Counts callbacks. A poll that ran one returns nothing, although there may be more events.
    calls: AtomicU64,
    statistics: Mutex<Option<Statistics>>,
    said: Mutex<String>,
    topic_ids: Mutex<BTreeMap<String, String>>,
}

impl ConsumerEvents {
    /// How many callbacks have run.
    pub(super) fn calls(&self) -> u64 {
        self.calls.load(Ordering::Relaxed)
    }

    /// Takes the last statistics.
    pub(super) fn statistics(&self) -> Option<Statistics> {
        self.statistics.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Takes the ids of topics that are new since the last call.
    pub(super) fn topic_ids(&self) -> BTreeMap<String, String> {
        std::mem::take(&mut *self.topic_ids.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// The code of the error that the last poll has returned.
    pub(super) fn code(&self, error: &Client) -> Code {
        code_for(code_of(error), &self.said.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Takes the text of the last error.
    pub(super) fn said(&self) -> String {
        std::mem::take(&mut *self.said.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl ClientContext for ConsumerEvents {
    // Errors in the log are reported as errors too.
    fn log(&self, _: RDKafkaLogLevel, _: &str, said: &str) {
        self.calls.fetch_add(1, Ordering::Relaxed);
        if let Some((topic, id)) = topic_id(said) {
            let mut ids = self.topic_ids.lock().unwrap_or_else(PoisonError::into_inner);
            ids.insert(topic.to_owned(), id.to_owned());
        }
    }

    fn stats(&self, statistics: Statistics) {
        self.calls.fetch_add(1, Ordering::Relaxed);
        *self.statistics.lock().unwrap_or_else(PoisonError::into_inner) = Some(statistics);
    }

    fn error(&self, _: Client, reason: &str) {
        self.calls.fetch_add(1, Ordering::Relaxed);
        reason.clone_into(&mut self.said.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

impl ConsumerContext for ConsumerEvents {}

/// The topic and its new id, if that is what the library has logged.
///
/// The library offers no other way to learn in time that a topic was deleted and made again: it
/// continues at the same offset of the new topic. It logs the id before it fetches the first
/// record.
fn topic_id(said: &str) -> Option<(&str, &str)> {
    let (_, said) = said.split_once("Topic ")?;
    let (topic, ids) = said.split_once(" changed id from ")?;
    let (_, id) = ids.split_once(" to ")?;
    // While brokers are upgraded, some of them may not tell the id.
    let is_known = id.bytes().any(|digit| digit != b'A');
    is_known.then_some((topic, id))
}

pub(super) type RdConsumer = BaseConsumer<ConsumerEvents>;

/// The empty settings of a client.
pub(super) fn client_config() -> ClientConfig {
    // A client can still be shutting down when the program exits. If librdkafka starts OpenSSL,
    // that frees its memory at the exit, under the client. This call starts it without doing so.
    #[cfg(feature = "kafka-tls")]
    openssl_sys::init();
    ClientConfig::new()
}

pub(super) fn client(settings: &ClientSettings) -> Result<RdConsumer, KafkaError> {
    let mut config = client_config();
    for (name, value) in settings.iter() {
        config.set(name, value);
    }
    config.set("max.poll.interval.ms", POLL_INTERVAL_MAX_MS);
    // For the ids of topics.
    config.set("debug", "metadata").set_log_level(RDKafkaLogLevel::Debug);
    config
        .create_with_context(ConsumerEvents::default())
        .map_err(|error| Errors { settings }.creation(error))
}

/// Shuts down a client on its own thread. It takes up to a tenth of a second, and longer if the
/// cluster does not answer.
pub(super) fn end(client: Fetcher<ConsumerEvents>) {
    // If no thread can be started, the client is shut down here.
    let _ = thread::Builder::new().name("gear-kafka-end".to_owned()).spawn(move || drop(client));
}

/// Returns an error if the cluster has denied access. Only a poll reports that, and a poll that ran
/// a callback, for example for statistics, returns nothing although there may be more events.
fn refusal(client: &RdConsumer, settings: &ClientSettings) -> Result<(), KafkaError> {
    let calls = || client.context().calls();
    loop {
        let before = calls();
        match client.poll(POLL) {
            Some(Err(error)) => {
                let code = client.context().code(&error);
                if refuses(code) {
                    let said = client.context().said();
                    return Err(Errors { settings }.of(code, "this cluster", 0, &said));
                }
            }
            None if calls() == before => return Ok(()),
            _ => {}
        }
    }
}

/// How many partitions a topic has. If the cluster does not answer, this waits and retries.
pub(super) fn count_in_time(
    client: &RdConsumer,
    settings: &ClientSettings,
    topic: &str,
    began: Instant,
) -> Result<u32, KafkaError> {
    loop {
        refusal(client, settings)?;
        let error = match count(client, settings, topic, began) {
            Err(error) => error,
            found => return found,
        };
        let most = match error {
            KafkaError::UnknownTopic { .. } => TOPIC_TIMEOUT,
            ref error if error.may_pass() => START_TIMEOUT,
            error => return Err(error),
        };
        if began.elapsed() >= most {
            return Err(error);
        }
        thread::sleep(PAUSE);
    }
}

/// How many partitions a topic has.
pub(super) fn count(
    client: &RdConsumer,
    settings: &ClientSettings,
    topic: &str,
    began: Instant,
) -> Result<u32, KafkaError> {
    let errors = Errors { settings };
    let what = format!("the topic `{topic}`");
    let of = |code: Code| {
        if is_unknown(code) {
            return errors.unknown_topic(topic);
        }
        if code == Code::InvalidTopic {
            let reason = "a topic cannot have this name; name each topic, because a source does \
                          not find topics by a pattern";
            return errors.failed(&what, reason.to_owned());
        }
        errors.of(code, &what, began.elapsed().as_secs(), &client.context().said())
    };
    let metadata = client.fetch_metadata(Some(topic), LOOKUP_TIMEOUT);
    let metadata = metadata.map_err(|error| of(code_of(&error)))?;
    let found = metadata.topics().iter().find(|it| it.name() == topic);
    let Some(found) = found else { return Err(errors.unknown_topic(topic)) };
    match found.error() {
        None => Ok(found.partitions().len() as u32),
        Some(code) => Err(of(code.into())),
    }
}

/// True if the cluster denies access to this user. A denied group does not count: librdkafka
/// requires a group and looks up its coordinator, but the source does not use it.
pub(super) fn refuses(code: Code) -> bool {
    is_refusal(code) && code != Code::GroupAuthorizationFailed
}

/// True if a client knows a broker that it can ask.
pub(super) fn knows_a_broker(statistics: &Statistics) -> bool {
    // The coordinator of the group has a second entry, which stays and gets no other requests.
    statistics.brokers.values().any(|broker| broker.source != "logical")
}

/// The addresses of the brokers that a client has found, each as `host:port`.
pub(super) fn addresses(statistics: &Statistics) -> Vec<String> {
    let found = statistics.brokers.values().filter(|it| it.nodeid >= 0 && it.source != "logical");
    let mut found: Vec<_> = found.filter_map(|it| address(&it.nodename)).collect();
    found.sort();
    found
}

/// An address as the library reads it. It writes IPv6 addresses without brackets.
fn address(of: &str) -> Option<String> {
    let (host, port) = of.rsplit_once(':')?;
    let is_bare = host.contains(':') && !host.starts_with('[');
    Some(if is_bare { format!("[{host}]:{port}") } else { of.to_owned() })
}

/// The settings of a client that replaces another one, which has found brokers at these addresses.
/// Those that the job names may have left the cluster since it started.
pub(super) fn with_brokers(settings: &ClientSettings, found: &[String]) -> ClientSettings {
    let mut settings = settings.clone();
    let named = settings.brokers().to_owned();
    let others =
        found.iter().filter(|it| named.split(',').all(|named| named.trim() != it.as_str()));
    let all = others.fold(named.clone(), |all, other| format!("{all},{other}"));
    settings.set("bootstrap.servers", all);
    settings
}

pub(super) fn code_of(error: &Client) -> Code {
    error.rdkafka_error_code().unwrap_or(Code::Fail)
}

#[cfg(test)]
mod tests {
    use rdkafka::mocking::MockCluster;
    use rdkafka::statistics::Broker;
    use rdkafka::types::RDKafkaRespErr;

    use super::super::consumer::RdConsumers;
    use super::*;
    use crate::kafka::port::{Consumers as _, Event, Fetch, Request, TopicPartition};

    /// The timeout of all waits, on the slowest machine.
    const PATIENCE: Duration = Duration::from_secs(60);

    #[test]
    fn the_entry_of_a_coordinator_is_not_a_broker_to_ask() {
        let knows = |sources: &[&str]| {
            let broker = |source: &str| Broker { source: source.to_owned(), ..Broker::default() };
            let brokers = sources.iter().map(|it| ((*it).to_owned(), broker(it))).collect();
            knows_a_broker(&Statistics { brokers, ..Statistics::default() })
        };
        assert!(knows(&["configured"]) && knows(&["logical", "learned"]));
        assert!(!knows(&["logical"]) && !knows(&[]));
    }

    #[test]
    fn the_next_client_also_knows_the_brokers_that_have_joined() {
        let broker = |nodename: &str, nodeid, source: &str| {
            let (nodename, source) = (nodename.to_owned(), source.to_owned());
            (nodename.clone(), Broker { nodename, nodeid, source, ..Broker::default() })
        };
        let brokers = [
            broker("old:9092", -1, "configured"),
            broker("b:9092", 2, "learned"),
            broker("::1:9092", 3, "learned"),
            broker("new:9092", 4, "logical"),
        ];
        let found = addresses(&Statistics { brokers: brokers.into(), ..Statistics::default() });
        assert_eq!(found, ["[::1]:9092", "b:9092"]);
        let settings = with_brokers(&ClientSettings::new("a:9092, b:9092"), &found);
        assert_eq!(settings.brokers(), "a:9092, b:9092,[::1]:9092");
    }

    #[test]
    fn a_source_reads_on_after_the_brokers_that_it_names_have_left_the_cluster() {
        let cluster = MockCluster::new(2).unwrap();
        cluster.create_topic("t", 1, 1).unwrap();
        cluster.partition_leader("t", 0, Some(2)).unwrap();
        let brokers = cluster.bootstrap_servers();
        let (first, _) = brokers.split_once(',').unwrap();
        let settings = crate::kafka::source(first, ["t"]).settings().unwrap();
        let mut consumer = RdConsumers.consumer(&settings).unwrap();
        // Each request after the first gets a new client, for example if the topic has grown.
        for round in [1, 2] {
            let partition = TopicPartition { topic: "t".to_owned(), partition: 0 };
            let from = vec![Fetch { number: 0, partition, offset: 0 }];
            consumer.ask(Request::Fetch { round, from, ends: true });
            // Only the leader knows this end.
            let (began, end) = (Instant::now(), Event::Ends { round, ends: vec![(0, 0)] });
            while consumer.poll().as_ref() != Some(&end) {
                assert!(began.elapsed() < PATIENCE, "timed out in round {round}");
                thread::sleep(POLL);
            }
            cluster.broker_down(1).unwrap();
        }
    }

    #[test]
    fn a_pattern_in_place_of_a_topic_is_told() {
        let (cluster, pattern) = (MockCluster::new(1).unwrap(), "^logs-.*");
        cluster.create_topic(pattern, 1, 1).unwrap();
        let invalid = RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_EXCEPTION;
        cluster.topic_error(pattern, invalid).unwrap();
        let source = crate::kafka::source(cluster.bootstrap_servers(), [pattern]);
        let settings = source.settings().unwrap();
        let client = client(&settings).unwrap();
        let error = count_in_time(&client, &settings, pattern, Instant::now()).unwrap_err();
        assert!(error.to_string().contains("by a pattern"), "{error}");
    }

    #[test]
    fn what_is_fetched_at_once_fits_the_other_settings() {
        let cluster = MockCluster::new(1).unwrap();
        for (name, value, expected) in [
            ("client.id", "mine", "8388608"),
            ("queued.max.messages.kbytes", "2048", "2097152"),
            ("queued.max.messages.kbytes", "1", "1000000"),
            ("message.max.bytes", "20000000", "20000000"),
            ("fetch.max.bytes", "40000000", "40000000"),
        ] {
            let source = crate::kafka::source(cluster.bootstrap_servers(), ["t"]);
            let settings = source.set(name, value).settings().unwrap();
            assert_eq!(settings.get("fetch.max.bytes"), Some(expected), "{name}");
            // The library checks how these settings fit each other.
            client(&settings).map(drop).unwrap();
        }
    }

    #[test]
    fn the_id_of_a_topic_is_found_in_the_log() {
        let (none, one) = ("AAAAAAAAAAAAAAAAAAAAAA", "pB3fTVjXS0W/sWMSXfiTrQ");
        let said = |from, to| format!("[thrd:main]: Topic a.b-c changed id from {from} to {to}");
        assert_eq!(topic_id(&said(none, one)), Some(("a.b-c", one)));
        assert_eq!(topic_id(&said(one, none)), None);
        assert_eq!(topic_id("[thrd:main]: Topic a.b-c [0] Leader 1 Epoch 4"), None);
    }
}
