//! Values of a key beside its present one.
//!
//! Without a watermark that moves, these are values that a later record has ended before their
//! timer came. With one, an earlier value is here while its records come again, just before it
//! expires. Others are restored: from a release that began a value for each record that had none,
//! or from a job with another time to live.

use alloc::vec::Vec;

use super::{RecordTimes, ValueExpiry};
use crate::api::process::{MapState, ProcessContext, States};
use crate::api::record::{Owned, Record};
use crate::time::micros;

/// These values, each by the time of its last record.
#[derive(Clone, Copy)]
pub(super) struct OlderValues<V> {
    expiry: ValueExpiry,
    /// The times of their first records.
    firsts: MapState<i64, i64>,
    /// None if values are only about time.
    values: Option<MapState<i64, V>>,
}

impl<V: Owned> OlderValues<V> {
    pub(super) fn new(expiry: ValueExpiry) -> Self {
        Self { expiry, firsts: MapState::default(), values: None }
    }

    pub(super) const fn with(&self, expiry: ValueExpiry) -> Self {
        Self { expiry, ..*self }
    }

    pub(super) fn open(&mut self, has_values: bool, states: &mut States) {
        self.firsts = states.map("older");
        self.values = has_values.then(|| states.map("older values"));
    }

    pub(super) fn insert<O: Record, S: Record>(
        &self,
        times: RecordTimes,
        value: Option<V>,
        cx: &mut ProcessContext<'_, O, S>,
    ) {
        cx.map_set(self.firsts, &times.last, &times.first);
        if let Some((values, value)) = self.values.zip(value) {
            cx.map_set(values, &times.last, &value);
        }
        self.expiry.set_timer(self.expiry.after(times.last), cx);
    }

    fn remove<O: Record, S: Record>(
        &self,
        last: i64,
        cx: &mut ProcessContext<'_, O, S>,
    ) -> Option<V> {
        cx.map_remove(self.firsts, &last);
        let values = self.values?;
        let value = cx.map_get(values, &last);
        cx.map_remove(values, &last);
        value
    }

    /// Notes the time of a record with the value that it belongs to, if there is one. Returns the
    /// time of that value's last record.
    pub(super) fn extend<O: Record, S: Record>(
        &self,
        now: i64,
        cx: &mut ProcessContext<'_, O, S>,
    ) -> Option<i64> {
        let times = |last| Some(RecordTimes { first: cx.map_get(self.firsts, &last)?, last });
        let all = cx.map_keys(self.firsts).into_iter().filter_map(times);
        // The latest one, so that no two values ever have the same last time.
        let found = all.filter(|it| self.expiry.covers(*it, now)).max_by_key(|it| it.last)?;
        let grown = found.join(RecordTimes::at(now));
        if grown != found {
            let value = self.remove(found.last, cx);
            self.insert(grown, value, cx);
        }
        Some(grown.last)
    }

    pub(super) fn change<O: Record, S: Record>(
        &self,
        last: i64,
        cx: &mut ProcessContext<'_, O, S>,
        change: impl FnOnce(Option<V>) -> V,
    ) {
        if let Some(values) = self.values {
            let value = change(cx.map_get(values, &last));
            cx.map_set(values, &last, &value);
        }
    }

    /// Moves the values that expire at this time to `expired`. True if there are any.
    pub(super) fn expire<O: Record, S: Record>(
        &self,
        at: i64,
        expired: &mut Vec<V>,
        cx: &mut ProcessContext<'_, O, S>,
    ) -> bool {
        if !cx.map_may_have_keys(self.firsts) {
            return false;
        }
        // With a time to live of 0, a restored timer can be a microsecond early.
        let ago = |span| at.saturating_sub(span);
        let lasts = ago(self.expiry.span())..=ago(micros(self.expiry.time_to_live));
        let mut due = match at {
            i64::MAX => cx.map_keys(self.firsts),
            _ => lasts.filter(|last| cx.map_get(self.firsts, last).is_some()).collect(),
        };
        due.sort_unstable();
        expired.extend(due.iter().filter_map(|last| self.remove(*last, cx)));
        if due.is_empty() && at < i64::MAX {
            self.renew_timers(cx);
        }
        !due.is_empty()
    }

    /// A timer that finds no value may have been set for another time to live.
    fn renew_timers<O: Record, S: Record>(&self, cx: &mut ProcessContext<'_, O, S>) {
        for last in cx.map_keys(self.firsts) {
            self.expiry.set_timer(self.expiry.after(last), cx);
        }
    }
}
