//! Compares a file with the [`Trail`] of a restored position.

use gear_core::api::Files;
use gear_core::effect::{IoError, IoErrorKind};

use super::trail::{Kept, Trail};
use crate::files::text::access::bytes_at;
use crate::files::text::decoded::Coded;
use crate::files::text::error::CodedError;
use crate::files::text::kind::Encoding;
use crate::files::text::records::Framing;
use crate::fs::io_error;

/// Which lines of a trail one file has. A file in another encoding, or a compressed one, is decoded
/// from its beginning, which can take several time slices.
pub(super) struct TrailComparison {
    pub(super) identity: u64,
    text: Coded,
    /// The answers so far, for [`Trail::all_marks`].
    found: Vec<bool>,
    pub(super) is_decoding: bool,
}

impl TrailComparison {
    pub(super) fn new(identity: u64, encoding: Encoding) -> Self {
        let text = Coded::new(encoding, Framing::Lines);
        Self { identity, text, found: Vec::new(), is_decoding: false }
    }

    /// How much the file has of the trail. Until that is known, the file counts as unavailable.
    pub(super) fn run(
        &mut self,
        trail: &Trail,
        path: &str,
        files: &mut dyn Files,
    ) -> Result<Kept, IoError> {
        for mark in trail.all_marks().into_iter().skip(self.found.len()) {
            let (at, len) = (mark.start(), mark.len.into());
            let line = match trail.shift() {
                Some(shift) => bytes_at(path, at.saturating_add(shift.into()), len, files)?,
                None => self.decode(path, at, len, files)?,
            };
            self.found.push(mark.fits(&line));
        }
        Ok(trail.kept(&self.found))
    }

    /// After [`Self::run`]: true if the file has the last line.
    pub(super) fn has_last_line(&self) -> bool {
        self.found.last() != Some(&false)
    }

    /// After [`Self::run`]: the offset of the end of the file, as the trail counts.
    pub(super) fn end(
        &mut self,
        trail: &Trail,
        path: &str,
        files: &mut dyn Files,
    ) -> Result<u64, IoError> {
        match trail.shift() {
            Some(shift) => Ok(files.stat(path)?.len.saturating_sub(shift.into())),
            None => self.decode(path, u64::MAX, 1, files).map(|_| self.text.offset()),
        }
    }

    fn decode(
        &mut self,
        path: &str,
        at: u64,
        len: usize,
        files: &mut dyn Files,
    ) -> Result<Vec<u8>, IoError> {
        let bytes = expand(&mut self.text, path, at, len, files);
        self.is_decoding = matches!(bytes, Ok(None));
        bytes?.ok_or_else(|| still_expanding(path))
    }
}

/// As [`Coded::bytes_at`]. A file that cannot be decoded has no bytes, but the reader waits for one
/// that is unavailable.
pub(super) fn expand(
    coded: &mut Coded,
    path: &str,
    offset: u64,
    len: usize,
    files: &mut dyn Files,
) -> Result<Option<Vec<u8>>, IoError> {
    match coded.bytes_at(path, offset, len, files) {
        Ok(bytes) => Ok(bytes),
        Err(CodedError::Io(error)) if error.kind == IoErrorKind::Unavailable => Err(error),
        Err(_) => Ok(Some(Vec::new())),
    }
}

/// Makes the reader come back in its next time slice.
pub(super) fn still_expanding(path: &str) -> IoError {
    io_error(path, "the file is still being expanded", IoErrorKind::Unavailable)
}
