//! How a followed file is recognised by what was read of it: its first bytes, and the last ones.
//!
//! The last bytes alone are not enough. If lines have one width and end alike, each file of a log
//! has the same bytes before each line.

use std::borrow::Cow;

use gear_core::api::{FileInfo, Files};
use gear_core::effect::IoError;

use super::comparison::{TrailComparison, expand, still_expanding};
use super::listing::LogFile;
use super::trail::{Kept, Trail};
use crate::files::text::access::{bytes_at, is_at, look};
use crate::files::text::cursor::Cursor;
use crate::files::text::decoded::Coded;
use crate::files::text::kind::{Encoding, Form, marked};
use crate::files::text::records::Framing;
use crate::fs::capabilities;

/// How many bytes before the offset are compared.
pub(crate) const TAIL_BYTES: usize = 64;
/// How many bytes at the beginning of a log are compared with those of its copy.
const BEGINNING_BYTES: usize = 64;
/// How many of the bytes that were read last are compared with those of a longer file that replaces
/// a log. A program may also write all its values again, and only some of them are others.
const REPLACED_BYTES: u64 = 1_024 * 1_024;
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
        let first = expand(&mut coded, path, 0, self.len.into(), files)?;
        // If the text does not begin within one time slice, the last bytes alone decide.
        Ok(first.is_none_or(|first| self.fits(&first)))
    }
}

/// The search for the compressed file that has what a partition has read up to an offset.
#[derive(Default)]
struct Search {
    offset: u64,
    /// The files that do not have it, with their lengths: a program may still be writing them.
    others: Vec<(u64, u64)>,
    /// The file that is being decoded.
    now: Option<(u64, Coded)>,
}

/// What was read of the current file of a log. Its methods get the cursor in that file.
#[derive(Default)]
pub(crate) struct ReadBytes {
    /// The last bytes before the offset. They show whether the file was truncated and has grown
    /// again.
    last_bytes: Vec<u8>,
    /// The beginning of the file, which tells it from others with the same last bytes.
    fingerprint: Fingerprint,
    /// True if the open file did not fit the fingerprint.
    is_changed: bool,
    search: Option<Box<Search>>,
    pub(crate) trail: Trail,
    /// True from a restored position until its file is found, which may have lost its end.
    pub(crate) is_restored: bool,
    /// Until then, the files that are compared with the trail.
    comparisons: Vec<TrailComparison>,
}

impl ReadBytes {
    pub(crate) fn new(fingerprint: Fingerprint, last_bytes: Vec<u8>) -> Self {
        Self { last_bytes, fingerprint, ..Self::default() }
    }

    pub(crate) fn last_bytes(&self) -> &[u8] {
        &self.last_bytes
    }

    /// True if enough was read to tell a copy from a file that happens to begin alike.
    pub(crate) const fn is_telling(&self) -> bool {
        self.last_bytes.len() == TAIL_BYTES
    }

    /// Notes the length of the byte-order mark of a file that has not been read.
    pub(crate) const fn set_mark(&mut self, mark: usize) {
        if self.fingerprint.len == 0 {
            self.fingerprint.mark = mark as u8;
        }
    }

    /// Ends the search for a file with these bytes. It has found the open file, or `is_other`.
    pub(crate) fn end_search(&mut self, is_other: bool) {
        self.search = None;
        self.is_changed &= !is_other;
    }

    /// Adds a line that was skipped, of which only the first and the last bytes are known.
    pub(crate) fn note_skipped(&mut self, cursor: &Cursor, first: &[u8], last: &[u8]) {
        self.fingerprint = self.fingerprint_with(cursor, first);
        self.last_bytes = self.last_bytes_with(cursor, last);
    }

    /// Adds what was read to the bytes before the offset.
    pub(crate) fn note_read(&mut self, cursor: &Cursor, read: &[u8]) {
        self.last_bytes = self.last_bytes_with(cursor, read);
        self.fingerprint = self.fingerprint_with(cursor, read);
        extend(&mut self.trail, cursor, read);
    }

    /// The trail after more was read.
    pub(crate) fn trail_with(&self, cursor: &Cursor, read: &[u8]) -> Cow<'_, Trail> {
        let mut trail = Cow::Borrowed(&self.trail);
        if !read.is_empty() {
            extend(trail.to_mut(), cursor, read);
        }
        trail
    }

    /// The fingerprint after more was read. Decoded text adds nothing to it.
    pub(crate) fn fingerprint_with(&self, cursor: &Cursor, read: &[u8]) -> Fingerprint {
        let Cursor { is_coded, offset, .. } = *cursor;
        if is_coded { self.fingerprint } else { self.fingerprint.with(offset, read) }
    }

    /// The bytes before the offset after more was read. For decoded text they are not known.
    pub(crate) fn last_bytes_with(&self, cursor: &Cursor, read: &[u8]) -> Vec<u8> {
        if cursor.coded.is_some() {
            return Vec::new();
        }
        let read = &read[read.len().saturating_sub(TAIL_BYTES)..];
        let kept = (TAIL_BYTES - read.len()).min(self.last_bytes.len());
        [&self.last_bytes[self.last_bytes.len() - kept..], read].concat()
    }

    /// True if the open file still has what was read before the offset.
    pub(crate) fn is_as_read(
        &self,
        cursor: &Cursor,
        files: &mut dyn Files,
    ) -> Result<bool, IoError> {
        if cursor.is_coded {
            return self.trail.ends_in(&cursor.at, files);
        }
        let len = self.last_bytes.len();
        Ok(bytes_at(&cursor.at, cursor.offset - len as u64, len, files)? == self.last_bytes)
    }

    /// As [`Self::is_as_read`], but it decodes the file of a restored position if necessary.
    pub(crate) fn has_last_line(
        &mut self,
        cursor: &Cursor,
        encoding: Encoding,
        files: &mut dyn Files,
    ) -> Result<bool, IoError> {
        let needs_decoding = self.is_restored && cursor.is_coded && self.trail.shift().is_none();
        let Some(identity) = cursor.identity.filter(|_| needs_decoding) else {
            return self.is_as_read(cursor, files);
        };
        let comparison = comparison_of(&mut self.comparisons, identity, encoding);
        comparison.run(&self.trail, &cursor.at, files).map(|_| comparison.has_last_line())
    }

    /// How much a file has of what was read.
    pub(crate) fn kept_in(
        &mut self,
        cursor: &Cursor,
        log: &LogFile,
        encoding: Encoding,
        files: &mut dyn Files,
    ) -> Result<Kept, IoError> {
        let (path, mut trail) = (&log.file.path, Cow::Borrowed(&self.trail));
        if log.is_compressed {
            trail.to_mut().move_to_compressed(cursor.offset - self.offset_in_text(cursor));
        }
        let comparison = comparison_of(&mut self.comparisons, log.file.identity, encoding);
        let kept = comparison.run(&trail, path, files)?;
        let is_same = match kept {
            Kept::UpTo(offset) if offset < self.fingerprint.end() => true,
            _ if log.is_compressed => self.fingerprint.is_of_compressed(path, files)?,
            _ => self.fingerprint.is_of(path, files)?,
        };
        Ok(if is_same { kept } else { Kept::Nothing })
    }

    /// The offset of the end of the current file.
    pub(crate) fn end_of(
        &mut self,
        file: &FileInfo,
        encoding: Encoding,
        files: &mut dyn Files,
    ) -> Result<u64, IoError> {
        let comparison = comparison_of(&mut self.comparisons, file.identity, encoding);
        comparison.end(&self.trail, &file.path, files)
    }

    /// The file of a restored position has been found and compared.
    pub(crate) fn end_restore(&mut self, is_compressed: bool) {
        (self.is_restored, self.comparisons) = (false, Vec::new());
        if is_compressed {
            self.trail = Trail::default();
        }
    }

    /// Takes what the file has before the offset of the cursor, which was moved.
    pub(crate) fn renew(&mut self, cursor: &Cursor, files: &mut dyn Files) -> Result<(), IoError> {
        if cursor.is_coded {
            // Both may be left of the file of which this is a compressed copy.
            (self.last_bytes, self.fingerprint) = Default::default();
        } else {
            let fingerprint = Fingerprint::read(&cursor.at, cursor.offset, files)?;
            let len = cursor.offset.saturating_sub(fingerprint.mark.into()).min(TAIL_BYTES as u64);
            self.last_bytes = bytes_at(&cursor.at, cursor.offset - len, len as usize, files)?;
            self.fingerprint = fingerprint;
        }
        self.trail.cut(cursor.offset);
        Ok(())
    }

    /// False if the open file has another beginning than the one that was read, so that the reader
    /// has to look for its file. The log may have been truncated, or its program may have changed a
    /// header. Or it is another file: open files are known by their paths, which rotations pass on.
    pub(crate) fn begins_as_read(
        &mut self,
        cursor: &Cursor,
        files: &mut dyn Files,
    ) -> Result<bool, IoError> {
        // A file that was removed can be read only as long as it stays open.
        self.is_changed = !cursor.is_coded
            && !self.fingerprint.is_of(&cursor.at, files)?
            && look(&cursor.at, files)?.is_some();
        Ok(!self.is_changed)
    }

    /// Takes the present beginning of a file that has turned out to be the partition's after all.
    pub(crate) fn renew_fingerprint(
        &mut self,
        cursor: &Cursor,
        files: &mut dyn Files,
    ) -> Result<(), IoError> {
        if self.is_changed {
            self.fingerprint = Fingerprint::read(&cursor.at, cursor.offset, files)?;
        }
        self.is_changed = false;
        Ok(())
    }

    /// The offset in the text of a compressed copy, which has no byte-order mark.
    pub(crate) fn offset_in_text(&self, cursor: &Cursor) -> u64 {
        cursor.offset.saturating_sub(if cursor.is_coded { 0 } else { self.fingerprint.mark.into() })
    }

    /// True if a file has what was read before the offset, which is known. To expand a large file
    /// takes several calls; until then the error says that the file is unavailable.
    pub(crate) fn is_in(
        &mut self,
        cursor: &Cursor,
        log: &LogFile,
        files: &mut dyn Files,
    ) -> Result<bool, IoError> {
        let (path, len) = (&log.file.path, self.last_bytes.len());
        if !is_at(&log.file, files)? {
            return Ok(false);
        }
        if !log.is_compressed {
            let has_tail =
                bytes_at(path, cursor.offset - len as u64, len, files)? == self.last_bytes;
            return Ok(has_tail && self.fingerprint.is_of(path, files)?);
        }
        let (from, offset) =
            (self.offset_in_text(cursor).saturating_sub(len as u64), cursor.offset);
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
        if is_it {
            let new = || Coded::new(Encoding::Utf8, Framing::Lines);
            let mut coded = now.map_or_else(new, |(_, coded)| coded);
            let Some(text) = expand(&mut coded, path, from, len, files)? else {
                search.now = Some((identity, coded));
                return Err(still_expanding(path));
            };
            is_it = text == self.last_bytes;
        }
        if !is_it {
            search.others.push((identity, log.file.len));
        }
        Ok(is_it)
    }

    /// True if the partition waits only because a large file is being expanded.
    pub(crate) fn is_searching(&self) -> bool {
        self.search.as_ref().is_some_and(|search| search.now.is_some())
            || self.comparisons.iter().any(|it| it.is_decoding)
    }

    /// True if the file that now has the name of the current one is a copy of it. From then on the
    /// old file cannot be read.
    pub(crate) fn is_copied_to(
        &mut self,
        cursor: &Cursor,
        log: &LogFile,
        files: &mut dyn Files,
    ) -> Result<bool, IoError> {
        let old = pieces(&cursor.at, cursor.offset, files)?;
        let is_copy = self.is_in(cursor, log, files)?;
        // If there are many files, the old one may have been closed before.
        let is_closed = old.iter().all(Vec::is_empty);
        Ok(is_copy && (is_closed || pieces(&log.file.path, cursor.offset, files)? == old))
    }
}

/// The comparison with a file, which goes on where it was interrupted.
fn comparison_of(
    all: &mut Vec<TrailComparison>,
    identity: u64,
    encoding: Encoding,
) -> &mut TrailComparison {
    let place = all.iter().position(|it| it.identity == identity).unwrap_or_else(|| {
        all.push(TrailComparison::new(identity, encoding));
        all.len() - 1
    });
    &mut all[place]
}

/// Adds what was read at a cursor to a trail, if its file can lose lines.
fn extend(trail: &mut Trail, cursor: &Cursor, read: &[u8]) {
    let decoder = cursor.coded.as_ref().map(|coded| &coded.decoder);
    let is_compressed = matches!(cursor.form, Some(Form::Coded { compression: Some(_) }));
    if !is_compressed && capabilities(&cursor.at).keeps_identity {
        trail.add(cursor.offset, decoder.map_or(Some(0), |it| it.shift()), read);
    }
}

/// The first bytes of a file, and the last ones before an offset.
fn pieces(path: &str, offset: u64, files: &mut dyn Files) -> Result<[Vec<u8>; 2], IoError> {
    let from = offset.saturating_sub(REPLACED_BYTES);
    let last = bytes_at(path, from, (offset - from) as usize, files)?;
    Ok([bytes_at(path, 0, BEGINNING_BYTES, files)?, last])
}

/// True if a log does not begin like its copy, because it was truncated afterwards.
pub(crate) fn is_younger(
    here: &FileInfo,
    copy: &LogFile,
    files: &mut dyn Files,
) -> Result<bool, IoError> {
    // A copy that has just been renamed is looked for again.
    if here.len < copy.file.len || !is_at(&copy.file, files)? {
        return Ok(true);
    }
    let len = BEGINNING_BYTES.min(copy.file.len as usize);
    let beginning = bytes_at(&copy.file.path, 0, len, files)?;
    Ok(bytes_at(&here.path, 0, len, files)? != beginning)
}
