//! Reports of workers, and workers that are silent.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::vec::Vec;

use super::{HeardWorkers, StateChange};
use crate::cluster::crdt::{Lattice, Register, Removable};
use crate::cluster::master::MasterEffect;
use crate::cluster::master::state::{State, WorkerIncarnation, WorkerRecord};
use crate::common::collect::CollectMap;
use crate::common::limits::{GRACE, HEARTBEAT_INTERVAL};
use crate::id::{Incarnation, NodeId};
use crate::protocol::control::{ProcessId, ProcessState, WorkerReport};
use crate::request::{Level, Notice};
use crate::scheduler::PROCESSES_PER_WORKER_MAX;
use crate::time::{Duration, Time};

/// Most workers in a cluster. Each sends a report to every master at every heartbeat.
pub(crate) const WORKERS_MAX: usize = 1_000;
/// A worker that is silent for this long and has no processes is forgotten: it was removed from the
/// cluster. If it comes back, it counts as new, but a drained one is still drained.
pub(crate) const WORKER_FORGOTTEN_AFTER: Duration = Duration::from_secs(600);
/// If more nodes than this are drained, some of those without a worker are forgotten. The others
/// are remembered, because the repair of a node can take days. Most of them were removed for good.
const DRAINS_REMEMBERED: usize = WORKERS_MAX;
/// A worker that is silent for longer has missed one or two reports, so the leader dials it.
const REPORTS_MISSED: Duration = Duration::from_nanos(HEARTBEAT_INTERVAL.as_nanos() as u64 * 2);
/// How many earlier incarnations of a worker are remembered. Late reports of theirs are ignored.
const FORMER_LIVES_MAX: usize = 8;

/// The last report that this leader got from a worker.
#[derive(Clone, Debug)]
pub(super) struct LastReport {
    pub(super) at: Time,
    number: u64,
    pub(super) record: WorkerRecord,
    pub(super) processes: BTreeMap<ProcessId, SeenProcess>,
    former: VecDeque<Incarnation>,
    /// True once the user was told that the worker is lost.
    lost: bool,
}

/// The state of a process on a worker.
#[derive(Clone, Debug)]
pub(super) struct SeenProcess {
    pub(super) state: ProcessState,
    /// When this leader first heard of this state.
    pub(super) since: Time,
}

impl LastReport {
    /// The processes of the worker that have not exited.
    pub(super) fn running(&self) -> impl Iterator<Item = ProcessId> {
        let processes = self.processes.iter();
        let running =
            processes.filter(|(_, seen)| !matches!(seen.state, ProcessState::Exited { .. }));
        running.map(|(process, _)| *process)
    }
}

/// What the leader knows of the workers and their processes.
#[derive(Clone, Debug, Default)]
pub(in crate::cluster::master) struct WorkerReports {
    reports: BTreeMap<NodeId, LastReport>,
    /// When this master last heard each worker before it became the leader.
    earlier: BTreeMap<NodeId, Time>,
    /// Workers whose hosts refuse connections, so their processes have ended.
    gone: BTreeSet<NodeId>,
    /// When the assignment of each process last changed.
    assigned: BTreeMap<ProcessId, Time>,
    /// When this master became the leader, or could act again after a pause.
    listening_since: Time,
    /// Silence before this time does not count.
    hears_since: Time,
    /// True once the user was warned that there are too many workers.
    crowded: bool,
}

impl WorkerReports {
    /// `hearing` is what this master has heard before it became the leader.
    pub(super) fn new(now: Time, hearing: &HeardWorkers) -> Self {
        let (hears_since, earlier) = (hearing.counts_since(now), hearing.workers.clone());
        Self { listening_since: now, hears_since, earlier, ..Self::default() }
    }

    /// Gives all workers and app masters the whole grace time again.
    pub(super) fn resume(&mut self, now: Time) {
        self.listening_since = now;
        self.hears_since = now;
    }

    pub(super) fn listening_since(&self) -> Time {
        self.listening_since
    }

    pub(super) fn reports(&self) -> &BTreeMap<NodeId, LastReport> {
        &self.reports
    }

    /// The place on a worker that has reported, in its present life.
    pub(super) fn place_on(&self, worker: NodeId) -> WorkerIncarnation {
        WorkerIncarnation { worker, incarnation: self.reports[&worker].record.incarnation }
    }

    /// The state of a process, as its worker last reported it.
    pub(super) fn seen(
        &self,
        process: ProcessId,
        place: WorkerIncarnation,
    ) -> Option<&ProcessState> {
        let heard = self.reports.get(&place.worker)?;
        heard.processes.get(&process).filter(|_| self.is_current(place)).map(|seen| &seen.state)
    }

    /// Stores a report. Returns whether anything has changed since the last one, or none if the
    /// report is old or cannot be accepted.
    #[inline]
    pub(super) fn take_worker_report(
        &mut self,
        now: Time,
        report: WorkerReport,
        out: &mut Vec<MasterEffect>,
    ) -> Option<bool> {
        if report.processes.len() > PROCESSES_PER_WORKER_MAX as usize {
            return None;
        }
        let WorkerReport { worker, incarnation, number, address, capacity, labels, .. } = report;
        if !self.reports.contains_key(&worker) && self.reports.len() >= WORKERS_MAX {
            if !self.crowded {
                self.crowded = true;
                let text = format!(
                    "{worker} is ignored: a cluster can have {WORKERS_MAX} workers at most"
                );
                out.push(MasterEffect::Notice(Notice { level: Level::Warning, text }));
            }
            return None;
        }
        let before = self.reports.remove(&worker);
        let mut former = VecDeque::new();
        let mut seen = BTreeMap::new();
        let mut known = None;
        if let Some(mut before) = before {
            let same = before.record.incarnation == incarnation;
            // A new leader may hear two lives in the wrong order. So if the last one is silent, the
            // other one is the present life.
            let is_late = before.former.contains(&incarnation) && now.since(before.at) < GRACE;
            if is_late || (same && number <= before.number) {
                self.reports.insert(worker, before);
                return None;
            }
            if !same {
                before.former.retain(|life| *life != incarnation);
                before.former.push_back(before.record.incarnation);
                if before.former.len() > FORMER_LIVES_MAX {
                    before.former.pop_front();
                }
            } else {
                seen = core::mem::take(&mut before.processes);
            }
            former = before.former;
            known = (!before.lost).then_some(before.record);
        }
        let record = WorkerRecord { incarnation, address, capacity, labels };
        let (processes, changed) = compare(now, &mut seen, report.processes);
        let changed = changed || known.as_ref() != Some(&record);
        let heard = LastReport { at: now, number, record, processes, former, lost: false };
        self.gone.remove(&worker);
        self.reports.insert(worker, heard);
        Some(changed)
    }

    /// The workers that are in the state, but silent.
    pub(in crate::cluster::master) fn unheard(
        &self,
        now: Time,
        state: &State,
    ) -> impl Iterator<Item = NodeId> {
        let known = state.workers.keys().copied();
        known.filter(move |worker| self.living(now, *worker).is_none())
    }

    /// The workers that have missed reports and are not lost yet.
    pub(in crate::cluster::master) fn quiet(
        &self,
        now: Time,
        state: &State,
    ) -> impl Iterator<Item = NodeId> {
        let missed = move |worker: &NodeId| now.since(self.last_heard(*worker)) > REPORTS_MISSED;
        let quiet = move |worker: &NodeId| missed(worker) && !self.is_worker_silent(now, *worker);
        state.workers.keys().copied().filter(quiet)
    }

    /// The host of a worker refused a connection that was dialled at `since`, so the worker's
    /// process has ended. This is ignored if the worker has reported after that. True if new.
    pub(super) fn worker_gone(&mut self, worker: NodeId, since: Time) -> bool {
        self.last_heard(worker) <= since && self.gone.insert(worker)
    }

    /// When this master last heard a worker, as the leader or before.
    fn last_heard(&self, worker: NodeId) -> Time {
        let here = self.reports.get(&worker).map(|heard| heard.at);
        here.or_else(|| self.earlier.get(&worker).copied()).unwrap_or_default()
    }

    /// True if every worker that runs has had the time to report to this leader. Before that, all
    /// processes would go to the few workers that are heard first.
    pub(super) fn has_heard_workers(&self, now: Time, state: &State) -> bool {
        now.since(self.listening_since) >= REPORTS_MISSED || self.knows_workers(now, state)
    }

    /// The last report of a worker; none if the worker is silent.
    pub(super) fn living(&self, now: Time, worker: NodeId) -> Option<&LastReport> {
        self.reports.get(&worker).filter(|_| !self.is_worker_silent(now, worker))
    }

    /// True if a process that was last heard at `last` has been silent for the grace time.
    pub(super) fn is_silent(&self, now: Time, last: Option<Time>) -> bool {
        let last = last.unwrap_or_default().max(self.hears_since);
        now.since(last) >= GRACE
    }

    /// True if the process of a worker has ended, or if this master, as the leader or before, has
    /// not heard the worker for the grace time.
    pub(in crate::cluster::master) fn is_worker_silent(&self, now: Time, worker: NodeId) -> bool {
        self.gone.contains(&worker) || self.is_silent(now, Some(self.last_heard(worker)))
    }

    /// Copies new reports of workers into the state, and warns about lost workers.
    #[inline]
    pub(super) fn record_workers(&mut self, now: Time, state: &State, change: &mut StateChange) {
        let mut workers: Option<Removable<NodeId, Register<WorkerRecord>>> = None;
        let mut lost = Vec::new();
        for (worker, heard) in &self.reports {
            if self.is_worker_silent(now, *worker) {
                if !heard.lost {
                    lost.push(*worker);
                }
                continue;
            }
            if state.worker(*worker) == Some(&heard.record) {
                continue;
            }
            let workers = workers.get_or_insert_with(|| state.workers.clone());
            let record = Register::new(change.stamp, heard.record.clone());
            let delta = match workers.change(worker, record.clone()) {
                Some(delta) => delta,
                None => workers.insert(change.stamp.term, *worker, record),
            };
            change.delta.workers.join(&delta);
        }
        for worker in lost {
            let heard = self.reports.get_mut(&worker).expect("lost workers are in `reports`");
            heard.lost = true;
            let (level, what) = if state.drains.contains(&worker) && heard.running().count() == 0 {
                (Level::Info, "has stopped after it was drained".into())
            } else if self.gone.contains(&worker) {
                let why = "its host refuses connections, so its process has ended";
                (Level::Warning, format!("is lost: {why}"))
            } else {
                (Level::Warning, format!("is lost: it has not reported for {} s", GRACE.as_secs()))
            };
            change.notice(level, format!("{worker} {what}"));
        }
        self.forget_workers(now, state, change);
        forget_drains(state, change);
    }

    /// True if a worker was drained and has stopped, and another one runs at its address: a pod
    /// that keeps no data comes back as another node.
    fn is_replaced(&self, now: Time, worker: NodeId, state: &State) -> bool {
        let address = state.worker(worker).map(|it| &it.address);
        let is_there = |node: &NodeId| {
            self.living(now, *node).is_some_and(|it| Some(&it.record.address) == address)
        };
        state.drains.contains(&worker)
            && self.is_worker_silent(now, worker)
            && self.reports.keys().any(is_there)
    }

    /// Forgets workers without processes that have been silent for long, or were replaced.
    fn forget_workers(&mut self, now: Time, state: &State, change: &mut StateChange) {
        for worker in state.workers.keys() {
            let last = self.reports.get(worker).map_or(Time::ZERO, |heard| heard.at);
            let is_recent = now.since(last.max(self.listening_since)) < WORKER_FORGOTTEN_AFTER;
            if is_recent && !self.is_replaced(now, *worker, state) {
                continue;
            }
            let busy = state.running().any(|(id, app)| {
                let mut places = app.processes(id).filter_map(|(_, it)| it.place);
                places.any(|place| place.worker == *worker)
            });
            if !busy {
                self.forget_worker(*worker, state, change);
            }
        }
    }

    /// Removes a worker from the state. What the leader has heard of it goes too, so only a new
    /// report brings the worker back.
    #[inline]
    pub(super) fn forget_worker(
        &mut self,
        worker: NodeId,
        state: &State,
        change: &mut StateChange,
    ) {
        if let Some(delta) = state.workers.removal(&worker) {
            change.delta.workers.join(&delta);
        }
        self.reports.remove(&worker);
        self.gone.remove(&worker);
    }

    /// True if the worker has not been restarted since the place was assigned.
    pub(super) fn is_current(&self, place: WorkerIncarnation) -> bool {
        let heard = self.reports.get(&place.worker);
        heard.is_some_and(|heard| heard.record.incarnation == place.incarnation)
    }

    /// True if this leader has heard every worker, or knows that it is lost.
    pub(super) fn knows_workers(&self, now: Time, state: &State) -> bool {
        let is_judged = |worker: &NodeId| {
            self.reports.contains_key(worker) || self.is_worker_silent(now, *worker)
        };
        state.workers.keys().all(is_judged)
    }

    /// True if the worker has reported that the process listens.
    pub(super) fn listens(&self, process: ProcessId, place: WorkerIncarnation) -> bool {
        matches!(self.seen(process, place), Some(ProcessState::Running { .. }))
    }

    /// True if this leader has given the process its assignment.
    pub(super) fn has_assigned(&self, process: ProcessId) -> bool {
        self.assigned.contains_key(&process)
    }

    /// Since when a process has its assignment. This is never before the leader could listen,
    /// because it may have missed earlier events.
    pub(super) fn since(&self, process: ProcessId) -> Time {
        self.assigned.get(&process).copied().unwrap_or_default().max(self.listening_since)
    }

    /// Records when the assignments in `delta` were made, and forgets those that `state` lacks.
    #[inline]
    pub(super) fn date_assignments(&mut self, now: Time, delta: &State, state: &State) {
        for (id, app) in delta.apps() {
            for (process, _) in app.processes(id) {
                self.assigned.insert(process, now);
            }
        }
        self.assigned.retain(|process, _| {
            let app = state.app(process.app).filter(|app| app.outcome.is_none());
            app.is_some_and(|app| app.processes(process.app).any(|(it, _)| it == *process))
        });
    }
}

/// Forgets that a node is drained.
#[inline]
pub(super) fn forget_drain(node: NodeId, state: &State, change: &mut StateChange) {
    if let Some(delta) = state.drains.removal(&node) {
        change.delta.drains.join(&delta);
    }
}

/// Forgets some of the drained nodes without a worker, if there are too many.
fn forget_drains(state: &State, change: &mut StateChange) {
    if state.drains.len() <= DRAINS_REMEMBERED {
        return;
    }
    let removed = state.drains.keys().filter(|it| state.worker(**it).is_none());
    let surplus = state.drains.len() - DRAINS_REMEMBERED;
    for node in removed.take(surplus) {
        forget_drain(*node, state, change);
    }
}

/// The processes of a new report, each with the time since which it has its state, and whether
/// anything has changed since the last report.
fn compare(
    now: Time,
    before: &mut BTreeMap<ProcessId, SeenProcess>,
    reported: BTreeMap<ProcessId, ProcessState>,
) -> (BTreeMap<ProcessId, SeenProcess>, bool) {
    let mut changed = reported.len() != before.len();
    let seen = reported.into_iter().map(|(process, state)| match before.remove(&process) {
        Some(seen) if seen.state == state => (process, seen),
        _ => {
            changed = true;
            (process, SeenProcess { state, since: now })
        }
    });
    let seen = seen.collect_map();
    (seen, changed)
}
