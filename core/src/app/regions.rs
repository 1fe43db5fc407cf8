//! Regions: tasks that channels join, and that therefore roll back together.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use crate::common::backoff::Backoff;
use crate::common::collect::CollectMap;
use crate::common::limits::{BUSY_MAX, FORGOTTEN_AFTER, RESTARTS_MAX};
use crate::common::progress::ProgressMark;
use crate::id::{Epoch, TaskId};
use crate::time::{Duration, Time};

/// How often a region is deployed again after one of its tasks has failed, while the app makes no
/// progress. With the waits between them, the tries take more than four minutes, in which a person
/// can make room on a disk or a server can be started again. Then the masters hear of an outage.
/// They end the app if its program has never worked. Otherwise the app tries again, but less often.
pub(crate) const TASK_RETRIES_MAX: u32 = 16;
/// How often a region is deployed again if the app has not committed any epoch. A wrong argument is
/// the likely reason, and its user waits for an answer. The tries take three seconds.
pub(crate) const FIRST_RETRIES_MAX: u32 = 5;
/// The longest time for which a task may fail in each try before the app fails. A disk that is full
/// on a Friday evening can then get room on the Monday after it.
pub(crate) const OUTAGE_MAX: Duration = Duration::from_secs(3 * 24 * 3_600);
/// The longest time for which an app waits for a server if it has not committed any epoch, because
/// the address may be wrong, or if it is to stop.
pub(crate) const FIRST_OUTAGE_MAX: Duration = Duration::from_secs(600);
/// After this many failures of a region in a row, the executor of the failed task is replaced,
/// because something may be wrong with its node. The first try on the same executor is cheaper.
/// This happens once for all regions. The masters count each replacement, too, so there must be
/// much fewer of them than [`RESTARTS_MAX`]. They are over a second apart, or the masters would
/// count two as one, and return from a failing version only after minutes.
const FAILURES_BEFORE_MOVE: [u32; 4] = [2, 5, 8, TASK_RETRIES_MAX];
const _: () = assert!(
    FAILURES_BEFORE_MOVE.len() as u32 <= RESTARTS_MAX / 4,
    "the app fails with the reason of the task, and not because of its executors"
);
/// Wait before a region is deployed again after its first failure. It doubles with each further
/// one.
pub(crate) const RETRY_BACKOFF_MIN: Duration = Duration::from_millis(100);
/// Longest wait before one of the first [`TASK_RETRIES_MAX`] tries.
pub(crate) const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Longest wait before a later try. Each try reads the state of the region's tasks again, and an
/// app should still continue soon after a long outage.
pub(crate) const OUTAGE_BACKOFF_MAX: Duration = Duration::from_secs(240);
const _: () = assert!(
    FORGOTTEN_AFTER.as_secs() > OUTAGE_BACKOFF_MAX.as_secs() + BUSY_MAX.as_secs(),
    "a task that fails in each try does so again within this time"
);
/// Wait before a region is deployed again whose task has found a server away.
const UNAVAILABLE_WAIT: Duration = Duration::from_secs(5);

/// Tasks that are joined by channels, directly or through others.
#[derive(Clone, Debug)]
pub(super) struct Region {
    pub(super) tasks: BTreeSet<TaskId>,
    pub(super) state: RegionPhase,
    /// Failures of its tasks since the app last made progress.
    failures: u32,
    /// When the first of these failures was.
    failing_since: Time,
    /// What it had reached at the time of the last failure.
    failed_at: ProgressMark,
    /// The last outage of a server that its tasks need; none if there was none.
    outage: Option<ServerOutage>,
    /// Its last failure, for users. Here a server that is away counts, too.
    pub(super) last_failure: Option<LastFailure>,
}

/// How long tasks of a region have found a server away.
#[derive(Clone, Copy, Debug)]
struct ServerOutage {
    since: Time,
    /// When a task last failed for this reason.
    last: Time,
}

/// Why a task has failed.
#[derive(Clone, Debug)]
pub(super) struct LastFailure {
    pub(super) task: TaskId,
    /// What its region had reached at that time.
    pub(super) reached: ProgressMark,
    pub(super) text: String,
    /// It has failed in each try for some minutes.
    pub(super) is_outage: bool,
}

/// The state of a region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RegionPhase {
    /// It has to be deployed again, from the last committed epoch.
    Down {
        /// The earliest time for this; none for at once.
        not_before: Option<Time>,
        /// The tasks that were lost, and those that have to roll back with them.
        tasks: BTreeSet<TaskId>,
    },
    /// Its tasks are restoring their state.
    Deploying {
        /// The tasks that are not ready yet.
        unready: BTreeSet<TaskId>,
    },
    /// Its tasks run or have ended.
    Running,
}

impl Region {
    fn new(tasks: BTreeSet<TaskId>) -> Self {
        let state = RegionPhase::Down { not_before: None, tasks: tasks.clone() };
        Self {
            tasks,
            state,
            failures: 0,
            failing_since: Time::ZERO,
            failed_at: ProgressMark::default(),
            outage: None,
            last_failure: None,
        }
    }

    pub(super) fn is_down(&self) -> bool {
        matches!(self.state, RegionPhase::Down { .. })
    }

    pub(super) fn is_running(&self) -> bool {
        self.state == RegionPhase::Running
    }

    /// Failures of its tasks since the app last made progress.
    pub(super) const fn failures(&self) -> u32 {
        self.failures
    }

    /// True if it is down and can be deployed now.
    pub(super) fn is_due(&self) -> bool {
        matches!(self.state, RegionPhase::Down { not_before: None, .. })
    }

    /// The earliest time at which it can be deployed again.
    pub(super) fn not_before(&self) -> Option<Time> {
        match &self.state {
            RegionPhase::Down { not_before, .. } => *not_before,
            _ => None,
        }
    }

    /// The app is to stop. In a long outage the next try is minutes away, so it is made now. If it
    /// fails as well, the app ends.
    pub(super) fn shorten_backoff(&mut self) {
        if self.failures > TASK_RETRIES_MAX
            && let RegionPhase::Down { not_before, .. } = &mut self.state
        {
            *not_before = None;
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Time) {
        if let RegionPhase::Down { not_before, .. } = &mut self.state {
            *not_before = not_before.filter(|at| *at > now);
        }
    }

    pub(super) fn set_state(&mut self, state: RegionPhase) {
        self.state = state;
    }

    /// One of its tasks has failed. Returns the wait before the next try, or none if there is no
    /// further try. Time alone does not help: a task may fail at the same record again and again,
    /// however long it takes to get there.
    pub(super) fn fail(&mut self, reached: ProgressMark) -> Option<Duration> {
        if reached.is_progress_since(self.failed_at) {
            self.failures = 0;
        }
        if self.failures == 0 {
            self.failing_since = reached.at;
        }
        self.failed_at = reached;
        self.failures = self.failures.saturating_add(1);
        let goes_on = if reached.committed > Epoch(0) {
            // If epochs take a day, there is no progress between short failures on different days.
            self.failures <= TASK_RETRIES_MAX || reached.at.since(self.failing_since) < OUTAGE_MAX
        } else {
            self.failures <= FIRST_RETRIES_MAX
        };
        goes_on.then(|| wait_after(self.failures))
    }

    /// One of its tasks has found a server away. Returns the wait before the next try, or none if
    /// there is no further try. An app that `stops` does not wait for as long as this lasts.
    pub(super) fn miss_server(&mut self, reached: ProgressMark, stops: bool) -> Option<Duration> {
        let now = reached.at;
        let is_same = |outage: &ServerOutage| now.since(outage.last) < FIRST_OUTAGE_MAX;
        let since = self.outage.filter(is_same).map_or(now, |outage| outage.since);
        self.outage = Some(ServerOutage { since, last: now });
        let waits = reached.committed > Epoch(0) && !stops;
        let goes_on = waits || now.since(since) < FIRST_OUTAGE_MAX;
        goes_on.then_some(UNAVAILABLE_WAIT)
    }
}

/// The wait before the next try, after this many failures in a row.
fn wait_after(failures: u32) -> Duration {
    let doublings = failures.clamp(1, TASK_RETRIES_MAX) - 1;
    let wait = Backoff::new(RETRY_BACKOFF_MIN, RETRY_BACKOFF_MAX).pause(doublings);
    Backoff::new(wait, OUTAGE_BACKOFF_MAX).pause(failures.saturating_sub(TASK_RETRIES_MAX))
}

/// The last time that an executor was replaced because of a region's failures.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastMove {
    /// How often that region had failed.
    failures: u32,
    /// What the whole app had reached at that time.
    reached: ProgressMark,
}

impl LastMove {
    /// True if the executor of a region that has failed this often is replaced now. What all
    /// regions have in common, such as a full disk, must not replace an executor for each of them.
    /// So `reached` is what the whole app has reached. After [`TASK_RETRIES_MAX`] failures, other
    /// nodes have been tried already.
    pub(super) fn allows_next(&mut self, failures: u32, reached: ProgressMark) -> bool {
        if reached.is_progress_since(self.reached) {
            self.failures = 0;
        }
        let moves = FAILURES_BEFORE_MOVE.contains(&failures) && failures > self.failures;
        if moves {
            *self = Self { failures, reached };
        }
        moves
    }
}

/// The regions of an app, in the order of their first tasks.
pub(super) fn regions(
    tasks: impl Iterator<Item = TaskId>,
    channels: &[(TaskId, TaskId)],
) -> Vec<Region> {
    let mut neighbours: BTreeMap<TaskId, Vec<TaskId>> =
        tasks.map(|task| (task, Vec::new())).collect_map();
    for (one, other) in channels {
        for (task, neighbour) in [(one, other), (other, one)] {
            let known = neighbours.get_mut(task).expect("a channel joins tasks of the app");
            known.push(*neighbour);
        }
    }
    let mut found = Vec::new();
    while let Some((first, _)) = neighbours.first_key_value() {
        let mut region = BTreeSet::from([*first]);
        let mut ahead = Vec::from([*first]);
        while let Some(task) = ahead.pop() {
            for neighbour in neighbours.remove(&task).unwrap_or_default() {
                if region.insert(neighbour) {
                    ahead.push(neighbour);
                }
            }
        }
        found.push(Region::new(region));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::limits::PROGRESS_EPOCHS;
    use crate::id::ProcessorId;

    fn task(processor: u32, index: u32) -> TaskId {
        TaskId { processor: ProcessorId(processor), index }
    }

    fn reached(seconds: u64, committed: u64, records: u64) -> ProgressMark {
        let at = Time::ZERO + Duration::from_secs(seconds);
        let committed = Epoch(committed);
        ProgressMark { at, committed, visible: committed, records: Some(records) }
    }

    #[test]
    fn what_is_joined_is_one_region() {
        let tasks: Vec<_> = (0..3).flat_map(|p| (0..3).map(move |i| task(p, i))).collect();
        let forward = (0..3).map(|index| (task(0, index), task(1, index)));
        let channels: Vec<_> = forward.chain([(task(1, 2), task(2, 0))]).collect();
        let found = regions(tasks.into_iter(), &channels);
        let sizes: Vec<_> = found.iter().map(|region| region.tasks.len()).collect();
        assert_eq!(sizes, [2, 2, 3, 1, 1]);
        assert!(found[2].tasks.contains(&task(2, 0)));
    }

    #[test]
    fn an_app_that_has_never_committed_fails_soon() {
        let mut region = regions([task(0, 0)].into_iter(), &[]).remove(0);
        let waits: Vec<_> = core::iter::from_fn(|| region.fail(ProgressMark::default())).collect();
        assert_eq!(waits.len(), FIRST_RETRIES_MAX as usize);
        assert!(waits.into_iter().fold(Duration::ZERO, |sum, wait| sum + wait).as_secs() < 5);
    }

    #[test]
    fn an_app_that_has_committed_outlasts_a_long_outage() {
        let mut region = regions([task(0, 0)].into_iter(), &[]).remove(0);
        let (mut lasted, mut waits) = (Duration::ZERO, Vec::new());
        while let Some(wait) = region.fail(reached(lasted.as_secs(), 7, 5)) {
            lasted += wait;
            waits.push(wait);
        }
        assert!(waits.is_sorted() && waits.last() == Some(&OUTAGE_BACKOFF_MAX), "{waits:?}");
        assert!(lasted >= OUTAGE_MAX && lasted < OUTAGE_MAX + 2 * OUTAGE_BACKOFF_MAX, "{lasted:?}");
        // After progress, the next outage may last as long.
        let later = lasted.as_secs() + 1;
        assert_eq!(region.fail(reached(later, 7 + PROGRESS_EPOCHS, 6)), Some(RETRY_BACKOFF_MIN));
        let last = later + OUTAGE_MAX.as_secs() - 1;
        assert!(region.fail(reached(last, 7 + PROGRESS_EPOCHS, 6)).is_some());
    }

    #[test]
    fn an_app_with_long_epochs_outlasts_a_short_failure_every_day() {
        let mut region = regions([task(0, 0)].into_iter(), &[]).remove(0);
        for day in 0..u64::from(TASK_RETRIES_MAX) {
            let wait = region.fail(reached(day * 24 * 3_600, 7 + day, day));
            assert!(wait.is_some(), "day {day}");
        }
    }

    #[test]
    fn only_an_app_that_has_committed_waits_for_a_server_without_end() {
        // The seconds between two tries, the last committed epoch, whether the app is to stop, and
        // how many tries there are.
        for (pause, committed, stops, expected) in [
            (5, 0, false, 120),
            (300, 0, false, 2),
            (600, 0, false, 999),
            (5, 1, false, 999),
            (5, 1, true, 120),
        ] {
            let mut region = regions([task(0, 0)].into_iter(), &[]).remove(0);
            let mut miss =
                |round: u64| region.miss_server(reached(round * pause, committed, 0), stops);
            let tries = (0..999).take_while(|round| miss(*round).is_some()).count();
            assert_eq!(tries, expected, "every {pause} s, epoch {committed}, stops: {stops}");
        }
    }

    #[test]
    fn regions_that_fail_alike_replace_few_executors() {
        let (mut last, stands) = (LastMove::default(), reached(0, 7, 5));
        let mut regions = regions((0..9).map(|index| task(0, index)), &[]);
        let mut moves = 0;
        for _ in 0..4 * TASK_RETRIES_MAX {
            for region in &mut regions {
                region.fail(stands);
                moves += u32::from(last.allows_next(region.failures(), stands));
            }
        }
        assert_eq!(moves, TASK_RETRIES_MAX.ilog2());
        let later = 7 + PROGRESS_EPOCHS;
        assert!(!last.allows_next(2, reached(1, later - 1, 6)));
        assert!(!last.allows_next(2, reached(1, later, 5)), "epochs without records");
        assert!(last.allows_next(2, reached(1, later, 6)), "after progress");
    }

    #[test]
    fn only_progress_lets_a_region_forget_its_failures() {
        let mut region = regions([task(0, 0)].into_iter(), &[]).remove(0);
        let waits: Vec<_> = (0..TASK_RETRIES_MAX).map(|_| region.fail(reached(0, 7, 5))).collect();
        assert!(waits.is_sorted() && waits.iter().all(Option::is_some), "{waits:?}");
        let all = waits.iter().flatten().fold(Duration::ZERO, |sum, wait| sum + *wait);
        assert!(all > Duration::from_secs(4 * 60), "{all:?}");
        let (later, long) = (7 + PROGRESS_EPOCHS, FORGOTTEN_AFTER.as_secs());
        for (next, is_progress) in [
            (reached(1, later, 6), true),
            (reached(1, later - 1, 6), false),
            (reached(1, later, 5), false),
            (ProgressMark { visible: Epoch(7), ..reached(1, later, 6) }, false),
            (reached(long - 1, later, 5), false),
            (reached(long, later, 5), true),
            (reached(long, 7, 5), false),
        ] {
            let mut region = region.clone();
            region.fail(next);
            let failures = if is_progress { 1 } else { TASK_RETRIES_MAX + 1 };
            assert_eq!(region.failures(), failures, "{next:?}");
        }
    }

    #[test]
    fn the_masters_count_each_replacement_of_an_executor() {
        for pair in FAILURES_BEFORE_MOVE.windows(2) {
            let between: Duration = (pair[0]..pair[1]).map(wait_after).sum();
            assert!(between > crate::cluster::master::duties::FAILURES_TOGETHER, "{pair:?}");
        }
    }
}
