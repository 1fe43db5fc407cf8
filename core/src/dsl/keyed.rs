//! Keyed streams: aggregates, distinct, windows, and operators written by hand.

use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::sync::atomic::{AtomicBool, Ordering};

use crate::api::key::Key;
use crate::api::process::Process;
use crate::api::record::{Owned, Record, encoded};
use crate::api::state::State;
use crate::common::dag::{LATE_OUTPUT, Partitioner, Port};
use crate::dataplane::flow::chain::tail::{ByKey, KeyFn};
use crate::dataplane::flow::logic::TaskInfo;
use crate::dataplane::flow::operators::aggregate::mergeable::{
    MergingAggregator, WindowAggregator,
};
use crate::dataplane::flow::operators::aggregate::periodic::Pacing;
use crate::dataplane::flow::operators::aggregate::scan::{RunningTop, Scan};
use crate::dataplane::flow::operators::aggregate::{Aggregator, Count, EmitWhen, Fold, Reduce};
use crate::dataplane::flow::operators::process::SIDE_PORT;
use crate::dataplane::flow::operators::window::gaps::Bounds;
use crate::dataplane::flow::operators::window::triggers::Plain;
use crate::dataplane::flow::operators::window::{LATE_PORT, Spans, Window};
use crate::dsl::builder::{DraftProcessor, EdgeChoice, JobError, SharedBuilder, UpstreamLink};
use crate::dsl::chain::{
    Aggregated, Distinct, Flow, FromInput, Ordered, Processed, Sessions, Windowed, WithLate,
};
use crate::dsl::expiring::ExpiringStream;
use crate::dsl::model::{ModelAggregate, ModelOp, ModelScan};
use crate::dsl::stream::{Stream, port, side};
use crate::dsl::window::WindowKind;
use crate::time::Duration;

/// As [`Stream::finish`], with a route.
type ExchangeFn<T, C> =
    Box<dyn FnOnce(Stream<T, C>) -> (SharedBuilder, UpstreamLink, DraftProcessor)>;

/// A stream whose records belong to keys. The next call is an operator with state for each key.
///
/// # Checkpoints
/// With each *epoch*, which is a checkpoint, the task writes the entries that have changed to the
/// checkpoint store, and continues to process records meanwhile. So checkpoints are incremental.
/// New output waits while a full checkpoint with all entries is stored. So a task writes one when
/// much of its state has changed or is gone, but at most in every twelfth epoch. It also writes one
/// after scaling, after its state was converted, and at its end.
///
/// An epoch writes the whole of each entry that has changed. So a `Vec` in `fold` with a million
/// elements is written each second if it gets one more each second. These lists are checkpointed
/// incrementally, so an epoch writes only their new elements: a `ListState`, the keys of a
/// `MapState`, and the records that `gather`, a join or `in_order` keeps.
///
/// # Costs
/// - `count` keeps a number for each key. `reduce` keeps a record, and copies it for each access.
///   `fold` changes its value in place. `.updates()` also copies the value for each record.
/// - `scan`, `.updates_every(..)` and `.time_to_live(..)` keep the encoded value. They decode and
///   encode it for each record.
/// - `distinct`, `distinct_count`, `in_order`, `gather` and a join as of a time take constant time
///   for a record. That of another join grows with the number of records that are near in time.
///
/// A value of `fold` or `reduce` can own further memory, such as the text of a `String` or the
/// elements of a `Vec`. Gear measures this memory when the key is new, and with each epoch. Leave
/// room for its growth in between.
///
/// # State larger than memory
/// A new key rarely needs a read. Windows of time, joins within a time or a window, and `in_order`
/// load only what a key has near the time of the record. So one key can have a longer history than
/// fits, and its records can come in any order.
///
/// The keys of `distinct` with a time to live expire without a read, as with Flink's compaction
/// filter. They leave the files with the next compaction of all sorted runs, which begins about
/// once for each time to live if the state does not grow.
///
/// The keyed state of all tasks of a thread or an executor takes about 60 % of its `--memory`, less
/// what their queues hold. The rest is for buffers and the allocator. The program itself takes
/// about 14 MiB more, which matters for a small budget.
///
/// Tumbling, sliding and calendar windows stay in memory as long as they fit, because they are
/// several times as fast there. When they no longer do, their task takes no records until it has
/// written them to files, which can take seconds.
///
/// Each entry has 11 bytes beside its key and value, and 24 more if it waits for a time. With a
/// time to live or in a `Process`, each state and each timer is an entry with its own copy of the
/// key, so keep keys short. Old values stay until files are merged. Replaced files stay until no
/// kept epoch names them.
///
/// - **Timers keep their order for each key, but not between keys** that are not in memory. Many
///   due timers take turns with epochs and with the records of other keys. The watermark continues
///   only after those of event time. Those of the wall clock are late if more come due than the
///   disk can load.
/// - **Some records wait for all due timers**, and epochs with them: those of joins within a time
///   or a window, of windows with early results, of sessions once a key is split, and of a key
///   whose timers are pages.
/// - **Some parts of a large key are not split into pages:** timers of the wall clock or of a time
///   to live, sessions of more than 4 KiB, and windows with early or late results. `list`,
///   `map_keys` and the result of `gather` have to fit into memory, and so do the keys of a map
///   when half of them have been removed.
/// - **A task writes and evicts a whole key group at a time.** With far fewer than the usual 1,024,
///   or with few keys, it pauses for longer.
/// - **Except in `distinct`, a key is read once more when it expires**, twice if that is by event
///   time, and when its window ends. `count` and `gather` read the old value like any other
///   aggregate.
/// - **Some starts read and write all state first:** after its type has changed, and after a
///   failure of a job that runs at most once with count windows, outer joins or a time to live. A
///   start from a savepoint copies it.
/// - **Reads get longer and more frequent** once a task's files have about 30 times its memory,
///   because it keeps less of their indexes and Bloom filters. Each file still costs some memory.
///   If that uses up the budget, the job stops and asks for more.
pub struct KeyedStream<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> {
    pub(crate) stream: Stream<T, C>,
    pub(crate) key: KF,
    /// A second input, whose records come to the same operator.
    pub(crate) more: Option<UpstreamLink>,
    /// Completes the sending processor, if that does more than to send each record by its key.
    pub(crate) exchange: Option<ExchangeFn<T, C>>,
    pub(crate) types: PhantomData<fn() -> K>,
}

impl<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> KeyedStream<K, T, C, KF> {
    /// Sends the records to the tasks of their keys. `flow` is the first operator of the processor
    /// `name`.
    pub(crate) fn head<U: Record, D: Flow<Out = U>>(
        self,
        name: &str,
        op: ModelOp,
        extra: Vec<Port>,
        flow: D,
    ) -> Stream<U, D> {
        let (builder, upstream, before) = match self.exchange {
            Some(exchange) => exchange(self.stream),
            None => self.stream.finish_keyed::<K, KF>(self.key),
        };
        let upstream = core::iter::once(upstream).chain(self.more).collect();
        builder.borrow_mut().model.keyed.insert(name.into());
        let draft = builder.borrow_mut().operator::<T>(name, op, upstream, &before);
        Stream { builder, flow, draft: DraftProcessor { extra, ..draft } }
    }

    pub(crate) fn aggregate<A>(
        self,
        name: &str,
        aggregator: A,
    ) -> Stream<(K, A::Value), Aggregated<T, K, KF, A>>
    where
        A: Aggregator<T>,
        A::Value: Owned,
    {
        self.check_results(name);
        let op = ModelOp::Aggregate {
            aggregate: model::<T, K, KF, A>(&self.key, &aggregator),
            updates: Arc::new(AtomicBool::new(false)),
        };
        let flow = Aggregated {
            name: Arc::from(name),
            key: self.key.clone(),
            aggregator,
            when: EmitWhen::End,
            types: PhantomData,
        };
        self.head(name, op, Vec::new(), flow)
    }

    /// Lets the next aggregate take each record as a new one, although records replace each other.
    /// Without it, a job is refused if an aggregate follows [`Stream::updates`], `join_foreign`,
    /// corrections or early results, because a sum of these is wrong. Use it to count changes, or
    /// to keep the highest or the newest value. To add such records up, use [`Self::total`].
    #[must_use]
    pub const fn append_only(mut self) -> Self {
        self.stream.draft.is_append_only = true;
        self
    }

    /// Refuses an operator that may add up copies, or results which replace each other.
    pub(crate) fn check_results(&self, name: &str) {
        self.stream.builder.borrow_mut().check_results(name, &self.stream.draft);
    }

    /// Counts the records of each key. Emits the counts at the end of the input, or after each
    /// record with [`Stream::updates`].
    pub fn count(self, name: &str) -> Stream<(K, u64), Aggregated<T, K, KF, Count>> {
        self.aggregate(name, Count)
    }

    /// Folds the records of each key into a value that begins as `initial`. Emits the values at the
    /// end of the input, or after each record with [`Stream::updates`].
    ///
    /// `f` changes the value in place. A value that owns memory, such as a list, is copied once for
    /// each batch of records that changes it, or more often if the batch has more than 64 keys. So
    /// a panic of `f` can be undone. For lists that grow without a bound, use a
    /// [`ListState`](crate::api::ListState) in a [`Process`].
    pub fn fold<A, F>(
        self,
        name: &str,
        initial: A,
        f: F,
    ) -> Stream<(K, A), Aggregated<T, K, KF, Fold<A, F>>>
    where
        A: State + Owned + Sync,
        F: Fn(&mut A, T::View<'_>) + Clone + Send + Sync + 'static,
    {
        self.aggregate(name, Fold { initial, f })
    }

    /// Combines the records of each key into one: `f` gets the result so far and the next record.
    /// Emits the results at the end of the input, or after each record with [`Stream::updates`].
    pub fn reduce<F>(self, name: &str, f: F) -> Stream<(K, T), Aggregated<T, K, KF, Reduce<F>>>
    where
        T: Owned,
        F: Fn(T, T) -> T + Clone + Send + Sync + 'static,
    {
        self.aggregate(name, Reduce { f })
    }

    /// Passes on the first record of each key, at once, and drops the others. Each key is kept for
    /// ever, unless [`Self::time_to_live`] comes before.
    pub fn distinct(self, name: &str) -> Stream<T, Distinct<T, K, KF>> {
        let op = ModelOp::Distinct { key: key_bytes::<T, K, KF>(&self.key) };
        let flow = Distinct { name: Arc::from(name), key: self.key.clone(), types: PhantomData };
        self.head(name, op, Vec::new(), flow)
    }

    /// Puts the records of each key in the order of their event times. A record is emitted when the
    /// clock has passed it, because only then can no earlier one follow. Records of one time keep
    /// the order in which they came. A record that is earlier than the task's clock is late, and
    /// goes to `.late()`.
    ///
    /// An operator behind a further `key_by` of the same key gets them in this order.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::clock::Watermarks;
    /// # use gear_core::dsl::App;
    /// # use gear_core::time::seconds;
    /// # fn job<S, D>(app: &mut App, readings: S, out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = (u64, i64)>>,
    /// #     D: SinkConnector<Sink: Sink<In = (u64, i64)>>,
    /// # {
    /// // By how much each reading of a sensor differs from the one before it.
    /// app.source("readings", readings)
    ///     .watermarks(Watermarks::bounded(seconds(5)))
    ///     .key_by(|(sensor, _)| *sensor)
    ///     .in_order("sorted")
    ///     .key_by(|(sensor, _)| *sensor)
    ///     .scan("steps", None, |before: &mut Option<i64>, (sensor, reading)| {
    ///         before.replace(reading).map(|before| (sensor, reading - before))
    ///     })
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn in_order(self, name: &str) -> Stream<T, Ordered<T, K, KF>> {
        self.stream.builder.borrow_mut().check_time(name, &self.stream.draft, false);
        let flow = Ordered { name: Arc::from(name), key: self.key.clone(), types: PhantomData };
        self.head(name, ModelOp::InOrder, Vec::from([port::<T>(LATE_OUTPUT)]), flow)
    }

    /// Changes a state of each key with each record, and emits the records that `f` returns, as
    /// [`Iterator::scan`] does: an `Option`, a `Vec`, or any other iterator. The state begins as
    /// `initial`. It is decoded and encoded for each record, so a large one is slow.
    ///
    /// The state is kept for ever, unless [`Self::time_to_live`] comes before.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::dsl::App;
    /// # fn job<S, D>(app: &mut App, readings: S, out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = (u64, i64)>>,
    /// #     D: SinkConnector<Sink: Sink<In = (u64, i64)>>,
    /// # {
    /// // The readings of each sensor that differ from the one before.
    /// app.source("readings", readings)
    ///     .key_by(|(sensor, _)| *sensor)
    ///     .scan("changes", None, |last, reading| {
    ///         (last.replace(reading.1) != Some(reading.1)).then_some(reading)
    ///     })
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn scan<S, U, I, F>(
        self,
        name: &str,
        initial: S,
        f: F,
    ) -> Stream<U, WithLate<Scan<K, T, S, U, F>, KF>>
    where
        S: Owned + Sync,
        U: Owned,
        I: IntoIterator<Item = U>,
        F: Fn(&mut S, T::View<'_>) -> I + Clone + Send + Sync + 'static,
    {
        let (key, first, model) = (key_bytes(&self.key), initial.clone(), f.clone());
        let step: ModelScan = Arc::new(move |state, mut record| {
            let mut state = match state {
                None => first.clone(),
                Some(mut bytes) => S::load(&mut bytes).expect("the model saved it"),
            };
            let view = T::decode(&mut record).expect("the model encoded it");
            let out = model(&mut state, view).into_iter().map(|it| encoded::<U>(&it)).collect();
            (encoded::<S>(&state), out)
        });
        self.with_late(name, Scan::new(initial, f), ModelOp::Scan { key, step })
    }

    /// Passes on each record that is one of the `most` highest of its key when it comes: what a
    /// list of the highest needs to stay up to date. For the list itself, use
    /// [`WindowedStream::top`](crate::dsl::WindowedStream::top).
    ///
    /// It is refused behind [`Stream::updates`]: the earlier counts of a product would be among the
    /// highest, too.
    ///
    /// In a tie for the last place, the record that came first keeps it.
    ///
    /// The highest ranks are kept for ever, unless [`Self::time_to_live`] comes before.
    pub fn top<R, F>(
        self,
        name: &str,
        most: usize,
        rank: F,
    ) -> Stream<T, WithLate<RunningTop<K, T, R, F>, KF>>
    where
        R: Owned + Ord,
        F: Fn(&T::View<'_>) -> R + Clone + Send + Sync + 'static,
    {
        self.check_results(name);
        self.with_late(name, RunningTop::new(most, rank), ModelOp::Opaque)
    }

    /// Counts the different values that `of` gives for the records of each key. Emits the counts at
    /// the end of the input, or after each new value with [`Stream::updates`].
    ///
    /// Each pair of a key and a value is kept once, as [`Self::distinct`] does, under the name
    /// `NAME.values`. So a key with many values has them in all tasks. They are kept for ever,
    /// unless [`Self::time_to_live`] or [`Self::window`] comes before.
    ///
    /// The key has to own its data, so call [`Stream::key_by`] before and not
    /// [`Stream::key_by_ref`]: `key_by(|click| click.page.clone())`.
    pub fn distinct_count<V, F>(
        self,
        name: &str,
        of: F,
    ) -> Stream<
        (K, u64),
        Aggregated<(K, V), K, impl KeyFn<(K, V), K> + use<K, T, C, KF, V, F>, Count>,
    >
    where
        K: Owned,
        V: Key + Owned,
        F: Fn(&T::View<'_>) -> V + Clone + Send + Sync + 'static,
    {
        let key = self.key;
        let pairs = self.stream.map(&[name, ".pairs"].concat(), move |view| {
            let value = of(&view);
            (key.key(&view), value)
        });
        let pairs =
            pairs.key_by(|pair: &(K, V)| pair.clone()).distinct(&[name, ".values"].concat());
        pairs.key_by(|(key, _): &(K, V)| key.clone()).count(name)
    }

    /// Groups the records of each key into windows. Those of event time need
    /// [`Stream::watermarks`]. [`WindowKind`] lists the kinds.
    pub fn window<W: WindowKind>(self, windows: W) -> W::Grouped<K, T, C, KF> {
        windows.group(self)
    }

    pub(crate) fn windowed<A>(
        self,
        name: &str,
        spans: Spans,
        aggregator: A,
    ) -> Stream<(K, Window, A::Out), Windowed<T, K, KF, A>>
    where
        A: WindowAggregator<T>,
    {
        self.check_windows(name, true, spans.is_empty());
        self.stream.builder.borrow_mut().check_gaps(name, &spans);
        let aggregate = shown::<T, K, KF, A>(&self.key, &aggregator);
        let op = ModelOp::Window { aggregate, spans: spans.clone(), firings: false };
        let flow = Windowed {
            name: Arc::from(name),
            key: self.key.clone(),
            aggregator,
            spans,
            results: Plain,
            types: PhantomData,
        };
        self.head(name, op, Vec::from([port::<T>(LATE_OUTPUT)]), flow)
    }

    /// Refuses windows of nothing, those of time in a stream without it, and records that come
    /// more than once.
    fn check_windows(&self, name: &str, of_time: bool, is_empty: bool) {
        let mut builder = self.stream.builder.borrow_mut();
        if of_time {
            builder.check_time(name, &self.stream.draft, false);
        }
        if is_empty {
            builder.errors.push(JobError::EmptyWindow(name.to_string()));
        }
        builder.check_results(name, &self.stream.draft);
    }

    pub(crate) fn sessions<A>(
        self,
        name: &str,
        bounds: Bounds,
        aggregator: A,
    ) -> Stream<(K, Window, A::Out), Sessions<T, K, KF, A>>
    where
        A: MergingAggregator<T>,
    {
        let (of_time, is_empty) = match bounds {
            Bounds::Gap { gap, .. } => (true, gap.as_micros() == 0),
            Bounds::Records(number) => (false, number == 0),
        };
        self.check_windows(name, of_time, is_empty);
        let aggregate = shown::<T, K, KF, A>(&self.key, &aggregator);
        let op = ModelOp::Sessions { aggregate, bounds, firings: false };
        let flow = Sessions {
            name: Arc::from(name),
            key: self.key.clone(),
            aggregator,
            bounds,
            results: Plain,
            types: PhantomData,
        };
        self.head(name, op, Vec::from([port::<T>(LATE_OUTPUT)]), flow)
    }

    /// Removes the state of a key when no record has come for the key for this time. An aggregate
    /// emits its value then. [`ExpiringStream`] says which clock counts.
    ///
    /// Without it, `count`, `distinct`, `scan` and the like keep the state of each key for ever. If
    /// new keys come all the time, they fill the memory in the end.
    ///
    /// A time of 0 is refused, because each key would be forgotten at once.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::clock::Watermarks;
    /// # use gear_core::dsl::App;
    /// # use gear_core::time::{hours, minutes};
    /// # fn job<S, D>(app: &mut App, [web, shops]: [S; 2], out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = (u64, String)>>,
    /// #     D: SinkConnector<Sink: Sink<In = (u64, String)>>,
    /// # {
    /// // Each order once, also if both inputs have it. It is repeated within a day, if at all.
    /// let watermarks = Watermarks::bounded(minutes(1));
    /// let shops = app.source("shops", shops).watermarks(watermarks.clone());
    /// app.source("web", web)
    ///     .watermarks(watermarks)
    ///     .union("orders", shops)
    ///     .key_by(|(order, _)| *order)
    ///     .time_to_live(hours(24))
    ///     .distinct("once")
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn time_to_live(self, after: Duration) -> ExpiringStream<K, T, C, KF> {
        ExpiringStream { keyed: self, after, is_strict: false }
    }

    /// Runs an operator of your own, with state and timers for each key.
    pub fn process<R>(self, name: &str, process: R) -> Stream<R::Out, Processed<R, KF>>
    where
        R: Process<Key = K, In = T>,
    {
        let mut stream = self.processed(name, process, ModelOp::Opaque, "side");
        stream.flow.is_of_job = true;
        stream
    }

    /// Runs a process. `op` is what the model knows of it, and `side` names its second output.
    pub(crate) fn processed<R>(
        self,
        name: &str,
        process: R,
        op: ModelOp,
        side: &str,
    ) -> Stream<R::Out, Processed<R, KF>>
    where
        R: Process<Key = K, In = T>,
    {
        let flow = Processed {
            name: Arc::from(name),
            process,
            key: self.key.clone(),
            timers_wait: self.stream.builder.borrow().why_timers_wait(&self.stream.draft),
            is_of_job: false,
            types: PhantomData,
        };
        self.head(name, op, Vec::from([port::<R::Side>(side)]), flow)
    }

    /// Runs a process of Gear whose second output has its late records.
    pub(crate) fn with_late<R>(
        self,
        name: &str,
        process: R,
        op: ModelOp,
    ) -> Stream<R::Out, WithLate<R, KF>>
    where
        R: Process<Key = K, In = T, Side = T>,
    {
        let Stream { builder, flow, mut draft } = self.processed(name, process, op, LATE_OUTPUT);
        draft.extra.push(port::<()>("side"));
        Stream { builder, flow: WithLate { processed: flow, types: PhantomData }, draft }
    }
}

impl<T: Record, C: Flow<Out = T>> Stream<T, C> {
    pub(crate) fn finish_keyed<K: Key, KF: KeyFn<T, K>>(
        self,
        key: KF,
    ) -> (SharedBuilder, UpstreamLink, DraftProcessor) {
        let route = move |task: &TaskInfo| ByKey::<K, KF> {
            key: key.clone(),
            groups: task.key_groups,
            types: PhantomData,
        };
        self.finish(route, EdgeChoice::Chosen(Partitioner::Hash))
    }
}

impl<T, K, KF, A> Stream<(K, A::Value), Aggregated<T, K, KF, A>>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: Aggregator<T>,
    A::Value: Owned,
{
    /// Emits the value after each record, instead of once at the end of the input.
    ///
    /// Each value has the event time of its record, and replaces the previous one with the same
    /// key. So add such values up with `.total(..)`, which takes the previous value back. In
    /// another aggregate the earlier ones would count, too, and with `.top(..)` they would be among
    /// the highest. So such a job is refused, also with a `map` between, unless it calls
    /// [`KeyedStream::append_only`].
    #[must_use]
    pub fn updates(mut self) -> Self {
        self.flow.when = EmitWhen::Update;
        let builder = self.builder.borrow();
        if let ModelOp::Aggregate { updates, .. } = &builder.model.nodes[self.draft.node.0].op {
            updates.store(true, Ordering::Relaxed);
        }
        drop(builder);
        self
    }

    /// Accepts that the values never come if the input has no end, for a job that only keeps them
    /// to be read with `gear-node state`. Without this call, such a job is refused.
    #[must_use]
    pub fn only_at_end(self) -> Self {
        self.builder.borrow_mut().facts.silent.insert(self.draft.node.0);
        self
    }

    /// Emits a value that has changed at the next multiple of this span of the machine's clock, and
    /// at the end of the input. Each value replaces the one before of its key.
    ///
    /// The values are decoded and encoded for each record, so large ones are slow.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::dsl::App;
    /// # use gear_core::time::seconds;
    /// # fn job<S, D>(app: &mut App, sales: S, out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = (u64, u64)>>,
    /// #     D: SinkConnector<Sink: Sink<In = (u64, u64)>>,
    /// # {
    /// // How often each product was sold until now, at most once a second.
    /// app.source("sales", sales)
    ///     .key_by(|(product, _)| *product)
    ///     .count("sold")
    ///     .updates_every(seconds(1))
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn updates_every(
        self,
        span: Duration,
    ) -> Stream<(K, A::Value), Processed<Pacing<K, T, A>, KF>> {
        let Self { builder, flow, draft } = self;
        let Aggregated { name, key, aggregator, .. } = flow;
        let mut shared = builder.borrow_mut();
        if span.as_micros() == 0 {
            shared.errors.push(JobError::EmptyStep(name.to_string()));
        }
        let op = &mut shared.model.nodes[draft.node.0].op;
        if let ModelOp::Aggregate { aggregate, .. } = op {
            *op = ModelOp::Changes(aggregate.clone());
        }
        drop(shared);
        let process = Pacing::new(aggregator, span);
        // Its only timer of event time is that of the end of the input.
        let flow = Processed {
            name,
            process,
            key,
            timers_wait: None,
            is_of_job: false,
            types: PhantomData,
        };
        Stream { builder, flow, draft }
    }
}

impl<T: Record, K: Key, KF: KeyFn<T, K>> Stream<T, Ordered<T, K, KF>> {
    /// The records that were earlier than the task's clock when they came. If you do not use this
    /// stream, the quarantine keeps them.
    #[must_use]
    pub fn late(&self) -> Stream<T, FromInput<T>> {
        side(self, LATE_PORT as u32, "late")
    }
}

impl<R: Process, KF: KeyFn<R::In, R::Key>> Stream<R::Out, Processed<R, KF>> {
    /// The records that the operator emits on its side output.
    #[must_use]
    pub fn side(&self) -> Stream<R::Side, FromInput<R::Side>> {
        side(self, SIDE_PORT as u32, "side")
    }
}

impl<R: Process, KF: KeyFn<R::In, R::Key>> Stream<R::Out, WithLate<R, KF>> {
    /// The records that came too late for an operator with a time to live: their value had expired,
    /// or the next one had begun. They have changed nothing. If you do not use this stream, the
    /// quarantine keeps them.
    #[must_use]
    pub fn late(&self) -> Stream<R::In, FromInput<R::In>> {
        side(self, SIDE_PORT as u32, LATE_OUTPUT)
    }

    /// The side output, on which this operator emits nothing. See [`Self::late`].
    #[must_use]
    pub fn side(&self) -> Stream<(), FromInput<()>> {
        side(self, SIDE_PORT as u32 + 1, "side")
    }
}

pub(crate) fn key_bytes<T: Record, K: Key, KF: KeyFn<T, K>>(
    key: &KF,
) -> Arc<dyn Fn(&[u8]) -> Vec<u8> + Send + Sync> {
    let key = key.clone();
    Arc::new(move |mut record| {
        let view = T::decode(&mut record).expect("the model encoded it");
        encoded::<K>(&key.key(&view))
    })
}

fn model<T: Record, K: Key, KF: KeyFn<T, K>, A: Aggregator<T>>(
    key: &KF,
    aggregator: &A,
) -> ModelAggregate {
    let (first, add) = (aggregator.clone(), aggregator.clone());
    ModelAggregate {
        key: key_bytes::<T, K, KF>(key),
        first: Arc::new(move |mut record| {
            let view = T::decode(&mut record).expect("the model encoded it");
            let mut bytes = Vec::new();
            first.first(view).save(&mut bytes);
            bytes
        }),
        add: Arc::new(move |mut value, mut record| {
            let view = T::decode(&mut record).expect("the model encoded it");
            let mut value = A::Value::load(&mut value).expect("the model saved it");
            add.add(&mut value, view);
            let mut bytes = Vec::new();
            value.save(&mut bytes);
            bytes
        }),
        show: Arc::new(<[u8]>::to_vec),
    }
}

/// As [`model`], for windows.
fn shown<T: Record, K: Key, KF: KeyFn<T, K>, A: WindowAggregator<T>>(
    key: &KF,
    aggregator: &A,
) -> ModelAggregate {
    let show = aggregator.clone();
    let show = Arc::new(move |mut value: &[u8]| {
        let value = A::Value::load(&mut value).expect("the model saved it");
        encoded::<A::Out>(&show.show(value))
    });
    ModelAggregate { show, ..model::<T, K, KF, A>(key, aggregator) }
}
