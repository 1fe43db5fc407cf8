//! The memory budget of an executor: how its tasks share it, and when it is used up.

use alloc::format;
use alloc::vec::Vec;

use super::Executor;
use crate::common::fault::{Fault, Faults};
use crate::effect::Effect;
use crate::request::{Level, Notice};

/// The tasks aim at this percentage of the budget. The rest is for what they do not count, such as
/// the overhead of the allocator, and for what they take before they evict.
const PLANNED_PERCENT: usize = 60;
/// Keyed state gets at least this fraction of the budget, whatever else the tasks hold.
const STATE_PARTS_MIN: usize = 8;
/// A task evicts no keys below this many bytes: its empty tables and one load take about as much.
const SHARE_MIN: usize = 1 << 20;
/// Until the next check, each task may grow by this fraction of what is free.
const FREE_PARTS: usize = 4;

/// The shares of tasks whose states have these sizes. Each may have an equal part of `available`.
/// It may have more while others leave that unused, and gives it back when they need it.
fn memory_shares(sizes: &[usize], available: usize) -> impl Iterator<Item = usize> {
    let (used, tasks) = (sizes.iter().sum::<usize>(), sizes.len().max(1));
    let (equal, free) = (available / tasks, available.saturating_sub(used) / tasks.min(FREE_PARTS));
    let lacking = used.saturating_sub(available);
    sizes.iter().map(move |size| (size + free).saturating_sub(lacking).max(equal).max(SHARE_MIN))
}

impl<F: Faults> Executor<F> {
    /// Gives each task with keyed state its share, and stops if the budget is used up all the same.
    pub(super) fn check_memory(&mut self, fx: &mut Vec<Effect>) {
        if self.memory == 0 || !self.enforces_memory || self.stopped {
            return;
        }
        let held = self.share_memory();
        self.tell_outgrown(fx);
        if held.iter().sum::<usize>() <= self.memory
            || self.tasks.iter_mut().any(|it| it.task.is_shedding())
        {
            return;
        }
        let largest = (0..held.len()).max_by_key(|index| held[*index]).unwrap_or(0);
        let advice = self.advice_on_order();
        let key = self.tasks[largest].task.oversized_key();
        let info = self.tasks[largest].task.info();
        if let Some(key) = key {
            return self.stop(info.task, info.attempt, format!("{}: {key}", info.uid), fx);
        }
        let reason = format!(
            "the memory budget of this executor, {} MiB, is used up: {} holds {} MiB; give the job \
             more with --memory, and start it again: it continues with its state. On a cluster, \
             `gear-node submit --continue` does this, and `gear-node scale` spreads the state over \
             more executors and tasks{advice}",
            self.memory >> 20,
            info.uid,
            held[largest] >> 20,
        );
        self.stop(info.task, info.attempt, reason, fx);
    }

    /// Says why a job gets slower, once for each task whose state has outgrown the memory.
    fn tell_outgrown(&mut self, fx: &mut Vec<Effect>) {
        for index in 0..self.tasks.len() {
            if self.tasks[index].task.take_outgrown() {
                let (name, advice) =
                    (self.task_name(index).unwrap_or_default(), self.advice_on_order());
                let text = format!(
                    "the state of {name} does not fit into the memory budget of its executor, {} \
                     MiB. The job goes on more slowly, and reads keys from the checkpoint store \
                     when it needs them. For full speed, give it more with --memory{advice}",
                    self.memory >> 20
                );
                fx.push(Effect::Notice(Notice { level: Level::Warning, text }));
            }
            if let Some(bytes) = self.tasks[index].task.take_thrashing() {
                let text = format!(
                    "{} is slow because it loads large keys again and again, of about {} KiB each: \
                     a record needs the whole value of its key in memory. Give the job more with \
                     --memory, or keep that value in a `MapState` or a `ListState`",
                    self.task_name(index).unwrap_or_default(),
                    bytes >> 10
                );
                fx.push(Effect::Notice(Notice { level: Level::Warning, text }));
            }
        }
    }

    /// Gives sinks and tasks with keyed state their shares. Returns the bytes that each task holds.
    pub(super) fn share_memory(&mut self) -> Vec<usize> {
        let held: Vec<usize> = self.tasks.iter_mut().map(|there| there.task.allocated()).collect();
        let tasks = self.tasks.iter_mut().map(|there| &mut there.task);
        let (sizes, tasks): (Vec<_>, Vec<_>) =
            tasks.filter_map(|it| Some((it.evictable_bytes()?, it))).unzip();
        let others = held.iter().sum::<usize>().saturating_sub(sizes.iter().sum());
        let planned = self.memory / 100 * PLANNED_PERCENT;
        let available = planned.saturating_sub(others).max(self.memory / STATE_PARTS_MIN);
        for (task, share) in tasks.into_iter().zip(memory_shares(&sizes, available)) {
            task.set_share(share, self.memory);
        }
        // Keyed state makes do with what the sinks leave.
        let sinks: Vec<_> = self.tasks.iter_mut().filter_map(|it| it.task.sink_io()).collect();
        let share = if F::has(Fault::SinksIgnoreBudget) {
            usize::MAX
        } else {
            planned / sinks.len().max(1)
        };
        sinks.into_iter().for_each(|io| io.set_memory(share));
        held
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_has_what_others_leave_until_they_need_it() {
        let mib = |sizes: [usize; 2]| {
            memory_shares(&sizes.map(|it| it << 20), 100 << 20)
                .map(|it| it >> 20)
                .collect::<Vec<_>>()
        };
        assert_eq!(mib([0, 0]), [50, 50]);
        assert_eq!(mib([80, 0]), [90, 50]);
        assert_eq!(mib([99, 21]), [79, 50]);
        assert_eq!(mib([60, 60]), [50, 50]);
    }
}
