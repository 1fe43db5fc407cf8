//! How many different values each key has had, with a time to live.
//!
//! Each value is an entry of its own. So the cost of a record does not depend on how many there
//! are.

use core::marker::PhantomData;

use crate::api::key::Key;
use crate::api::process::{MapState, Process, ProcessContext, States};
use crate::api::record::{Owned, Record};
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::operators::aggregate::expiry::{
    BucketContent, ExpiringValues, ValueExpiry,
};
use crate::dataplane::flow::operators::aggregate::ttl::on_any_timer;

/// Counts the different values of each key, and forgets them when the key has expired.
///
/// The names and the order of the states are stored with every checkpoint.
pub struct DistinctCounter<K, T, V, F, KF> {
    of: F,
    key: KF,
    /// True if it emits the count after each new value, and not when the key expires.
    pub(crate) updates: bool,
    /// The counts of a key, each by the time of the record that began it.
    begun: ExpiringValues<i64>,
    counts: MapState<i64, u64>,
    /// The values that are in each count.
    seen: MapState<(i64, V), bool>,
    types: PhantomData<fn() -> (K, T)>,
}

impl<K, T, V, F: Clone, KF: Clone> Clone for DistinctCounter<K, T, V, F, KF> {
    fn clone(&self) -> Self {
        let Self { updates, begun, counts, seen, types, .. } = *self;
        let (of, key) = (self.of.clone(), self.key.clone());
        Self { of, key, updates, begun, counts, seen, types }
    }
}

impl<K: Key, T: Record, V: Owned, F, KF> DistinctCounter<K, T, V, F, KF> {
    /// `of` gives the value of a record, and `key` its key.
    pub(crate) fn new(of: F, key: KF, expiry: ValueExpiry) -> Self {
        Self {
            of,
            key,
            updates: false,
            begun: ExpiringValues::new(expiry, BucketContent::Records),
            counts: MapState::default(),
            seen: MapState::default(),
            types: PhantomData,
        }
    }

    /// A timer of the time `at` is due: removes the counts that have expired, and their values.
    fn expire(&self, at: i64, key: &K::View<'_>, cx: &mut ProcessContext<'_, (K, u64), T>) {
        for begun in self.begun.expire(at, cx) {
            let count = cx.map_get(self.counts, &begun);
            cx.map_remove(self.counts, &begun);
            let seen = cx.map_keys(self.seen).into_iter().filter(|value| value.0 == begun);
            seen.for_each(|value| cx.map_remove(self.seen, &value));
            if let Some(count) = count.filter(|_| !self.updates) {
                cx.emit((key.clone(), count));
            }
        }
    }
}

impl<K, T, V, F, KF> Process for DistinctCounter<K, T, V, F, KF>
where
    K: Key,
    T: Record,
    V: Owned,
    F: Fn(&T::View<'_>) -> V + Clone + Send + Sync + 'static,
    KF: KeyFn<T, K>,
{
    type Key = K;
    type In = T;
    type Out = (K, u64);
    type Side = T;

    fn open(&mut self, states: &mut States) {
        self.begun.emits_updates = self.updates;
        self.begun.open::<T>(states, |states| {
            self.counts = states.map("counts");
            self.seen = states.map("seen");
        });
    }

    fn on_record(&mut self, record: T::View<'_>, cx: &mut ProcessContext<'_, (K, u64), T>) {
        let (now, mut added) = (self.begun.expiry.now(cx), None);
        self.begun.record(cx, record, |earlier, record| {
            let begun = earlier.unwrap_or(now);
            added = Some((begun, record));
            begun
        });
        let Some((begun, record)) = added else { return };
        let value = (begun, (self.of)(&record));
        if cx.map_get(self.seen, &value).is_some() {
            return;
        }
        cx.map_set(self.seen, &value, &true);
        let count = cx.map_get(self.counts, &begun).unwrap_or(0) + 1;
        cx.map_set(self.counts, &begun, &count);
        if self.updates {
            cx.emit((self.key.key(&record), count));
        }
    }

    on_any_timer!(at, key, cx => expire(at, &key, cx));
}
