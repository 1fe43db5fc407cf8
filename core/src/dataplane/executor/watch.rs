//! Finds turns of tasks that last too long.
//!
//! A call of the job can hold up the thread of an executor, which can do nothing else meanwhile. So
//! a driver looks at the time slices from another thread.

use alloc::collections::BTreeMap;

use crate::common::limits::{SLOW_CALL, STANDSTILL};
use crate::id::TaskId;
use crate::time::{Duration, Time};

/// A task whose time slices are slow is named again after this time.
const NAMED_AGAIN: Duration = Duration::from_secs(10 * 60);

/// A time slice that lasts too long. The driver asks the task to end it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlowTurn {
    /// The task whose turn it is.
    pub task: TaskId,
    /// True if the driver has to warn of the task: it was not named a short time ago.
    pub warns: bool,
}

/// Watches the time slices of an executor's tasks.
#[derive(Clone, Debug)]
pub struct TurnWatch {
    /// The number of the last time slice that was seen, and when it was seen first.
    seen: (u64, Time),
    /// When the driver looked last.
    looked: Time,
    /// When each slow task was last named.
    named: BTreeMap<TaskId, Time>,
}

impl TurnWatch {
    /// Begins to watch. The first time slice has another number than 0.
    #[must_use]
    pub const fn new(now: Time) -> Self {
        Self { seen: (0, now), looked: now, named: BTreeMap::new() }
    }

    /// Looks at the time slice that has this number now. `task` is the task whose turn it is, or
    /// none between time slices. Returns the time slice if it has lasted for [`SLOW_CALL`].
    pub fn look(&mut self, now: Time, number: u64, task: Option<TaskId>) -> Option<SlowTurn> {
        // If the driver itself was held up, the machine was busy, and the time slice need not be
        // slow.
        if number != self.seen.0 || now.since(self.looked) >= STANDSTILL {
            self.seen = (number, now);
        }
        self.looked = now;
        let task = task.filter(|_| now.since(self.seen.1) >= SLOW_CALL)?;
        let warns = self.named.get(&task).is_none_or(|at| now.since(*at) >= NAMED_AGAIN);
        if warns {
            self.named.insert(task, now);
        }
        Some(SlowTurn { task, warns })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::ProcessorId;

    #[test]
    fn a_task_with_a_slow_turn_is_named_once_in_a_while() {
        let task = |index| TaskId { processor: ProcessorId(3), index };
        let mut watch = TurnWatch::new(Time::ZERO);
        let mut look = |millis, number, task| {
            let slow = watch.look(Time::ZERO + Duration::from_millis(millis), number, task);
            slow.map(|it| (it.task.index, it.warns))
        };
        assert_eq!(look(1_000, 0, None), None, "no task has its turn yet");
        assert_eq!(look(1_100, 1, Some(task(1))), None);
        assert_eq!(look(1_300, 2, Some(task(2))), None, "this is another turn");
        assert_eq!(look(1_549, 2, Some(task(2))), None);
        assert_eq!(look(1_550, 2, Some(task(2))), Some((2, true)));
        assert_eq!(look(1_650, 2, Some(task(2))), Some((2, false)));
        assert_eq!(look(1_700, 3, Some(task(2))), None, "this is its next turn");
        assert_eq!(look(1_950, 3, Some(task(2))), Some((2, false)));
        assert_eq!(look(2_000, 4, None), None);
        assert_eq!(look(9_000, 4, None), None, "an idle executor is not slow");
        assert_eq!(look(9_100, 5, Some(task(1))), None);
        assert_eq!(look(9_350, 5, Some(task(1))), Some((1, true)));
        let later = 1_550 + 10 * 60 * 1_000;
        assert_eq!(look(later - 250, 6, Some(task(2))), None);
        assert_eq!(look(later - 1, 6, Some(task(2))), None);
        assert_eq!(look(later, 6, Some(task(2))), Some((2, true)), "it is still slow");
        assert_eq!(look(later + 5_000, 6, Some(task(2))), None, "the whole process stood still");
        assert_eq!(look(later + 5_250, 6, Some(task(2))), Some((2, false)));
    }
}
