//! The quick way for the usual row. It finds the ends of all fields 64 bytes at a time, and copies
//! nothing.
//!
//! Invariant: if it gives a record, [`Plan::decode`] gives the same one.

use gear_core::time::EventTime;
use serde::Deserialize;
use serde::de::Visitor;

use super::dialect::Plan;
use super::numbers::Numbers;
use super::row::Dialect;
use super::{Style, texts};
use crate::codecs::DECODED_BYTES_MAX;
use crate::codecs::cells::{Cell, Selection, Unusual};
use crate::codecs::digits::{DIGITS_THAT_FIT, Digits};
use crate::codecs::doubts::note_bare_time;
use crate::codecs::lending::Lender;
use crate::codecs::scan::{any_of, bitmask_of, chunk};
use crate::codecs::shape::Shape;
use crate::files::text::rows::Quotes;

/// What the rows of a file have in common with one that the type has accepted.
#[derive(Clone)]
pub(super) struct Usual {
    selection: Selection<usize>,
    width: usize,
    /// A row whose first field is one of these may be a header.
    names: Vec<String>,
    /// True if quotes can tell an empty text from a missing value.
    may_quotes_tell: bool,
}

impl Usual {
    /// `None` if the file or the type always needs the full decoder.
    pub(super) fn new(plan: &Plan, shape: Shape, is_derived: bool, width: usize) -> Option<Self> {
        let (style, columns) = (&plan.style, plan.columns.as_ref());
        let Dialect { delimiter, quote, is_trimmed, .. } = style.dialect;
        let is_mark = |byte: u8| byte.is_ascii() && !byte.is_ascii_alphanumeric();
        let is_plain = is_mark(delimiter) && quote.is_none_or(|it| is_mark(it) && it != delimiter);
        let selection = match (shape, columns) {
            _ if is_trimmed || style.escapes_formulas || !is_plain => return None,
            (Shape::Struct(_), _) if !is_derived => return None,
            (Shape::Struct(fields), Some(columns)) => {
                Selection::by_names(fields, columns.names.as_ref().ok()?.iter().zip(0..))
            }
            (Shape::Struct(_), None) => Selection::in_order(0..width),
            (Shape::Tuple, _) if width > 1 => Selection::in_order(0..width),
            _ => return None,
        };
        let names = match columns {
            Some(columns) => vec![columns.written.get(0)?.to_owned()],
            None => shape.fields().iter().map(|field| (*field).to_owned()).collect(),
        };
        let may_quotes_tell = style.has_quoted_texts || columns.is_some_and(|it| it.is_plain);
        Some(Self { selection, width, names, may_quotes_tell })
    }

    /// Decodes a row without line breaks outside of quotes. `starts` is a buffer.
    #[inline(always)]
    pub(super) fn decode<'de, V: Deserialize<'de>>(
        &self,
        row: &'de str,
        style: &Style,
        starts: &mut Vec<u32>,
        lender: Lender<'de>,
    ) -> Option<V> {
        let has_quotes = self.split(row.as_bytes(), style, starts)?;
        let (starts, row) = (&starts[..], &Row { text: row, style, lender, usual: self });
        self.selection.decode(
            #[inline(always)]
            |column: &usize| {
                let [from, next] = *starts.get(*column..)?.first_chunk()?;
                let (from, to) = (from as usize, next as usize - 1);
                let is_quoted =
                    has_quotes && row.text.as_bytes().get(from) == style.dialect.quote.as_ref();
                let quote = usize::from(is_quoted);
                Some(Field { row, from: from + quote, to: to - quote, is_quoted })
            },
        )
    }

    /// Finds where the fields start, and whether the row has quotes. `None` if it is unusual.
    fn split(&self, mut row: &[u8], style: &Style, starts: &mut Vec<u32>) -> Option<bool> {
        let Dialect { delimiter, quote, escape, .. } = style.dialect;
        if style.ends_with_delimiter {
            row = row.strip_suffix(&[delimiter])?;
        }
        // Other bytes may be blanks, or a byte-order mark.
        let is_value = |byte: &u8| {
            matches!(byte, b'#'..=b'~' | 0xc3..=0xe0 | 0xe4..=0xee)
                && *byte != delimiter
                && Some(*byte) != quote
        };
        let has_value = is_value(row.first()?) || row[0] != 0xef && row.iter().any(is_value);
        if row.len() >= DECODED_BYTES_MAX || !has_value {
            return None;
        }
        if starts.len() < self.width + 64 + 8 {
            starts.resize(self.width + 64 + 8, 0);
        }
        let (mut count, mut quotes, mut has_quotes) = (1, Quotes::new(), false);
        let mut padded = [0; 64];
        let last = row.last_chunk().unwrap_or_else(|| {
            padded[64 - row.len()..].copy_from_slice(row);
            &padded
        });
        for at in (0..row.len()).step_by(64) {
            // The last block overlaps what has been searched.
            let left = row.len() - at;
            let (block, shift) = chunk(row, at).map_or_else(|| (last, 64 - left), |it| (it, 0));
            let mut ends = bitmask_of(block, delimiter) >> shift;
            let marks = quote.map_or(0, |quote| bitmask_of(block, quote) >> shift);
            if marks != 0 || quotes.is_open() {
                let end = if left < 64 { 1 << left } else { 0 };
                let (inside, 0) = quotes.look(marks, ends | end) else { return None };
                (ends, has_quotes) = (ends & !inside, true);
            } else {
                quotes.pass(ends >> 63 == 1);
            }
            let mut to = count;
            count += ends.count_ones() as usize;
            // Writing too many entries is quicker than a branch on their number.
            while ends != 0 {
                for start in starts.get_mut(to..)?.first_chunk_mut::<4>()? {
                    *start = at as u32 + 1 + ends.trailing_zeros();
                    ends &= ends.wrapping_sub(1);
                }
                to += 4;
            }
        }
        *starts.get_mut(count).filter(|_| count == self.width && !quotes.is_inside())? =
            row.len() as u32 + 1;
        // With a tab or a bar between fields, a quote may have swallowed other rows.
        let doubt = matches!(delimiter, b'\t' | b'|').then_some(b'\n');
        let has = |byte: Option<u8>| byte.is_some_and(|it| any_of(row, 0, [it; 3]) < row.len());
        if has_quotes && (has(escape) || has(doubt)) {
            return None;
        }
        let first = &row[..starts[1] as usize - 1];
        let is_quoted = has_quotes && first.first() == quote.as_ref();
        let first = if is_quoted { &first[1..first.len() - 1] } else { first };
        let is_name = |name: &String| {
            name.as_bytes().first() == first.first()
                && (name.as_bytes() == first
                    || quote.is_some_and(|it| name.as_bytes().contains(&it)))
        };
        (!self.names.iter().any(is_name)).then_some(has_quotes)
    }
}

struct Row<'de, 'r> {
    text: &'de str,
    style: &'r Style,
    usual: &'r Usual,
    lender: Lender<'de>,
}

/// The place of a field, without its quotes.
struct Field<'de, 'r> {
    row: &'r Row<'de, 'r>,
    from: usize,
    to: usize,
    is_quoted: bool,
}

impl<'de> Field<'de, '_> {
    /// True if it has a minus, and the digits behind that, if there are some.
    #[inline(always)]
    fn whole(&self) -> Option<(bool, Digits, usize)> {
        let bytes = self.row.text.as_bytes();
        let is_negative = *bytes.get(self.from)? == b'-';
        let from = self.from + usize::from(is_negative);
        let digits = Digits::at(bytes, from);
        (1..=DIGITS_THAT_FIT).contains(&digits.len).then_some((
            is_negative,
            digits,
            from + digits.len,
        ))
    }

    /// A number in any form that Rust reads.
    #[inline(never)]
    fn parsed<N: std::str::FromStr>(&self) -> Option<N> {
        self.text().filter(|_| self.row.style.numbers.has_point())?.parse().ok()
    }

    #[inline(never)]
    fn unquoted(&self, text: &'de str) -> Option<&'de str> {
        let (quote, bytes) = (self.row.style.dialect.quote?, text.as_bytes());
        let mut found = any_of(bytes, 0, [quote; 3]);
        if found == bytes.len() {
            return Some(text);
        }
        let (copy, mut len) = (self.row.lender.bytes(bytes), found);
        while found < bytes.len() {
            let next = any_of(bytes, found + 2, [quote; 3]);
            copy.copy_within(found + 1..next, len);
            (len, found) = (len + next - found - 1, next);
        }
        simdutf8::basic::from_utf8(&copy[..len]).ok()
    }
}

impl<'de> Cell<'de> for Field<'de, '_> {
    #[inline(always)]
    fn is_null(&self) -> Option<bool> {
        let style = self.row.style;
        let is_null =
            self.from == self.to || !style.nulls.is_empty() && texts::is_null(self.text()?, style);
        (!is_null || !self.is_quoted || !self.row.usual.may_quotes_tell).then_some(is_null)
    }

    #[inline(always)]
    fn integer(&self) -> Option<i128> {
        let (is_negative, digits, end) = self.whole()?;
        // pandas writes integers like this if a column has gaps.
        let has_zero =
            || self.row.style.numbers.has_point() && self.row.text.get(end..self.to) == Some(".0");
        if end != self.to && !has_zero() || is_negative && digits.value == 0 {
            return None;
        }
        Some(if is_negative { -i128::from(digits.value) } else { digits.value.into() })
    }

    #[inline]
    fn single(&self) -> Option<f32> {
        self.parsed()
    }

    #[inline(always)]
    fn double(&self) -> Option<f64> {
        let (bytes, numbers) = (self.row.text.as_bytes(), self.row.style.numbers);
        let Some((is_negative, whole, point)) = self.whole() else { return self.parsed() };
        let has_mark = point < self.to
            && match bytes[point] {
                b'.' => numbers.has_point(),
                mark => mark == b',' && numbers == Numbers::Comma,
            };
        let fraction = if has_mark { Digits::at(bytes, point + 1) } else { Digits::default() };
        let end = point + fraction.len + usize::from(fraction.len > 0);
        match whole.with_fraction(fraction).filter(|_| end == self.to) {
            Some(float) => Some(if is_negative { -float } else { float }),
            None => self.parsed(),
        }
    }

    #[inline]
    fn boolean(&self) -> Option<bool> {
        texts::boolean(self.text()?)
    }

    #[inline(always)]
    fn text(&self) -> Option<&'de str> {
        let text = self.row.text.get(self.from..self.to)?;
        if self.is_quoted { self.unquoted(text) } else { Some(text) }
    }

    #[inline(always)]
    fn time(&self) -> Option<EventTime> {
        let text = self.row.text.get(self.from..self.to)?;
        if text.as_bytes().get(13) == Some(&b':') {
            return text.parse().ok();
        }
        let (_, _, end) = self.whole()?;
        let micros = i64::try_from(self.integer().filter(|_| end == self.to)?).ok()?;
        note_bare_time(micros);
        Some(EventTime(micros))
    }

    /// The times of other libraries ask like this.
    #[inline]
    fn any<V: Visitor<'de>>(&self, visitor: V) -> Result<V::Value, Unusual> {
        visitor.visit_borrowed_str(self.text().filter(|it| it.contains(':')).ok_or(Unusual)?)
    }
}
