//! Streams: operators without state, and where a stream splits, joins and ends.

use alloc::rc::Rc;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt::Display;
use core::marker::PhantomData;

use crate::api::dead_letter::DeadLetter;
use crate::api::key::Key;
use crate::api::record::{Meta, Owned, Record, Ref, encoded, type_name};
use crate::api::sink::{Sink, SinkConnector, SinkTask};
use crate::common::dag::{Kind, Partitioner, Port};
use crate::dataplane::flow::chain::stages::Emitter;
use crate::dataplane::flow::chain::tail::{
    BorrowedKey, ByFunction, EXCHANGE, KeyFn, OneLane, OwnedKey, PortTail, Route, SplitTail,
    no_branch,
};
use crate::dataplane::flow::logic::sink::SinkLogic;
use crate::dataplane::flow::logic::{Factory, TaskInfo};
use crate::dataplane::stand_in::ErasedType;
use crate::dsl::app::SinkInfo;
use crate::dsl::builder::{DraftProcessor, EdgeChoice, JobError, SharedBuilder, UpstreamLink};
use crate::dsl::chain::{FilterMapped, Filtered, FlatMapped, Flow, FromInput, Mapped, TryMapped};
use crate::dsl::event_time::watermarks_of;
use crate::dsl::keyed::KeyedStream;
use crate::dsl::model::{ModelOp, ModelStep};
use crate::id::ProcessorId;
use crate::time::EventTime;

/// A stream of records of type `T`. `C` is the chain of operators that run together before this
/// point. In the signature of a function, write `Stream<T, impl Flow<Out = T>>`.
pub struct Stream<T: Record, C: Flow<Out = T> = FromInput<T>> {
    pub(crate) builder: SharedBuilder,
    pub(crate) flow: C,
    pub(crate) draft: DraftProcessor,
}

impl<T: Record> Clone for Stream<T, FromInput<T>> {
    /// Another stream of the same records. [`Stream::fork`] makes a stream that can be cloned.
    fn clone(&self) -> Self {
        let mut draft = self.draft.clone();
        let mut builder = self.builder.borrow_mut();
        draft.id = builder.reserve();
        draft.uid = builder.invent(&draft.uid);
        Self { builder: Rc::clone(&self.builder), flow: self.flow.clone(), draft }
    }
}

pub(crate) fn port<T: Record>(name: &str) -> Port {
    Port { name: name.to_string(), record: type_name::<T>() }
}

/// A model step that decodes the record.
pub(crate) fn step<T, F>(f: F) -> ModelOp
where
    T: Record,
    F: Fn(EventTime, T::View<'_>, &mut dyn FnMut(u32, EventTime, Vec<u8>)) + Send + Sync + 'static,
{
    try_step::<T, _>(move |at, view, emit| {
        f(at, view, emit);
        Ok(())
    })
}

/// A model step that decodes the record, and may refuse it.
fn try_step<T, F>(f: F) -> ModelOp
where
    T: Record,
    F: Fn(EventTime, T::View<'_>, &mut dyn FnMut(u32, EventTime, Vec<u8>)) -> Result<(), String>
        + Send
        + Sync
        + 'static,
{
    let step: ModelStep = Arc::new(move |at, bytes, emit| {
        let view = T::decode(&mut &*bytes).map_err(|malformed| malformed.to_string())?;
        f(at, view, emit)
    });
    ModelOp::Step(step)
}

impl<T: Record, C: Flow<Out = T>> Stream<T, C> {
    /// Adds an operator to the chain.
    pub(super) fn then<U: Record, D: Flow<Out = U>>(
        mut self,
        name: &str,
        op: ModelOp,
        chain: impl FnOnce(C, Arc<str>) -> D,
    ) -> Stream<U, D> {
        let mut builder = self.builder.borrow_mut();
        builder.claim(name, Some(self.draft.node));
        self.draft.node = builder.node(name, Vec::from([self.draft.node]), type_name::<T>(), op);
        if self.flow.is_only_input() && self.draft.operators.is_empty() {
            self.draft.uid = name.to_string();
        }
        drop(builder);
        self.draft.operators.push(name.to_string());
        let flow = chain(self.flow, Arc::from(name));
        Stream { builder: self.builder, flow, draft: self.draft }
    }

    /// Notes that the last operator passes on one record for each.
    pub(super) fn one_to_one(self) -> Self {
        self.builder.borrow_mut().facts.one_to_one.insert(self.draft.node.0);
        self
    }

    /// Emits one record for each record. The new record owns its data; for one that borrows, use
    /// [`Self::try_map`] or [`Self::flat_map`].
    pub fn map<U, F>(self, name: &str, f: F) -> Stream<U, Mapped<C, F, U>>
    where
        U: Owned,
        F: Fn(T::View<'_>) -> U + Clone + Send + Sync + 'static,
    {
        let model = f.clone();
        let op = step::<T, _>(move |at, view, emit| emit(0, at, encoded::<U>(&model(view))));
        self.then(name, op, |before, name| Mapped { before, name, f, types: PhantomData })
            .one_to_one()
    }

    /// Emits one record for each record. If `f` returns an error, the record is quarantined. The
    /// result may borrow from the record, so its record type has to be named:
    /// `try_map::<Event, _, _>("parse", ...)`.
    pub fn try_map<U, E, F>(self, name: &str, f: F) -> Stream<U, TryMapped<C, F, U, E>>
    where
        U: Record,
        E: Display + 'static,
        F: for<'r> Fn(&'r T::View<'_>) -> Result<U::View<'r>, E> + Clone + Send + Sync + 'static,
    {
        let model = f.clone();
        let op = try_step::<T, _>(move |at, view, emit| {
            let out = model(&view).map_err(|error| error.to_string())?;
            emit(0, at, encoded::<U>(&out));
            Ok(())
        });
        self.then(name, op, |before, name| TryMapped { before, name, f, types: PhantomData })
            .one_to_one()
    }

    /// As [`Self::try_map`], for a new record that owns its data, so that no type has to be named:
    /// `parse("parse", |line| json::decode::<Event>(line))`.
    pub fn parse<U, E, F>(
        self,
        name: &str,
        f: F,
    ) -> Stream<U, impl Flow<Out = U> + use<T, C, U, E, F>>
    where
        U: Owned,
        E: Display + 'static,
        F: Fn(&T::View<'_>) -> Result<U, E> + Clone + Send + Sync + 'static,
    {
        self.try_map::<U, E, _>(name, move |view| f(view))
    }

    /// Keeps the records for which `f` returns true.
    pub fn filter<F>(self, name: &str, f: F) -> Stream<T, Filtered<C, F>>
    where
        F: Fn(&T::View<'_>) -> bool + Clone + Send + Sync + 'static,
    {
        let model = f.clone();
        let op = step::<T, _>(move |at, view, emit| {
            if model(&view) {
                emit(0, at, encoded::<T>(&view));
            }
        });
        self.then(name, op, |before, name| Filtered {
            before,
            name,
            f,
            only_inspects: false,
            types: PhantomData,
        })
    }

    /// Emits one record or none for each record.
    pub fn filter_map<U, F>(self, name: &str, f: F) -> Stream<U, FilterMapped<C, F, U>>
    where
        U: Owned,
        F: Fn(T::View<'_>) -> Option<U> + Clone + Send + Sync + 'static,
    {
        let model = f.clone();
        let op = step::<T, _>(move |at, view, emit| {
            if let Some(out) = model(view) {
                emit(0, at, encoded::<U>(&out));
            }
        });
        self.then(name, op, |before, name| FilterMapped { before, name, f, types: PhantomData })
    }

    /// Emits any number of records for each record:
    /// `flat_map::<Ref<str>, _>("split", |line, out| ...)`. The function writes them to `out`. They
    /// may borrow from the record.
    pub fn flat_map<U, F>(self, name: &str, f: F) -> Stream<U, FlatMapped<C, F, U>>
    where
        U: Record,
        F: for<'e, 'a> Fn(T::View<'a>, &mut Emitter<'e, 'a, U>) + Clone + Send + Sync + 'static,
    {
        let model = f.clone();
        let op = step::<T, _>(move |at, view, emit| {
            let mut out = |bytes: Vec<u8>| emit(0, at, bytes);
            Emitter::<U>::collect(&mut out, |emitter| model(view, emitter));
        });
        self.then(name, op, |before, name| FlatMapped { before, name, f, types: PhantomData })
    }

    /// Emits the records of an iterator for each record, as [`Iterator::flat_map`] does. They own
    /// their data, so that no type has to be named.
    pub fn flat_map_iter<U, I, F>(
        self,
        name: &str,
        f: F,
    ) -> Stream<U, impl Flow<Out = U> + use<T, C, U, I, F>>
    where
        U: Owned,
        I: IntoIterator<Item = U>,
        F: Fn(T::View<'_>) -> I + Clone + Send + Sync + 'static,
    {
        self.flat_map::<U, _>(name, move |view, out| {
            f(view).into_iter().for_each(|record| out.push(record));
        })
    }

    /// Calls `f` for each record and passes the record on. After a crash, `f` is called again for
    /// the records that are read again.
    pub fn inspect<F>(self, name: &str, f: F) -> Stream<T, impl Flow<Out = T> + use<T, C, F>>
    where
        F: Fn(&T::View<'_>) + Clone + Send + Sync + 'static,
    {
        let op = step::<T, _>(|at, view, emit| emit(0, at, encoded::<T>(&view)));
        self.then(name, op, |before, name| Filtered {
            before,
            name,
            f: move |view: &T::View<'_>| {
                f(view);
                true
            },
            only_inspects: true,
            types: PhantomData,
        })
        .one_to_one()
    }

    /// Sends the records that the operator before this call refuses, with an error or a panic, to a
    /// second stream instead of the quarantine. After a source, these are the bytes that it cannot
    /// read. After [`Self::watermarks`], they include the records that these refuse.
    ///
    /// Dead letters are output like any other: exactly once, with the epoch of their record. They
    /// do not count as quarantined, and `--on-bad-record fail` does not apply to them. If nothing
    /// reads the second stream, its records go to the quarantine.
    ///
    /// ```
    /// # use gear_core::api::{DeadLetter, SinkConnector, Sink, SourceConnector, Source, Ref};
    /// # use gear_core::dsl::App;
    /// # fn job<S, N, D>(app: &mut App, lines: S, numbers_out: N, letters_out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = Ref<str>>>,
    /// #     N: SinkConnector<Sink: Sink<In = u64>>,
    /// #     D: SinkConnector<Sink: Sink<In = DeadLetter<'static>>>,
    /// # {
    /// let (numbers, refused) = app
    ///     .source("lines", lines)
    ///     .try_map::<u64, _, _>("parse", |line| line.parse::<u64>())
    ///     .dead_letters();
    /// numbers.sink("numbers", numbers_out);
    /// refused.sink("refused", letters_out);
    /// # }
    /// ```
    #[must_use]
    pub fn dead_letters(mut self) -> (Self, Stream<DeadLetter<'static>>) {
        let output = 1 + self.draft.extra.len() as u32;
        let mut refuses = self.draft.node.0;
        match self.draft.operators.last() {
            Some(name) if !self.draft.dead_letters.iter().any(|(other, _)| other == name) => {
                self.draft
                    .extra
                    .push(port::<DeadLetter<'static>>(&alloc::format!("dead letters of {name}")));
                self.draft.dead_letters.push((name.clone(), output));
                if self.draft.timed {
                    // Those that the operator has may refuse records from the future.
                    self.draft.dead_letters.push((watermarks_of(name), output));
                }
                let mut builder = self.builder.borrow_mut();
                let nodes = &mut builder.model.nodes;
                // Watermarks of the machine's clock refuse nothing: the letters are those of the
                // operator before them.
                if matches!(nodes[refuses].op, ModelOp::Arrival) {
                    refuses = nodes[refuses].inputs[0].0;
                }
                nodes[refuses].dead_letters = Some(output);
            }
            _ => {
                let error = JobError::NoDeadLetters(self.draft.uid.clone());
                self.builder.borrow_mut().errors.push(error);
            }
        }
        let mut letters = side(&self, output, "dead-letters");
        letters.draft.node = (refuses, output);
        (self, letters)
    }

    /// Sets the number of tasks for the whole chain of operators in which this call stands, and for
    /// a sink that follows the chain.
    #[must_use]
    pub fn set_parallelism(mut self, parallelism: u32) -> Self {
        self.draft.parallelism = Some(parallelism);
        self
    }

    /// Completes the processor with a single output port. The reader of the port connects to the
    /// result.
    pub(crate) fn finish<R: Route<T> + 'static>(
        self,
        route: impl Fn(&TaskInfo) -> R + Send + Sync + 'static,
        connect: EdgeChoice,
    ) -> (SharedBuilder, UpstreamLink, DraftProcessor) {
        let Self { builder, flow, draft } = self;
        let last = draft.operators.last().unwrap_or(&draft.uid);
        // The records that `route` refuses have another type than those of the last operator, and a
        // replay finds its place by this name. But both have the same dead letters.
        let name: Arc<str> = Arc::from([EXCHANGE, last].concat());
        let mut dead_letters = draft.dead_letters.clone();
        let of_last = dead_letters.iter().find(|(operator, _)| operator == last);
        dead_letters.extend(of_last.map(|(_, port)| (name.to_string(), *port)));
        let mut outputs = Vec::from([port::<T>("out")]);
        outputs.extend(draft.extra.iter().cloned());
        let make: Factory = Arc::new(move |task, mut outputs| {
            outputs.give_dead_letters(&dead_letters);
            let name = Arc::clone(&name);
            flow.build(task, PortTail { name, route: route(task), outputs, types: PhantomData })
        });
        let from = draft.id;
        builder.borrow_mut().finish(draft.clone(), outputs, make);
        (builder, UpstreamLink { from, output: 0, connect }, draft)
    }

    /// The upstream edges for a reader that takes the records unchanged.
    pub(crate) fn readable(self) -> (SharedBuilder, Vec<UpstreamLink>, DraftProcessor) {
        if self.flow.is_only_input() && self.draft.parallelism.is_none() {
            let draft = self.draft.clone();
            return (self.builder, draft.upstream.clone(), draft);
        }
        let (builder, upstream, draft) = self.finish(|_| OneLane, EdgeChoice::Auto);
        (builder, Vec::from([upstream]), draft)
    }

    /// Ends the chain of operators, so that several operators can read the stream: clone the result
    /// for each of them.
    pub fn fork(self) -> Stream<T, FromInput<T>> {
        if self.flow.is_only_input() && self.draft.parallelism.is_none() {
            return Stream {
                builder: self.builder,
                flow: FromInput(PhantomData),
                draft: self.draft,
            };
        }
        let (builder, upstream, draft) = self.finish(|_| OneLane, EdgeChoice::Auto);
        input(builder, Vec::from([upstream]), &draft, "fork")
    }

    /// Distributes the records over all tasks: each batch goes to the next task in turn.
    pub fn rebalance(self) -> Stream<T, FromInput<T>> {
        self.exchange(Partitioner::Rebalance, "rebalance")
    }

    /// Sends each record to every task, for an operator that uses the copies. A sink would write
    /// each of them, and an aggregate count it, so the job is refused if one follows directly.
    pub fn broadcast(self) -> Stream<T, FromInput<T>> {
        self.exchange(Partitioner::Broadcast, "broadcast")
    }

    /// Sends all records to one task.
    pub fn global(self) -> Stream<T, FromInput<T>> {
        self.exchange(Partitioner::Global, "global").set_parallelism(1)
    }

    fn exchange(self, partitioner: Partitioner, name: &str) -> Stream<T, FromInput<T>> {
        let (builder, upstream, draft) = self.finish(|_| OneLane, EdgeChoice::Chosen(partitioner));
        input(builder, Vec::from([upstream]), &draft, name)
    }

    /// Sends each record to a task: `f` gets the record and the number of tasks, and returns the
    /// task's index.
    pub fn partition_by<F>(self, name: &str, f: F) -> Stream<T, FromInput<T>>
    where
        F: Fn(&T::View<'_>, usize) -> usize + Clone + Send + Sync + 'static,
    {
        let connect = EdgeChoice::Chosen(Partitioner::Custom(name.to_string()));
        let (builder, upstream, draft) = self.finish(move |_| ByFunction { f: f.clone() }, connect);
        input(builder, Vec::from([upstream]), &draft, name)
    }

    /// Splits the stream into `branches` streams. `f` returns the number of the branch that gets
    /// the record, from 0. A record for which there is no branch is quarantined.
    pub fn split<F>(self, name: &str, branches: usize, f: F) -> Vec<Stream<T, FromInput<T>>>
    where
        F: Fn(&T::View<'_>) -> usize + Clone + Send + Sync + 'static,
    {
        if !self.draft.extra.is_empty() {
            // The branches would take the ports of the processor's side outputs.
            return self.fork().split(name, branches, f);
        }
        let Self { builder, flow, mut draft } = self;
        let model = f.clone();
        let op = try_step::<T, _>(move |at, view, emit| {
            let branch = model(&view);
            if branch >= branches {
                return Err(no_branch(branch, branches));
            }
            emit(branch as u32, at, encoded::<T>(&view));
            Ok(())
        });
        {
            let mut builder = builder.borrow_mut();
            builder.claim(name, Some(draft.node));
            draft.node = builder.node(name, Vec::from([draft.node]), type_name::<T>(), op);
        }
        if draft.operators.is_empty() {
            draft.uid = name.to_string();
        }
        draft.operators.push(name.to_string());
        let shared: Arc<str> = Arc::from(name);
        let outputs = (0..branches).map(|branch| port::<T>(&alloc::format!("branch{branch}")));
        let outputs = outputs.collect();
        let make: Factory = Arc::new(move |task, outputs| {
            let (name, f) = (Arc::clone(&shared), f.clone());
            flow.build(task, SplitTail { name, f, ports: branches, outputs, types: PhantomData })
        });
        let from = draft.id;
        builder.borrow_mut().finish(draft.clone(), outputs, make);
        (0..branches as u32)
            .map(|branch| {
                let upstream = UpstreamLink { from, output: branch, connect: EdgeChoice::Auto };
                let mut stream = input(Rc::clone(&builder), Vec::from([upstream]), &draft, name);
                stream.draft.node = (draft.node.0, branch);
                stream
            })
            .collect()
    }

    /// Splits the stream into the records for which `f` returns true, and the others.
    pub fn branch<F>(self, name: &str, f: F) -> (Stream<T, FromInput<T>>, Stream<T, FromInput<T>>)
    where
        F: Fn(&T::View<'_>) -> bool + Clone + Send + Sync + 'static,
    {
        let mut branches = self.split(name, 2, move |view| usize::from(!f(view))).into_iter();
        match (branches.next(), branches.next()) {
            (Some(yes), Some(no)) => (yes, no),
            _ => unreachable!("two branches were asked for"),
        }
    }

    /// Merges this stream and another one, in no fixed order. For event time, both need
    /// [`Self::watermarks`]: windows behind the union give no result before a side without them has
    /// ended. They are refused if that side has no end.
    pub fn union<D: Flow<Out = T>>(self, name: &str, other: Stream<T, D>) -> Stream<T> {
        let timed = self.draft.timed || other.draft.timed;
        let has_times = self.draft.has_times || other.draft.has_times;
        let without = match (self.draft.timed, other.draft.timed) {
            (false, true) => Some((self.draft.uid.clone(), self.draft.node.0)),
            (true, false) => Some((other.draft.uid.clone(), other.draft.node.0)),
            _ => None,
        };
        let nodes = Vec::from([self.draft.node, other.draft.node]);
        let is_timeless = |it: &&DraftProcessor| timed && !it.timed && !it.has_times;
        let timeless = [&self.draft, &other.draft].into_iter().find(is_timeless);
        self.builder.borrow_mut().facts.timeless.extend(timeless.map(|it| it.node.0));
        let (builder, mut upstream, draft) = self.readable();
        let (_, others, _) = other.readable();
        upstream.extend(others);
        let mut stream = input(builder, upstream, &draft, name);
        (stream.draft.timed, stream.draft.has_times) = (timed, has_times);
        stream.draft.node = {
            let mut builder = stream.builder.borrow_mut();
            let node = builder.node(name, nodes, type_name::<T>(), ModelOp::Union);
            if let Some(without) = without {
                builder.note_half_timed(node, without);
            }
            node
        };
        stream
    }

    /// Sends each record to the task of its key. The following operator has state for each key. `f`
    /// returns the key as an owned value, for example an integer.
    ///
    /// The function runs twice for a record: before and after the exchange.
    pub fn key_by<K, F>(self, f: F) -> KeyedStream<K, T, C, OwnedKey<F>>
    where
        K: Key + Owned,
        F: Fn(&T::View<'_>) -> K + Clone + Send + Sync + 'static,
    {
        self.keyed(OwnedKey(f))
    }

    /// Like [`Self::key_by`], for a key that is text or bytes in the record:
    /// `key_by_ref(|word| *word)`. The key is copied only when it is new.
    pub fn key_by_ref<Q, F>(self, f: F) -> KeyedStream<Ref<Q>, T, C, BorrowedKey<F>>
    where
        Q: ?Sized + 'static,
        Ref<Q>: Key + for<'r> Record<View<'r> = &'r Q>,
        F: for<'r> Fn(&'r T::View<'_>) -> &'r Q + Clone + Send + Sync + 'static,
    {
        self.keyed(BorrowedKey(f))
    }

    /// Like [`Self::key_by`], for a key that is a text in the record:
    /// `key_by_str(|click| &click.page)`. The key is copied only when it is new, and results have
    /// it as a `&str`.
    ///
    /// A job can change from a `String` key to this and keep its state. `join_foreign`, and
    /// `distinct_count` directly after the key, need a key that owns its data.
    pub fn key_by_str<F>(self, f: F) -> KeyedStream<Ref<str>, T, C, BorrowedKey<F>>
    where
        F: for<'r> Fn(&'r T::View<'_>) -> &'r str + Clone + Send + Sync + 'static,
    {
        self.key_by_ref(f)
    }

    fn keyed<K: Key, KF: KeyFn<T, K>>(self, key: KF) -> KeyedStream<K, T, C, KF> {
        KeyedStream { stream: self, key, more: None, exchange: None, types: PhantomData }
    }

    /// Writes the records to a sink. What the sink has written and not yet made visible is stored
    /// under `name`, so do not rename it.
    pub fn sink<S>(mut self, name: &str, connector: S)
    where
        S: SinkConnector,
        S::Sink: Sink<In = T>,
    {
        let mut connector = connector;
        if let Some(places) = &mut self.builder.borrow_mut().replaced_places
            && connector.replace_rows()
        {
            places.extend(connector.place());
        }
        if connector.needs_order() {
            self.builder.borrow_mut().order_changes(name, &mut self.draft);
            self.builder.borrow_mut().note_upsert(name, self.draft.node.0);
        }
        let (builder, upstream, before) = self.readable();
        let mut builder = builder.borrow_mut();
        builder.check_copies(name, &before);
        let draft = builder.operator::<T>(name, ModelOp::Sink, upstream, &before);
        let mut draft =
            DraftProcessor { kind: Kind::Sink, parallelism: before.parallelism, ..draft };
        if connector.needs_one_task() {
            draft.make_global();
        }
        let connector = Arc::new(connector);
        let stand_in =
            builder.replacer.as_ref().and_then(|it| it.sink(name, ErasedType::of::<T>()));
        let (admin, stand_in) = match stand_in {
            Some(stand_in) => (stand_in.admin, Some(stand_in.writer)),
            None => (Arc::clone(&connector) as _, None),
        };
        builder.sinks.push(SinkInfo { name: name.to_string(), connector: admin });
        let shared: Arc<str> = Arc::from(name);
        let make: Factory = Arc::new(move |task, outputs| {
            let task = SinkTask {
                app: task.app.clone(),
                name: task.uid.clone(),
                index: task.task.index,
                parallelism: task.parallelism,
                attempt: task.attempt,
            };
            let (name, stand_in) = (Arc::clone(&shared), stand_in.clone());
            alloc::boxed::Box::new(SinkLogic::new(name, &connector, stand_in, task, outputs))
        });
        builder.finish(draft, Vec::new(), make);
    }
}

/// A stream at the input of a new processor.
pub(crate) fn input<T: Record>(
    builder: SharedBuilder,
    upstream: Vec<UpstreamLink>,
    before: &DraftProcessor,
    name: &str,
) -> Stream<T, FromInput<T>> {
    let (id, uid) = {
        let mut builder = builder.borrow_mut();
        builder.reads::<T>();
        (builder.reserve(), builder.invent(&alloc::format!("{}.{name}", before.uid)))
    };
    let draft = before.reader::<T>(id, uid, upstream);
    Stream { builder, flow: FromInput(PhantomData), draft }
}

/// A side output of a processor that is not complete yet.
pub(crate) fn side<T: Record, U: Record, C: Flow<Out = U>>(
    of: &Stream<U, C>,
    output: u32,
    name: &str,
) -> Stream<T, FromInput<T>> {
    let from: ProcessorId = of.draft.id;
    let upstream = UpstreamLink { from, output, connect: EdgeChoice::Auto };
    let mut stream = input(Rc::clone(&of.builder), Vec::from([upstream]), &of.draft, name);
    stream.draft.node = (of.draft.node.0, output);
    stream
}

impl Meta {
    /// The `Meta` of a record outside the engine.
    #[must_use]
    pub const fn at(at: EventTime) -> Self {
        Self { at, partition: 0 }
    }
}
