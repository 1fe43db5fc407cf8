//! Tests that a [`Writer`] delivers each batch once.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use gear_core::api::Owned;
use gear_core::id::Epoch;

use super::{PATIENCE, assert_once};
use crate::common::random::mix;
use crate::common::runtime::{wait_until, within};
use crate::kit::call;
use crate::kit::sink::batch::BatchId;
use crate::kit::{Batch, Failure, Known, Writer};

/// Records of a usual batch, and of a large one.
const RECORDS: u64 = 10;
const MANY_RECORDS: u64 = 5_000;
/// A delivery is interrupted at each of its first waits, up to this many.
const WAITS_MAX: usize = 12;
/// How long a process stays paused at most: its successor may be waiting for a lock that it holds.
const PAUSE_MAX: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Tests a writer against its server, which must have no records yet.
///
/// `new` makes the writer of a new process. `record` makes the record with a number, and
/// `read_back` returns the numbers of all records that the server's readers see. They are compared
/// after a lost answer, after a kill and a pause at each `.await` of a delivery, with several tasks
/// at once, and after a start from a savepoint.
///
/// It also asks whether the writer *checks before it goes on*. If [`Writer::identify`] returns an
/// id, a start that remembers another one has to stop or to warn. What else can happen to an output
/// while the job is down only you know: test that with [`check_changed_sink`].
///
/// # Panics
/// If a record is lost or doubled. The message says after what.
#[track_caller]
pub fn check_sink<W: Writer<In: Owned>>(
    new: impl Fn() -> W,
    record: impl Fn(u64) -> W::In,
    read_back: impl AsyncFn() -> Vec<u64>,
) {
    let new = || Arc::new(within(&new));
    let mut tasks = (0..).map(first_batch);
    let mut task = || tasks.next().expect("numbers do not end");
    let (writer, mut first, written) = (new(), task(), std::cell::Cell::new(0));
    let output_id = retry(|| writer.identify(Known::default()));
    let seal = |task: &mut BatchId, count: u64| {
        let numbers = written.replace(written.get() + count)..written.get();
        SealedBatch::next(task, &*writer, numbers.map(|it| (it, record(it))), output_id.clone())
    };
    let compare = |after: &str| assert_once(after, 0..written.get(), &read(&read_back));

    let oldest = seal(&mut first, RECORDS);
    oldest.deliver(&*writer);
    seal(&mut first, MANY_RECORDS).deliver(&*writer);
    compare("deliveries without a failure");

    let batch = seal(&mut first, RECORDS);
    batch.deliver(&*writer);
    batch.deliver(&*writer);
    compare("a lost answer, which makes the kit deliver a batch again");

    for waits in 1..=WAITS_MAX {
        let batch = seal(&mut first, RECORDS);
        let has_ended = batch.interrupt(&*new(), waits, || false);
        batch.deliver(&*new());
        compare("a kill during a delivery, which a new process repeats");

        let (batch, next) = (seal(&mut first, RECORDS), seal(&mut first, RECORDS));
        batch.overtake(&*new(), waits - 1, &*new(), &next);
        compare("a pause of an old process, which goes on when its successor is a batch ahead");
        if has_ended {
            break;
        }
    }

    let mut others = [task(), task(), task()];
    let batches = others.each_mut().map(|task| [(); 3].map(|()| seal(task, RECORDS)));
    thread::scope(|scope| {
        for batches in batches.iter().chain(&batches) {
            let writer = new();
            scope.spawn(move || batches.iter().for_each(|batch| batch.deliver(&*writer)));
        }
    });
    compare("deliveries of several tasks at once, each of which runs twice");

    let (writer, mut again) = (new(), BatchId { index: first.index, ..task() });
    retry(|| {
        writer.identify(Known {
            is_restored: true,
            output_id: output_id.as_deref(),
            ..Known::default()
        })
    });
    oldest.deliver(&*writer);
    seal(&mut again, RECORDS).deliver(&*writer);
    compare("a start from a savepoint, which repeats an old batch and counts from 1 again");

    if let Some(mut other) = output_id.clone() {
        // The id keeps its form, such as that of a UUID.
        let last = other.pop();
        other.push(if last == Some('0') { '1' } else { '0' });
        let (writer, known) =
            (new(), Known { is_restored: true, output_id: Some(&other), ..Known::default() });
        let is_noticed = unless_stopped(|| writer.identify(known)).is_none()
            || !writer.take_warnings().is_empty();
        assert!(is_noticed, "after a start whose output was replaced, the id `{other}` is ignored");
    }
}

/// Tests what a writer does if its output has changed while the job was down. The server must have
/// no records yet, and the first three arguments are those of [`check_sink`].
///
/// `remove_all` takes all records away as people do: it moves the files, or empties or drops the
/// table. A new process then repeats the last batch. It has to return [`Failure::stop`], or to go
/// on exactly: the readers have had that batch, and get only the next one.
///
/// # Panics
/// If a record is lost or comes again.
#[track_caller]
pub fn check_changed_sink<W: Writer<In: Owned>>(
    new: impl Fn() -> W,
    record: impl Fn(u64) -> W::In,
    read_back: impl AsyncFn() -> Vec<u64>,
    remove_all: impl AsyncFn(),
) {
    let records = |numbers: Range<u64>| numbers.map(|number| (number, record(number)));
    let (writer, mut task) = (within(&new), first_batch(0));
    let output_id = retry(|| writer.identify(Known::default()));
    let repeated = SealedBatch::next(&mut task, &writer, records(0..RECORDS), output_id.clone());
    repeated.deliver(&writer);
    assert_once("a delivery without a failure", 0..RECORDS, &read(&read_back));
    read(&remove_all);

    let (writer, later) = (within(&new), RECORDS..2 * RECORDS);
    let known = Known { is_restored: true, output_id: output_id.as_deref(), ..Known::default() };
    let Some(output_id) = unless_stopped(|| writer.identify(known)) else { return };
    let next = SealedBatch::next(&mut first_batch(0), &writer, records(later.clone()), output_id);
    for batch in [repeated.batch(), next.batch()] {
        if unless_stopped(|| writer.deliver(&batch)).is_none() {
            return;
        }
    }
    assert_once("a start whose records had been removed", later, &read(&read_back));
}

/// What a task that has just started counts its batches from.
fn first_batch(index: u32) -> BatchId {
    let clock = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as u64;
    BatchId { index, start: mix(clock + u64::from(index)), number: 0, epoch: Epoch(0) }
}

/// Calls a function of the test.
fn read<T>(function: &impl AsyncFn() -> T) -> T {
    let result = call(PATIENCE, async { Ok(function().await) });
    result.unwrap_or_else(|failure| panic!("a function of the test has failed: {failure}"))
}

/// Makes a call until it succeeds, as the kit does.
fn retry<T, F: Future<Output = Result<T, Failure>>>(attempt: impl Fn() -> F) -> T {
    until_final(attempt).unwrap_or_else(|failure| panic!("a call has failed: {failure}"))
}

/// The same for a call that may stop the job.
fn unless_stopped<T, F: Future<Output = Result<T, Failure>>>(attempt: impl Fn() -> F) -> Option<T> {
    until_final(attempt).ok()
}

fn until_final<T, F: Future<Output = Result<T, Failure>>>(
    attempt: impl Fn() -> F,
) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        match call(PATIENCE, async { attempt().await }) {
            Err(failure) if !failure.is_final() => {
                assert!(began.elapsed() < PATIENCE, "a call has failed: {failure}");
            }
            result => return result,
        }
        thread::sleep(RETRY_PAUSE);
    }
}

struct SealedBatch {
    id: BatchId,
    layout: Vec<u8>,
    bytes: Vec<u8>,
    output_id: Option<String>,
}

impl SealedBatch {
    /// The next batch of a task, with these numbered records.
    fn next<W: Writer<In: Owned>>(
        task: &mut BatchId,
        writer: &W,
        records: impl Iterator<Item = (u64, W::In)>,
        output_id: Option<String>,
    ) -> Self {
        (task.number, task.epoch) = (task.number + 1, task.epoch.next());
        let mut bytes = Vec::new();
        for (number, record) in records {
            let encoded = writer.encode(&record, &mut bytes);
            encoded.unwrap_or_else(|it| panic!("record {number} is refused: {}", it.reason));
        }
        Self { id: *task, layout: writer.layout(), bytes, output_id }
    }

    fn batch(&self) -> Batch<'_> {
        let Self { id, layout, bytes, output_id } = self;
        let output_id = output_id.as_deref();
        Batch { id: *id, layout, bytes, output_id, memory: None, link: None, job: "" }
    }

    fn deliver(&self, writer: &impl Writer) {
        let batch = self.batch();
        retry(|| writer.deliver(&batch));
    }

    /// Delivers until the writer waits for the `waits`-th time. Then calls `paused`, and continues
    /// only if that returns true. True if the delivery had ended before.
    fn interrupt(&self, writer: &impl Writer, waits: usize, paused: impl FnOnce() -> bool) -> bool {
        within(|| {
            let (batch, mut left) = (self.batch(), waits);
            let mut delivery = pin!(writer.deliver(&batch));
            let counted = std::future::poll_fn(|context| {
                if left > 0 && delivery.as_mut().poll(context).is_ready() {
                    return true.into();
                }
                left = left.saturating_sub(1);
                if left == 0 { false.into() } else { std::task::Poll::Pending }
            });
            let has_ended = wait_until(pin!(counted), Instant::now() + PATIENCE) == Some(true);
            if paused() && !has_ended {
                // The job does not hear the answer of an old process.
                let _ = wait_until(delivery, Instant::now() + PATIENCE);
            }
            has_ended
        })
    }

    /// Pauses a delivery by `old`, while `new` delivers this batch and the next one.
    fn overtake<W: Writer>(&self, old: &W, waits: usize, new: &W, next: &Self) {
        thread::scope(|scope| {
            self.interrupt(old, waits, || {
                let successor = scope.spawn(|| [self, next].map(|batch| batch.deliver(new)));
                let began = Instant::now();
                while !successor.is_finished() && began.elapsed() < PAUSE_MAX {
                    thread::sleep(Duration::from_millis(1));
                }
                true
            });
        });
    }
}
