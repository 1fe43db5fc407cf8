//! The place of a partition in its current file, and what is needed to get text from there.

use std::sync::Arc;

use gear_core::api::FileInfo;

use super::partition::ReadError;
use crate::files::follow::identity;
use crate::files::text::decoded::{Coded, refused};
use crate::files::text::header::Header;
use crate::files::text::kind::{Encoding, Form};
use crate::files::text::layout::Layout;
use crate::files::text::records::Framing;
use crate::hdfs::is_hdfs;

/// A line that is too long and is being skipped.
pub(crate) struct Passing {
    /// Where to go on in the file.
    pub(crate) at: u64,
    /// The beginning of the line, for the report.
    pub(crate) kept: Vec<u8>,
    /// The last bytes before `at`.
    pub(crate) tail: Vec<u8>,
}

/// What a split and a tail share: a file, and how far it has been read.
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
    is_seen: bool,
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
    pub(crate) counted: (u64, u64),
}

impl Cursor {
    /// The place in a file that has not been seen.
    pub(crate) fn new(name: &str, path: &str, offset: u64) -> Self {
        Self {
            name: name.to_owned(),
            path: path.to_owned(),
            at: path.to_owned(),
            identity: None,
            is_seen: false,
            offset,
            done: false,
            form: None,
            header: None,
            layout: None,
            coded: None,
            is_coded: false,
            passing: None,
            zeros: 0,
            counted: (0, 0),
        }
    }

    /// The form of the file, by its first bytes.
    pub(crate) fn form_of(
        &self,
        head: &[u8],
        encoding: Encoding,
        framing: Framing,
    ) -> Result<Form, ReadError> {
        let refused = |kind| ReadError::Final(format!("{}: {}", self.at, refused(kind)));
        Ok(match Form::of(head, encoding).map_err(refused)? {
            Form::Plain { .. } if framing != Framing::Lines => Form::Coded { compression: None },
            form => form,
        })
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

    /// Rejects a file that is not the one of the saved position. Without a saved identity, the
    /// first file seen is the right one. `end` is that of a partition which is not followed.
    pub(crate) fn check(&mut self, info: &FileInfo, end: Option<u64>) -> Result<(), ReadError> {
        let (path, len, is_known) = (&self.path, info.len, self.identity.is_some());
        // A local path can be another file on another node, which may be the right one.
        let changed = |reason, is_seen| {
            if is_seen || is_hdfs(path) {
                ReadError::Final(reason)
            } else {
                ReadError::Failed(reason)
            }
        };
        if self.identity.is_some_and(|saved| !identity::is_of(saved, info)) {
            let reason = format!(
                "{path} was replaced by another file, and the job has read the old one only up to \
                 byte {}; put the old file back under this name, or start over with --fresh",
                self.offset
            );
            return Err(changed(reason, self.is_seen));
        }
        // A file that is not followed must not change at all, so on HDFS its version counts too.
        let has_version = end.is_some() && is_hdfs(&info.path);
        self.identity =
            Some(if has_version { info.identity ^ info.version } else { info.identity });
        // An offset in decoded text says nothing about the length of the file.
        let offset = if self.is_coded { 0 } else { self.offset };
        let known = end.unwrap_or(0).max(offset);
        if len < known {
            let reason = format!(
                "{path} shrank to {len} bytes: it had at least {known} before; restore its \
                 content, or start over with --fresh"
            );
            return Err(changed(reason, is_known));
        }
        self.is_seen = true;
        Ok(())
    }
}
