//! The format of what connectors save in an epoch's record: a tag, a version, and postcard.

use serde::{Serialize, de::DeserializeOwned};

/// Encodes a value after the tag of its kind and the version of its format.
pub fn encode<T: Serialize>(tag: u8, version: u8, value: &T) -> Result<Vec<u8>, String> {
    let mut bytes = vec![tag, version];
    postcard::to_extend(value, &mut bytes)
        .map_err(|error| format!("the connector's state cannot be encoded: {error}"))?;
    Ok(bytes)
}

/// Decodes what [`encode`] wrote.
///
/// # Errors
/// The text for the user, if the bytes do not fit.
pub fn decode<T: DeserializeOwned>(
    tag: u8,
    version: u8,
    what: &str,
    bytes: &[u8],
) -> Result<T, String> {
    let rest = match bytes {
        [found, ..] if *found != tag => {
            return Err(format!(
                "{what} was written by another kind of connector; if you have changed the source \
                 or sink, give it a new name, or start over with --fresh"
            ));
        }
        [_, found, ..] if *found != version => {
            return Err(format!(
                "{what} has format version {found}, and this program reads version {version}; run \
                 the program that wrote it, or start over with --fresh"
            ));
        }
        [_, _, rest @ ..] => rest,
        _ => return Err(damaged(what)),
    };
    match postcard::take_from_bytes(rest) {
        Ok((value, [])) => Ok(value),
        _ => Err(damaged(what)),
    }
}

/// Decodes an older format whose version 1 has a value, and whose version 2 has a suffix too.
///
/// # Errors
/// As [`decode`].
pub fn decode_with_suffix<T: DeserializeOwned, S: DeserializeOwned>(
    tag: u8,
    what: &str,
    bytes: &[u8],
) -> Result<(T, Option<S>), String> {
    if bytes.get(1) == Some(&1) {
        return Ok((decode(tag, 1, what, bytes)?, None));
    }
    let (value, suffix) = decode(tag, 2, what, bytes)?;
    Ok((value, Some(suffix)))
}

/// The text for the user about bytes that cannot be decoded.
pub fn damaged(what: &str) -> String {
    format!("{what} is damaged; restore the checkpoint store, or start over with --fresh")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_read_is_refused_with_the_reason_and_what_to_do() {
        let saved = encode(b'K', 2, &(7_u64, "a")).unwrap();
        let read = |tag, version, bytes: &[u8]| {
            decode::<(u64, String)>(tag, version, "the position of `in`", bytes)
        };
        assert_eq!(read(b'K', 2, &saved), Ok((7, "a".to_owned())));
        let long = [&*saved, &[0]].concat();
        for (tag, version, bytes, says) in [
            (b'F', 2, &*saved, "another kind of connector; if you have changed the source or sink"),
            (b'K', 3, &*saved, "has format version 2, and this program reads version 3; run the"),
            (b'K', 2, &saved[..3], "is damaged; restore the checkpoint store"),
            (b'K', 2, &*long, "is damaged; restore the checkpoint store"),
            (b'K', 2, &saved[..0], "is damaged; restore the checkpoint store"),
        ] {
            let refused = read(tag, version, bytes).unwrap_err();
            assert!(refused.starts_with("the position of `in` ") && refused.contains(says));
            assert!(refused.contains("start over with --fresh"), "{refused}");
        }
    }
}
