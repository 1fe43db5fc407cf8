//! What runs on a simulated machine: the process of its node, which is restarted whenever it ends.

use std::rc::Rc;

use gear_core::time::Duration;
use gear_net::Transport;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::backend::{Hosts, Looped};
use super::process::{begin, ended, sockets};
use super::shared::{Job, Shared};
use crate::cluster::simulation::Simulation;

/// A child outlives the process of its node by at most this time.
const ORPHAN_MILLIS: u64 = 40;

/// Runs a machine from its boot until it loses power.
pub(crate) async fn run(shared: Rc<Shared>, machine: usize) -> turmoil::Result {
    loop {
        let process = run_node(&shared, machine).await?;
        shared.simulation().machines[machine].node = None;
        let children = shared.simulation().children(process);
        for child in children {
            let chance = shared.simulation().random.other.below(ORPHAN_MILLIS);
            sleep(Duration::from_millis(chance / 4)).await;
            shared.simulation().end(child, "its worker is gone");
        }
        shared.simulation().release_disk(machine);
        let restart = shared.simulation().random.other.below(shared.setup.slow.restart);
        sleep(Duration::from_millis(ORPHAN_MILLIS) + Duration::from_nanos(restart)).await;
    }
}

/// The host of the client that submits the apps. It is always up.
pub(crate) async fn client(shared: Rc<Shared>) -> turmoil::Result {
    run_node(&shared, shared.setup.machines.len()).await.map(drop)
}

/// Runs the node of a machine, or the client, until it ends. Returns the number of its process.
async fn run_node(shared: &Rc<Shared>, machine: usize) -> turmoil::Result<usize> {
    let process = shared.simulation().add(machine, None, Looped::default());
    let transport = sockets(shared, machine, process);
    let address = Simulation::<Hosts>::node_address(machine);
    let listener = transport.listen(&address).await?;
    if let Some(there) = shared.simulation().machines.get_mut(machine) {
        there.node = Some(process);
        there.lives += 1;
    }
    let subject = shared.made(process, address).await?;
    ended(shared, process, begin(shared, process, subject, transport, listener)).await;
    Ok(process)
}

/// The machine of the services, which outlives all others. It runs their requests.
pub(crate) async fn serve(mut jobs: UnboundedReceiver<Job>) -> turmoil::Result {
    let mut running = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            Some(done) = running.join_next() => done?,
            job = jobs.recv() => match job {
                Some(job) => {
                    running.spawn_local(job);
                }
                None => return Ok(()),
            },
        }
    }
}
