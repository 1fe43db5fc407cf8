//! Where a large state takes part in the steps of its task.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use super::super::error::TaskError;
use super::super::{Phase, Task, Turn, World};
use super::import::Import;
use super::limits::Limits;
use super::memory::too_large;
use super::writes::Barrier;
use super::{Context, Layered, Moment, Next};
use crate::api::ConnectorFigure;
use crate::effect::Effect;
use crate::fault::{Fault, Faults};
use crate::flow::state::lsm::Layers;
use crate::id::{Epoch, Token};
use crate::message::EpochStart;
use crate::metrics::{STATE_LAYERS, STATE_LOADS, STATE_STORED_BYTES, STATE_WAITED};
use crate::request::StoreReply;
use crate::time::{Time, WallTime};

/// With this many more loads of large keys than others, the job names them as why it is slow.
const LARGE_LOADS_MAX: usize = 100;

/// The state changes to layers. Its tables stay, and the next cut has all of their entries.
fn begin_layers(at: Moment, cx: &mut Context<'_>) -> Layered {
    cx.logic.before_layers();
    cx.snapshots.begin_layers();
    let bug = cx.bug;
    let cache = cx.cache();
    let import = cache
        .is_slow_in_layers()
        .then(|| Import { least: cache.entries() / 16, ..Import::default() });
    cache.begin_layers(bug);
    let layers = Layers::new([cache.event_times().0.0, at.wall.0]);
    Layered { needs_full: true, ..Layered::new(layers, import) }
}

impl<F: Faults> Task<F> {
    fn parts(&mut self) -> (&mut Option<Box<Layered>>, Context<'_>) {
        self.large.parts(self.logic.as_mut(), &mut self.snapshots)
    }

    /// Bytes of memory that the task can give back by evicting keys; none if it cannot.
    pub(crate) fn evictable(&mut self) -> Option<usize> {
        let may = self.large.is_allowed || self.large.layered.is_some();
        (may && self.logic.cache().is_some())
            .then(|| self.logic.state_bytes() + self.large.allocated())
    }

    /// True if the task holds more than its share of the memory, and is giving some back.
    pub(crate) fn is_shedding(&mut self) -> bool {
        let share = self.large.limits.share;
        let is_stuck = |it: &Layered| it.is_exhausted || it.bytes_of_parts() > share;
        !self.large.layered.as_deref().is_some_and(is_stuck)
            && self.evictable().is_some_and(|bytes| bytes > share)
    }

    /// True, once, if the task has had to drop keys from its memory.
    pub(crate) fn take_outgrown(&mut self) -> bool {
        let has_evicted = self.large.layered.as_ref().is_some_and(|layered| layered.has_evicted);
        has_evicted && !core::mem::replace(&mut self.large.has_told, true)
    }

    /// The mean size of large keys, once, if the task has had to load many of them.
    pub(crate) fn take_thrashing(&mut self) -> Option<usize> {
        let (count, bytes) = self.large.layered.as_ref()?.large_loads;
        let is_news =
            count >= LARGE_LOADS_MAX && !core::mem::replace(&mut self.large.has_told_keys, true);
        is_news.then(|| bytes / count)
    }

    /// Why the memory is used up, if the reason is the one key that the task cannot evict.
    pub(crate) fn oversized_key(&mut self) -> Option<String> {
        self.large.layered.as_ref().filter(|layered| layered.is_exhausted)?;
        self.logic.cache().filter(|cache| cache.entries() > 0)?;
        too_large(self.logic.state_bytes(), self.large.budget)
    }

    /// The task's state may take `share` bytes of its executor's `budget`.
    pub(crate) fn set_share(&mut self, share: usize, budget: usize) {
        if !self.large.limits.counts_entries {
            (self.large.limits, self.large.budget) = (Limits::of_share(share), budget);
        }
    }

    /// The task's driver reads ranges, so its state may change to layers.
    pub(crate) const fn allow_layers(&mut self) {
        self.large.is_allowed = true;
    }

    /// Writes a slice of a cut or of the merges; true if there was one, or may be one next.
    pub(in crate::task) fn write_layers(&mut self) -> Result<bool, TaskError> {
        let may_merge = self.phase == Phase::Running && !self.stopped;
        let (Some(layered), mut cx) = self.parts() else { return Ok(false) };
        layered.layers.budget = cx.limits.budget;
        layered.has_worked =
            layered.take_precedence(&mut cx) || layered.write(may_merge, &mut cx)?;
        Ok(layered.has_worked)
    }

    /// True if the last step has spent time on its layers.
    pub(in crate::task) fn has_worked_on_layers(&self) -> bool {
        self.large.layered.as_ref().is_some_and(|layered| layered.has_worked)
    }

    /// How the step ends if entries are being imported.
    pub(in crate::task) fn import(&mut self) -> Result<Option<Turn>, TaskError> {
        let (Some(layered), mut cx) = self.parts() else { return Ok(None) };
        let next = layered.import(&mut cx)?;
        Ok(next.and_then(|next| self.turn_after(next)))
    }

    /// The operator has done what was due until `wall`. Says how the step ends if the state needs
    /// something before the next record, watermark or barrier.
    pub(in crate::task) fn settle(&mut self, wall: WallTime) -> Result<Option<Turn>, TaskError> {
        if !self.large.is_allowed && self.large.layered.is_none() || self.logic.cache().is_none() {
            return Ok(None);
        }
        let is_end = self.phase == Phase::Ending;
        let at = Moment { wall, rests: self.stopped, is_end };
        let (slot, mut cx) = self.parts();
        let Some(layered) = slot else {
            let size = cx.size_in_memory();
            let is_large = size >= cx.limits.layers_from && !cx.cache().is_slow_in_layers();
            let may = !at.rests && !is_end && !cx.snapshots.is_writing();
            *slot = (may && (is_large || size > cx.limits.share))
                .then(|| Box::new(begin_layers(at, &mut cx)));
            return Ok(slot.is_some().then_some(Turn::Busy));
        };
        let next = layered.settle(at, &mut cx)?;
        let wake = layered.layers.next_wall_wake().filter(|_| !cx.cache().residents().is_whole());
        layered.next_timer = wake.map(WallTime);
        Ok(self.turn_after(next))
    }

    fn turn_after(&mut self, next: Next) -> Option<Turn> {
        self.large.waited.note(next != Next::Record, self.now);
        if let Some(layered) = &mut self.large.layered {
            layered.has_worked |= next == Next::Again;
        }
        let waits = if self.has_worked_on_layers() { Turn::Busy } else { Turn::Waits(None) };
        (next != Next::Record).then_some(waits)
    }

    /// Completes the snapshot that is being written, without a pause, and ends any other cut.
    pub(in crate::task) fn finish_writing(&mut self) {
        while self.snapshots.is_writing() {
            self.snapshots.write_slice(self.logic.as_mut());
        }
        let (Some(layered), mut cx) = self.parts() else { return };
        layered.end_cut(&mut cx);
    }

    /// Captures the task at a barrier.
    pub(in crate::task) fn begin_snapshot(
        &mut self,
        start: EpochStart,
        world: &mut World<'_>,
    ) -> Result<(), String> {
        self.end_layers_if_small(start.epoch);
        let replayed = self.replays.capture(start.epoch);
        let (logic, cx) = (self.logic.as_mut(), &mut world.cx(&mut self.io));
        self.snapshots.begin(start, false, replayed, logic, cx)?;
        let (Some(layered), mut cx) = self.parts() else { return Ok(()) };
        let snapshot = cx.snapshots.take_without_entries(cx.logic);
        if !start.stop && layered.prefers_full_cut(&mut cx) && layered.layers.has_changed_by(100) {
            layered.replace_layers();
        }
        let (epoch, done) = (start.epoch, layered.layers.done());
        let barrier = Barrier { epoch, snapshot, done, history: None };
        layered.begin_cut(Some(barrier), &mut cx);
        Ok(())
    }

    fn end_layers_if_small(&mut self, epoch: Epoch) {
        let (slot @ Some(_), mut cx) = self.parts() else { return };
        let is_small = cx.size_in_memory() < (cx.limits.layers_from / 4).min(cx.limits.share / 8);
        if is_small && cx.cache().residents().is_whole() && !cx.uploads.has_unlisted() {
            cx.cache().end_layers(epoch);
            *slot = None;
        }
    }

    /// Sends the requests of the layers to the store.
    pub(in crate::task) fn send_for_layers(&mut self, now: Time, fx: &mut Vec<Effect>) {
        self.large.uploads.send(now, &mut self.snapshots, F::has(Fault::ReportBeforeStored), fx);
        if let Some(layered) = &mut self.large.layered {
            layered.readings_mut().for_each(|reading| reading.send(now, fx));
        }
    }

    /// Takes a reply of the store, or gives it back if it is not for the layers.
    pub(in crate::task) fn stored_for_layers(
        &mut self,
        reply: (Time, Token, StoreReply),
        fx: &mut Vec<Effect>,
    ) -> Result<Option<StoreReply>, TaskError> {
        let (now, token, _) = reply;
        let (layered, cx) = self.parts();
        let reading = layered.as_mut().and_then(|it| it.readings_mut().find(|it| it.owns(token)));
        if let Some(reading) = reading {
            if cx.has(Fault::FailedReadIsAbsent) && matches!(reply.2, StoreReply::Failed { .. }) {
                reading.find_nothing();
            }
            reading.stored(reply, || cx.snapshots.token(), fx);
        } else if cx.uploads.owns(token) {
            let name = cx.uploads.stored(reply, || cx.snapshots.token(), fx)?;
            layered.iter_mut().zip(name).for_each(|(layered, name)| layered.layers.stored(&name));
        } else {
            return Ok(Some(reply.2));
        }
        self.send_for_layers(now, fx);
        Ok(None)
    }

    /// The metrics of a state in layers.
    pub(in crate::task) fn figures_of_layers(&self) -> Vec<ConnectorFigure> {
        let Some(layered) = &self.large.layered else { return Vec::new() };
        let waited =
            u64::try_from(self.large.waited.until(self.now).as_micros()).unwrap_or(u64::MAX);
        let figures = [
            (STATE_STORED_BYTES, layered.layers.size().bytes),
            (STATE_LAYERS, layered.layers.count() as u64),
            (STATE_LOADS, layered.loads),
            (STATE_WAITED, waited),
        ];
        figures
            .map(|(name, value)| ConnectorFigure { name: name.into(), of: String::new(), value })
            .into()
    }
}
