//! Decodes ordinary JSON in one pass, and leaves everything else to serde_json.
//!
//! Invariant: if [`Parser::value`] gives a value, serde_json gives the same one. So the parser
//! never explains anything. It gives up on invalid text and on rare types, and the caller then asks
//! serde_json, whose result or reason counts.

use std::ops::Range;
use std::sync::LazyLock;

use gear_core::time::EventTime;
use serde::de::value::{BorrowedStrDeserializer, MapAccessDeserializer, StrDeserializer};
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor,
};
use serde::forward_to_deserialize_any;
use serde_json::Error;

use super::PRIVATE;
use super::keys::{self, Alike};
use super::tokens::{Number, Text, Tokens};
use crate::formats::doubts::note_bare_time;

/// Deeper values are left to serde_json, which has the limit that counts.
const DEPTH_MAX: u8 = 64;

/// True if a job has turned on serde_json's feature `arbitrary_precision`.
static KEEPS_DIGITS: LazyLock<bool> = LazyLock::new(|| {
    serde_json::from_str::<serde_json::Number>("1.10").is_ok_and(|it| it.to_string() == "1.10")
});

/// Gives the tokens of one text to a type.
pub(super) struct Parser<'de> {
    tokens: Tokens<'de>,
    /// The last string that had escapes.
    buffer: String,
    depth: u8,
    /// A type may catch an error and go on. Two parsers would then go on at different places.
    has_failed: bool,
    /// The places of `.0` behind integers and of quotes around numbers; `None` if they are not
    /// accepted.
    fractions: Option<Vec<Range<usize>>>,
    takes_alike_keys: bool,
    pub(super) has_taken_alike_key: bool,
}

impl<'de> Parser<'de> {
    #[inline]
    pub(super) fn new(text: &'de str) -> Self {
        let (tokens, buffer) = (Tokens::new(text), String::new());
        Self {
            tokens,
            buffer,
            depth: 0,
            has_failed: false,
            fractions: None,
            takes_alike_keys: false,
            has_taken_alike_key: false,
        }
    }

    /// Unlike serde_json, accepts `1.0` for an integer. pandas writes all numbers of a column like
    /// this if one of them is missing. Also accepts a number in quotes, as in protobuf's JSON.
    #[inline]
    pub(super) fn with_fractions(self) -> Self {
        Self { fractions: Some(Vec::new()), ..self }
    }

    /// Unlike serde_json, gives a field the key that is [like its name](super::keys).
    #[inline]
    pub(super) fn with_alike_keys(self) -> Self {
        Self { takes_alike_keys: true, ..self }
    }

    /// The places of the fractions and the quotes that were accepted.
    pub(super) fn fractions(&self) -> &[Range<usize>] {
        self.fractions.as_deref().unwrap_or_default()
    }

    /// The value of the whole text; `None` if serde_json has to decide.
    #[inline]
    pub(super) fn value<V: Deserialize<'de>>(&mut self) -> Option<V> {
        let value = V::deserialize(&mut *self).ok()?;
        (!self.has_failed && self.tokens.peek().is_none()).then_some(value)
    }

    #[cold]
    fn give_up(&mut self) -> Error {
        self.has_failed = true;
        Error::custom("")
    }

    /// Runs `read`, which returns `None` to give up, and notes any failure.
    #[inline(always)]
    fn read<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Option<Result<T, Error>>,
    ) -> Result<T, Error> {
        match read(self) {
            Some(Ok(value)) => Ok(value),
            _ => Err(self.give_up()),
        }
    }

    /// Reads an array or an object between these brackets.
    #[inline(always)]
    fn nested<T>(
        &mut self,
        [open, end]: [u8; 2],
        visit: impl FnOnce(Members<'_, 'de>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.read(|parser| {
            parser.tokens.mark(open).filter(|()| parser.depth < DEPTH_MAX)?;
            parser.depth += 1;
            let value = visit(Members { parser, end, is_first: true });
            parser.depth -= 1;
            parser.tokens.mark(end).map(|()| value)
        })
    }

    /// Takes a number, and also gives the offset behind its digits.
    #[inline(always)]
    fn digits(&mut self) -> Option<(Number<'de>, usize)> {
        if self.tokens.peek()? != b'"' {
            return Some((self.tokens.number()?, self.tokens.offset()));
        }
        let begin = self.tokens.offset();
        self.tokens.word(b"\"")?;
        let (number, end) = (self.tokens.number()?, self.tokens.offset());
        self.tokens.word(b"\"")?;
        self.fractions.as_mut()?.extend([begin..begin + 1, end..end + 1]);
        Some((number, end))
    }

    #[inline(always)]
    fn integer<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value, Error> {
        self.read(|parser| {
            let (number, end) = parser.digits()?;
            if let Some((first, digits)) = number.rest.split_first() {
                let is_whole = *first == b'.' && digits.iter().all(|digit| *digit == b'0');
                parser.fractions.as_mut().filter(|_| is_whole)?.push(end - number.rest.len()..end);
            }
            visit_integer(&number, visitor)
        })
    }

    /// Reads any number. `float` reads one that has a fraction or an exponent.
    #[inline(always)]
    fn number<V: Visitor<'de>>(
        &mut self,
        visitor: V,
        float: impl FnOnce(&str) -> Option<f64>,
    ) -> Result<V::Value, Error> {
        self.read(|parser| match parser.digits()?.0 {
            number if number.rest.is_empty() => visit_integer(&number, visitor),
            number => Some(visitor.visit_f64(float(number.text).filter(|it| it.is_finite())?)),
        })
    }
}

/// `None` for a number beyond 64 bits, and for `-0`: serde_json takes them for floats.
#[inline(always)]
fn visit_integer<'de, V: Visitor<'de>>(
    number: &Number<'_>,
    visitor: V,
) -> Option<Result<V::Value, Error>> {
    if EventTime::is_read_by::<V>() {
        let whole = number.whole?.cast_signed();
        note_bare_time(if number.text.starts_with('-') { whole.wrapping_neg() } else { whole });
    }
    if !number.text.starts_with('-') {
        return Some(visitor.visit_u64(number.whole?));
    }
    let value = 0_i64.checked_sub_unsigned(number.whole?).filter(|value| *value != 0)?;
    Some(visitor.visit_i64(value))
}

/// Methods of a deserializer that all do the same.
macro_rules! alike {
    ($($method:ident($($unused:ty),*))* => |$this:ident, $visitor:ident| $body:expr) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, $(_: $unused,)* $visitor: V) -> Result<V::Value, Error> {
            let $this = self;
            $body
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Parser<'de> {
    type Error = Error;

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.tokens.peek() {
            Some(b'"') => self.deserialize_str(visitor),
            Some(b'{') => self.deserialize_map(visitor),
            Some(b'[') => self.deserialize_seq(visitor),
            Some(b'n') => self.deserialize_unit(visitor),
            Some(b't' | b'f') => self.deserialize_bool(visitor),
            _ if *KEEPS_DIGITS => Err(self.give_up()),
            _ => self.deserialize_f64(visitor),
        }
    }

    alike! {
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64()
        => |parser, visitor| parser.integer(visitor)
    }

    alike! {
        deserialize_i128() deserialize_u128() deserialize_bytes() deserialize_byte_buf()
        => |parser, _visitor| Err(parser.give_up())
    }

    alike! {
        deserialize_str() deserialize_string() deserialize_char() deserialize_identifier()
        => |parser, visitor| parser.read(|parser| {
            Some(match parser.tokens.string(&mut parser.buffer)? {
                Text::Borrowed(text) => {
                    if EventTime::is_read_by::<V>() && text.as_bytes().get(4) != Some(&b'-') {
                        text.parse().into_iter().for_each(note_bare_time);
                    }
                    visitor.visit_borrowed_str(text)
                }
                Text::Unescaped(text) => visitor.visit_str(text),
            })
        })
    }

    alike! {
        deserialize_unit() deserialize_unit_struct(&'static str)
        => |parser, visitor| parser.read(|parser| {
            parser.tokens.peek()?;
            parser.tokens.word(b"null").map(|()| visitor.visit_unit())
        })
    }

    alike! {
        deserialize_seq() deserialize_tuple(usize) deserialize_tuple_struct(&'static str, usize)
        => |parser, visitor| parser.nested(*b"[]", |members| visitor.visit_seq(members))
    }

    #[inline]
    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.number(visitor, |text| text.parse::<f32>().ok().map(f64::from))
    }

    #[inline]
    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.number(visitor, |text| text.parse().ok())
    }

    #[inline]
    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.read(|parser| {
            let value = parser.tokens.peek()? == b't';
            parser.tokens.word(if value { b"true" } else { b"false" })?;
            Some(visitor.visit_bool(value))
        })
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.read(|parser| match parser.tokens.peek()? {
            b'n' => parser.tokens.word(b"null").map(|()| visitor.visit_none()),
            _ => Some(visitor.visit_some(parser)),
        })
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.read(|parser| {
            (!name.starts_with(PRIVATE)).then(|| visitor.visit_newtype_struct(parser))
        })
    }

    #[inline]
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.nested(*b"{}", |members| visitor.visit_map(members))
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if self.tokens.peek() == Some(b'[') {
            return self.deserialize_seq(visitor);
        }
        self.nested(*b"{}", |members| {
            let (begin, alike) = (members.parser.tokens.clone(), Vec::new());
            visitor.visit_map(Fields { members, fields, begin, has_suspect: false, alike })
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if self.tokens.peek() == Some(b'{') {
            return self.nested(*b"{}", |it| visitor.visit_enum(MapAccessDeserializer::new(it)));
        }
        self.read(|parser| {
            Some(match parser.tokens.string(&mut parser.buffer)? {
                Text::Borrowed(name) => visitor.visit_enum(BorrowedStrDeserializer::new(name)),
                Text::Unescaped(name) => visitor.visit_enum(StrDeserializer::new(name)),
            })
        })
    }

    #[inline]
    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.read(|parser| parser.tokens.skip().map(|()| visitor.visit_unit()))
    }
}

/// The elements of an array, or the entries of an object.
struct Members<'p, 'de> {
    parser: &'p mut Parser<'de>,
    /// The bracket behind them.
    end: u8,
    is_first: bool,
}

impl Members<'_, '_> {
    /// Takes the comma in front of the next member; false behind the last one.
    #[inline(always)]
    fn has_next(&mut self) -> Result<bool, Error> {
        let (is_first, tokens) = (std::mem::take(&mut self.is_first), &mut self.parser.tokens);
        match tokens.peek() {
            Some(b',') if !is_first => Ok(tokens.mark(b',').is_some()),
            Some(byte) if byte == self.end => Ok(false),
            Some(_) if is_first => Ok(true),
            _ => Err(self.parser.give_up()),
        }
    }
}

impl<'de> SeqAccess<'de> for Members<'_, 'de> {
    type Error = Error;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if !self.has_next()? {
            return Ok(None);
        }
        // A type that takes no token would not notice a comma in front of the end.
        self.parser.read(|parser| match parser.tokens.peek()? {
            b']' => None,
            _ => Some(seed.deserialize(parser).map(Some)),
        })
    }
}

impl<'de> MapAccess<'de> for Members<'_, 'de> {
    type Error = Error;

    #[inline(always)]
    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if !self.has_next()? {
            return Ok(None);
        }
        seed.deserialize(Key(self.parser)).map(Some)
    }

    #[inline(always)]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.parser.tokens.mark(b':').ok_or_else(|| self.parser.give_up())?;
        seed.deserialize(&mut *self.parser)
    }
}

/// The entries of an object for a struct. Those whose keys are only like the name of a field come a
/// second time at the end, because one with the exact name can follow them.
struct Fields<'p, 'de> {
    members: Members<'p, 'de>,
    fields: &'static [&'static str],
    begin: Tokens<'de>,
    has_suspect: bool,
    alike: Vec<Alike<'de>>,
}

impl<'de> MapAccess<'de> for Fields<'_, 'de> {
    type Error = Error;

    #[inline(always)]
    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if !self.members.has_next()? {
            if std::mem::take(&mut self.has_suspect) {
                let found = keys::alike(self.begin.clone(), self.fields);
                self.alike = found.ok_or_else(|| self.members.parser.give_up())?;
                self.members.parser.has_taken_alike_key |= !self.alike.is_empty();
            }
            let name = self.alike.last().map(|it| BorrowedStrDeserializer::new(it.field));
            return name.map(|name| seed.deserialize(name)).transpose();
        }
        let parser = &mut *self.members.parser;
        let from = parser.tokens.peek().map_or(0, |_| parser.tokens.offset());
        let key = seed.deserialize(Key(parser))?;
        self.has_suspect = self.has_suspect
            || parser.takes_alike_keys && keys::is_suspect(parser.tokens.since(from), self.fields);
        Ok(Some(key))
    }

    #[inline(always)]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let tokens = &mut self.members.parser.tokens;
        let end = self.alike.pop().map(|it| std::mem::replace(tokens, it.value));
        let value = self.members.next_value_seed(seed);
        if let Some(end) = end {
            self.members.parser.tokens = end;
        }
        value
    }
}

/// The key of an entry, if its type takes text.
struct Key<'p, 'de>(&'p mut Parser<'de>);

impl<'de> Deserializer<'de> for Key<'_, 'de> {
    type Error = Error;

    #[inline(always)]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.0.deserialize_str(visitor)
    }

    forward_to_deserialize_any! {
        char str string identifier ignored_any unit unit_struct seq tuple tuple_struct map struct
    }

    alike! {
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_f32() deserialize_f64() deserialize_bool() deserialize_option()
        deserialize_bytes() deserialize_byte_buf() deserialize_newtype_struct(&'static str)
        deserialize_enum(&'static str, &'static [&'static str])
        => |key, _visitor| Err(key.0.give_up())
    }
}
