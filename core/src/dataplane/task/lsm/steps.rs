//! Where a large state takes part in the steps of its task.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use super::super::error::TaskError;
use super::super::{RunState, StepOutcome, Task, World};
use super::import::RunImport;
use super::large_values::{pinned_beyond, too_large};
use super::limits::LsmLimits;
use super::writes::BarrierMeta;
use super::{LoadDecision, LsmBackend, LsmContext, StepPosition};
use crate::api::ConnectorFigure;
use crate::common::fault::{Fault, Faults};
use crate::dataplane::flow::state::lsm::LsmTree;
use crate::effect::Effect;
use crate::id::{Epoch, Token};
use crate::protocol::message::EpochStart;
use crate::protocol::metrics::{STATE_LAYERS, STATE_LOADS, STATE_STORED_BYTES, STATE_WAITED};
use crate::request::StoreReply;
use crate::time::{Time, WallTime};

/// The state changes to an LSM tree. Its tables stay, and the next flush has all of their entries.
fn begin_lsm(at: StepPosition, cx: &mut LsmContext<'_>) -> LsmBackend {
    cx.logic.before_layers();
    cx.snapshots.begin_lsm();
    let bug = cx.bug;
    let cache = cx.cache();
    let import = cache
        .is_slow_in_lsm()
        .then(|| RunImport { least: cache.entries() / 16, ..RunImport::default() });
    cache.begin_lsm(bug);
    let tree = LsmTree::new([cache.event_times().0.0, at.wall.0]);
    LsmBackend { needs_full: true, ..LsmBackend::new(tree, import) }
}

impl<F: Faults> Task<F> {
    fn backend_and_context(&mut self) -> (&mut Option<Box<LsmBackend>>, LsmContext<'_>) {
        self.large.backend_and_context(self.logic.as_mut(), &mut self.snapshots)
    }

    /// Bytes of memory that the task can give back by evicting keys; none if it cannot.
    pub(crate) fn evictable_bytes(&mut self) -> Option<usize> {
        let may = self.large.is_allowed || self.large.backend.is_some();
        (may && self.logic.cache().is_some())
            .then(|| self.logic.state_bytes() + self.large.allocated())
    }

    /// True if the task holds more than its share of the memory, and is giving some back.
    pub(crate) fn is_shedding(&mut self) -> bool {
        let share = self.large.limits.share;
        let share = share + self.logic.cache().map_or(0, |cache| pinned_beyond(share, cache));
        let is_stuck = |it: &LsmBackend| it.eviction.is_exhausted || it.bytes_of_ssts() > share;
        !self.large.backend.as_deref().is_some_and(is_stuck)
            && self.evictable_bytes().is_some_and(|bytes| bytes > share)
    }

    /// True, once, if the task has had to drop keys from its memory.
    pub(crate) fn take_outgrown(&mut self) -> bool {
        let has_evicted =
            self.large.backend.as_ref().is_some_and(|backend| backend.eviction.has_evicted);
        has_evicted && !core::mem::replace(&mut self.large.has_warned_of_spilling, true)
    }

    /// The mean size of large keys, once, if the task has had to load many of them.
    pub(crate) fn take_thrashing(&mut self) -> Option<usize> {
        let bytes = self.large.backend.as_ref()?.large_keys.thrashing_bytes()?;
        (!core::mem::replace(&mut self.large.has_warned_of_large_keys, true)).then_some(bytes)
    }

    /// Why the memory is used up, if the reason is the one key that the task cannot evict.
    pub(crate) fn oversized_key(&mut self) -> Option<String> {
        let cache = self.logic.cache().filter(|cache| cache.entries() > 0)?;
        if let Some(pin) = cache.residents().pins.all().max_by_key(|pin| pin.bytes) {
            let (bytes, key) = cache.weigh(pin.hash);
            return too_large(bytes, &key, self.large.budget);
        }
        self.large.backend.as_ref().filter(|backend| backend.eviction.is_exhausted)?;
        too_large(self.logic.state_bytes(), "", self.large.budget)
    }

    /// The task's state may take `share` bytes of its executor's `budget`.
    pub(crate) fn set_share(&mut self, share: usize, budget: usize) {
        if !self.large.limits.counts_entries {
            (self.large.limits, self.large.budget) = (LsmLimits::of_share(share), budget);
            let Some(backend) = &mut self.large.backend else { return };
            let bytes_of_ssts = backend.bytes_of_ssts();
            if backend.tree.has_pages {
                self.large.limits.shorten_blocks(bytes_of_ssts);
            }
            // Otherwise the executor could stop for memory that the next flush would have freed.
            if bytes_of_ssts > share {
                backend.tree.shrink_to(self.large.limits.budget);
            }
        }
    }

    /// Lets the state change to an LSM tree.
    pub(crate) const fn allow_lsm(&mut self) {
        self.large.is_allowed = true;
    }

    /// Writes a slice of a flush or of the compactions; true if there was one, or may be one next.
    pub(in crate::dataplane::task) fn write_lsm(&mut self) -> Result<bool, TaskError> {
        let runs = matches!(self.phase, RunState::Running | RunState::Ending) && !self.stopped;
        let (Some(backend), mut cx) = self.backend_and_context() else { return Ok(false) };
        let may_compact = runs && !backend.pass.is_at_end();
        backend.tree.budget = cx.limits.budget;
        backend.has_worked =
            backend.take_precedence(&mut cx) || backend.write(may_compact, &mut cx)?;
        Ok(backend.has_worked)
    }

    /// True if the last step has spent time on its LSM tree.
    pub(in crate::dataplane::task) fn has_worked_on_lsm(&self) -> bool {
        self.large.backend.as_ref().is_some_and(|backend| backend.has_worked)
    }

    /// How the step ends if entries are being imported.
    pub(in crate::dataplane::task) fn import_step(
        &mut self,
    ) -> Result<Option<StepOutcome>, TaskError> {
        let (Some(backend), mut cx) = self.backend_and_context() else { return Ok(None) };
        let next = backend.import_step(&mut cx)?;
        Ok(next.and_then(|next| self.turn_after(next)))
    }

    /// The operator has done what was due until `wall`. Says how the step ends if the state needs
    /// something before the next record, watermark or barrier.
    pub(in crate::dataplane::task) fn prepare_next_record(
        &mut self,
        wall: WallTime,
    ) -> Result<Option<StepOutcome>, TaskError> {
        if !self.large.is_allowed && self.large.backend.is_none() || self.logic.cache().is_none() {
            return Ok(None);
        }
        let is_end = self.phase == RunState::Ending;
        let awaits_timers = self.large.backend.is_some() && (self.stopped || self.awaits_timers());
        let has_barrier = self.large.backend.as_ref().is_some_and(|it| it.timers.in_a_row > 0)
            && self.has_barrier();
        let at = StepPosition { wall, rests: self.stopped, is_end, awaits_timers, has_barrier };
        let (slot, mut cx) = self.backend_and_context();
        let Some(backend) = slot else {
            let size = cx.size_in_memory();
            let is_large = size >= cx.limits.lsm_from && !cx.cache().is_slow_in_lsm();
            let may = !at.rests && !is_end && !cx.snapshots.is_writing();
            *slot = (may && (is_large || size > cx.limits.share))
                .then(|| Box::new(begin_lsm(at, &mut cx)));
            return Ok(slot.is_some().then_some(StepOutcome::Busy));
        };
        let next = backend.prepare_next_record(at, &mut cx)?;
        let timer = backend.tree.next_wall_timer().filter(|_| !cx.cache().residents().is_whole());
        backend.timers.next_wall = timer.map(WallTime);
        Ok(self.turn_after(next))
    }

    /// How a step ends while the next record has to wait for the LSM tree.
    pub(in crate::dataplane::task) fn wait_for_lsm(&mut self) -> StepOutcome {
        self.large.waited.set_running(true, self.now);
        if self.has_worked_on_lsm() { StepOutcome::Busy } else { StepOutcome::Waits(None) }
    }

    fn turn_after(&mut self, next: LoadDecision) -> Option<StepOutcome> {
        if next == LoadDecision::Record {
            self.large.waited.set_running(false, self.now);
            return None;
        }
        if let Some(backend) = &mut self.large.backend {
            backend.has_worked |= next == LoadDecision::Again;
        }
        Some(self.wait_for_lsm())
    }

    /// Completes the snapshot that is being written, without a pause, and ends any other flush.
    pub(in crate::dataplane::task) fn finish_writing(&mut self) {
        while self.snapshots.is_writing() {
            self.snapshots.write_slice(self.logic.as_mut());
        }
        let (Some(backend), mut cx) = self.backend_and_context() else { return };
        backend.end_flush(&mut cx);
    }

    /// Captures the task at a barrier.
    pub(in crate::dataplane::task) fn begin_snapshot(
        &mut self,
        start: EpochStart,
        world: &mut World<'_>,
    ) -> Result<(), String> {
        self.end_lsm_if_small(start.epoch);
        let replayed = self.replays.capture_results(start.epoch);
        let (logic, cx) = (self.logic.as_mut(), &mut world.cx(&mut self.io));
        self.snapshots.begin_snapshot(start, false, replayed, logic, cx)?;
        let (Some(backend), mut cx) = self.backend_and_context() else { return Ok(()) };
        let snapshot = cx.snapshots.take_without_entries(cx.logic);
        if !start.stop && backend.prefers_full_flush(&mut cx) && backend.tree.has_changed_by(100) {
            backend.replace_runs();
        }
        let (epoch, done) = (start.epoch, backend.tree.timers_done());
        let barrier = BarrierMeta { epoch, snapshot, done, history: None };
        backend.begin_flush(Some(barrier), &mut cx);
        Ok(())
    }

    fn end_lsm_if_small(&mut self, epoch: Epoch) {
        let (slot @ Some(_), mut cx) = self.backend_and_context() else { return };
        let is_small = cx.size_in_memory() < (cx.limits.lsm_from / 4).min(cx.limits.share / 8);
        // An ordinary snapshot has no pages.
        let is_small = is_small && cx.cache().pages().is_none_or(|pages| pages.len() == 0);
        if is_small && cx.cache().residents().is_whole() && !cx.uploads.has_unlisted() {
            cx.cache().end_lsm(epoch);
            *slot = None;
        }
    }

    /// Sends the requests of the LSM tree to the store.
    pub(in crate::dataplane::task) fn send_for_lsm(&mut self, now: Time, fx: &mut Vec<Effect>) {
        self.large.uploads.send(now, &mut self.snapshots, F::has(Fault::ReportBeforeStored), fx);
        if let Some(backend) = &mut self.large.backend {
            backend.readings_mut().for_each(|reading| reading.send(now, fx));
        }
    }

    /// Takes a reply of the store, or gives it back if it is not for the LSM tree.
    pub(in crate::dataplane::task) fn stored_for_lsm(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        fx: &mut Vec<Effect>,
    ) -> Result<Option<StoreReply>, TaskError> {
        let (backend, cx) = self.backend_and_context();
        let reading =
            backend.as_mut().and_then(|it| it.readings_mut().find(|it| it.owns_token(token)));
        if let Some(reading) = reading {
            if cx.has_bug(Fault::FailedReadIsAbsent) && matches!(reply, StoreReply::Failed { .. }) {
                reading.find_nothing();
            }
            reading.on_reply(now, token, reply, || cx.snapshots.new_token(), fx);
            if let Some(backend) = backend
                && !backend.timers.entries.is_empty()
            {
                backend.turns.note_read();
            }
        } else if cx.uploads.owns_token(token) {
            let name = cx.uploads.on_reply(now, token, reply, || cx.snapshots.new_token(), fx)?;
            backend.iter_mut().zip(name).for_each(|(backend, name)| backend.tree.on_stored(&name));
        } else {
            return Ok(Some(reply));
        }
        self.send_for_lsm(now, fx);
        Ok(None)
    }

    /// The metrics of a state in an LSM tree.
    pub(in crate::dataplane::task) fn lsm_metrics(&self) -> Vec<ConnectorFigure> {
        let Some(backend) = &self.large.backend else { return Vec::new() };
        let waited =
            u64::try_from(self.large.waited.total_until(self.now).as_micros()).unwrap_or(u64::MAX);
        let figures = [
            (STATE_STORED_BYTES, backend.tree.size().bytes),
            (STATE_LAYERS, backend.tree.count() as u64),
            (STATE_LOADS, backend.loads),
            (STATE_WAITED, waited),
        ];
        figures
            .map(|(name, value)| ConnectorFigure { name: name.into(), of: String::new(), value })
            .into()
    }
}
