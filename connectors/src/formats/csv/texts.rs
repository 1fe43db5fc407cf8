//! How a text stands in a field. The writer and the reader share these rules.

use std::borrow::Cow;

use super::Style;
use super::row::{Dialect, Row};
use crate::codecs::HINT;
use crate::codecs::scan::any_of;

/// With this in front of it, a spreadsheet takes a field for text.
const GUARD: &str = "'";
/// What begins a formula in some spreadsheet. East Asian versions also take the wide forms.
const FORMULAS: [char; 11] =
    ['=', '+', '-', '@', '\t', '\r', '\n', '\u{ff1d}', '\u{ff0b}', '\u{ff0d}', '\u{ff20}'];

/// True for a text that stands for no value.
#[inline]
pub(super) fn is_null(text: &str, style: &Style) -> bool {
    text.is_empty() || style.nulls.iter().any(|null| null == text.trim())
}

/// Spreadsheets write capital letters, and databases single ones or digits.
#[inline]
pub(super) fn boolean(text: &str) -> Option<bool> {
    let is_any = |words: [&str; 3]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    if is_any(["true", "t", "1"]) {
        Some(true)
    } else {
        is_any(["false", "f", "0"]).then_some(false)
    }
}

/// True if a reader would get another text without quotes. The first column is 0.
#[inline]
pub(super) fn needs_quotes(text: &str, column: usize, style: &Style) -> bool {
    let (bytes, Dialect { delimiter, quote, .. }) = (text.as_bytes(), style.dialect);
    any_of(bytes, 0, [delimiter, b'\n', b'\r']) < bytes.len()
        || quote.is_some_and(|quote| any_of(bytes, 0, [quote; 3]) < bytes.len())
        || style.dialect.is_trimmed && (text.starts_with(' ') || text.ends_with(' '))
        || column == 0 && is_skipped(bytes)
}

/// True if a line that begins like this may be a mark or a hint, which readers of files skip.
#[inline]
fn is_skipped(bytes: &[u8]) -> bool {
    // `\.` ends the input of PostgreSQL's `COPY`.
    matches!(bytes, [0 | 0x1a, ..] | [0xef, 0xbb, 0xbf, ..] | br"\.")
        || bytes.starts_with(HINT)
        || bytes.starts_with(b"#TYPE ")
}

/// Appends a text in quotes. Each quote and escape byte gets the escape byte in front of it, or
/// else a quote.
pub(super) fn put_quoted(text: &str, quote: u8, escape: Option<u8>, out: &mut Vec<u8>) {
    let (bytes, mut at) = (text.as_bytes(), 0);
    out.push(quote);
    loop {
        let found = any_of(bytes, at, [quote, quote, escape.unwrap_or(quote)]);
        out.extend_from_slice(&bytes[at..found]);
        let Some(byte) = bytes.get(found) else { break };
        out.extend_from_slice(&[escape.unwrap_or(quote), *byte]);
        at = found + 1;
    }
    out.push(quote);
}

/// True if the quotes in a row tell a text from a missing value, as those of Gear, PostgreSQL and
/// Spark do. Other programs quote every text, also one that is missing, and also their header.
pub(super) fn has_telling_quotes(row: &Row, has_plain_header: bool, style: &Style) -> bool {
    // Without quotes, a row with one missing value would be an empty line.
    let is_empty_line = row.len() == 1 && row.get(0) == Some("");
    !is_empty_line && (style.has_quoted_texts || has_plain_header && is_plain(row, style))
}

/// True if a row has no quotes that Gear would leave out.
pub(super) fn is_plain(row: &Row, style: &Style) -> bool {
    row.in_quotes().iter().all(|column| {
        let text = row.get(*column).unwrap_or_default();
        is_null(text, style) || needs_quotes(text, *column, style)
    })
}

/// The text as it is written if the style keeps spreadsheets from taking it for a formula.
#[inline]
pub(super) fn guarded<'t>(text: &'t str, style: &Style) -> Cow<'t, str> {
    if !style.escapes_formulas || !cells(text).any(is_formula) {
        return Cow::Borrowed(text);
    }
    cells(text).flat_map(|cell| [if is_formula(cell) { GUARD } else { "" }, cell]).collect()
}

/// The text from which [`guarded`] has made this one.
#[inline]
pub(super) fn unguarded<'t>(text: &'t str, style: &Style) -> Cow<'t, str> {
    if !style.escapes_formulas || !text.contains(GUARD) {
        return Cow::Borrowed(text);
    }
    let plain =
        |cell: &'t str| cell.strip_prefix(GUARD).filter(|it| is_formula(it)).unwrap_or(cell);
    cells(text).map(plain).collect()
}

/// A spreadsheet that expects another delimiter than the file has cuts a text into these cells.
fn cells(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive([';', ',', '\t', '\n'])
}

/// Spreadsheets may drop spaces and quotes in front of a formula. A text that has the guard already
/// gets a second one, so that the reader can always remove one.
fn is_formula(text: &str) -> bool {
    text.trim_start_matches(['\'', ' ', '"']).starts_with(FORMULAS)
}
