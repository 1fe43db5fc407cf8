//! Checks and copies the short texts of records.
//!
//! A job is built without link-time optimization unless its author asks for it. The standard
//! library then needs two or three calls for each of these steps, which take longer than the work.
#![expect(unsafe_code, reason = "stable Rust has no safe way to leave these calls out")]

use alloc::alloc::{Layout, alloc, handle_alloc_error};
use alloc::string::String;
use alloc::vec::Vec;

/// Does what `Vec::extend_from_slice` does.
#[doc(hidden)]
#[inline(always)]
pub fn append(bytes: &[u8], out: &mut Vec<u8>) {
    if out.capacity() - out.len() < bytes.len() {
        core::hint::cold_path();
        out.reserve(bytes.len());
    }
    let len = out.len();
    // SAFETY: the vector has room for the bytes, and they are written before they count. They are
    // not its own, because it is borrowed mutably.
    unsafe {
        copy(bytes, out.as_mut_ptr().add(len));
        out.set_len(len + bytes.len());
    }
}

/// Does what `String::from` does.
#[doc(hidden)]
#[inline(always)]
#[must_use]
pub fn owned_text(text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    let layout = Layout::for_value(text);
    // SAFETY: the layout is not empty, and is that of a `String` with this capacity. The new memory
    // is filled with the bytes of a text.
    unsafe {
        let bytes = alloc(layout);
        if bytes.is_null() {
            handle_alloc_error(layout);
        }
        copy(text.as_bytes(), bytes);
        String::from_raw_parts(bytes, text.len(), text.len())
    }
}

/// Does what `str::clone_into` does.
#[inline(always)]
pub(crate) fn overwrite(target: &mut String, text: &str) {
    target.clear();
    append_text(text, target);
}

/// Does what `String::push_str` does.
#[doc(hidden)]
#[inline(always)]
pub fn append_text(text: &str, target: &mut String) {
    // SAFETY: it gets all bytes of a text, or none.
    append(text.as_bytes(), unsafe { target.as_mut_vec() });
}

/// Copies a short text as two words that may overlap.
///
/// # Safety
/// `to` has room for the bytes, and does not overlap with them.
#[inline(always)]
unsafe fn copy(bytes: &[u8], to: *mut u8) {
    let (from, len) = (bytes.as_ptr(), bytes.len());
    // SAFETY: a word is not longer than the bytes, so each copy is within them and their room.
    unsafe {
        match len {
            0 => {}
            1..=3 => {
                to.write(*from);
                to.add(len / 2).write(*from.add(len / 2));
                to.add(len - 1).write(*from.add(len - 1));
            }
            4..=7 => {
                to.copy_from_nonoverlapping(from, 4);
                to.add(len - 4).copy_from_nonoverlapping(from.add(len - 4), 4);
            }
            8..=16 => {
                to.copy_from_nonoverlapping(from, 8);
                to.add(len - 8).copy_from_nonoverlapping(from.add(len - 8), 8);
            }
            17..=32 => {
                to.copy_from_nonoverlapping(from, 16);
                to.add(len - 16).copy_from_nonoverlapping(from.add(len - 16), 16);
            }
            _ => to.copy_from_nonoverlapping(from, len),
        }
    }
}

/// The text in these bytes; `None` if they are not UTF-8.
///
/// Most texts in records are short and ASCII. The call of `str::from_utf8` takes several times as
/// long for them as this check, which is inlined.
#[doc(hidden)]
#[inline(always)]
#[must_use]
pub fn text_of(bytes: &[u8]) -> Option<&str> {
    if is_ascii(bytes) || is_utf8(bytes) {
        // SAFETY: the bytes were checked just above, and ASCII is UTF-8.
        return Some(unsafe { core::str::from_utf8_unchecked(bytes) });
    }
    None
}

/// simdutf8 leaves less than a block to the standard library, which branches at each character.
fn is_utf8(bytes: &[u8]) -> bool {
    let mut block = [0; 64];
    let padded = block.get_mut(..bytes.len()).map(|front| front.copy_from_slice(bytes));
    simdutf8::basic::from_utf8(padded.map_or(bytes, |()| &block)).is_ok()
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
    fn texts_of_each_length_are_copied() {
        let letters: String = ('0'..='z').collect();
        let (mut out, mut expected) = (Vec::new(), Vec::new());
        for text in (0..letters.len()).map(|len| &letters[..len]) {
            let mut copy = owned_text(text);
            copy.push('é');
            assert_eq!(copy.strip_suffix('é'), Some(text));
            append(text.as_bytes(), &mut out);
            expected.extend_from_slice(text.as_bytes());
            assert_eq!(out, expected);
        }
    }

    #[test]
    fn a_wrong_byte_is_found_at_any_place() {
        for len in 0..70 {
            let mut bytes = alloc::vec![0x7f; len];
            assert_eq!(text_of(&bytes).map(str::len), Some(len));
            for at in 0..len {
                for wrong in [0x80, 0xc3] {
                    bytes[at] = wrong;
                    assert_eq!(text_of(&bytes), None, "at {at} of {len}");
                }
                bytes[at] = b'a';
            }
        }
        assert_eq!(text_of("café".as_bytes()), Some("café"));
    }
}
