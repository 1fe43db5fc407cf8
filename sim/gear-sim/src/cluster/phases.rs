//! How a run begins and ends in the queue of events.

use std::collections::BTreeMap;
use std::ops::DerefMut;

use gear_core::cluster::host::process::{Command, ProcessInput};
use gear_core::time::{Duration, Time};

use super::fault::FaultKind;
use super::simulation::{Ending, LOOK_INTERVAL, Run};
use super::subject::Look;
use super::world::{Queue, World};
use crate::report::Report;

/// All machines boot within this time, in nanoseconds.
const BOOT_SPAN: u64 = 50_000_000;
/// Once the apps are done, the nodes of the core find the leader within this time.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(30);
/// After this many events, the run is taken for an endless loop.
const EVENTS_MAX: u64 = 4_000_000;

impl<'a> Run for World<'a> {
    type Backend = Queue<'a>;

    fn simulation(&mut self) -> impl DerefMut<Target = Self> {
        self
    }

    fn advance(&mut self, until: Time) {
        self.run_until(until, Self::in_circles);
    }

    fn feed_all(&mut self) {
        self.feed(1_000);
    }

    fn is_done(&mut self) -> bool {
        self.all_done(self.work)
    }

    /// Tells each node of the core that finds no leader where the others listen, and which of them
    /// say that they vote, as gossip does in production.
    fn gossip(&mut self, core: &[usize]) {
        let mut voters = BTreeMap::new();
        for machine in core {
            let node = Self::node_id(*machine);
            if self.machines[*machine].masters.contains_key(&node) {
                voters.insert(node, Self::node_address(*machine));
            }
        }
        for machine in self.astray(core) {
            let Some(process) = self.machines[machine].node else { continue };
            for other in core.iter().copied().filter(|other| *other != machine) {
                let (node, address) = (Self::node_id(other), Self::node_address(other));
                self.hear(process, ProcessInput::Known { node, address });
            }
            let mut voters = voters.clone();
            voters.retain(|voter, _| !self.machines[machine].masters.contains_key(voter));
            // The number of no command, so that the answer is ignored.
            let command = Command::Voters { voters };
            self.hear(process, ProcessInput::Command { id: 0, command });
        }
    }

    fn linger(&mut self, core: &[usize]) {
        self.go_on();
        self.follow(core);
    }
}

impl World<'_> {
    /// Boots the machines, runs all phases, and judges the output.
    pub(super) fn run(&mut self, ending: Ending) -> Report {
        self.feed(0);
        for machine in 0..self.machines.len() {
            let at = Time(self.random.other.below(BOOT_SPAN));
            self.boot_at(at, machine);
        }
        self.start_node(self.machines.len());
        self.plan();
        self.run_phases(ending);
        if self.is_wrong() {
            return self.report(self.work, 0);
        }
        // What lost processes have asked for may come after the end of their app, and must not
        // change its output.
        self.finish_requests();
        self.judge_savepoints().into_iter().for_each(|violation| self.wrong(violation));
        let records = self.judge(self.work);
        self.report(self.work, records)
    }

    /// Waits until every node of the core follows the leader. The apps may have ended without such
    /// a node, but it would get no more work.
    fn follow(&mut self, core: &[usize]) {
        // During a change of voters, a node may lose all masters that it knows. Work without apps
        // tests the simulator itself, with nodes that elect no leader.
        if self.setup.faults.has(FaultKind::ChangeVoters) || self.work.specs().is_empty() {
            return;
        }
        let deadline = self.now + FOLLOWS_WITHIN;
        while self.violations.is_empty() {
            let lost = self.astray(core);
            if lost.is_empty() {
                return;
            }
            if self.now > deadline {
                self.wrong(format!("liveness: the nodes of machines {lost:?} follow no leader"));
            }
            self.advance(self.now + LOOK_INTERVAL);
        }
    }

    /// The machines whose nodes do not follow the leader.
    fn astray(&self, machines: &[usize]) -> Vec<usize> {
        let look = |machine: usize| match self.processes[self.machines[machine].node?].look {
            Look::Node(look) => Some(look),
            _ => None,
        };
        let term = self.leader().and_then(look).map(|leader| leader.term);
        let follows =
            |machine: &usize| term.is_some() && look(*machine).map(|node| node.follows) == term;
        machines.iter().copied().filter(|machine| !follows(machine)).collect()
    }

    fn in_circles(&mut self) -> bool {
        if self.events > EVENTS_MAX && self.violations.is_empty() {
            self.wrong("liveness: the run does not end: too many events".into());
        }
        false
    }
}
