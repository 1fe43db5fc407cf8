//! What takes less time than a lease replaces no process, and what needs no lease waits for none.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use gear_core::id::AppId;
use gear_core::protocol::control::AppOutcome;
use gear_tests::chaos::Endless;
use gear_tests::cluster::Cluster;
use gear_tests::rest;
use gear_tests::system::cut_connections;
use serde_json::Value;

use crate::{HOSTILE, NODE, alone};

const JOB: &str = env!("CARGO_BIN_EXE_job_chaos");
/// How many connections are cut while the job runs.
const CUTS: usize = 100;

/// What the app master reports about itself.
fn live(cluster: &mut Cluster, app: AppId) -> Value {
    let (at, path) = (cluster.serves(0), format!("/api/v1/apps/{}/live", app.0));
    let mut live = Value::Null;
    cluster.wait_for("the app master answers", |_| {
        live = rest::get(at, &path).unwrap_or_default();
        live["term"].is_u64()
    });
    live
}

#[test]
fn connections_that_are_cut_take_no_task_back() {
    let _alone = alone();
    let mut cluster = Cluster::new(NODE, 3);
    // Only connections over TCP can be cut from outside.
    cluster.set_variable("GEAR_NODE_SHARED_MEMORY", "off");
    cluster.start_nodes(3);
    let job = Endless::start(&mut cluster, JOB);
    let app = job.app;
    let runs = cluster.processes();
    let mut cut = 0;
    let mut reconnects = BTreeMap::new();
    while cut < CUTS {
        // Cut all kinds of connections: between executors, to the app master and between nodes.
        let pids = cluster.processes().into_keys().collect::<Vec<_>>();
        let nodes = (0..cluster.len()).filter_map(|node| cluster.pid(node));
        for pid in pids.into_iter().chain(nodes) {
            cut += cut_connections(pid, CUTS - cut);
        }
        job.wait_for_epochs(&mut cluster, 1);
        for link in live(&mut cluster, app)["links"].as_array().into_iter().flatten() {
            let name = (link["process"].to_string(), link["peer"].to_string());
            reconnects.insert(name, link["reconnects"].as_u64().unwrap_or(0));
        }
    }
    let live = live(&mut cluster, app);
    assert_eq!(live["recoveries"], 0, "a region rolled back: {live:#} {}", cluster.logs());
    assert_eq!(cluster.app(app).restarts, 0, "a process was replaced: {}", cluster.logs());
    assert_eq!(cluster.processes(), runs, "a process was replaced");
    assert!(
        reconnects.values().sum::<u64>() > 0,
        "no link has replaced a connection: {reconnects:?}"
    );
    println!("{cut} connections cut, links replaced {} of them", reconnects.values().sum::<u64>());
    job.assert_exact(&mut cluster);
}

#[test]
fn an_executor_is_not_lost_while_a_call_of_the_job_holds_it_up() {
    let _alone = alone();
    let mut cluster = Cluster::start(NODE, 1, 1);
    let out = cluster.path("out").display().to_string();
    let arguments = ["--case", "stuck", "--count", "100", "--parallelism", "2", "--out", &out];
    let app = cluster.submit(Path::new(HOSTILE), 2, &arguments);
    assert_eq!(cluster.outcome(app), AppOutcome::Finished, "{}", cluster.logs());
    assert_eq!(cluster.app(app).restarts, 0, "{}", cluster.logs());
    assert!(cluster.logs().contains("has held it up for"), "{}", cluster.logs());
}

#[test]
fn a_single_node_is_ready_before_a_lease_could_have_run_out() {
    let _alone = alone();
    let mut cluster = Cluster::new(NODE, 1);
    let node = cluster.add();
    // The first start also looks for other nodes. One fast start is enough, because the machine may
    // have other work.
    let mut times: Vec<Duration> = Vec::new();
    while times.last().is_none_or(|it| *it >= Duration::from_secs(1)) {
        assert!(times.len() < 20, "{times:?}");
        let began = Instant::now();
        cluster.start_node(node);
        while !cluster.is_ready(node) {
            std::thread::sleep(Duration::from_millis(5));
            assert!(began.elapsed() < Duration::from_secs(60), "{}", cluster.logs());
        }
        times.push(began.elapsed());
        cluster.kill_node(node);
    }
}
