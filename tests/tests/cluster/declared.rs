//! Apps and voters that are declared, as a deployment pipeline or Kubernetes does it.

use std::fs;
use std::path::Path;

use gear_tests::cluster::Cluster;
use gear_tests::process::{Ended, Room};
use gear_tests::{rest, words};

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const HOSTILE: &str = env!("CARGO_BIN_EXE_job_hostile");
const APP: &str = "words";

fn run(cluster: &Cluster, command: &str, more: &[&str]) -> Ended {
    let at = cluster.serves(0).to_string();
    Room::new(NODE).run(&[&[command, "--cluster", &at], more].concat())
}

fn apply(cluster: &Cluster, options: &[&str], arguments: &[&str]) -> Ended {
    let out = cluster.path("out").display().to_string();
    let job = ["--name", APP, HOSTILE, "--", "--case", "versions", "--out", &out];
    run(cluster, "apply", &[options, &job, arguments].concat())
}

fn says(ended: Ended, text: &str) {
    let ended = ended.ok();
    assert!(ended.out.contains(text), "{text}: {ended:?}");
}

fn assert_exact(out: &Path) {
    let mut found = words::lines(out);
    let line = |number: u64| format!("{number}\t{}", number / 10 + 1);
    let mut expected: Vec<String> = (0..found.len() as u64).map(line).collect();
    found.sort_unstable();
    expected.sort_unstable();
    assert!(!found.is_empty() && found == expected, "{found:?}");
}

#[test]
fn apply_does_what_is_needed_and_each_record_counts_once() {
    let cluster = Cluster::start(NODE, 1, 1);
    let one = ["--parallelism", "1"];
    says(apply(&cluster, &["--dry-run"], &one), "would be submitted");
    apply(&cluster, &["--dry-run", "--memory=100G"], &one).refused(&["would not run"]);
    apply(&cluster, &["--dry-run", "--from=nothing"], &one).refused(&["`nothing`"]);
    run(&cluster, "app", &[APP]).refused(&[APP]);
    says(apply(&cluster, &[], &one), "is being submitted, as app 1");
    says(apply(&cluster, &[], &one), "is unchanged: app 1");
    says(apply(&cluster, &["--dry-run"], &["--parallelism", "2"]), "would be scaled");
    says(apply(&cluster, &[], &["--parallelism", "2"]), "~ tasks: 1 -> 2");
    says(apply(&cluster, &[], &[]), "is unchanged");
    for arguments in [&["--parallelism-of=count=3"][..], &[]] {
        says(apply(&cluster, &[], arguments), "is being scaled, as app 2");
        says(apply(&cluster, &[], arguments), "is unchanged: app 2");
    }

    apply(&cluster, &[], &["--defect", "state"]).refused(&["`count`", "--drop-state"]);
    apply(&cluster, &[], &["--defect", "record"]).refused(&["SIGABRT", "continues as app"]);
    says(apply(&cluster, &[], &[]), "is unchanged");

    let _ = run(&cluster, "stop", &[APP]).ok();
    says(apply(&cluster, &[], &[]), "is being resumed from its state");
    let _ = run(&cluster, "stop", &[APP]).ok();
    // Its first epoch may commit before the first record.
    for _ in 0..2 {
        apply(&cluster, &[], &["--defect", "record"]).refused(&["SIGABRT"]);
    }
    let _ = apply(&cluster, &[], &[]).ok();
    says(run(&cluster, "incidents", &[]), "`words` was started as app 1");
    says(run(&cluster, "stop", &["--if-running", APP]), "has stopped");
    for app in [APP, "1", "unknown"] {
        says(run(&cluster, "stop", &["--if-running", app]), "does not run");
    }
    assert_exact(&cluster.path("out"));
}

#[test]
fn an_app_that_has_finished_needs_no_other_size() {
    let cluster = Cluster::start(NODE, 1, 1);
    let out = cluster.path("out").display().to_string();
    let job = ["--wait", HOSTILE, "--", "--case=bad", "--count=10", "--on-bad-record=keep"];
    for (tasks, done) in [("1", "is being submitted"), ("2", "is unchanged")] {
        let options = ["--out", &out, "--parallelism", tasks];
        says(run(&cluster, "apply", &[&job[..], &options].concat()), done);
    }
}

#[test]
fn the_results_of_an_app_that_has_finished_are_not_taken_for_those_of_new_input() {
    let cluster = Cluster::start(NODE, 1, 1);
    let [input, out] = ["in", "out"].map(|it| cluster.path(it).display().to_string());
    fs::create_dir(&input).expect("there is room");
    fs::write(format!("{input}/a"), "1\n").expect("there is room");
    let job = ["--wait", HOSTILE, "--", "--case=splits", "--path", &input, "--out", &out];
    says(run(&cluster, "apply", &job), "is being submitted");
    says(run(&cluster, "apply", &job), "is unchanged");
    fs::write(format!("{input}/b"), "2\n").expect("there is room");
    run(&cluster, "apply", &job).refused(&["in/b` is new", "gear-node submit"]);
    let declared = run(&cluster, "apply", &job[1..]).ok();
    assert!(declared.err.contains("in/b` is new"), "{declared:?}");
    fs::remove_file(format!("{input}/b")).expect("it is ours");
    says(run(&cluster, "apply", &job), "is unchanged");
    // Without the commit log, nothing shows which input the results are of.
    fs::remove_dir_all(cluster.path("checkpoints/apps")).expect("it is ours");
    run(&cluster, "apply", &job).refused(&["it is not known whether its input has changed"]);
}

#[test]
fn an_app_fails_whose_results_lack_records_that_it_has_refused() {
    let cluster = Cluster::start(NODE, 1, 1);
    let out = cluster.path("out").display().to_string();
    let job = ["--wait", HOSTILE, "--", "--case=bad", "--count=10", "--out", &out];
    run(&cluster, "apply", &job).refused(&["in the quarantine: 2 in all", "--on-bad-record keep"]);
}

#[test]
fn after_the_masters_have_lost_their_data_only_the_newest_state_counts() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let _ = apply(&cluster, &[], &[]).ok();
    let mut options: &[&str] = &[];
    for (folder, name, from) in
        [("job-words.1", "a", &["--from=a"]), ("job-words.2", "b", &["--from=b"])]
    {
        let _ = run(&cluster, "stop", &[APP]).ok();
        cluster.kill_node(0);
        fs::remove_dir_all(cluster.data(0)).expect("it was there");
        cluster.start_node(0);
        cluster.wait_for("it is ready", |cluster| cluster.is_ready(0));
        apply(&cluster, options, &[]).refused(&[&format!("gear-node savepoint {folder} NAME")]);
        let _ = run(&cluster, "savepoint", &[folder, name]).ok();
        options = from;
        let _ = apply(&cluster, options, &[]).ok();
    }
    let _ = run(&cluster, "stop", &[APP]).ok();
    assert_exact(&cluster.path("out"));
}

#[test]
fn of_several_commands_at_once_one_acts_and_all_succeed() {
    let cluster = Cluster::start(NODE, 1, 1);
    let steps =
        [("300ms", 1, "is being submitted"), ("200ms", 1, "updated"), ("200ms", 2, "scaled")];
    for (interval, tasks, done) in steps {
        let tasks = format!("--parallelism-of=count={tasks}");
        let arguments = ["--parallelism=1", &tasks, "--epoch-interval", interval];
        let one = || apply(&cluster, &[], &arguments).ok();
        let all = std::thread::scope(|scope| {
            [(); 3].map(|()| scope.spawn(one)).map(|it| it.join().expect("it succeeds").out)
        });
        let count = |text: &str| all.iter().filter(|it| it.contains(text)).count();
        assert_eq!((count(done), count("is unchanged")), (1, 2), "{all:?}");
    }
    let _ = run(&cluster, "stop", &[APP]).ok();
    assert_exact(&cluster.path("out"));
}

#[test]
fn named_voters_lose_their_disks_one_after_the_other() {
    let mut cluster = Cluster::new(NODE, 3);
    let nodes = [(); 4].map(|()| cluster.add());
    let voters = [0, 1, 2].map(|node| cluster.listens(node).to_string()).join(",");
    cluster.set_variable("GEAR_NODE_VOTERS", &voters);
    nodes.iter().rev().for_each(|node| cluster.start_node(*node));
    cluster.wait_for("all are ready", |cluster| nodes.iter().all(|it| cluster.is_ready(*it)));
    says(apply(&cluster, &[], &["--parallelism", "2"]), "is being submitted");

    for node in [0, 1, 2] {
        let (lost, _) = cluster.identity(node).expect("it belongs to the cluster");
        cluster.kill_node(node);
        fs::remove_dir_all(cluster.data(node)).expect("it was there");
        cluster.start_node(node);
        let at = cluster.serves(node);
        cluster.wait_for("it is ready", |_| rest::get(at, "/ready").is_some());
        let (new, _) = cluster.identity(node).expect("it belongs to the cluster");
        let voters = run(&cluster, "voters", &["--json"]).ok().out;
        assert!(voters.contains(&new.0.to_string()), "{voters}");
        assert!(!voters.contains(&lost.0.to_string()), "{voters}");
    }
    says(apply(&cluster, &[], &[]), "is unchanged: app 1");
    let _ = run(&cluster, "stop", &[APP]).ok();
    assert_exact(&cluster.path("out"));
}

#[test]
fn a_store_that_was_emptied_on_purpose_ends_its_apps_and_not_the_node() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    says(apply(&cluster, &[], &["--parallelism", "1"]), "is being submitted");
    cluster.wait_for_epochs(gear_core::id::AppId(1), 1);
    assert_eq!(cluster.stop_node(0), Some(0));
    fs::remove_dir_all(cluster.path("checkpoints")).expect("it was there");
    fs::create_dir(cluster.path("checkpoints")).expect("there is room");
    cluster.start_node(0);
    cluster.wait_for("the node refuses", |cluster| cluster.has_ended(0));
    assert!(cluster.logs().contains("--accept-empty-store"), "{}", cluster.logs());

    cluster.set_options(0, &["--accept-empty-store"]);
    cluster.start_node(0);
    cluster.wait_for("the app is killed", |cluster| cluster.logs().contains("was killed, because"));
    let _ = cluster.outcome(gear_core::id::AppId(1));
    apply(&cluster, &[], &[]).refused(&["is gone", "submit the job again"]);
}
