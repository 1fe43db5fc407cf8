//! The process of a node: its worker, and its master if it has one.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::Faults;
use super::checks::HostChecks;
use super::control::{ClosedLine, ControlLines};
use super::names::name_nodes;
use super::process::{Answer, Command, Process, ProcessEffect, ProcessInput};
use super::requests::{DueRequest, NodeRequests};
use super::sockets::{CloseCause, ConnectionEvent, LocalIdentity, SocketTable};
use crate::cluster::master::duties::WORKERS_MAX;
use crate::cluster::master::quorum::Formation;
use crate::cluster::master::{Master, MasterConfig, MasterEffect, MasterInput};
use crate::cluster::worker::{Worker, WorkerConfig, WorkerEffect, WorkerInput};
use crate::dataplane::task::World;
use crate::id::{ConnectionId, Incarnation, NodeId};
use crate::protocol::control::{
    Address, ClientRequest, ControlMessage, HealthMessage, Peer, Reply, Resources, VoteClaim,
};
use crate::scheduler::Scheduler;
use crate::time::Time;

/// When a node knows more nodes than this, most of them have left the cluster.
const NODES_KNOWN_MAX: usize = 2 * WORKERS_MAX;
/// One in this many reports of a worker is followed by the address of the node's probe port. So a
/// new leader knows it before the first complaint can come.
const PROBE_PORT_REPORTS: u64 = 10;

/// What a node needs to know at its start.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The cluster.
    pub cluster: u64,
    /// The node.
    pub node: NodeId,
    /// Identifies this life of the node.
    pub incarnation: Incarnation,
    /// Where it listens.
    pub address: Address,
    /// The nodes of the masters.
    pub masters: BTreeMap<NodeId, Address>,
    /// What its master does with an empty data folder; none if the node has no master.
    pub formation: Option<Formation>,
    /// The seed of all random numbers.
    pub seed: u64,
    /// The resources that its worker offers.
    pub capacity: Resources,
    /// The labels that its operator has set.
    pub labels: BTreeMap<String, String>,
}

/// A node.
pub struct NodeProcess<F: Faults> {
    node: NodeId,
    address: Address,
    /// Where its probe port listens; none if it takes no part in checks.
    probe_port: Option<Address>,
    checks: HostChecks,
    /// The masters that get the reports of the worker and the requests of clients.
    masters: BTreeMap<NodeId, Address>,
    requests: NodeRequests,
    sockets: SocketTable,
    control: ControlLines,
    master: Option<Master<F>>,
    worker: Worker<F>,
    /// Messages from this node to itself.
    inbox: Vec<ControlMessage>,
    heard: Vec<(Peer, ControlMessage)>,
    master_effects: Vec<MasterEffect>,
    worker_effects: Vec<WorkerEffect>,
}

impl<F: Faults> NodeProcess<F> {
    /// A node that does nothing before [`ProcessInput::Start`].
    #[must_use]
    pub fn new(config: NodeConfig) -> Self {
        Self::with_scheduler(config, Scheduler::default())
    }

    /// A node whose master has a user's own scheduling strategies. All masters need the same ones.
    #[must_use]
    pub fn with_scheduler(config: NodeConfig, scheduler: Scheduler) -> Self {
        let NodeConfig { cluster, node, incarnation, address, masters, formation, .. } = config;
        let local = LocalIdentity { cluster, peer: Peer::Node(node), token: 0 };
        let mut control = ControlLines::default();
        for (other, address) in masters.iter().filter(|(other, _)| **other != node) {
            control.set_address(Peer::Node(*other), address);
        }
        let voters = masters.clone();
        let seed = config.seed;
        let master = formation.map(|formation| {
            let voters = masters;
            let config = MasterConfig { cluster, node, incarnation, seed, voters, formation };
            Master::with_scheduler(config, scheduler)
        });
        let (capacity, labels) = (config.capacity, config.labels);
        Self {
            node,
            address: address.clone(),
            probe_port: None,
            checks: HostChecks::new(node),
            masters: voters,
            requests: NodeRequests::default(),
            sockets: SocketTable::new(local),
            control,
            master,
            worker: Worker::new(WorkerConfig { node, incarnation, address, capacity, labels }),
            inbox: Vec::new(),
            heard: Vec::new(),
            master_effects: Vec::new(),
            worker_effects: Vec::new(),
        }
    }

    /// Lets it take part in the checks with which the leader finds half-broken hosts. Its
    /// [probe port](super::PulseProcess::witness) listens at this address, and its driver performs
    /// requests to the root of the checkpoint store with this URL.
    #[must_use]
    pub fn with_checks(mut self, probe_port: Address, store: String) -> Self {
        (self.probe_port, self.checks.store) = (Some(probe_port), store);
        self
    }

    /// Its master; none if it does not vote.
    #[must_use]
    pub const fn master(&self) -> Option<&Master<F>> {
        self.master.as_ref()
    }

    /// The masters to which it reports and sends requests.
    #[must_use]
    pub const fn masters(&self) -> &BTreeMap<NodeId, Address> {
        &self.masters
    }

    /// Its worker.
    #[must_use]
    pub const fn worker(&self) -> &Worker<F> {
        &self.worker
    }

    fn tell_master(&mut self, now: Time, input: MasterInput) {
        if let Some(master) = &mut self.master {
            master.handle(now, input, &mut self.master_effects);
        }
    }

    fn tell_worker(&mut self, now: Time, input: WorkerInput) {
        self.worker.handle(now, input, &mut self.worker_effects);
    }

    fn on_message(
        &mut self,
        now: Time,
        from: Peer,
        message: ControlMessage,
        out: &mut Vec<ProcessEffect>,
    ) {
        match message {
            ControlMessage::WorkerOrders(orders) => {
                if let Peer::Node(from) = from {
                    self.tell_worker(now, WorkerInput::Orders { from, orders });
                    self.learn_voters();
                }
            }
            ControlMessage::Reply { id, reply } => {
                if let Peer::Node(from) = from {
                    self.requests.on_reply(now, from, id, reply, out);
                }
            }
            ControlMessage::Voters { voters } => self.know_voters(voters),
            ControlMessage::Health(check @ HealthMessage::Check { .. }) => {
                if matches!(from, Peer::Node(_)) && self.probe_port.is_some() {
                    self.checks.begin_round(now, from, check, &mut self.sockets, out);
                }
            }
            message => self.tell_master(now, MasterInput::Message { from, message }),
        }
    }

    /// Other masters lead than those to which this node reports. It also reports to them, until
    /// orders say who votes.
    fn know_voters(&mut self, voters: BTreeMap<NodeId, Address>) {
        for (node, address) in voters {
            if node != self.node {
                self.control.set_address(Peer::Node(node), &address);
            }
            self.masters.insert(node, address);
        }
    }

    /// Forgets nodes if it knows many, but no master. Gossip soon names those again that are alive.
    fn forget_nodes(&mut self) {
        let Self { control, masters, .. } = self;
        let is_master = |peer: Peer| matches!(peer, Peer::Node(it) if masters.contains_key(&it));
        control.forget_idle(NODES_KNOWN_MAX, is_master);
    }

    /// A worker that has not found the leader is dialled at its last address.
    fn find_worker(&mut self, node: NodeId) {
        let state = self.master.as_ref().map(|master| master.quorum().state());
        let record = state.and_then(|state| state.worker(node));
        if let Some(record) = record.filter(|_| node != self.node) {
            self.control.set_address(Peer::Node(node), &record.address);
        }
    }

    /// Updates the masters, which may have changed since this node was started.
    fn learn_voters(&mut self) {
        let voters = self.worker.voters();
        if !voters.is_empty() && *voters != self.masters {
            self.masters.clone_from(voters);
            for (node, address) in self.masters.iter().filter(|(node, _)| **node != self.node) {
                self.control.set_address(Peer::Node(*node), address);
            }
        }
    }

    fn on_command(&mut self, now: Time, id: u64, command: Command, out: &mut Vec<ProcessEffect>) {
        let answer = match command {
            Command::Request { id: name, request } => {
                return self.requests.add_command(now, id, name, request, self.leader(now), out);
            }
            Command::ClaimVote { id: name, voters } => match self.claim(voters) {
                Ok(claim) => {
                    let request = ClientRequest::ClaimVote(claim);
                    return self.requests.add_command(
                        now,
                        id,
                        name,
                        request,
                        self.leader(now),
                        out,
                    );
                }
                Err(reason) => Answer::Refused { reason: reason.into() },
            },
            Command::Readmit => self.readmit(now),
            Command::Voters { voters } => {
                self.know_voters(voters);
                Answer::Done
            }
            _ => Answer::Refused { reason: "this is a node: ask the app master of the app".into() },
        };
        out.push(ProcessEffect::Answer { id, answer });
    }

    /// The claim of its master to a vote, or why the master cannot vote.
    fn claim(&self, voters: BTreeSet<Address>) -> Result<VoteClaim, String> {
        let (node, address) = (self.node, self.address.clone());
        let quorum = self.master.as_ref().ok_or("this node has no master")?.quorum();
        if let Some(why) = quorum.unfit() {
            return Err(format!("{why}: `gear-node voters --readmit {}`", node.0));
        }
        let folder = quorum.folder().ok_or("its master waits for its disk")?;
        Ok(VoteClaim { node, folder, address, voters })
    }

    /// The master that seems to lead.
    fn leader(&self, now: Time) -> Option<NodeId> {
        let own = self.master.as_ref().and_then(|master| master.status(now).leader);
        own.or_else(|| self.worker.leader().map(|(node, _)| node))
    }

    fn ask_master(&mut self, now: Time, ask: DueRequest, out: &mut Vec<ProcessEffect>) {
        let DueRequest { master, id, request } = ask;
        self.send(now, Peer::Node(master), ControlMessage::Request { id, request }, out);
    }

    /// Empties the master's folder only if it is lost. On any other node, the command changes
    /// nothing.
    fn readmit(&mut self, now: Time) -> Answer {
        let lost = self.master.as_ref().is_some_and(|master| master.quorum().unfit().is_some());
        if lost {
            self.tell_master(now, MasterInput::Readmit);
            return Answer::Reply(Reply::Done);
        }
        let node = self.node;
        Answer::Refused {
            reason: format!(
                "the data folder of {node}'s master is not one that is lost: nothing was changed"
            )
            .into(),
        }
    }

    fn socket_events(&mut self, now: Time, out: &mut Vec<ProcessEffect>) {
        while let Some(heard) = self.sockets.next_heard() {
            let Some(heard) = self.checks.on_socket_event(heard, &mut self.sockets, out) else {
                continue;
            };
            match heard {
                ConnectionEvent::Asked { connection, hello } => {
                    self.control.accept(now, connection, &hello, &mut self.sockets, out);
                }
                ConnectionEvent::Up { connection, to, .. } => {
                    self.control.on_dialed(now, connection, to, out);
                }
                ConnectionEvent::Bytes { connection, bytes } => {
                    let (sockets, heard) = (&mut self.sockets, &mut self.heard);
                    self.control.on_received(now, connection, &bytes, sockets, heard, out);
                    for (from, message) in core::mem::take(&mut self.heard) {
                        self.on_message(now, from, message, out);
                    }
                }
                ConnectionEvent::Down { connection, end, .. } => {
                    self.on_closed(now, connection, end != CloseCause::Broken)
                }
            }
        }
    }

    /// Tells its master what the end of this connection says about another node.
    fn on_closed(&mut self, now: Time, connection: ConnectionId, gone: bool) {
        let Some(ClosedLine { peer: Peer::Node(node), dialed, was_up }) =
            self.control.on_closed(now, connection)
        else {
            return;
        };
        match dialed.filter(|_| gone) {
            Some(dialed) => self.tell_master(now, MasterInput::Gone { node, dialed }),
            None if was_up => self.tell_master(now, MasterInput::Disconnected { node }),
            None => {}
        }
    }

    /// Carries out the effects of master and worker, until there are none left.
    fn run_until_idle(&mut self, now: Time, out: &mut Vec<ProcessEffect>) {
        loop {
            for ask in self.requests.take_due(now, &self.masters, out) {
                self.ask_master(now, ask, out);
            }
            if let Some((leader, results)) = self.checks.finish(now, &mut self.sockets, out) {
                self.send(now, leader, ControlMessage::Health(results), out);
            }
            for mut effect in core::mem::take(&mut self.master_effects) {
                self.name_nodes(&mut effect);
                match effect {
                    MasterEffect::Send { to, message } => {
                        if let (ControlMessage::Voters { .. }, Peer::Node(node)) = (&message, to) {
                            self.find_worker(node);
                        }
                        self.send(now, to, message, out);
                    }
                    MasterEffect::Disk { token, request } => {
                        out.push(ProcessEffect::Disk { token, request });
                    }
                    MasterEffect::Notice(notice) => out.push(ProcessEffect::Notice(notice)),
                }
            }
            for effect in core::mem::take(&mut self.worker_effects) {
                match effect {
                    WorkerEffect::Report(report) => {
                        let is_due = report.number % PROBE_PORT_REPORTS == 0;
                        let probe_port = self.probe_port.clone().filter(|_| is_due);
                        let probe_port =
                            probe_port.map(HealthMessage::Witness).map(ControlMessage::Health);
                        for message in
                            [ControlMessage::WorkerReport(report)].into_iter().chain(probe_port)
                        {
                            for master in self.masters.keys().copied().collect::<Vec<_>>() {
                                self.send(now, Peer::Node(master), message.clone(), out);
                            }
                        }
                    }
                    WorkerEffect::Spawn(order) => out.push(ProcessEffect::Spawn { order }),
                    WorkerEffect::Kill(process) => out.push(ProcessEffect::Kill { process }),
                    WorkerEffect::Notice(notice) => out.push(ProcessEffect::Notice(notice)),
                }
            }
            if self.inbox.is_empty() {
                break;
            }
            for message in core::mem::take(&mut self.inbox) {
                self.on_message(now, Peer::Node(self.node), message, out);
            }
        }
    }

    /// Names the nodes by their addresses in what a master tells people.
    fn name_nodes(&self, effect: &mut MasterEffect) {
        let state = self.master.as_ref().map(|master| master.quorum().state());
        let address = |node: NodeId| match state.and_then(|state| state.worker(node)) {
            _ if node == self.node => Some(&self.address),
            Some(record) => Some(&record.address),
            None => self.control.address(Peer::Node(node)),
        };
        match effect {
            MasterEffect::Notice(notice) => name_nodes(&mut notice.text, address),
            MasterEffect::Send { message: ControlMessage::Reply { reply, .. }, .. } => {
                match reply {
                    Reply::Refused { reason } => name_nodes(reason, address),
                    Reply::Apps { apps, .. } => {
                        apps.iter_mut().for_each(|app| name_nodes(&mut app.waiting, address));
                    }
                    Reply::Health(health) => health.texts().for_each(|it| name_nodes(it, address)),
                    _ => {}
                }
            }
            MasterEffect::Send { message: ControlMessage::AppOrders(orders), .. } => {
                name_nodes(&mut orders.waiting, address);
                orders.allowance.iter_mut().for_each(|it| name_nodes(&mut it.needed_by, address));
            }
            _ => {}
        }
    }

    fn send(&mut self, now: Time, to: Peer, message: ControlMessage, out: &mut Vec<ProcessEffect>) {
        if to == Peer::Node(self.node) {
            self.inbox.push(message);
        } else {
            self.control.send(now, to, &message, &mut self.sockets, out);
        }
    }
}

impl<F: Faults> Process for NodeProcess<F> {
    fn handle(&mut self, world: &mut World<'_>, input: ProcessInput, out: &mut Vec<ProcessEffect>) {
        let now = world.now;
        match self.sockets.handle(now, input, out) {
            Some(ProcessInput::Start) => {
                self.tell_master(now, MasterInput::Start);
                self.tell_worker(now, WorkerInput::Start);
            }
            Some(ProcessInput::Disk { token, reply }) => {
                self.tell_master(now, MasterInput::Disk { token, reply });
            }
            Some(ProcessInput::ChildRunning { process, address }) => {
                self.tell_worker(now, WorkerInput::ChildRunning { process, address });
            }
            Some(ProcessInput::ChildExited { process, reason }) => {
                self.tell_worker(now, WorkerInput::ChildExited { process, reason });
            }
            Some(ProcessInput::Timeout) => {
                self.sockets.handle_timeout(now, out);
                self.control.handle_timeout(now, &mut self.sockets, out);
                if self.worker.next_timeout().is_some_and(|(at, _)| at <= now) {
                    self.tell_worker(now, WorkerInput::Timeout);
                }
                let due = |master: &Master<F>| master.next_timeout().is_some_and(|at| at <= now);
                if self.master.as_ref().is_some_and(due) {
                    self.tell_master(now, MasterInput::Timeout);
                }
            }
            Some(ProcessInput::Known { node, address }) if node != self.node => {
                self.forget_nodes();
                self.control.set_address(Peer::Node(node), &address);
            }
            Some(ProcessInput::Command { id, command }) => self.on_command(now, id, command, out),
            Some(ProcessInput::Stored { token, reply }) => {
                self.checks.on_store_reply(token, &reply, out)
            }
            // A node has no tasks.
            _ => {}
        }
        self.socket_events(now, out);
        self.run_until_idle(now, out);
    }

    fn turned_away(&self) -> u64 {
        self.sockets.turned_away()
    }

    fn next_timeout(&self) -> Option<Time> {
        let master = self.master.as_ref().and_then(Master::next_timeout);
        let worker = self.worker.next_timeout().map(|(at, _)| at);
        [
            self.sockets.next_timeout(),
            self.control.next_timeout(),
            worker,
            self.checks.next_timeout(),
        ]
        .into_iter()
        .flatten()
        .chain(master)
        .chain(self.requests.next_timeout())
        .min()
    }
}
