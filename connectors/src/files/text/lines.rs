//! A reusable buffer of whole lines, and an iterator over them.

use std::cell::RefCell;
use std::ops::Range;

use gear_core::api::Ref;
use gear_core::api::record::Record;

use super::utf8::text_of;
use crate::codecs::END_MARK;
use crate::codecs::scan::line_end;

thread_local! {
    /// The addresses of the buffers whose lines the sources of this thread are giving, each with a
    /// number for its file.
    static BUFFERS: RefCell<Vec<(Range<usize>, u64)>> = const { RefCell::new(Vec::new()) };
}

/// A number for the file of these bytes, if they are a line that a source is giving and not for
/// example a message. A decoder gets nothing but the bytes, so it asks by their address.
#[cfg(feature = "csv")]
pub(crate) fn file_of(bytes: &[u8]) -> Option<u64> {
    let address = bytes.as_ptr().addr();
    BUFFERS.with_borrow(|all| all.iter().find(|(it, _)| it.contains(&address)).map(|it| it.1))
}

/// The entry of a buffer in [`BUFFERS`], which goes with it.
#[derive(Debug)]
struct Listed((Range<usize>, u64));

impl Drop for Listed {
    fn drop(&mut self) {
        // The list is gone already if the thread ends.
        let _ = BUFFERS.try_with(|buffers| buffers.borrow_mut().retain(|it| *it != self.0));
    }
}

/// The type of lines: `str` if they have to be UTF-8, `[u8]` if not.
pub trait Line: sealed::Sealed + 'static {
    /// The record type of a line.
    type Out: Record;
    /// True if a line has to be UTF-8.
    const IS_TEXT: bool;
    /// The current line of the buffer.
    #[doc(hidden)]
    fn view(buffer: &Lines) -> <Self::Out as Record>::View<'_>;
}

mod sealed {
    pub trait Sealed {}
    impl Sealed for str {}
    impl Sealed for [u8] {}
}

impl Line for str {
    type Out = Ref<Self>;
    const IS_TEXT: bool = true;

    #[inline]
    fn view(buffer: &Lines) -> &Self {
        let Lines { line: (from, to), .. } = *buffer;
        match &buffer.content {
            Content::Text(text) => text.get(from..to).unwrap_or_default(),
            // The chunk has a line that is not UTF-8. Each line is then checked by itself, and this
            // one is valid.
            Content::Raw(bytes) => {
                bytes.get(from..to).and_then(|line| Self::from_utf8(line).ok()).unwrap_or_default()
            }
        }
    }
}

impl Line for [u8] {
    type Out = Ref<[u8]>;
    const IS_TEXT: bool = false;

    #[inline]
    fn view(buffer: &Lines) -> &[u8] {
        buffer.line()
    }
}

/// Bytes of a file that end with a whole line.
#[derive(Debug, Default)]
pub struct Lines {
    content: Content,
    /// The current line, without its line break.
    line: (usize, usize),
    /// Offset of the next line.
    next: usize,
    /// Lines that begin at or after this offset belong to the next partition.
    owned: usize,
    /// How many bytes of the buffer come from the file. The buffer is one byte longer if a missing
    /// line break was added.
    len: usize,
    /// The ranges of the records, if they may have several lines, and how many have been given.
    records: (Vec<(usize, usize)>, usize),
    /// An offset in the buffer, and how many line breaks are before it.
    breaks: (usize, u64),
    /// Set while the buffer has lines to give.
    listed: Option<Listed>,
    /// A number for the file whose lines are put into the buffer next.
    pub(crate) file: u64,
}

/// UTF-8 is checked for a whole chunk, which is several times as fast as checking line by line.
#[derive(Debug)]
enum Content {
    Text(String),
    Raw(Vec<u8>),
}

impl Default for Content {
    fn default() -> Self {
        Self::Raw(Vec::new())
    }
}

/// Result of [`Lines::advance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextLine {
    Line,
    TooLong,
    NotUtf8,
    Nothing,
}

impl Lines {
    /// Moves to the next line.
    #[inline(always)]
    pub(crate) fn advance<L: Line + ?Sized>(&mut self, line_bytes_max: usize) -> NextLine {
        if self.next >= self.owned {
            return NextLine::Nothing;
        }
        let (bytes, checked) = match &self.content {
            Content::Text(text) => (text.as_bytes(), true),
            Content::Raw(bytes) => (bytes.as_slice(), !L::IS_TEXT),
        };
        let (from, to, next) = if let Some((from, to)) = self.records.0.get(self.records.1) {
            self.records.1 += 1;
            (*from, *to, *to)
        } else {
            let from = self.next;
            let rest = bytes.get(from..).unwrap_or_default();
            let to = from + line_end(rest, 0);
            let may_have_marks = L::IS_TEXT && matches!(rest.first(), Some(0 | 0xef));
            let from = if may_have_marks { from + marks(&rest[..to - from]) } else { from };
            (from, to, to + 1)
        };
        self.line = (from, to);
        self.next = next;
        if to - from > line_bytes_max {
            return NextLine::TooLong;
        }
        if !checked && str::from_utf8(&bytes[from..to]).is_err() {
            return NextLine::NotUtf8;
        }
        NextLine::Line
    }

    /// The bytes of the current line.
    #[inline]
    pub(crate) fn line(&self) -> &[u8] {
        let (from, to) = self.line;
        self.bytes().get(from..to).unwrap_or_default()
    }

    /// Offset of the current line in the buffer.
    pub(crate) const fn line_start(&self) -> usize {
        self.line.0
    }

    /// True if one of the two lines above the current one has no value.
    #[cfg(any(feature = "csv", feature = "json"))]
    pub(crate) fn follows_gap(&self) -> bool {
        let above = self.bytes()[..self.line.0].split_inclusive(|byte| *byte == b'\n');
        above.rev().take(2).any(|line| line.iter().all(|byte| b" \r\n,;|\t".contains(byte)))
    }

    /// The bytes of the file before the next line.
    pub(crate) fn read(&self) -> &[u8] {
        self.bytes().get(..self.consumed()).unwrap_or_default()
    }

    /// The bytes of the file that belong to this partition.
    pub(crate) fn owned_bytes(&self) -> &[u8] {
        self.bytes().get(..self.owned).unwrap_or_default()
    }

    /// How many line breaks are before the current line.
    pub(crate) fn breaks_before(&mut self) -> u64 {
        let ((from, before), to) = (self.breaks, self.line.0);
        let more = self.bytes().get(from..to).unwrap_or_default();
        let breaks = before + memchr::memchr_iter(b'\n', more).count() as u64;
        self.breaks = (to, breaks);
        breaks
    }

    /// Offset of the next line in the buffer.
    pub(crate) fn consumed(&self) -> usize {
        self.next.min(self.len)
    }

    /// Takes the buffer, emptied, to fill it again.
    pub(crate) fn take(&mut self) -> Vec<u8> {
        let empty = Self { listed: self.listed.take(), file: self.file, ..Self::default() };
        let Self { content, .. } = std::mem::replace(self, empty);
        let mut bytes = match content {
            Content::Text(text) => text.into_bytes(),
            Content::Raw(bytes) => bytes,
        };
        bytes.clear();
        bytes
    }

    /// Puts the buffer back, filled with whole lines; only the last may lack its line break. Lines
    /// that begin before `owned` belong to this partition.
    pub(crate) fn put<L: Line + ?Sized>(&mut self, mut bytes: Vec<u8>, owned: u64) {
        self.len = bytes.len();
        if bytes.last().is_some_and(|last| *last != b'\n') {
            bytes.push(b'\n');
        }
        self.owned = usize::try_from(owned).unwrap_or(usize::MAX).min(self.len);
        let address = bytes.as_ptr().addr();
        let entry = (self.len > 0).then(|| (address..address + bytes.capacity(), self.file));
        if self.listed.as_ref().map(|listed| &listed.0) != entry.as_ref() {
            BUFFERS.with_borrow_mut(|buffers| buffers.extend(entry.clone()));
            self.listed = entry.map(Listed);
        }
        self.content = if L::IS_TEXT {
            text_of(bytes).map_or_else(Content::Raw, Content::Text)
        } else {
            Content::Raw(bytes)
        };
    }

    /// Makes these bytes the current line.
    pub(crate) fn put_line<L: Line + ?Sized>(&mut self, bytes: Vec<u8>) {
        let len = bytes.len();
        self.put::<L>(bytes, 0);
        self.line = (0, len);
    }

    /// Sets the ranges of the records that [`Self::put`] has put back.
    pub(crate) fn set_records(&mut self, records: Vec<(usize, usize)>) {
        if let Some((_, end)) = records.last() {
            self.owned = *end;
            self.records = (records, 0);
        }
    }

    #[inline]
    fn bytes(&self) -> &[u8] {
        match &self.content {
            Content::Text(text) => text.as_bytes(),
            Content::Raw(bytes) => bytes,
        }
    }
}

/// How many bytes in front of a line are not text. A program that continues writing behind the end
/// of a truncated file leaves zeros there, and `cat` leaves the byte-order mark of each further
/// file.
fn marks(line: &[u8]) -> usize {
    let zeros = if line.first() == Some(&0) { zeros(line) } else { 0 };
    let mark = "\u{feff}".as_bytes();
    zeros + if line[zeros..].starts_with(mark) { mark.len() } else { 0 }
}

/// True if the last line of a text has nothing but the [`END_MARK`]. Behind other letters, some
/// programs write this byte for a letter that they do not know.
pub(crate) fn is_end_mark(line: &[u8]) -> bool {
    line == [END_MARK]
}

/// Appends what `read` writes into room for this many bytes, and returns how many that are.
pub(crate) fn read_into<E>(
    buffer: &mut Vec<u8>,
    bytes: usize,
    read: impl FnOnce(&mut [u8]) -> Result<usize, E>,
) -> Result<usize, E> {
    // Without optimization, `Vec::resize` writes each byte by itself, which is slower than a read.
    const ZEROS: &[u8] = &[0; 4 * 1_024];
    let from = buffer.len();
    buffer.reserve(bytes);
    while buffer.len() < from + bytes {
        buffer.extend_from_slice(&ZEROS[..ZEROS.len().min(from + bytes - buffer.len())]);
    }
    let read = read(&mut buffer[from..]).map(|read| read.min(bytes));
    buffer.truncate(from + read.as_ref().map_or(0, |read| *read));
    read
}

/// How many zeros the bytes begin with.
#[cold]
pub(crate) fn zeros(bytes: &[u8]) -> usize {
    bytes.iter().position(|byte| *byte != 0).unwrap_or(bytes.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_has_its_room_and_leaves_what_is_there() {
        for bytes in [0, 1, 4_096, 10_000] {
            let mut buffer = b"text".to_vec();
            let read = read_into(&mut buffer, bytes, |room| {
                assert_eq!(room, vec![0_u8; bytes]);
                Ok::<_, ()>(bytes / 2)
            });
            assert_eq!(read_into(&mut buffer, bytes, |_| Err(())), Err(()));
            assert_eq!((read, buffer.len()), (Ok(bytes / 2), 4 + bytes / 2));
            assert_eq!(&buffer[..4], b"text");
        }
    }
}
