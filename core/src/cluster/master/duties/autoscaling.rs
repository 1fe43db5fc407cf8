//! Gives apps with a range of executors as many as they want, as far as there is room.
//!
//! A further executor enters the state only together with its place. So it never waits, and takes
//! no room for which a process of another app waits, or one on a drained node.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use super::drain::remove;
use super::placement::request;
use super::versions::prepare::runs_on;
use super::versions::room::FreeRoom;
use super::{LeaderMemory, LeaderView, RecentFailures, StateChange};
use crate::cluster::master::state::{App, Assignment, State};
use crate::common::fault::{Fault, Faults};
use crate::id::{AppId, AppTerm, ExecutorId};
use crate::protocol::control::{
    AutoscaledApp, AutoscalingStatus, Decision, Demand, DesiredState, ProcessId, RemovalReason,
    Resources, Role,
};
use crate::scheduler::{Request, covers, difference};
use crate::time::Time;

/// The decisions of each app that a leader remembers: about those of a day.
const DECISIONS_KEPT: usize = 50;

/// The last decisions of an app.
#[derive(Clone, Debug, Default)]
pub(super) struct ScalingLog {
    last: (AppTerm, u64),
    /// Each with the time at which this leader has heard it.
    heard: VecDeque<(Time, Decision)>,
}

impl ScalingLog {
    /// Returns the sentence of a demand if it is new.
    pub(super) fn add<'a>(
        &mut self,
        now: Time,
        term: AppTerm,
        demand: &'a Demand,
    ) -> Option<&'a String> {
        let (number, decision) = demand.decision.as_ref().filter(|it| (term, it.0) > self.last)?;
        self.last = (term, *number);
        self.heard.push_back((now, decision.clone()));
        self.heard.drain(..self.heard.len().saturating_sub(DECISIONS_KEPT));
        Some(&decision.text)
    }
}

/// True unless the app is to end, or its next version prepares to take over.
pub(super) fn may_scale(id: AppId, state: &State) -> bool {
    state.app(id).is_some_and(|app| app.outcome.is_none() && app.wish.0 == DesiredState::Run)
        && !state.running().filter_map(|(_, it)| runs_on(it, state)).any(|(before, _)| before == id)
}

/// The executors of an app. One that moves to another node counts once: its replacement may wait
/// for room that only a step down will free.
pub(super) fn granted(app: &App) -> impl Iterator<Item = (ExecutorId, &Assignment)> {
    let is_gone = |old: ExecutorId| app.executors.is_gone(old.0.into());
    app.executors().filter(move |(_, it)| it.replaces.is_none_or(is_gone))
}

/// The executors that an app with a range wants now, and the rest of its demand.
pub(super) fn demand<'a>(
    view: &LeaderView<'a>,
    id: AppId,
    app: &App,
) -> Option<(usize, &'a Demand)> {
    let demand = view.apps.heard_master(id, app.term())?.demand.as_ref()?;
    let wanted = app.spec().range()?.clamp(demand.wanted) as usize;
    let most = if view.state.is_held(app) { granted(app).count() } else { wanted };
    may_scale(id, view.state).then_some((wanted.min(most), demand))
}

/// Ends an executor that its app no longer needs, or has to give back.
pub(super) fn release(id: AppId, executor: ExecutorId, change: &mut StateChange) {
    remove(id, executor, change);
    change
        .removed
        .push((ProcessId { app: id, role: Role::Executor(executor) }, RemovalReason::Released));
}

/// True if the leader knows all workers, and this change concerns no process so far.
pub(super) fn is_quiet(view: &LeaderView<'_>, change: &StateChange) -> bool {
    let is_changed = |(_, it): (_, &App)| *it != App { committed: it.committed, ..App::default() };
    !change.delta.apps().any(is_changed) && view.workers.has_heard_workers(view.now, view.state)
}

/// Adds and removes executors. It does nothing if this change already concerns a process, because
/// that may need the same room.
pub(super) fn resize<F: Faults>(
    view: &LeaderView<'_>,
    failures: &RecentFailures,
    change: &mut StateChange,
) {
    if !is_quiet(view, change) {
        return;
    }
    let demands = view.state.running().filter_map(|(id, app)| {
        let (wanted, demand) = demand(view, id, app)?;
        // An executor that replaces another one has no task yet, and would be taken for a spare.
        let moves = app.executors().any(|(_, it)| it.replaces.is_some() && it.place.is_some());
        let is_due = wanted != granted(app).count() && !moves;
        is_due.then_some((id, app, wanted, &demand.spare))
    });
    let mut growing = Vec::new();
    for (id, app, wanted, spare) in demands {
        let has = granted(app).count();
        if wanted < has {
            let unplaced = granted(app).filter(|(_, it)| it.place.is_none()).map(|it| it.0);
            let spare =
                spare.iter().rev().copied().filter(|it| !app.executors.is_gone(it.0.into()));
            let leaving = unplaced.chain(spare).take(has - wanted);
            leaving.for_each(|executor| release(id, executor, change));
            continue;
        }
        let avoid = failures.avoided(view.now, id);
        let one = request(view.inputs, id, app, Role::Executor(ExecutorId(1)));
        if F::has(Fault::StepCountsAsRestart) {
            change.count_replacement(id, app);
        }
        let next = app.executors.next();
        growing.push(GrowingApp { request: Request { count: 1, avoid, ..one }, has, wanted, next });
    }
    if !growing.is_empty() {
        grow(view, growing, unclaimed_room::<F>(view, change), change);
    }
}

/// An app that wants more executors than it has.
struct GrowingApp {
    /// What one of them requires.
    request: Request,
    has: usize,
    wanted: usize,
    /// The number of the next one.
    next: u64,
}

/// Gives out one executor at a time, by priority and then by max-min fairness.
fn grow(
    view: &LeaderView<'_>,
    mut growing: Vec<GrowingApp>,
    mut room: FreeRoom,
    change: &mut StateChange,
) {
    // Those that find no room are asked for again, so that lower priorities leave their nodes
    // alone.
    let mut requests = Vec::new();
    let turn = |it: &GrowingApp| (Reverse(it.request.priority), it.has, it.request.app);
    while let Some(at) = (0..growing.len()).min_by_key(|at| turn(&growing[*at])) {
        let app = &mut growing[at];
        requests.push(app.request.clone());
        let answer = room.place(&requests, view.scheduler).pop();
        if let Some(worker) = answer.and_then(|it| it.placed.first().copied()) {
            requests.pop();
            let executor = ExecutorId(u32::try_from(app.next).unwrap_or(u32::MAX));
            let place = Some(view.workers.place_on(worker));
            change.executor(
                app.request.app,
                executor,
                Assignment { place, ..Assignment::default() },
            );
            (app.has, app.next) = (app.has + 1, app.next + 1);
            if app.has < app.wanted {
                continue;
            }
        }
        growing.swap_remove(at);
    }
}

/// For each app with such processes, one that waits for a place or has to leave its node.
pub(super) fn awaiting_room<'a>(
    view: &'a LeaderView<'_>,
) -> impl Iterator<Item = (AppId, Request)> + 'a {
    let needs_place = |(_, it): &(ProcessId, &Assignment)| {
        it.place.is_none_or(|place| view.state.drains.contains(&place.worker))
    };
    view.state.running().filter_map(move |(id, app)| {
        let (process, _) = app.processes(id).find(needs_place)?;
        Some((id, request(view.inputs, id, app, process.role)))
    })
}

/// The room on the workers that none of these processes could ever use.
pub(super) fn unclaimed_room<F: Faults>(view: &LeaderView<'_>, change: &StateChange) -> FreeRoom {
    let mut room = FreeRoom::new(view, change, None);
    let awaiting = awaiting_room(view).filter(|_| !F::has(Fault::GrowIntoAwaitedRoom));
    awaiting.for_each(|(_, request)| room.keep_for(&request));
    room
}

/// The nodes of this size that the processes need, by first-fit decreasing. Those that are too
/// large for it do not count, because no number of nodes would help.
fn nodes_for(mut processes: Vec<(Resources, u32)>, size: Resources) -> u32 {
    processes.retain(|(each, _)| covers(size, *each));
    processes.sort_unstable();
    let mut nodes: Vec<Resources> = Vec::new();
    for (each, count) in processes.into_iter().rev() {
        let mut node = 0;
        for _ in 0..count {
            node += nodes[node..].iter().take_while(|free| !covers(**free, each)).count();
            nodes.resize(nodes.len().max(node + 1), size);
            nodes[node] = difference(nodes[node], each);
        }
    }
    nodes.len() as u32
}

impl<F: Faults> LeaderMemory<F> {
    pub(in crate::cluster::master) fn autoscaling_status(
        &self,
        now: Time,
        state: &State,
        voters: usize,
    ) -> AutoscalingStatus {
        let (mut apps, mut processes) = (BTreeMap::new(), Vec::new());
        for (id, app) in state.running() {
            let (spec, heard) = (app.spec(), self.apps.heard_master(id, app.term()));
            let wanted = heard.and_then(|it| it.demand.as_ref()).map(|it| it.wanted);
            let wanted = wanted.unwrap_or(app.executors.len() as u32);
            // A version that prepares will have the room of the one before.
            if runs_on(app, state).is_none() {
                processes.extend([(spec.executor, wanted), (spec.app_master, 1)]);
            }
            let aged = |(at, it): &(Time, Decision)| Decision {
                age: it.age + now.since(*at),
                ..it.clone()
            };
            let decisions = heard.iter().flat_map(|it| &it.decisions.heard).map(aged).collect();
            apps.extend(spec.range().map(|range| (id, AutoscaledApp { range, wanted, decisions })));
        }
        let living = state.workers.keys().filter_map(|node| self.workers.living(now, *node));
        let smallest = living.map(|it| it.record.capacity).filter(|it| it.slots > 0).min();
        // With a spare node, a step and a failover need not wait for a machine.
        let nodes_wanted = smallest.map(|size| (nodes_for(processes, size) + 1).max(voters as u32));
        AutoscalingStatus { nodes_wanted, apps }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_counted_for_slots_and_memory_and_whole_processes() {
        let of = |slots, memory| Resources { slots, memory };
        let nodes = |processes: &[(Resources, u32)]| nodes_for(processes.to_vec(), of(4, 50));
        assert_eq!(nodes(&[]), 0);
        assert_eq!(nodes(&[(of(0, 10), 1), (of(1, 10), 8)]), 2);
        assert_eq!(nodes(&[(of(1, 20), 8)]), 4);
        assert_eq!(nodes(&[(of(1, 1), 4), (of(3, 1), 4), (of(5, 1), 9)]), 4);
    }
}
