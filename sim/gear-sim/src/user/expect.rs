//! What the output of a user's job should be.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use gear_connectors::model::ModelDisk;
use gear_connectors::model::stand_ins::output_lines;
use gear_core::common::escape::one_line;
use gear_core::dataplane::task::decode_quarantine;
use gear_core::dsl::{Content, Job};
use gear_core::id::TaskId;

use super::floats::snap;
use super::purity::Digests;
use crate::cluster::Output;
use crate::direct::{Store, catch};
use crate::model::{self, Known};
use crate::oracle::counted;
use crate::workload::late::Reported;

/// The lines of all visible files by folder, and the records of replaced sinks by name.
pub type Lines = BTreeMap<String, Vec<String>>;

/// Returns what is wrong with the lines. It also sees how the run went.
type Judge<'a> = dyn Fn(&Lines, &Output<'_>) -> Result<(), String> + Sync + 'a;

/// The expected output.
pub(super) enum Expect<'a> {
    /// The output of the reference model.
    Model,
    /// These lines, in any file.
    Given(Vec<String>),
    /// Any output that this function accepts.
    Judge(Box<Judge<'a>>),
}

/// The most differences that are described.
const TOLD_MAX: usize = 5;

/// The lines of all new files, without hidden ones, and the records of replaced sinks.
pub(crate) fn lines(disk: &ModelDisk, before: &ModelDisk) -> Lines {
    with_files(output_lines(disk), disk, before, &[])
}

/// Adds the lines of all new files, without hidden ones. `headers` has the folders whose files
/// begin with a header, and its number of lines. It counts once, because faults decide how many
/// files there are.
pub(super) fn with_files(
    mut lines: Lines,
    disk: &ModelDisk,
    before: &ModelDisk,
    headers: &[(String, usize)],
) -> Lines {
    let mut seen = BTreeSet::new();
    for (path, text) in disk.visible("").filter(|(path, _)| before.content(path).is_none()) {
        let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
        let own = headers.iter().find(|(place, _)| Path::new(folder).starts_with(place));
        let mut all = text.lines().map(str::to_owned);
        let header = Vec::from_iter(all.by_ref().take(own.map_or(0, |(_, count)| *count)));
        let header = Some(header).filter(|it| seen.insert((folder, it.clone())));
        lines.entry(folder.to_owned()).or_default().extend(header.into_iter().flatten().chain(all));
    }
    lines
}

/// Describes a refused record in the quarantine, if it has one.
pub(super) fn bad_record(store: &Store) -> Option<String> {
    let objects = store.below("quarantine/").filter_map(|(_, bytes)| decode_quarantine(bytes).ok());
    let first = objects.flatten().find(|entry| !entry.is_late())?;
    Some(one_line(format_args!("`{}` has quarantined a record: {}", first.operator, first.error)))
}

/// How lines differ from the expected ones, in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// How many lines are missing. A line that is missing twice counts twice.
    pub lost: u64,
    /// How many lines are there too often. A line that is there twice too often counts twice.
    pub doubled: u64,
    /// A description of the first differences.
    pub told: Vec<String>,
}

/// The lines of all folders, sorted.
pub(super) fn all_lines(lines: &Lines) -> Vec<String> {
    let mut all: Vec<String> = lines.values().flatten().cloned().collect();
    all.sort_unstable();
    all
}

/// A description of how the lines of all folders differ.
pub(super) fn all_differences(
    expected: &Lines,
    found: &Lines,
    tolerance: Option<f64>,
) -> Vec<String> {
    let mut wrong = Vec::new();
    for folder in expected.keys().chain(found.keys()).collect::<BTreeSet<_>>() {
        let of = |lines: &Lines| lines.get(folder).cloned().unwrap_or_default();
        wrong.extend(differences(folder, &of(expected), &of(found), tolerance));
    }
    wrong
}

/// A description of how the lines differ, by more than the tolerance for floats.
pub(super) fn differences(
    place: &str,
    expected: &[String],
    found: &[String],
    tolerance: Option<f64>,
) -> Vec<String> {
    let snapped = tolerance.map(|tolerance| snap(expected, found, tolerance));
    compare(place, expected, snapped.as_deref().unwrap_or(found)).told
}

/// Compares the lines of a place with the expected ones.
#[must_use]
pub fn compare(place: &str, expected: &[String], found: &[String]) -> Difference {
    let mut counts: BTreeMap<&String, (i64, i64)> = BTreeMap::new();
    for (line, count) in counted(expected) {
        counts.entry(line).or_default().0 = count;
    }
    for (line, count) in counted(found) {
        counts.entry(line).or_default().1 = count;
    }
    let mut difference = Difference::default();
    for (should, is) in counts.values() {
        difference.lost += u64::try_from(should - is).unwrap_or(0);
        difference.doubled += u64::try_from(is - should).unwrap_or(0);
    }
    let wrong: Vec<String> = counts
        .into_iter()
        .filter(|(_, (should, is))| should != is)
        .map(|(line, (should, is))| {
            let what = if is > should { "duplicate or phantom" } else { "lost" };
            format!("{what}: {place} holds `{line}` {is} times, not {should}")
        })
        .collect();
    let more = wrong.len().saturating_sub(TOLD_MAX);
    let rest = (more > 0).then(|| format!("and {more} more lines of {place} are wrong"));
    difference.told = wrong.into_iter().take(TOLD_MAX).chain(rest).collect();
    difference
}

/// The input of a job, as its own sources read it.
pub(super) struct Sources<'a> {
    pub(super) job: &'a Job,
    pub(super) files: &'a ModelDisk,
}

impl Known for Sources<'_> {
    fn source(&self, name: &str) -> Result<Vec<Content>, String> {
        let source = self.job.sources.iter().find(|source| source.name == name);
        let source = source.ok_or_else(|| format!("there is no source `{name}`"))?;
        // A decoder that panics refuses one record, and would print each panic.
        let content = catch(|| source.connector.read_all(&mut self.files.clone())).flatten();
        content.map_err(|error| {
            format!(
                "the source `{name}`: {error}; a test can \
                 replace it with .input(\"{name}\", records)"
            )
        })
    }
}

/// How many records the sources of a job hold.
pub(super) fn records(job: &Job, files: &ModelDisk) -> Result<usize, String> {
    let sources = Sources { job, files };
    let counts = job.sources.iter().map(|source| Ok(sources.source(&source.name)?.len()));
    counts.sum()
}

/// The files of a job's sinks at the end, by folder, according to the reference model. `files`
/// holds the input.
///
/// # Errors
/// If the job does something that the model does not support.
pub fn modelled(job: &Job, files: &ModelDisk) -> Result<Lines, String> {
    Ok(lines(&modelled_disk(job, files)?.0, files))
}

pub(super) fn modelled_disk(job: &Job, files: &ModelDisk) -> Result<(ModelDisk, Digests), String> {
    let known = Sources { job, files };
    let interpreted = model::interpret_nodes(&job.model, &known, &mut Reported::default());
    let (expected, outputs) = interpreted.map_err(|error| {
        format!("{error}: set the expected output with .expect_lines(...) or .expect(...)")
    })?;
    let mut disk = files.clone();
    for sink in &job.sinks {
        let records = expected.sinks.get(&sink.name).map_or(&[] as &[_], Vec::as_slice);
        for request in sink.connector.write_all(&sink.name, records)? {
            disk.answer(0, TaskId::default(), &request).map_err(|error| error.to_string())?;
        }
    }
    Ok((disk, Digests::of(job, &outputs)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_are_lost_or_doubled_are_told() {
        let lines = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        assert!(differences("out", &lines("a b b"), &lines("b a b"), None).is_empty());
        let difference = compare("out", &lines("a b b"), &lines("b b b b"));
        assert_eq!((difference.lost, difference.doubled), (1, 2));
        let wrong = difference.told;
        assert_eq!(wrong.len(), 2);
        assert!(wrong[0].starts_with("lost: out holds `a` 0 times, not 1"), "{wrong:?}");
        let folder = |text| Lines::from([("out".to_owned(), lines(text))]);
        assert_eq!(all_differences(&folder("a b b"), &folder("b b b b"), None), wrong, "each once");
    }

    #[test]
    fn inputs_and_hidden_files_are_no_output() {
        let mut before = ModelDisk::new(0);
        before.put("in/a", "x\n");
        let mut disk = before.clone();
        disk.put("out/.staged/b", "y\n");
        disk.put("out/c", "z\nz\n");
        let expected = Lines::from([("out".to_owned(), vec!["z".to_owned(); 2])]);
        assert_eq!(lines(&disk, &before), expected);
    }
}
