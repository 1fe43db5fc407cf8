//! Tests that a [`Writer`] delivers each batch once.

use std::pin::pin;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use gear_core::api::Owned;
use gear_core::id::Epoch;

use super::{PATIENCE, assert_once};
use crate::kit::call;
use crate::kit::sink::batch::BatchId;
use crate::kit::{Batch, Failure, Known, Writer};
use crate::random::mix;
use crate::runtime::{wait_until, within};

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
/// # Panics
/// If a record is lost or doubled. The message says after what.
#[track_caller]
pub fn check_sink<W: Writer<In: Owned>>(
    new: impl Fn() -> W,
    record: impl Fn(u64) -> W::In,
    read_back: impl AsyncFn() -> Vec<u64>,
) {
    let new = || Arc::new(within(&new));
    let clock = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as u64;
    let mut tasks = (0..).map(|index| BatchId {
        index,
        start: mix(clock + u64::from(index)),
        number: 0,
        epoch: Epoch(0),
    });
    let mut task = || tasks.next().expect("numbers do not end");
    let (writer, mut first, written) = (new(), task(), std::cell::Cell::new(0));
    let output_id = retry(|| writer.identify(Known::default()));
    let seal = |task: &mut BatchId, count: u64| {
        (task.number, task.epoch) = (task.number + 1, task.epoch.next());
        let mut bytes = Vec::new();
        for number in written.replace(written.get() + count)..written.get() {
            let encoded = writer.encode(&record(number), &mut bytes);
            encoded
                .unwrap_or_else(|refused| panic!("record {number} is refused: {}", refused.reason));
        }
        Sealed { id: *task, layout: writer.layout(), bytes, output_id: output_id.clone() }
    };
    let compare = |after: &str| {
        let found = call(PATIENCE, async { Ok(read_back().await) });
        let found = found.unwrap_or_else(|failure| panic!("reading back has failed: {failure}"));
        assert_once(after, 0..written.get(), &found);
    };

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
    retry(|| writer.identify(Known { is_restored: true, output_id: output_id.as_deref() }));
    oldest.deliver(&*writer);
    seal(&mut again, RECORDS).deliver(&*writer);
    compare("a start from a savepoint, which repeats an old batch and counts from 1 again");
}

/// Makes a call until it succeeds, as the kit does.
fn retry<T, F: Future<Output = Result<T, Failure>>>(attempt: impl Fn() -> F) -> T {
    let began = Instant::now();
    loop {
        let failure = match call(PATIENCE, async { attempt().await }) {
            Ok(value) => return value,
            Err(failure) => failure,
        };
        assert!(!failure.is_final() && began.elapsed() < PATIENCE, "a call has failed: {failure}");
        thread::sleep(RETRY_PAUSE);
    }
}

struct Sealed {
    id: BatchId,
    layout: Vec<u8>,
    bytes: Vec<u8>,
    output_id: Option<String>,
}

impl Sealed {
    fn batch(&self) -> Batch<'_> {
        let Self { id, layout, bytes, output_id } = self;
        Batch { id: *id, layout, bytes, output_id: output_id.as_deref(), memory: None }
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
