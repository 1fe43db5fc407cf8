//! Finds places for processes that have none.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::supervision::backoff;
use super::versions::prepare::{early, runs_on};
use super::{Change, Leader};
use crate::control::{ProcessId, Role};
use crate::fault::Faults;
use crate::id::{AppId, AppTerm, ExecutorId, NodeId};
use crate::master::state::{App, AppMasterRecord, Assignment, Place, State};
use crate::scheduler::{Answer, Request, Scheduler};
use crate::time::Time;

/// Why an app waits until the leader has tried to place its processes.
pub const UNPLACED: &str = "its processes are about to be placed";

/// Processes of an app that are placed together, because they have the same requirements.
struct Wanted {
    /// Empty if the room is only to stay free.
    processes: Vec<ProcessId>,
    request: Request,
    /// The node of the last failure. It is the last choice, even if others have failed as well.
    last: Option<NodeId>,
}

impl<F: Faults> Leader<F> {
    /// Places all processes that have no place. Executors wait until their app master has one,
    /// except those of a new version that start before it.
    pub(super) fn place(
        &mut self,
        now: Time,
        state: &State,
        scheduler: &Scheduler,
        change: &mut Change,
    ) {
        let mut waiting = BTreeMap::new();
        let mut wanted = Vec::new();
        for (id, app) in state.running().filter(|(id, _)| !change.ends(*id)) {
            self.collect(now, id, app, state, &mut wanted, &mut waiting);
        }
        if !wanted.is_empty() && self.has_heard_workers(now, state) {
            let mut room = self.room(now, state, change, None);
            for Wanted { request, last, .. } in &mut wanted {
                if !room.has_other(request) {
                    request.avoid = last.iter().copied().collect();
                }
            }
            let requests: Vec<_> = wanted.iter().map(|it| it.request.clone()).collect();
            let answers = room.place(&requests, scheduler);
            for (wanted, answer) in wanted.iter().zip(answers) {
                self.assign(state, wanted, answer, change, &mut waiting);
            }
        }
        self.waiting = waiting;
    }

    /// Adds the processes of an app that need a place now to `wanted`. If some have to wait after
    /// failures, adds the reason to `waiting`.
    fn collect(
        &self,
        now: Time,
        id: AppId,
        app: &App,
        state: &State,
        wanted: &mut Vec<Wanted>,
        waiting: &mut BTreeMap<AppId, String>,
    ) {
        let has_none = |(_, it): &(ProcessId, &Assignment)| it.place.is_none();
        let unplaced: Vec<_> = match (&app.master, runs_on(app, state)) {
            (Some(master), _) => {
                // The app master is the first one, and the others wait until it has a place.
                let many = if master.get().assignment.place.is_some() { usize::MAX } else { 1 };
                app.processes(id).filter(has_none).take(many).collect()
            }
            (None, Some((_, before))) => {
                // The app master starts later, and its room stays free.
                let request = self.request(id, app, Role::AppMaster(AppTerm(1)));
                wanted.push(Wanted { processes: Vec::new(), request, last: None });
                early(id, app, before).filter(has_none).collect()
            }
            (None, None) => return,
        };
        let mut groups: BTreeMap<Option<NodeId>, Vec<ProcessId>> = BTreeMap::new();
        for (process, assignment) in unplaced {
            let due = self.since(process) + backoff(assignment);
            if assignment.failures > 1 && now < due {
                let text = format!(
                    "{process} waits before it is started again: {} failures in a row, the last \
                     time: {}",
                    assignment.failures, assignment.reason
                );
                waiting.insert(id, text);
            } else {
                groups.entry(assignment.avoid).or_default().push(process);
            }
        }
        for (last, processes) in groups {
            let mut avoid = self.avoided(now, id);
            avoid.extend(last);
            let request = Request {
                count: u32::try_from(processes.len()).unwrap_or(u32::MAX),
                avoid,
                ..self.request(id, app, processes[0].role)
            };
            wanted.push(Wanted { processes, request, last });
        }
    }

    /// What one process of the app requires of its worker.
    pub(super) fn request(&self, id: AppId, app: &App, role: Role) -> Request {
        let spec = app.spec();
        Request {
            app: id,
            count: 1,
            resources: app.resources(role),
            labels: spec.labels.clone(),
            binary: spec.binary.clone(),
            strategy: spec.strategy.clone(),
            priority: spec.priority,
            avoid: BTreeSet::new(),
            input: self.inputs.of(spec, role),
        }
    }

    /// What all processes of the app require: its app master, and its executors.
    pub(super) fn needs(&self, id: AppId, app: &App) -> [Request; 2] {
        let one = |role| self.request(id, app, role);
        let executor = one(Role::Executor(ExecutorId(1)));
        let executors = Request { count: app.spec().executors, ..executor };
        [one(Role::AppMaster(AppTerm(1))), executors]
    }

    fn assign(
        &self,
        state: &State,
        wanted: &Wanted,
        answer: Answer,
        change: &mut Change,
        waiting: &mut BTreeMap<AppId, String>,
    ) {
        let id = wanted.request.app;
        let Some(first) = wanted.processes.first() else { return };
        for (process, worker) in wanted.processes.iter().zip(&answer.placed) {
            let incarnation = self.workers[worker].record.incarnation;
            let place = Some(Place { worker: *worker, incarnation });
            let app = state.app(id).expect("the state contains all apps that are placed");
            let before = app.processes(id).find(|(it, _)| it == process);
            let (_, before) = before.expect("the state contains all processes that are placed");
            let assignment = Assignment { place, ..before.clone() };
            match process.role {
                Role::AppMaster(term) => {
                    let master = app.master.as_ref().expect("the app has this app master").get();
                    let first = master.first;
                    change.master(id, AppMasterRecord { term, first, assignment });
                }
                Role::Executor(executor) => change.executor(id, executor, assignment),
            }
        }
        let Some(why) = answer.waiting else { return };
        let text = match first.role {
            Role::AppMaster(_) => format!("the app master {why}"),
            Role::Executor(_) => {
                let left = wanted.processes.len() - answer.placed.len();
                let executors = if left == 1 { "executor waits" } else { "executors wait" };
                format!("{left} {executors} for a place; each {why}")
            }
        };
        waiting.insert(id, text);
    }
}
