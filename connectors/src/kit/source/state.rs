//! The keyed state of a reader.
//!
//! A reader is ahead of its task, and an epoch saves the position of the task. So a write waits in
//! the queue with its position, and takes effect when the task takes that.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::Range;
use std::task::Poll;

use gear_core::dataplane::flow::state::{Page, SourceState};

use super::Reader;
use super::output::Output;

/// With this many words, the filter of a full queue is wrong for one key in 64.
const FILTER_WORDS: usize = 1_024;
/// The cache misses of this many reads or writes are served together.
const PREPARED_KEYS: usize = 16;
/// After fewer writes, to free the state takes some milliseconds.
const LARGE_WRITES: u64 = 10_000;
const HAS_STATE: &str = "only a reader with state uses it, and only within its own future";

struct StateWrite {
    /// The index of its item in the queue.
    item: usize,
    hash: u64,
    key: Range<usize>,
    value: Option<Range<usize>>,
}

/// The state, and the writes that it does not have yet.
pub(super) struct QueuedState {
    pub(super) state: SourceState,
    writes: VecDeque<StateWrite>,
    pub(super) bytes: Vec<u8>,
    /// A Bloom filter of their keys. A read of one of them waits until the queue is empty.
    filter: Vec<u64>,
    /// How many items of the queue the task has taken.
    taken: usize,
    /// The hashes of the keys that the reader is about to read.
    expected: VecDeque<u64>,
    /// How many writes it has performed.
    written: u64,
}

const fn bit_of(hash: u64) -> (usize, u64) {
    (hash as usize / 64 % FILTER_WORDS, 1 << (hash % 64))
}

impl QueuedState {
    pub(super) fn new() -> Self {
        Self {
            state: SourceState::default(),
            writes: VecDeque::new(),
            bytes: Vec::new(),
            filter: vec![0; FILTER_WORDS],
            taken: 0,
            expected: VecDeque::new(),
            written: 0,
        }
    }

    /// The task has taken all items.
    pub(super) fn begin_queue(&mut self) {
        assert!(self.writes.is_empty(), "a position follows each write");
        self.bytes.clear();
        self.taken = 0;
    }

    /// Performs the writes of the next item. False if the task has to load a key first.
    #[inline]
    pub(super) fn take_item(&mut self) -> bool {
        while let Some(write) = self.writes.front().filter(|it| it.item == self.taken) {
            let value = write.value.clone().map(|range| &self.bytes[range]);
            if self.state.set(write.hash, &self.bytes[write.key.clone()], value).is_pending() {
                self.state.prefetch(self.writes.iter().map(|it| it.hash));
                return false;
            }
            self.filter[bit_of(write.hash).0] = 0;
            self.writes.pop_front();
            self.written += 1;
            if self.writes.len().is_multiple_of(PREPARED_KEYS) {
                for next in self.writes.iter().take(PREPARED_KEYS) {
                    self.state.prepare_set(next.hash, &self.bytes[next.key.clone()]);
                }
            }
        }
        self.taken += 1;
        true
    }

    fn get(&mut self, hash: u64, key: &[u8], value: &mut Vec<u8>) -> Poll<bool> {
        let (word, bit) = bit_of(hash);
        if self.filter[word] & bit != 0 {
            return Poll::Pending;
        }
        let found = self.state.get(hash, key).map(|it| it.map(|it| it.clone_into(value)).is_some());
        if found.is_pending() {
            self.expected.drain(..self.expected.iter().position(|it| *it == hash).unwrap_or(0));
            self.state.prefetch(self.expected.iter().copied());
        } else if self.expected.pop_front_if(|it| *it == hash).is_some()
            && self.expected.len().is_multiple_of(PREPARED_KEYS)
        {
            // The index finds a key of bytes by its hash alone.
            self.expected
                .iter()
                .take(PREPARED_KEYS)
                .for_each(|it| self.state.prepare_set(*it, &[]));
        }
        found
    }
}

/// Lazy freeing: millions of values take seconds, for which the end of a job must not wait.
impl Drop for QueuedState {
    fn drop(&mut self) {
        if self.written >= LARGE_WRITES {
            let state = std::mem::take(&mut self.state);
            // If no thread starts, this one frees it.
            let _ = std::thread::Builder::new().name("gear-free".into()).spawn(move || drop(state));
        }
    }
}

/// For a reader with [`Reader::keeps_state`]. Only [`Self::has_state`] can be called without.
#[doc(hidden)]
impl<R: Reader> Output<R> {
    /// False if nothing would save a state, as in a source that wraps this one.
    #[must_use]
    pub fn has_state(&self) -> bool {
        self.queue.lock().state.is_some()
    }

    fn with_state<T>(&self, call: impl FnOnce(&mut QueuedState) -> T) -> T {
        call(self.queue.lock().state.as_mut().expect(HAS_STATE))
    }

    /// Gives the task its turn until a call is ready.
    async fn wait_for<T>(&self, mut call: impl FnMut(&mut QueuedState) -> Poll<T>) -> T {
        let poll = poll_fn(|context| {
            let polled = self.with_state(&mut call);
            if polled.is_pending() {
                context.waker().wake_by_ref();
            }
            polled
        });
        poll.await
    }

    /// Copies the value of a key. False if it has none.
    pub async fn get_state(&self, key: &[u8], value: &mut Vec<u8>) -> bool {
        let hash = SourceState::hash(key);
        self.wait_for(|it| it.get(hash, key, value)).await
    }

    /// Sets or removes a value, together with the position that has to be pushed next. Of several
    /// writes for one position, an epoch can have all but the last one without it.
    pub fn set_state(&mut self, key: &[u8], value: Option<&[u8]>) {
        let queue = &mut *self.queue.lock();
        let QueuedState { writes, bytes, filter, .. } =
            &mut **queue.state.as_mut().expect(HAS_STATE);
        let mut append = |part: &[u8]| {
            bytes.extend_from_slice(part);
            bytes.len() - part.len()..bytes.len()
        };
        let (item, hash) = (queue.items.len(), SourceState::hash(key));
        writes.push_back(StateWrite { item, hash, key: append(key), value: value.map(append) });
        let (word, bit) = bit_of(hash);
        filter[word] |= bit;
    }

    /// Lets `name` list the keys that are read next, so that many are loaded together.
    pub fn expect_keys(&self, name: impl FnOnce(&mut dyn FnMut(&[u8]))) {
        self.with_state(|it| {
            it.expected.clear();
            name(&mut |key| it.expected.push_back(SourceState::hash(key)));
        });
    }

    /// The entries from this hash on. The first page begins at 0.
    pub async fn state_page(&self, first: u64) -> Page {
        // Barriers pass between two pages, also if these lead to no record.
        let mut has_paused = false;
        let page = |it: &mut QueuedState| match std::mem::replace(&mut has_paused, true) {
            true => it.state.page(first),
            false => Poll::Pending,
        };
        self.wait_for(page).await
    }
}
