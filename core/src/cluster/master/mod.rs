//! A master: one of the few nodes that together store what runs on the cluster.
//!
//! Call `handle` with [`MasterInput::Start`] first, then with every other input. After each call,
//! `next_timeout` returns when [`MasterInput::Timeout`] is due.
//!
//! The [`quorum`] elects a leader and replicates the [`state`]. The leader's [`duties`] decide what
//! to change in the state, and which orders follow from it. The other masters answer requests
//! about the status from their own copy, which may be out of date. They refer all other requests to
//! the leader.

pub mod duties;
pub mod founding;
pub mod quorum;
pub mod state;
#[cfg(test)]
mod tests;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;

use duties::{HeardWorkers, LeaderMemory};
use quorum::{
    Formation, Quorum, QuorumConfig, QuorumEffect, QuorumInput, QuorumRole, UpdateNumber,
    VotersError,
};
use state::State;

use crate::common::fault::{Fault, Faults, NoFaults};
use crate::id::{Incarnation, MasterTerm, NodeId, RequestId, Token};
use crate::protocol::control::{
    Address, AppOrders, AppReport, ClientRequest, ClusterStatus, ControlMessage, Peer, Reply,
    WorkerOrders, WorkerStatus,
};
use crate::request::{DiskReply, DiskRequest, Notice};
use crate::scheduler::Scheduler;
use crate::time::{Duration, Time};

/// The identity and the settings of a master.
#[derive(Clone, Debug, PartialEq)]
pub struct MasterConfig {
    /// The id of the cluster. It stays the same from the cluster's formation on.
    pub cluster: u64,
    /// This master's node.
    pub node: NodeId,
    /// This life of the process, never 0.
    pub incarnation: Incarnation,
    /// A secret random number. It spreads elections in time, and the tokens of apps are derived
    /// from it.
    pub seed: u64,
    /// The first voters. Later, only a master without a vote uses them, to find the other masters.
    pub voters: BTreeMap<NodeId, Address>,
    /// What to do if the data folder is empty.
    pub formation: Formation,
}

/// An input of a master.
#[derive(Clone, Debug, PartialEq)]
pub enum MasterInput {
    /// Begin.
    Start,
    /// A message has arrived.
    Message {
        /// The sender, as the connection's handshake has proved it.
        from: Peer,
        /// The message.
        message: ControlMessage,
    },
    /// The connection with another node broke. This alone does not mean that the node is lost.
    Disconnected {
        /// The node.
        node: NodeId,
    },
    /// The host of another node refuses connections, so the node's process has ended.
    Gone {
        /// The node.
        node: NodeId,
        /// When the host was dialled. If the node has reported after that, the master ignores this
        /// input.
        dialed: Time,
    },
    /// The disk has answered.
    Disk {
        /// The token of the request.
        token: Token,
        /// The answer.
        reply: DiskReply,
    },
    /// The operator says that this master's data folder is lost. The master empties the folder and
    /// asks the leader for its place among the voters.
    Readmit,
    /// The deadline that `next_timeout` gave has come.
    Timeout,
}

/// A request of a master to its driver. The driver carries out requests in their order.
#[derive(Clone, Debug, PartialEq)]
pub enum MasterEffect {
    /// Send a message. It may be lost.
    Send {
        /// The receiver.
        to: Peer,
        /// The message.
        message: ControlMessage,
    },
    /// Read or write the process's disk; answered by [`MasterInput::Disk`].
    Disk {
        /// The token that the answer repeats.
        token: Token,
        /// The request.
        request: DiskRequest,
    },
    /// Show this to the user.
    Notice(Notice),
}

/// The status of a master.
#[derive(Clone, Copy, Debug)]
pub struct MasterStatus<'a> {
    /// Its role in the quorum.
    pub role: QuorumRole,
    /// The highest term that it has promised. If it leads, this is its own term.
    pub term: MasterTerm,
    /// True if it leads and may act.
    pub may_serve: bool,
    /// The leader; none if it does not know one.
    pub leader: Option<NodeId>,
    /// The last update of this term that a majority has on disk; 0 if it does not lead.
    pub acknowledged: UpdateNumber,
    /// Its copy of the state. The copy may be out of date, or contain updates that are lost later.
    pub state: &'a State,
    /// The state that a majority has on disk; none if it does not lead.
    pub acknowledged_state: Option<&'a State>,
    /// Number of orders that it has sent to workers and app masters in its term as the leader; 0 if
    /// it does not lead.
    pub orders_sent: u64,
}

/// A client that waits until the voters have changed.
#[derive(Clone, Debug, PartialEq)]
struct VotersRequest {
    from: Peer,
    id: RequestId,
}

/// A master.
#[derive(Debug)]
pub struct Master<F: Faults = NoFaults> {
    node: NodeId,
    seed: u64,
    quorum: Quorum<State, F>,
    scheduler: Scheduler,
    leader: Option<LeaderMemory<F>>,
    hearing: HeardWorkers,
    /// True if this master led and could act when it last ran.
    serving: bool,
    voters_request: Option<VotersRequest>,
    /// When to send the list of voters to silent workers again.
    send_voters_at: Time,
}

/// Time between two messages with the list of voters to a silent worker. Some workers are down for
/// good, so the leader does not send more often. If such a message is lost, the worker waits about
/// as long as for an election.
const SEND_VOTERS_INTERVAL: Duration = Duration::from_secs(1);

impl<F: Faults> Master<F> {
    /// A master that has not started.
    ///
    /// # Panics
    /// If the incarnation is 0.
    #[must_use]
    pub fn new(config: MasterConfig) -> Self {
        Self::with_scheduler(config, Scheduler::default())
    }

    /// A master with a user's own strategies. All masters need the same ones.
    ///
    /// # Panics
    /// If the incarnation is 0.
    #[must_use]
    pub fn with_scheduler(config: MasterConfig, scheduler: Scheduler) -> Self {
        let MasterConfig { cluster, node, incarnation, seed, voters, formation } = config;
        let life = incarnation;
        let quorum = QuorumConfig { cluster, node, life, formation, voters, seed };
        Self {
            node,
            seed,
            quorum: Quorum::new(quorum),
            scheduler,
            leader: None,
            hearing: HeardWorkers::default(),
            serving: false,
            voters_request: None,
            send_voters_at: Time::ZERO,
        }
    }

    /// The status of this master.
    #[must_use]
    pub fn status(&self, now: Time) -> MasterStatus<'_> {
        MasterStatus {
            role: self.quorum.role(),
            term: self.quorum.term(),
            may_serve: self.quorum.may_serve(now),
            leader: self.quorum.leader_hint(now),
            acknowledged: self.quorum.acknowledged(),
            state: self.quorum.state(),
            acknowledged_state: self.quorum.acknowledged_state(),
            orders_sent: self.leader.as_ref().map_or(0, LeaderMemory::orders_sent),
        }
    }

    /// How often the leader has made orders to an app master.
    #[cfg(test)]
    fn orders_made(&self) -> u64 {
        self.leader.as_ref().map_or(0, LeaderMemory::orders_made)
    }

    /// This master's part in the quorum.
    #[must_use]
    pub const fn quorum(&self) -> &Quorum<State, F> {
        &self.quorum
    }

    /// When [`MasterInput::Timeout`] is due.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Time> {
        let duties = self.leader.as_ref().filter(|_| self.serving).map(LeaderMemory::next_timeout);
        self.quorum.next_timeout().into_iter().chain(duties).min()
    }

    /// Processes an input, and appends what the driver has to do to `out`.
    pub fn handle(&mut self, now: Time, input: MasterInput, out: &mut Vec<MasterEffect>) {
        let mut asked = Vec::new();
        let mut said = Vec::new();
        let mut heard = None;
        let mut quiet = None;
        let input = match input {
            MasterInput::Start => Some(QuorumInput::Start),
            MasterInput::Disk { token, reply } => Some(QuorumInput::Disk { token, reply }),
            MasterInput::Disconnected { node } => {
                quiet = Some(node);
                None
            }
            MasterInput::Gone { node, dialed } => {
                if let Some(leader) = &mut self.leader {
                    leader.worker_gone(node, dialed);
                }
                None
            }
            MasterInput::Readmit => Some(QuorumInput::Readmit),
            MasterInput::Timeout => Some(QuorumInput::Timeout),
            MasterInput::Message { from, message } => match (from, message) {
                (Peer::Node(from), ControlMessage::Quorum(message)) => {
                    Some(QuorumInput::Message { from, message })
                }
                message => {
                    heard = Some(message);
                    None
                }
            },
        };
        if let Some(input) = input {
            self.quorum.handle(now, input, &mut asked);
        }
        self.hearing.wake(now, self.quorum.leader_hint(now).is_some());
        self.start_or_stop_leading(now, &mut said);
        if let Some((from, message)) = heard {
            self.on_control_message(now, from, message, &mut asked, &mut said);
        }
        if let Some(node) = quiet {
            self.dial_worker(now, node, &mut said);
        }
        self.lead(now, &mut asked, &mut said);
        out.extend(asked.into_iter().map(|effect| match effect {
            QuorumEffect::Send { to, message } => {
                MasterEffect::Send { to: Peer::Node(to), message: ControlMessage::Quorum(message) }
            }
            QuorumEffect::Disk { token, request } => MasterEffect::Disk { token, request },
            QuorumEffect::Notice(notice) => MasterEffect::Notice(notice),
        }));
        let mut voters = None;
        let mut voters = || voters.get_or_insert_with(|| self.voters()).clone();
        out.extend(said.into_iter().map(|said| match said {
            MasterEffect::Send { to, message: ControlMessage::WorkerOrders(orders) } => {
                let orders = WorkerOrders { voters: voters(), ..orders };
                MasterEffect::Send { to, message: ControlMessage::WorkerOrders(orders) }
            }
            MasterEffect::Send { to, message: ControlMessage::AppOrders(orders) } => {
                let orders = AppOrders { voters: voters(), ..orders };
                MasterEffect::Send { to, message: ControlMessage::AppOrders(orders) }
            }
            other => other,
        }));
    }

    /// Starts or stops the duties of the leader, as the quorum has decided.
    fn start_or_stop_leading(&mut self, now: Time, said: &mut Vec<MasterEffect>) {
        let serves = self.quorum.may_serve(now);
        let term = self.quorum.term();
        let leads = self.quorum.role() == QuorumRole::Leader;
        if let Some(leader) = self.leader.take_if(|it| !leads || it.term() != term) {
            let hint = self.hint(now);
            leader.resign(hint, said);
            if let Some(VotersRequest { from, id }) = self.voters_request.take() {
                reply(from, id, Reply::NotLeader { leader: hint }, said);
            }
        }
        if let (true, None, Some(state)) = (serves, &self.leader, self.quorum.acknowledged_state())
        {
            self.leader = Some(LeaderMemory::new(now, term, self.seed, state, &self.hearing));
            // A new leader counts the reports that it has heard before. After a pause it does not.
            self.serving = true;
        }
        if let Some(leader) = self.leader.as_mut().filter(|_| serves) {
            if !self.serving {
                leader.resume(now);
            }
            leader.wake(now);
        }
        self.serving = serves;
    }

    /// The leader that this master knows, if it is another master.
    fn hint(&self, now: Time) -> Option<NodeId> {
        self.quorum.leader_hint(now).filter(|leader| *leader != self.node)
    }

    fn on_control_message(
        &mut self,
        now: Time,
        from: Peer,
        message: ControlMessage,
        asked: &mut Vec<QuorumEffect>,
        said: &mut Vec<MasterEffect>,
    ) {
        match message {
            ControlMessage::WorkerReport(report) if from == Peer::Node(report.worker) => {
                self.hearing.heard(now, report.worker);
                if let Some((leader, state)) = self.active_leader() {
                    leader.hear_worker(now, report, state, said);
                } else if report.follows < self.quorum.term() {
                    // The worker may only know earlier voters, and the new leader may not know the
                    // worker.
                    self.send_voters([from], said);
                }
            }
            ControlMessage::AppReport(report) => self.on_app_report(now, from, report, said),
            ControlMessage::Health(message) => {
                if let Some((leader, state)) = self.active_leader() {
                    leader.hear_health(now, from, message, state);
                }
            }
            ControlMessage::Request { id, request } => {
                self.on_request(now, from, id, request, asked, said);
            }
            // The message is not for a master, or names another sender than the connection. This is
            // not a reason to end the process.
            _ => {}
        }
    }

    /// Passes on what an app master reports, if it is the sender and this master leads.
    fn on_app_report(
        &mut self,
        now: Time,
        from: Peer,
        report: AppReport,
        said: &mut Vec<MasterEffect>,
    ) {
        if from != Peer::AppMaster(report.app, report.term) {
            return;
        }
        if let Some((leader, state)) = self.active_leader() {
            leader.hear_app(now, report, state, said);
        }
    }

    /// The leader's duties and the state that they act on; none unless this master leads and may
    /// act.
    fn active_leader(&mut self) -> Option<(&mut LeaderMemory<F>, &State)> {
        let leader = self.leader.as_mut().filter(|_| self.serving)?;
        let state = match F::has(Fault::ActOnUnacknowledged) {
            true => self.quorum.state(),
            false => self.quorum.acknowledged_state()?,
        };
        Some((leader, state))
    }

    fn on_request(
        &mut self,
        now: Time,
        from: Peer,
        id: RequestId,
        request: ClientRequest,
        asked: &mut Vec<QuorumEffect>,
        said: &mut Vec<MasterEffect>,
    ) {
        let hint = self.hint(now);
        let voters = self.quorum.voters().current().len();
        let voter = match &request {
            ClientRequest::Forget { node }
                if self.quorum.voters().addresses().contains_key(node) =>
            {
                Some(*node)
            }
            _ => None,
        };
        let Some((leader, state)) = self.active_leader() else {
            let answer = match request {
                ClientRequest::Apps => {
                    let apps = self.quorum.state().apps();
                    let apps = apps.map(|(id, app)| duties::status(id, app)).collect();
                    Reply::Apps { stale: true, apps }
                }
                ClientRequest::Cluster => {
                    let workers = duties::workers(self.quorum.state());
                    Reply::Cluster(self.cluster(now, true, workers))
                }
                _ => Reply::NotLeader { leader: hint },
            };
            reply(from, id, answer, said);
            return;
        };
        if let Some(node) = voter {
            let reason = format!(
                "{node} votes: run `gear-node voters --remove {}` first, then repeat the command",
                node.0
            );
            return reply(from, id, Reply::Refused { reason }, said);
        }
        match request {
            ClientRequest::Apps => {
                let apps = leader.statuses(now, state);
                reply(from, id, Reply::Apps { stale: false, apps }, said);
            }
            ClientRequest::Cluster => {
                let workers = leader.workers(now, state);
                let status = self.cluster(now, false, workers);
                reply(from, id, Reply::Cluster(status), said);
            }
            ClientRequest::Health => reply(from, id, Reply::Health(leader.health_status()), said),
            ClientRequest::Autoscaling => {
                let status = leader.autoscaling_status(now, state, voters);
                reply(from, id, Reply::Autoscaling(status), said);
            }
            ClientRequest::Held => {
                let held = state.running().filter(|(_, app)| state.is_held(app));
                reply(from, id, Reply::Held(held.map(|(app, _)| app).collect()), said);
            }
            ClientRequest::Input { job, nodes } => {
                leader.note_input(job, nodes);
                reply(from, id, Reply::Done, said);
            }
            ClientRequest::Submit(_)
            | ClientRequest::Wish { .. }
            | ClientRequest::Drain { .. }
            | ClientRequest::Hold { .. }
            | ClientRequest::Forget { .. }
            | ClientRequest::Restart { .. }
            | ClientRequest::Update { .. }
            | ClientRequest::CallOff { .. } => {
                leader.hear_request(from, id, request, said);
            }
            ClientRequest::ClaimVote(claim) => {
                let claimed = self.quorum.claim_vote(now, &claim, asked);
                let refused = |error: VotersError| Reply::Refused { reason: error.to_string() };
                reply(from, id, claimed.map_or_else(refused, |()| Reply::Done), said);
            }
            ClientRequest::Voters { .. } if state.has_done(id) && !F::has(Fault::RepeatOrders) => {
                reply(from, id, Reply::Done, said);
            }
            ClientRequest::Voters { voters } => {
                if let Some(asker) = self.voters_request.as_mut().filter(|asker| asker.id == id) {
                    // The client repeats its request through another node, and gets the answer
                    // there.
                    asker.from = from;
                    return;
                }
                match self.quorum.change_voters(now, &voters, asked) {
                    Ok(()) => self.voters_request = Some(VotersRequest { from, id }),
                    Err(error) => {
                        reply(from, id, Reply::Refused { reason: error.to_string() }, said);
                    }
                }
            }
        }
    }

    fn cluster(
        &self,
        now: Time,
        stale: bool,
        workers: BTreeMap<NodeId, WorkerStatus>,
    ) -> ClusterStatus {
        ClusterStatus {
            stale,
            leader: self.quorum.leader_hint(now),
            term: self.quorum.term(),
            voters: self.voters(),
            updates: self.quorum.acknowledged().0,
            workers,
        }
    }

    /// The voters, with the addresses of their nodes. If a node also runs a worker, the worker's
    /// report has the latest address.
    fn voters(&self) -> BTreeMap<NodeId, Address> {
        let state = self.quorum.state();
        let mut voters = self.quorum.voters().addresses();
        for (node, address) in &mut voters {
            if let Some(worker) = state.worker(*node) {
                address.clone_from(&worker.address);
            }
        }
        voters
    }

    /// If this master leads, decides the next change of the state and sends what is due.
    fn lead(&mut self, now: Time, asked: &mut Vec<QuorumEffect>, said: &mut Vec<MasterEffect>) {
        if self.active_leader().is_none() {
            return;
        }
        if let Some(error) = self.quorum.take_refusal()
            && let Some(VotersRequest { from, id }) = self.voters_request.take()
        {
            reply(from, id, Reply::Refused { reason: error.to_string() }, said);
        }
        if self.quorum.voters_settled()
            && let Some(VotersRequest { from, id }) = self.voters_request.take()
            && let Some(leader) = &mut self.leader
        {
            if F::has(Fault::SettleVotersBeforeMajority) {
                reply(from, id, Reply::Done, said);
            }
            // The client gets its answer when a majority has stored that the request is done. Then
            // a late copy of the request cannot undo a later command.
            let request = ClientRequest::Voters { voters: self.quorum.voters().addresses() };
            leader.hear_request(from, id, request, said);
        }
        self.send_voters_to_silent(now, said);
        self.acknowledge(now, self.quorum.acknowledged(), said);
        // This clone shares the strategies. It is needed because the leader is borrowed mutably
        // below.
        let scheduler = self.scheduler.clone();
        let Some((leader, state)) = self.active_leader() else { return };
        let Some(change) = leader.decide(now, state, &scheduler) else { return };
        let number = self.quorum.propose(now, change.delta.clone(), asked);
        let leader = self.leader.as_mut().expect("this master leads, as checked above");
        match number {
            Some(number) => leader.proposed(number, change),
            // The clients repeat their requests, and the leader decides everything else again.
            None => leader.withdraw(change, said),
        }
        if let Some(number) = number.filter(|_| F::has(Fault::ActOnUnacknowledged)) {
            self.acknowledge(now, number, said);
        }
        self.acknowledge(now, self.quorum.acknowledged(), said);
    }

    /// Sends the list of voters to silent workers, which also dials them. A worker that was cut off
    /// while the voters changed only reports to the voters that it knows, so a new voter would
    /// never hear from it. And if the process of a worker has ended, its host refuses the
    /// connection, which tells the leader so.
    fn send_voters_to_silent(&mut self, now: Time, said: &mut Vec<MasterEffect>) {
        if now < self.send_voters_at {
            return;
        }
        self.send_voters_at = now + SEND_VOTERS_INTERVAL;
        let changed = self.quorum.has_changed_voters();
        let Some((leader, state)) = self.active_leader() else { return };
        let unheard = leader.heard_workers().unheard(now, state).filter(|_| changed);
        let workers: Vec<_> =
            unheard.chain(leader.heard_workers().quiet(now, state)).map(Peer::Node).collect();
        self.send_voters(workers, said);
    }

    /// The connection with a worker broke. The leader dials it to learn whether its process has
    /// ended.
    fn dial_worker(&mut self, now: Time, node: NodeId, said: &mut Vec<MasterEffect>) {
        let heard = |leader: &LeaderMemory<F>, state: &State| {
            state.worker(node).is_some() && !leader.heard_workers().is_worker_silent(now, node)
        };
        if self.active_leader().is_some_and(|(leader, state)| heard(leader, state)) {
            self.send_voters([Peer::Node(node)], said);
        }
    }

    /// Sends the list of voters to these peers.
    fn send_voters(&self, to: impl IntoIterator<Item = Peer>, said: &mut Vec<MasterEffect>) {
        let mut to = to.into_iter().peekable();
        if to.peek().is_some() {
            let message = ControlMessage::Voters { voters: self.voters() };
            said.extend(to.map(|to| MasterEffect::Send { to, message: message.clone() }));
        }
    }

    fn acknowledge(&mut self, now: Time, number: UpdateNumber, said: &mut Vec<MasterEffect>) {
        if let Some((leader, state)) = self.active_leader() {
            leader.acknowledged(now, number, state, said);
        }
    }
}

fn reply(to: Peer, id: RequestId, reply: Reply, said: &mut Vec<MasterEffect>) {
    said.push(MasterEffect::Send { to, message: ControlMessage::Reply { id, reply } });
}
