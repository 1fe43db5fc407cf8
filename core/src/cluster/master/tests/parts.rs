//! New versions that replace only a part of an app: which executors continue.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::world::{World, executor, spec};
use crate::common::fault::NoFaults;
use crate::id::{AppId, Epoch, ExecutorId, NodeId};
use crate::protocol::control::{
    AppOutcome, AppSpec, ClientRequest, ControlMessage, DesiredState, Peer, Reply,
};
use crate::time::{Duration, millis, seconds};

const SECOND: Duration = seconds(1);

type Cluster = World<NoFaults>;

/// A cluster with an app that has this many executors and has committed epoch 5.
fn with_app(workers: u64, executors: u32) -> (Cluster, AppId) {
    let mut world = Cluster::with_workers(1, workers, 4);
    let app = world.submit(spec("words", executors));
    world.run(SECOND);
    assert!(world.is_complete(app));
    world.app_master(app).report().committed = Epoch(5);
    world.run(2 * SECOND);
    (world, app)
}

/// Replaces a part of an app, for which the new version wants one more executor.
fn update(world: &mut Cluster, app: AppId, executors: u32) -> AppId {
    let spec = AppSpec { binary: b"second".to_vec(), ..spec("words", executors) };
    let spec = Box::new(spec.in_part(["count".to_string()].into(), 1));
    match world.command(ClientRequest::Update { app, spec, only_check: false }) {
        Reply::Submitted { app } => app,
        reply => panic!("{reply:?}"),
    }
}

/// The executors that the leader has granted to an app.
fn granted(world: &mut Cluster, app: AppId) -> Vec<u32> {
    let heard = world.app_master(app).heard.as_ref().expect("the leader has answered it");
    heard.executors.keys().map(|it| it.0).collect()
}

#[test]
fn the_executors_of_the_version_before_go_on() {
    let (mut world, old) = with_app(2, 2);
    let new = update(&mut world, old, 2);
    world.run(2 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
    assert_eq!(world.app(old).outcome(), Some(&AppOutcome::Stopped));
    assert_eq!(granted(&mut world, new), [1, 2, 3]);
    // Two of them were launched for the old version.
    assert_eq!((world.executors(old), world.executors(new)), (vec![1, 2], vec![3]));
    // Those that run the first binary continue once more, and the other one is replaced.
    let next = update(&mut world, new, 2);
    world.run(2 * SECOND);
    assert!(world.is_complete(next), "{:?}", world.app(next));
    assert_eq!(granted(&mut world, next), [1, 2, 4]);
    assert_eq!(world.app(next).restarts(), 0, "numbers were skipped, and none was replaced");
    let launched = [old, new, next].map(|app| world.executors(app));
    assert_eq!(launched, [vec![1, 2], vec![], vec![4]]);
    world.command(ClientRequest::Wish { app: next, wish: DesiredState::Kill });
    world.run(SECOND);
    assert_eq!(world.children.len(), 0);
}

/// The next leader hears that the old version has stopped before it hears from the workers.
#[test]
fn executors_also_go_on_if_the_old_version_has_stopped_without_a_leader() {
    let (mut world, old) = with_app(2, 2);
    world.stubborn = true;
    let new = update(&mut world, old, 2);
    assert_eq!(world.app(old).wish.0, DesiredState::Stop);
    world.app_master(old).report().outcome = Some(AppOutcome::Stopped);
    world.stop_master(1);
    world.start_master(1);
    while world.leader().is_none() {
        world.run(millis(10));
    }
    // The leader asks silent workers for their reports once a second.
    for worker in [11, 12] {
        world.known.insert(worker, BTreeSet::new());
    }
    world.run(4 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
    assert_eq!((world.executors(old), world.executors(new)), (vec![1, 2], vec![3]));
}

/// The next leader hears of the end before it knows all executors that can continue.
#[test]
fn an_executor_that_has_exited_at_the_end_of_the_old_version_is_not_replaced_there() {
    let (mut world, old) = with_app(2, 2);
    world.stubborn = true;
    let new = update(&mut world, old, 2);
    let report = world.app_master(old).report();
    (report.lost, report.outcome) = (vec![ExecutorId(2)], Some(AppOutcome::Stopped));
    world.stop_master(1);
    let worker = world.worker_of(executor(old, 2));
    world.exit(executor(old, 2));
    world.start_master(1);
    while world.leader().is_none() {
        world.run(millis(10));
    }
    for other in [11, 12].into_iter().filter(|other| Some(*other) != worker) {
        world.known.insert(other, BTreeSet::new());
    }
    world.run(4 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
    assert!(!world.launched.contains(&executor(old, 3)), "{:?}", world.notices);
}

#[test]
fn executors_that_the_app_master_has_given_up_do_not_go_on() {
    let (mut world, old) = with_app(2, 2);
    world.stubborn = true;
    let new = update(&mut world, old, 2);
    let report = world.app_master(old).report();
    (report.lost, report.outcome) = (vec![ExecutorId(2)], Some(AppOutcome::Stopped));
    world.run(2 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
    // The number of the lost one is not given out again.
    assert_eq!(granted(&mut world, new), [1, 3, 4]);
    assert_eq!((world.executors(old), world.executors(new)), (vec![1], vec![3, 4]));
}

#[test]
fn no_worker_takes_an_executor_for_one_of_another_version() {
    let (mut world, old) = with_app(2, 2);
    world.stubborn = true;
    let new = update(&mut world, old, 2);
    assert_eq!((world.executors(old), world.executors(new)), (vec![1, 2], vec![3]));
    // The one that replaces it has the same number as that of the new part.
    world.exit(executor(old, 2));
    world.run(SECOND);
    assert_eq!((world.executors(old), world.executors(new)), (vec![1, 3], vec![3]));
    world.stubborn = false;
    world.run(2 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
    assert_eq!(granted(&mut world, new), [1, 4, 5]);
    assert_eq!((world.executors(old), world.executors(new)), (vec![1], vec![4, 5]));
}

#[test]
fn an_executor_that_ends_with_the_version_before_is_replaced_once() {
    let (mut world, old) = with_app(2, 2);
    world.stubborn = true;
    let new = update(&mut world, old, 2);
    world.exit(executor(old, 2));
    world.run(SECOND);
    assert_eq!((world.executors(old), world.executors(new)), (vec![1, 3], vec![3]));
    // While the leader stores the answer to a request, it hears of both ends. So it decides them
    // with one change.
    let id = world.request_id();
    world.tell(1, id, ClientRequest::Drain { node: NodeId(11), drains: false });
    world.exit(executor(new, 3));
    let from = Peer::AppMaster(old, world.app(old).term());
    let report = world.app_master(old).report();
    report.number += 1;
    report.outcome = Some(AppOutcome::Stopped);
    let report = ControlMessage::AppReport(report.clone());
    world.tell_masters(from, &report);
    world.run(2 * SECOND);
    assert_eq!(granted(&mut world, new), [1, 4, 5]);
}

#[test]
fn a_new_part_that_cannot_start_leaves_the_app_alone() {
    let (mut world, old) = with_app(2, 2);
    world.crash = true;
    let new = update(&mut world, old, 2);
    world.run(3 * SECOND);
    assert!(matches!(world.app(new).outcome(), Some(AppOutcome::Failed { .. })));
    assert_eq!((world.app(old).wish.0, world.is_complete(old)), (DesiredState::Run, true));
    world.crash = false;
    let next = update(&mut world, old, 2);
    world.run(2 * SECOND);
    assert!(world.is_complete(next), "{:?}", world.app(next));
    // The version that has failed had executors 3 to 5.
    assert_eq!(granted(&mut world, next), [1, 2, 6]);
}

#[test]
fn no_executor_goes_on_if_the_app_before_is_killed() {
    let (mut world, old) = with_app(2, 2);
    world.stubborn = true;
    let new = update(&mut world, old, 2);
    assert_eq!(
        world.command(ClientRequest::Wish { app: old, wish: DesiredState::Kill }),
        Reply::Done
    );
    world.run(2 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
    assert_eq!((world.executors(old), world.executors(new)), (vec![], vec![1, 2, 3]));
}

#[test]
fn after_a_restart_or_a_return_the_whole_app_runs_one_binary() {
    for restarts in [true, false] {
        let (mut world, old) = with_app(2, 2);
        let new = update(&mut world, old, 2);
        world.run(2 * SECOND);
        let next = AppId(new.0 + 1);
        if restarts {
            let reply = world.command(ClientRequest::Restart { app: new });
            assert_eq!(reply, Reply::Submitted { app: next });
        } else {
            let reason = "a task has panicked".to_string();
            world.app_master(new).report().outcome = Some(AppOutcome::Failed { reason });
        }
        world.run(3 * SECOND);
        assert!(world.is_complete(next), "{:?}", world.app(next));
        let launched = [old, new, next].map(|app| world.executors(app));
        assert_eq!(launched, [vec![], vec![], vec![1, 2]]);
        let binary: &[u8] = if restarts { b"second" } else { b"binary" };
        let submission = world.app(next).submission();
        assert_eq!((&*submission.spec.binary, submission.spec.part.clone()), (binary, None));
        // Processes of the other versions do not get in.
        assert_ne!(submission.token, world.app(old).submission().token);
    }
}

#[test]
fn another_app_does_not_get_the_room_for_the_new_part() {
    let (mut world, old) = with_app(1, 3);
    world.stubborn = true;
    let new = update(&mut world, old, 3);
    let other = world.submit(spec("other", 1));
    world.run(SECOND);
    assert_eq!(world.executors(other), [] as [u32; 0], "the new part has the last slot");
    world.stubborn = false;
    world.run(2 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
    assert_eq!(world.executors(other), [] as [u32; 0]);
}
