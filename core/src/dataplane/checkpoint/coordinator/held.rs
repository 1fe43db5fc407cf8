//! How a coordinator changes its tasks while the app runs: no epoch starts by itself, one is asked
//! for, and then other tasks take part.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::{Coordinator, CoordinatorStep, TaskProgress, UnfinishedTasks};
use crate::id::{ProcessorId, TaskId};
use crate::protocol::message::EpochStart;
use crate::time::Time;

impl Coordinator {
    /// From now on, no epoch starts by itself. Those that are open still commit.
    pub fn hold(&mut self) {
        self.held = true;
    }

    /// Epochs start by themselves again.
    pub fn release(&mut self, now: Time, out: &mut Vec<CoordinatorStep>) {
        self.held = false;
        self.advance(now, out);
    }

    /// Starts an epoch although it is held. The caller sends the order to the sources. None if no
    /// source can send a barrier.
    pub(crate) fn start_held(&mut self, now: Time) -> Option<EpochStart> {
        self.held = false;
        let start = self.may_start().then(|| self.open(now, false));
        self.held = true;
        start
    }

    /// True if this task has reported its end.
    #[must_use]
    pub fn has_ended(&self, task: TaskId) -> bool {
        self.tasks.get(&task).is_some_and(|member| member.finished.is_some())
    }

    /// Replaces the tasks of these processors. `tasks` and `sinks` are those of all processors, as
    /// in [`CoordinatorConfig`](super::CoordinatorConfig). The new tasks continue from the last
    /// committed epoch, and all output of the replaced sinks up to there is visible. Epochs start
    /// by themselves again.
    ///
    /// # Panics
    /// If the coordinator runs, or if an epoch is open.
    pub fn replace(
        &mut self,
        tasks: Vec<(TaskId, bool)>,
        sinks: Vec<TaskId>,
        replaced: &BTreeSet<ProcessorId>,
    ) {
        assert!(!self.running && self.flights.is_empty(), "tasks are replaced between two epochs");
        self.held = false;
        self.tasks.retain(|task, _| !replaced.contains(&task.processor));
        self.sinks.remove(|task| replaced.contains(&task.processor));
        for (task, source) in tasks {
            self.tasks.entry(task).or_insert(TaskProgress { source, finished: None });
        }
        self.unfinished = UnfinishedTasks::of(&self.tasks);
        self.sinks.add(sinks, self.committed);
    }
}
