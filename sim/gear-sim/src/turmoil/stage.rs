//! The simulated network and its machines, step by step.

use std::cell::RefCell;
use std::ops::DerefMut;
use std::rc::Rc;
use std::time::UNIX_EPOCH;

use gear_core::time::{Duration, Time};
use tokio::sync::mpsc::unbounded_channel;
use turmoil::{Builder, Sim};

use super::backend::{Action, Hosts};
use super::machine;
use super::shared::{Shared, Wanted};
use super::transport::name;
use crate::cluster::simulation::{Due, Run, Simulation};
use crate::cluster::{Assembly, Setup, Work};
use crate::random::Part;
use crate::trace::Trace;

/// How many messages may wait on one connection. It is large, because the simulated network panics
/// if a connection has no room.
const TCP_CAPACITY: usize = 16_384;
/// The latency of a slow machine.
const SLOW: Duration = Duration::from_millis(800);

/// A cluster on a simulated network.
pub(super) struct Stage<'a> {
    assembly: &'a dyn Assembly,
    work: &'a dyn Work,
    sim: Sim<'static>,
    shared: Rc<Shared>,
    latency: Duration,
}

impl<'a> Stage<'a> {
    /// A cluster that is not started yet.
    pub(super) fn new(
        setup: &Setup,
        assembly: &'a dyn Assembly,
        work: &'a dyn Work,
        trace: Trace,
    ) -> Self {
        let mut random = Part::Sockets.random(setup.seed);
        // The simulated network counts in whole milliseconds.
        let latency = Duration::from_millis(setup.slow.network.div_ceil(1_000_000));
        let mut builder = Builder::new();
        builder
            .rng_seed(random.next())
            .epoch(UNIX_EPOCH)
            .simulation_duration(Duration::from_secs(1_000_000))
            .tick_duration(Duration::from_millis(random.pick(&[1, 2, 2, 4])))
            .min_message_latency(Duration::ZERO)
            .max_message_latency(latency)
            .tcp_capacity(TCP_CAPACITY);
        if random.permille(500) {
            builder.enable_random_order();
        }
        let mut sim = builder.build();
        let (jobs, asked) = unbounded_channel();
        let asked = RefCell::new(Some(asked));
        let shared = Rc::new(Shared::new(setup, work, trace, jobs));
        sim.host("services", move || {
            let asked = asked.borrow_mut().take().expect("the services never crash");
            machine::serve(asked)
        });
        for machine in 0..shared.setup.machines.len() {
            let shared = Rc::clone(&shared);
            sim.host(name(machine), move || machine::run(Rc::clone(&shared), machine));
        }
        let client = Rc::clone(&shared);
        sim.host(name(shared.setup.machines.len()), move || machine::client(Rc::clone(&client)));
        work.feed(0);
        shared.simulation().plan();
        Self { assembly, work, sim, shared, latency }
    }

    /// The time of the last step.
    pub(super) fn now(&self) -> Time {
        self.shared.time.get()
    }

    fn step(&mut self) {
        let now = self.now();
        while let Some(action) = self.next_action() {
            self.act(action);
        }
        self.shared.simulation().backend.links.tell(&self.sim, now);
        self.shared.simulation().backend.is_stepping = true;
        let stepped = self.sim.step();
        self.shared.time.set(Time::ZERO + self.sim.elapsed());
        let mut simulation = self.shared.simulation();
        simulation.backend.is_stepping = false;
        if let Err(error) = stepped {
            simulation.wrong(format!("a machine has failed: {error}"));
        }
        for Wanted { process, address, answer } in self.shared.wanted.take() {
            // The task that waits for the process may have died meanwhile.
            let _ = answer.send(simulation.assemble(self.assembly, self.work, process, address));
        }
    }

    fn next_action(&self) -> Option<Action> {
        self.shared.simulation().backend.next(self.now())
    }

    fn act(&mut self, action: Action) {
        let simulation = || self.shared.simulation();
        match action {
            Action::Due(Due::Boot { machine, life }) => {
                let is_wanted = simulation().machines[machine].awaits_boot(life);
                if is_wanted && simulation().power_on(machine) {
                    self.sim.bounce(name(machine));
                }
            }
            Action::Due(Due::Restart { process }) => simulation().restart(process),
            Action::Due(Due::Fault { place }) => simulation().strike(place),
            Action::Due(Due::Inspect) => simulation().inspect(self.work.punctual()),
            Action::Due(Due::Feed { permille }) => self.work.feed(permille),
            Action::Resume { process } => simulation().resume(process),
            Action::PowerOff { machine, nanos } => simulation().power_off(machine, nanos),
            Action::Crash { machine } => self.crash(machine),
            Action::Latency { machine, is_slow } => {
                let latency = if is_slow { SLOW } else { self.latency };
                for other in (0..self.shared.setup.machines.len()).filter(|it| *it != machine) {
                    self.sim.set_link_max_message_latency(name(machine), name(other), latency);
                }
            }
        }
    }

    /// Stops a host. Other hosts are not told.
    fn crash(&mut self, machine: usize) {
        let others = (0..=self.shared.setup.machines.len()).filter(|other| *other != machine);
        for other in others.clone() {
            self.sim.partition(name(machine), name(other));
        }
        self.sim.crash(name(machine));
        for other in others {
            // Restores the links between the machines, because `Links` does not know about power.
            self.sim.repair(name(machine), name(other));
            self.shared.simulation().backend.links.apply(&self.sim, machine, other);
        }
    }
}

impl Run for Stage<'_> {
    type Backend = Hosts;

    fn simulation(&mut self) -> impl DerefMut<Target = Simulation<Hosts>> {
        self.shared.simulation()
    }

    fn advance(&mut self, until: Time) {
        while self.now() < until && !self.shared.simulation().is_wrong() {
            self.step();
        }
    }

    fn feed_all(&mut self) {
        self.work.feed(1_000);
    }

    fn is_done(&mut self) -> bool {
        let mut simulation = self.shared.simulation();
        // The healing opens the gate of a paused leader before that process makes its next step.
        let is_latest =
            simulation.leading_process().is_some_and(|it| !simulation.is_superseded(it));
        is_latest && simulation.all_done(self.work)
    }
}
