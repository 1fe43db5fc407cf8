//! New versions of an app: how they replace the old one, and when the masters return from them.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use proptest::prelude::*;

use super::world::{BROKEN, World, executor, spec};
use crate::cluster::master::duties::{
    ENDED_APPS_KEPT, EXIT_PATIENCE, REQUESTS_REMEMBERED, RESTART_PATIENCE,
};
use crate::common::fault::NoFaults;
use crate::common::limits::GRACE;
use crate::id::{AppId, Epoch, NodeId, RequestId};
use crate::protocol::control::{
    AppOutcome, AppSpec, ClientRequest, DesiredState, Reply, Resources,
};
use crate::time::{Duration, millis, seconds};

pub(super) const SECOND: Duration = seconds(1);

pub(super) type Cluster = World<NoFaults>;

/// A cluster with an app of two executors that has committed epoch 5, and room for more.
pub(super) fn with_app() -> (Cluster, AppId) {
    with_app_on(Cluster::with_workers(1, 2, 4))
}

pub(super) fn with_app_on(mut world: Cluster) -> (Cluster, AppId) {
    let app = world.submit(spec("words", 2));
    world.run(SECOND);
    assert!(world.is_complete(app));
    reach(&mut world, app, 5);
    (world, app)
}

pub(super) fn request(app: AppId, binary: &str) -> ClientRequest {
    let spec = AppSpec { binary: binary.as_bytes().to_vec(), ..spec("a name to ignore", 2) };
    ClientRequest::Update { app, spec: Box::new(spec), only_check: false }
}

pub(super) fn update(world: &mut Cluster, app: AppId, binary: &str) -> AppId {
    match world.command(request(app, binary)) {
        Reply::Submitted { app } => app,
        reply => panic!("{reply:?}"),
    }
}

/// The app master reports this epoch as the last one that has committed.
pub(super) fn reach(world: &mut Cluster, app: AppId, epoch: u64) {
    world.app_master(app).report().committed = Epoch(epoch);
    world.run(2 * SECOND);
}

/// The app master reports that the app has failed.
pub(super) fn fail(world: &mut Cluster, app: AppId) {
    let reason = "a task has panicked".to_string();
    world.app_master(app).report().outcome = Some(AppOutcome::Failed { reason });
    world.run(3 * SECOND);
}

pub(super) fn why(reply: Reply) -> String {
    match reply {
        Reply::Refused { reason } => reason,
        reply => panic!("{reply:?}"),
    }
}

pub(super) fn binary(world: &Cluster, app: AppId) -> Option<&[u8]> {
    world.state().app(app).map(|app| &*app.spec().binary)
}

#[test]
fn a_new_version_takes_over_name_and_state_once() {
    let (mut world, old) = with_app();
    let id = world.request_id();
    let Some(Reply::Submitted { app: new }) = world.ask(1, id, request(old, "second")) else {
        panic!("it is accepted")
    };
    let again = world.ask(1, id, request(old, "second"));
    assert_eq!(again, Some(Reply::Submitted { app: new }), "the request is the same");
    world.run(SECOND);
    assert!(world.is_complete(new));
    assert_eq!(world.app(old).outcome(), Some(&AppOutcome::Stopped));
    let (before, now) = (world.app(old).spec().clone(), world.app(new).spec().clone());
    assert_eq!(now, AppSpec { binary: b"second".to_vec(), ..before });
    // The old app master would meet a higher term in the commit log.
    assert!(world.app(new).term() > world.app(old).term());
}

#[test]
fn the_last_version_that_worked_returns_if_the_processes_of_the_new_one_end_at_once() {
    // Without room for both, the old version ends first.
    let (mut world, old) = with_app_on(Cluster::with_workers(1, 1, 2));
    let (id, new, back) = (world.request_id(), AppId(old.0 + 1), AppId(old.0 + 2));
    world.crash = true;
    world.tell(1, id, request(old, "second"));
    let mut steps = 0;
    while world.state().app(new).is_none_or(|app| app.outcome.is_none()) {
        world.run(millis(10));
        steps += 1;
        assert!(steps < 3_000, "the new version has not been given up");
    }
    world.crash = false;
    let Some(AppOutcome::Failed { reason }) = world.app(new).outcome() else { panic!() };
    assert!(reason.contains("has failed 3 times in a row"), "{reason}");
    world.run(10 * SECOND);
    assert!(world.is_complete(back), "{:?}", world.app(back));
    assert_eq!(world.app(back).spec(), world.app(old).spec());
    let notice = format!("{new} has failed before its first epoch");
    assert!(world.notices.iter().any(|it| it.contains(&notice)), "{:?}", world.notices);
    // A return is not repeated.
    fail(&mut world, back);
    assert_eq!(binary(&world, AppId(back.0 + 1)), None);
}

#[test]
fn a_new_version_that_cannot_start_leaves_the_old_one_alone() {
    let (mut world, old) = with_app();
    world.crash = true;
    let new = update(&mut world, old, "second");
    world.run(3 * SECOND);
    let Some(AppOutcome::Failed { reason }) = world.app(new).outcome() else { panic!() };
    assert!(reason.contains("has failed 3 times in a row"), "{reason}");
    let notice = format!("{new} has failed before it began, so {old} runs on");
    assert!(world.notices.contains(&notice), "{:?}", world.notices);
    assert_eq!((world.app(old).wish.0, world.is_complete(old)), (DesiredState::Run, true));
    assert_eq!(binary(&world, AppId(new.0 + 1)), None);
    world.crash = false;
    let third = update(&mut world, old, "third");
    world.run(2 * SECOND);
    assert!(world.is_complete(third), "{:?}", world.app(third));
    assert_eq!(world.app(old).outcome(), Some(&AppOutcome::Stopped));
}

#[test]
fn the_old_version_runs_on_until_the_executors_of_the_new_one_listen() {
    let (mut world, old) = with_app();
    world.start = 3 * SECOND;
    let new = update(&mut world, old, "second");
    assert_eq!((world.app(old).wish.0, world.is_complete(old)), (DesiredState::Run, true));
    assert_eq!((world.executors(new), &world.app(new).master), (vec![1, 2], &None));
    world.run(SECOND);
    assert_eq!(world.followed, [old].into(), "it puts off full snapshots");
    world.run(4 * SECOND);
    assert_eq!(world.app(old).outcome(), Some(&AppOutcome::Stopped));
    world.run(5 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
    assert_eq!(world.executors(new), [1, 2], "they are the same ones");
}

#[test]
fn as_many_executors_start_early_as_there_is_room_for() {
    for (slots, early) in [(2, vec![]), (3, vec![1]), (4, vec![1, 2])] {
        let (mut world, old) = with_app_on(Cluster::with_workers(1, 1, slots));
        world.stubborn = true;
        let new = update(&mut world, old, "second");
        assert_eq!(world.executors(new), early);
        assert_eq!(world.app(old).wish.0, DesiredState::Stop, "with {slots} slots");
        world.stubborn = false;
        world.run(3 * SECOND);
        assert!(world.is_complete(new), "{:?}", world.app(new));
    }
}

#[test]
fn the_next_leader_goes_on_with_an_update() {
    let (mut world, old) = with_app_on(Cluster::with_workers(3, 2, 4));
    world.start = 3 * SECOND;
    let new = update(&mut world, old, "second");
    let leader = world.leader().expect("a master leads");
    world.stop_master(leader);
    world.run(20 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
    assert_eq!(world.executors(new), [1, 2], "they are the same ones");
    assert_eq!(world.app(old).outcome(), Some(&AppOutcome::Stopped));
}

#[test]
fn a_new_version_goes_on_if_a_worker_is_lost_while_it_prepares() {
    let (mut world, old) = with_app_on(Cluster::with_workers(1, 3, 4));
    world.start = 2 * SECOND;
    let new = update(&mut world, old, "second");
    let worker = world.worker_of(executor(new, 1)).expect("it starts early");
    world.stop_worker(worker);
    world.run(GRACE + 20 * SECOND);
    assert_eq!(world.app(old).outcome(), Some(&AppOutcome::Stopped));
    assert!(world.is_complete(new), "{:?}", world.app(new));
}

#[test]
fn an_app_that_has_lost_a_node_is_updated_on_what_is_left() {
    let (mut world, old) = with_app_on(Cluster::with_workers(1, 2, 1));
    let worker = world.worker_of(executor(old, 1)).expect("it runs");
    world.stop_worker(worker);
    world.run(GRACE + SECOND);
    let new = update(&mut world, old, "second");
    world.run(3 * SECOND);
    assert_eq!(world.app(old).outcome(), Some(&AppOutcome::Stopped));
    assert_eq!(world.executors(new).len(), 1, "the other one waits for a slot");
    world.start_worker(worker, 1, &[]);
    world.run(3 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
}

#[test]
fn the_executors_of_a_new_version_leave_a_drained_worker_before_it_begins() {
    let (mut world, old) = with_app_on(Cluster::with_workers(1, 3, 4));
    world.start = 4 * SECOND;
    let new = update(&mut world, old, "second");
    let worker = world.worker_of(executor(new, 1)).expect("it starts early");
    assert_ne!(world.worker_of(executor(new, 2)), Some(worker), "the other one is elsewhere");
    let drain = ClientRequest::Drain { node: NodeId(worker), drains: true };
    assert_eq!(world.command(drain), Reply::Done);
    assert_eq!((world.app(old).wish.0, world.executors(new)), (DesiredState::Run, vec![2, 3]));
    assert_ne!(world.worker_of(executor(new, 3)), Some(worker));
    world.run(20 * SECOND);
    assert_eq!(world.app(old).outcome(), Some(&AppOutcome::Stopped));
    assert!(world.is_complete(new), "{:?}", world.app(new));
    assert_eq!(world.executors(new), [2, 3], "they are the ones that started early");
}

#[test]
fn only_a_version_that_has_not_committed_an_epoch_is_replaced_by_the_one_before() {
    for (last, returns) in [(0, true), (5, true), (6, false)] {
        let (mut world, old) = with_app();
        let new = update(&mut world, old, "second");
        world.run(2 * SECOND);
        // It reports the epoch that it has found before it commits one.
        reach(&mut world, new, last.min(5));
        reach(&mut world, new, last);
        fail(&mut world, new);
        let back = binary(&world, AppId(new.0 + 1));
        assert_eq!(back, returns.then_some(&b"binary"[..]), "after epoch {last}");
    }
}

#[test]
fn a_process_that_cannot_be_killed_does_not_hold_the_next_version_back_for_ever() {
    let (mut world, old) = with_app();
    world.hangs = Some(executor(old, 1));
    let Reply::Submitted { app: new } = world.command(ClientRequest::Restart { app: old }) else {
        panic!("it is accepted")
    };
    world.run(RESTART_PATIENCE);
    assert_eq!(world.app(old).outcome(), Some(&AppOutcome::Stopped));
    assert!(world.app(new).master.is_none(), "it waits for the process to exit");
    world.run(EXIT_PATIENCE + 2 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
}

#[test]
fn a_version_with_all_executors_does_not_wait_until_the_processes_of_the_old_one_have_exited() {
    let (mut world, old) = with_app();
    world.hangs = Some(executor(old, 1));
    let new = update(&mut world, old, "second");
    world.run(2 * SECOND);
    assert_eq!(world.app(old).outcome(), Some(&AppOutcome::Stopped));
    assert!(world.is_complete(new), "{:?}", world.app(new));
}

#[test]
fn of_two_updates_at_once_one_is_refused() {
    let (mut world, old) = with_app();
    world.stubborn = true;
    let new = update(&mut world, old, "second");
    for (app, part) in [
        (old, format!("{new} takes over from {old} already")),
        (new, format!("{new} waits until {old} has stopped")),
    ] {
        let reason = why(world.command(request(app, "third")));
        assert!(reason.contains(&part), "{reason}");
    }
    assert_eq!(binary(&world, AppId(new.0 + 1)), None);
}

#[test]
fn the_masters_return_only_if_no_further_version_waits() {
    let (mut world, old) = with_app();
    let second = update(&mut world, old, "second");
    world.run(2 * SECOND);
    world.stubborn = true;
    let third = update(&mut world, second, "third");
    fail(&mut world, second);
    assert!(world.is_complete(third));
    assert_eq!(binary(&world, AppId(third.0 + 1)), None, "the third version runs");
    fail(&mut world, third);
    assert_eq!(binary(&world, AppId(third.0 + 1)), Some(&b"binary"[..]));
}

#[test]
fn an_app_that_is_being_ended_is_not_updated() {
    let (mut world, app) = with_app();
    world.stubborn = true;
    assert_eq!(world.command(ClientRequest::Wish { app, wish: DesiredState::Stop }), Reply::Done);
    let reason = why(world.command(request(app, "second")));
    assert!(reason.contains("wait until it has ended"), "{reason}");
    // While the leader stores the answer to the first request, the next two wait. It answers them
    // with one change.
    let (mut world, app) = with_app();
    let [first, stop, id] = [(); 3].map(|()| world.request_id());
    world.tell(1, first, ClientRequest::Submit(Box::new(spec("other", 1))));
    world.tell(1, stop, ClientRequest::Wish { app, wish: DesiredState::Stop });
    let reason = why(world.ask(1, id, request(app, "second")).expect("the leader answers"));
    assert!(reason.contains("wait until it has ended"), "{reason}");
}

#[test]
fn an_app_that_began_from_a_savepoint_is_updated_like_any_other() {
    let mut world = Cluster::with_workers(1, 2, 4);
    let from = Some("app-9/savepoints/a".to_string());
    let old = world.submit(AppSpec { from: from.clone(), ..spec("words", 2) });
    world.run(SECOND);
    reach(&mut world, old, 5);
    let new = update(&mut world, old, "second");
    world.run(2 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
    // Without an epoch of its own, the old version would have left it nothing else.
    assert_eq!(world.app(new).spec().from, from);
    assert!(world.app(new).term() > world.app(old).term());
    fail(&mut world, new);
    assert_eq!(world.app(AppId(new.0 + 1)).spec(), world.app(old).spec());
}

#[test]
fn a_new_version_that_fails_while_its_user_ends_it_brings_no_other_back() {
    let (mut world, old) = with_app();
    let new = update(&mut world, old, "second");
    world.run(2 * SECOND);
    world.stubborn = true;
    assert_eq!(
        world.command(ClientRequest::Wish { app: new, wish: DesiredState::Stop }),
        Reply::Done
    );
    fail(&mut world, new);
    assert!(matches!(world.app(new).outcome(), Some(AppOutcome::Failed { .. })));
    assert_eq!(binary(&world, AppId(new.0 + 1)), None);
}

#[test]
fn the_masters_return_also_from_a_new_version_that_was_restarted() {
    let (mut world, old) = with_app();
    let new = update(&mut world, old, "second");
    world.run(2 * SECOND);
    let Reply::Submitted { app: again } = world.command(ClientRequest::Restart { app: new }) else {
        panic!("it is accepted")
    };
    world.run(2 * SECOND);
    assert_eq!(binary(&world, again), Some(&b"second"[..]));
    fail(&mut world, again);
    assert_eq!(binary(&world, AppId(again.0 + 1)), Some(&b"binary"[..]));
}

#[test]
fn a_version_without_room_is_refused_and_the_old_one_runs_on() {
    let (mut world, old) = with_app();
    // There are two workers with four slots each.
    for (executors, slots, fits) in [(9, 1, false), (1, 5, false), (8, 1, true)] {
        let executor = Resources { slots, memory: 1 << 20 };
        let spec = Box::new(AppSpec { executors, executor, ..spec("words", 1) });
        let update =
            |only_check| ClientRequest::Update { app: old, spec: spec.clone(), only_check };
        let answer = world.command(update(true));
        assert_eq!(answer == Reply::Done, fits, "{answer:?}");
        assert_eq!(world.state().app(AppId(old.0 + 1)), None, "nothing has changed");
        let reply = world.command(update(false));
        if fits {
            world.run(2 * SECOND);
            assert!(world.is_complete(AppId(old.0 + 1)), "the old one has left its room");
            continue;
        }
        let reason = why(reply);
        assert!(reason.contains("would not find room, so app 1 continues to run"), "{reason}");
        assert!(reason.contains("an executor needs"), "{reason}");
        assert_eq!((world.app(old).wish.0, world.is_complete(old)), (DesiredState::Run, true));
    }
}

#[test]
fn a_new_leader_accepts_no_version_before_it_knows_how_much_room_there_is() {
    let mut world = Cluster::with_workers(3, 2, 4);
    let old = world.submit(spec("words", 2));
    world.run(SECOND);
    let first = world.leader().expect("a master leads");
    world.stop_master(first);
    // The next leader does not know for a while that this worker is lost.
    world.cut.insert(12);
    while world.leader().is_none() {
        world.run(millis(10));
    }
    let leader = world.leader().expect("it was just seen");
    let id = world.request_id();
    let update =
        ClientRequest::Update { app: old, spec: Box::new(spec("words", 9)), only_check: false };
    let reply = world.ask(leader, id, update.clone());
    assert_eq!(reply, Some(Reply::NotLeader { leader: None }));
    world.run(GRACE);
    let reason = why(world.ask(leader, id, update).expect("the leader answers"));
    assert!(reason.contains("would not find room"), "{reason}");
}

/// A worker with four slots, an app that takes them all and has committed epoch 5, and another app
/// that waits for a slot.
fn with_app_that_waits() -> (Cluster, AppId, AppId) {
    let mut world = Cluster::with_workers(1, 1, 4);
    let app = world.submit(spec("words", 4));
    world.run(SECOND);
    reach(&mut world, app, 5);
    let waits = world.submit(spec("other", 1));
    world.run(SECOND);
    (world, app, waits)
}

#[test]
fn an_app_that_waits_does_not_get_the_room_of_one_that_is_updated() {
    let (mut world, mut app, waits) = with_app_that_waits();
    // The new versions have two executors. Some of them fail at their start.
    for binary in ["second", "broken", "second", "broken"] {
        let new = update(&mut world, app, binary);
        world.run(2 * SECOND);
        if binary == "second" {
            assert!(world.is_complete(new), "{:?}", world.app(new));
            fail(&mut world, new);
        } else {
            world.run(3 * SECOND);
        }
        app = AppId(new.0 + 1);
        assert!(world.is_complete(app), "{:?}", world.app(app));
        assert_eq!(world.executors(waits), [] as [u32; 0]);
    }
    world.command(ClientRequest::Wish { app, wish: DesiredState::Stop });
    world.run(SECOND);
    assert!(world.is_complete(waits));
}

#[test]
fn the_room_for_a_return_is_free_again_after_the_first_epoch() {
    let (mut world, old, waits) = with_app_that_waits();
    let new = update(&mut world, old, "second");
    world.run(2 * SECOND);
    // This is the epoch that the new version has found.
    reach(&mut world, new, 5);
    assert!(world.is_complete(new));
    assert_eq!(world.executors(waits), [] as [u32; 0]);
    let Reply::Apps { apps, .. } = world.command(ClientRequest::Apps) else { panic!() };
    let status = apps.iter().find(|it| it.app == waits).expect("it is listed");
    let holder = format!("more is free, but kept for {new}, which takes over from another app");
    assert!(status.waiting.ends_with(&holder), "{}", status.waiting);
    reach(&mut world, new, 6);
    assert!(world.is_complete(waits));
}

#[test]
fn a_new_version_does_not_count_on_room_that_is_kept_for_another_app() {
    let mut world = Cluster::with_workers(1, 1, 6);
    let first = world.submit(spec("words", 3));
    let second = world.submit(spec("other", 2));
    world.run(SECOND);
    reach(&mut world, first, 5);
    let new = update(&mut world, first, "second");
    world.run(2 * SECOND);
    // Two slots are free. The version before needs one of them if it returns.
    let grow = |executors| {
        let spec = Box::new(spec("other", executors));
        ClientRequest::Update { app: second, spec, only_check: true }
    };
    assert_eq!(world.command(grow(3)), Reply::Done);
    let reason = why(world.command(grow(4)));
    assert!(reason.contains(&format!("kept for {new}")), "{reason}");
    reach(&mut world, new, 5);
    reach(&mut world, new, 6);
    assert_eq!(world.command(grow(4)), Reply::Done);
}

#[test]
fn two_new_versions_do_not_count_on_the_same_room() {
    let mut world = Cluster::with_workers(1, 1, 3);
    let apps = ["words", "other"].map(|name| world.submit(spec(name, 1)));
    world.run(SECOND);
    // While the leader stores the answer to the first request, the next two wait. It answers them
    // with one change.
    let [first, one, other] = [(); 3].map(|()| world.request_id());
    world.tell(1, first, ClientRequest::Drain { node: NodeId(11), drains: false });
    world.tell(1, one, request(apps[0], "second"));
    let reason = why(world.ask(1, other, request(apps[1], "second")).expect("the leader answers"));
    assert!(reason.contains("would not find room"), "{reason}");
    world.run(SECOND);
    assert!(world.is_complete(AppId(apps[1].0 + 1)), "the first one finds it");
}

#[test]
fn an_app_that_lacks_an_executor_does_not_get_the_room_of_one_that_is_restarted() {
    let mut world = Cluster::with_workers(1, 1, 4);
    let app = world.submit(spec("words", 2));
    let lacks = world.submit(spec("other", 3));
    world.run(SECOND);
    let mut restart = |app| {
        let Reply::Submitted { app } = world.command(ClientRequest::Restart { app }) else {
            panic!()
        };
        world.run(2 * SECOND);
        app
    };
    let (lacks, app) = (restart(lacks), restart(app));
    assert_eq!(world.executors(lacks).len(), 2);
    assert!(world.is_complete(app), "{:?}", world.app(app));
}

#[test]
fn the_last_version_that_worked_is_remembered_as_long_as_it_may_return() {
    let (mut world, old) = with_app();
    let second = update(&mut world, old, "second");
    world.run(2 * SECOND);
    let third = update(&mut world, second, "third");
    world.run(2 * SECOND);
    let first = third.0 + 1;
    let others = first..=first + ENDED_APPS_KEPT as u64;
    for number in others.clone() {
        let id = world.request_id();
        world.tell(1, id, ClientRequest::Submit(Box::new(spec(&format!("other-{number}"), 1))));
    }
    world.run(millis(100));
    for number in others {
        let id = world.request_id();
        world.tell(1, id, ClientRequest::Wish { app: AppId(number), wish: DesiredState::Kill });
    }
    world.run(SECOND);
    assert_eq!(world.state().app(AppId(first)), None, "it is forgotten");
    fail(&mut world, third);
    let last = world.state().apps().next_back().map(|(id, _)| id).expect("there are apps");
    assert_eq!(binary(&world, last), Some(&b"binary"[..]));
}

#[test]
fn the_masters_return_however_many_requests_came_after_the_update() {
    let (mut world, old) = with_app();
    let new = update(&mut world, old, "second");
    world.run(2 * SECOND);
    for _ in 0..REQUESTS_REMEMBERED {
        let id = world.request_id();
        world.tell(1, id, ClientRequest::Drain { node: NodeId(11), drains: false });
    }
    world.run(SECOND);
    assert_eq!(world.state().done.len(), REQUESTS_REMEMBERED + 1, "and the update");
    fail(&mut world, new);
    assert_eq!(binary(&world, AppId(new.0 + 1)), Some(&b"binary"[..]));
    world.command(ClientRequest::Drain { node: NodeId(11), drains: false });
    assert_eq!(world.state().done.len(), REQUESTS_REMEMBERED, "the update is forgotten, too");
}

#[derive(Clone, Debug)]
enum Event {
    /// A new version, which may crash at its start, and may replace only a part of the app.
    Update {
        is_broken: bool,
        in_part: bool,
    },
    CallOff,
    /// The client repeats its last request.
    Repeat,
    /// A running process exits.
    Exit(usize),
    Cut(u64),
    Join(u64),
    StopMaster(u64),
    StartMaster(u64),
    RestartWorker(u64),
    Wait(u64),
}

fn any_event() -> impl Strategy<Value = Event> {
    let node = || prop_oneof![1..4_u64, 11..13_u64];
    prop_oneof![
        3 => any::<(bool, bool)>()
            .prop_map(|(is_broken, in_part)| Event::Update { is_broken, in_part }),
        1 => Just(Event::CallOff),
        1 => Just(Event::Repeat),
        1 => (0..5_usize).prop_map(Event::Exit),
        1 => node().prop_map(Event::Cut),
        1 => node().prop_map(Event::Join),
        1 => (1..4_u64).prop_map(Event::StopMaster),
        1 => (1..4_u64).prop_map(Event::StartMaster),
        1 => (11..13_u64).prop_map(Event::RestartWorker),
        3 => (10..2_000_u64).prop_map(Event::Wait),
    ]
}

/// The last version that has not ended, or else the last one; none without a leader.
fn last_version(world: &Cluster) -> Option<AppId> {
    world.leader()?;
    let apps = world.state().apps();
    apps.max_by_key(|(id, app)| (app.outcome.is_none(), *id)).map(|(id, _)| id)
}

fn happen(world: &mut Cluster, event: &Event, last: &mut Option<(RequestId, ClientRequest)>) {
    match *event {
        Event::Update { is_broken, in_part } => {
            let Some(app) = last_version(world) else { return };
            let binary: &[u8] = if is_broken { BROKEN } else { b"next" };
            let mut spec = AppSpec { binary: binary.to_vec(), ..spec("words", 2) };
            if in_part {
                spec = spec.in_part(["count".to_string()].into(), 1);
            }
            let request = ClientRequest::Update { app, spec: Box::new(spec), only_check: false };
            *last = Some((world.request_id(), request));
            happen(world, &Event::Repeat, last);
        }
        Event::CallOff => {
            let Some(app) = last_version(world) else { return };
            *last = Some((world.request_id(), ClientRequest::CallOff { app }));
            happen(world, &Event::Repeat, last);
        }
        Event::Repeat => {
            if let (Some(leader), Some((id, request))) = (world.leader(), last.clone()) {
                world.tell(leader, id, request);
            }
        }
        Event::Exit(at) => {
            let process = world.children.keys().map(|(_, process)| *process).nth(at);
            if let Some(process) = process {
                world.exit(process);
            }
        }
        Event::Cut(node) => {
            world.cut.insert(node);
        }
        Event::Join(node) => {
            world.cut.remove(&node);
        }
        Event::StopMaster(node) => world.stop_master(node),
        Event::StartMaster(node) => {
            if !world.masters.contains_key(&node) {
                world.start_master(node);
            }
        }
        Event::RestartWorker(node) => {
            world.stop_worker(node);
            world.start_worker(node, 4, &[]);
        }
        Event::Wait(span) => world.run(millis(span)),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    /// Whatever fails in whichever step of an update, one version runs in the end.
    #[test]
    fn one_version_runs_in_the_end(events in prop::collection::vec(any_event(), 0..30)) {
        let mut world = Cluster::with_workers(3, 2, 4);
        world.commits = true;
        world.submit(spec("words", 2));
        world.run(2 * SECOND);
        let mut last = None;
        for event in &events {
            happen(&mut world, event, &mut last);
        }
        world.cut.clear();
        for node in 1..=3 {
            if !world.masters.contains_key(&node) {
                world.start_master(node);
            }
        }
        world.run(RESTART_PATIENCE + 20 * SECOND);
        let running: Vec<AppId> = world.state().running().map(|(id, _)| id).collect();
        prop_assert_eq!(running.len(), 1, "{:?}", world.state());
        prop_assert!(world.is_complete(running[0]), "{:?}", world.app(running[0]));
        let requests = world.state().apps().map(|(_, app)| app.submission().request);
        let requests: Vec<RequestId> = requests.collect();
        let distinct: BTreeSet<&RequestId> = requests.iter().collect();
        prop_assert_eq!(distinct.len(), requests.len(), "a request has created two apps");
    }
}
