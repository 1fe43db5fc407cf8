//! The metrics of an app, as far as its app master knows them.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::master::{AppMaster, Run};
use super::regions::{Region, State};
use crate::checkpoint::record::EpochRecord;
use crate::control::AppOutcome;
use crate::fault::Faults;
use crate::id::{AppId, ExecutorId, TaskId};
use crate::metrics::{
    AppFigures, AuditFigures, EpochFigures, OpenFigures, ProcessFigures, ProcessorFigures,
    ProcessorKind, RegionFigures, RegionState, TaskFigures,
};
use crate::time::{EventTime, Time};

/// Committed epochs that are shown: those of two minutes, at one per second.
const EPOCHS_SHOWN: usize = 120;

impl Run {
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
            State::Down { .. } => RegionState::Down,
            State::Deploying { .. } => RegionState::Deploying,
            State::Running => RegionState::Running,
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
