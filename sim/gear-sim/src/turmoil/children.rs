//! The child processes of a simulated node. Each has a port of its own.

use std::collections::BTreeMap;
use std::rc::Rc;

use gear_core::id::AppId;
use gear_core::protocol::control::{AppSpec, LaunchOrder, ProcessId};
use gear_core::time::Duration;
use gear_net::{ChildEvents, Children, Listener, Transport};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use super::backend::Looped;
use super::drivers::nap;
use super::process::{begin, ended, sockets};
use super::shared::Shared;
use crate::cluster::simulation::Child;
use crate::cluster::{AppServices, FaultKind};
use crate::steps::Crashes;

/// A child that was told to exit does so within this many nanoseconds.
const KILL: u64 = 1_000_000;

/// The children of one process.
pub(crate) struct Family {
    shared: Rc<Shared>,
    machine: usize,
    parent: usize,
    tasks: JoinSet<()>,
    /// The children that were ordered: the number of the process, the handle that aborts its
    /// launch, and where to report its end.
    ordered: BTreeMap<ProcessId, (usize, AbortHandle, ChildEvents)>,
}

impl Family {
    pub(crate) fn new(shared: Rc<Shared>, machine: usize, parent: usize) -> Self {
        Self { shared, machine, parent, tasks: JoinSet::new(), ordered: BTreeMap::new() }
    }
}

impl Children for Family {
    fn spawn(&mut self, order: LaunchOrder, events: ChildEvents) {
        let child = Child { order: order.clone(), parent: self.parent, cancelled: false };
        let process = self.shared.simulation().add(self.machine, Some(child), Looped::default());
        let id = order.process;
        let launching =
            launch(Rc::clone(&self.shared), self.machine, process, order, events.clone());
        let abort = self.tasks.spawn_local(launching);
        self.ordered.insert(id, (process, abort, events));
    }

    fn kill(&mut self, id: ProcessId) {
        let Some((process, launching, events)) = self.ordered.remove(&id) else { return };
        let alive = self.shared.simulation().processes[process].alive;
        if !alive {
            // Either its launch has not finished, or its end was reported before.
            if !launching.is_finished() {
                launching.abort();
                events.exited(id, "it was told to end".into());
            }
            return;
        }
        let shared = Rc::clone(&self.shared);
        let chance = shared.simulation().random.other.below(KILL);
        self.tasks.spawn_local(async move {
            nap(KILL, chance).await;
            shared.simulation().end(process, "it was told to end");
        });
    }
}

/// Launches a child, and reports its start and its end.
async fn launch(
    shared: Rc<Shared>,
    machine: usize,
    process: usize,
    order: LaunchOrder,
    events: ChildEvents,
) {
    let (nanos, chance, fails, address) = {
        let simulation = &mut *shared.simulation();
        let rates = simulation.rates();
        let random = &mut simulation.random.other;
        let mut nanos = random.below(shared.setup.slow.spawn);
        let slow = random.permille(rates.spawn_slow);
        let (chance, fails) = (random.next(), random.permille(rates.spawn_fails));
        if slow {
            nanos *= 10;
            simulation.count(FaultKind::SpawnSlow);
        }
        (nanos, chance, fails, simulation.child_address(machine))
    };
    nap(nanos, chance).await;
    let id = order.process;
    if fails {
        shared.simulation().count(FaultKind::SpawnFails);
        events.exited(id, "it could not be launched: out of processes".into());
        return;
    }
    let transport = sockets(&shared, machine, process);
    let listener = match transport.listen(&address).await {
        Ok(listener) => listener,
        Err(error) => {
            events.exited(id, format!("it cannot listen: {error}").into());
            return;
        }
    };
    serve(&shared, id.app, &order.spec);
    let made = shared.made(process, listener.address()).await;
    match made {
        Err(reason) => events.exited(id, reason.into()),
        Ok(subject) => {
            let at = listener.address();
            let running = begin(&shared, process, subject, transport, listener);
            events.running(id, at);
            let reason = ended(&shared, process, running).await;
            // The operating system reports the end a little later.
            sleep(Duration::from_millis(1)).await;
            events.exited(id, reason);
        }
    }
}

/// A process of an app is launched: creates the app's services if it has none yet.
fn serve(shared: &Shared, app: AppId, spec: &AppSpec) {
    let simulation = &mut *shared.simulation();
    if let Err(violation) = simulation.watch.updates.launched(app, spec) {
        simulation.wrong(violation);
    }
    if simulation.services.contains_key(&app) {
        return;
    }
    let (store, commits) = simulation.first_store();
    let services = AppServices {
        name: spec.name.clone(),
        state: spec.state.clone(),
        store,
        commits,
        crashes: Crashes::default(),
        disk: simulation.files.clone(),
        brokers: None,
    };
    simulation.services.insert(app, services);
}
