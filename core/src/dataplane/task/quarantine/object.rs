//! The objects in which the checkpoint store keeps quarantined records.
//!
//! An object is a magic, the version of the format (u16), the body in postcard, and the CRC32C of
//! all that (u32). The body has each record behind its cause, and then the fields of their types.

use alloc::string::String;
use alloc::vec::Vec;

use super::migrate;
use crate::dataplane::flow::chain::push::{QuarantineCause, Quarantined};
use crate::dataplane::flow::outputs::layouts::Layouts;

const MAGIC: &[u8; 6] = b"GQRN\x02\x00";

pub(super) const UNDECODABLE: &str = "is damaged: its records cannot be decoded";
pub(super) const WRONG_CHECKSUM: &str = "is damaged: its checksum does not fit";

/// The content of a quarantine object.
#[must_use]
pub fn encode(entries: &[Quarantined]) -> Vec<u8> {
    encode_with_layouts(entries, &Layouts::default())
}

/// The content of a quarantine object that also describes the fields of its records.
pub(crate) fn encode_with_layouts(entries: &[Quarantined], layouts: &Layouts) -> Vec<u8> {
    let entries: Vec<_> = entries.iter().map(|entry| (entry.cause, entry)).collect();
    let mut bytes = MAGIC.to_vec();
    postcard::to_extend(&(entries, &layouts.fields), &mut bytes).expect("plain data encodes");
    let sum = crc32c::crc32c(&bytes);
    bytes.extend(sum.to_le_bytes());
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
    if !bytes.starts_with(MAGIC) {
        let unknown = "is damaged, or is not a quarantine object of this version";
        return migrate::decode_version_1(bytes).unwrap_or(Err(unknown)).map_err(Into::into);
    }
    let checked = bytes.split_last_chunk();
    let checked = checked.filter(|(rest, sum)| crc32c::crc32c(rest).to_le_bytes() == **sum);
    let body = checked.and_then(|(rest, _)| rest.strip_prefix(MAGIC)).ok_or(WRONG_CHECKSUM)?;
    let (entries, fields): (Vec<(QuarantineCause, Quarantined)>, _) =
        postcard::from_bytes(body).map_err(|_| UNDECODABLE)?;
    let entries = entries.into_iter().map(|(cause, entry)| Quarantined { cause, ..entry });
    Ok((entries.collect(), Layouts { fields }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_has_the_causes_and_the_fields_of_its_records() {
        let (operator, record) = ("p".into(), "Id".into());
        let refused = Quarantined { operator, record, bytes: [7].into(), ..Quarantined::default() };
        let entries = [refused.clone(), Quarantined { cause: QuarantineCause::Late, ..refused }];
        let mut layouts = Layouts::default();
        layouts.note("p", "u8", |out| out.push_str("u8"));
        let plain = encode_with_layouts(&entries, &layouts);
        assert_eq!(decode_with_layouts(&plain), Ok((entries.to_vec(), Layouts::default())));

        layouts.note("p", "Id", |out| out.push_str("{0:u8}"));
        layouts.note("other", "Id", |out| out.push_str("{0:str}"));
        let (read, found) = decode_with_layouts(&encode_with_layouts(&entries, &layouts)).unwrap();
        assert_eq!((read.as_slice(), found.of(&read[0])), (entries.as_slice(), Some("{0:u8}")));
    }

    #[test]
    fn any_damage_is_found() {
        let entry = Quarantined { bytes: [7; 40].into(), ..Quarantined::default() };
        let object = encode(&[entry.clone(), entry]);
        for at in 0..object.len() {
            let mut flipped = object.clone();
            flipped[at] ^= 1;
            assert!(decode(&flipped).is_err() && decode(&object[..at]).is_err(), "{at}");
        }
    }
}
