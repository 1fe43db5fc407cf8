//! The logs of jobs' processes, in files that are rotated to limit their size.

mod echo;
mod writer;

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use gear_core::common::escape::one_line;
use gear_core::id::{AppId, AppTerm, ExecutorId};
use gear_core::protocol::control::{ProcessId, Role};

use crate::cluster::os::remove_entries;
use crate::cluster::types::node::LogTail;
pub(crate) use writer::{LogWriter, wait_until_written};

/// Maximum size of one file: small enough to be read by a person.
const FILE_BYTES_MAX: u64 = 4 * 1_024 * 1_024;
/// Number of files per process: the current one, and older ones.
const FILES_MAX: u32 = 3;

/// What a node keeps of the log of a process, apart from the last line of each file.
pub(crate) const LOG_BYTES_MAX: u64 = FILE_BYTES_MAX * FILES_MAX as u64;
/// Maximum number of bytes of all logs in one answer.
pub(crate) const ANSWER_BYTES_MAX: u64 = 16 * 1_024 * 1_024;

/// Maximum number of logs of ended processes that a node keeps for each app.
const ENDED_LOGS_MAX: usize = 20;
/// Maximum length in characters of what is quoted from a log.
const QUOTE_CHARS_MAX: usize = 200;
/// Bytes at the end of a log in which the last words of a process are looked for.
const QUOTE_BYTES: u64 = 4 * 1_024;

/// The folder of an app's logs.
pub(crate) fn folder(logs: &Path, app: AppId) -> PathBuf {
    logs.join(format!("app-{}", app.0))
}

/// The current log file of a process.
pub(crate) fn file(logs: &Path, process: ProcessId) -> PathBuf {
    let name = match process.role {
        Role::AppMaster(term) => format!("app-master-{}.log", term.0),
        Role::Executor(executor) => format!("executor-{}.log", executor.0),
    };
    folder(logs, process.app).join(name)
}

/// An older file of a log; number 1 is the newest of them.
fn older(path: &Path, number: u32) -> PathBuf {
    path.with_extension(format!("log.{number}"))
}

/// An open log.
#[derive(Debug)]
pub(crate) struct Log {
    path: PathBuf,
    file: File,
    bytes: u64,
    most: u64,
}

impl Log {
    /// Opens the log of a process, to append to it.
    pub(crate) fn open(logs: &Path, process: ProcessId) -> io::Result<Self> {
        fs::create_dir_all(folder(logs, process.app))?;
        Self::at(file(logs, process), FILE_BYTES_MAX)
    }

    fn at(path: PathBuf, most: u64) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        let bytes = file.metadata()?.len();
        Ok(Self { path, file, bytes, most })
    }

    /// Appends output. If the current file is full, the files are rotated first.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.bytes >= self.most {
            // The file is missing if the disk had no room for a new one after the last rotation.
            if self.path.exists() {
                self.rotate()?;
            }
            *self = Self::at(self.path.clone(), self.most)?;
        }
        self.file.write_all(bytes)?;
        self.bytes += bytes.len() as u64;
        Ok(())
    }

    /// Turns the current file into an older one.
    fn rotate(&self) -> io::Result<()> {
        for number in (1..FILES_MAX - 1).rev() {
            let from = older(&self.path, number);
            if from.exists() {
                fs::rename(from, older(&self.path, number + 1))?;
            }
        }
        fs::rename(&self.path, older(&self.path, 1))
    }
}

/// Removes the oldest logs of an app's ended processes, so that a process that fails again and
/// again does not fill the disk. A file that cannot be removed is left for the next time.
pub(crate) fn remove_old(logs: &Path, app: AppId, runs: impl Fn(ProcessId) -> bool) {
    let Ok(entries) = fs::read_dir(folder(logs, app)) else { return };
    let ended = entries.filter_map(|entry| {
        let entry = entry.ok()?;
        let process = process(app, &entry.file_name().to_string_lossy())?;
        let changed = entry.metadata().and_then(|it| it.modified()).ok()?;
        (!runs(process)).then_some((changed, process))
    });
    let mut ended: Vec<_> = ended.collect();
    ended.sort_unstable();
    let many = ended.len().saturating_sub(ENDED_LOGS_MAX);
    for (_, process) in ended.into_iter().take(many) {
        let path = file(logs, process);
        for number in 1..FILES_MAX {
            let _ = fs::remove_file(older(&path, number));
        }
        let _ = fs::remove_file(path);
    }
}

/// Removes the logs of all apps that are not in `known` and have not begun a log file within
/// `unused`. Returns the number of apps.
///
/// # Errors
/// If the folder cannot be read, or one of an app cannot be removed. The others are removed anyway.
pub(crate) fn remove_forgotten(
    logs: &Path,
    known: &BTreeSet<AppId>,
    unused: Duration,
) -> io::Result<usize> {
    remove_entries(logs, |entry| {
        let name = entry.file_name();
        let number = name.to_str().and_then(|it| it.strip_prefix("app-")?.parse().ok());
        if number.map(AppId).is_none_or(|app| known.contains(&app)) {
            return Ok(false);
        }
        // A time in the future counts as just now.
        let is_old = entry.metadata()?.modified()?.elapsed().unwrap_or_default() >= unused;
        if is_old {
            fs::remove_dir_all(entry.path())?;
        }
        Ok(is_old)
    })
}

/// What a process has logged last, in one line: its panic, or the last line. None if it has logged
/// nothing.
pub(crate) fn last_words(logs: &Path, process: ProcessId) -> Option<String> {
    let text = tail(logs, process, QUOTE_BYTES).ok()?;
    let text = String::from_utf8_lossy(&text);
    let is_said = |line: &&str| !line.trim().is_empty() && !line.starts_with("note: ");
    let lines: Vec<&str> = text.lines().filter(is_said).collect();
    let panic = lines.iter().rposition(|line| line.contains("panicked at "));
    let said = match panic {
        // Rust's own hook prints the message of a panic in the line after the place.
        Some(at) if lines[at].ends_with(':') => lines[at..lines.len().min(at + 2)].join(" "),
        Some(at) => lines[at].to_owned(),
        None => (*lines.last()?).to_owned(),
    };
    let said = one_line(said.trim());
    let cut = said.chars().count() > QUOTE_CHARS_MAX;
    let end = if cut { "..." } else { "" };
    Some(said.chars().take(QUOTE_CHARS_MAX).chain(end.chars()).collect())
}

/// The end of a process's log, at most this many bytes. If earlier output is left out, the result
/// begins with a complete line.
///
/// # Errors
/// The error of the operating system: not found if the process has printed nothing on this node.
pub(crate) fn tail(logs: &Path, process: ProcessId, bytes: u64) -> io::Result<Vec<u8>> {
    let path = file(logs, process);
    // One byte more shows whether earlier output is left out.
    let wanted = bytes.saturating_add(1);
    let mut text = match end_of(&path, wanted) {
        // A rotation has renamed the file, and has not created the next one yet.
        Err(error) if is_missing(&error) && older(&path, 1).exists() => Vec::new(),
        read => read?,
    };
    for number in 1..FILES_MAX {
        let left = wanted - text.len() as u64;
        if left == 0 {
            break;
        }
        if let Ok(before) = end_of(&older(&path, number), left) {
            text.splice(0..0, before);
        }
    }
    let most = usize::try_from(bytes).unwrap_or(usize::MAX);
    if text.len() > most {
        text.drain(..text.len() - most);
        let line = text.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        text.drain(..line);
    }
    Ok(text)
}

fn is_missing(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound
}

/// The end of a file, at most this many bytes.
fn end_of(path: &Path, bytes: u64) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let from = file.metadata()?.len().saturating_sub(bytes);
    file.seek(SeekFrom::Start(from))?;
    let mut text = Vec::new();
    file.take(bytes).read_to_end(&mut text)?;
    Ok(text)
}

/// The ends of all logs of an app on this node, ordered by file name; empty if it never ran here.
/// Together, they have at most [`ANSWER_BYTES_MAX`] bytes. With `of`, only the log of the process
/// with this name is read.
///
/// # Errors
/// The error of the operating system.
pub(crate) fn tails(
    logs: &Path,
    app: AppId,
    of: Option<&str>,
    bytes: u64,
) -> io::Result<Vec<LogTail>> {
    tails_within(logs, app, of, bytes, ANSWER_BYTES_MAX)
}

fn tails_within(
    logs: &Path,
    app: AppId,
    of: Option<&str>,
    bytes: u64,
    all: u64,
) -> io::Result<Vec<LogTail>> {
    let entries = match fs::read_dir(folder(logs, app)) {
        Ok(entries) => entries,
        Err(error) if is_missing(&error) => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let name = |entry: io::Result<fs::DirEntry>| {
        entry.map(|entry| entry.file_name().to_string_lossy().into_owned())
    };
    let mut names = entries.map(name).collect::<io::Result<Vec<String>>>()?;
    names.sort_unstable();
    let (mut tails, mut left) = (Vec::new(), all);
    for name in names {
        let Some(process) = process(app, &name) else { continue };
        if of.is_some_and(|of| name.strip_suffix(".log") != Some(of)) {
            continue;
        }
        let text = match tail(logs, process, bytes.min(left)) {
            // While an app fails again and again, the logs of its first processes are removed.
            Err(error) if is_missing(&error) => continue,
            text => text?,
        };
        left -= text.len() as u64;
        // The tail may be shorter than requested, because it begins with a complete line. So the
        // size of the files tells whether something is missing.
        let cut = (1..FILES_MAX).map(|number| older(&file(logs, process), number));
        let all = cut.chain([file(logs, process)]).filter_map(|path| fs::metadata(path).ok());
        let cut = all.map(|it| it.len()).sum::<u64>() > text.len() as u64;
        let process = name.trim_end_matches(".log").to_owned();
        tails.push(LogTail { process, text, cut });
    }
    Ok(tails)
}

/// The process to whose log a file belongs; none for older files, and for files that are not logs.
fn process(app: AppId, name: &str) -> Option<ProcessId> {
    let name = name.strip_suffix(".log")?;
    let role = match name.strip_prefix("app-master-") {
        Some(term) => Role::AppMaster(AppTerm(term.parse().ok()?)),
        None => Role::Executor(ExecutorId(name.strip_prefix("executor-")?.parse().ok()?)),
    };
    Some(ProcessId { app, role })
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn a_log_stays_within_its_bounds_and_keeps_the_end() {
        let place = TempDir::new().expect("there is a folder");
        let process = ProcessId { app: AppId(3), role: Role::Executor(ExecutorId(2)) };
        fs::create_dir_all(folder(place.path(), process.app)).expect("it can be made");
        let path = file(place.path(), process);
        let mut log = Log::at(path.clone(), 100).expect("it can be made");
        for number in 0..1_000 {
            log.write(format!("line {number}\n").as_bytes()).expect("it can be written");
        }
        drop(log);
        let mut log = Log::at(path, 100).expect("it can be opened");
        log.write(b"again\n").expect("it can be written");
        let files = fs::read_dir(folder(place.path(), process.app)).expect("it is there");
        let sizes: Vec<u64> =
            files.map(|file| file.and_then(|it| it.metadata()).expect("it is").len()).collect();
        assert_eq!(sizes.len() as u32, FILES_MAX);
        assert!(sizes.iter().all(|bytes| *bytes <= 110), "{sizes:?}");
        let all = tail(place.path(), process, 1_000).expect("it can be read");
        assert!(all.ends_with(b"line 998\nline 999\nagain\n"));
        let some = tail(place.path(), process, 20).expect("it can be read");
        assert_eq!(some, b"line 999\nagain\n");
    }

    #[test]
    fn a_log_continues_after_a_rotation_for_which_the_disk_had_no_room() {
        let place = TempDir::new().expect("there is a folder");
        let path = place.path().join("executor-1.log");
        let mut log = Log::at(path.clone(), 10).expect("it can be made");
        log.write(b"before the disk was full\n").expect("it can be written");
        // Such a rotation renames the file, but cannot create the next one.
        log.rotate().expect("it is ours");
        log.write(b"after\n").expect("there is room again");
        assert_eq!(fs::read(&path).expect("it is there"), b"after\n");
        let before = fs::read(older(&path, 1)).expect("it is there");
        assert_eq!(before, b"before the disk was full\n");
        assert!(!older(&path, 2).exists());
    }

    #[test]
    fn logs_can_be_read_while_others_are_rotated_and_removed() {
        let place = TempDir::new().expect("there is a folder");
        let process = |executor| {
            let role = Role::Executor(ExecutorId(executor));
            ProcessId { app: AppId(3), role }
        };
        for executor in [1, 2] {
            let mut log = Log::open(place.path(), process(executor)).expect("it can be made");
            log.write(b"a line\n").expect("it can be written");
            if executor == 2 {
                log.rotate().expect("it is ours");
            }
        }
        assert_eq!(tail(place.path(), process(2), 50).expect("it is there"), b"a line\n");
        // This file is in the folder, but cannot be found when it is opened.
        let removed = file(place.path(), process(3));
        std::os::unix::fs::symlink("nowhere", removed).expect("it is ours");
        let found = tails(place.path(), AppId(3), None, 50).expect("the others can be read");
        assert_eq!(found.iter().map(|it| &*it.process).collect::<Vec<_>>(), ["executor-1"]);
    }

    #[test]
    fn logs_of_ended_processes_are_bounded_and_those_of_others_stay() {
        let place = TempDir::new().expect("there is a folder");
        let process =
            |executor| ProcessId { app: AppId(3), role: Role::Executor(ExecutorId(executor)) };
        for executor in 0..2 * ENDED_LOGS_MAX as u32 {
            remove_old(place.path(), AppId(3), |it| it == process(0));
            Log::open(place.path(), process(executor)).expect("it can be made");
        }
        let found = tails(place.path(), AppId(3), None, 5).expect("they can be read");
        assert_eq!(found.len(), ENDED_LOGS_MAX + 2, "one runs, and one has just been opened");
        assert!(found.iter().any(|it| it.process == "executor-0"));
    }

    #[test]
    fn logs_of_forgotten_apps_are_removed_once_they_are_old() {
        let place = TempDir::new().expect("there is a folder");
        let day = Duration::from_secs(24 * 60 * 60);
        for app in [1, 2, 3] {
            let process = ProcessId { app: AppId(app), role: Role::AppMaster(AppTerm(1)) };
            Log::open(place.path(), process).expect("it can be made");
        }
        fs::create_dir(place.path().join("app-notes")).expect("it can be made");
        for app in [1, 2] {
            let folder = File::open(folder(place.path(), AppId(app))).expect("it is there");
            let old = std::time::SystemTime::now() - 2 * day;
            folder.set_modified(old).expect("it is ours");
        }
        let known = BTreeSet::from([AppId(2)]);
        assert_eq!(remove_forgotten(place.path(), &known, day).expect("it is ours"), 1);
        let left = fs::read_dir(place.path()).expect("it is there");
        let left = left.map(|it| it.expect("it is there").file_name().into_string());
        let left: BTreeSet<_> = left.map(|it| it.expect("it is text")).collect();
        assert_eq!(left, ["app-2", "app-3", "app-notes"].map(String::from).into());
    }

    #[test]
    fn the_last_words_of_a_process_are_its_panic_or_its_last_line() {
        let place = TempDir::new().expect("there is a folder");
        let process = ProcessId { app: AppId(3), role: Role::Executor(ExecutorId(2)) };
        let last = || last_words(place.path(), process);
        assert_eq!(last(), None);
        let mut log = Log::open(place.path(), process).expect("it can be made");
        log.write(b"\n").expect("it can be written");
        assert_eq!(last(), None);
        log.write(b"one\nmemory allocation failed\n\n").expect("it can be written");
        assert_eq!(last().as_deref(), Some("memory allocation failed"));
        let panic = b"thread 'x' panicked at src/a.rs:1:2:\nno luck\nnote: run with\n";
        log.write(panic).expect("it can be written");
        let expected = "thread 'x' panicked at src/a.rs:1:2: no luck";
        assert_eq!(last().as_deref(), Some(expected));
        log.write(&[b'x'; 1_000]).expect("it can be written");
        log.write(b"\n").expect("it can be written");
        assert_eq!(last().map(|it| it.len()), Some(expected.len()), "the panic is the reason");
        let panic = "thread 'y' panicked at b.rs:3:4: `\x1b\u{202e}`\nthis process is ending\n";
        log.write(panic.as_bytes()).expect("it can be written");
        assert_eq!(last().as_deref(), Some(r"thread 'y' panicked at b.rs:3:4: `\u001b\u202e`"));
    }

    #[test]
    fn all_logs_of_an_app_are_found_by_their_names() {
        let place = TempDir::new().expect("there is a folder");
        assert_eq!(tails(place.path(), AppId(3), None, 10).expect("there is none"), []);
        let role = |executor| Role::Executor(ExecutorId(executor));
        for role in [role(2), Role::AppMaster(AppTerm(1))] {
            let process = ProcessId { app: AppId(3), role };
            let mut log = Log::open(place.path(), process).expect("it can be made");
            log.write(b"one\ntwo\n").expect("it can be written");
        }
        let foreign = folder(place.path(), AppId(3)).join("notes.txt");
        fs::write(foreign, "mine").expect("it can be written");
        let found = tails(place.path(), AppId(3), None, 5).expect("they can be read");
        let tail =
            |process: &str| LogTail { process: process.into(), text: b"two\n".to_vec(), cut: true };
        assert_eq!(found, [tail("app-master-1"), tail("executor-2")]);
        let few = tails_within(place.path(), AppId(3), None, 5, 6).expect("they can be read");
        let empty = LogTail { process: "executor-2".into(), text: Vec::new(), cut: true };
        assert_eq!(few, [tail("app-master-1"), empty], "together, they have 6 bytes at most");
        let one = tails_within(place.path(), AppId(3), Some("executor-2"), 5, 6);
        assert_eq!(one.expect("it can be read"), [tail("executor-2")], "others take no room");
        assert!(!tails(place.path(), AppId(3), None, 50).expect("they can be read")[0].cut);
    }
}
