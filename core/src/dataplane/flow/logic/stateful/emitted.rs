//! The output of an operator's calls, until it is sure that no panic takes it back.

use alloc::vec::Vec;
use core::marker::PhantomData;

use super::late::{LateRecord, MissedResults};
use crate::api::record::{Record, encoded};
use crate::common::limits::RECORDS_PER_SLICE;
use crate::dataplane::flow::chain::push::QuarantineCause;
use crate::protocol::batch::{Batch, Mark};
use crate::time::EventTime;

/// What an operator has emitted and the chain behind it has not yet taken.
pub(crate) struct EmittedRecords<O, S> {
    pub(super) records: Batch,
    pub(super) side: Batch,
    has_side: bool,
    /// The late records that are not in `side`.
    pub(super) late: Vec<LateRecord>,
    /// The end of both before the present call.
    mark: (Mark, Mark),
    /// The most records that the operator takes in the present slice.
    pub(crate) slice: usize,
    types: PhantomData<fn(O, S)>,
}

impl<O: Record, S: Record> EmittedRecords<O, S> {
    pub(super) fn new(has_side: bool) -> Self {
        Self {
            records: Batch::new(Vec::new(), true),
            side: Batch::new(Vec::new(), true),
            has_side,
            late: Vec::new(),
            mark: (Mark::default(), Mark::default()),
            slice: RECORDS_PER_SLICE,
            types: PhantomData,
        }
    }

    /// What follows belongs to another call.
    #[inline(always)]
    pub(crate) fn begin(&mut self) {
        self.mark.0 = self.records.mark();
        if self.has_side {
            self.mark.1 = self.side.mark();
        }
    }

    /// Removes what the present call has emitted.
    pub(super) fn cut(&mut self) {
        self.records.cut(self.mark.0);
        if self.has_side {
            self.side.cut(self.mark.1);
        }
    }

    #[inline(always)]
    pub(crate) fn push(&mut self, at: EventTime, view: &O::View<'_>) {
        self.records.push::<O>(at, view);
    }

    /// Both outputs; the second one only if anything reads it.
    #[inline(always)]
    pub(crate) fn outputs(&mut self) -> (&mut Batch, Option<&mut Batch>) {
        (&mut self.records, self.has_side.then_some(&mut self.side))
    }

    /// Emits a late record on [`super::SIDE_PORT`]. It goes to the quarantine instead if nothing
    /// reads that port, or if it counts in some of its results. A panic does not take that back, so
    /// no code of the job may follow in the same call.
    #[cold]
    pub(crate) fn push_late(&mut self, at: EventTime, view: &S::View<'_>, missed: MissedResults) {
        if self.has_side && missed.cause() == QuarantineCause::Late {
            self.side.push::<S>(at, view);
        } else {
            self.late.push(LateRecord { at, bytes: encoded::<S>(view), missed });
        }
    }
}
