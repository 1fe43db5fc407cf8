//! The planned faults that depend on the queue of events: those of single connections, of
//! elections, of the operator, and of Kafka and HDFS.

use gear_core::time::Duration;

use super::fault::{DEPOSED_MAX, Doom, FaultKind, Planned};
use super::simulation::{AMBUSH_EFFECTS, AMBUSH_NANOS};
use super::world::World;
use crate::random::Random;

/// The shortest time for which a leader's messages are held back, in nanoseconds. By then its lease
/// has ended, and another master may lead.
const HELD_BACK_MIN: u64 = 1_150_000_000;
/// How much longer it may be, at most. Peers that get nothing for a longer time close the
/// connection.
const HELD_BACK_MORE: u64 = 320_000_000;
/// A deposed leader is connected again this long after its successor begins to act. By then the
/// successor is usually lost, so the old leader hears nothing from it.
const BACK_AFTER: Duration = Duration::from_millis(50);

impl World<'_> {
    /// Carries out a planned fault. True if it has happened.
    pub(super) fn strike_in_queue(&mut self, planned: &Planned, random: &mut Random) -> bool {
        match planned.kind {
            FaultKind::Disconnect | FaultKind::DisconnectMachine => {
                self.disconnect(planned, random)
            }
            FaultKind::Latency => {
                let machine = random.place(self.machines.len());
                self.backend.links.slow(machine, self.now + planned.lasts);
                true
            }
            FaultKind::ChangeVoters
            | FaultKind::DrainWorker
            | FaultKind::RestartApp
            | FaultKind::Savepoint
            | FaultKind::Readmit
            | FaultKind::UpdateApp
            | FaultKind::ScaleApp
            | FaultKind::RollBackApp
            | FaultKind::ScaleTasks => {
                self.order(planned.kind, random);
                // It is counted when the command has succeeded.
                false
            }
            FaultKind::HoldBackLeader => self.hold_back(random),
            FaultKind::DeposeLeader => self.depose(),
            FaultKind::BrokerOutage | FaultKind::LeaderMoves => {
                self.trouble_brokers(planned, random)
            }
            FaultKind::Retention => self.retain(random),
            FaultKind::SafeMode => {
                self.safe_mode_until = self.now + planned.lasts;
                true
            }
            _ => false,
        }
    }

    /// Delays everything that the leader sends.
    fn hold_back(&mut self, random: &mut Random) -> bool {
        let Some(leader) = self.leader().filter(|_| self.machines.len() > 1) else { return false };
        let nanos = HELD_BACK_MIN + random.below(HELD_BACK_MORE);
        let until = self.now + Duration::from_nanos(nanos);
        (0..self.machines.len()).for_each(|other| self.backend.links.shut(leader, other, until));
        true
    }

    /// Cuts the leader off from the other masters.
    fn depose(&mut self) -> bool {
        let others = self.voting();
        let Some(leader) = self.leader().filter(|_| others.len() > 2) else { return false };
        let until = self.now + DEPOSED_MAX;
        others.into_iter().for_each(|other| self.backend.links.shut_both(leader, other, until));
        self.backend.deposed = Some(leader);
        true
    }

    /// A leader begins to act. If it is the successor of a deposed leader, its machine will lose
    /// power, and the deposed leader is connected again.
    pub(crate) fn relieve(&mut self, process: usize) {
        let machine = self.processes[process].machine;
        let deposed = self.backend.deposed.take_if(|deposed| *deposed != machine);
        let Some(deposed) = deposed.filter(|_| !self.calm) else { return };
        self.stopwatch.disturb(self.now);
        let effects = 1 + self.random.other.below(AMBUSH_EFFECTS);
        let nanos = 1 + self.random.other.below(AMBUSH_NANOS);
        self.processes[process].trap = Some((effects, Doom::Power(nanos)));
        let at = self.now + BACK_AFTER;
        for other in self.voting() {
            self.backend.links.open_both(deposed, other, at);
        }
    }

    fn disconnect(&mut self, planned: &Planned, random: &mut Random) -> bool {
        let mut open = self.open_connections();
        if planned.kind == FaultKind::DisconnectMachine {
            let machine = random.place(self.machines.len());
            open.retain(|conn| {
                self.backend.conns[*conn].ends.iter().any(|end| end.machine == machine)
            });
        } else if !open.is_empty() {
            open = vec![open[random.place(open.len())]];
        }
        open.iter().for_each(|conn| self.sever(*conn, random));
        !open.is_empty()
    }
}
