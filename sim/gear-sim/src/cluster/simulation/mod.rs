//! What the two simulators of a cluster share: machines and processes, their faults, the rules that
//! are checked, and the phases of a run.
//!
//! A [`Simulation`] holds the state of a run and decides which fault hits whom. Its [`Backend`]
//! runs the processes and the network between them, and carries the faults out: a queue of events
//! in `cluster`, simulated sockets in `turmoil`. [`Run`] moves a simulation through its phases.

mod ambush;
mod inspect;
mod machine;
mod nemesis;
mod observe;
mod phases;
mod process;
mod store;
mod timeline;

use std::collections::BTreeMap;
use std::mem::take;
use std::rc::Rc;
use std::sync::Arc;

use gear_connectors::model::ModelDisk;
use gear_core::app::capture::Capture;
use gear_core::id::AppId;
use gear_core::protocol::control::{AppOutcome, Reason};
use gear_core::time::Time;

use super::changes::Ambushes;
use super::fault::{FaultKind, Planned};
use super::operator::Operator;
use super::services::AppServices;
use super::setup::{Rates, Setup};
use super::staged_damage::StagedBackup;
use super::subject::Work;
use crate::oracle::commits::Progress;
use crate::oracle::orders::Orders;
use crate::oracle::watch::Watch;
use crate::random::{Part, Random};
use crate::report::{Report, add_counts};
use crate::stopwatch::Stopwatch;
use crate::trace::Trace;
use crate::workload::CALENDAR;
pub(crate) use ambush::{ACKNOWLEDGER_LOST, AMBUSH_EFFECTS, AMBUSH_NANOS};
use machine::Machine;
pub(crate) use nemesis::has_majority;
pub(crate) use phases::{Ending, LOOK_INTERVAL, Run};
pub(crate) use process::{CLUSTER, Child, Hosted, LogState};
pub(crate) use timeline::{Relevance, Timeline};

/// Runs the processes of a simulation and the network between them, and carries out its faults.
pub(crate) trait Backend: Sized {
    /// What the backend keeps for each process.
    type Process;
    /// The [`Work`], if the backend can keep a reference to it.
    type Work;
    /// The port at which every node listens.
    const NODE_PORT: u16;

    /// Makes something happen at a time, or at once if that is over.
    fn schedule(simulation: &mut Simulation<Self>, at: Time, due: Due);

    /// Stops a process that has died. `silent` means that its machine has lost power.
    fn stop(simulation: &mut Simulation<Self>, process: usize, reason: &Reason, silent: bool);

    /// Calls [`Simulation::lose_power`] as soon as that is possible, and stops the machine.
    fn power_off(simulation: &mut Simulation<Self>, machine: usize, nanos: Option<u64>);

    /// Lets a process stand still until a time.
    fn pause(simulation: &mut Simulation<Self>, process: usize, until: Time);

    /// Lets no message through from one machine to another until a time. Unless the cut is
    /// `one_way`, none gets back either.
    fn cut(simulation: &mut Simulation<Self>, from: usize, to: usize, one_way: bool, until: Time);

    /// Carries out a planned fault of a kind that depends on the backend. True if it has happened.
    fn strike(simulation: &mut Simulation<Self>, planned: &Planned, random: &mut Random) -> bool;

    /// Ends all pauses, and the faults of the links between these machines.
    fn heal(simulation: &mut Simulation<Self>, machines: &[usize]);

    /// The process of a new leader begins to act.
    fn leader_acts(_: &mut Simulation<Self>, _process: usize) {}

    /// The commit log of an app has another record.
    fn logged(_: &mut Simulation<Self>, _home: AppId, _before: Progress, _now: Progress) {}
}

/// Something that a simulation plans for later.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Due {
    /// A machine boots, unless its node has been started more than `life` times.
    Boot { machine: usize, life: u64 },
    /// The operator restarts a node whose disk has failed.
    Restart { process: usize },
    /// The planned fault at this place of the list happens.
    Fault { place: usize },
    /// The oracles inspect tasks and channels.
    Inspect,
    /// This many thousandths of the input become available.
    Feed { permille: u64 },
}

/// One random generator for each part of the cluster, so that removing one fault changes little
/// else.
pub(crate) struct Draws {
    pub(crate) net: Random,
    pub(crate) store: Random,
    pub(crate) io: Random,
    pub(crate) disk: Random,
    pub(crate) other: Random,
    pub(crate) operator: Random,
    pub(crate) growth: Random,
}

/// The state of a run.
pub(crate) struct Simulation<B: Backend> {
    pub(crate) setup: Rc<Setup>,
    pub(crate) backend: B,
    pub(crate) work: B::Work,
    /// The true time, which does not depend on the clock of a machine.
    pub(crate) now: Time,
    pub(crate) machines: Vec<Machine>,
    pub(crate) processes: Vec<Hosted<B::Process>>,
    /// How many slots the apps of the work need together.
    slots: u32,
    /// The file system that every app starts with.
    pub(crate) files: ModelDisk,
    capture: Option<Arc<Capture>>,
    /// By how many microseconds the calendars of all machines are ahead.
    calendar_ahead: i64,
    pub(crate) services: BTreeMap<AppId, AppServices>,
    /// The app whose services each app uses. A restarted app uses those of the app before it.
    pub(crate) homes: BTreeMap<AppId, AppId>,
    /// The apps that have started from a savepoint, each with the app before it.
    pub(crate) heirs: BTreeMap<AppId, AppId>,
    pub(crate) operator: Operator,
    pub(crate) random: Draws,
    pub(crate) trace: Trace,
    pub(crate) watch: Watch,
    pub(crate) stopwatch: Stopwatch,
    pub(crate) store_down_until: Time,
    pub(crate) brokers_down_until: Time,
    /// The name node of an HDFS is in safe mode until then.
    pub(crate) safe_mode_until: Time,
    /// How many writers to an HDFS were lost.
    pub(crate) writers_lost: u64,
    pub(crate) staged_backup: Option<StagedBackup>,
    /// How many thousandths of the input are available.
    pub(crate) fed: u64,
    /// No planned faults happen: not yet, or no more.
    pub(crate) calm: bool,
    /// How many ambushes there were.
    ambushes: u64,
    /// The process that is lost right after a step of a commit, if another one of its app is to
    /// follow.
    lost_first: Option<usize>,
    /// The ambushes during changes of apps.
    pub(crate) changed: Ambushes,
    /// The time of the last fault.
    last_fault: Time,
    pub(crate) timeline: Timeline,
    /// True if the timeline also has what the job does, and not only the faults.
    pub(crate) is_narrated: bool,
    pub(crate) fired: BTreeMap<&'static str, u64>,
    pub(crate) rare: BTreeMap<&'static str, u64>,
    pub(crate) events: u64,
    pub(crate) violations: Vec<String>,
}

impl<B: Backend> Simulation<B> {
    /// A cluster whose machines have no power yet. `kept` is what the backend keeps of `work`.
    pub(crate) fn new(
        setup: Rc<Setup>,
        work: &dyn Work,
        kept: B::Work,
        backend: B,
        trace: Trace,
    ) -> Self {
        let draws = |part: Part| part.random(setup.seed);
        let founders = Self::nodes(setup.masters);
        Self {
            backend,
            work: kept,
            now: Time::ZERO,
            machines: setup.machines.iter().map(|_| Machine::new(founders.clone())).collect(),
            processes: Vec::new(),
            slots: phases::slots_of(&work.specs()),
            files: work.files(),
            capture: work.capture(),
            calendar_ahead: work.calendar().0.saturating_sub(CALENDAR.0),
            services: BTreeMap::new(),
            random: Draws {
                net: draws(Part::Network),
                store: draws(Part::Store),
                io: draws(Part::Io),
                disk: draws(Part::Disks),
                other: draws(Part::Processes),
                operator: draws(Part::Operator),
                growth: draws(Part::NewPartitions),
            },
            trace,
            watch: Watch {
                orders: Some(Orders::new(founders.into_keys().collect())),
                ..Watch::default()
            },
            operator: Operator::default(),
            homes: BTreeMap::new(),
            heirs: BTreeMap::new(),
            stopwatch: Stopwatch::default(),
            store_down_until: Time::ZERO,
            brokers_down_until: Time::ZERO,
            safe_mode_until: Time::ZERO,
            writers_lost: 0,
            staged_backup: None,
            fed: 0,
            calm: work.is_narrated(),
            ambushes: 0,
            lost_first: None,
            changed: Ambushes::new(setup.seed),
            last_fault: Time::ZERO,
            timeline: Timeline::default(),
            is_narrated: work.is_narrated(),
            fired: BTreeMap::new(),
            rare: BTreeMap::new(),
            events: 0,
            violations: Vec::new(),
            setup,
        }
    }

    /// The rates of faults. All are 0 once no more faults happen.
    pub(crate) fn rates(&self) -> Rates {
        if self.calm { Rates::default() } else { self.setup.rates }
    }

    /// Counts a fault that has happened.
    pub(crate) fn count(&mut self, fault: FaultKind) {
        *self.fired.entry(fault.name()).or_default() += 1;
        self.last_fault = self.now;
    }

    /// Counts a rare state that was reached.
    pub(crate) fn seen(&mut self, what: &'static str) {
        *self.rare.entry(what).or_default() += 1;
    }

    /// Records a broken rule, which ends the run.
    pub(crate) fn wrong(&mut self, what: String) {
        self.trace.note(self.now, &what, &[]);
        self.violations.push(what);
    }

    /// True if a rule is broken.
    pub(crate) fn is_wrong(&self) -> bool {
        !self.violations.is_empty()
    }

    /// Takes the report of a run whose output has this many records. Its description is the
    /// timeline.
    pub(crate) fn report(&mut self, work: &dyn Work, records: u64) -> Report {
        if self.is_narrated {
            let mut outcomes = self.known().into_iter().flatten().filter_map(|(_, it)| it.outcome);
            let given_up = outcomes.find_map(|outcome| match outcome {
                AppOutcome::Failed { reason } => Some(reason),
                _ => None,
            });
            self.timeline.is_given_up = given_up.is_some();
            self.timeline.failure = given_up.or(self.timeline.failure.take());
            work.on_end(&self.timeline);
        }
        let mut report = Report {
            seed: self.setup.seed,
            about: self.timeline.text(),
            records,
            recoveries: self.stopwatch.recoveries,
            outages: take(&mut self.stopwatch.outages),
            blackouts: take(&mut self.stopwatch.blackouts),
            elections: take(&mut self.stopwatch.elections),
            events: self.events,
            simulated: self.now.since(Time::ZERO),
            hash: self.trace.hash(),
            trace: self.trace.take_text(),
            blows: take(&mut self.changed.blows),
            fired: take(&mut self.fired),
            rare: take(&mut self.rare),
            violations: take(&mut self.violations),
            ..Report::default()
        };
        for services in self.services.values() {
            report.epochs += services.commits.epochs();
            add_counts(&mut report.crashes, &services.crashes.pairs);
            add_counts(&mut report.rare, services.commits.rare());
        }
        report
    }
}
