//! What a new leader hears late, or in another order than it happened.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};

use super::updates::{Cluster, SECOND, with_app};
use super::world::{app_master, executor, spec};
use crate::common::limits::GRACE;
use crate::id::{Incarnation, MasterTerm, NodeId};
use crate::protocol::control::{
    Address, AppOutcome, ClientRequest, ControlMessage, DesiredState, Peer, Resources, WorkerReport,
};
use crate::time::millis;

#[test]
fn a_worker_is_heard_again_after_a_late_report_of_its_earlier_life() {
    let mut world = Cluster::with_workers(1, 1, 4);
    let late = WorkerReport {
        worker: NodeId(11),
        incarnation: Incarnation(99),
        number: 7,
        follows: MasterTerm(0),
        address: Address("w11".into()),
        capacity: Resources { slots: 4, memory: 1 << 30 },
        labels: BTreeMap::new(),
        processes: BTreeMap::new(),
    };
    world.tell_masters(Peer::Node(NodeId(11)), &ControlMessage::WorkerReport(late));
    world.run(GRACE + SECOND);
    let app = world.submit(spec("words", 1));
    world.run(SECOND);
    assert!(world.is_complete(app), "{:?}", world.app(app));
}

/// Clients repeat their requests until a master leads. So a new leader gets them before it has
/// heard all workers.
#[test]
fn an_app_that_is_submitted_to_a_new_leader_is_spread_over_all_workers() {
    let mut world = Cluster::with_workers(3, 3, 4);
    let first = world.leader().expect("a master leads");
    world.stop_master(first);
    while world.leader().is_none() {
        world.run(millis(10));
    }
    let leader = world.leader().expect("it was just seen");
    // Two workers are heard a little later than the other one.
    for worker in [12, 13] {
        world.known.insert(worker, BTreeSet::new());
    }
    let id = world.request_id();
    world.tell(leader, id, ClientRequest::Submit(Box::new(spec("words", 3))));
    world.run(millis(150));
    world.known.clear();
    world.run(SECOND);
    let workers: BTreeSet<u64> = world.children.keys().map(|(worker, _)| *worker).collect();
    assert_eq!(workers, [11, 12, 13].into(), "{:?}", world.launched);
}

#[test]
fn executors_that_have_exited_with_their_app_are_not_started_again() {
    let (mut world, app) = with_app();
    world.stubborn = true;
    world.command(ClientRequest::Wish { app, wish: DesiredState::Stop });
    let launched = world.launched.len();
    world.stop_master(1);
    // The app stops while there is no leader, and the next one hears the workers first.
    let process = app_master(app, 1);
    let worker = world.worker_of(process).expect("the app master runs");
    let master = world.children.get_mut(&(worker, process)).expect("it was just seen");
    master.report().outcome = Some(AppOutcome::Stopped);
    master.silent = true;
    for number in [1, 2] {
        world.exit(executor(app, number));
    }
    world.start_master(1);
    world.run(SECOND);
    let master = world.children.get_mut(&(worker, process)).expect("it still runs");
    master.silent = false;
    world.run(SECOND);
    assert_eq!(world.app(app).outcome(), Some(&AppOutcome::Stopped));
    assert_eq!(world.launched.len(), launched, "{:?}", world.notices);
}
