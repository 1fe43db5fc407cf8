//! The room on the workers, and what of it is reserved for apps that are replaced.
//!
//! While one version of an app takes over from another, the version that starts next may need more
//! room than the processes that run. It is the new version, or the one to which the masters return
//! if the new one fails. The leader reserves this room, so that other apps do not get it in the
//! meantime.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::{mem, slice};

use super::handover::{is_renamed, takes_over};
use crate::cluster::master::duties::placement::{needs, request};
use crate::cluster::master::duties::requests::known;
use crate::cluster::master::duties::supervision::BINARY_NODES_MAX;
use crate::cluster::master::duties::{LeaderView, StateChange, WorkerReports};
use crate::cluster::master::state::{App, State};
use crate::common::collect::CollectMap;
use crate::id::{AppId, NodeId};
use crate::protocol::control::{DesiredState, ProcessId, Resources};
use crate::scheduler::{Answer, Candidate, Request, Scheduler, covers, difference, sum};
use crate::time::Time;

/// The room on the workers, for the decisions of one change.
pub(in crate::cluster::master::duties) struct FreeRoom {
    /// In the order of their nodes. What is reserved counts as used.
    workers: Vec<Candidate>,
    takeovers: Vec<VersionTakeover>,
    /// The workers that count as drained because they fail their checks, and why they do.
    blocklisted: BTreeMap<NodeId, String>,
}

/// An app of which one version takes over from another.
#[derive(Default)]
struct VersionTakeover {
    /// The versions that run, or wait for the end of another one.
    versions: BTreeSet<AppId>,
    /// What the processes of each version need that may start next.
    next: Vec<[Request; 2]>,
    /// What the processes of all versions take on each worker.
    taken: BTreeMap<NodeId, Resources>,
    /// What is reserved on each worker, in addition to what is taken.
    reserved: BTreeMap<NodeId, Resources>,
}

/// The apps of which one version takes over from another, by the state folder that all versions
/// of an app use.
fn takeovers<'a>(
    view: &LeaderView<'a>,
    change: &'a StateChange,
) -> BTreeMap<&'a str, VersionTakeover> {
    let mut takeovers: BTreeMap<&str, VersionTakeover> = BTreeMap::new();
    for (id, app) in known(view.state, change).filter(|(_, app)| app.outcome.is_none()) {
        let takeover = takeovers.entry(&app.spec().state).or_default();
        takeover.versions.insert(id);
        if is_heir(view, id, app, change) {
            takeover.next.push(needs(view.inputs, id, app));
        }
        // If its user ends the app, the masters do not return to another version.
        let runs_on = app.wish.0 == DesiredState::Run;
        let fallback = view.versions.fallback(id, app, change).filter(|_| runs_on);
        if let Some((id, app)) = fallback.and_then(|id| Some((id, view.state.app(id)?))) {
            takeover.next.push(needs(view.inputs, id, app));
        }
    }
    takeovers.retain(|_, it| !it.next.is_empty());
    takeovers
}

/// True if an app takes the place of another one that ran when it was accepted, and has not had
/// its places yet. If it has as many as its predecessor, or has committed an epoch, it waits
/// for the rest like any other app.
fn is_heir(view: &LeaderView<'_>, id: AppId, app: &App, change: &StateChange) -> bool {
    let before = app.submission().after.and_then(|before| view.state.app(before));
    let Some(before) = before.filter(|_| !view.versions.has_worked(id, app, change)) else {
        return false;
    };
    if takes_over(app, before) {
        // It has most of its places from the beginning, and needs the others as well.
        return app.master.is_none() || app.processes(id).any(|(_, it)| it.place.is_none());
    }
    let placed = |app: &App| app.executors().filter(|(_, it)| it.place.is_some()).count();
    let master = app.master.as_ref().and_then(|master| master.get().assignment.place);
    if master.is_none() && placed(app) > 0 {
        // Some of its executors have started early, and its app master needs a place as well.
        return true;
    }
    let unplaced = app.executors.iter().filter(|(_, it)| it.get().place.is_none());
    // Executors without a place have the stamp with which the app was accepted, unless they
    // have replaced others.
    let accepted = unplaced.map(|(_, it)| it.stamp()).min();
    let ended = before.outcome.as_ref().map(|outcome| outcome.stamp());
    if accepted.is_none_or(|accepted| ended.is_some_and(|ended| accepted > ended)) {
        return false;
    }
    // The processes of a version that has failed may have had no place in the end.
    let worked = view.versions.earlier(id, app, change).worked.and_then(|it| view.state.app(it));
    placed(app) < placed(before).max(worked.map_or(0, placed))
}

/// The workers that are not silent, without their processes, in the order of their nodes.
fn candidates(workers: &WorkerReports, now: Time, state: &State) -> Vec<Candidate> {
    let mut held: BTreeMap<NodeId, BTreeSet<Vec<u8>>> = BTreeMap::new();
    for (binary, nodes) in state.binaries() {
        for node in nodes {
            held.entry(node).or_default().insert(binary.to_vec());
        }
    }
    let mut candidates = Vec::new();
    for node in workers.reports().keys() {
        let Some(heard) = workers.living(now, *node) else { continue };
        // The state does not name all nodes of an app that has run on many.
        let mut binaries = held.remove(node).unwrap_or_default();
        let apps = heard.running().filter_map(|process| state.app(process.app));
        let unnamed = apps.filter(|app| app.fetched.len() >= BINARY_NODES_MAX);
        binaries.extend(unnamed.map(|app| app.spec().binary.clone()));
        candidates.push(Candidate {
            node: *node,
            capacity: heard.record.capacity,
            labels: heard.record.labels.clone(),
            binaries,
            drains: state.drains.contains(node),
            ..Candidate::default()
        });
    }
    candidates
}

/// Every process that takes room, and its worker: the processes that are assigned to the
/// worker, and others that still run there.
fn occupants(workers: &WorkerReports, state: &State) -> BTreeSet<(NodeId, ProcessId)> {
    let mut occupants = BTreeSet::new();
    for (id, app) in state.running() {
        let placed = app.processes(id).filter_map(|(process, it)| Some((it.place?, process)));
        let current = placed.filter(|(place, _)| workers.is_current(*place));
        occupants.extend(current.map(|(place, process)| (place.worker, process)));
    }
    for (node, heard) in workers.reports() {
        let others = heard.running().filter(|process| !is_renamed(*node, *process, state));
        occupants.extend(others.map(|process| (*node, process)));
    }
    occupants
}

impl FreeRoom {
    /// The room on all workers that are not silent. The processes of the app `without` do not
    /// count, and nothing is reserved for it.
    #[inline]
    pub(in crate::cluster::master::duties) fn new(
        view: &LeaderView<'_>,
        change: &StateChange,
        without: Option<AppId>,
    ) -> Self {
        let mut takeovers = takeovers(view, change);
        takeovers.retain(|_, it| without.is_none_or(|app| !it.versions.contains(&app)));
        let mut workers = candidates(view.workers, view.now, view.state);
        for (node, process) in occupants(view.workers, view.state) {
            let at = workers.binary_search_by_key(&node, |worker| worker.node);
            let (Ok(at), true) = (at, Some(process.app) != without) else { continue };
            let app = view.state.app(process.app);
            let resources = app.map(|app| app.resources(process.role)).unwrap_or_default();
            workers[at].occupy(process.app, resources);
            let folder = app.map_or("", |app| app.spec().state.as_str());
            if let Some(takeover) = takeovers.get_mut(folder) {
                let taken = takeover.taken.entry(node).or_default();
                *taken = sum(*taken, resources);
            }
        }
        let open = workers.iter().filter(|worker| !worker.drains);
        let blocklisted =
            open.filter_map(|it| Some((it.node, view.health.why_blocklisted(it.node)?.into())));
        let blocklisted = blocklisted.collect_map();
        let mut room = Self { workers, takeovers: takeovers.into_values().collect(), blocklisted };
        room.drain_blocklisted(true);
        (0..room.takeovers.len()).for_each(|at| room.reserve(at));
        room
    }

    /// The room that there will be when the processes have exited that were ordered to.
    #[inline]
    pub(in crate::cluster::master::duties) fn after_exits(
        view: &LeaderView<'_>,
        change: &StateChange,
    ) -> Self {
        let mut room = Self::new(view, change, None);
        for (node, process) in occupants(view.workers, view.state) {
            let Some(app) = view.state.app(process.app) else { continue };
            let is_assigned = app.outcome.is_none()
                && app
                    .processes(process.app)
                    .any(|(it, to)| it == process && to.place.is_some_and(|it| it.worker == node));
            if !is_assigned {
                room.vacate(node, &request(view.inputs, process.app, app, process.role));
            }
        }
        room
    }

    /// The workers, with what is in use or reserved on each.
    pub(in crate::cluster::master::duties) fn workers(&self) -> impl Iterator<Item = &Candidate> {
        self.workers.iter()
    }

    fn drain_blocklisted(&mut self, drains: bool) {
        let blocklisted =
            self.workers.iter_mut().filter(|it| self.blocklisted.contains_key(&it.node));
        blocklisted.for_each(|worker| worker.drains = drains);
    }

    /// True if a worker that is not blocklisted could run a process of the request if it were
    /// empty.
    pub(in crate::cluster::master::duties) fn could_run_elsewhere(
        view: &LeaderView<'_>,
        request: &Request,
    ) -> bool {
        let mut workers = candidates(view.workers, view.now, view.state).into_iter();
        workers.any(|worker| {
            !view.health.is_blocklisted(worker.node) && worker.could_ever_run(request)
        })
    }

    /// Leaves out the workers on which a process of the request could run, and blocklisted ones.
    pub(in crate::cluster::master::duties) fn keep_for(&mut self, request: &Request) {
        self.workers.iter_mut().for_each(|it| it.drains |= it.could_ever_run(request));
        self.blocklisted.clear();
    }

    /// Frees what one process of the request takes on this worker.
    pub(in crate::cluster::master::duties) fn vacate(&mut self, node: NodeId, request: &Request) {
        for worker in self.workers.iter_mut().filter(|worker| worker.node == node) {
            worker.used = difference(worker.used, request.resources);
            worker.processes.entry(request.app).and_modify(|it| *it = it.saturating_sub(1));
        }
    }

    /// The workers that the request does not avoid, and that have room for one of its processes.
    pub(in crate::cluster::master::duties) fn workers_for<'a>(
        &'a self,
        request: &'a Request,
    ) -> impl Iterator<Item = &'a Candidate> {
        let others = self.workers.iter().filter(|it| !request.avoid.contains(&it.node));
        others.filter(|it| it.could_ever_run(request) && covers(it.free(), request.resources))
    }

    /// True if there is such a worker.
    pub(in crate::cluster::master::duties) fn has_other(&self, request: &Request) -> bool {
        self.workers_for(request).next().is_some()
    }

    /// Places processes, like [`Scheduler::place`]. A blocklisted worker gets only those that no
    /// other worker could ever run.
    #[inline]
    pub(in crate::cluster::master::duties) fn place(
        &mut self,
        requests: &[Request],
        scheduler: &Scheduler,
    ) -> Vec<Answer> {
        let mut answers = self.fill(requests, scheduler);
        for (request, answer) in requests.iter().zip(&mut answers) {
            let (Some(why), Some((node, cause))) =
                (&answer.waiting, self.blocklisted.first_key_value())
            else {
                continue;
            };
            if self.workers.iter().any(|worker| worker.could_ever_run(request)) {
                answer.waiting = Some(format!("{why}; {node} counts as drained, because {cause}"));
            } else {
                self.drain_blocklisted(false);
                *answer = self.fill(slice::from_ref(request), scheduler).pop().unwrap_or_default();
                self.drain_blocklisted(true);
            }
        }
        answers
    }

    /// Only the versions of an app get what is reserved for it. They come first, because the others
    /// may use what they leave.
    #[inline]
    fn fill(&mut self, requests: &[Request], scheduler: &Scheduler) -> Vec<Answer> {
        let mut answers = vec![Answer::default(); requests.len()];
        let mut others = Vec::new();
        for (at, request) in requests.iter().enumerate() {
            let mut takeovers = self.takeovers.iter();
            match takeovers.position(|it| it.versions.contains(&request.app)) {
                Some(takeover) => answers[at] = self.place_version(takeover, request, scheduler),
                None => others.push(at),
            }
        }
        let asked: Vec<Request> = others.iter().map(|at| requests[*at].clone()).collect();
        for (at, answer) in others.into_iter().zip(scheduler.fill(&mut self.workers, &asked)) {
            answers[at] = answer;
        }
        for (request, answer) in requests.iter().zip(&mut answers) {
            if let Some(why) = &mut answer.waiting
                && let Some(app) = self.holder(request)
            {
                let holder = format!("{app}, which takes over from another app");
                *why = format!("{why}; more is free, but kept for {holder}");
            }
        }
        answers
    }

    /// Places processes of an app for which room is reserved.
    fn place_version(&mut self, at: usize, request: &Request, scheduler: &Scheduler) -> Answer {
        self.release(at);
        let answers = scheduler.fill(&mut self.workers, slice::from_ref(request));
        let answer = answers.into_iter().next().unwrap_or_default();
        for node in &answer.placed {
            let taken = self.takeovers[at].taken.entry(*node).or_default();
            *taken = sum(*taken, request.resources);
        }
        self.reserve(at);
        answer
    }

    /// Reserves room for each version of an app that may start next. Only one of them will, so they
    /// share it.
    #[inline]
    fn reserve(&mut self, at: usize) {
        let VersionTakeover { next, taken, reserved, .. } = &mut self.takeovers[at];
        for requests in next.iter() {
            for (node, more) in missing(&self.workers, taken, requests) {
                let room = reserved.entry(node).or_default();
                room.slots = room.slots.max(more.slots);
                room.memory = room.memory.max(more.memory);
            }
        }
        for worker in &mut self.workers {
            let room = reserved.get(&worker.node).copied().unwrap_or_default();
            worker.used = sum(worker.used, room);
        }
    }

    /// Takes back what [`Self::reserve`] has done.
    fn release(&mut self, at: usize) {
        let reserved = mem::take(&mut self.takeovers[at].reserved);
        for worker in &mut self.workers {
            let room = reserved.get(&worker.node).copied().unwrap_or_default();
            worker.used = difference(worker.used, room);
        }
    }

    /// The app for which room is reserved that the request could use.
    fn holder(&self, request: &Request) -> Option<AppId> {
        let holds = |takeover: &&VersionTakeover| {
            let mut workers = self.workers.iter().filter(|worker| worker.could_ever_run(request));
            workers.any(|worker| {
                let reserved = takeover.reserved.get(&worker.node);
                reserved.is_some_and(|it| covers(sum(worker.free(), *it), request.resources))
            })
        };
        self.takeovers.iter().find(holds)?.versions.last().copied()
    }
}

/// The free room that processes need on each worker, if `taken` is free by then as well.
fn missing(
    workers: &[Candidate],
    taken: &BTreeMap<NodeId, Resources>,
    requests: &[Request],
) -> BTreeMap<NodeId, Resources> {
    let taken = |worker: &Candidate| taken.get(&worker.node).copied().unwrap_or_default();
    let mut needed: BTreeMap<NodeId, Resources> = BTreeMap::new();
    for request in requests {
        let mut left = request.count;
        // First without the free room, so that as little as possible of it is needed.
        for uses_free in [false, true] {
            for worker in workers.iter().filter(|worker| worker.could_ever_run(request)) {
                let free = if uses_free { worker.free() } else { Resources::default() };
                let needed = needed.entry(worker.node).or_default();
                let room = difference(sum(taken(worker), free), *needed);
                let count = left.min(fitting(room, request.resources));
                *needed = sum(*needed, product(request.resources, count));
                left -= count;
            }
        }
    }
    for worker in workers {
        if let Some(needed) = needed.get_mut(&worker.node) {
            *needed = difference(*needed, taken(worker));
        }
    }
    needed.retain(|_, it| *it != Resources::default());
    needed
}

/// How many such processes there is room for.
fn fitting(room: Resources, process: Resources) -> u32 {
    let slots = room.slots.checked_div(process.slots).unwrap_or(u32::MAX);
    let memory = room.memory.checked_div(process.memory).unwrap_or(u64::MAX);
    slots.min(u32::try_from(memory).unwrap_or(u32::MAX))
}

fn product(one: Resources, count: u32) -> Resources {
    Resources {
        slots: one.slots.saturating_mul(count),
        memory: one.memory.saturating_mul(count.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::crdt::{Max, Register, Stamp};
    use crate::cluster::master::duties::{
        AppReports, HeardWorkers, HostHealth, InputLocality, RecentFailures, VersionIndex,
    };
    use crate::cluster::master::state::{Assignment, Submission, WorkerIncarnation};
    use crate::common::fault::NoFaults;
    use crate::id::{ExecutorId, Incarnation, MasterTerm};
    use crate::protocol::control::{Address, AppSpec, ProcessState, Role, WorkerReport};

    fn slots(slots: u32) -> Resources {
        Resources { slots, memory: 0 }
    }

    /// Workers with these slots in all, of which one app takes some and another app one.
    fn missing_slots(workers: &[(u32, u32)], count: u32, each: u32) -> Vec<(u64, u32)> {
        let mut candidates = Vec::new();
        let mut taken = BTreeMap::new();
        for (node, (capacity, own)) in (1..).map(NodeId).zip(workers) {
            let (capacity, used) = (slots(*capacity), slots(own + 1));
            candidates.push(Candidate { node, capacity, used, ..Candidate::default() });
            taken.insert(node, slots(*own));
        }
        let request = Request { count, resources: slots(each), ..Request::default() };
        let missing = missing(&candidates, &taken, &[request]);
        missing.into_iter().map(|(node, room)| (node.0, room.slots)).collect()
    }

    #[test]
    fn as_little_as_possible_is_reserved() {
        let workers = [(4, 2), (4, 1)];
        assert!(missing_slots(&workers, 3, 1).is_empty(), "the app has this room");
        assert_eq!(missing_slots(&workers, 5, 1), [(1, 1), (2, 1)]);
        assert_eq!(missing_slots(&workers, 9, 1), [(1, 1), (2, 2)], "not more than is free");
        // One process fits into the room of the app, and another one needs a free slot as well.
        assert_eq!(missing_slots(&workers, 2, 2), [(2, 1)]);
    }

    #[test]
    fn the_state_names_only_the_first_nodes_of_an_app_that_moves_on_and_on() {
        let (now, id, node, incarnation) = (Time(1), AppId(1), NodeId(7), Incarnation(1));
        let stamp = Stamp { term: MasterTerm(1), counter: 1 };
        let mut heard = WorkerReports::new(now, &HeardWorkers::default());
        let (apps, inputs) = (&AppReports::default(), &InputLocality::default());
        let scheduler = &Scheduler::default();
        let process = ProcessId { app: id, role: Role::Executor(ExecutorId(1)) };
        let running = ProcessState::Running { address: Address::default() };
        let report = WorkerReport {
            worker: node,
            incarnation,
            number: 1,
            follows: stamp.term,
            address: Address::default(),
            capacity: slots(4),
            labels: BTreeMap::new(),
            processes: [(process, running)].into(),
        };
        assert_eq!(heard.take_worker_report(now, report, &mut Vec::new()), Some(true));
        let place = Some(WorkerIncarnation { worker: node, incarnation });
        let executor = Register::new(stamp, Assignment { place, ..Assignment::default() });
        let spec = AppSpec { binary: b"binary".to_vec(), executors: 1, ..AppSpec::default() };
        let submission = Some(Max(Submission { spec, ..Submission::default() }));
        for (earlier, noted) in [(BINARY_NODES_MAX - 1, 1), (BINARY_NODES_MAX, 0)] {
            let fetched = (100..).map(|node| (NodeId(node), ())).take(earlier).collect();
            let mut app = App { submission: submission.clone(), fetched, ..App::default() };
            app.executors.put(1, &executor);
            let mut state = State::default();
            state.apps.put(id.0, &app);
            let (delta, replies, notices) = (State::default(), Vec::new(), Vec::new());
            let mut change = StateChange { stamp, delta, replies, notices, removed: Vec::new() };
            let (state, versions) = (&state, &VersionIndex::new(&state, apps));
            let (workers, health) = (&heard, &HostHealth::default());
            let view = LeaderView {
                now,
                state,
                scheduler,
                seed: 0,
                workers,
                apps,
                inputs,
                health,
                versions,
            };
            RecentFailures::default().supervise::<NoFaults>(&view, &mut change);
            assert_eq!(change.delta.app(id).map_or(0, |app| app.fetched.len()), noted);
            let workers = candidates(&heard, now, state);
            let has_binary = workers[0].binaries.contains(&b"binary"[..]);
            assert_eq!(has_binary, noted == 0, "a node that the state cannot name runs the app");
        }
    }
}
