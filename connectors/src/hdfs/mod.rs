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
///
/// Parts have 128 MiB; in time order 32 MiB, and more above 512 GiB of input. In time order, a task
/// switches between files that overlap in time. It keeps 16 of them open. With more, it opens a
/// file for each 256 KiB, which is slow: give the job a higher parallelism.
///
/// A followed file may only grow. HDFS does not tell if a longer file has replaced it, so the
/// source does not notice that. The source sees a followed file up to its last complete block.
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
///
/// With `.folder_by`, a task keeps its files open in 16 folders from one epoch to the next. If its
/// records choose more, it closes the files of the other folders at each epoch, and each of these
/// folders can get a file every second. With long lines or epochs it can get several in an epoch,
/// whose names have three more numbers after the epoch. HDFS also needs some time for each file, so
/// an epoch with hundreds of folders takes longer. For fewer files, let all records of a folder
/// come to one task.
///
/// When a data node dies, the files that were being written through it cannot be continued, and the
/// task of the sink fails. It restarts from its last epoch and first copies what the file had at
/// that epoch, at most `roll_bytes`, to a new file. On a cluster this happens automatically. A job
/// in one process ends with an error, and copies the file when you start it again.
///
/// If you give the sink another folder, the job continues there, also on another HDFS. The old HDFS
/// has to stay reachable until an epoch has committed, unless you had stopped the job.
///
/// After a crash, each task removes what it had written to `.staged` after its last epoch, as soon
/// as it has committed two more. If the task had no file there at its last epoch, or if its process
/// ends again before, a later start removes them.
///
/// # The folder
/// - **Permissions.** If the folder does not exist, it gets the permissions of the folder above it.
///   If another user has to move files away, create it before the job starts, with the permissions
///   that this needs. Folders that records choose get the permissions that the umask leaves.
/// - **Number of files.** HDFS allows 1,048,576 in a folder, if the name node has no other limit.
///   At the default age, 16 tasks write as many in a week. The name node also keeps each file in
///   memory. Move files away in time, or choose a longer `.roll_after`.
/// - **Space quota.** Each open file needs room for a whole block with all its replicas, usually
///   384 MiB, however short the file is. With `.folder_by`, a task can have 32 open files.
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
