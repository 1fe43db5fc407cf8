//! One simulated process: an app master and its executors, as the embedded mode runs them.

use std::collections::BTreeMap;
use std::sync::Arc;

use gear_core::api::Files;
use gear_core::app::{AppMaster, Guarantee, Placement, plan_job};
use gear_core::cluster::host::Faults;
use gear_core::dataplane::checkpoint::Identity;
use gear_core::dataplane::executor::{Activity, Executor, Program};
use gear_core::dataplane::flow::chain::push::Guard;
use gear_core::dataplane::task::{QuarantinePolicy, TaskOptions, World};
use gear_core::effect::{Effect, Place};
use gear_core::id::{ExecutorId, TaskId};
use gear_core::protocol::message::Input;
use gear_core::time::{EventTime, Time, WallTime};

use super::backfill::Backfill;
use super::config::Config;
use super::guard::Catch;
use crate::random::{Part, Random, mix};
use crate::timed::{Thread, is_timed};
use crate::workload::build::{Build, Built, build_reading};
use crate::workload::{CALENDAR, sink};

/// A process that runs, or has run.
pub(crate) struct Process<F: Faults> {
    pub(crate) master: AppMaster<F>,
    pub(crate) executors: Vec<Executor<F>>,
    /// The thread of each executor, if they have a clock for their steps.
    threads: Option<Vec<Thread>>,
    /// What the machine's clock showed when the run began.
    calendar: WallTime,
    /// When each executor takes its next time slice, if one is settled.
    pub(crate) turns: Vec<Option<Time>>,
    /// When the master's deadline is, if one is settled.
    pub(crate) timeout: Option<Time>,
    pub(crate) alive: bool,
    /// It was thought dead, and continues.
    pub(crate) zombie: bool,
    /// When the last message on its way between two places arrives.
    pub(crate) arrivals: BTreeMap<(Place, Place), Time>,
    /// When the last request of a task to the disk is performed, and when it is answered.
    pub(crate) disk: BTreeMap<TaskId, (Time, Time)>,
}

/// The job as a process builds it.
pub(super) fn built(config: &Config, backfill: Option<&Backfill>, process: u64) -> Built {
    let (_, parallelism) = config.shape(process);
    let shift = if config.faults.rescale { process as u32 } else { 0 };
    build_reading(
        &config.plan,
        &Build {
            sources: config.sources.clone(),
            parallelism,
            shift,
            key_groups: config.key_groups,
            watermarks: config.watermarks.clone(),
            window: config.window,
            lateness: config.lateness,
            files: sink::Files { process, roll: config.roll },
            plain: config.plain,
            at_least_once: config.guarantee == Guarantee::AtLeastOnce,
            topics: config.topics,
            folders: None,
            logs: config.logs,
            version: if config.changes { 1 + u32::from(process > 0) } else { 0 },
            mark: None,
        },
        backfill.map_or(&[], |backfill| &backfill.manners),
    )
}

impl<F: Faults> Process<F> {
    pub(super) fn new(
        config: &Config,
        backfill: Option<&Backfill>,
        number: u64,
        files: &mut dyn Files,
    ) -> Self {
        let job = built(config, backfill, number).job;
        let (executors, _) = config.shape(number);
        let identity = Identity { app: "simulated".into(), digest: 1, arguments: String::new() };
        // Neighbours on different executors, so that channels are of both kinds.
        let place = |task: TaskId| ExecutorId((task.index + task.processor.0) % executors);
        let places = job.graph.tasks().map(|task| (task, place(task)));
        let placement = Placement::Fixed(places.collect());
        let plan = plan_job(&job, identity, number + 1, placement, files);
        let mut plan = plan.expect("the sources are known");
        (plan.epoch_interval, plan.guarantee) = (config.epoch_interval, config.guarantee);
        let align = config.guarantee == Guarantee::ExactlyOnce;
        let options = TaskOptions { align, quarantine: QuarantinePolicy::Keep };
        let program = Program { graph: job.graph, factories: job.factories, options };
        let program = Arc::new(program);
        let budget = backfill.map_or(0, |backfill| backfill.budget);
        let executor =
            |id| Executor::new(ExecutorId(id), Arc::clone(&program), budget).with_soft_budget();
        Self {
            master: AppMaster::new(plan),
            executors: (0..executors).map(executor).collect(),
            threads: is_timed(config.seed)
                .then(|| (0..executors).map(|_| Thread::default()).collect()),
            calendar: calendar(config, number),
            turns: vec![None; executors as usize],
            timeout: None,
            alive: true,
            zombie: false,
            arrivals: BTreeMap::new(),
            disk: BTreeMap::new(),
        }
    }

    /// One of its machines hears something.
    pub(crate) fn hear(
        &mut self,
        now: Time,
        files: &mut dyn Files,
        place: Place,
        input: Input,
        fx: &mut Vec<Effect>,
    ) {
        let wall = shown(self.calendar, now);
        match place {
            Place::AppMaster => self.master.handle(now, input, fx),
            Place::Executor(id) => {
                let executor = &mut self.executors[id.0 as usize];
                let guard: &mut dyn Guard = match &mut self.threads {
                    Some(threads) => &mut threads[id.0 as usize].guard(now),
                    None => &mut Catch,
                };
                executor.handle(input, &mut World { now, wall, files, guard }, fx);
            }
        }
    }

    /// An executor's time slice: all of its tasks, or only one of them.
    pub(crate) fn turn(
        &mut self,
        now: Time,
        files: &mut dyn Files,
        executor: usize,
        single: Option<&mut Random>,
        fx: &mut Vec<Effect>,
    ) -> Activity {
        let wall = shown(self.calendar, now);
        let guard: &mut dyn Guard = match &mut self.threads {
            Some(threads) => &mut threads[executor].guard(now),
            None => &mut Catch,
        };
        let executor = &mut self.executors[executor];
        let world = &mut World { now, wall, files, guard };
        match single {
            Some(random) if executor.task_count() > 1 => {
                let place = random.place(executor.task_count());
                executor.turn(place, world, fx);
                Activity::Busy
            }
            _ => executor.run(world, fx),
        }
    }
}

/// By how many microseconds the clock of a machine can be behind, if a job runs in processing time.
const BEHIND: i64 = 2_000_000;
/// The same for a clock that is ahead.
const AHEAD: i64 = 3_000_000;

/// What the clock of a process's machine shows when the run begins.
fn calendar(config: &Config, process: u64) -> WallTime {
    if !config.watermarks.is_wall_clock() {
        return CALENDAR;
    }
    let mut random = Part::Calendar.random(config.seed ^ mix(process));
    WallTime(CALENDAR.0 + random.pick(&[0, 0, -BEHIND, AHEAD]))
}

/// What a clock shows that was at `calendar` when the run began.
fn shown(calendar: WallTime, now: Time) -> WallTime {
    calendar + now.since(Time::ZERO)
}

/// The first time that the clocks of all processes can have shown until now, and the last one.
pub(super) fn calendars(now: Time) -> [EventTime; 2] {
    let last = shown(WallTime(CALENDAR.0 + AHEAD), now);
    [EventTime(CALENDAR.0 - BEHIND), EventTime(last.0)]
}
