//! The binaries of jobs. Each is stored under the hash of its content, which is checked before it
//! runs.

mod elf;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, FileTimes, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use bytes::Bytes;
use gear_connectors::internal::durable;
use sha2::{Digest as _, Sha256};
use tokio::runtime::Handle;
use tokio::task::{JoinError, spawn_blocking};

use crate::cluster::os::remove_entries;
pub(crate) use elf::{ElfError, build_id};

#[cfg(test)]
mod tests;

/// Maximum size of a binary: debug builds with all their symbols are smaller.
pub(crate) const BINARY_BYTES_MAX: u64 = 1 << 30;
/// Bytes of a hash.
const HASH_BYTES: usize = 32;
/// Bytes to read at once.
const READ_BYTES: usize = 128 * 1_024;

/// Why a binary is not available.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BinaryError {
    /// Its name is not a hash.
    #[error("the name of a binary is its SHA-256 of {HASH_BYTES} bytes, but {0} bytes were given")]
    Name(usize),
    /// It is too large.
    #[error("the binary has more than {BINARY_BYTES_MAX} bytes: strip its symbols")]
    TooLong,
    /// The operating system reports an error.
    #[error("{}: {error}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// What it said.
        error: io::Error,
    },
    /// The disk has no room for it.
    #[error("{}: {error}; make room on this node's disk", path.display())]
    Full {
        /// The file.
        path: PathBuf,
        /// What the operating system said.
        error: io::Error,
    },
    /// Its content does not match its name.
    #[error(
        "the binary {wanted} is damaged: the SHA-256 of its content is {found}; submit it again"
    )]
    Damaged {
        /// Its name.
        wanted: String,
        /// The hash of its content.
        found: String,
    },
    /// It cannot be run on this machine.
    #[error(transparent)]
    Elf(#[from] ElfError),
    /// No node has it.
    #[error(
        "the binary {name} is not on this node and cannot be fetched from another one: {reason}"
    )]
    Missing {
        /// The binary.
        name: String,
        /// Why not.
        reason: String,
    },
}

impl BinaryError {
    /// The error of the operating system about a file.
    fn of(path: &Path, error: io::Error) -> Self {
        let path = path.into();
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full { path, error },
            _ => Self::Io { path, error },
        }
    }
}

/// Fetches binaries that this node does not have.
#[async_trait]
pub(crate) trait BinarySource: Send + Sync + 'static {
    /// Fetches the binary of this name from a node that has it, and writes it to `into`.
    ///
    /// # Errors
    /// Why it cannot be fetched, for the user.
    async fn fetch(&self, name: &str, into: &mut Upload) -> Result<(), String>;
}

/// The state of a file when its content was last found to match its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CheckedFile {
    bytes: u64,
    changed: SystemTime,
    inode: u64,
}

struct BinaryFolder {
    folder: PathBuf,
    /// The runtime that fetches binaries: not that of a caller, whose thread must not wait for the
    /// disk. None if the folder was opened outside of a runtime.
    runtime: Option<Handle>,
    source: OnceLock<Arc<dyn BinarySource>>,
    /// Files that were checked, and need not be read again unless they have changed.
    checked: Mutex<BTreeMap<String, CheckedFile>>,
    uploads: AtomicU64,
    /// One lock for each binary that is being fetched or checked: several processes of one app
    /// start together.
    turns: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
}

/// The binaries of a node.
#[derive(Clone)]
pub(crate) struct Binaries(Arc<BinaryFolder>);

impl Binaries {
    /// The binaries in a folder, which must exist. Removes what interrupted uploads have left.
    pub(crate) fn open(folder: PathBuf) -> io::Result<Self> {
        let _ = fs::read_dir(&folder)?;
        let removed = remove_entries(&folder, |entry| {
            let is_left = entry.file_name().to_string_lossy().starts_with(".upload-");
            if is_left {
                fs::remove_file(entry.path())?;
            }
            Ok(is_left)
        });
        if let Err(error) = removed {
            // It takes room, and harms nothing else.
            tracing::warn!(target: "gear", "an interrupted upload cannot be removed: {error}");
        }
        Ok(Self(Arc::new(BinaryFolder {
            folder,
            runtime: Handle::try_current().ok(),
            source: OnceLock::new(),
            checked: Mutex::default(),
            uploads: AtomicU64::new(0),
            turns: Mutex::default(),
        })))
    }

    /// Sets the source from which missing binaries are fetched.
    pub(crate) fn set_source(&self, source: Arc<dyn BinarySource>) {
        // A second call has no effect: a node has one source.
        let _ = self.0.source.set(source);
    }

    /// The name of a binary: its hash in hexadecimal digits.
    #[must_use]
    pub(crate) fn name(hash: &[u8]) -> String {
        hash.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// The path of a binary on this node; none if the node does not have it, or the name is not
    /// valid.
    #[must_use]
    pub(crate) fn path(&self, name: &str) -> Option<PathBuf> {
        let digits = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
        if name.len() != 2 * HASH_BYTES || !name.bytes().all(digits) {
            return None;
        }
        let path = self.0.folder.join(name);
        path.is_file().then_some(path)
    }

    /// Like [`Self::path`], and notes that the binary is in use, so that it is kept for another
    /// while. A disk that does not answer must not hold up the threads of the runtime.
    pub(crate) async fn renew(&self, name: &str) -> Option<PathBuf> {
        let (this, name) = (self.clone(), name.to_owned());
        spawn_blocking(move || this.note_use(&name)).await.ok().flatten()
    }

    /// Stores the use as the file's time of access, because a change of its content shows in the
    /// time of modification.
    fn note_use(&self, name: &str) -> Option<PathBuf> {
        // No cleaning must run between the look and the note.
        let _alone = self.0.checked.lock().unwrap_or_else(PoisonError::into_inner);
        let path = self.path(name)?;
        let times = FileTimes::new().set_accessed(SystemTime::now());
        if let Err(error) = File::open(&path).and_then(|file| file.set_times(times)) {
            tracing::warn!(target: "gear", "{}: {error}", path.display());
        }
        Some(path)
    }

    /// Removes the binaries that are not in `needed` and were not used within `unused`. Returns
    /// their number.
    ///
    /// # Errors
    /// If the folder cannot be read, or a file cannot be removed. The others are removed anyway.
    pub(crate) fn remove_unused(
        &self,
        needed: &BTreeSet<String>,
        unused: Duration,
    ) -> io::Result<usize> {
        remove_entries(&self.0.folder, |entry| {
            let name = entry.file_name().to_string_lossy().into_owned();
            if needed.contains(&name) {
                return Ok(false);
            }
            let mut checked = self.0.checked.lock().unwrap_or_else(PoisonError::into_inner);
            // Uploads that are under way have other names.
            let Some(path) = self.path(&name) else { return Ok(false) };
            let about = fs::metadata(&path)?;
            let used = about.modified()?.max(about.accessed()?);
            // A time in the future counts as just now.
            let is_old = used.elapsed().unwrap_or_default() >= unused;
            if is_old {
                fs::remove_file(&path)?;
                checked.remove(&name);
            }
            Ok(is_old)
        })
    }

    /// Begins an upload.
    ///
    /// # Errors
    /// If its file cannot be created.
    pub(crate) fn upload(&self) -> Result<Upload, BinaryError> {
        let mut options = OpenOptions::new();
        options.write(true).create_new(true).mode(0o755);
        loop {
            let number = self.0.uploads.fetch_add(1, Ordering::Relaxed);
            let path = self.0.folder.join(format!(".upload-{number}"));
            let file = match options.open(&path) {
                Ok(file) => file,
                // It could not be removed when the node started.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => continue,
                Err(error) => return Err(BinaryError::of(&path, error)),
            };
            let content = Some(Content { file, hasher: Sha256::new(), bytes: 0 });
            return Ok(Upload { binaries: self.clone(), path, content });
        }
    }

    /// The path of the binary with this hash, after a check of its content. A missing binary is
    /// fetched. If the caller gives up, the transfer continues, and the next call finds the binary.
    ///
    /// # Errors
    /// [`BinaryError`], for the user.
    pub(crate) async fn get(&self, hash: &[u8]) -> Result<PathBuf, BinaryError> {
        if hash.len() != HASH_BYTES {
            return Err(BinaryError::Name(hash.len()));
        }
        let name = Self::name(hash);
        let turn = self.turn(&name).lock_owned().await;
        let (this, wanted) = (self.clone(), name.clone());
        let getting = async move {
            let _turn = turn;
            if this.renew(&wanted).await.is_none() {
                this.fetch(&wanted).await?;
            }
            let (checker, checked) = (this.clone(), wanted.clone());
            let checking = spawn_blocking(move || checker.check(&checked));
            checking.await.map_err(|error| this.aborted(&wanted, error))?
        };
        let runtime = self.0.runtime.clone().unwrap_or_else(Handle::current);
        runtime.spawn(getting).await.map_err(|error| self.aborted(&name, error))?
    }

    /// The lock of a binary.
    fn turn(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = self.0.turns.lock().unwrap_or_else(PoisonError::into_inner);
        turns.retain(|_, turn| Arc::strong_count(turn) > 1);
        Arc::clone(turns.entry(name.into()).or_default())
    }

    fn aborted(&self, name: &str, error: JoinError) -> BinaryError {
        BinaryError::Io { path: self.0.folder.join(name), error: io::Error::other(error) }
    }

    async fn fetch(&self, name: &str) -> Result<(), BinaryError> {
        let missing = |reason: String| BinaryError::Missing { name: name.into(), reason };
        let source = self.0.source.get();
        let source = source.ok_or_else(|| missing("no other node is known to have it".into()))?;
        let mut upload = self.upload()?;
        source.fetch(name, &mut upload).await.map_err(missing)?;
        let finishing = spawn_blocking(move || upload.finish());
        let found = finishing.await.map_err(|error| self.aborted(name, error))??;
        let found = Self::name(&found);
        if found == name {
            Ok(())
        } else {
            Err(BinaryError::Damaged { wanted: name.into(), found })
        }
    }

    /// Checks the content of a binary, unless its file is unchanged since the last check.
    fn check(&self, name: &str) -> Result<PathBuf, BinaryError> {
        let path = self.0.folder.join(name);
        let failed = |error: io::Error| BinaryError::Io { path: path.clone(), error };
        let mut file = File::open(&path).map_err(failed)?;
        let about = file.metadata().map_err(failed)?;
        let changed = about.modified().map_err(failed)?;
        let checked = CheckedFile { bytes: about.len(), changed, inode: about.ino() };
        let known =
            self.0.checked.lock().unwrap_or_else(PoisonError::into_inner).get(name).copied();
        if known == Some(checked) {
            return Ok(path);
        }
        let mut hasher = Sha256::new();
        let mut buffer = vec![0; READ_BYTES];
        loop {
            match file.read(&mut buffer).map_err(failed)? {
                0 => break,
                bytes => hasher.update(&buffer[..bytes]),
            }
        }
        let found = Self::name(&hasher.finalize());
        if found != name {
            // As long as the damaged file exists, no intact one would be fetched.
            fs::remove_file(&path).map_err(failed)?;
            return Err(BinaryError::Damaged { wanted: name.into(), found });
        }
        elf::check(&path)?;
        let mut checked_files = self.0.checked.lock().unwrap_or_else(PoisonError::into_inner);
        checked_files.insert(name.into(), checked);
        Ok(path)
    }
}

/// An upload of a binary. If it is dropped before it is finished, its file is removed.
pub(crate) struct Upload {
    binaries: Binaries,
    path: PathBuf,
    /// None if the caller has given up while a part was being written.
    content: Option<Content>,
}

/// What has arrived of an upload.
struct Content {
    file: File,
    hasher: Sha256,
    bytes: u64,
}

impl Content {
    fn write(&mut self, bytes: &[u8], path: &Path) -> Result<(), BinaryError> {
        self.bytes += bytes.len() as u64;
        if self.bytes > BINARY_BYTES_MAX {
            return Err(BinaryError::TooLong);
        }
        self.hasher.update(bytes);
        self.file.write_all(bytes).map_err(|error| BinaryError::of(path, error))
    }
}

impl Upload {
    /// Appends bytes to the binary. This waits for the disk: a thread that also has other things to
    /// do calls [`Self::append`].
    ///
    /// # Errors
    /// If the binary becomes too large, or the disk is full.
    #[cfg(test)]
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), BinaryError> {
        match &mut self.content {
            Some(content) => content.write(bytes, &self.path),
            None => Err(self.given_up()),
        }
    }

    /// Appends bytes to the binary on a thread that may wait for the disk.
    ///
    /// # Errors
    /// See [`Self::write`].
    pub(crate) async fn append(&mut self, bytes: Bytes) -> Result<(), BinaryError> {
        let mut content = self.content.take().ok_or_else(|| self.given_up())?;
        let path = self.path.clone();
        let writing = spawn_blocking(move || {
            let written = content.write(&bytes, &path);
            (content, written)
        });
        let (content, written) = writing.await.map_err(|_| self.given_up())?;
        self.content = Some(content);
        written
    }

    fn given_up(&self) -> BinaryError {
        BinaryError::of(&self.path, io::Error::other("the upload was given up"))
    }

    /// The hash of what has been written.
    ///
    /// # Errors
    /// If the upload was given up.
    pub(crate) fn hash(&self) -> Result<[u8; HASH_BYTES], BinaryError> {
        let content = self.content.as_ref().ok_or_else(|| self.given_up())?;
        Ok(content.hasher.clone().finalize().into())
    }

    /// Ends the upload: checks the binary, stores it under its hash, and returns the hash.
    ///
    /// # Errors
    /// If the binary cannot run on this machine, or cannot be stored.
    pub(crate) fn finish(mut self) -> Result<Vec<u8>, BinaryError> {
        let path = self.path.clone();
        let failed = |error: io::Error| BinaryError::of(&path, error);
        let content = self.content.take().ok_or_else(|| self.given_up())?;
        drop(content.file);
        elf::check(&path)?;
        let hash = content.hasher.finalize().to_vec();
        let folder: &Path = &self.binaries.0.folder;
        let kept = folder.join(Binaries::name(&hash));
        durable::rename(&path, &kept).map_err(failed)?;
        Ok(hash)
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        // This fails for a finished upload, whose file has its final name by now.
        let _ = fs::remove_file(&self.path);
    }
}
