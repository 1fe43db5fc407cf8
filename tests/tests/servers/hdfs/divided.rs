//! A sink whose records choose more folders than a task can keep files open.

use gear_connectors::files::{FoldersWriter, WRITE_BYTES};
use gear_connectors::hdfs::{HdfsPerformer, sink};
use gear_core::api::sink::{IoQueue, Sink as _, SinkConnector as _, SinkContext, SinkTask};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::id::{Attempt, Epoch};
use gear_core::protocol::message::Pending;
use gear_core::time::{EventTime, Time, WallTime};
use gear_tests::words;

use super::driver::performer;
use super::{Place, wait_until};

const FOLDERS: u64 = 40;
/// Numbers of an epoch: two for each folder.
const NUMBERS: u64 = 2 * FOLDERS;
const META: Meta = Meta { at: EventTime::MIN, partition: 0 };

/// One start of the sink's task. When it is dropped, it leaves its files open, as a killed process
/// does.
struct Start {
    sink: FoldersWriter<u64>,
    io: IoQueue,
    driver: HdfsPerformer,
}

impl Start {
    fn new(place: &Place, attempt: u64, saved: &[Pending]) -> Self {
        // The lines of the second epoch are so long that each is written at once, and not only at
        // the barrier.
        let format = |number: u64, out: &mut Vec<u8>| {
            let padding = if number / NUMBERS == 1 { WRITE_BYTES } else { 0 };
            out.extend_from_slice(number.to_string().as_bytes());
            out.extend_from_slice(&vec![b' '; padding]);
            out.push(b'\n');
        };
        let connector = sink::<u64>(place.url("out"), format).folder_by(|it| *it % FOLDERS);
        let (app, name, attempt) = ("app".to_owned(), "out".to_owned(), Attempt(attempt));
        let task = SinkTask { app, name, index: 0, parallelism: 1, attempt };
        let (sink, io) = (connector.sink(&task), IoQueue::default());
        let mut start = Self { sink, io, driver: performer() };
        start.call(|sink, cx| sink.open(saved, cx));
        start
    }

    /// Calls the sink, and carries out what it requests.
    fn call<R>(
        &mut self,
        call: impl FnOnce(&mut FoldersWriter<u64>, &mut SinkContext<'_>) -> Result<R, String>,
    ) -> R {
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut self.io };
        let result = call(&mut self.sink, &mut cx).unwrap_or_else(|error| panic!("{error}"));
        for (token, request) in self.io.take() {
            self.driver.perform(&request).unwrap_or_else(|error| panic!("{error}"));
            self.io.done(token);
        }
        result
    }

    /// Writes the numbers of an epoch, and returns what the task has saved at its end.
    fn epoch(&mut self, epoch: u64, last: bool) -> Vec<Pending> {
        for number in (epoch - 1) * NUMBERS..epoch * NUMBERS {
            self.call(|sink, cx| sink.write(META, number, cx));
        }
        let bytes = self.call(|sink, cx| sink.prepare(Epoch(epoch), last, cx));
        vec![Pending { index: 0, bytes, objects: Vec::new() }]
    }

    fn commit(&mut self, epoch: u64) {
        self.call(|sink, cx| sink.commit(Epoch(epoch), cx));
    }
}

#[test]
fn many_folders_get_each_committed_number_once_although_the_task_is_killed() {
    let place = Place::new("divided");
    let mut first = Start::new(&place, 1, &[]);
    first.epoch(1, false);
    first.commit(1);
    let saved = first.epoch(2, false);
    // It is killed before it has heard of this commit, and after it has written more.
    first.epoch(3, false);
    drop(first);
    let mut second = Start::new(&place, 2, &saved);
    second.epoch(3, true);
    second.commit(3);
    let (_kept, fetched) = place.fetch("out");
    let lines = words::lines(&fetched);
    let numbers = lines.iter().map(|line| line.trim_end().parse().expect("it is a number"));
    let mut numbers: Vec<u64> = numbers.collect();
    numbers.sort_unstable();
    assert!(numbers.iter().copied().eq(0..3 * NUMBERS), "{numbers:?}");
    // What the first start has written after its last commit is removed in the background.
    let client = place.client();
    // The receipts of the last epoch stay, because a start can repeat its commit.
    let staged = || client.list_status(&place.path("out/.staged"), false).unwrap();
    wait_until(|| staged().iter().all(|file| file.path.contains("/receipt.") && file.length == 0));
}
