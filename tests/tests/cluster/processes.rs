//! Clusters of real processes must count every record once, whichever process is killed.

use std::path::Path;

use gear_core::id::AppId;
use gear_core::protocol::control::AppOutcome;
use gear_tests::chaos::Endless;
use gear_tests::cluster::{self, Cluster};
use gear_tests::process::{Room, Running};
use gear_tests::words::{self, Count};

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const WORD_COUNT: &str = env!("CARGO_BIN_EXE_job_word_count");
const HOSTILE: &str = env!("CARGO_BIN_EXE_job_hostile");
const CHAOS: &str = env!("CARGO_BIN_EXE_job_chaos");

/// Writes these texts to files, and returns the input folder and the output folder.
fn write_input(cluster: &Cluster, text: &[Vec<u8>]) -> (String, String) {
    std::fs::create_dir_all(cluster.path("in")).expect("it can be made");
    for (number, text) in text.iter().enumerate() {
        std::fs::write(cluster.path(&format!("in/{number}.txt")), text).expect("it can be written");
    }
    let text = |path: &Path| path.to_str().expect("it is text").to_owned();
    (text(&cluster.path("in")), text(&cluster.path("out")))
}

/// Submits a word count of these texts that runs on `executors` executors.
fn count_words(cluster: &mut Cluster, text: &[Vec<u8>], executors: u32) -> AppId {
    let (input, output) = write_input(cluster, text);
    let arguments = [&*input, "--out", &output, "--parallelism", "2", "--epoch-interval", "100ms"];
    cluster.submit(Path::new(WORD_COUNT), executors, &arguments)
}

/// The counts of the words in these texts.
fn expected(text: &[Vec<u8>]) -> Count {
    words::count(text.iter().map(Vec::as_slice))
}

fn assert_counted(cluster: &Cluster, expected: &Count) {
    let wrong = words::differences(&words::lines(&cluster.path("out")), expected);
    assert!(wrong.is_empty(), "{wrong:#?} {}", cluster.logs());
}

#[test]
fn one_node_counts_words() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let text = [words::text(200_000, 1), words::text(100_000, 2)];
    let app = count_words(&mut cluster, &text, 2);
    assert_eq!(cluster.outcome(app), AppOutcome::Finished);
    assert_counted(&cluster, &expected(&text));
    assert_eq!(cluster.stop_node(0), Some(0));
}

#[test]
fn a_slow_call_is_named_in_the_log_of_its_process() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let [out, end] = ["out", "end"].map(|name| cluster.path(name).display().to_string());
    let arguments = ["--case", "slow", "--path", &end, "--count", "100", "--parallelism", "1"];
    let arguments = [&arguments[..], &["--out", &out]].concat();
    let app = cluster.submit(Path::new(HOSTILE), 1, &arguments);
    let message = "a call of `numbers` (task 0) has been running for more than";
    cluster.wait_for("the call is named", |cluster| cluster.logs().contains(message));
    std::fs::write(cluster.path("end"), "").expect("it can be written");
    assert_eq!(cluster.outcome(app), AppOutcome::Finished, "{}", cluster.logs());
}

#[test]
fn a_job_is_submitted_from_the_command_line() {
    let cluster = Cluster::start(NODE, 3, 1);
    let text = [words::text(100_000, 3)];
    let (input, output) = write_input(&cluster, &text);
    // Submit to a node that is not the master, so the master has to fetch the binary from it.
    let at = cluster.serves(2).to_string();
    let room = Room::new(NODE);
    let submitted = room.run(&[
        "submit",
        "--cluster",
        &at,
        "--json",
        "--wait",
        "--executors",
        "2",
        WORD_COUNT,
        "--",
        &input,
        "--out",
        &output,
        "--parallelism",
        "2",
        "--epoch-interval",
        "100ms",
    ]);
    let submitted = submitted.ok();
    // The answer to the submission is followed by the app as it has ended.
    let answers = serde_json::Deserializer::from_str(&submitted.out).into_iter();
    let answers: Vec<serde_json::Value> = answers.map(|it| it.expect("it is JSON")).collect();
    assert_eq!(answers[1]["app"], answers[0]["app"]);
    assert_eq!(answers[1]["state"], "finished", "{}", cluster.logs());
    assert_counted(&cluster, &expected(&text));
    let other = room.run(&["submit", "--cluster", &at, NODE]);
    other.refused(&["Usage:"]);
    let script = room.path("job.sh");
    room.write("job.sh", "#!/bin/sh\n");
    let script = room.run(&["submit", "--cluster", &at, script.to_str().expect("it is text")]);
    script.refused(&["not a program"]);
}

#[test]
fn a_user_who_waits_for_an_app_learns_why_it_has_failed() {
    let cluster = Cluster::start(NODE, 1, 1);
    let (at, out) = (cluster.serves(0).to_string(), cluster.path("out").display().to_string());
    let job = ["--case", "bad", "--on-bad-record", "fail", "--out", &out];
    let submit = ["submit", "--cluster", &at, "--wait", HOSTILE, "--"];
    let failed = Room::new(NODE).run(&[&submit[..], &job].concat());
    assert_eq!(failed.code, Some(1), "{failed:?}");
    // Each task has a bad record, and either may be the first to fail.
    let reasons = ["`refuse`: 7 is refused", "`panic`: 8 panics"];
    assert!(reasons.iter().any(|reason| failed.err.contains(reason)), "{failed:?}");
    failed.says(&["`numbers` (task ", "a record at generated ", "--on-bad-record keep"]);
}

#[test]
fn a_log_that_is_followed_shows_what_happens_later() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let (at, out) = (cluster.serves(0).to_string(), cluster.path("out").display().to_string());
    let app = cluster.submit(Path::new(HOSTILE), 1, &["--case", "endless", "--out", &out]);
    cluster.wait_for_epochs(app, 1);
    let room = Room::new(NODE);
    let mut logs = room.start(&["logs", &app.0.to_string(), "--follow", "--cluster", &at]);
    let shows = |logs: &Running, text: &str| logs.out().contains(text);
    cluster.wait_for("the log is shown", |_| shows(&logs, "== "));
    assert!(!shows(&logs, "is lost"), "{}", logs.out());
    let children = cluster.children(0);
    let executor = children.iter().find(|(_, name)| name.contains("executor "));
    cluster::kill(*executor.expect("the job runs").0);
    cluster.wait_for("the loss is shown", |_| shows(&logs, "is lost"));
    assert!(!logs.has_ended(), "{}", logs.err());
}

#[test]
fn three_nodes_count_words() {
    let mut cluster = Cluster::start(NODE, 3, 3);
    let text = [words::text(200_000, 1), words::text(100_000, 2)];
    let app = count_words(&mut cluster, &text, 3);
    assert_eq!(cluster.outcome(app), AppOutcome::Finished);
    assert_counted(&cluster, &expected(&text));
}

/// Kills a process whose name contains `name`, while three nodes run a job.
fn kill_one(name: &str) {
    let mut cluster = Cluster::start(NODE, 3, 3);
    let job = Endless::start(&mut cluster, CHAOS);
    let restarts = cluster.app(job.app).restarts;
    cluster.wait_for("the process is killed", |cluster| {
        let found = cluster.processes().into_iter().find(|(_, called)| called.contains(name));
        found.map(|(pid, _)| cluster::kill(pid)).is_some()
    });
    cluster.wait_for("it is replaced", |cluster| cluster.app(job.app).restarts > restarts);
    job.assert_exact(&mut cluster);
}

#[test]
fn an_executor_that_is_killed_changes_nothing() {
    kill_one("executor ");
}

#[test]
fn an_app_master_that_is_killed_changes_nothing() {
    kill_one("app master ");
}

#[test]
fn a_leader_that_is_killed_changes_nothing_and_comes_back() {
    let mut cluster = Cluster::start(NODE, 3, 3);
    let job = Endless::start(&mut cluster, CHAOS);
    let leader = cluster.leading();
    cluster.kill_node(leader);
    cluster.wait_for("another master leads", |cluster| {
        cluster.leader().is_some_and(|other| other != leader)
    });
    cluster.start_node(leader);
    job.assert_exact(&mut cluster);
}
