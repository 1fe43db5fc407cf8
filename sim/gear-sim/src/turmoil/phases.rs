//! The phases of a run: faults, quiet, and then a part of the machines, the core, that has to
//! finish all apps by itself.

use std::collections::BTreeMap;

use gear_core::time::{Duration, Time};

use super::stage::{Due, Stage};
use crate::cluster::inspect::{INSPECT_INTERVAL, Inspected, REGION_GOES_ON, inspected};
use crate::cluster::{Look, Output, judged, never_ran};
use crate::random::Random;

/// This many thousandths of the input are available before the core is healed.
const FED_EARLY: u64 = 700;
/// In how many steps the input becomes available.
const FEEDS: u64 = 50;
/// How often the simulator checks whether all apps are done.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

impl Stage<'_> {
    /// Runs all phases.
    pub(super) fn run(&mut self) {
        self.work.feed(0);
        let feeds = self.shared.setup.feeds;
        let (safety, quiet) = (self.shared.setup.safety, self.shared.setup.quiet);
        self.due(Time::ZERO, Due::Inspect);
        for step in (1..=FEEDS).take_while(|_| feeds) {
            let at = Time::ZERO + safety / FEEDS as u32 * step as u32;
            self.due(at, Due::Feed { permille: step * FED_EARLY / FEEDS });
        }
        self.run_until(Time::ZERO + safety);
        self.shared.state.borrow_mut().calm = true;
        self.run_until(self.now() + quiet);
        if self.is_wrong() {
            return;
        }
        let mut random = Random::for_part(self.shared.setup.seed, 104);
        let core = self.core(&mut random);
        self.heal_only(&core, random.permille(500));
        self.work.feed(1_000);
        let deadline = self.now() + self.shared.setup.patience;
        while !self.is_wrong() && !self.all_done() {
            if self.now() > deadline {
                self.stuck();
                return;
            }
            self.run_until(self.now() + LOOK_INTERVAL);
        }
    }

    /// Inspects every executor, and plans the next inspection.
    pub(super) fn inspect(&mut self) {
        let now = self.now();
        self.due(now + INSPECT_INTERVAL, Due::Inspect);
        let punctual = self.work.punctual();
        let state = &mut *self.shared.state.borrow_mut();
        let processes = state.processes.iter_mut().enumerate();
        let subjects = processes.filter_map(|(number, hosted)| {
            let app = hosted.app();
            Some((number, app, hosted.subject.as_deref_mut()?))
        });
        let Inspected { mut wrong, resumed, apart, tasks } =
            inspected(subjects, &mut state.watch, punctual);
        for (app, task) in tasks {
            let services = state.services.get_mut(&app);
            wrong.extend(services.and_then(|services| services.commits.runs(task).err()));
        }
        if resumed {
            state.seen("a link was resumed with what it had kept");
        }
        let runs = |look| matches!(look, Look::App(look) if look.runs && apart.contains(&look.app));
        if state.processes.iter().any(|hosted| hosted.alive && runs(hosted.look)) {
            state.seen(REGION_GOES_ON);
        }
        wrong.into_iter().for_each(|violation| state.wrong(now, violation));
    }

    /// A random core: a majority of the masters with intact disks, and as many workers as the apps
    /// need.
    fn core(&self, random: &mut Random) -> Vec<usize> {
        let setup = &self.shared.setup;
        let state = self.shared.state.borrow();
        let mut order: Vec<usize> = (0..self.machines()).collect();
        for place in (1..order.len()).rev() {
            order.swap(place, random.place(place + 1));
        }
        order.retain(|machine| !state.machines[*machine].disk.damaged);
        let masters = order.iter().copied().filter(|machine| *machine < setup.masters);
        let mut core: Vec<usize> = masters.take(setup.majority()).collect();
        let slots = |core: &[usize]| -> u32 {
            core.iter().map(|machine| setup.machines[*machine].slots).sum()
        };
        let specs = self.work.specs();
        let needed =
            specs.iter().map(|spec| spec.app_master.slots + spec.executors * spec.executor.slots);
        let needed: u32 = needed.sum();
        for machine in order {
            let more = slots(&core) < needed || random.permille(300);
            if more && !core.contains(&machine) && setup.machines[machine].slots > 0 {
                core.push(machine);
            }
        }
        core
    }

    /// True if the leader knows all apps, and each has ended.
    fn all_done(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let state = &mut *self.shared.state.borrow_mut();
        let Some(process) = state.machines[leader].node else { return false };
        // The healing opens the gate of a paused leader before that process makes its next step.
        if state.is_superseded(process) {
            return false;
        }
        let subject = state.processes[process].subject.as_ref();
        let local = state.local(self.now(), process);
        let Some(known) = subject.and_then(|subject| subject.known(local)) else { return false };
        if let Err(violation) = state.watch.updates.leader(&known) {
            state.wrong(self.now(), violation);
        }
        let ended = known.values().filter(|app| app.outcome.is_some()).count();
        ended == self.work.specs().len() && ended == known.len()
    }

    /// Reports that the core did not finish the apps, with what each process waits for.
    fn stuck(&self) {
        let now = self.now();
        let state = &mut *self.shared.state.borrow_mut();
        let mut shown = Vec::new();
        for process in 0..state.processes.len() {
            let (local, hosted) = (state.local(now, process), &mut state.processes[process]);
            if let Some(subject) = &mut hosted.subject {
                let at = format!("process {process} on machine {}", hosted.machine);
                shown.push(format!("{at}: {}", subject.describe(local)));
            }
        }
        let shown = shown.join("\n    ");
        state.wrong(now, format!("liveness: the core has not finished all apps:\n    {shown}"));
    }

    /// Judges the output of all apps. Returns the number of records.
    pub(super) fn judge(&self) -> u64 {
        let now = self.now();
        let state = &mut *self.shared.state.borrow_mut();
        let mut records = 0;
        let ran = state.services.values().map(|services| services.name.as_str());
        let mut wrong = never_ran(self.work, ran);
        for (app, services) in &mut state.services {
            // Visible output must survive a crash.
            services.disk.crash();
            let output = Output {
                app: &services.name,
                outcome: state.watch.updates.outcomes.outcome(*app),
                specs: BTreeMap::new(),
                disk: &services.disk,
                topics: None,
                commits: &services.commits,
                store: &services.store,
            };
            let (violations, count) = judged(self.work, &output);
            wrong.extend(violations);
            records += count;
        }
        wrong.into_iter().for_each(|violation| state.wrong(now, violation));
        records
    }
}
