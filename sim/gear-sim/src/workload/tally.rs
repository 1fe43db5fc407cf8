//! A keyed operator written by hand. It counts in named state, and sets an event timer for each 100
//! microseconds in which a key had a record.

use gear_core::api::{Process, ProcessContext, States, ValueState};
use gear_core::time::EventTime;

use super::{Row, is_poison};

/// The operator.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Decides on which rows it panics.
    pub salt: u64,
    count: ValueState<u64>,
}

impl Tally {
    /// An operator that panics on some rows, as this salt decides.
    #[must_use]
    pub fn new(salt: u64) -> Self {
        Self { salt, count: ValueState::default() }
    }
}

/// The time at which the timer of a record fires: at the latest, the end of time.
#[must_use]
pub(crate) const fn timer_of(at: i64) -> i64 {
    (at.div_euclid(100) + 1).saturating_mul(100)
}

/// What the operator emits for a record, if it is number `count` of its key.
#[must_use]
pub const fn counted(key: u64, count: u64) -> Row {
    (count, key, 0, String::new())
}

/// What the operator emits when a timer fires.
#[must_use]
pub const fn fired(key: u64, at: i64) -> Row {
    (u64::MAX, key, at, String::new())
}

impl Process for Tally {
    type Key = u64;
    type In = Row;
    type Out = Row;
    type Side = Row;

    fn open(&mut self, states: &mut States) {
        self.count = states.value("count");
    }

    fn on_record(&mut self, row: Row, cx: &mut ProcessContext<'_, Row, Row>) {
        let count = cx.get(self.count).unwrap_or(0) + 1;
        cx.set(self.count, &count);
        cx.set_event_timer(EventTime(timer_of(cx.at.0)));
        cx.emit(counted(row.1, count));
        // The panic comes last, so that everything before it must be undone.
        assert!(!is_poison(&row, self.salt), "poison");
    }

    fn on_event_timer(&mut self, at: EventTime, key: u64, cx: &mut ProcessContext<'_, Row, Row>) {
        cx.emit(fired(key, at.0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_timer_is_later_than_the_end_of_time() {
        assert_eq!([-1, 0, 199].map(timer_of), [0, 100, 200]);
        // The last multiple of 100 is `i64::MAX - 7`.
        assert_eq!([i64::MAX - 8, i64::MAX - 7].map(timer_of), [i64::MAX - 7, i64::MAX]);
    }
}
