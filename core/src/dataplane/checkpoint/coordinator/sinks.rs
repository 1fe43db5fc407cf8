//! Which epoch each sink task has made visible.

use alloc::collections::BTreeMap;

use crate::id::{Epoch, TaskId};

/// The last epoch that each sink task has acknowledged. The coordinator needs the lowest one after
/// each message of each task, so it must not look at all sinks for that.
#[derive(Clone, Debug, Default)]
pub(super) struct SinkAcks {
    by_task: BTreeMap<TaskId, Epoch>,
    /// How many tasks are at each epoch.
    counts: BTreeMap<Epoch, usize>,
}

impl SinkAcks {
    /// Adds the tasks that are not known yet, at this epoch.
    pub(super) fn add(&mut self, tasks: impl IntoIterator<Item = TaskId>, epoch: Epoch) {
        for task in tasks {
            self.by_task.entry(task).or_insert_with(|| {
                *self.counts.entry(epoch).or_default() += 1;
                epoch
            });
        }
    }

    pub(super) fn remove(&mut self, is_gone: impl Fn(&TaskId) -> bool) {
        for (_, epoch) in self.by_task.extract_if(.., |task, _| is_gone(task)) {
            decrement_count(&mut self.counts, epoch);
        }
    }

    /// Notes an acknowledgement. False if the task is not a sink.
    pub(super) fn acknowledge(&mut self, task: TaskId, epoch: Epoch) -> bool {
        let Some(last) = self.by_task.get_mut(&task) else { return false };
        decrement_count(&mut self.counts, *last);
        *last = epoch.max(*last);
        *self.counts.entry(*last).or_default() += 1;
        true
    }

    /// The lowest epoch of any sink; none without sinks.
    pub(super) fn lowest_epoch(&self) -> Option<Epoch> {
        self.counts.keys().next().copied()
    }

    /// The highest epoch of any sink; none without sinks.
    pub(super) fn highest_epoch(&self) -> Option<Epoch> {
        self.counts.keys().next_back().copied()
    }

    /// The tasks that have not acknowledged this epoch.
    pub(super) fn tasks_behind(&self, epoch: Epoch) -> impl Iterator<Item = TaskId> {
        self.by_task.iter().filter(move |(_, last)| **last < epoch).map(|(task, _)| *task)
    }
}

/// Subtracts one task from the count of this epoch, and removes a count that reaches 0.
fn decrement_count(counts: &mut BTreeMap<Epoch, usize>, epoch: Epoch) {
    match counts.get_mut(&epoch) {
        Some(count) if *count > 1 => *count -= 1,
        _ => drop(counts.remove(&epoch)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::ProcessorId;

    #[test]
    fn the_lowest_epoch_follows_acknowledgements_and_replaced_tasks() {
        let task = |index| TaskId { processor: ProcessorId(1), index };
        let mut sinks = SinkAcks::default();
        assert_eq!(sinks.lowest_epoch(), None);
        sinks.add((0..3).map(task), Epoch(0));
        for (index, epoch, lowest) in [(0, 2, 0), (1, 1, 0), (2, 3, 1), (1, 0, 1), (1, 2, 2)] {
            assert!(sinks.acknowledge(task(index), Epoch(epoch)));
            assert_eq!(sinks.lowest_epoch(), Some(Epoch(lowest)));
        }
        assert!(!sinks.acknowledge(task(3), Epoch(9)));
        assert!(sinks.tasks_behind(Epoch(3)).eq([task(0), task(1)]));
        sinks.remove(|it| it.index < 2);
        sinks.add((1..3).map(task), Epoch(4));
        assert_eq!((sinks.lowest_epoch(), sinks.highest_epoch()), (Some(Epoch(3)), Some(Epoch(4))));
    }
}
