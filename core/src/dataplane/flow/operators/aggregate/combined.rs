//! Counts that are combined before the exchange: the tasks that send them, and those that add them
//! up.

use core::marker::PhantomData;

use crate::api::key::Key;
use crate::api::record::{Meta, Owned, Record, Ref};
use crate::api::window::Window;
use crate::dataplane::flow::chain::tail::{KeyFn, Route, lane_of};
use crate::dataplane::flow::operators::aggregate::Aggregator;
use crate::dataplane::flow::operators::aggregate::mergeable::WindowAggregator;
use crate::dataplane::flow::operators::window::spans::Spans;
use crate::dataplane::flow::outputs::Outputs;
use crate::time::EventTime;

/// Sends `(key, 1)` to the task of the key, as a part of an earlier count if it can.
pub(crate) struct CountCombiner<K> {
    groups: u32,
    /// The windows of the operator that gets the counts, if it has any.
    spans: Option<Spans>,
    /// Times that are in the same windows as that of the last record.
    near: Window,
    types: PhantomData<fn() -> K>,
}

impl<K> CountCombiner<K> {
    /// For an app with this number of key groups.
    pub(crate) const fn new(groups: u32, spans: Option<Spans>) -> Self {
        let near = Window { start: EventTime::MIN, end: EventTime::MIN };
        Self { groups, spans, near, types: PhantomData }
    }

    #[cold]
    fn move_to(&mut self, at: EventTime) {
        let always = Window { start: EventTime::MIN, end: EventTime::MAX };
        self.near = self.spans.as_ref().map_or(always, |spans| spans.alike(at));
    }
}

impl<K: Key> Route<(K, u64)> for CountCombiner<K> {
    fn lane(&mut self, (key, _): &(K::View<'_>, u64), lanes: usize) -> usize {
        lane_of(K::hash(key, 0), self.groups, lanes)
    }

    #[inline(always)]
    fn send(&mut self, meta: Meta, (key, _): (K::View<'_>, u64), outputs: &mut Outputs) {
        if !self.near.contains(meta.at) {
            self.move_to(meta.at);
        }
        let hash = K::hash(&key, 0);
        let lane = lane_of(hash, self.groups, outputs.lanes(0));
        outputs.count::<K>(lane, meta, self.near, hash, key);
    }
}

/// The key of a pair of a key and its count.
#[derive(Clone, Copy, Debug)]
pub struct KeyOfCount;

impl<K: Key + Owned> KeyFn<(K, u64), K> for KeyOfCount {
    #[inline(always)]
    fn key(&self, (key, _): &(K, u64)) -> K {
        key.clone()
    }
}

impl KeyFn<(Ref<str>, u64), Ref<str>> for KeyOfCount {
    #[inline(always)]
    fn key<'r>(&self, (key, _): &'r (&str, u64)) -> &'r str {
        key
    }
}

impl KeyFn<(Ref<[u8]>, u64), Ref<[u8]>> for KeyOfCount {
    #[inline(always)]
    fn key<'r>(&self, (key, _): &'r (&[u8], u64)) -> &'r [u8] {
        key
    }
}

/// Adds up counts. Its state is that of
/// [`Count`](crate::dataplane::flow::operators::aggregate::Count).
#[derive(Clone, Copy, Debug)]
pub struct SumOfCounts;

impl<K: Record> Aggregator<(K, u64)> for SumOfCounts {
    type Value = u64;

    const COMBINES: bool = true;

    #[inline(always)]
    fn first(&self, (_, count): (K::View<'_>, u64)) -> u64 {
        count
    }

    #[inline(always)]
    fn empty(&self) -> Option<u64> {
        Some(0)
    }

    #[inline(always)]
    fn add(&self, value: &mut u64, (_, count): (K::View<'_>, u64)) {
        *value += count;
    }

    #[inline(always)]
    fn combine(&self, value: &mut u64, others: &u64) {
        *value += others;
    }

    fn records(&self, (_, count): &(K::View<'_>, u64)) -> u64 {
        *count
    }
}

impl<K: Record> WindowAggregator<(K, u64)> for SumOfCounts {
    type Out = u64;

    #[inline(always)]
    fn show(&self, value: u64) -> u64 {
        value
    }
}
