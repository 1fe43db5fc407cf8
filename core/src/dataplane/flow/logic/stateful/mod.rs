//! The loop of every operator that has state, except for those that ask a service. Only this loop
//! decides what a panic takes back.
//!
//! An operator runs in calls: one for each record, one for each timer or window that is due. What a
//! call emits waits in [`EmittedRecords`] until the call has returned, and then goes through the
//! chain of stateless operators behind it. So a panic is one of two kinds:
//!
//! - The operator's call panicked. Its output is cut off and its changes of state are undone. Then
//!   the record runs once more, under a guard. If it panics again, it is undone again and the
//!   record is quarantined.
//! - The chain panicked. Only the emitted record runs again, through the chain, with a guard around
//!   each of its operators. The state stays as it is, because the record that changed it is done.

mod absent;
mod emitted;
mod late;
mod observed;
mod operator;

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

pub(crate) use self::emitted::EmittedRecords;
pub(crate) use self::late::MissedResults;
use self::late::quarantine_late;
pub(crate) use self::operator::{StatefulOperator, one_by_one};
use crate::api::record::{Meta, Record, type_name};
use crate::api::source::ConnectorFigure;
use crate::api::table::TableCopy;
use crate::api::window::{NEXT_RESULT, WINDOW_END, WINDOW_KEYS};
use crate::common::fault::Fault;
use crate::common::limits::BATCH_BYTES;
use crate::dataplane::flow::chain::push::{Guard, Push, Quarantined, ReplayOutcome, guarded};
use crate::dataplane::flow::chain::segment::ChainSegment;
use crate::dataplane::flow::logic::at_most_once::ClockClaims;
use crate::dataplane::flow::logic::{
    Assignment, Cx, Logic, SnapshotOrder, SnapshotOutline, Work, run_alone,
};
use crate::dataplane::flow::outputs::Outputs;
use crate::dataplane::flow::state::pages::Paging;
use crate::dataplane::flow::state::saved::OperatorState;
use crate::dataplane::flow::state::{Cache, SnapshotReader, SnapshotWriter};
use crate::id::Epoch;
use crate::protocol::batch::Batch;
use crate::time::{EventTime, MICRO, WallTime};

/// The port of an operator's second output: the side output of a process, the late records of
/// windows.
pub(crate) const SIDE_PORT: usize = 1;

/// What a panic interrupts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ActiveCall {
    /// Nothing that can be repeated or left out.
    Other,
    /// The key function, with a record that has not had its turn yet.
    Key,
    /// The operator, with the record at the cursor of the batch.
    Record,
    /// The operator, with something that was due.
    Due,
    /// The chain behind the operator.
    Chain,
}

/// An operator with state, and the chain behind it.
pub(crate) struct StatefulLogic<S: StatefulOperator, P> {
    name: Arc<str>,
    step: S,
    emitted: EmittedRecords<S::Out, S::Side>,
    /// Bytes of what was emitted that the chain has taken.
    taken: usize,
    /// Those that the observer of a test has seen.
    observed: usize,
    /// For that observer: the cursor and the late records at the beginning of the present slice.
    slice_began: (usize, u64),
    chain: ChainSegment<S::Out, P>,
    running: ActiveCall,
    /// How far its event time may advance, if the job runs at most once.
    claims: Option<ClockClaims>,
    /// What was due at the start may have been written before, so its output is dropped.
    is_muted: bool,
}

impl<S: StatefulOperator, P: Push<S::Out>> StatefulLogic<S, P> {
    /// The operator `name` in front of the chain `next`.
    pub(crate) fn boxed(name: &Arc<str>, step: S, mut next: P) -> Box<dyn Logic>
    where
        Self: 'static,
    {
        Box::new(Self {
            name: Arc::clone(name),
            step,
            emitted: EmittedRecords::new(next.outputs().has_readers(SIDE_PORT)),
            taken: 0,
            observed: 0,
            slice_began: (0, 0),
            chain: ChainSegment::new(next),
            running: ActiveCall::Other,
            claims: None,
            is_muted: false,
        })
    }

    #[inline(always)]
    fn waiting(&self) -> usize {
        self.emitted.records.len() - self.taken
    }

    /// Runs what was emitted through the chain; true if all of it went and there is room for more.
    #[inline]
    fn pass_on(&mut self) -> Result<bool, String> {
        if self.follows_calls() {
            self.observe_emitted();
        }
        self.running = ActiveCall::Chain;
        let has_room = self.chain.pass_on(&mut self.emitted.records, &mut self.taken)?;
        self.observed = self.emitted.records.len();
        self.running = ActiveCall::Other;
        Ok(has_room)
    }

    fn send_side(&mut self) -> Result<(), String> {
        let outputs = self.chain.next.outputs();
        self.step.flush(outputs);
        if !self.emitted.late.is_empty() {
            let late = core::mem::take(&mut self.emitted.late);
            quarantine_late(
                &self.name,
                late,
                &type_name::<S::Side>(),
                S::Side::type_fields,
                outputs,
            );
        }
        if self.emitted.side.is_empty() {
            return Ok(());
        }
        let batch = core::mem::take(&mut self.emitted.side);
        let mut reader = batch.reader(0);
        while let Some((at, view)) =
            reader.next::<S::Side>().map_err(|malformed| malformed.to_string())?
        {
            outputs.begin_record();
            outputs.push::<S::Side>(SIDE_PORT, 0, Meta { at, partition: 0 }, &view);
        }
        self.emitted.side = Batch::new(batch.into_buffer(), true);
        Ok(())
    }

    /// Undoes the call that panicked. An operator may have to run earlier records again for that,
    /// so it is guarded: if it panics on one that it took before, the state is lost and the task
    /// has to go back to its last checkpoint.
    fn undo_call(&mut self, work: Option<&Work>, guard: &mut dyn Guard) -> Result<(), String> {
        self.emitted.cut();
        guarded(guard, || self.step.undo_call(work)).map_err(|panic| {
            [&*self.name, " panicked on a record that it had processed before: ", &panic].concat()
        })
    }

    fn quarantine<T: Record>(&mut self, meta: Meta, view: &T::View<'_>, panic: String) {
        let outputs = self.chain.next.outputs();
        outputs.begin_record();
        outputs.quarantine::<T>(&self.name, meta, view, panic);
    }

    /// Repeats the record at the cursor under the guard, and quarantines it if it panics again.
    fn rerun_record(
        &mut self,
        work: &mut Work,
        guard: &mut dyn Guard,
        cx: &Cx<'_>,
    ) -> Result<(), String> {
        self.undo_call(Some(work), guard)?;
        let (at, view, behind) = work.batch.record_at::<S::In>(work.cursor)?;
        let meta = Meta { at, partition: work.channel };
        self.outputs().note_refused_record(&view);
        let ran = guarded(guard, || {
            self.emitted.begin();
            self.step.begin();
            self.step.record(meta, work.cursor, &view, &mut self.emitted, cx);
        });
        if let Err(panic) = ran {
            if self.was_moving_pages() {
                return Err(panic);
            }
            self.undo_call(Some(work), guard)?;
            self.note_refused_key(&view, guard);
            self.quarantine::<S::In>(meta, &view, panic);
        }
        work.cursor = behind;
        if self.follows_calls() {
            // The key function may be what has panicked.
            _ = guarded(guard, || self.observe_records(work));
        }
        self.forget_done(work);
        self.step.flush(self.chain.next.outputs());
        Ok(())
    }
}

impl<S: StatefulOperator, P: Push<S::Out>> Logic for StatefulLogic<S, P> {
    fn outputs(&mut self) -> &mut Outputs {
        self.chain.next.outputs()
    }

    fn table(&mut self) -> Option<&mut dyn TableCopy> {
        self.step.table()
    }

    fn run_at_most_once(&mut self) {
        self.claims = Some(ClockClaims::default());
        self.is_muted = true;
        self.cache().into_iter().for_each(|cache| cache.residents().is_at_most_once = true);
    }

    fn advance_to(&mut self, at: EventTime) -> Option<EventTime> {
        match &mut self.claims {
            Some(claims) => claims.advance(at),
            None => Some(at),
        }
    }

    fn reached(&self, at: EventTime) -> EventTime {
        self.step.passed_on(self.claims.as_ref().map_or(at, |claims| claims.reached().min(at)))
    }

    fn is_held_back(&self) -> bool {
        self.claims.as_ref().is_some_and(ClockClaims::is_behind)
    }

    fn start(&mut self, assignment: &Assignment, cx: &mut Cx<'_>) -> Result<(), String> {
        if let Some(fault) = assignment.spoilt.filter(|it| Fault::OF_RESTORED.contains(it)) {
            self.step.spoil(fault);
        }
        self.step.store_mut().start();
        self.step.repair();
        self.step.start(&mut self.emitted, cx);
        Ok(())
    }

    fn drain(&mut self, cx: &mut Cx<'_>) -> Result<bool, String> {
        loop {
            // Code of the job may have caught the unwinding, and continued without the page.
            if self.page_reader().is_some_and(|reader| reader.failure.is_some()) {
                return Err("a page of its state cannot be read".into());
            }
            self.send_side()?;
            if !self.pass_on()? || self.step.stalls_writes() {
                return Ok(false);
            }
            let mut more = false;
            self.running = ActiveCall::Due;
            while self.waiting() + self.emitted.side.len() < BATCH_BYTES {
                self.emitted.begin();
                self.step.begin();
                if !self.step.due(&mut self.emitted, cx)? {
                    self.is_muted = self.is_muted && self.is_starting();
                    break;
                }
                if self.is_muted {
                    self.emitted.cut();
                }
                if self.follows_calls() {
                    self.observe_timer();
                }
                more = true;
                // Each of many timers may take long.
                self.chain.next.outputs().count_for_step(1);
                if !self.chain.next.outputs().has_room() || self.step.stalls_writes() {
                    break;
                }
            }
            self.running = ActiveCall::Other;
            if !more {
                return Ok(true);
            }
        }
    }

    fn work(&mut self, work: &mut Work, cx: &mut Cx<'_>) -> Result<(), String> {
        self.step.begin_work();
        while !work.is_done() {
            self.emitted.begin();
            self.emitted.slice = self.chain.next.outputs().slice_records();
            if self.follows_calls() {
                self.slice_began = (work.cursor, self.late());
            }
            if self.step.store_mut().absent().is_none() {
                self.running = ActiveCall::Record;
                self.step.slice(work, &mut self.emitted, cx)?;
            } else if !self.slice_of_present(work, cx)? {
                return Ok(());
            }
            self.running = ActiveCall::Other;
            if self.follows_calls() {
                self.observe_records(work);
            }
            let records = self.emitted.slice.min(work.batch.count() as usize);
            self.chain.next.outputs().count_for_step(records);
            if !self.drain(cx)? {
                return Ok(());
            }
        }
        Ok(())
    }

    fn rerun(
        &mut self,
        work: Option<&mut Work>,
        panic: String,
        guard: &mut dyn Guard,
        cx: &mut Cx<'_>,
    ) -> Result<(), String> {
        match core::mem::replace(&mut self.running, ActiveCall::Other) {
            ActiveCall::Other => Err(panic),
            _ if self.was_moving_pages() => Err(panic),
            ActiveCall::Chain => self.chain.rerun(&self.emitted.records, &mut self.taken, 0, guard),
            ActiveCall::Due => {
                let Some(at) = self.step.due_at() else { return Err(panic) };
                self.undo_call(None, guard)?;
                if let Some((at, record)) = self.step.take_due_record() {
                    let view = <S::In as Record>::decode(&mut record.as_slice());
                    let view = view.map_err(|malformed| malformed.to_string())?;
                    self.note_refused_key(&view, guard);
                    self.quarantine::<S::In>(Meta { at, partition: 0 }, &view, panic);
                    return Ok(());
                }
                // The timer is gone, and what it did is undone: its key continues without it.
                let panic = ["timer: ", &panic].concat();
                self.note_refused_timer(guard);
                self.quarantine::<()>(Meta { at, partition: 0 }, &(), panic);
                Ok(())
            }
            ActiveCall::Key => self.rerun_key(work.ok_or(panic)?, guard),
            ActiveCall::Record => self.rerun_record(work.ok_or(panic)?, guard, cx),
        }
    }

    fn replay(
        &mut self,
        entry: &Quarantined,
        guard: &mut dyn Guard,
        cx: &mut Cx<'_>,
    ) -> Result<ReplayOutcome, String> {
        if *self.name != *entry.operator {
            return Ok(self.chain.next.enter(entry, guard));
        }
        run_alone::<S::In, _>(self, entry, guard, cx, Self::owns)
    }

    fn can_replay(&mut self, entry: &Quarantined, guard: &mut dyn Guard) -> bool {
        *self.name != *entry.operator || self.has_key_of(entry, guard)
    }

    fn cache(&mut self) -> Option<&mut dyn Cache> {
        self.step.store_mut().cache()
    }

    fn before_layers(&mut self) {
        self.step.before_snapshot();
        self.step.before_layers();
    }

    fn find_large_keys(&mut self, group: usize, limits: Paging) -> bool {
        self.step.find_large_keys(group, limits)
    }

    fn has_gap_to_repair(&self) -> bool {
        self.step.has_gap_to_repair()
    }

    fn repair(&mut self) {
        self.step.repair();
    }

    fn on_watermark(&mut self, at: EventTime, cx: &mut Cx<'_>) -> Result<(), String> {
        self.step.on_watermark(at, &mut self.emitted, cx);
        Ok(())
    }

    fn next_timer(&self) -> Option<WallTime> {
        self.step.store().next_timer()
    }

    fn on_timer(&mut self, cx: &mut Cx<'_>) -> Result<(), String> {
        self.emitted.begin();
        self.step.on_timer(&mut self.emitted, cx);
        if self.is_muted {
            self.emitted.cut();
        }
        Ok(())
    }

    fn on_end(&mut self, cx: &mut Cx<'_>) -> Result<(), String> {
        self.step.on_end(&mut self.emitted, cx);
        Ok(())
    }

    fn restore(&mut self, object: &SnapshotReader<'_>, epoch: Epoch) -> Result<(), String> {
        self.step.store_mut().restore(&self.name, object, epoch)
    }

    fn continues_chain(&self) -> bool {
        self.step.store().continues_chain()
    }

    fn restored(&mut self, epoch: Epoch) {
        self.step.store_mut().restored(epoch);
    }

    fn begin_snapshot(
        &mut self,
        snapshot: SnapshotOrder,
        _: &mut Cx<'_>,
    ) -> Result<SnapshotOutline, String> {
        self.step.before_snapshot();
        let keeps_state = self.outputs().is_observed() && self.observe_snapshot(snapshot.last);
        let store = self.step.store_mut();
        if let Some(claims) = &mut self.claims {
            store.claim(claims.claim(snapshot));
        }
        Ok(store.begin_snapshot(SnapshotOrder { last: snapshot.last && !keeps_state, ..snapshot }))
    }

    fn write_snapshot(&mut self, entries: usize, out: &mut SnapshotWriter) -> bool {
        self.step.store_mut().write_snapshot(entries, out)
    }

    fn committed(&mut self, epoch: Epoch, _: &mut Cx<'_>) -> Result<(), String> {
        if let Some(claims) = &mut self.claims {
            claims.committed(epoch);
        }
        self.step.store_mut().committed(epoch);
        Ok(())
    }

    fn waits_for_clock(&self) -> bool {
        self.step.waits_for_clock()
    }

    fn state_bytes(&self) -> usize {
        let emitted = self.emitted.records.allocated() + self.emitted.side.allocated();
        self.step.allocated() + emitted
    }

    fn late(&self) -> u64 {
        self.step.store().late()
    }

    fn take_straggler(&mut self) -> Option<String> {
        self.step.take_straggler()
    }

    fn notice(&mut self) -> Option<String> {
        self.step.notice()
    }

    fn clock_figures(&mut self) -> Vec<ConnectorFigure> {
        let (name, at, keys) = match (self.step.open_window(), self.step.next_result()) {
            (Some((end, keys)), _) => (WINDOW_END, end, keys),
            // A result comes when the clock is a microsecond past its time.
            (None, Some(due)) => (NEXT_RESULT, due - MICRO, None),
            (None, None) => return Vec::new(),
        };
        // Times before 1970 are left out: metrics have no negative values.
        let Ok(second) = u64::try_from(at.as_seconds()) else { return Vec::new() };
        let figure =
            |name: &str, value| ConnectorFigure { name: name.into(), of: String::new(), value };
        let keys = keys.map(|keys| figure(WINDOW_KEYS, keys));
        core::iter::once(figure(name, second)).chain(keys).collect()
    }
}
