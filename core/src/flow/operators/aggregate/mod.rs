//! Keyed aggregates without a window: count, reduce, fold, distinct.

pub mod combined;
pub(crate) mod distinct_count;
pub mod mergeable;
pub(crate) mod periodic;
pub(crate) mod scan;
pub(crate) mod ttl;

use alloc::string::{String, ToString};
use alloc::sync::Arc;
use core::marker::PhantomData;
use core::ops::Range;

use arrayvec::ArrayVec;

use crate::api::key::Key;
use crate::api::record::{Meta, Owned, Record};
use crate::api::state::State;
use crate::flow::chain::push::Push;
use crate::flow::chain::tail::KeyFn;
use crate::flow::logic::stateful::{Emitted, Stateful, StatefulOperator};
use crate::flow::logic::{Cx, Work};
use crate::flow::state::copies::Copies;
use crate::flow::state::{AHEAD, Cursor, EntryId, Table};
use crate::limits::RECORDS_PER_SLICE;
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
    fn mark(&self, value: &Self::Value) -> Option<usize> {
        let _ = value;
        None
    }

    /// Takes back what was added since the mark.
    fn cut(&self, value: &mut Self::Value, mark: usize) {
        let _ = (value, mark);
    }

    /// Adds the value of other records.
    #[inline(always)]
    fn combine(&self, value: &mut Self::Value, others: &Self::Value) {
        let _ = (value, others);
    }

    /// For how many records of the job this one stands, if it comes too late.
    fn records(&self, view: &T::View<'_>) -> u64 {
        let _ = view;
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

    const ADDS_IN_PLACE: bool = Copies::<A>::NEEDED;

    #[inline(always)]
    fn first(&self, view: T::View<'_>) -> A {
        let mut value = self.initial.clone();
        (self.f)(&mut value, view);
        value
    }

    #[inline(always)]
    fn empty(&self) -> Option<A> {
        // A table measures the memory of a value when it gets it.
        (!Copies::<A>::NEEDED).then(|| self.initial.clone())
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
pub enum EmitWhen {
    /// Once for each key, at the end of the input.
    End,
    /// After each record.
    Update,
}

/// A look-up of a key.
#[derive(Clone, Copy)]
struct Probe {
    hash: u64,
    found: Option<EntryId>,
}

/// A value for each key.
pub(crate) struct Aggregation<T, K, KF, A>
where
    T: Record,
    K: Key,
    A: Aggregator<T>,
    A::Value: Owned,
{
    key: KF,
    aggregator: A,
    when: EmitWhen,
    table: Table<K, A::Value>,
    /// For aggregators that add in place: copies of the values, and the one that is being changed.
    copies: Copies<A::Value>,
    changing: Option<EntryId>,
    /// Where the emission at the end of the input has come to.
    emitting: Option<Cursor>,
    types: PhantomData<fn(T)>,
}

/// An aggregate at the head of a task.
pub(crate) type AggregateLogic<T, K, KF, A, P> = Stateful<Aggregation<T, K, KF, A>, P>;

impl<T, K, KF, A, P> AggregateLogic<T, K, KF, A, P>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: Aggregator<T>,
    A::Value: Owned,
    P: Push<(K, A::Value)>,
{
    pub(crate) fn new(
        name: Arc<str>,
        key: KF,
        aggregator: A,
        when: EmitWhen,
        groups: (Range<u32>, u32),
        next: P,
    ) -> Self {
        let step = Aggregation {
            key,
            aggregator,
            when,
            table: Table::new(groups.0, groups.1),
            copies: Copies::new(),
            changing: None,
            emitting: None,
            types: PhantomData,
        };
        Self::drive(name, step, false, next)
    }
}

impl<T, K, KF, A> Aggregation<T, K, KF, A>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: Aggregator<T>,
    A::Value: Owned,
{
    /// Adds a record, which begins at `offset` of its batch, to its key's value, which was `found`
    /// when it was looked up ahead.
    #[inline(always)]
    fn add(
        &mut self,
        at: EventTime,
        offset: usize,
        view: &T::View<'_>,
        key: K::View<'_>,
        probe: Probe,
        out: &mut Emitted<(K, A::Value), ()>,
    ) {
        let mut first = false;
        let known = probe.found.and_then(|id| Some((id, self.table.value_mut(id)?)));
        let (id, value) = match known {
            Some(known) => known,
            None => {
                let make = || {
                    first = true;
                    self.aggregator.first(view.clone())
                };
                let (id, value, _) = self.table.get_or_insert_with(probe.hash, &key, make);
                (id, value)
            }
        };
        if !first {
            if A::ADDS_IN_PLACE {
                self.copies.begin();
                self.copies.keep(id, offset, value);
                self.changing = Some(id);
            }
            self.aggregator.add(value, view.clone());
            if A::ADDS_IN_PLACE {
                self.changing = None;
            }
        }
        if self.when == EmitWhen::Update {
            out.push(at, &(key, value.clone()));
        }
    }

    /// Processes some records, in several loops, so that the memory that one look-up waits for is
    /// fetched together with that of the next ones. One loop in which the steps of 256 records
    /// overlap was no faster. False after the last record.
    ///
    /// If a key function panics, the records before it have not been added and come again.
    #[inline]
    fn some(
        &mut self,
        work: &mut Work,
        out: &mut Emitted<(K, A::Value), ()>,
    ) -> Result<bool, String> {
        if self.when == EmitWhen::Update {
            // The output before it stays if a key function panics.
            out.begin();
        }
        let mut reader = work.batch.reader(work.cursor);
        let mut records = ArrayVec::<_, AHEAD>::new();
        while !records.is_full() {
            match reader.next::<T>() {
                Ok(Some((at, view))) => {
                    records.push((at, view, work.batch.len() - reader.remaining()));
                }
                Ok(None) => break,
                Err(malformed) => return Err(malformed.to_string()),
            }
        }
        let mut probes = ArrayVec::<_, AHEAD>::new();
        for (_, view, _) in &records {
            let key = self.key.key(view);
            let hash = K::hash(&key, 0);
            self.table.request(hash, &key);
            probes.push((Probe { hash, found: None }, key));
        }
        for (probe, key) in &mut probes {
            probe.found = self.table.guess(probe.hash, key);
        }
        for (probe, key) in &mut probes {
            probe.found = probe.found.filter(|id| self.table.confirms(*id, key));
        }
        for ((probe, key), (at, view, end)) in probes.into_iter().zip(&records) {
            if self.when == EmitWhen::Update {
                out.begin();
            }
            self.add(*at, work.cursor, view, key, probe, out);
            work.cursor = *end;
        }
        Ok(records.is_full())
    }
}

impl<T, K, KF, A> StatefulOperator for Aggregation<T, K, KF, A>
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
    type Saved = Table<K, A::Value>;

    fn waits_for_clock(&self) -> bool {
        false
    }

    fn saved(&self) -> &Self::Saved {
        &self.table
    }

    fn saved_mut(&mut self) -> &mut Self::Saved {
        &mut self.table
    }

    fn record(
        &mut self,
        meta: Meta,
        offset: usize,
        view: &T::View<'_>,
        out: &mut Emitted<(K, A::Value), ()>,
        _: &Cx<'_>,
    ) {
        let key = self.key.key(view);
        let probe = Probe { hash: K::hash(&key, 0), found: None };
        self.add(meta.at, offset, view, key, probe, out);
    }

    /// Nothing but the value that was being changed: the output comes last, and a new value is put
    /// into the table when it is whole.
    fn take_back(&mut self, work: Option<&Work>) {
        let (Some(id), Some(work)) = (self.changing.take(), work) else { return };
        let Self { key, aggregator, table, .. } = self;
        let value = self.copies.restore::<T>(id, work, |value, _, view| {
            let key = key.key(view);
            if table.get(K::hash(&key, 0), &key).is_some_and(|(other, _)| other == id) {
                aggregator.add(value, view.clone());
            }
        });
        if let Some(damaged) = self.table.value_mut(id) {
            *damaged = value;
        }
    }

    fn begin_work(&mut self) {
        if A::ADDS_IN_PLACE {
            self.copies.clear();
        }
    }

    #[inline(always)]
    fn slice(
        &mut self,
        work: &mut Work,
        out: &mut Emitted<(K, A::Value), ()>,
        _: &Cx<'_>,
    ) -> Result<(), String> {
        for _ in 0..RECORDS_PER_SLICE / AHEAD {
            if !self.some(work, out)? {
                break;
            }
        }
        Ok(())
    }

    #[inline(always)]
    fn due(&mut self, out: &mut Emitted<(K, A::Value), ()>, _: &Cx<'_>) -> Result<bool, String> {
        let Some(cursor) = &mut self.emitting else { return Ok(false) };
        let Some((_, key, value)) = self.table.next_entry(cursor) else {
            self.emitting = None;
            return Ok(false);
        };
        out.push(EventTime::MAX, &(key, value.clone()));
        Ok(true)
    }

    fn owns(&self, view: &T::View<'_>) -> bool {
        self.table.owns(K::hash(&self.key.key(view), 0))
    }

    fn on_end(&mut self, _: &mut Emitted<(K, A::Value), ()>, _: &Cx<'_>) {
        if self.when == EmitWhen::End {
            self.emitting = Some(Cursor::default());
        }
    }
}

/// Passes the first record of each key.
pub(crate) struct Firsts<T, K: Key, KF> {
    key: KF,
    table: Table<K, bool>,
    types: PhantomData<fn(T)>,
}

/// The first record of each key, at the head of a task.
pub(crate) type DistinctLogic<T, K, KF, P> = Stateful<Firsts<T, K, KF>, P>;

impl<T: Record, K: Key, KF: KeyFn<T, K>, P: Push<T>> DistinctLogic<T, K, KF, P> {
    pub(crate) fn new(name: Arc<str>, key: KF, groups: (Range<u32>, u32), next: P) -> Self {
        let table = Table::new(groups.0, groups.1);
        Self::drive(name, Firsts { key, table, types: PhantomData }, false, next)
    }
}

impl<T: Record, K: Key, KF: KeyFn<T, K>> StatefulOperator for Firsts<T, K, KF> {
    type In = T;
    type Out = T;
    type Side = ();
    type Saved = Table<K, bool>;

    fn waits_for_clock(&self) -> bool {
        false
    }

    fn saved(&self) -> &Self::Saved {
        &self.table
    }

    fn saved_mut(&mut self) -> &mut Self::Saved {
        &mut self.table
    }

    #[inline(always)]
    fn record(
        &mut self,
        meta: Meta,
        _: usize,
        view: &T::View<'_>,
        out: &mut Emitted<T, ()>,
        _: &Cx<'_>,
    ) {
        let key = self.key.key(view);
        let hash = K::hash(&key, 0);
        let mut first = false;
        self.table.get_or_insert_with(hash, &key, || {
            first = true;
            true
        });
        if first {
            out.push(meta.at, view);
        }
    }

    /// Nothing: only the key function is the job's, and it comes before all else.
    fn take_back(&mut self, _: Option<&Work>) {}

    fn owns(&self, view: &T::View<'_>) -> bool {
        self.table.owns(K::hash(&self.key.key(view), 0))
    }
}
