//! The first stage of a chain whose function reads a table.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;

use crate::api::record::{Meta, Owned, Record};
use crate::api::table::{TableCopy, TableRows};
use crate::clock::PartitionClocks;
use crate::dataplane::flow::chain::push::{
    Guard, Push, Quarantined, ReplayOutcome, enter_here, guarded,
};
use crate::dataplane::flow::outputs::Outputs;

/// A function of a record and a table, which emits any number of records.
pub(crate) trait LookupFn<T: Record, K, V>: Clone + Send + Sync + 'static {
    /// What it emits.
    type Out: Record;

    /// Calls the function.
    fn call<'a>(
        &self,
        view: T::View<'a>,
        table: &BTreeMap<K, V>,
        emit: impl FnMut(<Self::Out as Record>::View<'a>),
    );
}

/// A function that says whether a record continues.
#[derive(Clone)]
pub(crate) struct LookupFilter<F>(pub(crate) F);

impl<T: Record, K, V, F> LookupFn<T, K, V> for LookupFilter<F>
where
    F: Fn(&T::View<'_>, &BTreeMap<K, V>) -> bool + Clone + Send + Sync + 'static,
{
    type Out = T;

    #[inline(always)]
    fn call<'a>(
        &self,
        view: T::View<'a>,
        table: &BTreeMap<K, V>,
        mut emit: impl FnMut(T::View<'a>),
    ) {
        if (self.0)(&view, table) {
            emit(view);
        }
    }
}

/// A function that returns the records to emit.
pub(crate) struct LookupFlatMap<F, I>(pub(crate) F, pub(crate) PhantomData<fn() -> I>);

impl<F: Clone, I> Clone for LookupFlatMap<F, I> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

impl<T: Record, K, V, F, I> LookupFn<T, K, V> for LookupFlatMap<F, I>
where
    I: IntoIterator<Item: Owned> + 'static,
    F: Fn(T::View<'_>, &BTreeMap<K, V>) -> I + Clone + Send + Sync + 'static,
{
    type Out = I::Item;

    #[inline(always)]
    fn call<'a>(
        &self,
        view: T::View<'a>,
        table: &BTreeMap<K, V>,
        emit: impl FnMut(<I::Item as Record>::View<'a>),
    ) {
        (self.0)(view, table).into_iter().for_each(emit);
    }
}

/// A function with its task's copy of the table.
pub(crate) struct TableFunction<T, K, V, F, P> {
    pub(crate) name: Arc<str>,
    pub(crate) table: TableRows<K, V>,
    pub(crate) f: F,
    pub(crate) next: P,
    pub(crate) types: PhantomData<fn(T)>,
}

impl<T, K, V, F, P> Push<T> for TableFunction<T, K, V, F, P>
where
    T: Record,
    K: Owned + Ord,
    V: Owned,
    F: LookupFn<T, K, V>,
    P: Push<F::Out>,
{
    #[inline(always)]
    fn push(&mut self, meta: Meta, view: T::View<'_>) {
        self.f.call(view, &self.table.rows, |out| self.next.push(meta, out));
    }

    fn push_guarded(&mut self, meta: Meta, view: T::View<'_>, guard: &mut dyn Guard) {
        let mut all = Vec::new();
        match guarded(guard, || self.f.call(view.clone(), &self.table.rows, |out| all.push(out))) {
            Ok(()) => all.into_iter().for_each(|out| self.next.push_guarded(meta, out, guard)),
            Err(panic) => {
                self.next.outputs().quarantine_guarded::<T>(&self.name, meta, &view, panic, guard)
            }
        }
    }

    fn enter(&mut self, entry: &Quarantined, guard: &mut dyn Guard) -> ReplayOutcome {
        if *self.name == *entry.operator {
            return enter_here::<T>(self, entry, guard);
        }
        self.next.enter(entry, guard)
    }

    #[inline(always)]
    fn outputs(&mut self) -> &mut Outputs {
        self.next.outputs()
    }

    #[inline(always)]
    fn clocks(&mut self) -> Option<&mut PartitionClocks> {
        self.next.clocks()
    }

    fn table(&mut self) -> Option<&mut dyn TableCopy> {
        Some(&mut self.table)
    }
}
