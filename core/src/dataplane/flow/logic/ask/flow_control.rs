//! How many records an operator takes for its service, and how busy it keeps the service.
//!
//! One record waits for each request, so none waits for much longer than an answer takes. The rest
//! stays in the channels, whose windows then follow the rate of the service. But barriers wait
//! behind these records, so the operator never stops taking them for long:
//!
//! * If the service stalls, it takes all that come, up to its limit in bytes.
//! * While it works these off, it takes one record for every two answers.

use crate::time::{Duration, Time, seconds};

/// A service has stalled if it gives no answer for this long, and for twice its slowest answer.
const STALL_MIN: Duration = seconds(1);
/// The answers for which an operator with a backlog takes one record.
const ANSWERS_PER_RECORD: i64 = 2;
/// The response time is a moving average of about this many records.
const AVERAGED_RECORDS: u32 = 32;

#[derive(Debug)]
pub(super) struct FlowControl {
    at_once: usize,
    timeout: Duration,
    /// The longest time that an answer has taken; none before the first one.
    slowest: Option<Duration>,
    /// The mean time that records have taken lately, and their number.
    response_time: (Duration, u32),
    /// When the service last answered, or was asked after it had nothing to do.
    progressed: Time,
    /// The answers for which no record was taken yet. A large batch makes this negative.
    answers: i64,
    /// [`Self::busy_until`] the time at which a request last began or ended, and this time.
    busy: (Duration, Time),
}

impl FlowControl {
    pub(super) const fn new(at_once: usize, timeout: Duration) -> Self {
        let (progressed, busy) = (Time::ZERO, (Duration::ZERO, Time::ZERO));
        let response_time = (Duration::ZERO, 0);
        Self { at_once, timeout, slowest: None, response_time, progressed, answers: 0, busy }
    }

    /// For how long requests have been under way, divided by the most that can be. `open` are now.
    pub(super) fn busy_until(&self, now: Time, open: usize) -> Duration {
        let (before, since) = self.busy;
        let nanos = now.since(since).as_nanos() * open as u128 / self.at_once.max(1) as u128;
        before + Duration::from_nanos(nanos as u64)
    }

    /// A request begins or ends, and `open` were under way until now.
    pub(super) fn on_request(&mut self, now: Time, open: usize) {
        self.busy = (self.busy_until(now, open), now);
    }

    /// The service gets a request after it has had none.
    pub(super) const fn on_first_request(&mut self, now: Time) {
        self.progressed = now;
    }

    /// A record comes, and this many wait for a request.
    pub(super) const fn on_record(&mut self, waiting: usize) {
        self.answers = if waiting < self.at_once { 0 } else { self.answers - ANSWERS_PER_RECORD };
    }

    /// The service has answered after this time. `was_silent` is true if that ends an outage.
    pub(super) fn on_answer(&mut self, now: Time, took: Duration, was_silent: bool) {
        if was_silent || now >= self.stalls_at() {
            self.answers = 0;
        }
        let most = i64::try_from(self.at_once).unwrap_or(i64::MAX).max(ANSWERS_PER_RECORD);
        self.answers = (self.answers + 1).min(most);
        (self.slowest, self.progressed) = (self.slowest.max(Some(took)), now);
    }

    /// A record has its result after this time, also if that is from the cache, or a dead letter.
    pub(super) fn on_result(&mut self, took: Duration) {
        let (mean, count) = (self.response_time.0, AVERAGED_RECORDS.min(self.response_time.1 + 1));
        let mean = (mean * (count - 1) + took) / count;
        self.response_time = (mean.max(Duration::from_micros(1)), count);
    }

    /// Zero before the first result.
    pub(super) const fn response_time(&self) -> Duration {
        self.response_time.0
    }

    /// The time since the last answer if the service has stalled or `is_failing`, else zero.
    pub(super) fn silence(&self, now: Time, is_failing: bool) -> Duration {
        let is_silent = is_failing || now >= self.stalls_at();
        if is_silent { now.since(self.progressed) } else { Duration::ZERO }
    }

    fn stalls_at(&self) -> Time {
        self.progressed + self.slowest.map_or(self.timeout, |it| STALL_MIN.max(2 * it))
    }

    /// Until when the operator takes no record unless an answer comes, if this many wait.
    pub(super) fn saturated_until(&self, waiting: usize) -> Option<Time> {
        (waiting >= self.at_once && self.answers < ANSWERS_PER_RECORD).then(|| self.stalls_at())
    }
}
