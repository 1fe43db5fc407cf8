//! Masters that have lost their data, and nodes that have lost the disk of the checkpoint store.

use std::fs;
use std::path::Path;

use gear_core::id::AppId;
use gear_core::protocol::control::{AppOutcome, ClientRequest};
use gear_tests::chaos::Endless;
use gear_tests::chaos::job::{self, Options};
use gear_tests::cluster::{Cluster, is_running, kill};
use gear_tests::process::{Input, Room};

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const JOB: &str = env!("CARGO_BIN_EXE_job_chaos");

#[test]
fn an_app_does_not_start_over_while_the_disk_of_its_checkpoints_is_away() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let job = Endless::start(&mut cluster, JOB);
    job.wait_for_epochs(&mut cluster, 4);
    // While the node is stopped, it replaces no process.
    cluster.signal(0, "STOP");
    let runs = cluster.children(0);
    runs.keys().for_each(|pid| kill(*pid));
    cluster.wait_for("the processes have ended", |_| !runs.keys().any(|pid| is_running(*pid)));
    let [store, elsewhere] = ["checkpoints", "elsewhere"].map(|name| cluster.path(name));
    fs::rename(&store, &elsewhere).expect("it is ours");
    fs::create_dir(&store).expect("it is ours");
    cluster.signal(0, "CONT");
    cluster.wait_for("the node says what is missing", |cluster| {
        cluster.logs().contains("does not find the cluster's checkpoint store")
    });
    fs::remove_dir_all(&store).expect("it is ours");
    fs::rename(&elsewhere, &store).expect("it is ours");
    job.assert_exact(&mut cluster);
}

#[test]
fn an_app_does_not_move_to_a_node_that_has_joined_without_the_checkpoint_store() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let job = Endless::start(&mut cluster, JOB);
    let late = cluster.add();
    cluster.omit_checkpoints(late);
    cluster.start_node(late);
    cluster.wait_for("the node is ready", |cluster| cluster.is_ready(late));
    let (node, _) = cluster.identity(0).expect("it runs");
    cluster.request(&ClientRequest::Drain { node, drains: true });
    cluster.wait_for("the node says what is missing", |cluster| {
        cluster.logs().contains("does not find the cluster's checkpoint store")
    });
    assert_eq!(cluster.children(late).len(), 0);
    cluster.request(&ClientRequest::Drain { node, drains: false });
    cluster.stop_node(late);
    job.assert_exact(&mut cluster);
}

#[test]
fn apps_continue_after_all_data_of_the_masters_was_lost_and_new_apps_begin_from_nothing() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let room = Room::new(NODE);
    let [old, new] = ["old", "new"].map(|name| cluster.path(name).display().to_string());
    let new = Options { count: 2 * Endless::RATE, rate: Endless::RATE, seed: 5, out: new };
    let mut old = Options::endless(Endless::RATE, 5, old);
    let input = Input::new(old.rate);
    Endless::start_with(&mut cluster, JOB, 2, old.clone()).wait_for_epochs(&mut cluster, 4);
    let runs = cluster.children(0);
    cluster.kill_node(0);
    cluster.wait_for("the processes of the node have ended", |_| {
        !runs.keys().any(|pid| is_running(*pid))
    });
    old.count = input.count();
    fs::remove_dir_all(cluster.data(0)).expect("it was there");
    cluster.start_node(0);
    cluster.wait_for("the node is ready", |cluster| cluster.is_ready(0));

    let at = cluster.serves(0).to_string();
    let submit = |name: &str, more: &[&str], options: &Options| {
        let arguments = options.arguments(2, "100ms");
        let mut line = vec!["submit", "--cluster", &at, "--executors", "2", "--name", name];
        line.extend(more);
        line.extend([JOB, "--"]);
        line.extend(arguments.iter().map(String::as_str));
        room.run(&line).ok().out
    };
    // It has the number of the old app, and must not continue from its state.
    let said = submit("new", &[], &new);
    for part in ["`new` is app 1", "gear-node savepoint app-1 NAME"] {
        assert!(said.contains(part), "{part}: {said}");
    }
    let _ = room.run(&["savepoint", "--cluster", &at, "app-1", "kept"]).ok();
    submit("old", &["--from", "kept"], &old);
    for (app, options) in [(1, &new), (2, &old)] {
        assert_eq!(cluster.outcome(AppId(app)), AppOutcome::Finished, "{}", cluster.logs());
        let difference = job::compare(&job::expected(options), Path::new(&options.out));
        assert!(difference.told.is_empty(), "{difference:?} {}", cluster.logs());
    }
}
