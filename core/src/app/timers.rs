//! The deadlines of an app master and of its parts.

use alloc::vec::Vec;

use super::fleet::ExecutorFleet;
use super::master::{AppMaster, AppRun};
use super::regions::Region;
use crate::common::fault::Faults;
use crate::dataplane::checkpoint::coordinator::DeadlineCause;
use crate::effect::Effect;
use crate::time::Time;

/// A deadline of the app master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppTimer {
    /// The next epoch is due.
    Epoch,
    /// The oldest epoch is so old that the user gets a notice.
    EpochAge,
    /// The commit log repeats a request.
    LogRetry,
    /// The collector repeats a request.
    RetentionRetry,
    /// The wait for executors is over.
    Executors,
    /// A region whose task has failed is deployed again.
    RegionRetry,
    /// A savepoint repeats a request, or has taken too long.
    Savepoint,
    /// A replay, a merge or a read of the quarantine repeats a request, or has taken too long.
    Replay,
    /// A change of the parallelism has taken too long.
    Scale,
}

impl<F: Faults> AppMaster<F> {
    /// When [`Input::Timeout`](crate::protocol::message::Input::Timeout) is due, and for what.
    #[must_use]
    pub fn next_timeout(&self) -> Option<(Time, AppTimer)> {
        if self.outcome().is_some() {
            return None;
        }
        let run = self.run.as_ref();
        let epoch = run.and_then(|run| run.coordinator.next_timeout());
        let epoch = epoch.map(|(at, cause)| match cause {
            DeadlineCause::Interval => (at, AppTimer::Epoch),
            DeadlineCause::Age => (at, AppTimer::EpochAge),
        });
        let log = self.log.next_timeout().map(|at| (at, AppTimer::LogRetry));
        let retention = run.and_then(|run| run.retention.next_timeout());
        let retention = retention.map(|at| (at, AppTimer::RetentionRetry));
        let executors = self.fleet.as_ref().and_then(ExecutorFleet::wait_deadline);
        let executors = executors.filter(|_| run.is_some_and(|run| self.waits_for_executors(run)));
        let executors = executors.map(|at| (at, AppTimer::Executors));
        let regions = self.tasks.regions.iter().filter_map(Region::not_before).min();
        let regions = regions.map(|at| (at, AppTimer::RegionRetry));
        let savepoints = self.savepoints.next_timeout().map(|at| (at, AppTimer::Savepoint));
        let reads = self.last_check.as_ref().and_then(|it| it.requests.next_timeout());
        let replays = [self.replays.next_timeout(), reads, self.merger.requests.next_timeout()];
        let replays = replays.into_iter().flatten().min();
        let replays = replays.map(|at| (at, AppTimer::Replay));
        let scaling = self.scaling.next_timeout().map(|at| (at, AppTimer::Scale));
        let first = run.and_then(|run| run.first_epoch_at).map(|at| (at, AppTimer::Epoch));
        let all = [epoch, first, log, retention, executors, regions, savepoints, replays, scaling];
        all.into_iter().flatten().min_by_key(|(at, _)| *at)
    }

    fn waits_for_executors(&self, run: &AppRun) -> bool {
        let is_down = self.tasks.regions.iter().any(Region::is_down);
        run.reports.is_some() || is_down || self.scaling.is_under_way()
    }

    pub(super) fn on_timeout(&mut self, now: Time, out: &mut Vec<Effect>) {
        self.log.handle_timeout(now, out);
        self.savepoints.handle_timeout(now, out);
        self.replays.handle_timeout(now, out);
        self.merger.requests.handle_timeout(now, out);
        self.last_check.iter_mut().for_each(|it| it.requests.handle_timeout(now, out));
        if let Some(fleet) = &mut self.fleet {
            fleet.handle_timeout(now);
        }
        self.tasks.regions.iter_mut().for_each(|region| region.handle_timeout(now));
        let Some(run) = &mut self.run else { return };
        run.retention.handle_timeout(now, out);
        self.call_coordinator(out, |coordinator, steps| coordinator.handle_timeout(now, steps));
        self.start_first_epoch(now, out);
    }
}
