//! Fills the buffer of a reader with whole lines from its current partition.
//!
//! The first bytes of a file decide how it is read. Bytes that are not a line of the partition,
//! lines that are too long, and files that cannot be followed are skipped.

use std::marker::PhantomData;

use gear_core::api::Files;
use gear_core::api::source::SourceContext;
use gear_core::effect::{IoError, IoErrorKind};

use super::part::Part;
use super::parts::Parts;
use crate::common::faults::Faults;
use crate::files::follow::fingerprint::TAIL_BYTES;
use crate::files::follow::following::Fill;
use crate::files::follow::names::uncompressed;
use crate::files::follow::tail::Tail;
use crate::files::text::access::bytes_at;
use crate::files::text::cursor::{Cursor, Passing};
use crate::files::text::decoded::{Coded, Piece, READ_BYTES_MIN, refused};
use crate::files::text::error::{CodedError, ReadError, is_missing, read_error};
use crate::files::text::kind::{
    ARCHIVE_MARK, ARCHIVE_MARK_AT, Form, HEAD_BYTES, unmarked, without_data,
};
use crate::files::text::lines::{Line, is_end_mark, read_into, zeros};
use crate::files::text::options::TextOptions;
use crate::files::text::preallocated::{has_only_zeros, read_written};
use crate::files::text::records::Framing;
use crate::files::text::warnings::Warnings;
use crate::files::{CHUNK_BYTES, MALFORMED_BYTES_KEPT, PASSED_PER_TURN};

/// The parts of a reader that filling its buffer can change.
pub(super) struct Filler<'a, L: ?Sized, F> {
    pub(super) parts: &'a mut Parts,
    pub(super) options: &'a mut TextOptions,
    pub(super) warnings: &'a mut Warnings,
    /// The count of bytes that were read and are not in the buffer.
    pub(super) read: &'a mut u64,
    /// About how much text the buffer gets.
    pub(super) piece_bytes: usize,
    pub(super) kind: PhantomData<fn() -> (*const L, F)>,
}

impl<L: Line + ?Sized, F: Faults> Filler<'_, L, F> {
    /// Reads from the partition's offset until the buffer has at least one whole line.
    pub(crate) fn fill(
        &mut self,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        match self.fill_from_file(buffer, cx) {
            Err(error @ ReadError::Content { is_final: false, .. }) => {
                buffer.clear();
                let tail = self.parts.current_mut().tail_mut();
                let waits = tail.is_some_and(|it| it.awaits_rest_of_archive(cx.now, cx.files));
                if waits { Ok(Fill::Nothing) } else { Err(error) }
            }
            filled => filled,
        }
    }

    fn fill_from_file(
        &mut self,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        if self.parts.current().tail().is_some_and(|it| it.is_as_unfinished(cx.now, cx.files)) {
            return Ok(Fill::Nothing);
        }
        match self.parts.current_mut() {
            Part::Tail(tail) if !tail.state.is_found() => return self.find_again(cx),
            Part::Split(split) if !split.is_once() => split.check(split.cursor.offset, cx.files)?,
            _ => {}
        }
        if self.parts.current().cursor().form.is_none()
            && let Some(fill) = self.look(cx)?
        {
            return Ok(fill);
        }
        if self.parts.current().is_once() {
            self.find_layout(cx)?;
        }
        if self.options.has_header && !self.read_header(cx)? {
            return self.at_end(&[], cx);
        }
        let part = self.parts.current_mut();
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
        let part = self.parts.current_mut();
        if part.end().is_some_and(|end| part.cursor().offset >= end) {
            return Ok(Fill::Nothing);
        }
        let mut passed = 0;
        loop {
            let from = buffer.len();
            let part = self.parts.current();
            let ended =
                append(part, part.cursor().offset + part.cursor().zeros + from as u64, buffer, cx)?;
            if !buffer.is_empty() && !self.is_as_before(cx)? {
                buffer.clear();
                return self.find_again(cx);
            }
            let part = self.parts.current_mut();
            if L::IS_TEXT && from == 0 && buffer.first() == Some(&0) {
                let zeros = zeros(buffer);
                *self.read += zeros as u64;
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
            if buffer.len() > self.options.line_bytes_max {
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
        let part = self.parts.current_mut();
        let (is_followed, path, from) =
            (part.input().may_grow(), part.cursor().at.clone(), part.cursor().offset);
        let is_draining = part.tail().is_some_and(|tail| tail.state.next().is_some());
        let Some(coded) = &mut part.cursor_mut().coded else { return Ok(Fill::Nothing) };
        coded.decoder.piece_bytes = self.piece_bytes;
        let before = coded.bytes_read();
        let max = self.options.line_bytes_max;
        let mut piece = coded.fill(&path, from, is_followed, max, buffer, cx.files);
        if is_draining && matches!(piece, Ok(Piece::Nothing)) {
            // The old file gets no more data, so its unfinished last line is a line.
            coded.set_complete(true);
            piece = coded.fill(&path, from, is_followed, max, buffer, cx.files);
        }
        *self.read += coded.bytes_read() - before;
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
                Ok(self.too_long(at, kept))
            }
            Piece::Later => Ok(Fill::Later),
            Piece::Nothing if part.tail().is_some_and(|it| !it.is_archive) => {
                self.at_end(buffer, cx)
            }
            Piece::Nothing => {
                // Partitions after the first one are read by it too.
                if let Some(split) = part.split().filter(|split| !split.is_once()) {
                    split.check_readable(read)?;
                }
                if is_in_list {
                    return Err(ReadError::Failed(format!(
                        "{} has a list of JSON values without its end `]`, so its last values may \
                         be missing: complete the file, and start over with --fresh",
                        part.cursor().path
                    )));
                }
                part.tail_mut().into_iter().for_each(|archive| archive.cursor.done = true);
                Ok(Fill::Nothing)
            }
        }
    }

    /// True if nothing is left of a text but the mark at its end, which is not a line.
    fn has_only_mark(&self, buffer: &[u8]) -> bool {
        let is_whole = self.parts.current().split().is_some() && self.framing() == Framing::Lines;
        L::IS_TEXT && is_whole && is_end_mark(buffer)
    }

    /// Looks for the file of a tail, because it was missing or has changed.
    fn find_again(&mut self, cx: &mut SourceContext<'_>) -> Result<Fill, ReadError> {
        self.parts
            .following::<F>(self.warnings, self.options)
            .map_or(Ok(Fill::Nothing), |mut log| log.find_again(cx))
    }

    /// False if the open file of a tail is not as it was read.
    fn is_as_before(&mut self, cx: &mut SourceContext<'_>) -> Result<bool, ReadError> {
        self.parts
            .following::<F>(self.warnings, self.options)
            .map_or(Ok(true), |mut log| log.is_as_before(cx))
    }

    /// Handles the end of the file; the buffer is empty or has an unfinished line.
    fn at_end(&mut self, buffer: &[u8], cx: &mut SourceContext<'_>) -> Result<Fill, ReadError> {
        let Part::Split(split) = self.parts.current_mut() else {
            return self
                .parts
                .following::<F>(self.warnings, self.options)
                .map_or(Ok(Fill::Nothing), |mut log| log.at_end(buffer, cx));
        };
        split.check(split.cursor.offset, cx.files)?;
        split.check_readable(split.cursor.offset + buffer.len() as u64)?;
        Ok(if buffer.is_empty() { Fill::Nothing } else { Fill::Lines })
    }

    /// Looks at the first bytes of the file. `None` if the partition has to be read.
    fn look(&mut self, cx: &mut SourceContext<'_>) -> Result<Option<Fill>, ReadError> {
        let part = self.parts.current_mut();
        if part.is_once() {
            // The first bytes of a pipe cannot be read again, so its decoder looks at them.
            part.cursor_mut().coded =
                Some(Box::new(Coded::new(self.options.encoding, self.options.framing)));
            part.cursor_mut().form = Some(Form::Coded { compression: None });
            return Ok(None);
        }
        let (mut head, Cursor { at: path, offset, .. }) = (Vec::new(), part.cursor());
        let failed = |error| read_error(error, *offset);
        while head.len() < HEAD_BYTES {
            let (at, wanted) = (head.len() as u64, HEAD_BYTES - head.len());
            let read = read_into(&mut head, wanted, |room| cx.files.read_at(path, at, room));
            if is_at_end(part, read).map_err(failed)? {
                break;
            }
        }
        let is_blank = !head.is_empty() && head.iter().all(|byte| *byte == 0);
        let may_grow = part.tail().is_some_and(Tail::waits_for_text);
        if is_blank && may_grow && has_only_zeros(path, 0, cx.files).map_err(failed)? {
            head.clear();
        }
        if head.is_empty() && part.tail().is_some() && (*offset == 0 || part.cursor().is_coded) {
            // The first line of a followed file is still to come, or another file has its name.
            return self.at_end(&[], cx).map(Some);
        }
        add_archive_mark(path, &mut head, cx.files).map_err(failed)?;
        let may_skip = self.parts.may_skip();
        let path = &self.parts.current().cursor().at;
        let form = Form::of(&head, self.options.encoding).and_then(|form| {
            let kind = unmarked(path, &head).or_else(|| without_data(&head).filter(|_| may_skip));
            kind.filter(|_| matches!(form, Form::Plain { .. })).map_or(Ok(form), Err)
        });
        let form = match form {
            Ok(form) => form,
            Err(kind) if may_skip => return self.skip_refused(kind, cx).map(Some),
            Err(kind) => return Err(ReadError::refused(format!("{path}: {}", refused(kind)))),
        };
        let is_compressed = matches!(form, Form::Coded { compression: Some(_) });
        if let Some(tail) = self.parts.current_mut().tail_mut().filter(|_| is_compressed) {
            tail.note_compression();
        }
        let is_skipped = is_compressed && self.parts.current().start() > 0;
        if !is_skipped && !self.find_layout(cx)? {
            return self.at_end(&[], cx).map(Some);
        }
        let framing = self.framing();
        let part = self.parts.current_mut();
        part.set_form(form, self.options.encoding, framing)?;
        let is_entered = match (part, form, framing) {
            (Part::Split(split), Form::Plain { mark }, Framing::Csv(_))
                if self.options.detect.is_some() =>
            {
                let is_exact = !self.options.takes_samples;
                split.enter(mark, is_exact.then_some(self.options.line_bytes_max));
                true
            }
            _ => false,
        };
        self.check_first_bytes(&head, cx.files)?;
        let part = self.parts.current_mut();
        match part.cursor().form {
            _ if part.tail().is_some() && part.cursor().done => {
                let path = &part.cursor().path;
                self.warnings.push(format!(
                    "{path} is compressed, and the job's position in it is not one in its text, so \
                     it is skipped; put its lines under another name if they are needed"
                ));
                Ok(Some(Fill::Nothing))
            }
            // The first partition reads the whole file, because it can only be decoded in order.
            Some(Form::Coded { .. }) if part.start() > 0 && !is_entered => Ok(Some(Fill::Nothing)),
            _ => Ok(None),
        }
    }

    /// Skips a followed file that is not text. After a rotated one, the log continues.
    fn skip_refused(&mut self, kind: &str, cx: &mut SourceContext<'_>) -> Result<Fill, ReadError> {
        let cursor = self.parts.current_mut().cursor_mut();
        let path = &cursor.at;
        self.warnings
            .push(format!("{path} is {kind}. It has no lines to follow, so it is skipped"));
        if cursor.at == cursor.path {
            cursor.done = true;
            return Ok(Fill::Nothing);
        }
        let file = cx.files.stat(&cursor.at).map_err(|error| read_error(error, 0))?;
        (cursor.offset, cursor.form) = (file.len, Some(Form::Plain { mark: 0 }));
        self.at_end(&[], cx)
    }

    /// Skips the line that belongs to the previous partition. False if that line reaches to the end
    /// of this partition.
    fn begin(
        &mut self,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<bool, ReadError> {
        let part = self.parts.current_mut();
        let (start, end) = (part.start(), part.end().unwrap_or(u64::MAX));
        // If the byte before the partition is a line break, a line begins exactly at its start.
        let mut at = start.saturating_sub(1);
        while at + 1 < end {
            buffer.clear();
            let ended = append(part, at, buffer, cx)?;
            let Part::Split(split) = part else { break };
            if let Some(newline) = memchr::memchr(b'\n', buffer) {
                let offset = at + newline as u64 + 1;
                *self.read += offset.min(end) - start.min(offset);
                (split.cursor.offset, split.begun) = (offset, true);
                buffer.clear();
                return Ok(offset < end);
            }
            if ended {
                split.check(at, cx.files)?;
                split.check_readable(at)?;
                break;
            }
            at += buffer.len() as u64;
        }
        buffer.clear();
        *self.read += end.saturating_sub(start);
        Ok(false)
    }

    /// Skips a line that is too long, and keeps its beginning for the report. This may take several
    /// time slices.
    fn pass_line(
        &mut self,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let start = self.parts.current().cursor().offset;
        let mut passing =
            self.parts.current_mut().cursor_mut().passing.take().unwrap_or_else(|| Passing {
                at: start + buffer.len() as u64,
                kept: buffer[..buffer.len().min(MALFORMED_BYTES_KEPT)].to_vec(),
                tail: buffer[buffer.len().saturating_sub(TAIL_BYTES)..].to_vec(),
            });
        let until = passing.at + PASSED_PER_TURN;
        loop {
            buffer.clear();
            let part = self.parts.current_mut();
            if passing.at >= until {
                part.cursor_mut().passing = Some(passing);
                return Ok(Fill::Later);
            }
            let ended = append(part, passing.at, buffer, cx)?;
            let newline = memchr::memchr(b'\n', buffer);
            let read = newline.map_or(buffer.len(), |newline| newline + 1);
            passing.at += read as u64;
            // The last piece of the line may be shorter than the tail.
            let tail = &mut passing.tail;
            tail.extend_from_slice(&buffer[read.saturating_sub(TAIL_BYTES)..read]);
            tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
            if newline.is_some() {
                break;
            }
            if let Some(split) = part.split().filter(|_| ended) {
                split.check_readable(passing.at)?;
                break;
            }
            if ended {
                // The line has no end yet, or it was the last one before a rotation.
                let kept = passing.kept.clone();
                part.cursor_mut().passing = Some(passing);
                match self.at_end(&kept, cx)? {
                    Fill::Lines => {}
                    other => return Ok(other),
                }
                let Some(rest) = self.parts.current_mut().cursor_mut().passing.take() else {
                    return Ok(Fill::Again);
                };
                passing = rest;
                break;
            }
        }
        let Passing { at, kept, tail } = passing;
        let part = self.parts.current_mut();
        if let Some(log) = part.tail_mut() {
            log.read.note_skipped(&log.cursor, &kept, &tail);
        }
        part.cursor_mut().offset = at;
        *self.read += at - start;
        Ok(self.too_long(start, kept))
    }

    /// Warns of a file that is most likely not what the source takes it for. Refuses one that is
    /// read beside the file from which a compressor or an editor has made it.
    fn check_first_bytes(&mut self, head: &[u8], files: &mut dyn Files) -> Result<(), ReadError> {
        let part = self.parts.current();
        if part.start() > 0 {
            return Ok(());
        }
        if self.framing() == Framing::Lines {
            self.warnings.check_json(part.cursor(), head);
        }
        let path = &part.cursor().path;
        let original = uncompressed(path).or_else(|| path.strip_suffix('~'));
        let is_input = |original: &&str| self.parts.patterns().stand_for(original);
        match original.filter(|_| part.split().is_some()).filter(is_input) {
            Some(original) if files.stat(original).is_ok() => Err(ReadError::Final(format!(
                "the source reads both {original} and {path}; if one is a copy of the other, each \
                 line would count twice: remove the copy, or choose patterns that leave it out, \
                 or else rename one of them, and start over with --fresh"
            ))),
            _ => Ok(()),
        }
    }

    fn framing(&self) -> Framing {
        self.options.framing_of(self.parts.current().cursor())
    }

    fn find_layout(&mut self, cx: &mut SourceContext<'_>) -> Result<bool, ReadError> {
        let input = self.parts.current().input();
        let cursor = self.parts.current_mut().cursor_mut();
        self.options.find_layout(cursor, input, self.warnings, cx.files)
    }

    fn read_header(&mut self, cx: &mut SourceContext<'_>) -> Result<bool, ReadError> {
        let input = self.parts.current().input();
        self.options.read_header::<L>(self.parts.current_mut().cursor_mut(), input, cx.files)
    }

    /// Reports the line at this offset, which is too long and begins with `kept`.
    fn too_long(&self, at: u64, kept: Vec<u8>) -> Fill {
        let reason = self.options.too_long(self.parts.current().cursor(), &kept);
        Fill::Passed(self.parts.malformed(at, kept, reason))
    }
}

/// Appends the bytes at `offset` to the buffer; true if there were none.
fn append(
    part: &Part,
    offset: u64,
    buffer: &mut Vec<u8>,
    cx: &mut SourceContext<'_>,
) -> Result<bool, ReadError> {
    if part.tail().and_then(|tail| tail.state.next()).is_some_and(|next| next.is_due) {
        return Ok(true);
    }
    // To clear a whole buffer for each of very many small files would take longer than to read
    // them. There is often nothing after the last end of a followed file.
    let is_end = part.tail().is_some_and(|tail| offset == tail.end_len);
    let rest = part.end().and_then(|end| end.checked_sub(offset)).unwrap_or(u64::MAX);
    let rest = usize::try_from(if is_end { 0 } else { rest }).unwrap_or(CHUNK_BYTES);
    let wanted = rest.clamp(READ_BYTES_MIN, CHUNK_BYTES);
    let read = read_into(buffer, wanted, |room| {
        if part.tail().is_some_and(Tail::waits_for_text) {
            read_written(&part.cursor().at, offset, room, 1, cx.files)
        } else {
            cx.files.read_at(&part.cursor().at, offset, room)
        }
    });
    is_at_end(part, read).map_err(|error| read_error(error, offset))
}

/// True if a read has found no bytes. A followed file may have been renamed.
fn is_at_end(part: &Part, read: Result<usize, IoError>) -> Result<bool, IoError> {
    match read {
        Err(error) if error.kind == IoErrorKind::NotFound && part.tail().is_some() => Ok(true),
        read => Ok(read? == 0),
    }
}

/// Adds the mark of a tar archive to the first bytes of a file that has one. Such an archive begins
/// with the name of a file, so it looks like text.
fn add_archive_mark(path: &str, head: &mut Vec<u8>, files: &mut dyn Files) -> Result<(), IoError> {
    // An archive is longer, and the name at its beginning has no line break.
    if head.len() < HEAD_BYTES || head.contains(&b'\n') {
        return Ok(());
    }
    let mark = bytes_at(path, ARCHIVE_MARK_AT as u64, ARCHIVE_MARK.len(), files)?;
    if mark == ARCHIVE_MARK {
        head.resize(ARCHIVE_MARK_AT, 0);
        head.extend(mark);
    }
    Ok(())
}
