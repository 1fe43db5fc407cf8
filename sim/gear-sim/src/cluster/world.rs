//! The machines of a cluster, and the queue of events.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BinaryHeap};

use gear_connectors::model::ModelDisk;
use gear_core::control::Address;
use gear_core::effect::{IoRequest, StoreRequest};
use gear_core::host::process::{ProcessEffect, ProcessInput};
use gear_core::id::{AppId, NodeId, TaskId, Token};
use gear_core::time::{Duration, Time};

use super::changes::{Ambush, Ambushes};
use super::clock::{Clock, TRUE_RATE};
use super::conn::{Conn, Side};
use super::disk::NodeDisk;
use super::fault::{Doom, FaultKind};
use super::hosted::Hosted;
use super::network::Links;
use super::operator::Operator;
use super::services::AppServices;
use super::setup::Setup;
use super::subject::{Assembly, Work};
use crate::oracle::orders::Orders;
use crate::oracle::watch::Watch;
use crate::random::{Part, Random};
use crate::stopwatch::Stopwatch;
use crate::trace::Trace;

/// An event in the queue.
#[derive(Debug)]
pub(crate) enum Event {
    /// A machine boots, or its node is started again.
    Boot { machine: usize, life: u64 },
    /// A process gets an input.
    Hear { process: usize, input: ProcessInput },
    /// An executor takes its turn.
    Turn { process: usize },
    /// A deadline of a process is due.
    Timeout { process: usize },
    /// A paused process goes on.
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
    /// The planned fault at this place of the list happens.
    Fault { place: usize },
    /// The oracles inspect tasks and channels.
    Inspect,
    /// The operator repeats a command or checks its progress.
    Operate { number: u64 },
    /// This many thousandths of the input become available.
    Feed { permille: u64 },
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

/// A host.
pub(crate) struct Machine {
    /// It has power.
    pub(crate) up: bool,
    /// The process of its node; `None` if it is not running.
    pub(crate) node: Option<usize>,
    /// How often its node was started.
    pub(crate) lives: u64,
    /// Its disk.
    pub(crate) disk: NodeDisk,
    /// Its clocks.
    pub(crate) clock: Clock,
    /// How many ports its child processes have got.
    pub(crate) ports: u64,
    /// Its disk is full until then.
    pub(crate) full_until: Time,
    /// Its disk is slow until then.
    pub(crate) slow_disk_until: Time,
    /// It stays without power for the rest of the run.
    pub(crate) dead: bool,
    /// The voters that its node knew last.
    pub(crate) masters: BTreeMap<NodeId, Address>,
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

/// A cluster.
pub(crate) struct World<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) assembly: &'a dyn Assembly,
    pub(crate) work: &'a dyn Work,
    pub(crate) now: Time,
    queue: BinaryHeap<Entry>,
    sequence: u64,
    pub(crate) machines: Vec<Machine>,
    pub(crate) processes: Vec<Hosted>,
    pub(crate) conns: Vec<Conn>,
    pub(crate) addresses: Addresses,
    pub(crate) links: Links,
    /// The file system that every app starts with.
    pub(crate) files: ModelDisk,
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
    /// How many thousandths of the input are available.
    pub(crate) fed: u64,
    /// No more planned faults happen.
    pub(crate) calm: bool,
    /// How many ambushes there were.
    pub(crate) ambushes: u64,
    /// The process that is lost right after a step of a commit, if another one of its app is to
    /// follow.
    pub(crate) lost_first: Option<usize>,
    /// The ambushes during changes of apps.
    pub(crate) changed: Ambushes,
    /// The machine of a leader that is cut off until another master leads.
    pub(crate) deposed: Option<usize>,
    /// The time of the last fault.
    pub(crate) last_fault: Time,
    pub(crate) fired: BTreeMap<&'static str, u64>,
    pub(crate) rare: BTreeMap<&'static str, u64>,
    pub(crate) events: u64,
    pub(crate) violations: Vec<String>,
    pub(crate) effects: Vec<ProcessEffect>,
}

impl<'a> World<'a> {
    /// A new cluster.
    pub(crate) fn new(
        setup: &'a Setup,
        assembly: &'a dyn Assembly,
        work: &'a dyn Work,
        trace: Trace,
    ) -> Self {
        let draws = |part: Part| part.random(setup.seed);
        let machine = || Machine {
            up: false,
            node: None,
            lives: 0,
            disk: NodeDisk::default(),
            clock: Clock::new(Time::ZERO, 0, TRUE_RATE),
            ports: 0,
            full_until: Time::ZERO,
            slow_disk_until: Time::ZERO,
            dead: false,
            masters: Self::founders(setup),
        };
        Self {
            setup,
            assembly,
            work,
            now: Time::ZERO,
            queue: BinaryHeap::new(),
            sequence: 0,
            machines: setup.machines.iter().map(|_| machine()).collect(),
            processes: Vec::new(),
            conns: Vec::new(),
            addresses: Addresses::default(),
            links: Links::new(setup.machines.len() + 1),
            files: work.files(),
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
                orders: Some(Orders::new(Self::founders(setup).into_keys().collect())),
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
            fed: 0,
            calm: false,
            ambushes: 0,
            lost_first: None,
            changed: Ambushes::new(setup.seed),
            deposed: None,
            last_fault: Time::ZERO,
            fired: BTreeMap::new(),
            rare: BTreeMap::new(),
            events: 0,
            violations: Vec::new(),
            effects: Vec::new(),
        }
    }

    /// Adds an event to the queue. It happens at `at`, or at once if that is over.
    pub(crate) fn push(&mut self, at: Time, event: Event) {
        self.sequence += 1;
        self.queue.push(Entry { at: at.max(self.now), number: self.sequence, event });
    }

    /// Adds an event that happens after a time.
    pub(crate) fn after(&mut self, span: Duration, event: Event) {
        self.push(self.now + span, event);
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

    /// True if a machine has power. Clients run on a host of their own, which always has power.
    pub(crate) fn is_up(&self, machine: usize) -> bool {
        self.machines.get(machine).is_none_or(|machine| machine.up)
    }

    /// The process that listens at an address, by the address's number.
    pub(crate) fn listener(&self, address: usize) -> Option<usize> {
        self.addresses.listeners[address]
    }

    /// Runs events until a time, until a rule is broken, or until `done` returns true.
    pub(crate) fn run_until(&mut self, until: Time, mut done: impl FnMut(&mut Self) -> bool) {
        while self.violations.is_empty() {
            if self.queue.peek().is_none_or(|entry| entry.at > until) {
                self.now = self.now.max(until);
                return;
            }
            let entry = self.queue.pop().expect("it was just seen");
            self.now = entry.at;
            self.happen(entry.event);
            if done(self) {
                return;
            }
        }
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Boot { machine, life } => self.boot(machine, life),
            Event::Hear { process, input } => self.hear(process, input),
            Event::Turn { process } => self.turn(process),
            Event::Timeout { process } => self.timeout(process),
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
            Event::Die { process, reason } => self.die(process, &reason, Doom::Kill),
            Event::Fault { place } => self.strike(place),
            Event::Inspect => self.inspect(),
            Event::Operate { number } => self.operate(number),
            Event::Feed { permille } => self.feed(permille),
            Event::Expire { home, id, number } => self.expire(home, id, number),
            Event::BrokersBack => self.brokers_back(),
            Event::LeaderThere { home, topic, partition } => {
                self.leader_there(home, &topic, partition);
            }
            Event::Grow { home } => self.grow(home),
            Event::Ambush(ambush) => self.hit(ambush),
        }
    }

    /// Carries out what processes have asked the services for. No process hears of it.
    pub(crate) fn finish_requests(&mut self) {
        while self.violations.is_empty()
            && let Some(Entry { at, event, .. }) = self.queue.pop()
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
