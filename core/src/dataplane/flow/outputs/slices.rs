//! When the loops over records stop: at the end of a slice, and at the end of a step.
//!
//! These loops read no clock. They compare the number of the present record with a bound, which a
//! full window or the end of a channel's credit lowers.

use super::Outputs;
use crate::common::limits::RECORDS_PER_SLICE;
use crate::dataplane::flow::chain::push::Pause;
use crate::time::Time;

impl Outputs {
    /// A step of the task begins, in which it may process this many records.
    pub(crate) fn begin_step(&mut self, now: Time, records: Option<u64>) {
        (self.now, self.step_began) = (now, self.record);
        self.step_end = records.map(|records| self.record + records);
    }

    /// Returns how many records the step has processed.
    pub(crate) const fn end_step(&mut self) -> u64 {
        self.step_end = None;
        self.record - self.step_began
    }

    /// True if the step has processed as many records as it may, or if the driver asks for a pause.
    #[inline(always)]
    pub(crate) fn has_to_pause(&self) -> bool {
        self.step_end.is_some_and(|end| self.record >= end)
            || self.pause.as_ref().is_some_and(Pause::is_asked)
    }

    /// The most records of the next slice; at least 1.
    #[inline(always)]
    pub(crate) fn slice_records(&self) -> usize {
        let left = self.step_end.map_or(u64::MAX, |end| end.saturating_sub(self.record));
        left.clamp(1, RECORDS_PER_SLICE as u64) as usize
    }

    /// Begins a slice of at most this many records.
    #[inline(always)]
    pub(crate) fn begin_slice(&mut self, most: usize) {
        self.slice_end = self.record + self.slice_records().min(most) as u64;
    }

    /// True if the slice has room for another record.
    #[inline(always)]
    pub(crate) const fn in_slice(&self) -> bool {
        self.record < self.slice_end
    }

    /// Counts records or timers for the step that an operator in front of the chain has processed.
    #[inline(always)]
    pub(crate) const fn count_for_step(&mut self, records: usize) {
        self.record += records as u64;
    }
}
