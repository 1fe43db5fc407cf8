//! Records of windows that do not overlap, several at a time.
//!
//! The panes of all of them are looked up first, so that the look-ups wait for memory together.
//! After that no key borrows from a record any more, and the function of the job gets the record
//! itself instead of a copy.

use alloc::string::String;

use arrayvec::ArrayVec;

use super::pane::Pane;
use super::{WindowStep, add_to_pane};
use crate::api::key::Key;
use crate::api::record::{Meta, Record};
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::logic::stateful::{EmittedRecords, StatefulOperator};
use crate::dataplane::flow::logic::{Cx, Work};
use crate::dataplane::flow::operators::aggregate::mergeable::WindowAggregator;
use crate::dataplane::flow::operators::window::triggers::Results;
use crate::dataplane::flow::state::AHEAD;
use crate::protocol::batch::PeekedRecord;

impl<T, K, KF, A, R> WindowStep<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: WindowAggregator<T>,
    R: Results<K, A::Out>,
{
    /// Processes the next records of a batch. False after the last one.
    ///
    /// If a key function panics, the records before it have not been added and come again.
    #[inline]
    pub(super) fn some(
        &mut self,
        work: &mut Work,
        out: &mut EmittedRecords<R::Out, T>,
        cx: &Cx<'_>,
    ) -> Result<bool, String> {
        out.begin();
        self.begin();
        let mut records = ArrayVec::new();
        work.batch.read_ahead::<T, AHEAD>(work.cursor, &mut records)?;
        let has_more = records.is_full();
        let Self { key, aggregator, spans, near, store, .. } = self;
        let panes = store.prepare(
            &records,
            #[inline(always)]
            |record| Some((spans.only_near(record.at, near)?, key.key(&record.view))),
            || aggregator.empty().map(Pane::new),
        );
        for (PeekedRecord { at, view, end, .. }, pane) in records.drain(..).zip(panes) {
            out.begin();
            self.begin();
            if let Some(pane) = pane {
                // Nothing follows that can panic, and most values stay as they are if `add` does.
                let (store, offset) = (&mut self.store, work.cursor);
                add_to_pane(store, &self.aggregator, pane, offset, view, A::ADDS_IN_PLACE);
            } else {
                let meta = Meta { at, partition: work.channel };
                self.record_apart(meta, work.cursor, &view, out, cx);
            }
            work.cursor = end;
        }
        Ok(has_more)
    }

    /// Not inlined, so that the loop over the usual records stays short.
    #[inline(never)]
    fn record_apart(
        &mut self,
        meta: Meta,
        offset: usize,
        view: &T::View<'_>,
        out: &mut EmittedRecords<R::Out, T>,
        cx: &Cx<'_>,
    ) {
        self.record(meta, offset, view, out, cx);
    }
}
