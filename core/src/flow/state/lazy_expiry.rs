//! Lets keys in layers expire without a read, like the compaction filter of Flink's state TTL.
//!
//! A *quiet* timer emits nothing and only forgets its key, so layers list no wake for it. It runs
//! when the key is next loaded. If that never happens, a merge of all layers leaves the key out.

use alloc::vec::Vec;

use super::layers::{ByClock, EVENT, Encoded, Entry, WALL, for_each_key};
use crate::api::process::Lifetime;
use crate::api::record::{Malformed, Record, take_len};
use crate::time::EventTime;

/// A task remembers this many of its watermarks for each time to live.
const WATERMARKS_PER_SPAN: i64 = 64;

/// What a task knows about the expiry of keys that are not in memory.
pub struct LazyExpiry {
    lifetime: Lifetime,
    /// Rising. An expired key is remembered for a time to live from the watermark that expired it.
    /// Watermarks jump, so that one does not follow from the time of the timer.
    pub(crate) watermarks: Vec<i64>,
    /// The timers that are due belong to keys that were just loaded.
    pub(super) is_catching_up: bool,
    /// Keys that expire up to this time had been forgotten when the last cut began.
    of_cut: Option<i64>,
    /// The same for the newest cut that the last merge of all layers has read.
    of_merge: Option<i64>,
    /// The same, or before any such merge for the first cut of this task.
    merged: Option<i64>,
}

impl LazyExpiry {
    pub(super) const fn new(lifetime: Lifetime) -> Self {
        let watermarks = Vec::new();
        Self {
            lifetime,
            watermarks,
            is_catching_up: false,
            of_cut: None,
            of_merge: None,
            merged: None,
        }
    }

    /// The task has reached this watermark.
    pub(crate) fn advance(&mut self, EventTime(now): EventTime) {
        let step = self.lifetime.span / WATERMARKS_PER_SPAN;
        if self.watermarks.last().is_none_or(|last| now > last.saturating_add(step)) {
            self.watermarks.drain(..self.last_forgotten(now).unwrap_or(0));
            self.watermarks.push(now);
        }
    }

    /// The place of the last watermark that is a time to live before `now`.
    fn last_forgotten(&self, now: i64) -> Option<usize> {
        self.watermarks.iter().rposition(|it| it.saturating_add(self.lifetime.span) <= now)
    }

    /// The watermark at which a timer of this time would have run if its key had been in memory;
    /// none if that is the present one.
    pub(super) fn due_since(&self, at: EventTime) -> Option<EventTime> {
        let earlier = if self.is_catching_up { self.watermarks.as_slice() } else { &[] };
        earlier.iter().copied().map(EventTime).find(|it| *it >= at)
    }

    /// A cut begins. Each key runs its timers up to these times before it changes again.
    pub(crate) fn begin_cut(&mut self, clocks: ByClock<i64>) {
        self.of_cut = if self.lifetime.is_wall {
            Some(clocks[WALL])
        } else {
            self.last_forgotten(clocks[EVENT]).map(|place| self.watermarks[place])
        };
    }

    /// True once for each time to live, so that keys also go when no others come.
    pub(crate) fn wants_merge(&mut self) -> bool {
        let Some(now) = self.of_cut else { return false };
        now.saturating_sub(*self.merged.get_or_insert(now)) > self.lifetime.span
    }

    /// A merge of all layers begins. It cannot see later changes, which may build on the entries
    /// that it reads, unless those had expired before.
    pub(crate) const fn begin_merge(&mut self) {
        (self.of_merge, self.merged) = (self.of_cut, self.of_cut);
    }

    /// Removes the expired keys from what that merge has read.
    pub(crate) fn filter(&self, entries: &mut Vec<Encoded<'_>>) -> Result<(), Malformed> {
        let Some(until) = self.of_merge else { return Ok(()) };
        let mut alive = Vec::new();
        for_each_key(entries, &mut |of_key| {
            if let [.., newest] = of_key
                && alive.last() != Some(&newest.hash)
                && self.keeps_key(newest, until)?
            {
                alive.push(newest.hash);
            }
            Ok(())
        })?;
        entries.retain(|entry| alive.binary_search(&entry.hash).is_ok());
        Ok(())
    }

    /// True if this entry of a `Process` shows that its key is not forgotten by this time. Its key
    /// begins with the time of its timer, or with the number of its state.
    fn keeps_key(&self, entry: &Entry<'_>, until: i64) -> Result<bool, Malformed> {
        let Lifetime { last, span, is_wall } = self.lifetime;
        let (key, value) = (&mut { entry.key }, &mut { entry.value });
        Ok(if entry.is_tombstone() {
            false
        } else if entry.is_timer {
            let at = i64::decode(key)?;
            // Earlier releases gave each such key a timer for the end of the input.
            !(is_wall && at == i64::MAX) && (at > until || entry.wakes != [None; 2])
        } else if u16::decode(key)? == last {
            take_len(value, "state")?;
            i64::decode(value)?.saturating_add(span) > until
        } else {
            false
        })
    }
}
