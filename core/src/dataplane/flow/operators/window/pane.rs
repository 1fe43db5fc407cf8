//! What a window keeps for a key.

use alloc::string::String;
use alloc::vec::Vec;

use crate::api::conversion::{Conversion, EmptyState, StoredType, skip_state};
use crate::api::record::Malformed;
use crate::api::state::State;
use crate::dataplane::flow::operators::window::triggers::EmittedSoFar;

/// The value of a key in a window, and what has been emitted of it.
#[derive(Clone, Debug)]
pub(crate) struct Pane<V> {
    pub(super) value: V,
    pub(super) emission: EmittedSoFar,
}

impl<V> Pane<V> {
    /// A pane of which nothing has been emitted.
    #[inline(always)]
    pub(super) fn new(value: V) -> Self {
        Self { value, emission: EmittedSoFar::default() }
    }
}

impl<V: State> State for Pane<V> {
    fn save(&self, out: &mut Vec<u8>) {
        self.emission.save(false, out);
        self.value.save(out);
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        let (emission, _) = EmittedSoFar::load(input)?;
        Ok(Self { emission, value: V::load(input)? })
    }

    fn heap_bytes(&self) -> usize {
        self.value.heap_bytes()
    }

    fn state_name(out: &mut String) {
        out.push_str("pane ");
        V::state_name(out);
    }

    fn state_fields(out: &mut String) {
        out.push_str("pane ");
        V::state_fields(out);
    }

    fn stored_state(stored: &mut StoredType<'_>) -> Option<Conversion> {
        stored.take("pane ")?;
        let parts = [Conversion::Same(skip_state::<Pane<EmptyState>>), V::stored_state(stored)?];
        Some(Conversion::parts(parts.into(), skip_state::<Self>))
    }

    #[inline(always)]
    fn note_epoch(&mut self, epoch: u32) {
        self.value.note_epoch(epoch);
    }

    #[inline(always)]
    fn growth_since(&self, epoch: u32) -> Option<Self> {
        let value = self.value.growth_since(epoch)?;
        Some(Self { value, emission: self.emission })
    }

    fn grow(&mut self, growth: Self) -> Result<(), Malformed> {
        self.emission = growth.emission;
        self.value.grow(growth.value)
    }
}
