//! Counts that are combined before the exchange.

use alloc::boxed::Box;
use alloc::format;
use core::convert::Infallible;
use core::marker::PhantomData;

use crate::api::key::Key;
use crate::api::record::Record;
use crate::api::window::Window;
use crate::common::dag::Partitioner;
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::logic::TaskInfo;
use crate::dataplane::flow::operators::aggregate::combined::{
    CountCombiner, KeyOfCount, SumOfCounts,
};
use crate::dataplane::flow::operators::window::Spans;
use crate::dsl::builder::EdgeChoice;
use crate::dsl::chain::{Aggregated, Flow, Windowed};
use crate::dsl::keyed::KeyedStream;
use crate::dsl::stream::Stream;
use crate::dsl::window::WindowedStream;

impl<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> KeyedStream<K, T, C, KF>
where
    KeyOfCount: KeyFn<(K, u64), K>,
{
    /// As [`Self::count`], with the same counts at the end and the same state. But each task first
    /// adds up the records of a key in a batch, and sends only the key and that number. This is
    /// known as local aggregation, or as a combiner.
    ///
    /// With [`Stream::updates`], a count is emitted after each of these numbers, and not after each
    /// record. The key function runs in an operator of its own, `NAME.keys`.
    pub fn combined_count(
        self,
        name: &str,
    ) -> Stream<(K, u64), Aggregated<(K, u64), K, KeyOfCount, SumOfCounts>> {
        self.counts(name, None).aggregate(name, SumOfCounts)
    }

    /// The keys of the records, each with a count of records that are in the same windows.
    fn counts(
        self,
        name: &str,
        spans: Option<Spans>,
    ) -> KeyedStream<K, (K, u64), impl Flow<Out = (K, u64)> + use<K, T, C, KF>, KeyOfCount> {
        let key = self.key;
        let stream = self
            .stream
            .try_map::<(K, u64), Infallible, _>(&[name, ".keys"].concat(), move |view| {
                Ok((key.key(view), 1))
            });
        let exchange = move |stream: Stream<(K, u64), _>| {
            // Counts fit only these windows. With them in its name, the output changes when they
            // do, and an update has to replace the sending tasks too.
            let output = spans.as_ref().map(|spans| format!("counts for {}", spans.describe()));
            let route =
                move |task: &TaskInfo| CountCombiner::<K>::new(task.key_groups, spans.clone());
            let finished = stream.finish(route, EdgeChoice::Chosen(Partitioner::Hash));
            if let Some(output) = output {
                finished.0.borrow_mut().name_output(finished.1.from, output);
            }
            finished
        };
        let exchange = Some(Box::new(exchange) as _);
        KeyedStream { stream, key: KeyOfCount, more: None, exchange, types: PhantomData }
    }
}

impl<K: Key, T: Record, C: Flow<Out = T>, KF: KeyFn<T, K>> WindowedStream<K, T, C, KF>
where
    KeyOfCount: KeyFn<(K, u64), K>,
{
    /// As [`Self::count`], with the same final counts and the same state. But each task first adds
    /// up the records of a batch that have the same key and windows, and sends only the key and
    /// that number. This is known as local aggregation, or as a combiner.
    ///
    /// So `.late()` has pairs of a key and a number of late records. A correction follows each such
    /// pair, and `.early_records(..)` counts pairs. The key function runs in an operator of its
    /// own, `NAME.keys`.
    ///
    /// If the key function panics, the record is quarantined there. The metric of late records
    /// still counts records. An update with `--only` that changes the windows has to name the
    /// operator before them, too. Nothing is buffered outside the batches, so it needs no memory of
    /// its own beyond 64 KiB for each task.
    pub fn combined_count(
        self,
        name: &str,
    ) -> Stream<(K, Window, u64), Windowed<(K, u64), K, KeyOfCount, SumOfCounts>> {
        let counts = self.keyed.counts(name, Some(self.spans.clone()));
        counts.windowed(name, self.spans, SumOfCounts)
    }
}
