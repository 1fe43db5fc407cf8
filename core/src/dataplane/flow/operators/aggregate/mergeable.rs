//! Aggregators for windows: how a value becomes a result, and how two values become one.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Ordering;

use crate::api::conversion::{Conversion, StoredType, skip_state};
use crate::api::record::{Malformed, Owned, Record, encoded, put_len, take_len};
use crate::api::state::State;
use crate::dataplane::flow::operators::aggregate::{Aggregator, Count, Fold, Reduce};
use crate::dataplane::flow::state::growth::EpochLengths;

/// An aggregator for windows, whose value becomes a result when its window is over.
pub trait WindowAggregator<T: Record>: Aggregator<T> {
    /// The result.
    type Out: Owned;

    /// The result of a value.
    fn show(&self, value: Self::Value) -> Self::Out;

    /// Looks at the result that a value would have.
    fn peek(&self, value: &Self::Value, look: &dyn Fn(&Self::Out) -> bool) -> bool {
        look(&self.show(value.clone()))
    }

    /// True if its value is a collection that can be kept in parts. [`State::grow`] joins them, and
    /// [`State::heap_bytes`] takes constant time.
    #[doc(hidden)]
    const HAS_PARTS: bool = false;

    /// True if several parts can have the same element, so that joining them saves space.
    #[doc(hidden)]
    const PARTS_OVERLAP: bool = false;

    /// Moves the elements of a value into this many parts at most, and gives each to `take`.
    #[doc(hidden)]
    fn drain_parts(_value: &mut Self::Value, _parts: usize, _take: &mut dyn FnMut(Self::Value)) {}

    /// The result of a value with this many parts, if that does not need all of them in memory.
    #[doc(hidden)]
    fn show_parts(_parts: u64, _read: &mut dyn FnMut(u64) -> Self::Value) -> Option<Self::Out> {
        None
    }
}

/// An aggregator whose values can be added up, as sessions need it when a record joins two of them.
pub trait MergingAggregator<T: Record>: WindowAggregator<T> {
    /// Adds the value of later records.
    fn merge(&self, value: &mut Self::Value, later: Self::Value);

    /// The same for a value at which [`WindowAggregator::peek`] does not look.
    fn merge_unseen(&self, value: &mut Self::Value, later: Self::Value) {
        self.merge(value, later);
    }
}

/// The value is the result.
macro_rules! shown {
    ($name:ident<$($param:ident),*>, $value:ty, $($bounds:tt)*) => {
        impl<T, $($param),*> WindowAggregator<T> for $name<$($param),*>
        where
            Self: Aggregator<T, Value = $value>,
            $($bounds)*
        {
            type Out = $value;

            #[inline(always)]
            fn show(&self, value: $value) -> $value {
                value
            }

            fn peek(&self, value: &$value, look: &dyn Fn(&$value) -> bool) -> bool {
                look(value)
            }
        }
    };
}
shown!(Count<>, u64, T: Record);
shown!(Fold<A, F>, A, T: Record, A: Owned);
shown!(Reduce<F>, T, T: Owned);
shown!(FoldMerge<A, F, M>, A, T: Record, A: Owned);
shown!(Top<F>, Vec<T>, T: Owned);

impl<T: Record> MergingAggregator<T> for Count {
    fn merge(&self, value: &mut u64, later: u64) {
        *value += later;
    }
}

impl<T: Owned, F: Fn(T, T) -> T + Clone + Send + Sync + 'static> MergingAggregator<T>
    for Reduce<F>
{
    fn merge(&self, value: &mut T, later: T) {
        *value = (self.f)(value.clone(), later);
    }
}

/// A fold, and how two of its values become one.
#[derive(Clone, Copy, Debug)]
pub struct FoldMerge<A, F, M> {
    /// How the records become a value.
    pub fold: Fold<A, F>,
    /// Adds the second value to the first one.
    pub merge: M,
}

impl<T, A, F, M> Aggregator<T> for FoldMerge<A, F, M>
where
    T: Record,
    A: State + Sync,
    F: Fn(&mut A, T::View<'_>) + Clone + Send + Sync + 'static,
    M: Clone + Send + Sync + 'static,
{
    type Value = A;

    const ADDS_IN_PLACE: bool = <Fold<A, F> as Aggregator<T>>::ADDS_IN_PLACE;

    #[inline(always)]
    fn first(&self, view: T::View<'_>) -> A {
        self.fold.first(view)
    }

    #[inline(always)]
    fn add(&self, value: &mut A, view: T::View<'_>) {
        Aggregator::<T>::add(&self.fold, value, view);
    }
}

impl<T, A, F, M> MergingAggregator<T> for FoldMerge<A, F, M>
where
    T: Record,
    A: State + Owned + Sync,
    F: Fn(&mut A, T::View<'_>) + Clone + Send + Sync + 'static,
    M: Fn(&mut A, A) + Clone + Send + Sync + 'static,
{
    fn merge(&self, value: &mut A, later: A) {
        (self.merge)(value, later);
    }
}

/// Divides elements into at most this many lists of the same length.
fn in_parts<T>(
    mut all: impl ExactSizeIterator<Item = T>,
    parts: usize,
) -> impl Iterator<Item = Vec<T>> {
    let len = all.len().div_ceil(parts.max(1));
    core::iter::from_fn(move || (all.len() > 0).then(|| all.by_ref().take(len).collect()))
}

/// Keeps all records, in the order in which they came.
#[derive(Clone, Copy, Debug)]
pub struct ListAggregator;

/// The records that [`ListAggregator`] keeps, saved as a list of them. There can be very many.
#[derive(Clone, Debug)]
pub struct RecordList<T> {
    /// The first records, backwards. So a short session can come before a long one, whose records
    /// stay where they are.
    front: Vec<T>,
    records: Vec<T>,
    /// Bytes that the records hold on the heap: to count them takes longer with each record.
    held: usize,
    lengths: EpochLengths,
}

/// Bytes that records hold on the heap.
fn held<T: Owned>(records: &[T]) -> usize {
    // Most records are plain data, and need not be read for this.
    if !core::mem::needs_drop::<T>() {
        return 0;
    }
    records.iter().map(|record| T::bytes_on_heap(record)).sum()
}

impl<T: Owned> RecordList<T> {
    fn new(records: Vec<T>) -> Self {
        Self { front: Vec::new(), held: held(&records), records, lengths: EpochLengths::NONE }
    }

    fn append(&mut self, later: Self) {
        self.held += later.held;
        self.records.extend(later.front.into_iter().rev().chain(later.records));
    }

    const fn len(&self) -> usize {
        self.front.len() + self.records.len()
    }

    fn into_records(mut self) -> Vec<T> {
        self.records.splice(..0, self.front.into_iter().rev());
        self.records
    }

    /// Gives `look` all records, in their order.
    fn with_records<R>(&self, look: impl FnOnce(&Vec<T>) -> R) -> R {
        if self.front.is_empty() { look(&self.records) } else { look(&self.clone().into_records()) }
    }
}

impl<T: Owned> State for RecordList<T> {
    fn save(&self, out: &mut Vec<u8>) {
        self.with_records(|records| Vec::<T>::encode(records, out));
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        Vec::<T>::decode(input).map(Self::new)
    }

    fn heap_bytes(&self) -> usize {
        (self.front.capacity() + self.records.capacity()) * size_of::<T>() + self.held
    }

    fn state_name(out: &mut String) {
        Vec::<T>::type_name(out);
    }

    fn state_fields(out: &mut String) {
        Vec::<T>::type_fields(out);
    }

    fn stored_state(stored: &mut StoredType<'_>) -> Option<Conversion> {
        Vec::<T>::stored_type(stored)
    }

    fn note_epoch(&mut self, epoch: u32) {
        self.lengths.note_length(epoch, self.len(), self.heap_bytes());
    }

    fn growth_since(&self, epoch: u32) -> Option<Self> {
        let added =
            self.records.get(self.lengths.at_end_of(epoch)?.checked_sub(self.front.len())?..)?;
        Some(Self::new(added.to_vec()))
    }

    fn grow(&mut self, growth: Self) -> Result<(), Malformed> {
        self.append(growth);
        Ok(())
    }
}

impl<T: Owned> Aggregator<T> for ListAggregator {
    type Value = RecordList<T>;

    const ADDS_IN_PLACE: bool = true;

    fn first(&self, view: T) -> RecordList<T> {
        RecordList::new(Vec::from([view]))
    }

    #[inline(always)]
    fn add(&self, value: &mut RecordList<T>, view: T) {
        value.held += held(core::slice::from_ref(&view));
        value.records.push(view);
    }

    #[inline(always)]
    fn mark(&self, value: &RecordList<T>) -> Option<usize> {
        Some(value.len())
    }

    fn cut(&self, value: &mut RecordList<T>, mark: usize) {
        let kept = mark.saturating_sub(value.front.len());
        let gone = held(value.records.get(kept..).unwrap_or_default());
        value.held = value.held.saturating_sub(gone);
        value.records.truncate(kept);
        value.lengths.truncate(mark);
    }
}

impl<T: Owned> WindowAggregator<T> for ListAggregator {
    type Out = Vec<T>;

    fn show(&self, value: RecordList<T>) -> Vec<T> {
        value.into_records()
    }

    fn peek(&self, value: &RecordList<T>, look: &dyn Fn(&Vec<T>) -> bool) -> bool {
        value.with_records(look)
    }

    const HAS_PARTS: bool = true;

    fn drain_parts(value: &mut RecordList<T>, parts: usize, take: &mut dyn FnMut(RecordList<T>)) {
        let records = core::mem::replace(value, RecordList::new(Vec::new())).into_records();
        in_parts(records.into_iter(), parts).map(RecordList::new).for_each(take);
    }
}

impl<T: Owned> MergingAggregator<T> for ListAggregator {
    fn merge(&self, value: &mut RecordList<T>, later: RecordList<T>) {
        value.append(later);
    }

    fn merge_unseen(&self, value: &mut RecordList<T>, mut later: RecordList<T>) {
        if value.len() < later.len() {
            core::mem::swap(&mut value.front, &mut later.front);
            core::mem::swap(&mut value.records, &mut later.records);
            value.front.extend(later.records.into_iter().rev().chain(later.front));
            value.held += later.held;
        } else {
            value.append(later);
        }
    }
}

/// Keeps the records of the highest ranks, the highest one first.
#[derive(Clone, Copy, Debug)]
pub struct Top<F> {
    /// How many it keeps.
    pub most: usize,
    /// The rank of a record.
    pub rank: F,
}

impl<F> Top<F> {
    fn put<T: Owned, R: Ord>(&self, value: &mut Vec<T>, record: T)
    where
        F: Fn(&T) -> R,
    {
        // Records of one rank are in the order of their bytes, so that the order in which they come
        // does not matter.
        let rank = (self.rank)(&record);
        let index = value.partition_point(|other| {
            let by_rank = rank.cmp(&(self.rank)(other));
            by_rank.then_with(|| encoded::<T>(other).cmp(&encoded::<T>(&record)))
                != Ordering::Greater
        });
        if index < self.most {
            value.insert(index, record);
            value.truncate(self.most);
        }
    }
}

impl<T, R, F> Aggregator<T> for Top<F>
where
    T: Owned,
    R: Ord,
    F: Fn(&T) -> R + Clone + Send + Sync + 'static,
{
    type Value = Vec<T>;

    const ADDS_IN_PLACE: bool = true;

    fn first(&self, view: T) -> Vec<T> {
        let mut value = Vec::new();
        self.put(&mut value, view);
        value
    }

    fn add(&self, value: &mut Vec<T>, view: T) {
        self.put(value, view);
    }
}

impl<T, R, F> MergingAggregator<T> for Top<F>
where
    T: Owned,
    R: Ord,
    F: Fn(&T) -> R + Clone + Send + Sync + 'static,
{
    fn merge(&self, value: &mut Vec<T>, later: Vec<T>) {
        later.into_iter().for_each(|record| self.put(value, record));
    }
}

/// Different values, each with a number in the order in which they came first, and the bytes that
/// they hold on the heap.
#[derive(Clone, Debug)]
pub struct ValueSet<V>(BTreeMap<V, usize>, usize);

impl<V: Owned + Ord> ValueSet<V> {
    /// It is quick for values that are sorted, as those of a stored set are.
    fn of(mut values: Vec<V>) -> Self {
        // Values of an earlier type can have another order, or have become equal.
        values.sort();
        values.dedup_by(|next, one| V::cmp(one, next).is_eq());
        let held = held(&values);
        Self(values.into_iter().zip(0..).collect(), held)
    }

    fn put(&mut self, value: V) {
        let (number, held) = (self.0.len(), held(core::slice::from_ref(&value)));
        self.0.entry(value).or_insert(number);
        self.1 += held * (self.0.len() - number);
    }
}

impl<V: Owned + Ord> State for ValueSet<V> {
    fn save(&self, out: &mut Vec<u8>) {
        put_len(self.0.len(), out);
        self.0.keys().for_each(|value| V::encode(value, out));
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        let values = (0..take_len(input, "set")?).map(|_| V::decode(input));
        values.collect::<Result<_, _>>().map(Self::of)
    }

    fn heap_bytes(&self) -> usize {
        // The nodes of the tree are about two thirds full.
        self.0.len() * size_of::<(V, usize)>() * 3 / 2 + self.1
    }

    fn grow(&mut self, growth: Self) -> Result<(), Malformed> {
        growth.0.into_keys().for_each(|value| self.put(value));
        Ok(())
    }

    fn state_name(out: &mut String) {
        out.push_str("set ");
        V::type_name(out);
    }

    fn state_fields(out: &mut String) {
        out.push_str("set ");
        V::type_fields(out);
    }

    fn stored_state(stored: &mut StoredType<'_>) -> Option<Conversion> {
        stored.take("set ")?;
        Some(V::stored_type(stored)?.list(skip_state::<Self>))
    }
}

/// Counts the different values of a function.
#[derive(Clone, Copy, Debug)]
pub struct DistinctCount<F> {
    /// Gives the value of a record.
    pub of: F,
}

impl<T, V, F> Aggregator<T> for DistinctCount<F>
where
    T: Record,
    V: Owned + Ord,
    F: Fn(&T::View<'_>) -> V + Clone + Send + Sync + 'static,
{
    type Value = ValueSet<V>;

    const ADDS_IN_PLACE: bool = true;

    fn first(&self, view: T::View<'_>) -> ValueSet<V> {
        let mut values = ValueSet(BTreeMap::new(), 0);
        values.put((self.of)(&view));
        values
    }

    fn add(&self, values: &mut ValueSet<V>, view: T::View<'_>) {
        values.put((self.of)(&view));
    }

    #[inline(always)]
    fn mark(&self, values: &ValueSet<V>) -> Option<usize> {
        Some(values.0.len())
    }

    fn cut(&self, values: &mut ValueSet<V>, mark: usize) {
        if values.0.len() > mark {
            values.0.retain(|_, number| *number < mark);
            values.1 = values.0.keys().map(|value| V::bytes_on_heap(value)).sum();
        }
    }
}

impl<T, V, F> WindowAggregator<T> for DistinctCount<F>
where
    T: Record,
    V: Owned + Ord,
    F: Fn(&T::View<'_>) -> V + Clone + Send + Sync + 'static,
{
    type Out = u64;

    fn show(&self, values: ValueSet<V>) -> u64 {
        values.0.len() as u64
    }

    fn peek(&self, values: &ValueSet<V>, look: &dyn Fn(&u64) -> bool) -> bool {
        look(&(values.0.len() as u64))
    }

    const HAS_PARTS: bool = true;
    const PARTS_OVERLAP: bool = true;

    fn drain_parts(values: &mut ValueSet<V>, parts: usize, take: &mut dyn FnMut(ValueSet<V>)) {
        let all = core::mem::replace(values, ValueSet::of(Vec::new())).0.into_keys();
        in_parts(all, parts).map(ValueSet::of).for_each(take);
    }

    /// A merge of sorted runs. The parts of one run follow each other, so one of each is in memory.
    fn show_parts(parts: u64, read: &mut dyn FnMut(u64) -> ValueSet<V>) -> Option<u64> {
        let firsts = (0..parts).filter_map(|part| Some((read(part).0.pop_first()?.0, part)));
        let mut firsts: Vec<_> = firsts.collect();
        firsts.sort();
        let (mut count, mut open) = (0, BTreeSet::new());
        for (first, part) in firsts {
            let later = open.split_off(&first);
            count += core::mem::replace(&mut open, later).len();
            open.extend(read(part).0.into_keys());
        }
        Some((count + open.len()) as u64)
    }
}

impl<T, V, F> MergingAggregator<T> for DistinctCount<F>
where
    T: Record,
    V: Owned + Ord,
    F: Fn(&T::View<'_>) -> V + Clone + Send + Sync + 'static,
{
    fn merge(&self, values: &mut ValueSet<V>, mut later: ValueSet<V>) {
        if values.0.len() < later.0.len() {
            core::mem::swap(values, &mut later);
        }
        later.0.into_keys().for_each(|value| values.put(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_have_become_equal_count_once_and_a_panic_takes_back_only_its_own() {
        let mut values = ValueSet::<u8>::load(&mut &[3, 5, 5, 7][..]).expect("it is a set");
        let distinct = DistinctCount { of: |value: &u8| *value };
        let mark = Aggregator::<u8>::mark(&distinct, &values).expect("it can be cut");
        Aggregator::<u8>::add(&distinct, &mut values, 9);
        Aggregator::<u8>::cut(&distinct, &mut values, mark);
        assert_eq!(values.0.into_keys().collect::<Vec<_>>(), [5, 7]);
    }
}
