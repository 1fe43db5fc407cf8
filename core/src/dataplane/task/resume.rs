//! How a task continues with what it holds while other tasks of its region are replaced, or with
//! what was read for it before it was deployed.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use super::{RunState, Task};
use crate::clock::InputClock;
use crate::common::fault::{Fault, Faults};
use crate::common::limits::SUCCESSOR_PATIENCE;
use crate::dataplane::flow::logic::{Logic, TaskInfo};
use crate::dataplane::flow::outputs::Outputs;
use crate::dataplane::flow::state::LastObjects;
use crate::effect::Effect;
use crate::id::{Attempt, ChannelId, Epoch, TaskId};
use crate::protocol::message::Message;
use crate::request::Place;
use crate::time::Time;

impl<F: Faults> Task<F> {
    /// True if the task has passed the last barrier before a pause or the end of the app. The app
    /// would repeat what the task did after that.
    pub(super) fn is_past_stop(&self) -> bool {
        self.stopped && !F::has(Fault::WorkBehindLastBarrier)
    }

    /// True if nothing has come to the task and nothing was sent by it since the barrier of this
    /// epoch. Then it holds exactly what the epoch's record says.
    pub(crate) fn pauses_at(&mut self, epoch: Epoch) -> bool {
        let has_rested = !self.has_read_on
            && self.gate.queued.items == 0
            && self.replays.is_idle()
            && self.logic.outputs().is_quiet();
        self.phase == RunState::Running
            && self.stopped
            && !self.is_sink
            && self.work.is_none()
            && self.asked.is_empty()
            && (has_rested || F::has(Fault::WorkBehindLastBarrier))
            && self.logic.goes_on()
            && self.snapshots.is_settled_at(epoch)
            && self.large.is_settled()
    }

    /// Gives the new task operators that have read the first `objects` of its only chain. `meta` is
    /// the digest of everything in the last of these except its tables, and `last` has the contents
    /// of the last ones.
    pub(crate) fn has_read(
        &mut self,
        mut logic: Box<dyn Logic>,
        objects: usize,
        meta: u64,
        last: LastObjects,
    ) {
        let RunState::Restoring(reads) = &mut self.phase else { return };
        let objects = if F::has(Fault::ForgetLastChanges) { usize::MAX } else { objects };
        self.snapshots.read_ahead(reads.skip_objects(objects).collect(), meta, last);
        logic.outputs().pause = self.logic.outputs().pause.take();
        logic.restored(self.restored);
        self.logic = logic;
    }

    /// The next version of the app reads the state of this task in advance, and would have to begin
    /// again after a full snapshot. So the task puts these off for a while.
    pub fn expect_successor(&mut self, now: Time) {
        self.snapshots.put_off_full(now + SUCCESSOR_PATIENCE);
    }

    /// The next snapshot is a full one. Its size tells a test how much state the task holds.
    #[doc(hidden)]
    pub fn forget_snapshots(&mut self) {
        self.snapshots.forget_chains();
    }

    /// Gives a task that pauses its number in another version of the app.
    pub(crate) fn renumber(&mut self, task: TaskId) {
        self.info.task = task;
        self.snapshots.renumber(task);
    }

    /// Lets a task that pauses resume in a later attempt, with these channels and in this folder of
    /// the store. Like a task that was restored, it waits for the order to run.
    pub(crate) fn resume(
        &mut self,
        attempt: Attempt,
        store_prefix: String,
        inputs: Vec<(ChannelId, u32)>,
        outputs: Outputs,
        fx: &mut Vec<Effect>,
    ) {
        self.info.attempt = attempt;
        self.restored = self.snapshots.last_epoch();
        self.snapshots.resume(attempt, store_prefix);
        self.logic.outputs().rewire(outputs);
        self.outgoing = self.logic.outputs().channels().collect();
        if !self.is_source && !F::has(Fault::KeepOldInputs) {
            self.read_from(inputs);
        }
        // The senders begin again with full credit.
        self.gate.credits.clear();
        self.stopped = F::has(Fault::StayPaused);
        self.waits_until = None;
        self.phase = RunState::Ready;
        let TaskInfo { task, .. } = self.info;
        let message = Message::Ready { task, attempt };
        fx.push(Effect::Send { to: Place::AppMaster, message });
    }

    /// From now on, the task reads these channels. Their senders may be other tasks than before, so
    /// each has to say again how far its event time is, and whether it has ended. A sender
    /// may have got a slower partition. So the clock begins again, as that of a restored task does,
    /// and the readers of this task do not hear its earlier watermark.
    fn read_from(&mut self, inputs: Vec<(ChannelId, u32)>) {
        self.clock = InputClock::new(inputs.len());
        self.gate.connect(inputs);
        self.alignment.restart(self.gate.channels.len());
        self.logic.outputs().forget_clock();
    }
}
