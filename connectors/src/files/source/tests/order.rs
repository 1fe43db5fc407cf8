//! A reader follows the order that the engine gives, and reads each line once whatever that is.

use std::collections::BTreeMap;

use gear_core::api::source::{Advance, ReadOrder, Source as _, SourceConnector as _};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::IoError;
use proptest::prelude::*;

use super::probe::{Counted, probe};
use super::reading::{ComesAndGoes, cx, new, saved};
use crate::common::random::SplitMix;
use crate::files::follow::tests::rotation::start;
use crate::files::partition::parse;
use crate::files::text::tests::decoded::gzip;
use crate::files::{FilesReader, source};
use crate::model::ModelDisk;

/// Lines of a kibibyte that have the name of their file and their number, and compress badly.
fn long_lines(file: usize, count: usize) -> String {
    let mut random = SplitMix(file as u64);
    let mut noise = || (0..63).map(|_| format!("{:016x}", random.next())).collect::<String>();
    (0..count).map(|number| format!("{file:06} {number:07} {}\n", noise())).collect()
}

/// The partition of the next record; `None` if the reader waits or has ended.
fn next(reader: &mut FilesReader, files: &mut dyn Files) -> Option<u32> {
    loop {
        let mut cx = cx(files);
        match reader.advance(&mut cx).unwrap() {
            Advance::Record => return Some(reader.current().0.partition),
            Advance::Wait(until) if until > cx.now => return None,
            Advance::End => return None,
            _ => {}
        }
    }
}

/// How many records of which partitions come, until the reader waits.
fn runs(reader: &mut FilesReader, files: &mut dyn Files) -> Vec<(u32, usize)> {
    let all: Vec<u32> = std::iter::from_fn(|| next(reader, files)).collect();
    all.chunk_by(|one, other| one == other).map(|run| (run[0], run.len())).collect()
}

/// Reads all files side by side, as the engine does if they cover the same time. Returns by how
/// many records a file was ahead of another at most, and how many there were.
fn merge(reader: &mut FilesReader, count: usize, files: &mut dyn Files) -> (usize, usize) {
    let (mut open, mut ahead, mut total) = (BTreeMap::new(), 0, 0);
    open.extend((0..count as u32).map(|number| (number, 0)));
    while let Some((&lowest, &least)) = open.iter().min_by_key(|(_, read)| **read) {
        reader.set_order(ReadOrder::only(&[lowest]));
        match reader.advance(&mut cx(files)).unwrap() {
            Advance::Record => {
                let read = open.get_mut(&reader.current().0.partition).unwrap();
                (*read, total) = (*read + 1, total + 1);
                ahead = ahead.max(*read - least);
            }
            Advance::PartitionEnd(number) => drop(open.remove(&number)),
            _ => {}
        }
    }
    (ahead, total)
}

#[test]
fn the_file_changes_at_the_next_piece_and_paused_ones_wait() {
    let mut disk = ModelDisk::new(0);
    (0..3).for_each(|file| disk.put(&format!("in/{file}"), long_lines(file, 600)));
    let mut reader = start(&source(["in"]).in_time_order(), &[], &mut disk);
    assert!(reader.set_order(ReadOrder::first(&[2])));
    assert_eq!(next(&mut reader, &mut disk), Some(2));
    let before = (reader.current().1.to_owned(), saved(&reader));
    reader.set_order(ReadOrder::only(&[1]));
    assert_eq!((reader.current().1.to_owned(), saved(&reader)), before);
    // The first piece of a file has 16 KiB.
    let piece = 16;
    assert_eq!(runs(&mut reader, &mut disk), [(2, piece - 1), (1, 600)]);
    assert!(matches!(reader.advance(&mut cx(&mut disk)), Ok(Advance::Wait(_))));
    assert!(reader.is_unread(0) && !reader.is_unread(1) && reader.is_unread(2));
    reader.set_order(ReadOrder::first(&[1, 0]));
    assert_eq!(runs(&mut reader, &mut disk), [(0, 600), (2, 600 - piece)]);
    assert_eq!(reader.advance(&mut cx(&mut disk)), Ok(Advance::End));
}

#[test]
fn a_followed_file_that_waits_for_others_is_not_silent_and_new_files_are_found() {
    let mut disk = ModelDisk::new(0);
    disk.put("in/a", long_lines(0, 5));
    disk.put("in/b", long_lines(1, 7));
    let mut reader = start(&source(["in"]).follow().in_time_order(), &[], &mut disk);
    reader.set_order(ReadOrder::only(&[1]));
    assert_eq!(runs(&mut reader, &mut disk), [(1, 7)]);
    assert!(reader.is_unread(0) && !reader.is_unread(1));
    disk.put("in/c", long_lines(2, 3));
    (0..10).for_each(|_| assert_eq!(runs(&mut reader, &mut disk), []));
    assert!(reader.is_unread(3), "the new file is paused");
    reader.set_order(ReadOrder::first(&[3]));
    assert_eq!(runs(&mut reader, &mut disk), [(3, 3), (0, 5)]);
    assert!((0..4).all(|number| !reader.is_unread(number)));
}

#[test]
fn compressed_files_that_are_read_side_by_side_are_decoded_once() {
    let mut disk = Counted(ModelDisk::new(0), 0);
    let files: Vec<_> = (0..3).map(|file| gzip(long_lines(file, 700).as_bytes())).collect();
    for (number, file) in files.iter().enumerate() {
        disk.0.put(&format!("in/{number}.gz"), file.clone());
    }
    let mut reader = start(&source(["in"]).in_time_order(), &[], &mut disk.0);
    let (ahead, total) = merge(&mut reader, 3, &mut disk);
    assert!(ahead < 400 && total == 2_100, "{ahead} of {total}");
    assert!(disk.1 < files.concat().len() + 200, "{} bytes were read", disk.1);
    assert_eq!(reader.notice(), None);
}

#[test]
fn a_reader_with_too_many_decoders_finishes_one_before_it_begins_another() {
    let (mut disk, content) = (ModelDisk::new(0), gzip(long_lines(0, 400).as_bytes()));
    (0..10).for_each(|file| disk.put(&format!("in/{file}.gz"), content.clone()));
    let mut reader = start(&source(["in"]).in_time_order(), &[], &mut disk);
    let (mut read, mut most) = ([0; 10], 0);
    while let Some(lowest) = (0..10).filter(|it| read[*it] < 400).min_by_key(|it| read[*it]) {
        reader.set_order(ReadOrder::only(&[lowest as u32]));
        read[next(&mut reader, &mut disk).unwrap() as usize] += 1;
        let decoders = reader.parts().iter().filter(|part| part.cursor().coded.is_some());
        most = most.max(decoders.count());
    }
    assert_eq!((read, most), ([400; 10], 8));
    assert!(reader.notice().unwrap().starts_with("8 compressed files of one task overlap"));
    assert_eq!(reader.notice(), None);
}

#[test]
fn files_that_are_read_side_by_side_are_little_ahead_however_well_they_are_compressed() {
    let text = format!("{}\n", "x".repeat(1_023)).repeat(300);
    let noise = long_lines(0, 20).replace('\n', &format!("\n{}", &text[..15 * 1_024]));
    // Unit tests have room for eight decoders.
    for (count, content, most) in [(64, text.into_bytes(), 32), (7, gzip(noise.as_bytes()), 200)] {
        let mut disk = ModelDisk::new(0);
        (0..count).for_each(|file| disk.put(&format!("in/{file:02}"), content.clone()));
        let mut reader = start(&source(["in"]).in_time_order(), &[], &mut disk);
        let (ahead, total) = merge(&mut reader, count, &mut disk);
        assert!(ahead <= most && total >= 300 * count, "{ahead} of {total}");
    }
}

#[test]
fn lines_are_counted_once_for_messages_about_files_that_take_turns() {
    let mut disk = Counted(ModelDisk::new(0), 0);
    let content = [long_lines(0, 99).as_bytes(), b"\xff\n"].concat().repeat(20);
    (0..2).for_each(|file| disk.0.put(&format!("in/{file}"), content.clone()));
    let mut reader = start(&source(["in"]).in_time_order(), &[], &mut disk.0);
    let mut numbers = [0, 0];
    while numbers != [2_000, 2_000] {
        reader.set_order(ReadOrder::first(&[u32::from(numbers[1] < numbers[0])]));
        let advance = reader.advance(&mut cx(&mut disk)).unwrap();
        if let Advance::Malformed { partition, reason, .. } = advance {
            let number = &mut numbers[partition as usize];
            *number += 100;
            assert!(reason.starts_with(&format!("line {number} of in/{partition} ")), "{reason}");
        }
    }
    assert!(disk.1 < 5 * content.len(), "{} bytes were read", disk.1);
}

/// Files of these lengths, which are only listed.
struct Lengths(Vec<(String, u64)>);

impl Files for Lengths {
    fn list(&mut self, _: &str) -> Result<Vec<FileInfo>, IoError> {
        let file = |((path, len), identity): (&(String, u64), u64)| {
            let (path, len) = (path.clone(), *len);
            FileInfo { path, len, identity, version: 0 }
        };
        Ok(self.0.iter().zip(1..).map(file).collect())
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        ModelDisk::new(0).stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        ModelDisk::new(0).read_at(path, offset, buffer)
    }
}

#[test]
fn splits_in_time_order_are_small_and_not_too_many_and_their_names_are_in_order() {
    let splits = |name: &str, files: usize, len: u64| {
        let mut files = Lengths((0..files).map(|day| (format!("{day:03}{name}"), len)).collect());
        let names = source(["*"]).in_time_order().partitions(&mut files).unwrap();
        assert!(names.is_sorted());
        (names.len(), parse(&names[0]).unwrap().2.unwrap())
    };
    assert_eq!(splits(".log", 1, 1_500_000_000), (179, 8 << 20));
    assert_eq!(splits(".log", 365, 2_740_000_000), (16_425, 61_041_260));
    assert_eq!(splits(".log.gz", 2, 100_000_000), (2, 100_000_000));
    assert_eq!(splits(".log", 1, 0), (1, 0));
}

/// More calls than all files of a case need.
const CALLS_AT_END: usize = 2_000;

/// What happens between two records.
#[derive(Clone, Debug)]
enum Event {
    Order(Vec<u32>, bool),
    Advance(usize),
    /// The task starts again, and each partition is probed for this many records at each place.
    Restart(usize),
}

fn event() -> impl Strategy<Value = Event> {
    let order = (prop::collection::vec(0_u32..12, 0..4), any::<bool>());
    prop_oneof![
        4 => order.prop_map(|(first, pauses)| Event::Order(first, pauses)),
        4 => (1_usize..30).prop_map(Event::Advance),
        1 => (1_usize..5).prop_map(Event::Restart),
    ]
}

/// The file and the number that a row has.
fn row(record: &str) -> (usize, usize) {
    let (file, number) = record.lines().last().unwrap().split_once(',').unwrap();
    (file.parse().unwrap(), number.parse().unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn any_order_and_any_probes_give_each_line_once(
        files in prop::collection::vec((0_usize..25, any::<bool>()), 1..5),
        events in prop::collection::vec(event(), 0..25),
        split in 8_u64..100, is_followed: bool, has_header: bool, is_csv: bool, seed: u64,
        is_hdfs: bool,
    ) {
        let (disk, folder) =
            if is_hdfs { (ModelDisk::hdfs(0), "hdfs://h:1/in") } else { (ModelDisk::new(0), "in") };
        let mut disk = ComesAndGoes(disk, SplitMix(seed));
        let mut expected = Vec::new();
        for (file, (count, is_compressed)) in files.into_iter().enumerate() {
            let mut text = if has_header { "file,number\n" } else { "" }.to_owned();
            text.extend((0..count).map(|number| format!("{file},{number}\n")));
            expected.extend((0..count).map(|number| (file, number)));
            let is_compressed = is_compressed && !is_followed;
            let content = if is_compressed { gzip(text.as_bytes()) } else { text.into_bytes() };
            disk.0.put(&format!("{folder}/{}", char::from(b'a' + file as u8)), content);
        }
        let mut connector = source([folder]).in_time_order().split_bytes(split);
        connector = if is_followed { connector.follow() } else { connector };
        connector = if has_header { connector.header() } else { connector };
        connector = if is_csv { connector.csv(b',') } else { connector };
        let mut positions = new(connector.partitions(&mut disk.0).unwrap());
        let mut reader = connector.source();
        let (mut found, mut samples) = (Vec::new(), BTreeMap::new());
        let end = [Event::Order(Vec::new(), false), Event::Advance(CALLS_AT_END)];
        for event in [Event::Restart(2)].into_iter().chain(events).chain(end) {
            match event {
                Event::Order(first, true) => drop(reader.set_order(ReadOrder::only(&first))),
                Event::Order(first, false) => drop(reader.set_order(ReadOrder::first(&first))),
                Event::Restart(wanted) => {
                    reader = connector.source();
                    reader.open(&positions, &mut cx(&mut disk)).unwrap();
                    samples.clear();
                    for (number, _) in (0..).zip(&positions).filter(|(_, it)| !it.done) {
                        let taken = probe(&mut reader, number, wanted, &mut disk);
                        let rows: Vec<_> = taken.iter().flatten().map(|(_, it)| row(it)).collect();
                        prop_assert!(rows.is_sorted_by(|one, other| one < other), "{rows:?}");
                        prop_assert!(taken.is_some() || is_followed);
                        samples.extend(taken.map(|_| (number, (rows, true))));
                    }
                }
                Event::Advance(calls) => {
                    // A followed file needs many answers in a row, so the outages end at last.
                    let files: &mut dyn Files =
                        if calls == CALLS_AT_END { &mut disk.0 } else { &mut disk };
                    let mut left = calls;
                    // A followed source never ends, so it gets some calls after its last line.
                    while left > 0 {
                        left = if found.len() < expected.len() { left } else { left.min(30) } - 1;
                        if reader.advance(&mut cx(files)).unwrap() != Advance::Record {
                            continue;
                        }
                        let (meta, record) = reader.current();
                        prop_assert_eq!(record.starts_with("file,number\n"), has_header);
                        found.push(row(record));
                        if let Some((rows, is_first)) = samples.get_mut(&meta.partition) {
                            let is_next = rows.first() == found.last();
                            prop_assert!(is_next || !*is_first, "{record} is not in {rows:?}");
                            rows.drain(..usize::from(is_next));
                            *is_first = false;
                        }
                    }
                    positions = saved(&reader);
                }
            }
        }
        prop_assert!(samples.values().all(|(rows, _)| rows.is_empty()), "not read: {samples:?}");
        found.sort_unstable();
        prop_assert_eq!(found, expected);
    }
}
