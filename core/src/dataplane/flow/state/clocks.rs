//! How far event time has come for the keys of a task, also after their groups have moved.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;

use crate::api::key::key_group;
use crate::api::record::Record;
pub(crate) use crate::clock::LAST;
use crate::dataplane::flow::state::holds::WatermarkHolds;
use crate::time::EventTime;

/// A range of key groups (from the first to before the second), and the event time that their task
/// had reached.
type GroupClock = (u32, u32, EventTime);

/// The clock of a task, and those of the groups that came from a task whose clock was ahead of it:
/// what had closed there stays closed.
#[derive(Debug)]
pub(crate) struct GroupClocks {
    clock: EventTime,
    /// The event time that the next snapshot gives instead, if it is later.
    claimed: EventTime,
    ahead: Vec<GroupClock>,
    groups: (Range<u32>, u32),
    /// The clocks in the last object of each task whose state was restored, by its groups.
    restored: BTreeMap<(u32, u32), Vec<GroupClock>>,
    pub(crate) holds: WatermarkHolds,
}

impl GroupClocks {
    /// The clocks of a task with these key groups, and the number of groups that the app has.
    pub(crate) const fn new(groups: (Range<u32>, u32)) -> Self {
        let (clock, claimed) = (EventTime::MIN, EventTime::MIN);
        Self {
            clock,
            claimed,
            ahead: Vec::new(),
            groups,
            restored: BTreeMap::new(),
            holds: WatermarkHolds::new(),
        }
    }

    /// The key groups of the task, and the number of groups that the app has.
    pub(super) fn groups(&self) -> (Range<u32>, u32) {
        self.groups.clone()
    }

    /// The clock of the task.
    #[inline(always)]
    pub(crate) const fn now(&self) -> EventTime {
        self.clock
    }

    /// The event time that was reached for a key with this hash.
    #[inline(always)]
    pub(crate) fn time_of_key(&self, hash: u64) -> EventTime {
        if self.ahead.is_empty() {
            self.clock
        } else {
            self.of_group(key_group(hash, self.groups.1))
        }
    }

    /// The event time that was reached for a key group.
    #[cold]
    pub(crate) fn of_group(&self, group: u32) -> EventTime {
        let ahead = self.ahead.iter().filter(|(start, end, _)| (*start..*end).contains(&group));
        ahead.map(|(_, _, clock)| *clock).fold(self.clock, EventTime::max)
    }

    /// The latest event time that was reached for any key.
    pub(crate) fn furthest_time(&self) -> EventTime {
        self.ahead.iter().map(|(_, _, clock)| *clock).fold(self.clock, EventTime::max)
    }

    /// A watermark came.
    pub(crate) fn advance(&mut self, at: EventTime) {
        // After a restart, the watermarks of the channels start from the beginning; this clock does
        // not.
        if at > self.clock {
            self.ahead.retain(|(_, _, clock)| *clock > at);
            self.clock = at;
            self.holds.expire_holds(at);
        }
    }

    /// The watermark that the task may pass on if its own is `at`.
    pub(crate) fn passed_on(&self, at: EventTime) -> EventTime {
        self.holds.first_hold(self.clock).map_or(at, |held| held.min(at))
    }

    /// Adds a watermark hold, as [`WatermarkHolds::add`] does.
    pub(crate) fn add_hold(&mut self, times: Range<EventTime>) {
        if times.end > self.clock {
            self.holds.add(times);
        }
    }

    /// Begins after a restore. The tasks that had these groups may have reached different times.
    /// The clock begins at the lowest, so that nothing that is due is skipped.
    pub(crate) fn start(&mut self) {
        let own = &self.groups.0;
        for (start, end, clock) in core::mem::take(&mut self.restored).into_values().flatten() {
            // Several tasks read the clocks of one. If each kept all of them, they would multiply
            // with each change of the parallelism.
            let (start, end) = (start.max(own.start), end.min(own.end));
            if start < end {
                self.ahead.push((start, end, clock));
            }
        }
        if let Some(lowest) = self.ahead.iter().map(|(_, _, clock)| *clock).min() {
            self.clock = lowest;
            self.ahead.retain(|(_, _, clock)| *clock > lowest);
        }
    }

    /// The job runs at most once, and may reach this event time before another epoch commits. So a
    /// task that continues from the next snapshot takes everything up to there for done.
    pub(crate) const fn claim_time(&mut self, at: EventTime) {
        self.claimed = at;
    }

    /// The clock of the task, as the next snapshot gives it.
    pub(crate) fn saved_clock(&self) -> EventTime {
        self.clock.max(self.claimed)
    }

    /// True if the next snapshot has groups that are ahead of the task.
    pub(crate) fn is_split(&self) -> bool {
        self.ahead.iter().any(|(_, _, ahead)| *ahead > self.saved_clock())
    }

    /// Appends the clocks.
    pub(crate) fn save(&self, out: &mut Vec<u8>) {
        let clock = self.saved_clock();
        let own = (self.groups.0.start, self.groups.0.end, clock);
        let ahead = self.ahead.iter().copied().filter(|(_, _, ahead)| *ahead > clock);
        let clocks = core::iter::once(own).chain(ahead).collect();
        Vec::<GroupClock>::encode(&clocks, out);
    }

    /// Drops what was restored: a seeded bug.
    pub(crate) fn forget_restored(&mut self) {
        self.restored.clear();
    }

    /// Takes the clock that a task with these groups has saved for all of them.
    pub(crate) fn restore_one(&mut self, groups: &Range<u32>, clock: EventTime) {
        let (start, end) = (groups.start, groups.end);
        self.restored.insert((start, end), Vec::from([(start, end, clock)]));
    }

    /// Takes the clocks that a task has saved.
    ///
    /// # Errors
    /// If they are malformed.
    pub(crate) fn restore(&mut self, input: &mut &[u8]) -> Result<(), String> {
        let clocks = Vec::<GroupClock>::decode(input)
            .map_err(|malformed| ["clock: ", &malformed.to_string()].concat())?;
        if let Some((start, end, _)) = clocks.first() {
            self.restored.insert((*start, *end), clocks);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUPS: u32 = 64;

    /// This number of tasks, which have restored the clocks of others.
    fn restored(saved: &[Vec<u8>], tasks: u32) -> Vec<GroupClocks> {
        let task = |index| {
            let own = index * GROUPS / tasks..(index + 1) * GROUPS / tasks;
            let mut clocks = GroupClocks::new((own, GROUPS));
            for saved in saved {
                clocks.restore(&mut saved.as_slice()).expect("they were saved");
            }
            clocks.start();
            clocks
        };
        (0..tasks).map(task).collect()
    }

    fn saved(tasks: &[GroupClocks]) -> Vec<Vec<u8>> {
        let save = |clocks: &GroupClocks| {
            let mut bytes = Vec::new();
            clocks.save(&mut bytes);
            bytes
        };
        tasks.iter().map(save).collect()
    }

    #[test]
    fn each_group_keeps_its_clock_however_often_the_parallelism_changes() {
        let mut tasks = restored(&[], 4);
        for (clocks, at) in tasks.iter_mut().zip(1..) {
            clocks.advance(EventTime(at));
        }
        for count in [3, 5, 1, 6, 2, 5, 1, 7, 4] {
            tasks = restored(&saved(&tasks), count);
            for clocks in &tasks {
                for group in clocks.groups.0.clone() {
                    let at = i64::from(group * 4 / GROUPS) + 1;
                    assert_eq!(clocks.of_group(group), EventTime(at), "{count} tasks");
                }
            }
            let kept: usize = tasks.iter().map(|clocks| clocks.ahead.len()).sum();
            assert!(kept < 50, "{count} tasks have {kept} clocks");
        }
    }
}
