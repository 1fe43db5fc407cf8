//! The window of a channel by delay: how many records may be on their way to the reader.
//!
//! A barrier waits behind these records. Credit only limits their bytes, which says nothing about
//! time: 512 KiB of small records are minutes of work for a slow function. So the sender measures
//! how long each batch takes until its reader has processed it, and keeps as many records in flight
//! as the reader processes within the target delay.
//!
//! Each processed batch gives an estimate: if `n` records took the time `d`, then `n * target / d`
//! take the target. One sample is enough, so the window is right as soon as the records have
//! drained that were in flight when the reader turned slow.
//!
//! * A delay can also be a wait for a core, or for the reader's turn, which a smaller window does
//!   not shorten. The batches are then reported close together, and that keeps the window open.
//! * A window starts at its floor. Otherwise the first epoch would be late.
//! * An estimate is at most a few times what was in use, and it expires. Otherwise a job that turns
//!   slow would first fill a window that it never needed.
//! * Above the floor, nothing is sent while the oldest batch is overdue. No estimate comes before
//!   this batch is done.
//! * Fast growth ends when a batch is late, as TCP's slow start does. A reader that waits for its
//!   own readers looks infinitely fast whenever these have room.
//! * An estimate gets its square root on top. Small windows gain more by that than large ones, so
//!   the senders to one reader get equal shares.
//! * The floor keeps readers busy: one full channel stops the sender for all of them.

use alloc::collections::VecDeque;

use crate::common::limits::{
    BARRIER_WAIT_MAX, CHANNEL_ROUND_TRIP_MAX, CHANNEL_USE_PERIOD, FEW_READERS_MAX,
};
use crate::time::{Duration, Time};

/// A window holds at least this many batches, if it has as many records.
const BATCHES: u64 = 4;
/// The same for one of many channels, whose sender has others to fill meanwhile.
const BATCHES_OF_MANY: u64 = 2;
/// A batch that is processed at once lets a window grow by its records times the sender's readers,
/// up to this many. Each small batch wakes a thread, and thousands of channels may have to open.
/// But all readers in front of a slow one look fast at first, so fewer channels grow more slowly.
const GROWTH_MAX: u64 = 64;

/// What a channel's window has to achieve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DelayBounds {
    /// The smallest window in records; at least 1.
    pub(crate) floor: u64,
    /// The time that records should wait at their reader.
    pub(crate) target: Duration,
    /// The sender's channels on this edge, each of which has to grow by itself.
    pub(crate) readers: usize,
    /// True if the reader is in another process, so that the round trip is added to the target.
    pub(crate) is_remote: bool,
    pub(crate) reader: ReaderKind,
}

/// How a channel's reader treats records behind which a barrier has waited for too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReaderKind {
    /// It takes them at its usual rate.
    Plain,
    /// It asks a service, and takes them at once. So its senders may overdraw their windows.
    Asking,
    /// It does the same, because it sends to such an operator.
    BeforeAsking,
}

/// A batch that its reader has not processed.
#[derive(Clone, Copy, Debug)]
struct SentBatch {
    /// Its bytes that are not reported as processed.
    bytes: u64,
    records: u64,
    /// The records that were in flight with it, including its own.
    in_flight: u64,
    at: Time,
}

/// The batches that were still in flight at a report. The time until the last of them is reported
/// shows how fast the reader is, however long it had to wait for its turn before.
#[derive(Clone, Copy, Debug)]
struct BatchesInFlight {
    /// When that report came.
    began: Time,
    records: u64,
    /// The batches that are not reported yet.
    left: usize,
}

#[derive(Debug)]
pub(super) struct DelayWindow {
    bounds: DelayBounds,
    /// The shortest delay of a batch so far; zero within a process.
    round_trip: Duration,
    /// The window in records.
    records: u64,
    in_flight: u64,
    /// The oldest first. Each has a record and takes credit, which bounds their number.
    batches: VecDeque<SentBatch>,
    flight: Option<BatchesInFlight>,
    /// The largest estimate since `period`.
    best: u64,
    period: Time,
    /// Since when nothing has been in flight, if that is so.
    idle_since: Time,
    /// Until when the window grows slowly, because a batch was late.
    congested_until: Time,
}

impl DelayWindow {
    pub(super) const fn new(bounds: DelayBounds) -> Self {
        Self {
            bounds,
            round_trip: if bounds.is_remote { CHANNEL_ROUND_TRIP_MAX } else { Duration::ZERO },
            records: bounds.floor,
            in_flight: 0,
            batches: VecDeque::new(),
            flight: None,
            best: 0,
            period: Time::ZERO,
            idle_since: Time::ZERO,
            congested_until: Time::ZERO,
        }
    }

    fn target(&self) -> Duration {
        self.bounds.target + self.round_trip
    }

    /// The most records of a batch. A barrier waits for two batches besides the window: the one
    /// that has filled it, and the one that is still open.
    pub(super) fn batch_records(&self) -> u32 {
        let batches = if self.bounds.readers > FEW_READERS_MAX { BATCHES_OF_MANY } else { BATCHES };
        u32::try_from(self.records / batches).unwrap_or(u32::MAX).max(1)
    }

    /// True if the sender has to wait. Then something is in flight, whose report ends the wait.
    pub(super) fn is_full(&self, now: Time) -> bool {
        let is_overdue = |oldest: &SentBatch| now.since(oldest.at) > 2 * self.target();
        self.in_flight >= self.records
            || self.in_flight >= self.bounds.floor && self.batches.front().is_some_and(is_overdue)
    }

    pub(super) const fn is_half_full(&self) -> bool {
        2 * self.in_flight >= self.records
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.in_flight == 0
    }

    /// True if a batch has ever been late.
    pub(super) fn was_congested(&self) -> bool {
        self.congested_until > Time::ZERO
    }

    /// Halves the window for each period in which nothing was in flight. The reader may have turned
    /// slow meanwhile: that is often why the sender had to wait for another channel.
    pub(super) fn expire(&mut self, now: Time) {
        let idle = now.since(self.idle_since);
        if self.batches.is_empty() && idle >= CHANNEL_USE_PERIOD {
            let halvings = (idle.as_nanos() / CHANNEL_USE_PERIOD.as_nanos()).min(63);
            self.records = (self.records >> halvings).max(self.bounds.floor);
            (self.best, self.idle_since) = (self.best.min(self.records), now);
        }
    }

    /// A batch was sent.
    pub(super) fn sent(&mut self, now: Time, bytes: u64, records: u64) {
        // Readers report bytes, so they would never report a batch without any.
        if bytes > 0 {
            self.expire(now);
            self.in_flight += records;
            self.batches.push_back(SentBatch {
                bytes,
                records,
                in_flight: self.in_flight,
                at: now,
            });
        }
    }

    /// The reader has processed this many further bytes.
    pub(super) fn processed(&mut self, now: Time, mut bytes: u64) {
        while let Some(oldest) = self.batches.front_mut() {
            if bytes < oldest.bytes {
                oldest.bytes -= bytes;
                return;
            }
            let done = *oldest;
            self.batches.pop_front();
            bytes -= done.bytes;
            self.in_flight -= done.records;
            self.idle_since = now;
            self.learn(now, done);
            // A reader that hurries for a barrier is not as fast as its reports suggest.
            if self.bounds.reader != ReaderKind::Plain && now.since(done.at) >= BARRIER_WAIT_MAX {
                self.flight = None;
            } else {
                self.follow_flight(now, done.records);
            }
        }
    }

    /// Counts a reported batch for the present flight, or begins one behind it.
    fn follow_flight(&mut self, now: Time, reported: u64) {
        let Some(flight) = &mut self.flight else {
            let (records, left) = (self.in_flight, self.batches.len());
            self.flight = (left > 0).then_some(BatchesInFlight { began: now, records, left });
            return;
        };
        flight.left -= 1;
        if let Some(BatchesInFlight { began, records, .. }) = self.flight.take_if(|it| it.left == 0)
        {
            // Reports also come together if the sender was held up, so the window only doubles.
            let most = 2 * (records + reported);
            let estimate = self.fits(records, now.since(began)).min(most);
            (self.records, self.best) = (self.records.max(estimate), self.best.max(estimate));
        }
    }

    /// How many records take the target, if this many have taken this time.
    fn fits(&self, records: u64, took: Duration) -> u64 {
        let fits = u128::from(records) * self.target().as_nanos() / took.as_nanos().max(1);
        u64::try_from(fits).unwrap_or(u64::MAX)
    }

    fn learn(&mut self, now: Time, done: SentBatch) {
        let delay = now.since(done.at);
        self.round_trip = self.round_trip.min(delay);
        let target = self.target();
        // A fast reader has one batch at a time, and the next one must be able to be larger.
        let most = if now >= self.congested_until { GROWTH_MAX } else { BATCHES };
        let growth = (self.bounds.readers as u64).clamp(BATCHES, most);
        let mut estimate = 2 * (done.in_flight + 1) + growth * done.records;
        if (4 + growth as u32) * delay > target {
            let fits = self.fits(done.in_flight, delay);
            estimate = estimate.min(fits + fits.isqrt());
        }
        estimate = estimate.max(self.bounds.floor);
        if delay > target {
            (self.records, self.best) = (estimate, estimate);
            self.congested_until = now + CHANNEL_USE_PERIOD;
        } else {
            // A batch in a short queue says nothing against a longer one.
            (self.records, self.best) = (self.records.max(estimate), self.best.max(estimate));
        }
        if now.since(self.period) >= CHANNEL_USE_PERIOD {
            (self.records, self.best, self.period) = (self.best, estimate, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const TARGET: Duration = Duration::from_millis(100);
    const LOCAL: DelayBounds = DelayBounds {
        floor: 2,
        target: TARGET,
        readers: 1,
        is_remote: false,
        reader: ReaderKind::Plain,
    };
    /// What the credit allows.
    const RECORDS_MAX: u64 = 16_000;

    /// Senders that always have records of one byte, and a reader that takes their batches in turn.
    struct Channels {
        windows: Vec<DelayWindow>,
        now: Time,
    }

    impl Channels {
        fn new(senders: usize) -> Self {
            let windows = (0..senders).map(|_| DelayWindow::new(LOCAL)).collect();
            Self { windows, now: Time::ZERO }
        }

        /// Returns the longest delay of a batch, and the records of each sender.
        fn run(&mut self, cost: Duration, span: Duration) -> (Duration, Vec<u64>) {
            let (until, mut longest) = (self.now + span, Duration::ZERO);
            let mut counts = alloc::vec![0; self.windows.len()];
            while self.now < until {
                for (window, count) in self.windows.iter_mut().zip(&mut counts) {
                    while !window.is_full(self.now) && window.in_flight < RECORDS_MAX {
                        let records = u64::from(window.batch_records()).min(1_500);
                        window.sent(self.now, records, records);
                    }
                    let oldest = window.batches[0];
                    self.now = self.now + cost * oldest.records as u32;
                    longest = longest.max(self.now.since(oldest.at));
                    *count += oldest.records;
                    window.processed(self.now, oldest.bytes);
                }
            }
            (longest, counts)
        }
    }

    #[test]
    fn what_is_in_flight_takes_about_the_target_at_any_cost() {
        for micros in [1, 10, 100, 1_000, 20_000] {
            for senders in [1, 3] {
                let cost = Duration::from_micros(micros);
                let mut channels = Channels::new(senders);
                // At first, each sender finds an idle reader and counts on all of its time.
                let (first, _) = channels.run(cost, Duration::from_secs(2));
                assert!(first <= 4 * TARGET, "{first:?} at {cost:?} with {senders}");
                let (later, _) = channels.run(cost, Duration::from_secs(18));
                assert!(2 * later <= 3 * TARGET, "{later:?} at {cost:?} with {senders}");
            }
        }
    }

    #[test]
    fn a_fast_channel_is_wide_after_a_few_round_trips() {
        let mut window = DelayWindow::new(LOCAL);
        for _ in 0..12 {
            while !window.is_full(Time::ZERO) {
                let records = u64::from(window.batch_records());
                window.sent(Time::ZERO, records, records);
            }
            window.processed(Time::ZERO, window.in_flight);
        }
        assert!(window.records > 100_000, "{}", window.records);
    }

    #[test]
    fn batches_grow_although_the_reader_is_done_with_each_before_the_next() {
        for (readers, batches) in [(1, 17), (6, 6), (64, 2)] {
            let mut window = DelayWindow::new(DelayBounds { readers, ..LOCAL });
            for _ in 0..batches {
                let records = u64::from(window.batch_records());
                window.sent(Time::ZERO, records, records);
                window.processed(Time::ZERO, records);
            }
            assert!(window.batch_records() > 1_000, "{}", window.batch_records());
        }
    }

    #[test]
    fn one_quick_batch_does_not_open_a_window_of_many_after_a_late_one() {
        let mut window = DelayWindow::new(DelayBounds { readers: 64, ..LOCAL });
        window.sent(Time::ZERO, 80, 80);
        let mut now = Time::ZERO + 2 * TARGET;
        window.processed(now, 80);
        for expected in [20..200, 1_000..2_000] {
            window.sent(now, 20, 20);
            window.processed(now, 20);
            assert!(expected.contains(&window.records), "{}", window.records);
            now = now + CHANNEL_USE_PERIOD;
        }
    }

    #[test]
    fn a_reader_that_turns_slow_gets_one_full_window_and_no_second() {
        let (mut channels, slow) = (Channels::new(1), Duration::from_millis(1));
        channels.run(Duration::from_nanos(100), Duration::from_secs(1));
        let in_flight = channels.windows[0].in_flight;
        assert!(in_flight >= RECORDS_MAX / 2);
        channels.run(slow, slow * (in_flight as u32 + 1_600));
        let (longest, _) = channels.run(slow, Duration::from_secs(60));
        assert!(longest <= 2 * TARGET, "{longest:?}");
    }

    #[test]
    fn one_stall_of_the_reader_leaves_the_window_wide() {
        let mut channels = Channels::new(1);
        channels.run(Duration::from_nanos(100), Duration::from_secs(1));
        channels.now = channels.now + 3 * TARGET;
        channels.run(Duration::from_nanos(100), Duration::from_millis(2));
        assert!(channels.windows[0].records > RECORDS_MAX / 4);
    }

    /// The window after a minute with a reader that gets a time slice only after each `pause`, and
    /// then processes all that waits.
    fn window_of_reader_that_waits(pause: Duration, cost: Duration) -> u64 {
        let (mut window, mut now) = (DelayWindow::new(LOCAL), Time::ZERO);
        while now.since(Time::ZERO) < Duration::from_secs(60) {
            while !window.is_full(now) && window.in_flight < RECORDS_MAX {
                let records = u64::from(window.batch_records()).min(1_500);
                window.sent(now, records, records);
            }
            now = now + pause;
            while let Some(&SentBatch { records, bytes, .. }) = window.batches.front() {
                now = now + cost * records as u32;
                window.processed(now, bytes);
            }
        }
        window.records
    }

    #[test]
    fn a_reader_that_waits_for_a_core_is_not_taken_for_a_slow_one() {
        let window =
            |micros| window_of_reader_that_waits(3 * TARGET, Duration::from_micros(micros));
        assert!(window(1) >= RECORDS_MAX, "{}", window(1));
        assert_eq!([window(1_000), window(20_000)], [100, 5], "what takes the target");
    }

    #[test]
    fn a_window_that_is_not_used_closes() {
        let mut channels = Channels::new(1);
        channels.run(Duration::from_nanos(100), Duration::from_secs(1));
        let (window, mut now) = (&mut channels.windows[0], channels.now);
        window.processed(now, window.in_flight);
        for _ in 0..250 {
            now = now + Duration::from_millis(10);
            window.sent(now, 5, 5);
            window.processed(now, 5);
        }
        assert_eq!(window.records, 32);
    }

    #[test]
    fn a_window_closes_while_its_sender_waits_for_something_else() {
        let mut channels = Channels::new(1);
        channels.run(Duration::from_micros(100), Duration::from_secs(1));
        let (window, now) = (&mut channels.windows[0], channels.now);
        window.processed(now, window.in_flight);
        let wide = window.records;
        window.expire(now + CHANNEL_USE_PERIOD / 2);
        assert_eq!(window.records, wide);
        window.expire(now + 3 * CHANNEL_USE_PERIOD);
        assert_eq!(window.records, wide / 8);
        window.sent(now + 60 * CHANNEL_USE_PERIOD, 1, 1);
        assert_eq!(window.records, LOCAL.floor);
    }

    #[test]
    fn a_sender_that_comes_later_gets_its_share() {
        let (mut channels, cost) = (Channels::new(1), Duration::from_micros(200));
        channels.run(cost, Duration::from_secs(5));
        channels.windows.push(DelayWindow::new(LOCAL));
        channels.run(cost, Duration::from_secs(10));
        let (_, counts) = channels.run(cost, Duration::from_secs(5));
        assert!(2 * counts[1] > counts[0], "{counts:?}");
    }

    #[test]
    fn a_long_round_trip_is_not_taken_for_a_slow_reader() {
        let mut window = DelayWindow::new(DelayBounds { is_remote: true, ..LOCAL });
        let mut now = Time::ZERO;
        for _ in 0..25 {
            window.sent(now, window.records, window.records);
            now = now + 2 * TARGET;
            window.processed(now, window.in_flight);
        }
        assert!(window.records > RECORDS_MAX, "{}", window.records);
    }
}
