//! The files of a log are told apart, also if their lines have one width and end alike.

use std::ops::RangeInclusive;

use gear_core::api::Files;
use gear_core::api::source::{Source, SourceConnector};
use gear_core::protocol::message::Partition;

use super::rotation::{LOG, ROTATION, Rotation, lines, more, sorted, start};
use crate::files::follow::listing::LogFile;
use crate::files::follow::tail::Tail;
use crate::files::source::tests::reading::{cx, saved};
use crate::files::text::tests::decoded::gzip;
use crate::files::{PASSED_PER_TURN, source};
use crate::model::ModelDisk;

const OLD: &str = "logs/app.1.log";
const MARK: &str = "\u{feff}";

/// Lines of 100 bytes that differ only at their beginning.
fn padded(numbers: RangeInclusive<u32>) -> String {
    numbers.map(|number| format!("{number:04}{}\n", ".".repeat(95))).collect()
}

/// Reads what the files have, and returns the positions.
fn read_all(pattern: &str, disk: &mut ModelDisk) -> Vec<Partition> {
    let mut reader = start(&source([pattern]).follow(), &[], disk);
    assert_ne!(more(&mut reader, disk), []);
    saved(&reader)
}

#[test]
fn a_new_log_is_not_taken_for_a_restored_one() {
    for mark in ["", MARK] {
        let mut disk = ModelDisk::new(0);
        disk.put(LOG, mark.to_owned() + &padded(1..=20));
        let positions = read_all(LOG, &mut disk);
        disk.remove(LOG);
        disk.put(LOG, mark.to_owned() + &padded(21..=45));
        let mut reader = start(&source([LOG]).follow(), &positions, &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines(&padded(21..=45)));
    }
}

#[test]
fn a_restored_log_goes_on() {
    for (mark, read) in [("", 1), ("", 20), (MARK, 1), (MARK, 20)] {
        let mut disk = ModelDisk::new(0);
        disk.put(LOG, mark.to_owned() + &padded(1..=read));
        let positions = read_all(LOG, &mut disk);
        disk.remove(LOG);
        disk.put(LOG, mark.to_owned() + &padded(1..=25));
        let mut reader = start(&source([LOG]).follow(), &positions, &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines(&padded(read + 1..=25)));
    }
}

#[test]
fn the_file_that_takes_the_name_of_an_old_one_is_read_once() {
    for is_restarted in [false, true] {
        let mut disk = ModelDisk::new(0);
        disk.put(OLD, padded(1..=2));
        disk.put(LOG, padded(3..=6));
        let connector = source(["logs"]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(sorted(&mut reader, &mut disk), lines(&padded(1..=6)));
        disk.append(LOG, padded(7..=8).as_bytes());
        ROTATION.rotate(&mut disk, 1);
        disk.append(LOG, padded(9..=9).as_bytes());
        // A task closes files when it follows more than it may keep open.
        disk.close();
        if is_restarted {
            disk.remove("logs/app.2.log");
            reader = start(&connector, &saved(&reader), &mut disk);
        }
        assert_eq!(sorted(&mut reader, &mut disk), lines(&padded(7..=9)), "{is_restarted}");
    }
}

#[test]
fn a_log_that_was_closed_and_rotated_is_read_to_its_end() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, padded(1..=2));
    let mut reader = start(&source([LOG]).follow(), &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines(&padded(1..=2)));
    disk.append(LOG, padded(3..=3).as_bytes());
    disk.rename(LOG, "logs/app.log.1");
    disk.put(LOG, padded(4..=8));
    disk.close();
    assert_eq!(more(&mut reader, &mut disk), lines(&padded(3..=8)));
}

#[test]
fn an_old_file_is_found_among_compressed_ones() {
    let mut disk = ModelDisk::new(0);
    disk.put(OLD, padded(1..=2));
    disk.put(LOG, padded(3..=3));
    let positions = read_all("logs", &mut disk);
    disk.remove(OLD);
    disk.remove(LOG);
    disk.put("logs/app.2.log.gz", gzip(padded(1..=2).as_bytes()));
    disk.put("logs/app.1.log.gz", gzip(padded(3..=6).as_bytes()));
    disk.put(LOG, padded(7..=7));
    let mut reader = start(&source(["logs"]).follow(), &positions, &mut disk);
    assert_eq!(sorted(&mut reader, &mut disk), lines(&padded(4..=7)));
}

#[test]
fn a_log_with_a_byte_order_mark_goes_on_in_its_compressed_copy() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, format!("{MARK}one\ntwo\n"));
    let positions = read_all(LOG, &mut disk);
    disk.remove(LOG);
    disk.put("logs/app.log.1.gz", gzip(format!("{MARK}one\ntwo\nthree\n").as_bytes()));
    disk.put(LOG, format!("{MARK}four\n"));
    let mut reader = start(&source([LOG]).follow(), &positions, &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("three four"));
}

#[test]
fn a_log_whose_program_changes_its_header_goes_on() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, format!("lines=2\n{}", padded(1..=2)));
    let mut reader = start(&source([LOG]).follow(), &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk).len(), 3);
    disk.truncate(LOG, 0);
    disk.append(LOG, format!("lines=3\n{}", padded(1..=3)).as_bytes());
    assert_eq!(more(&mut reader, &mut disk), lines(&padded(3..=3)));
    // Its copy has the new header.
    disk.append(LOG, padded(4..=4).as_bytes());
    Rotation::CopyAndTruncate.rotate(&mut disk, 1);
    disk.append(LOG, b"lines=0\n");
    assert_eq!(more(&mut reader, &mut disk), lines(&(padded(4..=4) + "lines=0")));
    // It is read to its end as long as it is open.
    disk.append(LOG, padded(5..=5).as_bytes());
    assert_eq!(more(&mut reader, &mut disk), lines(&padded(5..=5)));
    disk.truncate(LOG, 0);
    disk.append(LOG, format!("lines=2\n{}", padded(5..=6)).as_bytes());
    disk.remove(LOG);
    assert_eq!(more(&mut reader, &mut disk), lines(&padded(6..=6)));
}

#[test]
fn a_log_that_was_copied_and_has_grown_again_is_read_once() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, padded(1..=2));
    let mut reader = start(&source([LOG]).follow(), &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines(&padded(1..=2)));
    for (last, next) in [(3, 4..=8), (9, 10..=14), (15, 16..=16)] {
        disk.append(LOG, padded(last..=last).as_bytes());
        Rotation::CopyAndTruncate.rotate(&mut disk, 1);
        disk.append(LOG, padded(next.clone()).as_bytes());
        assert_eq!(more(&mut reader, &mut disk), lines(&padded(last..=*next.end())));
    }
}

#[test]
fn the_search_in_a_compressed_file_survives_other_files_and_an_outage() {
    let long = format!("{}\n", ".".repeat(9_999)).repeat(PASSED_PER_TURN as usize / 4_000);
    let mut disk = ModelDisk::new(0);
    let mut compressed = |name: &str, text: &str| {
        disk.put(name, gzip(text.as_bytes()));
        LogFile::named(disk.stat(name).unwrap())
    };
    let (own, other) = (compressed("own.gz", &long), compressed("other.gz", "other\n"));
    let mut part = Tail::new("log#0-", "log");
    part.read.note_read(&part.cursor, long.as_bytes());
    part.cursor.offset = long.len() as u64;
    disk.read_late(1_000);
    assert_eq!(
        part.read.is_in(&part.cursor, &own, &mut disk).unwrap_err().reason,
        "the data has not arrived yet"
    );
    disk.read_late(0);
    let turns = (1..20).find(|_| {
        assert!(!part.read.is_in(&part.cursor, &other, &mut disk).unwrap());
        part.read.is_in(&part.cursor, &own, &mut disk).is_ok_and(|is_it| is_it)
    });
    assert!(turns.is_some_and(|turns| turns > 1), "{turns:?}");
}

#[test]
fn the_search_in_a_compressed_file_expands_only_what_it_compares() {
    // One line of 2 GB. To expand it would take hundreds of time slices.
    let mut disk = ModelDisk::new(0);
    disk.put("log.1.gz", gzip(&b"x".repeat(1_000_000)).repeat(2_000));
    let old = LogFile::named(disk.stat("log.1.gz").unwrap());
    let same = "x".repeat(2_000);
    for (read, is_in) in [(same.clone(), true), (format!("y{same}"), false), (same + "\n", false)] {
        let mut part = Tail::new("log#0-", "log");
        part.read.note_read(&part.cursor, read.as_bytes());
        part.cursor.offset = read.len() as u64;
        assert_eq!(part.read.is_in(&part.cursor, &old, &mut disk), Ok(is_in));
    }
}

#[test]
fn a_first_line_that_is_too_long_tells_its_file_too() {
    let mut disk = ModelDisk::new(0);
    let connector = source([LOG]).follow().line_bytes_max(100);
    let long = |first: &str| format!("{first}{}\n", ".".repeat(600_000));
    disk.put(LOG, long("a"));
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk).len(), 1);
    for (first, reported) in [("a", 0), ("b", 1)] {
        disk.remove(LOG);
        disk.put(LOG, long(first));
        let mut reader = start(&connector, &saved(&reader), &mut disk);
        assert_eq!(more(&mut reader, &mut disk).len(), reported, "{first}");
    }
}

/// A position behind `one`, with a fingerprint or without.
fn position(version: u8, fingerprint: &[u8], disk: &mut ModelDisk) -> Partition {
    let identity = disk.stat(LOG).unwrap().identity.to_le_bytes();
    let position = [&[version, 5], &identity[..], &4_u64.to_le_bytes(), fingerprint, b"\x04one\n"];
    Partition { name: format!("{LOG}#0-"), position: Some(position.concat()), done: false }
}

#[test]
fn positions_with_and_without_a_fingerprint_open() {
    let fingerprint = [&[0, 4, 0], &crc32c::crc32c(b"one\n").to_le_bytes()[..]].concat();
    let connector = source([LOG]).follow();
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\n");
    // The trail has one mark, whose checksum is the half of that of the fingerprint.
    let trail = [&fingerprint[..], &[0, 0, 1, 0, 0, 4], &fingerprint[3..5]].concat();
    assert_eq!(read_all(LOG, &mut disk)[0], position(9, &trail, &mut disk));
    disk.append(LOG, b"two\n");
    for (version, fingerprint) in
        [(4, &[][..]), (5, &fingerprint), (7, &[]), (8, &fingerprint), (9, &trail)]
    {
        let old = position(version, fingerprint, &mut disk);
        assert_eq!(more(&mut start(&connector, &[old], &mut disk), &mut disk), lines("two"));
    }
    let damaged = position(5, &[0, 1, 4, 0, 0, 0, 0], &mut disk);
    let refused = connector.source().open(&[damaged], &mut cx(&mut disk)).unwrap_err();
    assert!(refused.contains("is damaged"), "{refused}");
}
