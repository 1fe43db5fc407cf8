//! The fields of a row, and how a row is split into them.
//!
//! The rules are those of the crate csv. A field is quoted if it begins with a quote, and any other
//! quote is text. A line break outside of quotes ends the row.

use std::ops::Range;

use super::FIELDS_MAX;
use crate::codecs::scan::{any_of, delimiters};
pub(super) use crate::files::text::records::Dialect;

/// Room for this many fields spares a new row most of its growth.
const FIELDS_USUAL: usize = 16;

/// The bytes of a row, which may be known to be text.
pub(super) trait Written: AsRef<[u8]> {
    fn text(&self) -> Option<&str>;
}

impl Written for [u8] {
    fn text(&self) -> Option<&str> {
        simdutf8::basic::from_utf8(self).ok()
    }
}

impl Written for str {
    fn text(&self) -> Option<&str> {
        Some(self)
    }
}

/// Texts, one for each column. Its buffers serve one row after the other.
#[derive(Clone, Debug, Default)]
pub(super) struct Row {
    /// The row as it was written, and behind it the fields that are not a piece of it.
    text: String,
    fields: Vec<Range<usize>>,
    /// The numbers of the fields that were written in quotes, in their order.
    quoted: Vec<usize>,
    /// The field whose quotes are being removed.
    unquoted: Vec<u8>,
}

/// What [`Row::split`] has found beside the fields.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Split {
    /// How many bytes the row has, with the first byte of its line break.
    pub(super) len: usize,
    /// The first field that is not UTF-8. Such fields are left empty.
    pub(super) not_utf8: Option<usize>,
    /// True if text follows the closing quote of a field.
    pub(super) is_irregular: bool,
}

/// Why a text does not begin with a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoRow {
    Empty,
    TooWide,
    /// The field with this number has no closing quote.
    Unclosed(usize),
}

impl Row {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.fields.len()
    }

    #[inline]
    pub(super) fn get(&self, field: usize) -> Option<&str> {
        self.text.get(self.fields.get(field)?.clone())
    }

    #[inline]
    pub(super) fn iter(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(|field| &self.text[field.clone()])
    }

    /// The numbers of the fields that were written in quotes, in their order.
    #[inline]
    pub(super) fn in_quotes(&self) -> &[usize] {
        &self.quoted
    }

    pub(super) fn forget_quotes(&mut self) {
        self.quoted.clear();
    }

    /// Removes the last field if it is empty, and not the only one. True if it has done so.
    pub(super) fn pop_empty(&mut self) -> bool {
        let last = self.len().saturating_sub(1);
        let is_plain = last > 0 && self.quoted.last() != Some(&last);
        self.fields.pop_if(|field| is_plain && field.start == field.end).is_some()
    }

    /// The same fields without the spaces around them.
    pub(super) fn trimmed(&self) -> Self {
        self.iter().map(str::trim).collect()
    }

    fn push(&mut self, field: &str) {
        self.fields.push(self.text.len()..self.text.len() + field.len());
        self.text.push_str(field);
    }

    /// Takes the fields of the first row in `bytes`.
    pub(super) fn split(&mut self, bytes: &[u8], dialect: Dialect) -> Result<Split, NoRow> {
        self.split_text(bytes, bytes.text(), dialect)
    }

    /// As [`Self::split`]. `text` has the same bytes if they are UTF-8.
    pub(super) fn split_text(
        &mut self,
        bytes: &[u8],
        text: Option<&str>,
        dialect: Dialect,
    ) -> Result<Split, NoRow> {
        self.text.clear();
        self.fields.clear();
        self.quoted.clear();
        self.fields.reserve(FIELDS_USUAL);
        let mark = if bytes.starts_with("\u{feff}".as_bytes()) { 3 } else { 0 };
        let first = bytes[mark..].iter().position(|byte| !matches!(byte, b'\r' | b'\n'));
        let mut at = mark + first.ok_or(NoRow::Empty)?;
        // Another byte than ASCII could stand inside of a character.
        let is_ascii = dialect.delimiter.is_ascii() && dialect.quote.is_none_or(|it| it.is_ascii());
        let whole = text.filter(|_| is_ascii);
        self.text.push_str(whole.unwrap_or_default());
        let ends = [dialect.delimiter, b'\n', b'\r'];
        let mut split = Split::default();
        loop {
            // Up to the next quote, each delimiter ends a field.
            let stops = [dialect.quote.unwrap_or(b'\n'), b'\n', b'\r'];
            if whole.is_some() && bytes.get(at) != Some(&stops[0]) {
                delimiters(bytes, at, dialect.delimiter, stops, |end| {
                    self.fields.push(std::mem::replace(&mut at, end + 1)..end);
                    self.fields.len() < FIELDS_MAX
                });
            }
            if self.fields.len() >= FIELDS_MAX {
                return Err(NoRow::TooWide);
            }
            let quote = dialect.quote.filter(|quote| bytes.get(at) == Some(quote));
            if quote.is_some() {
                self.quoted.push(self.fields.len());
            }
            let (piece, end) = match quote {
                Some(quote) => match whole.and_then(|it| self.usual_quoted(it, at + 1, dialect)) {
                    Some((piece, end)) => (Some(piece), end),
                    None => self.quoted(bytes, at + 1, quote, dialect, &mut split)?,
                },
                None => {
                    let end = any_of(bytes, at, ends);
                    (Some(at..end), end)
                }
            };
            match piece {
                Some(piece) if whole.is_some() => self.fields.push(piece),
                piece => self.copy(piece.map(|piece| &bytes[piece]), &mut split),
            }
            at = end + 1;
            if bytes.get(end) != Some(&dialect.delimiter) {
                return Ok(Split { len: at.min(bytes.len()), ..split });
            }
        }
    }

    /// Reads a field of a text as [`Self::quoted`] does, if it has no escape and ends with its
    /// closing quote. The place is one in `text`, where a field with quotes in it is appended.
    #[inline]
    fn usual_quoted(
        &mut self,
        row: &str,
        from: usize,
        dialect: Dialect,
    ) -> Option<(Range<usize>, usize)> {
        let quote = dialect.quote.filter(|_| dialect.escape.is_none())?;
        let (bytes, begin, mut at) = (row.as_bytes(), self.text.len(), from);
        loop {
            let found = any_of(bytes, at, [quote; 3]);
            match *bytes.get(found..)? {
                [_, next, ..] if next == quote => self.text.push_str(row.get(at..=found)?),
                [_, next, ..] if ![dialect.delimiter, b'\n', b'\r'].contains(&next) => return None,
                [] => return None,
                _ if at == from => return Some((from..found, found + 1)),
                _ => {
                    self.text.push_str(row.get(at..found)?);
                    return Some((begin..self.text.len(), found + 1));
                }
            }
            at = found + 2;
        }
    }

    /// Reads the field whose text begins at `from`, behind a quote. Returns where the field ends,
    /// and the place of its text; or no place if that text is in `unquoted`.
    fn quoted(
        &mut self,
        bytes: &[u8],
        from: usize,
        quote: u8,
        dialect: Dialect,
        split: &mut Split,
    ) -> Result<(Option<Range<usize>>, usize), NoRow> {
        let unclosed = NoRow::Unclosed(self.fields.len());
        let ends = [dialect.delimiter, b'\n', b'\r'];
        let mut at = from;
        self.unquoted.clear();
        loop {
            let found = any_of(bytes, at, [quote, quote, dialect.escape.unwrap_or(quote)]);
            let (byte, next) = (*bytes.get(found).ok_or(unclosed)?, bytes.get(found + 1));
            let is_closed = byte == quote && next != Some(&quote);
            let is_end = next.is_none_or(|next| ends.contains(next));
            if is_closed && is_end && at == from {
                return Ok((Some(from..found), found + 1));
            }
            self.unquoted.extend_from_slice(&bytes[at..found]);
            if is_closed {
                let end = any_of(bytes, found + 1, ends);
                self.unquoted.extend_from_slice(&bytes[found + 1..end]);
                split.is_irregular |= !is_end;
                return Ok((None, end));
            }
            self.unquoted.push(*next.ok_or(unclosed)?);
            at = found + 2;
        }
    }

    /// Adds these bytes as a field, or else those in `unquoted`.
    fn copy(&mut self, bytes: Option<&[u8]>, split: &mut Split) {
        let unquoted = std::mem::take(&mut self.unquoted);
        let text = str::from_utf8(bytes.unwrap_or(&unquoted));
        if text.is_err() {
            split.not_utf8.get_or_insert(self.len());
        }
        self.push(text.unwrap_or_default());
        self.unquoted = unquoted;
    }
}

impl PartialEq for Row {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        let lengths = self.fields.iter().map(Range::len);
        lengths.eq(other.fields.iter().map(Range::len)) && self.iter().eq(other.iter())
    }
}

impl<S: AsRef<str>> FromIterator<S> for Row {
    fn from_iter<I: IntoIterator<Item = S>>(fields: I) -> Self {
        let mut row = Self::default();
        fields.into_iter().for_each(|field| row.push(field.as_ref()));
        row
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]
        #[test]
        fn rows_are_split_as_the_crate_csv_does(
            pieces in prop::collection::vec(prop::sample::select(vec![
                &b"a"[..], b"a long text of a field", b",", b",", b"\"", b"\"", b"\\", b"\r", b"\n",
                b" ", b"\xc3\xa9", b"\xa9", b"\xff",
            ]), 0..14),
            delimiter in prop::sample::select(b",,,\xa9".as_slice()),
            quote in prop::option::weighted(0.9, Just(b'"')),
            escape in prop::option::of(Just(b'\\')),
        ) {
            let bytes = pieces.concat();
            // Without an open quote, the marker is a row of its own.
            let marked = [&bytes[..], b"\nend"].concat();
            let mut reader = ::csv::ReaderBuilder::new();
            reader.has_headers(false).flexible(true).delimiter(delimiter);
            let reader = reader.quoting(quote.is_some()).escape(escape).from_reader(&marked[..]);
            let expected = reader.into_byte_records().next().unwrap().unwrap();
            let mut row = Row::default();
            match row.split(&bytes, Dialect { quote, escape, ..Dialect::of(delimiter) }) {
                Ok(split) => {
                    let texts = expected.iter().map(str::from_utf8);
                    prop_assert_eq!(split.not_utf8, texts.clone().position(|it| it.is_err()));
                    prop_assert_eq!(row, texts.map(Result::unwrap_or_default).collect::<Row>());
                }
                Err(NoRow::Empty) => prop_assert_eq!(&expected[0], b"end"),
                Err(NoRow::Unclosed(field)) => prop_assert!(expected[field].ends_with(b"\nend")),
                Err(NoRow::TooWide) => prop_assert!(false),
            }
        }
    }
}
