//! The queue between a [`Reader`] and its task.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use gear_core::api::Record;
use gear_core::common::limits::QUARANTINED_BYTES_MAX;

use super::Reader;
use super::reporter::Reporter;
use super::state::QueuedState;

/// A reader pauses when it has pushed this many bytes, or [`ITEMS_MAX`] items, in one time slice.
const BYTES_MAX: usize = 256 * 1_024;
const ITEMS_MAX: usize = 1_024;

/// What lies before a position.
pub(super) enum ReadItem {
    /// A record, by the place of its encoding in the queue.
    Record(Range<usize>),
    /// Bytes that are not a record, and why.
    Malformed(Vec<u8>, String),
    Nothing,
}

/// What a reader has pushed in one time slice.
pub(super) struct ReadQueue<P> {
    pub(super) items: VecDeque<(P, ReadItem)>,
    pub(super) records: Vec<u8>,
    /// The reader has it while it is polled, and the task otherwise.
    pub(super) state: Option<Box<QueuedState>>,
}

impl<P> Default for ReadQueue<P> {
    fn default() -> Self {
        Self { items: VecDeque::new(), records: Vec::new(), state: None }
    }
}

/// A queue that a task shares with its readers.
pub(super) struct SharedQueue<P>(Arc<Mutex<ReadQueue<P>>>);

impl<P> SharedQueue<P> {
    pub(super) fn new() -> Self {
        Self(Arc::default())
    }

    pub(super) fn share(&self) -> Self {
        Self(Arc::clone(&self.0))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, ReadQueue<P>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Takes what a [`Reader`] reads. Each call names the position from which a later read continues
/// *behind* it. The futures wait while the job is behind.
pub struct Output<R: Reader> {
    pub(super) queue: SharedQueue<R::Position>,
    pub(super) reporter: Reporter,
}

impl<R: Reader> Output<R> {
    /// Gives the job a record.
    #[must_use = "a reader that does not wait fills the memory"]
    pub fn push(
        &mut self,
        position: R::Position,
        record: <R::Out as Record>::View<'_>,
    ) -> impl Future<Output = ()> + Send + use<R> {
        self.add(position, |records| {
            let begin = records.len();
            R::Out::encode(&record, records);
            ReadItem::Record(begin..records.len())
        })
    }

    /// Quarantines bytes that are not a record, with the reason.
    #[must_use = "a reader that does not wait fills the memory"]
    pub fn malformed(
        &mut self,
        position: R::Position,
        bytes: &[u8],
        reason: &dyn fmt::Display,
    ) -> impl Future<Output = ()> + Send + use<R> {
        let kept = bytes[..bytes.len().min(QUARANTINED_BYTES_MAX)].to_vec();
        self.add(position, |_| ReadItem::Malformed(kept, reason.to_string()))
    }

    /// Moves the position on without a record.
    #[must_use = "a reader that does not wait fills the memory"]
    pub fn advance(&mut self, position: R::Position) -> impl Future<Output = ()> + Send + use<R> {
        self.add(position, |_| ReadItem::Nothing)
    }

    /// Takes metrics and warnings. A clone of it can go to a task that the reader has spawned.
    #[must_use]
    pub const fn reporter(&self) -> &Reporter {
        &self.reporter
    }

    fn add(&self, position: R::Position, item: impl FnOnce(&mut Vec<u8>) -> ReadItem) -> YieldNow {
        let mut queue = self.queue.lock();
        let item = item(&mut queue.records);
        queue.items.push_back((position, item));
        let written = queue.state.as_ref().map_or(0, |state| state.bytes.len());
        YieldNow(queue.items.len() >= ITEMS_MAX || queue.records.len() + written >= BYTES_MAX)
    }
}

/// If true, ends the reader's turn. Its task polls it again only when the queue is empty.
struct YieldNow(bool);

impl Future for YieldNow {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if !std::mem::take(&mut self.0) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

impl<R: Reader> fmt::Debug for Output<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Output").finish_non_exhaustive()
    }
}
