//! Quarantined records: the policy, the warnings, and their way into the checkpoint store.

mod migrate;
mod object;
mod unstored;

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

pub(crate) use self::object::encode_with_layouts;
pub use self::object::{decode, decode_with_layouts, encode};
pub(super) use self::unstored::UncommittedQuarantine;
use super::Task;
use super::error::TaskError;
use crate::common::fault::{Fault, Faults};
use crate::common::tally::{DueWarning, Tally};
use crate::dataplane::flow::chain::push::Quarantined;
use crate::effect::Effect;
pub use crate::id::QuarantineGroup;
use crate::request::{Level, Notice};
use crate::time::Time;

/// How many bytes of a reason a warning shows. A panic can quote a whole record.
const WARNED_BYTES_MAX: usize = 500;

/// What happens to a record if an operator panics or the record cannot be decoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuarantinePolicy {
    /// It is quarantined with its context, and the stream continues.
    #[default]
    Keep,
    /// The job stops.
    Fail,
}

impl QuarantineGroup {
    /// The group of a record. Numbers and quoted parts of the reason do not count, because they
    /// differ between records of the same kind. The late records of an operator are one group.
    #[must_use]
    pub fn of(record: &Quarantined) -> Self {
        if record.is_late() {
            return Self(xxh3_64(record.operator.as_bytes()));
        }
        let mut text = String::with_capacity(record.operator.len() + record.error.len() + 1);
        text.push_str(&record.operator);
        text.push('\n');
        let mut quote = None;
        for c in record.error.chars() {
            match quote {
                Some(end) if c == end => quote = None,
                Some(_) => {}
                None if "`\"".contains(c) => quote = Some(c),
                None if c.is_ascii_digit() => {}
                None => text.push(c),
            }
        }
        Self(xxh3_64(text.as_bytes()))
    }
}

impl<F: Faults> Task<F> {
    /// Stores the quarantined records with the epoch, or fails if this is the policy. The app
    /// master judges late records, and warns of them.
    pub(super) fn store_quarantined(&mut self) -> Result<(), TaskError> {
        if !self.logic.outputs().has_quarantined() {
            return Ok(());
        }
        let mut entries = self.logic.outputs().take_quarantined();
        if F::has(Fault::DropLateRecords) {
            entries.retain(|entry| !entry.is_late());
        }
        for entry in entries.iter().filter(|entry| !entry.is_late()) {
            if self.options.quarantine == QuarantinePolicy::Fail {
                return Err(TaskError::lasting(reason_to_stop(entry)));
            }
            self.quarantine_warnings.count(entry);
        }
        self.snapshots.add_quarantined(entries).map_err(TaskError::lasting)?;
        self.snapshots.write_quarantine_part(&self.logic.outputs().layouts);
        Ok(())
    }
}

/// The warnings of a task about the records that it has quarantined since its start.
#[derive(Debug, Default)]
pub(super) struct QuarantineWarnings(Tally<QuarantineGroup>);

impl QuarantineWarnings {
    fn count(&mut self, entry: &Quarantined) {
        self.0.add(QuarantineGroup::of(entry), || {
            let error = &entry.error[..entry.error.floor_char_boundary(WARNED_BYTES_MAX)];
            alloc::format!("`{}` has refused it: {error}", entry.operator)
        });
    }

    /// Shows those that are due, for a task of the processor `uid`.
    #[inline]
    pub(super) fn show_due(&mut self, uid: &str, now: Time, fx: &mut Vec<Effect>) {
        while let Some(DueWarning { count, example }) = self.0.take_due(now) {
            let text = match count {
                1 => alloc::format!(
                    "{uid}: a record was quarantined, and the job goes on. {example}"
                ),
                _ => alloc::format!(
                    "{uid}: this task has quarantined {count} records of one kind, and the job \
                     goes on. For one of them, {example}"
                ),
            };
            fx.push(Effect::Notice(Notice { level: Level::Warning, text }));
        }
    }
}

/// Why the job stops at this record.
fn reason_to_stop(entry: &Quarantined) -> String {
    let position = if entry.position.is_empty() { &entry.partition } else { &entry.position };
    alloc::format!(
        "a record at {position} could not be processed by `{}`: {}; correct the record or the \
         operator, or quarantine such records with --on-bad-record keep",
        entry.operator,
        entry.error
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_one_operator_with_one_kind_of_reason() {
        let group = |operator: &str, error: &str| {
            QuarantineGroup::of(&Quarantined {
                operator: operator.into(),
                error: error.into(),
                ..Quarantined::default()
            })
        };
        let first = group("parse", "column 3: `a` is not a number");
        assert_eq!(group("parse", "column 12: `b 7` is not a number"), first);
        assert_ne!(group("parse", "column 3: `a` is too long"), first);
        assert_ne!(group("check", "column 3: `a` is not a number"), first);
        assert_eq!(alloc::string::ToString::to_string(&QuarantineGroup(10)), "000000000000000a");
    }
}
