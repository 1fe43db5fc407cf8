//! A task keeps few files open, also if its records choose many folders, or if it takes over the
//! files of many other tasks.

use std::collections::BTreeSet;

use gear_core::api::sink::{IoQueue, Sink as _, SinkConnector as _, SinkContext, SinkTask};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::id::{Attempt, Epoch};
use gear_core::protocol::message::Pending;
use gear_core::time::{EventTime, Time, WallTime};

use super::{CONTINUED_FILES_MAX, OPEN_FILES_MAX, lines_sink, sink};
use crate::common::random::SplitMix;
use crate::files::{FoldersSink, WRITE_BYTES, written};
use crate::model::ModelDisk;

const OUT: &str = "hdfs://h:1/out";
/// More than the files that can be open.
const FOLDERS: u64 = 40;
const META: Meta = Meta { at: EventTime::MIN, partition: 0 };

/// A sink with its requests, which are not carried out yet.
type Task<S> = (S, IoQueue);

fn task(index: u32, parallelism: u32, attempt: u64) -> SinkTask {
    let (app, name, attempt) = ("app".to_owned(), "s".to_owned(), Attempt(attempt));
    SinkTask { app, name, index, parallelism, attempt }
}

/// Writes each number to one of the folders, in a line that has this many bytes more.
fn divided(padding: usize) -> FoldersSink<u64> {
    let padding = vec![b' '; padding];
    let format = move |number: u64, out: &mut Vec<u8>| {
        out.extend_from_slice(number.to_string().as_bytes());
        out.extend_from_slice(&padding);
        out.push(b'\n');
    };
    sink::<u64>(OUT, format).folder_by(|number| *number % FOLDERS)
}

/// An HDFS with what a task has saved there.
struct Run {
    disk: ModelDisk,
    random: SplitMix,
    /// Before one of this many requests the process is killed; 0 if it is not.
    kills: u64,
    /// An epoch has fewer numbers.
    most: u64,
    saved: Vec<Pending>,
    epoch: u64,
    /// The first number that no committed epoch has.
    next: u64,
}

impl Run {
    fn new(seed: u64, kills: u64, most: u64) -> Self {
        let (disk, random) = (ModelDisk::hdfs(seed), SplitMix(seed));
        Self { disk, random, kills, most, saved: Vec::new(), epoch: 0, next: 0 }
    }

    /// Calls a sink and carries out its requests. `None` if the process is killed before that.
    fn call<S, R>(
        &mut self,
        task: &mut Task<S>,
        call: impl FnOnce(&mut S, &mut SinkContext<'_>) -> Result<R, String>,
    ) -> Option<R> {
        let (sink, io) = task;
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io };
        let result = call(sink, &mut cx).unwrap();
        for (token, request) in io.take() {
            if self.kills > 0 && self.random.below(self.kills) == 0 {
                return None;
            }
            self.disk.perform(&request).unwrap();
            assert!(self.disk.open_files() <= OPEN_FILES_MAX, "{request:?}");
            io.done(token);
        }
        Some(result)
    }

    /// Starts the task, which runs for two epochs or until it is killed.
    fn attempt(&mut self, connector: &FoldersSink<u64>, attempt: u64) -> Option<()> {
        let mut task = (connector.sink(&task(0, 1, attempt)), IoQueue::default());
        let saved = self.saved.clone();
        self.call(&mut task, |sink, cx| sink.open(&saved, cx))?;
        let mut next = self.next;
        for number in 1..=2 {
            for _ in 0..self.random.below(self.most) {
                self.call(&mut task, |sink, cx| sink.write(META, next, cx))?;
                next += 1;
            }
            let epoch = Epoch(self.epoch + 1);
            let last = number == 2 && self.kills == 0;
            let bytes = self.call(&mut task, |sink, cx| sink.prepare(epoch, last, cx))?;
            assert!(self.disk.open_files() <= CONTINUED_FILES_MAX);
            self.saved = vec![Pending { index: 0, bytes, objects: Vec::new() }];
            (self.epoch, self.next) = (epoch.0, next);
            self.call(&mut task, |sink, cx| sink.commit(epoch, cx))?;
        }
        Some(())
    }

    /// The numbers in the visible files.
    fn numbers(&self) -> Vec<u64> {
        let names = self.disk.names().filter(|name| !name.contains("/.staged/"));
        let text = |name| String::from_utf8(self.disk.content(name).unwrap().into()).unwrap();
        let lines = |text: String| -> Vec<u64> {
            text.lines().map(|line| line.trim_end().parse().unwrap()).collect()
        };
        let mut numbers: Vec<u64> = names.map(text).flat_map(lines).collect();
        numbers.sort_unstable();
        numbers
    }
}

#[test]
fn many_folders_get_exactly_the_committed_output() {
    // Lines of each kind make a task write at another time: at a barrier, when it has collected
    // much for all folders, and when it has collected much for one.
    for (padding, most, attempts, seeds) in
        [(0, 120, 5, 60), (WRITE_BYTES / 2, 160, 2, 4), (WRITE_BYTES, 60, 2, 4)]
    {
        let connector = divided(padding);
        for seed in 0..seeds {
            let mut run = Run::new(seed, 300, most);
            for attempt in 1..attempts {
                let _ = run.attempt(&connector, attempt);
                run.disk.crash();
            }
            run.kills = 0;
            assert_eq!(run.attempt(&connector, attempts), Some(()));
            assert!(run.numbers().into_iter().eq(0..run.next), "seed {seed}, {padding} bytes");
            // `--fresh` finds all of it.
            let found = written([&*run.saved[0].bytes], &mut run.disk.clone()).unwrap();
            let found = found.visible.into_iter().chain(found.staged).collect::<BTreeSet<_>>();
            assert!(run.disk.names().all(|name| found.contains(name)), "{found:?}");
        }
    }
}

#[test]
fn files_stay_open_in_the_same_folders() {
    let connector = divided(0);
    let mut run = Run::new(1, 0, 0);
    let mut task = (connector.sink(&task(0, 1, 1)), IoQueue::default());
    for epoch in 1..=5 {
        for number in (epoch - 1) * FOLDERS..epoch * FOLDERS {
            run.call(&mut task, |sink, cx| sink.write(META, number, cx));
        }
        run.call(&mut task, |sink, cx| sink.prepare(Epoch(epoch), false, cx));
        run.call(&mut task, |sink, cx| sink.commit(Epoch(epoch), cx));
        // The other folders get a file in each epoch.
        let visible = epoch * (FOLDERS - CONTINUED_FILES_MAX as u64);
        assert_eq!(run.numbers().len() as u64, visible);
    }
    let visible = run.numbers().len();
    for epoch in 6..=7 {
        // One of the other folders. Only one of the open files makes room for it.
        run.call(&mut task, |sink, cx| sink.write(META, FOLDERS - 1, cx));
        run.call(&mut task, |sink, cx| sink.prepare(Epoch(epoch), false, cx));
        run.call(&mut task, |sink, cx| sink.commit(Epoch(epoch), cx));
        assert_eq!(run.numbers().len(), visible + 5);
    }
}

#[test]
fn what_a_killed_task_has_staged_goes_with_the_next_epoch_and_nothing_else_does() {
    let connector = divided(0);
    let mut run = Run::new(1, 0, 0);
    // Files of another task, of another attempt, and of two other sinks.
    let others = ["part-1-0-1-1", "part-0-0-11-1", "part-0-0-1-1-1", "other-0-0-1-1"];
    let others = others.map(|name| format!("{OUT}/.staged/{name}"));
    others.iter().for_each(|name| run.disk.put(name, "x"));
    let staged = |run: &Run| {
        let staged = run.disk.names().filter(|name| name.contains("/.staged/"));
        staged.map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let mut first = (connector.sink(&task(0, 1, 1)), IoQueue::default());
    for epoch in 1..=2 {
        for number in 0..FOLDERS {
            run.call(&mut first, |sink, cx| sink.write(META, number, cx));
        }
        let bytes = run.call(&mut first, |sink, cx| sink.prepare(Epoch(epoch), false, cx)).unwrap();
        // The process is killed before the second epoch is recorded.
        if epoch == 1 {
            run.saved = vec![Pending { index: 0, bytes, objects: Vec::new() }];
            run.call(&mut first, |sink, cx| sink.commit(Epoch(1), cx));
        }
    }
    run.disk.crash();
    let left = staged(&run);
    assert!(left.len() > FOLDERS as usize, "{left:?}");
    let mut second = (connector.sink(&task(0, 1, 2)), IoQueue::default());
    let saved = std::mem::take(&mut run.saved);
    run.call(&mut second, |sink, cx| sink.open(&saved, cx));
    run.call(&mut second, |sink, cx| sink.commit(Epoch(1), cx));
    run.call(&mut second, |sink, cx| sink.prepare(Epoch(3), true, cx));
    assert!(staged(&run).is_superset(&left), "the task may have to start from epoch 1 again");
    run.call(&mut second, |sink, cx| sink.commit(Epoch(3), cx));
    assert_eq!(staged(&run), BTreeSet::from(others));
    assert!(run.numbers().into_iter().eq(0..FOLDERS));
}

#[test]
fn a_task_takes_over_the_files_of_many_others_and_continues_its_own() {
    let connector = lines_sink::<u64>(OUT);
    let mut run = Run::new(1, 0, 0);
    let others = 2 * OPEN_FILES_MAX as u32;
    for index in 0..others {
        let mut task = (connector.sink(&task(index, others, 1)), IoQueue::default());
        run.call(&mut task, |sink, cx| sink.write(META, u64::from(index), cx));
        let bytes = run.call(&mut task, |sink, cx| sink.prepare(Epoch(1), false, cx)).unwrap();
        run.saved.push(Pending { index, bytes, objects: Vec::new() });
        // Each task has a process of its own.
        run.disk.crash();
    }
    let mut task = (connector.sink(&task(0, 1, 2)), IoQueue::default());
    let saved = std::mem::take(&mut run.saved);
    run.call(&mut task, |sink, cx| sink.open(&saved, cx));
    run.call(&mut task, |sink, cx| sink.write(META, u64::from(others), cx));
    run.call(&mut task, |sink, cx| sink.prepare(Epoch(2), true, cx));
    run.call(&mut task, |sink, cx| sink.commit(Epoch(2), cx));
    assert!(run.numbers().into_iter().eq(0..=u64::from(others)));
}
