//! The two threads of an executor whose steps take time. The first one hears nothing during a time
//! slice, and its effects follow at the end of the time slice. The second one runs the watchdog
//! meanwhile.
//!
//! A watchdog has a number and connections like a process. No fault hits it alone: it stands still
//! and ends with its executor.

use gear_core::cluster::host::PulseProcess;
use gear_core::cluster::host::process::{ProcessEffect, ProcessInput};
use gear_core::dataplane::flow::chain::push::{CurrentTurn, Guard};
use gear_core::protocol::control::Address;
use gear_core::time::Time;

use super::hosted::Driven;
use super::simulation::CLUSTER;
use super::subject::{Look, Subject};
use super::world::{Event, World};
use crate::direct::catch;

/// The port of a watchdog is this much above that of its executor, where no other process listens.
const WATCHDOG_PORTS: u16 = 100;

/// Where the watchdog of the executor with this address listens.
pub(super) fn watchdog_address(executor: &Address) -> Address {
    let (host, port) = executor.0.split_once(':').expect("an address has a port");
    let port: u16 = port.parse().expect("a port is a number");
    Address(format!("{host}:{}", port + WATCHDOG_PORTS))
}

impl Subject for PulseProcess {
    fn look(&self, _: Time) -> Look {
        Look::Nothing
    }
}

/// The guard of a watchdog, with what its executor does at present.
pub(super) struct Sees(pub(super) CurrentTurn);

impl Guard for Sees {
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        catch(call)
    }

    fn current_turn(&self) -> Option<CurrentTurn> {
        Some(self.0)
    }
}

impl World<'_> {
    /// Starts the watchdog of an executor.
    pub(super) fn start_watchdog(&mut self, executor: usize) {
        let hosted = &self.processes[executor];
        let order = &hosted.child.as_ref().expect("an executor is a child").order;
        let subject = Box::new(PulseProcess::new(CLUSTER, order));
        let address = watchdog_address(&hosted.backend.address);
        let watchdog = self.add(hosted.machine, None, Driven::at(address.clone()));
        self.processes[watchdog].watchdog_of = Some(executor);
        self.processes[executor].backend.watchdog = Some(watchdog);
        self.backend.addresses.listen(address, Some(watchdog));
        self.begin(watchdog, subject);
        self.hear(watchdog, ProcessInput::Start);
    }

    /// Lets all threads of a process stand still until a time.
    pub(super) fn stand_still(&mut self, process: usize, until: Time) {
        for process in [process].into_iter().chain(self.processes[process].backend.watchdog) {
            self.processes[process].paused_until = until;
            self.push(until, Event::Resume { process });
        }
    }

    /// The step of an executor lasts until this time of its machine's clock.
    pub(super) fn keep_busy(&mut self, process: usize, until: Time, effects: Vec<ProcessEffect>) {
        let until = self.clock(self.processes[process].machine).global(until).max(self.now);
        self.processes[process].busy_until = Some(until);
        self.push(until, Event::StepEnds { process, effects });
    }

    /// Such a step ends. The executor hears what has come meanwhile.
    pub(super) fn end_step(&mut self, process: usize, mut effects: Vec<ProcessEffect>) {
        self.processes[process].busy_until = None;
        self.perform(process, &mut effects);
        self.resume(process);
    }
}
