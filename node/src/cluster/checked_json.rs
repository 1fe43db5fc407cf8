//! The small files of a node: JSON objects whose first field is the CRC32C of the rest.
//!
//! A flipped bit in a digit would otherwise be valid JSON. The releases have written no checksum,
//! so an object without the field is accepted. That also lets a person edit a file.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// How a file with a checksum begins. White space does not count.
const BEGIN: &[u8] = b"{\"crc32c\":\"";

/// The text of a struct that has fields.
pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    let text = serde_json::to_vec_pretty(value).expect("it is plain data");
    let fields = text.strip_prefix(b"{").expect("a struct is an object");
    let sum = crc32c::crc32c(&without_space(fields));
    [format!("{{\n  \"crc32c\": \"{sum:08x}\",").as_bytes(), fields].concat()
}

/// The value in a text.
///
/// # Errors
/// What is wrong with the text.
pub(crate) fn decode<T: DeserializeOwned>(text: &[u8]) -> Result<T, String> {
    let value = serde_json::from_slice(text).map_err(|error| error.to_string())?;
    let dense = without_space(text);
    let Some(rest) = dense.strip_prefix(BEGIN) else { return Ok(value) };
    let is_intact = rest.split_at_checked(b"01234567\",".len()).is_some_and(|(sum, fields)| {
        sum == format!("{:08x}\",", crc32c::crc32c(fields)).as_bytes()
    });
    let reason = "its checksum does not fit; if you have edited the file, remove the line with \
                  `crc32c`";
    if is_intact { Ok(value) } else { Err(reason.into()) }
}

/// Editors and tools such as `jq` change white space.
fn without_space(text: &[u8]) -> Vec<u8> {
    text.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, serde::Deserialize)]
    struct Stored {
        node: u64,
        name: String,
    }

    #[test]
    fn no_flipped_bit_gives_another_value() {
        let stored = Stored { node: 1_234_567, name: "host 2".into() };
        let text = encode(&stored);
        for bit in 0..8 * text.len() {
            let mut flipped = text.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(decode::<Stored>(&flipped).ok().is_none_or(|it| it == stored), "bit {bit}");
        }
        let indented = String::from_utf8(text).unwrap().replace('\n', "\r\n\t") + "\n";
        let released = serde_json::to_string(&stored).unwrap();
        for (text, is_checked) in [(indented, true), (released, false)] {
            assert_eq!(decode::<Stored>(text.as_bytes()).as_ref(), Ok(&stored));
            assert_eq!(without_space(text.as_bytes()).starts_with(BEGIN), is_checked);
        }
    }
}
