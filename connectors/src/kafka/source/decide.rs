//! Decides where to continue in a partition, from what its log has and from the saved position.

use super::position::{Fingerprint, Progress};
use super::{Start, WhenGone};
use crate::common::faults::{Fault, Faults};
use crate::kafka::port::{NO_TIMESTAMP, TopicPartition};

/// What the task knows of a partition when it asks for the offsets of its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LastKnown {
    /// Nothing: it starts where the job says.
    Nothing,
    /// The partition was added while the job was running: it starts with the first record.
    Found,
    /// The partition has been read up to here.
    Read(Progress),
    /// The same, but another record is now at the offset of the last one.
    Replaced(Progress),
    /// The same, but in the cluster with this id, which is not the one that answers now.
    Elsewhere(Progress, String),
    /// The same, but in a topic that was deleted and made again since.
    Recreated(Progress),
    /// The job runs at most once and resumes after a failure. What the partition holds now may have
    /// been read, also after this progress.
    MayBeRead(Progress),
}

impl LastKnown {
    /// The same for a job that may have read more than that.
    pub(super) fn or_more(self) -> Self {
        match self {
            Self::Read(progress) => Self::MayBeRead(progress),
            _ => Self::MayBeRead(Progress::default()),
        }
    }
}

/// What it means if a log ends before the position of the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shorter {
    /// Nothing yet: a broker that has just started learns within seconds what it has.
    Wait,
    /// An open transaction may hide records that the job has read when it also read uncommitted
    /// ones. Only a fetch shows whether the log has the offset.
    Fetch,
    /// Records that the job has read are missing.
    Lost,
}

/// The offsets that a log has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    /// The first offset.
    pub(super) low: u64,
    /// The offset after the last record that may be read.
    pub(super) high: u64,
    /// The first record at or after the time at which the job should start.
    pub(super) at: Option<u64>,
}

/// Where to continue in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Decision {
    /// The new progress.
    pub(super) progress: Progress,
    /// The first offset to fetch; at most `progress.next`.
    pub(super) from: u64,
    /// If the first fetched record has this offset, it has to be this record.
    pub(super) verify: Option<Fingerprint>,
    /// A notice for the user.
    pub(super) notice: Option<String>,
    /// True if the old position was given up, and with it the log to which it belonged.
    pub(super) is_given_up: bool,
}

/// Why the job cannot continue in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CannotContinue {
    /// The broker has fewer records than the job has read. After a restart it may need a moment to
    /// know all of them.
    Shrunk,
    /// The records are gone.
    Lost(String),
}

/// Rounds up to milliseconds, the precision of Kafka's timestamps.
pub(super) const fn millis_from(micros: i64) -> i64 {
    micros.div_euclid(1_000) + (micros.rem_euclid(1_000) != 0) as i64
}

/// The time at which the job should start, for a request to a broker. There are no records before
/// 1970, and negative numbers have special meanings.
pub(super) fn start_millis(start: &Start) -> Option<i64> {
    match start {
        Start::At(at) => Some(millis_from(at.0).max(0)),
        _ => None,
    }
}

/// The job's choice, changed by seeded bugs.
pub(super) fn chosen<F: Faults>(choice: WhenGone) -> WhenGone {
    match choice {
        _ if F::has(Fault::LatestWhenGone) => WhenGone::Latest,
        WhenGone::Latest if F::has(Fault::EarliestForLatest) => WhenGone::Earliest,
        WhenGone::Fail if F::has(Fault::EarliestForFail) => WhenGone::Earliest,
        choice => choice,
    }
}

/// Decides where to continue in a partition.
pub(super) fn decide(
    partition: &TopicPartition,
    known: &LastKnown,
    start: &Start,
    when_gone: WhenGone,
    bounds: Bounds,
    shorter: Shorter,
) -> Result<Decision, CannotContinue> {
    let Bounds { low, high, .. } = bounds;
    let at = |next, not_before| Progress { next, not_before, ..Progress::default() };
    let progress = match (known, start) {
        (LastKnown::Read(progress) | LastKnown::MayBeRead(progress), _) => progress.clone(),
        // The end of a source that has one belongs to the other log, too.
        (
            LastKnown::Replaced(progress)
            | LastKnown::Elsewhere(progress, _)
            | LastKnown::Recreated(progress),
            _,
        ) => Progress { end: None, ..progress.clone() },
        (LastKnown::Found, _) | (LastKnown::Nothing, Start::Earliest) => at(low, None),
        (LastKnown::Nothing, Start::Latest) => at(high, None),
        (LastKnown::Nothing, Start::At(_)) => match bounds.at {
            Some(found) => at(found, None),
            None => at(high, start_millis(start)),
        },
        (LastKnown::Nothing, Start::Offsets(offsets)) => {
            let key = (partition.topic.clone(), partition.partition);
            at(offsets.get(&key).copied().unwrap_or(low), None)
        }
    };
    let next = progress.next;
    if let LastKnown::MayBeRead(_) = known {
        let bounds = Bounds { high: high.max(next), ..bounds };
        return fail_or_skip(&progress, WhenGone::Latest, bounds, unknown_text(partition, next));
    }
    let gone = match known {
        LastKnown::Replaced(_) => Some(replaced_text(partition, next)),
        LastKnown::Elsewhere(_, cluster) => Some(elsewhere_text(partition, next, cluster)),
        LastKnown::Recreated(_) => Some(recreated_text(partition, next)),
        _ if next < low => Some(removed_text(partition, next, low)),
        _ if next > high => match shorter {
            Shorter::Wait => return Err(CannotContinue::Shrunk),
            Shorter::Fetch => None,
            Shorter::Lost => Some(shrunk_text(partition, next, high)),
        },
        _ => None,
    };
    if let Some(what) = gone {
        return fail_or_skip(&progress, when_gone, bounds, what);
    }
    // The last record that was read still exists. If it is unchanged, so is the log.
    let verify = progress.last.filter(|last| last.offset >= low);
    let from = verify.map_or(next, |last| last.offset);
    let notice = (next > high).then(|| hidden_text(partition, next, high));
    Ok(Decision { progress, from, verify, notice, is_given_up: false })
}

/// Text: the oldest records are gone.
fn removed_text(partition: &TopicPartition, next: u64, low: u64) -> String {
    let count = low - next;
    format!(
        "partition {} of `{}` was read up to offset {next}, but its first record is now at offset \
         {low}: retention has removed up to {count} records that were not read",
        partition.partition, partition.topic
    )
}

/// Text: it is not known how far the partition was read.
fn unknown_text(partition: &TopicPartition, next: u64) -> String {
    format!(
        "partition {} of `{}` was read at least up to offset {next} before a failure, and the job \
         runs at most once",
        partition.partition, partition.topic
    )
}

/// Text: the position belongs to another cluster.
fn elsewhere_text(partition: &TopicPartition, next: u64, cluster: &str) -> String {
    format!(
        "partition {} of `{}` was read up to offset {next} in the Kafka cluster with the id \
         `{cluster}`, but the brokers now belong to another cluster, whose offsets have nothing to \
         do with that; if the brokers are the wrong ones, name those of the cluster `{cluster}`",
        partition.partition, partition.topic
    )
}

/// Text: an open transaction hides the end of the log.
fn hidden_text(partition: &TopicPartition, next: u64, high: u64) -> String {
    format!(
        "partition {} of `{}` was read up to offset {next}, but can now be read only up to \
         offset {high}: the source finds out whether records are lost, or a transaction that is \
         still open hides the rest, for whose end it then waits",
        partition.partition, partition.topic
    )
}

/// Text: another log has taken the place of the one that was read.
fn replaced_text(partition: &TopicPartition, next: u64) -> String {
    format!(
        "partition {} of `{}` was read up to offset {next}, but the record before that offset is \
         now another one: the topic was deleted and made again, or a broker has lost records that \
         it had acknowledged",
        partition.partition, partition.topic
    )
}

/// Text: the topic has another id.
fn recreated_text(partition: &TopicPartition, next: u64) -> String {
    format!(
        "partition {} of `{}` was read up to offset {next}, but the topic was deleted and made \
         again since, so its offsets belong to other records",
        partition.partition, partition.topic
    )
}

fn shrunk_text(partition: &TopicPartition, next: u64, high: u64) -> String {
    format!(
        "partition {} of `{}` was read up to offset {next}, but now ends at offset {high}: the \
         topic was deleted and made again, or a broker has lost records that it had acknowledged",
        partition.partition, partition.topic
    )
}

fn fail_or_skip(
    progress: &Progress,
    when_gone: WhenGone,
    bounds: Bounds,
    what: String,
) -> Result<Decision, CannotContinue> {
    let (next, place) = match when_gone {
        WhenGone::Fail => {
            return Err(CannotContinue::Lost(format!(
                "{what}. Choose how to go on: `when_gone(WhenGone::Earliest)` continues with the \
                 first record that is left, `when_gone(WhenGone::Latest)` after the last one, and \
                 --fresh starts the job over with only the records that are left, so its results \
                 then lack all earlier ones"
            )));
        }
        WhenGone::Earliest => (bounds.low, "the first record that is left"),
        WhenGone::Latest => (bounds.high, "the next new record"),
    };
    let passed = next.saturating_sub(progress.next);
    let notice =
        format!("{what}. It goes on with {place}, at {next}: {passed} offsets are skipped");
    // An end that the log does not have belongs to another log.
    let end = progress.end.filter(|end| *end <= bounds.high);
    let progress = Progress { next, end, last: None, ..progress.clone() };
    let notice = Some(notice);
    Ok(Decision { progress, from: next, verify: None, notice, is_given_up: true })
}

/// Identifies a record that was read.
pub(super) fn fingerprint(
    offset: u64,
    timestamp: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Fingerprint {
    let crc = crc32c::crc32c(key.unwrap_or_default());
    let crc = crc32c::crc32c_append(crc, value.unwrap_or_default());
    Fingerprint { offset, timestamp, crc }
}

/// Converts a timestamp to an event time in microseconds.
#[inline]
pub(super) const fn micros(millis: i64) -> Option<i64> {
    if millis == NO_TIMESTAMP { None } else { Some(millis.saturating_mul(1_000)) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use gear_core::time::EventTime;

    use super::*;

    fn partition() -> TopicPartition {
        TopicPartition { topic: "events".to_owned(), partition: 3 }
    }

    fn decided(
        known: &LastKnown,
        start: &Start,
        when_gone: WhenGone,
        bounds: Bounds,
    ) -> Result<(u64, u64, Option<String>), CannotContinue> {
        let decision = decide(&partition(), known, start, when_gone, bounds, Shorter::Lost)?;
        Ok((decision.from, decision.progress.next, decision.notice))
    }

    fn log(low: u64, high: u64, at: Option<u64>) -> Bounds {
        Bounds { low, high, at }
    }

    fn read(next: u64) -> LastKnown {
        let last = next.checked_sub(1).map(|offset| fingerprint(offset, 5, None, Some(b"v")));
        LastKnown::Read(Progress { next, last, ..Progress::default() })
    }

    #[test]
    fn a_partition_begins_where_the_job_says() {
        let begin = |start: &Start, bounds| {
            decided(&LastKnown::Nothing, start, WhenGone::Fail, bounds).map(|(from, next, _)| {
                assert_eq!(from, next);
                from
            })
        };
        assert_eq!(begin(&Start::Earliest, log(4, 9, None)), Ok(4));
        assert_eq!(begin(&Start::Latest, log(4, 9, None)), Ok(9));
        assert_eq!(begin(&Start::At(EventTime(1)), log(4, 9, Some(6))), Ok(6));
        assert_eq!(begin(&Start::At(EventTime(1)), log(4, 9, None)), Ok(9));
        let offsets = Start::Offsets([(("events".to_owned(), 3), 7)].into());
        assert_eq!(begin(&offsets, log(4, 9, None)), Ok(7));
        assert_eq!(begin(&Start::Offsets(BTreeMap::new()), log(4, 9, None)), Ok(4));
        assert!(matches!(begin(&offsets, log(4, 6, None)), Err(CannotContinue::Lost(_))));
        let found = decided(&LastKnown::Found, &Start::Latest, WhenGone::Fail, log(0, 9, None));
        assert_eq!(found, Ok((0, 0, None)));
    }

    #[test]
    fn a_position_is_gone_on_from_with_the_record_before_it() {
        let at = |next, low, high| {
            decided(&read(next), &Start::Latest, WhenGone::Fail, log(low, high, None))
        };
        assert_eq!(at(7, 4, 9), Ok((6, 7, None)));
        assert_eq!(at(9, 4, 9), Ok((8, 9, None)));
        // Retention has removed exactly the records that were read.
        assert_eq!(at(4, 4, 9), Ok((4, 4, None)));
        assert_eq!(at(0, 0, 9), Ok((0, 0, None)));
    }

    #[test]
    fn what_is_gone_is_told_with_the_choice_or_passed_and_counted() {
        let gone = |when_gone, known: &LastKnown, bounds| {
            decided(known, &Start::Latest, when_gone, bounds)
        };
        let Err(CannotContinue::Lost(said)) = gone(WhenGone::Fail, &read(3), log(8, 10, None))
        else {
            panic!("it is lost")
        };
        for part in ["`events`", "partition 3", "5 records", "Earliest", "Latest", "--fresh"] {
            assert!(said.contains(part), "{part}: {said}");
        }
        let (from, next, notice) = gone(WhenGone::Earliest, &read(3), log(8, 10, None)).unwrap();
        assert!(notice.unwrap().contains("at 8: 5 offsets are skipped"));
        assert_eq!((from, next), (8, 8));
        let (from, _, notice) = gone(WhenGone::Latest, &read(3), log(8, 10, None)).unwrap();
        assert!(notice.unwrap().contains("at 10: 7 offsets are skipped"));
        assert_eq!(from, 10);
        let (from, _, notice) = gone(WhenGone::Earliest, &read(12), log(0, 2, None)).unwrap();
        assert!(notice.unwrap().contains("now ends at offset 2"));
        assert_eq!(from, 0);
        let LastKnown::Read(progress) = read(5) else { unreachable!("it was read") };
        let (from, _, notice) =
            gone(WhenGone::Earliest, &LastKnown::Replaced(progress), log(0, 9, None)).unwrap();
        assert!(notice.unwrap().contains("made again"));
        assert_eq!(from, 0);
        let bounds = Bounds { low: 0, high: 2, at: None };
        let shorter = |shorter| {
            decide(&partition(), &read(12), &Start::Latest, WhenGone::Latest, bounds, shorter)
        };
        let waits = shorter(Shorter::Wait);
        assert_eq!(waits, Err(CannotContinue::Shrunk), "a broker may not know yet what it has");
        let hidden = shorter(Shorter::Fetch).unwrap();
        assert_eq!((hidden.from, hidden.progress.next), (11, 12));
        assert!(hidden.notice.unwrap().contains("a transaction that is still open"));
    }

    #[test]
    fn what_may_have_been_read_is_skipped_and_counted() {
        let LastKnown::Read(progress) = read(3) else { unreachable!("it was read") };
        let known = LastKnown::MayBeRead(progress);
        let decided = |bounds| decided(&known, &Start::Earliest, WhenGone::Fail, bounds).unwrap();
        let (from, next, notice) = decided(log(0, 10, None));
        assert_eq!((from, next), (10, 10));
        let notice = notice.unwrap();
        assert!(notice.contains("at most once"), "{notice}");
        assert!(notice.contains("at 10: 7 offsets are skipped"), "{notice}");
        assert_eq!(decided(log(0, 2, None)).0, 3, "a broker may not know yet what it has");
    }

    #[test]
    fn a_position_of_another_cluster_is_gone() {
        let LastKnown::Read(progress) = read(5) else { unreachable!("it was read") };
        let known = LastKnown::Elsewhere(progress, "one".to_owned());
        let at = |when_gone| decided(&known, &Start::Latest, when_gone, log(0, 9, None));
        let Err(CannotContinue::Lost(said)) = at(WhenGone::Fail) else { panic!("it is lost") };
        assert!(said.contains("the Kafka cluster with the id `one`"), "{said}");
        assert_eq!(at(WhenGone::Earliest).map(|(from, next, _)| (from, next)), Ok((0, 0)));
    }

    #[test]
    fn a_time_between_two_milliseconds_is_the_later_one() {
        assert_eq!(
            [-1_001, -1_000, -999, 0, 1, 999, 1_000, 1_001].map(millis_from),
            [-1, -1, 0, 0, 1, 1, 1, 2]
        );
        assert_eq!(start_millis(&Start::At(EventTime::MIN)), Some(0));
    }
}
