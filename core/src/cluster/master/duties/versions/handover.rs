//! Executors that continue in the next version of their app, which replaces only a part of it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::cluster::crdt::Lattice;
use crate::cluster::master::duties::drain::remove;
use crate::cluster::master::duties::{LeaderView, StateChange};
use crate::cluster::master::state::{App, Assignment, State, WorkerIncarnation};
use crate::common::collect::CollectMap;
use crate::id::{AppId, ExecutorId, NodeId};
use crate::protocol::control::{AppOutcome, AppSpec, ProcessId, Role};

/// True if a version of an app can take over executors of the one before. They know its token.
pub(super) fn takes_over(app: &App, before: &App) -> bool {
    app.submission().token == before.submission().token
}

/// The numbers of the executors of a new app. If it replaces only a part of another one, those with
/// the highest numbers start early. No version with the same token may have used these numbers,
/// because workers know by the token and the number which executors continue.
pub(in crate::cluster::master::duties) fn numbers(
    spec: &AppSpec,
    token: u64,
    state: &State,
) -> Vec<u64> {
    let whole =
        spec.part.as_ref().map_or(spec.executors, |part| part.executors.min(spec.executors));
    let (whole, all) = (u64::from(whole), u64::from(spec.executors));
    let versions = state.apps().filter(|(_, app)| app.submission().token == token);
    let unused = versions.map(|(_, app)| app.executors.next()).max().unwrap_or_default();
    let first = unused.max(whole + 1);
    (1..=whole).chain(first..first + (all - whole)).collect()
}

/// True if the next version of its app has taken this executor over. Its worker still reports it
/// under its earlier name.
pub(super) fn is_renamed(worker: NodeId, process: ProcessId, state: &State) -> bool {
    let Role::Executor(executor) = process.role else { return false };
    let before = state.app(process.app).filter(|app| app.outcome.is_some());
    let has_it = |app: &App| {
        let mut executors = app.executors().filter(|(it, _)| *it == executor);
        executors.any(|(_, it)| it.place.is_some_and(|place| place.worker == worker))
    };
    before.is_some_and(|before| {
        let mut later = state.running().filter(|(id, _)| *id > process.app);
        later.any(|(_, next)| takes_over(next, before) && has_it(next))
    })
}

/// True if the next version of an app takes over its executors, but this leader does not know
/// yet which of them run. The app ends when their workers have reported. Otherwise they would
/// end with it.
pub(in crate::cluster::master::duties) fn awaits_executors(
    view: &LeaderView<'_>,
    id: AppId,
    app: &App,
) -> bool {
    let is_next = |(_, next): (AppId, &App)| {
        next.master.is_none() && next.submission().after == Some(id) && takes_over(next, app)
    };
    !view.workers.knows_workers(view.now, view.state) && view.state.running().any(is_next)
}

/// Gives the executors of an app that stops with this change to the version that replaces a
/// part of it. In a later change it would be too late, because the workers end the processes of
/// an app that has ended. False if there is nothing to give.
#[inline]
pub(super) fn hand_over(
    view: &LeaderView<'_>,
    id: AppId,
    app: &App,
    change: &mut StateChange,
) -> bool {
    let Some(old) = app.submission().after else { return false };
    let Some(before) = view.state.app(old).filter(|before| takes_over(app, before)) else {
        return false;
    };
    if change.delta.app(old).and_then(App::outcome) != Some(&AppOutcome::Stopped) {
        return false;
    }
    let mut handed = able(view, old, before);
    // This change may already have replaced an executor that had started early.
    let mut app = app.clone();
    if let Some(changed) = change.delta.app(id) {
        app.join(changed);
    }
    // While the old app ran on, both may have given the same number to an executor.
    handed.retain(|executor, _| {
        let (number, own) = (u64::from(executor.0), &app.executors);
        let is_placed = own.get(number).is_some_and(|it| it.get().place.is_some());
        !is_placed && !own.is_gone(number)
    });
    if handed.is_empty() {
        return false;
    }
    // Some process may still know a lower number from the version before.
    let unused = before.executors.next();
    let mut more = (app.spec().executors as usize).saturating_sub(handed.len());
    for (executor, _) in app.executors().filter(|(it, _)| !handed.contains_key(it)) {
        if more > 0 && u64::from(executor.0) >= unused {
            more -= 1;
        } else {
            remove(id, executor, change);
        }
    }
    let next = u32::try_from(unused.max(app.executors.next())).unwrap_or(u32::MAX);
    for number in (next..).take(more) {
        change.executor(id, ExecutorId(number), Assignment::default());
    }
    for (executor, place) in handed {
        let assignment = Assignment { place: Some(place), ..Assignment::default() };
        change.executor(id, executor, assignment);
    }
    true
}

/// The executors of an app that can resume in its next version, and where they run.
fn able(
    view: &LeaderView<'_>,
    old: AppId,
    before: &App,
) -> BTreeMap<ExecutorId, WorkerIncarnation> {
    // If it has taken over executors itself, only those continue once more: the binaries of two
    // versions run at a time, and not more.
    let first = before.submission().after.and_then(|first| view.state.app(first));
    let first = first.filter(|first| takes_over(before, first));
    let own = first.map_or(u64::MAX, |first| first.executors.next());
    let lost = view.apps.heard_master(old, before.term()).map(|heard| &heard.lost);
    let able = before.executors().filter_map(|(executor, assignment)| {
        let place = assignment.place?;
        let process = ProcessId { app: old, role: Role::Executor(executor) };
        let runs = view.workers.listens(process, place);
        let is_lost = lost.is_some_and(|lost| lost.contains_key(&executor));
        (runs && !is_lost && u64::from(executor.0) < own).then_some((executor, place))
    });
    able.collect_map()
}
