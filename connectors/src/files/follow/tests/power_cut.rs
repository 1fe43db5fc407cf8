//! A log that loses its last lines while the job is down is read on behind those that it has kept.

use std::ops::Range;

use gear_core::api::source::{Advance, Source as _, SourceConnector as _};
use gear_core::protocol::message::Partition;
use proptest::prelude::*;

use super::rotation::{LOG, Rotation, lines, more, start};
use crate::files::follow::trail::{LINES_MAX, Trail, WRITTEN_BACK_WITHIN};
use crate::files::source::tests::reading::{Read, cx, pass, read, saved, text};
use crate::files::text::tests::decoded::gzip;
use crate::files::{Encoding, FilesReader, FilesSource, PASSED_PER_TURN, source};
use crate::model::ModelDisk;

/// Lines of one width, so that lengths tell nothing.
fn rows(numbers: Range<usize>) -> String {
    numbers.map(|number| format!("{number:07},x\n")).collect()
}

/// Reads all that there is. Unlike with `more`, the lines take no time.
fn catch_up(reader: &mut FilesReader, disk: &mut ModelDisk) {
    for _ in 0..15 {
        let mut cx = cx(disk);
        while matches!(reader.advance(&mut cx).unwrap(), Advance::Record) {}
    }
}

/// The positions of a job that has read these lines.
fn after_reading(
    connector: &FilesSource,
    log: impl AsRef<[u8]>,
    disk: &mut ModelDisk,
) -> Vec<Partition> {
    disk.put(LOG, log.as_ref());
    let mut reader = start(connector, &[], disk);
    catch_up(&mut reader, disk);
    saved(&reader)
}

#[test]
fn only_new_lines_count_whatever_is_written_before_the_job_starts() {
    let rotations = [None, Some(Rotation::Rename), Some(Rotation::CopyAndTruncate)];
    for (rotation, written) in
        rotations.into_iter().flat_map(|it| [0, 20, 100, 300].map(|n| (it, n)))
    {
        let (connector, mut disk) = (source([LOG]).follow(), ModelDisk::new(0));
        let old = after_reading(&connector, rows(0..5_100), &mut disk);
        disk.truncate(LOG, rows(0..5_000).len());
        disk.append(LOG, rows(5_100..5_100 + written).as_bytes());
        rotation.inspect(|rotation| rotation.rotate(&mut disk, 1));
        let mut reader = start(&connector, &old, &mut disk);
        let mut found = more(&mut reader, &mut disk);
        let notice = reader.notice().unwrap();
        assert!(notice.contains("has lost 1000 bytes") && notice.contains("power cut"), "{notice}");
        disk.append(LOG, rows(5_100 + written..5_500).as_bytes());
        found.extend(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk));
        assert_eq!(found, lines(&rows(5_100..5_500)), "{rotation:?}, {written}");
    }
}

#[test]
fn a_torn_line_and_zeros_are_read_as_the_file_has_them() {
    for (end, first) in [("00000", "000000000060,x"), ("\0\0\0\0\0\0\0\0\0\0\0\0", "0000060,x")] {
        let (connector, mut disk) = (source([LOG]).follow(), ModelDisk::new(0));
        let old = after_reading(&connector, rows(0..60), &mut disk);
        disk.truncate(LOG, rows(0..50).len());
        disk.append(LOG, end.as_bytes());
        let mut reader = start(&connector, &old, &mut disk);
        assert_eq!(more(&mut reader, &mut disk), []);
        disk.append(LOG, rows(60..62).as_bytes());
        assert_eq!(more(&mut reader, &mut disk), lines(&format!("{first} 0000061,x")));
    }
}

#[test]
fn rows_of_csv_and_records_of_json_count_once_too() {
    let objects =
        |numbers: Range<usize>| numbers.map(|it| format!("{{\"n\":{it:07}}}\n")).collect();
    let csv = (source([LOG]).follow().csv(b','), rows as fn(Range<usize>) -> String);
    for (connector, records) in [csv, (source([LOG]).follow().json(), objects)] {
        for (mark, written) in [("", 0), ("", 300), ("\u{feff}", 20), ("\u{feff}", 300)] {
            let mut disk = ModelDisk::new(0);
            let old = after_reading(&connector, mark.to_owned() + &records(0..1_100), &mut disk);
            disk.truncate(LOG, mark.len() + records(0..1_000).len());
            disk.append(LOG, records(1_100..1_100 + written).as_bytes());
            let mut reader = start(&connector, &old, &mut disk);
            let mut found = more(&mut reader, &mut disk);
            disk.append(LOG, records(1_100 + written..1_500).as_bytes());
            found.extend(more(&mut reader, &mut disk));
            assert_eq!(found, lines(&records(1_100..1_500)), "{mark:?}, {written}");
        }
    }
}

/// Rotates the log, and compresses its old file.
fn compress(disk: &mut ModelDisk, rotation: Rotation) {
    rotation.rotate(disk, 1);
    let old = format!("{LOG}.1");
    disk.put(&format!("{old}.gz"), gzip(disk.content(&old).unwrap()));
    disk.remove(&old);
}

#[test]
fn a_log_counts_once_in_any_encoding_and_if_it_is_compressed_after_the_cut() {
    let utf8: fn(&str) -> Vec<u8> = |text| text.into();
    let plain = || source([LOG]).follow();
    let kinds = [
        (plain(), "", utf8),
        (plain(), "\u{feff}", utf8),
        (plain().csv(b','), "\u{feff}", utf8),
        (plain(), "\u{feff}", |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        (plain().encoding(Encoding::Latin1), "", |text| text.chars().map(|it| it as u8).collect()),
    ];
    let rows = |numbers| rows(numbers).replace('x', "é");
    let rotations = [None, Some(Rotation::Rename), Some(Rotation::CopyAndTruncate)];
    for (kind, (connector, mark, encode)) in kinds.iter().enumerate() {
        for (rotation, end) in rotations.into_iter().flat_map(|it| [(it, 1_120), (it, 1_400)]) {
            let mut disk = ModelDisk::new(0);
            let log = |lines| encode(&format!("{mark}{}", rows(0..lines)));
            let old = after_reading(connector, log(1_100), &mut disk);
            disk.truncate(LOG, log(1_000).len());
            disk.append(LOG, &encode(&rows(1_100..end)));
            if let Some(rotation) = rotation {
                compress(&mut disk, rotation);
                disk.append(LOG, &encode(mark));
            }
            disk.append(LOG, &encode(&rows(end..end + 5)));
            let found = more(&mut start(connector, &old, &mut disk), &mut disk);
            assert!(found == lines(&rows(1_100..end + 5)), "{kind}, {rotation:?}, {end}");
        }
    }
}

#[test]
fn a_compressed_log_is_compared_over_several_time_slices() {
    let padding = format!("{}\n", "x".repeat(9_999)).repeat(PASSED_PER_TURN as usize / 8_000);
    for (kept, expected) in [(3_000, "first second"), (0, "second")] {
        let (connector, mut disk) = (source([LOG]).follow(), ModelDisk::new(0));
        let old = after_reading(&connector, padding.clone() + &rows(0..3_010), &mut disk);
        disk.truncate(LOG, padding.len() + rows(0..kept).len());
        disk.append(LOG, b"first\n");
        compress(&mut disk, Rotation::Rename);
        disk.append(LOG, b"second\n");
        let mut reader = start(&connector, &old, &mut disk);
        assert!(more(&mut reader, &mut disk) == lines(expected), "{kept}");
        assert!(reader.notice().unwrap().contains("power cut"));
    }
}

#[test]
fn a_truncated_log_with_the_same_banner_is_read_from_its_beginning() {
    let banner = "the-server-has-started\n".repeat(4);
    let (connector, mut disk) = (source([LOG]).follow(), ModelDisk::new(0));
    let old = after_reading(&connector, banner.clone() + &rows(0..100), &mut disk);
    let new = banner + &rows(100..110);
    disk.truncate(LOG, 0);
    disk.append(LOG, new.as_bytes());
    assert_eq!(more(&mut start(&connector, &old, &mut disk), &mut disk), lines(&new));
}

#[test]
fn a_loss_beyond_the_trail_stops_the_job_and_its_advice_works() {
    let (connector, mut disk) = (source([LOG]).follow(), ModelDisk::new(0));
    let old = after_reading(&connector, rows(0..2_000 + 2 * LINES_MAX), &mut disk);
    disk.truncate(LOG, rows(0..2_000).len());
    disk.append(LOG, rows(9_000..9_010).as_bytes());
    let mut reader = connector.source();
    reader.open(&old, &mut cx(&mut disk)).unwrap();
    let results = std::iter::repeat_with(|| read(&mut reader, &mut disk, usize::MAX, text));
    let error = results.take(15).find_map(|found| found.inspect(|it| assert_eq!(*it, [])).err());
    assert!(error.unwrap().contains("rename it to logs/app.log.1") && reader.has_failed_for_good());
    Rotation::Rename.rotate(&mut disk, 1);
    disk.append(LOG, b"new\n");
    let mut reader = start(&connector, &old, &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("new"));
    assert!(reader.notice().unwrap().contains("skips the rest"));
}

#[test]
fn a_busy_log_is_synced_before_it_can_lose_more_than_the_trail() {
    for seed in 0..10 {
        let (connector, mut disk) = (source([LOG]).follow(), ModelDisk::new(seed));
        disk.put(LOG, rows(0..1_000));
        let mut reader = start(&connector, &[], &mut disk);
        catch_up(&mut reader, &mut disk);
        for from in (1_000..20_000).step_by(500) {
            disk.append_unsynced(LOG, rows(from..from + 500).as_bytes());
            catch_up(&mut reader, &mut disk);
        }
        disk.crash();
        disk.append(LOG, b"\nnew\n");
        let found = more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk);
        // The first one is what is left of a torn line.
        assert_eq!((found.len(), found.last()), (2, Some(&Read::Line(b"new".into()))), "{seed}");
    }
}

#[test]
fn the_position_of_a_quiet_log_is_short() {
    let (connector, mut disk) = (source([LOG]).follow(), ModelDisk::new(0));
    disk.put(LOG, rows(0..5_000));
    let mut reader = start(&connector, &[], &mut disk);
    catch_up(&mut reader, &mut disk);
    let len = |saved: Vec<Partition>| saved[0].position.as_ref().unwrap().len();
    assert!((4 * LINES_MAX..4 * LINES_MAX + 128).contains(&len(saved(&reader))));
    pass(WRITTEN_BACK_WITHIN);
    catch_up(&mut reader, &mut disk);
    assert!(len(saved(&reader)) < 128 + 4 * 8, "it has the marks of eight lines");
}

proptest! {
    #[test]
    fn a_trail_is_stored_whole_and_no_bytes_make_its_parser_panic(
        reads in prop::collection::vec((0..9_000_u64, "[a\n]{0,40}"), 0..8),
        junk in prop::collection::vec(any::<u8>(), 0..40),
    ) {
        let (mut trail, mut offset) = (Trail::default(), 0);
        for (gap, read) in reads {
            trail.add(offset + gap, Some(3), read.as_bytes());
            offset += gap + read.len() as u64;
        }
        let bytes = trail.write(Vec::new());
        prop_assert_eq!(Trail::parse(&bytes), Some((trail, &[][..])));
        Trail::parse(&junk);
    }
}
