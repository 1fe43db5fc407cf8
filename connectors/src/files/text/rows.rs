//! Finds the usual rows of CSV 64 bytes at a time (Langdale and Lemire, "Parsing gigabytes of JSON
//! per second", 2019). The cutter, which looks at single bytes, takes all others.

use super::records::Dialect;
use crate::codecs::END_MARK;
use crate::codecs::scan::{bitmask_of, chunk};

/// Tells which bytes are inside of quotes, by counting these. That is right if each quote opens a
/// field, closes it or is doubled. Its fields say what the last byte of the block before was.
pub(crate) struct Quotes {
    /// All bits are set inside of quotes.
    was_inside: u64,
    may_open: u64,
    has_closed: u64,
}

impl Quotes {
    /// At the beginning of a row.
    pub(crate) const fn new() -> Self {
        Self { was_inside: 0, may_open: 1, has_closed: 0 }
    }

    /// True if the next block needs a look although it has no quote.
    #[inline(always)]
    pub(crate) const fn is_open(&self) -> bool {
        self.was_inside | self.has_closed != 0
    }

    #[cfg(feature = "csv")]
    #[inline(always)]
    pub(crate) const fn is_inside(&self) -> bool {
        self.was_inside != 0
    }

    /// Passes a block that needs no look. A field may have ended with its last byte.
    #[inline(always)]
    pub(crate) const fn pass(&mut self, has_ended: bool) {
        self.may_open = has_ended as u64;
    }

    /// The bits of a block that are inside of quotes, and those at which counting goes wrong.
    /// `ends` are the bytes that end a field if they are outside.
    #[inline(always)]
    pub(crate) const fn look(&mut self, quotes: u64, ends: u64) -> (u64, u64) {
        let (mut inside, mut shift) = (quotes, 1);
        while shift < 64 {
            (inside, shift) = (inside ^ inside << shift, 2 * shift);
        }
        inside ^= self.was_inside;
        let (ends, opens, closes) = (ends & !inside, quotes & inside, quotes & !inside);
        let behind_close = closes << 1 | self.has_closed;
        let wrong =
            opens & !(ends << 1 | self.may_open | behind_close) | behind_close & !(ends | opens);
        self.was_inside = (inside.cast_signed() >> 63).cast_unsigned();
        (self.may_open, self.has_closed) = (ends >> 63, closes >> 63);
        (inside, wrong)
    }
}

/// Calls `found` with the beginning and the end of each row from `from` on, until it returns false,
/// or up to an unusual row. Returns where that row begins, and the number of line breaks before it.
#[inline]
pub(super) fn usual_rows(
    text: &[u8],
    from: usize,
    dialect: Dialect,
    mut found: impl FnMut(usize, usize) -> bool,
) -> (usize, u64) {
    let (mut begin, mut lines, mut at, mut quotes) = (from, 0, from, Quotes::new());
    while let Some(block) = chunk(text, at) {
        let breaks = bitmask_of(block, b'\n');
        let (mut ends, mut wrong) = (breaks | bitmask_of(block, b'\r'), 0);
        let marks = dialect.quote.map_or(0, |quote| bitmask_of(block, quote));
        if marks != 0 || quotes.is_open() {
            let inside;
            (inside, wrong) = quotes.look(marks, ends | bitmask_of(block, dialect.delimiter));
            wrong |= inside & breaks | dialect.escape.map_or(0, |escape| bitmask_of(block, escape));
            ends &= !inside & wrong.wrapping_sub(1) & !wrong;
        } else {
            quotes.pass(ends >> 63 == 1 || block[63] == dialect.delimiter);
        }
        while ends != 0 {
            let end = at + ends.trailing_zeros() as usize;
            if end > begin && (matches!(text[begin], END_MARK | 0xef) || !found(begin, end)) {
                return (begin, lines);
            }
            (begin, lines, ends) =
                (end + 1, lines + u64::from(text[end] == b'\n'), ends & (ends - 1));
        }
        if wrong != 0 {
            break;
        }
        at += 64;
    }
    (begin, lines)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::records::{Framing, whole_records};
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]
        #[test]
        fn the_rows_are_the_first_ones_of_the_cutter(
            text in "(a|a long text|,|,\"b,\"\"\r\",|\n|\r\n){0,60}\
                [\"\\\\\u{1a}\u{feff}]?(a|,|\"|\n){70}",
            escape in prop::option::of(Just(b'\\')),
        ) {
            let (text, dialect) = (text.as_bytes(), Dialect { escape, ..Dialect::of(b',') });
            let mut rows = Vec::new();
            let (end, lines) = usual_rows(text, 0, dialect, |from, to| {
                rows.push(from..to);
                true
            });
            let all = whole_records(text, Framing::Csv(dialect), false);
            prop_assert_eq!(rows, all.take_while(|row| row.start < end).collect::<Vec<_>>());
            prop_assert_eq!(lines as usize, memchr::memchr_iter(b'\n', &text[..end]).count());
        }
    }
}
