//! Apps that continue from the state of another app. They begin when that app has ended.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;

use super::handover::hand_over;
use super::prepare::prepare;
use super::update::takeover;
use crate::cluster::master::duties::requests::{admit, answered, done, on_wish, own_folder};
use crate::cluster::master::duties::{LeaderView, StateChange, WaitReasons};
use crate::cluster::master::state::{App, AppMasterRecord, Assignment, State};
use crate::common::fault::{Fault, Faults};
use crate::common::limits::TERMS_PER_APP;
use crate::id::{AppId, AppTerm, ExecutorId, RequestId};
use crate::protocol::control::{AppOutcome, AppSpec, DesiredState, ProcessId, Reply, Role};
use crate::time::{Duration, Time};

/// How long an app may take to stop when it is restarted. It should stop with one last epoch, so
/// that nothing is processed twice. After this time it is killed, because the user wants the new
/// app to run. The new app then processes again what was not committed.
pub(crate) const RESTART_PATIENCE: Duration = Duration::from_secs(30);
/// How much longer an app waits for the processes of the app before it. A process that hangs in a
/// system call, for example on a dead mount, cannot be killed. The commit log does not accept its
/// epochs any more, as with a process on a lost worker.
pub(crate) const EXIT_PATIENCE: Duration = Duration::from_secs(10);

/// The first term of an app that continues from the state of an earlier one.
pub(in crate::cluster::master::duties) fn outranking(id: AppId) -> AppTerm {
    AppTerm(id.0.saturating_mul(TERMS_PER_APP))
}

/// The lowest term that an app can have if it continues from the state of another one. All terms
/// below are those of earlier apps. None if its state folder is its own.
#[must_use]
pub fn lowest_inherited_term(id: AppId, spec: &AppSpec) -> Option<AppTerm> {
    let is_own = spec.state == own_folder(id) && spec.from.is_none();
    (!is_own).then(|| outranking(id))
}

/// For each app that continues another one: since when it has waited for the end of that one.
#[derive(Clone, Debug, Default)]
pub(in crate::cluster::master::duties) struct WaitingSuccessors(BTreeMap<AppId, Time>);

impl WaitingSuccessors {
    /// Starts each app that has no app master yet, unless the app whose state it continues still
    /// runs.
    pub(in crate::cluster::master::duties) fn begin_restarted<F: Faults>(
        &mut self,
        view: &LeaderView<'_>,
        waiting: &mut WaitReasons,
        change: &mut StateChange,
    ) {
        for (id, app) in view.state.running().filter(|(_, app)| app.master.is_none()) {
            if change.ends(id) {
                continue;
            }
            if let Some(old) = app.submission().after
                && !hand_over(view, id, app, change)
                && !may_follow(view, id, app, old, change)
                && (prepare(view, waiting, id, app, change)
                    || !F::has(Fault::BeginBeforeEnd)
                        && self.hinders(view, waiting, id, old, change))
            {
                continue;
            }
            let term = first_term(id, app, view.state);
            let assignment = Assignment::default();
            change.master(id, AppMasterRecord { term, first: term, assignment });
        }
    }

    /// Whether the old app still runs, or one of its processes. If the old app does not stop in
    /// time, it is killed. Processes that do not end after that hinder no longer.
    fn hinders(
        &mut self,
        view: &LeaderView<'_>,
        waiting: &mut WaitReasons,
        id: AppId,
        old: AppId,
        change: &mut StateChange,
    ) -> bool {
        let since = *self.0.entry(id).or_insert(view.now);
        if view.state.app(old).is_some_and(|app| app.outcome.is_none()) {
            if view.now.since(since) >= RESTART_PATIENCE && !change.ends(old) {
                on_wish(old, DesiredState::Kill, view.state, change);
            }
            waiting.insert(id, format!("waiting for {old} to stop"));
            return true;
        }
        if view.now.since(since) >= RESTART_PATIENCE + EXIT_PATIENCE {
            return false;
        }
        let reports = view.workers.reports().iter();
        let mut living =
            reports.filter(|(node, _)| view.workers.living(view.now, **node).is_some());
        let last = living.find_map(|(node, heard)| {
            let process = heard.running().find(|process| process.app == old)?;
            Some(format!("waiting for {process} to exit on {node}"))
        });
        let Some(why) = last else { return false };
        waiting.insert(id, why);
        true
    }

    /// Forgets the apps that have ended.
    pub(in crate::cluster::master::duties) fn retain(&mut self, running: &BTreeSet<AppId>) {
        self.0.retain(|app, _| running.contains(app));
    }
}

/// Accepts an app that replaces another one, and stops the old app.
pub(in crate::cluster::master::duties) fn restart<F: Faults>(
    view: &LeaderView<'_>,
    request: RequestId,
    old: AppId,
    change: &mut StateChange,
) -> Reply {
    if let Some(app) = answered::<F>(request, view.state, change) {
        return Reply::Submitted { app };
    }
    let Some(app) = view.state.app(old) else {
        let reason = format!(
            "there is no {old}, or it ended long ago; to continue from its state, submit its \
                 job with `gear-node submit --continue {} PATH`",
            old.0
        );
        return Reply::Refused { reason };
    };
    let is_on_trial = view.versions.is_on_trial(old, app, change);
    // If the old app has not committed an epoch, the new one begins from the same savepoint.
    let reply = admit(view, request, app.spec().whole(), Some(old), change);
    if matches!(reply, Reply::Submitted { .. }) && app.outcome.is_none() {
        if is_on_trial {
            // It is the same version, so the masters may return from it as well.
            done(request, view.state, change);
        }
        on_wish(old, DesiredState::Stop, view.state, change);
    }
    if matches!(reply, Reply::Refused { .. })
        && let Some(reason) = takeover(old, app, view.state, change)
    {
        // The name is not in use by another app, but by another version of this one.
        return Reply::Refused { reason };
    }
    reply
}

/// True if an app can begin although processes of the old one may still run. If the old app has
/// stopped, all of its output is visible, and its tasks do nothing more. But its processes take
/// a while to exit if they hold much state. An app that lacks executors waits for that, because
/// they may need the room of these processes.
fn may_follow(
    view: &LeaderView<'_>,
    id: AppId,
    app: &App,
    old: AppId,
    change: &StateChange,
) -> bool {
    let is_done =
        |app: &App| matches!(app.outcome(), Some(AppOutcome::Stopped | AppOutcome::Finished));
    let listens = |(executor, assignment): (ExecutorId, &Assignment)| {
        let process = ProcessId { app: id, role: Role::Executor(executor) };
        assignment.place.is_some_and(|place| view.workers.listens(process, place))
    };
    !change.assigns_executors(id)
        && (view.state.app(old).is_some_and(is_done) || change.delta.app(old).is_some_and(is_done))
        && app.executors().all(listens)
}

/// The first term of an app. It is higher than the terms of all apps that wrote to the same commit
/// log before.
fn first_term(id: AppId, app: &App, state: &State) -> AppTerm {
    let folder = &app.spec().state;
    let others = state.apps().filter(|(other, it)| *other != id && it.spec().state == *folder);
    let highest = others.map(|(_, it)| it.term()).max().unwrap_or_default();
    highest.next().max(lowest_inherited_term(id, app.spec()).unwrap_or(AppTerm(1)))
}
