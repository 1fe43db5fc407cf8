//! Clusters of real processes must count every word once, whichever process is killed.

use std::path::Path;
use std::sync::LazyLock;

use gear_core::control::AppOutcome;
use gear_core::id::{AppId, Epoch};
use gear_tests::cluster::{self, Cluster};
use gear_tests::process::{Room, Running};
use gear_tests::words::{self, Count};

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const WORD_COUNT: &str = env!("CARGO_BIN_EXE_job_word_count");
const HOSTILE: &str = env!("CARGO_BIN_EXE_job_hostile");
/// How often a count is started before a test gives up.
const TRIES: u32 = 5;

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
fn an_executor_is_not_lost_while_a_call_of_the_job_holds_it_up() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let out = cluster.path("out").display().to_string();
    let arguments = ["--case", "stuck", "--count", "100", "--parallelism", "2", "--out", &out];
    let app = cluster.submit(Path::new(HOSTILE), 2, &arguments);
    assert_eq!(cluster.outcome(app), AppOutcome::Finished, "{}", cluster.logs());
    assert_eq!(cluster.app(app).restarts, 0, "{}", cluster.logs());
    assert!(cluster.logs().contains("has held it up for"), "{}", cluster.logs());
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

/// A text that takes a few seconds to count. Something is killed in the first one. The tests share
/// it, because it takes seconds to make.
static LONG_TEXT: LazyLock<Vec<Vec<u8>>> =
    LazyLock::new(|| (0..4).map(|seed| words::text(4_000_000, seed)).collect());
static LONG_COUNT: LazyLock<Count> = LazyLock::new(|| expected(&LONG_TEXT));

/// Starts three nodes and a word count of the long text, and calls `kill` when an epoch has
/// committed. The words must be counted once nevertheless. On a busy machine, the count may end
/// before something is killed. `kill` then returns false, and another cluster is started.
fn count_during(kill: impl Fn(&mut Cluster, AppId) -> bool) {
    for _ in 0..TRIES {
        let mut cluster = Cluster::start(NODE, 3, 3);
        let app = count_words(&mut cluster, &LONG_TEXT, 2);
        let mut has_ended = false;
        cluster.wait_for("an epoch has committed", |cluster| {
            let status = cluster.app(app);
            has_ended = status.outcome.is_some();
            has_ended || status.committed > Epoch(0)
        });
        let is_done = !has_ended && kill(&mut cluster, app);
        assert_eq!(cluster.outcome(app), AppOutcome::Finished);
        assert_counted(&cluster, &LONG_COUNT);
        if is_done {
            return;
        }
    }
    panic!("the count always ended before something was killed")
}

/// Kills one of the app's `number` processes whose names contain `name`. Returns true if the app
/// was restarted, and false if it has ended before.
fn kill_one_of(number: usize, name: &str, cluster: &mut Cluster, app: AppId) -> bool {
    let all = cluster.processes().into_iter();
    let found: Vec<_> = all.filter(|(_, called)| called.contains(name)).collect();
    if found.len() != number {
        return false;
    }
    cluster::kill(found[0].0);
    assert_eq!(cluster.outcome(app), AppOutcome::Finished);
    cluster.app(app).restarts > 0
}

#[test]
fn an_executor_that_is_killed_changes_nothing() {
    count_during(|cluster, app| kill_one_of(2, "executor ", cluster, app));
}

#[test]
fn an_app_master_that_is_killed_changes_nothing() {
    count_during(|cluster, app| kill_one_of(1, "app master ", cluster, app));
}

#[test]
fn a_node_that_is_killed_with_its_processes_changes_nothing() {
    count_during(|cluster, _| {
        let leader = cluster.leading();
        // Choose a node that runs a process of the app.
        let others = (0..3).filter(|node| *node != leader);
        let mut busy = others.map(|node| (node, cluster.children(node)));
        let Some((node, children)) = busy.find(|(_, children)| !children.is_empty()) else {
            return false;
        };
        cluster.kill_node(node);
        cluster.wait_for("the processes of the node have ended", |_| {
            children.keys().all(|pid| !cluster::is_running(*pid))
        });
        true
    });
}

#[test]
fn a_leader_that_is_killed_changes_nothing_and_comes_back() {
    count_during(|cluster, _| {
        let leader = cluster.leading();
        cluster.kill_node(leader);
        cluster.wait_for("another master leads", |cluster| {
            cluster.leader().is_some_and(|other| other != leader)
        });
        cluster.start_node(leader);
        true
    });
}
