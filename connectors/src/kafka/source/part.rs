//! The partitions of a task, and their state.

use gear_core::protocol::message::Partition;
use gear_core::time::Time;

use super::REPORT_EVERY_MS;
use super::decide::{Bounds, LastKnown};
use super::position::{Fingerprint, PartitionName, Position, Progress, Saved};
use crate::common::faults::{Fault, Faults};
use crate::kafka::error::KafkaError;
use crate::kafka::port::{Fetch, FoundOffset, TopicPartition};

/// The job warns if a transaction hides records for this time. By default, brokers allow no longer
/// transactions.
const HIDDEN_MINUTES: u32 = 15;
/// The same as a number of reports. The time itself would also pass while the output of the job is
/// blocked, and it takes no reports.
const HIDDEN_REPORTS: u32 = HIDDEN_MINUTES * 60 * 1_000 / REPORT_EVERY_MS;
/// If results wait for the partition, its first transaction that takes ten seconds is named too.
const AWAITED_REPORTS: u32 = 10_000 / REPORT_EVERY_MS;

/// A partition of the task.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) name: String,
    pub(super) partition: TopicPartition,
    pub(super) state: State,
    pub(super) done: bool,
    /// What the next record has to be, if it has this offset. It proves that the log is still the
    /// same.
    pub(super) verify: Option<Fingerprint>,
    /// Where the partition ends, as far as known.
    pub(super) end: Option<u64>,
    /// Since when the cluster does not know the partition, or has fewer records than the job has
    /// read.
    pub(super) missing_since: Option<Time>,
    /// True if it is read from an offset at which readers of committed records see nothing yet.
    /// Whether the log has this offset shows when it is fetched.
    pub(super) is_beyond: bool,
    /// The id of the cluster to which the position belongs, if it is known.
    pub(super) cluster: Option<String>,
    /// The same for the topic.
    pub(super) topic_id: Option<String>,
    /// The offset at which the source waits for the end of a transaction, and how many reports in a
    /// row have said so.
    pub(super) hidden: (u64, u32),
    /// The user has heard of a transaction that results wait for.
    has_named_awaited: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// Stands for the partitions that the topic gets later; the next one has this number.
    Later(u32),
    /// Waiting for the offsets of the log.
    Asking(LastKnown),
    /// The partition is being read.
    Reading(Progress),
}

impl Part {
    pub(super) const fn new(
        name: String,
        partition: TopicPartition,
        state: State,
        done: bool,
    ) -> Self {
        Self {
            name,
            partition,
            state,
            done,
            verify: None,
            end: None,
            missing_since: None,
            is_beyond: false,
            cluster: None,
            topic_id: None,
            hidden: (0, 0),
            has_named_awaited: false,
        }
    }

    /// A partition at its saved position.
    pub(super) fn restored<F: Faults>(partition: &Partition) -> Result<Self, String> {
        let saved = partition.position.as_deref();
        let saved = saved.map(|bytes| Saved::decode(&partition.name, bytes)).transpose()?;
        let (position, cluster, topic_id) = saved.map_or((None, None, None), |saved| {
            let Saved { position, cluster, topic_id } = saved;
            (Some(position), cluster, topic_id)
        });
        let (of, state) = match (PartitionName::parse(&partition.name)?, position) {
            (PartitionName::Later { topic, from }, None) => {
                (TopicPartition { topic, partition: from }, State::Later(from))
            }
            (PartitionName::Later { topic, from }, Some(Position::Later(next))) => {
                let next = if F::has(Fault::FindPartitionsAgain) { from } else { next };
                (TopicPartition { topic, partition: from }, State::Later(next))
            }
            (PartitionName::One(of), None) => (of, State::Asking(LastKnown::Nothing)),
            (PartitionName::One(of), Some(Position::Earliest)) => {
                (of, State::Asking(LastKnown::Found))
            }
            (PartitionName::One(of), Some(Position::At(progress))) => {
                (of, State::Asking(LastKnown::Read(progress)))
            }
            (PartitionName::Later { .. }, Some(_))
            | (PartitionName::One(_), Some(Position::Later(_))) => {
                return Err(format!(
                    "the saved position in `{}` is not one of such a partition; restore the \
                     checkpoint store, or start over with --fresh",
                    partition.name
                ));
            }
        };
        let part = Self::new(partition.name.clone(), of, state, partition.done);
        Ok(Self { cluster, topic_id, ..part })
    }

    /// Notes where the partition ends.
    pub(super) fn note_end(&mut self, end: u64) {
        self.end = Some(end);
        if let State::Reading(progress) = &self.state
            && end >= progress.next
        {
            (self.missing_since, self.is_beyond) = (None, false);
        }
    }

    /// Call it for each report that the source has read everything before this offset which it may
    /// read. Returns a warning if a transaction has hidden the records after it for long.
    /// `awaited` is the end of the partition for which a watermark or a table waits.
    pub(super) fn warn_if_hidden(&mut self, offset: u64, awaited: Option<u64>) -> Option<String> {
        // A report can be older than the last record.
        let is_there = matches!(&self.state, State::Reading(progress) if progress.next == offset);
        let is_hidden = is_there && self.end.max(awaited).is_some_and(|end| end > offset);
        let is_awaited = awaited.is_some_and(|end| end > offset) && !self.has_named_awaited;
        let (before, reports) = self.hidden;
        let reports = if is_hidden && before == offset { reports + 1 } else { 0 };
        self.hidden = (offset, reports);
        let TopicPartition { topic, partition } = &self.partition;
        let is_early = is_awaited && reports >= AWAITED_REPORTS;
        self.has_named_awaited |= is_early;
        (is_early || reports == HIDDEN_REPORTS).then(|| {
            let seconds = reports * REPORT_EVERY_MS / 1_000;
            format!(
                "a transaction that is still open has hidden the records of partition {partition} \
                 of `{topic}` from offset {offset} on for {seconds} seconds. The job reads them \
                 when the transaction ends, and event time and tables wait for that. If the \
                 transaction hangs, abort it with `kafka-transactions.sh`"
            )
        })
    }

    /// What a new request fetches of the partition; `None` if it is not read.
    pub(super) fn fetch(&self, number: u32) -> Option<Fetch> {
        let State::Reading(progress) = &self.state else { return None };
        if self.done {
            return None;
        }
        let offset = self.verify.map_or(progress.next, |last| last.offset);
        Some(Fetch { number, partition: self.partition.clone(), offset })
    }

    /// The position to save.
    pub(super) fn saved(&self, at_hand: Option<Progress>) -> Option<Saved> {
        let position = self.position(at_hand)?;
        let (cluster, topic_id) = (self.cluster.clone(), self.topic_id.clone());
        Some(Saved { position, cluster, topic_id })
    }

    fn position(&self, at_hand: Option<Progress>) -> Option<Position> {
        match (&self.state, at_hand) {
            (_, Some(progress)) => Some(Position::At(progress)),
            (State::Later(next), None) => Some(Position::Later(*next)),
            (State::Asking(LastKnown::Nothing), None) => None,
            (State::Asking(LastKnown::Found), None) => Some(Position::Earliest),
            (
                State::Asking(
                    LastKnown::Read(progress)
                    | LastKnown::Replaced(progress)
                    | LastKnown::Elsewhere(progress, _)
                    | LastKnown::Recreated(progress)
                    | LastKnown::MayBeRead(progress),
                ),
                None,
            )
            | (State::Reading(progress), None) => Some(Position::At(progress.clone())),
        }
    }
}

/// What the log of a partition has; `None` if a part of the answer is missing.
pub(super) fn bounds(
    high: Option<FoundOffset>,
    low: Option<FoundOffset>,
    at: Option<FoundOffset>,
) -> Option<Result<Bounds, KafkaError>> {
    let found = || -> Result<Option<Bounds>, KafkaError> {
        let (Some(high), Some(low)) = (high.transpose()?, low.transpose()?) else {
            return Ok(None);
        };
        let at = at.transpose()?.flatten();
        // For an empty log one of the two offsets may be missing.
        let high = high.or(low);
        let Some(high) = high else { return Ok(None) };
        Ok(Some(Bounds { low: low.unwrap_or(high), high, at }))
    };
    found().transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_that_hides_records_for_long_is_reported_once() {
        let partition = TopicPartition { topic: "t".to_owned(), partition: 3 };
        let progress = Progress { next: 5, ..Progress::default() };
        let mut part = Part::new("t#3".to_owned(), partition, State::Reading(progress), false);
        // How many warnings come in half an hour.
        let mut warnings = |end, offset| {
            part.note_end(end);
            (0..2 * HIDDEN_REPORTS).filter_map(|_| part.warn_if_hidden(offset, None)).count()
        };
        assert_eq!(warnings(5, 5), 0, "the partition ends here");
        assert_eq!(warnings(9, 4), 0, "the source has read more than that since");
        assert_eq!(warnings(9, 5), 1);
        part.hidden = (5, 0);
        let awaited = (0..4 * AWAITED_REPORTS).filter_map(|_| part.warn_if_hidden(5, Some(9)));
        assert_eq!(awaited.filter(|it| it.contains("for 10 seconds")).count(), 1);
    }
}
