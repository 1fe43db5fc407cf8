//! The ring of one thread. It gathers the operations of all connections, and hands them to the
//! kernel in one system call.
//!
//! The ring owns each operation, with its memory and its socket, from its start until the kernel
//! reports its end. So a task may drop a half or a future at any time: neither is the memory freed
//! too early, nor can the number of the socket come to mean another file.

#![expect(unsafe_code, reason = "the kernel reads and writes memory after a call has returned")]

use std::cell::RefCell;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::mem::{forget, take};
use std::net::TcpStream;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::rc::Rc;
use std::sync::atomic::{Ordering, fence};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use io_uring::{IoUring, Probe, opcode, squeue};
use slab::Slab;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::operation::Operation;

/// Operations of one system call; more take another one. With twice as many completions, the ring
/// takes about 32 KiB, which some kernels count against the limit of locked memory.
const ENTRIES: u32 = 256;
/// How long a ring that is dropped waits for its operations. Their sockets have been shut down, so
/// they end at once.
const LAST_WAIT: Duration = Duration::from_secs(1);
/// The pause between two looks during that wait.
const RETRY_AFTER: Duration = Duration::from_millis(1);

/// When the kernel does the work of an operation that had to wait for its socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// When the thread asks for completions, so a time slice is never interrupted. Needs Linux 6.1.
    Deferred,
    /// At once, for which it interrupts the thread. Needs Linux 5.6.
    Interrupting,
}

/// An `io_uring`, and the operations that are under way in it.
pub(crate) struct Ring {
    state: RefCell<State>,
    /// An `eventfd` that the kernel signals when it has work for this thread. Only its changes
    /// count, so it is never read. No work is forgotten with it, but some kernels signal it only
    /// after a grace period of RCU, which takes milliseconds.
    bell: AsyncFd<OwnedFd>,
}

struct State {
    uring: IoUring,
    /// By the number that their entries carry.
    slots: Slab<Slot>,
    /// Entries that are not in the kernel's queue yet: at most one for each half.
    backlog: VecDeque<squeue::Entry>,
    /// True if an operation was started since the ring was last served.
    is_urgent: bool,
    /// The task of [`Ring::drive`].
    driver: Option<Waker>,
    /// Tasks whose operations have ended.
    woken: Vec<Waker>,
}

struct Slot {
    operation: Operation,
    socket: Rc<TcpStream>,
    stage: Stage,
}

enum Stage {
    /// The kernel has the operation, or will get it. This task waits for it.
    Running(Waker),
    /// The same, but its ticket has been dropped.
    Abandoned,
    Ended(io::Result<usize>),
}

impl Ring {
    /// Creates a ring for this thread, within the runtime that will [drive](Self::drive) it.
    pub(crate) fn new(mode: Mode) -> io::Result<Rc<Self>> {
        let mut builder = IoUring::builder();
        builder.dontfork();
        if mode == Mode::Deferred {
            builder.setup_single_issuer().setup_defer_taskrun().setup_taskrun_flag();
        }
        let uring = builder.build(ENTRIES)?;
        // Linux 5.1 to 5.5 have a ring, but can neither receive nor answer this probe.
        let mut probe = Probe::new();
        uring.submitter().register_probe(&mut probe)?;
        let needed = [opcode::Recv::CODE, opcode::Send::CODE, opcode::SendMsg::CODE];
        if !needed.into_iter().all(|code| probe.is_supported(code))
            || !uring.params().is_feature_nodrop()
        {
            return Err(ErrorKind::Unsupported.into());
        }
        // A seccomp filter can allow a process to create a ring, and forbid it to use one.
        uring.submit()?;
        let bell = bell()?;
        uring.submitter().register_eventfd(bell.as_raw_fd())?;
        let state = State {
            uring,
            slots: Slab::new(),
            backlog: VecDeque::new(),
            is_urgent: false,
            driver: None,
            woken: Vec::new(),
        };
        Ok(Rc::new(Self { state: RefCell::new(state), bell }))
    }

    /// Starts an operation, at whose end the task of `context` is woken.
    pub(super) fn start(
        self: &Rc<Self>,
        context: &Context<'_>,
        socket: &Rc<TcpStream>,
        operation: Operation,
    ) -> Ticket {
        let mut state = self.state.borrow_mut();
        let stage = Stage::Running(context.waker().clone());
        let key = state.slots.insert(Slot { operation, socket: Rc::clone(socket), stage });
        let entry = state.slots[key].operation.entry(socket).user_data(key as u64);
        state.backlog.push_back(entry);
        state.is_urgent = true;
        drop(state);
        self.wake_driver();
        Ticket { ring: Rc::clone(self), key: Some(key) }
    }

    /// Lets the task of [`drive`](Self::drive) look for work.
    pub(super) fn wake_driver(&self) {
        let driver = self.state.borrow_mut().driver.take();
        driver.into_iter().for_each(Waker::wake);
    }

    /// True if an operation has to reach the kernel before the next time slice.
    pub(crate) fn is_urgent(&self) -> bool {
        self.state.borrow().is_urgent
    }

    /// Hands new operations to the kernel, and wakes the tasks of those that have ended. It makes
    /// no system call if there is nothing to do.
    ///
    /// # Panics
    /// If the kernel refuses a ring that it has accepted before.
    pub(crate) fn serve(&self) {
        let mut woken = {
            let mut state = self.state.borrow_mut();
            state.exchange().expect("the kernel serves a ring that it has accepted");
            take(&mut state.woken)
        };
        // A waker may run any code, so the state is not borrowed meanwhile.
        woken.drain(..).for_each(Waker::wake);
        self.state.borrow_mut().woken = woken;
    }

    /// Serves the ring whenever there is something to do. An event loop that is busy does that
    /// itself between its time slices.
    pub(crate) async fn drive(self: Rc<Self>) -> Infallible {
        loop {
            poll_fn(|context| self.poll_work(context)).await;
            self.serve();
            if self.state.borrow_mut().has_work() {
                // Either more has come, or the kernel is short of memory.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Waits until there is something to serve.
    fn poll_work(&self, context: &mut Context<'_>) -> Poll<()> {
        // The bell is cleared before the look at the ring, so what comes later rings it again.
        while let Poll::Ready(Ok(mut rung)) = self.bell.poll_read_ready(context) {
            rung.clear_ready();
        }
        let mut state = self.state.borrow_mut();
        state.driver = Some(context.waker().clone());
        if state.has_work() { Poll::Ready(()) } else { Poll::Pending }
    }
}

fn bell() -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the call takes no pointers.
    let bell = unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) };
    if bell < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the descriptor is new, so it is open and has no other owner.
    let bell = unsafe { OwnedFd::from_raw_fd(bell) };
    #[expect(deprecated, reason = "an owned descriptor is all that its unsafe successor asks for")]
    AsyncFd::with_interest(bell, Interest::READABLE)
}

impl State {
    /// True if only a system call lets the ring continue.
    fn needs_call(&mut self) -> bool {
        let queue = self.uring.submission();
        !self.backlog.is_empty() || !queue.is_empty() || queue.taskrun() || queue.cq_overflow()
    }

    fn has_work(&mut self) -> bool {
        self.needs_call() || !self.uring.completion().is_empty()
    }

    /// Submits the backlog, and takes the completions.
    fn exchange(&mut self) -> io::Result<()> {
        self.is_urgent = false;
        let needs_call = self.needs_call();
        // Linux before 5.8 does not have the flag that mutes the bell.
        if needs_call && self.uring.params().is_setup_single_issuer() {
            // What ends during the call is taken right after it, so it need not ring the bell.
            self.uring.completion().disable_eventfd();
            let submitted = self.submit();
            self.uring.completion().enable_eventfd();
            // Work that comes from now on rings it, and earlier work is seen below.
            fence(Ordering::SeqCst);
            submitted?;
        } else if needs_call {
            self.submit()?;
        }
        self.reap();
        if self.has_work() {
            self.woken.extend(self.driver.take());
        }
        Ok(())
    }

    fn submit(&mut self) -> io::Result<()> {
        loop {
            self.fill_queue();
            match self.uring.submit() {
                Ok(submitted) if submitted > 0 && !self.backlog.is_empty() => {}
                Err(error) if !is_temporary(&error) => return Err(error),
                Ok(_) | Err(_) => return Ok(()),
            }
        }
    }

    fn fill_queue(&mut self) {
        let mut queue = self.uring.submission();
        while let Some(entry) = self.backlog.front() {
            // SAFETY: the entry points to the memory and the socket of a slot. The slot is neither
            // changed nor removed before `reap` has seen the entry's completion. If the ring is
            // dropped before that, the slot is leaked.
            if unsafe { queue.push(entry) }.is_err() {
                break;
            }
            self.backlog.pop_front();
        }
    }

    fn reap(&mut self) {
        for completion in self.uring.completion() {
            let key = completion.user_data() as usize;
            let slot = &mut self.slots[key];
            let result = usize::try_from(completion.result())
                .map_err(|_| io::Error::from_raw_os_error(-completion.result()));
            match result {
                // SAFETY: each slot has one entry, which carries its key and completes once.
                Ok(count) => unsafe { slot.operation.complete(count) },
                // Linux before 5.12 can end an operation for a signal. It has transferred nothing.
                Err(ref error) if error.kind() == ErrorKind::Interrupted => {
                    let entry = slot.operation.entry(&slot.socket);
                    self.backlog.push_back(entry.user_data(key as u64));
                    continue;
                }
                Err(_) => {}
            }
            match std::mem::replace(&mut slot.stage, Stage::Ended(result)) {
                Stage::Running(waker) => self.woken.push(waker),
                Stage::Abandoned | Stage::Ended(_) => drop(self.slots.remove(key)),
            }
        }
    }
}

/// True if the same call can succeed later: a signal came, memory is short, or the queue of
/// completions is full.
fn is_temporary(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EINTR | libc::EAGAIN | libc::ENOMEM | libc::EBUSY))
}

impl Drop for State {
    fn drop(&mut self) {
        // Each ticket keeps the ring, so only abandoned operations are left. The kernel would end
        // them some time after the ring is closed, and could use their memory until then.
        let began = Instant::now();
        while self.exchange().is_ok() && !self.slots.is_empty() && began.elapsed() < LAST_WAIT {
            std::thread::sleep(RETRY_AFTER);
        }
        self.slots.drain().for_each(forget);
    }
}

/// The claim to the result of an operation. Without it, the operation continues until it ends.
pub(super) struct Ticket {
    ring: Rc<Ring>,
    /// None once the result has been taken.
    key: Option<usize>,
}

impl Ticket {
    /// Waits for the end of the operation, and returns it with the number of its bytes.
    ///
    /// # Panics
    /// If it has returned them before.
    pub(super) fn poll(&mut self, context: &Context<'_>) -> Poll<(io::Result<usize>, Operation)> {
        let key = self.key.expect("a ticket is dropped after its result");
        let mut state = self.ring.state.borrow_mut();
        if let Stage::Running(waker) = &mut state.slots[key].stage {
            waker.clone_from(context.waker());
            return Poll::Pending;
        }
        self.key = None;
        let Slot { operation, stage: Stage::Ended(result), .. } = state.slots.remove(key) else {
            unreachable!("only the drop of this ticket abandons its operation")
        };
        Poll::Ready((result, operation))
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let Some(key) = self.key else { return };
        let mut state = self.ring.state.borrow_mut();
        let stage = std::mem::replace(&mut state.slots[key].stage, Stage::Abandoned);
        if matches!(stage, Stage::Ended(_)) {
            state.slots.remove(key);
        }
        // The waker in the stage may own a task with other tickets.
        drop(state);
    }
}

#[cfg(test)]
impl Ring {
    /// The number of operations whose memory the ring holds.
    pub(super) fn operations(&self) -> usize {
        self.state.borrow().slots.len()
    }

    /// Behaves like a kernel whose signal comes late, but for ever.
    pub(super) fn silence_bell(&self) {
        self.state.borrow().uring.submitter().unregister_eventfd().expect("it is registered");
    }
}
