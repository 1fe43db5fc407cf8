//! Apps that replace another version of their job. If such an app fails before it has committed an
//! epoch, the masters return to the last version that worked: they run it again, as a new app.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::prepare::runs_on;
use crate::control::{AppOutcome, AppSpec, EarlierVersions, Reply, Wish};
use crate::crdt::Max;
use crate::fault::{Fault, Faults};
use crate::id::{AppId, Epoch, NodeId, RequestId};
use crate::limits::RESTARTS_MAX;
use crate::master::duties::requests::{check, done, known, on_wish};
use crate::master::duties::{Change, Leader};
use crate::master::state::{App, State, Submission};
use crate::request::Level;
use crate::scheduler::Scheduler;
use crate::time::Time;

/// Most failures in a row of the processes of a new version that has not committed an epoch. One
/// more, and the last version that worked runs again.
pub const UPDATE_FAILURES_MAX: u32 = 2;

/// A version that is to replace an app.
pub(in crate::master::duties) struct NewVersion {
    /// The client's request.
    pub(in crate::master::duties) request: RequestId,
    /// The app that it replaces.
    pub(in crate::master::duties) old: AppId,
    /// What the client has submitted.
    pub(in crate::master::duties) spec: AppSpec,
    /// The client asks only whether the version would be accepted.
    pub(in crate::master::duties) only_check: bool,
}

impl<F: Faults> Leader<F> {
    /// Accepts another version of an app, unless the client only asks whether this is possible. The
    /// old version runs on while executors of the new one start.
    pub(in crate::master::duties) fn update(
        &mut self,
        now: Time,
        new: NewVersion,
        state: &State,
        scheduler: &Scheduler,
        change: &mut Change,
    ) -> Reply {
        let NewVersion { request, old, spec, only_check } = new;
        if let Some(app) = Self::answered(request, state, change) {
            return Reply::Submitted { app };
        }
        let Some(app) = state.app(old) else {
            let reason = format!("there is no {old}, or it ended long ago");
            return Reply::Refused { reason };
        };
        if app.outcome.is_none() && !self.knows_workers(now, state) {
            // The node that asks repeats the request. A new leader soon knows how much room there
            // is.
            return Reply::NotLeader { leader: None };
        }
        let before = app.spec().clone();
        let mut spec =
            AppSpec { name: before.name, state: before.state, from: before.from, ..spec };
        if app.outcome.is_some() {
            // No executor is left that could go on.
            spec = spec.whole();
        }
        let hindrance = hindrance(old, app, state, change)
            .or_else(|| check(&spec, scheduler).err())
            .or_else(|| self.missing_room(now, old, &spec, state, scheduler, change));
        if let Some(reason) = hindrance {
            return Reply::Refused { reason };
        }
        if only_check {
            return Reply::Done;
        }
        let reply = self.admit(request, spec, Some(old), state, change);
        if matches!(reply, Reply::Submitted { .. }) && app.outcome.is_none() {
            // This marks the new app as one from which the masters may return.
            done(request, state, change);
        }
        reply
    }

    /// Ends an app that prepares to take over from another one, which runs on. Both follow from one
    /// state, so the other app is never told to stop as well.
    pub(in crate::master::duties) fn call_off(
        request: RequestId,
        id: AppId,
        state: &State,
        change: &mut Change,
    ) -> Reply {
        let refused = |reason: String| Reply::Refused { reason };
        let Some(app) = state.app(id) else {
            return refused(format!("there is no {id}, or it ended long ago"));
        };
        if Self::answered(request, state, change).is_some() {
            return refused("this request has started another version".into());
        }
        if let Some(old) = still_runs(app, state, change) {
            if app.outcome.is_none() {
                on_wish(id, Wish::Kill, state, change);
                done(request, state, change);
            }
            return Reply::Submitted { app: old };
        }
        if state.has_done(request) || change.delta.has_done(request) {
            // The client repeats its request, and means the app that runs on.
            return Reply::Submitted { app: id };
        }
        refused(format!("{id} does not prepare to take over from an app that runs on"))
    }

    /// True if this leader has heard every worker, or knows that it is lost.
    pub(in crate::master::duties) fn knows_workers(&self, now: Time, state: &State) -> bool {
        let is_judged = |worker: &NodeId| {
            self.workers.contains_key(worker) || self.is_worker_silent(now, *worker)
        };
        state.workers.keys().all(is_judged)
    }

    /// Why a new version of a running app would have fewer processes than it wants, even after the
    /// old ones have ended. None if there is room.
    fn missing_room(
        &self,
        now: Time,
        old: AppId,
        spec: &AppSpec,
        state: &State,
        scheduler: &Scheduler,
        change: &Change,
    ) -> Option<String> {
        let app = state.app(old).filter(|app| app.outcome.is_none())?;
        let submission = Submission { spec: spec.clone(), ..Submission::default() };
        let new = App { submission: Some(Max(submission)), ..App::default() };
        let mut room = self.room(now, state, change, Some(old));
        let answers = room.place(&self.needs(old, &new), scheduler);
        let placed: usize = answers.iter().map(|answer| answer.placed.len()).sum();
        let missing = (1 + spec.executors as usize).saturating_sub(placed);
        // An app that lacks executors already can still be corrected.
        if missing <= app.processes(old).filter(|(_, it)| it.place.is_none()).count() {
            return None;
        }
        let processes = ["its app master", "an executor"].into_iter();
        let (process, why) =
            processes.zip(answers).find_map(|(it, answer)| Some((it, answer.waiting?)))?;
        Some(format!(
            "the new version of {old} would not find room, so {old} continues to run: {process} \
             {why}; ask for less, or add a node"
        ))
    }

    /// The most failures in a row that the processes of an app may have.
    pub(in crate::master::duties) fn most_failures(
        &self,
        id: AppId,
        app: &App,
        state: &State,
        change: &Change,
    ) -> u32 {
        if app.master.is_none() {
            // The app is given up only while the one before it runs on. After that it has to begin,
            // because nothing else runs.
            let is_replaceable = still_runs(app, state, change).is_some();
            return if is_replaceable { UPDATE_FAILURES_MAX } else { u32::MAX };
        }
        if self.is_on_trial(id, app, state, change) { UPDATE_FAILURES_MAX } else { RESTARTS_MAX }
    }

    /// Whether the app has replaced a version that ran, and has not committed an epoch since. Then
    /// there is a version to which the masters can return.
    pub(super) fn is_on_trial(&self, id: AppId, app: &App, state: &State, change: &Change) -> bool {
        self.fallback(id, app, state, change).is_some()
    }

    /// The version to which the masters return if the app fails now; none if the app is not on
    /// trial.
    pub(super) fn fallback(
        &self,
        id: AppId,
        app: &App,
        state: &State,
        change: &Change,
    ) -> Option<AppId> {
        if app.submission().after.is_none() || !state.has_done(app.submission().request) {
            return None;
        }
        let earlier = self.earlier(id, app, state, change);
        earlier.worked.filter(|_| self.committed(id, state, change) <= earlier.epoch)
    }

    /// Whether the app has committed an epoch that no version before it had.
    pub(super) fn has_worked(&self, id: AppId, app: &App, state: &State, change: &Change) -> bool {
        self.committed(id, state, change) > self.earlier(id, app, state, change).epoch
    }

    /// Whether the program of an app has worked with its present arguments, in this app or in one
    /// before it. If the app is on trial, the version to which the masters return is the better
    /// choice.
    pub(in crate::master::duties) fn is_proven(
        &self,
        id: AppId,
        app: &App,
        state: &State,
        change: &Change,
    ) -> bool {
        if self.is_on_trial(id, app, state, change) {
            return false;
        }
        let worked = self.earlier(id, app, state, change).worked.and_then(|it| state.app(it));
        self.has_worked(id, app, state, change)
            || worked.is_some_and(|worked| worked.spec().job() == app.spec().job())
    }

    /// The last committed epoch of an app, as far as it is known.
    pub(in crate::master::duties) fn committed(
        &self,
        id: AppId,
        state: &State,
        change: &Change,
    ) -> Epoch {
        let known = state.app(id).map(|app| self.last_committed(id, app));
        let noted = change.delta.app(id).map(|app| app.committed.0);
        known.max(noted).unwrap_or_default()
    }

    /// The apps that have used the state of an app before it, in their order.
    pub(super) fn versions_before<'a>(
        &'a self,
        id: AppId,
        app: &'a App,
        state: &'a State,
    ) -> impl DoubleEndedIterator<Item = (AppId, &'a App)> {
        let versions = self.versions.get(&app.spec().state).into_iter().flatten().copied();
        let before = versions.filter(move |version| *version < id);
        before.filter_map(move |version| Some((version, state.app(version)?)))
    }

    /// What the versions of an app before it have left. All versions use the same state folder.
    pub(in crate::master::duties) fn earlier(
        &self,
        id: AppId,
        app: &App,
        state: &State,
        change: &Change,
    ) -> EarlierVersions {
        let mut earlier = EarlierVersions::default();
        for (before, _) in self.versions_before(id, app, state) {
            earlier.add(before, self.committed(before, state, change));
        }
        earlier
    }

    /// The apps that have ended and that a later one may need: the one whose state it continues,
    /// and the last version that worked, to which the masters may return.
    pub(in crate::master::duties) fn needed(
        &self,
        state: &State,
        change: &Change,
    ) -> BTreeSet<AppId> {
        let mut folders: BTreeMap<&str, EarlierVersions> = BTreeMap::new();
        let mut needed = BTreeSet::new();
        for (id, app) in state.apps() {
            let earlier = folders.entry(&app.spec().state).or_default();
            if app.outcome.is_none() {
                needed.extend(app.submission().after);
                needed.extend(earlier.worked);
            }
            earlier.add(id, self.committed(id, state, change));
        }
        needed
    }

    /// Runs the last version that worked again, for each new version that fails with this change
    /// before it has committed an epoch. Both are one change, so this happens once, whichever
    /// master leads.
    pub(in crate::master::duties) fn return_from_failed(
        &mut self,
        state: &State,
        change: &mut Change,
    ) {
        let has_failed = |app: &App| matches!(app.outcome(), Some(AppOutcome::Failed { .. }));
        let failed = change.delta.apps().filter(|(_, app)| has_failed(app));
        let mut failed: Vec<AppId> = failed.map(|(id, _)| id).collect();
        let returns_twice = F::has(Fault::ReturnTwice);
        if returns_twice && self.changes == 0 {
            let earlier = state.apps().filter(|(_, app)| has_failed(app));
            failed.extend(earlier.map(|(id, _)| id));
        }
        for id in failed {
            let Some(app) = state.app(id) else { continue };
            if let Some((old, _)) = runs_on(app, state) {
                let text = format!("{id} has failed before it began, so {old} runs on");
                change.notice(Level::Warning, text);
                continue;
            }
            let Some(mut before) = self.fallback(id, app, state, change) else { continue };
            // If its user has asked it to end, nothing else is to run. If the next version waits
            // already, the masters return from that one if it fails as well.
            let is_followed = successor(id, app, state, change).is_some() && !returns_twice;
            if wish(id, app, change) > Wish::Run || is_followed {
                continue;
            }
            if F::has(Fault::ReturnToAny) {
                let last = self.versions_before(id, app, state).next_back();
                before = last.map_or(before, |(last, _)| last);
            }
            let Some(worked) = state.app(before) else { continue };
            let request = return_request(app.submission().request);
            let (level, text) =
                match self.admit(request, worked.spec().whole(), Some(id), state, change) {
                    Reply::Submitted { app: new } => {
                        (Level::Warning, format!("the version of {before} runs again as {new}"))
                    }
                    Reply::Refused { reason } => {
                        (Level::Error, format!("the version of {before} cannot run: {reason}"))
                    }
                    reply => unreachable!("an app is accepted or refused, not {reply:?}"),
                };
            change.notice(level, format!("{id} has failed before its first epoch; {text}"));
        }
    }
}

/// The id under which the masters admit the version that returns after a failed update. It follows
/// from the request for that update. Clients draw their ids, so none has the same.
const fn return_request(update: RequestId) -> RequestId {
    RequestId { client: !update.client, number: !update.number }
}

/// The versions of each app, in their order, by the state folder that they share.
pub(in crate::master::duties) fn versions(state: &State) -> BTreeMap<String, Vec<AppId>> {
    let mut versions: BTreeMap<String, Vec<AppId>> = BTreeMap::new();
    for (id, app) in state.apps() {
        versions.entry(app.spec().state.clone()).or_default().push(id);
    }
    versions
}

/// The later version of an app that has not ended. It runs, or waits for the end of the app.
fn successor(id: AppId, app: &App, state: &State, change: &Change) -> Option<AppId> {
    let folder = &app.spec().state;
    let mut successors = known(state, change).filter(|(other, it)| {
        *other > id && it.spec().state == *folder && it.outcome.is_none() && !change.ends(*other)
    });
    successors.next().map(|(app, _)| app)
}

/// The app whose place this one is to take, if that app runs on with this change as well.
fn still_runs(app: &App, state: &State, change: &Change) -> Option<AppId> {
    let (old, before) = runs_on(app, state)?;
    (!change.ends(old) && wish(old, before, change) == Wish::Run).then_some(old)
}

/// What the user wants from an app, after the requests that this change answers.
fn wish(id: AppId, app: &App, change: &Change) -> Wish {
    let asked = change.delta.app(id).map(|app| app.wish.0);
    app.wish.0.max(asked.unwrap_or_default())
}

/// Why an app cannot be updated now; none if it can.
fn hindrance(id: AppId, app: &App, state: &State, change: &Change) -> Option<String> {
    let ends = app.outcome.is_none() && wish(id, app, change) > Wish::Run;
    takeover(id, app, state, change).or_else(|| {
        ends.then(|| format!("{id} is being ended: wait until it has ended, then update it"))
    })
}

/// Why no new version can take the place of an app: a later one has done so or is about to, or the
/// app itself has not begun yet.
pub(super) fn takeover(id: AppId, app: &App, state: &State, change: &Change) -> Option<String> {
    if let Some(next) = successor(id, app, state, change) {
        let has_begun = state.app(next).is_some_and(|next| next.master.is_some());
        return Some(match has_begun {
            true => format!(
                "{next} has taken the place of {id}: give the number {}, or the name of the app",
                next.0
            ),
            false => format!(
                "{next} takes over from {id} already: repeat the command for {next} when it runs"
            ),
        });
    }
    if app.outcome.is_some() {
        return None;
    }
    if let Some((before, _)) = runs_on(app, state) {
        return Some(format!(
            "{id} prepares to take over from {before}: wait until it runs, or call it off with \
             `gear-node rollback {}`",
            id.0
        ));
    }
    let before = app.submission().after.filter(|_| app.master.is_none())?;
    Some(format!("{id} waits until {before} has stopped: repeat the command when it runs"))
}
