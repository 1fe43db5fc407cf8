//! How long a peer may be silent.
//!
//! If a connection is silent for [`HEARTBEATS_MISSED_MAX`] signs of life, the link gives it up and
//! dials again. A peer that is silent for the grace time is lost. If a call of the job holds the
//! peer up, its watchdog says so. Then the connection stays, and the peer is lost only after
//! [`BUSY_MAX`].

use super::{Link, LinkState, LostReason};
use crate::common::fault::Faults;
use crate::common::limits::{BUSY_MAX, HEARTBEAT_INTERVAL, HEARTBEATS_MISSED_MAX, PULSE_SILENCE};
use crate::time::{Duration, Time};

impl<F: Faults> Link<F> {
    /// The peer has a watchdog, which [`Self::wants_pulse`] uses from now on.
    pub(crate) fn has_pulse(&mut self) {
        self.asked.get_or_insert(Time::ZERO);
    }

    /// True if the peer is silent, so that the driver should ask its watchdog now.
    pub(crate) fn wants_pulse(&mut self, now: Time) -> bool {
        let is_due = !self.lost && self.asks_at().is_some_and(|at| at <= now);
        if is_due {
            self.asked = Some(now);
        }
        is_due
    }

    pub(super) fn asks_at(&self) -> Option<Time> {
        let asked = self.asked?;
        Some((self.heard + PULSE_SILENCE).max(asked + HEARTBEAT_INTERVAL))
    }

    /// The peer's watchdog says that a call of the job holds the peer up.
    pub const fn busy(&mut self, now: Time) {
        self.busy = now;
    }

    /// This process did not run for a while, so it could not hear the peer. This time does not
    /// count as silence. Call this before anything that has arrived meanwhile is handled.
    pub fn held_up(&mut self, now: Time, span: Duration) {
        self.woke = Some(now);
        self.heard = (self.heard + span).min(now);
        self.connected = (self.connected + span).min(now);
        if self.busy > Time::ZERO {
            self.busy = (self.busy + span).min(now);
        }
    }

    /// Sets after which silence the peer is lost. Returns the time until now.
    pub(crate) const fn replace_grace(&mut self, grace: Duration) -> Duration {
        core::mem::replace(&mut self.grace, grace)
    }

    /// When the peer is lost, if nothing is heard until then.
    pub(super) fn lost_at(&self) -> Time {
        let busy = (self.busy + self.grace).min(self.heard + BUSY_MAX);
        busy.max(self.heard + self.grace)
    }

    /// When the silence of the connection becomes too long.
    pub(super) fn silence(&self) -> Time {
        let last = self.heard.max(self.connected).max(self.busy);
        last + HEARTBEAT_INTERVAL * HEARTBEATS_MISSED_MAX
    }

    /// Handles a deadline. Then check [`poll_transmit`](Self::poll_transmit),
    /// [`wants_close`](Self::wants_close), [`wants_dial`](Self::wants_dial) and the events.
    pub fn handle_timeout(&mut self, now: Time) {
        if self.lost {
            return;
        }
        if self.lost_at() <= now {
            let is_busy = now.since(self.busy) < self.grace;
            self.lose(if is_busy { LostReason::Busy } else { LostReason::Silent });
            return;
        }
        let over = match self.connection {
            LinkState::Dialing { until } => until <= now,
            LinkState::Opening | LinkState::Open => self.silence() <= now,
            LinkState::Down { .. } | LinkState::Closing => false,
        };
        if over {
            self.connection = LinkState::Closing;
        }
        let is_due = self.incoming.due().is_some_and(|due| due <= now);
        self.speaks |= is_due || self.spoken + HEARTBEAT_INTERVAL <= now;
    }
}
