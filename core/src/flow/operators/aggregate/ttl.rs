//! Keyed aggregates whose values expire when no record has come for a key for a time.
//!
//! That time is the records' own: their event time, or the wall clock in a stream without event
//! times. A record belongs to a value of its key if it is less than the time to live away from the
//! span of the value's records. Otherwise it begins a value of its own. So the result depends
//! neither on the batches in which the records come nor on which of several inputs is ahead.
//!
//! A value is emitted when the clock has reached its expiry. Until then a key can have several of
//! them: the newest one, and older ones that a record of a later time has ended. An older value
//! still takes the records of its time, which another input may yet deliver.

use core::marker::PhantomData;

use crate::api::key::Key;
use crate::api::process::{MapState, Process, ProcessContext, States, ValueState};
use crate::api::record::{Owned, Record};
use crate::flow::chain::tail::KeyFn;
use crate::flow::operators::aggregate::Aggregator;
use crate::time::{Duration, EventTime, WallTime, micros};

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

/// The values of a key, and when each of them expires.
///
/// The names and the order of the states are stored with every checkpoint.
#[derive(Clone, Copy)]
pub(crate) struct Values<V> {
    time_to_live: Duration,
    timed: bool,
    /// The latest time of a record of the newest value.
    last: ValueState<i64>,
    /// The earliest one, if it is another.
    first: ValueState<i64>,
    /// The earliest time of each older value, by its latest time.
    older: MapState<i64, i64>,
    /// The newest value and the older ones; none if they are only about time.
    stored: Option<(ValueState<V>, MapState<i64, V>)>,
}

impl<V: Owned> Values<V> {
    pub(crate) fn new(time_to_live: Duration, timed: bool) -> Self {
        Self {
            time_to_live,
            timed,
            last: ValueState::default(),
            first: ValueState::default(),
            older: MapState::default(),
            stored: None,
        }
    }

    pub(crate) fn open(&mut self, stored: bool, states: &mut States) {
        self.last = states.value("last");
        let value = stored.then(|| states.value("value"));
        self.first = states.value("first");
        self.older = states.map("older");
        self.stored = value.map(|value| (value, states.map("older values")));
    }

    /// True if a record of the time `now` belongs to a value whose records are from `first` to
    /// `last`.
    fn covers(&self, first: i64, last: i64, now: i64) -> bool {
        // The nearest time at which the value had a record, or is taken to have had one.
        let nearest = now.clamp(first, last);
        now == nearest || u128::from(now.abs_diff(nearest)) < self.time_to_live.as_micros()
    }

    /// Adds a record to its value: `add` gets that, or none if the record begins one. True if it
    /// does.
    pub(crate) fn record<O: Record, S: Record>(
        &self,
        cx: &mut ProcessContext<'_, O, S>,
        add: impl FnOnce(Option<V>) -> V,
    ) -> bool {
        let now = if self.timed { cx.at.0 } else { cx.wall.0 };
        let Some(last) = cx.get(self.last) else {
            self.begin(now, &add(None), cx);
            return true;
        };
        if now >= last {
            if !self.covers(last, last, now) {
                self.end(last, cx);
                self.begin(now, &add(None), cx);
                return true;
            }
            if now > last {
                if cx.get(self.first).is_none() {
                    cx.set(self.first, &last);
                }
                cx.set(self.last, &now);
            }
        } else {
            let first = cx.get(self.first).unwrap_or(last);
            // The wall clock may be set back; that does not make a record belong to another value.
            if self.timed && !self.covers(first, last, now) {
                return self.record_older(now, cx, add);
            }
            if now < first {
                cx.set(self.first, &now);
            }
        }
        if let Some((newest, _)) = self.stored {
            let value = add(cx.get(newest));
            cx.set(newest, &value);
        }
        false
    }

    /// Begins the newest value.
    fn begin<O: Record, S: Record>(&self, now: i64, value: &V, cx: &mut ProcessContext<'_, O, S>) {
        cx.set(self.last, &now);
        if let Some((newest, _)) = self.stored {
            cx.set(newest, value);
        }
        self.set_timer(now, cx);
        if !self.timed {
            // No timer of the wall clock comes due after the end of the input.
            cx.set_event_timer(EventTime::MAX);
        }
    }

    /// Makes the newest value an older one.
    fn end<O: Record, S: Record>(&self, last: i64, cx: &mut ProcessContext<'_, O, S>) {
        let first = cx.get(self.first).unwrap_or(last);
        cx.clear(self.first);
        cx.map_set(self.older, &last, &first);
        if let Some((newest, older)) = self.stored
            && let Some(value) = cx.get(newest)
        {
            cx.map_set(older, &last, &value);
        }
        self.set_timer(last, cx);
    }

    /// Adds a record of a time before the newest value. It looks at the times of all older values:
    /// these are few, unless one input is far ahead of another.
    #[cold]
    fn record_older<O: Record, S: Record>(
        &self,
        now: i64,
        cx: &mut ProcessContext<'_, O, S>,
        add: impl FnOnce(Option<V>) -> V,
    ) -> bool {
        let spans = cx.map_keys(self.older).into_iter();
        let spans = spans.map(|last| (last, cx.map_get(self.older, &last).unwrap_or(last)));
        // The latest one, so that no two values ever have the same latest time.
        let found = spans.filter(|(last, first)| self.covers(*first, *last, now)).max();
        let (last, first) = found.unwrap_or((now, now));
        let end = last.max(now);
        if end != last {
            cx.map_remove(self.older, &last);
        }
        cx.map_set(self.older, &end, &first.min(now));
        if let Some((_, older)) = self.stored {
            let value = add(cx.map_get(older, &last));
            if end != last {
                cx.map_remove(older, &last);
            }
            cx.map_set(older, &end, &value);
        }
        self.set_timer(end, cx);
        found.is_none()
    }

    /// Asks for a look when a value expires whose latest record is of the time `last`.
    fn set_timer<O: Record, S: Record>(&self, last: i64, cx: &mut ProcessContext<'_, O, S>) {
        if self.timed {
            cx.set_event_timer(EventTime(last) + self.time_to_live);
        } else {
            cx.set_wall_timer(WallTime(last) + self.time_to_live);
        }
    }

    /// A timer of the time `at` is due: removes the values that have expired and gives them, an
    /// older one first. At the end of the input all values expire.
    pub(crate) fn expire<O: Record, S: Record>(
        &self,
        at: i64,
        cx: &mut ProcessContext<'_, O, S>,
    ) -> [Option<V>; 2] {
        let time_to_live = micros(self.time_to_live);
        let mut expired = [None, None];
        let last = at.saturating_sub(time_to_live);
        if cx.map_get(self.older, &last).is_some() {
            cx.map_remove(self.older, &last);
            if let Some((_, older)) = self.stored {
                expired[0] = cx.map_get(older, &last);
                cx.map_remove(older, &last);
            }
        }
        let Some(last) = cx.get(self.last) else { return expired };
        if cx.watermark != EventTime::MAX && last.saturating_add(time_to_live) > at {
            // Records have come since the timer was set.
            self.set_timer(last, cx);
            return expired;
        }
        cx.clear(self.last);
        cx.clear(self.first);
        if let Some((newest, _)) = self.stored {
            expired[1] = cx.get(newest);
            cx.clear(newest);
        }
        if !self.timed {
            cx.clear_event_timer(EventTime::MAX);
            cx.clear_wall_timer(WallTime(last) + self.time_to_live);
        }
        expired
    }
}

/// An aggregate with a time to live.
pub struct Expiring<K, T: Record, A: Aggregator<T>> {
    aggregator: A,
    values: Values<A::Value>,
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
    pub(crate) fn new(aggregator: A, time_to_live: Duration, timed: bool) -> Self {
        Self { aggregator, values: Values::new(time_to_live, timed), types: PhantomData }
    }

    /// A value with another record, or the value of the first record.
    fn added(&self, value: Option<A::Value>, record: T::View<'_>) -> A::Value {
        let Some(mut value) = value else { return self.aggregator.first(record) };
        self.aggregator.add(&mut value, record);
        value
    }

    fn expire(&self, at: i64, key: &K::View<'_>, cx: &mut ProcessContext<'_, (K, A::Value), ()>) {
        for value in self.values.expire(at, cx).into_iter().flatten() {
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
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.values.open(true, states);
    }

    fn on_record(&mut self, record: T::View<'_>, cx: &mut ProcessContext<'_, (K, A::Value), ()>) {
        self.values.record(cx, |value| self.added(value, record));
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
    pub(crate) const fn new(expiring: Expiring<K, T, A>, key: KF) -> Self {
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
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.expiring.open(states);
    }

    fn on_record(&mut self, record: T::View<'_>, cx: &mut ProcessContext<'_, (K, A::Value), ()>) {
        let mut changed = None;
        self.expiring.values.record(cx, |value| {
            let value = self.expiring.added(value, record.clone());
            changed = Some(value.clone());
            value
        });
        if let Some(value) = changed {
            cx.emit((self.key.key(&record), value));
        }
    }

    on_any_timer!(at, _, cx => expiring.values.expire(at, cx));
}

/// The first record of each key, with a time to live.
pub struct ExpiringDistinct<K, T> {
    values: Values<()>,
    types: PhantomData<fn() -> (K, T)>,
}

impl<K, T> ExpiringDistinct<K, T> {
    pub(crate) fn new(time_to_live: Duration, timed: bool) -> Self {
        Self { values: Values::new(time_to_live, timed), types: PhantomData }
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
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.values.open(false, states);
    }

    fn on_record(&mut self, record: T::View<'_>, cx: &mut ProcessContext<'_, T, ()>) {
        if self.values.record(cx, |_| ()) {
            cx.emit(record);
        }
    }

    on_any_timer!(at, _, cx => values.expire(at, cx));
}
