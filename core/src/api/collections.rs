//! Collections, and values in reverse order, as records. All collections are stored as lists, so
//! that a job can turn a list into a map, a set or a queue and keep its state.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::cmp::Reverse;

use arrayvec::ArrayVec;

use crate::api::conversion::{Conversion, StoredType, skip};
use crate::api::record::{Malformed, Owned, Record, put_len, take_len};

impl<K: Owned + Ord, V: Owned> Record for BTreeMap<K, V> {
    type View<'a> = Self;

    fn encode(view: &Self, out: &mut Vec<u8>) {
        put_len(view.len(), out);
        for (key, value) in view {
            K::encode(key, out);
            V::encode(value, out);
        }
    }

    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        let len = take_len(input, "map")?;
        (0..len).map(|_| Ok((K::decode(input)?, V::decode(input)?))).collect()
    }

    fn bytes_on_heap(view: &Self) -> usize {
        let own = view.len() * size_of::<(K, V)>();
        // As for lists: plain data need not be read for this.
        if !core::mem::needs_drop::<(K, V)>() {
            return own;
        }
        own + view.iter().map(|(k, v)| K::bytes_on_heap(k) + V::bytes_on_heap(v)).sum::<usize>()
    }

    fn type_name(out: &mut String) {
        out.push('[');
        <(K, V)>::type_name(out);
        out.push(']');
    }

    fn type_fields(out: &mut String) {
        out.push('[');
        <(K, V)>::type_fields(out);
        out.push(']');
    }

    fn stored_type(stored: &mut StoredType<'_>) -> Option<Conversion> {
        stored.take("[")?;
        let pair = <(K, V)>::stored_type(stored)?;
        stored.take("]")?;
        Some(pair.list(skip::<Self>))
    }
}

/// The functions that collections of `T` share. `$slots` gives the elements that one has room for
/// on the heap.
macro_rules! like_a_list {
    ($slots:expr $(, $len:ident)?) => {
        type View<'a> = Self;

        fn encode(view: &Self, out: &mut Vec<u8>) {
            put_len(view.len(), out);
            view.iter().for_each(|element| T::encode(element, out));
        }

        fn bytes_on_heap(view: &Self) -> usize {
            let own = $slots(view) * size_of::<T>();
            if !core::mem::needs_drop::<T>() {
                return own;
            }
            own + view.iter().map(|element| T::bytes_on_heap(element)).sum::<usize>()
        }

        fn type_name(out: &mut String) {
            Vec::<T>::type_name(out);
            $(out.push_str(&$len.to_string());)?
        }

        fn type_fields(out: &mut String) {
            Vec::<T>::type_fields(out);
            $(out.push_str(&$len.to_string());)?
        }

        fn stored_type(stored: &mut StoredType<'_>) -> Option<Conversion> {
            stored.take("[")?;
            let element = T::stored_type(stored)?;
            stored.take("]")?;
            $(stored.take(&$len.to_string())?;)?
            Some(element.list(skip::<Self>))
        }
    };
}

impl<T: Owned + Ord> Record for BTreeSet<T> {
    like_a_list!(Self::len);

    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        let len = take_len(input, "set")?;
        (0..len).map(|_| T::decode(input)).collect()
    }
}

impl<T: Owned> Record for VecDeque<T> {
    like_a_list!(Self::capacity);

    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        Vec::decode(input).map(Self::from)
    }
}

/// Its name has its length, as in `[u8]4`, so that a saved array of another length is refused.
impl<T: Owned, const N: usize> Record for [T; N] {
    like_a_list!(|_| 0, N);

    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        let (mut elements, wrong) = (ArrayVec::new(), Malformed::new("array"));
        for _ in 0..take_len(input, "array")? {
            elements.try_push(T::decode(input)?).map_err(|_| wrong)?;
        }
        elements.into_inner().map_err(|_| wrong)
    }
}

impl<T: Owned> Record for Reverse<T> {
    type View<'a> = Self;

    fn encode(view: &Self, out: &mut Vec<u8>) {
        T::encode(&view.0, out);
    }

    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        T::decode(input).map(Self)
    }

    fn bytes_on_heap(view: &Self) -> usize {
        T::bytes_on_heap(&view.0)
    }

    fn type_name(out: &mut String) {
        out.push_str("Reverse(");
        T::type_name(out);
        out.push(')');
    }

    fn type_fields(out: &mut String) {
        out.push_str("Reverse(");
        T::type_fields(out);
        out.push(')');
    }

    fn stored_type(stored: &mut StoredType<'_>) -> Option<Conversion> {
        stored.take("Reverse(")?;
        let value = T::stored_type(stored)?;
        stored.take(")")?;
        Some(value)
    }
}
