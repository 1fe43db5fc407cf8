//! Control groups for the processes of jobs. Each process gets one below that of the node. There
//! the kernel enforces its memory limit, kills the programs that it has started together with it,
//! and reports whether it was killed for its memory use.
//!
//! The node's group is `OWN/gear-NODE/`, where `OWN` is the group in which the node was started. It
//! contains one group for each launch, such as `app-1-executor-2.3/`. A group that passes
//! controllers on to its subgroups must not contain processes itself, so the node first moves into
//! `OWN/gear-NODE/self/`. Only the root of the hierarchy is exempt from that rule.

mod limits;
#[cfg(test)]
mod tests;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use gear_core::id::NodeId;
use gear_core::protocol::control::{ProcessId, Resources};
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use tokio::time::{Instant, sleep};

/// The controllers that are used, if they are available.
const CONTROLLERS: [&str; 2] = ["memory", "cpu"];
/// The CPU weight of the node itself: that of ten slots, so that it can send its heartbeats however
/// busy its jobs are.
const OWN_WEIGHT: &str = "1000";
/// How long killed processes may take to disappear: the kernel frees their memory first.
const GONE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between two checks whether they have.
const GONE_PAUSE: Duration = Duration::from_millis(10);

/// Why control groups cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CgroupError {
    /// The machine has no cgroup v2, or the node cannot see it.
    #[error("no cgroup v2 hierarchy that contains this process is mounted")]
    NoHierarchy,
    /// The node is not allowed to create them.
    #[error("{}: {error}{}", path.display(), hint(error))]
    Refused {
        /// The file or folder.
        path: PathBuf,
        /// What the kernel said.
        error: io::Error,
    },
    /// There is no memory controller, so memory cannot be limited.
    #[error(
        "the node's control group {} has no memory controller: delegate it (Delegate=yes in a unit \
         of systemd), or mount it as version 2", .0.display()
    )]
    NoMemory(PathBuf),
}

/// Advice for the operator about an error.
fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            ": delegate the node's control group to its user (Delegate=yes in a unit of systemd)"
        }
        io::ErrorKind::ReadOnlyFilesystem => ": the container mounts control groups read-only",
        io::ErrorKind::ResourceBusy => {
            ": other processes run in the node's control group; start the node in a control group \
             of its own"
        }
        _ => "",
    }
}

/// Sets up the control groups of a node, as far as `wanted` says; none if the node does not use
/// any.
///
/// # Errors
/// If they are required, but cannot be created or cannot limit memory.
pub(crate) async fn set_up(
    wanted: CgroupUse,
    node: NodeId,
) -> Result<Option<Arc<Cgroups>>, CgroupError> {
    let required = match wanted {
        CgroupUse::Off => return Ok(None),
        CgroupUse::Auto => false,
        CgroupUse::Required => true,
    };
    let groups = match Cgroups::open(node, required).await {
        Err(error) if !required => {
            tracing::info!(
                target: "gear",
                "the memory and CPU use of jobs is not limited, because the node cannot create \
                 control groups: {error}"
            );
            return Ok(None);
        }
        opened => opened?,
    };
    let root = groups.root.display();
    match groups.limits_memory() {
        Ok(()) => tracing::info!(target: "gear", "jobs' processes get control groups in {root}"),
        Err(error) if required => {
            groups.close().await;
            return Err(error);
        }
        Err(error) => tracing::info!(
            target: "gear",
            "jobs' processes get control groups in {root}, but no memory limit: {error}"
        ),
    }
    Ok(Some(Arc::new(groups)))
}

/// The control groups of a node.
#[derive(Debug)]
pub(crate) struct Cgroups {
    /// The group in which the node was started.
    own: PathBuf,
    /// The group of the node, below it.
    root: PathBuf,
    /// True if the node has moved into its own group, so that controllers can be passed on.
    moved: bool,
    /// The available ones of [`CONTROLLERS`].
    controllers: Vec<&'static str>,
    /// True if no process may be launched without a group.
    required: bool,
}

/// The control group of one launch of a process.
#[derive(Debug)]
pub(crate) struct ProcessCgroup {
    folder: PathBuf,
    process: ProcessId,
    granted: u64,
}

impl Cgroups {
    /// Creates the group of a node, below that of this process. Processes that an earlier run of
    /// the node has left there are killed.
    ///
    /// # Errors
    /// If control groups are not available, or the node is not allowed to create them.
    async fn open(node: NodeId, required: bool) -> Result<Self, CgroupError> {
        Self::below(&own()?, node, required).await
    }

    async fn below(own: &Path, node: NodeId, required: bool) -> Result<Self, CgroupError> {
        let root = own.join(format!("gear-{:016x}", node.0));
        let left = clear(&root).await;
        if left > 0 {
            tracing::warn!(
                target: "gear",
                "an earlier run of this node had left {left} of its processes running: they were \
                 killed"
            );
        }
        let given = read(&own.join("cgroup.controllers"))?;
        let has = |name: &&str| given.split_whitespace().any(|it| it == *name);
        let controllers = CONTROLLERS.into_iter().filter(has).collect();
        let mut groups = Self { own: own.into(), root, moved: false, controllers, required };
        make(&groups.root)?;
        if let Err(error) = groups.hand_on() {
            groups.close().await;
            return Err(error);
        }
        Ok(groups)
    }

    /// Enables the controllers for the groups of processes.
    fn hand_on(&mut self) -> Result<(), CgroupError> {
        if self.controllers.is_empty() {
            return Ok(());
        }
        let control = "cgroup.subtree_control";
        let enabled = read(&self.own.join(control))?;
        let has = |name: &str| enabled.split_whitespace().any(|it| it == name);
        let is_top = !self.own.join("cgroup.type").exists();
        if !is_top && !self.controllers.iter().all(|it| has(it)) {
            let home = self.root.join("self");
            make(&home)?;
            write(&home.join("cgroup.procs"), &std::process::id().to_string())?;
            self.moved = true;
        }
        let all = self.controllers.iter().map(|it| format!("+{it}")).collect::<Vec<_>>().join(" ");
        write(&self.own.join(control), &all)?;
        write(&self.root.join(control), &all)?;
        if self.moved && self.controllers.contains(&"cpu") {
            write(&self.root.join("self/cpu.weight"), OWN_WEIGHT)?;
        }
        Ok(())
    }

    /// Checks that the memory of processes can be limited.
    ///
    /// # Errors
    /// If it cannot.
    fn limits_memory(&self) -> Result<(), CgroupError> {
        let has = self.controllers.contains(&"memory");
        if has { Ok(()) } else { Err(CgroupError::NoMemory(self.own.clone())) }
    }

    /// Puts a newly launched process into a group of its own, with the limits that follow from
    /// `granted`. Programs that the process starts later belong to the group too. None if that
    /// fails and the process may run without a group.
    ///
    /// # Errors
    /// If that fails and groups are required.
    pub(crate) fn confine(
        &self,
        process: ProcessId,
        launch: u64,
        granted: Resources,
        pid: u32,
    ) -> Result<Option<ProcessCgroup>, CgroupError> {
        let group = self.create_group(process, launch, granted).and_then(|group| {
            group.enter(pid)?;
            Ok(group)
        });
        match group {
            Ok(group) => Ok(Some(group)),
            Err(error) if self.required => Err(error),
            Err(error) => {
                tracing::warn!(
                    target: "gear",
                    "the {process} runs without a control group of its own: {error}"
                );
                Ok(None)
            }
        }
    }

    fn create_group(
        &self,
        process: ProcessId,
        launch: u64,
        granted: Resources,
    ) -> Result<ProcessCgroup, CgroupError> {
        let folder = self.root.join(limits::name(process, launch));
        make(&folder)?;
        let limit = || {
            if self.controllers.contains(&"memory") {
                let most = limits::memory_max(granted.memory);
                write(&folder.join("memory.max"), &most.to_string())?;
                // Otherwise the kernel moves what exceeds the limit to swap, and a process that
                // leaks becomes slow instead of being replaced. Kernels that do not count the swap
                // of groups lack the file.
                let swap = folder.join("memory.swap.max");
                if swap.exists() {
                    write(&swap, "0")?;
                }
                // If the process is killed, the programs that it has started are killed too: they
                // are useless without it.
                write(&folder.join("memory.oom.group"), "1")?;
            }
            if self.controllers.contains(&"cpu") {
                write(&folder.join("cpu.weight"), &limits::cpu_weight(granted).to_string())?;
            }
            Ok(())
        };
        if let Err(error) = limit() {
            let _ = fs::remove_dir(&folder);
            return Err(error);
        }
        Ok(ProcessCgroup { folder, process, granted: granted.memory })
    }

    /// Kills all processes in the groups, and removes the groups as far as the kernel allows it.
    /// The group in which the node runs is removed with its systemd unit or container.
    pub(crate) async fn close(&self) {
        for folder in groups(&self.root).filter(|it| !it.ends_with("self")) {
            end(&folder).await;
        }
        if self.moved {
            let none = self.controllers.iter().map(|it| format!("-{it}")).collect::<Vec<_>>();
            for folder in [&self.root, &self.own] {
                // This fails if another node on this machine still uses the controllers.
                let _ = write(&folder.join("cgroup.subtree_control"), &none.join(" "));
            }
            let me = std::process::id().to_string();
            let _ = write(&self.own.join("cgroup.procs"), &me);
            let _ = fs::remove_dir(self.root.join("self"));
        }
        let _ = fs::remove_dir(&self.root);
    }
}

impl ProcessCgroup {
    fn enter(&self, pid: u32) -> Result<(), CgroupError> {
        write(&self.folder.join("cgroup.procs"), &pid.to_string())
    }

    /// The reason, if the kernel has killed the process because it used too much memory.
    pub(crate) fn killed_for_memory(&self) -> Option<String> {
        let events = fs::read_to_string(self.folder.join("memory.events")).ok()?;
        let killed = limits::value(&events, "oom_kill") > 0;
        killed.then(|| limits::killed_message(self.process.role, self.granted))
    }

    /// Kills the programs that the process has left running, and removes the group.
    pub(crate) async fn end(self) {
        end(&self.folder).await;
    }
}

/// The group of this process.
fn own() -> Result<PathBuf, CgroupError> {
    let text = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let own = limits::own_group(&text("/proc/self/mountinfo"), &text("/proc/self/cgroup"));
    own.ok_or(CgroupError::NoHierarchy)
}

fn refused(path: &Path) -> impl FnOnce(io::Error) -> CgroupError {
    let path = path.into();
    move |error| CgroupError::Refused { path, error }
}

fn read(path: &Path) -> Result<String, CgroupError> {
    fs::read_to_string(path).map_err(refused(path))
}

fn write(path: &Path, text: &str) -> Result<(), CgroupError> {
    fs::write(path, text).map_err(refused(path))
}

fn make(folder: &Path) -> Result<(), CgroupError> {
    match fs::create_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        made => made.map_err(refused(folder)),
    }
}

/// The direct subgroups of a group; empty if it does not exist.
fn groups(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter(|it| it.file_type().is_ok_and(|kind| kind.is_dir())).map(|it| it.path())
}

/// Kills all processes below a group, and removes it. Returns how many there were.
async fn clear(folder: &Path) -> usize {
    let mut count = 0;
    for group in groups(folder) {
        count += end(&group).await;
    }
    // The caller creates the folder again at once, so it does no harm if it remains.
    let _ = fs::remove_dir(folder);
    count
}

/// Kills all processes in a group, waits until they are gone, and removes the group. Returns how
/// many there were.
async fn end(folder: &Path) -> usize {
    let processes = fs::read_to_string(folder.join("cgroup.procs")).unwrap_or_default();
    let count = processes.lines().count();
    // Kernels before 5.14 have no `cgroup.kill`: there, each process is killed separately.
    if fs::OpenOptions::new().write(true).open(folder.join("cgroup.kill")).is_err()
        || fs::write(folder.join("cgroup.kill"), "1").is_err()
    {
        for pid in processes.lines().filter_map(|it| Pid::from_raw(it.parse().ok()?)) {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
    let began = Instant::now();
    loop {
        // Subgroups that the process has created must be removed first.
        groups(folder).for_each(|below| drop(fs::remove_dir(below)));
        match fs::remove_dir(folder) {
            Ok(()) => return count,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return count,
            Err(error)
                if error.kind() != io::ErrorKind::ResourceBusy
                    || began.elapsed() > GONE_TIMEOUT =>
            {
                let folder = folder.display();
                tracing::warn!(target: "gear", "{folder} cannot be removed: {error}");
                return count;
            }
            Err(_) => sleep(GONE_PAUSE).await,
        }
    }
}

/// Whether the processes of jobs run in control groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CgroupUse {
    /// If the node is allowed to create control groups.
    #[default]
    Auto,
    /// Never.
    Off,
    /// Always: the node does not start if it cannot create them.
    Required,
}
