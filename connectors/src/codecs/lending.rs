//! What typed sources need for records that borrow their texts.

use std::any::type_name;
use std::cell::Cell;

use bumpalo::Bump;
use gear_core::api::Record;
use gear_core::api::record::owned_text;
use gear_core::api::source::{Advance, Source, SourceContext};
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

/// Holds what the current record of a source needs besides the input.
#[derive(Debug, Default)]
pub struct Arena {
    /// The texts that are not a piece of the input, such as those with escapes.
    texts: Bump,
    is_used: Cell<bool>,
    /// The record between `advance` and `current`. It is encoded, because a source cannot hold what
    /// borrows from it.
    record: Vec<u8>,
}

impl Arena {
    /// Forgets the last record.
    #[inline(always)]
    pub fn clear(&mut self) {
        self.record.clear();
        if self.is_used.take() {
            self.texts.reset();
        }
    }

    /// What a decoder needs of it.
    #[inline(always)]
    pub const fn lender(&self) -> Lender<'_> {
        Lender(Some(self))
    }

    /// Implements `Source::advance` by `Source::advance_with`, and keeps the record.
    ///
    /// # Errors
    /// Those of the source.
    pub fn advance<S: Source>(
        source: &mut S,
        cx: &mut SourceContext<'_>,
        arena: fn(&mut S) -> &mut Self,
    ) -> Result<Advance, String> {
        let mut kept = std::mem::take(&mut arena(source).record);
        kept.clear();
        let advance = source.advance_with(cx, |_, record| S::Out::encode(&record, &mut kept));
        arena(source).record = kept;
        advance
    }

    /// The current record. `again` decodes one that went straight to the engine.
    #[inline]
    pub fn current<'a, T: Record>(
        &'a self,
        again: impl FnOnce() -> Option<T::View<'a>>,
    ) -> T::View<'a> {
        let kept = (!self.record.is_empty()).then(|| T::decode(&mut &self.record[..]).ok());
        kept.flatten().or_else(again).expect("the record was decoded before")
    }
}

/// Makes a text last as long as the record that borrows it.
#[derive(Clone, Copy, Debug)]
pub struct Lender<'de>(Option<&'de Arena>);

impl<'de> Lender<'de> {
    /// Leaks each text. `Source::decode_again` needs it, because its record may outlive the source.
    /// The engine gets there only through a source of the job that wraps another one.
    pub(crate) const LEAKING: Self = Self(None);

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
