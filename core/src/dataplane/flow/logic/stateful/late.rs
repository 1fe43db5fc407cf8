//! What a late record has missed, in the words that the quarantine shows.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::api::window::Window;
use crate::dataplane::flow::chain::push::{QuarantineCause, Quarantined};
use crate::dataplane::flow::outputs::Outputs;
use crate::time::EventTime;

/// The results that were out when a record came.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MissedResults {
    /// All that it could have changed, because the watermark was at this time.
    Before(EventTime),
    /// All of its windows, of which this is the last.
    AllWindows(Window),
    /// This window and the earlier ones. It counts in the later ones.
    SomeWindows(Window),
    /// It is a row of a table, and records up to this time may have been joined without it.
    JoinedBefore(EventTime),
}

impl MissedResults {
    pub(super) const fn cause(self) -> QuarantineCause {
        match self {
            Self::Before(_) | Self::AllWindows(_) => QuarantineCause::Late,
            Self::SomeWindows(_) | Self::JoinedBefore(_) => QuarantineCause::PartlyLate,
        }
    }

    /// Why a record of the time `at` is in the quarantine.
    fn describe(self, at: EventTime) -> String {
        match self {
            Self::Before(watermark) => {
                format!("the record of {at} is late: the watermark was at {watermark}")
            }
            Self::AllWindows(Window { start, end }) => {
                format!("the record of {at} is late: the window from {start} to {end} was over")
            }
            Self::SomeWindows(Window { start, end }) => format!(
                "the record of {at} is late for the window from {start} to {end} and for earlier \
                 ones, and counts only in its later windows"
            ),
            Self::JoinedBefore(watermark) => format!(
                "the table's row of {at} is late for records up to {watermark}, which may have \
                 been joined without it; later records get it"
            ),
        }
    }
}

/// A late record on its way to the quarantine.
pub(super) struct LateRecord {
    pub(super) at: EventTime,
    pub(super) bytes: Vec<u8>,
    pub(super) missed: MissedResults,
}

/// Quarantines the late records of an operator. Their type has this name and these fields.
#[cold]
pub(super) fn quarantine_late(
    operator: &str,
    late: Vec<LateRecord>,
    record: &str,
    fields: fn(&mut String),
    outputs: &mut Outputs,
) {
    for LateRecord { at, bytes, missed } in late {
        let entry = Quarantined {
            operator: operator.into(),
            at,
            record: record.into(),
            bytes,
            error: missed.describe(at),
            cause: missed.cause(),
            ..Quarantined::default()
        };
        outputs.quarantine_late(entry, fields);
    }
}
