//! One direction of a connection in shared memory: a queue of pieces, with one writer and one
//! reader.
//!
//! The writer copies a piece into a free place, and then publishes where it is. The reader copies
//! it out, and then counts it as read, which frees the place. The memory is divided into slots,
//! each with one or more pieces. The writer continues with the slot that became free last, because
//! it is still in the cache. If all pieces were read, it begins again in the same slot. So a
//! connection that carries little uses a few pages.
//!
//! | bytes of a ring | what | who writes it |
//! |---|---|---|
//! | 0..8 | pieces that were written | writer |
//! | 128..136 | pieces that were read | reader |
//! | 256..264 | when to wake the reader | both |
//! | 384..392 | when to wake the writer | both |
//! | 4096..12288 | the last pieces: place in the upper half, length in the lower | writer |
//! | 12288.. | [`SLOTS`] slots | writer |
//!
//! Each side keeps its own count in private memory. It reads what the peer has written once, checks
//! it, and then uses only its copy. So a peer with a defect can cause an error here, and no more.
//!
//! **Sleeping.** A side that has to wait announces the count of the other side at which it wants to
//! be woken, and then looks at the ring once more. The other side changes its count, and then looks
//! for an announcement. Each has a full fence between the two steps, so at least one of them sees
//! what the other has done. Virtio queues do the same. A writer is woken when half of the pieces
//! were read: so it can write many at once.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering, fence};

use super::memory::Memory;

/// Bytes of a slot, and of the longest piece. A full batch and two headers fit, if the last record
/// of the batch has less than 15 KiB.
pub(super) const SLOT_BYTES: usize = 64 * 1_024;
/// Pieces of at least this length begin a read of their own: a copy of shorter ones costs less than
/// another read. They also do not enter the writer's cache, which would delay a short one.
const LONG_BYTES: usize = 16 * 1_024;
/// Slots of a ring: as many batches as an event loop reads at once if its process is slow. While
/// the reader keeps up, one or two are in use.
const SLOTS: usize = 16;
/// Maximum number of pieces in a ring: enough for many short ones.
const PIECES: usize = 1_024;
/// Each piece begins at a multiple of this, so that the two sides do not write to the cache line
/// that the other one reads.
const LINE_BYTES: usize = 64;
/// Bytes of a ring: the most memory that one direction of a connection uses.
const RING_BYTES: usize = DATA_AT + SLOTS * SLOT_BYTES;
/// Bytes of a file with the rings of both directions.
pub(super) const FILE_BYTES: usize = 2 * RING_BYTES;

const WRITTEN_AT: usize = 0;
const READ_AT: usize = 128;
const READER_SLEEPS_AT: usize = 256;
const WRITER_SLEEPS_AT: usize = 384;
const PIECES_AT: usize = 4_096;
const DATA_AT: usize = PIECES_AT + PIECES * size_of::<u64>();

/// Which of the two rings of a file.
#[derive(Clone, Copy, Debug)]
pub(super) enum Direction {
    /// From the side that has dialled.
    Forth = 0,
    /// To the side that has dialled.
    Back = 1,
}

/// A ring, as both ends see it.
struct Ring {
    memory: Rc<Memory>,
    start: usize,
}

impl Ring {
    fn new(memory: Rc<Memory>, direction: Direction) -> Self {
        Self { memory, start: direction as usize * RING_BYTES }
    }

    fn word(&self, at: usize) -> &AtomicU64 {
        self.memory.word(self.start + at)
    }

    /// The word that describes the piece with this number.
    fn piece(&self, number: u64) -> &AtomicU64 {
        let index = (number % PIECES as u64) as usize;
        self.word(PIECES_AT + index * size_of::<u64>())
    }

    /// Announces that one side is about to sleep, until the other one has reached this count. It
    /// then has to look at the ring once more.
    fn announce(&self, flag: usize, count: u64) {
        self.word(flag).store(count, Ordering::Relaxed);
        fence(Ordering::SeqCst);
    }

    /// Takes an announcement back.
    fn stays_awake(&self, flag: usize) {
        self.word(flag).store(0, Ordering::Relaxed);
    }

    /// True if the other side sleeps until this count. The caller has published the count before,
    /// and now has to wake it.
    fn wakes(&self, flag: usize, count: u64) -> bool {
        fence(Ordering::SeqCst);
        let flag = self.word(flag);
        let wanted = flag.load(Ordering::Relaxed);
        wanted != 0 && wanted <= count && flag.swap(0, Ordering::Relaxed) != 0
    }
}

/// The peer has written something that no process of Gear writes.
fn rubbish() -> io::Error {
    let text = "the peer has damaged the memory that it shares with this process; a new connection \
                replaces this one";
    io::Error::new(ErrorKind::InvalidData, text)
}

/// The writing end of a ring.
pub(super) struct Writer {
    ring: Ring,
    written: u64,
    /// The slot that is being filled, and how many of its bytes are taken.
    slot: usize,
    taken: usize,
    /// Free slots. The next one is at the end.
    free: Vec<usize>,
    /// For each piece that was not read yet, in their order: the slot that becomes free with it.
    unread: VecDeque<Option<usize>>,
}

impl Writer {
    pub(super) fn new(memory: Rc<Memory>, direction: Direction) -> Self {
        let free = (1..SLOTS).rev().collect();
        let ring = Ring::new(memory, direction);
        Self { ring, written: 0, slot: 0, taken: 0, free, unread: VecDeque::new() }
    }

    /// Writes these parts one after the other, as far as there is room, and returns the number of
    /// bytes. A part that fits into a slot is one piece, so that its reader can get it alone.
    pub(super) fn write<'a>(
        &mut self,
        parts: impl IntoIterator<Item = &'a [u8]>,
    ) -> io::Result<usize> {
        self.take_back()?;
        let mut bytes = 0;
        for piece in parts.into_iter().flat_map(|part| part.chunks(SLOT_BYTES)) {
            let Some(at) = self.place(piece.len()) else { break };
            let to = self.ring.start + DATA_AT + at;
            if piece.len() >= LONG_BYTES {
                self.ring.memory.write_past_cache(to, piece);
            } else {
                self.ring.memory.write(to, piece);
            }
            let described = ((at as u64) << 32) | piece.len() as u64;
            self.ring.piece(self.written).store(described, Ordering::Relaxed);
            self.written += 1;
            self.ring.word(WRITTEN_AT).store(self.written, Ordering::Release);
            self.unread.push_back(None);
            bytes += piece.len();
        }
        Ok(bytes)
    }

    /// Finds the place of the next piece, if there is room.
    fn place(&mut self, len: usize) -> Option<usize> {
        if self.unread.is_empty() {
            self.taken = 0;
        }
        if self.unread.len() == PIECES {
            return None;
        }
        if self.taken + len > SLOT_BYTES {
            let next = self.free.pop()?;
            // The last piece of a slot frees it.
            if let Some(last) = self.unread.back_mut() {
                *last = Some(self.slot);
            }
            (self.slot, self.taken) = (next, 0);
        }
        let at = self.slot * SLOT_BYTES + self.taken;
        self.taken += len.next_multiple_of(LINE_BYTES);
        Some(at)
    }

    /// Takes back the places of pieces that were read, and returns the number of these pieces.
    fn take_back(&mut self) -> io::Result<usize> {
        let read = self.ring.word(READ_AT).load(Ordering::Acquire);
        let unread = usize::try_from(self.written.wrapping_sub(read)).unwrap_or(usize::MAX);
        let count = self.unread.len().checked_sub(unread).ok_or_else(rubbish)?;
        self.free.extend(self.unread.drain(..count).flatten());
        Ok(count)
    }

    /// True if the reader sleeps: the caller has to wake it.
    pub(super) fn wakes_reader(&self) -> bool {
        self.ring.wakes(READER_SLEEPS_AT, self.written)
    }

    /// Prepares to sleep until half of the pieces were read. False if some were read meanwhile.
    pub(super) fn sleeps(&mut self) -> io::Result<bool> {
        let half = self.unread.len() as u64 / 2;
        self.ring.announce(WRITER_SLEEPS_AT, self.written - half);
        let is_full = self.take_back()? == 0;
        if !is_full {
            self.ring.stays_awake(WRITER_SLEEPS_AT);
        }
        Ok(is_full)
    }
}

/// The reading end of a ring.
pub(super) struct Reader {
    ring: Ring,
    read: u64,
    /// Where the rest of the current piece begins, and its length.
    at: usize,
    len: usize,
}

impl Reader {
    pub(super) fn new(memory: Rc<Memory>, direction: Direction) -> Self {
        Self { ring: Ring::new(memory, direction), read: 0, at: 0, len: 0 }
    }

    /// The length of the rest of the current piece, or of the next one; 0 if there is none yet.
    fn next_len(&mut self) -> io::Result<usize> {
        if self.len > 0 {
            return Ok(self.len);
        }
        let written = self.ring.word(WRITTEN_AT).load(Ordering::Acquire);
        let unread = written.wrapping_sub(self.read);
        if unread == 0 {
            return Ok(0);
        }
        let described = self.ring.piece(self.read).load(Ordering::Relaxed);
        let (at, len) = ((described >> 32) as usize, described as u32 as usize);
        let is_piece = (1..=SLOT_BYTES).contains(&len) && at <= SLOTS * SLOT_BYTES - len;
        if unread > PIECES as u64 || !is_piece {
            return Err(rubbish());
        }
        (self.at, self.len) = (self.ring.start + DATA_AT + at, len);
        Ok(len)
    }

    /// Appends data to the buffer, as much as fits in its capacity, but not beyond the begin of a
    /// long piece. Returns the number of bytes.
    pub(super) fn read(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        let held = buffer.len();
        loop {
            let next = self.next_len()?;
            let len = next.min(buffer.capacity() - buffer.len());
            let count = buffer.len() - held;
            if len == 0 || (count > 0 && next >= LONG_BYTES) {
                return Ok(count);
            }
            self.copy(len, buffer);
        }
    }

    /// Appends the next bytes of the current piece to the buffer.
    fn copy(&mut self, len: usize, buffer: &mut Vec<u8>) {
        self.ring.memory.read(self.at, len, buffer);
        (self.at, self.len) = (self.at + len, self.len - len);
        if self.len == 0 {
            self.read += 1;
            self.ring.word(READ_AT).store(self.read, Ordering::Release);
        }
    }

    /// True if the writer sleeps and has enough room now: the caller has to wake it.
    pub(super) fn wakes_writer(&self) -> bool {
        self.ring.wakes(WRITER_SLEEPS_AT, self.read)
    }

    /// Prepares to sleep until there is another piece. False if there is one.
    pub(super) fn sleeps(&mut self) -> io::Result<bool> {
        self.ring.announce(READER_SLEEPS_AT, self.read + 1);
        let is_empty = self.next_len()? == 0;
        if !is_empty {
            self.ring.stays_awake(READER_SLEEPS_AT);
        }
        Ok(is_empty)
    }
}

#[cfg(test)]
mod tests {
    use gear_core::common::random::Random;

    use super::*;

    /// The memory of one side, and both ends of a ring.
    fn ring(direction: Direction) -> (Rc<Memory>, Writer, Reader) {
        let (here, file) = Memory::create(FILE_BYTES).expect("there is memory");
        let there = Memory::open(&file, FILE_BYTES).expect("it is sealed");
        let here = Rc::new(here);
        let writer = Writer::new(Rc::clone(&here), direction);
        (here, writer, Reader::new(Rc::new(there), direction))
    }

    #[test]
    fn bytes_come_in_order_and_a_side_that_sleeps_is_woken() {
        let all: Vec<u8> = (0..3_000_000_u32).map(|at| (at ^ (at >> 8)) as u8).collect();
        for seed in 0..20 {
            let (_memory, mut writer, mut reader) = ring(Direction::Back);
            let mut random = Random::new(seed);
            let (mut sent, mut came) = (0, Vec::new());
            let (mut writer_sleeps, mut reader_sleeps) = (false, false);
            while came.len() < all.len() {
                assert!(!(writer_sleeps && reader_sleeps), "seed {seed}: both sleep");
                if random.below(2) == 0 {
                    if writer_sleeps || sent == all.len() {
                        continue;
                    }
                    let end = all.len().min(sent + 1 + random.below(3 * SLOT_BYTES));
                    let parts = all[sent..end].chunks(1 + random.below(2 * SLOT_BYTES));
                    let count = writer.write(parts).expect("it is sound");
                    sent += count;
                    if count == 0 {
                        writer_sleeps = writer.sleeps().expect("it is sound");
                    } else if writer.wakes_reader() {
                        reader_sleeps = false;
                    }
                } else if !reader_sleeps {
                    let mut buffer = Vec::with_capacity(1 + random.below(3 * SLOT_BYTES));
                    if reader.read(&mut buffer).expect("it is sound") == 0 {
                        reader_sleeps = reader.sleeps().expect("it is sound");
                    } else if reader.wakes_writer() {
                        writer_sleeps = false;
                    }
                    came.append(&mut buffer);
                }
            }
            assert!(came == all, "seed {seed}: other bytes came");
        }
    }

    #[test]
    fn a_writer_is_woken_when_half_was_read() {
        let (_memory, mut writer, mut reader) = ring(Direction::Forth);
        let more = vec![7; 2 * SLOTS * SLOT_BYTES];
        assert_eq!(writer.write([more.as_slice()]).expect("sound"), SLOTS * SLOT_BYTES);
        assert_eq!(writer.write([more.as_slice()]).expect("sound"), 0);
        assert!(writer.sleeps().expect("sound"), "all slots are taken");
        for read in 1..=SLOTS / 2 {
            let mut buffer = Vec::with_capacity(SLOT_BYTES);
            assert_eq!(reader.read(&mut buffer).expect("sound"), SLOT_BYTES);
            assert_eq!(reader.wakes_writer(), read == SLOTS / 2, "{read} pieces were read");
        }
        let half = SLOTS / 2 * SLOT_BYTES;
        assert_eq!(writer.write([more.as_slice()]).expect("sound"), half);
    }

    #[test]
    fn short_pieces_share_a_slot_and_begin_again_in_it() {
        let (_memory, mut writer, mut reader) = ring(Direction::Forth);
        for _ in 0..3 {
            for _ in 0..PIECES {
                assert_eq!(writer.write([b"few".as_slice()]).expect("sound"), 3);
            }
            assert_eq!(writer.write([b"few".as_slice()]).expect("sound"), 0, "too many pieces");
            assert_eq!(writer.free.len(), SLOTS - 1, "a slot has room for 1,024 lines");
            let mut buffer = Vec::with_capacity(4 * PIECES);
            assert_eq!(reader.read(&mut buffer).expect("sound"), 3 * PIECES);
            assert_eq!(buffer, b"few".repeat(PIECES));
        }
    }

    #[test]
    fn a_long_piece_begins_a_read() {
        let (_memory, mut writer, mut reader) = ring(Direction::Forth);
        let long = vec![7; 3 * LONG_BYTES];
        let parts = [b"head".as_slice(), &long, b"head", b"few", &long, &long, b"end"];
        writer.write(parts).expect("it fits");
        let mut sizes = Vec::new();
        while sizes.last() != Some(&0) {
            let mut buffer = Vec::with_capacity(SLOT_BYTES);
            sizes.push(reader.read(&mut buffer).expect("sound"));
        }
        assert_eq!(sizes, [4, long.len() + 7, long.len(), long.len() + 3, 0]);
    }

    #[test]
    fn rubbish_in_the_memory_is_an_error() {
        let piece = |at: usize, len: usize| ((at as u64) << 32) | len as u64;
        let damages = [
            (WRITTEN_AT, u64::MAX),
            (WRITTEN_AT, PIECES as u64 + 1),
            (PIECES_AT, piece(0, 0)),
            (PIECES_AT, piece(0, SLOT_BYTES + 1)),
            (PIECES_AT, piece(SLOTS * SLOT_BYTES, 1)),
            (PIECES_AT, u64::MAX),
        ];
        for (at, value) in damages {
            let (memory, mut writer, mut reader) = ring(Direction::Forth);
            writer.write([b"text".as_slice()]).expect("it is still sound");
            memory.word(at).store(value, Ordering::Relaxed);
            let error = reader.read(&mut Vec::with_capacity(9)).expect_err("it is damaged");
            assert_eq!(error.kind(), ErrorKind::InvalidData, "{value} at {at}");
        }
        // More than was written, and less than before.
        for (first, then) in [(1, 4), (1, u64::MAX), (2, 1)] {
            let (memory, mut writer, _reader) = ring(Direction::Forth);
            writer.write([b"a".as_slice(), b"b", b"c"]).expect("it is still sound");
            memory.word(READ_AT).store(first, Ordering::Relaxed);
            assert!(!writer.sleeps().expect("it is still sound"), "{first} were read");
            memory.word(READ_AT).store(then, Ordering::Relaxed);
            let error = writer.write([b"d".as_slice()]).expect_err("it is damaged");
            assert_eq!(error.kind(), ErrorKind::InvalidData, "{then} after {first}");
        }
    }

    #[test]
    fn no_rubbish_makes_a_side_panic() {
        let (memory, mut writer, mut reader) = ring(Direction::Forth);
        let mut random = Random::new(1);
        for _ in 0..20_000 {
            let piece = PIECES_AT + random.below(PIECES) * size_of::<u64>();
            let at = [WRITTEN_AT, READ_AT, READER_SLEEPS_AT, WRITER_SLEEPS_AT, piece];
            let value = random.next() >> random.below(64);
            memory.word(at[random.below(at.len())]).store(value, Ordering::Relaxed);
            let _ = writer.write([b"few".as_slice(), &[7; 1_000]]);
            let _ = reader.read(&mut Vec::with_capacity(100));
            let _ = (writer.sleeps(), writer.wakes_reader());
            let _ = (reader.sleeps(), reader.wakes_writer());
        }
    }
}
