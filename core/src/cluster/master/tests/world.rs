//! A small cluster for tests. Its masters and workers are real, and its app masters only report.
//! The network delivers at once or is cut. Disks answer at once and never fail.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Debug;

use crate::cluster::master::quorum::Formation;
use crate::cluster::master::state::{App, State};
use crate::cluster::master::{Master, MasterConfig, MasterEffect, MasterInput};
use crate::cluster::worker::{Worker, WorkerConfig, WorkerEffect, WorkerInput};
use crate::common::fault::Faults;
use crate::common::limits::HEARTBEAT_INTERVAL;
use crate::id::{
    AppId, AppTerm, Epoch, ExecutorId, Incarnation, MasterTerm, NodeId, RequestId, Token,
};
use crate::protocol::control::{
    Address, AppOrders, AppOutcome, AppReport, AppSpec, ClientRequest, ControlMessage, Demand,
    DesiredState, FoundEpoch, Grant, LaunchOrder, Peer, ProcessId, ProcessState, Reason,
    ReasonKind, Reply, Resources, Role, ScalingAllowance,
};
use crate::protocol::wire::message::decode_message;
use crate::request::{DiskReply, DiskRequest};
use crate::time::{Duration, Time, millis};

pub(super) const CLIENT: u64 = 77;
/// The kind of a part of the state on disk.
const PART_KIND: u16 = 0x5115;
const STEP: Duration = millis(10);
/// How long a child takes to start listening.
const START: Duration = millis(50);

/// A process that a worker has launched.
pub(super) struct Child {
    order: LaunchOrder,
    launched: Time,
    listens: bool,
    /// The report that an app master sends. Executors do not use it.
    report: AppReport,
    report_at: Time,
    /// The records that an app master reports; none for one in each epoch.
    pub(super) records: Option<u64>,
    /// What an app master finds in the commit log. It reports this when it has reached that epoch.
    pub(super) found: FoundEpoch,
    /// What an app master says that keeps its app from going on; empty if nothing does.
    pub(super) trouble: Reason,
    pub(super) demand: Option<Demand>,
    pub(super) silent: bool,
    pub(super) heard: Option<AppOrders>,
}

/// A master's disk, with all apps and placed processes that have ever been on it.
#[derive(Default)]
struct Disk {
    entries: BTreeMap<String, Vec<u8>>,
    apps: BTreeSet<AppId>,
    placed: BTreeSet<ProcessId>,
}

impl Disk {
    fn write(&mut self, name: String, bytes: Option<Vec<u8>>) {
        let Some(bytes) = bytes else {
            self.entries.remove(&name);
            return;
        };
        if name.starts_with("quorum/part/apps-") {
            let state: State = decode_message(PART_KIND, &bytes).expect("a part of the state");
            for (id, app) in state.apps() {
                self.apps.insert(id);
                let placed = app.processes(id).filter(|(_, it)| it.place.is_some());
                self.placed.extend(placed.map(|(process, _)| process));
            }
        }
        self.entries.insert(name, bytes);
    }
}

enum Message {
    Control { from: Peer, to: Peer, message: ControlMessage },
    Disk { master: u64, token: Token, reply: DiskReply },
}

pub(super) struct World<F: Faults> {
    pub(super) now: Time,
    pub(super) masters: BTreeMap<u64, Master<F>>,
    voters: BTreeMap<NodeId, Address>,
    disks: BTreeMap<u64, Disk>,
    pub(super) workers: BTreeMap<u64, Worker<F>>,
    pub(super) children: BTreeMap<(u64, ProcessId), Child>,
    queue: VecDeque<Message>,
    /// Nodes that are cut off from all others.
    pub(super) cut: BTreeSet<u64>,
    /// The masters to which a worker reports. A worker without an entry reports to all.
    pub(super) known: BTreeMap<u64, BTreeSet<NodeId>>,
    pub(super) replies: Vec<(RequestId, Reply)>,
    /// Every process that was ever launched.
    pub(super) launched: Vec<ProcessId>,
    pub(super) notices: Vec<String>,
    lives: u64,
    leaders: BTreeMap<MasterTerm, u64>,
    numbers: u64,
    /// How long a process takes until it listens.
    pub(super) start: Duration,
    /// If set, every process exits when it should start to listen.
    pub(super) crash: bool,
    /// The same for app masters only: a server of the input is away, or the checkpoint store.
    pub(super) away: bool,
    /// The same for all processes on these workers.
    pub(super) bad: BTreeSet<u64>,
    /// The reason for which processes exit by themselves.
    pub(super) reason: Reason,
    /// If set, app masters ignore orders to stop their apps.
    pub(super) stubborn: bool,
    /// A process that cannot be killed.
    pub(super) hangs: Option<ProcessId>,
    /// Apps that have heard that their next version prepares.
    pub(super) followed: BTreeSet<AppId>,
    pub(super) allowances: BTreeMap<AppId, ScalingAllowance>,
    /// If set, app masters commit an epoch before each report, as long as their executors run.
    pub(super) commits: bool,
    /// The last app master that has used each state folder, and the last epoch there.
    epochs: BTreeMap<String, (AppTerm, Epoch)>,
    /// The last epoch in each state folder that an app master has reported.
    reported: BTreeMap<String, FoundEpoch>,
}

/// Processes with this binary exit when they should start to listen.
pub(super) const BROKEN: &[u8] = b"broken";

impl<F: Faults + Debug> World<F> {
    /// Masters on nodes 1, 2 and so on, and one of them leads.
    pub(super) fn new(masters: u64) -> Self {
        let voters = (1..=masters).map(|node| (NodeId(node), Address(format!("m{node}"))));
        let mut world = Self {
            now: Time(1_000_000_000),
            masters: BTreeMap::new(),
            voters: voters.collect(),
            disks: BTreeMap::new(),
            workers: BTreeMap::new(),
            children: BTreeMap::new(),
            queue: VecDeque::new(),
            cut: BTreeSet::new(),
            known: BTreeMap::new(),
            replies: Vec::new(),
            launched: Vec::new(),
            notices: Vec::new(),
            lives: 0,
            leaders: BTreeMap::new(),
            numbers: 0,
            start: START,
            crash: false,
            away: false,
            bad: BTreeSet::new(),
            reason: "signal 9".into(),
            stubborn: false,
            hangs: None,
            followed: BTreeSet::new(),
            allowances: BTreeMap::new(),
            commits: false,
            epochs: BTreeMap::new(),
            reported: BTreeMap::new(),
        };
        for node in 1..=masters {
            world.start_master(node);
        }
        world.run(millis(6_000));
        assert!(world.leader().is_some(), "a master leads");
        world
    }

    /// A cluster with workers on nodes 11, 12 and so on.
    pub(super) fn with_workers(masters: u64, workers: u64, slots: u32) -> Self {
        let mut world = Self::new(masters);
        for node in 11..11 + workers {
            world.start_worker(node, slots, &[]);
        }
        world.run(millis(300));
        world
    }

    pub(super) fn start_master(&mut self, node: u64) {
        self.lives += 1;
        let formation =
            if self.disks.contains_key(&node) { Formation::Before } else { Formation::First };
        let master = Master::new(MasterConfig {
            cluster: 5,
            node: NodeId(node),
            incarnation: Incarnation(self.lives),
            seed: node * 1_000 + self.lives,
            voters: self.voters.clone(),
            formation,
        });
        self.disks.entry(node).or_default();
        self.masters.insert(node, master);
        self.master_hears(node, MasterInput::Start);
    }

    pub(super) fn stop_master(&mut self, node: u64) {
        self.masters.remove(&node);
        self.queue
            .retain(|message| !matches!(message, Message::Disk { master, .. } if *master == node));
    }

    pub(super) fn start_worker(&mut self, node: u64, slots: u32, labels: &[(&str, &str)]) {
        self.lives += 1;
        let label = |(name, value): &(&str, &str)| (name.to_string(), value.to_string());
        let worker = Worker::new(WorkerConfig {
            node: NodeId(node),
            incarnation: Incarnation(self.lives),
            address: Address(format!("w{node}")),
            capacity: Resources { slots, memory: 1 << 30 },
            labels: labels.iter().map(label).collect(),
        });
        self.workers.insert(node, worker);
        self.worker_hears(node, WorkerInput::Start);
    }

    /// A worker dies, and the processes that it runs die with it.
    pub(super) fn stop_worker(&mut self, node: u64) {
        self.workers.remove(&node);
        self.children.retain(|(worker, _), _| *worker != node);
    }

    /// A child exits by itself.
    pub(super) fn exit(&mut self, process: ProcessId) {
        let found = self.children.keys().find(|(_, it)| *it == process).copied();
        let (worker, _) = found.expect("the process runs");
        self.children.remove(&(worker, process));
        let reason = self.reason.clone();
        self.worker_hears(worker, WorkerInput::ChildExited { process, reason });
    }

    pub(super) fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while self.now < end {
            self.now = self.now + STEP;
            self.step();
        }
    }

    fn step(&mut self) {
        let masters: Vec<_> = self.masters.keys().copied().collect();
        for node in masters {
            if self.masters[&node].next_timeout().is_some_and(|at| at <= self.now) {
                self.master_hears(node, MasterInput::Timeout);
            }
        }
        let workers: Vec<_> = self.workers.keys().copied().collect();
        for node in workers {
            if self.workers[&node].next_timeout().is_some_and(|(at, _)| at <= self.now) {
                self.worker_hears(node, WorkerInput::Timeout);
            }
        }
        let children: Vec<_> = self.children.keys().copied().collect();
        for (worker, process) in children {
            self.step_child(worker, process);
        }
        self.deliver();
        self.check();
    }

    fn step_child(&mut self, worker: u64, process: ProcessId) {
        let Some(child) = self.children.get_mut(&(worker, process)) else { return };
        if !child.listens && self.now >= child.launched + self.start {
            let is_away = self.away && matches!(process.role, Role::AppMaster(_));
            let is_bad = self.bad.contains(&worker) || child.order.spec.binary == BROKEN;
            if self.crash || is_away || is_bad {
                self.exit(process);
                return;
            }
            child.listens = true;
            let address = Address(format!("c{}", self.lives));
            self.worker_hears(worker, WorkerInput::ChildRunning { process, address });
        }
        let Some(child) = self.children.get_mut(&(worker, process)) else { return };
        let Role::AppMaster(term) = process.role else { return };
        if child.listens && !child.silent && self.now >= child.report_at {
            child.report_at = self.now + HEARTBEAT_INTERVAL;
            child.report.number += 1;
            if self.commits {
                child.commit(&mut self.epochs);
            }
            let from = Peer::AppMaster(process.app, term);
            let (committed, state) = (child.report.committed, child.order.spec.state.clone());
            let last = self.reported.entry(state).or_default();
            if committed > last.epoch {
                let term = if committed == child.found.epoch { child.found.term } else { term };
                *last = FoundEpoch { epoch: committed, term };
            }
            let message = child.message();
            self.tell_masters(from, &message);
        }
    }

    pub(super) fn tell_masters(&mut self, from: Peer, message: &ControlMessage) {
        for node in self.voters.keys() {
            let (to, message) = (Peer::Node(*node), message.clone());
            self.queue.push_back(Message::Control { from, to, message });
        }
    }

    /// The node on which a peer runs. A client has none, and is never cut off.
    fn node_of(&self, peer: Peer) -> Option<u64> {
        match peer {
            Peer::Node(node) => Some(node.0),
            Peer::AppMaster(app, term) => {
                let role = Role::AppMaster(term);
                self.worker_of(ProcessId { app, role })
            }
            Peer::Executor(app, executor) => {
                let role = Role::Executor(executor);
                self.worker_of(ProcessId { app, role })
            }
            Peer::Client(_) => None,
        }
    }

    pub(super) fn worker_of(&self, process: ProcessId) -> Option<u64> {
        self.children.keys().find(|(_, it)| *it == process).map(|(worker, _)| *worker)
    }

    fn deliver(&mut self) {
        while let Some(message) = self.queue.pop_front() {
            let (from, to, message) = match message {
                Message::Disk { master, token, reply } => {
                    self.master_hears(master, MasterInput::Disk { token, reply });
                    continue;
                }
                Message::Control { from, to, message } => (from, to, message),
            };
            if let (Some(one), Some(other)) = (self.node_of(from), self.node_of(to))
                && one != other
                && (self.cut.contains(&one) || self.cut.contains(&other))
            {
                continue;
            }
            match (to, message) {
                (Peer::Node(node), ControlMessage::WorkerOrders(orders)) => {
                    let Peer::Node(from) = from else { continue };
                    self.worker_hears(node.0, WorkerInput::Orders { from, orders });
                }
                (Peer::Node(node), ControlMessage::Voters { voters }) => {
                    if let Some(known) = self.known.get_mut(&node.0) {
                        known.extend(voters.into_keys());
                    }
                }
                (Peer::Node(node), message) => {
                    self.master_hears(node.0, MasterInput::Message { from, message });
                }
                (Peer::AppMaster(app, term), ControlMessage::AppOrders(orders)) => {
                    self.allowances.extend(orders.allowance.clone().map(|it| (app, *it)));
                    self.app_hears(app, term, orders);
                }
                (Peer::AppMaster(app, _), ControlMessage::Successor) => {
                    self.followed.insert(app);
                }
                (Peer::Client(_), ControlMessage::Reply { id, reply }) => {
                    self.replies.push((id, reply));
                }
                (to, message) => panic!("{to:?} does not understand {message:?}"),
            }
        }
    }

    fn app_hears(&mut self, app: AppId, term: AppTerm, orders: AppOrders) {
        let process = ProcessId { app, role: Role::AppMaster(term) };
        let Some(worker) = self.worker_of(process) else { return };
        if orders.app_term > term || orders.wish == DesiredState::Kill {
            self.exit(process);
            return;
        }
        let child = self.children.get_mut(&(worker, process)).expect("`worker_of` has found it");
        let known = |id: &ExecutorId| orders.executors.contains_key(id);
        child.report.lost.retain(known);
        if orders.wish == DesiredState::Stop && !self.stubborn {
            child.report.outcome = Some(AppOutcome::Stopped);
        }
        child.heard = Some(orders);
    }

    pub(super) fn master_hears(&mut self, node: u64, input: MasterInput) {
        let Some(master) = self.masters.get_mut(&node) else { return };
        let mut effects = Vec::new();
        master.handle(self.now, input, &mut effects);
        for effect in effects {
            match effect {
                MasterEffect::Send { to, message } => {
                    self.check_sent(node, &message);
                    let from = Peer::Node(NodeId(node));
                    self.queue.push_back(Message::Control { from, to, message });
                }
                MasterEffect::Disk { token, request } => {
                    let reply = self.disk(node, request);
                    self.queue.push_back(Message::Disk { master: node, token, reply });
                }
                MasterEffect::Notice(notice) => self.notices.push(notice.text),
            }
        }
    }

    fn disk(&mut self, node: u64, request: DiskRequest) -> DiskReply {
        let disk = self.disks.get_mut(&node).expect("every master has a disk");
        match request {
            DiskRequest::Load => {
                let entries = disk.entries.iter();
                let entries = entries.map(|(name, bytes)| (name.clone(), bytes.clone()));
                DiskReply::Loaded { entries: entries.collect() }
            }
            DiskRequest::Write { entries } => {
                for (name, bytes) in entries {
                    disk.write(name, bytes);
                }
                DiskReply::Written
            }
        }
    }

    fn worker_hears(&mut self, node: u64, input: WorkerInput) {
        let Some(worker) = self.workers.get_mut(&node) else { return };
        let mut effects = Vec::new();
        worker.handle(self.now, input, &mut effects);
        for effect in effects {
            match effect {
                WorkerEffect::Report(report) => {
                    let from = Peer::Node(NodeId(node));
                    let message = ControlMessage::WorkerReport(report);
                    let Some(known) = self.known.get(&node) else {
                        self.tell_masters(from, &message);
                        continue;
                    };
                    let said = known.iter().map(|master| Message::Control {
                        from,
                        to: Peer::Node(*master),
                        message: message.clone(),
                    });
                    self.queue.extend(said);
                }
                WorkerEffect::Spawn(order) => self.spawn(node, order),
                WorkerEffect::Kill(process) if self.hangs == Some(process) => {}
                WorkerEffect::Kill(process) => {
                    self.children.remove(&(node, process));
                    let reason = "told to".into();
                    self.worker_hears(node, WorkerInput::ChildExited { process, reason });
                }
                WorkerEffect::Notice(notice) => self.notices.push(notice.text),
            }
        }
    }

    fn spawn(&mut self, node: u64, order: LaunchOrder) {
        let process = order.process;
        assert!(!self.launched.contains(&process), "{process} was launched before");
        self.launched.push(process);
        let term = match process.role {
            Role::AppMaster(term) => term,
            Role::Executor(_) => AppTerm(0),
        };
        let report = AppReport { app: process.app, term, ..AppReport::default() };
        let found = self.reported.get(&order.spec.state).copied().unwrap_or_default();
        let (launched, report_at) = (self.now, self.now);
        let child = Child {
            order,
            launched,
            listens: false,
            report,
            report_at,
            records: None,
            found,
            trouble: Reason::default(),
            demand: None,
            silent: false,
            heard: None,
        };
        self.children.insert((node, process), child);
    }

    /// Checks that what a leader orders, and what it answers, has been on the disks of a majority.
    fn check_sent(&self, node: u64, message: &ControlMessage) {
        match message {
            ControlMessage::WorkerOrders(orders) => {
                for LaunchOrder { process, .. } in &orders.launch {
                    let known = self.is_majority(|disk| disk.placed.contains(process));
                    assert!(known, "{node} orders {process}, which is not on enough disks");
                }
            }
            ControlMessage::Reply { reply: Reply::Submitted { app }, .. } => {
                let known = self.is_majority(|disk| disk.apps.contains(app));
                assert!(known, "{node} accepts {app}, which a majority may not remember");
            }
            _ => {}
        }
    }

    fn is_majority(&self, holds: impl Fn(&Disk) -> bool) -> bool {
        self.disks.values().filter(|disk| holds(disk)).count() * 2 > self.disks.len()
    }

    /// Checks that each term has at most one leader.
    fn check(&mut self) {
        for (node, master) in &self.masters {
            let status = master.status(self.now);
            if status.may_serve {
                let first = *self.leaders.entry(status.term).or_insert(*node);
                assert_eq!(first, *node, "two masters lead in {}", status.term);
            }
        }
    }

    pub(super) fn leader(&self) -> Option<u64> {
        let mut masters = self.masters.iter();
        masters.find(|(_, it)| it.status(self.now).may_serve).map(|(node, _)| *node)
    }

    /// How often the leader has made orders to an app master.
    pub(super) fn orders_made(&self) -> u64 {
        let leader = self.leader().expect("a master leads");
        self.masters[&leader].orders_made()
    }

    pub(super) fn state(&self) -> &State {
        let leader = self.leader().expect("a master leads");
        self.masters[&leader].status(self.now).acknowledged_state.expect("it leads")
    }

    pub(super) fn app(&self, app: AppId) -> &App {
        self.state().app(app).expect("the app is known")
    }

    /// Sends a request to a master.
    pub(super) fn tell(&mut self, node: u64, id: RequestId, request: ClientRequest) {
        let message = ControlMessage::Request { id, request };
        let (from, to) = (Peer::Client(CLIENT), Peer::Node(NodeId(node)));
        self.queue.push_back(Message::Control { from, to, message });
    }

    /// Sends a request to a master, and returns what came back within a second.
    pub(super) fn ask(
        &mut self,
        node: u64,
        id: RequestId,
        request: ClientRequest,
    ) -> Option<Reply> {
        let seen = self.replies.len();
        self.tell(node, id, request);
        self.run(millis(1_000));
        self.replies[seen..].iter().find(|(it, _)| *it == id).map(|(_, reply)| reply.clone())
    }

    pub(super) fn request_id(&mut self) -> RequestId {
        self.numbers += 1;
        RequestId { client: CLIENT, number: self.numbers }
    }

    /// Sends a request to the leader, and returns its answer.
    pub(super) fn command(&mut self, request: ClientRequest) -> Reply {
        let id = self.request_id();
        let leader = self.leader().expect("a master leads");
        self.ask(leader, id, request).expect("the leader answers")
    }

    pub(super) fn submit(&mut self, spec: AppSpec) -> AppId {
        match self.command(ClientRequest::Submit(Box::new(spec))) {
            Reply::Submitted { app } => app,
            reply => panic!("{reply:?}"),
        }
    }

    /// The running processes of an app, in order.
    pub(super) fn running(&self, app: AppId) -> Vec<ProcessId> {
        let children = self.children.keys().map(|(_, process)| *process);
        let mut children: Vec<_> = children.filter(|process| process.app == app).collect();
        children.sort_unstable();
        children
    }

    pub(super) fn executors(&self, app: AppId) -> Vec<u32> {
        let executors = self.running(app).into_iter().filter_map(|process| match process.role {
            Role::Executor(executor) => Some(executor.0),
            Role::AppMaster(_) => None,
        });
        executors.collect()
    }

    /// The app master of the last granted term.
    pub(super) fn app_master(&mut self, app: AppId) -> &mut Child {
        let role = Role::AppMaster(self.app(app).term());
        let process = ProcessId { app, role };
        let worker = self.worker_of(process).expect("the app master runs");
        self.children.get_mut(&(worker, process)).expect("the app master runs")
    }

    /// True if all processes of an app listen, and its app master knows this.
    pub(super) fn is_complete(&mut self, app: AppId) -> bool {
        let wanted = self.app(app).spec().executors as usize;
        let role = Role::AppMaster(self.app(app).term());
        if self.worker_of(ProcessId { app, role }).is_none() {
            return false;
        }
        let Some(heard) = &self.app_master(app).heard else { return false };
        let listens = |grant: &&Grant| matches!(grant.state, ProcessState::Running { .. });
        let granted = heard.executors.values().filter(listens).count();
        let has_all = granted == wanted && heard.waiting.is_empty();
        let is_ours = |(process, state): &(ProcessId, &ProcessState)| {
            let exited = matches!(state, ProcessState::Exited { .. });
            process.app == app && matches!(process.role, Role::Executor(_)) && !exited
        };
        // The workers call executors that were taken over by their present names.
        let there = self.workers.values().flat_map(Worker::processes).filter(is_ours).count();
        has_all && there == wanted
    }
}

impl Child {
    pub(super) fn report(&mut self) -> &mut AppReport {
        &mut self.report
    }

    /// Its report as it is sent.
    pub(super) fn message(&self) -> ControlMessage {
        let committed = self.report.committed;
        ControlMessage::AppReport(AppReport {
            records: self.records.unwrap_or(committed.0),
            found: if committed >= self.found.epoch { self.found } else { FoundEpoch::default() },
            trouble: self.trouble.text.clone(),
            is_in_outage: self.trouble.kind == ReasonKind::Outage,
            demand: self.demand.clone().map(Box::new),
            ..self.report.clone()
        })
    }

    pub(super) fn order(&self) -> &LaunchOrder {
        &self.order
    }

    /// Commits an epoch if all executors of the app run, unless a later app master uses the folder.
    fn commit(&mut self, epochs: &mut BTreeMap<String, (AppTerm, Epoch)>) {
        let (term, last) = epochs.entry(self.order.spec.state.clone()).or_default();
        if self.report.term < *term {
            return;
        }
        *term = self.report.term;
        let listens = |grant: &Grant| matches!(grant.state, ProcessState::Running { .. });
        let wanted = self.order.spec.executors as usize;
        let is_complete = |orders: &AppOrders| {
            orders.executors.len() == wanted && orders.executors.values().all(listens)
        };
        if self.report.outcome.is_none() && self.heard.as_ref().is_some_and(is_complete) {
            *last = last.next();
        }
        self.report.committed = *last;
    }
}

pub(super) fn spec(name: &str, executors: u32) -> AppSpec {
    AppSpec {
        name: name.to_string(),
        binary: b"binary".to_vec(),
        executors,
        executor: Resources { slots: 1, memory: 1 << 20 },
        strategy: "spread".to_string(),
        ..AppSpec::default()
    }
}

pub(super) fn executor(app: AppId, executor: u32) -> ProcessId {
    ProcessId { app, role: Role::Executor(ExecutorId(executor)) }
}

pub(super) fn app_master(app: AppId, term: u64) -> ProcessId {
    ProcessId { app, role: Role::AppMaster(AppTerm(term)) }
}
