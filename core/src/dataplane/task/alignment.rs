//! The alignment of barriers: a task begins an epoch when each of its inputs has delivered the
//! epoch's barrier, or has ended.

use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;

use crate::common::fault::{Fault, Faults};
use crate::id::Epoch;
use crate::protocol::message::EpochStart;
use crate::time::WallTime;

/// What sources say with a barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BarrierOrigin {
    pub(super) at: WallTime,
    /// See [`IoQueue::is_backlog`](crate::api::sink::IoQueue::is_backlog).
    pub(super) is_backlog: bool,
}

impl BarrierOrigin {
    fn merge(self, other: Self) -> Self {
        Self { at: self.at.min(other.at), is_backlog: self.is_backlog || other.is_backlog }
    }
}

/// How far the inputs of a task are in their epochs.
#[derive(Debug)]
pub(super) struct BarrierAlignment {
    /// True if an input is blocked after its barrier, until all others have delivered theirs.
    blocks: bool,
    inputs: Vec<InputProgress>,
    /// All inputs before this one have delivered their next barrier, or have ended. Most barriers
    /// are not the last ones of their epoch, and a task can have hundreds of inputs. So each search
    /// resumes where the last one has ended.
    complete_before: usize,
    /// True if an input has ended, because an epoch may have waited for it.
    has_new_end: bool,
}

#[derive(Clone, Debug, Default)]
struct InputProgress {
    /// The barriers that the input has delivered and others have not, and when sources began them.
    /// There can be several only if inputs are not blocked.
    barriers: VecDeque<(EpochStart, BarrierOrigin)>,
    has_ended: bool,
}

impl BarrierAlignment {
    pub(super) fn new(inputs: usize, blocks: bool) -> Self {
        let inputs = vec![InputProgress::default(); inputs];
        Self { blocks, inputs, complete_before: 0, has_new_end: false }
    }

    /// Begins again with this number of new inputs.
    pub(super) fn restart(&mut self, inputs: usize) {
        (self.inputs, self.complete_before) = (vec![InputProgress::default(); inputs], 0);
    }

    /// True if the task must take nothing from this input now.
    pub(super) fn is_blocked(&self, input: usize) -> bool {
        self.blocks && !self.inputs[input].barriers.is_empty()
    }

    /// The highest epoch whose barrier some inputs have delivered, and others have not.
    pub(super) fn last_open(&self) -> Option<Epoch> {
        self.inputs.iter().filter_map(|input| Some(input.barriers.back()?.0.epoch)).max()
    }

    pub(super) fn all_ended(&self) -> bool {
        self.inputs.iter().all(|input| input.has_ended)
    }

    /// True if the task has not yet acted on the end of an input, or of all of them.
    pub(super) fn is_ending(&self) -> bool {
        self.has_new_end || self.all_ended()
    }

    /// An input has delivered a barrier.
    pub(super) fn barrier(&mut self, input: usize, start: EpochStart, origin: BarrierOrigin) {
        self.inputs[input].barriers.push_back((start, origin));
    }

    pub(super) fn end_input(&mut self, input: usize) {
        (self.inputs[input].has_ended, self.has_new_end) = (true, true);
    }

    /// True once after an input has ended: an epoch may be complete without a further barrier.
    pub(super) fn take_new_end(&mut self) -> bool {
        core::mem::take(&mut self.has_new_end)
    }

    /// Takes out the next epoch that waits for no input, with the time of its oldest barrier.
    pub(super) fn next_complete<F: Faults>(&mut self) -> Option<(EpochStart, BarrierOrigin)> {
        let rest = self.inputs.iter().skip(self.complete_before);
        self.complete_before +=
            rest.take_while(|it| it.has_ended || !it.barriers.is_empty()).count();
        if self.complete_before < self.inputs.len() && !F::has(Fault::SnapshotBeforeAlignment) {
            return None;
        }
        let firsts = self.inputs.iter().filter_map(|input| input.barriers.front().copied());
        let (start, _) = firsts.clone().min_by_key(|(start, _)| start.epoch)?;
        let own = firsts.filter(|(it, _)| it.epoch == start.epoch);
        let origin = own.map(|(_, origin)| origin).reduce(BarrierOrigin::merge)?;
        for InputProgress { barriers, .. } in &mut self.inputs {
            while barriers.front().is_some_and(|(it, _)| it.epoch <= start.epoch) {
                barriers.pop_front();
            }
        }
        self.complete_before = 0;
        Some((start, origin))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::fault::NoFaults;

    fn start(epoch: u64) -> EpochStart {
        EpochStart { epoch: Epoch(epoch), base: None, stop: false }
    }

    #[test]
    fn an_input_is_blocked_until_the_others_have_delivered_the_barrier_or_ended() {
        let mut alignment = BarrierAlignment::new(3, true);
        alignment.barrier(0, start(1), BarrierOrigin { at: WallTime(8), is_backlog: true });
        alignment.barrier(2, start(1), BarrierOrigin { at: WallTime(5), is_backlog: false });
        assert_eq!(alignment.next_complete::<NoFaults>(), None);
        assert_eq!([0, 1, 2].map(|input| alignment.is_blocked(input)), [true, false, true]);
        alignment.end_input(1);
        assert!(alignment.take_new_end() && !alignment.take_new_end());
        let origin = BarrierOrigin { at: WallTime(5), is_backlog: true };
        assert_eq!(alignment.next_complete::<NoFaults>(), Some((start(1), origin)));
        assert!(!alignment.is_blocked(0) && !alignment.all_ended());
        assert_eq!(alignment.next_complete::<NoFaults>(), None);
    }

    #[test]
    fn without_blocking_an_input_can_be_several_epochs_ahead() {
        let mut alignment = BarrierAlignment::new(2, false);
        let origin = BarrierOrigin { at: WallTime(0), is_backlog: false };
        (1..=2).for_each(|epoch| alignment.barrier(0, start(epoch), origin));
        assert_eq!((alignment.is_blocked(0), alignment.last_open()), (false, Some(Epoch(2))));
        for epoch in 1..=2 {
            assert_eq!(alignment.next_complete::<NoFaults>(), None);
            alignment.barrier(1, start(epoch), origin);
            assert_eq!(alignment.next_complete::<NoFaults>(), Some((start(epoch), origin)));
        }
        assert_eq!(alignment.last_open(), None);
    }
}
