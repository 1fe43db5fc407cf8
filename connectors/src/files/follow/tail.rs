//! A partition that follows a log: the file that it reads, and what it knows of the log's others.

use gear_core::api::FileInfo;
use gear_core::time::{Duration, Time, WallTime};

use super::fingerprint::{Fingerprint, Search};
use super::rotation::{LogFile, numbered};
use crate::files::FOLLOW_POLL;
use crate::files::source::cursor::Cursor;
use crate::files::source::partition::{ReadError, name};
use crate::files::text::kind::{Encoding, Form};
use crate::files::text::records::Framing;

/// How many bytes before the offset are compared.
pub(crate) const TAIL_BYTES: usize = 64;
/// A followed file is looked at again after this part of the time for which it has been quiet.
const QUIET_SHARE: u32 = 32;
/// How many files of a log before the current one are remembered.
pub(crate) const BEFORE_MAX: usize = 4;

/// A question for the files of a log, which only a later list of its folder can answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingListing {
    /// How many lists had been begun.
    pub(crate) lists: u64,
    /// The identity of the file that had the log's name.
    pub(crate) here: Option<u64>,
}

/// The next file of a log.
#[derive(Clone, Debug)]
pub(crate) struct Next {
    pub(crate) file: LogFile,
    /// The identities of the files before it.
    pub(crate) before: Vec<u64>,
    /// True if it may be a longer copy of the current file, which is gone.
    pub(super) may_be_copy: bool,
    /// True if the current file cannot be read any more.
    pub(crate) is_due: bool,
}

impl Next {
    pub(crate) const fn new(file: LogFile, before: Vec<u64>, may_be_copy: bool) -> Self {
        Self { file, before, may_be_copy, is_due: false }
    }
}

/// What a tail is doing.
#[derive(Debug)]
pub(crate) enum TailState {
    /// It has to find out where its file is.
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Each file that gets its path, and the rotated files between them.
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

/// The warnings about a tail that the user has got. Each is given once.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Warned {
    /// This user may not read the file.
    pub(crate) denied: bool,
    /// The last line of the file has no end.
    pub(crate) unfinished: bool,
}

/// A followed log, and how far it has been read.
pub(crate) struct Tail {
    pub(crate) cursor: Cursor,
    pub(crate) state: TailState,
    pub(crate) scope: Scope,
    /// The machine on which the start of the job has seen the file, as a number. `None` once a task
    /// has looked for it.
    pub(crate) listed_on: Option<u64>,
    /// The identities of the youngest files of a log that were written before the current one. They
    /// show which files have been added since. `None` if an earlier version of Gear wrote the
    /// position.
    pub(crate) before: Option<Vec<u64>>,
    /// Rotations give the old files of this log a number before their extension, with this mark.
    /// Until one has done so, files with such names count as those of other programs.
    pub(crate) mark: Option<char>,
    /// True if the current file is compressed: such a file gets no more data.
    pub(crate) is_compressed: bool,
    /// True if the current file holds what was read from another one before: a copy, or the same
    /// data compressed.
    is_copy: bool,
    /// The last bytes before the offset. They show whether the file was truncated and has grown
    /// again.
    pub(crate) last_bytes: Vec<u8>,
    /// The beginning of the file, which tells it from others with the same last bytes.
    pub(crate) fingerprint: Fingerprint,
    /// True if the open file did not fit the fingerprint.
    pub(crate) is_changed: bool,
    /// True if an unread file has been compared with the copies of its log since its last end.
    pub(crate) is_compared: bool,
    /// The length of the file at its last end.
    pub(crate) end_len: u64,
    /// When the file had been written to last, as far as its ends have shown.
    pub(crate) end_written: Option<WallTime>,
    pub(crate) warned: Warned,
    pub(crate) search: Option<Box<Search>>,
    /// The question that waits for the next list of the folder.
    pub(crate) missed: Option<PendingListing>,
    /// When the file had its last text, or when the task began to follow it.
    pub(crate) last_data_at: Time,
    /// When the file was last written to, if all of its lines have been given.
    pub(crate) silent_since: Option<WallTime>,
    /// When to look for new lines.
    pub(crate) look_at: Time,
}

impl Tail {
    /// A log that has not been read.
    pub(crate) fn new(name: &str, path: &str) -> Self {
        Self {
            cursor: Cursor::new(name, path, 0),
            state: TailState::Searching,
            scope: Scope::Log,
            listed_on: None,
            before: None,
            mark: None,
            is_compressed: false,
            is_copy: false,
            last_bytes: Vec::new(),
            fingerprint: Fingerprint::default(),
            is_changed: false,
            is_compared: false,
            end_len: 0,
            end_written: None,
            warned: Warned::default(),
            search: None,
            missed: None,
            last_data_at: Time::ZERO,
            silent_since: None,
            look_at: Time::ZERO,
        }
    }

    /// A partition that has this rotated file alone, or begins with it if the file may belong to
    /// another program.
    pub(crate) fn alone(path: &str, identity: u64) -> Self {
        let mut tail = Self::new(&name(path, identity, None), path);
        tail.cursor.identity = Some(identity);
        tail.keep_to_one_file();
        if numbered(path).is_some() {
            tail.scope = Scope::BESIDE_LOG;
        }
        tail
    }

    /// Ends the partition with its file, whatever name that gets.
    pub(crate) fn keep_to_one_file(&mut self) {
        self.scope = Scope::OneFile;
        self.before.get_or_insert_default();
    }

    pub(crate) const fn is_alone(&self) -> bool {
        matches!(self.scope, Scope::OneFile)
    }

    pub(crate) const fn is_beside_log(&self) -> bool {
        matches!(self.scope, Scope::BesideLog { .. })
    }

    /// Decides when to look again at a followed file that has no new line. `slowest` is the longest
    /// time between two looks.
    pub(crate) fn rest(&mut self, now: Time, slowest: Duration) {
        let quiet = now.since(self.last_data_at) / QUIET_SHARE;
        self.look_at = now + quiet.clamp(FOLLOW_POLL, slowest.max(FOLLOW_POLL));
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
        match &self.cursor.coded {
            Some(text) => file.len < text.bytes_read() || text.offset() < self.cursor.offset,
            None => {
                let read =
                    self.cursor.passing.as_ref().map_or(self.cursor.offset, |passing| passing.at);
                !self.cursor.is_coded && file.len < read
            }
        }
    }

    /// Sets what has to be done to get the text.
    pub(crate) fn set_form(
        &mut self,
        form: Form,
        encoding: Encoding,
        framing: Framing,
    ) -> Result<(), ReadError> {
        if !self.is_copy && self.cursor.was_read_in_other_form(form) {
            if !matches!(form, Form::Coded { compression: Some(_) }) {
                return Err(self.cursor.other_form());
            }
            // Earlier versions of Gear followed compressed files, which are skipped now.
            self.cursor.done = true;
        }
        if let Form::Plain { mark } = form
            && self.fingerprint.len == 0
        {
            self.fingerprint.mark = mark as u8;
        }
        self.cursor.set_form(form, encoding, framing);
        Ok(())
    }

    /// Starts with another file, or with the same one from its beginning. `before` are the
    /// identities of the files before it.
    pub(crate) fn restart(&mut self, log: LogFile, before: impl IntoIterator<Item = u64>) {
        self.forget(before);
        self.read_in(log);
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
        self.state = TailState::Searching;
        self.cursor.forget_text();
        (self.cursor.identity, self.cursor.offset, self.cursor.is_coded) = (None, 0, false);
        (self.is_compressed, self.is_copy) = (false, false);
        (self.end_len, self.search) = (0, None);
        self.last_bytes.clear();
        (self.fingerprint, self.is_changed) = (Fingerprint::default(), false);
    }

    /// Goes on behind what was read in the file that now has the data.
    pub(crate) fn go_on_in(&mut self, log: LogFile) {
        if self.cursor.identity != Some(log.file.identity) {
            self.cursor.forget_text();
            (self.is_copy, self.is_changed) = (true, false);
            if log.is_compressed {
                // The offset is now one in decoded text, also if it is saved before the next read.
                (self.cursor.offset, self.cursor.is_coded) = (self.offset_in_text(), true);
            }
        }
        self.search = None;
        self.read_in(log);
    }

    fn read_in(&mut self, log: LogFile) {
        (self.cursor.identity, self.cursor.at) = (Some(log.file.identity), log.file.path);
        (self.is_compressed, self.state) = (log.is_compressed, TailState::Reading);
    }

    /// Adds what was read to the bytes before the offset.
    pub(crate) fn note_read(&mut self, read: &[u8]) {
        self.last_bytes = self.last_bytes_with(read);
        self.fingerprint = self.fingerprint_with(read);
    }

    /// The fingerprint after more was read. Decoded text adds nothing to it.
    pub(crate) fn fingerprint_with(&self, read: &[u8]) -> Fingerprint {
        let Cursor { is_coded, offset, .. } = self.cursor;
        if is_coded { self.fingerprint } else { self.fingerprint.with(offset, read) }
    }

    /// The bytes before the offset after more was read. For decoded text they are not known.
    pub(crate) fn last_bytes_with(&self, read: &[u8]) -> Vec<u8> {
        if self.cursor.coded.is_some() {
            return Vec::new();
        }
        let read = &read[read.len().saturating_sub(TAIL_BYTES)..];
        let kept = (TAIL_BYTES - read.len()).min(self.last_bytes.len());
        [&self.last_bytes[self.last_bytes.len() - kept..], read].concat()
    }
}
