//! Requests of clients.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::versions::handover::numbers;
use super::versions::restart::{outranking, restart};
use super::versions::update::{call_off, update};
use super::workers::forget_drain;
use super::{LeaderMemory, LeaderView, StateChange, VersionIndex, WorkerReports};
use crate::cluster::crdt::{Lattice, Max, Register, Removable};
use crate::cluster::master::state::{App, AppMasterRecord, Assignment, State, Submission};
use crate::cluster::master::{MasterEffect, reply};
use crate::common::fault::{Fault, Faults};
use crate::common::limits::EXECUTORS_PER_APP_MAX;
use crate::common::limits::GRACE;
use crate::id::{AppId, AppTerm, MasterTerm, NodeId, RequestId};
use crate::protocol::control::{
    AppOutcome, AppSpec, ClientRequest, DesiredState, JobArguments, Peer, Reply,
};
use crate::request::Level;
use crate::scheduler::Scheduler;
use crate::time::Time;

/// Most requests that can wait for the next change. Further ones are refused, and their clients
/// have to try again.
pub(crate) const REQUESTS_WAITING_MAX: usize = 1_024;
/// How many requests are remembered of those that a later one can undo. A client repeats a request
/// for [`REQUEST_DEADLINE`](crate::common::limits::REQUEST_DEADLINE), and operators do not send
/// this many in that time. Updates whose new versions have not ended are remembered in addition.
pub(crate) const REQUESTS_REMEMBERED: usize = 256;
/// Most apps that have not ended. Each has processes, and every change checks them all.
pub(crate) const APPS_RUNNING_MAX: usize = 1_000;
/// Most bytes of an app's name, which has to fit into a column of a table.
pub const NAME_BYTES_MAX: usize = 128;
/// Most bytes of an app's arguments, labels and other texts together. Every order contains them.
pub(crate) const SPEC_BYTES_MAX: usize = 16 * 1_024;

/// Most bytes of the name of a folder in the checkpoint store.
pub(crate) const FOLDER_BYTES_MAX: usize = 256;

/// A request that waits for the next change.
#[derive(Clone, Debug)]
struct QueuedRequest {
    from: Peer,
    id: RequestId,
    request: ClientRequest,
}

/// The requests that wait for the next change, the oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestQueue(VecDeque<QueuedRequest>);

impl RequestQueue {
    /// Queues a request that changes the state. It is answered when a majority has the change on
    /// disk. Returns false if the request waits already, or is refused.
    fn push(&mut self, new: QueuedRequest, out: &mut Vec<MasterEffect>) -> bool {
        if self.0.iter().any(|it| it.from == new.from && it.id == new.id) {
            return false;
        }
        if self.0.len() >= REQUESTS_WAITING_MAX {
            let reason = format!("{REQUESTS_WAITING_MAX} requests are waiting: try again later");
            reply(new.from, new.id, Reply::Refused { reason }, out);
            return false;
        }
        self.0.push_back(new);
        true
    }

    /// The clients that wait for an answer.
    pub(super) fn into_clients(self) -> impl Iterator<Item = (Peer, RequestId)> {
        self.0.into_iter().map(|asked| (asked.from, asked.id))
    }
}

impl<F: Faults> LeaderMemory<F> {
    pub(in crate::cluster::master) fn hear_request(
        &mut self,
        from: Peer,
        id: RequestId,
        request: ClientRequest,
        out: &mut Vec<MasterEffect>,
    ) {
        self.needs_decision |= self.requests.push(QueuedRequest { from, id, request }, out);
    }

    pub(super) fn answer_requests(
        &mut self,
        now: Time,
        state: &State,
        scheduler: &Scheduler,
        change: &mut StateChange,
    ) {
        let (seed, apps, inputs) = (self.seed, &self.apps, &self.inputs);
        let versions = &VersionIndex::new(state, apps);
        while let Some(QueuedRequest { from, id, request }) = self.requests.0.pop_front() {
            let workers = &self.workers;
            let health = &self.health;
            let view = &LeaderView {
                now,
                state,
                scheduler,
                seed,
                workers,
                apps,
                inputs,
                health,
                versions,
            };
            let reply = match request {
                ClientRequest::Submit(spec) => submit::<F>(view, id, *spec, change),
                ClientRequest::Wish { app, wish } => on_wish(app, wish, state, change),
                ClientRequest::Drain { node, drains } => {
                    on_drain::<F>(id, node, drains, state, change)
                }
                ClientRequest::Hold { app, holds } => on_hold(id, app, holds, state, change),
                ClientRequest::Forget { node } => {
                    on_forget::<F>(&mut self.workers, now, id, node, state, change)
                }
                // The quorum has changed the voters already. This remembers the request and answers
                // it.
                ClientRequest::Voters { .. } => done(id, state, change),
                ClientRequest::Restart { app } => restart::<F>(view, id, app, change),
                ClientRequest::CallOff { app } => call_off::<F>(id, app, state, change),
                ClientRequest::Update { app: old, spec, only_check } => {
                    update::<F>(view, id, old, *spec, only_check, change)
                }
                ClientRequest::Apps
                | ClientRequest::Cluster
                | ClientRequest::Health
                | ClientRequest::Autoscaling
                | ClientRequest::Held
                | ClientRequest::ClaimVote(_)
                | ClientRequest::Input { .. } => {
                    unreachable!("the master answers requests that do not change the state")
                }
            };
            change.replies.push((from, id, reply));
        }
    }
}

/// The app that a request has created; none if the client sends the request for the first time.
pub(super) fn answered<F: Faults>(
    request: RequestId,
    state: &State,
    change: &StateChange,
) -> Option<AppId> {
    if F::has(Fault::ForgetRequestIds) {
        return None;
    }
    let mut known = known(state, change);
    known.find(|(_, app)| app.submission().request == request).map(|(app, _)| app)
}

fn submit<F: Faults>(
    view: &LeaderView<'_>,
    id: RequestId,
    spec: AppSpec,
    change: &mut StateChange,
) -> Reply {
    if let Some(app) = answered::<F>(id, view.state, change) {
        return Reply::Submitted { app };
    }
    match check(&spec, view.scheduler) {
        // If the spec names the state folder of an app that has ended, the new app continues
        // from that state.
        Ok(()) => {
            let left = |(_, app): &(AppId, &App)| {
                app.outcome.is_some() && !spec.state.is_empty() && app.spec().state == spec.state
            };
            let after = view.state.apps().filter(left).map(|(id, _)| id).next_back();
            admit(view, id, spec, after, change)
        }
        Err(reason) => Reply::Refused { reason },
    }
}

/// Accepts an app. If it continues from the state of another one, it starts after that one.
pub(super) fn admit(
    view: &LeaderView<'_>,
    request: RequestId,
    mut spec: AppSpec,
    after: Option<AppId>,
    change: &mut StateChange,
) -> Reply {
    // An app of the same request has the same name, but is not a conflict: the caller has
    // answered repeated requests already.
    let mut others = known(view.state, change).filter(|(id, app)| {
        app.outcome.is_none() && app.submission().request != request && Some(*id) != after
    });
    let named = |app: &App| app.spec().name == spec.name;
    let same = |app: &App| !spec.state.is_empty() && app.spec().state == spec.state;
    if let Some((app, other)) = others.find(|(_, app)| named(app) || same(app)) {
        let reason = if named(other) {
            let name = &spec.name;
            format!("{app} already has the name `{name}`: stop it, or choose another name")
        } else {
            let folder = &spec.state;
            format!("{app} already uses the state folder `{folder}`: stop it, or choose another")
        };
        return Reply::Refused { reason };
    }
    drop(others);
    if let Some(reason) = doubled_or_no_output(&spec, after, view.state, change) {
        return Reply::Refused { reason };
    }
    let new = change.delta.apps.iter().filter(|(_, app)| app.submission.is_some()).count();
    // An app that continues from one that runs takes its place.
    let old = after.and_then(|old| view.state.app(old));
    let replaced = usize::from(old.is_some_and(|old| old.outcome.is_none()));
    if view.state.running().count() + new >= APPS_RUNNING_MAX + replaced {
        let reason =
            format!("{APPS_RUNNING_MAX} apps are running, which is the limit: stop one first");
        return Reply::Refused { reason };
    }
    let id = AppId(view.state.apps.next().max(change.delta.apps.next()));
    let is_fresh = spec.state.is_empty();
    if is_fresh {
        spec.state = own_folder(id);
    }
    let seed = view.seed ^ change.stamp.term.0.rotate_left(32);
    let goes_on = spec.part.is_some();
    let token = match old.filter(|old| old.outcome.is_none() && goes_on) {
        // The new version takes over executors of the old one, which know this token.
        Some(old) => old.submission().token,
        None => xxh3_64_with_seed(&id.0.to_le_bytes(), seed),
    };
    let executors = numbers(&spec, token, view.state);
    let term = if spec.from.is_some() { outranking(id) } else { AppTerm(1) };
    let first = AppMasterRecord { term, first: term, assignment: Assignment::default() };
    let mut app = App {
        submission: Some(Max(Submission { request, spec, token, after })),
        master: is_fresh.then(|| Register::new(change.stamp, first)),
        ..App::default()
    };
    for number in executors {
        app.executors.put(number, &Register::new(change.stamp, Assignment::default()));
    }
    change.app(id, &app);
    Reply::Submitted { app: id }
}

/// Why an app would write what another one writes, or would succeed without reading its input.
pub(super) fn doubled_or_no_output(
    spec: &AppSpec,
    after: Option<AppId>,
    state: &State,
    change: &StateChange,
) -> Option<String> {
    let is_finished = |app: &App| app.outcome() == Some(&AppOutcome::Finished);
    if let Some(before) = after.filter(|it| state.app(*it).is_some_and(is_finished)) {
        return Some(format!(
            "{before} has finished, so an app that continues it would read nothing, not even new \
             input: `gear-node submit` runs the job from the beginning"
        ));
    }
    let running = known(state, change).filter(|(_, app)| app.outcome.is_none());
    spec.rivalry(&Vec::from_iter(running.map(|(id, app)| (id, app.spec()))))
}

/// Drains a worker, or lets it have work again.
fn on_drain<F: Faults>(
    id: RequestId,
    node: NodeId,
    drains: bool,
    state: &State,
    change: &mut StateChange,
) -> Reply {
    if is_done(id, state, change) && !F::has(Fault::RepeatOrders) {
        return Reply::Done;
    }
    if state.worker(node).is_none() && drains {
        return no_worker(node);
    }
    if set_member(&state.drains, &mut change.delta.drains, change.stamp.term, node, drains) {
        let what = if drains { "is being drained" } else { "can get work again" };
        change.notice(Level::Info, format!("{node} {what}"));
    }
    done(id, state, change)
}

/// Adds a key to a set of the state, or removes it, by a change of `delta`. False if that changes
/// nothing.
fn set_member<K: Ord + Clone>(
    set: &Removable<K, ()>,
    delta: &mut Removable<K, ()>,
    term: MasterTerm,
    key: K,
    is_member: bool,
) -> bool {
    let mut all = set.clone();
    all.join(delta);
    let change = match is_member {
        true if all.contains(&key) => None,
        true => Some(all.insert(term, key, ())),
        false => all.remove(&key),
    };
    change.map(|change| delta.join(&change)).is_some()
}

/// Holds an app and its later versions at their size, or ends that. False if that changes nothing.
pub(super) fn set_held(app: &App, holds: bool, state: &State, change: &mut StateChange) -> bool {
    let folder = app.spec().state.clone();
    set_member(&state.holds, &mut change.delta.holds, change.stamp.term, folder, holds)
}

fn on_hold(
    id: RequestId,
    app: AppId,
    holds: bool,
    state: &State,
    change: &mut StateChange,
) -> Reply {
    if is_done(id, state, change) {
        return Reply::Done;
    }
    let Some(held) = state.app(app) else { return no_app(app) };
    if holds && JobArguments::parse(&held.spec().arguments).range().is_none() {
        let reason = format!("{app} has a fixed number of executors, so there is nothing to hold");
        return Reply::Refused { reason };
    }
    if set_held(held, holds, state, change) {
        let what = if holds { "is held at its size" } else { "follows its load again" };
        change.notice(Level::Info, format!("{app} {what}"));
    }
    done(id, state, change)
}

/// Forgets a worker that will not return. If it does return, it counts as new.
fn on_forget<F: Faults>(
    workers: &mut WorkerReports,
    now: Time,
    id: RequestId,
    node: NodeId,
    state: &State,
    change: &mut StateChange,
) -> Reply {
    if is_done(id, state, change) && !F::has(Fault::RepeatOrders) {
        return Reply::Done;
    }
    if state.worker(node).is_none() {
        return no_worker(node);
    }
    if !workers.is_worker_silent(now, node) {
        let seconds = GRACE.as_secs();
        let reason = format!(
            "{node} has reported within the last {seconds} s: stop it first; only a node that \
                 will not return can be forgotten"
        );
        return Reply::Refused { reason };
    }
    workers.forget_worker(node, state, change);
    forget_drain(node, state, change);
    change.notice(Level::Info, format!("{node} is forgotten: an operator has asked for it"));
    done(id, state, change)
}

pub(super) fn no_app(id: AppId) -> Reply {
    Reply::Refused { reason: format!("there is no {id}, or it ended long ago") }
}

fn no_worker(node: NodeId) -> Reply {
    let reason = format!("there is no worker on {node}; `gear-node nodes` lists all nodes");
    Reply::Refused { reason }
}

/// True if a request was carried out, in this change or before.
pub(super) fn is_done(request: RequestId, state: &State, change: &StateChange) -> bool {
    state.has_done(request) || change.delta.has_done(request)
}

/// Remembers that a request was carried out, and forgets the oldest ones if there are too many.
#[inline]
pub(super) fn done(request: RequestId, state: &State, change: &mut StateChange) -> Reply {
    if !is_done(request, state, change) {
        let new = &mut change.delta.done;
        let number = state.done.next().max(new.next());
        new.put(number, &Register::new(change.stamp, request));
        forget_done(state, change);
    }
    Reply::Done
}

/// Forgets the oldest of the requests that were carried out, but not those that have created an app
/// which has not ended. The masters may have to return from such an app to the version before it,
/// however many requests come after the update.
fn forget_done(state: &State, change: &mut StateChange) {
    let lives = |(id, app): &(AppId, &App)| app.outcome.is_none() && !change.ends(*id);
    let needed = known(state, change).filter(lives).map(|(_, app)| app.submission().request);
    let needed: BTreeSet<RequestId> = needed.collect();
    let new = &change.delta.done;
    let before = state.done.iter().filter(|(number, _)| !new.is_gone(*number));
    let others = before.chain(new.iter()).filter(|(_, request)| !needed.contains(request.get()));
    let others: Vec<u64> = others.map(|(number, _)| number).collect();
    let surplus = others.len().saturating_sub(REQUESTS_REMEMBERED);
    for number in &others[..surplus] {
        change.delta.done.remove(*number);
    }
}

/// The apps of the state, and those that this change adds.
pub(super) fn known<'a>(
    state: &'a State,
    change: &'a StateChange,
) -> impl Iterator<Item = (AppId, &'a App)> {
    let known = state.apps().chain(change.delta.apps());
    known.filter(|(_, app)| app.submission.is_some())
}

/// The state folder of an app whose spec does not name one.
pub(super) fn own_folder(app: AppId) -> String {
    format!("app-{}", app.0)
}

pub(super) fn on_wish(
    id: AppId,
    wish: DesiredState,
    state: &State,
    change: &mut StateChange,
) -> Reply {
    let Some(app) = state.app(id) else { return no_app(id) };
    if wish <= app.wish.0 {
        return Reply::Done;
    }
    if app.outcome.is_some() {
        return Reply::Refused { reason: format!("{id} has ended already") };
    }
    let mut change_of_app = App { wish: Max(wish), ..App::default() };
    let never_ran = app.master.as_ref().is_none_or(|master| {
        let AppMasterRecord { term, first, assignment } = master.get();
        term <= first && assignment.place.is_none()
    });
    // An app that continues from the state of an ended one may first have to make output visible.
    let old = app.submission().after.and_then(|old| state.app(old));
    let has_ended = old.is_none_or(|old| old.outcome.is_some());
    let may_hide_output = app.spec().state != own_folder(id) && has_ended;
    let outcome = match wish {
        DesiredState::Kill => Some(AppOutcome::Killed),
        DesiredState::Stop if never_ran && !may_hide_output => Some(AppOutcome::Stopped),
        DesiredState::Stop | DesiredState::Run => None,
    };
    change_of_app.outcome = outcome.map(|outcome| Register::new(change.stamp, outcome));
    change.app(id, &change_of_app);
    Reply::Done
}

/// Checks everything in a spec that does not depend on the workers.
pub(super) fn check(spec: &AppSpec, scheduler: &Scheduler) -> Result<(), String> {
    if spec.name.is_empty() || spec.name.len() > NAME_BYTES_MAX {
        return Err(format!("an app needs a name of 1 to {NAME_BYTES_MAX} bytes"));
    }
    if spec.executors == 0 || spec.executors > EXECUTORS_PER_APP_MAX {
        let asked = spec.executors;
        return Err(format!(
            "{asked} executors requested; an app can have 1 to {EXECUTORS_PER_APP_MAX}"
        ));
    }
    for folder in [Some(&spec.state).filter(|it| !it.is_empty()), spec.from.as_ref()] {
        folder.map_or(Ok(()), |folder| check_folder(folder))?;
    }
    let labels = spec.labels.iter().map(|(name, value)| name.len() + value.len());
    let replaced = spec.part.iter().flat_map(|part| &part.processors);
    let arguments = spec.arguments.iter().chain(replaced).map(|argument| argument.len() + 1);
    let others = spec.binary.len() + spec.strategy.len() + spec.targets.len() * size_of::<u64>();
    let texts = labels.chain(arguments).sum::<usize>() + others;
    if texts > SPEC_BYTES_MAX {
        return Err(format!(
            "arguments and labels take {texts} bytes, but the limit is {SPEC_BYTES_MAX}: put them \
             in a file that every worker can read"
        ));
    }
    let known = scheduler.names().any(|name| name == spec.strategy);
    if known { Ok(()) } else { Err(scheduler.unknown(&spec.strategy)) }
}

/// Checks the name of a folder in the checkpoint store. Every kind of store must accept it, and it
/// must not lead out of the store, as `..` would.
fn check_folder(folder: &str) -> Result<(), String> {
    let is_plain = |part: &str| {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        !part.is_empty() && !part.starts_with('.') && part.bytes().all(plain)
    };
    if folder.len() <= FOLDER_BYTES_MAX && folder.split('/').all(is_plain) {
        return Ok(());
    }
    Err(format!(
        "`{folder}` is not a valid folder name in the checkpoint store: use at most \
         {FOLDER_BYTES_MAX} letters, digits, `-`, `_`, `.` and `/`; no part between two `/` may be \
         empty or begin with `.`"
    ))
}
