//! The marks of sinks: offsets of consumer groups without members.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use gear_core::effect::IoError;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _, ConsumerGroupMetadata};
use rdkafka::error::{KafkaError as Client, RDKafkaErrorCode as Code};
use rdkafka::producer::{BaseProducer, NoCustomPartitioner, Producer as _};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use super::client_events::ClientEvents;
use super::errors::{is_refusal, refused_for_id};
use super::producer::{COMMAND_TIME, LOOK, address, config, creation, error_for};
use crate::kafka::sink::{Mark, Reply, Values};

/// The mark is an offset of this partition.
const MARK_PARTITION: i32 = 0;
/// How long it may take to add a mark to a transaction, except for the first mark of a producer.
const MARK_TIME: Duration = Duration::from_secs(10);
/// Why a mark cannot be read from brokers that answer. The library tries again without a word.
const UNSTABLE: &str = "if the brokers run, they may have a hanging transaction, which \
                        `kafka-transactions.sh find-hanging` lists";

/// A consumer of the group that has the mark of an id.
pub(super) fn group(settings: &Values, id: &str) -> Result<BaseConsumer<ClientEvents>, IoError> {
    let made = group_config(settings, id).create_with_context(ClientEvents::default());
    made.map_err(|error| creation(settings, &error))
}

fn group_config(settings: &Values, id: &str) -> ClientConfig {
    let mut config = config(settings);
    config.set("group.id", id).set("enable.auto.commit", "false");
    // Only such a consumer waits for the offsets of a transaction that is being committed.
    config.set("isolation.level", "read_committed");
    // It is hardly ever polled, so its statistics would fill the memory.
    config.set("statistics.interval.ms", "0");
    config
}

/// Reads the last committed mark of an id.
pub(super) fn read_mark(
    group: &BaseConsumer<ClientEvents>,
    settings: &Values,
    id: &str,
    topic: &str,
) -> Result<Reply, IoError> {
    let mut wanted = TopicPartitionList::new();
    wanted.add_partition(topic, MARK_PARTITION);
    // Only a poll reports that access to the group is denied; the request itself gets no answer.
    // The context has seen its text, too, which may tell that no broker has refused anything.
    let is_refused = || group.context().cluster_error().is_some_and(|(code, _)| is_refusal(code));
    let refusal = || match group.poll(LOOK) {
        Some(Err(said)) if said.rdkafka_error_code().is_some_and(is_refusal) => {
            is_refused().then_some(said)
        }
        _ => None,
    };
    let found = group.committed_offsets(wanted, COMMAND_TIME);
    let found = found.map_err(|error| refusal().unwrap_or(error));
    let of_group = |error| error_of_group(&error, settings, id);
    let found = found.map_err(of_group)?;
    let elements = found.elements();
    let Some(element) = elements.first() else { return Ok(Reply::Mark(None)) };
    element.error().map_err(of_group)?;
    let Offset::Offset(offset) = element.offset() else { return Ok(Reply::Mark(None)) };
    // Another program may have written metadata that is not text, and the library panics on that.
    let metadata = catch_unwind(AssertUnwindSafe(|| element.metadata().to_owned()));
    Ok(Reply::Mark(Some(Mark::read(offset, &metadata.unwrap_or_default()))))
}

/// True if a group has an offset of a topic. It blocks.
pub(crate) fn has_offset(settings: &Values, id: &str, topic: &str) -> Result<bool, IoError> {
    let found = read_mark(&group(settings, id)?, settings, id, topic)?;
    Ok(matches!(found, Reply::Mark(Some(_))))
}

fn error_of_group(error: &Client, settings: &Values, id: &str) -> IoError {
    let code = error.rdkafka_error_code().unwrap_or(Code::Unknown);
    let reason = if is_refusal(code) {
        refused_for_id(code, id, &error.to_string())
    } else if code == Code::OperationTimedOut {
        format!("the consumer group `{id}`: {error}; {UNSTABLE}")
    } else {
        format!("the consumer group `{id}`: {error}")
    };
    error_for(address(settings), code, &reason)
}

/// Commits the number of an epoch as an offset.
pub(super) fn commit_note(
    group: &BaseConsumer<ClientEvents>,
    settings: &Values,
    id: &str,
    topic: &str,
    epoch: u64,
) -> Result<Reply, IoError> {
    let offset = offset_of(Mark::of_note(epoch), topic);
    let committed = offset.and_then(|it| group.commit(&it, CommitMode::Sync));
    committed.map(|()| Reply::Done).map_err(|error| error_of_group(&error, settings, id))
}

/// The offset that stands for a mark.
pub(super) fn offset_of(mark: Mark, topic: &str) -> Result<TopicPartitionList, Client> {
    let mut offsets = TopicPartitionList::new();
    let mut element = offsets.add_partition(topic, MARK_PARTITION);
    element.set_offset(Offset::Offset(i64::try_from(mark.epoch).unwrap_or(i64::MAX)))?;
    element.set_metadata(mark.metadata());
    Ok(offsets)
}

/// Adds a mark to the open transaction of a producer, which has this much time left. `None` if the
/// library does not return in time; the producer is then lost.
///
/// The library ignores its own timeout here. If the broker with the marks of the group has left the
/// cluster since the last mark, the library waits until any other connection opens or breaks, which
/// can take ten minutes. A new producer asks the cluster which broker has the marks.
pub(super) fn add_mark(
    producer: Arc<BaseProducer<ClientEvents, NoCustomPartitioner>>,
    mark: TopicPartitionList,
    group: ConsumerGroupMetadata,
    left: Duration,
    is_first: bool,
) -> Option<Result<(), Client>> {
    let (sender, answer) = channel();
    let add = move || {
        let added = producer.send_offsets_to_transaction(&mark, &group, left);
        // After the timeout, this result does not matter any more.
        let _ = sender.send(added);
    };
    thread::Builder::new().name("gear-kafka-mark".to_owned()).spawn(add).ok()?;
    let most = if is_first { left } else { left.min(MARK_TIME) };
    answer.recv_timeout(most + COMMAND_TIME).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise the client could get the mark before the last one, and output would be there
    /// twice.
    #[test]
    fn a_mark_is_read_after_the_transaction_that_sets_it_whatever_the_job_has_set() {
        let set = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let settings = vec![
            set("isolation.level", "read_uncommitted"),
            set("group.id", "mine"),
            set("statistics.interval.ms", "1000"),
        ];
        let config = group_config(&settings, "gear.app.sink.0");
        assert_eq!(config.get("isolation.level"), Some("read_committed"));
        assert_eq!(config.get("group.id"), Some("gear.app.sink.0"));
        assert_eq!(config.get("statistics.interval.ms"), Some("0"), "nothing takes them");
    }
}
