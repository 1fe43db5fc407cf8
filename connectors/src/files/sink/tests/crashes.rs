//! Crashes between any two requests neither lose nor duplicate output.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use gear_core::api::sink::{IoQueue, Sink, SinkConnector, SinkContext, SinkTask};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::{IoErrorKind, IoRequest};
use gear_core::id::{Attempt, Epoch};
use gear_core::protocol::message::Pending;
use gear_core::time::{EventTime, Time, WallTime};
use proptest::prelude::*;

use crate::common::random::SplitMix;
use crate::files::{FilesSink, FoldersSink, WRITE_BYTES, lines_sink, sink, written};
use crate::model::ModelDisk;

pub(super) const META: Meta = Meta { at: EventTime::MIN, partition: 0 };

fn connector() -> FilesSink<u64> {
    lines_sink("out").prefix("counts").suffix(".tsv").roll_bytes(40)
}

/// The same, with a file for each kind of numbers. One folder is in another.
fn divided() -> FoldersSink<u64> {
    connector().folder_by(|number| ["even", "odd", "odd/by=5"][(number % 5 % 3) as usize])
}

/// The numbers in the visible files. Each file has to be complete.
pub(super) fn visible(disk: &ModelDisk) -> Vec<u64> {
    let names = disk.names().filter(|name| !name.contains("/.staged/"));
    let contents = names.map(|name| String::from_utf8(disk.content(name).unwrap().into()).unwrap());
    let mut numbers: Vec<u64> = contents
        .flat_map(|text| {
            assert!(text.ends_with('\n'), "{text:?}");
            text.lines().map(|line| line.parse().unwrap()).collect::<Vec<_>>()
        })
        .collect();
    numbers.sort_unstable();
    numbers
}

/// The tasks of a sink with a disk and a commit log: a minimal version of the engine.
struct Engine<C: SinkConnector> {
    connector: C,
    disk: ModelDisk,
    random: SplitMix,
    tasks: Vec<(C::Sink, IoQueue)>,
    /// The saved states of the last committed epoch.
    log: Vec<Pending>,
    epoch: u64,
    committed: u64,
    next: u64,
    wall: i64,
    opened: usize,
    hdfs: bool,
    starts: u64,
}

/// The process died.
struct Crash;

impl<C: SinkConnector<Sink: Sink<In = u64>>> Engine<C> {
    fn new(connector: C, seed: u64) -> Self {
        Self {
            connector,
            disk: ModelDisk::new(seed),
            random: SplitMix(seed ^ 1),
            tasks: Vec::new(),
            log: Vec::new(),
            epoch: 0,
            committed: 0,
            next: 0,
            wall: 0,
            opened: 0,
            hdfs: false,
            starts: 0,
        }
    }

    fn hdfs(connector: C, seed: u64) -> Self {
        Self { disk: ModelDisk::hdfs(seed), hdfs: true, ..Self::new(connector, seed) }
    }

    /// What an HDFS does besides losing processes: it loses answers, or does not answer. The driver
    /// retries, so the task only sees the error after the retries have failed.
    fn trouble(&mut self, crashes: u64) {
        if self.hdfs && crashes > 0 {
            if self.random.below(4 * crashes) == 0 {
                self.disk.lose_answer_in(self.random.below(4));
            }
            let available = self.random.below(4 * crashes) > 0;
            self.disk.set_available(available);
        } else if self.hdfs {
            self.disk.lose_answer_in(u64::MAX);
        }
    }

    fn process(&self) -> Option<u64> {
        self.hdfs.then(|| self.disk.process())
    }

    /// Calls a task and carries out its requests. A crash can happen between any two of them.
    fn call<R>(
        &mut self,
        task: usize,
        crashes: u64,
        call: impl FnOnce(&mut C::Sink, &mut SinkContext<'_>) -> Result<R, String>,
    ) -> Result<R, Crash> {
        self.trouble(crashes);
        let (sink, io) = &mut self.tasks[task];
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(self.wall), io };
        let result = call(sink, &mut cx).unwrap();
        for (token, request) in io.take() {
            if crashes > 0 && self.random.below(crashes) == 0 {
                return Err(Crash);
            }
            if let Err(error) = self.disk.perform(&request) {
                // Only a fault that the test has planned may fail a task.
                assert!(self.hdfs && crashes > 0, "{error}");
                assert_eq!(error.kind, IoErrorKind::Unavailable, "{error}");
                return Err(Crash);
            }
            io.done(token);
        }
        Ok(result)
    }

    /// A reader of the output moves some files away, as is usual.
    fn take_output(&mut self) {
        let names: Vec<String> = self.disk.names().map(str::to_owned).collect();
        let is_visible = |name: &&String| name.starts_with("out/") && !name.contains("/.staged/");
        for name in names.iter().filter(is_visible) {
            if self.random.below(2) == 0 {
                self.disk.rename(name, &name.replace("out/", "taken/"));
            }
        }
    }

    /// Flips a bit of each committed file that is still staged, on a copy of the disk. No task may
    /// start with one of them.
    fn refuses_damage(&mut self) -> Result<(), TestCaseError> {
        for saved in self.log.iter().filter(|_| !self.hdfs) {
            let staged = written([&*saved.bytes], &mut self.disk).unwrap().staged;
            let is_named =
                |it: &&String| memchr::memmem::find(&saved.bytes, it.as_bytes()).is_some();
            for path in staged.iter().filter(is_named) {
                let (mut disk, mut io) = (self.disk.clone(), IoQueue::default());
                let mut content = disk.content(path).unwrap().to_vec();
                content[0] ^= 1 << self.random.below(8);
                disk.put(path, content);
                let task = SinkTask { index: saved.index, parallelism: 8, ..alone().0 };
                let (mut sink, saved) = (self.connector.sink(&task), std::slice::from_ref(saved));
                let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
                let is_refused = sink.check(saved, Epoch(self.committed), &mut disk).is_err()
                    || sink.open(saved, &mut cx).is_err()
                    || io.take().iter().any(|(_, request)| disk.perform(request).is_err());
                prop_assert!(is_refused, "{}", path);
            }
        }
        Ok(())
    }

    fn start(&mut self, parallelism: u32, crashes: u64) -> Result<(), Crash> {
        self.starts += 1;
        // On a local disk, no zombie writes at the same time as its successor.
        let attempt = Attempt(if self.hdfs { self.starts } else { 1 });
        let task = |index| SinkTask {
            app: "app".to_owned(),
            name: "s".to_owned(),
            index,
            parallelism,
            attempt,
        };
        let new = |index| (self.connector.sink(&task(index)), IoQueue::default());
        self.tasks = (0..parallelism).map(new).collect();
        self.opened = 0;
        for index in 0..parallelism {
            let ours = self.log.iter().filter(|it| it.index % parallelism == index);
            let ours: Vec<_> = ours.cloned().collect();
            self.call(index as usize, crashes, |sink, cx| sink.open(&ours, cx))?;
            self.opened = index as usize + 1;
        }
        Ok(())
    }

    /// Runs some epochs; `next` is the first number that was not committed when the run ends in a
    /// crash.
    fn run(&mut self, epochs: u64, last: bool, crashes: u64) -> Result<(), Crash> {
        let mut next = self.next;
        for number in 1..=epochs {
            for _ in 0..self.random.below(30) {
                let task = self.random.below(self.tasks.len() as u64) as usize;
                self.call(task, crashes, |sink, cx| sink.write(META, next, cx))?;
                next += 1;
            }
            self.epoch += 1;
            let (epoch, last) = (Epoch(self.epoch), last && number == epochs);
            let mut states = Vec::new();
            for index in 0..self.tasks.len() {
                let bytes = self.call(index, crashes, |sink, cx| sink.prepare(epoch, last, cx))?;
                states.push(Pending { index: index as u32, bytes, objects: Vec::new() });
            }
            if !last && self.random.below(4) == 0 {
                // This epoch is abandoned, and the next one includes its output.
                continue;
            }
            self.log = states;
            self.committed = self.epoch;
            self.next = next;
            for index in 0..self.tasks.len() {
                self.call(index, crashes, |sink, cx| sink.commit(epoch, cx))?;
            }
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn committed_output_is_exact(seed: u64, sizes in prop::collection::vec(1_u32..5, 1..8)) {
        is_exact(Engine::new(connector(), seed), &sizes)?;
    }

    #[test]
    fn it_is_in_all_folders(seed: u64, sizes in prop::collection::vec(1_u32..5, 1..8)) {
        is_exact(Engine::new(divided(), seed), &sizes)?;
        is_exact(Engine::hdfs(divided(), seed), &sizes)?;
    }

    #[test]
    fn it_is_on_an_hdfs_too(seed: u64, sizes in prop::collection::vec(1_u32..5, 1..8)) {
        is_exact(Engine::hdfs(connector(), seed), &sizes)?;
    }

    #[test]
    fn hostile_states_are_refused(bytes: Vec<u8>, cut: prop::sample::Index, flip: u8) {
        let attempt = Attempt(1);
        let (app, name) = ("app".to_owned(), "s".to_owned());
        let task = SinkTask { app, name, index: 0, parallelism: 1, attempt };
        let mut writer = connector().sink(&task);
        let mut io = IoQueue::default();
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
        let mut open = |bytes: Vec<u8>| {
            let pending = Pending { index: 0, bytes, objects: Vec::new() };
            connector().sink(&task).open(&[pending], &mut cx)
        };
        prop_assert!(open(bytes.clone()).is_err() || bytes.len() > 2);
        let mut io = IoQueue::default();
        let mut cx2 = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
        writer.write(META, 1, &mut cx2).unwrap();
        let mut good = writer.prepare(Epoch(1), false, &mut cx2).unwrap();
        let cut = cut.index(good.len());
        prop_assert!(open(good[..cut].to_vec()).is_err());
        good[cut] ^= flip;
        let _ = open(good);
    }
}

/// After any crashes, exactly the committed output is visible.
fn is_exact<C: SinkConnector<Sink: Sink<In = u64>>>(
    mut engine: Engine<C>,
    sizes: &[u32],
) -> Result<(), TestCaseError> {
    let mut late: Vec<(u64, IoRequest)> = Vec::new();
    let crashes = 2 + engine.random.below(60);
    for parallelism in sizes.iter().copied() {
        let epochs = engine.random.below(6);
        let lived = engine.start(parallelism, crashes);
        let died = lived.and_then(|()| engine.run(epochs, false, crashes)).is_err();
        engine.disk.set_available(true);
        let process = engine.process();
        if died {
            if engine.random.below(2) == 0 {
                engine.disk.crash();
            }
            // Numbers of epochs that were not committed are used again.
            if engine.random.below(2) == 0 {
                engine.epoch = engine.committed;
            }
        }
        if engine.random.below(2) == 0 {
            engine.take_output();
        }
        engine.refuses_damage()?;
        let seen = visible(&engine.disk);
        prop_assert!(seen.windows(2).all(|pair| pair[0] < pair[1]), "{:?}", seen);
        prop_assert!(seen.iter().all(|number| *number < engine.next), "{:?}", seen);
        for (process, request) in late.drain(..) {
            // On HDFS this can happen while the next process is already running.
            let _ = engine.disk.perform_as(process, &request);
        }
        // A zombie may continue to write to its open files, but it never commits.
        let mut zombies = std::mem::take(&mut engine.tasks);
        zombies.truncate(engine.opened);
        for (zombie, io) in &mut zombies {
            let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io };
            zombie.write(META, 999_999, &mut cx).unwrap();
            zombie.prepare(Epoch(engine.committed + 1), false, &mut cx).unwrap();
            if engine.hdfs {
                // The task may hear of the commit late.
                let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io };
                zombie.commit(Epoch(engine.committed), &mut cx).unwrap();
            }
            for (_, request) in io.take() {
                if process == engine.process() {
                    let _ = engine.disk.perform(&request);
                } else {
                    late.extend(process.map(|process| (process, request)));
                }
            }
        }
        engine.wall += i64::from(engine.random.below(2) == 0);
    }
    let _ = engine.start(3, 0);
    let _ = engine.run(1, true, 0);
    prop_assert_eq!(visible(&engine.disk), (0..engine.next).collect::<Vec<_>>());
    let states: Vec<_> = engine.log.iter().map(|it| it.bytes.clone()).collect();
    let found = written(states.iter().map(Vec::as_slice), &mut engine.disk).unwrap();
    let names = engine.disk.names().filter(|name| !name.starts_with("taken/"));
    let names: BTreeSet<&str> = names.collect();
    let told = found.visible.iter().chain(&found.staged).map(String::as_str).collect();
    prop_assert_eq!(names, told);
    Ok(())
}

pub(super) fn alone() -> (SinkTask, IoQueue) {
    let (name, attempt) = ("s".to_owned(), Attempt(1));
    (
        SinkTask { app: "app".to_owned(), name, index: 7, parallelism: 8, attempt },
        IoQueue::default(),
    )
}

pub(super) fn perform(disk: &mut ModelDisk, io: &mut IoQueue) {
    io.take().into_iter().for_each(|(_, request)| disk.perform(&request).unwrap());
}

#[test]
fn an_empty_output_makes_no_file_and_names_are_as_documented() {
    let (task, mut io) = alone();
    let mut disk = ModelDisk::new(0);
    let mut writer = connector().sink(&task);
    let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
    writer.open(&[], &mut cx).unwrap();
    writer.prepare(Epoch(1), false, &mut cx).unwrap();
    writer.commit(Epoch(1), &mut cx).unwrap();
    perform(&mut disk, cx.io);
    assert_eq!(disk.requests(), 0);
    writer.write(META, 5, &mut cx).unwrap();
    writer.prepare(Epoch(2), true, &mut cx).unwrap();
    perform(&mut disk, cx.io);
    assert!(disk.names().all(|name| name.starts_with("out/.staged/counts-7-")));
    writer.commit(Epoch(2), &mut cx).unwrap();
    perform(&mut disk, cx.io);
    assert_eq!(disk.names().collect::<Vec<_>>(), ["out/counts-00007-000002.tsv"]);
}

#[test]
fn records_choose_a_folder_below_that_of_the_sink() {
    let (task, mut io) = alone();
    let mut disk = ModelDisk::new(0);
    let connector = lines_sink::<String>("out").folder_by(|line| line.clone());
    let mut writer = connector.sink(&task);
    let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
    assert_eq!(writer.check(&[], Epoch(0), &mut disk), Ok(true));
    writer.open(&[], &mut cx).unwrap();
    let long = "x".repeat(256);
    for folder in
        ["", "..", "../a", "/a", "a//b", "a/.b", "_a", "a\n", long.as_str(), "day=7/shop 1"]
    {
        writer.write(META, folder.to_owned(), &mut cx).unwrap();
    }
    let state = writer.prepare(Epoch(1), true, &mut cx).unwrap();
    writer.commit(Epoch(1), &mut cx).unwrap();
    perform(&mut disk, cx.io);
    assert_eq!(disk.names().collect::<Vec<_>>(), ["out/day=7/shop 1/part-00007-000001"]);
    // Another run finds this output, and so does a run that replaces it.
    let error = connector.sink(&task).check(&[], Epoch(0), &mut disk).unwrap_err();
    assert!(error.contains("the output of another run, such as `out/day=7/"), "{error}");
    assert_eq!(written([&*state], &mut disk).unwrap().visible.len(), 1);
}

#[test]
fn the_files_of_a_sink_with_one_folder_are_completed_when_its_records_choose() {
    let (task, mut io) = alone();
    let mut disk = ModelDisk::new(0);
    let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
    let mut before = connector().sink(&task);
    before.open(&[], &mut cx).unwrap();
    before.write(META, 1, &mut cx).unwrap();
    let bytes = before.prepare(Epoch(1), false, &mut cx).unwrap();
    let mut after = divided().sink(&task);
    after.open(&[Pending { index: 7, bytes, objects: Vec::new() }], &mut cx).unwrap();
    after.write(META, 2, &mut cx).unwrap();
    after.prepare(Epoch(2), true, &mut cx).unwrap();
    after.commit(Epoch(2), &mut cx).unwrap();
    perform(&mut disk, cx.io);
    let names = ["out/counts-00007-000002.tsv", "out/odd/by=5/counts-00007-000002.tsv"];
    assert_eq!(disk.names().collect::<Vec<_>>(), names);
}

#[test]
fn a_sink_with_a_new_folder_takes_the_open_files_of_all_tasks_there() {
    let (task, mut io) = alone();
    let mut disk = ModelDisk::new(0);
    let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
    let mut saved = Vec::new();
    for index in 6..8 {
        let mut writer = lines_sink::<u64>("old").sink(&SinkTask { index, ..task.clone() });
        writer.write(META, 1, &mut cx).unwrap();
        let bytes = writer.prepare(Epoch(1), false, &mut cx).unwrap();
        saved.push(Pending { index, bytes, objects: Vec::new() });
    }
    let mut writer = lines_sink::<u64>("new").prefix("other").sink(&task);
    writer.open(&saved, &mut cx).unwrap();
    writer.prepare(Epoch(2), true, &mut cx).unwrap();
    writer.commit(Epoch(2), &mut cx).unwrap();
    perform(&mut disk, cx.io);
    let names = ["new/other-00006-000001", "new/other-00007-000002"];
    assert_eq!(disk.names().collect::<Vec<_>>(), names);
}

#[test]
fn a_sink_with_a_new_folder_does_not_need_the_visible_files_of_the_old_one() {
    let (task, mut io) = alone();
    let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
    let mut before = lines_sink::<u64>("old").sink(&task);
    before.write(META, 1, &mut cx).unwrap();
    let saved = before.prepare(Epoch(1), true, &mut cx).unwrap();
    assert!(!cx.io.take().is_empty());
    let pending = |bytes| [Pending { index: 7, bytes, objects: Vec::new() }];
    let plain = lines_sink::<u64>("new");
    let left = plain.forget_visible(&saved).unwrap();
    plain.sink(&task).open(&pending(left), &mut cx).unwrap();
    let divided = lines_sink::<u64>("new").folder_by(|number| *number);
    let left = divided.forget_visible(&saved).unwrap();
    divided.sink(&task).open(&pending(left), &mut cx).unwrap();
    assert!(cx.io.take().is_empty());
}

#[test]
fn a_file_is_closed_when_its_oldest_record_has_its_age() {
    let (task, mut io) = alone();
    let mut writer = lines_sink::<u64>("out").roll_after(Duration::from_secs(60)).sink(&task);
    let mut disk = ModelDisk::new(0);
    // The second file can hold records from second 60 on. At last the clock is set back.
    let epochs =
        [(1, 0, 0), (2, 59, 0), (3, 60, 1), (4, 119, 1), (5, 120, 2), (6, 121, 2), (7, 5, 3)];
    for (epoch, seconds, files) in epochs {
        let wall = WallTime(seconds * 1_000_000);
        let mut cx = SinkContext { now: Time::ZERO, wall, io: &mut io };
        writer.write(META, epoch, &mut cx).unwrap();
        writer.prepare(Epoch(epoch), false, &mut cx).unwrap();
        writer.commit(Epoch(epoch), &mut cx).unwrap();
        perform(&mut disk, cx.io);
        let visible = disk.names().filter(|name| !name.contains(".staged")).count();
        assert_eq!(visible, files, "epoch {epoch}");
    }
}

#[test]
fn a_file_that_is_visible_from_its_beginning_is_closed_at_the_same_age() {
    let (task, mut io) = alone();
    let sink = lines_sink::<u64>("out").roll_after(Duration::from_secs(60));
    let mut writer = sink.sink_at_most_once(&task);
    let mut disk = ModelDisk::new(0);
    // The second file is begun in second 61.
    let epochs = [(1, 0, 1), (2, 59, 1), (3, 60, 1), (4, 61, 2), (5, 121, 2), (6, 122, 3)];
    for (epoch, seconds, files) in epochs {
        let wall = WallTime(seconds * 1_000_000);
        let mut cx = SinkContext { now: Time::ZERO, wall, io: &mut io };
        writer.write(META, epoch, &mut cx).unwrap();
        writer.prepare(Epoch(epoch), false, &mut cx).unwrap();
        writer.commit(Epoch(epoch), &mut cx).unwrap();
        perform(&mut disk, cx.io);
        assert_eq!(disk.names().count(), files, "epoch {epoch}");
        assert_eq!(visible(&disk), (1..=epoch).collect::<Vec<_>>());
    }
}

/// Whatever the time between two epochs is: by default, a record can be read within ten seconds
/// after its epoch has committed, if the commit itself takes less than two.
#[test]
fn by_default_a_committed_record_is_soon_visible() {
    for interval in [70, 300, 1_000, 4_900, 7_999, 8_000, 60_000, 3_600_000] {
        let (task, mut io) = alone();
        let mut writer = lines_sink::<u64>("out").sink(&task);
        let mut disk = ModelDisk::new(0);
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
        writer.open(&[], &mut cx).unwrap();
        for epoch in 1..=40_000 / interval + 3 {
            let wall = WallTime(interval * epoch * 1_000);
            let mut cx = SinkContext { now: Time::ZERO, wall, io: &mut io };
            writer.write(META, epoch as u64, &mut cx).unwrap();
            writer.prepare(Epoch(epoch as u64), false, &mut cx).unwrap();
            writer.commit(Epoch(epoch as u64), &mut cx).unwrap();
            perform(&mut disk, cx.io);
            let seen = visible(&disk).last().copied().unwrap_or(0) as i64;
            assert!((epoch - seen - 1) * interval < 8_000, "{interval} ms: {seen} of {epoch}");
        }
    }
}

#[test]
fn a_format_that_panics_leaves_nothing_behind() {
    let (task, mut io) = alone();
    let connector = sink::<u64>("out", |number, out| {
        out.extend_from_slice(b"half a ");
        assert_ne!(number, 2, "an unlucky number");
        out.extend_from_slice(format!("{number}\n").as_bytes());
    });
    let mut writer = connector.sink(&task);
    let mut disk = ModelDisk::new(0);
    let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
    for number in 1..=3 {
        let call = AssertUnwindSafe(|| writer.write(META, number, &mut cx));
        assert_eq!(catch_unwind(call).is_err(), number == 2);
    }
    let call = AssertUnwindSafe(|| writer.write(META, 2, &mut cx));
    assert!(catch_unwind(call).is_err());
    writer.prepare(Epoch(1), true, &mut cx).unwrap();
    writer.commit(Epoch(1), &mut cx).unwrap();
    perform(&mut disk, cx.io);
    assert_eq!(disk.content("out/part-00007-000001"), Some(&b"half a 1\nhalf a 3\n"[..]));
}

#[test]
fn writes_are_large_and_a_full_disk_is_an_error() {
    let (task, mut io) = alone();
    let mut writer = sink::<u64>("out", |_, out| out.extend([b'x'; 100])).sink(&task);
    let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
    for number in 0..WRITE_BYTES as u64 / 50 {
        writer.write(META, number, &mut cx).unwrap();
    }
    let requests = cx.io.take();
    assert_eq!(requests.len(), 1);
    let mut disk = ModelDisk::new(0);
    disk.set_room(1_000);
    let error = disk.perform(&requests[0].1).unwrap_err();
    assert_eq!(error.kind, IoErrorKind::Full);
}

#[test]
fn a_job_that_runs_at_most_once_writes_visible_files_that_no_later_attempt_touches() {
    let mut disk = ModelDisk::new(1);
    let mut begin = |attempt: u64, restored: u64, pending: &[Pending], numbers: [u64; 2]| {
        let (app, name, attempt) = ("app".to_owned(), "sink".to_owned(), Attempt(attempt));
        let task = SinkTask { app, name, index: 0, parallelism: 1, attempt };
        let mut writer = connector().sink_at_most_once(&task);
        writer.check(pending, Epoch(restored), &mut disk).expect("the files are its own");
        let mut io = IoQueue::default();
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
        writer.open(pending, &mut cx).unwrap();
        for number in numbers {
            writer.write(META, number, &mut cx).unwrap();
            writer.idle(&mut cx);
        }
        let mut requests = cx.io.take();
        assert_eq!(requests.is_empty(), restored == 0, "only the first epoch is waited for");
        let state = writer.prepare(Epoch(restored + 1), false, &mut cx).unwrap();
        requests.extend(cx.io.take());
        for (_, request) in requests {
            disk.perform(&request).unwrap();
        }
        disk.crash();
        (visible(&disk), [Pending { index: 0, bytes: state, objects: Vec::new() }])
    };
    let (seen, first) = begin(1, 0, &[], [1, 2]);
    assert_eq!(seen, [1, 2]);
    let (seen, _) = begin(2, 1, &first, [3, 4]);
    assert_eq!(seen, [1, 2, 3, 4]);
    // This attempt goes back to the same epoch.
    let (seen, second) = begin(3, 1, &first, [5, 6]);
    assert_eq!(seen, [1, 2, 3, 4, 5, 6]);
    let found = written([&*second[0].bytes], &mut disk).unwrap();
    assert_eq!(found.visible.len(), 3, "`--fresh` finds all of them: {found:?}");
}
