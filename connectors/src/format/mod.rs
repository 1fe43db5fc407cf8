//! How a sink turns a record into bytes.

use std::fmt::{self, Display};
use std::io::Write as _;
use std::sync::{Arc, OnceLock};

use gear_core::api::Record;

use crate::files::text::lines::END_MARK;
use crate::scan::any_of;

#[cfg(test)]
mod tests;

type Call<T> = dyn for<'a> Fn(<T as Record>::View<'a>, &mut Vec<u8>) + Send + Sync;

/// Appends the bytes of a record to a buffer, including the line break.
pub struct Format<T: Record> {
    call: Arc<Call<T>>,
    /// What begins each file. A format may learn it from its first record.
    header: Option<Arc<OnceLock<Vec<u8>>>>,
}

impl<T: Record> Format<T> {
    /// A format defined by a closure.
    pub fn new(call: impl for<'a> Fn(T::View<'a>, &mut Vec<u8>) + Send + Sync + 'static) -> Self {
        Self { call: Arc::new(call), header: None }
    }

    /// One line per record, formatted by `Display`.
    ///
    /// The format panics if a reader of lines would get another text than the record's, above all
    /// if that has a line break. The record is then quarantined.
    #[must_use]
    pub fn display() -> Self
    where
        for<'a> T::View<'a>: Display,
    {
        Self::new(|view, out: &mut Vec<u8>| {
            let begin = out.len();
            // Writing to a `Vec` cannot fail; only the record's own `Display` could return an
            // error.
            let _ = writeln!(out, "{view}");
            if let Some(why) = not_a_line(&out[begin..]) {
                out.truncate(begin);
                panic!(
                    "the record cannot be written as a line: {why}; change the text, write it as \
                     JSON, or give `sink(..)` a function that appends it as it is"
                );
            }
        })
    }

    /// The same format for files that begin with these bytes.
    pub(crate) fn with_header(self, header: Vec<u8>) -> Self {
        self.with_shared_header(Arc::new(OnceLock::from(header)))
    }

    /// The same for a header that the format sets before it has written its first record.
    pub(crate) fn with_shared_header(self, header: Arc<OnceLock<Vec<u8>>>) -> Self {
        Self { header: Some(header), ..self }
    }

    pub(crate) const fn has_header(&self) -> bool {
        self.header.is_some()
    }

    /// What begins a file that has records of this format; empty without a header.
    pub(crate) fn header(&self) -> &[u8] {
        self.header.as_deref().and_then(OnceLock::get).map_or(&[], Vec::as_slice)
    }

    #[inline]
    pub(crate) fn write(&self, view: T::View<'_>, out: &mut Vec<u8>) {
        (self.call)(view, out);
    }
}

/// Why a source would not give the text in front of the last line break as one line.
#[inline]
fn not_a_line(bytes: &[u8]) -> Option<&'static str> {
    match bytes {
        [0, ..] => Some("it begins with a zero byte, which readers skip"),
        [0xef, 0xbb, 0xbf, ..] => Some("it begins with a byte-order mark, which readers skip"),
        [END_MARK, b'\n'] => Some("it is the character with which Windows ends a file"),
        [text @ .., b'\n'] if any_of(text, 0, [b'\n'; 3]) == text.len() => None,
        _ => Some("it has a line break"),
    }
}

impl<T: Record> Clone for Format<T> {
    fn clone(&self) -> Self {
        Self { call: Arc::clone(&self.call), header: self.header.clone() }
    }
}

impl<T: Record> fmt::Debug for Format<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Format")
    }
}
