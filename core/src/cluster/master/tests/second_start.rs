//! The masters start no app that would double output, or would succeed without reading anything.

use alloc::boxed::Box;

use super::world::{World, spec};
use crate::common::fault::NoFaults;
use crate::protocol::control::{AppOutcome, AppSpec, ClientRequest, DesiredState, Reply, TargetId};
use crate::time::seconds;

fn writing(name: &str, table: &str) -> AppSpec {
    AppSpec { targets: [TargetId::of("orders", table)].into(), ..spec(name, 1) }
}

#[track_caller]
fn assert_refused(reply: &Reply, words: &str) {
    assert!(matches!(reply, Reply::Refused { reason } if reason.contains(words)), "{reply:?}");
}

#[test]
fn no_request_starts_a_second_app_of_a_job_for_the_same_table() {
    let mut world = World::<NoFaults>::with_workers(1, 3, 6);
    let stopped = world.submit(writing("stopped", "sales"));
    world.command(ClientRequest::Wish { app: stopped, wish: DesiredState::Kill });
    world.submit(writing("first", "sales"));
    let app = world.submit(writing("other", "returns"));
    world.run(seconds(1));
    let rival = || Box::new(writing("second", "sales"));
    for request in [
        ClientRequest::Submit(rival()),
        ClientRequest::Restart { app: stopped },
        ClientRequest::Update { app, spec: rival(), only_check: true },
        ClientRequest::Update { app, spec: rival(), only_check: false },
    ] {
        assert_refused(&world.command(request), "gear-node stop 2");
    }
    let app = world.submit(AppSpec { arguments: ["--write-again".into()].into(), ..*rival() });
    world.run(seconds(1));
    let next = world.command(ClientRequest::Update { app, spec: rival(), only_check: false });
    assert!(matches!(next, Reply::Submitted { .. }), "it writes there already: {next:?}");
}

#[test]
fn a_finished_app_is_not_continued() {
    let mut world = World::<NoFaults>::with_workers(1, 3, 2);
    let app = world.submit(spec("words", 1));
    world.run(seconds(1));
    world.app_master(app).report().outcome = Some(AppOutcome::Finished);
    world.run(seconds(1));
    let heir = Box::new(world.app(app).spec().clone());
    for request in [ClientRequest::Restart { app }, ClientRequest::Submit(heir)] {
        assert_refused(&world.command(request), "has finished");
    }
}
