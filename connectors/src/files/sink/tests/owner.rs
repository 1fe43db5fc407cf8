//! A folder has one owner, and an app that starts from a savepoint leaves the other app its files.

use gear_core::api::sink::{IoQueue, Sink, SinkConnector, SinkContext, SinkTask};
use gear_core::api::{FileInfo, Files};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::IoError;
use gear_core::id::{Attempt, Epoch};
use gear_core::protocol::message::Pending;
use gear_core::time::{EventTime, Time, WallTime};

use crate::common::faults::{Fault, Faults, NoFaults};
use crate::driver::os::OsFiles;
use crate::files::{FilesSink, FilesWriter, lines_sink};
use crate::fs::local::Claims;
use crate::model::ModelDisk;

struct InheritOpenFiles;
struct ShareFolder;

impl Faults for InheritOpenFiles {
    fn has(fault: Fault) -> bool {
        fault == Fault::InheritOpenFiles
    }
}

impl Faults for ShareFolder {
    fn has(fault: Fault) -> bool {
        fault == Fault::ShareFolder
    }
}

/// The only task of an app, which writes to one folder.
struct App<F: Faults> {
    connector: FilesSink<u64, F>,
    writer: FilesWriter<u64, F>,
    io: IoQueue,
    /// The sink state of its last epoch.
    state: Vec<u8>,
}

impl<F: Faults> App<F> {
    /// Starts from an epoch with this sink state; from nothing without one.
    fn start(
        folder: &str,
        wall: i64,
        from: Option<(u64, &[u8])>,
        disk: &mut ModelDisk,
    ) -> Result<Self, String> {
        let connector = lines_sink::<u64>(folder).with_faults::<F>();
        let task = SinkTask {
            app: "app".to_owned(),
            name: "s".to_owned(),
            index: 0,
            parallelism: 1,
            attempt: Attempt(1),
        };
        let mut writer = connector.sink(&task);
        let state = from.and_then(|(_, bytes)| (!bytes.is_empty()).then(|| bytes.to_vec()));
        let pending: Vec<_> = state
            .iter()
            .map(|bytes| Pending { index: 0, bytes: bytes.clone(), objects: Vec::new() })
            .collect();
        let restored = Epoch(from.map_or(0, |(epoch, _)| epoch));
        assert!(writer.check(&pending, restored, disk)?);
        let mut io = IoQueue::default();
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(wall), io: &mut io };
        writer.open(&pending, &mut cx)?;
        let mut app = Self { connector, writer, io, state: Vec::new() };
        app.perform(disk).map_err(|error| error.to_string())?;
        Ok(app)
    }

    fn perform(&mut self, disk: &mut ModelDisk) -> Result<(), IoError> {
        self.io.take().iter().try_for_each(|(_, request)| disk.perform(request))
    }

    /// Commits an epoch with one record.
    fn epoch(
        &mut self,
        epoch: u64,
        record: u64,
        last: bool,
        disk: &mut ModelDisk,
    ) -> Result<(), IoError> {
        let meta = Meta { at: EventTime::MIN, partition: 0 };
        let mut cx =
            SinkContext { now: Time::ZERO, wall: WallTime(epoch as i64), io: &mut self.io };
        self.writer.write(meta, record, &mut cx).unwrap();
        self.state = self.writer.prepare(Epoch(epoch), last, &mut cx).unwrap();
        self.writer.commit(Epoch(epoch), &mut cx).unwrap();
        self.perform(disk)
    }
}

/// The records in the visible files of a folder.
fn records(disk: &ModelDisk, folder: &str) -> Vec<u64> {
    let is_ours = |name: &&str| name.starts_with(folder) && !name.contains("/.staged/");
    let files = disk.names().filter(is_ours).map(|name| disk.content(name).unwrap());
    let lines = files.flat_map(|bytes| std::str::from_utf8(bytes).unwrap().lines());
    let mut records: Vec<u64> = lines.map(|line| line.parse().unwrap()).collect();
    records.sort_unstable();
    records
}

/// While an app runs, another one starts from its savepoint and writes to `folder`. Returns the
/// output of both.
fn from_savepoint<F: Faults>(folder: &str) -> Result<(Vec<u64>, Vec<u64>), String> {
    let mut disk = ModelDisk::new(1);
    let text = |error: IoError| error.to_string();
    let mut first = App::<F>::start("out", 10, None, &mut disk)?;
    first.epoch(1, 1, false, &mut disk).map_err(text)?;
    first.epoch(2, 2, false, &mut disk).map_err(text)?;
    let savepoint = first.state.clone();
    let connector = lines_sink::<u64>(folder).with_faults::<F>();
    let inherited = connector.inherit(&savepoint, true)?.unwrap_or_default();
    let mut second = App::<F>::start(folder, 20, Some((2, &inherited)), &mut disk)?;
    second.epoch(3, 33, false, &mut disk).map_err(text)?;
    first.epoch(3, 3, false, &mut disk).map_err(text)?;
    second.epoch(4, 34, true, &mut disk).map_err(text)?;
    first.epoch(4, 4, true, &mut disk).map_err(text)?;
    Ok((records(&disk, "out/"), records(&disk, folder)))
}

#[test]
fn output_for_a_store_does_not_go_to_a_local_folder() {
    let mut disk = ModelDisk::new(1);
    let refused = |folder, disk: &mut ModelDisk| {
        App::<NoFaults>::start(folder, 10, None, disk).err().unwrap_or_default()
    };
    assert!(refused("ftp://host/out", &mut disk).contains("`ftp://host/out`: files can be on"));
    assert!(refused("~/out", &mut disk).contains("write the whole path"));
    assert_eq!(refused("hdfs://h:1/out", &mut disk), "");
    // Earlier versions have written there.
    assert!(App::<NoFaults>::start("~/out", 10, Some((3, b"")), &mut disk).is_ok());
    disk.put("~/out/before", "1\n");
    assert_eq!(refused("~/out", &mut disk), "");
}

#[test]
fn an_app_from_a_savepoint_leaves_the_open_files_of_the_other_app() {
    assert_eq!(from_savepoint::<NoFaults>("trial/"), Ok((vec![1, 2, 3, 4], vec![33, 34])));
    let bug = from_savepoint::<InheritOpenFiles>("trial/");
    assert_ne!(bug, Ok((vec![1, 2, 3, 4], vec![33, 34])), "the bug is not found");
}

#[test]
fn in_the_same_folder_it_goes_on_exactly_where_the_other_app_ended() {
    for stopped in [true, false] {
        let mut disk = ModelDisk::new(1);
        let mut first = App::<NoFaults>::start("out", 10, None, &mut disk).unwrap();
        first.epoch(1, 1, false, &mut disk).unwrap();
        first.epoch(2, 2, stopped, &mut disk).unwrap();
        let state = first.connector.inherit(&first.state, stopped).unwrap().unwrap();
        // The output of a stopped app may have been archived since.
        if stopped {
            assert_eq!(records(&disk, "out/"), [1, 2]);
            disk.rename("out/part-00000-000002", "archive/1");
        }
        let mut next = App::<NoFaults>::start("out", 20, Some((2, &state)), &mut disk).unwrap();
        next.epoch(3, 3, true, &mut disk).unwrap();
        assert_eq!(records(&disk, ""), [1, 2, 3], "stopped: {stopped}");
    }
}

#[test]
fn a_job_with_state_finds_later_output_in_its_bucket() {
    let (app, name) = ("app".to_owned(), "out".to_owned());
    let task = SinkTask { app, name, index: 0, parallelism: 1, attempt: Attempt(1) };
    let writer = || lines_sink::<u64>("s3://b/out").sink(&task);
    let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut IoQueue::default() };
    let bytes = writer().prepare(Epoch(5), false, &mut cx).unwrap();
    let (saved, mut disk) = ([Pending { index: 0, bytes, objects: Vec::new() }], ModelDisk::new(1));
    disk.put("s3://b/out/part-00000-000005-00000000000000aa-1", "1\n");
    assert_eq!(writer().check(&saved, Epoch(5), &mut disk), Ok(true));
    disk.put("s3://b/out/part-00000-000006-00000000000000aa-2", "2\n");
    let refused = writer().check(&saved, Epoch(5), &mut disk).unwrap_err();
    assert!(refused.contains("later epoch than 5"), "{refused}");
}

/// Two runs one after the other, the second without the state of the first.
fn two_runs<F: Faults>() -> Result<Vec<u64>, String> {
    let mut disk = ModelDisk::new(1);
    let mut first = App::<F>::start("out", 10, None, &mut disk)?;
    first.epoch(1, 1, true, &mut disk).map_err(|error| error.to_string())?;
    let before: Vec<String> = disk.names().map(str::to_owned).collect();
    let second = App::<F>::start("out", 20, None, &mut disk);
    if second.is_err() {
        assert!(disk.names().eq(before.iter()), "a refusal leaves nothing behind");
    }
    second?.epoch(2, 1, true, &mut disk).map_err(|error| error.to_string())?;
    Ok(records(&disk, "out/"))
}

#[test]
fn the_output_of_another_run_is_found_before_anything_is_written() {
    let refused = two_runs::<NoFaults>().unwrap_err();
    assert!(refused.contains("the folder `out` holds the output of another run"), "{refused}");
    assert!(refused.contains("`out/part-00000-000001`") && refused.contains("move"), "{refused}");
    assert_eq!(two_runs::<ShareFolder>(), Ok(vec![1, 1]), "the bug doubles a record");
}

#[test]
fn a_savepoint_cannot_go_on_behind_later_output() {
    let mut disk = ModelDisk::new(1);
    let mut first = App::<NoFaults>::start("out", 10, None, &mut disk).unwrap();
    first.epoch(1, 1, true, &mut disk).unwrap();
    let savepoint = first.state.clone();
    first.epoch(2, 2, true, &mut disk).unwrap();
    let start = |state: &[u8], disk: &mut ModelDisk| {
        App::<NoFaults>::start("out", 20, Some((1, state)), disk).map(drop)
    };
    let refused = start(&savepoint, &mut disk).unwrap_err();
    assert!(refused.contains("later epoch than 1") && refused.contains("-000002`"), "{refused}");
    disk.remove("out/part-00000-000002");
    start(&savepoint, &mut disk).unwrap();
}

#[test]
fn files_of_other_programs_and_other_sinks_do_not_matter() {
    let mut disk = ModelDisk::new(1);
    for name in
        ["notes.txt", "part-00000-mine", "part-1-2", "late-00000-000001", "sub/part-00000-000001"]
    {
        disk.put(&format!("out/{name}"), "x\n");
    }
    App::<NoFaults>::start("out", 10, None, &mut disk).map(drop).unwrap();
    disk.put("out/part-00003-1000000.tsv", "x\n");
    App::<NoFaults>::start("out", 10, None, &mut disk).map(drop).unwrap_err();
}

/// The files of this machine, on a disk that needs some time for a list.
struct Slow(OsFiles, u32);

impl Files for Slow {
    fn list(&mut self, _: &str) -> Result<Vec<FileInfo>, IoError> {
        panic!("the thread of an executor does not wait for a list");
    }

    fn list_soon(&mut self, pattern: &str) -> Result<Option<Vec<FileInfo>>, IoError> {
        self.1 = self.1.checked_sub(1).expect("it is listed once");
        if self.1 > 0 { Ok(None) } else { self.0.list_soon(pattern) }
    }

    fn beside(&mut self, path: &str) -> Result<Vec<FileInfo>, IoError> {
        assert!(path.ends_with("/.staged/"), "only that folder stays small");
        self.0.beside(path)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.0.stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.0.read_at(path, offset, buffer)
    }

    fn service(&mut self, kind: &str) -> Option<&mut dyn std::any::Any> {
        self.0.service(kind)
    }
}

#[test]
fn a_slow_folder_is_listed_once_and_does_not_hold_up_the_executor() {
    let room = tempfile::tempdir().unwrap();
    let connector = lines_sink::<u64>(room.path().join("out").to_str().unwrap());
    let task = |attempt| SinkTask {
        app: "app".to_owned(),
        name: "s".to_owned(),
        index: 0,
        parallelism: 1,
        attempt: Attempt(attempt),
    };
    let mut files = Slow(OsFiles::default(), 3);
    let mut writer = connector.sink(&task(1));
    let mut check = |epoch| writer.check(&[], Epoch(epoch), &mut files);
    assert_eq!([check(0), check(0), check(0)], [Ok(false), Ok(false), Ok(true)]);
    drop(writer);
    // After a roll-back.
    assert_eq!(connector.sink(&task(2)).check(&[], Epoch(7), &mut files), Ok(true));
}

#[test]
fn a_process_that_only_looks_ignores_errors_of_its_machine() {
    let room = tempfile::tempdir().unwrap();
    std::fs::write(room.path().join("file"), "").unwrap();
    std::fs::create_dir(room.path().join("out")).unwrap();
    std::fs::write(room.path().join("out/part-00000-000001"), "x\n").unwrap();
    let check = |folder: &str, files: &mut OsFiles| {
        let connector = lines_sink::<u64>(room.path().join(folder).to_str().unwrap());
        gear_core::dsl::SinkAdmin::check(&connector, "s", files)
    };
    // A file cannot hold a folder.
    check("file/out", &mut OsFiles::default()).unwrap_err();
    let mut files = OsFiles::default();
    Claims::of(&mut files).unwrap().only_look();
    assert_eq!(check("file/out", &mut files), Ok(true));
    let refused = check("out", &mut files).unwrap_err();
    assert!(refused.contains("holds the output of another run"), "{refused}");
}

#[test]
fn the_output_of_another_run_is_found_also_if_its_names_are_hidden() {
    let mut disk = ModelDisk::new(1);
    disk.put("out/_part-00000-000001", "x\n");
    let task = SinkTask {
        app: "app".to_owned(),
        name: "s".to_owned(),
        index: 0,
        parallelism: 1,
        attempt: Attempt(1),
    };
    let check = |prefix: &str, disk: &mut ModelDisk| {
        let connector = lines_sink::<u64>("out").prefix(prefix);
        connector.sink(&task).check(&[], Epoch(0), disk)
    };
    check("part", &mut disk).unwrap();
    let refused = check("_part", &mut disk).unwrap_err();
    assert!(refused.contains("holds the output of another run"), "{refused}");
}

#[test]
fn earlier_output_in_partitions_keeps_an_undivided_sink_out() {
    for (path, is_refused) in
        [("out/day=1/part-00000-000001", true), ("out/b/part-00000-000001", false)]
    {
        let mut disk = ModelDisk::new(1);
        disk.put(path, "1\n");
        assert_eq!(App::<NoFaults>::start("out", 1, None, &mut disk).is_err(), is_refused);
    }
}

#[test]
fn a_job_without_an_epoch_removes_only_staged_files_of_its_own() {
    let room = tempfile::tempdir().unwrap();
    let connector = lines_sink::<u64>(room.path().to_str().unwrap());
    let start = |owner: &str| {
        let (app, name, attempt) = ("app".to_owned(), "s".to_owned(), Attempt(1));
        let mut writer = connector.sink(&SinkTask { app, name, index: 0, parallelism: 1, attempt });
        let mut files = OsFiles::default();
        *Claims::of(&mut files).unwrap() = Claims::new(Some(owner.into()));
        writer.check(&[], Epoch(0), &mut files).map(|_| writer)
    };
    let first = start("one").unwrap();
    std::fs::write(room.path().join(".staged/part-0-1f-1-1"), "committed\n").unwrap();
    drop(first);
    for _ in 0..2 {
        assert!(start("two").is_err_and(|it| it.contains("not visible yet")));
    }
    start("one").unwrap();
}
