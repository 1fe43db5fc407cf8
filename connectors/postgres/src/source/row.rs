//! Decodes a row, whose values are texts, into a job's type. The type says how to read each text.

use std::borrow::Cow;
use std::fmt::Display;

use gear_connectors::internal::{Shape, reason, whole};
use gear_core::time::EventTime;
use serde::de::value::{Error, SeqDeserializer, StrDeserializer};
use serde::de::{self, DeserializeOwned, Deserializer, Error as _, IntoDeserializer, Visitor};

use super::columns::{self, SentColumn};
use crate::copy;

/// The ids of the types `json` and `jsonb`.
const JSON: [u32; 2] = [114, 3_802];
const REAL: u32 = 700;
/// PostgreSQL's limit for the dimensions of an array.
const DIMENSIONS_MAX: usize = 6;

/// A value that a row does not have. No text in PostgreSQL has a zero byte.
pub(super) const ABSENT: copy::TextValue<'static> = Some(Cow::Borrowed("\0"));
/// Decodes as the first variant of any enum.
pub(super) const FIRST_VARIANT: &str = "\0\0";

#[inline]
pub(super) fn is_absent(value: &copy::TextValue<'_>) -> bool {
    *value == ABSENT
}

/// A column, and the name under which the job's type gets it.
#[derive(Clone, Debug, Default)]
pub(super) struct MappedColumn {
    pub(super) column: SentColumn,
    pub(super) field: String,
}

impl MappedColumn {
    pub(super) fn all(columns: &[SentColumn], shape: Shape) -> Vec<Self> {
        let map = |it: &SentColumn| Self {
            field: columns::field(shape, &it.name, columns).unwrap_or(&it.name).to_owned(),
            column: it.clone(),
        };
        columns.iter().map(map).collect()
    }
}

/// The values of a row, and their columns.
#[derive(Clone, Copy, Debug)]
pub(super) struct ColumnValues<'a> {
    pub(super) columns: &'a [MappedColumn],
    pub(super) values: &'a [Option<Cow<'a, str>>],
}

impl ColumnValues<'_> {
    #[inline]
    pub(super) fn decode<T: DeserializeOwned>(self) -> Result<T, String> {
        T::deserialize(de::value::MapAccessDeserializer::new(self)).map_err(|it| it.to_string())
    }

    /// The index of the column at which decoding fails, if it does.
    pub(super) fn misfit<T: DeserializeOwned>(mut self) -> Option<usize> {
        let count = self.columns.len();
        T::deserialize(de::value::MapAccessDeserializer::new(&mut self)).err()?;
        Some(count.saturating_sub(self.columns.len() + 1))
    }
}

impl<'de> de::MapAccess<'de> for ColumnValues<'_> {
    type Error = Error;

    #[inline]
    fn next_key_seed<K: de::DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        while self.values.first().is_some_and(is_absent) {
            let _ = (self.columns.split_off_first(), self.values.split_off_first());
        }
        self.columns.first().map(|it| seed.deserialize(StrDeserializer::new(&it.field))).transpose()
    }

    #[inline]
    fn next_value_seed<V: de::DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        let next = self.columns.split_off_first().zip(self.values.split_off_first());
        let (MappedColumn { column: SentColumn { name, type_oid, .. }, .. }, text) =
            next.ok_or_else(|| Error::custom("the row has too few values"))?;
        let decoded = seed.deserialize(TypedValue {
            text: text.as_deref(),
            type_oid: *type_oid,
            dimension: 0,
        });
        decoded
            .map_err(|error| Error::custom(format_args!("the column `{name}`: {}", reason(error))))
    }
}

/// The content of a `bytea`.
pub(super) fn bytes_of(text: &str) -> Option<Vec<u8>> {
    TypedValue { text: Some(text), type_oid: 0, dimension: 0 }.bytes()
}

/// The elements of an array.
pub(super) fn elements_of(text: &str) -> Option<copy::TextRow<'_>> {
    TypedValue { text: Some(text), type_oid: 0, dimension: 0 }.elements()
}

#[derive(Clone, Copy)]
struct TypedValue<'a> {
    text: Option<&'a str>,
    /// The type of its column.
    type_oid: u32,
    /// How many arrays are around it.
    dimension: usize,
}

impl<'a> TypedValue<'a> {
    #[inline]
    fn text(self) -> Result<&'a str, Error> {
        self.text.ok_or_else(|| Error::custom("it is null; make the field an `Option`"))
    }

    fn not(self, what: impl Display) -> Error {
        Error::custom(format_args!("`{}` is not {what}", self.text.unwrap_or_default()))
    }

    /// A `numeric` has its decimal places even if it is whole.
    #[inline]
    fn integer<T: std::str::FromStr>(self) -> Result<T, Error> {
        let text = self.text()?;
        let plain = || text.split_once('.').filter(|it| it.1.bytes().all(|digit| digit == b'0'));
        // A large float has an exponent.
        let float = || {
            let bits =
                if self.type_oid == REAL { f32::MANTISSA_DIGITS } else { f64::MANTISSA_DIGITS };
            whole(text.parse().ok().filter(|_| text.contains("e+"))?, bits)?
                .to_string()
                .parse()
                .ok()
        };
        let number = text.parse().ok().or_else(|| plain()?.0.parse().ok()).or_else(float);
        number.ok_or_else(|| self.not(format_args!("an `{}`", std::any::type_name::<T>())))
    }

    /// A date, and a time without a zone, count as UTC.
    fn time(self) -> Result<EventTime, Error> {
        let text = self.text()?;
        let (text, end) = match text.strip_suffix("+00") {
            Some(utc) => (utc, "Z"),
            None if text.ends_with("infinity") => (text, ""),
            None => (text, if text.contains(':') { "Z" } else { " 00:00:00Z" }),
        };
        // Before the `Z`, the parser would take `BC` for a part of the name of a zone.
        let time = [text, end].concat().parse().ok().filter(|_| !text.ends_with("BC"));
        time.ok_or_else(|| self.not("a time of the years 1 to 9999"))
    }

    /// The content of a `bytea`.
    fn bytes(self) -> Option<Vec<u8>> {
        let (pairs, []) = self.text?.strip_prefix("\\x")?.as_bytes().as_chunks() else {
            return None;
        };
        let digit = |digit: u8| char::from(digit).to_digit(16).map(|it| it as u8);
        pairs.iter().map(|[high, low]| Some(digit(*high)? << 4 | digit(*low)?)).collect()
    }

    /// The elements of an array. One that is an array itself stays a text.
    fn elements(self) -> Option<Vec<Option<Cow<'a, str>>>> {
        let text = self.text.filter(|_| self.dimension < DIMENSIONS_MAX)?;
        // An array that does not begin at 1 says so first: `[0:1]={7,8}`.
        let is_bound = |it: char| it.is_ascii_digit() || "[]:-".contains(it);
        let text = text.trim_start_matches(is_bound).strip_prefix('=').unwrap_or(text);
        let inner = text.strip_prefix('{')?.strip_suffix('}')?;
        let (mut depth, mut is_quoted, mut is_escaped) = (0_usize, false, false);
        let ends = |it: char| {
            match it {
                _ if std::mem::take(&mut is_escaped) => {}
                '\\' => is_escaped = true,
                '"' => is_quoted = !is_quoted,
                _ if is_quoted => {}
                '{' => depth += 1,
                '}' => depth = depth.saturating_sub(1),
                _ => return it == ',' && depth == 0,
            }
            false
        };
        let element =
            |text: &'a str| match text.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
                Some(quoted) => {
                    let mut chars = quoted.chars();
                    let next = || {
                        chars.next().and_then(|it| if it == '\\' { chars.next() } else { Some(it) })
                    };
                    Some(std::iter::from_fn(next).collect())
                }
                None => (text != "NULL").then_some(Cow::Borrowed(text)),
            };
        Some(inner.split_terminator(ends).map(element).collect())
    }

    /// Reads it as JSON.
    fn json<T>(
        self,
        read: impl FnOnce(serde_json::Value) -> serde_json::Result<T>,
    ) -> Result<T, Error> {
        serde_json::from_str(self.text()?).and_then(read).map_err(Error::custom)
    }
}

impl IntoDeserializer<'_, Error> for TypedValue<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! numbers {
    ($($method:ident $visit:ident $read:expr;)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit($read(self)?)
        }
    )*};
}

fn float<F: std::str::FromStr>(value: TypedValue<'_>) -> Result<F, Error> {
    value.text()?.parse().map_err(|_| value.not("a number"))
}

impl<'de> Deserializer<'de> for TypedValue<'_> {
    type Error = Error;

    numbers! {
        deserialize_i8 visit_i8 TypedValue::integer;
        deserialize_i16 visit_i16 TypedValue::integer;
        deserialize_i32 visit_i32 TypedValue::integer;
        deserialize_i64 visit_i64 TypedValue::integer;
        deserialize_i128 visit_i128 TypedValue::integer;
        deserialize_u8 visit_u8 TypedValue::integer;
        deserialize_u16 visit_u16 TypedValue::integer;
        deserialize_u32 visit_u32 TypedValue::integer;
        deserialize_u64 visit_u64 TypedValue::integer;
        deserialize_u128 visit_u128 TypedValue::integer;
        deserialize_f32 visit_f32 float;
        deserialize_f64 visit_f64 float;
        deserialize_str visit_str TypedValue::text;
        deserialize_string visit_str TypedValue::text;
    }

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.text {
            _ if EventTime::is_read_by::<V>() => visitor.visit_i64(self.time()?.0),
            Some(_) if JSON.contains(&self.type_oid) => self.json(|it| it.deserialize_any(visitor)),
            Some(text) => visitor.visit_str(text),
            None => visitor.visit_none(),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.text()? {
            "t" | "true" => visitor.visit_bool(true),
            "f" | "false" => visitor.visit_bool(false),
            _ => Err(self.not("a boolean")),
        }
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.text.is_some() { visitor.visit_some(self) } else { visitor.visit_none() }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_byte_buf(self.bytes().ok_or_else(|| self.not("a `bytea`"))?)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_byte_buf(visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if let Some(bytes) = self.bytes() {
            return SeqDeserializer::new(bytes.into_iter()).deserialize_any(visitor);
        }
        let Some(elements) = self.elements() else {
            return self.json(|it| it.deserialize_seq(visitor));
        };
        let dimension = self.dimension + 1;
        let values =
            elements.iter().map(|text| TypedValue { text: text.as_deref(), dimension, ..self });
        SeqDeserializer::new(values).deserialize_any(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.json(|it| it.deserialize_map(visitor))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.json(|it| it.deserialize_struct(name, fields, visitor))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let first = variants.first().filter(|_| self.text == Some(FIRST_VARIANT));
        visitor.visit_enum(StrDeserializer::new(first.unwrap_or(&self.text()?)))
    }

    #[inline]
    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! { char unit unit_struct tuple_struct identifier }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn read<T: DeserializeOwned>(text: &str) -> Result<T, String> {
        read_as(0, text)
    }

    fn read_as<T: DeserializeOwned>(type_oid: u32, text: &str) -> Result<T, String> {
        let columns = &MappedColumn::all(
            &[SentColumn { name: "a".into(), type_oid, modifier: -1 }],
            Shape::Map,
        );
        let row = ColumnValues { columns, values: &[Some(text.into())] };
        row.decode::<BTreeMap<String, T>>().map(|mut it| it.remove("a").unwrap())
    }

    #[test]
    fn a_value_is_read_exactly_or_refused_with_its_column() {
        assert_eq!(read::<u8>("7.00"), Ok(7));
        assert_eq!(read::<u8>("7.01").unwrap_err(), "the column `a`: `7.01` is not an `u8`");
        assert_eq!(read("[0:1]={7,NULL}"), Ok(vec![Some(7), None]));
        let nested = vec![vec!["a,\"}".to_owned(), "NULL".into()], vec![String::new(), "b".into()]];
        assert_eq!(read(r#"{{"a,\"}","NULL"},{"",b}}"#), Ok(nested));
        assert_eq!(read("[1, 2]"), Ok(vec![1, 2]));
        assert_eq!(read_as(JSON[1], r#"{"b": 1}"#), Ok(serde_json::json!({"b": 1})));
        assert_eq!(read(r#"{"b": 1}"#), Ok(serde_json::json!(r#"{"b": 1}"#)));
        for text in ["1970-01-02", "1970-01-02 00:00:00", "1970-01-02 00:00:00+00"] {
            assert_eq!(read(text), Ok(EventTime::from_seconds(86_400)));
        }
        assert_eq!(read("-infinity"), Ok(EventTime::MIN));
        assert!(read::<EventTime>("0044-03-15 12:00:00+00 BC").is_err());
        assert!(read::<EventTime>("1795161600").is_err(), "a number has no unit");
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(text in "[\\[\\]{}\\\\\",:=x0-2é-]{0,12}") {
            let _ = (read::<Vec<Vec<Option<String>>>>(&text), read::<Vec<u8>>(&text));
            let _ = (read::<EventTime>(&text), read::<i64>(&text));
        }
    }
}
