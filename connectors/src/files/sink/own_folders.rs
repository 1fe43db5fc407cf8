//! If the folder of a source is an [output folder](crate::fs::output_folders), it may have other
//! files too. Then a source that looks for new files leaves out those that have the names of a
//! sink's.

use std::fs;
use std::path::{Path, PathBuf};

use gear_core::api::FileInfo;

use super::state::epoch_in;
use crate::fs::output_folders::{Place, sinks};

/// How the names of the files begin that the sinks with this folder write, in it or below it.
pub(super) fn prefixes_in(folder: &str) -> Vec<String> {
    let places = sinks().into_iter().filter(|place| place.folder == folder);
    places.map(|place| last_name(&place.prefix).to_owned()).collect()
}

/// Leaves out the files that sinks of this process write, unless a pattern names them, as
/// `out/part-*` does. True if there were some.
pub fn leave_out(patterns: &[String], found: &mut Vec<FileInfo>) -> bool {
    // Most sources find no such names, and then no folder is looked at.
    let is_like = |place: &Place| {
        found.iter().any(|file| epoch_in(last_name(&file.path), last_name(&place.prefix)).is_some())
    };
    let sinks: Vec<Sink> = sinks().into_iter().filter(is_like).map(Sink::new).collect();
    let before = found.len();
    // The files of a folder follow each other in a list.
    let mut last = (String::new(), PathBuf::new());
    found.retain(|file| {
        let (folder, name) = file.path.rsplit_once('/').unwrap_or((".", file.path.as_str()));
        let mut writers = sinks.iter().filter(|sink| epoch_in(name, &sink.prefix).is_some());
        let is_own = writers.any(|sink| {
            if last.0 != folder {
                last = (folder.to_owned(), resolved(Path::new(folder)));
            }
            sink.writes_to(&last.1)
        });
        !is_own || patterns.iter().any(|pattern| is_named(pattern, name))
    });
    found.len() < before
}

/// The files of a sink, wherever links lead.
struct Sink {
    folder: PathBuf,
    prefix: String,
    is_divided: bool,
}

impl Sink {
    fn new(Place { folder, prefix, is_divided }: Place) -> Self {
        // The prefix may itself have a folder.
        let (above, name) = prefix.rsplit_once('/').unwrap_or(("", prefix.as_str()));
        let folder = Path::new(&folder);
        let folder = if is_divided { folder.to_owned() } else { folder.join(above) };
        Self { folder: resolved(&folder), prefix: name.to_owned(), is_divided }
    }

    fn writes_to(&self, folder: &Path) -> bool {
        if self.is_divided { folder.starts_with(&self.folder) } else { folder == self.folder }
    }
}

/// A folder without links and dots. As it is if it is on another file system, or not there.
fn resolved(folder: &Path) -> PathBuf {
    fs::canonicalize(folder).unwrap_or_else(|_| folder.to_owned())
}

fn last_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// True if the last part of a pattern is for files that begin like this name.
fn is_named(pattern: &str, name: &str) -> bool {
    let last = last_name(pattern);
    !last.starts_with(['*', '?', '['])
        && glob::Pattern::new(last).is_ok_and(|last| last.matches(name))
}

#[cfg(test)]
mod tests {
    use gear_core::api::source::{Source as _, SourceConnector as _};
    use gear_core::time::WallTime;

    use crate::files::follow::tests::rotation::{lines, sorted, start};
    use crate::files::source::tests::reading::saved;
    use crate::files::{lines_sink, source};
    use crate::model::ModelDisk;

    #[test]
    fn a_job_does_not_read_what_it_writes_to_the_folder_of_its_input() {
        let _sink = lines_sink::<u64>("desk").prefix("sum");
        let mut disk = ModelDisk::new(0);
        disk.put("desk/a.log", "one\n");
        let (once, followed) = (source(["desk"]), source(["desk"]).follow());
        let mut finished = start(&once, &[], &mut disk);
        let mut reader = start(&followed, &[], &mut disk);
        for reader in [&mut finished, &mut reader] {
            assert_eq!(sorted(reader, &mut disk), lines("one"));
        }
        disk.put("desk/sum-00000-000001", "1\n");
        let changed = once.changed(&finished.positions(), WallTime(i64::MAX), &mut disk);
        assert_eq!(changed, Ok(None));
        // The output of another job, and a new log.
        disk.put("desk/old/sum-00000-000001", "two\n");
        disk.put("desk/b.log", "three\n");
        assert_eq!(sorted(&mut reader, &mut disk), lines("three two"));
        let mut reader = start(&followed, &saved(&reader), &mut disk);
        assert_eq!(sorted(&mut reader, &mut disk), []);
        let named = source(["desk/sum-*"]).follow();
        assert_eq!(sorted(&mut start(&named, &[], &mut disk), &mut disk), lines("1"));
    }

    #[test]
    fn a_folder_that_has_only_own_output_is_told() {
        let _sink = lines_sink::<u64>("shelf").folder_by(|number| number % 2);
        let mut disk = ModelDisk::new(0);
        disk.put("shelf/1/part-00000-000001.txt", "1\n");
        let mut reader = start(&source(["shelf"]).follow(), &[], &mut disk);
        assert_eq!(sorted(&mut reader, &mut disk), []);
        assert!(reader.notice().unwrap().starts_with("shelf: there is only output of this job"));
    }
}
