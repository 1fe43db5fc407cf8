//! What jobs do with records in the order of event time. The output of these operators depends on
//! that order, so it shows whether `.in_order` keeps it.
//!
//! Operators with two inputs get their rows in any order. They depend on event time only if they
//! have a time to live.

use gear_core::api::{Process, ProcessContext, States, ValueState};
use gear_core::time::Duration;

use super::Row;
use crate::random::mix;

/// The ranks of rows are below this number.
pub(crate) const RANKS: u64 = 7;

/// An operator whose output depends on the event times of its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ByTime {
    /// An operator written by hand: how much later each row is than the one before.
    Steps,
    /// The rows that are among this many highest of their key when they come, by their ids modulo
    /// `RANKS`.
    Top(usize),
    /// The number of rows of a key, and the sum of the hashes of their ids, until no row has come
    /// for a time.
    Expiring {
        /// This time.
        after: Duration,
        /// There is a result after each row, and not only the last one.
        updates: bool,
    },
    /// Another operator that begins again with a key if no row has come for it for a time.
    Forgetting {
        /// This time.
        after: Duration,
        /// The operator.
        what: Forgetting,
    },
    /// An operator with two inputs, which does the same. [`numbered`] says what it emits.
    TwoInputs {
        /// This time.
        after: Duration,
    },
}

/// An operator with a time to live.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forgetting {
    /// The number of rows.
    Count {
        /// There is a result after each row, and not only the last one.
        updates: bool,
    },
    /// The highest row.
    Reduce {
        /// The same.
        updates: bool,
    },
    /// Each row with its number.
    Scan,
    /// The rows that are among this many highest when they come, by their ids modulo `RANKS`.
    Top(usize),
    /// The first row.
    Distinct,
    /// The number of different ids modulo `RANKS`.
    DistinctCount {
        /// There is a result after each new one, and not only the last result.
        updates: bool,
    },
}

impl Forgetting {
    /// The operator of a step with this salt.
    #[must_use]
    pub const fn of(salt: u64) -> Self {
        let salt = mix(salt);
        match salt % 9 {
            0 => Self::Count { updates: false },
            1 => Self::Count { updates: true },
            2 => Self::Reduce { updates: false },
            3 => Self::Reduce { updates: true },
            4 => Self::Scan,
            5 => Self::Top(1 + (salt / 9 % 3) as usize),
            6 => Self::Distinct,
            7 => Self::DistinctCount { updates: false },
            _ => Self::DistinctCount { updates: true },
        }
    }

    /// True if it emits a value when that expires, and nothing for a single row.
    pub(crate) const fn emits_at_expiry(self) -> bool {
        match self {
            Self::Count { updates }
            | Self::Reduce { updates }
            | Self::DistinctCount { updates } => !updates,
            Self::Scan | Self::Top(_) | Self::Distinct => false,
        }
    }
}

/// What an operator emits for a row of input 0 or 1, of which it is number `count` of its key. One
/// of the rows says which one it was.
#[must_use]
pub fn numbered(row: &Row, input: u64, count: u64) -> [Row; 2] {
    let id = mix(row.0).wrapping_add(input);
    [(id, row.1, -1, String::new()), (count, row.1, input as i64, String::new())]
}

/// The operator that compares the times of the rows of a key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Steps {
    last: ValueState<i64>,
}

/// What the operator emits for a row of a key. `before` is the time of the row before.
#[must_use]
pub const fn stepped(key: u64, before: Option<i64>, at: i64) -> Row {
    let step = match before {
        Some(before) => at.wrapping_sub(before),
        None => 0,
    };
    (step as u64, key, at, String::new())
}

impl Process for Steps {
    type Key = u64;
    type In = Row;
    type Out = Row;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.last = states.value("last");
    }

    fn on_record(&mut self, row: Row, cx: &mut ProcessContext<'_, Row, ()>) {
        let (before, at) = (cx.get(self.last), cx.at.0);
        cx.set(self.last, &at);
        cx.emit(stepped(row.1, before, at));
    }
}
