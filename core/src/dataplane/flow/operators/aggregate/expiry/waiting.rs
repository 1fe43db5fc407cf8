//! The records of a key of which it is not known yet to which value they belong.
//!
//! They are in buckets of event time that are as wide as the time to live. So the records of a
//! bucket belong to one value, and what is near a time is in its bucket or in the next one. A
//! record costs the same however many others wait, and in whatever order they have come.

use alloc::vec::Vec;

use super::{RecordTimes, ValueExpiry};
use crate::api::process::{MapState, ProcessContext, States, ValueState};
use crate::api::record::{Owned, Record};
use crate::time::EventTime;

const WAS_ENCODED: &str = "invariant: a bucket has whole records, of a type that was compared";

/// What a bucket keeps of its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BucketContent {
    /// All of them.
    Records,
    /// The one that came first. The operator has no values, and wants one record for each.
    First,
    /// Their value. The operator can add up values, and emits nothing for a single record.
    Value,
}

/// A bucket that has records.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeBucket {
    number: i64,
    pub(super) times: RecordTimes,
}

/// The buckets of a key, each by its number.
#[derive(Clone, Copy)]
pub(super) struct KeyBuckets<V> {
    expiry: ValueExpiry,
    /// How many buckets there are, how wide they are in microseconds, and the number of the next
    /// record that comes.
    buckets: ValueState<(u64, i64, u64)>,
    times: MapState<i64, (i64, i64)>,
    values: MapState<i64, V>,
    /// The number of the state that has the records, each behind its number and its time.
    records: u16,
}

impl<V: Owned> KeyBuckets<V> {
    pub(super) fn new(expiry: ValueExpiry) -> Self {
        Self {
            expiry,
            buckets: ValueState::default(),
            times: MapState::default(),
            values: MapState::default(),
            records: u16::MAX,
        }
    }

    pub(super) const fn with(&self, expiry: ValueExpiry) -> Self {
        Self { expiry, ..*self }
    }

    pub(super) fn open<T: Record>(&mut self, states: &mut States) {
        self.buckets = states.value("waiting");
        self.times = states.map("waiting times");
        self.values = states.map("waiting values");
        self.records = states.waiting::<(u64, EventTime, T)>("waiting records");
    }

    /// The time to live for which the buckets were made. Only a key with buckets has it.
    pub(super) fn width<O: Record, T: Record>(&self, cx: &ProcessContext<'_, O, T>) -> Option<i64> {
        cx.get(self.buckets).map(|(_, width, _)| width)
    }

    fn number_of(&self, at: i64) -> i64 {
        at.div_euclid(self.expiry.span())
    }

    fn get<O: Record, T: Record>(
        &self,
        number: i64,
        cx: &ProcessContext<'_, O, T>,
    ) -> Option<TimeBucket> {
        let (first, last) = cx.map_get(self.times, &number)?;
        Some(TimeBucket { number, times: RecordTimes { first, last } })
    }

    /// Extends the times of a value, forwards and backwards, by the buckets that continue it.
    /// Returns those too.
    pub(super) fn connected<O: Record, T: Record>(
        &self,
        mut times: RecordTimes,
        cx: &ProcessContext<'_, O, T>,
    ) -> (RecordTimes, Vec<TimeBucket>) {
        let (low, high) = (self.number_of(times.first), self.number_of(times.last));
        let mut buckets = Vec::new();
        let mut join = |number| {
            let bucket = self.get(number, cx).filter(|it| self.expiry.connects(times, it.times))?;
            times = times.join(bucket.times);
            buckets.push(bucket);
            Some(())
        };
        join(high);
        if low < high {
            join(low);
        }
        (high..=i64::MAX).skip(1).try_for_each(&mut join);
        (i64::MIN..low).rev().try_for_each(&mut join);
        (times, buckets)
    }

    /// The bucket that can begin a value at this watermark.
    pub(super) fn open_at<O: Record, T: Record>(
        &self,
        at: i64,
        cx: &ProcessContext<'_, O, T>,
    ) -> Option<TimeBucket> {
        let number = self.number_of(at);
        let mut near = (number..=number.saturating_add(1)).filter_map(|it| self.get(it, cx));
        near.find(|bucket| self.expiry.opens_at(bucket.times.first) <= at)
    }

    /// All buckets.
    pub(super) fn all<O: Record, T: Record>(
        &self,
        cx: &ProcessContext<'_, O, T>,
    ) -> Vec<TimeBucket> {
        cx.map_keys(self.times).into_iter().filter_map(|number| self.get(number, cx)).collect()
    }

    /// Lets the record at hand wait. `add` adds it to a value, if that is what buckets keep.
    pub(super) fn add<'v, O: Record, T: Record>(
        &self,
        cx: &mut ProcessContext<'_, O, T>,
        keeps: BucketContent,
        record: T::View<'v>,
        add: impl FnOnce(Option<V>, T::View<'v>) -> V,
    ) {
        let now = cx.at.0;
        let number = self.number_of(now);
        let before = self.get(number, cx).map(|bucket| bucket.times);
        let (buckets, _, arrival) = cx.get(self.buckets).unwrap_or_default();
        let buckets = buckets + u64::from(before.is_none());
        cx.set(self.buckets, &(buckets, self.expiry.span(), arrival + 1));
        let times = before.map_or(RecordTimes::at(now), |before| before.join(RecordTimes::at(now)));
        cx.map_set(self.times, &number, &(times.first, times.last));
        if before.is_none_or(|before| now < before.first) {
            self.expiry.set_timer(self.expiry.opens_at(now), cx);
        }
        if keeps == BucketContent::Value {
            let value = add(cx.map_get(self.values, &number), record);
            cx.map_set(self.values, &number, &value);
            return;
        }
        if keeps == BucketContent::Records || before.is_none() {
            cx.scratch.clear();
            <(u64, EventTime)>::encode(&(arrival, cx.at), cx.scratch);
            T::encode(&record, cx.scratch);
            cx.states.get_mut().append(self.records, &number.to_le_bytes(), cx.scratch);
        }
    }

    /// Removes a bucket, and returns its value if it has one. Its records come to the operator
    /// again.
    pub(super) fn take<O: Record, T: Record>(
        &self,
        TimeBucket { number, .. }: TimeBucket,
        cx: &mut ProcessContext<'_, O, T>,
    ) -> Option<V> {
        match cx.get(self.buckets) {
            Some((buckets, width, next)) if buckets > 1 => {
                cx.set(self.buckets, &(buckets - 1, width, next))
            }
            _ => cx.clear(self.buckets),
        }
        cx.map_remove(self.times, &number);
        let field = number.to_le_bytes();
        let mut rest = cx.states.get_mut().read(self.records, &field).unwrap_or_default();
        while !rest.is_empty() {
            let (arrival, at) = <(u64, EventTime)>::decode(&mut rest).expect(WAS_ENCODED);
            let record = rest;
            T::decode(&mut rest).expect(WAS_ENCODED);
            cx.again.records.push((arrival, at, record[..record.len() - rest.len()].to_vec()));
        }
        cx.states.get_mut().remove(self.records, &field);
        let value = cx.map_get(self.values, &number)?;
        cx.map_remove(self.values, &number);
        Some(value)
    }
}
