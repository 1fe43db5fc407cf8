//! Faults without a planned time: they wait for a process to come to a critical moment.

use gear_core::id::AppId;

use super::{Backend, Simulation};
use crate::cluster::fault::{Doom, FaultKind};
use crate::random::mix;
use crate::steps::CommitStep;

/// The most ambushes in a run.
const AMBUSHES_MAX: u64 = 4;
/// An ambushed process dies within at most this many effects.
pub(crate) const AMBUSH_EFFECTS: u64 = 6;
/// The longest time for which all masters are without power after an election, in nanoseconds.
const ELECTION_NANOS: u64 = 300_000_000;
/// The longest time for which an ambushed machine is without power, in nanoseconds.
pub(crate) const AMBUSH_NANOS: u64 = 4_000_000_000;

/// The steps of a commit after which a process is lost, and the rare state that follows.
const COMMITS: [(CommitStep, &str); 6] = [
    (CommitStep::StateWritten, "a process was lost right after its state was written"),
    (CommitStep::CommitWritten, "an app master was lost right after an epoch had committed"),
    (CommitStep::OutputPublished, "a process was lost right after its output was published"),
    (CommitStep::CleanedUp, "an app master was lost right after it had cleaned up"),
    (CommitStep::BarrierTaken, "an app master was lost right after it had started an epoch"),
    (CommitStep::PreCommit, "an app master was lost right after a task had reported its part"),
];

/// The rare state in which a leader is lost together with what it has just acknowledged.
pub(crate) const ACKNOWLEDGER_LOST: &str = "a leader was lost right after it had acknowledged";

impl<B: Backend> Simulation<B> {
    /// A process is at a critical moment. With the rate of this kind, the simulator kills it or a
    /// related process within a few effects.
    pub(crate) fn ambush(&mut self, process: usize, kind: FaultKind) {
        let rates = &self.setup.rates;
        let rate = match kind {
            FaultKind::AmbushLeader => rates.ambush_leader,
            FaultKind::AmbushAppMaster => rates.ambush_app_master,
            FaultKind::AmbushElection => rates.ambush_election,
            _ => rates.ambush_executor,
        };
        let never = rate == 0 && kind == FaultKind::AmbushElection;
        let over = self.calm || never || self.ambushes >= AMBUSHES_MAX;
        if over || !self.random.other.permille(rate) {
            return;
        }
        let effects = 1 + self.random.other.below(AMBUSH_EFFECTS);
        let doom = match kind {
            FaultKind::AmbushLeader => Doom::Power(1 + self.random.other.below(AMBUSH_NANOS)),
            FaultKind::AmbushElection => Doom::Masters(1 + self.random.other.below(ELECTION_NANOS)),
            _ => Doom::Kill,
        };
        let whom = match kind {
            FaultKind::AmbushExecutor => {
                let app = self.processes[process].app();
                let others = self.running(|hosted| hosted.is_executor() && hosted.app() == app);
                let Some(other) = self.random.other.pick_any(&others) else { return };
                other
            }
            _ => process,
        };
        self.ambushes += 1;
        self.stopwatch.disturb(self.now);
        self.count(kind);
        self.processes[whom].trap = Some((effects, doom));
    }

    /// A step of a commit is done, which this process has asked for.
    pub(crate) fn reached(&mut self, process: usize, done: CommitStep) {
        if !self.processes[process].alive {
            return;
        }
        let home = self.home(self.processes[process].app());
        if let Some(services) = self.services.get_mut(&home) {
            services.crashes.reached(done);
        }
        self.ambush_commit(process, done);
    }

    /// An app has lost a process. If it loses several at once, this counts once.
    pub(super) fn lost_in_commit(&mut self, app: AppId) {
        let home = self.home(app);
        let crashes = self.services.get_mut(&home).map(|services| &mut services.crashes);
        if let Some(crashes) = crashes.filter(|crashes| crashes.last().is_some()) {
            crashes.crashed();
        }
    }

    /// A step of a commit is done. With the rate of this kind, the process that asked for it is
    /// lost before it hears of that.
    fn ambush_commit(&mut self, process: usize, done: CommitStep) {
        let rate = self.setup.rates.ambush_commit;
        if self.calm || rate == 0 || self.ambushes >= AMBUSHES_MAX {
            return;
        }
        // Some steps come far more often than others, so each ambush waits for one of them.
        let index = mix(self.setup.seed ^ self.ambushes) as usize % COMMITS.len();
        let (step, seen) = COMMITS[index];
        // Two losses are a pair only if no other one comes between them, so the second is certain.
        let home = |it: usize| self.home(self.processes[it].app());
        let is_second = self
            .lost_first
            .is_some_and(|first| !self.processes[first].alive && home(first) == home(process));
        let rate = if is_second { 1_000 } else { rate };
        if step != done || !self.random.other.permille(rate) {
            return;
        }
        self.lost_first = (!is_second).then_some(process);
        let power = self.random.other.permille(300);
        let nanos = 1 + self.random.other.below(AMBUSH_NANOS);
        self.ambushes += 1;
        self.stopwatch.disturb(self.now);
        self.count(FaultKind::AmbushCommit);
        self.seen(seen);
        let doom = if power { Doom::Power(nanos) } else { Doom::Kill };
        if matches!(done, CommitStep::BarrierTaken | CommitStep::PreCommit) {
            // The process is at work, and is lost within a few of its effects.
            let effects = 1 + self.random.other.below(AMBUSH_EFFECTS);
            self.processes[process].trap = Some((effects, doom));
        } else {
            self.doom(process, doom);
        }
    }

    /// The client has received an acknowledgement from the leader. With a given rate, the leader's
    /// machine loses power at once or within a few effects.
    pub(crate) fn strike_acknowledger(&mut self) {
        let rate = self.setup.rates.strike_acknowledger;
        if self.calm || rate == 0 || !self.random.other.permille(rate) {
            return;
        }
        let Some(machine) = self.leader() else { return };
        let nanos = 1 + self.random.other.below(AMBUSH_NANOS);
        let node = self.machines[machine].node.filter(|_| self.random.other.permille(300));
        match node {
            Some(node) => {
                let effects = 1 + self.random.other.below(AMBUSH_EFFECTS);
                self.processes[node].trap = Some((effects, Doom::Power(nanos)));
            }
            None => self.power_off(machine, Some(nanos)),
        }
        self.count(FaultKind::KillLeader);
        self.seen(ACKNOWLEDGER_LOST);
    }
}
