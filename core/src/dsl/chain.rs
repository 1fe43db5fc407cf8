//! Chains of operators as types: a stream extends them, and they create the logic of a task.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use core::fmt::Display;
use core::marker::PhantomData;
use core::ops::Range;

use crate::api::either::Either;
use crate::api::key::{Key, groups_of_task};
use crate::api::operator::Operator;
use crate::api::process::Process;
use crate::api::record::{Owned, Record};
use crate::api::source::{Source, SourceConnector};
use crate::clock::{PartitionClocks, Watermarks};
use crate::dataplane::flow::chain::push::Push;
use crate::dataplane::flow::chain::segment::{ChainSegment, StatelessLogic};
use crate::dataplane::flow::chain::stages::{
    Emitter, FilterMap, FilterStage, FlatMap, MapStage, Tag, TagStage, TimestampStage, TryMap,
    WatermarkStage,
};
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::logic::source::SourceLogic;
use crate::dataplane::flow::logic::stateful::StatefulLogic;
use crate::dataplane::flow::logic::{Logic, TaskInfo};
use crate::dataplane::flow::operators::aggregate::mergeable::{
    MergingAggregator, WindowAggregator,
};
use crate::dataplane::flow::operators::aggregate::{
    Aggregator, EmitWhen, FirstOfKey, KeyedAggregate,
};
use crate::dataplane::flow::operators::join::as_of::{AsOfStep, DeletesEncoded};
use crate::dataplane::flow::operators::join::interval::{JoinResults, JoinStep, Partners};
use crate::dataplane::flow::operators::low_level::OperatorStep;
use crate::dataplane::flow::operators::process::ProcessStep;
use crate::dataplane::flow::operators::sorted::OrderStep;
use crate::dataplane::flow::operators::window::gaps::{Bounds, SessionStep};
use crate::dataplane::flow::operators::window::triggers::{Plain, Results};
use crate::dataplane::flow::operators::window::{Spans, WindowStep};
use crate::dataplane::stand_in::NewReader;
use crate::time::{EventTime, Time};

/// A chain of operators that ends in records of one type.
pub trait Flow: Clone + Send + Sync + 'static {
    /// The records at the end of the chain.
    type Out: Record;

    /// Creates the logic of a task, with `next` after the chain.
    fn build<P: Push<Self::Out> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic>;

    /// True if the chain is only an input. A reader then does not need it.
    fn is_only_input(&self) -> bool {
        false
    }
}

/// The key groups of a task, and the number of those of the app.
pub(crate) fn groups(task: &TaskInfo) -> (Range<u32>, u32) {
    let own = groups_of_task(task.task.index, task.parallelism, task.key_groups);
    (own, task.key_groups)
}

/// Declares a chain: its fields, and how it is connected to what follows.
macro_rules! chain {
    (
        $(#[$doc:meta])*
        $name:ident<$($param:ident $(= $default:ty)?),* $(,)?> {
            $($field:ident: $type:ty),* $(,)?
        }
        types $types:ty
    ) => {
        $(#[$doc])*
        pub struct $name<$($param $(= $default)?),*> {
            $(pub(crate) $field: $type,)*
            pub(crate) types: PhantomData<fn() -> $types>,
        }

        impl<$($param),*> Clone for $name<$($param),*>
        where
            $($type: Clone,)*
        {
            fn clone(&self) -> Self {
                Self { $($field: self.$field.clone(),)* types: PhantomData }
            }
        }
    };
}

/// The input of a task, without an operator.
pub struct FromInput<T>(pub(crate) PhantomData<fn() -> T>);

impl<T> Clone for FromInput<T> {
    fn clone(&self) -> Self {
        Self(PhantomData)
    }
}

impl<T: Record> Flow for FromInput<T> {
    type Out = T;

    fn build<P: Push<T> + 'static>(&self, _: &TaskInfo, next: P) -> Box<dyn Logic> {
        Box::new(StatelessLogic { segment: ChainSegment::new(next) })
    }

    fn is_only_input(&self) -> bool {
        true
    }
}

chain! {
    /// A source.
    FromSource<S> { name: Arc<str>, connector: Arc<S>, stand_in: Option<NewReader> }
    types S
}

impl<S: SourceConnector> Flow for FromSource<S> {
    type Out = <S::Source as Source>::Out;

    fn build<P: Push<Self::Out> + 'static>(&self, _: &TaskInfo, next: P) -> Box<dyn Logic> {
        let stand_in = self.stand_in.as_ref().map(|new| new());
        Box::new(SourceLogic::new(Arc::clone(&self.name), &*self.connector, stand_in, next))
    }
}

chain! {
    /// A chain, then a map.
    Mapped<C, F, U> { before: C, name: Arc<str>, f: F }
    types (C, F, U)
}

impl<C, F, U> Flow for Mapped<C, F, U>
where
    C: Flow,
    U: Owned,
    F: FnMut(<C::Out as Record>::View<'_>) -> U + Clone + Send + Sync + 'static,
{
    type Out = U;

    fn build<P: Push<U> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let (name, f) = (Arc::clone(&self.name), self.f.clone());
        self.before.build(task, MapStage { name, f, next, types: PhantomData })
    }
}

chain! {
    /// A chain whose records are those of one of two inputs.
    Tagged<C, S> { before: C }
    types S
}

impl<C: Flow, S: Tag<C::Out>> Flow for Tagged<C, S> {
    type Out = S::Out;

    fn build<P: Push<S::Out> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        self.before.build(task, TagStage::<C::Out, S, P> { next, types: PhantomData })
    }
}

chain! {
    /// A chain, then a map that can fail.
    TryMapped<C, F, U, E> { before: C, name: Arc<str>, f: F }
    types (C, F, U, E)
}

impl<C, F, U, E> Flow for TryMapped<C, F, U, E>
where
    C: Flow,
    U: Record,
    E: Display + 'static,
    F: for<'r> FnMut(&'r <C::Out as Record>::View<'_>) -> Result<U::View<'r>, E>
        + Clone
        + Send
        + Sync
        + 'static,
{
    type Out = U;

    fn build<P: Push<U> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let (name, f) = (Arc::clone(&self.name), self.f.clone());
        self.before.build(task, TryMap::<_, U, E, _, _> { name, f, next, types: PhantomData })
    }
}

chain! {
    /// A chain, then a filter.
    Filtered<C, F> { before: C, name: Arc<str>, f: F, only_inspects: bool }
    types (C, F)
}

impl<C, F> Flow for Filtered<C, F>
where
    C: Flow,
    F: FnMut(&<C::Out as Record>::View<'_>) -> bool + Clone + Send + Sync + 'static,
{
    type Out = C::Out;

    fn build<P: Push<C::Out> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let (name, f) = (Arc::clone(&self.name), self.f.clone());
        let only_inspects = self.only_inspects;
        self.before.build(task, FilterStage { only_inspects, name, f, next, types: PhantomData })
    }
}

chain! {
    /// A chain, then a map that can drop records.
    FilterMapped<C, F, U> { before: C, name: Arc<str>, f: F }
    types (C, F, U)
}

impl<C, F, U> Flow for FilterMapped<C, F, U>
where
    C: Flow,
    U: Owned,
    F: FnMut(<C::Out as Record>::View<'_>) -> Option<U> + Clone + Send + Sync + 'static,
{
    type Out = U;

    fn build<P: Push<U> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let (name, f) = (Arc::clone(&self.name), self.f.clone());
        self.before.build(task, FilterMap { name, f, next, types: PhantomData })
    }
}

chain! {
    /// A chain, then an operator that emits any number of records for each.
    FlatMapped<C, F, U> { before: C, name: Arc<str>, f: F }
    types (C, F, U)
}

impl<C, F, U> Flow for FlatMapped<C, F, U>
where
    C: Flow,
    U: Record,
    F: for<'e, 'a> FnMut(<C::Out as Record>::View<'a>, &mut Emitter<'e, 'a, U>)
        + Clone
        + Send
        + Sync
        + 'static,
{
    type Out = U;

    fn build<P: Push<U> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let (name, f) = (Arc::clone(&self.name), self.f.clone());
        self.before.build(task, FlatMap { name, f, next, types: PhantomData })
    }
}

chain! {
    /// A chain that sets the event times of its records.
    Timed<C, F> { before: C, name: Arc<str>, f: F }
    types (C, F)
}

impl<C, F> Flow for Timed<C, F>
where
    C: Flow,
    F: FnMut(&<C::Out as Record>::View<'_>) -> EventTime + Clone + Send + Sync + 'static,
{
    type Out = C::Out;

    fn build<P: Push<C::Out> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let (name, f) = (Arc::clone(&self.name), self.f.clone());
        self.before.build(task, TimestampStage { name, f, next, types: PhantomData })
    }
}

chain! {
    /// A chain that derives watermarks from its partitions.
    Watched<C> { before: C, name: Arc<str>, watermarks: Watermarks }
    types C
}

impl<C: Flow> Flow for Watched<C> {
    type Out = C::Out;

    fn build<P: Push<C::Out> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let clocks = PartitionClocks::new(self.watermarks.clone(), 0, Time::ZERO);
        let name = Arc::clone(&self.name);
        self.before.build(task, WatermarkStage { name, clocks, next, types: PhantomData })
    }
}

chain! {
    /// An aggregate at the head of a task.
    Aggregated<T, K, KF, A> { name: Arc<str>, key: KF, aggregator: A, when: EmitWhen }
    types (T, K)
}

impl<T, K, KF, A> Flow for Aggregated<T, K, KF, A>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: Aggregator<T>,
    A::Value: Owned,
{
    type Out = (K, A::Value);

    fn build<P: Push<Self::Out> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let (key, aggregator) = (self.key.clone(), self.aggregator.clone());
        let step = KeyedAggregate::<T, K, KF, A>::new(key, aggregator, self.when, groups(task));
        StatefulLogic::boxed(&self.name, step, next)
    }
}

chain! {
    /// The first record of each key, at the head of a task.
    Distinct<T, K, KF> { name: Arc<str>, key: KF }
    types (T, K)
}

impl<T: Record, K: Key, KF: KeyFn<T, K>> Flow for Distinct<T, K, KF> {
    type Out = T;

    fn build<P: Push<T> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        StatefulLogic::boxed(
            &self.name,
            FirstOfKey::<T, K, KF>::new(self.key.clone(), groups(task)),
            next,
        )
    }
}

chain! {
    /// The records of each key in the order of event time, at the head of a task.
    Ordered<T, K, KF> { name: Arc<str>, key: KF }
    types (T, K)
}

impl<T: Record, K: Key, KF: KeyFn<T, K>> Flow for Ordered<T, K, KF> {
    type Out = T;

    fn build<P: Push<T> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let step = OrderStep::<T, K, KF>::new(self.key.clone(), groups(task));
        StatefulLogic::boxed(&self.name, step, next)
    }
}

chain! {
    /// Windows at the head of a task.
    Windowed<T, K, KF, A, R = Plain> {
        name: Arc<str>, key: KF, aggregator: A, spans: Spans, results: R
    }
    types (T, K)
}

impl<T, K, KF, A, R> Flow for Windowed<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: WindowAggregator<T>,
    R: Results<K, A::Out>,
{
    type Out = R::Out;

    fn build<P: Push<Self::Out> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let (key, aggregator) = (self.key.clone(), self.aggregator.clone());
        let (results, spans) = (self.results.clone(), self.spans.clone());
        let step = WindowStep::<T, K, KF, A, R>::new(key, aggregator, results, spans, groups(task));
        StatefulLogic::boxed(&self.name, step, next)
    }
}

chain! {
    /// Windows whose bounds follow from the records, at the head of a task.
    Sessions<T, K, KF, A, R = Plain> {
        name: Arc<str>, key: KF, aggregator: A, bounds: Bounds, results: R
    }
    types (T, K)
}

impl<T, K, KF, A, R> Flow for Sessions<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: MergingAggregator<T>,
    R: Results<K, A::Out>,
{
    type Out = R::Out;

    fn build<P: Push<Self::Out> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let (key, aggregator) = (self.key.clone(), self.aggregator.clone());
        let (results, groups) = (self.results.clone(), groups(task));
        let step =
            SessionStep::<T, K, KF, A, R>::new(key, aggregator, results, self.bounds, groups);
        StatefulLogic::boxed(&self.name, step, next)
    }
}

chain! {
    /// A join of two inputs, at the head of a task.
    Joined<T, U, K, KF, M> {
        name: Arc<str>, key: KF, partners: Partners, deletes: Option<DeletesEncoded>,
        is_in_order: bool
    }
    types (T, U, K, M)
}

impl<T, U, K, KF, M> Flow for Joined<T, U, K, KF, M>
where
    T: Record,
    U: Record,
    K: Key,
    KF: KeyFn<Either<T, U>, K>,
    M: JoinResults<T, U>,
{
    type Out = M::Out;

    fn build<P: Push<M::Out> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let (key, groups) = (self.key.clone(), groups(task));
        if let Partners::AsOf { within } = self.partners {
            let (deletes, is_in_order) = (self.deletes.clone(), self.is_in_order);
            let step = AsOfStep::<T, U, K, KF, M>::new(key, within, deletes, is_in_order, groups);
            return StatefulLogic::boxed(&self.name, step, next);
        }
        let step = JoinStep::<T, U, K, KF, M>::new(key, self.partners.clone(), groups);
        StatefulLogic::boxed(&self.name, step, next)
    }
}

chain! {
    /// A keyed operator written by hand, at the head of a task.
    Processed<R, KF> {
        name: Arc<str>, process: R, key: KF, timers_wait: Option<String>, is_of_job: bool
    }
    types R
}

impl<R: Process, KF: KeyFn<R::In, R::Key>> Flow for Processed<R, KF> {
    type Out = R::Out;

    fn build<P: Push<R::Out> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let (name, process) = (Arc::clone(&self.name), self.process.clone());
        let (key, timers_wait) = (self.key.clone(), self.timers_wait.clone());
        let mut step = ProcessStep::new(name, process, key, timers_wait, groups(task));
        step.looks_for_straggler = self.is_of_job;
        StatefulLogic::boxed(&self.name, step, next)
    }
}

chain! {
    /// A process of Gear at the head of a task. Its second output has its late records.
    WithLate<R, KF> { processed: Processed<R, KF> }
    types R
}

impl<R: Process, KF: KeyFn<R::In, R::Key>> Flow for WithLate<R, KF> {
    type Out = R::Out;

    fn build<P: Push<R::Out> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        self.processed.build(task, next)
    }
}

chain! {
    /// A low-level operator at the head of a task.
    Operated<R> { name: Arc<str>, operator: R }
    types R
}

impl<R: Operator> Flow for Operated<R> {
    type Out = R::Out;

    fn build<P: Push<R::Out> + 'static>(&self, _: &TaskInfo, next: P) -> Box<dyn Logic> {
        StatefulLogic::boxed(&self.name, OperatorStep::new(self.operator.clone()), next)
    }
}
