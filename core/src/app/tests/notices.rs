//! What an app master says of an epoch that does not commit.

use super::scale::Led;
use crate::id::Epoch;
use crate::time::seconds;

#[test]
fn the_warning_about_an_overdue_epoch_follows_its_age_and_ends_with_its_commit() {
    let mut led = Led::running();
    led.mute_from = Epoch(3);
    led.wait();
    let started = led.now;
    while led.warnings.is_empty() {
        led.wait();
    }
    let warning = led.warnings[0].clone();
    assert_eq!(led.master.current_warning(&warning, led.now).as_ref(), Some(&warning));

    let later = led.master.current_warning(&warning, started + seconds(900));
    let later = later.expect("the epoch has not committed");
    assert!(later.starts_with("epoch 3 is 900.0 s old and waits for `read` (task 0)"), "{later}");

    led.take_part(Epoch(3));
    assert_eq!(led.master.committed(), Some(Epoch(3)));
    assert_eq!(led.master.current_warning(&warning, led.now), None);
    let other = "the disk is full";
    assert_eq!(led.master.current_warning(other, led.now).as_deref(), Some(other));
}
