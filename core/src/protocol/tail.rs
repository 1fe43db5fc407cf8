//! The last records that have reached a sink, for people who look at a running job.
//!
//! A sink's task keeps its last batch, and returns the buffer of the one before to the sender in
//! its place. So nothing is decoded or formatted until somebody asks.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Write};

use serde::{Deserialize, Serialize};

use crate::api::record::Record;
use crate::protocol::batch::Batch;
use crate::time::{EventTime, WallTime};

/// How many records of a sink are shown: they fill a screen.
const RECORDS_MAX: usize = 20;
/// How many bytes of each are shown. Much longer texts make a browser slow.
const TEXT_BYTES_MAX: usize = 2_000;
/// The memory that a task keeps for them: a few usual batches.
const KEPT_BYTES_MAX: usize = 256 * 1_024;

/// A record that has reached a sink.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TailRecord {
    /// The index of the sink's task.
    pub task: u32,
    /// When the task had processed it, by the clock of its machine.
    pub received: WallTime,
    /// [`EventTime::MIN`] if the sink does not get its event time.
    pub at: EventTime,
    /// The record, as its `Debug` shows it.
    pub text: String,
    /// True if the text is not the whole record.
    pub is_cut: bool,
}

/// Takes text up to the limit, and then ends the formatting.
impl Write for TailRecord {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let fits = text.floor_char_boundary(TEXT_BYTES_MAX - self.text.len());
        self.text.push_str(&text[..fits]);
        if fits == text.len() { Ok(()) } else { Err(fmt::Error) }
    }
}

/// Adds the records of other tasks, and keeps the newest ones, the newest first.
pub(crate) fn merge(records: &mut Vec<TailRecord>, others: Vec<TailRecord>) {
    records.extend(others);
    records.sort_by_key(|it| (core::cmp::Reverse(it.received), it.task));
    records.truncate(RECORDS_MAX);
}

/// The last batches of a task, the newest first.
#[derive(Default)]
pub(crate) struct OutputTail {
    batches: VecDeque<TailBatch>,
    records: usize,
    bytes: usize,
}

struct TailBatch {
    received: WallTime,
    count: usize,
    len: usize,
    /// Empty if it was too large.
    batch: Batch,
}

impl OutputTail {
    /// Keeps the records of a batch that was processed. It may get another buffer.
    pub(crate) fn keep(&mut self, done: &mut Batch, received: WallTime) {
        let (count, len) = (done.count() as usize, done.len());
        if count == 0 {
            return;
        }
        self.records += count;
        let mut spare = Vec::new();
        while self.batches.back().is_some_and(|it| self.records - it.count >= RECORDS_MAX) {
            spare = self.drop_oldest();
        }
        let is_swapped = done.allocated() <= KEPT_BYTES_MAX.min(4 * len);
        if !is_swapped && spare.capacity() > 4 * len {
            spare = Vec::new();
        }
        let mut batch = Batch::new(spare, done.is_timed());
        if is_swapped {
            core::mem::swap(&mut batch, done);
        } else if len <= KEPT_BYTES_MAX {
            // A slow stream would otherwise hold a large buffer for each record.
            batch.append(done);
        }
        self.bytes += batch.allocated();
        self.batches.push_front(TailBatch { received, count, len, batch });
        while self.bytes > KEPT_BYTES_MAX && self.batches.len() > 1 {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) -> Vec<u8> {
        let Some(TailBatch { count, batch, .. }) = self.batches.pop_back() else {
            return Vec::new();
        };
        self.records -= count;
        self.bytes -= batch.allocated();
        batch.into_buffer()
    }

    /// The last records, the newest first.
    pub(crate) fn records<T: Record>(&self, task: u32) -> Vec<TailRecord> {
        let mut all = Vec::new();
        for TailBatch { received, count, len, batch } in &self.batches {
            let record =
                |at, text| TailRecord { task, received: *received, at, text, is_cut: true };
            if batch.is_empty() {
                let text = format!("(a batch of {len} bytes is too large to be shown)");
                all.push(record(EventTime::MIN, text));
            }
            let (mut reader, begin) = (batch.reader(0), all.len());
            let views = core::iter::from_fn(|| reader.next::<T>().ok()?);
            for (at, view) in views.skip((count + begin).saturating_sub(RECORDS_MAX)) {
                let mut shown = record(at, String::new());
                shown.is_cut = write!(shown, "{view:?}").is_err();
                all.insert(begin, shown);
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;
    use crate::api::Ref;
    use crate::common::limits::BATCH_BYTES;

    fn batch<T: Record>(views: impl IntoIterator<Item = T::View<'static>>) -> Batch {
        let mut batch = Batch::new(Vec::with_capacity(BATCH_BYTES), false);
        views.into_iter().for_each(|view| batch.push::<T>(EventTime::MIN, &view));
        batch
    }

    #[test]
    fn the_last_records_are_shown_whatever_the_sizes_of_their_batches() {
        let (mut tail, mut next) = (OutputTail::default(), u64::MAX - 99_999);
        for count in [25, 1, 0, 3, 8_000, 8_000, 19].into_iter().chain([1; 50]) {
            tail.keep(&mut batch::<u64>(next..next + count), WallTime(0));
            next += count;
            let texts: Vec<_> = tail.records::<u64>(0).into_iter().map(|it| it.text).collect();
            assert_eq!(texts, (1..=20).map(|back| (next - back).to_string()).collect::<Vec<_>>());
        }
        assert!(tail.bytes < 1_000, "a slow stream holds {} bytes", tail.bytes);
    }

    #[test]
    fn a_full_batch_is_exchanged_for_the_buffer_of_the_one_before() {
        let (mut tail, mut batches) =
            (OutputTail::default(), [0, 1].map(|_| batch::<u64>(0..8_000)));
        let first = batches[0].bytes().as_ptr();
        batches.iter_mut().for_each(|it| tail.keep(it, WallTime(0)));
        assert!(batches[1].is_empty() && batches[1].bytes().as_ptr() == first);
    }

    #[test]
    fn large_records_are_cut_and_huge_ones_are_not_kept() {
        let mut tail = OutputTail::default();
        for letters in [20_000; 30].into_iter().chain([500_000, 1]) {
            tail.keep(&mut batch::<String>(["é".repeat(letters)]), WallTime(0));
            assert!(tail.bytes <= KEPT_BYTES_MAX);
        }
        let [short, huge, large, ..] = &tail.records::<Ref<str>>(0)[..] else { panic!() };
        assert_eq!((&*short.text, short.is_cut), ("\"é\"", false));
        assert_eq!(huge.text, "(a batch of 1000003 bytes is too large to be shown)");
        assert_eq!((large.text.len(), large.is_cut), (TEXT_BYTES_MAX - 1, true));
    }
}
