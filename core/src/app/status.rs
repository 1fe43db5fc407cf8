//! What an app master says of its app.

use alloc::string::String;

use super::master::AppMaster;
use super::notices;
use super::outcome::{OpenEpoch, Outcome, Stage, Status};
use super::regions::Region;
use crate::checkpoint::coordinator::Aged;
use crate::control::FoundEpoch;
use crate::fault::Faults;
use crate::id::{AppTerm, Epoch};
use crate::time::Time;

impl<F: Faults> AppMaster<F> {
    /// The state of the app. It lists tasks and adds up their counts, so callers that want it after
    /// each step should ask for its parts.
    #[must_use]
    pub fn status(&self, now: Time) -> Status {
        let run = self.run.as_ref();
        let open =
            |aged: Aged| OpenEpoch { epoch: aged.epoch, age: aged.age, waiting: aged.waiting };
        let counts = || run.iter().flat_map(|run| run.counts.values());
        Status {
            stage: self.stage(),
            term: self.term(),
            recovered: self.recovered(),
            committed: self.committed(),
            in_flight: self.in_flight(),
            oldest: run.and_then(|run| run.coordinator.oldest(now)).map(open),
            records: counts().map(|counts| counts.records).sum(),
            quarantined: counts().map(|counts| counts.quarantined).sum(),
            roll_backs: self.roll_backs(),
        }
    }

    /// An earlier warning as it holds now. An overdue epoch gets older, may wait for other tasks,
    /// and needs no warning once it has committed. Other warnings stay as they are.
    pub(crate) fn current_warning(&self, warning: &str, now: Time) -> Option<String> {
        if !(warning.starts_with("epoch ") && warning.contains("s old and waits for")) {
            return Some(warning.into());
        }
        Some(notices::overdue(&self.plan, &self.run.as_ref()?.coordinator.overdue(now)?))
    }

    /// [`Status::stage`].
    #[must_use]
    pub fn stage(&self) -> Stage {
        match &self.run {
            _ if self.outcome().is_some() => Stage::Ended,
            _ if !self.started => Stage::New,
            None => Stage::Opening,
            Some(_) if self.tasks.regions.iter().all(Region::is_running) => Stage::Running,
            Some(_) => Stage::Deploying,
        }
    }

    /// [`Status::term`].
    #[must_use]
    pub fn term(&self) -> AppTerm {
        self.log.term()
    }

    /// [`Status::recovered`].
    #[must_use]
    pub fn recovered(&self) -> Option<Epoch> {
        self.run.as_ref().map(|run| run.found.epoch).filter(|epoch| *epoch > Epoch(0))
    }

    /// The epoch from which this app master continues, and the term that has committed it. The
    /// epoch of a savepoint does not count, because another app has committed it.
    #[must_use]
    pub fn found(&self) -> FoundEpoch {
        let run = self.run.as_ref().filter(|run| !run.found_savepoint);
        run.map(|run| run.found).unwrap_or_default()
    }

    /// The last epoch that a version of the app has committed; 0 if none has. The masters take it
    /// as proof that a program works. So the epoch of a savepoint counts only if the app has
    /// finished with it.
    #[must_use]
    pub fn committed_by_app(&self) -> Epoch {
        let Some(run) = &self.run else { return Epoch(0) };
        let committed = run.coordinator.committed();
        let is_copied = run.found_savepoint && committed == run.found.epoch;
        let has_finished = matches!(self.outcome(), Some(Outcome::Finished { .. }));
        if is_copied && !has_finished { Epoch(0) } else { committed }
    }

    /// [`Status::committed`].
    #[must_use]
    pub fn committed(&self) -> Option<Epoch> {
        let committed = self.run.as_ref().map(|run| run.coordinator.committed());
        committed.filter(|epoch| *epoch > Epoch(0))
    }

    /// [`Status::in_flight`].
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.run.as_ref().map_or(0, |run| run.coordinator.in_flight())
    }

    /// How many tasks have not reported for the oldest epoch that is not committed.
    #[must_use]
    pub fn missing(&self) -> usize {
        self.run.as_ref().map_or(0, |run| run.coordinator.missing())
    }

    /// [`Status::roll_backs`].
    #[must_use]
    pub fn roll_backs(&self) -> u64 {
        self.run.as_ref().map_or(0, |run| run.roll_backs)
    }
}
