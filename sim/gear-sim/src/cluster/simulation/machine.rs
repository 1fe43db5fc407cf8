//! The machines of a cluster: their power, and the roles of their nodes.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::id::NodeId;
use gear_core::protocol::control::Address;
use gear_core::time::Time;

use super::{Backend, Due, Relevance, Simulation};
use crate::cluster::clock::{Clock, TRUE_RATE};
use crate::cluster::disk::NodeDisk;
use crate::cluster::{FaultKind, Look};

/// The clock of clients, which run on none of the machines.
const TRUE_CLOCK: Clock = Clock::new(Time::ZERO, 0, TRUE_RATE);
/// How many ports the children of a machine share. Ports are reused, so an old address may lead to
/// another process.
const PORTS: u16 = 40;

/// A host.
pub(crate) struct Machine {
    /// True while the machine has power.
    pub(crate) up: bool,
    /// The process of its node; `None` if it is not running.
    pub(crate) node: Option<usize>,
    /// How often its node was started.
    pub(crate) lives: u64,
    pub(crate) disk: NodeDisk,
    clock: Clock,
    /// The last port that a child process has got, counted from that of the node.
    port: u16,
    /// Its disk is full until then.
    pub(crate) full_until: Time,
    /// Its disk is slow until then.
    pub(crate) slow_disk_until: Time,
    /// True if the machine stays without power for the rest of the run.
    pub(super) dead: bool,
    /// The voters that its node knew last.
    pub(crate) masters: BTreeMap<NodeId, Address>,
}

impl Machine {
    pub(super) fn new(masters: BTreeMap<NodeId, Address>) -> Self {
        Self {
            up: false,
            node: None,
            lives: 0,
            disk: NodeDisk::default(),
            clock: TRUE_CLOCK,
            port: 0,
            full_until: Time::ZERO,
            slow_disk_until: Time::ZERO,
            dead: false,
            masters,
        }
    }

    /// True if a boot that was planned in this life of its node is still wanted.
    pub(crate) const fn awaits_boot(&self, life: u64) -> bool {
        self.node.is_none() && !self.dead && self.lives == life
    }

    /// Makes its calendar jump.
    pub(super) const fn jump(&mut self, micros: i64) {
        self.clock.jump(micros);
    }
}

impl<B: Backend> Simulation<B> {
    /// The id of a machine's node.
    pub(crate) const fn node_id(machine: usize) -> NodeId {
        NodeId(machine as u64 + 1)
    }

    /// Where a machine's node listens.
    pub(crate) fn node_address(machine: usize) -> Address {
        Address(format!("m{machine}:{}", B::NODE_PORT))
    }

    /// The address for the next child process of a machine.
    pub(crate) fn child_address(&mut self, machine: usize) -> Address {
        let port = &mut self.machines[machine].port;
        *port = *port % PORTS + 1;
        Address(format!("m{machine}:{}", B::NODE_PORT + *port))
    }

    /// The nodes of the first `count` machines, and where they listen.
    pub(super) fn nodes(count: usize) -> BTreeMap<NodeId, Address> {
        (0..count).map(|machine| (Self::node_id(machine), Self::node_address(machine))).collect()
    }

    /// The clocks of a machine.
    pub(crate) fn clock(&self, machine: usize) -> Clock {
        self.machines.get(machine).map_or(TRUE_CLOCK, |machine| machine.clock)
    }

    /// True if a machine has power. Clients run on a host of their own, which always has power.
    pub(crate) fn is_up(&self, machine: usize) -> bool {
        self.machines.get(machine).is_none_or(|machine| machine.up)
    }

    /// Every set of machines that may be the voters at the moment.
    pub(super) fn voter_sets(&self) -> Vec<BTreeSet<usize>> {
        let machine = |node: &NodeId| node.0 as usize - 1;
        let sets = self.watch.orders.iter().flat_map(|orders| orders.voters.possible());
        sets.map(|nodes| nodes.iter().map(machine).collect()).collect()
    }

    /// Every machine whose node may have a vote at the moment.
    pub(crate) fn voting(&self) -> BTreeSet<usize> {
        self.voter_sets().into_iter().flatten().collect()
    }

    /// The machine of the acting leader.
    pub(crate) fn leader(&self) -> Option<usize> {
        let acts = |master: &usize| match self.processes[self.machines[*master].node?].look {
            Look::Node(look) if look.acts => Some((look.term, *master)),
            _ => None,
        };
        // A leader that was cut off may not know yet that another one leads. The highest term
        // counts.
        (0..self.machines.len()).filter_map(|node| acts(&node)).max().map(|(_, node)| node)
    }

    /// The process of the acting leader.
    pub(crate) fn leading_process(&self) -> Option<usize> {
        self.machines[self.leader()?].node
    }

    /// A machine gets power. False if it had power before.
    pub(crate) fn power_on(&mut self, machine: usize) -> bool {
        let there = &mut self.machines[machine];
        if std::mem::replace(&mut there.up, true) {
            return false;
        }
        let (drift, random) = (self.setup.rates.drift, &mut self.random.other);
        let rate = TRUE_RATE - drift + random.below(2 * drift + 1);
        // The clock shows another time after each boot, so that a mix-up of two boots is noticed.
        there.clock = Clock::new(self.now, random.below(1_000_000_000_000), rate);
        there.clock.jump(self.calendar_ahead);
        if drift > 0 {
            self.count(FaultKind::Drift);
        }
        true
    }

    /// Takes the power from a machine for this many nanoseconds, or until the core is healed.
    pub(crate) fn power_off(&mut self, machine: usize, nanos: Option<u64>) {
        B::power_off(self, machine, nanos);
    }

    /// A machine loses its power now. Other machines are not told, and what was not durable is
    /// lost. False if it had no power.
    pub(crate) fn lose_power(&mut self, machine: usize, nanos: Option<u64>) -> bool {
        if !self.machines[machine].up {
            return false;
        }
        self.trace.note(self.now, "a machine loses its power", &[machine as u64]);
        self.stopwatch.disturb(self.now);
        if nanos.is_some() {
            let what = format!("machine {machine} lost its power");
            self.timeline.push(self.now, Relevance::Medium, &what);
        }
        self.end_all(machine);
        let there = &mut self.machines[machine];
        (there.up, there.node) = (false, None);
        if there.disk.let_go(&mut self.random.disk) > 0 {
            self.seen("unanswered writes were lost with the power");
        }
        if let Some(nanos) = nanos {
            self.boot_at(Time(self.now.0 + nanos), machine);
        }
        true
    }

    /// Plans the next start of a machine's node.
    pub(crate) fn boot_at(&mut self, at: Time, machine: usize) {
        let life = self.machines[machine].lives;
        B::schedule(self, at, Due::Boot { machine, life });
    }

    /// The process of a machine's node has ended, and the machine runs on.
    pub(crate) fn release_disk(&mut self, machine: usize) {
        if self.machines[machine].disk.let_go(&mut self.random.disk) > 0 {
            self.seen("a node died with unanswered writes to its disk");
        }
    }
}
