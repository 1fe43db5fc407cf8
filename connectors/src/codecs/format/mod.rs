//! How a sink turns a record into bytes.

use std::fmt::{self, Display};
use std::io::Write as _;
use std::sync::{Arc, OnceLock};

use gear_core::api::Record;
use gear_core::api::sink::IoQueue;

use crate::codecs::END_MARK;
use crate::codecs::scan::any_of;

#[cfg(test)]
mod tests;

type ByValue<T> = dyn for<'a> Fn(<T as Record>::View<'a>, &mut Vec<u8>) + Send + Sync;
type ByRef<T> = dyn for<'a> Fn(&<T as Record>::View<'a>, &mut Vec<u8>) + Send + Sync;

enum Call<T: Record> {
    ByValue(Box<ByValue<T>>),
    ByRef(Box<ByRef<T>>),
}

/// Appends the bytes of a record to a buffer, including the line break.
pub struct Format<T: Record> {
    call: Arc<Call<T>>,
    /// What begins each file. A format may learn it from its first record.
    header: Option<Arc<OnceLock<Vec<u8>>>>,
    /// It refuses a record that a reader of lines would get as another text, or as several.
    checks_lines: bool,
}

impl<T: Record> Format<T> {
    /// A format defined by a closure.
    pub fn new(call: impl for<'a> Fn(T::View<'a>, &mut Vec<u8>) + Send + Sync + 'static) -> Self {
        Self { call: Arc::new(Call::ByValue(Box::new(call))), header: None, checks_lines: false }
    }

    /// The same for a closure that leaves the record to the engine, which reuses its allocations.
    #[doc(hidden)]
    pub fn by_ref(
        call: impl for<'a> Fn(&T::View<'a>, &mut Vec<u8>) + Send + Sync + 'static,
    ) -> Self {
        Self { call: Arc::new(Call::ByRef(Box::new(call))), header: None, checks_lines: false }
    }

    /// One line per record, formatted by `Display`.
    ///
    /// A sink quarantines a record if a reader of lines would get another text, above all if that
    /// has a line break.
    #[must_use]
    pub fn display() -> Self
    where
        for<'a> T::View<'a>: Display,
    {
        let format = Self::by_ref(|view, out: &mut Vec<u8>| {
            // Writing to a `Vec` cannot fail; only the record's own `Display` could return an
            // error.
            let _ = writeln!(out, "{view}");
        });
        format.with_strict_lines()
    }

    /// The same format, which refuses a record that would not be read back as one line.
    pub(crate) fn with_strict_lines(self) -> Self {
        Self { checks_lines: true, ..self }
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

    /// Appends a record, or refuses it through `io`.
    #[inline]
    pub(crate) fn write(&self, view: T::View<'_>, out: &mut Vec<u8>, io: &mut IoQueue) {
        let begin = out.len();
        match &*self.call {
            Call::ByValue(call) => call(view, out),
            Call::ByRef(call) => call(&view, out),
        }
        self.check_line(begin, out, io);
    }

    #[inline]
    pub(crate) fn takes_references(&self) -> bool {
        matches!(*self.call, Call::ByRef(_))
    }

    /// As [`Self::write`]. False if the format needs the record itself.
    #[inline]
    pub(crate) fn write_ref(
        &self,
        view: &T::View<'_>,
        out: &mut Vec<u8>,
        io: &mut IoQueue,
    ) -> bool {
        let Call::ByRef(call) = &*self.call else { return false };
        let begin = out.len();
        call(view, out);
        self.check_line(begin, out, io);
        true
    }

    #[inline]
    fn check_line(&self, begin: usize, out: &mut Vec<u8>, io: &mut IoQueue) {
        if self.checks_lines
            && let Some(why) = not_a_line(&out[begin..])
        {
            out.truncate(begin);
            io.refuse(format!(
                "the record cannot be written as a line: {why}; change the text, or write JSON; to \
                 write it as it is, give `sink(..)` a function that appends it"
            ));
        }
    }
}

/// Why a source would not give the text in front of the last line break as one line.
#[inline]
fn not_a_line(bytes: &[u8]) -> Option<&'static str> {
    match bytes {
        [] => None,
        [0, ..] => Some("it begins with a zero byte, which readers skip"),
        [0xef, 0xbb, 0xbf, ..] => Some("it begins with a byte-order mark, which readers skip"),
        [END_MARK, b'\n'] => Some("it is the character with which Windows ends a file"),
        [text @ .., b'\n'] if any_of(text, 0, [b'\n'; 3]) == text.len() => None,
        [.., b'\n'] => Some("it has a line break"),
        _ => Some("it does not end with a line break"),
    }
}

impl<T: Record> Clone for Format<T> {
    fn clone(&self) -> Self {
        Self {
            call: Arc::clone(&self.call),
            header: self.header.clone(),
            checks_lines: self.checks_lines,
        }
    }
}

impl<T: Record> fmt::Debug for Format<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Format")
    }
}
