//! The last step of a join by a foreign key: of the results of a left key, that of its newest row
//! has the latest time.
//!
//! When a left row names another right one, its results come from another task. If the rows are
//! late, the clocks of the two tasks are ahead of the left table, and each by another span. So the
//! first task can give the old row a later time than the second one gives the new row. Neither of
//! them can know that, so all results of a left key meet here.

use core::marker::PhantomData;

use crate::api::key::Key;
use crate::api::process::forgotten::DELETION_KEPT;
use crate::api::process::{Process, ProcessContext, States, ValueState};
use crate::api::record::{Owned, Record};
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::state::clocks::LAST;
use crate::time::{Duration, EventTime, MICRO};

/// The version of a left row: the time at which it has changed, by the clock of the task of its own
/// key. Each row of a key has a later one than the row before.
pub(crate) type RowVersion = EventTime;

/// The key of a left row, its version, whether it deletes the key, and its result.
pub(crate) type VersionedRow<P, O> = (P, RowVersion, bool, O);

/// The left key of a [`VersionedRow`] result.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeftKey;

impl<P: Key + Owned, O: Owned> KeyFn<VersionedRow<P, O>, P> for LeftKey {
    fn key<'r>(&self, view: &'r <VersionedRow<P, O> as Record>::View<'_>) -> P::View<'r> {
        view.0.clone()
    }
}

/// Passes results on at once, and lets none of an older row replace that of a newer one.
#[derive(Clone)]
pub(crate) struct NewestResults<P, O> {
    time_to_live: Option<Duration>,
    /// The newest version that had a result, the time of its last one, and when to forget both.
    known: ValueState<(RowVersion, EventTime, Option<EventTime>)>,
    types: PhantomData<fn() -> (P, O)>,
}

impl<P, O> NewestResults<P, O> {
    pub(crate) fn new(time_to_live: Option<Duration>) -> Self {
        Self { time_to_live, known: ValueState::default(), types: PhantomData }
    }
}

impl<P: Key + Owned, O: Owned> Process for NewestResults<P, O> {
    type Key = P;
    type In = VersionedRow<P, O>;
    type Out = O;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.known = states.value("known");
    }

    fn on_record(
        &mut self,
        (_, version, deletes, result): <Self::In as Record>::View<'_>,
        cx: &mut ProcessContext<'_, O, ()>,
    ) {
        // The result of a late row can be behind this clock.
        let at = cx.at.max(cx.watermark).min(LAST);
        let known = cx.get(self.known);
        let (newest, last, until) = known.unwrap_or((version, at, None));
        if version < newest {
            // If it has only been overtaken, its time says so. The results of punctual input then
            // do not depend on which task is faster.
            if at < last {
                cx.emit_at(at, result);
            }
            return;
        }
        let at = if known.is_some() { at.max(last + MICRO).min(LAST) } else { at };
        let kept = self.time_to_live.or(deletes.then_some(DELETION_KEPT));
        let next = kept.map(|kept| at + kept);
        cx.set(self.known, &(version, at, next));
        if let (None, Some(next)) = (until, next) {
            cx.set_event_timer(next);
        }
        cx.emit_at(at, result);
    }

    fn on_event_timer(&mut self, now: EventTime, _: P, cx: &mut ProcessContext<'_, O, ()>) {
        match cx.get(self.known).and_then(|(_, _, until)| until) {
            Some(until) if until <= now => cx.clear(self.known),
            Some(until) => cx.set_event_timer(until),
            None => {}
        }
    }
}
