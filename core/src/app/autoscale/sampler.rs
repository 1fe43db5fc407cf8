//! Turns the counters that executors report into samples of the load.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use super::load::{Load, ProcessorLoad, Units};
use super::reason::Limit;
use crate::api::source::{ARRIVALS, LAG_RECORDS, WHOLE_SOURCE};
use crate::app::master::Run;
use crate::app::tasks::Tasks;
use crate::checkpoint::plan::{AppPlan, ProcessorPlan};
use crate::dag::Partitioner;
use crate::fault::{Fault, Faults};
use crate::id::{ExecutorId, ProcessorId, TaskId};
use crate::metrics::{BUSY, EXECUTOR_BUSY, SAMPLED, STARVED, STATE_WAITED};
use crate::metrics::{ProcessFigures, TaskFigures};
use crate::time::Time;

/// A source is behind if it waits for input for less than this share of the time.
const STARVED_MIN: f64 = 0.1;
/// A task is cold if it waits for its state for more than this share.
const STATE_WAITED_MAX: f64 = 0.1;
/// A task that is blocked for more than this share waits for what comes behind it.
const BLOCKED_MAX: f64 = 0.5;

/// Two reports on a task.
#[derive(Clone, Debug)]
struct Interval {
    first: TaskFigures,
    last: Option<TaskFigures>,
}

impl Interval {
    fn last(&self) -> &TaskFigures {
        self.last.as_ref().unwrap_or(&self.first)
    }

    /// The rise of a counter in each microsecond.
    fn rate(&self, counter: impl Fn(&TaskFigures) -> u64) -> f64 {
        let rise =
            |of: &dyn Fn(&TaskFigures) -> u64| of(self.last()).saturating_sub(of(&self.first));
        rise(&counter) as f64 / rise(&|it| it.sum_of(SAMPLED).unwrap_or(0)).max(1) as f64
    }

    /// The share of the time that a metric has counted.
    fn share(&self, name: &str) -> f64 {
        self.rate(|it| it.sum_of(name).unwrap_or(0)).min(1.0)
    }

    fn is_blocked(&self) -> bool {
        self.rate(|it| it.blocked.as_micros() as u64) > BLOCKED_MAX
    }

    /// How sure it is that this task waits for something outside; 0 if it does not.
    fn suspicion(&self, processor: &ProcessorPlan) -> u64 {
        match (processor.sink, self.is_blocked()) {
            (true, true) => u64::MAX,
            (false, true) => 0,
            _ => self.first.queue_bytes.min(self.last().queue_bytes) + u64::from(processor.source),
        }
    }
}

/// What a sample needs to know of the app.
pub(super) struct Sampled<'a> {
    pub(super) plan: &'a AppPlan,
    pub(super) run: &'a Run,
    pub(super) tasks: &'a Tasks,
    pub(super) followers: &'a BTreeSet<ProcessorId>,
    pub(super) executors: u32,
    /// The bytes of each executor; 0 for no limit.
    pub(super) memory: u64,
}

impl Sampled<'_> {
    /// None if the tasks of the source share new input as it arrives.
    fn partitions(&self, source: &ProcessorPlan) -> Option<u32> {
        let tasks = self.run.last.iter().flat_map(|record| &record.tasks);
        let own = tasks.filter(|(key, _)| key.uid == source.uid).flat_map(|it| &it.1.partitions);
        let mut names: Vec<_> = own.filter(|it| !it.done).map(|it| &it.name).collect();
        if self.run.last.is_none() {
            names.extend(&source.partitions);
        }
        let count = names.iter().filter(|name| !name.starts_with(WHOLE_SOURCE)).count() as u32;
        (count > 0 && !names.iter().any(|name| *name == ARRIVALS)).then_some(count)
    }

    fn units(&self, index: usize) -> Units {
        let processor = &self.plan.processors[index];
        if !self.followers.contains(&processor.id) {
            return Units::Fixed(processor.parallelism);
        }
        let inputs = self.plan.edges.iter().filter(|edge| edge.to == processor.id);
        let inputs: Vec<_> = inputs.filter(|it| it.partitioner != Partitioner::Broadcast).collect();
        match inputs[..] {
            [] => self
                .partitions(processor)
                .map_or(Units::Records, |count| Units::Partitions { source: index, count }),
            [edge] if edge.partitioner == Partitioner::Forward => self.units(edge.from.0 as usize),
            [edge, ..] if edge.partitioner == Partitioner::Hash => {
                Units::KeyGroups(self.run.key_groups)
            }
            _ => Units::Records,
        }
    }
}

/// The reports since the last sample. Executors send them at different moments.
#[derive(Clone, Debug, Default)]
pub(super) struct Sampler(BTreeMap<TaskId, Interval>);

impl Sampler {
    /// Returns a sample as soon as every task has reported again.
    pub(super) fn add<F: Faults>(
        &mut self,
        now: Time,
        report: &ProcessFigures,
        app: &Sampled<'_>,
    ) -> Option<Load> {
        let current = report.tasks.iter().filter(|(id, it)| app.tasks.is_current(**id, it.attempt));
        for (task, figures) in current {
            let known = self.0.entry(*task).and_modify(|it| it.last = Some(figures.clone()));
            known.or_insert_with(|| Interval { first: figures.clone(), last: None });
        }
        let has_reported = |task| self.0.get(task).is_some_and(|it| it.last.is_some());
        if !app.tasks.attempts.keys().all(has_reported) && !F::has(Fault::SilenceIsIdleness) {
            return None;
        }
        let load = self.load(now, app);
        for interval in self.0.values_mut() {
            interval.last.take().into_iter().for_each(|last| interval.first = last);
        }
        Some(load)
    }

    fn load(&self, at: Time, app: &Sampled<'_>) -> Load {
        let executors = app.executors;
        let mut load = Load { at, samples: 1, executors, lag: Some(0.0), ..Load::default() };
        let (mut busy, mut state, mut suspicion) = (BTreeMap::<ExecutorId, f64>::new(), 0, 0);
        for (number, processor) in app.plan.processors.iter().enumerate() {
            let (uid, units, is_sink) = (processor.uid.clone(), app.units(number), processor.sink);
            let rates = vec![0.0; processor.parallelism as usize];
            let mut sum = ProcessorLoad { uid, units, is_sink, busy: 0.0, rates };
            for (index, rate) in (0..).zip(&mut sum.rates) {
                let id = TaskId { processor: processor.id, index };
                let Some(task) = self.0.get(&id) else { continue };
                *rate = 1e6 * task.rate(|it| it.records_in);
                sum.busy += task.share(BUSY);
                busy.extend(
                    app.tasks.placement.get(&id).map(|it| (*it, task.share(EXECUTOR_BUSY))),
                );
                load.is_cold |= task.share(STATE_WAITED) > STATE_WAITED_MAX;
                state += task.last().state_bytes;
                if task.last().ended {
                    continue;
                }
                if processor.source {
                    let is_pressed = task.share(STARVED) < STARVED_MIN;
                    let lag = task.last().sum_of(LAG_RECORDS).or((!is_pressed).then_some(0));
                    load.lag = load.lag.zip(lag).map(|(sum, lag)| sum + lag as f64);
                    load.is_pressed |= is_pressed;
                    load.rate += *rate;
                }
                if task.suspicion(processor) > suspicion {
                    suspicion = task.suspicion(processor);
                    load.waiting = Some(match (processor.source, is_sink) {
                        (true, _) => Limit::WaitingSource(sum.uid.clone()),
                        (_, true) => Limit::WaitingSink(sum.uid.clone()),
                        _ => Limit::WaitingOperator(sum.uid.clone()),
                    });
                }
            }
            load.processors.push(sum);
        }
        let for_state = (2 * state).checked_div(app.memory).map_or(0, |whole| whole + 1);
        load.executors_for_state = for_state.min(executors.into()) as u32;
        Load { busy: busy.into_values().collect(), ..load }
    }
}
