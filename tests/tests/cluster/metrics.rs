//! What nodes report about a job, on a cluster of real processes.

use std::path::Path;

use gear_tests::cluster::Cluster;
use gear_tests::rest;

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const HOSTILE: &str = env!("CARGO_BIN_EXE_job_hostile");

#[test]
fn nodes_serve_what_the_functions_of_a_job_record() {
    let mut cluster = Cluster::start(NODE, 2, 1);
    let job = ["--case", "metrics", "--count", "100000000", "--parallelism", "2"];
    let app = cluster.submit(Path::new(HOSTILE), 2, &job);
    let nodes = [0, 1].map(|number| cluster.serves(number));
    for name in ["gear_job_numbers_total", "gear_job_number_size_count", "gear_job_asked_total"] {
        cluster.wait_for(name, |_| nodes.iter().any(|at| rest::metric(*at, name) > 100.0));
    }
    for at in nodes {
        let (_, text) = rest::ask(at, "GET", "/metrics").expect("it answers");
        assert!(!text.contains("figure=\"own"), "{text}");
        let path = format!("/api/v1/apps/{}/metrics", app.0);
        let series = || rest::get(at, &path).and_then(|it| it["series"].as_array().cloned());
        cluster.wait_for("REST has all series", |_| series().is_some_and(|all| all.len() == 6));
    }
}

#[test]
fn an_app_that_has_been_seen_running_is_not_listed_as_starting() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let at = cluster.serves(0);
    let app = cluster.submit(Path::new(HOSTILE), 1, &["--case", "metrics", "--count", "100000000"]);
    let path = format!("/api/v1/apps/{}", app.0);
    cluster.wait_for("the app runs", |_| {
        rest::get(at, &path).is_some_and(|it| it["summary"]["condition"] == "running")
    });
    let listed = &rest::get(at, "/api/v1/apps").expect("it answers")[0];
    assert_eq!(listed["condition"], "running");
    assert_eq!(listed["quarantined"], 0, "the list has a report of the app master");
}
