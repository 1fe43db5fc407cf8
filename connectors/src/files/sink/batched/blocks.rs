//! Stages rows of Parquet as finished pages, which have about a third of their bytes.
//!
//! A *block* has the pages of some thousand rows. A barrier must not end it, or a slow stream would
//! get tiny pages. So a barrier stages the new rows of the open block as they are, and the block
//! later takes their place. The delivery encodes the rows behind the last block of a batch.

use gear_core::api::sink::{SinkContext, Waiting};

use super::layout;
use crate::common::faults::Faults;
use crate::kit::sink::batches::OpenBatches;

/// A block ends with this many rows. Each block is a page, and short pages compress worse.
pub const BLOCK_ROWS: usize = 8_192;
/// Or with this many bytes of rows, so that it holds its task up for only a few milliseconds.
pub const BLOCK_BYTES: usize = 4 * 1_024 * 1_024;
/// The open block and the dictionaries may take this fraction of the sink's memory.
const MEMORY_PARTS: usize = 4;

/// Makes the blocks of one task.
pub trait BlockEncoder: Send + Sync {
    /// Appends a block with these rows. It may need the earlier blocks of its row group.
    ///
    /// # Errors
    /// If a row is damaged.
    fn encode(&mut self, rows: &[&[u8]], out: &mut Vec<u8>) -> Result<(), String>;

    /// The next block needs no earlier one.
    fn end_group(&mut self);

    /// The bytes of memory that it keeps between two blocks.
    fn allocated(&self) -> usize;
}

/// The open block of a task.
pub(super) struct BlockStaging {
    encoder: Box<dyn BlockEncoder>,
    /// As a batch has them. Bytes after `len` are of a record that failed.
    rows: Vec<u8>,
    len: usize,
    count: usize,
    /// How many of these bytes the batch has too.
    staged: usize,
    /// The bytes of rows that the file can still take, beginning with those here.
    room: u64,
    roll_bytes: u64,
    /// Memory is short, so the rest of this file is staged as rows.
    is_paused: bool,
    /// The releases cannot deliver a batch with blocks.
    pub(super) has_made_blocks: bool,
}

impl BlockStaging {
    pub(super) fn new(encoder: Box<dyn BlockEncoder>, roll_bytes: u64) -> Self {
        Self {
            encoder,
            rows: Vec::new(),
            len: 0,
            count: 0,
            staged: 0,
            room: roll_bytes,
            roll_bytes,
            is_paused: false,
            has_made_blocks: false,
        }
    }

    /// As [`OpenBatches::buffer`].
    #[inline]
    pub(super) fn buffer(&mut self) -> &mut Vec<u8> {
        self.rows.truncate(self.len);
        &mut self.rows
    }

    /// As [`OpenBatches::note_record`].
    #[inline]
    pub(super) fn note_record<F: Faults>(
        &mut self,
        batches: &mut OpenBatches<F>,
        cx: &mut SinkContext<'_>,
    ) {
        (self.len, self.count) = (self.rows.len(), self.count + 1);
        let memory = cx.io.memory().map_or(usize::MAX, |bytes| bytes / MEMORY_PARTS);
        if self.len as u64 >= self.room {
            self.stage_rows(batches, cx);
            batches.close(cx);
            self.follow(batches);
        } else if self.count == BLOCK_ROWS || self.len >= BLOCK_BYTES.min(memory) {
            self.is_paused |= self.len + self.encoder.allocated() >= memory;
            self.end_block(batches, cx);
        }
    }

    fn end_block<F: Faults>(&mut self, batches: &mut OpenBatches<F>, cx: &mut SinkContext<'_>) {
        let mut rest = &self.rows[..];
        let rows = Vec::from_iter(std::iter::from_fn(|| layout::take(&mut rest)));
        let encode = |out: &mut Vec<u8>| self.encoder.encode(&rows, out);
        // The delivery gets the rows that the encoder refuses, and says what is wrong.
        self.is_paused = self.is_paused || layout::append_block(batches.buffer(), encode).is_err();
        if self.is_paused {
            self.encoder.end_group();
            batches.buffer().extend_from_slice(&self.rows[self.staged..]);
        }
        self.has_made_blocks |= !self.is_paused;
        self.room -= self.len as u64;
        (self.len, self.count, self.staged) = (0, 0, 0);
        batches.note_record(cx);
        self.follow(batches);
    }

    /// Gives the batch the rows that it lacks. Call [`Self::follow`] when it may have ended since.
    pub(super) fn stage_rows<F: Faults>(
        &mut self,
        batches: &mut OpenBatches<F>,
        cx: &mut SinkContext<'_>,
    ) {
        if self.staged < self.len {
            batches.buffer().extend_from_slice(&self.rows[self.staged..self.len]);
            self.staged = self.len;
            batches.note_record(cx);
        }
    }

    /// Begins a new file if the batch, which has all rows, has ended.
    pub(super) fn follow<F: Faults>(&mut self, batches: &OpenBatches<F>) {
        if !batches.has_open_batch() {
            self.encoder.end_group();
            (self.len, self.count, self.staged) = (0, 0, 0);
            (self.room, self.is_paused) = (self.roll_bytes, false);
        }
    }

    pub(super) fn add_to(&self, waiting: &mut Waiting) {
        waiting.bytes += (self.len - self.staged) as u64;
        waiting.allocated += self.rows.capacity() + self.encoder.allocated();
    }
}
