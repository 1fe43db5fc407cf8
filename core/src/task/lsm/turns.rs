//! Lets records and barriers pass while a task works off timers of the wall clock.
//!
//! The keys of a backfill all expire within a short time, and to load them takes much longer than
//! it took to write them. Records need not wait for that, because each runs after the timers of its
//! own key.

/// The timer entries that pay for a key that a record loads. That key may add a timer entry, so a
/// backlog shrinks.
const TIMERS_PER_LOAD: isize = 2;
/// The timer entries that take about as long as a step with records whose keys are in memory.
const TIMERS_PER_STEP: isize = 16;

/// A deficit round robin between timer entries and records.
#[derive(Default)]
pub(super) struct Turns {
    /// What the records may still spend, in timer entries.
    credit: isize,
    /// Only a step ends their turn, so the keys that they have loaded are used.
    pub(super) is_for_records: bool,
}

impl Turns {
    pub(super) const fn note_timers(&mut self, count: usize) {
        self.credit += count.cast_signed();
        self.is_for_records = self.credit > 0;
    }

    /// How many of these keys the records may load. New keys need no read, so thousands fit into a
    /// load, and the next records would wait until the timer entries have paid for them.
    pub(super) fn allowed_keys(&self, keys: usize) -> usize {
        let paid = (self.credit / TIMERS_PER_LOAD).max(1).cast_unsigned();
        if self.is_for_records { keys.min(paid) } else { keys }
    }

    pub(super) const fn note_load(&mut self, keys: usize) {
        if self.is_for_records {
            self.credit -= TIMERS_PER_LOAD * keys.cast_signed();
        }
    }

    pub(super) const fn note_step(&mut self) {
        if self.is_for_records {
            self.credit -= TIMERS_PER_STEP;
            self.is_for_records = self.credit > 0;
        }
    }
}
