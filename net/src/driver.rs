//! The traits through which the event loop uses the machine.
//!
//! Nothing here needs to be `Send`: a loop and all tasks that it starts live on one thread.

use std::future::Future;
use std::io::{self, IoSlice};
use std::task::{Context, Poll};
use std::time::Duration;

use gear_core::api::Files;
use gear_core::cluster::host::process::{DiskReply, DiskRequest, ProcessInput};
use gear_core::dataplane::flow::chain::push::Guard;
use gear_core::effect::{IoError, IoRequest, Notice, StoreReply, StoreRequest};
use gear_core::id::TaskId;
use gear_core::protocol::control::{Address, LaunchOrder, ProcessId, Reason};
use gear_core::protocol::wire::frame::OutgoingFrame;
use gear_core::time::{Time, WallTime};
use tokio::sync::mpsc::UnboundedSender;

use crate::halves::{FRAMES_MAX, behind};

/// The reading and the writing half of a connection. Each can be used while the other waits.
///
/// The connection ends when both halves are dropped. Data that was written before a shutdown of the
/// writing half still arrives.
pub type Connection<T> = (<T as Transport>::Read, <T as Transport>::Write);

/// A transport for byte streams, which are reliable and ordered while the connection lasts. Every
/// transport must pass the suite in [`conformance`](crate::conformance).
pub trait Transport: Clone + 'static {
    /// Accepts connections.
    type Listener: Listener<Self>;
    /// The reading half. If it is dropped with unread bytes, it may reset the connection.
    type Read: ReadHalf;
    /// The writing half.
    type Write: WriteHalf;

    /// Listens on an address. Each transport defines the format of its addresses.
    ///
    /// # Errors
    /// The error of the operating system: the address is in use, or does not belong to this
    /// machine.
    fn listen(&self, at: &Address) -> impl Future<Output = io::Result<Self::Listener>>;

    /// Connects to an address. To give up after a timeout, the caller drops the future.
    ///
    /// # Errors
    /// [`io::ErrorKind::ConnectionRefused`] may be returned only if the host is reachable and no
    /// process listens on the port, because the caller concludes from it that the process has
    /// ended.
    fn dial(&self, to: &Address) -> impl Future<Output = io::Result<Connection<Self>>>;
}

/// The reading half of a connection. The functions in [`halves`](crate::halves) read from it.
pub trait ReadHalf: 'static {
    /// The size of the buffers for its reads. Without one, they are as large as the loop allows.
    ///
    /// The process can keep a buffer if the payload of a batch fills at least half of it.
    fn part_bytes(&self) -> Option<usize> {
        None
    }

    /// Appends available bytes to the buffer, as many as fit in its capacity, and returns their
    /// number. 0 means the end of the stream.
    ///
    /// A call that returns `Pending` must be repeated with the same buffer. Until it is ready, the
    /// kernel may own the memory; the buffer is then empty.
    fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut Vec<u8>,
    ) -> Poll<io::Result<usize>>;
}

/// The writing half of a connection. The functions in [`halves`](crate::halves) write to it.
pub trait WriteHalf: 'static {
    /// Writes the content of the buffer from position `from` on, or a part of it. Returns the
    /// number of bytes written.
    ///
    /// A call that returns `Pending` must be repeated with the same buffer and position. Until it
    /// is ready, the kernel may own the memory; the buffer is then empty.
    fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut Vec<u8>,
        from: usize,
    ) -> Poll<io::Result<usize>>;

    /// Writes the contents of these slices one after the other, or a part of them. Returns the
    /// number of bytes written, or `None` if this half cannot write from borrowed memory now. No
    /// slice is empty.
    ///
    /// A call that returns `Pending` must be repeated with the same data, because it may have
    /// encrypted a part. The data may then be divided into other slices.
    fn poll_write_parts(
        &mut self,
        _context: &mut Context<'_>,
        _parts: &[IoSlice<'_>],
    ) -> Option<Poll<io::Result<usize>>> {
        None
    }

    /// Writes these frames from position `from` on, or a part of them, like
    /// [`poll_write_parts`](Self::poll_write_parts). A half can keep their payloads while the
    /// kernel reads them, so after `Pending` the call must be repeated with the same arguments.
    fn poll_write_frames(
        &mut self,
        context: &mut Context<'_>,
        frames: &[OutgoingFrame],
        from: usize,
    ) -> Option<Poll<io::Result<usize>>> {
        let mut parts = [IoSlice::new(&[]); 2 * FRAMES_MAX];
        let count = behind(frames, from, &mut parts);
        self.poll_write_parts(context, &parts[..count])
    }

    /// Tells the peer that no more data follows what was written.
    fn poll_shutdown(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>>;
}

/// Accepts the connections of a [`Transport`].
pub trait Listener<T: Transport>: 'static {
    /// The address at which others can connect to it.
    fn address(&self) -> Address;

    /// Waits for the next connection. Dropping the future loses no connection.
    ///
    /// # Errors
    /// The error of the operating system. The listener can still be used.
    fn accept(&mut self) -> impl Future<Output = io::Result<Connection<T>>>;
}

/// A process's own disk: a small map from names to bytes.
pub trait Disk: 'static {
    /// Performs a request. The next request comes only after the answer.
    fn perform(&mut self, request: DiskRequest) -> impl Future<Output = DiskReply>;
}

/// The checkpoint store.
pub trait Store: Clone + 'static {
    /// Performs a request. Many requests may run at once, and finish in any order.
    fn perform(&self, request: StoreRequest) -> impl Future<Output = StoreReply>;
}

/// Performs the I/O of connectors.
pub trait Io: Clone + 'static {
    /// Performs a request of a task. The task's next request comes only after the answer, except
    /// for [`IoRequest::Ask`], of which it can have many under way.
    ///
    /// # Errors
    /// The error is passed to the connector.
    fn perform(
        &self,
        task: TaskId,
        request: IoRequest,
    ) -> impl Future<Output = Result<Vec<u8>, IoError>>;
}

/// Launches and ends child processes.
pub trait Children: 'static {
    /// Launches a child process. Reports through `events` when it listens, and when it has ended or
    /// could not be launched.
    fn spawn(&mut self, order: LaunchOrder, events: ChildEvents);

    /// Kills a child process. Its end is reported like any other. An unknown process is ignored.
    fn kill(&mut self, process: ProcessId);
}

/// The channel through which [`Children`] report the state of a child process.
#[derive(Clone, Debug)]
pub struct ChildEvents(pub(crate) UnboundedSender<ProcessInput>);

impl ChildEvents {
    /// Reports that the child listens.
    pub fn running(&self, process: ProcessId, address: Address) {
        // This fails if the loop of the parent has ended, which does no harm.
        let _ = self.0.send(ProcessInput::ChildRunning { process, address });
    }

    /// Reports that the child has ended, or could not be launched.
    pub fn exited(&self, process: ProcessId, reason: Reason) {
        let _ = self.0.send(ProcessInput::ChildExited { process, reason });
    }
}

/// The machine's clocks.
pub trait Clock: 'static {
    /// The monotonic time.
    fn now(&self) -> Time;

    /// The wall-clock time.
    fn wall(&self) -> WallTime;

    /// Lets all other tasks of the thread run, and serves the sockets. A busy process calls this
    /// between two time slices, but only once in the time of [`alert`](Self::alert). In a
    /// simulation, where turns take no time, this must let some time pass; otherwise a process that
    /// is always busy would stop the simulated clock.
    fn breathe(&self) -> impl Future<Output = ()>;

    /// How long a thread polls before it sleeps, if its last event came within this time, or if it
    /// has just worked and its next deadline is nearer: waking a thread costs both sides more than
    /// polling for such a short time. Zero turns polling off, as in a simulation.
    fn alert(&self) -> Duration {
        Duration::ZERO
    }

    /// Waits at least this long.
    fn sleep(&self, span: Duration) -> impl Future<Output = ()> {
        tokio::time::sleep(span)
    }
}

/// The types of a machine's drivers.
pub trait Platform: 'static {
    /// Connections.
    type Transport: Transport;
    /// The process's own disk.
    type Disk: Disk;
    /// The checkpoint store.
    type Store: Store;
    /// Connectors' requests.
    type Io: Io;
    /// Child processes.
    type Children: Children;
    /// The clocks.
    type Clock: Clock;
    /// Files that sources read.
    type Files: Files;
    /// Catches panics of the user's code.
    type Guard: Guard;
}

/// The drivers that one process uses.
pub struct Drivers<E: Platform> {
    /// Connections.
    pub transport: E::Transport,
    /// The process's own disk.
    pub disk: E::Disk,
    /// The checkpoint store.
    pub store: E::Store,
    /// Connectors' requests.
    pub io: E::Io,
    /// Child processes.
    pub children: E::Children,
    /// The clocks.
    pub clock: E::Clock,
    /// Files that sources read.
    pub files: E::Files,
    /// Catches panics of the user's code.
    pub guard: E::Guard,
    /// Passes a notice to the user.
    pub notice: Box<dyn FnMut(Notice)>,
}
