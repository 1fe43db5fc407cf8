//! Finds the files that appear while a source follows a folder or a pattern.
//!
//! One partition stands for all of them. Its name has the files that were there when the job
//! started, because other tasks may read those. From then on its position has them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gear_core::api::source::SourceContext;
use gear_core::api::{FileInfo, Files};
use gear_core::time::Time;

use super::facts::{Fact, PathFacts, had_number, of_path};
use super::fingerprint::TAIL_BYTES;
use super::lister::Lister;
use super::listing::{ListingCache, Log, LogFile};
use super::names::{Age, LogName, compressed, plain, uncompressed};
use super::patterns::Patterns;
use super::tail::{Tail, WasRead};
use crate::common::faults::{Fault, Faults};
use crate::files::partition::name;
use crate::files::text::access::{bytes_at, is_written_after};
use crate::fs::ONCE;
use crate::fs::capabilities;
use crate::fs::identity::{self, earlier, elsewhere, file_system, is_of, same_in};

/// A file that has been gone for this long does not come back under another name.
pub(crate) const GONE_FOR: Duration = Duration::from_secs(600);
/// When a file was seen last, if another process saw it.
pub(crate) const UNKNOWN: Time = Time::MAX;
/// Only files that are still missing have a lower identity.
pub(crate) const IDENTITY_MIN: u64 = 1 << 32;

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

/// A file that has followed another one under the name of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Follower {
    /// Its identity.
    pub(crate) file: u64,
    /// Its length in the last list.
    pub(crate) len: u64,
}

/// Who reads a new file such as `app.1.log` if there is an `app.log`.
///
/// Rotations of some programs give such names to old files, but these can also be the logs of other
/// programs. So the file has a partition of its own, unless that of the log certainly reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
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

    /// A new partition continues with this file.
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
    /// has saved those, or another machine, or the file system had another number then.
    pub(crate) fn recognise(&mut self, found: &[FileInfo], files: &mut dyn Files) {
        // An identity that is made from the path is the same everywhere, and has no such number.
        let local = found.iter().filter(|file| capabilities(&file.path).keeps_identity);
        let (known, new): (Vec<&FileInfo>, Vec<&FileInfo>) =
            local.partition(|file| self.identities.contains_key(&file.identity));
        if new.is_empty() {
            return;
        }
        let listed: BTreeSet<u64> = found.iter().map(|file| file.identity).collect();
        if self.identities.keys().all(|saved| listed.contains(saved)) {
            return;
        }
        // These file systems have the numbers that they had.
        let settled: BTreeSet<u64> = known.iter().map(|file| file_system(file.identity)).collect();
        let mut numbers: BTreeMap<u64, u64> = BTreeMap::new();
        let mut changed: BTreeMap<u64, u64> = BTreeMap::new();
        for file in new {
            let (identity, number) = (file.identity, file_system(file.identity));
            if self.identities.contains_key(&earlier(file)) {
                changed.insert(earlier(file), identity);
                continue;
            }
            let is_free = |saved: &u64| {
                let may_be_here = file_system(*saved) == number || !settled.contains(&number);
                may_be_here && !listed.contains(saved) && !changed.contains_key(saved)
            };
            let saved = same_in(&self.identities, identity).find(is_free).or_else(|| {
                let before = files.earlier_identities(file).into_iter();
                let saved = before.flat_map(|it| self.identities.range(elsewhere(it)));
                saved.map(|(saved, _)| *saved).find(is_free)
            });
            let Some(saved) = saved else { continue };
            if file_system(saved) != number {
                numbers.insert(file_system(saved), number);
            }
            if !elsewhere(identity).contains(&saved) {
                changed.extend([(saved, identity), (had_number(saved), had_number(identity))]);
            }
        }
        if numbers.is_empty() && changed.is_empty() {
            return;
        }
        // A new number also holds for files that are away at the moment.
        let present = |saved: u64| match (changed.get(&saved), numbers.get(&file_system(saved))) {
            (Some(identity), _) => *identity,
            (None, Some(number)) if !listed.contains(&saved) => identity::identity(saved, *number),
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
            let is_of_log =
                LogName::suffixed(&file.path).is_some_and(|LogName { log, age, .. }| {
                    let log = log.as_str();
                    // A rotation adds a file only in front of the others. But it may have
                    // compressed one, and a person may have expanded one.
                    let is_rotated =
                        !is_listed.contains(&of_path(log)) || replaced.contains(&of_path(log));
                    let is_expanded =
                        compressed(&file.path).any(|path| is_there(&path) || was_there(&path));
                    let may_be_new = before.is_none() && !is_expanded;
                    let is_new = may_be_new
                        && known.get(plain(log)).is_some_and(
                            |[(oldest, first), (youngest, last)]| {
                                if !age.is_older(youngest) {
                                    return false;
                                }
                                // If the program counts up, a rotation gives its file the highest
                                // number. A file with a date does not tell the direction.
                                let is_next = is_rotated
                                    && matches!(age, Age::Counter(_))
                                    && is_written_after(&file.path, last, files)
                                    && !(oldest.is_older(youngest)
                                        && is_written_after(last, first, files));
                                !is_next
                            },
                        );
                    // At the start of the job, the partition of the log reads all of them.
                    let may_be_foreign = may_be_new && now != UNKNOWN;
                    is_there(log) && !is_new && !(may_be_foreign && is_foreign(&file, log, files))
                });
            let is_copy = before.is_some_and(|before| is_there(before) || was_there(before));
            if !capabilities(&file.path).keeps_identity || !is_of_log && !is_copy {
                let is_file = file.identity >= IDENTITY_MIN && file.len != ONCE;
                let is_one = owner.is_some() || patterns.have_log_of(&file.path);
                let is_alone = is_file && is_one;
                if is_alone || LogName::numbered(&file.path).is_some() {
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
            let is_numbered = LogName::numbered(&file.path).is_some();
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
            let Some(LogName { log, age, .. }) = LogName::suffixed(&file.path) else { continue };
            let this = || (age.clone(), file.path.clone());
            match known.get_mut(plain(&log)) {
                None => {
                    known.insert(plain(&log).to_owned(), [this(), this()]);
                }
                Some([oldest, _]) if age < oldest.0 => *oldest = this(),
                Some([_, youngest]) if youngest.0 < age => *youngest = this(),
                Some(_) => {}
            }
        }
        known
    }

    /// Who reads the new files that have a number before their extension, if their logs are there.
    /// The keys are the identities of the files.
    fn owners(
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
        let new = found
            .iter()
            .filter(|file| capabilities(&file.path).keeps_identity && self.is_news(file));
        let new = new.filter_map(|file| Some((file, LogName::numbered(&file.path)?)));
        let new: Vec<(&FileInfo, LogName)> =
            new.filter(|(file, name)| is_beside(file, &name.log)).collect();
        if new.is_empty() {
            return BTreeMap::new();
        }
        // Whether each name still has the file that it had.
        let names: BTreeMap<u64, bool> =
            found.iter().map(|file| (of_path(&file.path), is_known(file))).collect();
        let is_before_start = now == UNKNOWN;
        let at = if is_before_start { Time::ZERO } else { now };
        let (mut owners, mut logs) = (BTreeMap::new(), BTreeMap::new());
        for (file, name) in new {
            let (mark, LogName { log, age, is_compressed, .. }) = (name.mark(), name);
            let owner = match folders.log_of(&file.path, at, files) {
                Ok(None) => None,
                // Each file that is there at the start has a partition of its own. A file with a
                // date keeps its name, so its partition is like any other.
                _ if is_before_start => {
                    (!is_compressed && matches!(age, Age::Counter(_))).then_some(Owner::Itself)
                }
                Err(_) => Some(Owner::Unknown),
                Ok(Some(_)) => {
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
        for file in found.iter().filter(|file| capabilities(&file.path).keeps_identity) {
            let Some(name) = LogName::numbered(&file.path) else { continue };
            let log = of_path(&name.log);
            let has_partition = self.paths.has(log, Fact::HasPartition);
            if !has_partition && !is_listed.contains(&log) {
                continue;
            }
            let is_known = self.identities.contains_key(&file.identity);
            let is_first = self.identities.insert(had_number(file.identity), now).is_none();
            if has_partition && is_known && is_first {
                logs.extend(name.mark().map(|mark| (log, mark)));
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
        let alike = log.rotated().iter().filter(|log| log.mark() == mark);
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
        // The partition of the log lists the folder before it continues with the log's present
        // file. It leaves out what gets a name there after that.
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
            // The partition of this name may continue with the file.
            None => {
                let is_apart = is_new_name || self.paths.has(of_path(&file.path), Fact::BesideLog);
                is_apart.then_some(Owner::Itself)
            }
        }
    }

    /// Leaves a new file to the partition of its log, or to the next list.
    fn leave_to(&mut self, owner: Owner, file: &FileInfo) {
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

    /// The tail for a new file. `None` if the file has to wait for the next list.
    pub(crate) fn new_tail<F: Faults>(
        &mut self,
        new: &New,
        patterns: &Patterns,
        folders: &mut ListingCache,
        cx: &mut SourceContext<'_>,
    ) -> Option<Tail> {
        let New { ref file, read, is_alone, .. } = *new;
        let mut tail = if is_alone {
            Tail::alone(&file.path, file.identity)
        } else {
            Tail::new(&new.name(), &file.path)
        };
        tail.polling.note_data(cx.now);
        if capabilities(&file.path).keeps_identity && !is_alone {
            let log = folders.log(&file.path, Some(file), cx.now, cx.files);
            // If its folder has not been listed yet, the file is looked at again with the next list
            // of the patterns.
            let Ok(mut log) = log else { return None };
            log.keep_own(patterns, None, false, Some(file));
            // Rotated files that have or had a partition were read there.
            let rotated = log.rotated();
            let last = rotated.iter().rposition(|log| self.is_old(&log.file));
            if let Some(last) = last {
                tail.history.set_before(log.before(last + 1));
            }
            // The log had a partition, and has got more lines before it was rotated. A file with a
            // number before its extension gets one again.
            if let Some(last) = last.filter(|_| read.is_none() && !log.is_numbered)
                && let Some(read) = self.was_read(&rotated[last].file)
                && read.len != rotated[last].file.len
                && tail.resume(&rotated[last].file, read, cx.files)
            {
                tail.history.set_before(log.before(last));
                self.resume(rotated[last].file.identity);
            } else if read.is_none()
                && folders.has(&file.path, file.identity)
                && !F::has(Fault::BeginAtEnd)
            {
                let first = || log.first(patterns, Some(file));
                tail.begin_with(&log, last.map_or_else(first, |last| last + 1));
            }
        }
        if let Some(read) = read {
            if !tail.resume(file, read, cx.files) {
                return None;
            }
            tail.history.begin();
            self.resume(file.identity);
        }
        Some(tail)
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
    pub(crate) fn new(known: DiscoveredFiles) -> Self {
        Self { known, lister: Lister::default(), done: false }
    }
}

/// True if a new file with the name of a rotated one belongs to another program: it was created
/// after the last change of its log, and is not a copy that is still being made.
fn is_foreign(file: &FileInfo, log: &str, files: &mut dyn Files) -> bool {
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
