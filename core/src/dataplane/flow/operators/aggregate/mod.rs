//! Keyed aggregates without a window: count, reduce, fold, distinct.

pub mod combined;
pub(crate) mod distinct_count;
pub(crate) mod expiry;
pub mod mergeable;
pub(crate) mod periodic;
pub(crate) mod scan;
pub(crate) mod ttl;

use alloc::string::String;
use core::marker::PhantomData;
use core::mem::needs_drop;
use core::ops::Range;

use arrayvec::ArrayVec;

use crate::api::key::Key;
use crate::api::record::{Meta, Owned, Record};
use crate::api::state::State;
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::logic::stateful::{EmittedRecords, StatefulOperator};
use crate::dataplane::flow::logic::{Cx, Work};
use crate::dataplane::flow::state::saved::NoMeta;
use crate::dataplane::flow::state::{AHEAD, HashedKey, PerKey, UndoMode};
use crate::time::EventTime;

/// How the records of a key become one value.
pub trait Aggregator<T: Record>: Clone + Send + Sync + 'static {
    /// The value.
    type Value: State;

    /// True if a panic in [`Self::add`] can leave the value half changed. The engine then restores
    /// it. If false, a call that panics leaves the value as it was.
    const ADDS_IN_PLACE: bool = false;

    /// True if [`Self::combine`] adds up values in any order, if neither that nor [`Self::add`] can
    /// panic, and if a value owns no memory. Then a record of overlapping windows is not added to
    /// each of them.
    const COMBINES: bool = false;

    /// The value of the first record.
    fn first(&self, view: T::View<'_>) -> Self::Value;

    /// The value before the first record, if there is one and it owns no memory: [`Self::add`]
    /// makes of it what [`Self::first`] gives.
    #[inline(always)]
    fn empty(&self) -> Option<Self::Value> {
        None
    }

    /// Adds another record.
    fn add(&self, value: &mut Self::Value, view: T::View<'_>);

    /// What [`Self::cut`] needs to take back the records that are added from now on. None if it
    /// cannot: then the engine copies the value.
    #[inline(always)]
    fn mark(&self, _value: &Self::Value) -> Option<usize> {
        None
    }

    /// Takes back what was added since the mark.
    fn cut(&self, _value: &mut Self::Value, _mark: usize) {}

    /// Adds the value of other records.
    #[inline(always)]
    fn combine(&self, _value: &mut Self::Value, _others: &Self::Value) {}

    /// For how many records of the job this one stands, if it comes too late.
    fn records(&self, _view: &T::View<'_>) -> u64 {
        1
    }
}

/// Counts records.
#[derive(Clone, Copy, Debug)]
pub struct Count;

impl<T: Record> Aggregator<T> for Count {
    type Value = u64;

    const COMBINES: bool = true;

    #[inline(always)]
    fn first(&self, _: T::View<'_>) -> u64 {
        1
    }

    #[inline(always)]
    fn empty(&self) -> Option<u64> {
        Some(0)
    }

    #[inline(always)]
    fn add(&self, value: &mut u64, _: T::View<'_>) {
        *value += 1;
    }

    #[inline(always)]
    fn combine(&self, value: &mut u64, others: &u64) {
        *value += others;
    }
}

/// Folds records into a value that begins as a given one.
///
/// The value is changed in place. One that owns memory, such as a list, is copied the first time
/// that a batch of records changes it, so that a panic can be undone; with more than 64 keys in a
/// batch, some are copied more often. After a panic, `f` runs again on records of the same batch.
#[derive(Clone, Copy, Debug)]
pub struct Fold<A, F> {
    /// The value before the first record.
    pub initial: A,
    /// Adds a record.
    pub f: F,
}

impl<T, A, F> Aggregator<T> for Fold<A, F>
where
    T: Record,
    A: State + Sync,
    F: Fn(&mut A, T::View<'_>) + Clone + Send + Sync + 'static,
{
    type Value = A;

    const ADDS_IN_PLACE: bool = needs_drop::<A>();

    #[inline(always)]
    fn first(&self, view: T::View<'_>) -> A {
        let mut value = self.initial.clone();
        (self.f)(&mut value, view);
        value
    }

    #[inline(always)]
    fn empty(&self) -> Option<A> {
        // A table measures the memory of a value when it gets it.
        (!needs_drop::<A>()).then(|| self.initial.clone())
    }

    #[inline(always)]
    fn add(&self, value: &mut A, view: T::View<'_>) {
        if <Self as Aggregator<T>>::ADDS_IN_PLACE {
            (self.f)(value, view);
        } else {
            // A copy of plain data costs nothing, and a panic leaves the value whole.
            let mut next = value.clone();
            (self.f)(&mut next, view);
            *value = next;
        }
    }
}

/// Combines records pairwise.
#[derive(Clone, Copy, Debug)]
pub struct Reduce<F> {
    /// Combines the value so far with another record.
    pub f: F,
}

impl<T: Owned, F: Fn(T, T) -> T + Clone + Send + Sync + 'static> Aggregator<T> for Reduce<F> {
    type Value = T;

    #[inline(always)]
    fn first(&self, view: T) -> T {
        view
    }

    #[inline(always)]
    fn add(&self, value: &mut T, view: T) {
        *value = (self.f)(value.clone(), view);
    }
}

/// When an aggregate without a window is emitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EmitWhen {
    /// Once for each key, at the end of the input.
    End,
    /// After each record.
    Update,
}

/// A value for each key.
pub(crate) struct KeyedAggregate<T, K, KF, A>
where
    T: Record,
    K: Key,
    A: Aggregator<T>,
    A::Value: Owned,
{
    key: KF,
    aggregator: A,
    when: EmitWhen,
    store: PerKey<K, A::Value>,
    types: PhantomData<fn(T)>,
}

impl<T, K, KF, A> KeyedAggregate<T, K, KF, A>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: Aggregator<T>,
    A::Value: Owned,
{
    pub(crate) fn new(key: KF, aggregator: A, when: EmitWhen, groups: (Range<u32>, u32)) -> Self {
        Self { key, aggregator, when, store: PerKey::new(groups, NoMeta), types: PhantomData }
    }

    /// Adds a record, which begins at `offset` of its batch, to its key's value.
    #[inline(always)]
    fn add(
        &mut self,
        at: EventTime,
        offset: usize,
        view: &T::View<'_>,
        HashedKey { key, hash, found }: HashedKey<K::View<'_>>,
        out: &mut EmittedRecords<(K, A::Value), ()>,
    ) {
        // A new value is put into the store when it is whole, so that needs no undoing.
        let first = || self.aggregator.first(view.clone());
        let (entry, mut value, is_new) = match found {
            Some(entry) => (entry, self.store.value_mut(entry), false),
            None => self.store.get_or_insert_with(hash, &key, first),
        };
        if !is_new {
            if A::ADDS_IN_PLACE {
                value = self.store.change_value(entry, |_| UndoMode::Copy { offset, mark: None });
            }
            self.aggregator.add(value, view.clone());
        }
        if self.when == EmitWhen::Update {
            out.push(at, &(key, value.clone()));
        }
    }

    /// What follows belongs to another record. Most aggregates have nothing to undo.
    #[inline(always)]
    fn begin_record(&mut self, out: &mut EmittedRecords<(K, A::Value), ()>) {
        if self.when == EmitWhen::Update {
            out.begin();
        }
        if A::ADDS_IN_PLACE {
            self.begin();
        }
    }

    /// Processes some records, whose keys are looked up together. False after the last record.
    ///
    /// If a key function panics, the records before it have not been added and come again.
    #[inline]
    fn some(
        &mut self,
        work: &mut Work,
        out: &mut EmittedRecords<(K, A::Value), ()>,
    ) -> Result<bool, String> {
        // What earlier records have done stays if a key function panics.
        self.begin_record(out);
        let mut records = ArrayVec::new();
        work.batch.read_ahead::<T, AHEAD>(work.cursor, &mut records)?;
        let mut lookups = ArrayVec::new();
        self.store.prepare(records.iter().map(|record| self.key.key(&record.view)), &mut lookups);
        for (lookup, record) in lookups.into_iter().zip(&records) {
            self.begin_record(out);
            self.add(record.at, work.cursor, &record.view, lookup, out);
            work.cursor = record.end;
        }
        Ok(records.is_full())
    }
}

impl<T, K, KF, A> StatefulOperator for KeyedAggregate<T, K, KF, A>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: Aggregator<T>,
    A::Value: Owned,
{
    type In = T;
    type Out = (K, A::Value);
    type Side = ();
    type Key = K;
    type Store = PerKey<K, A::Value>;

    fn waits_for_clock(&self) -> bool {
        false
    }

    fn store(&self) -> &Self::Store {
        &self.store
    }

    fn store_mut(&mut self) -> &mut Self::Store {
        &mut self.store
    }

    fn record(
        &mut self,
        meta: Meta,
        offset: usize,
        view: &T::View<'_>,
        out: &mut EmittedRecords<(K, A::Value), ()>,
        _: &Cx<'_>,
    ) {
        let key = self.key.key(view);
        let hash = K::hash(&key, 0);
        self.add(meta.at, offset, view, HashedKey { key, hash, found: None }, out);
    }

    fn undo_call(&mut self, work: Option<&Work>) {
        let cut = |_: &mut A::Value, ()| {};
        self.store.undo_call::<T>(work, cut, |store, entry, copy, _, view| {
            let key = self.key.key(view);
            if store.get(K::hash(&key, 0), &key).is_some_and(|(other, _)| other == entry) {
                self.aggregator.add(copy, view.clone());
            }
        });
    }

    #[inline(always)]
    fn slice(
        &mut self,
        work: &mut Work,
        out: &mut EmittedRecords<(K, A::Value), ()>,
        _: &Cx<'_>,
    ) -> Result<(), String> {
        for _ in 0..out.slice.div_ceil(AHEAD) {
            if !self.some(work, out)? || self.stalls_writes() {
                break;
            }
        }
        Ok(())
    }

    #[inline(always)]
    fn due(
        &mut self,
        out: &mut EmittedRecords<(K, A::Value), ()>,
        _: &Cx<'_>,
    ) -> Result<bool, String> {
        let Some((key, value)) = self.store.next_of_pass() else { return Ok(false) };
        out.push(EventTime::MAX, &(key, value.clone()));
        Ok(true)
    }

    fn key_of<'r>(&self, view: &'r T::View<'_>) -> Option<K::View<'r>> {
        Some(self.key.key(view))
    }

    fn on_end(&mut self, _: &mut EmittedRecords<(K, A::Value), ()>, _: &Cx<'_>) {
        if self.when == EmitWhen::End {
            self.store.begin_pass();
        }
    }
}

/// Passes the first record of each key.
pub(crate) struct FirstOfKey<T, K: Key, KF> {
    key: KF,
    store: PerKey<K, bool>,
    types: PhantomData<fn(T)>,
}

impl<T, K: Key, KF> FirstOfKey<T, K, KF> {
    pub(crate) fn new(key: KF, groups: (Range<u32>, u32)) -> Self {
        Self { key, store: PerKey::new(groups, NoMeta), types: PhantomData }
    }
}

impl<T: Record, K: Key, KF: KeyFn<T, K>> StatefulOperator for FirstOfKey<T, K, KF> {
    type In = T;
    type Out = T;
    type Side = ();
    type Key = K;
    type Store = PerKey<K, bool>;

    fn waits_for_clock(&self) -> bool {
        false
    }

    fn store(&self) -> &Self::Store {
        &self.store
    }

    fn store_mut(&mut self) -> &mut Self::Store {
        &mut self.store
    }

    #[inline(always)]
    fn record(
        &mut self,
        meta: Meta,
        _: usize,
        view: &T::View<'_>,
        out: &mut EmittedRecords<T, ()>,
        _: &Cx<'_>,
    ) {
        let key = self.key.key(view);
        let (_, _, is_first) = self.store.get_or_insert_with(K::hash(&key, 0), &key, || true);
        if is_first {
            out.push(meta.at, view);
        }
    }

    fn key_of<'r>(&self, view: &'r T::View<'_>) -> Option<K::View<'r>> {
        Some(self.key.key(view))
    }
}
