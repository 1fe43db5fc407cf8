//! The workload of the simulated jobs: rows, sources, sinks, and random graphs.

pub mod alarms;
pub mod build;
pub mod folders;
pub mod history;
pub(crate) mod late;
pub mod logs;
pub mod marks;
pub mod order;
pub mod pace;
pub mod pauses;
pub mod plan;
pub mod sink;
pub mod source;
pub mod stamps;
pub mod sum;
pub mod tally;
pub mod topics;

use gear_core::api::Record;
use gear_core::time::{EventTime, WallTime};

use crate::random::mix;

/// The record of all simulated jobs: an id, a key, an event time in microseconds, and ballast.
pub type Row = (u64, u64, i64, String);

/// What the calendars of machines show when a run begins: the year 2100. Only rows with a wrong
/// time, and no records of users' tests, are later.
pub(crate) const CALENDAR: WallTime = WallTime(4_102_444_800_000_000);

/// The encoding of a row.
#[must_use]
pub fn encode(row: &Row) -> Vec<u8> {
    let mut bytes = Vec::new();
    Row::encode(row, &mut bytes);
    bytes
}

/// The row in these bytes.
///
/// # Panics
/// If the bytes are not an encoded row.
#[must_use]
pub fn decode(mut bytes: &[u8]) -> Row {
    Row::decode(&mut bytes).expect("these bytes were a row")
}

/// The event time of a row.
#[must_use]
pub const fn event_time(row: &Row) -> EventTime {
    EventTime(row.2)
}

/// True for the rows on which an operator with this salt fails.
#[must_use]
pub(crate) const fn is_poison(row: &Row, salt: u64) -> bool {
    mix(row.0 ^ salt).is_multiple_of(13)
}
