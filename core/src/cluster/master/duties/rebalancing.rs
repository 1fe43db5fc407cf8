//! Spreads the executors of apps again after a node has joined or come back. A rolling restart
//! would otherwise leave the last node empty, and a new node would get only new apps.
//!
//! An executor moves as it does from a drained node, which rolls its tasks back. So the leader
//! waits until the nodes have stopped changing, moves only what makes the load more even, and only
//! just after a commit. An app that does not commit would lose work that may have taken long.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::drain::{is_settled, move_to};
use super::placement::request;
use super::versions::room::FreeRoom;
use super::{LeaderView, RecentFailures, StateChange};
use crate::cluster::master::state::App;
use crate::common::collect::CollectMap;
use crate::common::fault::{Faults, Rare};
use crate::id::{AppId, Epoch, Incarnation, NodeId};
use crate::protocol::control::{DesiredState, JobArguments, ProcessId, Role};
use crate::scheduler::{Candidate, Spread, Strategy as _};
use crate::time::{Duration, Time, seconds};

/// The nodes have to stay the same for this long. A rolling restart reaches its next node sooner,
/// and a node that fails again and again gets no work in between.
pub(crate) const REBALANCE_DELAY: Duration = Duration::from_secs(30);

/// What the leader remembers for rebalancing.
#[derive(Clone, Debug, Default)]
pub(super) struct Rebalancer {
    /// The workers that take work, each in its present life.
    workers: BTreeMap<NodeId, Incarnation>,
    /// When these last changed.
    since: Time,
    /// The apps that may be uneven.
    apps: BTreeMap<AppId, UnevenApp>,
}

#[derive(Clone, Debug)]
struct UnevenApp {
    /// The moves that are left. An executor whose move fails must not try for ever.
    moves: usize,
    /// The last committed epoch when the app began to wait for its next move.
    committed: Option<Epoch>,
}

impl Rebalancer {
    /// Moves one executor. It does nothing if this change already concerns an app, because that may
    /// need the same room.
    #[inline]
    pub(super) fn move_one<F: Faults>(
        &mut self,
        view: &LeaderView<'_>,
        failures: &RecentFailures,
        change: &mut StateChange,
    ) {
        self.watch_workers(view);
        let delay =
            F::choose(Rare::RebalanceDelay, REBALANCE_DELAY, &[seconds(1), seconds(1_000_000)]);
        if view.now < self.since + delay || !change.delta.apps.is_empty() {
            return;
        }
        let mut room = None;
        self.apps.retain(|id, uneven| {
            let app = view.state.app(*id).filter(|it| it.outcome.is_none());
            let Some(app) = app.filter(|it| it.wish.0 == DesiredState::Run) else { return false };
            let is_busy = !is_settled(view, *id, app) || is_replaced(view, *id);
            if is_busy || !change.delta.apps.is_empty() {
                uneven.committed = None;
                return true;
            }
            let committed = view.apps.heard_committed(*id);
            if committed <= *uneven.committed.get_or_insert(committed) {
                return true;
            }
            let (room, slots) = room
                .get_or_insert_with(|| (FreeRoom::new(view, change, None), assigned_slots(view)));
            let Some((process, from, to)) = best_move(view, failures, room, slots, *id, app) else {
                return false;
            };
            change.note_move(process, from, to);
            move_to(view.workers.place_on(to), process, app, change);
            *uneven = UnevenApp { moves: uneven.moves - 1, committed: None };
            uneven.moves > 0
        });
    }

    /// All workers are new to a new leader, because a rolling restart may just have ended.
    fn watch_workers(&mut self, view: &LeaderView<'_>) {
        let takes_work = |node: &&NodeId| !view.state.drains.contains(node);
        let life =
            |node: &NodeId| Some((*node, view.workers.living(view.now, *node)?.record.incarnation));
        let workers = || view.state.workers.keys().filter(takes_work).filter_map(life);
        if workers().eq(self.workers.iter().map(|(node, life)| (*node, *life))) {
            return;
        }
        if workers().any(|(node, life)| self.workers.get(&node) != Some(&life)) {
            let apps = view.state.running().filter(|(_, app)| may_move(app));
            let uneven =
                |app: &App| UnevenApp { moves: app.executors().count().max(1), committed: None };
            self.apps = apps.map(|(id, app)| (id, uneven(app))).collect_map();
        }
        (self.workers, self.since) = (workers().collect_map(), view.now);
    }
}

/// Other strategies are uneven on purpose, and an app that runs at most once would lose records.
fn may_move(app: &App) -> bool {
    let spec = app.spec();
    spec.strategy == Spread.name() && !JobArguments::parse(&spec.arguments).is_at_most_once()
}

/// True if another version prepares to take over from the app.
fn is_replaced(view: &LeaderView<'_>, id: AppId) -> bool {
    view.state.running().any(|(_, other)| other.submission().after == Some(id))
}

/// The slots of each node that are in use when all present moves have ended.
fn assigned_slots(view: &LeaderView<'_>) -> BTreeMap<NodeId, u32> {
    let mut slots = BTreeMap::<NodeId, u32>::new();
    for (_, app) in view.state.running() {
        let leaving: Vec<_> = app.executors().filter_map(|(_, it)| it.replaces).collect();
        let staying = app.executors().filter(|(executor, _)| !leaving.contains(executor));
        for place in staying.filter_map(|(_, it)| it.place) {
            let used = slots.entry(place.worker).or_default();
            *used = used.saturating_add(app.spec().executor.slots);
        }
    }
    slots
}

/// The executor to move, with its node and the next one; none if the app is even.
fn best_move(
    view: &LeaderView<'_>,
    failures: &RecentFailures,
    room: &FreeRoom,
    slots: &BTreeMap<NodeId, u32>,
    id: AppId,
    app: &App,
) -> Option<(ProcessId, NodeId, NodeId)> {
    let mut own: BTreeMap<NodeId, (u32, ProcessId)> = BTreeMap::new();
    for (executor, assignment) in app.executors() {
        let process = ProcessId { app: id, role: Role::Executor(executor) };
        own.entry(assignment.place?.worker).or_insert((0, process)).0 += 1;
    }
    let load = |worker: &&Candidate| {
        let count = own.get(&worker.node).map_or(0, |(count, _)| *count);
        (count, slots.get(&worker.node).copied().unwrap_or_default())
    };
    let from = room.workers().filter(|it| own.contains_key(&it.node)).max_by_key(load)?;
    let process = own[&from.node].1;
    let (request, avoided) =
        (request(view.inputs, id, app, process.role), failures.avoided(view.now, id));
    let fits = |it: &&Candidate| {
        it.could_ever_run(&request) && it.has_room(&request) && !avoided.contains(&it.node)
    };
    let to = room.workers().filter(fits).min_by_key(load)?;
    let ((more, used), (fewer, other)) = (load(&from), load(&to));
    // Either the app gets more even, or it stays as even and the nodes get more so. Both can only
    // happen a finite number of times.
    let slots = request.resources.slots.max(1);
    let share = |used: u32, of: &Candidate| u64::from(used) * u64::from(of.capacity.slots);
    let relieves = used >= other.saturating_add(slots.saturating_mul(2))
        && share(other + slots, from) < share(used, to);
    (more >= fewer + 2 || more > fewer && relieves).then_some((process, from.node, to.node))
}
