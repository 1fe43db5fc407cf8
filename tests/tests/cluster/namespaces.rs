//! Nodes with networks of their own. Cables are unplugged, and packets are lost in one direction.

use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use gear_core::control::AppOutcome;
use gear_core::id::AppId;
use gear_tests::chaos::job::{self, Options};
use gear_tests::cluster::Cluster;
use gear_tests::namespaces::Network;

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const JOB: &str = env!("CARGO_BIN_EXE_job_chaos");
const NODES: usize = 4;
const MASTERS: usize = 3;
/// Records a second from each of the job's sources.
const RATE: u64 = 500;
/// Well within the grace time of three seconds, so it is only a delay.
const SHORT: Duration = Duration::from_millis(800);
/// Well beyond the grace time, so a node that is silent for this long is lost.
const LONG: Duration = Duration::from_secs(5);

/// Set this variable where network namespaces must work. The test then fails without them.
const REQUIRED: &str = "GEAR_TEST_NAMESPACES";

/// The namespaces, or `None` if the user may not create them.
fn network() -> Option<Network> {
    match Network::new(NODES) {
        Ok(network) => Some(network),
        Err(reason) => {
            assert!(std::env::var_os(REQUIRED).is_none(), "no network namespaces: {reason}");
            println!("NOT TESTED: network namespaces are not permitted here: {reason}");
            None
        }
    }
}

/// Waits until an epoch commits that started after this call.
fn wait_for_epochs(cluster: &mut Cluster, app: AppId) {
    let before = cluster.app(app).committed;
    // A few epochs may already be on their way.
    cluster.wait_for("epochs commit", |cluster| {
        let status = cluster.app(app);
        assert_eq!(status.outcome, None, "it ended too early: {}", cluster.logs());
        status.committed.0 > before.0 + 5
    });
}

#[test]
fn cables_that_are_pulled_out_and_packets_that_vanish_lose_nothing() {
    let Some(network) = network() else { return };
    let mut cluster = Cluster::new(NODE, MASTERS);
    for number in 0..NODES {
        cluster.add_in(network.name(number), network.address(number));
        cluster.start_node(number);
    }
    cluster.wait_for("every node is ready", |cluster| {
        (0..NODES).all(|node| cluster.is_ready(node)) && cluster.leader().is_some()
    });
    let out = cluster.path("out").display().to_string();
    // The job must outlast the faults, which take 48 seconds on a busy machine.
    let options = Options { count: RATE * 70, rate: RATE, seed: 5, out };
    let arguments = options.arguments(2, "200ms");
    let app = cluster.submit(Path::new(JOB), 2, &arguments);
    wait_for_epochs(&mut cluster, app);

    // Unplug each node for a moment: no process is replaced.
    for number in 0..NODES {
        network.plug(number, false);
        sleep(SHORT);
        network.plug(number, true);
        wait_for_epochs(&mut cluster, app);
    }
    // Unplug two nodes for a long time: the leader, and another node that runs processes of the
    // job.
    let leader = cluster.leading();
    let busy = (0..NODES).find(|node| *node != leader && !cluster.children(*node).is_empty());
    let busy = busy.expect("three processes are spread over four nodes");
    for number in [busy, leader] {
        network.plug(number, false);
        sleep(LONG);
        network.plug(number, true);
        wait_for_epochs(&mut cluster, app);
    }
    // Lose packets in one direction. First the leader's messages reach no other node, although it
    // receives all of theirs. Then the same for another node.
    let leader = cluster.leading();
    let busy = (0..NODES).find(|node| *node != leader && !cluster.children(*node).is_empty());
    for from in [leader, busy.expect("three processes are spread over four nodes")] {
        let others = || (0..NODES).filter(|to| *to != from);
        others().for_each(|to| network.mute(from, to, true));
        sleep(LONG);
        others().for_each(|to| network.mute(from, to, false));
        wait_for_epochs(&mut cluster, app);
    }
    assert_eq!(cluster.outcome(app), AppOutcome::Finished);
    let difference = job::compare(&job::expected(&options), Path::new(&options.out));
    assert!(difference.told.is_empty(), "{difference:#?} {}", cluster.logs());
}
