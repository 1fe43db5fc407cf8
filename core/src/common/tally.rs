//! Warnings about what can happen to many records: one for the first record of each cause, and
//! then the count at growing intervals. So a fault is told at once, and cannot flood the log.

use alloc::collections::BTreeMap;
use alloc::string::String;

use crate::common::backoff::Backoff;
use crate::time::{Duration, Time};

/// The least times between two warnings about one cause.
const INTERVALS: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(3_600));
/// Further causes count as one. A message that quotes its record makes a cause of each.
const CAUSES_MAX: usize = 10;

/// Counts records by their causes `C`.
#[derive(Clone, Debug)]
pub struct Tally<C> {
    causes: BTreeMap<Option<C>, CauseCount>,
    /// When the next warning is due; none if all is told.
    due: Option<Time>,
}

#[derive(Clone, Debug)]
struct CauseCount {
    count: u64,
    warnings: u32,
    not_before: Time,
    /// The first record since the last warning.
    untold: Option<String>,
}

/// A warning that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueWarning {
    /// All records of the cause so far.
    pub count: u64,
    /// One that no earlier warning has counted.
    pub example: String,
}

impl<C> Default for Tally<C> {
    fn default() -> Self {
        Self { causes: BTreeMap::new(), due: None }
    }
}

impl<C: Ord> Tally<C> {
    /// Counts a record. `example` describes it, if a warning will show it.
    pub fn add(&mut self, cause: C, example: impl FnOnce() -> String) {
        self.add_many(cause, 1, example);
    }

    /// As [`Self::add`], for this many records.
    pub(crate) fn add_many(&mut self, cause: C, count: u64, example: impl FnOnce() -> String) {
        let cause = Some(cause);
        let has_room = self.causes.len() < CAUSES_MAX || self.causes.contains_key(&cause);
        let new = || CauseCount { count: 0, warnings: 0, not_before: Time::ZERO, untold: None };
        let counted = self.causes.entry(cause.filter(|_| has_room)).or_insert_with(new);
        counted.count += count;
        counted.untold.get_or_insert_with(example);
        self.due = Some(self.due.map_or(counted.not_before, |due| due.min(counted.not_before)));
    }

    /// The next warning to show now, if there is one.
    #[inline]
    pub fn take_due(&mut self, now: Time) -> Option<DueWarning> {
        self.due.filter(|due| *due <= now).and_then(|_| self.take(now))
    }

    #[cold]
    fn take(&mut self, now: Time) -> Option<DueWarning> {
        let counted =
            self.causes.values_mut().find(|it| it.untold.is_some() && it.not_before <= now)?;
        let due = DueWarning { count: counted.count, example: counted.untold.take()? };
        counted.not_before = now + INTERVALS.pause(counted.warnings);
        counted.warnings = counted.warnings.saturating_add(1);
        let untold = self.causes.values().filter(|it| it.untold.is_some());
        self.due = untold.map(|it| it.not_before).min();
        Some(due)
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn a_cause_is_told_at_once_and_then_at_growing_intervals_also_after_its_last_record() {
        let (mut tally, mut told) = (Tally::default(), Vec::new());
        for second in 0..200 {
            let causes = [(second <= 100, 'a'), (second == 5, 'b')];
            causes.iter().filter(|it| it.0).for_each(|(_, it)| tally.add(*it, || it.to_string()));
            let now = Time::ZERO + Duration::from_secs(second);
            let due = core::iter::from_fn(|| tally.take_due(now));
            told.extend(due.map(|it| alloc::format!("{second}: {} {}", it.count, it.example)));
        }
        assert_eq!(told, ["0: 1 a", "5: 1 b", "10: 11 a", "30: 31 a", "70: 71 a", "150: 101 a"]);
    }

    #[test]
    fn many_causes_give_few_warnings_and_all_are_counted() {
        let mut tally = Tally::default();
        (0..1_000).for_each(|cause| tally.add(cause, String::new));
        let counts: Vec<_> =
            core::iter::from_fn(|| tally.take_due(Time::ZERO)).map(|it| it.count).collect();
        assert_eq!((counts.len(), counts.iter().sum()), (CAUSES_MAX + 1, 1_000));
    }
}
