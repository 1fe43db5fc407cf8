//! A node's own disk: the state that its master must not lose, in an embedded database that
//! survives a crash.

use std::fs;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use gear_connectors::internal::durable;
use gear_core::cluster::host::process::{DiskReply, DiskRequest};
use redb::{Builder, Database, DatabaseError, ReadableTable as _, StorageError, TableDefinition};
use tokio::task::spawn_blocking;

use crate::cluster::os::advice;

#[cfg(test)]
mod tests;

/// The one table: names and bytes.
const TABLE: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("disk");
/// Size of the page cache: small, because a master reads its disk only at its start, and again
/// after the disk has failed.
const CACHE_BYTES: usize = 4 * 1_024 * 1_024;

/// Why a node's disk cannot be opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DiskError {
    /// The file is damaged.
    #[error(
        "the masters' state in {} is damaged: {reason}; do not restore an old copy, which has \
         forgotten what this master has promised. If the cluster has other masters, remove the \
         file, start the node and readmit it with `gear-node voters --readmit NODE`. Otherwise \
         start all nodes with empty data folders, and continue the apps from the checkpoint store",
        path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// Another process has the file open.
    #[error("the masters' state in {} is open in another process: stop that process first",
            path.display())]
    InUse {
        /// The file.
        path: PathBuf,
    },
    /// The operating system reports an error.
    #[error("the masters' state in {} cannot be used: {error}{}", path.display(), advice(error))]
    Unusable {
        /// The file.
        path: PathBuf,
        /// The error.
        error: io::Error,
    },
}

/// An action between the first write and its answer.
type FirstWrite = Arc<dyn Fn() -> io::Result<()> + Send + Sync>;

/// A node's disk.
pub(crate) struct NodeDisk {
    /// The open file; none after a failure. Whether the failed request took effect is unknown, so
    /// nothing is written before the file has been read again.
    database: Option<Database>,
    path: PathBuf,
    /// None once it has succeeded.
    first_write: Option<FirstWrite>,
}

impl NodeDisk {
    /// Opens the file, or creates an empty one. The whole file is read and checked, so that a
    /// damaged one is refused.
    pub(crate) fn open(path: &Path) -> Result<Self, DiskError> {
        if matches!(path.try_exists(), Ok(false)) {
            create(path)?;
        }
        // It has the arguments of all apps, and other users may need the folder around it.
        durable::close_file(path)
            .map_err(|error| DiskError::Unusable { path: path.into(), error })?;
        let database = Some(open(path)?);
        Ok(Self { database, path: path.into(), first_write: None })
    }

    /// Sets an action that runs after the first write and before its answer. If the write or the
    /// action fails, the action runs after the next write.
    pub(crate) fn on_first_write(
        mut self,
        done: impl Fn() -> io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        self.first_write = Some(Arc::new(done));
        self
    }
}

impl gear_net::Disk for NodeDisk {
    async fn perform(&mut self, request: DiskRequest) -> DiskReply {
        let (database, path) = (self.database.take(), self.path.clone());
        let first_write = self.first_write.clone();
        // A write blocks until it is durable, so it must not run on the thread of the event loop.
        let performed = spawn_blocking(move || match request {
            DiskRequest::Load => {
                let database = match database {
                    Some(database) => database,
                    None => open_again(&path).map_err(|error| error.to_string())?,
                };
                let entries = load(&database).map_err(|reason| failure(&path, &reason))?;
                Ok((database, DiskReply::Loaded { entries }))
            }
            DiskRequest::Write { entries } => {
                let failed = |reason: String| failure(&path, &reason);
                let database = database.ok_or_else(|| failed("an earlier write failed".into()))?;
                write(&database, entries).map_err(failed)?;
                if let Some(done) = first_write {
                    done().map_err(|error| failed(error.to_string()))?;
                }
                Ok((database, DiskReply::Written))
            }
        });
        let reason = match performed.await {
            Ok(Ok((database, reply))) => {
                self.database = Some(database);
                if reply == DiskReply::Written {
                    self.first_write = None;
                }
                return reply;
            }
            Ok(Err(reason)) => reason,
            Err(error) => failure(&self.path, &error.to_string()),
        };
        DiskReply::Failed { reason }
    }
}

fn failure(path: &Path, reason: &str) -> String {
    format!("{}: {reason}; make room or repair the disk", path.display())
}

/// Creates an empty database under another name first. A power cut while redb writes its first
/// pages would leave a file that looks damaged.
fn create(path: &Path) -> Result<(), DiskError> {
    let staged = durable::staged_path(path);
    // If a leftover cannot be removed, the next call says why.
    let _ = fs::remove_file(&staged);
    drop(open(&staged)?);
    durable::rename(&staged, path).map_err(|error| DiskError::Unusable { path: path.into(), error })
}

/// Opens the file, or creates an empty one.
fn open(path: &Path) -> Result<Database, DiskError> {
    let damaged = |reason: String| DiskError::Damaged { path: path.into(), reason };
    // In debug builds, the database panics where it returns errors in release builds.
    let opened = catch_unwind(AssertUnwindSafe(|| {
        let database = Builder::new()
            .set_cache_size(CACHE_BYTES)
            .set_check_integrity_on_open(true)
            .create(path)?;
        Ok(database)
    }));
    let database = match opened {
        Ok(Ok(database)) => database,
        Ok(Err(DatabaseError::DatabaseAlreadyOpen)) => {
            return Err(DiskError::InUse { path: path.into() });
        }
        Ok(Err(DatabaseError::Storage(StorageError::Io(error))))
            if error.kind() != io::ErrorKind::InvalidData
                && error.kind() != io::ErrorKind::UnexpectedEof =>
        {
            return Err(DiskError::Unusable { path: path.into(), error });
        }
        Ok(Err(error)) => return Err(damaged(error.to_string())),
        Err(_) => return Err(damaged("its pages are inconsistent".into())),
    };
    // This checks that all entries can be read, so that an error shows now and not later.
    load(&database).map_err(damaged)?;
    Ok(database)
}

/// Opens the file after a failure, if the disk can be written. After a failed write, Linux may show
/// content that never reached the disk and would be lost with the power. So this first replaces the
/// file by a durable copy of what it shows.
fn open_again(path: &Path) -> Result<Database, DiskError> {
    let copied = fs::read(path).and_then(|content| durable::write(path, &content, 0o644));
    copied.map_err(|error| DiskError::Unusable { path: path.into(), error })?;
    open(path)
}

fn load(database: &Database) -> Result<Vec<(String, Vec<u8>)>, String> {
    use redb::{ReadableDatabase as _, TableError};

    let text = |error: &dyn std::error::Error| error.to_string();
    let transaction = database.begin_read().map_err(|error| text(&error))?;
    let table = match transaction.open_table(TABLE) {
        Ok(table) => table,
        Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        Err(error) => return Err(text(&error)),
    };
    let mut entries = Vec::new();
    for entry in table.iter().map_err(|error| text(&error))? {
        let (name, value) = entry.map_err(|error| text(&error))?;
        entries.push((name.value().to_owned(), value.value().to_owned()));
    }
    Ok(entries)
}

/// Writes all entries or none. They are durable when this returns, because redb syncs each commit.
fn write(database: &Database, entries: Vec<(String, Option<Vec<u8>>)>) -> Result<(), String> {
    let text = |error: &dyn std::error::Error| error.to_string();
    let transaction = database.begin_write().map_err(|error| text(&error))?;
    {
        let mut table = transaction.open_table(TABLE).map_err(|error| text(&error))?;
        for (name, value) in entries {
            let changed = match value {
                Some(value) => table.insert(name.as_str(), value.as_slice()).map(drop),
                None => table.remove(name.as_str()).map(drop),
            };
            changed.map_err(|error| text(&error))?;
        }
    }
    transaction.commit().map_err(|error| text(&error))?;
    // After a crash, redb takes a last commit with a wrong checksum for an interrupted one, and
    // returns to the commit before in silence. Behind an empty commit, both have these entries.
    database.begin_write().map_err(|error| text(&error))?.commit().map_err(|error| text(&error))
}
