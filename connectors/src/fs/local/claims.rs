//! Output folders on this machine's file systems have one owner at a time.
//!
//! A process holds a shared lock on a file in the folder `.staged`, which names the owner: the
//! state of the job. All processes of a job have the same owner, and so has a process that takes
//! the job over. The lock ends with the process, however it ends. The file stays while staged files
//! do, so that the next job knows whose these are.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use gear_core::api::Files;
use gear_core::api::sink::describe;

use super::failed;
use crate::fs::durable::{self, SHARED_FOLDER};

/// The name under which [`Files::service`] offers the [`Claims`].
pub(super) const SERVICE: &str = "output folders";
/// How long to wait for the lock of a process that may be about to end. It is short, because the
/// thread of an executor waits.
const LOCK_WAIT: Duration = Duration::from_millis(500);
/// Time between two attempts.
const LOCK_POLL: Duration = Duration::from_millis(20);
/// The longest name of an owner, in bytes.
const OWNER_BYTES_MAX: u64 = 4_096;

/// What [`set_owner`] has set.
static DEFAULT_OWNER: Mutex<String> = Mutex::new(String::new());
/// The claims of this process, which its tasks share.
static CLAIMS: Mutex<BTreeMap<PathBuf, Weak<Claim>>> = Mutex::new(BTreeMap::new());

/// Names the owner of output whose [`Registry`](crate::driver::Registry) names none: where the
/// state of its job is. Call it before the job starts.
#[doc(hidden)]
pub fn set_owner(owner: impl Into<String>) {
    *DEFAULT_OWNER.lock().unwrap_or_else(PoisonError::into_inner) = owner.into();
}

fn default_owner() -> String {
    let owner = DEFAULT_OWNER.lock().unwrap_or_else(PoisonError::into_inner).clone();
    if owner.is_empty() { format!("process {}", std::process::id()) } else { owner }
}

/// Takes claims for sinks.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    /// In whose name the claims are taken; `None` for the default.
    owner: Option<String>,
    /// The folders and prefixes that hold no output of another run: at most one for each sink of
    /// the process.
    clean: BTreeSet<(String, String)>,
    /// True if this process only looks, and the tasks can run on other machines: then an error of
    /// this machine does not matter.
    only_looks: bool,
}

/// The files of one prefix in a folder belong to this process for as long as this value lives.
#[derive(Debug)]
pub(crate) struct Claim {
    file: File,
    path: PathBuf,
    /// The folders that did not exist before, the innermost first.
    made: Vec<PathBuf>,
    /// The output is complete, so its folder stays even if it is empty: the next step lists it.
    pub(crate) is_complete: AtomicBool,
}

impl Claims {
    pub(crate) fn new(owner: Option<String>) -> Self {
        Self { owner, ..Self::default() }
    }

    /// The claims of a driver of files. A simulator has none.
    pub(crate) fn of(files: &mut dyn Files) -> Option<&mut Self> {
        files.client(SERVICE).ok()
    }

    pub(crate) const fn only_look(&mut self) {
        self.only_looks = true;
    }

    pub(crate) const fn only_looks(&self) -> bool {
        self.only_looks
    }

    /// Notes that these files are the job's own. From then on only this job adds some.
    pub(crate) fn note_clean(&mut self, folder: &str, prefix: &str) {
        self.clean.insert((folder.to_owned(), prefix.to_owned()));
    }

    /// True if this was noted before. Then a roll-back need not list a folder of very many files.
    pub(crate) fn is_clean(&self, folder: &str, prefix: &str) -> bool {
        self.clean.contains(&(folder.to_owned(), prefix.to_owned()))
    }

    fn owner(&self) -> String {
        self.owner.clone().unwrap_or_else(default_owner)
    }

    /// True if another job was the last one to claim these files.
    pub(crate) fn were_of_another(&self, folder: &str, prefix: &str) -> bool {
        let holder = File::open(lock_path(folder, prefix)).and_then(|file| holder_of(&file));
        holder.is_ok_and(|holder| !holder.is_empty() && holder != self.owner())
    }

    /// Claims the files of this prefix in a folder; none if the file system has no locks.
    ///
    /// # Errors
    /// Which job uses the folder, and what to do.
    pub(crate) fn take(&self, folder: &str, prefix: &str) -> Result<Option<Arc<Claim>>, String> {
        let staged = Path::new(folder).join(".staged");
        let path = lock_path(folder, prefix);
        let mut claims = CLAIMS.lock().unwrap_or_else(PoisonError::into_inner);
        claims.retain(|_, claim| claim.strong_count() > 0);
        let named = fs::canonicalize(&staged)
            .map(|staged| staged.join(path.file_name().unwrap_or_default()));
        if let Some(claim) = named.ok().and_then(|path| claims.get(&path)?.upgrade()) {
            return Ok(Some(claim));
        }
        let owner = self.owner();
        let cannot = |error: &io::Error| {
            if self.only_looks {
                return Ok(None);
            }
            Err(describe(&failed(&path.to_string_lossy(), error)))
        };
        let mut made: Vec<PathBuf> = staged.ancestors().map(Path::to_owned).collect();
        made.retain(|it| !it.as_os_str().is_empty() && !it.exists());
        match lock_for(&path, &owner, LOCK_WAIT) {
            Ok(OwnerLock::Ours(file)) => {
                let path = fs::canonicalize(&path).unwrap_or_else(|_| path.clone());
                let is_complete = AtomicBool::new(false);
                let claim = Arc::new(Claim { file, path: path.clone(), made, is_complete });
                claims.insert(path, Arc::downgrade(&claim));
                Ok(Some(claim))
            }
            Ok(OwnerLock::Unsupported) => Ok(None),
            Ok(OwnerLock::By(other)) => Err(format!(
                "another job writes to the folder `{folder}` (its state is in {other}): stop that \
                 job, or write to another folder"
            )),
            Ok(OwnerLock::Changing) if self.only_looks => Ok(None),
            Ok(OwnerLock::Changing) => Err(format!(
                "another program keeps the file `{}` locked: end that program, or write to \
                 another folder",
                path.display()
            )),
            Err(error) => cannot(&error),
        }
    }
}

fn lock_path(folder: &str, prefix: &str) -> PathBuf {
    Path::new(folder).join(".staged").join(format!("{}.lock", prefix.replace('/', "-")))
}

/// What became of an attempt to lock a file for an owner.
#[derive(Debug)]
pub enum OwnerLock {
    /// The owner holds the lock until this file is closed.
    Ours(File),
    /// Another owner holds the lock.
    By(String),
    /// Somebody creates or removes the file: try again.
    Changing,
    /// The file system has no locks, or no server for them, as NFS can be set up.
    Unsupported,
}

/// Locks a file together with the other processes of this owner, and makes its folder. It waits
/// this long for another owner, which may be ending or may have just removed the file.
///
/// # Errors
/// That of the operating system.
pub fn lock_for(path: &Path, owner: &str, wait: Duration) -> io::Result<OwnerLock> {
    let until = Instant::now() + wait;
    loop {
        path.parent().map(|folder| durable::create_folder(folder, SHARED_FOLDER)).transpose()?;
        match lock(path, owner)? {
            OwnerLock::By(_) | OwnerLock::Changing if Instant::now() < until => {
                std::thread::sleep(LOCK_POLL);
            }
            decided => return Ok(decided),
        }
    }
}

fn holder_of(mut file: &File) -> io::Result<String> {
    file.rewind()?;
    io::read_to_string(file.take(OWNER_BYTES_MAX))
}

fn lock(path: &Path, owner: &str) -> io::Result<OwnerLock> {
    let open = || OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path);
    let mut file = match open() {
        // The owner before has removed the folder.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(OwnerLock::Changing),
        file => file?,
    };
    match file.try_lock() {
        // No process uses the folder, so it can change hands.
        Ok(()) => {
            file.set_len(0)?;
            file.rewind()?;
            file.write_all(owner.as_bytes())?;
            file.unlock()?;
        }
        Err(TryLockError::WouldBlock) => {}
        Err(TryLockError::Error(_)) => return Ok(OwnerLock::Unsupported),
    }
    match file.try_lock_shared() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Ok(OwnerLock::Changing),
        Err(TryLockError::Error(_)) => return Ok(OwnerLock::Unsupported),
    }
    // The process before may have removed the file after it was opened here.
    let same = |there: fs::Metadata, here: fs::Metadata| there.ino() == here.ino();
    if !fs::metadata(path).is_ok_and(|there| file.metadata().is_ok_and(|here| same(there, here))) {
        return Ok(OwnerLock::Changing);
    }
    let holder = holder_of(&file)?;
    Ok(if holder == owner { OwnerLock::Ours(file) } else { OwnerLock::By(holder) })
}

impl Claim {
    /// True if files of its prefix are staged.
    fn has_staged(&self) -> bool {
        let prefix = format!("{}-", self.path.file_stem().unwrap_or_default().display());
        let beside = self.path.parent().and_then(|folder| fs::read_dir(folder).ok());
        let mut names = beside.into_iter().flatten().flatten().map(|it| it.file_name());
        names.any(|name| name.to_string_lossy().starts_with(&prefix))
    }
}

impl Drop for Claim {
    /// Removes the file, and the folders that this process made, if nothing else is in them. What
    /// is left does no harm.
    fn drop(&mut self) {
        let is_last = self.file.unlock().is_ok() && self.file.try_lock().is_ok();
        if is_last && !self.has_staged() && fs::remove_file(&self.path).is_ok() {
            let staged = self.path.parent().map(Path::to_owned);
            let made = if *self.is_complete.get_mut() { &[][..] } else { &self.made };
            for folder in staged.iter().chain(made) {
                let _ = fs::remove_dir(folder);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_changes_hands_only_when_no_process_uses_it() {
        let room = tempfile::tempdir().unwrap();
        let (out, path) = (room.path().join("deep/out"), room.path().join("deep/out/.staged"));
        fs::create_dir_all(&path).unwrap();
        let path = path.join("part.lock");
        let OwnerLock::Ours(first) = lock(&path, "one").unwrap() else { panic!("it is free") };
        // Another process of the same job, and one of another job.
        assert!(matches!(lock(&path, "one"), Ok(OwnerLock::Ours(_))));
        assert!(matches!(lock(&path, "two"), Ok(OwnerLock::By(by)) if by == "one"));
        let refused = Claims::default().take(out.to_str().unwrap(), "part").unwrap_err();
        assert!(refused.contains("deep/out`") && refused.contains("is in one"), "{refused}");
        drop(first);
        assert!(matches!(lock(&path, "two"), Ok(OwnerLock::Ours(_))));
    }

    #[test]
    fn a_lock_of_another_program_is_not_waited_for_without_end() {
        let room = tempfile::tempdir().unwrap();
        let path = room.path().join(".staged/part.lock");
        fs::create_dir(path.parent().unwrap()).unwrap();
        let file = File::create(&path).unwrap();
        file.lock().unwrap();
        let refused = Claims::default().take(room.path().to_str().unwrap(), "part").unwrap_err();
        assert!(refused.contains("part.lock` locked"), "{refused}");
    }

    #[test]
    fn a_claim_leaves_nothing_behind() {
        let room = tempfile::tempdir().unwrap();
        let out = room.path().join("new/out");
        let claim =
            |prefix| Claims::default().take(out.to_str().unwrap(), prefix).unwrap().unwrap();
        let (one, again, other) = (claim("part"), claim("part"), claim("late"));
        assert!(Arc::ptr_eq(&one, &again));
        drop((one, other));
        assert!(out.join(".staged/part.lock").exists(), "one task still uses it");
        drop(again);
        assert!(!room.path().join("new").exists());
        fs::create_dir_all(&out).unwrap();
        drop(claim("part"));
        assert!(fs::read_dir(&out).unwrap().next().is_none(), "the folder was there before");
    }
}
