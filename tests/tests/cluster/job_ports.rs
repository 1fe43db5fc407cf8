//! Nodes with a range of ports for their jobs, and the check of a cluster that tests these ports.

use std::net::TcpListener;
use std::path::Path;

use gear_core::protocol::control::AppOutcome;
use gear_tests::cluster::{Cluster, free_address};
use gear_tests::process::Room;
use gear_tests::rest;

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const WORD_COUNT: &str = env!("CARGO_BIN_EXE_job_word_count");

#[test]
fn an_app_waits_while_the_range_is_full_and_says_why() {
    // Four ports in a row that no other test gets.
    let ports = std::iter::repeat_with(|| [(); 4].map(|()| free_address()))
        .find(|it| it[0].port() + 3 == it[3].port())
        .expect("the search has no end");
    let range = format!("{}-{}", ports[0].port(), ports[3].port());
    let mut cluster = Cluster::new(NODE, 1);
    let node = cluster.add();
    cluster.set_options(node, &["--job-ports", &range]);
    cluster.start_node(node);
    cluster.wait_for("the node is ready", |cluster| cluster.is_ready(node));
    let taken: Vec<_> = ports.iter().filter_map(|at| TcpListener::bind(at).ok()).collect();
    assert_eq!(taken.len(), 3, "the node has one");
    let [input, out] = ["in.txt", "out"].map(|it| cluster.path(it).display().to_string());
    std::fs::write(&input, "a b a\n").expect("it can be written");
    let app = cluster.submit(Path::new(WORD_COUNT), 1, &[&input, "--out", &out]);
    let full = format!("all 4 ports of --job-ports {range} are in use");
    cluster.wait_for("the reason names the range", |it| it.app(app).waiting.contains(&full));
    drop(taken);
    assert_eq!(cluster.outcome(app), AppOutcome::Finished);
}

#[test]
fn the_doctor_passes_a_cluster_that_is_well_and_names_a_node_that_is_down() {
    let mut cluster = Cluster::start(NODE, 2, 1);
    let (room, at) = (Room::new(NODE), cluster.serves(0).to_string());
    let doctor = || room.run(&["doctor", "--cluster", &at]);
    cluster.wait_for("each node reaches the other in all ways", |_| {
        let out = doctor().out;
        out.matches("1/1").count() == 8 && out.contains("all checks have passed")
    });
    let turned_away = rest::metric(cluster.serves(1), "gear_connections_turned_away_total");
    assert!(turned_away < 1.0, "a check looks like a stranger");
    cluster.kill_node(1);
    let down = format!("error: {} does not answer", cluster.listens(1));
    cluster.wait_for("the node is named", |_| doctor().out.contains(&down));
    doctor().refused(&["1 error"]);
}
