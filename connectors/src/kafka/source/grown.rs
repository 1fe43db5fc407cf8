//! Whether the topics of a job that has read them to their ends have got further records.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gear_core::api::Files;
use gear_core::message::Partition;

use super::position::{PartitionName, read_up_to};
use super::{Plan, consumers};
use crate::kafka::error::KafkaError;
use crate::kafka::port::{Event, OffsetSpec, Request, TopicPartition};

/// How long the brokers may take for the offsets. They have just named the partitions.
const ANSWER_WAIT: Duration = Duration::from_secs(30);
const ANSWER_POLL: Duration = Duration::from_millis(5);

/// A partition that has offsets behind those that were `read`. An error without a reason says
/// that the cluster has not answered.
pub(super) fn grown_partition(
    plan: &Plan,
    read: &[Partition],
    files: &mut dyn Files,
) -> Result<Option<TopicPartition>, Option<KafkaError>> {
    let read: BTreeMap<_, _> = read.iter().filter_map(read_up_to).collect();
    let named = |name: &String| match PartitionName::parse(name) {
        Ok(PartitionName::One(partition)) => Some(partition),
        _ => None,
    };
    let all: Vec<_> = plan.partitions(files)?.iter().filter_map(named).collect();
    let settings = plan.settings().map_err(KafkaError::from)?;
    let mut consumer = consumers(files)?.consumer(&settings)?;
    consumer.ask(Request::Offsets(vec![(OffsetSpec::Latest, all.clone())]));
    let until = Instant::now() + ANSWER_WAIT;
    let ends = loop {
        match consumer.poll() {
            Some(Event::Offsets(found)) => break found.into_iter().flatten(),
            Some(Event::Failed(error)) => return Err(Some(error)),
            _ if Instant::now() >= until => return Err(None),
            _ => std::thread::sleep(ANSWER_POLL),
        }
    };
    for (partition, end) in all.into_iter().zip(ends) {
        if end?.unwrap_or(0) > read.get(&partition).copied().unwrap_or(0) {
            return Ok(Some(partition));
        }
    }
    Ok(None)
}
