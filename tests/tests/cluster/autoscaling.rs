//! An app with a range of executors shares its cluster, and can be held.

use gear_core::id::AppId;
use gear_tests::cluster::Cluster;
use gear_tests::process::Room;
use gear_tests::rest;

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const HOSTILE: &str = env!("CARGO_BIN_EXE_job_hostile");
const BACKFILL: AppId = AppId(1);

fn run(cluster: &Cluster, command: &str, more: &[&str]) -> String {
    let at = cluster.serves(0).to_string();
    Room::new(NODE).run(&[&[command, "--cluster", &at], more].concat()).ok().out
}

fn submit(cluster: &Cluster, name: &str, options: &[&str], tasks: &str) {
    let out = cluster.path(name).display().to_string();
    let job = ["--name", name, HOSTILE, "--", "--case=versions", "--out", &out, tasks];
    // Each node has room for two such executors.
    run(cluster, "submit", &[&["--slots=4", "--memory=256M"], options, &job].concat());
}

#[test]
fn an_app_makes_room_without_a_roll_back_unless_it_is_held() {
    let mut cluster = Cluster::start(NODE, 2, 1);
    submit(&cluster, "backfill", &["--executors=1..4"], "--parallelism=4");
    cluster.wait_for_epochs(BACKFILL, 1);
    let has = |count| move |cluster: &mut Cluster| cluster.app(BACKFILL).executors.len() == count;
    let says = |text| move |cluster: &mut Cluster| run(cluster, "incidents", &["1"]).contains(text);

    run(&cluster, "scale", &["backfill", "--hold"]);
    cluster.wait_for("the hold", says("an operator holds the app at 4 executors"));
    submit(&cluster, "live", &["--executors=1", "--priority=1"], "--parallelism=1");
    cluster.wait_for_epochs(BACKFILL, 3);
    assert!(has(4)(&mut cluster) && run(&cluster, "app", &["1"]).contains("held until"));

    run(&cluster, "scale", &["backfill", "--release"]);
    cluster.wait_for_epochs(AppId(2), 1);
    assert!(has(3)(&mut cluster));
    cluster.wait_for("the reason", says("4 to 3 executors: it makes room for `live`"));

    run(&cluster, "drain", &[&cluster.listens(1).to_string()]);
    cluster.wait_for("the drain", |cluster| cluster.children(1).is_empty());
    cluster.wait_for_epochs(BACKFILL, 2);
    assert!(has(1)(&mut cluster));
    let incidents = rest::get(cluster.serves(0), "/api/v1/incidents?app=1").expect("it answers");
    let all = incidents["incidents"].as_array().expect("it is a list");
    // The newest come first. On a busy machine, an executor can be replaced while the app starts.
    let held = all.iter().position(|it| it["text"] == "`backfill` is held at its size");
    let all = &all[..held.expect("the hold is listed")];
    let exits: Vec<_> = all.iter().filter(|it| it["kind"] == "exit").collect();
    assert!(exits.len() >= 3 && exits.iter().all(|it| it["planned"] == true), "{all:#?}");
    assert!(all.iter().all(|it| it["kind"] != "roll_back"), "{all:#?}");
}
