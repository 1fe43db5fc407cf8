//! Fills the buffer of a reader with whole lines from its current partition.

use gear_core::api::source::{Advance, SourceContext};
use gear_core::effect::IoErrorKind;

use super::partition::{Part, ReadError, read_error};
use super::reader::FilesReader;
use crate::faults::Faults;
use crate::files::follow::discovery::is_missing;
use crate::files::text::decoded::{CodedError, Piece};
use crate::files::text::lines::{Line, is_end_mark, room, zeros};
use crate::files::text::records::Framing;
use crate::files::{CHUNK_BYTES, PASSED_PER_TURN};

/// The fewest bytes that are asked for.
pub(crate) const READ_BYTES_MIN: usize = 4 * 1_024;

/// Result of an attempt to fill the buffer from a partition.
pub(crate) enum Fill {
    /// The buffer has lines.
    Lines,
    /// The partition has no more lines at the moment.
    Nothing,
    /// The partition continues in another file, or at another place.
    Again,
    /// There is more to do before the next line, and other tasks should have a turn.
    Later,
    /// There was a line longer than the limit; it has been skipped.
    Passed(Advance),
}

impl<L: Line + ?Sized, F: Faults> FilesReader<L, F> {
    /// Reads from the partition's offset until the buffer has at least one whole line.
    pub(crate) fn fill(
        &mut self,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let number = self.part;
        match &mut self.parts[number] {
            Part::Tail(tail) if !tail.state.is_found() => return self.find_again(cx),
            Part::Split(split) if !split.is_once() => split.check(split.cursor.offset, cx.files)?,
            _ => {}
        }
        if self.parts[number].cursor().form.is_none()
            && let Some(fill) = self.look(cx)?
        {
            return Ok(fill);
        }
        if self.parts[number].is_once() {
            self.find_layout(cx)?;
        }
        if self.has_header && !self.read_header(cx)? {
            return self.at_end(&[], cx);
        }
        let part = &mut self.parts[number];
        if part.cursor().coded.is_some() {
            return self.fill_coded(buffer, cx);
        }
        if part.cursor().passing.is_some() {
            return if self.is_as_before(cx)? {
                self.pass_line(buffer, cx)
            } else {
                self.find_again(cx)
            };
        }
        if part.split().is_some_and(|split| !split.begun) && !self.begin(buffer, cx)? {
            return Ok(Fill::Nothing);
        }
        let part = &mut self.parts[number];
        if part.end().is_some_and(|end| part.cursor().offset >= end) {
            return Ok(Fill::Nothing);
        }
        let mut passed = 0;
        loop {
            let from = buffer.len();
            let part = &self.parts[number];
            let ended =
                append(part, part.cursor().offset + part.cursor().zeros + from as u64, buffer, cx)?;
            if !buffer.is_empty() && !self.is_as_before(cx)? {
                buffer.clear();
                return self.find_again(cx);
            }
            let part = &mut self.parts[number];
            if L::IS_TEXT && from == 0 && buffer.first() == Some(&0) {
                let zeros = zeros(buffer);
                self.read += zeros as u64;
                passed += zeros as u64;
                if part.tail().is_some() {
                    part.pass(&buffer[..zeros]);
                } else {
                    // The line belongs to the partition in which the zeros begin, so the
                    // partition's offset follows them only with the line.
                    part.cursor_mut().zeros += zeros as u64;
                }
                buffer.drain(..zeros);
                if buffer.is_empty() && passed >= PASSED_PER_TURN {
                    return Ok(Fill::Later);
                }
                if buffer.is_empty() {
                    continue;
                }
            }
            if let Some(newline) = memchr::memrchr(b'\n', &buffer[from..]) {
                buffer.truncate(from + newline + 1);
                part.cursor_mut().pass_zeros();
                return Ok(Fill::Lines);
            }
            if ended {
                part.cursor_mut().pass_zeros();
                let filled = self.at_end(buffer, cx)?;
                return Ok(if self.has_only_mark(buffer) { Fill::Nothing } else { filled });
            }
            if buffer.len() > self.line_bytes_max {
                part.cursor_mut().pass_zeros();
                return self.pass_line(buffer, cx);
            }
        }
    }

    /// Reads lines that have to be decoded.
    fn fill_coded(
        &mut self,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let part = &mut self.parts[self.part];
        let (is_followed, path, from) =
            (part.may_grow(), part.cursor().at.clone(), part.cursor().offset);
        let is_draining = part.tail().is_some_and(|tail| tail.state.next().is_some());
        let Some(coded) = &mut part.cursor_mut().coded else { return Ok(Fill::Nothing) };
        coded.piece_bytes = self.piece_bytes;
        let before = coded.bytes_read();
        let max = self.line_bytes_max;
        let mut piece = coded.fill(&path, from, is_followed, max, buffer, cx.files);
        if is_draining && matches!(piece, Ok(Piece::Nothing)) {
            // The old file gets no more data, so its unfinished last line is a line.
            coded.set_complete(true);
            piece = coded.fill(&path, from, is_followed, max, buffer, cx.files);
        }
        self.read += coded.bytes_read() - before;
        let (offset, read, is_in_list) = (coded.offset(), coded.bytes_read(), coded.is_in_list());
        let piece = match piece {
            // The file was renamed, and was closed before that because others were read.
            Err(CodedError::Io(error)) if part.tail().is_some() && is_missing(&error) => {
                return self.at_end(&[], cx);
            }
            piece => piece.map_err(|error| error.of(&path))?,
        };
        if let (Part::Split(split), Piece::Lines | Piece::TooLong(..)) = (&mut *part, &piece) {
            split.begun = true;
        }
        match piece {
            Piece::Lines => {
                // There may be text between the records that no record needs.
                part.cursor_mut().offset = offset - buffer.len() as u64;
                Ok(if self.has_only_mark(buffer) { Fill::Again } else { Fill::Lines })
            }
            Piece::TooLong(at, kept) => {
                part.cursor_mut().offset = offset;
                let reason = self.too_long(&kept);
                Ok(Fill::Passed(self.malformed_at(at, kept, reason)))
            }
            Piece::Later => Ok(Fill::Later),
            Piece::Nothing if part.tail().is_some() => self.at_end(buffer, cx),
            Piece::Nothing => {
                // Partitions after the first one are read by it too.
                if let Some(split) = part.split().filter(|split| !split.is_once()) {
                    split.check_readable(read)?;
                }
                if is_in_list {
                    self.tell_of_open_list();
                }
                Ok(Fill::Nothing)
            }
        }
    }

    /// True if nothing is left of a text but the mark at its end, which is not a line.
    fn has_only_mark(&self, buffer: &[u8]) -> bool {
        let is_whole = self.parts[self.part].split().is_some() && self.framing() == Framing::Lines;
        L::IS_TEXT && is_whole && is_end_mark(buffer)
    }

    /// Looks for the file of a tail, because it was missing or has changed.
    fn find_again(&mut self, cx: &mut SourceContext<'_>) -> Result<Fill, ReadError> {
        self.following().map_or(Ok(Fill::Nothing), |mut log| log.find_again(cx))
    }

    /// False if the open file of a tail is not as it was read.
    fn is_as_before(&mut self, cx: &mut SourceContext<'_>) -> Result<bool, ReadError> {
        self.following().map_or(Ok(true), |mut log| log.is_as_before(cx))
    }

    /// Handles the end of the file; the buffer is empty or has an unfinished line.
    pub(crate) fn at_end(
        &mut self,
        buffer: &[u8],
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let Part::Split(split) = &mut self.parts[self.part] else {
            return self.following().map_or(Ok(Fill::Nothing), |mut log| log.at_end(buffer, cx));
        };
        split.check(split.cursor.offset, cx.files)?;
        split.check_readable(split.cursor.offset + buffer.len() as u64)?;
        Ok(if buffer.is_empty() { Fill::Nothing } else { Fill::Lines })
    }
}

/// Appends the bytes at `offset` to the buffer; true if there were none.
pub(crate) fn append(
    part: &Part,
    offset: u64,
    buffer: &mut Vec<u8>,
    cx: &mut SourceContext<'_>,
) -> Result<bool, ReadError> {
    if part.tail().and_then(|tail| tail.state.next()).is_some_and(|next| next.is_due) {
        return Ok(true);
    }
    let from = buffer.len();
    // To clear a whole buffer for each of very many small files would take longer than to read
    // them. There is often nothing after the last end of a followed file.
    let is_end = part.tail().is_some_and(|tail| offset == tail.end_len);
    let rest = part.end().and_then(|end| end.checked_sub(offset)).unwrap_or(u64::MAX);
    let rest = usize::try_from(if is_end { 0 } else { rest }).unwrap_or(CHUNK_BYTES);
    let wanted = rest.clamp(READ_BYTES_MIN, CHUNK_BYTES);
    let result = part.read_at(offset, room(buffer, wanted), cx.files);
    let read = match result {
        Ok(read) => read.min(CHUNK_BYTES),
        Err(error) if error.kind == IoErrorKind::NotFound && part.tail().is_some() => 0,
        Err(error) => return Err(read_error(error, offset)),
    };
    buffer.truncate(from + read);
    Ok(read == 0)
}
