//! Two keyed streams that come to one operator: joins, and operators with two inputs.

use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;

use crate::api::either::Either;
use crate::api::key::Key;
use crate::api::process::Process;
use crate::api::record::{Owned, Record, encoded, type_name};
use crate::common::dag::LATE_OUTPUT;
use crate::dataplane::flow::chain::stages::{Tag, ToLeft, ToRight};
use crate::dataplane::flow::chain::tail::{EitherKey, KeyFn};
use crate::dataplane::flow::operators::aggregate::scan::Scan;
use crate::dataplane::flow::operators::join::as_of::DeletesEncoded;
use crate::dataplane::flow::operators::join::interval::{
    Inner, JoinKind, JoinResults, Left, Outer, Partners, decode,
};
use crate::dataplane::flow::operators::window::{LATE_PORT, Windows};
use crate::dsl::builder::JobError;
use crate::dsl::chain::{Flow, FromInput, Joined, Ordered, Processed, Tagged, WithLate};
use crate::dsl::expiring::ExpiringStream;
use crate::dsl::keyed::{KeyedStream, key_bytes};
use crate::dsl::model::ModelOp;
use crate::dsl::stream::{Stream, port, side, step};
use crate::dsl::window::{TimeWindows, Tumbling, WindowKind};
use crate::time::Duration;

/// Partners whose event times are near each other, for [`KeyedStream::join`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Within {
    before: Duration,
    after: Duration,
}

impl Within {
    /// The right record is at most `span` earlier or later than the left one.
    #[must_use]
    pub const fn of(span: Duration) -> Self {
        Self { before: span, after: span }
    }

    /// The right record is at most `span` later than the left one, and not earlier.
    #[must_use]
    pub const fn after(span: Duration) -> Self {
        Self { before: Duration::ZERO, after: span }
    }

    /// The right record is at most `span` earlier than the left one, and not later.
    #[must_use]
    pub const fn before(span: Duration) -> Self {
        Self { before: span, after: Duration::ZERO }
    }

    /// The right record is at most `before` earlier and `after` later than the left one.
    #[must_use]
    pub const fn between(before: Duration, after: Duration) -> Self {
        Self { before, after }
    }
}

/// The newest right record of the key at the time of the left one, for [`KeyedStream::join`]: the
/// one with the latest event time that is not later.
///
/// A left record is emitted when the clock has passed it, with its own event time. So the result
/// does not depend on which of the two streams is ahead. If the right one changes rarely, add
/// [`idle_after`](crate::clock::Watermarks::idle_after) to its watermarks: it holds the clock back.
/// If several right records have the same time, the later one in files counts, and otherwise the
/// one that came last.
///
/// A right record that comes after the clock has passed its time counts for the left records that
/// follow. It is late only if there is a newer one, or if it is too old for [`Self::within`]. If
/// left records that would have got it were emitted before, the quarantine keeps it too. With
/// thousands of keys, or after a restart, that can be a row which no result has missed.
///
/// [`JoinedStream::with_deletions`] lets right records delete their key.
///
/// A right stream from files that end needs no watermarks. It is read to its end before the first
/// result. Records without event time are earlier than all left ones, so [`Self::within`] needs
/// one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AsOf {
    within: Option<Duration>,
}

impl AsOf {
    /// Takes the newest right record, however old it is. It is kept until a newer one comes.
    #[must_use]
    pub const fn event_time() -> Self {
        Self { within: None }
    }

    /// Only a right record that is at most this much earlier than the left one is its partner. It
    /// is forgotten afterwards.
    #[must_use]
    pub const fn within(mut self, span: Duration) -> Self {
        self.within = Some(span);
        self
    }
}

impl From<AsOf> for Partners {
    fn from(as_of: AsOf) -> Self {
        Self::AsOf { within: as_of.within }
    }
}

impl From<Within> for Partners {
    fn from(within: Within) -> Self {
        Self::Within { before: within.before, after: within.after }
    }
}

impl From<Tumbling> for Partners {
    fn from(windows: Tumbling) -> Self {
        Self::Window(Windows::from(windows).into())
    }
}

impl From<TimeWindows> for Partners {
    fn from(windows: TimeWindows) -> Self {
        Self::Window(windows.0)
    }
}

/// Two keyed streams whose records come to one operator, as [`Either`].
pub struct EitherStream<K, T, U, C, D, KF, KG>
where
    K: Key,
    T: Record,
    U: Record,
    C: Flow<Out = T>,
    D: Flow<Out = U>,
    KF: KeyFn<T, K>,
    KG: KeyFn<U, K>,
{
    pub(crate) keyed: KeyedStream<K, Either<T, U>, Tagged<C, ToLeft<U>>, EitherKey<KF, KG>>,
    types: PhantomData<fn() -> D>,
}

/// Two keyed streams that are joined. The next call says which results there are.
pub struct JoinedStream<K, T, U, C, D, KF, KG>
where
    K: Key,
    T: Record,
    U: Record,
    C: Flow<Out = T>,
    D: Flow<Out = U>,
    KF: KeyFn<T, K>,
    KG: KeyFn<U, K>,
{
    both: EitherStream<K, T, U, C, D, KF, KG>,
    partners: Partners,
    deletes: Option<DeletesEncoded>,
    /// True if the right records are a table, and come in the order of their input.
    is_in_order: bool,
}

/// The model of an operator that makes records those of one of two inputs.
pub(crate) fn tagging<T: Record, S: Tag<T>>() -> ModelOp {
    step::<T, _>(|at, view, emit| emit(0, at, encoded::<S::Out>(&S::tag(view))))
}

impl<T: Record, C: Flow<Out = T>> Stream<T, C> {
    /// Makes the records those of one of two inputs.
    fn tagged<S: Tag<T>>(self) -> Stream<S::Out, Tagged<C, S>> {
        let Self { builder, flow, mut draft } = self;
        let op = tagging::<T, S>();
        draft.node =
            builder.borrow_mut().node(&draft.uid, Vec::from([draft.node]), type_name::<T>(), op);
        Stream { builder, flow: Tagged { before: flow, types: PhantomData }, draft }
    }
}

impl<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> KeyedStream<K, T, C, KF> {
    /// Brings the records of two streams to one operator, by their keys. It gets them as
    /// [`Either`], in no fixed order: for that of event time, call [`EitherStream::in_order`]. For
    /// pairs of records, [`Self::join`] is simpler.
    ///
    /// ```
    /// # use gear_core::api::{Either, SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::dsl::App;
    /// # fn job<S, D>(app: &mut App, [amounts, rates]: [S; 2], out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = (u8, u64)>>,
    /// #     D: SinkConnector<Sink: Sink<In = u64>>,
    /// # {
    /// // Multiplies each amount by the newest rate of its currency. An amount that comes before
    /// // the first rate has no result. A join with `AsOf` waits for the rates of its time.
    /// let rates = app.source("rates", rates).key_by(|(currency, _)| *currency);
    /// app.source("amounts", amounts)
    ///     .key_by(|(currency, _)| *currency)
    ///     .either(rates)
    ///     .scan("convert", None, |rate: &mut Option<u64>, record| match record {
    ///         Either::Left((_, amount)) => rate.map(|rate| amount * rate),
    ///         Either::Right((_, newest)) => {
    ///             *rate = Some(newest);
    ///             None
    ///         }
    ///     })
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn either<U: Record, D: Flow<Out = U>, KG: KeyFn<U, K>>(
        self,
        other: KeyedStream<K, U, D, KG>,
    ) -> EitherStream<K, T, U, C, D, KF, KG> {
        let timed = [self.stream.draft.timed, other.stream.draft.timed];
        let has_times = self.stream.draft.has_times || other.stream.draft.has_times;
        let names = [self.stream.draft.uid.clone(), other.stream.draft.uid.clone()];
        let key = EitherKey(self.key, other.key);
        let right = other.stream.tagged::<ToRight<T>>();
        let right_node = right.draft.node;
        let (_, upstream, _) = right.finish_keyed::<K, _>(key.clone());
        let mut stream = self.stream.tagged::<ToLeft<U>>();
        {
            let mut builder = stream.builder.borrow_mut();
            let name = [names[0].as_str(), " and ", &names[1]].concat();
            let inputs = Vec::from([stream.draft.node, right_node]);
            let node = builder.node(&name, inputs, type_name::<Either<T, U>>(), ModelOp::Union);
            let [left_name, right_name] = names;
            match timed {
                [true, false] => builder.note_half_timed(node, (right_name, right_node.0)),
                [false, true] => builder.note_half_timed(node, (left_name, stream.draft.node.0)),
                _ => {}
            }
            stream.draft.node = node;
        }
        stream.draft.timed = timed[0] || timed[1];
        stream.draft.has_times = has_times;
        let keyed =
            KeyedStream { stream, key, more: Some(upstream), exchange: None, types: PhantomData };
        EitherStream { keyed, types: PhantomData }
    }

    /// Joins the records of two streams that have the same key. `partners` says how near their
    /// event times have to be: [`Within`] a span of each other, or in one window of [`Tumbling`] or
    /// [`TimeWindows`]. With [`AsOf`], each left record gets the right one that was the newest at
    /// its time.
    ///
    /// A pair is emitted when its second record comes, with the later event time of both. A record
    /// without a partner is emitted when none can follow any more. A record that is earlier than
    /// the task's clock is late: it joins nothing, and goes to `.late()`. In windows, a record is
    /// late when its window is over, and all results have the last time of their window. [`AsOf`]
    /// says when a right record is late there.
    ///
    /// Windows of a join take no `.allowed_lateness(..)`; use a larger watermark delay instead. The
    /// join keeps each record until no partner can follow any more. That time is the event time of
    /// a result without a partner. To find the partners of a record, Gear reads the records of its
    /// key in the time in which partners can be, and in up to an eighth of this time before and
    /// after it.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::clock::Watermarks;
    /// # use gear_core::dsl::{App, Within};
    /// # use gear_core::time::{hours, minutes};
    /// # type Order = (u64, String);
    /// # fn job<S, D>(app: &mut App, [orders, payments]: [S; 2], out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = Order>>,
    /// #     D: SinkConnector<Sink: Sink<In = (Order, Option<Order>)>>,
    /// # {
    /// let watermarks = Watermarks::bounded(minutes(1));
    /// let payments =
    ///     app.source("payments", payments).watermarks(watermarks.clone()).key_by(|it| it.0);
    /// app.source("orders", orders)
    ///     .watermarks(watermarks)
    ///     .key_by(|order| order.0)
    ///     .join(payments, Within::after(hours(1)))
    ///     .left("paid")
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn join<U: Record, D: Flow<Out = U>, KG: KeyFn<U, K>>(
        self,
        mut other: KeyedStream<K, U, D, KG>,
        partners: impl Into<Partners>,
    ) -> JoinedStream<K, T, U, C, D, KF, KG> {
        let partners = partners.into();
        if matches!(partners, Partners::AsOf { within: Some(_) }) && !other.stream.draft.has_times {
            let error = JobError::AgeWithoutTime(other.stream.draft.uid.clone());
            other.stream.builder.borrow_mut().errors.push(error);
        }
        let is_in_order = matches!(partners, Partners::AsOf { .. }) && other.keep_order();
        JoinedStream { both: self.either(other), partners, deletes: None, is_in_order }
    }
}

impl<K, T, U, C, D, KF, KG> EitherStream<K, T, U, C, D, KF, KG>
where
    K: Key,
    T: Record,
    U: Record,
    C: Flow<Out = T>,
    D: Flow<Out = U>,
    KF: KeyFn<T, K>,
    KG: KeyFn<U, K>,
{
    /// Removes the state of a key when no record of either stream has come for the key for this
    /// time.
    ///
    /// ```
    /// # use gear_core::api::{Either, SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::dsl::App;
    /// # use gear_core::time::hours;
    /// # fn job<S, D>(app: &mut App, [clicks, names]: [S; 2], out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = (u64, String)>>,
    /// #     D: SinkConnector<Sink: Sink<In = String>>,
    /// # {
    /// // Names the user of each click, if the user has logged in during the last hour.
    /// let names = app.source("names", names).key_by(|(user, _)| *user);
    /// app.source("clicks", clicks)
    ///     .key_by(|(user, _)| *user)
    ///     .either(names)
    ///     .time_to_live(hours(1))
    ///     .scan("named", None, |name: &mut Option<String>, record| match record {
    ///         Either::Left((_, page)) => name.as_ref().map(|name| format!("{name}: {page}")),
    ///         Either::Right((_, newest)) => {
    ///             *name = Some(newest);
    ///             None
    ///         }
    ///     })
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn time_to_live(
        self,
        after: Duration,
    ) -> ExpiringStream<K, Either<T, U>, impl Flow<Out = Either<T, U>>, EitherKey<KF, KG>> {
        self.keyed.time_to_live(after)
    }

    /// Groups the records of both streams into windows, as [`KeyedStream::window`] does: one value
    /// has all of them. For pairs of records, [`KeyedStream::join`] is simpler.
    ///
    /// ```
    /// # use gear_core::api::{Either, SinkConnector, Sink, SourceConnector, Source, Window};
    /// # use gear_core::clock::Watermarks;
    /// # use gear_core::dsl::{App, Tumbling};
    /// # use gear_core::time::{hours, minutes};
    /// # fn job<S, D>(app: &mut App, [visits, orders]: [S; 2], out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = (u64, String)>>,
    /// #     D: SinkConnector<Sink: Sink<In = (u64, Window, (u64, u64))>>,
    /// # {
    /// // How many visits and how many orders each shop has had in each hour.
    /// let watermarks = Watermarks::bounded(minutes(1));
    /// let orders =
    ///     app.source("orders", orders).watermarks(watermarks.clone()).key_by(|(shop, _)| *shop);
    /// app.source("visits", visits)
    ///     .watermarks(watermarks)
    ///     .key_by(|(shop, _)| *shop)
    ///     .either(orders)
    ///     .window(Tumbling::of(hours(1)))
    ///     .fold("per-hour", (0, 0), |(visits, orders), record| match record {
    ///         Either::Left(_) => *visits += 1,
    ///         Either::Right(_) => *orders += 1,
    ///     })
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn window<W: WindowKind>(
        self,
        windows: W,
    ) -> W::Grouped<K, Either<T, U>, Tagged<C, ToLeft<U>>, EitherKey<KF, KG>> {
        self.keyed.window(windows)
    }

    /// Puts the records of both streams in the order of their event times, for each key, as
    /// [`KeyedStream::in_order`] does. So the results do not depend on which stream is ahead. If a
    /// record of each stream has the same time, the one that came first stays first.
    ///
    /// An operator behind a further `key_by` of the same key gets them in this order.
    ///
    /// ```
    /// # use gear_core::api::{Either, SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::clock::Watermarks;
    /// # use gear_core::dsl::App;
    /// # use gear_core::time::seconds;
    /// # fn job<S, D>(app: &mut App, [deposits, withdrawals]: [S; 2], out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = (u64, i64)>>,
    /// #     D: SinkConnector<Sink: Sink<In = u64>>,
    /// # {
    /// // The accounts from which more was taken than they had at that time.
    /// let watermarks = Watermarks::bounded(seconds(5));
    /// let withdrawals = app
    ///     .source("withdrawals", withdrawals)
    ///     .watermarks(watermarks.clone())
    ///     .key_by(|(account, _)| *account);
    /// app.source("deposits", deposits)
    ///     .watermarks(watermarks)
    ///     .key_by(|(account, _)| *account)
    ///     .either(withdrawals)
    ///     .in_order("sorted")
    ///     .key_by(|record| match record {
    ///         Either::Left((account, _)) | Either::Right((account, _)) => *account,
    ///     })
    ///     .scan("overdrawn", 0, |balance: &mut i64, record| match record {
    ///         Either::Left((_, cents)) => {
    ///             *balance += cents;
    ///             None
    ///         }
    ///         Either::Right((account, cents)) => {
    ///             *balance -= cents;
    ///             (*balance < 0).then_some(account)
    ///         }
    ///     })
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn in_order(
        self,
        name: &str,
    ) -> Stream<Either<T, U>, Ordered<Either<T, U>, K, EitherKey<KF, KG>>> {
        self.keyed.in_order(name)
    }

    /// Changes a state of each key with each record of both streams, and emits the records that `f`
    /// returns, as [`KeyedStream::scan`] does. The state is kept for ever, unless
    /// [`Self::time_to_live`] comes before.
    pub fn scan<S, V, I, F>(
        self,
        name: &str,
        initial: S,
        f: F,
    ) -> Stream<V, WithLate<Scan<K, Either<T, U>, S, V, F>, EitherKey<KF, KG>>>
    where
        S: Owned + Sync,
        V: Owned,
        I: IntoIterator<Item = V>,
        F: Fn(&mut S, <Either<T, U> as Record>::View<'_>) -> I + Clone + Send + Sync + 'static,
    {
        self.keyed.scan(name, initial, f)
    }

    /// Runs an operator of your own, with state and timers for each key.
    pub fn process<R>(
        self,
        name: &str,
        process: R,
    ) -> Stream<R::Out, Processed<R, EitherKey<KF, KG>>>
    where
        R: Process<Key = K, In = Either<T, U>>,
    {
        self.keyed.process(name, process)
    }
}

type JoinOutput<T, U, K, KF, KG, M> =
    Stream<<M as JoinResults<T, U>>::Out, Joined<T, U, K, EitherKey<KF, KG>, M>>;

impl<K, T, U, C, D, KF, KG> JoinedStream<K, T, U, C, D, KF, KG>
where
    K: Key,
    T: Record,
    U: Record,
    C: Flow<Out = T>,
    D: Flow<Out = U>,
    KF: KeyFn<T, K>,
    KG: KeyFn<U, K>,
{
    /// In a join with [`AsOf`], a right record for which `deletes` is true deletes the row of its
    /// key: left records have no partner from its time on, until the next right one.
    ///
    /// The join keeps only the time of the deletion, so that an older row which comes afterwards is
    /// late. It forgets that time after 24 hours of event time, or after [`AsOf::within`]. The
    /// job warns about a row that may have brought a deleted key back after these 24 hours.
    ///
    /// The join does not know that key any more, so it counts each row of an unknown key that is
    /// older than a forgotten deletion. After a restart, it counts each one that was 24 hours
    /// behind the watermark by then.
    #[must_use]
    pub fn with_deletions<F>(mut self, deletes: F) -> Self
    where
        F: Fn(&U::View<'_>) -> bool + Send + Sync + 'static,
    {
        self.deletes = Some(Arc::new(move |right: &[u8]| deletes(&decode::<U>(right))));
        self
    }

    /// Emits each pair.
    pub fn inner(self, name: &str) -> JoinOutput<T, U, K, KF, KG, Inner> {
        self.matching(name)
    }

    /// Emits each pair, and each left record without a partner.
    pub fn left(self, name: &str) -> JoinOutput<T, U, K, KF, KG, Left>
    where
        U: Owned,
    {
        self.matching(name)
    }

    /// Emits each pair, and each record without a partner.
    pub fn outer(self, name: &str) -> JoinOutput<T, U, K, KF, KG, Outer>
    where
        T: Owned,
        U: Owned,
    {
        self.matching(name)
    }

    fn matching<M: JoinResults<T, U>>(self, name: &str) -> JoinOutput<T, U, K, KF, KG, M> {
        let Self { both: EitherStream { keyed, .. }, partners, deletes, is_in_order } = self;
        {
            let mut builder = keyed.stream.builder.borrow_mut();
            if matches!(partners, Partners::AsOf { .. }) {
                builder.accept_table(keyed.stream.draft.node.0);
                if M::KIND == JoinKind::Outer {
                    builder.errors.push(JobError::OuterAsOf(name.to_string()));
                }
            } else if deletes.is_some() {
                builder.errors.push(JobError::DeletionsWithoutTable(name.to_string()));
            }
            builder.check_time(name, &keyed.stream.draft, true);
            if let Partners::Window(spans) = &partners {
                if spans.is_empty() {
                    builder.errors.push(JobError::EmptyWindow(name.to_string()));
                }
                if !spans.is_disjoint() || !spans.lateness().is_zero() {
                    builder.errors.push(JobError::JoinWindows(name.to_string()));
                }
                builder.check_gaps(name, spans);
            }
        }
        let key = key_bytes::<Either<T, U>, K, _>(&keyed.key);
        let kind = if deletes.is_some() { JoinKind::Left } else { M::KIND };
        let mut op = ModelOp::Join { key, partners: partners.clone(), kind };
        // For the reference model, deletions are rows, and a second operator takes them out.
        let pairs = deletes.clone().map(|deletes| {
            let join = core::mem::replace(&mut op, without_deleted::<T, U, M>(deletes));
            let (both, reads) = (Vec::from([keyed.stream.draft.node]), type_name::<Either<T, U>>());
            keyed.stream.builder.borrow_mut().pairs_node(name, both, reads, join)
        });
        let key = keyed.key.clone();
        let flow = Joined {
            name: Arc::from(name),
            key,
            partners,
            deletes,
            is_in_order,
            types: PhantomData,
        };
        let joined = keyed.head(name, op, Vec::from([port::<Either<T, U>>(LATE_OUTPUT)]), flow);
        if let Some(pairs) = pairs {
            joined.builder.borrow_mut().model.nodes[joined.draft.node.0].inputs =
                Vec::from([pairs]);
        }
        joined
    }
}

/// The model of an operator that gets the results of a left join, and drops deleted partners.
fn without_deleted<T: Record, U: Record, M: JoinResults<T, U>>(deletes: DeletesEncoded) -> ModelOp {
    ModelOp::Step(Arc::new(move |at, mut pair, emit| {
        let left = T::decode(&mut pair).expect("the model encoded it");
        let result = match pair {
            [1, right @ ..] if !deletes(right) => Some(M::pair(left, decode::<U>(right))),
            _ => M::left(left),
        };
        if let Some(result) = result {
            emit(0, at, encoded::<M::Out>(&result));
        }
        Ok(())
    }))
}

impl<T, U, K, KF, M> Stream<M::Out, Joined<T, U, K, KF, M>>
where
    T: Record,
    U: Record,
    K: Key,
    KF: KeyFn<Either<T, U>, K>,
    M: JoinResults<T, U>,
{
    /// The records that came too late, as [`KeyedStream::join`] says. They have joined nothing. If
    /// you do not use this stream, the quarantine keeps them.
    #[must_use]
    pub fn late(&self) -> Stream<Either<T, U>, FromInput<Either<T, U>>> {
        side(self, LATE_PORT as u32, "late")
    }
}
