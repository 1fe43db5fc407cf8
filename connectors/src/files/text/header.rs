//! Rows behind the header of their file, which names the columns.

use gear_core::api::source::{Advance, SourceContext};

use super::decoded::{Coded, CodedError, Piece};
use super::kind::Form;
use super::lines::{Line, NextLine};
use super::records::Framing;
use crate::faults::Faults;
use crate::files::follow::discovery::is_missing;
use crate::files::source::partition::{Part, ReadError};
use crate::files::source::reader::FilesReader;
use crate::formats::{self, HINT, SEPARATORS};

/// The mark at the beginning of a file. After `cat` it is also in the middle.
const MARK: &[u8] = "\u{feff}".as_bytes();
/// Windows PowerShell begins a file with this mark and the type of the rows, such as
/// `System.Object`.
const TYPE: &[u8] = b"#TYPE ";

impl Part {
    /// True for a pipe of which something was read before the task started.
    pub(crate) fn has_lost_header(&self) -> bool {
        self.is_once() && self.cursor().identity.is_some() && !self.is_done()
    }
}

/// The row of a file that names its columns. It is empty if the file has none.
#[derive(Clone, Debug)]
pub(crate) struct Header {
    row: Vec<u8>,
    /// Where it begins, as an offset like that of a position.
    at: u64,
    /// A bit for each byte that a blank row can have, or a row with these names in any order.
    letters: [u64; 4],
}

impl Header {
    pub(crate) fn new(row: &[u8], at: u64) -> Self {
        let mut letters = [0; 4];
        for byte in [row, MARK, HINT, &SEPARATORS, b" \"\r\n\x0c"].concat() {
            letters[usize::from(byte / 64)] |= 1 << (byte % 64);
        }
        Self { row: row.to_vec(), at, letters }
    }

    #[cfg(any(feature = "csv", feature = "json"))]
    pub(crate) fn row(&self) -> &[u8] {
        &self.row
    }

    /// True if the line at this offset is certainly a row of values. In nearly all rows, the first
    /// or the second byte shows that.
    #[inline]
    fn is_ordinary(&self, line: &[u8], at: u64, framing: Framing) -> bool {
        let delimiter = if let Framing::Csv { delimiter, .. } = framing { delimiter } else { b',' };
        let is_other = |byte: &u8| {
            (self.letters[usize::from(byte / 64)] >> (byte % 64)) & 1 == 0 && *byte != delimiter
        };
        let may_be_hint = matches!(line, [b'#' | 0xef, ..] | [b's', b'e', b'p', b'=', ..]);
        at > self.at && !may_be_hint && line.iter().any(is_other)
    }
}

impl<L: Line + ?Sized, F: Faults> FilesReader<L, F> {
    /// Gives the current row, or the next one of the buffer, behind the header of its file.
    #[inline]
    pub(crate) fn with_header(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        loop {
            let header = self.parts[self.part].cursor().header.as_ref();
            let (line, at, framing) = (self.lines.line(), self.line_offset(), self.framing());
            if header.is_some_and(|it| it.is_ordinary(line, at, framing)) || self.has_values(cx)? {
                if self.detect.is_none() {
                    self.join_header();
                }
                return Ok(Advance::Record);
            }
            match self.lines.advance::<L>(self.line_bytes_max) {
                NextLine::Line => {}
                // There may be very many files without a row, and other tasks have their turn.
                NextLine::Nothing => return Ok(Advance::Wait(cx.now)),
                found => return self.without_line(found, cx),
            }
        }
    }

    /// Makes the record of the current row: its header, a line break, and the row.
    fn join_header(&mut self) {
        let header = self.parts[self.part].cursor().header.as_ref();
        let mut record = self.named.take();
        record.extend_from_slice(header.map_or(&[], |header| &header.row));
        record.push(b'\n');
        record.extend_from_slice(without_marks(self.lines.line()));
        self.named.put_line::<L>(record);
    }

    /// False if the current line is blank, a hint, a title, or the header.
    #[cold]
    fn has_values(&mut self, cx: &mut SourceContext<'_>) -> Result<bool, String> {
        let (at, framing) = (self.line_offset(), self.framing());
        let cursor = self.parts[self.part].cursor_mut();
        let Some(row) = row_of(self.lines.line()) else { return Ok(false) };
        let Some(header) = &cursor.header else {
            // A pipe gives its header only once.
            cursor.header = names_in(row, framing).map(|row| Header::new(row, at));
            return Ok(false);
        };
        let names = if header.row.is_empty() { row } else { &header.row };
        if at < header.at || is_blank(row, names, framing) {
            return Ok(false);
        }
        if at > header.at && is_numbered(&header.row, framing) {
            return Ok(true);
        }
        if is_reordered(row, &header.row, framing) {
            return Err(self.other_order(cx));
        }
        Ok(row != header.row)
    }

    /// The error for a second header in a file. A partition that begins behind it cannot know it.
    #[cold]
    fn other_order(&mut self, cx: &mut SourceContext<'_>) -> String {
        let line = self.current_line(cx);
        self.failed(ReadError::Final(format!(
            "{line} has the names of the columns in another order than the first row, as after \
             `cat` of several files, so the values behind it would get wrong names; give the \
             source each of these files, and start over with --fresh"
        )))
    }

    /// Reads the header of the current file. False if it cannot be read yet.
    pub(crate) fn read_header(&mut self, cx: &mut SourceContext<'_>) -> Result<bool, ReadError> {
        let part = &mut self.parts[self.part];
        if part.cursor().header.is_some() || part.is_once() {
            return Ok(true);
        }
        let (path, is_followed) = (&part.cursor().at, part.may_grow());
        let (mut text, mut coded) = (Vec::new(), Coded::new(self.encoding, self.framing));
        let max = self.line_bytes_max;
        let piece = match coded.fill(path, 0, is_followed, max, &mut text, cx.files) {
            // The file has been renamed.
            Err(CodedError::Io(error)) if part.tail().is_some() && is_missing(&error) => {
                return Ok(false);
            }
            piece => piece.map_err(|error| error.of(path))?,
        };
        let header = match piece {
            Piece::Lines => first_row(&text, &coded.take_records(), self.framing),
            Piece::Nothing => None,
            Piece::TooLong(..) | Piece::Later => {
                return Err(ReadError::Final(format!(
                    "{path}: the first row is longer than {max} bytes, so it names no columns; \
                     leave the file out of the source's pattern, and start over with --fresh"
                )));
            }
        };
        if L::IS_TEXT && header.is_some_and(|header| str::from_utf8(header).is_err()) {
            return Err(ReadError::Final(format!(
                "{path}: the names of its columns are not UTF-8; name the file's encoding with \
                 `.encoding(..)` of the source, or convert the file with `iconv`, and start over \
                 with --fresh"
            )));
        }
        if header.is_none() && is_followed {
            return Ok(false);
        }
        // The decoder has dropped the mark of a file whose bytes are its text.
        let mark = if let Some(Form::Plain { mark }) = part.cursor().form { mark } else { 0 };
        let before = header.map_or(0, |header| header.as_ptr().addr() - text.as_ptr().addr());
        let at = coded.offset() - text.len() as u64 + (mark + before) as u64;
        part.cursor_mut().header = Some(Header::new(header.unwrap_or_default(), at));
        Ok(true)
    }
}

/// The first row of a text that can have names. `records` are the places of its rows, unless each
/// line is one.
fn first_row<'t>(text: &'t [u8], records: &[(usize, usize)], framing: Framing) -> Option<&'t [u8]> {
    let names = |row: &'t [u8]| names_in(row, framing);
    if records.is_empty() {
        return text.split(|byte| *byte == b'\n').find_map(names);
    }
    records.iter().find_map(|(from, to)| names(&text[*from..*to]))
}

/// The row in a line, if it can have the names of columns.
pub(crate) fn names_in(line: &[u8], framing: Framing) -> Option<&[u8]> {
    row_of(line).filter(|row| !is_blank(row, row, framing))
}

#[inline]
fn without_marks(line: &[u8]) -> &[u8] {
    let line = line.strip_prefix(MARK).unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// The row in a line; `None` if it has nothing but a hint for other programs.
fn row_of(line: &[u8]) -> Option<&[u8]> {
    let line = without_marks(line);
    let is_hint = line.len() == HINT.len() + 1 && line.starts_with(HINT);
    (!line.is_empty() && !is_hint && !is_type(line)).then_some(line)
}

/// True for the first line that Windows PowerShell writes. Other lines that begin in the same way
/// can have the names of the columns.
fn is_type(line: &[u8]) -> bool {
    line.strip_prefix(TYPE).is_some_and(|name| {
        let is_separator = |byte: &u8| *byte == b' ' || SEPARATORS.contains(byte);
        name.contains(&b'.') && !name.iter().any(is_separator)
    })
}

/// True for a row that only has separators, such as `;;;`. Spreadsheets write such rows around a
/// table.
fn is_blank(row: &[u8], names: &[u8], framing: Framing) -> bool {
    let is_end = |byte: &u8| separates(*byte, names, framing);
    row.iter().all(|byte| *byte == b' ' || is_end(byte)) && row.iter().any(is_end)
}

/// True for a byte that separates the fields of a row. `names` is the header, which shows it.
fn separates(byte: u8, names: &[u8], framing: Framing) -> bool {
    match framing {
        Framing::Csv { delimiter, .. } => byte == delimiter,
        Framing::Lines | Framing::Json => SEPARATORS.contains(&byte) && names.contains(&byte),
    }
}

/// True if a row has the names of the header in another order.
fn is_reordered(row: &[u8], names: &[u8], framing: Framing) -> bool {
    let is_end = |byte: &u8| separates(*byte, names, framing);
    let mut found: Vec<&[u8]> = row.split(is_end).map(unquoted).collect();
    let mut expected: Vec<&[u8]> = names.split(is_end).map(unquoted).collect();
    if found == expected {
        return false;
    }
    found.sort_unstable();
    expected.sort_unstable();
    found == expected
}

/// True if the names are numbers. The rows below them can have the same values.
fn is_numbered(names: &[u8], framing: Framing) -> bool {
    let fields = names.split(|byte| separates(*byte, names, framing));
    formats::is_numbered(fields.map(unquoted))
}

/// The text of a field, without the spaces and the quotes around it.
fn unquoted(field: &[u8]) -> &[u8] {
    let field = field.trim_ascii();
    field.strip_prefix(b"\"").and_then(|field| field.strip_suffix(b"\"")).unwrap_or(field)
}
