//! TCP over io_uring. Connections are established over epoll; the ring then transfers their data.
//!
//! It must run in a [`Runtime`](crate::runtime::Runtime) that has chosen io_uring. The reads and
//! writes of all connections reach the kernel together, in one system call between two time slices.
//!
//! A read starts when epoll has seen data, and never waits in the ring. A socket that both watch
//! costs its sender two wake-ups for each packet. The kernel receives into the buffer of the
//! reader, so a payload can stay where it arrived, and the data of a connection that is not read
//! waits in its socket, which slows the peer down. An abandoned read would still consume data, so
//! a half keeps an operation that it has started.
//!
//! A write waits in the ring until its socket has room. The ring's own signal can take milliseconds
//! to wake a sleeping thread, so epoll watches for that room, too.

mod operation;
mod ring;
#[cfg(test)]
mod tests;

use std::io::{self, ErrorKind, IoSlice};
use std::mem::take;
use std::net::{Shutdown, TcpStream};
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use gear_core::protocol::control::Address;
use gear_core::protocol::wire::frame::OutgoingFrame;
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};
use tokio::io::unix::AsyncFd;

use self::operation::{Message, Operation};
use self::ring::Ticket;
pub(crate) use self::ring::{Mode, Ring};
use crate::driver::{Connection, Listener, ReadHalf, Transport, WriteHalf};
use crate::halves::PART_BYTES;
use crate::runtime::current_ring;
use crate::tcp::{Tcp, TcpAccepting};

/// TCP over io_uring; addresses and options are those of [`Tcp`].
#[derive(Clone, Debug, Default)]
pub struct Uring {
    tcp: Tcp,
}

impl Uring {
    /// Uses the settings of `tcp`.
    #[must_use]
    pub const fn new(tcp: Tcp) -> Self {
        Self { tcp }
    }
}

impl From<Tcp> for Uring {
    fn from(tcp: Tcp) -> Self {
        Self::new(tcp)
    }
}

impl Transport for Uring {
    type Listener = UringAccepting;
    type Read = UringRead;
    type Write = UringWrite;

    async fn listen(&self, at: &Address) -> io::Result<UringAccepting> {
        Ok(UringAccepting(self.tcp.listen(at).await?))
    }

    async fn dial(&self, to: &Address) -> io::Result<Connection<Self>> {
        halves(self.tcp.connect(to).await?)
    }
}

/// A listener whose connections use the ring.
#[derive(Debug)]
pub struct UringAccepting(TcpAccepting);

impl Listener<Uring> for UringAccepting {
    fn address(&self) -> Address {
        self.0.address()
    }

    async fn accept(&mut self) -> io::Result<Connection<Uring>> {
        halves(self.0.accept_stream().await?)
    }
}

fn halves(stream: tokio::net::TcpStream) -> io::Result<Connection<Uring>> {
    let ring = current_ring().ok_or_else(|| {
        let text = "this thread does not run io_uring: take the transport from `Runtime::sockets`";
        io::Error::new(ErrorKind::Unsupported, text)
    })?;
    let stream = stream.into_std()?;
    // On older kernels, a write to a non-blocking socket would fail instead of waiting in the ring.
    stream.set_nonblocking(false)?;
    let stream = Rc::new(stream);
    #[expect(deprecated, reason = "an owned descriptor is all that its unsafe successor asks for")]
    let watched = AsyncFd::new(Rc::clone(&stream))?;
    let socket = Rc::new(Socket { stream, watched, ring });
    let read = UringRead { pending: None, socket: Rc::clone(&socket), is_drained: false };
    Ok((read, UringWrite { pending: None, socket }))
}

/// A socket, which is shut down when both of its halves are dropped.
struct Socket {
    /// Its operations keep it open until they have ended.
    stream: Rc<TcpStream>,
    /// Its changes wake the thread.
    watched: AsyncFd<Rc<TcpStream>>,
    ring: Rc<Ring>,
}

impl Socket {
    fn start(&self, context: &Context<'_>, operation: Operation) -> Ticket {
        self.ring.start(context, &self.stream, operation)
    }

    /// Waits for a write. The ring is served as soon as the socket has room.
    fn poll_sent(
        &self,
        context: &mut Context<'_>,
        ticket: &mut Ticket,
    ) -> Poll<(io::Result<usize>, Operation)> {
        let ended = ticket.poll(context);
        if ended.is_pending()
            && let Poll::Ready(Ok(mut ready)) = self.watched.poll_write_ready(context)
        {
            ready.clear_ready();
            self.ring.wake_driver();
            // This waits for the next change. Only a socket that is closed stays ready, and then
            // the operation does not wait.
            drop(self.watched.poll_write_ready(context));
        }
        ended
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // This ends the operations that wait for the socket. An error only means that the
        // connection has ended already.
        let _ = self.stream.shutdown(Shutdown::Both);
    }
}

/// The reading half.
pub struct UringRead {
    pending: Option<Ticket>,
    socket: Rc<Socket>,
    /// True if the last read did not fill its buffer, so the socket was empty.
    is_drained: bool,
}

impl ReadHalf for UringRead {
    fn part_bytes(&self) -> Option<usize> {
        Some(PART_BYTES)
    }

    fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut Vec<u8>,
    ) -> Poll<io::Result<usize>> {
        loop {
            if self.is_drained {
                // Data that comes from now on is either read below, or reported again.
                ready!(self.socket.watched.poll_read_ready(context))?.clear_ready();
                self.is_drained = false;
            }
            let pending = self.pending.get_or_insert_with(|| {
                buffer.reserve(1);
                self.socket.start(context, Operation::Receive(take(buffer)))
            });
            let (result, mut operation) = ready!(pending.poll(context));
            self.pending = None;
            *buffer = operation.take_buffer();
            self.is_drained = buffer.len() < buffer.capacity();
            if !result.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
                return Poll::Ready(result);
            }
        }
    }
}

/// The writing half.
pub struct UringWrite {
    pending: Option<Ticket>,
    socket: Rc<Socket>,
}

impl UringWrite {
    /// Starts a write, unless this call repeats one, and waits for its end.
    fn poll_sent(
        &mut self,
        context: &mut Context<'_>,
        operation: impl FnOnce() -> Operation,
    ) -> Poll<(io::Result<usize>, Operation)> {
        let start = || self.socket.start(context, operation());
        let pending = self.pending.get_or_insert_with(start);
        let sent = ready!(self.socket.poll_sent(context, pending));
        self.pending = None;
        Poll::Ready(sent)
    }
}

impl WriteHalf for UringWrite {
    fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut Vec<u8>,
        from: usize,
    ) -> Poll<io::Result<usize>> {
        if self.pending.is_none() && from >= buffer.len() {
            return Poll::Ready(Ok(0));
        }
        let send = || Operation::Send { buffer: take(buffer), from };
        let (result, mut operation) = ready!(self.poll_sent(context, send));
        *buffer = operation.take_buffer();
        Poll::Ready(result)
    }

    /// The ring cannot keep borrowed memory, and a copy costs more than a system call. So this
    /// writes past the ring, as much as the socket takes at once.
    fn poll_write_parts(
        &mut self,
        _: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Option<Poll<io::Result<usize>>> {
        if self.pending.is_some() {
            return None;
        }
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        match sendmsg(&*self.socket.stream, parts, &mut SendAncillaryBuffer::default(), flags) {
            Err(rustix::io::Errno::AGAIN | rustix::io::Errno::INTR) => None,
            sent => Some(Poll::Ready(sent.map_err(io::Error::from))),
        }
    }

    fn poll_write_frames(
        &mut self,
        context: &mut Context<'_>,
        frames: &[OutgoingFrame],
        from: usize,
    ) -> Option<Poll<io::Result<usize>>> {
        let send = || Operation::SendFrames(vec![Message::new(frames, from)]);
        Some(self.poll_sent(context, send).map(|(result, _)| result))
    }

    fn poll_shutdown(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // All written data is already in the kernel, which sends it before the shutdown.
        Poll::Ready(self.socket.stream.shutdown(Shutdown::Write))
    }
}
