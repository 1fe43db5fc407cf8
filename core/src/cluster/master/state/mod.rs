//! The replicated state of the masters: apps, workers, and requests that were carried out.
//!
//! Everything is a lattice, and a change is a value of the same types that contains only what is
//! new. What only the leader needs, and can learn again within the grace time, is not part of it.

mod migrate;

use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::quorum::Replicated;
use crate::cluster::crdt::{Lattice, Map, Max, Numbered, Register, Removable};
use crate::id::{AppId, AppTerm, Epoch, ExecutorId, Incarnation, NodeId, RequestId};
use crate::protocol::control::{
    Address, AppOutcome, AppSpec, DesiredState, ProcessId, Reason, Resources, Role,
};

/// Number of parts into which the apps are divided on disk. Even with the most apps allowed, each
/// part contains few of them, so an update of one app writes little.
const PARTS: u64 = 256;
/// The name of the part with the requests that were carried out.
const REQUESTS: &str = "requests";
/// The name of the part with everything else: workers, drains, holds, and which apps were removed.
const CLUSTER: &str = "cluster";

/// The state that the masters replicate.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct State {
    /// The apps, by [`AppId`]. Apps that ended long ago are removed.
    pub apps: Numbered<App>,
    /// The workers that have reported. Those that are silent for long and have no work are removed.
    pub workers: Removable<NodeId, Register<WorkerRecord>>,
    /// Workers that are drained: they get no work, also after a restart.
    pub drains: Removable<NodeId, ()>,
    /// The state folders of the apps that are held at their size. All versions of an app have one.
    pub holds: Removable<String, ()>,
    /// Requests that were carried out and that a later request can undo, in their order. If such a
    /// request is repeated, or a copy of it arrives late, it changes nothing. Updates of apps that
    /// ran are here too, at least until the new version has ended: this marks the versions from
    /// which the masters may return.
    pub done: Numbered<Register<RequestId>>,
}

/// What a worker has reported about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WorkerRecord {
    /// Its incarnation, which changes with each start of its node.
    pub incarnation: Incarnation,
    /// The address at which its node listens.
    pub address: Address,
    /// The resources that it offers.
    pub capacity: Resources,
    /// The labels that its operator has given it.
    pub labels: BTreeMap<String, String>,
}

/// An app, or a change of one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct App {
    /// How it was submitted. Only a change that concerns something else lacks this.
    pub submission: Option<Max<Submission>>,
    /// What the user wants from it. This only rises, from run to stop to kill, so a request to stop
    /// or kill cannot be taken back.
    pub wish: Max<DesiredState>,
    /// Its app master; none until the app may start.
    pub master: Option<Register<AppMasterRecord>>,
    /// Its executors, by [`ExecutorId`]. Executors that were given up are removed.
    pub executors: Numbered<Register<Assignment>>,
    /// How many executors have replaced others.
    pub replaced_executors: Max<u64>,
    /// The first nodes that have got its binary.
    pub fetched: Map<NodeId, ()>,
    /// How it has ended; none before that.
    pub outcome: Option<Register<AppOutcome>>,
    /// The last committed epoch, for display only. The app's commit log is authoritative.
    pub committed: Max<Epoch>,
}

/// How an app was submitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Submission {
    /// The request that created the app. If it is repeated, its answer is the same app.
    pub request: RequestId,
    /// What the user submitted.
    pub spec: AppSpec,
    /// A secret: a process must know it to open a link with a process of the app.
    pub token: u64,
    /// The app whose state it continues. Its app master starts when that app has ended, and usually
    /// its processes, too. If it is another version, executors may start before.
    pub after: Option<AppId>,
}

/// The app master with the highest term that was granted.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AppMasterRecord {
    /// Its term.
    pub term: AppTerm,
    /// The term of the app's first app master.
    pub first: AppTerm,
    /// Where it has to run, and the failures before it.
    pub assignment: Assignment,
}

/// Where a process has to run, and what went wrong with its predecessors.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Assignment {
    /// The place; none while the process waits for one.
    pub place: Option<WorkerIncarnation>,
    /// How many of its predecessors in a row failed while the app made no progress.
    pub failures: u32,
    /// The reason of the last failure, also after later progress; empty if there was none.
    pub reason: Reason,
    /// The node of the last failure. The replacement avoids it if possible.
    pub avoid: Option<NodeId>,
    /// The executor that this one replaces. It is on a worker that is being drained, and is removed
    /// when this one listens.
    pub replaces: Option<ExecutorId>,
}

/// A worker, in one of its incarnations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WorkerIncarnation {
    /// The worker's node.
    pub worker: NodeId,
    /// The worker's incarnation. When it ends, the processes on the worker end with it.
    pub incarnation: Incarnation,
}

impl State {
    /// The app with this id.
    #[must_use]
    pub fn app(&self, app: AppId) -> Option<&App> {
        self.apps.get(app.0)
    }

    /// Every app, in the order of submission.
    pub fn apps(&self) -> impl DoubleEndedIterator<Item = (AppId, &App)> {
        self.apps.iter().map(|(number, app)| (AppId(number), app))
    }

    /// Every app that has not ended, in the order of submission.
    pub fn running(&self) -> impl DoubleEndedIterator<Item = (AppId, &App)> {
        self.apps().filter(|(_, app)| app.outcome.is_none())
    }

    /// What a worker has reported about itself.
    #[must_use]
    pub fn worker(&self, worker: NodeId) -> Option<&WorkerRecord> {
        self.workers.get(&worker).map(Register::get)
    }

    /// Whether [`State::done`] contains this request.
    #[must_use]
    pub(crate) fn has_done(&self, request: RequestId) -> bool {
        self.done.iter().any(|(_, done)| *done.get() == request)
    }

    /// True if an operator holds an app at its size.
    pub(crate) fn is_held(&self, app: &App) -> bool {
        self.holds.contains(&app.spec().state)
    }

    /// The binaries of all apps, each with the first nodes that have got it.
    #[must_use]
    pub fn binaries(&self) -> BTreeMap<&[u8], BTreeSet<NodeId>> {
        let mut nodes: BTreeMap<&[u8], BTreeSet<NodeId>> = BTreeMap::new();
        for (_, app) in self.apps() {
            let fetched = app.fetched.iter().map(|(node, ())| *node);
            nodes.entry(&app.spec().binary).or_default().extend(fetched);
        }
        nodes
    }
}

impl App {
    /// How it was submitted.
    ///
    /// # Panics
    /// If this is a change without a submission.
    #[must_use]
    pub fn submission(&self) -> &Submission {
        &self.submission.as_ref().expect("an app in the state has a submission").0
    }

    /// What the user submitted.
    ///
    /// # Panics
    /// If this is a change without a submission.
    #[must_use]
    pub fn spec(&self) -> &AppSpec {
        &self.submission().spec
    }

    /// The highest term that was granted to an app master.
    #[must_use]
    pub fn term(&self) -> AppTerm {
        self.master.as_ref().map_or(AppTerm(0), |master| master.get().term)
    }

    /// How many app masters and executors have replaced others.
    #[must_use]
    pub fn restarts(&self) -> u64 {
        let masters = self.master.as_ref().map_or(0, |master| {
            let AppMasterRecord { term, first, .. } = master.get();
            term.0.saturating_sub(first.0)
        });
        masters + self.replaced_executors.0
    }

    /// How it has ended; none before that.
    #[must_use]
    pub fn outcome(&self) -> Option<&AppOutcome> {
        self.outcome.as_ref().map(Register::get)
    }

    /// Its executors, in order.
    pub fn executors(&self) -> impl Iterator<Item = (ExecutorId, &Assignment)> {
        let executor = |number| ExecutorId(u32::try_from(number).unwrap_or(u32::MAX));
        self.executors.iter().map(move |(number, it)| (executor(number), it.get()))
    }

    /// The app master and the executors.
    pub fn processes(&self, app: AppId) -> impl Iterator<Item = (ProcessId, &Assignment)> {
        let master = self.master.iter().map(move |master| {
            let AppMasterRecord { term, assignment, .. } = master.get();
            (ProcessId { app, role: Role::AppMaster(*term) }, assignment)
        });
        let executors = self.executors();
        master.chain(executors.map(move |(executor, assignment)| {
            (ProcessId { app, role: Role::Executor(executor) }, assignment)
        }))
    }

    /// The resources that a process of the app takes.
    #[must_use]
    pub fn resources(&self, role: Role) -> Resources {
        match role {
            Role::AppMaster(_) => self.spec().app_master,
            Role::Executor(_) => self.spec().executor,
        }
    }
}

impl Lattice for App {
    #[inline]
    fn join(&mut self, other: &Self) -> bool {
        self.submission.join(&other.submission)
            | self.wish.join(&other.wish)
            | self.master.join(&other.master)
            | self.executors.join(&other.executors)
            | self.replaced_executors.join(&other.replaced_executors)
            | self.fetched.join(&other.fetched)
            | self.outcome.join(&other.outcome)
            | self.committed.join(&other.committed)
    }
}

impl Lattice for State {
    #[inline]
    fn join(&mut self, other: &Self) -> bool {
        self.apps.join(&other.apps)
            | self.workers.join(&other.workers)
            | self.drains.join(&other.drains)
            | self.holds.join(&other.holds)
            | self.done.join(&other.done)
    }
}

/// The number of the part that contains an app.
fn part_of(app: u64) -> u64 {
    app % PARTS
}

impl Replicated for State {
    #[inline]
    fn from_version_1(parts: &[&[u8]]) -> Option<Self> {
        migrate::from_version_1(parts)
    }

    fn parts(&self) -> Vec<String> {
        let mut numbers: BTreeSet<_> = self.apps.iter().map(|(app, _)| part_of(app)).collect();
        // The parts of removed apps are written too, so that these apps leave the disk.
        for (first, last) in self.apps.gone() {
            numbers.extend((first..=last).take(PARTS as usize).map(part_of));
        }
        let apps = numbers.into_iter().map(|part| format!("apps-{part}"));
        let requests = (self.done != Numbered::default()).then(|| REQUESTS.to_owned());
        apps.chain([CLUSTER.to_owned()]).chain(requests).collect()
    }

    #[inline]
    fn part(&self, name: &str) -> Self {
        match name.strip_prefix("apps-").and_then(|part| part.parse().ok()) {
            Some(part) => {
                let apps = self.apps.only(|app| part_of(app) == part);
                Self { apps, ..Self::default() }
            }
            None if name == REQUESTS => Self { done: self.done.clone(), ..Self::default() },
            None => Self {
                apps: self.apps.removals(),
                workers: self.workers.clone(),
                drains: self.drains.clone(),
                holds: self.holds.clone(),
                ..Self::default()
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::cluster::crdt::{Stamp, laws};
    use crate::id::MasterTerm;

    fn stamp() -> impl Strategy<Value = Stamp> {
        (1..3_u64, 1..4_u64).prop_map(|(term, counter)| Stamp { term: MasterTerm(term), counter })
    }

    fn assignment() -> impl Strategy<Value = Register<Assignment>> {
        (stamp(), 0..2_u32, prop::option::of(0..2_u64)).prop_map(|(stamp, failures, worker)| {
            let place = worker.map(|worker| WorkerIncarnation {
                worker: NodeId(worker),
                ..WorkerIncarnation::default()
            });
            Register::new(stamp, Assignment { place, failures, ..Assignment::default() })
        })
    }

    fn app() -> impl Strategy<Value = App> {
        let executors = prop::collection::vec((1..4_u64, prop::option::of(assignment())), 0..4);
        let submission = prop::option::of(
            (0..2_u64).prop_map(|token| Max(Submission { token, ..Submission::default() })),
        );
        let wish = prop_oneof![
            Just(DesiredState::Run),
            Just(DesiredState::Stop),
            Just(DesiredState::Kill)
        ];
        let outcome = prop_oneof![Just(AppOutcome::Finished), Just(AppOutcome::Killed)];
        let outcome = prop::option::of((stamp(), outcome));
        let outcome = outcome.prop_map(|it| it.map(|(stamp, it)| Register::new(stamp, it)));
        let nodes = prop::collection::vec(0..3_u64, 0..3);
        (submission, wish, executors, outcome, nodes, 0..3_u64).prop_map(
            |(submission, wish, executors, outcome, nodes, committed)| {
                let mut app = App { submission, wish: Max(wish), outcome, ..App::default() };
                app.committed = Max(Epoch(committed));
                app.fetched = nodes.into_iter().map(|node| (NodeId(node), ())).collect();
                for (number, assignment) in executors {
                    match assignment {
                        Some(assignment) => {
                            app.executors.put(number, &assignment);
                        }
                        None => app.executors.remove(number),
                    }
                }
                app
            },
        )
    }

    fn state() -> impl Strategy<Value = State> {
        // Some apps are in the same part.
        let number = prop_oneof![1..4_u64, 255..260_u64];
        let apps = prop::collection::vec((number, prop::option::of(app())), 0..5);
        (apps, prop::collection::vec((0..3_u64, any::<bool>()), 0..4)).prop_map(
            |(apps, workers)| {
                let mut state = State::default();
                for (number, app) in apps {
                    match app {
                        Some(app) => {
                            state.apps.put(number, &app);
                        }
                        None => state.apps.remove(number),
                    }
                }
                for (node, stays) in workers {
                    let record = Register::new(Stamp::ZERO, WorkerRecord::default());
                    state.workers.insert(MasterTerm(1), NodeId(node), record);
                    state.drains.insert(MasterTerm(1), NodeId(node), ());
                    if !stays {
                        state.drains.remove(&NodeId(node));
                        state.workers.remove(&NodeId(node));
                    }
                }
                state
            },
        )
    }

    proptest! {
        #[test]
        fn an_app_is_a_lattice(a in app(), b in app(), c in app()) {
            laws::hold(&a, &b, &c)?;
        }

        #[test]
        fn the_apps_are_a_lattice(a in state(), b in state(), c in state()) {
            // Only the apps: these random states give the same stamp to different workers, which
            // leaders never do.
            let apps = |state: &State| State { apps: state.apps.clone(), ..State::default() };
            laws::hold(&apps(&a), &apps(&b), &apps(&c))?;
        }

        #[test]
        fn the_parts_are_the_whole(state in state()) {
            let mut joined = State::default();
            for name in state.parts() {
                joined.join(&state.part(&name));
            }
            prop_assert_eq!(joined, state);
        }

        #[test]
        fn a_change_writes_the_parts_that_it_changes(state in state(), change in state()) {
            let apps = State { apps: change.apps, ..State::default() };
            let mut disk: BTreeMap<_, _> =
                state.parts().into_iter().map(|name| (name.clone(), state.part(&name))).collect();
            let mut next = state;
            next.join(&apps);
            for name in apps.parts() {
                let part = next.part(&name);
                disk.insert(name, part);
            }
            let mut joined = State::default();
            for part in disk.values() {
                joined.join(part);
            }
            prop_assert_eq!(joined, next);
        }

        #[test]
        fn a_removed_app_stays_removed(mut state in state(), older in state(), app in 1..4_u64) {
            state.apps.remove(app);
            state.join(&older);
            prop_assert!(state.app(AppId(app)).is_none());
        }
    }
}
