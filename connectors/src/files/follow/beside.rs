//! Who reads a file such as `app.1.log` that appears beside `app.log`.
//!
//! Rotations of some programs give such names to old files, one after the other. But these can also
//! be the logs of other programs. So such a file has a partition of its own, unless it is certain
//! that the partition of the log reads it.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::api::{FileInfo, Files};
use gear_core::time::Time;

use super::discovery::{DiscoveredFiles, UNKNOWN, WasRead};
use super::rotation::{
    Age, ListingCache, Log, LogFile, is_written_after, mark_of, numbered, uncompressed,
};
use crate::files::source::position::{Fact, had_number, of_path};
use crate::hdfs::is_hdfs;

/// Who reads a new file such as `app.1.log` if there is an `app.log`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// The partition of the log: a rotation has moved the file there.
    Log,
    /// A partition of its own.
    Itself,
    /// The same, although the partition of the log may read the file too.
    InDoubt,
    /// The folder has to be listed first.
    Unknown,
}

/// The files beside a log that have a number before their extension, and the same mark before that.
struct OldFiles {
    /// They have dates, and keep their names.
    are_dated: bool,
    /// Rotations of this log give such names to its files.
    are_own: bool,
    /// The identities of those that the partition of the log reads before the log's present file.
    unread: BTreeSet<u64>,
}

impl DiscoveredFiles {
    /// Who reads the new files that have a number before their extension, if their logs are there.
    /// The keys are the identities of the files.
    pub(super) fn owners(
        &mut self,
        found: &[FileInfo],
        is_listed: &BTreeSet<u64>,
        now: Time,
        folders: &mut ListingCache,
        files: &mut dyn Files,
    ) -> BTreeMap<u64, Owner> {
        self.note_renumbered(found, is_listed, now);
        let is_known = |file: &FileInfo| self.identities.contains_key(&file.identity);
        let is_beside = |file: &FileInfo, log: &str| {
            let has_log = is_listed.contains(&of_path(log))
                || self.paths.has(of_path(log), Fact::HasPartition);
            has_log || self.paths.has(of_path(&file.path), Fact::BesideLog)
        };
        let new = found.iter().filter(|file| !is_hdfs(&file.path) && self.is_news(file));
        let new = new.filter_map(|file| Some((file, numbered(&file.path)?)));
        let new: Vec<(&FileInfo, (String, Age))> =
            new.filter(|(file, (log, _))| is_beside(file, log)).collect();
        if new.is_empty() {
            return BTreeMap::new();
        }
        // Whether each name still has the file that it had.
        let names: BTreeMap<u64, bool> =
            found.iter().map(|file| (of_path(&file.path), is_known(file))).collect();
        let is_before_start = now == UNKNOWN;
        let at = if is_before_start { Time::ZERO } else { now };
        let (mut owners, mut logs) = (BTreeMap::new(), BTreeMap::new());
        for (file, (log, age)) in new {
            let owner = match folders.log_of(&file.path, at, files) {
                Ok(None) => None,
                // Each file that is there at the start has a partition of its own. A file with a
                // date keeps its name, so its partition is like any other.
                _ if is_before_start => {
                    let is_plain = uncompressed(&file.path).is_none();
                    (is_plain && matches!(age, Age::Counter(_))).then_some(Owner::Itself)
                }
                Err(_) => Some(Owner::Unknown),
                Ok(Some(_)) => {
                    let mark = mark_of(&file.path);
                    let old = logs.entry((log.clone(), mark)).or_insert_with(|| {
                        let found = folders.log(&log, None, at, files).unwrap_or_default();
                        self.old_files(&log, mark, &found, files)
                    });
                    let here = names.get(&of_path(&log)).copied();
                    self.owner(file, &log, here, old)
                }
            };
            owners.extend(owner.map(|owner| (file.identity, owner)));
        }
        owners
    }

    /// Notes the logs whose old files get a number before their extension: a known file has got its
    /// first such name since the last list, and its log has another file now.
    fn note_renumbered(&mut self, found: &[FileInfo], is_listed: &BTreeSet<u64>, now: Time) {
        let mut logs = BTreeMap::new();
        for file in found.iter().filter(|file| !is_hdfs(&file.path)) {
            let Some((log, _)) = numbered(&file.path) else { continue };
            let log = of_path(&log);
            let has_partition = self.paths.has(log, Fact::HasPartition);
            if !has_partition && !is_listed.contains(&log) {
                continue;
            }
            let is_known = self.identities.contains_key(&file.identity);
            let is_first = self.identities.insert(had_number(file.identity), now).is_none();
            if has_partition && is_known && is_first {
                logs.extend(mark_of(&file.path).map(|mark| (log, mark)));
            }
        }
        if logs.is_empty() {
            return;
        }
        for file in found.iter().filter(|file| self.identities.contains_key(&file.identity)) {
            logs.remove(&of_path(&file.path));
        }
        for (log, mark) in logs {
            self.paths.insert(log, Fact::Renumbered(mark));
        }
    }

    /// The files beside a log that have this mark before their numbers.
    fn old_files(
        &self,
        path: &str,
        mark: Option<char>,
        log: &Log,
        files: &mut dyn Files,
    ) -> OldFiles {
        let is_known = |log: &LogFile| self.identities.contains_key(&log.file.identity);
        let alike = log.rotated().iter().filter(|log| mark_of(&log.file.path) == mark);
        let alike: Vec<&LogFile> = alike.collect();
        let from = alike.iter().rposition(|log| is_known(log)).map_or(0, |last| last + 1);
        // The order is that of the names, or a guess by times that a new file can turn round. So
        // what is known has to agree with it.
        let first = alike[..from].iter().find(|log| is_known(log));
        let order = [first, alike[..from].last(), alike.get(from)];
        let order: Vec<&&LogFile> = order.into_iter().flatten().collect();
        let is_sure = order
            .windows(2)
            .all(|pair| !is_written_after(&pair[0].file.path, &pair[1].file.path, files));
        // The partition of the log lists the folder before it goes on with the log's present file.
        // It leaves out what gets a name there after that.
        let created = files.times(path).and_then(|times| times.created);
        let mut is_in_time = |log: &LogFile| {
            let named = files.times(&log.file.path).map(|times| times.changed);
            named.zip(created).is_none_or(|(named, created)| named <= created)
        };
        let unread = alike[from..].iter().filter(|log| is_sure && is_in_time(log));
        let unread = unread.map(|log| log.file.identity).collect();
        let is_own = |mark: &char| self.paths.has(of_path(path), Fact::Renumbered(*mark));
        let are_own = if self.paths.mark(of_path(path)).is_some() {
            mark.as_ref().is_some_and(is_own)
        } else {
            mark.is_some() && mark == log.compressed_mark()
        };
        OldFiles { are_dated: log.is_dated(), are_own, unread }
    }

    /// Who reads a new file. `here` says whether the log still has the file that it had.
    fn owner(
        &self,
        file: &FileInfo,
        log: &str,
        here: Option<bool>,
        old: &OldFiles,
    ) -> Option<Owner> {
        let has_partition = self.paths.has(of_path(log), Fact::HasPartition);
        if uncompressed(&file.path).is_some() {
            return has_partition.then_some(Owner::Log);
        }
        if has_partition && old.are_own && here != Some(true) {
            let is_unread = old.unread.contains(&file.identity);
            return Some(if is_unread { Owner::Log } else { Owner::InDoubt });
        }
        let is_new_name = !self.paths.has(of_path(&file.path), Fact::HasPartition);
        match here {
            Some(_) if old.are_dated && is_new_name => None,
            Some(_) => Some(Owner::Itself),
            // The partition of this name may go on with the file.
            None => {
                let is_apart = is_new_name || self.paths.has(of_path(&file.path), Fact::BesideLog);
                is_apart.then_some(Owner::Itself)
            }
        }
    }

    /// Leaves a new file to the partition of its log, or to the next list.
    pub(super) fn leave_to(&mut self, owner: Owner, file: &FileInfo) {
        if owner == Owner::Unknown {
            self.late = true;
            if !self.read.contains_key(&file.identity) {
                self.identities.remove(&file.identity);
            }
        } else if uncompressed(&file.path).is_none() {
            // If the file grows after all, another program writes to it, and it gets a partition.
            let tail = crc32c::crc32c(&[]);
            let unread = WasRead { len: file.len, offset: 0, is_coded: false, tail };
            self.read.entry(file.identity).or_insert(unread);
        }
    }
}
