//! What the ring does with a socket, together with the memory that the kernel uses meanwhile.

#![expect(unsafe_code, reason = "the kernel reads and writes memory after a call has returned")]

use std::io::IoSlice;
use std::mem::{take, zeroed};
use std::net::TcpStream;
use std::os::fd::AsRawFd;

use gear_core::protocol::wire::frame::OutgoingFrame;
use io_uring::{opcode, squeue, types};

use crate::halves::{FRAMES_MAX, behind};

/// A read or a write. All memory to which its [entry](Self::entry) points is on the heap and
/// belongs to it, so it stays valid while the operation is moved, but not changed or dropped.
pub(super) enum Operation {
    /// Receives into the spare capacity of the buffer. It fails if the socket is empty.
    Receive(Vec<u8>),
    /// Sends the buffer from this position on.
    Send { buffer: Vec<u8>, from: usize },
    /// Sends frames from the memory that they share with their link. The list has one message. A
    /// box would promise the compiler that no other pointer to its content is used after a move.
    SendFrames(Vec<Message>),
}

impl Operation {
    /// Describes the operation to the kernel.
    pub(super) fn entry(&mut self, socket: &TcpStream) -> squeue::Entry {
        let socket = types::Fd(socket.as_raw_fd());
        match self {
            Self::Receive(buffer) => {
                let room = buffer.spare_capacity_mut();
                let to = room.as_mut_ptr().cast();
                opcode::Recv::new(socket, to, length(room.len())).flags(libc::MSG_DONTWAIT).build()
            }
            Self::Send { buffer, from } => {
                let rest = &buffer[*from..];
                let send = opcode::Send::new(socket, rest.as_ptr(), length(rest.len()));
                send.flags(libc::MSG_NOSIGNAL).build()
            }
            Self::SendFrames(messages) => {
                let send = opcode::SendMsg::new(socket, messages[0].header());
                send.flags(libc::MSG_NOSIGNAL.unsigned_abs()).build()
            }
        }
    }

    /// Notes that the kernel has transferred this many bytes.
    ///
    /// # Safety
    /// `count` is the result that the kernel has reported for the entry of this operation.
    pub(super) unsafe fn complete(&mut self, count: usize) {
        match self {
            // SAFETY: the kernel has written this many bytes, at most the spare capacity, behind
            // the content.
            Self::Receive(buffer) => unsafe { buffer.set_len(buffer.len() + count) },
            Self::Send { .. } | Self::SendFrames(_) => {}
        }
    }

    /// Takes the buffer of a read or a write that has ended.
    pub(super) fn take_buffer(&mut self) -> Vec<u8> {
        match self {
            Self::Receive(buffer) | Self::Send { buffer, .. } => take(buffer),
            Self::SendFrames(_) => Vec::new(),
        }
    }
}

/// The length of one transfer. Its result is an `i32`.
fn length(bytes: usize) -> u32 {
    i32::try_from(bytes).unwrap_or(i32::MAX).unsigned_abs()
}

/// Frames, and their description for `sendmsg`.
pub(super) struct Message {
    frames: Vec<OutgoingFrame>,
    /// This many bytes have been sent before.
    from: usize,
    parts: [libc::iovec; 2 * FRAMES_MAX],
    header: libc::msghdr,
}

impl Message {
    /// A message with these frames from this position on. It shares their payloads.
    pub(super) fn new(frames: &[OutgoingFrame], from: usize) -> Self {
        // SAFETY: both types consist of numbers and raw pointers, for which zero is valid.
        let (parts, header) = unsafe { (zeroed(), zeroed()) };
        Self { frames: frames.to_vec(), from, parts, header }
    }

    /// Fills in the header, which points into this message.
    fn header(&mut self) -> *const libc::msghdr {
        let mut slices = [IoSlice::new(&[]); 2 * FRAMES_MAX];
        let count = behind(&self.frames, self.from, &mut slices);
        for (part, slice) in self.parts.iter_mut().zip(&slices[..count]) {
            part.iov_base = slice.as_ptr().cast_mut().cast();
            part.iov_len = slice.len();
        }
        self.header.msg_iov = self.parts.as_mut_ptr();
        // Its type depends on the C library.
        self.header.msg_iovlen = count as _;
        &raw const self.header
    }
}
