//! Hits a process that takes part in a change of an app, when the change comes to a chosen step.

use gear_core::common::limits::TERMS_PER_APP;
use gear_core::id::AppId;
use gear_core::protocol::control::{ProcessId, Role};
use gear_core::time::Duration;

use super::fault::{Doom, FaultKind};
use super::simulation::AMBUSH_NANOS;
use super::world::{Event, World};
use crate::oracle::commits::Progress;
use crate::random::{Part, Random};
use crate::steps::{Blow, Blows, ChangeStep, OF_PARALLELISM, OF_VERSIONS, Party};

/// The most changes in a run during which a process is hit.
const AMBUSHED_MAX: u64 = 4;
/// For how many milliseconds a process stands still or is cut off.
const LASTS: [u64; 3] = [400, 1_500, 4_000];
/// Of 1,000 processes that are killed, this many lose their machine.
const POWER: u64 = 300;

/// A change during which a process is hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ambush {
    /// The first app of this name, whose commit log all versions use.
    home: AppId,
    /// The app that is changed.
    old: AppId,
    /// Its next version. It is the same app if only the parallelism changes.
    new: AppId,
    /// How often the log had said which tasks run when the change began.
    attempts: u64,
    /// When the process is hit, and which one.
    blow: Blow,
}

impl Ambush {
    /// True if the change has come to the step with what the log has now.
    fn comes(&self, before: Progress, now: Progress) -> bool {
        let commits = now.epochs > before.epochs;
        let is_new = AppId(now.term.0 / TERMS_PER_APP) == self.new;
        match self.blow.0 {
            ChangeStep::Accepted | ChangeStep::Prepared | ChangeStep::Begun => false,
            ChangeStep::Stopped => commits && now.stopped,
            ChangeStep::Closed => now.closed > before.closed,
            ChangeStep::Fenced => is_new && now.term > before.term,
            ChangeStep::Committed => is_new && commits,
            ChangeStep::Announced => now.attempts > before.attempts,
            ChangeStep::Paused => commits && now.attempts > self.attempts,
            ChangeStep::Scaled => now.shapes > before.shapes,
        }
    }
}

/// The changes during which a process will be hit, and the processes that were hit.
#[derive(Clone, Debug)]
pub(crate) struct Ambushes {
    random: Random,
    drawn: u64,
    waiting: Vec<Ambush>,
    pub(crate) blows: Blows,
}

impl Ambushes {
    /// Those of a run with this seed. They have random numbers of their own, so they do not change
    /// what else the seed decides.
    pub(crate) fn new(seed: u64) -> Self {
        let random = Part::ChangeAmbushes.random(seed);
        Self { random, drawn: 0, waiting: Vec::new(), blows: Blows::new() }
    }
}

impl World<'_> {
    /// An app is being changed. With the rate of these faults, one of the processes that take part
    /// will be hit, at any of the steps.
    pub(crate) fn draw_ambush(&mut self, old: AppId, new: AppId) {
        let rate = self.setup.rates.ambush_update;
        let home = self.home(old);
        let log = self.services.get(&home).map(|services| services.commits.progress());
        let attempts = log.unwrap_or_default().attempts;
        let Ambushes { random, drawn, waiting, .. } = &mut self.changed;
        if rate == 0 || *drawn >= AMBUSHED_MAX || !random.permille(rate) {
            return;
        }
        let blow = random.pick(if old == new { OF_PARALLELISM } else { OF_VERSIONS });
        *drawn += 1;
        waiting.push(Ambush { home, old, new, attempts, blow });
    }

    /// An operator learns that the masters have accepted a new version of an app.
    pub(crate) fn version_accepted(&mut self, old: AppId, new: AppId) {
        self.draw_ambush(old, new);
        self.spring_ambush(|it| it.new == new && it.blow.0 == ChangeStep::Accepted);
    }

    /// A process of an app was launched.
    pub(crate) fn launched(&mut self, process: ProcessId) {
        let step = match process.role {
            Role::AppMaster(_) => ChangeStep::Begun,
            Role::Executor(_) => ChangeStep::Prepared,
        };
        self.spring_ambush(|it| it.new == process.app && it.blow.0 == step);
    }

    /// The commit log of an app has another record.
    pub(crate) fn logged(&mut self, home: AppId, before: Progress, now: Progress) {
        self.spring_ambush(|it| it.home == home && it.comes(before, now));
    }

    /// Hits the process right after the present event: it may be the one that is at work.
    fn spring_ambush(&mut self, is_it: impl Fn(&Ambush) -> bool) {
        let Some(index) = self.changed.waiting.iter().position(is_it) else { return };
        let ambush = self.changed.waiting.swap_remove(index);
        self.push(self.now, Event::Ambush(ambush));
    }

    /// A change has come to the step at which a process is to be hit: kills it, pauses it, or cuts
    /// its machine off.
    pub(crate) fn hit(&mut self, ambush: Ambush) {
        let Some(process) = self.party(ambush).filter(|_| !self.calm) else { return };
        let random = &mut self.changed.random;
        let way = random.below(3);
        let lasts = Duration::from_millis(random.pick(&LASTS));
        let power = random.permille(POWER).then(|| 1 + random.below(AMBUSH_NANOS));
        let until = self.now + lasts;
        self.stopwatch.disturb(if way == 0 { self.now } else { until });
        let met = match way {
            0 => {
                self.doom(process, power.map_or(Doom::Kill, Doom::Power));
                true
            }
            1 => {
                self.stand_still(process, until);
                true
            }
            _ => {
                let machine = self.processes[process].machine;
                let group: Vec<bool> =
                    (0..self.machines.len()).map(|other| other == machine).collect();
                self.shut_off(&group, false, until)
            }
        };
        if met {
            self.count(FaultKind::AmbushUpdate);
            *self.changed.blows.entry(ambush.blow).or_default() += 1;
        }
    }

    /// The process that is to be hit, if it is alive.
    fn party(&mut self, ambush: Ambush) -> Option<usize> {
        let (app, leads) = match ambush.blow.1 {
            Party::Leader => return self.leader().and_then(|machine| self.machines[machine].node),
            Party::AppMaster => (ambush.old, true),
            Party::Executor => (ambush.old, false),
            Party::NewAppMaster => (ambush.new, true),
            Party::NewExecutor => (ambush.new, false),
        };
        let is_it = |process: &usize| {
            let hosted = &self.processes[*process];
            let fits = match hosted.role() {
                Some(Role::AppMaster(_)) => leads,
                Some(Role::Executor(_)) => !leads,
                None => false,
            };
            fits && hosted.alive && hosted.app() == app
        };
        let there: Vec<usize> = (0..self.processes.len()).filter(is_it).collect();
        (!there.is_empty()).then(|| there[self.changed.random.place(there.len())])
    }
}

#[cfg(test)]
mod tests {
    use gear_core::id::{AppTerm, Epoch};

    use super::*;

    /// True if a change of app 1 comes to this step when the log goes from one state to the other.
    fn comes(step: ChangeStep, before: Progress, now: Progress) -> bool {
        let new = if step >= ChangeStep::Announced { AppId(1) } else { AppId(2) };
        let (home, old, blow) = (AppId(1), AppId(1), (step, Party::Leader));
        Ambush { home, old, new, attempts: 3, blow }.comes(before, now)
    }

    #[test]
    fn the_log_shows_how_far_a_new_version_is() {
        let runs = Progress { term: AppTerm(1), epochs: 7, attempts: 3, ..Progress::default() };
        let stopped = Progress { epochs: 8, stopped: true, ..runs };
        let closed = Progress { closed: Epoch(8), ..stopped };
        let fenced = Progress { term: AppTerm(2 * TERMS_PER_APP), ..closed };
        let committed = Progress { epochs: 9, stopped: false, ..fenced };
        let log = [runs, stopped, closed, fenced, committed];
        let steps =
            [ChangeStep::Stopped, ChangeStep::Closed, ChangeStep::Fenced, ChangeStep::Committed];
        for (index, step) in steps.into_iter().enumerate() {
            let met: Vec<usize> =
                (0..steps.len()).filter(|at| comes(step, log[*at], log[at + 1])).collect();
            assert_eq!(met, [index], "{step:?}");
        }
        let again = Progress { term: AppTerm(2), ..runs };
        assert!(!comes(ChangeStep::Fenced, runs, again), "that is the version before");
    }

    #[test]
    fn the_log_shows_how_far_another_parallelism_is() {
        let runs = Progress { epochs: 7, attempts: 3, shapes: 1, ..Progress::default() };
        let announced = Progress { attempts: 4, ..runs };
        let paused = Progress { epochs: 8, ..announced };
        let scaled = Progress { epochs: 9, shapes: 2, ..paused };
        assert!(comes(ChangeStep::Announced, runs, announced));
        assert!(comes(ChangeStep::Paused, announced, paused));
        assert!(!comes(ChangeStep::Paused, runs, Progress { epochs: 8, ..runs }), "too early");
        assert!(comes(ChangeStep::Scaled, paused, scaled));
        assert!(!comes(ChangeStep::Scaled, announced, paused), "the old tasks have committed it");
    }
}
