//! Apps that replace another version of their job. If such an app fails before it has committed
//! records, the masters return to the last version that worked: they run it again, as a new app.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::prepare::runs_on;
use super::room::FreeRoom;
use crate::cluster::crdt::Max;
use crate::cluster::master::duties::autoscaling::granted;
use crate::cluster::master::duties::placement::needs;
use crate::cluster::master::duties::preemption::vacate_surplus;
use crate::cluster::master::duties::requests::{
    admit, answered, check, done, doubled_or_no_output, is_done, known, no_app, on_wish, set_held,
};
use crate::cluster::master::duties::{LeaderView, StateChange};
use crate::cluster::master::state::{App, State, Submission};
use crate::common::fault::{Fault, Faults};
use crate::common::limits::RESTARTS_MAX;
use crate::id::{AppId, RequestId};
use crate::protocol::control::{AppOutcome, AppSpec, DesiredState, JobArguments, Reply};
use crate::request::Level;
use crate::scheduler::Answer;

/// Most failures in a row of the processes of a new version that has not committed records. One
/// more, and the last version that worked runs again.
pub(crate) const UPDATE_FAILURES_MAX: u32 = 2;

/// Accepts another version of an app, unless the client only asks whether this is possible. The
/// old version runs on while executors of the new one start.
pub(in crate::cluster::master::duties) fn update<F: Faults>(
    view: &LeaderView<'_>,
    request: RequestId,
    old: AppId,
    spec: AppSpec,
    only_check: bool,
    change: &mut StateChange,
) -> Reply {
    if let Some(app) = answered::<F>(request, view.state, change) {
        return Reply::Submitted { app };
    }
    let Some(app) = view.state.app(old) else { return no_app(old) };
    if app.outcome.is_none() && !view.workers.knows_workers(view.now, view.state) {
        // The node that asks repeats the request. A new leader soon knows how much room there is.
        return Reply::NotLeader { leader: None };
    }
    let before = app.spec().clone();
    let mut spec = AppSpec { name: before.name, state: before.state, from: before.from, ..spec };
    if app.outcome.is_some() {
        // No executor is left that could continue.
        spec = spec.whole();
    } else if let Some(range) = spec.range() {
        // The app may have made a step since the command began, and its new executors may be
        // larger.
        let present = app.spec().range().map_or(spec.executors, |_| granted(app).count() as u32);
        let wanted = spec.resized(present, Some(range));
        let fitting = place_instead(view, old, &wanted, change)[1].placed.len() as u32;
        let size = range.clamp(wanted.executors.min(fitting));
        spec = if size == spec.executors { spec } else { spec.resized(size, Some(range)) };
    }
    let ends_hold = JobArguments::parse(&spec.arguments).range().is_none();
    let hindrance = hindrance(old, app, view.state, change)
        .or_else(|| check(&spec, view.scheduler).err())
        .or_else(|| doubled_or_no_output(&spec, Some(old), view.state, change))
        .or_else(|| missing_room(view, old, &spec, change));
    if let Some(reason) = hindrance {
        return Reply::Refused { reason };
    }
    if only_check {
        return Reply::Done;
    }
    let reply = admit(view, request, spec, Some(old), change);
    if matches!(reply, Reply::Submitted { .. }) && ends_hold && view.state.is_held(app) {
        set_held(app, false, view.state, change);
    }
    if matches!(reply, Reply::Submitted { .. }) && app.outcome.is_none() {
        // This marks the new app as one from which the masters may return.
        done(request, view.state, change);
    }
    reply
}

/// Ends an app that prepares to take over from another one, which runs on. Both follow from one
/// state, so the other app is never told to stop as well.
pub(in crate::cluster::master::duties) fn call_off<F: Faults>(
    request: RequestId,
    id: AppId,
    state: &State,
    change: &mut StateChange,
) -> Reply {
    let refused = |reason: String| Reply::Refused { reason };
    let Some(app) = state.app(id) else { return no_app(id) };
    if answered::<F>(request, state, change).is_some() {
        return refused("this request has started another version".into());
    }
    if let Some(old) = still_runs(app, state, change) {
        if app.outcome.is_none() {
            on_wish(id, DesiredState::Kill, state, change);
            done(request, state, change);
        }
        return Reply::Submitted { app: old };
    }
    if is_done(request, state, change) {
        // The client repeats its request, and means the app that runs on.
        return Reply::Submitted { app: id };
    }
    refused(format!("{id} does not prepare to take over from an app that runs on"))
}

/// Where the app master and the executors of a new version would run after the old one has ended.
#[inline]
fn place_instead(
    view: &LeaderView<'_>,
    old: AppId,
    spec: &AppSpec,
    change: &StateChange,
) -> Vec<Answer> {
    let submission = Submission { spec: spec.clone(), ..Submission::default() };
    let new = App { submission: Some(Max(submission)), ..App::default() };
    let mut room = FreeRoom::new(view, change, Some(old));
    vacate_surplus(view, old, spec.priority, &mut room);
    room.place(&needs(view.inputs, old, &new), view.scheduler)
}

/// Why a new version of a running app would have fewer processes than it wants, even after the
/// old ones have ended. None if there is room.
#[inline]
fn missing_room(
    view: &LeaderView<'_>,
    old: AppId,
    spec: &AppSpec,
    change: &StateChange,
) -> Option<String> {
    let app = view.state.app(old).filter(|app| app.outcome.is_none())?;
    let answers = place_instead(view, old, spec, change);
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
pub(in crate::cluster::master::duties) fn most_failures(
    view: &LeaderView<'_>,
    id: AppId,
    app: &App,
    change: &StateChange,
) -> u32 {
    if app.master.is_none() {
        // The app is given up only while the one before it runs on. After that it has to begin,
        // because nothing else runs.
        let is_replaceable = still_runs(app, view.state, change).is_some();
        return if is_replaceable { UPDATE_FAILURES_MAX } else { u32::MAX };
    }
    view.versions.return_target(id, app, change).map_or(RESTARTS_MAX, |_| UPDATE_FAILURES_MAX)
}

/// Runs the last version that worked again, for each new version that fails with this change before
/// it has committed records. Both are one change, so this happens once, whichever master leads.
pub(in crate::cluster::master::duties) fn return_from_failed<F: Faults>(
    view: &LeaderView<'_>,
    change: &mut StateChange,
) {
    let has_failed = |app: &App| matches!(app.outcome(), Some(AppOutcome::Failed { .. }));
    let failed = change.delta.apps().filter(|(_, app)| has_failed(app));
    let mut failed: Vec<AppId> = failed.map(|(id, _)| id).collect();
    let returns_twice = F::has(Fault::ReturnTwice);
    if returns_twice && change.stamp.counter == 1 {
        let earlier = view.state.apps().filter(|(_, app)| has_failed(app));
        failed.extend(earlier.map(|(id, _)| id));
    }
    for id in failed {
        let Some(app) = view.state.app(id) else { continue };
        if let Some((old, _)) = runs_on(app, view.state) {
            let text = format!("{id} has failed before it began, so {old} runs on");
            change.notice(Level::Warning, text);
            continue;
        }
        let Some(mut before) = view.versions.return_target(id, app, change) else { continue };
        // If its user has asked it to end, nothing else is to run. If the next version waits
        // already, the masters return from that one if it fails as well.
        let is_followed = successor(id, app, view.state, change).is_some() && !returns_twice;
        if wish(id, app, change) > DesiredState::Run || is_followed {
            continue;
        }
        if F::has(Fault::ReturnToAny) {
            let last = view.versions.versions_before(id, app).next_back();
            before = last.map_or(before, |(last, _)| last);
        }
        let Some(worked) = view.state.app(before) else { continue };
        let request = return_request(app.submission().request);
        let (level, text) = match admit(view, request, worked.spec().whole(), Some(id), change) {
            Reply::Submitted { app: new } => {
                (Level::Warning, format!("the version of {before} runs again as {new}"))
            }
            Reply::Refused { reason } => {
                (Level::Error, format!("the version of {before} cannot run: {reason}"))
            }
            reply => unreachable!("an app is accepted or refused, not {reply:?}"),
        };
        let when = match view.versions.has_worked(id, app, change) {
            true => "at its first records",
            false => "before its first epoch",
        };
        change.notice(level, format!("{id} has failed {when}; {text}"));
    }
}

/// True if a user has given an app another program or other arguments than the one before had.
/// Numbers of tasks do not count.
pub(in crate::cluster::master::duties) fn is_new_version(app: &App, state: &State) -> bool {
    let Some(before) = app.submission().after.and_then(|it| state.app(it)) else { return false };
    let arguments =
        |it: &App| JobArguments::parse(&it.spec().arguments).without_consents().without_size();
    app.submission().request != return_request(before.submission().request)
        && (app.spec().binary != before.spec().binary || arguments(app) != arguments(before))
}

/// The id under which the masters admit the version that returns after a failed update. It follows
/// from the request for that update. Clients draw their ids, so none has the same.
const fn return_request(update: RequestId) -> RequestId {
    RequestId { client: !update.client, number: !update.number }
}

/// The later version of an app that has not ended. It runs, or waits for the end of the app.
fn successor(id: AppId, app: &App, state: &State, change: &StateChange) -> Option<AppId> {
    let folder = &app.spec().state;
    let mut successors = known(state, change).filter(|(other, it)| {
        *other > id && it.spec().state == *folder && it.outcome.is_none() && !change.ends(*other)
    });
    successors.next().map(|(app, _)| app)
}

/// The app whose place this one is to take, if that app runs on with this change as well.
fn still_runs(app: &App, state: &State, change: &StateChange) -> Option<AppId> {
    let (old, before) = runs_on(app, state)?;
    (!change.ends(old) && wish(old, before, change) == DesiredState::Run).then_some(old)
}

/// What the user wants from an app, after the requests that this change answers.
fn wish(id: AppId, app: &App, change: &StateChange) -> DesiredState {
    let asked = change.delta.app(id).map(|app| app.wish.0);
    app.wish.0.max(asked.unwrap_or_default())
}

/// Why an app cannot be updated now; none if it can.
fn hindrance(id: AppId, app: &App, state: &State, change: &StateChange) -> Option<String> {
    let ends = app.outcome.is_none() && wish(id, app, change) > DesiredState::Run;
    takeover(id, app, state, change).or_else(|| {
        ends.then(|| format!("{id} is being ended: wait until it has ended, then update it"))
    })
}

/// Why no new version can take the place of an app: a later one has done so or is about to, or the
/// app itself has not begun yet.
pub(super) fn takeover(
    id: AppId,
    app: &App,
    state: &State,
    change: &StateChange,
) -> Option<String> {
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
