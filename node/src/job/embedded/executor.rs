//! The thread of an executor: delivers messages, gives the tasks their turns, and performs their
//! requests.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use gear_core::dataplane::executor::Executor;
use gear_core::dataplane::flow::chain::push::Pause;
use gear_core::dataplane::flow::outputs::dead_letters::DeadLetters;
use gear_core::dataplane::task::{Figures, StepOutcome, World};
use gear_core::effect::{Effect, Notice, Place};
use gear_core::id::TaskId;
use gear_core::protocol::message::Input;
use gear_core::protocol::metrics::TaskFigures;
use gear_core::time::Time;

use super::store::Request;
use super::{Inbox, ThreadChannels};
use crate::runtime::drivers::clock;
use crate::runtime::drivers::guard::TimedGuard;
use crate::runtime::print;

/// How long an idle thread polls for messages before it sleeps: about as long as falling asleep and
/// waking up take.
const SPIN: Duration = Duration::from_micros(50);
/// After a longer wait, it sleeps at once, until a wait is shorter again: adaptive spinning. An
/// epoch has several waits for the disk.
const SHORT_WAIT: Duration = Duration::from_micros(200);
/// The longest sleep of an idle thread without a deadline.
const SLEEP_MAX: Duration = Duration::from_millis(500);
/// Time between two updates of the tasks' metrics.
const FIGURES_INTERVAL: Duration = Duration::from_millis(100);
/// The same for those of their connectors and windows, which are more.
const ALL_METRICS_INTERVAL: Duration = Duration::from_secs(1);

/// What a thread publishes for the others.
#[derive(Default)]
pub(crate) struct ExecutorStatus {
    figures: Mutex<Vec<(TaskId, Figures)>>,
    /// The same with the metrics of connectors and windows.
    all_metrics: Mutex<BTreeMap<TaskId, TaskFigures>>,
    /// When the current time slice began, in nanoseconds of the monotonic time; 0 between time
    /// slices.
    slice_since: AtomicU64,
    /// The index of the task whose turn it is; its name is in `names`.
    turn_of: AtomicU32,
    names: Mutex<Vec<String>>,
    /// Asks this task to end its time slice.
    pub(super) pause: Pause,
    /// What operators have refused and the job reads itself, as of the end.
    dead_letters: Mutex<Vec<DeadLetters>>,
}

impl ExecutorStatus {
    pub(crate) fn figures(&self) -> Vec<(TaskId, Figures)> {
        self.figures.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn all_metrics(&self) -> BTreeMap<TaskId, TaskFigures> {
        self.all_metrics.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The dead letters of an executor that has ended.
    pub(crate) fn dead_letters(&self) -> Vec<DeadLetters> {
        self.dead_letters.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The task whose time slice has lasted longer than `limit`, and when the time slice began.
    pub(crate) fn slow(&self, now: Time, limit: Duration) -> Option<(String, u64)> {
        let since = self.slice_since.load(Ordering::Relaxed);
        if since == 0 || now.since(Time(since)) < limit {
            return None;
        }
        let index = self.turn_of.load(Ordering::Relaxed) as usize;
        let names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        names.get(index).map(|name| (name.clone(), since))
    }
}

/// Runs an executor on the calling thread until it is told to stop.
pub(crate) fn run(
    mut executor: Executor,
    channels: &ThreadChannels,
    inbox: &Arc<Inbox>,
    status: &ExecutorStatus,
) {
    inbox.receive_here();
    let mut files = crate::runtime::drivers::files(&channels.io.registry);
    let mut guard = TimedGuard::new(status.pause.clone(), Arc::clone(&channels.pages));
    let mut mail = Vec::new();
    let mut fx = Vec::new();
    let (mut metrics_at, mut all_metrics_at) = (Time::ZERO, Time::ZERO);
    let mut tasks = 0;
    let mut idle_since: Option<Time> = None;
    let mut spins = true;
    loop {
        inbox.take(&mut mail);
        let (wall, now) = (clock::wall(), clock::now());
        let mut world = World { now, wall, files: &mut files, guard: &mut guard };
        let has_mail = !mail.is_empty();
        for input in mail.drain(..) {
            executor.handle(input, &mut world, &mut fx);
            perform(&executor, channels, inbox, &mut fx);
        }
        if has_mail {
            // The first task's time slice did not take this time.
            (idle_since, world.now) = (None, clock::now());
        }
        if executor.is_stopped() {
            break;
        }
        // The names must be known before the first time slice, because that may already be a slow
        // one.
        if tasks != executor.task_count() {
            tasks = executor.task_count();
            show(&mut executor, status);
        }
        let (busy, until) = turns(&mut executor, channels, inbox, status, &mut world, &mut fx);
        if now.since(metrics_at) > FIGURES_INTERVAL {
            metrics_at = now;
            show(&mut executor, status);
        }
        if now.since(all_metrics_at) > ALL_METRICS_INTERVAL {
            all_metrics_at = now;
            let all = executor.task_figures();
            *status.all_metrics.lock().unwrap_or_else(PoisonError::into_inner) = all;
        }
        if busy {
            idle_since = None;
            continue;
        }
        let since = *idle_since.get_or_insert(now);
        rest(inbox, since, until, &mut spins);
    }
    show(&mut executor, status);
    *status.all_metrics.lock().unwrap_or_else(PoisonError::into_inner) = executor.task_figures();
    let letters = executor.dead_letters();
    *status.dead_letters.lock().unwrap_or_else(PoisonError::into_inner) = letters;
}

/// Gives each task a time slice. Returns true if one of them has more to do at once, and the next
/// deadline.
fn turns(
    executor: &mut Executor,
    channels: &ThreadChannels,
    inbox: &Arc<Inbox>,
    status: &ExecutorStatus,
    world: &mut World<'_>,
    fx: &mut Vec<Effect>,
) -> (bool, Option<Time>) {
    let mut busy = false;
    let mut until: Option<Time> = None;
    for index in 0..executor.task_count() {
        status.turn_of.store(index as u32, Ordering::Relaxed);
        status.slice_since.store(world.now.0.max(1), Ordering::Relaxed);
        status.pause.end();
        match executor.turn(index, world, fx) {
            StepOutcome::Busy => busy = true,
            StepOutcome::Waits(Some(at)) => until = Some(until.map_or(at, |until| until.min(at))),
            StepOutcome::Waits(None) => {}
        }
        if !fx.is_empty() {
            perform(executor, channels, inbox, fx);
            world.now = clock::now();
        }
    }
    status.slice_since.store(0, Ordering::Relaxed);
    executor.end_round(fx);
    perform(executor, channels, inbox, fx);
    (busy, until)
}

/// Waits for messages: polls for a moment, then sleeps.
fn rest(inbox: &Inbox, since: Time, until: Option<Time>, spins: &mut bool) {
    loop {
        // Reading the clock costs more than checking for messages, so it is read less often.
        for _ in 0..8 {
            if inbox.has_mail() {
                return;
            }
            std::hint::spin_loop();
        }
        let now = clock::now();
        if until.is_some_and(|until| until <= now) {
            return;
        }
        let left = until.map_or(SLEEP_MAX, |until| until.since(now));
        if *spins && now.since(since) < SPIN || left < SPIN {
            continue;
        }
        inbox.sleep(left.min(SLEEP_MAX) - SPIN / 2);
        *spins = clock::now().since(since) < SHORT_WAIT;
        return;
    }
}

fn show(executor: &mut Executor, status: &ExecutorStatus) {
    let names = (0..executor.task_count()).filter_map(|index| executor.task_name(index)).collect();
    *status.names.lock().unwrap_or_else(PoisonError::into_inner) = names;
    *status.figures.lock().unwrap_or_else(PoisonError::into_inner) = executor.figures();
}

fn perform(
    executor: &Executor,
    channels: &ThreadChannels,
    inbox: &Arc<Inbox>,
    fx: &mut Vec<Effect>,
) {
    for effect in fx.drain(..) {
        match effect {
            Effect::Send { to, message } => {
                let from = Place::Executor(executor.id());
                channels.inbox(to).send(Input::Message { from, message });
            }
            Effect::Store { token, request } => {
                channels.store.send(Request { reply_to: Arc::clone(inbox), token, request });
            }
            Effect::Io { task, token, request } => {
                let reply_to = Arc::clone(inbox);
                let answer = move |result| reply_to.send(Input::IoDone { task, token, result });
                // This cannot fail, because the threads run until the process ends.
                let _ = channels.io.send(task, request, Box::new(answer));
            }
            Effect::Notice(Notice { level, text }) => {
                print::before_quoting_records(level);
                super::notice(level, &text);
            }
        }
    }
}
