//! The time slices of an executor's tasks, and the delivery of what they send.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::{Activity, ChannelRoute, Executor, HostedTask};
use crate::common::fault::Faults;
use crate::common::limits::{BATCH_BYTES, CHANNELS_PER_STEP, RECORD_BYTES_MAX, STEP_TARGET};
use crate::dataplane::flow::chain::push::Pause;
use crate::dataplane::task::error::TaskError;
use crate::dataplane::task::{StepOutcome, Task, World};
use crate::effect::Effect;
use crate::id::{ExecutorId, TaskId};
use crate::protocol::message::{Item, Message};
use crate::protocol::wire::frame::PAYLOAD_BYTES_MAX;
use crate::request::Place;
use crate::time::{Duration, Time};

/// Why a task fails that emits a record which no link carries.
const TOO_LARGE: &str = "it emitted a record of more than 64 MiB for a task in another process, \
    which is the limit: split the record, or run the job with one executor";
const _: () = assert!(RECORD_BYTES_MAX == 64 << 20, "the text names it");

fn is_too_large(item: &Item) -> bool {
    matches!(item, Item::Batch(batch) if batch.len() > PAYLOAD_BYTES_MAX)
}

/// After a step of this length, the other tasks of the thread may take as long. A fast job's steps
/// are far shorter, and its tasks take one batch at a time, which then stays in the cache.
const SLOW_STEP: Duration = Duration::from_millis(1);
/// The most steps of such a time slice. Watermarks and barriers need no credit, so this also limits
/// how many of them one time slice adds to a link.
const CATCH_UP_STEPS: usize = 32;

/// The last slow step of an executor's tasks.
#[derive(Clone, Copy, Debug)]
pub(super) struct SlowStep {
    took: Duration,
    /// How many further time slices follow it in the same round.
    turns: usize,
    /// The longest step of the present time slice.
    longest_step: Duration,
}

impl SlowStep {
    pub(super) const NONE: Self =
        Self { took: Duration::ZERO, turns: 0, longest_step: Duration::ZERO };

    /// How long it took, if the time slice that begins now is in its round.
    fn take_turn(&mut self) -> Option<Duration> {
        self.turns = self.turns.checked_sub(1)?;
        Some(self.took)
    }
}

/// A parked task gets a time slice after this long if others do: the wall clock may have been set.
const PARKED_MAX: Duration = Duration::from_millis(10);

/// A task has nothing to do until its deadline, unless something comes for it. Rounds leave it out,
/// or else each record would cost a step of every task of the executor.
#[derive(Clone, Copy, Debug)]
pub(super) struct ParkedTask {
    deadline: Option<Time>,
    until: Time,
}

impl<F: Faults> HostedTask<F> {
    pub(super) fn receive(&mut self, input: usize, item: Item) {
        self.parked = None;
        self.task.receive(input, item);
    }
}

/// The result of a task's step.
struct StepResult {
    turn: StepOutcome,
    /// False if the task waits or has to pause, and if it has sent anything else than batches. Such
    /// items need no credit, and hundreds of them in one time slice could overflow a link.
    may_continue: bool,
}

impl<F: Faults> Executor<F> {
    /// From now on, only tasks that send nothing to these executors get turns. Credit does not stop
    /// the others, because watermarks need none.
    pub fn hold_senders_to(&mut self, crowded: BTreeSet<ExecutorId>) {
        self.crowded = crowded;
    }

    pub(super) fn wake_all(&mut self) {
        self.tasks.iter_mut().for_each(|there| there.parked = None);
    }

    fn is_held(&self, index: usize) -> bool {
        let leads_there =
            |it: &_| matches!(it, ChannelRoute::Remote(to) if self.crowded.contains(to));
        !self.crowded.is_empty() && self.tasks[index].routes.iter().any(leads_there)
    }

    /// Gives each task a time slice.
    pub fn run(&mut self, world: &mut World<'_>, fx: &mut Vec<Effect>) -> Activity {
        if self.is_paused() {
            return Activity::Idle(None);
        }
        let mut until: Option<Time> = None;
        let mut busy = false;
        for index in 0..self.tasks.len() {
            if self.is_held(index) {
                continue;
            }
            self.tasks[index].begin_call(world);
            match self.turn(index, world, fx) {
                StepOutcome::Busy => busy = true,
                StepOutcome::Waits(Some(at)) => {
                    until = Some(until.map_or(at, |until| until.min(at)))
                }
                StepOutcome::Waits(None) => {}
            }
        }
        world.guard.turn_of(None);
        self.end_round(fx);
        if busy { Activity::Busy } else { Activity::Idle(until) }
    }

    /// One task's time slice. It is one step, unless the task has many channels, or shares its
    /// thread with a slow one.
    pub fn turn(
        &mut self,
        index: usize,
        world: &mut World<'_>,
        fx: &mut Vec<Effect>,
    ) -> StepOutcome {
        let began = world.now;
        self.pacing.now = began;
        let slow = self.slow.take_turn();
        if let Some(parked) = self.tasks[index].parked.filter(|it| began < it.until) {
            return StepOutcome::Waits(parked.deadline);
        }
        let turn = match slow {
            Some(took) => self.catch_up(index, began + took.min(STEP_TARGET), world, fx),
            None => self.usual_turn(index, world, fx),
        };
        // The tasks that catch up must not keep each other at it.
        let took = core::mem::take(&mut self.slow.longest_step);
        if took >= SLOW_STEP {
            (self.slow.took, self.slow.turns) = (took, self.tasks.len() - 1);
        }
        turn
    }

    /// A time slice after a slow step of another task. With one item in each round, a quick task
    /// would fall behind its senders, and a barrier would wait a round for each item in front of
    /// it.
    fn catch_up(
        &mut self,
        index: usize,
        until: Time,
        world: &mut World<'_>,
        fx: &mut Vec<Effect>,
    ) -> StepOutcome {
        let waited = world.files.waited();
        for earlier in 0..CATCH_UP_STEPS {
            let turn = self.usual_turn(index, world, fx);
            let is_over = turn != StepOutcome::Busy
                || world.now >= until
                || self.slow.longest_step >= SLOW_STEP
                || world.files.waited() != waited
                || world.guard.pause().is_some_and(Pause::is_asked);
            if is_over {
                return if earlier > 0 { StepOutcome::Busy } else { turn };
            }
        }
        StepOutcome::Busy
    }

    /// One step, or several of a task with many channels.
    ///
    /// The batches of such a task are small, and hundreds of other tasks have their turns between
    /// two of its own. So it continues while its state and its buffers are in the processor's
    /// cache.
    fn usual_turn(
        &mut self,
        index: usize,
        world: &mut World<'_>,
        fx: &mut Vec<Effect>,
    ) -> StepOutcome {
        let steps = self.tasks[index].task.most_channels().div_ceil(CHANNELS_PER_STEP);
        if steps <= 1 {
            return self.run_step(index, world, fx).turn;
        }
        let (waited, until) = (world.files.waited(), world.now + STEP_TARGET);
        // Small batches, watermarks and barriers count for what they take, and not as whole steps.
        let mut left = steps * BATCH_BYTES;
        let mut has_worked = false;
        loop {
            let before = self.tasks[index].task.taken();
            let StepResult { turn, may_continue } = self.run_step(index, world, fx);
            left = left.saturating_sub(self.tasks[index].task.cost_of_step(before));
            // A source bounds its waits for a server in each step, so they must not add up.
            if !may_continue || left == 0 || world.now >= until || world.files.waited() != waited {
                return if has_worked { StepOutcome::Busy } else { turn };
            }
            has_worked = true;
        }
    }

    /// One step of a task. Passes on what it has sent, and its credit.
    fn run_step(
        &mut self,
        number: usize,
        world: &mut World<'_>,
        fx: &mut Vec<Effect>,
    ) -> StepResult {
        let began = world.now;
        let mut turn = self.tasks[number].call_task(world, fx, Task::step);
        self.slow.longest_step = self.slow.longest_step.max(world.now.since(began));
        let mut may_continue = turn == StepOutcome::Busy;
        if world.guard.pause().is_some_and(Pause::is_asked) {
            // It may have left some of its input.
            (turn, may_continue) = (StepOutcome::Busy, false);
        }
        let attempt = self.tasks[number].attempt;
        while let Some((slot, item)) = self.tasks[number].task.take_ready() {
            may_continue &= matches!(item, Item::Batch(_));
            match self.tasks[number].routes[slot] {
                ChannelRoute::Local { task, input } => {
                    self.tasks[task].receive(input, item);
                    turn = StepOutcome::Busy;
                }
                ChannelRoute::Remote(_) if is_too_large(&item) => {
                    // Another try would emit it again.
                    self.tasks[number].task.fail(TaskError::lasting(TOO_LARGE.into()), fx);
                    break;
                }
                ChannelRoute::Remote(to) => {
                    let channel = self.tasks[number].task.channel(slot);
                    let message = Message::Item { channel, attempt, item };
                    fx.push(Effect::Send { to: Place::Executor(to), message });
                    // There is room again for items that it could not emit.
                    turn = StepOutcome::Busy;
                }
            }
        }
        while let Some((channel, bytes, buffer)) = self.tasks[number].task.take_credit() {
            if let Some((task, slot)) = self.sender(channel, attempt) {
                task.credit(slot, bytes, buffer);
                task.on_processed(slot, bytes, world.now);
                turn = StepOutcome::Busy;
            } else {
                let processor = self.program.graph.edges[channel.edge as usize].from;
                let to = self.executor_of(TaskId { processor, index: channel.from });
                let message = Message::Credit { channel, attempt, bytes, buffer };
                fx.push(Effect::Send { to: Place::Executor(to), message });
            }
        }
        self.tasks[number].parked = match turn {
            StepOutcome::Busy => None,
            // A driver without a clock may move the wall clock alone.
            _ if !self.tasks[number].task.is_timed() => None,
            StepOutcome::Waits(deadline) => Some(ParkedTask {
                deadline,
                until: deadline.unwrap_or(Time::MAX).min(began + PARKED_MAX),
            }),
        };
        StepResult { turn, may_continue }
    }
}
