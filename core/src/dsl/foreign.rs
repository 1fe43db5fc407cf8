//! Joins of two tables, of which the rows of one name a row of the other.

use alloc::rc::Rc;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;

use crate::api::either::Either;
use crate::api::key::Key;
use crate::api::record::{Owned, Record, encoded, type_name};
use crate::dag::LATE_OUTPUT;
use crate::dsl::chain::{Flow, FromInput, Processed};
use crate::dsl::join::{EitherStream, tagging};
use crate::dsl::keyed::{KeyedStream, key_bytes};
use crate::dsl::model::{ModelKey, ModelOp};
use crate::dsl::stream::{Stream, side, step};
use crate::flow::chain::stages::{ToLeft, ToRight};
use crate::flow::chain::tail::{EitherKey, KeyFn};
use crate::flow::operators::join::foreign_key::{Change, ForeignKey, Lookup, Moves};
use crate::flow::operators::join::interval::{Inner, Left, Matching};
use crate::flow::operators::process::SIDE_PORT;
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

impl<P: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, P>> KeyedStream<P, T, C, KF> {
    /// Joins two tables, of which the rows of the left one name a row of the right one: orders and
    /// their customers. A table is a stream in which each record replaces the one before of its
    /// key. `foreign` returns the key of the right row.
    ///
    /// A result is emitted for each left row that has changed, and for all left rows that name a
    /// right row that has changed. It replaces the one before of the same left key. Changes count
    /// in the order of event time, when the clock has passed them. If several records of a key have
    /// the same time, the one that came last counts. A record that is earlier than the task's clock
    /// is late: it changes nothing, and goes to `.late()`.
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

type Joined<P, T, F, U, KG, M> =
    Stream<<M as Matching<T, U>>::Out, Processed<Lookup<F, P, T, U, M>, EitherKey<ForeignKey, KG>>>;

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

    /// Emits each left row with its right one, if there is one.
    pub fn inner(self, name: &str) -> Joined<P, T, F, U, KG, Inner> {
        self.matching(name)
    }

    /// Emits each left row, with its right one if there is one.
    pub fn left(self, name: &str) -> Joined<P, T, F, U, KG, Left> {
        self.matching(name)
    }

    fn matching<M: Matching<T, U>>(self, name: &str) -> Joined<P, T, F, U, KG, M> {
        let Self { rows, others, foreign, time_to_live } = self;
        let builder = Rc::clone(&rows.stream.builder);
        let (left, right) = (&rows.stream.draft, &others.stream.draft);
        // For the reference model, the whole join is one operator.
        let inputs = {
            let mut builder = builder.borrow_mut();
            builder.check_time(name, left, false);
            builder.check_time(name, right, false);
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
        let reference = foreign.clone();
        let reference: ModelKey = Arc::new(move |mut row| {
            encoded::<F>(&reference(&T::decode(&mut row).expect("the model encoded it")))
        });
        let op = ModelOp::Foreign {
            primary: key_bytes::<T, P, KF>(&rows.key),
            foreign: reference,
            other: key_bytes::<U, F, KG>(&others.key),
            time_to_live,
            kind: M::KIND,
        };
        let moves = Moves::<P, T, F, G>::new(foreign, time_to_live);
        let nothing = step::<T, _>(|_, _, _| {});
        let changes = rows.processed(&[name, ".rows"].concat(), moves, nothing, "side");
        let changes: KeyedStream<F, Change<F, P, T>, _, _> = KeyedStream {
            stream: changes,
            key: ForeignKey,
            more: None,
            exchange: None,
            types: PhantomData,
        };
        let EitherStream { keyed, .. } = changes.either(others);
        let joined = keyed.processed(name, Lookup::new(time_to_live), op, LATE_OUTPUT);
        builder.borrow_mut().model.nodes[joined.draft.node.0].inputs = inputs;
        joined
    }
}

impl<P, T, F, U, M, KF> Stream<M::Out, Processed<Lookup<F, P, T, U, M>, KF>>
where
    P: Key + Owned,
    T: Owned,
    F: Key + Owned,
    U: Owned,
    M: Matching<T, U>,
    KF: KeyFn<Either<Change<F, P, T>, U>, F>,
{
    /// The records that were earlier than the task's clock when they came. They have changed
    /// nothing. If you do not use this stream, they are only counted.
    #[must_use]
    pub fn late(&self) -> Stream<Either<T, U>, FromInput<Either<T, U>>> {
        side(self, SIDE_PORT as u32, "late")
    }
}
