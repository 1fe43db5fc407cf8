//! Whether an app makes progress. The masters only know that its processes run, which they also do
//! while all of its tasks are down.

use std::fmt;
use std::time::{Duration, Instant};

use gear_core::common::limits::PROGRESS_EPOCHS;
use gear_core::id::{AppTerm, Epoch};
use gear_core::protocol::metrics::{AppFigures, RegionState, Stage};
use serde::{Deserialize, Serialize};

use super::figures::current_tasks;

/// Tasks that have run for this long after a roll-back have recovered, however seldom epochs come.
const CALM: Duration = Duration::from_secs(5);
/// An app is stalled if it has not recovered from a failure within this time. Replacing a process
/// takes a few seconds.
const RECOVERY_MAX: Duration = Duration::from_secs(15);
/// The same for a start, in which tasks may load a large state.
const START_MAX: Duration = Duration::from_secs(60);
/// An epoch is stuck if none has committed for this long, and for [`EPOCH_TIMES`] usual durations.
const EPOCH_WAIT_MIN: Duration = Duration::from_secs(10);
const EPOCH_TIMES: u32 = 3;
/// Committed output is stuck if it is not visible after this time.
const OUTPUT_WAIT_MAX: Duration = Duration::from_secs(30);

/// Why an app makes no progress, and for how long.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct Halt {
    /// Why.
    pub cause: HaltCause,
    /// For how many seconds.
    pub seconds: u64,
}

/// Why an app makes no progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum HaltCause {
    /// Tasks start, without a failure before: the app is new, or was changed.
    Start,
    /// Tasks were rolled back, and have not run steadily since.
    Failure,
    /// An epoch does not commit.
    Epoch,
    /// Committed output does not become visible.
    Output,
    /// A cause that this version does not know.
    #[default]
    #[serde(other)]
    Unknown,
}

impl Halt {
    /// True if it lasts longer than it does in a healthy app.
    pub(crate) const fn is_stall(self) -> bool {
        match self.cause {
            HaltCause::Start => self.seconds >= START_MAX.as_secs(),
            HaltCause::Failure => self.seconds >= RECOVERY_MAX.as_secs(),
            HaltCause::Epoch | HaltCause::Output | HaltCause::Unknown => true,
        }
    }

    fn new(cause: HaltCause, time: Duration) -> Self {
        Self { cause, seconds: time.as_secs() }
    }
}

impl fmt::Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.cause {
            HaltCause::Start => "its tasks have been starting",
            HaltCause::Failure => "its tasks have been down or restarting",
            HaltCause::Epoch => "no epoch has committed",
            HaltCause::Output => "committed output has been waiting to become visible",
            HaltCause::Unknown => "it has made no progress",
        };
        write!(f, "{what} for {} s", self.seconds)
    }
}

/// A time in which tasks do not run steadily.
#[derive(Clone, Copy, Debug)]
struct Outage {
    cause: HaltCause,
    began: Instant,
    /// When a report last had a roll-back or a task that did not run.
    last: Instant,
    /// The last committed epoch at that time.
    committed: Epoch,
}

/// Follows the reports of an app's app masters. One report is not enough: tasks that fail each
/// second also run in some of them.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The term of the last report, and its count of roll-backs.
    roll_backs: Option<(AppTerm, u64)>,
    /// The last committed epoch, and when a report first had it.
    commit: Option<(Epoch, Instant)>,
    outage: Option<Outage>,
}

impl Progress {
    /// Takes a report. Returns what keeps the app from making progress; none if nothing does.
    pub(super) fn take(&mut self, of: &AppFigures, now: Instant) -> Option<Halt> {
        self.commit =
            self.commit.filter(|(epoch, _)| *epoch == of.committed).or(Some((of.committed, now)));
        self.note_outage(of, now);
        if of.stage == Stage::Ended {
            return None;
        }
        let outage = self.outage.map(|it| Halt::new(it.cause, it.last.duration_since(it.began)));
        outage.or_else(|| self.stuck_epoch(of, now)).or_else(|| stuck_output(of))
    }

    fn note_outage(&mut self, of: &AppFigures, now: Instant) {
        let has_failed = match self.roll_backs.replace((of.term, of.recoveries)) {
            Some((term, before)) => of.term != term || of.recoveries > before,
            None => of.recoveries > 0,
        };
        let runs = of.stage == Stage::Running
            && of.regions.iter().all(|region| region.state == RegionState::Running);
        if has_failed || !runs {
            let (began, cause) =
                self.outage.map_or((now, HaltCause::Start), |it| (it.began, it.cause));
            let cause = if has_failed { HaltCause::Failure } else { cause };
            self.outage = Some(Outage { cause, began, last: now, committed: of.committed });
            return;
        }
        self.outage.take_if(|it| {
            it.cause == HaltCause::Start
                || of.committed.0 >= it.committed.0 + PROGRESS_EPOCHS
                || now.duration_since(it.last) >= CALM
        });
    }

    /// Several epochs can be open, so an old one alone does not mean that none commits.
    fn stuck_epoch(&self, of: &AppFigures, now: Instant) -> Option<Halt> {
        let waited = of.open.as_ref()?.age.min(now.duration_since(self.commit?.1));
        let mut durations: Vec<Duration> = of.epochs.iter().map(|it| it.duration).collect();
        durations.sort_unstable();
        let usual = durations.get(durations.len().saturating_sub(1) / 2).copied();
        let most = EPOCH_WAIT_MIN.max(usual.unwrap_or_default().saturating_mul(EPOCH_TIMES));
        (waited >= most).then(|| Halt::new(HaltCause::Epoch, waited))
    }
}

fn stuck_output(of: &AppFigures) -> Option<Halt> {
    let oldest = current_tasks(of).map(|(_, _, task)| task.output_age).max()?;
    (oldest >= OUTPUT_WAIT_MAX).then(|| Halt::new(HaltCause::Output, oldest))
}

#[cfg(test)]
mod tests {
    use gear_core::protocol::metrics::{EpochFigures, OpenFigures};

    use super::*;
    use crate::dashboard::activity::tests::figures;

    /// What is said after each of these reports, which come once a second.
    fn said(seconds: u64, report: impl Fn(u64) -> AppFigures) -> Vec<Option<(HaltCause, u64)>> {
        let (mut progress, began) = (Progress::default(), Instant::now());
        let take = |second| progress.take(&report(second), began + Duration::from_secs(second));
        (0..seconds).map(take).map(|halt| halt.map(|it| (it.cause, it.seconds))).collect()
    }

    fn open(age: u64) -> OpenFigures {
        OpenFigures { epoch: Epoch(10), age: Duration::from_secs(age), waiting: Vec::new() }
    }

    #[test]
    fn a_start_ends_when_all_tasks_run() {
        let stages = [Stage::Opening, Stage::Deploying, Stage::Running];
        let said = said(3, |second| AppFigures { stage: stages[second as usize], ..figures() });
        assert_eq!(said, [Some((HaltCause::Start, 0)), Some((HaltCause::Start, 1)), None]);
    }

    #[test]
    fn tasks_that_fail_again_and_again_make_no_progress_although_reports_see_them_run() {
        // An epoch without records commits in each try.
        let report = |second| AppFigures {
            recoveries: second / 2,
            committed: Epoch(second / 2),
            ..figures()
        };
        let said = said(21, report);
        assert!(said[2..].iter().all(Option::is_some), "{said:?}");
        assert_eq!(said[20], Some((HaltCause::Failure, 18)));
        assert!(Halt { cause: HaltCause::Failure, seconds: 18 }.is_stall());
    }

    #[test]
    fn a_recovery_ends_with_some_epochs_or_after_some_seconds() {
        let halted = |epochs_per_second: u64| {
            let report = |second: u64| AppFigures {
                recoveries: second.min(1),
                committed: Epoch(second * epochs_per_second),
                ..figures()
            };
            said(20, report).into_iter().flatten().collect::<Vec<_>>()
        };
        assert_eq!(halted(1), [(HaltCause::Failure, 0); 3]);
        assert_eq!(halted(0), [(HaltCause::Failure, 0); 5]);
    }

    #[test]
    fn an_epoch_is_stuck_if_none_commits_for_longer_than_usual() {
        let first =
            |report: &dyn Fn(u64) -> AppFigures| said(99, report).into_iter().find_map(|it| it);
        let stuck = |second| AppFigures { open: Some(open(second)), ..figures() };
        assert_eq!(first(&stuck), Some((HaltCause::Epoch, 10)));
        let slow = EpochFigures { duration: Duration::from_secs(20), ..EpochFigures::default() };
        let large = |second| AppFigures { epochs: vec![slow], ..stuck(second) };
        assert_eq!(first(&large), Some((HaltCause::Epoch, 60)));
        let late =
            |second| AppFigures { open: Some(open(30)), committed: Epoch(second / 8), ..figures() };
        assert_eq!(first(&late), None, "epochs are old, but commit");
        assert_eq!(first(&|_| figures()), None, "no epoch is open");
    }

    #[test]
    fn output_that_stays_invisible_is_a_stall() {
        let report = |second| {
            let mut report = figures();
            let tasks = report.executors.values_mut().flat_map(|it| it.tasks.values_mut());
            tasks.for_each(|task| task.output_age = Duration::from_secs(second));
            report
        };
        assert_eq!(said(31, report)[29..], [None, Some((HaltCause::Output, 30))]);
    }
}
