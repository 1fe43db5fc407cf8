//! An app on a cluster of real processes gets versions with defects. It goes on, and loses nothing.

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
    returned.refused(&["before its first epoch", "SIGABRT", "`words` continues as app"]);

    let refuses = update("refusal").ok();
    assert!(refuses.out.contains("it has quarantined"), "{refuses:?}");
    let _ = run("rollback", &[]).ok();
    let replayed = run("quarantine", &["--replay"]).ok();
    assert!(replayed.out.contains("records replayed"), "{replayed:?}");
    let _ = run("stop", &[]).ok();

    let mut found = words::lines(&out);
    let line = |number: u64| format!("{number}\t{}", number / 10 + 1);
    let mut expected: Vec<String> = (0..found.len() as u64).map(line).collect();
    found.sort_unstable();
    expected.sort_unstable();
    assert!(!found.is_empty() && found == expected, "{found:?} {}", cluster.logs());
}
