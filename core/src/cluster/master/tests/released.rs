//! The states that the releases have encoded lose nothing in their migration.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use crate::cluster::crdt::{Lattice as _, Map, Numbered, Register, Removable};
use crate::cluster::master::quorum::Replicated as _;
use crate::cluster::master::state::{
    App, AppMasterRecord, Assignment, State, WorkerIncarnation, WorkerRecord,
};
use crate::id::{AppId, AppTerm, Epoch, ExecutorId, NodeId, RequestId};
use crate::protocol::control::{AppOutcome, AppSpec, DesiredState, Resources};

const SAMPLES: [&str; 4] = [
    include_str!("../../../../../tests/fixtures/released/messages.txt"),
    include_str!("../../../../../tests/fixtures/released/de59f94f/messages.txt"),
    include_str!("../../../../../tests/fixtures/released/137cd92b/messages.txt"),
    include_str!("../../../../../tests/fixtures/released/1bc25d99/messages.txt"),
];

// The fields of version 1. Postcard encodes a struct as the tuple of its fields.
type NeedsV1 = (u32, Resources, Resources, BTreeMap<String, String>, String, i32);
type SpecV1 = (String, Vec<u8>, Vec<String>, NeedsV1, String, Option<String>);
type AssignmentV1 = (Option<WorkerIncarnation>, u32, String, Option<NodeId>, Option<ExecutorId>);
type AppV1 = (
    Option<(RequestId, SpecV1, u64, Option<AppId>)>,
    DesiredState,
    Option<Register<(AppTerm, AppTerm, AssignmentV1)>>,
    Numbered<Register<AssignmentV1>>,
    (Map<NodeId, ()>, Option<Register<AppOutcome>>, Epoch),
);

type StateV1 = (
    Numbered<AppV1>,
    Removable<NodeId, Register<WorkerRecord>>,
    Removable<NodeId, ()>,
    Numbered<Register<RequestId>>,
);

fn as_version_1(app: App) -> AppV1 {
    let spec = |it: AppSpec| {
        let needs = (it.executors, it.executor, it.app_master, it.labels, it.strategy, it.priority);
        (it.name, it.binary, it.arguments, needs, it.state, it.from)
    };
    let assignment =
        |it: Assignment| (it.place, it.failures, it.reason.text, it.avoid, it.replaces);
    let master = |it: AppMasterRecord| (it.term, it.first, assignment(it.assignment));
    (
        app.submission.map(|it| (it.0.request, spec(it.0.spec), it.0.token, it.0.after)),
        app.wish.0,
        app.master.map(|it| it.map(master)),
        app.executors.map(|it| it.map(assignment)),
        (app.fetched, app.outcome, app.committed.0),
    )
}

#[test]
fn each_field_of_a_released_state_is_kept() {
    let mut compared = 0;
    let lines = SAMPLES.iter().flat_map(|it| it.lines());
    for digits in lines.filter_map(|line| line.strip_prefix("State ")) {
        let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("a byte");
        let stored: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect();
        let (apps, workers, drains, done) =
            postcard::from_bytes_exact::<StateV1>(&stored).expect("it is a state of version 1");
        let state = State::from_version_1(&[&stored]).expect("it is read");
        // Each master joins what it reads, which drops what is both there and removed.
        let mut others = State::default();
        others.join(&State { workers, drains, done, ..State::default() });
        assert_eq!(state.holds.keys().count(), 0, "{digits}");
        let (no_apps, holds) = Default::default();
        assert_eq!(State { apps: no_apps, holds, ..state.clone() }, others, "{digits}");
        for (number, app) in apps.iter().filter(|(number, _)| !apps.is_gone(*number)) {
            let migrated = state.app(AppId(number)).cloned().map(as_version_1);
            assert_eq!(migrated.as_ref(), Some(app), "{digits}");
            compared += 1;
        }
    }
    assert!(compared >= SAMPLES.len(), "only {compared} apps");
}
