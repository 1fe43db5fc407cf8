//! The thread of the app master: runs its state machine, and displays the progress of the app.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use gear_core::app::{AppMaster, AppPlan, AppProgress, Outcome};
use gear_core::common::collect::CollectMap;
use gear_core::common::dag::{Edge, Graph};
use gear_core::common::limits::{SLOW_CALL, STANDSTILL};
use gear_core::dataplane::task::Figures;
use gear_core::effect::{Effect, Level, Notice, Place};
use gear_core::id::{ProcessorId, TaskId};
use gear_core::protocol::message::{Input, Message};
use gear_core::protocol::metrics::{HeldBy, held_windows};
use gear_core::time::{EventTime, Time};

use super::dashboard::{Dashboard, Reporter};
use super::executor::ExecutorStatus;
use super::store::Request;
use super::{RunError, ThreadChannels, signals};
use crate::dashboard::activity::SILENCE;
use crate::job::report::progress::Progress;
use crate::job::report::{Report, metrics};
use crate::runtime::drivers::clock;
use crate::runtime::quarantine::refused;

/// The longest sleep, and so the interval in which the display is updated and slow calls are
/// detected.
pub(crate) const TICK: Duration = Duration::from_millis(100);

/// Time between two looks at the windows that wait.
const WINDOW_LOOK: Duration = Duration::from_secs(1);
/// An idle source may be waiting for its server, and says so only after fewer looks than these.
const IDLE_LOOKS: u32 = 4;

/// Runs the app master until the app has ended, and stops the executors.
pub(crate) fn run(
    plan: AppPlan,
    channels: &ThreadChannels,
    shown: &[Arc<ExecutorStatus>],
    mut progress: Progress,
    dashboard: Option<&Dashboard>,
) -> AppEnd {
    let inbox = &channels.master;
    inbox.receive_here();
    let mut windows = WindowWatch::new(plan.edges.clone());
    let mut master: AppMaster = AppMaster::new(plan);
    let mut watch = SlowCallWatch::default();
    let mut reporter = dashboard.map(Reporter::new);
    let mut stop_sent = false;
    let mut mail = Vec::new();
    let mut fx = Vec::new();
    let began = clock::now();
    let mut draw_at = began;
    master.handle(began, Input::Start, &mut fx);
    perform(channels, &mut fx, &mut progress);
    while master.outcome().is_none() {
        let now = clock::now();
        inbox.take(&mut mail);
        for input in mail.drain(..) {
            master.handle(now, input, &mut fx);
            perform(channels, &mut fx, &mut progress);
        }
        let is_interrupted = signals::want_stop();
        let wants_stop = is_interrupted || dashboard.is_some_and(Dashboard::wants_stop);
        if wants_stop && !std::mem::replace(&mut stop_sent, true) {
            progress.say(match is_interrupted {
                true => "stopping after one last epoch; press Ctrl-C again to stop at once",
                false => "stopping after one last epoch, as a user of the dashboard has asked",
            });
            master.handle(now, Input::Stop, &mut fx);
        }
        if master.next_timeout().is_some_and(|(at, _)| at <= now) {
            master.handle(now, Input::Timeout, &mut fx);
        }
        if let Some(reporter) = &mut reporter {
            reporter.look(now, &mut master, shown, &mut fx);
        }
        perform(channels, &mut fx, &mut progress);
        watch.look(now, shown);
        windows.look(now, shown, &progress);
        if now >= draw_at {
            draw_at = now + TICK;
            progress.draw(master.committed(), || figures(shown));
        }
        let left = master.next_timeout().map_or(TICK, |(at, _)| at.since(clock::now()));
        if master.outcome().is_none() && !inbox.has_mail() && !left.is_zero() {
            inbox.sleep(left.min(TICK));
        }
    }
    let status = master.status(clock::now());
    for executor in &channels.executors {
        let message = Message::Shutdown { term: status.term };
        executor.send(Input::Message { from: Place::AppMaster, message });
    }
    let took = clock::now().since(began);
    progress.finish();
    let outcome = master.outcome().cloned().expect("the loop ends with it");
    AppEnd { outcome, status, took, slow_calls: watch.slow_calls, progress }
}

/// How an app ended, according to its master.
pub(crate) struct AppEnd {
    outcome: Outcome,
    status: AppProgress,
    took: Duration,
    slow_calls: u64,
    progress: Progress,
}

impl AppEnd {
    pub(super) const fn has_failed(&self) -> bool {
        matches!(self.outcome, Outcome::Failed(_))
    }
}

/// The report of an app that has ended, once its executors have published their final metrics.
pub(crate) fn report(
    ended: AppEnd,
    shown: &[Arc<ExecutorStatus>],
    graph: &Graph,
) -> Result<Report, RunError> {
    let AppEnd { outcome, status, took, slow_calls, progress } = ended;
    if let Outcome::Failed(failure) = outcome {
        return Err(RunError::Failed(failure));
    }
    let name = |task: TaskId| {
        graph.processor(task.processor).map_or_else(String::new, |found| found.uid.clone())
    };
    let tasks = figures(shown).into_iter().map(|(task, figures)| (name(task), task, figures));
    let mut report = Report::new(outcome, &status, took, tasks.collect(), slow_calls);
    report.refused = refused::dead_letters(shown.iter().flat_map(|shown| shown.dead_letters()));
    let tasks = shown.iter().flat_map(|shown| shown.all_metrics()).collect_map();
    metrics::summary(&tasks).iter().for_each(|line| progress.say(line));
    Ok(report)
}

fn figures(shown: &[Arc<ExecutorStatus>]) -> Vec<(TaskId, Figures)> {
    shown.iter().flat_map(|shown| shown.figures()).collect()
}

fn perform(channels: &ThreadChannels, fx: &mut Vec<Effect>, progress: &mut Progress) {
    for effect in fx.drain(..) {
        match effect {
            Effect::Send { to, message } => {
                channels.inbox(to).send(Input::Message { from: Place::AppMaster, message });
            }
            Effect::Store { token, request } => {
                let reply_to = Arc::clone(&channels.master);
                channels.store.send(Request { reply_to, token, request });
            }
            Effect::Notice(Notice { level, text }) => progress.notice(level, &text),
            Effect::Io { .. } => unreachable!("an app master has no connectors"),
        }
    }
}

/// Detects calls of the user's code that take too long, and asks their tasks to pause.
#[derive(Default)]
struct SlowCallWatch {
    /// For each thread, the start of the time slice that was last reported as slow.
    named: Vec<u64>,
    slow_calls: u64,
    /// When it looked last.
    looked: Time,
    /// When the process continued after it had stood still.
    went_on: Time,
}

impl SlowCallWatch {
    fn look(&mut self, now: Time, shown: &[Arc<ExecutorStatus>]) {
        if !self.can_judge(now) {
            return;
        }
        self.named.resize(shown.len(), 0);
        for (shown, named) in shown.iter().zip(&mut self.named) {
            let Some((task, since)) = shown.slow(now, SLOW_CALL) else { continue };
            shown.pause.ask();
            if *named != since {
                *named = since;
                self.slow_calls += 1;
                warn_of_slow_call(&task);
            }
        }
    }

    /// False if the whole process has just stood still, as on a busy machine: the calls need not be
    /// slow.
    fn can_judge(&mut self, now: Time) -> bool {
        if now.since(self.looked) >= STANDSTILL {
            self.went_on = now;
        }
        self.looked = now;
        now.since(self.went_on) >= SLOW_CALL
    }
}

/// Tells the user which partition a window waits for. Without that, a job whose last window is open
/// looks as if it did nothing.
struct WindowWatch {
    edges: Vec<Edge>,
    next: Time,
    /// The processors whose windows were named, with the causes. Each is named once: in some
    /// streams, pauses are normal.
    named: BTreeSet<(ProcessorId, HeldBy)>,
    /// For each processor with idle sources: the end of its first window, and since when it waits.
    idle: BTreeMap<ProcessorId, (EventTime, Time)>,
}

impl WindowWatch {
    const fn new(edges: Vec<Edge>) -> Self {
        Self { edges, next: Time::ZERO, named: BTreeSet::new(), idle: BTreeMap::new() }
    }

    fn look(&mut self, now: Time, shown: &[Arc<ExecutorStatus>], progress: &Progress) {
        if now < self.next {
            return;
        }
        self.next = now + WINDOW_LOOK;
        let tasks = shown.iter().flat_map(|shown| shown.all_metrics()).collect_map();
        let before = std::mem::take(&mut self.idle);
        for held in held_windows(&self.edges, &tasks) {
            if held.by == HeldBy::Idle {
                let known = before.get(&held.task.processor).filter(|(end, _)| *end == held.end);
                let since = known.map_or(now, |(_, since)| *since);
                self.idle.insert(held.task.processor, (held.end, since));
                if now.since(since) < IDLE_LOOKS * WINDOW_LOOK {
                    continue;
                }
            }
            let cause = (held.task.processor, held.by);
            if held.is_overdue(clock::wall(), SILENCE) && self.named.insert(cause) {
                progress.notice(Level::Info, &held.to_string());
            }
        }
    }
}

/// Warns about a call of the user's code that takes too long.
pub(crate) fn warn_of_slow_call(task: &str) {
    tracing::warn!(
        target: "gear",
        "a call of {task} has been running for more than {} ms: until it returns, its thread can \
         do nothing else",
        SLOW_CALL.as_millis()
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_not_slow_because_the_process_stood_still() {
        let mut watch = SlowCallWatch::default();
        let judges = [100, 200, 300, 5_000, 5_100, 5_250, 5_350]
            .map(|millis| watch.can_judge(Time::ZERO + Duration::from_millis(millis)));
        assert_eq!(judges, [false, false, true, false, false, true, true]);
    }
}
