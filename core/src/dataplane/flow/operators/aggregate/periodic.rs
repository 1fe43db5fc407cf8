//! Keyed aggregates that emit, at the multiples of a span of the wall clock, the values that have
//! changed.

use core::marker::PhantomData;

use crate::api::key::Key;
use crate::api::process::{Process, ProcessContext, States, ValueState};
use crate::api::record::{Owned, Record};
use crate::dataplane::flow::operators::aggregate::Aggregator;
use crate::dataplane::flow::operators::aggregate::ttl::on_any_timer;
use crate::time::{Duration, EventTime, WallTime, micros};

/// An aggregate, and how often it emits.
///
/// The names and the order of the states are stored with every checkpoint.
pub struct Pacing<K, T: Record, A: Aggregator<T>> {
    aggregator: A,
    span: Duration,
    value: ValueState<A::Value>,
    /// The latest event time of the records since the value was emitted; none if it has not
    /// changed.
    changed: ValueState<EventTime>,
    types: PhantomData<fn() -> (K, T)>,
}

impl<K, T: Record, A: Aggregator<T>> Clone for Pacing<K, T, A> {
    fn clone(&self) -> Self {
        let Self { span, value, changed, types, .. } = *self;
        Self { aggregator: self.aggregator.clone(), span, value, changed, types }
    }
}

impl<K: Key, T: Record, A: Aggregator<T>> Pacing<K, T, A>
where
    A::Value: Owned,
{
    pub(crate) fn new(aggregator: A, span: Duration) -> Self {
        let (value, changed) = (ValueState::default(), ValueState::default());
        Self { aggregator, span, value, changed, types: PhantomData }
    }

    fn emit(&self, key: K::View<'_>, cx: &mut ProcessContext<'_, (K, A::Value), ()>) {
        let (Some(at), Some(value)) = (cx.get(self.changed), cx.get(self.value)) else { return };
        cx.clear(self.changed);
        // The clock may have passed the records. With their time, the value would be late.
        let at = at.max(cx.at);
        cx.emit_at(at, (key, value));
    }
}

impl<K: Key, T: Record, A: Aggregator<T>> Process for Pacing<K, T, A>
where
    A::Value: Owned,
{
    type Key = K;
    type In = T;
    type Out = (K, A::Value);
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.value = states.value("value");
        self.changed = states.value("changed");
    }

    fn on_record(&mut self, record: T::View<'_>, cx: &mut ProcessContext<'_, (K, A::Value), ()>) {
        let value = match cx.get(self.value) {
            Some(mut value) => {
                self.aggregator.add(&mut value, record);
                value
            }
            None => {
                // No timer of the wall clock comes due after the end of the input.
                cx.set_event_timer(EventTime::MAX);
                self.aggregator.first(record)
            }
        };
        cx.set(self.value, &value);
        let before = cx.get(self.changed);
        if before.is_none() {
            let span = micros(self.span);
            let last = cx.wall.0.saturating_sub(cx.wall.0.rem_euclid(span));
            cx.set_wall_timer(WallTime(last.saturating_add(span)));
        }
        let at = before.map_or(cx.at, |before| before.max(cx.at));
        cx.set(self.changed, &at);
    }

    on_any_timer!(_, key, cx => emit(key, cx));
}
