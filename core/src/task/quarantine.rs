//! Quarantined records: the policy, the warnings, and the object that contains those of an epoch.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::effect::Effect;
use crate::flow::chain::push::Quarantined;
use crate::flow::outputs::layouts::Layouts;
pub use crate::id::QuarantineGroup;
use crate::request::{Level, Notice};
use crate::tally::{DueWarning, Tally};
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
    /// differ between records of the same kind.
    #[must_use]
    pub fn of(record: &Quarantined) -> Self {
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

const MAGIC: &[u8; 6] = b"GQRN\x01\x00";

/// Stands before the CRC32C with which an object ends. The releases have written neither, and
/// ignore both.
const CHECKSUM_MARK: &[u8; 4] = b"GQCK";

/// The content of a quarantine object.
#[must_use]
pub fn encode(entries: &[Quarantined]) -> Vec<u8> {
    encode_with_layouts(entries, &Layouts::default())
}

/// The content of a quarantine object, with the fields of its records behind them. Releases that
/// do not know these stop reading after the records.
pub(crate) fn encode_with_layouts(entries: &[Quarantined], layouts: &Layouts) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    postcard::to_extend(&(entries, &layouts.fields), &mut bytes).expect("plain data encodes");
    let sum = crc32c::crc32c(&bytes);
    bytes.extend(CHECKSUM_MARK.iter().chain(&sum.to_le_bytes()));
    bytes
}

/// The records in a quarantine object.
///
/// # Errors
/// A text, if the bytes are not such an object.
pub fn decode(bytes: &[u8]) -> Result<Vec<Quarantined>, String> {
    decode_with_layouts(bytes).map(|(entries, _)| entries)
}

/// The records in a quarantine object, and what it says about their fields.
///
/// # Errors
/// A text, if the bytes are not such an object.
pub fn decode_with_layouts(bytes: &[u8]) -> Result<(Vec<Quarantined>, Layouts), String> {
    let Some(content) = bytes.strip_prefix(MAGIC) else {
        return Err("is damaged, or is not a quarantine object of this version".into());
    };
    let damaged = |_| String::from("is damaged: its records cannot be decoded");
    let (entries, rest) = postcard::take_from_bytes(content).map_err(damaged)?;
    if rest.is_empty() {
        return Ok((entries, Layouts::default()));
    }
    let (fields, rest) = postcard::take_from_bytes(rest).map_err(damaged)?;
    let layouts = Layouts { fields };
    let sum = crc32c::crc32c(&bytes[..bytes.len() - rest.len()]).to_le_bytes();
    // A release has written layouts only if there were some.
    let is_released = rest.is_empty() && !layouts.fields.is_empty();
    if is_released || rest.strip_prefix(CHECKSUM_MARK) == Some(&sum) {
        Ok((entries, layouts))
    } else {
        Err("is damaged: its checksum does not fit".into())
    }
}

/// The warnings of a task about the records that it has quarantined since its start.
#[derive(Debug, Default)]
pub(super) struct QuarantineWarnings(Tally<QuarantineGroup>);

impl QuarantineWarnings {
    pub(super) fn count(&mut self, entries: &[Quarantined]) {
        for entry in entries {
            self.0.add(QuarantineGroup::of(entry), || {
                let error = &entry.error[..entry.error.floor_char_boundary(WARNED_BYTES_MAX)];
                alloc::format!("`{}` has refused it: {error}", entry.operator)
            });
        }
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
pub(crate) fn reason_to_stop(entry: &Quarantined) -> String {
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
    fn objects_with_and_without_layouts_have_the_same_records() {
        let (operator, record) = ("p".into(), "Id".into());
        let bytes = Vec::from([7]);
        let entries = [Quarantined { operator, record, bytes, ..Quarantined::default() }];
        let mut layouts = Layouts::default();
        layouts.note("p", "u8", |out| out.push_str("u8"));
        let plain = encode_with_layouts(&entries, &layouts);
        assert_eq!(plain, encode(&entries));
        assert_eq!(decode_with_layouts(&plain), Ok((entries.to_vec(), Layouts::default())));

        layouts.note("p", "Id", |out| out.push_str("{0:u8}"));
        layouts.note("other", "Id", |out| out.push_str("{0:str}"));
        let object = encode_with_layouts(&entries, &layouts);
        let (read, found) = decode_with_layouts(&object).unwrap();
        assert_eq!((read.as_slice(), found.of(&read[0])), (entries.as_slice(), Some("{0:u8}")));
        // This is how both releases read an object.
        let released: Vec<Quarantined> = postcard::from_bytes(&object[MAGIC.len()..]).unwrap();
        assert_eq!(released, entries);
    }

    #[test]
    fn damage_never_gives_other_records_and_released_objects_need_no_checksum() {
        let entry = Quarantined { bytes: [7; 40].into(), ..Quarantined::default() };
        let entries = [entry.clone(), entry];
        let object = encode(&entries);
        let is_harmless = |bytes: &[u8]| decode(bytes).ok().is_none_or(|it| it == entries);
        for at in 0..object.len() {
            let (mut flipped, mut zeroed) = (object.clone(), object.clone());
            flipped[at] ^= 1;
            zeroed[at..].fill(0);
            assert!(decode(&flipped).is_err(), "{at}");
            assert!(is_harmless(&zeroed) && is_harmless(&object[..at]), "{at}");
        }
        let released = [&MAGIC[..], &postcard::to_vec(&entries[..]).unwrap()].concat();
        assert_eq!(decode(&released), Ok(entries.to_vec()));
    }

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
