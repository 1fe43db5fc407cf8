//! A partition that has a range of a file which does not change, or all of a pipe.

use gear_core::api::Files;

use crate::files::follow::unchanged::check;
use crate::files::text::cursor::Cursor;
use crate::files::text::entry::Entry;
use crate::files::text::error::{ReadError, read_error};
use crate::fs::ONCE;

/// The lines that begin at `start` or later and before `end`.
pub(crate) struct Split {
    pub(crate) cursor: Cursor,
    pub(crate) start: u64,
    /// Offset after the last byte of the range, or [`ONCE`].
    pub(crate) end: u64,
    /// True once the line that belongs to the previous split has been skipped. From then on the
    /// offset is the beginning of a line.
    pub(crate) begun: bool,
    /// True for all of a followed object. Its end is known once it has been checked.
    pub(crate) is_object: bool,
}

impl Split {
    /// A split that has not been read.
    pub(crate) fn new(name: &str, path: &str, start: u64, end: u64) -> Self {
        Self {
            cursor: Cursor::new(name, path, start),
            start,
            end,
            begun: start == 0,
            is_object: false,
        }
    }

    pub(crate) fn object(name: &str, path: &str) -> Self {
        Self { is_object: true, ..Self::new(name, path, 0, ONCE - 1) }
    }

    /// True for a pipe or standard input: it can be read only once.
    pub(crate) const fn is_once(&self) -> bool {
        self.end == ONCE
    }

    /// True if the next read most likely finds the end.
    pub(crate) fn has_given_all(&self) -> bool {
        match &self.cursor.coded {
            Some(coded) => coded.bytes_read() >= self.end && coded.is_drained(),
            None => self.cursor.offset >= self.end,
        }
    }

    /// Lets the split read its own rows of a file of CSV, whose text begins behind `mark` bytes.
    /// Other text that is cut into records is read by the first split alone.
    /// See [`Entry::new`] for `line_bytes_max`.
    pub(crate) fn enter(&mut self, mark: usize, line_bytes_max: Option<usize>) {
        if let Some(coded) = &mut self.cursor.coded {
            let entry = |cutter| Entry::new(cutter, self.cursor.offset, line_bytes_max);
            coded.enter(mark, self.cursor.offset..self.end, (!self.begun).then_some(entry));
        }
    }

    /// Rejects a file that was replaced or has shrunk. `at` is the offset that an error names.
    pub(crate) fn check(&mut self, at: u64, files: &mut dyn Files) -> Result<(), ReadError> {
        let info = files.stat(&self.cursor.path).map_err(|error| read_error(error, at))?;
        if self.is_object {
            self.end = info.len;
        }
        check(&mut self.cursor, &info, Some(self.end), files)
    }

    /// Rejects a file whose last bytes cannot be read, because its last lines would be missing
    /// without any error.
    pub(crate) fn check_readable(&self, at: u64) -> Result<(), String> {
        if at >= self.end {
            return Ok(());
        }
        Err(format!(
            "only the first {at} bytes of {} can be read, and it had at least {} when the job \
             started: it is still being written to; start the job again when its writer has \
             closed it, or follow it with `.follow()`",
            self.cursor.path, self.end
        ))
    }
}
