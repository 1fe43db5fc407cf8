//! Takes executors back that apps with a range have above their minimum. Their room goes to apps of
//! a higher priority, and to the processes of drained nodes.
//!
//! The leader names the executors, and the app master moves their tasks by an ordinary step. So
//! nothing rolls back. The choice follows from the state, and is made again with each decision.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::LazyCell;
use core::cmp::Reverse;
use core::slice;

use super::autoscaling::{awaiting_room, demand, granted, is_quiet, release, unclaimed_room};
use super::drain::remove;
use super::placement::request;
use super::versions::room::FreeRoom;
use super::{LeaderView, StateChange, WaitReasons};
use crate::cluster::master::state::App;
use crate::common::collect::CollectMap;
use crate::common::fault::NoFaults;
use crate::id::{AppId, ExecutorId, NodeId};
use crate::protocol::control::{DesiredState, ProcessId, Role, ScalingAllowance};
use crate::scheduler::{Request, covers, sum};
use crate::time::{Duration, Time, seconds};

/// After this time an executor is ended although it has tasks, which then roll back. Its app may be
/// unable to take a step, or be built with a version of Gear that gives nothing back.
const YIELD_PATIENCE: Duration = seconds(60);

/// What the leader asks of the apps that have a range.
#[derive(Clone, Debug, Default)]
pub(super) struct Preemption {
    allowances: BTreeMap<AppId, ScalingAllowance>,
    /// Since when each of these apps has been asked for an executor.
    since: BTreeMap<AppId, Time>,
    /// The apps that lack room, each with the name of an app whose hold keeps it from giving any.
    held_up: BTreeMap<AppId, String>,
}

/// An app that has more executors than its minimum.
struct DonorApp {
    /// What one of its executors requires.
    request: Request,
    /// How many it can still give.
    surplus: usize,
    /// Those that stay so far, the newest first.
    executors: Vec<(ExecutorId, NodeId)>,
    allowance: ScalingAllowance,
    is_held: bool,
}

/// A process that needs room.
struct RoomClaim {
    request: Request,
    /// The process and its node, if that is drained. Then apps of any priority give way.
    drained: Option<(ProcessId, NodeId)>,
    /// True for an executor that its app only wants so far.
    is_growth: bool,
}

impl Preemption {
    pub(super) fn allowance(&self, app: AppId) -> ScalingAllowance {
        self.allowances.get(&app).cloned().unwrap_or_default()
    }

    /// Chooses the executors that have to go, and ends those that run no task any more. It does
    /// nothing if this change already concerns a process, because that may change the choice.
    #[inline]
    pub(super) fn reclaim(&mut self, view: &LeaderView<'_>, change: &mut StateChange) {
        if !is_quiet(view, change) {
            return;
        }
        let donors = donors(view);
        let claims = if donors.is_empty() { Vec::new() } else { claims(view) };
        let (held, mut donors): (Vec<_>, Vec<_>) = donors.into_iter().partition(|it| it.is_held);
        let (mut room, mut promised) = (None, BTreeMap::new());
        self.held_up.clear();
        for claim in &claims {
            let holder = held.iter().find(|it| claim.may_take_from(it));
            if holder.is_none()
                && claim.drained.is_none()
                && !donors.iter().any(|it| claim.may_take_from(it))
            {
                continue;
            }
            let room = room.get_or_insert_with(|| FreeRoom::after_exits(view, change));
            if make_room(view, claim, &mut donors, room) {
                *promised.entry(claim.request.app).or_default() += usize::from(claim.is_growth);
            } else if let Some(holder) = holder.and_then(|it| view.state.app(it.request.app)) {
                self.held_up.insert(claim.request.app, holder.spec().name.clone());
            }
        }
        self.allowances = donors.into_iter().map(|it| (it.request.app, it.allowance)).collect_map();
        self.note_full(view, change, &promised);
        self.since.retain(|id, _| self.allowances.get(id).is_some_and(|it| !it.leaving.is_empty()));
        for (id, allowance) in self.allowances.iter().filter(|(_, it)| !it.leaving.is_empty()) {
            let is_late =
                view.now.since(*self.since.entry(*id).or_insert(view.now)) >= YIELD_PATIENCE;
            let spare =
                view.state.app(*id).and_then(|app| demand(view, *id, app)).map(|it| &it.1.spare);
            for executor in &allowance.leaving {
                let is_spare = spare.is_some_and(|spare| spare.contains(executor));
                if is_spare {
                    release(*id, *executor, change);
                } else if is_late {
                    let (seconds, other) = (YIELD_PATIENCE.as_secs(), &allowance.needed_by);
                    let why = format!(
                        "its app did not give it back within {seconds} s, so the leader ended it \
                         to make room for {other}"
                    );
                    remove(*id, *executor, change);
                    change.note_loss(ProcessId { app: *id, role: Role::Executor(*executor) }, why);
                } else {
                    continue;
                }
                self.since.remove(id);
            }
        }
    }

    /// Adds to the reasons for which apps wait that a hold keeps the room from them.
    pub(super) fn name_holds(&self, waiting: &mut WaitReasons) {
        for (id, name) in &self.held_up {
            let hint = format!(
                "; `{name}` is held at its size, and gives executors back only after `gear-node \
                 scale {name} --release`"
            );
            waiting.entry(*id).and_modify(|why| why.push_str(&hint));
        }
    }

    /// Tells the apps that want more executors than there is room for how many they can have.
    /// Others are making room for those that are `promised`.
    fn note_full(
        &mut self,
        view: &LeaderView<'_>,
        change: &StateChange,
        promised: &BTreeMap<AppId, usize>,
    ) {
        let free = LazyCell::new(|| FreeRoom::new(view, change, None));
        let unclaimed = LazyCell::new(|| unclaimed_room::<NoFaults>(view, change));
        for (id, app) in view.state.running() {
            let Some((wanted, _)) = demand(view, id, app) else { continue };
            let placed = granted(app).filter(|(_, it)| it.place.is_some()).count();
            let leaving = self.allowances.get(&id).map_or(0, |it| it.leaving.len());
            let is_alone = || awaiting_room(view).all(|(other, _)| other == id);
            let promised = promised.get(&id).filter(|_| is_alone()).copied().unwrap_or(0);
            let most = placed.saturating_sub(leaving) + promised;
            if most >= wanted {
                continue;
            }
            let one = request(view.inputs, id, app, Role::Executor(ExecutorId(1)));
            // An executor that waits after a failure has the room that is kept for it.
            let room: &FreeRoom = if granted(app).count() > placed { &free } else { &unclaimed };
            let has_room = room.has_other(&one);
            if leaving == 0 && has_room {
                continue;
            }
            let allowance = self.allowances.entry(id).or_default();
            allowance.room = Some(most as u32);
            let keeps_it = |(other, its): &(AppId, Request)| {
                *other != id && free.workers_for(&one).any(|it| it.could_ever_run(its))
            };
            if leaving == 0
                && let Some((other, _)) = awaiting_room(view).find(keeps_it)
            {
                let name = view.state.app(other).map_or("", |it| &it.spec().name);
                allowance.needed_by = format!("`{name}`, which waits for room");
            }
        }
    }
}

/// The apps that can give executors back, the first one first.
fn donors(view: &LeaderView<'_>) -> Vec<DonorApp> {
    let donor = |(id, app): (AppId, &App)| {
        demand(view, id, app)?;
        // One that is about to be replaced has its new place already.
        let replacements = app.executors().filter(|(_, it)| it.place.is_some());
        let moving: BTreeSet<_> = replacements.filter_map(|(_, it)| it.replaces).collect();
        let placed = granted(app).filter_map(|(executor, it)| Some((executor, it.place?.worker)));
        let mut executors: Vec<_> = placed.collect();
        let surplus = executors.len().saturating_sub(app.spec().range()?.min as usize);
        executors.retain(|(executor, _)| !moving.contains(executor));
        executors.reverse();
        let request = request(view.inputs, id, app, Role::Executor(ExecutorId(1)));
        (surplus > 0).then(|| DonorApp {
            request,
            surplus,
            executors,
            allowance: ScalingAllowance::default(),
            is_held: view.state.is_held(app),
        })
    };
    let mut donors: Vec<_> = view.state.running().filter_map(donor).collect();
    donors.sort_by_key(|it| (it.request.priority, Reverse(it.surplus)));
    donors
}

/// The processes that need room: those of drained nodes, and then the others by their priority.
fn claims(view: &LeaderView<'_>) -> Vec<RoomClaim> {
    let mut claims = Vec::new();
    // A version that prepares will have the room of the one before.
    let runs = |(_, app): &(AppId, &App)| app.wish.0 == DesiredState::Run && app.master.is_some();
    for (id, app) in view.state.running().filter(runs) {
        let claim = |role, drained| {
            let request = request(view.inputs, id, app, role);
            RoomClaim { request, drained, is_growth: false }
        };
        let moving: BTreeSet<_> = app.executors().filter_map(|(_, it)| it.replaces).collect();
        let moves = |role| matches!(role, Role::Executor(it) if moving.contains(&it));
        for (process, assignment) in app.processes(id) {
            match assignment.place.map(|place| place.worker) {
                None => {
                    // The replacement of an executor on a drained node may have failed.
                    let old = assignment.replaces.and_then(|old| {
                        let node = app.executors.get(old.0.into())?.get().place?.worker;
                        let old = ProcessId { app: id, role: Role::Executor(old) };
                        view.state.drains.contains(&node).then_some((old, node))
                    });
                    claims.push(claim(process.role, old));
                }
                Some(node) if view.state.drains.contains(&node) && !moves(process.role) => {
                    claims.push(claim(process.role, Some((process, node))));
                }
                Some(_) => {}
            }
        }
        let more = demand(view, id, app)
            .map_or(0, |(wanted, _)| wanted.saturating_sub(granted(app).count()));
        let further =
            |_| RoomClaim { is_growth: true, ..claim(Role::Executor(ExecutorId(1)), None) };
        claims.extend((0..more).map(further));
    }
    claims.sort_by_key(|it| (it.drained.is_none(), Reverse(it.request.priority)));
    claims
}

impl RoomClaim {
    fn may_take_from(&self, donor: &DonorApp) -> bool {
        self.drained.is_some() || donor.request.priority < self.request.priority
    }

    fn in_words(&self, view: &LeaderView<'_>) -> String {
        let name = view.state.app(self.request.app).map_or("", |app| &app.spec().name);
        match self.drained {
            Some((_, node)) => format!("the drain of {node}"),
            None => format!("`{name}`, which has a higher priority"),
        }
    }
}

impl DonorApp {
    fn give(&mut self, executor: ExecutorId, needed_by: String) {
        self.executors.retain(|(other, _)| *other != executor);
        self.surplus -= 1;
        self.allowance.leaving.insert(executor);
        self.allowance.needed_by = needed_by;
    }
}

/// Places a claim, and takes executors from the donors if no worker has room. False if even that
/// does not make room.
fn make_room(
    view: &LeaderView<'_>,
    claim: &RoomClaim,
    donors: &mut [DonorApp],
    room: &mut FreeRoom,
) -> bool {
    let place = |room: &mut FreeRoom| {
        room.place(slice::from_ref(&claim.request), view.scheduler)
            .iter()
            .any(|it| it.waiting.is_none())
    };
    if place(room) {
        return true;
    }
    let workers = room.workers().filter(|it| it.could_ever_run(&claim.request));
    let choices = workers.filter_map(|worker| {
        let (mut free, mut taken) = (worker.free(), Vec::new());
        for (at, donor) in donors.iter().enumerate().filter(|(_, it)| claim.may_take_from(it)) {
            let here = donor.executors.iter().filter(|(_, node)| *node == worker.node);
            for (executor, _) in here.take(donor.surplus) {
                if !covers(free, claim.request.resources) {
                    free = sum(free, donor.request.resources);
                    taken.push((at, *executor));
                }
            }
        }
        covers(free, claim.request.resources).then_some((taken, worker.node))
    });
    let cost = |(taken, _): &(Vec<(usize, ExecutorId)>, NodeId)| {
        (taken.last().map(|(donor, _)| *donor), taken.len(), Reverse(taken.first().map(|it| it.1)))
    };
    let choice = choices.min_by_key(cost);
    // An app shrinks for a drain, unless it can move to the room of a lower priority.
    let is_lower = |(at, _): &(usize, _)| donors[*at].request.priority < claim.request.priority;
    if !choice.as_ref().is_some_and(|(taken, _)| taken.iter().all(is_lower))
        && let Some((ProcessId { app, role: Role::Executor(executor) }, _)) = claim.drained
        && let Some(own) = donors.iter_mut().find(|it| it.request.app == app && it.surplus > 0)
    {
        own.give(executor, claim.in_words(view));
        return true;
    }
    let Some((taken, node)) = choice else { return false };
    for (at, executor) in taken {
        donors[at].give(executor, claim.in_words(view));
        room.vacate(node, &donors[at].request);
    }
    place(room)
}

/// Counts the executors as gone that others would give back for this version of an app.
pub(super) fn vacate_surplus(
    view: &LeaderView<'_>,
    app: AppId,
    priority: i32,
    room: &mut FreeRoom,
) {
    let gives =
        |it: &&DonorApp| !it.is_held && it.request.app != app && it.request.priority < priority;
    for donor in donors(view).iter().filter(gives) {
        let surplus = donor.executors.iter().take(donor.surplus);
        surplus.for_each(|(_, node)| room.vacate(*node, &donor.request));
    }
}
