//! A keyed operator written by hand that writes the event time of each row into the row.

use std::collections::BTreeMap;

use gear_core::api::{Process, ProcessContext, States};
use gear_core::time::EventTime;

use super::{Row, decode};

/// How the names of the sinks begin that show when each row of a source was read.
const ARRIVALS: &str = "arrivals-";

/// The operator.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stamps;

/// What the operator emits for a row.
#[must_use]
pub(crate) const fn stamped(row: &Row, at: EventTime) -> Row {
    (row.0, row.1, at.0, String::new())
}

impl Process for Stamps {
    type Key = u64;
    type In = Row;
    type Out = Row;
    type Side = ();

    fn open(&mut self, _: &mut States) {}

    fn on_record(&mut self, row: Row, cx: &mut ProcessContext<'_, Row, ()>) {
        cx.emit(stamped(&row, cx.at));
    }
}

/// The sink for the times at which the rows of a source were read.
#[must_use]
pub(crate) fn arrivals(source: usize) -> String {
    format!("{ARRIVALS}{source}")
}

/// When each row was read, by its id: as the rows in the sinks of a job say.
#[must_use]
pub fn read_at(sinks: &BTreeMap<String, Vec<Vec<u8>>>) -> BTreeMap<u64, EventTime> {
    let rows = sinks.iter().filter(|(name, _)| name.starts_with(ARRIVALS));
    rows.flat_map(|(_, rows)| rows)
        .map(|row| {
            let (id, _, at, _) = decode(row);
            (id, EventTime(at))
        })
        .collect()
}
