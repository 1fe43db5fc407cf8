//! Watermark holds: an operator may still emit records that its own clock has passed, so the
//! watermark that it passes on stays behind.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;

use crate::api::record::{Malformed, Record};
use crate::time::EventTime;

/// How many holds a snapshot has. More are merged, which only holds the watermark for longer.
const SAVED_MAX: usize = 16;

/// For each time at which the watermark is held, the clock at which that ends.
///
/// A hold is never taken back. So it needs no key, and nothing has to undo it after a panic.
#[derive(Debug)]
pub(crate) struct WatermarkHolds(BTreeMap<EventTime, EventTime>);

impl WatermarkHolds {
    pub(super) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Holds the watermark at the start of this range, until the clock reaches its end.
    pub(super) fn add(&mut self, Range { start, end }: Range<EventTime>) {
        if self.0.range(..=start).next_back().is_none_or(|(_, until)| *until < end) {
            self.0.insert(start, end);
        }
    }

    /// Forgets the first holds if they have ended at this clock.
    pub(super) fn expire_holds(&mut self, clock: EventTime) {
        while let Some(first) = self.0.first_entry().filter(|first| *first.get() <= clock) {
            first.remove();
        }
    }

    /// Where the watermark is held at this clock.
    pub(super) fn first_hold(&self, clock: EventTime) -> Option<EventTime> {
        self.0.iter().find(|(_, until)| **until > clock).map(|(at, _)| *at)
    }

    pub(crate) fn save(&self, out: &mut Vec<u8>) {
        let all: Vec<_> = self.0.iter().map(|(at, until)| (*at, *until)).collect();
        let merged = all
            .chunks(all.len().div_ceil(SAVED_MAX).max(1))
            .map(|holds| holds.iter().fold(holds[0], |(at, until), hold| (at, until.max(hold.1))));
        Vec::<(EventTime, EventTime)>::encode(&merged.collect(), out);
    }

    /// Adds the holds that a task has saved.
    pub(crate) fn restore(&mut self, input: &mut &[u8]) -> Result<(), Malformed> {
        let saved = Vec::<(EventTime, EventTime)>::decode(input)?;
        saved.into_iter().for_each(|(at, until)| self.add(at..until));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restored_holds_are_few_and_hold_at_least_as_long() {
        let (mut holds, mut restored, mut saved) =
            (WatermarkHolds::new(), WatermarkHolds::new(), Vec::new());
        (0..1_000).for_each(|at| holds.add(EventTime(at)..EventTime(at + 10)));
        holds.save(&mut saved);
        restored.restore(&mut saved.as_slice()).expect("they were saved");
        assert_eq!(restored.0.len(), SAVED_MAX);
        for clock in (10..1_009).map(EventTime) {
            holds.expire_holds(clock);
            assert_eq!(holds.first_hold(clock), Some(EventTime(clock.0 - 9)));
            let early = restored.first_hold(clock).map(|at| clock.0 - 9 - at.0);
            assert!(early.is_some_and(|by| (0..63).contains(&by)), "{early:?} at {clock}");
        }
        assert_eq!(restored.first_hold(EventTime(1_009)), None);
    }
}
