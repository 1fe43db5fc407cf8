//! Another file takes the name of a log, or the source gets another path.

use gear_core::api::source::{EarlierPlace, Partition, Source as _, SourceConnector as _};

use super::rotation::{LOG, lines, more, start};
use crate::files::source;
use crate::files::source::tests::reading::{read, saved, text};
use crate::model::ModelDisk;

#[test]
fn a_log_that_a_longer_copy_replaces_is_read_on() {
    let mut disk = ModelDisk::new(0);
    let content: String = (0..20).map(|number| format!("{number}0000\n")).collect();
    disk.put(LOG, format!("{content}unfi"));
    let connector = source([LOG]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines(&content));
    // As `rsync` does it each time.
    for (rest, expected) in [("unfinished\nne", "unfinished"), ("unfinished\nnew\n", "new")] {
        disk.put(LOG, format!("{content}{rest}"));
        assert_eq!(more(&mut reader, &mut disk), lines(expected));
    }
    assert_eq!(reader.notice(), None);
    // Any other file is read from its beginning, after the rest of the old one.
    disk.append(LOG, b"last");
    let other: String = (0..50).map(|number| format!("{number}1111\n")).collect();
    disk.put(LOG, other.as_str());
    assert_eq!(more(&mut reader, &mut disk), lines(&format!("last {other}")));
}

#[test]
fn a_longer_file_that_only_ends_like_the_old_one_is_read_from_its_beginning() {
    let rows = |count, changed| -> String {
        (0..count).map(|row| format!("{row:03}={}\n", u8::from(row == changed))).collect()
    };
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, rows(30, 99));
    let connector = source([LOG]).follow().reread_replaced();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines(&rows(30, 99)));
    // A program has written all rows again. One has another value, and some are new.
    disk.put(LOG, rows(40, 12));
    assert_eq!(more(&mut reader, &mut disk), lines(&rows(40, 12)));
}

#[test]
fn an_edited_log_stops_the_job_whether_it_runs_or_not() {
    for (count, removed, is_down) in [
        (40, &[3][..], false),
        (40, &[3], true),
        (40, &[36], false),
        (40, &[39], true),
        (40, &[33, 36], false),
        (3, &[1], false),
        (5, &[0, 2], true),
    ] {
        let rows = |without: &[u32]| -> String {
            let kept = (0..count).filter(|row| !without.contains(row));
            kept.map(|row| format!("line-{row}\n")).collect()
        };
        let mut disk = ModelDisk::new(0);
        disk.put(LOG, rows(&[]));
        let connector = source([LOG]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines(&rows(&[])));
        disk.put(LOG, rows(removed));
        if is_down {
            reader = start(&connector, &saved(&reader), &mut disk);
        }
        let mut reads = (0..15).map(|_| read(&mut reader, &mut disk, usize::MAX, text));
        let first = reads.find(|lines| *lines != Ok(Vec::new())).expect("it notices the file");
        assert!(first.is_err_and(|it| it.contains("was edited")), "{count} without {removed:?}");
    }
}

#[test]
fn a_short_log_with_the_header_of_the_one_before_is_new() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "header\na\n");
    let mut reader = start(&source([LOG]).follow(), &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("header a"));
    disk.put(LOG, "header\nb\nc\n");
    assert_eq!(more(&mut reader, &mut disk), lines("header b c"));
}

#[test]
fn a_source_knows_whether_it_still_names_the_logs_that_it_has_read() {
    let saved = [Partition::new("logs/app.log#0-")];
    assert_eq!(source(["logs"]).follow().earlier_place(&saved), None);
    assert_eq!(
        source(["copy"]).follow().earlier_place(&saved),
        Some(EarlierPlace::Left(LOG.into()))
    );
}
