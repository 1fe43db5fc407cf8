//! Work that takes simulated time.
//!
//! A function of a job calls [`spend`]. The guard of its executor then shows a later time, and asks
//! for a pause if the time slice lasts too long, as the watching thread of production does.

use std::cell::RefCell;
use std::sync::Arc;

use gear_core::common::limits::SLOW_CALL;
use gear_core::dataplane::flow::chain::push::{CurrentTurn, Guard, Pause};
use gear_core::id::TaskId;
use gear_core::request::BlockingRanges;
use gear_core::time::{Duration, Time};

use crate::direct::catch;
use crate::random::Part;

/// Of 1,000 runs, those whose executors have a clock for their steps, as in production. The others
/// keep no windows by delay and give no receipts.
const TIMED: u64 = 600;
/// The watching thread looks ten times a second, so it finds a long time slice this late at worst.
const PAUSE_AFTER: Duration = SLOW_CALL.saturating_add(Duration::from_millis(200));

/// True if the executors of this seed have a clock for their steps.
pub(crate) fn is_timed(seed: u64) -> bool {
    Part::Timed.random(seed).permille(TIMED)
}

/// The step of a process that runs on this thread.
#[derive(Default)]
struct Step {
    spent: Duration,
    /// What had been spent when the present time slice of a task began.
    slice_began: Duration,
    pause: Option<Pause>,
}

thread_local! {
    static STEP: RefCell<Step> = RefCell::default();
}

/// The call that is running takes this much longer.
pub(crate) fn spend(time: Duration) {
    STEP.with_borrow_mut(|step| {
        step.spent += time;
        if step.spent - step.slice_began >= PAUSE_AFTER {
            step.pause.iter().for_each(Pause::ask);
        }
    });
}

/// What the thread of an executor publishes.
#[derive(Debug, Default)]
pub(crate) struct Thread {
    pause: Pause,
    /// Counts the time slices of tasks and the times between them.
    number: u64,
    /// Those of the last step that took time, and the last one: when each began, by the clock of
    /// the machine.
    turns: Vec<(Time, CurrentTurn)>,
}

impl Thread {
    /// The guard for a step that begins at this time of the machine's clock.
    pub(crate) fn guard(&mut self, began: Time) -> Timed<'_> {
        STEP.set(Step { pause: Some(self.pause.clone()), ..Step::default() });
        self.turns.clear();
        Timed { thread: self, began }
    }

    /// What the thread does at this time of the machine's clock.
    pub(crate) fn turn_at(&self, now: Time) -> CurrentTurn {
        let between = CurrentTurn { number: self.number, task: None, reads_file: false };
        self.turns.iter().rfind(|(began, _)| *began <= now).map_or(between, |(_, turn)| *turn)
    }
}

/// The guard of an executor whose steps take time.
pub(crate) struct Timed<'a> {
    thread: &'a mut Thread,
    began: Time,
}

impl Timed<'_> {
    /// How long the step has taken so far.
    pub(crate) fn spent() -> Duration {
        STEP.with_borrow(|step| step.spent)
    }
}

impl Guard for Timed<'_> {
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        catch(call)
    }

    fn turn_of(&mut self, task: Option<TaskId>) {
        STEP.with_borrow_mut(|step| step.slice_began = step.spent);
        let (now, thread) = (self.began + Self::spent(), &mut *self.thread);
        thread.pause.end();
        thread.number += 1;
        thread.turns.pop_if(|(began, _)| *began == now);
        thread.turns.push((now, CurrentTurn { number: thread.number, task, reads_file: false }));
    }

    fn now(&self) -> Option<Time> {
        Some(self.began + Self::spent())
    }

    fn spills_state(&self) -> bool {
        true
    }

    fn blocking_ranges(&self) -> Option<Arc<dyn BlockingRanges>> {
        Some(crate::pages::reader())
    }

    fn pause(&self) -> Option<&Pause> {
        Some(&self.thread.pause)
    }
}

#[cfg(test)]
mod tests {
    use gear_core::id::ProcessorId;

    use super::*;

    #[test]
    fn a_long_turn_is_asked_to_pause_and_is_seen_while_it_lasts() {
        let (mut thread, second) = (Thread::default(), Duration::from_secs(1));
        let task = |index| Some(TaskId { processor: ProcessorId(1), index });
        let mut guard = thread.guard(Time::ZERO);
        guard.turn_of(task(0));
        guard.turn_of(task(1));
        spend(second);
        assert!(guard.pause().is_some_and(Pause::is_asked));
        guard.turn_of(task(2));
        spend(second / 10);
        assert!(!guard.pause().is_some_and(Pause::is_asked));
        guard.turn_of(None);
        assert_eq!(guard.now(), Some(Time::ZERO + second + second / 10));
        let at = |millis| thread.turn_at(Time::ZERO + Duration::from_millis(millis)).task;
        assert_eq!([at(500), at(1_050), at(1_100)], [task(1), task(2), None]);
    }
}
