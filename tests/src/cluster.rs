//! Real clusters: `gear-node` processes on this machine, each with its own data folder.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use gear_core::id::{AppId, Epoch, NodeId, RequestId};
use gear_core::protocol::control::{
    AppOutcome, AppSpec, AppStatus, ClientRequest, Reply, Resources,
};
use tempfile::TempDir;

use crate::control::{ANSWER, ask};
use crate::system::status;

/// The timeout of all waits: longer than anything takes on the slowest machine.
const PATIENCE: Duration = Duration::from_secs(120);
/// How often a condition is checked.
const PAUSE: Duration = Duration::from_millis(50);
/// The memory of a job's process.
const MEMORY: u64 = 256 << 20;
/// The first port for nodes. The range is below the ports that the kernel gives to outgoing
/// connections.
const PORTS_FROM: u16 = 20_000;
/// The number of ports that belong to one test process.
const BLOCK: u16 = 1_000;
/// The number of blocks.
const BLOCKS: u16 = 10;

/// A cluster, and the folder with all its files.
#[derive(Debug)]
pub struct Cluster {
    folder: TempDir,
    program: &'static str,
    masters: usize,
    nodes: Vec<Node>,
    requests: u64,
    /// The checkpoint store, if it is not in the folder.
    checkpoints: Option<String>,
    environment: Vec<(String, String)>,
}

/// A node of the cluster.
#[derive(Debug)]
pub struct Node {
    listen: SocketAddr,
    http: SocketAddr,
    data: PathBuf,
    joins: Option<SocketAddr>,
    options: Vec<String>,
    /// True if it is started without `--checkpoints`.
    has_own_store: bool,
    /// The network namespace in which the node runs, if it has one of its own.
    namespace: Option<String>,
    child: Option<Child>,
    starts: u32,
}

fn local(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// A number that differs between test processes that were started one after the other.
fn some_number_below(end: u16) -> u16 {
    let number = std::process::id().wrapping_mul(97) % u32::from(end);
    u16::try_from(number).expect("it is below a number of 16 bits")
}

/// Returns an address that is free for TCP and UDP, and that this process has not returned before.
pub fn free_address() -> SocketAddr {
    static GIVEN: AtomicU16 = AtomicU16::new(0);
    // The first port of this process, which it holds. No other process then takes a port of the
    // block while the node that has it is down.
    static HELD: LazyLock<(u16, TcpListener)> = LazyLock::new(|| {
        let first = some_number_below(BLOCKS);
        let ports = (first..first + BLOCKS).map(|it| PORTS_FROM + it % BLOCKS * BLOCK);
        let mut held = ports.filter_map(|port| Some((port, TcpListener::bind(local(port)).ok()?)));
        held.next().expect("other processes hold all blocks of ports")
    });
    let first = some_number_below(BLOCK - 1);
    loop {
        let next = GIVEN.fetch_add(1, Ordering::Relaxed) % (BLOCK - 1);
        let at = local(HELD.0 + 1 + (first + next) % (BLOCK - 1));
        if TcpListener::bind(at).is_ok() && UdpSocket::bind(at).is_ok() {
            return at;
        }
    }
}

/// Returns the SHA-256 of a program in hexadecimal digits. Most tests submit one of a few programs,
/// so each is read once.
fn sha256(program: &Path) -> String {
    static KNOWN: Mutex<BTreeMap<(PathBuf, SystemTime), String>> = Mutex::new(BTreeMap::new());
    let changed = fs::metadata(program).and_then(|about| about.modified());
    let key = (program.to_owned(), changed.expect("the program is a file"));
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let hash = known.entry(key).or_insert_with(|| {
        let output = Command::new("sha256sum")
            .arg(program)
            .output()
            .expect("the command `sha256sum` could not be started");
        let text = String::from_utf8(output.stdout).expect("a hash is text");
        text.split(' ').next().expect("the output begins with the hash").to_owned()
    });
    hash.clone()
}

impl Cluster {
    /// Starts a cluster of `nodes` nodes. The first `masters` of them become masters.
    #[must_use]
    pub fn start(program: &'static str, nodes: usize, masters: usize) -> Self {
        let mut cluster = Self::new(program, masters);
        cluster.start_nodes(nodes);
        cluster
    }

    /// Adds the first nodes of the cluster, starts them, and waits until they accept requests.
    pub fn start_nodes(&mut self, nodes: usize) {
        for _ in 0..nodes {
            let node = self.add();
            self.start_node(node);
            // Wait here, so that the first nodes become the masters.
            if node + 1 == self.masters {
                self.wait_for("the cluster is formed", |cluster| cluster.leader().is_some());
            }
        }
        self.wait_for("every node is ready", |cluster| {
            (0..nodes).all(|node| cluster.is_ready(node))
        });
    }

    /// Whether a node reports that it accepts requests.
    #[must_use]
    pub fn is_ready(&self, number: usize) -> bool {
        let ask = || -> std::io::Result<String> {
            let mut stream = TcpStream::connect(self.nodes[number].http)?;
            stream.set_read_timeout(Some(ANSWER))?;
            stream.write_all(b"GET /ready HTTP/1.0\r\n\r\n")?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer)?;
            Ok(answer)
        };
        ask().is_ok_and(|answer| answer.split(' ').nth(1) == Some("200"))
    }

    /// A cluster without nodes.
    ///
    /// # Panics
    /// If its folder cannot be created.
    #[must_use]
    pub fn new(program: &'static str, masters: usize) -> Self {
        let folder = TempDir::new().expect("there is room for a temporary folder");
        let (checkpoints, environment) = (None, Vec::new());
        Self { folder, program, masters, nodes: Vec::new(), requests: 0, checkpoints, environment }
    }

    /// Sets the checkpoint store of nodes that are started from here on, and variables for them.
    pub fn keep_checkpoints_at(&mut self, url: &str, variables: &[(&str, &str)]) {
        self.checkpoints = Some(url.to_owned());
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        self.environment = variables.iter().map(owned).collect();
    }

    /// Sets a variable for nodes that are started from here on.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.environment.push((name.to_owned(), value.to_owned()));
    }

    /// The program that runs nodes.
    #[must_use]
    pub const fn program(&self) -> &'static str {
        self.program
    }

    /// A path in the cluster's folder.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Adds a node without starting it, and returns its number.
    pub fn add(&mut self) -> usize {
        let number = self.nodes.len();
        let joins = self.nodes.first().map(|seed| seed.listen);
        self.nodes.push(Node {
            listen: free_address(),
            http: free_address(),
            data: self.path(&format!("node-{number}")),
            joins,
            options: Vec::new(),
            has_own_store: false,
            namespace: None,
            child: None,
            starts: 0,
        });
        number
    }

    /// Adds a node that will run in a namespace with this address, without starting it.
    pub fn add_in(&mut self, namespace: String, address: Ipv4Addr) -> usize {
        let number = self.add();
        let node = &mut self.nodes[number];
        node.listen = SocketAddr::from((address, PORTS_FROM));
        node.http = SocketAddr::from((address, PORTS_FROM + 1));
        node.namespace = Some(namespace);
        node.options.push("--insecure".into());
        number
    }

    /// The number of nodes, started or not.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.nodes.len()
    }

    /// True if no node has been added.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The process id of a node, if it runs.
    #[must_use]
    pub fn pid(&self, number: usize) -> Option<u32> {
        self.nodes[number].child.as_ref().map(Child::id)
    }

    /// Sets additional options for the next starts of a node.
    pub fn set_options(&mut self, number: usize, options: &[&str]) {
        self.nodes[number].options = options.iter().map(|it| (*it).to_owned()).collect();
    }

    /// Sets whether the cluster's folder is kept at the end.
    pub fn keep(&mut self, keeps: bool) {
        self.folder.disable_cleanup(keeps);
    }

    /// The address on which a node listens for other nodes.
    #[must_use]
    pub fn listens(&self, number: usize) -> SocketAddr {
        self.nodes[number].listen
    }

    /// The address of a node's REST interface.
    #[must_use]
    pub fn serves(&self, number: usize) -> SocketAddr {
        self.nodes[number].http
    }

    /// The data folder of a node.
    #[must_use]
    pub fn data(&self, number: usize) -> &Path {
        &self.nodes[number].data
    }

    /// Sets the node that this one joins at its next start.
    pub fn join(&mut self, number: usize, seed: SocketAddr) {
        self.nodes[number].joins = Some(seed);
    }

    /// True if a node does not run.
    ///
    /// # Panics
    /// If the operating system does not know its process.
    pub fn has_ended(&mut self, number: usize) -> bool {
        let Some(child) = &mut self.nodes[number].child else { return true };
        let ended = child.try_wait().expect("it is our child").is_some();
        if ended {
            self.nodes[number].child = None;
        }
        ended
    }

    /// Leaves `--checkpoints` out when this node is started.
    pub fn omit_checkpoints(&mut self, number: usize) {
        self.nodes[number].has_own_store = true;
    }

    /// The command that starts a node.
    #[must_use]
    pub fn command(&self, number: usize) -> Command {
        let node = &self.nodes[number];
        let mut command = match &node.namespace {
            None => Command::new(self.program),
            Some(namespace) => {
                let mut command = Command::new("ip");
                // `ip` replaces itself with the program, so the process id stays the same.
                command.args(["netns", "exec", namespace, self.program]);
                command
            }
        };
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("GEAR_") {
                command.env_remove(name);
            }
        }
        // A killed node cannot remove its control groups. The tests that need them turn them on.
        command.env("GEAR_NODE_CGROUPS", "off");
        command.arg("start").arg("--data").arg(&node.data).current_dir(self.folder.path());
        command.args(["--listen", &node.listen.to_string(), "--http", &node.http.to_string()]);
        command.args(["--slots", "8", "--memory", "4G"]);
        let local = || format!("file://{}", self.path("checkpoints").display());
        if !node.has_own_store {
            command.args(["--checkpoints", &self.checkpoints.clone().unwrap_or_else(local)]);
        }
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        match node.joins {
            Some(seed) => command.args(["--join", &seed.to_string()]),
            None => command.args(["--masters", &self.masters.to_string()]),
        };
        command.args(&node.options).stdin(Stdio::null());
        command
    }

    /// Starts a node.
    ///
    /// # Panics
    /// If it runs already or cannot be started.
    pub fn start_node(&mut self, number: usize) {
        let mut command = self.command(number);
        let node = &mut self.nodes[number];
        assert!(node.child.is_none(), "node {number} runs already");
        node.starts += 1;
        let log = self.folder.path().join(format!("node-{number}-{}.log", node.starts));
        let file = File::create(log).expect("the log of the node could not be created");
        command.stdout(file.try_clone().expect("it is a file")).stderr(file);
        node.child = Some(command.spawn().expect("the node can be started"));
    }

    /// Kills a node, as `kill -9` does.
    ///
    /// # Panics
    /// If it does not run.
    pub fn kill_node(&mut self, number: usize) {
        let mut child = self.nodes[number].child.take().expect("it runs");
        child.kill().expect("it can be killed");
        child.wait().expect("it is our child");
    }

    /// Stops a node as its operator does, and returns its exit code.
    ///
    /// # Panics
    /// If it does not end in time.
    pub fn stop_node(&mut self, number: usize) -> Option<i32> {
        self.end_node(number, "TERM")
    }

    /// Sends a node a signal, such as `TERM`.
    ///
    /// # Panics
    /// If it does not run.
    pub fn signal(&self, number: usize, signal: &str) {
        let pid = self.pid(number).expect("it runs");
        let status = Command::new("kill").args([&format!("-{signal}"), &pid.to_string()]).status();
        assert!(status.expect("the command `kill` could not be started").success());
    }

    /// Ends a node with a signal, and returns its exit code.
    ///
    /// # Panics
    /// If it does not end in time.
    pub fn end_node(&mut self, number: usize, signal: &str) -> Option<i32> {
        self.signal(number, signal);
        let mut child = self.nodes[number].child.take().expect("it runs");
        let began = Instant::now();
        loop {
            if let Some(status) = child.try_wait().expect("it is our child") {
                return status.code();
            }
            assert!(began.elapsed() < PATIENCE, "node {number} did not end in time");
            sleep(PAUSE);
        }
    }

    /// The output of all nodes, for the message of a test that fails.
    #[must_use]
    pub fn logs(&self) -> String {
        let mut paths = Vec::new();
        super::walk_all(self.folder.path(), &mut paths);
        let is_log = |path: &&PathBuf| path.extension().is_some_and(|it| it == "log");
        let text = |path: &PathBuf| {
            let text = String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned();
            format!("--- {}\n{text}\n", path.display())
        };
        paths.iter().filter(is_log).map(text).collect()
    }

    /// The node id and the cluster id from a node's folder, if it has them already.
    #[must_use]
    pub fn identity(&self, number: usize) -> Option<(NodeId, u64)> {
        let text = fs::read(self.nodes[number].data.join("identity.json")).ok()?;
        let identity: serde_json::Value = serde_json::from_slice(&text).ok()?;
        Some((NodeId(identity["node"].as_u64()?), identity["cluster"].as_u64()?))
    }

    /// The number of the leading node, if there is one.
    pub fn leader(&mut self) -> Option<usize> {
        for number in 0..self.nodes.len() {
            if self.nodes[number].child.is_none() {
                continue;
            }
            self.requests += 1;
            let id = RequestId { client: 1, number: self.requests };
            let reply = self.ask(number, id, &ClientRequest::Apps);
            if let Some(Reply::Apps { stale: false, .. }) = reply {
                return Some(number);
            }
        }
        None
    }

    /// Waits until a node leads, and returns its number. The leader may stand still for a moment.
    pub fn leading(&mut self) -> usize {
        let mut leader = None;
        self.wait_for("a master leads", |cluster| {
            leader = cluster.leader();
            leader.is_some()
        });
        leader.expect("a master leads")
    }

    /// The status of an app, if this node leads.
    pub fn app_at(&mut self, number: usize, app: AppId) -> Option<AppStatus> {
        self.requests += 1;
        let id = RequestId { client: 1, number: self.requests };
        match self.ask(number, id, &ClientRequest::Apps)? {
            Reply::Apps { stale: false, apps, .. } => apps.into_iter().find(|it| it.app == app),
            _ => None,
        }
    }

    /// Sends a request to one node after the other until the leader answers.
    ///
    /// # Panics
    /// If none answers in time.
    pub fn request(&mut self, request: &ClientRequest) -> Reply {
        self.requests += 1;
        let id = RequestId { client: u64::from(std::process::id()), number: self.requests };
        let began = Instant::now();
        loop {
            for number in 0..self.nodes.len() {
                match self.ask(number, id, request) {
                    None | Some(Reply::NotLeader { .. } | Reply::Apps { stale: true, .. }) => {}
                    Some(reply) => return reply,
                }
            }
            assert!(
                began.elapsed() < PATIENCE,
                "timed out waiting for a master's answer: {}",
                self.logs()
            );
            sleep(PAUSE);
        }
    }

    /// Sends a request to one node, once. Returns `None` if it does not answer.
    pub fn try_request(&mut self, number: usize, request: &ClientRequest) -> Option<Reply> {
        self.requests += 1;
        let id = RequestId { client: u64::from(std::process::id()), number: self.requests };
        self.ask(number, id, request)
    }

    /// Sends a request to one node. Returns `None` if it does not answer.
    fn ask(&self, number: usize, id: RequestId, request: &ClientRequest) -> Option<Reply> {
        self.nodes[number].child.as_ref()?;
        let (node, cluster) = self.identity(number)?;
        let Node { listen, options, .. } = &self.nodes[number];
        let stream = TcpStream::connect_timeout(listen, ANSWER).ok()?;
        stream.set_read_timeout(Some(ANSWER)).ok()?;
        if options.iter().any(|it| it == "--insecure") {
            return ask(stream, (node, cluster), id, request);
        }
        ask(crate::owner::tls(stream)?, (node, cluster), id, request)
    }

    /// Gives a binary to every node, and returns the hash that names it.
    ///
    /// # Panics
    /// If it cannot be copied.
    pub fn give_binary(&self, binary: &Path) -> Vec<u8> {
        let name = sha256(binary);
        for node in &self.nodes {
            let folder = node.data.join("binaries");
            fs::create_dir_all(&folder).expect("the folder for binaries could not be created");
            let place = folder.join(&name);
            // Nodes only read it, so another name is enough, unless it is on another file system.
            if !place.exists() && fs::hard_link(binary, &place).is_err() {
                fs::copy(binary, place).expect("the binary could not be copied");
            }
        }
        let byte = |at: usize| u8::from_str_radix(&name[at..at + 2], 16).expect("it is a hash");
        (0..name.len()).step_by(2).map(byte).collect()
    }

    /// Submits a job, and returns its app.
    ///
    /// # Panics
    /// If it is refused.
    pub fn submit(
        &mut self,
        binary: &Path,
        executors: u32,
        arguments: &[impl AsRef<str>],
    ) -> AppId {
        self.submit_to(&[], binary, executors, arguments)
    }

    /// Submits a job that runs only on nodes with these labels, and returns its app.
    ///
    /// # Panics
    /// If it is refused.
    pub fn submit_to(
        &mut self,
        labels: &[(&str, &str)],
        binary: &Path,
        executors: u32,
        arguments: &[impl AsRef<str>],
    ) -> AppId {
        self.submit_with(MEMORY, labels, binary, executors, arguments)
    }

    /// The same, with this much memory for each executor.
    ///
    /// # Panics
    /// If it is refused.
    pub fn submit_with(
        &mut self,
        memory: u64,
        labels: &[(&str, &str)],
        binary: &Path,
        executors: u32,
        arguments: &[impl AsRef<str>],
    ) -> AppId {
        let label = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let spec = AppSpec {
            name: "words".into(),
            labels: labels.iter().map(label).collect(),
            binary: self.give_binary(binary),
            arguments: arguments.iter().map(|it| it.as_ref().to_owned()).collect(),
            executors,
            executor: Resources { slots: 1, memory },
            app_master: Resources { slots: 1, memory: MEMORY },
            strategy: "spread".into(),
            ..AppSpec::default()
        };
        match self.request(&ClientRequest::Submit(spec.into())) {
            Reply::Submitted { app } => app,
            reply => panic!("the job was refused: {reply:?}"),
        }
    }

    /// The status of an app.
    ///
    /// # Panics
    /// If it does not exist.
    pub fn app(&mut self, app: AppId) -> AppStatus {
        let Reply::Apps { apps, .. } = self.request(&ClientRequest::Apps) else {
            panic!("the masters did not answer with a list of apps")
        };
        apps.into_iter().find(|status| status.app == app).expect("the app does not exist")
    }

    /// Waits until an app has ended, and returns its outcome.
    pub fn outcome(&mut self, app: AppId) -> AppOutcome {
        let mut outcome = None;
        self.wait_for("the app has ended", |cluster| {
            outcome = cluster.app(app).outcome;
            outcome.is_some()
        });
        outcome.expect("the app has ended")
    }

    /// Waits until an app has committed `more` epochs or has ended.
    pub fn wait_for_epochs(&mut self, app: AppId, more: u64) {
        let stood = self.app(app).committed;
        self.wait_for("epochs commit", |cluster| {
            let status = cluster.app(app);
            status.committed >= Epoch(stood.0 + more) || status.outcome.is_some()
        });
    }

    /// Waits until a condition is true.
    ///
    /// # Panics
    /// If it takes too long.
    pub fn wait_for(&mut self, what: &str, mut is_so: impl FnMut(&mut Self) -> bool) {
        let began = Instant::now();
        while !is_so(self) {
            assert!(began.elapsed() < PATIENCE, "timed out waiting until {what}: {}", self.logs());
            sleep(PAUSE);
        }
    }

    /// The processes of jobs on all nodes: their process ids, each with the name that the process
    /// gives itself, such as `word-count: executor 1 of app 1`.
    ///
    /// # Panics
    /// If the operating system does not list them.
    #[must_use]
    pub fn processes(&self) -> BTreeMap<u32, String> {
        (0..self.nodes.len()).flat_map(|number| self.children(number)).collect()
    }

    /// The same for one node.
    ///
    /// # Panics
    /// If the operating system does not list them.
    #[must_use]
    pub fn children(&self, number: usize) -> BTreeMap<u32, String> {
        let Some(node) = self.nodes[number].child.as_ref().map(Child::id) else {
            return BTreeMap::new();
        };
        let entries = fs::read_dir("/proc").expect("this is Linux").flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
        pids.filter_map(|pid| {
            let parent: u32 = status(pid)?.get(1)?.parse().ok()?;
            let called = fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
            (parent == node).then(|| (pid, called.trim_end_matches('\0').to_owned()))
        })
        .collect()
    }
}

/// True if a process with this id exists and has not ended.
#[must_use]
pub fn is_running(pid: u32) -> bool {
    status(pid).is_some_and(|fields| !fields[0].starts_with('Z'))
}

/// Kills a process, as `kill -9` does.
///
/// # Panics
/// If the command `kill` does not exist.
pub fn kill(pid: u32) {
    // The status does not matter: the process may have ended by itself.
    let status = Command::new("kill").args(["-KILL", &pid.to_string()]).status();
    status.expect("the command `kill` could not be started");
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
        for node in &mut self.nodes {
            if let Some(child) = &mut node.child {
                // This fails if the node has already ended.
                let _ = child.kill();
                let _ = child.wait();
            }
        }
    }
}
