//! Reads versions 1 and 2 of a position. Version 2 has added the version of a file on a server.

use gear_connectors::internal::versioned;

use crate::file::Position;
use crate::reader::TAG;

pub(crate) fn position(what: &str, bytes: &[u8]) -> Result<Position, String> {
    let ((len, footer, group, rows), version) = versioned::decode_with_suffix(TAG, what, bytes)?;
    Ok(Position { len, footer, group, rows, version })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reader::{decode_position, encode};

    #[test]
    fn the_positions_of_both_versions_open_whole() {
        for (bytes, version) in
            [(&b"Q\x01\x09\x01\x05\x02\x03"[..], None), (b"Q\x02\x09\x01\x05\x02\x03\x07", Some(7))]
        {
            let position = Position { len: 9, footer: Some(5), group: 2, rows: 3, version };
            assert_eq!(decode_position("it", bytes), Ok(position));
            assert_eq!(decode_position("it", &encode(&position)), Ok(position));
        }
    }
}
