//! What a task does at its start if the disk is not as it has left it.

use gear_core::api::sink::{IoQueue, Sink, SinkConnector, SinkContext};
use gear_core::common::limits::EPOCHS_SKIPPED_AT_FALL_BACK;
use gear_core::id::Epoch;
use gear_core::protocol::message::Pending;
use gear_core::time::{Time, WallTime};

use super::crashes::{META, alone, visible};
use crate::files::{FilesWriter, lines_sink};
use crate::fs::receipts::receipt_of;
use crate::model::ModelDisk;

/// A task whose requests are carried out at once.
struct Task<'a> {
    writer: FilesWriter<u64>,
    disk: &'a mut ModelDisk,
}

impl<'a> Task<'a> {
    /// Files are closed when they have two numbers.
    fn start(saved: &[Pending], restored: u64, disk: &'a mut ModelDisk) -> Result<Self, String> {
        let mut writer = lines_sink::<u64>("out").roll_bytes(4).sink(&alone().0);
        while !writer.check(saved, Epoch(restored), disk)? {}
        let mut task = Self { writer, disk };
        task.call(|writer, cx| writer.open(saved, cx))?;
        Ok(task)
    }

    fn call<R>(
        &mut self,
        call: impl FnOnce(&mut FilesWriter<u64>, &mut SinkContext<'_>) -> Result<R, String>,
    ) -> Result<R, String> {
        let (mut io, wall) = (IoQueue::default(), WallTime(self.disk.requests() as i64));
        let result =
            call(&mut self.writer, &mut SinkContext { now: Time::ZERO, wall, io: &mut io });
        for (_, request) in io.take() {
            self.disk.perform(&request).map_err(|error| error.to_string())?;
        }
        result
    }

    fn prepare(&mut self, epoch: u64, numbers: &[u64]) -> [Pending; 1] {
        for number in numbers {
            self.call(|writer, cx| writer.write(META, *number, cx)).unwrap();
        }
        let bytes = self.call(|writer, cx| writer.prepare(Epoch(epoch), false, cx)).unwrap();
        [Pending { index: 7, bytes, objects: Vec::new() }]
    }

    fn commit(&mut self, epoch: u64, numbers: &[u64]) -> [Pending; 1] {
        let saved = self.prepare(epoch, numbers);
        self.call(|writer, cx| writer.commit(Epoch(epoch), cx)).unwrap();
        saved
    }
}

fn staged(disk: &ModelDisk) -> Vec<String> {
    disk.names().filter(|name| name.contains("/.staged/")).map(str::to_owned).collect()
}

#[test]
fn a_committed_file_that_is_damaged_empty_or_gone_is_named_and_can_be_put_back() {
    for content in [Some("1\n3\n"), Some("1\n"), Some("1\n2\n3\n"), Some(""), None] {
        let mut disk = ModelDisk::new(0);
        let saved = Task::start(&[], 0, &mut disk).unwrap().prepare(1, &[1, 2]);
        let path = staged(&disk).remove(0);
        disk.remove(&path);
        content.inspect(|content| disk.put(&path, *content));
        let error = Task::start(&saved, 1, &mut disk).err().unwrap();
        let receipt = receipt_of(&path).unwrap();
        assert!(error.contains(&path) && error.contains(&receipt), "{content:?}: {error}");
        assert!(visible(&disk).is_empty());
        disk.put(&path, "1\n2\n");
        Task::start(&saved, 1, &mut disk).unwrap();
        assert_eq!(visible(&disk), [1, 2]);
    }
}

#[test]
fn a_file_that_its_reader_has_taken_is_not_missed() {
    let mut disk = ModelDisk::new(0);
    let saved = Task::start(&[], 0, &mut disk).unwrap().commit(1, &[1, 2]);
    disk.remove("out/part-00007-000001");
    Task::start(&saved, 1, &mut disk).unwrap().commit(2, &[3, 4]);
    assert_eq!(visible(&disk), [3, 4]);
}

#[test]
fn processes_that_are_killed_before_their_first_epoch_leave_nothing_for_good() {
    let mut disk = ModelDisk::new(0);
    let saved = Task::start(&[], 0, &mut disk).unwrap().commit(1, &[1]);
    for _ in 0..20 {
        Task::start(&saved, 1, &mut disk).unwrap().prepare(2, &[2, 3]);
    }
    assert_eq!(staged(&disk).len(), 21);
    let mut task = Task::start(&saved, 1, &mut disk).unwrap();
    task.commit(2, &[2]);
    task.commit(3, &[]);
    assert_eq!((staged(&disk), visible(&disk)), (vec![], vec![1, 2]));
}

#[test]
fn a_fall_back_goes_on_although_the_lost_epoch_has_published_the_open_file() {
    let mut disk = ModelDisk::new(0);
    let mut task = Task::start(&[], 0, &mut disk).unwrap();
    let saved = task.commit(1, &[1]);
    task.commit(2, &[2]);
    assert!(Task::start(&saved, 1, &mut disk.clone()).is_err(), "only a fall-back explains it");
    let restored = 2 + EPOCHS_SKIPPED_AT_FALL_BACK;
    Task::start(&saved, restored, &mut disk).unwrap().commit(restored + 1, &[2, 3]);
    assert_eq!(visible(&disk), [1, 2, 2, 3], "the lost epoch is repeated, and nothing else");
}
