//! How many different values each key has had, with a time to live.
//!
//! Each value is an entry of its own. So the cost of a record does not depend on how many there
//! are.

use core::marker::PhantomData;

use crate::api::key::Key;
use crate::api::process::{MapState, Process, ProcessContext, States};
use crate::api::record::{Owned, Record};
use crate::flow::chain::tail::KeyFn;
use crate::flow::operators::aggregate::ttl::{Values, on_any_timer};
use crate::time::Duration;

/// Counts the different values of each key, and forgets them when the key has expired.
///
/// The names and the order of the states are stored with every checkpoint.
pub struct Different<K, T, V, F, KF> {
    of: F,
    key: KF,
    /// True if it emits the count after each new value, and not when the key expires.
    pub(crate) updates: bool,
    timed: bool,
    /// The counts of a key, each by the time of the record that began it. There are several if
    /// records are out of order by more than the time to live.
    begun: Values<i64>,
    counts: MapState<i64, u64>,
    /// The values that are in each count.
    seen: MapState<(i64, V), bool>,
    types: PhantomData<fn() -> (K, T)>,
}

impl<K, T, V, F: Clone, KF: Clone> Clone for Different<K, T, V, F, KF> {
    fn clone(&self) -> Self {
        let Self { updates, timed, begun, counts, seen, types, .. } = *self;
        let (of, key) = (self.of.clone(), self.key.clone());
        Self { of, key, updates, timed, begun, counts, seen, types }
    }
}

impl<K: Key, T, V: Owned, F, KF> Different<K, T, V, F, KF> {
    /// `of` gives the value of a record, and `key` its key.
    pub(crate) fn new(of: F, key: KF, time_to_live: Duration, timed: bool) -> Self {
        Self {
            of,
            key,
            updates: false,
            timed,
            begun: Values::new(time_to_live, timed),
            counts: MapState::default(),
            seen: MapState::default(),
            types: PhantomData,
        }
    }

    /// A timer of the time `at` is due: removes the counts that have expired, and their values.
    fn expire(&self, at: i64, key: &K::View<'_>, cx: &mut ProcessContext<'_, (K, u64), ()>) {
        for begun in self.begun.expire(at, cx).into_iter().flatten() {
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

impl<K, T, V, F, KF> Process for Different<K, T, V, F, KF>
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
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.begun.open(true, states);
        self.counts = states.map("counts");
        self.seen = states.map("seen");
    }

    fn on_record(&mut self, record: T::View<'_>, cx: &mut ProcessContext<'_, (K, u64), ()>) {
        let mut begun = if self.timed { cx.at.0 } else { cx.wall.0 };
        self.begun.record(cx, |earlier| {
            begun = earlier.unwrap_or(begun);
            begun
        });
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
