//! Streams whose next operator reads a table that all of its tasks have: broadcast state.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;

use crate::api::key::Key;
use crate::api::process::{ProcessContext, States, ValueState};
use crate::api::record::{Owned, Record};
use crate::api::table::{TableProcess, TableRows, WithTable};
use crate::common::collect::CollectMap;
use crate::common::dag::{Partitioner, Port};
use crate::dataplane::flow::chain::lookup::{LookupFilter, LookupFlatMap, LookupFn, TableFunction};
use crate::dataplane::flow::chain::push::Push;
use crate::dataplane::flow::chain::segment::{ChainSegment, StatelessLogic};
use crate::dataplane::flow::chain::tail::{KeyFn, OneLane};
use crate::dataplane::flow::logic::source::TableFeeding;
use crate::dataplane::flow::logic::table::TableLogic;
use crate::dataplane::flow::logic::{Factory, Logic, TaskInfo};
use crate::dsl::builder::{DraftProcessor, EdgeChoice, JobBuilder, JobError, UpstreamLink};
use crate::dsl::chain::{Flow, Processed};
use crate::dsl::keyed::KeyedStream;
use crate::dsl::model::ModelOp;
use crate::dsl::stream::{Stream, port};

/// A stream `S` whose next operator reads a table with keys `K` and values `V`.
#[must_use = "nothing reads the table before an operator follows"]
pub struct TableStream<S, K, V> {
    stream: S,
    changes: TableUpdates<K, V>,
}

/// The end of a stream of changes.
struct TableUpdates<K, V> {
    upstream: UpstreamLink,
    before: DraftProcessor,
    waits: bool,
    types: PhantomData<fn() -> (K, V)>,
}

/// The table of a processor.
pub(crate) struct DraftTable {
    /// The processor's input for it, and the edge that leads there.
    pub(crate) port: Port,
    pub(crate) upstream: UpstreamLink,
    /// The places in the model of the table, and of the operator that reads it.
    node: usize,
    reader: usize,
    waits: bool,
}

impl<T: Record, C: Flow<Out = T>> Stream<T, C> {
    /// Lets the next operator read a table that changes while the job runs, such as rules or a list
    /// of blocked users. Flink calls this broadcast state. For an operator that also has state for
    /// each key, call [`KeyedStream::with_table`].
    ///
    /// `changes` sets the value of a key, or removes the key with `None`. All tasks of the operator
    /// get all changes, in the same order, and keep the table in memory. Which change a record sees
    /// depends on timing, and not on event time. But each record sees the table's
    /// [first contents](TableStream::wait_for_table).
    ///
    /// If the changes come from files, one task reads them in the order of their names.
    ///
    /// The table is saved with each epoch, under the operator's name with `.table` behind it.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::dsl::App;
    /// # fn job<S, R, D>(app: &mut App, clicks: S, blocked: R, out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = (u64, String)>>,
    /// #     R: SourceConnector<Source: Source<Out = (u64, Option<String>)>>,
    /// #     D: SinkConnector<Sink: Sink<In = (u64, String)>>,
    /// # {
    /// let blocked = app.source("blocked", blocked);
    /// app.source("clicks", clicks)
    ///     .with_table(blocked)
    ///     .filter("allowed", |(user, _), blocked| !blocked.contains_key(user))
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn with_table<K, V>(
        self,
        changes: Stream<(K, Option<V>), impl Flow<Out = (K, Option<V>)>>,
    ) -> TableStream<Self, K, V>
    where
        K: Key + Owned + Ord + Sync,
        V: Owned + Sync,
    {
        TableStream { stream: self, changes: TableUpdates::new(changes) }
    }
}

impl<Q: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, Q>> KeyedStream<Q, T, C, KF> {
    /// As [`Stream::with_table`], for an operator that also has state for each key.
    pub fn with_table<K, V>(
        self,
        changes: Stream<(K, Option<V>), impl Flow<Out = (K, Option<V>)>>,
    ) -> TableStream<Self, K, V>
    where
        K: Key + Owned + Ord + Sync,
        V: Owned + Sync,
    {
        TableStream { stream: self, changes: TableUpdates::new(changes) }
    }
}

impl<S, K, V> TableStream<S, K, V> {
    /// The default: the operator takes no record before the table has its first contents, which are
    /// all that its sources have when the job first starts. No epoch commits before that either. A
    /// job that continues from an epoch has its saved table, and does not wait for its sources
    /// again.
    ///
    /// The sources of the table must feed nothing but tables and sinks.
    pub const fn wait_for_table(mut self) -> Self {
        self.changes.waits = true;
        self
    }

    /// The operator takes records at once, so the first ones of a new job may find the table empty
    /// or incomplete. The sources of such a table may also feed other operators.
    pub const fn without_waiting(mut self) -> Self {
        self.changes.waits = false;
        self
    }
}

impl<K: Key + Owned, V: Owned> TableUpdates<K, V> {
    fn new(mut changes: Stream<(K, Option<V>), impl Flow<Out = (K, Option<V>)>>) -> Self {
        changes.builder.borrow_mut().order_changes(".with_table(..)", &mut changes.draft);
        let (_, upstream, before) =
            changes.finish(|_| OneLane, EdgeChoice::Chosen(Partitioner::Global));
        Self { upstream, before, waits: true, types: PhantomData }
    }

    /// Adds the table's own task in front of the processor that `reader` begins.
    fn lead_to<U: Record, D: Flow<Out = U>>(self, reader: Stream<U, D>) -> Stream<U, D> {
        let Self { upstream, before, waits, .. } = self;
        let mut builder = reader.builder.borrow_mut();
        let (name, op) = ([&reader.draft.uid, ".table"].concat(), ModelOp::Opaque);
        let draft = builder.operator::<(K, Option<V>)>(&name, op, Vec::from([upstream]), &before);
        let connect = EdgeChoice::Chosen(Partitioner::Broadcast);
        let upstream = UpstreamLink { from: draft.id, output: 0, connect };
        let (port, out) = (port::<(K, Option<V>)>("table"), port::<(K, Option<V>)>("out"));
        let table =
            DraftTable { port, upstream, node: draft.node.0, reader: reader.draft.node.0, waits };
        builder.tables.insert(reader.draft.id, table);
        let make: Factory = Arc::new(move |task, outputs| {
            Box::new(TableLogic::<K, V>::new(task.key_groups, waits, outputs))
        });
        let draft = DraftProcessor { parallelism: Some(1), timed: false, ..draft };
        builder.finish(draft, Vec::from([out]), make);
        drop(builder);
        reader
    }
}

impl<T, C, K, V> TableStream<Stream<T, C>, K, V>
where
    T: Record,
    C: Flow<Out = T>,
    K: Key + Owned + Ord + Sync,
    V: Owned + Sync,
{
    /// Keeps the records for which `f` returns true.
    pub fn filter<F>(self, name: &str, f: F) -> Stream<T, impl Flow<Out = T> + use<T, C, K, V, F>>
    where
        F: Fn(&T::View<'_>, &BTreeMap<K, V>) -> bool + Clone + Send + Sync + 'static,
    {
        self.lookup(name, LookupFilter(f))
    }

    /// Emits one record for each record.
    pub fn map<U, F>(
        self,
        name: &str,
        f: F,
    ) -> Stream<U, impl Flow<Out = U> + use<T, C, K, V, U, F>>
    where
        U: Owned,
        F: Fn(T::View<'_>, &BTreeMap<K, V>) -> U + Clone + Send + Sync + 'static,
    {
        self.flat_map_iter(name, move |view, table| [f(view, table)])
    }

    /// Emits one record or none for each record.
    pub fn filter_map<U, F>(
        self,
        name: &str,
        f: F,
    ) -> Stream<U, impl Flow<Out = U> + use<T, C, K, V, U, F>>
    where
        U: Owned,
        F: Fn(T::View<'_>, &BTreeMap<K, V>) -> Option<U> + Clone + Send + Sync + 'static,
    {
        self.flat_map_iter(name, f)
    }

    /// Emits the records that `f` returns, for example in a `Vec`.
    pub fn flat_map_iter<U, I, F>(
        self,
        name: &str,
        f: F,
    ) -> Stream<U, impl Flow<Out = U> + use<T, C, K, V, U, I, F>>
    where
        U: Owned,
        I: IntoIterator<Item = U> + 'static,
        F: Fn(T::View<'_>, &BTreeMap<K, V>) -> I + Clone + Send + Sync + 'static,
    {
        self.lookup(name, LookupFlatMap(f, PhantomData))
    }

    fn lookup<F: LookupFn<T, K, V>>(
        self,
        name: &str,
        f: F,
    ) -> Stream<F::Out, TableReader<T, K, V, F>> {
        let (builder, upstream, before) = self.stream.readable();
        let draft = builder.borrow_mut().operator::<T>(name, ModelOp::Opaque, upstream, &before);
        let flow = TableReader { name: Arc::from(name), f, types: PhantomData };
        let draft = DraftProcessor { has_times: before.has_times, ..draft };
        self.changes.lead_to(Stream { builder, flow, draft })
    }
}

impl<Q, T, C, KF, K, V> TableStream<KeyedStream<Q, T, C, KF>, K, V>
where
    Q: Key,
    T: Record,
    C: Flow<Out = T>,
    KF: KeyFn<T, Q>,
    K: Key + Owned + Ord + Sync,
    V: Owned + Sync,
{
    /// Runs an operator of your own, with the table, and with state and timers for each key. It
    /// keeps the state of a [`Process`](crate::api::Process) that had this name and these states.
    pub fn process<R>(self, name: &str, process: R) -> Stream<R::Out, Processed<WithTable<R>, KF>>
    where
        R: TableProcess<Key = Q, In = T, TableKey = K, TableValue = V>,
    {
        self.changes.lead_to(self.stream.process(name, WithTable::new(process)))
    }

    /// As [`KeyedStream::scan`], with a function that also gets the table. The state of a key is
    /// kept for ever: to remove it, use [`Self::process`] and a timer.
    pub fn scan<S, U, I, F>(
        self,
        name: &str,
        initial: S,
        f: F,
    ) -> Stream<U, impl Flow<Out = U> + use<Q, T, C, KF, K, V, S, U, I, F>>
    where
        S: Owned + Sync,
        U: Owned,
        I: IntoIterator<Item = U> + 'static,
        F: Fn(&mut S, T::View<'_>, &BTreeMap<K, V>) -> I + Clone + Send + Sync + 'static,
    {
        let state = ValueState::default();
        self.process(
            name,
            TableScan::<Q, T, K, V, S, I, F> { initial, f, state, types: PhantomData },
        )
    }
}

/// A function that reads a table, at the head of a task.
struct TableReader<T, K, V, F> {
    name: Arc<str>,
    f: F,
    types: PhantomData<fn() -> (T, K, V)>,
}

impl<T, K, V, F: Clone> Clone for TableReader<T, K, V, F> {
    fn clone(&self) -> Self {
        Self { name: Arc::clone(&self.name), f: self.f.clone(), types: PhantomData }
    }
}

impl<T: Record, K: Owned + Ord, V: Owned, F: LookupFn<T, K, V>> Flow for TableReader<T, K, V, F> {
    type Out = F::Out;

    fn build<P: Push<F::Out> + 'static>(&self, _: &TaskInfo, next: P) -> Box<dyn Logic> {
        let (name, f) = (Arc::clone(&self.name), self.f.clone());
        let lookup =
            TableFunction { name, table: TableRows::<K, V>::new(), f, next, types: PhantomData };
        Box::new(StatelessLogic { segment: ChainSegment::<T, _>::new(lookup) })
    }
}

/// The process of [`TableStream::scan`].
struct TableScan<Q, T, K, V, S, I, F> {
    initial: S,
    f: F,
    state: ValueState<S>,
    types: PhantomData<fn() -> (Q, T, K, V, I)>,
}

impl<Q, T, K, V, S: Clone, I, F: Clone> Clone for TableScan<Q, T, K, V, S, I, F> {
    fn clone(&self) -> Self {
        let (initial, f) = (self.initial.clone(), self.f.clone());
        Self { initial, f, state: self.state, types: PhantomData }
    }
}

impl<Q, T, K, V, S, I, F> TableProcess for TableScan<Q, T, K, V, S, I, F>
where
    Q: Key,
    T: Record,
    K: Key + Owned + Ord + Sync,
    V: Owned + Sync,
    S: Owned + Sync,
    I: IntoIterator<Item: Owned> + 'static,
    F: Fn(&mut S, T::View<'_>, &BTreeMap<K, V>) -> I + Clone + Send + Sync + 'static,
{
    type Key = Q;
    type In = T;
    type Out = I::Item;
    type Side = ();
    type TableKey = K;
    type TableValue = V;

    fn open(&mut self, states: &mut States) {
        self.state = states.value("state");
    }

    fn on_record(
        &mut self,
        record: T::View<'_>,
        table: &BTreeMap<K, V>,
        cx: &mut ProcessContext<'_, I::Item, ()>,
    ) {
        let mut state = cx.get(self.state).unwrap_or_else(|| self.initial.clone());
        (self.f)(&mut state, record, table).into_iter().for_each(|out| cx.emit(out));
        cx.set(self.state, &state);
    }
}

impl JobBuilder {
    /// Refuses to wait for a table whose rows come at some time after its sources have been read.
    fn check_awaited_table(&mut self, table: usize) {
        let nodes = &self.model.nodes;
        let mut before = self.and_before(table).into_iter();
        if let Some(node) = before.find(|it| nodes[*it].delays_results() && self.is_live(*it)) {
            let (table, operator) = (nodes[table].name.clone(), nodes[node].operator().into());
            self.errors.push(JobError::DelayedTable { table, operator });
        }
    }

    /// Tells the sources that feed only tables and sinks. Refuses to wait for any other source: the
    /// waiting operator might hold it back, and other operators would suffer from its pauses.
    pub(crate) fn prepare_tables(&mut self) {
        let tables: BTreeMap<usize, bool> =
            self.tables.values().map(|it| (it.node, it.waits)).collect_map();
        let endless = self.tables.iter().filter(|(_, it)| self.is_live(it.node));
        for reader in endless.map(|(reader, _)| *reader).collect::<Vec<_>>() {
            self.prepare_tasks(reader, |logic, _| {
                logic.table().into_iter().for_each(|table| table.status().is_endless = true);
            });
        }
        for (table, _) in tables.iter().filter(|(_, waits)| **waits) {
            self.check_awaited_table(*table);
        }
        let before: BTreeSet<usize> = tables.keys().flat_map(|it| self.and_before(*it)).collect();
        let sources: Vec<_> =
            self.sources.iter().map(|it| (it.name.clone(), it.processor, it.is_bounded)).collect();
        for (name, processor, is_bounded) in sources {
            let nodes = &self.model.nodes;
            let Some(source) = nodes.iter().position(|node| node.name == name) else { continue };
            let reads_it = |node: &usize| self.and_before(*node).contains(&source);
            let Some((table, waits)) =
                tables.iter().filter(|(node, _)| reads_it(node)).max_by_key(|(_, waits)| **waits)
            else {
                continue;
            };
            let is_harmless = |node: &usize| {
                let op = &nodes[*node].op;
                // An operator that makes changes of a table may itself be waiting for one.
                let has_table = self.tables.values().any(|it| it.reader == *node);
                before.contains(node) && !has_table
                    || matches!(op, ModelOp::Step(_) | ModelOp::Union | ModelOp::Sink)
            };
            let other = (0..nodes.len()).find(|node| !is_harmless(node) && reads_it(node));
            let waits = *waits;
            let feeding = match (waits, is_bounded) {
                (true, true) => TableFeeding::WholeInput,
                (true, false) => TableFeeding::FirstContents,
                (false, _) => TableFeeding::Changes,
            };
            match other {
                None => self.prepare_tasks(processor, move |logic, _| logic.feed_table(feeding)),
                Some(other) if waits => self.errors.push(JobError::SharedTableSource {
                    table: nodes[*table].name.clone(),
                    source_name: name,
                    reader: nodes[other].name.clone(),
                }),
                Some(_) => {}
            }
        }
    }
}
