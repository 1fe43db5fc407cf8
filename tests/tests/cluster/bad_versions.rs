//! An app on a cluster of real processes gets versions with defects. It continues, and loses
//! nothing.

use std::path::Path;

use gear_tests::cluster::Cluster;
use gear_tests::process::Room;
use gear_tests::words;

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const HOSTILE: &str = env!("CARGO_BIN_EXE_job_hostile");
/// The name with which the cluster of the tests submits apps.
const APP: &str = "words";

#[test]
fn versions_with_defects_are_refused_or_taken_back_and_each_record_counts_once() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let (room, at, out) = (Room::new(NODE), cluster.serves(0).to_string(), cluster.path("out"));
    let folder = out.display().to_string();
    let job = ["--case", "versions", "--out", &folder, "--parallelism", "1"];
    let first = cluster.submit(Path::new(HOSTILE), 1, &job);
    cluster.wait_for_epochs(first, 1);
    let run = |command: &str, more: &[&str]| {
        room.run(&[&[command, APP, "--cluster", &at], more].concat())
    };
    let update = |defect: &str| run("update", &[&["--", "--defect", defect][..], &job].concat());

    update("start").refused(&["SIGABRT"]);
    update("state").refused(&["`count`", "--drop-state"]);
    assert_eq!(cluster.app(first).outcome, None, "the first version runs on");

    let returned = update("record");
    // An epoch without records may commit before the first record comes.
    let returned = returned.refused(&["SIGABRT", "`words` continues as app"]);
    let failures = ["has failed before its first epoch", "has failed at its first records"];
    assert!(failures.iter().any(|it| returned.err.contains(it)), "{returned:?}");

    update("refusal").refused(&["refused most of the first records", "`words` continues as app"]);
    let quarantine = run("quarantine", &["--json"]).ok().out;
    assert_eq!(serde_json::from_str::<serde_json::Value>(&quarantine).unwrap()["records"], 0);
    let _ = run("stop", &[]).ok();

    let mut found = words::lines(&out);
    let line = |number: u64| format!("{number}\t{}", number / 10 + 1);
    let mut expected: Vec<String> = (0..found.len() as u64).map(line).collect();
    found.sort_unstable();
    expected.sort_unstable();
    assert!(!found.is_empty() && found == expected, "{found:?} {}", cluster.logs());
}

#[test]
fn a_program_that_starts_from_a_savepoint_has_not_worked_before_its_own_epoch() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let (room, at) = (Room::new(NODE), cluster.serves(0).to_string());
    let folder = cluster.path("out").display().to_string();
    let job = ["--case", "versions", "--out", &folder, "--parallelism", "1"];
    let with = |defect: &'static str| [&["--defect", defect][..], &job].concat();
    let run =
        |command: &str, more: &[&str]| room.run(&[&[command, "--cluster", &at], more].concat());
    let first = cluster.submit(Path::new(HOSTILE), 1, &with("refusal"));
    cluster.wait_for_epochs(first, 3);
    let _ = run("stop", &[APP, "--savepoint", "kept"]).ok();

    let from = ["--name", APP, "--executors", "1", "--from", "kept", HOSTILE, "--"];
    let _ = run("submit", &[&from[..], &with("record")].concat()).ok();
    cluster.wait_for("the program has failed at a record", |_| {
        run("app", &[APP]).ok().out.contains("SIGABRT")
    });
    // A stop could commit a last epoch before the first record.
    let _ = run("kill", &[APP]).ok();
    let updated = run("update", &[&[APP, "--"][..], &job].concat()).ok();
    assert!(!updated.out.contains("quarantined"), "the savepoint had these records: {updated:?}");
    let replayed = run("quarantine", &[APP, "--replay"]).ok();
    assert!(replayed.out.contains("records replayed"), "{replayed:?}");
    run("rollback", &[APP]).refused(&["no earlier version"]);
}
