//! How the files of a source have changed since a job had read them all.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::api::{FileInfo, Files};
use gear_core::protocol::message::Partition;
use gear_core::time::WallTime;

use super::position::identity_in;
use crate::files::partition::parse;
use crate::files::text::error::is_missing;
use crate::fs::ONCE;
use crate::fs::identity::is_of_restored;

/// Linux takes the times of files from a clock that is up to this much behind, so a file that was
/// written right after a moment can have a time before it.
const FILE_CLOCK_LAG_US: i64 = 10_000;

/// What is known about a file that was read.
#[derive(Clone, Copy, Default)]
struct Before {
    len: u64,
    identity: Option<u64>,
}

/// Compares the partitions that were read to their ends until `finished` with the files that the
/// source lists now. Returns the changes in words; `None` if there are none.
pub(crate) fn changes(
    read: &[Partition],
    now: &[FileInfo],
    finished: WallTime,
    files: &mut dyn Files,
) -> Option<String> {
    let mut before: BTreeMap<&str, Before> = BTreeMap::new();
    for partition in read {
        let Some((path, _, end)) = parse(&partition.name) else { continue };
        let before = before.entry(path).or_default();
        before.len = before.len.max(end.unwrap_or(ONCE));
        before.identity = before.identity.or_else(|| identity_in(partition));
    }
    let (mut new, mut changed) = (Vec::new(), Vec::new());
    for file in now.iter().filter(|file| file.len != ONCE) {
        match before.remove(file.path.as_str()) {
            None => new.push(file.path.as_str()),
            Some(before) if before.is(file, finished, files) => {}
            Some(_) => changed.push(file.path.as_str()),
        }
    }
    // A file that exists and is not listed is no longer input, for example because a newer version
    // of the source skips it.
    let is_gone = |path: &&str| files.stat(path).is_err_and(|error| is_missing(&error));
    let gone = before.into_keys().filter(is_gone).collect();
    let kinds = [
        (new, "is new", "are new"),
        (changed, "has changed", "have changed"),
        (gone, "is gone", "are gone"),
    ];
    let texts = kinds.iter().filter_map(|(paths, one, many)| {
        let (first, others) = paths.split_first()?;
        Some(match others.len() {
            0 => format!("`{first}` {one}"),
            1 => format!("`{first}` and 1 other file {many}"),
            count => format!("`{first}` and {count} other files {many}"),
        })
    });
    texts.reduce(|all, text| format!("{all}, and {text}"))
}

/// The new files, if all others are as they were. If one is gone, a new one may have its records.
pub(crate) fn added(
    read: &[Partition],
    now: Vec<FileInfo>,
    finished: WallTime,
    files: &mut dyn Files,
) -> Vec<FileInfo> {
    let paths: BTreeSet<_> = read.iter().filter_map(|it| Some(parse(&it.name)?.0)).collect();
    let (old, new): (Vec<_>, _) = now.into_iter().partition(|file| paths.contains(&*file.path));
    let is_same = old.len() == paths.len() && changes(read, &old, finished, files).is_none();
    if is_same { new } else { Vec::new() }
}

impl Before {
    /// True if the file has the same content, as far as length, identity and times show.
    fn is(self, file: &FileInfo, finished: WallTime, files: &mut dyn Files) -> bool {
        if self.len != file.len {
            return false;
        }
        let is_same = self.identity.is_none_or(|seen| is_of_restored(seen, file, files));
        let finished = WallTime(finished.0.saturating_sub(FILE_CLOCK_LAG_US));
        match files.times(&file.path) {
            None => is_same,
            // Some file systems, such as FAT, give files other inodes each time they are mounted.
            Some(times) if !is_same => times.written.max(times.changed) < finished,
            Some(times) => times.written < finished,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::{Duration, SystemTime, UNIX_EPOCH};

    use gear_core::api::SourceConnector as _;
    use gear_core::api::source::{Advance, Source as _, SourceContext};
    use gear_core::time::Time;

    use crate::driver::os::OsFiles;
    use crate::files;

    use super::*;

    fn wall() -> WallTime {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        WallTime(i64::try_from(now.as_micros()).unwrap())
    }

    /// Reads everything in a folder to the end.
    fn read(folder: &str) -> Vec<Partition> {
        let source = files::source([folder]).split_bytes(5);
        let files = &mut OsFiles::default();
        let partition = |name| Partition { name, position: None, done: false };
        let partitions: Vec<_> =
            source.partitions(files).unwrap().into_iter().map(partition).collect();
        let mut reader = source.source();
        let mut cx = SourceContext { now: Time::ZERO, wall: WallTime(0), files };
        reader.open(&partitions, &mut cx).unwrap();
        while reader.advance(&mut cx).unwrap() != Advance::End {}
        reader.positions()
    }

    #[test]
    fn new_changed_and_missing_files_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let shown = |name: &str| path(name).display().to_string();
        for name in ["a", "b", "c", "empty"] {
            fs::write(path(name), if name == "empty" { "" } else { "monday\n" }).unwrap();
        }
        let source = files::source([folder.path().to_str().unwrap()]);
        let read = read(folder.path().to_str().unwrap());
        std::thread::sleep(Duration::from_millis(20));
        let finished = wall();
        let changes = || source.changed(&read, finished, &mut OsFiles::default()).unwrap();
        assert_eq!(changes(), None);

        fs::write(path(".hidden"), "not input").unwrap();
        fs::write(path("d"), "new").unwrap();
        fs::remove_file(path("c")).unwrap();
        let expected = format!("`{}` is new, and `{}` is gone", shown("d"), shown("c"));
        assert_eq!(changes(), Some(expected));

        fs::remove_file(path("d")).unwrap();
        fs::write(path("c"), "monday\n").unwrap();
        assert_eq!(changes(), Some(format!("`{}` has changed", shown("c"))), "another file");

        std::thread::sleep(Duration::from_millis(20));
        // The same length, and the same file.
        fs::write(path("a"), "friday\n").unwrap();
        fs::write(path("b"), "monday\ntuesday\n").unwrap();
        let expected = format!("`{}` and 2 other files have changed", shown("a"));
        assert_eq!(changes(), Some(expected));
    }
}
