//! Tails: the end of a chain, which puts each record into a lane of the outputs.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::marker::PhantomData;

use crate::api::either::Either;
use crate::api::key::{Key, key_group, task_of_group};
use crate::api::record::{Meta, Owned, Record, Ref};
use crate::clock::PartitionClocks;
use crate::dataplane::flow::chain::push::{
    Guard, Push, Quarantined, ReplayOutcome, enter_here, guarded,
};
use crate::dataplane::flow::outputs::Outputs;
use crate::protocol::batch::Batch;

/// The name of a tail in the quarantine. That of the operator in front of it follows.
pub(crate) const EXCHANGE: &str = "exchange after ";

/// Chooses the lane of a record.
pub trait Route<T: Record>: Send {
    /// True if all records go into the first lane.
    #[doc(hidden)]
    fn is_one_lane(&self) -> bool {
        false
    }

    /// The lane, below `lanes`.
    fn lane(&mut self, view: &T::View<'_>, lanes: usize) -> usize;

    /// Puts a record into its lane of the first port.
    #[inline(always)]
    fn send(&mut self, meta: Meta, view: T::View<'_>, outputs: &mut Outputs) {
        let lane = self.lane(&view, outputs.lanes(0));
        outputs.push::<T>(0, lane, meta, &view);
    }
}

/// All records into the one lane.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OneLane;

impl<T: Record> Route<T> for OneLane {
    fn is_one_lane(&self) -> bool {
        true
    }

    #[inline(always)]
    fn lane(&mut self, _: &T::View<'_>, _: usize) -> usize {
        0
    }
}

/// By the key group of a record's key.
pub(crate) struct ByKey<K, F> {
    pub(crate) key: F,
    pub(crate) groups: u32,
    pub(crate) types: PhantomData<fn() -> K>,
}

impl<T: Record, K: Key, F: KeyFn<T, K>> Route<T> for ByKey<K, F> {
    #[inline(always)]
    fn lane(&mut self, view: &T::View<'_>, lanes: usize) -> usize {
        if lanes == 1 {
            return 0;
        }
        lane_of(K::hash(&self.key.key(view), 0), self.groups, lanes)
    }
}

/// The lane of the task that owns a key with this hash, in an app with this number of key groups.
#[inline(always)]
pub(crate) const fn lane_of(hash: u64, groups: u32, lanes: usize) -> usize {
    task_of_group(key_group(hash, groups), lanes as u32, groups) as usize
}

/// The key of a record, which may borrow from it.
pub trait KeyFn<T: Record, K: Key>: Clone + Send + Sync + 'static {
    /// The key.
    fn key<'r>(&self, view: &'r T::View<'_>) -> K::View<'r>;
}

/// A function that makes an owned key.
#[derive(Clone, Copy, Debug)]
pub struct OwnedKey<F>(pub F);

impl<T, K, F> KeyFn<T, K> for OwnedKey<F>
where
    T: Record,
    K: Key + Owned,
    F: Fn(&T::View<'_>) -> K + Clone + Send + Sync + 'static,
{
    #[inline(always)]
    fn key<'r>(&self, view: &'r T::View<'_>) -> K::View<'r> {
        (self.0)(view)
    }
}

/// A function that gives a key borrowed from the record.
#[derive(Clone, Copy, Debug)]
pub struct BorrowedKey<F>(pub F);

impl<T, Q, F> KeyFn<T, Ref<Q>> for BorrowedKey<F>
where
    T: Record,
    Q: ?Sized + 'static,
    Ref<Q>: Key + for<'r> Record<View<'r> = &'r Q>,
    F: for<'r> Fn(&'r T::View<'_>) -> &'r Q + Clone + Send + Sync + 'static,
{
    #[inline(always)]
    fn key<'r>(&self, view: &'r T::View<'_>) -> &'r Q {
        (self.0)(view)
    }
}

/// The keys of two inputs.
#[derive(Clone, Copy, Debug)]
pub struct EitherKey<F, G>(pub F, pub G);

impl<T, U, K, F, G> KeyFn<Either<T, U>, K> for EitherKey<F, G>
where
    T: Record,
    U: Record,
    K: Key,
    F: KeyFn<T, K>,
    G: KeyFn<U, K>,
{
    #[inline(always)]
    fn key<'r>(&self, view: &'r <Either<T, U> as Record>::View<'_>) -> K::View<'r> {
        match view {
            Either::Left(left) => self.0.key(left),
            Either::Right(right) => self.1.key(right),
        }
    }
}

/// By a function of the job.
pub(crate) struct ByFunction<F> {
    pub(crate) f: F,
}

impl<T: Record, F: FnMut(&T::View<'_>, usize) -> usize + Send> Route<T> for ByFunction<F> {
    #[inline(always)]
    fn lane(&mut self, view: &T::View<'_>, lanes: usize) -> usize {
        let lane = (self.f)(view, lanes);
        assert!(lane < lanes, "a partitioner chose task {lane} of {lanes}");
        lane
    }
}

/// The end of a chain whose records go to one port.
pub(crate) struct PortTail<T, R> {
    pub(crate) name: Arc<str>,
    pub(crate) route: R,
    pub(crate) outputs: Outputs,
    pub(crate) types: PhantomData<fn(T)>,
}

impl<T: Record, R: Route<T>> Push<T> for PortTail<T, R> {
    #[inline(always)]
    fn push(&mut self, meta: Meta, view: T::View<'_>) {
        self.route.send(meta, view, &mut self.outputs);
    }

    fn push_batch(&mut self, batch: &mut Batch) -> bool {
        self.route.is_one_lane() && self.outputs.push_batch(batch)
    }

    fn push_guarded(&mut self, meta: Meta, view: T::View<'_>, guard: &mut dyn Guard) {
        if self.outputs.refuse_unencodable::<T>(&self.name, meta, &view, guard) {
            return;
        }
        let lanes = self.outputs.lanes(0);
        match guarded(guard, || self.route.lane(&view, lanes)) {
            Ok(lane) => self.outputs.push::<T>(0, lane, meta, &view),
            Err(panic) => self.outputs.quarantine::<T>(&self.name, meta, &view, panic),
        }
    }

    fn enter(&mut self, entry: &Quarantined, guard: &mut dyn Guard) -> ReplayOutcome {
        if *self.name == *entry.operator {
            return enter_here::<T>(self, entry, guard);
        }
        ReplayOutcome::Missing
    }

    #[inline(always)]
    fn outputs(&mut self) -> &mut Outputs {
        &mut self.outputs
    }

    #[inline(always)]
    fn clocks(&mut self) -> Option<&mut PartitionClocks> {
        None
    }
}

/// The end of a chain whose records go to the port that a function chooses.
pub(crate) struct SplitTail<T, F> {
    pub(crate) name: Arc<str>,
    pub(crate) f: F,
    pub(crate) ports: usize,
    pub(crate) outputs: Outputs,
    pub(crate) types: PhantomData<fn(T)>,
}

impl<T: Record, F: FnMut(&T::View<'_>) -> usize + Send> Push<T> for SplitTail<T, F> {
    #[inline(always)]
    fn push(&mut self, meta: Meta, view: T::View<'_>) {
        let port = (self.f)(&view);
        if port < self.ports {
            self.outputs.push::<T>(port, 0, meta, &view);
        } else {
            let error = no_branch(port, self.ports);
            self.outputs.quarantine::<T>(&self.name, meta, &view, error);
        }
    }

    fn push_guarded(&mut self, meta: Meta, view: T::View<'_>, guard: &mut dyn Guard) {
        if self.outputs.refuse_unencodable::<T>(&self.name, meta, &view, guard) {
            return;
        }
        let error = match guarded(guard, || (self.f)(&view)) {
            Ok(port) if port < self.ports => {
                return self.outputs.push::<T>(port, 0, meta, &view);
            }
            Ok(port) => no_branch(port, self.ports),
            Err(panic) => panic,
        };
        self.outputs.quarantine::<T>(&self.name, meta, &view, error);
    }

    fn enter(&mut self, entry: &Quarantined, guard: &mut dyn Guard) -> ReplayOutcome {
        if *self.name == *entry.operator {
            return enter_here::<T>(self, entry, guard);
        }
        ReplayOutcome::Missing
    }

    #[inline(always)]
    fn outputs(&mut self) -> &mut Outputs {
        &mut self.outputs
    }

    #[inline(always)]
    fn clocks(&mut self) -> Option<&mut PartitionClocks> {
        None
    }
}

pub(crate) fn no_branch(port: usize, ports: usize) -> String {
    format!("chose branch {port} of {ports}")
}
