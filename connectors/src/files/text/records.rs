//! Finds where a record ends if it may have several lines: a JSON value, or a row of CSV with
//! quoted line breaks. The text comes in pieces of any size.

use crate::codecs::END_MARK;
use crate::codecs::scan::any_of;

/// How deeply the values of a record may nest, as in the decoder of JSON.
const DEPTH_MAX: usize = 128;
/// The byte-order mark, which `cat` leaves in front of the first record of each further file.
const MARK: [u8; 3] = *b"\xef\xbb\xbf";
/// Some programs write this mark in front of each JSON value, as RFC 7464 says.
const RECORD_SEPARATOR: u8 = 0x1e;

/// What a record of a text is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Framing {
    #[default]
    Lines,
    /// JSON values. The elements of an array around them are records of their own, but an array of
    /// numbers or texts in one line is a row.
    Json,
    Csv(Dialect),
}

/// The bytes that give a row of CSV its structure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Dialect {
    pub(crate) delimiter: u8,
    pub(crate) quote: Option<u8>,
    /// A quote inside of a quoted field is written twice, or behind this byte.
    pub(crate) escape: Option<u8>,
    /// Spaces around a field do not belong to it, so a quote may begin a field behind them.
    pub(crate) is_trimmed: bool,
}

impl Default for Dialect {
    fn default() -> Self {
        Self::of(b',')
    }
}

impl Dialect {
    pub(crate) const fn of(delimiter: u8) -> Self {
        Self { delimiter, quote: Some(b'"'), escape: None, is_trimmed: false }
    }
}

/// What a byte does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Nothing, or it belongs to a record that has begun.
    Inside,
    /// A record begins with it.
    Begin,
    /// It is the last byte of a record.
    Last,
    /// A record has ended before it.
    Ended,
    /// A record has ended before it, and it has to be looked at again.
    Again,
    /// What has begun is not a record.
    Dropped,
}

/// Looks at one byte after the other, and skips the text of fields.
#[derive(Clone, Debug)]
pub(crate) enum Cutter {
    Json(Json),
    Csv(Csv),
}

impl Cutter {
    /// `None` for lines, which need no cutter.
    pub(crate) fn new(framing: Framing) -> Option<Self> {
        match framing {
            Framing::Lines => None,
            Framing::Json => Some(Self::Json(Json::default())),
            Framing::Csv(mut dialect) => {
                dialect.is_trimmed &= dialect.delimiter != b' ';
                Some(Self::Csv(Csv { dialect, state: Row::Start, fields: 0 }))
            }
        }
    }

    /// # Errors
    /// What is wrong with the record that has begun, if the rest of the text cannot be told apart
    /// from it.
    #[inline]
    pub(crate) fn step(&mut self, byte: u8) -> Result<Step, &'static str> {
        match self {
            Self::Json(json) => json.step(byte),
            Self::Csv(csv) => Ok(csv.step(byte)),
        }
    }

    /// Passes the first bytes of `text` that cannot end a record or a line, and returns how many.
    /// Without `counts_fields`, [`Self::fields`] is wrong afterwards.
    #[inline]
    pub(crate) fn skip(&mut self, text: &[u8], counts_fields: bool) -> usize {
        match self {
            Self::Json(Json { token: Token::Text(false), .. }) => any_of(text, 0, *b"\"\\\n"),
            Self::Json(_) => 0,
            Self::Csv(csv) => csv.skip(text, counts_fields),
        }
    }

    /// This cutter of rows in each state that it can have in the middle of a text.
    pub(crate) fn in_any_state(&self) -> Vec<Self> {
        let Self::Csv(csv) = self else { return Vec::new() };
        let marks = [Row::Mark(1), Row::Mark(2), Row::EndMark];
        let quoted = [Row::Quoted, Row::Quote, Row::Escape];
        let states =
            [Row::Start, Row::FieldStart, Row::Field].into_iter().chain(marks).chain(quoted);
        states.map(|state| Self::Csv(Csv { state, ..*csv })).collect()
    }

    /// True if the text has the quote of this cutter of rows.
    pub(crate) fn finds_quote(&self, text: &[u8]) -> bool {
        let Self::Csv(Csv { dialect, .. }) = self else { return false };
        dialect.quote.is_some_and(|quote| memchr::memchr(quote, text).is_some())
    }

    /// True behind the line break that ends a row.
    pub(crate) fn is_between_rows(&self) -> bool {
        matches!(self, Self::Csv(Csv { state: Row::Start, .. }))
    }

    /// The dialect, if [`super::rows`] can find the rows that follow.
    #[inline]
    pub(crate) const fn before_usual_rows(&self) -> Option<Dialect> {
        match self {
            Self::Csv(Csv { state: Row::Start, dialect, .. }) if !dialect.is_trimmed => {
                Some(*dialect)
            }
            _ => None,
        }
    }

    /// True if two cutters of rows find the same rows from here on.
    pub(crate) fn agrees(&self, other: &Self) -> bool {
        matches!((self, other), (Self::Csv(one), Self::Csv(other)) if one.state == other.state)
    }

    /// Ends the text, and the record that has begun.
    ///
    /// # Errors
    /// As [`Self::step`].
    pub(crate) fn end(&self) -> Result<Step, &'static str> {
        match self {
            Self::Csv(Csv { state: Row::Quoted | Row::Escape, .. }) => {
                Err("has a quote that is not closed")
            }
            Self::Csv(Csv { state: Row::EndMark, .. }) => Ok(Step::Dropped),
            _ => Ok(Step::Ended),
        }
    }

    /// How many fields the last row has. `None` for records without fields.
    pub(crate) const fn fields(&self) -> Option<usize> {
        match self {
            Self::Csv(Csv { fields, .. }) => Some(*fields),
            Self::Json(_) => None,
        }
    }

    /// True inside a list of records, whose end is still to come.
    pub(crate) const fn is_in_list(&self) -> bool {
        matches!(self, Self::Json(Json { in_array: true, .. }))
    }
}

/// Where a row is. These are the rules of the decoder of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Row {
    Start,
    /// In front of a row, after this many bytes of a byte-order mark.
    Mark(usize),
    /// After an [`END_MARK`], which is a letter if the text continues.
    EndMark,
    FieldStart,
    Field,
    Quoted,
    /// After a quote in a quoted field: it ends the field, or it is the first of two.
    Quote,
    /// After the byte in a quoted field that says that the next one is text.
    Escape,
}

#[derive(Clone, Debug)]
pub(crate) struct Csv {
    dialect: Dialect,
    state: Row,
    /// How many fields of the present row have begun.
    fields: usize,
}

impl Csv {
    /// Passes whole fields, up to a line break. Escapes and spaces are left to [`Self::step`].
    #[inline]
    fn skip(&mut self, text: &[u8], counts_fields: bool) -> usize {
        let (quote, mut at) = (self.dialect.quote.unwrap_or(b'\n'), 0);
        loop {
            if self.state == Row::Quoted {
                at = any_of(text, at, [quote, self.dialect.escape.unwrap_or(quote), b'\n']);
            } else if self.state == Row::Field
                || self.state == Row::FieldStart && !self.dialect.is_trimmed
            {
                let from = at;
                at = any_of(text, from, [quote, b'\n', b'\r']);
                self.pass_unquoted(&text[from..at], counts_fields);
            }
            self.state = match (self.state, text.get(at)) {
                (_, None | Some(b'\n' | b'\r')) => return at,
                (Row::Quoted, Some(byte)) if *byte == quote => Row::Quote,
                (Row::Quote | Row::FieldStart, Some(byte)) if *byte == quote => Row::Quoted,
                (Row::Quote, Some(byte)) if *byte == self.dialect.delimiter => {
                    self.fields += 1;
                    Row::FieldStart
                }
                _ => return at,
            };
            at += 1;
        }
    }

    /// Passes a piece of a row that has neither a quote nor a line break.
    #[inline]
    fn pass_unquoted(&mut self, text: &[u8], counts_fields: bool) {
        if let Some(last) = text.iter().rfind(|byte| **byte != b' ' || !self.dialect.is_trimmed) {
            self.state = if *last == self.dialect.delimiter { Row::FieldStart } else { Row::Field };
        }
        if counts_fields {
            self.fields += memchr::memchr_iter(self.dialect.delimiter, text).count();
        }
    }

    #[inline]
    fn step(&mut self, byte: u8) -> Step {
        let (before, is_quote) = (self.state, self.dialect.quote == Some(byte));
        self.state = match (before, byte) {
            (Row::Quoted, _) if is_quote => Row::Quote,
            (Row::Quoted, byte) if self.dialect.escape == Some(byte) => Row::Escape,
            (Row::Quoted | Row::Escape, _) => Row::Quoted,
            (Row::Quote, _) if is_quote => Row::Quoted,
            (Row::Start, END_MARK) => Row::EndMark,
            (Row::Start, byte) if byte == MARK[0] => Row::Mark(1),
            (Row::Mark(2), byte) if byte == MARK[2] => Row::Start,
            (Row::Mark(1), byte) if byte == MARK[1] => Row::Mark(2),
            // Some programs on a Mac end rows with `\r` alone.
            (_, b'\n' | b'\r') => Row::Start,
            (_, byte) if byte == self.dialect.delimiter => Row::FieldStart,
            (Row::Start | Row::FieldStart, _) if is_quote => Row::Quoted,
            (Row::Start | Row::FieldStart, b' ') if self.dialect.is_trimmed => Row::FieldStart,
            _ => Row::Field,
        };
        let fields = if before == Row::Start { 1 } else { self.fields };
        self.fields =
            fields + usize::from(self.state == Row::FieldStart && byte == self.dialect.delimiter);
        match (before, self.state) {
            // An empty row is not a record.
            (Row::Start, Row::Start) => Step::Inside,
            (Row::Start, _) => Step::Begin,
            (Row::Mark(2), Row::Start) if byte == MARK[2] => Step::Dropped,
            (_, Row::Start) => Step::Ended,
            _ => Step::Inside,
        }
    }
}

/// What may follow in a value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Expected {
    /// Between two records.
    #[default]
    Record,
    /// The first value in an array that is not inside a record.
    First,
    Value,
    ValueOrEnd,
    Key,
    KeyOrEnd,
    Colon,
    CommaOrEnd,
}

/// The token that has begun.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Token {
    #[default]
    None,
    /// In front of a record, this many bytes of a byte-order mark.
    Mark(usize),
    /// A string, and whether the last byte escapes the next.
    Text(bool),
    /// A number or a word.
    Word,
    /// Text that is not JSON, up to the end of its line.
    Other,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Json {
    /// True between the elements of an array that stands around the records.
    in_array: bool,
    /// The objects and arrays that are open in the record.
    open: Vec<u8>,
    expected: Expected,
    token: Token,
    /// In how many lines of the record there are tokens.
    lines: u32,
    /// True if the record has no token in this line.
    is_new_line: bool,
}

const BROKEN: &str = "is not complete JSON, so what follows it may be a part of it";

impl Json {
    fn step(&mut self, byte: u8) -> Result<Step, &'static str> {
        match self.token {
            Token::Text(escaped) => return self.text(byte, escaped),
            Token::Word if !b"{}[],:\"".contains(&byte) && !byte.is_ascii_whitespace() => {
                return Ok(Step::Inside);
            }
            Token::Word => {
                self.token = Token::None;
                if self.open.is_empty() {
                    return self.after_word(byte);
                }
                self.expected = Expected::CommaOrEnd;
            }
            Token::Other if byte == b'\n' => {
                self.reset();
                return Ok(Step::Ended);
            }
            Token::Other => return Ok(Step::Inside),
            Token::Mark(2) if byte == MARK[2] => {
                self.token = Token::None;
                return Ok(Step::Dropped);
            }
            Token::Mark(1) if byte == MARK[1] => {
                self.token = Token::Mark(2);
                return Ok(Step::Inside);
            }
            Token::Mark(_) => {
                // It is a letter of some other text.
                self.token = Token::Word;
                return self.step(byte);
            }
            Token::None => {}
        }
        if byte.is_ascii_whitespace() {
            self.is_new_line |= byte == b'\n';
            return Ok(Step::Inside);
        }
        match self.expected {
            Expected::Record => Ok(self.begin(byte)),
            Expected::First => self.first(byte),
            _ => self.inside(byte),
        }
    }

    /// Decides whether an array is a record or stands around records.
    fn first(&mut self, byte: u8) -> Result<Step, &'static str> {
        if byte == b']' {
            self.reset();
            return Ok(Step::Dropped);
        }
        if !self.is_new_line && !b"{[,".contains(&byte) {
            self.open(b'[');
            return self.inside(byte);
        }
        (self.in_array, self.expected) = (true, Expected::Record);
        Ok(match self.begin(byte) {
            Step::Inside => Step::Dropped,
            step => step,
        })
    }

    /// A number or a word between records, such as `null`, has ended before this byte.
    fn after_word(&mut self, byte: u8) -> Result<Step, &'static str> {
        if byte == b'\n' || self.in_array && (b",]".contains(&byte) || byte.is_ascii_whitespace()) {
            self.reset();
            return Ok(if byte.is_ascii_whitespace() { Step::Ended } else { Step::Again });
        }
        // It is a line of some other text.
        self.token = Token::Other;
        Ok(Step::Inside)
    }

    /// Looks at the first byte after a record.
    fn begin(&mut self, byte: u8) -> Step {
        (self.lines, self.is_new_line) = (1, false);
        match byte {
            b',' | END_MARK | RECORD_SEPARATOR => return Step::Inside,
            b'[' if !self.in_array => self.expected = Expected::First,
            b']' if self.in_array => {
                self.in_array = false;
                return Step::Inside;
            }
            b'{' | b'[' => self.open(byte),
            b'"' => self.token = Token::Text(false),
            _ if byte == MARK[0] => self.token = Token::Mark(1),
            _ => self.token = Token::Word,
        }
        Step::Begin
    }

    fn open(&mut self, byte: u8) {
        self.open.push(byte);
        self.expected = if byte == b'{' { Expected::KeyOrEnd } else { Expected::ValueOrEnd };
    }

    /// Looks at the first byte of a token in an object or an array.
    fn inside(&mut self, byte: u8) -> Result<Step, &'static str> {
        use Expected::{Colon, CommaOrEnd, Key, KeyOrEnd, Value, ValueOrEnd};
        let is_object = self.open.last() == Some(&b'{');
        match (byte, self.expected) {
            (b'"', Value | ValueOrEnd | Key | KeyOrEnd) => self.token = Token::Text(false),
            (b'{' | b'[', Value | ValueOrEnd) if self.open.len() < DEPTH_MAX => self.open(byte),
            (b'}', KeyOrEnd | CommaOrEnd) if is_object => return Ok(self.close()),
            (b']', ValueOrEnd | CommaOrEnd) if !is_object => return Ok(self.close()),
            (b',', CommaOrEnd) => self.expected = if is_object { Key } else { Value },
            (b':', Colon) => self.expected = Value,
            (b'{' | b'[' | b'}' | b']' | b',' | b':', _) => return self.broken(byte),
            (_, Value | ValueOrEnd) => self.token = Token::Word,
            _ => return self.broken(byte),
        }
        self.count_line();
        Ok(Step::Inside)
    }

    fn count_line(&mut self) {
        self.lines += u32::from(std::mem::take(&mut self.is_new_line));
    }

    fn close(&mut self) -> Step {
        self.open.pop();
        if self.open.is_empty() {
            self.reset();
            return Step::Last;
        }
        self.expected = Expected::CommaOrEnd;
        self.count_line();
        Step::Inside
    }

    /// Looks at a byte of a string.
    fn text(&mut self, byte: u8, escaped: bool) -> Result<Step, &'static str> {
        match byte {
            // A string cannot have a line break.
            b'\n' => return self.broken(byte),
            b'"' if !escaped => {
                self.token = Token::None;
                if self.open.is_empty() {
                    self.reset();
                    return Ok(Step::Last);
                }
                self.expected = match self.expected {
                    Expected::Key | Expected::KeyOrEnd => Expected::Colon,
                    _ => Expected::CommaOrEnd,
                };
            }
            _ => self.token = Token::Text(byte == b'\\' && !escaped),
        }
        Ok(Step::Inside)
    }

    /// This byte cannot follow. A record that has one line, such as the last one before a crash,
    /// ends with this line. What belongs to a longer one is not known.
    fn broken(&mut self, byte: u8) -> Result<Step, &'static str> {
        if self.lines > 1 {
            return Err(BROKEN);
        }
        if byte == b'\n' {
            self.reset();
            return Ok(Step::Ended);
        }
        if self.is_new_line {
            self.reset();
            return Ok(Step::Again);
        }
        self.token = Token::Other;
        Ok(Step::Inside)
    }

    fn reset(&mut self) {
        self.open.clear();
        (self.expected, self.token) = (Expected::Record, Token::None);
    }
}

/// The places of the rows in the first bytes of a file. The last one needs a line break, unless the
/// text `is_whole`.
#[cfg(feature = "csv")]
pub(crate) fn whole_records(
    text: &[u8],
    framing: Framing,
    is_whole: bool,
) -> impl Iterator<Item = std::ops::Range<usize>> {
    let (mut cutter, mut at, mut begun) = (Cutter::new(framing), 0, None);
    std::iter::from_fn(move || {
        let cutter = cutter.as_mut()?;
        loop {
            at += cutter.skip(&text[at..], false);
            let Some(byte) = text.get(at) else {
                return Some(
                    begun.take().filter(|_| is_whole && cutter.end() == Ok(Step::Ended))?..at,
                );
            };
            at += 1;
            match cutter.step(*byte).ok()? {
                Step::Begin => begun = Some(at - 1),
                Step::Ended => return Some(begun.take()?..at - 1),
                _ => {}
            }
        }
    })
}

/// How a file of JSON is written: as lines if its first value has a line to itself. `None` if these
/// first bytes do not show it.
#[cfg(feature = "json")]
pub(crate) fn framing_of_json(text: &[u8]) -> Option<Framing> {
    let (mut json, mut has_ended) = (Json::default(), false);
    for byte in text {
        let is_mark = [b',', RECORD_SEPARATOR].contains(byte) && json.expected == Expected::Record;
        let is_mark = is_mark && json.token == Token::None;
        match json.step(*byte) {
            _ if json.in_array || json.lines > 1 || is_mark => return Some(Framing::Json),
            // The whole value can have two lines, and an array can be empty.
            Ok(Step::Last) if json.is_new_line => return Some(Framing::Json),
            Ok(Step::Dropped) if *byte == b']' => return Some(Framing::Json),
            Ok(Step::Begin) if has_ended => return Some(Framing::Json),
            Ok(Step::Last) => has_ended = true,
            Ok(Step::Ended | Step::Again) | Err(_) => return Some(Framing::Lines),
            Ok(_) if has_ended && *byte == b'\n' => return Some(Framing::Lines),
            Ok(_) => {}
        }
    }
    None
}

/// True if the first bytes of a file are JSON over several lines.
pub(crate) fn is_json_on_lines(head: &[u8]) -> bool {
    let head = head.strip_prefix(b"\xef\xbb\xbf").unwrap_or(head);
    let Some((b'{' | b'[', rest)) = head.split_first() else { return false };
    let from = rest.iter().position(|byte| !byte.is_ascii_whitespace());
    from.is_some_and(|from| rest[..from].contains(&b'\n') && b"\"{[".contains(&rest[from]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn csv(delimiter: u8, escape: Option<u8>) -> Framing {
        Framing::Csv(Dialect { escape, ..Dialect::of(delimiter) })
    }

    fn cut(framing: Framing, text: &str) -> Result<Vec<&str>, &'static str> {
        let mut cutter = Cutter::new(framing).unwrap();
        let (mut records, mut from) = (Vec::new(), None);
        for (at, byte) in text.bytes().enumerate() {
            loop {
                let step = cutter.step(byte)?;
                match step {
                    Step::Inside => {}
                    Step::Dropped => from = None,
                    Step::Begin => from = Some(at),
                    Step::Last => records.extend(from.take().map(|from| &text[from..=at])),
                    Step::Ended | Step::Again => {
                        records.extend(from.take().map(|from| text[from..at].trim_end()));
                    }
                }
                if step != Step::Again {
                    break;
                }
            }
        }
        let is_record = cutter.end()? != Step::Dropped;
        let last = from.filter(|_| is_record);
        records.extend(last.map(|from| text[from..].trim_end()));
        Ok(records)
    }

    #[test]
    fn json_values_end_where_they_do() {
        for (text, records) in [
            ("{\"a\":1}\n{\"a\":2}", &["{\"a\":1}", "{\"a\":2}"][..]),
            ("{\"a\":1}{\"a\":2},\n", &["{\"a\":1}", "{\"a\":2}"]),
            (
                "{\n \"a\": {\n  \"b\": [1, {}]\n }\n}\n{}",
                &["{\n \"a\": {\n  \"b\": [1, {}]\n }\n}", "{}"],
            ),
            (
                "[\n {\"a\": \"]}\\\"\"},\n [2], 3 , \"x, y\"\n]\n",
                &["{\"a\": \"]}\\\"\"}", "[2]", "3", "\"x, y\""],
            ),
            ("[]", &[]),
            ("[ ]\n[\n]", &[]),
            // Rows, pages of records one behind the other, and a list.
            ("[1,2]\n[\"a\", [3]]\n", &["[1,2]", "[\"a\", [3]]"]),
            ("[{\"a\":1},{\"a\":2}]\n[{\"a\":3}]", &["{\"a\":1}", "{\"a\":2}", "{\"a\":3}"]),
            ("[[1,2],[3,4]]", &["[1,2]", "[3,4]"]),
            ("[\n  1,\n  2\n]", &["1", "2"]),
            ("no json\n{\"a\":1}\n\n12\n", &["no json", "{\"a\":1}", "12"]),
            // Cut by a crash, in a string and between two tokens.
            ("{\"a\":\"x\n{\"a\":2}", &["{\"a\":\"x", "{\"a\":2}"]),
            ("{\"a\":1,\n{\"a\":2}", &["{\"a\":1,", "{\"a\":2}"]),
            ("{\"a\" 1}\n{\"a\":2}", &["{\"a\" 1}", "{\"a\":2}"]),
            ("{\"a\":1", &["{\"a\":1"]),
            // Marks of the files that `cat` has joined, of Windows and of RFC 7464.
            ("{\n}\n\u{feff}{\n}\n\u{feff}[\n{}]\n\u{1a}", &["{\n}", "{\n}", "{}"]),
            ("\u{1e}{}\n\u{1e}[2]\n", &["{}", "[2]"]),
            ("\u{ff08}a\n{}", &["\u{ff08}a", "{}"]),
        ] {
            assert_eq!(cut(Framing::Json, text).unwrap(), records, "{text}");
        }
        assert_eq!(cut(Framing::Json, "{\n\"a\": \"x\n}"), Err(BROKEN));
        assert_eq!(cut(Framing::Json, "{\n\"a\": [\n{\"a\": 1},\n}"), Err(BROKEN));
    }

    #[test]
    fn rows_end_where_they_do() {
        for (text, records) in [
            ("a,b\r\n1,\"x\ny\"\r\n", &["a,b", "1,\"x\ny\""][..]),
            ("\"a \"\"b\"\"\n\",2\n\r\n\n3,4", &["\"a \"\"b\"\"\n\",2", "3,4"]),
            ("6\" pipe,1\nx \"y\n", &["6\" pipe,1", "x \"y"]),
            ("a,b\r1,\"x\ry\"\r\r3,4", &["a,b", "1,\"x\ry\"", "3,4"]),
            ("a,b\n\u{feff}\"x\ny\",2\n\u{1a}", &["a,b", "\"x\ny\",2"]),
            ("\u{1a},b\n\u{1a}", &["\u{1a},b"]),
            // Backslashes are text, as in paths of Windows and in JSON.
            ("\"C:\\\",1\n\"a \"\"C:\\\"\", b\nc\"\n", &["\"C:\\\",1", "\"a \"\"C:\\\"\", b\nc\""]),
            ("\u{ff08}a,b\n\u{ff08}\n", &["\u{ff08}a,b", "\u{ff08}"]),
        ] {
            assert_eq!(cut(csv(b',', None), text).unwrap(), records, "{text}");
        }
        assert!(cut(csv(b';', None), "1;\"x\n2;y\n").is_err());
        for (text, records) in [
            ("\"a \\\"b\\\"\nc\",2\n3,\\\n", &["\"a \\\"b\\\"\nc\",2", "3,\\"][..]),
            ("\"C:\\\\\"\n\"\"\"\n\"\n", &["\"C:\\\\\"", "\"\"\"\n\""]),
        ] {
            assert_eq!(cut(csv(b',', Some(b'\\')), text).unwrap(), records, "{text}");
        }
        assert!(cut(csv(b',', Some(b'\\')), "\"C:\\\",1\n").is_err());
    }

    #[test]
    fn json_over_several_lines_is_recognised() {
        for (head, is_it) in [
            ("{\n  \"at\": 1", true),
            ("[\r\n {\"a\"", true),
            ("{\"a\": 1}\n{\"a\"", false),
            ("[main]\nx=1", false),
            ("{\n  int i;", false),
            ("", false),
        ] {
            assert_eq!(is_json_on_lines(head.as_bytes()), is_it, "{head}");
        }
    }

    proptest::proptest! {
        #[test]
        fn skipping_leaves_a_cutter_of_rows_where_single_steps_do(
            pieces in proptest::collection::vec(proptest::sample::select(vec![
                "a", "a field that fills half of a block", ",", ",", "\"", "\"", "\\", " ", "\n",
            ]), 0..40),
            has_escape: bool,
            is_trimmed: bool,
        ) {
            let (text, escape) = (pieces.concat(), has_escape.then_some(b'\\'));
            let dialect = Dialect { escape, is_trimmed, ..Dialect::default() };
            let mut skipping = Csv { dialect, state: Row::Start, fields: 0 };
            let (mut stepping, mut rest) = (skipping.clone(), text.as_bytes());
            while !rest.is_empty() {
                let skipped;
                (skipped, rest) = rest.split_at(skipping.skip(rest, true));
                assert!(skipped.iter().all(|byte| stepping.step(*byte) == Step::Inside));
                assert_eq!((skipping.state, skipping.fields), (stepping.state, stepping.fields));
                if let Some(byte) = rest.split_off_first() {
                    assert_eq!(skipping.step(*byte), stepping.step(*byte));
                }
            }
        }
    }
}
