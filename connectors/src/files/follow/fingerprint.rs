//! How a followed file is recognised by what was read of it: its first bytes, and the last ones.
//!
//! The last bytes alone are not enough. If lines have one width and end alike, each file of a log
//! has the same bytes before each line.

use gear_core::api::Files;
use gear_core::effect::{IoError, IoErrorKind};

use super::rotation::LogFile;
use super::tail::Tail;
use super::{bytes_at, is_at, look};
use crate::files::text::decoded::{Coded, CodedError, Piece};
use crate::files::text::kind::{Encoding, marked};
use crate::files::text::records::Framing;

/// A fingerprint stands for at most this many bytes.
pub(crate) const FINGERPRINT_BYTES: u16 = 1_024;

/// The checksum of the first bytes that were read of a file's text. Without any bytes, it fits each
/// file: an earlier version of Gear may have read the beginning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    /// The length of the byte-order mark in front of the text.
    pub(crate) mark: u8,
    pub(crate) len: u16,
    pub(crate) checksum: u32,
}

impl Fingerprint {
    /// The fingerprint after `read`, which is at this offset of the file.
    pub(crate) fn with(self, offset: u64, read: &[u8]) -> Self {
        if offset != self.end() {
            return self;
        }
        let read = &read[..read.len().min(usize::from(FINGERPRINT_BYTES - self.len))];
        let checksum = crc32c::crc32c_append(self.checksum, read);
        Self { len: self.len + read.len() as u16, checksum, ..self }
    }

    /// The fingerprint of a file that has been read up to an offset.
    pub(crate) fn read(path: &str, offset: u64, files: &mut dyn Files) -> Result<Self, IoError> {
        let first = bytes_at(path, 0, offset.min(FINGERPRINT_BYTES.into()) as usize, files)?;
        let mark = marked(&first).map_or(0, |(_, mark)| mark);
        Ok(Self { mark: mark as u8, ..Self::default() }.with(mark as u64, &first[mark..]))
    }

    /// The offset in the file behind its bytes.
    pub(crate) fn end(self) -> u64 {
        u64::from(self.mark) + u64::from(self.len)
    }

    fn fits(self, text: &[u8]) -> bool {
        text.get(..self.len.into()).is_some_and(|first| crc32c::crc32c(first) == self.checksum)
    }

    /// True if a file that is not compressed begins with its bytes.
    fn is_of(self, path: &str, files: &mut dyn Files) -> Result<bool, IoError> {
        Ok(self.fits(&bytes_at(path, self.mark.into(), self.len.into(), files)?))
    }

    /// The same for a compressed file.
    fn is_of_compressed(self, path: &str, files: &mut dyn Files) -> Result<bool, IoError> {
        let mut coded = Coded::new(Encoding::Utf8, Framing::Lines);
        let (mut text, mut lines) = (Vec::new(), Vec::new());
        while text.len() < self.len.into() {
            match expand(&mut coded, path, text.len() as u64, &mut lines, files)? {
                Piece::Lines => text.append(&mut lines),
                // The first line is too long for one turn, so the last bytes alone decide.
                Piece::Later => return Ok(true),
                _ => return Ok(false),
            }
        }
        Ok(self.fits(&text))
    }
}

/// Puts the lines of a compressed file from an offset on into `lines`. A file that cannot be
/// decoded has none, but the reader waits for one that is unavailable.
fn expand(
    coded: &mut Coded,
    path: &str,
    offset: u64,
    lines: &mut Vec<u8>,
    files: &mut dyn Files,
) -> Result<Piece, IoError> {
    match coded.fill(path, offset, false, usize::MAX, lines, files) {
        Err(CodedError::Io(error)) if error.kind == IoErrorKind::Unavailable => Err(error),
        piece => Ok(piece.unwrap_or(Piece::Nothing)),
    }
}

/// The search for the compressed file that has what a partition has read up to an offset.
#[derive(Default)]
pub(crate) struct Search {
    offset: u64,
    /// The files that do not have it, with their lengths: a program may still be writing them.
    others: Vec<(u64, u64)>,
    /// The file that is being decoded, and its text before the offset.
    now: Option<(u64, Coded, Vec<u8>)>,
}

impl Tail {
    /// True if the open file still has what was read before the offset.
    pub(super) fn is_as_read(&self, files: &mut dyn Files) -> Result<bool, IoError> {
        let len = self.last_bytes.len();
        Ok(bytes_at(&self.cursor.at, self.cursor.offset - len as u64, len, files)?
            == self.last_bytes)
    }

    /// False if the open file has another beginning than the one that was read, so that the reader
    /// has to look for its file. The log may have been truncated, or its program may have changed a
    /// header. Or it is another file: open files are known by their paths, which rotations pass on.
    pub(super) fn begins_as_read(&mut self, files: &mut dyn Files) -> Result<bool, IoError> {
        // A file that was removed can be read only as long as it stays open.
        self.is_changed = !self.cursor.is_coded
            && !self.fingerprint.is_of(&self.cursor.at, files)?
            && look(&self.cursor.at, files)?.is_some();
        Ok(!self.is_changed)
    }

    /// Takes the present beginning of a file that has turned out to be the partition's after all.
    pub(super) fn renew_fingerprint(&mut self, files: &mut dyn Files) -> Result<(), IoError> {
        if self.is_changed {
            self.fingerprint = Fingerprint::read(&self.cursor.at, self.cursor.offset, files)?;
        }
        self.is_changed = false;
        Ok(())
    }

    /// The offset in the text of a compressed copy, which has no byte-order mark.
    pub(super) fn offset_in_text(&self) -> u64 {
        self.cursor.offset.saturating_sub(if self.cursor.is_coded {
            0
        } else {
            self.fingerprint.mark.into()
        })
    }

    /// True if a file has what was read before the offset, which is known. To expand a large file
    /// takes several calls; until then the error says that the file is unavailable.
    pub(super) fn is_in(&mut self, log: &LogFile, files: &mut dyn Files) -> Result<bool, IoError> {
        let (path, len) = (&log.file.path, self.last_bytes.len());
        if !is_at(&log.file, files)? {
            return Ok(false);
        }
        if !log.is_compressed {
            let has_tail =
                bytes_at(path, self.cursor.offset - len as u64, len, files)? == self.last_bytes;
            return Ok(has_tail && self.fingerprint.is_of(path, files)?);
        }
        let (from, offset) = (self.offset_in_text().saturating_sub(len as u64), self.cursor.offset);
        let identity = log.file.identity;
        self.search.take_if(|search| search.offset != offset);
        let search = self.search.get_or_insert_default();
        search.offset = offset;
        // The file that is being expanded keeps its progress while those before it are asked again.
        if search.others.contains(&(identity, log.file.len)) {
            return Ok(false);
        }
        let now = search.now.take().filter(|(found, ..)| *found == identity);
        let mut is_it = now.is_some() || self.fingerprint.is_of_compressed(path, files)?;
        let new = || (identity, Coded::new(Encoding::Utf8, Framing::Lines), Vec::new());
        let (_, mut coded, mut text) = now.unwrap_or_else(new);
        let mut lines = Vec::new();
        while is_it && text.len() < len {
            match expand(&mut coded, path, from + text.len() as u64, &mut lines, files)? {
                Piece::Lines => text.append(&mut lines),
                Piece::Later => {
                    search.now = Some((identity, coded, text));
                    let reason = "the file is still being expanded".to_owned();
                    let (path, kind) = (path.clone(), IoErrorKind::Unavailable);
                    return Err(IoError { path, reason, kind });
                }
                _ => is_it = false,
            }
        }
        is_it = is_it && text.starts_with(&self.last_bytes);
        if !is_it {
            search.others.push((identity, log.file.len));
        }
        Ok(is_it)
    }

    /// True if the partition waits only because a large file is being expanded.
    pub(crate) fn is_searching(&self) -> bool {
        self.search.as_ref().is_some_and(|search| search.now.is_some())
    }
}
