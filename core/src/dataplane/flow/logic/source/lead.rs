//! How much a source task has sent that is ahead of the lowest watermark, and so waits in state.

use alloc::vec::Vec;

use crate::common::limits::LEAD_STEPS_MAX;
use crate::time::EventTime;

/// Bytes that were sent, by the watermark that their partition had reached.
#[derive(Debug, Default)]
pub(super) struct BytesAhead {
    /// In the order of time.
    steps: Vec<(EventTime, u64)>,
}

impl BytesAhead {
    pub(super) fn add(&mut self, at: EventTime, bytes: u64) {
        match self.steps.binary_search_by_key(&at, |(at, _)| *at) {
            Ok(place) => self.steps[place].1 += bytes,
            Err(place) => self.steps.insert(place, (at, bytes)),
        }
        if self.steps.len() > LEAD_STEPS_MAX {
            // The earlier step counts as long as the later one, so the lead is never too small.
            let together = |place: &usize| self.steps[*place].1 + self.steps[place + 1].1;
            let place = (0..LEAD_STEPS_MAX).min_by_key(together).unwrap_or(0);
            let (_, bytes) = self.steps.remove(place);
            self.steps[place].1 += bytes;
        }
    }

    /// The highest watermark that a partition can have and still be read. `lowest` is that of all
    /// sources together: what was sent up to there does not count any more.
    ///
    /// From the allowance on, the partitions that have used it up are paused, and those behind them
    /// continue side by side. From twice the allowance on, only the lowest continue.
    pub(super) fn horizon(&mut self, lowest: EventTime, allowance: u64) -> EventTime {
        self.steps.drain(..self.steps.partition_point(|(at, _)| *at <= lowest));
        let (mut sum, mut horizon) = (0, EventTime::MAX);
        for (at, bytes) in &self.steps {
            sum += bytes;
            if sum >= allowance {
                horizon = horizon.min(EventTime(at.0 - 1));
            }
        }
        if sum > allowance.saturating_mul(2) { lowest } else { horizon }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_horizon_comes_closer_as_the_lead_grows() {
        let mut lead = BytesAhead::default();
        lead.add(EventTime(1_000), 60);
        assert_eq!(lead.horizon(EventTime(0), 100), EventTime::MAX);
        lead.add(EventTime(2_000), 60);
        assert_eq!(lead.horizon(EventTime(0), 100), EventTime(1_999));
        lead.add(EventTime(10), 50);
        assert_eq!(lead.horizon(EventTime(0), 100), EventTime(999));
        lead.add(EventTime(10), 40);
        assert_eq!(lead.horizon(EventTime(0), 100), EventTime(0));
        assert_eq!(
            lead.horizon(EventTime(1_000), 100),
            EventTime::MAX,
            "the others have caught up"
        );
    }

    #[test]
    fn many_small_steps_take_bounded_memory_and_all_count() {
        let mut lead = BytesAhead::default();
        (1..=10_000).for_each(|at| lead.add(EventTime(at), 1));
        assert_eq!(lead.steps.len(), LEAD_STEPS_MAX);
        assert_eq!(lead.horizon(EventTime(0), 10_000), EventTime(9_999));
        assert!(lead.horizon(EventTime(9_000), 1_000) < EventTime::MAX);
        assert_eq!(lead.horizon(EventTime(9_000), 1_500), EventTime::MAX);
    }
}
