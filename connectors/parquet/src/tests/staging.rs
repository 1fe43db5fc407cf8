//! A task of the sink stages blocks and rows, and may crash in the middle of a block.

use gear_connectors::files::FilesWriter;
use gear_connectors::internal::BLOCK_ROWS;
use gear_core::api::sink::{
    Answered, IoQueue, ObjectRequest, Pending, Sink as _, SinkConnector as _, SinkContext, SinkTask,
};
use gear_core::effect::Blob;
use gear_core::id::{Attempt, Epoch, ProcessorId, TaskId, Token};
use gear_core::time::seconds;

use super::*;

const BLOCK: u64 = BLOCK_ROWS as u64;

/// What outlasts a crash.
struct Outside {
    disk: ModelDisk,
    store: BTreeMap<String, Blob>,
    saved: Option<Pending>,
    epoch: u64,
}

struct Task<'a> {
    writer: FilesWriter<(u64, u8)>,
    io: IoQueue,
    outside: &'a mut Outside,
}

impl Outside {
    fn new() -> Self {
        Self { disk: ModelDisk::new(0), store: BTreeMap::new(), saved: None, epoch: 0 }
    }

    fn start(&mut self, sink: &FilesSink<(u64, u8)>, memory: usize) -> Task<'_> {
        let (app, name, attempt) = ("app".into(), "out".into(), Attempt(self.epoch));
        let writer = sink.sink(&SinkTask { app, name, index: 0, parallelism: 1, attempt });
        let mut io = IoQueue::new(Token(0), format!("{}/", self.epoch), Epoch(self.epoch));
        io.set_memory(memory);
        let (saved, mut task) = (self.saved.clone(), Task { writer, io, outside: self });
        task.call(|writer, cx| writer.open(saved.as_slice(), cx)).unwrap();
        task
    }

    /// The ids in each file, in the order of the files.
    fn files(&self) -> Vec<Vec<u64>> {
        let id =
            |line: &str| serde_json::from_str::<serde_json::Value>(line).unwrap()["f0"].as_u64();
        let ids = |text: &str| Vec::from_iter(text.lines().filter_map(id));
        let mut files = Vec::from_iter(self.disk.visible("out").map(|(_, text)| ids(&text)));
        files.sort();
        files
    }

    fn version_of_layout(&self) -> u8 {
        let state = &self.saved.as_ref().unwrap().bytes;
        state.windows(2).find(|it| it[0] == b'W').unwrap()[1]
    }
}

impl Task<'_> {
    /// Calls the sink, and carries out its requests.
    fn call<T>(
        &mut self,
        call: impl FnOnce(&mut FilesWriter<(u64, u8)>, &mut SinkContext<'_>) -> T,
    ) -> T {
        let Self { writer, io, outside: Outside { disk, store, epoch, .. } } = self;
        let cx =
            &mut SinkContext { now: Time::ZERO, wall: WallTime(*epoch as i64 * 1_000_000), io };
        let (result, task) = (call(writer, cx), TaskId { processor: ProcessorId(0), index: 0 });
        loop {
            cx.io.resume(Time::ZERO);
            let stored = cx.io.take_objects().into_iter().map(|(token, request)| match request {
                ObjectRequest::Fetch(object) => (token, Ok(store[&object.name].to_vec())),
                ObjectRequest::Keep(object, bytes) => {
                    store.insert(object.name, bytes);
                    (token, Ok(Vec::new()))
                }
            });
            let called =
                cx.io.take().into_iter().map(|(it, call)| (it, disk.answer(0, task, &call)));
            let answers = Vec::from_iter(stored.chain(called));
            if answers.is_empty() {
                return result;
            }
            for (token, answer) in answers {
                match writer.answered(token, answer, cx).unwrap() {
                    Answered::Done => _ = cx.io.done(token),
                    Answered::Again { request, at } => cx.io.again(token, request, at),
                }
            }
        }
    }

    fn write(&mut self, ids: std::ops::Range<u64>) {
        self.call(|writer, cx| ids.for_each(|id| assert!(writer.write_ref(&(id, id as u8), cx))));
    }

    fn epoch(&mut self, ids: std::ops::Range<u64>, is_last: bool) {
        self.write(ids);
        self.outside.epoch += 1;
        let epoch = Epoch(self.outside.epoch);
        let (bytes, objects) =
            self.call(|writer, cx| (writer.prepare(epoch, is_last, cx).unwrap(), writer.objects()));
        self.outside.saved = Some(Pending { index: 0, bytes, objects });
        self.call(|writer, cx| writer.commit(epoch, cx)).unwrap();
    }
}

#[test]
fn barriers_and_crashes_inside_blocks_lose_and_double_nothing() {
    for seed in 0..3 {
        let (mut random, mut outside, mut next) = (SplitMix(seed), Outside::new(), 0);
        let sink = parquet("out")
            .roll_after(seconds(4))
            .roll_bytes([u64::MAX, 100_000][seed as usize % 2]);
        for start in 0..3 {
            let mut task = outside.start(&sink, usize::MAX);
            for _ in 0..2 + random.below(4) {
                let count = [0, 3, 3, BLOCK - 3, BLOCK + 500][random.below(5) as usize];
                task.epoch(next..next + count, false);
                next += count;
            }
            match start {
                2 => task.epoch(0..0, true),
                _ => task.write(next..next + BLOCK),
            }
        }
        assert!(outside.files().concat().into_iter().eq(0..next), "{seed}");
    }
}

#[test]
fn a_file_ends_by_the_bytes_of_its_rows_and_has_no_blocks_if_it_is_short_or_memory_is() {
    // With its length, each of these rows has 8 or 9 bytes.
    let (sink, ids) = (parquet("out").roll_bytes(17 * BLOCK + 1), 20_000..20_000 + 3 * BLOCK);
    let run = |ids, memory| {
        let mut outside = Outside::new();
        outside.start(&sink, memory).epoch(ids, true);
        (outside.version_of_layout(), outside.files())
    };
    let ((version, files), short_of_memory) =
        (run(ids.clone(), usize::MAX), run(ids.clone(), 200_000));
    assert!(
        version == 2
            && files.len() == 2
            && files[0].len().abs_diff(2 * BLOCK_ROWS) < BLOCK_ROWS / 4
    );
    assert!(short_of_memory.0 == 1 && short_of_memory.1.concat().into_iter().eq(ids));
    assert_eq!(run(0..3, usize::MAX), (1, vec![vec![0, 1, 2]]));
}
