//! Keys, to which state belongs. Their hash never changes.

use alloc::vec::Vec;
use core::fmt::{self, Debug, Formatter};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::api::record::{Malformed, Owned, Record, Ref};
use crate::api::text::{owned_text, text_of};
use crate::time::{EventTime, WallTime};

/// A record type that can be the key of a state. Derive it for a struct whose fields are keys.
///
/// The hash is xxh3_64 over the key's bytes (integers little endian). The parts of a composite key
/// are chained: each is hashed with the hash so far as its seed, starting from seed 0. `None` is
/// hashed as `false`, and `Some(key)` as `(true, key)`; their encodings are the same, too. The hash
/// decides which key group a key belongs to, so it must never change.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no stable hash, so it cannot be the key of a state",
    label = "not a key",
    note = "derive `Record` and `Key` for it, or take an integer, a string or bytes as the key",
    note = "for a type of another crate, such as a `Uuid`, take `.as_u128()` or `.to_string()`",
    note = "for text that lies in the record, call `key_by_ref(|it| it.name.as_str())`, or clone \
            it in `key_by`"
)]
pub trait Key: Record {
    /// How a table stores the key: inline, or as a place in the table's arena.
    type Stored: Copy + Debug + Send + 'static;

    /// The stable hash, continued from `seed`.
    fn hash(view: &Self::View<'_>, seed: u64) -> u64;

    /// The hash by which a table finds the key, computed from the stable one.
    #[inline(always)]
    fn probe(view: &Self::View<'_>, hash: u64) -> u64 {
        let _ = view;
        hash
    }

    /// Puts the key into a table.
    fn store(view: &Self::View<'_>, arena: &mut KeyArena) -> Self::Stored;

    /// The key that was stored.
    fn load<'a>(stored: &'a Self::Stored, arena: &'a KeyArena) -> Self::View<'a>;

    /// True if `stored` is this key.
    fn matches(stored: &Self::Stored, view: &Self::View<'_>, arena: &KeyArena) -> bool;

    // Tables call the following for each entry that they move, remove or save. A key that owns
    // memory replaces them, so that it is not allocated each time.

    /// [`Self::hash`] of the key that was stored.
    #[doc(hidden)]
    #[inline(always)]
    fn hash_stored(stored: &Self::Stored, arena: &KeyArena, seed: u64) -> u64 {
        Self::hash(&Self::load(stored, arena), seed)
    }

    /// [`Self::probe`] of the key that was stored.
    #[doc(hidden)]
    #[inline(always)]
    fn probe_stored(stored: &Self::Stored, arena: &KeyArena) -> u64 {
        let key = Self::load(stored, arena);
        Self::probe(&key, Self::hash(&key, 0))
    }

    /// Appends the encoding of the key that was stored.
    #[doc(hidden)]
    #[inline(always)]
    fn encode_stored(stored: &Self::Stored, arena: &KeyArena, out: &mut Vec<u8>) {
        Self::encode(&Self::load(stored, arena), out);
    }

    /// Writes the key for a message, without what an operator has put in front of it.
    #[doc(hidden)]
    fn show_key(view: &Self::View<'_>, out: &mut Formatter<'_>) -> fmt::Result {
        view.fmt(out)
    }

    /// Stores a key again, in another arena.
    #[doc(hidden)]
    #[inline(always)]
    fn copy_stored(stored: &Self::Stored, from: &KeyArena, to: &mut KeyArena) -> Self::Stored {
        Self::store(&Self::load(stored, from), to)
    }
}

/// The group of a key: fixed for the life of an app, whatever its parallelism.
#[inline(always)]
#[must_use]
pub const fn key_group(hash: u64, groups: u32) -> u32 {
    ((hash as u128 * groups as u128) >> 64) as u32
}

/// The task to which a key group belongs.
#[inline(always)]
#[must_use]
pub const fn task_of_group(group: u32, parallelism: u32, groups: u32) -> u32 {
    let scaled = group as u64 * parallelism as u64;
    // It is computed for each record, and a division takes as long as the hash of a short key.
    if groups.is_power_of_two() {
        return (scaled >> groups.trailing_zeros()) as u32;
    }
    (scaled / groups as u64) as u32
}

/// The key groups of a task: those for which [`task_of_group`] returns it.
#[must_use]
pub const fn groups_of_task(index: u32, parallelism: u32, groups: u32) -> core::ops::Range<u32> {
    let first = (index as u64 * groups as u64).div_ceil(parallelism as u64);
    let end = ((index as u64 + 1) * groups as u64).div_ceil(parallelism as u64);
    first as u32..end as u32
}

/// The bytes of keys that do not fit into their entry.
#[derive(Clone, Debug, Default)]
pub struct KeyArena {
    bytes: Vec<u8>,
}

impl KeyArena {
    /// Bytes of memory in use.
    #[inline]
    #[must_use]
    pub fn allocated(&self) -> usize {
        self.bytes.capacity()
    }
}

/// A key of up to this many bytes is stored in the entry itself.
const INLINE: usize = 15;

/// A key of variable length in an entry: inline up to 15 bytes, otherwise its length and its place
/// in the arena.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredBytes {
    inline: [u8; INLINE],
    /// More than [`INLINE`] for a key in the arena.
    len: u8,
}

impl StoredBytes {
    #[inline(always)]
    fn new(bytes: &[u8], arena: &mut KeyArena) -> Self {
        let mut inline = [0; INLINE];
        if bytes.len() <= INLINE {
            inline[..bytes.len()].copy_from_slice(bytes);
        } else {
            inline[..8].copy_from_slice(&(arena.bytes.len() as u64).to_le_bytes());
            inline[8..12].copy_from_slice(&(bytes.len() as u32).to_le_bytes());
            arena.bytes.extend_from_slice(bytes);
        }
        Self { inline, len: bytes.len().min(INLINE + 1) as u8 }
    }

    #[inline(always)]
    fn get<'a>(&'a self, arena: &'a KeyArena) -> &'a [u8] {
        if let Some(bytes) = self.inline.get(..usize::from(self.len)) {
            return bytes;
        }
        let [place @ .., a, b, c, d, _, _, _] = self.inline;
        let place = u64::from_le_bytes(place) as usize;
        &arena.bytes[place..place + u32::from_le_bytes([a, b, c, d]) as usize]
    }

    #[inline(always)]
    fn matches(&self, bytes: &[u8], arena: &KeyArena) -> bool {
        let own = self.get(arena);
        own.len() == bytes.len() && is_same(own, bytes)
    }
}

/// Compares keys of the same length. Two words that overlap cover most of them, and a call
/// of `memcmp` would take longer.
#[inline(always)]
fn is_same(one: &[u8], other: &[u8]) -> bool {
    #[inline(always)]
    fn by_ends<const N: usize>(one: &[u8], other: &[u8]) -> bool {
        one.first_chunk::<N>() == other.first_chunk() && one.last_chunk::<N>() == other.last_chunk()
    }
    match other.len() {
        8..=16 => by_ends::<8>(one, other),
        4..8 => by_ends::<4>(one, other),
        _ => one == other,
    }
}

macro_rules! inline_key {
    ($($type:ty => $bytes:expr),* $(,)?) => {$(
        impl Key for $type {
            type Stored = Self;

            #[inline(always)]
            fn hash(view: &Self, seed: u64) -> u64 {
                let bytes: fn(&Self) -> _ = $bytes;
                xxh3_64_with_seed(&bytes(view), seed)
            }

            #[inline(always)]
            fn store(view: &Self, _: &mut KeyArena) -> Self {
                *view
            }

            #[inline(always)]
            fn load<'a>(stored: &'a Self, _: &'a KeyArena) -> Self {
                *stored
            }

            #[inline(always)]
            fn matches(stored: &Self, view: &Self, _: &KeyArena) -> bool {
                stored == view
            }
        }
    )*};
}
inline_key! {
    u8 => |key| key.to_le_bytes(),
    u16 => |key| key.to_le_bytes(),
    u32 => |key| key.to_le_bytes(),
    u64 => |key| key.to_le_bytes(),
    u128 => |key| key.to_le_bytes(),
    i8 => |key| key.to_le_bytes(),
    i16 => |key| key.to_le_bytes(),
    i32 => |key| key.to_le_bytes(),
    i64 => |key| key.to_le_bytes(),
    i128 => |key| key.to_le_bytes(),
    bool => |key| [u8::from(*key)],
    char => |key| u32::from(*key).to_le_bytes(),
    EventTime => |key| key.0.to_le_bytes(),
    WallTime => |key| key.0.to_le_bytes(),
    () => |_| [],
}

impl Key for Ref<[u8]> {
    type Stored = StoredBytes;

    #[inline(always)]
    fn hash(view: &&[u8], seed: u64) -> u64 {
        xxh3_64_with_seed(view, seed)
    }

    #[inline(always)]
    fn store(view: &&[u8], arena: &mut KeyArena) -> StoredBytes {
        StoredBytes::new(view, arena)
    }

    #[inline(always)]
    fn load<'a>(stored: &'a StoredBytes, arena: &'a KeyArena) -> &'a [u8] {
        stored.get(arena)
    }

    #[inline(always)]
    fn matches(stored: &StoredBytes, view: &&[u8], arena: &KeyArena) -> bool {
        stored.matches(view, arena)
    }
}

/// What a table does with a stored text is what it does with its bytes.
macro_rules! stored_as_bytes {
    () => {
        #[inline(always)]
        fn hash_stored(stored: &StoredBytes, arena: &KeyArena, seed: u64) -> u64 {
            Ref::<[u8]>::hash_stored(stored, arena, seed)
        }

        #[inline(always)]
        fn probe_stored(stored: &StoredBytes, arena: &KeyArena) -> u64 {
            Ref::<[u8]>::probe_stored(stored, arena)
        }

        #[inline(always)]
        fn encode_stored(stored: &StoredBytes, arena: &KeyArena, out: &mut Vec<u8>) {
            Ref::<[u8]>::encode_stored(stored, arena, out);
        }

        #[inline(always)]
        fn copy_stored(stored: &StoredBytes, from: &KeyArena, to: &mut KeyArena) -> StoredBytes {
            Ref::<[u8]>::copy_stored(stored, from, to)
        }
    };
}

impl Key for Ref<str> {
    type Stored = StoredBytes;

    stored_as_bytes!();

    #[inline(always)]
    fn hash(view: &&str, seed: u64) -> u64 {
        xxh3_64_with_seed(view.as_bytes(), seed)
    }

    #[inline(always)]
    fn store(view: &&str, arena: &mut KeyArena) -> StoredBytes {
        StoredBytes::new(view.as_bytes(), arena)
    }

    #[inline]
    fn load<'a>(stored: &'a StoredBytes, arena: &'a KeyArena) -> &'a str {
        text_of(stored.get(arena)).expect("a string was stored")
    }

    #[inline(always)]
    fn matches(stored: &StoredBytes, view: &&str, arena: &KeyArena) -> bool {
        stored.matches(view.as_bytes(), arena)
    }
}

impl Key for alloc::string::String {
    type Stored = StoredBytes;

    stored_as_bytes!();

    #[inline(always)]
    fn hash(view: &Self, seed: u64) -> u64 {
        Ref::<str>::hash(&view.as_str(), seed)
    }

    #[inline(always)]
    fn store(view: &Self, arena: &mut KeyArena) -> StoredBytes {
        Ref::<str>::store(&view.as_str(), arena)
    }

    #[inline(always)]
    fn load<'a>(stored: &'a StoredBytes, arena: &'a KeyArena) -> Self {
        owned_text(Ref::<str>::load(stored, arena))
    }

    #[inline(always)]
    fn matches(stored: &StoredBytes, view: &Self, arena: &KeyArena) -> bool {
        stored.matches(view.as_bytes(), arena)
    }
}

impl<K: Key + Owned> Key for Option<K> {
    type Stored = Option<K::Stored>;

    #[inline(always)]
    fn hash(view: &Self, seed: u64) -> u64 {
        let seed = bool::hash(&view.is_some(), seed);
        view.as_ref().map_or(seed, |key| K::hash(key, seed))
    }

    #[inline(always)]
    fn store(view: &Self, arena: &mut KeyArena) -> Self::Stored {
        view.as_ref().map(|key| K::store(key, arena))
    }

    #[inline(always)]
    fn load<'a>(stored: &'a Self::Stored, arena: &'a KeyArena) -> Self {
        stored.as_ref().map(|key| K::load(key, arena))
    }

    #[inline(always)]
    fn matches(stored: &Self::Stored, view: &Self, arena: &KeyArena) -> bool {
        match (stored, view) {
            (Some(stored), Some(key)) => K::matches(stored, key, arena),
            (None, None) => true,
            _ => false,
        }
    }
}

macro_rules! tuple_key {
    ($($name:ident $place:tt),+) => {
        impl<$($name: Key),+> Key for ($($name,)+) {
            type Stored = ($($name::Stored,)+);

            #[inline(always)]
            fn hash(view: &Self::View<'_>, mut seed: u64) -> u64 {
                $(seed = $name::hash(&view.$place, seed);)+
                seed
            }

            #[inline(always)]
            fn store(view: &Self::View<'_>, arena: &mut KeyArena) -> Self::Stored {
                ($($name::store(&view.$place, arena),)+)
            }

            #[inline(always)]
            fn load<'a>(stored: &'a Self::Stored, arena: &'a KeyArena) -> Self::View<'a> {
                ($($name::load(&stored.$place, arena),)+)
            }

            #[inline(always)]
            fn matches(stored: &Self::Stored, view: &Self::View<'_>, arena: &KeyArena) -> bool {
                $($name::matches(&stored.$place, &view.$place, arena))&&+
            }

            #[inline(always)]
            fn hash_stored(stored: &Self::Stored, arena: &KeyArena, mut seed: u64) -> u64 {
                $(seed = $name::hash_stored(&stored.$place, arena, seed);)+
                seed
            }

            #[inline(always)]
            fn probe_stored(stored: &Self::Stored, arena: &KeyArena) -> u64 {
                Self::hash_stored(stored, arena, 0)
            }

            #[inline(always)]
            fn encode_stored(stored: &Self::Stored, arena: &KeyArena, out: &mut Vec<u8>) {
                $($name::encode_stored(&stored.$place, arena, out);)+
            }

            #[inline(always)]
            fn copy_stored(
                stored: &Self::Stored,
                from: &KeyArena,
                to: &mut KeyArena,
            ) -> Self::Stored {
                ($($name::copy_stored(&stored.$place, from, to),)+)
            }
        }
    };
}
tuple_key!(A 0, B 1);
tuple_key!(A 0, B 1, C 2);
tuple_key!(A 0, B 1, C 2, D 3);

/// A key together with a scope, such as a window. It belongs to the key group of the key, and
/// tables keep the scopes apart.
pub struct Scoped<S, K>(core::marker::PhantomData<fn() -> (S, K)>);

impl<S: Record, K: Record> Record for Scoped<S, K> {
    type View<'a> = (S::View<'a>, K::View<'a>);

    fn encode(view: &Self::View<'_>, out: &mut Vec<u8>) {
        <(S, K)>::encode(view, out);
    }

    fn decode<'a>(input: &mut &'a [u8]) -> Result<Self::View<'a>, Malformed> {
        <(S, K)>::decode(input)
    }

    fn type_name(out: &mut alloc::string::String) {
        <(S, K)>::type_name(out);
    }

    fn type_fields(out: &mut alloc::string::String) {
        <(S, K)>::type_fields(out);
    }
}

impl<S: Key, K: Key> Key for Scoped<S, K> {
    type Stored = (S::Stored, K::Stored);

    #[inline(always)]
    fn hash(view: &Self::View<'_>, seed: u64) -> u64 {
        K::hash(&view.1, seed)
    }

    #[inline(always)]
    fn probe(view: &Self::View<'_>, hash: u64) -> u64 {
        S::hash(&view.0, hash)
    }

    fn show_key(view: &Self::View<'_>, out: &mut Formatter<'_>) -> fmt::Result {
        K::show_key(&view.1, out)
    }

    #[inline(always)]
    fn store(view: &Self::View<'_>, arena: &mut KeyArena) -> Self::Stored {
        <(S, K)>::store(view, arena)
    }

    #[inline(always)]
    fn load<'a>(stored: &'a Self::Stored, arena: &'a KeyArena) -> Self::View<'a> {
        <(S, K)>::load(stored, arena)
    }

    #[inline(always)]
    fn matches(stored: &Self::Stored, view: &Self::View<'_>, arena: &KeyArena) -> bool {
        <(S, K)>::matches(stored, view, arena)
    }

    #[inline(always)]
    fn hash_stored(stored: &Self::Stored, arena: &KeyArena, seed: u64) -> u64 {
        K::hash_stored(&stored.1, arena, seed)
    }

    #[inline(always)]
    fn probe_stored(stored: &Self::Stored, arena: &KeyArena) -> u64 {
        S::hash_stored(&stored.0, arena, Self::hash_stored(stored, arena, 0))
    }

    #[inline(always)]
    fn encode_stored(stored: &Self::Stored, arena: &KeyArena, out: &mut Vec<u8>) {
        <(S, K)>::encode_stored(stored, arena, out);
    }

    #[inline(always)]
    fn copy_stored(stored: &Self::Stored, from: &KeyArena, to: &mut KeyArena) -> Self::Stored {
        <(S, K)>::copy_stored(stored, from, to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_group_has_the_task_whose_range_holds_it() {
        for groups in [1, 2, 7, 1_024] {
            for parallelism in 1..=groups.min(65) {
                for index in 0..parallelism {
                    for group in groups_of_task(index, parallelism, groups) {
                        assert_eq!(task_of_group(group, parallelism, groups), index);
                    }
                }
                let covered: u32 = (0..parallelism)
                    .map(|index| groups_of_task(index, parallelism, groups).len() as u32)
                    .sum();
                assert_eq!(covered, groups);
            }
        }
    }

    #[test]
    fn hashes_are_what_they_were() {
        assert_eq!(u64::hash(&42, 0), xxh3_64_with_seed(&42_u64.to_le_bytes(), 0));
        assert_eq!(Ref::<str>::hash(&"", 0), 0x2d06_8005_38d3_94c2);
        assert_eq!(<(u64, Ref<str>)>::hash(&(1, "a"), 0), Ref::<str>::hash(&"a", u64::hash(&1, 0)));
        assert_eq!(Option::<u64>::hash(&None, 7), xxh3_64_with_seed(&[0], 7));
        assert_eq!(Option::<u64>::hash(&Some(42), 7), <(bool, u64)>::hash(&(true, 42), 7));
    }

    #[test]
    fn a_stored_key_has_the_hash_and_the_encoding_of_its_view() {
        fn check<K: Key>(view: &K::View<'_>) {
            let (mut first, mut arena) = (KeyArena::default(), KeyArena::default());
            Ref::<str>::store(&"another key that is long", &mut first);
            let stored = K::store(view, &mut first);
            let stored = K::copy_stored(&stored, &first, &mut arena);
            assert!(K::matches(&stored, view, &arena));
            assert_eq!(K::hash_stored(&stored, &arena, 7), K::hash(view, 7));
            assert_eq!(K::probe_stored(&stored, &arena), K::probe(view, K::hash(view, 0)));
            let mut bytes = Vec::new();
            K::encode_stored(&stored, &arena, &mut bytes);
            assert_eq!(bytes, crate::api::record::encoded::<K>(view));
        }
        type Text = alloc::string::String;
        for text in ["", "short", "a rather longer key than that"] {
            check::<Ref<str>>(&text);
            check::<Text>(&text.into());
            check::<(u8, Text, Option<Text>)>(&(1, text.into(), Some(text.into())));
            check::<Scoped<EventTime, Text>>(&(EventTime(5), text.into()));
        }
    }

    #[test]
    fn long_and_short_keys_come_back() {
        let mut arena = KeyArena::default();
        for key in
            ["", "short", "fifteen bytes..", "sixteen bytes...", "a rather longer key than that"]
        {
            let stored = Ref::<str>::store(&key, &mut arena);
            assert_eq!(Ref::<str>::load(&stored, &arena), key);
            assert!(Ref::<str>::matches(&stored, &key, &arena));
            assert!(!Ref::<str>::matches(&stored, &"other", &arena));
        }
    }
}
