//! The folders to which a job writes. A source does not read them if it only finds them below its
//! own folder: a job that runs in the folder of its input would otherwise read its own output.
//!
//! If the source's own folder is one of them, it may have other files too. Then a source that looks
//! for new files leaves out those that have the names of a sink's.

use std::any::Any;
use std::fs;
use std::path::{Path, PathBuf};

use gear_core::api::{Driver, FileInfo, Files};
use gear_core::dsl::{Job, SinkInfo};

use super::PREFIX_DEFAULT;
use super::account::epoch_in;

/// The name under which [`Files::service`] offers the job's `Vec<OutputFolder>`.
pub(crate) const SERVICE: &str = "output of the job";

/// The files of a sink. This is also the sink's driver, which only tells the registry where the
/// files are: the file systems carry out its requests.
#[derive(Clone, Debug)]
pub(crate) struct OutputFolder {
    pub(crate) folder: String,
    /// How the names of the files begin, in the folder or below it.
    pub(super) prefix: String,
    /// The files are in folders that the records choose.
    pub(super) is_divided: bool,
}

impl Driver for OutputFolder {
    fn name(&self) -> &str {
        SERVICE
    }
}

/// Where the sinks of a job write files. A sink without a driver may write files to its place, too,
/// for example if it wraps a file sink.
pub(crate) fn of_job(job: &Job) -> Vec<OutputFolder> {
    let output = |sink: &SinkInfo| match sink.connector.driver() {
        Some(driver) => (&*driver as &dyn Any).downcast_ref().cloned(),
        None => {
            let (folder, prefix) = (sink.connector.place()?, PREFIX_DEFAULT.to_owned());
            Some(OutputFolder { folder, prefix, is_divided: false })
        }
    };
    job.sinks.iter().filter_map(output).collect()
}

/// Leaves out the files that the job's sinks write, unless a pattern names them, as `out/part-*`
/// does. True if there were some.
pub(crate) fn leave_out_output(
    patterns: &[String],
    found: &mut Vec<FileInfo>,
    files: &mut dyn Files,
) -> bool {
    let outputs = files.service(SERVICE).and_then(|it| it.downcast_ref::<Vec<OutputFolder>>());
    // Most sources find no such names, and then no folder is looked at.
    let is_like = |output: &&OutputFolder| {
        let prefix = last_name(&output.prefix);
        found.iter().any(|file| epoch_in(last_name(&file.path), prefix).is_some())
    };
    let sinks: Vec<Sink> = outputs.into_iter().flatten().filter(is_like).map(Sink::new).collect();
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
    fn new(output: &OutputFolder) -> Self {
        let OutputFolder { folder, prefix, is_divided } = output.clone();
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
pub(crate) mod tests {
    use gear_core::api::source::{Source as _, SourceConnector as _};
    use gear_core::api::{Sink, SinkConnector};
    use gear_core::dsl::{App, Job, Settings};
    use gear_core::time::WallTime;

    use crate::files::follow::tests::rotation::{lines, sorted, start};
    use crate::files::source::tests::reading::saved;
    use crate::files::{lines_sink, source};
    use crate::model::ModelDisk;

    /// A job that writes to this sink.
    pub(crate) fn job_with(sink: impl SinkConnector<Sink: Sink<In = u64>>) -> Job {
        let mut app = App::new("job", (), Settings::default());
        app.source("in", crate::generate::from_fn(1, 1, |number| number)).sink("out", sink);
        app.finish().unwrap()
    }

    #[test]
    fn a_job_does_not_read_what_it_writes_to_the_folder_of_its_input() {
        let mut disk = ModelDisk::new(0);
        disk.note_output_of(&job_with(lines_sink::<u64>("desk").prefix("sum")));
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
        let mut disk = ModelDisk::new(0);
        disk.note_output_of(&job_with(lines_sink::<u64>("shelf").folder_by(|number| number % 2)));
        disk.put("shelf/1/part-00000-000001.txt", "1\n");
        let mut reader = start(&source(["shelf"]).follow(), &[], &mut disk);
        assert_eq!(sorted(&mut reader, &mut disk), []);
        assert!(reader.notice().unwrap().starts_with("shelf: there is only output of this job"));
    }
}
