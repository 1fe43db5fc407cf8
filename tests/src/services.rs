//! Real servers for tests: a Kafka broker, an HDFS with a `NameNode` and two `DataNode`s, and an S3
//! server. The scripts in `tests/services` start them; the README there describes them.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::ops::Deref;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle, sleep};
use std::time::{Duration, Instant};

use thiserror::Error;

use crate::watchdog::{Watch, watch};

/// The names of the usual servers. Other kinds have others.
pub const NAMES: [&str; 5] = ["namenode", "datanode1", "datanode2", "kafka", "s3"];

/// Which servers are started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// [`NAMES`]: a Kafka broker, an HDFS and an S3 server.
    Usual,
    /// Only a Kafka broker, with settings as companies have them.
    Company,
    /// Only an HDFS, which is the usual one.
    Hdfs,
    /// Only an HDFS with two `NameNode`s.
    HighlyAvailable,
    /// Only an HDFS with Kerberos, and its KDC.
    Kerberos,
    /// The same, but data is also encrypted on its way.
    KerberosPrivacy,
    /// Only PostgreSQL.
    Postgres,
    /// PostgreSQL, an S3 server, and a catalog of Iceberg.
    Tables,
}

impl Kind {
    /// The servers' names, in the order in which they are started.
    #[must_use]
    pub const fn names(self) -> &'static [&'static str] {
        match self {
            Self::Usual => &NAMES,
            Self::Company => &["kafka"],
            Self::Postgres => &["postgres"],
            Self::Tables => &["postgres", "s3", "catalog"],
            Self::Hdfs => &["namenode", "datanode1", "datanode2"],
            Self::HighlyAvailable => &["namenode", "namenode2", "datanode1", "datanode2"],
            Self::Kerberos | Self::KerberosPrivacy => {
                &["kdc", "namenode", "datanode1", "datanode2"]
            }
        }
    }

    /// The options for the script `up`.
    const fn options(self) -> &'static [&'static str] {
        match self {
            Self::Usual => &[],
            Self::Company => &["--company"],
            Self::Postgres => &["--postgres"],
            Self::Tables => &["--tables"],
            Self::Hdfs => &["--hdfs"],
            Self::HighlyAvailable => &["--ha"],
            Self::Kerberos => &["--kerberos"],
            Self::KerberosPrivacy => &["--kerberos-privacy"],
        }
    }

    /// Downloads the servers, unless the cache has them.
    ///
    /// # Errors
    /// If they cannot run on this machine.
    pub fn download(self) -> Result<(), ServicesError> {
        fill_cache(script(match self {
            Self::Usual | Self::Company | Self::Hdfs | Self::HighlyAvailable => "warm",
            Self::Kerberos | Self::KerberosPrivacy => "warm-kerberos",
            Self::Postgres => "warm-postgres",
            Self::Tables => "warm-tables",
        }))
    }
}

/// The bucket of the S3 server.
pub const BUCKET: &str = "gear";
/// The id of the bucket's key, and the key itself, as in `tests/services/lib.sh`.
pub const S3_KEY: (&str, &str) = ("gear", "known-to-every-test");
/// The password of PostgreSQL's user.
pub const PASSWORD: &str = S3_KEY.1;
/// A user of the broker's SASL listener and its password, as in
/// `tests/services/servers/server.properties`. The user may do only what it was granted.
pub const GUEST: (&str, &str) = ("guest", "known-to-every-test");

/// The first start on a machine downloads 140 MB and makes archives of classes.
const WARM_MAX: Duration = Duration::from_secs(900);
/// The scripts themselves wait for at most 60 s.
const COMMAND_MAX: Duration = Duration::from_secs(120);
/// How long the records of a topic may take to come, on the slowest machine.
const RECORDS_MAX: Duration = Duration::from_secs(90);
/// Milliseconds in which records that should not come would have come.
const QUIET: &str = "3000";
/// How long killed servers may take to end, on the slowest machine.
const END_MAX: Duration = Duration::from_secs(15);
/// How often a condition is checked.
const PAUSE: Duration = Duration::from_millis(10);
/// How many lines of each server's log are shown if a test fails.
const LOG_LINES: usize = 15;

/// Why servers do not start, or why a command failed.
#[derive(Debug, Error)]
pub enum ServicesError {
    /// A script failed.
    #[error("tests/services/{command}: {said}")]
    Failed {
        /// The script and its arguments.
        command: String,
        /// What it wrote to standard error.
        said: String,
    },
}

/// Servers that belong to this value. When it is dropped, they are killed and their data is
/// removed. The same happens if this process ends in any way.
#[derive(Debug)]
pub struct Services {
    kind: Kind,
    folder: PathBuf,
    supervisor: Child,
    /// When this pipe closes, the supervisor ends the servers.
    input: Option<ChildStdin>,
    /// The addresses that `up` printed, by name.
    addresses: BTreeMap<String, String>,
}

/// The servers of a test binary, borrowed by one test.
#[derive(Debug)]
pub struct Lease {
    kind: Kind,
    shared: MutexGuard<'static, [Shared; KINDS]>,
    _watch: Watch,
}

/// The number of kinds of servers. A test binary may use all of them at once.
const KINDS: usize = 8;

/// The state of a test binary's servers.
#[derive(Debug)]
enum Shared {
    NotStarted,
    Failed(String),
    Running(Services),
}

/// One lock for all kinds: the machine may have only two processors for the servers and the test.
static SHARED: Mutex<[Shared; KINDS]> = Mutex::new([const { Shared::NotStarted }; KINDS]);

/// Borrows the servers of this test binary for one test, which may take at most `bound`. The first
/// call starts them.
///
/// # Panics
/// If they do not start, for example because Java is missing.
#[must_use]
pub fn lease(bound: Duration) -> Lease {
    lease_of(Kind::Usual, bound)
}

/// As [`lease`], for servers of this kind.
///
/// # Panics
/// As [`lease`].
#[must_use]
pub fn lease_of(kind: Kind, bound: Duration) -> Lease {
    // After a test that failed, some servers may be down. They are started again below.
    let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
    let own = &mut shared[kind as usize];
    if let Shared::NotStarted = own {
        *own = match Services::start_with(kind) {
            Ok(services) => Shared::Running(services),
            Err(error) => Shared::Failed(error.to_string()),
        };
    }
    let services = match own {
        Shared::Running(services) => services,
        // Do not make the next tests wait for the same failure.
        Shared::Failed(reason) => panic!("{reason}"),
        Shared::NotStarted => unreachable!("they have just been started"),
    };
    services.start_missing().unwrap_or_else(|error| panic!("{error}"));
    Lease { kind, shared, _watch: watch("a test with servers", bound) }
}

impl Deref for Lease {
    type Target = Services;

    fn deref(&self) -> &Services {
        let Shared::Running(services) = &self.shared[self.kind as usize] else {
            unreachable!("a lease exists only for running servers")
        };
        services
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if thread::panicking() {
            self.show_logs();
        }
    }
}

/// Runs a script that fills the cache.
fn fill_cache(mut warm: Command) -> Result<(), ServicesError> {
    let _watch = watch("tests/services/warm", WARM_MAX);
    let failed = |said| ServicesError::Failed { command: "warm".into(), said };
    let mut child = warm.spawn().map_err(|error| failed(error.to_string()))?;
    let said = listen(&mut child);
    let status = child.wait().map_err(|error| failed(error.to_string()))?;
    let said = said.join().unwrap_or_default();
    if status.success() { Ok(()) } else { Err(failed(said)) }
}

/// Prints to standard error directly. The test harness hides what the macros print.
fn say(text: &str) {
    let _ = std::io::stderr().write_all(text.as_bytes());
}

/// A script of `tests/services`. It has its own process group, so that Ctrl-C in the terminal does
/// not reach it.
fn script(name: &str) -> Command {
    let mut command = Command::new(crate::root().join("tests/services").join(name));
    command.process_group(0).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Collects what a script writes to standard error, and also prints it, because the first start
/// takes long.
fn listen(child: &mut Child) -> JoinHandle<String> {
    let stderr = child.stderr.take().expect("it is a pipe");
    thread::spawn(move || {
        let mut said = String::new();
        for line in BufReader::new(stderr).lines().map_while(Result::ok) {
            said.push_str(&line);
            said.push('\n');
            say(&(line + "\n"));
        }
        said
    })
}

impl Services {
    /// Starts servers and waits until they are ready.
    ///
    /// # Errors
    /// If a server does not start, or cannot run on this machine.
    pub fn start() -> Result<Self, ServicesError> {
        Self::start_with(Kind::Usual)
    }

    /// As [`Self::start`], for servers of this kind.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_with(kind: Kind) -> Result<Self, ServicesError> {
        static STARTED: AtomicU32 = AtomicU32::new(0);
        kind.download()?;
        let _watch = watch("the start of the servers", COMMAND_MAX);
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let name = format!("gear-services-{}-{number}", std::process::id());
        let folder = std::env::temp_dir().join(name);
        let failed = |said| ServicesError::Failed { command: "up".into(), said };
        let mut up = script("up");
        up.arg("--hold").args(kind.options()).arg(&folder).stdin(Stdio::piped());
        let mut supervisor = up.spawn().map_err(|error| failed(error.to_string()))?;
        let said = listen(&mut supervisor);
        let input = supervisor.stdin.take();
        let mut printed = String::new();
        let stdout = supervisor.stdout.as_mut().expect("it is a pipe");
        stdout.read_to_string(&mut printed).map_err(|error| failed(error.to_string()))?;
        let addresses: BTreeMap<_, _> = printed
            .lines()
            .filter_map(|line| line.split_once('='))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        if !addresses.is_empty() {
            return Ok(Self { kind, folder, supervisor, input, addresses });
        }
        drop(input);
        let _ = supervisor.wait();
        Err(failed(said.join().unwrap_or_default()))
    }

    fn address(&self, name: &str) -> &str {
        let address = self.addresses.get(name);
        address.unwrap_or_else(|| {
            panic!("`up` printed no {name} for servers of the kind {:?}", self.kind)
        })
    }

    /// The address for Kafka's clients: `host:port`.
    #[must_use]
    pub fn brokers(&self) -> &str {
        self.address("KAFKA_BROKERS")
    }

    /// The address for clients that log in with a password (SASL/PLAIN without TLS), such as
    /// [`GUEST`].
    #[must_use]
    pub fn sasl_brokers(&self) -> &str {
        self.address("KAFKA_SASL_BROKERS")
    }

    /// The address for clients that log in over TLS, with SASL/PLAIN, or with SCRAM-SHA-256 as a
    /// [`user`](Self::user). The second value is the file with the certificate that clients must
    /// trust.
    #[must_use]
    pub fn tls_brokers(&self) -> (&str, &str) {
        (self.address("KAFKA_TLS_BROKERS"), self.address("KAFKA_TLS_CA"))
    }

    /// The HDFS: `hdfs://host:port`. With two `NameNode`s it is the name service from the
    /// configuration in [`Self::hadoop`].
    #[must_use]
    pub fn hdfs_url(&self) -> &str {
        self.address("HDFS_URL")
    }

    /// The folder for `HADOOP_CONF_DIR`.
    #[must_use]
    pub fn hadoop(&self) -> PathBuf {
        self.folder.join("hadoop")
    }

    /// The address of one of two `NameNode`s: `hdfs://host:port`.
    ///
    /// # Panics
    /// If there is no `NameNode` with this name.
    #[must_use]
    pub fn name_node(&self, name: &str) -> String {
        let ports = fs::read_to_string(self.folder.join("ports")).expect("they were chosen");
        let mut ports = ports.lines().filter_map(|line| line.split_once('='));
        let port = ports.find(|(listener, _)| listener.eq_ignore_ascii_case(name));
        format!("hdfs://127.0.0.1:{}", port.expect("it is one of the servers").1)
    }

    /// The variables for a process that uses an HDFS with Kerberos, as the user of the keytab.
    #[must_use]
    pub fn kerberos_variables(&self) -> Vec<(&'static str, String)> {
        let names = ["HADOOP_CONF_DIR", "KRB5_CONFIG", "KRB5_CLIENT_KTNAME"];
        names.map(|name| (name, self.address(name).to_owned())).into()
    }

    /// The URL of a database of PostgreSQL, with its user.
    #[must_use]
    pub fn postgres_url(&self, database: &str) -> String {
        format!("{}{database}", self.address("POSTGRES_URL").trim_end_matches("postgres"))
    }

    /// The URL of Iceberg's catalog.
    #[must_use]
    pub fn catalog_url(&self) -> &str {
        self.address("CATALOG_URL")
    }

    /// The address of the S3 server: `http://host:port`.
    #[must_use]
    pub fn s3_endpoint(&self) -> &str {
        self.address("S3_ENDPOINT")
    }

    /// The variables for a process that uses the S3 server.
    #[must_use]
    pub fn s3_variables(&self) -> [(&'static str, &str); 4] {
        [
            ("AWS_ENDPOINT_URL", self.s3_endpoint()),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_ACCESS_KEY_ID", S3_KEY.0),
            ("AWS_SECRET_ACCESS_KEY", S3_KEY.1),
        ]
    }

    /// The folder in which the S3 server stores the objects of its bucket as files.
    #[must_use]
    pub fn bucket(&self) -> PathBuf {
        self.folder.join("s3/data").join(BUCKET)
    }

    /// The folder with everything that the servers write.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The process id of a server, if it runs.
    #[must_use]
    pub fn pid(&self, name: &str) -> Option<u32> {
        let pid = fs::read_to_string(self.folder.join(name).join("pid")).ok()?;
        let pid = pid.trim().parse().ok()?;
        // Check the command line too: the id of an ended process may have been reused.
        let command = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        let mark = format!("-Dgear.server={}", self.folder.join(name).display());
        command.split(|byte| *byte == 0).any(|it| it == mark.as_bytes()).then_some(pid)
    }

    /// Kills a server, as `kill -9` does, and waits until it has ended.
    ///
    /// # Errors
    /// If it does not run.
    pub fn kill(&self, name: &str) -> Result<(), ServicesError> {
        self.run("kill", &[name]).map(drop)
    }

    /// Starts a killed server with the same ports and data, and waits until it is ready. A
    /// `NameNode` may stay in safe mode until its `DataNode`s have reported.
    ///
    /// # Errors
    /// If it does not start, or already runs.
    pub fn start_again(&self, name: &str) -> Result<(), ServicesError> {
        self.run("start", &[name]).map(drop)
    }

    /// Starts the servers that do not run.
    fn start_missing(&self) -> Result<(), ServicesError> {
        for name in self.kind.names() {
            if self.pid(name).is_none() {
                self.start_again(name)?;
            }
        }
        if self.kind == Kind::HighlyAvailable && self.active()?.is_none() {
            self.activate("namenode")?;
        }
        Ok(())
    }

    /// The active one of two `NameNode`s, if there is one.
    ///
    /// # Errors
    /// If there is only one `NameNode`.
    pub fn active(&self) -> Result<Option<String>, ServicesError> {
        let name = self.run("active", &[])?;
        Ok(Some(name.trim().to_owned()).filter(|name| !name.is_empty()))
    }

    /// Makes one of two `NameNode`s the active one, or makes both standby with `none`. The active
    /// one becomes standby first, unless it was killed.
    ///
    /// # Errors
    /// If a `NameNode` refuses.
    pub fn activate(&self, name: &str) -> Result<(), ServicesError> {
        self.run("active", &[name]).map(drop)
    }

    /// Sets the rights of users, with the options of Kafka's own program, such as `["--add",
    /// "--allow-principal", "User:guest", "--operation", "Read", "--topic", "words"]`.
    ///
    /// # Errors
    /// If the broker refuses.
    pub fn acl(&self, options: &[&str]) -> Result<(), ServicesError> {
        self.run("acl", options).map(drop)
    }

    /// Sets the password with which a user logs in by SCRAM-SHA-256.
    ///
    /// # Errors
    /// If the broker refuses.
    pub fn user(&self, name: &str, password: &str) -> Result<(), ServicesError> {
        self.run("user", &[name, password]).map(drop)
    }

    /// Limits how many bytes a second the producers with this client id may send together.
    ///
    /// # Errors
    /// If the broker refuses.
    pub fn quota(&self, client_id: &str, bytes: u32) -> Result<(), ServicesError> {
        self.run("quota", &[client_id, &bytes.to_string()]).map(drop)
    }

    /// Reads the committed records of a topic as `key<TAB>value` lines, with Kafka's own consumer
    /// and options such as `--max-messages 10`.
    ///
    /// # Errors
    /// If the consumer fails.
    pub fn consume(&self, topic: &str, options: &[&str]) -> Result<String, ServicesError> {
        self.run("consume", &[&[topic], options].concat())
    }

    /// The same for all records of a topic that gets at least `least` of them. If the broker stands
    /// still for a while, the consumer ends too early, and the topic is read again.
    ///
    /// # Errors
    /// If the consumer fails.
    pub fn consume_all(
        &self,
        topic: &str,
        least: usize,
        options: &[&str],
    ) -> Result<Vec<String>, ServicesError> {
        let began = Instant::now();
        loop {
            let found = self.consume(topic, &[&["--timeout-ms", QUIET], options].concat())?;
            let lines: Vec<_> = found.lines().map(str::to_owned).collect();
            if lines.len() >= least || began.elapsed() > RECORDS_MAX {
                return Ok(lines);
            }
        }
    }

    /// Runs Hadoop's own shell, and returns its output: `["-cat", "/file"]`, `["dfsadmin",
    /// "-safemode", "get"]`.
    ///
    /// # Errors
    /// If the shell fails.
    pub fn hdfs(&self, arguments: &[&str]) -> Result<String, ServicesError> {
        self.run("hdfs", arguments)
    }

    /// Runs a script, and returns its output.
    fn run(&self, name: &str, arguments: &[&str]) -> Result<String, ServicesError> {
        let called = format!("{name} {}", arguments.join(" "));
        let _watch = watch(format!("tests/services/{called}"), COMMAND_MAX);
        let mut command = script(name);
        command.args(arguments).env("GEAR_SERVICES_DIR", &self.folder).stdin(Stdio::null());
        let said = match command.output() {
            Ok(output) if output.status.success() => {
                return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
            }
            Ok(output) => String::from_utf8_lossy(&output.stderr).into_owned(),
            Err(error) => error.to_string(),
        };
        Err(ServicesError::Failed { command: called, said })
    }

    /// Prints the last lines of the servers' logs.
    fn show_logs(&self) {
        for name in self.kind.names() {
            let log = self.folder.join(name).join("log");
            let text = fs::read_to_string(&log).unwrap_or_default();
            let lines: Vec<_> = text.lines().collect();
            let end = &lines[lines.len().saturating_sub(LOG_LINES)..];
            println!("--- the end of {}\n{}", log.display(), end.join("\n"));
        }
    }
}

impl Drop for Services {
    fn drop(&mut self) {
        if thread::panicking() {
            self.show_logs();
        }
        drop(self.input.take());
        let began = Instant::now();
        while self.supervisor.try_wait().is_ok_and(|it| it.is_none()) {
            if began.elapsed() > END_MAX {
                let _ = self.supervisor.kill();
            }
            sleep(PAUSE);
        }
        // The supervisor has done this itself, unless it was killed.
        if self.folder.exists() {
            let _ = self.run("down", &["--now"]);
            let _ = fs::remove_dir_all(&self.folder);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_java_it_is_a_failure() {
        let mut warm = script("warm");
        warm.env("JAVA_HOME", "/nowhere");
        let error = fill_cache(warm).unwrap_err().to_string();
        assert!(error.contains("there is no Java"), "{error}");
        assert!(error.contains("a JDK of 25 or later is needed"), "{error}");
    }
}
