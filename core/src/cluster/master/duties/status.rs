//! The status of apps and workers, for users.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{AppReports, LeaderMemory, orders};
use crate::cluster::master::state::{App, State};
use crate::common::collect::CollectMap;
use crate::common::fault::Faults;
use crate::id::{AppId, NodeId};
use crate::protocol::control::{
    AppStatus, Grant, HealthStatus, ProcessId, ProcessState, Resources, Role, WorkerStatus,
};
use crate::scheduler::sum;
use crate::time::Time;

impl<F: Faults> LeaderMemory<F> {
    /// The status of every app: what the state says, and what this leader has heard since.
    pub(in crate::cluster::master) fn statuses(&self, now: Time, state: &State) -> Vec<AppStatus> {
        let status = |(id, app)| {
            let mut status = status(id, app);
            status.executors = orders::grants(&self.workers, id, app);
            if let Some(why) = self.waiting.get(&id).or_else(|| trouble(&self.apps, id, app)) {
                status.waiting.clone_from(why);
            }
            if let Some(reason) = self.health.reason(now, id) {
                status.waiting = match status.waiting.as_str() {
                    "" => reason,
                    other => format!("{reason}; {other}"),
                };
            }
            status.committed = self.apps.last_committed(id, app);
            status.is_on_probation = self.apps.is_on_probation(id);
            let heard = self.apps.heard_master(id, app.term()).filter(|_| app.outcome.is_none());
            status.is_in_trouble = heard.is_some_and(|it| !it.trouble.is_empty());
            if let (Some(grant), Some(master)) = (&mut status.app_master, &app.master) {
                let master = master.get();
                let process = ProcessId { app: id, role: Role::AppMaster(master.term) };
                let seen =
                    master.assignment.place.and_then(|place| self.workers.seen(process, place));
                // So users see that the app waits, and alarms are raised.
                let seen = seen.filter(|_| !self.failures.is_in_outage(&self.apps, id, app));
                grant.state = seen.cloned().unwrap_or(ProcessState::Starting);
            }
            status
        };
        state.apps().map(status).collect()
    }

    pub(in crate::cluster::master) fn health_status(&self) -> HealthStatus {
        let why = |node| Some((node, self.health.why_blocklisted(node)?.into()));
        let blocklisted = self.health.blocklisted_nodes().into_iter().filter_map(why).collect_map();
        HealthStatus { shunned: blocklisted, removed: self.removed.iter().cloned().collect() }
    }

    /// The status of every worker. Only the leader knows which workers are alive.
    pub(in crate::cluster::master) fn workers(
        &self,
        now: Time,
        state: &State,
    ) -> BTreeMap<NodeId, WorkerStatus> {
        let mut workers = workers(state);
        for (node, status) in &mut workers {
            status.alive = self.workers.living(now, *node).is_some();
            let Some(heard) = self.workers.reports().get(node) else { continue };
            let seen = heard.processes.iter().map(|(process, seen)| (*process, seen.state.clone()));
            status.processes.extend(seen);
        }
        workers
    }
}

/// What keeps an app from going on, as its app master says. If processes have failed, how they
/// ended says more.
fn trouble<'a>(apps: &'a AppReports, id: AppId, app: &App) -> Option<&'a String> {
    let has_failures = app.processes(id).any(|(_, it)| it.failures > 0);
    let heard = apps.heard_master(id, app.term())?;
    let is_shown = app.outcome.is_none() && !has_failures && !heard.trouble.is_empty();
    is_shown.then_some(&heard.trouble)
}

/// Why the last of an app's processes that failed has ended; empty if none has.
fn last_failure(id: AppId, app: &App) -> String {
    let failed = app.processes(id).filter(|(_, it)| !it.reason.text.is_empty());
    let Some((_, last)) = failed.max_by_key(|(_, it)| it.failures) else { return String::new() };
    match last.failures {
        0 => format!("the last restart: {}", last.reason),
        1 => format!("restarted after a failure: {}", last.reason),
        failures => format!("{failures} failures in a row, the last time: {}", last.reason),
    }
}

/// The status of an app, from the state alone.
pub(in crate::cluster::master) fn status(id: AppId, app: &App) -> AppStatus {
    let master = app.master.as_ref().and_then(|master| master.get().assignment.place);
    AppStatus {
        app: id,
        name: app.spec().name.clone(),
        term: app.term(),
        wish: app.wish.0,
        outcome: app.outcome().cloned(),
        committed: app.committed.0,
        executors: orders::placed(app),
        waiting: if app.outcome.is_none() { last_failure(id, app) } else { String::new() },
        spec: app.spec().clone(),
        app_master: master
            .map(|place| Grant { worker: place.worker, state: ProcessState::Starting }),
        restarts: app.restarts(),
        is_on_probation: false,
        is_in_trouble: false,
    }
}

/// The status of all workers, from the state alone.
pub(in crate::cluster::master) fn workers(state: &State) -> BTreeMap<NodeId, WorkerStatus> {
    let status = |(node, record): (&NodeId, _)| {
        let record: &crate::cluster::master::state::WorkerRecord =
            crate::cluster::crdt::Register::get(record);
        let status = WorkerStatus {
            incarnation: record.incarnation,
            address: record.address.clone(),
            capacity: record.capacity,
            used: Resources::default(),
            labels: record.labels.clone(),
            drains: state.drains.contains(node),
            alive: false,
            processes: BTreeMap::new(),
        };
        (*node, status)
    };
    let mut workers = state.workers.iter().map(status).collect_map();
    for (id, app) in state.running() {
        for (process, assignment) in app.processes(id) {
            let Some(place) = assignment.place else { continue };
            let worker = workers.get_mut(&place.worker);
            if let Some(worker) = worker.filter(|it| it.incarnation == place.incarnation) {
                worker.used = sum(worker.used, app.resources(process.role));
                worker.processes.insert(process, ProcessState::Starting);
            }
        }
    }
    workers
}
