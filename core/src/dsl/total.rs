//! Totals over records that replace each other: updates, corrections, and the rows of a table.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;

use crate::api::key::Key;
use crate::api::record::{Owned, Record, encoded, type_name};
use crate::common::dag::LATE_OUTPUT;
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::operators::join::interval::decode;
use crate::dataplane::flow::operators::total::{
    Amount, KeyOfTotal, Replace, RowReplacement, RowSummands, Summand, TotalDelta,
};
use crate::dsl::chain::{Aggregated, Flow};
use crate::dsl::expiring::ExpiringStream;
use crate::dsl::keyed::KeyedStream;
use crate::dsl::model::{Model, ModelKey, ModelOp, ModelScan};
use crate::dsl::stream::{Stream, step};
use crate::time::{Duration, EventTime};

type TotalStream<G, V> = Stream<(G, V), Aggregated<TotalDelta<G, V>, G, KeyOfTotal, Replace>>;
/// A record in the reference model: its encoded key, its time, and its part.
type ModelRow<G, V> = (Vec<u8>, EventTime, Summand<G, V>);

impl<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> KeyedStream<K, T, C, KF> {
    /// Adds up records of which each replaces the one before of its key: the updates of an
    /// aggregate, the early results and corrections of windows, or the rows of a table. What the
    /// record before has added is taken back.
    ///
    /// `part` returns the key of the total to which a record belongs, and the whole number that it
    /// adds. With `None` it adds nothing, as for a row that was deleted. Emits the totals at the
    /// end of the input, or after each change with [`Stream::updates`].
    ///
    /// Of the rows of a source and the results of a join, the one with the latest event time
    /// counts, and then the later one in files. Of the results of other operators, the one that
    /// came last counts.
    ///
    /// The part of each key is kept under the name `NAME.rows`: until it is `None`, or as long as
    /// [`Self::time_to_live`] says.
    ///
    /// The job is refused if results can overtake each other, as after `.rebalance()`. A session
    /// changes its bounds, so its window is not a key of its results. Add up only those that are
    /// `Firing::Last`. Otherwise the job is refused. If event time decides, the time of that
    /// deletion stays for 24 hours, as in [a join](crate::dsl::JoinedStream::with_deletions), or
    /// forever in a stream without watermarks.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::dsl::App;
    /// # fn job<S, D>(app: &mut App, clicks: S, out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = u64>>,
    /// #     D: SinkConnector<Sink: Sink<In = (u64, u64)>>,
    /// # {
    /// // How many users have clicked once, how many twice, and so on.
    /// app.source("clicks", clicks)
    ///     .key_by(|user| *user)
    ///     .count("clicks-of-user")
    ///     .updates()
    ///     .key_by(|(user, _)| *user)
    ///     .total("users", |(_, clicks)| Some((clicks, 1_u64)))
    ///     .updates()
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn total<G, V, F>(self, name: &str, part: F) -> TotalStream<G, V>
    where
        G: Key + Owned,
        V: Amount,
        F: Fn(T::View<'_>) -> Option<(G, V)> + Clone + Send + Sync + 'static,
    {
        self.totals(name, None, part)
    }

    fn totals<G, V, F>(
        mut self,
        name: &str,
        time_to_live: Option<Duration>,
        part: F,
    ) -> TotalStream<G, V>
    where
        G: Key + Owned,
        V: Amount,
        F: Fn(T::View<'_>) -> Option<(G, V)> + Clone + Send + Sync + 'static,
    {
        let rows = [name, ".rows"].concat();
        let is_in_order = self.keep_order();
        let (rule, stamped) = {
            let (mut builder, draft) = (self.stream.builder.borrow_mut(), &mut self.stream.draft);
            let has_rows = is_ordered_by_time(&builder.model, draft.node.0);
            let (by_time, has_ties) = (has_rows && draft.has_times, has_rows && !is_in_order);
            if has_ties && !by_time && self.more.is_none() {
                builder.order_changes(name, draft);
            }
            builder.check_total(name, draft, by_time);
            // The model gives a scan no event time, so a step writes it into the record. That has
            // the operator's name, under which a record is quarantined if `part` panics.
            let (key, part) = (self.key.clone(), part.clone());
            let stamp = step::<T, _>(move |at, view, emit| {
                let key = encoded::<K>(&key.key(&view));
                emit(0, at, encoded::<ModelRow<G, V>>(&(key, at, part(view))));
            });
            let stamped = builder.node(&rows, Vec::from([draft.node]), type_name::<T>(), stamp);
            (
                RowReplacement { by_time, has_ties, has_watermarks: draft.timed, time_to_live },
                stamped,
            )
        };
        let (process, op) = (RowSummands::<K, T, G, V, F>::new(rule, part), model::<G, V>(rule));
        let stream = self.processed(&rows, process, op, LATE_OUTPUT);
        stream.builder.borrow_mut().model.nodes[stream.draft.node.0].inputs = Vec::from([stamped]);
        stream.builder.borrow_mut().time_readers.extend(rule.by_time.then_some(stream.draft.id));
        let changes: KeyedStream<G, TotalDelta<G, V>, _, _> =
            KeyedStream { stream, key: KeyOfTotal, more: None, exchange: None, types: PhantomData };
        changes.aggregate(name, Replace)
    }
}

impl<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> ExpiringStream<K, T, C, KF> {
    /// As [`KeyedStream::total`], but a key is forgotten when no record has come for it for the
    /// time to live. Its part stays in the total, and a further record of the key is added to that.
    /// So for the results of windows, choose a time in which no correction can follow any more.
    /// A record that is the time to live behind the clock is late, unless its key is still known.
    ///
    /// The stream needs watermarks. The totals themselves are kept for ever.
    pub fn total<G, V, F>(self, name: &str, part: F) -> TotalStream<G, V>
    where
        G: Key + Owned,
        V: Amount,
        F: Fn(T::View<'_>) -> Option<(G, V)> + Clone + Send + Sync + 'static,
    {
        {
            let mut builder = self.keyed.stream.builder.borrow_mut();
            builder.check_time(name, &self.keyed.stream.draft, false);
            builder.check_time_to_live(name, self.after);
        }
        self.keyed.totals(name, Some(self.after), part)
    }
}

/// True if event time says which of the records of a node is the newest one. It does not for the
/// values of an aggregate: each has the time of its last record, which can be an early one.
fn is_ordered_by_time(model: &Model, node: usize) -> bool {
    let (mut found, mut next) = (BTreeSet::new(), Vec::from([node]));
    while let Some(index) = next.pop() {
        let node = &model.nodes[index];
        match node.op {
            ModelOp::Source | ModelOp::Join { .. } | ModelOp::Foreign { .. } => {}
            ModelOp::Step(_)
            | ModelOp::Union
            | ModelOp::InOrder
            | ModelOp::Arrival
            | ModelOp::Distinct { .. } => {
                let inputs = node.inputs.iter().map(|(input, _)| *input);
                next.extend(inputs.filter(|input| found.insert(*input)));
            }
            _ => return false,
        }
    }
    true
}

/// What the reference model knows of [`RowSummands`].
fn model<G: Owned, V: Amount>(rule: RowReplacement) -> ModelOp {
    let key: ModelKey = Arc::new(|record| decode::<ModelRow<G, V>>(record).0);
    let step: ModelScan = Arc::new(move |state, record| {
        let mut row = state.and_then(decode::<Option<(EventTime, Summand<G, V>)>>);
        let (_, at, part) = decode::<ModelRow<G, V>>(record);
        let mut changes = Vec::new();
        rule.replace::<G, V>(&mut row, at, part, |change| {
            changes.push(encoded::<TotalDelta<G, V>>(&change));
        });
        (encoded::<Option<(EventTime, Summand<G, V>)>>(&row), changes)
    });
    ModelOp::Scan { key, step }
}
