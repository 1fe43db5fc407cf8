//! How a page is found: by its hash in the LSM tree, and by its name.
//!
//! ```text
//! name: kind u8, number u64, the encoded key of the entry or timer to which it belongs
//! ```

use alloc::string::String;
use alloc::vec::Vec;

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

/// A page, whether it exists or not.
#[derive(Clone, Debug)]
pub struct PageId {
    pub(crate) hash: u64,
    pub(crate) name: Vec<u8>,
}

impl PageId {
    pub(crate) fn new(hash: u64, kind: PageKind, number: u64, key: &[u8]) -> Self {
        Self { hash, name: [&[kind as u8][..], &number.to_le_bytes(), key].concat() }
    }

    pub(super) fn view(&self) -> (&[u8], u64) {
        (&self.name, self.hash)
    }
}

/// The key of a page in its table.
pub(super) type PageKey = Scoped<Ref<[u8]>, Hashed>;

/// A key that is its own hash.
pub(super) struct Hashed;

impl Record for Hashed {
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

impl Key for Hashed {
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
