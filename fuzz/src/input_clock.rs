//! Compares the clock of a task with its rules, for any input of its channels.

use gear_core::clock::InputClock;
use gear_core::time::EventTime;

use crate::script::Script;

/// Moves a clock with the inputs that the bytes describe.
pub fn run(bytes: &[u8]) {
    let mut script = Script(bytes);
    let channels = usize::from(script.byte() % 5);
    let mut clock = InputClock::new(channels);
    let mut said = vec![i64::MIN; channels];
    while channels > 0
        && let Some(choice) = script.next()
    {
        let channel = usize::from(choice >> 4) % channels;
        let before = clock.current();
        let at = if choice & 3 == 3 { i64::MAX } else { script.number() as i64 };
        said[channel] = at.max(said[channel]);
        let moved = clock.observe(channel, EventTime(at));
        assert_eq!(Some(&clock.current().0), said.iter().min());
        assert_eq!(moved, (clock.current() > before).then(|| clock.current()));
    }
}
