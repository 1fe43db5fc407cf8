//! A node of the present version opens the data folder and the checkpoint store that a release
//! has written, and apps continue from there. The scripts in `tests/upgrade` have made the files.

use std::fs;
use std::path::Path;
use std::process::Command;

use gear_core::id::AppId;
use gear_core::protocol::control::{AppOutcome, ClientRequest, Reply};
use gear_tests::cluster::Cluster;
use gear_tests::released::{LATER_RELEASES, corrected};
use gear_tests::rest;

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const JOB: &str = env!("CARGO_BIN_EXE_job_released");
const OPERATORS: &str = env!("CARGO_BIN_EXE_job_operators");

/// Runs a command of `gear-node`, and returns its output.
fn gear(cluster: &Cluster, command: &str, arguments: &[&str]) -> String {
    let at = cluster.serves(0).to_string();
    let output = Command::new(NODE)
        .args([command, "--cluster", &at])
        .args(arguments)
        .output()
        .expect("the program can be run");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{command}: {}{}", text(&output.stderr), cluster.logs());
    text(&output.stdout)
}

fn unpack(fixture: &str, to: &Path) {
    let path = gear_tests::root().join(format!("tests/fixtures/released/{fixture}.tar.gz"));
    fs::create_dir_all(to).expect("there is room");
    let status = Command::new("tar").arg("-xzf").arg(path).arg("-C").arg(to).status();
    assert!(status.expect("the command `tar` could not be started").success());
}

/// The lines below a folder of results, without hidden files.
fn lines(folder: &Path) -> Vec<String> {
    let mut files = Vec::new();
    gear_tests::walk_all(folder, &mut files);
    let is_hidden = |path: &Path| {
        let inner = path.strip_prefix(folder).expect("it is below");
        inner.iter().any(|part| part.to_string_lossy().starts_with('.'))
    };
    files.retain(|path| !is_hidden(path));
    let texts = files.iter().map(|path| fs::read_to_string(path).expect("it is text"));
    let mut lines: Vec<String> =
        texts.flat_map(|text| text.lines().map(str::to_owned).collect::<Vec<_>>()).collect();
    lines.sort_unstable();
    lines
}

#[test]
fn masters_open_an_earlier_disk_and_apps_continue_from_its_checkpoints() {
    let mut cluster = Cluster::new(NODE, 1);
    let node = cluster.add();
    unpack("cluster", &cluster.path(""));
    unpack("events-finished", &cluster.path("expected"));
    fs::rename(cluster.path("node"), cluster.data(node)).expect("the fixture has a node");
    cluster.start_node(node);
    cluster.wait_for("the node is ready", |cluster| cluster.is_ready(node));
    assert_eq!(cluster.app(AppId(1)).outcome, Some(AppOutcome::Stopped));
    assert_eq!(cluster.app(AppId(2)).outcome, Some(AppOutcome::Killed));
    let apps = rest::get(cluster.serves(node), "/api/v1/apps").expect("it answers").to_string();
    assert!(apps.contains("stopped") && apps.contains("killed"), "{apps}");
    assert!(gear(&cluster, "savepoint", &["stopped"]).contains("earlier"));

    // Each app continues from its last epoch, in the same output folder.
    for (number, app) in [(3, "stopped"), (4, "killed")] {
        gear(&cluster, "savepoint", &[app, "last"]);
        let from = format!("app-{}/savepoints/last", number - 2);
        let out = format!("out/{app}");
        let arguments = ["--name", app, "--executors", "3", "--from", &from, JOB, "--"];
        let own = ["--events", "20000", "--out", &out];
        gear(&cluster, "submit", &[&arguments[..], &own[..]].concat());
        let outcome = cluster.outcome(AppId(number));
        assert_eq!(outcome, AppOutcome::Finished, "{}", cluster.logs());
        for sink in ["minutes", "regular", "texts", "total", "windows", "words"] {
            let expected = lines(&cluster.path("expected/out").join(sink));
            assert!(!expected.is_empty(), "{sink}");
            assert!(lines(&cluster.path(&out).join(sink)) == expected, "{sink} of {app}");
        }
    }
}

/// The apps `held` and `part` still ran when their node was killed. Their binaries are not there.
#[test]
fn a_held_app_a_replaced_part_and_a_failed_app_of_the_sixth_release_are_kept() {
    let mut cluster = Cluster::new(NODE, 1);
    let node = cluster.add();
    unpack("200734c2/masters", &cluster.path(""));
    unpack("events-finished", &cluster.path("expected"));
    fs::rename(cluster.path("node"), cluster.data(node)).expect("the fixture has a node");
    cluster.start_node(node);
    cluster.wait_for("the node is ready", |cluster| cluster.is_ready(node));
    let failed = cluster.app(AppId(1)).outcome;
    let says = |reason: &String| reason.contains("could not be processed by `parse`");
    assert!(matches!(&failed, Some(AppOutcome::Failed { reason }) if says(reason)), "{failed:?}");
    let part = cluster.app(AppId(4)).spec.part.expect("a part was replaced");
    assert_eq!(Vec::from_iter(part.processors), ["words"]);

    let update = |cluster: &mut Cluster, app: &str, rate: &str| {
        let out = format!("out/{app}");
        let own = ["--events=20000", "--key-groups=8", "--rate", rate, "--out", &out];
        let said = gear(cluster, "update", &[&[app, "--json", JOB, "--"], &own[..]].concat());
        let said: serde_json::Value = serde_json::from_str(&said).expect("it is JSON");
        AppId(said["app"].as_u64().expect("it has a number"))
    };
    let held = update(&mut cluster, "held", "4");
    let range = cluster.app(held).spec.range().expect("it scales itself");
    assert_eq!((range.min, range.max), (1, 3));
    assert_eq!(cluster.request(&ClientRequest::Held), Reply::Held([held].into()));

    for app in ["held", "part"] {
        let last = update(&mut cluster, app, "0");
        assert_eq!(cluster.outcome(last), AppOutcome::Finished, "{}", cluster.logs());
        for sink in ["minutes", "regular", "texts", "total", "windows", "words"] {
            let expected = lines(&cluster.path("expected/out").join(sink));
            let found = lines(&cluster.path("out").join(app).join(sink));
            assert!(!expected.is_empty() && found == expected, "{sink} of {app}");
        }
    }
}

#[test]
fn every_keyed_operator_continues_from_a_savepoint_and_an_epoch_of_the_later_releases() {
    LATER_RELEASES.into_iter().for_each(continue_every_keyed_operator);
}

fn continue_every_keyed_operator(release: &str) {
    let mut cluster = Cluster::new(NODE, 1);
    let node = cluster.add();
    unpack(&format!("{release}/cluster"), &cluster.path(""));
    unpack(&format!("{release}/expected"), &cluster.path("expected"));
    fs::rename(cluster.path("node"), cluster.data(node)).expect("the fixture has a node");
    cluster.start_node(node);
    cluster.wait_for("the node is ready", |cluster| cluster.is_ready(node));
    assert_eq!(cluster.app(AppId(1)).outcome, Some(AppOutcome::Stopped));
    assert_eq!(cluster.app(AppId(2)).outcome, Some(AppOutcome::Killed));
    gear(&cluster, "savepoint", &["killed", "last"]);

    let expected = fs::read_to_string(cluster.path("expected/all.txt")).expect("it is there");
    // What these sinks get depends on the machine's clock.
    let is_certain = |name: &&str| !name.starts_with("wall-");
    for (number, app, from) in [(3, "stopped", "earlier"), (4, "killed", "last")] {
        let out = format!("out/{app}");
        let arguments = ["--name", app, "--executors", "2", "--from", from, OPERATORS, "--"];
        // The input has late records on purpose.
        gear(&cluster, "submit", &[&arguments[..], &["--keep-late", "--out", &out]].concat());
        assert_eq!(cluster.outcome(AppId(number)), AppOutcome::Finished, "{}", cluster.logs());
        let folder = cluster.path(&out);
        let sinks = fs::read_dir(&folder).expect("the app has output").flatten();
        let sinks: Vec<String> = sinks.map(|it| it.file_name().display().to_string()).collect();
        let mut found = Vec::new();
        for sink in sinks.iter().map(String::as_str).filter(is_certain) {
            found.extend(lines(&folder.join(sink)).iter().map(|line| format!("{sink} {line}")));
        }
        found.sort_unstable();
        let expected = corrected(release, &expected, &found).into_iter().filter(is_certain);
        assert_eq!(found, expected.collect::<Vec<_>>(), "{app} of {release}");
    }
}
