//! An app with a range of executors, whose load rises and falls again. Half of the runs also have
//! faults, updates, and nodes that come and go. [`rules`] says what has to be true.

mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::f64::consts::PI;
use std::sync::{Mutex, PoisonError};

use gear_connectors::model::ModelDisk;
use gear_core::api::{Process, ProcessContext, States};
use gear_core::control::{AppSpec, ExecutorRange};
use gear_core::dag::fit_to_range;
use gear_core::dsl::{App, Job, Settings};
use gear_core::id::ProcessorId;
use gear_core::time::{Duration, Time, WallTime};

use self::rules::Rules;
use super::numbers::Numbers;
use super::simulation::Ending;
use super::{FaultKind, Faults, Jobs, Output, Planned, Real, Setup, Subject, Wanted, Work};
use crate::random::{Part, Random, mix};
use crate::report::{Options, Report};
use crate::seeded::{Seeded, without_rebalancing};
use crate::timed::spend;

/// The scenario's name on the command line.
pub(crate) const NAME: &str = "autoscaling";

/// What a record costs in the slow stage.
const COST: Duration = Duration::from_millis(5);
/// The seconds in which the load is high.
const RISE: f64 = 15.0;
const FALL: f64 = 85.0;
/// Timers take all executors for this long, at this interval.
const BURST: Duration = Duration::from_secs(4);
const BURST_MICROS: i64 = 25_000_000;

/// What happens between [`RISE`] and [`FALL`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// Four times the load.
    Step,
    Wave,
    /// Two short times of that load.
    Spikes,
    /// The load stays, and timers fire in bursts.
    Bursts,
    /// The others are steps that more executors cannot follow.
    HotKey,
    FewPartitions,
    SlowSink,
    FullCluster,
}

/// What a seed decides about the job.
#[derive(Clone, Copy, Debug)]
struct Plan {
    range: ExecutorRange,
    shape: Shape,
    /// The share of their time for which the first executors are busy.
    load: f64,
    is_source_slow: bool,
    reports_lag: bool,
    /// The sink has this many tasks, however many executors there are.
    fixed_sink: Option<u32>,
    has_faults: bool,
}

impl Plan {
    fn draw(random: &mut Random) -> Self {
        use Shape::{Bursts, FewPartitions, FullCluster, HotKey, SlowSink, Spikes, Step, Wave};
        let shapes =
            [Step, Step, Wave, Spikes, Bursts, HotKey, FewPartitions, SlowSink, FullCluster];
        let (shape, min) = (random.pick(&shapes), random.pick(&[1, 1, 2]));
        Self {
            range: ExecutorRange::new(min, 2 + 3 * min).expect("it is a range"),
            shape,
            load: random.between(50, 65) as f64 / 100.0,
            is_source_slow: shape == FewPartitions || shape != HotKey && random.permille(400),
            reports_lag: random.permille(700),
            fixed_sink: random.pick(&[None, None, Some(1), Some(5)]).filter(|_| shape != SlowSink),
            has_faults: random.permille(500),
        }
    }

    fn partitions(&self) -> u32 {
        if self.shape == Shape::FewPartitions { self.range.min + 1 } else { 40 }
    }

    /// Records a second in all partitions.
    fn rate(&self, second: f64) -> f64 {
        let times = match self.shape {
            _ if !(RISE..FALL).contains(&second) => 1.0,
            Shape::Bursts => 1.0,
            Shape::Wave => 1.0 + 3.0 * (PI * (second - RISE) / (FALL - RISE)).sin(),
            Shape::Spikes if (second - RISE) % 50.0 > 12.0 => 1.0,
            _ => 4.0,
        };
        let load = if second < FALL { times * self.load } else { 0.05 };
        load * f64::from(self.range.min) / COST.as_secs_f64()
    }

    fn key(&self, number: u64) -> u64 {
        if self.shape == Shape::HotKey && number % 10 < 7 { 0 } else { number / 10 % 2_000 }
    }

    fn setup(&self, seed: u64, wanted: &Wanted, random: &mut Random) -> Setup {
        // The longest time reaches the step down.
        let safety =
            Duration::from_secs(if self.has_faults { random.pick(&[40, 90, 230]) } else { 1 });
        let wanted = Wanted {
            masters: wanted.masters.or(Some(if self.has_faults {
                random.pick(&[1, 3])
            } else {
                1
            })),
            workers: wanted.workers.or(Some(3)),
            faults: if self.has_faults { wanted.faults } else { Some(Faults::none()) },
            safety: Some(safety),
            turn: Some(Duration::from_micros(20)),
            ..wanted.clone()
        };
        let mut setup = Setup::draw_with_changes(seed, self.range.max, &wanted);
        setup.patience = Duration::from_secs(1_200);
        for machine in setup.machines.iter_mut().filter(|it| it.slots > 0) {
            machine.slots = if self.shape == Shape::FullCluster { self.range.min } else { 3 };
            // An administrator may drain all workers but one.
            machine.slots += u32::from(self.has_faults);
        }
        if !self.has_faults {
            setup.slow.network = setup.slow.network.min(1_000_000);
            return setup;
        }
        // A process is lost around the first step, and a machine is away for long.
        let kills = [FaultKind::KillAppMaster, FaultKind::KillExecutor];
        for (kind, from) in
            [(random.pick(&kills), 20), (random.pick(&kills), 30), (FaultKind::PowerLoss, 5)]
        {
            let at = Duration::from_millis(1_000 * from + random.below(9_000));
            let lasts = Duration::from_secs(random.pick(&[1, 20, 50]));
            let planned = Planned { at, kind, lasts, salt: random.next() };
            setup.planned.extend((!wanted.off.has(kind)).then_some(planned));
        }
        setup.planned.sort_by_key(|planned| planned.at);
        setup
    }
}

/// What the job makes of a number that is the one with this count of its key. The sum of the
/// results does not depend on their order, but on the state.
const fn counted(number: u64, key: u64, count: &mut u64) -> u64 {
    *count += 1;
    number.wrapping_add(mix(key << 32 | *count))
}

/// Takes this long for each key at the same moments, as windows do that fire.
#[derive(Clone)]
struct Firing(Duration);

impl Process for Firing {
    type Key = u64;
    type In = u64;
    type Out = u64;
    type Side = ();

    fn open(&mut self, _: &mut States) {}

    fn on_record(&mut self, number: u64, cx: &mut ProcessContext<'_, u64, ()>) {
        cx.set_wall_timer(WallTime((cx.wall.0 / BURST_MICROS + 1) * BURST_MICROS));
        cx.emit(number);
    }

    fn on_wall_timer(&mut self, _: WallTime, _: u64, _: &mut ProcessContext<'_, u64, ()>) {
        spend(self.0);
    }
}

struct Autoscaled {
    plan: Plan,
    numbers: Numbers,
    rules: Mutex<Rules>,
}

impl Autoscaled {
    fn build(&self, parallelism: u32) -> Result<Job, String> {
        let (plan, settings) = (self.plan, Settings { parallelism, key_groups: 120 });
        let is_sink_slow = plan.shape == Shape::SlowSink;
        let cost = |is_slow: bool| COST * u32::from(is_slow && !is_sink_slow);
        let (of_source, of_count) = (cost(plan.is_source_slow), cost(!plan.is_source_slow));
        let mut app = App::new(NAME, (), settings);
        let read =
            app.source("numbers", self.numbers.clone()).inspect("read", move |_| spend(of_source));
        let count = move |count: &mut u64, number: u64| {
            spend(of_count);
            Some(counted(number, plan.key(number), count))
        };
        let results = read.key_by(move |it| plan.key(*it)).scan("count", 0_u64, count);
        // All tasks share a target that is as fast as the first ones.
        let write = move |tasks| spend(COST * u32::from(is_sink_slow) * tasks / plan.range.min);
        let (sum, firing) = (self.numbers.sum(write), Firing(BURST * plan.range.min / 500));
        match (plan.shape, plan.fixed_sink) {
            (Shape::Bursts, _) => {
                results.key_by(|it| it % 500).process("windows", firing).sink("sum", sum)
            }
            (_, Some(tasks)) => results.rebalance().set_parallelism(tasks).sink("sum", sum),
            (_, None) => results.sink("sum", sum),
        }
        app.finish().map_err(|errors| format!("{errors:?}"))
    }

    fn fitted(&self) -> Result<(Job, BTreeSet<ProcessorId>), String> {
        let ExecutorRange { min, max, .. } = self.plan.range;
        let (mut job, lowest) = (self.build(max)?, self.build(min)?);
        let followers = fit_to_range(&mut job.graph, &lowest.graph, min..=max, min);
        Ok((job, followers.map_err(|error| error.to_string())?))
    }
}

impl Jobs for Autoscaled {
    fn job(&self, _: u64) -> Result<Job, String> {
        self.fitted().map(|(job, _)| job)
    }

    fn followers(&self) -> BTreeSet<ProcessorId> {
        self.fitted().map(|(_, followers)| followers).unwrap_or_default()
    }

    fn epoch_interval(&self) -> Option<Duration> {
        Some(Duration::from_secs(2))
    }
}

impl Work for Autoscaled {
    fn specs(&self) -> Vec<AppSpec> {
        vec![super::spec(NAME, 1).resized(1, Some(self.plan.range))]
    }

    fn version(&self, of: &AppSpec, number: u64, _: bool) -> Option<AppSpec> {
        Some(AppSpec { binary: number.to_le_bytes().into(), ..of.clone() })
    }

    fn files(&self) -> ModelDisk {
        ModelDisk::new(0)
    }

    fn feed(&self, _: u64) {}

    fn punctual(&self) -> bool {
        true
    }

    fn is_timed(&self) -> bool {
        true
    }

    fn watch_process(&self, now: Time, local: Time, process: &dyn Subject) -> Result<(), String> {
        let mut rules = self.rules.lock().unwrap_or_else(PoisonError::into_inner);
        let watched = rules.watch(&self.plan, now, local, process, &mut self.numbers.ledger());
        watched.map_err(|broken| format!("autoscaling: {broken}"))
    }

    fn judge(&self, _: &Output<'_>) -> (Vec<String>, u64) {
        let mut counts = BTreeMap::new();
        self.numbers.ledger().judge(|number| {
            let key = self.plan.key(number);
            counted(number, key, counts.entry(key).or_default())
        })
    }
}

/// Runs a seed.
pub(crate) fn run(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let random = &mut Part::Autoscaling.random(seed);
    let plan = Plan::draw(random);
    let setup = plan.setup(seed, wanted, random);
    let mut numbers = Numbers::new(plan.partitions() as usize, Duration::from_millis(50));
    numbers.reports_lag = plan.reports_lag;
    let work = Autoscaled { plan, numbers, rules: Mutex::default() };
    let real = Real::<Seeded>::new(&work).with_probe_ports(true).with_watchdogs(true);
    let run =
        || super::simulate_until(Ending::Within(Faults::none()), &setup, &real, &work, options);
    let mut report = if work.plan.has_faults { run() } else { without_rebalancing(run) };
    let rules = work.rules.into_inner().unwrap_or_else(PoisonError::into_inner);
    report.fired.insert("load", 1);
    report.scenario = NAME;
    report.about = format!("{}; {plan:?}; {}", setup.describe(), rules.describe());
    report.changes = wanted.arguments();
    report
}
