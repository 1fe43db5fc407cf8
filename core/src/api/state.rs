//! State: what an operator remembers for a key.

use alloc::string::String;
use alloc::vec::Vec;

use crate::api::conversion::{Conversion, StoredType, skip_state};
use crate::api::record::{Malformed, Owned};

/// A value that an operator can keep for a key. Snapshots contain it.
///
/// Every [`Owned`] record is also a state. A snapshot contains the name and the version of the
/// type: only that type can read it, and later versions that name it with `was`.
pub trait State: Clone + Send + 'static {
    /// Appends the encoding.
    fn save(&self, out: &mut Vec<u8>);

    /// Takes a value from the front of `input`.
    ///
    /// # Errors
    /// [`Malformed`] if `input` does not begin with a whole value.
    fn load(input: &mut &[u8]) -> Result<Self, Malformed>;

    /// Bytes that the value holds on the heap, for the memory budget.
    fn heap_bytes(&self) -> usize {
        0
    }

    /// Appends the stable name and version of the type.
    fn state_name(out: &mut String);

    /// Appends what a value consists of, as [`Record::type_fields`] does.
    ///
    /// [`Record::type_fields`]: crate::api::Record::type_fields
    fn state_fields(out: &mut String) {
        Self::state_name(out);
    }

    /// Compares a stored type with this one, as [`Record::stored_type`] does.
    ///
    /// [`Record::stored_type`]: crate::api::Record::stored_type
    fn stored_state(stored: &mut StoredType<'_>) -> Option<Conversion> {
        let mut name = String::new();
        Self::state_name(&mut name);
        stored.take(&name)?;
        Some(Conversion::Same(skip_state::<Self>))
    }

    /// The value has been as it is since the end of this epoch, and is about to change. The epochs
    /// are counted as its table counts them.
    #[doc(hidden)]
    #[inline(always)]
    fn note_epoch(&mut self, epoch: u32) {
        let _ = epoch;
    }

    /// What was added to the value since the end of this epoch. None if the value has changed in
    /// another way, or does not know.
    #[doc(hidden)]
    #[inline(always)]
    fn growth_since(&self, epoch: u32) -> Option<Self> {
        let _ = epoch;
        None
    }

    /// Adds what [`Self::growth_since`] has returned.
    ///
    /// # Errors
    /// [`Malformed`] if values of this type are always saved as a whole.
    #[doc(hidden)]
    fn grow(&mut self, growth: Self) -> Result<(), Malformed> {
        let _ = growth;
        Err(Malformed::new("value"))
    }

    /// Requests from memory what [`Self::save`] reads first, so that the cache misses of many
    /// values are served at the same time.
    #[doc(hidden)]
    #[inline(always)]
    fn prefetch_heap(&self) {}
}

impl<T: Owned> State for T {
    fn save(&self, out: &mut Vec<u8>) {
        T::encode(self, out);
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        T::decode(input)
    }

    #[inline(always)]
    fn heap_bytes(&self) -> usize {
        T::bytes_on_heap(self)
    }

    fn state_name(out: &mut String) {
        T::type_name(out);
    }

    fn state_fields(out: &mut String) {
        T::type_fields(out);
    }

    fn stored_state(stored: &mut StoredType<'_>) -> Option<Conversion> {
        T::stored_type(stored)
    }
}
