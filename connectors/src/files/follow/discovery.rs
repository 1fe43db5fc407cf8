//! Finds the files that appear while a source follows a folder or a pattern.
//!
//! One partition stands for all of them. Its name has the files that were there when the job
//! started, because other tasks may read those. From then on its position has them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::time::Time;
use serde::{Deserialize, Serialize};

use super::beside::Owner;
use super::copied::is_foreign;
use super::identity::{self, earlier, elsewhere, file_system, is_of};
use super::reconcile::Follower;
use super::rotation::{
    Age, ListingCache, compressed, is_one_of_log, is_written_after, numbered, plain, rotated,
    uncompressed,
};
use crate::files::sink::own_folders::leave_out_output;
use crate::files::source::partition::{ONCE, name};
use crate::files::source::patterns::Patterns;
use crate::files::source::position::{Fact, PathFacts, of_path};
use crate::hdfs::is_hdfs;

/// How often the patterns are listed, if they stand for few files.
pub(super) const LIST_EVERY: Duration = Duration::from_secs(1);
/// Each time there are this many files more, the interval grows by the same time: listing them may
/// take a tenth of it.
const LISTED_PER_SECOND: usize = 10_000;
/// How often to ask for a list that is not complete.
const LIST_POLL: Duration = Duration::from_millis(50);
/// A file that has been gone for this long does not come back under another name.
pub(super) const GONE_FOR: Duration = Duration::from_secs(600);
/// When a file was seen last, if another process saw it.
pub(crate) const UNKNOWN: Time = Time::MAX;
/// Only files that are still missing have a lower identity.
pub(crate) const IDENTITY_MIN: u64 = 1 << 32;

/// How far a file was read that has no partition any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WasRead {
    /// The length that the file had.
    pub(crate) len: u64,
    pub(crate) offset: u64,
    /// True if the offset is one in decoded text.
    pub(crate) is_coded: bool,
    /// The checksum of the last bytes before the offset.
    pub(crate) tail: u32,
}

/// A file that needs a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct New {
    pub(crate) file: FileInfo,
    /// How far an earlier partition has read it.
    pub(crate) read: Option<WasRead>,
    /// True for a rotated file of a log that the source follows too: the log is away, most likely
    /// because its program has not opened the next file yet, or a person has added the file. Soon
    /// another file has the same name, so the partition has this one alone. The same can happen to
    /// `app.1.log` beside `app.log`.
    pub(crate) is_alone: bool,
    /// True if another partition may have read the file, or may still do so.
    pub(crate) in_doubt: bool,
}

impl New {
    /// The name of the file's partition, if the file appears while the job runs.
    pub(crate) fn name(&self) -> String {
        let end = (self.file.len == ONCE).then_some(ONCE);
        name(&self.file.path, if self.is_alone { self.file.identity } else { 0 }, end)
    }
}

/// The files that have been found, as hashes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiscoveredFiles {
    /// Which paths have a partition, and of what kind.
    pub(crate) paths: PathFacts,
    /// The identities of all files, and when each was seen last. Files with a number before their
    /// extension have another entry beside that.
    pub(crate) identities: BTreeMap<u64, Time>,
    /// Those of them that were read and have no partition any more.
    pub(crate) read: BTreeMap<u64, WasRead>,
    /// The paths of the last list.
    listed: BTreeSet<u64>,
    /// The identities that were not known before the last list.
    fresh: BTreeSet<u64>,
    /// The files that have followed others under the names of logs, by these names.
    pub(crate) followers: BTreeMap<u64, Follower>,
    /// A file of the last list was put off.
    pub(crate) late: bool,
}

impl DiscoveredFiles {
    /// Adds files that other partitions read.
    pub(crate) fn add_paths<'a>(&mut self, paths: impl IntoIterator<Item = &'a str>) {
        for path in paths {
            self.paths.insert(of_path(path), Fact::HasPartition);
        }
    }

    /// Forgets which files were found, for a seeded bug.
    pub(crate) fn forget_identities(&mut self) {
        self.identities.clear();
    }

    /// True if this path has a partition that reads every file of this name.
    fn has(&self, path: &str) -> bool {
        let path = of_path(path);
        self.paths.has(path, Fact::HasPartition) && !self.paths.has(path, Fact::OneFileEach)
    }

    /// True if a partition has read this file, or will do so: the last list was not the first one
    /// with it, or its path has a partition. A new file that is left to its log has only a path.
    pub(crate) fn is_old(&self, file: &FileInfo) -> bool {
        let (identity, path) = (file.identity, &file.path);
        !self.fresh.contains(&identity)
            && (self.has(path) || self.identities.contains_key(&identity))
    }

    /// True if the last list had this path.
    pub(crate) fn is_listed(&self, path: &str) -> bool {
        self.listed.contains(&of_path(path))
    }

    /// True if no file of the last list was put off.
    pub(crate) const fn is_complete(&self) -> bool {
        !self.late
    }

    /// Leaves a file that was new to the next list.
    pub(crate) fn put_off(&mut self, file: &FileInfo) {
        self.late = true;
        self.forget_path(&file.path);
        if !self.read.contains_key(&file.identity) {
            self.identities.remove(&file.identity);
        }
    }

    fn forget_path(&mut self, path: &str) {
        let log = of_path(path);
        self.paths.forget(log);
        self.followers.remove(&log);
    }

    /// A new partition goes on with this file.
    pub(crate) fn resume(&mut self, identity: u64) {
        self.read.remove(&identity);
    }

    /// How far a file was read that has no partition any more.
    pub(crate) fn was_read(&self, file: &FileInfo) -> Option<WasRead> {
        self.read.get(&file.identity).copied()
    }

    /// The partition of this path ends. `read` says how far it has read its file, if that is there.
    pub(crate) fn end(&mut self, path: &str, read: Option<(u64, WasRead)>) {
        // If another file has a name such as `app.1.log` now, it has another partition.
        let is_beside_log = self.paths.has(of_path(path), Fact::BesideLog);
        if read.is_some() || !is_beside_log || !self.is_listed(path) {
            self.forget_path(path);
        }
        self.read.extend(read.filter(|(identity, _)| self.identities.contains_key(identity)));
    }

    /// Takes the present identities of files that were known by others: an earlier version of Gear
    /// has saved those, or the file system had another number then.
    pub(crate) fn recognise(&mut self, found: &[FileInfo]) {
        // On HDFS, an identity is the same everywhere, and has no such number.
        let local = found.iter().filter(|file| !is_hdfs(&file.path));
        let (known, new): (Vec<&FileInfo>, Vec<&FileInfo>) =
            local.partition(|file| self.identities.contains_key(&file.identity));
        if new.is_empty() {
            return;
        }
        let listed: BTreeSet<u64> = found.iter().map(|file| file.identity).collect();
        // These file systems have the numbers that they had.
        let settled: BTreeSet<u64> = known.iter().map(|file| file_system(file.identity)).collect();
        let mut numbers: BTreeMap<u64, u64> = BTreeMap::new();
        for file in new {
            let (identity, before) = (file.identity, earlier(file));
            if let Some(seen) = self.identities.remove(&before) {
                self.identities.insert(identity, seen);
                let read = self.read.remove(&before);
                self.read.extend(read.map(|read| (identity, read)));
            } else if !settled.contains(&file_system(identity)) {
                let mut same = self.identities.range(elsewhere(identity));
                let same = same.find(|(saved, _)| !listed.contains(*saved));
                numbers.extend(same.map(|(saved, _)| (file_system(*saved), file_system(identity))));
            }
        }
        if numbers.is_empty() {
            return;
        }
        // This also holds for files that are away at the moment.
        let present = |saved: u64| match numbers.get(&file_system(saved)) {
            Some(number) if !listed.contains(&saved) => identity::identity(saved, *number),
            _ => saved,
        };
        let identities = std::mem::take(&mut self.identities).into_iter();
        self.identities = identities.map(|(saved, seen)| (present(saved), seen)).collect();
        let read = std::mem::take(&mut self.read).into_iter();
        self.read = read.map(|(saved, read)| (present(saved), read)).collect();
    }

    /// True if no list has had this file yet, or if it has grown since its partition ended.
    pub(super) fn is_news(&self, file: &FileInfo) -> bool {
        match self.was_read(file) {
            Some(read) => read.len != file.len,
            None => !self.identities.contains_key(&file.identity),
        }
    }

    /// Adds the files of a list, and returns those that need a partition of their own. The others
    /// have one, were read before, are rotated files of a log that has one, or are other names of
    /// such files.
    pub(crate) fn add(
        &mut self,
        patterns: &Patterns,
        found: Vec<FileInfo>,
        now: Time,
        folders: &mut ListingCache,
        files: &mut dyn Files,
    ) -> Vec<New> {
        let is_listed: BTreeSet<u64> = found.iter().map(|file| of_path(&file.path)).collect();
        let known = self.known_rotated(&found);
        if found.iter().any(|file| self.is_news(file)) {
            // These files may be younger than the last list of their folder.
            folders.expire();
        }
        let owners = self.owners(&found, &is_listed, now, folders, files);
        // After a rotation another file has the name of a log.
        let (logs, others): (Vec<_>, Vec<_>) = found
            .into_iter()
            .partition(|file| self.has(&file.path) && !owners.contains_key(&file.identity));
        let replaced = self.note_logs(&logs, now);
        let mut new = Vec::new();
        // Files that came with one that was put off are as new as that one.
        if !core::mem::take(&mut self.late) {
            self.fresh.clear();
        }
        for file in others {
            // Of several names, one counts.
            let is_known = self.identities.insert(file.identity, now).is_some();
            if !is_known {
                self.fresh.insert(file.identity);
            }
            let read = self.was_read(&file);
            if is_known && read.is_none_or(|read| read.len == file.len) {
                continue;
            }
            let owner = owners.get(&file.identity).copied();
            if let Some(owner @ (Owner::Log | Owner::Unknown)) = owner {
                self.leave_to(owner, &file);
                continue;
            }
            let is_there = |path: &str| {
                let path = of_path(path);
                is_listed.contains(&path) || self.paths.has(path, Fact::HasPartition)
            };
            let was_there = |path: &str| self.listed.contains(&of_path(path));
            let before = uncompressed(&file.path);
            let is_of_log = rotated(&file.path).is_some_and(|(log, age)| {
                // A rotation adds a file only in front of the others. But it may have compressed
                // one, and a person may have expanded one.
                let is_rotated =
                    !is_listed.contains(&of_path(log)) || replaced.contains(&of_path(log));
                let is_expanded =
                    compressed(&file.path).any(|path| is_there(&path) || was_there(&path));
                let may_be_new = before.is_none() && !is_expanded;
                let is_new = may_be_new
                    && known.get(plain(log)).is_some_and(|[(oldest, first), (youngest, last)]| {
                        if !age.is_older(youngest) {
                            return false;
                        }
                        // If the program counts up, a rotation gives its file the highest number.
                        // A file with a date does not tell which way the numbers go.
                        let is_next = is_rotated
                            && matches!(age, Age::Counter(_))
                            && is_written_after(&file.path, last, files)
                            && !(oldest.is_older(youngest) && is_written_after(last, first, files));
                        !is_next
                    });
                // At the start of the job, the partition of the log reads all of them.
                let may_be_foreign = may_be_new && now != UNKNOWN;
                is_there(log) && !is_new && !(may_be_foreign && is_foreign(&file, log, files))
            });
            let is_copy = before.is_some_and(|before| is_there(before) || was_there(before));
            if is_hdfs(&file.path) || !is_of_log && !is_copy {
                let is_file = file.identity >= IDENTITY_MIN && file.len != ONCE;
                let is_one = owner.is_some() || is_one_of_log(patterns, &file.path);
                let is_alone = is_file && is_one;
                if is_alone || numbered(&file.path).is_some() {
                    // Its partition has it from now on, and that of its log begins after it.
                    self.fresh.remove(&file.identity);
                }
                let in_doubt = owner == Some(Owner::InDoubt);
                new.push(New { file, read, is_alone, in_doubt });
            }
        }
        self.keep(&new, is_listed, now);
        new
    }

    /// Notes the files that have the names of logs. Returns the logs that have another file now.
    fn note_logs(&mut self, logs: &[FileInfo], now: Time) -> BTreeSet<u64> {
        let (mut replaced, mut followers) = (BTreeSet::new(), BTreeMap::new());
        for file in logs {
            let log = of_path(&file.path);
            let is_new = self.identities.insert(file.identity, now).is_none();
            if is_new {
                replaced.insert(log);
            }
            if is_new || self.followers.get(&log).is_some_and(|it| is_of(it.file, file)) {
                followers.insert(log, Follower { file: file.identity, len: file.len });
            }
        }
        self.followers = followers;
        replaced
    }

    /// Remembers the new partitions, and what a list had. Forgets the files that have been gone for
    /// long.
    fn keep(&mut self, new: &[New], is_listed: BTreeSet<u64>, now: Time) {
        self.add_paths(new.iter().map(|new| new.file.path.as_str()));
        for New { file, .. } in new.iter().filter(|new| new.is_alone) {
            let is_numbered = numbered(&file.path).is_some();
            let fact = if is_numbered { Fact::BesideLog } else { Fact::OneFileEach };
            self.paths.insert(of_path(&file.path), fact);
        }
        self.listed = is_listed;
        self.identities.retain(|_, seen| {
            if *seen == UNKNOWN {
                *seen = now;
            }
            now.since(*seen) < GONE_FOR
        });
        self.read.retain(|identity, _| self.identities.contains_key(identity));
    }

    /// The oldest and the youngest rotated file of each log among those that were known before this
    /// list, by their names.
    fn known_rotated(&self, found: &[FileInfo]) -> BTreeMap<String, [(Age, String); 2]> {
        let mut known: BTreeMap<String, [(Age, String); 2]> = BTreeMap::new();
        for file in found.iter().filter(|file| self.identities.contains_key(&file.identity)) {
            let Some((log, age)) = rotated(&file.path) else { continue };
            let this = || (age.clone(), file.path.clone());
            match known.get_mut(plain(log)) {
                None => {
                    known.insert(plain(log).to_owned(), [this(), this()]);
                }
                Some([oldest, _]) if age < oldest.0 => *oldest = this(),
                Some([_, youngest]) if youngest.0 < age => *youngest = this(),
                Some(_) => {}
            }
        }
        known
    }
}

/// The partition that stands for the files that appear later.
#[derive(Debug)]
pub(crate) struct Discovery {
    pub(crate) known: DiscoveredFiles,
    pub(crate) lister: Lister,
    pub(crate) done: bool,
}

impl Discovery {
    pub(crate) const fn new(known: DiscoveredFiles) -> Self {
        Self { known, lister: Lister::new(), done: false }
    }
}

/// Lists the patterns of a source now and then.
#[derive(Debug)]
pub(crate) struct Lister {
    /// When to list next.
    at: Time,
    is_first: bool,
    /// The last trouble that the user was told of.
    trouble: String,
    /// What the patterns before `next` have given, and what is wrong with one of them.
    found: (Vec<FileInfo>, String),
    /// The pattern to list next.
    next: usize,
}

impl Lister {
    const fn new() -> Self {
        let found = (Vec::new(), String::new());
        Self { at: Time::ZERO, is_first: true, trouble: String::new(), found, next: 0 }
    }

    /// True if [`Self::list`] has returned the files that were there at the start.
    pub(crate) const fn has_listed(&self) -> bool {
        !self.is_first
    }

    /// When [`Self::list`] has something to do.
    pub(crate) const fn next_due(&self) -> Time {
        self.at
    }

    /// The files of all patterns, if it is time to list them and the list is complete.
    pub(crate) fn list(
        &mut self,
        patterns: &[String],
        now: Time,
        files: &mut dyn Files,
        notices: &mut Vec<String>,
    ) -> Option<Vec<FileInfo>> {
        if now < self.at {
            return None;
        }
        while let Some(pattern) = patterns.get(self.next) {
            match files.list_soon(pattern) {
                Ok(Some(listed)) => self.found.0.extend(listed),
                Ok(None) => {
                    self.at = now + LIST_POLL;
                    return None;
                }
                Err(error) if is_missing(&error) => {}
                Err(error) if error.kind == IoErrorKind::Unavailable => {
                    self.at = now + LIST_EVERY;
                    return None;
                }
                Err(error) => {
                    self.found.1 = format!("{error}; meanwhile {pattern} gives no new files");
                }
            }
            self.next += 1;
        }
        self.next = 0;
        let (mut found, mut trouble) = std::mem::take(&mut self.found);
        let has_own = leave_out_output(patterns, &mut found, files);
        if found.is_empty() && trouble.is_empty() && (has_own || self.is_first) {
            let what = if has_own {
                "there is only output of this job, which the source leaves out; if it is input \
                 too, name the files, as in `out/part-*`"
            } else {
                "there is no file yet; the source waits for one"
            };
            trouble = format!("{}: {what}", patterns.join(", "));
        }
        self.is_first = false;
        if !trouble.is_empty() && trouble != self.trouble {
            notices.push(trouble.clone());
        }
        self.trouble = trouble;
        self.at = now + LIST_EVERY * (1 + found.len() / LISTED_PER_SECOND) as u32;
        Some(found)
    }
}

/// True if there is nothing that a pattern stands for.
pub(crate) fn is_missing(error: &IoError) -> bool {
    error.kind == IoErrorKind::NotFound
}

#[cfg(test)]
mod tests {
    use gear_core::api::files::FileTimes;
    use gear_core::time::WallTime;

    use crate::model::ModelDisk;

    use super::*;

    /// A disk whose files were all created at 2. The other number says when they got their names.
    struct Named(ModelDisk, i64);

    impl Files for Named {
        fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
            self.0.list(pattern)
        }

        fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
            self.0.stat(path)
        }

        fn read_at(
            &mut self,
            path: &str,
            offset: u64,
            buffer: &mut [u8],
        ) -> Result<usize, IoError> {
            self.0.read_at(path, offset, buffer)
        }

        fn times(&mut self, _: &str) -> Option<FileTimes> {
            let (written, changed, created) = (WallTime(0), WallTime(self.1), Some(WallTime(2)));
            Some(FileTimes { written, changed, created })
        }
    }

    #[test]
    fn a_file_that_was_not_there_before_its_log_was_begun_again_has_a_partition() {
        for (named, expected) in [(1, &[][..]), (3, &["logs/app.1.log"][..])] {
            let mut disk = Named(ModelDisk::new(0), named);
            disk.0.put("logs/app.log", "one\n");
            let (patterns, mut folders) =
                (Patterns::new(&["logs".to_owned()]), ListingCache::default());
            let mut known = DiscoveredFiles::default();
            let found = disk.list("logs").unwrap();
            known.add(&patterns, found, UNKNOWN, &mut folders, &mut disk);
            // Two rotations, or one and a file of another program.
            disk.0.rename("logs/app.log", "logs/app.2.log");
            disk.0.put("logs/app.1.log", "two\n");
            disk.0.put("logs/app.log", "three\n");
            let (found, now) = (disk.list("logs").unwrap(), Time::ZERO + LIST_EVERY);
            let new = known.add(&patterns, found, now, &mut folders, &mut disk);
            let paths: Vec<&str> = new.iter().map(|new| new.file.path.as_str()).collect();
            assert_eq!(paths, expected);
            assert!(new.iter().all(|new| new.in_doubt));
        }
    }

    #[test]
    fn a_file_that_was_created_after_the_last_change_of_its_log_is_not_a_copy() {
        for (changed, text, expected) in [(1, "two\n", 1), (1, "one\n", 0), (3, "two\n", 0)] {
            let mut disk = Named(ModelDisk::new(0), changed);
            disk.0.put("in/data.csv", "one\n");
            let (patterns, mut folders) =
                (Patterns::new(&["in".to_owned()]), ListingCache::default());
            let mut known = DiscoveredFiles::default();
            let found = disk.list("in").unwrap();
            known.add(&patterns, found, UNKNOWN, &mut folders, &mut disk);
            // `wget` gives such names to what it fetches again.
            disk.0.put("in/data.csv.1", text);
            let (found, now) = (disk.list("in").unwrap(), Time::ZERO + LIST_EVERY);
            let new = known.add(&patterns, found, now, &mut folders, &mut disk);
            assert_eq!(new.len(), expected, "{changed} {text}");
        }
    }

    #[test]
    fn a_log_that_was_rotated_after_its_folder_was_listed_keeps_its_partition() {
        let mut disk = ModelDisk::new(0);
        disk.put("logs/node.1.log", "one\n");
        disk.put("logs/node.log", "two\n");
        let (patterns, mut folders) =
            (Patterns::new(&["logs".to_owned()]), ListingCache::default());
        let mut known = DiscoveredFiles::default();
        let found = disk.list("logs").unwrap();
        assert_eq!(known.add(&patterns, found, UNKNOWN, &mut folders, &mut disk).len(), 2);
        let now = Time::ZERO + LIST_EVERY;
        folders.log("logs/node.log", None, now, &mut disk).unwrap();
        disk.rename("logs/node.1.log", "logs/node.1.log.1");
        disk.put("logs/node.1.log", "three\n");
        let found = disk.list("logs").unwrap();
        let now = now + Duration::from_millis(50);
        assert_eq!(known.add(&patterns, found, now, &mut folders, &mut disk), []);
    }

    #[test]
    fn files_on_hdfs_say_nothing_about_the_disks_of_this_machine() {
        let file =
            |path: &str, identity| FileInfo { path: path.to_owned(), len: 1, identity, version: 0 };
        // The number of the disk was 6, and is 7 now.
        let (remote, before, now) = (0x5000_0000_0007, 0x9000_0000_0006, 0x9000_0000_0007);
        let other = 0x6000_0000_0006;
        let mut known = DiscoveredFiles::of(vec![remote, other, before], 0).unwrap();
        let found = [file("hdfs://h:1/a", remote), file("hdfs://h:1/c", other), file("b", now)];
        known.recognise(&found);
        assert_eq!(known.identities.into_keys().collect::<Vec<_>>(), [remote, other, now]);
    }
}
