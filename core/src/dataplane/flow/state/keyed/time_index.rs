//! Which entries wait for which time.

use alloc::collections::BTreeSet;

use crate::api::process::Timer;
use crate::dataplane::flow::state::clocks::GroupClocks;
use crate::dataplane::flow::state::table::EntryId;
use crate::time::{Duration, EventTime, WallTime, micros};

/// Entries by the time at which they wake.
#[derive(Default)]
pub(crate) struct TimeIndex {
    events: BTreeSet<(EventTime, EntryId)>,
    walls: BTreeSet<(WallTime, EntryId)>,
    /// Restored wakes that an earlier task may have run, because its watermark was ahead. They are
    /// due at once: only at the start does a job that runs at most once drop the results.
    overdue: BTreeSet<(EventTime, EntryId)>,
}

impl TimeIndex {
    #[inline]
    pub(crate) fn insert(&mut self, at: Timer, id: EntryId) {
        match at {
            Timer::Event(at) => self.events.insert((at, id)),
            Timer::Wall(at) => self.walls.insert((at, id)),
        };
    }

    /// Inserts the timer entry of a restored entry, whose key had reached the event time `clock`.
    pub(crate) fn restore(&mut self, at: Timer, id: EntryId, clock: EventTime) {
        self.insert(at, id);
        if let Timer::Event(at) = at
            && at <= clock
        {
            self.overdue.insert((at, id));
        }
    }

    pub(crate) fn remove(&mut self, at: Timer, id: EntryId) {
        match at {
            Timer::Event(at) => self.events.remove(&(at, id)),
            Timer::Wall(at) => self.walls.remove(&(at, id)),
        };
    }

    /// An entry has another slot, or has been evicted.
    pub(crate) fn on_moved(&mut self, at: Timer, from: EntryId, to: Option<EntryId>) {
        self.remove(at, from);
        to.inspect(|to| self.insert(at, *to));
        if let Timer::Event(at) = at
            && self.overdue.remove(&(at, from))
        {
            self.overdue.extend(to.map(|to| (at, to)));
        }
    }

    /// As [`Self::restore`], for the key with this hash, if its key group is ahead of the task.
    pub(crate) fn load(&mut self, at: Timer, id: EntryId, hash: u64, clocks: &GroupClocks) {
        let clock = clocks.time_of_key(hash);
        if clock > clocks.now() { self.restore(at, id, clock) } else { self.insert(at, id) }
    }

    /// The next timer entry that is due at this watermark, or overdue.
    #[inline]
    pub(crate) fn next_due(&mut self, clock: EventTime) -> Option<(EventTime, EntryId)> {
        // These come first: one timer may set another that is earlier than the next restored one.
        if let Some(first) = self.events.first().filter(|(at, _)| *at <= clock) {
            return Some(*first);
        }
        // An earlier timer may have cleared it.
        while !self.events.contains(self.overdue.first()?) {
            self.overdue.pop_first();
        }
        self.overdue.first().copied()
    }

    /// Removes that timer entry, unless it is later than `limit`.
    #[inline]
    pub(crate) fn pop_event(
        &mut self,
        clock: EventTime,
        limit: EventTime,
    ) -> Option<(EventTime, EntryId)> {
        let next = self.next_due(clock).filter(|(at, _)| *at <= limit)?;
        if next.0 <= clock {
            return self.events.pop_first();
        }
        self.events.remove(&next);
        self.overdue.pop_first()
    }

    /// Removes the next timer entry that is due at this wall-clock time.
    pub(crate) fn pop_wall(&mut self, wall: WallTime) -> Option<(WallTime, EntryId)> {
        self.next_wall().filter(|at| *at <= wall)?;
        self.walls.pop_first()
    }

    /// What waits for event time, the earliest first.
    pub(crate) fn event_timers(&self) -> impl Iterator<Item = (EventTime, EntryId)> {
        self.events.iter().copied()
    }

    pub(crate) fn next_wall(&self) -> Option<WallTime> {
        self.walls.first().map(|(at, _)| *at)
    }

    pub(crate) fn allocated(&self) -> usize {
        // Times mostly come in their order, which leaves the nodes of a tree half full.
        2 * (self.events.len() + self.walls.len() + self.overdue.len())
            * size_of::<(EventTime, EntryId)>()
    }
}

/// Which values to show at the next multiple of a span of the wall clock.
#[derive(Debug)]
pub(super) struct PeriodicUpdates {
    /// In microseconds; none if nothing is shown by the wall clock.
    span: Option<i64>,
    next: WallTime,
    /// What has changed since the last multiple.
    changed: BTreeSet<EntryId>,
    /// What is shown now.
    due: BTreeSet<EntryId>,
}

impl PeriodicUpdates {
    /// What is noted before the first call of [`Self::next_due`] is shown with that.
    pub(super) fn new(span: Option<Duration>) -> Self {
        let (changed, due) = (BTreeSet::new(), BTreeSet::new());
        Self { span: span.map(micros), next: WallTime(i64::MIN), changed, due }
    }

    /// An entry has changed.
    #[inline]
    pub(super) fn note_change(&mut self, id: EntryId) {
        if self.span.is_some() {
            self.changed.insert(id);
        }
    }

    /// The next multiple; none if nothing is shown by the wall clock.
    pub(super) fn next_deadline(&self) -> Option<WallTime> {
        // Before the first call of `next_due`, it is a time that has not passed for any task.
        self.span.map(|_| self.next.max(WallTime(i64::MIN + 1)))
    }

    /// An entry was loaded that had changed before this multiple.
    pub(super) fn note_for(&mut self, id: EntryId, multiple: WallTime) {
        if self.span.is_some() {
            if multiple < self.next { &mut self.due } else { &mut self.changed }.insert(id);
        }
    }

    /// An entry has another slot, or has been evicted.
    pub(super) fn on_moved(&mut self, from: EntryId, to: Option<EntryId>) {
        if self.changed.remove(&from) {
            self.changed.extend(to);
        }
    }

    pub(super) fn clear(&mut self) {
        self.changed.clear();
        self.due.clear();
    }

    /// The next entry to show. It may have been shown otherwise, or removed.
    pub(super) fn next_due(&mut self, wall: WallTime) -> Option<EntryId> {
        let span = self.span?;
        if let Some(id) = self.due.pop_first() {
            return Some(id);
        }
        // A task that has stopped has no time: its timers wait for the next start.
        let is_set_back = wall.0 < self.next.0.saturating_sub(span);
        if wall.0 == i64::MIN || wall < self.next && !is_set_back {
            return None;
        }
        let last = wall.0.saturating_sub(wall.0.rem_euclid(span));
        self.next = WallTime(last.saturating_add(span));
        if !is_set_back {
            self.due = core::mem::take(&mut self.changed);
        }
        self.due.pop_first()
    }

    /// When [`Self::next_due`] has something to show.
    pub(super) fn next_timer(&self) -> Option<WallTime> {
        let waits = !self.changed.is_empty() || !self.due.is_empty();
        waits.then_some(self.next)
    }

    pub(super) fn allocated(&self) -> usize {
        (self.changed.len() + self.due.len()) * size_of::<EntryId>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn entry(index: u32) -> EntryId {
        EntryId { group: 0, index }
    }

    #[test]
    fn what_an_earlier_task_may_have_run_is_due_at_once_unless_it_is_cleared() {
        let mut index = TimeIndex::default();
        for (number, at, clock) in [(1, 5, 0), (2, 8, 9), (3, 7, 9), (4, 6, 9), (5, 10, 9)] {
            index.restore(Timer::Event(EventTime(at)), entry(number), EventTime(clock));
        }
        index.remove(Timer::Event(EventTime(6)), entry(4));
        let mut due = |clock| {
            let wakes = core::iter::from_fn(|| index.pop_event(EventTime(clock), EventTime::MAX));
            wakes.map(|(_, id)| id.index).collect::<alloc::vec::Vec<_>>()
        };
        assert_eq!(due(0), [3, 2]);
        assert_eq!(due(10), [1, 5]);
    }

    #[test]
    fn changes_are_shown_together_at_each_multiple() {
        let mut pace = PeriodicUpdates::new(Some(Duration::from_micros(10)));
        pace.note_change(entry(1));
        assert_eq!(pace.next_due(WallTime(13)), Some(entry(1)), "it was due before the start");
        assert_eq!((pace.next_due(WallTime(13)), pace.next_timer()), (None, None));
        for index in [3, 2, 3] {
            pace.note_change(entry(index));
        }
        assert_eq!(pace.next_timer(), Some(WallTime(20)));
        assert_eq!(pace.next_due(WallTime(19)), None);
        assert_eq!(pace.next_due(WallTime(20)), Some(entry(2)));
        pace.note_change(entry(2));
        assert_eq!(pace.next_due(WallTime(20)), Some(entry(3)));
        assert_eq!(pace.next_due(WallTime(29)), None);
        assert_eq!(pace.next_due(WallTime(55)), Some(entry(2)), "and not once for each multiple");
        assert_eq!(pace.next_due(WallTime(60)), None);
    }

    #[test]
    fn a_clock_that_is_set_back_delays_by_one_multiple() {
        let mut pace = PeriodicUpdates::new(Some(Duration::from_micros(10)));
        assert_eq!(pace.next_due(WallTime(1_000)), None);
        pace.note_change(entry(1));
        assert_eq!(pace.next_due(WallTime(i64::MIN)), None, "the task has stopped");
        assert_eq!(pace.next_due(WallTime(503)), None);
        assert_eq!(pace.next_timer(), Some(WallTime(510)));
        assert_eq!(pace.next_due(WallTime(510)), Some(entry(1)));
    }
}
