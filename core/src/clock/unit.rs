//! Notices event times that were probably read with the wrong unit.
//!
//! A number does not tell its unit. But if milliseconds are taken for microseconds, decades shrink
//! to a few days of January 1970, and real records seldom begin there.

use alloc::format;
use alloc::string::String;
use core::ops::Range;

use crate::time::EventTime;

/// The years from 2000 to 2049, in microseconds. With more of them, the warning would also come for
/// more of the small times that tests use.
const USUAL: Range<i64> = 946_684_800_000_000..2_524_608_000_000_000;

/// What to do about a wrong unit.
pub(super) const HOW_TO_NAME: &str = "To name the unit, read the time as a number and call \
    `EventTime::from_seconds`, `from_millis` or `from_nanos`; a field of the type `EventTime` \
    takes a number for microseconds";

/// How an event time differs from a usual one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnitMistake {
    MillionTimesSmaller,
    ThousandTimesSmaller,
    ThousandTimesLarger,
}

impl UnitMistake {
    /// The mistake that turns a usual time into `at`, if there is one.
    pub(super) fn of(at: EventTime) -> Option<Self> {
        let all =
            [Self::MillionTimesSmaller, Self::ThousandTimesSmaller, Self::ThousandTimesLarger];
        let mistake = all.into_iter().find(|mistake| USUAL.contains(&mistake.undo(at).0))?;
        // Such times are in the first hour of 1970, like those of many tests. But tests count in
        // whole seconds or milliseconds.
        (mistake != Self::MillionTimesSmaller || at.0 % 1_000 != 0).then_some(mistake)
    }

    const fn undo(self, at: EventTime) -> EventTime {
        match self {
            Self::MillionTimesSmaller => EventTime::from_seconds(at.0),
            Self::ThousandTimesSmaller => EventTime::from_millis(at.0),
            Self::ThousandTimesLarger => EventTime::from_nanos(at.0),
        }
    }

    const fn guess(self) -> &'static str {
        match self {
            Self::MillionTimesSmaller => "seconds taken for microseconds",
            Self::ThousandTimesSmaller => {
                "milliseconds taken for microseconds, or seconds for milliseconds"
            }
            Self::ThousandTimesLarger => {
                "nanoseconds taken for microseconds, or milliseconds for seconds"
            }
        }
    }
}

/// A record whose time was probably read with the wrong unit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WrongUnit {
    partition: u32,
    at: EventTime,
    mistake: UnitMistake,
}

impl WrongUnit {
    /// The number of its partition.
    pub(crate) const fn partition(&self) -> u32 {
        self.partition
    }

    /// False for a whole second in January 1970, at which made-up input may begin.
    pub(crate) const fn is_certain(&self) -> bool {
        !matches!(self.mistake, UnitMistake::ThousandTimesSmaller) || self.at.0 % 1_000_000 != 0
    }

    /// Tells the user about it. `partition` is the name of its partition.
    pub(crate) fn describe(&self, partition: &str) -> String {
        format!(
            "a record of {partition} has the time {}, which is probably {} in another unit: {}. \
             {HOW_TO_NAME}",
            self.at,
            self.mistake.undo(self.at),
            self.mistake.guess()
        )
    }
}

/// What a task knows about the unit of its event times.
#[derive(Clone, Copy, Debug)]
pub(super) enum TimeUnitCheck {
    Unsuspected,
    /// The user has not been told yet.
    Wrong(WrongUnit),
    Told,
}

impl TimeUnitCheck {
    /// One of the first records of a partition. `earliest` is the least time of those before it: a
    /// partition that has begun at 0 reaches any time without a mistake.
    pub(super) fn on_early_record(
        &mut self,
        partition: u32,
        at: EventTime,
        earliest: Option<EventTime>,
    ) {
        if matches!(self, Self::Unsuspected)
            && let Some(mistake) = UnitMistake::of(at)
            && earliest.is_none_or(|earliest| USUAL.contains(&mistake.undo(earliest).0))
        {
            *self = Self::Wrong(WrongUnit { partition, at, mistake });
        }
    }

    /// The record for which the job has to stop.
    pub(super) fn certain(&self) -> Option<WrongUnit> {
        let Self::Wrong(wrong) = *self else { return None };
        Some(wrong).filter(WrongUnit::is_certain)
    }

    /// The record of which the user should know, once.
    pub(super) const fn take(&mut self) -> Option<WrongUnit> {
        let Self::Wrong(wrong) = *self else { return None };
        *self = Self::Told;
        Some(wrong)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{PartitionClocks, Watermarks};
    use super::*;
    use crate::time::Time;

    /// The warning about a partition with these times in microseconds.
    fn told(times: &[i64]) -> Option<String> {
        let mut clocks = PartitionClocks::new(Watermarks::monotonic(), 1, Time::ZERO);
        times.iter().for_each(|at| clocks.on_record(0, EventTime(*at)));
        let first = clocks.take_wrong_unit();
        times.iter().for_each(|at| clocks.on_record(0, EventTime(*at)));
        assert!(clocks.take_wrong_unit().is_none(), "it is told once");
        first.map(|wrong| wrong.describe("events"))
    }

    #[test]
    fn each_other_unit_is_told_with_the_time_that_was_meant() {
        for (factor, guess) in [(1, "seconds"), (1_000, "milli"), (1_000_000_000, "nano")] {
            let text = told(&[1_795_161_600 * factor]).expect("the unit is wrong");
            let meant = format!("probably 2026-11-20T08:00:00Z in another unit: {guess}");
            assert!(text.contains(&meant) && text.ends_with(HOW_TO_NAME), "{text}");
        }
        assert!(told(&[1_700_000_000, 1_700_000_001]).is_some());
    }

    #[test]
    fn real_times_and_those_of_tests_are_not_suspected() {
        const SECOND: i64 = 1_000_000;
        let alone = [i64::MIN, -SECOND, 0, 1_200 * SECOND, 1_795_161_600 * SECOND, i64::MAX];
        for at in alone {
            assert_eq!(told(&[at]), None, "{at}");
        }
        assert_eq!(told(&[0, 20 * 86_400 * SECOND]), None);
    }
}
