//! Orders to workers and app masters. They follow from the state.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::placement::UNPLACED;
use super::versions::prepare::runs_on;
use super::versions::update::is_new_version;
use super::{AppReports, WaitReasons, WorkerReports};
use crate::cluster::master::MasterEffect;
use crate::cluster::master::state::{App, State, WorkerIncarnation};
use crate::common::collect::CollectMap;
use crate::id::{AppId, AppTerm, ExecutorId, MasterTerm, NodeId};
use crate::protocol::control::{
    AppOrders, ControlMessage, DesiredState, Grant, LaunchOrder, Peer, ProcessId, ProcessState,
    Role, ScalingAllowance, WorkerOrders,
};

/// The orders of a leader.
#[derive(Clone, Debug, Default)]
pub(super) struct LeaderOrders {
    /// Number of orders sent in this term.
    sent: u64,
    /// The processes that have to run on each worker.
    plan: BTreeMap<WorkerIncarnation, Vec<ProcessId>>,
    /// The processes in the last order to each worker.
    workers: BTreeMap<WorkerIncarnation, Vec<ProcessId>>,
    /// The last order to each app master. Its number is set to 0, so that it can be compared with
    /// the next one.
    apps: BTreeMap<AppId, AppOrders>,
    /// The apps that run on while their next version prepares.
    followed: BTreeSet<AppId>,
    /// How often the orders to an app master were made.
    #[cfg(test)]
    made: u64,
}

impl LeaderOrders {
    pub(super) fn new(state: &State) -> Self {
        Self { plan: plan(state), followed: followed(state), ..Self::default() }
    }

    /// Number of orders sent in this term.
    pub(super) fn sent(&self) -> u64 {
        self.sent
    }

    #[cfg(test)]
    pub(super) fn made(&self) -> u64 {
        self.made
    }

    fn next_number(&mut self) -> u64 {
        self.sent += 1;
        self.sent
    }
}

/// The processes that have to run on each worker: all that have a place, of all apps that have not
/// ended.
fn plan(state: &State) -> BTreeMap<WorkerIncarnation, Vec<ProcessId>> {
    let mut plan: BTreeMap<WorkerIncarnation, Vec<ProcessId>> = BTreeMap::new();
    for (id, app) in state.running() {
        for (process, assignment) in app.processes(id) {
            if let Some(place) = assignment.place {
                plan.entry(place).or_default().push(process);
            }
        }
    }
    plan
}

/// The apps that run on while their next version prepares.
fn followed(state: &State) -> BTreeSet<AppId> {
    let before = state.running().filter_map(|(_, app)| runs_on(app, state));
    before.map(|(before, _)| before).collect()
}

/// The executors of an app that have a place. They count as starting, because the state does not
/// say more.
pub(super) fn placed(app: &App) -> BTreeMap<ExecutorId, Grant> {
    let placed = app.executors().filter_map(|(executor, assignment)| {
        let worker = assignment.place?.worker;
        Some((executor, Grant { worker, state: ProcessState::Starting }))
    });
    placed.collect_map()
}

/// Makes orders from the state and from what the leader has heard, and sends them.
pub(super) struct OrderSender<'a> {
    pub(super) term: MasterTerm,
    pub(super) orders: &'a mut LeaderOrders,
    pub(super) workers: &'a WorkerReports,
    pub(super) apps: &'a AppReports,
    pub(super) waiting: &'a WaitReasons,
    pub(super) state: &'a State,
    pub(super) out: &'a mut Vec<MasterEffect>,
}

impl OrderSender<'_> {
    /// Sends new orders to the workers and app masters that a change of the state affects.
    #[inline]
    pub(super) fn order_everybody(&mut self) {
        self.orders.plan = plan(self.state);
        self.orders.followed = followed(self.state);
        let running: BTreeSet<AppId> = self.state.running().map(|(id, _)| id).collect();
        self.orders.apps.retain(|id, _| running.contains(id));
        let places: BTreeSet<_> =
            self.workers.reports().keys().map(|it| self.workers.place_on(*it)).collect();
        self.orders.workers.retain(|place, _| places.contains(place));
        for place in places {
            let due = self.orders.plan.get(&place).map_or(&[][..], Vec::as_slice);
            if self.orders.workers.get(&place).is_none_or(|told| told != due) {
                self.order_worker(place.worker);
            }
        }
        for id in running {
            self.order_app_if_changed(id);
        }
    }

    /// Sends a worker the full list of processes that it has to run.
    pub(super) fn order_worker(&mut self, worker: NodeId) {
        let Some(heard) = self.workers.reports().get(&worker) else { return };
        let incarnation = heard.record.incarnation;
        let place = WorkerIncarnation { worker, incarnation };
        let processes = self.orders.plan.get(&place).cloned().unwrap_or_default();
        let launch = processes.iter().filter_map(|process| {
            let submission = self.state.app(process.app)?.submission();
            let (spec, token) = (submission.spec.clone(), submission.token);
            Some(LaunchOrder { process: *process, spec, token })
        });
        let launch = launch.collect();
        let number = self.orders.next_number();
        let orders =
            WorkerOrders { term: self.term, number, incarnation, launch, voters: BTreeMap::new() };
        let message = ControlMessage::WorkerOrders(orders);
        self.out.push(MasterEffect::Send { to: Peer::Node(worker), message });
        self.orders.workers.insert(place, processes);
    }

    /// Tells app masters if their executors on this worker have changed. This looks at all
    /// executors of these apps, so it must not be done at each report.
    pub(super) fn tell_apps_of(&mut self, worker: NodeId) {
        let Some(heard) = self.workers.reports().get(&worker) else { return };
        let apps: BTreeSet<AppId> = heard.processes.keys().map(|process| process.app).collect();
        for id in apps {
            self.order_app_if_changed(id);
        }
    }

    /// Answers the report of an app master, even if it was replaced or its app has ended.
    pub(super) fn answer_app(
        &mut self,
        id: AppId,
        term: AppTerm,
        allowance: Option<ScalingAllowance>,
    ) {
        match self.state.app(id) {
            Some(app) if app.outcome.is_none() && app.term() == term => {
                if let Some(orders) = self.app_orders(id) {
                    self.send_app_orders(orders, allowance);
                }
                if self.orders.followed.contains(&id) {
                    let to = Peer::AppMaster(id, term);
                    self.out.push(MasterEffect::Send { to, message: ControlMessage::Successor });
                }
            }
            app => {
                // This app master has to exit: it was replaced, or its app has ended. If the app is
                // forgotten, the order names the next term, as if there were a later app master.
                let app_term = app.map_or(term.next(), App::term);
                let orders = AppOrders {
                    term: self.term,
                    number: self.orders.next_number(),
                    app: id,
                    app_term,
                    wish: DesiredState::Kill,
                    is_new_version: false,
                    executors: BTreeMap::new(),
                    waiting: String::new(),
                    allowance: None,
                    voters: BTreeMap::new(),
                };
                let message = ControlMessage::AppOrders(orders);
                self.out.push(MasterEffect::Send { to: Peer::AppMaster(id, term), message });
            }
        }
    }

    fn order_app_if_changed(&mut self, id: AppId) {
        if let Some(orders) = self.app_orders(id)
            && self.orders.apps.get(&id) != Some(&orders)
        {
            self.send_app_orders(orders, None);
        }
    }

    fn send_app_orders(&mut self, orders: AppOrders, allowance: Option<ScalingAllowance>) {
        let to = Peer::AppMaster(orders.app, orders.app_term);
        self.orders.apps.insert(orders.app, orders.clone());
        let (number, allowance) = (self.orders.next_number(), allowance.map(Box::new));
        let message = ControlMessage::AppOrders(AppOrders { number, allowance, ..orders });
        self.out.push(MasterEffect::Send { to, message });
    }

    /// The present orders of an app, without a number; none if no app master of it has reported.
    fn app_orders(&mut self, id: AppId) -> Option<AppOrders> {
        let app = self.state.app(id).filter(|app| app.outcome.is_none())?;
        let app_term = app.term();
        self.apps.heard_master(id, app_term)?;
        #[cfg(test)]
        {
            self.orders.made += 1;
        }
        Some(AppOrders {
            term: self.term,
            number: 0,
            app: id,
            app_term,
            wish: app.wish.0,
            is_new_version: is_new_version(app, self.state),
            executors: grants(self.workers, id, app),
            waiting: self.why_fewer(id, app),
            allowance: None,
            voters: BTreeMap::new(),
        })
    }

    /// Why an app has fewer executors than it wants; empty if it has all.
    fn why_fewer(&self, id: AppId, app: &App) -> String {
        if app.executors().all(|(_, assignment)| assignment.place.is_some()) {
            return String::new();
        }
        self.waiting.get(&id).cloned().unwrap_or_else(|| UNPLACED.to_string())
    }
}

/// The executors of an app that have a place, with the state of each.
pub(super) fn grants(workers: &WorkerReports, id: AppId, app: &App) -> BTreeMap<ExecutorId, Grant> {
    let mut grants = placed(app);
    for (executor, grant) in &mut grants {
        let process = ProcessId { app: id, role: Role::Executor(*executor) };
        let assignment = app.executors.get(executor.0.into());
        let place = assignment.and_then(|it| it.get().place);
        if let Some(state) = place.and_then(|place| workers.seen(process, place)) {
            grant.state = state.clone();
        }
    }
    grants
}
