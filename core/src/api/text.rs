//! Checks that the bytes of a record's field are text.

/// The text in these bytes; `None` if they are not UTF-8.
///
/// Most texts in records are short and ASCII. The call of `str::from_utf8` takes several times as
/// long for them as this check, which is inlined.
#[inline(always)]
#[expect(unsafe_code, reason = "stable Rust has no safe way from ASCII to `str`")]
pub(crate) fn text_of(bytes: &[u8]) -> Option<&str> {
    if is_ascii(bytes) {
        // SAFETY: ASCII is UTF-8.
        return Some(unsafe { core::str::from_utf8_unchecked(bytes) });
    }
    core::str::from_utf8(bytes).ok()
}

/// Looks at words that may overlap, so the length of a text decides few branches.
#[inline(always)]
fn is_ascii(bytes: &[u8]) -> bool {
    let Some(last) = bytes.last_chunk::<8>() else {
        return match (bytes.first_chunk::<4>(), bytes.last_chunk::<4>(), bytes) {
            (Some(first), Some(last), _) => {
                (u32::from_ne_bytes(*first) | u32::from_ne_bytes(*last)) & 0x8080_8080 == 0
            }
            (.., []) => true,
            _ => (bytes[0] | bytes[bytes.len() / 2] | bytes[bytes.len() - 1]).is_ascii(),
        };
    };
    let words = bytes.as_chunks::<8>().0.iter().map(|word| u64::from_ne_bytes(*word));
    words.fold(u64::from_ne_bytes(*last), |all, word| all | word) & 0x8080_8080_8080_8080 == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_byte_is_found_at_any_place() {
        for len in 0..40 {
            let mut bytes = alloc::vec![0x7f; len];
            assert_eq!(text_of(&bytes).map(str::len), Some(len));
            for at in 0..len {
                bytes[at] = 0x80;
                assert_eq!(text_of(&bytes), None, "at {at} of {len}");
                bytes[at] = b'a';
            }
        }
        assert_eq!(text_of("café".as_bytes()), Some("café"));
    }
}
