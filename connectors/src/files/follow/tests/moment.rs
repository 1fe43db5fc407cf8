//! A followed log gives every line once, whatever happens to it and to its job at any moment.

use gear_core::api::source::{Advance, Source, SourceConnector};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::IoError;
use gear_core::protocol::message::Partition;
use proptest::prelude::*;

use super::rotation::{LOG, ROTATION, Rotation, lines, more, recovered, start};
use crate::files::follow::listing::MACHINE;
use crate::files::follow::names::LogName;
use crate::files::source::tests::reading::{Read, cx, line, new, read, saved, text};
use crate::files::text::tests::decoded::gzip;
use crate::files::{FilesReader, FilesSource, source};
use crate::model::ModelDisk;

/// What happens to the log of a job.
#[derive(Clone, Debug)]
enum Event {
    /// The program writes this text, which may end in the middle of a line.
    Write(String),
    Rotate,
    /// Another log begins with this text.
    Appear(String),
    /// One task starts, or takes a step.
    Step(usize),
    /// The job reads what is there.
    Read,
    /// The job is stopped after this many records, and started again later.
    Stop(usize),
    /// The job is killed after this many records, and resumes from its last epoch.
    Kill(usize),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let text = || "[aé \r\n]{0,6}";
    let event = prop_oneof![
        6 => text().prop_map(Event::Write),
        3 => Just(Event::Rotate),
        1 => text().prop_map(Event::Appear),
        3 => (0_usize..3).prop_map(Event::Step),
        3 => Just(Event::Read),
        1 => (0_usize..5).prop_map(Event::Stop),
        1 => (0_usize..5).prop_map(Event::Kill),
    ];
    prop::collection::vec(event, 1..25)
}

/// A pattern that leaves out the old files of a log whose numbers stand before the extension.
const WITHOUT_OLD: &str = "logs/*[!0-9].log";

/// The patterns with which a job can follow a log that is rotated in this way.
fn patterns(rotation: Rotation) -> [&'static str; 3] {
    match rotation {
        Rotation::RenameBeforeExtension(_) | Rotation::RenameToDateBeforeExtension => {
            ["logs", "logs/*.log", WITHOUT_OLD]
        }
        _ => ["logs", "logs/app.log*", "logs/app.log*"],
    }
}

/// A task of a job, with the partitions that it has got.
struct Task {
    partitions: Vec<Partition>,
    /// `None` until the task starts.
    reader: Option<FilesReader>,
}

impl Task {
    fn start(&mut self, connector: &FilesSource, disk: &mut dyn Files) -> &mut FilesReader {
        self.reader.get_or_insert_with(|| {
            let mut reader = connector.source();
            reader.open(&self.partitions, &mut cx(disk)).unwrap();
            reader
        })
    }

    /// Lets the task start, or take one step. Returns the record that it gives.
    fn step(&mut self, connector: &FilesSource, disk: &mut dyn Files) -> Option<Read> {
        let Some(reader) = &mut self.reader else {
            self.start(connector, disk);
            return None;
        };
        match reader.advance(&mut cx(disk)).unwrap() {
            Advance::Record => Some(Read::Line(text(reader.current().1))),
            Advance::Malformed { position, .. } => Some(Read::Bad(position)),
            _ => None,
        }
    }
}

/// Deals partitions to tasks, as the recovery of an app does.
fn deal(mut partitions: Vec<Partition>, tasks: usize) -> Vec<Task> {
    partitions.sort_by_key(|partition| (partition.done, partition.name.clone()));
    let own = |task| partitions.iter().skip(task).step_by(tasks).cloned().collect();
    (0..tasks).map(|task| Task { partitions: own(task), reader: None }).collect()
}

/// A job that follows logs, with the lines that it has given and those of its last epoch.
struct Job<'a> {
    connector: &'a FilesSource,
    tasks: Vec<Task>,
    found: Vec<Read>,
    epoch: (Vec<Partition>, usize),
}

impl<'a> Job<'a> {
    /// Plans a job. Its tasks start later.
    fn new(connector: &'a FilesSource, tasks: usize, disk: &mut ModelDisk) -> Self {
        // Until the first epoch, a failed job begins with its plan again.
        let planned = new(connector.partitions(disk).unwrap());
        let tasks = deal(planned.clone(), tasks);
        Self { connector, tasks, found: Vec::new(), epoch: (planned, 0) }
    }

    fn step(&mut self, task: usize, disk: &mut ModelDisk) {
        let task = task % self.tasks.len();
        self.found.extend(self.tasks[task].step(self.connector, disk));
    }

    fn read(&mut self, disk: &mut ModelDisk, limit: usize) {
        for _ in 0..15 {
            for task in &mut self.tasks {
                let left = limit.saturating_sub(self.found.len());
                let reader = task.start(self.connector, disk);
                self.found.extend(read(reader, disk, left, text).unwrap());
            }
        }
    }

    fn save(&mut self) {
        let readers = self.tasks.iter().filter_map(|task| task.reader.as_ref());
        self.epoch = (readers.flat_map(saved).collect(), self.found.len());
    }

    /// The job resumes from its last epoch, on another machine.
    fn restart(&mut self, disk: &mut ModelDisk) {
        disk.mount_again();
        self.found.truncate(self.epoch.1);
        self.tasks = deal(recovered(self.connector, &self.epoch.0, disk), self.tasks.len());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn any_text_in_any_files_rotated_at_any_moment_counts_the_same(
        events in events(), tasks in 1_usize..4, pattern in 0_usize..3,
        // How many rotated files are not compressed.
        plain in prop_oneof![Just(None), Just(Some(0_usize)), Just(Some(1))],
        rotation in prop_oneof![
            Just(Rotation::Rename), Just(Rotation::RenameToDate), Just(Rotation::CopyAndTruncate),
            Just(Rotation::RenameBeforeExtension(".")), Just(Rotation::RenameBeforeExtension("-")),
            Just(Rotation::RenameToDateBeforeExtension),
        ],
    ) {
        let copies = matches!(rotation, Rotation::CopyAndTruncate);
        let pattern = patterns(rotation)[pattern];
        // Compressed old files are known only if the patterns stand for the others.
        let plain = plain.filter(|_| pattern != WITHOUT_OLD);
        let mut disk = ModelDisk::new(0);
        disk.put(LOG, "");
        let connector = source([pattern]).follow();
        let mut job = Job::new(&connector, tasks, &mut disk);
        // The text of each file that was ever written.
        let (mut texts, mut now, mut number) = (Vec::new(), String::new(), 0);
        for event in events {
            number += 1;
            match event {
                Event::Write(text) => {
                    // A copy can be told from its log only if they do not begin alike, so each
                    // line has a number of two digits, as it has a time in real logs.
                    let mut text = text;
                    if copies {
                        text = text.replace('\n', &format!("{number:02}\n"));
                        if now.is_empty() {
                            text = format!("{number:02}{text}");
                        }
                    }
                    disk.append(LOG, text.as_bytes());
                    now.push_str(&text);
                }
                Event::Rotate => {
                    rotation.rotate(&mut disk, number);
                    if let Some(plain) = plain {
                        compress(&mut disk, plain);
                    }
                    texts.push(std::mem::take(&mut now));
                }
                Event::Appear(text) => {
                    if pattern == "logs" {
                        disk.put(&format!("logs/other{number}x.log"), format!("{text}\n"));
                        texts.push(format!("{text}\n"));
                    }
                }
                Event::Step(task) => job.step(task, &mut disk),
                Event::Read => job.read(&mut disk, usize::MAX),
                Event::Stop(records) => {
                    let limit = job.found.len() + records;
                    job.read(&mut disk, limit);
                    job.save();
                    job.restart(&mut disk);
                }
                Event::Kill(records) => {
                    let limit = job.found.len() + records;
                    job.read(&mut disk, limit);
                    job.restart(&mut disk);
                }
            }
        }
        disk.append(LOG, b"end\n");
        now.push_str("end\n");
        texts.push(now);
        job.read(&mut disk, usize::MAX);
        let mut expected: Vec<Read> =
            texts.iter().flat_map(|text| text.split_terminator('\n')).map(line).collect();
        expected.sort();
        job.found.sort();
        prop_assert_eq!(job.found, expected);
    }
}

/// Compresses the old files but the youngest ones.
fn compress(disk: &mut ModelDisk, plain: usize) {
    let is_old = |name: &&str| {
        let is_plain = name.starts_with("logs/app") && !name.ends_with(".gz");
        is_plain && *name != LOG
    };
    let age = |name: &str| LogName::parse(name).map(|name| name.age);
    let mut names: Vec<String> = disk.names().filter(is_old).map(str::to_owned).collect();
    names.sort_by_key(|name| std::cmp::Reverse(age(name)));
    for name in names.into_iter().skip(plain) {
        let content = gzip(disk.content(&name).unwrap());
        disk.remove(&name);
        disk.put(&format!("{name}.gz"), content);
    }
}

/// A disk on which a log is rotated before one of the next requests.
struct Interrupted {
    disk: ModelDisk,
    rotation: Rotation,
    /// How many requests are answered before that; `None` after the rotation.
    left: Option<usize>,
}

impl Interrupted {
    fn disk(&mut self) -> &mut ModelDisk {
        if self.left == Some(0) {
            self.rotation.rotate(&mut self.disk, 2);
            self.disk.append(LOG, b"three\n");
        }
        self.left = self.left.and_then(|left| left.checked_sub(1));
        &mut self.disk
    }
}

impl Files for Interrupted {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        self.disk().list(pattern)
    }

    fn beside(&mut self, path: &str) -> Result<Vec<FileInfo>, IoError> {
        self.disk().beside(path)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.disk().stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.disk().read_at(path, offset, buffer)
    }
}

#[test]
fn a_log_may_be_rotated_between_any_two_requests_of_a_job_that_starts() {
    for rotation in
        [Rotation::Rename, Rotation::RenameToDate, ROTATION, Rotation::RenameToDateBeforeExtension]
    {
        for (tasks, moment) in [1, 3].into_iter().flat_map(|it| (0..40).map(move |at| (it, at))) {
            let mut disk = ModelDisk::new(0);
            disk.put(LOG, "one\n");
            rotation.rotate(&mut disk, 1);
            disk.append(LOG, b"two\n");
            let connector = source(["logs"]).follow();
            let mut tasks = deal(new(connector.partitions(&mut disk).unwrap()), tasks);
            let mut disk = Interrupted { disk, rotation, left: Some(moment) };
            let mut found = Vec::new();
            for _ in 0..60 {
                found.extend(tasks.iter_mut().filter_map(|it| it.step(&connector, &mut disk)));
            }
            found.sort();
            let what = format!("{rotation:?}, {} tasks, request {moment}", tasks.len());
            assert_eq!((disk.left, found), (None, lines("one three two")), "{what}");
        }
    }
}

#[test]
fn a_log_may_be_renamed_between_any_two_requests_of_a_job_that_goes_on() {
    for moment in 0..20 {
        let mut disk = ModelDisk::new(0);
        disk.put(LOG, "one\n");
        let connector = source(["logs"]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines("one"));
        let mut task = Task { partitions: saved(&reader), reader: None };
        disk.append(LOG, b"two\n");
        disk.close();
        let mut disk = Interrupted { disk, rotation: Rotation::Rename, left: Some(moment) };
        let mut found = Vec::new();
        for _ in 0..100 {
            found.extend(task.step(&connector, &mut disk));
        }
        found.sort();
        assert_eq!((disk.left, found), (None, lines("three two")), "request {moment}");
    }
}

#[test]
fn a_task_begins_the_files_of_its_machine_if_another_one_has_started_the_job() {
    // It is enough that the machines differ in one of these.
    for other in MACHINE {
        let mut disk = ModelDisk::new(0);
        MACHINE.iter().for_each(|path| disk.put(path, "one\n"));
        disk.put("logs/app.log.1", "old\n");
        disk.put(LOG, "a\n");
        let connector = source([LOG]).follow();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        let begin = |disk: &mut ModelDisk| {
            let mut reader = connector.source();
            reader.open(&partitions, &mut cx(disk)).unwrap();
            more(&mut reader, disk)
        };
        // Both machines have the same file system.
        disk.put(other, "two\n");
        Rotation::Rename.rotate(&mut disk, 0);
        disk.append(LOG, b"b\n");
        assert_eq!(begin(&mut disk), lines("a b"), "{other}");
        // The other machine has logs of its own.
        for (path, text) in [("logs/app.log.2", "c\n"), ("logs/app.log.1", "d\n"), (LOG, "e\n")] {
            disk.put(path, text);
        }
        assert_eq!(begin(&mut disk), lines("e"), "{other}");
    }
}

#[test]
fn a_log_that_is_rotated_between_an_epoch_and_the_first_look_is_read_after_a_restart() {
    for rotation in [
        Rotation::Rename,
        Rotation::RenameToDate,
        Rotation::CopyAndTruncate,
        ROTATION,
        Rotation::RenameToDateBeforeExtension,
    ] {
        let mut disk = ModelDisk::new(0);
        disk.put(LOG, "one\n");
        let connector = source(["logs"]).follow();
        let mut positions = saved(&start(&connector, &[], &mut disk));
        for (day, text) in [(1, "two\n"), (2, "three\n")] {
            rotation.rotate(&mut disk, day);
            disk.append(LOG, text.as_bytes());
            // The job is lost again before it reads anything.
            positions = saved(&start(&connector, &positions, &mut disk));
        }
        let mut reader = start(&connector, &positions, &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines("one two three"), "{rotation:?}");
        assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
    }
}
