//! The state that a file sink saves in an epoch's record, and the list of files that follows from
//! it.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::api::Files;
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::id::{Attempt, Epoch};
use gear_core::time::WallTime;
use serde::{Deserialize, Serialize};

use super::at_most_once::DirectFile;
use super::{batched, migrate};
use crate::common::versioned;
use crate::fs::hidden::is_hidden;
use crate::fs::{io_error, receipts};
use crate::kit::sink::batch::BatchId;

pub(super) const TAG: u8 = b'F';
/// The tag of [`Divided`].
pub(super) const TAG_DIVIDED: u8 = b'D';
const VERSION: u8 = 3;
pub(super) const WHAT: &str = "the saved state of a file sink";
/// A task's index in a file name has at least this many digits, so that the names sort.
const INDEX_DIGITS: usize = 5;
/// An epoch in a file name has at least this many digits.
const EPOCH_DIGITS: usize = 6;

/// What a task's sink had staged at the barrier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SinkState {
    pub(crate) epoch: Epoch,
    pub(crate) names: Names,
    /// Increases with each start of the task, so that no two starts write to the same staged file.
    pub(crate) generation: u64,
    pub(crate) closed: Vec<Closed>,
    pub(crate) open: Option<Open>,
    /// Where the disk of a local folder was mounted, unless it is the root disk.
    pub(crate) mount: Option<String>,
}

/// The folder of the files and the parts of their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Names {
    pub(crate) folder: String,
    pub(crate) prefix: String,
    pub(crate) suffix: String,
}

/// A file that gets its visible name when `epoch` has committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Closed {
    pub(crate) epoch: Epoch,
    pub(crate) staged: String,
    pub(crate) visible: String,
    pub(crate) len: u64,
    pub(crate) crc: u32,
}

/// The file that is still being written, with the length and the checksum that belong to the epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Open {
    pub(crate) staged: String,
    pub(crate) len: u64,
    pub(crate) crc: u32,
    pub(crate) since: WallTime,
}

impl SinkState {
    pub(crate) fn encode(&self) -> Result<Vec<u8>, String> {
        versioned::encode(TAG, VERSION, self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        match bytes.get(1) {
            Some(1 | 2) => migrate::state(bytes),
            _ => versioned::decode(TAG, VERSION, WHAT, bytes),
        }
    }
}

/// What a task's sink had staged at the barrier if its records choose their folders.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Divided {
    /// The sink's own folder.
    pub(crate) root: SinkState,
    /// The folders below it that have files which may not be visible yet.
    pub(crate) folders: BTreeMap<String, SinkState>,
}

impl Divided {
    pub(crate) fn encode(&self) -> Result<Vec<u8>, String> {
        versioned::encode(TAG_DIVIDED, VERSION, self)
    }

    /// Also decodes the state of a sink whose records did not choose yet.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        if bytes.first() == Some(&TAG) {
            return Ok(Self { root: SinkState::decode(bytes)?, folders: BTreeMap::new() });
        }
        match bytes.get(1) {
            Some(1 | 2) => migrate::divided(bytes),
            _ => versioned::decode(TAG_DIVIDED, VERSION, WHAT, bytes),
        }
    }
}

impl Names {
    /// The name of the file that the task with this index closes at the barrier of this epoch.
    ///
    /// There is at most one such file per epoch, and epochs only increase. So no name is used
    /// twice, even if the parallelism changes in between.
    pub(crate) fn visible(&self, index: u32, epoch: Epoch) -> String {
        self.named(index, epoch, "")
    }

    /// The name of a file that is visible from its beginning, or that is closed before the barrier
    /// of its epoch. An epoch can have several of them.
    pub(crate) fn direct(&self, index: u32, committed: Epoch, file: DirectFile) -> String {
        self.named(index, committed, &format!("-{file}"))
    }

    /// The name of the file of a batch. Two processes that deliver the batch choose the same one.
    pub(crate) fn whole(&self, batch: BatchId) -> String {
        self.named(batch.index, batch.epoch, &format!("-{:016x}-{}", batch.start, batch.number))
    }

    fn named(&self, index: u32, epoch: Epoch, more: &str) -> String {
        let Self { folder, prefix, suffix } = self;
        format!("{folder}/{prefix}-{index:0INDEX_DIGITS$}-{:0EPOCH_DIGITS$}{more}{suffix}", epoch.0)
    }

    pub(crate) fn staged(
        &self,
        index: u32,
        generation: u64,
        attempt: Attempt,
        number: u64,
    ) -> String {
        let Self { folder, prefix, .. } = self;
        format!("{folder}/.staged/{prefix}-{index}-{generation:x}-{:x}-{number}", attempt.0)
    }

    /// True if a sink with these names could have written this visible file in an epoch up to
    /// `until`.
    fn is_visible(&self, path: &str, until: Epoch) -> bool {
        let numbers = path
            .strip_prefix(&self.folder)
            .and_then(|rest| rest.strip_prefix('/'))
            .and_then(|rest| rest.strip_prefix(&self.prefix))
            .and_then(|rest| rest.strip_prefix('-'))
            .and_then(|rest| rest.strip_suffix(&self.suffix));
        let Some((index, rest)) = numbers.and_then(|numbers| numbers.split_once('-')) else {
            return false;
        };
        // Only names from `at_most_once` have more behind the epoch.
        let (epoch, direct) = rest.split_at(rest.find('-').unwrap_or(rest.len()));
        let (Ok(index), Ok(epoch)) = (index.parse(), epoch.parse()) else { return false };
        // Formats the name again, because a number can be written in several ways (`7`, `007`) and
        // the sink uses only one.
        let name = match direct.strip_prefix('-') {
            None => self.visible(index, Epoch(epoch)),
            Some(direct) => match DirectFile::parse(direct) {
                Some(file) => self.direct(index, Epoch(epoch), file),
                None => return false,
            },
        };
        epoch <= until.0 && name == path
    }

    /// As [`Self::is_visible`], for a name that [`Self::whole`] has made.
    fn is_whole(&self, path: &str, until: Epoch) -> bool {
        let batch = || {
            let mut fields = path.strip_suffix(&self.suffix)?.rsplit('-');
            let number = fields.next()?.parse().ok()?;
            let start = u64::from_str_radix(fields.next()?, 16).ok()?;
            let epoch = Epoch(fields.next()?.parse().ok()?);
            Some(BatchId { index: fields.next()?.parse().ok()?, start, number, epoch })
        };
        batch().is_some_and(|batch| batch.epoch <= until && self.whole(batch) == path)
    }

    /// The names of files in the folder of `path`, which a record has chosen below this one.
    pub(crate) fn beside(&self, path: &str) -> Self {
        let folder_of = |path: &str| path.rfind('/').map_or(0, |end| end + 1);
        let below = path.strip_prefix(&self.folder).and_then(|rest| rest.strip_prefix('/'));
        let below = below.unwrap_or_default();
        // The prefix may itself have a folder.
        let own = &self.prefix[..folder_of(&self.prefix)];
        let chosen = below[..folder_of(below)].strip_suffix(own).unwrap_or_default();
        Self { prefix: [chosen, &self.prefix].concat(), ..self.clone() }
    }

    /// True if the files of both can be told apart only by their epochs.
    pub(crate) fn shares_files_with(&self, other: &Self) -> bool {
        self.folder == other.folder && self.prefix == other.prefix
    }

    /// The epoch in the name of a visible file, if a sink with this folder and prefix has written
    /// it. The suffix may be another one: two sinks that share a folder have different prefixes.
    pub(crate) fn epoch_of(&self, path: &str) -> Option<Epoch> {
        epoch_in(path.strip_prefix(&self.folder)?.strip_prefix('/')?, &self.prefix)
    }

    /// The folder that has the staged files. A prefix can have folders of its own.
    pub(crate) fn staged_folder(&self) -> String {
        let mut any = self.staged(0, 0, Attempt(0), 0);
        any.truncate(any.rfind('/').expect("it is in `.staged`"));
        any
    }

    /// What [`Self::staged`] has made the name of a file from, or that of its receipt.
    pub(crate) fn parse_staged(&self, path: &str) -> Option<StagedName> {
        let path = receipts::plain(path);
        let [index, generation, attempt, number] = self.staged_fields(&path)?[..] else {
            return None;
        };
        let hex = |field| u64::from_str_radix(field, 16).ok();
        let (index, number) = (index.parse().ok()?, number.parse().ok()?);
        Some(StagedName { index, generation: hex(generation)?, attempt: hex(attempt)?, number })
    }

    fn staged_fields<'a>(&self, path: &'a str) -> Option<Vec<&'a str>> {
        let name = path.strip_prefix(&self.folder)?.strip_prefix("/.staged/")?;
        Some(name.strip_prefix(&self.prefix)?.strip_prefix('-')?.split('-').collect())
    }

    /// Also true for the names of the first release, which have no attempt.
    fn is_staged(&self, path: &str) -> bool {
        let is_hex = |field: &&str| u64::from_str_radix(field, 16).is_ok();
        self.staged_fields(&receipts::plain(path))
            .is_some_and(|fields| (3..=4).contains(&fields.len()) && fields.iter().all(is_hex))
    }
}

/// The numbers in the name of a staged file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StagedName {
    pub(crate) index: u32,
    pub(crate) generation: u64,
    pub(crate) attempt: u64,
    pub(crate) number: u64,
}

/// The epoch in the name of a visible file, if a sink with this prefix has written it.
pub(crate) fn epoch_in(name: &str, prefix: &str) -> Option<Epoch> {
    let (index, rest) = name.strip_prefix(prefix)?.strip_prefix('-')?.split_once('-')?;
    let end = rest.find(|it: char| !it.is_ascii_digit()).unwrap_or(rest.len());
    let is_number =
        |text: &str, digits| text.len() >= digits && text.bytes().all(|byte| byte.is_ascii_digit());
    let fits = is_number(index, INDEX_DIGITS) && is_number(&rest[..end], EPOCH_DIGITS);
    if fits { rest[..end].parse().ok().map(Epoch) } else { None }
}

/// The files that a sink has written.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// Files with their final names.
    pub visible: Vec<String>,
    /// Staged files, including those that crashes left behind.
    pub staged: Vec<String>,
}

/// Lists the existing files of the sinks whose saved states are in an epoch's record: `--fresh` has
/// to remove them. Saved states of other kinds of sinks are ignored.
///
/// # Errors
/// [`IoError`] if a saved state is damaged, or if a folder cannot be listed.
#[doc(hidden)]
pub fn written<'a>(
    states: impl IntoIterator<Item = &'a [u8]>,
    files: &mut dyn Files,
) -> Result<Written, IoError> {
    let mut visible = BTreeSet::new();
    let mut staged = BTreeSet::new();
    for bytes in states {
        let damaged = |reason| io_error("commit log", reason, IoErrorKind::Damaged);
        let (state, is_divided, is_whole) = match bytes.first() {
            Some(&tag @ (TAG | TAG_DIVIDED)) => {
                (Divided::decode(bytes).map_err(damaged)?.root, tag == TAG_DIVIDED, false)
            }
            _ => match batched::state_of(bytes) {
                Some((state, is_divided)) => (state, is_divided, true),
                None => continue,
            },
        };
        let names = &state.names;
        let mut found = Vec::new();
        // Folders are listed without hidden names, so `.staged` is listed separately, and so are
        // the files of a sink with a hidden prefix.
        let mut folders = vec![names.folder.clone(), format!("{}/.staged", names.folder)];
        if is_hidden(&names.prefix) {
            folders.push(format!("{}/{}*", names.folder, names.prefix));
        }
        for folder in folders {
            match files.list(&folder) {
                Err(error) if error.kind == IoErrorKind::NotFound => {}
                listed => found.extend(listed?),
            }
        }
        for file in found {
            let beside = is_divided.then(|| names.beside(&file.path));
            let own = beside.as_ref().unwrap_or(names);
            let is_visible = match is_whole {
                true => own.is_whole(&file.path, state.epoch),
                false => own.is_visible(&file.path, state.epoch),
            };
            if is_visible {
                visible.insert(file.path);
            } else if names.is_staged(&file.path) {
                staged.insert(file.path);
            }
        }
    }
    Ok(Written { visible: visible.into_iter().collect(), staged: staged.into_iter().collect() })
}
