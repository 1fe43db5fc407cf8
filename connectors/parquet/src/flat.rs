//! The quick way for the usual file, whose columns are plain numbers, texts and times: the type
//! takes each value from its column. It offers only what a row of Avro would offer first. If the
//! type wants anything else, the row is made and decoded, which also says what is wrong.

use gear_connectors::internal::avro::Part;
use gear_connectors::internal::avro::{Logical, Time};
use gear_connectors::internal::note_bare_time;
use gear_core::time::EventTime;
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer, StrDeserializer};
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor,
};

use super::columns::Column;

/// A column that is not nested.
pub(crate) struct Field {
    name: String,
    /// Its place among the columns that are read.
    column: usize,
    is_optional: bool,
    time: Option<Time>,
}

impl Field {
    /// `None` if its values need a conversion.
    pub(crate) fn new(
        (name, column): (&str, usize),
        is_optional: bool,
        meant: (&Part, Option<Logical>),
    ) -> Option<Self> {
        let time = match meant {
            (Part::Long, Some(Logical::Time(time))) => Some(time),
            (Part::Boolean | Part::Int | Part::Long | Part::Float | Part::Double, None)
            | (Part::Text, None) => None,
            _ => return None,
        };
        Some(Self { name: name.to_owned(), column, is_optional, time })
    }
}

/// The columns of a struct.
pub(crate) struct Fields {
    fields: Vec<Field>,
    /// They are in the order of the type, which needs no names then.
    is_in_order: bool,
}

impl Fields {
    /// `names` are those that the type knows, aliases included. If a field and its alias both have
    /// a column, the type leaves a value over, and [`Self::peek`] fails.
    pub(crate) fn new(mut fields: Vec<Field>, names: &[&str]) -> Self {
        fields.sort_by_key(|field| names.iter().position(|name| *name == field.name));
        let is_in_order = fields.iter().map(|field| &field.name).eq(names);
        Self { fields, is_in_order }
    }

    /// Decodes the next row, and leaves the columns where they are.
    #[inline(always)]
    pub(crate) fn peek<T: DeserializeOwned>(&self, columns: &[Column]) -> Option<T> {
        let mut row = Row { fields: &self.fields, columns };
        let record = if self.is_in_order {
            T::deserialize(SeqAccessDeserializer::new(&mut row))
        } else {
            T::deserialize(MapAccessDeserializer::new(&mut row))
        };
        record.ok().filter(|_| row.fields.is_empty())
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the row has to be made")]
pub(crate) struct NotPlain;

impl de::Error for NotPlain {
    fn custom<T>(_: T) -> Self {
        Self
    }
}

/// The values that are left.
struct Row<'a> {
    fields: &'a [Field],
    columns: &'a [Column],
}

impl<'de> MapAccess<'de> for Row<'_> {
    type Error = NotPlain;

    #[inline]
    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, NotPlain> {
        self.fields.first().map(|it| seed.deserialize(StrDeserializer::new(&it.name))).transpose()
    }

    #[inline(always)]
    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, NotPlain> {
        let field = self.fields.split_off_first().ok_or(NotPlain)?;
        let column = self.columns.get(field.column).ok_or(NotPlain)?;
        let is_null = field.is_optional && column.definition().ok_or(NotPlain)? == 0;
        seed.deserialize(Value { time: field.time, column, is_null })
    }
}

impl<'de> SeqAccess<'de> for Row<'_> {
    type Error = NotPlain;

    #[inline(always)]
    fn next_element_seed<V: DeserializeSeed<'de>>(
        &mut self,
        seed: V,
    ) -> Result<Option<V::Value>, NotPlain> {
        self.next_value_seed(seed).map(Some)
    }
}

struct Value<'a> {
    time: Option<Time>,
    column: &'a Column,
    is_null: bool,
}

impl<'de> Deserializer<'de> for Value<'_> {
    type Error = NotPlain;

    #[inline(always)]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, NotPlain> {
        match self.time {
            _ if self.is_null => Err(NotPlain),
            None => {
                if EventTime::is_read_by::<V>() {
                    self.column.long().into_iter().for_each(note_bare_time);
                }
                self.column.visit(visitor)
            }
            Some(time) if EventTime::is_read_by::<V>() => {
                let time = self.column.long().and_then(|number| time.event_time(number).ok());
                visitor.visit_i64(time.ok_or(NotPlain)?.0)
            }
            Some(_) => Err(NotPlain),
        }
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, NotPlain> {
        if self.is_null { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}
