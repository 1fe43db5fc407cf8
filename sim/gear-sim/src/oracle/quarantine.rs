//! The quarantine holds exactly the records that fail, each once, except those that an operator has
//! deleted.

use gear_core::dataplane::flow::chain::push::Quarantined;
use gear_core::dataplane::task::QuarantineGroup;
use gear_core::protocol::message::ReplayCounts;

use super::{counted, once};

/// The quarantined records that an operator has deleted. They are all of one group.
#[derive(Clone, Debug, Default)]
pub struct Deleted {
    group: Option<QuarantineGroup>,
    records: Vec<Quarantined>,
    /// How many of them the operator was told.
    told: u64,
}

impl Deleted {
    /// An operator wants to delete a group. Returns the first one that was ever named, and that is
    /// the only one to delete: the commit log does not say which group a task has deleted.
    pub fn choose(&mut self, group: QuarantineGroup) -> QuarantineGroup {
        *self.group.get_or_insert(group)
    }

    /// True if the operator deletes a group.
    #[must_use]
    pub const fn is_chosen(&self) -> bool {
        self.group.is_some()
    }

    /// The deleted records.
    #[must_use]
    pub fn records(&self) -> &[Quarantined] {
        &self.records
    }

    /// These records of a processor have left the quarantine with one epoch, and `returned` of them
    /// are in it again. The others are deleted.
    ///
    /// # Errors
    /// The rule that is broken.
    pub fn left(
        &mut self,
        processor: &str,
        records: Vec<Quarantined>,
        returned: u64,
    ) -> Result<(), String> {
        let deleted = (records.len() as u64).saturating_sub(returned);
        if deleted == 0 {
            return Ok(());
        }
        let is_meant = |record: &Quarantined| Some(QuarantineGroup::of(record)) == self.group;
        let meant: Vec<Quarantined> = records.into_iter().filter(is_meant).collect();
        if meant.len() as u64 != deleted {
            let meant = meant.len();
            return Err(format!(
                "quarantine: {deleted} records of {processor} were deleted, but the operator \
                 meant {meant}"
            ));
        }
        self.records.extend(meant);
        Ok(())
    }

    /// An operator is told that this many records were deleted.
    ///
    /// # Errors
    /// The rule that is broken.
    pub fn told(&mut self, deleted: u64) -> Result<(), String> {
        self.told += deleted;
        let (told, logged) = (self.told, self.records.len());
        if told > logged as u64 {
            return Err(format!(
                "quarantine: an operator was told that {told} records were deleted; the log says \
                 {logged}"
            ));
        }
        Ok(())
    }
}

/// Compares the quarantined records with the expected ones: operators and bytes. If an app was
/// ended early, `part` is true, and records may be missing.
#[must_use]
pub fn judge(
    expected: &[(String, Vec<u8>)],
    found: Vec<(String, Vec<u8>)>,
    part: bool,
) -> Vec<String> {
    let mut difference = counted(found);
    for (operator, bytes) in expected {
        *difference.entry((operator.clone(), cut(bytes))).or_default() -= 1;
    }
    let is_wrong = |count: i64| count > 0 || count < 0 && !part;
    let wrong = difference.into_iter().filter(|(_, count)| is_wrong(*count));
    let wrong = wrong.map(|((operator, bytes), count)| {
        let what = if count > 0 { "too often" } else { "too rarely" };
        let count = count.abs();
        format!("quarantine: {bytes:02x?} of {operator} was quarantined {count} times {what}")
    });
    wrong.take(5).collect()
}

/// As [`judge`], for a job that runs at least once: a record may be quarantined again.
#[must_use]
pub(crate) fn judge_repeated(
    expected: &[(String, Vec<u8>)],
    found: Vec<(String, Vec<u8>)>,
    part: bool,
) -> Vec<String> {
    let expected = expected.iter().map(|(operator, bytes)| (operator.clone(), cut(bytes)));
    let expected: Vec<_> = expected.collect();
    judge(&expected, once(found, &expected), part)
}

/// Judges the replay of records that still fail: their operators refuse them again. An operator
/// that asks a service takes a record at once, and refuses it only after the answer.
///
/// # Errors
/// The rule that is broken.
pub(crate) fn judge_replay(counts: &ReplayCounts, asks: bool) -> Result<(), String> {
    if counts.replayed > 0 && !asks {
        return Err(format!("a replay accepted records that still fail: {counts:?}"));
    }
    Ok(())
}

/// A record as the quarantine keeps it.
pub(crate) fn cut(bytes: &[u8]) -> Vec<u8> {
    bytes[..bytes.len().min(gear_core::common::limits::QUARANTINED_BYTES_MAX)].to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_record_is_put_aside_once() {
        let poison = |byte| ("op".to_owned(), vec![byte]);
        assert!(judge(&[poison(1), poison(2)], vec![poison(2), poison(1)], false).is_empty());
        assert_eq!(judge(&[poison(1)], vec![poison(1), poison(1)], true).len(), 1, "twice");
        assert_eq!(judge(&[poison(1)], vec![], false).len(), 1, "lost");
        assert!(judge(&[poison(1)], vec![], true).is_empty(), "not read yet");
        assert_eq!(judge(&[], vec![poison(1)], true).len(), 1, "never poison");
    }

    #[test]
    fn only_an_operator_that_asks_takes_a_record_that_still_fails() {
        let counts = |replayed| ReplayCounts { replayed, refused: 2, ..ReplayCounts::default() };
        assert_eq!(judge_replay(&counts(0), false), Ok(()));
        assert!(judge_replay(&counts(1), false).is_err());
        assert_eq!(judge_replay(&counts(1), true), Ok(()), "it still waits for the answer");
    }

    #[test]
    fn only_the_chosen_group_is_deleted() {
        let record = |error: &str| Quarantined { error: error.into(), ..Quarantined::default() };
        let all = || vec![record("too long"), record("poison"), record("poison")];
        let [group, other] =
            ["poison", "too long"].map(|error| QuarantineGroup::of(&record(error)));
        let mut deleted = Deleted::default();
        assert_eq!([deleted.choose(group), deleted.choose(other)], [group; 2]);
        assert_eq!(deleted.left("op", all(), 3), Ok(()), "they were replayed");
        assert!(deleted.records().is_empty());
        assert_eq!(deleted.left("op", all(), 1), Ok(()));
        assert!(deleted.left("op", all(), 2).is_err(), "one of the group is still there");
        assert!(deleted.left("op", all(), 0).is_err(), "one of them is of another group");
        assert_eq!(deleted.left("op", vec![record("poison")], 0), Ok(()));
        assert_eq!(deleted.records(), [record("poison"), record("poison"), record("poison")]);
        assert_eq!(deleted.told(3), Ok(()));
        assert!(deleted.told(1).is_err(), "there are no more");
    }

    #[test]
    fn a_job_that_runs_at_least_once_may_put_a_record_aside_again() {
        let poison = |byte| ("op".to_owned(), vec![byte]);
        assert!(judge_repeated(&[poison(1)], vec![poison(1), poison(1)], false).is_empty());
        assert_eq!(judge_repeated(&[poison(1), poison(1)], vec![poison(1)], false).len(), 1);
        assert_eq!(judge_repeated(&[poison(1)], vec![poison(2), poison(1)], false).len(), 1);
    }
}
