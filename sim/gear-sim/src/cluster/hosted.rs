//! Drives the processes of a cluster from the queue of events: their launches, inputs, turns,
//! deadlines and effects.

use std::cell::Cell;
use std::collections::BTreeMap;

use gear_connectors::model::stand_ins::SimulatedClock;
use gear_core::api::Files;
use gear_core::api::files::NoFiles;
use gear_core::cluster::host::process::{ProcessEffect, ProcessInput};
use gear_core::dataplane::executor::Activity;
use gear_core::dataplane::flow::chain::push::Guard;
use gear_core::dataplane::task;
use gear_core::effect::{Level, Notice};
use gear_core::id::ConnectionId;
use gear_core::protocol::control::{Address, LaunchOrder, ProcessId, Reason};
use gear_core::time::{Duration, Time};

use super::conn::Side;
use super::fault::FaultKind;
use super::services::Paced;
use super::simulation::{self, Child, LogState, Relevance};
use super::subject::Subject;
use super::threads::Sees;
use super::world::{Event, World};
use crate::direct::describe_panic;
use crate::direct::{Catch, Store, catch};
use crate::timed::{Thread, Timed};

/// A process of the direct simulator.
pub(crate) type Hosted = simulation::Hosted<Driven>;

/// What the queue of events keeps for a process.
#[derive(Default)]
pub(crate) struct Driven {
    /// Where it listens.
    pub(super) address: Address,
    /// What its thread publishes, if it is an executor whose steps take time.
    thread: Thread,
    /// The watchdog of such an executor.
    pub(super) watchdog: Option<usize>,
    /// What it will hear when it continues.
    pub(super) backlog: Vec<Event>,
    /// It hears what it has missed, and does not know all of its connections yet.
    catches_up: bool,
    /// Its connections: the number of each, and its side of it.
    pub(super) conns: BTreeMap<ConnectionId, (usize, Side)>,
    /// Connections that it has accepted.
    pub(super) accepted: u64,
    /// When its next time slice is, if one is settled.
    turn: Option<Time>,
    /// When its sources may read again, by the clock of its machine.
    pub(super) reads_at: Time,
    /// One of them has found in this time slice that it may read.
    pub(super) has_read: Cell<bool>,
    /// When its deadline comes, if one is settled.
    timeout: Option<Time>,
    /// Deadlines that came without time passing.
    spins: (Time, u32),
}

impl Driven {
    pub(super) fn at(address: Address) -> Self {
        Self { address, ..Self::default() }
    }
}

/// Deadlines in a row that may come at one moment.
const SPINS_MAX: u32 = 10_000;
/// A child outlives its node's process by this at most, in nanoseconds.
const ORPHAN: u64 = 40_000_000;

impl World<'_> {
    /// Creates the state machine of a process, and starts it.
    ///
    /// # Errors
    /// Why a child cannot be launched.
    fn start(&mut self, process: usize) -> Result<(), String> {
        let address = self.processes[process].backend.address.clone();
        let subject = self.assemble(self.backend.assembly, self.work, process, address.clone())?;
        self.backend.addresses.listen(address, Some(process));
        self.begin(process, subject);
        if self.work.is_timed() && self.processes[process].is_executor() {
            self.start_watchdog(process);
        }
        self.hear(process, ProcessInput::Start);
        Ok(())
    }

    /// Starts the node of a machine, or the client on the host after the last machine.
    pub(super) fn start_node(&mut self, machine: usize) {
        let process = self.add(machine, None, Driven::at(Self::node_address(machine)));
        if let Some(there) = self.machines.get_mut(machine) {
            there.node = Some(process);
            there.lives += 1;
        }
        self.start(process).expect("only a child can fail to start");
    }

    /// A machine gets its power, or its node's process is started again.
    pub(crate) fn boot(&mut self, machine: usize, life: u64) {
        if !self.machines[machine].awaits_boot(life) {
            return;
        }
        if self.power_on(machine) {
            self.forget_connections(machine);
        }
        self.start_node(machine);
    }

    /// A process hears something; later, if it stands still.
    pub(crate) fn hear(&mut self, process: usize, input: ProcessInput) {
        let hosted = &mut self.processes[process];
        if !hosted.alive {
            return;
        }
        if hosted.defers(self.now) {
            hosted.backend.backlog.push(Event::Hear { process, input });
            return;
        }
        if matches!(input, ProcessInput::Stored { .. }) {
            hosted.log = LogState::Quiet;
        }
        self.trace.input(self.now, process, &input);
        self.step(process, |subject, world, fx| {
            subject.handle(world, input, fx);
            Activity::Idle(None)
        });
        if self.processes[process].alive && self.processes[process].is_executor() {
            self.settle_turn(process, None);
        }
    }

    /// Lets a process work, and performs what it wants.
    pub(super) fn step<C>(&mut self, process: usize, call: C) -> Activity
    where
        C: FnOnce(&mut dyn Subject, &mut task::World<'_>, &mut Vec<ProcessEffect>) -> Activity,
    {
        self.events += 1;
        let mut effects = std::mem::take(&mut self.backend.effects);
        let hosted = &mut self.processes[process];
        let mut subject = hosted.subject.take().expect("a process that runs is there");
        let (app, machine) = (hosted.app(), hosted.machine);
        let is_timed = hosted.backend.watchdog.is_some();
        let mut thread = is_timed.then(|| std::mem::take(&mut hosted.backend.thread));
        let clock = self.clock(machine);
        let (now, wall) = (clock.local(self.now), clock.wall(self.now));
        SimulatedClock::set(wall);
        if self.is_narrated {
            self.work.on_step(self.now);
        }
        let executor = self.processes[process].watchdog_of.map(|it| &self.processes[it].backend);
        let guard: &mut dyn Guard = match (&mut thread, executor) {
            (Some(thread), _) => &mut thread.guard(now),
            (None, Some(executor)) => &mut Sees(executor.thread.turn_at(now)),
            (None, None) => &mut Catch,
        };
        let mut nothing = NoFiles;
        let reads = self.reads(process, now);
        let mut paced = None;
        let (mut store, has_faults) = (Store::default(), self.rates().store_errors > 0);
        self.swap_store(process, &mut store);
        let home = self.files_home(app);
        let files: &mut dyn Files = match self.services.get_mut(&home) {
            Some(services) => {
                let has_read = Some(&self.processes[process].backend.has_read);
                paced.insert(Paced { disk: &mut services.disk, reads, has_read, programs: None })
            }
            None => &mut nothing,
        };
        let mut world = task::World { now, wall, files, guard };
        let step = || catch(|| call(subject.as_mut(), &mut world, &mut effects));
        let result = crate::pages::with_store(&mut store, has_faults, step);
        self.swap_store(process, &mut store);
        let took = if is_timed { Timed::spent() } else { Duration::ZERO };
        if let Some(thread) = thread {
            self.processes[process].backend.thread = thread;
        }
        let look = subject.look(now);
        self.processes[process].subject = Some(subject);
        let activity = match result {
            Ok(activity) => activity,
            Err(panic) => {
                self.wrong(describe_panic(&format!("process {process}"), &panic));
                return Activity::Idle(None);
            }
        };
        self.watched(process, look);
        if took.is_zero() {
            self.perform(process, &mut effects);
            self.backend.effects = effects;
        } else {
            self.keep_busy(process, now + took, effects);
        }
        if self.processes[process].alive {
            let next = self.next_timeout(process);
            let Driven { catches_up, conns, .. } = &self.processes[process].backend;
            if !catches_up {
                self.waits(process, conns.len(), next);
            }
            self.settle_timeout(process, next);
        }
        activity
    }

    /// A time slice comes.
    pub(crate) fn turn(&mut self, process: usize) {
        let hosted = &mut self.processes[process];
        if !hosted.alive || hosted.backend.turn.is_none_or(|due| due > self.now) {
            return;
        }
        hosted.backend.turn = None;
        if hosted.defers(self.now) {
            let at = hosted.goes_on_at();
            hosted.backend.turn = Some(at);
            self.push(at, Event::Turn { process });
            return;
        }
        self.trace.turn(self.now, process);
        let activity = self.give_turn(process);
        if !self.processes[process].alive {
            return;
        }
        match activity {
            Activity::Busy => self.settle_turn(process, None),
            Activity::Idle(Some(until)) => self.settle_turn(process, Some(until)),
            Activity::Idle(None) => {}
        }
    }

    fn settle_turn(&mut self, process: usize, until: Option<Time>) {
        let soon = Time(self.now.0 + 1 + self.random.other.below(self.setup.slow.turn));
        let clock = self.clock(self.processes[process].machine);
        let nap = Time(self.now.0 + self.setup.slow.nap);
        let at = match until.map(|until| clock.global(until)) {
            Some(at) if at > self.now => at.max(nap).max(soon),
            _ => soon,
        };
        let settled = &mut self.processes[process].backend.turn;
        if settled.is_none_or(|settled| at < settled) {
            *settled = Some(at);
            self.push(at, Event::Turn { process });
        }
    }

    /// The next deadline of a process, by the clock of its machine.
    fn next_timeout(&self, process: usize) -> Option<Time> {
        self.processes[process].subject.as_ref()?.next_timeout()
    }

    fn settle_timeout(&mut self, process: usize, next: Option<Time>) {
        let Some(due) = next else { return };
        let clock = self.clock(self.processes[process].machine);
        let hosted = &mut self.processes[process];
        let at = clock.global(due).max(self.now);
        if hosted.backend.timeout.is_none_or(|settled| at < settled) {
            hosted.backend.timeout = Some(at);
            self.push(at, Event::Timeout { process });
        }
    }

    /// A deadline comes, if it is still one.
    pub(crate) fn timeout(&mut self, process: usize) {
        let clock = self.clock(self.processes[process].machine);
        let hosted = &mut self.processes[process];
        if !hosted.alive || hosted.backend.timeout.is_none_or(|settled| settled > self.now) {
            return;
        }
        hosted.backend.timeout = None;
        if hosted.defers(self.now) {
            let at = hosted.goes_on_at();
            hosted.backend.timeout = Some(at);
            self.push(at, Event::Timeout { process });
            return;
        }
        let subject = hosted.subject.as_ref().expect("a process that runs is there");
        let next = subject.next_timeout();
        if next.is_none_or(|due| clock.global(due) > self.now) {
            self.settle_timeout(process, next);
            return;
        }
        let spins = if hosted.backend.spins.0 == self.now { hosted.backend.spins.1 + 1 } else { 0 };
        hosted.backend.spins = (self.now, spins);
        if spins > SPINS_MAX {
            self.wrong(format!("process {process}: its deadline comes again and again"));
            return;
        }
        self.hear(process, ProcessInput::Timeout);
    }

    /// A paused process continues, and hears all it has missed.
    pub(crate) fn resume(&mut self, process: usize) {
        if self.processes[process].defers(self.now) {
            return;
        }
        let missed = std::mem::take(&mut self.processes[process].backend.backlog);
        self.processes[process].backend.catches_up = true;
        for event in missed {
            self.again(event);
        }
        self.processes[process].backend.catches_up = false;
    }

    /// Everything that stands still continues at once.
    pub(crate) fn resume_all(&mut self) {
        for process in 0..self.processes.len() {
            if self.processes[process].defers(self.now) {
                let hosted = &mut self.processes[process];
                hosted.paused_until = Time::ZERO;
                (hosted.backend.timeout, hosted.backend.turn) = (None, None);
                self.resume(process);
                if self.processes[process].alive {
                    self.settle_timeout(process, self.next_timeout(process));
                    if self.processes[process].is_executor() {
                        self.settle_turn(process, None);
                    }
                }
            }
        }
    }

    /// Performs effects one after the other; the process may die in every gap.
    pub(super) fn perform(&mut self, process: usize, effects: &mut Vec<ProcessEffect>) {
        for effect in effects.drain(..) {
            if !self.processes[process].alive {
                break;
            }
            self.trace.effect(self.now, process, &effect);
            match effect {
                ProcessEffect::Dial { connection, to } => self.dial(process, connection, to),
                ProcessEffect::Write { connection, bytes } => {
                    self.write(process, connection, bytes);
                }
                ProcessEffect::WriteFrame { connection, frame } => {
                    let mut bytes = Vec::new();
                    frame.append_to(&mut bytes);
                    self.write(process, connection, bytes);
                }
                ProcessEffect::Close { connection } => self.close(process, connection),
                ProcessEffect::Store { token, request } => {
                    self.ask_store(process, token, request);
                }
                ProcessEffect::Io { task, token, request } => {
                    self.ask_io(process, task, token, request);
                }
                ProcessEffect::Disk { token, request } => self.ask_disk(process, token, request),
                ProcessEffect::Spawn { order } => self.spawn(process, order),
                ProcessEffect::Kill { process: child } => self.kill_child(process, child),
                ProcessEffect::Notice(notice) => self.noticed(process, &notice),
                ProcessEffect::Answer { id, answer } => self.answered(id, answer),
                ProcessEffect::Exit { reason } => self.end(process, reason),
            }
            self.count_effect(process);
        }
    }

    /// Counts an effect of a process that is doomed.
    fn count_effect(&mut self, process: usize) {
        let Some((left, doom)) = &mut self.processes[process].trap else { return };
        *left = left.saturating_sub(1);
        if *left == 0 {
            let doom = *doom;
            self.spring(process, doom);
        }
    }

    /// A process reports something to the user.
    fn noticed(&mut self, process: usize, notice: &Notice) {
        self.trace.write(self.now, || format!("process {process} reports: {}", notice.text));
        if self.is_narrated
            && notice.level != Level::Info
            && self.processes[process].child.is_some()
        {
            self.timeline.push(self.now, Relevance::Low, &notice.text);
            self.timeline.failure = Some(notice.text.clone());
        }
        self.tells_of_defect(&notice.text);
        self.restore_staged(&notice.text);
        self.app_told(self.processes[process].app(), &notice.text);
    }

    fn spawn(&mut self, parent: usize, order: LaunchOrder) {
        let machine = self.processes[parent].machine;
        let address = self.child_address(machine);
        self.launches_despite_defect(order.process.role);
        let child = Child { order, parent, cancelled: false };
        let process = self.add(machine, Some(child), Driven::at(address));
        let mut nanos = 1 + self.random.other.below(self.setup.slow.spawn);
        if self.random.other.permille(self.setup.rates.spawn_slow) {
            self.count(FaultKind::SpawnSlow);
            nanos *= 10;
            self.stopwatch.disturb(Time(self.now.0 + nanos));
        }
        self.push(Time(self.now.0 + nanos), Event::Spawned { process });
    }

    /// A child is there, or is not.
    pub(crate) fn spawned(&mut self, process: usize) {
        let hosted = &self.processes[process];
        let child = hosted.child.clone().expect("only children are spawned");
        if !self.processes[child.parent].alive {
            return;
        }
        let address = hosted.backend.address.clone();
        let taken = self.backend.addresses.is_taken(&address);
        let exited = |reason: &str| ProcessInput::ChildExited {
            process: child.order.process,
            reason: reason.into(),
        };
        if child.cancelled {
            self.hear(child.parent, exited("it was told to end"));
            return;
        }
        if taken || (!self.calm && self.random.other.permille(self.setup.rates.spawn_fails)) {
            self.count(FaultKind::SpawnFails);
            self.stopwatch.disturb(self.now);
            self.hear(child.parent, exited("it could not be launched: out of processes"));
            return;
        }
        self.serve(child.order.process.app, &child.order.spec);
        match self.start(process) {
            Err(reason) => self.hear(child.parent, exited(&reason)),
            Ok(()) => {
                let input = ProcessInput::ChildRunning { process: child.order.process, address };
                self.hear(child.parent, input);
                self.launched(child.order.process);
            }
        }
    }

    fn kill_child(&mut self, parent: usize, id: ProcessId) {
        let is_it = |hosted: &Hosted| {
            hosted
                .child
                .as_ref()
                .is_some_and(|child| child.parent == parent && child.order.process == id)
        };
        let Some(process) = self.processes.iter().rposition(is_it) else { return };
        let nanos = 1 + self.random.other.below(1_000_000);
        if self.processes[process].alive {
            let reason = "it was told to end".into();
            self.push(Time(self.now.0 + nanos), Event::Die { process, reason });
        } else if let Some(child) = &mut self.processes[process].child {
            child.cancelled = true;
        }
    }

    /// A process is gone, and everybody hears of it who can.
    pub(super) fn stop(&mut self, process: usize, reason: &Reason, silent: bool) {
        let hosted = &mut self.processes[process];
        hosted.backend.backlog.clear();
        let (machine, address) = (hosted.machine, hosted.backend.address.clone());
        self.backend.addresses.listen(address, None);
        self.drop_connections(process, silent);
        if let Some(watchdog) = self.processes[process].backend.watchdog {
            self.die(watchdog, reason, silent);
        }
        if silent || self.processes[process].watchdog_of.is_some() {
            return;
        }
        match self.processes[process].child.clone() {
            Some(child) => {
                let process = child.order.process;
                let input = ProcessInput::ChildExited { process, reason: reason.clone() };
                let at = Time(self.now.0 + 1 + self.random.other.below(1_000_000));
                self.push(at, Event::Hear { process: child.parent, input });
            }
            None if machine < self.machines.len() => self.node_died(process, machine),
            None => {}
        }
    }

    /// A node's process is gone: its children follow, and it is started again.
    fn node_died(&mut self, process: usize, machine: usize) {
        self.machines[machine].node = None;
        self.release_disk(machine);
        for child in self.children(process) {
            let at = Time(self.now.0 + 1 + self.random.other.below(ORPHAN));
            let reason = "its worker is gone".into();
            self.push(at, Event::Die { process: child, reason });
        }
        let nanos = ORPHAN + 1 + self.random.other.below(self.setup.slow.restart);
        self.boot_at(Time(self.now.0 + nanos), machine);
    }
}
