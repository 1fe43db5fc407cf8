//! Tasks in other numbers than the job asks for, and tasks that continue while others are replaced.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::wiring::{input_channels, outputs, store_prefix};
use super::{Executor, HostedTask, Program};
use crate::common::collect::CollectMap;
use crate::common::fault::{Fault, Faults};
use crate::dataplane::task::World;
use crate::effect::Effect;
use crate::id::{AppTerm, Attempt, ExecutorId, TaskId};
use crate::protocol::message::Deployment;

/// What `Message::Parallelism` says about the deployment that follows.
pub(super) struct NextParallelism {
    pub(super) attempt: Attempt,
    /// The number of tasks of each processor, in the order of their ids.
    pub(super) tasks: Vec<u32>,
    /// Paused tasks that continue with what they hold, each with its attempt until now.
    pub(super) kept: BTreeMap<TaskId, Attempt>,
}

fn has_task(program: &Program, task: TaskId) -> bool {
    program.graph.processor(task.processor).is_some_and(|it| task.index < it.parallelism)
}

impl<F: Faults> Executor<F> {
    /// Takes out the tasks that continue in this deployment. A task that holds anything else than
    /// its part of the last epoch is not among them, and is restored. `is_first` is true if they
    /// come from another version of the app.
    pub(super) fn take_kept(
        &mut self,
        deployment: &Deployment,
        is_first: bool,
        world: &mut World<'_>,
        fx: &mut Vec<Effect>,
    ) -> BTreeMap<TaskId, HostedTask<F>> {
        let Deployment { attempt, epoch, .. } = *deployment;
        let next = self.parallelism.as_ref().filter(|next| next.attempt == attempt);
        let Some(next) = next else { return BTreeMap::new() };
        let goes_on = |there: &mut HostedTask<F>| {
            let named = next.kept.get(&there.task.id());
            if F::has(Fault::KeepAnyTask) {
                return named.is_some();
            }
            if named != Some(&there.attempt) {
                return false;
            }
            if is_first {
                // That version may have ended before the task had learned of its last commit.
                there.begin_call(world);
                there.task.committed(epoch, world, fx);
            }
            there.task.pauses_at(epoch)
        };
        let kept = self.tasks.extract_if(.., goes_on);
        kept.map(|there| (there.task.id(), there)).collect_map()
    }

    /// Gives the processors the numbers of tasks that were announced for this attempt, or else
    /// those that the job asks for. Drops tasks that are not among them.
    pub(super) fn apply_parallelism(&mut self, attempt: Attempt) {
        let next = self.parallelism.take_if(|next| next.attempt == attempt);
        if next.is_some() || self.asked.is_some() {
            let asked = self.asked.get_or_insert_with(|| Arc::clone(&self.program));
            let mut program = Program::clone(asked);
            if let Some(next) = next {
                for (processor, tasks) in program.graph.processors.iter_mut().zip(next.tasks) {
                    processor.parallelism = tasks;
                }
            }
            self.program = Arc::new(program);
        }
        // No deployment names them any more, and a sink among them would still hear of commits.
        self.tasks.retain(|there| has_task(&self.program, there.task.id()));
    }

    /// True if a task of the app was last placed on this executor.
    pub(crate) fn has_tasks_on(&self, executor: ExecutorId) -> bool {
        let mut there = self.placement.iter().filter(|(_, (place, _))| *place == executor);
        there.any(|(task, _)| has_task(&self.program, *task))
    }

    /// Lets a task continue in this attempt. Its neighbours may be other tasks than before.
    pub(super) fn resume_task(
        &mut self,
        mut there: HostedTask<F>,
        term: AppTerm,
        attempt: Attempt,
        fx: &mut Vec<Effect>,
    ) {
        let info = there.task.info();
        let (of_term, of_attempt) = match F::has(Fault::KeepOldNames) {
            true => (there.term, there.attempt),
            false => (term, attempt),
        };
        let prefix = store_prefix(&info.uid, info.task, of_term, of_attempt);
        let (graph, task) = (&self.program.graph, info.task);
        there.task.resume(attempt, prefix, input_channels(graph, task), outputs(graph, task), fx);
        (there.attempt, there.term) = (attempt, term);
        self.tasks.push(there);
    }
}
