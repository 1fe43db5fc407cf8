//! Work spreads again after a rolling restart, and when a node joins.

use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;

use super::world::{World, spec};
use crate::cluster::master::duties::REBALANCE_DELAY;
use crate::common::fault::NoFaults;
use crate::id::{AppId, NodeId};
use crate::protocol::control::{AppSpec, ClientRequest, Reply, Role};
use crate::time::seconds;

type Cluster = World<NoFaults>;

fn committing(masters: u64, workers: u64, slots: u32) -> Cluster {
    let mut world = Cluster::with_workers(masters, workers, slots);
    world.commits = true;
    world
}

/// The executors of all apps on each of these workers.
fn executors<const N: usize>(world: &Cluster, workers: [u64; N]) -> [usize; N] {
    let all = || world.children.keys().filter(|(_, it)| matches!(it.role, Role::Executor(_)));
    workers.map(|worker| all().filter(|(at, _)| *at == worker).count())
}

fn restarts(world: &Cluster, apps: &[AppId]) -> u64 {
    apps.iter().map(|app| world.app(*app).restarts()).sum()
}

fn drain(world: &mut Cluster, node: u64, drains: bool) {
    assert_eq!(world.command(ClientRequest::Drain { node: NodeId(node), drains }), Reply::Done);
}

#[test]
fn a_rolling_restart_leaves_no_node_empty_and_moves_nothing_twice() {
    let mut world = committing(3, 3, 4);
    let app = world.submit(spec("words", 6));
    world.run(seconds(1));
    for node in [11, 12, 13] {
        drain(&mut world, node, true);
        world.run(seconds(5));
        world.stop_worker(node);
        world.start_worker(node, 4, &[]);
        drain(&mut world, node, false);
        world.run(seconds(5));
        assert_eq!(executors(&world, [node]), [0], "the next node may follow");
    }
    let before = restarts(&world, &[app]);
    // The leader is the last one to restart.
    world.stop_master(world.leader().unwrap());
    world.run(REBALANCE_DELAY + seconds(10));
    assert_eq!(executors(&world, [11, 12, 13]), [2, 2, 2]);
    assert_eq!(restarts(&world, &[app]) - before, 2);
}

#[test]
fn a_new_node_gets_its_share_of_small_apps() {
    let mut world = committing(1, 2, 4);
    let apps: Vec<AppId> = (0..7).map(|it| world.submit(spec(&format!("app{it}"), 1))).collect();
    world.run(seconds(1));
    world.start_worker(13, 4, &[]);
    world.run(REBALANCE_DELAY + seconds(10));
    let mut spread = executors(&world, [11, 12, 13]);
    spread.sort_unstable();
    assert_eq!((spread, restarts(&world, &apps)), ([2, 2, 3], 2));
}

#[test]
fn nothing_moves_that_is_even_or_uneven_on_purpose_or_would_lose_records() {
    let at_most_once = ["--guarantee=at-most-once".to_string()].into();
    for spec in [
        spec("even", 1),
        AppSpec { strategy: "pack".to_string(), ..spec("packed", 4) },
        AppSpec { arguments: at_most_once, ..spec("lossy", 4) },
    ] {
        let mut world = committing(1, 1, 4);
        let app = world.submit(spec);
        world.run(seconds(1));
        world.start_worker(12, 16, &[]);
        world.run(REBALANCE_DELAY + seconds(10));
        assert_eq!(restarts(&world, &[app]), 0, "{}", world.app(app).spec().name);
    }
}

#[test]
fn an_app_moves_only_after_it_has_committed() {
    let mut world = Cluster::with_workers(1, 1, 4);
    world.submit(spec("slow", 2));
    world.run(seconds(1));
    world.start_worker(12, 4, &[]);
    world.run(2 * REBALANCE_DELAY);
    assert_eq!(executors(&world, [11, 12]), [2, 0]);
    world.commits = true;
    world.run(seconds(5));
    assert_eq!(executors(&world, [11, 12]), [1, 1]);
}
