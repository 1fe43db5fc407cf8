//! Reads quarantine objects of version 1. It has no causes, because late records were not kept.

use alloc::vec::Vec;

use super::object::{UNDECODABLE, WRONG_CHECKSUM};
use crate::dataplane::flow::chain::push::Quarantined;
use crate::dataplane::flow::outputs::layouts::Layouts;

const MAGIC: &[u8; 6] = b"GQRN\x01\x00";
/// Stands before the CRC32C with which an object ends, if it has one.
const CHECKSUM_MARK: &[u8; 4] = b"GQCK";

type DecodedObject = Result<(Vec<Quarantined>, Layouts), &'static str>;

/// None if the bytes have another version.
pub(super) fn decode_version_1(bytes: &[u8]) -> Option<DecodedObject> {
    bytes.strip_prefix(MAGIC).map(|body| decode_body(bytes, body))
}

/// An object ends behind its records, behind their layouts if there are any, or with a checksum.
fn decode_body(whole: &[u8], body: &[u8]) -> DecodedObject {
    let (entries, rest) = postcard::take_from_bytes(body).map_err(|_| UNDECODABLE)?;
    if rest.is_empty() {
        return Ok((entries, Layouts::default()));
    }
    let (fields, rest) = postcard::take_from_bytes(rest).map_err(|_| UNDECODABLE)?;
    let layouts = Layouts { fields };
    let sum = crc32c::crc32c(&whole[..whole.len() - rest.len()]).to_le_bytes();
    let ends_with_layouts = rest.is_empty() && !layouts.fields.is_empty();
    if ends_with_layouts || rest.strip_prefix(CHECKSUM_MARK) == Some(&sum) {
        Ok((entries, layouts))
    } else {
        Err(WRONG_CHECKSUM)
    }
}

#[cfg(test)]
mod tests {
    use super::super::object::decode;
    use super::*;
    use crate::time::EventTime;

    #[test]
    fn objects_open_with_and_without_their_checksum() {
        let plain = b"GQRN\x01\x00\x01\x01p\x01a\x00\x0e\x02u8\x01\x07\x00\x02no";
        let entry = Quarantined {
            operator: "p".into(),
            partition: "a".into(),
            at: EventTime(7),
            record: "u8".into(),
            bytes: [7].into(),
            error: "no".into(),
            ..Quarantined::default()
        };
        let body = [&plain[..], &[0]].concat();
        let mut checked = [&body[..], CHECKSUM_MARK, &crc32c::crc32c(&body).to_le_bytes()].concat();
        for object in [&plain[..], &checked] {
            assert_eq!(decode(object), Ok([entry.clone()].into()));
        }
        checked[8] ^= 1;
        assert_eq!(decode(&checked), Err(WRONG_CHECKSUM.into()));
    }
}
