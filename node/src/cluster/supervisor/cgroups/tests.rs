//! Tests in a folder that looks like that of the kernel, and, where that is allowed, with real
//! control groups.

use std::io::Write as _;
use std::process::{Command, Stdio};

use gear_core::id::{AppId, ExecutorId};
use gear_core::protocol::control::Role;
use tempfile::TempDir;

use super::*;

const NODE: NodeId = NodeId(0xab);
const PROCESS: ProcessId = ProcessId { app: AppId(1), role: Role::Executor(ExecutorId(2)) };
const GRANTED: Resources = Resources { slots: 2, memory: 512 << 20 };

/// A group like that of a systemd unit, with these controllers.
fn unit(controllers: &str) -> TempDir {
    let own = TempDir::new().expect("there is a folder");
    for (name, text) in [
        ("cgroup.type", "domain"),
        ("cgroup.controllers", controllers),
        ("cgroup.subtree_control", ""),
    ] {
        fs::write(own.path().join(name), text).expect("it is ours");
    }
    own
}

fn text(own: &Path, path: &str) -> String {
    let path = own.join("gear-00000000000000ab").join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[tokio::test]
async fn a_process_is_put_where_its_limits_are_and_the_node_makes_room() {
    let own = unit("cpuset cpu io memory pids");
    let own = own.path();
    let groups = Cgroups::below(own, NODE, true).await.expect("all is there");
    groups.limits_memory().expect("there is a controller");
    assert_eq!(text(own, "self/cgroup.procs"), std::process::id().to_string());
    assert_eq!(text(own, "../cgroup.subtree_control"), "+memory +cpu");
    assert_eq!(text(own, "cgroup.subtree_control"), "+memory +cpu");
    let group = groups.confine(PROCESS, 4, GRANTED, 77).expect("it is ours").expect("it has one");
    let of = |name: &str| text(own, &format!("app-1-executor-2.4/{name}"));
    assert_eq!(of("memory.max"), (768_u64 << 20).to_string());
    assert_eq!((of("cgroup.procs"), of("cpu.weight")), ("77".into(), "200".into()));
    assert_eq!(group.killed_for_memory(), None, "the kernel says nothing of it");
    fs::write(group.folder.join("memory.events"), "oom 1\noom_kill 0\n").expect("it is ours");
    assert_eq!(group.killed_for_memory(), None);
    fs::write(group.folder.join("memory.events"), "oom 1\noom_kill 1\n").expect("it is ours");
    let reason = group.killed_for_memory().expect("it was ended");
    assert!(reason.contains("512 MiB") && reason.contains("--memory"), "{reason}");
}

#[tokio::test]
async fn a_process_gets_no_swap_where_the_kernel_counts_it() {
    let own = unit("memory");
    let groups = Cgroups::below(own.path(), NODE, true).await.expect("all is there");
    let without = groups.confine(PROCESS, 1, GRANTED, 77).expect("it is ours").expect("it has one");
    assert!(!without.folder.join("memory.swap.max").exists(), "the kernel refuses new files");
    let folder = groups.root.join("app-1-executor-2.2");
    fs::create_dir(&folder).expect("it is ours");
    fs::write(folder.join("memory.swap.max"), "max").expect("it is ours");
    groups.confine(PROCESS, 2, GRANTED, 78).expect("it is ours");
    assert_eq!(text(own.path(), "app-1-executor-2.2/memory.swap.max"), "0");
}

#[tokio::test]
async fn who_is_left_of_an_earlier_life_is_ended() {
    let own = unit("");
    let left = own.path().join("gear-00000000000000ab/app-9-executor-1.1");
    fs::create_dir_all(&left).expect("it is ours");
    for (name, text) in [("cgroup.procs", ""), ("cgroup.kill", "")] {
        fs::write(left.join(name), text).expect("it is ours");
    }
    let other = own.path().join("gear-00000000000000ac/app-9-executor-1.1");
    fs::create_dir_all(&other).expect("it is ours");
    fs::write(other.join("cgroup.kill"), "").expect("it is ours");
    let groups = Cgroups::below(own.path(), NODE, false).await.expect("it needs nothing");
    assert_eq!(fs::read_to_string(left.join("cgroup.kill")).expect("it is there"), "1");
    let untouched = fs::read_to_string(other.join("cgroup.kill")).expect("it is there");
    assert_eq!(untouched, "", "it is another node's");
    let error = groups.limits_memory().expect_err("there is no controller");
    assert!(error.to_string().contains("Delegate=yes"), "{error}");
    assert!(!own.path().join("gear-00000000000000ab/self").exists(), "the node need not move");
}

#[tokio::test]
async fn a_node_that_may_not_says_why_and_one_that_must_does_not_go_on() {
    let own = unit("memory");
    // A folder in place of the file makes the write fail, even for root.
    let control = own.path().join("cgroup.subtree_control");
    fs::remove_file(&control).expect("it is ours");
    fs::create_dir(&control).expect("it is ours");
    let error = Cgroups::below(own.path(), NODE, false).await.expect_err("it is refused");
    assert!(error.to_string().contains("cgroup.subtree_control"), "{error}");
    let gone = Path::new("/nonexistent/group");
    let error = Cgroups::below(gone, NODE, false).await.expect_err("there is none");
    assert!(error.to_string().contains("/nonexistent/group"), "{error}");
    for (required, refused) in [(true, true), (false, false)] {
        let own = unit("");
        let groups = Cgroups::below(own.path(), NODE, required).await.expect("it needs nothing");
        fs::remove_dir(&groups.root).expect("it is empty");
        fs::write(&groups.root, "").expect("it is ours");
        let confined = groups.confine(PROCESS, 1, GRANTED, 77);
        assert_eq!(confined.is_err(), refused, "{confined:?}");
        assert!(!matches!(confined, Ok(Some(_))));
    }
}

/// Real control groups; none, with a message, where they cannot be used.
async fn real(node: u64, limits: bool) -> Option<Cgroups> {
    let node = NodeId(node << 32 | u64::from(std::process::id()));
    let skipped = |why: &dyn std::fmt::Display| {
        let test = std::thread::current().name().unwrap_or_default().to_owned();
        let line = format!("SKIPPED {test}: control groups cannot be used here: {why}\n");
        // The harness would hide `eprintln!`.
        let _ = io::stderr().write_all(line.as_bytes());
    };
    match Cgroups::open(node, true).await {
        Err(error) => {
            skipped(&error);
            None
        }
        Ok(groups) => match groups.limits_memory() {
            Err(error) if limits => {
                groups.close().await;
                skipped(&error);
                None
            }
            _ => Some(groups),
        },
    }
}

/// A shell in a control group of its own, which then runs the script. A command in it is a process
/// of its own, unless the script uses `exec`.
fn shell(
    groups: &Cgroups,
    script: &str,
    granted: Resources,
) -> (std::process::Child, ProcessCgroup) {
    let mut child = Command::new("sh")
        .args(["-c", &format!("read go; {script}")])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("there is a shell");
    let group = groups.confine(PROCESS, 1, granted, child.id());
    let group = group.expect("it was allowed before").expect("it has one");
    let mut go = child.stdin.take().expect("it is piped");
    go.write_all(b"go\n").expect("it reads");
    (child, group)
}

fn is_alive(pid: &str) -> bool {
    fs::read_to_string(format!("/proc/{}/stat", pid.trim())).is_ok_and(|it| !it.contains(") Z "))
}

#[tokio::test]
async fn the_kernel_ends_what_a_process_left_and_the_group_is_gone() {
    let Some(groups) = real(1, false).await else { return };
    // It runs in a session of its own, so a signal to the process group does not reach it.
    let script = "setsid sleep 300 >/dev/null & echo $!";
    let (child, group) = shell(&groups, script, GRANTED);
    let out = child.wait_with_output().expect("it ends");
    let left = String::from_utf8(out.stdout).expect("it is a number");
    assert!(is_alive(&left), "{left:?}");
    let folder = group.folder.clone();
    group.end().await;
    assert!(!is_alive(&left) && !folder.exists(), "{left:?} in {}", folder.display());
    let (mut orphan, _forgotten) = shell(&groups, "exec sleep 300", GRANTED);
    // The node is started again while the children of the last run are still alive.
    assert_eq!(clear(&groups.root).await, 1);
    assert!(!orphan.wait().expect("it ends").success());
    assert!(!groups.root.exists());
}

#[tokio::test]
async fn the_kernel_keeps_a_process_within_its_memory() {
    let Some(groups) = real(2, true).await else { return };
    let granted = Resources { slots: 1, memory: 1 << 20 };
    // This is more than the margin, because `tail` keeps a whole line in memory.
    let (mut child, group) = shell(&groups, "head -c 400M /dev/zero | tail", granted);
    assert!(!child.wait().expect("it ends").success());
    let reason = group.killed_for_memory().expect("it had too much");
    assert!(reason.contains("more than its memory of 1 MiB"), "{reason}");
    group.end().await;
    groups.close().await;
}
