//! Processes of a cluster, connected by a network, a store and disks that never fail. The clock
//! only advances when nothing else can happen.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use gear_core::api::files::NoFiles;
use gear_core::app::AppPlan;
use gear_core::cluster::host::process::{
    ACCEPTED, Answer, Command, DiskReply, DiskRequest, Process, ProcessEffect, ProcessInput,
};
use gear_core::cluster::host::{
    AppConfig, AppProcess, ExecutorConfig, ExecutorProcess, NoFaults, NodeConfig, NodeProcess,
    PulseProcess, ReadAhead,
};
use gear_core::cluster::master::quorum::Formation;
use gear_core::dataplane::executor::{Activity, PreparedState, Program};
use gear_core::dataplane::flow::chain::push::{CurrentTurn, Guard};
use gear_core::dataplane::task::World;
use gear_core::dsl::Job;
use gear_core::effect::{IoError, IoErrorKind, StoreReply, StoreRequest};
use gear_core::id::{ConnectionId, Incarnation, NodeId, RequestId, TaskId};
use gear_core::protocol::control::{
    Address, ClientRequest, LaunchOrder, ProcessId, Reply, Resources, Role,
};
use gear_core::time::{Duration, Time, WallTime};

use super::memory::Measured;
use crate::job::{Numbers, job, plan, program, write};

const CLUSTER: u64 = 4;

/// The job of an app with this name has no input.
pub(crate) const REFUSED: &str = "refused";

/// Catches no panics. The guard of a watchdog knows what its executor does.
struct Trusting(Option<CurrentTurn>);

impl Guard for Trusting {
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        call();
        Ok(())
    }

    fn current_turn(&self) -> Option<CurrentTurn> {
        self.0
    }
}

/// The number of an executor's watchdog is higher than that of the executor by this.
const WATCHDOG: u64 = 1_000_000;

/// A process that does not run for a while.
#[derive(Clone, Copy)]
struct Held {
    until: Time,
    /// The task whose call holds it up, if it is one.
    task: Option<TaskId>,
}

struct Host {
    process: Box<dyn Process>,
    address: Address,
    /// Its role in an app, and the node that launched it.
    child: Option<(ProcessId, u64)>,
    /// The folder of its app in the store.
    folder: String,
    inbox: VecDeque<ProcessInput>,
    /// When it gets its next time slice.
    due: Option<Time>,
    wires: BTreeMap<ConnectionId, (u64, ConnectionId)>,
    accepted: u64,
}

/// All processes and their environment.
pub(crate) struct Machine {
    pub(crate) now: Time,
    numbers: Numbers,
    /// The job that apps run.
    pub(crate) job: fn(Numbers) -> Job,
    /// The bytes that the tasks of an executor can hold; 0 for no limit.
    pub(crate) memory: usize,
    /// The most bytes that could wait in an executor on the channels from others, at any time.
    pub(crate) windows_max: Rc<Cell<u64>>,
    hosts: BTreeMap<u64, Host>,
    born: u64,
    disks: BTreeMap<u64, BTreeMap<String, Vec<u8>>>,
    pub(crate) store: BTreeMap<String, Vec<u8>>,
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    answers: BTreeMap<u64, Answer>,
    commands: u64,
    pub(crate) notices: Vec<String>,
    /// The node whose processes cannot write any output.
    pub(crate) read_only: Option<u64>,
    held: BTreeMap<u64, Held>,
    /// True if what holds processes up is a read of a file.
    pub(crate) reads_file: bool,
    /// The objects that executors have read before they listened.
    pub(crate) read_ahead: BTreeSet<String>,
    /// All others that processes have read.
    pub(crate) read: BTreeSet<String>,
}

impl Machine {
    /// Node 1 has the master. Every node has a worker.
    pub(crate) fn new(nodes: u64, numbers: Numbers) -> Self {
        Self::with_master_at("node-1", nodes, numbers)
    }

    /// The same, but the nodes get `told` as the address of the master.
    pub(crate) fn with_master_at(told: &str, nodes: u64, numbers: Numbers) -> Self {
        let mut machine = Self {
            now: Time(1_000_000_000),
            numbers,
            job,
            memory: 0,
            windows_max: Rc::default(),
            hosts: BTreeMap::new(),
            born: 100,
            disks: BTreeMap::new(),
            store: BTreeMap::new(),
            files: BTreeMap::new(),
            answers: BTreeMap::new(),
            commands: 0,
            notices: Vec::new(),
            read_only: None,
            held: BTreeMap::new(),
            reads_file: false,
            read_ahead: BTreeSet::new(),
            read: BTreeSet::new(),
        };
        for node in 1..=nodes {
            let address = Address(format!("node-{node}"));
            let process = NodeProcess::<NoFaults>::new(NodeConfig {
                cluster: CLUSTER,
                node: NodeId(node),
                incarnation: Incarnation(node),
                address: address.clone(),
                masters: [(NodeId(1), Address(told.into()))].into(),
                formation: (node == 1).then_some(Formation::First),
                seed: node,
                capacity: Resources { slots: 8, memory: 1 << 30 },
                labels: BTreeMap::new(),
            });
            machine.add(node, Box::new(process), address, None, String::new());
        }
        machine
    }

    fn add(
        &mut self,
        id: u64,
        process: Box<dyn Process>,
        address: Address,
        child: Option<(ProcessId, u64)>,
        folder: String,
    ) {
        let inbox = VecDeque::from([ProcessInput::Start]);
        let (due, wires, accepted) = (None, BTreeMap::new(), 0);
        let host = Host { process, address, child, folder, inbox, due, wires, accepted };
        self.hosts.insert(id, host);
    }

    fn spawn(&mut self, parent: u64, order: LaunchOrder) {
        self.born += 1;
        let (id, incarnation) = (self.born, Incarnation(self.born));
        let (process, folder) = (order.process, order.spec.state.clone());
        let job = (self.job)(self.numbers);
        let hosted: Box<dyn Process> = match process.role {
            Role::AppMaster(_) => {
                let masters = [(NodeId(1), Address("node-1".into()))].into();
                let mut plan = plan(&job, 0, order.spec.executors);
                let refused = order.spec.name == REFUSED;
                if refused {
                    // Without an input, there is no plan.
                    plan = AppPlan::new(plan.identity, 0);
                }
                let config = AppConfig { cluster: CLUSTER, order, incarnation, masters, plan };
                Box::new(match refused {
                    true => AppProcess::<NoFaults>::refusing(config, "no input".into()),
                    false => AppProcess::new(config),
                })
            }
            Role::Executor(_) => {
                let program = program(job);
                let state = self.read_ahead(&order, &program);
                let watchdog = Box::new(PulseProcess::new(CLUSTER, &order));
                let address = Address(format!("watchdog-{id}"));
                self.add(WATCHDOG + id, watchdog, address.clone(), None, String::new());
                let executor = ExecutorProcess::<NoFaults>::new(ExecutorConfig {
                    cluster: CLUSTER,
                    order,
                    incarnation,
                    program,
                    memory: self.memory,
                });
                let executor = executor.with_pulse(address).with_state(state);
                Box::new(Measured { executor, windows_max: Rc::clone(&self.windows_max) })
            }
        };
        let address = Address(format!("child-{id}"));
        self.add(id, hosted, address.clone(), Some((process, parent)), folder);
        self.hear(parent, ProcessInput::ChildRunning { process, address });
    }

    /// What a new executor reads before it listens. Of several requests, the last one is answered
    /// first.
    fn read_ahead(&mut self, order: &LaunchOrder, program: &Arc<Program>) -> Option<PreparedState> {
        let mut ahead = ReadAhead::new(self.now, order, program)?.of_any_size();
        while ahead.patience(self.now).is_some() {
            let requests: Vec<_> = std::iter::from_fn(|| ahead.request(self.now)).collect();
            for (token, request) in requests.into_iter().rev() {
                if let StoreRequest::Get { name } = &request {
                    self.read_ahead.insert(name.clone());
                }
                let reply = self.stored(&order.spec.state, request);
                ahead.answer(self.now, token, reply);
            }
        }
        Some(ahead.finish())
    }

    fn hear(&mut self, id: u64, input: ProcessInput) {
        if let Some(host) = self.hosts.get_mut(&id) {
            host.inbox.push_back(input);
        }
    }

    fn die(&mut self, id: u64, reason: String) {
        let Some(host) = self.hosts.remove(&id) else { return };
        let watchdog = self.hosts.remove(&(WATCHDOG + id)).map(|watchdog| watchdog.wires);
        for (peer, connection) in
            host.wires.into_values().chain(watchdog.into_iter().flatten().map(|(_, wire)| wire))
        {
            self.unplug(peer, connection);
        }
        self.held.remove(&id);
        let (process, parent) = host.child.expect("a node does not end");
        self.hear(parent, ProcessInput::ChildExited { process, reason: reason.into() });
    }

    fn unplug(&mut self, id: u64, connection: ConnectionId) {
        let host = self.hosts.get_mut(&id);
        if host.is_some_and(|host| host.wires.remove(&connection).is_some()) {
            self.hear(id, ProcessInput::Closed { connection });
        }
    }

    /// Does the next thing that has to happen.
    fn step(&mut self) {
        let held = &self.held;
        let hears =
            |(id, host): &(&u64, &mut Host)| !host.inbox.is_empty() && !held.contains_key(*id);
        if let Some((&id, host)) = self.hosts.iter_mut().find(hears) {
            let input = host.inbox.pop_front().expect("it was just seen");
            self.handle(id, input);
            return;
        }
        let deadline =
            |host: &Host| [host.due, host.process.next_timeout()].into_iter().flatten().min();
        let next = self.hosts.iter().filter_map(|(id, host)| match self.held.get(id) {
            Some(held) => Some((held.until, *id)),
            None => Some((deadline(host)?, *id)),
        });
        let (at, id) = next.min().expect("somebody always has a heartbeat to send");
        self.now = self.now.max(at);
        if self.held.remove(&id).is_some() {
            // The event loop sees that it is late before it reads what has arrived.
            return self.handle(id, ProcessInput::Timeout);
        }
        let host = &self.hosts[&id];
        if host.process.next_timeout().is_some_and(|at| at <= self.now) {
            self.handle(id, ProcessInput::Timeout);
        } else {
            self.turn(id);
        }
    }

    /// Holds a process up. Its connections stay open. `task` is the one whose call is the reason;
    /// without it, the process hangs for another reason.
    pub(crate) fn hold(&mut self, id: u64, span: Duration, task: Option<TaskId>) {
        self.held.insert(id, Held { until: self.now + span, task });
    }

    /// What the guard of a process knows.
    fn guard(&self, id: u64) -> Trusting {
        let held = self.held.get(&id.wrapping_sub(WATCHDOG));
        let reads_file = self.reads_file;
        let turn =
            held.map(|held| CurrentTurn { number: held.until.0, task: held.task, reads_file });
        Trusting(turn)
    }

    fn handle(&mut self, id: u64, input: ProcessInput) {
        let mut out = Vec::new();
        let (files, guard) = (&mut NoFiles, &mut self.guard(id));
        let mut world = World { now: self.now, wall: WallTime(0), files, guard };
        let host = self.hosts.get_mut(&id).expect("who hears lives");
        host.process.handle(&mut world, input, &mut out);
        self.perform(id, out);
        self.turn(id);
    }

    fn turn(&mut self, id: u64) {
        let mut out = Vec::new();
        let (files, guard) = (&mut NoFiles, &mut self.guard(id));
        let mut world = World { now: self.now, wall: WallTime(0), files, guard };
        let Some(host) = self.hosts.get_mut(&id) else { return };
        host.due = match host.process.turn(&mut world, &mut out) {
            Activity::Busy => Some(self.now),
            Activity::Idle(until) => until,
        };
        self.perform(id, out);
    }

    fn deliver(&mut self, id: u64, connection: ConnectionId, bytes: Vec<u8>) {
        if let Some(&(peer, connection)) = self.hosts[&id].wires.get(&connection) {
            self.hear(peer, ProcessInput::Received { connection, bytes });
        }
    }

    fn perform(&mut self, id: u64, effects: Vec<ProcessEffect>) {
        for effect in effects {
            if !self.hosts.contains_key(&id) {
                return;
            }
            match effect {
                ProcessEffect::Dial { connection, to } => self.dial(id, connection, &to),
                ProcessEffect::Write { connection, bytes } => self.deliver(id, connection, bytes),
                ProcessEffect::WriteFrame { connection, frame } => {
                    // As over shared memory, the payload comes in a buffer of its own.
                    self.deliver(id, connection, frame.head.to_vec());
                    self.deliver(id, connection, frame.payload.to_vec());
                }
                ProcessEffect::Close { connection } => {
                    let host = self.hosts.get_mut(&id).expect("it lives");
                    if let Some((peer, other)) = host.wires.remove(&connection) {
                        self.unplug(peer, other);
                    }
                }
                ProcessEffect::Store { token, request } => {
                    let folder = self.hosts[&id].folder.clone();
                    if let StoreRequest::Get { name } = &request {
                        self.read.insert(name.clone());
                    }
                    let reply = self.stored(&folder, request);
                    self.hear(id, ProcessInput::Stored { token, reply });
                }
                ProcessEffect::Io { task, token, request } => {
                    let node = self.hosts[&id].child.map(|(_, node)| node);
                    let result = if node.is_some() && node == self.read_only {
                        let reason = "the file system is read-only".to_owned();
                        Err(IoError { path: "out".into(), reason, kind: IoErrorKind::Denied })
                    } else {
                        Ok(write(&mut self.files, request).expect("staged files stay"))
                    };
                    self.hear(id, ProcessInput::IoDone { task, token, result });
                }
                ProcessEffect::Disk { token, request } => {
                    let reply = self.disk(id, request);
                    self.hear(id, ProcessInput::Disk { token, reply });
                }
                ProcessEffect::Spawn { order } => self.spawn(id, order),
                ProcessEffect::Kill { process } => {
                    if let Some((_, child)) = self.child(process) {
                        self.die(child, "killed".into());
                    }
                }
                ProcessEffect::Answer { id, answer } => {
                    let before = self.answers.insert(id, answer);
                    assert!(before.is_none(), "a command is answered once");
                }
                ProcessEffect::Notice(notice) => self.notices.push(notice.text),
                ProcessEffect::Exit { reason } => self.die(id, reason.text),
            }
        }
    }

    fn dial(&mut self, id: u64, connection: ConnectionId, to: &Address) {
        let found = self.hosts.iter_mut().find(|(_, host)| host.address == *to);
        let Some((&peer, host)) = found else {
            self.hear(id, ProcessInput::DialFailed { connection, refused: true });
            return;
        };
        let other = ConnectionId(ACCEPTED | host.accepted);
        host.accepted += 1;
        host.wires.insert(other, (id, connection));
        self.hear(peer, ProcessInput::Accepted { connection: other });
        let host = self.hosts.get_mut(&id).expect("it dials");
        host.wires.insert(connection, (peer, other));
        self.hear(id, ProcessInput::Dialed { connection });
    }

    /// Names are relative to the app's folder, unless they begin with `/`.
    fn stored(&mut self, folder: &str, mut request: StoreRequest) -> StoreReply {
        let reads = matches!(request, StoreRequest::Get { .. } | StoreRequest::List { .. });
        let whole = |name: &str, is_read: bool| match name.strip_prefix('/') {
            Some(_) if !is_read => panic!("{name} is another's"),
            Some(name) => name.to_owned(),
            None => format!("{folder}/{name}"),
        };
        match &mut request {
            StoreRequest::Put { name, .. }
            | StoreRequest::Create { name, .. }
            | StoreRequest::Get { name }
            | StoreRequest::List { prefix: name }
            | StoreRequest::Delete { name } => *name = whole(name, reads),
            StoreRequest::ReadRanges(read) => {
                read.objects.iter_mut().for_each(|it| it.name = whole(&it.name, false));
            }
            StoreRequest::Copy { from, to } => {
                (*from, *to) = (whole(from, true), whole(to, false));
            }
        }
        let mut reply = request.perform(&mut self.store);
        if let StoreReply::Names(names) = &mut reply {
            names.iter_mut().for_each(|name| *name = name[folder.len() + 1..].to_owned());
        }
        reply
    }

    fn disk(&mut self, id: u64, request: DiskRequest) -> DiskReply {
        let disk = self.disks.entry(id).or_default();
        match request {
            DiskRequest::Load => {
                let entries = disk.iter();
                let entries = entries.map(|(name, bytes)| (name.clone(), bytes.clone()));
                DiskReply::Loaded { entries: entries.collect() }
            }
            DiskRequest::Write { entries } => {
                for (name, bytes) in entries {
                    match bytes {
                        Some(bytes) => drop(disk.insert(name, bytes)),
                        None => drop(disk.remove(&name)),
                    }
                }
                DiskReply::Written
            }
        }
    }

    /// The node that runs a process, and the process's number.
    pub(crate) fn child(&self, process: ProcessId) -> Option<(u64, u64)> {
        let mut hosts = self.hosts.iter();
        hosts.find_map(|(id, host)| {
            let (its, parent) = host.child?;
            (its == process).then_some((parent, *id))
        })
    }

    /// True if the process with this number has not ended.
    pub(crate) fn is_running(&self, id: u64) -> bool {
        self.hosts.contains_key(&id)
    }

    /// The running child processes, by node.
    pub(crate) fn children(&self) -> Vec<(u64, ProcessId)> {
        let children = self.hosts.values().filter_map(|host| host.child);
        children.map(|(process, parent)| (parent, process)).collect()
    }

    /// Runs until a condition is true, for at most a minute.
    pub(crate) fn until(&mut self, what: &str, mut is_so: impl FnMut(&mut Self) -> bool) {
        let end = self.now + Duration::from_secs(60);
        while !is_so(self) {
            assert!(self.now < end, "not {what}: {:?}", self.notices);
            self.step();
        }
    }

    pub(crate) fn run(&mut self, span: Duration) {
        let end = self.now + span;
        self.until("the time has passed", |it| it.now >= end);
    }

    /// Gives a command to a process, and waits for the answer.
    pub(crate) fn command(&mut self, id: u64, command: Command) -> Answer {
        self.commands += 1;
        let number = self.commands;
        self.hear(id, ProcessInput::Command { id: number, command });
        self.until("an answer", |it| it.answers.contains_key(&number));
        self.answers.remove(&number).expect("it was just seen")
    }

    /// Tells a node the address of another one.
    pub(crate) fn known(&mut self, id: u64, node: u64) {
        let (node, address) = (NodeId(node), Address(format!("node-{node}")));
        self.hear(id, ProcessInput::Known { node, address });
    }

    /// Sends a request to the masters through a node.
    pub(crate) fn request(&mut self, node: u64, request: ClientRequest) -> Reply {
        let id = RequestId { client: 9, number: self.commands };
        match self.command(node, Command::Request { id, request }) {
            Answer::Reply(reply) => reply,
            answer => panic!("{answer:?}"),
        }
    }
}
