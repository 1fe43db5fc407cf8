//! How the leader grants and ends the executors of an app with a range.

use alloc::vec;
use core::fmt::Debug;

use super::updates::{Cluster, SECOND};
use super::world::{World, executor, spec};
use crate::control::{AppSpec, AutoscalingStatus, Decision, Demand, Reply, Request};
use crate::fault::{Fault, Faults, NoFaults};
use crate::id::{AppId, ExecutorId, NodeId};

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
    let Reply::Autoscaling(status) = world.command(Request::Autoscaling) else { panic!() };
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
        world.command(Request::Drain { node: NodeId(12), drains: true });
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
