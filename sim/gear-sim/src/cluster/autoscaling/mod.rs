//! An app with a range of executors, whose load rises and falls again. Half of the runs also have
//! faults, updates, and nodes that come and go. [`rules`] says what has to be true.

mod rules;
mod sentences;

use std::collections::{BTreeMap, BTreeSet};
use std::f64::consts::PI;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use gear_connectors::kafka;
use gear_connectors::kafka::model::ModelConsumers;
use gear_connectors::model::ModelDisk;
use gear_core::api::{Process, ProcessContext, States};
use gear_core::common::dag::fit_to_range;
use gear_core::dsl::{App, Flow, Job, Settings, Stream};
use gear_core::id::ProcessorId;
use gear_core::protocol::control::{AppSpec, ExecutorRange};
use gear_core::time::{Duration, Time, WallTime};

use self::rules::Rules;
use super::numbers::{Numbers, TOPIC};
use super::simulation::Ending;
use super::{FaultKind, Faults, Jobs, Output, Planned, Real, Setup, Subject, Wanted, Work};
use crate::random::{Part, Random, mix};
use crate::report::{Options, Report};
use crate::seeded::{Seeded, without_rebalancing};
use crate::timed::spend;

/// The scenario's name on the command line.
pub(crate) const NAME: &str = "autoscaling";

/// The second in which the load rises.
const RISE: f64 = 15.0;
/// The seconds in which the service is down. That is longer than the wait before a step down.
const OUTAGE: Range<f64> = 50.0..200.0;
/// Timers take all executors for this long, at this interval.
const BURST: Duration = Duration::from_secs(4);
const BURST_MICROS: i64 = 25_000_000;

/// What happens between [`RISE`] and [`Plan::fall`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// Four times the load.
    Step,
    Wave,
    /// Two short times of that load.
    Spikes,
    /// The load stays, and timers fire in bursts.
    Bursts,
    /// A step that needs as many executors as there are partitions, and gains nothing before.
    OddPartitions,
    /// A step for which processes take seconds to start.
    SlowStart,
    /// A step in a job whose records take their time in a service.
    SlowService,
    /// The same, and then the service is down.
    ServiceOutage,
    /// The others are steps that more executors cannot follow.
    HotKey,
    FewPartitions,
    SlowSink,
    FullCluster,
}

/// How records reach a cheap processor between the source and the operator that asks the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relay {
    None,
    RoundRobin,
    Keyed,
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
    /// The job has production's source for Kafka, on the model of a cluster.
    reads_kafka: bool,
    relay: Relay,
    /// The requests that a task has under way. With more of them, each takes longer.
    requests: u32,
    /// The sink has this many tasks, however many executors there are.
    fixed_sink: Option<u32>,
    has_faults: bool,
}

impl Plan {
    fn draw(random: &mut Random) -> Self {
        use Shape::{Bursts, FewPartitions, FullCluster, HotKey, OddPartitions, ServiceOutage};
        use Shape::{SlowService, SlowSink, SlowStart, Spikes, Step, Wave};
        let helped = [Step, Step, Wave, Spikes, Bursts, OddPartitions, SlowStart, SlowService];
        let others = [ServiceOutage, HotKey, FewPartitions, SlowSink, FullCluster];
        let shape = random.pick(&[&helped[..], &others].concat());
        let (min, max) = match (shape, random.pick(&[1, 1, 2])) {
            (OddPartitions, _) => (2, 10),
            (SlowStart, _) | (_, 1) => (1, 5),
            _ => (2, 8),
        };
        let by_partitions = matches!(shape, FewPartitions | OddPartitions);
        Self {
            range: ExecutorRange::new(min, max).expect("it is a range"),
            shape,
            load: random.between(if shape == OddPartitions { 63 } else { 50 }, 65) as f64 / 100.0,
            is_source_slow: by_partitions || shape != HotKey && random.permille(400),
            reports_lag: random.permille(700),
            reads_kafka: random.permille(if by_partitions { 700 } else { 100 }),
            relay: random.pick(&[Relay::None, Relay::RoundRobin, Relay::Keyed]),
            fixed_sink: random.pick(&[None, None, Some(1), Some(5)]).filter(|_| shape != SlowSink),
            has_faults: random.permille(500),
            requests: random.pick(&[4, 4, 25, 150]),
        }
    }

    fn partitions(&self) -> u32 {
        match self.shape {
            Shape::FewPartitions => self.range.min + 1,
            Shape::OddPartitions => self.range.max,
            _ => 40,
        }
    }

    /// What a record costs in the slow stage. Long and wide runs have fewer records.
    const fn cost(&self) -> Duration {
        let has_few = self.asks() || matches!(self.shape, Shape::OddPartitions);
        Duration::from_millis(if has_few { 20 } else { 5 })
    }

    const fn asks(&self) -> bool {
        matches!(self.shape, Shape::SlowService | Shape::ServiceOutage)
    }

    fn is_service_down(&self, second: f64) -> bool {
        self.shape == Shape::ServiceOutage && OUTAGE.contains(&second)
    }

    /// The second in which the load falls.
    fn fall(&self) -> f64 {
        if self.shape == Shape::ServiceOutage { OUTAGE.end + 40.0 } else { 85.0 }
    }

    /// Records a second in all partitions.
    fn rate(&self, second: f64) -> f64 {
        let fall = self.fall();
        let times = match self.shape {
            _ if !(RISE..fall).contains(&second) => 1.0,
            Shape::Bursts => 1.0,
            Shape::Wave => 1.0 + 3.0 * (PI * (second - RISE) / (fall - RISE)).sin(),
            Shape::Spikes if (second - RISE) % 50.0 > 12.0 => 1.0,
            _ => 4.0,
        };
        let load = if second < fall { times * self.load } else { 0.05 };
        load * f64::from(self.range.min) / self.cost().as_secs_f64()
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
            let is_full = self.shape == Shape::FullCluster;
            machine.slots =
                if is_full { self.range.min } else { (self.range.max + 1).div_ceil(3).max(3) };
            // An administrator may drain all workers but one.
            machine.slots += u32::from(self.has_faults);
        }
        if !self.has_faults {
            setup.slow.network = setup.slow.network.min(1_000_000);
            if self.shape == Shape::SlowStart {
                setup.slow.spawn = 15_000_000_000;
            }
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
    disk: ModelDisk,
    /// Kafka cannot take its backlog back when the load falls, so then records cost nothing.
    is_free: Arc<AtomicBool>,
    rules: Mutex<Rules>,
}

impl Autoscaled {
    fn build(&self, parallelism: u32) -> Result<Job, String> {
        let mut app = App::new(NAME, (), Settings { parallelism, key_groups: 120 });
        if self.plan.reads_kafka {
            let numbers = self.numbers.clone();
            let values = app.source(TOPIC, kafka::source("model", [TOPIC]).bytes());
            self.read(values.map("number", move |value| numbers.ledger().take(value)));
        } else {
            self.read(app.source(TOPIC, self.numbers.clone()));
        }
        app.finish().map_err(|errors| format!("{errors:?}"))
    }

    /// Takes the time of a record, if it is called in the slow stage.
    fn work(&self, is_slow: bool) -> impl Fn() + Clone + Send + Sync + use<> {
        let (cost, is_free) = (self.plan.cost(), Arc::clone(&self.is_free));
        move || spend(cost * u32::from(is_slow && !is_free.load(Ordering::Relaxed)))
    }

    /// True if a function of the job is the slow stage.
    fn computes(&self) -> bool {
        self.plan.shape != Shape::SlowSink && !self.plan.asks()
    }

    fn read(&self, numbers: Stream<u64, impl Flow<Out = u64>>) {
        let work = self.work(self.computes() && self.plan.is_source_slow);
        let read = numbers.inspect("read", move |_| work());
        let ask = async |number: u64| Ok::<_, String>(number);
        // Without a record that waits, the first ones of an outage would be quarantined sooner.
        let (at_once, retries) = (self.plan.requests as usize, 10);
        let relayed = match (self.plan.asks(), self.plan.relay) {
            (false, _) => return self.count(read),
            (true, Relay::None) => read.fork(),
            (true, Relay::RoundRobin) => read.rebalance().map("relay", |number| number).fork(),
            (true, Relay::Keyed) => {
                let keyed = read.key_by(|number| mix(*number) % 1_000);
                keyed.scan("relay", 0_u8, |_: &mut u8, number: u64| Some(number)).fork()
            }
        };
        self.count(relayed.ask("lookup", ask).at_once(at_once).retries(retries));
    }

    fn count(&self, read: Stream<u64, impl Flow<Out = u64>>) {
        let plan = self.plan;
        let work = self.work(self.computes() && !plan.is_source_slow);
        let count = move |count: &mut u64, number: u64| {
            work();
            Some(counted(number, plan.key(number), count))
        };
        let results = read.key_by(move |it| plan.key(*it)).scan("count", 0_u64, count);
        // All tasks share a target that is as fast as the first ones.
        let (is_slow, is_free) = (plan.shape == Shape::SlowSink, Arc::clone(&self.is_free));
        let write = move |tasks| {
            let is_slow = is_slow && !is_free.load(Ordering::Relaxed);
            spend(plan.cost() * u32::from(is_slow) * tasks / plan.range.min);
        };
        let (sum, firing) = (self.numbers.sum(write), Firing(BURST * plan.range.min / 500));
        match (plan.shape, plan.fixed_sink) {
            (Shape::Bursts, _) => {
                results.key_by(|it| it % 500).process("windows", firing).sink("sum", sum)
            }
            (_, Some(tasks)) => results.rebalance().set_parallelism(tasks).sink("sum", sum),
            (_, None) => results.sink("sum", sum),
        }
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
        self.disk.clone()
    }

    fn goes_on(&self) -> bool {
        self.plan.reads_kafka
    }

    fn is_through(&self, _: &Output<'_>) -> bool {
        self.numbers.ledger().is_through()
    }

    fn service(&self, now: Time) -> Option<(Duration, bool)> {
        let second = now.since(Time::ZERO).as_secs_f64();
        let takes = if second < self.plan.fall() {
            self.plan.cost() * self.plan.requests
        } else {
            Duration::from_millis(1)
        };
        Some((takes, !self.plan.is_service_down(second)))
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
        let has_fallen = now.since(Time::ZERO).as_secs_f64() >= self.plan.fall();
        self.is_free.store(has_fallen && self.plan.reads_kafka, Ordering::Relaxed);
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
    let mut disk = ModelDisk::new(0);
    if plan.reads_kafka {
        let consumers = ModelConsumers::new(numbers.ledger().move_to_kafka(), seed);
        disk.offer_kafka(consumers.prompt());
    }
    let work = Autoscaled { plan, numbers, disk, is_free: Arc::default(), rules: Mutex::default() };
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
