//! A job that is offered more than it can process, because its functions take simulated time.
//!
//! A run has phases. In each, one stage of the job is slow, and the input comes twice as fast as
//! this stage works. [`rules`] says what has to be true meanwhile.

mod job;
mod rules;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gear_connectors::model::ModelDisk;
use gear_core::dsl::Job;
use gear_core::protocol::control::AppSpec;
use gear_core::time::{Duration, Time};

use self::job::Load;
use self::rules::Rules;
use super::simulation::Ending;
use super::{AppLook, FaultKind, Faults, Jobs, Output, Planned, Real, Setup, Wanted, Work};
use crate::random::{Part, Random};
use crate::report::{Options, Report};
use crate::seeded::{Seeded, without_rebalancing};

/// The scenario's name on the command line.
pub(crate) const OVERLOAD_NAME: &str = "overload";

/// What a record can cost in the slow stage, in microseconds. From one phase to the next, the cost
/// rises by two steps at most: otherwise the one late epoch would take hours.
const COSTS: [u64; 6] = [0, 200, 1_000, 20_000, 300_000, 4_000_000];
/// The time between two epochs.
const INTERVAL: Duration = Duration::from_secs(1);
/// Faults happen within this time.
const SAFETY: Duration = Duration::from_secs(12);
/// The rules end a run in which epochs stall, so this only has to outlast the slowest phases.
const PATIENCE: Duration = Duration::from_secs(7_200);

/// A part of the job that can be slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// A function in the source's chain.
    Source,
    /// A function without state, behind a rebalance.
    Map,
    /// A function with state, behind an exchange by key.
    Keyed,
    Sink,
}

/// A time in which the costs stay the same.
#[derive(Clone, Copy, Debug)]
struct Phase {
    slow: Stage,
    /// What a record costs there. It is free in the other stages.
    cost: Duration,
}

/// What a seed decides about the job.
#[derive(Clone, Debug)]
struct Plan {
    executors: u32,
    parallelism: u32,
    /// Half of all records have the same key.
    is_skewed: bool,
    has_watermarks: bool,
    phases: Vec<Phase>,
    /// What the network adds to a round trip at most.
    round_trip: Duration,
    /// When an executor is killed.
    kill: Option<Duration>,
}

impl Plan {
    fn draw(random: &mut Random) -> Self {
        let executors = random.pick(&[1, 2, 3, 3]);
        let mut level = random.pick(&[0, 1, 1, 2, 2, 3, 3, 3, 4, 5]);
        let mut phases = Vec::new();
        for _ in 0..random.between(1, 3) {
            let slow = random.pick(&[Stage::Source, Stage::Map, Stage::Keyed, Stage::Sink]);
            phases.push(Phase { slow, cost: Duration::from_micros(COSTS[level]) });
            // Without a cost the input only trickles, so little is in flight.
            level = random.place((level.max(1) + 3).min(COSTS.len() - usize::from(level < 4)));
        }
        Self {
            executors,
            parallelism: executors * random.pick(&[1, 1, 2]),
            is_skewed: random.permille(250),
            has_watermarks: random.permille(500),
            phases,
            round_trip: Duration::from_micros(random.pick(&[200, 200, 2_000, 10_000, 60_000])),
            kill: random.permille(150).then(|| Duration::from_millis(random.between(3_000, 9_000))),
        }
    }

    /// The cluster, without faults that could explain a roll-back, except for the planned kill.
    fn setup(&self, seed: u64, wanted: &Wanted, random: &mut Random) -> Setup {
        let wanted = Wanted {
            masters: wanted.masters.or(Some(1)),
            workers: wanted.workers.or(Some(3)),
            faults: Some(Faults::only(&[FaultKind::Chop])),
            safety: Some(SAFETY),
            turn: Some(Duration::from_micros(20)),
            ..wanted.clone()
        };
        let mut setup = Setup::draw(seed, self.executors + 1, &wanted);
        setup.slow.network = self.round_trip.as_nanos() as u64 / 2;
        setup.patience = PATIENCE;
        let mut planned: Vec<_> =
            self.kill.map(|at| (at, FaultKind::KillExecutor)).into_iter().collect();
        for _ in 0..random.pick(&[0, 0, 3]) {
            let at = Duration::from_millis(random.between(2_000, 11_000));
            planned.push((at, FaultKind::DisconnectMachine));
        }
        planned.sort_by_key(|(at, _)| *at);
        let plan = |(at, kind)| Planned { at, kind, lasts: Duration::ZERO, salt: random.next() };
        let planned = planned.into_iter().map(plan).enumerate();
        let is_kept = |(index, it): &(usize, Planned)| {
            !wanted.without.contains(index) && !wanted.off.has(it.kind)
        };
        setup.planned = planned.filter(is_kept).map(|(_, it)| it).collect();
        setup
    }
}

/// What the job's functions, its connectors and the rules share.
#[derive(Clone)]
struct Shared(Arc<Mutex<Load>>);

impl Shared {
    fn load(&self) -> MutexGuard<'_, Load> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Overload {
    plan: Plan,
    shared: Shared,
    rules: Mutex<Rules>,
}

impl Jobs for Overload {
    fn job(&self, _: u64) -> Result<Job, String> {
        job::build(&self.plan, &self.shared)
    }

    fn epoch_interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }
}

impl Work for Overload {
    fn specs(&self) -> Vec<AppSpec> {
        vec![super::spec(OVERLOAD_NAME, self.plan.executors)]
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

    fn watch(&self, now: Time, app: &AppLook) -> Result<(), String> {
        let mut rules = self.rules.lock().unwrap_or_else(PoisonError::into_inner);
        rules.watch(&self.plan, now, app, &mut self.shared.load())
    }

    fn judge(&self, _: &Output<'_>) -> (Vec<String>, u64) {
        self.shared.load().numbers.ledger().judge(|number| number)
    }
}

/// Runs a seed of a job whose functions are too slow for its input.
pub(crate) fn run_overload(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let random = &mut Part::Overload.random(seed);
    let plan = Plan::draw(random);
    let setup = plan.setup(seed, wanted, random);
    let shared = Shared(Arc::new(Mutex::new(Load::new(&plan))));
    let work = Overload { plan, shared, rules: Mutex::default() };
    let real = Real::<Seeded>::new(&work).with_probe_ports(true).with_watchdogs(true);
    // The engine makes its usual choices: the others are right, but they take longer.
    let ending = Ending::Within(Faults::none());
    let mut report =
        without_rebalancing(|| super::simulate_until(ending, &setup, &real, &work, options));
    let rules = work.rules.into_inner().unwrap_or_else(PoisonError::into_inner);
    for state in &rules.reached {
        *report.rare.entry(state).or_default() += 1;
    }
    // Most seeds inject nothing else: the fault is that functions are too slow.
    report.fired.insert("overload", work.plan.phases.len() as u64);
    report.scenario = OVERLOAD_NAME;
    report.about = format!("{}; {:?}; {}", setup.describe(), work.plan, rules.seen.join("; "));
    report.changes = wanted.arguments();
    report
}
