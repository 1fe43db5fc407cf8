//! Gives the fields of a row to a type, in their order or by the names of the columns.
//!
//! This follows the deserializer of the crate csv, which knows only the numbers of Rust.

use std::borrow::Cow;
use std::fmt;

use gear_core::time::EventTime;
use serde::de::value::{CowStrDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde::forward_to_deserialize_any;

use super::numbers::{self, Marks, Numbers, advice_for_null};
use super::row::Row;
use super::{Style, texts};
use crate::codecs::doubts::note_bare_time;
use crate::codecs::lending::Lender;
use crate::codecs::reason;
use crate::codecs::scan::any_of;
use crate::codecs::shape::Stop;

/// The fields that a type has not taken yet.
pub(super) struct RowFields<'r, 'de> {
    lender: Lender<'de>,
    row: &'r Row,
    columns: Option<&'r Row>,
    style: &'r Style,
    /// The decimal marks that the numbers have shown, if the style does not know them.
    pub(super) marks: Marks,
    /// The value is dropped, so any number can stand for an ambiguous one.
    pub(super) is_trial: bool,
    /// The row is below a header without needless quotes.
    pub(super) has_plain_header: bool,
    /// How many fields were taken.
    taken: usize,
    /// How many names of columns were given.
    named: usize,
    /// A list has begun, which takes all fields that are left.
    has_list: bool,
    /// Whether a missing value in quotes is a text, once a field has asked for that.
    has_telling_quotes: Option<bool>,
}

/// Why a row cannot be decoded.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub(super) struct Refused {
    /// The field that is wrong, if that is known. The first one is 0.
    pub(super) field: Option<usize>,
    /// What is wrong.
    pub(super) what: String,
    pub(super) cause: Cause,
}

/// The kinds of refusals on which code acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The type misses a column, or has it twice.
    Columns,
    /// The file has two readings.
    Ambiguous,
    OpenQuote,
    NoValues,
    Other,
}

impl Error for Refused {
    #[cold]
    fn custom<T: fmt::Display>(what: T) -> Self {
        Self { field: None, what: reason(what), cause: Cause::Other }
    }

    #[cold]
    fn missing_field(field: &'static str) -> Self {
        Self { cause: Cause::Columns, ..Self::custom(format_args!("missing field `{field}`")) }
    }

    #[cold]
    fn duplicate_field(field: &'static str) -> Self {
        Self { cause: Cause::Columns, ..Self::custom(format_args!("duplicate field `{field}`")) }
    }
}

impl<'r, 'de> RowFields<'r, 'de> {
    /// Without the names of the columns, a struct takes the fields in their order.
    #[inline]
    pub(super) fn new(
        row: &'r Row,
        columns: Option<&'r Row>,
        style: &'r Style,
        lender: Lender<'de>,
    ) -> Self {
        Self {
            lender,
            row,
            columns,
            style,
            marks: Marks::default(),
            is_trial: false,
            has_plain_header: false,
            taken: 0,
            named: 0,
            has_list: false,
            has_telling_quotes: None,
        }
    }

    /// True if the type has taken each field of the row.
    #[inline]
    pub(super) fn has_taken_all(&self) -> bool {
        self.taken >= self.row.len()
    }

    #[inline]
    fn take(&mut self) -> Result<&'r str, Refused> {
        let field = self.row.get(self.taken);
        self.taken += 1;
        field.ok_or_else(|| Refused::custom("the row has too few fields"))
    }

    #[inline]
    fn take_text(&mut self) -> Result<Cow<'r, str>, Refused> {
        Ok(texts::unguarded(self.take()?, self.style))
    }

    /// Takes the field that was written for a type without a value, if the row has it.
    fn take_unit(&mut self, name: &str) {
        let is_written = self.row.get(self.taken).is_some_and(|it| it.is_empty() || it == name);
        if is_written || self.named > self.taken {
            self.taken += 1;
        }
    }

    /// True if the quotes of the next field say that it is a text, and not a missing value.
    #[inline]
    fn is_quoted_text(&mut self) -> bool {
        let (row, has_plain_header, style) = (self.row, self.has_plain_header, self.style);
        let is_telling = || texts::has_telling_quotes(row, has_plain_header, style);
        !self.is_trial
            && row.in_quotes().binary_search(&self.taken).is_ok()
            && *self.has_telling_quotes.get_or_insert_with(is_telling)
    }

    /// The error for the field that was taken last.
    #[cold]
    fn wrong(&self, what: impl fmt::Display, advice: &str) -> Refused {
        let owner = if self.style.is_source { "source" } else { "rows" };
        let what = reason(format_args!("{what}{}", advice.replace(numbers::OWNER, owner)));
        Refused { field: self.taken.checked_sub(1), what, cause: Cause::Other }
    }

    #[inline]
    fn number<N, E: fmt::Display>(
        &mut self,
        is_integer: bool,
        parse: impl Fn(&str) -> Result<N, E>,
    ) -> Result<N, Refused> {
        let text = self.take()?;
        if (is_integer || self.style.numbers.has_point())
            && let Ok(number) = parse(text)
        {
            return Ok(number);
        }
        let (plain, numbers) = self.plain(text, is_integer)?;
        parse(&plain).map_err(|error| self.wrong(error, numbers.advice(text)))
    }

    /// A number as Rust writes it, and the way in which it was read.
    fn plain(
        &mut self,
        text: &'r str,
        is_integer: bool,
    ) -> Result<(Cow<'r, str>, Numbers), Refused> {
        let numbers = match self.style.numbers.guess(text, is_integer, &mut self.marks) {
            Some(numbers) => numbers,
            None if self.is_trial => return Ok((Cow::Borrowed("0"), Numbers::Plain)),
            None => {
                let what = self.wrong(format_args!("`{text}`"), numbers::AMBIGUOUS);
                return Err(Refused { cause: Cause::Ambiguous, ..what });
            }
        };
        let mut plain = numbers.plain(text).ok_or_else(|| self.wrong(numbers.expected(), ""))?;
        if is_integer && self.style.is_source {
            plain = numbers::without_zero_fraction(plain);
        }
        Ok((plain, numbers))
    }
}

macro_rules! integers {
    ($($deserialize:ident $visit:ident $integer:ty),* $(,)?) => {$(
        #[inline]
        fn $deserialize<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
            visitor.$visit(self.number(true, |text| match text.strip_prefix("0x") {
                Some(digits) => <$integer>::from_str_radix(digits, 16),
                None => text.parse::<$integer>(),
            })?)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut RowFields<'_, 'de> {
    type Error = Refused;

    integers! {
        deserialize_i8 visit_i8 i8,
        deserialize_i16 visit_i16 i16,
        deserialize_i32 visit_i32 i32,
        deserialize_i64 visit_i64 i64,
        deserialize_i128 visit_i128 i128,
        deserialize_u8 visit_u8 u8,
        deserialize_u16 visit_u16 u16,
        deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64,
        deserialize_u128 visit_u128 u128,
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_f32(self.number(false, str::parse::<f32>)?)
    }

    #[inline]
    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_f64(self.number(false, str::parse::<f64>)?)
    }

    /// For a type that takes what there is, such as one of several kinds of values.
    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        let text = self.take()?;
        let unguarded = texts::unguarded(text, self.style);
        if unguarded.len() < text.len() {
            return visitor.visit_borrowed_str(self.lender.text(&unguarded));
        }
        // A time would otherwise be tried as five kinds of numbers.
        if any_of(text.as_bytes(), 0, [b':'; 3]) < text.len() {
            return visitor.visit_borrowed_str(self.lender.text(text));
        }
        let plain = match self.style.numbers {
            Numbers::Unknown { is_point_likely: false } => self.plain(text, false)?.0,
            numbers => numbers.plain(text).unwrap_or(Cow::Borrowed("")),
        };
        if EventTime::is_read_by::<V>() {
            plain.parse().into_iter().for_each(note_bare_time);
        }
        if let Ok(value) = text.parse() {
            visitor.visit_bool(value)
        } else if let Ok(number) = plain.parse() {
            visitor.visit_u64(number)
        } else if let Ok(number) = plain.parse() {
            visitor.visit_i64(number)
        } else if let Ok(number) = plain.parse() {
            visitor.visit_u128(number)
        } else if let Ok(number) = plain.parse() {
            visitor.visit_i128(number)
        } else if let Ok(number) = plain.parse() {
            visitor.visit_f64(number)
        } else {
            visitor.visit_borrowed_str(self.lender.text(text))
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        let text = self.take()?;
        let value = texts::boolean(text).map_or_else(|| text.parse(), Ok);
        let value = value.map_err(|error| self.wrong(error, advice_for_null(text)))?;
        visitor.visit_bool(value)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        let text = self.take_text()?;
        let mut characters = text.chars();
        match (characters.next(), characters.next()) {
            (Some(character), None) => visitor.visit_char(character),
            _ => Err(self.wrong("the field has to be a single character", "")),
        }
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_borrowed_str(self.lender.text(&self.take_text()?))
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_str(&self.take_text()?)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_borrowed_bytes(self.lender.bytes(self.take_text()?.as_bytes()))
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_byte_buf(self.take_text()?.as_bytes().to_vec())
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        let Some(text) = self.row.get(self.taken) else { return visitor.visit_none() };
        if !texts::is_null(text, self.style) || self.is_quoted_text() {
            return visitor.visit_some(self);
        }
        self.taken += 1;
        visitor.visit_none()
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.deserialize_unit_struct("", visitor)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Refused> {
        self.take_unit(name);
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Refused> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.has_list = true;
        visitor.visit_seq(self)
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Refused> {
        // By name, a struct in the tuple would take the columns of the other values too.
        if len > 1 && self.named == 0 {
            self.columns = None;
        }
        visitor.visit_seq(self)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Refused> {
        self.deserialize_tuple(len, visitor)
    }

    #[inline]
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        if self.columns.is_some() { visitor.visit_map(self) } else { visitor.visit_seq(self) }
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Refused> {
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Refused> {
        // A field can be a variant without a value.
        visitor.visit_enum(CowStrDeserializer::new(self.take_text()?))
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.deserialize_str(visitor)
    }

    /// Skips the field of a column that the type does not have.
    #[inline]
    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        if self.has_taken_all() {
            self.take()?;
        }
        self.taken += 1;
        visitor.visit_unit()
    }
}

impl<'de> SeqAccess<'de> for &mut RowFields<'_, 'de> {
    type Error = Refused;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Refused> {
        if self.taken >= self.row.len() {
            // An empty list at the end of a record has no fields.
            let has_list = std::mem::replace(&mut self.has_list, true);
            return Ok(if has_list { None } else { seed.deserialize(EmptyList).ok() });
        }
        seed.deserialize(&mut **self).map(Some)
    }
}

/// Gives a list no elements, and refuses every other type.
struct EmptyList;

impl<'de> Deserializer<'de> for EmptyList {
    type Error = Stop;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Stop> {
        Err(Stop)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_seq(SeqDeserializer::<_, Stop>::new(std::iter::empty::<()>()))
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        visitor.visit_newtype_struct(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct tuple tuple_struct map struct enum identifier ignored_any
    }
}

impl<'de> MapAccess<'de> for &mut RowFields<'_, 'de> {
    type Error = Refused;

    #[inline]
    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Refused> {
        let Some(name) = self.columns.and_then(|columns| columns.get(self.named)) else {
            return Ok(None);
        };
        self.named += 1;
        seed.deserialize(StrDeserializer::<Refused>::new(name)).map(Some)
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Refused> {
        seed.deserialize(&mut **self)
    }
}
