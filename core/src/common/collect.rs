//! Collects into a `BTreeMap` with little code, which shortens the first build of each job.

use alloc::collections::BTreeMap;

/// For maps that are small or seldom built.
pub trait CollectMap<K: Ord, V>: Iterator<Item = (K, V)> + Sized {
    /// Does what `collect` does, by insertion. `collect` is faster for a large map, but each place
    /// that calls it compiles a sort of its own: about 8 KB of machine code.
    fn collect_map(self) -> BTreeMap<K, V> {
        let mut map = BTreeMap::new();
        map.extend(self);
        map
    }
}

impl<K: Ord, V, I: Iterator<Item = (K, V)>> CollectMap<K, V> for I {}
