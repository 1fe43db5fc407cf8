//! How a reader follows a log that is renamed, copied, truncated and compressed.

use gear_core::api::source::{Advance, SourceContext};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};

use super::copied::is_younger;
use super::lines::Line;
use super::partition::{Asked, Part, ReadError, TAIL_BYTES, read_error};
use super::reader::{FilesReader, Fill};
use super::rotation::{Log, LogFile, followed_log, is_written_after, numbered, rotated};
use crate::faults::{Fault, Faults};
use crate::hdfs::is_hdfs;

/// How many files are compared to find the one that a partition was reading.
const COMPARED_MAX: usize = 8;

/// The next file of a log.
#[derive(Clone, Debug)]
pub(crate) struct Next {
    file: LogFile,
    /// The identities of the files before it.
    before: Vec<u64>,
    /// It may be a longer copy of the current file, which is gone.
    may_be_copy: bool,
    /// The current file cannot be read any more.
    pub(super) is_due: bool,
}

impl Next {
    const fn new(file: LogFile, before: Vec<u64>, may_be_copy: bool) -> Self {
        Self { file, before, may_be_copy, is_due: false }
    }
}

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

impl<L: Line + ?Sized, F: Faults> FilesReader<L, F> {
    /// Looks for the file of the current partition, because it was missing or has changed.
    pub(super) fn find_again(&mut self, cx: &mut SourceContext<'_>) -> Result<Fill, ReadError> {
        let part = &self.parts[self.part];
        let failed = |error| read_error(error, part.offset);
        if part.is_gone && look(&part.path, cx.files).map_err(failed)?.is_none() {
            return Ok(Fill::Nothing);
        }
        self.find(self.part, cx)?;
        let part = &mut self.parts[self.part];
        part.is_gone = !part.is_found;
        Ok(if part.is_found { Fill::Again } else { Fill::Nothing })
    }

    /// Sets which file a partition reads. If there is none yet, `is_found` stays false.
    fn find(&mut self, number: usize, cx: &mut SourceContext<'_>) -> Result<(), ReadError> {
        let part = &mut self.parts[number];
        let (path, offset) = (part.path.clone(), part.offset);
        let failed = |error| read_error(error, offset);
        let here = look(&path, cx.files).map_err(failed)?;
        if is_hdfs(&path) {
            if let Some(here) = here {
                part.check(&here)?;
                part.is_found = true;
            }
            return Ok(());
        }
        if part.identity.is_none() {
            return self.begin_log(number, here.as_ref(), cx).map_err(failed);
        }
        let (place, log) = self.place(number, here.as_ref(), cx).map_err(failed)?;
        if self.parts[number].identity.is_none() {
            // Another machine has listed other files than this one has.
            return self.begin_log(number, here.as_ref(), cx).map_err(failed);
        }
        match place {
            Place::In(file, _) => {
                if self.was_begun_before(number, &file.file) {
                    self.parts[number].done = true;
                    return Ok(());
                }
                self.go_on_in(number, file, cx).map_err(failed)
            }
            Place::Gone(next) if here.is_none() && next == log.files.len() => {
                // Its folder may be away, as before a disk is mounted. Then the file goes on.
                self.parts[number].is_found = false;
                Ok(())
            }
            Place::Gone(next) => {
                // A file that was restored from a backup has another identity. A rotated file
                // without its log then gets a partition of its own.
                let part = &mut self.parts[number];
                let identity = part.identity;
                let same = here.clone().map(LogFile::plain);
                if let Some(same) = same.filter(|_| part.tail.len() == TAIL_BYTES && !part.is_alone)
                    && part.is_in(&same, cx.files).map_err(failed)?
                {
                    return self.go_on_in(number, same, cx).map_err(failed);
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
                if self.parts[number].is_alone && !is_here {
                    // Another file of this name has a partition of its own.
                    let part = &mut self.parts[number];
                    (part.done, part.is_found) = (has_name, false);
                    return Ok(());
                }
                if self.belongs_to_log(number, cx).map_err(failed)? {
                    // The partition of that log reads the file that has this name now.
                    let part = &mut self.parts[number];
                    (part.done, part.is_found) = (true, false);
                    return Ok(());
                }
                self.parts[number].forget(log.before(next));
                self.begin_file(number, &log, next, cx).map_err(failed)
            }
        }
    }

    /// Begins to read a file of a log from its beginning, if it is there.
    pub(super) fn begin_file(
        &mut self,
        number: usize,
        log: &Log,
        place: usize,
        cx: &mut SourceContext<'_>,
    ) -> Result<(), IoError> {
        let Some(file) = log.files.get(place) else { return Ok(()) };
        if is_at(&file.file, cx.files)? {
            self.parts[number].restart(file.clone(), log.before(place));
            self.counted = (number, 0, 0);
            if F::has(Fault::BeginAtEnd) {
                self.parts[number].offset = file.file.len;
            }
        }
        Ok(())
    }

    /// Goes on behind what was read in another file, or under another name.
    fn go_on_in(
        &mut self,
        number: usize,
        file: LogFile,
        cx: &mut SourceContext<'_>,
    ) -> Result<(), IoError> {
        let part = &mut self.parts[number];
        part.is_found = is_at(&file.file, cx.files)?;
        if part.is_found {
            part.go_on_in(file);
            part.renew_fingerprint(cx.files)?;
        }
        Ok(())
    }

    /// What a partition asks about its log. This stays the same as long as the log's present file
    /// does, so that one new list of a folder answers the questions about all logs in it.
    pub(super) fn asked(&self, number: usize, here: Option<&FileInfo>) -> Asked {
        let here = here.map(|here| here.identity);
        let asked = self.parts[number].missed.filter(|asked| asked.here == here);
        asked.unwrap_or_else(|| Asked { lists: self.folders.lists(), here })
    }

    /// The files of a partition's log, and the question that they answer.
    pub(super) fn ask(
        &mut self,
        number: usize,
        here: Option<&FileInfo>,
        cx: &mut SourceContext<'_>,
    ) -> Result<(Log, Asked), IoError> {
        let asked = self.asked(number, here);
        let part = &mut self.parts[number];
        let Part { path, at, identity, before, missed, mark, listed_on, .. } = part;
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
            && !old.is_followed(&self.patterns)
        {
            log = old;
        }
        if let Some(read) = identity.filter(|_| log.is_numbered) {
            // The file that had the log's name shows what rotations do with it.
            let shown = log.mark(read).filter(|_| at == path);
            let may_have_old = log.may_have_old(&self.patterns);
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
        log.keep_own(&self.patterns, *identity, mark.is_some(), here);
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
            self.parts[number].set_before(log.before(log.rotated().len()));
        }
        Ok((log, asked))
    }

    /// Accepts an answer from the list of a folder if it `is_clear` and the list has the log's
    /// present file. Any other answer counts only if the list was begun after the question, because
    /// files may have been renamed since. Many can change at once, so all of them wait for the next
    /// list.
    pub(super) fn settle(
        &mut self,
        number: usize,
        asked: Asked,
        is_clear: bool,
    ) -> Result<(), IoError> {
        let part = &mut self.parts[number];
        // A list without that file is older than the last rotation, and may lack rotated ones too.
        let is_present = asked.here.is_none_or(|here| self.folders.has(&part.path, here));
        if is_clear && is_present || self.folders.is_younger(&part.path, asked.lists) {
            part.missed = None;
            return Ok(());
        }
        part.missed = Some(asked);
        let (path, reason) = (part.path.clone(), "its folder has to be listed again".to_owned());
        Err(IoError { path, reason, kind: IoErrorKind::Unavailable })
    }

    /// Where a partition that has read something goes on, and the files of its log.
    pub(super) fn place(
        &mut self,
        number: usize,
        here: Option<&FileInfo>,
        cx: &mut SourceContext<'_>,
    ) -> Result<(Place, Log), IoError> {
        let (log, asked) = self.ask(number, here, cx)?;
        let mut place = self.place_in(number, here, &log, cx)?;
        self.settle(number, asked, matches!(place, Place::In(..)))?;
        if matches!(place, Place::Gone(_)) {
            self.check_not_renamed(number, here, cx)?;
        }
        if let Place::In(file, next) = &mut place
            && log.is_numbered
            && let Some(later) = log.rotated().get(*next)
        {
            // If a person has saved an old file, the numbers seem to count the other way. Those
            // behind a date can do so as well. A compressed file has a later time than its lines.
            let is_known = self.parts[number].before.iter().flatten().any(|it| log.has(*it));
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
        number: usize,
        here: Option<&FileInfo>,
        log: &Log,
        cx: &mut SourceContext<'_>,
    ) -> Result<Place, IoError> {
        let part = &mut self.parts[number];
        let Some(identity) = part.identity else { return Ok(Place::Gone(0)) };
        let rotated = log.rotated();
        if let Some(here) = here.filter(|_| F::has(Fault::FollowName)) {
            return Ok(Place::In(LogFile::plain(here.clone()), log.files.len()));
        }
        let is_ours = |log: &LogFile| log.file.identity == identity;
        if let Some(place) = rotated.iter().position(is_ours) {
            return Ok(Place::In(rotated[place].clone(), place + 1));
        }
        let place = part.place(rotated);
        let here = here.filter(|here| here.identity == identity);
        // The log may also have been copied and truncated, and have grown again.
        let mut may_be_here = false;
        if let Some(here) = here {
            may_be_here = !part.is_beyond(here) && part.is_as_read(cx.files)?;
            let is_known = part.offset == 0 || !part.tail.is_empty();
            let copy = rotated[place..].iter().find(|log| log.file.len > 0);
            let is_copied = match copy.filter(|_| is_known) {
                Some(copy) if copy.is_compressed => part.offset == 0,
                Some(copy) => is_younger(here, copy, cx.files)?,
                None => false,
            };
            if may_be_here && !is_copied {
                return Ok(Place::In(LogFile::plain(here.clone()), log.files.len()));
            }
        } else if let Some(moved) = self.folders.find(&part.path, identity, cx.now, cx.files)? {
            return Ok(Place::In(LogFile::named(moved), place));
        }
        if part.is_alone || numbered(&part.path).is_some() {
            // Files with numbers are told apart by what was read of them.
            let may_change = part.is_beside_log && !part.tail.is_empty();
            let found = self.folders.compressed(&part.at, may_change);
            for file in found.into_iter().take(COMPARED_MAX) {
                if part.is_in(&file, cx.files)? {
                    return Ok(Place::In(file, place));
                }
            }
        }
        // An earlier version of Gear did not note which files were there. Then a truncated log was
        // most likely copied to its youngest rotated file.
        let is_old = part.before.is_none() && here.is_some();
        let is_lost = part.has_lost_all(rotated);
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
            if part.offset > 0 && log.is_unreadable() {
                // It cannot be compared. Most likely it is the file that was being read.
                return Ok(Place::Gone(place + 1));
            }
            let is_it = match &part.tail[..] {
                [] if is_lost => false,
                [] => place == from && (log.is_compressed || log.file.len >= part.offset),
                _ => !F::has(bug) && part.is_in(log, cx.files)?,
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
    pub(super) fn at_end_of_followed(
        &mut self,
        buffer: &[u8],
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let number = self.part;
        let part = &mut self.parts[number];
        part.is_compared = false;
        let offset = part.offset;
        let failed = |error| read_error(error, offset);
        if let Some(next) = part.next.take() {
            return self.begin_next(next, buffer, cx).map_err(failed);
        }
        let here = look(&part.path, cx.files).map_err(failed)?;
        if let Some(here) = &here
            && part.at == part.path
            && part.identity == Some(here.identity)
        {
            return self.at_end_here(buffer, here, cx);
        }
        if is_hdfs(&part.path) || here.is_none() && part.is_gone {
            part.is_gone = here.is_none();
            return Ok(Fill::Nothing);
        }
        let known = part.identity;
        let (place, log) = self.place(number, here.as_ref(), cx).map_err(failed)?;
        let part = &mut self.parts[number];
        let is_gone = matches!(place, Place::Gone(_));
        part.is_gone = here.is_none() && is_gone;
        let next = match place {
            Place::In(file, _) if file.file.path != part.at || part.identity != known => {
                // It may have more lines than could be read under the old name, or before its file
                // system was mounted again.
                self.go_on_in(number, file, cx).map_err(failed)?;
                return Ok(Fill::Again);
            }
            Place::In(_, next) | Place::Gone(next) => next,
        };
        // Another partition reads the file that has this name now, or those that follow in the log.
        let is_replaced = part.is_alone && is_gone && here.is_some();
        if is_replaced || self.belongs_to_log(number, cx).map_err(failed)? {
            self.parts[number].done = buffer.is_empty();
            return Ok(if buffer.is_empty() { Fill::Nothing } else { Fill::Lines });
        }
        if self.parts[number].is_alone {
            return Ok(Fill::Nothing);
        }
        let is_last = next + 1 == log.files.len();
        // As long as the next file is empty, its program may still write to the old one.
        let file = log.files.get(next).filter(|log| !is_last || log.file.len > 0);
        let Some(file) = file.cloned() else { return Ok(Fill::Nothing) };
        if is_last && self.may_be_truncated(number, &log, cx).map_err(failed)? {
            return Ok(Fill::Nothing);
        }
        self.tell_of_numbers(number);
        if F::has(Fault::LeaveRestOfRotated) {
            self.parts[number].restart(file, log.before(next));
            return Ok(Fill::Again);
        }
        let part = &mut self.parts[number];
        let may_be_copy = is_gone && part.may_be_copied_to(&file.file, buffer.len(), cx.files);
        part.next = Some(Next::new(file, log.before(next).collect(), may_be_copy));
        Ok(Fill::Again)
    }

    /// Begins the next file of a log: the old one has been read to its end once more.
    fn begin_next(
        &mut self,
        mut next: Next,
        buffer: &[u8],
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, IoError> {
        let number = self.part;
        let part = &mut self.parts[number];
        if std::mem::take(&mut next.may_be_copy) {
            if part.is_copied_to(&next.file, cx.files)? {
                part.go_on_in(next.file);
                return Ok(Fill::Again);
            }
            // Both files had the same name, so the look at the new one has closed the old one.
            next.is_due = true;
        }
        // The old file gets no more data, so its unfinished last line is a line.
        if !buffer.is_empty() {
            part.next = Some(next);
            return Ok(Fill::Lines);
        }
        if !part.is_alone && is_at(&next.file.file, cx.files)? {
            part.restart(next.file, next.before);
            self.counted = (number, 0, 0);
            return Ok(Fill::Again);
        }
        if let Some(coded) = &mut part.coded {
            coded.set_complete(false);
        }
        Ok(if part.is_alone { Fill::Nothing } else { Fill::Again })
    }

    /// Handles the end of a followed file that still has its name.
    fn at_end_here(
        &mut self,
        buffer: &[u8],
        here: &FileInfo,
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let number = self.part;
        let coded = self.parts[number].coded.as_ref();
        if !buffer.is_empty() || coded.is_some_and(|coded| coded.is_unfinished()) {
            self.tell_of_unfinished(number, here.len, cx.now);
        }
        let part = &mut self.parts[number];
        if is_hdfs(&part.path) {
            // There, a file can only grow.
            part.check(here)?;
            (part.end_len, part.is_gone) = (here.len, false);
            return Ok(Fill::Nothing);
        }
        // It may have been truncated and have grown to the same length. An empty file may have had
        // lines that are only in its copy now. What is in the buffer has been compared.
        let is_unread = part.offset == 0;
        let is_empty = is_unread && buffer.is_empty();
        let has_grown = part.end_len != here.len;
        let times = if is_empty || has_grown { cx.files.times(&part.at) } else { None };
        let written = times.map(|times| times.written);
        let is_written = written.is_none() || written != part.end_written;
        let is_untouched = is_empty && part.end_len == here.len && !is_written;
        let is_known = is_untouched || is_unread && !is_empty;
        let is_beyond = part.is_beyond(here) && !F::has(Fault::OverlookTruncation);
        let is_same = !is_beyond && (is_known || self.is_as_before(cx)?);
        let part = &mut self.parts[number];
        (part.end_len, part.is_compared) = (here.len, false);
        part.end_written = written.or(part.end_written);
        if !is_same {
            return self.find_again(cx);
        }
        let offset = part.offset;
        if !buffer.is_empty()
            && let Some(next) =
                self.after_alone(number, cx).map_err(|error| read_error(error, offset))?
        {
            self.parts[number].next = Some(next);
            return Ok(Fill::Again);
        }
        let part = &mut self.parts[number];
        if part.is_beside_log && !std::mem::replace(&mut part.is_let_go, true) {
            // It may be an old file. Event time does not wait for it until it has grown.
            self.pending.push_back((Advance::PartitionEnd(number as u32), None));
        }
        Ok(Fill::Nothing)
    }

    /// True if a partition has the name of an old file, and the source follows its log too.
    fn belongs_to_log(
        &mut self,
        number: usize,
        cx: &mut SourceContext<'_>,
    ) -> Result<bool, IoError> {
        let part = &self.parts[number];
        let Some((log, age)) = followed_log(&self.patterns, &part.path) else {
            let is_old = numbered(&part.path).is_some_and(|(log, _)| self.patterns.stand_for(&log));
            // The user may have left the old files of the log out since the partition began.
            if !is_old || !self.patterns.stand_for(&part.path) {
                return Ok(is_old);
            }
            let log = self.folders.log_of(&part.path, cx.now, cx.files)?;
            let Some(log) = log else { return Ok(false) };
            let has_log = look(&log, cx.files)?.is_some();
            // The log may be away for a moment while it is rotated.
            return Ok(has_log || part.is_beside_log && look(&part.path, cx.files)?.is_some());
        };
        // Until the program opens its next file, no file has the log's name. But a rotation has
        // given the partition's file an older name.
        let is_moved =
            rotated(&part.at).is_some_and(|(other, now)| other == log && now.is_older(&age));
        Ok(is_moved || look(log, cx.files)?.is_some())
    }

    /// The file that has followed the only one of a partition in its log. From then on the program
    /// writes there, so an unfinished last line is a line.
    fn after_alone(
        &mut self,
        number: usize,
        cx: &mut SourceContext<'_>,
    ) -> Result<Option<Next>, IoError> {
        let part = &self.parts[number];
        let log = rotated(&part.path).filter(|_| part.is_alone);
        let Some((log, _)) = log else { return Ok(None) };
        let Some(here) = look(log, cx.files)? else { return Ok(None) };
        // If the folder has not been listed yet, the next look finds out.
        let Ok(log) = self.folders.log(log, Some(&here), cx.now, cx.files) else {
            return Ok(None);
        };
        let mut files = log.files.into_iter();
        let is_found = files.any(|log| Some(log.file.identity) == part.identity);
        let next = files.find(|log| is_found && log.file.len > 0);
        Ok(next.map(|file| Next::new(file, Vec::new(), false)))
    }

    /// False if the open file is not as it was read: it may be truncated, or another one.
    pub(super) fn is_as_before(&mut self, cx: &mut SourceContext<'_>) -> Result<bool, ReadError> {
        let number = self.part;
        let part = &self.parts[number];
        // Open files are known by their paths, and rotated files share paths with younger ones. So
        // such a file may have been closed, and another one opened, since the last look.
        let is_shared = part.is_alone || numbered(&part.path).is_some();
        // What was read tells each time. A log can be truncated and grow while its task is held up.
        let is_sure = part.is_compared && !is_shared && part.offset == 0;
        if is_sure || F::has(Fault::OverlookTruncation) || is_hdfs(&part.at) {
            return Ok(true);
        }
        let offset = part.offset;
        let failed = |error| read_error(error, offset);
        let is_same = if offset > 0 {
            let part = &mut self.parts[number];
            part.is_as_read(cx.files).map_err(failed)?
                && part.begins_as_read(cx.files).map_err(failed)?
        } else if part.is_alone || part.at != part.path {
            let here = look(&part.at, cx.files).map_err(failed)?;
            here.is_none_or(|here| Some(here.identity) == part.identity)
        } else {
            let here = look(&part.path, cx.files).map_err(failed)?;
            match here.filter(|here| Some(here.identity) == part.identity) {
                // Each answer needs a new list of the folder. If each read of a turn asked, a line
                // that takes two reads would never be complete.
                Some(_) if part.is_compared => true,
                Some(here) => {
                    self.is_not_copied(number, &here, cx).map_err(|error| read_error(error, 0))?
                }
                None => !is_shared,
            }
        };
        self.parts[number].is_compared = is_same;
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
