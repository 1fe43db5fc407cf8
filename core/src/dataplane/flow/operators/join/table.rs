//! What all tables have in common: they take each row unless they have a newer one of its key, and
//! some rows delete their key.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::api::process::forgotten::DELETION_KEPT;
use crate::api::process::{ProcessContext, States, ValueState};
use crate::api::record::{Owned, Record, encoded};
use crate::dataplane::flow::state::clocks::LAST;
use crate::time::{Duration, EventTime, MICRO};

/// True for a row that deletes its key.
pub(crate) type IsDeleteFn<T> = Arc<dyn Fn(&T) -> bool + Send + Sync>;

/// What a key of a table has besides its row, so that the order of arrival does not decide which
/// row is the newest.
pub(super) struct RowArrivals<V> {
    time_to_live: Option<Duration>,
    /// True if the rows come in the order of their input.
    is_in_order: bool,
    /// A row that the clock had passed when it came: the clock then, its own time, and the row.
    overdue: ValueState<(EventTime, EventTime, V)>,
    /// The time of the row that has deleted the key, and when that is forgotten.
    deleted: ValueState<(EventTime, EventTime)>,
}

impl<V> Clone for RowArrivals<V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<V> Copy for RowArrivals<V> {}

impl<V: Owned> RowArrivals<V> {
    pub(super) fn new(time_to_live: Option<Duration>, is_in_order: bool) -> Self {
        Self {
            time_to_live,
            is_in_order,
            overdue: ValueState::default(),
            deleted: ValueState::default(),
        }
    }

    pub(super) fn open(&mut self, states: &mut States) {
        self.overdue = states.value("overdue");
        self.deleted = states.value("deleted");
    }

    /// Takes the row at hand, which the clock has passed, as a change at the time of the clock.
    /// `since` is the time of the row that the key has. Gives the row back if a newer one is known,
    /// or if it has expired. `can_return` is true if rows of the table can delete their key, and
    /// this one does not.
    pub(super) fn offer<O: Record, S: Record>(
        self,
        row: V,
        since: Option<EventTime>,
        can_return: bool,
        cx: &mut ProcessContext<'_, O, S>,
    ) -> Option<V> {
        let overdue = cx.get(self.overdue).map(|(_, since, _)| since);
        let deleted = cx.get(self.deleted).map(|(since, _)| since);
        let (own, at) = (cx.at, cx.watermark.min(LAST));
        let has_expired = self.time_to_live.is_some_and(|span| own + span <= at);
        let newest = since.max(overdue).max(deleted);
        if has_expired || newest > Some(own) {
            return Some(row);
        }
        // With a time to live, a row that is older than a forgotten deletion has expired.
        if can_return && newest.is_none() && self.time_to_live.is_none() {
            cx.forgotten.note_row(own);
        }
        if newest == Some(own) && !self.is_in_order {
            cx.ties.note(own);
        }
        cx.set(self.overdue, &(at, own, row));
        cx.set_event_timer(at + MICRO);
        None
    }

    /// Of the rows of the time `at`, the one that came last counts.
    pub(super) fn last<O: Record, S: Record>(
        self,
        mut rows: Vec<V>,
        at: EventTime,
        cx: &mut ProcessContext<'_, O, S>,
    ) -> Option<(EventTime, V)> {
        let last = rows.pop()?;
        if !self.is_in_order && rows.iter().any(|row| encoded::<V>(row) != encoded::<V>(&last)) {
            cx.ties.note(at);
        }
        Some((at, last))
    }

    /// The clock has passed the time `at`. Gives the row that [`Self::offer`] has taken for this
    /// time, with its own time.
    pub(super) fn pass<O: Record, S: Record>(
        self,
        at: EventTime,
        cx: &mut ProcessContext<'_, O, S>,
    ) -> Option<(EventTime, V)> {
        if let Some((since, _)) = cx.get(self.deleted).filter(|(_, until)| *until <= at) {
            cx.forgotten.note_deletion(since);
            cx.clear(self.deleted);
        }
        let (_, since, row) = cx.get(self.overdue).filter(|(due, ..)| *due <= at)?;
        cx.clear(self.overdue);
        Some((since, row))
    }

    /// A row of the time `since` deletes the key at the time `at`.
    pub(super) fn delete<O: Record, S: Record>(
        self,
        since: EventTime,
        at: EventTime,
        cx: &mut ProcessContext<'_, O, S>,
    ) {
        let until = (at + self.time_to_live.unwrap_or(DELETION_KEPT)).min(LAST);
        cx.set(self.deleted, &(since, until));
        // That of an earlier deletion stays, because a change may wait for the same timer.
        cx.set_event_timer(until + MICRO);
    }
}
