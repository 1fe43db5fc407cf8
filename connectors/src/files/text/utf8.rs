//! Checks UTF-8 with the widest vector instructions that the processor has.
#![expect(unsafe_code, reason = "the standard library would check the text a second time")]

/// The bytes as text, or the same bytes if they are not UTF-8. `String::from_utf8` looks at each
/// character beyond ASCII by itself.
pub(super) fn text_of(bytes: Vec<u8>) -> Result<String, Vec<u8>> {
    if simdutf8::basic::from_utf8(&bytes).is_err() {
        return Err(bytes);
    }
    // SAFETY: the bytes were checked just above, and nothing else can reach them.
    Ok(unsafe { String::from_utf8_unchecked(bytes) })
}
