//! Operators that remember a value for each key and emit any number of records for each.

use alloc::vec::Vec;
use core::marker::PhantomData;

use crate::api::key::Key;
use crate::api::process::{Process, ProcessContext, States, ValueState};
use crate::api::record::{Owned, Record};
use crate::dataplane::flow::operators::aggregate::expiry::{
    BucketContent, ExpiringValues, ValueExpiry,
};
use crate::dataplane::flow::operators::aggregate::ttl::on_any_timer;

/// Changes a state with each record, and emits what `f` returns.
pub struct Scan<K, T, S, U, F> {
    initial: S,
    f: F,
    memory: ScanState<S>,
    types: PhantomData<fn() -> (K, T, U)>,
}

/// The state of a key.
#[derive(Clone)]
enum ScanState<S> {
    /// It is kept for ever.
    Lasting(ValueState<S>),
    /// It is forgotten when no record has come for a time.
    Expiring(ExpiringValues<S>),
}

impl<S: Owned> ScanState<S> {
    /// A state that is forgotten when no record has come for a time.
    fn expiring(expiry: ValueExpiry) -> Self {
        Self::Expiring(ExpiringValues::new(expiry, BucketContent::Records))
    }

    /// Declares the state. One that is kept for ever has this name. `T` is the type of the records.
    fn open<T: Record>(&mut self, name: &str, states: &mut States) {
        match self {
            Self::Lasting(state) => *state = states.value(name),
            Self::Expiring(values) => values.open::<T>(states, |_| {}),
        }
    }

    /// Gives `change` the state that a record belongs to, if there is one, and the record.
    fn change<'v, O: Record, T: Record>(
        &self,
        cx: &mut ProcessContext<'_, O, T>,
        record: T::View<'v>,
        change: impl FnOnce(Option<S>, T::View<'v>) -> S,
    ) {
        match self {
            Self::Lasting(kept) => {
                let state = change(cx.get(*kept), record);
                cx.set(*kept, &state);
            }
            Self::Expiring(values) => values.record(cx, record, change),
        }
    }

    /// A timer of the time `at` is due.
    fn expire<O: Record, T: Record>(&self, at: i64, cx: &mut ProcessContext<'_, O, T>) {
        if let Self::Expiring(values) = self {
            values.expire(at, cx);
        }
    }
}

impl<K, T, S: Owned, U, F> Scan<K, T, S, U, F> {
    pub(crate) fn new(initial: S, f: F) -> Self {
        Self { initial, f, memory: ScanState::Lasting(ValueState::default()), types: PhantomData }
    }

    /// A scan that forgets the state of a key when no record has come for a time.
    pub(crate) fn expiring(initial: S, f: F, expiry: ValueExpiry) -> Self {
        Self { initial, f, memory: ScanState::expiring(expiry), types: PhantomData }
    }
}

impl<K, T, S: Clone, U, F: Clone> Clone for Scan<K, T, S, U, F> {
    fn clone(&self) -> Self {
        let (initial, f) = (self.initial.clone(), self.f.clone());
        Self { initial, f, memory: self.memory.clone(), types: PhantomData }
    }
}

impl<K, T, S, U, I, F> Process for Scan<K, T, S, U, F>
where
    K: Key,
    T: Record,
    S: Owned + Sync,
    U: Owned,
    I: IntoIterator<Item = U>,
    F: Fn(&mut S, T::View<'_>) -> I + Clone + Send + Sync + 'static,
{
    type Key = K;
    type In = T;
    type Out = U;
    type Side = T;

    fn open(&mut self, states: &mut States) {
        self.memory.open::<T>("state", states);
    }

    fn on_record(&mut self, record: T::View<'_>, cx: &mut ProcessContext<'_, U, T>) {
        let mut out = None;
        self.memory.change(cx, record, |state, record| {
            let mut state = state.unwrap_or_else(|| self.initial.clone());
            out = Some((self.f)(&mut state, record));
            state
        });
        out.into_iter().flatten().for_each(|record| cx.emit(record));
    }

    on_any_timer!(at, _, cx => memory.expire(at, cx));
}

/// Passes on the records that are among the highest of their key when they come.
pub struct RunningTop<K, T, R, F> {
    most: usize,
    rank: F,
    /// The highest ranks, the lowest of them first.
    ranks: ScanState<Vec<R>>,
    types: PhantomData<fn() -> (K, T)>,
}

impl<K, T, R: Owned, F> RunningTop<K, T, R, F> {
    pub(crate) fn new(most: usize, rank: F) -> Self {
        Self { most, rank, ranks: ScanState::Lasting(ValueState::default()), types: PhantomData }
    }

    /// Forgets the ranks of a key when no record has come for a time.
    pub(crate) fn expiring(most: usize, rank: F, expiry: ValueExpiry) -> Self {
        Self { most, rank, ranks: ScanState::expiring(expiry), types: PhantomData }
    }
}

impl<K, T, R: Clone, F: Clone> Clone for RunningTop<K, T, R, F> {
    fn clone(&self) -> Self {
        let (rank, ranks) = (self.rank.clone(), self.ranks.clone());
        Self { most: self.most, rank, ranks, types: PhantomData }
    }
}

/// Adds a rank to the `most` highest ones; false if it is not one of them.
fn add<R: Ord>(ranks: &mut Vec<R>, rank: R, most: usize) -> bool {
    let index = ranks.partition_point(|other| *other < rank);
    if ranks.len() < most {
        ranks.insert(index, rank);
    } else if index > 0 {
        ranks[..index].rotate_left(1);
        ranks[index - 1] = rank;
    } else {
        return false;
    }
    true
}

impl<K, T, R, F> Process for RunningTop<K, T, R, F>
where
    K: Key,
    T: Record,
    R: Owned + Ord,
    F: Fn(&T::View<'_>) -> R + Clone + Send + Sync + 'static,
{
    type Key = K;
    type In = T;
    type Out = T;
    type Side = T;

    fn open(&mut self, states: &mut States) {
        self.ranks.open::<T>("ranks", states);
    }

    fn on_record(&mut self, record: T::View<'_>, cx: &mut ProcessContext<'_, T, T>) {
        let mut high = None;
        match &self.ranks {
            ScanState::Lasting(kept) => {
                let mut ranks = cx.get(*kept).unwrap_or_default();
                if add(&mut ranks, (self.rank)(&record), self.most) {
                    cx.set(*kept, &ranks);
                    high = Some(record);
                }
            }
            ScanState::Expiring(values) => values.record(cx, record, |ranks, record| {
                let mut ranks = ranks.unwrap_or_default();
                if add(&mut ranks, (self.rank)(&record), self.most) {
                    high = Some(record);
                }
                ranks
            }),
        }
        if let Some(record) = high {
            cx.emit(record);
        }
    }

    on_any_timer!(at, _, cx => ranks.expire(at, cx));
}
