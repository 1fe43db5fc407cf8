//! What has to be true of an app that scales itself. In every run:
//!
//! * Its number of tasks stays in the range, and they spread over the executors that it has.
//! * When the load has gone, it returns to its minimum, and the leader ends the other executors.
//!   Only then does its input end.
//!
//! Without faults:
//!
//! * Nothing rolls back, and nothing counts as a restart.
//! * It catches up with a step within a minute and three steps, and does not shrink between spikes.
//! * A useless step is undone within 20 s, and the app says what its limit is.
//! * Epochs keep their interval while a service is slow or down, and an outage causes no step.
//! * [Each sentence](super::sentences) is true.

use std::collections::BTreeSet;

use gear_core::app::Stage;
use gear_core::id::{AppTerm, Epoch};
use gear_core::protocol::metrics::AppFigures;
use gear_core::time::Time;

use super::sentences::{Facts, is_true};
use super::{OUTAGE, Plan, RISE, Shape, Subject};
use crate::cluster::numbers::Ledger;

/// The seconds for which tasks may share executors while others are idle.
const CROWDED_MAX: f64 = 100.0;
/// The seconds between two commits of a job with a service: twice the interval.
const EPOCH_GAP_MAX: f64 = 4.0;
/// The most seconds of work that a task may hold for a service that answers.
const HELD_SECONDS_MAX: f64 = 5.0;
/// Or, if that is more, this many times the time of an answer: windows overshoot when load rises.
const HELD_ANSWERS_MAX: f64 = 30.0;

#[derive(Default)]
pub(super) struct Rules {
    /// The latest app master.
    term: AppTerm,
    /// The second of each step and the executors after it.
    steps: Vec<(f64, u32)>,
    said: Vec<(f64, String)>,
    /// The executors that the leader has for the app.
    granted: usize,
    /// The slots of the cluster.
    slots: u32,
    /// The last committed epoch, and its second.
    committed: (Epoch, f64),
    /// The last seconds in which the input had a backlog, and in which the tasks were spread.
    behind_until: f64,
    spread_at: f64,
    has_fallen: bool,
    has_ended: bool,
}

impl Rules {
    pub(super) fn describe(&self) -> String {
        let behind = (self.behind_until - RISE).max(0.0);
        let said: Vec<_> =
            self.said.iter().map(|(at, text)| format!("{at:.0} s: {text}")).collect();
        format!("behind for {behind:.0} s; steps {:.0?}; {}", self.steps, said.join("; "))
    }

    pub(super) fn watch(
        &mut self,
        plan: &Plan,
        now: Time,
        local: Time,
        process: &dyn Subject,
        ledger: &mut Ledger,
    ) -> Result<(), String> {
        if self.has_ended {
            return Ok(());
        }
        let second = now.since(Time::ZERO).as_secs_f64();
        ledger.rate = plan.rate(second) / f64::from(plan.partitions());
        ledger.offer(now);
        if second < plan.fall() && ledger.backlog() > plan.rate(second) {
            self.behind_until = second;
        }
        if second >= plan.fall() && !std::mem::replace(&mut self.has_fallen, true) {
            ledger.restart(Some(0.0));
            if !plan.has_faults {
                self.judge_steps(plan)?;
            }
        }
        let state = process.masters_state(local);
        if let Some(state) = state {
            self.slots = state
                .workers
                .iter()
                .map(|(_, it)| it.get().capacity.slots)
                .sum::<u32>()
                .saturating_sub(state.running().map(|(_, app)| app.spec().app_master.slots).sum());
        }
        for (_, app) in state.iter().flat_map(|state| state.running()) {
            self.granted = app.executors.len();
            if !plan.has_faults && app.restarts() > 0 {
                return Err("a restart is counted, although no process was lost".into());
            }
        }
        let Some((app, demand)) = process.app_status(local).filter(|it| it.0.term >= self.term)
        else {
            return Ok(());
        };
        let said = demand.and_then(|it| it.decision).map(|(_, it)| it.text);
        let said = said.filter(|text| self.said.last().is_none_or(|it| it.1 != *text));
        if let Some(text) = said.as_ref().filter(|_| !plan.has_faults) {
            let (tasks, backlog) = (app.processors[0].parallelism, ledger.backlog());
            let facts =
                Facts { second, tasks, granted: self.granted as u32, slots: self.slots, backlog };
            if !is_true(text, plan, &facts) {
                return Err(format!("\"{text}\" is false: {facts:?}; {}", self.describe()));
            }
        }
        self.said.extend(said.map(|text| (second, text)));
        let executors = self.watch_tasks(plan, second, &app)?;
        let min = plan.range.min;
        if self.has_fallen
            && executors == Some(min)
            && app.executors.len().max(self.granted) == min as usize
        {
            self.has_ended = true;
            ledger.restart(None);
        }
        Ok(())
    }

    /// Returns the number of executors for which the app has tasks, if they run.
    fn watch_tasks(
        &mut self,
        plan: &Plan,
        second: f64,
        app: &AppFigures,
    ) -> Result<Option<u32>, String> {
        self.term = app.term;
        if !plan.has_faults && app.recoveries + app.restarts > 0 {
            return Err("tasks rolled back or an executor counts as lost, without a fault".into());
        }
        if app.committed > self.committed.0 || app.committed == Epoch(0) {
            self.committed = (app.committed, second);
        }
        let tasks = app.executors.values().flat_map(|it| it.tasks.values());
        let held = tasks.filter_map(|it| it.sum_of("waiting_records")).max().unwrap_or(0);
        let seconds = held as f64 * plan.cost().as_secs_f64();
        let most =
            HELD_SECONDS_MAX.max(HELD_ANSWERS_MAX * (plan.cost() * plan.requests).as_secs_f64());
        if plan.shape == Shape::SlowService && !plan.has_faults && seconds > most {
            return Err(format!("a task holds {seconds:.1} s of work for its service"));
        }
        if plan.asks() && !plan.has_faults && second > self.committed.1 + EPOCH_GAP_MAX {
            return Err(format!("no epoch has committed since {:.0} s", self.committed.1));
        }
        let tasks = app.processors[0].parallelism;
        let used = app.placement.values().collect::<BTreeSet<_>>().len();
        if app.stage != Stage::Running || used >= app.executors.len().min(tasks as usize) {
            self.spread_at = second;
        }
        if plan.range.clamp(tasks) != tasks || second > self.spread_at + CROWDED_MAX {
            return Err(format!(
                "{tasks} tasks run on {used} of {} executors",
                app.executors.len()
            ));
        }
        let running = (app.stage == Stage::Running).then_some(tasks);
        let before = self.steps.last().map_or(plan.range.min, |it| it.1);
        self.steps.extend(running.filter(|it| *it != before).map(|it| (second, it)));
        Ok(running)
    }

    /// Judges what the app has done while the load was high.
    fn judge_steps(&self, plan: &Plan) -> Result<(), String> {
        let says = |words: &str| self.said.iter().any(|(_, text)| text.contains(words));
        let (min, steps) = (plan.range.min, &self.steps[..]);
        let (last, only_grows) =
            (steps.last().map_or(min, |it| it.1), steps.is_sorted_by_key(|it| it.1));
        let is_right = match plan.shape {
            Shape::Step | Shape::SlowService => {
                steps.len() <= 3 && only_grows && self.behind_until <= RISE + 60.0
            }
            Shape::Wave | Shape::Spikes => (1..=4).contains(&steps.len()) && only_grows,
            Shape::OddPartitions => last == plan.partitions() && only_grows,
            Shape::SlowStart => last > min && only_grows,
            Shape::ServiceOutage => {
                let stays =
                    !steps.iter().any(|(at, _)| (OUTAGE.start + 5.0..OUTAGE.end).contains(at));
                last > min && only_grows && stays && says("no responses")
            }
            Shape::Bursts => steps.is_empty(),
            Shape::HotKey => last <= 3 && says("of `count` gets"),
            Shape::FewPartitions => last == plan.partitions() && says("`numbers` has only"),
            Shape::SlowSink => {
                matches!(steps, [up, down] if down.0 - up.0 <= 20.0) && last == min && says("`sum`")
            }
            Shape::FullCluster => last == 3 * min - 1 && says("has room for"),
        };
        if is_right { Ok(()) } else { Err(format!("{:?}: {}", plan.shape, self.describe())) }
    }
}
