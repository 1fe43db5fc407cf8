//! For which version of an app a committed epoch counts. An app master finds the last epoch that
//! was reported, unless a test calls [`finds`].

use super::updates::{Cluster, SECOND, binary, fail, reach, update, with_app, with_app_on};
use super::world::{app_master, spec};
use crate::cluster::master::duties::RESTART_PATIENCE;
use crate::id::{AppId, AppTerm, Epoch};
use crate::protocol::control::{
    AppOutcome, AppSpec, ClientRequest, DesiredState, FoundEpoch, Peer, Reply,
};
use crate::time::millis;

#[test]
fn what_a_killed_version_committed_after_its_last_report_does_not_count_for_the_next() {
    let (mut world, old) = with_app();
    world.stubborn = true;
    let new = update(&mut world, old, "second");
    world.run(RESTART_PATIENCE + 2 * SECOND);
    assert_eq!(world.app(old).outcome(), Some(&AppOutcome::Killed));
    world.run(SECOND);
    assert!(world.is_complete(new));
    finds_epoch_of(&mut world, new, 7, old);
    fail(&mut world, new);
    assert_eq!(binary(&world, AppId(new.0 + 1)), Some(&b"binary"[..]));
}

#[test]
fn what_a_version_committed_without_a_report_does_not_count_for_the_next() {
    let (mut world, old) = with_app();
    let second = update(&mut world, old, "second");
    world.run(2 * SECOND);
    world.stubborn = true;
    let third = update(&mut world, second, "third");
    world.run(RESTART_PATIENCE + 3 * SECOND);
    assert!(world.is_complete(third));
    finds_epoch_of(&mut world, third, 6, second);
    fail(&mut world, third);
    assert_eq!(binary(&world, AppId(third.0 + 1)), Some(&b"second"[..]));
}

#[test]
fn what_a_first_version_committed_without_any_report_does_not_count_for_the_next() {
    let mut world = Cluster::with_workers(1, 2, 4);
    let old = world.submit(spec("words", 2));
    world.run(SECOND);
    assert_eq!(
        world.command(ClientRequest::Wish { app: old, wish: DesiredState::Kill }),
        Reply::Done
    );
    let new = update(&mut world, old, "second");
    world.run(SECOND);
    finds_epoch_of(&mut world, new, 7, old);
    let third = update(&mut world, new, "third");
    world.run(2 * SECOND);
    fail(&mut world, third);
    assert_eq!(binary(&world, AppId(third.0 + 1)), Some(&b"binary"[..]));
}

#[test]
fn the_first_epoch_of_a_version_does_not_count_for_one_that_failed_before_it() {
    let (mut world, old) = with_app();
    let second = update(&mut world, old, "second");
    world.run(2 * SECOND);
    fail(&mut world, second);
    let back = AppId(second.0 + 1);
    assert!(world.is_complete(back));
    // The leader hears of the next epoch before it stores the one that this app has found.
    let reports = [5, 6].map(|epoch| {
        let master = world.app_master(back);
        master.report().number += 1;
        master.report().committed = Epoch(epoch);
        master.message()
    });
    let from = Peer::AppMaster(back, world.app(back).term());
    reports.iter().for_each(|report| world.tell_masters(from, report));
    world.run(SECOND);
    assert_eq!([second, back].map(|app| world.app(app).committed.0), [Epoch(0), Epoch(6)]);
    let third = update(&mut world, back, "third");
    world.run(2 * SECOND);
    fail(&mut world, third);
    assert_eq!(binary(&world, AppId(third.0 + 1)), Some(&b"binary"[..]));
}

#[test]
fn what_a_lost_app_master_committed_does_not_count_for_a_version_that_failed_before_it() {
    let (mut world, old) = with_app();
    let second = update(&mut world, old, "second");
    world.run(2 * SECOND);
    fail(&mut world, second);
    let back = AppId(second.0 + 1);
    // Its first app master commits epoch 6 without a report, and the next one finds this epoch.
    let term = world.app(back).term();
    world.exit(app_master(back, term.0));
    world.run(2 * SECOND);
    finds(&mut world, back, 6, term);
    world.run(2 * SECOND);
    assert_eq!(world.app(second).committed.0, Epoch(0));
    let third = update(&mut world, back, "third");
    world.run(2 * SECOND);
    fail(&mut world, third);
    assert_eq!(binary(&world, AppId(third.0 + 1)), Some(&b"binary"[..]));
}

#[test]
fn the_epoch_that_a_version_has_found_never_seems_to_be_its_own() {
    let (mut world, old) = with_app();
    assert_eq!(
        world.command(ClientRequest::Wish { app: old, wish: DesiredState::Kill }),
        Reply::Done
    );
    let new = update(&mut world, old, "second");
    world.run(SECOND);
    // The old version had committed this epoch after its last report.
    let term = world.app(old).term();
    finds(&mut world, new, 7, term);
    for _ in 0..50 {
        let id = world.request_id();
        world.tell(1, id, ClientRequest::Apps);
        world.run(millis(10));
        let Some((_, Reply::Apps { apps, .. })) = world.replies.last() else { panic!("no answer") };
        let committed = |id| apps.iter().find(|app| app.app == id).map(|app| app.committed);
        assert!(committed(new) <= committed(old), "{apps:?}");
    }
    assert_eq!(world.app(old).committed.0, Epoch(7));
}

/// Ways in which the leader misses the next reports of the apps.
const GAPS: [fn(&mut Cluster); 2] = [change_leader, cut_workers_off];

fn change_leader(world: &mut Cluster) {
    let leader = world.leader().expect("a master leads");
    world.stop_master(leader);
    world.run(20 * SECOND);
}

fn cut_workers_off(world: &mut Cluster) {
    world.cut.extend([11, 12]);
    world.run(SECOND);
    world.cut.clear();
    world.run(SECOND);
}

#[test]
fn an_epoch_that_a_version_has_found_does_not_show_that_it_works() {
    for (miss_reports, last, returns) in
        GAPS.into_iter().flat_map(|gap| [(gap, 7, true), (gap, 8, false)])
    {
        let (mut world, old) = with_app_on(Cluster::with_workers(3, 2, 4));
        world.stubborn = true;
        let new = update(&mut world, old, "second");
        world.run(RESTART_PATIENCE + 3 * SECOND);
        assert!(world.is_complete(new));
        // The old version had committed this epoch after its last report.
        let term = world.app(old).term();
        finds(&mut world, new, 7, term);
        miss_reports(&mut world);
        reach(&mut world, new, last);
        fail(&mut world, new);
        let back = binary(&world, AppId(new.0 + 1));
        assert_eq!(back, returns.then_some(&b"binary"[..]), "after epoch {last}");
    }
}

#[test]
fn the_epoch_of_a_savepoint_does_not_show_that_a_version_works() {
    let mut world = Cluster::with_workers(1, 2, 4);
    let from = Some("app-9/savepoints/a".into());
    let old = world.submit(AppSpec { from, ..spec("words", 2) });
    world.run(SECOND);
    let new = replace_killed(&mut world, old, "second");
    finds(&mut world, new, 814, AppTerm(0));
    for (reported, expected) in [(814, [0, 0]), (815, [0, 815])] {
        reach(&mut world, new, reported);
        assert_eq!([old, new].map(|app| world.app(app).committed.0), expected.map(Epoch));
    }
}

#[test]
fn after_a_version_that_has_stopped_the_next_epoch_is_that_of_the_new_one() {
    for miss_reports in GAPS {
        let (mut world, old) = with_app_on(Cluster::with_workers(3, 2, 4));
        let new = update(&mut world, old, "second");
        world.run(2 * SECOND);
        assert!(world.is_complete(new));
        // With a long epoch interval, it does not commit another one for a long time.
        world.app_master(new).report().committed = Epoch(6);
        miss_reports(&mut world);
        assert_eq!([old, new].map(|app| world.app(app).committed.0), [5, 6].map(Epoch));
        fail(&mut world, new);
        assert_eq!(binary(&world, AppId(new.0 + 1)), None, "the new version has worked");
    }
}

#[test]
fn an_epoch_that_a_version_has_found_does_not_count_for_one_that_failed() {
    for miss_reports in GAPS {
        let (mut world, old) = with_app_on(Cluster::with_workers(3, 2, 4));
        let second = update(&mut world, old, "second");
        world.run(2 * SECOND);
        fail(&mut world, second);
        let back = AppId(second.0 + 1);
        assert!(world.is_complete(back));
        // The app has found epoch 5, and epoch 6 is its own.
        world.app_master(back).report().committed = Epoch(6);
        miss_reports(&mut world);
        reach(&mut world, back, 7);
        let committed = [old, second, back].map(|app| world.app(app).committed.0);
        assert_eq!(committed, [5, 0, 7].map(Epoch));
    }
}

#[test]
fn the_first_report_that_arrives_can_name_a_later_epoch_than_the_one_that_was_found() {
    let (mut world, old) = with_app();
    let second = update(&mut world, old, "second");
    world.run(2 * SECOND);
    let reason = "a task has panicked".into();
    world.app_master(second).report().outcome = Some(AppOutcome::Failed { reason });
    let back = AppId(second.0 + 1);
    let runs = |world: &Cluster| {
        let term = world.state().app(back).map(|app| app.term().0);
        term.is_some_and(|term| world.worker_of(app_master(back, term)).is_some())
    };
    let mut steps = 0;
    while !runs(&world) {
        world.run(millis(10));
        steps += 1;
        assert!(steps < 1_000, "no version returns");
    }
    // The app has found epoch 5, and epoch 6 is its own.
    let report = world.app_master(back).report();
    (report.number, report.committed) = (9, Epoch(6));
    world.run(SECOND);
    reach(&mut world, back, 7);
    let committed = [old, second, back].map(|app| world.app(app).committed.0);
    assert_eq!(committed, [5, 0, 7].map(Epoch));
}

/// The app master reports from now on that it continues from this epoch, which a term committed.
fn finds(world: &mut Cluster, app: AppId, epoch: u64, term: AppTerm) {
    let master = world.app_master(app);
    master.found = FoundEpoch { epoch: Epoch(epoch), term };
    master.report().committed = Epoch(epoch);
}

/// The app master finds an epoch that the version `of` has committed without a report.
fn finds_epoch_of(world: &mut Cluster, app: AppId, epoch: u64, of: AppId) {
    finds(world, app, epoch, world.app(of).term());
    world.run(2 * SECOND);
}

/// Kills an app, and starts another version from its state.
fn replace_killed(world: &mut Cluster, old: AppId, binary: &str) -> AppId {
    assert_eq!(
        world.command(ClientRequest::Wish { app: old, wish: DesiredState::Kill }),
        Reply::Done
    );
    let new = update(world, old, binary);
    world.run(2 * SECOND);
    assert!(world.is_complete(new));
    new
}

#[test]
fn the_first_epoch_of_a_version_that_has_found_none_is_its_own() {
    let mut world = Cluster::with_workers(1, 2, 4);
    let old = world.submit(spec("words", 2));
    world.run(SECOND);
    let new = replace_killed(&mut world, old, "second");
    finds(&mut world, new, 0, AppTerm(0));
    reach(&mut world, new, 1);
    assert_eq!([old, new].map(|app| world.app(app).committed.0), [0, 1].map(Epoch));
    let third = update(&mut world, new, "third");
    world.run(2 * SECOND);
    fail(&mut world, third);
    assert_eq!(binary(&world, AppId(third.0 + 1)), Some(&b"second"[..]));
}

#[test]
fn a_found_epoch_counts_for_the_version_of_its_term_among_several_that_were_killed() {
    for (place, expected) in [[7, 0, 7], [5, 7, 7]].into_iter().enumerate() {
        let (mut world, old) = with_app();
        let second = replace_killed(&mut world, old, "second");
        let third = replace_killed(&mut world, second, "third");
        let term = world.app([old, second][place]).term();
        finds(&mut world, third, 7, term);
        world.run(2 * SECOND);
        let committed = [old, second, third].map(|app| world.app(app).committed.0);
        assert_eq!(committed, expected.map(Epoch));
    }
}

#[test]
fn a_later_app_master_says_whether_the_found_epoch_is_of_its_own_version() {
    for (is_own, expected) in [(false, [7, 7]), (true, [5, 7])] {
        let (mut world, old) = with_app();
        let new = replace_killed(&mut world, old, "second");
        let term = world.app(if is_own { new } else { old }).term();
        world.exit(app_master(new, world.app(new).term().0));
        world.run(2 * SECOND);
        finds(&mut world, new, 7, term);
        world.run(2 * SECOND);
        assert_eq!([old, new].map(|app| world.app(app).committed.0), expected.map(Epoch));
    }
}

#[test]
fn a_leader_that_has_missed_reports_knows_the_version_of_a_found_epoch() {
    for miss_reports in GAPS {
        let (mut world, old) = with_app_on(Cluster::with_workers(3, 2, 4));
        let new = replace_killed(&mut world, old, "second");
        let term = world.app(old).term();
        finds(&mut world, new, 7, term);
        miss_reports(&mut world);
        assert_eq!([old, new].map(|app| world.app(app).committed.0), [7, 7].map(Epoch));
    }
}

#[test]
fn an_epoch_of_a_forgotten_version_counts_for_no_other() {
    let (mut world, old) = with_app();
    let new = replace_killed(&mut world, old, "second");
    let unknown = world.app(old).term().next();
    finds(&mut world, new, 7, unknown);
    world.run(2 * SECOND);
    assert_eq!([old, new].map(|app| world.app(app).committed.0), [5, 0].map(Epoch));
    reach(&mut world, new, 8);
    assert_eq!([old, new].map(|app| world.app(app).committed.0), [5, 8].map(Epoch));
}
