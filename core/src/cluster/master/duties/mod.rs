//! The duties of the masters' leader. It receives reports and requests from workers, app masters
//! and clients, decides what to change in the [`State`], and sends the orders that follow from it.
//!
//! It decides one `StateChange` at a time, and the next one only when a majority has the last one
//! on disk. So every decision, order and answer is based on a state that survives. Requests that
//! arrive in the meantime are decided together in the next change.
//!
//! The `LeaderMemory` consists of parts that own their state: `WorkerReports`, `AppReports`,
//! `RequestQueue`, `RecentFailures`, `HostHealth`, `WaitingSuccessors` and `LeaderOrders`. A step
//! of a decision reads through a `LeaderView`, and can change only the `StateChange` and the parts
//! that it borrows mutably.
//!
//! | file | handles |
//! |---|---|
//! | `requests` | requests of clients |
//! | `status` | the status of apps and workers, for users |
//! | `versions/` | updates and restarts: how one version of an app takes the place of another |
//! | `workers` | reports of workers, and workers that are silent |
//! | `hearing` | when a master that does not lead last heard each worker |
//! | `apps` | reports of app masters: outcomes, commits, executors that were given up |
//! | `supervision` | lost and failed processes: when they are replaced, and when their app fails |
//! | `placement` | finds places for processes that have none |
//! | `autoscaling` | adds and removes executors of apps that have a range |
//! | `preemption` | takes executors back from these for other apps, and for drains |
//! | `inputs` | which nodes have the input of a job |
//! | `drain` | moves processes away from drained workers |
//! | `rebalancing` | spreads executors again after a node has joined |
//! | `health/` | complaints, checks, and hosts that are half broken |
//! | `orders` | orders to workers and app masters |

mod apps;
mod autoscaling;
mod drain;
mod health;
mod hearing;
mod inputs;
mod orders;
mod placement;
mod preemption;
mod rebalancing;
mod requests;
pub(super) mod status;
mod supervision;
mod versions;
pub(super) mod workers;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;

use super::quorum::UpdateNumber;
use super::state::{App, AppMasterRecord, Assignment, State};
use crate::cluster::crdt::{Lattice as _, Max, Register, Stamp};
use crate::cluster::master::{MasterEffect, reply};
use crate::common::fault::Faults;
use crate::common::limits::{HEARTBEAT_INTERVAL, LEADER_LEASE};
use crate::id::{AppId, ExecutorId, MasterTerm, NodeId, RequestId};
use crate::protocol::control::{
    AppReport, HealthMessage, Peer, ProcessId, RemovalReason, Reply, ScalingAllowance, WorkerReport,
};
use crate::request::{Level, Notice};
use crate::scheduler::Scheduler;
use crate::time::{Duration, Time};
use apps::AppReports;
use health::HostHealth;
pub(super) use hearing::HeardWorkers;
use inputs::InputLocality;
use orders::{LeaderOrders, OrderSender};
use preemption::Preemption;
#[cfg(test)]
pub(crate) use rebalancing::REBALANCE_DELAY;
use rebalancing::Rebalancer;
pub use requests::NAME_BYTES_MAX;
#[cfg(test)]
pub(crate) use requests::REQUESTS_REMEMBERED;
use requests::RequestQueue;
pub(super) use status::{status, workers};
use supervision::RecentFailures;
pub(crate) use supervision::START_PATIENCE;
#[cfg(test)]
pub(crate) use supervision::{
    FAILURES_TOGETHER, HEALTHY_AFTER, INPUT_WAIT, OUTAGE_BACKOFF, RESTART_BACKOFF_MAX,
};
use versions::history::VersionIndex;
use versions::restart::WaitingSuccessors;
pub use versions::restart::lowest_inherited_term;
#[cfg(test)]
pub(crate) use versions::restart::{EXIT_PATIENCE, RESTART_PATIENCE};
#[cfg(test)]
pub(crate) use workers::WORKER_FORGOTTEN_AFTER;
pub(crate) use workers::WORKERS_MAX;
use workers::WorkerReports;

pub use crate::common::limits::EXECUTORS_PER_APP_MAX;
#[cfg(test)]
pub(crate) use crate::common::limits::RESTARTS_MAX;

/// Number of ended apps that are remembered, with their requests. So users can see how these apps
/// ended, and clients can repeat their requests.
pub(crate) const ENDED_APPS_KEPT: usize = 200;
/// Time between two updates of the committed epochs in the state. They are for display only.
pub(crate) const COMMITTED_INTERVAL: Duration = Duration::from_secs(1);
/// Number of processes of which the leader remembers why it has taken them from their nodes.
const REMOVALS_KEPT: usize = 256;

/// A change of the state, with what to send when a majority has it on disk.
#[derive(Clone, Debug)]
pub(super) struct StateChange {
    stamp: Stamp,
    pub(super) delta: State,
    /// The answers to send then, and to whom.
    replies: Vec<(Peer, RequestId, Reply)>,
    /// The notices for the user, sent at the same time.
    notices: Vec<Notice>,
    removed: Vec<(ProcessId, RemovalReason)>,
}

impl StateChange {
    fn is_empty(&self) -> bool {
        self.delta == State::default() && self.replies.is_empty() && self.notices.is_empty()
    }

    /// Adds a change of an app.
    fn app(&mut self, id: AppId, change: &App) {
        self.delta.apps.put(id.0, change);
    }

    fn master(&mut self, id: AppId, record: AppMasterRecord) {
        let master = Some(Register::new(self.stamp, record));
        self.app(id, &App { master, ..App::default() });
    }

    fn executor(&mut self, id: AppId, executor: ExecutorId, assignment: Assignment) {
        let mut app = App::default();
        app.executors.put(executor.0.into(), &Register::new(self.stamp, assignment));
        self.app(id, &app);
    }

    /// An executor of the app replaces another one.
    fn count_replacement(&mut self, id: AppId, app: &App) {
        let counted = self.delta.app(id).map_or(0, |it| it.replaced_executors.0);
        let replaced_executors = Max(app.replaced_executors.0.max(counted) + 1);
        self.app(id, &App { replaced_executors, ..App::default() });
    }

    /// Tells the user that a process begins to move.
    fn note_move(&mut self, process: ProcessId, from: NodeId, to: NodeId) {
        self.notice(Level::Info, format!("{process} moves from {from} to {to}"));
    }

    /// Tells the user that a process is given up.
    fn note_loss(&mut self, process: ProcessId, why: String) {
        self.notice(Level::Warning, format!("{process} is lost: {why}"));
        self.removed.push((process, RemovalReason::Lost(why)));
    }

    /// True if the app ends with this change.
    fn ends(&self, id: AppId) -> bool {
        self.delta.app(id).is_some_and(|app| app.outcome.is_some())
    }

    /// True if this change gives an executor of the app an assignment.
    fn assigns_executors(&self, id: AppId) -> bool {
        self.delta.app(id).is_some_and(|app| app.executors().next().is_some())
    }

    fn notice(&mut self, level: Level, text: String) {
        self.notices.push(Notice { level, text });
    }
}

/// Why each app waits, in words for the user.
type WaitReasons = BTreeMap<AppId, String>;

/// What the steps of a decision read, and cannot change.
struct LeaderView<'a> {
    now: Time,
    state: &'a State,
    scheduler: &'a Scheduler,
    /// The tokens of apps are derived from this.
    seed: u64,
    workers: &'a WorkerReports,
    apps: &'a AppReports,
    inputs: &'a InputLocality,
    health: &'a HostHealth,
    versions: &'a VersionIndex<'a>,
}

/// What only the leader remembers: what it has received and sent.
#[derive(Clone, Debug)]
pub(super) struct LeaderMemory<F> {
    term: MasterTerm,
    /// The tokens of apps are derived from this.
    seed: u64,
    /// Number of changes so far, which is part of their stamps.
    changes: u64,
    /// When it last ran. A long gap means that the process was held up.
    ran: Time,
    tick_at: Time,
    workers: WorkerReports,
    apps: AppReports,
    failures: RecentFailures,
    requests: RequestQueue,
    inputs: InputLocality,
    health: HostHealth,
    /// The processes that it has last taken from their nodes, the oldest first.
    removed: VecDeque<(ProcessId, RemovalReason)>,
    outstanding: Option<UnackedChange>,
    waiting: WaitReasons,
    successors: WaitingSuccessors,
    rebalancing: Rebalancer,
    preemption: Preemption,
    orders: LeaderOrders,
    committed_noted: Time,
    /// True if something has changed, so that there may be something to decide.
    needs_decision: bool,
    faults: PhantomData<F>,
}

#[derive(Clone, Debug)]
struct UnackedChange {
    number: UpdateNumber,
    change: StateChange,
}

impl<F: Faults> LeaderMemory<F> {
    /// The leader of `term`. `state` is what a majority has on disk, and `hearing` is what this
    /// master has heard before.
    pub(super) fn new(
        now: Time,
        term: MasterTerm,
        seed: u64,
        state: &State,
        hearing: &HeardWorkers,
    ) -> Self {
        Self {
            term,
            seed,
            changes: 0,
            ran: now,
            tick_at: now + HEARTBEAT_INTERVAL,
            workers: WorkerReports::new(now, hearing),
            apps: AppReports::default(),
            failures: RecentFailures::default(),
            requests: RequestQueue::default(),
            inputs: InputLocality::default(),
            health: HostHealth::default(),
            removed: VecDeque::new(),
            outstanding: None,
            waiting: BTreeMap::new(),
            successors: WaitingSuccessors::default(),
            rebalancing: Rebalancer::default(),
            preemption: Preemption::default(),
            orders: LeaderOrders::new(state),
            committed_noted: now,
            needs_decision: true,
            faults: PhantomData,
        }
    }

    pub(super) fn term(&self) -> MasterTerm {
        self.term
    }

    /// When `wake` has to be called next.
    pub(super) fn next_timeout(&self) -> Time {
        self.tick_at
    }

    /// Continues after a pause in which the leader could not act. It may have missed reports, so
    /// all workers and app masters get the whole grace time again.
    pub(super) fn resume(&mut self, now: Time) {
        self.workers.resume(now);
        self.ran = now;
    }

    /// Time has passed. If the leader itself was held up for longer than a lease, it does not count
    /// that time as silence of others.
    pub(super) fn wake(&mut self, now: Time) {
        if now.since(self.ran) > LEADER_LEASE {
            self.resume(now);
        }
        self.ran = now;
        if now >= self.tick_at {
            self.tick_at = now + HEARTBEAT_INTERVAL;
            self.needs_decision = true;
        }
    }

    /// Decides the next change. Returns none if there is nothing to change, or while the last
    /// change is outstanding.
    pub(super) fn decide(
        &mut self,
        now: Time,
        state: &State,
        scheduler: &Scheduler,
    ) -> Option<StateChange> {
        if self.outstanding.is_some() || !self.needs_decision {
            return None;
        }
        self.needs_decision = false;
        let stamp = Stamp { term: self.term, counter: self.changes + 1 };
        let (delta, replies, notices) = (State::default(), Vec::new(), Vec::new());
        let mut change = StateChange { stamp, delta, replies, notices, removed: Vec::new() };
        self.answer_requests(now, state, scheduler, &mut change);
        self.workers.record_workers(now, state, &mut change);
        let (workers, apps, inputs) = (&self.workers, &self.apps, &self.inputs);
        let (seed, health, versions) = (self.seed, &self.health, &VersionIndex::new(state, apps));
        let view =
            &LeaderView { now, state, scheduler, seed, workers, apps, inputs, health, versions };
        apps::take_app_reports(view, &mut self.committed_noted, &mut change);
        self.failures.supervise::<F>(view, &mut change);
        self.waiting = placement::place(view, &self.failures, &mut change);
        self.successors.begin_restarted::<F>(view, &mut self.waiting, &mut change);
        let returned = health::move_one(view, &mut change);
        drain::drain(view, &mut self.waiting, &mut change);
        versions::update::return_from_failed::<F>(view, &mut change);
        self.preemption.reclaim(view, &mut change);
        self.preemption.name_holds(&mut self.waiting);
        autoscaling::resize::<F>(view, &self.failures, &mut change);
        self.rebalancing.move_one::<F>(view, &self.failures, &mut change);
        forget_ended(view, &mut change);
        returned.into_iter().for_each(|returned| self.health.returned(returned));
        if change.is_empty() {
            return None;
        }
        self.changes += 1;
        Some(change)
    }

    /// The quorum has accepted a change under this number.
    pub(super) fn proposed(&mut self, number: UpdateNumber, change: StateChange) {
        assert!(self.outstanding.is_none(), "only one change may be outstanding");
        self.outstanding = Some(UnackedChange { number, change });
    }

    /// The quorum has not accepted a change. Its clients have to repeat their requests.
    pub(super) fn withdraw(&mut self, change: StateChange, out: &mut Vec<MasterEffect>) {
        self.needs_decision = true;
        refer(change.replies.into_iter().map(|(to, id, _)| (to, id)), None, out);
    }

    /// A majority has all updates up to this number on disk; `state` is their result.
    pub(super) fn acknowledged(
        &mut self,
        now: Time,
        number: UpdateNumber,
        state: &State,
        out: &mut Vec<MasterEffect>,
    ) {
        let Some(done) = self.outstanding.take_if(|it| it.number <= number) else { return };
        self.needs_decision = true;
        let StateChange { delta, replies, notices, removed, .. } = done.change;
        self.removed.extend(removed);
        self.removed.drain(..self.removed.len().saturating_sub(REMOVALS_KEPT));
        out.extend(notices.into_iter().map(MasterEffect::Notice));
        for (to, id, answer) in replies {
            reply(to, id, answer, out);
        }
        self.workers.date_assignments(now, &delta, state);
        self.forget_strangers(state);
        self.sender(state, out).order_everybody();
    }

    /// Stops leading. Clients that still wait for an answer are referred to the new leader.
    pub(super) fn resign(self, leader: Option<NodeId>, out: &mut Vec<MasterEffect>) {
        let outstanding = self.outstanding.into_iter().flat_map(|it| it.change.replies);
        let outstanding = outstanding.map(|(to, id, _)| (to, id));
        refer(outstanding.chain(self.requests.into_clients()), leader, out);
    }

    /// Forgets apps that have ended, and workers that the state has forgotten.
    fn forget_strangers(&mut self, state: &State) {
        let running: BTreeSet<AppId> = state.running().map(|(id, _)| id).collect();
        self.apps.retain(&running);
        self.failures.retain(&running, state);
        self.successors.retain(&running);
        self.health.retain(&running, state);
        self.waiting.retain(|app, _| running.contains(app));
    }

    fn sender<'a>(
        &'a mut self,
        state: &'a State,
        out: &'a mut Vec<MasterEffect>,
    ) -> OrderSender<'a> {
        let Self { term, orders, workers, apps, waiting, .. } = self;
        OrderSender { term: *term, orders, workers, apps, waiting, state, out }
    }

    /// Number of orders sent in this term.
    pub(super) fn orders_sent(&self) -> u64 {
        self.orders.sent()
    }

    /// How often the orders to an app master were made in this term.
    #[cfg(test)]
    pub(super) fn orders_made(&self) -> u64 {
        self.orders.made()
    }

    pub(super) fn heard_workers(&self) -> &WorkerReports {
        &self.workers
    }

    /// The host of a worker refused a connection that was dialled at `since`.
    pub(super) fn worker_gone(&mut self, worker: NodeId, since: Time) {
        self.needs_decision |= self.workers.worker_gone(worker, since);
    }

    /// Remembers how many bytes of a job's input each node has.
    pub(super) fn note_input(&mut self, job: u64, nodes: BTreeMap<NodeId, u64>) {
        self.inputs.note(job, nodes);
    }

    pub(super) fn hear_worker(
        &mut self,
        now: Time,
        report: WorkerReport,
        state: &State,
        out: &mut Vec<MasterEffect>,
    ) {
        let worker = report.worker;
        let Some(changed) = self.workers.take_worker_report(now, report, out) else { return };
        self.needs_decision |= changed;
        self.sender(state, out).order_worker(worker);
        if changed {
            self.sender(state, out).tell_apps_of(worker);
        }
        // Workers report five times a second, so checks need no timer of their own.
        self.health.advance::<F>(now, &self.workers, state, out);
    }

    pub(super) fn hear_health(
        &mut self,
        now: Time,
        from: Peer,
        message: HealthMessage,
        state: &State,
    ) {
        self.health.hear(now, from, message, state);
    }

    pub(super) fn hear_app(
        &mut self,
        now: Time,
        report: AppReport,
        state: &State,
        out: &mut Vec<MasterEffect>,
    ) {
        let (app, term) = (report.app, report.term);
        let has_range = report.demand.is_some();
        self.needs_decision |= self.apps.take_app_report(&self.workers, now, report, state, out);
        let allowance = state.app(app).filter(|_| has_range).map(|known| {
            let is_held = state.is_held(known);
            let living = state.workers.keys().filter_map(|node| self.workers.living(now, *node));
            let may_scale = autoscaling::may_scale(app, state) && !is_held;
            let may_scale_on = may_scale.then(|| living.count() as u32);
            ScalingAllowance { is_held, may_scale_on, ..self.preemption.allowance(app) }
        });
        self.sender(state, out).answer_app(app, term, allowance);
    }
}

/// Forgets the oldest of the apps that have ended, but not those that a later app may need.
fn forget_ended(view: &LeaderView<'_>, change: &mut StateChange) {
    let ended = view.state.apps().filter_map(|(id, app)| Some((app.outcome.as_ref()?.stamp(), id)));
    let mut ended: Vec<_> = ended.collect();
    if ended.len() <= ENDED_APPS_KEPT {
        return;
    }
    let needed = view.versions.needed(change);
    ended.retain(|(_, id)| !needed.contains(id));
    let many = ended.len().saturating_sub(ENDED_APPS_KEPT);
    ended.sort_unstable();
    for (_, id) in ended.into_iter().take(many) {
        change.delta.apps.remove(id.0);
        let held = view.state.app(id).filter(|app| view.state.is_held(app));
        let is_last = |folder: &&String| {
            view.state.apps().all(|(it, app)| it <= id || app.spec().state != **folder)
        };
        let folder = held.map(|app| &app.spec().state).filter(is_last);
        if let Some(delta) = folder.and_then(|folder| view.state.holds.removal(folder)) {
            change.delta.holds.join(&delta);
        }
    }
}

/// Refers clients to another leader; none if it is not known.
fn refer(
    asked: impl Iterator<Item = (Peer, RequestId)>,
    leader: Option<NodeId>,
    out: &mut Vec<MasterEffect>,
) {
    for (to, id) in asked {
        reply(to, id, Reply::NotLeader { leader }, out);
    }
}
