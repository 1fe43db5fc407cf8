//! Reads version 1 of the masters' state, which the releases up to 0.1.1 have stored.
//!
//! Each master migrates its own disk, and those with the same state get the same result.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use serde::Deserialize;
use xxhash_rust::xxh3::xxh3_64;

use super::{App, AppMasterRecord, Assignment, State, Submission, WorkerIncarnation, WorkerRecord};
use crate::cluster::crdt::{Lattice as _, Map, Max, Numbered, Register, Removable};
use crate::id::{AppId, AppTerm, Epoch, ExecutorId, NodeId, RequestId};
use crate::protocol::control::{
    AppOutcome, AppSpec, DesiredState, Reason, ReasonKind, ReplacedPart, Resources,
};

#[derive(Deserialize)]
struct StateV1 {
    apps: Numbered<AppV1>,
    workers: Removable<NodeId, Register<WorkerRecord>>,
    /// It also has the hash of the state folder of each app that is held.
    drains: Removable<NodeId, ()>,
    done: Numbered<Register<RequestId>>,
}

#[derive(Deserialize)]
struct AppV1 {
    submission: Option<SubmissionV1>,
    wish: Max<DesiredState>,
    master: Option<Register<(AppTerm, AppTerm, AssignmentV1)>>,
    executors: Numbered<Register<AssignmentV1>>,
    fetched: Map<NodeId, ()>,
    outcome: Option<Register<AppOutcome>>,
    committed: Max<Epoch>,
}

#[derive(Deserialize)]
struct SubmissionV1 {
    request: RequestId,
    spec: AppSpecV1,
    token: u64,
    after: Option<AppId>,
}

#[derive(Deserialize)]
struct AppSpecV1 {
    name: String,
    binary: Vec<u8>,
    /// A replaced part stands in front: see [`split_part`].
    arguments: Vec<String>,
    executors: u32,
    executor: Resources,
    app_master: Resources,
    labels: BTreeMap<String, String>,
    strategy: String,
    priority: i32,
    state: String,
    from: Option<String>,
}

#[derive(Deserialize)]
struct AssignmentV1 {
    place: Option<WorkerIncarnation>,
    failures: u32,
    /// Its first words tell its kind.
    reason: String,
    avoid: Option<NodeId>,
    replaces: Option<ExecutorId>,
}

/// The state that has these encoded parts; none if one of them is not of version 1.
#[inline]
pub(super) fn from_version_1(parts: &[&[u8]]) -> Option<State> {
    let mut all = State::default();
    for part in parts {
        let StateV1 { apps, workers, drains, done } = postcard::from_bytes_exact(part).ok()?;
        all.join(&State { apps: apps.map(app), workers, drains, done, ..State::default() });
    }
    let folders = all.apps().filter_map(|(_, app)| Some(&app.submission.as_ref()?.0.spec.state));
    let folders: BTreeMap<NodeId, &String> =
        folders.map(|folder| (NodeId(xxh3_64(folder.as_bytes())), folder)).collect();
    let holds = all.drains.with_keys(|key| folders.get(key).map(|it| (*it).clone()));
    let drains = all.drains.with_keys(|key| (!folders.contains_key(key)).then_some(*key));
    Some(State { holds, drains, ..all })
}

#[inline]
fn app(old: AppV1) -> App {
    let AppV1 { submission, wish, master, executors, fetched, outcome, committed } = old;
    let submission = submission.map(|SubmissionV1 { request, spec, token, after }| {
        Max(Submission { request, spec: app_spec(spec), token, after })
    });
    let record = |(term, first, old)| AppMasterRecord { term, first, assignment: assignment(old) };
    let master = master.map(|it| it.map(record));
    let executors = executors.map(|it| it.map(assignment));
    let gone = executors.gone().map(|(first, last)| last.saturating_add(1).saturating_sub(first));
    let numbers = gone.fold(executors.len() as u64, u64::saturating_add);
    let replaced = submission.as_ref().map_or(0, |Max(Submission { spec, .. })| {
        match spec.range() {
            // The steps of such an app took numbers too, so each replacement has skipped one.
            Some(_) => (executors.next() - 1).saturating_sub(numbers),
            None => numbers.saturating_sub(spec.executors.into()),
        }
    });
    let replaced_executors = Max(replaced);
    App { submission, wish, master, executors, replaced_executors, fetched, outcome, committed }
}

fn app_spec(old: AppSpecV1) -> AppSpec {
    let (part, arguments) = match split_part(&old.arguments) {
        Some((part, own)) => (Some(part), own.to_vec()),
        None => (None, old.arguments),
    };
    AppSpec {
        name: old.name,
        binary: old.binary,
        arguments,
        executors: old.executors,
        executor: old.executor,
        app_master: old.app_master,
        labels: old.labels,
        strategy: old.strategy,
        priority: old.priority,
        state: old.state,
        from: old.from,
        part,
        // The program of such an app cannot run any more. Its update names the targets.
        targets: BTreeSet::new(),
    }
}

/// The part that arguments announce, and the arguments behind it. The first one has a NUL, the
/// number of the processors, whose names follow it, and the executors of the whole app.
fn split_part(arguments: &[String]) -> Option<(ReplacedPart, &[String])> {
    let (first, rest) = arguments.split_first()?;
    let (names, executors) = first.strip_prefix('\0')?.split_once(' ')?;
    let (names, own) = rest.split_at_checked(names.parse().ok()?)?;
    let processors = names.iter().cloned().collect();
    Some((ReplacedPart { processors, executors: executors.parse().ok()? }, own))
}

fn assignment(old: AssignmentV1) -> Assignment {
    let AssignmentV1 { place, failures, reason: text, avoid, replaces } = old;
    let kinds = [
        ("this may pass: ", ReasonKind::Outage),
        ("this node cannot run processes now: ", ReasonKind::NodeNotReady),
        ("it was stopped by its node", ReasonKind::Stopped),
    ];
    let kind = kinds.iter().find(|it| text.starts_with(it.0)).map_or(ReasonKind::Other, |it| it.1);
    Assignment { place, failures, reason: Reason { kind, text }, avoid, replaces }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::cluster::crdt::Stamp;
    use crate::id::MasterTerm;

    /// Postcard encodes a struct as the tuple of its fields.
    fn app_v1(arguments: &[&str], live: u64, gone: (u64, u64)) -> impl serde::Serialize {
        let (none, room) = (None::<u8>, Resources::default());
        let labels = BTreeMap::<String, String>::new();
        let spec = ("a", "binary", arguments, 2_u32, room, room, labels, "", 0, "app-1", none);
        let failed =
            Register::new(Stamp::ZERO, (none, 3_u32, "this may pass: no route", none, none));
        let executors = (BTreeMap::from([(live, failed)]), BTreeMap::from([gone]));
        let submission = Some((RequestId::default(), spec, 7_u64, none));
        (submission, DesiredState::Run, none, executors, Map::<NodeId, ()>::default(), none, 5_u64)
    }

    #[test]
    fn holds_parts_restarts_and_reasons_get_their_fields() {
        let (nothing, mut drains) = (BTreeMap::<u8, u8>::new(), Removable::default());
        let no_workers = Removable::<NodeId, ()>::default();
        drains.insert(MasterTerm(1), NodeId(xxh3_64(b"app-1")), ());
        drains.insert(MasterTerm(1), NodeId(11), ());
        let apps = BTreeMap::from([
            (1_u64, app_v1(&["--autoscale-executors=1..3"], 4, (1, 1))),
            (2, app_v1(&["\u{0}1 1", "count", "--fast"], 5, (1, 4))),
        ]);
        let (mut first, mut second, empty) = (vec![], vec![], (&nothing, &nothing));
        let part = ((apps, &nothing), &no_workers, &no_workers, empty);
        postcard::to_extend(&part, &mut first).expect("it is plain data");
        let part = (empty, &no_workers, &drains, empty);
        postcard::to_extend(&part, &mut second).expect("it is plain data");
        let state = from_version_1(&[&first, &second]).expect("it is of version 1");
        let [ranged, part] = [1, 2].map(|id| state.app(AppId(id)).expect("it is kept"));
        assert!(state.is_held(ranged) && state.drains.keys().eq([&NodeId(11)]));
        assert_eq!((ranged.restarts(), part.restarts()), (2, 3));
        let replaced = ReplacedPart { processors: ["count".into()].into(), executors: 1 };
        assert_eq!((&part.spec().part, &*part.spec().arguments[0]), (&Some(replaced), "--fast"));
        assert!(part.executors().all(|(_, it)| it.reason == Reason::outage("no route")));
        assert_eq!(from_version_1(&[&first[1..]]), None);
    }
}
