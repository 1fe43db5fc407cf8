//! The halves of a connection in shared memory. Each has one end of a ring, and one of a pair of
//! sockets.
//!
//! The sockets carry no data. A byte wakes the peer when it has announced that it sleeps. If the
//! peer's half is dropped, or its process dies, the kernel closes the other socket, and this side
//! notices it like the end of any connection. What was written before is still in the memory.

use std::io::{self, ErrorKind, IoSlice};
use std::os::unix::net::UnixStream as Socket;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use rustix::net::{SendFlags, send};
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};
use tokio::net::UnixStream;
use tokio::task::yield_now;

use super::ring::{Reader, SLOT_BYTES, Writer};
use crate::clock::ALERT;
use crate::driver::{ReadHalf, WriteHalf};

/// A busy process lets a half look at its ring only from time to time, which costs nothing. So the
/// half does not sleep before it has looked this often.
const LOOKS_MIN: u32 = 16;

/// One end of the pair of sockets that belongs to a ring.
pub(super) struct Bell {
    socket: UnixStream,
    /// True if the peer has closed its end.
    ended: bool,
}

impl Bell {
    pub(super) fn new(socket: Socket) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self { socket: UnixStream::from_std(socket)?, ended: false })
    }

    /// Wakes the peer.
    fn ring(&self) {
        // If there is no room for a byte, there are enough to wake the peer. If the peer has closed
        // its end, this side notices it when it has to wait.
        let _ = send(&self.socket, &[1], SendFlags::DONTWAIT | super::system::NO_SIGNAL);
    }

    /// Waits until the peer rings, or closes its end.
    fn poll_rung(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut space = [0; 64];
        let mut rings = ReadBuf::new(&mut space);
        let read = ready!(Pin::new(&mut self.socket).poll_read(context, &mut rings));
        // If the peer has closed its end without reading all bytes, this is an error.
        self.ended = read.is_err() || rings.filled().is_empty();
        Poll::Ready(())
    }
}

/// The reading half of a connection in shared memory.
pub struct SharedRead {
    ring: Reader,
    bell: Bell,
    /// Since when the ring has been empty; none if it was not at the last look.
    empty_since: Option<Instant>,
    /// True if the last wait was short. Then this half polls before it sleeps, like the event loop.
    /// A writer that is busy thus has no system calls to make.
    alert: bool,
    /// How often this half has polled since the ring became empty.
    looks: u32,
}

impl SharedRead {
    pub(super) const fn new(ring: Reader, bell: Bell) -> Self {
        Self { ring, bell, empty_since: None, alert: false, looks: 0 }
    }

    /// True if the wait that began at this time is short, or only seems to be long.
    fn is_short(&self, since: Instant) -> bool {
        self.looks < LOOKS_MIN || since.elapsed() < ALERT
    }

    /// Waits for data, or for the end of the connection. The caller then has to look again.
    fn poll_change(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let since = *self.empty_since.get_or_insert_with(Instant::now);
        self.alert &= self.is_short(since);
        if self.alert {
            self.looks += 1;
            // This lets the event loop and the sockets continue before the next look. After a plain
            // wake, the runtime would poll this half up to 61 times first.
            return pin!(yield_now()).poll(context).map(Ok);
        }
        self.looks = LOOKS_MIN;
        if self.ring.sleeps()? {
            ready!(self.bell.poll_rung(context));
        }
        Poll::Ready(Ok(()))
    }

    /// Handles that data was read.
    fn found(&mut self) {
        if let Some(since) = self.empty_since.take() {
            self.alert = self.is_short(since);
            self.looks = 0;
        }
        if self.ring.wakes_writer() {
            self.bell.ring();
        }
    }
}

impl ReadHalf for SharedRead {
    /// One long piece fits. A read with an empty buffer begins with such a piece.
    fn part_bytes(&self) -> Option<usize> {
        Some(SLOT_BYTES)
    }

    fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut Vec<u8>,
    ) -> Poll<io::Result<usize>> {
        if buffer.len() == buffer.capacity() {
            buffer.reserve(1);
        }
        loop {
            let ended = self.bell.ended;
            let count = self.ring.read(buffer)?;
            if count > 0 {
                self.found();
                return Poll::Ready(Ok(count));
            }
            // The peer has written everything before it closed its end.
            if ended {
                return Poll::Ready(Ok(0));
            }
            ready!(self.poll_change(context))?;
        }
    }
}

/// The writing half of a connection in shared memory.
pub struct SharedWrite {
    ring: Writer,
    bell: Bell,
}

impl SharedWrite {
    pub(super) const fn new(ring: Writer, bell: Bell) -> Self {
        Self { ring, bell }
    }

    fn poll_parts<'a>(
        &mut self,
        context: &mut Context<'_>,
        parts: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> Poll<io::Result<usize>> {
        // Without a system call, this shows whether the peer has gone. It then reads nothing more,
        // although there may be room.
        let _ = self.bell.poll_rung(context);
        loop {
            if self.bell.ended {
                return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
            }
            let count = self.ring.write(parts.clone())?;
            if count > 0 {
                if self.ring.wakes_reader() {
                    self.bell.ring();
                }
                return Poll::Ready(Ok(count));
            }
            if self.ring.sleeps()? {
                ready!(self.bell.poll_rung(context));
            }
        }
    }
}

impl WriteHalf for SharedWrite {
    fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut Vec<u8>,
        from: usize,
    ) -> Poll<io::Result<usize>> {
        if from >= buffer.len() {
            return Poll::Ready(Ok(0));
        }
        self.poll_parts(context, std::iter::once(&buffer[from..]))
    }

    fn poll_write_parts(
        &mut self,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Option<Poll<io::Result<usize>>> {
        Some(self.poll_parts(context, parts.iter().map(|part| &part[..])))
    }

    fn poll_shutdown(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.bell.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::poll_fn;
    use std::rc::Rc;
    use std::sync::atomic::Ordering;

    use tokio::task::JoinSet;

    use super::super::memory::Memory;
    use super::super::ring::{Direction, FILE_BYTES};
    use super::*;
    use crate::halves;
    use crate::runtime::{Runtime, TransportChoice};

    /// The memory, and both ends of one of its rings.
    fn direction() -> (Rc<Memory>, SharedWrite, SharedRead) {
        let (memory, _file) = Memory::create(FILE_BYTES).expect("there is memory");
        let memory = Rc::new(memory);
        let (here, there) = Socket::pair().expect("there are two sockets");
        let bell = |socket| Bell::new(socket).expect("it is open");
        let writer = Writer::new(Rc::clone(&memory), Direction::Forth);
        let reader = Reader::new(Rc::clone(&memory), Direction::Forth);
        (memory, SharedWrite::new(writer, bell(here)), SharedRead::new(reader, bell(there)))
    }

    #[tokio::test]
    async fn what_was_written_arrives_after_the_end_of_the_writer() {
        const BYTES: usize = 1_000_000;
        let (_memory, mut write, mut read) = direction();
        halves::write_all(&mut write, &mut vec![7; BYTES]).await.expect("it fits");
        drop(write);
        let mut came = Vec::with_capacity(BYTES + 1);
        while halves::read(&mut read, &mut came).await.expect("it is sound") > 0 {}
        assert!(came == vec![7; BYTES], "{} bytes came", came.len());
    }

    #[test]
    fn a_half_that_polls_does_not_hold_up_other_tasks() {
        const YIELDS: usize = 5;
        let runtime = Runtime::new(TransportChoice::Epoll).expect("it is always there");
        let polls = runtime.block_on(async {
            let (_memory, _write, mut read) = direction();
            read.alert = true;
            let polls = Rc::new(Cell::new(0));
            let counted = Rc::clone(&polls);
            let mut tasks = JoinSet::new();
            tasks.spawn_local(poll_fn(move |context| {
                counted.set(counted.get() + 1);
                read.poll_read(context, &mut Vec::with_capacity(9)).map(drop)
            }));
            for _ in 0..YIELDS {
                yield_now().await;
            }
            polls.get()
        });
        assert!((1..=YIELDS).contains(&polls), "{polls} polls while another task yields");
    }

    #[tokio::test]
    async fn a_peer_that_writes_rubbish_costs_the_connection() {
        let (memory, _write, mut read) = direction();
        memory.word(0).store(u64::MAX, Ordering::Relaxed);
        let error = halves::read(&mut read, &mut Vec::with_capacity(9)).await;
        assert_eq!(error.expect_err("it is damaged").kind(), ErrorKind::InvalidData);
    }
}
