//! Writes values as serde_json does, but refuses NaN and infinity, for which it writes `null`.
//!
//! serde_json looks at each byte of a text by itself, and appends each quote with a call of its
//! own. That takes longer than to read the record.

use std::fmt::Display;

use gear_core::api::record::append;
use serde::ser::{
    Error as _, Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant,
    SerializeTuple, SerializeTupleStruct, SerializeTupleVariant, Serializer,
};
use serde_json::Error;

use super::PRIVATE;
use crate::codecs::scan::special_in_json;

/// Appends a value on one line. After an error, a part of it may have been appended.
pub(super) struct Writer<'o>(pub(super) &'o mut Vec<u8>);

/// An array or an object that has begun.
pub(super) struct Members<'o> {
    out: &'o mut Vec<u8>,
    /// The brackets behind the last member; none for a [`Private`] type.
    end: &'static [u8],
    is_first: bool,
}

/// Names are constants. The compiler decides this for them, but calls `starts_with` each time.
#[inline(always)]
fn is_private(name: &str) -> bool {
    matches!(name.as_bytes(), [b'$', ..]) && name.starts_with(PRIVATE)
}

#[cold]
fn not_finite(number: impl Display) -> Error {
    Error::custom(format_args!(
        "{number} is not a number of JSON; filter such records with `.is_finite()`, or write \
         `None` or a text instead"
    ))
}

#[cold]
fn in_field(name: &str, error: &Error) -> Error {
    Error::custom(format_args!("field `{name}`: {error}"))
}

/// Appends a text whose first escape is needed at this offset.
fn append_escaped(text: &[u8], mut at: usize, out: &mut Vec<u8>) {
    /// What follows the backslash for each control character.
    const LETTERS: &[u8; 32] = b"uuuuuuuubtnufruuuuuuuuuuuuuuuuuu";
    let mut from = 0;
    while let Some(byte) = text.get(at) {
        let letter = *LETTERS.get(usize::from(*byte)).unwrap_or(byte);
        append(&text[from..at], out);
        append(&[b'\\', letter], out);
        if letter == b'u' {
            let digit = |value: u8| b"0123456789abcdef"[usize::from(value)];
            append(&[b'0', b'0', digit(byte >> 4), digit(byte & 0xf)], out);
        }
        from = at + 1;
        at = special_in_json(text, from);
    }
    append(&text[from..], out);
}

/// A type of serde_json, such as `RawValue`: a struct with one field, and the same name for both.
struct Private<'v, T: ?Sized>(&'static str, &'v T);

impl<T: Serialize + ?Sized> Serialize for Private<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct(self.0, 1)?;
        fields.serialize_field(self.0, self.1)?;
        fields.end()
    }
}

impl<T: Serialize + ?Sized> Private<'_, T> {
    fn write(&self, out: &mut Vec<u8>) -> Result<(), Error> {
        let begin = out.len();
        serde_json::to_writer(&mut *out, self)?;
        // A raw value has the line breaks of its input. They can only be between its tokens.
        if let Some(at) = memchr::memchr2(b'\n', b'\r', &out[begin..]) {
            for byte in out[begin + at..].iter_mut().filter(|byte| matches!(byte, b'\n' | b'\r')) {
                *byte = b' ';
            }
        }
        Ok(())
    }
}

impl<'o> Writer<'o> {
    #[inline(always)]
    fn begin(self, bracket: u8, end: &'static [u8]) -> Result<Members<'o>, Error> {
        self.0.push(bracket);
        Ok(Members { out: self.0, end, is_first: true })
    }

    /// Begins the object that has the value of an enum's variant.
    fn variant(self, name: &str) -> Result<Self, Error> {
        let mut members = self.begin(b'{', b"")?;
        members.name(name)?;
        Ok(Self(members.out))
    }
}

/// Values that serde_json writes without a detour.
macro_rules! by_serde_json {
    ($($method:ident($type:ty))*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<(), Error> {
            serde_json::to_writer(self.0, &value)
        }
    )*};
}

macro_rules! floats {
    ($($method:ident($type:ty))*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<(), Error> {
            if !value.is_finite() {
                return Err(not_finite(value));
            }
            serde_json::to_writer(self.0, &value)
        }
    )*};
}

impl<'o> Serializer for Writer<'o> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Members<'o>;
    type SerializeTuple = Members<'o>;
    type SerializeTupleStruct = Members<'o>;
    type SerializeTupleVariant = Members<'o>;
    type SerializeMap = Members<'o>;
    type SerializeStruct = Members<'o>;
    type SerializeStructVariant = Members<'o>;

    by_serde_json! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_i128(i128) serialize_u128(u128)
        serialize_bool(bool) serialize_char(char) serialize_bytes(&[u8])
    }

    floats! { serialize_f32(f32) serialize_f64(f64) }

    #[inline]
    fn serialize_str(self, text: &str) -> Result<(), Error> {
        self.0.push(b'"');
        match special_in_json(text.as_bytes(), 0) {
            at if at < text.len() => append_escaped(text.as_bytes(), at, self.0),
            _ => append(text.as_bytes(), self.0),
        }
        self.0.push(b'"');
        Ok(())
    }

    #[inline]
    fn serialize_none(self) -> Result<(), Error> {
        self.serialize_unit()
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    #[inline]
    fn serialize_unit(self) -> Result<(), Error> {
        self.0.extend_from_slice(b"null");
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Error> {
        self.serialize_unit()
    }

    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
    ) -> Result<(), Error> {
        self.serialize_str(name)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        let mut members = self.begin(b'{', b"}")?;
        members.field(name, value)?;
        members.finish()
    }

    #[inline]
    fn serialize_seq(self, _: Option<usize>) -> Result<Members<'o>, Error> {
        self.begin(b'[', b"]")
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<Members<'o>, Error> {
        self.begin(b'[', b"]")
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Members<'o>, Error> {
        self.begin(b'[', b"]")
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Result<Members<'o>, Error> {
        self.variant(name)?.begin(b'[', b"]}")
    }

    #[inline]
    fn serialize_map(self, _: Option<usize>) -> Result<Members<'o>, Error> {
        self.begin(b'{', b"}")
    }

    #[inline]
    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Members<'o>, Error> {
        if is_private(name) {
            return Ok(Members { out: self.0, end: b"", is_first: true });
        }
        self.begin(b'{', b"}")
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Result<Members<'o>, Error> {
        self.variant(name)?.begin(b'{', b"}}")
    }
}

impl Members<'_> {
    #[inline(always)]
    fn comma(&mut self) {
        if !std::mem::take(&mut self.is_first) {
            self.out.push(b',');
        }
    }

    /// Begins a field. Its name is a constant, so the compiler checks it.
    #[inline(always)]
    fn name(&mut self, name: &str) -> Result<(), Error> {
        self.comma();
        if name.bytes().any(|byte| matches!(byte, ..b' ' | b'"' | b'\\')) {
            return serde_json::to_writer(&mut *self.out, name).map(|()| self.out.push(b':'));
        }
        self.out.push(b'"');
        append(name.as_bytes(), self.out);
        append(b"\":", self.out);
        Ok(())
    }

    #[inline(always)]
    fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), Error> {
        if is_private(name) {
            return Private(name, value).write(self.out);
        }
        self.name(name)?;
        value.serialize(Writer(self.out)).map_err(|error| in_field(name, &error))
    }

    #[inline(always)]
    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.comma();
        value.serialize(Writer(self.out))
    }

    #[inline(always)]
    fn finish(self) -> Result<(), Error> {
        append(self.end, self.out);
        Ok(())
    }
}

macro_rules! members {
    ($($part:ident $method:ident => $write:ident($($name:ident)?))*) => {$(
        impl $part for Members<'_> {
            type Ok = ();
            type Error = Error;

            #[inline(always)]
            fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: &'static str,)?
                value: &T,
            ) -> Result<(), Error> {
                self.$write($($name,)? value)
            }

            #[inline(always)]
            fn end(self) -> Result<(), Error> {
                self.finish()
            }
        }
    )*};
}

members! {
    SerializeSeq serialize_element => element()
    SerializeTuple serialize_element => element()
    SerializeTupleStruct serialize_field => element()
    SerializeTupleVariant serialize_field => element()
    SerializeStruct serialize_field => field(name)
    SerializeStructVariant serialize_field => field(name)
}

impl SerializeMap for Members<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.comma();
        let begin = self.out.len();
        key.serialize(Writer(self.out))?;
        match self.out[begin] {
            b'"' => self.out.push(b':'),
            b'-' | b'0'..=b'9' | b't' | b'f' => {
                self.out.insert(begin, b'"');
                self.out.extend_from_slice(b"\":");
            }
            _ => return Err(Error::custom("key must be a string")),
        }
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(Writer(self.out))
    }

    fn end(self) -> Result<(), Error> {
        self.finish()
    }
}
