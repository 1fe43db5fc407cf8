//! The runtime of a thread that runs an event loop, and the choice of its transport.

use std::cell::RefCell;
use std::fmt;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::str::FromStr;
use std::task::Poll;

use tokio::runtime::{Builder, LocalOptions, LocalRuntime};
use tokio::task::JoinSet;

use crate::either::Either;
use crate::tcp::Tcp;
use crate::uring::{Mode, Ring, Uring};

/// Maximum number of times that the ring is served between two time slices. Each time, every
/// connection can write one chunk of its outbox, and read one buffer.
const ROUNDS_MAX: usize = 256;

/// The transport of processes in production.
pub type Sockets = Either<Tcp, Uring>;

/// The transport that the user has chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TransportChoice {
    /// io_uring on Linux 6.1 or later, if the process may use it. Otherwise epoll.
    #[default]
    Auto,
    /// io_uring, which needs Linux 5.6, or an error if it cannot be used.
    Uring,
    /// epoll.
    Epoll,
}

impl FromStr for TransportChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "auto" => Ok(Self::Auto),
            "io_uring" | "uring" => Ok(Self::Uring),
            "epoll" => Ok(Self::Epoll),
            other => Err(format!("unknown transport {other}: use auto, io_uring or epoll")),
        }
    }
}

impl fmt::Display for TransportChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Auto => "auto",
            Self::Uring => "io_uring",
            Self::Epoll => "epoll",
        })
    }
}

thread_local! {
    /// The ring of the runtime that this thread runs.
    static RING: RefCell<Option<Rc<Ring>>> = const { RefCell::new(None) };
}

/// A runtime of one thread, which runs an event loop and all tasks that it starts. Dropping it ends
/// the tasks. It does not wait for calls that block threads of their own.
pub struct Runtime {
    /// It is only gone while the runtime is dropped.
    tasks: Option<LocalRuntime>,
    /// None if the transport is epoll.
    ring: Option<Rc<Ring>>,
    description: String,
}

impl Drop for Runtime {
    fn drop(&mut self) {
        // The runtime of tokio would wait until each such call returns, and a disk, a mount or a
        // name server may never answer. Then the process could not end.
        if let Some(tasks) = self.tasks.take() {
            tasks.shutdown_background();
        }
    }
}

impl Runtime {
    /// A runtime for this thread.
    ///
    /// # Errors
    /// The error of the operating system. With [`TransportChoice::Uring`], also the reason why
    /// io_uring cannot be used.
    pub fn new(choice: TransportChoice) -> io::Result<Self> {
        Self::choose(choice, Ring::new)
    }

    /// A runtime whose ring works in this mode.
    #[cfg(test)]
    pub(crate) fn on_ring(mode: Mode) -> io::Result<Self> {
        Self::choose(TransportChoice::Uring, |_| Ring::new(mode))
    }

    /// A runtime on a kernel that answers like `ring`.
    fn choose(
        choice: TransportChoice,
        ring: impl Fn(Mode) -> io::Result<Rc<Ring>>,
    ) -> io::Result<Self> {
        let tasks =
            Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
        let entered = tasks.enter();
        let ring = match choice {
            TransportChoice::Epoll => Err("as configured".into()),
            TransportChoice::Auto => ring(Mode::Deferred)
                .map_err(|error| format!("io_uring cannot be used: {}", reason(&error, "6.1"))),
            TransportChoice::Uring => {
                let ring = ring(Mode::Deferred).or_else(|_| ring(Mode::Interrupting));
                Ok(ring.map_err(|error| {
                    let text = format!(
                        "io_uring was requested but cannot be used: {}; choose the transport auto \
                         or epoll",
                        reason(&error, "5.6")
                    );
                    io::Error::new(error.kind(), text)
                })?)
            }
        };
        drop(entered);
        let description = match &ring {
            Ok(_) => "transport: io_uring".into(),
            Err(why) => format!("transport: epoll ({why})"),
        };
        Ok(Self { tasks: Some(tasks), ring: ring.ok(), description })
    }

    /// The transport in use and the reason for it, as a line for the log.
    #[must_use]
    pub fn description(&self) -> &str {
        &self.description
    }

    /// The transport of this runtime, with the settings of `tcp`.
    #[must_use]
    pub fn sockets(&self, tcp: Tcp) -> Sockets {
        match self.ring {
            None => Either::A(tcp),
            Some(_) => Either::B(Uring::from(tcp)),
        }
    }

    /// Runs a future to its end, together with the tasks that it spawns on this thread.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        let future = async {
            let Some(ring) = &self.ring else { return future.await };
            let _on_ring = OnRing::new(ring);
            tokio::select! {
                biased;
                output = future => output,
                never = spawned(Rc::clone(ring).drive()) => match never {},
            }
        };
        // The runtime compiles many functions for each type of a future.
        let future: Pin<Box<dyn Future<Output = F::Output> + '_>> = Box::pin(future);
        self.tasks.as_ref().expect("it is only gone in `drop`").block_on(future)
    }
}

/// Runs a future as a separate task on this thread. Dropping the returned future ends the task. A
/// task is cheaper to wake than the future on which the runtime blocks, because waking that one
/// takes a system call each time.
///
/// # Panics
/// If the future panics.
pub async fn spawned<F>(future: F) -> F::Output
where
    F: Future<Output: 'static> + 'static,
{
    let mut task = JoinSet::new();
    task.spawn_local(future);
    match task.join_next().await.expect("there is one task") {
        Ok(output) => output,
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}

/// Makes a ring the one of this thread, until this is dropped.
struct OnRing;

impl OnRing {
    fn new(ring: &Rc<Ring>) -> Self {
        RING.set(Some(Rc::clone(ring)));
        Self
    }
}

impl Drop for OnRing {
    fn drop(&mut self) {
        RING.set(None);
    }
}

/// The ring of this thread; none unless it runs a runtime that has chosen io_uring.
pub(crate) fn current_ring() -> Option<Rc<Ring>> {
    RING.with_borrow(Clone::clone)
}

/// Why io_uring cannot be used, with a hint for the operator. `linux` is the version that it needs.
fn reason(error: &io::Error, linux: &str) -> String {
    match error.kind() {
        io::ErrorKind::PermissionDenied => format!(
            "{error}; the kernel's io_uring_disabled, or the seccomp profile of the container, \
             forbids it"
        ),
        // Old kernels know the ring, but not all of its flags and operations.
        io::ErrorKind::Unsupported | io::ErrorKind::InvalidInput => format!(
            "{error}; the kernel is older than Linux {linux}, or io_uring is not built in or not \
             allowed"
        ),
        io::ErrorKind::OutOfMemory => format!("{error}; the limit of locked memory is too low"),
        _ => error.to_string(),
    }
}

/// Lets those tasks of this thread run that are ready. Its sockets may be served later.
pub(crate) async fn requeue() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        // The runtime puts a task that is woken while it runs behind all others.
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Lets those tasks of this thread run that are ready, until their reads and writes have to wait.
/// Sockets that were waiting before may be served later.
pub(crate) async fn settle() {
    requeue().await;
    if let Some(ring) = current_ring().filter(|ring| ring.is_urgent()) {
        serve(&ring).await;
    }
}

/// Lets the other tasks of this thread run, and its sockets be served, without sleeping.
pub(crate) async fn breathe() {
    // The runtime polls its sockets and timers before it continues this task.
    tokio::task::yield_now().await;
    if let Some(ring) = current_ring() {
        serve(&ring).await;
    }
}

/// Serves the ring until the tasks that it wakes have nothing urgent left. Otherwise a connection
/// would move only one buffer in a time slice, however long that is.
async fn serve(ring: &Ring) {
    for _ in 0..ROUNDS_MAX {
        ring.serve();
        // Also the tasks that the ring's own task has woken run before the next time slice.
        requeue().await;
        if !ring.is_urgent() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::{Duration, Instant};

    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn a_choice_is_read_as_it_is_written() {
        for choice in [TransportChoice::Auto, TransportChoice::Uring, TransportChoice::Epoll] {
            assert_eq!(choice.to_string().parse(), Ok(choice));
        }
        assert!("tcp".parse::<TransportChoice>().is_err());
    }

    #[test]
    fn auto_takes_the_ring_if_this_machine_allows_it() {
        let has_ring = Runtime::on_ring(Mode::Deferred).is_ok();
        let auto = Runtime::new(TransportChoice::Auto).expect("epoll is always there");
        assert_eq!(auto.description() == "transport: io_uring", has_ring);
        assert_eq!(matches!(auto.sockets(Tcp::new()), Either::B(_)), has_ring);
        let epoll = Runtime::new(TransportChoice::Epoll).expect("it is always there");
        assert_eq!(epoll.description(), "transport: epoll (as configured)");
        assert_eq!((auto.block_on(async { 6 }), epoll.block_on(async { 7 })), (6, 7));
    }

    #[test]
    fn without_a_ring_auto_takes_epoll_and_uring_fails_and_both_say_why() {
        for (number, hint) in [
            (libc::EPERM, "io_uring_disabled, or the seccomp profile"),
            (libc::ENOSYS, "not built in or not allowed"),
            (libc::EINVAL, "older than Linux"),
            (libc::ENOMEM, "locked memory"),
        ] {
            let kernel = |_| Err(io::Error::from_raw_os_error(number));
            let auto = Runtime::choose(TransportChoice::Auto, kernel).expect("epoll is there");
            let said = auto.description();
            assert!(said.starts_with("transport: epoll (") && said.contains(hint), "{said}");
            assert!(matches!(auto.sockets(Tcp::new()), Either::A(_)));
            let error = Runtime::choose(TransportChoice::Uring, kernel).err().expect("it fails");
            assert!(error.to_string().contains(hint), "{error}");
        }
    }

    #[test]
    fn an_older_kernel_has_the_ring_only_on_request() {
        let kernel = |mode| match mode {
            Mode::Deferred => Err(io::Error::from_raw_os_error(libc::EINVAL)),
            Mode::Interrupting => Ring::new(mode),
        };
        let auto = Runtime::choose(TransportChoice::Auto, kernel).expect("epoll is there");
        assert!(auto.description().contains("older than Linux 6.1"), "{}", auto.description());
        let asked = Runtime::choose(TransportChoice::Uring, kernel);
        assert_eq!(asked.is_ok(), Runtime::on_ring(Mode::Interrupting).is_ok());
    }

    #[test]
    fn a_runtime_ends_although_a_disk_does_not_answer() {
        let runtime = Runtime::new(TransportChoice::Auto).expect("it is always there");
        let (answers, answered) = mpsc::channel::<()>();
        let (begins, begun) = oneshot::channel();
        runtime.block_on(async {
            tokio::task::spawn_blocking(move || {
                begins.send(()).expect("the test waits for it");
                answered.recv_timeout(Duration::from_secs(60))
            });
            begun.await.expect("it has begun");
        });
        let began = Instant::now();
        drop(runtime);
        assert!(began.elapsed() < Duration::from_secs(30), "it took {:?}", began.elapsed());
        drop(answers);
    }
}
