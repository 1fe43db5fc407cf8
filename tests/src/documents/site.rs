//! A folder in which pages run as a reader would run them.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::{Block, Page, cargo, matches};
use crate::services::Services;
use crate::system::{Blow, strike};

/// Longer than a page takes on the slowest machine.
const PAGE_MAX: Duration = Duration::from_secs(300);
/// The same for pages that build Gear.
const BUILDS_MAX: Duration = Duration::from_secs(3_600);
/// Longer than processes take to end that were killed.
const END_MAX: Duration = Duration::from_secs(10);
/// Between two looks at what is being waited for.
const PAUSE: Duration = Duration::from_millis(10);
/// Ways to a network of its own, the one for administrators first.
const NETWORKS: [&[&str]; 2] = [&["unshare", "--net"], &["unshare", "--map-root-user", "--net"]];
/// The programs of `tests/services` that a page may call.
const SCRIPTS: [&str; 12] = [
    "acl", "active", "consume", "hdfs", "kill", "produce", "quota", "start", "topic", "up", "user",
    "warm",
];

/// A copy of the repository for pages that run one behind the other. Each runs in one shell, which
/// finds the programs of the tests where cargo would have built them.
#[derive(Debug)]
pub struct Site {
    folder: TempDir,
    /// What a shell is started with, so that it has a network of its own; empty if it has none.
    network: &'static [&'static str],
    variables: Vec<(&'static str, PathBuf)>,
    page_max: Duration,
}

impl Site {
    /// A copy of all files of the repository, and these programs, each by its kind and name, such
    /// as `example word_count`. Where this machine permits it the pages have a network of their
    /// own, so that the ports that they name are free.
    ///
    /// # Panics
    /// If its folders or files cannot be created.
    #[must_use]
    pub fn new(programs: &[(&str, &str)]) -> Self {
        let permits = |network: &&&[&str]| {
            let mut probe = Command::new(network[0]);
            probe.args(&network[1..]).args(["ip", "link", "set", "lo", "up"]);
            probe.output().is_ok_and(|output| output.status.success())
        };
        let network = NETWORKS.iter().find(permits).copied().unwrap_or_default();
        let site = Self::at(network);
        let tools = site.path("tools");
        fs::write(tools.join("known"), cargo::known(&site.repository(), programs))
            .expect("there is room");
        write_program(&tools.join("cargo"), cargo::SCRIPT);
        site
    }

    /// The same for pages that build packages of their own, with the real cargo. It uses the
    /// libraries that it has downloaded for the workspace, and keeps its builds for the next run.
    ///
    /// # Panics
    /// If its folders or files cannot be created.
    #[must_use]
    pub fn with_cargo(programs: &[(&str, &str)]) -> Self {
        let mut site = Self::new(programs);
        let builds = crate::metadata().target_directory.join("tutorial");
        site.variables.push(("REAL_CARGO", env!("CARGO").into()));
        site.variables.push(("CARGO_BUILD_BUILD_DIR", builds.into()));
        site.variables.push(("CARGO_TARGET_DIR", "target".into()));
        site.variables.push(("CARGO_NET_OFFLINE", "true".into()));
        site.page_max = BUILDS_MAX;
        site
    }

    /// The same for pages that need these servers.
    ///
    /// # Panics
    /// If its folders or files cannot be created.
    #[must_use]
    pub fn with_servers(programs: &[(&str, &str)], services: &Services) -> Self {
        let mut site = Self::new(programs);
        // The servers are in the network of the tests.
        site.network = &[];
        site.variables.push(("GEAR_SERVICES_DIR", services.folder().to_owned()));
        let (from, to) =
            (crate::root().join("tests/services"), site.path("repository/tests/services"));
        for name in SCRIPTS {
            let mut script = format!("#!/usr/bin/env bash\nexec '{}' ", from.join(name).display());
            // Where a reader would look again, a test waits.
            if name == "consume" {
                script.push_str("\"$1\" --timeout-ms 90000 \"${@:2}\"\n");
            } else {
                script.push_str("\"$@\"\n");
            }
            write_program(&to.join(name), &script);
        }
        // The copy of this script would download pyiceberg again.
        let iceberg = crate::root().join("tests/tables/iceberg");
        let script = format!("#!/usr/bin/env bash\nexec '{}' \"$@\"\n", iceberg.display());
        write_program(&site.path("repository/tests/tables/iceberg"), &script);
        // Other tests use the same servers.
        write_program(&to.join("down"), "#!/usr/bin/env bash\n");
        site
    }

    fn at(network: &'static [&'static str]) -> Self {
        let folder = TempDir::new().expect("there is room for a temporary folder");
        let site = Self { folder, network, variables: Vec::new(), page_max: PAGE_MAX };
        for file in crate::repository_files() {
            let to = site.repository().join(&file);
            fs::create_dir_all(to.parent().expect("a file is in a folder")).expect("there is room");
            fs::copy(crate::root().join(&file), to).expect("there is room");
        }
        fs::create_dir(site.path("tools")).expect("there is room");
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn repository(&self) -> PathBuf {
        self.path("repository")
    }

    /// Runs the commands of a page in their order, and ends what they leave running.
    ///
    /// # Errors
    /// What has failed, with page, line and output.
    ///
    /// # Panics
    /// If no shell can be started.
    pub fn run(&self, page: &Page) -> Result<(), String> {
        let commands: Vec<_> = page.commands().collect();
        if commands.is_empty() {
            return Ok(());
        }
        let own = self.path(&format!("run/{}", page.path));
        fs::create_dir_all(&own).expect("there is room");
        // Those that it has started itself it also waits for, so that no dead process stays.
        let mut script = String::from(
            "set -euo pipefail\ntrap 'kill -9 $(jobs -p) 2>/dev/null || true; wait' EXIT\n",
        );
        if !self.network.is_empty() {
            script.push_str("ip link set lo up\n");
        }
        script.push_str(&format!("trap 'echo $LINENO >\"{}/failed\"' ERR\n", own.display()));
        for (block, _) in &commands {
            let file = own.join(block.line.to_string());
            // So that the shell counts lines as the page does.
            fs::write(&file, "\n".repeat(block.line - 1) + &block.text).expect("there is room");
            let file = file.display();
            script.push_str(&format!("source '{file}' >'{file}.out' 2>'{file}.err'\n"));
            script.push_str(&format!("touch '{file}.done'\n"));
        }
        let ended = self.shell(&script, &own);
        for (block, printed) in commands {
            let file = |ending: &str| own.join(format!("{}.{ending}", block.line));
            let text = |ending: &str| {
                String::from_utf8_lossy(&fs::read(file(ending)).unwrap_or_default()).into_owned()
            };
            let report = |line: usize, what: &str| {
                let command = page.text.lines().nth(line - 1).unwrap_or_default().trim();
                let (out, err) = (text("out"), text("err"));
                format!(
                    "{}:{line}: {what}: {command}\n--- output\n{out}--- standard error\n{err}---\n",
                    page.path
                )
            };
            if !file("done").exists() {
                let line = fs::read_to_string(own.join("failed")).unwrap_or_default();
                let line = line.trim().parse().unwrap_or(block.line);
                return Err(report(line, &ended.err().unwrap_or_else(|| "the shell ended".into())));
            }
            if let Some(Block { line, text: said, .. }) = printed
                && !matches(said, &text("out"))
            {
                return Err(report(*line, "something else is printed"));
            }
        }
        ended.map_err(|what| format!("{}: {what}", page.path))
    }

    /// Runs a script to its end, and ends what it leaves running.
    fn shell(&self, script: &str, own: &Path) -> Result<(), String> {
        fs::write(own.join("script"), script).expect("there is room");
        let arguments = [self.network, &["bash"]].concat();
        let mut command = Command::new(arguments[0]);
        command.args(&arguments[1..]).arg(own.join("script")).current_dir(self.repository());
        for (name, _) in std::env::vars_os() {
            let begin = name.to_string_lossy();
            if ["GEAR_", "AWS_", "AZURE_", "GOOGLE_"].iter().any(|it| begin.starts_with(it)) {
                command.env_remove(&name);
            }
        }
        let path = std::env::var_os("PATH").unwrap_or_default();
        let tools = [self.path("tools")].into_iter().chain(std::env::split_paths(&path));
        command.env("PATH", std::env::join_paths(tools).expect("PATH is a list of folders"));
        // A node that is killed cannot remove its control groups.
        command.env("GEAR_NODE_CGROUPS", "off").env("LC_ALL", "C");
        // The pages have networks of their own, in which their nodes have the same addresses.
        command.env("XDG_STATE_HOME", self.path("state"));
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        let output = File::create(own.join("output")).expect("there is room");
        command.stdin(Stdio::null()).stdout(output.try_clone().expect("it is a file"));
        let mut child = command.stderr(output).spawn().expect("there is a bash");
        let began = Instant::now();
        let ended = loop {
            match child.try_wait().expect("it is our child") {
                Some(status) if status.success() => break Ok(()),
                Some(status) => break Err(status.to_string()),
                None if began.elapsed() > self.page_max => {
                    break Err(format!("it still runs after {} s", self.page_max.as_secs()));
                }
                None => sleep(PAUSE),
            }
        };
        self.end_all();
        // It may have gone to another folder.
        let _ = child.kill();
        let _ = child.wait();
        ended
    }

    /// Ends all processes that run in the folder.
    fn end_all(&self) {
        let folder = self.folder.path().canonicalize().unwrap_or_default();
        let began = Instant::now();
        loop {
            let runs = |pid: &u32| {
                fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|it| it.starts_with(&folder))
            };
            let all = fs::read_dir("/proc").into_iter().flatten().flatten();
            let numbers = all.filter_map(|it| it.file_name().to_str()?.parse().ok());
            let left: Vec<u32> = numbers.filter(runs).collect();
            if left.is_empty() || began.elapsed() > END_MAX {
                return;
            }
            left.into_iter().for_each(|pid| strike(pid, Blow::Kill));
            sleep(PAUSE);
        }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.end_all();
    }
}

fn write_program(path: &Path, text: &str) {
    fs::write(path, text).expect("there is room");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("the file is ours");
}
