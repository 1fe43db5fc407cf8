//! What the stage and the tasks of all hosts share.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeSet;
use std::pin::Pin;
use std::rc::Rc;

use gear_core::protocol::control::Address;
use gear_core::time::Time;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot::{self, Sender};

use super::backend::Hosts;
use crate::cluster::simulation::Simulation;
use crate::cluster::{FaultKind, Setup, Subject, Work};
use crate::trace::Trace;

/// A request to a service. It runs on a machine that outlives all others, so requests of dead
/// processes are carried out too.
pub(crate) type Job = Pin<Box<dyn Future<Output = ()>>>;

/// A process that a machine wants to start, and the channel to the task that waits for it.
pub(crate) struct Wanted {
    /// Its number.
    pub(crate) process: usize,
    /// The address at which it will listen.
    pub(crate) address: Address,
    pub(crate) answer: Sender<Result<Box<dyn Subject>, String>>,
}

/// What all parts of a run share.
pub(crate) struct Shared {
    pub(crate) setup: Rc<Setup>,
    pub(crate) jobs: UnboundedSender<Job>,
    /// The most records that a source reads in one time slice.
    pub(crate) records_per_turn: usize,
    /// The time at the last step, for code that runs outside of all machines.
    pub(crate) time: Cell<Time>,
    /// Processes to create between two steps.
    pub(crate) wanted: RefCell<Vec<Wanted>>,
    /// The machines and ports at which a process listens.
    pub(crate) listeners: RefCell<BTreeSet<(usize, u16)>>,
    simulation: RefCell<Simulation<Hosts>>,
}

impl Shared {
    pub(crate) fn new(
        setup: &Setup,
        work: &dyn Work,
        trace: Trace,
        jobs: UnboundedSender<Job>,
    ) -> Self {
        // Here the operator gives no commands, and restarts each node whose disk fails.
        let faults = setup.faults.without_all(FaultKind::COMMANDS);
        let setup = Rc::new(Setup { faults, leaves_full: false, ..setup.clone() });
        let hosts = Hosts::new(setup.machines.len());
        let mut simulation = Simulation::new(Rc::clone(&setup), work, (), hosts, trace);
        for machine in 0..setup.machines.len() {
            simulation.power_on(machine);
        }
        Self {
            setup,
            jobs,
            records_per_turn: work.records_per_turn(),
            time: Cell::default(),
            wanted: RefCell::default(),
            listeners: RefCell::default(),
            simulation: RefCell::new(simulation),
        }
    }

    /// The state of the run, at the present time.
    pub(crate) fn simulation(&self) -> RefMut<'_, Simulation<Hosts>> {
        let mut simulation = self.simulation.borrow_mut();
        simulation.now = turmoil::sim_elapsed().map_or(self.time.get(), |it| Time::ZERO + it);
        simulation
    }

    /// True if a dial from this machine must be refused: the other machine is up, no process
    /// listens at the port, and messages get through in both directions.
    pub(crate) fn refuses(&self, from: usize, to: usize, port: u16) -> bool {
        let simulation = self.simulation();
        let listens = self.listeners.borrow().contains(&(to, port));
        simulation.is_up(to) && !listens && !simulation.backend.links.is_cut(from, to)
    }

    /// Waits until a process has been created. This happens outside of all machines, between two
    /// steps.
    ///
    /// # Errors
    /// Why it cannot be created.
    pub(crate) async fn made(
        &self,
        process: usize,
        address: Address,
    ) -> Result<Box<dyn Subject>, String> {
        let (answer, answered) = oneshot::channel();
        self.wanted.borrow_mut().push(Wanted { process, address, answer });
        answered.await.unwrap_or_else(|_| Err("the run has ended".into()))
    }
}
