//! The duties of the masters' leader. It receives reports and requests from workers, app masters
//! and clients, decides what to change in the [`State`], and sends the orders that follow from it.
//!
//! It decides one `Change` at a time, and the next one only when a majority has the last one on
//! disk. So every decision, order and answer is based on a state that survives. Requests that
//! arrive in the meantime are decided together in the next change.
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
//! | `inputs` | which nodes have the input of a job |
//! | `drain` | moves processes away from drained workers |
//! | `orders` | orders to workers and app masters |

mod apps;
mod drain;
mod hearing;
mod inputs;
mod orders;
mod placement;
mod requests;
pub(super) mod status;
mod supervision;
mod versions;
pub(super) mod workers;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;

use super::quorum::UpdateNumber;
use super::state::{App, AppMasterRecord, Assignment, State};
use crate::control::{ControlMessage, Peer, ProcessId, Reply, WorkerReport};
use crate::crdt::{Register, Stamp};
use crate::fault::Faults;
use crate::id::{AppId, ExecutorId, MasterTerm, NodeId, RequestId};
use crate::limits::{HEARTBEAT_INTERVAL, LEADER_LEASE};
use crate::master::MasterEffect;
use crate::request::{Level, Notice};
use crate::scheduler::Scheduler;
use crate::time::{Duration, Time};
pub(super) use apps::AppNews;
pub(super) use hearing::Hearing;
use inputs::Inputs;
use orders::Orders;
pub use placement::UNPLACED;
pub use requests::{
    APPS_RUNNING_MAX, EXECUTORS_PER_APP_MAX, FOLDER_BYTES_MAX, NAME_BYTES_MAX, REQUESTS_REMEMBERED,
    REQUESTS_WAITING_MAX, SPEC_BYTES_MAX,
};
pub(super) use status::{status, workers};
pub use supervision::{
    EXIT_REPORT_WAIT, FAILURES_TOGETHER, HEALTHY_AFTER, INPUT_WAIT, OUTAGE_BACKOFF,
    RESTART_BACKOFF_MAX, RESTART_BACKOFF_MIN, START_PATIENCE, UNREADY_FOR,
};
pub use versions::restart::{
    EXIT_PATIENCE, RESTART_PATIENCE, TERMS_PER_APP, lowest_inherited_term,
};
pub use versions::update::UPDATE_FAILURES_MAX;
pub use workers::{WORKER_FORGOTTEN_AFTER, WORKERS_MAX};

pub use crate::limits::RESTARTS_MAX;

/// Number of ended apps that are remembered, with their requests. So users can see how these apps
/// ended, and clients can repeat their requests.
pub const ENDED_APPS_KEPT: usize = 200;
/// Time between two updates of the committed epochs in the state. They are for display only.
pub const COMMITTED_INTERVAL: Duration = Duration::from_secs(1);

/// A change of the state, with what to send when a majority has it on disk.
#[derive(Clone, Debug)]
pub(super) struct Change {
    stamp: Stamp,
    pub(super) delta: State,
    /// The answers to send then, and to whom.
    replies: Vec<(Peer, RequestId, Reply)>,
    /// The notices for the user, sent at the same time.
    notices: Vec<Notice>,
}

impl Change {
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

    /// True if the app ends with this change.
    fn ends(&self, id: AppId) -> bool {
        self.delta.app(id).is_some_and(|app| app.outcome.is_some())
    }

    fn notice(&mut self, level: Level, text: String) {
        self.notices.push(Notice { level, text });
    }
}

/// What only the leader remembers: what it has received and sent.
#[derive(Clone, Debug)]
pub(super) struct Leader<F> {
    term: MasterTerm,
    /// The tokens of apps are derived from this.
    seed: u64,
    /// Number of changes so far, which is part of their stamps.
    changes: u64,
    /// When it became the leader, or could act again after a pause.
    listening_since: Time,
    /// Silence before this time does not count.
    hears_since: Time,
    /// When this master last heard each worker before it became the leader.
    earlier: BTreeMap<NodeId, Time>,
    /// When it last ran. A long gap means that the process was held up.
    ran: Time,
    tick_at: Time,
    workers: BTreeMap<NodeId, workers::LastReport>,
    /// Workers whose hosts refuse connections, so their processes have ended.
    gone: BTreeSet<NodeId>,
    apps: BTreeMap<AppId, apps::LastReport>,
    /// The last failure of each app, until it makes progress.
    failing: BTreeMap<AppId, supervision::LastFailure>,
    /// When each worker last was unable to run any process.
    unready: BTreeMap<NodeId, Time>,
    /// When the assignment of each process last changed.
    since: BTreeMap<ProcessId, Time>,
    requests: VecDeque<requests::QueuedRequest>,
    inputs: Inputs,
    outstanding: Option<Outstanding>,
    /// Why each app waits, in words for the user.
    waiting: BTreeMap<AppId, String>,
    /// For each app that continues another one: since when it has waited for the end of that one.
    stopping: BTreeMap<AppId, Time>,
    /// The versions of each app by their state folder, as each decision finds them. To search all
    /// apps for them would take too long, because every app needs them.
    versions: BTreeMap<String, Vec<AppId>>,
    orders: Orders,
    committed_noted: Time,
    /// True if something has changed, so that there may be something to decide.
    needs_decision: bool,
    /// True once the user was warned that there are too many workers.
    crowded: bool,
    faults: PhantomData<F>,
}

#[derive(Clone, Debug)]
struct Outstanding {
    number: UpdateNumber,
    change: Change,
}

impl<F: Faults> Leader<F> {
    /// The leader of `term`. `state` is what a majority has on disk, and `hearing` is what this
    /// master has heard before.
    pub(super) fn new(
        now: Time,
        term: MasterTerm,
        seed: u64,
        state: &State,
        hearing: &Hearing,
    ) -> Self {
        Self {
            term,
            seed,
            changes: 0,
            listening_since: now,
            hears_since: hearing.counts_since(now),
            earlier: hearing.workers.clone(),
            ran: now,
            tick_at: now + HEARTBEAT_INTERVAL,
            workers: BTreeMap::new(),
            gone: BTreeSet::new(),
            apps: BTreeMap::new(),
            failing: BTreeMap::new(),
            unready: BTreeMap::new(),
            since: BTreeMap::new(),
            requests: VecDeque::new(),
            inputs: Inputs::default(),
            outstanding: None,
            waiting: BTreeMap::new(),
            stopping: BTreeMap::new(),
            versions: BTreeMap::new(),
            orders: Orders::new(state),
            committed_noted: now,
            needs_decision: true,
            crowded: false,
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
        self.listening_since = now;
        self.hears_since = now;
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
    ) -> Option<Change> {
        if self.outstanding.is_some() || !self.needs_decision {
            return None;
        }
        self.needs_decision = false;
        self.versions = versions::update::versions(state);
        let stamp = Stamp { term: self.term, counter: self.changes + 1 };
        let (delta, replies, notices) = (State::default(), Vec::new(), Vec::new());
        let mut change = Change { stamp, delta, replies, notices };
        self.answer_requests(now, state, scheduler, &mut change);
        self.record_workers(now, state, &mut change);
        self.take_app_reports(now, state, &mut change);
        self.supervise(now, state, &mut change);
        self.place(now, state, scheduler, &mut change);
        self.begin_restarted(now, state, &mut change);
        self.drain(now, state, scheduler, &mut change);
        self.return_from_failed(state, &mut change);
        self.forget_ended(state, &mut change);
        if change.is_empty() {
            return None;
        }
        self.changes += 1;
        Some(change)
    }

    /// The quorum has accepted a change under this number.
    pub(super) fn proposed(&mut self, number: UpdateNumber, change: Change) {
        assert!(self.outstanding.is_none(), "only one change may be outstanding");
        self.outstanding = Some(Outstanding { number, change });
    }

    /// The quorum has not accepted a change. Its clients have to repeat their requests.
    pub(super) fn withdraw(&mut self, change: Change, out: &mut Vec<MasterEffect>) {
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
        let Change { delta, replies, notices, .. } = done.change;
        out.extend(notices.into_iter().map(MasterEffect::Notice));
        for (to, id, reply) in replies {
            out.push(MasterEffect::Send { to, message: ControlMessage::Reply { id, reply } });
        }
        self.date_assignments(now, &delta);
        self.forget_strangers(state);
        self.order_everybody(state, out);
    }

    /// Stops leading. Clients that still wait for an answer are referred to the new leader.
    pub(super) fn resign(self, leader: Option<NodeId>, out: &mut Vec<MasterEffect>) {
        let waiting = self.requests.into_iter().map(|asked| (asked.from, asked.id));
        let outstanding = self.outstanding.into_iter().flat_map(|it| it.change.replies);
        let outstanding = outstanding.map(|(to, id, _)| (to, id));
        refer(outstanding.chain(waiting), leader, out);
    }

    /// Forgets the oldest of the apps that have ended, but not those that a later app may need.
    fn forget_ended(&self, state: &State, change: &mut Change) {
        let ended = state.apps().filter_map(|(id, app)| Some((app.outcome.as_ref()?.stamp(), id)));
        let mut ended: Vec<_> = ended.collect();
        if ended.len() <= ENDED_APPS_KEPT {
            return;
        }
        let needed = self.needed(state, change);
        ended.retain(|(_, id)| !needed.contains(id));
        let many = ended.len().saturating_sub(ENDED_APPS_KEPT);
        ended.sort_unstable();
        for (_, id) in ended.into_iter().take(many) {
            change.delta.apps.remove(id.0);
        }
    }

    /// Records when the assignments in this change were made.
    fn date_assignments(&mut self, now: Time, delta: &State) {
        for (id, app) in delta.apps() {
            for (process, _) in app.processes(id) {
                self.since.insert(process, now);
            }
        }
    }

    /// Forgets apps that have ended, and processes that were replaced.
    fn forget_strangers(&mut self, state: &State) {
        let running: BTreeSet<AppId> = state.running().map(|(id, _)| id).collect();
        self.apps.retain(|app, _| running.contains(app));
        self.failing.retain(|app, _| running.contains(app));
        self.unready.retain(|worker, _| state.worker(*worker).is_some());
        self.waiting.retain(|app, _| running.contains(app));
        self.stopping.retain(|app, _| running.contains(app));
        let current = |process: &ProcessId| {
            let app = state.app(process.app).filter(|app| app.outcome.is_none());
            app.is_some_and(|app| app.processes(process.app).any(|(it, _)| it == *process))
        };
        self.since.retain(|process, _| running.contains(&process.app) && current(process));
    }

    /// Since when a process has its assignment. This is never before the leader could listen,
    /// because it may have missed earlier events.
    fn since(&self, process: ProcessId) -> Time {
        self.since.get(&process).copied().unwrap_or_default().max(self.listening_since)
    }

    pub(super) fn hear_worker(
        &mut self,
        now: Time,
        report: WorkerReport,
        state: &State,
        out: &mut Vec<MasterEffect>,
    ) {
        let worker = report.worker;
        let Some(changed) = self.take_worker_report(now, report, out) else { return };
        self.order_worker(worker, state, out);
        if changed {
            self.tell_apps_of(worker, state, out);
        }
    }

    pub(super) fn hear_app(
        &mut self,
        now: Time,
        news: AppNews,
        state: &State,
        out: &mut Vec<MasterEffect>,
    ) {
        let (app, term) = (news.report.app, news.report.term);
        self.take_app_report(now, news, state, out);
        self.answer_app(app, term, state, out);
    }
}

/// Refers clients to another leader; none if it is not known.
fn refer(
    asked: impl Iterator<Item = (Peer, RequestId)>,
    leader: Option<NodeId>,
    out: &mut Vec<MasterEffect>,
) {
    for (to, id) in asked {
        let reply = Reply::NotLeader { leader };
        out.push(MasterEffect::Send { to, message: ControlMessage::Reply { id, reply } });
    }
}
