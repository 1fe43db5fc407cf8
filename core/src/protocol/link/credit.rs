//! The window of a channel in bytes: how much memory its records can take at the receiver.
//!
//! Credit is given from task to task: the sender can send as many bytes as the receiver has
//! processed. On the receiving side, the link sees both numbers. To widen the window, it grants
//! more bytes than were processed. To narrow it, it grants fewer, but never a negative number. So
//! these two equations always hold: `window = first window + granted - consumed`, and
//! `sender's credit + bytes and credit in flight + bytes not processed = window`.
//!
//! How long records wait is decided by the sender, which gets receipts for that. So the window is
//! as large as it may be. Only for a sender without receipts, it is the number of bytes that
//! the task processes in `CHANNEL_IN_FLIGHT_TARGET`.
//!
//! Credit is sent in parts of the window, and not after each batch. Credit that was granted but not
//! sent yet counts as in flight.
//!
//! The window also has a limit, which can change at any time: the channels from other processes
//! share a part of the receiver's memory.
//!
//! A sender can send while it has any credit. So it can also send a record that is larger than the
//! window. Then it sends nothing more until the receiver has processed this record.

use crate::common::limits::{
    ACKNOWLEDGE_DELAY, CHANNEL_CREDIT_PARTS, CHANNEL_IN_FLIGHT_TARGET, CHANNEL_WINDOW_BYTES,
    CHANNEL_WINDOW_BYTES_MAX, CHANNEL_WINDOW_BYTES_MIN,
};
use crate::id::{Attempt, ChannelId};
use crate::time::{Duration, Time};
#[cfg(test)]
use alloc::boxed::Box;

/// The window of a channel on the receiving side.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CreditWindow {
    window: u64,
    /// The size that the window gets as soon as credit allows.
    wanted: u64,
    received: u64,
    consumed: u64,
    granted: u64,
    /// In how many parts of the window credit is sent.
    parts: u64,
    /// The largest window.
    most: u64,
    /// Granted credit that was not sent yet. It is less than one of these parts, so that the sender
    /// always has credit when everything that it sent was processed.
    unsaid: u64,
    /// Since when the receiver has had something to do; none while it has nothing.
    busy_since: Option<Time>,
    /// How long the receiver had something to do, and how much it processed, since the last change
    /// of the window.
    busy: Duration,
    drained: u64,
    /// Bytes that were processed since the last receipt.
    unreported: u64,
    /// Bytes that were processed lately. Their number halves in each [`ACKNOWLEDGE_DELAY`], and did
    /// so last at this time.
    lately: (u64, Time),
}

impl CreditWindow {
    pub(crate) const fn new() -> Self {
        Self {
            window: CHANNEL_WINDOW_BYTES as u64,
            wanted: CHANNEL_WINDOW_BYTES as u64,
            received: 0,
            consumed: 0,
            granted: 0,
            parts: CHANNEL_CREDIT_PARTS,
            most: CHANNEL_WINDOW_BYTES_MAX as u64,
            unsaid: 0,
            busy_since: None,
            busy: Duration::ZERO,
            drained: 0,
            unreported: 0,
            lately: (0, Time::ZERO),
        }
    }

    /// Sets in how many parts of the window credit is sent, and how large the window can get.
    pub(crate) const fn limited(mut self, parts: u64, most: u64) -> Self {
        (self.parts, self.most) = (parts, most);
        self
    }

    /// From now on, the window gets no larger than this, which is at least
    /// [`CHANNEL_WINDOW_BYTES_MIN`]. A larger one shrinks while the receiver processes what waits.
    pub(crate) fn limit(&mut self, most: u64) {
        self.most = most;
        // New channels begin with a copy of this window, so an earlier limit must not stay in it.
        self.wanted = self.window.min(most);
    }

    /// Bytes have arrived for the receiver.
    pub(crate) const fn received(&mut self, now: Time, bytes: u64) {
        if self.busy_since.is_none() && bytes > 0 {
            self.busy_since = Some(now);
        }
        self.received += bytes;
    }

    /// The receiver has processed bytes of a sender that expects receipts. True if one is due now.
    ///
    /// The sender's window may be far smaller than this one, but it is about what was processed
    /// lately. So a slow channel gets a receipt for each batch, and a fast one for many.
    pub(crate) fn processed(&mut self, now: Time, bytes: u64) -> bool {
        self.wanted = self.most;
        self.grant(bytes);
        let (lately, since) = &mut self.lately;
        if now.since(*since) >= ACKNOWLEDGE_DELAY {
            let halvings = now.since(*since).as_nanos() / ACKNOWLEDGE_DELAY.as_nanos();
            (*lately, *since) = (*lately >> halvings.min(63), now);
        }
        *lately += bytes;
        self.unreported += bytes;
        self.unreported * self.parts >= self.window.min(*lately)
    }

    /// The bytes that were processed since the last receipt, and the credit for the sender.
    pub(crate) fn take_receipt(&mut self) -> (u64, u64) {
        (core::mem::take(&mut self.unreported), core::mem::take(&mut self.unsaid))
    }

    /// The receiver has processed bytes of a sender that expects no receipts. Returns the credit to
    /// send to the sender now.
    pub(crate) fn consumed(&mut self, now: Time, bytes: u64) -> u64 {
        self.drained += bytes;
        if let Some(since) = self.busy_since {
            self.busy += now.since(since);
            self.busy_since = (self.consumed + bytes < self.received).then_some(now);
        }
        if self.drained >= self.window || self.busy >= CHANNEL_IN_FLIGHT_TARGET {
            self.judge();
        }
        self.grant(bytes);
        if self.unsaid * self.parts < self.window {
            return 0;
        }
        core::mem::take(&mut self.unsaid)
    }

    /// Counts processed bytes, and grants the credit that brings the window nearer to its size.
    fn grant(&mut self, bytes: u64) {
        self.consumed += bytes;
        assert!(self.consumed <= self.received, "a task only processes what has arrived");
        let grant = (self.wanted + bytes).saturating_sub(self.window);
        self.window = self.window + grant - bytes;
        self.granted += grant;
        self.unsaid += grant;
    }

    /// Chooses the window from the measured speed. It at most doubles or halves at once, so that a
    /// single odd measurement has little effect.
    fn judge(&mut self) {
        let target = CHANNEL_IN_FLIGHT_TARGET.as_nanos();
        let wanted = u128::from(self.drained) * target / self.busy.as_nanos().max(1);
        let wanted = u64::try_from(wanted).unwrap_or(u64::MAX);
        let wanted = wanted.clamp(self.window / 2, self.window * 2);
        self.wanted = wanted.clamp(CHANNEL_WINDOW_BYTES_MIN as u64, self.most);
        self.busy = Duration::ZERO;
        self.drained = 0;
    }

    pub(crate) const fn figures(
        &self,
        channel: ChannelId,
        attempt: Attempt,
        frames: u64,
    ) -> ReceiverFigures {
        let Self { received, consumed, granted, window, .. } = *self;
        ReceiverFigures { channel, attempt, frames, received, consumed, granted, window }
    }
}

/// The credit of a channel, as its sender counts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SenderFigures {
    /// The channel.
    pub channel: ChannelId,
    /// The sender's attempt. All numbers belong to this attempt.
    pub attempt: Attempt,
    /// Frames sent.
    pub frames: u64,
    /// The frames that the other side has acknowledged.
    pub acknowledged: u64,
    /// Bytes of records sent.
    pub sent: u64,
    /// Bytes of credit that have arrived.
    pub granted: u64,
}

impl SenderFigures {
    /// Bytes that can still be sent. Negative after a batch that was larger than the credit.
    #[must_use]
    pub const fn credit(&self) -> i64 {
        CHANNEL_WINDOW_BYTES as i64 + self.granted as i64 - self.sent as i64
    }
}

/// The credit of a channel, as its receiver counts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReceiverFigures {
    /// The channel.
    pub channel: ChannelId,
    /// The sender's attempt. All numbers belong to this attempt.
    pub attempt: Attempt,
    /// Frames received.
    pub frames: u64,
    /// Bytes of records received.
    pub received: u64,
    /// Bytes of records that the receiving task has processed.
    pub consumed: u64,
    /// Bytes of credit that were granted.
    pub granted: u64,
    /// Bytes that can be in flight.
    pub window: u64,
}

/// Why the counts of a channel's two sides contradict each other. This is a defect of Gear.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the credit of a channel is not conserved: {what}")]
#[cfg(test)]
pub(crate) struct CreditError {
    /// The rule that does not hold.
    pub what: &'static str,
    /// The counts of the sender.
    pub sender: SenderFigures,
    /// The counts of the receiver.
    pub receiver: ReceiverFigures,
}

/// Compares the counts of both sides for an attempt of a channel. Both must be from the same
/// moment.
///
/// # Errors
/// [`CreditError`] if credit was lost, or if there is more than was granted.
#[cfg(test)]
pub(crate) fn check_credit(
    sender: &SenderFigures,
    receiver: &ReceiverFigures,
) -> Result<(), Box<CreditError>> {
    let first = CHANNEL_WINDOW_BYTES as u64;
    let rules = [
        (receiver.received <= sender.sent, "more was received than sent"),
        (receiver.consumed <= receiver.received, "more was processed than received"),
        (sender.granted <= receiver.granted, "more credit has arrived than was granted"),
        (
            receiver.window + receiver.consumed == first + receiver.granted,
            "the window is not the first one plus the granted minus the processed bytes",
        ),
        (
            (CHANNEL_WINDOW_BYTES_MIN as u64..=CHANNEL_WINDOW_BYTES_MAX as u64)
                .contains(&receiver.window),
            "the window is out of its bounds",
        ),
        (sender.credit() <= receiver.window as i64, "there is more credit than the window"),
    ];
    match rules.iter().find(|(holds, _)| !holds) {
        Some((_, what)) => {
            Err(Box::new(CreditError { what, sender: *sender, receiver: *receiver }))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::common::limits::RECORD_BYTES_MAX;

    const BATCH: u64 = 64 * 1_024;
    const LEAST: u64 = CHANNEL_WINDOW_BYTES_MIN as u64;
    const MOST: u64 = CHANNEL_WINDOW_BYTES_MAX as u64;

    /// Simulates a sender that always uses its credit, and a receiver that processes a batch in
    /// this time.
    fn settle(per_batch: Duration) -> ReceiverFigures {
        let mut window = CreditWindow::new();
        let (mut now, mut credit) = (Time::ZERO, CHANNEL_WINDOW_BYTES as i64);
        for _ in 0..2_000 {
            while credit > 0 {
                window.received(now, BATCH);
                credit -= BATCH as i64;
            }
            now = now + per_batch;
            credit += window.consumed(now, BATCH) as i64;
        }
        window.figures(ChannelId::default(), Attempt::default(), 0)
    }

    #[test]
    fn what_is_in_flight_is_a_bounded_time() {
        let window = |millis| settle(Duration::from_micros(millis)).window;
        assert_eq!(window(20), CHANNEL_WINDOW_BYTES_MAX as u64, "3 GB/s");
        assert_eq!(window(10_000), 10 * BATCH, "a tenth of a second at 10 ms a batch");
        assert_eq!(window(5_000), 20 * BATCH);
        assert_eq!(window(200_000), CHANNEL_WINDOW_BYTES_MIN as u64);
    }

    #[test]
    fn a_slow_channel_gets_a_receipt_for_each_batch_and_a_fast_one_for_many() {
        let receipts = |bytes, per_batch: Duration| {
            let (mut window, mut now, mut receipts) = (CreditWindow::new(), Time::ZERO, 0);
            for _ in 0..1_000 {
                window.received(now, bytes);
                now = now + per_batch;
                if window.processed(now, bytes) {
                    window.take_receipt();
                    receipts += 1;
                }
            }
            (receipts, window.window)
        };
        assert_eq!(receipts(32, Duration::from_millis(20)), (1_000, MOST));
        let (trickle, _) = receipts(100, Duration::from_micros(20));
        let (fast, _) = receipts(BATCH, Duration::from_micros(20));
        assert!(trickle < 30 && fast < 80, "{trickle} and {fast}");
    }

    #[test]
    fn a_pause_of_the_sender_does_not_narrow_the_window() {
        let mut window = CreditWindow::new();
        let mut now = Time::ZERO;
        for _ in 0..100 {
            window.received(now, BATCH);
            now = now + Duration::from_micros(50);
            window.consumed(now, BATCH);
            now = now + Duration::from_secs(10);
        }
        let figures = window.figures(ChannelId::default(), Attempt::default(), 0);
        assert_eq!(figures.window, CHANNEL_WINDOW_BYTES_MAX as u64);
    }

    #[test]
    fn narrowing_takes_no_credit_back() {
        let mut window = CreditWindow::new();
        let mut now = Time::ZERO;
        window.received(now, CHANNEL_WINDOW_BYTES as u64);
        let mut credit = 0;
        for _ in 0..8 {
            now = now + Duration::from_secs(1);
            credit += window.consumed(now, BATCH);
        }
        let figures = window.figures(ChannelId::default(), Attempt::default(), 0);
        assert_eq!(figures.window, CHANNEL_WINDOW_BYTES_MIN as u64);
        assert_eq!(credit, figures.window, "all of it is the sender's");
    }

    #[test]
    fn a_limit_that_changes_while_records_wait_stops_no_sender() {
        let (channel, attempt) = (ChannelId::default(), Attempt::default());
        let (frames, acknowledged, sent, granted) = (0, 0, 0, 0);
        let mut sender = SenderFigures { channel, attempt, frames, acknowledged, sent, granted };
        let (mut window, mut now) = (CreditWindow::new(), Time::ZERO);
        for most in [MOST, LEAST, MOST / 4, LEAST, MOST] {
            for round in 0..40 {
                let mut waiting = Vec::new();
                while sender.credit() > 0 {
                    let is_last = sender.credit() <= BATCH as i64;
                    let is_long = round == 0 && is_last;
                    let bytes = if is_long { RECORD_BYTES_MAX as u64 } else { BATCH };
                    window.received(now, bytes);
                    sender.sent += bytes;
                    waiting.push(bytes);
                }
                for (place, bytes) in waiting.iter().enumerate() {
                    if round == 0 && place == waiting.len() / 2 {
                        window.limit(most);
                    }
                    now = now + Duration::from_micros(50);
                    sender.granted += window.consumed(now, *bytes);
                    let receiver = window.figures(channel, attempt, frames);
                    assert_eq!(check_credit(&sender, &receiver), Ok(()));
                }
                let size = window.figures(channel, attempt, frames).window as i64;
                let credit = sender.credit();
                assert!(4 * credit > 3 * size, "{credit} bytes of {size} in round {round}");
            }
            assert_eq!(window.figures(channel, attempt, frames).window, most);
        }
    }

    #[test]
    fn a_new_channel_does_not_shrink_because_of_an_earlier_limit() {
        let mut window = CreditWindow::new();
        window.limit(LEAST);
        window.limit(MOST);
        window.received(Time::ZERO, BATCH);
        window.consumed(Time::ZERO, BATCH);
        let figures = window.figures(ChannelId::default(), Attempt::default(), 0);
        assert_eq!(figures.window, CHANNEL_WINDOW_BYTES as u64);
    }

    #[test]
    fn accounts_that_do_not_fit_are_told_apart() {
        let receiver = settle(Duration::from_millis(10));
        let (sent, granted) = (receiver.received, receiver.granted);
        let (channel, attempt) = (receiver.channel, receiver.attempt);
        let sender = SenderFigures { channel, attempt, frames: 0, acknowledged: 0, sent, granted };
        assert_eq!(check_credit(&sender, &receiver), Ok(()));
        let what = |sender: SenderFigures, receiver| {
            check_credit(&sender, &receiver).expect_err("does not fit").what
        };
        let twice = SenderFigures { granted: granted + BATCH, ..sender };
        assert_eq!(what(twice, receiver), "more credit has arrived than was granted");
        let twice = ReceiverFigures { granted: granted + BATCH, ..receiver };
        assert!(what(sender, twice).starts_with("the window is not the first"));
        let invented = SenderFigures { sent: sent - 1, ..sender };
        assert_eq!(what(invented, receiver), "more was received than sent");
    }
}
