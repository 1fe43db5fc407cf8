//! The files of a log: the rotated ones, which have a counter or a date at the end of their name or
//! before its extension, and the one that is being written.

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::time::Time;

use super::bytes_at;
use super::identity::{earlier, elsewhere, is_of};
use super::only_old::is_only_old;
use crate::files::source::patterns::Patterns;
use crate::hdfs::is_hdfs;

/// How long the list of a folder is used, so that many logs of one folder can rotate together. It
/// is far shorter than the time between two rotations.
const LISTED_FOR: Duration = Duration::from_millis(100);

/// How often the start of a job asks whether a slow file system has listed a folder.
const LIST_POLL: Duration = Duration::from_millis(2);
/// How often it asks, for all folders together. This takes about a minute.
const LIST_POLLS_MAX: u32 = 30_000;

/// Where Linux has the name of a machine or a container, and a number that it draws when it starts.
/// Machines can have the same name, and the containers of a machine have the same number.
pub(super) const MACHINE: [&str; 2] =
    ["/proc/sys/kernel/hostname", "/proc/sys/kernel/random/boot_id"];
/// Each of them has at most this many bytes.
const MACHINE_BYTES: usize = 64;

/// A counter in the name of a rotated file has at most this many digits.
const COUNTER_DIGITS: usize = 4;
/// A number before an extension has at most this many digits. The port of a server has more.
const NUMBER_DIGITS: usize = 3;
/// What can be between the name of a log and the number or date of an old file; `0` stands for
/// nothing. Each program always writes the same mark.
pub(crate) const MARKS: [char; 4] = ['.', '-', '_', '0'];
/// One of the numbers before an extension is at least this high if they are a date. Those of an
/// address are lower.
const YEAR_MIN: u64 = 1_900;
/// A date in the name of a rotated file has at least this many digits.
const DATE_DIGITS: usize = 8;
/// What compressors add to the name of a rotated file.
const COMPRESSED: [&str; 6] = [".gz", ".zst", ".bz2", ".xz", ".lz4", ".Z"];
/// Those of them that a source cannot read.
const UNREADABLE: [&str; 3] = [".xz", ".lz4", ".Z"];

/// The order of rotated files; the oldest is the lowest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Age {
    /// `app.log-20240102` or `app.log.2024-01-02.10`: its numbers, and the text that has them.
    Date(Vec<u64>, String),
    /// `app.log.1`, which is younger than `app.log.2` unless their times say otherwise.
    Counter(Reverse<u32>),
}

impl Age {
    fn has_year(&self) -> bool {
        matches!(self, Self::Date(numbers, _) if numbers.iter().any(|it| *it >= YEAR_MIN))
    }

    /// True if one file was written before another one, and their names show that.
    pub(crate) fn is_older(&self, than: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(than) && self < than
    }
}

/// The names that a file can have when it is compressed.
pub(crate) fn compressed(path: &str) -> impl Iterator<Item = String> {
    COMPRESSED.iter().map(move |suffix| format!("{path}{suffix}"))
}

/// The name that a file had before it was compressed. `None` if it is not compressed.
pub(crate) fn uncompressed(path: &str) -> Option<&str> {
    COMPRESSED.iter().find_map(|suffix| path.strip_suffix(suffix))
}

/// The name that a rotated file had when it was written, and its age. `None` if the name is not
/// that of a rotated file.
pub(crate) fn rotated(path: &str) -> Option<(&str, Age)> {
    let path = uncompressed(path).unwrap_or(path);
    let is_suffix = |byte: u8| byte.is_ascii_digit() || b"-._:T".contains(&byte);
    let digits = |text: &str| text.bytes().filter(u8::is_ascii_digit).count();
    if let Some((base, counter)) = path.rsplit_once('.')
        && (1..=COUNTER_DIGITS).contains(&counter.len())
        && digits(counter) == counter.len()
        && !base.is_empty()
        && !base.ends_with(|last: char| last.is_ascii_digit() || last == '/')
    {
        return Some((base, Age::Counter(Reverse(counter.parse().ok()?))));
    }
    let from = path.len() - path.bytes().rev().take_while(|byte| is_suffix(*byte)).count();
    let (base, date) = path.split_at(from);
    let is_date = date.starts_with(['-', '.', '_']) && digits(date) >= DATE_DIGITS;
    let is_name = !base.is_empty() && !base.ends_with('/');
    let numbers = date.split(|c: char| !c.is_ascii_digit());
    let numbers = numbers.filter_map(|number| number.parse::<u64>().ok());
    (is_date && is_name && date.ends_with(|last: char| last.is_ascii_digit()))
        .then(|| (base, Age::Date(numbers.collect(), date.to_owned())))
}

/// The log of which a file can be an old one because it has a number or a date before its
/// extension, and the file's age. For `app.1.log`, `app-1.log`, `app1.log` and
/// `app-2024-01-02.1.log` it is `app.log`. Other programs can also write to files with such names.
pub(crate) fn numbered(path: &str) -> Option<(String, Age)> {
    let (stem, extension) = uncompressed(path).unwrap_or(path).rsplit_once('.')?;
    let is_extension = extension.starts_with(|first: char| first.is_ascii_alphabetic())
        && !extension.contains('/');
    if !is_extension || rotated(path).is_some() {
        return None;
    }
    let dated = rotated(stem).filter(|(_, age)| age.has_year());
    let (log, age) = dated.or_else(|| counted(stem))?;
    Some((format!("{log}.{extension}"), age))
}

/// Which of the [`MARKS`] is in the name of a file that can be an old one.
pub(crate) fn mark_of(path: &str) -> Option<char> {
    let (log, _) = numbered(path)?;
    let (name, _) = log.rsplit_once('.')?;
    let mark = path[name.len()..].chars().next()?;
    Some(if mark.is_ascii_digit() { '0' } else { mark })
}

/// The name before a number, and the age that the number gives.
fn counted(name: &str) -> Option<(&str, Age)> {
    let log = name.trim_end_matches(|c: char| c.is_ascii_digit());
    let number = &name[log.len()..];
    let mark = log.chars().next_back().filter(|last| MARKS.contains(last));
    let log = mark.and_then(|mark| log.strip_suffix(mark)).unwrap_or(log);
    // `app.1.2.log` has a version in its name.
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let parts = mark.and_then(|mark| log.rsplit_once(mark));
    let has_version = parts.is_some_and(|(_, last)| is_number(last));
    let is_name = !log.is_empty() && !log.ends_with('/') && !has_version;
    let is_short = (1..=NUMBER_DIGITS).contains(&number.len());
    (is_name && is_short).then_some((log, Age::Counter(Reverse(number.parse().ok()?))))
}

/// The log of a rotated file and the file's age, if the patterns of a source stand for the log too.
pub(crate) fn followed_log<'a>(patterns: &Patterns, path: &'a str) -> Option<(&'a str, Age)> {
    rotated(path).filter(|(log, _)| patterns.stand_for(log))
}

/// True for a rotated file that is not compressed, if the source follows its log too.
pub(crate) fn is_one_of_log(patterns: &Patterns, path: &str) -> bool {
    let is_old = || followed_log(patterns, path).is_some() || is_only_old(patterns, path);
    !is_hdfs(path) && uncompressed(path).is_none() && is_old()
}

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
        mark_of(&log.file.path)
    }

    /// The mark of the compressed files, if all have the same one. Other programs do not compress
    /// the files to which they write.
    pub(crate) fn compressed_mark(&self) -> Option<char> {
        let compressed = self.rotated().iter().filter(|log| log.is_compressed);
        let mut marks = compressed.map(|log| mark_of(&log.file.path));
        let mark = marks.next()?;
        if marks.all(|it| it == mark) { mark } else { None }
    }

    /// Leaves out rotated files with another mark: those of other programs.
    pub(crate) fn keep_mark(&mut self, mark: char, files: &mut dyn Files) {
        let here = self.files.split_off(self.rotated);
        self.files.retain(|log| mark_of(&log.file.path) == Some(mark));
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

    /// The place of the file with which a new partition begins, if no other one has read a file of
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
        let place = |identity: u64| numbered.iter().position(|log| log.file.identity == identity);
        let places: Vec<usize> = read.into_iter().filter_map(place).collect();
        if let [.., before, last] = places[..]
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
    /// The present identities by those that earlier versions of Gear saved. This is made for the
    /// first file that is not found otherwise.
    earlier: OnceCell<BTreeMap<u64, u64>>,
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
            if let Some((log, age)) = rotated(&file.path) {
                let entry = (age, LogFile::named(file.clone()));
                folder.logs.entry(plain(log).to_owned()).or_default().push(entry);
            } else if let Some((log, age)) = numbered(&file.path) {
                let entry = (age, LogFile::named(file.clone()));
                folder.numbered.entry(plain(&log).to_owned()).or_default().push(entry);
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
    /// How often the caller may still be held up because a list is not finished.
    polls: u32,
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

/// A longer time between two questions for a list is a pause.
const ASKED_AGAIN: Duration = Duration::from_secs(1);

impl ListingCache {
    /// For the start of a job, which waits for slow folders. A task reads other files meanwhile.
    pub(crate) fn at_start() -> Self {
        Self { polls: LIST_POLLS_MAX, ..Self::default() }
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
        let (log, age) = numbered(path)?;
        let found = self.folders.get(above(path))?.numbered.get(plain(&log))?;
        let old = &found[..found.partition_point(|(other, _)| *other < age)];
        let is_old = old.iter().any(|(_, log)| log.file.identity == read);
        is_old.then(|| Log { is_numbered: true, ..Log::new(old, here, files) })
    }

    /// The log of which a file is an old one if that log is there: `app.log` for `app.1.log`.
    /// `None` if one of the two has old files such as `app.log.1`, because each is a log then.
    pub(crate) fn log_of(
        &mut self,
        path: &str,
        now: Time,
        files: &mut dyn Files,
    ) -> Result<Option<String>, IoError> {
        let Some((log, _)) = numbered(path) else { return Ok(None) };
        let folder = self.folder(path, now, files)?;
        let is_rotated = |path: &str| folder.logs.contains_key(plain(path));
        Ok((!is_rotated(&log) && !is_rotated(path)).then_some(log))
    }

    /// Lists each folder again when it is needed next.
    pub(crate) fn expire(&mut self) {
        self.folders.clear();
    }

    /// The file beside this path that has this identity, whatever its name is.
    pub(crate) fn find(
        &mut self,
        path: &str,
        identity: u64,
        now: Time,
        files: &mut dyn Files,
    ) -> Result<Option<FileInfo>, IoError> {
        Ok(self.folder(path, now, files)?.files.get(&identity).cloned())
    }

    /// The compressed files in the last list of a folder that can have the content of an old file
    /// which had this path, the youngest first. The number of an old file `may_change`.
    pub(crate) fn compressed(&self, path: &str, may_change: bool) -> Vec<LogFile> {
        let Some(folder) = self.folders.get(above(path)) else { return Vec::new() };
        let (files, age, is_numbered) = match (rotated(path), numbered(path)) {
            (Some((log, age)), _) => (folder.logs.get(plain(log)), age, false),
            (None, Some((log, age))) => (folder.numbered.get(plain(&log)), age, true),
            (None, None) => return Vec::new(),
        };
        let is_moved = is_numbered && matches!(age, Age::Counter(_));
        let can_be =
            |other: &Age| if is_moved { may_change && *other <= age } else { *other == age };
        let is_one = |(other, log): &&(Age, LogFile)| {
            log.is_compressed && !log.is_unreadable() && can_be(other)
        };
        let found = files.into_iter().flatten().rev().filter(is_one);
        found.map(|(_, log)| log.clone()).collect()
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
            let mut found = files.beside(path);
            while let Err(error) = &found
                && error.kind == IoErrorKind::Unavailable
                && self.polls > 0
            {
                self.polls -= 1;
                thread::sleep(LIST_POLL);
                found = files.beside(path);
            }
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
        let same = folder.files.range(elsewhere(saved)).next().map(|(identity, _)| *identity);
        let all = || folder.files.values().map(|file| (earlier(file), file.identity)).collect();
        same.or_else(|| folder.earlier.get_or_init(all).get(&saved).copied()).unwrap_or(saved)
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
        self.folders.get(above(path)).is_some_and(|folder| folder.files.contains_key(&identity))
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

/// True if a file was written to after another one. False if the file system does not tell.
pub(crate) fn is_written_after(path: &str, other: &str, files: &mut dyn Files) -> bool {
    let mut written = |path: &str| files.times(path).map(|times| times.written);
    let (this, other) = (written(path), written(other));
    this.zip(other).is_some_and(|(this, other)| this > other)
}

/// The folder of a path, with its `/`.
pub(crate) fn above(path: &str) -> &str {
    path.rfind('/').map_or("", |end| &path[..=end])
}

/// The path without `./`, which a list of files may leave out.
pub(crate) fn plain(path: &str) -> &str {
    path.trim_start_matches("./").trim_end_matches('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_rotated_files() {
        for (path, base) in [
            ("a/app.log.1", Some("a/app.log")),
            ("a/app.log.12", Some("a/app.log")),
            ("app.log-20240102", Some("app.log")),
            ("app.log.2024-01-02", Some("app.log")),
            ("app.log-20240102-1704153600", Some("app.log")),
            ("app.log", None),
            ("app.log.1.gz", Some("app.log")),
            ("app.log-20240102.zst", Some("app.log")),
            ("app.log.gz", None),
            ("data-1", None),
            ("2024-01-02", None),
            ("a/2024-01-02", None),
            ("a/.1", None),
            (".1", None),
        ] {
            assert_eq!(rotated(path).map(|(base, _)| base), base, "{path}");
        }
        let age = |path| rotated(path).unwrap().1;
        assert!(age("a.10") < age("a.2") && age("a.2") < age("a.1"));
        assert!(age("a-20240102") < age("a-20240103.gz"));
        // Programs that rotate a log by its size number the files of a day.
        assert!(age("a.2024-01-02.9.gz") < age("a.2024-01-02.10.gz"));
        assert!(age("a.2024-01-02.10") < age("a.2024-01-03.0"));
    }

    #[test]
    fn names_with_a_number_before_their_extension() {
        for (path, log) in [
            ("logs/app.1.log", Some("logs/app.log")),
            ("app.12.log.gz", Some("app.log")),
            ("app.log.1", None),
            ("app.1", None),
            ("web1.2.log", Some("web1.log")),
            ("app.1.2", None),
            ("app.1.2.log", None),
            ("app-1.log", Some("app.log")),
            ("app_12.log.gz", Some("app.log")),
            ("logs/app1.log", Some("logs/app.log")),
            ("app-1-2.log", None),
            ("app-2024-01-02.1.log", Some("app.log")),
            ("app.2024-01-02.log.gz", Some("app.log")),
            ("app-20240102.log", Some("app.log")),
            ("node.1.log-20240102", None),
            ("10.0.0.1.log", None),
            ("host-192-168-10-12.log", None),
            ("redis.7000.log", None),
            ("logs/1.log", None),
            ("a/.1.log", None),
            ("logs.1.d/app", None),
        ] {
            assert_eq!(numbered(path).map(|(log, _)| log).as_deref(), log, "{path}");
        }
        let marks = ["a/app.1.log", "app-20240102.log.gz", "app_1.log", "app12.log", "app.log"];
        assert_eq!(marks.map(mark_of), [Some('.'), Some('-'), Some('_'), Some('0'), None]);
        let age = |path| numbered(path).unwrap().1;
        assert!(age("a.10.log") < age("a.2.log.gz") && age("a.2.log") < age("a1.log"));
        assert!(age("a-2024-01-02.9.log") < age("a-2024-01-02.10.log.gz"));
    }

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
