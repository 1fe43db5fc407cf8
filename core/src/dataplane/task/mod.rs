//! A task: its inputs with their alignment and clock, its logic, and its part of each epoch.
//!
//! [`Task::step`] runs a task. A step first finishes what an earlier step has left. Then it writes
//! a slice of a snapshot, and then it takes one item from an input.

mod alignment;
mod backlog;
mod captured;
mod channels;
mod completion;
mod drain;
pub(crate) mod error;
mod input;
mod intake;
mod lsm;
mod metrics;
mod pace;
mod quarantine;
mod reads;
mod replay;
mod report;
mod resume;
mod snapshot;
mod steps;
mod store;
mod table;
mod world;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;

use crate::api::sink::{IoQueue, ObjectRef};
use crate::clock::InputClock;
use crate::common::fault::{Fault, Faults, NoFaults};
use crate::dataplane::flow::chain::push::guarded;
use crate::dataplane::flow::logic::{Assignment, Cx, Logic, PollResult, TaskInfo, Work, retry};
use crate::dataplane::flow::outputs::observer::Observation;
use crate::effect::Effect;
use crate::id::{ChannelId, Epoch, TaskId, Token};
pub use crate::protocol::message::ReplayCounts;
use crate::protocol::message::{EpochStart, Item, TaskDeployment};
pub use crate::protocol::metrics::{Figures, LATENCY_BOUNDS, Latency};
use crate::time::{EventTime, Time, WallTime};

use crate::protocol::metrics::Stopwatch;
use alignment::{BarrierAlignment, BarrierOrigin};
use drain::DrainResult;
use error::TaskError;
use input::InputGate;
use lsm::SpillingState;
use pace::SourcePace;
pub use quarantine::decode_with_layouts as decode_quarantine_with_layouts;
pub(crate) use quarantine::encode_with_layouts as encode_quarantine_with_layouts;
pub use quarantine::{
    QuarantineGroup, QuarantinePolicy, decode as decode_quarantine, encode as encode_quarantine,
};
use reads::RestoreReads;
use replay::ReplayQueue;
use snapshot::TaskSnapshots;
use steps::StepTimes;
use store::ObjectCalls;
pub use world::World;

/// How a task treats barriers and bad records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TaskOptions {
    /// Block a channel after its barrier until all have delivered theirs: needed for exactly once.
    pub align: bool,
    /// What happens to a record if an operator panics or the record cannot be decoded.
    pub quarantine: QuarantinePolicy,
}

/// The result of a step of a time slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepOutcome {
    /// It did something and may have more to do.
    Busy,
    /// It waits for an input, for room, for the answer to a request, or until this time.
    Waits(Option<Time>),
}

/// The state of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
enum RunState {
    /// Objects of the restored epoch are being read.
    Restoring(RestoreReads),
    /// The task is restored, and waits for the order to run.
    Ready,
    Running,
    /// The inputs have ended, and the last output of the logic is being emitted.
    Ending,
    /// The end was sent. The last snapshot may still be in progress.
    Ended,
    Failed,
}

/// One of the parallel instances of a processor.
pub struct Task<F: Faults = NoFaults> {
    info: TaskInfo,
    options: TaskOptions,
    logic: Box<dyn Logic>,
    is_source: bool,
    is_sink: bool,
    gate: InputGate,
    /// The output channels, by slot.
    outgoing: Vec<ChannelId>,
    alignment: BarrierAlignment,
    work: Option<Work>,
    clock: InputClock,
    io: IoQueue,
    /// The requests of its sink to the store, each with the token that the sink knows.
    objects: ObjectCalls<(Token, ObjectRef)>,
    snapshots: TaskSnapshots,
    large: SpillingState,
    replays: ReplayQueue,
    /// True while it takes the quarantined records of a capture, before any input.
    has_captured_records: bool,
    /// Until its first barrier, if it is a sink of a new version.
    probation: Option<completion::SinkProbation>,
    quarantine_warnings: quarantine::QuarantineWarnings,
    phase: RunState,
    assignment: Assignment,
    restored: Epoch,
    /// True if it had ended in the restored epoch: it only sends the end of its stream again.
    finished_before: bool,
    /// A watermark to forward as soon as the output of the logic was emitted.
    forward: Option<EventTime>,
    /// Epochs that a source has to begin.
    asked: VecDeque<EpochStart>,
    /// True if it has passed the last barrier of a stop. The app would repeat what follows.
    stopped: bool,
    /// True if it has taken anything else than barriers since its last snapshot began.
    has_read_on: bool,
    waits_until: Option<Time>,
    pace: SourcePace,
    /// When it next tells the app master that a barrier waits for its table.
    reports_load_at: Option<Time>,
    /// True once an input has sent [`Item::Loaded`].
    feeds_table: bool,
    latency: Latency,
    /// How long there was no room for its output, and since when there is none.
    blocked: Stopwatch,
    /// Runs while a source waits for input.
    starved: Stopwatch,
    /// Since when a barrier has waited behind records for which its service has no room.
    barrier_since: Option<Time>,
    /// None if the driver has no clock for steps.
    steps: Option<StepTimes>,
    /// The time of the timers that it was firing when its last step had to end.
    fires_until: Option<WallTime>,
    /// The time of its last step.
    now: Time,
    /// Why it has failed.
    failure: String,
    /// Records that had been read when this task started.
    records_before: u64,
    faults: PhantomData<F>,
}

/// The parts from which a task is created.
pub struct TaskParts {
    /// Which task it is.
    pub info: TaskInfo,
    /// How it treats barriers and bad records.
    pub options: TaskOptions,
    /// Its operators.
    pub logic: Box<dyn Logic>,
    /// Its input channels, each with its port; none for a source.
    pub inputs: Vec<(ChannelId, u32)>,
    /// True if its output has to be committed.
    pub is_sink: bool,
    /// The folder of its objects. It contains the attempt, so nothing else writes there.
    pub store_prefix: String,
    /// The tokens of its requests to the store and for I/O begin above this one.
    pub tokens: u64,
}

impl<F: Faults> Task<F> {
    /// A task that has to restore its state.
    #[must_use]
    pub fn new(mut parts: TaskParts, deployment: TaskDeployment, epoch: Epoch) -> Self {
        let outgoing = parts.logic.outputs().channels().collect();
        let channels = parts.inputs.len();
        let mut gate = InputGate::default();
        gate.connect(parts.inputs);
        let output = ["output/", &*parts.store_prefix].concat();
        Self {
            is_source: channels == 0,
            is_sink: parts.is_sink,
            snapshots: TaskSnapshots::new::<F>(
                parts.store_prefix,
                &parts.info,
                parts.tokens,
                deployment.quarantined,
                epoch,
            ),
            large: SpillingState::new::<F>(parts.logic.cache().is_some()),
            replays: ReplayQueue::default(),
            has_captured_records: false,
            probation: (parts.is_sink && deployment.is_on_probation).then(Default::default),
            quarantine_warnings: quarantine::QuarantineWarnings::default(),
            info: parts.info,
            options: parts.options,
            logic: parts.logic,
            gate,
            outgoing,
            alignment: BarrierAlignment::new(channels, parts.options.align),
            work: None,
            clock: InputClock::new(channels),
            io: IoQueue::new(Token(parts.tokens), output, epoch)
                .writing_again(deployment.may_write_again),
            objects: ObjectCalls::new("output"),
            phase: RunState::Restoring(RestoreReads::new(deployment.restore)),
            assignment: Assignment {
                partitions: deployment.partitions,
                pending: match F::has(Fault::ForgetPreparedOutput) {
                    true => Vec::new(),
                    false => deployment.pending,
                },
                records: deployment.records,
                in_any_order: deployment.in_any_order,
                follows_any_jump: F::has(Fault::FollowAnyJump),
                forgets_event_time: F::has(Fault::ForgetEventTime),
                forgets_questions: F::has(Fault::ForgetQuestions),
                spoilt: Fault::OF_RESTORED
                    .into_iter()
                    .chain([Fault::UnreadDoesNotCount, Fault::PassWithoutAsking])
                    .find(|fault| F::has(*fault)),
            },
            restored: epoch,
            finished_before: deployment.finished,
            forward: None,
            asked: VecDeque::new(),
            stopped: false,
            has_read_on: false,
            waits_until: None,
            pace: SourcePace::default(),
            reports_load_at: None,
            feeds_table: false,
            latency: Latency::default(),
            blocked: Stopwatch::default(),
            starved: Stopwatch::default(),
            barrier_since: None,
            steps: None,
            fires_until: None,
            now: Time::ZERO,
            failure: String::new(),
            records_before: deployment.records,
            faults: PhantomData,
        }
    }

    /// Which task it is.
    #[must_use]
    pub const fn info(&self) -> &TaskInfo {
        &self.info
    }

    /// Its id.
    #[must_use]
    pub const fn id(&self) -> TaskId {
        self.info.task
    }

    /// Starts the task, on the order of the app master.
    pub fn run(&mut self) {
        if self.phase == RunState::Ready {
            self.phase = RunState::Running;
            if !F::has(Fault::KeepClockSecret) {
                self.logic.outputs().repeat_clock();
            }
        }
    }

    /// The order to begin an epoch. Sources obey it; other tasks wait for its barrier.
    pub fn start_epoch(&mut self, start: EpochStart) {
        let ended = matches!(self.phase, RunState::Ended | RunState::Failed);
        if self.is_source && !ended && self.asked.back().is_none_or(|last| last.epoch < start.epoch)
        {
            self.asked.push_back(start);
        }
        self.waits_until = None;
    }

    /// Takes an item from a channel.
    pub fn receive(&mut self, input: usize, item: Item) {
        self.gate.push(input, item);
    }

    /// True if nothing more will come from this task, except for the commit of its sink.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.phase == RunState::Ended
    }

    fn untimed_step(&mut self, world: &mut World<'_>, fx: &mut Vec<Effect>) -> StepOutcome {
        if self.phase == RunState::Failed {
            return StepOutcome::Waits(None);
        }
        self.now = world.now;
        match self.try_step(world, fx) {
            Ok(turn) => {
                self.submit_requests(world.now, fx);
                self.quarantine_warnings.show_due(&self.info.uid, world.now, fx);
                // A task without room reads no object. It does so as soon as it has room again, so
                // until then this is not a deadline: it would stay in the past.
                let replay = self.replays.next_retry().filter(|_| !self.blocked.is_running());
                let due = [
                    self.snapshots.next_retry(),
                    self.large.next_retry(),
                    replay,
                    self.objects.next_retry(),
                    self.io.next_due(),
                    self.intake_deadline(self.now),
                ];
                let turn = self.with_pace_deadline(turn);
                match (turn, due.into_iter().flatten().min()) {
                    (StepOutcome::Waits(until), Some(due)) => {
                        StepOutcome::Waits(Some(until.map_or(due, |until| until.min(due))))
                    }
                    _ => turn,
                }
            }
            Err(reason) => {
                self.fail(reason, fx);
                StepOutcome::Waits(None)
            }
        }
    }

    fn try_step(
        &mut self,
        world: &mut World<'_>,
        fx: &mut Vec<Effect>,
    ) -> Result<StepOutcome, TaskError> {
        match &self.phase {
            RunState::Restoring { .. } => return self.restore_step(world, fx),
            RunState::Ready | RunState::Failed => return Ok(StepOutcome::Waits(None)),
            RunState::Running | RunState::Ending | RunState::Ended => {}
        }
        let mut busy = self.snapshots.write_slice(self.logic.as_mut());
        busy |= self.write_lsm()?;
        self.send_for_lsm(world.now, fx);
        self.snapshots.send_and_report(world.now, &self.io, fx);
        if self.phase == RunState::Ended {
            return Ok(if busy { StepOutcome::Busy } else { StepOutcome::Waits(None) });
        }
        if let Some(turn) = self.import_step()? {
            return Ok(turn);
        }
        if let Some(turn) = self.read_table(world)? {
            return Ok(turn);
        }
        let drained = self.drain_output(world)?;
        self.blocked.set_running(drained == DrainResult::Waits, world.now);
        match drained {
            DrainResult::All(wall) => {
                if let Some(turn) = self.prepare_next_record(wall)? {
                    self.store_quarantined()?;
                    return Ok(if busy { StepOutcome::Busy } else { turn });
                }
                busy |= self.has_worked_on_lsm();
            }
            DrainResult::Interrupted | DrainResult::Paused => {
                self.store_quarantined()?;
                return Ok(StepOutcome::Busy);
            }
            DrainResult::Stalled => {
                self.store_quarantined()?;
                return Ok(self.wait_for_lsm());
            }
            DrainResult::Waits => {
                self.starved.set_running(false, world.now);
                self.store_quarantined()?;
                busy |= self.begin_epoch_without_room(world)?;
                busy |= self.logic.outputs().feed_idle_readers();
                // The windows may have filled in this step, and the barrier waits from now on.
                self.judge_intake(world.now);
                return Ok(if busy { StepOutcome::Busy } else { StepOutcome::Waits(None) });
            }
        }
        self.forward_watermark();
        if self.phase == RunState::Ending {
            // The timers that were due at the end of the input may have something to say.
            self.show_notices(fx);
            self.finish(world, fx)?;
            return Ok(StepOutcome::Busy);
        }
        if self.snapshots.waits_for_quarantine() {
            return Ok(if busy { StepOutcome::Busy } else { StepOutcome::Waits(None) });
        }
        if self.has_captured_records {
            self.with_pages(world, Self::give_captured_record)??;
            self.store_quarantined()?;
            return Ok(StepOutcome::Busy);
        }
        // Between two batches. A barrier waits until the object's last record was processed.
        if self.replays.is_at_hand() && self.work.is_none() && !self.is_past_stop() {
            self.with_pages(world, |task, world| task.replay_step(world, fx))??;
            return Ok(StepOutcome::Busy);
        }
        self.replays.read(world.now, &mut self.snapshots, fx);
        let turn =
            if self.is_source { self.poll_source(world)? } else { self.process_input(world, fx)? };
        self.report_straggler(fx);
        self.report_table_load(world.now, fx);
        self.show_notices(fx);
        self.store_quarantined()?;
        busy |= turn == StepOutcome::Busy;
        Ok(if busy { StepOutcome::Busy } else { turn })
    }

    /// Sends the clock to the readers, after all output that its advance has caused.
    fn forward_watermark(&mut self) {
        if self.forward_behind_backlog() {
            return;
        }
        if let Some(at) = self.forward.take() {
            let at = self.logic.reached(at);
            self.logic.outputs().watermark(at);
        }
        self.forward_loaded();
    }

    /// Calls the logic with a guard. After a panic, the current record is quarantined.
    fn call_logic(
        &mut self,
        world: &mut World<'_>,
        mut call: impl FnMut(&mut dyn Logic, Option<&mut Work>, &mut Cx<'_>) -> Result<(), String>,
    ) -> Result<(), TaskError> {
        let called = self.with_pages(world, |Self { logic, work, io, .. }, world| {
            let (mut cx, guard) = world.cx_and_guard(io);
            guarded(guard, || call(logic.as_mut(), work.as_mut(), &mut cx))
        })?;
        let panic = match called {
            Ok(result) => return result.map_err(|it| TaskError::of(self.logic.as_ref(), it)),
            Err(panic) => panic,
        };
        let rerun = self.with_pages(world, |Self { logic, work, io, info, .. }, world| {
            let (mut cx, guard) = world.cx_and_guard(io);
            retry(logic.as_mut(), &info.uid, work.as_mut(), panic, guard, &mut cx)
        })?;
        rerun.map_err(|it| {
            TaskError::defect(["panicked where no record was at hand: ", &it].concat())
        })
    }

    /// True if neither a source nor its state holds the next barrier back.
    fn can_begin_epoch(&self) -> bool {
        !self.logic.holds_epochs() && !self.large.holds_barriers() && !self.has_captured_records
    }

    /// Polls a source once.
    fn poll_source(&mut self, world: &mut World<'_>) -> Result<StepOutcome, TaskError> {
        let may_begin = self.can_begin_epoch();
        if let Some(start) = self.asked.pop_front_if(|_| may_begin) {
            self.begin_epoch(start, world)?;
            return Ok(StepOutcome::Busy);
        }
        if self.is_past_stop() {
            return Ok(StepOutcome::Waits(None));
        }
        if self.finished_before {
            self.phase = RunState::Ending;
            return Ok(StepOutcome::Busy);
        }
        if let Some(until) = self.waits_until
            && world.now < until
        {
            return Ok(StepOutcome::Waits(Some(until)));
        }
        self.waits_until = None;
        self.starved.set_running(false, world.now);
        let mut polled = self.prepare_poll(world);
        if polled.is_none() {
            self.call_logic(world, |logic, _, cx| logic.poll(cx).map(|it| polled = Some(it)))?;
        }
        match polled.unwrap_or(PollResult::More) {
            PollResult::More => Ok(StepOutcome::Busy),
            PollResult::Wait(until) => {
                self.logic.outputs().flush();
                self.waits_until = Some(until);
                self.starved.set_running(true, world.guard.now().unwrap_or(world.now));
                Ok(StepOutcome::Waits(Some(until)))
            }
            PollResult::End => {
                self.phase = RunState::Ending;
                Ok(StepOutcome::Busy)
            }
        }
    }

    /// Takes one item from the inputs, or continues with the current batch.
    fn process_input(
        &mut self,
        world: &mut World<'_>,
        fx: &mut Vec<Effect>,
    ) -> Result<StepOutcome, TaskError> {
        if self.alignment.take_new_end() {
            self.try_align(world)?;
            return Ok(StepOutcome::Busy);
        }
        if self.work.is_some() && self.batch_waits(world.now) {
            return self.nothing_waits(world, fx);
        }
        // Most watermarks of many senders change nothing, and need no step of their own.
        while self.work.is_none() {
            let Some(input) = self.next_input(world.now) else {
                return self.nothing_waits(world, fx);
            };
            let Some(item) = self.gate.pop(input) else {
                return Ok(StepOutcome::Waits(None));
            };
            let (clock, is_watermark) = (self.clock.current(), matches!(item, Item::Watermark(_)));
            self.take_item(input, item, world)?;
            if !is_watermark || self.forward.is_some() || self.clock.current() > clock {
                break;
            }
        }
        // The operators may take the records out of the batch.
        if let Some(bytes) = self.work.as_ref().map(|work| work.batch.len() as u64) {
            self.call_logic(world, |logic, work, cx| match work {
                Some(work) => logic.work(work, cx),
                None => Ok(()),
            })?;
            if self.work.as_ref().is_some_and(Work::is_done)
                && let Some(work) = self.work.take()
            {
                self.gate.return_credit(work.channel as usize, bytes, work.batch);
            }
        }
        Ok(StepOutcome::Busy)
    }

    fn nothing_waits(
        &mut self,
        world: &mut World<'_>,
        fx: &mut Vec<Effect>,
    ) -> Result<StepOutcome, TaskError> {
        if self.alignment.all_ended() {
            self.call_logic(world, |logic, _, cx| logic.on_watermark(EventTime::MAX, cx))?;
            if !self.finished_before {
                self.call_logic(world, |logic, _, cx| logic.on_end(cx))?;
            }
            self.phase = RunState::Ending;
            return Ok(StepOutcome::Busy);
        }
        self.logic.idle(&mut world.cx(&mut self.io));
        self.logic.outputs().flush();
        self.submit_requests(world.now, fx);
        let Some(at) = self.next_timer() else { return Ok(StepOutcome::Waits(None)) };
        if at <= world.wall {
            // A timer has set it, and it is due as well.
            return Ok(StepOutcome::Busy);
        }
        let micros = at.0.saturating_sub(world.wall.0) as u64;
        Ok(StepOutcome::Waits(Some(Time(world.now.0.saturating_add(micros.saturating_mul(1_000))))))
    }

    fn take_item(
        &mut self,
        input: usize,
        item: Item,
        world: &mut World<'_>,
    ) -> Result<(), TaskError> {
        self.has_read_on |= !matches!(item, Item::Barrier(_));
        let Some(item) = self.take_change(input, item, world)? else { return Ok(()) };
        match item {
            Item::Batch(batch) => {
                // It had finished, and a new version of the job gives it more to read.
                self.finished_before = false;
                self.gate.count_batch(input, &batch);
                self.snapshots.recent.input += u64::from(batch.count());
                let port = self.gate.channels[input].port;
                self.work = Some(Work { batch, cursor: 0, port, channel: input as u32 });
                Ok(())
            }
            Item::Watermark(at) => {
                let mut advanced = self.clock.observe(input, at);
                if F::has(Fault::PassSilentChannels) && at < EventTime::MAX {
                    let all = 0..self.gate.channels.len();
                    advanced = advanced.max(all.filter_map(|it| self.clock.observe(it, at)).max());
                }
                self.advance_clock(advanced, world)
            }
            Item::Loaded => {
                (self.gate.channels[input].is_loaded, self.feeds_table) = (true, true);
                Ok(())
            }
            Item::Barrier(barrier) => {
                self.gate.channels[input].check_record_count(&self.info.uid, barrier)?;
                self.latency.observe(barrier.born, world.wall);
                let origin = BarrierOrigin { at: barrier.born, is_backlog: barrier.is_backlog };
                self.alignment.barrier(input, barrier.start, origin);
                self.try_align(world)
            }
            Item::End => {
                // Output that the advance of the clock causes comes before the barrier. So the
                // alignment waits until this output was emitted.
                self.alignment.end_input(input);
                self.gate.channels[input].is_loaded = true;
                let advanced = self.clock.observe(input, EventTime::MAX);
                self.advance_clock(advanced, world)
            }
        }
    }

    fn advance_clock(
        &mut self,
        to: Option<EventTime>,
        world: &mut World<'_>,
    ) -> Result<(), TaskError> {
        let to = to.filter(|at| *at != EventTime::MAX || self.ends_time_before_input());
        if let Some(at) = to.and_then(|at| self.logic.advance_to(at)) {
            self.call_logic(world, |logic, _, cx| logic.on_watermark(at, cx))?;
            self.forward = Some(at);
        }
        Ok(())
    }

    /// Forwards each barrier that every channel has delivered, except for ended channels.
    fn try_align(&mut self, world: &mut World<'_>) -> Result<(), TaskError> {
        while let Some((start, origin)) = self.alignment.next_complete::<F>() {
            if !F::has(Fault::SnapshotBeforeAlignment) || start.epoch > self.snapshots.last_epoch()
            {
                self.pass_barrier(start, origin, world)?;
            }
        }
        Ok(())
    }

    /// Begins a new epoch: everything that the task emits from now on belongs to it.
    fn pass_barrier(
        &mut self,
        start: EpochStart,
        origin: BarrierOrigin,
        world: &mut World<'_>,
    ) -> Result<(), TaskError> {
        self.store_quarantined()?;
        self.finish_writing();
        self.forward_watermark();
        self.note_table(start.epoch);
        self.stopped |= start.stop;
        self.has_read_on = false;
        self.io.set_backlog(origin.is_backlog);
        self.begin_snapshot(start, world)?;
        if F::has(Fault::CommitBeforeRecord) {
            self.logic.committed(start.epoch, &mut world.cx(&mut self.io))?;
        }
        self.logic.outputs().barrier(start, origin.at, origin.is_backlog);
        self.logic.outputs().observe(Observation::Barrier(start.epoch));
        Ok(())
    }

    /// Everything was emitted: sends the end of the stream and takes the last snapshot.
    fn finish(&mut self, world: &mut World<'_>, fx: &mut Vec<Effect>) -> Result<(), TaskError> {
        self.end_backlog()?;
        self.refuse_replays(fx);
        self.finish_writing();
        let replayed = self.replays.capture_results(self.snapshots.last_epoch().next());
        self.io.set_backlog(false);
        let mut cx = world.cx(&mut self.io);
        self.snapshots.begin_last(replayed, self.logic.as_mut(), &mut cx)?;
        self.logic.outputs().end();
        self.phase = RunState::Ended;
        self.note_end();
        self.submit_requests(world.now, fx);
        self.snapshots.send_and_report(world.now, &self.io, fx);
        Ok(())
    }
}
