//! What operators do to nodes: start them, stop them and start them again.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use gear_core::id::Epoch;
use gear_core::protocol::control::{ClientRequest, ClusterStatus, Reply};
use gear_tests::chaos::Endless;
use gear_tests::chaos::job::Options;
use gear_tests::cluster::{Cluster, is_running};

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
/// A job that lasts longer than the test.
const JOB: &str = env!("CARGO_BIN_EXE_job_chaos");
/// How long a node may take to end if it waits for nothing, on a slow machine. This is less than
/// the 20 s for which it would let its work move to other nodes.
const AT_ONCE: Duration = Duration::from_secs(15);

fn status(cluster: &mut Cluster) -> ClusterStatus {
    match cluster.request(&ClientRequest::Cluster) {
        Reply::Cluster(status) => status,
        other => panic!("the masters have answered something else: {other:?}"),
    }
}

#[test]
fn a_node_that_is_told_to_end_gives_its_work_away_and_takes_some_when_it_is_back() {
    let mut cluster = Cluster::start(NODE, 2, 1);
    let job = Endless::start(&mut cluster, JOB);
    cluster.wait_for("the node has work", |cluster| !cluster.children(1).is_empty());
    assert_eq!(cluster.stop_node(1), Some(0));
    for text in ["it moves its work to", "its work has moved to others"] {
        assert!(cluster.logs().contains(text), "{text}");
    }
    let (node, _) = cluster.identity(1).expect("it has started");
    assert!(status(&mut cluster).workers[&node].drains, "the node must get no new work");
    cluster.start_node(1);
    cluster.wait_for("the node accepts work again", |cluster| {
        let worker = &status(cluster).workers[&node];
        worker.alive && !worker.drains
    });
    job.assert_exact(&mut cluster);
}

#[test]
fn a_drain_that_somebody_asked_for_stays() {
    let mut cluster = Cluster::start(NODE, 2, 1);
    let (node, _) = cluster.identity(1).expect("it has started");
    assert_eq!(cluster.request(&ClientRequest::Drain { node, drains: true }), Reply::Done);
    assert_eq!(cluster.stop_node(1), Some(0));
    cluster.start_node(1);
    cluster.wait_for("the node is ready again", |cluster| cluster.is_ready(1));
    std::thread::sleep(Duration::from_millis(500));
    assert!(status(&mut cluster).workers[&node].drains);
}

/// The arguments of a job that lasts longer than every test.
fn lasting(cluster: &Cluster) -> Vec<String> {
    let out = cluster.path("out").display().to_string();
    Options { count: 1_000_000, rate: 1_000, seed: 6, out }.arguments(2, "100ms")
}

/// Returns a page of a node.
fn get(cluster: &Cluster, node: usize, path: &str) -> String {
    let mut stream = TcpStream::connect(cluster.serves(node)).expect("it serves");
    let token = gear_tests::owner::authorization(cluster.serves(node));
    write!(stream, "GET {path} HTTP/1.0\r\n{token}\r\n").expect("it listens");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    answer
}

#[test]
fn a_node_tells_how_long_records_take_and_alone_waits_for_nothing_at_its_end() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let arguments = lasting(&cluster);
    cluster.submit(Path::new(JOB), 2, &arguments);
    cluster.wait_for("there is a histogram of latency", |cluster| {
        get(cluster, 0, "/metrics").contains("gear_task_latency_seconds_bucket{app=\"1\",")
    });
    let began = Instant::now();
    assert_eq!(cluster.stop_node(0), Some(0));
    assert!(cluster.logs().contains("no other node takes its work"), "{}", cluster.logs());
    assert!(began.elapsed() < AT_ONCE, "{:?}", began.elapsed());
}

/// What a node reports after it has waited for its work to move.
const WAITED: &str = "the node is leaving the cluster";

/// Starts two nodes and a job that can run only on the second one. So its work cannot move,
/// although another node accepts work.
fn with_work_that_cannot_move() -> Cluster {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let node = cluster.add();
    cluster.set_options(node, &["--label", "place=here"]);
    cluster.start_node(node);
    cluster.wait_for("the node is ready", |cluster| cluster.is_ready(node));
    let arguments = lasting(&cluster);
    let app = cluster.submit_to(&[("place", "here")], Path::new(JOB), 2, &arguments);
    cluster.wait_for("an epoch has committed", |cluster| cluster.app(app).committed > Epoch(0));
    cluster
}

#[test]
fn a_second_signal_ends_a_node_that_waits_for_its_work_to_move() {
    for second in ["TERM", "INT"] {
        let mut cluster = with_work_that_cannot_move();
        let runs = cluster.children(1);
        assert_eq!(runs.len(), 3, "{runs:?}");
        cluster.signal(1, "TERM");
        cluster.wait_for("it drains", |cluster| cluster.logs().contains("told to end"));
        std::thread::sleep(Duration::from_secs(1));
        assert!(
            !cluster.has_ended(1),
            "the node must wait for its work to move: {}",
            cluster.logs()
        );
        let began = Instant::now();
        assert_eq!(cluster.end_node(1, second), Some(0), "{}", cluster.logs());
        let took = began.elapsed();
        assert!(took < AT_ONCE, "SIG{second} took {took:?}: {}", cluster.logs());
        assert!(!cluster.logs().contains(WAITED), "{}", cluster.logs());
        cluster.wait_for("the processes of the node have ended", |_| {
            !runs.keys().any(|pid| is_running(*pid))
        });
    }
}

#[test]
fn an_interrupt_alone_ends_a_node_at_once() {
    let mut cluster = with_work_that_cannot_move();
    let began = Instant::now();
    assert_eq!(cluster.end_node(1, "INT"), Some(0), "{}", cluster.logs());
    let took = began.elapsed();
    assert!(took < AT_ONCE, "it took {took:?}: {}", cluster.logs());
    assert!(!cluster.logs().contains(WAITED), "{}", cluster.logs());
}

#[test]
fn what_a_killed_node_has_left_is_ended_when_it_starts_again() {
    let mut cluster = Cluster::new(NODE, 1);
    let node = cluster.add();
    cluster.set_options(node, &["--cgroups", "auto"]);
    cluster.start_node(node);
    cluster.wait_for("the node is ready", |cluster| cluster.is_ready(node));
    if !cluster.logs().contains("jobs' processes get control groups in") {
        gear_tests::skip("the node cannot create control groups here");
        return;
    }
    let arguments = lasting(&cluster);
    let app = cluster.submit(Path::new(JOB), 2, &arguments);
    cluster.wait_for("an epoch has committed", |cluster| cluster.app(app).committed > Epoch(0));
    let runs = cluster.children(node);
    let groups: BTreeSet<_> = runs.keys().map(|pid| group(*pid)).collect();
    assert_eq!(
        (runs.len(), groups.len()),
        (3, 3),
        "each process must have a control group of its own: {groups:?}"
    );
    // A process as if the job had started it, in its own session. It does not notice that its node
    // is gone.
    let mut started = Command::new("sleep").arg("300").spawn().expect("there is such a program");
    let procs = format!("{}/cgroup.procs", groups.first().expect("there are some"));
    std::fs::write(procs, started.id().to_string()).expect("it can be moved");
    cluster.kill_node(node);
    cluster.wait_for("the processes of the killed node have ended", |_| {
        !runs.keys().any(|pid| is_running(*pid))
    });
    assert!(is_running(started.id()));
    cluster.start_node(node);
    cluster.wait_for("the node is ready again", |cluster| cluster.is_ready(node));
    assert!(!is_running(started.id()), "{}", cluster.logs());
    assert!(!started.wait().expect("it is our child").success());
    assert!(cluster.logs().contains("had left 1 of its processes"), "{}", cluster.logs());
    let committed = cluster.app(app).committed;
    cluster.wait_for("the app goes on", |cluster| cluster.app(app).committed > committed);
    let groups: BTreeSet<_> = cluster.children(node).keys().map(|pid| group(*pid)).collect();
    assert_eq!(cluster.stop_node(node), Some(0));
    let left: Vec<_> = groups.iter().filter(|it| Path::new(it).exists()).collect();
    assert!(left.is_empty() && !groups.is_empty(), "{left:?} of {groups:?}");
}

/// The folder of a process's control group.
fn group(pid: u32) -> String {
    let text = |path: String| std::fs::read_to_string(path).expect("it runs");
    let mounts = text(format!("/proc/{pid}/mountinfo"));
    let mount = mounts.lines().find(|line| line.contains(" - cgroup2 ")).expect("it is mounted");
    let point = mount.split(' ').nth(4).expect("it has a place");
    let groups = text(format!("/proc/{pid}/cgroup"));
    let path = groups.lines().find_map(|line| line.strip_prefix("0::")).expect("it is in one");
    format!("{point}{path}")
}
