//! Finds records that decode, but probably not as the job means them.

use std::cell::Cell;
use std::fmt::Display;

use gear_core::time::EventTime;

use super::names::always_empty;

/// As microseconds, the days, seconds and milliseconds up to the year 2100 all stay below this.
const SMALL: u64 = 4_102_444_800_000;
/// The end of the year 9999 in microseconds. The nanoseconds since 1978 are above it.
const LARGE: u64 = 253_402_300_800_000_000;
const DAY: u64 = 86_400_000_000;
/// The most warnings of one task.
const TOLD_MAX: usize = 20;

thread_local! {
    /// The last number of [`note_bare_time`] that is doubtful. Serde has no way from a field to the
    /// caller that does not fail the record.
    static BARE: Cell<i64> = const { Cell::new(0) };
}

/// True if a time of this many microseconds more likely has another unit.
#[inline]
pub(crate) const fn has_other_unit(number: i64) -> bool {
    matches!(number.unsigned_abs(), 1..SMALL | LARGE..0x7fff_0000_0000_0000)
}

/// A format calls this when it gives an `EventTime` a number whose unit the input does not name.
#[inline]
pub fn note_bare_time(number: i64) {
    // Tests count whole milliseconds from 0.
    if has_other_unit(number) && (number.unsigned_abs() > DAY || number % 1_000 != 0) {
        BARE.set(number);
    }
}

/// Call it before a record is decoded, because other values on the same thread have times too.
#[inline]
pub fn begin_record() {
    // `set` would be a call.
    BARE.replace(0);
}

/// Call it when a record has been decoded.
///
/// # Errors
/// If one of its times more likely has another unit.
#[inline]
pub fn check_times() -> Result<(), String> {
    if BARE.get() == 0 { Ok(()) } else { Err(wrong_unit(BARE.get())) }
}

#[cold]
fn wrong_unit(number: i64) -> String {
    format!(
        "the time {number} has no unit, and as microseconds it would be {}; make the field an \
         integer, and call `EventTime::from_seconds`, `from_millis` or `from_nanos`",
        EventTime(number)
    )
}

/// The warnings of one task. Each cause is told once.
#[derive(Debug, Default)]
pub struct Doubts {
    causes: Vec<String>,
    untold: Vec<String>,
}

impl Doubts {
    /// Tells of optional fields for which `input` has no column.
    pub fn lacks(&mut self, fields: &[String], input: impl Display) {
        let fields: Vec<_> = fields.iter().map(String::as_str).collect();
        self.once(&fields.join(" "), || always_empty(&fields, input));
    }

    /// Tells something, unless its cause was told.
    pub fn once(&mut self, cause: &str, text: impl FnOnce() -> Option<String>) {
        if self.causes.len() < TOLD_MAX && self.causes.iter().all(|it| it != cause) {
            self.causes.push(cause.to_owned());
            self.untold.extend(text());
        }
    }

    /// The next warning.
    pub fn take(&mut self) -> Option<String> {
        self.untold.pop()
    }
}
