//! On which workers processes run after others have failed.

use super::updates::{Cluster, SECOND};
use super::world::{app_master, spec};
use crate::cluster::master::duties::RESTART_BACKOFF_MAX;
use crate::id::NodeId;
use crate::protocol::control::{ClientRequest, Reason, Reply};

#[test]
fn an_app_leaves_each_worker_on_which_it_fails() {
    let mut world = Cluster::with_workers(1, 3, 4);
    world.bad = [11, 12].into();
    let app = world.submit(spec("words", 1));
    world.run(3 * SECOND);
    assert!(world.is_complete(app), "{:?}", world.app(app));
    assert!(world.children.keys().all(|(worker, _)| *worker == 13));
}

#[test]
fn no_app_begins_on_a_worker_that_could_run_no_process() {
    let mut world = Cluster::with_workers(1, 2, 4);
    (world.bad, world.reason) = ([11].into(), Reason::node_not_ready("no disk"));
    let first = world.submit(spec("first", 1));
    world.run(3 * SECOND);
    assert!(world.is_complete(first), "{:?}", world.app(first));
    assert!(world.app(first).restarts() > 0, "it has begun on that worker");
    let second = world.submit(spec("second", 1));
    world.run(SECOND);
    assert!(world.is_complete(second), "{:?}", world.app(second));
    assert_eq!(world.app(second).restarts(), 0);
    // It is better than none.
    world.bad.clear();
    let third = world.submit(spec("third", 4));
    world.run(SECOND);
    assert!(world.is_complete(third), "{:?}", world.app(third));
}

#[test]
fn an_app_runs_on_if_no_process_can_start_where_a_drain_moves_it() {
    let mut world = Cluster::with_workers(1, 2, 4);
    let app = world.submit(spec("words", 2));
    world.run(SECOND);
    assert!(world.is_complete(app), "{:?}", world.app(app));
    let stays = world.worker_of(app_master(app, 1)).expect("it runs");
    let leaves = if stays == 11 { 12 } else { 11 };
    world.bad = [stays].into();
    let drain = ClientRequest::Drain { node: NodeId(leaves), drains: true };
    assert_eq!(world.command(drain), Reply::Done);
    for _ in 0..120 {
        world.run(SECOND);
        // The third one is to replace the one that has to leave, and fails in each try.
        assert_eq!((world.app(app).outcome(), world.app(app).executors.len()), (None, 3));
    }
    world.bad.clear();
    world.run(RESTART_BACKOFF_MAX + 3 * SECOND);
    assert!(world.is_complete(app), "{:?}", world.app(app));
    assert!(world.children.keys().all(|(worker, _)| *worker == stays));
}
