//! A source for the tests of executors.

use alloc::string::String;

use crate::dataplane::flow::chain::push::{Guard, Quarantined, ReplayOutcome};
use crate::dataplane::flow::logic::{
    Assignment, Cx, Logic, PollResult, SnapshotOrder, SnapshotOutline, Work,
};
use crate::dataplane::flow::outputs::Outputs;

/// A source that always has more to read.
pub(super) struct EndlessSource<T> {
    outputs: Outputs,
    _held: T,
}

impl<T> EndlessSource<T> {
    /// `held` is dropped with the source.
    pub(super) const fn new(outputs: Outputs, held: T) -> Self {
        Self { outputs, _held: held }
    }
}

impl<T: Send> Logic for EndlessSource<T> {
    fn outputs(&mut self) -> &mut Outputs {
        &mut self.outputs
    }

    fn start(&mut self, _: &Assignment, _: &mut Cx<'_>) -> Result<(), String> {
        Ok(())
    }

    fn poll(&mut self, _: &mut Cx<'_>) -> Result<PollResult, String> {
        Ok(PollResult::More)
    }

    fn rerun(
        &mut self,
        _: Option<&mut Work>,
        panic: String,
        _: &mut dyn Guard,
        _: &mut Cx<'_>,
    ) -> Result<(), String> {
        Err(panic)
    }

    fn replay(
        &mut self,
        _: &Quarantined,
        _: &mut dyn Guard,
        _: &mut Cx<'_>,
    ) -> Result<ReplayOutcome, String> {
        Ok(ReplayOutcome::Missing)
    }

    fn begin_snapshot(
        &mut self,
        _: SnapshotOrder,
        _: &mut Cx<'_>,
    ) -> Result<SnapshotOutline, String> {
        Ok(SnapshotOutline::default())
    }
}
