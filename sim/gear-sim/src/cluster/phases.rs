//! The phases of a run: faults, then quiet, and then a part of the machines, the core, that has to
//! finish all apps by itself.
//!
//! If every fault healed in the end, the simulator would miss states from which the cluster cannot
//! recover without the lost machines. So only a core is healed: a majority of the masters, and as
//! many workers as the apps need. All other machines stay down or cut off for ever.

use std::collections::BTreeMap;

use gear_core::control::AppSpec;
use gear_core::host::process::{Command, ProcessInput};
use gear_core::id::AppId;
use gear_core::time::{Duration, Time};

use super::fault::FaultKind;
use super::subject::{ClientStart, KnownApp, Look, Output, judged, never_ran};
use super::world::{Event, World};
use crate::random::{Generation, Part, Random};

/// All machines boot within this time, in nanoseconds.
const BOOT_SPAN: u64 = 50_000_000;
/// This many thousandths of the input are available before the core is healed.
const FED_EARLY: u64 = 700;
/// In how many steps the input becomes available.
const FEEDS: u64 = 50;
/// How often the simulator checks whether all apps are done.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
/// Once the apps are done, the nodes of the core find the leader within this time.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(30);
/// If a master of the core reads its disk again within this time, the operator can leave its node
/// alone. The first pause after a full disk is shorter.
const READS_WITHIN: Duration = Duration::from_secs(20);
/// Gossip is this slow, so that it hides no fault of the other ways in which nodes find the leader.
const GOSSIP_INTERVAL: Duration = Duration::from_secs(60);
/// After this many events, the run is taken for an endless loop.
const EVENTS_MAX: u64 = 4_000_000;
/// The rare state in which the masters have given up a new version of an app.
const GIVEN_UP: &str = "a new version of an app was given up";
/// The rare state in which a new version has gone on with the input of the one before.
const READ_ON: &str = "a new version of an app read on";

impl World<'_> {
    /// Runs all phases.
    pub(crate) fn run(&mut self) {
        self.feed(0);
        for machine in 0..self.machines.len() {
            let at = Time(self.random.other.below(BOOT_SPAN));
            self.push(at, Event::Boot { machine, life: 0 });
        }
        self.start_client();
        self.push(Time::ZERO, Event::Inspect);
        for (place, planned) in self.setup.planned.iter().enumerate() {
            self.push(Time::ZERO + planned.at, Event::Fault { place });
        }
        for step in (1..=FEEDS).take_while(|_| self.setup.feeds) {
            let at = self.setup.safety / FEEDS as u32 * step as u32;
            self.push(Time::ZERO + at, Event::Feed { permille: step * FED_EARLY / FEEDS });
        }
        self.run_until(Time::ZERO + self.setup.safety, Self::in_circles);
        self.trace.note(self.now, "quiet", &[]);
        self.calm = true;
        self.run_until(self.now + self.setup.quiet, Self::in_circles);
        if !self.violations.is_empty() {
            return;
        }
        let core = self.heal();
        self.feed(1_000);
        loop {
            self.finish(&core);
            self.go_on();
            self.follow(&core);
            // A node that finds the leader late may still bring it an operator's command, which
            // starts another version of an app that had ended.
            if !self.violations.is_empty() || self.all_done() {
                return;
            }
        }
    }

    /// Waits until the core has finished all apps.
    fn finish(&mut self, core: &[usize]) {
        let disks = READS_WITHIN * u32::from(self.setup.leaves_full);
        let deadline = self.now + self.setup.patience + disks;
        let mut gossip_at = self.now + GOSSIP_INTERVAL;
        while self.violations.is_empty() && !self.all_done() {
            if self.now > deadline {
                self.stuck();
                return;
            }
            if self.now > gossip_at {
                gossip_at = self.now + GOSSIP_INTERVAL;
                self.gossip(core);
            }
            self.run_until(self.now + LOOK_INTERVAL, Self::in_circles);
        }
    }

    /// Tells each node of the core that finds no leader where the others listen, and which of them
    /// say that they vote, as gossip does in production.
    fn gossip(&mut self, core: &[usize]) {
        let mut voters = BTreeMap::new();
        for machine in core {
            let node = Self::node_id(*machine);
            if self.machines[*machine].masters.contains_key(&node) {
                voters.insert(node, Self::node_address(*machine));
            }
        }
        for machine in self.astray(core) {
            let Some(process) = self.machines[machine].node else { continue };
            for other in core.iter().copied().filter(|other| *other != machine) {
                let (node, address) = (Self::node_id(other), Self::node_address(other));
                self.hear(process, ProcessInput::Known { node, address });
            }
            let mut voters = voters.clone();
            voters.retain(|voter, _| !self.machines[machine].masters.contains_key(voter));
            // The number of no command, so that the answer is ignored.
            let command = Command::Voters { voters };
            self.hear(process, ProcessInput::Command { id: 0, command });
        }
    }

    /// Waits until every node of the core follows the leader. The apps may have ended without such
    /// a node, but it would get no more work.
    fn follow(&mut self, core: &[usize]) {
        // During a change of voters, a node may lose all masters that it knows.
        if !Generation::CommitSteps.applies_to(self.setup.seed)
            || self.setup.faults.has(FaultKind::ChangeVoters)
        {
            return;
        }
        let deadline = self.now + FOLLOWS_WITHIN;
        while self.violations.is_empty() {
            let lost = self.astray(core);
            if lost.is_empty() {
                return;
            }
            if self.now > deadline {
                self.wrong(format!("liveness: the nodes of machines {lost:?} follow no leader"));
            }
            self.run_until(self.now + LOOK_INTERVAL, Self::in_circles);
        }
    }

    /// The machines whose nodes do not follow the leader.
    fn astray(&self, machines: &[usize]) -> Vec<usize> {
        let look = |machine: usize| match self.processes[self.machines[machine].node?].look {
            Look::Node(look) => Some(look),
            _ => None,
        };
        let term = self.leader().and_then(look).map(|leader| leader.term);
        let follows =
            |machine: &usize| term.is_some() && look(*machine).map(|node| node.follows) == term;
        machines.iter().copied().filter(|machine| !follows(machine)).collect()
    }

    fn in_circles(&mut self) -> bool {
        if self.events > EVENTS_MAX && self.violations.is_empty() {
            self.wrong("liveness: the run does not end: too many events".into());
        }
        false
    }

    fn start_client(&mut self) {
        let host = self.machines.len();
        let masters = match self.setup.faults.has(FaultKind::ChangeVoters) {
            // Nodes that get a vote later are asked as well.
            true => self.nodes(),
            false => Self::founders(self.setup),
        };
        let client = self.assembly.client(&ClientStart {
            cluster: super::hosted::CLUSTER,
            seed: crate::random::mix(self.setup.seed),
            masters: &masters,
            specs: self.work.specs(),
            wishes: self.work.wishes(),
            resubmit: self.setup.rates.resubmit,
        });
        let address = gear_core::control::Address(format!("m{host}:0"));
        let process = self.add(host, address, None);
        self.begin(process, client);
    }

    /// Heals a core for ever, and leaves all other machines down or cut off. Returns the core.
    fn heal(&mut self) -> Vec<usize> {
        let mut random = Part::Core.random(self.setup.seed);
        let core = self.core(&mut random);
        let cut_off = random.permille(500);
        let numbers: Vec<u64> = core.iter().map(|machine| *machine as u64).collect();
        self.trace.note(self.now, "only this core goes on", &numbers);
        let client = self.machines.len();
        self.stopwatch.heal(self.now);
        for machine in (0..self.machines.len()).filter(|machine| !core.contains(machine)) {
            self.stopwatch.disturb(self.now);
            if cut_off {
                for other in (0..=client).filter(|other| *other != machine) {
                    self.links.shut_both(machine, other, Time::MAX);
                }
            } else {
                self.machines[machine].dead = true;
                self.power_off(machine, None);
            }
        }
        let mut healed = core.clone();
        healed.push(client);
        self.links.heal(&healed);
        self.store_down_until = Time::ZERO;
        self.safe_mode_until = Time::ZERO;
        self.heal_brokers();
        for machine in core.iter().copied() {
            let there = &mut self.machines[machine];
            (there.full_until, there.slow_disk_until) = (Time::ZERO, Time::ZERO);
            let (node, life, failed) = (there.node, there.lives, there.disk.failed);
            match node {
                None => self.push(self.now, Event::Boot { machine, life }),
                Some(process) if failed && !self.comes_back(process) => {
                    self.start_again(process, self.now);
                }
                Some(_) => {}
            }
        }
        for process in &mut self.processes {
            process.trap = None;
        }
        self.resume_all();
        self.retransmit();
        core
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
        let mut order: Vec<usize> = (0..self.machines.len()).collect();
        for place in (1..order.len()).rev() {
            order.swap(place, random.place(place + 1));
        }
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
        let specs = self.work.specs();
        let specs = specs.iter().chain(self.operator.heirs());
        specs.map(|spec| spec.app_master.slots + spec.executors * spec.executor.slots).sum()
    }

    /// The apps that the leader knows; none if there is no leader.
    pub(super) fn known(&self) -> Option<BTreeMap<AppId, KnownApp>> {
        let process = self.leader().and_then(|leader| self.machines[leader].node)?;
        self.processes[process].subject.as_ref()?.known(self.local(process))
    }

    /// True if the leader knows all apps, and each has ended, or has processed its whole input and
    /// goes on.
    fn all_done(&mut self) -> bool {
        let Some(known) = self.known() else { return false };
        if let Err(violation) = self.watch.updates.leader(&known) {
            self.wrong(violation);
        }
        let is_done =
            |(id, app): (&AppId, &KnownApp)| app.outcome.is_some() || self.is_through(*id);
        let is_known = |spec: &AppSpec| known.values().any(|app| app.spec.name == spec.name);
        known.iter().all(is_done) && self.work.specs().iter().all(is_known)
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
    pub(crate) fn judge(&mut self) -> u64 {
        // What lost processes have asked for may come after the end of their app, and must not
        // change its output.
        if Generation::CommitSteps.applies_to(self.setup.seed) {
            self.finish_requests();
        }
        let mut records = 0;
        if self.watch.updates.outcomes.has_given_up() {
            self.seen(GIVEN_UP);
        }
        let mut logs = self.services.values().map(|services| services.commits.readers());
        if logs.any(|log| log.successors().any(|app| self.watch.updates.is_update(app))) {
            self.seen(READ_ON);
        }
        let mut wrong = self.judge_savepoints();
        let ran = self.services.values().map(|services| services.name.as_str());
        wrong.extend(never_ran(self.work, ran));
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
            let (violations, count) = judged(self.work, &output);
            wrong.extend(violations);
            records += count;
        }
        wrong.into_iter().for_each(|violation| self.wrong(violation));
        records
    }
}
