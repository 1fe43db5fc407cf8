//! File systems. The scheme of a path chooses a [`FileSystem`], which makes the reader and the
//! performer for its files. Its [`Capabilities`] say what the connectors in [`crate::files`] can
//! rely on, so these never ask which file system they are on. A file system knows no connector.

mod absent;
pub mod durable;
pub(crate) mod hdfs;
pub(crate) mod hidden;
pub(crate) mod identity;
pub(crate) mod leftovers;
pub(crate) mod local;
pub(crate) mod not_local;
#[doc(hidden)]
pub mod objects;
pub(crate) mod output_folders;
mod performer;
pub(crate) mod receipts;
pub(crate) mod stale_copies;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use gear_core::api::Files;
use gear_core::effect::{IoError, IoErrorKind, IoRequest, Notice};

use absent::Absent;
pub use performer::AnyPerformer;
pub(crate) use performer::{subject, system_of};

/// The length of a pipe or of standard input, which is unknown and can be read only once.
pub const ONCE: u64 = u64::MAX;

/// Shows a notice to the user.
pub(crate) type Tell = fn(Notice);

/// Carries out the requests of sinks, one after the other. It blocks.
pub(crate) type Performer = Box<dyn FnMut(&IoRequest) -> Result<(), IoError> + Send + Sync>;

/// A kind of place for files.
pub(crate) trait FileSystem: Sync {
    /// How its paths begin, such as `hdfs://`; empty for the files of this machine.
    fn scheme(&self) -> &'static str;

    /// What its files can do.
    fn capabilities(&self) -> &'static Capabilities;

    /// The path of a folder, spelled like the paths of the files that are listed in it.
    fn normalise(&self, folder: String) -> String {
        folder
    }

    /// Reads its files for one thread. `owner` is the name in which it claims output folders.
    fn files(&self, owner: Option<&str>, tell: Tell) -> Box<dyn Files + Send>;

    /// Writes its files for one thread. Once `ended` is true, nothing is retried any more.
    fn performer(&self, tell: Tell, ended: Arc<AtomicBool>) -> Performer;
}

/// What the files of a file system can do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// Files are on servers: a path is the same file on every machine, opening one costs round
    /// trips, and calls have time limits.
    pub is_remote: bool,
    /// A file keeps its identity when it is renamed, and can have several names. So a log can be
    /// followed through its rotations. Otherwise, the path alone identifies a file.
    pub keeps_identity: bool,
    /// A file is never truncated or rewritten in place.
    pub only_grows: bool,
    /// The smallest part of a file that is worth a partition of its own, in bytes.
    pub split_bytes_min: u64,
    /// A writer holds a lease on its file, and others see the file as empty until it is closed. So
    /// a sink says when a file is complete, and removes the files that a killed writer has left.
    pub has_leases: bool,
    /// How many files a task may keep open from one epoch to the next.
    pub continued_files_max: usize,
    /// Names may contain `:`.
    pub allows_colons: bool,
    /// A file can be written piece by piece, and renamed. Otherwise it appears whole in one
    /// request.
    pub renames: bool,
}

/// All file systems. The first is that of this machine, which has all paths without a known scheme.
pub(crate) static SYSTEMS: [&dyn FileSystem; 5] =
    [&local::Local, &hdfs::HdfsSystem, &objects::S3, &objects::GCS, &objects::AZURE];

/// The index in [`SYSTEMS`] of the file system of a path or a pattern.
pub(crate) fn index_of(path: &str) -> usize {
    SYSTEMS.iter().rposition(|system| path.starts_with(system.scheme())).unwrap_or(0)
}

/// A reader of each file system, in the order of [`SYSTEMS`].
pub(crate) fn readers(owner: Option<&str>, tell: Tell) -> Vec<Box<dyn Files + Send>> {
    SYSTEMS.iter().map(|system| system.files(owner, tell)).collect()
}

/// The file system of a path or a pattern.
pub(crate) fn of(path: &str) -> &'static dyn FileSystem {
    SYSTEMS[index_of(path)]
}

/// What the file system of a path or a pattern can do.
#[must_use]
pub fn capabilities(path: &str) -> &'static Capabilities {
    of(path).capabilities()
}

/// The error for a file, a folder or a server.
pub fn io_error(path: &str, reason: impl Into<String>, kind: IoErrorKind) -> IoError {
    IoError { path: path.to_owned(), reason: reason.into(), kind }
}
