//! What an app master says of its app: its state, and its metrics.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::master::{AppMaster, AppRun};
use super::notices::{self, WarningTopic};
use super::outcome::{AppProgress, OpenEpoch, Outcome, Stage};
use super::regions::{Region, RegionPhase};
use crate::common::fault::Faults;
use crate::dataplane::checkpoint::coordinator::SlowEpoch;
use crate::dataplane::checkpoint::record::EpochRecord;
use crate::id::{AppId, AppTerm, Epoch, ExecutorId, TaskId};
use crate::protocol::control::{AppOutcome, FoundEpoch};
use crate::protocol::metrics::{
    AppFigures, AuditFigures, EpochFigures, OpenFigures, ProcessFigures, ProcessorFigures,
    ProcessorKind, RegionFigures, RegionState, TaskFigures,
};
use crate::time::{EventTime, Time};

/// Committed epochs that are shown: those of two minutes, at one per second.
const EPOCHS_SHOWN: usize = 120;

impl AppRun {
    /// The oldest epoch in flight has committed with this record.
    pub(super) fn note_epoch(&mut self, now: Time, record: &EpochRecord) {
        let duration = self.coordinator.oldest_age(now).unwrap_or_default();
        // The name of an object contains the epoch for which it was written.
        let suffix = format!("-e{:010}", record.epoch.0);
        let written = record.state_objects().filter(|object| object.name.ends_with(&*suffix));
        let bytes = written.map(|object| object.len).sum();
        if self.epochs.len() >= EPOCHS_SHOWN {
            self.epochs.pop_front();
        }
        self.epochs.push_back(EpochFigures { epoch: record.epoch, duration, bytes });
    }
}

impl<F: Faults> AppMaster<F> {
    /// The state of the app. It lists tasks and adds up their counts, so callers that want it after
    /// each step should ask for its parts.
    #[must_use]
    pub fn status(&self, now: Time) -> AppProgress {
        let run = self.run.as_ref();
        let open =
            |aged: SlowEpoch| OpenEpoch { epoch: aged.epoch, age: aged.age, waiting: aged.waiting };
        let counts = || run.iter().flat_map(|run| run.counts.values());
        AppProgress {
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

    /// The last warning as it holds now. An overdue epoch gets older, may wait for other tasks,
    /// and needs no warning once it has committed. Other warnings stay as they are.
    pub(crate) fn current_warning(&self, warning: &str, now: Time) -> Option<String> {
        if self.last_warning.topic_of(warning) != Some(WarningTopic::Overdue) {
            return Some(warning.into());
        }
        Some(notices::overdue_warning(
            &self.plan,
            &self.run.as_ref()?.coordinator.overdue_epoch(now)?,
        ))
    }

    /// [`AppProgress::stage`].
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

    /// [`AppProgress::term`].
    #[must_use]
    pub fn term(&self) -> AppTerm {
        self.log.term()
    }

    /// [`AppProgress::recovered`].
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
    pub(crate) fn committed_by_app(&self) -> Epoch {
        let Some(run) = &self.run else { return Epoch(0) };
        let committed = run.coordinator.committed();
        let is_copied = run.found_savepoint && committed == run.found.epoch;
        let has_finished = matches!(self.outcome(), Some(Outcome::Finished { .. }));
        if is_copied && !has_finished { Epoch(0) } else { committed }
    }

    /// [`AppProgress::committed`].
    #[must_use]
    pub fn committed(&self) -> Option<Epoch> {
        let committed = self.run.as_ref().map(|run| run.coordinator.committed());
        committed.filter(|epoch| *epoch > Epoch(0))
    }

    /// [`AppProgress::in_flight`].
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.run.as_ref().map_or(0, |run| run.coordinator.in_flight())
    }

    /// How many tasks have not reported for the oldest epoch that is not committed.
    #[must_use]
    pub fn missing(&self) -> usize {
        self.run.as_ref().map_or(0, |run| run.coordinator.missing())
    }

    /// [`AppProgress::roll_backs`].
    #[must_use]
    pub fn roll_backs(&self) -> u64 {
        self.run.as_ref().map_or(0, |run| run.roll_backs)
    }

    /// Records that all sources have read up to the last committed epoch.
    pub(crate) fn committed_records(&self) -> u64 {
        let last = self.run.as_ref().and_then(|run| run.last.as_deref());
        last.map_or(0, |record| record.tasks.values().map(|task| task.records).sum())
    }

    /// The state of the app. `executors` are those that have reported their metrics. The caller
    /// adds them to the result, with what it knows of links and lost executors.
    #[must_use]
    pub fn figures(
        &self,
        now: Time,
        app: AppId,
        executors: &BTreeMap<ExecutorId, ProcessFigures>,
    ) -> AppFigures {
        let status = self.status(now);
        let processors = self.plan.processors.iter().map(|processor| ProcessorFigures {
            id: processor.id,
            uid: processor.uid.clone(),
            parallelism: processor.parallelism,
            kind: match (processor.source, processor.sink) {
                (true, _) => ProcessorKind::Source,
                (_, true) => ProcessorKind::Sink,
                _ => ProcessorKind::Operator,
            },
        });
        AppFigures {
            app,
            term: status.term,
            stage: status.stage,
            recovered: status.recovered.unwrap_or_default(),
            committed: status.committed.unwrap_or_default(),
            in_flight: status.in_flight as u64,
            open: status.oldest.map(|open| OpenFigures {
                epoch: open.epoch,
                age: open.age,
                waiting: open.waiting,
            }),
            epochs: self.run.iter().flat_map(|run| run.epochs.iter().copied()).collect(),
            records: status.records,
            quarantined: status.quarantined,
            recoveries: status.roll_backs,
            restarts: 0,
            regions: self.tasks.regions.iter().map(Region::figures).collect(),
            min_clock: self.min_clock(executors),
            placement: self.tasks.placement.clone(),
            processors: processors.collect(),
            executors: BTreeMap::new(),
            links: BTreeMap::new(),
            audit: AuditFigures::default(),
            waiting: String::new(),
            outcome: self.outcome().map(AppOutcome::from),
        }
    }

    /// The event time of the running tasks, as the executors last reported it.
    fn min_clock(
        &self,
        executors: &BTreeMap<ExecutorId, ProcessFigures>,
    ) -> Option<(EventTime, TaskId)> {
        let tasks = executors.values().flat_map(|figures| &figures.tasks);
        let current = tasks.filter(|(task, figures)| {
            !figures.ended && self.tasks.is_current(**task, figures.attempt)
        });
        lowest_clock(current)
    }
}

/// The lowest event time of these tasks. Idle tasks hold back no event time, so they count only if
/// all are idle. Then it is the latest one, because some may never have had a record.
fn lowest_clock<'a>(
    tasks: impl Iterator<Item = (&'a TaskId, &'a TaskFigures)>,
) -> Option<(EventTime, TaskId)> {
    let (idle, others): (Vec<_>, Vec<_>) = tasks.partition(|(_, figures)| figures.is_idle());
    let clock = |(task, figures): (&TaskId, &TaskFigures)| (figures.watermark, *task);
    others.into_iter().map(clock).min().or_else(|| idle.into_iter().map(clock).max())
}

impl Region {
    fn figures(&self) -> RegionFigures {
        let state = match self.state {
            RegionPhase::Down { .. } => RegionState::Down,
            RegionPhase::Deploying { .. } => RegionState::Deploying,
            RegionPhase::Running => RegionState::Running,
        };
        RegionFigures { tasks: self.tasks.clone(), state, failures: self.failures() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::ConnectorFigure;
    use crate::api::source::IDLE;
    use crate::id::ProcessorId;

    /// The lowest of these clocks, with the index of its task. Each says whether its task is idle.
    fn lowest(clocks: &[(EventTime, bool)]) -> Option<(EventTime, u32)> {
        let task = |(index, (watermark, is_idle)): (u32, &(EventTime, bool))| {
            let idle = ConnectorFigure { name: IDLE.into(), of: String::new(), value: 1 };
            let connector = is_idle.then_some(idle).into_iter().collect();
            let figures = TaskFigures { watermark: *watermark, connector, ..Default::default() };
            (TaskId { processor: ProcessorId(0), index }, figures)
        };
        let tasks: BTreeMap<TaskId, TaskFigures> = (0..).zip(clocks).map(task).collect();
        lowest_clock(tasks.iter()).map(|(clock, task)| (clock, task.index))
    }

    #[test]
    fn idle_tasks_hold_back_no_event_time() {
        let second = EventTime::from_seconds;
        let table = [(second(5), true), (EventTime::MIN, true)];
        let clicks = [(second(50), false), (second(40), false)];
        assert_eq!(lowest(&[table, clicks].concat()), Some((second(40), 3)));
        let silent = clicks.map(|(clock, _)| (clock, true));
        assert_eq!(lowest(&[table, silent].concat()), Some((second(50), 2)));
        assert_eq!(lowest(&[]), None);
    }
}
