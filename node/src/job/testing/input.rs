//! The input that a test pushes into a job.

use std::marker::PhantomData;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gear_core::api::source::{Advance, Source, SourceConnector, SourceContext};
use gear_core::api::{Files, Record};
use gear_core::clock::{WatermarkGenerator, Watermarks};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::dataplane::stand_in::EncodedRecord;
use gear_core::dsl::SourceStandIn;
use gear_core::effect::IoError;
use gear_core::protocol::message::Partition;
use gear_core::time::{Duration, EventTime};

/// The only partition of an input.
const PARTITION: &str = "input";

/// Records and watermarks that a test pushes and that a job reads through [`input`].
///
/// A crash loses none of them: the job reads everything after its last epoch again. Clones share
/// the same input.
pub struct Input<T: Record> {
    shared: Arc<Shared>,
    types: PhantomData<fn() -> T>,
}

#[derive(Default)]
struct Shared {
    log: Mutex<Log>,
    /// The watermark that the reader has passed.
    watermark: AtomicI64,
}

#[derive(Default)]
struct Log {
    events: Vec<Event>,
    ended: bool,
}

#[derive(Clone)]
enum Event {
    Record(EventTime, Vec<u8>),
    Malformed(Vec<u8>, String),
    Watermark(EventTime),
}

impl Shared {
    fn log(&self) -> MutexGuard<'_, Log> {
        // A panic cannot leave a change half done, because each change is a single step.
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: Record> Input<T> {
    /// An empty input.
    #[must_use]
    pub fn new() -> Self {
        let watermark = AtomicI64::new(EventTime::MIN.0);
        Self { shared: Arc::new(Shared { log: Mutex::default(), watermark }), types: PhantomData }
    }

    /// Pushes a record with its event time; use [`EventTime::MIN`] for a record without one.
    pub fn push(&self, record: T::View<'_>, at: EventTime) {
        let mut bytes = Vec::new();
        T::encode(&record, &mut bytes);
        self.shared.log().events.push(Event::Record(at, bytes));
    }

    /// Pushes bytes that are not a record: the source quarantines them with this reason.
    pub fn push_malformed(&self, bytes: &[u8], reason: &str) {
        self.shared.log().events.push(Event::Malformed(bytes.into(), reason.into()));
    }

    /// Pushes a watermark: no earlier record follows, except late ones. It reaches only a job that
    /// takes its watermarks from [`Self::watermarks`]; other jobs derive theirs from the records.
    pub fn watermark(&self, at: EventTime) {
        self.shared.log().events.push(Event::Watermark(at));
    }

    /// Ends the input.
    pub fn end(&self) {
        self.shared.log().ended = true;
    }

    pub(super) fn stand_in(&self) -> SourceStandIn {
        let encoded =
            Input::<EncodedRecord> { shared: Arc::clone(&self.shared), types: PhantomData };
        SourceStandIn::new(InputSource(encoded))
    }

    /// The watermarks that [`Self::watermark`] pushes, for `.watermarks(...)` after the source.
    #[must_use]
    pub fn watermarks(&self) -> Watermarks {
        Watermarks::custom(PushedWatermarks(Arc::clone(&self.shared)))
    }
}

impl<T: Record> Default for Input<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: Record> Clone for Input<T> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), types: PhantomData }
    }
}

impl<T: Record> std::fmt::Debug for Input<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let log = self.shared.log();
        f.debug_struct("Input")
            .field("events", &log.events.len())
            .field("ended", &log.ended)
            .finish()
    }
}

#[derive(Clone)]
struct PushedWatermarks(Arc<Shared>);

impl WatermarkGenerator for PushedWatermarks {
    fn on_record(&mut self, _: EventTime) {}

    fn watermark(&self) -> EventTime {
        EventTime(self.0.watermark.load(Ordering::Relaxed))
    }
}

/// The source of a job that reads an [`Input`].
#[must_use]
pub fn input<T: Record>(input: &Input<T>) -> InputSource<T> {
    InputSource(input.clone())
}

/// Reads an [`Input`]; made by [`input`].
#[derive(Debug)]
pub struct InputSource<T: Record>(Input<T>);

impl<T: Record> SourceConnector for InputSource<T> {
    type Source = InputReader<T>;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(vec![PARTITION.into()])
    }

    fn is_sequential(&self) -> bool {
        true
    }

    fn source(&self) -> InputReader<T> {
        InputReader {
            shared: Arc::clone(&self.0.shared),
            next: None,
            at: EventTime::MIN,
            bytes: Vec::new(),
            types: PhantomData,
        }
    }
}

/// The reader of an [`Input`].
pub struct InputReader<T: Record> {
    shared: Arc<Shared>,
    /// The next event to read; none for a task that does not read the partition.
    next: Option<u64>,
    at: EventTime,
    bytes: Vec<u8>,
    types: PhantomData<fn() -> T>,
}

impl<T: Record> Source for InputReader<T> {
    type Out = T;

    fn open(&mut self, partitions: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        let Some(partition) = partitions.first() else { return Ok(()) };
        let position = partition.position.as_deref().unwrap_or_default();
        let bytes = position.try_into().unwrap_or([0; 8]);
        let next = u64::from_le_bytes(bytes);
        self.next = Some(next);
        let log = self.shared.log();
        let passed = log.events.iter().take(next as usize).filter_map(|event| match event {
            Event::Watermark(at) => Some(at.0),
            _ => None,
        });
        let watermark = passed.max().unwrap_or(EventTime::MIN.0);
        self.shared.watermark.store(watermark, Ordering::Relaxed);
        Ok(())
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        let Some(next) = &mut self.next else { return Ok(Advance::End) };
        let log = self.shared.log();
        let Some(event) = log.events.get(*next as usize) else {
            return Ok(if log.ended {
                Advance::End
            } else {
                // The harness lets some time pass before each run.
                Advance::Wait(cx.now + Duration::from_nanos(1))
            });
        };
        *next += 1;
        match event {
            Event::Record(at, bytes) => {
                self.at = *at;
                self.bytes.clone_from(bytes);
                Ok(Advance::Record)
            }
            Event::Malformed(bytes, reason) => Ok(Advance::Malformed {
                partition: 0,
                position: (*next - 1).to_string(),
                bytes: bytes.clone(),
                reason: reason.clone(),
            }),
            Event::Watermark(at) => {
                self.shared.watermark.fetch_max(at.0, Ordering::Relaxed);
                // A source reports its watermark when it pauses.
                Ok(Advance::Wait(cx.now))
            }
        }
    }

    fn current(&self) -> (Meta, T::View<'_>) {
        let view = T::decode(&mut self.bytes.as_slice()).expect("the input encoded it");
        (Meta { at: self.at, partition: 0 }, view)
    }

    fn positions(&self) -> Vec<Partition> {
        let partition = |next: u64| {
            let log = self.shared.log();
            let done = log.ended && next as usize >= log.events.len();
            let position = Some(next.to_le_bytes().to_vec());
            Partition { name: PARTITION.into(), position, done }
        };
        self.next.map(partition).into_iter().collect()
    }
}
