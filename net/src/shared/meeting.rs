//! How two processes of one machine begin a connection. The side that dials creates the memory, and
//! hands it over through the socket of the other side.
//!
//! 1. The side that dials sends [`VERSION`], together with the file of the memory, and one end of a
//!    pair of sockets for each ring.
//! 2. It sends [`VERSION`] again. The other side answers with the same byte when it has mapped the
//!    memory. If the processes have certificates, these two bytes are sent over TLS. So both sides
//!    prove the same as over TCP before they use the memory.
//!
//! Then both close the socket. What they write into the memory is not encrypted: a process that can
//! reach it can also read the key of the certificate.

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream as Socket;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use gear_core::protocol::control::Address;
use rustix::cmsg_space;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, SendAncillaryBuffer, SendAncillaryMessage, recvmsg,
    sendmsg,
};
use tokio::io::Interest;
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use super::folder::{Folder, SocketFile};
use super::halves::{Bell, SharedRead, SharedWrite};
use super::memory::Memory;
use super::ring::{Direction, FILE_BYTES, Reader, Writer};
use super::system::{CLOSE_ON_EXEC, NO_SIGNAL};
use crate::driver::{ReadHalf, WriteHalf};
use crate::halves::{self, TokioRead, TokioWrite};
use crate::tls::Credentials;

/// The version of this conversation and of the memory's layout. A process that knows another one
/// closes the socket, and the other side uses the other transport.
const VERSION: u8 = 1;
/// Time limit for a meeting. It is half of the time for which a process dials, so that the other
/// transport gets its turn.
const MEETING_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum number of processes that a listener meets at the same time. Others wait.
const MEETINGS_MAX: usize = 16;
/// The files that are handed over: the memory, and a socket for each ring.
const FILES: usize = 3;

/// Both halves of a connection in shared memory.
pub(super) type Halves = (SharedRead, SharedWrite);

/// Where the processes of a machine meet, and what they use to prove who they are.
#[derive(Clone, Debug)]
pub(super) struct MeetingPlace {
    pub(super) folder: Folder,
    pub(super) credentials: Option<Credentials>,
}

impl MeetingPlace {
    /// Connects to the process of this machine that listens at this address.
    pub(super) async fn dial(&self, to: &Address) -> io::Result<Halves> {
        timeout(MEETING_TIMEOUT, self.offer(to)).await?
    }

    async fn offer(&self, to: &Address) -> io::Result<Halves> {
        let stream = self.folder.connect(to).await?;
        let (memory, file) = Memory::create(FILE_BYTES)?;
        let ((forth, forth_there), (back, back_there)) = (Socket::pair()?, Socket::pair()?);
        send_files(&stream, &[file.as_fd(), forth_there.as_fd(), back_there.as_fd()])?;
        // While this process had these sockets, it would not notice that the peer has closed them.
        drop((forth_there, back_there));
        let (read, write) = stream.into_split();
        let (read, write) = (TokioRead(read), TokioWrite(write));
        match &self.credentials {
            None => ask(read, write).await?,
            Some(credentials) => {
                let (read, write) = credentials.client(read, write)?;
                ask(read, write).await?;
            }
        }
        let memory = Rc::new(memory);
        let reader = Reader::new(Rc::clone(&memory), Direction::Back);
        let writer = Writer::new(memory, Direction::Forth);
        Ok((SharedRead::new(reader, Bell::new(back)?), SharedWrite::new(writer, Bell::new(forth)?)))
    }

    /// Listens for processes of this machine that dial this address.
    pub(super) fn listen(&self, at: &Address) -> io::Result<Door> {
        let (listener, file) = self.folder.listen(at)?;
        let credentials = self.credentials.clone();
        Ok(Door { listener, _file: file, credentials, meetings: Vec::new() })
    }
}

/// Sends its version, and waits for the same answer.
async fn ask(mut read: impl ReadHalf, mut write: impl WriteHalf) -> io::Result<()> {
    halves::write_all(&mut write, &mut vec![VERSION]).await?;
    hear(&mut read).await
}

async fn hear(read: &mut impl ReadHalf) -> io::Result<()> {
    let mut heard = Vec::with_capacity(1);
    halves::read(read, &mut heard).await?;
    if heard == [VERSION] { Ok(()) } else { Err(ErrorKind::InvalidData.into()) }
}

/// A meeting that is not over.
type Meeting = Pin<Box<dyn Future<Output = io::Result<Halves>>>>;

/// Accepts processes of the same machine.
pub(super) struct Door {
    listener: UnixListener,
    _file: SocketFile,
    credentials: Option<Credentials>,
    /// They belong to the door, because the caller of `accept` may drop its future. So a silent
    /// process does not hold up the others either.
    meetings: Vec<Meeting>,
}

impl Door {
    /// Waits for the next connection. Dropping the future loses no connection.
    pub(super) async fn accept(&mut self) -> io::Result<Halves> {
        poll_fn(|context| self.poll_accept(context)).await
    }

    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Halves>> {
        loop {
            while self.meetings.len() < MEETINGS_MAX
                && let Poll::Ready(accepted) = self.listener.poll_accept(context)
            {
                let (stream, _) = accepted?;
                self.meetings.push(Box::pin(meet(stream, self.credentials.clone())));
            }
            let mut over = None;
            for (index, meeting) in self.meetings.iter_mut().enumerate() {
                if let Poll::Ready(result) = meeting.as_mut().poll(context) {
                    over = Some((index, result));
                    break;
                }
            }
            let Some((index, result)) = over else { return Poll::Pending };
            drop(self.meetings.swap_remove(index));
            // If a meeting fails, the other side dials again over the other transport.
            if result.is_ok() {
                return Poll::Ready(result);
            }
        }
    }
}

/// Takes what the side that dials offers.
async fn meet(stream: UnixStream, credentials: Option<Credentials>) -> io::Result<Halves> {
    let meeting = async {
        let files = stream.async_io(Interest::READABLE, || receive_files(&stream)).await?;
        let (read, write) = stream.into_split();
        let (read, write) = (TokioRead(read), TokioWrite(write));
        match credentials {
            None => answer(read, write, files).await,
            Some(credentials) => {
                let (read, write) = credentials.server(read, write)?;
                answer(read, write, files).await
            }
        }
    };
    timeout(MEETING_TIMEOUT, meeting).await?
}

async fn answer(
    mut read: impl ReadHalf,
    mut write: impl WriteHalf,
    files: [OwnedFd; FILES],
) -> io::Result<Halves> {
    hear(&mut read).await?;
    let [file, forth, back] = files;
    let memory = Rc::new(Memory::open(file, FILE_BYTES)?);
    let reader = Reader::new(Rc::clone(&memory), Direction::Forth);
    let writer = Writer::new(memory, Direction::Back);
    let (forth, back) = (Bell::new(forth.into())?, Bell::new(back.into())?);
    halves::write_all(&mut write, &mut vec![VERSION]).await?;
    Ok((SharedRead::new(reader, forth), SharedWrite::new(writer, back)))
}

/// Sends the version together with files.
fn send_files(stream: &UnixStream, files: &[BorrowedFd<'_>; FILES]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(FILES))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    assert!(control.push(SendAncillaryMessage::ScmRights(files)), "there is space for them");
    sendmsg(stream, &[IoSlice::new(&[VERSION])], &mut control, NO_SIGNAL)?;
    Ok(())
}

/// Receives what [`send_files`] has sent.
fn receive_files(stream: &UnixStream) -> io::Result<[OwnedFd; FILES]> {
    let mut version = [0];
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(FILES))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut parts = [IoSliceMut::new(&mut version)];
    recvmsg(stream, &mut parts, &mut control, CLOSE_ON_EXEC)?;
    let mut files = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(received) = message {
            files.extend(received);
        }
    }
    match files.try_into() {
        Ok(files) if version == [VERSION] => Ok(files),
        _ => Err(ErrorKind::InvalidData.into()),
    }
}
