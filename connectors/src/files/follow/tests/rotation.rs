//! A followed log gives every line once, however it is rotated.

use std::time::Duration;

use gear_core::api::source::{Source, SourceConnector};
use gear_core::protocol::message::Partition;
use proptest::prelude::*;

use crate::common::faults::{Fault, Faults, NoFaults};
use crate::files::source::tests::reading::{Read, cx, line, new, pass, read, saved, text};
use crate::files::text::decoded::Coded;
use crate::files::text::records::Framing;
use crate::files::text::tests::decoded::gzip;
use crate::files::{Encoding, FOLLOWED_FILES_KEPT, FilesReader, FilesSource, source};
use crate::fs::identity::earlier;
use crate::model::ModelDisk;

pub(crate) const LOG: &str = "logs/app.log";

pub(crate) fn lines(text: &str) -> Vec<Read> {
    text.split_whitespace().map(line).collect()
}

/// What the recovery of an app gives to the tasks of a source: the saved partitions know of each
/// other, and new ones are added to them, unless one of them stands for these.
pub(super) fn recovered(
    connector: &FilesSource,
    old: &[Partition],
    disk: &mut ModelDisk,
) -> Vec<Partition> {
    let mut partitions = old.to_vec();
    connector.reconcile(&mut partitions);
    let is_growing = old.iter().any(|old| old.name.starts_with('*'));
    for partition in new(connector.partitions(disk).unwrap()) {
        if !is_growing && !partitions.iter().any(|old| old.name == partition.name) {
            partitions.push(partition);
        }
    }
    partitions
}

pub(crate) fn start(
    connector: &FilesSource,
    old: &[Partition],
    disk: &mut ModelDisk,
) -> FilesReader {
    let partitions = recovered(connector, old, disk);
    let mut reader = connector.source();
    reader.open(&partitions, &mut cx(disk)).unwrap();
    reader
}

/// Reads until there has been nothing for longer than a folder is not listed.
pub(crate) fn more(reader: &mut FilesReader, disk: &mut ModelDisk) -> Vec<Read> {
    let mut found = Vec::new();
    let mut silent = 0;
    while silent < 15 {
        let lines = read(reader, disk, usize::MAX, text).unwrap();
        silent = if lines.is_empty() { silent + 1 } else { 0 };
        found.extend(lines);
    }
    found
}

/// Reads what there is, in the order of the lines: several partitions may have them.
pub(crate) fn sorted(reader: &mut FilesReader, disk: &mut ModelDisk) -> Vec<Read> {
    let mut found = more(reader, disk);
    found.sort();
    found
}

/// How a log is rotated.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rotation {
    Rename,
    RenameToDate,
    CopyAndTruncate,
    /// `app.log` becomes `app.1.log`, or a name with another mark before the number.
    RenameBeforeExtension(&'static str),
    RenameToDateBeforeExtension,
}

/// `app.log` becomes `app.1.log`.
pub(super) const ROTATION: Rotation = Rotation::RenameBeforeExtension(".");

impl Rotation {
    pub(super) fn rotate(self, disk: &mut ModelDisk, day: usize) {
        let first = format!("{LOG}.1");
        for number in (1..40).rev() {
            for suffix in ["", ".gz"] {
                let to = format!("{LOG}.{}{suffix}", number + 1);
                disk.rename(&format!("{LOG}.{number}{suffix}"), &to);
            }
        }
        match self {
            Self::Rename => disk.rename(LOG, &first),
            Self::RenameToDate => disk.rename(LOG, &format!("{LOG}-202401{day:02}")),
            Self::CopyAndTruncate => {
                let copy = disk.content(LOG).unwrap().to_vec();
                disk.put(&first, copy);
                disk.truncate(LOG, 0);
            }
            Self::RenameToDateBeforeExtension => {
                disk.rename(LOG, &format!("logs/app-202401{day:02}.log"));
            }
            Self::RenameBeforeExtension(mark) => {
                let old = |number: usize| format!("logs/app{mark}{number}.log");
                for number in (1..40).rev() {
                    for suffix in ["", ".gz"] {
                        let to = format!("{}{suffix}", old(number + 1));
                        disk.rename(&format!("{}{suffix}", old(number)), &to);
                    }
                }
                disk.rename(LOG, &old(1));
            }
        }
        disk.append(LOG, b"");
    }
}

#[test]
fn every_line_once_through_rotations_with_and_without_the_job() {
    for rotation in [Rotation::Rename, Rotation::RenameToDate, Rotation::CopyAndTruncate] {
        for pattern in [LOG, "logs/app.log*", "logs"] {
            for (before, after) in [("", "six seven "), ("four ", "six "), ("four five ", "")] {
                let what = format!("{rotation:?} {pattern} {before} {after}");
                let write = |disk: &mut ModelDisk, words: &str| {
                    words.split_whitespace().for_each(|word| {
                        disk.append(LOG, format!("{word}\n").as_bytes());
                    });
                };
                let mut disk = ModelDisk::new(0);
                write(&mut disk, "one two three");
                let connector = source([pattern]).follow();
                let mut reader = start(&connector, &[], &mut disk);
                assert_eq!(more(&mut reader, &mut disk), lines("one two three"), "{what}");
                // While the job runs.
                rotation.rotate(&mut disk, 1);
                write(&mut disk, "a b");
                assert_eq!(more(&mut reader, &mut disk), lines("a b"), "{what}");
                let positions = saved(&reader);
                // While it does not run, with lines before and after.
                write(&mut disk, before);
                rotation.rotate(&mut disk, 2);
                write(&mut disk, after);
                let mut reader = start(&connector, &positions, &mut disk);
                let expected = lines(&format!("{before}{after}"));
                assert_eq!(more(&mut reader, &mut disk), expected, "{what}");
                let mut again = start(&connector, &saved(&reader), &mut disk);
                assert_eq!(more(&mut again, &mut disk), [], "{what}");
            }
        }
    }
}

#[test]
fn rotated_files_are_read_first_and_two_rotations_are_caught_up_with() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/app.log.2", "one\n");
    disk.put("logs/app.log.1", "two\n");
    disk.put(LOG, "three\n");
    let connector = source(["logs/*"]).follow();
    let names = new(connector.partitions(&mut disk).unwrap()).into_iter().map(|it| it.name);
    let names: Vec<String> = names.collect();
    assert!(names.len() == 2 && names[0] == "logs/app.log#0-" && names[1].starts_with('*'));
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one two three"));
    let positions = saved(&reader);
    for words in ["four\n", "five\n", "six\n"] {
        disk.append(LOG, words.as_bytes());
        for number in [3, 2, 1] {
            disk.rename(&format!("{LOG}.{number}"), &format!("{LOG}.{}", number + 1));
        }
        disk.rename(LOG, "logs/app.log.1");
    }
    // The program has not opened its next file yet.
    let mut reader = start(&connector, &positions, &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("four five six"));
    disk.append(LOG, b"seven\n");
    assert_eq!(more(&mut reader, &mut disk), lines("seven"));
}

#[test]
fn a_truncated_file_that_has_grown_again_is_read_from_its_beginning() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\ntwo\n");
    let connector = source([LOG]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one two"));
    disk.truncate(LOG, 0);
    disk.append(LOG, b"longer than before\n");
    let positions = saved(&reader);
    let whole = [line("longer than before")];
    assert_eq!(more(&mut reader, &mut disk), whole);
    assert!(reader.notice().unwrap().contains("truncated"));
    assert_eq!(more(&mut start(&connector, &positions, &mut disk), &mut disk), whole);
}

#[test]
fn a_log_that_is_copied_truncated_and_longer_before_its_next_read_is_read_from_its_copy() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\n");
    let connector = source([LOG]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    // The reader has not reached the end of the file.
    assert_eq!(read(&mut reader, &mut disk, 1, text).unwrap(), lines("one"));
    disk.append(LOG, b"two\n");
    Rotation::CopyAndTruncate.rotate(&mut disk, 0);
    disk.append(LOG, b"a longer line\n");
    assert_eq!(more(&mut reader, &mut disk), [line("two"), line("a longer line")]);
}

#[test]
fn a_log_is_known_again_behind_a_line_that_was_too_long() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\n");
    let connector = source([LOG]).follow().line_bytes_max(4_000);
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    // The first read after an end is short, so the last few bytes of this line come by themselves.
    disk.append(LOG, format!("{}\ntwo\n", "x".repeat(4_100)).as_bytes());
    let expected = [Read::Bad(format!("{LOG}:4")), line("two")];
    assert_eq!(more(&mut reader, &mut disk), expected);
}

#[test]
fn a_long_line_without_an_end_does_not_hold_up_the_next_log() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, format!("one\n{}", "x".repeat(20)));
    let connector = source([LOG]).follow().line_bytes_max(10);
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    disk.rename(LOG, "logs/app.log.1");
    disk.put(LOG, "two\n");
    let expected = [Read::Bad(format!("{LOG}:4")), line("two")];
    assert_eq!(more(&mut reader, &mut disk), expected);
}

#[test]
fn a_log_that_is_truncated_within_a_first_line_that_is_too_long_is_read_on() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "x".repeat(20));
    let connector = source([LOG]).follow().line_bytes_max(10);
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), []);
    disk.truncate(LOG, 0);
    disk.append(LOG, b"one\n");
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
}

#[test]
fn a_position_of_an_earlier_version_opens() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\ntwo\nthree\n");
    let old = of_an_earlier_version(LOG, 8, &mut disk);
    for is_rotated in [false, true] {
        if is_rotated {
            disk.rename(LOG, "logs/app.log.1");
            disk.put(LOG, "four\n");
        }
        let connector = source(["logs"]).follow();
        let mut reader = start(&connector, std::slice::from_ref(&old), &mut disk);
        let expected = if is_rotated { "three four" } else { "three" };
        assert_eq!(more(&mut reader, &mut disk), lines(expected));
    }
}

/// A followed file of which the first version has read this many bytes. It wrote its own version,
/// flags, identity and offset.
pub(super) fn of_an_earlier_version(path: &str, read: u64, disk: &mut ModelDisk) -> Partition {
    let identity = earlier(&gear_core::api::Files::stat(disk, path).unwrap());
    let position = [&[1, 1], &identity.to_le_bytes()[..], &read.to_le_bytes()].concat();
    assert_eq!(position.len(), 18);
    Partition { name: format!("{path}#0-"), position: Some(position), done: false }
}

#[test]
fn compressed_files_that_come_to_a_folder_are_read_once_also_while_they_are_written() {
    let (mut disk, connector) = (ModelDisk::new(0), source(["logs"]).follow());
    disk.put("logs/monday.gz", gzip(b"one\ntwo"));
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one two"));
    let words: String = (0..20_000).map(|it| format!("{it}\n")).collect();
    let (packed, mut found) = (gzip(words.as_bytes()), Vec::new());
    disk.put("logs/tuesday.gz", "");
    for (number, piece) in packed.chunks(packed.len() / 5).enumerate() {
        disk.append("logs/tuesday.gz", piece);
        found.extend(more(&mut reader, &mut disk));
        if number == 2 {
            reader = start(&connector, &saved(&reader), &mut disk);
        }
    }
    assert!(found == lines(&words.trim().replace('\n', " ")), "{} lines", found.len());
    reader = start(&connector, &saved(&reader), &mut disk);
    assert_eq!((more(&mut reader, &mut disk), reader.notice()), (vec![], None));

    disk.put("logs/cut.gz", &gzip(b"three\n")[..12]);
    assert_eq!(more(&mut reader, &mut disk), []);
    pass(gear_core::time::seconds(61));
    let error = read(&mut reader, &mut disk, usize::MAX, text).unwrap_err();
    assert!(error.contains("logs/cut.gz: its gzip data is damaged"), "{error}");
}

#[test]
fn a_compressed_file_that_an_earlier_version_followed_is_skipped() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/old.gz", gzip(b"zero\n"));
    disk.put(LOG, "one\ntwo\n");
    let old = [LOG, "logs/old.gz"].map(|path| of_an_earlier_version(path, 4, &mut disk));
    let mut reader = start(&source(["logs"]).follow(), &old, &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("two"));
    assert!(reader.notice().unwrap().contains("logs/old.gz is compressed"));
}

#[test]
fn a_rotated_file_that_an_earlier_version_followed_by_itself_is_read_once() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/app.log.1", "one\n");
    disk.put(LOG, "two\n");
    let old = [LOG, "logs/app.log.1"].map(|path| of_an_earlier_version(path, 4, &mut disk));
    // The oldest file is removed, and the next one takes its name.
    disk.rename(LOG, "logs/app.log.1");
    disk.put(LOG, "three\n");
    let mut reader = start(&source(["logs"]).follow(), &old, &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("three"));
}

#[test]
fn a_rotated_file_without_its_log_goes_on_where_an_earlier_version_has_stopped() {
    let path = "logs/events-20240102";
    let mut disk = ModelDisk::new(0);
    disk.put(path, "one\ntwo\n");
    let old = of_an_earlier_version(path, 4, &mut disk);
    let connector = source(["logs"]).follow();
    assert_eq!(new(connector.partitions(&mut disk).unwrap())[0].name, old.name);
    let mut reader = start(&connector, &[old], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("two"));
    // Another file of this name is a new one.
    disk.put(path, "three\n");
    assert_eq!(more(&mut reader, &mut disk), lines("three"));
    assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
}

#[test]
fn files_that_appear_are_read_and_there_may_be_none_at_the_start() {
    for pattern in ["logs", "logs/*.log", "logs/a.log"] {
        let mut disk = ModelDisk::new(0);
        let connector = source([pattern]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(more(&mut reader, &mut disk), []);
        disk.put("logs/.hidden", "zero\n");
        disk.put("logs/a.log", "one\n");
        assert_eq!(more(&mut reader, &mut disk), lines("one"), "{pattern}");
        disk.append("logs/a.log", b"two\n");
        // The log is rotated, and what was read is not read under its new name.
        disk.rename("logs/a.log", "logs/a-old.log");
        disk.put("logs/a.log", "three\n");
        assert_eq!(more(&mut reader, &mut disk), lines("two three"), "{pattern}");
        let positions = saved(&reader);
        disk.append("logs/a.log", b"four\n");
        disk.put("logs/b.log", "five\n");
        let expected = if pattern == "logs/a.log" { "four" } else { "four five" };
        // Without the new positions, the same files are found again.
        for _ in 0..2 {
            let mut reader = start(&connector, &positions, &mut disk);
            assert_eq!(more(&mut reader, &mut disk), lines(expected), "{pattern}");
        }
    }
}

#[test]
fn a_log_that_was_compressed_while_the_job_did_not_run_is_read_on() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\ntwo\n");
    let connector = source([LOG]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one two"));
    let positions = saved(&reader);
    disk.remove(LOG);
    disk.put("logs/app.log.2.gz", gzip(b"one\ntwo\nthree\n"));
    disk.put("logs/app.log.1", "four\n");
    disk.put(LOG, "five\n");
    // The job is stopped once more before it reads anything.
    let positions = start(&connector, &positions, &mut disk).positions();
    let mut reader = start(&connector, &positions, &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("three four five"));
    assert_eq!(reader.notice(), None);
}

struct OverlookCompressed;

impl Faults for OverlookCompressed {
    fn has(fault: Fault) -> bool {
        fault == Fault::OverlookCompressed
    }
}

/// What a job reads that has read two lines of a log, if the log is compressed afterwards.
fn after_compression<F: Faults>() -> Vec<Read> {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\ntwo\n");
    let connector = source([LOG]).follow().with_faults::<F>();
    let mut positions = new(connector.partitions(&mut disk).unwrap());
    let mut go_on = |disk: &mut ModelDisk| {
        let mut reader = connector.source();
        reader.open(&positions, &mut cx(disk)).unwrap();
        let mut found = Vec::new();
        for _ in 0..15 {
            found.extend(read(&mut reader, disk, usize::MAX, text).unwrap());
        }
        positions = saved(&reader);
        found
    };
    assert_eq!(go_on(&mut disk), lines("one two"));
    disk.remove(LOG);
    disk.put("logs/app.log.1.gz", gzip(b"one\ntwo\nthree\n"));
    disk.put(LOG, "four\n");
    go_on(&mut disk)
}

#[test]
fn a_source_that_overlooks_compressed_files_reads_them_again() {
    assert_eq!(after_compression::<NoFaults>(), lines("three four"));
    assert_eq!(after_compression::<OverlookCompressed>(), lines("one two three four"));
}

#[test]
fn a_log_with_the_same_content_and_another_identity_is_read_on() {
    let mut disk = ModelDisk::new(0);
    let content: String = (0..20).map(|number| format!("{number}0000\n")).collect();
    disk.put(LOG, content.as_str());
    let connector = source([LOG]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines(&content));
    // As after it was restored from a backup.
    disk.put(LOG, format!("{content}new\n"));
    let mut reader = start(&connector, &saved(&reader), &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("new"));
    assert_eq!(reader.notice(), None);
}

#[test]
fn a_compressed_log_is_known_by_text_that_is_decoded_in_two_pieces() {
    let whole: String = (0..60_000_u64).map(|number| format!("{}\n", number * number)).collect();
    let mut disk = ModelDisk::new(0);
    disk.put("first.gz", gzip(whole.as_bytes()));
    let (mut first, mut coded) = (Vec::new(), Coded::new(Encoding::Utf8, Framing::Lines));
    assert!(coded.fill("first.gz", 0, false, 99, &mut first, &mut disk).is_ok());
    // The job has read one line of the second piece.
    let read = first.len() + whole[first.len()..].find('\n').unwrap() + 1;
    disk.put(LOG, &whole[..read]);
    let connector = source([LOG]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    more(&mut reader, &mut disk);
    let positions = saved(&reader);
    disk.remove(LOG);
    disk.rename("first.gz", "logs/app.log.1.gz");
    let mut reader = start(&connector, &positions, &mut disk);
    assert!(more(&mut reader, &mut disk) == lines(&whole[read..]));
}

#[test]
fn a_log_that_was_read_may_be_compressed_in_any_way() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\n");
    let connector = source([LOG]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    let positions = saved(&reader);
    disk.remove(LOG);
    disk.put("logs/app.log.1.xz", *b"\xfd7zXZ\0\0");
    disk.put(LOG, "two\n");
    assert_eq!(more(&mut reader, &mut disk), lines("two"));
    assert_eq!(more(&mut start(&connector, &positions, &mut disk), &mut disk), lines("two"));
}

#[test]
fn a_log_that_is_gone_is_told_and_the_next_one_is_read() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\n");
    let connector = source([LOG]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    let positions = saved(&reader);
    disk.put(LOG, "two\n");
    let mut reader = start(&connector, &positions, &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("two"));
    assert!(reader.notice().unwrap().contains("up to byte 4"));
}

#[test]
fn a_last_line_without_an_end_is_told() {
    let mut disk = ModelDisk::new(0);
    disk.put("in/a", "one\ntwo");
    let connector = source(["in"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    pass(Duration::from_secs(60));
    // The program writes a line in two pieces.
    disk.append("in/a", b" and");
    assert_eq!(more(&mut reader, &mut disk), []);
    assert_eq!(reader.notice(), None);
    pass(Duration::from_secs(60));
    assert_eq!(more(&mut reader, &mut disk), []);
    assert!(reader.notice().unwrap().starts_with("in/a ends in the middle of a line"));
    disk.append("in/a", b"\n");
    assert_eq!(more(&mut reader, &mut disk), [line("two and")]);
    assert_eq!(reader.notice(), None);
}

#[test]
fn a_folder_that_gets_a_file_a_minute_costs_no_more_after_a_year() {
    let mut disk = ModelDisk::new(0);
    disk.put("in/first", "first\n");
    let connector = source(["in"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    more(&mut reader, &mut disk);
    let (mut sizes, mut found) = (Vec::new(), Vec::new());
    for number in 0..60 {
        disk.put(&format!("in/{number}"), format!("{number}\n"));
        // Old files are removed.
        disk.remove(&format!("in/{}", number - 15));
        pass(Duration::from_secs(60));
        found.extend(more(&mut reader, &mut disk));
        sizes.push(saved(&reader).len());
        if number % 20 == 7 {
            reader = start(&connector, &saved(&reader), &mut disk);
        }
    }
    assert_eq!(found, (0..60).map(|number| line(&number.to_string())).collect::<Vec<_>>());
    assert!(sizes.iter().all(|size| *size < 40), "{sizes:?}");
    // A name that is used again belongs to another file.
    disk.put("in/7", "seven\n");
    assert_eq!(more(&mut reader, &mut disk), lines("seven"));
}

#[test]
fn a_folder_that_was_away_is_not_read_again() {
    let mut disk = ModelDisk::new(0);
    disk.put("in/log", "one\n");
    let connector = source(["in"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    disk.rename("in/log", "away/log");
    for _ in 0..3 {
        pass(Duration::from_secs(700));
        assert_eq!(more(&mut reader, &mut disk), []);
    }
    disk.rename("away/log", "in/log");
    disk.append("in/log", b"two\n");
    assert_eq!(more(&mut reader, &mut disk), lines("two"));
}

#[test]
fn files_that_were_read_are_remembered_without_a_partition_and_read_on_if_they_grow() {
    let mut disk = ModelDisk::new(0);
    disk.put("in/.hidden", "");
    let connector = source(["in"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    let count = FOLLOWED_FILES_KEPT + 50;
    for number in 0..count {
        disk.put(&format!("in/{number:05}.log"), format!("{number:05}\nunfinished"));
    }
    assert_eq!(more(&mut reader, &mut disk).len(), count);
    let partitions = |reader: &FilesReader| saved(reader).len();
    assert_eq!(partitions(&reader), count + 1);
    pass(Duration::from_secs(700));
    assert_eq!(more(&mut reader, &mut disk), []);
    assert_eq!(partitions(&reader), FOLLOWED_FILES_KEPT + 1);
    let is_forgotten = |path: &str, reader: &FilesReader| {
        !saved(reader).iter().any(|it| it.name.starts_with(path))
    };
    let path = |number: usize| format!("in/{number:05}.log");
    let forgotten: Vec<usize> =
        (0..count).filter(|number| is_forgotten(&path(*number), &reader)).collect();
    assert_eq!(forgotten.len(), 50);
    for _ in 0..2 {
        // None of them is read again, also after a restart.
        reader = start(&connector, &saved(&reader), &mut disk);
        assert_eq!(more(&mut reader, &mut disk), []);
    }
    let [grown, truncated, rotated, ..] = forgotten[..] else { panic!("there are 50") };
    disk.append(&path(grown), b" grown\n");
    disk.put(&path(truncated), "new\n");
    disk.append(&path(rotated), b" rotated\n");
    disk.rename(&path(rotated), &format!("{}.1", path(rotated)));
    disk.put(&path(rotated), "next\n");
    let mut found = more(&mut reader, &mut disk);
    found.sort();
    let expected = ["new", "next", "unfinished grown", "unfinished rotated"];
    assert_eq!(found, expected.map(line));
    assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
}

#[test]
fn a_new_file_with_the_name_of_an_old_rotated_one_is_read() {
    let mut disk = ModelDisk::new(0);
    disk.put("in/data", "one\n");
    disk.put("in/data.1", "zero\n");
    let connector = source(["in"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("zero one"));
    disk.put("in/data.3", "three\n");
    assert_eq!(more(&mut reader, &mut disk), lines("three"));
    // A person looks into an old file.
    disk.put("in/data.4.gz", gzip(b"old\n"));
    assert_eq!(more(&mut reader, &mut disk), []);
    disk.remove("in/data.4.gz");
    disk.put("in/data.4", "old\n");
    assert_eq!(more(&mut reader, &mut disk), []);
    // The next rotation moves all of them.
    for number in [4, 3, 1] {
        disk.rename(&format!("in/data.{number}"), &format!("in/data.{}", number + 1));
    }
    disk.rename("in/data", "in/data.1");
    disk.put("in/data", "two\n");
    assert_eq!(more(&mut reader, &mut disk), lines("two"));
    assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
}

/// Files of one folder. Some of them look like the rotated files of others.
const FILES: [&str; 7] =
    ["in/a", "in/a.1", "in/a.2", "in/b-20240102", "in/b-20240103", "in/deep/c.log", "in/d e.txt"];

proptest! {
    #[test]
    fn the_same_lines_in_any_files_count_the_same(
        written in prop::collection::vec(("[a-zé \r]{0,12}", 0..FILES.len()), 0..40),
        split in 1_u64..60, follows: bool,
    ) {
        let mut disk = ModelDisk::new(0);
        disk.put(FILES[0], "");
        let mut expected = Vec::new();
        for (number, (words, file)) in written.iter().enumerate() {
            // Files that begin alike can be copies of each other.
            let text = format!("{number:02}{words}");
            disk.append(FILES[*file], format!("{text}\n").as_bytes());
            expected.push(line(&text));
        }
        let connector = source(["in"]).split_bytes(split);
        let connector = if follows { connector.follow() } else { connector };
        let mut reader = start(&connector, &[], &mut disk);
        let mut found = more(&mut reader, &mut disk);
        found.sort();
        expected.sort();
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn a_reader_has_caught_up_only_when_it_knows_which_files_there_are() {
    let mut disk = ModelDisk::new(1);
    disk.put(LOG, "a\n");
    let connector = source(["logs"]).follow();
    let mut first = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut first, &mut disk), lines("a"));
    let saved = saved(&first);
    // Another reader may have read this file before it failed.
    disk.put("logs/other.log", "b\n");
    let mut again = start(&connector, &saved, &mut disk);
    assert!(!again.is_caught_up());
    assert_eq!(more(&mut again, &mut disk), lines("b"));
    assert!(again.is_caught_up());
}
