//! What a sink asks before it has a producer: the properties of its topic, and the mark of another
//! app.

use std::time::{Duration, Instant};

use gear_core::effect::{IoError, IoErrorKind};
use rdkafka::consumer::BaseConsumer;
use rdkafka::error::RDKafkaErrorCode as Code;
use rdkafka::producer::{BaseProducer, NoCustomPartitioner, Producer as _};

use super::{
    COMMAND_TIME, LOOK, SILENCE_MAX, Worker, address, client_error, config, creation, end,
    error_for, is_denied,
};
use crate::kafka::driver::client_events::ClientEvents;
use crate::kafka::driver::errors::{is_refusal, is_unknown};
use crate::kafka::driver::marks::{commit_note, group, read_mark};
use crate::kafka::driver::topic_settings::read_settings;
use crate::kafka::sink::{Described, Reply, Values};

/// Timeout of the request for a topic's settings. Without an answer the sink cannot tell which
/// records the topic refuses.
const SETTINGS_TIME: Duration = Duration::from_secs(5);
/// How often this request is repeated. It goes to the controller of the cluster, and it can take
/// 20 seconds until there is another one after a broker has died.
const SETTINGS_RETRIES: u32 = 5;

/// A client that reads the properties of a topic.
pub(super) struct TopicClient {
    settings: Values,
    client: BaseProducer<ClientEvents, NoCustomPartitioner>,
    created: Instant,
}

/// A client that reads the mark of one id.
pub(super) struct MarkClient {
    id: String,
    group: BaseConsumer<ClientEvents>,
    /// Since when it has got no answer.
    silent_since: Instant,
}

impl Worker {
    pub(super) fn peek(
        &mut self,
        settings: &Values,
        id: &str,
        topic: &str,
    ) -> Result<Reply, IoError> {
        // The consumer is kept, because it may need longer than one command to connect.
        let is_usable = |it: &MarkClient| it.id == id && it.silent_since.elapsed() < SILENCE_MAX;
        if !self.peeks.as_ref().is_some_and(is_usable) {
            let group = group(settings, id)?;
            let client = MarkClient { id: id.to_owned(), group, silent_since: Instant::now() };
            self.peeks.replace(client).into_iter().for_each(end);
        }
        let peeks = self.peeks.as_mut().expect("it was made above");
        let mark = read_mark(&peeks.group, settings, id, topic);
        if mark.is_ok() {
            peeks.silent_since = Instant::now();
        }
        if is_denied(&mark) {
            self.peeks.take().into_iter().for_each(end);
        }
        mark
    }

    pub(super) fn note(
        &mut self,
        settings: &Values,
        id: &str,
        topic: &str,
        epoch: u64,
    ) -> Result<Reply, IoError> {
        // A commit has no time limit of its own, so the coordinator has to be known before it.
        self.peek(settings, id, topic)?;
        let client = self.peeks.take().expect("it has just answered");
        let noted = commit_note(&client.group, settings, id, topic, epoch);
        end(client);
        noted
    }

    pub(super) fn describe(&mut self, settings: Values, topic: &str) -> Result<Reply, IoError> {
        let is_usable =
            |it: &TopicClient| it.settings == settings && it.created.elapsed() < SILENCE_MAX;
        if !self.asker.as_ref().is_some_and(is_usable) {
            let client = config(&settings).create_with_context(ClientEvents::default());
            let client = client.map_err(|error| creation(&settings, &error))?;
            let asker = TopicClient { settings, client, created: Instant::now() };
            self.asker.replace(asker).into_iter().for_each(end);
        }
        let TopicClient { settings, client: asker, .. } =
            self.asker.as_ref().expect("it was made above");
        let at = address(settings);
        let metadata = asker.client().fetch_metadata(Some(topic), COMMAND_TIME);
        let metadata = metadata.map_err(|error| {
            // librdkafka reports the reason only during a poll.
            asker.poll(LOOK);
            match asker.client().context().cluster_error() {
                Some((code, reason)) if is_refusal(code) => error_for(at, code, &reason),
                _ => client_error(at, &error),
            }
        })?;
        let found = metadata.topics().iter().find(|found| found.name() == topic);
        let partitions = match found.map(|found| (found.error().map(Code::from), found)) {
            Some((None, found)) if !found.partitions().is_empty() => found.partitions().len(),
            Some((Some(code), _)) if !is_unknown(code) => {
                return Err(error_for(at, code, &format!("the topic `{topic}`: {code}")));
            }
            _ => {
                let reason = format!(
                    "there is no topic `{topic}`; check its name, or create it (Gear does not \
                     create topics)"
                );
                return Err(IoError { path: at.to_owned(), reason, kind: IoErrorKind::NotFound });
            }
        };
        let partitions = partitions as u32;
        // The client has got an answer, so it knows the id of its cluster.
        let cluster = asker.client().fetch_cluster_id(Duration::ZERO);
        let settings = match read_settings(&config(settings), topic, SETTINGS_TIME) {
            Err(code) if self.unanswered < SETTINGS_RETRIES => {
                self.unanswered += 1;
                let reason = format!("the settings of the topic `{topic}`: {code}");
                let error = error_for(at, code, &reason);
                // Brokers are being restarted, which can make a client forget all of them for good.
                self.asker.take().into_iter().for_each(end);
                return Err(error);
            }
            found => found.unwrap_or_default(),
        };
        self.asker.take().into_iter().for_each(end);
        self.unanswered = 0;
        Ok(Reply::Described(Described { partitions, settings, cluster }))
    }
}
