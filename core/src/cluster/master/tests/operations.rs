//! What operators do: drain workers, restart apps, look at the cluster.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::world::{World, app_master, executor, spec};
use crate::cluster::master::MasterInput;
use crate::cluster::master::duties::{
    REQUESTS_REMEMBERED, RESTART_PATIENCE, RESTARTS_MAX, WORKER_FORGOTTEN_AFTER,
};
use crate::common::fault::NoFaults;
use crate::common::limits::TERMS_PER_APP;
use crate::common::limits::{GRACE, PROGRESS_EPOCHS};
use crate::id::{AppId, AppTerm, Epoch, NodeId};
use crate::protocol::control::{
    Address, AppOutcome, AppSpec, AppStatus, ClientRequest, ClusterStatus, ControlMessage,
    DesiredState, Peer, ProcessState, RemovalReason, Reply, Resources,
};
use crate::time::{Duration, Time, millis, seconds};

const SECOND: Duration = seconds(1);

type Cluster = World<NoFaults>;

fn with_app(workers: u64, slots: u32, executors: u32) -> (Cluster, AppId) {
    let mut world = World::with_workers(1, workers, slots);
    let app = world.submit(spec("words", executors));
    world.run(SECOND);
    assert!(world.is_complete(app));
    (world, app)
}

fn drain(world: &mut Cluster, node: u64, drains: bool) -> Reply {
    world.command(ClientRequest::Drain { node: NodeId(node), drains })
}

fn on(world: &Cluster, node: u64) -> usize {
    world.children.keys().filter(|(worker, _)| *worker == node).count()
}

fn status(world: &mut Cluster, app: AppId) -> AppStatus {
    let Reply::Apps { stale: false, apps } = world.command(ClientRequest::Apps) else { panic!() };
    apps.into_iter().find(|status| status.app == app).expect("the app is listed")
}

fn cluster(world: &mut Cluster) -> ClusterStatus {
    match world.command(ClientRequest::Cluster) {
        Reply::Cluster(status) => status,
        reply => panic!("{reply:?}"),
    }
}

fn why(reply: Reply) -> String {
    match reply {
        Reply::Refused { reason } => reason,
        reply => panic!("{reply:?}"),
    }
}

#[test]
fn executors_are_placed_where_the_input_of_their_job_is() {
    let mut world = Cluster::with_workers(1, 3, 2);
    let wanted = AppSpec { strategy: "locality".to_string(), ..spec("words", 3) };
    // The leader does not know every node of a hint.
    let nodes = [(NodeId(13), 500), (NodeId(99), 900)].into();
    assert_eq!(world.command(ClientRequest::Input { job: wanted.job(), nodes }), Reply::Done);
    let app = world.submit(wanted);
    world.run(SECOND);
    assert!(world.is_complete(app));
    let places = [1, 2, 3].map(|number| world.worker_of(executor(app, number)));
    assert_eq!(places, [Some(13), Some(13), Some(11)], "two have room there");
}

#[test]
fn a_drained_worker_is_left_by_one_after_the_other_and_nobody_is_missing_meanwhile() {
    let (mut world, app) = with_app(3, 4, 6);
    let node = world.worker_of(app_master(app, 1)).unwrap();
    assert!(on(&world, node) > 2, "the app master and executors");
    let id = world.request_id();
    assert_eq!(
        world.ask(1, id, ClientRequest::Drain { node: NodeId(node), drains: true }),
        Some(Reply::Done)
    );
    let mut steps = 0;
    while on(&world, node) > 0 {
        world.run(millis(10));
        let executors = world.executors(app).len();
        assert!((6..=7).contains(&executors), "{executors} run");
        steps += 1;
        assert!(steps < 1_000, "processes are left on the worker: {:?}", world.app(app));
    }
    world.run(SECOND);
    assert!(world.is_complete(app));
    assert_eq!(world.app(app).term(), AppTerm(2));
    let status = status(&mut world, app);
    assert_eq!(status.restarts, 3);
    assert_eq!(status.waiting, "");
    let seen = &cluster(&mut world).workers[&NodeId(node)];
    assert!(seen.drains && seen.alive && seen.processes.is_empty());
    assert_eq!(seen.used, Resources::default());
    let Reply::Health(health) = world.command(ClientRequest::Health) else { panic!() };
    let has_moved =
        |(_, it): &(_, RemovalReason)| matches!(it, RemovalReason::Moved(to) if to.0 != node);
    assert!(health.removed.len() == 3 && health.removed.iter().all(has_moved), "{health:?}");
}

#[test]
fn a_drained_worker_gets_nothing_also_from_another_leader_and_in_another_life() {
    let mut world = Cluster::with_workers(3, 2, 4);
    assert_eq!(drain(&mut world, 11, true), Reply::Done);
    assert_eq!(drain(&mut world, 11, true), Reply::Done, "again");
    world.stop_master(world.leader().unwrap());
    world.run(5 * SECOND);
    world.stop_worker(11);
    world.start_worker(11, 4, &[]);
    let app = world.submit(spec("words", 4));
    let waits = world.submit(spec("more", 4));
    world.run(SECOND);
    assert!(world.is_complete(app));
    assert_eq!(on(&world, 11), 0);
    assert_eq!(
        status(&mut world, waits).waiting,
        "4 executors wait for a place; each needs 1 slot and 1 MiB: there is 1 worker, the freest \
         has 0 slots and 1020 MiB (1 more drained)"
    );
    assert_eq!(drain(&mut world, 11, false), Reply::Done);
    world.run(SECOND);
    assert!(world.is_complete(waits));
    assert!(!cluster(&mut world).workers[&NodeId(11)].drains);
    let reason = why(drain(&mut world, 99, true));
    assert_eq!(reason, "there is no worker on node 99; `gear-node nodes` lists all nodes");
}

#[test]
fn what_an_app_master_says_is_shown_unless_a_process_has_failed() {
    let (mut world, app) = with_app(2, 2, 1);
    // The test reports in its place.
    world.app_master(app).silent = true;
    let trouble = "`out` does not reach its server";
    let tell = |world: &mut Cluster| {
        let report = world.app_master(app).report();
        report.number += 1;
        (report.records, report.trouble) = (report.committed.0, trouble.into());
        let message = ControlMessage::AppReport(report.clone());
        world.tell_masters(Peer::AppMaster(app, AppTerm(1)), &message);
        world.run(millis(50));
    };
    tell(&mut world);
    assert_eq!(status(&mut world, app).waiting, trouble);
    world.exit(executor(app, 1));
    world.run(SECOND);
    tell(&mut world);
    assert_eq!(status(&mut world, app).waiting, "restarted after a failure: signal 9");
    world.app_master(app).report().committed = Epoch(PROGRESS_EPOCHS);
    tell(&mut world);
    world.run(SECOND);
    assert_eq!(status(&mut world, app).waiting, trouble);
    world.app_master(app).silent = false;
    world.run(SECOND);
    assert_eq!(status(&mut world, app).waiting, "the last restart: signal 9");
}

#[test]
fn what_has_no_room_elsewhere_stays_and_says_why() {
    let (mut world, app) = with_app(2, 2, 4);
    let before = world.running(app);
    drain(&mut world, 12, true);
    world.run(5 * SECOND);
    let on_12 = world.children.keys().filter(|(worker, _)| *worker == 12);
    let executors: Vec<_> =
        on_12.map(|(_, process)| *process).filter(|it| *it != app_master(app, 1)).collect();
    assert_eq!(executors.len(), 2);
    assert_eq!(world.executors(app).len(), 4);
    let waiting = status(&mut world, app).waiting;
    let expected = format!(
        "{} cannot move away from node 12 yet; it needs 1 slot and 1 MiB: there is 1 worker, the \
         freest has 0 slots and 1022 MiB (1 more drained)",
        executors[0]
    );
    assert_eq!(waiting, expected);
    world.start_worker(13, 2, &[]);
    world.run(3 * SECOND);
    assert_eq!(on(&world, 12), 0);
    assert!(world.is_complete(app));
    assert_ne!(world.running(app), before);
    assert_eq!(status(&mut world, app).waiting, "");
}

#[test]
fn a_move_outlasts_the_loss_of_either_end() {
    for lose_new in [false, true] {
        let (mut world, app) = with_app(3, 4, 3);
        let node = (11..14).find(|node| {
            world.worker_of(app_master(app, 1)) != Some(*node) && on(&world, *node) > 0
        });
        let node = node.unwrap();
        let message = ClientRequest::Drain { node: NodeId(node), drains: true };
        let id = world.request_id();
        let before = world.launched.len();
        // The replacement is launched, but does not listen yet.
        world.tell(1, id, message);
        while world.launched.len() == before {
            world.run(millis(10));
        }
        let new = *world.launched.last().unwrap();
        let lost = if lose_new { world.worker_of(new).unwrap() } else { node };
        world.stop_worker(lost);
        world.start_worker(lost, 4, &[]);
        world.run(5 * SECOND);
        assert_eq!(on(&world, node), 0);
        assert!(world.is_complete(app), "{:?}", world.app(app));
    }
}

#[test]
fn a_restarted_app_begins_when_nothing_of_the_old_one_runs() {
    let mut world = Cluster::with_workers(1, 2, 4);
    let savepoint = Some("app-9/savepoints/a".to_string());
    let old = world.submit(AppSpec { from: savepoint, ..spec("words", 2) });
    world.run(SECOND);
    let id = world.request_id();
    let request = ClientRequest::Restart { app: old };
    let reply = world.ask(1, id, request.clone()).unwrap();
    let Reply::Submitted { app: new } = reply else { panic!("{reply:?}") };
    assert_eq!(world.ask(1, id, request), Some(Reply::Submitted { app: new }), "again");
    world.run(SECOND);
    assert!(world.is_complete(new));
    assert_eq!(world.app(old).outcome(), Some(&AppOutcome::Stopped));
    let first_new = world.launched.iter().position(|process| process.app == new).unwrap();
    let after = world.launched[first_new..].iter();
    assert!(after.clone().all(|process| process.app == new));
    let (before, now) = (world.app(old).spec().clone(), world.app(new).spec().clone());
    assert_eq!(now.state, format!("app-{}", old.0));
    assert_eq!(before, now, "it may have to begin from the same savepoint");
    // The commit log knows only which app master has the higher term.
    assert!(world.app(new).term() > world.app(old).term());
    assert_eq!(world.app(new).term(), AppTerm(new.0 * TERMS_PER_APP));
    assert_eq!(status(&mut world, new).restarts, 0);
    let reason = why(world.command(ClientRequest::Restart { app: old }));
    assert!(reason.contains("has taken the place of"), "{reason}");
    let reason = why(world.command(ClientRequest::Restart { app: AppId(99) }));
    assert!(reason.contains("with `gear-node submit --continue 99"), "{reason}");
}

#[test]
fn an_app_that_does_not_stop_for_its_successor_is_ended() {
    let (mut world, old) = with_app(2, 4, 2);
    world.stubborn = true;
    let Reply::Submitted { app: new } = world.command(ClientRequest::Restart { app: old }) else {
        panic!()
    };
    world.run(RESTART_PATIENCE - 2 * SECOND);
    assert_eq!(status(&mut world, new).waiting, format!("waiting for {old} to stop"));
    assert_eq!(world.executors(old).len(), 2);
    world.run(4 * SECOND);
    assert_eq!(world.app(old).outcome(), Some(&AppOutcome::Killed));
    assert!(world.is_complete(new));
}

#[test]
fn apps_that_have_ended_are_restarted_too_and_their_folders_found() {
    let (mut world, old) = with_app(2, 4, 2);
    world.command(ClientRequest::Wish { app: old, wish: DesiredState::Kill });
    let Reply::Submitted { app: new } = world.command(ClientRequest::Restart { app: old }) else {
        panic!()
    };
    world.run(SECOND);
    assert!(world.is_complete(new));
    // Another job on the same folder.
    let mut other = spec("other", 1);
    other.state = format!("app-{}", old.0);
    let reason = why(world.command(ClientRequest::Submit(Box::new(other.clone()))));
    assert!(reason.contains("already uses the state folder `app-1`"), "{reason}");
    world.command(ClientRequest::Wish { app: new, wish: DesiredState::Kill });
    let third = world.submit(other);
    world.run(SECOND);
    assert!(world.is_complete(third));
    assert!(world.app(third).term() > world.app(new).term());
    for bad in ["../up", "/root", "a//b", "x y", &"x".repeat(300)] {
        let bad = AppSpec { from: Some(bad.to_string()), ..spec("bad", 1) };
        let reason = why(world.command(ClientRequest::Submit(Box::new(bad))));
        assert!(reason.contains("is not a valid folder name"), "{reason}");
    }
}

#[test]
fn an_app_whose_executors_end_at_once_is_given_up_and_says_why() {
    let mut world = Cluster::with_workers(1, 2, 4);
    let app = world.submit(spec("words", 1));
    for number in 1..=RESTARTS_MAX + 1 {
        assert_eq!(world.app(app).outcome(), None, "executor {number}");
        let mut steps = 0;
        while world.worker_of(executor(app, number)).is_none() {
            world.run(millis(10));
            steps += 1;
            assert!(steps < 1_000, "executor {number} is not launched");
        }
        world.exit(executor(app, number));
        world.run(millis(20));
        if (3..=RESTARTS_MAX).contains(&number) {
            let waiting = status(&mut world, app).waiting;
            let retried = world.worker_of(executor(app, number + 1)).is_some();
            assert!(retried || waiting.contains("the last time: signal 9"), "{waiting}");
        }
    }
    let Some(AppOutcome::Failed { reason }) = world.app(app).outcome() else { panic!() };
    assert_eq!(
        reason,
        "an executor has failed 17 times in a row without progress in between, the last time: \
         signal 9"
    );
}

#[test]
fn a_restart_that_waits_can_be_called_off() {
    let (mut world, old) = with_app(1, 4, 1);
    world.stubborn = true;
    let Reply::Submitted { app: new } = world.command(ClientRequest::Restart { app: old }) else {
        panic!()
    };
    assert_eq!(
        world.command(ClientRequest::Wish { app: new, wish: DesiredState::Stop }),
        Reply::Done
    );
    assert_eq!(world.app(new).outcome(), Some(&AppOutcome::Stopped));
    world.run(2 * RESTART_PATIENCE);
    assert_eq!(world.app(old).outcome(), None, "the old app does not have to end");
}

#[test]
fn a_restarted_app_looks_at_the_last_output_before_it_stops() {
    let (mut world, old) = with_app(1, 4, 1);
    world.command(ClientRequest::Wish { app: old, wish: DesiredState::Kill });
    drain(&mut world, 11, true);
    let Reply::Submitted { app: new } = world.command(ClientRequest::Restart { app: old }) else {
        panic!()
    };
    assert_eq!(
        world.command(ClientRequest::Wish { app: new, wish: DesiredState::Stop }),
        Reply::Done
    );
    assert_eq!(world.app(new).outcome(), None, "its app master has no place yet");
    drain(&mut world, 11, false);
    world.run(SECOND);
    assert_eq!(world.app(new).outcome(), Some(&AppOutcome::Stopped));
    assert!(world.launched.iter().any(|process| process.app == new));
}

#[test]
fn any_master_tells_of_the_cluster_and_only_the_leader_who_is_alive() {
    let mut world = Cluster::with_workers(3, 2, 4);
    let app = world.submit(spec("words", 2));
    world.run(SECOND);
    world.stop_worker(12);
    world.run(4 * SECOND);
    let leader = world.leader().unwrap();
    let fresh = cluster(&mut world);
    assert_eq!((fresh.stale, fresh.leader), (false, Some(NodeId(leader))));
    assert_eq!(fresh.voters.keys().map(|node| node.0).collect::<Vec<_>>(), [1, 2, 3]);
    assert!(fresh.updates > 0);
    assert!(fresh.workers[&NodeId(11)].alive && !fresh.workers[&NodeId(12)].alive);
    let there = &fresh.workers[&NodeId(11)];
    assert_eq!(there.used, Resources { slots: 2, memory: 2 << 20 });
    let running = there.processes.values();
    let running = running.filter(|state| matches!(state, ProcessState::Running { .. }));
    assert_eq!(running.count(), 3, "the app master and the executors");
    let follower = (1..=3).find(|node| *node != leader).unwrap();
    let id = world.request_id();
    let Some(Reply::Cluster(stale)) = world.ask(follower, id, ClientRequest::Cluster) else {
        panic!()
    };
    assert_eq!((stale.stale, stale.term), (true, fresh.term));
    assert!(stale.workers.values().all(|worker| !worker.alive));
    let known = stale.workers[&NodeId(11)].processes.keys();
    assert!(known.eq(there.processes.keys()));
    assert!(world.is_complete(app));
}

#[test]
fn workers_and_app_masters_are_told_who_votes() {
    let mut world = Cluster::with_workers(3, 1, 4);
    let app = world.submit(spec("words", 1));
    world.run(SECOND);
    let voters = cluster(&mut world).voters;
    assert_eq!(voters.len(), 3);
    assert_eq!(*world.workers[&11].voters(), voters);
    assert_eq!(world.app_master(app).heard.as_ref().unwrap().voters, voters);
}

#[test]
fn a_worker_that_knows_only_a_follower_finds_the_leader() {
    let mut world = Cluster::new(3);
    let leader = world.leader().unwrap();
    let follower = (1..=3).find(|node| *node != leader).unwrap();
    world.known.insert(11, [NodeId(follower)].into());
    world.start_worker(11, 4, &[]);
    world.run(SECOND);
    let app = world.submit(spec("words", 1));
    world.run(SECOND);
    assert!(world.is_complete(app), "the leader finds the worker, which did not know it");
    assert_eq!(world.known[&11].len(), 3);
}

#[test]
fn a_late_copy_of_a_drain_does_not_undo_what_came_after_it() {
    let (mut world, _) = with_app(3, 4, 2);
    let first = world.request_id();
    let drains = ClientRequest::Drain { node: NodeId(11), drains: true };
    let leader = world.leader().unwrap();
    assert_eq!(world.ask(leader, first, drains.clone()), Some(Reply::Done));
    assert_eq!(drain(&mut world, 11, false), Reply::Done);
    assert_eq!(world.ask(leader, first, drains), Some(Reply::Done), "it was carried out before");
    assert!(!world.state().drains.contains(&NodeId(11)), "the last request counts");
}

#[test]
fn reports_without_news_cost_the_leader_nothing_for_each_app() {
    let mut world = Cluster::with_workers(1, 20, 2);
    let app = world.submit(spec("words", 20));
    world.run(5 * SECOND);
    assert!(world.is_complete(app));
    let before = world.orders_made();
    world.run(10 * SECOND);
    // One answer to each report of the app master, and a few updates of the state.
    let made = world.orders_made() - before;
    assert!((40..=100).contains(&made), "{made} for 1000 reports of workers");
}

#[test]
fn a_worker_that_will_not_return_is_forgotten_and_one_that_returns_is_new() {
    let mut world = Cluster::with_workers(3, 3, 4);
    let app = world.submit(spec("words", 3));
    world.run(SECOND);
    let forget = |node| ClientRequest::Forget { node: NodeId(node) };
    let reason = why(world.command(forget(11)));
    assert!(reason.contains("node 11 has reported within the last 3 s: stop it first"), "{reason}");
    drain(&mut world, 11, true);
    world.run(SECOND);
    world.stop_worker(11);
    world.run(GRACE + SECOND);
    let (leader, id) = (world.leader().unwrap(), world.request_id());
    assert_eq!(world.ask(leader, id, forget(11)), Some(Reply::Done));
    assert_eq!(world.ask(leader, id, forget(11)), Some(Reply::Done), "it was carried out before");
    assert!(!cluster(&mut world).workers.contains_key(&NodeId(11)));
    let reason = why(world.command(forget(11)));
    assert_eq!(reason, "there is no worker on node 11; `gear-node nodes` lists all nodes");
    world.stop_master(leader);
    world.run(5 * SECOND);
    assert!(!cluster(&mut world).workers.contains_key(&NodeId(11)), "another leader agrees");
    assert!(world.is_complete(app));
    world.start_worker(11, 4, &[]);
    world.run(SECOND);
    let returned = &cluster(&mut world).workers[&NodeId(11)];
    assert!(returned.alive && !returned.drains);
}

#[test]
fn a_drained_node_gets_no_work_after_a_long_repair() {
    let mut world = Cluster::with_workers(1, 2, 4);
    assert_eq!(drain(&mut world, 11, true), Reply::Done);
    world.stop_worker(11);
    world.run(WORKER_FORGOTTEN_AFTER + GRACE);
    assert!(!cluster(&mut world).workers.contains_key(&NodeId(11)));
    world.start_worker(11, 4, &[]);
    let app = world.submit(spec("words", 4));
    world.run(SECOND);
    assert!(world.is_complete(app), "{:?}", world.app(app));
    assert_eq!(on(&world, 11), 0);
    assert!(cluster(&mut world).workers[&NodeId(11)].drains);
    assert_eq!(drain(&mut world, 11, false), Reply::Done);
    assert!(!cluster(&mut world).workers[&NodeId(11)].drains);
}

#[test]
fn a_node_that_votes_is_not_forgotten_before_it_has_lost_its_vote() {
    let mut world = Cluster::new(3);
    let gone = (1..=3).find(|node| Some(*node) != world.leader()).unwrap();
    world.stop_master(gone);
    world.run(GRACE + SECOND);
    let reason = why(world.command(ClientRequest::Forget { node: NodeId(gone) }));
    assert!(reason.contains(&format!("run `gear-node voters --remove {gone}` first")), "{reason}");
}

fn voters(nodes: &[u64]) -> ClientRequest {
    let address = |node: &u64| (NodeId(*node), Address(format!("m{node}")));
    ClientRequest::Voters { voters: nodes.iter().map(address).collect() }
}

#[test]
fn a_silent_master_is_refused_as_a_voter_by_name() {
    let mut world = Cluster::new(1);
    let id = world.request_id();
    world.tell(1, id, voters(&[1, 2]));
    world.run(SECOND * 2);
    let (_, reply) = world.replies.iter().find(|(it, _)| *it == id).expect("it is decided soon");
    let reason = why(reply.clone());
    assert!(reason.contains("the master of node 2 does not answer"), "{reason}");
    assert_eq!(world.command(voters(&[1])), Reply::Done, "the leader goes on");
}

#[test]
fn a_late_copy_of_a_change_of_voters_does_not_undo_what_came_after_it() {
    let mut world = Cluster::new(3);
    let leader = world.leader().unwrap();
    let other = (1..=3).find(|node| *node != leader).unwrap();
    let first = world.request_id();
    assert_eq!(world.ask(leader, first, voters(&[leader, other])), Some(Reply::Done));
    // The third master asks for its place when it starts.
    let third = (1..=3).find(|node| *node != leader && *node != other).unwrap();
    world.stop_master(third);
    world.start_master(third);
    world.run(SECOND);
    assert_eq!(world.command(voters(&[1, 2, 3])), Reply::Done);
    assert_eq!(world.ask(leader, first, voters(&[leader, other])), Some(Reply::Done));
    assert_eq!(cluster(&mut world).voters.len(), 3, "the last request counts");
    // A client that repeats its request before it is done, as through another node, gets an answer
    // too.
    let second = world.request_id();
    world.tell(leader, second, voters(&[leader, other]));
    assert_eq!(world.ask(leader, second, voters(&[leader, other])), Some(Reply::Done));
}

#[test]
fn of_the_requests_that_were_done_the_oldest_are_forgotten() {
    let (mut world, _) = with_app(2, 4, 1);
    for round in 0..REQUESTS_REMEMBERED as u64 + 10 {
        assert_eq!(drain(&mut world, 11, round % 2 == 0), Reply::Done);
    }
    assert_eq!(world.state().done.len(), REQUESTS_REMEMBERED);
}

#[test]
fn what_ran_on_a_worker_whose_process_is_gone_is_replaced_at_once() {
    let (mut world, app) = with_app(2, 4, 2);
    let leader = world.leader().unwrap();
    let lost = world.worker_of(executor(app, 1)).unwrap();
    let before = world.now;
    world.stop_worker(lost);
    let node = NodeId(lost);
    world.master_hears(
        leader,
        MasterInput::Gone { node, dialed: Time(before.0 - SECOND.as_nanos() as u64) },
    );
    world.run(millis(300));
    assert!(
        world.state().app(app).unwrap().executors().any(|(id, _)| id.0 == 1),
        "the worker has reported since then"
    );
    world.master_hears(leader, MasterInput::Gone { node, dialed: world.now });
    world.run(millis(900));
    assert!(world.now.since(before) < GRACE);
    assert!(world.is_complete(app), "its executors run elsewhere");
    assert!(world.notices.iter().any(|notice| notice.contains("its host refuses connections")));
    world.start_worker(lost, 4, &[]);
    world.run(SECOND);
    assert!(cluster(&mut world).workers[&node].alive, "the worker can return");
}

#[test]
fn a_worker_that_misses_reports_is_looked_for() {
    let (mut world, _) = with_app(2, 4, 2);
    let leader = world.leader().unwrap();
    world.known.insert(11, BTreeSet::new());
    world.master_hears(leader, MasterInput::Disconnected { node: NodeId(11) });
    world.run(millis(20));
    assert_eq!(world.known.remove(&11).unwrap().len(), 1, "its connection broke: it is dialled");
    world.known.insert(12, BTreeSet::new());
    world.run(SECOND * 3);
    assert_eq!(world.known[&12].len(), 1, "after a silence it is told who votes");
    assert!(cluster(&mut world).workers[&NodeId(12)].alive);
}
