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

#[cfg(test)]
mod folder_tests;
#[cfg(test)]
mod kind_tests;

use gear_core::api::Record;

use crate::files::{FilesSink, FilesSource};
pub use crate::fs::hdfs::{
    AHEAD_BYTES, BLOCK_MAX, CALL_MAX_DEFAULT, CONTINUED_FILES_MAX, Fault, Location, OPEN_FILES_MAX,
    OPEN_READS_MAX, ROLL_BYTES_DEFAULT, SPLIT_BYTES_DEFAULT, START_WAIT_MAX, WAIT_MAX_DEFAULT,
    is_hdfs, web_addresses,
};
#[cfg(feature = "hdfs")]
pub use crate::fs::hdfs::{
    Created, HdfsFiles, HdfsPerformer, LimitError, Limits, Objects, Reading, Upload,
};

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
