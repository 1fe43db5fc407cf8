//! Replaces processes that are lost or have failed, and ends apps whose processes keep failing.
//!
//! A process that exits by itself, or does not start, has *failed*. Its replacement waits, longer
//! after each failure, and runs on another worker if possible. After too many failures in a row the
//! app fails. Only progress resets the count: committed epochs with new records, see
//! [`ProgressMark`]. A process that ends at the same record each time makes none, however long it
//! runs before that.
//!
//! A process whose worker is gone, or that the app master has given up although it still runs, is
//! *lost*. This does not count as a failure. And if a node is not ready to run any process, its
//! failures lead to waits, but never end the app.
//!
//! While something is away that an app needs, such as a server of its input, an app waits for as
//! long as this lasts if its program has worked before. Otherwise its arguments may be wrong. Then
//! the app fails, and its author hears the reason.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};

use super::drain::{relieve, remove};
use super::health::eviction;
use super::versions::update::most_failures;
use super::{AppReports, LeaderView, StateChange, WorkerReports};
use crate::cluster::crdt::Register;
use crate::cluster::master::state::{App, AppMasterRecord, Assignment, State};
use crate::common::backoff::Backoff;
use crate::common::fault::{Fault, Faults, Rare};
use crate::common::limits::{GRACE, RESTARTS_MAX};
use crate::common::progress::ProgressMark;
use crate::id::{AppId, AppTerm, Epoch, ExecutorId, NodeId};
use crate::protocol::control::{
    AppOutcome, DesiredState, ProcessId, ProcessState, Reason, ReasonKind, Role,
};
use crate::request::Level;
use crate::time::{Duration, Time, seconds};

/// An app master that has reported, and has run for this long before it failed, is always replaced.
/// It runs no operators of the job, and may have waited for a checkpoint store that works again
/// later.
pub(crate) const HEALTHY_AFTER: Duration = Duration::from_secs(5);
/// An app master looks at the input before it reports. If the program of the app has worked before,
/// one that fails after this long has waited for a server of the input, which may be back later.
pub(crate) const INPUT_WAIT: Duration = Duration::from_secs(20);
/// More failures of such app masters, and of nodes that are not ready, do not count. This many lead
/// to the longest wait, and leave half of the budget to an app whose store works again.
const LONG_LIVED_FAILURES_MAX: u32 = RESTARTS_MAX / 2;
/// If executors of an app fail within this time, this counts once: a node that runs out of memory
/// ends many processes.
pub(crate) const FAILURES_TOGETHER: Duration = Duration::from_secs(1);
/// An app master notices the end of an executor by its links, often before the worker has reported
/// how the process ended. For this long the leader waits for the worker's report.
pub(crate) const EXIT_REPORT_WAIT: Duration = Duration::from_millis(300);
/// Wait after the second failure in a row. It doubles up to [`RESTART_BACKOFF_MAX`]. After the
/// first failure there is no wait.
pub(crate) const RESTART_BACKOFF_MIN: Duration = Duration::from_millis(100);
/// Longest wait before a process is started again.
pub(crate) const RESTART_BACKOFF_MAX: Duration = Duration::from_secs(5);
/// The same in a long outage. An app master that is refused at once would otherwise fill the disk
/// with its logs, and an app should still continue soon after the outage.
pub(crate) const OUTAGE_BACKOFF: Duration = Duration::from_secs(30);
/// If a node has been unable to run a process, others are preferred for this time. An operator
/// hardly makes room on a disk sooner.
pub(crate) const UNREADY_FOR: Duration = Duration::from_secs(600);
/// A process that does not listen this long after it was ordered has failed. The time is long,
/// because the worker may have to fetch the binary first.
pub(crate) const START_PATIENCE: Duration = Duration::from_secs(60);
/// Most nodes of which the state says that they have the binary of an app. It never forgets one,
/// and masters write the state of a running app about once a second. Later nodes have the binary
/// for the leader as long as they run the app.
pub(super) const BINARY_NODES_MAX: usize = 100;

/// How a process is doing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ProcessFate {
    /// It runs, starts, or waits for a place.
    Fine,
    /// Its worker is gone, or its app master has given it up; with the reason.
    Lost(String),
    /// It has exited, did not start in time, or does not report; with the reason.
    Failed(Reason),
}

/// The last failure of an app's processes.
#[derive(Clone, Debug)]
struct LastFailure {
    /// None if an earlier leader has counted it.
    at: Option<Time>,
    /// The last committed epoch at that time.
    committed: Epoch,
    /// Records that the app had committed before the first failure in a row; none if its app master
    /// has not said it.
    records: Option<u64>,
    /// The nodes of all failures in a row.
    nodes: BTreeSet<NodeId>,
}

/// How many failures the processes of an app may have.
#[derive(Clone, Copy, Debug)]
struct RestartBudget {
    /// True if the app has made progress since the last failure, so that the next one is the first
    /// in a row.
    progresses: bool,
    /// Most failures in a row.
    most: u32,
}

fn is_outage(reason: &Reason) -> bool {
    reason.kind == ReasonKind::Outage
}

/// How long a process waits for a place after the failures of its predecessors.
pub(super) fn backoff(assignment: &Assignment) -> Duration {
    match assignment.failures {
        0 | 1 => Duration::ZERO,
        LONG_LIVED_FAILURES_MAX.. if is_outage(&assignment.reason) => OUTAGE_BACKOFF,
        failures => Backoff::new(RESTART_BACKOFF_MIN, RESTART_BACKOFF_MAX).pause(failures - 2),
    }
}

/// The recent failures of processes.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentFailures {
    /// The last failure of each app, until it makes progress.
    failing: BTreeMap<AppId, LastFailure>,
    /// When each worker last was unable to run any process.
    unready: BTreeMap<NodeId, Time>,
}

impl RecentFailures {
    pub(super) fn supervise<F: Faults>(&mut self, view: &LeaderView<'_>, change: &mut StateChange) {
        for (id, app) in view.state.running() {
            // The end of an app can wait for the reports of workers. Its processes exit meanwhile.
            let heard = view.apps.heard_master(id, app.term());
            let has_ended = heard.is_some_and(|heard| heard.outcome.is_some());
            if has_ended || change.ends(id) || end_unproven(view, id, app, change) {
                continue;
            }
            note_binaries(view.workers, id, app, change);
            let progresses = self.has_progressed(view, id, app);
            let most = most_failures(view, id, app, change);
            let budget = RestartBudget { progresses, most };
            let master = supervise_master(view, id, app, budget, change);
            let executors = self.supervise_executors::<F>(view, id, app, budget, change);
            if master || executors {
                self.note_failure(view, id, app, progresses, change);
            } else if progresses {
                self.failing.remove(&id);
            }
        }
    }

    /// True if an app waits for the end of an outage. All of its processes may run meanwhile: an
    /// app master tries for some seconds to read its commit log before it fails.
    pub(super) fn is_in_outage(&self, apps: &AppReports, id: AppId, app: &App) -> bool {
        let has_failed = app.master.as_ref().is_some_and(|master| {
            let Assignment { failures, reason, .. } = &master.get().assignment;
            *failures > 0 && is_outage(reason)
        });
        let last = self.failing.get(&id);
        has_failed && last.is_none_or(|last| apps.heard_committed(id) <= last.committed)
            || outage_of_tasks(apps, id, app).is_some()
    }

    /// A process of the app has failed. If the app had made progress, a new row of failures begins.
    fn note_failure(
        &mut self,
        view: &LeaderView<'_>,
        id: AppId,
        app: &App,
        progresses: bool,
        change: &StateChange,
    ) {
        let committed = view.apps.heard_committed(id).max(app.committed.0);
        let (records, mut nodes) = match self.failing.remove(&id).filter(|_| !progresses) {
            Some(last) => (last.records, last.nodes),
            None => (view.apps.heard_records(id), BTreeSet::new()),
        };
        let changed = change.delta.app(id).into_iter().flat_map(|app| app.processes(id));
        for (_, assignment) in changed {
            let Some(node) = assignment.avoid else { continue };
            nodes.insert(node);
            if assignment.reason.kind == ReasonKind::NodeNotReady {
                self.unready.insert(node, view.now);
            }
        }
        self.failing.insert(id, LastFailure { at: Some(view.now), committed, records, nodes });
    }

    /// The nodes that should get no process of an app if others have room: those on which its
    /// processes have failed without progress in between, and those that have lately been unable to
    /// run any process.
    pub(super) fn avoided(&self, now: Time, id: AppId) -> BTreeSet<NodeId> {
        let failed = self.failing.get(&id).into_iter().flat_map(|last| last.nodes.iter());
        let unready = self.unready.iter().filter(|(_, at)| now.since(**at) < UNREADY_FOR);
        failed.chain(unready.map(|(node, _)| node)).copied().collect()
    }

    /// Whether the app has made progress since the last failure of its processes.
    fn has_progressed(&mut self, view: &LeaderView<'_>, id: AppId, app: &App) -> bool {
        let committed = view.apps.heard_committed(id).max(app.committed.0);
        let records = view.apps.heard_records(id);
        if let Some(last) = self.failing.get_mut(&id) {
            last.records = last.records.or(records);
            // App masters do not report which output is visible.
            let reached = |at, committed, records| ProgressMark {
                at,
                committed,
                visible: committed,
                records,
            };
            let at = last.at.unwrap_or(view.workers.listening_since());
            let before = reached(at, last.committed, last.records);
            return reached(view.now, committed, records).is_progress_since(before);
        }
        // An earlier leader has counted the failures. What commits after this counts.
        if committed > Epoch(0) && app.processes(id).any(|(_, it)| it.failures > 0) {
            let nodes = app.processes(id).filter_map(|(_, it)| it.avoid).collect();
            self.failing.insert(id, LastFailure { at: None, committed, records, nodes });
        }
        false
    }

    /// Returns true if an executor has failed.
    fn supervise_executors<F: Faults>(
        &self,
        view: &LeaderView<'_>,
        id: AppId,
        app: &App,
        budget: RestartBudget,
        change: &mut StateChange,
    ) -> bool {
        let given_up = view.apps.heard_master(id, app.term()).map(|heard| &heard.lost);
        let mut fresh = app.executors.next();
        let mut has_failed = false;
        let others = [Duration::ZERO, seconds(2)];
        // Most apps have no executor that replaces another one, so there is nothing to compare.
        let moves = app.executors().any(|(_, it)| it.replaces.is_some());
        // The executors of an app exit when it has ended. A new leader may hear that before the app
        // master reports the end.
        let may_have_ended = app.master.is_some()
            && given_up.is_none()
            && view.now.since(view.workers.listening_since()) < GRACE;
        for (executor, assignment) in app.executors() {
            let process = ProcessId { app: id, role: Role::Executor(executor) };
            let mut fate = fate(view, process, assignment);
            let since = given_up.and_then(|lost| lost.get(&executor));
            if let (ProcessFate::Fine, Some(since)) = (&fate, since)
                && view.now.since(*since)
                    >= F::choose(Rare::ExitReportWait, EXIT_REPORT_WAIT, &others)
            {
                fate = ProcessFate::Lost("its app master has given it up".to_string());
            }
            if may_have_ended && matches!(fate, ProcessFate::Failed(_)) {
                continue;
            }
            if moves && relieve(view.workers, id, app, executor, assignment, &fate, change) {
                continue;
            }
            let fails = matches!(fate, ProcessFate::Failed(_));
            has_failed |= fails;
            let failures = match fails {
                true => self.failures_with(view.now, id, app, assignment, budget.progresses),
                false => 0,
            };
            let Some(assignment) = next(process, app, assignment, fate, failures, budget, change)
            else {
                continue;
            };
            let mut successor = executor;
            if assignment.place.is_none() && !F::has(Fault::ReuseExecutorIds) {
                change.count_replacement(id, app);
                successor = ExecutorId(u32::try_from(fresh).unwrap_or(u32::MAX));
                fresh += 1;
                remove(id, executor, change);
            }
            change.executor(id, successor, assignment);
        }
        has_failed
    }

    /// The failures in a row, if an executor with this assignment fails now. All executors of an
    /// app count together, because a record that ends one of them goes to another one next.
    fn failures_with(
        &self,
        now: Time,
        id: AppId,
        app: &App,
        assignment: &Assignment,
        progresses: bool,
    ) -> u32 {
        if progresses {
            return 1;
        }
        let most = app.executors().map(|(_, it)| it.failures).max().unwrap_or_default();
        let last = self.failing.get(&id).and_then(|last| last.at);
        if last.is_some_and(|at| now.since(at) < FAILURES_TOGETHER) {
            most.max(assignment.failures.saturating_add(1))
        } else {
            most.saturating_add(1)
        }
    }

    /// Forgets the apps that have ended, and the workers that the state has forgotten.
    pub(super) fn retain(&mut self, running: &BTreeSet<AppId>, state: &State) {
        self.failing.retain(|app, _| running.contains(app));
        self.unready.retain(|worker, _| state.worker(*worker).is_some());
    }
}

/// Ends an app whose tasks have failed in each try for some minutes, if its program has never
/// worked. If it has replaced another version, that one runs again. True if the app ends.
fn end_unproven(view: &LeaderView<'_>, id: AppId, app: &App, change: &mut StateChange) -> bool {
    let trouble = outage_of_tasks(view.apps, id, app);
    let Some(reason) = trouble.filter(|_| !view.versions.is_proven(id, app, change)) else {
        return false;
    };
    end_as_failed(id, app, reason.clone(), change);
    true
}

/// Why the tasks of an app have failed in each try for some minutes; none if they have not.
fn outage_of_tasks<'a>(apps: &'a AppReports, id: AppId, app: &App) -> Option<&'a String> {
    let heard = apps.heard_master(id, app.term())?;
    heard.is_in_outage.then_some(&heard.trouble)
}

/// Records which nodes have the app's binary: the first on which its processes listen.
fn note_binaries(workers: &WorkerReports, id: AppId, app: &App, change: &mut StateChange) {
    let mut fetched = crate::cluster::crdt::Map::default();
    for (process, assignment) in app.processes(id) {
        if app.fetched.len() + fetched.len() >= BINARY_NODES_MAX {
            break;
        }
        let Some(place) = assignment.place else { continue };
        if workers.listens(process, place) && !app.fetched.contains(&place.worker) {
            fetched.put(place.worker, &());
        }
    }
    if !fetched.is_empty() {
        change.app(id, &App { fetched, ..App::default() });
    }
}

fn fate(view: &LeaderView<'_>, process: ProcessId, assignment: &Assignment) -> ProcessFate {
    let Some(place) = assignment.place else { return ProcessFate::Fine };
    let worker = place.worker;
    let heard = view.workers.reports().get(&worker);
    if view.workers.is_worker_silent(view.now, worker) {
        return ProcessFate::Lost(format!("{worker} is lost"));
    }
    // The worker has not reported to this leader yet, but its grace time is not over.
    let Some(heard) = heard else { return ProcessFate::Fine };
    if heard.record.incarnation != place.incarnation {
        return ProcessFate::Lost(format!("{worker} was restarted"));
    }
    if let Some(why) = eviction(view, process, worker) {
        return ProcessFate::Lost(why);
    }
    let seen = heard.processes.get(&process);
    match seen.map(|seen| &seen.state) {
        Some(ProcessState::Exited { reason }) => ProcessFate::Failed(reason.clone()),
        Some(ProcessState::Running { .. }) => ProcessFate::Fine,
        Some(ProcessState::Starting) | None => {
            if view.now.since(view.workers.since(process)) < START_PATIENCE {
                return ProcessFate::Fine;
            }
            let seconds = START_PATIENCE.as_secs();
            ProcessFate::Failed(format!("it did not start to listen within {seconds} s").into())
        }
    }
}

/// How an app master is doing. If it runs, it also has to report to the masters.
fn fate_of_master(
    view: &LeaderView<'_>,
    id: AppId,
    term: AppTerm,
    assignment: &Assignment,
) -> ProcessFate {
    let process = ProcessId { app: id, role: Role::AppMaster(term) };
    let fate = fate(view, process, assignment);
    let (ProcessFate::Fine, Some(place)) = (&fate, assignment.place) else {
        return fate;
    };
    let heard = view.workers.reports().get(&place.worker);
    let seen = heard.and_then(|heard| heard.processes.get(&process));
    let Some(seen) = seen.filter(|it| matches!(it.state, ProcessState::Running { .. })) else {
        return fate;
    };
    let last = view.apps.heard_master(id, term).map_or(seen.since, |heard| heard.at);
    if view.workers.is_silent(view.now, Some(last.max(seen.since))) {
        return ProcessFate::Failed(
            format!("it has not reported for {} s", GRACE.as_secs()).into(),
        );
    }
    fate
}

/// Returns true if the app master has failed.
fn supervise_master(
    view: &LeaderView<'_>,
    id: AppId,
    app: &App,
    budget: RestartBudget,
    change: &mut StateChange,
) -> bool {
    let Some(master) = &app.master else { return false };
    let AppMasterRecord { term, first, assignment } = master.get();
    let fate = fate_of_master(view, id, *term, assignment);
    let process = ProcessId { app: id, role: Role::AppMaster(*term) };
    let mut failures = assignment.failures.saturating_add(1);
    if budget.progresses {
        failures = 1;
    }
    // One that does not get as far as a report may never do so.
    let has_reported = view.apps.heard_master(id, *term).is_some();
    let age = view.now.since(view.workers.since(process));
    let (has_failed, may_pass) = match &fate {
        ProcessFate::Failed(reason) => (true, is_outage(reason) || age >= INPUT_WAIT),
        ProcessFate::Fine | ProcessFate::Lost(_) => (false, false),
    };
    let waits =
        may_pass && (app.committed.0 > Epoch(0) || view.versions.is_proven(id, app, change));
    if waits || has_reported && age >= HEALTHY_AFTER {
        failures = failures.min(LONG_LIVED_FAILURES_MAX);
    }
    // An app that is to stop does not wait for the end of a long outage.
    let ends = app.wish.0 > DesiredState::Run
        && !budget.progresses
        && backoff(assignment) == OUTAGE_BACKOFF
        && matches!(&fate, ProcessFate::Failed(reason) if is_outage(reason));
    let budget = RestartBudget { most: if ends { 0 } else { budget.most }, ..budget };
    if let Some(assignment) = next(process, app, assignment, fate, failures, budget, change) {
        let term = if assignment.place.is_some() { *term } else { term.next() };
        change.master(id, AppMasterRecord { term, first: *first, assignment });
    }
    has_failed
}

/// The next assignment of a process. If it has no place, it is for a replacement. Returns none if
/// nothing changes, or if the app ends. `failures` is the count if the process has failed, and
/// `budget` says how many failures the app may have.
fn next(
    process: ProcessId,
    app: &App,
    assignment: &Assignment,
    fate: ProcessFate,
    failures: u32,
    budget: RestartBudget,
    change: &mut StateChange,
) -> Option<Assignment> {
    match fate {
        // The reason stays, for the user.
        ProcessFate::Fine => {
            (budget.progresses && assignment.failures > 0 && assignment.place.is_some())
                .then(|| Assignment { failures: 0, avoid: None, ..assignment.clone() })
        }
        ProcessFate::Lost(why) => {
            change.note_loss(process, why);
            Some(Assignment { place: None, avoid: None, ..assignment.clone() })
        }
        ProcessFate::Failed(reason) => {
            // The executor that this one is to replace still runs, so the app can continue.
            let is_spare = assignment.replaces.is_some();
            let failures = if is_spare || reason.kind == ReasonKind::NodeNotReady {
                failures.min(LONG_LIVED_FAILURES_MAX).min(budget.most)
            } else {
                failures
            };
            if failures > budget.most {
                give_up(process, app, failures, &reason.text, change);
                return None;
            }
            change.notice(Level::Warning, format!("{process} has failed: {reason}"));
            let avoid: Option<NodeId> = assignment.place.map(|place| place.worker);
            Some(Assignment { place: None, failures, reason, avoid, ..assignment.clone() })
        }
    }
}

/// Ends the app as failed, unless this change ends it already.
fn give_up(process: ProcessId, app: &App, failures: u32, reason: &str, change: &mut StateChange) {
    if change.ends(process.app) {
        return;
    }
    let what = match process.role {
        Role::AppMaster(_) => "its app master",
        Role::Executor(_) => "an executor",
    };
    let reason = format!(
        "{what} has failed {failures} times in a row without progress in between, the last \
         time: {reason}"
    );
    end_as_failed(process.app, app, reason, change);
}

fn end_as_failed(id: AppId, app: &App, reason: String, change: &mut StateChange) {
    let name = &app.spec().name;
    change.notice(Level::Error, format!("{id} `{name}` is given up: {reason}"));
    let outcome = Some(Register::new(change.stamp, AppOutcome::Failed { reason }));
    change.app(id, &App { outcome, ..App::default() });
}
