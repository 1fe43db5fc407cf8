//! Moves processes away from drained workers: one process of an app at a time, and only when
//! another worker has room.
//!
//! An executor is removed when its replacement listens. So its tasks roll back to the last
//! committed epoch only once, and continue immediately. An app master is replaced without such a
//! wait, because tasks continue without it.
//!
//! A version that prepares to take over has no tasks yet, so its executors leave without a wait.
//! If they stayed, its tasks would roll back for each of them as soon as it had begun.

use alloc::format;

use super::placement::request;
use super::supervision::ProcessFate;
use super::versions::prepare::{early, runs_on};
use super::versions::room::FreeRoom;
use super::{LeaderView, StateChange, WaitReasons, WorkerReports};
use crate::cluster::master::state::{App, AppMasterRecord, Assignment, WorkerIncarnation};
use crate::id::{AppId, ExecutorId, NodeId};
use crate::protocol::control::{DesiredState, ProcessId, RemovalReason, Role};

/// Moves one process. It does nothing if this change already concerns an app, because that may
/// need the same room.
#[inline]
pub(super) fn drain(view: &LeaderView<'_>, waiting: &mut WaitReasons, change: &mut StateChange) {
    let is_drained = |worker: &NodeId| view.state.drains.contains(worker);
    if !view.state.workers.keys().any(is_drained) || !change.delta.apps.is_empty() {
        return;
    }
    // A process that finds no place leaves the room as it is, so one look serves all apps.
    let mut room = None;
    for (id, app) in view.state.running().filter(|(_, app)| app.wish.0 == DesiredState::Run) {
        let Some((process, node)) = next_to_leave(view, id, app) else { continue };
        let request = request(view.inputs, id, app, process.role);
        let room = room.get_or_insert_with(|| FreeRoom::new(view, change, None));
        let mut answers = room.place(&[request], view.scheduler);
        let answer = answers.pop().unwrap_or_default();
        match (answer.placed.first(), answer.waiting) {
            (Some(to), _) => {
                let place = view.workers.place_on(*to);
                change.note_move(process, node, *to);
                return move_to(place, process, app, change);
            }
            (None, why) => {
                let why = why.unwrap_or_default();
                let text = format!("{process} cannot move away from {node} yet; it {why}");
                waiting.insert(id, text);
            }
        }
    }
}

/// The process of an app that has to move next. Returns none until the app master reports and
/// every placed process runs, so that only one process moves at a time. That also holds while a
/// replacement has no place, because it has failed and waits. A version that prepares does not
/// wait for that.
fn next_to_leave(view: &LeaderView<'_>, id: AppId, app: &App) -> Option<(ProcessId, NodeId)> {
    let leaves = |(process, assignment): (ProcessId, &Assignment)| {
        let node = assignment.place?.worker;
        view.state.drains.contains(&node).then_some((process, node))
    };
    if let Some((_, before)) = runs_on(app, view.state) {
        return early(id, app, before).find_map(leaves);
    }
    is_settled(view, id, app).then(|| app.processes(id).find_map(leaves))?
}

/// True if the app master of an app reports, and every placed process runs and replaces no other.
pub(super) fn is_settled(view: &LeaderView<'_>, id: AppId, app: &App) -> bool {
    let runs = |(process, assignment): (ProcessId, &Assignment)| {
        assignment.replaces.is_none()
            && assignment.place.is_none_or(|place| view.workers.listens(process, place))
    };
    view.apps.heard_master(id, app.term()).is_some() && app.processes(id).all(runs)
}

/// Handles an executor that replaces another one, or is being replaced. Returns true if
/// supervision has nothing else to do for it.
pub(super) fn relieve(
    workers: &WorkerReports,
    id: AppId,
    app: &App,
    executor: ExecutorId,
    assignment: &Assignment,
    fate: &ProcessFate,
    change: &mut StateChange,
) -> bool {
    let process = ProcessId { app: id, role: Role::Executor(executor) };
    if let (Some(old), Some(place)) = (assignment.replaces, assignment.place) {
        let listens = workers.listens(process, place);
        let is_well = *fate == ProcessFate::Fine;
        let old_runs = app.executors.get(old.0.into()).is_some();
        if is_well && (listens || !old_runs) {
            let moved = ProcessId { app: id, role: Role::Executor(old) };
            change.removed.extend(old_runs.then_some((moved, RemovalReason::Moved(place.worker))));
            remove(id, old, change);
            let assignment = Assignment { replaces: None, ..assignment.clone() };
            change.executor(id, executor, assignment);
            return true;
        }
    }
    let mut others = app.executors();
    let relieved = others.any(|(_, other)| other.replaces == Some(executor));
    if relieved && matches!(fate, ProcessFate::Lost(_) | ProcessFate::Failed(_)) {
        remove(id, executor, change);
    }
    relieved
}

pub(super) fn remove(id: AppId, executor: ExecutorId, change: &mut StateChange) {
    let mut gone = App::default();
    gone.executors.remove(executor.0.into());
    change.app(id, &gone);
}

pub(super) fn move_to(
    place: WorkerIncarnation,
    process: ProcessId,
    app: &App,
    change: &mut StateChange,
) {
    let assignment = Assignment { place: Some(place), ..Assignment::default() };
    let moved = (process, RemovalReason::Moved(place.worker));
    match process.role {
        Role::AppMaster(term) => {
            let first = app.master.as_ref().map_or(term, |master| master.get().first);
            let record = AppMasterRecord { term: term.next(), first, assignment };
            change.master(process.app, record);
            change.removed.push(moved);
        }
        Role::Executor(executor) => {
            change.count_replacement(process.app, app);
            let fresh = u32::try_from(app.executors.next()).unwrap_or(u32::MAX);
            // Without an app master, the app has no tasks that would have to continue.
            let replaces = app.master.is_some().then_some(executor);
            if replaces.is_none() {
                remove(process.app, executor, change);
                change.removed.push(moved);
            }
            let assignment = Assignment { replaces, ..assignment };
            change.executor(process.app, ExecutorId(fresh), assignment);
        }
    }
}
