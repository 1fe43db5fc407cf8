//! Lines or records of a file whose text has to be read from its beginning, that can be read only
//! once, or whose records can have several lines.

use std::ops::Range;

use gear_core::api::Files;
use gear_core::effect::IoError;

use super::decode::Decoder;
use super::entry::Entry;
use super::error::CodedError;
use super::kind::Encoding;
use super::layout::Rest;
use super::lines::read_into;
use super::preallocated::read_written;
use super::records::{Cutter, Framing, Step};
use super::rows::usual_rows;
use crate::files::{CHUNK_BYTES, MALFORMED_BYTES_KEPT, PASSED_PER_TURN};

/// The fewest bytes that are asked for.
pub(crate) const READ_BYTES_MIN: usize = 4 * 1_024;

/// The decoded text of one partition. It keeps an unfinished line, so that a file which is
/// unavailable for a moment is not decoded again.
#[derive(Default)]
pub(crate) struct Coded {
    pub(crate) decoder: Decoder,
    /// How many bytes of the file have been read.
    next: u64,
    /// True if the file has no more bytes.
    ended: bool,
    /// True if the decoder has no more text either.
    finished: bool,
    text: Vec<u8>,
    /// Offset of `text` in the whole decoded text.
    at: u64,
    /// `text` has no line break before this index.
    searched: usize,
    /// How many lines begin before the ones that were given last.
    lines: u64,
    /// How many lines were given last.
    given: u64,
    /// The line that is being skipped because it is too long: its offset and its beginning.
    passing: Option<(u64, Vec<u8>)>,
    /// Finds the ends of records that may have several lines.
    cutter: Option<Cutter>,
    /// Where the record begins that has no end yet: its offset, and the number of its line.
    begun: Option<(u64, u64)>,
    /// How many line breaks the cutter has seen.
    breaks: u64,
    /// The records that were given last, as places in the buffer.
    records: Vec<(usize, usize)>,
    /// How many fields the first row has.
    columns: Option<usize>,
    uneven: Option<Uneven>,
    /// Set if the partition has only some rows of a file that needs no decoding.
    window: Option<Window>,
    /// True if no pattern has named the input, so advice about files does not fit.
    is_stream: bool,
}

/// The rows of a file of CSV that one partition has.
struct Window {
    /// The length of the byte-order mark in front of the text.
    mark: u64,
    /// Rows that begin at this offset or later belong to the next partition.
    end: u64,
    /// Looks for the state of the cutter at the beginning, until it is known.
    entry: Option<Entry>,
    /// True if the text is read from its beginning, so that lines have their numbers.
    is_numbered: bool,
}

/// A row that has another number of fields than the first one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Uneven {
    pub(crate) line: u64,
    pub(crate) fields: usize,
    /// How many fields the first row has.
    pub(crate) columns: usize,
}

/// What [`Coded::fill`] found.
pub(crate) enum Piece {
    /// The buffer has whole lines.
    Lines,
    /// A line was too long; this is its offset and its beginning.
    TooLong(u64, Vec<u8>),
    /// There are no more lines, or none yet if the file is followed.
    Nothing,
    /// No line has been found so far, and much has been decoded.
    Later,
}

impl Coded {
    pub(crate) fn new(encoding: Encoding, framing: Framing) -> Self {
        Self { decoder: Decoder::new(encoding), cutter: Cutter::new(framing), ..Self::default() }
    }

    /// The lines of standard input or of a connection.
    pub(crate) fn of_stream() -> Self {
        Self { is_stream: true, ..Self::new(Encoding::Utf8, Framing::Lines) }
    }

    /// Reads only the rows that begin in this range of the text, which begins `mark` bytes into the
    /// file. `entry` is needed if a row may be open at the beginning of the range.
    pub(crate) fn enter(
        &mut self,
        mark: usize,
        range: Range<u64>,
        entry: Option<impl FnOnce(Cutter) -> Entry>,
    ) {
        let entry = entry.zip(self.cutter.clone()).map(|(entry, cutter)| entry(cutter));
        let (mark, is_numbered) = (mark as u64, range.start == 0);
        (self.at, self.next) = (range.start, mark + range.start);
        self.window = Some(Window { mark, end: range.end, entry, is_numbered });
    }

    /// Reads until [`Self::ahead`] has this many bytes, or all that there are.
    pub(crate) fn read_ahead(
        &mut self,
        path: &str,
        bytes: usize,
        is_followed: bool,
        files: &mut dyn Files,
    ) -> Result<Rest, CodedError> {
        while self.text.len() < bytes && !self.finished {
            if !self.more(path, bytes, is_followed, files)? && is_followed {
                self.ended = false;
                return Ok(Rest::Unwritten);
            }
        }
        Ok(if self.finished { Rest::Nothing } else { Rest::More })
    }

    /// The text that has not been given yet.
    pub(crate) fn ahead(&self) -> &[u8] {
        &self.text
    }

    /// Says what a record is, before the first one is given.
    pub(crate) fn set_framing(&mut self, framing: Framing) {
        self.cutter = Cutter::new(framing);
    }

    /// How many bytes of the file have been read.
    pub(crate) const fn bytes_read(&self) -> u64 {
        self.next
    }

    /// Offset in the text after the last line that was given.
    pub(crate) const fn offset(&self) -> u64 {
        self.at
    }

    /// How many lines there are before those that were given last. `None` if the beginning of the
    /// text has not been read.
    pub(crate) fn lines_before(&self) -> Option<u64> {
        self.window.as_ref().is_none_or(|window| window.is_numbered).then_some(self.lines)
    }

    /// How many bytes the file has in front of the text, if they are all that makes them differ.
    pub(crate) fn mark(&self) -> u64 {
        self.window.as_ref().map_or(0, |window| window.mark)
    }

    /// Says whether an unfinished last line is complete, because the file gets no more data.
    pub(crate) const fn set_complete(&mut self, is_complete: bool) {
        self.finished = is_complete;
    }

    /// True if the text ends inside a line or a record.
    pub(crate) fn is_unfinished(&self) -> bool {
        !self.text.is_empty()
    }

    /// True if everything that was read from the file has been given.
    pub(crate) fn is_drained(&self) -> bool {
        // A row is given without its line break.
        if self.window.is_some() {
            return self.text.trim_ascii().is_empty();
        }
        self.text.is_empty() && self.decoder.is_drained()
    }

    /// Frees the unused room of its buffers, because very many files wait for their turn.
    pub(crate) fn shrink(&mut self) {
        self.text.shrink_to_fit();
        self.decoder.shrink();
    }

    /// True if the list of records in which the text is has no end so far.
    pub(crate) fn is_in_list(&self) -> bool {
        self.cutter.as_ref().is_some_and(Cutter::is_in_list)
    }

    /// The places of the records in the buffer that was filled last. There are none if the lines
    /// are the records.
    pub(crate) fn take_records(&mut self) -> Vec<(usize, usize)> {
        std::mem::take(&mut self.records)
    }

    /// The first row that has another number of fields than the first row of the text.
    pub(crate) const fn uneven(&self) -> Option<Uneven> {
        self.uneven
    }

    /// Puts the lines from offset `from` of the text on into the buffer, as many as there are. If
    /// `from` is deep in the text, this takes several calls.
    pub(crate) fn fill(
        &mut self,
        path: &str,
        from: u64,
        is_followed: bool,
        line_bytes_max: usize,
        buffer: &mut Vec<u8>,
        files: &mut dyn Files,
    ) -> Result<Piece, CodedError> {
        self.lines += std::mem::take(&mut self.given);
        if !self.find_entry(path, buffer, files)? {
            return Ok(Piece::Later);
        }
        let begun = self.passed();
        loop {
            let piece = if self.cutter.is_some() {
                self.records_of_text(from, line_bytes_max, buffer).map_err(CodedError::Damaged)?
            } else {
                self.skip_to(from);
                self.lines_of_text(from, line_bytes_max, buffer)
            };
            if let Some(piece) = piece {
                return Ok(piece);
            }
            if !self.more(path, CHUNK_BYTES, is_followed, files)? && is_followed {
                self.ended = false;
                return Ok(Piece::Nothing);
            }
            if self.passed() - begun >= PASSED_PER_TURN {
                return Ok(Piece::Later);
            }
        }
    }

    /// The `len` bytes of the text from offset `from` on, or those that there are, however long
    /// their line is. `None` if they are so deep in the text that this takes another call.
    pub(crate) fn bytes_at(
        &mut self,
        path: &str,
        from: u64,
        len: usize,
        files: &mut dyn Files,
    ) -> Result<Option<Vec<u8>>, CodedError> {
        let begun = self.passed();
        loop {
            // Text is left only when the offset has been reached.
            self.skip_to(from);
            if self.text.len() >= len || self.finished {
                return Ok(Some(self.text[..len.min(self.text.len())].to_vec()));
            }
            if self.passed() - begun >= PASSED_PER_TURN {
                return Ok(None);
            }
            self.more(path, CHUNK_BYTES, false, files)?;
        }
    }

    /// Finds the state of the cutter at the beginning of a window. False if that needs more time
    /// slices.
    fn find_entry(
        &mut self,
        path: &str,
        buffer: &mut Vec<u8>,
        files: &mut dyn Files,
    ) -> Result<bool, IoError> {
        let Some(window) = &mut self.window else { return Ok(true) };
        let Some(entry) = &mut window.entry else { return Ok(true) };
        for _ in 0..PASSED_PER_TURN / CHUNK_BYTES as u64 {
            if let Some(cutter) = entry.step(path, window.mark, buffer, files)? {
                (self.cutter, window.entry) = (Some(cutter), None);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Bytes that have been read or decoded, as a measure of the work.
    const fn passed(&self) -> u64 {
        self.next + self.at + self.text.len() as u64
    }

    /// Drops text that a saved position has behind it.
    fn skip_to(&mut self, from: u64) {
        let Some(behind) = from.checked_sub(self.at).filter(|behind| *behind > 0) else { return };
        let dropped = usize::try_from(behind).unwrap_or(usize::MAX).min(self.text.len());
        self.drop_text(dropped);
    }

    fn drop_text(&mut self, len: usize) {
        self.lines += memchr::memchr_iter(b'\n', &self.text[..len]).count() as u64;
        self.text.drain(..len);
        self.at += len as u64;
        self.searched = self.searched.saturating_sub(len);
    }

    /// The whole records of the text that end after `from`.
    fn records_of_text(
        &mut self,
        from: u64,
        max: usize,
        buffer: &mut Vec<u8>,
    ) -> Result<Option<Piece>, String> {
        let last = self.window.as_ref().map_or(u64::MAX, |window| window.end);
        while self.take_usual_rows(from, last) {
            let at = self.at + self.searched as u64;
            let end = match self.step(at)? {
                Step::Inside => continue,
                Step::Begin if at >= last => {
                    self.searched -= 1;
                    self.text.truncate(self.searched);
                    self.finished = true;
                    break;
                }
                Step::Begin => {
                    self.begun = Some((at, self.breaks + 1));
                    continue;
                }
                Step::Dropped => {
                    self.begun = None;
                    continue;
                }
                Step::Last => at + 1,
                Step::Ended => at,
                // The record does not include the line breaks after it.
                Step::Again => {
                    let text = &self.text[..(at - self.at) as usize];
                    self.at + text.trim_ascii_end().len() as u64
                }
            };
            let Some((begun, line)) = self.begun.take() else { continue };
            self.count_fields(line);
            let len = (end - self.at) as usize;
            if let Some((begun, kept)) = self.passing.take() {
                let is_cut_at_break = self.text.get(len) == Some(&b'\n');
                self.check_long_row(begun, line + u64::from(is_cut_at_break), max)?;
                self.drop_text(len);
                if end > from {
                    return Ok(Some(Piece::TooLong(begun, kept)));
                }
            } else if end > from {
                self.records.push(((begun - self.at) as usize, len));
            }
        }
        if let Some(&(_, whole)) = self.records.last() {
            self.give(whole, buffer);
            return Ok(Some(Piece::Lines));
        }
        if let (Some((begun, line)), Some(_)) = (self.begun, &self.passing) {
            self.check_long_row(begun, line, max)?;
        }
        let begun = self.begun.map(|(begun, _)| begun);
        let needed =
            begun.filter(|begun| *begun >= self.at).map(|begun| (begun - self.at) as usize);
        self.drop_text(needed.unwrap_or(self.text.len()));
        if let Some(begun) = begun.filter(|_| self.text.len() > max) {
            let kept = self.text[..self.text.len().min(MALFORMED_BYTES_KEPT)].to_vec();
            self.passing = Some((begun, kept));
            self.drop_text(self.text.len());
        }
        Ok(self.finished.then_some(Piece::Nothing))
    }

    /// Takes the usual rows that end after `from` and begin before `last`, and then skips what
    /// cannot end a record. True if the cutter has something to look at then.
    #[inline]
    fn take_usual_rows(&mut self, from: u64, last: u64) -> bool {
        let counts_fields = self.counts_fields();
        if let Some(dialect) = self.cutter.as_ref().and_then(Cutter::before_usual_rows)
            && !counts_fields
        {
            let (at, records, breaks) = (self.at, &mut self.records, &mut self.breaks);
            let (searched, lines) = usual_rows(&self.text, self.searched, dialect, |begin, end| {
                let is_own = at + (begin as u64) < last;
                if is_own && at + end as u64 > from {
                    records.push((begin, end));
                }
                is_own
            });
            (self.searched, *breaks) = (searched, *breaks + lines);
        }
        if let Some(cutter) = &mut self.cutter {
            self.searched += cutter.skip(&self.text[self.searched..], counts_fields);
        }
        self.searched < self.text.len() || self.finished && self.begun.is_some()
    }

    /// Moves this much of the text into the buffer.
    fn give(&mut self, len: usize, buffer: &mut Vec<u8>) {
        buffer.clear();
        buffer.extend_from_slice(&self.text[len..]);
        std::mem::swap(buffer, &mut self.text);
        buffer.truncate(len);
        let count = |text: &[u8]| memchr::memchr_iter(b'\n', text).count() as u64;
        // A cutter has counted them, and perhaps some more.
        self.given = match self.cutter {
            Some(_) => self.breaks - self.lines - count(&self.text[..self.searched - len]),
            None => count(buffer),
        };
        debug_assert_eq!(self.given, count(buffer), "the cutter sees each line break once");
        self.at += len as u64;
        self.searched = self.searched.saturating_sub(len);
    }

    /// Refuses a file that tasks share if a row that is too long continues behind this line.
    /// Another task could take the lines of that row for rows.
    fn check_long_row(&self, begun: u64, line: u64, max: usize) -> Result<(), String> {
        if self.window.is_none() || self.breaks < line {
            return Ok(());
        }
        Err(format!(
            "the row at byte {begun} has a quote that is not closed within {max} bytes; repair the \
             file; if quotes are text, call `.quote(None)` of the source, and if rows are so long, \
             raise its `.line_bytes_max(..)`"
        ))
    }

    /// Rows in a window have the names of their columns, so their decoder counts their fields.
    const fn counts_fields(&self) -> bool {
        self.uneven.is_none() && self.window.is_none()
    }

    /// Compares the row that begins in this line and has ended with the first one.
    fn count_fields(&mut self, line: u64) {
        let cutter = self.cutter.as_ref().filter(|_| self.counts_fields());
        if let Some(fields) = cutter.and_then(Cutter::fields) {
            let columns = *self.columns.get_or_insert(fields);
            if fields != columns {
                self.uneven.get_or_insert(Uneven { line, fields, columns });
            }
        }
    }

    /// Shows the cutter the next byte, or the end of the text.
    #[inline]
    fn step(&mut self, at: u64) -> Result<Step, String> {
        let Some(cutter) = &mut self.cutter else { return Ok(Step::Inside) };
        let byte = self.text.get(self.searched).copied();
        let step = match byte {
            Some(byte) => cutter.step(byte),
            None => cutter.end(),
        };
        let step = step.map_err(|what| self.broken(what, at))?;
        if let Some(byte) = byte.filter(|_| step != Step::Again) {
            self.breaks += u64::from(byte == b'\n');
            self.searched += 1;
        }
        Ok(step)
    }

    /// The error for the record that has begun, if the cutter does not find its end.
    #[cold]
    fn broken(&self, what: &str, at: u64) -> String {
        let (begun, line) = self.begun.unwrap_or((at, self.breaks + 1));
        let location = if self.lines_before().is_some() {
            format!("in line {line}")
        } else {
            format!("at byte {begun}")
        };
        format!(
            "the record that begins {location} {what} (byte {at} of the text); repair the file, or \
             leave it out of the source's pattern"
        )
    }

    fn lines_of_text(&mut self, from: u64, max: usize, buffer: &mut Vec<u8>) -> Option<Piece> {
        if self.at < from {
            return self.finished.then_some(Piece::Nothing);
        }
        if self.passing.is_some() {
            let newline = memchr::memchr(b'\n', &self.text);
            let passed = newline.map_or(self.text.len(), |newline| newline + 1);
            self.text.drain(..passed);
            self.at += passed as u64;
            self.searched = 0;
            if newline.is_none() && !self.finished {
                return None;
            }
            if let Some((at, kept)) = self.passing.take().filter(|_| !self.is_stream) {
                self.given = 1;
                return Some(Piece::TooLong(at, kept));
            }
        }
        let newline = memchr::memrchr(b'\n', &self.text[self.searched..]);
        let whole = match newline {
            Some(newline) => self.searched + newline + 1,
            None if self.finished => self.text.len(),
            None => {
                self.searched = self.text.len();
                if self.text.len() > max {
                    let kept = self.text[..self.text.len().min(MALFORMED_BYTES_KEPT)].to_vec();
                    self.passing = Some((self.at, kept.clone()));
                    // The line may never end. In a file, the position has to be behind it first.
                    return self.is_stream.then_some(Piece::TooLong(self.at, kept));
                }
                return None;
            }
        };
        if whole == 0 {
            return Some(Piece::Nothing);
        }
        self.give(whole, buffer);
        self.searched = self.text.len();
        Some(Piece::Lines)
    }

    /// Reads up to `wanted` bytes, and decodes them. False if the file has no more at the moment.
    fn more(
        &mut self,
        path: &str,
        wanted: usize,
        is_followed: bool,
        files: &mut dyn Files,
    ) -> Result<bool, CodedError> {
        let (wanted, at) = (wanted.min(CHUNK_BYTES), self.next);
        if let Some(window) = &self.window {
            let left = (window.end.saturating_add(window.mark)).saturating_sub(at);
            let wanted = left.min(wanted as u64).max(READ_BYTES_MIN as u64) as usize;
            let read = read_into(&mut self.text, wanted, |room| files.read_at(path, at, room))?;
            (self.next, self.finished) = (at + read as u64, read == 0);
            return Ok(!self.finished);
        }
        let decoder = &mut self.decoder;
        if decoder.needs_input() && !self.ended {
            let read = read_into(&mut decoder.input, wanted, |room| match is_followed {
                true => read_written(path, at, room, 2, files),
                false => files.read_at(path, at, room),
            })?;
            (self.next, self.ended) = (at + read as u64, read == 0);
        }
        if !decoder.knows_format(self.ended) {
            return Ok(true);
        }
        // A followed file may continue in the middle of a character, so it is never decoded to an
        // end.
        let (before, is_whole) = (self.text.len(), self.ended && !is_followed);
        let advised = |error: CodedError| if self.is_stream { error } else { error.with_advice() };
        self.finished = !decoder.decode(is_whole, &mut self.text).map_err(advised)?;
        Ok(!self.ended || self.text.len() > before)
    }
}

/// Why a file is refused because of its kind, to be put behind its name.
pub(crate) fn refused(kind: &str) -> String {
    format!(
        "the file is {kind}, which cannot be read as lines; convert it to text, or leave it out of \
         the source's pattern"
    )
}
