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

use super::supervision::Fate;
use super::versions::prepare::{early, runs_on};
use super::{Change, Leader};
use crate::control::{ProcessId, ProcessState, Role, Wish};
use crate::fault::Faults;
use crate::id::{AppId, ExecutorId, NodeId};
use crate::master::state::{App, AppMasterRecord, Assignment, Place, State};
use crate::request::Level;
use crate::scheduler::Scheduler;
use crate::time::Time;

impl<F: Faults> Leader<F> {
    /// Moves one process. It does nothing if this change already concerns an app, because that may
    /// need the same room.
    pub(super) fn drain(
        &mut self,
        now: Time,
        state: &State,
        scheduler: &Scheduler,
        change: &mut Change,
    ) {
        let is_drained = |worker: &NodeId| state.drains.contains(worker);
        if !state.workers.keys().any(is_drained) || !change.delta.apps.is_empty() {
            return;
        }
        // A process that finds no place leaves the room as it is, so one look serves all apps.
        let mut room = None;
        for (id, app) in state.running().filter(|(_, app)| app.wish.0 == Wish::Run) {
            let Some((process, node)) = self.next_to_leave(id, app, state) else { continue };
            let request = self.request(id, app, process.role);
            let room = room.get_or_insert_with(|| self.room(now, state, change, None));
            let mut answers = room.place(&[request], scheduler);
            let answer = answers.pop().unwrap_or_default();
            match (answer.placed.first(), answer.waiting) {
                (Some(to), _) => {
                    let incarnation = self.workers[to].record.incarnation;
                    let place = Place { worker: *to, incarnation };
                    change.notice(Level::Info, format!("{process} moves from {node} to {to}"));
                    return move_to(place, process, app, change);
                }
                (None, why) => {
                    let why = why.unwrap_or_default();
                    let text = format!("{process} cannot move away from {node} yet; it {why}");
                    self.waiting.insert(id, text);
                }
            }
        }
    }

    /// The process of an app that has to move next. Returns none until the app master reports and
    /// every placed process runs, so that only one process moves at a time. That also holds while a
    /// replacement has no place, because it has failed and waits. A version that prepares does not
    /// wait for that.
    fn next_to_leave(&self, id: AppId, app: &App, state: &State) -> Option<(ProcessId, NodeId)> {
        let leaves = |(process, assignment): (ProcessId, &Assignment)| {
            let node = assignment.place?.worker;
            state.drains.contains(&node).then_some((process, node))
        };
        if let Some((_, before)) = runs_on(app, state) {
            return early(id, app, before).find_map(leaves);
        }
        let runs = |(process, assignment): (ProcessId, &Assignment)| {
            if assignment.replaces.is_some() {
                return false;
            }
            let Some(place) = assignment.place else { return true };
            matches!(self.seen(process, place), Some(ProcessState::Running { .. }))
        };
        if self.heard_master(id, app.term()).is_none() || !app.processes(id).all(runs) {
            return None;
        }
        app.processes(id).find_map(leaves)
    }

    /// Handles an executor that replaces another one, or is being replaced. Returns true if
    /// supervision has nothing else to do for it.
    pub(super) fn relieve(
        &self,
        id: AppId,
        app: &App,
        executor: ExecutorId,
        assignment: &Assignment,
        fate: &Fate,
        change: &mut Change,
    ) -> bool {
        let process = ProcessId { app: id, role: Role::Executor(executor) };
        if let (Some(old), Some(place)) = (assignment.replaces, assignment.place) {
            let listens = matches!(self.seen(process, place), Some(ProcessState::Running { .. }));
            let is_well = *fate == Fate::Fine;
            if is_well && (listens || app.executors.get(old.0.into()).is_none()) {
                remove(id, old, change);
                let assignment = Assignment { replaces: None, ..assignment.clone() };
                change.executor(id, executor, assignment);
                return true;
            }
        }
        let mut others = app.executors();
        let relieved = others.any(|(_, other)| other.replaces == Some(executor));
        if relieved && matches!(fate, Fate::Lost(_) | Fate::Failed(_)) {
            remove(id, executor, change);
        }
        relieved
    }
}

pub(super) fn remove(id: AppId, executor: ExecutorId, change: &mut Change) {
    let mut gone = App::default();
    gone.executors.remove(executor.0.into());
    change.app(id, &gone);
}

fn move_to(place: Place, process: ProcessId, app: &App, change: &mut Change) {
    let assignment = Assignment { place: Some(place), ..Assignment::default() };
    match process.role {
        Role::AppMaster(term) => {
            let first = app.master.as_ref().map_or(term, |master| master.get().first);
            let record = AppMasterRecord { term: term.next(), first, assignment };
            change.master(process.app, record);
        }
        Role::Executor(executor) => {
            let fresh = u32::try_from(app.executors.next()).unwrap_or(u32::MAX);
            // Without an app master, the app has no tasks that would have to go on.
            let replaces = app.master.is_some().then_some(executor);
            if replaces.is_none() {
                remove(process.app, executor, change);
            }
            let assignment = Assignment { replaces, ..assignment };
            change.executor(process.app, ExecutorId(fresh), assignment);
        }
    }
}
