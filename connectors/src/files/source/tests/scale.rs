//! Ten times as many files take ten times the work.

use std::time::Duration;

use gear_core::api::source::{Advance, Source, SourceConnector, SourceContext};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::IoError;
use gear_core::time::{Time, WallTime};

use super::reading::new;
use crate::files::{FilesReader, FilesSource, source};
use crate::model::ModelDisk;

/// Counts the calls, and the files that they return.
struct Counted(ModelDisk, usize);

impl Counted {
    fn count<T>(&mut self, found: Result<Vec<T>, IoError>) -> Result<Vec<T>, IoError> {
        self.1 += found.as_ref().map_or(1, Vec::len);
        found
    }
}

impl Files for Counted {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        let found = self.0.list(pattern);
        self.count(found)
    }

    fn beside(&mut self, path: &str) -> Result<Vec<FileInfo>, IoError> {
        let found = self.0.beside(path);
        self.count(found)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.1 += 1;
        self.0.stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.1 += 1;
        self.0.read_at(path, offset, buffer)
    }
}

/// A reader on a machine that needs some time for each call.
struct Run {
    reader: FilesReader,
    now: Time,
}

impl Run {
    fn start(connector: &FilesSource, disk: &mut Counted) -> Self {
        let mut run = Self { reader: connector.source(), now: Time::ZERO };
        let partitions = new(connector.partitions(disk).unwrap());
        let mut cx = run.cx(disk);
        run.reader.open(&partitions, &mut cx).unwrap();
        run
    }

    fn cx<'d>(&mut self, disk: &'d mut Counted) -> SourceContext<'d> {
        self.now = self.now + Duration::from_micros(50);
        SourceContext { now: self.now, wall: WallTime(0), files: disk }
    }

    /// Reads until there has been nothing for some time, and returns the number of lines.
    fn lines(&mut self, disk: &mut Counted) -> usize {
        let (mut lines, mut last) = (0, self.now);
        while self.now.since(last) < Duration::from_secs(3) {
            let mut cx = self.cx(disk);
            match self.reader.advance(&mut cx).unwrap() {
                Advance::Record => (lines, last) = (lines + 1, self.now),
                Advance::Wait(until) => self.now = self.now.max(until),
                Advance::End => break,
                _ => {}
            }
        }
        lines
    }
}

/// The work for each step in the life of a folder with this number of files. `old` names a log
/// after its rotation.
fn work(count: usize, old: fn(usize) -> String) -> Vec<usize> {
    let mut disk = Counted(ModelDisk::new(0), 0);
    let path = |number: usize| format!("in/{number}x.log");
    let put = |disk: &mut Counted| {
        (0..count).for_each(|number| disk.0.put(&path(number), format!("{number}\n")));
    };
    put(&mut disk);
    let mut steps = Vec::new();
    let mut step = |disk: &mut Counted| steps.push(std::mem::take(&mut disk.1));
    assert_eq!(Run::start(&source(["in"]), &mut disk).lines(&mut disk), count);
    step(&mut disk);
    let mut run = Run::start(&source(["in"]).follow(), &mut disk);
    assert_eq!(run.lines(&mut disk), count);
    step(&mut disk);
    for number in 0..count {
        disk.0.rename(&path(number), &old(number));
    }
    put(&mut disk);
    assert_eq!(run.lines(&mut disk), count, "all logs were rotated");
    step(&mut disk);
    for number in 0..count {
        disk.0.remove(&path(number));
        disk.0.remove(&old(number));
    }
    assert_eq!(run.lines(&mut disk), 0, "all logs were removed");
    step(&mut disk);
    put(&mut disk);
    assert_eq!(run.lines(&mut disk), count, "new ones have their names");
    step(&mut disk);
    steps
}

#[test]
fn ten_times_as_many_files_take_ten_times_the_work() {
    let names: [fn(usize) -> String; 2] =
        [|number| format!("in/{number}x.log.1"), |number| format!("in/{number}x.1.log")];
    for old in names {
        let (few, many) = (work(100, old), work(1_000, old));
        let is_linear = few.iter().zip(&many).all(|(few, many)| many / few <= 15);
        assert!(is_linear, "{}: {few:?} became {many:?}", old(1));
    }
}
