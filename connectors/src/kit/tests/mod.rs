//! The checks catch planted bugs, and a sink keeps its bounds. The scenario `kit` of the simulator
//! tests the protocol with faults.

mod lineage;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use gear_core::api::Connection;
use gear_core::api::record::Meta;
use gear_core::api::sink::{
    Answered, IoQueue, ObjectRequest, Pending, Sink as _, SinkConnector as _, SinkContext, SinkTask,
};
use gear_core::api::source::{
    Advance, Partition, Source as _, SourceConnector as _, SourceContext,
};
use gear_core::effect::{Blob, IoRequest};
use gear_core::id::{Attempt, Epoch};
use gear_core::time::{EventTime, Time, WallTime, seconds};
use tokio::task::yield_now;

use super::*;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Bug {
    #[default]
    None,
    IgnoresMark,
    RandomName,
    MarksLater,
    MarksFirst,
    OneMarkForAll,
    LooksForFile,
    IgnoresOtherId,
    ConfirmsEarly,
    ReadsPositionAgain,
    Away,
}

#[derive(Default)]
struct Books {
    marks: BTreeMap<String, u64>,
    files: BTreeMap<String, Vec<u8>>,
    log: Vec<u64>,
    forgotten: usize,
    id: Option<String>,
    /// The ids that checks and deliveries have got.
    expected: Vec<Option<String>>,
}

#[derive(Clone, Default)]
struct Server(Arc<Mutex<Books>>, Bug);

impl Server {
    fn books(&self) -> std::sync::MutexGuard<'_, Books> {
        self.0.lock().unwrap()
    }

    fn numbers(&self) -> Vec<u64> {
        let bytes = self.books().files.values().flatten().copied().collect::<Vec<_>>();
        bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect()
    }
}

impl Writer for Server {
    type In = u64;

    fn place(&self) -> String {
        "books".into()
    }

    fn encode(&self, number: &u64, out: &mut Vec<u8>) -> Result<(), Refused> {
        out.extend(number.to_le_bytes());
        if *number == u64::MAX { Err("it is too large".into()) } else { Ok(()) }
    }

    async fn identify(&self, known: Known<'_>) -> Result<Option<String>, Failure> {
        self.books().expected.push(known.output_id.map(String::from));
        let id = self.books().id.clone();
        let is_other = known.output_id.zip(id.as_deref()).is_some_and(|(known, id)| known != id);
        if is_other && self.1 != Bug::IgnoresOtherId {
            return Err(Failure::stop("these are other books"));
        }
        Ok(id)
    }

    async fn deliver(&self, batch: &Batch<'_>) -> Result<(), Failure> {
        self.books().expected.push(batch.output_id().map(String::from));
        let writer = if self.1 == Bug::OneMarkForAll { String::new() } else { batch.writer() };
        let is_new = || self.books().marks.get(&writer).is_none_or(|mark| *mark < batch.number());
        let mark = |books: &mut Books| _ = books.marks.insert(writer.clone(), batch.number());
        let append =
            |books: &mut Books| books.files.entry(batch.id()).or_default().extend(batch.bytes());
        yield_now().await;
        match self.1 {
            Bug::Away => return Err("no route".into()),
            Bug::IgnoresMark => append(&mut self.books()),
            Bug::LooksForFile => _ = self.books().files.insert(batch.id(), batch.bytes().to_vec()),
            Bug::RandomName => {
                let mut books = self.books();
                let name = books.files.len().to_string();
                books.files.insert(name, batch.bytes().to_vec());
            }
            Bug::MarksLater | Bug::MarksFirst if is_new() => {
                let steps: [&dyn Fn(&mut Books); 2] = [&append, &mark];
                let first = usize::from(self.1 == Bug::MarksFirst);
                steps[first](&mut self.books());
                yield_now().await;
                steps[1 - first](&mut self.books());
            }
            Bug::MarksLater | Bug::MarksFirst => {}
            _ => {
                let mut books = self.books();
                if books.marks.get(&writer).is_none_or(|mark| *mark < batch.number()) {
                    append(&mut books);
                    mark(&mut books);
                }
            }
        }
        yield_now().await;
        Ok(())
    }
}

impl Reader for Server {
    type Out = u64;
    type Position = usize;

    async fn read(
        &self,
        _: &str,
        after: Option<usize>,
        out: &mut Output<Self>,
    ) -> Result<(), Failure> {
        let behind = usize::from(self.1 != Bug::ReadsPositionAgain);
        let mut next = after.map_or(0, |after| after + behind).max(self.books().forgotten);
        loop {
            let Some(number) = self.books().log.get(next).copied() else {
                tokio::time::sleep(std::time::Duration::from_millis(5)).await;
                continue;
            };
            out.push(next, number).await;
            next += 1;
            if self.1 == Bug::ConfirmsEarly {
                self.books().forgotten = next;
            }
        }
    }

    async fn release(&self, _: &str, position: usize) -> Result<(), Failure> {
        self.books().forgotten = position + 1;
        Ok(())
    }
}

fn complaint(check: impl FnOnce()) -> String {
    let panic = std::panic::catch_unwind(std::panic::AssertUnwindSafe(check)).unwrap_err();
    *panic.downcast().unwrap()
}

fn check_writer(bug: Bug) {
    let server = Server(Arc::default(), bug);
    check_sink(|| server.clone(), |number| number, async || server.numbers());
}

fn check_reader(bug: Bug) -> Server {
    let server = Server(Arc::default(), bug);
    check_source(|| server.clone(), async |numbers| server.books().log.extend(numbers), |it| *it);
    server
}

#[test]
fn the_check_of_a_sink_finds_each_planted_bug_and_says_what_has_shown_it() {
    check_writer(Bug::None);
    for (bug, after, what) in [
        (Bug::IgnoresMark, "a lost answer", "doubled"),
        (Bug::RandomName, "a lost answer", "doubled"),
        (Bug::MarksLater, "a kill", "doubled"),
        (Bug::MarksFirst, "a kill", "lost"),
        (Bug::OneMarkForAll, "deliveries of several tasks", "lost"),
    ] {
        let said = complaint(|| check_writer(bug));
        assert!(said.starts_with(&format!("after {after}")) && said.contains(what), "{said}");
    }
}

#[test]
fn the_checks_find_a_writer_that_trusts_its_output_to_be_as_it_left_it() {
    let server = |bug, id: Option<&str>| {
        Server(Arc::new(Mutex::new(Books { id: id.map(Into::into), ..Books::default() })), bug)
    };
    let check = |it: Server| check_sink(|| it.clone(), |number| number, async || it.numbers());
    check(server(Bug::None, Some("10")));
    let said = complaint(|| check(server(Bug::IgnoresOtherId, Some("10"))));
    assert!(said.contains("whose output was replaced"), "{said}");

    let check = |it: Server, change: fn(&mut Books)| {
        let remove_all = async || change(&mut it.books());
        check_changed_sink(|| it.clone(), |number| number, async || it.numbers(), remove_all);
    };
    check(server(Bug::None, None), |books| books.files.clear());
    check(server(Bug::None, Some("1")), |it| {
        *it = Books { id: Some("2".into()), ..Books::default() }
    });
    let said = complaint(|| check(server(Bug::LooksForFile, None), |books| books.files.clear()));
    assert!(said.contains("had been removed, 10 records are doubled"), "{said}");
}

#[test]
fn the_check_of_a_source_releases_records_and_finds_a_position_that_is_read_again() {
    assert_eq!(check_reader(Bug::None).books().forgotten, 1_500);
    assert!(complaint(|| drop(check_reader(Bug::ReadsPositionAgain))).contains("doubled"));
}

#[test]
fn the_check_of_a_source_finds_a_position_that_is_confirmed_too_early() {
    assert!(complaint(|| drop(check_reader(Bug::ConfirmsEarly))).contains("lost"));
}

/// A task of a sink, with its checkpoint store and its driver.
struct Task<W = Server> {
    writer: KitWriter<W>,
    connection: Box<dyn Connection>,
    io: IoQueue,
    store: BTreeMap<String, Blob>,
    now: Time,
}

impl<W: Writer<In = u64>> Task<W> {
    fn new(sink: &KitSink<W>) -> Self {
        let (app, name) = ("app".into(), "out".into());
        let task = SinkTask { app, name, index: 0, parallelism: 1, attempt: Attempt(1) };
        let connection = sink.driver().unwrap().connect().unwrap();
        let (io, store) = (IoQueue::default(), BTreeMap::new());
        Self { writer: sink.sink(&task), connection, io, store, now: Time::ZERO }
    }

    /// Calls the writer, and then carries out what is due.
    fn call<T>(&mut self, call: impl FnOnce(&mut KitWriter<W>, &mut SinkContext<'_>) -> T) -> T {
        let Self { writer, connection, io, store, now } = self;
        let cx = &mut SinkContext { now: *now, wall: WallTime(now.0 as i64 / 1_000), io };
        let result = call(writer, cx);
        loop {
            cx.io.resume(*now);
            let stored = cx.io.take_objects().into_iter().map(|(token, request)| match request {
                ObjectRequest::Fetch(object) => (token, Ok(store[&object.name].to_vec())),
                ObjectRequest::Keep(object, bytes) => {
                    store.insert(object.name, bytes);
                    (token, Ok(Vec::new()))
                }
            });
            let called = cx.io.take().into_iter().map(|(token, request)| match request {
                IoRequest::Call { command, body, .. } => (token, connection.call(&command, &body)),
                _ => unreachable!(),
            });
            let answers: Vec<_> = stored.chain(called).collect();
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

    /// Writes numbers, and commits their epoch a second later.
    fn epoch(&mut self, epoch: u64, numbers: impl IntoIterator<Item = u64>) -> Pending {
        let meta = Meta { at: EventTime::MIN, partition: 0 };
        for number in numbers {
            self.call(|writer, cx| writer.write(meta, number, cx)).unwrap();
        }
        self.now = self.now + seconds(1);
        let (bytes, objects) = self.call(|writer, cx| {
            (writer.prepare(Epoch(epoch), false, cx).unwrap(), writer.objects())
        });
        self.call(|writer, cx| writer.commit(Epoch(epoch), cx)).unwrap();
        Pending { index: 0, bytes, objects }
    }
}

#[test]
fn a_batch_spans_epochs_and_has_no_record_that_was_refused() {
    let server = Server::default();
    let mut task = Task::new(&sink(server.clone()).batch_after(seconds(5)));
    task.call(|writer, cx| writer.open(&[], cx)).unwrap();
    for epoch in 1..=5 {
        assert!(server.numbers().is_empty());
        task.epoch(epoch, (10 * epoch..10 * epoch + 10).chain([u64::MAX]));
    }
    assert_eq!(server.numbers(), (10..60).collect::<Vec<_>>());
    assert_eq!(server.books().files.len(), 1);
}

#[test]
fn while_the_server_is_away_epochs_go_on_in_bounded_memory_until_too_much_waits() {
    let mut task = Task::new(&sink(Server(Arc::default(), Bug::Away)));
    task.call(|writer, cx| writer.open(&[], cx)).unwrap();
    let mut last = None;
    for epoch in 1..=2_001 {
        assert!(task.writer.has_room() && task.io.is_done(task.io.mark()), "epoch {epoch}");
        last = Some(task.epoch(epoch, [epoch]));
    }
    assert!(!task.writer.has_room() && task.writer.waiting().allocated < 200);
    let warnings = task.io.take_warnings();
    assert!(warnings.len() <= 34 && warnings[0].starts_with("books: no route"), "{warnings:?}");

    // The next start delivers all of it before it takes a record.
    let server = Server::default();
    let mut next = Task { store: task.store, ..Task::new(&sink(server.clone())) };
    next.call(|writer, cx| {
        writer.open(last.as_slice(), cx).unwrap();
        assert!(!writer.is_open());
    });
    assert!(next.writer.is_open() && server.numbers().len() == 2_001);
}

#[test]
fn a_batch_ends_early_if_it_would_not_fit_into_the_memory() {
    let (server, count) = (Server::default(), 1_200_000);
    let mut task = Task::new(&sink(server.clone()).batch_bytes(1 << 30).batch_after(seconds(9)));
    task.io.set_memory(18 << 20);
    task.call(|writer, cx| writer.open(&[], cx)).unwrap();
    let meta = Meta { at: EventTime::MIN, partition: 0 };
    task.call(|writer, cx| (0..count).try_for_each(|it| writer.write(meta, it, cx))).unwrap();
    (1..=10).for_each(|epoch| drop(task.epoch(epoch, [])));
    assert_eq!(server.numbers().len() as u64, count);
    assert_eq!(server.books().files.len(), 2);
    let warnings = task.io.take_warnings();
    assert!(warnings.len() == 1 && warnings[0].contains("end at about 6 MiB"), "{warnings:?}");
}

#[test]
fn a_savepoint_hands_on_only_what_is_not_delivered_and_only_for_the_same_place() {
    let server = Server::default();
    let connector = sink(server.clone()).batch_bytes(16).batch_after(seconds(60));
    let mut task = Task::new(&connector);
    task.call(|writer, cx| writer.open(&[], cx)).unwrap();
    let saved = task.epoch(1, [1, 2, 3]);
    let bytes = connector.inherit(&saved.bytes, true).unwrap().unwrap();
    *server.books() = Books::default();
    let mut next = Task { store: task.store, ..Task::new(&connector) };
    next.call(|writer, cx| writer.open(&[Pending { bytes, ..saved.clone() }], cx)).unwrap();
    next.epoch(2, []);
    assert_eq!(server.numbers(), [3]);

    let mut state = sink::state::SinkState::decode(&saved.bytes).unwrap();
    state.place = "elsewhere".into();
    let bytes = state.encode().unwrap();
    assert_eq!(connector.inherit(&bytes, false), Ok(None));
    let opened = Task::new(&connector).call(|it, cx| it.open(&[Pending { bytes, ..saved }], cx));
    assert!(opened.unwrap_err().contains("committed output for `elsewhere`"));
}

#[test]
fn a_restart_knows_the_id_of_its_output_or_that_it_has_none() {
    for id in [None, Some("é\n1".to_owned())] {
        let server = Server::default();
        server.books().id.clone_from(&id);
        let mut task = Task::new(&sink(server.clone()));
        task.call(|writer, cx| writer.open(&[], cx)).unwrap();
        let saved = task.epoch(1, [1]);
        assert_eq!(saved.bytes[1], 4, "both are written in the newest version");
        let mut next = Task { store: task.store, ..Task::new(&sink(server.clone())) };
        next.call(|writer, cx| writer.open(&[saved], cx)).unwrap();
        assert_eq!(server.books().expected, [None, id.clone(), id.clone(), id]);
        assert!(next.io.take_warnings().is_empty());
    }
}

#[test]
fn the_id_of_an_output_is_also_expected_at_another_place() {
    let server = Server::default();
    server.books().id = Some("first".into());
    let mut task = Task::new(&sink(server.clone()));
    task.call(|writer, cx| writer.open(&[], cx)).unwrap();
    let mut saved = task.epoch(1, []);
    let mut state = sink::state::SinkState::decode(&saved.bytes).unwrap();
    state.place = "elsewhere".into();
    saved.bytes = state.encode().unwrap();
    Task::new(&sink(server.clone())).call(|writer, cx| writer.open(&[saved], cx)).unwrap();
    assert_eq!(server.books().expected, [None, Some("first".into())]);
}

/// Hands its reporter out, and pushes without an end.
#[derive(Clone, Default)]
struct Endless(Arc<Mutex<Option<Reporter>>>);

impl Reader for Endless {
    type Out = u64;
    type Position = ();

    async fn read(&self, _: &str, _: Option<()>, out: &mut Output<Self>) -> Result<(), Failure> {
        *self.0.lock().unwrap() = Some(out.reporter().clone());
        loop {
            out.push((), 7).await;
        }
    }
}

#[test]
fn metrics_and_warnings_of_a_reader_arrive_while_the_job_takes_no_records() {
    let (reader, mut disk) = (Endless::default(), crate::model::ModelDisk::new(0));
    let mut task = source(reader.clone()).source();
    let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
    task.open(&[Partition { name: "all".into(), position: None, done: false }], cx).unwrap();
    assert_eq!(task.advance(cx), Ok(Advance::Record));
    let reporter = reader.0.lock().unwrap().take().unwrap();
    reporter.gauge("lag_records", 9);
    reporter.warn("it is late");
    assert_eq!(task.figures()[0].value, 9);
    assert_eq!([task.notice(), task.notice()], [Some("it is late".into()), None]);
}
