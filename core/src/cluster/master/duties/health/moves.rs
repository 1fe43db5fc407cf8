//! Moves the processes of an app away from a blocklisted node, and back when the node is well.

use alloc::format;
use alloc::string::String;

use super::HostHealth;
use crate::cluster::master::duties::drain::{is_settled, move_to};
use crate::cluster::master::duties::placement::request;
use crate::cluster::master::duties::versions::room::FreeRoom;
use crate::cluster::master::duties::{LeaderView, StateChange};
use crate::cluster::master::state::App;
use crate::id::{AppId, NodeId};
use crate::protocol::control::{DesiredState, ProcessId, Role};

/// Why an executor on this node counts as lost; none if it stays. It stays as long as its app
/// master is there as well, which reaches it, and if no other node could run it.
pub(in crate::cluster::master::duties) fn eviction(
    view: &LeaderView<'_>,
    process: ProcessId,
    node: NodeId,
) -> Option<String> {
    let ProcessId { app: id, role } = process;
    view.health.displaced.get(&(id, node))?;
    let (why, app) = (view.health.why_blocklisted(node)?, view.state.app(id)?);
    let stays = node_of_master(app) == Some(node)
        || !FreeRoom::could_run_elsewhere(view, &request(view.inputs, id, app, role));
    (!stays).then(|| format!("its host is half broken: {why}"))
}

fn node_of_master(app: &App) -> Option<NodeId> {
    Some(app.master.as_ref()?.get().assignment.place?.worker)
}

/// Moves an app master away from a blocklisted node, or an executor back to a node that has
/// returned. It does nothing if this change already concerns an app, because that may need the same
/// room. Pass the result to [`HostHealth::returned`].
#[inline]
pub(in crate::cluster::master::duties) fn move_one(
    view: &LeaderView<'_>,
    change: &mut StateChange,
) -> Option<MoveBack> {
    if !change.delta.apps.is_empty() {
        return None;
    }
    for (id, node) in view.health.displaced.keys().copied() {
        let Some(app) = view.state.app(id).filter(|app| app.outcome.is_none()) else { continue };
        if view.health.is_blocklisted(node) {
            let process = ProcessId { app: id, role: Role::AppMaster(app.term()) };
            let is_there = node_of_master(app) == Some(node);
            if is_there
                && move_if(view, process, app, node, |to| !view.health.is_blocklisted(to), change)
            {
                return None;
            }
        } else if app.wish.0 == DesiredState::Run && is_settled(view, id, app) {
            let places = || app.processes(id).filter_map(|(it, at)| Some((it, at.place?.worker)));
            let others =
                places().filter(|(it, at)| matches!(it.role, Role::Executor(_)) && *at != node);
            let crowded = others.max_by_key(|(_, at)| places().filter(|it| it.1 == *at).count());
            let moved = crowded.is_some_and(|(process, from)| {
                move_if(view, process, app, from, |to| to == node, change)
            });
            return Some(MoveBack { app: id, node, moved });
        }
    }
    None
}

/// Moves a process to where the strategy of its app would place it now, if that node is `wanted`.
fn move_if(
    view: &LeaderView<'_>,
    process: ProcessId,
    app: &App,
    from: NodeId,
    wanted: impl Fn(NodeId) -> bool,
    change: &mut StateChange,
) -> bool {
    let request = request(view.inputs, process.app, app, process.role);
    let mut room = FreeRoom::new(view, change, None);
    room.vacate(from, &request);
    let answer = room.place(&[request], view.scheduler).pop().unwrap_or_default();
    let Some(to) = answer.placed.first().filter(|to| wanted(**to)) else { return false };
    change.note_move(process, from, *to);
    move_to(view.workers.place_on(*to), process, app, change);
    true
}

/// The result of a try to move an executor of an app back to a node.
pub(in crate::cluster::master::duties) struct MoveBack {
    app: AppId,
    node: NodeId,
    moved: bool,
}

impl HostHealth {
    /// No more processes return than had left, so the moves end with any strategy.
    #[inline]
    pub(in crate::cluster::master::duties) fn returned(
        &mut self,
        MoveBack { app, node, moved }: MoveBack,
    ) {
        if let Some(left @ 2..) = self.displaced.remove(&(app, node)).filter(|_| moved) {
            self.displaced.insert((app, node), left - 1);
        }
    }
}
