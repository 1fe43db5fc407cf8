//! Operators without state, fused by generics: the `push` of each one inlines that of the next.

use alloc::string::ToString;
use alloc::sync::Arc;
use core::fmt::Display;
use core::marker::PhantomData;

use arrayvec::ArrayVec;

use crate::api::either::Either;
use crate::api::record::{Meta, Owned, Record, encoded};
use crate::clock::PartitionClocks;
use crate::dataplane::flow::chain::push::{
    Guard, Push, Quarantined, REPLAYED, ReplayOutcome, enter_here, guarded,
};
use crate::dataplane::flow::outputs::Outputs;
use crate::protocol::batch::{Batch, inlined};
use crate::time::EventTime;

/// The methods that every stage passes on unchanged.
macro_rules! pass {
    () => {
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
    };
}

/// One record in, one out.
pub(crate) struct MapStage<T, U, F, P> {
    pub(crate) name: Arc<str>,
    pub(crate) f: F,
    pub(crate) next: P,
    pub(crate) types: PhantomData<fn(T) -> U>,
}

impl<T: Record, U: Owned, F: FnMut(T::View<'_>) -> U + Send, P: Push<U>> Push<T>
    for MapStage<T, U, F, P>
{
    #[inline(always)]
    fn push(&mut self, meta: Meta, view: T::View<'_>) {
        self.next.push(meta, (self.f)(view));
    }

    fn push_guarded(&mut self, meta: Meta, view: T::View<'_>, guard: &mut dyn Guard) {
        match guarded(guard, || (self.f)(view.clone())) {
            Ok(out) => self.next.push_guarded(meta, out, guard),
            Err(panic) => {
                self.next.outputs().quarantine_guarded::<T>(&self.name, meta, &view, panic, guard)
            }
        }
    }

    fn probe(&mut self, meta: Meta, view: T::View<'_>, times: &mut dyn FnMut(EventTime)) {
        self.next.probe(meta, (self.f)(view), times);
    }

    pass!();
}

/// Makes the records of one of two inputs those of both.
pub trait Tag<T: Record>: Send + Sync + 'static {
    /// The records of both inputs.
    type Out: Record;

    /// Says from which input a record comes.
    fn tag(view: T::View<'_>) -> <Self::Out as Record>::View<'_>;
}

/// The records are those of the left input; the right one has records of type `U`.
pub struct ToLeft<U>(PhantomData<fn() -> U>);

/// The records are those of the right input; the left one has records of type `T`.
pub(crate) struct ToRight<T>(PhantomData<fn() -> T>);

impl<T: Record, U: Record> Tag<T> for ToLeft<U> {
    type Out = Either<T, U>;

    #[inline(always)]
    fn tag(view: T::View<'_>) -> <Self::Out as Record>::View<'_> {
        Either::Left(view)
    }
}

impl<T: Record, U: Record> Tag<U> for ToRight<T> {
    type Out = Either<T, U>;

    #[inline(always)]
    fn tag(view: U::View<'_>) -> <Self::Out as Record>::View<'_> {
        Either::Right(view)
    }
}

/// One record in, the same out with its input.
pub(crate) struct TagStage<T, S, P> {
    pub(crate) next: P,
    pub(crate) types: PhantomData<fn(T) -> S>,
}

impl<T: Record, S: Tag<T>, P: Push<S::Out>> Push<T> for TagStage<T, S, P> {
    #[inline(always)]
    fn push(&mut self, meta: Meta, view: T::View<'_>) {
        self.next.push(meta, S::tag(view));
    }

    fn push_guarded(&mut self, meta: Meta, view: T::View<'_>, guard: &mut dyn Guard) {
        self.next.push_guarded(meta, S::tag(view), guard);
    }

    fn probe(&mut self, meta: Meta, view: T::View<'_>, times: &mut dyn FnMut(EventTime)) {
        self.next.probe(meta, S::tag(view), times);
    }

    fn enter(&mut self, entry: &Quarantined, guard: &mut dyn Guard) -> ReplayOutcome {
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
}

/// One record in, one out or quarantined.
pub(crate) struct TryMap<T, U, E, F, P> {
    pub(crate) name: Arc<str>,
    pub(crate) f: F,
    pub(crate) next: P,
    pub(crate) types: PhantomData<fn(T) -> (U, E)>,
}

impl<T, U, E, F, P> Push<T> for TryMap<T, U, E, F, P>
where
    T: Record,
    U: Record,
    E: Display,
    F: for<'r> FnMut(&'r T::View<'_>) -> Result<U::View<'r>, E> + Send,
    P: Push<U>,
{
    #[inline(always)]
    fn push(&mut self, meta: Meta, view: T::View<'_>) {
        match (self.f)(&view) {
            Ok(out) => self.next.push(meta, out),
            Err(error) => {
                self.next.outputs().quarantine::<T>(&self.name, meta, &view, error.to_string());
            }
        }
    }

    fn push_guarded(&mut self, meta: Meta, view: T::View<'_>, guard: &mut dyn Guard) {
        let error = match guarded(guard, || (self.f)(&view)) {
            Ok(Ok(out)) => return self.next.push_guarded(meta, out, guard),
            Ok(Err(error)) => error.to_string(),
            Err(panic) => panic,
        };
        self.next.outputs().quarantine_guarded::<T>(&self.name, meta, &view, error, guard);
    }

    fn probe(&mut self, meta: Meta, view: T::View<'_>, times: &mut dyn FnMut(EventTime)) {
        if let Ok(out) = (self.f)(&view) {
            self.next.probe(meta, out, times);
        }
    }

    pass!();
}

/// One record in, the same out or nothing.
pub(crate) struct FilterStage<T, F, P> {
    /// The function keeps each record, and is called for its side effect. Samples do not get to it.
    pub(crate) only_inspects: bool,
    pub(crate) name: Arc<str>,
    pub(crate) f: F,
    pub(crate) next: P,
    pub(crate) types: PhantomData<fn(T)>,
}

impl<T: Record, F: FnMut(&T::View<'_>) -> bool + Send, P: Push<T>> Push<T>
    for FilterStage<T, F, P>
{
    #[inline(always)]
    fn push(&mut self, meta: Meta, view: T::View<'_>) {
        if (self.f)(&view) {
            self.next.push(meta, view);
        }
    }

    fn push_guarded(&mut self, meta: Meta, view: T::View<'_>, guard: &mut dyn Guard) {
        match guarded(guard, || (self.f)(&view)) {
            Ok(true) => self.next.push_guarded(meta, view, guard),
            Ok(false) => {}
            Err(panic) => {
                self.next.outputs().quarantine_guarded::<T>(&self.name, meta, &view, panic, guard)
            }
        }
    }

    fn probe(&mut self, meta: Meta, view: T::View<'_>, times: &mut dyn FnMut(EventTime)) {
        if self.only_inspects || (self.f)(&view) {
            self.next.probe(meta, view, times);
        }
    }

    pass!();
}

/// One record in, one out or nothing.
pub(crate) struct FilterMap<T, U, F, P> {
    pub(crate) name: Arc<str>,
    pub(crate) f: F,
    pub(crate) next: P,
    pub(crate) types: PhantomData<fn(T) -> U>,
}

impl<T: Record, U: Owned, F: FnMut(T::View<'_>) -> Option<U> + Send, P: Push<U>> Push<T>
    for FilterMap<T, U, F, P>
{
    #[inline(always)]
    fn push(&mut self, meta: Meta, view: T::View<'_>) {
        if let Some(out) = (self.f)(view) {
            self.next.push(meta, out);
        }
    }

    fn push_guarded(&mut self, meta: Meta, view: T::View<'_>, guard: &mut dyn Guard) {
        match guarded(guard, || (self.f)(view.clone())) {
            Ok(Some(out)) => self.next.push_guarded(meta, out, guard),
            Ok(None) => {}
            Err(panic) => {
                self.next.outputs().quarantine_guarded::<T>(&self.name, meta, &view, panic, guard)
            }
        }
    }

    fn probe(&mut self, meta: Meta, view: T::View<'_>, times: &mut dyn FnMut(EventTime)) {
        if let Some(out) = (self.f)(view) {
            self.next.probe(meta, out, times);
        }
    }

    pass!();
}

/// Views that an [`Emitter`] gathers before it passes them on together.
const EMITTER_VIEWS: usize = 32;

/// Where an operator puts any number of output records for one input record.
///
/// A pushed view lives as long as the input record. It is passed on with up to 31 others, so that
/// the next operator is one loop. A view of something that lives for a shorter time needs
/// [`Emitter::push_now`].
pub struct Emitter<'e, 'a, U: Record> {
    waiting: ArrayVec<U::View<'a>, EMITTER_VIEWS>,
    sink: &'e mut dyn EmitTarget<U>,
}

/// Takes the records of an emitter.
trait EmitTarget<U: Record> {
    fn take(&mut self, view: U::View<'_>);

    fn take_all(&mut self, views: &mut ArrayVec<U::View<'_>, EMITTER_VIEWS>) {
        for view in views.drain(..) {
            self.take(view);
        }
    }
}

impl<'e, 'a, U: Record> Emitter<'e, 'a, U> {
    fn new(sink: &'e mut dyn EmitTarget<U>) -> Self {
        Self { waiting: ArrayVec::new(), sink }
    }

    /// Emits a record that borrows from the input record, or from nothing.
    #[inline(always)]
    pub fn push(&mut self, view: U::View<'a>) {
        if self.waiting.is_full() {
            self.sink.take_all(&mut self.waiting);
        }
        inlined::push(&mut self.waiting, view);
    }

    /// Emits a record that borrows from something that does not live as long as the input record.
    pub fn push_now(&mut self, view: U::View<'_>) {
        self.finish();
        self.sink.take(view);
    }

    /// Runs `emit` with an emitter, and gives each record that it emits to `out`, encoded.
    pub(crate) fn collect(
        out: &mut dyn FnMut(alloc::vec::Vec<u8>),
        emit: impl FnOnce(&mut Emitter<'_, 'a, U>),
    ) {
        let mut kept = HeldOutput { at: EventTime::MIN, batch: Batch::default() };
        let mut emitter = Emitter::<U>::new(&mut kept);
        emit(&mut emitter);
        emitter.finish();
        let mut reader = kept.batch.reader(0);
        while let Some((_, view)) = reader.next::<U>().expect("was encoded just now") {
            out(encoded::<U>(&view));
        }
    }

    #[inline(always)]
    fn finish(&mut self) {
        if !self.waiting.is_empty() {
            self.sink.take_all(&mut self.waiting);
        }
    }
}

/// The next operator, for the records of one input record.
struct ForwardTarget<'p, P> {
    meta: Meta,
    next: &'p mut P,
}

impl<U: Record, P: Push<U>> EmitTarget<U> for ForwardTarget<'_, P> {
    // Inlined, so that the next operator is one loop in `take_all`.
    #[inline(always)]
    fn take(&mut self, view: U::View<'_>) {
        self.next.push(self.meta, view);
    }
}

/// The next operator, for what a sample record turns into.
struct ProbeTarget<'p, P> {
    meta: Meta,
    next: &'p mut P,
    times: &'p mut dyn FnMut(EventTime),
}

impl<U: Record, P: Push<U>> EmitTarget<U> for ProbeTarget<'_, P> {
    fn take(&mut self, view: U::View<'_>) {
        self.next.probe(self.meta, view, self.times);
    }
}

/// Keeps what an operator emits until its call has returned without a panic.
struct HeldOutput {
    at: EventTime,
    batch: Batch,
}

impl<U: Record> EmitTarget<U> for HeldOutput {
    fn take(&mut self, view: U::View<'_>) {
        self.batch.push::<U>(self.at, &view);
    }
}

/// One record in, any number out.
pub(crate) struct FlatMap<T, U, F, P> {
    pub(crate) name: Arc<str>,
    pub(crate) f: F,
    pub(crate) next: P,
    pub(crate) types: PhantomData<fn(T) -> U>,
}

impl<T, U, F, P> Push<T> for FlatMap<T, U, F, P>
where
    T: Record,
    U: Record,
    F: for<'e, 'a> FnMut(T::View<'a>, &mut Emitter<'e, 'a, U>) + Send,
    P: Push<U>,
{
    #[inline(always)]
    fn push(&mut self, meta: Meta, view: T::View<'_>) {
        let mut onward = ForwardTarget { meta, next: &mut self.next };
        let mut emitter = Emitter::new(&mut onward);
        (self.f)(view, &mut emitter);
        emitter.finish();
    }

    fn push_guarded(&mut self, meta: Meta, view: T::View<'_>, guard: &mut dyn Guard) {
        let mut kept = HeldOutput { at: meta.at, batch: Batch::new(alloc::vec::Vec::new(), false) };
        let emitted = guarded(guard, || {
            let mut emitter = Emitter::<U>::new(&mut kept);
            (self.f)(view.clone(), &mut emitter);
            emitter.finish();
        });
        if let Err(panic) = emitted {
            self.next.outputs().quarantine_guarded::<T>(&self.name, meta, &view, panic, guard);
            return;
        }
        let mut reader = kept.batch.reader(0);
        while let Some((_, out)) = reader.next::<U>().expect("was encoded just now") {
            self.next.push_guarded(meta, out, guard);
        }
    }

    fn probe(&mut self, meta: Meta, view: T::View<'_>, times: &mut dyn FnMut(EventTime)) {
        let mut onward = ProbeTarget { meta, next: &mut self.next, times };
        let mut emitter = Emitter::new(&mut onward);
        (self.f)(view, &mut emitter);
        emitter.finish();
    }

    pass!();
}

/// Gives each record its event time.
pub(crate) struct TimestampStage<T, F, P> {
    pub(crate) name: Arc<str>,
    pub(crate) f: F,
    pub(crate) next: P,
    pub(crate) types: PhantomData<fn(T)>,
}

impl<T: Record, F: FnMut(&T::View<'_>) -> EventTime + Send, P: Push<T>> Push<T>
    for TimestampStage<T, F, P>
{
    #[inline(always)]
    fn push(&mut self, meta: Meta, view: T::View<'_>) {
        let at = (self.f)(&view);
        self.next.push(Meta { at, ..meta }, view);
    }

    fn push_guarded(&mut self, meta: Meta, view: T::View<'_>, guard: &mut dyn Guard) {
        match guarded(guard, || (self.f)(&view)) {
            Ok(at) => self.next.push_guarded(Meta { at, ..meta }, view, guard),
            Err(panic) => {
                self.next.outputs().quarantine_guarded::<T>(&self.name, meta, &view, panic, guard)
            }
        }
    }

    fn probe(&mut self, meta: Meta, view: T::View<'_>, times: &mut dyn FnMut(EventTime)) {
        let at = (self.f)(&view);
        self.next.probe(Meta { at, ..meta }, view, times);
    }

    pass!();
}

/// Notes the event times of each partition, from which the stream's watermark follows.
pub(crate) struct WatermarkStage<T, P> {
    /// Names what it quarantines: a replay gives it back to this stage.
    pub(crate) name: Arc<str>,
    pub(crate) clocks: PartitionClocks,
    pub(crate) next: P,
    pub(crate) types: PhantomData<fn(T)>,
}

impl<T: Record, P: Push<T>> Push<T> for WatermarkStage<T, P> {
    #[inline(always)]
    fn push(&mut self, meta: Meta, view: T::View<'_>) {
        let meta = Meta { at: self.clocks.time_of(meta.at), ..meta };
        let (view, refusal) = inlined::holding(
            view,
            #[inline(always)]
            || self.clocks.refusal(meta.partition, meta.at),
        );
        if let Some(reason) = refusal {
            // The braces move the record, so only a refused one needs an address.
            return self.next.outputs().quarantine::<T>(&self.name, meta, &{ view }, reason);
        }
        self.next.push(Meta { at: self.clocks.time_passed_on(meta.at), ..meta }, view);
        // The record may have panicked further on. Then it runs again, and must not count twice.
        self.clocks.on_record(meta.partition, meta.at);
    }

    fn push_guarded(&mut self, meta: Meta, view: T::View<'_>, guard: &mut dyn Guard) {
        // A replay begins at the operator that refused the record. So a record that has got its
        // time here does not pass here again.
        let meta = Meta { at: self.clocks.time_of(meta.at), ..meta };
        if meta.partition == REPLAYED {
            return self.next.push_guarded(meta, view, guard);
        }
        if let Some(reason) = self.clocks.refusal(meta.partition, meta.at) {
            return self
                .next
                .outputs()
                .quarantine_guarded::<T>(&self.name, meta, &view, reason, guard);
        }
        let at = self.clocks.time_passed_on(meta.at);
        self.next.push_guarded(Meta { at, ..meta }, view, guard);
        self.clocks.on_record(meta.partition, meta.at);
    }

    fn probe(&mut self, meta: Meta, _: T::View<'_>, times: &mut dyn FnMut(EventTime)) {
        if self.clocks.refusal(meta.partition, meta.at).is_none() {
            times(meta.at);
        }
    }

    fn enter(&mut self, entry: &Quarantined, guard: &mut dyn Guard) -> ReplayOutcome {
        if *self.name == *entry.operator {
            return enter_here(self, entry, guard);
        }
        self.next.enter(entry, guard)
    }

    #[inline(always)]
    fn outputs(&mut self) -> &mut Outputs {
        self.next.outputs()
    }

    #[inline(always)]
    fn clocks(&mut self) -> Option<&mut PartitionClocks> {
        Some(&mut self.clocks)
    }
}
