//! A node with its defaults is closed to the other users of its machine.

use std::fs::{self, Permissions};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use gear_core::protocol::control::{Peer, ProcessState};
use gear_core::protocol::link::handshake::{ConnectionPurpose, Hello, VERSIONS};
use gear_core::protocol::wire::stream::{encode_entry, kind};
use gear_tests::cluster::{Cluster, free_address};
use gear_tests::process::Room;
use gear_tests::rest;

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const JOB: &str = env!("CARGO_BIN_EXE_job_late_events");
const NOBODY: u32 = 65_534;

fn open_folder(path: &Path, mode: u32) {
    fs::create_dir_all(path).expect("there is room");
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("it is ours");
}

/// A node in folders that were there before, and that everybody can enter. It runs an app.
fn start() -> (Cluster, Vec<SocketAddr>) {
    let mut cluster = Cluster::new(NODE, 1);
    for folder in ["", "node-0", "checkpoints"] {
        open_folder(&cluster.path(folder), 0o755);
    }
    cluster.start_nodes(1);
    let out = cluster.path("out").display().to_string();
    let app =
        cluster.submit(Path::new(JOB), 1, &["--readings=1000000", "--rate=500", "--out", &out]);
    cluster.wait_for_epochs(app, 2);
    let status = cluster.app(app);
    let ports =
        status.app_master.iter().chain(status.executors.values()).map(|it| match &it.state {
            ProcessState::Running { address } => address.0.parse().expect("it is an address"),
            other => panic!("{other:?}"),
        });
    let ports = ports.chain([cluster.listens(0)]).collect();
    (cluster, ports)
}

#[test]
fn each_port_needs_a_secret_and_the_printed_address_has_one() {
    let (cluster, ports) = start();
    let (node, id) = cluster.identity(0).expect("it has one");
    let (from, to, purpose) = (Peer::Client(1), Peer::Node(node), ConnectionPurpose::Control);
    let hello = Hello { versions: VERSIONS, cluster: id, from, to, token: 0, purpose };
    for at in ports {
        let (mut stream, mut bytes) = (TcpStream::connect(at).expect("it listens"), Vec::new());
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("it is a socket");
        encode_entry(kind::HELLO, &hello, &mut bytes).expect("a hello is short");
        stream.write_all(&bytes).expect("it is taken");
        // The connection may be reset before the alert is read.
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer);
        const ALERT_OF_TLS: u8 = 21;
        assert!(matches!(answer[..], [] | [ALERT_OF_TLS, ..]), "{at}: {answer:?}");
    }
    let status = |path, headers: &str| rest::ask_with(cluster.serves(0), "GET", path, headers);
    let paths = ["/api/v1/apps", "/metrics", "/ready"];
    assert_eq!(paths.map(|path| status(path, "").expect("it answers").0), [401, 401, 200]);
    let log = fs::read_to_string(cluster.path("node-0-1.log")).expect("it is there");
    let token = log.lines().find_map(|line| Some(line.split_once("/#token=")?.1));
    let header = format!("authorization: Bearer {}\r\n", token.expect("the address signs in"));
    assert_eq!(status("/api/v1/apps/1/logs", &header).expect("it answers").0, 200);
    let by_name = format!("localhost:{}", cluster.serves(0).port());
    let _ = Room::new(NODE).run(&["apps", "--cluster", &by_name]).ok();
}

#[test]
fn the_token_is_not_printed_into_a_pipe() {
    let room = Room::new(NODE);
    let [listen, http] = [free_address(), free_address()].map(|it| it.to_string());
    let mut start = Command::new(NODE);
    start.args(["start", "--cgroups", "off", "--listen", &listen, "--http", &http]);
    start.current_dir(room.path("")).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut node = start.spawn().expect("it starts");
    let printed = BufReader::new(node.stdout.take().expect("it is piped")).lines();
    let lines: Vec<String> = printed.take(5).map_while(Result::ok).collect();
    node.kill().and_then(|()| node.wait()).expect("it ends");
    assert_eq!(lines[2], format!("dashboard   http://{http}/"));
    assert!(lines[4].starts_with("token file") && lines[4].ends_with(&http), "{lines:?}");
}

#[test]
fn another_user_can_neither_give_commands_nor_join_nor_read_what_is_stored() {
    if !rustix::process::geteuid().is_root() {
        return gear_tests::skip("only root can run a program as another user");
    }
    let (mut cluster, _) = start();
    let home = cluster.path("other");
    open_folder(&home, 0o777);
    let program = home.join("gear-node");
    fs::hard_link(NODE, &program).or_else(|_| fs::copy(NODE, &program).map(drop)).expect("a copy");
    let other = |program: &Path| {
        let mut command = Command::new(program);
        command.uid(NOBODY).gid(NOBODY).current_dir(&home).env_clear().env("HOME", &home);
        command
    };
    let at = cluster.serves(0).to_string();
    let killed = other(&program).args(["kill", "1", "--cluster", &at]).output().expect("it runs");
    assert!(String::from_utf8_lossy(&killed.stderr).contains("requires a token"), "{killed:?}");

    let mut find = other(Path::new("/usr/bin/find"));
    let found = find.arg(cluster.path("")).args(["-type", "f", "-readable", "-printf", "%P\n"]);
    let found = String::from_utf8(found.output().expect("it runs").stdout).expect("it is text");
    let is_shared = |path: &str| path.starts_with("out/") || path.starts_with("other/");
    assert!(found.contains("out/") && found.lines().all(is_shared), "{found}");

    let addresses = [free_address(), free_address(), cluster.listens(0)].map(|it| it.to_string());
    let mut start = other(&program);
    start.args(["start", "--cgroups", "off"]);
    for (option, address) in ["--listen", "--http", "--join"].into_iter().zip(&addresses) {
        start.args([option, address]);
    }
    let joining = Room::new(NODE).start_command(start);
    cluster.wait_for("the node ignores it", |it| it.logs().contains("has another cluster key"));
    let nodes = rest::get(cluster.serves(0), "/api/v1/nodes").expect("it answers").to_string();
    assert!(!nodes.contains(&addresses[0]), "{nodes}");
    let _ = joining.kill();
}
