//! The locks of a state folder and of a job's targets, which only one process can use at a time.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read as _, Seek as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::process::{Pid, getpid, test_kill_process};

use gear_connectors::internal::{OwnerLock, durable, lock_for};
use gear_core::dsl::Job;
use gear_core::protocol::control::TargetId;

use super::{RunError, STATE_PARTS};
use crate::job::targets;
use crate::runtime::drivers::store::CACHE_NAME;

/// How long to wait for the lock: a process that is about to end may still hold it.
const LOCK_WAIT: Duration = Duration::from_secs(2);
/// Time between two attempts.
const LOCK_POLL: Duration = Duration::from_millis(20);

/// Time between two attempts of a process that has taken over the folder.
const HEIR_POLL: Duration = Duration::from_millis(200);
/// How long to wait for the end of a process that was taken over. It notices this at its next
/// epoch, unless it hangs.
const FENCED_WAIT: Duration = Duration::from_secs(5);

/// The lock of a state folder. It is released when this is dropped, or when the process ends in any
/// way.
pub(crate) struct StateLock {
    _file: Arc<File>,
    /// False as long as a process that was taken over holds it.
    is_ours: Arc<AtomicBool>,
}

impl StateLock {
    /// Locks the folder. If another process holds the lock, this fails with the number of that
    /// process. With `take_over`, the folder is used anyway: the commit log then fences off the
    /// other process.
    pub(crate) fn take(folder: &Path, take_over: bool) -> Result<Self, RunError> {
        let unusable = |error: std::io::Error| RunError::StateFolder {
            folder: folder.into(),
            reason: error.to_string(),
        };
        let is_own = |name: &str| {
            ["lock", CACHE_NAME, super::dashboard::TOKEN_FILE, super::program::OBJECT]
                .contains(&name)
        };
        durable::create_private_parts(folder, &STATE_PARTS, is_own).map_err(unusable)?;
        let path: PathBuf = folder.join("lock");
        let mut file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .open(path)
            .map_err(unusable)?;
        let locked = if take_over { file.try_lock() } else { patiently(&file) };
        match locked {
            Ok(()) => {
                sign(&file).map_err(unusable)?;
                Ok(Self { _file: Arc::new(file), is_ours: Arc::new(true.into()) })
            }
            Err(TryLockError::WouldBlock) if take_over => {
                let (file, is_ours) = (Arc::new(file), Arc::default());
                inherit(Arc::downgrade(&file), Arc::clone(&is_ours)).map_err(unusable)?;
                Ok(Self { _file: file, is_ours })
            }
            Err(TryLockError::WouldBlock) => {
                let mut holder = String::new();
                file.read_to_string(&mut holder).map_err(unusable)?;
                Err(RunError::InUse { folder: folder.into(), holder: with_place(holder) })
            }
            Err(TryLockError::Error(error)) => Err(unusable(error)),
        }
    }

    /// False as long as a process that was taken over still runs.
    pub(super) fn is_ours(&self) -> bool {
        self.is_ours.load(Ordering::SeqCst)
    }

    /// Waits for the end of a process that was taken over, but not without end.
    pub(super) fn wait_until_ours(&self) {
        let until = Instant::now() + FENCED_WAIT;
        while !self.is_ours() && Instant::now() < until {
            std::thread::sleep(LOCK_POLL);
        }
    }
}

/// The number of the process that holds the lock, and where to look for it. Each container has
/// numbers of its own, and its first process has the number 1.
fn with_place(holder: String) -> String {
    let is_elsewhere = |process: Pid| {
        process == getpid() && process.is_init() || test_kill_process(process) == Err(Errno::SRCH)
    };
    match holder.parse().ok().and_then(Pid::from_raw) {
        Some(process) if is_elsewhere(process) => {
            format!("{holder} in another container or on another machine")
        }
        _ => holder,
    }
}

/// Writes the number of this process into the file.
fn sign(mut file: &File) -> std::io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    write!(file, "{}", std::process::id())
}

/// Takes the lock as soon as the fenced-off process has ended, so that no third process can use the
/// folder.
fn inherit(file: Weak<File>, is_ours: Arc<AtomicBool>) -> std::io::Result<()> {
    let wait = move || {
        while let Some(file) = file.upgrade() {
            match file.try_lock() {
                Ok(()) => {
                    is_ours.store(true, Ordering::SeqCst);
                    // The number in the file is only information for users, so an error does no
                    // harm.
                    let _ = sign(&file);
                    return;
                }
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(_)) => return,
            }
            drop(file);
            std::thread::sleep(HEIR_POLL);
        }
    };
    std::thread::Builder::new().name("gear-lock".into()).spawn(wait).map(drop)
}

/// Keeps processes of this user with another `state` from running the job with the same targets,
/// until the files are closed. A machine without a folder for temporary files runs the job all the
/// same.
pub(super) fn lock_targets(job: &Job, state: &str) -> Result<Vec<File>, RunError> {
    let mut locks = Vec::new();
    for target in targets::on_servers(job) {
        let path = target_lock_path(&job.graph.name, &target);
        match path.and_then(|path| lock_for(&path, state, LOCK_WAIT)) {
            Ok(OwnerLock::Ours(file)) => locks.push(file),
            Ok(OwnerLock::By(state)) => return Err(RunError::TargetInUse { target, state }),
            Ok(OwnerLock::Changing | OwnerLock::Unsupported) | Err(_) => {}
        }
    }
    Ok(locks)
}

fn target_lock_path(job: &str, target: &str) -> std::io::Result<PathBuf> {
    let user = rustix::process::geteuid().as_raw();
    let folder = std::env::temp_dir().join(format!("gear-{user}"));
    // Another user could have made the folder, or a link of its name.
    let is_ours = std::fs::symlink_metadata(&folder).ok().is_none_or(|it| it.uid() == user);
    if !is_ours || !durable::create_private_folder(&folder, |_| false)? {
        return Err(std::io::ErrorKind::PermissionDenied.into());
    }
    Ok(folder.join(format!("target-{:016x}", TargetId::of(job, target).0)))
}

fn patiently(file: &File) -> Result<(), TryLockError> {
    let until = Instant::now() + LOCK_WAIT;
    loop {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) if Instant::now() < until => {
                std::thread::sleep(LOCK_POLL);
            }
            other => return other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_elsewhere_is_not_looked_for_here() {
        let own = std::process::id().to_string();
        assert!(with_place(own.clone()).starts_with(&own));
        assert_eq!(with_place(String::new()), "");
        let shown = with_place(i32::MAX.to_string());
        assert_eq!(shown, format!("{} in another container or on another machine", i32::MAX));
    }

    #[cfg(feature = "kafka")]
    #[test]
    fn a_job_runs_only_once_with_a_topic() {
        use gear_core::dsl::Settings;

        use crate::job::command::{NoOptions, build};
        use crate::prelude::*;

        let to = |topic: &'static str, state| {
            let brokers = format!("process-{}.invalid", std::process::id());
            let described =
                build("targets", NoOptions {}, Settings::default(), move |app: &mut App| {
                    app.source("in", files::source(["in"]))
                        .map("pair", |line| (line.to_owned(), line.to_owned()))
                        .sink("out", kafka::sink::<(String, String)>(brokers.as_str(), topic));
                    Ok(())
                });
            lock_targets(&described.expect("it is a job"), state)
        };
        let first = to("one", "a").expect("it is the first");
        assert!(matches!(to("one", "b"), Err(RunError::TargetInUse { state, .. }) if state == "a"));
        assert!(to("one", "a").is_ok(), "a process with the same state takes the job over");
        assert!(to("two", "b").is_ok());
        drop(first);
        assert!(to("one", "b").is_ok());
    }
}
