//! Lets keys in the LSM tree expire without a read, like the compaction filter of Flink's state
//! TTL.
//!
//! A *quiet* timer emits nothing and only forgets its key, so sorted runs list no timer entry for
//! it. It runs when the key is next loaded. If that never happens, a compaction of all sorted runs
//! leaves the key out.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{ByClock, EVENT, LsmEntry, RawEntry, TableKind, WALL, for_each_key};
use crate::api::process::{KeyLifetime, OverdueTimer};
use crate::api::record::{Malformed, Record};

/// A task remembers this many of its watermarks for each time to live.
const WATERMARKS_PER_SPAN: i64 = 64;
/// It remembers this many changes of the time to live.
const EARLIER_SPANS_MAX: usize = 256;

/// Rounds a watermark down to the precision with which a task remembers it.
pub(crate) fn round_watermark(watermark: i64, span: i64) -> i64 {
    watermark.saturating_sub(watermark.rem_euclid((span / WATERMARKS_PER_SPAN).max(1)))
}

/// Reads the time of a key's last record, if this entry has it.
pub(in crate::dataplane::flow::state) type LastRecord<'a> =
    &'a dyn Fn(&LsmEntry<'_>) -> Result<Option<i64>, Malformed>;

/// What late timers need to know about the past. Each manifest has it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExpiryHistory {
    /// True if all of its times are those of the wall clock.
    is_wall: bool,
    span: i64,
    /// When each earlier time to live has ended, and how long it was.
    earlier_spans: Vec<(i64, i64)>,
    /// Rising; the last one for each [`round_watermark`] value. An expired key is remembered for a
    /// time to live from the watermark that expired it. Watermarks jump, so that one does not
    /// follow from the time of the timer.
    watermarks: Vec<i64>,
    /// The last compaction of all sorted runs has dropped the keys that expired up to this time.
    /// Before any such compaction, it is the first time that one could have had.
    compacted: Option<i64>,
}

impl ExpiryHistory {
    /// The time to live at this time, and all later ones.
    fn spans_from(&self, at: i64) -> impl Iterator<Item = i64> {
        let earlier = self.earlier_spans.iter().filter(move |(end, _)| at <= *end);
        earlier.map(|(_, span)| *span).chain([self.span])
    }

    fn longest_span_from(&self, at: i64) -> i64 {
        self.spans_from(at).fold(0, i64::max)
    }

    fn advance(&mut self, now: i64) {
        if self.watermarks.last().is_some_and(|last| now <= *last) {
            return;
        }
        let (span, changed) = (self.span, self.earlier_spans.last().map(|(end, _)| *end));
        let is_near = |it: &mut i64| {
            Some(*it) > changed && round_watermark(*it, span) == round_watermark(now, span)
        };
        let is_replaced = self.watermarks.pop_if(is_near).is_some();
        self.watermarks.push(now);
        if !is_replaced {
            // The next watermark can stand in for one, if the keys are forgotten either way. That
            // holds for its own successors only while the time to live is the same.
            let ends_span = |one: &i64| self.earlier_spans.iter().any(|(end, _)| end == one);
            let needed = self.watermarks.array_windows().filter(|[one, next]| {
                ends_span(one) || next.saturating_add(self.longest_span_from(*one)) > now
            });
            self.watermarks = needed.map(|[one, _]| *one).chain([now]).collect();
        }
    }

    /// At this watermark, all keys are forgotten that have expired up to the returned one.
    fn forgotten_until(&self, now: i64) -> Option<i64> {
        let watermarks = self.watermarks.iter().copied();
        watermarks.take_while(|it| it.saturating_add(self.longest_span_from(*it)) <= now).last()
    }
}

/// What a task knows about the expiry of keys that are not in memory.
pub struct LazyExpiry {
    pub(crate) history: ExpiryHistory,
    /// How far the keys that were just loaded have run their timers; none when they have caught up.
    catching_up: Option<i64>,
    /// Keys that expire up to this time had been forgotten when the last flush began.
    of_flush: Option<i64>,
    /// The same for the newest flush that the last compaction of all sorted runs has read.
    of_compaction: Option<i64>,
}

impl LazyExpiry {
    pub(in crate::dataplane::flow::state) fn new(
        KeyLifetime { span, is_wall, .. }: KeyLifetime,
    ) -> Self {
        let history = ExpiryHistory { is_wall, span, ..ExpiryHistory::default() };
        Self { history, catching_up: None, of_flush: None, of_compaction: None }
    }

    /// Takes the history of a manifest. After scaling, the one that goes back furthest counts.
    pub(crate) fn restore(&mut self, mut saved: ExpiryHistory) {
        let (before, spans) = (saved.span, &mut saved.earlier_spans);
        if before != self.history.span {
            spans.extend(saved.watermarks.last().map(|end| (*end, before)));
            spans.drain(..spans.len().saturating_sub(EARLIER_SPANS_MAX));
        }
        let length = |it: &ExpiryHistory| (it.earlier_spans.len(), it.watermarks.len());
        if saved.is_wall == self.history.is_wall && length(&saved) >= length(&self.history) {
            self.history = ExpiryHistory { span: self.history.span, ..saved };
        }
    }

    /// The keys in memory have run their timers up to these times.
    pub(crate) fn advance(&mut self, clocks: ByClock<i64>) {
        self.history.advance(clocks[if self.history.is_wall { WALL } else { EVENT }]);
    }

    pub(in crate::dataplane::flow::state) const fn note_load(&mut self) {
        self.catching_up = Some(i64::MIN);
    }

    /// A timer of this time runs next, or none is due. One that it sets for an earlier time runs
    /// at the same moment.
    pub(in crate::dataplane::flow::state) fn note_timer(&mut self, at: Option<i64>) {
        self.catching_up = self.catching_up.zip(at).map(|(before, at)| before.max(at));
    }

    /// None if the timer at hand runs in time.
    pub(in crate::dataplane::flow::state) fn overdue(&self) -> Option<OverdueTimer> {
        let at = self.catching_up?;
        let watermark = *self.history.watermarks.iter().find(|it| **it >= at)?;
        Some(OverdueTimer { watermark, span: self.history.spans_from(at).next()? })
    }

    /// A flush begins. Each key runs its timers up to these times before it changes again.
    pub(crate) fn begin_flush(&mut self, clocks: ByClock<i64>) {
        let history = &mut self.history;
        self.of_flush = if history.is_wall {
            Some(clocks[WALL])
        } else {
            history.forgotten_until(clocks[EVENT])
        };
        history.compacted = history.compacted.or(self.of_flush);
    }

    /// True once for each time to live, so that keys also go when no others come.
    pub(crate) fn wants_compaction(&self) -> bool {
        let times = self.of_flush.zip(self.history.compacted.max(self.of_compaction));
        times.is_some_and(|(now, compacted)| now.saturating_sub(compacted) > self.history.span)
    }

    /// A compaction of all sorted runs begins. It cannot see later changes, which may build on the
    /// entries that it reads, unless those had expired before.
    pub(crate) const fn begin_compaction(&mut self) {
        self.of_compaction = self.of_flush;
    }

    /// That compaction has read all keys. One that a restart interrupts has to begin again.
    pub(crate) fn end_compaction(&mut self) {
        self.history.compacted = self.history.compacted.max(self.of_compaction);
    }

    /// Removes the expired keys from what that compaction has read.
    pub(in crate::dataplane::flow::state) fn drop_expired(
        &self,
        entries: &mut Vec<RawEntry<'_>>,
        last_record: LastRecord<'_>,
    ) -> Result<(), Malformed> {
        let Some(until) = self.of_compaction else { return Ok(()) };
        let mut alive = Vec::new();
        for_each_key(entries, &mut |of_key| {
            if let [.., newest] = of_key
                && alive.last() != Some(&newest.hash)
                && self.keeps_key(newest, until, last_record)?
            {
                alive.push(newest.hash);
            }
            Ok(())
        })?;
        entries.retain(|entry| alive.binary_search(&entry.hash).is_ok());
        Ok(())
    }

    /// True if this entry shows that its key is not forgotten by this time.
    fn keeps_key(
        &self,
        entry: &LsmEntry<'_>,
        until: i64,
        last_record: LastRecord<'_>,
    ) -> Result<bool, Malformed> {
        let history = &self.history;
        Ok(if entry.is_tombstone() {
            false
        } else if entry.table == TableKind::Timers {
            let at = i64::decode(&mut { entry.key })?;
            // Earlier releases gave each such key a timer for the end of the input.
            !(history.is_wall && at == i64::MAX) && (at > until || entry.timers != [None; 2])
        } else {
            let expires = |last: i64| last.saturating_add(history.longest_span_from(last));
            last_record(entry)?.is_some_and(|last| expires(last) > until)
        })
    }
}
