//! Publishes the files of a batch once, also if their reader takes them before a repeat.
//!
//! 1. A delivery stages all files under a random number, its *attempt*.
//! 2. It creates the receipt of the batch, which has this number, unless there is one. So one
//!    attempt wins, also if a process that was given up still delivers.
//! 3. Each delivery renames the files of the winner. A file can be renamed only once.
//!
//! The batches of one start come in their order, so a receipt also stands for all before it, and
//! takes the place of theirs.

use std::cmp::Reverse;

use gear_core::api::Files;
use gear_core::effect::{IoError, IoErrorKind, IoRequest};
use gear_core::id::Attempt;

use crate::files::sink::state::{Names, StagedName};
use crate::files::text::access::{bytes_at, look};
use crate::fs::{capabilities, receipts};
use crate::kit::sink::batch::BatchId;

/// The earlier starts of a task whose last receipts stay. A retained epoch can name batches of one,
/// and a process that was given up can still have a batch of another.
const STARTS_KEPT: usize = 2;

/// Makes the content of the file with this number in its batch.
type Pack<'a> = &'a dyn Fn(usize) -> Result<Vec<u8>, IoError>;

/// One delivery of a batch to a file system that can rename.
pub(super) struct Publisher<'a> {
    pub(super) names: &'a Names,
    pub(super) batch: BatchId,
    pub(super) perform: &'a mut dyn FnMut(&IoRequest) -> Result<(), IoError>,
    pub(super) files: &'a mut dyn Files,
}

/// A file in `.staged` of the batch's task. The name of a batch's receipt has the epoch where other
/// names have the attempt.
struct Entry {
    path: String,
    start: u64,
    batch: u64,
    attempt_or_epoch: u64,
    is_batch_receipt: bool,
    is_file_receipt: bool,
}

/// The last number in a name has that of the batch in its low bits. The high ones count its files
/// from 1, and are 0 for the receipt of the batch.
const BATCH_BITS: u32 = 40;

impl Publisher<'_> {
    /// Gives each file its visible path, unless an earlier delivery has done so.
    pub(super) fn publish(
        &mut self,
        paths: &[&str],
        attempt: u64,
        pack: Pack<'_>,
    ) -> Result<(), IoError> {
        let receipt = receipts::receipt(&self.name(self.batch.epoch.0, 0));
        let mut entries = self.list()?;
        let has_receipt = |entries: &[Entry]| entries.iter().any(|entry| entry.path == receipt);
        if !has_receipt(&entries) && !self.is_overtaken(&entries) {
            let elected = self.stage_and_elect(paths.len(), attempt, &receipt, pack);
            entries = self.list()?;
            if !has_receipt(&entries) && !self.is_overtaken(&entries) {
                // On a full disk, the files of each further attempt would take more room.
                let own = entries.iter().filter(|entry| entry.attempt_or_epoch == attempt);
                own.for_each(|entry| self.remove(&entry.path));
                return elected;
            }
        }
        if self.is_overtaken(&entries) {
            self.remove_outdated(&entries, None);
            return Ok(());
        }
        // The rename also succeeds if the winner has removed the files of this attempt.
        let winner = self.winner(&entries, &receipt)?;
        for (number, path) in paths.iter().enumerate() {
            let staged = self.staged(winner, number);
            if winner != attempt {
                self.repair(&staged, &|| pack(number))?;
            }
            match self.rename(&staged, path) {
                // It is gone, and was not published. The checkpoint store still has its records.
                Err(error) if error.kind == IoErrorKind::Damaged => {
                    let entries = self.list()?;
                    if self.is_overtaken(&entries) {
                        return Ok(());
                    }
                    self.write(&staged, pack(number)?)?;
                    self.rename(&staged, path)?;
                }
                renamed => renamed?,
            }
        }
        self.remove_outdated(&entries, Some(winner));
        Ok(())
    }

    fn stage_and_elect(
        &mut self,
        count: usize,
        attempt: u64,
        receipt: &str,
        pack: Pack<'_>,
    ) -> Result<(), IoError> {
        for number in 0..count {
            self.write(&self.staged(attempt, number), pack(number)?)?;
        }
        let from = self.name(attempt, 0);
        self.write(&from, format!("{attempt:016x}").into())?;
        (self.perform)(&IoRequest::Publish { from, to: receipt.to_owned() })
    }

    /// The attempt that has published a file, or else the one in the receipt of the batch. If that
    /// is damaged before a file is visible, no staged file fits it, and all are made again.
    fn winner(&mut self, entries: &[Entry], receipt: &str) -> Result<u64, IoError> {
        let BatchId { start, number, .. } = self.batch;
        let is_published =
            |it: &&Entry| it.is_file_receipt && (it.start, it.batch) == (start, number);
        if let Some(published) = entries.iter().find(is_published) {
            return Ok(published.attempt_or_epoch);
        }
        self.files.stat(receipt)?;
        let digits = bytes_at(receipt, 0, 2 * size_of::<u64>(), self.files)?;
        Ok(u64::from_str_radix(&String::from_utf8_lossy(&digits), 16).unwrap_or(0))
    }

    /// Writes a local file of an earlier delivery again if it has other bytes than it should.
    fn repair(
        &mut self,
        staged: &str,
        pack: &dyn Fn() -> Result<Vec<u8>, IoError>,
    ) -> Result<(), IoError> {
        if capabilities(staged).is_remote || self.files.stat(staged).is_err() {
            return Ok(());
        }
        let bytes = pack()?;
        let is_intact = bytes_at(staged, 0, bytes.len() + 1, self.files)? == bytes;
        // Another process may have published it meanwhile.
        if is_intact || look(staged, self.files)?.is_none() {
            Ok(())
        } else {
            self.write(staged, bytes)
        }
    }

    fn rename(&mut self, staged: &str, path: &str) -> Result<(), IoError> {
        let renamed = (self.perform)(&IoRequest::Publish { from: staged.into(), to: path.into() });
        // A release has published it, and has left no receipt.
        if renamed.is_err() && look(staged, self.files)?.and(look(path, self.files)?).is_some() {
            self.remove(staged);
            return Ok(());
        }
        renamed
    }

    fn write(&mut self, path: &str, bytes: Vec<u8>) -> Result<(), IoError> {
        let len = bytes.len() as u64;
        (self.perform)(&IoRequest::Write { path: path.into(), offset: 0, bytes })?;
        (self.perform)(&IoRequest::Sync { path: path.into() })?;
        // This closes a file that has a lease.
        (self.perform)(&IoRequest::Write { path: path.into(), offset: len, bytes: Vec::new() })
    }

    /// True if a later batch of the same start has a receipt. Then this one is done.
    fn is_overtaken(&self, entries: &[Entry]) -> bool {
        let BatchId { start, number, .. } = self.batch;
        entries.iter().any(|it| it.is_batch_receipt && it.start == start && it.batch > number)
    }

    /// Removes the files of earlier batches and of attempts that have lost, and all that is left of
    /// old starts.
    fn remove_outdated(&mut self, entries: &[Entry], winner: Option<u64>) {
        let BatchId { start, number, epoch, .. } = self.batch;
        let is_earlier = |it: &&Entry| it.start != start && it.attempt_or_epoch < epoch.0;
        let mut old: Vec<&Entry> =
            entries.iter().filter(|it| it.is_batch_receipt).filter(is_earlier).collect();
        old.sort_by_key(|entry| Reverse(entry.attempt_or_epoch));
        let old: Vec<u64> = old.iter().skip(STARTS_KEPT).map(|entry| entry.start).collect();
        for entry in entries {
            let is_needed =
                winner.is_some_and(|it| entry.is_batch_receipt || entry.attempt_or_epoch == it);
            let is_done = entry.batch < number || entry.batch == number && !is_needed;
            if entry.start == start && is_done || old.contains(&entry.start) {
                self.remove(&entry.path);
            }
        }
    }

    /// If this fails, the file only takes room until the next batch.
    fn remove(&mut self, path: &str) {
        let _ = (self.perform)(&IoRequest::Remove { path: path.to_owned() });
    }

    fn list(&mut self) -> Result<Vec<Entry>, IoError> {
        let found = match self.files.list(&self.names.staged_folder()) {
            Err(error) if error.kind == IoErrorKind::NotFound => Vec::new(),
            found => found?,
        };
        let entry = |path: String| {
            let name = self.names.parse_staged(&path).filter(|it| it.index == self.batch.index)?;
            let StagedName { generation: start, attempt: attempt_or_epoch, number, .. } = name;
            let (file, batch) = (number >> BATCH_BITS, number % (1 << BATCH_BITS));
            let is_receipt = receipts::subject_of(&path).is_some();
            let (is_batch_receipt, is_file_receipt) =
                (is_receipt && file == 0, is_receipt && file > 0);
            Some(Entry { path, start, batch, attempt_or_epoch, is_batch_receipt, is_file_receipt })
        };
        Ok(found.into_iter().filter_map(|file| entry(file.path)).collect())
    }

    fn staged(&self, attempt: u64, number: usize) -> String {
        receipts::pending(self.name(attempt, number as u64 + 1))
    }

    fn name(&self, attempt: u64, file: u64) -> String {
        let BatchId { index, start, number, .. } = self.batch;
        self.names.staged(index, start, Attempt(attempt), file << BATCH_BITS | number)
    }
}

#[cfg(test)]
mod tests;
