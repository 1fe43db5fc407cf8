//! Decodes values into serde types, directly from the bytes. The bytes are not trusted: lengths and
//! counts are checked, and memory is only allocated for data that is really there.

use std::fmt;

use serde::de::value::{BorrowedStrDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer,
    MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde::forward_to_deserialize_any;

use super::plan::{Named, Part, Plan};
use super::{DEPTH_MAX, Error, VALUES_MAX, reason};

/// Longest encoded number, in bytes.
const VARINT_BYTES_MAX: u32 = 10;

/// Decodes a value from all of the bytes.
pub(super) fn decode<'r, V: Deserialize<'r>>(plan: &Plan, bytes: &'r [u8]) -> Result<V, Error> {
    let mut input = Input { plan, rest: bytes, values: 0 };
    let decoded = input.value(plan.whole(), 0).and_then(V::deserialize);
    let decoded = decoded.and_then(|value| match input.rest {
        [] => Ok(value),
        _ => Err(DecodeError::new("more bytes follow the end of the value")),
    });
    decoded.map_err(|wrong| wrong.at(bytes.len() - input.rest.len()))
}

/// What is wrong with a value, and the names of the fields that lead to it, innermost first.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
struct DecodeError {
    what: String,
    path: Vec<String>,
}

impl DecodeError {
    fn new(what: impl Into<String>) -> Self {
        Self { what: what.into(), path: Vec::new() }
    }

    fn at(mut self, byte: usize) -> Error {
        self.path.reverse();
        let place = match self.path.as_slice() {
            [] => format!("byte {byte}"),
            path => format!("byte {byte} ({})", reason(path.join("."))),
        };
        Error::At { place, what: self.what }
    }
}

impl serde::de::Error for DecodeError {
    fn custom<T: fmt::Display>(what: T) -> Self {
        Self::new(reason(what))
    }
}

/// The bytes that are left, and how many values have been decoded.
struct Input<'r, 'p> {
    plan: &'p Plan,
    rest: &'r [u8],
    values: usize,
}

impl<'r, 'p> Input<'r, 'p> {
    /// Starts to decode the next value.
    fn value(&mut self, part: usize, depth: usize) -> Result<Value<'_, 'r, 'p>, DecodeError> {
        self.values += 1;
        if self.values > VALUES_MAX {
            return Err(DecodeError::new(format!("has more than {VALUES_MAX} values")));
        }
        if depth > DEPTH_MAX {
            return Err(DecodeError::new(format!("is nested more than {DEPTH_MAX} levels deep")));
        }
        let part = self.plan.part(part);
        Ok(Value { input: self, part, depth })
    }

    fn take(&mut self, len: usize) -> Result<&'r [u8], DecodeError> {
        let Some((taken, rest)) = self.rest.split_at_checked(len) else {
            return Err(DecodeError::new("ends too early"));
        };
        self.rest = rest;
        Ok(taken)
    }

    fn array<const LEN: usize>(&mut self) -> Result<[u8; LEN], DecodeError> {
        let Some((taken, rest)) = self.rest.split_first_chunk() else {
            return Err(DecodeError::new("ends too early"));
        };
        self.rest = rest;
        Ok(*taken)
    }

    fn long(&mut self) -> Result<i64, DecodeError> {
        let mut zigzag = 0_u64;
        for place in 0..VARINT_BYTES_MAX {
            let [byte] = self.array()?;
            let shift = 7 * place;
            if shift == 63 && byte > 1 {
                break;
            }
            zigzag |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
            }
        }
        Err(DecodeError::new("is not a long"))
    }

    fn bytes(&mut self) -> Result<&'r [u8], DecodeError> {
        match usize::try_from(self.long()?) {
            Ok(len) => self.take(len),
            Err(_) => Err(DecodeError::new("has a negative length")),
        }
    }

    fn text(&mut self) -> Result<&'r str, DecodeError> {
        std::str::from_utf8(self.bytes()?).map_err(|_| DecodeError::new("is not UTF-8"))
    }

    /// Reads an index, and returns the element with this index.
    fn choice<T>(&mut self, of: &'p [T], else_wrong: &str) -> Result<&'p T, DecodeError> {
        let index = usize::try_from(self.long()?).ok();
        index.and_then(|index| of.get(index)).ok_or_else(|| DecodeError::new(else_wrong))
    }

    fn branch(&mut self, types: &'p [Named]) -> Result<&'p Named, DecodeError> {
        self.choice(types, "is not one of the types of its union")
    }

    fn symbol(&mut self, symbols: &'p [String]) -> Result<&'p str, DecodeError> {
        self.choice(symbols, "is not a symbol of its enum").map(String::as_str)
    }
}

/// A value that has not been decoded yet.
struct Value<'i, 'r, 'p> {
    input: &'i mut Input<'r, 'p>,
    part: &'p Part,
    depth: usize,
}

impl<'r, 'p> Value<'_, 'r, 'p> {
    /// The value in a union.
    fn inside<'v>(&'v mut self, types: &'p [Named]) -> Result<Value<'v, 'r, 'p>, DecodeError> {
        let part = self.input.branch(types)?.part;
        self.input.value(part, self.depth + 1)
    }

    fn seq_of<V: Visitor<'r>>(self, items: usize, visitor: V) -> Result<V::Value, DecodeError> {
        let mut blocks = Blocks::new(self.input, items, self.depth + 1);
        let value = visitor.visit_seq(&mut blocks)?;
        blocks.end()?;
        Ok(value)
    }

    fn map_of<V: Visitor<'r>>(self, values: usize, visitor: V) -> Result<V::Value, DecodeError> {
        let mut blocks = Blocks::new(self.input, values, self.depth + 1);
        let value = visitor.visit_map(&mut blocks)?;
        blocks.end()?;
        Ok(value)
    }

    fn record<V: Visitor<'r>>(
        self,
        fields: &'p [Named],
        visit: impl FnOnce(V, &mut Fields<'_, 'r, 'p>) -> Result<V::Value, DecodeError>,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        let (rest, depth) = (fields.iter(), self.depth + 1);
        let mut fields = Fields { input: self.input, rest, at: None, depth };
        let value = visit(visitor, &mut fields)?;
        match fields.rest.next() {
            None => Ok(value),
            Some(field) => {
                Err(DecodeError::new(format!("has the extra field {}", reason(&field.name))))
            }
        }
    }
}

impl<'r> Deserializer<'r> for Value<'_, 'r, '_> {
    type Error = DecodeError;

    fn deserialize_any<V: Visitor<'r>>(mut self, visitor: V) -> Result<V::Value, DecodeError> {
        let input = &mut *self.input;
        match self.part {
            Part::Null => visitor.visit_unit(),
            Part::Boolean => match input.array()? {
                [0] => visitor.visit_bool(false),
                [1] => visitor.visit_bool(true),
                _ => Err(DecodeError::new("is not a boolean")),
            },
            Part::Int => match i32::try_from(input.long()?) {
                Ok(int) => visitor.visit_i32(int),
                Err(_) => Err(DecodeError::new("is not an int")),
            },
            Part::Long => visitor.visit_i64(input.long()?),
            Part::Float => visitor.visit_f32(f32::from_le_bytes(input.array()?)),
            Part::Double => visitor.visit_f64(f64::from_le_bytes(input.array()?)),
            Part::Fixed(len) => visitor.visit_borrowed_bytes(input.take(*len)?),
            Part::Bytes => visitor.visit_borrowed_bytes(input.bytes()?),
            Part::Text => visitor.visit_borrowed_str(input.text()?),
            Part::Enum(symbols) => visitor.visit_str(input.symbol(symbols)?),
            Part::Array(items) => self.seq_of(*items, visitor),
            Part::Map(values) => self.map_of(*values, visitor),
            Part::Union(types) => self.inside(types)?.deserialize_any(visitor),
            Part::Record(fields) => self.record(fields, |it: V, of| it.visit_map(of), visitor),
        }
    }

    fn deserialize_option<V: Visitor<'r>>(mut self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.part {
            Part::Null => visitor.visit_none(),
            Part::Union(types) => {
                let inside = self.inside(types)?;
                match inside.part {
                    Part::Null => visitor.visit_none(),
                    _ => visitor.visit_some(inside),
                }
            }
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'r>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'r>>(mut self, visitor: V) -> Result<V::Value, DecodeError> {
        let bytes = match self.part {
            Part::Union(types) => return self.inside(types)?.deserialize_seq(visitor),
            Part::Record(fields) => {
                return self.record(fields, |it: V, of| it.visit_seq(of), visitor);
            }
            Part::Fixed(len) => self.input.take(*len)?,
            Part::Bytes => self.input.bytes()?,
            _ => return self.deserialize_any(visitor),
        };
        let mut bytes = SeqDeserializer::<_, DecodeError>::new(bytes.iter().copied());
        let value = visitor.visit_seq(&mut bytes)?;
        bytes.end()?;
        Ok(value)
    }

    fn deserialize_tuple<V: Visitor<'r>>(
        self,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'r>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_enum<V: Visitor<'r>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        match self.part {
            Part::Enum(symbols) => {
                visitor.visit_enum(self.input.symbol(symbols)?.into_deserializer())
            }
            Part::Text => visitor.visit_enum(BorrowedStrDeserializer::new(self.input.text()?)),
            Part::Union(types) => {
                let of = self.input.branch(types)?;
                let value = self.input.value(of.part, self.depth + 1)?;
                visitor.visit_enum(Branch { name: &of.name, value })
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn is_human_readable(&self) -> bool {
        // Types such as an IP address then use their text form, because Avro has no type for them.
        true
    }

    forward_to_deserialize_any! {
        <V: Visitor<'r>>
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct map struct identifier ignored_any
    }
}

/// The items of an array or the entries of a map. They come in blocks, and an empty block is the
/// last.
struct Blocks<'i, 'r, 'p> {
    input: &'i mut Input<'r, 'p>,
    part: usize,
    depth: usize,
    /// Items of the current block that are left.
    left: u64,
    ended: bool,
}

impl<'i, 'r, 'p> Blocks<'i, 'r, 'p> {
    const fn new(input: &'i mut Input<'r, 'p>, part: usize, depth: usize) -> Self {
        Self { input, part, depth, left: 0, ended: false }
    }

    /// True if there is another item, which the caller then has to read.
    fn advance(&mut self) -> Result<bool, DecodeError> {
        if self.left == 0 && !self.ended {
            let count = self.input.long()?;
            if count < 0 {
                // The length of the block in bytes, which is only needed to skip the block.
                self.input.long()?;
            }
            self.left = count.unsigned_abs();
            self.ended = count == 0;
        }
        if self.ended {
            return Ok(false);
        }
        self.left -= 1;
        Ok(true)
    }

    fn end(&mut self) -> Result<(), DecodeError> {
        if self.advance()? {
            return Err(DecodeError::new("has more items than the job's type takes"));
        }
        Ok(())
    }

    fn item(&mut self) -> Result<Value<'_, 'r, 'p>, DecodeError> {
        self.input.value(self.part, self.depth)
    }
}

impl<'r> SeqAccess<'r> for Blocks<'_, 'r, '_> {
    type Error = DecodeError;

    fn next_element_seed<T: DeserializeSeed<'r>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, DecodeError> {
        if !self.advance()? {
            return Ok(None);
        }
        seed.deserialize(self.item()?).map(Some)
    }
}

impl<'r> MapAccess<'r> for Blocks<'_, 'r, '_> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'r>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, DecodeError> {
        if !self.advance()? {
            return Ok(None);
        }
        seed.deserialize(BorrowedStrDeserializer::new(self.input.text()?)).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'r>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, DecodeError> {
        seed.deserialize(self.item()?)
    }
}

/// The fields of a record.
struct Fields<'i, 'r, 'p> {
    input: &'i mut Input<'r, 'p>,
    rest: std::slice::Iter<'p, Named>,
    /// The field whose name was read last; its value comes next.
    at: Option<&'p Named>,
    depth: usize,
}

impl<'r> Fields<'_, 'r, '_> {
    fn value<T: DeserializeSeed<'r>>(
        &mut self,
        of: &Named,
        seed: T,
    ) -> Result<T::Value, DecodeError> {
        let value = self.input.value(of.part, self.depth);
        value.and_then(|value| seed.deserialize(value)).map_err(|mut wrong| {
            wrong.path.push(of.name.clone());
            wrong
        })
    }
}

impl<'r> SeqAccess<'r> for Fields<'_, 'r, '_> {
    type Error = DecodeError;

    fn next_element_seed<T: DeserializeSeed<'r>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, DecodeError> {
        self.rest.next().map(|field| self.value(field, seed)).transpose()
    }
}

impl<'r> MapAccess<'r> for Fields<'_, 'r, '_> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'r>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, DecodeError> {
        self.at = self.rest.next();
        self.at.map(|field| seed.deserialize(StrDeserializer::new(&field.name))).transpose()
    }

    fn next_value_seed<V: DeserializeSeed<'r>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, DecodeError> {
        let field =
            self.at.take().ok_or_else(|| DecodeError::custom("has no field at this place"))?;
        self.value(field, seed)
    }
}

/// The value in a union, with the name of its type.
struct Branch<'i, 'r, 'p> {
    name: &'p str,
    value: Value<'i, 'r, 'p>,
}

impl<'i, 'r, 'p> EnumAccess<'r> for Branch<'i, 'r, 'p> {
    type Error = DecodeError;
    type Variant = Value<'i, 'r, 'p>;

    fn variant_seed<T: DeserializeSeed<'r>>(
        self,
        seed: T,
    ) -> Result<(T::Value, Self::Variant), DecodeError> {
        Ok((seed.deserialize(StrDeserializer::new(self.name))?, self.value))
    }
}

impl<'r> VariantAccess<'r> for Value<'_, 'r, '_> {
    type Error = DecodeError;

    fn unit_variant(self) -> Result<(), DecodeError> {
        <()>::deserialize(self)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'r>>(
        self,
        seed: T,
    ) -> Result<T::Value, DecodeError> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'r>>(self, _: usize, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'r>>(
        self,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.deserialize_any(visitor)
    }
}
