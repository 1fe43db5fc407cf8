//! Which partition a reader fills its buffer from next.
//!
//! Without an [`Order`] from the engine, it reads splits one after the other, and followed files in
//! turn. With one, it can change the file after each chunk, and thousands can be half read at once.
//! The order bounds what that costs: the records that are ahead of their time, and the decoders.

use std::collections::BTreeMap;

use gear_core::api::source::ReadOrder;
use gear_core::time::Time;

use super::part::Part;
use crate::files::CHUNK_BYTES;
use crate::files::text::kind::{Compression, Form};
use crate::files::text::warnings::Warnings;
use crate::fs::capabilities;

/// Each half-read file is up to one piece of text ahead of its time, and its records wait in the
/// job's state. Pieces get shorter than a chunk so that they are this many bytes together.
const AHEAD_BYTES: usize = 2 * 1_024 * 1_024;
/// The shortest piece. Below it, the change of the file would cost more than its records.
const PIECE_BYTES_MIN: usize = 16 * 1_024;
/// The memory for the decoders of a task's half-read splits. The unit tests have fewer files.
const DECODER_BYTES_MAX: usize = if cfg!(test) { 8 } else { 1_024 } * GZIP_DECODER_BYTES;
/// What a decoder of gzip needs while its file waits: its window, its tables, and a short read.
const GZIP_DECODER_BYTES: usize = 128 * 1_024;
/// A guess for zstd and bzip2, whose windows and blocks have this size at the usual levels.
const LARGE_DECODER_BYTES: usize = 4 * 1_024 * 1_024;

/// The order that the engine has given last, and the files that are half read because of it.
#[derive(Debug, Default)]
pub(crate) struct Order {
    first: Vec<u32>,
    pauses_others: bool,
    /// The partition with which the reader continues if those of the list have no lines.
    resume: usize,
    /// The partitions that had lines at the last look, by their numbers.
    half_read: BTreeMap<usize, HalfRead>,
    /// The memory of all their decoders.
    decoder_bytes: usize,
    /// When the reader last looked for lines.
    looked_at: Time,
    /// True if the user knows that there are too many decoders.
    is_told: bool,
}

#[derive(Debug)]
struct HalfRead {
    decoder_bytes: usize,
    /// The size of its last piece.
    piece_bytes: usize,
}

impl Order {
    pub(super) fn set(&mut self, order: ReadOrder<'_>) {
        order.partitions.clone_into(&mut self.first);
        self.pauses_others = order.pauses_others;
    }

    pub(super) const fn pauses_others(&self) -> bool {
        self.pauses_others
    }

    /// True for a followed file that may have lines, and has had to wait for others.
    pub(super) fn has_passed_over(&self, part: &Part) -> bool {
        part.tail().is_some_and(|tail| tail.polling.look_at <= self.looked_at)
    }

    /// The partition to read in place of this one. A half-read file cannot give up its decoder,
    /// which would have to begin again. So if there is no memory for another one, such a file is
    /// read to its end first, even if it is paused.
    pub(super) fn make_room(
        &mut self,
        number: usize,
        part: &Part,
        warnings: &mut Warnings,
    ) -> usize {
        let is_new = part.split().is_some_and(|split| split.cursor.form.is_none());
        if !is_new || self.decoder_bytes < DECODER_BYTES_MAX {
            return number;
        }
        let mut decoded = self.half_read.iter().filter(|(_, file)| file.decoder_bytes > 0);
        if !std::mem::replace(&mut self.is_told, true) {
            warnings.push(format!(
                "{} compressed files of one task overlap in event time, and it cannot decompress \
                 more at once. It reads some to their end ahead of the watermark, so the job keeps \
                 more state; a higher parallelism, or files that are not compressed, avoid that",
                decoded.clone().count()
            ));
        }
        decoded.next().map_or(number, |(number, _)| *number)
    }

    /// How much text to take from a partition next. The pieces of a file begin short and double,
    /// because it is not known at first how many files overlap, or how far ahead a new one is.
    pub(crate) fn piece_bytes(&self, number: usize, part: &Part) -> usize {
        if capabilities(&part.cursor().path).is_remote {
            // Its client reads ahead anyway, and each change of the file can cost a connection.
            return CHUNK_BYTES;
        }
        let share =
            |file: &HalfRead| (AHEAD_BYTES / self.half_read.len()).min(2 * file.piece_bytes);
        self.half_read.get(&number).map_or(0, share).clamp(PIECE_BYTES_MIN, CHUNK_BYTES)
    }

    /// Notes that a piece of this size was taken from a partition, or that it had no lines.
    pub(crate) fn note(&mut self, number: usize, part: &mut Part, piece_bytes: Option<usize>) {
        self.decoder_bytes -= self.half_read.remove(&number).map_or(0, |file| file.decoder_bytes);
        let Some(piece_bytes) = piece_bytes else { return };
        let decoder_bytes = decoder_bytes(part);
        self.half_read.insert(number, HalfRead { decoder_bytes, piece_bytes });
        self.decoder_bytes += decoder_bytes;
        if self.half_read.len() > AHEAD_BYTES / CHUNK_BYTES
            && let Some(coded) = &mut part.cursor_mut().coded
        {
            coded.shrink();
        }
    }
}

/// The memory that the end of a partition frees. A followed file or a pipe may never end.
fn decoder_bytes(part: &Part) -> usize {
    match part.split().and_then(|split| split.cursor.form) {
        Some(Form::Coded { compression: Some(Compression::Gzip) }) => GZIP_DECODER_BYTES,
        Some(Form::Coded { compression: Some(_) }) => LARGE_DECODER_BYTES,
        _ => 0,
    }
}

/// One search for lines: the partitions to try, one after the other.
pub(crate) struct Round {
    /// The current split, if only its end is left. It would otherwise stay half read until its time
    /// has come again.
    ending: Option<usize>,
    /// How many partitions of the engine's list have been tried.
    listed: usize,
    /// The next of the other partitions.
    next: usize,
    /// How many of them are still to be tried.
    left: usize,
}

impl Round {
    /// `current` is the partition that was read last.
    pub(crate) fn new(
        parts: &[Part],
        current: usize,
        order: Option<&mut Order>,
        now: Time,
    ) -> Self {
        let (mut last, mut ending, mut left) = (current, None, parts.len() + 1);
        if let Some(order) = order {
            let split = parts.get(current).and_then(Part::split);
            ending = split.is_some_and(|split| split.has_given_all()).then_some(current);
            (last, order.looked_at) = (order.resume, now);
            left = if order.pauses_others { 0 } else { left };
        }
        Self { ending, listed: 0, next: last + usize::from(takes_turns(parts, last)), left }
    }

    /// The number of the next partition to try. It may have ended, or may not exist.
    pub(crate) fn next(&mut self, parts: &[Part], order: Option<&mut Order>) -> Option<usize> {
        let Some(order) = order else { return self.next_other(parts.len()) };
        if let Some(number) = self.ending.take() {
            return Some(number);
        }
        let Some(number) = order.first.get(self.listed).map(|number| *number as usize) else {
            return self.next_other(parts.len()).inspect(|number| order.resume = *number);
        };
        self.listed += 1;
        if parts.get(number).and_then(Part::split).is_some_and(|split| !split.is_once()) {
            // The split with the next name most likely has the next records.
            order.resume = number;
        }
        Some(number)
    }

    fn next_other(&mut self, count: usize) -> Option<usize> {
        self.left = self.left.checked_sub(1)?;
        let number = if self.next < count { self.next } else { 0 };
        self.next = number + 1;
        Some(number)
    }
}

/// True if others have a turn after each chunk of this partition: it is followed, or a pipe beside
/// followed ones, which may be silent for ever.
fn takes_turns(parts: &[Part], number: usize) -> bool {
    let is_followed = |part: &Part| part.split().is_none();
    let part = parts.get(number);
    part.is_some_and(|part| is_followed(part) || part.is_once() && parts.iter().any(is_followed))
}
