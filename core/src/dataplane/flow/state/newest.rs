//! Counts what a new value gets on the heap.
//!
//! Most operators insert an empty value and fill it then. A snapshot measures it again, but
//! millions of keys can come before the next one. So each insertion measures the value of the one
//! before.

use crate::api::state::State;

/// The most bytes that count this way. A snapshot may have counted them already.
const GROWTH_MAX: usize = 4 * 1_024;

/// The slot of the value that was inserted last, and what it had on the heap then.
pub(super) struct LastInserted<P>(Option<(P, CountedValue)>);

#[derive(Clone, Copy)]
pub(super) struct CountedValue(usize);

impl<P> LastInserted<P> {
    pub(super) const NONE: Self = Self(None);

    /// Notes a value, and returns the one before. A type without a heap costs nothing.
    #[inline(always)]
    pub(super) fn replace<V>(&mut self, slot: P, heap: usize) -> Option<(P, CountedValue)> {
        core::mem::needs_drop::<V>().then(|| self.0.replace((slot, CountedValue(heap)))).flatten()
    }
}

impl CountedValue {
    /// The bytes that the value has got since.
    #[inline(always)]
    pub(super) fn growth(self, value: &impl State) -> usize {
        value.heap_bytes().saturating_sub(self.0).min(GROWTH_MAX)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use crate::api::key::Key as _;
    use crate::dataplane::flow::state::Table;

    #[test]
    fn values_that_are_filled_after_their_insertion_count_before_any_snapshot() {
        let mut table = Table::<u64, Vec<u8>>::new(0..1, 1);
        for key in 0..1_000 {
            table.get_or_insert_with(u64::hash(&key, 0), &key, Vec::new).1.resize(1_000, 7);
        }
        assert!(table.allocated() > 999_000, "{}", table.allocated());
    }
}
