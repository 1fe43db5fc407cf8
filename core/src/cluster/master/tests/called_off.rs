//! Changes that are called off while the new version prepares.

use alloc::format;

use super::updates::{SECOND, request, update, why, with_app};
use crate::id::AppId;
use crate::protocol::control::{ClientRequest, DesiredState, Reply};

#[test]
fn the_old_version_runs_on() {
    let requests: [fn(AppId) -> ClientRequest; 3] = [
        |app| ClientRequest::Wish { app, wish: DesiredState::Stop },
        |app| ClientRequest::Wish { app, wish: DesiredState::Kill },
        |app| ClientRequest::CallOff { app },
    ];
    for call_off in requests {
        let (mut world, old) = with_app();
        world.start = 5 * SECOND;
        let new = update(&mut world, old, "second");
        let reason = why(world.command(request(new, "third")));
        let hint = format!("call it off with `gear-node rollback {}`", new.0);
        assert!(reason.contains(&hint), "{reason}");
        let answer = world.command(call_off(new));
        assert!([Reply::Done, Reply::Submitted { app: old }].contains(&answer), "{answer:?}");
        world.run(10 * SECOND);
        assert_eq!(world.running(new).len(), 0);
        assert_eq!((world.app(old).wish.0, world.is_complete(old)), (DesiredState::Run, true));
    }
}

#[test]
fn a_repeated_request_calls_off_nothing_else() {
    let (mut world, old) = with_app();
    world.start = 5 * SECOND;
    let new = update(&mut world, old, "second");
    let id = world.request_id();
    // After the first request, the name of the app means the old version.
    for app in [new, new, old] {
        let answer = world.ask(1, id, ClientRequest::CallOff { app });
        assert_eq!(answer, Some(Reply::Submitted { app: old }));
    }
    let why_not = why(world.command(ClientRequest::CallOff { app: old }));
    assert!(why_not.contains("does not prepare"), "{why_not}");
}

#[test]
fn a_version_that_has_been_told_to_stop_does_not_run_on() {
    let (mut world, old) = with_app();
    world.stubborn = true;
    let new = update(&mut world, old, "second");
    assert_eq!(world.app(old).wish.0, DesiredState::Stop);
    let reason = why(world.command(ClientRequest::CallOff { app: new }));
    assert!(reason.contains("does not prepare"), "{reason}");
    world.stubborn = false;
    world.run(3 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
}
