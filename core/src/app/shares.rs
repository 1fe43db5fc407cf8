//! Stops an app whose quarantine gets most records of an operator for a minute. A job without an
//! end has no exit status that could say that its results are incomplete.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::master::AppMaster;
use super::outcome::Failure;
use crate::common::fault::Faults;
use crate::effect::Effect;
use crate::id::{ProcessorId, TaskId};
use crate::protocol::message::{RecentQuarantine, TaskSnapshot};
use crate::time::{Duration, Time};

/// An app fails after this many periods in a row, not counting those without records. One burst of
/// old or bad records must not stop it.
const PERIODS_MAX: u32 = 6;
const PERIOD: Duration = Duration::from_secs(10);
/// Fewer quarantined records than this never fail an app.
const RECORDS_MIN: u64 = 100;

/// The shares of late records and of refused ones, for each processor.
#[derive(Clone, Debug, Default)]
pub(super) struct QuarantineShares(BTreeMap<ProcessorId, [QuarantineShare; 2]>);

/// How many of the recent records of a processor were quarantined for one cause.
#[derive(Clone, Debug, Default)]
struct QuarantineShare {
    /// When the present period began, its records, and the quarantined ones of these.
    since: Time,
    input: u64,
    quarantined: u64,
    /// The last periods in which most records were quarantined, and these records.
    periods: u32,
    in_periods: u64,
}

impl QuarantineShare {
    /// Takes the counts of a task. Returns the quarantined records if they have been most of them
    /// for too long.
    fn add(&mut self, now: Time, input: u64, quarantined: u64) -> Option<u64> {
        if self.input == 0 {
            self.since = now;
        }
        (self.input, self.quarantined) = (self.input + input, self.quarantined + quarantined);
        if now.since(self.since) < PERIOD {
            return None;
        }
        let Self { input, quarantined, periods, in_periods, .. } = core::mem::take(self);
        if 2 * quarantined > input {
            (self.periods, self.in_periods) = (periods + 1, in_periods + quarantined);
        }
        (self.periods >= PERIODS_MAX && self.in_periods >= RECORDS_MIN).then_some(self.in_periods)
    }
}

impl<F: Faults> AppMaster<F> {
    /// Takes the counts of a task's snapshot. False if that snapshot must not commit.
    pub(super) fn accepts_snapshot(
        &mut self,
        now: Time,
        task: TaskId,
        snapshot: &mut TaskSnapshot,
        out: &mut Vec<Effect>,
    ) -> bool {
        self.count_for_probation(task, &snapshot.recent);
        let RecentQuarantine { input, late, refused, .. } = core::mem::take(&mut *snapshot.recent);
        // A user has asked for these records, and hears what has become of them.
        if self.replays.count_late(late.count) {
            return true;
        }
        let known = self.run.as_ref().and_then(|run| run.counts.get(&task));
        let input = input + snapshot.records.saturating_sub(known.map_or(0, |it| it.records));
        let [of_late, of_refused] = self.shares.0.entry(task.processor).or_default();
        let lasting_late = of_late.add(now, input, late.count);
        let lasting = of_refused.add(now, input, refused.count).filter(|_| !self.plan.keep_refused);
        if let Some((refused, first)) = lasting.zip(refused.first) {
            let uid = self.plan.uid(task).unwrap_or_default();
            self.fail(Failure::MostlyRefused { uid, refused, first }, out);
            return false;
        }
        self.accepts_late(now, task, late, lasting_late, out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second at which an app fails whose operator has these counts in each second.
    fn failure(counts: impl Fn(u64) -> (u64, u64)) -> Option<u64> {
        let mut share = QuarantineShare::default();
        (0..600).find(|second| {
            let (input, count) = counts(*second);
            share.add(Time::ZERO + Duration::from_secs(*second), input, count).is_some()
        })
    }

    #[test]
    fn only_a_minute_of_mostly_quarantined_records_fails_an_app() {
        assert_eq!(failure(|_| (10, 6)), Some(65));
        assert_eq!(failure(|_| (10, 5)), None);
        let burst = |second| if second == 3 { (9_000, 9_000) } else { (0, 0) };
        assert_eq!(failure(burst), None);
        let with_breaks = |second| (10, if second % 60 < 30 { 10 } else { 0 });
        assert_eq!(failure(with_breaks), None);
        let few = |second| if second % 20 == 0 { (1, 1) } else { (0, 0) };
        assert_eq!(failure(few), None);
    }
}
