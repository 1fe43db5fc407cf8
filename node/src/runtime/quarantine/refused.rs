//! The records that a run has refused, as the end of the run tells the user about them.

use std::fmt;

use gear_connectors::files;
use gear_core::api::source::{Advance, Partition, Source as _, SourceContext};
use gear_core::api::{DeadLetter, Files, SourceConnector as _};
use gear_core::common::escape::one_line;
use gear_core::dataplane::flow::chain::push::Quarantined;
use gear_core::dataplane::flow::outputs::dead_letters::DeadLetters;
use gear_core::dataplane::flow::outputs::layouts::Layouts;
use gear_core::dataplane::task::QuarantineGroup;
use gear_core::time::{Time, WallTime};

use crate::runtime::quarantine::Content;

/// How much of a file is read to find the number of a line. This takes a moment; beyond it only the
/// file is named.
const SEARCHED_BYTES_MAX: u64 = 64 * 1_024 * 1_024;
/// How many kinds of refused records are told apart. Further ones count as a kind of their
/// operator.
pub(crate) const KINDS_MAX: usize = 100;
/// How many characters of a record are shown.
const SHOWN_MAX: usize = 80;

/// Records that an operator refused for the same kind of reason. They are missing in the result.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RefusedRecords {
    /// The operator.
    pub operator: String,
    /// How many there are.
    pub count: u64,
    /// Why the first of them was refused.
    pub reason: String,
    /// The file or partition of the first one; empty if another task sent it.
    pub origin: String,
    /// The number of its line in the file, if that is known.
    pub line: Option<u64>,
    /// The beginning of the first record: its text, or its fields as JSON. Control characters are
    /// escaped. Empty if the record is not UTF-8, or if its fields are not known.
    pub text: String,
    /// True if the job reads them with `.dead_letters()`; false if they are in the quarantine.
    pub are_dead_letters: bool,
    /// What these records have in common; none if they are of further kinds.
    pub(crate) group: Option<QuarantineGroup>,
    first: Quarantined,
}

impl RefusedRecords {
    /// `fields` describe the type of the first record, if they are known.
    fn new(first: Quarantined, fields: Option<&str>, count: u64, are_dead_letters: bool) -> Self {
        let text = match Content::of(&first, fields) {
            Content::Text(bytes) => String::from_utf8(bytes.to_vec()).unwrap_or_default(),
            Content::Fields(json) => json,
            Content::Encoded => String::new(),
        };
        let text = one_line(text.chars().take(SHOWN_MAX).collect::<String>());
        let is_sent = first
            .partition
            .strip_prefix("input ")
            .is_some_and(|number| number.bytes().all(|digit| digit.is_ascii_digit()));
        let origin = match file(&first.partition) {
            Some(path) => path.to_owned(),
            None if is_sent => String::new(),
            None => first.partition.clone(),
        };
        Self {
            operator: first.operator.clone(),
            count,
            reason: first.error.clone(),
            origin,
            line: None,
            text,
            are_dead_letters,
            group: Some(QuarantineGroup::of(&first)),
            first,
        }
    }

    /// True if they came after results that they belong to.
    #[must_use]
    pub const fn are_late(&self) -> bool {
        self.first.is_late()
    }

    /// Looks for the first record in its file, to tell the number of its line.
    pub(crate) fn find_line(&mut self, files: &mut dyn Files) {
        let Some(path) = file(&self.first.partition).filter(|path| is_regular(path)) else {
            return;
        };
        self.line = line_of(path, payload(&self.first), &self.first.position, files);
    }
}

impl fmt::Display for RefusedRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { count, line, .. } = self;
        let [operator, reason, origin, text] =
            [&self.operator, &self.reason, &self.origin, &self.text].map(one_line);
        let what = match (self.are_dead_letters, count) {
            (true, 1) => "1 dead letter",
            (true, _) => "dead letters",
            (false, 1) => "1 quarantined record",
            (false, _) => "quarantined records",
        };
        let (number, first) = match count {
            1 => (String::new(), ""),
            _ => (format!("{count} "), "the first "),
        };
        write!(f, "{number}{what} of `{operator}`")?;
        let location = match line {
            // The reason names the place.
            Some(line) if reason.starts_with(&format!("line {line} of ")) => String::new(),
            Some(line) => format!("at line {line} of {origin}"),
            None if origin.is_empty() => String::new(),
            None => format!("in {origin}"),
        };
        if !location.is_empty() {
            write!(f, ", {first}{location}")?;
        }
        if line.is_none() && !text.is_empty() {
            write!(f, ", `{text}`")?;
        }
        write!(f, ": {reason}")
    }
}

/// Groups refused records by operator and reason.
#[derive(Debug, Default)]
pub(crate) struct Kinds(Vec<RefusedRecords>);

impl Kinds {
    /// Adds a quarantined record.
    pub(crate) fn add(&mut self, record: Quarantined, layouts: &Layouts) {
        let group = QuarantineGroup::of(&record);
        // An operator has one group of late records, which decide how the run ends.
        let is_full = self.0.len() >= KINDS_MAX && !record.is_late();
        let of_group = self.0.iter().position(|known| known.group == Some(group));
        let is_further = |known: &RefusedRecords| {
            is_full && known.group.is_none() && known.operator == record.operator
        };
        match of_group.or_else(|| self.0.iter().position(is_further)) {
            Some(at) => self.0[at].count += 1,
            None => {
                let fields = layouts.of(&record);
                let mut new = RefusedRecords::new(record, fields, 1, false);
                new.group = new.group.filter(|_| !is_full);
                self.0.push(new);
            }
        }
    }

    /// The groups, the largest first.
    pub(crate) fn take(mut self) -> Vec<RefusedRecords> {
        self.0.sort_by_key(|refused| std::cmp::Reverse(refused.count));
        self.0
    }
}

/// The dead letters of all tasks, by operator.
pub(crate) fn dead_letters(of_tasks: impl Iterator<Item = DeadLetters>) -> Vec<RefusedRecords> {
    let mut found: Vec<RefusedRecords> = Vec::new();
    for DeadLetters { count, first } in of_tasks {
        match found.iter_mut().find(|known| known.operator == first.operator) {
            Some(known) => known.count += count,
            None => {
                // A dead letter is always encoded, also if its source could not read it.
                let name = first.record.clone();
                found.push(RefusedRecords::new(first, Some(&name), count, true));
            }
        }
    }
    found
}

/// The content of a record of text or bytes; for any other type, its encoding.
fn payload(record: &Quarantined) -> &[u8] {
    // Only bytes that a source could not read have a position, and they are not encoded.
    if !record.position.is_empty() {
        return &record.bytes;
    }
    let letter = DeadLetter {
        operator: "",
        reason: "",
        partition: "",
        position: "",
        at: record.at,
        record_type: &record.record,
        bytes: &record.bytes,
    };
    letter.payload()
}

/// The path in the name of a partition of a file source, such as `events.csv#0-4096`.
fn file(partition: &str) -> Option<&str> {
    let (path, range) = partition.rsplit_once('#')?;
    let (start, end) = range.split_once('-')?;
    let is_number = |text: &str| text.bytes().all(|digit| digit.is_ascii_digit());
    (!start.is_empty() && is_number(start) && is_number(end)).then_some(path)
}

/// True for a local file that can be read again.
fn is_regular(path: &str) -> bool {
    let is_special = path == "-" || path.starts_with("/dev/") || path.starts_with("/proc/");
    !is_special && std::fs::metadata(path).is_ok_and(|metadata| metadata.is_file())
}

/// The number of the first line with this content, or of the line that the source could not read at
/// this position. `None` if it is not found in the beginning of the file.
fn line_of(path: &str, mut content: &[u8], position: &str, files: &mut dyn Files) -> Option<u64> {
    let source = files::bytes_source([path]).split_bytes(u64::MAX);
    let partition = |name| Partition { name, position: None, done: false };
    let partitions = source.partitions(files).ok()?;
    let partitions: Vec<Partition> = partitions.into_iter().map(partition).collect();
    let mut reader = source.source();
    let mut cx = SourceContext { now: Time::ZERO, wall: WallTime(0), files };
    reader.open(&partitions, &mut cx).ok()?;
    let (mut line, mut text_bytes) = (0, 0);
    // A compressed file has far more text than bytes.
    while reader.bytes_read().max(text_bytes) < SEARCHED_BYTES_MAX {
        match reader.advance(&mut cx).ok()? {
            Advance::Record => {
                line += 1;
                let text = reader.current().1;
                let row = text.strip_suffix(b"\r").unwrap_or(text);
                if line == 1 {
                    // The source may have given the row behind the header of its file.
                    let behind = content.strip_prefix(row).and_then(|it| it.strip_prefix(b"\n"));
                    content = behind.unwrap_or(content);
                }
                if text == content || row == content {
                    return Some(line);
                }
                text_bytes += text.len() as u64 + 1;
            }
            Advance::Malformed { position: found, .. } => {
                line += 1;
                if found == position {
                    return Some(line);
                }
            }
            Advance::NewPartition(_) | Advance::PartitionEnd(_) => {}
            Advance::Wait(_) | Advance::End => return None,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use gear_connectors::driver::schemes::AnyFiles;
    use gear_core::api::{Record, Ref};

    use super::*;

    fn refused(partition: &str, text: &str, error: &str) -> Quarantined {
        let mut bytes = Vec::new();
        Ref::<str>::encode(&text, &mut bytes);
        Quarantined {
            operator: "parse".into(),
            partition: partition.into(),
            record: gear_core::api::record::type_name::<Ref<str>>(),
            bytes,
            error: error.into(),
            ..Quarantined::default()
        }
    }

    #[test]
    fn records_are_grouped_by_their_kind_of_reason() {
        let mut kinds = Kinds::default();
        for (text, error) in
            [("a", "no `=`"), ("b=1", "`1` is too small"), ("c=22", "`22` is too small")]
        {
            kinds.add(refused("input 3", text, error), &Layouts::default());
        }
        let lines: Vec<String> = kinds.take().iter().map(ToString::to_string).collect();
        assert_eq!(
            lines,
            [
                "2 quarantined records of `parse`, `b=1`: `1` is too small",
                "1 quarantined record of `parse`, `a`: no `=`",
            ]
        );
    }

    #[test]
    fn a_kind_is_one_line_whatever_it_quotes() {
        let mut record = refused("in\u{9b}", "\u{202e}a\n", "\x1b[2J\nfinished");
        record.operator = "p\r".into();
        let mut kinds = Kinds::default();
        kinds.add(record, &Layouts::default());
        let line = r"1 quarantined record of `p\r`, in in\u009b, `\u202ea\n`: \u001b[2J\nfinished";
        assert_eq!(kinds.take()[0].to_string(), line);
    }

    #[test]
    fn further_kinds_are_counted_together() {
        let mut kinds = Kinds::default();
        for length in (1..=KINDS_MAX + 2).chain([2]) {
            kinds.add(refused("input 3", "a", &"x".repeat(length)), &Layouts::default());
        }
        let several = kinds.take().into_iter().filter(|it| it.count > 1);
        let several: Vec<_> = several.map(|it| (it.reason.len(), it.group.is_some())).collect();
        assert_eq!(several, [(2, true), (KINDS_MAX + 1, false)]);
    }

    #[test]
    fn the_first_record_is_found_in_its_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a#b.txt");
        std::fs::write(&path, "one\r\ntwo\nthree").unwrap();
        let path = path.to_str().unwrap();
        let files = &mut AnyFiles::new(crate::runtime::drivers::notice);
        let shown = |text: &str, files: &mut AnyFiles| {
            let record = refused(&format!("{path}#0-14"), text, "no number");
            let mut refused = RefusedRecords::new(record, None, 1, true);
            refused.find_line(files);
            refused.to_string()
        };
        let begin = "1 dead letter of `parse`,";
        assert_eq!(shown("two", files), format!("{begin} at line 2 of {path}: no number"));
        assert_eq!(shown("one\ntwo", files), format!("{begin} at line 2 of {path}: no number"));
        // An earlier operator has changed the line.
        assert_eq!(shown("2", files), format!("{begin} in {path}, `2`: no number"));
        let record = refused("events#3", "x", "no number");
        let other = RefusedRecords::new(record, None, 1, true);
        assert_eq!(other.to_string(), format!("{begin} in events#3, `x`: no number"));
    }
}
