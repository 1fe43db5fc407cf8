//! The file source: its options, and how it finds the partitions.

use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;

use gear_core::api::source::{EarlierPlace, SourceConnector, TimeOrder};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::protocol::message::Partition;
use gear_core::time::{Time, WallTime};

use super::changes::{added, changes};
use super::portable;
use super::position::discovery_name;
use super::reader::FilesReader;
use super::reconcile::reconcile;
use super::start::name_at_start;
use crate::common::faults::{Faults, NoFaults};
use crate::files::SPLIT_BYTES_DEFAULT;
use crate::files::arrivals::{Arrivals, is_object};
use crate::files::follow::discovery::DiscoveredFiles;
use crate::files::follow::listing::ListingCache;
use crate::files::follow::names::{LogName, Style, uncompressed};
use crate::files::follow::patterns::Patterns;
use crate::files::partition;
use crate::files::sink::own_folders::leave_out;
use crate::files::text::error::is_missing;
use crate::files::text::kind::Encoding;
use crate::files::text::lines::Line;
use crate::files::text::options::TextOptions;
use crate::files::text::records::{Dialect, Framing};
use crate::fs::ONCE;
use crate::fs::capabilities;
use crate::fs::local::once::{is_once, is_stdin};

/// The smallest default size of a partition of files in time order. Tasks read neighbouring
/// partitions at once, so each is up to one partition ahead of the watermark, and the job keeps
/// that much as state. Probes cost about a hundredth of the time at this size.
const SPLIT_BYTES_MIN: u64 = 8 * 1_024 * 1_024;
/// Partitions of files in time order get larger beyond this number, because each epoch saves about
/// 100 bytes for each. A terabyte has partitions of 64 MB.
const SPLITS_WANTED: u64 = 16 * 1_024;

/// A source of lines; made by [`source`](crate::files::source()) and
/// [`bytes_source`](crate::files::bytes_source).
///
/// A large file is split into byte ranges, which are the partitions. Each partition has the lines
/// that begin in its range, so every line is read exactly once, whatever the size of the ranges. A
/// line ends before `\n` (a `\r` before it is kept) or at the end of the file.
pub struct FilesSource<L: Line + ?Sized = str, F: Faults = NoFaults> {
    pub(super) patterns: Vec<String>,
    follow: bool,
    ignores_replaced: bool,
    order: TimeOrder,
    /// The size of a partition, if the job has chosen one.
    split_bytes: Option<u64>,
    /// The size of a partition otherwise, for files in any order.
    split_bytes_default: u64,
    text: TextOptions,
    escape: Option<u8>,
    kind: PhantomData<fn() -> (*const L, F)>,
}

impl<L: Line + ?Sized, F: Faults> FilesSource<L, F> {
    pub(crate) fn new(patterns: Vec<String>) -> Self {
        Self {
            patterns,
            follow: false,
            ignores_replaced: false,
            order: TimeOrder::Any,
            split_bytes: None,
            split_bytes_default: SPLIT_BYTES_DEFAULT,
            text: TextOptions::new(),
            escape: None,
            kind: PhantomData,
        }
    }

    /// Keeps reading what is appended to the files, like `tail -F`, and files that appear later. A
    /// line is read once its line break is written.
    ///
    /// A file is known by its identity, so a log can be rotated while the job runs and while it
    /// does not, by renaming or by copying and truncating. Rotated files (`app.log.1`, `app.1.log`,
    /// `app-1.log`, `app.log-20240102.gz`) belong to their log: they are read too if the patterns
    /// stand for them, and never again after a rotation. What is appended to a file after the next
    /// one has a line is not read.
    ///
    /// A line waits for its line break: if a file has ended without one for a minute, a warning
    /// names it, up to ten files. Some programs make a file longer before they write the text, as
    /// Windows does when it copies to a share. Until the text comes, the file ends with zero bytes,
    /// and the source waits before them.
    ///
    /// # Object stores
    /// An object is whole when it appears, so none of the rules for logs applies. It is read once,
    /// also if it is compressed or ends without a line break. One that gets other content later
    /// stops the job. One that cannot be read causes a warning, and is retried beside the others.
    ///
    /// # Rotation
    /// When a job first starts, it records each log's first file. So a rotation may also come
    /// before the job has read anything.
    ///
    /// - If a longer copy replaces the log, as with `rsync`, the source resumes after the last line
    ///   that it has read. It does the same if the log gets another inode, as on some file systems,
    ///   and has the same length and time as before.
    /// - Any other file that replaces the log is read from its beginning. But if it has most of the
    ///   last eight lines that were read, within a megabyte of their place, as after `sed -i`, the
    ///   job stops: see [`Self::reread_replaced`].
    /// - A copy is recognised by its first 1,024 bytes and the 64 that were read last, which fails
    ///   if all lines look alike and have no timestamp, or if a header has just changed.
    /// - If a log begins with all lines of the file before it, the source waits 5 s to see whether
    ///   it is truncated, and then reads it from its beginning.
    /// - If a name is a link to a log in another folder, rotated files are looked for in the folder
    ///   of the name, so the last lines before a rotation can be missing if a task follows more
    ///   than 64 files, or a process more than 512.
    /// - If the source has `.json()`, `.csv(..)` or an encoding other than UTF-8, rotate by
    ///   renaming. It cannot resume in a longer copy that replaces such a log. With another
    ///   encoding, it notices a truncation only if the log is shorter than what was read.
    /// - If old files have their numbers before the extension, as in `app.1.log` or `app-1.log`
    ///   (Logback, Log4j 2, log4net, spdlog), rotate by renaming. A copy with such a name is read
    ///   again, so a log that is copied and truncated needs names such as `app.log.1`. If rotations
    ///   compress the old files at once, use a pattern that matches them, such as `logs/*.log`.
    ///   With `logs/app.log`, lines that were written while the job was down or lagging are missing
    ///   then, unless the names have dates.
    /// - If the file that is written has a number too, as in `app.0.log` (`java.util.logging` with
    ///   `%g`), name only that file: `logs/app.0.log` or `logs/*.0.log`. Several programs often
    ///   write to `app.0.log`, `app.1.log` and so on, and their names look like those of rotated
    ///   files. So with `logs/*.log`, an old file is read again under its next name. A warning says
    ///   so.
    /// - If the file that is written has the highest number, as in `app.log.2` beside `app.log`
    ///   (`winston-daily-rotate-file` with `maxSize`), let the program put the number before the
    ///   extension: this one has the option `extension`. The source treats `app.log.2` as an old
    ///   file if it is there when the job first starts, so lines that are written to it later can
    ///   be missing.
    /// - If logs are on a file system that does not record when a file was created, such as NFS
    ///   before Linux 6.17, a new file can be mistaken for a removed one whose inode it reuses, or
    ///   for an old file of a log that is rotated in the same second.
    /// - If files are restored from a backup, they have other identities. Then a rotated file
    ///   without its log is read again.
    ///
    /// # Power cuts
    /// Few programs sync their logs, so a power cut can take lines that the job has counted. Each
    /// checkpoint has checksums of the last 2,048 lines of a busy log, or of at least 16 if a task
    /// follows many logs. A start compares them with the file, and reads on behind the last line
    /// that is as it was, also if the program has written new lines since. While a log grows by
    /// half as many lines, the source syncs it once in the background.
    ///
    /// - While the source is behind a log, it keeps 128 checksums, and does not sync the log.
    /// - If a log has lost more than these lines, the job stops and says how to skip the rest.
    /// - A log that has kept less than 64 bytes, or less than 1,024 and less than half, counts as
    ///   truncated, and is read from its beginning. So does one that has lost all compared lines
    ///   and kept less than 8 KiB, one that is not UTF-8, and one that was compressed since.
    ///
    /// # Which files are rotated ones
    /// These names can be old files of `app.log`, even if compressed. If a log has old files of
    /// several kinds, only the first kind counts. Those that are there when the job first starts
    /// are read as follows:
    ///
    /// - `app.log.1`, and names with a date at their end, such as `app.log-20240102`: before
    ///   `app.log`, the oldest first, if the patterns match them.
    /// - Names with a date before the extension, such as `app-2024-01-02.log` or
    ///   `app.2024-01-02.1.log`: like any other file.
    /// - Names with up to three digits before the extension: `app.1.log`, `app-1.log`, `app_1.log`,
    ///   `app1.log`: the same.
    ///
    /// What later rotations add is read once, in its order, by the task that reads the log. The
    /// highest number can be the oldest or the newest file. The source decides by what it has
    /// already read, or else by the files' times.
    ///
    /// - Other programs can also write to files such as `app.1.log`. So the source follows such a
    ///   file as a separate log, unless the task that reads `app.log` reads it as an old file. If
    ///   it cannot tell, it reads the file too, and a warning names it: some lines may come twice.
    ///   If a rotation renames and compresses a file that the source follows separately before its
    ///   first line has been read, the file is not read.
    /// - Names such as `app.1.log` need some care, and names such as `app.log.1` do not. The first
    ///   rotation that the source sees shows it what the old files of a log are called, so keep
    ///   that old file for two seconds. If it was removed earlier, for example while the job did
    ///   not run, lines can be missing or come twice. This happens if the log is rotated again
    ///   within two seconds after the start of the job, or after the first line of the new file.
    /// - A rotated file that is found while `app.log` is missing is read separately.
    /// - Some programs and editors keep one old file, such as `app.log.old`, `app-prev.log`,
    ///   `app.log.bak` or `app.log~`. The source reads the one that is there when the job first
    ///   starts. Each later one was `app.log` before, so it is not read again.
    /// - A file that appears later with the name of an older rotation, such as `app.log.7` beside
    ///   `app.log.1`, is a new file.
    /// - The first file such as `app.log.1` that appears while a program writes to `app.log` counts
    ///   as a copy of that log, and is not read again. Do not give such a name to other data.
    /// - Any other compressed file is read once, to the end of its compressed data. If that is cut
    ///   off, and the file has not grown for a minute, the job fails. Expand it only elsewhere.
    /// - Files that are not text are skipped with a warning.
    /// - If this user may not read a file in a folder, a warning names it, and the source reads it
    ///   as soon as that changes.
    ///
    /// # Many files
    /// The task that finds a new file reads it. The job's next start redistributes all files among
    /// the tasks.
    ///
    /// If memory is short, the idle time of a local file counts from its last write. So a backfill
    /// of daily files does not wait for each of them. For the last ones, which fit into memory, it
    /// waits the idle time.
    ///
    /// - Folders and patterns are listed each second, and less often if they have more than 10,000
    ///   files. Beyond 1,000,000 files, the source finds no new one, and says so.
    /// - A file without new lines is polled once a second, and less often if a task has more than
    ///   5,000 files, or if a server responds slowly.
    /// - Of the files that have been quiet for ten minutes, the task that looks for new files keeps
    ///   100,000. Of the others it remembers how far it has read them, and resumes if they grow.
    /// - A file that has been missing for ten minutes is forgotten, and read from its beginning if
    ///   it returns. If all files are missing at once, as before a disk is mounted, the source
    ///   waits for them and forgets nothing.
    #[must_use]
    pub const fn follow(mut self) -> Self {
        self.follow = true;
        self
    }

    /// Only warns if a followed object gets other content, which is then not read.
    #[must_use]
    pub const fn ignore_replaced(mut self) -> Self {
        self.ignores_replaced = true;
        self
    }

    /// Reads a followed file from its beginning if it replaces one that had the same lines, as a
    /// report does that is written again and again. By default the job stops, because an edited
    /// log looks the same, and its lines would count twice.
    #[must_use]
    pub const fn reread_replaced(mut self) -> Self {
        self.text.rereads_replaced = true;
        self
    }

    /// Says that each file is in the order of its event time, like a log, within the bound that the
    /// job declares for its watermarks. The files may have any names, and may overlap in time.
    ///
    /// The job then reads the earliest records first, and windows close while later files are still
    /// unread. So a backfill of any length needs little memory. Before it reads, the source looks
    /// at a few records of each partition. One that is clearly not in order holds the watermark
    /// back until it has been read.
    ///
    /// # Probes
    /// Before a source in time order reads, it *probes* each file, and each part of a large file.
    /// It takes 32 records from the beginning, and 8 from each of about four further places. These
    /// records go through the operators up to `.timed`, and no further. Nothing is emitted, counted
    /// or quarantined, and `.inspect` is not called. The other functions before `.timed` run twice
    /// for these records.
    ///
    /// - If they keep the bound, the watermark of the file begins at its first time, less the
    ///   bound. So an unread file of next month does not hold back today's windows.
    /// - If they break the bound, the file counts as in any order. The job warns once.
    /// - If a filter drops all of them, or they cannot be read, the file holds the watermark back
    ///   until it has had records.
    ///
    /// Each task then reads the partition with the lowest watermark. If files overlap in time, it
    /// switches between them. The changes of a table are read by name instead.
    ///
    /// Probes are samples. If a record elsewhere breaks the bound before the job's first commit,
    /// the job reads its input again, in any order. After that commit, a late record fails the job.
    /// In followed files it is late, as in any stream. Of a file that is compressed, is not UTF-8,
    /// or has JSON over several lines or in an array, only the beginning is probed. After a
    /// restart, the partitions that the job had not begun are probed again.
    ///
    /// # Files that overlap in time
    /// - A task reads files that overlap in time in pieces of 16 to 256 KiB, and at least a few
    ///   hundred records of each. So the memory that a job needs grows with the number of such
    ///   files, and a hundred can exceed a small budget. The job then continues more slowly.
    /// - A task decompresses up to 1,024 gzip files at once, or 32 zstd or bzip2 files. That takes
    ///   about 128 MiB beside the budget. If more overlap, it reads some to their end ahead of
    ///   their time, and warns once.
    #[must_use]
    pub const fn in_time_order(mut self) -> Self {
        self.order = TimeOrder::Sorted;
        self
    }

    /// Says that the records of a file are in any order, as if it is sorted by key. Each file holds
    /// the watermark back until it has been read, so none of its records is late. If memory gets
    /// short, the job reads the files twice: first to find out when each one begins.
    ///
    /// Each file then holds the watermark only at that time, and the earliest is read first. The
    /// job needs memory for those that overlap in time. Pipes are not scanned. A followed file
    /// holds the watermark back until it has been read to its present end.
    #[must_use]
    pub const fn in_any_order(mut self) -> Self {
        self.order = TimeOrder::Unsorted;
        self
    }

    /// Size of a partition in bytes, at least 1. A followed file is not split. By default it is
    /// [`SPLIT_BYTES_DEFAULT`]; [in time order](Self::in_time_order) it depends on the size of all
    /// files.
    #[must_use]
    pub const fn split_bytes(mut self, bytes: u64) -> Self {
        self.split_bytes = Some(bytes);
        self
    }

    /// Another default for the size of a partition of files in any order.
    pub(crate) const fn split_bytes_default(mut self, bytes: u64) -> Self {
        self.split_bytes_default = bytes;
        self
    }

    /// Longest line in bytes. A longer line is quarantined, cut to its beginning.
    #[must_use]
    pub const fn line_bytes_max(mut self, bytes: usize) -> Self {
        self.text.line_bytes_max = bytes;
        self
    }

    /// The encoding of files without a byte-order mark, by default UTF-8. The lines are converted
    /// to UTF-8. A file in another encoding is not split.
    #[must_use]
    pub const fn encoding(mut self, encoding: Encoding) -> Self {
        self.text.encoding = encoding;
        self
    }

    /// Reads JSON values instead of lines: a value may have several lines, and the elements of an
    /// array around all of them are records of their own. One task reads each file. Files that have
    /// one value on each line are read faster without this option.
    ///
    /// A damaged value on a single line is emitted unchanged, so the decoder refuses it. One on
    /// several lines ends the job with the file and the line. An array that is not closed causes a
    /// warning.
    ///
    /// The beginning of an array tells a row from a list of records. Each of these files has two
    /// records:
    ///
    /// - `[{"id": 1}, {"id": 2}]`, and `[[1, 2], [3, 4]]`: an array that begins with an object or
    ///   an array is a list.
    /// - `[1, 2]` in the first line, and `[3, 4]` in the next: an array that begins with a number
    ///   or a text in the same line is a row.
    /// - `[`, `1,`, `2` and `]`, each in its own line: if a line break follows `[`, the array is a
    ///   list.
    #[must_use]
    pub const fn json(mut self) -> Self {
        self.text.framing = Framing::Json;
        self
    }

    /// Reads rows of CSV instead of lines: quoted fields may have line breaks. One task reads each
    /// file. The fields are separated by `delimiter`, such as `b','`. Empty rows are skipped.
    ///
    /// A row may end with `\r` alone. A quote that is never closed ends the job with the file and
    /// the line.
    #[must_use]
    pub const fn csv(mut self, delimiter: u8) -> Self {
        self.text.framing = Framing::Csv(Dialect::of(delimiter));
        self
    }

    /// With [`Self::csv`], the character in front of a quote inside of a quoted field, as `escape`
    /// of [`formats::csv::rows`](crate::formats) has it.
    #[must_use]
    pub const fn escape(mut self, escape: Option<u8>) -> Self {
        self.escape = escape;
        self
    }

    /// The first row of each file names its columns. The source gives this header with each of the
    /// other rows: a record is the header, a line break, and the row. `header` of
    /// [`formats::csv::rows`](crate::formats) reads such records.
    ///
    /// Empty rows are skipped, also those that only have separators, such as `;;;`, and so is the
    /// header where it comes again, as after `cat`. Only below names such as `0,1`, which pandas
    /// writes if columns have none, the same numbers are a row.
    #[must_use]
    pub const fn header(mut self) -> Self {
        self.text.has_header = true;
        self
    }

    /// Gives the lines as `Ref<[u8]>`, also those that are not UTF-8.
    #[must_use]
    pub fn bytes(self) -> FilesSource<[u8], F> {
        self.of_kind()
    }

    /// The same source with other seeded bugs, for a simulator.
    #[must_use]
    pub fn with_faults<G: Faults>(self) -> FilesSource<L, G> {
        self.of_kind()
    }

    fn of_kind<M: Line + ?Sized, G: Faults>(self) -> FilesSource<M, G> {
        FilesSource {
            patterns: self.patterns,
            follow: self.follow,
            ignores_replaced: self.ignores_replaced,
            order: self.order,
            split_bytes: self.split_bytes,
            split_bytes_default: self.split_bytes_default,
            text: self.text,
            escape: self.escape,
            kind: PhantomData,
        }
    }

    pub(super) fn text_options(&self) -> TextOptions {
        let mut options = self.text.clone();
        if let Framing::Csv(dialect) = &mut options.framing {
            dialect.escape = self.escape;
        }
        options
    }

    /// All files. A file that several patterns match, or that has several names, is listed once.
    fn files(&self, files: &mut dyn Files) -> Result<Vec<FileInfo>, IoError> {
        let (mut paths, mut identities) = (BTreeSet::new(), BTreeSet::new());
        let mut found = Vec::new();
        for pattern in &self.patterns {
            let listed = files.list(pattern).map_err(with_advice)?;
            found.extend(listed.into_iter().filter(|file| {
                // On some file systems an identity is a short hash of the path, and a path is the
                // only name of its file there. Elsewhere, two files can have the same identity. But
                // then they have different versions.
                let is_new = !capabilities(&file.path).keeps_identity
                    || identities.insert((file.identity, file.version));
                paths.insert(file.path.clone()) && is_new
            }));
        }
        Ok(found)
    }

    /// The size of the partitions of a file. `total` is the size of all files.
    fn split_bytes_of(&self, path: &str, total: u64) -> u64 {
        // Only lines can be told apart without what is before them.
        if self.text.framing != Framing::Lines {
            return u64::MAX;
        }
        if self.order != TimeOrder::Sorted {
            return self.split_bytes.unwrap_or(self.split_bytes_default);
        }
        // The first partition reads all of such a file. The empty ones behind it could make the
        // engine deal all first ones to the same task.
        if uncompressed(path).is_some() {
            return u64::MAX;
        }
        let least = SPLIT_BYTES_MIN.max(capabilities(path).split_bytes_min);
        self.split_bytes.unwrap_or_else(|| total.div_ceil(SPLITS_WANTED).max(least))
    }

    /// The partitions of files that are not followed.
    fn splits(&self, found: &[FileInfo]) -> Vec<String> {
        let total = found.iter().map(|file| file.len).filter(|len| *len != ONCE).sum();
        let mut names = Vec::new();
        for file in found {
            let FileInfo { path, len, .. } = file;
            if *len == ONCE {
                names.push(partition::name(path, 0, Some(ONCE)));
                continue;
            }
            names.extend(partition::ranges(*len, self.split_bytes_of(path, total)).map(|range| {
                if self.order == TimeOrder::Sorted {
                    partition::sortable_name(path, &range, *len)
                } else {
                    partition::name(path, range.start, Some(range.end))
                }
            }));
        }
        names
    }

    /// What follows the patterns in object stores.
    pub(super) fn arrivals(&self) -> Arrivals {
        let objects = self.patterns.iter().filter(|it| self.follow && is_object(it));
        Arrivals::new(objects.cloned().collect(), None).ignoring_replaced(self.ignores_replaced)
    }

    /// The partitions of a followed source: one for each log, and one for the files that appear
    /// later.
    fn followed(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError> {
        let (mut found, mut is_complete) = (Vec::new(), true);
        for pattern in self.patterns.iter().filter(|it| !is_object(it)) {
            let listed = match files.list(pattern) {
                Err(error) if is_missing(&error) => {
                    is_complete = false;
                    // A log that is being renamed may have been read before.
                    let is_path = !pattern.contains(['*', '?', '[', '{']);
                    let missing = is_path.then(|| {
                        // No file has such a small identity.
                        let (path, identity) = (pattern.clone(), found.len() as u64);
                        FileInfo { path, len: 0, identity, version: 0 }
                    });
                    missing.into_iter().collect()
                }
                listed => listed.map_err(with_advice)?,
            };
            // The pattern is the path of one file.
            is_complete &= matches!(&listed[..], [file] if file.path == *pattern);
            found.extend(listed);
        }
        leave_out(&self.patterns, &mut found);
        let patterns = Patterns::new(&self.patterns);
        // Another file can soon have the name of an old file, such as `app.1.log`, and has to be
        // found then.
        let may_change = |file: &FileInfo| {
            let name = LogName::parse(&file.path).filter(|name| name.style != Style::Suffix);
            capabilities(&file.path).keeps_identity
                && name.is_some_and(|name| patterns.stand_for(&name.log))
        };
        is_complete &= !found.iter().any(may_change);
        let (mut known, mut folders) = (DiscoveredFiles::default(), ListingCache::at_start());
        let new = known.add(&patterns, found, Time::MAX, &mut folders, files);
        let name = |new| name_at_start(new, &patterns, &mut folders, files);
        let mut names: Vec<String> = new.iter().map(name).collect();
        let arrivals = self.arrivals();
        if arrivals.has_patterns() {
            // No later start adds partitions then, so a new pattern of logs needs their search.
            is_complete = false;
            names.extend(arrivals.partitions(files)?);
        }
        if !is_complete {
            names.push(discovery_name(&known));
        }
        Ok(names)
    }
}

/// Says what helps if this user may not look into a local folder.
fn with_advice(mut error: IoError) -> IoError {
    if error.kind == IoErrorKind::Denied && !capabilities(&error.path).is_remote {
        error.reason.push_str(
            "; give this user the right to read the folder, or choose patterns that leave it out",
        );
    }
    error
}

impl<L: Line + ?Sized, F: Faults> fmt::Debug for FilesSource<L, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FilesSource").field("patterns", &self.patterns).finish_non_exhaustive()
    }
}

impl<L: Line + ?Sized, F: Faults> SourceConnector for FilesSource<L, F> {
    type Source = FilesReader<L, F>;

    fn kind(&self) -> Option<&'static str> {
        Some("files")
    }

    fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError> {
        if self.follow {
            return portable::with_files(files, |files| self.followed(files));
        }
        Ok(self.splits(&self.files(files)?))
    }

    fn is_sequential(&self) -> bool {
        true
    }

    fn source(&self) -> FilesReader<L, F> {
        FilesReader::new(&self.patterns, self.arrivals(), self.text_options())
    }

    fn discovers(&self) -> bool {
        self.follow
    }

    fn has_event_time(&self) -> bool {
        false
    }

    fn time_order(&self) -> TimeOrder {
        self.order
    }

    fn changed(
        &self,
        read: &[Partition],
        finished: WallTime,
        files: &mut dyn Files,
    ) -> Result<Option<String>, IoError> {
        if self.follow {
            return Ok(None);
        }
        portable::with_files(files, |files| {
            let mut found = self.files(files)?;
            leave_out(&self.patterns, &mut found);
            Ok(changes(read, &found, finished, files))
        })
    }

    fn added(
        &self,
        read: &[Partition],
        finished: WallTime,
        files: &mut dyn Files,
    ) -> Result<Vec<String>, IoError> {
        portable::with_files(files, |files| {
            let mut found = self.files(files)?;
            leave_out(&self.patterns, &mut found);
            Ok(self.splits(&added(read, found, finished, files)))
        })
    }

    fn reconcile(&self, partitions: &mut [Partition]) {
        reconcile(partitions);
    }

    fn earlier_place(&self, saved: &[Partition]) -> Option<EarlierPlace> {
        let paths = saved.iter().filter_map(|it| Some(partition::parse(&it.name)?.0));
        // Objects are forgotten when they are read, and HDFS has patterns of its own.
        let logs: Vec<&str> = paths.filter(|path| capabilities(path).keeps_identity).collect();
        let patterns = Patterns::new(&self.patterns);
        let is_named = logs.iter().any(|path| patterns.stand_for(path));
        let log = logs.first().filter(|_| !is_named).map(|it| EarlierPlace::Left((*it).into()));
        log.or_else(|| self.arrivals().earlier_place(saved))
    }

    fn distributed_files(&self, files: &mut dyn Files) -> Vec<FileInfo> {
        if !self.patterns.iter().any(|pattern| capabilities(pattern).is_remote) {
            return Vec::new();
        }
        let found = self.files(files).unwrap_or_default();
        found.into_iter().filter(|file| capabilities(&file.path).is_remote).collect()
    }

    fn total_bytes(&self, files: &mut dyn Files) -> Option<u64> {
        if self.follow {
            return None;
        }
        let found = self.files(files).ok()?;
        // The length of a pipe is unknown.
        found.iter().map(|file| (file.len != ONCE).then_some(file.len)).sum()
    }

    fn rewinds(&self) -> bool {
        !self.patterns.iter().any(|pattern| is_once(pattern))
    }

    fn reads_stdin(&self) -> bool {
        self.patterns.iter().any(|pattern| is_stdin(pattern))
    }
}
