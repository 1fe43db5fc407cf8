//! Before a task resumes, it compares the staged files on the disk with those that it remembers.

use std::collections::BTreeSet;

use gear_core::api::Files;
use gear_core::api::sink::describe;
use gear_core::common::limits::EPOCHS_SKIPPED_AT_FALL_BACK;
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::id::Epoch;

use super::state::{Closed, Names, SinkState};
use crate::files::{CHUNK_BYTES, PASSED_PER_TURN};
use crate::fs::{capabilities, receipts};

/// What a task has found in `.staged`. Reading large files takes several time slices.
#[derive(Debug, Default)]
pub(super) struct StartCheck {
    /// How many of the closed files are intact.
    verified: usize,
    /// How many bytes of the next one have been read, and their CRC32C.
    progress: (u64, u32),
    /// Open files that the epoch behind a fall-back has made visible.
    published: BTreeSet<String>,
}

impl StartCheck {
    /// Makes sure that no committed file is published with other bytes than the job has written.
    /// False if there is more to read. The driver finds those that are gone.
    pub(super) fn run(
        &mut self,
        states: &[&SinkState],
        restored: Epoch,
        files: &mut dyn Files,
    ) -> Result<bool, String> {
        let checked = match self.verify(states, files) {
            Ok(true) => self.find_published(states, restored, files).map(|()| true),
            unfinished => unfinished,
        };
        match checked {
            Err(error) if error.kind == IoErrorKind::Unavailable => Ok(false),
            checked => checked.map_err(|error| describe(&error)),
        }
    }

    /// Removes the open file from a sink state if it is visible already.
    pub(super) fn forget_published(&self, state: &mut SinkState) {
        state.open.take_if(|open| self.published.contains(&open.staged));
    }

    fn verify(&mut self, states: &[&SinkState], files: &mut dyn Files) -> Result<bool, IoError> {
        // A server has checksums of its own, and hides the end of a file with a lease.
        let is_local = |file: &&Closed| !capabilities(&file.staged).is_remote;
        let closed = states.iter().flat_map(|state| &state.closed).filter(is_local);
        let mut budget = PASSED_PER_TURN;
        for file in closed.skip(self.verified) {
            match self.read_on(file, &mut budget, files) {
                Ok(false) => return Ok(false),
                Err(error) if error.kind != IoErrorKind::NotFound => return Err(error),
                Ok(true) | Err(_) => (self.verified, self.progress) = (self.verified + 1, (0, 0)),
            }
        }
        Ok(true)
    }

    /// Reads a file as far as the budget goes. True at its end.
    fn read_on(
        &mut self,
        file: &Closed,
        budget: &mut u64,
        files: &mut dyn Files,
    ) -> Result<bool, IoError> {
        let len = files.stat(&file.staged)?.len;
        let mut buffer = vec![0; len.min(CHUNK_BYTES as u64) as usize];
        let (offset, crc) = &mut self.progress;
        while len == file.len && *offset < len {
            if *budget == 0 {
                return Ok(false);
            }
            let read = files.read_at(&file.staged, *offset, &mut buffer)?;
            if read == 0 {
                // Its file system hides what another process has open, and has checksums itself.
                return Ok(true);
            }
            (*offset, *crc) = (*offset + read as u64, crc32c::crc32c_append(*crc, &buffer[..read]));
            *budget = budget.saturating_sub(read as u64);
        }
        if (len, *crc) == (file.len, file.crc) {
            return Ok(true);
        }
        let rename = receipts::receipt_of(&file.staged).map(|it| format!("rename it to `{it}`"));
        let how = match len == file.len {
            true => "its checksum does not fit".to_owned(),
            false => format!("it has {len} bytes, and not {}", file.len),
        };
        let reason = format!(
            "the file has committed output, and is damaged: {how} (to go on without it, {})",
            rename.as_deref().unwrap_or("remove it")
        );
        Err(crate::fs::local::damaged(&file.staged, reason))
    }

    /// After a fall-back, an open file is gone if the lost epoch has closed it. Then its records
    /// are visible, with some that the job is about to repeat.
    fn find_published(
        &mut self,
        states: &[&SinkState],
        restored: Epoch,
        files: &mut dyn Files,
    ) -> Result<(), IoError> {
        let has_fallen_back = |state: &&&SinkState| {
            restored.0.saturating_sub(state.epoch.0) >= EPOCHS_SKIPPED_AT_FALL_BACK
        };
        for open in states.iter().filter(has_fallen_back).flat_map(|state| &state.open) {
            match files.stat(&open.staged) {
                Err(error) if error.kind == IoErrorKind::NotFound => {
                    self.published.insert(open.staged.clone());
                }
                found => drop(found?),
            }
        }
        Ok(())
    }
}

/// The local files that earlier starts of a task have left in `.staged`, with those of the tasks
/// that it replaces. No record names the files of a process that was killed between two epochs.
pub(super) fn leftovers(
    names: &Names,
    index: u32,
    parallelism: u32,
    files: &mut dyn Files,
) -> Vec<String> {
    if capabilities(&names.folder).is_remote {
        return Vec::new();
    }
    // If the folder cannot be listed now, the next start finds them.
    let found = files.beside_blocking(&format!("{}/", names.staged_folder()));
    let found = found.unwrap_or_default().into_iter();
    let is_own = |path: &String| {
        names.parse_staged(path).is_some_and(|name| name.index % parallelism.max(1) == index)
    };
    found.map(|file| file.path).filter(is_own).collect()
}
