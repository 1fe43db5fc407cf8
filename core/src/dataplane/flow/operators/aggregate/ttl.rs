//! Keyed aggregates whose values expire when no record has come for a key for a time.
//!
//! [`ExpiringValues`] decides which records belong to one value.

use core::marker::PhantomData;

use crate::api::key::Key;
use crate::api::process::{Process, ProcessContext, States};
use crate::api::record::{Owned, Record};
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::operators::aggregate::Aggregator;
use crate::dataplane::flow::operators::aggregate::expiry::{
    BucketContent, ExpiringValues, ValueExpiry,
};

/// Lets a [`Process`] make the same call when an event-time timer and when a wall-clock timer is
/// due. The call is to a method of the process or of a field. Before it stand the names of its
/// arguments: the time in microseconds, the key and the context.
macro_rules! on_any_timer {
    ($at:pat, $key:pat, $cx:ident => $($call:tt)+) => {
        fn on_event_timer(
            &mut self,
            $crate::time::EventTime($at): $crate::time::EventTime,
            $key: <Self::Key as $crate::api::record::Record>::View<'_>,
            $cx: &mut $crate::api::process::ProcessContext<'_, Self::Out, Self::Side>,
        ) {
            self.$($call)+;
        }

        fn on_wall_timer(
            &mut self,
            $crate::time::WallTime($at): $crate::time::WallTime,
            $key: <Self::Key as $crate::api::record::Record>::View<'_>,
            $cx: &mut $crate::api::process::ProcessContext<'_, Self::Out, Self::Side>,
        ) {
            self.$($call)+;
        }
    };
}
pub(crate) use on_any_timer;

/// An aggregate with a time to live.
pub struct Expiring<K, T: Record, A: Aggregator<T>> {
    aggregator: A,
    values: ExpiringValues<A::Value>,
    types: PhantomData<fn() -> (K, T)>,
}

impl<K, T: Record, A: Aggregator<T>> Clone for Expiring<K, T, A> {
    fn clone(&self) -> Self {
        let (aggregator, values) = (self.aggregator.clone(), self.values.clone());
        Self { aggregator, values, types: PhantomData }
    }
}

impl<K: Key, T: Record, A: Aggregator<T>> Expiring<K, T, A>
where
    A::Value: Owned,
{
    pub(crate) fn new(aggregator: A, expiry: ValueExpiry) -> Self {
        let mut values = ExpiringValues::new(expiry, BucketContent::Records);
        values.emits_updates = false;
        Self { aggregator, values, types: PhantomData }
    }

    /// Lets records that wait be added to a value of their own, which needs less memory. `combine`
    /// adds up two values. Neither it nor the aggregator may panic.
    pub(crate) fn combining(mut self, combine: fn(&mut A::Value, A::Value)) -> Self {
        (self.values.keeps, self.values.combine) = (BucketContent::Value, Some(combine));
        self
    }

    /// A value with another record, or the value of the first record.
    fn added(&self, value: Option<A::Value>, record: T::View<'_>) -> A::Value {
        let Some(mut value) = value else { return self.aggregator.first(record) };
        self.aggregator.add(&mut value, record);
        value
    }

    fn expire(&self, at: i64, key: &K::View<'_>, cx: &mut ProcessContext<'_, (K, A::Value), T>) {
        for value in self.values.expire(at, cx) {
            cx.emit((key.clone(), value));
        }
    }
}

impl<K: Key, T: Record, A: Aggregator<T>> Process for Expiring<K, T, A>
where
    A::Value: Owned,
{
    type Key = K;
    type In = T;
    type Out = (K, A::Value);
    type Side = T;

    fn open(&mut self, states: &mut States) {
        self.values.open::<T>(states, |_| {});
    }

    fn on_record(&mut self, record: T::View<'_>, cx: &mut ProcessContext<'_, (K, A::Value), T>) {
        self.values.record(cx, record, |value, record| self.added(value, record));
    }

    on_any_timer!(at, key, cx => expire(at, &key, cx));
}

/// An aggregate with a time to live that emits its value after each record, not when it expires.
///
/// Its state is that of [`Expiring`].
pub struct ExpiringUpdates<K, T: Record, A: Aggregator<T>, KF> {
    expiring: Expiring<K, T, A>,
    key: KF,
}

impl<K, T: Record, A: Aggregator<T>, KF> ExpiringUpdates<K, T, A, KF> {
    /// `key` gives the key of a record.
    pub(crate) fn new(mut expiring: Expiring<K, T, A>, key: KF) -> Self {
        (expiring.values.keeps, expiring.values.emits_updates) = (BucketContent::Records, true);
        Self { expiring, key }
    }
}

impl<K, T: Record, A: Aggregator<T>, KF: Clone> Clone for ExpiringUpdates<K, T, A, KF> {
    fn clone(&self) -> Self {
        Self { expiring: self.expiring.clone(), key: self.key.clone() }
    }
}

impl<K, T, A, KF> Process for ExpiringUpdates<K, T, A, KF>
where
    K: Key,
    T: Record,
    A: Aggregator<T>,
    A::Value: Owned,
    KF: KeyFn<T, K>,
{
    type Key = K;
    type In = T;
    type Out = (K, A::Value);
    type Side = T;

    fn open(&mut self, states: &mut States) {
        self.expiring.open(states);
    }

    fn on_record(&mut self, record: T::View<'_>, cx: &mut ProcessContext<'_, (K, A::Value), T>) {
        let mut changed = None;
        self.expiring.values.record(cx, record, |value, record| {
            let value = self.expiring.added(value, record.clone());
            changed = Some((record, value.clone()));
            value
        });
        if let Some((record, value)) = changed {
            cx.emit((self.key.key(&record), value));
        }
    }

    on_any_timer!(at, _, cx => expiring.values.expire(at, cx));
}

/// The first record of each key, with a time to live.
pub struct ExpiringDistinct<K, T> {
    values: ExpiringValues<()>,
    types: PhantomData<fn() -> (K, T)>,
}

impl<K, T> ExpiringDistinct<K, T> {
    pub(crate) fn new(expiry: ValueExpiry) -> Self {
        Self { values: ExpiringValues::new(expiry, BucketContent::First), types: PhantomData }
    }
}

impl<K, T> Clone for ExpiringDistinct<K, T> {
    fn clone(&self) -> Self {
        Self { values: self.values, types: PhantomData }
    }
}

impl<K: Key, T: Record> Process for ExpiringDistinct<K, T> {
    type Key = K;
    type In = T;
    type Out = T;
    type Side = T;

    fn open(&mut self, states: &mut States) {
        self.values.open::<T>(states, |_| {});
    }

    fn on_record(&mut self, record: T::View<'_>, cx: &mut ProcessContext<'_, T, T>) {
        let mut first = None;
        self.values.record(cx, record, |_, record| first = Some(record));
        if let Some(record) = first {
            cx.emit(record);
        }
    }

    on_any_timer!(at, _, cx => values.expire(at, cx));
}
