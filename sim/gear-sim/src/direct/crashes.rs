//! How processes are lost: after a random number of effects, or right after a step of a commit.

use gear_core::cluster::host::Faults;

use super::config::Config;
use super::world::{EVENTS_MAX, Event, World};
use crate::random::{Part, Random};
use crate::steps::CommitStep;

/// Of 1,000 processes, those that are lost right after a chosen step of a commit, if they get that
/// far.
const CHOSEN: u64 = 500;
/// Of 1,000 runs, those in which two chosen steps take turns, and no process is lost anywhere else.
/// Otherwise few processes would live until they have cleaned up.
const PAIRED: u64 = 500;

/// After which step of a commit the present process is lost.
#[derive(Clone, Debug)]
pub(super) struct Ambush {
    /// Draws the steps. It is separate, so that the steps do not change the other draws.
    random: Random,
    after: Option<CommitStep>,
    /// The steps after which the next process and the one behind it are lost, if they take turns.
    pair: Option<[CommitStep; 2]>,
}

impl Ambush {
    /// The ambush of the first process.
    pub(super) fn new(config: &Config) -> Self {
        let seed = config.seed;
        let random = Part::CrashSteps.random(seed);
        // Jobs that use Kafka do not publish files, so they do not have all steps.
        let has_pairs = config.topics.is_none() && config.logs.is_none();
        let mut pairs = Part::CrashPairs.random(seed);
        let pair = (has_pairs && pairs.permille(PAIRED))
            .then(|| [(); 2].map(|()| pairs.pick(&CommitStep::ALL)));
        let mut ambush = Self { random, after: None, pair };
        ambush.draw();
        ambush
    }

    /// Draws the step for another process.
    fn draw(&mut self) {
        let is_chosen = self.random.permille(CHOSEN);
        let step = self.random.pick(&CommitStep::ALL);
        self.after = is_chosen.then_some(step);
        if let Some(pair) = &mut self.pair {
            self.after = Some(pair[0]);
            pair.reverse();
        }
    }

    /// True if the process is to be lost, whose last step this is. `left` is the number of effects
    /// after which it is lost in any case, unless the steps are a pair.
    fn is_due(&self, left: u64, last: Option<CommitStep>) -> bool {
        let is_sprung = self.after.is_some() && self.after == last;
        is_sprung || left == 0 && self.pair.is_none()
    }
}

impl<F: Faults> World<'_, F> {
    /// A process has come to a step of a commit.
    pub(super) fn reached(&mut self, number: u64, step: CommitStep) {
        if number == self.current {
            self.crashes_at.reached(step);
        }
    }

    /// The present process has made an effect. It may be lost now.
    pub(super) fn maybe_crash(&mut self) {
        let Some(left) = &mut self.crash_in else { return };
        *left = left.saturating_sub(1);
        if !self.ambush.is_due(*left, self.crashes_at.last()) {
            return;
        }
        self.ambush.draw();
        self.crashes -= 1;
        self.crashes_at.crashed();
        let next = self.random.below(self.config.faults.crash_effects) + 1;
        self.crash_in = (self.crashes > 0).then_some(next);
        let number = self.current;
        if self.random.permille(self.config.faults.zombies) {
            self.count("zombie");
            self.trace.note(self.now, "a process is thought dead", &[number]);
            self.processes[number as usize].zombie = true;
            let at = self.soon(2_000_000_000);
            self.at(at, number, Event::Lay);
        } else {
            self.count("crash");
            self.lose_power();
            self.delete_idle_fences();
        }
        self.remove_oldest();
        self.start_process();
    }

    /// Resumes after the end of the job: processes that are thought dead act until they really die,
    /// and the store carries out what lost processes have asked for. Neither may change the output.
    pub(crate) fn outlive(&mut self) {
        if self.processes[self.current as usize].alive {
            return;
        }
        while self.violations.is_empty()
            && self.events <= EVENTS_MAX
            && let Some(((at, _), (process, event))) = self.queue.pop_first()
        {
            let acts = match event {
                Event::Store { .. } => true,
                // The input stays as it is, and open transactions end when the output is read.
                Event::Grow | Event::Write | Event::Look | Event::Leave | Event::Expire { .. } => {
                    false
                }
                _ => self.processes[process as usize].alive,
            };
            if acts {
                self.now = at;
                self.happen(process, event);
            }
        }
    }

    /// Does what the only process of a job does at its start, if no old request can still arrive.
    fn delete_idle_fences(&mut self) {
        if self.queue.values().any(|(_, event)| matches!(event, Event::Store { .. })) {
            return;
        }
        for request in self.earlier_runs().delete_idle_fences() {
            self.seen("an idle fence was deleted");
            self.store.perform(&request);
        }
    }

    /// Kills all processes. What was not synced is lost.
    fn lose_power(&mut self) {
        self.trace.note(self.now, "the power goes", &[]);
        for process in &mut self.processes {
            process.alive = false;
        }
        // Some of their requests to the store are lost, and others arrive late.
        let keys: Vec<_> = self.queue.keys().copied().collect();
        for key in keys {
            if !matches!(self.queue.get(&key), Some((_, Event::Store { .. }))) {
                continue;
            }
            match self.random.below(4) {
                0 => {}
                1 => {
                    let (process, event) = self.queue.remove(&key).expect("it was just seen");
                    let at = self.soon(1_000_000_000);
                    self.at(at, process, event);
                }
                _ => {
                    self.queue.remove(&key);
                }
            }
        }
        let lost = self.disk.lose_power(&mut self.random);
        self.lose_ends_of_logs();
        for (what, lost) in [
            ("unsynced bytes lost", lost.bytes),
            ("unsynced names lost", lost.names),
            ("unsettled renames lost", lost.renames),
        ] {
            if lost > 0 {
                self.count(what);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_runs_lose_processes_after_two_steps_in_turn() {
        let ambush = |seed| Ambush::new(&Config::draw(seed));
        let paired = (20_000..20_200).map(ambush).filter(|ambush| ambush.pair.is_some());
        let mut runs = 0;
        for mut ambush in paired {
            runs += 1;
            let steps = [(); 4].map(|()| {
                let step = ambush.after;
                ambush.draw();
                step
            });
            assert!(steps[0].is_some() && steps[0] == steps[2] && steps[1] == steps[3]);
            assert!(ambush.is_due(7, steps[0]), "it has come to the step");
            assert!(!ambush.is_due(0, None), "no process is lost anywhere else");
        }
        assert!((50..150).contains(&runs), "{runs} of 200 runs");
    }
}
