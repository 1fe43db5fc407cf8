//! The tokens of a JSON text: marks, strings and numbers. `None` means that the text is not what
//! was asked for; the offset is then unspecified.

use std::ops::Range;

use gear_core::api::record::append_text;

use crate::codecs::digits::{DIGITS_THAT_FIT, Digits};
use crate::codecs::scan::{block_at, chunk, special_in_json};

/// How deeply a value that is skipped may nest: one bit of a number stands for each level.
const SKIPPED_DEPTH_MAX: u32 = u64::BITS - 1;
/// The most bytes in front of a value that are learnt.
pub(super) const LITERAL_BYTES_MAX: usize = 128;

/// The value of each hexadecimal digit, and -1 for other bytes. A branch for letters is often
/// mispredicted.
static HEX: [i8; 256] = {
    let (mut values, mut byte) = ([-1; 256], 0);
    while byte < 128 {
        if let Some(value) = (byte as u8 as char).to_digit(16) {
            values[byte] = value as i8;
        }
        byte += 1;
    }
    values
};

/// An offset in a text.
#[derive(Clone, Copy)]
pub(super) struct Tokens<'de> {
    text: &'de str,
    at: usize,
}

/// The content of a string.
pub(super) enum Text<'de, 'b> {
    /// It has no escapes, so it is a part of the input.
    Borrowed(&'de str),
    Unescaped(&'b str),
}

/// A number, as far as the grammar tells.
pub(super) struct Number {
    /// Where it is, and where its whole digits end.
    pub(super) range: Range<usize>,
    pub(super) point: usize,
    pub(super) is_negative: bool,
    pub(super) whole: Digits,
    pub(super) fraction: Digits,
    pub(super) has_exponent: bool,
}

/// Bytes that a text is expected to have.
pub(super) struct Literal {
    /// The first 16 of them, and a mask for those that there are.
    head: u128,
    mask: u128,
    bytes: Vec<u8>,
}

impl Literal {
    /// It matches no text.
    pub(super) const fn never() -> Self {
        Self { head: 1, mask: 0, bytes: Vec::new() }
    }

    /// `bytes` have no zero, and are not empty.
    pub(super) fn set(&mut self, bytes: &[u8]) {
        (self.head, self.mask) = (block_at(bytes, 0), u128::MAX >> (128 - 8 * bytes.len().min(16)));
        bytes.clone_into(&mut self.bytes);
    }

    /// Compares what follows the head.
    #[inline(never)]
    fn begins(&self, bytes: &[u8], at: usize) -> bool {
        match self.bytes.len() {
            len @ 16..=32 => block_at(bytes, at + len - 16) == block_at(&self.bytes, len - 16),
            _ => bytes[at..].starts_with(&self.bytes),
        }
    }
}

impl<'de> Tokens<'de> {
    #[inline]
    pub(super) const fn new(text: &'de str) -> Self {
        Self { text, at: 0 }
    }

    /// How many bytes have been read.
    #[inline]
    pub(super) const fn offset(&self) -> usize {
        self.at
    }

    /// Goes to an offset that it has had.
    #[inline]
    pub(super) const fn seek(&mut self, offset: usize) {
        self.at = offset;
    }

    #[inline]
    pub(super) const fn whole_text(&self) -> &'de str {
        self.text
    }

    #[inline]
    pub(super) fn text(&self, range: Range<usize>) -> Option<&'de str> {
        self.text.get(range)
    }

    /// Takes these bytes if they come next.
    #[inline(always)]
    pub(super) fn literal(&mut self, literal: &Literal) -> bool {
        let (bytes, len) = (self.text.as_bytes(), literal.bytes.len());
        let is_next = block_at(bytes, self.at) & literal.mask == literal.head
            && (len <= 16 || literal.begins(bytes, self.at));
        if is_next {
            self.at += len;
        }
        is_next
    }

    #[inline(always)]
    pub(super) fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// The first byte of the next token; `None` at the end of the text.
    #[inline(always)]
    pub(super) fn peek(&mut self) -> Option<u8> {
        loop {
            let byte = self.byte()?;
            if byte > b' ' || !matches!(byte, b' ' | b'\n' | b'\t' | b'\r') {
                return Some(byte);
            }
            self.at += 1;
        }
    }

    /// Takes a bracket, a colon, a comma or the quote that begins a string.
    #[inline(always)]
    pub(super) fn mark(&mut self, mark: u8) -> Option<()> {
        (self.byte() == Some(mark) || self.peek()? == mark).then(|| self.at += 1)
    }

    /// Takes `null`, `true` or `false`, after [`Self::peek`].
    #[inline(always)]
    pub(super) fn word<const N: usize>(&mut self, word: &[u8; N]) -> Option<()> {
        (self.text.as_bytes().get(self.at..)?.first_chunk()? == word).then(|| self.at += N)
    }

    /// Takes a string. If it has escapes, its content is put into `buffer`.
    #[inline(always)]
    pub(super) fn string<'b>(&mut self, buffer: &'b mut String) -> Option<Text<'de, 'b>> {
        self.mark(b'"')?;
        let plain = self.plain()?;
        if self.byte()? == b'"' {
            self.at += 1;
            return Some(Text::Borrowed(plain));
        }
        self.unescape(plain, buffer).map(|()| Text::Unescaped(buffer))
    }

    /// Takes the characters of a string up to its end, or to the next escape.
    #[inline(always)]
    fn plain(&mut self) -> Option<&'de str> {
        let from = self.at;
        self.at = special_in_json(self.text.as_bytes(), from);
        self.text.get(from..self.at)
    }

    fn unescape(&mut self, beginning: &str, buffer: &mut String) -> Option<()> {
        // A copy can stay in registers.
        let mut tokens = *self;
        buffer.clear();
        append_text(beginning, buffer);
        while tokens.byte()? != b'"' {
            append_text(tokens.escape()?.encode_utf8(&mut [0; 4]), buffer);
            append_text(tokens.plain()?, buffer);
        }
        self.at = tokens.at + 1;
        Some(())
    }

    /// Takes an escape, such as `\n` or `\u00e9`.
    #[inline(always)]
    fn escape(&mut self) -> Option<char> {
        let character = match self.text.as_bytes().get(self.at..self.at + 2)? {
            br"\u" => return self.code_point(),
            [b'\\', byte @ (b'"' | b'\\' | b'/')] => char::from(*byte),
            br"\b" => '\u{8}',
            br"\f" => '\u{c}',
            br"\n" => '\n',
            br"\r" => '\r',
            br"\t" => '\t',
            _ => return None,
        };
        self.at += 2;
        Some(character)
    }

    #[inline(always)]
    fn code_point(&mut self) -> Option<char> {
        let first = self.code_unit()?;
        match char::from_u32(u32::from(first)) {
            Some(character) => Some(character),
            None => char::decode_utf16([first, self.code_unit()?]).next()?.ok(),
        }
    }

    #[inline(always)]
    fn code_unit(&mut self) -> Option<u16> {
        let [b'\\', b'u', a, b, c, d] = *chunk(self.text.as_bytes(), self.at)? else { return None };
        self.at += 6;
        let value = |digit: u8| i32::from(HEX[usize::from(digit)]);
        u16::try_from(value(a) << 12 | value(b) << 8 | value(c) << 4 | value(d)).ok()
    }

    /// Takes a number.
    #[inline(always)]
    pub(super) fn number(&mut self) -> Option<Number> {
        let is_negative = self.peek()? == b'-';
        let begin = self.at;
        self.at += usize::from(is_negative);
        self.unsigned().map(|it| Number { range: begin..it.range.end, is_negative, ..it })
    }

    #[inline(always)]
    pub(super) fn unsigned(&mut self) -> Option<Number> {
        let (begin, is_negative) = (self.at, false);
        let has_zero = self.byte() == Some(b'0');
        let whole = self.digits().filter(|whole| !has_zero || whole.len == 1)?;
        let (point, mut fraction) = (self.at, Digits::default());
        if self.byte() == Some(b'.') {
            self.at += 1;
            fraction = self.digits()?;
        }
        let has_exponent = matches!(self.byte(), Some(b'e' | b'E'));
        if has_exponent {
            std::hint::cold_path();
            self.at += 1;
            self.at += usize::from(matches!(self.byte(), Some(b'+' | b'-')));
            self.digits()?;
        }
        Some(Number { range: begin..self.at, point, is_negative, whole, fraction, has_exponent })
    }

    /// The value of a number's whole digits, without the sign; `None` if it is too large.
    #[inline(always)]
    pub(super) fn whole(&self, number: &Number) -> Option<u64> {
        match number.whole {
            Digits { value, len: ..=DIGITS_THAT_FIT } => Some(value),
            Digits { len, .. } => self.text(number.point - len..number.point)?.parse().ok(),
        }
    }

    #[inline(always)]
    fn digits(&mut self) -> Option<Digits> {
        let digits = Digits::at(self.text.as_bytes(), self.at);
        self.at += digits.len;
        (digits.len > 0).then_some(digits)
    }

    /// Checks and skips a value of any kind.
    #[inline(always)]
    pub(super) fn skip(&mut self) -> Option<()> {
        self.skip_within(0)
    }

    /// The same inside of this many objects that are being skipped.
    #[inline(always)]
    pub(super) fn skip_within(&mut self, open: u32) -> Option<()> {
        // The rare kinds work on a copy, so that this one can stay in registers.
        match self.byte()? {
            b'"' => return self.skip_string(),
            b'n' => return self.word(b"null"),
            b'0'..=b'9' => return self.unsigned().map(drop),
            _ => {}
        }
        self.at = Self::end_of_value(self.text, self.at, open)?;
        Some(())
    }

    fn end_of_value(text: &'de str, at: usize, open: u32) -> Option<usize> {
        let mut tokens = Self { text, at };
        match tokens.peek()? {
            b'{' | b'[' => tokens.skip_nested(SKIPPED_DEPTH_MAX - open),
            first => tokens.skip_scalar(first),
        }?;
        Some(tokens.at)
    }

    #[inline(always)]
    fn skip_scalar(&mut self, first: u8) -> Option<()> {
        match first {
            b'"' => self.skip_string(),
            b'n' => self.word(b"null"),
            b't' => self.word(b"true"),
            b'f' => self.word(b"false"),
            _ => self.number().map(drop),
        }
    }

    #[inline(always)]
    fn skip_string(&mut self) -> Option<()> {
        self.mark(b'"')?;
        loop {
            self.at = special_in_json(self.text.as_bytes(), self.at);
            if self.byte()? == b'"' {
                self.at += 1;
                return Some(());
            }
            // Like serde_json, it does not ask that surrogates are in pairs.
            match chunk(self.text.as_bytes(), self.at)? {
                [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't'] => self.at += 2,
                _ => _ = self.code_unit()?,
            }
        }
    }

    /// Skips a key and its colon.
    #[inline(always)]
    pub(super) fn skip_key(&mut self) -> Option<()> {
        self.skip_string()?;
        self.mark(b':')
    }

    #[inline(always)]
    fn skip_nested(&mut self, depth_max: u32) -> Option<()> {
        // The lowest bit is 1 inside of an object, and 0 inside of an array.
        let (mut objects, mut depth) = (0_u64, 0);
        let end = |objects: u64| if objects & 1 == 1 { b'}' } else { b']' };
        loop {
            let first = self.peek()?;
            let is_open = matches!(first, b'{' | b'[');
            if is_open {
                self.at += 1;
                objects = (objects << 1) | u64::from(first == b'{');
                depth = Some(depth + 1).filter(|depth| *depth <= depth_max)?;
            } else {
                self.skip_scalar(first)?;
            }
            if !is_open || self.peek()? == end(objects) {
                while self.mark(b',').is_none() {
                    self.mark(end(objects))?;
                    (objects, depth) = (objects >> 1, depth - 1);
                    if depth == 0 {
                        return Some(());
                    }
                }
            }
            if objects & 1 == 1 {
                self.skip_key()?;
            }
        }
    }
}
