//! Files on HDFS: the source and the sink of [`crate::files`], with a driver for paths
//! `hdfs://host:port/...`.
//!
//! The configuration in `HADOOP_CONF_DIR` resolves `hdfs://nameservice/...` and `hdfs:///...`. The
//! user is `HADOOP_USER_NAME`, or the one of the Kerberos ticket.
//!
//! Output is exactly once for the same reasons as with [`crate::files::FilesSink`]. They rely on
//! three properties of HDFS. A `Sync` is an hsync, and only a successful hsync or close proves that
//! the writer still owns the file. A process that reads a file which was open recovers its lease
//! first, which fences the writer. If the answer to a rename (without overwriting) was lost,
//! looking at both names shows whether it was done.
//!
//! A closed file is never continued, although HDFS can append to one. The client library then
//! leaves the generation stamp of the last block as it is, so replicas that miss the new data look
//! current. If the lease is recovered, such a replica wins, and synced data is lost.

#[cfg(feature = "hdfs")]
mod client;
#[cfg(feature = "hdfs")]
mod configuration;
mod error;
#[cfg(feature = "hdfs")]
mod files;
#[cfg(test)]
mod folder_tests;
#[cfg(test)]
mod kind_tests;
mod location;
#[cfg(feature = "hdfs")]
mod new_files;
#[cfg(feature = "hdfs")]
mod objects;
#[cfg(feature = "hdfs")]
mod performer;
#[cfg(feature = "hdfs")]
mod properties;
#[cfg(feature = "hdfs")]
mod retry;
mod system;

use std::time::Duration;

use gear_core::api::Record;

use crate::files::{FilesSink, FilesSource};

#[cfg(feature = "hdfs")]
pub use files::HdfsFiles;
#[cfg(feature = "hdfs")]
pub use objects::{Created, Objects, Reading, Upload};
#[cfg(feature = "hdfs")]
pub use performer::HdfsPerformer;
#[cfg(feature = "hdfs")]
pub use retry::{LimitError, Limits};

pub use error::Fault;
pub use location::{Location, is_hdfs};
pub(crate) use system::HdfsSystem;

/// Default size of a partition, in bytes: one HDFS block, so that a task reads all of it from one
/// server.
pub const SPLIT_BYTES_DEFAULT: u64 = 128 * 1_024 * 1_024;
/// Default size at which a sink closes its file, in bytes: two blocks. A name node keeps every file
/// in memory, and closing one takes two round trips and a block report.
pub const ROLL_BYTES_DEFAULT: u64 = 256 * 1_024 * 1_024;
/// Default timeout of one call. A slow server answers within seconds, but a writer may hang for
/// ever when a server of its pipeline dies.
pub const CALL_MAX_DEFAULT: Duration = Duration::from_secs(20);
/// How long temporary failures are retried by default: after a restart a name node stays in safe
/// mode for minutes.
pub const WAIT_MAX_DEFAULT: Duration = Duration::from_secs(300);
/// Longest time for which a starting job retries: the address may be misspelt, and the user is
/// waiting.
pub const START_WAIT_MAX: Duration = Duration::from_secs(30);
/// Longest time for which the thread of an executor waits for an answer. Other processes have to
/// hear from the executor three times within the grace time of 3 s.
pub const BLOCK_MAX: Duration = Duration::from_millis(500);
/// Bytes that are read ahead of each file: as much as arrives within two round trips.
pub const AHEAD_BYTES: usize = 1_024 * 1_024;
/// How many files a task keeps open. Further ones are closed, which does no harm to files that only
/// wait for their commit.
pub const OPEN_FILES_MAX: usize = 32;
/// How many files a task continues from one epoch to the next if its records choose their folders.
/// Each takes a connection, and two threads on each of its data nodes. The other half of the open
/// files is for those that are being closed, or wait for their commit.
pub const CONTINUED_FILES_MAX: usize = OPEN_FILES_MAX / 2;
/// How many files are read at the same time.
pub const OPEN_READS_MAX: usize = 16;

/// The addresses at which the name nodes of a cluster such as `hdfs://host:port` serve HTTP, as far
/// as Hadoop's configuration has them.
#[cfg(feature = "hdfs")]
#[must_use]
pub fn web_addresses(authority: &str) -> Vec<String> {
    configuration::Configuration::of_environment().web_addresses(authority)
}

/// A build without the feature `hdfs` reads no files there, and knows no addresses.
#[cfg(not(feature = "hdfs"))]
#[must_use]
pub fn web_addresses(_: &str) -> Vec<String> {
    Vec::new()
}

/// Reads the lines of files on HDFS as `Ref<str>`, without their `\n`. A line that is not UTF-8 is
/// quarantined.
///
/// Each pattern is a file, a folder (with everything below it, except names that begin with `.` or
/// `_`, which Hadoop hides) or a glob in the syntax of Hadoop's shell. A file that is still being
/// written is rejected, unless it is followed; a followed file may only grow.
pub fn source<P: Into<String>>(patterns: impl IntoIterator<Item = P>) -> FilesSource<str> {
    crate::files::source(patterns).split_bytes_default(SPLIT_BYTES_DEFAULT)
}

/// Reads the lines of files on HDFS as `Ref<[u8]>`, without their `\n`, in any encoding.
pub fn bytes_source<P: Into<String>>(patterns: impl IntoIterator<Item = P>) -> FilesSource<[u8]> {
    crate::files::bytes_source(patterns).split_bytes_default(SPLIT_BYTES_DEFAULT)
}

/// Writes files to `folder`, such as `hdfs://host:port/out`. A file becomes visible when the epoch
/// in which it was closed has committed.
///
/// `format` appends the bytes of a record, including the line break.
pub fn sink<T: Record>(
    folder: impl Into<String>,
    format: impl for<'a> Fn(T::View<'a>, &mut Vec<u8>) + Send + Sync + 'static,
) -> FilesSink<T> {
    crate::files::sink(folder, format).roll_bytes(ROLL_BYTES_DEFAULT)
}

/// Writes files to `folder`, with one line per record, formatted by `Display`.
pub fn lines_sink<T: Record>(folder: impl Into<String>) -> FilesSink<T>
where
    for<'a> T::View<'a>: std::fmt::Display,
{
    crate::files::lines_sink(folder).roll_bytes(ROLL_BYTES_DEFAULT)
}

/// Writes files to `folder`, with one line of JSON per record. Their names end with `.json`.
///
/// A record that cannot be written as JSON is quarantined.
#[cfg(feature = "json")]
pub fn json<T: Record>(folder: impl Into<String>) -> FilesSink<T>
where
    for<'a> T::View<'a>: serde::Serialize,
{
    crate::files::json(folder).roll_bytes(ROLL_BYTES_DEFAULT)
}
