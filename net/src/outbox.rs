//! The queue of data for a connection. Small pieces are joined while a write is in progress, so
//! that writes become larger under load, and data is sent at once when there is none.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use gear_core::common::limits::BATCH_BYTES;
use gear_core::protocol::wire::frame::OutgoingFrame;
use tokio::sync::Notify;

use crate::halves::FRAMES_MAX;

/// Small pieces are joined up to this size; larger writes would not be faster.
const JOINED_BYTES: usize = 64 * 1_024;
/// Frames are joined up to this size. That takes no copy, so it pays for full batches, too.
const JOINED_FRAMES_BYTES: usize = FRAMES_MAX * BATCH_BYTES;

/// The data of one write.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Chunk {
    Bytes(Vec<u8>),
    /// At most [`FRAMES_MAX`].
    Frames(Vec<OutgoingFrame>),
}

impl Chunk {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Frames(frames) => frames.iter().map(OutgoingFrame::len).sum(),
        }
    }
}

/// The queue between a process and the task that writes its data.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    chunks: RefCell<VecDeque<Chunk>>,
    /// Bytes in the chunks and in the current write.
    bytes: Cell<usize>,
    closing: Cell<bool>,
    changed: Notify,
    closed: Notify,
}

impl Outbox {
    /// Appends bytes, and returns how many are now waiting. If the bytes were copied, their buffer
    /// is returned too, for reuse.
    pub(crate) fn push(&self, bytes: Vec<u8>) -> (usize, Option<Vec<u8>>) {
        let total = self.bytes.get() + bytes.len();
        self.bytes.set(total);
        let mut chunks = self.chunks.borrow_mut();
        let spare = match chunks.back_mut() {
            Some(Chunk::Bytes(last)) if last.len() + bytes.len() <= JOINED_BYTES => {
                last.extend_from_slice(&bytes);
                Some(bytes)
            }
            _ if bytes.is_empty() => Some(bytes),
            _ => {
                chunks.push_back(Chunk::Bytes(bytes));
                None
            }
        };
        self.changed.notify_one();
        (total, spare)
    }

    /// Appends a frame, and returns how many bytes are now waiting.
    pub(crate) fn push_frame(&self, frame: OutgoingFrame) -> usize {
        let total = self.bytes.get() + frame.len();
        self.bytes.set(total);
        let mut chunks = self.chunks.borrow_mut();
        match chunks.back_mut().filter(|last| last.len() < JOINED_FRAMES_BYTES) {
            Some(Chunk::Frames(frames)) if frames.len() < FRAMES_MAX => frames.push(frame),
            _ => chunks.push_back(Chunk::Frames(vec![frame])),
        }
        self.changed.notify_one();
        total
    }

    /// Marks the end of the data.
    pub(crate) fn close(&self) {
        self.closing.set(true);
        self.changed.notify_one();
        self.closed.notify_one();
    }

    /// Waits for [`Self::close`].
    pub(crate) async fn closed(&self) {
        while !self.closing.get() {
            self.closed.notified().await;
        }
    }

    /// Waits for the next chunk to write; none when the outbox is closed and empty. `written` is
    /// the length of the last chunk, which has now been written.
    pub(crate) async fn next(&self, written: usize) -> Option<Chunk> {
        self.bytes.set(self.bytes.get() - written);
        loop {
            if let Some(chunk) = self.chunks.borrow_mut().pop_front() {
                return Some(chunk);
            }
            if self.closing.get() {
                return None;
            }
            self.changed.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::protocol::wire::frame::HEADER_BYTES;

    use super::*;

    #[tokio::test]
    async fn small_pieces_are_joined_and_large_ones_go_alone() {
        let outbox = Outbox::default();
        for _ in 0..100 {
            outbox.push(vec![1; 1_000]);
        }
        assert_eq!(outbox.push(vec![2; 1_000_000]), (1_100_000, None));
        outbox.push(Vec::new());
        outbox.push(vec![3]);
        outbox.close();
        assert_eq!(sizes(&outbox).await, [65_000, 35_000, 1_000_000, 1]);
        assert_eq!(outbox.push(Vec::new()).0, 0, "all of it has been written");
    }

    #[tokio::test]
    async fn frames_are_joined_with_frames_and_keep_their_place() {
        let outbox = Outbox::default();
        let frame = |bytes: usize| OutgoingFrame {
            head: [7; HEADER_BYTES],
            payload: Arc::new(vec![1; bytes - HEADER_BYTES]),
        };
        outbox.push(vec![1; 10]);
        (0..3).for_each(|_| _ = outbox.push_frame(frame(100_000)));
        outbox.push(vec![1; 10]);
        (0..6).for_each(|_| _ = outbox.push_frame(frame(100)));
        assert_eq!(outbox.push(vec![1; 10]).0, 300_630);
        outbox.close();
        assert_eq!(sizes(&outbox).await, [10, 200_000, 100_000, 10, 400, 200, 10]);
    }

    async fn sizes(outbox: &Outbox) -> Vec<usize> {
        let mut sizes = Vec::new();
        let mut written = 0;
        while let Some(chunk) = outbox.next(written).await {
            written = chunk.len();
            sizes.push(written);
        }
        sizes
    }
}
