//! Records: what flows between operators. A batch holds them as bytes, and an operator gets a view
//! of each.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{Debug, Write as _};
use core::marker::PhantomData;

use crate::api::conversion::{Conversion, StoredType, skip};
use crate::api::text::overwrite;
pub use crate::api::text::{append, append_text, owned_text, text_of};
use crate::time::{EventTime, WallTime};

/// A type whose values flow between operators. Derive it: `#[derive(Clone, Debug, Record)]`.
///
/// A batch holds encoded records, one behind the other. An operator sees a [`Self::View`], which
/// may borrow from the batch. An encoding has at least one byte, and its end can be found from its
/// bytes. Encodings must never change, because stored state and frames contain them.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a record: streams and state cannot hold it",
    label = "not a record",
    note = "for a type of another crate that has serde, write `#[record(serde)]` above the field, \
            or wrap the value with `Serde::new(..)`",
    note = "for a type of your own, derive `Record`; a field that borrows is `&'a str` or \
            `&'a [u8]` in a struct with that lifetime",
    note = "for text, return a `String`; a stream of `&str` has the record type `Ref<str>`, as in \
            `.try_map::<Ref<str>, _, _>(..)`",
    note = "for a map or a set, take `BTreeMap` or `BTreeSet`: their order is the same in each run"
)]
pub trait Record: 'static {
    /// The type that an operator sees.
    type View<'a>: Clone + Debug;

    /// Appends the encoding of `view`.
    fn encode(view: &Self::View<'_>, out: &mut Vec<u8>);

    /// Takes one record from the front of `input`.
    ///
    /// # Errors
    /// [`Malformed`] if `input` does not begin with a whole record; `input` is then unspecified.
    fn decode<'a>(input: &mut &'a [u8]) -> Result<Self::View<'a>, Malformed>;

    /// As [`Self::decode`], but reuses what an earlier record has allocated.
    ///
    /// # Errors
    /// As [`Self::decode`]; `view` is then unspecified.
    #[doc(hidden)]
    #[inline(always)]
    fn decode_into<'a>(view: &mut Self::View<'a>, input: &mut &'a [u8]) -> Result<(), Malformed> {
        *view = Self::decode(input)?;
        Ok(())
    }

    /// Bytes that the value holds on the heap, for the memory budget of state.
    #[inline(always)]
    fn bytes_on_heap(view: &Self::View<'_>) -> usize {
        let _ = view;
        0
    }

    /// Appends the stable name of the type. Both ends of an edge must have the same one, and so
    /// must a state and the code that reads it.
    fn type_name(out: &mut String);

    /// Appends what a value consists of: the fields of a derived type, and of the types in it.
    /// Snapshots contain this, so that a change without a new version is noticed.
    fn type_fields(out: &mut String) {
        Self::type_name(out);
    }

    /// Takes the name of this type, or of one that it can read, from the front of a stored type's
    /// name. None if it cannot read that type.
    fn stored_type(stored: &mut StoredType<'_>) -> Option<Conversion>
    where
        Self: Sized,
    {
        stored.take(&type_name::<Self>())?;
        Some(Conversion::same::<Self>())
    }

    /// How this type reads values of one of its versions; none if it cannot. Appends the fields of
    /// that version.
    fn stored_version(version: u32, fields: &mut String) -> Option<Conversion>
    where
        Self: Sized,
    {
        let _ = (version, fields);
        None
    }
}

/// A record type that owns its data: operators get the value itself and not a view that borrows.
pub trait Owned: for<'a> Record<View<'a> = Self> + Clone + Debug + Send + Sized {}

impl<T> Owned for T where T: for<'a> Record<View<'a> = Self> + Clone + Debug + Send {}

/// The event time and the origin of a record, inside a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meta {
    /// The record's event time; [`EventTime::MIN`] if it carries none.
    pub at: EventTime,
    /// The partition of the source, or the channel, from which the record came.
    pub partition: u32,
}

/// Bytes that are not an encoding of the expected type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the bytes are not a whole {expected}")]
pub struct Malformed {
    /// The type that was expected.
    pub expected: &'static str,
}

impl Malformed {
    /// An error for bytes that are not a whole value of this type.
    #[must_use]
    pub const fn new(expected: &'static str) -> Self {
        Self { expected }
    }
}

/// The name of a record type.
#[must_use]
pub fn type_name<T: Record>() -> String {
    let mut name = String::new();
    T::type_name(&mut name);
    name
}

/// The encoding of a record.
pub(crate) fn encoded<T: Record>(view: &T::View<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    T::encode(view, &mut bytes);
    bytes
}

/// The record types whose views are `&str` (`Ref<str>`) and `&[u8]` (`Ref<[u8]>`).
pub struct Ref<T: ?Sized>(PhantomData<fn() -> *const T>);

/// Takes `len` bytes from the front of `input`.
///
/// # Errors
/// [`Malformed`] if `input` has fewer.
#[inline(always)]
pub fn take<'a>(
    input: &mut &'a [u8],
    len: usize,
    expected: &'static str,
) -> Result<&'a [u8], Malformed> {
    let Some((head, rest)) = input.split_at_checked(len) else {
        return Err(Malformed::new(expected));
    };
    *input = rest;
    Ok(head)
}

/// Appends a length as LEB128: seven bits per byte, lowest first.
#[inline(always)]
pub fn put_len(mut len: usize, out: &mut Vec<u8>) {
    while len >= 0x80 {
        out.push((len & 0x7f) as u8 | 0x80);
        len >>= 7;
    }
    out.push(len as u8);
}

/// Takes a length that [`put_len`] wrote. It is never greater than the rest of `input`.
///
/// # Errors
/// [`Malformed`] if there is no valid length, or if it is greater than the rest of `input`.
#[inline(always)]
pub fn take_len(input: &mut &[u8], expected: &'static str) -> Result<usize, Malformed> {
    let mut len = 0_usize;
    let mut shift = 0;
    loop {
        let Some((&byte, rest)) = input.split_first() else {
            return Err(Malformed::new(expected));
        };
        *input = rest;
        if shift > 56 {
            return Err(Malformed::new(expected));
        }
        len |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
        shift += 7;
    }
    if len > input.len() {
        return Err(Malformed::new(expected));
    }
    Ok(len)
}

macro_rules! number {
    ($($type:ty),*) => {$(
        impl Record for $type {
            type View<'a> = Self;

            #[inline(always)]
            fn encode(view: &Self, out: &mut Vec<u8>) {
                append(&view.to_le_bytes(), out);
            }

            #[inline(always)]
            fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
                let Some((head, rest)) = input.split_first_chunk() else {
                    return Err(Malformed::new(stringify!($type)));
                };
                *input = rest;
                Ok(Self::from_le_bytes(*head))
            }

            fn type_name(out: &mut String) {
                out.push_str(stringify!($type));
            }
        }
    )*};
}
number!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, f32, f64);

impl Record for usize {
    type View<'a> = Self;

    #[inline]
    fn encode(view: &Self, out: &mut Vec<u8>) {
        u64::encode(&(*view as u64), out);
    }

    #[inline]
    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        Self::try_from(u64::decode(input)?).map_err(|_| Malformed::new("usize"))
    }

    fn type_name(out: &mut String) {
        out.push_str("u64");
    }
}

impl Record for bool {
    type View<'a> = Self;

    #[inline]
    fn encode(view: &Self, out: &mut Vec<u8>) {
        out.push(u8::from(*view));
    }

    #[inline]
    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        match u8::decode(input)? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Malformed::new("bool")),
        }
    }

    fn type_name(out: &mut String) {
        out.push_str("bool");
    }
}

impl Record for char {
    type View<'a> = Self;

    fn encode(view: &Self, out: &mut Vec<u8>) {
        u32::encode(&u32::from(*view), out);
    }

    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        Self::from_u32(u32::decode(input)?).ok_or(Malformed::new("char"))
    }

    fn type_name(out: &mut String) {
        out.push_str("char");
    }
}

impl Record for () {
    type View<'a> = Self;

    // One byte, because a record without bytes could not be distinguished from the end of its
    // batch.
    #[inline]
    fn encode(_: &Self, out: &mut Vec<u8>) {
        out.push(0);
    }

    #[inline]
    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        take(input, 1, "()").map(drop)
    }

    fn type_name(out: &mut String) {
        out.push_str("()");
    }
}

macro_rules! micros {
    ($($type:ident),*) => {$(
        impl Record for $type {
            type View<'a> = Self;

            #[inline]
            fn encode(view: &Self, out: &mut Vec<u8>) {
                i64::encode(&view.0, out);
            }

            #[inline]
            fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
                i64::decode(input).map(Self)
            }

            fn type_name(out: &mut String) {
                out.push_str(stringify!($type));
            }
        }
    )*};
}
micros!(EventTime, WallTime);

impl Record for Ref<[u8]> {
    type View<'a> = &'a [u8];

    #[inline(always)]
    fn encode(view: &&[u8], out: &mut Vec<u8>) {
        put_len(view.len(), out);
        append(view, out);
    }

    #[inline(always)]
    fn decode<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
        let len = take_len(input, "bytes")?;
        take(input, len, "bytes")
    }

    fn type_name(out: &mut String) {
        out.push_str("bytes");
    }
}

impl Record for Ref<str> {
    type View<'a> = &'a str;

    #[inline(always)]
    fn encode(view: &&str, out: &mut Vec<u8>) {
        Ref::<[u8]>::encode(&view.as_bytes(), out);
    }

    #[inline(always)]
    fn decode<'a>(input: &mut &'a [u8]) -> Result<&'a str, Malformed> {
        let bytes = Ref::<[u8]>::decode(input)?;
        text_of(bytes).ok_or(Malformed::new("str"))
    }

    fn type_name(out: &mut String) {
        out.push_str("str");
    }
}

impl Record for String {
    type View<'a> = Self;

    #[inline]
    fn encode(view: &Self, out: &mut Vec<u8>) {
        Ref::<str>::encode(&view.as_str(), out);
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(owned_text(Ref::<str>::decode(input)?))
    }

    #[inline]
    fn decode_into(view: &mut Self, input: &mut &[u8]) -> Result<(), Malformed> {
        overwrite(view, Ref::<str>::decode(input)?);
        Ok(())
    }

    #[inline]
    fn bytes_on_heap(view: &Self) -> usize {
        view.capacity()
    }

    fn type_name(out: &mut String) {
        out.push_str("str");
    }
}

impl<T: Owned> Record for Vec<T> {
    type View<'a> = Self;

    fn encode(view: &Self, out: &mut Vec<u8>) {
        put_len(view.len(), out);
        view.iter().for_each(|element| T::encode(element, out));
    }

    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        // A list of zero-sized elements would claim more elements than bytes follow. It is refused,
        // because a decoder never trusts a length.
        let len = take_len(input, "list")?;
        (0..len).map(|_| T::decode(input)).collect()
    }

    #[inline]
    fn decode_into(view: &mut Self, input: &mut &[u8]) -> Result<(), Malformed> {
        let len = take_len(input, "list")?;
        view.truncate(len);
        for element in view.iter_mut() {
            T::decode_into(element, input)?;
        }
        for _ in view.len()..len {
            view.push(T::decode(input)?);
        }
        Ok(())
    }

    fn bytes_on_heap(view: &Self) -> usize {
        let own = view.capacity() * size_of::<T>();
        // Most lists hold plain data, and need not be read for this.
        if !core::mem::needs_drop::<T>() {
            return own;
        }
        own + view.iter().map(|element| T::bytes_on_heap(element)).sum::<usize>()
    }

    fn type_name(out: &mut String) {
        out.push('[');
        T::type_name(out);
        out.push(']');
    }

    fn type_fields(out: &mut String) {
        out.push('[');
        T::type_fields(out);
        out.push(']');
    }

    fn stored_type(stored: &mut StoredType<'_>) -> Option<Conversion> {
        stored.take("[")?;
        let element = T::stored_type(stored)?;
        stored.take("]")?;
        Some(element.list(skip::<Self>))
    }
}

/// The record type of a field such as `Option<&'a str>`. `derive(Record)` names it.
#[doc(hidden)]
pub struct Optional<T>(PhantomData<fn() -> T>);

/// Both have the same name and encoding.
macro_rules! option {
    ($(impl<T: $bound:ident> $type:ty, viewed as $view:ty;)*) => {$(
        impl<T: $bound> Record for $type {
            type View<'a> = $view;

            #[inline]
            fn encode(view: &Self::View<'_>, out: &mut Vec<u8>) {
                out.push(u8::from(view.is_some()));
                if let Some(value) = view {
                    T::encode(value, out);
                }
            }

            #[inline]
            fn decode<'a>(input: &mut &'a [u8]) -> Result<Self::View<'a>, Malformed> {
                bool::decode(input)?.then(|| T::decode(input)).transpose()
            }

            fn bytes_on_heap(view: &Self::View<'_>) -> usize {
                view.as_ref().map_or(0, |value| T::bytes_on_heap(value))
            }

            fn type_name(out: &mut String) {
                T::type_name(out);
                out.push('?');
            }

            fn type_fields(out: &mut String) {
                T::type_fields(out);
                out.push('?');
            }

            fn stored_type(stored: &mut StoredType<'_>) -> Option<Conversion> {
                let value = T::stored_type(stored)?;
                stored.take("?")?;
                Some(value.optional(skip::<Self>))
            }
        }
    )*};
}
option! {
    impl<T: Owned> Option<T>, viewed as Self;
    impl<T: Record> Optional<T>, viewed as Option<T::View<'a>>;
}

macro_rules! tuple {
    ($($name:ident $place:tt),+) => {
        impl<$($name: Record),+> Record for ($($name,)+) {
            type View<'a> = ($($name::View<'a>,)+);

            #[inline(always)]
            fn encode(view: &Self::View<'_>, out: &mut Vec<u8>) {
                $($name::encode(&view.$place, out);)+
            }

            #[inline(always)]
            fn decode<'a>(input: &mut &'a [u8]) -> Result<Self::View<'a>, Malformed> {
                Ok(($($name::decode(input)?,)+))
            }

            #[inline(always)]
            fn bytes_on_heap(view: &Self::View<'_>) -> usize {
                [$($name::bytes_on_heap(&view.$place)),+].iter().sum()
            }

            fn type_name(out: &mut String) {
                out.push('(');
                $($name::type_name(out); let _ = out.write_char(',');)+
                out.pop();
                out.push(')');
            }

            fn type_fields(out: &mut String) {
                out.push('(');
                $($name::type_fields(out); let _ = out.write_char(',');)+
                out.pop();
                out.push(')');
            }

            fn stored_type(stored: &mut StoredType<'_>) -> Option<Conversion> {
                Conversion::tuple(stored, &[$($name::stored_type),+], skip::<Self>)
            }
        }
    };
}
tuple!(A 0, B 1);
tuple!(A 0, B 1, C 2);
tuple!(A 0, B 1, C 2, D 3);
tuple!(A 0, B 1, C 2, D 3, E 4);
tuple!(A 0, B 1, C 2, D 3, E 4, F 5);
