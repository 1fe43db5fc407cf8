//! The state of an app on a cluster of real processes, read with the command line.

use std::path::Path;
use std::process::Command;

use gear_tests::cluster::Cluster;
use gear_tests::rest;

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const KEPT: &str = env!("CARGO_BIN_EXE_job_kept");

#[test]
fn any_node_shows_the_state_of_the_last_epoch_or_of_a_savepoint() {
    let mut cluster = Cluster::start(NODE, 2, 1);
    let (file, at) = (cluster.path("in.txt"), cluster.serves(1));
    let append = |lines: &str| {
        let file = std::fs::OpenOptions::new().append(true).create(true).open(&file);
        file.and_then(|mut it| std::io::Write::write_all(&mut it, lines.as_bytes())).unwrap();
    };
    let run = |arguments: &[&str]| {
        let mut command = Command::new(NODE);
        let output = command.args(arguments).args(["--cluster", &at.to_string()]).output().unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    // The key has characters with a meaning in an address.
    let key = "a&b=/+%";
    append(&format!("{key} 1\nbob 2\n"));
    let path = file.display().to_string();
    let job = ["--path", &path, "--parallelism", "2", "--epoch-interval", "100ms"];
    let app = cluster.submit(Path::new(KEPT), 2, &job).0.to_string();
    let count = |more: &[&str]| run(&[&["state", &app, "count", "--key", key], more].concat());
    cluster.wait_for("the first count is saved", |_| count(&[]).ends_with("value: 1\n"));
    assert!(run(&["savepoint", &app, "first"]).contains("holds epoch"));
    append(&format!("{key} 3\n"));
    cluster.wait_for("the second count is saved", |_| count(&[]).ends_with("value: 2\n"));
    let saved = count(&["--savepoint", "first"]);
    assert!(saved.ends_with("value: 1\n"), "{saved}");

    let room = gear_tests::process::Room::new(KEPT);
    for (below, records) in [("", 0), ("/savepoints/first", 1)] {
        let from =
            cluster.path(&format!("checkpoints/apps/app-{app}{below}")).display().to_string();
        let capture = ["--capture", &records.to_string(), "--capture-from", &from];
        let says = format!("`lines`: {records} records follow");
        let _ = room.run(&[&job[..], &capture].concat()).ok().says(&[&says]);
    }

    // One of the two nodes has to ask the other one.
    for at in [cluster.serves(0), at] {
        let output = rest::get(at, &format!("/api/v1/apps/{app}/output?sink=11"));
        let records = output.expect("it answers")["records"].clone();
        assert!(records[0]["text"].is_string(), "{records}");
    }

    run(&["stop", &app]);
    let all = run(&["state", &app, "count", "--all"]);
    let bob = r#"{"key":"bob","state":"value","value":1,"epoch":"#;
    assert!(all.lines().count() == 2 && all.contains(bob), "{all}");
    let table = rest::get(at, &format!("/api/v1/apps/{app}/state/known.table?key=bob"));
    assert_eq!(table.expect("it answers")["entries"][0]["value"], 2);
    for (what, status) in [
        ("count", 400),
        ("odd?key=x", 400),
        ("other?key=1", 404),
        ("other/all", 404),
        ("count/all?savepoint=second", 404),
    ] {
        let answer = rest::ask(at, "GET", &format!("/api/v1/apps/{app}/state/{what}"));
        let (found, body) = answer.expect("it answers");
        assert_eq!(found, status, "{what}: {body}");
    }
}
