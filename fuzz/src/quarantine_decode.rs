//! Decodes objects of the checkpoint store as quarantined records.

use gear_core::dataplane::task::{decode_quarantine, encode_quarantine};

/// The first bytes of an object of each version.
const MAGICS: [&[u8]; 2] = [b"GQRN\x01\x00", b"GQRN\x02\x00"];

/// Decodes the bytes as they are, and as the body of an object of each version.
pub fn run(bytes: &[u8]) {
    let [first, mut second] = MAGICS.map(|magic| [magic, bytes].concat());
    second.extend(crc32c::crc32c(&second).to_le_bytes());
    for entries in [bytes, &first, &second].into_iter().flat_map(decode_quarantine) {
        assert_eq!(decode_quarantine(&encode_quarantine(&entries)), Ok(entries));
    }
}
