//! Joins of two tables, of which the rows of one name a row of the other.

use alloc::boxed::Box;
use alloc::rc::Rc;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;

use crate::api::either::Either;
use crate::api::key::Key;
use crate::api::record::{Owned, Record, encoded, type_name};
use crate::common::dag::LATE_OUTPUT;
use crate::dataplane::flow::chain::push::Push;
use crate::dataplane::flow::chain::stages::{ToLeft, ToRight};
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::logic::{Logic, TaskInfo};
use crate::dataplane::flow::operators::join::foreign_key::{
    ForeignKey, ForeignKeyJoin, LeftChange, LeftRows, PairFn,
};
use crate::dataplane::flow::operators::join::interval::{JoinKind, decode};
use crate::dataplane::flow::operators::join::newest::{LeftKey, NewestResults, VersionedRow};
use crate::dataplane::flow::operators::join::table::IsDeleteFn;
use crate::dataplane::flow::operators::process::SIDE_PORT;
use crate::dsl::builder::DraftProcessor;
use crate::dsl::chain::{Flow, FromInput, Processed};
use crate::dsl::join::{EitherStream, tagging};
use crate::dsl::keyed::{KeyedStream, key_bytes};
use crate::dsl::model::{ModelKey, ModelOp};
use crate::dsl::stream::{Stream, side, step};
use crate::time::Duration;

/// Two tables that are joined by a foreign key; made by [`KeyedStream::join_foreign`]. The next
/// call says which results there are.
pub struct ForeignStream<P, T, C, KF, F, U, D, KG, G>
where
    P: Key,
    T: Record,
    C: Flow<Out = T>,
    KF: KeyFn<T, P>,
    F: Key,
    U: Record,
    D: Flow<Out = U>,
    KG: KeyFn<U, F>,
{
    rows: KeyedStream<P, T, C, KF>,
    others: KeyedStream<F, U, D, KG>,
    foreign: G,
    time_to_live: Option<Duration>,
}

/// Two tables that are joined by a foreign key, and whose rows can be deleted; made by
/// [`ForeignStream::with_deletions`]. The next call says which results there are.
///
/// Each result has the left key, and replaces the one before of this key. `None` takes that back.
pub struct DeletingStream<P, T, C, KF, F, U, D, KG, G>
where
    P: Key,
    T: Record,
    C: Flow<Out = T>,
    KF: KeyFn<T, P>,
    F: Key,
    U: Record,
    D: Flow<Out = U>,
    KG: KeyFn<U, F>,
{
    tables: ForeignStream<P, T, C, KF, F, U, D, KG, G>,
    deletes: (IsDeleteFn<T>, IsDeleteFn<U>),
}

impl<P: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, P>> KeyedStream<P, T, C, KF> {
    /// Joins two tables, of which the rows of the left one name a row of the right one: orders and
    /// their customers. A table is a stream in which each record replaces the one before of its
    /// key. `foreign` returns the key of the right row.
    ///
    /// A result is emitted for each left row that has changed, and for all left rows that name a
    /// right row that has changed. It replaces the one before of the same left key. Changes count
    /// in the order of event time, when the clock has passed them. If several records of a key have
    /// the same time, the later one in files counts, and otherwise the one that came last.
    ///
    /// A record that is earlier than the task's clock is a change at the time of the clock. It is
    /// late only if the join has a newer one of its key, or if its time to live is over. Then it
    /// changes nothing, and goes to `.late()`.
    ///
    /// **Cost.** Two exchanges for a left record, and one for each result: the operator
    /// `NAME.results` keeps two times for each left key, so that the result of an older record
    /// never wins. A right record that changes emits all left records that name it.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::clock::Watermarks;
    /// # use gear_core::dsl::App;
    /// # use gear_core::time::minutes;
    /// /// An order, and its customer.
    /// type Order = (u64, u64);
    /// /// A customer, and the name.
    /// type Customer = (u64, String);
    ///
    /// # fn job<S, R, D>(app: &mut App, orders: S, customers: R, out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = Order>>,
    /// #     R: SourceConnector<Source: Source<Out = Customer>>,
    /// #     D: SinkConnector<Sink: Sink<In = (Order, Customer)>>,
    /// # {
    /// let watermarks = Watermarks::bounded(minutes(1));
    /// let customers =
    ///     app.source("customers", customers).watermarks(watermarks.clone()).key_by(|it| it.0);
    /// app.source("orders", orders)
    ///     .watermarks(watermarks)
    ///     .key_by(|order| order.0)
    ///     .join_foreign(customers, |order| order.1)
    ///     .inner("with-customer")
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn join_foreign<F, U, D, KG, G>(
        self,
        others: KeyedStream<F, U, D, KG>,
        foreign: G,
    ) -> ForeignStream<P, T, C, KF, F, U, D, KG, G>
    where
        P: Owned,
        T: Owned,
        F: Key + Owned,
        U: Owned,
        D: Flow<Out = U>,
        KG: KeyFn<U, F>,
        G: Fn(&T) -> F + Clone + Send + Sync + 'static,
    {
        ForeignStream { rows: self, others, foreign, time_to_live: None }
    }
}

/// The last step of a join by a foreign key, at the head of a task.
#[derive(Clone)]
pub struct ForeignJoinHead<P, T, U, O> {
    newest: Processed<NewestResults<P, O>, LeftKey>,
    /// The step before, which has the late records.
    lookup: DraftProcessor,
    types: PhantomData<fn() -> (T, U)>,
}

impl<P: Key + Owned, T: Owned, U: Owned, O: Owned> Flow for ForeignJoinHead<P, T, U, O> {
    type Out = O;

    fn build<N: Push<O> + 'static>(&self, task: &TaskInfo, next: N) -> Box<dyn Logic> {
        self.newest.build(task, next)
    }
}

type ForeignJoined<P, T, U, O> = Stream<O, ForeignJoinHead<P, T, U, O>>;
/// A join whose results can be taken back. `R` is what it has of the right row.
type RetractingJoin<P, T, U, R> = ForeignJoined<P, T, U, (P, Option<(T, R)>)>;

impl<P, T, C, KF, F, U, D, KG, G> ForeignStream<P, T, C, KF, F, U, D, KG, G>
where
    P: Key + Owned,
    T: Owned,
    C: Flow<Out = T>,
    KF: KeyFn<T, P>,
    F: Key + Owned,
    U: Owned,
    D: Flow<Out = U>,
    KG: KeyFn<U, F>,
    G: Fn(&T) -> F + Clone + Send + Sync + 'static,
{
    /// Forgets a row of either table when no newer one has come for its key for this time. Without
    /// this call, the newest row of each key is kept for ever.
    #[must_use]
    pub fn time_to_live(mut self, after: Duration) -> Self {
        self.time_to_live = Some(after);
        self
    }

    /// Lets rows delete their key: those of the left table for which `left` is true, and those of
    /// the right one for which `right` is. The join then takes back the results of deleted rows.
    /// The function for the foreign key also gets left rows that delete, and may return any key.
    ///
    /// The join keeps only the time of a deletion, so that an older row which comes afterwards is
    /// late. It forgets that time after 24 hours of event time, or after [`Self::time_to_live`].
    /// The job warns about a row that may have brought a deleted key back after these 24 hours.
    ///
    /// If an order names another customer, its results can overtake each other. The one with the
    /// latest event time is the newest one. For a sink that keeps the last one to arrive, put
    /// `.key_by(|(order, _)| *order).in_order(name)` before it.
    pub fn with_deletions(
        self,
        left: impl Fn(&T) -> bool + Send + Sync + 'static,
        right: impl Fn(&U) -> bool + Send + Sync + 'static,
    ) -> DeletingStream<P, T, C, KF, F, U, D, KG, G> {
        let left: IsDeleteFn<T> = Arc::new(left);
        let right: IsDeleteFn<U> = Arc::new(right);
        DeletingStream { tables: self, deletes: (left, right) }
    }

    /// Emits each left row with its right one, if there is one.
    pub fn inner(self, name: &str) -> ForeignJoined<P, T, U, (T, U)> {
        self.matching::<(T, U)>(name, JoinKind::Inner, None, |_, left, right| left.zip(right))
    }

    /// Emits each left row, with its right one if there is one.
    pub fn left(self, name: &str) -> ForeignJoined<P, T, U, (T, Option<U>)> {
        self.matching::<(T, Option<U>)>(name, JoinKind::Left, None, |_, left, right| {
            Some((left?, right))
        })
    }

    /// `kind` is that of the join in the reference model.
    fn matching<O: Owned>(
        self,
        name: &str,
        kind: JoinKind,
        deletes: Option<(IsDeleteFn<T>, IsDeleteFn<U>)>,
        pairing: PairFn<P, T, U, O>,
    ) -> ForeignJoined<P, T, U, O> {
        let Self { mut rows, mut others, foreign, time_to_live } = self;
        let (are_rows_in_order, are_others_in_order) = (rows.keep_order(), others.keep_order());
        let builder = Rc::clone(&rows.stream.builder);
        let (left, right) = (&rows.stream.draft, &others.stream.draft);
        // For the reference model, the whole join is one operator.
        let mut inputs = {
            let mut builder = builder.borrow_mut();
            for side in [left, right] {
                match time_to_live {
                    Some(_) => builder.check_time(name, side, false),
                    None => builder.check_watermarks(name, side, false),
                }
            }
            if let Some(after) = time_to_live {
                builder.check_time_to_live(name, after);
            }
            let tagged = tagging::<T, ToLeft<U>>();
            let of_left = [name, ".left"].concat();
            let left = builder.node(&of_left, Vec::from([left.node]), type_name::<T>(), tagged);
            let tagged = tagging::<U, ToRight<T>>();
            let of_right = [name, ".right"].concat();
            let right = builder.node(&of_right, Vec::from([right.node]), type_name::<U>(), tagged);
            Vec::from([left, right])
        };
        let (left_deletes, right_deletes) = deletes.clone().unzip();
        let (reference, is_gone) = (foreign.clone(), left_deletes.clone());
        let reference: ModelKey = Arc::new(move |row| {
            let row: T = decode::<T>(row);
            let mut key = encoded::<F>(&reference(&row));
            // With a further byte it is the key of no right row.
            key.extend(is_gone.as_ref().is_some_and(|is_gone| is_gone(&row)).then_some(0_u8));
            key
        });
        let primary = key_bytes::<T, P, KF>(&rows.key);
        let other = key_bytes::<U, F, KG>(&others.key);
        let mut op = ModelOp::Foreign { primary, foreign: reference, other, time_to_live, kind };
        if let Some((left, right)) = deletes {
            // For the reference model, deletions are rows, and a second operator takes them out.
            let key = rows.key.clone();
            let results = step::<(T, Option<U>), _>(move |at, (row, other), emit| {
                let key: P = key.key(&row);
                let row = Some(row).filter(|row| !left(row));
                if let Some(result) = pairing(key, row, other.filter(|other| !right(other))) {
                    emit(0, at, encoded::<O>(&result));
                }
            });
            let reads = type_name::<Either<T, U>>();
            let join = core::mem::replace(&mut op, results);
            inputs = Vec::from([builder.borrow_mut().pairs_node(name, inputs, reads, join)]);
        }
        let moves = LeftRows::<P, T, F, G>::new(
            foreign,
            left_deletes.clone(),
            time_to_live,
            are_rows_in_order,
        );
        let nothing = step::<T, _>(|_, _, _| {});
        let changes = rows.processed(&[name, ".rows"].concat(), moves, nothing, "side");
        let changes: KeyedStream<F, LeftChange<F, P, T>, _, _> = KeyedStream {
            stream: changes,
            key: ForeignKey,
            more: None,
            exchange: None,
            types: PhantomData,
        };
        let EitherStream { keyed, .. } = changes.either(others);
        let lookup = ForeignKeyJoin::<F, P, T, U, O>::new(
            pairing,
            left_deletes,
            right_deletes,
            time_to_live,
            are_others_in_order,
        );
        let joined = keyed.processed(name, lookup, op, LATE_OUTPUT);
        builder.borrow_mut().model.nodes[joined.draft.node.0].inputs = inputs;
        builder.borrow_mut().note_updates(joined.draft.node);
        newest::<P, T, U, O, _>(name, joined, time_to_live)
    }
}

/// Adds the last step to the join `name`.
fn newest<P: Key + Owned, T: Owned, U: Owned, O: Owned, C: Flow<Out = VersionedRow<P, O>>>(
    name: &str,
    stream: Stream<VersionedRow<P, O>, C>,
    time_to_live: Option<Duration>,
) -> ForeignJoined<P, T, U, O> {
    let lookup = stream.draft.clone();
    let results: KeyedStream<P, _, _, _> =
        KeyedStream { stream, key: LeftKey, more: None, exchange: None, types: PhantomData };
    let (name, process) = ([name, ".results"].concat(), NewestResults::<P, O>::new(time_to_live));
    // In the reference model, the step before has only the newest results already.
    let Stream { builder, flow, draft } = results.processed(&name, process, ModelOp::Union, "side");
    builder.borrow_mut().same_parallelism.insert(draft.id, lookup.id);
    Stream { builder, flow: ForeignJoinHead { newest: flow, lookup, types: PhantomData }, draft }
}

impl<P, T, C, KF, F, U, D, KG, G> DeletingStream<P, T, C, KF, F, U, D, KG, G>
where
    P: Key + Owned,
    T: Owned,
    C: Flow<Out = T>,
    KF: KeyFn<T, P>,
    F: Key + Owned,
    U: Owned,
    D: Flow<Out = U>,
    KG: KeyFn<U, F>,
    G: Fn(&T) -> F + Clone + Send + Sync + 'static,
{
    /// As [`ForeignStream::time_to_live`]. The results of a row that expires are not taken back.
    #[must_use]
    pub fn time_to_live(self, after: Duration) -> Self {
        Self { tables: self.tables.time_to_live(after), deletes: self.deletes }
    }

    /// Emits each left key with its row and the right one; with `None` if one of them is missing.
    pub fn inner(self, name: &str) -> RetractingJoin<P, T, U, U> {
        let Self { tables, deletes } = self;
        tables.matching::<(P, Option<(T, U)>)>(
            name,
            JoinKind::Left,
            Some(deletes),
            |key, left, right| Some((key, left.zip(right))),
        )
    }

    /// Emits each left key with its row, and the right one if there is one; with `None` if the left
    /// row was deleted.
    pub fn left(self, name: &str) -> RetractingJoin<P, T, U, Option<U>> {
        let Self { tables, deletes } = self;
        tables.matching::<(P, Option<(T, Option<U>)>)>(
            name,
            JoinKind::Left,
            Some(deletes),
            |key, left, right| Some((key, left.map(|left| (left, right)))),
        )
    }
}

impl<P: Key + Owned, T: Owned, U: Owned, O: Owned> Stream<O, ForeignJoinHead<P, T, U, O>> {
    /// The records that came after a newer one of their key, or after their time to live. They have
    /// changed nothing. If you do not use this stream, the quarantine keeps them.
    #[must_use]
    pub fn late(&self) -> Stream<Either<T, U>, FromInput<Either<T, U>>> {
        self.of_lookup("late")
    }

    /// The same records as [`Self::late`].
    #[must_use]
    pub fn side(&self) -> Stream<Either<T, U>, FromInput<Either<T, U>>> {
        self.of_lookup("side")
    }

    fn of_lookup(&self, name: &str) -> Stream<Either<T, U>, FromInput<Either<T, U>>> {
        let (builder, draft) = (Rc::clone(&self.builder), self.flow.lookup.clone());
        side(&Stream::<O> { builder, flow: FromInput(PhantomData), draft }, SIDE_PORT as u32, name)
    }
}
