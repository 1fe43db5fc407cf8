//! Whether the topics of a job that has read them to their ends have got further records.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gear_core::api::Files;
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::protocol::message::Partition;

use super::position::{PartitionName, read_up_to};
use super::{Plan, consumers};
use crate::kafka::port::{Event, OffsetSpec, Request, TopicPartition};

/// How long the brokers may take for the offsets. They have just named the partitions.
const ANSWER_WAIT: Duration = Duration::from_secs(30);
const ANSWER_POLL: Duration = Duration::from_millis(5);

/// A partition that has offsets behind those that were `read`. These may also belong to an
/// aborted transaction: only a reader could tell.
pub(super) fn grown_partition(
    plan: &Plan,
    read: &[Partition],
    files: &mut dyn Files,
) -> Result<Option<TopicPartition>, IoError> {
    let failed = |error| plan.io_error(&error);
    let read: BTreeMap<_, _> = read.iter().filter_map(read_up_to).collect();
    let named = |name: &String| match PartitionName::parse(name) {
        Ok(PartitionName::One(partition)) => Some(partition),
        _ => None,
    };
    let all: Vec<_> = plan.partitions(files).map_err(failed)?.iter().filter_map(named).collect();
    let settings = plan.settings().map_err(|error| failed(error.into()))?;
    let mut consumer = consumers(files).and_then(|it| it.consumer(&settings)).map_err(failed)?;
    consumer.ask(Request::Offsets(vec![(OffsetSpec::Latest, all.clone())]));
    let until = Instant::now() + ANSWER_WAIT;
    let ends = loop {
        match consumer.poll() {
            Some(Event::Offsets(found)) => break found.into_iter().flatten(),
            Some(Event::Failed(error)) => return Err(failed(error)),
            _ if Instant::now() >= until => {
                let reason = "the brokers do not say whether the topics have grown".into();
                return Err(IoError { path: plan.path(), reason, kind: IoErrorKind::Other });
            }
            _ => std::thread::sleep(ANSWER_POLL),
        }
    };
    for (partition, end) in all.into_iter().zip(ends) {
        if end.map_err(failed)?.unwrap_or(0) > read.get(&partition).copied().unwrap_or(0) {
            return Ok(Some(partition));
        }
    }
    Ok(None)
}
