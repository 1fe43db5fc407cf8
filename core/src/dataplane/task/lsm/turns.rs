//! Lets records and barriers pass while a task works off a backlog of timers.
//!
//! The keys of a backfill all expire within a short time, and to load them takes much longer than
//! it took to write them. Records need not wait for that, because each runs after the timers of its
//! own key.

/// The timer entries that pay for a key that a record loads. That key may add a timer entry, so a
/// backlog shrinks.
const TIMERS_PER_LOAD: isize = 2;
/// The timer entries that take about as long as a step with records whose keys are in memory.
const TIMERS_PER_STEP: usize = 16;
/// The reads of the store that records should wait for. Large keys and compactions that are behind
/// make a timer entry cost many times more, so the length of a turn follows that of the last one.
const READS_PER_TURN: usize = 16;
/// Records that overtake timers of event time take the memory that these need. Unless a barrier
/// waits behind them, they get only this fraction of their turn.
const UNHURRIED: usize = 8;
/// The length of the first turn, as in TCP's slow start.
const FIRST_TIMERS: usize = 16;

/// A deficit round robin between timer entries and records.
pub(super) struct LoadTurns {
    /// What the records may still spend, in timer entries.
    credit: isize,
    /// Only a step ends their turn, so the keys that they have loaded are used.
    pub(super) is_for_records: bool,
    /// False if the timers hold back a watermark, and no barrier waits.
    pub(super) is_hurried: bool,
    /// The timer entries of the last turn, how many it might have had, and its reads so far.
    taken: usize,
    length: usize,
    reads: usize,
}

impl LoadTurns {
    pub(super) const fn new() -> Self {
        Self {
            credit: 0,
            is_for_records: false,
            is_hurried: true,
            taken: 0,
            length: FIRST_TIMERS,
            reads: 0,
        }
    }

    /// The backlog is over.
    pub(super) const fn reset(&mut self) {
        (self.credit, self.is_for_records) = (0, false);
    }

    /// The store has answered a read while timer entries waited.
    pub(super) const fn note_read(&mut self) {
        self.reads += 1;
    }

    /// How many timer entries the next turn may have, up to `most`.
    pub(super) fn next_length(&self, most: usize) -> usize {
        let fits = self.taken * READS_PER_TURN / self.reads.max(1);
        let is_slow = self.reads > READS_PER_TURN;
        if is_slow { fits } else { fits.min(2 * self.taken).max(self.length) }.clamp(1, most)
    }

    /// A turn has taken this many timer entries. A few cost a round trip, too, so the last ones
    /// count as a full turn.
    pub(super) fn note_timers(&mut self, count: usize, is_last: bool, most: usize) {
        if count > 0 {
            (self.length, self.taken, self.reads) = (self.next_length(most), count, 0);
            let earned = if is_last { most } else { count };
            self.credit +=
                earned.div_ceil(if self.is_hurried { 1 } else { UNHURRIED }).cast_signed();
        }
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

    pub(super) fn note_step(&mut self, most: usize) {
        if self.is_for_records {
            // If turns are short, each of their timer entries takes longer.
            self.credit -= (TIMERS_PER_STEP * self.length).div_ceil(most).cast_signed();
            self.is_for_records = self.credit > 0;
        }
    }
}
