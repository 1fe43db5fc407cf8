//! Functions that read from and write to the halves of a connection, and adapters for tokio's
//! types.

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use gear_core::common::limits::BATCH_BYTES;
use gear_core::protocol::wire::frame::OutgoingFrame;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

use crate::driver::{ReadHalf, WriteHalf};

/// The size of the buffers into which data of the network is read. A batch with records of up to 6
/// KiB fits, and its payload stays there. What follows it in the same buffer has to be copied, so
/// larger buffers would cost more than the system calls that they save.
pub(crate) const PART_BYTES: usize = BATCH_BYTES + BATCH_BYTES / 8;

/// Appends received bytes to the buffer, and returns their number; 0 means the end.
///
/// # Errors
/// The error of the connection, after which no more data comes.
pub async fn read<R: ReadHalf>(half: &mut R, buffer: &mut Vec<u8>) -> io::Result<usize> {
    poll_fn(|context| half.poll_read(context, buffer)).await
}

/// Writes the whole content of the buffer. If that succeeds, the buffer is unchanged.
///
/// # Errors
/// The error of the connection, after which nothing more can be written.
pub async fn write_all<W: WriteHalf>(half: &mut W, buffer: &mut Vec<u8>) -> io::Result<()> {
    let (len, mut written) = (buffer.len(), 0);
    while written < len {
        match poll_fn(|context| half.poll_write(context, buffer, written)).await? {
            0 => return Err(ErrorKind::WriteZero.into()),
            count => written += count,
        }
    }
    Ok(())
}

/// Maximum number of frames in one write.
pub(crate) const FRAMES_MAX: usize = 4;

/// Writes frames: directly from their memory, or, if the half cannot do that, from a copy in
/// `spare`.
///
/// # Errors
/// The error of the connection, after which nothing more can be written.
pub(crate) async fn write_frames<W: WriteHalf>(
    half: &mut W,
    frames: &[OutgoingFrame],
    spare: &mut Vec<u8>,
) -> io::Result<()> {
    let len: usize = frames.iter().map(OutgoingFrame::len).sum();
    let mut written = 0;
    while written < len {
        let wrote = poll_fn(|context| match half.poll_write_frames(context, frames, written) {
            Some(poll) => poll.map(Some),
            None => Poll::Ready(None),
        });
        match wrote.await {
            None => {
                spare.clear();
                frames.iter().for_each(|frame| frame.append_to(spare));
                spare.drain(..written);
                return write_all(half, spare).await;
            }
            Some(Ok(0)) => return Err(ErrorKind::WriteZero.into()),
            Some(Ok(count)) => written += count,
            Some(Err(error)) => return Err(error),
        }
    }
    Ok(())
}

/// Fills `parts` with the data after the first `bytes` bytes, without empty slices, as far as they
/// have room. Returns the number of slices.
pub(crate) fn behind<'a>(
    frames: &'a [OutgoingFrame],
    bytes: usize,
    parts: &mut [IoSlice<'a>],
) -> usize {
    let (mut skip, mut count) = (bytes, 0);
    for frame in frames {
        let rest = frame.behind(skip);
        skip = skip.saturating_sub(frame.len());
        for part in rest.into_iter().filter(|part| !part.is_empty()) {
            let Some(slot) = parts.get_mut(count) else { return count };
            *slot = IoSlice::new(part);
            count += 1;
        }
    }
    count
}

/// Tells the peer that nothing more will be written, after all data has been sent.
///
/// # Errors
/// The error of the connection.
pub async fn shutdown<W: WriteHalf>(half: &mut W) -> io::Result<()> {
    poll_fn(|context| half.poll_shutdown(context)).await
}

/// A reading half from a type of tokio.
#[derive(Debug)]
pub struct TokioRead<R>(pub R);

impl<R: AsyncRead + Unpin + 'static> ReadHalf for TokioRead<R> {
    fn part_bytes(&self) -> Option<usize> {
        Some(PART_BYTES)
    }

    fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut Vec<u8>,
    ) -> Poll<io::Result<usize>> {
        // The future has no state between two polls, so it can be created again for each of them.
        pin!(self.0.read_buf(buffer)).poll(context)
    }
}

/// A writing half from a type of tokio.
#[derive(Debug)]
pub struct TokioWrite<W>(pub W);

impl<W: AsyncWrite + Unpin + 'static> WriteHalf for TokioWrite<W> {
    fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut Vec<u8>,
        from: usize,
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, &buffer[from..])
    }

    fn poll_write_parts(
        &mut self,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Option<Poll<io::Result<usize>>> {
        Some(Pin::new(&mut self.0).poll_write_vectored(context, parts))
    }

    fn poll_shutdown(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
