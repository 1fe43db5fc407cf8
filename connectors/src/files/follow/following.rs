//! Follows one log: asks the file system what a plan needs to know, and carries out its steps.
//!
//! Most looks at a log find the same file with the same bytes. They need neither a list of the
//! folder nor a plan.

use std::collections::{BTreeSet, VecDeque};
use std::marker::PhantomData;

use gear_core::api::source::{Advance, SourceContext};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::time::{Duration, Time};

use super::fingerprint::is_younger;
use super::listing::{ListingCache, LogFile};
use super::names::LogName;
use super::patterns::Patterns;
use super::plan::{Probe, Request, Situation, Step, Warning, plan};
use super::tail::{Next, PendingListing, Scope, Tail, TailState};
use super::trail::{Kept, WRITTEN_BACK_WITHIN};
use super::unchanged::check;
use crate::common::faults::{Fault, Faults};
use crate::files::text::access::{is_at, is_written_after, look};
use crate::files::text::cursor::Cursor;
use crate::files::text::error::{ReadError, read_error};
use crate::files::text::kind::Encoding;
use crate::files::text::warnings::Warnings;
use crate::fs::capabilities;

/// How long the last line of a followed file may have no end before the user is told.
pub(crate) const UNFINISHED_FOR: Duration = Duration::from_secs(60);

/// Result of an attempt to fill the buffer from a partition.
pub(crate) enum Fill {
    /// The buffer has lines.
    Lines,
    /// The partition has no more lines at the moment.
    Nothing,
    /// The partition continues in another file, or at another place.
    Again,
    /// There is more to do before the next line, and other tasks should have a time slice.
    Later,
    /// There was a line longer than the limit; it has been skipped.
    Passed(Advance),
}

/// The tail that is being read, and the parts of its reader that following needs.
pub(crate) struct Following<'a, F> {
    /// The number of the tail's partition.
    pub(crate) number: usize,
    pub(crate) tail: &'a mut Tail,
    pub(crate) patterns: &'a Patterns,
    pub(crate) folders: &'a mut ListingCache,
    pub(crate) earlier: &'a BTreeSet<u64>,
    pub(crate) pending: &'a mut VecDeque<(Advance, Option<u32>)>,
    pub(crate) warnings: &'a mut Warnings,
    pub(crate) encoding: Encoding,
    pub(crate) rereads_replaced: bool,
    pub(crate) faults: PhantomData<F>,
}

impl<F: Faults> Following<'_, F> {
    /// Looks for the file of the tail, because it was missing or has changed.
    pub(crate) fn find_again(&mut self, cx: &mut SourceContext<'_>) -> Result<Fill, ReadError> {
        let tail = &mut *self.tail;
        let offset = tail.cursor.offset;
        let failed = |error| read_error(error, offset);
        if tail.state.is_gone() && look(&tail.cursor.path, cx.files).map_err(failed)?.is_none() {
            return Ok(Fill::Nothing);
        }
        let here = look(&tail.cursor.path, cx.files).map_err(failed)?;
        if capabilities(&tail.cursor.path).keeps_identity {
            let had_file = tail.cursor.identity.is_some();
            let request = if had_file { Request::Find } else { Request::Begin };
            self.decide(request, here.as_ref(), cx)?;
            if self.tail.read.is_restored && self.tail.state.is_found() {
                // If the check fails, the search is repeated before anything is read.
                self.check_end(cx).inspect_err(|_| self.tail.state.lose())?;
                self.tail.read.end_restore(self.tail.is_compressed);
            }
        } else if let Some(here) = here {
            check(&mut tail.cursor, &here, None, cx.files)?;
            tail.state = TailState::Reading;
        }
        self.tail.state.end_search();
        Ok(if self.tail.state.is_found() { Fill::Again } else { Fill::Nothing })
    }

    /// Goes back behind the last line that the file of a restored position has kept.
    fn check_end(&mut self, cx: &mut SourceContext<'_>) -> Result<(), ReadError> {
        let Tail { cursor, read, is_compressed, .. } = &mut *self.tail;
        let (offset, encoding) = (cursor.offset, self.encoding);
        let failed = |error| read_error(error, offset);
        if read.trail.is_empty()
            || read.has_last_line(cursor, encoding, cx.files).map_err(failed)?
        {
            return Ok(());
        }
        let file = LogFile::plain(cx.files.stat(&cursor.at).map_err(failed)?);
        let log = LogFile { is_compressed: *is_compressed, ..file };
        let (to, notice) = match read.kept_in(cursor, &log, encoding, cx.files).map_err(failed)? {
            Kept::Nothing => return Ok(()),
            Kept::UpTo(kept) => (kept, lost_end(cursor, kept)),
            Kept::Beginning if cursor.at == cursor.path => {
                let path = &cursor.path;
                return Err(ReadError::Final(format!(
                    "{}. To skip the rest of it, rotate the log: move its older files up, rename \
                     it to {path}.1, and let its program begin a new one. Then start the job \
                     again; or start over with --fresh",
                    lost_more(cursor)
                )));
            }
            Kept::Beginning => {
                let notice = format!("{}. It skips the rest of this old file", lost_more(cursor));
                (read.end_of(&log.file, encoding, cx.files).map_err(failed)?, notice)
            }
        };
        self.tail.move_to(to, cx.files).map_err(failed)?;
        self.warnings.push(notice);
        Ok(())
    }

    /// Handles the end of a followed file; the buffer is empty or has an unfinished line.
    pub(crate) fn at_end(
        &mut self,
        buffer: &[u8],
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let tail = &mut *self.tail;
        tail.is_compared = false;
        let (offset, known) = (tail.cursor.offset, tail.cursor.identity);
        let failed = |error| read_error(error, offset);
        if let Some(next) = tail.state.take_next() {
            return self.begin_next(next, buffer, cx);
        }
        let here = look(&tail.cursor.path, cx.files).map_err(failed)?;
        let has_name =
            |here: &&FileInfo| tail.cursor.at == tail.cursor.path && known == Some(here.identity);
        if let Some(here) = here.as_ref().filter(has_name) {
            return self.at_end_here(buffer, here, cx);
        }
        if !capabilities(&tail.cursor.path).keeps_identity || here.is_none() && tail.state.is_gone()
        {
            tail.state.reach_end(here.is_none());
            return Ok(Fill::Nothing);
        }
        let request = Request::Leave { known, unfinished: buffer.len() };
        if self.decide(request, here.as_ref(), cx)? {
            return Ok(Fill::Again);
        }
        // The unfinished last line of a partition that ends is a line, and the end comes after it.
        let has_last_line = self.tail.cursor.done && !buffer.is_empty();
        self.tail.cursor.done &= !has_last_line;
        Ok(if has_last_line { Fill::Lines } else { Fill::Nothing })
    }

    /// Plans, and carries out the steps. True if there is a file to read on in.
    fn decide(
        &mut self,
        request: Request,
        here: Option<&FileInfo>,
        cx: &mut SourceContext<'_>,
    ) -> Result<bool, ReadError> {
        let offset = self.tail.cursor.offset;
        let failed = |error| read_error(error, offset);
        let steps = self.plan_steps(request, here, cx).map_err(failed)?;
        let is_lost = |it: &Step| matches!(it, Step::Warn(Warning::Truncated | Warning::Removed));
        if let Some(here) = here.filter(|_| steps.iter().any(is_lost)) {
            self.check_replacement(here, cx.files)?;
        }
        self.tail.missed = None;
        let mut reads_on = false;
        for step in steps {
            reads_on |=
                matches!(step, Step::Stay | Step::ContinueIn(_) | Step::Drain(_) | Step::Begin(..));
            self.carry_out(step, cx).map_err(failed)?;
        }
        Ok(reads_on)
    }

    /// Stops if this file has taken the name of the current one, and has lines that were read.
    fn check_replacement(&self, new: &FileInfo, files: &mut dyn Files) -> Result<(), ReadError> {
        let Tail { cursor: Cursor { at, path, offset, .. }, read, .. } = &*self.tail;
        if self.rereads_replaced || new.path != *at || at != path || self.tail.is_alone() {
            return Ok(());
        }
        match read.trail.is_edited_in(at, files) {
            Err(error) if error.kind != IoErrorKind::NotFound => Err(read_error(error, *offset)),
            Err(_) | Ok(false) => Ok(()),
            Ok(true) => Err(ReadError::Final(format!(
                "{at} was edited or written again, and has lines that the source has read, which \
                 would count twice. Restore the file, or move it out of the source's pattern and \
                 let its program begin a new one. To read it from its beginning, give the source \
                 `.reread_replaced()`"
            ))),
        }
    }

    /// Lists the files of the log, and plans until no probe is missing.
    fn plan_steps(
        &mut self,
        request: Request,
        here: Option<&FileInfo>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Vec<Step>, IoError> {
        let Self { tail, patterns, folders, .. } = self;
        // The request stays the same as long as the log's present file does, so that one new list
        // of a folder answers the requests about all logs in it.
        let new = PendingListing { lists: folders.lists(), here: here.map(|here| here.identity) };
        let asked = tail.missed.filter(|asked| asked.here == new.here).unwrap_or(new);
        let log = folders.log(&tail.cursor.path, here, cx.now, cx.files);
        let log = log.inspect_err(|_| tail.missed = Some(asked))?;
        let log =
            tail.history.select::<F>(log, &mut tail.cursor, here, folders, patterns, cx.files);
        let mut probes = Vec::new();
        loop {
            let Self { tail, patterns, folders, earlier, .. } = self;
            let (log, now) = (&log, cx.now);
            let situation = Situation {
                tail,
                here,
                log,
                asked,
                folders,
                patterns,
                earlier,
                now,
                probes: &probes,
            };
            let steps = plan::<F>(request, &situation);
            let [Step::Probe(probe)] = &steps[..] else { return Ok(steps) };
            probes.push((probe.clone(), self.probe(probe, cx.files)?));
        }
    }

    fn probe(&mut self, probe: &Probe, files: &mut dyn Files) -> Result<bool, IoError> {
        let Tail { cursor, read, end_written, .. } = &mut *self.tail;
        Ok(match probe {
            Probe::IsAsRead => read.has_last_line(cursor, self.encoding, files)?,
            Probe::HasReadBytes(file) => read.is_in(cursor, file, files)?,
            Probe::HasLostEnd(file) => {
                read.kept_in(cursor, file, self.encoding, files)? != Kept::Nothing
            }
            Probe::IsTruncatedAfter { log, copy } => is_younger(log, copy, files)?,
            Probe::IsWrittenAfter(path, other) => is_written_after(path, other, files),
            Probe::IsUntouched(path) => {
                files.times(path).is_some_and(|times| Some(times.written) == *end_written)
            }
            Probe::Exists(path) => look(path, files)?.is_some(),
            Probe::IsStillAt(file) => is_at(file, files)?,
            Probe::HasItsName => {
                let here = look(&cursor.path, files)?.map(|here| here.identity);
                if here != cursor.identity {
                    // This is a new request, which the present list cannot answer.
                    self.wait(PendingListing { lists: self.folders.lists(), here })?;
                }
                true
            }
        })
    }

    fn carry_out(&mut self, step: Step, cx: &mut SourceContext<'_>) -> Result<(), IoError> {
        let tail = &mut *self.tail;
        match step {
            Step::Probe(_) | Step::Stay => {}
            Step::AwaitListing(asked) => self.wait(asked)?,
            Step::KeepRequest(asked) => tail.missed = Some(asked),
            Step::ContinueIn(file) => self.continue_in(file, cx)?,
            Step::Begin(file, before) => {
                let len = file.file.len;
                tail.restart(file, before);
                if F::has(Fault::BeginAtEnd) {
                    tail.cursor.offset = len;
                }
            }
            Step::Drain(next) => tail.state.drain(next),
            Step::Forget(before) => tail.forget(before),
            Step::Lose => tail.state.lose(),
            Step::ReachEnd { is_gone } => tail.state.reach_end(is_gone),
            Step::End => tail.cursor.done = true,
            Step::EndDoubt => {
                if let Scope::BesideLog { in_doubt, .. } = &mut tail.scope {
                    *in_doubt = false;
                }
            }
            Step::Warn(Warning::MayComeTwice) => self.warnings.doubt(&tail.cursor.path),
            Step::Warn(Warning::Truncated) => self.warnings.lost(&tail.cursor, "truncated"),
            Step::Warn(Warning::Removed) => self.warnings.lost(&tail.cursor, "removed or replaced"),
            Step::Warn(Warning::Renumbered) => self.warnings.renumbered(&tail.cursor),
        }
        Ok(())
    }

    /// Leaves a request to the next list of the folder. The error makes the reader come back then.
    fn wait(&mut self, asked: PendingListing) -> Result<(), IoError> {
        self.tail.missed = Some(asked);
        let reason = "its folder has to be listed again".to_owned();
        Err(IoError { path: self.tail.cursor.path.clone(), reason, kind: IoErrorKind::Unavailable })
    }

    /// Names a file of this length whose last line has had no end for long. The program that has
    /// written the whole file may never write one.
    fn note_unfinished(&mut self, len: u64, now: Time) {
        let tail = &mut *self.tail;
        if tail.end_len != len {
            // The program is writing the line.
            tail.polling.note_data(now);
        } else if !tail.warned_of_last_line && tail.polling.quiet_for(now) >= UNFINISHED_FOR {
            tail.warned_of_last_line = true;
            self.warnings.unfinished(&tail.cursor.path);
        }
    }

    /// Begins the next file of a log: the old one has been read to its end once more.
    fn begin_next(
        &mut self,
        mut next: Next,
        buffer: &[u8],
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let tail = &mut *self.tail;
        let offset = tail.cursor.offset;
        let failed = |error| read_error(error, offset);
        if std::mem::take(&mut next.may_be_copy) {
            if tail.read.is_copied_to(&tail.cursor, &next.file, cx.files).map_err(failed)? {
                tail.continue_in(next.file);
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
        if !tail.is_alone() && is_at(&next.file.file, cx.files).map_err(failed)? {
            self.check_replacement(&next.file.file, cx.files)?;
            self.tail.restart(next.file, next.before);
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
            self.note_unfinished(here.len, cx.now);
        }
        let tail = &mut *self.tail;
        if capabilities(&tail.cursor.path).only_grows {
            // There, a file can only grow.
            check(&mut tail.cursor, here, None, cx.files)?;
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
        if tail.read.trail.reach_end() {
            cx.files.sync_soon(&tail.cursor.at);
        } else if tail.polling.quiet_for(cx.now) >= WRITTEN_BACK_WITHIN {
            tail.read.trail.settle();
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

    /// The file that has followed the only one of a partition in its log. From then on the program
    /// writes there, so an unfinished last line is a line.
    fn after_alone(&mut self, cx: &mut SourceContext<'_>) -> Result<Option<Next>, IoError> {
        let tail = &*self.tail;
        let log = LogName::suffixed(&tail.cursor.path).filter(|_| tail.is_alone());
        let Some(LogName { log, .. }) = log else { return Ok(None) };
        let Some(here) = look(&log, cx.files)? else { return Ok(None) };
        // If the folder has not been listed yet, the next look finds out.
        let Ok(log) = self.folders.log(&log, Some(&here), cx.now, cx.files) else {
            return Ok(None);
        };
        let mut files = log.files.into_iter();
        let is_found = files.any(|log| Some(log.file.identity) == tail.cursor.identity);
        let next = files.find(|log| is_found && log.file.len > 0);
        Ok(next.map(|file| Next::new(file, Vec::new(), false)))
    }

    /// False if the open file is not as it was read: it may be truncated, or another one.
    pub(crate) fn is_as_before(&mut self, cx: &mut SourceContext<'_>) -> Result<bool, ReadError> {
        let tail = &*self.tail;
        // Open files are known by their paths, and rotated files share paths with younger ones. So
        // such a file may have been closed, and another one opened, since the last look.
        let is_shared = tail.is_alone() || LogName::numbered(&tail.cursor.path).is_some();
        // What was read tells each time. A log can be truncated and grow while its task is held up.
        let is_sure = tail.is_compared && !is_shared && tail.cursor.offset == 0;
        if is_sure || F::has(Fault::OverlookTruncation) || capabilities(&tail.cursor.at).only_grows
        {
            return Ok(true);
        }
        let offset = tail.cursor.offset;
        let failed = |error| read_error(error, offset);
        let is_same = if offset > 0 {
            let tail = &mut *self.tail;
            tail.read.is_as_read(&tail.cursor, cx.files).map_err(failed)?
                && tail.read.begins_as_read(&tail.cursor, cx.files).map_err(failed)?
        } else if tail.is_alone() || tail.cursor.at != tail.cursor.path {
            let here = look(&tail.cursor.at, cx.files).map_err(failed)?;
            here.is_none_or(|here| Some(here.identity) == tail.cursor.identity)
        } else {
            let here = look(&tail.cursor.path, cx.files).map_err(failed)?;
            match here.filter(|here| Some(here.identity) == tail.cursor.identity) {
                // Each answer needs a new list of the folder. If each read of a time slice asked, a
                // line that takes two reads would never be complete.
                Some(_) if tail.is_compared => true,
                Some(here) => self.decide(Request::IsCopied, Some(&here), cx)?,
                None => !is_shared,
            }
        };
        self.tail.is_compared = is_same;
        Ok(is_same)
    }

    /// Continues behind what was read in another file, or under another name.
    fn continue_in(&mut self, file: LogFile, cx: &mut SourceContext<'_>) -> Result<(), IoError> {
        let tail = &mut *self.tail;
        if !is_at(&file.file, cx.files)? {
            tail.state.lose();
            return Ok(());
        }
        tail.continue_in(file);
        tail.read.renew_fingerprint(&tail.cursor, cx.files)
    }
}

fn lost_end(Cursor { at, offset, .. }: &Cursor, kept: u64) -> String {
    format!(
        "{at} has lost {} bytes at its end that the source had read, as after a power cut. Their \
         lines have counted, and the source reads on at byte {kept}",
        offset.saturating_sub(kept)
    )
}

fn lost_more(Cursor { at, offset, .. }: &Cursor) -> String {
    format!(
        "{at} has lost many lines at its end, as after a power cut. The source had read it up to \
         byte {offset}, and cannot tell which of its lines are new"
    )
}
