//! Turns the counters that executors report into samples of the load.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use super::load::{InputLoad, LoadSample, ParallelismLimit, ProcessorLoad};
use super::reason::Bottleneck;
use crate::api::source::{
    ARRIVALS, LAG_RECORDS, UNAVAILABLE_PARTITIONS, WHOLE_SOURCE, called, is_real_partition,
};
use crate::app::master::AppRun;
use crate::app::tasks::DeployedTasks;
use crate::common::dag::Partitioner;
use crate::common::fault::{Fault, Faults};
use crate::dataplane::checkpoint::plan::{AppPlan, ProcessorPlan};
use crate::id::{ExecutorId, ProcessorId, TaskId};
use crate::protocol::metrics::{ANSWERED_REQUESTS, OPEN_REQUESTS, REQUESTS_BUSY, WAITING_RECORDS};
use crate::protocol::metrics::{ExecutorSample, STATE_WAITED};
use crate::protocol::metrics::{ProcessFigures, RESPONSE_TIME, SERVICE_SILENCE, TaskFigures};
use crate::time::Time;

/// A source is behind if it waits for input for less than this share of the time.
const STARVED_MIN: f64 = 0.1;
/// A task is cold if it waits for its state for more than this share.
const STATE_WAITED_MAX: f64 = 0.1;
/// A task that is blocked for more than this share waits for what comes behind it.
const BLOCKED_MAX: f64 = 0.5;

/// An operator has a backlog if its records keep its service busy for this many seconds.
const BACKLOG_SECONDS: f64 = 2.0;
/// Below this use of its requests, it holds them for another reason, such as their order.
const REQUESTS_BUSY_MIN: f64 = 0.9;
/// If responses take more microseconds, they come in too few waves to count them in a sample.
const SLOW_RESPONSE: f64 = 250_000.0;
/// If their time rises by this factor in a sample, it says nothing about the rate of the service.
const RESPONSE_RISE: f64 = 1.1;
/// If responses take this long, requests probably wait in a queue of the service.
const QUEUED_RESPONSE: f64 = 2_000_000.0;

/// Two reports on a task.
#[derive(Clone, Debug)]
struct ReportInterval {
    first: TaskFigures,
    last: Option<TaskFigures>,
}

fn sample_of(task: &TaskFigures) -> ExecutorSample {
    task.sample.unwrap_or_default()
}

impl ReportInterval {
    fn last(&self) -> &TaskFigures {
        self.last.as_ref().unwrap_or(&self.first)
    }

    /// The rise of a counter in each microsecond.
    fn rate(&self, counter: impl Fn(&TaskFigures) -> u64) -> f64 {
        let rise =
            |of: &dyn Fn(&TaskFigures) -> u64| of(self.last()).saturating_sub(of(&self.first));
        rise(&counter) as f64 / rise(&|it| sample_of(it).at.as_micros() as u64).max(1) as f64
    }

    /// The share of the time that a metric has counted.
    fn share(&self, name: &str) -> f64 {
        self.rate(|it| it.sum_of(name).unwrap_or(0)).min(1.0)
    }

    /// The share of the time by which a task's time has risen.
    fn time_share(&self, time: impl Fn(&TaskFigures) -> core::time::Duration) -> f64 {
        self.rate(|it| time(it).as_micros() as u64).min(1.0)
    }

    /// The present value of a metric.
    fn gauge(&self, name: &str) -> f64 {
        self.last().sum_of(name).unwrap_or(0) as f64
    }

    /// Records a second. For an operator with a service, these are the records that it has a result
    /// for: with a backlog it takes fewer.
    fn throughput(&self) -> f64 {
        1e6 * match self.gauge(RESPONSE_TIME) {
            // Little's law.
            time if time > SLOW_RESPONSE => self.gauge(OPEN_REQUESTS) / time,
            _ => self.rate(|it| it.sum_of(ANSWERED_REQUESTS).unwrap_or(it.records_in)),
        }
    }

    /// True if its load cannot be measured yet: it waits for its state or for a first response, or
    /// the queue of its service is still filling.
    fn is_cold(&self) -> bool {
        let has_time = self.last().sum_of(RESPONSE_TIME) != Some(0);
        let before = self.first.sum_of(RESPONSE_TIME).filter(|it| *it > 0);
        let is_rising = before.is_some_and(|before| {
            self.gauge(RESPONSE_TIME) > SLOW_RESPONSE.max(RESPONSE_RISE * before as f64)
        });
        self.share(STATE_WAITED) > STATE_WAITED_MAX
            || self.gauge(OPEN_REQUESTS) > 0.0 && !has_time
            || is_rising
    }

    fn is_blocked(&self) -> bool {
        self.time_share(|it| it.blocked) > BLOCKED_MAX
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
pub(super) struct SampledApp<'a> {
    pub(super) plan: &'a AppPlan,
    pub(super) run: &'a AppRun,
    pub(super) tasks: &'a DeployedTasks,
    pub(super) followers: &'a BTreeSet<ProcessorId>,
    pub(super) executors: u32,
    /// The bytes of each executor; 0 for no limit.
    pub(super) memory: u64,
}

impl SampledApp<'_> {
    /// None if the tasks of the source share new input as it arrives.
    fn partitions<F: Faults>(&self, index: usize) -> Option<ParallelismLimit> {
        let source = &self.plan.processors[index];
        let tasks = self.run.last.iter().flat_map(|record| &record.tasks);
        let own = tasks.filter(|(key, _)| key.uid == source.uid).map(|(_, it)| {
            it.partitions.iter().filter(|it| !it.done).map(|it| called(&it.name)).collect()
        });
        let mut shares: Vec<Vec<&str>> = own.collect();
        let is_dealt = shares.len() == source.parallelism as usize;
        if self.run.last.is_none() {
            shares.push(source.partitions.iter().map(|it| called(it)).collect());
        }
        let is_real = |name: &&&str| {
            is_real_partition(name)
                || F::has(Fault::CountsLaterPartitions) && !name.starts_with(WHOLE_SOURCE)
        };
        let counts = || shares.iter().map(|names| names.iter().filter(is_real).count() as u32);
        let count: u32 = counts().sum();
        let most = counts().max().filter(|_| is_dealt);
        let most = most.unwrap_or_else(|| count.div_ceil(source.parallelism));
        let is_shared = shares.iter().flatten().any(|name| *name == ARRIVALS);
        (count > 0 && !is_shared).then_some(ParallelismLimit::Partitions {
            source: index,
            count,
            most,
        })
    }

    fn units<F: Faults>(&self, index: usize) -> ParallelismLimit {
        let processor = &self.plan.processors[index];
        if !self.followers.contains(&processor.id) {
            return ParallelismLimit::Fixed(processor.parallelism);
        }
        let inputs = self.plan.edges.iter().filter(|edge| edge.to == processor.id);
        let inputs: Vec<_> = inputs.filter(|it| it.partitioner != Partitioner::Broadcast).collect();
        match inputs[..] {
            [] => self.partitions::<F>(index).unwrap_or(ParallelismLimit::Records),
            _ if inputs.iter().all(|edge| edge.partitioner == Partitioner::Forward) => {
                // A union is at most as uneven as the input with the fewest partitions.
                let all = inputs.iter().map(|edge| self.units::<F>(edge.from.0 as usize));
                all.min_by_key(|units| match units {
                    ParallelismLimit::Partitions { count, .. } => *count,
                    _ => u32::MAX,
                })
                .unwrap_or(ParallelismLimit::Records)
            }
            [edge, ..] if edge.partitioner == Partitioner::Hash => {
                ParallelismLimit::KeyGroups(self.run.key_groups)
            }
            [edge] if edge.partitioner == Partitioner::Rebalance => ParallelismLimit::RoundRobin,
            _ => ParallelismLimit::Records,
        }
    }
}

/// The reports since the last sample. Executors send them at different moments.
#[derive(Clone, Debug, Default)]
pub(super) struct LoadSampler(BTreeMap<TaskId, ReportInterval>);

impl LoadSampler {
    /// Returns a sample as soon as every task has reported again.
    pub(super) fn add<F: Faults>(
        &mut self,
        now: Time,
        report: &ProcessFigures,
        app: &SampledApp<'_>,
    ) -> Option<LoadSample> {
        let current = report.tasks.iter().filter(|(id, it)| app.tasks.is_current(**id, it.attempt));
        for (task, figures) in current {
            let known = self.0.entry(*task).and_modify(|it| it.last = Some(figures.clone()));
            known.or_insert_with(|| ReportInterval { first: figures.clone(), last: None });
        }
        let has_reported = |task| self.0.get(task).is_some_and(|it| it.last.is_some());
        if !app.tasks.attempts.keys().all(has_reported) && !F::has(Fault::SilenceIsIdleness) {
            return None;
        }
        let load = self.load::<F>(now, app);
        for interval in self.0.values_mut() {
            interval.last.take().into_iter().for_each(|last| interval.first = last);
        }
        Some(load)
    }

    fn load<F: Faults>(&self, at: Time, app: &SampledApp<'_>) -> LoadSample {
        let executors = app.executors;
        let mut load = LoadSample { at, samples: 1, executors, ..LoadSample::default() };
        let (mut busy, mut state, mut suspicion) = (BTreeMap::<ExecutorId, f64>::new(), 0, 0);
        for (number, processor) in app.plan.processors.iter().enumerate() {
            let (uid, is_sink) = (processor.uid.clone(), processor.sink);
            let (units, rates) =
                (app.units::<F>(number), vec![0.0; processor.parallelism as usize]);
            let mut sum = ProcessorLoad { uid, units, is_sink, busy: 0.0, rates };
            let mut running = Vec::new();
            for (index, rate) in (0..).zip(&mut sum.rates) {
                let id = TaskId { processor: processor.id, index };
                let Some(task) = self.0.get(&id) else { continue };
                *rate = task.throughput();
                let asking = task.share(REQUESTS_BUSY);
                sum.busy += task.time_share(|it| it.busy.unwrap_or_default()).max(asking);
                if let Some(executor) = app.tasks.placement.get(&id) {
                    let most = busy.entry(*executor).or_default();
                    *most = most.max(task.time_share(|it| sample_of(it).executor_busy)).max(asking);
                }
                load.is_cold |= task.is_cold();
                let figures = task.last().connector.iter();
                load.partitions += figures.filter(|it| it.name == LAG_RECORDS).count();
                // The records that wait for a service are gone before the app shrinks.
                if task.last().sum_of(REQUESTS_BUSY).is_none() {
                    state += task.last().state_bytes;
                }
                if task.last().ended {
                    continue;
                }
                running.push(task);
                if task.suspicion(processor) > suspicion {
                    suspicion = task.suspicion(processor);
                    load.waiting = Some(match (processor.source, is_sink) {
                        (true, _) => Bottleneck::WaitingSource(sum.uid.clone()),
                        (_, true) => Bottleneck::WaitingSink(sum.uid.clone()),
                        _ => Bottleneck::WaitingOperator(sum.uid.clone()),
                    });
                }
            }
            let first = self.0.get(&TaskId { processor: processor.id, index: 0 });
            let has = |name| running.iter().any(|it| it.gauge(name) > 0.0);
            if has(SERVICE_SILENCE) {
                let answers = running.iter().any(|it| it.share(ANSWERED_REQUESTS) > 0.0);
                load.outage = Some(match answers {
                    true => Bottleneck::OverloadedService(sum.uid.clone()),
                    false => Bottleneck::SilentService(sum.uid.clone()),
                });
            } else if has(UNAVAILABLE_PARTITIONS) && sum.rates.iter().all(|it| *it == 0.0) {
                load.outage = Some(Bottleneck::UnreachableSource(sum.uid.clone()));
            }
            load.has_queue |= running.iter().any(|it| it.gauge(RESPONSE_TIME) > QUEUED_RESPONSE);
            // After an outage, the tasks find their server again one after the other.
            load.is_cold |= has(UNAVAILABLE_PARTITIONS);
            if processor.source {
                load.inputs.push(source_load(&processor.uid, &running));
            } else if first.is_some_and(|it| it.last().sum_of(REQUESTS_BUSY).is_some()) {
                load.inputs.push(service_load(&processor.uid, &running, &load.inputs));
            }
            load.processors.push(sum);
        }
        let for_state = (2 * state).checked_div(app.memory).map_or(0, |whole| whole + 1);
        load.executors_for_state = for_state.min(executors.into()) as u32;
        LoadSample { busy: busy.into_values().collect(), ..load }
    }
}

fn source_load(uid: &str, tasks: &[&ReportInterval]) -> InputLoad {
    let mut input = InputLoad { uid: uid.into(), lag: Some(0.0), ..InputLoad::default() };
    for task in tasks {
        let is_pressed = task.time_share(|it| sample_of(it).starved) < STARVED_MIN;
        let lag = task.last().sum_of(LAG_RECORDS).or((!is_pressed).then_some(0));
        input.lag = input.lag.zip(lag).map(|(sum, lag)| sum + lag as f64);
        input.is_pressed |= is_pressed;
        input.rate += 1e6 * task.rate(|it| it.records_in);
    }
    input
}

/// In an outage, the operator takes records that its sources then no longer count as lag. And while
/// it works them off, the sources stand still. `before` are the inputs in front of it.
fn service_load(uid: &str, tasks: &[&ReportInterval], before: &[InputLoad]) -> InputLoad {
    let is_wanted = before.iter().any(|it| it.is_pressed);
    let is_pressed = |task: &&ReportInterval| {
        let usual = (3.0 * task.gauge(OPEN_REQUESTS)).max(BACKLOG_SECONDS * task.throughput());
        // The sources read in the waves of a slow service, so only its own rate is steady.
        let sets_pace = is_wanted && task.gauge(RESPONSE_TIME) > SLOW_RESPONSE;
        (sets_pace || task.gauge(WAITING_RECORDS) > usual)
            && task.share(REQUESTS_BUSY) >= REQUESTS_BUSY_MIN
    };
    let unread: Option<f64> = before.iter().filter(|it| !it.is_service).map(|it| it.lag).sum();
    let held: f64 = tasks.iter().map(|it| it.gauge(WAITING_RECORDS)).sum();
    InputLoad {
        uid: uid.into(),
        is_service: true,
        rate: tasks.iter().map(|it| it.throughput()).sum(),
        is_pressed: tasks.iter().any(is_pressed),
        lag: unread.map(|unread| unread + held),
    }
}
