//! Probes give the first records of a partition and some further ones, cheaply and without a trace.

use gear_core::api::source::{Probed, Samples, Source as _, SourceConnector as _, TimeOrder};
use gear_core::api::{FileInfo, Files, Ref};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::IoError;

use super::reading::{ComesAndGoes, cx, new, read, saved, text};
use crate::common::random::SplitMix;
use crate::files::follow::tests::rotation::{LOG, Rotation, lines, more, start};
use crate::files::text::tests::decoded::{bzip2, gzip, zstd};
use crate::files::{FilesReader, FilesSource, source};
use crate::fs::ONCE;
use crate::model::ModelDisk;

/// Takes the same number of records from each place.
struct Taken {
    partition: u32,
    wanted: usize,
    records: Vec<(u32, String)>,
}

impl Samples<Ref<str>> for Taken {
    fn take(&mut self, place: u32, meta: Meta, record: &str) -> bool {
        assert_eq!(meta.partition, self.partition);
        self.records.push((place, record.to_owned()));
        self.records.iter().rev().take_while(|(at, _)| *at == place).count() < self.wanted
    }
}

/// The samples of a partition with their places; `None` if it cannot be probed.
pub(crate) fn probe(
    reader: &mut FilesReader,
    partition: u32,
    wanted: usize,
    files: &mut dyn Files,
) -> Option<Vec<(u32, String)>> {
    let mut taken = Taken { partition, wanted, records: Vec::new() };
    loop {
        match reader.probe(partition, &mut taken, &mut cx(files)) {
            Probed::Done => return Some(taken.records),
            Probed::Later(_) => {}
            _ => return None,
        }
    }
}

/// A disk that counts the bytes that are read from it.
pub(crate) struct Counted(pub(crate) ModelDisk, pub(crate) usize);

impl Files for Counted {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        self.0.list(pattern)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.0.stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.0.read_at(path, offset, buffer).inspect(|read| self.1 += read)
    }
}

/// Lines of ten bytes that have their numbers.
fn numbers(count: usize) -> String {
    (0..count).map(|number| format!("{number:09}\n")).collect()
}

fn opened(connector: &FilesSource, content: impl Into<Vec<u8>>) -> (FilesReader, Counted) {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, content);
    (start(connector, &[], &mut disk), Counted(disk, 0))
}

/// The places and the numbers of samples of [`numbers`].
fn numbered(samples: Option<Vec<(u32, String)>>) -> Vec<(u32, usize)> {
    samples.unwrap().iter().map(|(place, line)| (*place, line.parse().unwrap())).collect()
}

#[test]
fn only_a_source_that_says_so_is_in_time_order() {
    assert_eq!(source(["in"]).time_order(), TimeOrder::Any);
    assert_eq!(crate::hdfs::source(["hdfs://h:1/in"]).time_order(), TimeOrder::Any);
    assert_eq!(source(["in"]).in_time_order().bytes().time_order(), TimeOrder::Sorted);
    assert_eq!(source(["in"]).in_time_order().in_any_order().time_order(), TimeOrder::Unsorted);
}

#[test]
fn a_split_is_probed_at_five_places_with_a_few_reads() {
    let connector = source([LOG]).in_time_order().split_bytes(400_000);
    let (mut reader, mut disk) = opened(&connector, numbers(100_000));
    let before = saved(&reader);
    let firsts = [(0, 40_000), (1, 50_000), (2, 60_000), (3, 70_000), (4, 79_181)];
    let expected: Vec<_> = firsts.iter().flat_map(|&(at, it)| [(at, it), (at, it + 1)]).collect();
    assert_eq!(numbered(probe(&mut reader, 1, 2, &mut disk)), expected);
    assert!(disk.1 < 100_000, "{} bytes were read", disk.1);
    assert_eq!((saved(&reader), reader.bytes_read()), (before, 0));
}

#[test]
fn an_engine_that_wants_all_records_gets_each_once_and_not_too_many() {
    let connector = source([LOG]).in_time_order();
    let (mut reader, mut disk) = opened(&connector, numbers(20));
    let all: Vec<_> = (0..20).map(|number| (0, number)).collect();
    assert_eq!(numbered(probe(&mut reader, 0, usize::MAX, &mut disk)), all);

    let line = format!("{}\n", "x".repeat(9_999));
    let (mut reader, mut disk) = opened(&connector, line.repeat(800));
    let samples = probe(&mut reader, 0, usize::MAX, &mut disk).unwrap();
    assert_eq!(samples.iter().filter(|(place, _)| *place == 2).count(), 27);
    assert!(disk.1 < 2_000_000, "{} bytes were read", disk.1);
}

#[test]
fn a_probe_begins_at_the_saved_position_and_goes_on_after_an_outage() {
    let connector = source([LOG]).in_time_order();
    let (mut reader, Counted(mut disk, _)) = opened(&connector, numbers(90));
    read(&mut reader, &mut disk, 10, text).unwrap();
    let mut reader = start(&connector, &saved(&reader), &mut disk);
    let mut disk = ComesAndGoes(disk, SplitMix(1));
    let expected = [(0, 10), (1, 30), (2, 50), (3, 70), (4, 80)];
    assert_eq!(numbered(probe(&mut reader, 0, 1, &mut disk)), expected);
}

#[test]
fn only_the_beginning_of_a_compressed_file_is_probed() {
    let text = numbers(3_000);
    for content in [gzip(text.as_bytes()), bzip2(text.as_bytes()), zstd(text.as_bytes())] {
        let (mut reader, mut disk) = opened(&source([LOG]).in_time_order(), content);
        assert_eq!(numbered(probe(&mut reader, 0, 2, &mut disk)), [(0, 0), (0, 1)]);
    }
}

#[test]
fn samples_stand_behind_the_header_and_leave_out_what_is_malformed() {
    let content = [b"at\n\xff\n", numbers(1_000).as_bytes()].concat();
    let (mut reader, mut disk) = opened(&source([LOG]).in_time_order().header(), content);
    let samples = probe(&mut reader, 0, 1, &mut disk).unwrap();
    assert_eq!(samples[..2], [(0, "at\n000000000".into()), (1, "at\n000000250".into())]);
}

#[test]
fn a_probe_tells_nothing_and_reading_tells_it_later() {
    let (mut reader, mut disk) = opened(&source([LOG]).in_time_order(), "{\n  \"a\": 1\n}\n");
    assert_eq!(probe(&mut reader, 0, 9, &mut disk).unwrap().len(), 3);
    assert_eq!(reader.notice(), None);
    more(&mut reader, &mut disk.0);
    assert!(reader.notice().is_some_and(|notice| notice.contains("`.json()`")));

    let (mut reader, mut disk) =
        opened(&source([LOG]).in_time_order(), &b"PK\x03\x04 and more"[..]);
    assert_eq!(probe(&mut reader, 0, 9, &mut disk), None);
    assert!(!reader.has_failed_for_good());
}

#[test]
fn a_pipe_is_not_probed() {
    let mut disk = Counted(ModelDisk::new(0), 0);
    disk.0.put("pipe", "one\n");
    let mut reader = source(["pipe"]).in_time_order().source();
    reader.open(&new(vec![format!("pipe#0-{ONCE}")]), &mut cx(&mut disk)).unwrap();
    assert_eq!((probe(&mut reader, 0, 9, &mut disk), disk.1), (None, 0));
}

#[test]
fn the_unfinished_line_of_a_followed_file_is_not_a_sample() {
    for connector in [source([LOG]), source([LOG]).csv(b',')] {
        let connector = connector.follow().in_time_order();
        let (mut reader, mut disk) = opened(&connector, numbers(40) + "12");
        let all: Vec<_> = (0..40).map(|number| (0, number)).collect();
        assert_eq!(numbered(probe(&mut reader, 0, 99, &mut disk)), all);
    }
}

#[test]
fn a_log_is_probed_in_the_file_with_which_it_begins_or_not_at_all() {
    let connector = source([LOG]).follow().in_time_order();
    for rotation in [Rotation::Rename, Rotation::CopyAndTruncate] {
        let (mut reader, mut disk) = opened(&connector, numbers(2));
        if let Rotation::Rename = rotation {
            disk.0.rename(LOG, "logs/app.log.1");
            disk.0.put(LOG, "000000007\n000000008\n");
            assert_eq!(numbered(probe(&mut reader, 0, 9, &mut disk)), [(0, 0), (0, 1)]);
        } else {
            disk.0.put("logs/app.log.1", numbers(2));
            disk.0.truncate(LOG, 0);
            disk.0.append(LOG, b"000000007\n000000008\n");
            assert_eq!(probe(&mut reader, 0, 9, &mut disk), None);
        }
        let expected = lines("000000000 000000001 000000007 000000008");
        assert_eq!(more(&mut reader, &mut disk.0), expected);
    }
}
