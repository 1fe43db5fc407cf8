//! How a page is found: by its hash in the LSM tree, and by its name.
//!
//! ```text
//! name: kind u8, number u64, the encoded key of the entry or timer to which it belongs
//! ```

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Deref;

use arrayvec::ArrayVec;

use crate::api::key::{Key, KeyArena, Scoped};
use crate::api::record::{Malformed, Record, Ref};

/// The number of a page that has a whole value, or the end of a list.
pub(crate) const TAIL: u64 = u64::MAX;

/// What a page holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageKind {
    /// Two numbers about other pages, such as how many there are.
    Counts,
    Timer,
    /// A value. Parts with higher numbers add to it, and then the entry in the root.
    Part,
    /// A value that stands beside the others of its entry.
    Sibling,
}

/// The name of a page, decoded.
pub(crate) struct PageName<'a> {
    pub(crate) kind: PageKind,
    pub(crate) number: u64,
    /// Empty if the page belongs to no single entry.
    pub(crate) key: &'a [u8],
}

impl<'a> PageName<'a> {
    pub(crate) fn decode(mut name: &'a [u8]) -> Result<Self, Malformed> {
        let (kind, number) = <(u8, u64)>::decode(&mut name)?;
        let kinds = [PageKind::Counts, PageKind::Timer, PageKind::Part, PageKind::Sibling];
        let kind = *kinds.get(usize::from(kind)).ok_or(Malformed::new("page"))?;
        Ok(Self { kind, number, key: name })
    }

    pub(crate) const fn has_values(&self) -> bool {
        matches!(self.kind, PageKind::Part | PageKind::Sibling)
    }
}

/// An encoded name. A record needs a dozen, so short ones are not allocated.
#[derive(Clone, Debug)]
pub(crate) enum NameBytes {
    Inline(ArrayVec<u8, 64>),
    Heap(Vec<u8>),
}

impl NameBytes {
    #[inline]
    fn concat<const N: usize>(parts: [&[u8]; N]) -> Self {
        let mut bytes = ArrayVec::new();
        match parts.iter().try_for_each(|part| bytes.try_extend_from_slice(part)) {
            Ok(()) => Self::Inline(bytes),
            Err(_) => Self::Heap(parts.concat()),
        }
    }
}

impl Deref for NameBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(bytes) => bytes,
            Self::Heap(bytes) => bytes,
        }
    }
}

/// A page, whether it exists or not.
#[derive(Clone, Debug)]
pub struct PageId {
    pub(crate) hash: u64,
    pub(crate) name: NameBytes,
}

impl PageId {
    pub(crate) fn new(hash: u64, kind: PageKind, number: u64, key: &[u8]) -> Self {
        Self { hash, name: NameBytes::concat([&[kind as u8], &number.to_le_bytes(), key]) }
    }

    /// The key in a name that [`Self::new`] has made.
    pub(crate) fn key(&self) -> &[u8] {
        &self.name[size_of::<u8>() + size_of::<u64>()..]
    }

    pub(crate) fn named(hash: u64, name: &[u8]) -> Self {
        Self { hash, name: NameBytes::concat([name]) }
    }

    pub(super) fn view(&self) -> (&[u8], u64) {
        (&self.name, self.hash)
    }
}

/// The key of a page in its table.
pub(super) type PageKey = Scoped<Ref<[u8]>, HashAsKey>;

/// A key that is its own hash.
pub(super) struct HashAsKey;

impl Record for HashAsKey {
    type View<'a> = u64;

    fn encode(hash: &u64, out: &mut Vec<u8>) {
        u64::encode(hash, out);
    }

    fn decode<'a>(input: &mut &'a [u8]) -> Result<Self::View<'a>, Malformed> {
        u64::decode(input)
    }

    fn type_name(out: &mut String) {
        out.push_str("hash");
    }
}

impl Key for HashAsKey {
    type Stored = u64;

    fn hash(hash: &u64, _: u64) -> u64 {
        *hash
    }

    fn store(hash: &u64, _: &mut KeyArena) -> u64 {
        *hash
    }

    fn load<'a>(stored: &'a u64, _: &'a KeyArena) -> Self::View<'a> {
        *stored
    }

    fn matches(stored: &u64, hash: &u64, _: &KeyArena) -> bool {
        stored == hash
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_keeps_a_key_of_any_length() {
        for key in (0..100).map(|len| (0..len).collect::<Vec<u8>>()) {
            let id = PageId::new(1, PageKind::Part, 7, &key);
            let name = PageName::decode(&id.name).unwrap();
            assert_eq!((name.number, name.key, id.key()), (7, &key[..], &key[..]));
        }
    }
}
