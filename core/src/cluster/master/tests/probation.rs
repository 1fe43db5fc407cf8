//! Versions that have committed epochs, but no records.

use super::updates::{binary, fail, reach, update, with_app};
use super::world::executor;
use crate::id::AppId;
use crate::time::seconds;

#[test]
fn a_version_that_fails_after_epochs_without_records_is_replaced_by_the_one_before() {
    let (mut world, old) = with_app();
    let new = update(&mut world, old, "second");
    world.run(seconds(2));
    reach(&mut world, new, 5);
    world.app_master(new).report().is_on_probation = true;
    reach(&mut world, new, 9);
    fail(&mut world, new);
    assert_eq!(binary(&world, AppId(new.0 + 1)), Some(&b"binary"[..]));
}

#[test]
fn epochs_without_records_earn_a_version_no_more_restarts() {
    for is_on_probation in [true, false] {
        let (mut world, old) = with_app();
        let new = update(&mut world, old, "second");
        world.run(seconds(2));
        reach(&mut world, new, 5);
        world.app_master(new).report().is_on_probation = is_on_probation;
        reach(&mut world, new, 9);
        for _ in 0..3 {
            world.exit(executor(new, world.executors(new)[0]));
            world.run(seconds(2));
        }
        assert_eq!(binary(&world, AppId(new.0 + 1)), is_on_probation.then_some(&b"binary"[..]));
    }
}
