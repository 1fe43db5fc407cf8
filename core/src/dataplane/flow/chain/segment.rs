//! Segments: loops that run the records of a batch through a fused chain.

use alloc::string::{String, ToString};
use core::marker::PhantomData;

use crate::api::record::{Meta, Record};
use crate::api::table::TableCopy;
use crate::common::limits::RECORDS_PER_SLICE;
use crate::dataplane::flow::chain::push::{Guard, Push, Quarantined, ReplayOutcome};
use crate::dataplane::flow::logic::{Assignment, Cx, Logic, SnapshotOrder, SnapshotOutline, Work};
use crate::dataplane::flow::outputs::Outputs;
use crate::protocol::batch::Batch;

/// A chain and the loop in front of it.
pub(crate) struct ChainSegment<T, P> {
    pub(crate) next: P,
    types: PhantomData<fn(T)>,
}

impl<T: Record, P: Push<T>> ChainSegment<T, P> {
    pub(crate) const fn new(next: P) -> Self {
        Self { next, types: PhantomData }
    }

    /// Runs the records after `cursor`, to the end of the batch or until the outputs are full.
    #[inline]
    pub(crate) fn run(
        &mut self,
        batch: &Batch,
        cursor: &mut usize,
        partition: u32,
    ) -> Result<(), String> {
        while *cursor < batch.len() && self.next.outputs().has_room() {
            self.slice(batch, cursor, partition)?;
        }
        Ok(())
    }

    /// Runs what an operator in front of the chain has emitted, from `cursor` on, and empties the
    /// batch when the chain has taken all of it. True if it has, and there is room for more.
    #[inline]
    pub(crate) fn pass_on(
        &mut self,
        emitted: &mut Batch,
        cursor: &mut usize,
    ) -> Result<bool, String> {
        self.run(emitted, cursor, 0)?;
        if *cursor < emitted.len() {
            return Ok(false);
        }
        if !emitted.is_empty() {
            let buffer = core::mem::take(emitted).into_buffer();
            *emitted = Batch::new(buffer, true);
            *cursor = 0;
        }
        Ok(self.next.outputs().has_room())
    }

    #[inline]
    fn slice(&mut self, batch: &Batch, cursor: &mut usize, partition: u32) -> Result<(), String> {
        let mut reader = batch.reader(*cursor);
        self.next.outputs().begin_slice(RECORDS_PER_SLICE);
        while self.next.outputs().in_slice() {
            match reader.next::<T>() {
                Ok(Some((at, view))) => {
                    self.next.outputs().begin_record();
                    self.next.push(Meta { at, partition }, view);
                    *cursor = batch.len() - reader.remaining();
                }
                Ok(None) => return Ok(()),
                Err(malformed) => return Err(malformed.to_string()),
            }
        }
        Ok(())
    }

    /// Removes what the record at `cursor` has emitted and runs it again, under the guard.
    pub(crate) fn rerun(
        &mut self,
        batch: &Batch,
        cursor: &mut usize,
        partition: u32,
        guard: &mut dyn Guard,
    ) -> Result<(), String> {
        let (at, view, behind) = batch.record_at::<T>(*cursor)?;
        self.next.outputs().cut();
        self.next.outputs().note_refused_record(&view);
        self.next.push_guarded(Meta { at, partition }, view, guard);
        *cursor = behind;
        Ok(())
    }
}

/// A processor without state: its chain, and nothing in front.
pub(crate) struct StatelessLogic<T, P> {
    pub(crate) segment: ChainSegment<T, P>,
}

impl<T: Record, P: Push<T>> Logic for StatelessLogic<T, P> {
    fn outputs(&mut self) -> &mut Outputs {
        self.segment.next.outputs()
    }

    fn table(&mut self) -> Option<&mut dyn TableCopy> {
        self.segment.next.table()
    }

    fn start(&mut self, _: &Assignment, _: &mut Cx<'_>) -> Result<(), String> {
        Ok(())
    }

    fn work(&mut self, work: &mut Work, _: &mut Cx<'_>) -> Result<(), String> {
        // A fork, or an exchange in front of a sink, only passes records on.
        let next = &mut self.segment.next;
        let is_whole = work.cursor == 0 && !work.batch.is_empty();
        if is_whole && next.outputs().has_room() && next.push_batch(&mut work.batch) {
            return Ok(());
        }
        self.segment.run(&work.batch, &mut work.cursor, work.channel)
    }

    fn rerun(
        &mut self,
        work: Option<&mut Work>,
        panic: String,
        guard: &mut dyn Guard,
        _: &mut Cx<'_>,
    ) -> Result<(), String> {
        let work = work.ok_or(panic)?;
        self.segment.rerun(&work.batch, &mut work.cursor, work.channel, guard)
    }

    fn replay(
        &mut self,
        entry: &Quarantined,
        guard: &mut dyn Guard,
        _: &mut Cx<'_>,
    ) -> Result<ReplayOutcome, String> {
        Ok(self.segment.next.enter(entry, guard))
    }

    fn begin_snapshot(
        &mut self,
        _: SnapshotOrder,
        _: &mut Cx<'_>,
    ) -> Result<SnapshotOutline, String> {
        Ok(SnapshotOutline::default())
    }
}
