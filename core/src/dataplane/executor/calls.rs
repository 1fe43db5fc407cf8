//! Calls of a task in which the functions of its job may run, and what they leave for observers.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{Executor, HostedTask};
use crate::common::fault::Faults;
use crate::dataplane::task::{Task, World};
use crate::effect::Effect;
use crate::id::{Attempt, Epoch};
use crate::protocol::metrics::own::OwnMetrics;
use crate::request::{Level, Notice};

impl<F: Faults> HostedTask<F> {
    /// Tells the guard that the task's operators or its connector may be called now.
    pub(super) fn begin_call(&self, world: &mut World<'_>) {
        world.guard.turn_of(Some(self.task.id()));
    }

    /// Calls the task. What the job's functions record meanwhile goes to the metrics of the task.
    #[inline]
    pub(super) fn call_task<R>(
        &mut self,
        world: &mut World<'_>,
        fx: &mut Vec<Effect>,
        call: impl FnOnce(&mut Task<F>, &mut World<'_>, &mut Vec<Effect>) -> R,
    ) -> R {
        world.guard.swap_metrics(&mut self.metrics);
        let result = call(&mut self.task, world, fx);
        world.guard.swap_metrics(&mut self.metrics);
        while let Some(warning) = self.metrics.as_mut().and_then(|it| it.take_warning()) {
            let text = format!("{}: {warning}", self.task.info().uid);
            fx.push(Effect::Notice(Notice { level: Level::Warning, text }));
        }
        result
    }

    /// Takes what the functions with which the task asks services have recorded.
    pub(super) fn collect_metrics(&mut self, world: &mut World<'_>) {
        if let Some(asked) = world.guard.metrics_of_questions(self.task.id()) {
            self.metrics.get_or_insert_default().absorb(asked);
        }
    }
}

impl<F: Faults> Executor<F> {
    /// For a simulator: what the tasks' copies of tables held at the barriers since the last call.
    /// Each has the operator, the attempt, the epoch and a hash of the rows.
    pub fn take_table_digests(&mut self) -> Vec<(String, Attempt, Epoch, u64)> {
        let mut all = Vec::new();
        for HostedTask { task, .. } in &mut self.tasks {
            for (attempt, epoch, digest) in task.take_table_digests() {
                all.push((task.info().uid.clone(), attempt, epoch, digest));
            }
        }
        all
    }

    /// The metrics with which a task of the present program begins.
    pub(super) fn new_metrics(&self) -> Option<Box<OwnMetrics>> {
        let tasks = self.program.graph.processors.iter().map(|it| it.parallelism as usize);
        Some(Box::new(OwnMetrics::of_one_among(tasks.sum())))
    }
}
