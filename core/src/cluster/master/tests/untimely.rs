//! Commands for an app while another version takes its place, or right after that.

use alloc::format;

use super::updates::{SECOND, request, update, why, with_app};
use crate::protocol::control::{ClientRequest, Reply};

#[test]
fn a_command_right_after_a_restart_says_when_to_repeat_it() {
    let (mut world, old) = with_app();
    world.stubborn = true;
    let Reply::Submitted { app: new } = world.command(ClientRequest::Restart { app: old }) else {
        panic!("it is accepted")
    };
    let waits = format!("{new} waits until {old} has stopped: repeat the command when it runs");
    assert_eq!(why(world.command(request(new, "second"))), waits);
    assert_eq!(why(world.command(ClientRequest::Restart { app: new })), waits);
    let follows = format!("{new} takes over from {old} already: repeat the command for {new}");
    for command in [request(old, "second"), ClientRequest::Restart { app: old }] {
        let reason = why(world.command(command));
        assert!(reason.starts_with(&follows), "{reason}");
    }
    world.stubborn = false;
    world.run(3 * SECOND);
    assert!(world.is_complete(new), "{:?}", world.app(new));
    let gone = format!("{new} has taken the place of {old}: give the number {}", new.0);
    for command in [request(old, "second"), ClientRequest::Restart { app: old }] {
        let reason = why(world.command(command));
        assert!(reason.starts_with(&gone), "{reason}");
    }
}

#[test]
fn a_restart_while_the_next_version_prepares_says_how_to_call_that_off() {
    let (mut world, old) = with_app();
    world.start = 8 * SECOND;
    let new = update(&mut world, old, "second");
    let reason = why(world.command(ClientRequest::Restart { app: new }));
    let hint = format!("call it off with `gear-node rollback {}`", new.0);
    assert!(reason.contains(&hint), "{reason}");
    let reason = why(world.command(ClientRequest::Restart { app: old }));
    assert!(reason.contains(&format!("{new} takes over from {old} already")), "{reason}");
}
