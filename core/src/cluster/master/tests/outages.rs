//! Something is away for hours that an app needs, such as a server of its input.

use super::updates::{Cluster, SECOND, binary, reach, update, with_app};
use super::world::{app_master, spec};
use crate::cluster::master::duties::{INPUT_WAIT, OUTAGE_BACKOFF, RESTART_BACKOFF_MAX};
use crate::common::limits::RESTARTS_MAX;
use crate::id::AppId;
use crate::protocol::control::{
    AppOutcome, AppStatus, ClientRequest, DesiredState, ProcessState, Reason, Reply,
};
use crate::time::Duration;

/// Longer than all tries of an app that is given up.
const LONG: Duration = Duration::from_secs((RESTARTS_MAX as u64 + 4) * (INPUT_WAIT.as_secs() + 6));

/// From now on, app masters wait for a server of the input, and then exit.
fn lose_servers(world: &mut Cluster) {
    (world.start, world.away) = (INPUT_WAIT + SECOND, true);
    world.reason = "no broker answers".into();
}

/// The servers are back. The next app masters need no time to start.
fn bring_servers_back(world: &mut Cluster) {
    (world.start, world.away) = (SECOND, false);
    world.run(RESTART_BACKOFF_MAX + 5 * SECOND);
}

fn restart(world: &mut Cluster, app: AppId) -> AppId {
    match world.command(ClientRequest::Restart { app }) {
        Reply::Submitted { app } => app,
        reply => panic!("{reply:?}"),
    }
}

/// What users see of an app.
fn status(world: &mut Cluster, app: AppId) -> AppStatus {
    let Reply::Apps { apps, .. } = world.command(ClientRequest::Apps) else { panic!("no answer") };
    apps.into_iter().find(|it| it.app == app).expect("it is listed")
}

fn why_failed(world: &Cluster, app: AppId) -> &str {
    match world.app(app).outcome() {
        Some(AppOutcome::Failed { reason }) => reason,
        outcome => panic!("{outcome:?}"),
    }
}

#[test]
fn an_app_that_an_operator_restarts_outlasts_servers_that_are_away() {
    let (mut world, old) = with_app();
    lose_servers(&mut world);
    let new = restart(&mut world, old);
    world.run(LONG);
    assert_eq!(world.app(new).outcome(), None);
    let waiting = status(&mut world, new).waiting;
    assert!(waiting.contains("no broker answers"), "{waiting}");
    bring_servers_back(&mut world);
    assert!(world.is_complete(new), "{:?}", world.app(new));
}

#[test]
fn an_app_with_a_wrong_address_fails_and_says_why() {
    let mut world = Cluster::with_workers(1, 2, 4);
    lose_servers(&mut world);
    let app = world.submit(spec("words", 1));
    world.run(LONG);
    let reason = why_failed(&world, app);
    assert!(reason.ends_with("no broker answers"), "{reason}");
}

#[test]
fn another_program_with_the_state_of_an_app_has_to_work_first() {
    let (mut world, old) = with_app();
    assert_eq!(
        world.command(ClientRequest::Wish { app: old, wish: DesiredState::Kill }),
        Reply::Done
    );
    lose_servers(&mut world);
    let new = update(&mut world, old, "second");
    world.run(LONG);
    let reason = why_failed(&world, new);
    assert!(reason.ends_with("no broker answers"), "{reason}");
}

#[test]
fn the_version_before_returns_from_an_update_in_an_outage_and_waits() {
    let (mut world, old) = with_app();
    lose_servers(&mut world);
    let new = update(&mut world, old, "second");
    world.run(LONG);
    assert!(why_failed(&world, new).contains("has failed 3 times in a row"));
    let back = AppId(new.0 + 1);
    assert_eq!((binary(&world, back), world.app(back).outcome()), (Some(&b"binary"[..]), None));
    bring_servers_back(&mut world);
    assert!(world.is_complete(back), "{:?}", world.app(back));
}

/// For example, the checkpoint store refuses access until somebody corrects a right.
#[test]
fn an_app_is_tried_less_often_if_it_is_refused_at_once() {
    let (mut world, app) = with_app();
    (world.away, world.reason) = (true, Reason::outage("no route"));
    world.exit(app_master(app, 1));
    world.run(10 * 60 * SECOND);
    assert_eq!(world.app(app).outcome(), None);
    let tries = world.app(app).term().0;
    assert!((20..40).contains(&tries), "{tries} tries");
    world.away = false;
    world.run(OUTAGE_BACKOFF + 2 * SECOND);
    assert!(world.is_complete(app), "{:?}", world.app(app));
    // Its app master runs, but may fail again, as long as no epoch has committed.
    let state = |status: AppStatus| status.app_master.map(|grant| grant.state);
    assert_eq!(state(status(&mut world, app)), Some(ProcessState::Starting));
    reach(&mut world, app, 6);
    let state = state(status(&mut world, app));
    assert!(matches!(state, Some(ProcessState::Running { .. })), "{state:?}");
}

#[test]
fn an_app_that_is_stopped_in_an_outage_fails_after_the_next_try() {
    let (mut world, app) = with_app();
    (world.away, world.reason) = (true, Reason::outage("no route"));
    world.exit(app_master(app, 1));
    world.run(3 * 60 * SECOND);
    assert_eq!(world.app(app).outcome(), None);
    assert_eq!(world.command(ClientRequest::Wish { app, wish: DesiredState::Stop }), Reply::Done);
    world.run(OUTAGE_BACKOFF + 2 * SECOND);
    let reason = why_failed(&world, app);
    assert!(reason.ends_with("this may pass: no route"), "{reason}");
}

/// What an app master reports when a task has failed in each try for some minutes.
fn full_disk() -> Reason {
    Reason::outage("`out` (task 0) has failed 17 times in a row: the disk is full")
}

#[test]
fn an_app_whose_tasks_fail_for_hours_is_shown_as_waiting() {
    let (mut world, app) = with_app();
    for (trouble, waits) in [(full_disk(), true), (Reason::default(), false)] {
        world.app_master(app).trouble.clone_from(&trouble);
        world.run(SECOND);
        let status = status(&mut world, app);
        assert_eq!((status.outcome, &status.waiting), (None, &trouble.text));
        assert_eq!(status.is_in_trouble, waits);
        let state = status.app_master.expect("it has a place").state;
        assert_eq!(state == ProcessState::Starting, waits, "{state:?}");
    }
}

#[test]
fn the_version_before_returns_if_the_tasks_of_the_new_one_fail_in_each_try() {
    let (mut world, old) = with_app();
    let new = update(&mut world, old, "second");
    world.run(2 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
    world.app_master(new).trouble = full_disk();
    world.run(3 * SECOND);
    assert_eq!(why_failed(&world, new), full_disk().text);
    let back = AppId(new.0 + 1);
    assert!(world.is_complete(back), "{:?}", world.app(back));
    // Its disk is full, too, and it continues as soon as there is room.
    world.app_master(back).trouble = full_disk();
    world.run(3 * SECOND);
    assert_eq!((binary(&world, back), world.app(back).outcome()), (Some(&b"binary"[..]), None));
}

#[test]
fn the_words_of_a_users_error_do_not_end_a_new_version() {
    let (mut world, old) = with_app();
    let new = update(&mut world, old, "second");
    world.run(2 * SECOND);
    world.app_master(new).trouble = full_disk().text.into();
    world.run(3 * SECOND);
    assert_eq!(world.app(new).outcome(), None);
}
