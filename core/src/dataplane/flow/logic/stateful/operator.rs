//! What an operator with state has to provide, so that [`StatefulLogic`](super::StatefulLogic) can
//! drive it.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::EmittedRecords;
use crate::api::key::Key;
use crate::api::process::Timer;
use crate::api::record::{Meta, Record};
use crate::api::table::TableCopy;
use crate::common::fault::Fault;
use crate::dataplane::flow::logic::{Cx, Work};
use crate::dataplane::flow::outputs::Outputs;
use crate::dataplane::flow::state::pages::Paging;
use crate::dataplane::flow::state::saved::OperatorState;
use crate::time::EventTime;

/// An operator with state.
///
/// It changes its state and emits. When, and what happens after a panic, is the loop's.
pub(crate) trait StatefulOperator: Send {
    /// What it takes.
    type In: Record;
    /// What it emits.
    type Out: Record;
    /// What it emits on [`SIDE_PORT`](super::SIDE_PORT); `()` if it has no such output.
    type Side: Record;
    /// The key of its records; `()` if they have none.
    type Key: Key;
    /// Its state.
    type Store: OperatorState;

    fn store(&self) -> &Self::Store;

    fn store_mut(&mut self) -> &mut Self::Store;

    /// Processes one record, which begins at `offset` of its batch.
    fn record(
        &mut self,
        meta: Meta,
        offset: usize,
        view: &<Self::In as Record>::View<'_>,
        out: &mut EmittedRecords<Self::Out, Self::Side>,
        cx: &Cx<'_>,
    );

    /// Another batch begins, or another part of one.
    fn begin_work(&mut self) {
        self.store_mut().begin_work();
    }

    /// Comes before each call that [`Self::undo_call`] may have to undo.
    #[inline(always)]
    fn begin(&mut self) {
        self.store_mut().begin_call();
    }

    /// True if [`Self::due`] has something to do before the next record.
    #[inline(always)]
    fn ends_slice(&self) -> bool {
        false
    }

    /// As [`super::Cache::stalls_writes`].
    #[inline(always)]
    fn stalls_writes(&mut self) -> bool {
        let Some(cache) = self.store_mut().cache() else { return false };
        cache.stalls_writes()
    }

    /// Undoes what the present call, which panicked, has changed. `work` is the batch of the
    /// record, and its cursor stands at the record. A timer's call has no batch.
    ///
    /// The default is for an operator that runs the job's code before it changes anything.
    fn undo_call(&mut self, _work: Option<&Work>) {}

    /// Processes the next records of a batch, at most [`EmittedRecords::slice`].
    ///
    /// # Errors
    /// The batch does not hold records of this type.
    #[inline(always)]
    fn slice(
        &mut self,
        work: &mut Work,
        out: &mut EmittedRecords<Self::Out, Self::Side>,
        cx: &Cx<'_>,
    ) -> Result<(), String> {
        one_by_one(self, work, out, cx)
    }

    /// Does the next thing that is due without a record: a timer, some panes of a window that has
    /// closed, a final value. False if nothing is due.
    ///
    /// # Errors
    /// If that would continue for ever.
    #[inline(always)]
    fn due(
        &mut self,
        _out: &mut EmittedRecords<Self::Out, Self::Side>,
        _cx: &Cx<'_>,
    ) -> Result<bool, String> {
        Ok(false)
    }

    /// The event time under which a panic of [`Self::due`] is quarantined. None if that runs no
    /// code of the job: a panic then is a defect, and the task fails.
    fn due_at(&self) -> Option<EventTime> {
        None
    }

    /// The time and the bytes of the record on which [`Self::due`] has panicked, if it has run one
    /// that had waited.
    fn take_due_record(&mut self) -> Option<(EventTime, Vec<u8>)> {
        None
    }

    /// The key of a record; none if the record needs no keyed state.
    fn key_of<'r>(
        &self,
        view: &'r <Self::In as Record>::View<'_>,
    ) -> Option<<Self::Key as Record>::View<'r>>;

    /// The hash of that key.
    fn key_hash(&self, view: &<Self::In as Record>::View<'_>) -> Option<u64> {
        self.key_of(view).map(|key| <Self::Key as Key>::hash(&key, 0))
    }

    /// The key and the timer that the last call of [`Self::due`] has fired, once.
    fn take_fired_timer(&mut self) -> Option<(String, Timer)> {
        None
    }

    /// For a test: the keys that have state, each with its name; none unless it is a process.
    fn state_left(&mut self) -> Option<Vec<(String, String)>> {
        None
    }

    /// The times of the entries that a record may touch, if the store has periods.
    fn times(
        &self,
        at: EventTime,
        _: &<Self::In as Record>::View<'_>,
    ) -> RangeInclusive<EventTime> {
        at..=at
    }

    /// True if a record of this time has no result yet, and touches nothing that is due.
    fn may_overtake_timers(&self, _at: EventTime) -> bool {
        false
    }

    /// Hands over what the operator itself has quarantined.
    #[inline(always)]
    fn flush(&mut self, _outputs: &mut Outputs) {}

    /// A seeded bug spoils what the operator has restored. Comes before [`Self::start`].
    fn spoil(&mut self, _fault: Fault) {}

    /// True if [`Self::repair`] has to see every entry, although their types are the same.
    fn has_gap_to_repair(&self) -> bool {
        false
    }

    /// Changes restored entries that are not right for this run. Comes before [`Self::start`], and
    /// again for each range of entries if all are read from an LSM tree.
    fn repair(&mut self) {}

    /// As [`super::Logic::start`].
    fn start(&mut self, _out: &mut EmittedRecords<Self::Out, Self::Side>, _cx: &Cx<'_>) {}

    /// As [`super::Logic::on_watermark`].
    fn on_watermark(
        &mut self,
        at: EventTime,
        _out: &mut EmittedRecords<Self::Out, Self::Side>,
        _cx: &Cx<'_>,
    ) {
        self.store_mut().advance(at);
    }

    /// The watermark that the task may pass on if the operator has reached `at`.
    fn passed_on(&self, at: EventTime) -> EventTime {
        at
    }

    /// Puts into the store what the operator holds beside it, because a snapshot begins.
    fn before_snapshot(&mut self) {}

    /// The state changes to an LSM tree, in which each entry that wakes may cost a read.
    fn before_layers(&mut self) {}

    /// As [`super::Logic::find_large_keys`]. [`Self::due`] splits them.
    fn find_large_keys(&mut self, _group: usize, _limits: Paging) -> bool {
        false
    }

    /// Bytes of memory of the state.
    fn allocated(&self) -> usize {
        self.store().allocated()
    }

    /// As [`super::Logic::waits_for_clock`].
    fn waits_for_clock(&self) -> bool {
        true
    }

    /// As [`super::Logic::table`].
    fn table(&mut self) -> Option<&mut dyn TableCopy> {
        None
    }

    /// As [`super::Logic::notice`].
    fn notice(&mut self) -> Option<String> {
        None
    }

    /// As [`super::Logic::take_straggler`].
    fn take_straggler(&mut self) -> Option<String> {
        None
    }

    /// As [`super::Logic::on_timer`].
    fn on_timer(&mut self, _out: &mut EmittedRecords<Self::Out, Self::Side>, _cx: &Cx<'_>) {}

    /// As [`super::Logic::on_end`].
    fn on_end(&mut self, _out: &mut EmittedRecords<Self::Out, Self::Side>, _cx: &Cx<'_>) {}

    /// The end of the earliest window that waits for event time, and how many keys have a value in
    /// it, if that is known.
    fn open_window(&self) -> Option<(EventTime, Option<u64>)> {
        None
    }

    /// When the clock reaches this time, an operator without windows has its next result that waits
    /// for event time.
    fn next_result(&self) -> Option<EventTime> {
        None
    }
}

/// Gives an operator the next records of a batch, at most [`EmittedRecords::slice`].
///
/// # Errors
/// The batch does not hold records of its type.
#[inline(always)]
pub(crate) fn one_by_one<S: StatefulOperator + ?Sized>(
    step: &mut S,
    work: &mut Work,
    out: &mut EmittedRecords<S::Out, S::Side>,
    cx: &Cx<'_>,
) -> Result<(), String> {
    let mut reader = work.batch.reader(work.cursor);
    for _ in 0..out.slice {
        match reader.next::<S::In>() {
            Ok(Some((at, view))) => {
                // Before the key function, which may panic as well.
                out.begin();
                step.begin();
                let meta = Meta { at, partition: work.channel };
                step.record(meta, work.cursor, &view, out, cx);
                work.cursor = work.batch.len() - reader.remaining();
                if step.ends_slice() || step.stalls_writes() {
                    break;
                }
            }
            Ok(None) => break,
            Err(malformed) => return Err(malformed.to_string()),
        }
    }
    Ok(())
}
