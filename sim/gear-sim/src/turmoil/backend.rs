//! How the faults of a simulation reach turmoil's hosts and links. What needs the simulated network
//! itself waits in a list until the present step is over.

use std::collections::BTreeMap;
use std::rc::Rc;

use gear_core::protocol::control::Reason;
use gear_core::time::{Duration, Time};
use tokio::task::AbortHandle;

use super::gate::Gate;
use super::links::Links;
use crate::cluster::simulation::{Backend, Due, Simulation};
use crate::cluster::{FaultKind, Planned};
use crate::random::Random;

/// Something that happens between two steps.
#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    /// What the simulation has planned.
    Due(Due),
    /// A paused process continues.
    Resume { process: usize },
    /// A machine loses its power. Its processes have ended during the step.
    PowerOff { machine: usize, nanos: Option<u64> },
    /// The host of a machine without power stops.
    Crash { machine: usize },
    /// The links of a machine become slow, or get their normal latency back.
    Latency { machine: usize, is_slow: bool },
}

/// The links between the hosts, and what is to happen to both.
pub(crate) struct Hosts {
    pub(super) links: Links,
    actions: BTreeMap<(Time, u64), Action>,
    sequence: u64,
    /// True while the hosts run.
    pub(super) is_stepping: bool,
}

/// The event loop of a process.
#[derive(Default)]
pub(crate) struct Looped {
    pub(super) gate: Rc<Gate>,
    pub(super) abort: Option<AbortHandle>,
}

impl Hosts {
    /// The hosts of this many machines, and that of the client.
    pub(super) fn new(machines: usize) -> Self {
        let links = Links::new(machines + 1);
        Self { links, actions: BTreeMap::new(), sequence: 0, is_stepping: false }
    }

    fn at(&mut self, at: Time, action: Action) {
        self.sequence += 1;
        self.actions.insert((at, self.sequence), action);
    }

    /// Takes the first action that is due by now.
    pub(super) fn next(&mut self, now: Time) -> Option<Action> {
        Some(self.actions.first_entry().filter(|entry| entry.key().0 <= now)?.remove())
    }
}

impl Backend for Hosts {
    type Process = Looped;
    /// The hosts of turmoil cannot borrow anything, so the stage keeps the work.
    type Work = ();
    const NODE_PORT: u16 = 7_000;

    fn schedule(simulation: &mut Simulation<Self>, at: Time, due: Due) {
        simulation.backend.at(at, Action::Due(due));
    }

    fn stop(simulation: &mut Simulation<Self>, process: usize, _: &Reason, _: bool) {
        if let Some(abort) = &simulation.processes[process].backend.abort {
            abort.abort();
        }
    }

    fn power_off(simulation: &mut Simulation<Self>, machine: usize, nanos: Option<u64>) {
        if simulation.backend.is_stepping {
            // Until the step is over, the host may still write to its disk or start its node.
            simulation.end_all(machine);
            simulation.backend.at(Time::ZERO, Action::PowerOff { machine, nanos });
        } else if simulation.lose_power(machine, nanos) {
            simulation.backend.at(Time::ZERO, Action::Crash { machine });
        }
    }

    fn pause(simulation: &mut Simulation<Self>, process: usize, until: Time) {
        let hosted = &mut simulation.processes[process];
        // The pause ends with the action, which may come up to a step later than `until`.
        hosted.paused_until = Time::MAX;
        hosted.backend.gate.shut();
        simulation.backend.at(until, Action::Resume { process });
    }

    /// Messages are lost, or wait until the link opens.
    fn cut(simulation: &mut Simulation<Self>, from: usize, to: usize, one_way: bool, until: Time) {
        let links = &mut simulation.backend.links;
        if one_way {
            links.cut(from, to, until);
        } else if until < Time::MAX && simulation.random.net.permille(500) {
            links.keep(from, to, until);
        } else {
            links.cut(from, to, until);
            links.cut(to, from, until);
        }
    }

    fn strike(simulation: &mut Simulation<Self>, planned: &Planned, random: &mut Random) -> bool {
        let (all, now, hosts) =
            (simulation.machines.len(), simulation.now, &mut simulation.backend);
        let machine = random.place(all);
        match planned.kind {
            // What is on its way is lost. The affected connections hang for ever, and only a
            // missing heartbeat shows it.
            FaultKind::Disconnect | FaultKind::DisconnectMachine if all > 1 => {
                let other = (machine + 1 + random.place(all - 1)) % all;
                let is_one = planned.kind == FaultKind::Disconnect;
                let until = now + Duration::from_millis(1);
                for peer in (0..all).filter(|peer| *peer == other || !is_one && *peer != machine) {
                    hosts.links.cut(machine, peer, until);
                    hosts.links.cut(peer, machine, until);
                }
                true
            }
            FaultKind::Latency => {
                hosts.at(now, Action::Latency { machine, is_slow: true });
                hosts.at(now + planned.lasts, Action::Latency { machine, is_slow: false });
                true
            }
            _ => false,
        }
    }

    fn heal(simulation: &mut Simulation<Self>, machines: &[usize]) {
        (0..simulation.processes.len()).for_each(|process| simulation.resume(process));
        for &machine in machines {
            machines.iter().for_each(|other| simulation.backend.links.heal(machine, *other));
            simulation.backend.at(Time::ZERO, Action::Latency { machine, is_slow: false });
        }
    }
}

impl Simulation<Hosts> {
    /// A paused process continues.
    pub(super) fn resume(&mut self, process: usize) {
        let hosted = &mut self.processes[process];
        hosted.paused_until = Time::ZERO;
        hosted.backend.gate.open();
    }
}
