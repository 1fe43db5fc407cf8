//! Each line is read exactly once, for any content, any partitions and any stops.

use std::cell::Cell;

use gear_core::api::source::{Advance, Source, SourceConnector, SourceContext};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind, IoRequest};
use gear_core::protocol::message::Partition;
use gear_core::time::{Time, WallTime};
use proptest::prelude::*;

use crate::common::random::SplitMix;
use crate::files::{
    CHUNK_BYTES, FOLLOW_POLL, FilesSource, UNAVAILABLE_NOTICE_EVERY, bytes_source, source,
};
use crate::model::ModelDisk;

const PATH: &str = "in/a#b.txt";

/// A line or a malformed line, with its position.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Read {
    Line(Vec<u8>),
    Bad(String),
}

pub(crate) fn line(text: &str) -> Read {
    Read::Line(text.as_bytes().to_vec())
}

pub(crate) fn new(names: Vec<String>) -> Vec<Partition> {
    names.iter().map(|name| Partition::new(name)).collect()
}

thread_local! {
    static NOW: Cell<Time> = const { Cell::new(Time::ZERO) };
}

/// Each call is later than the one before by the time after which a followed file is read again.
pub(crate) fn cx(disk: &mut dyn Files) -> SourceContext<'_> {
    let now = NOW.get() + FOLLOW_POLL;
    NOW.set(now);
    SourceContext { now, wall: WallTime(0), files: disk }
}

/// The positions that an epoch saves.
pub(crate) fn saved<S: Source>(reader: &S) -> Vec<Partition> {
    let mut saved = reader.positions();
    saved.retain(|partition| !partition.name.is_empty());
    saved
}

/// Lets time pass without a call.
pub(crate) fn pass(time: std::time::Duration) {
    NOW.set(NOW.get() + time);
}

/// Reads up to `limit` lines, or until there are no more.
pub(crate) fn read<S: Source>(
    source: &mut S,
    disk: &mut ModelDisk,
    limit: usize,
    bytes: impl for<'a> Fn(<S::Out as gear_core::api::Record>::View<'a>) -> Vec<u8>,
) -> Result<Vec<Read>, String> {
    let mut out = Vec::new();
    while out.len() < limit {
        let mut cx = cx(disk);
        match source.advance(&mut cx)? {
            Advance::Record => out.push(Read::Line(bytes(source.current().1))),
            Advance::Malformed { position, .. } => out.push(Read::Bad(position)),
            Advance::NewPartition(_) | Advance::PartitionEnd(_) => {}
            // It is busy.
            Advance::Wait(until) if until <= cx.now => {}
            Advance::Wait(_) | Advance::End => break,
        }
    }
    Ok(out)
}

pub(crate) fn text(view: &str) -> Vec<u8> {
    view.as_bytes().to_vec()
}

/// The expected result for a file, computed in the simplest way.
fn expected(content: &[u8], line_bytes_max: usize) -> Vec<Read> {
    let mut at = 0;
    let mut out = Vec::new();
    for whole in content.split_inclusive(|byte| *byte == b'\n') {
        let line = whole.strip_suffix(b"\n").unwrap_or(whole);
        let good = line.len() <= line_bytes_max && str::from_utf8(line).is_ok();
        out.push(if good { Read::Line(line.to_vec()) } else { Read::Bad(format!("{PATH}:{at}")) });
        at += whole.len();
    }
    out
}

fn content() -> impl Strategy<Value = Vec<u8>> {
    let piece = prop_oneof![
        6 => Just(b"\n".to_vec()),
        6 => "[a-zé ]{0,12}".prop_map(String::into_bytes),
        1 => Just(b"\r\n".to_vec()),
        1 => Just(vec![0xff]),
        1 => Just("日本".as_bytes()[..4].to_vec()),
    ];
    prop::collection::vec(piece, 0..40).prop_map(|pieces| pieces.concat())
}

fn split_source(split: u64, longest: usize) -> FilesSource {
    source([PATH]).split_bytes(split).line_bytes_max(longest)
}

/// A disk that is unavailable now and then.
pub(crate) struct ComesAndGoes(pub(crate) ModelDisk, pub(crate) SplitMix);

impl ComesAndGoes {
    fn answers(&mut self, path: &str) -> Result<(), IoError> {
        if self.1.below(3) > 0 {
            return Ok(());
        }
        let (path, reason) = (path.to_owned(), "no server answers".to_owned());
        Err(IoError { path, reason, kind: IoErrorKind::Unavailable })
    }
}

impl Files for ComesAndGoes {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        self.0.list(pattern)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.answers(path)?;
        self.0.stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.answers(path)?;
        // Gives small pieces, as a network does.
        let len = buffer.len().min(1 + self.1.below(20) as usize);
        self.0.read_at(path, offset, &mut buffer[..len])
    }
}

proptest! {
    #[test]
    fn every_line_once_though_the_files_come_and_go(
        content in content(), split in 1_u64..60, longest in 0_usize..20, stop in 0_usize..40,
        seed: u64,
    ) {
        let mut disk = ComesAndGoes(ModelDisk::new(0), SplitMix(seed));
        disk.0.put(PATH, content.clone());
        let connector = split_source(split, longest);
        let mut positions = new(connector.partitions(&mut disk).unwrap());
        let mut found = Vec::new();
        for limit in [stop, usize::MAX] {
            let mut source = connector.source();
            source.open(&positions, &mut cx(&mut disk)).unwrap();
            while found.len() < limit {
                match source.advance(&mut cx(&mut disk)).unwrap() {
                    Advance::Record => found.push(Read::Line(text(source.current().1))),
                    Advance::Malformed { position, .. } => found.push(Read::Bad(position)),
                    Advance::PartitionEnd(_) | Advance::NewPartition(_) | Advance::Wait(_) => {}
                    Advance::End => break,
                }
            }
            positions = source.positions();
        }
        found.sort();
        let mut expected = expected(&content, longest);
        expected.sort();
        prop_assert_eq!(found, expected);
        prop_assert!(positions.iter().all(|partition| partition.done));
    }

    #[test]
    fn every_line_once_whatever_the_split(
        content in content(), split in 1_u64..60, longest in 0_usize..20, stop in 0_usize..40,
    ) {
        let mut disk = ModelDisk::new(0);
        disk.put(PATH, content.clone());
        let connector = split_source(split, longest);
        let partitions = new(connector.partitions(&mut disk).unwrap());
        let mut first = connector.source();
        first.open(&partitions, &mut cx(&mut disk)).unwrap();
        let mut found = read(&mut first, &mut disk, stop, text).unwrap();
        // A reader on another machine continues, with the partitions in the opposite order.
        disk.mount_again();
        let mut positions = first.positions();
        positions.reverse();
        let mut second = connector.source();
        second.open(&positions, &mut cx(&mut disk)).unwrap();
        found.extend(read(&mut second, &mut disk, usize::MAX, text).unwrap());
        let mut expected = expected(&content, longest);
        found.sort();
        expected.sort();
        prop_assert_eq!(found, expected);
        prop_assert!(second.positions().iter().all(|partition| partition.done));
    }

    #[test]
    fn the_order_is_that_of_the_file(content in content(), split in 1_u64..60) {
        let mut disk = ModelDisk::new(0);
        disk.put(PATH, content.clone());
        let connector = split_source(split, 10_000).bytes();
        let mut source = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        source.open(&partitions, &mut cx(&mut disk)).unwrap();
        let found = read(&mut source, &mut disk, usize::MAX, <[u8]>::to_vec).unwrap();
        let lines = content.split_inclusive(|byte| *byte == b'\n');
        let lines = lines.map(|line| line.strip_suffix(b"\n").unwrap_or(line));
        let expected: Vec<_> = lines.map(|line| Read::Line(line.to_vec())).collect();
        prop_assert_eq!(found, expected);
        prop_assert!(source.bytes_read() >= content.len() as u64);
    }

    #[test]
    fn what_is_appended_is_followed(pieces in prop::collection::vec("[ab\n]{0,9}", 1..12)) {
        let mut disk = ModelDisk::new(0);
        disk.put(PATH, "");
        let connector = source([PATH]).follow();
        let mut reader = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        let mut found = Vec::new();
        for (number, piece) in pieces.iter().enumerate() {
            disk.append(PATH, piece.as_bytes());
            found.extend(read(&mut reader, &mut disk, usize::MAX, text).unwrap());
            if number % 3 == 2 {
                let positions = reader.positions();
                reader = connector.source();
                reader.open(&positions, &mut cx(&mut disk)).unwrap();
            }
        }
        let all = pieces.concat();
        let whole = all.rfind('\n').map_or("", |last| &all[..=last]);
        prop_assert_eq!(found, expected(whole.as_bytes(), 100));
    }

    #[test]
    fn hostile_positions_are_refused(position: Vec<u8>, name in ".{0,30}") {
        let mut disk = ModelDisk::new(0);
        disk.put(PATH, "some lines\n");
        for name in [name, format!("{PATH}#0-11"), format!("{PATH}#0-")] {
            let bad = Partition { name, position: Some(position.clone()), done: false };
            let mut reader = source([PATH]).source();
            let refused = reader.open(&[bad], &mut cx(&mut disk));
            prop_assert!(refused.is_err() && reader.has_failed_for_good());
        }
    }
}

#[test]
fn long_lines_and_chunks() {
    let mut content = Vec::new();
    for number in 0..40_u8 {
        content.extend(vec![b'a' + number % 26; usize::from(number) * CHUNK_BYTES / 16]);
        content.push(b'\n');
    }
    let mut disk = ModelDisk::new(0);
    disk.put(PATH, content.clone());
    let longest = CHUNK_BYTES + CHUNK_BYTES / 2;
    for split in [1_000_003, u64::MAX] {
        let connector = split_source(split, longest);
        let mut reader = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        let found = read(&mut reader, &mut disk, usize::MAX, text).unwrap();
        assert!(found == expected(&content, longest), "split {split}");
    }
}

#[test]
fn a_changed_file_is_an_error_that_says_what_to_do() {
    let connector = bytes_source(["in"]).split_bytes(8);
    let mut disk = ModelDisk::new(0);
    disk.put(PATH, "one\ntwo\nthree\nfour\n");
    assert_eq!(connector.total_bytes(&mut disk), Some(19));
    let names = connector.partitions(&mut disk).unwrap();
    assert_eq!(names, ["in/a#b.txt#0-8", "in/a#b.txt#8-16", "in/a#b.txt#16-19"]);
    let mut reader = connector.source();
    reader.open(&new(names), &mut cx(&mut disk)).unwrap();
    read(&mut reader, &mut disk, 1, <[u8]>::to_vec).unwrap();
    let positions = reader.positions();
    let mut after = |change: &dyn Fn(&mut ModelDisk)| {
        let mut changed = disk.clone();
        change(&mut changed);
        let mut restarted = connector.source();
        let error = restarted.open(&positions, &mut cx(&mut changed)).unwrap_err();
        let mut going_on = connector.source();
        going_on.open(&positions, &mut cx(&mut disk)).unwrap();
        let running = read(&mut going_on, &mut changed, usize::MAX, <[u8]>::to_vec);
        assert_eq!(running.unwrap_err(), error);
        (error, [restarted, going_on].map(|reader| reader.has_failed_for_good()))
    };
    let (gone, for_good) = after(&|disk| disk.remove(PATH));
    assert!(gone.contains("disappeared") && gone.contains("put it back"), "{gone}");
    assert_eq!(for_good, [false, false], "another node may have it");
    let (shrunk, for_good) = after(&|disk| disk.truncate(PATH, 6));
    assert!(shrunk.contains("shrank") && shrunk.contains("--fresh"), "{shrunk}");
    assert_eq!(for_good, [true, true]);
    let (replaced, for_good) = after(&|disk| disk.put(PATH, "one\ntwo\nthree\nfour\n"));
    assert!(replaced.contains("replaced") && replaced.contains(PATH), "{replaced}");
    assert_eq!(for_good, [false, true], "another node may have the old one");
}

#[test]
fn a_file_on_hdfs_is_the_same_on_every_node() {
    let path = "hdfs://h:1/in/a";
    let connector = source([path]);
    let mut disk = ModelDisk::new(0);
    disk.put(path, "one\ntwo\n");
    let mut reader = connector.source();
    let partitions = new(connector.partitions(&mut disk).unwrap());
    reader.open(&partitions, &mut cx(&mut disk)).unwrap();
    read(&mut reader, &mut disk, 1, text).unwrap();
    disk.put(path, "one\ntwo\n");
    let mut restarted = connector.source();
    let error = restarted.open(&saved(&reader), &mut cx(&mut disk)).unwrap_err();
    assert!(error.contains("replaced") && restarted.has_failed_for_good(), "{error}");
}

#[test]
fn only_files_on_hdfs_are_on_the_machines_of_a_distributed_file_system() {
    let mut disk = ModelDisk::new(0);
    disk.put("hdfs://h:1/in/a", "one\n");
    disk.put("b", "two\n");
    let mut found = |patterns: [&str; 2]| -> Vec<String> {
        let files = source(patterns).distributed_files(&mut disk);
        files.into_iter().map(|file| file.path).collect()
    };
    assert_eq!(found(["hdfs://h:1/in", "b"]), ["hdfs://h:1/in/a"]);
    assert_eq!(found(["b", "b"]), [] as [&str; 0]);
}

#[test]
fn a_rotated_file_is_followed() {
    let mut disk = ModelDisk::new(0);
    disk.put("log", "a\nb");
    disk.put("other", "x\n");
    let connector = source(["log", "other"]).follow();
    assert!(connector.discovers() && connector.total_bytes(&mut disk).is_none());
    let mut reader = connector.source();
    let partitions = new(connector.partitions(&mut disk).unwrap());
    reader.open(&partitions, &mut cx(&mut disk)).unwrap();
    let mut more = |disk: &mut ModelDisk| {
        // The folder may have to be listed before it is clear that a file was replaced.
        let mut found = Vec::new();
        for _ in 0..3 {
            found.extend(read(&mut reader, disk, usize::MAX, text).unwrap());
        }
        found.sort();
        found
    };
    assert_eq!(more(&mut disk), [line("a"), line("x")]);
    disk.append("log", b"c\n");
    assert_eq!(more(&mut disk), [line("bc")]);
    disk.remove("log");
    disk.append("other", b"y\n");
    assert_eq!(more(&mut disk), [line("y")]);
    disk.put("log", "new\n");
    assert_eq!(more(&mut disk), [line("new")]);
    disk.append("log", b"newer\n");
    assert_eq!(more(&mut disk), [line("newer")]);
    // What was still written to the old file is read, even if the new file is longer.
    disk.append("log", b"last\nrest");
    disk.put("log", "a much longer file than the one before\n");
    let longer = line("a much longer file than the one before");
    assert_eq!(more(&mut disk), [longer, line("last"), line("rest")]);
}

#[test]
fn files_that_are_unavailable_are_waited_for_however_long_it_takes() {
    let mut disk = ModelDisk::new(0);
    disk.put(PATH, *b"a\nb\n");
    let connector = source([PATH]);
    let partitions = new(connector.partitions(&mut disk).unwrap());
    disk.set_available(false);
    let mut source = connector.source();
    source.open(&partitions, &mut cx(&mut disk)).unwrap();
    let (mut now, mut notices) = (Time::ZERO, Vec::new());
    while now < Time::ZERO + 4 * UNAVAILABLE_NOTICE_EVERY {
        let mut cx = SourceContext { now, wall: WallTime(0), files: &mut disk };
        match source.advance(&mut cx) {
            Ok(Advance::Wait(at)) => now = at,
            other => panic!("{other:?}"),
        }
        notices.extend(source.notice());
    }
    assert_eq!(notices.len(), 3, "{notices:?}");
    let says = "no server answers; the source has waited for 5 minutes and goes on";
    assert!(notices[0].contains(says), "{notices:?}");
    // A position that was written before any file was seen is valid: the source starts from there.
    disk.set_available(true);
    source.open(&source.positions(), &mut cx(&mut disk)).unwrap();
    assert_eq!(read(&mut source, &mut disk, 9, text).unwrap(), [line("a"), line("b")]);
}

#[test]
fn a_file_that_is_still_written_to_is_refused_and_can_be_followed() {
    let mut disk = ModelDisk::hdfs(0);
    let write = |offset, bytes: &[u8]| IoRequest::Write {
        path: PATH.to_owned(),
        offset,
        bytes: bytes.to_vec(),
    };
    disk.perform(&write(0, b"a\nb\n")).unwrap();
    disk.perform(&IoRequest::Sync { path: PATH.to_owned() }).unwrap();
    for split in [2, 100] {
        let whole = split_source(split, 100);
        let mut reader = whole.source();
        let partitions = new(whole.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        let refused = read(&mut reader, &mut disk, 9, text).unwrap_err();
        assert!(
            refused.contains("only the first 0 bytes") && refused.contains("`.follow()`"),
            "{refused}"
        );
    }
    let followed = source([PATH]).follow();
    let mut reader = followed.source();
    reader.open(&new(followed.partitions(&mut disk).unwrap()), &mut cx(&mut disk)).unwrap();
    assert!(read(&mut reader, &mut disk, 9, text).unwrap().is_empty());
    let to = format!("{PATH}.closed");
    disk.perform(&IoRequest::Publish { from: PATH.to_owned(), to: to.clone() }).unwrap();
    disk.rename(&to, PATH);
    assert_eq!(read(&mut reader, &mut disk, 9, text).unwrap(), [line("a"), line("b")]);
}

/// A disk whose files all have the same identity.
struct Alike(ModelDisk);

impl Files for Alike {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        let mut found = self.0.list(pattern)?;
        found.iter_mut().for_each(|file| file.identity = 1);
        Ok(found)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.0.stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.0.read_at(path, offset, buffer)
    }
}

#[test]
fn two_files_with_the_same_short_identity_are_both_read() {
    let mut disk = Alike(ModelDisk::new(0));
    disk.0.put("in/a", "one\n");
    disk.0.put("in/b", "two\n");
    assert_eq!(source(["in"]).partitions(&mut disk).unwrap(), ["in/a#0-4", "in/b#0-4"]);
}

/// A folder with another one that belongs to the administrator.
struct Locked;

impl Locked {
    fn refuse<T>() -> Result<T, IoError> {
        let (path, reason) = ("/var/log/private".to_owned(), "permission denied".to_owned());
        Err(IoError { path, reason, kind: IoErrorKind::Denied })
    }
}

impl Files for Locked {
    fn list(&mut self, _: &str) -> Result<Vec<FileInfo>, IoError> {
        Self::refuse()
    }

    fn stat(&mut self, _: &str) -> Result<FileInfo, IoError> {
        Self::refuse()
    }

    fn read_at(&mut self, _: &str, _: u64, _: &mut [u8]) -> Result<usize, IoError> {
        Self::refuse()
    }
}

#[test]
fn a_folder_that_cannot_be_listed_is_named_with_what_to_do() {
    for connector in [source(["/var/log"]), source(["/var/log"]).follow()] {
        let error = connector.partitions(&mut Locked).unwrap_err().to_string();
        assert!(
            error.starts_with("/var/log/private: permission denied; give this user"),
            "{error}"
        );
    }
}
