//! Logs that are copied and then truncated: the copy has the lines that the log had.

use std::time::Duration;

use gear_core::api::source::SourceContext;
use gear_core::api::{FileInfo, Files};
use gear_core::effect::IoError;

use super::rotation::{Log, LogFile};
use super::tail::{PendingListing, TAIL_BYTES, Tail};
use super::{Following, Place, bytes_at, is_at, look};
use crate::faults::Faults;

/// How many bytes at the beginning of a log are compared with those of its copy.
const BEGINNING_BYTES: usize = 64;
/// How many of the bytes that were read last are compared with those of a longer file that replaces
/// a log. A program may also write all its values again, and only some of them are others.
const REPLACED_BYTES: u64 = 1_024 * 1_024;
/// A program truncates a log at most this long after it has copied it.
const TRUNCATED_WITHIN: Duration = Duration::from_secs(5);

/// True if a log does not begin like its copy, because it was truncated afterwards.
pub(super) fn is_younger(
    here: &FileInfo,
    copy: &LogFile,
    files: &mut dyn Files,
) -> Result<bool, IoError> {
    // A copy that has just been renamed is looked for again.
    if here.len < copy.file.len || !is_at(&copy.file, files)? {
        return Ok(true);
    }
    let len = BEGINNING_BYTES.min(copy.file.len as usize);
    let beginning = bytes_at(&copy.file.path, 0, len, files)?;
    Ok(bytes_at(&here.path, 0, len, files)? != beginning)
}

/// True if a new file with the name of a rotated one belongs to another program: it was created
/// after the last change of its log, and is not a copy that is still being made.
pub(super) fn is_foreign(file: &FileInfo, log: &str, files: &mut dyn Files) -> bool {
    let (created, changed) = (files.times(&file.path), files.times(log));
    let created = created.and_then(|times| times.created);
    if created.zip(changed).is_none_or(|(created, log)| created <= log.changed) {
        return false;
    }
    let len = file.len.min(TAIL_BYTES as u64);
    let mut tail =
        |path: &str| bytes_at(path, file.len - len, len as usize, files).unwrap_or_default();
    len == 0 || tail(&file.path) != tail(log)
}

/// The first bytes of a file, and the last ones before an offset.
fn pieces(path: &str, offset: u64, files: &mut dyn Files) -> Result<[Vec<u8>; 2], IoError> {
    let from = offset.saturating_sub(REPLACED_BYTES);
    let last = bytes_at(path, from, (offset - from) as usize, files)?;
    Ok([bytes_at(path, 0, BEGINNING_BYTES, files)?, last])
}

impl Tail {
    /// True if a file with the name of the current one, which is gone, may be a copy of it that has
    /// grown. `rsync` replaces a log like this. `unfinished` is the length of a last line that has
    /// no end yet.
    pub(super) fn may_be_copied_to(
        &self,
        file: &FileInfo,
        unfinished: usize,
        files: &mut dyn Files,
    ) -> bool {
        if self.cursor.at != file.path || self.last_bytes.len() != TAIL_BYTES {
            return false;
        }
        let len = self.cursor.offset + unfinished as u64;
        // A copy of the same length can be a report that is written again and again. But if nothing
        // was written, its file system has only given the file another inode.
        file.len > len || file.len == len && self.is_untouched(file, files)
    }

    /// True if a file was written to when the current one was, as far as its file system tells.
    fn is_untouched(&self, file: &FileInfo, files: &mut dyn Files) -> bool {
        let written = files.times(&file.path).map(|times| times.written);
        written.is_some() && written == self.end_written
    }

    /// True if the file that now has the name of the current one is a copy of it. From then on the
    /// old file cannot be read.
    pub(super) fn is_copied_to(
        &mut self,
        log: &LogFile,
        files: &mut dyn Files,
    ) -> Result<bool, IoError> {
        let old = pieces(&self.cursor.at, self.cursor.offset, files)?;
        let is_copy = self.is_in(log, files)?;
        // If there are many files, the old one may have been closed before.
        let is_closed = old.iter().all(Vec::is_empty);
        Ok(is_copy && (is_closed || pieces(&log.file.path, self.cursor.offset, files)? == old))
    }
}

impl<F: Faults> Following<'_, F> {
    /// False if a followed file, of which nothing has been read, was copied and truncated. Then the
    /// lines that it had are in the copy.
    pub(super) fn is_not_copied(
        &mut self,
        here: &FileInfo,
        cx: &mut SourceContext<'_>,
    ) -> Result<bool, IoError> {
        let asked = self.asked(Some(here));
        let (place, _) = self.place(Some(here), cx)?;
        if !matches!(place, Place::In(log, _) if log.file.identity == here.identity) {
            // The reader now looks for the place where it goes on. This is the same question, so
            // the same list of the folder answers it.
            self.tail.missed = Some(asked);
            return Ok(false);
        }
        // The copy may be younger than the list of its folder. A log that has not been rotated yet
        // does not wait for the next list if it has lines.
        let before = self.tail.before.as_ref();
        let may_be_copied = here.len == 0 || before.is_some_and(|it| !it.is_empty());
        self.settle(asked, !may_be_copied)?;
        Ok(true)
    }

    /// Keeps a log from counting as truncated if it was renamed after its folder had been listed.
    /// Then its name has another file or no file, and the next list shows where the log is.
    pub(super) fn check_not_renamed(
        &mut self,
        here: Option<&FileInfo>,
        cx: &mut SourceContext<'_>,
    ) -> Result<(), IoError> {
        let identity = self.tail.cursor.identity;
        let Some(here) = here.filter(|here| identity == Some(here.identity)) else {
            return Ok(());
        };
        let now = look(&here.path, cx.files)?.map(|now| now.identity);
        if now == identity {
            return Ok(());
        }
        // This is a new question, which the present list cannot answer.
        let asked = PendingListing { lists: self.folders.lists(), here: now };
        self.settle(asked, false)
    }

    /// True if a partition has just read what may be a copy of a log that is still to be truncated.
    /// Until then the log has the same lines, and perhaps more. Another log can begin with the same
    /// lines, so the partition only waits, and skips nothing.
    pub(super) fn may_be_truncated(
        &mut self,
        log: &Log,
        cx: &mut SourceContext<'_>,
    ) -> Result<bool, IoError> {
        let tail = &mut *self.tail;
        let is_recent = cx.now.since(tail.last_data_at) < TRUNCATED_WITHIN;
        match &log.files[..] {
            [.., copy, here] if is_recent && here.file.path == tail.cursor.path => {
                Ok(tail.last_bytes.len() == TAIL_BYTES
                    && tail.cursor.identity == Some(copy.file.identity)
                    && !copy.is_compressed
                    && tail.is_in(here, cx.files)?
                    && !is_younger(&here.file, copy, cx.files)?)
            }
            _ => Ok(false),
        }
    }
}
