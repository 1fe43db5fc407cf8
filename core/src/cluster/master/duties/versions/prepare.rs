//! Executors of a new version that start while the old one runs on.
//!
//! A process takes time to start, most of all if its worker has to fetch the binary first. So the
//! executors of a new version start where there is room, and the old version is told to stop only
//! when they listen. Without room, it is told so at once. The app master of the new version starts
//! when the old one has stopped, because only one version at a time may write to the commit log. If
//! all executors of the new version listen, it does not wait for the old processes to exit.
//!
//! Before the old version is told to stop, a user can call the change off by ending the new one.
//!
//! All of this follows from the state: the new version has no app master yet, and the old one has
//! neither ended nor been told to. So the next leader continues with it.

use alloc::format;

use super::handover::takes_over;
use super::restart::EXIT_PATIENCE;
use crate::cluster::master::duties::requests::on_wish;
use crate::cluster::master::duties::{LeaderView, StateChange, WaitReasons};
use crate::cluster::master::state::{App, Assignment, State};
use crate::id::AppId;
use crate::protocol::control::{DesiredState, ProcessId, Role};

/// The app whose place this one is to take, as long as that app runs on.
pub(in crate::cluster::master::duties) fn runs_on<'a>(
    app: &App,
    state: &'a State,
) -> Option<(AppId, &'a App)> {
    let old = app.submission().after.filter(|_| app.master.is_none())?;
    let before = state.app(old)?;
    (before.outcome.is_none() && before.wish.0 == DesiredState::Run).then_some((old, before))
}

/// The executors of an app that can start while the app before it runs on. If it replaces only a
/// part of that app, it takes over the others.
pub(in crate::cluster::master::duties) fn early<'a>(
    id: AppId,
    app: &'a App,
    before: &App,
) -> impl Iterator<Item = (ProcessId, &'a Assignment)> {
    let own = if takes_over(app, before) { before.executors.next() } else { 0 };
    app.processes(id).filter(move |(process, _)| match process.role {
        Role::AppMaster(_) => false,
        Role::Executor(executor) => u64::from(executor.0) >= own,
    })
}

/// Tells the app before this one to stop when the executors of this one have started. Returns
/// false if that app does not run on.
pub(super) fn prepare(
    view: &LeaderView<'_>,
    waiting: &mut WaitReasons,
    id: AppId,
    app: &App,
    change: &mut StateChange,
) -> bool {
    let Some((old, before)) = runs_on(app, view.state).filter(|(old, _)| !change.ends(*old)) else {
        return false;
    };
    if is_prepared(view, id, app, before, change) {
        on_wish(old, DesiredState::Stop, view.state, change);
    }
    let text = || format!("its executors start while {old} runs on");
    waiting.entry(id).or_insert_with(text);
    true
}

/// Whether all executors listen that can start before the old app has ended.
fn is_prepared(
    view: &LeaderView<'_>,
    id: AppId,
    app: &App,
    before: &App,
    change: &StateChange,
) -> bool {
    let is_ready = |(process, assignment): (ProcessId, &Assignment)| match assignment.place {
        Some(place) => view.workers.listens(process, place),
        // There is no room for it yet. If one has failed, its replacement gets time to find
        // some, because a version that cannot start should not end the one that runs.
        None => {
            assignment.failures == 0 || view.now.since(view.workers.since(process)) >= EXIT_PATIENCE
        }
    };
    !change.assigns_executors(id)
        && view.workers.knows_workers(view.now, view.state)
        && early(id, app, before).all(is_ready)
}
