//! Prints the times in which a task has had no result, in milliseconds.
//!
//! `pause N` is such a time. `working N` is how much of it the thread ran, and `queued N` how long
//! it waited for a core. For the rest, `asleep N`, it waited for the store or for input.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Shorter pauses are not printed.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The kernel is asked this often, so a pause can seem longer by as much.
const PRECISION: Duration = Duration::from_millis(2);

#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    working: Duration,
    queued: Duration,
}

impl Sample {
    fn of_thread() -> Self {
        let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("this is Linux");
        let mut times = text.split(' ').flat_map(str::parse).map(Duration::from_nanos);
        let mut next = || times.next().expect("schedstat begins with two times");
        Self { at: Instant::now(), working: next(), queued: next() }
    }
}

pub(crate) fn note_result() {
    thread_local!(static LAST: Cell<Sample> = Cell::new(Sample::of_thread()));
    let last = LAST.get();
    if last.at.elapsed() < PRECISION {
        return;
    }
    let now = Sample::of_thread();
    LAST.set(now);
    let times = [now.at - last.at, now.working - last.working, now.queued - last.queued];
    if times[0] >= PAUSE_MIN {
        let [pause, working, queued] = times.map(|it| it.as_millis());
        let asleep = pause.saturating_sub(working + queued);
        println!("pause {pause}\nworking {working}\nqueued {queued}\nasleep {asleep}");
    }
}
