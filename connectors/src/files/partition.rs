//! The partitions of a file source: their names, and how far they have been read.

use std::fmt;

use gear_core::api::FileInfo;
use gear_core::api::source::SourceContext;
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::message::Partition;
use gear_core::time::{Duration, Time, WallTime};

use super::FOLLOW_POLL;
use super::coded::Coded;
use super::discovery::Known;
use super::fingerprint::{Fingerprint, Search};
use super::follow::Next;
use super::identity;
use super::kind::{Encoding, Form};
use super::records::Framing;
use super::rotation::{LogFile, numbered};
use crate::hdfs::is_hdfs;

/// How many bytes before the offset are compared.
pub(crate) const TAIL_BYTES: usize = 64;
/// A followed file is looked at again after this part of the time for which it has been quiet.
const QUIET_SHARE: u32 = 32;
/// How many files of a log before the current one are remembered.
pub(super) const BEFORE_MAX: usize = 4;

/// The length of a pipe or of standard input, which is unknown and can be read only once.
pub(crate) const ONCE: u64 = u64::MAX;
/// The first partition of a file has at least this many bytes, so that a byte-order mark does not
/// hide the first line from it.
const FIRST_BYTES_MIN: u64 = 4;

/// A question for the files of a log, which only a later list of its folder can answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Asked {
    /// How many lists had been begun.
    pub(crate) lists: u64,
    /// The identity of the file that had the log's name.
    pub(crate) here: Option<u64>,
}

/// A line that is too long and is being skipped.
pub(crate) struct Passing {
    /// Where to go on in the file.
    pub(crate) at: u64,
    /// The beginning of the line, for the report.
    pub(crate) kept: Vec<u8>,
    /// The last bytes before `at`.
    pub(crate) tail: Vec<u8>,
}

/// A partition: a range of a file that one task reads, and how far it has read.
pub(crate) struct Part {
    pub(crate) name: String,
    pub(crate) path: String,
    /// The partition has every line that begins at `start` or later and before `end`.
    pub(crate) start: u64,
    /// Offset after the last byte of the partition; `None` if the file is followed.
    pub(crate) end: Option<u64>,
    /// Identifies the file that is being read; `None` until the file has been seen.
    pub(crate) identity: Option<u64>,
    /// True once this task has found that file.
    is_seen: bool,
    /// The machine on which the start of the job has seen the file, as a number. `None` once a task
    /// has looked for it.
    pub(crate) listed_on: Option<u64>,
    /// Where to continue; this is the beginning of a line if `begun`.
    pub(crate) offset: u64,
    /// True once the line that belongs to the previous partition has been skipped.
    pub(crate) begun: bool,
    pub(crate) done: bool,
    /// Where the file that is being read is now: a rotation may have renamed a followed file.
    pub(crate) at: String,
    /// The next file of a followed log. It was there before the current file is read to its end for
    /// the last time.
    pub(crate) next: Option<Next>,
    /// The identities of the youngest files of a log that were written before the current one. They
    /// show which files have been added since. `None` if an earlier version of Gear wrote the
    /// position.
    pub(crate) before: Option<Vec<u64>>,
    /// The partition has one rotated file, under any name, and not the one that has its name next.
    pub(crate) is_alone: bool,
    /// The partition began with a file such as `app.1.log` beside `app.log`. If another file gets
    /// its name, that one belongs to the log, or to a new partition.
    pub(crate) is_beside_log: bool,
    /// True if an earlier version of Gear may have begun the file of such a partition under another
    /// name.
    pub(crate) in_doubt: bool,
    /// True if the engine was told that the file has ended, although it can still grow.
    pub(crate) is_let_go: bool,
    /// Rotations give the old files of this log a number before their extension, with this mark.
    /// Until one has done so, files with such names count as those of other programs.
    pub(crate) mark: Option<char>,
    /// The partition stands for files that appear later, and has no lines.
    pub(crate) known: Option<Box<Known>>,
    /// True if `at` is compressed: such a file gets no more data.
    pub(crate) is_compressed: bool,
    /// True if the current file holds what was read from another one before: a copy, or the same
    /// data compressed.
    is_copy: bool,
    /// The last bytes before `offset` of a followed file. They show whether it was truncated and
    /// has grown again.
    pub(crate) tail: Vec<u8>,
    /// The beginning of a followed file, which tells it from others with the same tail.
    pub(crate) fingerprint: Fingerprint,
    /// True if the open file did not fit the fingerprint.
    pub(crate) is_changed: bool,
    /// True if an unread file has been compared with the copies of its log since its last end.
    pub(crate) is_compared: bool,
    /// The length of a followed file at its last end.
    pub(crate) end_len: u64,
    /// When the file had been written to last, as far as its ends have shown.
    pub(crate) end_written: Option<WallTime>,
    /// True if it is known where the followed file is.
    pub(crate) is_found: bool,
    /// True if this user may not read the followed file, and knows that.
    pub(crate) is_denied: bool,
    /// True if the user was told that the last line of the file has no end.
    pub(crate) is_told: bool,
    /// True if no file has the name of the log, and the one that had it is gone.
    pub(crate) is_gone: bool,
    /// What has to be done to get the file's text; `None` until its first bytes have been read.
    pub(crate) form: Option<Form>,
    /// The row with the names of the columns, if the source gives it with each other row.
    pub(crate) header: Option<Vec<u8>>,
    /// Where that row begins, as an offset like `offset`.
    pub(crate) header_at: u64,
    /// The decoded text, if `form` needs decoding. Then `offset` is an offset in that text.
    pub(crate) coded: Option<Box<Coded>>,
    /// True if the saved `offset` is one in decoded text.
    pub(crate) is_coded: bool,
    pub(crate) passing: Option<Passing>,
    /// How many zeros have been skipped in front of the line at the offset.
    pub(crate) zeros: u64,
    pub(crate) search: Option<Box<Search>>,
    /// The question that waits for the next list of the folder.
    pub(crate) missed: Option<Asked>,
    /// When a followed file had its last text, or when the task began to follow it.
    pub(crate) heard: Time,
    /// When to look for new lines of a followed file.
    pub(crate) look_at: Time,
}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Part")
            .field("name", &self.name)
            .field("offset", &self.offset)
            .field("done", &self.done)
            .finish_non_exhaustive()
    }
}

/// The name of a partition. A followed file begins at 0; another number is the identity of the only
/// file that the partition has.
pub(crate) fn name(path: &str, start: u64, end: Option<u64>) -> String {
    end.map_or_else(|| format!("{path}#{start}-"), |end| format!("{path}#{start}-{end}"))
}

/// The names of all partitions of a file.
pub(crate) fn split(path: &str, len: u64, split_bytes: u64, names: &mut Vec<String>) {
    let split_bytes = split_bytes.max(1);
    let mut start = 0;
    while start == 0 || start < len {
        let bytes = if start == 0 { split_bytes.max(FIRST_BYTES_MIN) } else { split_bytes };
        let end = start.saturating_add(bytes).min(len);
        names.push(name(path, start, Some(end)));
        start = end.max(1);
    }
}

pub(crate) fn parse(name: &str) -> Option<(&str, u64, Option<u64>)> {
    let (path, range) = name.rsplit_once('#')?;
    let (start, end) = range.split_once('-')?;
    let end = if end.is_empty() { None } else { Some(end.parse().ok()?) };
    Some((path, start.parse().ok()?, end))
}

impl Part {
    /// Restores a partition at its position.
    pub(super) fn saved(partition: &Partition) -> Result<Self, ReadError> {
        let unknown = || {
            ReadError::Final(format!(
                "`{}` is not a partition of a file source; if you have changed the source, give it \
                 a new name, or start over with --fresh",
                partition.name
            ))
        };
        let known = Known::parse(&partition.name);
        let mut part = match known {
            Some(_) => Self::new(&partition.name, "", 0, None),
            None => match parse(&partition.name).ok_or_else(unknown)? {
                (path, identity @ 1.., None) => Self::alone(path, identity),
                (path, start, end) => Self::new(&partition.name, path, start, end),
            },
        };
        part.done = partition.done;
        part.known = known.map(Box::new);
        if let Some(position) = &partition.position {
            let is_sound = match &mut part.known {
                Some(known) => known.set_position(position),
                None => part.set_position(position),
            };
            if !is_sound {
                return Err(ReadError::Final(format!(
                    "the saved position in `{}` is damaged or has an unknown format version; \
                     restore the checkpoint store, or start over with --fresh",
                    part.label()
                )));
            }
        }
        Ok(part)
    }

    /// Restores a partition at its position, and checks it against the current file.
    pub(crate) fn open(
        partition: &Partition,
        cx: &mut SourceContext<'_>,
    ) -> Result<Self, ReadError> {
        let mut part = Self::saved(partition)?;
        // A followed file may have been renamed, so its reader looks for it. Files that have not
        // been read are checked when their turn comes, because there may be very many.
        let is_unread = part.identity.is_none();
        if part.done || part.is_once() || part.end.is_none() || is_unread {
            return Ok(part);
        }
        match cx.files.stat(&part.path) {
            Ok(info) => part.check(&info)?,
            // The file is checked again before it is read.
            Err(error) if error.kind == IoErrorKind::Unavailable => {}
            Err(error) => return Err(read_error(error, part.offset)),
        }
        Ok(part)
    }

    /// A partition that has not been read.
    pub(crate) fn new(name: &str, path: &str, start: u64, end: Option<u64>) -> Self {
        Self {
            name: name.to_owned(),
            path: path.to_owned(),
            at: path.to_owned(),
            start,
            end,
            identity: None,
            is_seen: false,
            listed_on: None,
            offset: start,
            begun: start == 0,
            done: false,
            next: None,
            before: None,
            is_alone: false,
            is_beside_log: false,
            in_doubt: false,
            is_let_go: false,
            mark: None,
            known: None,
            is_compressed: false,
            is_copy: false,
            tail: Vec::new(),
            fingerprint: Fingerprint::default(),
            is_changed: false,
            is_compared: false,
            end_len: 0,
            end_written: None,
            is_found: false,
            is_denied: false,
            is_told: false,
            is_gone: false,
            form: None,
            header: None,
            header_at: 0,
            coded: None,
            is_coded: false,
            passing: None,
            zeros: 0,
            search: None,
            missed: None,
            heard: Time::ZERO,
            look_at: Time::ZERO,
        }
    }

    /// A partition that has this rotated file alone, or begins with it if the file may belong to
    /// another program.
    pub(crate) fn alone(path: &str, identity: u64) -> Self {
        let mut part = Self::new(&name(path, identity, None), path, 0, None);
        part.identity = Some(identity);
        part.keep_to_one_file();
        part.is_beside_log = numbered(path).is_some();
        part.is_alone = !part.is_beside_log;
        part
    }

    /// Ends the partition with its file, whatever name that gets.
    pub(crate) fn keep_to_one_file(&mut self) {
        self.is_alone = true;
        self.before.get_or_insert_default();
    }

    /// The place of a partition that is forgotten. Another one can take its number.
    pub(crate) fn free() -> Self {
        Self { done: true, ..Self::new("", "", 0, None) }
    }

    pub(crate) const fn is_free(&self) -> bool {
        self.name.is_empty()
    }

    /// Decides when to look again at a followed file that has no new line. `slowest` is the longest
    /// time between two looks.
    pub(crate) fn rest(&mut self, now: Time, slowest: Duration) {
        let quiet = now.since(self.heard) / QUIET_SHARE;
        self.look_at = now + quiet.clamp(FOLLOW_POLL, slowest.max(FOLLOW_POLL));
    }

    /// The name for messages: that of a partition for later files is long.
    fn label(&self) -> &str {
        if self.known.is_some() { "the files that appear later" } else { &self.name }
    }

    /// Where the file that this partition was reading is among the rotated files of its log. If it
    /// has not been rotated, this is how many there are.
    pub(crate) fn place(&self, rotated: &[LogFile]) -> usize {
        let Some(before) = &self.before else { return rotated.len() };
        if self.has_lost_all(rotated) {
            return 0;
        }
        let mut lost = 0;
        let mut from = 0;
        for identity in before.iter().rev() {
            if let Some(known) = rotated.iter().position(|log| log.file.identity == *identity) {
                from = known + 1;
                break;
            }
            lost += 1;
        }
        // A file has another identity once it is compressed.
        let is_compressed = |log: &&LogFile| log.is_compressed;
        from + rotated[from..].iter().take(lost).take_while(is_compressed).count()
    }

    /// True if all files are gone that the partition remembers. Rotations compress one file at a
    /// time, so these were removed.
    pub(crate) fn has_lost_all(&self, rotated: &[LogFile]) -> bool {
        let is_there = |identity: &u64| rotated.iter().any(|log| log.file.identity == *identity);
        self.before
            .as_ref()
            .is_some_and(|before| before.len() == BEFORE_MAX && !before.iter().any(is_there))
    }

    /// True if more has been read than a file has.
    pub(crate) fn is_beyond(&self, file: &FileInfo) -> bool {
        match &self.coded {
            Some(text) => file.len < text.bytes_read() || text.offset() < self.offset,
            None => {
                let read = self.passing.as_ref().map_or(self.offset, |passing| passing.at);
                !self.is_coded && file.len < read
            }
        }
    }

    /// True for a pipe or standard input: it can be read only once.
    pub(crate) const fn is_once(&self) -> bool {
        matches!(self.end, Some(ONCE))
    }

    /// Sets what has to be done to get the text, from the first bytes of the file.
    pub(crate) fn set_form(
        &mut self,
        head: &[u8],
        encoding: Encoding,
        framing: Framing,
    ) -> Result<(), ReadError> {
        let path = &self.at;
        let refused = |kind| ReadError::Final(format!("{path}: {}", super::coded::refused(kind)));
        let mut form = Form::of(head, encoding).map_err(refused)?;
        if framing != Framing::Lines && matches!(form, Form::Plain { .. }) {
            form = Form::Coded { compression: None };
        }
        let is_coded = matches!(form, Form::Coded { .. });
        let is_other = is_coded != self.is_coded && !self.is_copy;
        if self.start == 0 && self.offset > 0 && is_other {
            let is_compressed = matches!(form, Form::Coded { compression: Some(_) });
            if self.end.is_some() || !is_compressed {
                return Err(ReadError::Final(format!(
                    "{path}: the job has read this file up to byte {} with another encoding or \
                     format, or with a version of Gear that did not decode it; start over with \
                     --fresh",
                    self.offset
                )));
            }
            // Earlier versions of Gear followed compressed files, which are skipped now.
            self.done = true;
        }
        match form {
            Form::Plain { mark } => {
                if self.start == 0 && self.offset == 0 {
                    self.offset = mark as u64;
                }
                if self.fingerprint.len == 0 {
                    self.fingerprint.mark = mark as u8;
                }
            }
            Form::Coded { .. } => self.coded = Some(Box::new(Coded::new(encoding, framing))),
        }
        self.is_coded = is_coded;
        self.form = Some(form);
        Ok(())
    }

    /// Starts with another file, or with the same one from its beginning. `before` are the
    /// identities of the files before it.
    pub(crate) fn restart(&mut self, log: LogFile, before: impl IntoIterator<Item = u64>) {
        self.forget(before);
        (self.identity, self.at, self.is_found) = (Some(log.file.identity), log.file.path, true);
        self.is_compressed = log.is_compressed;
    }

    /// Remembers the youngest of the files that were written before the current one.
    pub(crate) fn set_before(&mut self, before: impl IntoIterator<Item = u64>) {
        let mut before: Vec<u64> = before.into_iter().collect();
        before.drain(..before.len().saturating_sub(BEFORE_MAX));
        self.before = Some(before);
    }

    /// Waits for the file that follows these ones.
    pub(crate) fn forget(&mut self, before: impl IntoIterator<Item = u64>) {
        self.set_before(before);
        (self.identity, self.offset) = (None, 0);
        (self.is_found, self.is_compressed, self.is_copy) = (false, false, false);
        (self.form, self.header, self.coded, self.is_coded) = (None, None, None, false);
        (self.next, self.end_len, self.is_gone) = (None, 0, false);
        (self.passing, self.zeros, self.search) = (None, 0, None);
        self.tail.clear();
        (self.fingerprint, self.is_changed) = (Fingerprint::default(), false);
    }

    /// Goes on behind what was read in the file that now has the data.
    pub(crate) fn go_on_in(&mut self, log: LogFile) {
        if self.identity != Some(log.file.identity) {
            (self.form, self.header, self.coded, self.is_copy) = (None, None, None, true);
            (self.passing, self.zeros, self.is_changed) = (None, 0, false);
            if log.is_compressed {
                // The offset is now one in decoded text, also if it is saved before the next read.
                (self.offset, self.is_coded) = (self.offset_in_text(), true);
            }
        }
        (self.identity, self.at, self.is_found) = (Some(log.file.identity), log.file.path, true);
        (self.is_compressed, self.next, self.is_gone) = (log.is_compressed, None, false);
        self.search = None;
    }

    /// Adds what was read to the bytes before the offset.
    pub(crate) fn note_read(&mut self, read: &[u8]) {
        (self.tail, self.fingerprint) = (self.tail_with(read), self.fingerprint_with(read));
    }

    /// The fingerprint after more was read. Decoded text adds nothing to it.
    pub(super) fn fingerprint_with(&self, read: &[u8]) -> Fingerprint {
        let is_raw = self.end.is_none() && !self.is_coded;
        if is_raw { self.fingerprint.with(self.offset, read) } else { self.fingerprint }
    }

    /// The bytes before the offset after more was read. For decoded text they are not known.
    pub(super) fn tail_with(&self, read: &[u8]) -> Vec<u8> {
        if self.end.is_some() || self.coded.is_some() {
            return Vec::new();
        }
        let read = &read[read.len().saturating_sub(TAIL_BYTES)..];
        let kept = (TAIL_BYTES - read.len()).min(self.tail.len());
        [&self.tail[self.tail.len() - kept..], read].concat()
    }

    /// The partition with its position after `read`, which follows the offset.
    pub(crate) fn partition(&self, read: &[u8]) -> Partition {
        let position = match &self.known {
            Some(known) => known.position(),
            None => self.position(read),
        };
        // From now on the position has the files that the name has, which can be very many.
        let name = if self.known.is_some() { Known::short_name() } else { self.name.clone() };
        Partition { name, position: Some(position), done: self.done }
    }

    /// What a position has of the file. A file that is not followed must not change at all, so on
    /// HDFS its version counts too.
    fn identity_of(&self, info: &FileInfo) -> u64 {
        let has_version = self.end.is_some() && is_hdfs(&info.path);
        if has_version { info.identity ^ info.version } else { info.identity }
    }

    /// Rejects a file that is not the one of the saved position. Without a saved identity, the
    /// first file seen is the right one.
    pub(crate) fn check(&mut self, info: &FileInfo) -> Result<(), ReadError> {
        let (path, len, is_known) = (&self.path, info.len, self.identity.is_some());
        // A local path can be another file on another node, which may be the right one.
        let changed = |reason, is_seen| {
            if is_seen || is_hdfs(path) {
                ReadError::Final(reason)
            } else {
                ReadError::Failed(reason)
            }
        };
        if self.identity.is_some_and(|saved| !identity::is_of(saved, info)) {
            let reason = format!(
                "{path} was replaced by another file, and the job has read the old one only up to \
                 byte {}; put the old file back under this name, or start over with --fresh",
                self.offset
            );
            return Err(changed(reason, self.is_seen));
        }
        self.identity = Some(self.identity_of(info));
        // An offset in decoded text says nothing about the length of the file.
        let offset = if self.is_coded { 0 } else { self.offset };
        let known = self.end.unwrap_or(0).max(offset);
        if len < known {
            let reason = format!(
                "{path} shrank to {len} bytes: it had at least {known} before; restore its \
                 content, or start over with --fresh"
            );
            return Err(changed(reason, is_known));
        }
        self.is_seen = true;
        Ok(())
    }

    /// Rejects a file whose last bytes cannot be read, because its last lines would be missing
    /// without any error.
    pub(crate) fn check_readable(&self, at: u64) -> Result<(), String> {
        match self.end {
            Some(end) if at < end => Err(format!(
                "only the first {at} bytes of {} can be read, and it had at least {end} when the \
                 job started: it is still being written to; start the job again when its writer \
                 has closed it, or follow it with `.follow()`",
                self.path
            )),
            _ => Ok(()),
        }
    }
}

/// Why a partition cannot be read.
#[derive(Debug)]
pub(crate) enum ReadError {
    /// A server is away: the source waits for it.
    Unavailable(IoError),
    /// This user may not read the file.
    Denied(IoError),
    /// The task fails, with the text for the user. Another try may help: another node may have the
    /// file, or its writer may not have finished it.
    Failed(String),
    /// The same, and each further try would fail too.
    Final(String),
}

impl ReadError {
    /// The text for the user.
    pub(crate) fn text(self) -> String {
        match self {
            Self::Unavailable(error) => error.to_string(),
            Self::Denied(error) => {
                format!("{error}; give this user the right to read it, then start the job again")
            }
            Self::Failed(reason) | Self::Final(reason) => reason,
        }
    }
}

impl From<String> for ReadError {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

/// Decides whether an error is retried or fails the task.
pub(crate) fn read_error(error: IoError, offset: u64) -> ReadError {
    match error.kind {
        IoErrorKind::Unavailable => ReadError::Unavailable(error),
        IoErrorKind::Denied => ReadError::Denied(error),
        _ => ReadError::Failed(explain(&error, offset)),
    }
}

/// The text for the user about a file that cannot be read.
fn explain(error: &IoError, offset: u64) -> String {
    match error.kind {
        IoErrorKind::NotFound => format!(
            "{error}: the file disappeared before the job had read it from byte {offset} on; put \
             it back, or start over with --fresh"
        ),
        _ => format!("{error}; start the job again when the file can be read"),
    }
}
