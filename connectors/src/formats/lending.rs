//! What typed sources need for records that borrow their texts.

use std::any::type_name;
use std::cell::Cell;

use bumpalo::Bump;
use gear_core::api::Record;
use gear_core::api::record::owned_text;
use serde::Deserialize;
use serde::de::{Error, Visitor};

/// A record type that a typed source can decode. Derive `Record` and `serde::Deserialize` for it.
/// It may have a lifetime, and fields such as `&'a str`.
#[diagnostic::on_unimplemented(
    message = "a source cannot decode `{Self}`",
    note = "write `#[derive(Clone, Debug, serde::Deserialize, Record)]` above it"
)]
pub trait Decodable: for<'a> DecodableFor<'a> {}

impl<T: for<'a> DecodableFor<'a>> Decodable for T {}

/// [`Decodable`] for one lifetime. With this step, the compiler can still infer a type of numbers.
pub trait DecodableFor<'a>: Record<View<'a>: Deserialize<'a>> {}

impl<'a, T: Record<View<'a>: Deserialize<'a>>> DecodableFor<'a> for T {}

/// Gives a text of the input to a visitor. One that makes a `String` gets a quick copy.
#[inline(always)]
pub(crate) fn visit_text<'de, V: Visitor<'de>, E: Error>(
    text: &'de str,
    visitor: V,
) -> Result<V::Value, E> {
    if type_name::<V::Value>() == type_name::<String>() {
        return visitor.visit_string(owned_text(text));
    }
    visitor.visit_borrowed_str(text)
}

/// Holds the texts of one record that are not a piece of the input, such as those with escapes.
#[derive(Debug, Default)]
pub struct Arena {
    texts: Bump,
    is_used: Cell<bool>,
}

impl Arena {
    /// Forgets the texts of the last record.
    #[inline(always)]
    pub fn clear(&mut self) {
        if self.is_used.take() {
            self.texts.reset();
        }
    }

    /// What a decoder needs of it.
    #[inline(always)]
    pub const fn lender(&self) -> Lender<'_> {
        Lender(Some(self))
    }
}

/// Makes a text last as long as the record that borrows it.
#[derive(Clone, Copy, Debug)]
pub struct Lender<'de>(Option<&'de Arena>);

impl<'de> Lender<'de> {
    /// Leaks each text. `Source::decode_again` needs it, because its record may outlive the source.
    /// The engine gets there only through a source of the job that wraps another one.
    pub const LEAKING: Self = Self(None);

    /// A copy of the text.
    pub fn text(self, text: &str) -> &'de str {
        self.used().map_or_else(|| &*String::from(text).leak(), |it| it.alloc_str(text))
    }

    /// A copy of the bytes.
    pub fn bytes(self, bytes: &[u8]) -> &'de mut [u8] {
        self.used().map_or_else(|| bytes.to_vec().leak(), |it| it.alloc_slice_copy(bytes))
    }

    fn used(self) -> Option<&'de Bump> {
        self.0.inspect(|arena| arena.is_used.set(true)).map(|arena| &arena.texts)
    }
}

/// The current record of a source, between `advance` and `current`. It is encoded, because a source
/// cannot hold what borrows from it.
#[derive(Debug, Default)]
pub struct Kept(Vec<u8>);

impl Kept {
    /// Forgets the record.
    #[inline(always)]
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Keeps a record, in place of the last one.
    #[inline]
    pub fn set<T: Record>(&mut self, record: &T::View<'_>) {
        self.0.clear();
        T::encode(record, &mut self.0);
    }

    /// `None` if the record went straight to the engine.
    #[inline]
    #[must_use]
    pub fn get<T: Record>(&self) -> Option<T::View<'_>> {
        (!self.0.is_empty()).then(|| T::decode(&mut &self.0[..]).ok()).flatten()
    }
}
