//! Asks for the offsets of partitions.
//!
//! The library answers such a request only as a whole: if one broker is away, it returns no offsets
//! at all. It also asks a broker that has died for up to 15 minutes, although others lead its
//! partitions by then. So after a failure, this asks who the leaders are, and then each one alone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer as _;
use rdkafka::error::{KafkaError as Client, RDKafkaErrorCode as Code};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use super::connection::{LOOKUP_TIMEOUT, RdConsumer, code_of, count};
use super::errors::{Errors, is_unknown, may_pass, with_advice};
use crate::kafka::error::KafkaError;
use crate::kafka::port::{FoundOffset, OffsetSpec, TopicPartition};
use crate::kafka::settings::ClientSettings;

/// The offset of a position in a partition, if there is such a record.
type Answer = Result<Option<u64>, Code>;

/// Answers each of these requests. A partition without an answer to one of them is left out of the
/// later ones, because a broker that is away costs the whole timeout each time.
pub(super) fn look_up(
    client: &RdConsumer,
    settings: &ClientSettings,
    requests: &[(OffsetSpec, Vec<TopicPartition>)],
) -> Vec<Vec<FoundOffset>> {
    let mut failed: BTreeMap<&TopicPartition, KafkaError> = BTreeMap::new();
    let mut answers = Vec::with_capacity(requests.len());
    for (place, of) in requests {
        let asked: Vec<&TopicPartition> = of.iter().filter(|it| !failed.contains_key(it)).collect();
        let found = offsets(client, settings, *place, &asked);
        let found: BTreeMap<&TopicPartition, FoundOffset> = asked.into_iter().zip(found).collect();
        let answer = |it: &TopicPartition| match found.get(it) {
            Some(found) => found.clone(),
            None => Err(failed[it].clone()),
        };
        answers.push(of.iter().map(answer).collect());
        failed.extend(found.into_iter().filter_map(|(it, found)| Some((it, found.err()?))));
    }
    answers
}

/// Adds what a broken connection has said to the errors about brokers that do not answer.
pub(super) fn explain(settings: &ClientSettings, found: &mut [Vec<FoundOffset>], said: &str) {
    for answer in found.iter_mut().flatten() {
        if let Err(KafkaError::Unreachable { reason, .. }) = answer {
            reason.push_str("; ");
            reason.push_str(&with_advice(settings.brokers(), said));
        }
    }
}

/// The offset of a position in each of these partitions.
fn offsets(
    client: &RdConsumer,
    settings: &ClientSettings,
    place: OffsetSpec,
    of: &[&TopicPartition],
) -> Vec<FoundOffset> {
    let began = Instant::now();
    let found = match ask(client, place, of, LOOKUP_TIMEOUT) {
        Ok(found) => found,
        Err(code) if may_pass(code) => ask_each_leader(client, place, of, code),
        Err(code) => vec![Err(code); of.len()],
    };
    let mut counts: BTreeMap<&str, Result<u32, KafkaError>> = BTreeMap::new();
    let mut offsets = Vec::with_capacity(of.len());
    for (it, found) in of.iter().zip(found) {
        offsets.push(found.map_err(|code| {
            // The code alone may belong to another partition. This also tells the library who the
            // leaders are now.
            let count = (is_unknown(code) || code == Code::LeaderNotAvailable).then(|| {
                let count = || count(client, settings, &it.topic, began);
                counts.entry(it.topic.as_str()).or_insert_with(count).clone()
            });
            reason_for(settings, it, code, count, began)
        }));
    }
    offsets
}

/// Asks about all of these partitions at once.
pub(super) fn ask(
    client: &RdConsumer,
    place: OffsetSpec,
    of: &[&TopicPartition],
    timeout: Duration,
) -> Result<Vec<Answer>, Code> {
    let offset = match place {
        OffsetSpec::Earliest => Offset::Beginning,
        OffsetSpec::Latest => Offset::End,
        OffsetSpec::At(time) => Offset::Offset(time),
    };
    let found = || -> Result<TopicPartitionList, Client> {
        let mut list = TopicPartitionList::with_capacity(of.len());
        for it in of {
            list.add_partition(&it.topic, it.partition as i32).set_offset(offset)?;
        }
        client.offsets_for_times(list, timeout)
    };
    let found = found().map_err(|error| code_of(&error))?;
    // The list's own search reads it from its beginning, which takes seconds for 10,000 partitions.
    let mut answers: BTreeMap<(String, i32), Answer> = BTreeMap::new();
    for element in found.elements() {
        let answer = match (element.error(), element.offset()) {
            (Err(error), _) => Err(code_of(&error)),
            (Ok(()), Offset::Offset(offset)) => Ok(u64::try_from(offset).ok()),
            (Ok(()), _) => Ok(None),
        };
        answers.insert((element.topic().to_owned(), element.partition()), answer);
    }
    let answer = |it: &&TopicPartition| {
        let answer = answers.get(&(it.topic.clone(), it.partition as i32));
        answer.copied().unwrap_or(Err(Code::Fail))
    };
    Ok(of.iter().map(answer).collect())
}

/// Asks each leader alone, after the request about all partitions has failed with this code.
fn ask_each_leader(
    client: &RdConsumer,
    place: OffsetSpec,
    of: &[&TopicPartition],
    code: Code,
) -> Vec<Answer> {
    let mut answers = vec![Err(code); of.len()];
    let leaders = by_leader(client, of).unwrap_or_default();
    // If all partitions have the same leader, the next request goes to it.
    for numbers in leaders.into_values().filter(|numbers| numbers.len() < of.len()) {
        let asked: Vec<&TopicPartition> = numbers.iter().map(|number| of[*number]).collect();
        let found = ask(client, place, &asked, LOOKUP_TIMEOUT);
        let found = found.unwrap_or_else(|code| vec![Err(code); asked.len()]);
        for (number, answer) in numbers.into_iter().zip(found) {
            answers[number] = answer;
        }
    }
    answers
}

/// The places of these partitions in the list, by their leaders. `None` if no broker answers.
fn by_leader(client: &RdConsumer, of: &[&TopicPartition]) -> Option<BTreeMap<i32, Vec<usize>>> {
    let mut leaders = BTreeMap::new();
    let topics: BTreeSet<&str> = of.iter().map(|it| it.topic.as_str()).collect();
    for topic in topics {
        let metadata = client.fetch_metadata(Some(topic), LOOKUP_TIMEOUT).ok()?;
        let partitions = metadata.topics().iter().flat_map(|found| found.partitions());
        leaders.extend(partitions.map(|found| ((topic, found.id()), found.leader())));
    }
    let mut places: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
    for (place, it) in of.iter().enumerate() {
        let leader = leaders.get(&(it.topic.as_str(), it.partition as i32));
        places.entry(leader.copied().unwrap_or(-1)).or_default().push(place);
    }
    Some(places)
}

/// Why there is no offset for a partition. `count` says how many partitions its topic has, if that
/// can be the reason.
fn reason_for(
    settings: &ClientSettings,
    of: &TopicPartition,
    code: Code,
    count: Option<Result<u32, KafkaError>>,
    began: Instant,
) -> KafkaError {
    let TopicPartition { topic, partition } = of;
    let (errors, seconds) = (Errors { settings }, began.elapsed().as_secs());
    let what = format!("partition {partition} of the topic `{topic}`");
    match count {
        Some(Err(error)) => error,
        Some(Ok(count)) if *partition >= count => {
            let (topic, partition) = (topic.clone(), *partition);
            KafkaError::UnknownPartition { topic, partition, count }
        }
        None if !may_pass(code) => errors.of(code, &what, seconds, ""),
        // The other partitions may have brokers that answer.
        _ => errors.unreachable(seconds, format!("{what}: {code}")),
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use rdkafka::mocking::MockCluster;

    use super::super::connection::{POLL, client};
    use super::*;

    /// The timeout of all waits, on the slowest machine.
    const PATIENCE: Duration = Duration::from_secs(60);

    #[test]
    fn the_partition_is_named_whose_broker_does_not_answer() {
        let settings = crate::kafka::source("broker:9092", ["t"]).settings().unwrap();
        let of = TopicPartition { topic: "t".to_owned(), partition: 3 };
        for (code, count) in
            [(Code::OperationTimedOut, None), (Code::LeaderNotAvailable, Some(Ok(4)))]
        {
            let error = reason_for(&settings, &of, code, count, Instant::now());
            assert!(error.may_pass(), "{error}");
            assert!(error.to_string().contains("partition 3 of the topic `t`"), "{error}");
        }
    }

    #[test]
    fn an_unanswered_request_says_which_connection_is_broken() {
        let settings = crate::kafka::source("localhost:9092", ["t"]).settings().unwrap();
        let of = TopicPartition { topic: "t".to_owned(), partition: 3 };
        let error = reason_for(&settings, &of, Code::OperationTimedOut, None, Instant::now());
        let mut found = vec![vec![Ok(Some(7)), Err(error)]];
        explain(&settings, &mut found, "kafka-1:9092/1: Failed to resolve 'kafka-1:9092'");
        assert_eq!(found[0][0], Ok(Some(7)));
        let said = found[0][1].as_ref().unwrap_err().to_string();
        for part in ["partition 3", "Failed to resolve 'kafka-1:9092'", "`advertised.listeners`"] {
            assert!(said.contains(part), "{said}");
        }
    }

    #[test]
    fn a_broker_that_has_died_holds_up_only_its_own_partitions_until_another_one_leads_them() {
        let cluster = MockCluster::new(2).unwrap();
        cluster.create_topic("t", 2, 2).unwrap();
        let lead = |partition, broker| {
            cluster.partition_leader("t", partition, Some(broker)).unwrap();
        };
        lead(0, 1);
        lead(1, 2);
        let settings = crate::kafka::source(cluster.bootstrap_servers(), ["t"]).settings().unwrap();
        let client = client(&settings).unwrap();
        let of = [0, 1].map(|partition| TopicPartition { topic: "t".to_owned(), partition });
        let places = [OffsetSpec::Latest, OffsetSpec::Earliest];
        let requests = places.map(|place| (place, of.to_vec()));
        // Whether all requests about a partition have an answer, for each of them.
        let ask = || {
            let found = look_up(&client, &settings, &requests);
            [0, 1].map(|partition: usize| found.iter().all(|answers| answers[partition].is_ok()))
        };
        let wait_for_all = || {
            let began = Instant::now();
            while ask() != [true, true] {
                assert!(began.elapsed() < PATIENCE, "timed out waiting for the offsets");
                thread::sleep(POLL);
            }
        };
        wait_for_all();
        cluster.broker_down(2).unwrap();
        assert_eq!(ask(), [true, false]);
        lead(1, 1);
        wait_for_all();
    }
}
