//! What the records of a log mean together: which of them count, and which are void.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::record::{EpochRecord, Record, RecordError, TaskKey};
use crate::id::{AppTerm, Attempt, Epoch, LogNumber};

/// The records of a log by number, each as far as it could be read.
pub type Records = BTreeMap<LogNumber, Result<Record, RecordError>>;

/// The content of a log. Every reader has to understand it in the same way.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// The committed epochs that still exist, in rising order of number and epoch.
    pub epochs: Vec<(LogNumber, EpochRecord)>,
    /// The last epoch of a finished or stopped app, if all output is visible.
    pub closed: Option<Epoch>,
    /// Records that cannot be read, from the floor upwards.
    pub damaged: Vec<DamagedRecord>,
    /// The attempt in which each task was last about to be deployed, as far as these records still
    /// exist.
    pub attempts: BTreeMap<TaskKey, Attempt>,
    /// How many tasks each processor was last about to get, as far as these records still exist,
    /// and the first attempt with this number; 0 if there is no record of another one.
    pub numbers: BTreeMap<String, (u32, Attempt)>,
    /// The highest term of the records that count.
    pub term: AppTerm,
    /// Records that can be deleted as soon as the floor is above them: epochs that do not count,
    /// because they are void, superseded or already below the floor, and all attempts.
    pub stale: Vec<LogNumber>,
}

impl History {
    /// True if a sink has saved something in the last epoch, and its output may not be visible.
    #[must_use]
    pub fn has_waiting_output(&self) -> bool {
        let last = self.epochs.last().map(|(_, record)| record);
        let open = last.filter(|it| self.closed < Some(it.epoch));
        open.is_some_and(|it| it.tasks.values().any(|task| !task.pending.is_empty()))
    }

    /// True if the job has read all its input, and nothing is left to do: no output waits, and no
    /// record can be replayed.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        let is_complete = |it: &EpochRecord| it.finished && it.aside == Default::default();
        self.epochs.last().is_some_and(|(_, it)| is_complete(it)) && !self.has_waiting_output()
    }

    /// True if the records of this object are in the quarantine as of the last epoch.
    #[must_use]
    pub fn is_quarantined(&self, object: &str) -> bool {
        self.epochs.last().is_some_and(|(_, record)| record.aside.holds(object))
    }

    /// The last committed epoch, for a reader that does not run the app.
    ///
    /// # Errors
    /// A damaged record behind it, which may be that of a later epoch.
    pub fn into_last_epoch(mut self) -> Result<Option<(LogNumber, EpochRecord)>, DamagedRecord> {
        let last = self.epochs.pop();
        let is_later = |it: &DamagedRecord| last.as_ref().is_none_or(|(last, _)| it.number > *last);
        self.damaged.into_iter().find(is_later).map_or(Ok(last), Err)
    }
}

/// A record that cannot be read.
#[derive(Clone, Debug, PartialEq)]
pub struct DamagedRecord {
    /// Its number.
    pub number: LogNumber,
    /// The reason.
    pub error: RecordError,
}

/// Applies the rules to all records of a log.
///
/// * Below the highest floor that a record states, no record counts. Numbers there may have been
///   freed, and a very late request may have written to one of them.
/// * A record is void if its term is lower than that of an earlier fence. A record that counts
///   comes after a fence of its own term, so it raises the term as a fence does.
#[must_use]
pub fn settle(records: &Records) -> History {
    let mut history = History::default();
    let floor = floor(records);
    for (&number, record) in records {
        if matches!(record, Ok(Record::Attempt(_))) {
            history.stale.push(number);
        }
        if number < floor {
            if matches!(record, Ok(Record::Epoch(_))) {
                history.stale.push(number);
            }
            continue;
        }
        let record = match record {
            Ok(record) => record,
            Err(error) => {
                history.damaged.push(DamagedRecord { number, error: error.clone() });
                continue;
            }
        };
        if record.term() < history.term {
            if matches!(record, Record::Epoch(_)) {
                history.stale.push(number);
            }
            continue;
        }
        history.term = record.term();
        match record {
            Record::Fence(_) => {}
            Record::Epoch(epoch) => {
                // An epoch that is taken again is not the one that was closed.
                history.closed = history.closed.filter(|closed| *closed < epoch.epoch);
                push(&mut history, number, epoch);
            }
            Record::Closed(closed) => history.closed = Some(closed.epoch),
            Record::Attempt(record) => {
                for task in &record.tasks {
                    let first = (task.parallelism, Attempt(0));
                    let known = history.numbers.entry(task.uid.clone()).or_insert(first);
                    if known.0 != task.parallelism {
                        *known = (task.parallelism, record.attempt);
                    }
                    history.attempts.insert(task.clone(), record.attempt);
                }
            }
        }
    }
    assert!(history.epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1.epoch < b.1.epoch));
    history
}

/// Adds an epoch. It cancels all earlier records of the same or later epochs, because the app had
/// rolled back behind them.
fn push(history: &mut History, number: LogNumber, record: &EpochRecord) {
    while let Some((before, _)) = history.epochs.pop_if(|(_, last)| last.epoch >= record.epoch) {
        history.stale.push(before);
    }
    history.epochs.push((number, record.clone()));
}

/// The highest floor that a record states. Below it, no record counts.
pub(super) fn floor(records: &Records) -> LogNumber {
    let floors = records.values().filter_map(|record| match record {
        Ok(Record::Epoch(epoch)) => Some(epoch.floor),
        _ => None,
    });
    floors.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::super::record::{AttemptRecord, ClosedRecord, Fence, Identity};
    use super::*;

    fn fence(term: u64) -> Record {
        Record::Fence(Fence {
            term: AppTerm(term),
            incarnation: term,
            identity: Identity::default(),
        })
    }

    fn epoch(term: u64, epoch: u64, floor: u64) -> Record {
        Record::Epoch(EpochRecord {
            term: AppTerm(term),
            epoch: Epoch(epoch),
            floor: LogNumber(floor),
            ..EpochRecord::default()
        })
    }

    fn settled(records: &[(u64, Record)]) -> History {
        settle(&records.iter().cloned().map(|(n, record)| (LogNumber(n), Ok(record))).collect())
    }

    fn epochs(history: &History) -> Vec<u64> {
        history.epochs.iter().map(|(_, record)| record.epoch.0).collect()
    }

    #[test]
    fn a_record_behind_a_higher_fence_is_void() {
        let history = settled(&[
            (1, fence(1)),
            (2, epoch(1, 1, 0)),
            (3, fence(2)),
            (4, epoch(1, 2, 0)),
            (5, epoch(2, 2, 0)),
        ]);
        assert_eq!(epochs(&history), [1, 2]);
        assert_eq!(history.epochs[1].1.term, AppTerm(2));
        assert_eq!(history.stale, [LogNumber(4)]);
    }

    #[test]
    fn a_fence_that_came_late_into_a_freed_number_voids_nothing() {
        // Numbers 2 to 4 had been deleted when the fence of term 2 was written to one of them.
        let history =
            settled(&[(1, fence(1)), (3, fence(2)), (5, epoch(1, 4, 4)), (6, epoch(1, 5, 5))]);
        assert_eq!(epochs(&history), [4, 5]);
    }

    #[test]
    fn the_last_attempt_of_each_task_is_known() {
        let attempt = |term: u64, count: u64, tasks: &[u32]| {
            let task = |index: &u32| TaskKey { uid: "count".into(), index: *index, parallelism: 2 };
            Record::Attempt(AttemptRecord {
                term: AppTerm(term),
                attempt: Attempt(Attempt::before(AppTerm(term)).0 + count),
                identity: Identity::default(),
                tasks: tasks.iter().map(task).collect(),
            })
        };
        let log = [
            (1, fence(1)),
            (2, attempt(1, 1, &[0, 1])),
            (3, epoch(1, 1, 0)),
            (4, attempt(1, 2, &[1])),
            (5, fence(2)),
            (6, attempt(1, 3, &[0, 1])),
        ];
        let history = settled(&log);
        let attempts: Vec<_> =
            history.attempts.iter().map(|(task, attempt)| (task.index, attempt.count())).collect();
        assert_eq!(attempts, [(0, 1), (1, 2)], "the attempt of a fenced app master does not count");
        assert_eq!(history.stale, [LogNumber(2), LogNumber(4), LogNumber(6)]);
        let later = settled(&[&log[..], &[(7, epoch(2, 2, 3))]].concat());
        assert_eq!(later.attempts.len(), 1, "attempts below the floor do not count either");
    }

    #[test]
    fn an_attempt_says_how_many_tasks_a_processor_has_and_since_when() {
        let attempt = |count: u64, parallelism: u32, index: u32| {
            Record::Attempt(AttemptRecord {
                term: AppTerm(1),
                attempt: Attempt(count),
                identity: Identity::default(),
                tasks: [TaskKey { uid: "count".into(), index, parallelism }].into(),
            })
        };
        let log = [
            (1, fence(1)),
            (2, attempt(1, 2, 0)),
            (3, attempt(2, 2, 1)),
            (4, attempt(3, 3, 0)),
            (5, attempt(4, 2, 0)),
            (6, attempt(5, 2, 1)),
        ];
        let number = |records: usize| settled(&log[..records]).numbers["count"];
        assert_eq!(number(3), (2, Attempt(0)), "there was no other number");
        assert_eq!(number(4), (3, Attempt(3)));
        // Tasks of the first two attempts do not count any more, whichever index they have.
        assert_eq!([number(5), number(6)], [(2, Attempt(4)); 2]);
    }

    #[test]
    fn an_epoch_taken_again_ends_those_before_it() {
        let history =
            settled(&[(1, fence(1)), (2, epoch(1, 7, 0)), (3, fence(2)), (4, epoch(2, 7, 0))]);
        assert_eq!(epochs(&history), [7]);
        assert_eq!(history.stale, [LogNumber(2)]);
    }

    #[test]
    fn an_epoch_taken_again_is_not_closed() {
        let (term, epoch_7, identity) = (AppTerm(1), Epoch(7), Identity::default());
        let closed = Record::Closed(ClosedRecord { term, epoch: epoch_7, identity });
        let log = [(1, fence(1)), (2, epoch(1, 7, 0)), (3, closed), (4, fence(2))];
        assert_eq!(settled(&log).closed, Some(epoch_7));
        let again = [&log[..], &[(5, epoch(2, 7, 0))]].concat();
        assert_eq!(settled(&again).closed, None);
    }
}
