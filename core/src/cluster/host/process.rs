//! The interface between a process of a cluster and its driver. A process is a node, an app master
//! or an executor.
//!
//! A driver owns the sockets, the disk, the clock and the child processes. The process makes the
//! decisions. The same processes run with simulated and with real drivers.

use alloc::vec::Vec;

pub use super::command::{Answer, Command};
use crate::dataplane::executor::Activity;
use crate::dataplane::task::World;
use crate::id::{ConnectionId, NodeId, TaskId, Token};
use crate::protocol::control::{Address, LaunchOrder, ProcessId, Reason};
use crate::protocol::wire::frame::OutgoingFrame;
pub use crate::request::{DiskReply, DiskRequest};
use crate::request::{IoError, IoRequest, Notice, StoreReply, StoreRequest};
use crate::time::Time;

/// The driver numbers connections that others have dialled, and sets this bit. A process numbers
/// the connections that it dials itself, without this bit.
pub const ACCEPTED: u64 = 1 << 63;

/// An input of a process.
#[derive(Clone, Debug, PartialEq)]
pub enum ProcessInput {
    /// Begin.
    Start,
    /// Another process has connected.
    Accepted {
        /// The new connection.
        connection: ConnectionId,
    },
    /// A connection that this process dialled is open.
    Dialed {
        /// The connection.
        connection: ConnectionId,
    },
    /// A connection that this process dialled could not be opened. It has ended.
    DialFailed {
        /// The connection.
        connection: ConnectionId,
        /// True if the host answers but no process listens there: the process is gone.
        refused: bool,
    },
    /// Bytes have arrived on a connection. They can be cut anywhere.
    Received {
        /// The connection.
        connection: ConnectionId,
        /// The bytes; never empty.
        bytes: Vec<u8>,
    },
    /// A connection has ended, for whatever reason. It carries nothing any more.
    Closed {
        /// The connection.
        connection: ConnectionId,
    },
    /// The checkpoint store answered.
    Stored {
        /// The request's token.
        token: Token,
        /// The answer.
        reply: StoreReply,
    },
    /// The driver has performed a connector's request.
    IoDone {
        /// The task that sent it.
        task: TaskId,
        /// The request's token.
        token: Token,
        /// The result.
        result: Result<Vec<u8>, IoError>,
    },
    /// The process's own disk answered.
    Disk {
        /// The request's token.
        token: Token,
        /// The answer.
        reply: DiskReply,
    },
    /// A child process listens for connections.
    ChildRunning {
        /// The child.
        process: ProcessId,
        /// Where it listens.
        address: Address,
    },
    /// A child process has ended, or could not be launched.
    ChildExited {
        /// The child.
        process: ProcessId,
        /// The reason, for the user.
        reason: Reason,
    },
    /// A command from this machine. The process answers it with exactly one
    /// [`ProcessEffect::Answer`], unless it ends before.
    Command {
        /// Identifies the command in its answer. It is unique in the life of the process.
        id: u64,
        /// The command.
        command: Command,
    },
    /// The address of a node was found.
    Known {
        /// The node.
        node: NodeId,
        /// Its address.
        address: Address,
    },
    /// The deadline that `next_timeout` gave has come.
    Timeout,
}

/// A request of a process to its driver. The driver performs requests in order, and the process can
/// die between any two of them.
#[derive(Clone, Debug, PartialEq)]
pub enum ProcessEffect {
    /// Connect; answered by `Dialed` or `DialFailed`.
    Dial {
        /// The new connection.
        connection: ConnectionId,
        /// The address.
        to: Address,
    },
    /// Send bytes after those that were sent before. They are lost if the connection has ended.
    Write {
        /// The connection.
        connection: ConnectionId,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// The same for a frame, whose payload is not copied for this.
    WriteFrame {
        /// The connection.
        connection: ConnectionId,
        /// The frame.
        frame: OutgoingFrame,
    },
    /// Close a connection. The process gets no more inputs about it.
    Close {
        /// The connection.
        connection: ConnectionId,
    },
    /// Perform this on the checkpoint store; answered by `Stored`.
    Store {
        /// Identifies the request in its answer.
        token: Token,
        /// The request.
        request: StoreRequest,
    },
    /// Perform this for a connector; answered by `IoDone`. Requests of one task are performed in
    /// order.
    Io {
        /// The task whose connector sends the request.
        task: TaskId,
        /// Identifies the request in its answer.
        token: Token,
        /// The request.
        request: IoRequest,
    },
    /// Perform this on the process's own disk; answered by `Disk`, in order.
    Disk {
        /// Identifies the request in its answer.
        token: Token,
        /// The request.
        request: DiskRequest,
    },
    /// Launch a child process; answered by `ChildRunning` or `ChildExited`.
    Spawn {
        /// The child, and everything that it needs to know.
        order: LaunchOrder,
    },
    /// End a child process at once; answered by `ChildExited`.
    Kill {
        /// The child.
        process: ProcessId,
    },
    /// The answer to a command.
    Answer {
        /// The command.
        id: u64,
        /// The answer.
        answer: Answer,
    },
    /// Show this to the user.
    Notice(Notice),
    /// End this process, because it has nothing left to do, or must not continue.
    Exit {
        /// The reason, for its parent.
        reason: Reason,
    },
}

/// A process, as its driver uses it.
pub trait Process {
    /// Handles an input.
    fn handle(&mut self, world: &mut World<'_>, input: ProcessInput, out: &mut Vec<ProcessEffect>);

    /// Does a part of the waiting work, if the process has any: only executors do. Call it after
    /// every `handle`, again while it returns that there is more, and at the time that it returned
    /// last.
    fn turn(&mut self, _world: &mut World<'_>, _out: &mut Vec<ProcessEffect>) -> Activity {
        Activity::Idle(None)
    }

    /// When [`ProcessInput::Timeout`] is due.
    fn next_timeout(&self) -> Option<Time>;

    /// Returns the buffer of bytes that the process has read, so that the driver can use it again.
    fn take_spent(&mut self) -> Option<Vec<u8>> {
        None
    }

    /// Connections of others that were closed before they were accepted: the peer was refused, sent
    /// something that could not be read, or sent nothing.
    fn turned_away(&self) -> u64 {
        0
    }

    /// Gives back a buffer whose bytes the driver has written, so that the process can fill it
    /// again.
    fn give_spent(&mut self, _buffer: Vec<u8>) {}
}
