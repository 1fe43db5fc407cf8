//! How far the event time of windows and timers may advance before another epoch commits.

use alloc::collections::VecDeque;

use super::CLAIMED_TIMES;
use crate::dataplane::flow::logic::SnapshotOrder;
use crate::id::Epoch;
use crate::time::EventTime;

/// The event time that an operator may reach, because epochs have claimed it.
#[derive(Debug)]
pub(crate) struct ClockClaims {
    allowed: EventTime,
    /// The event time that it has reached.
    reached: EventTime,
    /// The highest watermark so far.
    wanted: EventTime,
    /// The highest watermark at the last barrier.
    before: EventTime,
    /// The claims of epochs that have not committed, oldest first.
    asked: VecDeque<(Epoch, EventTime)>,
}

impl Default for ClockClaims {
    fn default() -> Self {
        let none = EventTime::MIN;
        let asked = VecDeque::new();
        Self { allowed: none, reached: none, wanted: none, before: none, asked }
    }
}

impl ClockClaims {
    /// The event time to which the operator advances now if its watermark is `at`; none if it has
    /// to wait for an epoch.
    pub(crate) fn advance(&mut self, at: EventTime) -> Option<EventTime> {
        self.wanted = self.wanted.max(at);
        let at = at.min(self.allowed);
        if at <= self.reached {
            return None;
        }
        self.reached = at;
        Some(at)
    }

    /// The event time that the operator has reached.
    pub(crate) const fn reached(&self) -> EventTime {
        self.reached
    }

    /// True if the operator would advance further if it were allowed to.
    pub(crate) fn is_behind(&self) -> bool {
        self.wanted > self.allowed
    }

    /// The event time that the operator takes for reached if it continues from this epoch.
    pub(crate) fn claim(&mut self, order: SnapshotOrder) -> EventTime {
        if order.last || order.stop {
            return EventTime::MIN;
        }
        let before = core::mem::replace(&mut self.before, self.wanted);
        let advanced =
            if before == EventTime::MIN { 0 } else { self.wanted.0.saturating_sub(before.0) };
        let ahead = advanced.saturating_mul(CLAIMED_TIMES.into());
        // `EventTime::MAX` stands for the end of the stream.
        let claim = EventTime(self.wanted.0.saturating_add(ahead).min(EventTime::MAX.0 - 1));
        let claim = self.asked.back().map_or(self.allowed, |(_, last)| *last).max(claim);
        self.asked.push_back((order.epoch, claim));
        claim
    }

    /// This epoch has committed, and with it its claim.
    pub(crate) fn committed(&mut self, epoch: Epoch) {
        while let Some((_, claim)) = self.asked.front().copied().filter(|(of, _)| *of <= epoch) {
            self.allowed = claim;
            self.asked.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn order(epoch: u64) -> SnapshotOrder {
        SnapshotOrder { epoch: Epoch(epoch), base: None, last: false, stop: false }
    }

    #[test]
    fn an_operator_never_passes_what_the_last_committed_epoch_claims() {
        let mut claims = ClockClaims::default();
        assert_eq!(claims.advance(EventTime(100)), None);
        assert!(claims.is_behind());
        assert_eq!(claims.claim(order(1)), EventTime(100));
        assert_eq!(claims.advance(EventTime(110)), None, "epoch 1 has not committed");
        claims.committed(Epoch(1));
        assert_eq!(claims.advance(EventTime(110)), Some(EventTime(100)));
        assert_eq!(claims.advance(EventTime(110)), None, "it is there already");
        assert_eq!(claims.claim(order(2)), EventTime(140));
        claims.committed(Epoch(2));
        assert_eq!(claims.advance(EventTime(139)), Some(EventTime(139)));
        assert!(!claims.is_behind());
        assert_eq!(claims.claim(SnapshotOrder { stop: true, ..order(3) }), EventTime::MIN);
    }
}
