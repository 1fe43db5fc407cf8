//! A task's part in making sources wait for each other: see [`crate::protocol::pace`].

use super::{RunState, StepOutcome, Task, World};
use crate::common::fault::{Fault, Faults};
use crate::common::limits::{PACE_INTERVAL, PACE_REPEAT, STATE_BYTES_PER_RECORD};
use crate::dataplane::flow::logic::PollResult;
use crate::protocol::pace::{LeadLimit, SourceClock, SourceStanding};
use crate::time::{Duration, EventTime, Time};

/// What a source task keeps for that.
#[derive(Debug, Default)]
pub(super) struct SourcePace {
    /// Its partitions were probed, or need no probes.
    is_probed: bool,
    limit: Option<LeadLimit>,
    /// The logic does not have this limit yet.
    is_new: bool,
    has_news: bool,
    /// The shortest time between two reports of its clock; none if no task follows it.
    report_every: Option<Duration>,
    /// Its clock in the last report, and when the next one may follow.
    reported: SourceClock,
    report_at: Time,
    target: Option<EventTime>,
}

impl<F: Faults> Task<F> {
    /// What a source does before it reads; none if it can read now.
    pub(super) fn prepare_poll(&mut self, world: &mut World<'_>) -> Option<PollResult> {
        if self.logic.take_unprobed() {
            self.pace.is_probed = false;
            self.pace.is_new |= self.pace.limit.is_some();
        }
        if !self.pace.is_probed {
            let (mut cx, guard) = world.cx_and_guard(&mut self.io);
            // The samples are read again, so what the job's functions record now is dropped.
            let mut metrics = None;
            guard.swap_metrics(&mut metrics);
            let polled = self.logic.probe(guard, &mut cx);
            guard.swap_metrics(&mut metrics);
            if polled.is_some() {
                return polled;
            }
            (self.pace.is_probed, self.pace.has_news) = (true, true);
        }
        if core::mem::take(&mut self.pace.is_new) && self.logic.set_limit(self.pace.limit.clone()) {
            self.pace.is_probed = false;
            return Some(PollResult::More);
        }
        None
    }

    /// The executor has to wake up even if its sources have nothing to read: other tasks may wait
    /// for its next report, and an app master may have missed the last one.
    pub(super) fn with_pace_deadline(&self, turn: StepOutcome) -> StepOutcome {
        let StepOutcome::Waits(Some(until)) = turn else { return turn };
        let report_at = self.pace.report_at;
        let due = [
            self.pace.limit.is_some().then(|| self.now + PACE_INTERVAL),
            self.follows().then(|| self.now + PACE_REPEAT),
            (report_at > self.now && self.has_unreported_clock()).then_some(report_at),
        ];
        StepOutcome::Waits(Some(due.into_iter().flatten().fold(until, Time::min)))
    }

    /// True for a source that has no active partition, and so follows other tasks.
    pub(crate) fn follows(&self) -> bool {
        self.is_source && self.phase == RunState::Running && self.logic.source_clock().follows()
    }

    fn has_unreported_clock(&self) -> bool {
        (self.pace.report_every.is_some() || self.pace.reported.follows() || self.follows())
            && self.logic.source_clock() != self.pace.reported
    }

    /// Takes the parts of a [`FollowOrder`](crate::protocol::pace::FollowOrder) that are about this
    /// source.
    pub(crate) fn follow(&mut self, report_every: Option<Duration>, target: Option<EventTime>) {
        self.pace.report_every = report_every;
        if let Some(at) = target.filter(|_| target != self.pace.target) {
            (self.pace.target, self.waits_until) = (target, None);
            self.logic.follow(at);
        }
    }

    pub(super) const fn note_end(&mut self) {
        self.pace.has_news = self.is_source;
    }

    pub(crate) const fn is_source(&self) -> bool {
        self.is_source
    }

    /// How far this source may be ahead of the others; none if it reads freely.
    pub(crate) const fn limit_lead(&self) -> Option<&LeadLimit> {
        self.pace.limit.as_ref()
    }

    pub(crate) fn set_limit(&mut self, limit: Option<LeadLimit>) {
        if self.pace.limit != limit {
            (self.pace.limit, self.pace.is_new, self.waits_until) = (limit, true, None);
        }
    }

    /// True if the app master should hear at once how far this source is.
    pub(crate) fn take_news(&mut self) -> bool {
        let has_read = self.pace.limit.is_some() && self.logic.take_news();
        let has_moved = self.now >= self.pace.report_at && self.has_unreported_clock();
        if has_moved {
            self.pace.reported = self.logic.source_clock();
            self.pace.report_at = self.now + self.pace.report_every.unwrap_or_default();
        }
        core::mem::take(&mut self.pace.has_news) || has_read || has_moved
    }

    /// How far this source is in event time.
    pub(crate) fn standing(&mut self) -> SourceStanding {
        match self.phase {
            RunState::Restoring(_) | RunState::Failed => SourceStanding::UNKNOWN,
            RunState::Ready | RunState::Running => self.logic.standing(),
            RunState::Ending | RunState::Ended => {
                let last = self.logic.outputs().clock();
                let watermark = F::has(Fault::EndedTaskCounts).then_some(last);
                SourceStanding {
                    watermark,
                    clock: SourceClock::Ended(self.logic.highest_watermark()),
                    unsorted: self.logic.standing().unsorted,
                    ..SourceStanding::UNKNOWN
                }
            }
        }
    }

    /// Bytes of the state that waits for event time, with what its queued records will add. Small
    /// records that fill the queues can become more state than a small budget holds, and no source
    /// can take them back.
    pub(crate) fn waiting_state(&self) -> usize {
        let queued = self.gate.queued.records * STATE_BYTES_PER_RECORD as usize;
        if self.logic.waits_for_clock() { self.logic.state_bytes() + queued } else { 0 }
    }

    /// Bytes that it has taken from its inputs since it started.
    pub(crate) const fn bytes_in(&self) -> u64 {
        self.gate.bytes_in
    }
}
