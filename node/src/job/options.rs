//! The runtime's options, on the command line and in the environment.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::{Args, Command, ValueEnum};
use gear_core::app::Guarantee;
use gear_core::common::limits::{KEY_GROUPS_DEFAULT, KEY_GROUPS_MAX};
use gear_core::time::Duration;

/// Maximum number of threads of a process: more than any machine has cores.
const THREADS_MAX: i64 = 4_096;

/// How a job runs. Every option can also be given in the environment; the command line takes
/// precedence.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Runtime options")]
pub struct RuntimeOptions {
    /// Number of tasks of each processor that does not set its own [default: the machine's cores]
    #[arg(long, env = "GEAR_PARALLELISM", value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..))]
    pub parallelism: Option<u32>,

    /// Number of tasks of one operator, whatever the job itself sets; repeat the option for others.
    /// Operators that share tasks or read the same stream by key get the same number
    #[arg(long, env = "GEAR_PARALLELISM_OF", value_name = "NAME=N", value_delimiter = ',',
          value_parser = parse_tasks)]
    pub parallelism_of: Vec<(String, u32)>,

    /// Threads that run the tasks [default: the value of --parallelism]
    #[arg(long, env = "GEAR_THREADS", value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=THREADS_MAX))]
    pub threads: Option<u32>,

    /// Key groups of the job, which limit its parallelism; they cannot be changed after its first
    /// epoch
    #[arg(long, env = "GEAR_KEY_GROUPS", value_name = "N", default_value_t = KEY_GROUPS_DEFAULT,
          value_parser = clap::value_parser!(u32).range(1..=i64::from(KEY_GROUPS_MAX)))]
    pub key_groups: u32,

    /// Time between two epochs, such as 1s or 100ms; with 0, only the end of the input commits one
    #[arg(long, env = "GEAR_EPOCH_INTERVAL", value_name = "TIME", default_value = "1s",
          value_parser = parse_duration)]
    pub epoch_interval: Duration,

    /// Folder for the job's epochs and commit log [default: gear-state/ and the job's name]
    #[arg(long, env = "GEAR_STATE", value_name = "DIR")]
    pub state: Option<PathBuf>,

    /// URL of a store for the job's epochs and commit log, such as hdfs://host:port/gear or
    /// s3://bucket/gear; the folder of --state then holds only a lock and a cache
    #[arg(long, env = "GEAR_CHECKPOINTS", value_name = "URL")]
    pub checkpoints: Option<String>,

    /// Memory for queues, buffers and state, such as 512M or 4G [default: a quarter of the
    /// machine's]
    #[arg(long, env = "GEAR_MEMORY", value_name = "BYTES", value_parser = parse_bytes)]
    pub memory: Option<u64>,

    /// What the output is guaranteed to be after a failure [default: exactly-once, as far as the
    /// sources allow it]
    #[arg(long, env = "GEAR_GUARANTEE", value_name = "LEVEL", value_enum)]
    pub guarantee: Option<GuaranteeOption>,

    /// What to do with a record that cannot be decoded or whose operator panics
    #[arg(long, env = "GEAR_ON_BAD_RECORD", value_name = "POLICY", value_enum,
          default_value_t = BadRecord::Report)]
    pub on_bad_record: BadRecord,

    /// Accept results that lack late records: keep these in the quarantine, and neither stop nor
    /// fail because of them
    #[arg(long, env = "GEAR_KEEP_LATE")]
    pub keep_late: bool,

    /// Read pipes and all input that ends as if they were in any order, so that no record is late
    #[arg(long)]
    pub in_any_order: bool,

    /// Write the quarantined records to a file in DIR when the job has finished or was stopped, one
    /// line of JSON each
    #[arg(long, env = "GEAR_QUARANTINE", value_name = "DIR")]
    pub quarantine: Option<PathBuf>,

    /// Print the quarantined records of the earlier runs, one line of JSON each, instead of running
    /// the job
    #[arg(long)]
    pub show_quarantine: bool,

    /// Log level: error, warn, info, debug, trace, or a filter such as gear=debug
    #[arg(long, env = "GEAR_LOG", value_name = "LEVEL", default_value = "warn")]
    pub log: String,

    /// Print no progress bar and no summary
    #[arg(long, env = "GEAR_QUIET")]
    pub quiet: bool,

    /// Serve a dashboard of the job while it runs, and print its address; ADDRESS is such as
    /// 127.0.0.1:7490. With 0.0.0.0:7490, other machines can read /health, /ready and /metrics
    #[arg(long, value_name = "ADDRESS", num_args = 0..=1, require_equals = true,
          default_missing_value = "127.0.0.1:0")]
    pub dashboard: Option<SocketAddr>,

    /// Start over: remove the job's epochs and the output that they refer to
    #[arg(long)]
    pub fresh: bool,

    /// Write to tables and topics although they have output of this job that its state does not
    /// know, as after a start without state. Rows can then be there twice, or be out of date
    #[arg(long)]
    pub write_again: bool,

    /// Continue an unfinished run that reads a pipe, because the pipe now has only what that run
    /// has not read
    #[arg(long)]
    pub pipe_continues: bool,

    /// Take over the state folder from a process that still uses it; that process can then commit
    /// nothing more
    #[arg(long)]
    pub take_over: bool,

    /// Discard the state of operators that the job no longer has
    #[arg(long)]
    pub drop_state: bool,

    /// Continue from the last epoch before a damaged one, although output may then be repeated
    #[arg(long)]
    pub fall_back: bool,

    /// Print the job's graph instead of running the job
    #[arg(long, value_name = "FORMAT", value_enum, num_args = 0..=1, require_equals = true,
          default_missing_value = "text")]
    pub explain: Option<Explain>,
}

/// How `--explain` prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Explain {
    /// For people.
    Text,
    /// For Graphviz.
    Dot,
}

/// What the output may be after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum GuaranteeOption {
    /// The same as if nothing had failed
    ExactlyOnce,
    /// Nothing is missing, but output may be repeated
    AtLeastOnce,
    /// Nothing is repeated, but records may be missing; output does not wait for epochs
    AtMostOnce,
}

impl From<GuaranteeOption> for Guarantee {
    fn from(option: GuaranteeOption) -> Self {
        match option {
            GuaranteeOption::ExactlyOnce => Self::ExactlyOnce,
            GuaranteeOption::AtLeastOnce => Self::AtLeastOnce,
            GuaranteeOption::AtMostOnce => Self::AtMostOnce,
        }
    }
}

/// What happens to a bad record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum BadRecord {
    /// Quarantine it with its context, and continue; but end with exit code 3, and stop if most
    /// records are bad for a minute
    Report,
    /// Quarantine it, and accept results that lack it
    Keep,
    /// Stop the job
    Fail,
}

impl Default for RuntimeOptions {
    fn default() -> Self {
        Self {
            parallelism: None,
            parallelism_of: Vec::new(),
            threads: None,
            key_groups: KEY_GROUPS_DEFAULT,
            epoch_interval: gear_core::common::limits::EPOCH_INTERVAL_DEFAULT,
            state: None,
            checkpoints: None,
            memory: None,
            guarantee: None,
            on_bad_record: BadRecord::Report,
            keep_late: false,
            in_any_order: false,
            quarantine: None,
            show_quarantine: false,
            log: "warn".into(),
            quiet: true,
            dashboard: None,
            fresh: false,
            write_again: false,
            pipe_continues: false,
            take_over: false,
            drop_state: false,
            fall_back: false,
            explain: None,
        }
    }
}

impl RuntimeOptions {
    /// True if the user accepts output that a target has already.
    pub(crate) const fn writes_again(&self) -> bool {
        self.write_again || self.fall_back
    }

    /// The parallelism in effect.
    #[must_use]
    pub fn parallelism(&self) -> u32 {
        self.parallelism.unwrap_or_else(cores).max(1)
    }

    /// The threads in effect.
    #[must_use]
    pub fn threads(&self) -> u32 {
        self.threads.unwrap_or_else(|| self.parallelism()).max(1)
    }

    /// The guarantee in effect.
    #[must_use]
    pub fn guarantee(&self) -> Guarantee {
        self.guarantee.unwrap_or(GuaranteeOption::ExactlyOnce).into()
    }

    /// The memory in effect, in bytes.
    #[must_use]
    pub fn memory(&self) -> u64 {
        self.memory.unwrap_or_else(|| machine_memory() / 4)
    }
}

/// True unless the job has an option of its own with a name of these options, which then stays.
pub(crate) fn has_room_for<Options: Args>(command: &Command) -> bool {
    let names = |command: &Command| -> Vec<String> {
        let all = command.get_arguments().flat_map(|it| {
            let aliases = it.get_all_aliases().unwrap_or_default();
            aliases.into_iter().chain(it.get_long()).chain([it.get_id().as_str()])
        });
        all.map(str::to_owned).collect()
    };
    let ours = names(&Options::augment_args(Command::new("")));
    !names(command).iter().any(|name| ours.contains(name))
}

/// Adds these options to the command line of a job, if [it has room](has_room_for) for them.
pub(crate) fn with_room<Options: Args>(command: Command) -> Command {
    if has_room_for::<Options>(&command) { Options::augment_args(command) } else { command }
}

pub(crate) fn cores() -> u32 {
    std::thread::available_parallelism().map_or(1, |cores| cores.get() as u32)
}

/// The memory that is assumed if the machine does not report it.
const MEMORY_UNKNOWN: u64 = 4 << 30;

/// The folder in which machines mount their control groups.
const CONTROL_GROUPS: &str = "/sys/fs/cgroup";

/// The machine's memory in bytes, or that of the control group if it is less.
pub(crate) fn machine_memory() -> u64 {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let meminfo = read("/proc/meminfo");
    let total = meminfo
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))
        .and_then(|rest| rest.trim().strip_suffix(" kB"))
        .and_then(|kib| kib.parse::<u64>().ok())
        .map(|kib| kib * 1_024)
        .or_else(memory_of_macos)
        .unwrap_or(MEMORY_UNKNOWN);
    let limit = memory_limit(Path::new(CONTROL_GROUPS), &read("/proc/self/cgroup"));
    limit.map_or(total, |limit| limit.min(total))
}

fn memory_of_macos() -> Option<u64> {
    let mut sysctl = std::process::Command::new("/usr/sbin/sysctl");
    let said = cfg!(target_os = "macos").then(|| sysctl.args(["-n", "hw.memsize"]).output())?;
    String::from_utf8(said.ok()?.stdout).ok()?.trim().parse().ok()
}

/// The lowest memory limit of the control groups that contain a process, from the content of its
/// `/proc/PID/cgroup`. None if they have no limit.
fn memory_limit(mounted: &Path, groups: &str) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (_, group) = line.split_once(':')?;
        let (controllers, path) = group.split_once(':')?;
        // Version 2 has one tree of groups for all controllers.
        let (tree, file) = match controllers {
            "" => (mounted.to_owned(), "memory.max"),
            _ if controllers.split(',').any(|it| it == "memory") => {
                (mounted.join("memory"), "memory.limit_in_bytes")
            }
            _ => return None,
        };
        let own = tree.join(path.trim_start_matches('/'));
        // Each group also has the limits of those that contain it. In a container, often only the
        // folder of the whole tree is there: it is the group of the container.
        let groups = own.ancestors().take_while(|it| it.starts_with(&tree));
        let limits = groups.filter_map(|it| std::fs::read_to_string(it.join(file)).ok());
        limits.filter_map(|it| it.trim().parse::<u64>().ok()).min()
    });
    limits.min()
}

/// A duration such as `100ms`, `5m`, `1h30m` or `0`.
#[doc(hidden)]
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    // The library reads `5M` as five months, and people who write it mean minutes.
    humantime::parse_duration(text).ok().filter(|_| !text.contains('M')).ok_or_else(|| {
        format!("`{text}` is not a duration: write a number and ms, s, m, h or d, such as 100ms")
    })
}

/// The name of an operator and a number of tasks, such as `count=8`.
pub(crate) fn parse_tasks(text: &str) -> Result<(String, u32), String> {
    let parts = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let parts = parts.and_then(|(name, tasks)| Some((name.to_owned(), tasks.parse().ok()?)));
    parts.filter(|(_, tasks)| *tasks > 0).ok_or_else(|| {
        format!("`{text}`: write the name of an operator and a number of tasks, such as count=8")
    })
}

/// A number of bytes such as `512M` or `1.5G`. All units are powers of 1,024.
pub(crate) fn parse_bytes(text: &str) -> Result<u64, String> {
    let parsed = parse_size::Config::new().with_binary().parse_size(text);
    parsed
        .map_err(|_| format!("`{text}` is not a size: write a number and K, M or G, such as 512M"))
}

/// What a job's function returns: an error is shown to the user, and the job does not run.
pub type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_all_groups_around_a_process_counts() {
        let mounted = tempfile::TempDir::new().expect("there is a folder");
        let write = |file: &str, limit: &str| {
            let path = mounted.path().join(file);
            std::fs::create_dir_all(path.parent().expect("it is in a folder")).expect("it is ours");
            std::fs::write(path, format!("{limit}\n")).expect("it is ours");
        };
        let limit = |groups: &str| memory_limit(mounted.path(), groups);
        write("system.slice/gear.service/memory.max", "max");
        assert_eq!(limit("0::/system.slice/gear.service\n"), None);
        write("system.slice/memory.max", "8000");
        assert_eq!(limit("0::/system.slice/gear.service\n"), Some(8_000));
        write("system.slice/gear.service/memory.max", "5000");
        assert_eq!(limit("0::/system.slice/gear.service\n"), Some(5_000));
        assert_eq!(limit("0::/user.slice\n"), None);
        // In a container, the path is that of the machine outside of it.
        write("memory/memory.limit_in_bytes", "3000");
        assert_eq!(limit("5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n0::/\n"), Some(3_000));
        write("memory.max", "2000");
        assert_eq!(limit("0::/docker/1\n"), Some(2_000));
    }

    #[test]
    fn durations_and_sizes_are_what_people_write() {
        assert_eq!(parse_duration("100ms"), Ok(Duration::from_millis(100)));
        assert_eq!(parse_duration("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(parse_duration("0"), Ok(Duration::ZERO));
        assert!(parse_duration("7").is_err());
        assert!(parse_duration("soon").is_err() && parse_duration("5M").is_err());
        assert_eq!(parse_duration("1h30m"), Ok(Duration::from_secs(5_400)));
        assert_eq!(parse_duration("2d"), Ok(Duration::from_secs(172_800)));
        assert_eq!((parse_bytes("1.5G"), parse_bytes("7")), (Ok(3 << 29), Ok(7)));
        assert_eq!(parse_bytes("512M"), Ok(512 << 20));
        assert_eq!(parse_bytes("4g"), Ok(4 << 30));
        assert_eq!(parse_bytes("6Gi"), Ok(6 << 30), "as Kubernetes writes it");
        assert!(parse_bytes("4x").is_err());
        assert_eq!(parse_tasks("count=8"), Ok(("count".into(), 8)));
        for bad in ["count", "=8", "count=", "count=0", "count=-1", "count=many"] {
            assert!(parse_tasks(bad).is_err(), "{bad}");
        }
    }
}
