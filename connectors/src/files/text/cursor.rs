//! The place of a partition in its current file, and what is needed to get text from there.

use std::sync::Arc;

use gear_core::api::Files;

use super::decoded::Coded;
use super::error::ReadError;
use super::header::Header;
use super::kind::{Encoding, Form};
use super::layout::Layout;
use super::lines::Lines;
use super::records::Framing;
use crate::files::{CHUNK_BYTES, COUNTED_BYTES_MAX};

/// A line that is too long and is being skipped.
pub(crate) struct Passing {
    /// Where to continue in the file.
    pub(crate) at: u64,
    /// The beginning of the line, for the report.
    pub(crate) kept: Vec<u8>,
    /// The last bytes before `at`.
    pub(crate) tail: Vec<u8>,
}

/// What a split and a tail share: a file, and how far it has been read.
#[derive(Default)]
pub(crate) struct Cursor {
    /// The name of the partition.
    pub(crate) name: String,
    /// The path in that name.
    pub(crate) path: String,
    /// Where the file that is being read is now: a rotation may have renamed a followed file.
    pub(crate) at: String,
    /// Identifies the file that is being read; `None` until the file has been seen.
    pub(crate) identity: Option<u64>,
    /// True once this task has found that file.
    pub(crate) is_seen: bool,
    /// Where to continue.
    pub(crate) offset: u64,
    pub(crate) done: bool,
    /// What has to be done to get the file's text; `None` until its first bytes have been read.
    pub(crate) form: Option<Form>,
    /// The row with the names of the columns, if the source gives it with each other row.
    pub(crate) header: Option<Header>,
    /// How the file is written, if the source finds that out.
    pub(crate) layout: Option<Arc<Layout>>,
    /// The decoded text, if `form` needs decoding. Then `offset` is an offset in that text.
    pub(crate) coded: Option<Box<Coded>>,
    /// True if the saved `offset` is one in decoded text.
    pub(crate) is_coded: bool,
    pub(crate) passing: Option<Passing>,
    /// How many zeros have been skipped in front of the line at the offset.
    pub(crate) zeros: u64,
    /// An offset in the file and the number of line breaks before it, from the last message.
    counted: (u64, u64),
}

impl Cursor {
    /// The place in a file that has not been seen.
    pub(crate) fn new(name: &str, path: &str, offset: u64) -> Self {
        let (name, path, at) = (name.to_owned(), path.to_owned(), path.to_owned());
        Self { name, path, at, offset, ..Self::default() }
    }

    /// True if the offset is one in decoded text and the file needs no decoding, or the reverse.
    pub(crate) const fn was_read_in_other_form(&self, form: Form) -> bool {
        self.offset > 0 && matches!(form, Form::Coded { .. }) != self.is_coded
    }

    /// The error for a file that [`Self::was_read_in_other_form`].
    pub(crate) fn other_form(&self) -> ReadError {
        ReadError::Final(format!(
            "{}: the job has read this file up to byte {} with another encoding or format, or \
             with a version of Gear that did not decode it; start over with --fresh",
            self.at, self.offset
        ))
    }

    /// Prepares to read a file of this form.
    pub(crate) fn set_form(&mut self, form: Form, encoding: Encoding, framing: Framing) {
        match form {
            Form::Plain { mark } if self.offset == 0 => self.offset = mark as u64,
            Form::Plain { .. } => {}
            Form::Coded { .. } => self.coded = Some(Box::new(Coded::new(encoding, framing))),
        }
        self.is_coded = matches!(form, Form::Coded { .. });
        self.form = Some(form);
    }

    pub(crate) fn set_layout(&mut self, layout: Arc<Layout>) {
        (self.header, self.layout) = (layout.header.clone(), Some(layout));
    }

    /// Moves the offset behind the zeros that have been skipped.
    pub(crate) fn pass_zeros(&mut self) {
        self.offset += std::mem::take(&mut self.zeros);
    }

    /// Drops what was learned of the file's text, because another file takes its place.
    pub(crate) fn forget_text(&mut self) {
        (self.form, self.header, self.layout, self.coded) = (None, None, None, None);
        (self.passing, self.zeros, self.counted) = (None, 0, (0, 0));
    }

    /// The number of the line at this offset, counted from 1. `None` if too much of the file would
    /// have to be read for it, or if the file is unavailable.
    pub(crate) fn line_number(
        &mut self,
        at: u64,
        lines: &mut Lines,
        files: &mut dyn Files,
    ) -> Option<u64> {
        let coded = self.coded.as_deref();
        if let Some(before) = coded.and_then(Coded::lines_before) {
            return Some(before + lines.breaks_before() + 1);
        }
        let at = at + coded.map_or(0, Coded::mark);
        let (mut offset, mut breaks) = if self.counted.0 > at { (0, 0) } else { self.counted };
        if at - offset > COUNTED_BYTES_MAX {
            return None;
        }
        let most = |offset| usize::try_from(at - offset).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        let mut buffer = vec![0; most(offset)];
        while offset < at {
            let wanted = most(offset);
            let read = files.read_at(&self.at, offset, &mut buffer[..wanted]).ok()?;
            if read == 0 {
                return None;
            }
            breaks += memchr::memchr_iter(b'\n', &buffer[..read]).count() as u64;
            offset += read as u64;
        }
        self.counted = (offset, breaks);
        Some(breaks + 1)
    }
}
