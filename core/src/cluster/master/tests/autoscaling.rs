//! How the leader grants and ends the executors of an app with a range.

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt::Debug;

use super::updates::{Cluster, SECOND};
use super::world::{World, executor, spec};
use crate::common::fault::{Fault, Faults, NoFaults};
use crate::id::{AppId, ExecutorId, NodeId};
use crate::protocol::control::{
    AppSpec, AutoscalingStatus, ClientRequest, Decision, Demand, DesiredState, Reply,
};
use crate::protocol::control::{Resources, ScalingAllowance};

fn submit<F: Faults + Debug>(world: &mut World<F>) -> AppId {
    let arguments = vec!["--autoscale-executors=1..6".into()];
    let app = world.submit(AppSpec { arguments, ..spec("words", 1) });
    world.run(SECOND);
    app
}

fn ask<F: Faults + Debug>(world: &mut World<F>, app: AppId, wanted: u32, spare: &[u32]) {
    let spare = spare.iter().copied().map(ExecutorId).collect();
    let decision = Some((wanted.into(), Decision::default()));
    world.app_master(app).demand = Some(Demand { wanted, spare, decision });
    world.run(SECOND);
}

fn status(world: &mut Cluster) -> AutoscalingStatus {
    let Reply::Autoscaling(status) = world.command(ClientRequest::Autoscaling) else { panic!() };
    status
}

#[test]
fn an_app_grows_onto_a_node_that_joins_and_stays_in_its_range() {
    let mut world = Cluster::with_workers(1, 1, 2);
    let app = submit(&mut world);
    assert_eq!(status(&mut world).nodes_wanted, Some(2));
    ask(&mut world, app, 5, &[]);
    assert_eq!((world.executors(app).len(), status(&mut world).nodes_wanted), (2, Some(4)));
    world.start_worker(12, 8, &[]);
    world.run(SECOND);
    assert_eq!(world.executors(app), [1, 2, 3, 4, 5]);
    ask(&mut world, app, 9, &[]);
    assert_eq!((world.executors(app).len(), status(&mut world).apps[&app].decisions.len()), (6, 2));
}

#[test]
fn only_spare_executors_end_and_only_failures_are_restarts() {
    let mut world = Cluster::with_workers(1, 2, 4);
    let app = submit(&mut world);
    ask(&mut world, app, 5, &[]);
    ask(&mut world, app, 2, &[3]);
    assert_eq!(world.executors(app), [1, 2, 4, 5]);
    ask(&mut world, app, 3, &[2, 3, 4]);
    assert_eq!((world.executors(app), world.app(app).restarts()), (vec![1, 2, 5], 0));
    world.exit(executor(app, 2));
    ask(&mut world, app, 4, &[]);
    assert_eq!((world.executors(app).len(), world.app(app).restarts()), (4, 1));
}

#[test]
fn no_app_grows_into_room_for_which_another_one_waits() {
    #[derive(Debug)]
    struct Greedy;
    impl Faults for Greedy {
        fn has(fault: Fault) -> bool {
            fault == Fault::GrowIntoAwaitedRoom
        }
    }
    fn beside_an_executor_of<F: Faults + Debug>(slots: u32) -> usize {
        let mut world = World::<F>::with_workers(1, 1, 4);
        let (app, mut other) = (submit(&mut world), spec("large", 1));
        other.executor.slots = slots;
        world.submit(other);
        ask(&mut world, app, 3, &[]);
        world.executors(app).len()
    }
    assert_eq!(beside_an_executor_of::<NoFaults>(4), 1);
    assert_eq!(beside_an_executor_of::<NoFaults>(5), 3, "that one could never run here");
    assert_eq!(beside_an_executor_of::<Greedy>(4), 3);
}

#[test]
fn an_app_shrinks_while_the_replacement_of_an_executor_waits_for_room() {
    for spare in [[1, 2], [2, 3]] {
        let mut world = Cluster::with_workers(1, 1, 1);
        let app = submit(&mut world);
        world.start_worker(12, 2, &[]);
        ask(&mut world, app, 3, &[]);
        // The move of executor 2 fails, and then the only free slot goes away.
        world.bad.insert(13);
        world.start_worker(13, 1, &[]);
        world.command(ClientRequest::Drain { node: NodeId(12), drains: true });
        world.run(SECOND);
        world.stop_worker(13);
        world.run(10 * SECOND);
        assert!(world.app(app).executors().any(|it| it.1.replaces.is_some()));
        ask(&mut world, app, 1, &spare);
        world.run(5 * SECOND);
        let [left] = world.executors(app)[..] else { panic!("{:?}", world.app(app)) };
        assert_eq!(world.worker_of(executor(app, left)), Some(11));
        assert_eq!(world.app(app).executors.len(), 1);
    }
}

fn leaving(world: &Cluster, app: AppId) -> Vec<u32> {
    world.allowances[&app].leaving.iter().map(|it| it.0).collect()
}

fn placed(world: &Cluster, app: AppId) -> usize {
    world.app(app).executors().filter(|(_, it)| it.place.is_some()).count()
}

/// An app that has grown into all four slots of its cluster.
fn backfill() -> (Cluster, AppId) {
    let mut world = Cluster::with_workers(1, 2, 2);
    let app = submit(&mut world);
    ask(&mut world, app, 6, &[]);
    assert_eq!((placed(&world, app), world.allowances[&app].room), (4, Some(4)));
    (world, app)
}

#[test]
fn executors_above_the_minimum_yield_to_a_higher_priority_and_return_later() {
    let (mut world, app) = backfill();
    let equal = world.submit(spec("equal", 1));
    world.run(SECOND);
    assert_eq!(leaving(&world, app), []);
    world.command(ClientRequest::Wish { app: equal, wish: DesiredState::Kill });
    let live = world.submit(AppSpec { priority: 1, ..spec("live", 5) });
    world.run(SECOND);
    assert_eq!((leaving(&world, app), placed(&world, app)), (vec![2, 3, 4], 4));
    assert_eq!(world.allowances[&app].needed_by, "`live`, which has a higher priority");
    ask(&mut world, app, 6, &[2, 3, 4]);
    world.run(SECOND);
    assert_eq!((placed(&world, app), placed(&world, live), world.app(app).restarts()), (1, 3, 0));
    world.command(ClientRequest::Wish { app: live, wish: DesiredState::Kill });
    world.run(2 * SECOND);
    assert_eq!((placed(&world, app), leaving(&world, app)), (4, vec![]));
}

#[test]
fn no_more_is_taken_than_is_needed_and_by_force_only_after_a_minute() {
    let (mut world, app) = backfill();
    let live = world.submit(AppSpec { priority: 1, ..spec("live", 1) });
    world.run(55 * SECOND);
    assert_eq!((leaving(&world, app), placed(&world, live)), (vec![4], 0));
    world.run(100 * SECOND);
    assert_eq!((placed(&world, app), placed(&world, live)), (3, 1));
    let larger = Box::new(AppSpec { priority: 1, ..spec("live", 3) });
    let update = ClientRequest::Update { app: live, spec: larger, only_check: true };
    assert_eq!(world.command(update), Reply::Done);
}

#[test]
fn an_app_of_a_higher_priority_grows_at_the_cost_of_a_lower_one() {
    let (mut world, app) = backfill();
    let arguments = vec!["--autoscale-executors=1..6".into()];
    let live = world.submit(AppSpec { arguments, priority: 1, ..spec("live", 1) });
    ask(&mut world, app, 6, &[4]);
    world.run(SECOND);
    ask(&mut world, live, 2, &[]);
    assert_eq!(leaving(&world, app), [3]);
    ask(&mut world, app, 6, &[3]);
    world.run(SECOND);
    assert_eq!((placed(&world, app), placed(&world, live)), (2, 2));
}

#[test]
fn a_drain_takes_the_executors_on_its_node() {
    let (mut world, app) = backfill();
    let node = world.worker_of(executor(app, 1)).unwrap();
    world.command(ClientRequest::Drain { node: NodeId(node), drains: true });
    world.run(3 * SECOND);
    let gone = leaving(&world, app);
    assert!(
        gone.len() == 2 && gone.iter().all(|it| world.worker_of(executor(app, *it)) == Some(node))
    );
    ask(&mut world, app, 6, &gone);
    world.run(3 * SECOND);
    let mut places = world.app(app).processes(app).map(|(_, it)| it.place.unwrap().worker);
    assert!(places.all(|it| it != NodeId(node)) && placed(&world, app) == 2);
}

#[test]
fn a_held_app_neither_grows_nor_yields_also_in_its_next_version() {
    let mut world = Cluster::with_workers(1, 1, 4);
    let (app, fixed) = (submit(&mut world), world.submit(spec("fixed", 1)));
    let refused = world.command(ClientRequest::Hold { app: fixed, holds: true });
    assert!(matches!(refused, Reply::Refused { .. }));
    ask(&mut world, app, 2, &[]);
    assert_eq!(world.command(ClientRequest::Hold { app, holds: true }), Reply::Done);
    ask(&mut world, app, 6, &[]);
    assert!(world.allowances[&app].is_held && placed(&world, app) == 2);
    let live = world.submit(AppSpec { priority: 1, ..spec("live", 2) });
    world.run(100 * SECOND);
    assert_eq!((placed(&world, app), placed(&world, live)), (2, 1));
    let Reply::Apps { apps, .. } = world.command(ClientRequest::Apps) else { panic!() };
    let waiting = &apps.iter().find(|it| it.app == live).unwrap().waiting;
    assert!(waiting.ends_with("--release`"), "{waiting}");
    world.command(ClientRequest::Wish { app, wish: DesiredState::Kill });
    let Reply::Submitted { app } = world.command(ClientRequest::Restart { app }) else { panic!() };
    assert_eq!(world.command(ClientRequest::Held), Reply::Held([app].into()));
    world.command(ClientRequest::Hold { app, holds: false });
    assert_eq!(world.command(ClientRequest::Held), Reply::Held([].into()));
}

#[test]
fn for_a_drain_an_app_takes_the_room_of_a_lower_priority_before_it_shrinks() {
    let mut world = Cluster::with_workers(1, 2, 4);
    let backfill = submit(&mut world);
    let arguments = vec!["--autoscale-executors=1..2".into()];
    let live = world.submit(AppSpec { arguments, priority: 1, ..spec("live", 1) });
    ask(&mut world, live, 2, &[]);
    ask(&mut world, backfill, 6, &[]);
    assert_eq!((placed(&world, backfill), placed(&world, live)), (6, 2));
    let node = NodeId(world.worker_of(executor(live, 1)).unwrap());
    world.command(ClientRequest::Drain { node, drains: true });
    world.run(3 * SECOND);
    assert_eq!((leaving(&world, backfill).len(), leaving(&world, live)), (4, vec![]));
}

#[test]
fn an_app_is_told_for_whom_the_free_room_is_kept() {
    let mut world = Cluster::with_workers(1, 1, 4);
    let app = submit(&mut world);
    let small = spec("large", 1);
    world.submit(AppSpec { executor: Resources { slots: 4, ..small.executor }, ..small });
    ask(&mut world, app, 3, &[]);
    let ScalingAllowance { room, needed_by, .. } = &world.allowances[&app];
    assert_eq!((*room, needed_by.as_str()), (Some(1), "`large`, which waits for room"));
}

/// Submits an app with a range, and this priority.
fn submit_with(world: &mut Cluster, name: &str, priority: i32) -> AppId {
    let arguments = vec!["--autoscale-executors=1..6".into()];
    let app = world.submit(AppSpec { arguments, priority, ..spec(name, 1) });
    world.run(SECOND);
    app
}

#[test]
fn apps_of_one_priority_share_the_room_that_comes() {
    let mut world = Cluster::with_workers(1, 1, 2);
    let apps = ["one", "two"].map(|name| submit_with(&mut world, name, 0));
    apps.into_iter().for_each(|app| ask(&mut world, app, 6, &[]));
    world.start_worker(12, 4, &[]);
    world.run(SECOND);
    assert_eq!(apps.map(|app| placed(&world, app)), [3, 3]);
}

#[test]
fn an_app_is_not_told_that_room_is_lacking_while_another_one_makes_it() {
    let mut world = Cluster::with_workers(1, 1, 4);
    let (backfill, live) = (submit(&mut world), submit_with(&mut world, "live", 1));
    ask(&mut world, backfill, 3, &[]);
    for (wanted, room) in [(2, None), (5, Some(3))] {
        ask(&mut world, live, wanted, &[]);
        assert_eq!(world.allowances.get(&live).and_then(|it| it.room), room);
    }
}

#[test]
fn a_new_version_has_the_present_size_as_far_as_it_fits_and_a_fixed_size_ends_a_hold() {
    let small = spec("words", 1);
    let ranged = AppSpec { arguments: vec!["--autoscale-executors=1..6".into()], ..small.clone() };
    let larger = AppSpec { executor: Resources { slots: 2, ..small.executor }, ..ranged.clone() };
    for (next, executors, is_held) in [(ranged, 5, true), (larger, 3, true), (small, 1, false)] {
        let mut world = Cluster::with_workers(1, 1, 6);
        let app = submit(&mut world);
        ask(&mut world, app, 5, &[]);
        world.command(ClientRequest::Hold { app, holds: true });
        let reply =
            world.command(ClientRequest::Update { app, spec: Box::new(next), only_check: false });
        let Reply::Submitted { app: next } = reply else { panic!("{reply:?}") };
        let Reply::Apps { apps, .. } = world.command(ClientRequest::Apps) else { panic!() };
        assert_eq!(apps.iter().find(|it| it.app == next).unwrap().spec.executors, executors);
        assert_eq!(world.command(ClientRequest::Held) != Reply::Held([].into()), is_held);
    }
}
