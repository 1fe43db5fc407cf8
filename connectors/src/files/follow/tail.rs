//! A partition that follows a log: the file that it reads, and what it knows of the log's others.

use gear_core::api::{FileInfo, Files};
use gear_core::effect::IoError;
use gear_core::time::{Duration, Time, WallTime};
use serde::{Deserialize, Serialize};

use super::fingerprint::{Fingerprint, ReadBytes, TAIL_BYTES};
use super::history::History;
use super::listing::{Log, LogFile};
use super::names::LogName;
use super::polling::Polling;
use super::trail::Trail;
use crate::files::partition::name;
use crate::files::text::access::{bytes_at, is_at};
use crate::files::text::cursor::Cursor;
use crate::files::text::error::ReadError;
use crate::files::text::kind::Form;

/// A request for the files of a log, which only a later list of its folder can answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingListing {
    /// How many lists had been begun.
    pub(crate) lists: u64,
    /// The identity of the file that had the log's name.
    pub(crate) here: Option<u64>,
}

/// The next file of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Next {
    pub(crate) file: LogFile,
    /// The identities of the files before it.
    pub(crate) before: Vec<u64>,
    /// True if it may be a longer copy of the current file, which is gone.
    pub(crate) may_be_copy: bool,
    /// True if the current file cannot be read any more.
    pub(crate) is_due: bool,
}

impl Next {
    pub(crate) const fn new(file: LogFile, before: Vec<u64>, may_be_copy: bool) -> Self {
        Self { file, before, may_be_copy, is_due: false }
    }
}

/// What a tail is doing.
#[derive(Debug, Default)]
pub(crate) enum TailState {
    /// It has to find out where its file is.
    #[default]
    Searching,
    /// It reads the file at the path of its cursor.
    Reading,
    /// It reads an open file that was removed, and no file has the name of the log.
    Removed,
    /// The log has a next file, and the current one is read to its end for the last time.
    Draining { next: Box<Next>, is_removed: bool },
    /// The search has found no file. It is repeated when a file has the name of the log.
    Gone,
}

impl TailState {
    /// True if it is known where the file is.
    pub(crate) const fn is_found(&self) -> bool {
        !matches!(self, Self::Searching | Self::Gone)
    }

    /// True if no file has the name of the log, and the one that had it is gone.
    pub(crate) const fn is_gone(&self) -> bool {
        matches!(self, Self::Removed | Self::Gone | Self::Draining { is_removed: true, .. })
    }

    /// The file that is read when the current one has been drained.
    pub(crate) fn next(&self) -> Option<&Next> {
        if let Self::Draining { next, .. } = self { Some(next) } else { None }
    }

    /// The file is not where it was expected.
    pub(super) fn lose(&mut self) {
        *self = if self.is_gone() { Self::Gone } else { Self::Searching };
    }

    /// Notes what the end of the current file has shown: whether the log `is_gone`.
    pub(super) fn reach_end(&mut self, is_gone: bool) {
        *self = if is_gone { Self::Removed } else { Self::Reading };
    }

    /// Notes the end of a search.
    pub(super) fn end_search(&mut self) {
        match self {
            Self::Searching | Self::Gone => *self = Self::Gone,
            Self::Reading | Self::Removed => *self = Self::Reading,
            Self::Draining { is_removed, .. } => *is_removed = false,
        }
    }

    /// Begins to drain the current file.
    pub(crate) fn drain(&mut self, next: Next) {
        *self = Self::Draining { next: Box::new(next), is_removed: self.is_gone() };
    }

    /// Ends the draining, and returns the next file. `None` in any other state.
    pub(super) fn take_next(&mut self) -> Option<Next> {
        match std::mem::replace(self, Self::Searching) {
            Self::Draining { next, is_removed } => {
                self.reach_end(is_removed);
                Some(*next)
            }
            other => {
                *self = other;
                None
            }
        }
    }
}

/// Which files belong to a tail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Each file that gets its path, and the rotated files between them.
    #[default]
    Log,
    /// One rotated file, under any name, and not the one that has its name next.
    OneFile,
    /// At first a file such as `app.1.log` beside `app.log`. If another file gets its name, that
    /// one belongs to the log, or to a new partition.
    BesideLog {
        /// True if an earlier version of Gear may have begun the file under another name.
        in_doubt: bool,
        /// True if the engine was told that the file has ended, although it can still grow.
        is_let_go: bool,
    },
}

impl Scope {
    pub(crate) const BESIDE_LOG: Self = Self::BesideLog { in_doubt: false, is_let_go: false };
}

/// A compressed file that ends too early, and has not grown for this long, is damaged.
const ARCHIVE_PAUSE_MAX: Duration = Duration::from_secs(60);

/// A followed log, and how far it has been read.
#[derive(Default)]
pub(crate) struct Tail {
    pub(crate) cursor: Cursor,
    pub(crate) state: TailState,
    pub(crate) scope: Scope,
    pub(crate) history: History,
    /// True if the current file is compressed: such a file gets no more data.
    pub(crate) is_compressed: bool,
    /// True if the file has come compressed, and is not an old file of a log. Its partition ends
    /// with its compressed data.
    pub(crate) is_archive: bool,
    /// The length at which such a file has ended too early.
    unfinished_len: Option<u64>,
    /// True if the current file holds what was read from another one before: a copy, or the same
    /// data compressed.
    is_copy: bool,
    pub(crate) read: ReadBytes,
    /// True if an unread file has been compared with the copies of its log since its last end.
    pub(crate) is_compared: bool,
    /// The length of the file at its last end.
    pub(crate) end_len: u64,
    /// When the file had been written to last, as far as its ends have shown.
    pub(crate) end_written: Option<WallTime>,
    /// True once the user knows that the file may not be read.
    pub(crate) warned_of_denial: bool,
    /// True once the user knows that the last line has no end.
    pub(crate) warned_of_last_line: bool,
    /// The request that waits for the next list of the folder.
    pub(crate) missed: Option<PendingListing>,
    pub(crate) polling: Polling,
}

impl Tail {
    /// A log that has not been read.
    pub(crate) fn new(name: &str, path: &str) -> Self {
        Self { cursor: Cursor::new(name, path, 0), ..Self::default() }
    }

    /// A partition that has this rotated file alone, or begins with it if the file may belong to
    /// another program.
    pub(crate) fn alone(path: &str, identity: u64) -> Self {
        let mut tail = Self::new(&name(path, identity, None), path);
        tail.cursor.identity = Some(identity);
        tail.keep_to_one_file();
        if LogName::numbered(path).is_some() {
            tail.scope = Scope::BESIDE_LOG;
        }
        tail
    }

    /// Ends the partition with its file, whatever name that gets.
    pub(crate) fn keep_to_one_file(&mut self) {
        self.scope = Scope::OneFile;
        self.history.begin();
    }

    /// The first bytes of the current file show that it is compressed.
    pub(crate) fn note_compression(&mut self) {
        if self.cursor.at == self.cursor.path {
            (self.is_archive, self.is_compressed) = (true, true);
            // A later file under its name is another archive, or an old file of a log.
            self.keep_to_one_file();
        }
    }

    /// The compressed data of the file is wrong. True if its writer may not have finished it.
    pub(crate) fn awaits_rest_of_archive(&mut self, now: Time, files: &mut dyn Files) -> bool {
        let file = files.stat(&self.cursor.at).ok().filter(|_| self.is_archive);
        // What has been decoded counts, because the file may have grown since.
        let read = self.cursor.coded.as_ref().map(|it| it.bytes_read());
        let Some(len) = file.map(|it| read.unwrap_or(it.len)) else { return false };
        if self.unfinished_len.replace(len) != Some(len) {
            self.polling.note_data(now);
        }
        self.cursor.forget_text();
        self.polling.quiet_for(now) < ARCHIVE_PAUSE_MAX
    }

    /// True if an archive is as short as when it ended too early, and may still grow.
    pub(crate) fn is_as_unfinished(&self, now: Time, files: &mut dyn Files) -> bool {
        self.cursor.form.is_none()
            && self.unfinished_len.is_some_and(|len| {
                self.polling.quiet_for(now) < ARCHIVE_PAUSE_MAX
                    && files.stat(&self.cursor.at).is_ok_and(|it| it.len == len)
            })
    }

    pub(crate) const fn is_alone(&self) -> bool {
        matches!(self.scope, Scope::OneFile)
    }

    pub(crate) const fn is_beside_log(&self) -> bool {
        matches!(self.scope, Scope::BesideLog { .. })
    }

    /// True if more has been read than a file has.
    pub(crate) fn is_beyond(&self, file: &FileInfo) -> bool {
        match &self.cursor.coded {
            Some(text) => file.len < text.bytes_read() || text.offset() < self.cursor.offset,
            None => {
                let read =
                    self.cursor.passing.as_ref().map_or(self.cursor.offset, |passing| passing.at);
                !self.cursor.is_coded && file.len < read
            }
        }
    }

    /// Notes the form of the current file, and refuses one in which it was not read before.
    pub(crate) fn check_form(&mut self, form: Form) -> Result<(), ReadError> {
        if !self.is_copy && self.cursor.was_read_in_other_form(form) {
            if !matches!(form, Form::Coded { compression: Some(_) }) {
                return Err(self.cursor.other_form());
            }
            // A stored position can count the compressed bytes.
            self.cursor.done = true;
        }
        if let Form::Plain { mark } = form {
            self.read.set_mark(mark);
        }
        Ok(())
    }

    /// Starts with another file, or with the same one from its beginning. `before` are the
    /// identities of the files before it.
    pub(crate) fn restart(&mut self, log: LogFile, before: impl IntoIterator<Item = u64>) {
        self.forget(before);
        self.read_in(log);
    }

    /// Waits for the file that follows these ones.
    pub(crate) fn forget(&mut self, before: impl IntoIterator<Item = u64>) {
        self.history.set_before(before);
        self.state = TailState::Searching;
        self.cursor.forget_text();
        (self.cursor.identity, self.cursor.offset, self.cursor.is_coded) = (None, 0, false);
        (self.is_compressed, self.is_copy) = (false, false);
        (self.end_len, self.read) = (0, ReadBytes::default());
    }

    /// Continues behind what was read in the file that now has the data.
    pub(crate) fn continue_in(&mut self, log: LogFile) {
        let is_other = self.cursor.identity != Some(log.file.identity);
        if is_other {
            self.cursor.forget_text();
            self.is_copy = true;
            if log.is_compressed {
                // The offset is now one in decoded text, also if it is saved before the next read.
                let offset = self.read.offset_in_text(&self.cursor);
                match self.read.is_restored {
                    true => self.read.trail.move_to_compressed(self.cursor.offset - offset),
                    false => self.read.trail = Trail::default(),
                }
                (self.cursor.offset, self.cursor.is_coded) = (offset, true);
            }
        }
        self.read.end_search(is_other);
        self.read_in(log);
    }

    /// Reads on at another offset of the current file.
    pub(crate) fn move_to(&mut self, offset: u64, files: &mut dyn Files) -> Result<(), IoError> {
        let mut moved = Cursor::new("", &self.cursor.at, offset);
        moved.is_coded = self.cursor.is_coded;
        // An error must leave the position as it was.
        self.read.renew(&moved, files)?;
        self.cursor.forget_text();
        (self.cursor.offset, self.end_len) = (offset, 0);
        Ok(())
    }

    fn read_in(&mut self, log: LogFile) {
        (self.cursor.identity, self.cursor.at) = (Some(log.file.identity), log.file.path);
        (self.is_compressed, self.state) = (log.is_compressed, TailState::Reading);
    }

    /// Resumes where an earlier partition has ended, or at the beginning if the file was truncated
    /// since. False if the file cannot be read now.
    pub(crate) fn resume(&mut self, file: &FileInfo, read: WasRead, files: &mut dyn Files) -> bool {
        if !is_at(file, files).unwrap_or(false) {
            return false;
        }
        let len = if read.is_coded { 0 } else { read.offset.min(TAIL_BYTES as u64) };
        let Ok(tail) = bytes_at(&file.path, read.offset - len, len as usize, files) else {
            return false;
        };
        if crc32c::crc32c(&tail) == read.tail {
            let raw = if read.is_coded { 0 } else { read.offset };
            let Ok(fingerprint) = Fingerprint::read(&file.path, raw, files) else { return false };
            self.read = ReadBytes::new(fingerprint, tail);
            (self.cursor.identity, self.cursor.offset) = (Some(file.identity), read.offset);
            self.cursor.is_coded = read.is_coded;
        }
        true
    }

    /// Begins with this file of a log, whatever name it gets before it is read.
    pub(crate) fn begin_with(&mut self, log: &Log, first: usize) {
        self.cursor.identity = log.files.get(first).map(|log| log.file.identity);
        self.history.set_before(log.before(first));
    }

    /// How far the file was read, if it is still there; `None` if this is not known for sure.
    pub(crate) fn was_read(&self) -> Option<(u64, WasRead)> {
        let is_it = matches!(self.state, TailState::Reading)
            && self.cursor.at == self.cursor.path
            && !self.cursor.done;
        // The bytes before the offset are not all known if the file has a byte-order mark.
        let is_whole = self.cursor.is_coded
            || self.read.last_bytes().len() as u64 == self.cursor.offset.min(TAIL_BYTES as u64);
        let tail = crc32c::crc32c(self.read.last_bytes());
        let (len, offset, is_coded) = (self.end_len, self.cursor.offset, self.cursor.is_coded);
        let identity = self.cursor.identity.filter(|_| is_it && is_whole)?;
        Some((identity, WasRead { len, offset, is_coded, tail }))
    }

    /// True if the file may still get text in the place of the zeros at its end.
    pub(crate) fn waits_for_text(&self) -> bool {
        self.state.next().is_none()
    }
}

/// How far a file was read that has no partition any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WasRead {
    /// The length that the file had.
    pub(crate) len: u64,
    pub(crate) offset: u64,
    /// True if the offset is one in decoded text.
    pub(crate) is_coded: bool,
    /// The checksum of the last bytes before the offset.
    pub(crate) tail: u32,
}
