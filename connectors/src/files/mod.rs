//! Files: a source for the lines of files, folders and globs, and a sink whose files become visible
//! when their epoch commits. A path can be a URL of HDFS (`hdfs://`), S3 (`s3://`), Google Cloud
//! Storage (`gs://`) or Azure Blob Storage (`az://`).

pub(crate) mod arrivals;
pub(crate) mod follow;
mod partition;
pub(crate) mod sink;
pub(crate) mod source;
pub(crate) mod text;

pub use crate::fs::local::set_owner;
pub use sink::state::{Written, written};
pub use sink::{FilesSink, FilesWriter, Folder, FoldersSink, FoldersWriter, check_unstaged};
pub use source::connector::FilesSource;
pub use source::reader::FilesReader;
#[cfg(any(feature = "csv", feature = "json"))]
pub use source::typed::{RecordsReader, RecordsSource};
pub use text::kind::Encoding;
pub use text::lines::Line;

use gear_core::api::Record;

use crate::codecs::format::Format;

/// Default size of a partition, in bytes: small enough to spread a file over tasks, large enough
/// that the positions of all partitions fit into an epoch's record.
pub const SPLIT_BYTES_DEFAULT: u64 = 32 * 1_024 * 1_024;
/// Default limit for the length of a line, in bytes. Without a limit, a file without line breaks
/// would fill the memory.
pub const LINE_BYTES_MAX_DEFAULT: usize = 1_024 * 1_024;
/// How many bytes of a line that is too long are kept in the quarantine.
pub const MALFORMED_BYTES_KEPT: usize = 64 * 1_024;
/// Bytes per read: amortises the call, and fits into the second-level cache (1 MiB a core).
#[doc(hidden)]
pub const CHUNK_BYTES: usize = 256 * 1_024;
/// Polling interval for followed files that have no new lines.
pub const FOLLOW_POLL: std::time::Duration = std::time::Duration::from_millis(200);
/// Polling interval for a pipe or standard input without new bytes: shorter than people notice.
#[doc(hidden)]
pub const ONCE_POLL: std::time::Duration = std::time::Duration::from_millis(5);
/// A followed file that has had no line for long is looked at less often, but this often unless
/// there are very many such files.
pub const QUIET_POLL: std::time::Duration = std::time::Duration::from_secs(1);
/// How many quiet files a task looks at in a second. This takes a few hundredths of a processor.
pub const QUIET_POLLS_PER_SECOND: usize = 5_000;
/// How many files a task looks at in one time slice if they have no lines.
#[doc(hidden)]
pub const POLLS_PER_TURN: usize = 500;
/// How long a task waits for servers in one time slice before other tasks have theirs. The last
/// answer comes on top, so it is far less than [`SLOW_CALL`](gear_core::common::limits::SLOW_CALL).
#[doc(hidden)]
pub const WAITED_PER_TURN: std::time::Duration = std::time::Duration::from_millis(100);
/// How many bytes of a file are decoded or skipped in one time slice if they hold no record.
/// An executor that is silent for seconds counts as lost.
#[doc(hidden)]
pub const PASSED_PER_TURN: u64 = 8 * 1_024 * 1_024;
/// A task that looks for new files keeps reading this many if they are quiet. Of the others it
/// remembers how far it has read them, in about 30 bytes each, and continues when they have grown.
/// It forgets a file that the listing lacks, so `LISTED_FILES_MAX` bounds them.
/// The unit tests have fewer files.
pub const FOLLOWED_FILES_KEPT: usize = if cfg!(test) { 20 } else { 100_000 };
/// How much of a file is read again to find the number of a malformed line. Beyond that the message
/// names the byte at which the line begins.
pub const COUNTED_BYTES_MAX: u64 = 64 * 1_024 * 1_024;
/// How many files of a log a partition passes in one time slice if they have no lines.
#[doc(hidden)]
pub const FILES_PER_TURN: usize = 8;
/// Interval between attempts to read files that are unavailable.
#[doc(hidden)]
pub const UNAVAILABLE_POLL: std::time::Duration = std::time::Duration::from_millis(100);
/// Interval at which a source says that it still waits for files that are unavailable. The first
/// notice comes later than a name node needs to restart.
pub const UNAVAILABLE_NOTICE_EVERY: std::time::Duration = std::time::Duration::from_secs(300);
/// Bytes that a sink collects before it requests a write: amortises the request.
#[doc(hidden)]
pub const WRITE_BYTES: usize = 256 * 1_024;
/// Folders in which a task of a sink keeps a file open from one epoch to the next, if its records
/// choose their folders. If they choose more, it closes the files that it has used least. Each
/// epoch's record names the open files, in some hundred bytes each.
pub const FOLDERS_MAX: usize = 10_000;
/// Default size at which a sink closes its file, in bytes.
pub const ROLL_BYTES_DEFAULT: u64 = 128 * 1_024 * 1_024;
/// Default age at which a sink closes its file. What has committed can then be read within ten
/// seconds, which leaves two for the commit itself.
pub const ROLL_AFTER_DEFAULT: std::time::Duration = std::time::Duration::from_secs(8);

/// Reads the lines of files as `Ref<str>`, without their `\n`. A line that is not UTF-8 is
/// quarantined.
///
/// Each pattern is a file, a folder (with everything below it), a glob, or a pipe, such as `-` for
/// standard input. Names that begin with `.` or `_` are skipped unless the pattern names them.
/// Files that are compressed with gzip, zstd or bzip2 are read too, and so is UTF-16.
///
/// # Which files are read
/// A folder is read recursively, and so is `logs/**`. These are skipped, unless the pattern names
/// them:
///
/// - Names that begin with `.` or `_`, or end with `._COPYING_`: markers, checksums and unfinished
///   files of other programs.
/// - `$RECYCLE.BIN` and `System Volume Information`: removed files, and data of Windows.
/// - `lost+found`, if this user may not read it: only an administrator may.
/// - State folders of jobs: a job may run in the folder of its input.
/// - What the job itself writes, also to the folder that it follows. `in/part-*` names such files.
/// - A second name of a file, such as a link, or `./x` beside `x`. So each line counts once.
///
/// `logs/_SUCCESS`, `logs/_S*` and `logs/.staged` name hidden files explicitly, so they are read.
/// Links to folders are not followed if you name the folder above them. A pattern such as `logs/**`
/// follows them, but not in cycles.
///
/// A copy such as `app.log.1.gz` beside `app.log.1` is read too, and a warning names both.
///
/// An empty file or folder is not an error. A path that does not exist is an error, and so is a
/// pattern that matches nothing; with `.follow()` the source waits for a file instead.
///
/// File names have to be UTF-8. The source refuses a folder that contains any other name. A pattern
/// skips such a file, and a warning names it.
///
/// A pattern can match 1,000,000 files. On a cluster, an executor can have about 600,000, because
/// their names and positions (about 100 bytes a file) travel in one message of at most 64 MiB. For
/// more files, give the app more `--executors`.
///
/// # Content
/// The first bytes of a file decide how it is read. Its name only counts for `.snappy`, `.lz4` and
/// `.deflate` of Hadoop, which have no magic number.
///
/// - UTF-8: The file is split into partitions. A byte-order mark is dropped.
/// - UTF-16 with a byte-order mark, or beginning with Latin letters: converted to UTF-8, by one
///   task.
/// - gzip, zstd, bzip2: decompressed, by one task; zeros behind the end are ignored. zstd may have
///   a window of 128 MiB (`--long=27`).
/// - Latin-1, Windows-1252, other UTF-16: converted if the source names it, as
///   `.encoding(files::Encoding::Windows1252)` does; by one task.
/// - Other encodings: Lines are quarantined. Convert the files with `iconv`.
/// - xz, lz4, snappy, tar, ZIP, office documents, PDF, Parquet, Avro and other data formats: The
///   job ends, and the error names the file and its kind. A source with `.follow()` skips such
///   files in a folder, and also images, programs and systemd's journals.
///
/// A quarantined line's reason names its file and line number. `files::bytes_source` accepts any
/// bytes.
///
/// A line ends before `\n`. A `\r` before it is kept. A file with `\r` alone is one line, and the
/// source says so. Zero bytes before a line of text are dropped: a program that keeps writing to a
/// truncated file leaves them there. So are the leftovers of concatenated files: a byte-order mark
/// from `cat`, and a last line 0x1A from `copy` of Windows.
pub fn source<P: Into<String>>(patterns: impl IntoIterator<Item = P>) -> FilesSource<str> {
    FilesSource::new(patterns.into_iter().map(Into::into).collect())
}

/// Reads the lines of files as `Ref<[u8]>`, without their `\n`, in any encoding.
pub fn bytes_source<P: Into<String>>(patterns: impl IntoIterator<Item = P>) -> FilesSource<[u8]> {
    FilesSource::new(patterns.into_iter().map(Into::into).collect())
}

/// Writes files to `folder`. A file becomes visible when the epoch in which it was closed has
/// committed.
///
/// `format` appends the bytes of a record, including the line break.
pub fn sink<T: Record>(
    folder: impl Into<String>,
    format: impl for<'a> Fn(T::View<'a>, &mut Vec<u8>) + Send + Sync + 'static,
) -> FilesSink<T> {
    FilesSink::new(folder.into(), Format::new(format))
}

/// Writes files to `folder`, with one line per record, formatted by `Display`.
pub fn lines_sink<T: Record>(folder: impl Into<String>) -> FilesSink<T>
where
    for<'a> T::View<'a>: std::fmt::Display,
{
    FilesSink::new(folder.into(), Format::display())
}

/// Writes files to `folder`, with one line of JSON per record. Their names end with `.json`.
///
/// A record that cannot be written as JSON is quarantined.
#[cfg(feature = "json")]
pub fn json<T: Record>(folder: impl Into<String>) -> FilesSink<T>
where
    for<'a> T::View<'a>: serde::Serialize,
{
    let format = Format::<T>::by_ref(|view, out| crate::codecs::json::encode_line(view, out));
    FilesSink::new(folder.into(), format).suffix(".json")
}
