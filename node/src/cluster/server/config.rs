//! The configuration of a node: from the command line, the environment, a file, and defaults.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use gear_core::cluster::master::quorum::VOTERS_MAX;
use gear_core::protocol::control::Resources;
use gear_core::scheduler::Scheduler;
use serde::Deserialize;

use super::security::SecurityOptions;
use crate::cluster::api::WebOrigins;
pub(crate) use crate::cluster::supervisor::cgroups::CgroupUse;
use crate::job::options::{cores, machine_memory, parse_bytes, parse_duration};
use crate::job::process::ports::{JobPorts, PortRange};

/// The default of `--listen`.
const LISTEN: &str = "127.0.0.1:7400";
/// The default of `--http`.
pub(crate) const HTTP: &str = "127.0.0.1:7480";
/// The default of `--data`.
const DATA: &str = "gear-data";
/// The default of `--drain-timeout`: less than the 30 s after which systemd and Kubernetes kill the
/// node, with the configuration files in `node/deploy`.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
/// The default of `--log-level`. Gossip would otherwise log a line in every round.
const LOG_LEVEL: &str = "info,chitchat=warn";

/// The options of `gear-node start`. Its help says where they can be given.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct StartOptions {
    /// Folder for everything that the node stores [default: gear-data]
    #[arg(long, env = "GEAR_NODE_DATA", value_name = "DIR")]
    pub data: Option<PathBuf>,

    /// Address on which the node listens for other nodes and the processes of jobs, over TCP and
    /// UDP [default: 127.0.0.1:7400]
    #[arg(long, env = "GEAR_NODE_LISTEN", value_name = "HOST:PORT")]
    pub listen: Option<String>,

    /// Host name or IP address by which others reach the node, if it differs from --listen
    #[arg(long, env = "GEAR_NODE_ADVERTISE", value_name = "HOST")]
    pub advertise: Option<String>,

    /// TCP ports at which the processes of jobs listen, such as 7500-7599: one for the node, one
    /// for each app master, and two for each executor [default: any free port]
    #[arg(long, env = "GEAR_NODE_JOB_PORTS", value_name = "FIRST-LAST")]
    pub job_ports: Option<String>,

    /// Address of the REST interface [default: 127.0.0.1:7480]
    #[arg(long, env = "GEAR_NODE_HTTP", value_name = "HOST:PORT")]
    pub http: Option<String>,

    /// Web origin such as `https://gear.example.org`, whose pages may send requests to REST; can be
    /// repeated. While REST requires no token, the node answers only if it is addressed by the name
    /// of such an origin, by `localhost`, by an IP address, or by a name in --http, --listen or
    /// --advertise
    #[arg(long, env = "GEAR_NODE_HTTP_ORIGIN", value_name = "ORIGIN", value_delimiter = ',')]
    pub http_origin: Vec<String>,

    /// Web origin such as `https://grafana.example.org`, whose pages may show the dashboard in a
    /// frame; can be repeated
    #[arg(long, env = "GEAR_NODE_HTTP_FRAME", value_name = "ORIGIN", value_delimiter = ',')]
    pub http_frame: Vec<String>,

    /// Address (--listen) of a node of the cluster to join; can be repeated. Without it, a node
    /// creates a new cluster when it starts for the first time. So does the node at the first
    /// address if --masters is more than 1; thus all nodes can have the same list
    #[arg(long, env = "GEAR_NODE_JOIN", value_name = "HOST:PORT", value_delimiter = ',')]
    pub join: Vec<String>,

    /// Number of masters of the cluster that this node creates. The cluster starts as soon as this
    /// many nodes are running, and these become its masters [default: 1]
    #[arg(long, env = "GEAR_NODE_MASTERS", value_name = "N")]
    pub masters: Option<u32>,

    /// Addresses (--advertise and the port of --listen) of the nodes whose masters vote, in place
    /// of --join and --masters; give all nodes the same list. One of these nodes that has lost its
    /// data folder takes its vote back by itself, and is not ready before
    #[arg(long, env = "GEAR_NODE_VOTERS", value_name = "HOST:PORT,...", value_delimiter = ',')]
    pub voters: Vec<String>,

    /// Slots for executors on this node; an executor takes 1 unless its app asks for more [default:
    /// the machine's cores, at least 4]
    #[arg(long, env = "GEAR_NODE_SLOTS", value_name = "N")]
    pub slots: Option<u32>,

    /// Memory for all processes of jobs on this node together, such as 8G [default: half of the
    /// machine's]
    #[arg(long, env = "GEAR_NODE_MEMORY", value_name = "BYTES")]
    pub memory: Option<String>,

    /// Label of this node, by which an app can choose nodes (`gear-node submit --label`); can be
    /// repeated
    #[arg(long, env = "GEAR_NODE_LABEL", value_name = "KEY=VALUE", value_delimiter = ',')]
    pub label: Vec<String>,

    /// URL of the checkpoint store, which every node must be able to reach: file:///mnt/gear, or
    /// s3://BUCKET/FOLDER, gs://, az:// or hdfs:// in builds that support it [default: a folder in
    /// the data folder, which is enough for a cluster of one node]
    #[arg(long, env = "GEAR_NODE_CHECKPOINTS", value_name = "URL")]
    pub checkpoints: Option<String>,

    /// If the checkpoint store has lost its content, kill the apps whose state it had, and go on.
    /// Without this option the node does not start, because the disk may only be unmounted
    #[arg(long, env = "GEAR_NODE_ACCEPT_EMPTY_STORE")]
    pub accept_empty_store: bool,

    /// How the node does network I/O [default: auto]
    #[arg(long, env = "GEAR_NODE_TRANSPORT", value_name = "KIND", value_enum)]
    pub transport: Option<TransportKind>,

    /// Whether executors share memory with other executors of the same machine, instead of sending
    /// records over TCP [default: auto]
    #[arg(long, env = "GEAR_NODE_SHARED_MEMORY", value_name = "USE", value_enum)]
    pub shared_memory: Option<SharedMemoryUse>,

    /// Whether each process of a job runs in a control group (cgroup v2), which enforces its memory
    /// limit [default: auto]
    #[arg(long, env = "GEAR_NODE_CGROUPS", value_name = "USE", value_enum)]
    pub cgroups: Option<CgroupUse>,

    /// Certificates, keys and tokens.
    #[command(flatten)]
    pub security: SecurityOptions,

    /// Allow other machines to connect without certificates and tokens: everybody who can reach the
    /// node gets full access
    #[arg(long, env = "GEAR_NODE_INSECURE")]
    pub insecure: bool,

    /// On SIGTERM, how long the node may take to move its work to other nodes before it stops, such
    /// as 20s. 0 stops it at once, as SIGINT or a second signal does [default: 20s]
    #[arg(long, env = "GEAR_NODE_DRAIN_TIMEOUT", value_name = "DURATION")]
    pub drain_timeout: Option<String>,

    /// Format of the log [default: text]
    #[arg(long, env = "GEAR_NODE_LOG", value_name = "FORMAT", value_enum)]
    pub log: Option<LogFormat>,

    /// Log level: error, warn, info, debug, or a filter such as gear=debug [default: info]
    #[arg(long, env = "GEAR_NODE_LOG_LEVEL", value_name = "LEVEL")]
    pub log_level: Option<String>,

    /// Also write what the processes of jobs print to the log of the node
    #[arg(long, env = "GEAR_NODE_LOG_JOBS")]
    pub log_jobs: bool,

    /// Further environment variables of the node that jobs get, such as `PGPASSWORD`. `APP_*` means
    /// all that begin so, and `*` all. Those that begin with `GEAR_` are left out
    #[arg(long, env = "GEAR_NODE_PASS_VARIABLES", value_name = "NAME,...", value_delimiter = ',')]
    pub pass_variables: Vec<String>,

    /// TOML file with these options
    #[arg(long, env = "GEAR_NODE_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// How a node does network I/O.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TransportKind {
    /// io_uring on Linux 6.1 or later, if the kernel allows it. Otherwise epoll.
    #[default]
    Auto,
    /// io_uring, if the kernel allows it. Otherwise the node does not start.
    Uring,
    /// epoll.
    Epoll,
}

impl TransportKind {
    /// The name by which `gear_net` chooses the transport.
    #[must_use]
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Uring => "io_uring",
            Self::Epoll => "epoll",
        }
    }
}

/// Whether executors share memory with others of the same machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SharedMemoryUse {
    /// With all that run as the same user, in the same container.
    #[default]
    Auto,
    /// Never.
    Off,
}

/// The format of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
    /// Text for people.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// The content of the file of `--config`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct FileOptions {
    data: Option<PathBuf>,
    listen: Option<String>,
    advertise: Option<String>,
    job_ports: Option<String>,
    http: Option<String>,
    #[serde(default)]
    http_origin: Vec<String>,
    #[serde(default)]
    http_frame: Vec<String>,
    #[serde(default)]
    join: Vec<String>,
    masters: Option<u32>,
    #[serde(default)]
    voters: Vec<String>,
    slots: Option<u32>,
    memory: Option<String>,
    #[serde(default)]
    label: BTreeMap<String, String>,
    checkpoints: Option<String>,
    accept_empty_store: Option<bool>,
    transport: Option<TransportKind>,
    shared_memory: Option<SharedMemoryUse>,
    cgroups: Option<CgroupUse>,
    #[serde(default)]
    security: SecurityOptions,
    insecure: Option<bool>,
    drain_timeout: Option<String>,
    log: Option<LogFormat>,
    log_level: Option<String>,
    log_jobs: Option<bool>,
    #[serde(default)]
    pass_variables: Vec<String>,
}

/// Why the configuration of a node is not valid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigError {
    /// The file cannot be read.
    #[error("the file {} of --config cannot be read: {reason}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The value of an option is not valid.
    #[error("--{option} {value}: {reason}")]
    Value {
        /// The option.
        option: &'static str,
        /// What was given.
        value: String,
        /// What is wrong with it.
        reason: String,
    },
}

/// The complete configuration of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Config {
    /// The data folder.
    pub data: PathBuf,
    /// The address on which it listens for other nodes and the processes of jobs.
    pub listen: SocketAddr,
    /// The host at which others reach it, if it differs from that of `listen`.
    pub advertise: Option<String>,
    /// The ports at which the processes of jobs listen; none for any free port.
    pub job_ports: Option<PortRange>,
    /// The address of its REST API.
    pub http: SocketAddr,
    /// Web origins that may use REST, and the names by which others reach the node.
    pub origins: WebOrigins,
    /// Nodes of the cluster to join.
    pub join: Vec<String>,
    /// Number of masters of the cluster that it creates.
    pub masters: u32,
    /// The addresses of the nodes that are to vote; empty if commands decide that.
    pub voters: Vec<String>,
    /// Slots and memory for the processes of jobs.
    pub capacity: Resources,
    /// Labels by which apps can choose it.
    pub labels: BTreeMap<String, String>,
    /// The strategies by which its master places processes.
    pub scheduler: Scheduler,
    /// The URL of the checkpoint store; none for a folder in the data folder.
    pub checkpoints: Option<String>,
    /// Whether it goes on with a checkpoint store that has lost its content.
    pub accept_empty_store: bool,
    /// How it does network I/O.
    pub transport: TransportKind,
    /// Whether executors share memory with others of the same machine.
    pub shared_memory: SharedMemoryUse,
    /// Whether the processes of jobs run in control groups.
    pub cgroups: CgroupUse,
    /// Certificates, keys and tokens.
    pub security: SecurityOptions,
    /// Whether other machines may connect without authentication.
    pub insecure: bool,
    /// How long its work may take to move to other nodes when it is told to end.
    pub drain_timeout: Duration,
    /// The format of the log.
    pub log: LogFormat,
    /// The log level, or a filter.
    pub log_level: String,
    /// Whether its log has the lines of jobs, too.
    pub log_jobs: bool,
    /// The names and patterns of further variables that jobs get.
    pub pass_variables: Vec<String>,
}

impl Config {
    /// Combines the options with the configuration file and the defaults.
    ///
    /// # Errors
    /// [`ConfigError`], for the user.
    pub(crate) fn resolve(options: StartOptions) -> Result<Self, ConfigError> {
        let file = match &options.config {
            None => FileOptions::default(),
            Some(path) => {
                let wrong = |reason: String| ConfigError::File { path: path.clone(), reason };
                let text =
                    std::fs::read_to_string(path).map_err(|error| wrong(error.to_string()))?;
                toml::from_str(&text).map_err(|error| wrong(error.to_string()))?
            }
        };
        let memory = match options.memory.or(file.memory) {
            None => machine_memory() / 2,
            Some(text) => {
                let parsed = parse_bytes(&text);
                parsed.map_err(|reason| value("memory", &text, reason))?
            }
        };
        let slots = options.slots.or(file.slots).unwrap_or_else(|| cores().max(SLOTS_MIN));
        let voters = if options.voters.is_empty() { file.voters } else { options.voters };
        let masters = count_masters(options.masters.or(file.masters), &voters)?;
        let mut labels = file.label;
        for label in &options.label {
            let Some((key, of)) = label.split_once('=') else {
                return Err(value("label", label, "write KEY=VALUE".into()));
            };
            labels.insert(key.to_owned(), of.to_owned());
        }
        let drain_timeout = match options.drain_timeout.or(file.drain_timeout) {
            None => DRAIN_TIMEOUT,
            Some(text) => {
                let parsed = parse_duration(&text);
                parsed.map_err(|reason| value("drain-timeout", &text, reason))?
            }
        };
        let join = if options.join.is_empty() { file.join } else { options.join };
        let others = join.into_iter().filter(|it| !voters.contains(it));
        let join = voters.iter().cloned().chain(others).collect();
        let text = |given: Option<String>, file: Option<String>, default: &str| {
            given.or(file).unwrap_or_else(|| default.to_owned())
        };
        let listen = text(options.listen, file.listen, LISTEN);
        let http = text(options.http, file.http, HTTP);
        let advertise = options.advertise.or(file.advertise);
        let mut origins = WebOrigins::default();
        for name in [Some(&listen), Some(&http), advertise.as_ref()].into_iter().flatten() {
            origins.add_name(name.rsplit_once(':').map_or(name, |(host, _)| host));
        }
        let given = options.http_origin;
        for origin in if given.is_empty() { file.http_origin } else { given } {
            let added = origins.add_origin(&origin);
            added.map_err(|reason| value("http-origin", &origin, reason))?;
        }
        let given = options.http_frame;
        for origin in if given.is_empty() { file.http_frame } else { given } {
            let added = origins.add_frame(&origin);
            added.map_err(|reason| value("http-frame", &origin, reason))?;
        }
        let (listen, http) = (address("listen", &listen)?, address("http", &http)?);
        let range = options.job_ports.or(file.job_ports);
        Ok(Self {
            data: options.data.or(file.data).unwrap_or_else(|| DATA.into()),
            listen,
            advertise,
            job_ports: range.map(|text| parse_job_ports(&text)).transpose()?,
            http,
            origins,
            join,
            masters,
            voters,
            capacity: Resources { slots, memory },
            labels,
            scheduler: Scheduler::default(),
            checkpoints: options.checkpoints.or(file.checkpoints),
            accept_empty_store: options.accept_empty_store || file.accept_empty_store == Some(true),
            transport: options.transport.or(file.transport).unwrap_or_default(),
            shared_memory: options.shared_memory.or(file.shared_memory).unwrap_or_default(),
            cgroups: options.cgroups.or(file.cgroups).unwrap_or_default(),
            security: options.security.or(file.security),
            insecure: options.insecure || file.insecure.unwrap_or(false),
            drain_timeout,
            log: options.log.or(file.log).unwrap_or_default(),
            log_level: text(options.log_level, file.log_level, LOG_LEVEL),
            pass_variables: if options.pass_variables.is_empty() {
                file.pass_variables
            } else {
                options.pass_variables
            },
            log_jobs: options.log_jobs || file.log_jobs == Some(true),
        })
    }

    /// Where the processes of jobs listen.
    pub(super) fn ports_of_jobs(&self) -> JobPorts {
        let host = self.listen.ip();
        let host = if host.is_ipv6() { format!("[{host}]") } else { host.to_string() };
        JobPorts { host, range: self.job_ports }
    }
}

/// The number of masters that `--masters` and `--voters` ask for.
fn count_masters(masters: Option<u32>, voters: &[String]) -> Result<u32, ConfigError> {
    let count = format!("a cluster has 1 to {VOTERS_MAX} masters; use 1, 3 or 5");
    for (index, voter) in voters.iter().enumerate() {
        let has_port = |(host, port): (&str, &str)| !host.is_empty() && port.parse::<u16>().is_ok();
        let reason = if !voter.rsplit_once(':').is_some_and(has_port) {
            "write HOST:PORT, such as gear-1:7400"
        } else if voters[..index].contains(voter) {
            "it is named twice"
        } else if index == VOTERS_MAX {
            &count
        } else {
            continue;
        };
        return Err(value("voters", voter, reason.into()));
    }
    let named = voters.len() as u32;
    let masters = masters.unwrap_or(named.max(1));
    if masters == 0 || masters as usize > VOTERS_MAX {
        return Err(value("masters", &masters.to_string(), count));
    }
    if named > 0 && masters != named {
        let reason = format!("--voters names {named} masters: leave out --masters");
        return Err(value("masters", &masters.to_string(), reason));
    }
    Ok(masters)
}

/// The smallest range of `--job-ports`: for the probe port of the node, an app master and an
/// executor.
const JOB_PORTS_MIN: u32 = 4;

/// The value of `--job-ports`.
pub(crate) fn parse_job_ports(text: &str) -> Result<PortRange, ConfigError> {
    let range: PortRange = text.parse().map_err(|reason| value("job-ports", text, reason))?;
    if range.count() < JOB_PORTS_MIN {
        let reason = format!("a node with the smallest app needs {JOB_PORTS_MIN} ports");
        return Err(value("job-ports", text, reason));
    }
    Ok(range)
}

/// The minimum default of `--slots`, so that a job gets more than one executor even on a small
/// machine.
const SLOTS_MIN: u32 = 4;

fn value(option: &'static str, value: &str, reason: String) -> ConfigError {
    ConfigError::Value { option, value: value.to_owned(), reason }
}

fn address(option: &'static str, text: &str) -> Result<SocketAddr, ConfigError> {
    let wrong = |reason: String| value(option, text, reason);
    let found = std::net::ToSocketAddrs::to_socket_addrs(text).map_err(|error| {
        wrong(format!("not an address such as 127.0.0.1:7400, or its host is unknown: {error}"))
    })?;
    let found: Vec<_> = found.collect();
    found.first().copied().ok_or_else(|| wrong("this host name has no IP address".into()))
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn file(text: &str) -> (TempDir, StartOptions) {
        let folder = TempDir::new().expect("there is a folder");
        let path = folder.path().join("gear.toml");
        std::fs::write(&path, text).expect("it can be written");
        (folder, StartOptions { config: Some(path), ..StartOptions::default() })
    }

    #[test]
    fn what_is_given_wins_over_the_file_and_that_over_the_default() {
        let text = "masters = 3\nslots = 7\nmemory = \"2G\"\njoin = [\"a:1\"]\n\
                    cgroups = \"off\"\nshared-memory = \"off\"\ndrain-timeout = \"1m\"\n\
                    log = \"json\"\nlog-level = \"warn\"\njob-ports = \"7500-7599\"\n\
                    [label]\nzone = \"b\"\ndisk = \"ssd\"\n";
        let (_folder, mut options) = file(text);
        options.slots = Some(9);
        options.label = vec!["zone=a".into()];
        let config = Config::resolve(options).expect("it means something");
        assert_eq!((config.masters, config.join), (3, vec!["a:1".to_owned()]));
        assert_eq!(config.capacity, Resources { slots: 9, memory: 2 << 30 });
        assert_eq!((config.log, config.log_level.as_str()), (LogFormat::Json, "warn"));
        assert_eq!(config.drain_timeout, Duration::from_secs(60));
        assert_eq!(config.job_ports, "7500-7599".parse().ok());
        assert_eq!(config.cgroups, CgroupUse::Off);
        assert_eq!(config.shared_memory, SharedMemoryUse::Off);
        let labels = [("disk", "ssd"), ("zone", "a")];
        assert_eq!(config.labels, labels.map(|(k, v)| (k.to_owned(), v.to_owned())).into());
        assert_eq!(config.listen.to_string(), LISTEN);
        assert_eq!(config.data, PathBuf::from(DATA));
    }

    #[test]
    fn a_node_knows_the_names_by_which_others_reach_it() {
        let text = "http-origin = [\"https://a.example\"]\nadvertise = \"one.example\"\n";
        let (_folder, mut options) = file(text);
        options.http = Some("localhost:7480".into());
        let mut expected = WebOrigins::default();
        for name in ["127.0.0.1", "localhost", "one.example"] {
            expected.add_name(name);
        }
        let mut in_file = expected.clone();
        in_file.add_origin("https://a.example").expect("it is one");
        assert_eq!(Config::resolve(options.clone()).expect("it is valid").origins, in_file);
        options.http_origin = vec!["http://b.example:81".into()];
        expected.add_origin("http://b.example:81").expect("it is one");
        options.http_frame = vec!["https://c.example".into()];
        expected.add_frame("https://c.example").expect("it is one");
        assert_eq!(Config::resolve(options).expect("it is valid").origins, expected);
    }

    #[test]
    fn what_means_nothing_is_refused_by_its_option() {
        let default = StartOptions::default;
        let voters = |list: &str| StartOptions {
            voters: list.split(',').map(str::to_owned).collect(),
            ..default()
        };
        let cases = [
            (voters("a:1,b"), "--voters b: write HOST:PORT"),
            (voters("a:1,b:1,a:1"), "--voters a:1: it is named twice"),
            (StartOptions { masters: Some(3), ..voters("a:1") }, "leave out --masters"),
            (StartOptions { listen: Some("nowhere".into()), ..default() }, "--listen nowhere"),
            (StartOptions { http: Some("127.0.0.1:x".into()), ..default() }, "--http"),
            (
                StartOptions { http_origin: vec!["a.example".into()], ..default() },
                "--http-origin a.example: write SCHEME://HOST",
            ),
            (StartOptions { http_frame: vec!["*".into()], ..default() }, "--http-frame *: write"),
            (StartOptions { job_ports: Some("7500".into()), ..default() }, "--job-ports 7500: w"),
            (StartOptions { job_ports: Some("1-3".into()), ..default() }, "needs 4 ports"),
            (StartOptions { masters: Some(0), ..default() }, "--masters 0"),
            (StartOptions { memory: Some("much".into()), ..default() }, "--memory much"),
            (StartOptions { drain_timeout: Some("1".into()), ..default() }, "--drain-timeout 1"),
            (StartOptions { label: vec!["fast".into()], ..default() }, "--label fast"),
        ];
        for (options, says) in cases {
            let error = Config::resolve(options).expect_err(says);
            assert!(error.to_string().contains(says), "{error}");
        }
        let (_folder, options) = file("mastres = 3");
        let error = Config::resolve(options).expect_err("a word is misspelt");
        assert!(error.to_string().contains("mastres"), "{error}");
    }
}
