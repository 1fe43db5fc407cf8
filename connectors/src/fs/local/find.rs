//! Finds the files that a path, a folder or a glob stands for.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use gear_core::api::FileInfo;
use gear_core::common::collect::CollectMap;
use gear_core::effect::{IoError, IoErrorKind};

use super::once::is_stdin;
use super::{cannot_read, failed, too_many_files};
use crate::fs::hidden::{is_hidden, is_skipped};
use crate::fs::io_error;
use crate::fs::not_local::not_local;
use crate::fs::output_folders;

/// What is in a state folder of a job.
const STATE_ENTRIES: [&str; 6] = ["lock", "log", "output", "probes", "quarantine", "state"];
/// The name of a record in a commit log has this many digits.
const RECORD_DIGITS: usize = 10;
/// `*` does not stand for a `/`.
const ONE_FOLDER: glob::MatchOptions = glob::MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: false,
};

/// The files of a pattern, in the order of their names, and whether the pattern is the path of one
/// file.
///
/// Hidden names, state folders of jobs and output folders of this process are skipped, unless the
/// pattern names them. More than `files_max` files are an error.
pub(super) fn find(pattern: &str, files_max: usize) -> Result<(Vec<PathBuf>, bool), IoError> {
    if is_stdin(pattern) {
        return Ok((vec![PathBuf::from(pattern)], true));
    }
    let metadata = fs::metadata(pattern);
    // A followed file is looked at five times a second, so this comes first.
    if metadata.as_ref().is_ok_and(|metadata| !metadata.is_dir()) {
        return Ok((vec![PathBuf::from(pattern)], true));
    }
    if metadata.is_err()
        && let Some(reason) = not_local(pattern)
    {
        return Err(io_error(pattern, reason, IoErrorKind::Other));
    }
    let mut found = Found::new(pattern, files_max);
    match metadata {
        Ok(_) => found.walk(Path::new(pattern))?,
        Err(error) if !is_glob(pattern) => {
            let IoError { path, reason, kind } = failed(pattern, &error);
            return Err(IoError { path, reason: format!("{reason}{}", braces(pattern)), kind });
        }
        Err(_) => found.expand(pattern)?,
    }
    let mut paths = found.paths;
    paths.sort();
    paths.dedup();
    Ok((paths, false))
}

/// What helps if a pattern has braces, as shells know them; to be put behind a reason.
fn braces(pattern: &str) -> &'static str {
    let has_some = pattern.split_once('{').is_some_and(|(_, rest)| {
        rest.split_once('}').is_some_and(|(inside, _)| inside.contains(','))
    });
    if has_some { ", and only a shell and HDFS know `{a,b}`: write a pattern for each" } else { "" }
}

fn is_glob(pattern: &str) -> bool {
    pattern.contains(['*', '?', '['])
}

/// True if a pattern is a glob, and not the name of the only file that it has found.
pub(crate) fn is_glob_of(pattern: &str, found: &[FileInfo]) -> bool {
    // A file can have a name such as `a[1]`.
    is_glob(pattern) && !matches!(found, [file] if file.path == pattern)
}

/// Says which file a glob leaves out though a person would expect it: its name is not UTF-8, or its
/// extension has capital letters. This looks for one beside those that were `found`.
pub(crate) fn left_out(pattern: &str, found: &[FileInfo]) -> Option<String> {
    let path = Path::new(pattern);
    let text = path.file_name()?.to_str().filter(|last| is_glob(last))?;
    let last = glob::Pattern::new(text).ok()?;
    let paths = found.iter().map(|file| Path::new(&file.path)).chain([path]);
    let folders: BTreeSet<&Path> = paths.filter_map(Path::parent).collect();
    let has_other_case = |name: &str| {
        let extensions = name.rsplit_once('.').zip(text.rsplit_once('.'));
        extensions.is_some_and(|((stem, has), (_, wants))| {
            let is_alike = has != wants && has.eq_ignore_ascii_case(wants);
            is_alike && last.matches(&format!("{stem}.{wants}"))
        })
    };
    let why = |name: &std::ffi::OsStr| match name.to_str() {
        Some(name) => has_other_case(name).then_some(
            "does not match the pattern, because its extension has other upper and lower case \
             letters; if it is input, add a pattern for it",
        ),
        None => last
            .matches(&name.to_string_lossy())
            .then_some("is not read, because its name is not UTF-8; rename it"),
    };
    folders.into_iter().find_map(|folder| {
        let folder = if folder == Path::new("") { Path::new(".") } else { folder };
        // A folder that cannot be read has been refused, or has no file for the pattern.
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let mut shown = entries.filter(|entry| !is_hidden(&entry.file_name().to_string_lossy()));
        shown.find_map(|entry| {
            why(&entry.file_name()).map(|why| format!("{} {why}", entry.path().display()))
        })
    })
}

/// Splits a pattern before the first `**`, which stands for a folder and all folders below it.
fn split_at_folders(pattern: &str) -> (&str, Option<&str>) {
    let is_part = |at: usize| {
        let (before, rest) = pattern.split_at(at);
        let is_first = before.is_empty() || before.ends_with('/');
        is_first && matches!(rest.as_bytes().get(2), None | Some(b'/'))
    };
    let mut places = pattern.match_indices("**").map(|(at, _)| at);
    match places.find(|at| is_part(*at)) {
        Some(0) => (".", Some(pattern.trim_end_matches('/'))),
        Some(at) => (&pattern[..at], Some(pattern[at..].trim_end_matches('/'))),
        None => (pattern, None),
    }
}

/// True if a link leads to a folder above it. What is below that would be found again and again.
fn leads_up(link: &Path) -> bool {
    let folder = |path: &Path| fs::metadata(path).ok().map(|found| (found.dev(), found.ino()));
    let target = folder(link);
    link.ancestors()
        .skip(1)
        .any(|above| folder(if above == Path::new("") { Path::new(".") } else { above }) == target)
}

/// What was found in a folder. `None` if the search continues without that folder.
pub(super) fn unless_passed<T>(found: Result<T, IoError>) -> Result<Option<T>, IoError> {
    match found {
        // It was removed after the folder above it had been read.
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(None),
        // Each disk with ext4 has this folder for what a check finds, and it belongs to `root`.
        Err(error)
            if error.kind == IoErrorKind::Denied
                && Path::new(&error.path).ends_with("lost+found") =>
        {
            Ok(None)
        }
        found => found.map(Some),
    }
}

struct Found<'a> {
    pattern: &'a str,
    /// How many files there may be.
    files_max: usize,
    paths: Vec<PathBuf>,
    /// True if the pattern stands for a file or a folder.
    has_match: bool,
    /// Output folders that the pattern does not name, as absolute paths without links.
    outputs: Vec<PathBuf>,
    /// Whether a folder is a job's own, so that each folder is looked at once.
    own: BTreeMap<PathBuf, bool>,
}

impl<'a> Found<'a> {
    fn new(pattern: &'a str, files_max: usize) -> Self {
        let literal: PathBuf =
            pattern.split('/').take_while(|part| !is_glob(part)).fold(
                PathBuf::from(if pattern.starts_with('/') { "/" } else { "." }),
                |path, part| path.join(part.trim_start_matches('/')),
            );
        let named = fs::canonicalize(&literal).unwrap_or(literal.clone());
        let outputs =
            output_folders::folders().into_iter().filter_map(|it| fs::canonicalize(it).ok());
        let outputs = outputs.filter(|folder| !named.starts_with(folder)).collect();
        // What the pattern names itself is read, whatever it is.
        let own = literal.ancestors().map(|folder| (folder.to_owned(), false)).collect_map();
        Self { pattern, files_max, paths: Vec::new(), has_match: false, outputs, own }
    }

    /// True if a folder, or one above it that the pattern does not name, belongs to a job.
    fn is_own(&mut self, folder: &Path) -> bool {
        let key =
            if folder.is_absolute() { folder.to_owned() } else { Path::new(".").join(folder) };
        if let Some(own) = self.own.get(&key) {
            return *own;
        }
        let is_output = !self.outputs.is_empty()
            && fs::canonicalize(folder).is_ok_and(|folder| self.outputs.contains(&folder));
        let above = folder.parent().filter(|above| *above != Path::new(""));
        let own = is_output || is_state(folder) || above.is_some_and(|above| self.is_own(above));
        self.own.insert(key, own);
        own
    }

    /// All regular files below a folder.
    fn walk(&mut self, folder: &Path) -> Result<(), IoError> {
        let failed = |error: &io::Error| cannot_read(&folder.to_string_lossy(), error);
        for entry in fs::read_dir(folder).map_err(|error| failed(&error))? {
            let entry = entry.map_err(|error| failed(&error))?;
            if entry.file_name().to_str().is_some_and(is_hidden) {
                continue;
            }
            let kind = match entry.file_type() {
                // It was removed in the meantime. The others in this folder still count.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                kind => kind.map_err(|error| failed(&error))?,
            };
            // Links to folders are not followed, because they could form a cycle.
            if kind.is_dir() {
                if !self.is_own(&entry.path()) {
                    unless_passed(self.walk(&entry.path()))?;
                }
            } else if kind.is_file() || entry.path().is_file() {
                self.push(entry.path())?;
            }
        }
        Ok(())
    }

    /// The files below a folder for which `pattern` stands, which begins with `**` at `root`. With
    /// `is_in`, it stands for the folder, and so for all files below it.
    ///
    /// The crate `glob` would follow links in circles, and take a last `**` for folders only.
    fn search(
        &mut self,
        root: &Path,
        folder: &Path,
        pattern: &glob::Pattern,
        is_in: bool,
    ) -> Result<(), IoError> {
        let failed = |error: &io::Error| cannot_read(&folder.to_string_lossy(), error);
        for entry in fs::read_dir(folder).map_err(|error| failed(&error))? {
            let entry = entry.map_err(|error| failed(&error))?;
            // The crate `glob` gives files in `.` these names, and saved positions have them.
            let is_here = folder == Path::new(".");
            let path = if is_here { PathBuf::from(entry.file_name()) } else { entry.path() };
            if is_skipped(self.pattern, &path.to_string_lossy()) {
                continue;
            }
            let kind = match entry.file_type() {
                // It was removed in the meantime.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                kind => kind.map_err(|error| failed(&error))?,
            };
            let below = path.strip_prefix(root).unwrap_or(&path);
            let is_match = pattern.matches_with(&below.to_string_lossy(), ONE_FOLDER);
            self.has_match |= is_match;
            let is_link = kind.is_symlink();
            if kind.is_dir() || is_link && path.is_dir() {
                if is_link && leads_up(&path) || self.is_own(&path) {
                    continue;
                }
                unless_passed(self.search(root, &path, pattern, is_match || is_in && !is_link))?;
            } else if (is_match || is_in)
                && entry.file_name().to_str().is_some()
                && (kind.is_file() || path.is_file())
            {
                self.push(path)?;
            }
        }
        Ok(())
    }

    fn expand(&mut self, pattern: &str) -> Result<(), IoError> {
        let invalid = |error: glob::PatternError| {
            let reason =
                format!("the pattern is invalid: {error}; write special characters as in `[*]`");
            io_error(pattern, reason, IoErrorKind::Other)
        };
        let (start, below) = split_at_folders(pattern);
        let below = below.map(glob::Pattern::new).transpose().map_err(invalid)?;
        for path in glob::glob(start).map_err(invalid)? {
            let path =
                path.map_err(|error| cannot_read(&error.path().to_string_lossy(), error.error()));
            let Some(path) = unless_passed(path)? else { continue };
            if path.to_str().is_some_and(|path| is_skipped(pattern, path)) {
                continue;
            }
            // `in/**` is the same as `in`, which may be empty.
            self.has_match |= below.as_ref().is_none_or(|below| below.as_str() == "**");
            if path.is_dir() {
                if !self.is_own(&path) {
                    unless_passed(match &below {
                        Some(below) => self.search(&path, &path, below, false),
                        None => self.walk(&path),
                    })?;
                }
            } else if path.is_file() && !path.parent().is_some_and(|above| self.is_own(above)) {
                self.push(path)?;
            }
        }
        if !self.has_match {
            let folder = std::env::current_dir().unwrap_or_default();
            let advice = left_out(pattern, &[]).unwrap_or_else(|| {
                format!(
                    "check it, and note that a relative pattern starts at {}, where this process \
                     runs",
                    folder.display()
                )
            });
            let reason = format!("no file matches the pattern{}; {advice}", braces(pattern));
            return Err(io_error(pattern, reason, IoErrorKind::NotFound));
        }
        Ok(())
    }

    fn push(&mut self, path: PathBuf) -> Result<(), IoError> {
        if self.paths.len() >= self.files_max {
            return Err(too_many_files(self.pattern, self.files_max));
        }
        self.paths.push(path);
        Ok(())
    }
}

/// True if a folder has what a job keeps in its state folder, and nothing else: a lock with the
/// number of a process, or a commit log.
fn is_state(folder: &Path) -> bool {
    let Ok(mut entries) = fs::read_dir(folder) else { return false };
    let is_known = |name: &std::ffi::OsStr| STATE_ENTRIES.iter().any(|known| name == *known);
    if !entries.all(|entry| entry.is_ok_and(|entry| is_known(&entry.file_name()))) {
        return false;
    }
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let lock = folder.join("lock");
    let is_small = fs::metadata(&lock).is_ok_and(|lock| lock.is_file() && lock.len() <= 10);
    // Other programs have locks too, which are mostly empty.
    let is_number = |holder: String| !holder.is_empty() && digits(&holder);
    if is_small && fs::read_to_string(&lock).is_ok_and(is_number) {
        return true;
    }
    let record = fs::read_dir(folder.join("log")).ok().and_then(|mut log| log.next()?.ok());
    record.is_some_and(|record| {
        // Other programs name their logs by seconds since 1970, which do not begin with 0.
        let is_record = |it: &str| it.len() == RECORD_DIGITS && digits(it) && it.starts_with('0');
        record.file_name().to_str().is_some_and(is_record)
    })
}
