//! How a reader follows a log that is renamed, copied, truncated and compressed.

mod appeared;
mod beside;
mod copied;
pub(super) mod discovery;
pub(super) mod fingerprint;
pub(crate) mod identity;
pub(super) mod only_old;
pub(super) mod preallocated;
pub(super) mod reconcile;
pub(super) mod rotation;
pub(super) mod start;
pub(super) mod tail;
#[cfg(test)]
pub(super) mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::marker::PhantomData;

use gear_core::api::source::{Advance, SourceContext};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};

use super::source::cursor::Cursor;
use super::source::fill::Fill;
use super::source::partition::{ReadError, read_error};
use super::source::patterns::Patterns;
use super::text::warnings::WarningsGiven;
use crate::faults::{Fault, Faults};
use crate::hdfs::is_hdfs;
use copied::is_younger;
use rotation::{ListingCache, Log, LogFile, followed_log, is_written_after, numbered, rotated};
use tail::{Next, PendingListing, Scope, TAIL_BYTES, Tail, TailState};

/// How many files are compared to find the one that a partition was reading.
const COMPARED_MAX: usize = 8;

/// Where a partition goes on.
pub(super) enum Place {
    /// In this file, behind what was read. The number is that of the next file of the log.
    In(LogFile, usize),
    /// Its file is gone. The log goes on with the file of this number.
    Gone(usize),
}

/// The file that has this path at the moment. Unlike `stat`, this leaves an open file open.
pub(super) fn look(path: &str, files: &mut dyn Files) -> Result<Option<FileInfo>, IoError> {
    let found =
        if is_hdfs(path) { files.stat(path).map(|file| vec![file]) } else { files.list(path) };
    match found {
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(None),
        found => Ok(found?.into_iter().find(|file| file.path == path)),
    }
}

/// Reads `len` bytes, or those that there are.
pub(super) fn bytes_at(
    path: &str,
    offset: u64,
    len: usize,
    files: &mut dyn Files,
) -> Result<Vec<u8>, IoError> {
    let (mut found, mut read) = (vec![0; len], 0);
    while read < len {
        match files.read_at(path, offset + read as u64, &mut found[read..]) {
            Ok(0) => break,
            Ok(more) => read += more,
            // The file has been renamed in the meantime.
            Err(error) if error.kind == IoErrorKind::NotFound => break,
            Err(error) => return Err(error),
        }
    }
    found.truncate(read);
    Ok(found)
}

/// The tail that is being read, and the parts of its reader that following needs.
pub(super) struct Following<'a, F> {
    /// The number of the tail's partition.
    pub(super) number: usize,
    pub(super) tail: &'a mut Tail,
    pub(super) patterns: &'a Patterns,
    pub(super) folders: &'a mut ListingCache,
    pub(super) earlier: &'a BTreeSet<u64>,
    pub(super) pending: &'a mut VecDeque<(Advance, Option<u32>)>,
    pub(super) notices: &'a mut Vec<String>,
    pub(super) told: &'a mut WarningsGiven,
    pub(super) faults: PhantomData<F>,
}

impl<F: Faults> Following<'_, F> {
    /// Looks for the file of the current partition, because it was missing or has changed.
    pub(super) fn find_again(&mut self, cx: &mut SourceContext<'_>) -> Result<Fill, ReadError> {
        let tail = &*self.tail;
        let failed = |error| read_error(error, tail.cursor.offset);
        if tail.state.is_gone() && look(&tail.cursor.path, cx.files).map_err(failed)?.is_none() {
            return Ok(Fill::Nothing);
        }
        self.find(cx)?;
        self.tail.state.end_search();
        Ok(if self.tail.state.is_found() { Fill::Again } else { Fill::Nothing })
    }

    /// Sets which file a partition reads. If there is none yet, the partition still searches.
    fn find(&mut self, cx: &mut SourceContext<'_>) -> Result<(), ReadError> {
        let tail = &mut *self.tail;
        let (path, offset) = (tail.cursor.path.clone(), tail.cursor.offset);
        let failed = |error| read_error(error, offset);
        let here = look(&path, cx.files).map_err(failed)?;
        if is_hdfs(&path) {
            if let Some(here) = here {
                tail.cursor.check(&here, None)?;
                tail.state = TailState::Reading;
            }
            return Ok(());
        }
        if tail.cursor.identity.is_none() {
            return self.begin_log(here.as_ref(), cx).map_err(failed);
        }
        let (place, log) = self.place(here.as_ref(), cx).map_err(failed)?;
        if self.tail.cursor.identity.is_none() {
            // Another machine has listed other files than this one has.
            return self.begin_log(here.as_ref(), cx).map_err(failed);
        }
        match place {
            Place::In(file, _) => {
                if self.was_begun_before(&file.file) {
                    self.tail.cursor.done = true;
                    return Ok(());
                }
                self.go_on_in(file, cx).map_err(failed)
            }
            Place::Gone(next) if here.is_none() && next == log.files.len() => {
                // Its folder may be away, as before a disk is mounted. Then the file goes on.
                self.tail.state.lose();
                Ok(())
            }
            Place::Gone(next) => {
                // A file that was restored from a backup has another identity. A rotated file
                // without its log then gets a partition of its own.
                let tail = &mut *self.tail;
                let identity = tail.cursor.identity;
                let same = here.clone().map(LogFile::plain);
                if let Some(same) =
                    same.filter(|_| tail.last_bytes.len() == TAIL_BYTES && !tail.is_alone())
                    && tail.is_in(&same, cx.files).map_err(failed)?
                {
                    return self.go_on_in(same, cx).map_err(failed);
                }
                let has_name = here.is_some();
                let is_here = here.is_some_and(|here| Some(here.identity) == identity);
                if offset > 0 {
                    let what = if is_here { "truncated" } else { "removed or replaced" };
                    self.notices.push(format!(
                        "{path} was {what}; the source had read it up to byte {offset}. Lines that \
                         followed there are missing, unless a rotated file has them"
                    ));
                }
                if self.tail.is_alone() && !is_here {
                    // Another file of this name has a partition of its own.
                    self.tail.cursor.done = has_name;
                    self.tail.state.lose();
                    return Ok(());
                }
                if self.belongs_to_log(cx).map_err(failed)? {
                    // The partition of that log reads the file that has this name now.
                    self.tail.cursor.done = true;
                    self.tail.state.lose();
                    return Ok(());
                }
                self.tail.forget(log.before(next));
                self.begin_file(&log, next, cx).map_err(failed)
            }
        }
    }

    /// Begins to read a file of a log from its beginning, if it is there.
    pub(super) fn begin_file(
        &mut self,
        log: &Log,
        place: usize,
        cx: &mut SourceContext<'_>,
    ) -> Result<(), IoError> {
        let Some(file) = log.files.get(place) else { return Ok(()) };
        if is_at(&file.file, cx.files)? {
            self.tail.restart(file.clone(), log.before(place));
            if F::has(Fault::BeginAtEnd) {
                self.tail.cursor.offset = file.file.len;
            }
        }
        Ok(())
    }

    /// Goes on behind what was read in another file, or under another name.
    fn go_on_in(&mut self, file: LogFile, cx: &mut SourceContext<'_>) -> Result<(), IoError> {
        let tail = &mut *self.tail;
        if !is_at(&file.file, cx.files)? {
            tail.state.lose();
            return Ok(());
        }
        tail.go_on_in(file);
        tail.renew_fingerprint(cx.files)
    }

    /// What a partition asks about its log. This stays the same as long as the log's present file
    /// does, so that one new list of a folder answers the questions about all logs in it.
    pub(super) fn asked(&self, here: Option<&FileInfo>) -> PendingListing {
        let here = here.map(|here| here.identity);
        let asked = self.tail.missed.filter(|asked| asked.here == here);
        asked.unwrap_or_else(|| PendingListing { lists: self.folders.lists(), here })
    }

    /// The files of a partition's log, and the question that they answer.
    pub(super) fn ask(
        &mut self,
        here: Option<&FileInfo>,
        cx: &mut SourceContext<'_>,
    ) -> Result<(Log, PendingListing), IoError> {
        let asked = self.asked(here);
        let Tail { cursor, before, missed, mark, listed_on, .. } = &mut *self.tail;
        let Cursor { path, at, identity, .. } = cursor;
        let log = self.folders.log(path, here, cx.now, cx.files);
        let mut log = log.inspect_err(|_| *missed = Some(asked))?;
        if !F::has(Fault::CompareFileSystems) {
            for saved in identity.iter_mut().chain(before.iter_mut().flatten()) {
                *saved = self.folders.present(path, here, *saved);
            }
        }
        if listed_on.take().is_some_and(|machine| machine != self.folders.machine(cx.files)) {
            let mut listed = identity.iter().chain(before.iter().flatten());
            if !listed.any(|it| self.folders.has(path, *it)) {
                // This machine has other files with the same names.
                (*identity, *before) = (None, None);
            }
        }
        if let Some(read) = *identity
            && log.rotated().is_empty()
            && let Some(old) = self.folders.log_with_number(path, here, read, cx.files)
            && !old.is_followed(self.patterns)
        {
            log = old;
        }
        if let Some(read) = identity.filter(|_| log.is_numbered) {
            // The file that had the log's name shows what rotations do with it.
            let shown = log.mark(read).filter(|_| at == path);
            let may_have_old = log.may_have_old(self.patterns);
            let compressed = || log.compressed_mark().filter(|_| may_have_old);
            *mark = shown.or(*mark).or_else(compressed);
        }
        if let Some(mark) = mark.filter(|_| log.is_numbered) {
            log.keep_mark(mark, cx.files);
        }
        if let Some(before) = before {
            // A file that is there under another kind of name is one of another program. It would
            // count as a file of this log that has been compressed since.
            before.retain(|it| log.has(*it) || !self.folders.has(path, *it));
        }
        let read: Vec<u64> = before.iter().flatten().chain(identity.iter()).copied().collect();
        log.keep_own(self.patterns, *identity, mark.is_some(), here);
        if F::has(Fault::OverlookNumbered) && log.is_numbered {
            log.leave_out_rotated(here);
        }
        log.keep_order(read);
        if F::has(Fault::TakeHighestForYoungest) {
            log.reverse_numbers();
        }
        let is_listed = |here: &FileInfo| self.folders.has(path, here.identity);
        let has_name = here.is_some_and(|here| *identity == Some(here.identity) && is_listed(here));
        if log.is_numbered && has_name && log.files.len() > log.rotated().len() {
            // The next file of the log is still to come, so all of these are older.
            self.tail.set_before(log.before(log.rotated().len()));
        }
        Ok((log, asked))
    }

    /// Accepts an answer from the list of a folder if it `is_clear` and the list has the log's
    /// present file. Any other answer counts only if the list was begun after the question, because
    /// files may have been renamed since. Many can change at once, so all of them wait for the next
    /// list.
    pub(super) fn settle(&mut self, asked: PendingListing, is_clear: bool) -> Result<(), IoError> {
        let tail = &mut *self.tail;
        // A list without that file is older than the last rotation, and may lack rotated ones too.
        let is_present = asked.here.is_none_or(|here| self.folders.has(&tail.cursor.path, here));
        if is_clear && is_present || self.folders.is_younger(&tail.cursor.path, asked.lists) {
            tail.missed = None;
            return Ok(());
        }
        tail.missed = Some(asked);
        let (path, reason) =
            (tail.cursor.path.clone(), "its folder has to be listed again".to_owned());
        Err(IoError { path, reason, kind: IoErrorKind::Unavailable })
    }

    /// Where a partition that has read something goes on, and the files of its log.
    pub(super) fn place(
        &mut self,
        here: Option<&FileInfo>,
        cx: &mut SourceContext<'_>,
    ) -> Result<(Place, Log), IoError> {
        let (log, asked) = self.ask(here, cx)?;
        let mut place = self.place_in(here, &log, cx)?;
        self.settle(asked, matches!(place, Place::In(..)))?;
        if matches!(place, Place::Gone(_)) {
            self.check_not_renamed(here, cx)?;
        }
        if let Place::In(file, next) = &mut place
            && log.is_numbered
            && let Some(later) = log.rotated().get(*next)
        {
            // If a person has saved an old file, the numbers seem to count the other way. Those
            // behind a date can do so as well. A compressed file has a later time than its lines.
            let is_known = self.tail.before.iter().flatten().any(|it| log.has(*it));
            let may_be_older = (log.is_dated() || !is_known) && !file.is_compressed;
            let (this, later) = (&file.file.path, &later.file.path);
            if may_be_older && is_written_after(this, later, cx.files) {
                *next = log.rotated().len();
            }
        }
        Ok((place, log))
    }

    fn place_in(
        &mut self,
        here: Option<&FileInfo>,
        log: &Log,
        cx: &mut SourceContext<'_>,
    ) -> Result<Place, IoError> {
        let tail = &mut *self.tail;
        let Some(identity) = tail.cursor.identity else { return Ok(Place::Gone(0)) };
        let rotated = log.rotated();
        if let Some(here) = here.filter(|_| F::has(Fault::FollowName)) {
            return Ok(Place::In(LogFile::plain(here.clone()), log.files.len()));
        }
        let is_ours = |log: &LogFile| log.file.identity == identity;
        if let Some(place) = rotated.iter().position(is_ours) {
            return Ok(Place::In(rotated[place].clone(), place + 1));
        }
        let place = tail.place(rotated);
        let here = here.filter(|here| here.identity == identity);
        // The log may also have been copied and truncated, and have grown again.
        let mut may_be_here = false;
        if let Some(here) = here {
            may_be_here = !tail.is_beyond(here) && tail.is_as_read(cx.files)?;
            let is_known = tail.cursor.offset == 0 || !tail.last_bytes.is_empty();
            let copy = rotated[place..].iter().find(|log| log.file.len > 0);
            let is_copied = match copy.filter(|_| is_known) {
                Some(copy) if copy.is_compressed => tail.cursor.offset == 0,
                Some(copy) => is_younger(here, copy, cx.files)?,
                None => false,
            };
            if may_be_here && !is_copied {
                return Ok(Place::In(LogFile::plain(here.clone()), log.files.len()));
            }
        } else if let Some(moved) =
            self.folders.find(&tail.cursor.path, identity, cx.now, cx.files)?
        {
            return Ok(Place::In(LogFile::named(moved), place));
        }
        if tail.is_alone() || numbered(&tail.cursor.path).is_some() {
            // Files with numbers are told apart by what was read of them.
            let may_change = tail.is_beside_log() && !tail.last_bytes.is_empty();
            let found = self.folders.compressed(&tail.cursor.at, may_change);
            for file in found.into_iter().take(COMPARED_MAX) {
                if tail.is_in(&file, cx.files)? {
                    return Ok(Place::In(file, place));
                }
            }
        }
        // An earlier version of Gear did not note which files were there. Then a truncated log was
        // most likely copied to its youngest rotated file.
        let is_old = tail.before.is_none() && here.is_some();
        let is_lost = tail.has_lost_all(rotated);
        let from = if is_old {
            rotated.len().saturating_sub(1)
        } else if is_lost {
            // The file is one of the youngest, or it was removed with the others.
            rotated.len().saturating_sub(COMPARED_MAX)
        } else {
            place
        };
        for (place, log) in rotated.iter().enumerate().skip(from).take(COMPARED_MAX) {
            let bug =
                if log.is_compressed { Fault::OverlookCompressed } else { Fault::OverlookCopies };
            if tail.cursor.offset > 0 && log.is_unreadable() {
                // It cannot be compared. Most likely it is the file that was being read.
                return Ok(Place::Gone(place + 1));
            }
            let is_it = match &tail.last_bytes[..] {
                [] if is_lost => false,
                [] => place == from && (log.is_compressed || log.file.len >= tail.cursor.offset),
                _ => !F::has(bug) && tail.is_in(log, cx.files)?,
            };
            if is_it {
                return Ok(Place::In(log.clone(), place + 1));
            }
        }
        // A file that has the name of a rotated one need not be a copy.
        match here.filter(|_| may_be_here) {
            Some(here) => Ok(Place::In(LogFile::plain(here.clone()), log.files.len())),
            None => Ok(Place::Gone(place)),
        }
    }

    /// Handles the end of a followed file; the buffer is empty or has an unfinished line.
    pub(super) fn at_end(
        &mut self,
        buffer: &[u8],
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let tail = &mut *self.tail;
        tail.is_compared = false;
        let offset = tail.cursor.offset;
        let failed = |error| read_error(error, offset);
        if let Some(next) = tail.state.take_next() {
            return self.begin_next(next, buffer, cx).map_err(failed);
        }
        let here = look(&tail.cursor.path, cx.files).map_err(failed)?;
        if let Some(here) = &here
            && tail.cursor.at == tail.cursor.path
            && tail.cursor.identity == Some(here.identity)
        {
            return self.at_end_here(buffer, here, cx);
        }
        if is_hdfs(&tail.cursor.path) || here.is_none() && tail.state.is_gone() {
            tail.state.reach_end(here.is_none());
            return Ok(Fill::Nothing);
        }
        let known = tail.cursor.identity;
        let (place, log) = self.place(here.as_ref(), cx).map_err(failed)?;
        let tail = &mut *self.tail;
        let is_gone = matches!(place, Place::Gone(_));
        tail.state.reach_end(here.is_none() && is_gone);
        let next = match place {
            Place::In(file, _)
                if file.file.path != tail.cursor.at || tail.cursor.identity != known =>
            {
                // It may have more lines than could be read under the old name, or before its file
                // system was mounted again.
                self.go_on_in(file, cx).map_err(failed)?;
                return Ok(Fill::Again);
            }
            Place::In(_, next) | Place::Gone(next) => next,
        };
        // Another partition reads the file that has this name now, or those that follow in the log.
        let is_replaced = tail.is_alone() && is_gone && here.is_some();
        if is_replaced || self.belongs_to_log(cx).map_err(failed)? {
            self.tail.cursor.done = buffer.is_empty();
            return Ok(if buffer.is_empty() { Fill::Nothing } else { Fill::Lines });
        }
        if self.tail.is_alone() {
            return Ok(Fill::Nothing);
        }
        let is_last = next + 1 == log.files.len();
        // As long as the next file is empty, its program may still write to the old one.
        let file = log.files.get(next).filter(|log| !is_last || log.file.len > 0);
        let Some(file) = file.cloned() else { return Ok(Fill::Nothing) };
        if is_last && self.may_be_truncated(&log, cx).map_err(failed)? {
            return Ok(Fill::Nothing);
        }
        self.tell_of_numbers();
        if F::has(Fault::LeaveRestOfRotated) {
            self.tail.restart(file, log.before(next));
            return Ok(Fill::Again);
        }
        let tail = &mut *self.tail;
        let may_be_copy = is_gone && tail.may_be_copied_to(&file.file, buffer.len(), cx.files);
        tail.state.drain(Next::new(file, log.before(next).collect(), may_be_copy));
        Ok(Fill::Again)
    }

    /// Begins the next file of a log: the old one has been read to its end once more.
    fn begin_next(
        &mut self,
        mut next: Next,
        buffer: &[u8],
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, IoError> {
        let tail = &mut *self.tail;
        if std::mem::take(&mut next.may_be_copy) {
            if tail.is_copied_to(&next.file, cx.files)? {
                tail.go_on_in(next.file);
                return Ok(Fill::Again);
            }
            // Both files had the same name, so the look at the new one has closed the old one.
            next.is_due = true;
        }
        // The old file gets no more data, so its unfinished last line is a line.
        if !buffer.is_empty() {
            tail.state.drain(next);
            return Ok(Fill::Lines);
        }
        if !tail.is_alone() && is_at(&next.file.file, cx.files)? {
            tail.restart(next.file, next.before);
            return Ok(Fill::Again);
        }
        if let Some(coded) = &mut tail.cursor.coded {
            coded.set_complete(false);
        }
        Ok(if tail.is_alone() { Fill::Nothing } else { Fill::Again })
    }

    /// Handles the end of a followed file that still has its name.
    fn at_end_here(
        &mut self,
        buffer: &[u8],
        here: &FileInfo,
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let coded = self.tail.cursor.coded.as_ref();
        if !buffer.is_empty() || coded.is_some_and(|coded| coded.is_unfinished()) {
            self.tell_of_unfinished(here.len, cx.now);
        }
        let tail = &mut *self.tail;
        if is_hdfs(&tail.cursor.path) {
            // There, a file can only grow.
            tail.cursor.check(here, None)?;
            (tail.end_len, tail.state) = (here.len, TailState::Reading);
            return Ok(Fill::Nothing);
        }
        // It may have been truncated and have grown to the same length. An empty file may have had
        // lines that are only in its copy now. What is in the buffer has been compared.
        let is_unread = tail.cursor.offset == 0;
        let is_empty = is_unread && buffer.is_empty();
        let has_grown = tail.end_len != here.len;
        let times = if is_empty || has_grown { cx.files.times(&tail.cursor.at) } else { None };
        let written = times.map(|times| times.written);
        let is_written = written.is_none() || written != tail.end_written;
        let is_untouched = is_empty && tail.end_len == here.len && !is_written;
        let is_known = is_untouched || is_unread && !is_empty;
        let is_beyond = tail.is_beyond(here) && !F::has(Fault::OverlookTruncation);
        let is_same = !is_beyond && (is_known || self.is_as_before(cx)?);
        let tail = &mut *self.tail;
        (tail.end_len, tail.is_compared) = (here.len, false);
        tail.end_written = written.or(tail.end_written);
        if !is_same {
            return self.find_again(cx);
        }
        let offset = tail.cursor.offset;
        if !buffer.is_empty()
            && let Some(next) = self.after_alone(cx).map_err(|error| read_error(error, offset))?
        {
            self.tail.state.drain(next);
            return Ok(Fill::Again);
        }
        if let Scope::BesideLog { is_let_go, .. } = &mut self.tail.scope
            && !std::mem::replace(is_let_go, true)
        {
            // It may be an old file. Event time does not wait for it until it has grown.
            self.pending.push_back((Advance::PartitionEnd(self.number as u32), None));
        }
        Ok(Fill::Nothing)
    }

    /// True if a partition has the name of an old file, and the source follows its log too.
    fn belongs_to_log(&mut self, cx: &mut SourceContext<'_>) -> Result<bool, IoError> {
        let tail = &*self.tail;
        let Some((log, age)) = followed_log(self.patterns, &tail.cursor.path) else {
            let is_old =
                numbered(&tail.cursor.path).is_some_and(|(log, _)| self.patterns.stand_for(&log));
            // The user may have left the old files of the log out since the partition began.
            if !is_old || !self.patterns.stand_for(&tail.cursor.path) {
                return Ok(is_old);
            }
            let log = self.folders.log_of(&tail.cursor.path, cx.now, cx.files)?;
            let Some(log) = log else { return Ok(false) };
            let has_log = look(&log, cx.files)?.is_some();
            // The log may be away for a moment while it is rotated.
            return Ok(
                has_log || tail.is_beside_log() && look(&tail.cursor.path, cx.files)?.is_some()
            );
        };
        // Until the program opens its next file, no file has the log's name. But a rotation has
        // given the partition's file an older name.
        let is_moved =
            rotated(&tail.cursor.at).is_some_and(|(other, now)| other == log && now.is_older(&age));
        Ok(is_moved || look(log, cx.files)?.is_some())
    }

    /// The file that has followed the only one of a partition in its log. From then on the program
    /// writes there, so an unfinished last line is a line.
    fn after_alone(&mut self, cx: &mut SourceContext<'_>) -> Result<Option<Next>, IoError> {
        let tail = &*self.tail;
        let log = rotated(&tail.cursor.path).filter(|_| tail.is_alone());
        let Some((log, _)) = log else { return Ok(None) };
        let Some(here) = look(log, cx.files)? else { return Ok(None) };
        // If the folder has not been listed yet, the next look finds out.
        let Ok(log) = self.folders.log(log, Some(&here), cx.now, cx.files) else {
            return Ok(None);
        };
        let mut files = log.files.into_iter();
        let is_found = files.any(|log| Some(log.file.identity) == tail.cursor.identity);
        let next = files.find(|log| is_found && log.file.len > 0);
        Ok(next.map(|file| Next::new(file, Vec::new(), false)))
    }

    /// False if the open file is not as it was read: it may be truncated, or another one.
    pub(super) fn is_as_before(&mut self, cx: &mut SourceContext<'_>) -> Result<bool, ReadError> {
        let tail = &*self.tail;
        // Open files are known by their paths, and rotated files share paths with younger ones. So
        // such a file may have been closed, and another one opened, since the last look.
        let is_shared = tail.is_alone() || numbered(&tail.cursor.path).is_some();
        // What was read tells each time. A log can be truncated and grow while its task is held up.
        let is_sure = tail.is_compared && !is_shared && tail.cursor.offset == 0;
        if is_sure || F::has(Fault::OverlookTruncation) || is_hdfs(&tail.cursor.at) {
            return Ok(true);
        }
        let offset = tail.cursor.offset;
        let failed = |error| read_error(error, offset);
        let is_same = if offset > 0 {
            let tail = &mut *self.tail;
            tail.is_as_read(cx.files).map_err(failed)?
                && tail.begins_as_read(cx.files).map_err(failed)?
        } else if tail.is_alone() || tail.cursor.at != tail.cursor.path {
            let here = look(&tail.cursor.at, cx.files).map_err(failed)?;
            here.is_none_or(|here| Some(here.identity) == tail.cursor.identity)
        } else {
            let here = look(&tail.cursor.path, cx.files).map_err(failed)?;
            match here.filter(|here| Some(here.identity) == tail.cursor.identity) {
                // Each answer needs a new list of the folder. If each read of a turn asked, a line
                // that takes two reads would never be complete.
                Some(_) if tail.is_compared => true,
                Some(here) => {
                    self.is_not_copied(&here, cx).map_err(|error| read_error(error, 0))?
                }
                None => !is_shared,
            }
        };
        self.tail.is_compared = is_same;
        Ok(is_same)
    }
}

/// True if a file is still where it was listed. From then on it is the one that is read there.
pub(super) fn is_at(file: &FileInfo, files: &mut dyn Files) -> Result<bool, IoError> {
    match files.stat(&file.path) {
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(false),
        found => Ok(found?.identity == file.identity),
    }
}
