//! The files of a folder at one moment, and those among them that make up a log.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::time::Duration;

use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::time::Time;

use super::names::{Age, LogName, Style, above, plain, uncompressed};
use super::patterns::Patterns;
use crate::files::text::access::{bytes_at, is_written_after};
use crate::fs::identity::{earlier, elsewhere, is_of, is_of_restored, same_in};

/// How long the list of a folder is used, so that many logs of one folder can rotate together. It
/// is far shorter than the time between two rotations.
const LISTED_FOR: Duration = Duration::from_millis(100);

/// Where Linux has the name of a machine or a container, and a number that it draws when it starts.
/// Machines can have the same name, and the containers of a machine have the same number.
pub(super) const MACHINE: [&str; 2] =
    ["/proc/sys/kernel/hostname", "/proc/sys/kernel/random/boot_id"];
/// Each of them has at most this many bytes.
const MACHINE_BYTES: usize = 64;

/// The endings of compressed files that a source cannot read.
const UNREADABLE: [&str; 3] = [".xz", ".lz4", ".Z"];

/// A file of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogFile {
    pub(crate) file: FileInfo,
    /// Compressed files are complete, and they have another identity than before.
    pub(crate) is_compressed: bool,
}

impl LogFile {
    pub(crate) const fn plain(file: FileInfo) -> Self {
        Self { file, is_compressed: false }
    }

    /// A file whose name says whether it is compressed.
    pub(crate) fn named(file: FileInfo) -> Self {
        Self { is_compressed: uncompressed(&file.path).is_some(), file }
    }

    /// The path of the file before it was compressed.
    fn plain_name(&self) -> &str {
        uncompressed(&self.file.path).unwrap_or(&self.file.path)
    }

    /// The mark in front of the number before its extension.
    pub(crate) fn mark(&self) -> Option<char> {
        LogName::parse(&self.file.path)?.mark()
    }

    /// True if the file is compressed in a way that a source cannot read.
    pub(crate) fn is_unreadable(&self) -> bool {
        UNREADABLE.iter().any(|suffix| self.file.path.ends_with(suffix))
    }
}

/// The files of a log in the order in which they were written.
#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    /// The rotated files, and then the one that has the log's name, if there is one.
    pub(crate) files: Vec<LogFile>,
    /// How many of them have a date in their names. Those with another number follow.
    dated: usize,
    /// How many of them are rotated.
    rotated: usize,
    /// True if the rotated files have their numbers or dates before the extension. Other programs
    /// can write to files with such names.
    pub(crate) is_numbered: bool,
}

impl Log {
    /// `log` are the rotated files in the order of their names; `here` is the one that has the
    /// log's name.
    fn new(log: &[(Age, LogFile)], here: Option<&FileInfo>, files: &mut dyn Files) -> Self {
        let dated = log.partition_point(|(age, _)| matches!(age, Age::Date(..)));
        let mut found: Vec<LogFile> = log.iter().map(|(_, file)| file.clone()).collect();
        in_order(&mut found[dated..], files);
        let rotated = found.len();
        let here = here.filter(|here| found.iter().all(|it| it.file.identity != here.identity));
        found.extend(here.cloned().map(LogFile::plain));
        Self { files: found, dated, rotated, is_numbered: false }
    }

    /// True if the rotated files have dates before their extension. They keep such names.
    pub(crate) const fn is_dated(&self) -> bool {
        self.is_numbered && self.dated > 0
    }

    /// Leaves out files with a number before their extension that can be those of other programs.
    /// They are this log's own if it `is_renumbered`, which means that their mark is known, if the
    /// file that its partition has `read` is one of them, or if some are compressed.
    pub(crate) fn keep_own(
        &mut self,
        patterns: &Patterns,
        read: Option<u64>,
        is_renumbered: bool,
        here: Option<&FileInfo>,
    ) {
        if !self.is_numbered || is_renumbered {
            return;
        }
        let has_compressed = || self.rotated().iter().any(|log| log.is_compressed);
        let is_own = match read {
            // The partition is new, and remembers them.
            None => self.may_have_old(patterns),
            Some(read) => self.has(read) || has_compressed() && self.may_have_old(patterns),
        };
        if !is_own {
            self.leave_out_rotated(here);
        }
    }

    /// The mark of the rotated file with this identity.
    pub(crate) fn mark(&self, identity: u64) -> Option<char> {
        let log = self.rotated().iter().find(|log| log.file.identity == identity)?;
        log.mark()
    }

    /// The mark of the compressed files, if all have the same one. Other programs do not compress
    /// the files to which they write.
    pub(crate) fn compressed_mark(&self) -> Option<char> {
        let compressed = self.rotated().iter().filter(|log| log.is_compressed);
        let mut marks = compressed.map(LogFile::mark);
        let mark = marks.next()?;
        if marks.all(|it| it == mark) { mark } else { None }
    }

    /// Leaves out rotated files with another mark: those of other programs.
    pub(crate) fn keep_mark(&mut self, mark: char, files: &mut dyn Files) {
        let here = self.files.split_off(self.rotated);
        self.files.retain(|log| log.mark() == Some(mark));
        self.rotated = self.files.len();
        self.dated = self.dated.min(self.rotated);
        in_order(&mut self.files[self.dated..], files);
        self.files.extend(here);
    }

    /// True if the patterns stand for one of the rotated files, whether it is compressed or not.
    pub(crate) fn is_followed(&self, patterns: &Patterns) -> bool {
        self.rotated().iter().any(|log| patterns.stand_for(log.plain_name()))
    }

    /// True if the names alone let these files count as old ones of the log: they have dates, or
    /// the patterns stand for some of them.
    pub(crate) fn may_have_old(&self, patterns: &Patterns) -> bool {
        self.is_dated() || self.is_followed(patterns)
    }

    /// The index of the file with which a new partition begins, if no other one has read a file of
    /// this log. `here` is the file that has the log's name.
    pub(crate) fn first(&self, patterns: &Patterns, here: Option<&FileInfo>) -> usize {
        let is_first = |log: &LogFile| {
            // Files with a number or a date before their extension have partitions of their own.
            let is_input = !self.is_numbered && patterns.stand_for(&log.file.path);
            is_input || here.is_some_and(|here| here.identity == log.file.identity)
        };
        self.files.iter().position(is_first).unwrap_or(self.files.len())
    }

    /// Leaves all files out but the one that has the log's name.
    pub(crate) fn leave_out_rotated(&mut self, here: Option<&FileInfo>) {
        let files = here.cloned().map(LogFile::plain).into_iter().collect();
        *self = Self { files, ..Self::default() };
    }

    /// Keeps to the order in which a partition has read some of these files, the last one last. The
    /// times of files do not always tell it: they change when a person saves an old one.
    pub(crate) fn keep_order(&mut self, read: impl IntoIterator<Item = u64>) {
        let numbered = &mut self.files[self.dated..self.rotated];
        let index = |identity: u64| numbered.iter().position(|log| log.file.identity == identity);
        let indexes: Vec<usize> = read.into_iter().filter_map(index).collect();
        if let [.., before, last] = indexes[..]
            && before > last
        {
            numbered.reverse();
        }
    }

    /// Takes the highest number for that of the youngest file, for a seeded bug.
    pub(crate) fn reverse_numbers(&mut self) {
        self.files[self.dated..self.rotated].reverse();
    }

    pub(crate) fn rotated(&self) -> &[LogFile] {
        &self.files[..self.rotated]
    }

    /// True if one of the rotated files has this identity.
    pub(crate) fn has(&self, identity: u64) -> bool {
        self.rotated().iter().any(|log| log.file.identity == identity)
    }

    /// The identities of the files before one of them.
    pub(crate) fn before(&self, number: usize) -> impl Iterator<Item = u64> {
        self.rotated().iter().take(number).map(|log| log.file.identity)
    }
}

/// The files of one folder.
#[derive(Default)]
struct Folder {
    files: BTreeMap<u64, FileInfo>,
    /// The present identities by those that the first release of Gear saved. This is made for the
    /// first file that is not found otherwise.
    earlier: OnceCell<BTreeMap<u64, u64>>,
    /// The same for [`Files::earlier_identities`].
    asked: OnceCell<BTreeMap<u64, u64>>,
    /// The rotated files by the name of their log.
    logs: BTreeMap<String, Vec<(Age, LogFile)>>,
    /// The same for the files that have a number before their extension.
    numbered: BTreeMap<String, Vec<(Age, LogFile)>>,
    /// Which of all lists this is.
    number: u64,
}

impl Folder {
    fn new(found: Vec<FileInfo>) -> Self {
        let mut folder = Self::default();
        for file in found {
            if let Some(name) = LogName::parse(&file.path).filter(|it| it.style != Style::OnlyOld) {
                let logs = if name.style == Style::Suffix {
                    &mut folder.logs
                } else {
                    &mut folder.numbered
                };
                let entry = (name.age, LogFile::named(file.clone()));
                logs.entry(plain(&name.log).to_owned()).or_default().push(entry);
            }
            folder.files.insert(file.identity, file);
        }
        // A file that has old ones such as `app.log.1` is a log, and these are all of its old ones.
        let logs = &folder.logs;
        folder.numbered.retain(|log, files| {
            files.retain(|(_, file)| !logs.contains_key(plain(&file.file.path)));
            // If some have dates, those with other numbers are the files of other programs.
            let is_dated = |(age, _): &(Age, LogFile)| matches!(age, Age::Date(..));
            if files.iter().any(is_dated) {
                files.retain(is_dated);
            }
            !files.is_empty() && !logs.contains_key(log)
        });
        for log in folder.logs.values_mut().chain(folder.numbered.values_mut()) {
            let order = |(age, log): &(Age, LogFile)| {
                (age.clone(), log.plain_name().to_owned(), log.is_compressed)
            };
            log.sort_by_cached_key(order);
            // While a file is being compressed, both forms are there.
            log.dedup_by(|(_, later), (_, log)| later.plain_name() == log.plain_name());
        }
        folder
    }
}

/// What is beside the logs that a reader follows.
#[derive(Default)]
pub(crate) struct ListingCache {
    folders: BTreeMap<String, Folder>,
    since: Time,
    /// For how long the lists are used beyond [`LISTED_FOR`]: as long as it took to make them.
    longer: Duration,
    /// How many lists have been begun.
    lists: u64,
    /// The lists that a slow file system has not finished yet, by folder.
    begun: BTreeMap<String, Begun>,
    /// True if the caller waits until a slow file system has finished a list.
    blocks: bool,
    /// The number of this machine, once it was needed.
    machine: Option<u64>,
}

/// A list that is not finished.
#[derive(Clone, Copy, Debug)]
struct Begun {
    number: u64,
    /// How long it has been waited for. Pauses in which it was not needed do not count.
    waited: Duration,
    /// When it was asked for last.
    asked: Time,
}

/// A longer time between two requests for a list is a pause.
const ASKED_AGAIN: Duration = Duration::from_secs(1);

impl ListingCache {
    /// For the start of a job, which waits for slow folders. A task reads other files meanwhile.
    pub(crate) fn at_start() -> Self {
        Self { blocks: true, ..Self::default() }
    }

    /// A number that stands for this machine. It is lower than any identity of a file.
    pub(crate) fn machine(&mut self, files: &mut dyn Files) -> u64 {
        *self.machine.get_or_insert_with(|| {
            let read = |path| bytes_at(path, 0, MACHINE_BYTES, files).unwrap_or_default();
            crc32c::crc32c(&MACHINE.map(read).concat()).into()
        })
    }

    /// The files of a log; `here` is the one that has its name, and was looked at before. A file
    /// that has been renamed since is listed once.
    pub(crate) fn log(
        &mut self,
        path: &str,
        here: Option<&FileInfo>,
        now: Time,
        files: &mut dyn Files,
    ) -> Result<Log, IoError> {
        let folder = self.folder(path, now, files)?;
        let path = plain(path);
        if let Some(numbered) = folder.numbered.get(path) {
            return Ok(Log { is_numbered: true, ..Log::new(numbered, here, files) });
        }
        let log = folder.logs.get(path).map(Vec::as_slice).unwrap_or_default();
        Ok(Log::new(log, here, files))
    }

    /// The files of a log that has a number itself, such as `app.0.log`, from the last list of its
    /// folder. `None` unless the file that its partition has `read` is an old one now, such as
    /// `app.1.log`.
    pub(crate) fn log_with_number(
        &self,
        path: &str,
        here: Option<&FileInfo>,
        read: u64,
        files: &mut dyn Files,
    ) -> Option<Log> {
        let LogName { log, age, .. } = LogName::numbered(path)?;
        let found = self.folders.get(above(path))?.numbered.get(plain(&log))?;
        let old = &found[..found.partition_point(|(other, _)| *other < age)];
        let is_old = old.iter().any(|(_, log)| log.file.identity == read);
        is_old.then(|| Log { is_numbered: true, ..Log::new(old, here, files) })
    }

    /// Lists each folder again when it is needed next.
    pub(crate) fn expire(&mut self) {
        self.folders.clear();
    }

    /// The log of which a file such as `app.1.log` is an old one: see [`Self::listed_log_of`].
    pub(crate) fn log_of(
        &mut self,
        path: &str,
        now: Time,
        files: &mut dyn Files,
    ) -> Result<Option<String>, IoError> {
        self.folder(path, now, files)?;
        Ok(self.listed_log_of(path))
    }

    /// The log of which a file is an old one if that log is there: `app.log` for `app.1.log`.
    /// `None` if one of the two has old files such as `app.log.1`, because each is a log then.
    pub(crate) fn listed_log_of(&self, path: &str) -> Option<String> {
        let (log, folder) = (LogName::numbered(path)?.log, self.folders.get(above(path))?);
        let is_rotated = |path: &str| folder.logs.contains_key(plain(path));
        (!is_rotated(&log) && !is_rotated(path)).then_some(log)
    }

    /// The file in the last list of the folder of this path that has this identity.
    pub(crate) fn find(&self, path: &str, identity: u64) -> Option<&FileInfo> {
        self.folders.get(above(path))?.files.get(&identity)
    }

    /// The compressed files in the last list of a folder that can have the content of an old file
    /// which had this path, the youngest first. The number of an old file `may_change`.
    pub(crate) fn compressed(&self, path: &str, may_change: bool) -> Vec<&LogFile> {
        let name = LogName::parse(path).filter(|name| name.style != Style::OnlyOld);
        let Some((folder, name)) = self.folders.get(above(path)).zip(name) else {
            return Vec::new();
        };
        let logs = if name.style == Style::Suffix { &folder.logs } else { &folder.numbered };
        let is_moved = name.mark().is_some() && matches!(name.age, Age::Counter(_));
        let can_be =
            |age: &Age| if is_moved { may_change && *age <= name.age } else { *age == name.age };
        let found = logs.get(plain(&name.log)).into_iter().flatten().rev();
        let found =
            found.filter(|(age, it)| it.is_compressed && !it.is_unreadable() && can_be(age));
        found.map(|(_, file)| file).collect()
    }

    fn folder(&mut self, path: &str, now: Time, files: &mut dyn Files) -> Result<&Folder, IoError> {
        if now >= self.next_list() {
            self.folders.clear();
            (self.since, self.longer) = (now, Duration::ZERO);
        }
        let name = above(path);
        if !self.folders.contains_key(name) {
            let new = Begun { number: self.lists + 1, waited: Duration::ZERO, asked: now };
            let Begun { number, waited, asked } = self.begun.remove(name).unwrap_or(new);
            let waited = waited + now.since(asked).min(ASKED_AGAIN);
            self.lists = self.lists.max(number);
            let found = if self.blocks { files.beside_blocking(path) } else { files.beside(path) };
            let found = match found {
                Err(error) if error.kind == IoErrorKind::Unavailable => {
                    self.begun.insert(name.to_owned(), Begun { number, waited, asked: now });
                    return Err(error);
                }
                // There is none, or it may not be listed.
                found => found.unwrap_or_default(),
            };
            self.longer = self.longer.max(waited);
            let folder = Folder { number, ..Folder::new(found) };
            self.folders.insert(name.to_owned(), folder);
        }
        Ok(&self.folders[name])
    }

    /// The present identity of a file in the folder of this path. Its file system may have had
    /// another number when this one was saved. If the file is not there, the identity stays.
    pub(crate) fn present(&self, path: &str, here: Option<&FileInfo>, saved: u64) -> u64 {
        let Some(folder) = self.folders.get(above(path)) else { return saved };
        if folder.files.contains_key(&saved) {
            return saved;
        }
        // The name of a log can be a link to a file in another folder.
        if let Some(here) = here.filter(|here| is_of(saved, here)) {
            return here.identity;
        }
        let same = same_in(&folder.files, saved).next();
        let all = || folder.files.values().map(|file| (earlier(file), file.identity)).collect();
        same.or_else(|| folder.earlier.get_or_init(all).get(&saved).copied()).unwrap_or(saved)
    }

    /// The present identity for one that [`Self::present`] does not find, and that an earlier
    /// release may have saved. This costs a request for each file of the folder, once for a list.
    pub(crate) fn present_of_restored(
        &self,
        path: &str,
        here: Option<&FileInfo>,
        saved: u64,
        files: &mut dyn Files,
    ) -> u64 {
        let folder = self.folders.get(above(path));
        let Some(folder) = folder.filter(|it| !it.files.contains_key(&saved)) else { return saved };
        if let Some(here) = here.filter(|here| is_of_restored(saved, here, files)) {
            return here.identity;
        }
        let asked = folder.asked.get_or_init(|| {
            let mut asked = BTreeMap::new();
            for file in folder.files.values() {
                let before = files.earlier_identities(file).into_iter();
                asked.extend(before.map(|before| (before, file.identity)));
            }
            asked
        });
        asked.range(elsewhere(saved)).next().map_or(saved, |(_, identity)| *identity)
    }

    /// True if the list of the folder of this path has any file.
    pub(crate) fn has_files(&self, path: &str) -> bool {
        self.folders.get(above(path)).is_some_and(|folder| !folder.files.is_empty())
    }

    /// When the folders are listed again at the earliest.
    pub(crate) fn next_list(&self) -> Time {
        self.since + LISTED_FOR + self.longer
    }

    /// How many lists have been begun.
    pub(crate) const fn lists(&self) -> u64 {
        self.lists
    }

    /// True if the list of the folder of this path is younger than the first `lists` lists.
    pub(crate) fn is_younger(&self, path: &str, lists: u64) -> bool {
        self.folders.get(above(path)).is_some_and(|folder| folder.number > lists)
    }

    /// True if the list of the folder of this path has this file.
    pub(crate) fn has(&self, path: &str, identity: u64) -> bool {
        self.find(path, identity).is_some()
    }
}

/// Reverses files if the youngest one is the first. Some programs give the highest number to the
/// youngest file, as Log4j 2 does.
fn in_order(found: &mut [LogFile], files: &mut dyn Files) {
    if let [first, .., last] = &*found
        && is_written_after(&first.file.path, &last.file.path, files)
    {
        found.reverse();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_being_compressed_is_one_file() {
        let file = |path: &str, identity| {
            let path = path.to_owned();
            FileInfo { path, len: 1, identity, version: 0 }
        };
        let found = vec![file("a.1", 1), file("a.1.gz", 2), file("a.2.gz", 3), file("a", 4)];
        let identities = |log: &[(Age, LogFile)]| -> Vec<u64> {
            log.iter().map(|(_, log)| log.file.identity).collect()
        };
        assert_eq!(identities(&Folder::new(found).logs["a"]), [3, 1]);
        let found = vec![file("a1.log", 1), file("a-1.log.gz", 2), file("a-1.log", 3)];
        assert_eq!(identities(&Folder::new(found).numbered["a.log"]), [3, 1]);
    }
}
