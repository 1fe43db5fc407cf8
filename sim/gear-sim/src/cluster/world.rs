//! The backend of the direct simulator: a queue of events, and connections that are simulated in
//! it.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BinaryHeap};

use gear_core::cluster::host::process::{ProcessEffect, ProcessInput};
use gear_core::dataplane::flow::state::lsm::is_sst_file;
use gear_core::effect::{IoRequest, StoreRequest};
use gear_core::id::{AppId, TaskId, Token};
use gear_core::protocol::control::{Address, Reason};
use gear_core::time::{Duration, Time};

use super::changes::Ambush;
use super::conn::{Conn, Side};
use super::defect::Defect;
use super::fault::{FaultKind, Planned};
use super::hosted::{Driven, Hosted};
use super::network::Links;
use super::services::AppServices;
use super::simulation::{Backend, Due, Simulation};
use super::subject::{Assembly, Look, Work};
use crate::oracle::commits::Progress;
use crate::oracle::lookups;
use crate::random::Random;

/// An event in the queue.
#[derive(Debug)]
pub(crate) enum Event {
    /// What the simulation has planned.
    Due(Due),
    /// A process gets an input.
    Hear { process: usize, input: ProcessInput },
    /// An executor takes its turn.
    Turn { process: usize },
    /// A deadline of a process is due.
    Timeout { process: usize },
    /// A step that took time ends with these effects.
    StepEnds { process: usize, effects: Vec<ProcessEffect> },
    /// A paused process continues.
    Resume { process: usize },
    /// A dial reaches the other machine.
    Syn { conn: usize },
    /// The answer to a dial arrives.
    SynAck { conn: usize },
    /// The refusal of a dial arrives.
    Refused { conn: usize },
    /// Bytes of one side arrive at the other.
    Arrive { conn: usize, side: Side, number: u64 },
    /// A side learns that its connection is over. `remote` if the other machine has reset it.
    Reset { conn: usize, side: Side, remote: bool },
    /// A request reaches the checkpoint store.
    Store { process: usize, app: AppId, token: Token, request: StoreRequest },
    /// The connectors' file system carries out a request. The process gets the answer at `answer`.
    Io { process: usize, app: AppId, task: TaskId, token: Token, request: IoRequest, answer: Time },
    /// A machine's disk answers the oldest write.
    Disk { process: usize, token: Token },
    /// The launch of a child process has succeeded or failed.
    Spawned { process: usize },
    /// A process dies.
    Die { process: usize, reason: String },
    /// The operator repeats a command or checks its progress.
    Operate { number: u64 },
    /// A transaction in the Kafka of an app has reached its timeout.
    Expire { home: AppId, id: String, number: u64 },
    /// An outage of brokers is over.
    BrokersBack,
    /// A partition of a topic has a leader again.
    LeaderThere { home: AppId, topic: String, partition: u32 },
    /// The input of an app gets another partition.
    Grow { home: AppId },
    /// A change of an app has come to the step at which a process is hit.
    Ambush(Ambush),
}

struct Entry {
    at: Time,
    number: u64,
    event: Event,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Self) -> Ordering {
        // The heap returns the greatest entry first.
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

/// Addresses by number, so that connections need not store them as text.
#[derive(Default)]
pub(crate) struct Addresses {
    names: Vec<Address>,
    numbers: BTreeMap<Address, usize>,
    /// The process that listens at each address.
    listeners: Vec<Option<usize>>,
}

impl Addresses {
    /// The number of an address.
    pub(crate) fn number(&mut self, address: Address) -> usize {
        if let Some(number) = self.numbers.get(&address) {
            return *number;
        }
        let number = self.names.len();
        self.names.push(address.clone());
        self.numbers.insert(address, number);
        self.listeners.push(None);
        number
    }

    /// Sets the process that listens at an address. `None` closes it.
    pub(crate) fn listen(&mut self, address: Address, process: Option<usize>) {
        let number = self.number(address);
        self.listeners[number] = process;
    }

    /// True if a process listens at the address.
    pub(crate) fn is_taken(&self, address: &Address) -> bool {
        self.numbers.get(address).is_some_and(|number| self.listeners[*number].is_some())
    }
}

/// A cluster in the direct simulator.
pub(crate) type World<'a> = Simulation<Queue<'a>>;

/// The events that have not happened yet, and the network.
pub(crate) struct Queue<'a> {
    pub(super) assembly: &'a dyn Assembly,
    queue: BinaryHeap<Entry>,
    sequence: u64,
    pub(super) conns: Vec<Conn>,
    pub(super) addresses: Addresses,
    pub(super) links: Links,
    pub(super) defect: Option<Defect>,
    /// The machine of a leader that is cut off until another master leads.
    pub(super) deposed: Option<usize>,
    pub(super) effects: Vec<ProcessEffect>,
}

impl<'a> Queue<'a> {
    /// An empty queue, and open links between this many machines and the client.
    pub(super) fn new(assembly: &'a dyn Assembly, machines: usize) -> Self {
        Self {
            assembly,
            queue: BinaryHeap::new(),
            sequence: 0,
            conns: Vec::new(),
            addresses: Addresses::default(),
            links: Links::new(machines + 1),
            defect: None,
            deposed: None,
            effects: Vec::new(),
        }
    }
}

impl<'a> Backend for Queue<'a> {
    type Process = Driven;
    type Work = &'a dyn Work;
    const NODE_PORT: u16 = 0;

    fn schedule(world: &mut World<'a>, at: Time, due: Due) {
        world.push(at, Event::Due(due));
    }

    fn stop(world: &mut World<'a>, process: usize, reason: &Reason, silent: bool) {
        world.stop(process, reason, silent);
    }

    fn power_off(world: &mut World<'a>, machine: usize, nanos: Option<u64>) {
        world.lose_power(machine, nanos);
    }

    fn pause(world: &mut World<'a>, process: usize, until: Time) {
        world.stand_still(process, until);
    }

    fn cut(world: &mut World<'a>, from: usize, to: usize, one_way: bool, until: Time) {
        world.backend.links.shut(from, to, until);
        if !one_way {
            world.backend.links.shut(to, from, until);
        }
    }

    fn strike(world: &mut World<'a>, planned: &Planned, random: &mut Random) -> bool {
        world.strike_in_queue(planned, random)
    }

    fn heal(world: &mut World<'a>, machines: &[usize]) {
        world.backend.links.heal(machines);
        world.heal_brokers();
        world.resume_all();
        world.retransmit();
    }

    fn leader_acts(world: &mut World<'a>, process: usize) {
        world.relieve(process);
    }

    fn logged(world: &mut World<'a>, home: AppId, before: Progress, now: Progress) {
        if now.epochs > before.epochs {
            world.commits_despite_defect(home);
        }
        world.logged(home, before, now);
    }
}

impl World<'_> {
    /// Adds an event to the queue. It happens at `at`, or at once if that is over.
    pub(crate) fn push(&mut self, at: Time, event: Event) {
        self.backend.sequence += 1;
        self.backend.queue.push(Entry {
            at: at.max(self.now),
            number: self.backend.sequence,
            event,
        });
    }

    /// Adds an event that happens after a time.
    pub(crate) fn after(&mut self, span: Duration, event: Event) {
        self.push(self.now + span, event);
    }

    /// The process that listens at an address, by the address's number.
    pub(crate) fn listener(&self, address: usize) -> Option<usize> {
        self.backend.addresses.listeners[address]
    }

    /// Runs events until a time, until a rule is broken, or until `done` returns true.
    pub(crate) fn run_until(&mut self, until: Time, mut done: impl FnMut(&mut Self) -> bool) {
        while self.violations.is_empty() {
            if self.backend.queue.peek().is_none_or(|entry| entry.at > until) {
                self.now = self.now.max(until);
                return;
            }
            let entry = self.backend.queue.pop().expect("it was just seen");
            self.now = entry.at;
            self.happen(entry.event);
            if done(self) {
                return;
            }
        }
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Due(Due::Boot { machine, life }) => self.boot(machine, life),
            Event::Due(Due::Restart { process }) => self.restart(process),
            Event::Due(Due::Fault { place }) => self.strike(place),
            Event::Due(Due::Inspect) => {
                if self.setup.faults.has(FaultKind::ChangeVoters) {
                    self.remember_voters();
                }
                self.inspect(self.work.punctual());
                self.watch_apps();
                self.read_state();
            }
            Event::Due(Due::Feed { permille }) => self.feed(permille),
            Event::Hear { process, input } => self.hear(process, input),
            Event::Turn { process } => self.turn(process),
            Event::Timeout { process } => self.timeout(process),
            Event::StepEnds { process, effects } => self.end_step(process, effects),
            Event::Resume { process } => self.resume(process),
            Event::Syn { conn } => self.syn(conn),
            Event::SynAck { conn } => self.syn_ack(conn),
            Event::Refused { conn } => self.refused(conn),
            Event::Arrive { conn, side, number } => self.arrive(conn, side, number),
            Event::Reset { conn, side, remote } => self.reset(conn, side, remote),
            Event::Store { process, app, token, request } => {
                self.store(process, app, token, &request);
            }
            Event::Io { process, app, task, token, request, answer } => {
                self.io(process, app, task, token, &request, answer);
            }
            Event::Disk { process, token } => self.disk_answers(process, token),
            Event::Spawned { process } => self.spawned(process),
            Event::Die { process, reason } => self.end(process, reason),
            Event::Operate { number } => self.operate(number),
            Event::Expire { home, id, number } => self.expire(home, id, number),
            Event::BrokersBack => self.brokers_back(),
            Event::LeaderThere { home, topic, partition } => {
                self.leader_there(home, &topic, partition);
            }
            Event::Grow { home } => self.grow(home),
            Event::Ambush(ambush) => self.hit(ambush),
        }
    }

    /// Lets the work judge each process that runs.
    fn watch_apps(&mut self) {
        let watch = |(number, hosted): (usize, &Hosted)| {
            let subject = hosted.subject.as_deref().filter(|_| hosted.alive)?;
            let watched = self.work.watch_process(self.now, self.local(number), subject);
            match &hosted.look {
                Look::App(app) => watched.and(self.work.watch(self.now, app)).err(),
                _ => watched.err(),
            }
        };
        if let Some(violation) = self.processes.iter().enumerate().find_map(watch) {
            self.wrong(violation);
        }
    }

    /// Reads the counts of the work from each checkpoint store, as a node does for a user.
    fn read_state(&mut self) {
        let Some((source, operator)) = self.work.counts() else { return };
        let judge =
            |it: &AppServices| lookups::judge(&it.store, it.commits.last(), source, operator);
        match self.services.values().map(judge).collect::<Result<Vec<bool>, String>>() {
            Ok(found) if found.contains(&true) => {
                let stores = self.services.values().map(|it| &it.store);
                let has_ssts =
                    stores.flat_map(|it| it.below("")).any(|(name, _)| is_sst_file(name));
                self.seen(match has_ssts {
                    true => "sorted runs were read from outside",
                    false => "state was read from outside",
                });
            }
            Ok(_) => {}
            Err(violation) => self.wrong(violation),
        }
    }

    /// Carries out what processes have asked the services for. No process hears of it.
    pub(crate) fn finish_requests(&mut self) {
        while self.violations.is_empty()
            && let Some(Entry { at, event, .. }) = self.backend.queue.pop()
        {
            if matches!(event, Event::Store { .. } | Event::Io { .. }) {
                self.now = at;
                self.happen(event);
            }
        }
    }

    /// Runs an event that waited for a paused process.
    pub(crate) fn again(&mut self, event: Event) {
        if self.violations.is_empty() {
            self.happen(event);
        }
    }
}
