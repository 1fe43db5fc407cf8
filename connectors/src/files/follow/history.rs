//! What a tail remembers of the earlier files of its log.

use gear_core::api::{FileInfo, Files};

use super::listing::{ListingCache, Log, LogFile};
use super::patterns::Patterns;
use crate::common::faults::{Fault, Faults};
use crate::files::text::cursor::Cursor;

/// How many files of a log before the current one are remembered.
pub(crate) const BEFORE_MAX: usize = 4;

/// What tells the files of a log from others in its folder, and new ones from those read.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The machine on which the start of the job has seen the file, as a number. `None` once a task
    /// has looked for it.
    listed_on: Option<u64>,
    /// The identities of the youngest files of a log that were written before the current one. They
    /// show which files have been added since. `None` if an earlier version of Gear wrote the
    /// position.
    before: Option<Vec<u64>>,
    /// Rotations give the old files of this log a number before their extension, with this mark.
    /// Until one has done so, files with such names count as those of other programs.
    mark: Option<char>,
    /// The identities have been looked for in a list since the task started. Those that are still
    /// missing belong to removed files, and not to an earlier release.
    is_renewed: bool,
}

impl History {
    pub(crate) const fn new(
        before: Option<Vec<u64>>,
        mark: Option<char>,
        listed_on: Option<u64>,
    ) -> Self {
        Self { listed_on, before, mark, is_renewed: false }
    }

    pub(crate) fn before(&self) -> Option<&[u64]> {
        self.before.as_deref()
    }

    pub(crate) const fn mark(&self) -> Option<char> {
        self.mark
    }

    pub(crate) const fn set_mark(&mut self, mark: char) {
        self.mark = Some(mark);
    }

    pub(crate) const fn listed_on(&self) -> Option<u64> {
        self.listed_on
    }

    /// Begins to remember earlier files, if that has not happened yet.
    pub(crate) fn begin(&mut self) {
        self.before.get_or_insert_default();
    }

    /// Remembers the youngest of the files that were written before the current one.
    pub(crate) fn set_before(&mut self, before: impl IntoIterator<Item = u64>) {
        let mut before: Vec<u64> = before.into_iter().collect();
        before.drain(..before.len().saturating_sub(BEFORE_MAX));
        self.before = Some(before);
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

    /// Keeps those files of a listed `log` that are the tail's own, in their order, and learns from
    /// them. `here` is the file that has the log's name.
    pub(crate) fn select<F: Faults>(
        &mut self,
        mut log: Log,
        cursor: &mut Cursor,
        here: Option<&FileInfo>,
        folders: &mut ListingCache,
        patterns: &Patterns,
        files: &mut dyn Files,
    ) -> Log {
        let Self { before, mark, listed_on, is_renewed } = self;
        let Cursor { path, at, identity, .. } = cursor;
        if !F::has(Fault::CompareFileSystems) {
            for saved in identity.iter_mut().chain(before.iter_mut().flatten()) {
                *saved = folders.present(path, here, *saved);
                if !*is_renewed {
                    *saved = folders.present_of_restored(path, here, *saved, files);
                }
            }
            *is_renewed |= folders.has_files(path);
        }
        if listed_on.take().is_some_and(|machine| machine != folders.machine(files)) {
            let mut listed = identity.iter().chain(before.iter().flatten());
            if !listed.any(|it| folders.has(path, *it)) {
                // This machine has other files with the same names.
                (*identity, *before) = (None, None);
            }
        }
        if let Some(read) = *identity
            && log.rotated().is_empty()
            && let Some(old) = folders.log_with_number(path, here, read, files)
            && !old.is_followed(patterns)
        {
            log = old;
        }
        if let Some(read) = identity.filter(|_| log.is_numbered) {
            // The file that had the log's name shows what rotations do with it.
            let shown = log.mark(read).filter(|_| at == path);
            let may_have_old = log.may_have_old(patterns);
            let compressed = || log.compressed_mark().filter(|_| may_have_old);
            *mark = shown.or(*mark).or_else(compressed);
        }
        if let Some(mark) = mark.filter(|_| log.is_numbered) {
            log.keep_mark(mark, files);
        }
        if let Some(before) = before {
            // A file that is there under another kind of name is one of another program. It would
            // count as a file of this log that has been compressed since.
            before.retain(|it| log.has(*it) || !folders.has(path, *it));
        }
        let read: Vec<u64> = before.iter().flatten().chain(identity.iter()).copied().collect();
        log.keep_own(patterns, *identity, mark.is_some(), here);
        if F::has(Fault::OverlookNumbered) && log.is_numbered {
            log.leave_out_rotated(here);
        }
        log.keep_order(read);
        if F::has(Fault::TakeHighestForYoungest) {
            log.reverse_numbers();
        }
        let is_listed = |here: &FileInfo| folders.has(path, here.identity);
        let has_name = here.is_some_and(|here| *identity == Some(here.identity) && is_listed(here));
        if log.is_numbered && has_name && log.files.len() > log.rotated().len() {
            // The next file of the log is still to come, so all of these are older.
            self.set_before(log.before(log.rotated().len()));
        }
        log
    }
}
