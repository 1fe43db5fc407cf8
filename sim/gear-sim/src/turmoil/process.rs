//! A process in its event loop. The simulator records its steps, pauses it, and kills it between
//! two effects.

use std::collections::BTreeSet;
use std::rc::Rc;

use gear_core::cluster::host::process::{Process, ProcessEffect, ProcessInput};
use gear_core::dataplane::executor::Activity;
use gear_core::dataplane::task::World;
use gear_core::id::ConnectionId;
use gear_core::protocol::control::{Address, Reason};
use gear_core::time::Time;
use gear_net::{Chopped, Drivers, EventLoop, Limits, Listener, Transport};
use tokio::task::{JoinHandle, spawn_local};

use super::backend::Looped;
use super::children::Family;
use super::drivers::{SimClock, SimDisk, SimFiles, SimIo, SimStore, Simulated};
use super::gate::gated;
use super::shared::Shared;
use super::transport::Sockets;
use crate::cluster::simulation::{Hosted, LogState};
use crate::cluster::{Doom, FaultKind, Subject};
use crate::direct::describe_panic;
use crate::direct::{Catch, Store, catch};
use crate::trace::Trace;

/// Stands between the event loop and the process: passes inputs and effects on, and records them.
struct Watched {
    shared: Rc<Shared>,
    process: usize,
    next_timeout: Option<Time>,
    /// Its open connections, and those that it dials.
    connections: BTreeSet<ConnectionId>,
}

impl Watched {
    /// Lets the process make a step. If it dies during the step, the later effects are dropped.
    fn step(
        &mut self,
        local: Time,
        out: &mut Vec<ProcessEffect>,
        call: impl FnOnce(&mut dyn Subject, &mut Vec<ProcessEffect>) -> Activity,
    ) -> Activity {
        let subject = {
            let simulation = &mut *self.shared.simulation();
            simulation.events += 1;
            simulation.processes[self.process].subject.take()
        };
        let Some(mut subject) = subject else { return self.nothing() };
        let (mut store, step) = (Store::default(), || catch(|| call(subject.as_mut(), out)));
        self.shared.simulation().swap_store(self.process, &mut store);
        let result = crate::pages::with_store(&mut store, false, step);
        self.shared.simulation().swap_store(self.process, &mut store);
        self.next_timeout = subject.next_timeout();
        let look = subject.look(local);
        let shared = Rc::clone(&self.shared);
        let (simulation, process) = (&mut *shared.simulation(), self.process);
        simulation.processes[process].subject = Some(subject);
        if let Err(panic) = &result {
            simulation.wrong(describe_panic(&format!("process {process}"), panic));
        }
        let dies = count_effects(&mut simulation.processes[process], out);
        for effect in out.iter() {
            simulation.trace.effect(simulation.now, process, effect);
            match effect {
                ProcessEffect::Dial { connection, .. } => {
                    self.connections.insert(*connection);
                }
                ProcessEffect::Close { connection } => {
                    self.connections.remove(connection);
                }
                ProcessEffect::Store { request, .. } => simulation.sends_to_store(process, request),
                // A process that exits does not wait for its connections.
                ProcessEffect::Exit { .. } => self.connections.clear(),
                _ => {}
            }
        }
        simulation.watched(process, look);
        if let Some(doom) = dies {
            // The process gets no more inputs and has no more effects, until its loop is ended too.
            simulation.spring(process, doom);
            return self.nothing();
        }
        simulation.waits(process, self.connections.len(), self.next_timeout);
        result.unwrap_or_else(|_| self.nothing())
    }

    /// Records something about a process. False if the process is dead.
    fn notes(&mut self, note: impl FnOnce(&mut Trace, Time, usize)) -> bool {
        let simulation = &mut *self.shared.simulation();
        let alive = simulation.processes[self.process].alive;
        if alive {
            note(&mut simulation.trace, simulation.now, self.process);
        } else {
            self.next_timeout = None;
        }
        alive
    }

    fn nothing(&mut self) -> Activity {
        self.next_timeout = None;
        Activity::Idle(None)
    }
}

/// Counts the effects of a process that is to die. Once it dies, drops the effects that come after
/// that.
fn count_effects(hosted: &mut Hosted<Looped>, out: &mut Vec<ProcessEffect>) -> Option<Doom> {
    let (left, doom) = hosted.trap.as_mut()?;
    let doom = *doom;
    if (out.len() as u64) < *left {
        *left -= out.len() as u64;
        return None;
    }
    out.truncate(*left as usize);
    Some(doom)
}

impl Process for Watched {
    fn handle(&mut self, world: &mut World<'_>, input: ProcessInput, out: &mut Vec<ProcessEffect>) {
        if !self.notes(|trace, now, process| trace.input(now, process, &input)) {
            return;
        }
        match &input {
            ProcessInput::Stored { .. } => {
                self.shared.simulation().processes[self.process].log = LogState::Quiet;
            }
            ProcessInput::Accepted { connection } => {
                self.connections.insert(*connection);
            }
            ProcessInput::Closed { connection } | ProcessInput::DialFailed { connection, .. } => {
                self.connections.remove(connection);
            }
            _ => {}
        }
        let local = world.now;
        self.step(local, out, |subject, out| {
            subject.handle(world, input, out);
            Activity::Idle(None)
        });
    }

    fn turn(&mut self, world: &mut World<'_>, out: &mut Vec<ProcessEffect>) -> Activity {
        // Only executors have turns.
        let works = self.shared.simulation().processes[self.process].is_executor();
        if !works || !self.notes(|trace, now, process| trace.turn(now, process)) {
            return Activity::Idle(None);
        }
        let local = world.now;
        self.step(local, out, |subject, out| subject.turn(world, out))
    }

    fn next_timeout(&self) -> Option<Time> {
        self.next_timeout
    }
}

/// The sockets of a machine's processes. They cut and join bytes as the seed decides.
pub(crate) fn sockets(shared: &Rc<Shared>, machine: usize, process: usize) -> Chopped<Sockets> {
    let percent = shared.setup.rates.chop.div_ceil(10) as usize;
    if percent > 0 {
        shared.simulation().count(FaultKind::Chop);
    }
    let seed = crate::random::mix(shared.setup.seed ^ (process as u64) << 20);
    Chopped::new(Sockets::new(Rc::clone(shared), machine), seed, percent)
}

/// Starts a process. The handle returns the reason of its end.
pub(crate) fn begin(
    shared: &Rc<Shared>,
    process: usize,
    subject: Box<dyn Subject>,
    transport: Chopped<Sockets>,
    listener: <Chopped<Sockets> as Transport>::Listener,
) -> JoinHandle<Reason> {
    let (machine, app, gate) = {
        let simulation = &mut *shared.simulation();
        simulation.begin(process, subject);
        let Address(at) = listener.address();
        simulation.trace.write(simulation.now, || format!("process {process} listens at {at}"));
        let hosted = &simulation.processes[process];
        (hosted.machine, hosted.app(), Rc::clone(&hosted.backend.gate))
    };
    let noticing = Rc::clone(shared);
    let drivers: Drivers<Simulated> = Drivers {
        transport,
        disk: SimDisk::new(Rc::clone(shared), machine),
        store: SimStore::new(Rc::clone(shared), app, process),
        io: SimIo::new(Rc::clone(shared), app, process),
        children: Family::new(Rc::clone(shared), machine, process),
        clock: SimClock::new(Rc::clone(shared), machine),
        files: SimFiles::new(Rc::clone(shared), app),
        guard: Catch,
        notice: Box::new(move |notice| {
            let (simulation, text) = (&mut *noticing.simulation(), &notice.text);
            simulation.trace.write(simulation.now, || format!("process {process} reports: {text}"));
        }),
    };
    let watched = Watched {
        shared: Rc::clone(shared),
        process,
        next_timeout: None,
        connections: BTreeSet::new(),
    };
    let running = EventLoop::new(watched, listener, drivers, Limits::default()).run();
    let handle = spawn_local(gated(gate, running));
    shared.simulation().processes[process].backend.abort = Some(handle.abort_handle());
    handle
}

/// Waits for the end of a process. Returns the reason.
pub(crate) async fn ended(shared: &Shared, process: usize, running: JoinHandle<Reason>) -> Reason {
    let reason = match running.await {
        Ok(reason) => reason,
        Err(error) if error.is_panic() => {
            shared.simulation().wrong(format!("the loop of process {process} panicked"));
            std::panic::resume_unwind(error.into_panic());
        }
        Err(_) => "it was killed".into(),
    };
    shared.simulation().end(process, reason.clone());
    reason
}
