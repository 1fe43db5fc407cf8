//! A transport for tests that splits data into random pieces, to find code that relies on where a
//! read or a write happens to end.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::rc::Rc;
use std::task::{Context, Poll};

use gear_core::common::random::{GOLDEN, mix};
use gear_core::protocol::control::Address;

use crate::driver::{Connection, Listener, ReadHalf, Transport, WriteHalf};

/// A random number generator with a seed (splitmix64).
#[derive(Clone, Debug)]
struct Random(Rc<Cell<u64>>);

impl Random {
    fn below(&self, bound: usize) -> usize {
        let state = self.0.get().wrapping_add(GOLDEN);
        self.0.set(state);
        ((u128::from(mix(state)) * bound as u128) >> 64) as usize
    }

    /// The length of the first piece. Most pieces are short, so that many cuts fall into headers.
    fn cut(&self, len: usize) -> usize {
        match self.below(4) {
            0 => len,
            1 => self.below(len) + 1,
            _ => self.below(len.min(16)) + 1,
        }
    }
}

/// Wraps a transport. Reads and writes transfer only a random part of the bytes, and sometimes
/// return `Pending` without a reason. The seed determines the pieces.
#[derive(Clone, Debug)]
pub struct Chopped<T> {
    inner: T,
    random: Random,
    /// The percentage of reads and writes that are cut.
    percent: usize,
}

impl<T: Transport> Chopped<T> {
    /// Cuts `percent` percent of the reads and writes of a transport.
    #[must_use]
    pub fn new(inner: T, seed: u64, percent: usize) -> Self {
        Self { inner, random: Random(Rc::new(Cell::new(seed))), percent }
    }

    fn chop(&self, (read, write): Connection<T>) -> Connection<Self> {
        let (random, percent) = (&self.random, self.percent);
        (
            ChoppedRead { inner: read, random: random.clone(), percent, pending: None },
            ChoppedWrite { inner: write, random: random.clone(), percent, pending: None },
        )
    }
}

impl<T: Transport> Transport for Chopped<T> {
    type Listener = ChoppedListener<T>;
    type Read = ChoppedRead<T::Read>;
    type Write = ChoppedWrite<T::Write>;

    async fn listen(&self, at: &Address) -> io::Result<Self::Listener> {
        Ok(ChoppedListener { inner: self.inner.listen(at).await?, transport: self.clone() })
    }

    async fn dial(&self, to: &Address) -> io::Result<Connection<Self>> {
        Ok(self.chop(self.inner.dial(to).await?))
    }
}

/// The listener of a [`Chopped`] transport.
#[derive(Debug)]
pub struct ChoppedListener<T: Transport> {
    inner: T::Listener,
    transport: Chopped<T>,
}

impl<T: Transport> Listener<Chopped<T>> for ChoppedListener<T> {
    fn address(&self) -> Address {
        self.inner.address()
    }

    async fn accept(&mut self) -> io::Result<Connection<Chopped<T>>> {
        Ok(self.transport.chop(self.inner.accept().await?))
    }
}

/// A pending read or write, which must be repeated in the same way.
#[derive(Debug)]
enum PendingPart {
    Whole,
    /// With a separate buffer.
    Piece(Vec<u8>),
}

/// The reading half of a [`Chopped`] transport.
#[derive(Debug)]
pub struct ChoppedRead<R> {
    inner: R,
    random: Random,
    percent: usize,
    pending: Option<PendingPart>,
}

impl<R: ReadHalf> ReadHalf for ChoppedRead<R> {
    fn part_bytes(&self) -> Option<usize> {
        self.inner.part_bytes()
    }

    fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut Vec<u8>,
    ) -> Poll<io::Result<usize>> {
        if self.pending.is_none() {
            let room = buffer.capacity() - buffer.len();
            self.pending = Some(if room == 0 || self.random.below(100) >= self.percent {
                PendingPart::Whole
            } else if self.random.below(8) == 0 {
                context.waker().wake_by_ref();
                return Poll::Pending;
            } else {
                PendingPart::Piece(Vec::with_capacity(self.random.cut(room)))
            });
        }
        let poll = match &mut self.pending {
            Some(PendingPart::Piece(piece)) => {
                let poll = self.inner.poll_read(context, piece);
                if poll.is_ready() {
                    buffer.append(piece);
                }
                poll
            }
            Some(PendingPart::Whole) | None => self.inner.poll_read(context, buffer),
        };
        if poll.is_ready() {
            self.pending = None;
        }
        poll
    }
}

/// The writing half of a [`Chopped`] transport.
#[derive(Debug)]
pub struct ChoppedWrite<W> {
    inner: W,
    random: Random,
    percent: usize,
    pending: Option<PendingPart>,
}

impl<W: WriteHalf> WriteHalf for ChoppedWrite<W> {
    fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut Vec<u8>,
        from: usize,
    ) -> Poll<io::Result<usize>> {
        if self.pending.is_none() {
            let rest = buffer.len() - from;
            self.pending = Some(if rest == 0 || self.random.below(100) >= self.percent {
                PendingPart::Whole
            } else if self.random.below(8) == 0 {
                context.waker().wake_by_ref();
                return Poll::Pending;
            } else {
                PendingPart::Piece(buffer[from..from + self.random.cut(rest)].to_vec())
            });
        }
        let poll = match &mut self.pending {
            Some(PendingPart::Piece(piece)) => self.inner.poll_write(context, piece, 0),
            Some(PendingPart::Whole) | None => self.inner.poll_write(context, buffer, from),
        };
        if poll.is_ready() {
            self.pending = None;
        }
        poll
    }

    fn poll_write_parts(
        &mut self,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Option<Poll<io::Result<usize>>> {
        let Some(first) = parts.first().filter(|_| self.random.below(100) < self.percent) else {
            return self.inner.poll_write_parts(context, parts);
        };
        if self.random.below(8) == 0 {
            context.waker().wake_by_ref();
            return Some(Poll::Pending);
        }
        let piece = IoSlice::new(&first[..self.random.cut(first.len())]);
        self.inner.poll_write_parts(context, &[piece])
    }

    fn poll_shutdown(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.poll_shutdown(context)
    }
}
