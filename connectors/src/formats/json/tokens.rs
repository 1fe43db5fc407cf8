//! The tokens of a JSON text: marks, strings and numbers. `None` means that the text is not what
//! was asked for; the place is then unspecified.

use crate::scan::special_in_json;

/// How deeply a value that is skipped may nest: one bit of a number stands for each level.
const SKIPPED_DEPTH_MAX: u32 = u64::BITS - 1;
/// A number of this many digits always fits into a `u64`.
const DIGITS_THAT_FIT: usize = 19;

/// A place in a text.
#[derive(Clone)]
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
pub(super) struct Number<'de> {
    pub(super) text: &'de str,
    /// The value of the digits in front of the point, without the sign; `None` if it is too large.
    pub(super) whole: Option<u64>,
    /// The fraction and the exponent, such as `.5e3`.
    pub(super) rest: &'de [u8],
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

    /// What was read since an offset.
    #[inline]
    pub(super) fn since(&self, offset: usize) -> &'de [u8] {
        self.text.as_bytes().get(offset..self.at).unwrap_or_default()
    }

    #[inline(always)]
    fn byte(&self) -> Option<u8> {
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
    #[inline]
    pub(super) fn word(&mut self, word: &[u8]) -> Option<()> {
        self.text.as_bytes().get(self.at..)?.starts_with(word).then(|| self.at += word.len())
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
        buffer.clear();
        buffer.reserve(beginning.len() + self.text.len() - self.at);
        buffer.push_str(beginning);
        while self.byte()? != b'"' {
            buffer.push(self.escape()?);
            buffer.push_str(self.plain()?);
        }
        self.at += 1;
        Some(())
    }

    /// Takes an escape, such as `\n` or `\u00e9`.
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

    fn code_point(&mut self) -> Option<char> {
        let first = self.code_unit()?;
        match char::from_u32(u32::from(first)) {
            Some(character) => Some(character),
            None => char::decode_utf16([first, self.code_unit()?]).next()?.ok(),
        }
    }

    fn code_unit(&mut self) -> Option<u16> {
        let digits = self.text.as_bytes().get(self.at..self.at + 6)?.strip_prefix(br"\u")?;
        self.at += 6;
        let value = |digit: &u8| char::from(*digit).to_digit(16);
        digits.iter().try_fold(0, |unit, digit| Some((unit << 4) | value(digit)? as u16))
    }

    /// Takes a number.
    #[inline(always)]
    pub(super) fn number(&mut self) -> Option<Number<'de>> {
        let is_negative = self.peek()? == b'-';
        let begin = self.at;
        self.at += usize::from(is_negative);
        let (from, mut whole) = (self.at, 0_u64);
        while let Some(digit @ b'0'..=b'9') = self.byte() {
            whole = whole.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
            self.at += 1;
        }
        let (bytes, point) = (self.text.as_bytes(), self.at);
        let whole = match bytes.get(from..point)? {
            [] | [b'0', _, ..] => return None,
            digits if digits.len() <= DIGITS_THAT_FIT => Some(whole),
            _ => self.text.get(from..point)?.parse().ok(),
        };
        if self.byte() == Some(b'.') {
            self.at += 1;
            self.digits()?;
        }
        if matches!(self.byte(), Some(b'e' | b'E')) {
            self.at += 1;
            self.at += usize::from(matches!(self.byte(), Some(b'+' | b'-')));
            self.digits()?;
        }
        let (text, rest) = (self.text.get(begin..self.at)?, bytes.get(point..self.at)?);
        Some(Number { text, whole, rest })
    }

    #[inline(always)]
    fn digits(&mut self) -> Option<()> {
        let from = self.at;
        while matches!(self.byte(), Some(b'0'..=b'9')) {
            self.at += 1;
        }
        (self.at > from).then_some(())
    }

    /// Checks and skips a value of any kind.
    #[inline(always)]
    pub(super) fn skip(&mut self) -> Option<()> {
        match self.peek()? {
            b'{' | b'[' => self.skip_nested(),
            first => self.skip_scalar(first),
        }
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
            self.escape()?;
        }
    }

    fn skip_nested(&mut self) -> Option<()> {
        // The lowest bit is 1 inside of an object, and 0 inside of an array.
        let (mut objects, mut depth) = (0_u64, 0);
        let end = |objects: u64| if objects & 1 == 1 { b'}' } else { b']' };
        loop {
            let first = self.peek()?;
            let is_open = matches!(first, b'{' | b'[');
            if is_open {
                self.at += 1;
                objects = (objects << 1) | u64::from(first == b'{');
                depth = Some(depth + 1).filter(|depth| *depth <= SKIPPED_DEPTH_MAX)?;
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
                self.skip_string()?;
                self.mark(b':')?;
            }
        }
    }
}
