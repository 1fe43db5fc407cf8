//! Nodes with full disks. Requests get an error that says so, nothing that was acknowledged is
//! lost, and everything continues when there is room again.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use gear_core::id::{AppId, Epoch};
use gear_core::protocol::control::{AppOutcome, AppSpec, ClientRequest, Reply, Resources};
use gear_tests::chaos::Endless;
use gear_tests::chaos::job::Options;
use gear_tests::cluster::Cluster;
use gear_tests::process::Room;
use gear_tests::system::SmallDisk;

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const JOB: &str = env!("CARGO_BIN_EXE_job_chaos");
/// How long a disk stays full: longer than all bounded retries take together.
const FULL: Duration = Duration::from_secs(20);

/// Starts a node whose disks are already mounted.
fn start(cluster: &mut Cluster) -> usize {
    let node = if cluster.is_empty() { cluster.add() } else { 0 };
    cluster.start_node(node);
    cluster.wait_for("the node is ready", |cluster| cluster.is_ready(node));
    node
}

fn committed(cluster: &mut Cluster, app: AppId) -> Epoch {
    let status = cluster.app(app);
    assert_eq!(status.outcome, None, "{}", cluster.logs());
    status.committed
}

#[test]
fn an_app_waits_for_room_in_the_checkpoint_store_and_loses_nothing() {
    let mut cluster = Cluster::new(NODE, 1);
    let Some(disk) = SmallDisk::at(&cluster.path("checkpoints"), "16m") else { return };
    start(&mut cluster);
    let job = Endless::start(&mut cluster, JOB);
    disk.fill();
    sleep(FULL);
    let stood = committed(&mut cluster, job.app);
    sleep(Duration::from_secs(1));
    assert_eq!(committed(&mut cluster, job.app), stood, "no epoch can commit on a full disk");
    for part in ["No space left", "the epoch waits until it is taken"] {
        cluster.wait_for(part, |cluster| cluster.logs().contains(part));
    }
    let logs = cluster.logs();
    // No task may fail because of the full disk.
    assert!(!logs.contains("start again when the store works"), "{logs}");
    assert!(logs.len() < 1 << 20, "a full disk makes {} bytes of logs", logs.len());
    disk.make_room();
    job.assert_exact(&mut cluster);
}

#[test]
fn a_node_without_room_refuses_what_it_cannot_keep_and_comes_back_with_what_it_has() {
    let mut cluster = Cluster::new(NODE, 1);
    let node = cluster.add();
    // There is room for the job's binary and the masters' state, but not for another binary.
    let size = (fs::metadata(JOB).expect("it is built").len() >> 20) + 24;
    let place = cluster.path("node-0");
    let Some(disk) = SmallDisk::at(&place, &format!("{size}m")) else { return };
    start(&mut cluster);
    let job = Endless::start(&mut cluster, JOB);
    disk.fill();
    // Another binary that the node does not have: the old one with a few more bytes.
    let room = Room::new(NODE);
    let other = room.path("other");
    fs::copy(JOB, &other).expect("there is room in the other folder");
    let mut file = fs::OpenOptions::new().append(true).open(&other).expect("it is there");
    std::io::Write::write_all(&mut file, b"more").expect("there is room");
    let at = cluster.serves(node).to_string();
    let submit = ["submit", "--cluster", &at, other.to_str().expect("it is text")];
    room.run(&submit).refused(&["No space left", "make room", "node-0"]);
    // Submit apps until the masters' file has used up its reserved space. The apps wait for a node
    // that does not exist.
    let mut kept = Vec::new();
    cluster.wait_for("the masters cannot keep more", |cluster| {
        let spec = AppSpec {
            name: format!("waits-{}", kept.len()),
            arguments: vec!["x".repeat(8 << 10)],
            binary: vec![0; 32],
            labels: [("place".to_owned(), "nowhere".to_owned())].into(),
            executors: 1,
            executor: Resources { slots: 1, memory: 1 << 20 },
            strategy: "spread".into(),
            ..AppSpec::default()
        };
        let reply = cluster.try_request(node, &ClientRequest::Submit(spec.into()));
        if let Some(Reply::Submitted { app }) = reply {
            kept.push(app);
        }
        let logs = cluster.logs();
        let parts = ["masters.redb", "No space left", "make room", "until the disk can be written"];
        parts.iter().all(|part| logs.contains(part))
    });
    let logs = cluster.logs();
    assert!(logs.len() < 1 << 20, "a full disk makes {} bytes of logs", logs.len());
    disk.make_room();
    assert!(!cluster.has_ended(node), "{}", cluster.logs());
    cluster.wait_for("the master leads again without a restart", |cluster| {
        matches!(
            cluster.try_request(node, &ClientRequest::Apps),
            Some(Reply::Apps { stale: false, .. })
        )
    });
    for app in &kept {
        assert_eq!(cluster.app(*app).outcome, None, "an acknowledged app must still exist");
    }
    cluster.kill_node(node);
    start(&mut cluster);
    for app in kept {
        assert_eq!(cluster.app(app).outcome, None, "an acknowledged app must still exist");
    }
    job.assert_exact(&mut cluster);
}

/// A disk that takes no new file must not end an app, however often a process fails to start there.
#[test]
fn an_app_waits_for_a_node_that_cannot_write_logs() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let logs = cluster.data(0).join("logs");
    fs::remove_dir(&logs).expect("no process has run yet");
    fs::write(&logs, "").expect("it is ours");
    let out = cluster.path("out").display().to_string();
    let options = Options { count: 2_000, rate: 2_000, seed: 8, out };
    let app = cluster.submit(Path::new(JOB), 2, &options.arguments(2, "200ms"));
    cluster.wait_for("the app says what it waits for", |cluster| {
        let waiting = cluster.app(app).waiting;
        waiting.contains("cannot run processes now") && waiting.contains("no log can be written")
    });
    fs::remove_file(&logs).expect("it is ours");
    fs::create_dir(&logs).expect("it is ours");
    assert_eq!(cluster.outcome(app), AppOutcome::Finished, "{}", cluster.logs());
}
