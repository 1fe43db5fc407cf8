//! A refused record as people read it.

use gear_core::api::{Record as _, Ref};
use gear_core::dataplane::flow::chain::push::Quarantined;

use super::layout;

/// What a refused record holds.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Content<'a> {
    /// A record of text or bytes, or bytes that a source could not read.
    Text(&'a [u8]),
    /// Any other record, as JSON.
    Fields(String),
    /// Only the job can decode it, or only its beginning was kept.
    Encoded,
}

impl<'a> Content<'a> {
    /// `fields` describe the type of the record, if they are known. For types without fields of
    /// their own, the name does that.
    pub(crate) fn of(record: &'a Quarantined, fields: Option<&str>) -> Self {
        // Only bytes that a source could not read have a position, and they are not encoded. What
        // a replay makes of them keeps the position.
        let is_unread = !record.position.is_empty();
        let decoded = match fields.or_else(|| (!is_unread).then_some(record.record.as_str())) {
            Some("str" | "bytes") => text(record).map(Self::Text),
            Some(fields) => layout::json(fields, &record.bytes).map(Self::Fields),
            None => None,
        };
        decoded.unwrap_or(if is_unread { Self::Text(&record.bytes) } else { Self::Encoded })
    }
}

/// The bytes behind their length.
fn text(record: &Quarantined) -> Option<&[u8]> {
    let mut bytes = record.bytes.as_slice();
    if record.cut {
        // The length is that of the whole text, so the decoder would refuse it.
        let last = bytes.iter().position(|byte| *byte < 0x80)?;
        return bytes.get(last + 1..);
    }
    Ref::<[u8]>::decode(&mut bytes).ok().filter(|_| bytes.is_empty())
}
