//! Finds places for processes that have none.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::supervision::backoff;
use super::versions::prepare::{early, runs_on};
use super::versions::room::FreeRoom;
use super::{InputLocality, LeaderView, RecentFailures, StateChange, WaitReasons};
use crate::cluster::master::state::{App, AppMasterRecord, Assignment};
use crate::id::{AppId, AppTerm, ExecutorId, NodeId};
use crate::protocol::control::{ProcessId, Role};
use crate::scheduler::{Answer, Request};

/// Why an app waits until the leader has tried to place its processes.
pub(crate) const UNPLACED: &str = "its processes are about to be placed";

/// Processes of an app that are placed together, because they have the same requirements.
struct PlacementGroup {
    /// Empty if the room is only to stay free.
    processes: Vec<ProcessId>,
    request: Request,
    /// The node of the last failure. It is the last choice, even if others have failed as well.
    last: Option<NodeId>,
}

/// Places all processes that have no place. Executors wait until their app master has one,
/// except those of a new version that start before it. Returns why apps wait.
#[inline]
pub(super) fn place(
    view: &LeaderView<'_>,
    failures: &RecentFailures,
    change: &mut StateChange,
) -> WaitReasons {
    let mut waiting = BTreeMap::new();
    let mut wanted = Vec::new();
    for (id, app) in view.state.running().filter(|(id, _)| !change.ends(*id)) {
        collect(view, failures, id, app, &mut wanted, &mut waiting);
    }
    if !wanted.is_empty() && view.workers.has_heard_workers(view.now, view.state) {
        let mut room = FreeRoom::new(view, change, None);
        for PlacementGroup { request, last, .. } in &mut wanted {
            if !room.has_other(request) {
                request.avoid = last.iter().copied().collect();
            }
        }
        let requests: Vec<_> = wanted.iter().map(|it| it.request.clone()).collect();
        let answers = room.place(&requests, view.scheduler);
        for (wanted, answer) in wanted.iter().zip(answers) {
            let why = assign(view, wanted, answer, change);
            waiting.extend(why.map(|why| (wanted.request.app, why)));
        }
    }
    waiting
}

/// Adds the processes of an app that need a place now to `wanted`. If some have to wait after
/// failures, adds the reason to `waiting`.
fn collect(
    view: &LeaderView<'_>,
    failures: &RecentFailures,
    id: AppId,
    app: &App,
    wanted: &mut Vec<PlacementGroup>,
    waiting: &mut WaitReasons,
) {
    let has_none = |(_, it): &(ProcessId, &Assignment)| it.place.is_none();
    let unplaced: Vec<_> = match (&app.master, runs_on(app, view.state)) {
        (Some(master), _) => {
            // The app master is the first one, and the others wait until it has a place.
            let many = if master.get().assignment.place.is_some() { usize::MAX } else { 1 };
            app.processes(id).filter(has_none).take(many).collect()
        }
        (None, Some((_, before))) => {
            // The app master starts later, and its room stays free.
            let request = request(view.inputs, id, app, Role::AppMaster(AppTerm(1)));
            wanted.push(PlacementGroup { processes: Vec::new(), request, last: None });
            early(id, app, before).filter(has_none).collect()
        }
        (None, None) => return,
    };
    let mut groups: BTreeMap<Option<NodeId>, Vec<ProcessId>> = BTreeMap::new();
    for (process, assignment) in unplaced {
        let due = view.workers.since(process) + backoff(assignment);
        if assignment.failures > 1 && view.now < due {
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
        let mut avoid = failures.avoided(view.now, id);
        avoid.extend(last);
        let request = Request {
            count: u32::try_from(processes.len()).unwrap_or(u32::MAX),
            avoid,
            ..request(view.inputs, id, app, processes[0].role)
        };
        wanted.push(PlacementGroup { processes, request, last });
    }
}

/// What one process of the app requires of its worker.
pub(super) fn request(inputs: &InputLocality, id: AppId, app: &App, role: Role) -> Request {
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
        input: inputs.of(spec, role),
    }
}

/// What all processes of the app require: its app master, and its executors.
pub(super) fn needs(inputs: &InputLocality, id: AppId, app: &App) -> [Request; 2] {
    let one = |role| request(inputs, id, app, role);
    let executor = one(Role::Executor(ExecutorId(1)));
    let executors = Request { count: app.spec().executors, ..executor };
    [one(Role::AppMaster(AppTerm(1))), executors]
}

/// Gives processes the places in the answer. Returns why some of them still wait.
fn assign(
    view: &LeaderView<'_>,
    wanted: &PlacementGroup,
    answer: Answer,
    change: &mut StateChange,
) -> Option<String> {
    let id = wanted.request.app;
    let first = wanted.processes.first()?;
    for (process, worker) in wanted.processes.iter().zip(&answer.placed) {
        let place = Some(view.workers.place_on(*worker));
        let app = view.state.app(id).expect("the state contains all apps that are placed");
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
    let why = answer.waiting?;
    Some(match first.role {
        Role::AppMaster(_) => format!("the app master {why}"),
        Role::Executor(_) => {
            let left = wanted.processes.len() - answer.placed.len();
            let executors = if left == 1 { "executor waits" } else { "executors wait" };
            format!("{left} {executors} for a place; each {why}")
        }
    })
}
