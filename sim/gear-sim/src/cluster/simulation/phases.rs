//! The phases of a run: faults, then quiet, and then a part of the machines, the core, that has to
//! finish all apps by itself.
//!
//! If every fault healed in the end, the simulator would miss states from which the cluster cannot
//! recover without the lost machines. So only a core is healed: a majority of the masters, and as
//! many workers as the apps need. All other machines stay down or cut off for ever.

use std::collections::BTreeMap;
use std::ops::DerefMut;
use std::rc::Rc;

use gear_core::id::AppId;
use gear_core::protocol::control::AppSpec;
use gear_core::time::{Duration, Time};

use super::{Backend, Due, Relevance, Simulation};
use crate::cluster::fault::{FaultKind, Faults};
use crate::cluster::subject::{KnownApp, Output, Work, judged, never_ran};
use crate::random::{Part, Random};

/// This many thousandths of the input are available before the core is healed.
const FED_EARLY: u64 = 700;
/// In how many steps the input becomes available.
const FEEDS: u64 = 50;
/// How often the simulator checks whether all apps are done.
pub(crate) const LOOK_INTERVAL: Duration = Duration::from_millis(20);
/// If a master of the core reads its disk again within this time, the operator can leave its node
/// alone. The first pause after a full disk is shorter.
const READS_WITHIN: Duration = Duration::from_secs(20);
/// Faults wait at most this long for the first tasks. A cluster needs about two seconds.
const START_WITHIN: Duration = Duration::from_secs(10);
/// Gossip is this slow, so that it hides no fault of the other ways in which nodes find the leader.
const GOSSIP_INTERVAL: Duration = Duration::from_secs(60);
/// The rare state in which the masters have given up a new version of an app.
const GIVEN_UP: &str = "a new version of an app was given up";
/// The rare state in which a new version has continued with the input of the one before.
const READ_ON: &str = "a new version of an app read on";

/// Which machines have to finish the apps.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Ending {
    /// Only a core, whatever faults the run has. The engine's own scenarios end like this.
    Core,
    /// Only a core if these faults can take the other machines away, and else all machines. The
    /// loss of the others counts as a fault.
    Within(Faults),
}

/// A simulation with what makes its time pass.
pub(crate) trait Run {
    type Backend: Backend;

    /// The state of the run.
    fn simulation(&mut self) -> impl DerefMut<Target = Simulation<Self::Backend>>;

    /// Lets the processes run until a time, or until a rule is broken.
    fn advance(&mut self, until: Time);

    /// Makes the whole input available.
    fn feed_all(&mut self);

    /// True if all apps are done.
    fn is_done(&mut self) -> bool;

    /// Tells the nodes of the core about each other.
    fn gossip(&mut self, _core: &[usize]) {}

    /// Lets the core run on after the apps are done.
    fn linger(&mut self, _core: &[usize]) {}

    /// Runs all phases.
    fn run_phases(&mut self, ending: Ending) {
        let setup = Rc::clone(&self.simulation().setup);
        let began = self.await_tasks();
        self.advance(began + setup.safety);
        let calm_since = self.simulation().calm_down();
        self.advance(calm_since + setup.quiet);
        if self.simulation().is_wrong() {
            return;
        }
        let core = self.simulation().heal(ending);
        self.feed_all();
        loop {
            self.finish(&core, setup.patience + READS_WITHIN * u32::from(setup.leaves_full));
            self.linger(&core);
            // A node that finds the leader late may still bring it an operator's command, which
            // starts another version of an app that had ended.
            if self.simulation().is_wrong() || self.is_done() {
                return;
            }
        }
    }

    /// If the run begins without faults, waits for the first tasks. Returns when the faults begin.
    fn await_tasks(&mut self) -> Time {
        if !self.simulation().calm {
            return Time::ZERO;
        }
        let mut now = Time::ZERO;
        while now < Time::ZERO + START_WITHIN && self.simulation().timeline.deployed.is_none() {
            now = now + LOOK_INTERVAL;
            self.advance(now);
        }
        let mut simulation = self.simulation();
        simulation.calm = false;
        simulation.plan_faults(now);
        now
    }

    /// Waits until the core has finished all apps.
    fn finish(&mut self, core: &[usize], patience: Duration) {
        let began = self.simulation().now;
        let mut gossip_at = began + GOSSIP_INTERVAL;
        while !self.simulation().is_wrong() && !self.is_done() {
            let now = self.simulation().now;
            if now > began + patience {
                self.simulation().stuck();
                return;
            }
            if now > gossip_at {
                gossip_at = now + GOSSIP_INTERVAL;
                self.gossip(core);
            }
            self.advance(now + LOOK_INTERVAL);
        }
    }
}

impl<B: Backend> Simulation<B> {
    /// Schedules the inspections, the planned faults, and the growth of the input.
    pub(crate) fn plan(&mut self) {
        let setup = Rc::clone(&self.setup);
        B::schedule(self, Time::ZERO, Due::Inspect);
        if !self.calm {
            self.plan_faults(Time::ZERO);
        }
        for step in (1..=FEEDS).take_while(|_| setup.feeds) {
            let at = setup.safety / FEEDS as u32 * step as u32;
            B::schedule(self, Time::ZERO + at, Due::Feed { permille: step * FED_EARLY / FEEDS });
        }
    }

    fn plan_faults(&mut self, from: Time) {
        for (place, planned) in Rc::clone(&self.setup).planned.iter().enumerate() {
            B::schedule(self, from + planned.at, Due::Fault { place });
        }
    }

    /// Lets no more faults begin. Returns the time.
    pub(crate) fn calm_down(&mut self) -> Time {
        self.trace.note(self.now, "quiet", &[]);
        self.calm = true;
        self.now
    }

    /// Heals a random core, and the others if no fault may keep them away. Returns the core.
    fn heal(&mut self, ending: Ending) -> Vec<usize> {
        let mut random = Part::Core.random(self.setup.seed);
        let core = self.core(&mut random);
        let cut_off = random.permille(500);
        let Ending::Within(allowed) = ending else {
            self.heal_only(&core, cut_off);
            return core;
        };
        let all: Vec<usize> = (0..self.machines.len()).collect();
        let (power, network) = (FaultKind::PowerLoss, FaultKind::Isolate);
        let kinds = if cut_off { [network, power] } else { [power, network] };
        let Some(kind) = kinds.into_iter().find(|kind| allowed.has(*kind)) else {
            self.heal_only(&all, false);
            return core;
        };
        let how = if kind == network { "was cut off" } else { "lost its power" };
        for machine in all.iter().filter(|machine| !core.contains(machine)) {
            self.count(kind);
            let what = format!("machine {machine} {how} for the rest of the run");
            self.timeline.push(self.now, Relevance::Low, &what);
        }
        self.heal_only(&core, kind == network);
        core
    }

    /// Heals these machines for ever. All others stay cut off, or else without power.
    pub(crate) fn heal_only(&mut self, core: &[usize], cut_off: bool) {
        let numbers: Vec<u64> = core.iter().map(|machine| *machine as u64).collect();
        self.trace.note(self.now, "only this core goes on", &numbers);
        let (now, client) = (self.now, self.machines.len());
        self.stopwatch.heal(now);
        for machine in (0..client).filter(|machine| !core.contains(machine)) {
            self.stopwatch.disturb(now);
            if cut_off {
                for other in (0..=client).filter(|other| *other != machine) {
                    B::cut(self, machine, other, false, Time::MAX);
                }
            } else {
                self.machines[machine].dead = true;
                self.power_off(machine, None);
            }
        }
        (self.store_down_until, self.safe_mode_until) = (Time::ZERO, Time::ZERO);
        for machine in core.iter().copied() {
            let there = &mut self.machines[machine];
            (there.full_until, there.slow_disk_until) = (Time::ZERO, Time::ZERO);
            let (node, failed) = (there.node, there.disk.failed);
            match node {
                None => self.boot_at(now, machine),
                Some(process) if failed && !self.comes_back(process) => {
                    B::schedule(self, now, Due::Restart { process });
                }
                Some(_) => {}
            }
        }
        for process in &mut self.processes {
            process.trap = None;
        }
        B::heal(self, &[core, &[client]].concat());
    }

    /// True if the operator leaves a node with a failed disk alone, because its master soon reads
    /// the disk again by itself.
    fn comes_back(&self, process: usize) -> bool {
        let subject = self.processes[process].subject.as_ref();
        let at = subject.and_then(|subject| subject.reads_disk_at());
        let latest = self.local(process) + READS_WITHIN;
        self.setup.leaves_full && at.is_some_and(|at| at <= latest)
    }

    /// A random core: a majority of the masters with intact disks, and as many workers as the apps
    /// need.
    fn core(&self, random: &mut Random) -> Vec<usize> {
        let mut order = random.shuffled(self.machines.len());
        let damaged = |machine: &usize| self.machines[*machine].disk.damaged;
        // Workers do not need their disk, so machines whose disk is lost are used last.
        let spoilt: Vec<usize> = order.iter().copied().filter(damaged).collect();
        order.retain(|machine| !damaged(machine));
        let mut core: Vec<usize> = Vec::new();
        for set in self.voter_sets() {
            let there = core.iter().filter(|machine| set.contains(machine)).count();
            let more = order.iter().copied().filter(|it| set.contains(it) && !core.contains(it));
            let more: Vec<usize> = more.take((set.len() / 2 + 1).saturating_sub(there)).collect();
            core.extend(more);
        }
        let orders = self.watch.orders.as_ref();
        let drains =
            |machine: usize| orders.is_some_and(|orders| orders.may_drain(Self::node_id(machine)));
        let slots = |core: &[usize]| -> u32 {
            let gives = core.iter().filter(|machine| !drains(**machine));
            gives.map(|machine| self.setup.machines[*machine].slots).sum()
        };
        let needed = self.slots_needed();
        for machine in order {
            let more = slots(&core) < needed || random.permille(300);
            if more && !core.contains(&machine) && self.setup.machines[machine].slots > 0 {
                core.push(machine);
            }
        }
        for machine in spoilt {
            if slots(&core) < needed && self.setup.machines[machine].slots > 0 {
                core.push(machine);
            }
        }
        core
    }

    /// How many slots all apps need together.
    pub(crate) fn slots_needed(&self) -> u32 {
        self.slots + slots_of(self.operator.heirs())
    }

    /// The apps that the leader knows; none if there is no leader.
    pub(crate) fn known(&self) -> Option<BTreeMap<AppId, KnownApp>> {
        let process = self.leading_process()?;
        self.processes[process].subject.as_ref()?.known(self.local(process))
    }

    /// True if the leader knows all apps, and each has ended, or has processed its whole input and
    /// continues.
    pub(crate) fn all_done(&mut self, work: &dyn Work) -> bool {
        let Some(known) = self.known() else { return false };
        if let Err(violation) = self.watch.updates.leader(&known) {
            self.wrong(violation);
        }
        let is_done =
            |(id, app): (&AppId, &KnownApp)| app.outcome.is_some() || self.is_through(work, *id);
        let is_known = |spec: &AppSpec| known.values().any(|app| app.spec.name == spec.name);
        known.iter().all(is_done) && work.specs().iter().all(is_known)
    }

    /// True if an app that never ends has processed its whole input.
    fn is_through(&self, work: &dyn Work, app: AppId) -> bool {
        let services = self.services.get(&self.home(app)).filter(|_| work.goes_on());
        let Some(services) = services else { return false };
        work.is_through(&Output {
            app: &services.name,
            outcome: None,
            specs: BTreeMap::new(),
            disk: &services.disk,
            topics: services.brokers.as_ref(),
            commits: &services.commits,
            store: &services.store,
        })
    }

    /// Reports that the core did not finish the apps, with what each process waits for.
    fn stuck(&mut self) {
        let mut shown = Vec::new();
        for process in 0..self.processes.len() {
            let (now, machine) = (self.local(process), self.processes[process].machine);
            if let Some(subject) = &mut self.processes[process].subject {
                let at = format!("process {process} on machine {machine}");
                shown.push(format!("{at}: {}", subject.describe(now)));
            }
        }
        let since = self.now.since(self.last_fault);
        self.wrong(format!(
            "liveness: the core has not finished all apps {since:?} after the last fault:\n    {}",
            shown.join("\n    ")
        ));
    }

    /// Judges the output of all apps. Returns the number of records.
    pub(crate) fn judge(&mut self, work: &dyn Work) -> u64 {
        let mut records = 0;
        if self.watch.updates.outcomes.has_given_up() {
            self.seen(GIVEN_UP);
        }
        let mut logs = self.services.values().map(|services| services.commits.readers());
        if logs.any(|log| log.successors().any(|app| self.watch.updates.is_update(app))) {
            self.seen(READ_ON);
        }
        let ran = self.services.values().map(|services| services.name.as_str());
        let mut wrong = never_ran(work, ran);
        // Visible output must survive a crash.
        self.services.values_mut().for_each(|services| services.disk.crash());
        for (app, services) in &self.services {
            // After restarts, the outcome of the latest app counts.
            let last =
                self.homes.iter().rfind(|(_, home)| *home == app).map_or(app, |(app, _)| app);
            let last = self.watch.updates.last_version(*last);
            let place = &self.services[&self.files_home(*app)];
            let output = Output {
                app: &services.name,
                outcome: self.watch.updates.outcomes.outcome(last),
                specs: self.watch.updates.specs(&services.name),
                disk: &place.disk,
                // Readers of committed records wait for the end of each transaction.
                topics: place.brokers.as_ref().inspect(|brokers| brokers.expire_all()),
                commits: &services.commits,
                store: &services.store,
            };
            let (violations, count) = judged(work, &output);
            wrong.extend(violations);
            records += count;
        }
        wrong.into_iter().for_each(|violation| self.wrong(violation));
        records
    }
}

/// How many slots these apps need together.
pub(super) fn slots_of(specs: &[AppSpec]) -> u32 {
    specs.iter().map(|spec| spec.app_master.slots + spec.executors * spec.executor.slots).sum()
}
